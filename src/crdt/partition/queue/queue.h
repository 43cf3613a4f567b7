/* The queue keeps deletions and evictions until all members have seen them. The *floor* is a version vector
 * that covers all that has left the queue.
 *
 * A key's *record* has the dots of changes that the key no longer shows: deletions, removals of elements,
 * writes that lost to a deletion, and evicted or missed writes. It also has the newest DEL, and the expiry
 * time of a key that is gone. A change to the record appends a new one.
 *
 *     key_close() ─▶ memory, with an index ─┬─ all members have seen it ─────────────────▶ the floor
 *                                           └─ over the limit ─▶ a file ─ likewise ──────▶ the floor
 *
 *  Q1 Every change that a key has lost is covered by the floor or by one of the key's records. So a copy of
 *     the key that has seen these is whole, whatever else it lacks (evicted.c).
 *  Q2 No key has a string write, or the root of a document, that a DEL in one of its records beats.
 *  Q3 A record goes only when all members have seen it. The exception is a file that cannot be written or
 *     read: then a late SET can outlive its DEL.
 *
 * A join never reads a file. If its vector lacks some of a file's dots, it lists its key as a *suspect*, and
 * a *sweep* applies the records of all suspects before the partition is read again.
 *
 * Repairs and snapshots carry the records and the floor, and a replay of the WAL recreates them. So the
 * files are temporary. A record is a key message (../repair.c) with KEY_QUEUED, its dots as the `missing`
 * vector, and the DEL as a tombstone. One with KEY_PART has only the expiry time of a removed hash field.
 * KEY_EMPTIED can become outdated, so records in files lack it. If a store might then keep a deleted copy,
 * the record gets KEY_BEHIND instead, with the vector that the key had seen while it was empty.
 *
 * Threading: whoever holds the partition. Tests: test/unit/crdt/crdt_queue_test.c. */
#ifndef WEFT_CRDT_PARTITION_QUEUE_QUEUE_H
#define WEFT_CRDT_PARTITION_QUEUE_QUEUE_H

#include "crdt/partition/internal.h"
#include "crdt/partition/queue/cursor.h"

/* The header of each record in memory. Header and message are both padded to four bytes. */
struct queue_node {
    uint32_t len, hash, next;
    bool is_dead; /* the key has a newer record */
    alignas(uint32_t) char message[];
};

static inline struct queue_node *queue_node_at(const struct queue *queue, size_t offset)
{
    return (struct queue_node *)(queue->bytes.begin + offset);
}

static inline uint32_t queue_node_size(size_t len)
{
    return (uint32_t)((sizeof(struct queue_node) + len + 3) & ~(size_t)3);
}

/* ---- queue.c ---- */

void queue_load(struct open_key *k);  /* for key_open() */
void queue_store(struct open_key *k); /* for key_close(); raises the floor if out of memory */
void queue_note(struct open_key *k, uint64_t dot);
void queue_note_vector(struct open_key *k, const struct vector *dots);
void queue_note_emptied(struct open_key *k, uint64_t dot); /* if the change has emptied the key */
void queue_note_removal(struct crdt *crdt, struct entry *entry, uint64_t dot); /* of a key that is not open */
bool queue_deletion_beats(const struct open_key *k, uint64_t dot);
/* Before a string's cell is stored: moves its tombstones into the record, and drops what they beat. */
void queue_apply_deletion(struct open_key *k, struct cell *cell);
bool queue_has_unseen(const struct crdt *crdt, const struct key *key, const struct vector *seen);
/* Moves the expiry time of a removed field to a file, for a member that compaction does not wait for. */
void queue_field_expiry(struct open_key *k, enum item_type type, struct slice name, struct cell *cell);
/* Clears KEY_EMPTIED in all records, since any key may have been rewritten and evicted on another node. */
void queue_doubt_emptied(struct crdt *crdt);
struct slice queue_oldest_for_file(struct crdt *crdt); /* the oldest record, encoded for a file */
/* Takes the oldest record out of memory. Its dots must be in the floor or a file. */
void queue_pop(struct crdt *crdt);
void queue_shrink(struct crdt *crdt); /* call after queue_pop(), or after a file has changed */
void queue_cut(struct crdt *crdt);    /* drops what all members have seen */
void queue_clear(struct crdt *crdt);

/* ---- overflow.c ---- */

/* Reading the whole files costs about as much as one queue_search() for every so many buckets. */
#define QUEUE_BUCKETS_PER_SEARCH 8

static inline bool queue_files_are_seen(const struct crdt *crdt, const struct vector *seen)
{
    const struct queue_file *files = crdt->queue.files;
    return LIKELY(!files[0].spill.bytes && !files[1].spill.bytes) ||
           (vector_dominates(seen, &files[0].dots) && vector_dominates(seen, &files[1].dots));
}

static inline size_t queue_file_buckets(const struct queue *queue)
{
    return (size_t)queue->files[0].bucket_count + queue->files[1].bucket_count;
}

/* While no key is open: moves the oldest records to a file if the node's queues exceed their limit. */
void queue_relieve(struct crdt *crdt);
void queue_add_to_file(struct crdt *crdt, struct slice record);
void queue_drop_older_file(struct crdt *crdt); /* and raises the floor over its dots */
/* Visits the records that `seen` does not cover and whose key's hash plus database is `hash`, oldest first.
 * It may visit others too. Returns false if it ran out of memory. */
bool queue_search(struct crdt *crdt, uint32_t hash, const struct vector *seen,
                  void (*visit)(struct crdt *crdt, struct slice record));

/* ---- sweep.c ---- */

void queue_take(struct crdt *crdt, struct slice record); /* from a repair, a snapshot or the WAL */

enum suspicion {
    SUSPECT_LACKED_HERE = 1,  /* the local key was absent or had a gap; theirs was assumed whole */
    SUSPECT_LACKED_THERE = 2, /* the reverse */
    SUSPECT_EVICTED = 4,      /* the absence was attributed to eviction, so it removed nothing */
};
/* Call it for each join. `their_seen` is the version vector of the incoming state or change. */
void queue_suspect(struct open_key *k, const struct vector *their_seen, unsigned suspicion);
void queue_sweep(struct crdt *crdt); /* while no key is open */

#endif
