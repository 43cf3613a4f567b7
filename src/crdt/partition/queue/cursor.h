/* Reads the records of a partition's queue (queue.h), the oldest first. The caller holds the partition. */
#ifndef WEFT_CRDT_PARTITION_QUEUE_CURSOR_H
#define WEFT_CRDT_PARTITION_QUEUE_CURSOR_H

#include "crdt/lattice/vector.h"
#include "crdt/partition/crdt.h"

/* Zero-initialize it. It stays valid while the queue changes, and also returns records added later. */
struct queue_cursor {
    uint64_t position, file, offset;
    uint64_t previous;    /* the link of the record that was last read from a file */
    uint64_t known_end;   /* for queue_take_growth() */
    struct buffer record; /* a copy, which the owner frees; `failed` means out of memory */
};

/* Returns false at the end. Otherwise `record` is the next record, or empty if `seen` covers that one. */
bool queue_next(struct crdt *crdt, struct queue_cursor *cursor, const struct vector *seen);
/* Returns the bytes queued since the last call. Adding them to its budget lets a reader always finish. */
uint64_t queue_take_growth(const struct crdt *crdt, struct queue_cursor *cursor);

#endif
