/* The mutators of Bloom filters. Each record has a `struct bloom_record`, and a second argument:
 *
 *     RECORD_BLOOM_LAYER   the shape of a new layer; or nothing, for BLOOM_REMOVED and BLOOM_COUNTED
 *     RECORD_BLOOM_ADD     the item
 *     RECORD_BLOOM_BITS    bytes of one block, as they are now
 *
 * Bits are only ever ORed, and counts are absolute, so a snapshot may repeat the last two.
 * A mutator returns NULL or false without memory. Threading: whoever holds the partition.
 * Tests: test/unit/crdt/crdt_bloom_test.c. */
#ifndef WEFT_BLOOM_MUTATE_H
#define WEFT_BLOOM_MUTATE_H

#include "bloom/filter.h"
#include "store/type/type.h"

enum bloom_record_kind {
    BLOOM_PLAIN,  /* a BF.ADD on an equal filter does the same */
    BLOOM_MERGED, /* any other layer or item */
    BLOOM_REMOVED,
    BLOOM_COUNTED,
};

struct bloom_record {
    union {
        uint64_t items;  /* that the layer has now */
        uint64_t offset; /* RECORD_BLOOM_BITS */
    };
    uint32_t layer, kind;
};

static inline struct bloom_record bloom_record_of(const struct record *record)
{
    struct bloom_record head;
    memcpy(&head, record->args[0].ptr, sizeof head);
    return head;
}

struct bloom_target {
    struct value *filter;
    struct entry *entry; /* whose value it is; NULL: no records are emitted */
};

static inline struct bloom_target bloom_target_of(struct entry *entry)
{
    return (struct bloom_target){&entry->value, entry};
}

/* Creates the entry's key if that is absent. */
struct bloom_layer *bloom_mutate_insert(struct bloom_target to, struct bloom_record head,
                                        const struct bloom_shape *shape);
/* The same with the generation and ID of `like`, which are set before the record is emitted. */
struct bloom_layer *bloom_mutate_insert_named(struct bloom_target to, struct bloom_record head,
                                              const struct bloom_layer *like);
void bloom_mutate_remove(struct bloom_target to, uint32_t layer); /* after the last, delete the key */
void bloom_mutate_count(struct bloom_target to, uint32_t layer, uint64_t items);
bool bloom_mutate_add(struct bloom_target to, struct bloom_record head, struct slice item,
                      struct bloom_hash hash);
/* The bytes lie within the layer. It is atomic only for each block. */
bool bloom_mutate_or(struct bloom_target to, uint32_t layer, uint64_t offset, struct slice bytes);

enum apply_result bloom_apply_record(struct entry *entry, const struct record *record);

#endif
