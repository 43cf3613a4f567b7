/* Sizes a partition's hash tables before its part of a snapshot is loaded, which saves most of the rehashing.
 *
 * A snapshot has no key counts. But keys are usually spread evenly, so if the last two partitions got about
 * as many keys in a database, the next one is expected to as well.
 *
 * Threading: the caller holds all partitions that it has passed in.
 * Tests: test/unit/persist/log_recover_test.c. */
#ifndef WEFT_STORE_REPLAY_PRESIZE_H
#define WEFT_STORE_REPLAY_PRESIZE_H

#include "store/partition.h"

/* All zeros at first. */
struct presize {
    struct partition *last, *before_last;
};

/* Tables that have keys stay as they are, and so do all if there is no memory. */
void presize_begin(const struct presize *presize, struct partition *partition);
/* The partition is loaded. Frees the tables that got no keys. */
void presize_end(struct presize *presize, struct partition *partition);

#endif
