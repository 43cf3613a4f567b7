/* The shards' part of replication (cluster/cluster.h).
 *
 * A client's write becomes a change in the shard's lane (peers.c). All other work on a partition is done in
 * *visits* by the shard that maintains it (visit.c): it locks the partition as a command would, applies
 * other nodes' changes, runs repairs, checks reports and compacts. So whatever arrives wakes blocked clients,
 * fires events, and reaches the WAL and Redis replicas.
 *
 * Functions with a shard run on its thread. Tests: test/blackbox/cluster/cluster_test.py, the simulator. */
#ifndef WEFT_CLUSTER_SHARD_PEERS_H
#define WEFT_CLUSTER_SHARD_PEERS_H

#include "cluster/cluster.h"
#include "cluster/causal/token.h"
#include "persist/archive/archive.h"
#include "shard/control.h"
#include "shard/execute.h"
#include "shard/headroom.h"
#include "shard/sink.h"
#include "types/limits.h"

extern const struct service peers_service;

/* The first key that a comparison has changed (repair/shard/difference.c). */
struct peers_difference {
    char name[101]; /* printable */
    uint8_t database;
    int64_t full_us; /* monotonic: when the allowance of log lines will have been refilled */
};

enum peers_progress {
    PEERS_IDLE,  /* until something arrives */
    PEERS_LATER, /* it is short of memory, or a link is congested */
    PEERS_MORE,  /* its time is up */
};

/* The service's state on one shard. */
struct peers_shard {
    struct shard *shard;
    struct cluster *cluster;
    struct log_lane *lane;
    bool serves; /* as of this iteration */
    bool has_served, has_reported_thread;
    struct placement_map *map; /* as of this iteration; a reference. Never NULL on a member */
    /* the operation that runs */
    struct bitmap256 changed;
    bool is_dirty;
    bool is_bulk;                     /* its changes go by a repair */
    uint64_t change_bytes;            /* of its changes, about */
    int64_t since_ms;                 /* its clock is not older */
    struct session_untold *suspended; /* operations that go on later */
    /* visits */
    bool is_visiting;
    unsigned cursor;          /* the partition at which they go on */
    int64_t due_us, poll_us;  /* monotonic */
    int64_t blocked_since_us; /* no visit has got its lock since then; or 0 */
    struct bitmap256 pinned;  /* partitions that it keeps locked for a repair, or a visit that has paused */
    struct buffer scratch;
    uint64_t joined_keys, joined_hash; /* that a join has changed visibly; the last one's */
    /* pause.c: the visit that runs */
    struct fibers *fibers;
    struct fiber *fiber;
    unsigned visited;
    unsigned slice_work;  /* of all visits in this iteration */
    unsigned extra_cells; /* that small changes may still merge in a long slice, on top of that */
    int64_t until_us;
    enum peers_progress progress;
    uint64_t unframed_bytes, unframed_position; /* of the operations that have ended in that epoch */
    uint64_t added_bytes;                       /* to the lane, since the last operation ended */
    struct bitmap256 has_new_holder;            /* by the maps that forwarding has not seen yet */
    /* stream/shard/bulk.c */
    int64_t stop_us; /* monotonic: when it first saw the node stop; or 0 */
    bool may_stop;
    /* stream/shard/arrivals.c */
    struct memory_claim arrival_claim;
    uint32_t arrival_round;
    /* eviction/shard/partners.c */
    struct buffer used; /* names for the partners (eviction/sharing.h) */
    int64_t used_due_us;
    /* causal/shard/jobs.c */
    unsigned busy_tries;
    int64_t job_blocked_since_us;
    struct fiber *paused_job;     /* it keeps all partitions locked */
    struct session_unit job_unit; /* what that has changed so far */
    bool has_reopened; /* the node serves again, and blocked clients have not looked at their keys */
    struct peers_difference difference;
    /* clients in WAIT and SESSION WAIT */
    bool awaits_acks, awaits_syncs, awaits_positions, has_new_waiter;
};

static inline struct peers_shard *peers_state(const struct shard *shard)
{
    return service_state(shard, &peers_service);
}

/* Is the session a Redis Cluster client's (slots/redirect.h)? Otherwise its commands are forwarded. */
static inline bool peers_redirects(const struct session *session)
{
    return shard_config(session->shard)->cluster_enabled &&
           !(session->flags & (SESSION_CONSOLE | SESSION_PROXY));
}

