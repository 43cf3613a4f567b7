/* See load_passes.h. */
#include "persist/shard/load_passes.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/shares.h"
#include "crdt/partition/derived.h"
#include "crdt/partition/early_eviction.h"
#include "shard/execute.h"
#include "shard/load_state.h"
#include "shard/share.h"
#include "store/evict.h"
#include "store/mutate/mutate.h"

#define PROCESS_BYTES   (32U << 20) /* a node needs this, and 5/4 of maxmemory */
#define EVICTED_AT_ONCE 32
#define DEFRAGMENT_WORK 4096U

/* ---- memory ---- */

/* The shard's latest changes may be missing, up to MEMORY_UNCOUNTED_MAX. */
static uint64_t used_bytes(const struct shard *shard)
{
    const int64_t bytes = atomic_load(&shard_node(shard)->budget.used_bytes);
    return bytes > 0 ? (uint64_t)bytes : 0;
}

/* 0: none. */
static uint64_t limit_bytes(const struct load_pass *pass, const struct shard *shard)
{
    const uint64_t maxmemory = shard_config(shard)->maxmemory_bytes;
    const uint64_t total = (uint64_t)shard_node(shard)->memory_total;
    if (!maxmemory || !pass->fills_container) return maxmemory;
    if (total <= PROCESS_BYTES) return 0; /* it is not known */
    const uint64_t largest = (total - PROCESS_BYTES) / 5 * 4;
    return largest > maxmemory ? largest : maxmemory;
}

/* Writes may exceed maxmemory too, so with this slack a node's own files usually load in one pass. */
static bool has_room(const struct load_pass *pass, const struct shard *shard, uint64_t more_bytes)
{
    const uint64_t maxmemory = limit_bytes(pass, shard);
    return !maxmemory ||
           used_bytes(shard) + more_bytes <= maxmemory + share_bytes(SHARE_LOAD_SLACK, maxmemory);
}

/* Files of a larger node can have more metadata, too. All shards are assumed to have as much as this. */
static uint64_t excess_metadata_bytes(const struct load_pass *pass, const struct shard *shard)
{
    const struct crdt_node *crdt = shard_node(shard)->crdt;
    const uint64_t maxmemory = shard_config(shard)->maxmemory_bytes;
    const uint64_t allowed = share_bytes(SHARE_LOAD_METADATA, maxmemory);
    uint64_t bytes = 0;
    if (!crdt || !maxmemory) return 0;
    for (unsigned id = pass->first; id < pass->end; id++)
        if (bitmap_has(&pass->wanted, id)) bytes += crdt_side_bytes(crdt->partitions[id]);
    if (pass->number == 0) bytes *= shard_node(shard)->loading.shards;
    return bytes > allowed ? bytes - allowed : 0;
}

/* Deleted values must not count as data. */
static void free_deleted(struct shard *shard, unsigned first, unsigned end)
{
    struct partition *const *partitions = shard_node(shard)->partitions;
    KEYSPACE_EACH_IN(partition, partitions, first, end) {
        while (partition_free_some(keyspace_open(partitions, partition), UINT32_MAX)) continue;
        memory_account(shard, partition);
    }
}

/* ---- postponing ---- */

struct load_pass load_pass_first(const struct shard *shard)
{
    struct load_pass pass = {.wanted = shard_share_ids(shard)};
    shard_share(shard, &pass.first, &pass.end);
    return pass;
}

/* A member keeps data without dots whole, and a standalone node moves a member's home keys into all its
 * partitions at the end. */
static bool converts_files(const struct node *node)
{
    return atomic_load(&node->loading.has_dots) != (node->crdt != NULL);
}

int load_pass_choose_postponed(const struct load_pass *pass, struct shard *shard)
{
    const unsigned kept = pass->number ? 1 : 0;
    const uint64_t metadata_bytes = excess_metadata_bytes(pass, shard);
    if (has_room(pass, shard, metadata_bytes) || pass->takes_all || converts_files(shard_node(shard)) ||
        bitmap_count(&pass->wanted) <= kept)
        return -1;
    free_deleted(shard, pass->first, pass->end);
    if (has_room(pass, shard, metadata_bytes)) return -1;
    /* A snapshot has its partitions in ascending order, so the last one wastes the least work. */
    unsigned id = pass->end - 1;
    while (!bitmap_has(&pass->wanted, id)) id--;
    return (int)id;
}

