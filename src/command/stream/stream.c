/* Streams: adding, trimming, deleting, ranges, XSETID. Values change through store/mutate/mutate_stream.h
 * only. Compared with a real Redis by test/blackbox/commands/stream_test.py. */
#include "command/stream/stream.h"

#include "store/mutate/mutate_producers.h"

/* What one call trims with '~' when LIMIT does not say: a hundred chunks, in bounds. */
static uint64_t trim_limit(const struct config *config)
{
    int64_t entries = config->stream_node_max_entries;
    if (entries == 0) return 10000;
    return entries < 10000 ? (uint64_t)entries * 100 : 1000000;
}

/* ---- IDs ---- */

static bool parse_part(struct slice text, uint64_t *out)
{
    int64_t number;
    if (!number_parse_i64(text.ptr, text.len, &number)) return command_parse_cursor(text, out);
    if (number < 0) return false;
    *out = (uint64_t)number;
    return true;
}

bool stream_id_parse(struct slice text, uint64_t missing_seq, struct stream_id *id, bool *auto_seq)
{
    if (text.len > 127) return false;
    text.len = strnlen(text.ptr, text.len); /* Redis sees a C string */
    const char *dash = memchr(text.ptr, '-', text.len);
    size_t len = dash ? (size_t)(dash - text.ptr) : text.len;
    if (!parse_part((struct slice){text.ptr, len}, &id->ms)) return false;
    id->seq = missing_seq;
    if (!dash) return true;
    struct slice seq = {dash + 1, text.len - len - 1};
    if (auto_seq && seq.len == 1 && *seq.ptr == '*') {
        id->seq = 0;
        *auto_seq = true;
        return true;
    }
    return parse_part(seq, &id->seq);
}

bool stream_id_arg(struct command_context *ctx, int index, struct stream_id *id, bool *auto_seq)
{
    if (stream_id_parse(ctx->argv[index], 0, id, auto_seq)) return true;
    reply_error(ctx->reply, "ERR Invalid stream ID specified as stream command argument");
    return false;
}

bool stream_id_or_end_arg(struct command_context *ctx, int index, struct stream_id *id)
{
    struct slice text = ctx->argv[index];
    bool end = text.len == 1 && (*text.ptr == '-' || *text.ptr == '+');
    if (end) *id = *text.ptr == '+' ? STREAM_ID_MAX : (struct stream_id){0};
    return end || stream_id_arg(ctx, index, id, NULL);
}

bool stream_interval_arg(struct command_context *ctx, int index, bool start, struct stream_id *id)
{
    struct slice text = ctx->argv[index];
    uint64_t missing_seq = start ? 0 : UINT64_MAX;
    bool open = text.len > 1 && *text.ptr == '(', ok = true;
    if (text.len == 1 && *text.ptr == '-')
        *id = (struct stream_id){0};
    else if (text.len == 1 && *text.ptr == '+')
        *id = STREAM_ID_MAX;
    else
        ok = stream_id_parse((struct slice){text.ptr + open, text.len - open}, missing_seq, id, NULL);
    if (!ok) {
        reply_error(ctx->reply, "ERR Invalid stream ID specified as stream command argument");
        return false;
    }
    if (!open || (start ? stream_id_next(id) : stream_id_previous(id))) return true;
    reply_errorf(ctx->reply, "ERR invalid %s ID for the interval", start ? "start" : "end");
    return false;
}

void stream_reply_id(struct reply *reply, struct stream_id id)
{
    char text[STREAM_ID_TEXT_MAX];
    reply_bulk(reply, text, stream_id_format(text, id));
}

/* ---- XADD and XTRIM ---- */

struct options {
    struct stream_trim trim;
    struct stream_idmp idmp;
    bool only_present, limit_given, references_given, id_given, auto_seq, has_only_time;
    struct stream_id id;
    int next; /* behind the last option: XADD's ID */
};

