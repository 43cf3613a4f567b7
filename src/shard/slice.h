/* How a shard divides its time between its own clients and other nodes' writes. */
#ifndef WEFT_SHARD_SLICE_H
#define WEFT_SHARD_SLICE_H

#include "shard/shard.h"

#define REPLICATION_SLICE_MIN_US 500
#define REPLICATION_SLICE_MAX_US 50000

/* The time that this iteration may spend on applying other nodes' writes: as long as its commands have taken,
 * within these bounds. With a fixed slice, slow commands would leave replication almost no time.
 *
 * `blocked_since_us` is when the caller first found its locks busy, or 0. That wait counts too, because a
 * long script holds its locks across many short iterations. */
int64_t shard_replication_slice_us(const struct shard *shard, int64_t blocked_since_us);

#endif
