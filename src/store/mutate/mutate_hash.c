/* Mutators of hashes. See mutate_hash.h. */
#include "store/mutate/mutate_hash.h"

#include "base/mutant.h"
#include "base/number.h"
#include "store/event.h"
#include "store/internal.h"

struct hash_config mutate_hash_config(const struct store_env *env)
{
    return (struct hash_config){
        .listpack_entries_max = (uint64_t)env->config->hash_max_listpack_entries,
        .listpack_value_max = (uint64_t)env->config->hash_max_listpack_value_bytes,
        .hash_seed = env->hash_seed,
        .packed_max = (uint64_t)env->config->packed_max_entries,
    };
}

int mutate_hash_prepare(struct entry *entry, const struct slice *texts, uint64_t count)
{
    struct hash_config config = mutate_hash_config(entry->partition->env);
    if (!entry->item && entry_create_collection(entry, ITEM_HASH, HASH_EMPTY_AREA) != VALUE_OK)
        return VALUE_NO_MEMORY;
    hash_prepare(&entry->value, &config, texts, count);
    return VALUE_OK;
}

void mutate_hash_prepare_deadlines(struct entry *entry)
{
    hash_prepare_deadlines(&entry->value);
}

/* ---- filing by the earliest field ---- */

/* Before a field gets a deadline: gives the item its place in the wheel, so that filing it cannot fail after
 * the hash has changed. */
static int reserve_filing(struct entry *entry)
{
    struct partition *partition = entry->partition;
    if (!wheel_prepare(&partition->wheel, &partition->slab, partition->env->now_ms)) return VALUE_NO_MEMORY;
    if (item_has_expiry(entry->item)) return VALUE_OK;
    if (!entry_reshape(entry, entry->item->header | ITEM_HAS_EXPIRY, entry->value.len))
        return VALUE_NO_MEMORY;
    item_expiry_put(entry->item, (struct item_expiry){.deadline_ms = ITEM_NO_DEADLINE});
    partition_file(partition, *entry->slot, INT64_MAX);
    return VALUE_OK;
}

/* After fields have changed. A hash that is filed too early only wakes the wheel once; too late must not be.
 */
static void file_if_earlier(struct entry *entry, int64_t earliest_before_ms)
{
    bool first_only = MUTANT(hexpire_files_first_only) && earliest_before_ms != INT64_MAX;
    if (hash_earliest_ms(&entry->value) < earliest_before_ms && !first_only)
        CHECK(entry_file_fields(entry) == VALUE_OK);
}

/* A change failed: an empty hash goes, and so does a place in the wheel that nobody needs. */
static int give_up(struct entry *entry)
{
    if (hash_count(&entry->value) == 0)
        entry_take_back(entry);
    else if (item_has_expiry(entry->item))
        CHECK(entry_file_again(entry));
    return VALUE_NO_MEMORY;
}

/* ---- fields ---- */

static int set_field(struct entry *entry, struct slice field, struct slice value, int64_t deadline_ms,
                     bool *created)
{
    struct hash_config config = mutate_hash_config(entry->partition->env);
    bool filed = deadline_ms != HASH_NO_DEADLINE && deadline_ms != HASH_KEEP_DEADLINE;
    int64_t earliest_ms = hash_earliest_ms(&entry->value);
    if (filed && reserve_filing(entry) != VALUE_OK) return give_up(entry);
    if (hash_set(&entry->value, &config, field, value, deadline_ms, created) != VALUE_OK)
        return give_up(entry);
    entry_count_timed_hash(entry, earliest_ms != INT64_MAX);
    if (filed) file_if_earlier(entry, earliest_ms);
    return VALUE_OK;
}

int mutate_hash_set(struct entry *entry, struct slice field, struct slice value, int64_t deadline_ms,
                    bool *created)
{
    if (set_field(entry, field, value, deadline_ms, created) != VALUE_OK) return VALUE_NO_MEMORY;
    if (deadline_ms == HASH_KEEP_DEADLINE) {
        struct hash_field now;
        CHECK(hash_find(&entry->value, field, &now));
        deadline_ms = now.deadline_ms;
    }
    struct slice args[3] = {field, value, record_int(&deadline_ms)};
    entry_emit(entry, RECORD_HASH_SET, args, 3);
    return VALUE_OK;
}

int mutate_hash_add(struct entry *entry, struct slice field, int64_t delta, int64_t result)
{
    char text[NUMBER_I64_MAX + 1];
    struct slice value = {text, number_format_i64(text, result)};
    bool created;
    entry_adds(entry, field);
    if (set_field(entry, field, value, HASH_KEEP_DEADLINE, &created) != VALUE_OK) return VALUE_NO_MEMORY;
    struct slice args[3] = {field, record_int(&delta), record_int(&result)};
    entry_emit(entry, RECORD_HASH_ADD, args, 3);
    return VALUE_OK;
}

