/* Which parts of a partition are in use, so that statistics can skip the others. Any thread may ask without
 * the lock, and then gets a recent answer. Tests: test/blackbox/telemetry/info_test.py. */
#ifndef WEFT_STORE_IN_USE_H
#define WEFT_STORE_IN_USE_H

#include "store/partition.h"

/* At least 1. The databases from this number on have no table, and so no keys. */
RACES static inline unsigned partition_databases_in_use(const struct partition *partition)
{
    const volatile uint8_t *keyspace_of_db = partition->keyspace_of_db;
    const volatile struct keyspace *others = partition->others;
    unsigned last = partition->databases - 1U;
    for (; last > 0; last--) {
        const size_t keyspace = keyspace_of_db[last];
        if (keyspace == 0 || others[keyspace - 1].table.buckets) break;
    }
    return last + 1;
}

/* Does a client watch one of its keys, or block on one? */
RACES static inline bool partition_seems_followed(const struct partition *partition)
{
    return ((const volatile struct partition *)partition)->follows != NULL;
}

#endif
