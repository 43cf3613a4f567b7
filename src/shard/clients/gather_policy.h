/* How many shards should serve clients: as few as the load needs. A pure function of what the shards report.
 *
 * Fewer shards find more requests in each iteration, wake up less often, and leave CPUs to other processes.
 *
 *   more    at once, twice as many, when one is nearly saturated and has clients to share
 *   fewer   by one, when the others could do its work and be less than half busy, for a second
 *   fewer   by one, when they wait for CPUs more than they gain from them. It then waits before it
 *           tries more again, longer each time
 *
 * Tests: test/unit/server/gather_policy_test.c. */
#ifndef WEFT_SHARD_CLIENTS_GATHER_POLICY_H
#define WEFT_SHARD_CLIENTS_GATHER_POLICY_H

#include <stdint.h>

/* Of one shard since its last report, in thousandths of that time. */
struct gather_load {
    uint16_t busy;
    uint16_t waited; /* for a CPU */
    uint32_t clients;
};

/* All zeros at first. Times are monotonic. */
struct gather_policy {
    int64_t calm_since_us, crowded_since_us; /* 0: it is not */
    int64_t grows_at_us;                     /* not before */
    int64_t pause_us;                        /* the last such wait */
};

/* `loads`: of the `used` shards that serve now, out of `count`. Returns how many should. */
unsigned gather_policy_decide(struct gather_policy *policy, const struct gather_load *loads, unsigned used,
                              unsigned count, int64_t now_us);

#endif
