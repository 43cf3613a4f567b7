/* The type of sets. See type.h. */
#include "store/mutate/mutate_set.h"
#include "store/rdb/rdb_entry.h"
#include "store/replay/tell.h"
#include "store/type/type.h"

static enum apply_result apply_set(struct entry *entry, const struct record *record)
{
    struct slice member = record->args[0];
    bool added;
    if (record->op == RECORD_SET_REMOVE)
        return entry->item && mutate_set_remove(entry, member) ? APPLY_DONE : APPLY_CORRUPT;
    if (!entry->item && mutate_set_prepare(entry, member, 1) != VALUE_OK) return APPLY_NO_MEMORY;
    return apply_result_of(mutate_set_add(entry, member, &added));
}

static const struct record_row rows[RECORD_OP_COUNT] = {
    [RECORD_SET_ADD] = {1, {RECORD_ANY}, .apply = apply_set, .concerns = tell_concerns_hashed},
    [RECORD_SET_REMOVE] =
        {1, {RECORD_ANY}, .apply = apply_set, .concerns = tell_concerns_hashed, .removes = true},
};

static void say_member(void *context, struct slice member)
{
    tell_say(context, RECORD_SET_ADD, &member, 1);
}

static bool tell_set(struct telling *telling, struct tell_place *place)
{
    do place->at = set_scan(&telling->entry->value, place->at, say_member, telling);
    while (place->at != 0 && tell_has_room(telling));
    return place->at != 0;
}

static void add_to_digest(uint8_t digest[SHA1_BYTES], const struct entry *key)
{
    struct set_iter iter;
    struct slice member;
    set_iter_begin(&iter, &key->value);
    while (set_iter_next(&iter, &member)) value_digest_blend(digest, member.ptr, member.len);
}

static uint64_t count_elements(const struct value *set)
{
    return set_count(set);
}

const struct value_type set_value_type = {
    .name = "set",
    .redis_number = 2,
    .empty_area = SET_EMPTY_AREA,
    .count = count_elements,
    .memory = set_memory,
    .free = set_free,
    .free_some = set_free_some,
    .copy_some = set_copy_some,
    .compact_some = set_compact_some,
    .encoding = set_encoding,
    .verify = set_verify,
    .tell = tell_set,
    .digest = add_to_digest,
    .rows = rows,
    .rdb_write = rdb_object_write_elements,
};
