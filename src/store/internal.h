/* What the files of store/ share and nobody else includes. */
#ifndef WEFT_STORE_INTERNAL_H
#define WEFT_STORE_INTERNAL_H

#include "base/mutant.h"
#include "store/derived.h"
#include "store/keyspace.h"
#include "store/mutate/mutate.h"

extern const struct table_type store_item_table; /* context: the partition */

static inline struct keyspace *partition_keyspace(struct partition *partition, uint8_t db)
{
    return partition_keyspace_at(partition, partition->keyspace_of_db[db]);
}

/* What a deadline adds to keyspace->deadline_sum_ms. It is capped (in the year 2248) so that the sum fits. */
static inline uint64_t deadline_weight_ms(int64_t deadline_ms)
{
    const int64_t most_ms = INT64_C(1) << 43;
    return (uint64_t)(deadline_ms < 0 ? 0 : deadline_ms < most_ms ? deadline_ms : most_ms);
}

/* Keeps P4 when a key's deadline changes; either may be ITEM_NO_DEADLINE. */
static inline void keyspace_count_deadline(struct keyspace *keyspace, int64_t old_ms, int64_t new_ms)
{
    if (old_ms == new_ms) return;
    keyspace->expires += (uint32_t)(new_ms != ITEM_NO_DEADLINE) - (uint32_t)(old_ms != ITEM_NO_DEADLINE);
    keyspace->deadline_sum_ms += deadline_weight_ms(new_ms) - deadline_weight_ms(old_ms);
}

/* False: no database has this keyspace. */
static inline bool partition_database_of(const struct partition *partition, uint64_t keyspace, uint8_t *db)
{
    for (unsigned i = 0; i < partition->databases; i++) {
        if (partition->keyspace_of_db[i] != keyspace) continue;
        *db = (uint8_t)i;
        return true;
    }
    return false;
}

static inline bool item_is_expired(const struct item *item, const struct store_env *env)
{
    int64_t deadline = item_deadline(item);
    /* The shard that has hidden it may have read the clock later than this one. */
    return deadline != ITEM_NO_DEADLINE &&
           (deadline < env->now_ms - MUTANT(key_lives_one_ms_more) || item_is_hidden(item)) &&
           !env->expiry_paused;
}

/* Takes an item that has an expiry block out of the wheel. It is no longer hidden. */
static inline void entry_unfile(struct entry *entry)
{
    struct partition *partition = entry->partition;
    if (item_is_hidden(entry->item)) {
        struct keyspace *keyspace = partition_keyspace(partition, entry->key.db);
        keyspace->hidden--;
        keyspace_count_deadline(keyspace, ITEM_NO_DEADLINE, item_deadline(entry->item));
    }
    wheel_remove(&partition->wheel, &partition->slab, *entry->slot);
}

/* Before an increment, or a new deadline of a field; and before a list changes, or something takes its
 * place. */
static inline void entry_adds(const struct entry *entry, struct slice element)
{
    const struct store_peers *peers = partition_peers(entry->partition);
    if (UNLIKELY(peers != NULL)) peers->adds(peers->context, entry, element);
}
static inline void entry_replaces(const struct entry *entry)
{
    const struct store_peers *peers = partition_peers(entry->partition);
    if (LIKELY(!peers)) return;
    if (peers->replaces)
        peers->replaces(peers->context, entry);
    else if (item_type(entry->item) == ITEM_LIST)
        entry_adds(entry, SLICE(""));
}
static inline void entry_removes(const struct entry *entry, struct slice element)
{
    const struct store_peers *peers = partition_peers(entry->partition);
    if (UNLIKELY(peers != NULL) && peers->removes) peers->removes(peers->context, entry, element);
}
static inline bool partition_is_tracked(const struct partition *partition)
{
    return UNLIKELY(atomic_load_explicit(&partition->is_tracked, memory_order_relaxed));
}
#define OUTLIVES_MS 100 /* when to look again at an expired key or field that has to stay hidden */
/* partition.c: a new item takes the place of one that is hidden. */
void partition_bury(const struct entry *entry);

/* Asks for a call of partition_expire() no later than at this time. */
static inline void partition_look_at(struct partition *partition, int64_t time_ms)
{
    struct store_env *env = partition->env;
    if (env->expiry_ms) {
        if (time_ms >= env->expiry_ms[partition->id]) return;
        __atomic_store_n(&env->expiry_ms[partition->id], time_ms, __ATOMIC_RELAXED);
    }
    if (time_ms < env->next_expiry_ms) env->next_expiry_ms = time_ms;
}

/* Files an item in the wheel and tells the holder when to look: at the millisecond after the deadline, as at
 * the deadline itself it still lives. */
static inline void partition_file(struct partition *partition, slab_handle handle, int64_t deadline_ms)
{
    struct store_env *env = partition->env;
    int64_t time_ms = deadline_ms < INT64_MAX ? deadline_ms + 1 : deadline_ms;
    if (UNLIKELY(time_ms < partition->wheel.now_ms) && !MUTANT(wheel_never_turns_back)) {
        /* A key without dots may be loaded as expired by a clock that the cluster's time then sets back. */
        const bool is_exact = partition->has_one_writer && time_ms < env->now_ms && time_ms > 0;
        wheel_turn_back(&partition->wheel, &partition->slab, is_exact ? time_ms : env->now_ms);
    }
    wheel_file(&partition->wheel, &partition->slab, handle, time_ms);
    partition_look_at(partition, time_ms);
}

