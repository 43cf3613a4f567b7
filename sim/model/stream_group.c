/* Consumer groups of the model, and XREAD: what the workload says of them (one stream a command, claims
 * whatever the idle time). A group has its consumers' names and one array of what is pending, by ID.
 *
 * Of a stream that may have lost its first entries (stream.c) the reply tells which were there: each command that
 * gives entries is observed before it has its effect, which is then the same for all beginnings that are left. */
#include "sim/model/stream.h"

#include <stdlib.h>

/* ---------------------------------------------------------------- groups */

void model_remove_pending(struct model_group *group, size_t i)
{
    bytes_free(group->pending[i].consumer);
    group->pending_count--;
    memmove(&group->pending[i], &group->pending[i + 1],
            (group->pending_count - i) * sizeof group->pending[0]);
}

/* Where the ID is or belongs. */
size_t model_find_pending(const struct model_group *group, struct model_stream_id id, bool *found)
{
    size_t i = 0;
    while (i < group->pending_count && stream_id_order(group->pending[i].id, id) < 0) i++;
    *found = i < group->pending_count && stream_id_order(group->pending[i].id, id) == 0;
    return i;
}

/* `deliveries` is added to those there have been. */
void model_deliver(struct model_context *c, struct model_group *group, struct model_stream_id id,
                   struct slice consumer, int64_t deliveries)
{
    bool found;
    size_t i = model_find_pending(group, id, &found);
    if (!found) {
        group->pending = realloc(group->pending, (group->pending_count + 1) * sizeof group->pending[0]);
        CHECK(group->pending != NULL);
        memmove(&group->pending[i + 1], &group->pending[i],
                (group->pending_count++ - i) * sizeof group->pending[0]);
        group->pending[i] = (struct model_pending){.id = id, .consumer = bytes_copy(consumer)};
    }
    struct model_pending *pending = &group->pending[i];
    bytes_free(pending->consumer);
    pending->consumer = bytes_copy(consumer);
    pending->delivered_ms = c->now_ms;
    pending->release = 0;
    if (pending->deliveries != INT64_MAX) pending->deliveries += deliveries;
}

static void free_group(struct model_group *group)
{
    while (group->pending_count > 0) model_remove_pending(group, group->pending_count - 1);
    free(group->pending);
    texts_free(&group->consumers);
    bytes_free(group->name);
}

void model_groups_free(struct model_stream *stream)
{
    for (size_t i = 0; i < stream->group_count; i++) free_group(&stream->groups[i]);
    free(stream->groups);
}

void model_groups_copy(struct model_stream *to, const struct model_stream *from)
{
    to->group_count = from->group_count;
    to->groups = calloc(from->group_count + 1, sizeof to->groups[0]);
    CHECK(to->groups != NULL);
    for (size_t i = 0; i < from->group_count; i++) {
        const struct model_group *group = &from->groups[i];
        struct model_group *copy = &to->groups[i];
        *copy = (struct model_group){
            .name = bytes_copy(group->name), .last = group->last, .releases = group->releases};
        texts_copy(&copy->consumers, &group->consumers);
        copy->pending_count = group->pending_count;
        copy->pending = malloc((group->pending_count + 1) * sizeof copy->pending[0]);
        CHECK(copy->pending != NULL);
        for (size_t k = 0; k < group->pending_count; k++) {
            copy->pending[k] = group->pending[k];
            copy->pending[k].consumer = bytes_copy(group->pending[k].consumer);
        }
    }
}

struct model_group *model_find_group(const struct model_stream *stream, struct slice name)
{
    for (size_t i = 0; stream && i < stream->group_count; i++)
        if (slice_equal(stream->groups[i].name, name)) return &stream->groups[i];
    return NULL;
}

static void add_consumer(struct model_group *group, struct slice name)
{
    bool found;
    size_t i = texts_find(&group->consumers, name, &found);
    if (!found) texts_insert(&group->consumers, i, name);
}

/* The group at argv[2] of the key at argv[1]. */
struct model_group *model_open_group(struct model_context *c, struct model_stream **stream,
                                     const struct value **error)
{
    struct slice key = arg(c, 1), name = arg(c, 2);
    *stream = model_stream_at(c, key, error);
    if (*error) return NULL;
    struct model_group *group = model_find_group(*stream, name);
    if (!group)
        *error = want_error(c, "NOGROUP No such key '%.*s' or consumer group '%.*s'", (int)key.len, key.ptr,
                            (int)name.len, name.ptr);
    return group;
}

