/* The journal: a partition's replicated state as numbered dotted records, for the WAL and for snapshots.
 *
 *     crdt_node.journal ─▶ journal_write ──────────▶ WAL ──────┐
 *     snapshot.h ────────▶ journal_write ──────────▶ snapshot ─┴─▶ replay.h
 *
 * Each partition's records can be read without those of any other. Dots are written with the aliases of the
 * running process, so an ORIGINS record comes before the first record that could use a new alias:
 *
 *     ORIGINS   | varint first alias | the 8-byte ID of that origin, and of those that follow |
 *
 * With first alias 1 it begins a new table, as after each restart. Otherwise it replaces the table from that
 * alias on, which it has to before a recycled alias is used. Other payloads: crdt/partition/durable.h.
 *
 * Threading: whoever holds the partition. Tests: test/unit/crdt/crdt_journal_test.c. */
#ifndef WEFT_CRDT_JOURNAL_JOURNAL_H
#define WEFT_CRDT_JOURNAL_JOURNAL_H

#include "crdt/partition/durable.h"
#include "record/lane.h"

/* One partition's records in one stream. All zeros: none have been written. */
struct journal {
    uint64_t sequence;   /* of the last record */
    uint32_t last_alias; /* that this process has declared */
    uint32_t version;    /* of the origins, as of then */
};

/* Where records go. */
struct journal_output {
    const struct origins *origins;
    struct log_epochs *epochs;
    struct log_chunks *chunks;
};

/* Numbers the record and appends it. False: no memory, and the stream has a hole. */
bool journal_write(struct journal *journal, const struct journal_output *output,
                   struct dotted_record *record);

#endif
