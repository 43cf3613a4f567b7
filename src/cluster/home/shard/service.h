/* The shards' part of home keys (cluster/home/home.h).
 *
 * At the home, any shard turns its operations into entries and holds replies back (service.c). Shard 0
 * carries out the cluster thread's letters: it applies entries and opens and closes terms (apply.c), and
 * makes copies (copy.c). */
#ifndef WEFT_CLUSTER_HOME_SHARD_SERVICE_H
#define WEFT_CLUSTER_HOME_SHARD_SERVICE_H

#include "cluster/shard/peers.h"

extern const struct service home_service;

struct home_copy;
struct home_moves;

/* Of whoever holds HOME_PARTITION. */
struct home_work {
    struct buffer records; /* of the entry that is being made */
    struct buffer events, head;
    bool has_new_settings; /* for that entry */
    bool is_broken;        /* until a copy begins */
    uint64_t states;       /* counts the entries that were given to the WAL */
    struct home_copy *copies;
    struct home_moves *moves; /* shard 0's, even without the lock */
};

/* The service's state on one shard. */
struct home_shard {
    struct shard *shard;
    struct home_shared *shared;
    struct home_store *store;
    /* As of this iteration: */
    struct home_keys *keys; /* a reference, or NULL */
    uint32_t keys_version;
    uint64_t term; /* serving_term */
    /* replies */
    bool holds_replies;
    uint32_t commit_round;
    const struct session_unit *suspended; /* the operation that has begun an entry */
    bool wakes_cluster, wakes_shards;
    struct home_logged logged; /* in this iteration, without its epoch */
    int64_t stop_us, handover_ends_us;
    /* shard 0 */
    struct letter *first, *last; /* that it has taken from the inbox */
    int64_t due_us;
    int64_t blocked_since_us; /* the lock has been busy since then; or 0 */
    bool has_copies;
    bool has_logged_stop;   /* that it waits for a copy */
    int64_t moves_until_us; /* the end of the slice */
};

static inline struct home_shard *home_state(const struct shard *shard)
{
    return service_state(shard, &home_service);
}

/* ---- service.c ---- */
bool home_open(struct node *node, const struct config *config); /* at start-up. False: no memory */
void home_close(struct node *node);
/* From the sink of peers_service, so that other keys pass no further sink. */
void home_take_record(struct shard *shard, const struct record *record);
/* The node stops, and is about to hand its lease over. Until then it still takes forwarded commands. */
bool home_delays_stop(const struct shard *shard);
/* An entry that is no older than any acknowledged write. Term 0: this node does not hold the lease. */
struct home_shown home_newest_commit(const struct shard *shard);
/* For WAIT: the other nodes that have the home log up to this index. None, unless this node is the home. */
uint64_t home_nodes_with(const struct shard *shard, uint64_t index);
/* The rest needs the lock. */
void home_begin_entry(struct home_shard *own); /* at the home: there is one, even without records */
/* The store has changed as this dotted record says, which goes to the WAL. */
void home_log_change(struct home_shard *own, enum dotted_op op, struct slice payload);
void home_break(struct home_shard *own); /* the keys no longer match the mark */

/* ---- apply.c ---- */
void home_apply_some(struct home_shard *own); /* on shard 0 */

/* ---- copy.c; these need the lock ---- */
void home_copy_begin(struct home_shard *own, const struct home_letter *order); /* also of a patch */
void home_copy_cancel(struct home_work *work, uint64_t nodes);
void home_copy_follow(struct home_work *work, const struct record *record);
bool home_copy_some(struct home_shard *own);   /* true: it could go on at once */
void home_copy_to_wal(struct home_shard *own); /* all keys, as one switch */

/* ---- report.c: what the cluster thread needs to know of the shards and the WAL ---- */
void home_report_start(struct node *node, const struct config *config); /* at start-up */
void home_report_settings(struct home_shard *own);                      /* on shard 0 */
void home_report_stop(struct home_shard *own);                          /* on shard 0, in each iteration */
void home_report_memory(struct home_shard *own);                        /* on shard 0, now and then */
void home_report_logged(struct home_shard *own); /* at the end of an iteration that has logged entries */

/* ---- events.c; these need the lock ---- */
void home_events_record(const struct entry *entry, uint32_t event_class, const char *event);
void home_events_publish(struct home_shard *own, struct slice events);

/* ---- move.c ---- */
void home_move_some(struct home_shard *own); /* on shard 0, after home_apply_some() */

/* A record of an ordinary partition. If its key has the name of a home key, the home will adopt it. */
static inline void home_note_stray(struct shard *shard, struct cluster *cluster, const struct record *record)
{
    if (UNLIKELY(home_keys_classify(shard_context(shard)->home_keys, record->key) == KEY_AT_HOME) &&
        record->op != RECORD_KEY_DELETE && record->op < RECORD_FLUSH)
        atomic_store(&cluster->home.view.has_strays, true);
}

/* ---- orphans.c ---- */
void home_orphans_keep(struct home_shard *own, uint64_t next_group); /* before a copy; needs the lock */

/* ---- settings.c ---- */
void home_settings_close(struct home_work *work);
/* CONFIG SET. False: `error` says why the patterns cannot change now. The request is made on shard 0. */
bool home_settings_allow(const struct node *node, struct slice text, char *error, size_t error_len);
void home_settings_request(struct shard *shard, struct slice text);
bool home_settings_open(struct home_shared *shared, const struct config *config); /* false: no memory */
void home_settings_begin_term(struct home_shard *own); /* these two need the lock */
void home_settings_changed(struct home_shard *own);

#endif
