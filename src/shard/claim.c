/* See claim.h. */
#include "shard/claim.h"

#include "base/shares.h"
#include "io/heap.h"
#include "io/world.h"
#include "shard/internal.h"
#include "shard/take.h"

#define STALL_US  2000000 /* without progress: locks or pins keep what seemed evictable */
#define FREE_WORK 4096

int64_t claim_exempt_bytes(const struct shard *shard)
{
    return (int64_t)share_bytes(SHARE_COPIES, shard->config.maxmemory_bytes);
}

bool claim_is_bounded(const struct shard *shard)
{
    const uint64_t maxmemory = shard->config.maxmemory_bytes;
    return maxmemory && maxmemory <= INT64_MAX / 2 && !(shard->modes & (SHARD_LOADING | SHARD_MIRRORS));
}

/* A command may also take what is free of maxmemory, and of the share for unused pages. */
int64_t claim_missing_bytes(const struct shard *shard, int64_t needed)
{
    int64_t bytes = memory_excess(shard) + needed;
    KEYSPACE_EACH(partition, shard->node->partitions) bytes += (int64_t)slab_unused_hint(&partition->slab);
    return bytes - (int64_t)share_bytes(SHARE_UNUSED_PAGES, shard->config.maxmemory_bytes) -
           claim_exempt_bytes(shard);
}

/* Returns free pages, and frees some of the deleted values. True: there are more of these. */
static bool free_unused(struct shard *shard, const struct bitmap256 *held)
{
    bool has_more = false;
    KEYSPACE_EACH(partition, shard->node->partitions) {
        const bool is_held = bitmap_has(held, partition->id);
        if (!is_held && !take_try(shard, partition)) {
            has_more |= partition_has_pending(partition);
            continue;
        }
        keyspace_open(shard->node->partitions, partition);
        if (partition_has_pending(partition)) has_more |= partition_free_some(partition, FREE_WORK);
        slab_trim(&partition->slab);
        memory_account(shard, partition);
        if (!is_held) take_leave(shard, partition);
    }
    return has_more;
}

/* An estimate, which takes the keys of a partition to be of one size. It includes partitions that others have
 * locked: they may be evicting there already. */
RACES static int64_t evictable_bytes(const struct shard *shard, const struct bitmap256 *held)
{
    const int policy = shard->config.maxmemory_policy;
    uint64_t bytes = 0;
    if (policy == CONFIG_POLICY_NOEVICTION) return 0;
    KEYSPACE_EACH(partition, shard->node->partitions) {
        const uint64_t keys = partition_count_hint(partition, false);
        if (!keys || bitmap_has(held, partition->id) || !partition->may_evict) continue;
        const uint64_t key_bytes = *(const volatile uint64_t *)&partition->counted_bytes / keys;
        bytes += key_bytes * partition_count_hint(partition, !config_policy_evicts_any_key(policy));
    }
    return (int64_t)bytes;
}

/* Up to `wanted`, but so that used memory exceeds maxmemory by `excess` at most. */
static void raise_claim(struct shard *shard, struct memory_claim *claim, int64_t wanted, int64_t excess)
{
    int64_t more = excess - memory_excess(shard);
    if (more > wanted - claim->bytes) more = wanted - claim->bytes;
    if (more <= 0) return;
    claim->bytes += more;
    memory_add_buffers(shard, more);
}

/* A helper thread returns free pages. Defragmentation may have to wait for it, and the command would fill new
 * pages faster. */
static bool is_helper_behind(const struct shard *shard)
{
    return io_memory_waiting_bytes() > (int64_t)share_bytes(SHARE_FREED_PAGES, shard->config.maxmemory_bytes);
}

enum outcome { FITS, WAITS, FAILS };

static enum outcome make_room(struct shard *shard, const struct bitmap256 *held, struct memory_claim *claim)
{
    const int64_t unclaimed = claim->needed_bytes - claim->bytes;
    const int64_t step = (int64_t)share_bytes(SHARE_CLAIM_STEP, shard->config.maxmemory_bytes);
    const bool is_freeing = claim_missing_bytes(shard, unclaimed) > 0 && free_unused(shard, held);
    const int64_t missing = claim_missing_bytes(shard, unclaimed);
    if (missing <= 0) {
        raise_claim(shard, claim, claim->needed_bytes, -step); /* others keep some room */
        if (missing > -claim_exempt_bytes(shard))
            io_heap_trim(); /* earlier buffers have used that share too */
        claim->fits = true;
        claim->ticket = io_memory_last_ticket();
        return FITS;
    }
    const int64_t excess = memory_excess(shard) + unclaimed;
    if (missing < claim->least_missing_bytes || excess < claim->least_excess_bytes)
        claim->stalled_us = 0;
    else if (!is_helper_behind(shard))
        claim->stalled_us += shard->now_monotonic_us - claim->looked_us;
    claim->looked_us = shard->now_monotonic_us;
    if (missing < claim->least_missing_bytes) claim->least_missing_bytes = missing;
    if (excess < claim->least_excess_bytes) claim->least_excess_bytes = excess;
    if (claim->stalled_us > STALL_US) return FAILS;
    if (is_freeing) return WAITS;
    /* Evicted keys leave gaps in their pages, so only the exempt part of the headroom is certain. */
    const int64_t evictable = claim->bytes ? INT64_MAX : evictable_bytes(shard, held);
    if (!evictable || evictable < excess - claim_exempt_bytes(shard)) return FAILS;
    raise_claim(shard, claim, claim->needed_bytes, step);
    return WAITS;
}

struct memory_claim claim_for(uint64_t needed)
{
    return (struct memory_claim){
        .needed_bytes = (int64_t)needed, .least_missing_bytes = INT64_MAX, .least_excess_bytes = INT64_MAX};
}

void claim_drop(struct shard *shard, struct memory_claim *claim)
{
    memory_add_buffers(shard, -claim->bytes);
    *claim = (struct memory_claim){0};
}

bool claim_advance(struct shard *shard, const struct bitmap256 *held, struct memory_claim *claim)
{
    if (!claim->needed_bytes) return true;
    const enum outcome outcome = claim->fits               ? FITS
                                 : claim_is_bounded(shard) ? make_room(shard, held, claim)
                                                           : FAILS;
    if (outcome == WAITS) return false;
    if (outcome == FITS && is_helper_behind(shard) && !io_memory_is_back(claim->ticket)) return false;
    if (outcome == FAILS) claim_drop(shard, claim);
    claim->needed_bytes = 0;
    return true;
}