/* MAXLEN or MINID at *index; moves it to the threshold. */
static bool parse_strategy(struct command_context *ctx, int *index, struct options *options)
{
    struct stream_trim *trim = &options->trim;
    bool maxlen = command_arg_is(ctx, *index, "MAXLEN");
    if (trim->strategy != STREAM_TRIM_NONE) {
        reply_error(ctx->reply,
                    "ERR syntax error, MAXLEN and MINID options at the same time are not compatible");
        return false;
    }
    struct slice sign = ctx->argv[*index + 1];
    bool about = sign.len == 1 && *sign.ptr == '~';
    if (ctx->argc - *index > 2 && sign.len == 1 && (about || *sign.ptr == '=')) {
        trim->whole_chunks = about;
        ++*index;
    }
    ++*index;
    if (!maxlen) {
        trim->strategy = STREAM_TRIM_MINID;
        return stream_id_arg(ctx, *index, &trim->minid, NULL);
    }
    int64_t number;
    if (!command_arg_int(ctx, *index, &number)) return false;
    if (number < 0) {
        reply_error(ctx->reply, "ERR The MAXLEN argument must be >= 0.");
        return false;
    }
    trim->strategy = STREAM_TRIM_MAXLEN;
    trim->maxlen = (uint64_t)number;
    return true;
}

static bool parse_limit(struct command_context *ctx, int index, struct options *options)
{
    int64_t number;
    if (!command_arg_int(ctx, index, &number)) return false;
    if (number < 0) {
        reply_error(ctx->reply, "ERR The LIMIT argument must be >= 0.");
        return false;
    }
    options->trim.limit = (uint64_t)number;
    options->limit_given = true;
    return true;
}

/* What fits together, once all is read. */
static bool check_options(struct command_context *ctx, struct options *options, bool xadd)
{
    const char *error = NULL;
    struct stream_trim *trim = &options->trim;
    if (trim->limit && trim->strategy == STREAM_TRIM_NONE)
        error = "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy";
    else if (!xadd && trim->strategy == STREAM_TRIM_NONE)
        error = "ERR syntax error, XTRIM must be called with a trimming strategy";
    else if (options->limit_given && !trim->whole_chunks && !ctx->obeys)
        error = "ERR syntax error, LIMIT cannot be used without the special ~ option";
    if (error) reply_error(ctx->reply, error);
    if (!options->limit_given && trim->whole_chunks) trim->limit = trim_limit(ctx->config);
    if (ctx->obeys) trim->limit = 0; /* Redis has made the threshold exact, and leaves LIMIT behind it */
    return error == NULL;
}

/* A primary names the ID that an idempotent XADD has got; a client must not. */
static bool parse_new_id(struct command_context *ctx, int index, struct options *options)
{
    if (!stream_id_arg(ctx, index, &options->id, &options->auto_seq)) return false;
    options->id_given = true;
    options->has_only_time = !memchr(ctx->argv[index].ptr, '-', ctx->argv[index].len);
    if (options->idmp.producer.len == 0 || ctx->obeys) return true;
    reply_error(ctx->reply, "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs");
    return false;
}

static bool parse_options(struct command_context *ctx, struct options *options, bool xadd)
{
    int i = 2;
    for (; i < ctx->argc; i++) {
        bool more = i + 1 < ctx->argc;
        if (xadd && ctx->argv[i].len == 1 && *ctx->argv[i].ptr == '*') break;
        if (more && (command_arg_is(ctx, i, "MAXLEN") || command_arg_is(ctx, i, "MINID"))) {
            if (!parse_strategy(ctx, &i, options)) return false;
        } else if (more && command_arg_is(ctx, i, "LIMIT")) {
            if (!parse_limit(ctx, ++i, options)) return false;
        } else if (xadd && command_arg_is(ctx, i, "NOMKSTREAM")) {
            options->only_present = true;
        } else if (!options->references_given && stream_references_arg(ctx, i, &options->trim.references)) {
            options->references_given = true;
        } else if (xadd && ((more && command_arg_is(ctx, i, "IDMPAUTO")) ||
                            (i + 2 < ctx->argc && command_arg_is(ctx, i, "IDMP")))) {
            if (!stream_idmp_arg(ctx, &i, &options->idmp)) return false;
        } else if (xadd) {
            if (!parse_new_id(ctx, i, options)) return false;
            break;
        } else {
            command_error_syntax(ctx);
            return false;
        }
    }
    options->next = i;
    return check_options(ctx, options, xadd);
}

