/* When each key of a partition last changed, so that a read waits only for the writes that it shows.
 *
 * A *position* is an index in the home log for a sibling, and an epoch of the WAL for any other partition.
 * Keys share slots by their hash, whatever their database. So a deleted key needs no memory, and a collision
 * only makes a read wait longer.
 *
 *     note, for each change ─▶ `open` ─▶ stamp, before the partition is unlocked ─▶ `positions`
 *
 * Invariant: while a partition has a table, every change is noted in it. So a table is created before an
 * operation's first change. A partition gets one only if replies wait for its changes, and there is memory.
 *
 * All functions need the partition's lock. Tests: test/blackbox/home/read_waits_test.py. */
#ifndef WEFT_STORE_LAST_CHANGES_H
#define WEFT_STORE_LAST_CHANGES_H

#include "store/partition.h"

#define LAST_CHANGES_SLOTS 64

struct last_changes {
    /* Apart, so that the expiry of many keys says nothing about those that still exist. */
    struct last_change_slots {
        uint64_t open; /* a bit for each slot that the running operation has changed */
        uint64_t positions[LAST_CHANGES_SLOTS];
    } writes, deletions;
};

/* Gives a partition its table, in which all keys have changed at this position. */
void last_changes_start(struct partition *partition, uint64_t position);

/* These do nothing without a table. */
void last_changes_stop(struct partition *partition);
void last_changes_note_key(struct partition *partition, struct slice name);
void last_changes_note_all(struct partition *partition);
void last_changes_note_record(struct partition *partition, const struct record *record);
void last_changes_stamp(struct partition *partition, uint64_t position);

/* No operation that has ended has changed the key after the result. UINT64_MAX without a table. */
uint64_t last_changes_find(const struct partition *partition, uint64_t hash, bool may_be_absent);

#endif
