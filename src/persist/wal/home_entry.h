/* An entry of the home log (cluster/home/home.h), as it travels between members and is stored in the WAL.
 *
 *     entry   mark | has settings u8 | [ settings, with their length ] | change records
 *     mark    group u64 | term u64 | index | voters | voters' index        without a width: varints
 *
 * No I/O. Whoever applies one holds the store's partition. Tests: test/blackbox/home/home_storage_test.py. */
#ifndef WEFT_PERSIST_WAL_HOME_ENTRY_H
#define WEFT_PERSIST_WAL_HOME_ENTRY_H

#include "base/bitmap.h"
#include "crdt/lattice/codec.h"
#include "store/home.h"
#include "store/replay/apply.h"

struct home_entry {
    struct home_mark mark;
    struct slice settings; /* ptr NULL: they are unchanged */
    struct slice records;
};

void home_mark_write(struct buffer *out, const struct home_mark *mark);
struct home_mark home_mark_read(struct reader *reader);
void home_entry_write_head(struct buffer *out, const struct home_entry *entry); /* all but its records */
bool home_entry_read(struct slice bytes, struct home_entry *entry); /* false: its head is malformed */
/* The entry that ends a copy or a snapshot: the store's mark and settings, and no records. */
struct home_entry home_entry_of_state(const struct home_store *store);

/* `wanted` has the ordinary partitions whose key names count; NULL: all. After a failure the store has a part
 * of the records, and its old mark. */
enum apply_result home_records_apply(struct home_store *store, struct slice records,
                                     const struct bitmap256 *wanted);
enum apply_result home_entry_apply(struct home_store *store, const struct home_entry *entry,
                                   const struct bitmap256 *wanted);
/* Deletes the keys and the mark, before a copy. */
void home_store_clear(struct home_store *store);

#endif
