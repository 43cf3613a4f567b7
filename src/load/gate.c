/* What a shard's clients may do while a load is open (shard/load_state.h). See loader.h. */
#include "load/loader.h"

#include "base/mutant.h"
#include "replication/replica/replica.h"
#include "session/waiter.h"
#include "shard/execute.h"

#define IS_LOADING   "LOADING The data is being replaced by a load. See LOAD STATUS"
#define IS_FOLLOWING "READONLY A load is following another server. See LOAD STATUS"

/* The node's files may have an open record, which is known only in the middle of some iteration. */
void loader_gate_start(struct shard *shard)
{
    service_set_active(shard, &loader_service, true);
    service_set_gate(shard, &loader_service, true);
}

/* They pass the gate again, and get its error. */
static void restart_blocked_clients(struct shard *shard)
{
    for (struct session *session = shard_sessions(shard); session; session = session->all_next)
        if (session->waiter && session->waiter->command->flags & (COMMAND_WRITE | COMMAND_READONLY))
            wait_restart(shard, session);
}

static void follow_access(struct shard *shard, bool is_restricted)
{
    const bool mirrors = is_restricted || replica_role(shard);
    shard_set_mode(shard, SHARD_MIRRORS, mirrors);
    shard_env(shard)->expired_stay = mirrors;
    if (is_restricted) restart_blocked_clients(shard);
}

static void warn_of_open_load(const struct shard *shard)
{
    const struct node *node = shard_node(shard);
    if (shard_index(shard) == 0 && load_state_is_closed(node) && node->host.log)
        node->host.log(
            node->host.context, CONFIG_LOG_WARNING,
            "This node has stopped during a load, and answers LOADING until that ends. If LOAD STATUS says "
            "that it is interrupted, load the data again or run LOAD ABORT");
}

void loader_gate_begin(struct shard *shard)
{
    struct loader_shard *own = loader_state(shard);
    const struct node *node = shard_node(shard);
    const bool starts = !own->has_started && !shard_has_mode(shard, SHARD_LOADING);
    const uint32_t access = atomic_load(&node->load.access);
    const bool is_restricted = access % LOAD_ACCESSES != LOAD_ACCESS_ALL;
    if (is_restricted) {
        shard_skip_expiry(shard);
        shard_env(shard)->expired_stay = true;
    }
    if (LIKELY(access == own->access && !starts)) return;
    if (access != own->access) follow_access(shard, is_restricted);
    if (starts) warn_of_open_load(shard);
    own->access = access;
    own->has_started |= starts;
    service_set_gate(shard, &loader_service, is_restricted || !own->has_started);
    if (!access && !node->cluster) service_set_active(shard, &loader_service, false); /* until loader_of() */
}

/* After a whole iteration, in which shard 0 has also dropped the Redis replicas. */
void loader_gate_end(struct shard *shard)
{
    _Atomic uint32_t *acknowledged = &shard_node(shard)->load.acknowledged[shard_index(shard)];
    const uint32_t access = loader_state(shard)->access;
    if (UNLIKELY(atomic_load_explicit(acknowledged, memory_order_relaxed) != access))
        atomic_store(acknowledged, access);
}

/* Load balancers must keep the node reachable, and an operator may have to repair the cluster first. */
static bool is_for_operators(const struct command *command)
{
    return command->handler == cmd_ping || (command->container && (command->route == COMMAND_ROUTE_SESSION ||
                                                                   command->route == COMMAND_ROUTE_SCATTER));
}

const char *loader_gate_refuse(const struct shard *shard, const struct session *session,
                               const struct command *command)
{
    if (MUTANT(load_serves_partial) && !loader_state(shard)->loader) return NULL;
    if (load_state_is_closed(shard_node(shard)))
        return service_needs_data(session, command) && !is_for_operators(command) ? IS_LOADING : NULL;
    if (command->handler == cmd_replicaof) return loader_gate_refuse_flags(shard, COMMAND_WRITE);
    return loader_gate_refuse_flags(shard, command->flags & COMMAND_RUNS_QUEUE ? session->multi.any_flags
                                                                               : command->flags);
}

/* A script that is running when a load begins goes on: the flush waits for its locks. */
const char *loader_gate_refuse_flags(const struct shard *shard, uint64_t flags)
{
    return flags & COMMAND_WRITE && load_state_access(shard_node(shard)) == LOAD_ACCESS_READS ? IS_FOLLOWING
                                                                                              : NULL;
}

bool loader_gate_may_evict(const struct shard *shard, const struct partition *partition)
{
    return load_state_access(shard_node(shard)) == LOAD_ACCESS_ALL || shard_has_mode(shard, SHARD_LOADING);
}