/* ---------------------------------------------------------------- XGROUP */

static const struct value *read_start(struct model_context *c, const struct model_stream *stream,
                                      struct model_stream_id *id)
{
    if (!stream_is_sign(arg(c, 4), '$'))
        return stream_read_id(arg(c, 4), 0, id, NULL) ? NULL : stream_want_bad_id(c);
    *id = stream ? stream->last : (struct model_stream_id){0, 0};
    return NULL;
}

static const struct value *want_bad_options(struct model_context *c)
{
    struct slice name = arg(c, 1);
    return want_error(c, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try XGROUP HELP.",
                      (int)name.len, name.ptr);
}

static struct model_stream *stream_of_group(struct model_context *c, const struct value **error)
{
    struct model_stream *stream = model_stream_at(c, arg(c, 2), error);
    if (!stream && !*error)
        *error = want_error(
            c, "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want "
               "to use the MKSTREAM option to create an empty stream automatically.");
    return stream;
}

static const struct value *run_create(struct model_context *c)
{
    const struct value *error = NULL;
    struct model_stream_id id;
    bool make = argc(c) > 5;
    for (size_t i = 5; i < argc(c); i++)
        if (!arg_is(c, i, "MKSTREAM")) return want_bad_options(c);
    struct model_stream *stream = make ? model_stream_at(c, arg(c, 2), &error) : stream_of_group(c, &error);
    if (!error) error = read_start(c, stream, &id);
    if (error) return error;
    if (model_find_group(stream, arg(c, 3)))
        return want_error(c, "BUSYGROUP Consumer Group name already exists");
    if (!stream) {
        stream = as_stream(model_stream_create());
        model_put(c, arg(c, 2), &stream->head);
    }
    stream->groups = realloc(stream->groups, (stream->group_count + 1) * sizeof stream->groups[0]);
    CHECK(stream->groups != NULL);
    stream->groups[stream->group_count++] = (struct model_group){.name = bytes_copy(arg(c, 3)), .last = id};
    return want_ok(c);
}

/* The other subcommands are about a group that is there. */
static struct model_group *group_at(struct model_context *c, struct model_stream **stream,
                                    const struct value **error)
{
    struct slice key = arg(c, 2), name = arg(c, 3);
    *stream = stream_of_group(c, error);
    if (*error) return NULL;
    struct model_group *group = model_find_group(*stream, name);
    if (!group)
        *error = want_error(c, "NOGROUP No such consumer group '%.*s' for key name '%.*s'", (int)name.len,
                            name.ptr, (int)key.len, key.ptr);
    return group;
}

static const struct value *run_setid(struct model_context *c)
{
    const struct value *error = NULL;
    struct model_stream *stream;
    if (argc(c) > 5) return want_bad_options(c);
    struct model_group *group = group_at(c, &stream, &error);
    struct model_stream_id id;
    if (!error) error = read_start(c, stream, &id);
    if (error) return error;
    group->last = id;
    return want_ok(c);
}

static const struct value *run_destroy(struct model_context *c)
{
    const struct value *error = NULL;
    struct model_stream *stream = stream_of_group(c, &error);
    if (error) return error;
    struct model_group *group = model_find_group(stream, arg(c, 3));
    if (!group) return want_integer(c, 0);
    free_group(group);
    *group = stream->groups[--stream->group_count];
    return want_integer(c, 1);
}

static const struct value *run_createconsumer(struct model_context *c)
{
    const struct value *error = NULL;
    struct model_stream *stream;
    struct model_group *group = group_at(c, &stream, &error);
    if (error) return error;
    size_t before = group->consumers.count;
    add_consumer(group, arg(c, 4));
    return want_integer(c, (int64_t)(group->consumers.count - before));
}

static const struct value *run_delconsumer(struct model_context *c)
{
    const struct value *error = NULL;
    struct model_stream *stream;
    struct model_group *group = group_at(c, &stream, &error);
    if (error) return error;
    int64_t pending = 0;
    for (size_t i = group->pending_count; i-- > 0;) {
        if (!slice_equal(group->pending[i].consumer, arg(c, 4))) continue;
        model_remove_pending(group, i);
        pending++;
    }
    bool found;
    size_t i = texts_find(&group->consumers, arg(c, 4), &found);
    if (found) texts_remove(&group->consumers, i);
    return want_integer(c, pending);
}

