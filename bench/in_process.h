/* A node inside this process, with clients in memory (io/virtual/memory.h): `weft-bench --in-process --shards
 * N`.
 *
 * Two cores cannot serve a network load and make it, too. Here the requests are prepared before the clock
 * starts and the kernel has no part in it, so all cores run shards: requests/s at N shards over those at 1 is
 * how the node scales. The CPU time is that of the whole process; reading and counting the replies is in it
 * (some nanoseconds each).
 *
 * Threads: one per shard; the caller's sleeps meanwhile. Tests: test/bench_test.py. */
#ifndef WEFT_BENCH_IN_PROCESS_H
#define WEFT_BENCH_IN_PROCESS_H

#include "client.h"

/* Fills the node with `fill` (NULL: not at all; `fill_requests` of them), then runs the load for duration_s
 * after warmup_s. Exits with EXIT_FAILED when the node cannot run. Latency is not measured. */
void in_process_run(const struct options *o, struct workload *w, struct workload *fill,
                    uint64_t fill_requests, struct result *result);

#endif
