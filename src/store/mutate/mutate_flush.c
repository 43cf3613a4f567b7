/* See mutate_flush.h. The spared items stay where they are, and move to a new table. */
#include "store/mutate/mutate_flush.h"

#include "store/hidden.h"
#include "store/internal.h"

static bool add_item(struct keyspace *keyspace, const struct entry *entry)
{
    struct partition *partition = entry->partition;
    if (item_is_hidden(entry->item))
        keyspace->hidden++;
    else
        keyspace_count_deadline(keyspace, ITEM_NO_DEADLINE, item_deadline(entry->item));
    keyspace->timed_hashes += entry_is_timed_hash(entry);
    return table_insert(&keyspace->table, &partition->slab, &store_item_table, partition, entry->key.hash,
                        *entry->slot) != NULL;
}

int mutate_flush_except(struct partition *partition, uint8_t db, const struct key *spared, size_t count)
{
    struct keyspace *keyspace = partition_keyspace(partition, db);
    struct keyspace next = {0};
    struct entry entry;
    CHECK(partition->env->expiry_paused);
    if (count == table_count(&keyspace->table)) return VALUE_OK;
    for (size_t i = 0; i < count; i++) {
        CHECK(entry_find(&entry, partition, &spared[i]));
        if (add_item(&next, &entry)) continue;
        table_destroy(&next.table, &partition->slab);
        return VALUE_NO_MEMORY;
    }
    for (size_t i = 0; i < count; i++) {
        CHECK(entry_find(&entry, partition, &spared[i]));
        table_remove(&keyspace->table, &partition->slab, &store_item_table, partition, spared[i].hash,
                     entry.slot);
    }
    mutate_flush(partition, db);
    table_destroy(&keyspace->table, &partition->slab);
    *keyspace = next;
    struct follow_table *follows = partition->follows;
    partition->follows = NULL; /* for WATCH, the spared keys have not changed */
    for (size_t i = 0; i < count; i++)
        if (entry_find(&entry, partition, &spared[i]) && !item_is_hidden(entry.item))
            entry_emit_revived(&entry);
    partition->follows = follows;
    return VALUE_OK;
}
