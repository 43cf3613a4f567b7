/* Partitions: life, look-up, iteration and expiry slices; see partition.h. */
#include "store/partition.h"

#include <stdlib.h>
#include "base/hash.h"
#include "base/mark.h"
#include "base/mutant.h"
#include "store/internal.h"
#include "store/follow.h"
#include "store/hidden.h"
#include "store/in_use.h"
#include "store/usage.h"

/* ---- the table's view of items ---- */

static uint64_t item_table_hash(void *context, slab_handle handle)
{
    struct partition *partition = context;
    return key_hash(partition->env, item_key(slab_ptr(&partition->slab, handle)));
}

const struct table_type store_item_table = {.hash = item_table_hash};

uint64_t key_hash(const struct store_env *env, struct slice name)
{
    return hash_bytes(name.ptr, name.len, env->hash_seed);
}

/* ---- life ---- */

bool partition_init(struct partition *partition, uint16_t id, uint16_t databases,
                    const struct slab_memory *memory, size_t limit_bytes)
{
    CHECK(databases > 0 && databases <= PARTITION_DATABASES_MAX);
    memset(partition, 0, sizeof *partition);
    partition->id = partition->index = id;
    partition->may_evict = true;
    partition->databases = databases;
    partition->limit_bytes = limit_bytes;
    partition->timers = (struct partition_timers){INT64_MAX, INT64_MAX, INT64_MAX, INT64_MAX, 0};
    struct other_keyspaces *others = calloc(1, sizeof *others + (databases - 1U) * sizeof others->of[0]);
    if (!others) return false;
    partition->others = others->of;
    if (slab_init(&partition->slab, memory, limit_bytes) != 0) {
        free(others);
        return false;
    }
    for (unsigned i = 0; i < databases; i++) {
        partition->keyspace_of_db[i] = (uint8_t)i;
        table_init(&partition_keyspace_at(partition, i)->table);
    }
    return true;
}

void partition_destroy(struct partition *partition)
{
    follow_destroy(partition->follows);
    free(partition->last_changes);
    if (partition->derived) partition->derived->destroy(partition);
    slab_destroy(&partition->slab);
    if (partition->others) free(partition_others(partition));
}

static const struct keyspace *partition_keyspace_const(const struct partition *partition, uint8_t db)
{
    uint8_t keyspace = partition->keyspace_of_db[db];
    return keyspace == 0 ? &partition->first : &partition->others[keyspace - 1];
}

uint64_t partition_keys(const struct partition *partition, uint8_t db)
{
    const struct keyspace *keyspace = partition_keyspace_const(partition, db);
    return table_count(&keyspace->table) - keyspace->hidden;
}

uint64_t partition_expires(const struct partition *partition, uint8_t db)
{
    return partition_keyspace_const(partition, db)->expires;
}

uint64_t partition_timed_hashes(const struct partition *partition, uint8_t db)
{
    return partition_keyspace_const(partition, db)->timed_hashes;
}

uint64_t partition_table_bytes(const struct partition *partition, uint8_t db)
{
    return table_memory(&partition_keyspace_const(partition, db)->table);
}

/* ---- look-up ---- */

__attribute__((always_inline)) static inline bool key_matches(void *context, slab_handle handle,
                                                              const void *wanted)
{
    struct partition *partition = context;
    const struct key *key = wanted;
    const struct item *item = slab_ptr(&partition->slab, handle);
    return item_key_len(item) == key->name.len &&
           slice_same_name(item_key_bytes(item), key->name.ptr, key->name.len);
}

/* Prefetching may read a directory or a bucket that the lock's holder has just freed. The slab stays
 * mapped, and the result only chooses what to prefetch, so AddressSanitizer is told that this is meant. */
#define MAY_SEE_FREED RACES __attribute__((no_sanitize("address")))

MAY_SEE_FREED static const struct keyspace *seen_keyspace(const struct partition *partition, uint8_t db)
{
    uint8_t at = *(const volatile uint8_t *)&partition->keyspace_of_db[db];
    return at ? &partition->others[at - 1] : &partition->first;
}

/* The pointer to the key's word in the directory, or to the table's only word. */
MAY_SEE_FREED static const void *seen_segment_word(const struct key_lookup *lookup)
{
    const struct partition *partition = lookup->partition;
    const volatile struct table *table = &seen_keyspace(partition, lookup->db)->table;
    const unsigned depth = table->depth;
    const uint64_t at = ((uint64_t)table->directory << 3) +
                        (lookup->hash >> 1 >> (63 - depth)) * sizeof(struct table_segment);
    if (!depth || at + sizeof(struct table_segment) > partition->limit_bytes)
        return (const void *)&table->only;
    return partition->slab.base + at;
}

MAY_SEE_FREED static struct table_segment read_segment_word(const void *place)
{
    struct table_segment segment;
    uint64_t word;
    memcpy(&word, place, sizeof word);
    __asm__("" : "+r"(word)); /* it is read only once */
    memcpy(&segment, &word, sizeof segment);
    segment.depth &= 63;
    return segment;
}

