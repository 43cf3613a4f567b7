/* XCLAIM and XAUTOCLAIM: pending entries get another consumer. Entries that the stream has lost meanwhile are
 * settled on the way. Compared with a real Redis by test/blackbox/commands/stream_group_test.py. */
#include "command/stream/stream.h"
#include "base/mutant.h"
#include "command/room.h"
#include "store/mutate/mutate_group.h"

struct claim {
    struct entry entry;
    struct stream_group *group;
    int64_t idle_ms;      /* at least so long ago was it delivered */
    int64_t delivered_ms; /* what it is said to be delivered at from now on */
    int64_t deliveries;   /* -1: one more than before */
    bool just_id, force;
    uint64_t changes; /* that there have been, in Redis's count */
    struct mutate_batch taken, lost;
};

static bool parse_idle(struct command_context *ctx, const char *error, struct claim *claim)
{
    if (!command_arg_int_error(ctx, 4, &claim->idle_ms, error)) return false;
    if (claim->idle_ms < 0) claim->idle_ms = 0;
    return true;
}

/* The consumer at argv[3] takes up to `count` entries over. Replies if there is no memory for that. */
static bool begin(struct command_context *ctx, struct claim *claim, uint64_t count)
{
    uint64_t changes = ctx->env->stats.dirty;
    bool created;
    if (mutate_reserve_pending(&claim->entry, 1, ctx->argv[3].len, count) != VALUE_OK) {
        command_out_of_memory(ctx);
        return false;
    }
    CHECK(mutate_poll_begin(&claim->taken, &claim->entry, claim->group, ctx->argv[3], &created));
    if (created) entry_notify(&claim->entry, CONFIG_EVENT_STREAM, "xgroup-createconsumer");
    mutate_settling_begin(&claim->lost, &claim->entry, claim->group);
    claim->changes = changes + created;
    return true;
}

static void end(struct command_context *ctx, struct claim *claim)
{
    mutate_batch_end(&claim->taken);
    mutate_batch_end(&claim->lost);
    mutate_group_tidy(&claim->entry, claim->group);
    ctx->env->stats.dirty = claim->changes;
    mutate_release(ctx->env);
}

/* Takes an entry over that is there, unless it is not pending or was delivered lately. */
static bool take(struct command_context *ctx, struct claim *claim, struct stream_entry *found,
                 const struct stream_pending *pending, struct reply *reply)
{
    if (!pending && !claim->force) return false;
    if (pending && claim->idle_ms && ctx->now_ms - pending->delivered_ms < claim->idle_ms &&
        !stream_pending_is_released(&claim->entry.value, pending))
        return false;
    uint64_t deliveries = pending ? pending->deliveries : 1;
    if (claim->deliveries >= 0)
        deliveries = (uint64_t)claim->deliveries;
    else if (!claim->just_id)
        deliveries = stream_next_delivery(deliveries);
    mutate_delivery_add(&claim->taken, found->id, claim->delivered_ms, deliveries);
    struct stream_consumer *consumer = claim->taken.consumer;
    if (!consumer->is_released)
        consumer->active_ms = ctx->now_ms;
    else if (claim->delivered_ms >
             consumer->active_ms) /* a weft primary's XNACK, in terms of older servers */
        consumer->active_ms = claim->delivered_ms;
    claim->changes++;
    if (claim->just_id)
        stream_reply_id(reply, found->id);
    else
        stream_reply_entry(reply, found);
    return true;
}

static void settle_lost(struct claim *claim, struct stream_pending *pending)
{
    mutate_settling_add(&claim->lost, pending);
    claim->changes++;
}

/* ---- XCLAIM ---- */