/* ---------------------------------------------------------------- XREAD and XREADGROUP */

struct reading {
    size_t first, group_at; /* argv: the first key; the group's name, 0: XREAD */
    struct slice key, consumer;
    struct model_group *group; /* NULL: XREAD */
    bool fresh, noack, waits;  /* fresh: '>' */
    bool claims;
    int64_t idle_ms;
    uint64_t count;
    struct model_stream_id after;
};

static const struct value *read_stream_words(struct model_context *c, size_t first, struct reading *r)
{
    bool by_group = slice_is_word(arg(c, 0), "XREADGROUP");
    if ((argc(c) - first) % 2)
        return want_error(c,
                          "ERR Unbalanced '%s' list of streams: for each stream key an %s must be specified.",
                          by_group ? "xreadgroup" : "xread", by_group ? "ID or '>'" : "ID, '+', or '$'");
    if (by_group && !r->group_at) return want_error(c, "ERR Missing GROUP option for XREADGROUP");
    r->first = first;
    return NULL;
}

/* [GROUP group consumer] [COUNT n] [NOACK] STREAMS key id */
static const struct value *read_reading(struct model_context *c, struct reading *r)
{
    const struct value *error = NULL;
    int64_t count;
    r->count = UINT64_MAX;
    for (size_t i = 1; i < argc(c); i++) {
        size_t more = argc(c) - i - 1;
        if (more && arg_is(c, i, "STREAMS")) return read_stream_words(c, i + 1, r);
        if (arg_is(c, i, "NOACK")) {
            r->noack = true;
        } else if (more > 1 && arg_is(c, i, "GROUP")) {
            r->group_at = i + 1;
            i += 2;
        } else if (more && arg_is(c, i, "BLOCK")) {
            r->waits = true;
            i++; /* the workload gives good ones */
        } else if (more && arg_is(c, i, "CLAIM")) {
            r->claims = true;
            CHECK(read_int64(arg(c, ++i), &r->idle_ms));
        } else if (more && arg_is(c, i, "COUNT")) {
            if (!arg_int64(c, ++i, &count, &error)) return error;
            r->count = count > 0 ? (uint64_t)count : UINT64_MAX;
        } else {
            break;
        }
    }
    return want_syntax_error(c);
}

/* Opens each stream; the last one stays. */
static const struct value *open_streams(struct model_context *c, struct reading *r,
                                        struct model_stream **stream)
{
    const struct value *error = read_reading(c, r);
    if (!error && r->waits && gave_up(c)) return want_accepted(c);
    size_t streams = error ? 0 : (argc(c) - r->first) / 2;
    for (size_t i = r->first; i < r->first + streams; i++) {
        struct slice id = arg(c, i + streams), name = arg(c, r->group_at);
        r->key = arg(c, i);
        *stream = model_stream_at(c, r->key, &error);
        if (error) return error;
        r->group = r->group_at ? model_find_group(*stream, name) : NULL;
        if (r->group_at && !r->group)
            return want_error(
                c, "NOGROUP No such key '%.*s' or consumer group '%.*s' in XREADGROUP with GROUP option",
                (int)r->key.len, r->key.ptr, (int)name.len, name.ptr);
        r->fresh = stream_is_sign(id, '>');
        if (!r->fresh && !stream_read_id(id, 0, &r->after, NULL)) return stream_want_bad_id(c);
    }
    return streams > 1 ? model_refuse(c, "the model reads one stream at a time") : error;
}

/* The reply: a map of one key in RESP3, a pair in RESP2. */
static const struct value *want_of_key(struct model_context *c, struct slice key,
                                       const struct want_list *entries)
{
    bool is_map = c->call->resp == 3;
    struct value *pair = is_map ? want_map(c, 1) : want_array(c, 2);
    set_item(pair, 0, want_bulk(c, key));
    set_item(pair, 1, want_list_array(c, entries));
    if (is_map) return pair;
    struct value *all = want_array(c, 1);
    set_item(all, 0, pair);
    return all;
}

static const struct value *want_new(struct model_context *c, const struct model_stream *stream, size_t begin,
                                    const void *what)
{
    const struct reading *r = what;
    struct want_list list = {0};
    struct model_stream_id after = r->group ? r->group->last : r->after;
    for (size_t i = begin; i < stream->count && list.count < r->count; i++)
        if (stream_id_order(stream->entries[i].id, after) > 0)
            want_list_add(c, &list, stream_want_entry(c, &stream->entries[i]));
    return list.count ? want_of_key(c, r->key, &list) : want_null_array(c);
}

