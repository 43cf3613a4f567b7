/* image: a partition written out while it serves: nothing is copied before a write, nothing marked, no memory
 * taken but for the names of large collections that are under way (a few at a time).
 *
 * An image is a run of change records (record/record.h) with a numbering of its own. Applied to an empty
 * partition (apply.h) they make what this one holds *when the image is left off*, not when it began:
 *
 *     keyspace 0 |===========================|  told; what changes here is told again
 *     keyspace 1 |===========|---------------|  ahead of the cursor: needs nothing, its turn comes
 *     keyspace 2 |---------------------------|
 *
 * Tables are ordered by hash, so "told already" is hash < cursor. Whoever takes the image gives it each
 * change of the partition, in order, from image_begin() on and for as long as it wants: until all partitions
 * have been written, say. partition->sequence of that moment is how far the image reaches.
 *
 * Records say nothing of when a value was used. Threading: the partition's holder, image_some() between units
 * only. Tests: test/unit/persist/image_test.c. */
#ifndef WEFT_STORE_REPLAY_IMAGE_H
#define WEFT_STORE_REPLAY_IMAGE_H

#include "store/partition.h"

struct image {
    struct partition *partition;
    void (*sink)(void *context, const struct record *record); /* slices are valid during the call only */
    void *context;
    uint64_t sequence; /* of the image's last record */
    uint64_t bytes;    /* told, roughly */
    uint64_t cursor;   /* in `keyspace`; those before it are told */
    uint16_t keyspace;
    struct image_part *parts; /* what the cursor has passed, but is told in steps */
};

void image_begin(struct image *image, struct partition *partition,
                 void (*sink)(void *context, const struct record *record), void *context);
/* An image of chosen keys. It passes on all changes, so it is for a reader that has the other keys. */
void image_begin_partial(struct image *image, struct partition *partition,
                         void (*sink)(void *context, const struct record *record), void *context);
/* Adds the key's deletion and then its value, which image_some() has to finish before the next key. */
void image_add_key(struct image *image, uint8_t keyspace, struct slice name);
/* Goes on, for about `bytes` (> 0): at least a few keys, of a large collection a few elements. True: there is
 * more. */
bool image_some(struct image *image, uint64_t bytes);
/* The partition has changed: `record` as the environment's sink got it. */
void image_follow(struct image *image, const struct record *record);
/* Behind the last piece: what the partition has of other nodes' changes, if there are any. */
void image_end(struct image *image);

#endif
