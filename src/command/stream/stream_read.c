/* XREAD and XREADGROUP. All arguments, keys and groups are checked before the first entry is delivered.
 * Compared with a real Redis by test/blackbox/commands/stream_group_test.py. */
#include "command/stream/stream.h"
#include "command/room.h"

#include <stdlib.h>
#include "base/mutant.h"
#include "store/hidden.h"
#include "store/keyspace.h"
#include "store/mutate/mutate_group.h"
#include "types/stream_idle.h"

#define PEERS_MOST                                                                                           \
    (1u << 20) /* entries that one command delivers beside peers: each is remembered for a while */

#define CLAIM_POLL_MS 100 /* a blocked reader looks no more often for entries that are not pending yet */

struct read {
    bool by_group, noack, block, claims;
    int group;                     /* argv: its name; the consumer's is behind it. 0: not given */
    int first, streams;            /* argv: the first key; how many, each with an ID `streams` further on */
    uint64_t count;                /* for the stream at hand */
    uint64_t max_count, max_bytes; /* for all streams together; 0: no limit */
    size_t bytes_before;           /* the size of the client's output before this reply */
    int64_t timeout_ms;            /* with `block`; 0: for ever */
    int64_t idle_ms;               /* with `claims` */
    struct stream_idle *idle;      /* room for a search in any of the groups */
    size_t idle_room;
    int64_t repeated_bytes;   /* see has_room_for_repeats() */
    struct bitmap256 counted; /* the partitions in that sum */
};

/* ---- arguments ---- */

static bool parse_count(struct command_context *ctx, int index, struct read *read)
{
    int64_t count;
    if (!command_arg_int(ctx, index, &count)) return false;
    read->count = count > 0 ? (uint64_t)count : UINT64_MAX;
    return true;
}

static bool parse_limit(struct command_context *ctx, int index, uint64_t *limit, const char *error)
{
    int64_t value;
    if (!command_arg_range(ctx, index, 1, INT64_MAX, &value, error)) return false;
    *limit = (uint64_t)value;
    return true;
}

static bool apply_max_count(struct command_context *ctx, struct read *read)
{
    if (!read->max_count) return true;
    if (read->count == UINT64_MAX) read->count = read->max_count;
    if (read->count <= read->max_count) return true;
    reply_error(ctx->reply, "ERR MAXCOUNT must be greater than or equal to COUNT");
    return false;
}

static bool parse_streams(struct command_context *ctx, int first, struct read *read)
{
    read->first = first;
    read->streams = (ctx->argc - first) / 2;
    if ((ctx->argc - first) % 2 == 0) return true;
    reply_errorf(ctx->reply,
                 "ERR Unbalanced '%s' list of streams: for each stream key an %s must be specified.",
                 ctx->command->name, read->by_group ? "ID or '>'" : "ID, '+', or '$'");
    return false;
}

static bool refuse_xread(struct command_context *ctx, const char *option)
{
    reply_errorf(ctx->reply, "ERR The %s option is only supported by XREADGROUP. You called XREAD instead.",
                 option);
    return false;
}

static bool parse_claim(struct command_context *ctx, int index, struct read *read)
{
    if (!read->by_group) return refuse_xread(ctx, "CLAIM");
    if (!command_arg_int_error(ctx, index, &read->idle_ms,
                               "ERR min-idle-time is not an integer or out of range"))
        return false;
    read->claims = read->idle_ms >= 0;
    if (!read->claims) reply_error(ctx->reply, "ERR min-idle-time must be a positive integer");
    return read->claims;
}

static bool parse_block(struct command_context *ctx, int index, struct read *read)
{
    read->block = true;
    return command_arg_timeout_ms(ctx, index, &read->timeout_ms);
}

static bool parse_max_count(struct command_context *ctx, int index, struct read *read)
{
    return parse_limit(ctx, index, &read->max_count, "ERR MAXCOUNT must be a positive integer");
}

static bool parse_max_size(struct command_context *ctx, int index, struct read *read)
{
    return parse_limit(ctx, index, &read->max_bytes, "ERR MAXSIZE must be a positive integer");
}

typedef bool number_parser(struct command_context *ctx, int index, struct read *read);

/* NULL unless the option takes a number. */
static number_parser *find_parser(struct slice option)
{
    if (slice_is_word(option, "COUNT")) return parse_count;
    if (slice_is_word(option, "BLOCK")) return parse_block;
    if (slice_is_word(option, "CLAIM")) return parse_claim;
    if (slice_is_word(option, "MAXCOUNT")) return parse_max_count;
    return slice_is_word(option, "MAXSIZE") ? parse_max_size : NULL;
}

