/* One end of a *session*: the batches between two processes (transit.h), which outlive a reset of their link.
 *
 * Both ends count the batches of each channel, and the sender keeps them until they are acknowledged. On a
 * new link each end first states its position. If those fit together, each sends what the other lacks, so no
 * batch is lost or taken twice. Otherwise both begin a new session.
 *
 *     LINK_RESUME    token u64, or 0 without a session | for each channel: received | forgotten
 *                    | the sender's monotonic time in ms
 *     LINK_RECEIVED  for each channel: received
 *
 * Pure; one thread. Tests: test/unit/cluster/resume_test.c, test/blackbox/cluster/link_resets_test.py. */
#ifndef WEFT_CLUSTER_RESUME_H
#define WEFT_CLUSTER_RESUME_H

#include "cluster/transit.h"

#define RESUME_CHANNELS 2 /* by transit_batch.is_large */

struct batch_queue {
    struct letter *first, *last;
};

void batch_queue_add(struct batch_queue *queue, struct transit_batch *batch);
struct transit_batch *batch_queue_take(struct batch_queue *queue); /* NULL: it is empty */

struct resume_position {
    uint64_t token; /* names the session at both ends */
    uint64_t received[RESUME_CHANNELS];
    uint64_t forgotten[RESUME_CHANNELS]; /* so many of the batches that it has sent cannot be sent again */
};

/* All zeros: there is no session. */
struct resume {
    struct resume_position own;
    uint64_t sent[RESUME_CHANNELS];
    struct batch_queue kept[RESUME_CHANNELS];
    size_t kept_bytes;
};

/* Takes a batch that has just been sent. Beyond `budget_bytes`, the oldest of its channel are forgotten. */
void resume_keep(struct resume *resume, struct transit_batch *batch, size_t budget_bytes);
/* False: the peer claims more than was sent. */
bool resume_acknowledge(struct resume *resume, const uint64_t received[RESUME_CHANNELS]);
/* Both ends come to the same result. */
bool resume_fits(const struct resume_position *own, const struct resume_position *theirs);
/* Returns the kept batches of a channel, which then count as not sent. */
struct batch_queue resume_rewind(struct resume *resume, unsigned channel);
void resume_end(struct resume *resume);

#endif
