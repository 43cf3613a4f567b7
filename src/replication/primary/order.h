/* order: the units of all shards as one stream of bytes, in which each has its *offset*, as Redis counts.
 *
 *   shard ── unit ends: takes its offset ──▶ batch ── each turn ──▶ inbox ──▶ one reader, by offsets
 *
 * A unit takes its offset from one word, while it still holds its partitions: so whatever it was based on
 * stands before it, and the stream up to any unit is a state in which the node was. The log avoids
 * such a word (record/lane.h); here it is paid only while somebody follows, and a follower has one thread.
 * The word also names the database that the stream is in, since a SELECT takes room.
 *
 * Bounds: FEED_UNIT_BYTES of one unit; FEED_ORDER_BYTES on their way, and the longest unit more. Beyond them,
 * and without memory, units are lost: then `loss` is set before anything can be read that came after them.
 * Threading: a lane belongs to its shard; feed_order_gather() and _next() to the reader.
 * Tests: test/blackbox/migration/followers_test.py. */
#ifndef WEFT_REPLICATION_PRIMARY_ORDER_H
#define WEFT_REPLICATION_PRIMARY_ORDER_H

#include "base/inbox.h"
#include "replication/primary/unit.h"

#define FEED_LANES_MAX   64
#define FEED_UNIT_BYTES  (1u << 30)
#define FEED_ORDER_BYTES (256 << 20)

struct feed_batch;

struct feed_order {
    _Alignas(
        64) _Atomic uint64_t word; /* where the next unit begins; in the low bits 1 + the database, or 0 */
    _Alignas(64) _Atomic int loss; /* enum feed_loss */
    _Atomic int64_t bytes;         /* of batches */
    _Atomic int64_t longest;       /* of them, about */
    struct inbox inbox;
    /* The reader's: of each lane, the oldest first. */
    struct feed_batch *first[FEED_LANES_MAX], *last[FEED_LANES_MAX];
    uint64_t filled; /* lanes that have some, a bit each */
};

#define FEED_DB_BITS 9
static inline uint64_t feed_order_offset(const struct feed_order *order)
{
    return atomic_load(&order->word) >> FEED_DB_BITS;
}
/* No unit ends meanwhile: somebody begins to read here, and is in no database. Returns the offset. */
static inline uint64_t feed_order_cut(struct feed_order *order)
{
    return atomic_fetch_and(&order->word, UINT64_MAX << FEED_DB_BITS) >> FEED_DB_BITS;
}

struct feed_lane { /* begins as zeros */
    struct feed_unit unit;
    struct reply batch;
    bool has_sent; /* the reader has to be told; its user clears it */
};

/* The unit, for its first change or a further one. */
struct feed_unit *feed_lane_unit(struct feed_lane *lane);
/* It ends; what it has changed is held still. `is_quiet`: it changes no data. */
void feed_lane_end(struct feed_order *order, struct feed_lane *lane, unsigned index, bool is_quiet);
/* What has ended goes to the reader. */
void feed_lane_send(struct feed_order *order, struct feed_lane *lane, unsigned index);
void feed_lane_free(struct feed_lane *lane);

#define FEED_PARTS 4
struct feed_piece {
    struct slice parts[FEED_PARTS]; /* MULTI, SELECT, the commands, EXEC; valid until the next call */
    char select[FEED_SELECT_MAX];
    bool has_deadlines, is_quiet;
};
/* Takes in what was sent. Returns the loss, if there has been one. */
enum feed_loss feed_order_gather(struct feed_order *order);
/* The unit that begins at `offset`; those before it are dropped. False: it has not come yet. */
bool feed_order_next(struct feed_order *order, uint64_t offset, struct feed_piece *out);
void feed_order_clear(struct feed_order *order); /* drops all that has come */

#endif