/* Up to STREAMS, which ends the options. */
static bool parse_options(struct command_context *ctx, struct read *read)
{
    for (int i = 1; i < ctx->argc; i++) {
        int more = ctx->argc - i - 1;
        number_parser *parse = find_parser(ctx->argv[i]);
        if (more && parse) {
            if (!parse(ctx, ++i, read)) return false;
        } else if (more && command_arg_is(ctx, i, "STREAMS")) {
            return parse_streams(ctx, i + 1, read) && apply_max_count(ctx, read);
        } else if (more >= 2 && command_arg_is(ctx, i, "GROUP")) {
            if (!read->by_group) return refuse_xread(ctx, "GROUP");
            read->group = i + 1;
            i += 2;
        } else if (command_arg_is(ctx, i, "NOACK")) {
            if (!read->by_group) return refuse_xread(ctx, "NOACK");
            read->noack = true;
        } else {
            break;
        }
    }
    command_error_syntax(ctx);
    return false;
}

static bool arg_is(const struct command_context *ctx, int index, char sign)
{
    return ctx->argv[index].len == 1 && *ctx->argv[index].ptr == sign;
}

static bool refuse_sign(struct command_context *ctx, char sign)
{
    reply_errorf(ctx->reply,
                 "ERR The %c ID is meaningless in the context of XREADGROUP: you want to read the history of "
                 "this consumer by specifying a proper ID, or use the > ID to get new messages. The %c ID "
                 "would just return an empty result set.",
                 sign, sign);
    return false;
}

/* The ID behind which stream `i` is read. Of XREADGROUP's '>' it is the group's matter: *id stays. */
static bool start_arg(struct command_context *ctx, const struct read *read, int i, const struct entry *entry,
                      struct stream_id *id)
{
    int index = read->first + read->streams + i;
    struct stream_entry last = {0};
    if (arg_is(ctx, index, '$')) {
        if (read->by_group) return refuse_sign(ctx, '$');
        if (ctx->resumes)
            *id = ((const struct stream_id *)ctx->resumes->state)[i];
        else if (entry->item)
            *id = stream_last_id(&entry->value);
    } else if (arg_is(ctx, index, '+')) {
        if (read->by_group) return refuse_sign(ctx, '+');
        if (entry->item && stream_last(&entry->value, &last)) *id = last.id;
        stream_id_previous(id);
    } else if (!arg_is(ctx, index, '>')) {
        return stream_id_arg(ctx, index, id, NULL);
    } else if (!read->by_group) {
        reply_error(ctx->reply, "ERR The > ID can be specified only when calling XREADGROUP using the GROUP "
                                "<group> <consumer> option.");
        return false;
    }
    return true;
}

struct opened {
    struct entry entry;
    struct stream_group *group; /* of XREADGROUP */
    struct stream_id after;
};

/* Opens stream `i`. */
static bool open_stream(struct command_context *ctx, const struct read *read, int i, struct opened *opened)
{
    struct entry *entry = &opened->entry;
    opened->group = NULL;
    opened->after = (struct stream_id){0};
    if (!command_open_read_typed(ctx, read->first + i, ITEM_STREAM, entry)) return false;
    if (read->by_group) {
        struct slice key = ctx->argv[read->first + i], name = ctx->argv[read->group];
        if (entry->item) opened->group = stream_group_find(&entry->value, name);
        if (!opened->group) {
            reply_errorf(
                ctx->reply,
                "NOGROUP No such key '%.*s' or consumer group '%.*s' in XREADGROUP with GROUP option",
                (int)key.len, key.ptr, (int)name.len, name.ptr);
            return false;
        }
    }
    return start_arg(ctx, read, i, entry, &opened->after);
}

/* ---- delivering ---- */

/* The reply has begun when the first stream is in it. */
struct answer {
    size_t mark;
    uint64_t streams, entries;
};

static bool is_at_max_size(const struct command_context *ctx, const struct read *read)
{
    return UNLIKELY(read->max_bytes != 0) && reply_size(ctx->reply) - read->bytes_before >= read->max_bytes;
}