static const struct model_entry *find_entry(const struct model_stream *stream, size_t begin,
                                            struct model_stream_id id)
{
    for (size_t i = begin; i < stream->count; i++)
        if (stream_id_order(stream->entries[i].id, id) == 0) return &stream->entries[i];
    return NULL;
}

static const struct value *want_history(struct model_context *c, const struct model_stream *stream,
                                        size_t begin, const void *what)
{
    const struct reading *r = what;
    struct want_list list = {0};
    for (size_t i = 0; i < r->group->pending_count && list.count < r->count; i++) {
        const struct model_pending *pending = &r->group->pending[i];
        if (stream_id_order(pending->id, r->after) <= 0 || !slice_equal(pending->consumer, r->consumer))
            continue;
        const struct model_entry *entry = find_entry(stream, begin, pending->id);
        struct value *gone = want_array(c, 2);
        set_item(gone, 0, want_bulk(c, stream_id_text(c, pending->id)));
        set_item(gone, 1, want_null_array(c));
        want_list_add(c, &list, entry ? stream_want_entry(c, entry) : gone);
    }
    return want_of_key(c, r->key, &list);
}

static const struct value *run_xread(struct model_context *c)
{
    struct reading r = {0};
    struct model_stream *stream;
    const struct value *error = open_streams(c, &r, &stream);
    if (error) return error;
    return stream ? stream_observe(c, stream, want_new, &r) : want_null_array(c);
}

/* What was read is pending now. */
static void have_read(struct model_context *c, const struct model_stream *stream, struct model_group *group,
                      const struct reading *r)
{
    uint64_t n = 0;
    struct model_stream_id last = group->last;
    for (size_t i = stream->maybe; r->fresh && i < stream->count && n < r->count; i++) {
        struct model_stream_id id = stream->entries[i].id;
        if (stream_id_order(id, last) <= 0) continue;
        if (!r->noack) {
            bool found;
            size_t at = model_find_pending(group, id, &found);
            if (found) group->pending[at].deliveries = 0; /* the group was set back */
            model_deliver(c, group, id, r->consumer, 1);
        }
        group->last = id;
        n++;
    }
    for (size_t i = 0; !r->fresh && i < group->pending_count && n < r->count; i++) {
        const struct model_pending *pending = &group->pending[i];
        if (stream_id_order(pending->id, r->after) <= 0 || !slice_equal(pending->consumer, r->consumer))
            continue;
        if (find_entry(stream, stream->maybe, pending->id))
            model_deliver(c, group, pending->id, r->consumer, 1);
        n++;
    }
}

/* Released entries first, as they were released; then by delivery time and ID. */
static bool is_claimed_before(const struct model_pending *a, const struct model_pending *b)
{
    if (a->release || b->release) return a->release && (!b->release || a->release < b->release);
    return a->delivered_ms != b->delivered_ms ? a->delivered_ms < b->delivered_ms
                                              : stream_id_order(a->id, b->id) < 0;
}

static const struct value *want_with_history(struct model_context *c, const struct model_entry *entry,
                                             int64_t idle_ms, int64_t deliveries)
{
    struct value *words = want_array(c, entry->words.count), *all = want_array(c, 4);
    for (size_t w = 0; w < entry->words.count; w++) set_item(words, w, want_bulk(c, entry->words.at[w]));
    set_item(all, 0, want_bulk(c, stream_id_text(c, entry->id)));
    set_item(all, 1, words);
    set_item(all, 2, want_integer(c, idle_ms));
    set_item(all, 3, want_integer(c, deliveries));
    return all;
}