/* Beside peers the last bits of each sequence that XADD gives say who gives it: all IDs differ. */
#define REPLICA_IDS 512u

static uint64_t first_seq(const struct command_context *ctx)
{
    return ctx->env->peers ? ctx->env->replica : 0;
}

/* The next one of the same millisecond; false: there is none. */
static bool next_seq(const struct command_context *ctx, uint64_t *seq)
{
    if (!ctx->env->peers) return ++*seq != 0;
    uint64_t next = (*seq & ~(uint64_t)(REPLICA_IDS - 1)) | ctx->env->replica;
    if (next <= *seq && __builtin_add_overflow(next, REPLICA_IDS, &next)) return false;
    *seq = next;
    return true;
}

/* The ID that XADD gives behind `last`; false: there is none, or the client's is not greater. */
static bool choose_id(const struct command_context *ctx, const struct options *options, struct stream_id last,
                      struct stream_id *id)
{
    *id = last;
    if (!options->id_given) {
        if ((uint64_t)ctx->now_ms <= last.ms && next_seq(ctx, &id->seq)) return true;
        id->ms = (uint64_t)ctx->now_ms <= last.ms ? last.ms + 1 : (uint64_t)ctx->now_ms;
        id->seq = first_seq(ctx);
        return id->ms != 0;
    }
    if (options->auto_seq && options->id.ms == last.ms) return next_seq(ctx, &id->seq);
    *id = options->id;
    if (stream_id_compare(*id, last) <= 0) return false;
    /* MS is refused where MS-0 is, but differs between nodes as MS-* does. A primary means MS-0 by it. */
    if (options->auto_seq || (options->has_only_time && !ctx->obeys)) id->seq = first_seq(ctx);
    return true;
}

/* New IDs are behind this one; beside peers a group may be further than what is left of its stream. */
static struct stream_id last_used(const struct command_context *ctx, const struct entry *entry)
{
    struct stream_id last = {0};
    if (entry->item) last = stream_last_id(&entry->value);
    for (uint32_t i = entry->item && ctx->env->peers ? stream_group_count(&entry->value) : 0; i-- > 0;) {
        struct stream_id read = stream_group_at(&entry->value, i)->last_id;
        if (stream_id_compare(read, last) > 0) last = read;
    }
    return last;
}

/* The stream can take the entry; else replies why not. */
static bool may_add(struct command_context *ctx, const struct options *options, const struct entry *entry,
                    struct stream_id *id)
{
    struct stream_id last = last_used(ctx, entry);
    uint32_t strings = (uint32_t)(ctx->argc - options->next - 1);
    const char *error = NULL;
    if (stream_id_compare(last, STREAM_ID_MAX) == 0)
        error = "ERR The stream has exhausted the last possible ID, unable to add more items";
    else if (!choose_id(ctx, options, last, id))
        error = "ERR The ID specified in XADD is equal or smaller than the target stream top item";
    else if (stream_fields_size(ctx->argv + options->next + 1, strings) > STREAM_FIELDS_MAX)
        error = "ERR Elements are too large to be stored";
    if (error) reply_error(ctx->reply, error);
    return error == NULL;
}

static void add(struct command_context *ctx, const struct options *options, struct entry *entry)
{
    const int first = options->next + 1;
    struct stream_id id;
    if (!may_add(ctx, options, entry, &id)) return;
    if (mutate_stream_append(entry, id, ctx->argv + first, (uint32_t)(ctx->argc - first)) != VALUE_OK) {
        command_out_of_memory(ctx);
        return;
    }
    entry_notify(entry, CONFIG_EVENT_STREAM, "xadd");
    uint64_t changes = ctx->env->stats.dirty;
    if (options->idmp.producer.len) mutate_receipt_add(entry, options->idmp.producer, options->idmp.name, id);
    if (mutate_stream_trim(entry, &options->trim)) entry_notify(entry, CONFIG_EVENT_STREAM, "xtrim");
    ctx->env->stats.dirty = changes; /* one with the entry */
    stream_reply_id(ctx->reply, id);
}

