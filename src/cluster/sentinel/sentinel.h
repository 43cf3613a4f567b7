/* Every node answers as a Redis Sentinel that watches one master: the home (cluster/home/home.h), or without
 * home keys the working member with the lowest ID. The others are its replicas. Witnesses are never named.
 *
 *     port                    SENTINEL as well as all other commands. Its only event is +switch-master
 *     sentinel-port           a Sentinel and nothing else, with events of its own (port.c)
 *     sentinel-replica-port   as `port`, but ROLE, INFO and HELLO say that the node is a replica
 *
 * Any node takes any command on `port`, so the answer only saves clients a hop. A node that knows of no home
 * names the last one, as down: some clients ask no second Sentinel. Others ask the next one only after a
 * null, and take any node that calls itself a master. So it gives no address that it knows to be of no use.
 *
 * All functions run on a shard's thread. Tests: test/blackbox/cluster/sentinel_test.py and
 * the other sentinel_*_test.py there, test/apps/sentinel_test.py. */
#ifndef WEFT_CLUSTER_SENTINEL_SENTINEL_H
#define WEFT_CLUSTER_SENTINEL_SENTINEL_H

#include "cluster/slots/topology.h"

extern const struct service sentinel_service; /* events.c */

/* Sets of nodes have a bit for each node ID. */
struct scene {
    unsigned self;
    unsigned master;  /* 0: none now */
    unsigned last;    /* `master`, or else the last one; 0: there has been none since the start */
    unsigned offered; /* `last`, or 0 if clients had better ask another Sentinel */
    uint64_t named;   /* the members that are no witnesses */
    uint64_t reachable;
    uint64_t up;     /* those of `named` that are reachable and serve */
    uint64_t voters; /* only this node if there are no home keys */
    uint64_t replicas, sentinels;
    uint64_t term; /* of `last` */
};

/* ---- scene.c ---- */

struct scene scene_take(const struct shard *shard);
/* A client has learned of no master: +switch-master will name the next, even if nothing has changed. */
void sentinel_owe_master(const struct shard *shard);

/* For replies that need an address even if no master is known. */
static inline unsigned scene_shown_master(const struct scene *scene)
{
    return scene->last ? scene->last : scene->self;
}

static inline unsigned scene_quorum(const struct scene *scene)
{
    return (unsigned)__builtin_popcountll(scene->voters) / 2 + 1;
}

static inline unsigned scene_usable_voters(const struct scene *scene)
{
    return (unsigned)__builtin_popcountll(scene->voters & scene->reachable);
}

/* Changes a node's endpoint to its port for this role, if it has one with the endpoint's transport. */
void sentinel_choose_port(const struct shard *shard, unsigned node, enum session_role role,
                          struct endpoint *endpoint);

/* Sentinel has no way to say "the host that you have connected to". */
static inline const char *sentinel_host(const struct config *config, const struct endpoint *endpoint)
{
    const char *host = topology_preferred_host(config, endpoint);
    return host[0] ? host : endpoint->ip;
}

/* ---- port.c ---- */

/* The gate of the service, for sessions of the sentinel-port. */
const char *sentinel_refuse(const struct shard *shard, const struct session *session,
                            const struct command *command);
/* Runs the commands that a Sentinel has in its own way. */
enum service_forward sentinel_run(struct shard *shard, struct session *session, const struct command *command,
                                  const struct slice *argv, int argc);
void sentinel_publish(struct shard *shard, struct slice channel, struct slice message); /* shard 0 */

/* ---- roles.c: for a session that has not come in by `port` ---- */

void sentinel_reply_role(struct command_context *ctx);
/* The lines of INFO's section Sentinel, or for a replica's session of Replication. */
void sentinel_write_info(const struct command_context *ctx, struct buffer *out);

#endif
