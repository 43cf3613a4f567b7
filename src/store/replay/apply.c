/* The applier; see apply.h. One function per family; each opens the key, checks that the record fits what is
 * there and calls the mutator that made the record. */
#include "store/replay/apply.h"

#include <math.h>
#include "store/internal.h"
#include "store/mutate/mutate_group.h"
#include "store/mutate/mutate_hash.h"
#include "store/mutate/mutate_list.h"
#include "store/mutate/mutate_producers.h"
#include "store/mutate/mutate_set.h"
#include "store/mutate/mutate_zset.h"
#include "store/rdb/rdb_entry.h"
#include "store/usage.h"

void applier_start(struct applier *applier, uint16_t partition, uint64_t sequence)
{
    applier->applied[partition] = sequence;
}

void applier_adopt(const struct applier *applier, struct partition *partition)
{
    partition->sequence = applier->applied[partition->id];
    partition->creation = 0;
}

/* ---- what a record must look like ---- */

#define ANY SIZE_MAX
#define INT sizeof(int64_t)

/* Arguments by length; unused ones are 0. Ops that nobody emits yet are missing: their records are refused.
 */
static const struct form {
    bool known;
    uint8_t args_count;
    size_t lens[RECORD_ARGS_MAX];
} forms[RECORD_OP_COUNT] = {
    [RECORD_KEY_DELETE] = {true, 1, {INT}},
    [RECORD_KEY_EXPIRE] = {true, 1, {INT}},
    [RECORD_KEY_STORE] = {true, 2, {ANY, INT}},
    [RECORD_STRING_SET] = {true, 2, {ANY, INT}},
    [RECORD_STRING_WRITE] = {true, 2, {INT, ANY}},
    [RECORD_STRING_ADD] = {true, 2, {INT, INT}},
    [RECORD_STRING_ADD_FLOAT] = {true, 2, {ANY, ANY}},
    [RECORD_HASH_SET] = {true, 3, {ANY, ANY, INT}},
    [RECORD_HASH_REMOVE] = {true, 2, {ANY, INT}},
    [RECORD_HASH_EXPIRE] = {true, 2, {ANY, INT}},
    [RECORD_HASH_ADD] = {true, 3, {ANY, INT, INT}},
    [RECORD_HASH_ADD_FLOAT] = {true, 3, {ANY, ANY, ANY}},
    [RECORD_SET_ADD] = {true, 1, {ANY}},
    [RECORD_SET_REMOVE] = {true, 1, {ANY}},
    [RECORD_ZSET_SET] = {true, 2, {ANY, INT}},
    [RECORD_ZSET_ADD] = {true, 3, {ANY, INT, INT}},
    [RECORD_ZSET_REMOVE] = {true, 1, {ANY}},
    [RECORD_LIST_INSERT] = {true, 2, {INT, ANY}},
    [RECORD_LIST_SET] = {true, 2, {INT, ANY}},
    [RECORD_LIST_REMOVE] = {true, 2, {INT, INT}},
    [RECORD_STREAM_APPEND] = {true, 2, {sizeof(struct stream_id), ANY}},
    [RECORD_STREAM_REMOVE] = {true, 2, {sizeof(struct stream_id), INT}},
    [RECORD_STREAM_TRIM] = {true, 1, {sizeof(struct stream_id)}},
    [RECORD_STREAM_SET] = {true, 1, {sizeof(struct stream_state)}},
    [RECORD_GROUP_SET] = {true, 2, {ANY, sizeof(struct group_state)}},
    [RECORD_GROUP_REMOVE] = {true, 1, {ANY}},
    [RECORD_GROUP_DELIVER] = {true, 4, {ANY, ANY, sizeof(struct delivery_state), ANY}},
    [RECORD_GROUP_SETTLE] = {true, 2, {ANY, ANY}},
    [RECORD_CONSUMER_REMOVE] = {true, 2, {ANY, ANY}},
    [RECORD_FLUSH] = {true, 0, {0}},
    [RECORD_SWAP] = {true, 1, {INT}},
    [RECORD_HEARD] = {true, 0, {ANY}},
    [RECORD_STRING_APPEND] = {true, 2, {INT, ANY}},
    [RECORD_STRING_BITS] = {true, 3, {INT, ANY, ANY}},
    [RECORD_STRING_JOIN] = {true, 1, {ANY}},
    [RECORD_RECEIPT_SET] = {true, 3, {ANY, ANY, sizeof(struct stream_id)}},
    [RECORD_RECEIPT_REMOVE] = {true, 2, {ANY, ANY}},
    [RECORD_IDMP_LIMITS] = {true, 1, {sizeof(struct stream_idmp_limits)}},
    [RECORD_IDMP_COUNTS] = {true, 1, {sizeof(struct stream_idmp_counts)}},
};

