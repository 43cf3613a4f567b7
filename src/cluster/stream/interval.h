/* How long a node collects changes for one frame, which is also how often its cluster thread polls.
 *
 * A frame costs each node a wake-up, and its receivers a visit to every partition that it names. Under a
 * light load that does not matter, and the interval is short. Under a heavy one it would cost as much as the
 * changes themselves, so the interval grows. A client that waits for its writes ends an interval at once.
 *
 * Pure. Tests: test/unit/cluster/cluster_interval_test.c. */
#ifndef WEFT_CLUSTER_STREAM_INTERVAL_H
#define WEFT_CLUSTER_STREAM_INTERVAL_H

#include <stdint.h>

#define FRAME_INTERVAL_MIN_US 1500
#define FRAME_INTERVAL_MAX_US 8000

/* The frames that a node has made and received. */
struct frame_traffic {
    int64_t since_us;
    uint64_t entries, bytes;
};

int64_t frame_interval_us(const struct frame_traffic *traffic, int64_t now_us, uint64_t backlog_bytes);

#endif
