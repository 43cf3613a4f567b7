/* The type of sorted sets. See type.h. */
#include <math.h>

#include "store/mutate/mutate_zset.h"
#include "store/rdb/rdb_entry.h"
#include "store/replay/tell.h"
#include "store/type/type.h"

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
    if (record->op == RECORD_ZSET_REMOVE)
        return entry->item && mutate_zset_remove(entry, member) ? APPLY_DONE : APPLY_CORRUPT;
    memcpy(&score, record->args[record->args_count - 1].ptr, sizeof score);
    memcpy(&delta, record->args[1].ptr, sizeof delta);
    if (isnan(score)) return APPLY_CORRUPT;
    if (!entry->item && mutate_zset_prepare(entry, 1, member.len) != VALUE_OK) return APPLY_NO_MEMORY;
    /* Only what clients see as a skiplist can hold -0.0, so the source's was one. */
    if (score == 0 && signbit(score)) zset_encoding_skiplist(&entry->value);
    return apply_result_of(mutate_zset_change(entry, member, take_score, &score,
                                              record->op == RECORD_ZSET_ADD ? &delta : NULL, &outcome));
}

static const struct record_row rows[RECORD_OP_COUNT] = {
    [RECORD_ZSET_SET] = {2, {RECORD_ANY, RECORD_INT}, .apply = apply_zset, .concerns = tell_concerns_hashed},
    [RECORD_ZSET_ADD] = {3,
                         {RECORD_ANY, RECORD_INT, RECORD_INT},
                         .apply = apply_zset,
                         .concerns = tell_concerns_hashed},
    [RECORD_ZSET_REMOVE] =
        {1, {RECORD_ANY}, .apply = apply_zset, .concerns = tell_concerns_hashed, .removes = true},
};

static void say_scored(void *context, struct slice member, double score)
{
    struct slice args[2] = {member, TELL_BYTES(score)};
    tell_say(context, RECORD_ZSET_SET, args, 2);
}

static bool tell_zset(struct telling *telling, struct tell_place *place)
{
    do place->at = zset_scan(&telling->entry->value, place->at, say_scored, telling);
    while (place->at != 0 && tell_has_room(telling));
    return place->at != 0;
}

static void add_to_digest(uint8_t digest[SHA1_BYTES], const struct entry *key)
{
    struct zset_iter iter;
    struct slice member;
    double score;
    zset_iter_seek(&key->value, 0, &iter);
    while (zset_iter_next(&iter, &member, &score)) {
        uint8_t element[SHA1_BYTES] = {0};
        char text[NUMBER_DOUBLE_MAX];
        value_digest_mix(element, member);
        value_digest_mix(element, (struct slice){text, number_format_shortest(text, score)});
        value_digest_blend(digest, element, sizeof element);
    }
}

static const char *encoding(const struct value *value)
{
    return zset_is_skiplist(value) ? "skiplist" : "listpack";
}

static uint64_t count_elements(const struct value *zset)
{
    return zset_count(zset);
}

const struct value_type zset_value_type = {
    .name = "zset",
    .redis_number = 3,
    .empty_area = ZSET_EMPTY_AREA,
    .count = count_elements,
    .memory = zset_memory,
    .free = zset_free,
    .free_some = zset_free_some,
    .copy_some = zset_copy_some,
    .compact_some = zset_compact_some,
    .encoding = encoding,
    .verify = zset_verify,
    .tell = tell_zset,
    .digest = add_to_digest,
    .rows = rows,
    .rdb_write = rdb_object_write_elements,
};