bool record_is_well_formed(const struct record *record)
{
    if (record->op >= RECORD_OP_COUNT || !forms[record->op].known) return false;
    if (record->op == RECORD_HEARD) return true;
    const struct form *form = &forms[record->op];
    bool is_told = record->op >= RECORD_LIST_INSERT && record->op <= RECORD_LIST_REMOVE; /* merge_list.h */
    if (record->args_count != form->args_count && !(is_told && record->args_count == form->args_count + 1))
        return false;
    for (int i = 0; i < form->args_count; i++)
        if (form->lens[i] != ANY && record->args[i].len != form->lens[i]) return false;
    return true;
}

/* A deadline of a key or field: none, or a time that the wheel and a hash can hold. */
static bool is_deadline(int64_t deadline_ms)
{
    return deadline_ms == ITEM_NO_DEADLINE || deadline_ms >= 0;
}

static enum apply_result of_value(int result)
{
    return result == VALUE_OK ? APPLY_DONE : APPLY_NO_MEMORY;
}

/* ---- keys ---- */

/* Absent: it was a collection that went with its last element, or there was none to replace. */
static enum apply_result delete_key(struct entry *entry, enum record_delete_reason reason)
{
    if (entry->item) return of_value(mutate_key_delete(entry, reason));
    mutate_key_invalidate(entry); /* a start recalls it, as peers may lack it */
    return APPLY_DONE;
}

static enum apply_result apply_key(struct entry *entry, const struct record *record)
{
    int64_t number = record_arg_int(record, record->args_count - 1);
    if (record->op == RECORD_KEY_DELETE) return delete_key(entry, (enum record_delete_reason)number);
    if (!is_deadline(number)) return APPLY_CORRUPT;
    if (record->op == RECORD_KEY_EXPIRE) {
        if (!entry->item) return APPLY_CORRUPT;
        return of_value(mutate_key_expire(entry, number));
    }
    if (record->args[0].len == 0) return delete_key(entry, RECORD_OVERWRITTEN); /* its elements follow */
    switch (rdb_object_restore_exact(entry, record->args[0], number)) {
    case RDB_OK: return APPLY_DONE;
    case RDB_NO_MEMORY: return APPLY_NO_MEMORY;
    default: return APPLY_CORRUPT;
    }
}

/* ---- strings ---- */

static enum apply_result apply_string(struct entry *entry, const struct record *record)
{
    const struct slice *args = record->args;
    if (record->op == RECORD_STRING_SET) {
        int64_t deadline_ms = record_arg_int(record, 1);
        if (!is_deadline(deadline_ms)) return APPLY_CORRUPT;
        return of_value(mutate_string_set(entry, args[0], deadline_ms));
    }
    if (entry->item && item_type(entry->item) != ITEM_STRING) return APPLY_CORRUPT;
    if (record->op == RECORD_STRING_JOIN) {
        enum hll_result joined = HLL_CORRUPT;
        int result = hll_is(args[0]) ? mutate_string_join(entry, args[0], &joined) : VALUE_OK;
        return joined == HLL_CORRUPT ? APPLY_CORRUPT : of_value(result);
    }
    if (record->op != RECORD_STRING_ADD && record->op != RECORD_STRING_ADD_FLOAT) {
        int64_t offset = record_arg_int(record, 0);
        if (offset < 0 || (uint64_t)offset + args[1].len > UINT32_MAX) return APPLY_CORRUPT;
        return of_value(mutate_string_write(entry, (uint64_t)offset, args[1]));
    }
    if (record->op == RECORD_STRING_ADD)
        return of_value(mutate_string_add(entry, record_arg_int(record, 0), record_arg_int(record, 1)));
    return of_value(mutate_string_add_float(entry, args[0], args[1]));
}

