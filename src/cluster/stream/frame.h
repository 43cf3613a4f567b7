/* A frame: all that one origin has changed between two of its positions. It holds whole atomic operations.
 *
 *     frame   alias u16 | after | position | length of causes | causes | batches
 *     cause   alias u16 | position
 *     batch   partition u8 | length u32 | entries, in the order in which they were made
 *     entry   8 * length + 2 * kind + has a vector | [ vector, with its length ] | bytes
 *
 * `after` is the position of the origin's previous frame. The causes are the frames of other origins that its
 * clients may have seen since then. A change without a vector was made on that of the change before it, plus
 * that change. A change's vector may be folded (crdt/lattice/context.h).
 *
 * Pure. What is read comes from another machine, and is validated whole. Tests:
 * test/unit/cluster/cluster_frame_test.c. */
#ifndef WEFT_CLUSTER_STREAM_FRAME_H
#define WEFT_CLUSTER_STREAM_FRAME_H

#include "base/bitmap.h"
#include "cluster/link/message.h"
#include "record/lane.h"

enum frame_kind {
    FRAME_CHANGE,
    /* Nothing after it is applied before its vector is covered: the origin has got so much by loading or by a
     * repair. Its bytes may be an eviction notice (crdt/partition/notices.h). One with neither a vector nor
     * bytes says that the frame has an operation on several partitions (ties.c). */
    FRAME_BARRIER,
    FRAME_MESSAGE, /* PUBLISH: the channel with its length, then the message */
    FRAME_SHARD_MESSAGE,
};

struct frame_entry {
    enum frame_kind kind;
    struct slice seen, bytes;
};

/* ---- on a shard ---- */

/* Adds an entry to the lane's open operation. `sequence` orders the entries of a partition. A change repeats
 * the vector of the one before it unless `has_seen_more`. Without memory the lane is `lost`. */
void frame_add(struct log_epochs *epochs, struct log_lane *lane, uint16_t partition, uint32_t sequence,
               const struct frame_entry *entry, bool has_seen_more);

/* Visits what has been added to an operation, in that order. */
void frame_each_added(const struct log_chunks *operation,
                      void (*visit)(void *context, uint16_t partition, const struct frame_entry *entry),
                      void *context);

#define FRAME_ENTRY_OVERHEAD 32 /* bytes: about half of what an entry needs in a lane, a sorter and a frame */

/* ---- frames ---- */

struct frame_batch {
    struct letter letter;
    struct frame *frame;
    struct slice entries;
    uint16_t partition;
    /* The partition's holder's: */
    bool is_checked;                       /* see `unchecked` */
    uint32_t done;                         /* entries */
    struct frame_batch *next_queue, *last; /* of the first in a queue */
};

struct frame {
    uint16_t alias;
    uint64_t after, position;
    struct slice causes;
    uint8_t *message; /* with room for its head, and with this node's aliases */
    size_t len;
    uint32_t entry_count, batch_count;
    bool is_part; /* it came as a LINK_PART_FRAME */
    bool has_messages;
    bool has_barrier;            /* other than a notice: it may wait for a repair */
    bool is_tied;                /* its batches wait until it is `released` (struct cluster_position) */
    bool is_history;             /* its messages are only relayed, not delivered */
    struct frame_batch *batches; /* NULL once it has been applied, and in this node's own */
    _Atomic uint32_t pending;    /* batches that shards still have */
    _Atomic uint32_t unchecked;  /* batches whose barriers may be those of a large operation */
    _Atomic bool is_damaged;     /* a batch was dropped */
    _Atomic bool needs_repair;   /* a barrier names changes of its own origin that no frame has brought */
    /* The cluster thread's: */
    uint32_t references;
    bool is_sealed;
    int64_t made_us;
    uint64_t entries_before; /* in all earlier frames of its log */
};

/* Memory for sorting; all zeros at first. */
struct frame_sorter {
    struct frame_item *items, *sorted;
    size_t capacity;
};
void frame_sorter_free(struct frame_sorter *sorter);

/* A frame of the lanes' operations, with one reference. NULL: no memory, or it is too long for a message. */
struct frame *frame_create(uint16_t alias, uint64_t after, uint64_t position, struct slice causes,
                           const struct log_chunks *operations, struct frame_sorter *sorter);

/* The sender's aliases, as for crdt_localize(). */
struct frame_sender {
    const struct origins *origins;
    const uint16_t *aliases;
    uint32_t last_alias;
    unsigned databases;
    bool sends_part; /* the message is a LINK_PART_FRAME */
    struct stream_names *names;
};
/* Validates and localizes a malloc'ed message, which is the frame's from then on. NULL: it is malformed, or
 * there is no memory; the message is freed. */
struct frame *frame_parse(uint8_t *message, size_t len, const struct frame_sender *sender,
                          bool *is_malformed);
/* The partitions whose changes were left out on its way here. */
struct bitmap256 frame_left_out(const struct frame *frame);
struct bitmap256 frame_partitions(const struct frame *frame); /* that it has, or had, entries for */
/* Appends a message of the frame without its changes to the `ignored` partitions. Pub/sub messages stay. */
void frame_write_part(const struct frame *frame, struct bitmap256 ignored, struct buffer *out);
void frame_release(struct frame *frame);
size_t frame_bytes(const struct frame *frame); /* of memory */

/* ---- reading a batch ---- */

struct frame_reader {
    struct reader bytes;
    struct slice seen;     /* of the last change */
    uint64_t last_dot;     /* that change's; 0: there is none */
    struct buffer *vector; /* the caller's scratch memory */
};

static inline struct frame_reader frame_reader_of(const struct frame_batch *batch, struct buffer *scratch)
{
    return (struct frame_reader){.bytes = reader_of(batch->entries), .vector = scratch};
}

/* The entry is valid until the next call. False: that was all, or `bytes.failed` for lack of memory. */
bool frame_next(struct frame_reader *reader, struct frame_entry *entry);
/* Only the changes of a batch's `entries`, without their vectors. */
bool frame_next_change(struct reader *reader, struct slice *change);

#endif
