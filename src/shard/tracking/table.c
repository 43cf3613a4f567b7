/* The table of keys that clients have read: a hash table for each partition, in the order of arrival.
 *
 * Bounds: tracking-table-max-keys keys, BYTES_PER_KEY on average for their names and readers, and READERS_MAX
 * readers of one key. Readers that have gone stay until their key changes or is evicted. */
#include "shard/tracking/internal.h"

#include <stdlib.h>

#define BYTES_PER_KEY 256
#define BYTES_LEAST   (UINT64_C(16) << 20)
#define READERS_MAX   65536

struct tracked_key {
    struct chain_node node;
    struct tracked_key *older, *newer;
    uint64_t *readers; /* sorted; &first_reader while there is room for one */
    uint64_t first_reader;
    uint32_t count, capacity;
    uint32_t name_len;
    char name[];
};

/* With its share of the buckets. */
static uint64_t bytes_of(const struct tracked_key *key)
{
    const size_t reader_bytes = key->capacity > 1 ? key->capacity * sizeof *key->readers : 0;
    return sizeof *key + key->name_len + reader_bytes + 2 * sizeof(struct chain_node *);
}

static void free_key(struct tracked_key *key)
{
    if (key->capacity > 1) free(key->readers);
    free(key);
}

static void count_growth(struct shard *shard, struct tracking_table *table, int64_t items, int64_t bytes)
{
    table->items += (uint64_t)items;
    table->bytes += (uint64_t)bytes;
    atomic_fetch_add_explicit(&shard->node->tracking_counts.items, (uint64_t)items, memory_order_relaxed);
    atomic_fetch_add_explicit(&shard->node->tracking->table_bytes, (uint64_t)bytes, memory_order_relaxed);
    memory_change(shard, bytes);
}

/* ---- one table, which is locked ---- */

static struct tracked_key *find(const struct tracking_table *table, struct slice name, uint64_t hash)
{
    for (struct chain_node *node = chain_find(&table->keys, hash); node; node = chain_find_next(node)) {
        struct tracked_key *key = OWNER_OF(node, struct tracked_key, node);
        if (slice_equal(name, (struct slice){key->name, key->name_len})) return key;
    }
    return NULL;
}

static bool insert(struct shard *shard, struct tracking_table *table, struct slice name, uint64_t hash,
                   uint64_t reader)
{
    struct tracked_key *key = chain_reserve(&table->keys) ? malloc(sizeof *key + name.len) : NULL;
    if (!key) {
        chain_trim(&table->keys);
        return false;
    }
    *key = (struct tracked_key){.node.hash = hash,
                                .older = table->newest,
                                .readers = &key->first_reader,
                                .first_reader = reader,
                                .count = 1,
                                .capacity = 1,
                                .name_len = (uint32_t)name.len};
    if (name.len) memcpy(key->name, name.ptr, name.len);
    chain_add(&table->keys, &key->node);
    *(table->newest ? &table->newest->newer : &table->oldest) = key;
    table->newest = key;
    atomic_store_explicit(&table->count, table->keys.count, memory_order_relaxed);
    atomic_fetch_add(&shard->node->tracking_counts.keys, 1);
    count_growth(shard, table, 1, (int64_t)bytes_of(key));
    return true;
}

static bool add_reader(struct shard *shard, struct tracking_table *table, struct tracked_key *key,
                       uint64_t reader)
{
    const size_t at = readers_search(key->readers, key->count, reader);
    const uint64_t bytes_before = bytes_of(key);
    if (at < key->count && key->readers[at] == reader) return true;
    if (key->count == key->capacity) {
        CHECK(key->capacity >= 1);
        const uint32_t capacity = 2 * key->capacity;
        uint64_t *grown = realloc(key->capacity > 1 ? key->readers : NULL, capacity * sizeof *grown);
        if (!grown) return false;
        if (key->capacity == 1) grown[0] = key->first_reader;
        key->readers = grown;
        key->capacity = capacity;
    }
    memmove(key->readers + at + 1, key->readers + at, (key->count - at) * sizeof *key->readers);
    key->readers[at] = reader;
    key->count++;
    count_growth(shard, table, 1, (int64_t)(bytes_of(key) - bytes_before));
    return true;
}

/* The caller takes it off the node's count of keys. */
static void remove_key(struct shard *shard, struct tracking_table *table, struct tracked_key *key,
                       uint64_t silent_reader)
{
    const struct slice name = {key->name, key->name_len};
    for (uint32_t i = 0; i < key->count; i++)
        if (key->readers[i] != silent_reader) tracking_invalidate(shard, key->readers[i], &name);
    chain_remove(&table->keys, &key->node);
    *(key->older ? &key->older->newer : &table->oldest) = key->newer;
    *(key->newer ? &key->newer->older : &table->newest) = key->older;
    atomic_store_explicit(&table->count, table->keys.count, memory_order_relaxed);
    count_growth(shard, table, -(int64_t)key->count, -(int64_t)bytes_of(key));
    free_key(key);
}

static void invalidate(struct shard *shard, struct tracking_table *table, struct tracked_key *key,
                       uint64_t silent_reader)
{
    atomic_fetch_sub(&shard->node->tracking_counts.keys, 1);
    remove_key(shard, table, key, silent_reader);
}

/* ---- eviction ---- */

