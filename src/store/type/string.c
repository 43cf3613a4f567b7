/* The type of strings, whose rows also have the ops on whole keys and databases. See type.h. */
#include "store/mutate/mutate.h"
#include "store/rdb/rdb_entry.h"
#include "store/type/type.h"

/* A deadline of a key or field: none, or a time that the wheel and a hash can hold. */
static bool is_deadline(int64_t deadline_ms)
{
    return deadline_ms == ITEM_NO_DEADLINE || deadline_ms >= 0;
}

/* Absent: it was a collection that went with its last element, or there was none to replace. */
static enum apply_result delete_key(struct entry *entry, enum record_delete_reason reason)
{
    if (entry->item) return apply_result_of(mutate_key_delete(entry, reason));
    mutate_key_invalidate(entry); /* a start recalls it, as peers may lack it */
    return APPLY_DONE;
}

/* The elements of a large value follow. They reuse the memory of what it replaces or was renamed from. */
static enum apply_result make_way(struct entry *entry)
{
    const enum apply_result result = delete_key(entry, RECORD_OVERWRITTEN);
    if (entry->partition->env->config->maxmemory_bytes)
        while (partition_free_some(entry->partition, UINT32_MAX)) continue;
    return result;
}

static enum apply_result apply_key(struct entry *entry, const struct record *record)
{
    int64_t number = record_arg_int(record, record->args_count - 1);
    if (record->op == RECORD_KEY_DELETE) return delete_key(entry, (enum record_delete_reason)number);
    if (!is_deadline(number)) return APPLY_CORRUPT;
    if (record->op == RECORD_KEY_EXPIRE) {
        if (!entry->item) return APPLY_CORRUPT;
        return apply_result_of(mutate_key_expire(entry, number));
    }
    if (record->args[0].len == 0) return make_way(entry);
    switch (rdb_object_restore_exact(entry, record->args[0], number)) {
    case RDB_OK: return APPLY_DONE;
    case RDB_NO_MEMORY: return APPLY_NO_MEMORY;
    default: return APPLY_CORRUPT;
    }
}

static enum apply_result apply_string(struct entry *entry, const struct record *record)
{
    const struct slice *args = record->args;
    if (record->op == RECORD_STRING_SET) {
        int64_t deadline_ms = record_arg_int(record, 1);
        if (!is_deadline(deadline_ms)) return APPLY_CORRUPT;
        return apply_result_of(mutate_string_set(entry, args[0], deadline_ms));
    }
    if (entry->item && item_type(entry->item) != ITEM_STRING) return APPLY_CORRUPT;
    if (record->op == RECORD_STRING_JOIN) {
        enum hll_result joined = HLL_CORRUPT;
        int result = hll_is(args[0]) ? mutate_string_join(entry, args[0], &joined) : VALUE_OK;
        return joined == HLL_CORRUPT ? APPLY_CORRUPT : apply_result_of(result);
    }
    if (record->op != RECORD_STRING_ADD && record->op != RECORD_STRING_ADD_FLOAT) {
        int64_t offset = record_arg_int(record, 0);
        if (offset < 0 || (uint64_t)offset + args[1].len > UINT32_MAX) return APPLY_CORRUPT;
        return apply_result_of(mutate_string_write(entry, (uint64_t)offset, args[1]));
    }
    if (record->op == RECORD_STRING_ADD)
        return apply_result_of(
            mutate_string_add(entry, record_arg_int(record, 0), record_arg_int(record, 1)));
    return apply_result_of(mutate_string_add_float(entry, args[0], args[1]));
}

static const struct record_row rows[RECORD_OP_COUNT] = {
    [RECORD_KEY_DELETE] = {1, {RECORD_INT}, .apply = apply_key, .is_whole = true},
    [RECORD_KEY_EXPIRE] = {1, {RECORD_INT}, .apply = apply_key},
    [RECORD_KEY_STORE] = {2, {RECORD_ANY, RECORD_INT}, .apply = apply_key, .is_whole = true},
    [RECORD_STRING_SET] = {2, {RECORD_ANY, RECORD_INT}, .apply = apply_string, .is_whole = true},
    [RECORD_STRING_WRITE] = {2, {RECORD_INT, RECORD_ANY}, .apply = apply_string},
    [RECORD_STRING_ADD] = {2, {RECORD_INT, RECORD_INT}, .apply = apply_string},
    [RECORD_STRING_ADD_FLOAT] = {2, {RECORD_ANY, RECORD_ANY}, .apply = apply_string},
    [RECORD_STRING_APPEND] = {2, {RECORD_INT, RECORD_ANY}, .apply = apply_string},
    [RECORD_STRING_BITS] = {3, {RECORD_INT, RECORD_ANY, RECORD_ANY}, .apply = apply_string},
    [RECORD_STRING_JOIN] = {1, {RECORD_ANY}, .apply = apply_string},
    [RECORD_FLUSH] = {0, {0}, .apply = NULL},
    [RECORD_SWAP] = {1, {RECORD_INT}, .apply = NULL},
};

static void add_to_digest(uint8_t digest[SHA1_BYTES], const struct entry *key)
{
    char scratch[NUMBER_I64_MAX + 1];
    value_digest_mix(digest, entry_string(key, scratch));
}

const struct value_type string_value_type = {
    .name = "string",
    .redis_number = 0,
    .digest = add_to_digest,
    .rows = rows,
    .rdb_write = rdb_object_write_string,
};