/* NULL: the word is nonsense, or the table is empty. */
MAY_SEE_FREED static const struct table_bucket *seen_bucket(const struct partition *partition,
                                                            struct table_segment segment, uint32_t index)
{
    const uint64_t at = ((uint64_t)segment.buckets << 3) + index * sizeof(struct table_bucket);
    if (!segment.homes || at % sizeof(struct table_bucket) || at >= partition->limit_bytes) return NULL;
    return (const struct table_bucket *)(partition->slab.base + at);
}

/* The other buckets in which keys may be that are not in their home bucket. */
struct detours {
    size_t count;
    struct detour {
        const struct key_lookup *lookup;
        const struct table_bucket *bucket;
    } items[64];
};

MAY_SEE_FREED static void add_detours(struct detours *detours, const struct key_lookup *lookup,
                                      unsigned control)
{
    const struct table_segment segment = read_segment_word(seen_segment_word(lookup));
    const uint32_t after = table_home(segment, lookup->hash) + 1;
    const uint32_t neighbour = after == segment.homes ? 0 : after;
    for (; control && detours->count < ARRAY_LEN(detours->items); control &= control - 1) {
        const uint32_t index = control & TABLE_NEIGHBOUR
                                   ? neighbour
                                   : segment.homes + (uint32_t)__builtin_ctz(control / TABLE_STASH(0));
        const struct table_bucket *bucket = seen_bucket(lookup->partition, segment, index);
        __builtin_prefetch(bucket);
        if (bucket) detours->items[detours->count++] = (struct detour){lookup, bucket};
    }
}

MAY_SEE_FREED void partition_prefetch_keys(struct key_lookup *lookups, size_t count)
{
    struct key_lookup *const end = lookups + count;
    struct detours detours;
    detours.count = 0;
    for (struct key_lookup *lookup = lookups; lookup < end; lookup++)
        __builtin_prefetch(lookup->next = seen_segment_word(lookup));
    for (struct key_lookup *lookup = lookups; lookup < end; lookup++) {
        const struct table_segment segment = read_segment_word(lookup->next);
        lookup->next = seen_bucket(lookup->partition, segment, table_home(segment, lookup->hash));
        __builtin_prefetch(lookup->next);
    }
    for (const struct key_lookup *lookup = lookups; lookup < end; lookup++) {
        const struct table_bucket *home = lookup->next;
        if (!home || LIKELY(table_prefetch_items(home, &lookup->partition->slab, lookup->hash))) continue;
        const unsigned control = home->control & TABLE_OVERFLOW;
        if (control) add_detours(&detours, lookup, control);
    }
    for (const struct detour *at = detours.items; at < detours.items + detours.count; at++)
        table_prefetch_items(at->bucket, &at->lookup->partition->slab, at->lookup->hash);
}

RACES void partition_read_tally(const struct partition *partition, uint8_t db, struct partition_tally *out)
{
    const volatile struct partition *seen = partition;
    const struct keyspace keyspace = *(const volatile struct keyspace *)seen_keyspace(partition, db);
    const uint64_t keys = keyspace.table.count > keyspace.hidden ? keyspace.table.count - keyspace.hidden : 0;
    *out = (struct partition_tally){.keys = keys,
                                    .expires = keyspace.expires,
                                    .deadline_sum_ms = keyspace.deadline_sum_ms,
                                    .timed_hashes = keyspace.timed_hashes,
                                    .table_bytes = table_memory(&keyspace.table),
                                    .used_bytes = seen->slab.used_bytes,
                                    .retired_bytes = (uint64_t)seen->slab.retired_pages * SLAB_PAGE_BYTES,
                                    .held_bytes = seen->slab.held_bytes,
                                    .pending_objects = seen->pending_objects};
}

RACES uint64_t partition_seems_to_have(const struct partition *partition, uint8_t db)
{
    return *(const volatile uint32_t *)&seen_keyspace(partition, db)->table.count;
}

RACES uint64_t partition_count_hint(const struct partition *partition, bool only_volatile)
{
    const volatile struct keyspace *first = &partition->first, *others = partition->others;
    uint64_t count = only_volatile ? first->expires : first->table.count;
    for (unsigned k = 0; k + 1 < partition->databases; k++)
        count += only_volatile ? others[k].expires : others[k].table.count;
    return count;
}

RACES bool partition_has_pending(const struct partition *partition)
{
    const volatile struct partition *seen = partition;
    /* The value that is being freed is off the stack. */
    return seen->pending || seen->pending_objects || slab_can_collect(&partition->slab);
}

void partition_reserve_keys(struct partition *partition, uint8_t db, uint32_t count)
{
    CHECK(partition->env);
    partition_note_database(partition, db);
    table_reserve(&partition_keyspace(partition, db)->table, &partition->slab, count);
}