static bool is_over_limit(const struct shard *shard, uint64_t keys)
{
    const uint64_t limit = (uint64_t)shard->config.tracking_table_max_keys;
    const uint64_t bytes = atomic_load_explicit(&shard->node->tracking->table_bytes, memory_order_relaxed);
    return limit && keys && (keys > limit || (bytes > BYTES_LEAST && bytes / BYTES_PER_KEY > limit));
}

/* Takes one key off the count, so that shards that evict at the same time do not go below the limit. */
static bool claim_eviction(const struct shard *shard)
{
    _Atomic uint64_t *count = &shard->node->tracking_counts.keys;
    for (uint64_t keys = atomic_load(count); is_over_limit(shard, keys);)
        if (atomic_compare_exchange_weak(count, &keys, keys - 1)) return true;
    return false;
}

/* The fuller of the next two tables that have keys, since hash tags can fill them very unevenly. */
static struct tracking_table *choose_victim(struct shard *shard)
{
    struct tracking_table *fullest = NULL;
    uint32_t most = 0;
    for (int looked = 0, found = 0; looked < PARTITION_COUNT && found < 2; looked++) {
        struct tracking_table *table = &shard->node->tracking->tables[shard->tracking.evict_cursor++];
        const uint32_t count = atomic_load_explicit(&table->count, memory_order_relaxed);
        found += count > 0;
        if (count <= most) continue;
        most = count;
        fullest = table;
    }
    return fullest;
}

static bool evict(struct shard *shard, uint64_t work)
{
    for (; is_over_limit(shard, atomic_load(&shard->node->tracking_counts.keys)); work--) {
        struct tracking_table *table = work ? choose_victim(shard) : NULL;
        if (!table) return true;
        io_mutex_lock(&table->lock);
        struct tracked_key *key = table->oldest;
        if (key && claim_eviction(shard)) {
            if (MUTANT(tracking_evicts_silently)) key->readers[0] = TRACKING_ID_MAX;
            remove_key(shard, table, key, 0);
        }
        io_mutex_unlock(&table->lock);
    }
    return false;
}

void tracking_table_free_discarded(struct shard *shard, uint64_t work)
{
    for (; work && shard->tracking.discarded; work--) {
        struct tracked_key *key = shard->tracking.discarded;
        shard->tracking.discarded = key->newer;
        memory_change(shard, -(int64_t)bytes_of(key));
        free_key(key);
    }
}

bool tracking_table_trim(struct shard *shard, uint64_t work)
{
    tracking_table_free_discarded(shard, work);
    return evict(shard, work) || shard->tracking.discarded;
}

/* ---- reads and changes ---- */

bool tracking_table_add(struct shard *shard, unsigned partition, struct slice name, uint64_t reader)
{
    struct tracking_table *table = &shard->node->tracking->tables[partition];
    const uint64_t hash = key_hash(&shard->env, name);
    io_mutex_lock(&table->lock);
    struct tracked_key *key = find(table, name, hash);
    if (key && key->count == READERS_MAX) {
        invalidate(shard, table, key, reader);
        key = NULL;
    }
    const bool is_added =
        key ? add_reader(shard, table, key, reader) : insert(shard, table, name, hash, reader);
    io_mutex_unlock(&table->lock);
    /* More than it has added, in proportion to a long name, so that reads cannot outrun eviction. */
    if (tracking_table_trim(shard, 2 + name.len / sizeof *key)) shard->tracking.is_due = true;
    return is_added;
}

void tracking_table_invalidate(struct shard *shard, unsigned partition, struct slice name, uint64_t hash,
                               uint64_t silent_reader)
{
    struct tracking_table *table = &shard->node->tracking->tables[partition];
    io_mutex_lock(&table->lock);
    struct tracked_key *key = find(table, name, hash);
    if (key) invalidate(shard, table, key, silent_reader);
    io_mutex_unlock(&table->lock);
}

void tracking_table_invalidate_all(struct shard *shard, unsigned partition)
{
    struct tracking_table *table = &shard->node->tracking->tables[partition];
    io_mutex_lock(&table->lock);
    for (struct tracked_key *key = table->oldest, *next; key; key = next) {
        next = key->newer;
        invalidate(shard, table, key, 0);
    }
    io_mutex_unlock(&table->lock);
}

void tracking_table_discard(struct shard *shard)
{
    struct node *node = shard->node;
    for (struct tracking_table *table = node->tracking->tables;
         table < node->tracking->tables + PARTITION_COUNT; table++) {
        if (!atomic_load_explicit(&table->count, memory_order_relaxed)) continue;
        io_mutex_lock(&table->lock);
        if (table->newest) {
            table->newest->newer = shard->tracking.discarded;
            shard->tracking.discarded = table->oldest;
            shard->tracking.is_due = true;
        }
        atomic_fetch_sub(&node->tracking_counts.keys, table->keys.count);
        atomic_fetch_sub(&node->tracking_counts.items, table->items);
        atomic_fetch_sub(&node->tracking->table_bytes, table->bytes);
        table->oldest = table->newest = NULL;
        table->items = table->bytes = table->keys.count = 0;
        chain_trim(&table->keys);
        atomic_store_explicit(&table->count, 0, memory_order_relaxed);
        io_mutex_unlock(&table->lock);
    }
}

void tracking_table_free(struct tracking_table *table)
{
    for (struct tracked_key *key = table->oldest, *next; key; key = next) {
        next = key->newer;
        free_key(key);
    }
    free((void *)table->keys.buckets);
}
