/* Mutators of whole keys: delete, expire, rename, copy, flush, swap; and the entry side of collections'
 * mutators. Tests: test/unit/store/store_atomic_test.c. */
#include "store/internal.h"

#include <stdlib.h>
#include "base/mutant.h"
#include "base/number.h"
#include "store/mutate/build.h"
#include "store/event.h"
#include "store/follow.h"
#include "store/mutate/mutate_stream.h"
#include "store/replay/tell.h"
#include "store/in_use.h"
#include "store/usage.h"

int mutate_key_delete(struct entry *entry, enum record_delete_reason reason)
{
    CHECK(entry->item);
    int64_t why = reason;
    struct slice args[1] = {record_int(&why)};
    entry_emit(entry, RECORD_KEY_DELETE, args, 1); /* before the removal: the name may be the item's own */
    if (reason == RECORD_EXPIRED) entry_announce(entry, CONFIG_EVENT_EXPIRED, "expired");
    if (reason == RECORD_EVICTED && !item_is_hidden(entry->item))
        entry_announce(entry, CONFIG_EVENT_EVICTED, "evicted");
    if (reason == RECORD_EMPTIED) entry->partition->env->stats.dirty--; /* one change with the one before */
    entry_remove(entry);
    return VALUE_OK;
}

void mutate_key_invalidate(struct entry *entry)
{
    int64_t why = RECORD_DELETED;
    if (LIKELY(!partition_peers(entry->partition))) return;
    partition_bury(entry);
    entry_emit_for_peers(entry, RECORD_KEY_DELETE, &(struct slice){(const char *)&why, sizeof why}, 1);
}

void mutate_key_miss(struct entry *entry)
{
    const struct store_peers *peers = partition_peers(entry->partition);
    int64_t why = RECORD_OVERWRITTEN; /* no tombstone, so it spares what this node has not seen */
    if (!peers || !peers->invalidates || !peers->invalidates(peers->context, entry)) return;
    entry_emit_for_peers(entry, RECORD_KEY_DELETE, &(struct slice){(const char *)&why, sizeof why}, 1);
}

int mutate_key_expire(struct entry *entry, int64_t deadline_ms)
{
    CHECK(entry->item);
    if (!entry_set_deadline(entry, deadline_ms)) return VALUE_NO_MEMORY;
    struct slice args[1] = {record_int(&deadline_ms)};
    entry_emit(entry, RECORD_KEY_EXPIRE, args, 1);
    return VALUE_OK;
}

/* ---- whole values ---- */

static int copy_value(const struct entry *from, struct entry *to)
{
    char scratch[NUMBER_I64_MAX + 1];
    if (item_representation(from->item) != ITEM_COLLECTION) {
        struct slice value = entry_string(from, scratch);
        int64_t deadline_ms = MUTANT(rename_drops_ttl) ? ITEM_NO_DEADLINE : item_deadline(from->item);
        return mutate_string_set_as(to, value, item_representation(from->item), deadline_ms);
    }
    return collection_store_copy(from, to);
}

/* Peers are about to learn of this value. */
static bool is_shared_stream(const struct entry *entry)
{
    const struct store_env *env = entry->partition->env;
    return partition_peers(entry->partition) && !env->applied && item_type(entry->item) == ITEM_STREAM;
}

static void emit_told(void *context, struct entry *entry, enum record_op op, const struct slice *args,
                      int args_count)
{
    if (op >= RECORD_STREAM_APPEND && is_shared_stream(entry) && !mutate_stream_shares(entry, op)) return;
    const bool is_first = op == RECORD_KEY_STORE || op == RECORD_STRING_SET;
    (is_first ? entry_emit : entry_emit_part)(entry, op, args, args_count);
}

