/* How batches of forwarded commands and of their replies (forward/forward.h) use the links.
 *
 *     shard ─▶ `outgoing` ─▶ cluster thread ─▶ link ─▶ cluster thread ─▶ a shard's inbox
 *
 * Requests, replies and sources name their *session*, which outlives a short reset of the link (resume.h).
 * Any other batch names its link. A batch is dropped if that has ended. So between two shards, batches arrive
 * in order and at most once, and `sessions` and `links` tell of every loss. The exception is a *large* batch,
 * which later batches may pass unless they are large too.
 *
 * The first byte of a batch is its *lane*: the index of the shard whose clients it concerns. */
#ifndef WEFT_CLUSTER_TRANSIT_H
#define WEFT_CLUSTER_TRANSIT_H

#include <stdlib.h>

#include "base/inbox.h"
#include "cluster/link/message.h"
#include "script/sources.h"

#define TRANSIT_LANES           64
#define TRANSIT_CONGESTED_BYTES (4 << 20)
#define TRANSIT_PAUSE_US        4000000     /* without a tick: peers may have given up on their links */
#define TRANSIT_UNMERGED_BYTES  (256 << 20) /* of sources: beyond it, their link is closed */

struct transit_batch {
    struct letter letter;
    unsigned node;    /* at the other end */
    uint64_t link;    /* the ID of that, or of its session */
    uint8_t *message; /* malloc'ed: a whole message, with its head */
    size_t len;
    bool is_large;
    bool is_copy; /* of a request, for a shard that is not its taker */
    /* By the sender's monotonic clock. If it was sent earlier, a silence of the link has held it up. */
    int64_t overdue_before_ms;
    int64_t late_us; /* monotonic: from then on its causes have held it up; or 0 */
};

/* Function libraries and scripts (shard/sources.c). */
struct transit_sources {
    struct inbox inbox;             /* to shard 0 */
    _Atomic int64_t unmerged_bytes; /* requests wait while there are any */
    _Atomic uint64_t epoch;         /* of the WAL, with which those that are merged are durable */
    _Atomic bool is_behind;         /* some are still to be sent */
    _Atomic uint32_t new_links;
    _Atomic uint32_t served_links; /* `new_links` when shard 0 last sent */
    /* Of whoever holds all partitions. */
    struct transit_source_peer {
        uint64_t link, sent_ids[SOURCE_KINDS];
    } peers[ORIGIN_NODES];
};

/* Messages of one kind, for shard 0. */
struct transit_mail {
    struct inbox inbox;
    _Atomic int64_t bytes; /* beyond TRANSIT_UNMERGED_BYTES, the next one closes its link */
};

struct transit {
    /* From the shards. */
    alignas(64) struct inbox outgoing;
    _Atomic int64_t unsent_bytes[ORIGIN_NODES], unsent_large_bytes[ORIGIN_NODES];
    _Atomic uint64_t broken; /* node IDs: a batch was malformed or is lost, so the session has to end */
    _Atomic uint64_t last_client_id;
    _Atomic uint64_t sent_commands, served_commands, failed_commands, resumptions;
    /* Read in every iteration, and seldom written. */
    alignas(64) _Atomic uint32_t link_changes;
    _Atomic uint32_t takers;              /* the first so many shards take requests */
    _Atomic uint32_t clients;             /* that have forwarding state, without proxies */
    _Atomic bool has_redirect_targets;    /* a peer has ever redirected invalidations to a client here */
    _Atomic uint64_t links[ORIGIN_NODES]; /* 0: there is none */
    _Atomic uint64_t sessions[ORIGIN_NODES], open_sessions[ORIGIN_NODES]; /* 0 also while it is suspended */
    _Atomic bool is_silent[ORIGIN_NODES];  /* an offer to it has lapsed, and it has accepted none since */
    _Atomic int64_t ticked_us;             /* the cluster thread's last tick; monotonic */
    _Atomic int64_t lacks_causes_until_us; /* monotonic: causal order holds up commands on home keys */
    struct {
        alignas(64) struct inbox inbox;
    } shards[TRANSIT_LANES];
    struct transit_sources sources;
    struct inbox moves; /* LINK_MOVE, to shard 0 */
    struct transit_mail settings, backups, load_keys;
};

/* The shard that runs the requests of one lane of a node. */
static inline unsigned transit_taker(const struct transit *transit, unsigned node, unsigned lane)
{
    const uint32_t takers = atomic_load(&transit->takers);
    return takers ? (node + lane) % takers : 0;
}

/* The process has just resumed from a long pause, and its links are about to close. Their requests must not
 * run: the clients have been told that they failed, and may have written newer values elsewhere. */
static inline bool transit_was_paused(const struct transit *transit, int64_t now_us)
{
    return now_us - atomic_load(&transit->ticked_us) > TRANSIT_PAUSE_US;
}

static inline enum link_message transit_batch_kind(const struct transit_batch *batch)
{
    return batch->message[offsetof(struct message_head, kind)];
}

static inline unsigned transit_batch_lane(const struct transit_batch *batch)
{
    return batch->message[sizeof(struct message_head)];
}

static inline _Atomic int64_t *transit_unsent_bytes(struct transit *transit,
                                                    const struct transit_batch *batch)
{
    return &(batch->is_large ? transit->unsent_large_bytes : transit->unsent_bytes)[batch->node];
}

static inline void transit_batch_free(struct transit_batch *batch)
{
    free(batch->message);
    free(batch);
}

/* These take the memory of a whole message, and wake nobody. NULL or false: it has failed, or there is no
 * memory. */
struct transit_batch *transit_batch_create(unsigned node, uint64_t link, struct buffer *message);
bool transit_send(struct transit *transit, unsigned node, uint64_t link, struct buffer *message);
bool transit_send_large(struct transit *transit, unsigned node, uint64_t link, struct buffer *message);

/* Passes each batch to `read`, with the body that follows its lane. A reader that fails closes the link. */
void transit_read_mail(struct transit *transit, struct transit_mail *mail,
                       void (*read)(void *context, const struct transit_batch *batch, struct reader *body),
                       void *context);

/* ---- the cluster thread (transit_out.c) ---- */

struct cluster_link;
struct cluster_thread;

bool transit_uses(const struct cluster_link *link); /* of the links to its node */
/* A batch of the session has come over such a link. Returns the session's ID, or 0 if it is too early. */
uint64_t transit_count_batch(struct cluster_link *link, bool is_large, size_t len);
void transit_note_use(struct cluster_thread *t); /* from now on, all shards are told of links that change */
/* Ends its session if that is suspended, or will be before the peer has confirmed what was sent so far. */
void transit_give_up(struct cluster_thread *t, unsigned node);
uint64_t transit_suspended_nodes(const struct cluster_thread *t);
/* A node may not notice a reset. So a greeting names the last link that its sender has lost. */
void transit_greet(struct cluster_link *link);
void transit_close_lost_link(const struct cluster_link *link); /* once that greeting is proved */
size_t transit_kept_bytes(const struct cluster_thread *t);

#endif
