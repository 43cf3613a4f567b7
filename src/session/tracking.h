/* A session's part of client-side caching (shard/tracking/tracking.h). */
#ifndef WEFT_SESSION_TRACKING_H
#define WEFT_SESSION_TRACKING_H

#include <stdatomic.h>
#include <stdint.h>

#include "base/buffer.h"

/* The options of CLIENT TRACKING ON, in session->tracking_mode. 0: tracking is off. */
enum tracking_mode {
    TRACKING_ON = 1 << 0,
    TRACKING_BCAST = 1 << 1,
    TRACKING_OPTIN = 1 << 2,
    TRACKING_OPTOUT = 1 << 3,
    TRACKING_NOLOOP = 1 << 4,
};

/* Invalidations that wait to be written to a session's output. */
struct tracking_queue {
    struct buffer items;
    size_t last_at;      /* where the newest item begins */
    bool has_overflowed; /* items were dropped, so the client has to flush its cache */
    bool has_lost_target;
};

struct session_tracking {
    /* Only its shard uses these. */
    uint64_t reader;        /* its name in the table of keys; a proxy has that of its client */
    bool has_caching;       /* CLIENT CACHING applies to the next command or transaction */
    bool is_broken;         /* its REDIRECT target has gone */
    struct buffer prefixes; /* pointers to struct tracking_prefix, sorted */
    uint64_t prefix_bytes;
    /* Any shard uses the rest, and tracking_mode, under the directory's lock for this session. */
    uint64_t redirect;      /* a client ID, or 0 */
    uint64_t redirect_link; /* to the node of that client; 0: it is on this one */
    /* By node: the link over which its clients redirect to this session, or 0. malloc'ed, or NULL, which
     * may be tested without the lock. */
    _Atomic(uint64_t *) tracker_links;
    struct session *directory_next;
    struct session *pending_next, *pending_previous; /* in its shard's list of sessions with a queue */
    struct tracking_queue queue;
    _Atomic bool has_queued;
    bool is_moving;
    uint16_t shard;
};

#endif
