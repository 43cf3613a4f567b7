/* Fences keep a connection's pub/sub messages in order on a member that was out of reach when the connection
 * switched between the home log and its node's frames (forward/messages.c).
 *
 *     logged ... index ─┃─ streamed ... position ─┃─ logged
 *
 *  - A node that has not delivered the log up to `index` drops the origin's streamed messages.
 *  - A node that lacks streamed messages up to `position` holds back the logged ones. If those that it lacks
 *    do not come soon, it gives them up.
 *
 * A node that drops or gives up messages closes its subscribers (missed.h). Each origin has one fence, which
 * covers all its connections. Every node sends the fences that it knows ahead of all requests, entries and
 * frames. So a fence arrives before the messages behind it, whichever nodes pass them on.
 *
 *     LINK_FENCE   alias | serial | index | position
 *
 * The cluster thread only. Tests: test/blackbox/home/home_listeners_test.py, sim/apps/messages.c. */
#ifndef WEFT_CLUSTER_STREAM_FENCES_H
#define WEFT_CLUSTER_STREAM_FENCES_H

#include <stdint.h>

struct cluster_thread;
struct replog;

struct fence {
    uint64_t serial; /* the origin raises it with each change; 0: there is no fence */
    uint64_t index, position;
    /* The rest is local. */
    uint64_t given_up; /* no streamed message up to this position is delivered any more */
    uint64_t version;  /* each link remembers the last that it has sent */
    int64_t learnt_us; /* monotonic */
};

/* Would the messages of a frame that arrives now be out of order? */
bool fences_bar_frame(const struct cluster_thread *t, const struct replog *log, uint64_t position);
/* Must logged messages wait for streamed ones? */
bool fences_hold_log(const struct cluster_thread *t);

#endif
