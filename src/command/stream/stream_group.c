/* Consumer groups: XGROUP, XACK, XPENDING. What claims entries is in stream_claim.c, what reads them in
 * stream_read.c. Compared with a real Redis by test/blackbox/commands/stream_group_test.py. */
#include "command/stream/stream.h"
#include "store/mutate/mutate_group.h"

bool stream_open_group(struct command_context *ctx, struct entry *entry, struct stream_group **group)
{
    struct slice key = ctx->argv[1], name = ctx->argv[2];
    *group = NULL;
    if (!command_open_read_typed(ctx, 1, ITEM_STREAM, entry)) return false;
    if (entry->item) *group = stream_group_find(&entry->value, name);
    if (!*group)
        reply_errorf(ctx->reply, "NOGROUP No such key '%.*s' or consumer group '%.*s'", (int)key.len, key.ptr,
                     (int)name.len, name.ptr);
    return *group != NULL;
}

/* Only a primary or a file may name the consumer that holds released entries. */
static bool is_hidden(const struct command_context *ctx, int index)
{
    return slice_equal(ctx->argv[index], STREAM_RELEASED) && !ctx->obeys;
}

bool stream_consumer_arg(struct command_context *ctx, int index)
{
    if (is_hidden(ctx, index)) {
        reply_error(ctx->reply, "ERR This consumer name is reserved for entries that XNACK has released");
        return false;
    }
    bool is_none = ctx->env->peers && slice_equal(ctx->argv[index], STREAM_NOBODY);
    if (is_none)
        reply_error(
            ctx->reply,
            "ERR This consumer name is reserved for entries that have not been delivered to a consumer yet");
    return !is_none;
}

void stream_error_no_group(struct command_context *ctx)
{
    struct slice key = ctx->argv[2], name = ctx->argv[3];
    reply_errorf(ctx->reply, "NOGROUP No such consumer group '%.*s' for key name '%.*s'", (int)name.len,
                 name.ptr, (int)key.len, key.ptr);
}

/* ---- XGROUP ---- */

struct options {
    bool make_stream;
    int64_t entries_read;
};

/* Of CREATE and SETID, from argv[5] on. */
static bool parse_options(struct command_context *ctx, bool create, struct options *options)
{
    *options = (struct options){.entries_read = STREAM_READ_UNKNOWN};
    for (int i = 5; i < ctx->argc; i++) {
        if (create && command_arg_is(ctx, i, "MKSTREAM")) {
            options->make_stream = true;
        } else if (i + 1 < ctx->argc && command_arg_is(ctx, i, "ENTRIESREAD")) {
            if (!command_arg_int(ctx, ++i, &options->entries_read)) return false;
            if (options->entries_read >= STREAM_READ_UNKNOWN) continue;
            reply_error(ctx->reply, "ERR value for ENTRIESREAD must be positive or -1");
            return false;
        } else {
            command_error_subcommand(ctx);
            return false;
        }
    }
    return true;
}

/* A group cannot have read more entries than were added. Redis 8.0 allows it, so its replication stream and
 * its append-only files are taken as they are. */
static int64_t clamped_entries_read(const struct command_context *ctx, const struct entry *entry,
                                    int64_t wanted)
{
    if (ctx->obeys || wanted == STREAM_READ_UNKNOWN) return wanted;
    uint64_t added = entry->item ? stream_state(&entry->value).added : 0;
    return (uint64_t)wanted > added ? (int64_t)added : wanted;
}

/* The stream at argv[2], which is there unless it may be absent. */
static bool open_stream(struct command_context *ctx, bool may_be_absent, struct entry *entry)
{
    if (!command_open_typed(ctx, 2, ITEM_STREAM, entry)) return false;
    if (entry->item || may_be_absent) return true;
    reply_error(
        ctx->reply,
        "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use "
        "the MKSTREAM option to create an empty stream automatically.");
    return false;
}

static struct stream_group *open_group(struct command_context *ctx, struct entry *entry)
{
    if (!open_stream(ctx, false, entry)) return NULL;
    struct stream_group *group = stream_group_find(&entry->value, ctx->argv[3]);
    if (!group) stream_error_no_group(ctx);
    return group;
}

static bool is_last_id(const struct command_context *ctx, int index)
{
    return ctx->argv[index].len == 1 && *ctx->argv[index].ptr == '$';
}

/* Beside peers nothing that comes is behind a new group: it could not tell that from what is late. */
static struct stream_id within(const struct value *stream, struct stream_id id)
{
    struct stream_id last = stream_last_id(stream);
    return stream_id_compare(id, last) > 0 ? last : id;
}