/* One option at *index, which moves to its value. *time_ms of IDLE and TIME. */
static bool parse_option(struct command_context *ctx, int *index, struct claim *claim, int64_t *time_ms,
                         struct stream_id *last_id)
{
    int at = *index;
    bool more = at + 1 < ctx->argc;
    *index += more;
    if (more && command_arg_is(ctx, at, "IDLE")) {
        if (!command_arg_int_error(ctx, at + 1, time_ms, "ERR Invalid IDLE option argument for XCLAIM"))
            return false;
        *time_ms = (int64_t)((uint64_t)ctx->now_ms - (uint64_t)*time_ms);
        return true;
    }
    if (more && command_arg_is(ctx, at, "TIME"))
        return command_arg_int_error(ctx, at + 1, time_ms, "ERR Invalid TIME option argument for XCLAIM");
    if (more && command_arg_is(ctx, at, "RETRYCOUNT"))
        return command_arg_int_error(ctx, at + 1, &claim->deliveries,
                                     "ERR Invalid RETRYCOUNT option argument for XCLAIM");
    if (more && command_arg_is(ctx, at, "LASTID")) return stream_id_arg(ctx, at + 1, last_id, NULL);
    *index = at;
    if (command_arg_is(ctx, at, "FORCE")) return claim->force = true;
    if (command_arg_is(ctx, at, "JUSTID")) return claim->just_id = true;
    reply_errorf(ctx->reply, "ERR Unrecognized XCLAIM option '%.*s'", (int)ctx->argv[at].len,
                 ctx->argv[at].ptr);
    return false;
}

/* Only repeated IDs can make the reply larger than the stream. Replies if there is no room for that. */
static bool has_room_for_reply(struct command_context *ctx, const struct claim *claim, int ids_end)
{
    struct stream_id id;
    struct stream_entry found;
    uint64_t bytes = 0;
    for (int i = 5; i < ids_end && !claim->just_id; i++) {
        CHECK(stream_id_parse(ctx->argv[i], 0, &id, NULL));
        if (stream_find(&claim->entry.value, id, &found)) bytes += found.fields.len;
    }
    if (command_has_room(ctx, bytes) || bytes - command_room_bytes(ctx) <= entry_memory(&claim->entry))
        return true;
    command_out_of_memory(ctx);
    return false;
}

static void claim_listed(struct command_context *ctx, struct claim *claim, int ids_end)
{
    struct stream_id id;
    struct stream_entry found;
    uint64_t n = 0;
    size_t mark = reply_defer(ctx->reply, (uint64_t)(ids_end - 5));
    for (int i = 5; i < ids_end; i++) {
        CHECK(stream_id_parse(ctx->argv[i], 0, &id, NULL));
        struct stream_pending *pending = stream_pending_find(&claim->entry.value, claim->group, id);
        if (stream_find(&claim->entry.value, id, &found))
            n += take(ctx, claim, &found, pending, ctx->reply);
        else if (pending && !MUTANT(claims_keep_deleted))
            settle_lost(claim, pending);
    }
    reply_close_array(ctx->reply, mark, n);
}

void cmd_xclaim(struct command_context *ctx)
{
    struct claim claim = {.deliveries = -1};
    struct stream_id id, last_id = {0};
    int64_t time_ms = -1;
    int ids_end = 5;
    if (!stream_consumer_arg(ctx, 3) || !stream_open_group(ctx, &claim.entry, &claim.group)) return;
    if (!parse_idle(ctx, "ERR Invalid min-idle-time argument for XCLAIM", &claim)) return;
    while (ids_end < ctx->argc && stream_id_parse(ctx->argv[ids_end], 0, &id, NULL)) ids_end++;
    for (int i = ids_end; i < ctx->argc; i++)
        if (!parse_option(ctx, &i, &claim, &time_ms, &last_id)) return;
    if (ctx->env->peers && (last_id.ms || last_id.seq)) {
        reply_error(ctx->reply, command_unmerged);
        return;
    }
    claim.delivered_ms = time_ms < 0 || time_ms > ctx->now_ms ? ctx->now_ms : time_ms;
    if (!has_room_for_reply(ctx, &claim, ids_end) || !begin(ctx, &claim, (uint64_t)(ids_end - 5))) return;
    if (stream_id_compare(last_id, claim.group->last_id) > 0) {
        claim.group->last_id = last_id;
        claim.changes++;
    }
    claim_listed(ctx, &claim, ids_end);
    end(ctx, &claim);
}

