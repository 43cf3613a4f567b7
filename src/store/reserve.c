/* How much memory several changes may take at most, so that a slab can promise it before the first one is
 * made (mutate_reserve_* in store/mutate/mutate.h). The bounds are generous, since a promise costs no memory:
 * only a slab near the end of its address space refuses by them what might have fitted. Debug builds check in
 * each allocation that a promise is kept (slab.c). Tests: test/unit/store/store_atomic_test.c. */
#include "store/internal.h"
#include "types/meta.h"
#include "types/stream_group.h"

#define AREA_MAX      4416u        /* longest inline area of a collection, and an item's head */
#define ELEMENT_EXTRA 64u          /* lengths, score, deadline; rounding up of sizes up to 1 KiB */
#define TREE_STEP     3072u        /* zset_tree_edit.c: an insertion with its splits and what they copy */
#define FIXED         (192u << 10) /* a small form that becomes a large one; a table's first segment; wheel */

/* Of an allocation larger than 1 KiB the slab may round up by an eighth at most. */
static uint64_t rounded(uint64_t bytes)
{
    return bytes + bytes / 8;
}

/* The most that the metadata of one key or element takes. */
static uint64_t meta_most(const struct partition *partition)
{
    return UNLIKELY(partition->slab.has_meta) ? meta_size(META_MAX) : 0;
}

/* Nodes of a sorted set's tree, or places in the heap of deadlines (which take less). */
static uint64_t order_growth(uint64_t count, uint64_t added)
{
    uint64_t each = added * TREE_STEP, all = (count + added) * 128;
    return each < all ? each : all;
}

static int reserve(struct partition *partition, uint64_t bytes)
{
    struct store_env *env = partition->env;
    CHECK(env); /* P1 */
    if (!slab_reserve(&partition->slab, bytes)) {
        mutate_release(env);
        return VALUE_NO_MEMORY;
    }
    if (!partition->reserved_next) {
        partition->reserved_next = env->reserved ? env->reserved : partition; /* the last one ends the list */
        env->reserved = partition;
    }
    return VALUE_OK;
}

void mutate_release(struct store_env *env)
{
    struct partition *partition = env->reserved;
    env->reserved = NULL;
    while (partition) {
        struct partition *next = partition->reserved_next;
        slab_release(&partition->slab);
        partition->reserved_next = NULL;
        partition->reserved_keys = 0;
        partition = next == partition ? NULL : next;
    }
}

int mutate_reserve_elements(struct entry *entry, uint64_t count, uint64_t bytes)
{
    struct partition *partition = entry->partition;
    struct keyspace *keyspace = partition_keyspace(partition, entry->key.db);
    uint64_t present = entry->item ? entry_count(entry) : 0;
    /* The item moves with its area a few times: to each number of pages that it comes to have. */
    uint64_t item = 6 * rounded(entry->key.name.len + AREA_MAX + meta_most(partition));
    /* Also of a hash that is there: its last field may be found dead, and the key made anew. */
    uint64_t key = table_growth_max(table_count(&keyspace->table), 1);
    uint64_t elements = rounded(bytes + count * meta_most(partition)) + count * ELEMENT_EXTRA;
    /* An element is allocated a second time if its metadata then gets another length. */
    if (UNLIKELY(partition->slab.has_meta)) elements *= 2;
    return reserve(partition, item + key + elements + table_growth_max(present, count) +
                                  order_growth(present, count) + FIXED);
}

int mutate_reserve_pending(struct entry *entry, uint64_t names, uint64_t bytes, uint64_t count)
{
    bool is_stream = entry->item && item_type(entry->item) == ITEM_STREAM;
    uint64_t present = is_stream ? stream_pending_count(&entry->value) : 0;
    uint64_t items = rounded(bytes) + (2 * names + count) * ELEMENT_EXTRA + names * TREE_STEP;
    if (mutate_reserve_elements(entry, 0, 0) != VALUE_OK) return VALUE_NO_MEMORY;
    return reserve(entry->partition, items + 2 * order_growth(present, count));
}

int mutate_reserve_string(struct partition *partition, const struct key *key, size_t len)
{
    struct keyspace *keyspace = partition_keyspace(partition, key->db);
    uint64_t item = rounded(key->name.len + len + meta_most(partition)) + 2 * ELEMENT_EXTRA;
    if (UNLIKELY(partition->slab.has_meta)) item *= 2; /* entry_set_meta() may move it */
    /* The table grows once for all keys of a command, not for each. */
    const uint64_t held = table_count(&keyspace->table);
    const uint32_t earlier = partition->reserved_db == key->db ? partition->reserved_keys : 0;
    const int result = reserve(partition, item + table_growth_max(held, earlier + 1) -
                                              (earlier ? table_growth_max(held, earlier) : 0));
    if (result != VALUE_OK) return result;
    partition->reserved_keys = earlier + 1;
    partition->reserved_db = key->db;
    return VALUE_OK;
}

int mutate_reserve_ttl(struct partition *partition)
{
    return reserve(partition, rounded(WHEEL_SLOTS * sizeof(slab_handle)) + ELEMENT_EXTRA);
}