/* May a stream give another entry after `n`? Its first one always fits. */
static bool wants_entry(const struct command_context *ctx, const struct read *read, uint64_t n)
{
    return n < read->count && (n == 0 || !is_at_max_size(ctx, read));
}

/* May another stream be read? Lowers read->count to what is left for it. */
static bool wants_stream(const struct command_context *ctx, struct read *read, const struct answer *answer)
{
    const uint64_t left = read->max_count ? read->max_count - answer->entries : UINT64_MAX;
    if (read->count > left) read->count = left;
    return left > 0 && (answer->entries == 0 || !is_at_max_size(ctx, read));
}

static void begin_stream(struct command_context *ctx, const struct read *read, int i, struct answer *answer)
{
    if (answer->streams++ == 0) answer->mark = reply_defer(ctx->reply, (uint64_t)read->streams);
    if (ctx->reply->resp == 2) reply_array(ctx->reply, 2);
    reply_bulk_slice(ctx->reply, ctx->argv[read->first + i]);
}

/* The next one that may be given. Beside peers others may still come before a new one. */
static bool next_ripe(const struct entry *entry, struct stream_iter *iter, struct stream_entry *each)
{
    const struct store_peers *peers = partition_peers(entry->partition);
    if (!stream_iter_next(iter, each)) return false;
    return LIKELY(!peers) || !peers->holds_back ||
           !peers->holds_back(peers->context, entry,
                              (struct slice){(const char *)&each->id, sizeof each->id});
}

static void read_plainly(struct command_context *ctx, const struct read *read, int i, struct opened *opened,
                         struct answer *answer)
{
    const struct value *stream = &opened->entry.value;
    struct stream_iter iter;
    struct stream_entry each;
    if (!opened->entry.item || stream_id_compare(stream_last_id(stream), opened->after) <= 0) return;
    stream_iter_seek(stream, opened->after, true, &iter);
    if (!next_ripe(&opened->entry, &iter, &each)) return;
    begin_stream(ctx, read, i, answer);
    size_t mark = reply_defer(ctx->reply, read->count);
    uint64_t n = 0;
    do stream_reply_entry(ctx->reply, &each);
    while (wants_entry(ctx, read, ++n) && next_ripe(&opened->entry, &iter, &each));
    reply_close_array(ctx->reply, mark, n);
    answer->entries += n;
}

/* Peers have to know which entries the group has got, if only for a moment: one by one. */
static void pass_by(struct mutate_batch *batch, struct stream_id id)
{
    struct mutate_batch done;
    mutate_batch_end(batch);
    mutate_settling_begin(&done, batch->entry, batch->group);
    mutate_settling_add(&done, stream_pending_find(&batch->entry->value, batch->group, id));
    mutate_batch_end(&done);
}

/* With CLAIM an entry also says how long ago, and how often, it was delivered before. */
static void reply_with_history(struct reply *reply, struct stream_entry *entry, int64_t idle_ms,
                               uint64_t deliveries)
{
    uint32_t n = stream_fields_count(&entry->fields);
    reply_array(reply, 4);
    stream_reply_id(reply, entry->id);
    reply_array(reply, n);
    for (; n > 0; n--) reply_bulk_slice(reply, stream_fields_take(&entry->fields));
    reply_integer(reply, idle_ms);
    reply_integer(reply, (int64_t)deliveries);
}

/* Finds what CLAIM takes, into read->idle. If there is nothing, a client that blocks is woken when there may
 * be: what is delivered from now on cannot be idle sooner, unless it is dated back, and that wakes readers
 * itself. */
static size_t find_idle(const struct command_context *ctx, const struct read *read,
                        const struct opened *opened)
{
    const struct value *stream = &opened->entry.value;
    const struct zset_tree *pending = &opened->group->pending;
    struct stream_idle_search search = {.until_ms = ctx->now_ms - read->idle_ms,
                                        .ignored = stream_consumer_find(stream, opened->group, STREAM_NOBODY),
                                        .most = read->count < pending->count ? read->count : pending->count,
                                        .found = read->idle};
    const size_t count = stream_group_find_idle(stream, opened->group, &search);
    if (count > 0 || !read->block || read->idle_ms > INT64_MAX - ctx->now_ms) return count;
    int64_t due_ms = ctx->now_ms + (read->idle_ms > CLAIM_POLL_MS ? read->idle_ms : CLAIM_POLL_MS);
    if (search.next_ms < due_ms - read->idle_ms) due_ms = search.next_ms + read->idle_ms;
    partition_wake_readers_at(opened->entry.partition, due_ms);
    return 0;
}

