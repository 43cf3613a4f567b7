/* See headroom.h. */
#include "shard/headroom.h"

#include <stdlib.h>

#include "base/shares.h"
#include "shard/internal.h"
#include "shard/take.h"
#include "store/mutate/carry.h"

#define STALL_US         2000000    /* without progress: locks or pins keep what seemed evictable */
#define LINK_BYTES       (8U << 20) /* that links and earlier frames may have left in the heap */
#define FREE_WORK        4096
#define LOCKED_KEYS_PART 8           /* eviction may be kept from one key in so many */
#define UNCHECKED_BYTES  (64U << 10) /* by which a command may pass maxmemory, as any write may */

static int64_t exempt_bytes(const struct shard *shard)
{
    return (int64_t)share_bytes(SHARE_COPIES, shard->config.maxmemory_bytes);
}

static bool is_bounded(const struct shard *shard)
{
    const uint64_t maxmemory = shard->config.maxmemory_bytes;
    return maxmemory && maxmemory <= INT64_MAX / 2 && !(shard->modes & (SHARD_LOADING | SHARD_MIRRORS));
}

/* Those that get a copy of a write. A member's frame and WAL have no sink. */
static unsigned count_buffers(const struct shard *shard)
{
    const unsigned sinks = (unsigned)__builtin_popcount(shard->open_sinks);
    return shard->node->cluster ? sinks + 1 + shard->config.appendonly : sinks;
}

static uint64_t transaction_bytes(const struct shard *shard, const struct session *session)
{
    const struct session_multi *multi = &session->multi;
    uint64_t bytes = 0;
    if (session_watch_is_dirty(session, shard->node->partitions)) return 0;
    for (const struct session_queued *each = multi->items; each < multi->items + multi->count; each++)
        if (!each->is_answered && each->command->flags & COMMAND_DENYOOM)
            bytes += footprint_request_bytes(each->argv, each->argc);
    return bytes;
}

static struct footprint footprint_of(const struct command_context *ctx)
{
    const struct command *command = ctx->command;
    if (command->handler == cmd_exec) {
        const uint64_t bytes = transaction_bytes(ctx->shard, ctx->session);
        return (struct footprint){.allocated_bytes = bytes, .recorded_bytes = bytes};
    }
    struct footprint footprint = command_footprint(ctx);
    if (command->categories & COMMAND_CATEGORY_BLOOM && command->flags & COMMAND_COPIES) {
        footprint.allocated_bytes += bloom_footprint_bytes(ctx);
        footprint.needs_its_keys = true;
    }
    return footprint;
}

uint64_t headroom_needed_bytes(const struct command_context *ctx)
{
    const struct shard *shard = ctx->shard;
    if (!is_bounded(shard) || ctx->obeys) return 0;
    const struct footprint footprint = footprint_of(ctx);
    const uint64_t bytes = footprint.allocated_bytes + count_buffers(shard) * footprint.recorded_bytes;
    return bytes > (uint64_t)exempt_bytes(shard) ? bytes : 0;
}