void cmd_xadd(struct command_context *ctx)
{
    struct options options = {0};
    struct entry entry;
    if (!parse_options(ctx, &options, true)) return;
    int first = options.next + 1, strings = ctx->argc - first;
    if (strings < 2 || strings % 2 == 1) {
        command_error_arity(ctx);
        return;
    }
    if (options.id_given && !options.auto_seq && options.id.ms == 0 && options.id.seq == 0) {
        reply_error(ctx->reply, "ERR The ID specified in XADD must be greater than 0-0");
        return;
    }
    if (!command_open_typed(ctx, 1, ITEM_STREAM, &entry)) return;
    if (!entry.item && options.only_present) {
        reply_null(ctx->reply);
        return;
    }
    const bool is_idempotent = options.idmp.producer.len > 0;
    if (is_idempotent && !stream_idmp_begin(ctx, &entry, first, options.id_given, &options.idmp)) return;
    add(ctx, &options, &entry);
    if (is_idempotent) mutate_release(ctx->env);
}

void cmd_xtrim(struct command_context *ctx)
{
    struct options options = {0};
    struct entry entry;
    if (!parse_options(ctx, &options, false)) return;
    if (!command_open_typed(ctx, 1, ITEM_STREAM, &entry)) return;
    int64_t removed = entry.item ? (int64_t)mutate_stream_trim(&entry, &options.trim) : 0;
    if (removed) entry_notify(&entry, CONFIG_EVENT_STREAM, "xtrim");
    reply_integer(ctx->reply, removed);
}

void cmd_xdel(struct command_context *ctx)
{
    struct entry entry;
    struct stream_id id;
    int64_t removed = 0;
    if (!command_open_typed(ctx, 1, ITEM_STREAM, &entry)) return;
    if (!entry.item) {
        reply_integer(ctx->reply, 0);
        return;
    }
    for (int i = 2; i < ctx->argc; i++)
        if (!stream_id_arg(ctx, i, &id, NULL)) return;
    for (int i = 2; i < ctx->argc; i++) {
        CHECK(stream_id_parse(ctx->argv[i], 0, &id, NULL));
        removed += mutate_stream_remove(&entry, id, true);
    }
    if (removed) entry_notify(&entry, CONFIG_EVENT_STREAM, "xdel");
    reply_integer(ctx->reply, removed);
}

/* [ENTRIESADDED n] [MAXDELETEDID id]; *added -1 and an ID of 0-0: not given. */
static bool parse_setid(struct command_context *ctx, struct stream_id last, int64_t *added,
                        struct stream_id *max_deleted)
{
    for (int i = 3; i < ctx->argc; i += 2) {
        const char *error = NULL;
        if (i + 1 < ctx->argc && command_arg_is(ctx, i, "ENTRIESADDED")) {
            if (!command_arg_int(ctx, i + 1, added)) return false;
            if (*added < 0) error = "ERR entries_added must be positive";
        } else if (i + 1 < ctx->argc && command_arg_is(ctx, i, "MAXDELETEDID")) {
            if (!stream_id_arg(ctx, i + 1, max_deleted, NULL)) return false;
            if (stream_id_compare(last, *max_deleted) < 0)
                error = "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id";
        } else {
            error = "ERR syntax error";
        }
        if (!error) continue;
        reply_error(ctx->reply, error);
        return false;
    }
    return true;
}

