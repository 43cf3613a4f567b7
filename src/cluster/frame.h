/* frame: what a node has changed between two cuts, on its way to the others.
 *
 *   frame = number | time | low | epoch | batches          batch = partition | bytes | changes
 *
 * `number` counts a node's frames from 1 on. `epoch` (record/lane.h): all that the node had changed up to it
 * is in this frame, or came before. `time`: all changes that follow in later frames have later
 * stamps. `low`: whatever follows has seen all changes up to there, whoever made them (cluster.h, the
 * horizon). Both are times of stamps.
 *
 * A batch is all that was changed in one partition, in its order. So its changes need no partition and no
 * sequence, their stamps are small steps, and what their maker had seen is told only when that has changed:
 * about 10 bytes for a SET beside key and value.
 *
 * Pure. What is read comes from another machine: nothing in it is trusted. Tests:
 * test/unit/cluster_frame_test.c. */
#ifndef WEFT_CLUSTER_FRAME_H
#define WEFT_CLUSTER_FRAME_H

#include "crdt/stamp.h"
#include "record/lane.h"
#include "resp/reply.h"

#define FRAME_SEEN_MAX STAMP_REPLICA_MAX /* replicas that a change has seen something of */

struct frame_head {
    uint64_t number, time, low, epoch;
    bool asks; /* somebody waits for this frame to be confirmed */
};

/* Memory for sorting, of one writer; all zeros at first. */
struct frame_sorter {
    struct frame_told *told, *sorted;
    size_t capacity, count; /* count: of the changes in the last frame */
};
void frame_sorter_free(struct frame_sorter *sorter);

/* The unit that runs has made this change, with a stamp; `keyspace` is a database. By the lane's shard. */
void frame_tell(struct log_epochs *epochs, struct log_lane *lane, const struct record *record);
/* Appends a frame with what was told of these units to `out`. False: no memory; `out` is as it was. */
bool frame_write(struct reply *out, const struct frame_head *head, const struct log_chunks *units,
                 struct frame_sorter *sorter);

/* ---- reading ---- */
struct frame_batch {
    const uint8_t *changes;
    uint32_t len;
    uint16_t partition;
};
/* The head, and how many batches follow; -1: it is none. *at and *len move behind what was read. */
int frame_read_head(const uint8_t **at, size_t *len, struct frame_head *head);
bool frame_read_batch(const uint8_t **at, size_t *len, struct frame_batch *batch);

/* The changes of a batch, one after the other. */
struct frame_reader {
    const uint8_t *at, *end;
    uint64_t time; /* of the last one */
    uint16_t replica, partition;
    bool is_bad;
    size_t seen_count;
    uint64_t seen[FRAME_SEEN_MAX];
    int64_t none; /* what an argument that is no deadline refers to */
};
void frame_open_batch(struct frame_reader *reader, const struct frame_batch *batch, uint16_t replica,
                      uint64_t frame_time);
/* False: there are no more, or `is_bad`. Slices are valid until the next call. `keyspace` is a database. */
bool frame_next(struct frame_reader *reader, struct record *record);
/* Up to `most` that are good at the same time; returns how many. */
int frame_next_some(struct frame_reader *reader, struct record *records, int most);

#endif