/* ---- node.c ---- */
/* Start-up, before there are shards. False: `error`. Nothing happens without cluster-node-id. */
bool peers_open(struct node *node, const struct config *config, char *error, size_t error_len);
/* Before a start touches its directory. Returns nullptr, or why it is refused (membership/role.h). */
const char *peers_check_stored_role(struct io *io, const struct config *config);
void peers_configure(const struct node *node, const struct config *config); /* what CONFIG SET can change */
/* The name of a directive that has changed, and cannot while the node is in a cluster; else NULL. */
const char *peers_find_fixed(const struct node *node, const struct config *old, const struct config *next);
void peers_stop(struct node *node);  /* the shards have ended: the others get what they have changed */
void peers_close(struct node *node); /* no thread runs any more */

/* ---- archive.c ---- */
struct archive_standing peers_standing(void *context);                 /* for persist_open(), with the node */
void peers_serve_archive(struct cluster *cluster, unsigned partition); /* in each visit */

/* ---- peers.c ---- */
void peers_emit(void *context, struct crdt *crdt, struct slice change, struct slice seen, bool has_seen_more);
void peers_notify(void *context, struct crdt *crdt, struct slice dots, struct slice notice);
void peers_add_entry(struct peers_shard *own, unsigned partition, const struct frame_entry *entry,
                     bool has_seen_more);
/* The partition has gained state that no frame carries: this node's later frames say so. It is held. */
void peers_add_barrier(struct peers_shard *own, unsigned partition);

/* ---- stream/shard/bulk.c ---- */
#define PEERS_BULK_LEAST (LIMIT(operation_bytes) < 1U << 20 ? LIMIT(operation_bytes) : 1U << 20)
/* `change_bytes` has grown by `bytes`, and exceeds that. True: the change stays out of the lane. */
bool peers_bulk_takes(struct peers_shard *own, struct partition *partition, uint64_t bytes);
/* Does a barrier of another node's frame name changes of that node which the partition lacks? Only a repair
 * brings those, so it sets the frame's `needs_repair`. `last_dot` is of a change that the batch has yet to
 * apply before the barrier, or 0. `gained` is what the partition is about to get, or NULL. */
bool peers_bulk_check_barrier(const struct peers_shard *own, const struct frame_batch *batch,
                              struct slice seen, uint64_t last_dot, const struct vector *gained);
/* If `is_bulk`, before and after the lane's operation ends: */
void peers_bulk_seal(struct peers_shard *own);
void peers_bulk_end(struct peers_shard *own);
bool peers_bulk_delays_stop(const struct shard *shard);

/* ---- placement/shard/partitions.c ---- */
void peers_take_map(struct peers_shard *own);               /* if there is a new one */
void peers_return_map(struct peers_shard *own);             /* the shard ends */
void peers_set_factor(struct shard *shard, int64_t factor); /* CONFIG SET: for the whole cluster */

/* ---- vitals.c ---- */
void peers_report_thread(struct peers_shard *own); /* in its first iteration: another thread starts it */
void peers_report_vitals(struct peers_shard *own); /* on shard 0, at the end of an iteration */

/* ---- visit.c ---- */
void peers_visit_some(struct shard *shard);
enum peers_progress peers_visit(struct peers_shard *own, unsigned p, int64_t until_us); /* it is held */

/* ---- pause.c ---- */
/* Begins a visit, or goes on with the one that has paused. It does not pause if `until_us` is INT64_MAX. */
enum peers_progress peers_run_visit(struct peers_shard *own, unsigned partition, int64_t until_us);
/* Returns its length in microseconds; see shard/slice.h. */
int64_t peers_begin_slice(struct peers_shard *own, int64_t blocked_since_us);
bool peers_slice_is_over(struct peers_shard *own, unsigned work, int64_t until_us); /* after this work */
void peers_allow_pauses(struct peers_shard *own, struct crdt *crdt); /* within peers_run_slice() */
/* Begins `run`, or goes on with *paused. False: it has paused (again). */
bool peers_run_slice(struct peers_shard *own, struct fiber **paused, void (*run)(void *own),
                     int64_t until_us);
void peers_free_fibers(struct peers_shard *own);

/* ---- stream/shard/arrivals.c ---- */
void peers_make_room(struct peers_shard *own); /* on shard 0, after the visits of an iteration */

/* ---- stream/shard/apply.c; the partition is held ---- */
void peers_enqueue(struct frame_batch **queues, struct frame_batch *batch);
void peers_free_copies(struct cluster *cluster, unsigned partition);
enum peers_progress peers_apply(struct peers_shard *own, unsigned partition, int64_t until_us);
enum peers_progress peers_drop(struct peers_shard *own, unsigned partition); /* all of it */
void peers_drop_waiting(struct peers_shard *own, unsigned partition);
/* From the first entry that is not done. False: it has to wait; *is_short says that it is for memory. */
bool peers_apply_batch(struct peers_shard *own, struct frame_batch *batch, bool *is_short);