/* XREADGROUP CLAIM with '>', on a stream whose entries are known. */
static const struct value *claim_and_read(struct model_context *c, const struct model_stream *stream,
                                          struct reading *r)
{
    struct model_group *group = r->group;
    struct want_list list = {0};
    bool *is_taken = calloc(group->pending_count + 1, sizeof *is_taken);
    CHECK(is_taken && !stream->maybe);
    for (; r->count > 0; r->count--) {
        const struct model_pending *next = NULL;
        for (size_t i = 0; i < group->pending_count; i++) {
            const struct model_pending *each = &group->pending[i];
            if (!is_taken[i] && c->now_ms - each->delivered_ms >= r->idle_ms &&
                find_entry(stream, 0, each->id) && (!next || is_claimed_before(each, next)))
                next = each;
        }
        if (!next) break;
        is_taken[next - group->pending] = true;
        want_list_add(c, &list,
                      want_with_history(c, find_entry(stream, 0, next->id), c->now_ms - next->delivered_ms,
                                        next->deliveries));
        model_deliver(c, group, next->id, r->consumer, 1);
    }
    free(is_taken);
    for (size_t i = 0, fresh = 0; i < stream->count && fresh < r->count; i++) {
        if (stream_id_order(stream->entries[i].id, group->last) <= 0) continue;
        want_list_add(c, &list, want_with_history(c, &stream->entries[i], 0, 0));
        fresh++;
    }
    add_consumer(group, r->consumer);
    have_read(c, stream, group, r);
    return list.count ? want_of_key(c, r->key, &list) : want_null_array(c);
}

static const struct value *run_xreadgroup(struct model_context *c)
{
    struct reading r = {0};
    struct model_stream *stream;
    const struct value *error = open_streams(c, &r, &stream);
    if (error) return error;
    struct model_group *group = r.group;
    r.consumer = arg(c, r.group_at + 1);
    if (r.claims && r.fresh) return claim_and_read(c, stream, &r);
    if (!c->reply && stream->maybe) return model_refuse(c, "only the reply tells which entries it were");
    const struct value *wanted = stream_observe(c, stream, r.fresh ? want_new : want_history, &r);
    add_consumer(group, r.consumer);
    have_read(c, stream, group, &r);
    return wanted;
}

/* ---------------------------------------------------------------- XACK and XPENDING */

static const struct value *run_xack(struct model_context *c)
{
    const struct value *error = NULL;
    struct model_stream *stream = model_stream_at(c, arg(c, 1), &error);
    if (error) return error;
    struct model_group *group = model_find_group(stream, arg(c, 2));
    struct model_stream_id id;
    int64_t settled = 0;
    if (!group) return want_integer(c, 0);
    for (size_t i = 3; i < argc(c); i++)
        if (!stream_read_id(arg(c, i), 0, &id, NULL)) return stream_want_bad_id(c);
    for (size_t i = 3; i < argc(c); i++) {
        bool found;
        stream_read_id(arg(c, i), 0, &id, NULL);
        size_t at = model_find_pending(group, id, &found);
        if (found) model_remove_pending(group, at);
        settled += found;
    }
    return want_integer(c, settled);
}

static const struct value *want_summary(struct model_context *c, const struct model_group *group)
{
    struct value *all = want_array(c, 4);
    struct want_list busy = {0};
    size_t n = group->pending_count;
    set_item(all, 0, want_integer(c, (int64_t)n));
    set_item(all, 1, n ? want_bulk(c, stream_id_text(c, group->pending[0].id)) : want_null(c));
    set_item(all, 2, n ? want_bulk(c, stream_id_text(c, group->pending[n - 1].id)) : want_null(c));
    for (size_t k = 0; k < group->consumers.count; k++) {
        struct slice name = group->consumers.at[k];
        int64_t count = 0;
        for (size_t i = 0; i < n; i++) count += slice_equal(group->pending[i].consumer, name);
        if (count == 0) continue;
        struct value *pair = want_array(c, 2);
        set_item(pair, 0, want_bulk(c, name));
        set_item(pair, 1, want_bulk(c, text_of_int64(c, count)));
        want_list_add(c, &busy, pair);
    }
    set_item(all, 3, n ? want_list_array(c, &busy) : want_null_array(c));
    return all;
}

