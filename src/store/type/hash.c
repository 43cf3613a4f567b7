/* The type of hashes. See type.h. */
#include "store/mutate/mutate_hash.h"
#include "store/rdb/rdb_entry.h"
#include "store/replay/tell.h"
#include "store/type/type.h"

static enum apply_result set_field(struct entry *entry, const struct record *record)
{
    const struct slice *args = record->args;
    bool created;
    int64_t deadline_ms = record_arg_int(record, 2);
    if (record->op == RECORD_HASH_SET && !hash_is_deadline(deadline_ms)) return APPLY_CORRUPT;
    if (!entry->item && mutate_hash_prepare(entry, args, record->op == RECORD_HASH_SET ? 2 : 1) != VALUE_OK)
        return APPLY_NO_MEMORY;
    switch (record->op) {
    case RECORD_HASH_SET:
        return apply_result_of(mutate_hash_set(entry, args[0], args[1], deadline_ms, &created));
    case RECORD_HASH_ADD:
        return apply_result_of(mutate_hash_add(entry, args[0], record_arg_int(record, 1), deadline_ms));
    default: return apply_result_of(mutate_hash_add_float(entry, args[0], args[1], args[2]));
    }
}

static enum apply_result apply_hash(struct entry *entry, const struct record *record)
{
    struct hash_field field;
    if (record->op != RECORD_HASH_REMOVE && record->op != RECORD_HASH_EXPIRE) return set_field(entry, record);
    if (!entry->item || !hash_find(&entry->value, record->args[0], &field)) return APPLY_CORRUPT;
    int64_t number = record_arg_int(record, 1);
    if (record->op == RECORD_HASH_REMOVE) {
        mutate_hash_remove(entry, record->args[0], (enum record_delete_reason)number);
        return APPLY_DONE;
    }
    if (!hash_is_deadline(number)) return APPLY_CORRUPT;
    return apply_result_of(mutate_hash_expire(entry, record->args[0], number));
}

static const struct record_row rows[RECORD_OP_COUNT] = {
    [RECORD_HASH_SET] = {3,
                         {RECORD_ANY, RECORD_ANY, RECORD_INT},
                         .apply = apply_hash,
                         .concerns = tell_concerns_hashed},
    [RECORD_HASH_REMOVE] =
        {2, {RECORD_ANY, RECORD_INT}, .apply = apply_hash, .concerns = tell_concerns_hashed, .removes = true},
    [RECORD_HASH_EXPIRE] = {2,
                            {RECORD_ANY, RECORD_INT},
                            .apply = apply_hash,
                            .concerns = tell_concerns_hashed},
    [RECORD_HASH_ADD] = {3,
                         {RECORD_ANY, RECORD_INT, RECORD_INT},
                         .apply = apply_hash,
                         .concerns = tell_concerns_hashed},
    [RECORD_HASH_ADD_FLOAT] = {3,
                               {RECORD_ANY, RECORD_ANY, RECORD_ANY},
                               .apply = apply_hash,
                               .concerns = tell_concerns_hashed},
};

static void say_field(void *context, const struct hash_field *field)
{
    struct slice args[3] = {field->field, field->value, record_int(&field->deadline_ms)};
    tell_say(context, RECORD_HASH_SET, args, 3);
}

static bool tell_hash(struct telling *telling, struct tell_place *place)
{
    do place->at = hash_scan(&telling->entry->value, place->at, say_field, telling);
    while (place->at != 0 && tell_has_room(telling));
    return place->at != 0;
}

static void add_to_digest(uint8_t digest[SHA1_BYTES], const struct entry *key)
{
    struct hash_iter iter;
    struct hash_field field;
    hash_iter_begin(&iter, &key->value);
    while (hash_iter_next(&iter, &field)) {
        uint8_t element[SHA1_BYTES] = {0};
        value_digest_mix(element, field.field);
        value_digest_mix(element, field.value);
        if (field.deadline_ms != HASH_NO_DEADLINE) value_digest_blend(element, "!!hexpire!!", 11);
        value_digest_blend(digest, element, sizeof element);
    }
}

static uint64_t count_elements(const struct value *hash)
{
    return hash_count(hash);
}

const struct value_type hash_value_type = {
    .name = "hash",
    .redis_number = 4,
    .empty_area = HASH_EMPTY_AREA,
    .count = count_elements,
    .memory = hash_memory,
    .free = hash_free,
    .free_some = hash_free_some,
    .copy_some = hash_copy_some,
    .compact_some = hash_compact_some,
    .encoding = hash_encoding,
    .verify = hash_verify,
    .tell = tell_hash,
    .digest = add_to_digest,
    .rows = rows,
    .rdb_write = rdb_object_write_hash,
};
