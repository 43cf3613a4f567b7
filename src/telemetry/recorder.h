/* recorder: the flight recorder: what the node's figures were in each second of the last 15 minutes, and in
 * each minute of the last 24 hours.
 *
 * A *row* is made of each snapshot, and of every 60 of these. Seconds in which the process did not run have
 * none: the next row is longer. A *column* is a metric without labels (metric.column), or one of those below.
 * It holds a counter's increase during the row, or a gauge's value: in a minute the worst. What a shard
 * has counted while it was stuck (METRIC_SNAPSHOT_AGE_US) is all in the row after that.
 *
 * Each scale is a ring. The actor writes; any thread reads, without a lock: it looks afterwards whether the
 * writer has come round meanwhile, and leaves out what that may have touched. Memory is reserved at once, and
 * touched row by row. Tests: test/unit/telemetry/recorder_test.c. */
#ifndef WEFT_TELEMETRY_RECORDER_H
#define WEFT_TELEMETRY_RECORDER_H

#include "shard/node.h"
#include "telemetry/metrics.h"

enum recorder_scale { RECORDER_SECONDS, RECORDER_MINUTES };
#define RECORDER_SECONDS_MAX 900
#define RECORDER_MINUTES_MAX 1440
#define RECORDER_UNKNOWN     INT64_MIN /* the metric did not apply */

/* What can be asked for beside an enum metric_id. */
enum {
    RECORDER_TIME_US = METRIC_COUNT, /* at the row's end: the machine's wall clock, */
    RECORDER_MONOTONIC_US,           /* and the other one */
    RECORDER_LENGTH_US,              /* since the row before, monotonic */
    RECORDER_BUSIEST_US,             /* for so long the busiest shard of each second has worked */
    RECORDER_LATENCY,                /* + bin: commands that ran for so long */
    RECORDER_SHARD_BUSY_US = RECORDER_LATENCY + METRIC_BINS,       /* + shard */
    RECORDER_SHARD_COMMANDS = RECORDER_SHARD_BUSY_US + SHARDS_MAX, /* + shard */
    RECORDER_IDS = RECORDER_SHARD_COMMANDS + SHARDS_MAX
};

struct recorder;

struct recorder *recorder_create(int64_t now_monotonic_us);                    /* NULL: no memory */
void recorder_destroy(struct recorder *recorder);                              /* NULL is fine */
int64_t recorder_bytes(void);                                                  /* that one reserves */
void recorder_add(struct recorder *recorder, const struct snapshot *snapshot); /* the actor */

/* Any thread. Copies `id_count` columns of the newest rows, at most `rows_max`, the oldest first:
 * out[row * id_count + i]. Returns how many rows. Each metric must have a column. */
size_t recorder_copy(const struct recorder *recorder, enum recorder_scale scale, const uint16_t *ids,
                     size_t id_count, size_t rows_max, int64_t *out);

#endif
