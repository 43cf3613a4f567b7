/* An entry of the home log (cluster/home/home.h), as it travels between members and is stored in the WAL.
 *
 *     entry   mark | parts u8 | [ 1: settings, with their length ] | [ 2: load record ] | change records
 *     mark    group u64 | term u64 | index | voters | voters' index        without a width: varints
 *
 * An entry has one or more whole operations. Its records all name HOME_PARTITION: a key's name says which
 * sibling has it, and a flush or swap is of all siblings.
 *
 * An entry with settings also has the load record (record/load_record.h), unless there has been no load.
 *
 * No I/O. Whoever applies records holds their partitions. Tests: test/blackbox/home/home_storage_test.py. */
#ifndef WEFT_PERSIST_WAL_HOME_ENTRY_H
#define WEFT_PERSIST_WAL_HOME_ENTRY_H

#include "base/bitmap.h"
#include "crdt/lattice/codec.h"
#include "store/home.h"
#include "store/replay/subset.h"

struct home_entry {
    struct home_mark mark;
    struct slice settings;   /* ptr NULL: they are unchanged */
    struct load_record load; /* revision 0: it has none */
    struct slice records;
};

void home_mark_write(struct buffer *out, const struct home_mark *mark);
struct home_mark home_mark_read(struct reader *reader);
void home_entry_write_head(struct buffer *out, const struct home_entry *entry); /* all but its records */
bool home_entry_read(struct slice bytes, struct home_entry *entry); /* false: its head is malformed */
/* The entry that ends a copy or a snapshot: the store's mark and settings, and no records. */
struct home_entry home_entry_of_state(const struct home_store *store);

static inline bool home_entry_sets_load(const struct home_entry *entry)
{
    return entry->settings.ptr || entry->load.revision;
}

/* Makes the entry's mark, settings and load record the store's. False: no memory. */
bool home_entry_apply_head(struct home_store *store, const struct home_entry *entry);

/* ---- records ---- */

static inline bool home_record_is_of_all(const struct record *record)
{
    return record->op == RECORD_FLUSH || record->op == RECORD_SWAP;
}

/* Each sibling emits a flush or swap. True if this one's is not the one that stands for them all. */
bool home_record_is_repeated(struct home_store *store, const struct record *record, uint8_t db);
void home_record_write(struct buffer *out, const struct record *record);
struct bitmap256 home_records_partitions(struct slice records); /* that they change */

/* The siblings that a reader applies records to. It passes over the others' records. */
struct home_share {
    struct home_store *store;
    struct store_env *env;
    unsigned first, end;
    struct key_subset subset;
    struct bitmap256 skipped; /* of first to end */
};

/* After a failure the store has a part of the records. */
enum apply_result home_records_apply(const struct home_share *share, struct slice records);
/* Deletes the keys and puts the databases back in their order, before a copy. */
void home_share_clear(const struct home_share *share);

#endif
