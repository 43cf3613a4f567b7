/* XINFO: what there is to say about a stream, its groups and their consumers. Compared with a real Redis by
 * test/blackbox/commands/stream_group_test.py. */
#include "command/stream/stream.h"
#include "store/mutate/mutate_producers.h"

static void field_text(struct reply *reply, const char *name, struct slice value)
{
    reply_bulk_text(reply, name);
    reply_bulk_slice(reply, value);
}

static void field_id(struct reply *reply, const char *name, struct stream_id id)
{
    reply_bulk_text(reply, name);
    stream_reply_id(reply, id);
}

/* Beside peers what was read is not counted, so entries are. */
static int64_t count_lag(const struct value *stream, const struct stream_group *group)
{
    const struct stream_consumer *nobody = stream_consumer_find(stream, group, STREAM_NOBODY);
    return (int64_t)stream_count_behind(stream, group->last_id) + (nobody ? nobody->pending.count : 0);
}

/* How far a group is: entries-read and lag. */
static void reply_progress(struct command_context *ctx, const struct value *stream,
                           const struct stream_group *group)
{
    struct reply *reply = ctx->reply;
    int64_t lag;
    reply_bulk_text(reply, "entries-read");
    if (group->entries_read == STREAM_READ_UNKNOWN)
        reply_null(reply);
    else
        reply_integer(reply, group->entries_read);
    reply_bulk_text(reply, "lag");
    if (ctx->env->peers)
        reply_integer(reply, count_lag(stream, group));
    else if (stream_group_lag(stream, group, &lag))
        reply_integer(reply, lag);
    else
        reply_null(reply);
}

/* Without the one that holds released entries. */
static uint32_t count_consumers(const struct value *stream, const struct stream_group *group)
{
    return group->consumers.count - (stream_consumer_find(stream, group, STREAM_RELEASED) != NULL);
}

/* Opens argv[2]; replies what is wrong with it. */
static bool open_stream(struct command_context *ctx, struct entry *entry)
{
    if (!command_open_read_typed(ctx, 2, ITEM_STREAM, entry)) return false;
    if (!entry->item) command_error_no_such_key(ctx);
    return entry->item != NULL;
}

/* ---- XINFO STREAM ---- */

static uint32_t shown(uint64_t count, uint64_t limit)
{
    return (uint32_t)(limit != 0 && count > limit ? limit : count);
}

/* `of_group`: each with its consumer's name. */
static void reply_pending(struct reply *reply, const struct value *stream, const struct zset_tree *tree,
                          bool of_group, uint64_t limit)
{
    uint32_t n = shown(tree->count, limit);
    reply_bulk_text(reply, "pending");
    reply_array(reply, n);
    for (uint32_t i = 0; i < n; i++) {
        const struct stream_pending *pending = stream_pending_at(stream, tree, i);
        reply_array(reply, of_group ? 4 : 3);
        stream_reply_id(reply, stream_pending_id(pending));
        const struct stream_consumer *consumer = stream_pending_consumer(stream, pending);
        if (of_group)
            reply_bulk_slice(reply, consumer->is_released ? SLICE("") : stream_consumer_name(consumer));
        reply_integer(reply, stream_pending_time(stream, pending));
        reply_integer(reply, (int64_t)pending->deliveries);
    }
}

static void reply_group(struct command_context *ctx, const struct value *stream,
                        const struct stream_group *group, uint64_t limit)
{
    struct reply *reply = ctx->reply;
    const struct stream_consumer *released = stream_consumer_find(stream, group, STREAM_RELEASED);
    const uint32_t nacked = released ? released->pending.count : 0;
    const bool shows_nacked = nacked > 0 || ctx->config->stream_info_extended;
    reply_map(reply, 7 + shows_nacked);
    field_text(reply, "name", stream_group_name(group));
    field_id(reply, "last-delivered-id", group->last_id);
    reply_progress(ctx, stream, group);
    reply_field_integer(reply, "pel-count", group->pending.count);
    if (shows_nacked) reply_field_integer(reply, "nacked-count", nacked);
    reply_pending(reply, stream, &group->pending, true, limit);
    reply_bulk_text(reply, "consumers");
    reply_array(reply, count_consumers(stream, group));
    for (uint32_t i = 0; i < group->consumers.count; i++) {
        const struct stream_consumer *consumer = stream_consumer_at(stream, group, i);
        if (consumer->is_released) continue;
        reply_map(reply, 5);
        field_text(reply, "name", stream_consumer_name(consumer));
        reply_field_integer(reply, "seen-time", consumer->seen_ms);
        reply_field_integer(reply, "active-time", consumer->active_ms);
        reply_field_integer(reply, "pel-count", consumer->pending.count);
        reply_pending(reply, stream, &consumer->pending, false, limit);
    }
}

static void reply_everything(struct command_context *ctx, const struct value *stream, uint64_t limit)
{
    struct reply *reply = ctx->reply;
    struct stream_iter iter;
    struct stream_entry entry;
    uint32_t n = shown(stream_count(stream), limit);
    reply_bulk_text(reply, "entries");
    reply_array(reply, n);
    stream_iter_seek(stream, (struct stream_id){0}, false, &iter);
    for (; n > 0 && stream_iter_next(&iter, &entry); n--) stream_reply_entry(reply, &entry);
    reply_bulk_text(reply, "groups");
    reply_array(reply, stream_group_count(stream));
    for (uint32_t i = 0; i < stream_group_count(stream); i++)
        reply_group(ctx, stream, stream_group_at(stream, i), limit);
}

