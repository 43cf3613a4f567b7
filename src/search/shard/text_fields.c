/* Which TEXT fields are indexed. A cache never queries its text, so a field's first query has it indexed.
 *
 * That query is a read, and must not leave the node full. So its fields are on *trial* until all parts are
 * built. If the build needs memory that eviction cannot free, the index goes back to the fields that it had.
 * Further queries of the same fields are refused at once, until there is more room, or fewer keys that cannot
 * be evicted. The node has one trial at a time, so that it knows what has not fitted. Only a query in a
 * transaction or script cannot wait for that, and joins in. */
#include "search/shard/internal.h"

#include <stdio.h>

#include "shard/headroom.h"
#include "shard/take.h"

#define CHANGE_PART 8 /* of the room or the keys: less does not justify another trial */

/* The keys that the policy does not evict. */
static uint64_t count_kept_keys(const struct shard *shard)
{
    const int64_t policy = shard_config(shard)->maxmemory_policy;
    uint64_t count = 0;
    if (config_policy_evicts_any_key(policy)) return 0;
    KEYSPACE_EACH(partition, shard_node(shard)->partitions) {
        count += partition_count_hint(partition, false);
        if (policy != CONFIG_POLICY_NOEVICTION) count -= partition_count_hint(partition, true);
    }
    return count;
}

static uint64_t measure_index(const struct shard *shard, const struct definition *index)
{
    uint64_t bytes = 0;
    KEYSPACE_EACH(partition, shard_node(shard)->partitions) {
        const struct index_part *part = upkeep_find(partition, index);
        bytes += part ? part->memory.bytes : 0;
    }
    return bytes;
}

static bool is_refused(const struct shard *shard, const struct definition *index, uint64_t fields)
{
    const struct text_refusal *refusals = index->text.refusals;
    const uint64_t free_bytes = headroom_free_bytes(shard);
    const uint64_t kept = count_kept_keys(shard);
    if (!kept || free_bytes == UINT64_MAX) return false;
    const uint64_t room = free_bytes + measure_index(shard, index);
    for (const struct text_refusal *at = refusals; at < refusals + ARRAY_LEN(index->text.refusals); at++)
        if (at->fields && !(at->fields & ~fields) && room - room / CHANGE_PART <= at->bytes &&
            kept + kept / CHANGE_PART >= at->kept_keys)
            return true;
    return false;
}

enum text_demand text_fields_demand(struct shard *shard, struct definition *index, uint64_t fields,
                                    bool may_wait)
{
    struct catalog *catalog = catalog_of(shard);
    struct text_fields *text = &index->text;
    if (LIKELY(!(fields & ~text->indexed))) return TEXT_IS_INDEXED;
    if (is_refused(shard, index, fields)) return TEXT_LACKS_ROOM;
    if (may_wait && atomic_load(&catalog->has_trial)) return TEXT_WAITS;
    text->on_trial |= fields & ~text->indexed;
    text->indexed |= fields;
    atomic_store(&catalog->has_trial, true);
    catalog_discard_parts(shard, index);
    return TEXT_IS_INDEXED;
}

static bool is_built(const struct shard *shard, const struct definition *index)
{
    KEYSPACE_EACH(partition, shard_node(shard)->partitions) {
        const struct index_part *part = upkeep_find(partition, index);
        if (!part || part->is_building) return false;
    }
    return true;
}

void text_fields_keep_built(const struct shard *shard)
{
    struct catalog *catalog = catalog_of(shard);
    bool has_trial = false;
    if (LIKELY(!atomic_load(&catalog->has_trial))) return;
    for (size_t i = 0; i < catalog->count; i++) {
        struct definition *index = catalog->entries[i];
        if (index->text.on_trial && is_built(shard, index)) index->text.on_trial = 0;
        has_trial |= index->text.on_trial != 0;
    }
    atomic_store(&catalog->has_trial, has_trial);
}

static void refuse(struct shard *shard, struct definition *index)
{
    struct text_fields *text = &index->text;
    char line[256];
    memmove(text->refusals + 1, text->refusals, sizeof text->refusals - sizeof *text->refusals);
    text->refusals[0] =
        (struct text_refusal){text->on_trial, measure_index(shard, index), count_kept_keys(shard)};
    text->indexed &= ~text->on_trial;
    text->on_trial = 0;
    catalog_discard_parts(shard, index);
    snprintf(line, sizeof line,
             "The text of the search index '%.*s' does not fit into maxmemory, so queries of it get OOM",
             SEARCH_SHOWN(index->name));
    catalog_warn(shard, line);
}

static bool is_trial_stalled(const struct shard *shard)
{
    const struct catalog *catalog = catalog_of(shard);
    return atomic_load(&catalog->has_trial) && !atomic_load(&catalog->flags.discarded_parts) &&
           headroom_is_exceeded(shard);
}

void text_fields_take_back(struct shard *shard)
{
    struct catalog *catalog = catalog_of(shard);
    if (!is_trial_stalled(shard) || headroom_can_evict(shard) || !take_everything(shard)) return;
    text_fields_keep_built(shard);
    if (is_trial_stalled(shard)) { /* another shard may have been first */
        for (size_t i = 0; i < catalog->count; i++)
            if (catalog->entries[i]->text.on_trial) refuse(shard, catalog->entries[i]);
        atomic_store(&catalog->has_trial, false);
    }
    take_leave_everything(shard, &(struct bitmap256){0});
}
