/* Stops reading from a client whose input would only pile up. TCP then slows the client down.
 *
 * That is so while its command waits. A request that outgrows the memory which needs no claim (shard/claim.h)
 * waits too, in a cache, so that keys are evicted before the rest of it arrives.
 *
 * Invariant: input is never paused in a wait that needs the client to read, since it may do that only once it
 * has sent everything.
 *
 * Tests: test/blackbox/memory/backpressure_test.py, test/blackbox/memory/large_keys_test.py. */
#ifndef WEFT_SHARD_CLIENTS_INPUT_FLOW_H
#define WEFT_SHARD_CLIENTS_INPUT_FLOW_H

#include "session/session.h"
#include "types/limits.h"

#define INPUT_AHEAD_BYTES (LIMIT(piece_bytes) / 8) /* with WAIT_READS_LITTLE */

static inline bool input_flow_concerns(const struct session *session)
{
    return session->is_input_paused || session->tail_capacity > INPUT_AHEAD_BYTES;
}

void input_flow_regulate(struct session *session); /* its input has grown, or its wait has changed */
/* The same after its turn, when it may also begin to wait for room. */
void input_flow_review(struct shard *shard, struct session *session);
/* In each iteration while shard->input_claim waits. No partition is locked. */
void input_flow_step(struct shard *shard);

#endif