static void reply_edges(struct reply *reply, const struct value *stream)
{
    struct stream_entry entry;
    reply_field_integer(reply, "groups", stream_group_count(stream));
    reply_bulk_text(reply, "first-entry");
    if (stream_first(stream, &entry))
        stream_reply_entry(reply, &entry);
    else
        reply_null(reply);
    reply_bulk_text(reply, "last-entry");
    if (stream_last(stream, &entry))
        stream_reply_entry(reply, &entry);
    else
        reply_null(reply);
}

#define PRODUCER_FIELDS 6

static void reply_producers(struct reply *reply, const struct entry *entry)
{
    const struct value *stream = &entry->value;
    const struct stream_producers *table = stream_producers(stream);
    const struct stream_idmp_limits limits = mutate_idmp_limits(entry);
    const uint64_t horizon_ms = mutate_idmp_horizon_ms(entry);
    int64_t producers = 0, receipts = 0;
    for (uint32_t i = 0; i < stream_producer_count(stream); i++) {
        const struct stream_producer *producer = stream_producer_at(stream, i);
        const uint32_t live = producer->by_entry.count - stream_receipts_before(stream, producer, horizon_ms);
        producers += live > 0;
        receipts += live;
    }
    reply_field_integer(reply, "idmp-duration", limits.duration_s);
    reply_field_integer(reply, "idmp-maxsize", limits.size);
    reply_field_integer(reply, "pids-tracked", producers);
    reply_field_integer(reply, "iids-tracked", receipts);
    reply_field_integer(reply, "iids-added", table ? (int64_t)table->counts.added : 0);
    reply_field_integer(reply, "iids-duplicates", table ? (int64_t)table->counts.duplicates : 0);
}

/* [FULL [COUNT n]]; 0: all. */
static bool parse_full(struct command_context *ctx, int64_t *limit)
{
    bool counted = ctx->argc == 6;
    if ((ctx->argc != 4 && !counted) || !command_arg_is(ctx, 3, "FULL") ||
        (counted && !command_arg_is(ctx, 4, "COUNT"))) {
        command_error_subcommand(ctx);
        return false;
    }
    if (counted && !command_arg_int(ctx, 5, limit)) return false;
    if (*limit < 0) *limit = 10;
    return true;
}

void cmd_xinfo_stream(struct command_context *ctx)
{
    struct entry entry;
    struct stream_entry first = {0};
    int64_t limit = 10;
    bool full = ctx->argc > 3;
    if (!open_stream(ctx, &entry) || (full && !parse_full(ctx, &limit))) return;
    const struct value *stream = &entry.value;
    struct stream_state state = stream_state(stream);
    uint32_t chunks = stream_chunks(stream);
    stream_first(stream, &first);
    /* Some clients (go-redis) fail on a field that they do not know, so the newer ones appear only on
     * demand. */
    const bool shows_producers = stream_producers(stream) || ctx->config->stream_info_extended;
    reply_map(ctx->reply, (full ? 9 : 10) + (shows_producers ? PRODUCER_FIELDS : 0));
    reply_field_integer(ctx->reply, "length", (int64_t)stream_count(stream));
    reply_field_integer(ctx->reply, "radix-tree-keys", chunks);
    reply_field_integer(ctx->reply, "radix-tree-nodes", (int64_t)chunks + 1);
    field_id(ctx->reply, "last-generated-id", state.last);
    field_id(ctx->reply, "max-deleted-entry-id", state.max_deleted);
    reply_field_integer(ctx->reply, "entries-added", (int64_t)state.added);
    field_id(ctx->reply, "recorded-first-entry-id", first.id);
    if (shows_producers) reply_producers(ctx->reply, &entry);
    if (full)
        reply_everything(ctx, stream, (uint64_t)limit);
    else
        reply_edges(ctx->reply, stream);
}

/* ---- XINFO GROUPS and CONSUMERS ---- */

void cmd_xinfo_groups(struct command_context *ctx)
{
    struct entry entry;
    if (!open_stream(ctx, &entry)) return;
    uint32_t count = stream_group_count(&entry.value);
    reply_array(ctx->reply, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct stream_group *group = stream_group_at(&entry.value, i);
        reply_map(ctx->reply, 6);
        field_text(ctx->reply, "name", stream_group_name(group));
        reply_field_integer(ctx->reply, "consumers", count_consumers(&entry.value, group));
        reply_field_integer(ctx->reply, "pending", group->pending.count);
        field_id(ctx->reply, "last-delivered-id", group->last_id);
        reply_progress(ctx, &entry.value, group);
    }
}

void cmd_xinfo_consumers(struct command_context *ctx)
{
    struct entry entry;
    if (!open_stream(ctx, &entry)) return;
    const struct stream_group *group = stream_group_find(&entry.value, ctx->argv[3]);
    if (!group) {
        stream_error_no_group(ctx);
        return;
    }
    reply_array(ctx->reply, count_consumers(&entry.value, group));
    for (uint32_t i = 0; i < group->consumers.count; i++) {
        const struct stream_consumer *consumer = stream_consumer_at(&entry.value, group, i);
        if (consumer->is_released) continue;
        int64_t idle_ms = ctx->now_ms - consumer->seen_ms, inactive_ms = STREAM_NEVER_ACTIVE;
        if (consumer->active_ms != STREAM_NEVER_ACTIVE) inactive_ms = ctx->now_ms - consumer->active_ms;
        reply_map(ctx->reply, 4);
        field_text(ctx->reply, "name", stream_consumer_name(consumer));
        reply_field_integer(ctx->reply, "pending", consumer->pending.count);
        reply_field_integer(ctx->reply, "idle", idle_ms > 0 ? idle_ms : 0);
        reply_field_integer(ctx->reply, "inactive", inactive_ms);
    }
}