static const struct value *run_xpending(struct model_context *c)
{
    const struct value *error = NULL;
    struct model_stream_id first = {0}, last = {0};
    int64_t count = 0;
    bool open;
    if (argc(c) > 3) {
        if (argc(c) < 6) return want_syntax_error(c);
        if (!arg_int64(c, 5, &count, &error)) return error;
        if (!stream_read_end(arg(c, 3), 0, &first, &open)) return stream_want_bad_id(c);
        if (open && !stream_next_id(&first)) return want_error(c, "ERR invalid start ID for the interval");
        if (!stream_read_end(arg(c, 4), UINT64_MAX, &last, &open)) return stream_want_bad_id(c);
        if (open && !stream_previous_id(&last)) return want_error(c, "ERR invalid end ID for the interval");
    }
    struct model_stream *stream;
    const struct model_group *group = model_open_group(c, &stream, &error);
    if (error) return error;
    if (argc(c) == 3) return want_summary(c, group);
    struct want_list list = {0};
    for (size_t i = 0; i < group->pending_count && (int64_t)list.count < count; i++) {
        const struct model_pending *pending = &group->pending[i];
        if (stream_id_order(pending->id, first) < 0 || stream_id_order(pending->id, last) > 0) continue;
        if (argc(c) > 6 && !slice_equal(pending->consumer, arg(c, 6))) continue;
        int64_t idle_ms = c->now_ms - pending->delivered_ms;
        struct value *item = want_array(c, 4);
        set_item(item, 0, want_bulk(c, stream_id_text(c, pending->id)));
        set_item(item, 1, want_bulk(c, pending->consumer));
        set_item(item, 2, want_integer(c, pending->release ? -1 : idle_ms > 0 ? idle_ms : 0));
        set_item(item, 3, want_integer(c, pending->deliveries));
        want_list_add(c, &list, item);
    }
    return want_list_array(c, &list);
}

/* ---------------------------------------------------------------- XCLAIM and XAUTOCLAIM, of any idle time */

struct claim {
    const struct model_group *group;
    bool force, just_id;
    size_t first, ids;            /* XCLAIM: argv */
    struct model_stream_id start; /* XAUTOCLAIM */
    int64_t count;
};

/* What the claim does to an entry, by ID: nothing, take it over, or forget it. */
enum fate { FATE_NONE, FATE_TAKEN, FATE_FORGOTTEN };

static enum fate fate_of(const struct model_stream *stream, size_t begin, const struct claim *claim,
                         struct model_stream_id id)
{
    bool pending;
    model_find_pending(claim->group, id, &pending);
    if (!find_entry(stream, begin, id)) return pending ? FATE_FORGOTTEN : FATE_NONE;
    return pending || claim->force ? FATE_TAKEN : FATE_NONE;
}

static const struct value *want_taken(struct model_context *c, const struct model_stream *stream,
                                      size_t begin, const struct claim *claim, struct model_stream_id id)
{
    return claim->just_id ? want_bulk(c, stream_id_text(c, id))
                          : stream_want_entry(c, find_entry(stream, begin, id));
}

static const struct value *want_claimed(struct model_context *c, const struct model_stream *stream,
                                        size_t begin, const void *what)
{
    const struct claim *claim = what;
    struct want_list list = {0};
    struct model_stream_id id;
    for (size_t i = 0; i < claim->ids; i++) {
        stream_read_id(arg(c, claim->first + i), 0, &id, NULL);
        if (fate_of(stream, begin, claim, id) == FATE_TAKEN)
            want_list_add(c, &list, want_taken(c, stream, begin, claim, id));
    }
    return want_list_array(c, &list);
}

static void take_over(struct model_context *c, const struct model_stream *stream, struct model_group *group,
                      const struct claim *claim, struct model_stream_id id)
{
    bool pending;
    enum fate fate = fate_of(stream, stream->maybe, claim, id);
    size_t at = model_find_pending(group, id, &pending);
    if (fate == FATE_FORGOTTEN) model_remove_pending(group, at);
    if (fate == FATE_TAKEN) model_deliver(c, group, id, arg(c, 3), !pending + !claim->just_id);
}

/* XCLAIM key group consumer 0 id ... [FORCE] [JUSTID] */
static const struct value *run_xclaim(struct model_context *c)
{
    const struct value *error = NULL;
    struct model_stream *stream;
    struct model_group *group = model_open_group(c, &stream, &error);
    struct model_stream_id id;
    int64_t idle_ms;
    if (error) return error;
    if (!read_int64(arg(c, 4), &idle_ms))
        return want_error(c, "ERR Invalid min-idle-time argument for XCLAIM");
    struct claim claim = {.group = group, .first = 5};
    while (5 + claim.ids < argc(c) && stream_read_id(arg(c, 5 + claim.ids), 0, &id, NULL)) claim.ids++;
    for (size_t i = 5 + claim.ids; i < argc(c); i++) {
        claim.force |= arg_is(c, i, "FORCE");
        claim.just_id |= arg_is(c, i, "JUSTID");
        if (!arg_is(c, i, "FORCE") && !arg_is(c, i, "JUSTID"))
            return want_error(c, "ERR Unrecognized XCLAIM option '%.*s'", (int)arg(c, i).len, arg(c, i).ptr);
    }
    if (!c->reply && stream->maybe) return model_refuse(c, "only the reply tells which entries it were");
    const struct value *wanted = stream_observe(c, stream, want_claimed, &claim);
    add_consumer(group, arg(c, 3));
    for (size_t i = 0; i < claim.ids; i++) {
        stream_read_id(arg(c, 5 + i), 0, &id, NULL);
        take_over(c, stream, group, &claim, id);
    }
    return wanted;
}