static void empty_and_unswap(struct partition *partition)
{
    for (unsigned db = 0; db < partition->databases; db++) {
        unsigned other = db;
        while (partition->keyspace_of_db[other] != db) other++;
        mutate_swap_databases(partition, (uint8_t)db, (uint8_t)other);
        if (partition_keys(partition, (uint8_t)db)) mutate_flush(partition, (uint8_t)db);
        partition_reserve_keys(partition, (uint8_t)db, 0);
    }
}

bool load_pass_postpone(struct load_pass *pass, struct shard *shard, unsigned id)
{
    struct node *node = shard_node(shard);
    CHECK(bitmap_has(&pass->wanted, id));
    if (node->crdt && !crdt_undo_load(node->crdt->partitions[id])) return false;
    KEYSPACE_EACH_IN(partition, node->partitions, id, id + 1)
        empty_and_unswap(keyspace_open(node->partitions, partition));
    free_deleted(shard, id, id + 1);
    KEYSPACE_EACH_IN(partition, node->partitions, id, id + 1)
        CHECK(partition_count_hint(partition, false) == 0);
    pass->awaits_pages = true;
    bitmap_drop(&pass->wanted, id);
    atomic_fetch_or(&node->loading.postponed[id / 64], UINT64_C(1) << id % 64);
    return true;
}

/* A helper thread returns the pages, and a loader fills new ones faster than that thread wakes up. */
void load_pass_return_pages(struct load_pass *pass, const struct node *node)
{
    if (!pass->awaits_pages) return;
    pass->awaits_pages = false;
    KEYSPACE_EACH_IN(partition, node->partitions, pass->first, pass->end) {
        slab_trim(&partition->slab);
        pass->awaits_pages |= slab_is_returning_pages(&partition->slab);
    }
}

static struct bitmap256 find_postponed(const struct node *node)
{
    struct bitmap256 postponed;
    for (size_t i = 0; i < ARRAY_LEN(postponed.words); i++)
        postponed.words[i] = atomic_load(&node->loading.postponed[i]);
    return postponed;
}

bool load_pass_is_needed(const struct node *node)
{
    const struct bitmap256 postponed = find_postponed(node);
    return !bitmap_is_empty(&postponed);
}

/* ---- between passes ---- */

/* Siblings are left alone: only the home evicts home keys. NULL: the policy may evict nothing more. */
static struct partition *find_fullest(const struct node *node, struct bitmap256 left_out)
{
    struct partition *fullest = NULL;
    for (unsigned id = 0; id < PARTITION_COUNT; id++) {
        struct partition *partition = node->partitions[id];
        if (bitmap_has(&left_out, id)) continue;
        if (!fullest || partition_memory(partition) > partition_memory(fullest)) fullest = partition;
    }
    return fullest;
}

/* The complete partitions keep their share of maxmemory, and leave room for one more like the largest. */
static uint64_t target_bytes(const struct load_pass *pass, uint64_t maxmemory, unsigned postponed)
{
    const uint64_t share = maxmemory / PARTITION_COUNT * postponed;
    const uint64_t largest = pass->largest_bytes < maxmemory / 2 ? pass->largest_bytes : maxmemory / 2;
    return maxmemory - (share > largest ? share : largest);
}

/* The functions that evict return false for lack of memory. */
static bool evict(struct shard *shard, struct entry *victim)
{
    struct node *node = shard_node(shard);
    const unsigned id = victim->partition->id;
    if (!node->crdt)
        evict_entry(victim);
    else if (!crdt_evict_early(node->crdt->partitions[id], &victim->key))
        return false;
    node->loading.evicted_keys++;
    free_deleted(shard, id, id + 1);
    return true;
}

static bool evict_some(struct load_pass *pass, struct shard *shard, struct partition *partition,
                       uint64_t target)
{
    for (int i = 0; i < EVICTED_AT_ONCE && used_bytes(shard) > target; i++) {
        struct entry victim;
        if (!partition_find_victim(partition, &victim)) {
            bitmap_add(&pass->exhausted, partition->id);
            break;
        }
        if (!evict(shard, &victim)) return false;
    }
    return true;
}

static void gather_if_expired(void *names, struct entry *entry)
{
    const int64_t expiry_ms = item_deadline(entry->item);
    if (expiry_ms != ITEM_NO_DEADLINE && expiry_ms < entry->partition->env->now_ms)
        dumped_key_write(entry, DUMPED_NAME, names);
}

