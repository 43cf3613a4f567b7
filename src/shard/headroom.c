/* See headroom.h. */
#include "shard/headroom.h"

#include <stdlib.h>

#include "base/mark.h"
#include "base/shares.h"
#include "shard/hooks.h"
#include "shard/internal.h"
#include "store/mutate/carry.h"
#include "types/limits.h"

#define LINK_BYTES       (8U << 20) /* the largest margin, */
#define LINK_PART        8          /* ... and its largest part of a claim */
#define LOCKED_KEYS_PART 8          /* eviction may be kept from one key in so many */

/* ---- what a command needs ---- */

/* Those that get a copy of a write. A member's frame and WAL have no sink. */
static unsigned count_buffers(const struct shard *shard)
{
    const unsigned sinks = (unsigned)__builtin_popcount(shard->open_sinks);
    return shard->node->cluster ? sinks + 1 + shard->config.appendonly : sinks;
}

/* A member's links and earlier frames keep a part of the headroom, so it evicts a little more. */
static struct memory_claim claim_with_margin(const struct shard *shard, uint64_t needed)
{
    const uint64_t margin = needed / LINK_PART < LINK_BYTES ? needed / LINK_PART : LINK_BYTES;
    return claim_for(shard->node->cluster ? needed + margin : needed);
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
    if (!claim_is_bounded(shard) || ctx->obeys) return 0;
    const struct footprint footprint = footprint_of(ctx);
    const uint64_t bytes = footprint.allocated_bytes + count_buffers(shard) * footprint.recorded_bytes;
    return bytes > (uint64_t)claim_exempt_bytes(shard) ? bytes : 0;
}

/* The part of `needed` without which the command is refused. */
static uint64_t least_bytes(const struct shard *shard, const struct footprint *footprint, uint64_t needed)
{
    const uint64_t bytes = footprint->allocated_bytes;
    if (footprint->vital == FOOTPRINT_ALL) return needed;
    if (bytes <= (uint64_t)claim_exempt_bytes(shard)) return 0;
    return footprint->vital == FOOTPRINT_ALLOCATED || bytes > shard->config.maxmemory_bytes ? bytes : 0;
}

/* ---- getting it ---- */

struct preparation {
    struct session_job base;
    struct memory_claim claim;
    uint64_t fallback_bytes; /* to claim if that fails; or 0 */
    struct carry *carry;     /* of the value that the command copies; or NULL */
};

static bool claim_unlocked(struct shard *shard, struct session_job *job)
{
    return claim_advance(shard, &(struct bitmap256){0}, &OWNER_OF(job, struct preparation, base)->claim);
}

static void end_preparation(struct shard *shard, struct session_job *job)
{
    struct preparation *own = OWNER_OF(job, struct preparation, base);
    if (shard->env.carry == own->carry) shard->env.carry = NULL;
    carry_end(&own->carry);
    claim_drop(shard, &own->claim);
    free(own);
}