static const struct value *want_autoclaimed(struct model_context *c, const struct model_stream *stream,
                                            size_t begin, const void *what)
{
    const struct claim *claim = what;
    const struct model_group *group = claim->group;
    struct want_list taken = {0}, gone = {0};
    size_t i = 0;
    while (i < group->pending_count && stream_id_order(group->pending[i].id, claim->start) < 0) i++;
    for (int64_t left = claim->count; i < group->pending_count && left > 0; i++, left--) {
        struct model_stream_id id = group->pending[i].id;
        if (fate_of(stream, begin, claim, id) == FATE_TAKEN)
            want_list_add(c, &taken, want_taken(c, stream, begin, claim, id));
        else
            want_list_add(c, &gone, want_bulk(c, stream_id_text(c, id)));
    }
    struct model_stream_id next = {0, 0};
    if (i < group->pending_count) next = group->pending[i].id;
    struct value *all = want_array(c, 3);
    set_item(all, 0, want_bulk(c, stream_id_text(c, next)));
    set_item(all, 1, want_list_array(c, &taken));
    set_item(all, 2, want_list_array(c, &gone));
    return all;
}

/* XAUTOCLAIM key group consumer 0 start [COUNT n] [JUSTID] */
static const struct value *run_xautoclaim(struct model_context *c)
{
    const struct value *error = NULL;
    struct claim claim = {.count = 100};
    int64_t idle_ms;
    bool open;
    if (!read_int64(arg(c, 4), &idle_ms))
        return want_error(c, "ERR Invalid min-idle-time argument for XAUTOCLAIM");
    if (!stream_read_end(arg(c, 5), 0, &claim.start, &open)) return stream_want_bad_id(c);
    if (open && !stream_next_id(&claim.start)) return want_error(c, "ERR invalid start ID for the interval");
    for (size_t i = 6; i < argc(c); i++) {
        claim.just_id |= arg_is(c, i, "JUSTID");
        if (arg_is(c, i, "JUSTID")) continue;
        if (!arg_is(c, i, "COUNT") || i + 1 == argc(c)) return want_syntax_error(c);
        if (!arg_int64_in(c, ++i, 1, INT64_MAX / 16, "ERR COUNT must be > 0", &claim.count, &error))
            return error;
    }
    struct model_stream *stream;
    struct model_group *group = model_open_group(c, &stream, &error);
    if (error) return error;
    claim.group = group;
    if (!c->reply && stream->maybe) return model_refuse(c, "only the reply tells which entries it were");
    const struct value *wanted = stream_observe(c, stream, want_autoclaimed, &claim);
    add_consumer(group, arg(c, 3));
    size_t i = 0;
    while (i < group->pending_count && stream_id_order(group->pending[i].id, claim.start) < 0) i++;
    for (int64_t left = claim.count; i < group->pending_count && left > 0; left--) {
        size_t before = group->pending_count;
        take_over(c, stream, group, &claim, group->pending[i].id);
        i += group->pending_count == before;
    }
    return wanted;
}

const struct model_row model_rows_stream_group[] = {
    {"xack", -4, 0, run_xack},
    {"xautoclaim", -6, MODEL_TAKES_MEMORY, run_xautoclaim},
    {"xclaim", -6, MODEL_TAKES_MEMORY, run_xclaim},
    {"xgroup", -2, MODEL_CONTAINER, NULL},
    {"xgroup|create", -5, MODEL_TAKES_MEMORY, run_create},
    {"xgroup|createconsumer", 5, MODEL_TAKES_MEMORY, run_createconsumer},
    {"xgroup|delconsumer", 5, 0, run_delconsumer},
    {"xgroup|destroy", 4, 0, run_destroy},
    {"xgroup|setid", -5, 0, run_setid},
    {"xpending", -3, 0, run_xpending},
    {"xread", -4, 0, run_xread},
    {"xreadgroup", -7, MODEL_TAKES_MEMORY, run_xreadgroup},
    {NULL, 0, 0, NULL},
};