int mutate_hash_add_float(struct entry *entry, struct slice field, struct slice delta, struct slice result)
{
    bool created;
    int64_t deadline_ms = MUTANT(hincrbyfloat_drops_ttl) ? HASH_NO_DEADLINE : HASH_KEEP_DEADLINE;
    entry_adds(entry, field);
    if (set_field(entry, field, result, deadline_ms, &created) != VALUE_OK) return VALUE_NO_MEMORY;
    struct slice args[3] = {field, delta, result};
    entry_emit(entry, RECORD_HASH_ADD_FLOAT, args, 3);
    return VALUE_OK;
}

int mutate_hash_expire(struct entry *entry, struct slice field, int64_t deadline_ms)
{
    struct hash_config config = mutate_hash_config(entry->partition->env);
    bool filed = deadline_ms != HASH_NO_DEADLINE;
    entry_adds(entry, field);
    int64_t earliest_ms = hash_earliest_ms(&entry->value);
    if (filed && reserve_filing(entry) != VALUE_OK) return give_up(entry);
    if (hash_set_deadline(&entry->value, &config, field, deadline_ms) != VALUE_OK) return give_up(entry);
    entry_count_timed_hash(entry, earliest_ms != INT64_MAX);
    if (filed) file_if_earlier(entry, earliest_ms);
    struct slice args[2] = {field, record_int(&deadline_ms)};
    entry_emit(entry, RECORD_HASH_EXPIRE, args, 2);
    return VALUE_OK;
}

static void emit_remove(struct entry *entry, struct slice field, enum record_delete_reason reason)
{
    int64_t why = reason;
    struct slice args[2] = {field, record_int(&why)};
    entry_emit(entry, RECORD_HASH_REMOVE, args, 2);
}

bool mutate_hash_remove(struct entry *entry, struct slice field, enum record_delete_reason reason)
{
    bool timed = entry_is_timed_hash(entry);
    entry_removes(entry, field);
    if (!hash_remove(&entry->value, field)) return false;
    if (!MUTANT(hdel_subexpiry_stays)) entry_count_timed_hash(entry, timed);
    emit_remove(entry, field, reason);
    entry_close(entry);
    return true;
}

/* ---- expiry ---- */

static void expire_field(void *context, const struct hash_field *field)
{
    struct entry *entry = context;
    entry->partition->env->stats.expired_fields++;
    emit_remove(entry, field->field, RECORD_EXPIRED);
}

static void notify_expired(const struct entry *entry)
{
    struct entry named = *entry;
    named.key.name = item_key(entry->item); /* it was the item's own, perhaps, and the item has moved */
    entry_announce(&named, CONFIG_EVENT_HASH, "hexpired");
    if (hash_count(&entry->value) == 0) entry_announce(&named, CONFIG_EVENT_GENERIC, "del");
}

static bool has_live_field(const struct value *hash, int64_t now_ms)
{
    struct hash_iter iter;
    struct hash_field field;
    if (LIKELY(hash_earliest_ms(hash) >= now_ms || hash_count_deadlines(hash) < hash_count(hash)))
        return true;
    for (hash_iter_begin(&iter, hash); hash_iter_next(&iter, &field);)
        if (!hash_field_is_due(&field, now_ms)) return true;
    return false;
}

static void delete_field(void *context, const struct hash_field *field)
{
    emit_remove(context, field->field, RECORD_DELETED);
}

void mutate_hash_bury(struct entry *entry)
{
    const struct store_env *env = entry->partition->env;
    if (env->expiry_paused || has_live_field(&entry->value, env->now_ms)) return;
    if (entry->partition->slab.has_meta) {
        mutate_key_delete(entry, RECORD_OVERWRITTEN);
        return;
    }
    while (hash_expire(&entry->value, env->now_ms, UINT32_MAX, delete_field, entry) > 0) continue;
    entry_count_timed_hash(entry, true);
    entry_close(entry);
}

int mutate_hash_expire_fields(struct entry *entry, int64_t now_ms, int most)
{
    const struct store_env *env = entry->partition->env;
    if (most <= 0 || env->expiry_paused || env->expired_stay) return 0;
    if (UNLIKELY(partition_peers(entry->partition) != NULL))
        return 0; /* store_peers.frees_due takes them out */
    int done = (int)hash_expire(&entry->value, now_ms, (uint32_t)most, expire_field, entry);
    if (done > 0) {
        entry_count_timed_hash(entry, true);
        notify_expired(entry);
        entry_close(entry);
    }
    return done;
}
