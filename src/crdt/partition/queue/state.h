/* The part of struct crdt that queue.h describes. */
#ifndef WEFT_CRDT_PARTITION_QUEUE_STATE_H
#define WEFT_CRDT_PARTITION_QUEUE_STATE_H

#include "base/bitmap.h"
#include "crdt/lattice/vector.h"
#include "io/spill.h"

struct queue_file {
    struct spill spill;
    struct vector dots;     /* covers its records */
    struct bitmap256 parts; /* a filter, by top hash byte, of keys with a record that is not a DEL */
    uint64_t *buckets;      /* by a key's hash: 1 + the offset of the newest record of a chain */
    uint32_t bucket_count;
};

struct queue {
    _Atomic uint64_t pending; /* `count`, and one for each file that has records */
    uint32_t count;           /* of live records in memory */
    uint32_t head;            /* the offset of the oldest */
    uint32_t *buckets, mask;  /* by a key's hash: 1 + the offset of the newest record of a chain */
    struct buffer bytes;
    uint64_t start; /* the position of `bytes`, counted from the first record ever queued */
    struct vector floor;
    bool has_miss; /* a write found no key while a member was away: repairs take `seen` as the floor */
    struct queue_file files[2];                /* the older one first. Only the second grows */
    uint64_t first_file;                       /* the older one's number */
    int64_t counted_bytes, counted_file_bytes; /* its contribution to the node's totals */
    /* sweep.c */
    struct buffer suspects; /* key hashes, with enum suspicion in the low bits */
    struct vector others;   /* the intersection of the vectors that the suspects were joined with */
    struct vector common;   /* `others`, intersected with this node's vector */
};

/* An open key's record. Its dots are in crdt->key_missing. */
struct queued_key {
    uint64_t deleted; /* string writes before this dot are void; or 0 */
    bool has_record, has_dots;
    bool is_emptied; /* it is absent because of a removal */
    bool is_missing; /* some of the dots are of evicted or missed writes */
};

#endif
