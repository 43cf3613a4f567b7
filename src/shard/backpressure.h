/* Backpressure: while a queue of changes is over its bound, whatever would add to it waits.
 *
 * The owner of a queue reports its level in every iteration. It also reports at once when an operation has
 * filled it, since one iteration may run a long pipeline. backpressure.c says which commands each queue
 * holds up. They wait before they take locks, and their clients are read only a little further
 * (clients/input_flow.c).
 *
 * Tests: test/blackbox/memory/backpressure_test.py, test/unit/server/service_test.c. */
#ifndef WEFT_SHARD_BACKPRESSURE_H
#define WEFT_SHARD_BACKPRESSURE_H

#include "shard/shard.h"

enum change_queue {
    QUEUE_WAL,
    QUEUE_REPLICAS, /* the stream for Redis replicas, on its way to the backlog or its file */
    QUEUE_FRAMES,   /* a member's changes and messages, until the cluster thread has made frames of them */
    QUEUE_HOME_LOG, /* the home's entries, until that thread has taken them */
    QUEUE_EVICTION, /* memory above maxmemory */
    QUEUE_PAGES,    /* freed pages, until the helper thread has returned them to the kernel */
    QUEUE_COUNT
};

/* What a command may add to the queues. */
enum queue_input {
    ADDS_CHANGES = 1 << 0,
    ADDS_MESSAGES = 1 << 1,
    ADDS_MEMORY = 1 << 2,
};

enum queue_level {
    QUEUE_HAS_ROOM,
    QUEUE_STOPS_CLIENTS,
    QUEUE_STOPS_ALL, /* the writes of peers and of a primary wait too */
};

/* Not during a round of commands, since it may wake sessions. */
void backpressure_set(struct shard *shard, enum change_queue queue, enum queue_level level);
/* To QUEUE_STOPS_CLIENTS at least, at any time. So clients cannot starve replication. */
void backpressure_raise(struct shard *shard, enum change_queue queue);

bool backpressure_has_waiters(const struct shard *shard);
/* The first full queue that takes one of these inputs, or QUEUE_COUNT. */
enum change_queue backpressure_find(const struct shard *shard, unsigned inputs);
/* True: there is such a queue, and the session waits for it. */
bool backpressure_delay(struct shard *shard, struct session *session, unsigned inputs);

static inline bool backpressure_stops_writes(const struct shard *shard)
{
    return backpressure_find(shard, ADDS_CHANGES) != QUEUE_COUNT;
}

/* Work that keeps locks across iterations should go on all the same: eviction may need those partitions. */
bool backpressure_stops_replication(const struct shard *shard);
/* Monotonic deadlines: for such work that is left over, and for the next look at full queues. */
int64_t backpressure_retry_us(const struct shard *shard);
int64_t backpressure_poll_us(const struct shard *shard);

#endif