/* They stay pending even with NOACK, as in Redis. Returns how many fitted. */
static size_t deliver_idle(struct command_context *ctx, const struct read *read, struct mutate_batch *batch,
                           size_t count)
{
    const struct value *stream = &batch->entry->value;
    struct stream_entry each;
    for (size_t i = 0; i < count; i++) {
        if (!wants_entry(ctx, read, i)) return i;
        const struct stream_pending *pending = stream_pending_find(stream, batch->group, read->idle[i].id);
        CHECK(stream_find(stream, read->idle[i].id, &each));
        reply_with_history(ctx->reply, &each, ctx->now_ms - stream_pending_time(stream, pending),
                           pending->deliveries);
        mutate_delivery_add(batch, each.id, ctx->now_ms, stream_next_delivery(pending->deliveries));
        batch->consumer->active_ms = ctx->now_ms;
    }
    return count;
}

/* `is_late`: it is pending for nobody so far. */
static void deliver(struct command_context *ctx, const struct read *read, struct mutate_batch *batch,
                    struct stream_entry *entry, bool is_late)
{
    struct stream_id id = entry->id;
    const bool may_stay_pending = read->noack && !is_late && ctx->env->peers;
    const struct stream_pending *stays =
        may_stay_pending ? stream_pending_find(&batch->entry->value, batch->group, id) : NULL;
    if (stays) { /* the group was set back, and NOACK acknowledges no earlier delivery */
        mutate_batch_end(batch);
        mutate_group_pass_pending(batch->entry, batch->group, stays);
    } else if (!read->noack || is_late || ctx->env->peers) {
        mutate_delivery_add(batch, id, ctx->now_ms, 1);
        batch->consumer->active_ms = ctx->now_ms;
        if (read->noack) pass_by(batch, id);
    }
    if (UNLIKELY(read->claims))
        reply_with_history(ctx->reply, entry, 0, 0);
    else
        stream_reply_entry(ctx->reply, entry);
}

/* What other nodes have added behind the group's back. Entries that are gone (no peers are left, or a client
 * has made this up) are only forgotten. `n` were delivered already. */
static uint64_t deliver_late(struct command_context *ctx, const struct read *read, struct mutate_batch *batch,
                             uint64_t n)
{
    const struct value *stream = &batch->entry->value;
    const struct stream_consumer *nobody = stream_consumer_find(stream, batch->group, STREAM_NOBODY);
    struct stream_entry each;
    if (LIKELY(!nobody) || nobody == batch->consumer) return n;
    while (wants_entry(ctx, read, n) && nobody->pending.count > 0) {
        struct stream_id id = stream_pending_id(stream_pending_at(stream, &nobody->pending, 0));
        if (stream_find(stream, id, &each)) {
            deliver(ctx, read, batch, &each, true);
            n++;
        } else {
            pass_by(batch, id);
        }
    }
    mutate_group_tidy(batch->entry, batch->group);
    return n;
}

/* What is new to the group, from `iter` on, if `n` were delivered already. */
static uint64_t deliver_new(struct command_context *ctx, const struct read *read, struct mutate_batch *batch,
                            struct stream_iter *iter, uint64_t n)
{
    const struct value *stream = &batch->entry->value;
    struct stream_entry each;
    for (; wants_entry(ctx, read, n) && stream_iter_next(iter, &each); n++) {
        if (!read->noack || !MUTANT(noack_delivers_again))
            stream_group_advance(stream, batch->group, each.id);
        deliver(ctx, read, batch, &each, false);
    }
    return n;
}

/* What is pending for the consumer already, behind `after`. */
static uint64_t deliver_again(struct command_context *ctx, const struct read *read,
                              struct mutate_batch *batch, struct stream_id after)
{
    const struct value *stream = &batch->entry->value;
    const struct zset_tree *tree = &batch->consumer->pending;
    struct stream_entry each;
    uint64_t n = 0;
    if (!stream_id_next(&after)) return 0;
    for (uint32_t at = stream_pending_lower(stream, tree, after);
         wants_entry(ctx, read, n) && at < tree->count; at++, n++) {
        const struct stream_pending *pending = stream_pending_at(stream, tree, at);
        struct stream_id id = stream_pending_id(pending);
        if (stream_find(stream, id, &each)) {
            mutate_delivery_add(batch, id, ctx->now_ms, stream_next_delivery(pending->deliveries));
            stream_reply_entry(ctx->reply, &each);
        } else if (MUTANT(history_hides_trimmed)) {
            n--;
        } else {
            reply_array(ctx->reply, 2);
            stream_reply_id(ctx->reply, id);
            reply_null_array(ctx->reply);
        }
    }
    return n;
}

