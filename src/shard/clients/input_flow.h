/* Stops reading from a client whose input would only pile up. TCP then slows the client down.
 *
 * That is so while its command waits for a full queue (shard/backpressure.h) or for another node. It is also
 * so when a request outgrows the memory that needs no claim (shard/claim.h): the node evicts for it before the
 * rest arrives. Other waits keep reading, to notice that the client has left.
 *
 * Invariant: input is never paused in a wait that needs the client to read, since it may do that only once it
 * has sent everything.
 *
 * Tests: test/blackbox/memory/backpressure_test.py, test/blackbox/memory/large_keys_test.py. */
#ifndef WEFT_SHARD_CLIENTS_INPUT_FLOW_H
#define WEFT_SHARD_CLIENTS_INPUT_FLOW_H

#include "session/session.h"
#include "types/limits.h"

#define INPUT_AHEAD_BYTES (LIMIT(piece_bytes) / 8)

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
