/* stream_producers: what a stream remembers of idempotent producers (XADD IDMP).
 *
 *     stream -> table: limits, counters -> tree of producers -> producer -> receipts, by name and by entry ID
 *
 * A *receipt* says which entry a producer's idempotency ID, its name, has added. A producer exists as long as
 * it has one. The table is made when it is first needed and then stays; a stream without it pays nothing.
 *
 * Nothing here expires or evicts: store/mutate/mutate_producers.h does. Pointers are good until what they
 * point to is removed or the partition is compacted. Everything is O(log n). Pure; threading: whoever holds
 * the slab. Tests: test/unit/types/stream_producers_test.c. */
#ifndef WEFT_TYPES_STREAM_PRODUCERS_H
#define WEFT_TYPES_STREAM_PRODUCERS_H

#include "types/stream.h"
#include "types/zset_tree.h"

#define STREAM_IDMP_DURATION_MAX_S 86400
#define STREAM_IDMP_SIZE_MAX       10000

struct stream_idmp_limits {
    uint32_t duration_s; /* a receipt counts for so long after its entry ID's time */
    uint32_t size;       /* receipts of one producer */
};
static inline bool stream_idmp_limits_fit(uint64_t duration_s, uint64_t size)
{
    return duration_s >= 1 && duration_s <= STREAM_IDMP_DURATION_MAX_S && size >= 1 &&
           size <= STREAM_IDMP_SIZE_MAX;
}
static inline bool stream_idmp_limits_equal(struct stream_idmp_limits a, struct stream_idmp_limits b)
{
    return a.duration_s == b.duration_s && a.size == b.size;
}

struct stream_idmp_counts {
    uint64_t added, duplicates;
};

struct stream_producers {
    struct stream_idmp_limits limits; /* zeros: the directives apply */
    struct stream_idmp_counts counts;
    uint64_t bytes; /* in the slab, without this struct */
    struct zset_tree by_name;
};

struct stream_producer {
    struct zset_tree by_name, by_entry;
    uint64_t serial; /* orders receipts of the same entry */
    uint8_t name[];  /* as an item */
};

struct stream_receipt {
    double score; /* from here to `serial`: the item of `by_entry` */
    uint8_t member_len;
    uint8_t id[STREAM_ID_BYTES], serial[7];
    uint8_t name[]; /* the item of `by_name` */
};

static inline struct slice stream_producer_name(const struct stream_producer *producer)
{
    return zset_item_member(producer->name);
}
static inline struct slice stream_receipt_name(const struct stream_receipt *receipt)
{
    return zset_item_member(receipt->name);
}
static inline struct stream_id stream_receipt_id(const struct stream_receipt *receipt)
{
    return stream_id_get(receipt->id);
}

/* NULL: there is none. Its limits and counters may be written. */
struct stream_producers *stream_producers(const struct value *stream);
/* Makes it if need be. NULL: no memory. */
struct stream_producers *stream_producers_open(struct value *stream);
/* The stream's own limits, or else these. */
struct stream_idmp_limits stream_idmp_limits(const struct value *stream, struct stream_idmp_limits defaults);

uint32_t stream_producer_count(const struct value *stream);
struct stream_producer *stream_producer_at(const struct value *stream, uint32_t rank);
struct stream_producer *stream_producer_find(const struct value *stream, struct slice name);

/* In the order of entry IDs. */
struct stream_receipt *stream_receipt_at(const struct value *stream, const struct stream_producer *producer,
                                         uint32_t rank);
struct stream_receipt *stream_receipt_find(const struct value *stream, struct slice producer,
                                           struct slice name);
/* How many of its receipts have an entry ID from before this time. */
uint32_t stream_receipts_before(const struct value *stream, const struct stream_producer *producer,
                                uint64_t ms);
/* There is none of this name. After VALUE_NO_MEMORY nothing has changed, but that there may be an empty
 * table. */
int stream_receipt_add(struct value *stream, struct slice producer, struct slice name, struct stream_id id);
/* The producer goes with its last receipt. */
void stream_receipt_remove(struct value *stream, struct stream_producer *producer,
                           struct stream_receipt *receipt);

#endif