void mutate_key_stored(struct entry *entry)
{
    struct store_env *env = entry->partition->env;
    if (LIKELY(!env->record_sink)) {
        entry_emit(entry, RECORD_KEY_STORE, NULL, 0);
        return;
    }
    if (is_shared_stream(entry)) mutate_stream_share(entry);
    mutate_unit_begin(env); /* it may take several records */
    (partition_peers(entry->partition) ? tell_elements : tell_value)(entry, emit_told, NULL);
    mutate_unit_end(env);
}

int mutate_key_copy(const struct entry *from, struct entry *to)
{
    CHECK(from->item);
    return copy_value(from, to);
}

/* Gives `to`, of the same partition, a value whose nodes are those of `from`: whatever its size, only its
 * inline area is copied. Emits nothing. */
static int share_value(const struct entry *from, struct entry *to)
{
    int64_t deadline_ms = item_deadline(from->item);
    if (item_representation(from->item) == ITEM_LARGE) {
        struct item_large large;
        memcpy(&large, from->value.bytes, sizeof large);
        return mutate_string_adopt(to, &large, deadline_ms);
    }
    struct build build;
    build_begin(&build, to->partition, item_type(from->item), from->value.len, NULL);
    memcpy(build.area, from->value.bytes, from->value.len);
    return build_place(&build, to, deadline_ms);
}

static void emit_shared_value(struct entry *entry, bool is_new)
{
    if (is_new) entry->partition->creation = entry->partition->sequence + 1;
    if (item_representation(entry->item) != ITEM_LARGE) {
        mutate_key_stored(entry);
        return;
    }
    char scratch[NUMBER_I64_MAX + 1];
    int64_t deadline_ms = item_deadline(entry->item);
    entry_emit(entry, RECORD_STRING_SET,
               (struct slice[]){entry_string(entry, scratch), record_int(&deadline_ms)}, 2);
}

/* The value takes the target's place in one step; then the source goes. The records of a value that is
 * handed over follow the source's deletion, so that whoever applies them holds it only once. */
int mutate_key_rename(struct entry *from, struct entry *to)
{
    CHECK(from->item);
    struct key from_key = from->key, to_key = to->key;
    struct partition *from_partition = from->partition, *to_partition = to->partition;
    bool owns_nodes = item_representation(from->item) >= ITEM_LARGE,
         shares = owns_nodes && from_partition == to_partition && !from_partition->slab.has_meta;
    const struct item usage = *from->item;
    const bool is_new = !to->item;
    entry_replaces(from);
    int result = shares ? share_value(from, to) : copy_value(from, to);
    if (result != VALUE_OK) return result;
    entry_find(from, from_partition, &from_key); /* the new item may have moved its slot */
    if (shares) {
        entry_disown_value(from);
        to_partition->creation = 0; /* the next record is not the one that creates the target */
        mutate_unit_begin(to_partition->env);
    }
    result = mutate_key_delete(from, RECORD_DELETED);
    if (entry_find(to, to_partition, &to_key)) {
        if (shares) emit_shared_value(to, is_new);
        usage_copy(to->item, &usage);
    }
    if (shares) mutate_unit_end(to_partition->env);
    usage_note_change(to);
    return result;
}

/* ---- whole keyspaces ---- */

static void remove_all(struct partition *partition, uint8_t db)
{
    struct keyspace *keyspace = partition_keyspace(partition, db);
    if (pending_take_keyspace(partition, keyspace)) return;
    while (table_count(&keyspace->table)) {
        struct entry entry;
        entry_at(&entry, partition, table_random(&keyspace->table, &partition->slab, partition->env->prng));
        entry.key = (struct key){.name = item_key(entry.item), .db = db};
        entry.key.hash = key_hash(partition->env, entry.key.name);
        entry_remove(&entry);
    }
}

static bool is_present(void *context, struct slice key, uint64_t hash)
{
    struct entry *probe = context;
    struct key wanted = {.name = key, .hash = hash, .db = probe->key.db};
    struct entry found;
    return entry_find(&found, probe->partition, &wanted);
}