static int create_group(struct entry *entry, struct slice name, struct stream_id id, int64_t entries_read)
{
    static const struct stream_state empty;
    int result = mutate_reserve_pending(entry, 1, name.len, 0);
    if (result == VALUE_OK && !entry->item) result = mutate_stream_set(entry, &empty);
    if (result == VALUE_OK && partition_peers(entry->partition)) id = within(&entry->value, id);
    if (result == VALUE_OK) result = mutate_group_create(entry, name, id, entries_read);
    mutate_release(entry->partition->env);
    return result;
}

void cmd_xgroup_create(struct command_context *ctx)
{
    struct options options;
    struct entry entry;
    struct stream_id id = {0};
    if (!parse_options(ctx, true, &options) || !open_stream(ctx, options.make_stream, &entry)) return;
    if (ctx->argc > 8) {
        command_error_subcommand(ctx);
        return;
    }
    if (!is_last_id(ctx, 4)) {
        if (!stream_id_arg(ctx, 4, &id, NULL)) return;
    } else if (entry.item) {
        id = stream_last_id(&entry.value);
    }
    int64_t entries_read = clamped_entries_read(ctx, &entry, options.entries_read);
    if (entry.item && stream_group_find(&entry.value, ctx->argv[3])) {
        reply_error(ctx->reply, "BUSYGROUP Consumer Group name already exists");
    } else if (create_group(&entry, ctx->argv[3], id, entries_read) != VALUE_OK) {
        command_out_of_memory(ctx);
    } else {
        entry_notify(&entry, CONFIG_EVENT_STREAM, "xgroup-create");
        reply_ok(ctx->reply);
    }
}

void cmd_xgroup_setid(struct command_context *ctx)
{
    struct options options;
    struct entry entry;
    struct stream_id id;
    if (!parse_options(ctx, false, &options)) return;
    struct stream_group *group = open_group(ctx, &entry);
    if (!group) return;
    if (ctx->argc > 7) {
        command_error_subcommand(ctx);
        return;
    }
    if (is_last_id(ctx, 4))
        id = stream_last_id(&entry.value);
    else if (!stream_id_or_end_arg(ctx, 4, &id))
        return;
    if (partition_peers(entry.partition))
        mutate_group_begin_anew(&entry, group, within(&entry.value, id));
    else
        mutate_group_set(&entry, group, id, clamped_entries_read(ctx, &entry, options.entries_read));
    entry_notify(&entry, CONFIG_EVENT_STREAM, "xgroup-setid");
    reply_ok(ctx->reply);
}

void cmd_xgroup_destroy(struct command_context *ctx)
{
    struct entry entry;
    if (!open_stream(ctx, false, &entry)) return;
    struct stream_group *group = stream_group_find(&entry.value, ctx->argv[3]);
    if (group) {
        mutate_group_remove(&entry, group);
        entry_notify(&entry, CONFIG_EVENT_STREAM, "xgroup-destroy");
    }
    reply_integer(ctx->reply, group != NULL);
}

void cmd_xgroup_createconsumer(struct command_context *ctx)
{
    struct entry entry;
    struct mutate_batch batch;
    struct stream_group *group = open_group(ctx, &entry);
    bool created;
    if (!group || !stream_consumer_arg(ctx, 4)) return;
    if (stream_consumer_find(&entry.value, group, ctx->argv[4])) {
        reply_integer(ctx->reply, 0);
        return;
    }
    if (!mutate_delivery_begin(&batch, &entry, group, ctx->argv[4], &created)) {
        command_out_of_memory(ctx);
        return;
    }
    mutate_batch_end(&batch);
    entry_notify(&entry, CONFIG_EVENT_STREAM, "xgroup-createconsumer");
    reply_integer(ctx->reply, 1);
}

void cmd_xgroup_delconsumer(struct command_context *ctx)
{
    struct entry entry;
    int64_t pending = 0;
    struct stream_group *group = open_group(ctx, &entry);
    if (!group) return;
    struct stream_consumer *consumer = stream_consumer_find(&entry.value, group, ctx->argv[4]);
    if (consumer && !is_hidden(ctx, 4)) {
        pending = consumer->pending.count;
        mutate_consumer_remove(&entry, group, consumer);
        entry_notify(&entry, CONFIG_EVENT_STREAM, "xgroup-delconsumer");
    }
    reply_integer(ctx->reply, pending);
}

/* ---- XACK ---- */

void cmd_xack(struct command_context *ctx)
{
    struct entry entry;
    struct stream_group *group = NULL;
    struct stream_id id;
    struct mutate_batch batch;
    uint64_t changes = ctx->env->stats.dirty;
    int64_t settled = 0;
    if (!command_open_read_typed(ctx, 1, ITEM_STREAM, &entry)) return;
    if (entry.item) group = stream_group_find(&entry.value, ctx->argv[2]);
    if (!group) {
        reply_integer(ctx->reply, 0);
        return;
    }
    for (int i = 3; i < ctx->argc; i++)
        if (!stream_id_arg(ctx, i, &id, NULL)) return;
    mutate_settling_begin(&batch, &entry, group);
    for (int i = 3; i < ctx->argc; i++) {
        CHECK(stream_id_parse(ctx->argv[i], 0, &id, NULL));
        struct stream_pending *pending = stream_pending_find(&entry.value, group, id);
        if (!pending) continue;
        mutate_settling_add(&batch, pending);
        settled++;
    }
    mutate_batch_end(&batch);
    if (ctx->env->peers) mutate_group_tidy(&entry, group);
    ctx->env->stats.dirty = changes + (uint64_t)settled;
    reply_integer(ctx->reply, settled);
}

