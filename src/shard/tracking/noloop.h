/* NOLOOP for a write that runs on another node than its client's, and reaches that node as a change record.
 * Readers are those of tracking.h. Tests: test/blackbox/home/home_clients_test.py. */
#ifndef WEFT_SHARD_TRACKING_NOLOOP_H
#define WEFT_SHARD_TRACKING_NOLOOP_H

#include "shard/tracking/tracking.h"

/* The reader with NOLOOP whose command is running, or 0. */
uint64_t tracking_silent_reader(const struct shard *shard);
/* Between commands: this client of this node has made the next changes, and has NOLOOP. 0 ends that. It still
 * hears of keys that expire or are evicted. */
void tracking_set_silent_reader(struct shard *shard, uint64_t client_id);

#endif