/* ---- repair/shard/exchange.c, repair/shard/receiver.c; the partition is held ---- */
void peers_take_parcel(struct peers_shard *own, struct parcel *parcel);
enum peers_progress peers_repair(struct peers_shard *own, unsigned partition, int64_t until_us);
bool peers_repair_holds_writes(const struct cluster_partition *part);
bool peers_repair_may_hold(const struct peers_shard *own, const struct cluster_partition *part); /* longer */
void peers_repair_give_up(struct peers_shard *own, unsigned partition, const char *why);
void peers_repair_end_all(struct peers_shard *own, unsigned partition);
void peers_repair_free(struct cluster_partition *part);
/* Does an exchange with a number in this range wait before its join? `seen` is its source's vector. */
bool peers_repair_is_staged(const struct cluster_partition *part, uint64_t first, uint64_t last,
                            struct slice *seen);
bool peers_repair_can_join(const struct cluster_partition *part);    /* one that is staged */
bool peers_repair_join(struct peers_shard *own, unsigned partition); /* false: it has failed */

/* ---- repair/shard/overflow.c ---- */
/* Would the rest of a large join only add to what the WAL has yet to write? */
bool peers_repair_awaits_wal(const struct peers_shard *own, const struct cluster_partition *part);

/* ---- eviction/shard/partners.c ---- */
void peers_share_use(struct peers_shard *own); /* in each iteration */
void peers_note_use(struct shard *shard, unsigned partition, uint8_t db, struct slice key);
bool peers_shares_evictions(const struct cluster *cluster, unsigned node);
bool peers_evicted_needlessly(const struct peers_shard *own, unsigned node);
/* The partition is held. */
void peers_take_notice(struct peers_shard *own, const struct frame_batch *batch,
                       const struct frame_entry *entry);

/* ---- eviction/shard/ranks.c ---- */
/* Of a locked partition: the keys that may be evicted, now or by a later home. */
struct partition *peers_ranked_keys(struct shard *shard, unsigned partition);
void peers_want_ranks(struct peers_shard *own, unsigned partition); /* it has got keys of unknown use */
void peers_want_counters(struct peers_shard *own);                  /* the node has caught up */
void peers_defer_eviction(struct peers_shard *own);                 /* in each iteration */
void peers_take_ranks(struct peers_shard *own, struct ranks_letter *letter); /* its partition is held */

/* ---- causal/shard/jobs.c ---- */
void peers_causal_run(struct peers_shard *own); /* on shard 0, after its visits */
/* `serves` of the cluster has changed. Returns whether this shard serves. */
bool peers_causal_follow_gate(struct peers_shard *own, bool serves);

/* ---- repair/shard/difference.c ---- */
void peers_note_joined_key(struct peers_shard *own, const struct record *record);
void peers_log_difference(struct peers_shard *own, unsigned peer); /* if the join has changed a key */

/* ---- sources.c ---- */
struct sources_route {
    unsigned node;
    uint64_t link; /* 0: there is none, and nothing is sent */
    enum link_message message;
    uint8_t lane;
};
/* Sends the entries after *sent_id, and advances that. False: some are left for later. */
bool peers_send_sources(struct shard *shard, const struct sources_route *route,
                        const struct script_sources *sources, uint64_t *sent_id);
void peers_sources_changed(struct shard *shard, enum source_kind kind, uint64_t id);
/* Has each link been given all of them? A request that is sent next is then run after they are merged. */
bool peers_sources_are_sent(const struct shard *shard);
/* ... and does this node count as a copy of the libraries, as it would for an entry of the home log? */
bool peers_sources_are_stored(const struct shard *shard);
/* The home deletes all libraries, also on absent members. All partitions are held. False: no memory. */
bool peers_sources_reset(struct shard *shard);
void peers_sources_run(struct shard *shard); /* on shard 0, after its visits */

/* ---- stream/shard/wait.c ---- */
int64_t peers_count_copies(const struct node *node, const struct session *session,
                           const struct command_wait *wants);
void peers_client_waits(struct shard *shard, const struct command_wait *wants);
void peers_answer_waiters(struct peers_shard *own);
uint64_t peers_own_position(const struct cluster *cluster); /* of all operations that have ended here */
/* What clients may have seen here, as far as a peer can get it from this node or its peers. */
void peers_list_causes(const struct cluster *cluster, struct token *token);
bool peers_awaits_token(const struct cluster *cluster, const struct token *token); /* some is still to come */
struct token_entry peers_token_entry(const struct cluster *cluster, uint64_t origin, uint64_t position);

#endif