/* False: it is of a keyspace that was flushed, and about to go. */
bool entry_of_item(struct entry *entry, struct partition *partition, slab_handle handle);
/* The same for a handle that may have been freed: it is read only if a table has it under this hash. */
bool entry_of_handle(struct entry *entry, struct partition *partition, uint64_t hash, slab_handle handle);

/* What entry_memory() adds to an item's own bytes: its share of a bucket. */
#define ENTRY_TABLE_SHARE 6u

/* entry.c */
void entry_at(struct entry *entry, struct partition *partition, slab_handle *slot);
bool entry_resize_area(struct value *value, uint32_t len); /* the `resize` of entry->value */
/* Sets entry->value from entry->item. */
__attribute__((always_inline)) static inline void entry_refresh(struct entry *entry)
{
    entry->value = (struct value){.slab = &entry->partition->slab,
                                  .resize = entry_resize_area,
                                  .bytes = entry->item ? item_value(entry->item) : NULL,
                                  .len = entry->item ? item_value_len(entry->item) : 0};
}
/* Gives the item other lengths, representation or an expiry block; header bits of `header` that ITEM_HAS_*
 * keep decide about the blocks. Keeps the key and the first bytes of the value area. False: no memory,
 * unchanged. */
bool entry_reshape(struct entry *entry, uint32_t header, uint32_t value_len);
/* Puts a new item for an absent key into the table; its value area is the caller's to fill. False: no memory.
 */
bool entry_insert(struct entry *entry, enum item_type type, enum item_representation representation,
                  uint32_t value_len, int64_t deadline_ms);
/* The same for a key that exists. The old value is freed only once the new item is allocated. */
bool entry_replace(struct entry *entry, enum item_type type, enum item_representation representation,
                   uint32_t len, int64_t file_ms);
/* Frees what the value owns beside the item (large bytes, a collection's nodes). */
void entry_free_value(struct entry *entry);
/* The same without the counts of its keyspace. */
void entry_free_parts(struct entry *entry);
/* Another key has what the value owns: this one is left with some string, and has to go. */
void entry_disown_value(struct entry *entry);
/* Takes the item out of table and wheel and frees it; emits nothing. The entry becomes absent. */
void entry_remove(struct entry *entry);
/* The same for a new one, of which nobody has been told: it could not be filled. */
void entry_take_back(struct entry *entry);
/* Deletes a key whose deadline has passed, with its record and count. */
void entry_expire(struct entry *entry);
/* Sets the key's deadline (or none) and files the item; keeps P4. False: no memory. Emits nothing. */
bool entry_set_deadline(struct entry *entry, int64_t deadline_ms);

/* Files an item that is in the wheel anew, at its deadline or its fields' earliest; drops an expiry block
 * that nobody needs. */
bool entry_file_again(struct entry *entry);

/* mutate_string.c: a string whose bytes another key of the same partition has had so far; no record */
int mutate_string_adopt(struct entry *entry, const struct item_large *large, int64_t deadline_ms);

/* pending.c: is the collection so large that it is freed, or copied, in steps? */
bool pending_is_worth(const struct entry *entry);
/* true: it took the thing over, to be freed later */
bool pending_take(struct entry *entry); /* a collection; the item stays the caller's */
/* What was cut off a collection: the area of a value that owns it. Nothing when it is all zeros. */
void pending_take_part(struct partition *partition, enum item_type type, const uint8_t *area, size_t len);
bool pending_take_keyspace(struct partition *partition, struct keyspace *keyspace); /* is empty then */

/* expire.c: an item that the wheel gave out is due: its key dies, or fields of its hash, or it is filed
 * again. */
void store_expire_item(struct partition *partition, slab_handle handle, int *steps);

/* cut.c; false: the members of ranks [from, to) have to go at once */
bool cut_later(struct entry *entry, uint32_t from, uint32_t to);

/* carry.c: gives `to`, present or not, a copy of the collection and its deadline; RECORD_KEY_STORE. */
int collection_store_copy(const struct entry *from, struct entry *to);

/* collection.c: what differs by type */
void collection_free(struct entry *entry);
uint64_t collection_count(const struct entry *entry);
size_t collection_memory(const struct entry *entry);
const char *collection_encoding(const struct entry *entry);
/* Earliest deadline of a hash's fields, INT64_MAX when none has one (or no hash). */
int64_t collection_earliest_ms(const struct entry *entry);

/* P5: before and after anything that may give a hash its first deadline of a field or take the last one. */
static inline bool entry_is_timed_hash(const struct entry *entry)
{
    return item_type(entry->item) == ITEM_HASH && collection_earliest_ms(entry) != INT64_MAX;
}
static inline void entry_count_timed_hash(struct entry *entry, bool before)
{
    bool now = entry_is_timed_hash(entry);
    partition_keyspace(entry->partition, entry->key.db)->timed_hashes += (uint32_t)now - (uint32_t)before;
}

#endif