/* ---- hashes ---- */

static enum apply_result set_field(struct entry *entry, const struct record *record)
{
    const struct slice *args = record->args;
    bool created;
    int64_t deadline_ms = record_arg_int(record, 2);
    if (record->op == RECORD_HASH_SET && !hash_is_deadline(deadline_ms)) return APPLY_CORRUPT;
    if (!entry->item && mutate_hash_prepare(entry, args, record->op == RECORD_HASH_SET ? 2 : 1) != VALUE_OK)
        return APPLY_NO_MEMORY;
    switch (record->op) {
    case RECORD_HASH_SET: return of_value(mutate_hash_set(entry, args[0], args[1], deadline_ms, &created));
    case RECORD_HASH_ADD:
        return of_value(mutate_hash_add(entry, args[0], record_arg_int(record, 1), deadline_ms));
    default: return of_value(mutate_hash_add_float(entry, args[0], args[1], args[2]));
    }
}

static enum apply_result apply_hash(struct entry *entry, const struct record *record)
{
    struct hash_field field;
    if (entry->item && item_type(entry->item) != ITEM_HASH) return APPLY_CORRUPT;
    if (record->op != RECORD_HASH_REMOVE && record->op != RECORD_HASH_EXPIRE) return set_field(entry, record);
    if (!entry->item || !hash_find(&entry->value, record->args[0], &field)) return APPLY_CORRUPT;
    int64_t number = record_arg_int(record, 1);
    if (record->op == RECORD_HASH_REMOVE) {
        mutate_hash_remove(entry, record->args[0], (enum record_delete_reason)number);
        return APPLY_DONE;
    }
    if (!hash_is_deadline(number)) return APPLY_CORRUPT;
    return of_value(mutate_hash_expire(entry, record->args[0], number));
}

/* ---- sets ---- */

static enum apply_result apply_set(struct entry *entry, const struct record *record)
{
    struct slice member = record->args[0];
    bool added;
    if (entry->item && item_type(entry->item) != ITEM_SET) return APPLY_CORRUPT;
    if (record->op == RECORD_SET_REMOVE)
        return entry->item && mutate_set_remove(entry, member) ? APPLY_DONE : APPLY_CORRUPT;
    if (!entry->item && mutate_set_prepare(entry, member, 1) != VALUE_OK) return APPLY_NO_MEMORY;
    return of_value(mutate_set_add(entry, member, &added));
}

/* ---- sorted sets ---- */

static bool take_score(void *context, bool existed, double old, double *score)
{
    *score = *(const double *)context;
    return true;
}

static enum apply_result apply_zset(struct entry *entry, const struct record *record)
{
    struct slice member = record->args[0];
    struct zset_outcome outcome;
    double score, delta;
    if (entry->item && item_type(entry->item) != ITEM_ZSET) return APPLY_CORRUPT;
    if (record->op == RECORD_ZSET_REMOVE)
        return entry->item && mutate_zset_remove(entry, member) ? APPLY_DONE : APPLY_CORRUPT;
    memcpy(&score, record->args[record->args_count - 1].ptr, sizeof score);
    memcpy(&delta, record->args[1].ptr, sizeof delta);
    if (isnan(score)) return APPLY_CORRUPT;
    if (!entry->item && mutate_zset_prepare(entry, 1, member.len) != VALUE_OK) return APPLY_NO_MEMORY;
    /* Only what clients see as a skiplist can hold -0.0, so the source's was one. */
    if (score == 0 && signbit(score)) zset_encoding_skiplist(&entry->value);
    return of_value(mutate_zset_change(entry, member, take_score, &score,
                                       record->op == RECORD_ZSET_ADD ? &delta : NULL, &outcome));
}

/* ---- lists ---- */

