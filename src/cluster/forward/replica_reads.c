/* Replica reads: with `cluster-replica-reads`, a connection that asks for a replica reads home keys from
 * this node's copy, without a message to the home.
 *
 * A follower applies entries before they are committed. So the read runs at once, as at the home, and its
 * reply waits until the last change of its keys is committed. A key that is written all the time cannot
 * starve it, and the connection's reads of the copy never go back in time.
 *
 * Invariants
 *  R1 A reply shows only committed entries. If the copy is replaced first, the client is disconnected.
 *  R2 A connection reads the copy only once that has the connection's own writes.
 *
 * cluster/home/readable.c decides whether the copy may be read, and the stage "lock" checks that again.
 * Tests: test/blackbox/home/replica_reads_test.py, sim/apps/home/reads.c. */
#include "cluster/forward/internal.h"

#include "base/mutant.h"

/* TOUCH is for the home's eviction. A key that is tracked or watched needs the home's next change. */
static bool is_plain_read(const struct forward_shard *own, const struct forward_client *client,
                          const struct forward_call *call)
{
    const struct session *session = client->session;
    const struct command *command = call->command;
    if ((command->flags & (COMMAND_READONLY | COMMAND_BLOCKING | COMMAND_MAY_REPLICATE)) != COMMAND_READONLY)
        return false;
    if (command->route != COMMAND_ROUTE_KEY && command->route != COMMAND_ROUTE_KEYS) return false;
    if (command->handler == cmd_touch || session->tracking_mode || client->watch.node || session->watch_count)
        return false;
    return home_use_of_call(own->home_keys, command, call->argv, call->argc) == HOME_NAMED;
}

uint64_t replica_reads_find_copy(const struct forward_shard *own, const struct forward_client *client,
                                 const struct forward_call *call)
{
    if (!shard_config(own->shard)->cluster_replica_reads || own->cluster->is_causal) return 0;
    /* A home that cannot commit answers what it can, and has an error for the rest. */
    if (!forward_can_ask(own, own->home) || atomic_load(&own->cluster->home.cannot_commit)) return 0;
    bool lacks_writes = client->window || home_routes_lacks_write(own, client->session); /* R2 */
    if (MUTANT(replica_misses_own_writes)) lacks_writes = false;
    if (lacks_writes || !is_plain_read(own, client, call)) return 0;
    return home_readable_generation(shard_context(own->shard));
}

static bool may_commit_soon(const struct forward_shard *own)
{
    if (own->home) return !atomic_load(&own->cluster->home.cannot_commit);
    return shard_monotonic_us(own->shard) < own->home_since_us + wait_kinds[SESSION_WAITS_HOME].limit_us;
}

/* R1. The generation is read last, because a switch resets the commit. */
enum hold_verdict replica_reads_judge(struct shard *shard, struct session *session, struct watermark shown)
{
    struct forward_shard *own = forward_state(shard);
    const struct home_replica *replica = &own->cluster->home.store->replica;
    home_await_commit(shard);
    const bool is_committed = atomic_load(&replica->committed) >= shown.index;
    if (MUTANT(replica_answers_uncommitted)) return HOLD_PASSES;
    if (atomic_load(&replica->generation) != shown.term) return HOLD_FAILS;
    if (is_committed) return HOLD_PASSES;
    if (!may_commit_soon(own)) return HOLD_FAILS;
    own->holds_replies = true;
    forward_retry_in(own, FORWARD_LATER_US); /* for the time limit */
    return HOLD_WAITS;
}
