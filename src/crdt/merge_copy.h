/* merge_copy: what merging has to know of a partition, for a node that gets a copy of it. With the values
 * (store/replay/image.h) and all pieces it goes on exactly as the writer would: what arrives late ends the
 * same.
 *
 * A piece is written between units, changes happen in between, and it is read when the values there are what
 * they were here then. So whoever copies tells each change of a value before the piece that follows it, and
 * the last piece with the last values. Nothing may expire or be evicted there in the meantime.
 *
 * A piece is a row of items: a letter, then fields. It begins with what had been put in by then: no stamp in
 * it is newer. Integers are little endian; a name, or bytes, is a varint
 * length and that many bytes; notes are { kind u8, stamp u64, bytes }, and 0xff at the end.
 *
 *     v  clock u64, count u64, { stamp u64 }    what has been put in, of each replica
 *     s  db u8, name, stamp u64                 a key of which only a SET is unsettled
 *     t  db u8, name, stamp u64, deadline i64   ... with a deadline
 *     k  db u8, name, type u8, stamps u64: newest, last, clash, deleted, deadline_from; deadline i64,
 *        missing: notes                         another key (struct crdt_key)
 *     l  is_stowed u8, cleared stamp u64,       what belongs to the list of the key before it
 *        count u64, { value }, { run }, 0xff    (crdt/sequence.h). A run: place u8, state u8, is_lost u8,
 *                                               count u64, stamps u64: pushed, changed; others: notes
 *     o  db u8, name                            the cells that follow in this piece are this key's
 *     c  name, flags u8, stamp u64, notes       a cell: 1: written, 2: is_stored, 4: was_used, 8: is_rough;
 *                                               blank: there is none
 *     f  notes                                  unsettled FLUSHDBs
 *     e                                         the end
 *
 * A key or cell that comes again replaces what came before.
 *
 * Threading: the partition's holder. Tests: test/unit/merge_test.c. */
#ifndef WEFT_CRDT_MERGE_COPY_H
#define WEFT_CRDT_MERGE_COPY_H

#include "resp/reply.h"
#include "crdt/merge.h"

/* Begins as zeros. As long as it is under way, nothing is forgotten (merge_settle). */
struct merge_writer {
    struct crdt_cursor cursor;
    bool has_begun;
};

/* About `bytes` (> 0) more, and as much as the longest cell. True: there is more, after other units. False:
 * it is complete, or `out` has failed: no memory, or the merge was freed meanwhile. */
bool merge_write(struct merge_writer *writer, struct merge *merge, struct reply *out, size_t bytes);
/* Whoever gives up before the end. */
void merge_write_end(struct merge_writer *writer, struct merge *merge);

/* Into one that is as merge_init() has left it, but for what it has heard; `is_last`: it is complete. False:
 * there is no memory, or no merge_write() has made this for these values. Then what was read is worth
 * nothing: merge_free(). */
bool merge_read(struct merge *merge, struct slice piece, bool *is_last);

#endif
