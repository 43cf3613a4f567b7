/* Makes room for a large frame before it arrives, on a node that evicts.
 *
 * A frame's head tells its length. The cluster thread then has the sender hold the rest, and begins a round.
 * Shard 0 claims memory for the frame and for what applying it takes (shard/headroom.h), and ends the round,
 * also if it cannot free enough: a frame is never refused. The claim lasts until the frame has arrived.
 *
 * Tests: test/blackbox/memory/large_keys_test.py. */
#ifndef WEFT_CLUSTER_STREAM_ARRIVALS_H
#define WEFT_CLUSTER_STREAM_ARRIVALS_H

#include <stdint.h>

struct cluster_link;
struct cluster_thread;

struct arrivals {
    _Atomic uint64_t bytes; /* of the large frames that have begun to arrive; set before `round` */
    _Atomic uint32_t round, ended_round;
};

/* On the cluster thread. */
void arrivals_step(struct cluster_thread *t);
bool arrivals_holds(const struct cluster_link *link);

#endif