/* Followed keys that are there in this database and will not be, or will be another's. */
static void touch_followed(struct partition *partition, uint8_t db, uint8_t followed_db)
{
    struct entry probe = {.partition = partition, .key = {.db = db}};
    struct store_env *env = partition->env;
    follow_each(partition->follows, &env->ready, followed_db, is_present, &probe);
    env->has_effects |= env->ready.first != NULL;
}

static void emit_keyspace(struct partition *partition, uint8_t db, enum record_op op, struct slice note,
                          const struct slice *args, int args_count)
{
    struct follow_table *follows = partition->follows;
    partition->follows = NULL; /* told key by key already */
    struct entry nameless = {.partition = partition, .key = {.name = note, .db = db}};
    entry_emit(&nameless, op, args, args_count);
    partition->follows = follows;
}

void mutate_key_touch(const struct entry *entry)
{
    const struct key *key = &entry->key;
    follow_touch(entry->partition->follows, NULL, key->name, key->hash, key->db);
    derived_note(entry, DERIVED_WRITTEN);
    if (partition_is_tracked(entry->partition))
        entry->partition->env->tracked_change(entry->partition, key, false);
}

static void invalidate_tracked(struct partition *partition, uint8_t db)
{
    if (partition_is_tracked(partition) && table_count(&partition_keyspace(partition, db)->table))
        partition->env->tracked_change(partition, NULL, false);
}

int mutate_flush(struct partition *partition, uint8_t db)
{
    struct keyspace *keyspace = partition_keyspace(partition, db);
    if (!table_count(&keyspace->table) && !partition_peers(partition)) { /* they may have keys */
        wheel_release_if_empty(&partition->wheel,
                               &partition->slab); /* keys with deadlines were deleted one by one */
        return VALUE_OK;
    }
    const struct store_peers *peers = partition_peers(partition);
    touch_followed(partition, db, db);
    invalidate_tracked(partition, db);
    if (UNLIKELY(peers != NULL) && peers->flushes) peers->flushes(peers->context, partition, db);
    remove_all(partition, db);
    wheel_release_if_empty(&partition->wheel, &partition->slab);
    emit_keyspace(partition, db, RECORD_FLUSH, SLICE(""), NULL, 0);
    return VALUE_OK;
}

int mutate_swap_databases(struct partition *partition, uint8_t a, uint8_t b)
{
    if (a == b) return VALUE_OK;
    for (int i = 0; i < 2 && !MUTANT(swapdb_untouched);
         i++) { /* a followed name that exists on either side has changed */
        touch_followed(partition, i ? a : b, a);
        touch_followed(partition, i ? a : b, b);
    }
    invalidate_tracked(partition, a);
    invalidate_tracked(partition, b);
    int64_t other = partition->keyspace_of_db[b];
    struct slice args[1] = {record_int(&other)};
    emit_keyspace(partition, a, RECORD_SWAP, SLICE(""), args, 1);
    derived_note(&(struct entry){.partition = partition, .key.db = b}, DERIVED_CLEARED);
    partition_note_database(partition, a > b ? a : b);
    uint8_t keyspace = partition->keyspace_of_db[a];
    partition->keyspace_of_db[a] = partition->keyspace_of_db[b];
    partition->keyspace_of_db[b] = keyspace;
    return VALUE_OK;
}

/* ---- for the families ---- */

int entry_create_collection(struct entry *entry, enum item_type type, uint32_t area_len)
{
    if (!entry_insert(entry, type, ITEM_COLLECTION, area_len, ITEM_NO_DEADLINE)) return VALUE_NO_MEMORY;
    memset(entry->value.bytes, 0, area_len);
    return VALUE_OK;
}

void entry_close(struct entry *entry)
{
    if (entry->item && item_representation(entry->item) == ITEM_COLLECTION && collection_count(entry) == 0)
        mutate_key_delete(entry, RECORD_EMPTIED);
}

int entry_file_fields(struct entry *entry)
{
    return entry_set_deadline(entry, item_deadline(entry->item)) ? VALUE_OK : VALUE_NO_MEMORY;
}