static struct preparation *preparation_of(const struct session *session)
{
    struct session_job *job = session ? session->job : NULL;
    return job && job->end == end_preparation ? OWNER_OF(job, struct preparation, base) : NULL;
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

/* NULL: it needs none, or there is no memory for one. */
static struct preparation *begin_preparation(const struct command_context *ctx)
{
    const uint64_t needed = headroom_needed_bytes(ctx);
    const struct footprint footprint = needed ? footprint_of(ctx) : (struct footprint){0};
    if (footprint.allocated_bytes > ctx->config->maxmemory_bytes) return NULL; /* no eviction helps */
    const uint64_t least = least_bytes(ctx->shard, &footprint, needed);
    struct carry *carry = needed ? NULL : command_carry(ctx);
    struct preparation *own = needed || carry ? malloc(sizeof *own) : NULL;
    if (!own) {
        carry_end(&carry);
        return NULL;
    }
    *own = (struct preparation){
        .base.end = end_preparation, .claim = claim_with_margin(ctx->shard, needed), .carry = carry};
    if (least < needed) own->fallback_bytes = least;
    ctx->session->job = &own->base;
    if (!needed) return own;
    clients_weigh(ctx->shard, ctx->session); /* its request may be as large as the value */
    if (claim_missing_bytes(ctx->shard, (int64_t)needed) > 0 && !footprint.needs_its_keys &&
        blocks_eviction(ctx))
        own->base.step = claim_unlocked;
    return own;
}

/* True: the copy is complete. */
static bool copy_some(const struct command_context *ctx, struct carry *carry)
{
    struct shard *shard = ctx->shard;
    meter_start(shard);
    const bool is_done = carry_some(carry, LIMIT(carry_work));
    meter_stop(shard, &shard->command_stats[ctx->command->id]);
    if (is_done) {
        shard->env.carry = carry;
        return true;
    }
    MARK("dispatch.carries");
    if (UNLIKELY(shard->dirty_sinks)) sinks_commit(shard);
    if (UNLIKELY(shard->env.has_effects))
        wait_unit_ends(shard, &ctx->session->held); /* a target that had expired */
    return false;
}

bool headroom_prepare(const struct command_context *ctx)
{
    struct preparation *own = ctx->session->job ? preparation_of(ctx->session) : begin_preparation(ctx);
    if (!own) return true;
    if (own->base.step ? own->claim.needed_bytes
                       : !claim_advance(ctx->shard, &ctx->session->held, &own->claim))
        return false;
    if (!own->claim.fits && own->fallback_bytes) {
        own->claim = claim_for(own->fallback_bytes);
        own->fallback_bytes = 0;
        return false;
    }
    if (own->base.step) return true;
    if (own->claim.fits && !own->carry) own->carry = command_carry(ctx);
    return !own->carry || copy_some(ctx, own->carry);
}

/* ---- refusing it ---- */

static const struct memory_claim *granted_claim(const struct command_context *ctx)
{
    const struct preparation *own = preparation_of(ctx->session);
    return own && own->claim.fits ? &own->claim : NULL;
}

bool headroom_admit(struct command_context *ctx)
{
    const uint64_t needed = granted_claim(ctx) ? 0 : headroom_needed_bytes(ctx);
    if (!needed) return true;
    const struct footprint footprint = footprint_of(ctx);
    const int64_t least = (int64_t)least_bytes(ctx->shard, &footprint, needed);
    const int64_t excess = (int64_t)(footprint.allocated_bytes - ctx->config->maxmemory_bytes);
    const int64_t missing = !least ? 0 : excess > 0 ? excess : claim_missing_bytes(ctx->shard, least);
    if (missing <= 0) return true;
    reply_errorf(ctx->reply,
                 "OOM '%s' needs %lld bytes for copies of the value, %lld more than 'maxmemory' allows",
                 ctx->command->name, (long long)least, (long long)missing);
    return false;
}

int64_t headroom_free_for_command(const struct command_context *ctx)
{
    if (!claim_is_bounded(ctx->shard) || ctx->obeys) return INT64_MAX;
    const struct memory_claim *claim = ctx->resumes ? NULL : granted_claim(ctx); /* a waiter has none */
    return (claim ? claim->bytes : 0) - memory_excess(ctx->shard);
}

/* ---- others that need room ---- */

void headroom_expect_frames(struct shard *shard, struct memory_claim *claim, uint64_t bytes)
{
    claim_drop(shard, claim);
    /* The value counts in place of the sink for peers, and a document is an eighth larger than its text. */
    *claim = claim_with_margin(shard, count_buffers(shard) * bytes + bytes / 8);
}

bool headroom_prepare_frames(struct shard *shard, struct memory_claim *claim)
{
    if (!claim_advance(shard, &(struct bitmap256){0}, claim)) return false;
    /* A slow link must not cause OOM errors where the policy may run out of keys. */
    if (!config_policy_evicts_any_key(shard->config.maxmemory_policy)) claim_drop(shard, claim);
    return true;
}

bool headroom_has_room(const struct shard *shard, int64_t bytes)
{
    return !claim_is_bounded(shard) || bytes <= claim_exempt_bytes(shard) ||
           claim_missing_bytes(shard, bytes) <= 0;
}

bool headroom_is_exceeded(const struct shard *shard)
{
    return claim_is_bounded(shard) &&
           memory_excess(shard) > (int64_t)share_bytes(SHARE_EVICTION_LAG, shard->config.maxmemory_bytes);
}

uint64_t headroom_free_bytes(const struct shard *shard)
{
    const int64_t excess = memory_excess(shard);
    if (!claim_is_bounded(shard)) return UINT64_MAX;
    return excess < 0 ? (uint64_t)-excess : 0;
}

bool headroom_can_evict(struct shard *shard)
{
    uint16_t busy;
    return memory_make_room(shard, &busy) != MEMORY_FULL;
}