/* ---- XPENDING ---- */

struct question {
    int64_t idle_ms, count;
    struct stream_id start, end;
    int consumer; /* argv; 0: all */
};

/* [IDLE ms] start end count [consumer], from argv[3] on. */
static bool parse_question(struct command_context *ctx, struct question *question)
{
    int at = 3;
    if (ctx->argc < 6 || ctx->argc > 9) {
        command_error_syntax(ctx);
        return false;
    }
    if (command_arg_is(ctx, 3, "IDLE")) {
        if (!command_arg_int(ctx, 4, &question->idle_ms)) return false;
        if (ctx->argc < 8) {
            command_error_syntax(ctx);
            return false;
        }
        at = 5;
    }
    if (at + 3 < ctx->argc) question->consumer = at + 3;
    return command_arg_int(ctx, at + 2, &question->count) &&
           stream_interval_arg(ctx, at, true, &question->start) &&
           stream_interval_arg(ctx, at + 1, false, &question->end);
}

static void reply_summary(struct command_context *ctx, const struct value *stream,
                          const struct stream_group *group)
{
    uint32_t count = group->pending.count;
    reply_array(ctx->reply, 4);
    reply_integer(ctx->reply, count);
    if (count == 0) {
        reply_null(ctx->reply);
        reply_null(ctx->reply);
        reply_null_array(ctx->reply);
        return;
    }
    stream_reply_id(ctx->reply, stream_pending_id(stream_pending_at(stream, &group->pending, 0)));
    stream_reply_id(ctx->reply, stream_pending_id(stream_pending_at(stream, &group->pending, count - 1)));
    size_t mark = reply_defer(ctx->reply, group->consumers.count);
    uint64_t busy = 0;
    for (uint32_t i = 0; i < group->consumers.count; i++) {
        const struct stream_consumer *consumer = stream_consumer_at(stream, group, i);
        if (consumer->pending.count == 0 || consumer->is_released) continue;
        reply_array(ctx->reply, 2);
        reply_bulk_slice(ctx->reply, stream_consumer_name(consumer));
        reply_bulk_i64(ctx->reply, consumer->pending.count);
        busy++;
    }
    reply_close_array(ctx->reply, mark, busy);
}

static void reply_pending(struct command_context *ctx, const struct value *stream,
                          const struct zset_tree *tree, const struct question *question)
{
    size_t mark = reply_defer(ctx->reply, 0);
    int64_t shown = 0;
    for (uint32_t at = stream_pending_lower(stream, tree, question->start);
         shown < question->count && at < tree->count; at++) {
        const struct stream_pending *pending = stream_pending_at(stream, tree, at);
        struct stream_id id = stream_pending_id(pending);
        int64_t idle_ms = ctx->now_ms - pending->delivered_ms;
        if (stream_id_compare(id, question->end) > 0) break;
        const struct stream_consumer *consumer = stream_pending_consumer(stream, pending);
        if (question->idle_ms != 0 && idle_ms < question->idle_ms && !consumer->is_released) continue;
        reply_array(ctx->reply, 4);
        stream_reply_id(ctx->reply, id);
        reply_bulk_slice(ctx->reply, consumer->is_released ? SLICE("") : stream_consumer_name(consumer));
        reply_integer(ctx->reply, consumer->is_released ? -1 : idle_ms > 0 ? idle_ms : 0);
        reply_integer(ctx->reply, (int64_t)pending->deliveries);
        shown++;
    }
    reply_close_array(ctx->reply, mark, (uint64_t)shown);
}

void cmd_xpending(struct command_context *ctx)
{
    struct question question = {0};
    struct entry entry;
    struct stream_group *group;
    bool summary = ctx->argc == 3;
    if (!summary && !parse_question(ctx, &question)) return;
    if (!stream_open_group(ctx, &entry, &group)) return;
    if (summary) {
        reply_summary(ctx, &entry.value, group);
        return;
    }
    const struct stream_consumer *consumer = NULL;
    if (question.consumer) consumer = stream_consumer_find(&entry.value, group, ctx->argv[question.consumer]);
    if (question.consumer && (!consumer || consumer->is_released))
        reply_empty_array(ctx->reply);
    else
        reply_pending(ctx, &entry.value, consumer ? &consumer->pending : &group->pending, &question);
}
