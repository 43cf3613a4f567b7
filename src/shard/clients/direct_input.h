/* Reads the rest of a large argument from the socket straight into the session's input buffer.
 *
 * That saves the copy out of io's receive buffers. And since one client's request is completed and run before
 * the next one's is read, they all reuse one allocation, which stays in the CPU's caches.
 *
 * Tests: test/blackbox/clients/large_values_test.py, the simulator. */
#ifndef WEFT_SHARD_CLIENTS_DIRECT_INPUT_H
#define WEFT_SHARD_CLIENTS_DIRECT_INPUT_H

#include "session/session.h"

/* `received`: the bytes that are there of the request at which the session's parser has stopped. */
static inline bool direct_input_pays(const struct session *session, size_t received)
{
    return session->parser.need > received + LIMIT(piece_bytes) / 16;
}

/* Between two rounds, for a session in the ready list. Moves its input to its tail, and appends at most `max`
 * bytes. Returns how many. May close the session, like any other input. */
size_t direct_input_read(struct shard *shard, struct session *session, size_t max);

#endif