/* ---- XAUTOCLAIM ---- */

#define LOOKS_PER_CLAIM 10
#define COUNT_MAX       (INT64_MAX / (int64_t)sizeof(struct stream_id))

/* Goes through what is pending from `start` on. Returns where to go on, 0-0 at the end. */
static struct stream_id claim_from(struct command_context *ctx, struct claim *claim, struct stream_id start,
                                   int64_t count, struct reply *entries, struct reply *lost)
{
    const struct value *stream = &claim->entry.value;
    const struct zset_tree *tree = &claim->group->pending;
    struct stream_entry found;
    uint64_t taken = 0, gone = 0;
    size_t mark = reply_defer(entries, 0), lost_mark = reply_defer(lost, 0);
    uint32_t at = stream_pending_lower(stream, tree, start);
    for (int64_t looks = count * LOOKS_PER_CLAIM; looks > 0 && count > 0 && at < tree->count; looks--) {
        struct stream_pending *pending = stream_pending_at(stream, tree, at);
        struct stream_id id = stream_pending_id(pending);
        if (!stream_find(stream, id, &found)) {
            stream_reply_id(lost, id);
            settle_lost(claim, pending);
            gone++;
            count--;
            continue;
        }
        if (take(ctx, claim, &found, pending, entries)) {
            taken++;
            count--;
        }
        at++;
    }
    reply_close_array(entries, mark, taken);
    reply_close_array(lost, lost_mark, gone);
    return at < tree->count ? stream_pending_id(stream_pending_at(stream, tree, at)) : (struct stream_id){0};
}

/* The cursor stands in front and is known last: the rest is written aside. */
static void claim_some(struct command_context *ctx, struct claim *claim, struct stream_id start,
                       int64_t count)
{
    struct reply parts[2];
    for (int i = 0; i < 2; i++) reply_init(&parts[i], ctx->reply->resp);
    struct stream_id next = claim_from(ctx, claim, start, count, &parts[0], &parts[1]);
    reply_array(ctx->reply, 3);
    stream_reply_id(ctx->reply, next);
    for (int i = 0; i < 2; i++) {
        reply_raw(ctx->reply, parts[i].begin, reply_len(&parts[i]));
        ctx->reply->failed |= parts[i].failed;
        reply_free(&parts[i]);
    }
}

void cmd_xautoclaim(struct command_context *ctx)
{
    struct claim claim = {.deliveries = -1, .delivered_ms = ctx->now_ms};
    struct stream_id start;
    int64_t count = 100;
    if (!parse_idle(ctx, "ERR Invalid min-idle-time argument for XAUTOCLAIM", &claim)) return;
    if (!stream_interval_arg(ctx, 5, true, &start)) return;
    for (int i = 6; i < ctx->argc; i++) {
        if (i + 1 < ctx->argc && command_arg_is(ctx, i, "COUNT")) {
            if (!command_arg_range(ctx, ++i, 1, COUNT_MAX, &count, "ERR COUNT must be > 0")) return;
        } else if (command_arg_is(ctx, i, "JUSTID")) {
            claim.just_id = true;
        } else {
            command_error_syntax(ctx);
            return;
        }
    }
    if (!stream_consumer_arg(ctx, 3) || !stream_open_group(ctx, &claim.entry, &claim.group)) return;
    uint64_t pending = claim.group->pending.count;
    if (!begin(ctx, &claim, (uint64_t)count < pending ? (uint64_t)count : pending)) return;
    claim_some(ctx, &claim, start, count);
    end(ctx, &claim);
}