static enum apply_result apply_list(struct entry *entry, const struct record *record)
{
    const struct slice *args = record->args;
    int64_t index = record_arg_int(record, 0), count = 0;
    if (entry->item && item_type(entry->item) != ITEM_LIST) return APPLY_CORRUPT;
    if (entry->item) count = list_count(&entry->value);
    if (record->op == RECORD_LIST_INSERT) {
        if (index < 0) index += count + 1;
        if (index < 0 || index > count) return APPLY_CORRUPT;
        if (index == count) return of_value(mutate_list_push(entry, LIST_TAIL, &args[1], 1));
        if (index == 0) return of_value(mutate_list_push(entry, LIST_HEAD, &args[1], 1));
        return of_value(mutate_list_insert(entry, (uint32_t)index, args[1]));
    }
    if (index < 0) index += count;
    if (index < 0 || index >= count) return APPLY_CORRUPT;
    if (record->op == RECORD_LIST_SET) return of_value(mutate_list_set(entry, (uint32_t)index, args[1]));
    int64_t removed = record_arg_int(record, 1);
    if (removed <= 0 || removed > count - index) return APPLY_CORRUPT;
    mutate_list_remove(entry, (uint32_t)index, (uint32_t)removed);
    return APPLY_DONE;
}

/* ---- streams ---- */

static bool trim_up_to(struct entry *entry, struct stream_id id)
{
    struct stream_trim trim = {.strategy = STREAM_TRIM_MINID, .minid = id};
    if (!stream_id_next(&trim.minid)) trim.strategy = STREAM_TRIM_MAXLEN; /* to none */
    return mutate_stream_trim(entry, &trim) > 0;
}

static enum apply_result set_stream(struct entry *entry, const struct record *record)
{
    struct stream_state state;
    struct stream_entry last;
    memcpy(&state, record->args[0].ptr, sizeof state);
    if (stream_id_compare(state.last, state.max_deleted) < 0) return APPLY_CORRUPT;
    if (entry->item && state.added < stream_count(&entry->value)) return APPLY_CORRUPT;
    if (entry->item && stream_last(&entry->value, &last) && stream_id_compare(state.last, last.id) < 0)
        return APPLY_CORRUPT;
    return of_value(mutate_stream_set(entry, &state));
}

static enum apply_result apply_stream(struct entry *entry, const struct record *record)
{
    struct stream_id id, last = {0};
    if (entry->item && item_type(entry->item) != ITEM_STREAM) return APPLY_CORRUPT;
    if (record->op == RECORD_STREAM_SET) return set_stream(entry, record);
    memcpy(&id, record->args[0].ptr, sizeof id);
    if (record->op != RECORD_STREAM_APPEND && !entry->item) return APPLY_CORRUPT;
    if (record->op == RECORD_STREAM_TRIM) return trim_up_to(entry, id) ? APPLY_DONE : APPLY_CORRUPT;
    if (record->op == RECORD_STREAM_REMOVE)
        return mutate_stream_remove(entry, id, record_arg_int(record, 1) != 0) ? APPLY_DONE : APPLY_CORRUPT;
    if (!stream_fields_check(record->args[1])) return APPLY_CORRUPT;
    if (entry->item) last = stream_last_id(&entry->value);
    if (stream_id_compare(id, last) > 0)
        return of_value(mutate_stream_append_packed(entry, id, record->args[1]));
    struct stream_entry other; /* what came from a peer may be older */
    if (!entry->item || stream_find(&entry->value, id, &other)) return APPLY_CORRUPT;
    return of_value(mutate_stream_insert(entry, id, record->args[1], false));
}

/* ---- groups ---- */

static enum apply_result set_group(struct entry *entry, struct stream_group *group,
                                   const struct record *record)
{
    struct group_state state;
    memcpy(&state, record->args[1].ptr, sizeof state);
    if (!group)
        return of_value(mutate_group_create(entry, record->args[0], state.last_id, state.entries_read));
    mutate_group_set(entry, group, state.last_id, state.entries_read);
    return APPLY_DONE;
}

/* Every entry of the batch is well formed, and, for a settling, pending. */
static bool is_batch(const struct entry *entry, const struct stream_group *group, struct slice packed,
                     const struct delivery_state *state, uint64_t *count)
{
    struct delivered each = {0};
    for (*count = 0; packed.len > 0; ++*count) {
        if (!mutate_batch_take(&packed, state, &each)) return false;
        if (!state && !stream_pending_find(&entry->value, group, each.id)) return false;
    }
    return true;
}

