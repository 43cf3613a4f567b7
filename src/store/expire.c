/* What the timing wheel gives out: a key that is due dies, a hash loses the fields that are due, and an item
 * whose deadline was moved meanwhile is filed again. */
#include "store/internal.h"

#include "store/mutate/mutate_hash.h"

static bool match_handle(void *context, slab_handle handle, const void *wanted)
{
    (void)context;
    return handle == *(const slab_handle *)wanted;
}

/* An item knows its name but not its keyspace; most nodes use one. */
bool entry_of_handle(struct entry *entry, struct partition *partition, uint64_t hash, slab_handle handle)
{
    for (int db = 0; db < partition->databases; db++) {
        struct keyspace *keyspace = partition_keyspace(partition, (uint8_t)db);
        slab_handle *slot =
            table_find(&keyspace->table, &partition->slab, hash, match_handle, partition, &handle);
        if (!slot) continue;
        entry_at(entry, partition, slot);
        entry->key = (struct key){.name = item_key(entry->item), .hash = hash, .db = (uint8_t)db};
        return true;
    }
    return false;
}

bool entry_of_item(struct entry *entry, struct partition *partition, slab_handle handle)
{
    struct slice name = item_key(slab_ptr(&partition->slab, handle));
    return entry_of_handle(entry, partition, key_hash(partition->env, name), handle);
}

static void look_again(struct partition *partition, slab_handle handle)
{
    wheel_remove(&partition->wheel, &partition->slab, handle);
    partition_file(partition, handle, partition->env->now_ms + OUTLIVES_MS);
}

static bool is_due(const struct entry *entry)
{
    const struct store_env *env = entry->partition->env;
    return item_is_expired(entry->item, env) || collection_earliest_ms(entry) < env->now_ms;
}

void store_expire_item(struct partition *partition, slab_handle handle, int *steps)
{
    struct entry entry;
    /* It is in no list now; file it (far) first, so that every path below finds W1 true. */
    partition_file(partition, handle, INT64_MAX);
    if (!entry_of_item(&entry, partition, handle)) {
        CHECK(partition->pending); /* of a flushed keyspace, and about to go */
        return;
    }
    const struct store_peers *peers = partition_peers(partition);
    if (UNLIKELY(peers != NULL) && is_due(&entry)) {
        look_again(partition, handle); /* at whatever has to stay */
        peers->frees_due(peers->context, &entry);
        return;
    }
    if (item_is_expired(entry.item, partition->env)) {
        entry_expire(&entry);
        return;
    }
    if (item_type(entry.item) == ITEM_HASH) {
        *steps -= mutate_hash_expire_fields(&entry, partition->env->now_ms, *steps);
        if (!entry.item) return;
    }
    CHECK(entry_file_again(&entry));
}
