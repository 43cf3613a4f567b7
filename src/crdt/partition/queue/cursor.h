/* Reads the records of a partition's queue (queue.h), the oldest first. The caller holds the partition. */
#ifndef WEFT_CRDT_PARTITION_QUEUE_CURSOR_H
#define WEFT_CRDT_PARTITION_QUEUE_CURSOR_H

#include "crdt/lattice/vector.h"
#include "crdt/partition/crdt.h"

/* All zeros at first. It stays valid while the queue changes, and then also finds the new records. */
struct queue_cursor {
    uint64_t position, file, offset;
    uint64_t previous;    /* the link of the record that was last read from a file */
    uint64_t known_end;   /* for queue_take_growth() */
    struct buffer record; /* a copy, for the owner to free. `failed`: there was no memory */
};

/* False: it is at the end. Otherwise `record` has the next one, or is empty if `seen` covers that. */
bool queue_next(struct crdt *crdt, struct queue_cursor *cursor, const struct vector *seen);
/* The bytes that were queued since the last call. A reader that also takes so many always reaches the end. */
uint64_t queue_take_growth(const struct crdt *crdt, struct queue_cursor *cursor);

#endif
