/* peers: what shards do for a cluster (cluster/cluster.h): stamp and tell what their clients change, put in
 * what other nodes have changed, make copies of partitions for newcomers, forget what is settled.
 *
 * What waits for a partition stands in its place; each shard looks after those that it keeps house for, and
 * takes a partition as any command does. So whatever arrives wakes clients that wait for keys, fires events
 * and reaches the log.
 *
 * A unit that stands still (a script that pauses, an EXEC that asks all shards) is told in parts.
 *
 * Threading: functions with a shard: its thread. Tests: test/blackbox/cluster_test.py, the simulator. */
#ifndef WEFT_CLUSTER_SHARD_PEERS_H
#define WEFT_CLUSTER_SHARD_PEERS_H

#include "cluster/cluster.h"
#include "cluster/token.h"
#include "persist/archive/archive.h"
#include "shard/control.h"
#include "shard/execute.h"
#include "shard/sink.h"

extern const struct service peers_service;

/* The service's state on one shard. */
struct peers_shard {
    struct session_untold *suspended; /* units of which other nodes have yet to hear */
    int64_t untold_since_ms;          /* stamps of the one that runs are not older */
    int64_t settles_at_us, copies_at_us;
    uint16_t settle_cursor, merge_cursor; /* partitions at which it goes on; 0: it has come to the end */
    bool tells;                           /* what it changes goes to other nodes; else the node is joining */
    bool is_apart;                        /* its node goes on alone */
    bool merges_soon;                     /* something waits for partitions of its share */
    bool unsettled;                       /* ... or has to be forgotten there */
    bool has_copied; /* for a newcomer, in this turn: it goes on in the next one, at once */
    bool awaits_peers, awaits_peers_anew; /* clients wait for other nodes: WAIT */
    bool awaits_news;                     /* ... for what these have changed: SESSION WAIT */
};

static inline struct peers_shard *peers_state(const struct shard *shard)
{
    return service_state(shard, &peers_service);
}

/* Start-up, before there are shards. False: `error`. Nothing happens without cluster-node-id. */
bool peers_open(struct node *node, const struct config *config, char *error, size_t error_len);
/* The name of a directive that has changed, and cannot while the node is in a cluster; else NULL. */
const char *peers_find_fixed(const struct node *node, const struct config *old, const struct config *next);
void peers_stop(struct node *node);  /* the shards have ended: the others get what they have changed */
void peers_close(struct node *node); /* no actor runs any more */
struct archive_standing peers_standing(void *node); /* for persist_open() */

/* Above so much of maxmemory, dead keys that are kept for a silent peer are evicted, by any policy. */
#define PEERS_CROWDED(limit) ((limit) - (limit) / 4)

/* Commands that may change these keys come next. */
void peers_prefetch(const struct shard *shard, const struct request *batch, uint32_t count);

/* ---- peers_events.c ---- */
/* Another node's message has arrived, or its change is in. */
void peers_show(struct shard *shard, struct partition *partition, uint8_t db, const struct record *record);

/* ---- peers_return.c ---- */
/* Of struct store_peers; `context` is the node. */
void peers_tell_heard(void *context, const struct partition *partition, struct record *record,
                      struct reply *room);
void peers_hear(void *context, const struct partition *partition, const struct record *record);
/* A change of the log is being played: this node may have made it in an earlier life. */
void peers_recall(struct shard *shard, struct cluster_place *place);
/* All is loaded: the node may look for its cluster. By shard 0. */
void peers_loaded(struct shard *shard);
/* A RECORD_HEARD for the log, and what that gets on its way. */
void peers_log_own(const struct shard *shard, struct cluster_place *place);
void peers_add_heard(const struct merge *merge, struct record *record);
/* Another node's change is in, and the log has got only its effects, or none. */
void peers_log_cause(struct shard *shard, struct cluster_place *place, uint8_t db,
                     const struct record *change);
/* The node has begun a cluster: what its log recalls gets into the index. */
void peers_remember_past(const struct cluster *cluster, struct cluster_place *place);
/* A copy begins, which may lack what this node has changed. False: no memory, and that is lost. */
bool peers_keep_own(const struct cluster *cluster, struct cluster_place *place);
/* Makes what the place has kept of changes that the cluster lacks. True: it tries again soon. */
bool peers_return(struct shard *shard, struct cluster_place *place);

/* One of these commands, made by the node itself; `record` has its key and arguments. */
bool peers_make(struct shard *shard, const struct record *record);

/* ---- peers_verify.c ---- */
void peers_verify(struct shard *shard);                /* keeps house */
int64_t peers_verify_at_us(const struct shard *shard); /* when it has to; INT64_MAX: at any time */
/* Another node has told what it holds. The partition is held. */
void peers_check(struct shard *shard, struct cluster_place *place, struct partition *partition,
                 const struct cluster_piece *piece);

/* How many other nodes have all that it has changed? */
int64_t peers_with(const struct node *node, const struct session *session);
/* Its last change is of an earlier life of this node: nobody will say who has that, and it may be lost. */
bool peers_lost_track(const struct node *node, const struct session *session);

/* ---- what a client may have seen here, for other nodes (cluster/token.h) ---- */
void peers_token(const struct node *node, const struct session *session, struct token *token);
enum peers_seen {
    PEERS_SEEN, /* all of it is in here */
    PEERS_AWAITED,
    PEERS_GONE /* who has made it is gone, and what others have of it is here: perhaps not all */
};
#define PEERS_GONE_ERROR "GONE A node that this token names has left. What others have of its changes is here"
enum peers_seen peers_see(const struct node *node, const struct token_entry *entries, size_t count);

/* For a rest that is a multiple of the work before it: in a longer slice the thread has stood still. */
static inline int64_t peers_worked_us(int64_t took_us)
{
    return took_us < 50000 ? took_us : 50000;
}

#endif