void cmd_xsetid(struct command_context *ctx)
{
    struct entry entry;
    struct stream_id id, max_deleted = {0};
    struct stream_entry last;
    int64_t added = -1;
    const char *error = NULL;
    if (!stream_id_arg(ctx, 2, &id, NULL) || !parse_setid(ctx, id, &added, &max_deleted)) return;
    if (!command_open_typed(ctx, 1, ITEM_STREAM, &entry)) return;
    if (!entry.item) {
        command_error_no_such_key(ctx);
        return;
    }
    struct stream_state state = stream_state(&entry.value);
    if (ctx->env->peers && (ctx->argc > 3 || stream_id_compare(id, state.last) < 0)) {
        reply_error(ctx->reply, command_unmerged);
        return;
    }
    if (ctx->obeys && stream_id_compare(id, state.max_deleted) < 0)
        state.max_deleted = id; /* Redis 7.0 allows it */
    if (stream_id_compare(id, state.max_deleted) < 0)
        error = "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id";
    else if (stream_last(&entry.value, &last) && stream_id_compare(id, last.id) < 0)
        error = "ERR The ID specified in XSETID is smaller than the target stream top item";
    else if (added >= 0 && stream_count(&entry.value) > (uint64_t)added)
        error = "ERR The entries_added specified in XSETID is smaller than the target stream length";
    if (error) {
        reply_error(ctx->reply, error);
        return;
    }
    state.last = id;
    if (added >= 0) state.added = (uint64_t)added;
    if (max_deleted.ms || max_deleted.seq) state.max_deleted = max_deleted;
    if (!ctx->env->peers)
        CHECK(mutate_stream_set(&entry, &state) == VALUE_OK); /* it is there */
    else if (stream_id_compare(id, stream_last_id(&entry.value)) > 0)
        CHECK(mutate_stream_use(&entry, id) == VALUE_OK);
    entry_notify(&entry, CONFIG_EVENT_STREAM, "xsetid");
    reply_ok(ctx->reply);
}

/* ---- reading ---- */

void cmd_xlen(struct command_context *ctx)
{
    struct entry entry;
    if (!command_open_read_typed(ctx, 1, ITEM_STREAM, &entry)) return;
    reply_integer(ctx->reply, entry.item ? (int64_t)stream_count(&entry.value) : 0);
}

void stream_reply_entry(struct reply *reply, struct stream_entry *entry)
{
    uint32_t n = stream_fields_count(&entry->fields);
    reply_array(reply, 2);
    stream_reply_id(reply, entry->id);
    reply_array(reply, n);
    for (; n > 0; n--) reply_bulk_slice(reply, stream_fields_take(&entry->fields));
}

/* The first, or (backward) last, entries of [start, end], at most `limit`; with NULL for a reply counts them.
 */
static uint64_t walk_range(const struct value *stream, struct stream_id start, struct stream_id end,
                           bool backward, uint64_t limit, struct reply *reply)
{
    struct stream_iter iter;
    struct stream_entry entry;
    uint64_t n = 0;
    stream_iter_seek(stream, backward ? end : start, backward, &iter);
    for (; n < limit; n++) {
        if (!(backward ? stream_iter_prev(&iter, &entry) : stream_iter_next(&iter, &entry))) break;
        if (backward ? stream_id_compare(entry.id, start) < 0 : stream_id_compare(entry.id, end) > 0) break;
        if (reply) stream_reply_entry(reply, &entry);
    }
    return n;
}

static void range(struct command_context *ctx, bool backward)
{
    struct entry entry;
    struct stream_id start, end;
    int64_t count = INT64_MAX;
    if (!stream_interval_arg(ctx, backward ? 3 : 2, true, &start)) return;
    if (!stream_interval_arg(ctx, backward ? 2 : 3, false, &end)) return;
    for (int i = 4; i < ctx->argc; i += 2) {
        if (!command_arg_is(ctx, i, "COUNT") || i + 1 == ctx->argc) {
            command_error_syntax(ctx);
            return;
        }
        if (!command_arg_int(ctx, i + 1, &count)) return;
        if (count < 0) count = 0;
    }
    if (!command_open_read_typed(ctx, 1, ITEM_STREAM, &entry)) return;
    if (!entry.item) {
        reply_empty_array(ctx->reply);
    } else if (count == 0) {
        reply_null_array(ctx->reply);
    } else {
        uint64_t n = walk_range(&entry.value, start, end, backward, (uint64_t)count, NULL);
        reply_array(ctx->reply, n);
        walk_range(&entry.value, start, end, backward, n, ctx->reply);
    }
}

void cmd_xrange(struct command_context *ctx)
{
    range(ctx, false);
}
void cmd_xrevrange(struct command_context *ctx)
{
    range(ctx, true);
}