/* A command may also take what is free of maxmemory, and of the share for unused pages. */
static int64_t missing_bytes(const struct shard *shard, int64_t needed)
{
    int64_t bytes = memory_excess(shard) + needed;
    KEYSPACE_EACH(partition, shard->node->partitions) bytes += (int64_t)partition_unused_hint(partition);
    return bytes - (int64_t)share_bytes(SHARE_UNUSED_PAGES, shard->config.maxmemory_bytes) -
           exempt_bytes(shard);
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

/* An estimate, which takes the keys of a partition to be of one size. */
static int64_t evictable_bytes(struct shard *shard, const struct bitmap256 *held)
{
    const int policy = shard->config.maxmemory_policy;
    uint64_t bytes = 0;
    if (policy == CONFIG_POLICY_NOEVICTION) return 0;
    KEYSPACE_EACH(partition, shard->node->partitions) {
        const uint64_t keys = partition_count_hint(partition, false);
        if (!keys || bitmap_has(held, partition->id) || !take_try(shard, partition)) continue;
        if (partition->may_evict)
            bytes += partition_memory(partition) / keys *
                     partition_count_hint(partition, !config_policy_evicts_any_key(policy));
        take_leave(shard, partition);
    }
    return (int64_t)bytes;
}

/* Up to `wanted`, but so that used memory exceeds maxmemory by `excess` at most. */
static void raise_claim(struct shard *shard, struct headroom_claim *claim, int64_t wanted, int64_t excess)
{
    int64_t more = excess - memory_excess(shard);
    if (more > wanted - claim->bytes) more = wanted - claim->bytes;
    if (more <= 0) return;
    claim->bytes += more;
    memory_add_buffers(shard, more);
}

/* A helper thread returns free pages, and the command would fill new ones faster. */
static bool are_pages_returned(struct shard *shard, const struct bitmap256 *held,
                               struct headroom_claim *claim)
{
    struct partition *const *partitions = shard->node->partitions;
    for (; claim->returned < keyspace_count(partitions); claim->returned++) {
        struct partition *partition = keyspace_at(partitions, claim->returned);
        const bool is_held = bitmap_has(held, partition->id);
        if (!is_held && !take_try(shard, partition)) continue;
        if (slab_is_returning_pages(&partition->slab)) slab_trim(&partition->slab);
        const bool is_returning = slab_is_returning_pages(&partition->slab);
        if (!is_held) take_leave(shard, partition);
        if (is_returning) return shard->now_monotonic_us - claim->progress_us > STALL_US;
    }
    return true;
}

enum outcome { FITS, WAITS, FAILS };

static enum outcome make_room(struct shard *shard, const struct bitmap256 *held, struct headroom_claim *claim)
{
    const int64_t unclaimed = claim->needed_bytes - claim->bytes;
    const int64_t step = (int64_t)share_bytes(SHARE_CLAIM_STEP, shard->config.maxmemory_bytes);
    const bool is_freeing = missing_bytes(shard, unclaimed) > 0 && free_unused(shard, held);
    const int64_t missing = missing_bytes(shard, unclaimed);
    if (missing <= 0) {
        raise_claim(shard, claim, claim->needed_bytes, -step); /* others keep some room */
        claim->fits = true;
        claim->progress_us = shard->now_monotonic_us;
        return FITS;
    }
    const int64_t excess = memory_excess(shard) + unclaimed;
    if (missing < claim->least_missing_bytes || excess < claim->least_excess_bytes)
        claim->progress_us = shard->now_monotonic_us;
    if (missing < claim->least_missing_bytes) claim->least_missing_bytes = missing;
    if (excess < claim->least_excess_bytes) claim->least_excess_bytes = excess;
    if (shard->now_monotonic_us - claim->progress_us > STALL_US) return FAILS;
    if (is_freeing) return WAITS;
    /* Evicted keys leave gaps in their pages, so only the exempt part of the headroom is certain. */
    const int64_t evictable = claim->bytes ? INT64_MAX : evictable_bytes(shard, held);
    if (!evictable || evictable < excess - exempt_bytes(shard)) return FAILS;
    raise_claim(shard, claim, claim->needed_bytes, step);
    return WAITS;
}

static struct headroom_claim claim_for(uint64_t needed)
{
    return (struct headroom_claim){
        .needed_bytes = (int64_t)needed, .least_missing_bytes = INT64_MAX, .least_excess_bytes = INT64_MAX};
}

static void drop_claim(struct shard *shard, struct headroom_claim *claim)
{
    memory_add_buffers(shard, -claim->bytes);
    *claim = (struct headroom_claim){0};
}

/* True: there is room, or there will be none. */
static bool advance(struct shard *shard, const struct bitmap256 *held, struct headroom_claim *claim)
{
    if (!claim->needed_bytes) return true;
    const enum outcome outcome = claim->fits         ? FITS
                                 : is_bounded(shard) ? make_room(shard, held, claim)
                                                     : FAILS;
    if (outcome == WAITS || (outcome == FITS && !are_pages_returned(shard, held, claim))) return false;
    if (outcome == FAILS) drop_claim(shard, claim);
    claim->needed_bytes = 0;
    return true;
}

bool headroom_make_room(struct shard *shard, struct session *session)
{
    return advance(shard, &session->held, session->claim);
}

static bool blocks_eviction(const struct command_context *ctx)
{
    uint64_t keys = 0, locked = 0;
    KEYSPACE_EACH(partition, ctx->shard->node->partitions) {
        const uint64_t count = partition_count_hint(partition, false);
        keys += count;
        if (bitmap_has(&ctx->session->held, partition->id)) locked += count;
    }
    return locked > 1 + keys / LOCKED_KEYS_PART;
}

bool headroom_prepare(const struct command_context *ctx)
{
    struct shard *shard = ctx->shard;
    struct session *session = ctx->session;
    if (session->carry) return true;
    const uint64_t needed = session->claim ? 0 : headroom_needed_bytes(ctx);
    if (needed) session->claim = malloc(sizeof *session->claim);
    if (needed && session->claim) {
        *session->claim = claim_for(needed);
        clients_weigh(shard, session); /* its request may be as large as the value */
        if (missing_bytes(shard, (int64_t)needed) > 0 && !footprint_of(ctx).needs_its_keys &&
            blocks_eviction(ctx)) {
            take_set_aside(shard, session);
            return false;
        }
    }
    if (session->claim && !headroom_make_room(shard, session)) return false;
    const bool may_be_refused = session->claim && !session->claim->fits;
    if (!may_be_refused) session->carry = command_carry(ctx);
    return true;
}

static const struct headroom_claim *granted_claim(const struct command_context *ctx)
{
    const struct headroom_claim *claim = ctx->session ? ctx->session->claim : NULL;
    return claim && claim->fits ? claim : NULL;
}

bool headroom_admit(struct command_context *ctx)
{
    const uint64_t needed = granted_claim(ctx) ? 0 : headroom_needed_bytes(ctx);
    const int64_t missing = needed ? missing_bytes(ctx->shard, (int64_t)needed) : 0;
    if (missing <= 0 || !footprint_of(ctx).may_be_refused) return true;
    reply_errorf(ctx->reply,
                 "OOM '%s' needs %llu bytes for copies of the value, %lld more than 'maxmemory' allows",
                 ctx->command->name, (unsigned long long)needed, (long long)missing);
    return false;
}

bool command_may_grow(const struct command_context *ctx, uint64_t bytes, uint64_t value_bytes)
{
    const uint64_t limit = ctx->config->maxmemory_bytes;
    if (!limit || ctx->obeys || bytes <= UNCHECKED_BYTES) return true;
    if (ctx->config->maxmemory_policy != CONFIG_POLICY_NOEVICTION) return value_bytes <= limit;
    if (!ctx->shard) return bytes <= limit;
    const int64_t claimed = granted_claim(ctx) ? granted_claim(ctx)->bytes : 0;
    return (int64_t)bytes <= claimed - memory_excess(ctx->shard);
}

void headroom_release(struct shard *shard, struct session *session)
{
    if (LIKELY(!session->carry && !session->claim)) return;
    carry_end(&session->carry);
    if (session->claim) drop_claim(shard, session->claim);
    free(session->claim);
    session->claim = NULL;
}

void headroom_expect_frames(struct shard *shard, struct headroom_claim *claim, uint64_t bytes)
{
    drop_claim(shard, claim);
    const uint64_t margin = bytes / 4 < LINK_BYTES ? bytes / 4 : LINK_BYTES;
    /* The value counts in place of the sink for peers, and a document is an eighth larger than its text. */
    *claim = claim_for(count_buffers(shard) * bytes + bytes / 8 + margin);
}

bool headroom_prepare_frames(struct shard *shard, struct headroom_claim *claim)
{
    if (!advance(shard, &(struct bitmap256){0}, claim)) return false;
    /* A slow link must not cause OOM errors where the policy may run out of keys. */
    if (!config_policy_evicts_any_key(shard->config.maxmemory_policy)) drop_claim(shard, claim);
    return true;
}

bool headroom_is_exceeded(const struct shard *shard)
{
    return is_bounded(shard) &&
           memory_excess(shard) > (int64_t)share_bytes(SHARE_EVICTION_LAG, shard->config.maxmemory_bytes);
}

bool headroom_can_evict(struct shard *shard)
{
    uint16_t busy;
    return memory_make_room(shard, &busy) != MEMORY_FULL;
}