static uint32_t count_late(const struct entry *entry, const struct stream_group *group)
{
    const struct stream_consumer *nobody = stream_consumer_find(&entry->value, group, STREAM_NOBODY);
    return UNLIKELY(nobody != NULL) ? nobody->pending.count : 0;
}

static void read_group(struct command_context *ctx, const struct read *read, int i, struct opened *opened,
                       struct answer *answer)
{
    struct stream_group *group = opened->group;
    struct stream_iter iter;
    struct stream_entry each;
    struct mutate_batch batch;
    bool created, only_new = arg_is(ctx, read->first + read->streams + i, '>');
    uint64_t changes = ctx->env->stats.dirty;
    CHECK(mutate_poll_begin(&batch, &opened->entry, group, ctx->argv[read->group + 1], &created));
    if (created) entry_notify(&opened->entry, CONFIG_EVENT_STREAM, "xgroup-createconsumer");
    const size_t idle = UNLIKELY(read->claims) && only_new ? find_idle(ctx, read, opened) : 0;
    if (only_new) {
        stream_iter_seek(&opened->entry.value, group->last_id, true, &iter);
        struct stream_iter ahead = iter;
        if (!stream_iter_next(&ahead, &each) && !count_late(&opened->entry, group) && !idle) {
            mutate_batch_end(&batch);
            ctx->env->stats.dirty = changes + created;
            return;
        }
    }
    begin_stream(ctx, read, i, answer);
    size_t mark = reply_defer(ctx->reply, read->count);
    uint64_t n = deliver_idle(ctx, read, &batch, idle);
    n = only_new ? deliver_late(ctx, read, &batch, n) : deliver_again(ctx, read, &batch, opened->after);
    if (only_new) n = deliver_new(ctx, read, &batch, &iter, n);
    reply_close_array(ctx->reply, mark, n);
    answer->entries += n;
    mutate_batch_end(&batch);
    ctx->env->stats.dirty =
        changes + created + only_new; /* as Redis counts: what is read again is no change */
}

/* Like read_group() for a blocked client, but it only adds to ctx->stock. */
static void count_stock(const struct command_context *ctx, const struct read *read,
                        const struct opened *opened)
{
    struct stream_iter iter;
    struct stream_entry each;
    uint64_t n = count_late(&opened->entry, opened->group);
    if (UNLIKELY(read->claims)) n += find_idle(ctx, read, opened);
    stream_iter_seek(&opened->entry.value, opened->group->last_id, true, &iter);
    while (n < ctx->stock->most && stream_iter_next(&iter, &each)) n++;
    const bool takes_all = read->count == UINT64_MAX && !read->max_bytes;
    ctx->stock->count += takes_all ? n > 0 : n;
}

/* ---- both ---- */

/* No stream has anything that was asked for. What "$" is now has to be known when the client is served. */
static void nothing_yet(struct command_context *ctx, const struct read *read)
{
    struct command_wait wait = {.first = read->first,
                                .count = read->streams,
                                .group = read->by_group ? read->group : 0,
                                .type = ITEM_STREAM,
                                .serves_absence = read->by_group,
                                .timeout_ms = read->timeout_ms};
    if (!read->block || ctx->in_multi) {
        reply_null_array(ctx->reply);
        return;
    }
    if (!read->by_group && !ctx->resumes) {
        struct stream_id *starts = malloc((size_t)read->streams * sizeof *starts);
        struct opened opened;
        wait.state = starts;
        if (!starts) {
            command_out_of_memory(ctx);
            return;
        }
        for (int i = 0; i < read->streams; i++) {
            CHECK(open_stream(ctx, read, i, &opened));
            starts[i] = opened.after;
        }
    }
    CHECK(command_wait(ctx, &wait));
}

/* Room for find_idle() in a group with so many pending entries. False: no memory. */
static bool reserve_search(struct read *read, uint64_t pending)
{
    const size_t room = read->count < pending / 2 ? 2 * read->count : pending;
    if (room <= read->idle_room) return true;
    free(read->idle);
    read->idle = malloc(room * sizeof *read->idle);
    read->idle_room = room;
    return read->idle != NULL;
}

