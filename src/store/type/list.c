/* The type of lists. See type.h. */
#include "store/mutate/mutate_list.h"
#include "store/rdb/rdb_entry.h"
#include "store/replay/tell.h"
#include "store/type/type.h"

static enum apply_result apply_list(struct entry *entry, const struct record *record)
{
    const struct slice *args = record->args;
    int64_t index = record_arg_int(record, 0), count = 0;
    if (entry->item) count = list_count(&entry->value);
    if (record->op == RECORD_LIST_INSERT) {
        if (index < 0) index += count + 1;
        if (index < 0 || index > count) return APPLY_CORRUPT;
        if (index == count) return apply_result_of(mutate_list_push(entry, LIST_TAIL, &args[1], 1));
        if (index == 0) return apply_result_of(mutate_list_push(entry, LIST_HEAD, &args[1], 1));
        return apply_result_of(mutate_list_insert(entry, (uint32_t)index, args[1]));
    }
    if (index < 0) index += count;
    if (index < 0 || index >= count) return APPLY_CORRUPT;
    if (record->op == RECORD_LIST_SET)
        return apply_result_of(mutate_list_set(entry, (uint32_t)index, args[1]));
    int64_t removed = record_arg_int(record, 1);
    if (removed <= 0 || removed > count - index) return APPLY_CORRUPT;
    mutate_list_remove(entry, (uint32_t)index, (uint32_t)removed);
    return APPLY_DONE;
}

static bool concerns_list(struct tell_place *place, const struct store_env *env, struct record *record)
{
    int64_t index = record_arg_int(record, 0), told = (int64_t)place->at;
    if (index < 0 || index >= told) return false; /* negative: behind the last one */
    if (record->op == RECORD_LIST_INSERT) place->at++;
    if (record->op == RECORD_LIST_REMOVE) {
        int64_t removed = record_arg_int(record, 1);
        place->removed = removed < told - index ? removed : told - index;
        place->at -= (uint64_t)place->removed;
        record->args[1] = record_int(&place->removed);
    }
    return true;
}

static const struct record_row rows[RECORD_OP_COUNT] = {
    [RECORD_LIST_INSERT] = {2,
                            {RECORD_INT, RECORD_ANY},
                            .apply = apply_list,
                            .concerns = concerns_list,
                            .has_optional_arg = true},
    [RECORD_LIST_SET] = {2,
                         {RECORD_INT, RECORD_ANY},
                         .apply = apply_list,
                         .concerns = concerns_list,
                         .has_optional_arg = true},
    [RECORD_LIST_REMOVE] = {2,
                            {RECORD_INT, RECORD_INT},
                            .apply = apply_list,
                            .concerns = concerns_list,
                            .removes = true,
                            .has_optional_arg = true},
};

static bool tell_list(struct telling *telling, struct tell_place *place)
{
    struct list_iter iter;
    int64_t behind_last = -1;
    struct slice args[2] = {record_int(&behind_last)};
    list_iter_seek(&telling->entry->value, (uint32_t)place->at, &iter);
    for (; tell_has_room(telling); place->at++) {
        if (!list_iter_next(&iter, &args[1])) return false;
        tell_say(telling, RECORD_LIST_INSERT, args, 2);
    }
    return true;
}

static void add_to_digest(uint8_t digest[SHA1_BYTES], const struct entry *key)
{
    struct list_iter iter;
    struct slice element;
    list_iter_seek(&key->value, 0, &iter);
    while (list_iter_next(&iter, &element)) value_digest_mix(digest, element);
}

static const char *encoding(const struct value *value)
{
    return list_is_quicklist(value) ? "quicklist" : "listpack";
}

uint64_t value_count_list(const struct value *list)
{
    return list_count(list);
}

const struct value_type list_value_type = {
    .name = "list",
    .redis_number = 1,
    VALUE_TYPE_STORED_AS_LIST,
    .encoding = encoding,
    .verify = list_verify,
    .tell = tell_list,
    .digest = add_to_digest,
    .rows = rows,
    .rdb_write = rdb_object_write_elements,
};