__attribute__((always_inline)) static inline void point_at(struct entry *entry, struct partition *partition,
                                                           slab_handle *slot)
{
    entry->partition = partition;
    entry->slot = slot;
    entry->item = slot ? slab_ptr(&partition->slab, *slot) : NULL;
    entry_refresh(entry);
}

void entry_at(struct entry *entry, struct partition *partition, slab_handle *slot)
{
    point_at(entry, partition, slot);
}

static bool keeps_expired(const struct partition *partition)
{
    return partition->env->expired_stay || partition_peers(partition) || partition->is_replica;
}

__attribute__((always_inline)) static inline bool find(struct entry *entry, struct partition *partition,
                                                       const struct key *key)
{
    CHECK(partition->env);
    /* Field by field: a wide load would wait for the caller's narrow store of `db` to reach the cache. */
    entry->key.name = key->name;
    entry->key.hash = key->hash;
    entry->key.db = key->db;
    struct keyspace *keyspace = partition_keyspace(partition, key->db);
    point_at(entry, partition,
             table_find(&keyspace->table, &partition->slab, key->hash, key_matches, partition, key));
    if (!entry->item) return false;
    bool stays = MUTANT(pause_serves_expired) && partition->env->expired_stay;
    if (UNLIKELY(item_has_expiry(entry->item)) && item_is_expired(entry->item, partition->env) && !stays) {
        if (keeps_expired(partition)) {
            MARK("partition.expired_hidden");
            follow_see(partition->follows, key->name, key->hash, key->db, true);
            entry_at(entry, partition, NULL);
        } else {
            MARK("partition.expired_on_access");
            entry_expire(entry);
        }
        return false;
    }
    return true;
}

bool entry_find(struct entry *entry, struct partition *partition, const struct key *key)
{
    return find(entry, partition, key);
}

bool entry_access(struct entry *entry, struct partition *partition, const struct key *key)
{
    if (!find(entry, partition, key)) return false;
    if (UNLIKELY(partition->env->no_touch)) return true;
    if (UNLIKELY(partition->env->share_use != NULL))
        usage_touch_and_share(entry);
    else
        usage_touch(entry->item, partition->env);
    return true;
}

void partition_bury(const struct entry *entry)
{
    struct partition *partition = entry->partition;
    struct entry dead = {.key = entry->key};
    struct keyspace *keyspace = partition_keyspace(partition, entry->key.db);
    entry_at(
        &dead, partition,
        table_find(&keyspace->table, &partition->slab, entry->key.hash, key_matches, partition, &entry->key));
    if (!dead.item) return;
    entry_replaces(&dead);
    if (item_is_hidden(dead.item))
        mutate_key_delete(&dead, RECORD_OVERWRITTEN); /* its expiry has been announced */
    else
        entry_expire(&dead); /* those who follow the records have it, too */
}

/* ---- iteration ---- */

struct scan {
    struct partition *partition;
    partition_visit *visit;
    void *context;
    uint8_t db;
};

static void scan_item(void *context, slab_handle handle)
{
    struct scan *scan = context;
    struct partition *partition = scan->partition;
    struct entry entry = {.partition = partition, .item = slab_ptr(&partition->slab, handle)};
    if (item_is_expired(entry.item, partition->env)) return;
    entry.key = (struct key){.name = item_key(entry.item), .db = scan->db};
    entry_refresh(&entry);
    scan->visit(scan->context, &entry);
}

uint64_t partition_scan(struct partition *partition, uint8_t db, uint64_t cursor, partition_visit *visit,
                        void *context)
{
    struct scan scan = {partition, visit, context, db};
    return table_scan(&partition_keyspace(partition, db)->table, &partition->slab, &store_item_table,
                      partition, cursor, scan_item, &scan);
}

bool partition_random(struct partition *partition, uint8_t db, struct entry *entry, bool *dead)
{
    struct table *table = &partition_keyspace(partition, db)->table;
    bool stays = partition->env->expiry_paused || keeps_expired(partition);
    for (int tries = 0; table_count(table) > 0; tries++) {
        slab_handle *slot = table_random(table, &partition->slab, partition->env->prng);
        entry_at(entry, partition, slot);
        entry->key = (struct key){.name = item_key(entry->item), .db = db};
        entry->key.hash = key_hash(partition->env, entry->key.name);
        *dead = item_is_expired(entry->item, partition->env);
        if (!*dead || (stays && tries >= 10)) return true;
        if (!stays) entry_expire(entry);
    }
    return false;
}

/* ---- expiry ---- */

bool partition_expire(struct partition *partition, int steps)
{
    int64_t now_ms = partition->env->now_ms;
    while (steps > 0) {
        slab_handle handle = wheel_pop(&partition->wheel, &partition->slab, now_ms, &steps);
        if (!handle) break;
        store_expire_item(partition, handle, &steps);
    }
    if (UNLIKELY(partition->timers.next_ms <= now_ms)) partition_run_timers(partition, &steps);
    wheel_release_if_empty(&partition->wheel, &partition->slab);
    return partition_next_expiry_ms(partition) <= now_ms;
}