/* A stream that is listed again can give its pending entries again. Distinct streams are no larger than their
 * partitions, so all that exceeds those is repeated. */
static bool has_room_for_repeats(struct command_context *ctx, struct read *read, const struct entry *entry)
{
    const unsigned id = entry->partition->id;
    if (!bitmap_has(&read->counted, id))
        KEYSPACE_EACH_IN(each, ctx->partitions, id, id + 1)
            read->repeated_bytes -= (int64_t)partition_memory(each);
    bitmap_add(&read->counted, id);
    read->repeated_bytes += (int64_t)entry_memory(entry);
    return read->repeated_bytes <= 0 || command_has_room(ctx, (uint64_t)read->repeated_bytes);
}

/* Memory for all that may be delivered and for a new consumer. Replies if there is none. */
static bool reserve(struct command_context *ctx, struct read *read, int i, struct opened *opened)
{
    struct entry *entry = &opened->entry;
    uint64_t count = stream_count(&entry->value);
    bool only_new = arg_is(ctx, read->first + read->streams + i, '>');
    bool any_late = only_new && count_late(entry, opened->group);
    bool any_new = only_new && stream_id_compare(stream_last_id(&entry->value), opened->group->last_id) > 0;
    bool keeps_new = any_new && (!read->noack || ctx->env->peers);
    if (count > read->count) count = read->count;
    if (!any_late && !keeps_new) count = 0;
    const bool may_repeat = read->streams > 1 && (!only_new || read->claims);
    bool has_room = !may_repeat || has_room_for_repeats(ctx, read, entry);
    if (UNLIKELY(read->claims) && has_room) {
        uint64_t pending = opened->group->pending.count;
        if (read->streams > 1) pending += stream_count(&entry->value); /* a key may be listed twice */
        count += pending < read->count ? pending : read->count;
        has_room = reserve_search(read, pending);
    }
    if (has_room && mutate_reserve_pending(entry, 1, ctx->argv[read->group + 1].len, count) == VALUE_OK)
        return true;
    command_out_of_memory(ctx);
    return false;
}

/* Leaves the last one open. */
static bool check_streams(struct command_context *ctx, struct read *read, struct opened *opened)
{
    for (int i = 0; i < read->streams; i++) {
        if (!command_holds(ctx, read->first + i)) continue;
        if (open_stream(ctx, read, i, opened) && (!opened->group || reserve(ctx, read, i, opened))) continue;
        mutate_release(ctx->env);
        free(read->idle);
        return false;
    }
    return true;
}

static void read_streams(struct command_context *ctx, bool by_group)
{
    struct read read = {.by_group = by_group, .count = UINT64_MAX, .bytes_before = reply_size(ctx->reply)};
    struct answer answer = {0};
    struct opened opened;
    const size_t start = reply_len(ctx->reply);
    if (!parse_options(ctx, &read)) return;
    if (by_group && ctx->env->peers && read.count > PEERS_MOST) read.count = PEERS_MOST;
    if (by_group && !read.group) {
        reply_error(ctx->reply, "ERR Missing GROUP option for XREADGROUP");
        return;
    }
    if ((by_group && !stream_consumer_arg(ctx, read.group + 1)) || !check_streams(ctx, &read, &opened))
        return;
    for (int i = 0; i < read.streams && wants_stream(ctx, &read, &answer); i++) {
        if (!command_holds(ctx, read.first + i)) continue;
        if (!by_group && !command_reply_has_room(ctx, start)) return; /* it has reserved nothing */
        if (read.streams > 1) CHECK(open_stream(ctx, &read, i, &opened));
        if (UNLIKELY(ctx->stock != NULL))
            count_stock(ctx, &read, &opened);
        else
            (by_group ? read_group : read_plainly)(ctx, &read, i, &opened, &answer);
    }
    mutate_release(ctx->env);
    if (UNLIKELY(read.claims)) free(read.idle);
    if (answer.streams == 0)
        nothing_yet(ctx, &read);
    else if (ctx->reply->resp == 2)
        reply_close_array(ctx->reply, answer.mark, answer.streams);
    else
        reply_close_map(ctx->reply, answer.mark, answer.streams);
}

void cmd_xread(struct command_context *ctx)
{
    read_streams(ctx, false);
}
void cmd_xreadgroup(struct command_context *ctx)
{
    read_streams(ctx, true);
}