static enum apply_result deliver(struct entry *entry, struct stream_group *group, const struct record *record)
{
    const struct slice *args = record->args;
    struct delivery_state state;
    struct delivered each = {0};
    struct slice packed = args[3];
    struct mutate_batch batch;
    uint64_t count;
    bool created;
    memcpy(&state, args[2].ptr, sizeof state);
    if (!is_batch(entry, group, packed, &state, &count)) return APPLY_CORRUPT;
    if (mutate_reserve_pending(entry, 1, args[1].len, count) != VALUE_OK) return APPLY_NO_MEMORY;
    CHECK(mutate_delivery_begin(&batch, entry, group, args[1], &created));
    batch.consumer->seen_ms = state.seen_ms;
    batch.consumer->active_ms = state.active_ms;
    group->last_id = state.group.last_id;
    group->entries_read = state.group.entries_read;
    while (packed.len > 0) {
        mutate_batch_take(&packed, &state, &each);
        mutate_delivery_add(&batch, each.id, each.delivered_ms, each.deliveries);
    }
    mutate_batch_end(&batch);
    mutate_release(entry->partition->env);
    return APPLY_DONE;
}

static enum apply_result settle(struct entry *entry, struct stream_group *group, struct slice packed)
{
    struct mutate_batch batch;
    struct delivered each = {0};
    uint64_t count;
    if (!is_batch(entry, group, packed, NULL, &count)) return APPLY_CORRUPT;
    mutate_settling_begin(&batch, entry, group);
    while (packed.len > 0) {
        mutate_batch_take(&packed, NULL, &each);
        struct stream_pending *pending = stream_pending_find(&entry->value, group, each.id);
        if (pending) mutate_settling_add(&batch, pending); /* NULL: named twice */
    }
    mutate_batch_end(&batch);
    return APPLY_DONE;
}

static enum apply_result apply_group(struct entry *entry, const struct record *record)
{
    const struct slice *args = record->args;
    if (!entry->item || item_type(entry->item) != ITEM_STREAM) return APPLY_CORRUPT;
    struct stream_group *group = stream_group_find(&entry->value, args[0]);
    if (record->op == RECORD_GROUP_SET) return set_group(entry, group, record);
    if (!group) return APPLY_CORRUPT;
    if (record->op == RECORD_GROUP_DELIVER) return deliver(entry, group, record);
    if (record->op == RECORD_GROUP_SETTLE) return settle(entry, group, args[1]);
    if (record->op == RECORD_GROUP_REMOVE) {
        mutate_group_remove(entry, group);
        return APPLY_DONE;
    }
    struct stream_consumer *consumer = stream_consumer_find(&entry->value, group, args[1]);
    if (!consumer) return APPLY_CORRUPT;
    mutate_consumer_remove(entry, group, consumer);
    return APPLY_DONE;
}

/* ---- idempotent producers ---- */

static enum apply_result apply_producers(struct entry *entry, const struct record *record)
{
    const struct slice *args = record->args;
    struct stream_id id;
    struct stream_idmp_limits limits;
    struct stream_idmp_counts counts;
    if (!entry->item || item_type(entry->item) != ITEM_STREAM) return APPLY_CORRUPT;
    switch (record->op) {
    case RECORD_RECEIPT_SET:
        memcpy(&id, args[2].ptr, sizeof id);
        return of_value(mutate_receipt_set(entry, args[0], args[1], id));
    case RECORD_RECEIPT_REMOVE:
        return mutate_receipt_remove(entry, args[0], args[1]) ? APPLY_DONE : APPLY_CORRUPT;
    case RECORD_IDMP_LIMITS:
        memcpy(&limits, args[0].ptr, sizeof limits);
        if ((limits.duration_s || limits.size) && !stream_idmp_limits_fit(limits.duration_s, limits.size))
            return APPLY_CORRUPT;
        return of_value(mutate_idmp_set_limits(entry, limits));
    default:
        memcpy(&counts, args[0].ptr, sizeof counts);
        return of_value(mutate_idmp_set_counts(entry, counts));
    }
}

