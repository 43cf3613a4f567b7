/* Background work: builds indexes, and indexes the keys that have been written. See service.h. */
#include "search/shard/internal.h"

#include "shard/headroom.h"
#include "shard/take.h"

#define SLICE_WORK 25000
#define RETRY_US   1000

static bool is_loading(const struct shard *shard)
{
    return shard_has_mode(shard, SHARD_LOADING);
}

static void publish_counts(struct shard *shard, struct partition *partition)
{
    struct node_search *search = &shard_node(shard)->search;
    const struct upkeep_counts change = upkeep_take_changes(partition);
    if (change.documents) atomic_fetch_add(&search->documents, change.documents);
    if (change.failures) atomic_fetch_add(&search->failures, change.failures);
    if (change.bytes) atomic_fetch_add(&search->index_bytes, change.bytes);
}

static enum upkeep_result keep_up(const struct catalog *catalog, struct partition *partition,
                                  struct upkeep_step *step)
{
    enum upkeep_result result = upkeep_tidy(partition, step) ? UPKEEP_DONE : UPKEEP_MORE;
    for (size_t i = 0; result == UPKEEP_DONE && i < catalog->count; i++) {
        struct index_part *part = upkeep_find(partition, catalog->entries[i]);
        if (!definition_has_parts(catalog->entries[i]) || (part && !part->is_building)) continue;
        result = step->work > 0 ? upkeep_update(partition, catalog->entries[i], step, &part) : UPKEEP_MORE;
    }
    return result;
}

/* False: it is locked. */
static bool visit(struct shard *shard, struct catalog *catalog, unsigned index, struct upkeep_step *step)
{
    struct partition *partition = keyspace_at(shard_node(shard)->partitions, index);
    if (!take_try(shard, partition)) return false;
    step->may_build = !headroom_is_exceeded(shard);
    const enum upkeep_result result = keep_up(catalog, partition, step);
    publish_counts(shard, partition);
    if (result != UPKEEP_MORE)
        atomic_fetch_and(&catalog->flags.words[index / 64], ~(UINT64_C(1) << index % 64));
    if (result > UPKEEP_MORE) upkeep_flag(&catalog->stalled, index);
    take_leave(shard, partition);
    if (result == UPKEEP_NEEDS_ROOM) text_fields_take_back(shard);
    return true;
}

/* Every flagged partition has its marked keys indexed, so that writers cannot outpace that. Building and
 * freeing end with the slice. */
static void background(struct shard *shard)
{
    struct search_shard *own = search_state(shard);
    struct catalog *catalog = catalog_of(shard);
    struct upkeep_step step = {&own->tools, SLICE_WORK, false};
    bool was_refused = false;
    if (!catalog || is_loading(shard)) return;
    for (unsigned word = 0; word < ARRAY_LEN(catalog->flags.words); word++)
        for (uint64_t left = atomic_load_explicit(&catalog->flags.words[word], memory_order_relaxed); left;
             left &= left - 1)
            was_refused |= !visit(shard, catalog, 64 * word + (unsigned)__builtin_ctzll(left), &step);
    own->retry_us = was_refused && step.work > 0 ? shard_monotonic_us(shard) + RETRY_US : 0;
    if (step.work < SLICE_WORK) index_tools_trim(&own->tools);
}

static int64_t due_us(const struct shard *shard)
{
    const struct catalog *catalog = catalog_of(shard);
    const int64_t retry_us = search_state(shard)->retry_us;
    for (unsigned word = 0; catalog && !is_loading(shard) && word < ARRAY_LEN(catalog->flags.words); word++)
        if (atomic_load_explicit(&catalog->flags.words[word], memory_order_relaxed))
            return retry_us ? retry_us : SERVICE_AT_ONCE;
    return INT64_MAX;
}

/* A start loads definitions without announcing them, and an update may have lacked memory. The client whose
 * query has begun a trial may have left. */
static void catch_up(struct shard *shard)
{
    const struct bitmap256 none = {0};
    const bool has_trial = catalog_of(shard) && atomic_load(&catalog_of(shard)->has_trial);
    if ((catalog_is_current(shard) && !has_trial) || !take_everything(shard)) return;
    catalog_update(shard);
    if (has_trial) text_fields_keep_built(shard);
    take_leave_everything(shard, &none);
}

static void tick(struct shard *shard)
{
    if (shard_index(shard) != 0 || is_loading(shard)) return;
    catch_up(shard);
    struct catalog *catalog = catalog_of(shard);
    struct partition *first = shard_node(shard)->partitions[0];
    if (!catalog || !take_try(shard, first)) return;
    cursors_expire(shard);
    take_leave(shard, first);
    for (unsigned word = 0; word < ARRAY_LEN(catalog->flags.words); word++)
        atomic_fetch_or(&catalog->flags.words[word], atomic_exchange(&catalog->stalled.words[word], 0));
}

static void take_sources(struct shard *shard, enum source_kind kind, uint64_t id)
{
    if (kind == SOURCE_LIBRARY && !is_loading(shard)) catalog_update(shard);
}

static bool prepare(struct command_context *ctx)
{
    return ctx->command->flags & COMMAND_SEARCHES ? queries_prepare(ctx) : definitions_prepare(ctx);
}

static void start(struct shard *shard)
{
    if (shard_index(shard) == 0) service_set_active(shard, &search_service, true);
}

static void stop(struct shard *shard)
{
    index_tools_free(&search_state(shard)->tools);
}

const struct service search_service = {
    .state_bytes = sizeof(struct search_shard),
    .start = start,
    .stop = stop,
    .free_node = catalog_free,
    .sources_changed = take_sources,
    .prepare = prepare,
    .home_extent = catalog_home_extent_of_name,
    .due_us = due_us,
    .background = background,
    .tick = tick,
};
