/* Stream commands of newer servers (contract in newer.h).
 *
 * An entry is *referenced* while some group has not read it yet, or has it pending. When it is removed,
 * KEEPREF leaves it pending, DELREF acknowledges it in every group, and ACKED removes it only if it is not
 * referenced. */
#include "command/newer.h"

#include "command/stream/stream.h"
#include "store/mutate/mutate_group.h"
#include "store/rdb/rdb.h"

enum policy { KEEPREF, DELREF, ACKED, NO_POLICY };

/* argv[first] up to argv[end - 1] are valid IDs. */
struct id_list {
    int first, end;
};

/* ---- arguments ---- */

static enum policy policy_at(const struct command_context *ctx, int index)
{
    static const char *const names[] = {[KEEPREF] = "KEEPREF", [DELREF] = "DELREF", [ACKED] = "ACKED"};
    int policy = KEEPREF;
    while (policy < NO_POLICY && !command_arg_is(ctx, index, names[policy])) policy++;
    return (enum policy)policy;
}

static bool refuse_syntax(struct command_context *ctx)
{
    command_error_syntax(ctx);
    return false;
}

/* IDS count id ..., at `index`. */
static bool parse_ids(struct command_context *ctx, int index, struct id_list *ids)
{
    struct stream_id id;
    int64_t count = 0;
    if (index + 2 >= ctx->argc || !command_arg_is(ctx, index, "IDS")) return refuse_syntax(ctx);
    if (!command_arg_range(ctx, index + 1, 1, ctx->argc - index - 2, &count, "ERR wrong number of IDs"))
        return false;
    *ids = (struct id_list){index + 2, index + 2 + (int)count};
    for (int i = ids->first; i < ids->end; i++)
        if (!stream_id_arg(ctx, i, &id, NULL)) return false;
    return true;
}

static struct stream_id id_at(const struct command_context *ctx, int index)
{
    struct stream_id id;
    CHECK(stream_id_parse(ctx->argv[index], 0, &id, NULL));
    return id;
}

/* The policy and the IDs, in either order, from `index` on. */
static bool parse_deletion(struct command_context *ctx, int index, enum policy *policy, struct id_list *ids)
{
    *policy = KEEPREF;
    *ids = (struct id_list){0};
    while (index < ctx->argc) {
        if (policy_at(ctx, index) != NO_POLICY) {
            *policy = policy_at(ctx, index++);
            continue;
        }
        if (!parse_ids(ctx, index, ids)) return false;
        index = ids->end;
    }
    return ids->first > 0 || refuse_syntax(ctx);
}

/* ---- references ---- */

/* False: the entry was not pending in this group. */
static bool acknowledge(struct entry *entry, struct stream_group *group, struct stream_id id)
{
    struct mutate_batch batch;
    struct stream_pending *pending = stream_pending_find(&entry->value, group, id);
    if (!pending) return false;
    mutate_settling_begin(&batch, entry, group);
    mutate_settling_add(&batch, pending);
    mutate_batch_end(&batch);
    return true;
}

static bool is_unread(const struct value *stream, struct stream_id id)
{
    for (uint32_t i = 0; i < stream_group_count(stream); i++)
        if (stream_id_compare(stream_group_at(stream, i)->last_id, id) < 0) return true;
    return false;
}

static bool is_pending(const struct value *stream, struct stream_id id)
{
    for (uint32_t i = 0; i < stream_group_count(stream); i++)
        if (stream_pending_find(stream, stream_group_at(stream, i), id)) return true;
    return false;
}

/* Applies the policy to the entry's references. False: the entry has to stay. */
static bool release_references(struct entry *entry, enum policy policy, struct stream_id id)
{
    const struct value *stream = &entry->value;
    if (policy == ACKED) return !is_unread(stream, id) && !is_pending(stream, id);
    for (uint32_t i = 0; policy == DELREF && i < stream_group_count(stream); i++)
        acknowledge(entry, stream_group_at(stream, i), id);
    return true;
}

/* ---- XDELEX, XACKDEL, XTRIM ---- */

/* With a group, only what is pending there is deleted, after it has been acknowledged. */
static void delete_listed(struct command_context *ctx, struct entry *entry, struct stream_group *group,
                          int options_at)
{
    enum policy policy = KEEPREF;
    struct id_list ids;
    bool has_deleted = false;
    if (!parse_deletion(ctx, options_at, &policy, &ids)) return;
    for (int i = ids.first; i < ids.end && entry->item; i++) {
        struct stream_id id = id_at(ctx, i);
        if (group && !acknowledge(entry, group, id)) continue;
        if (release_references(entry, policy, id)) has_deleted |= mutate_stream_remove(entry, id, true);
    }
    if (has_deleted) entry_notify(entry, CONFIG_EVENT_STREAM, "xdel");
    reply_ok(ctx->reply);
}

