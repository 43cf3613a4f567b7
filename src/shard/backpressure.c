/* See backpressure.h. */
#include "shard/backpressure.h"

#include "shard/internal.h"

#define RETRY_LEAST_US 100
#define RETRY_MOST_US  2000
#define RETRY_DIVISOR  8 /* of the time for which a queue has been full */

static const unsigned inputs_of[QUEUE_COUNT] = {
    [QUEUE_WAL] = ADDS_CHANGES,
    [QUEUE_REPLICAS] = ADDS_CHANGES | ADDS_MESSAGES,
    [QUEUE_FRAMES] = ADDS_CHANGES | ADDS_MESSAGES,
    [QUEUE_HOME_LOG] = ADDS_CHANGES | ADDS_MESSAGES,
    [QUEUE_EVICTION] = ADDS_MEMORY | ADDS_MESSAGES,
    [QUEUE_PAGES] = ADDS_MEMORY,
};

void backpressure_raise(struct shard *shard, enum change_queue queue)
{
    if (!shard->full_queues) shard->full_since_us = shard->now_monotonic_us;
    shard->full_queues |= (uint8_t)(1U << queue);
}

/* The oldest waiter was running when the queue filled up, and could fill it again. So it goes last. */
static void wake_waiters(struct shard *shard)
{
    struct session *oldest = shard_take_list(&shard->queue_waiters);
    if (!oldest) return;
    for (struct session *s = oldest->wait_next, *next; s; s = next) {
        next = s->wait_next;
        shard_wake(shard, s);
    }
    shard_wake(shard, oldest);
}

void backpressure_set(struct shard *shard, enum change_queue queue, enum queue_level level)
{
    const uint8_t bit = (uint8_t)(1U << queue);
    if (LIKELY(level == QUEUE_HAS_ROOM && !(shard->full_queues & bit))) return;
    shard->overfull_queues =
        (uint8_t)((shard->overfull_queues & ~bit) | (level == QUEUE_STOPS_ALL ? bit : 0));
    if (level != QUEUE_HAS_ROOM) {
        backpressure_raise(shard, queue);
        return;
    }
    shard->full_queues &= (uint8_t)~bit;
    wake_waiters(shard);
}

bool backpressure_has_waiters(const struct shard *shard)
{
    return shard->queue_waiters != NULL;
}

enum change_queue backpressure_find(const struct shard *shard, unsigned inputs)
{
    if (shard->misconf) inputs &= ~(unsigned)ADDS_CHANGES; /* writes are refused instead */
    for (unsigned left = shard->full_queues; left; left &= left - 1)
        if (inputs_of[__builtin_ctz(left)] & inputs) return (enum change_queue)__builtin_ctz(left);
    return QUEUE_COUNT;
}

bool backpressure_delay(struct shard *shard, struct session *session, unsigned inputs)
{
    const enum change_queue queue = backpressure_find(shard, inputs);
    if (queue == QUEUE_COUNT) return false;
    shard_wait_in(&shard->queue_waiters, session,
                  queue == QUEUE_EVICTION ? SESSION_WAITS_EVICTION : SESSION_WAITS_BACKLOG);
    return true;
}

bool backpressure_stops_replication(const struct shard *shard)
{
    return UNLIKELY(shard->overfull_queues != 0);
}

/* Eviction is the shard's own work, so there is nothing to sleep for. */
int64_t backpressure_retry_us(const struct shard *shard)
{
    return shard->overfull_queues & ~(1U << QUEUE_EVICTION) ? backpressure_poll_us(shard) : SERVICE_AT_ONCE;
}

int64_t backpressure_poll_us(const struct shard *shard)
{
    const int64_t wait_us = (shard->now_monotonic_us - shard->full_since_us) / RETRY_DIVISOR;
    if (wait_us < RETRY_LEAST_US) return shard->now_monotonic_us + RETRY_LEAST_US;
    return shard->now_monotonic_us + (wait_us < RETRY_MOST_US ? wait_us : RETRY_MOST_US);
}
