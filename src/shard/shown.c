/* See shown.h. */
#include "shard/shown.h"

#include "base/mutant.h"
#include "shard/internal.h"
#include "store/last_changes.h"

struct positions {
    uint64_t index;     /* of the home keys */
    uint64_t epoch;     /* of the others */
    bool is_of_replica; /* whose siblings get their tables at the first such read */
};

bool shown_peek_home_key(const struct command_context *ctx, struct slice name, struct entry *entry)
{
    const struct key key = command_key(ctx, name);
    struct partition *partition = command_partition(ctx, &key);
    const bool was_paused = ctx->env->expiry_paused;
    ctx->env->expiry_paused = true;
    const bool exists = partition->has_one_writer && entry_find(entry, partition, &key);
    ctx->env->expiry_paused = was_paused;
    return exists;
}

static void add_key(const struct command_context *ctx, struct slice name, struct positions *newest)
{
    struct partition *partition = command_find_partition(ctx, name);
    DCHECK(ctx->partitions[partition->id]->env == ctx->env); /* P1 */
    if (UNLIKELY(newest->is_of_replica) && !partition->last_changes)
        last_changes_start(partition, atomic_load(&home_store_in(ctx->partitions)->replica.applied));
    /* The lookup pays only where a collision would cause an error, and not just a wait. */
    const bool exists = partition_is_sibling(partition) &&
                        UNLIKELY(atomic_load(&home_store_in(ctx->partitions)->stuck_index) != 0) &&
                        shown_peek_home_key(ctx, name, &(struct entry){0});
    uint64_t position = last_changes_find(partition, key_hash(ctx->env, name), !exists);
    if (partition_is_sibling(partition)) { /* its commit implies the sync that appendfsync asks for */
        if (position > newest->index) newest->index = position;
        return;
    }
    if (position > partition->epoch) position = partition->epoch;
    if (position > newest->epoch) newest->epoch = position;
}

/* False: it is no plain read. */
static bool find_last_changes(const struct command_context *ctx, struct positions *newest)
{
    const struct command *command = ctx->command;
    struct command_keys keys;
    /* A blocked client is served with the locks of the writer, which may not cover all its keys. */
    if (!(command->flags & COMMAND_READONLY) || ctx->in_multi || ctx->in_script || ctx->resumes) return false;
    if (command->route != COMMAND_ROUTE_KEY && command->route != COMMAND_ROUTE_KEYS) return false;
    command_keys(command, ctx->argv, (size_t)ctx->argc, &keys);
    if (keys.unnamed) return false;
    for (const struct command_key_range *range = keys.range; range < keys.range + keys.range_count; range++)
        for (uint32_t k = 0; k < range->count; k++)
            add_key(ctx, ctx->argv[range->first + k * range->step], newest);
    return true;
}

uint64_t shown_home_index(const struct command_context *ctx)
{
    const struct home_store *store = home_store_in(ctx->partitions);
    struct positions shown = {.index = atomic_load(&store->settings_index)};
    const uint64_t newest = atomic_load(&store->newest_index);
    if (newest == UINT64_MAX || !find_last_changes(ctx, &shown)) return newest;
    return shown.index < newest ? shown.index : newest;
}

/* A table may still have the higher indexes of a log that a patch has cut back. */
uint64_t shown_replica_index(const struct command_context *ctx)
{
    struct positions shown = {.is_of_replica = true};
    const bool is_plain = find_last_changes(ctx, &shown);
    const uint64_t applied = atomic_load(&home_store_in(ctx->partitions)->replica.applied);
    return is_plain && shown.index < applied ? shown.index : applied;
}

struct session *shown_to(const struct shard *shard)
{
    return shard->is_making_room ? NULL : shard->executing;
}

void shown_note_read(const struct command_context *ctx)
{
    struct positions shown = {0};
    DCHECK(ctx->shard->modes & SHARD_HOLDS_REPLIES && !ctx->shard->has_noted_read);
    if (ctx->shard->dirty_sinks || !find_last_changes(ctx, &shown)) return;
    ctx->shard->has_noted_read = true;
    if (MUTANT(reads_answer_at_once)) return;
    holds_raise(&ctx->session->holds, HOLD_SYNC, shown.epoch);
}
