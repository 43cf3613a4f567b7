/* Pub/sub messages that this node has missed. A subscriber gets every message or is disconnected.
 *
 * A repair brings the changes of frames that never arrive, but not their messages. So a node passes over a
 * part of an origin's stream only with evidence that nothing was published there. Otherwise it closes its
 * subscribers, before any later message is delivered.
 *
 *     frames that the sender lacks or skips    LINK_GAP names the last message among them
 *     frames that are history (follow.c),      their messages are known
 *       that a fence bars (fences.h),
 *       or that a causal node drops
 *     the last frames of an origin that        it has named its last message in LINK_PUBLISHED, which
 *       is out of reach                          overtakes frames, or other peers do
 *
 * A message from before this process started concerns none of its subscribers. Its age tells that, so wall
 * clocks play no part.
 *
 *     LINK_PUBLISHED   alias | position of the last frame with messages | its age in microseconds, at least
 *
 * The cluster thread only. Tests: test/blackbox/cluster/subscribers_test.py, the simulator's oracle
 * `listen`. */
#ifndef WEFT_CLUSTER_STREAM_MISSED_H
#define WEFT_CLUSTER_STREAM_MISSED_H

#include <stdint.h>

struct cluster_link;
struct cluster_thread;
struct replog;

/* Positions of an origin's frames that have messages, or may have. 0: there is none. */
struct origin_messages {
    uint64_t newest;   /* that this node has heard of */
    int64_t newest_us; /* monotonic: it was published no later */
    uint64_t absent;   /* the newest one up to `received` that is not in the log */
    uint64_t settled;  /* no present subscriber is owed a message up to here */
    uint64_t told;     /* `newest`, when the peers were last told */
    uint64_t version;  /* of that news; each link remembers the last that it has sent */
    int64_t active_us; /* when the origin was last in reach, or its log advanced */
};

void missed_note_message(const struct cluster_thread *t, struct replog *log, uint64_t position);
/* The frame at this position has left the log, or will never be in it. */
void missed_note_absent(const struct cluster_thread *t, struct replog *log, uint64_t position);
/* No frame after the returned position and up to `position` has a message. */
uint64_t missed_last_message(const struct replog *log, uint64_t position);

/* The messages of this frame, and perhaps of earlier ones, are not delivered here. */
void missed_messages(struct cluster_thread *t, struct replog *log, uint64_t position);
/* Call it before `received` passes over frames. `last_message` is as from missed_last_message(). */
void missed_frames(struct cluster_thread *t, struct replog *log, uint64_t last_message);
/* The same for frames that will arrive as history, as far as their messages are known already. */
void missed_history(struct cluster_thread *t, struct replog *log, uint64_t position);

void missed_send_newest(struct cluster_link *link, const struct replog *log); /* LINK_PUBLISHED */

#endif
