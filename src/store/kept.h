/* A hash or sorted set that outlives its key, because replication still needs its metadata.
 *
 * It stays in the partition's slab, but does not count in partition_memory(): to clients the key is gone, and
 * so is its memory. Threading: the partition's holder. Tests: test/unit/crdt/crdt_removal_test.c. */
#ifndef WEFT_STORE_KEPT_H
#define WEFT_STORE_KEPT_H

#include "store/partition.h"

/* All zeros: none. */
struct kept_value {
    struct value value; /* its area is malloc'ed */
    uint64_t bytes;     /* in the slab */
    uint8_t type;
    bool is_taken;
};

/* Allocates what kept_take() needs for this value. False: no memory. */
bool kept_reserve(struct kept_value *kept, const struct entry *entry);
/* For store_peers.keeps: the value is not freed with its item. */
void kept_take(struct kept_value *kept, const struct entry *entry);
/* Deletes the key, and keeps its value. False: no memory, and nothing has changed. */
bool kept_take_key(struct kept_value *kept, struct entry *entry, enum record_delete_reason reason);

uint64_t kept_count(const struct kept_value *kept);
void kept_remove(struct kept_value *kept, struct partition *partition, struct slice name);
/* The value is freed in slices. `partition` is NULL if its slab goes whole. */
void kept_release(struct kept_value *kept, struct partition *partition);

#endif