/* They are evicted and not deleted, because a peer may have renewed them. */
static bool evict_expired(struct shard *shard, struct partition *partition)
{
    struct store_env *env = shard_env(shard);
    const bool was_paused = env->expiry_paused;
    struct buffer names = {0};
    env->expiry_paused = true;
    partition_find_expired(partition, env->now_ms, gather_if_expired, &names);
    bool has_memory = !names.failed;
    for (struct reader reader = reader_of(buffer_contents(&names)); has_memory && reader_has_more(&reader);) {
        const struct dumped_key name = dumped_key_read(&reader);
        const struct key key = {.name = name.name, .hash = key_hash(env, name.name), .db = name.db};
        struct entry victim;
        has_memory = !entry_find(&victim, partition, &key) || evict(shard, &victim);
    }
    env->expiry_paused = was_paused;
    buffer_free(&names);
    return has_memory;
}

static void defragment_some(struct load_pass *pass, struct partition *const *partitions)
{
    struct partition *partition = keyspace_open(partitions, keyspace_at(partitions, pass->defragmented));
    uint32_t work = DEFRAGMENT_WORK;
    partition->slab.is_tight = true;
    if (partition_compact_some(partition, &work)) return;
    slab_trim(&partition->slab);
    pass->defragmented++;
}

static void announce(const struct load_pass *pass, const struct node *node)
{
    char line[256];
    if (!node->host.log) return;
    snprintf(line, sizeof line,
             "The files do not fit into maxmemory at once. Reading them again for the remaining %u of %u "
             "partitions; %" PRIu64 " keys evicted so far",
             bitmap_count(&pass->wanted), PARTITION_COUNT, node->loading.evicted_keys);
    node->host.log(node->host.context, CONFIG_LOG_NOTICE, line);
    if (pass->takes_all)
        node->host.log(node->host.context, CONFIG_LOG_WARNING,
                       "The data exceeds maxmemory, and the rest cannot be evicted while it loads. All of it "
                       "is loaded. If the process runs out of memory, start it with more");
}

enum load_room load_pass_prepare(struct load_pass *pass, struct shard *shard, bool may_evict)
{
    struct node *node = shard_node(shard);
    const struct bitmap256 postponed = find_postponed(node);
    const struct config *config = shard_config(shard);
    CHECK(shard_index(shard) == 0);
    if (!pass->evicts && pass->defragmented == 0) free_deleted(shard, 0, PARTITION_COUNT);
    may_evict &= config->maxmemory_bytes && config->maxmemory_policy != CONFIG_POLICY_NOEVICTION;
    may_evict &= load_state_access(node) != LOAD_ACCESS_READS; /* the primary of a load may need any key */
    const struct bitmap256 unswept = bitmap_without(bitmap_all(), bitmap_or(postponed, pass->swept));
    if (may_evict && !bitmap_is_empty(&unswept)) {
        const unsigned id = (unsigned)bitmap_next(&unswept, 0);
        bitmap_add(&pass->swept, id);
        return evict_expired(shard, node->partitions[id]) ? LOAD_ROOM_GOES_ON : LOAD_ROOM_NO_MEMORY;
    }
    if (bitmap_is_empty(&postponed)) return LOAD_ROOM_IS_MADE;
    pass->fills_container |=
        node->crdt && config->cluster_shared_settings && used_bytes(shard) > config->maxmemory_bytes;
    const uint64_t maxmemory = limit_bytes(pass, shard);
    pass->evicts = may_evict && maxmemory && (pass->evicts || used_bytes(shard) > maxmemory);
    struct partition *fullest =
        pass->evicts ? find_fullest(node, bitmap_or(postponed, pass->exhausted)) : NULL;
    if (fullest && partition_memory(fullest) > pass->largest_bytes)
        pass->largest_bytes = partition_memory(fullest);
    const uint64_t target = target_bytes(pass, maxmemory, bitmap_count(&postponed));
    if (fullest && used_bytes(shard) > target)
        return evict_some(pass, shard, fullest, target) ? LOAD_ROOM_GOES_ON : LOAD_ROOM_NO_MEMORY;
    if (pass->defragmented < keyspace_count(node->partitions)) {
        defragment_some(pass, node->partitions);
        return LOAD_ROOM_GOES_ON;
    }
    for (size_t i = 0; i < ARRAY_LEN(postponed.words); i++) atomic_store(&node->loading.postponed[i], 0);
    pass->number++;
    pass->first = pass->defragmented = 0;
    pass->end = PARTITION_COUNT;
    pass->wanted = postponed;
    pass->awaits_pages = true;
    pass->takes_all = !has_room(pass, shard, 0);
    announce(pass, node);
    return LOAD_ROOM_IS_MADE;
}