/* ---- dispatch ---- */

/* What the key held before does not matter. */
static bool is_whole(enum record_op op)
{
    return op == RECORD_KEY_DELETE || op == RECORD_KEY_STORE || op == RECORD_STRING_SET;
}

static enum apply_result apply_to_key(struct partition *partition, const struct record *record, uint8_t db)
{
    struct entry entry;
    struct key key = {.name = record->key, .hash = key_hash(partition->env, record->key), .db = db};
    if (!entry_find(&entry, partition, &key) && !is_whole(record->op) && !(record->flags & RECORD_CREATES))
        return APPLY_CORRUPT;
    if (entry.item && !(record->flags & RECORD_PART)) usage_touch(entry.item, partition->env);
    switch (record->op) {
    case RECORD_KEY_DELETE:
    case RECORD_KEY_EXPIRE:
    case RECORD_KEY_STORE: return apply_key(&entry, record);
    case RECORD_STRING_SET:
    case RECORD_STRING_WRITE:
    case RECORD_STRING_APPEND:
    case RECORD_STRING_BITS:
    case RECORD_STRING_JOIN:
    case RECORD_STRING_ADD:
    case RECORD_STRING_ADD_FLOAT: return apply_string(&entry, record);
    case RECORD_SET_ADD:
    case RECORD_SET_REMOVE: return apply_set(&entry, record);
    case RECORD_ZSET_SET:
    case RECORD_ZSET_ADD:
    case RECORD_ZSET_REMOVE: return apply_zset(&entry, record);
    case RECORD_LIST_INSERT:
    case RECORD_LIST_SET:
    case RECORD_LIST_REMOVE: return apply_list(&entry, record);
    case RECORD_STREAM_APPEND:
    case RECORD_STREAM_REMOVE:
    case RECORD_STREAM_TRIM:
    case RECORD_STREAM_SET: return apply_stream(&entry, record);
    case RECORD_GROUP_SET:
    case RECORD_GROUP_REMOVE:
    case RECORD_GROUP_DELIVER:
    case RECORD_GROUP_SETTLE:
    case RECORD_CONSUMER_REMOVE: return apply_group(&entry, record);
    default: return (record_is_of_producers(record->op) ? apply_producers : apply_hash)(&entry, record);
    }
}

static enum apply_result apply(struct partition *partition, const struct record *record)
{
    uint8_t db, other;
    if (!record_is_well_formed(record) || !partition_database_of(partition, record->keyspace, &db))
        return APPLY_CORRUPT;
    if (record->op == RECORD_HEARD) {
        const struct store_peers *peers = partition_peers(partition);
        if (peers && peers->hear) peers->hear(peers->context, partition, record);
        return APPLY_DONE;
    }
    if (record->op == RECORD_FLUSH) return of_value(mutate_flush(partition, db));
    if (record->op != RECORD_SWAP) return apply_to_key(partition, record, db);
    if (!partition_database_of(partition, (uint64_t)record_arg_int(record, 0), &other)) return APPLY_CORRUPT;
    return of_value(mutate_swap_databases(partition, db, other));
}

bool record_find_lookup(struct partition *partition, const struct record *record, struct key_lookup *out)
{
    if (!record->key.len || !partition_database_of(partition, record->keyspace, &out->db)) return false;
    out->partition = partition;
    out->hash = key_hash(partition->env, record->key);
    return true;
}

enum apply_result record_apply(struct applier *applier, struct partition *partition,
                               const struct record *record)
{
    CHECK(record->partition == partition->id && partition->env);
    uint64_t *applied = &applier->applied[partition->id];
    if (record->sequence <= *applied) return APPLY_COVERED;
    if (record->sequence != *applied + 1) return APPLY_GAP;
    struct store_env *env = partition->env;
    bool paused = env->expiry_paused;
    env->applied = record;
    env->expiry_paused = true;
    enum apply_result result = apply(partition, record);
    env->applied = NULL;
    env->expiry_paused = paused;
    if (result == APPLY_DONE) *applied = record->sequence;
    return result;
}
