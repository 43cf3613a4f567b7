/* Which parts of a partition are in use, so that statistics can skip the others. Any thread may ask without
 * the lock, and then gets a recent answer. Tests: test/blackbox/telemetry/info_test.py. */
#ifndef WEFT_STORE_IN_USE_H
#define WEFT_STORE_IN_USE_H

#include "store/partition.h"

/* The allocation that `partition->others` points into. */
struct other_keyspaces {
    uint8_t highest_db; /* no database above this one has ever had a table */
    struct keyspace of[];
};

static inline struct other_keyspaces *partition_others(const struct partition *partition)
{
    return OWNER_OF(partition->others, struct other_keyspaces, of);
}

/* The holder calls this before a database gets a table, whether a new one or that of another database. */
static inline void partition_note_database(struct partition *partition, uint8_t db)
{
    struct other_keyspaces *others = partition_others(partition);
    if (db > others->highest_db) others->highest_db = db;
}

/* At least 1. The databases from this number on have no table, and so no keys. */
RACES static inline unsigned partition_databases_in_use(const struct partition *partition)
{
    const volatile uint8_t *keyspace_of_db = partition->keyspace_of_db;
    const volatile struct keyspace *others = partition->others;
    unsigned last = *(const volatile uint8_t *)&partition_others(partition)->highest_db;
    for (; last > 0; last--) {
        const size_t keyspace = keyspace_of_db[last];
        if (keyspace == 0 || others[keyspace - 1].table.buckets) break;
    }
    return last + 1;
}

RACES static inline const volatile struct keyspace *partition_peek_database(const struct partition *partition,
                                                                            uint8_t db)
{
    const uint8_t at = *(const volatile uint8_t *)&partition->keyspace_of_db[db];
    return at ? &partition->others[at - 1] : &partition->first;
}

/* Does a client watch one of its keys, or block on one? */
RACES static inline bool partition_seems_followed(const struct partition *partition)
{
    return ((const volatile struct partition *)partition)->follows != NULL;
}

#endif