void newer_xdelex(struct command_context *ctx)
{
    struct entry entry;
    if (command_open_typed(ctx, 1, ITEM_STREAM, &entry)) delete_listed(ctx, &entry, NULL, 2);
}

void newer_xackdel(struct command_context *ctx)
{
    struct entry entry;
    struct stream_group *group = NULL;
    if (stream_open_group(ctx, &entry, &group)) delete_listed(ctx, &entry, group, 3);
}

/* Entry by entry, from the oldest on. Returns whether any was removed. */
static bool trim_entries(struct entry *entry, enum policy policy, uint64_t maxlen,
                         const struct stream_id *minid)
{
    struct stream_entry next = {0};
    bool has_trimmed = false;
    while (stream_count(&entry->value) > maxlen) {
        struct stream_iter iter;
        stream_iter_seek(&entry->value, next.id, true, &iter); /* a removal ends an iterator */
        if (!stream_iter_next(&iter, &next) || (minid && stream_id_compare(next.id, *minid) >= 0)) break;
        if (policy == ACKED && is_unread(&entry->value, next.id)) break; /* and so are all later ones */
        if (release_references(entry, policy, next.id))
            has_trimmed |= mutate_stream_remove(entry, next.id, false);
    }
    return has_trimmed;
}

void newer_xtrim(struct command_context *ctx)
{
    struct entry entry;
    struct stream_id minid = {0};
    int64_t maxlen = 0;
    CHECK(ctx->argc == 5);
    bool by_id = command_arg_is(ctx, 2, "MINID");
    if (by_id ? !stream_id_arg(ctx, 3, &minid, NULL)
              : !command_arg_range(ctx, 3, 0, INT64_MAX, &maxlen, NULL))
        return;
    if (!command_open_typed(ctx, 1, ITEM_STREAM, &entry)) return;
    if (entry.item && trim_entries(&entry, policy_at(ctx, 4), (uint64_t)maxlen, by_id ? &minid : NULL))
        entry_notify(&entry, CONFIG_EVENT_STREAM, "xtrim");
    reply_ok(ctx->reply);
}

/* ---- XNACK ---- */

struct release {
    struct id_list ids;
    int64_t deliveries; /* what the count becomes; -1: it depends on the old one */
    bool undoes_delivery, force;
};

static bool parse_release(struct command_context *ctx, struct release *release)
{
    bool is_fatal = command_arg_is(ctx, 3, "FATAL");
    *release = (struct release){.deliveries = is_fatal ? INT64_MAX : -1,
                                .undoes_delivery = command_arg_is(ctx, 3, "SILENT")};
    if (!is_fatal && !release->undoes_delivery && !command_arg_is(ctx, 3, "FAIL")) return refuse_syntax(ctx);
    for (int i = 4; i < ctx->argc; i++) {
        if (command_arg_is(ctx, i, "FORCE")) {
            release->force = true;
        } else if (command_arg_is(ctx, i, "RETRYCOUNT") && i + 1 < ctx->argc) {
            if (!command_arg_range(ctx, ++i, 0, INT64_MAX, &release->deliveries, NULL)) return false;
        } else {
            if (!parse_ids(ctx, i, &release->ids)) return false;
            i = release->ids.end - 1;
        }
    }
    return release->ids.first > 0 || refuse_syntax(ctx);
}

static void release_one(struct mutate_batch *batch, const struct release *release, struct stream_id id)
{
    const struct value *stream = &batch->entry->value;
    const struct stream_pending *pending = stream_pending_find(stream, batch->group, id);
    struct stream_entry found;
    if (!pending && !(release->force && stream_find(stream, id, &found))) return;
    uint64_t deliveries = pending ? pending->deliveries : 0;
    if (release->deliveries >= 0)
        deliveries = (uint64_t)release->deliveries;
    else if (release->undoes_delivery && deliveries > 0)
        deliveries--;
    mutate_delivery_add(batch, id, 0, deliveries);
}

void newer_xnack(struct command_context *ctx)
{
    struct release release;
    struct entry entry;
    struct stream_group *group = NULL;
    struct mutate_batch batch;
    bool created = false;
    if (!parse_release(ctx, &release) || !stream_open_group(ctx, &entry, &group)) return;
    if (mutate_reserve_pending(&entry, 1, 0, (uint64_t)(release.ids.end - release.ids.first)) != VALUE_OK) {
        command_out_of_memory(ctx);
        return;
    }
    CHECK(mutate_delivery_begin(&batch, &entry, group, RDB_RELEASED_CONSUMER, &created));
    for (int i = release.ids.first; i < release.ids.end; i++) release_one(&batch, &release, id_at(ctx, i));
    mutate_batch_end(&batch);
    mutate_release(ctx->env);
    reply_ok(ctx->reply);
}
