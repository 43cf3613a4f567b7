/* The shards' part of home keys (cluster/home/home.h).
 *
 * At the home, any shard adds its operations to the log (log.h) and holds replies back (service.c). Shard 0
 * carries out the cluster thread's letters: it applies entries and opens and closes terms (apply.c), and
 * makes copies (copy.c). */
#ifndef WEFT_CLUSTER_HOME_SHARD_SERVICE_H
#define WEFT_CLUSTER_HOME_SHARD_SERVICE_H

#include "cluster/home/shard/log.h"
#include "cluster/shard/peers.h"

extern const struct service home_service;

struct home_copy;
struct home_moves;

/* Of whoever holds HOME_PARTITION. */
struct home_work {
    struct home_log log; /* under the store's `lock` instead */
    struct buffer head;
    bool is_broken;  /* until a copy begins */
    uint64_t states; /* counts the entries that were given to the WAL */
    struct home_copy *copies;
    struct home_image relogged; /* home_copy_to_wal() */
    struct home_moves *moves;   /* shard 0's, even without the lock */
};

struct home_suspended {
    struct home_suspended *next;
    const struct session_unit *unit;
    struct home_operation operation;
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
    struct home_operation operation;
    struct home_suspended *suspended;
    bool owes_flush;
    int64_t flush_us; /* when it tries again, if the lock was busy */
    /* replies */
    bool holds_replies, awaits_report;
    uint32_t commit_round;
    bool wakes_cluster, wakes_shards;
    bool has_log_news;         /* a short iteration of the cluster's loop is enough for it */
    struct home_logged logged; /* in this iteration, without its epoch */
    int64_t stop_us, handover_ends_us;
    /* shard 0 */
    struct letter *first, *last; /* that it has taken from the inbox */
    int64_t due_us;
    int64_t blocked_since_us; /* the lock has been busy since then; or 0 */
    struct bitmap256 unswept; /* the siblings that the first letter has yet to open or close */
    size_t published_bytes;   /* of the first letter's events */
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
struct watermark home_newest_commit(const struct shard *shard);
/* The shard looks at its held replies again after the next commit that this node learns of. */
void home_await_commit(struct shard *shard);
/* For WAIT: the other nodes that have the home log up to this index. None, unless this node is the home. */
uint64_t home_nodes_with(const struct shard *shard, uint64_t index);
/* Does the WAL have all operations that have ended? The shard holds no partition. False: ask again. */
bool home_is_logged(struct shard *shard);
/* The rest needs the lock of HOME_PARTITION, as does what follows in this file. */
/* The store has changed as this dotted record says, which goes to the WAL. */
void home_log_change(struct home_shard *own, enum dotted_op op, struct slice payload);
void home_break(struct home_shard *own); /* the keys no longer match the mark */

/* ---- locks.c ---- */
bool home_lock(struct home_shard *own); /* HOME_PARTITION. False: it is busy */
void home_unlock(struct home_shard *own);
struct partition *home_lock_sibling(struct home_shard *own, unsigned id); /* NULL: it is busy */
void home_unlock_sibling(struct home_shard *own, unsigned id);
bool home_lock_siblings(struct home_shard *own, struct bitmap256 wanted); /* all or none */
void home_unlock_siblings(struct home_shard *own, struct bitmap256 held);

/* ---- apply.c ---- */
void home_apply_some(struct home_shard *own);   /* on shard 0 */
void home_publish_load(struct home_shard *own); /* the store's load record has changed; shard 0 */

/* ---- copy.c; these need the lock ---- */
void home_copy_begin(struct home_shard *own, const struct home_letter *order); /* also of a patch */
void home_copy_cancel(struct home_work *work, uint64_t nodes);
bool home_copy_some(struct home_shard *own);   /* true: it could go on at once */
bool home_copy_to_wal(struct home_shard *own); /* all keys, as one switch. False: call it again */

/* ---- report.c: what the cluster thread needs to know of the shards and the WAL ---- */
void home_report_start(struct node *node, const struct config *config); /* at start-up */
void home_report_settings(struct home_shard *own);                      /* on shard 0 */
void home_report_stop(struct home_shard *own);                          /* on shard 0, in each iteration */
void home_report_memory(struct home_shard *own);                        /* on shard 0, now and then */
void home_report_logged(struct home_shard *own); /* at the end of an iteration that has logged entries */

/* ---- events.c ---- */
void home_events_record(const struct entry *entry, uint32_t event_class, const char *event);
bool home_events_defer_message(struct command_context *ctx, enum topic_kind kind); /* service.defer_message */
void home_events_mark_messages(const struct home_shard *own, struct buffer *events); /* HOME_HAS_MESSAGES */
/* HOME_EVENTS. False: a lock is busy, and the next call goes on from there. */
bool home_events_publish(struct home_shard *own, const struct home_letter *letter);

/* ---- noloop.c ---- */
/* Of the record that the operation has just got. */
void home_noloop_note(struct home_shard *own, size_t offset);
/* Of its records in the entry. */
void home_noloop_write_events(struct home_operation *operation, size_t offset);
/* Applies an entry's records. False: the store has only a part of them. */
bool home_noloop_apply(const struct home_shard *own, const struct home_share *share, struct slice records,
                       struct slice events);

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
/* Before a copy, of which `next` has the group and its voters. All are locked. */
void home_orphans_keep(struct home_shard *own, const struct home_mark *next);

/* ---- settings.c ---- */
void home_settings_close(struct home_work *work);
/* CONFIG SET. False: `error` says why the patterns cannot change now. The request is made on shard 0. */
bool home_settings_allow(const struct node *node, struct slice text, char *error, size_t error_len);
void home_settings_request(struct shard *shard, struct slice text);
bool home_settings_open(struct home_shared *shared, const struct config *config); /* false: no memory */
void home_settings_begin_term(struct home_shard *own); /* makes the term's first entry */
void home_settings_changed(struct home_shard *own);
void home_settings_allow_eviction(struct home_shard *own); /* as the patterns and the store's state say */

#endif
