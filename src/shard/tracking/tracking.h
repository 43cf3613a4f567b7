/* Client-side caching: which clients have read which keys, and the invalidations that they get.
 *
 *     a read ─────▶ table.c: key ▶ readers ──┐
 *     a change ──┬───────────▲               ├─▶ queue.c: the session's queue ─▶ its output
 *                └▶ broadcast.c: prefixes ───┤
 *                                            └─▶ service.invalidate_remote, for another node's client
 *
 * Keys are tracked by name, whatever their database. A reader is invalidated once for a key, and is then
 * forgotten until it reads the key again. An invalidation too many is harmless, so whenever a bound is
 * reached or memory runs out, readers are invalidated early.
 *
 * Invariants
 *  C1 A read is noted while its partition is locked, so every later change finds the reader.
 *  C2 A queue is written to the output only between two whole replies, and never while a reply that shows
 *     older data is still to come. So no invalidation overtakes the reply that it concerns.
 *  C3 The queue belongs to the session, not to a shard, so a session that moves loses nothing.
 *  C4 An invalidation is queued before the reply to the write is sent.
 *
 * All functions run on a shard's thread.
 * Tests: test/blackbox/clients/tracking_test.py, test/scripts/tracking.script, and sim/apps/caching/. */
#ifndef WEFT_SHARD_TRACKING_TRACKING_H
#define WEFT_SHARD_TRACKING_TRACKING_H

#include "io/mutex.h"
#include "session/session.h"
#include "shard/shard.h"

/* A reader is a client ID, with the ID of the client's node above it. This node is 0. */
#define TRACKING_NODE_SHIFT 56
#define TRACKING_ID_MAX     ((UINT64_C(1) << TRACKING_NODE_SHIFT) - 1)
#define TRACKING_EVERYONE   0 /* as a client ID: all tracking clients of a node */
/* The same, for a flush that found no keys. Nodes of link protocol 12 ignore it, as an unknown client. */
#define TRACKING_EVERYONE_AT_ONCE (TRACKING_ID_MAX - 1)

static inline uint64_t tracking_reader(unsigned node, uint64_t client_id)
{
    return (uint64_t)node << TRACKING_NODE_SHIFT | client_id;
}

/* Are the keys that the session's current command reads to be remembered? */
static inline bool tracking_notes_reads(const struct session *session)
{
    const unsigned mode = session->tracking_mode;
    if (!mode || mode & TRACKING_BCAST) return false;
    if (mode & TRACKING_OPTIN) return session->tracking.has_caching;
    return !(mode & TRACKING_OPTOUT && session->tracking.has_caching);
}

/* Tells a reader that a key has changed. `key` NULL: any key may have. */
void tracking_invalidate(struct shard *shard, uint64_t reader, const struct slice *key);
/* Any key of the partition may have changed, or will change unnoticed. It need not be locked. */
void tracking_invalidate_partition(struct shard *shard, unsigned partition);
/* Around a change of whole databases, with all partitions locked: each tracking client gets one flush
 * invalidation instead of those for single keys. `shard` may be NULL. */
void tracking_begin_flush(struct shard *shard);
void tracking_end_flush(struct shard *shard);
void tracking_end_empty_flush(struct shard *shard); /* instead, if there were no keys */

void tracking_turn_off(struct shard *shard, struct session *session);
/* Has this client of the shard a BCAST prefix that a home key may have? */
bool tracking_broadcasts_home_keys(const struct shard *shard, const struct session *session);

/* ---- REDIRECT between nodes. A link is a number that changes when messages may have been lost ---- */

enum invalidation_kind {
    INVALIDATE_KEY,   /* its name */
    INVALIDATE_BATCH, /* a RESP array of names, for a BCAST client */
    INVALIDATE_ALL,
};

struct tracking_message {
    unsigned node;            /* the other one */
    uint64_t link;            /* to it; 0: any */
    uint64_t tracker, target; /* client IDs */
    bool is_returned;         /* it only tells the tracking client that the target has gone */
    enum invalidation_kind kind;
    struct slice bytes;
};

/* Lets the clients of `node` redirect to a client of this node. False: there is none, or no memory. */
bool tracking_accept_redirect(struct shard *shard, uint64_t target, unsigned node, uint64_t link);
void tracking_take_message(struct shard *shard, const struct tracking_message *message);
/* Has a link closed over which clients redirect to this one? `links`: the current ones, by node. */
bool tracking_has_lost_tracker(const struct shard *shard, const struct session *session,
                               const _Atomic uint64_t *links);

/* ---- for the shard's core ---- */

struct tracked_key;

/* A shard's sessions that have a queue. Any shard adds at the front, and only the owner removes. */
struct tracking_pending {
    struct io_mutex lock;
    _Atomic(struct session *) first;
};

struct tracking_shard {
    struct tracking_pending *pending;
    bool is_due; /* tracking_step() has work, so the shard must not sleep */
    bool is_flushing;
    bool has_changed_all;   /* a whole partition, for BCAST clients */
    uint64_t silent_reader; /* its own command runs, and it has NOLOOP; or 0 */
    struct buffer changes;  /* of this iteration, for BCAST clients */
    struct tracked_key *discarded;
    uint8_t evict_cursor;
};

bool tracking_create(struct node *node); /* false: no memory */
void tracking_destroy(struct node *node);
void tracking_start(struct shard *shard);
void tracking_stop(struct shard *shard);
void tracking_configure(struct shard *shard);
/* Between commands: sends broadcasts, empties queues, and does a slice of background work. */
void tracking_step(struct shard *shard);
static inline bool tracking_has_work(const struct tracking_shard *own)
{
    return own->is_due || atomic_load_explicit(&own->pending->first, memory_order_relaxed);
}

/* A session with an ID has come to this shard; leaves it; is destroyed next. */
void tracking_session_arrives(struct shard *shard, struct session *session);
void tracking_session_leaves(struct shard *shard, struct session *session);
void tracking_session_ends(struct shard *shard, struct session *session);

/* These are for sessions with a tracking_mode. */
void tracking_before_handler(struct shard *shard, const struct session *session);
void tracking_after_handler(struct shard *shard, const struct session *session,
                            const struct command_context *ctx);
/* A command has its reply. `is_late`: it was made after a wait, or elsewhere, so no read was noted, and a
 * broadcast may have overtaken it. `command` is NULL if it was unknown. */
void tracking_after_command(struct shard *shard, struct session *session, const struct command *command,
                            const struct slice *argv, int argc, bool is_late);
void tracking_deliver(struct shard *shard, struct session *session); /* it is between two commands */

#endif
