/* A visit or a causal job runs on a fiber, so that it can pause in the middle of a large key. Its partitions
 * stay locked meanwhile, and the shard serves the others. See peers.h. */
#include "cluster/shard/peers.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "io/fiber.h"
#include "shard/slice.h"

#define STACK_BYTES (1U << 20) /* only what is used takes memory */
#define SLICE_WORK  2048U      /* keys or cells in one iteration, however fast they are */

/* What a visit has changed of the shard's state, which other operations use between its slices. */
struct visit_state {
    bool expiry_paused, expired_stay, is_muted;
    struct follow_ready ready; /* blocked clients must not see half a change */
    struct buffer scratch;
    uint64_t joined_keys, joined_hash;
    struct peers_difference difference;
};

int64_t peers_begin_slice(struct peers_shard *own, int64_t blocked_since_us)
{
    const int64_t slice_us = shard_replication_slice_us(own->shard, blocked_since_us);
    own->slice_work = 0;
    own->extra_cells = SLICE_WORK * (unsigned)(slice_us / REPLICATION_SLICE_MIN_US - 1);
    return slice_us;
}

bool peers_slice_is_over(struct peers_shard *own, unsigned work, int64_t until_us)
{
    own->slice_work += work;
    return until_us != INT64_MAX &&
           (own->slice_work >= SLICE_WORK || io_monotonic_us(shard_io(own->shard)) >= until_us);
}

static void pause_if_due(void *context)
{
    struct peers_shard *own = context;
    struct store_env *env = shard_env(own->shard);
    if (!peers_slice_is_over(own, LIMIT_MOST(pause_cells), own->until_us) || MUTANT(visit_never_pauses))
        return;
    const struct visit_state state = {env->expiry_paused, env->expired_stay, env->is_muted,
                                      env->ready,         own->scratch,      own->joined_keys,
                                      own->joined_hash,   own->difference};
    env->ready = (struct follow_ready){0};
    own->scratch = (struct buffer){0};
    MARK("visit.pauses");
    fiber_stop(own->fiber);
    env->expiry_paused = state.expiry_paused;
    env->expired_stay = state.expired_stay;
    env->is_muted = state.is_muted;
    env->ready = state.ready;
    env->has_effects |= state.ready.first != NULL;
    buffer_free(&own->scratch);
    own->scratch = state.scratch;
    own->joined_keys = state.joined_keys;
    own->joined_hash = state.joined_hash;
    const int64_t full_us = own->difference.full_us;
    own->difference = state.difference;
    own->difference.full_us = full_us;
}

void peers_allow_pauses(struct peers_shard *own, struct crdt *crdt)
{
    if (LIKELY(own->fiber)) crdt_allow_pauses(crdt, pause_if_due, own);
}

bool peers_run_slice(struct peers_shard *own, struct fiber **paused, void (*run)(void *own), int64_t until_us)
{
    struct store_env *env = shard_env(own->shard);
    const bool expiry_paused = env->expiry_paused;
    const bool expired_stay = env->expired_stay;
    if (UNLIKELY(!own->fibers)) own->fibers = fibers_create(STACK_BYTES);
    own->fiber = *paused || !own->fibers ? *paused : fiber_begin(own->fibers, run, own);
    own->until_us = until_us;
    if (UNLIKELY(!own->fiber)) { /* there is no memory */
        run(own);
        return true;
    }
    *paused = fiber_go_on(own->fiber) ? NULL : own->fiber;
    env->expiry_paused = expiry_paused;
    env->expired_stay = expired_stay;
    env->is_muted = false;
    return !*paused;
}

static void visit(void *context)
{
    struct peers_shard *own = context;
    const unsigned p = own->visited;
    struct crdt *crdt = own->cluster->partitions[p].crdt;
    peers_allow_pauses(own, crdt);
    own->progress = peers_visit(own, p, own->until_us);
    crdt_allow_pauses(crdt, NULL, NULL);
}

enum peers_progress peers_run_visit(struct peers_shard *own, unsigned partition, int64_t until_us)
{
    own->visited = partition;
    const bool has_ended = peers_run_slice(own, &own->cluster->partitions[partition].paused, visit, until_us);
    return has_ended ? own->progress : PEERS_MORE;
}

void peers_free_fibers(struct peers_shard *own)
{
    fibers_destroy(own->fibers);
    own->fibers = NULL;
}
