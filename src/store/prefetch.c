/* See prefetch.h. In each pass, every lookup reads what it has fetched in the pass before, and fetches what
 * that points to:
 *
 *     item ─┬─▶ directory ─▶ bucket ─▶ element
 *           ├─▶ the rest of a packed collection
 *           └─▶ list node, for each level ─▶ chunk ─▶ its end */
#include "store/prefetch.h"

#include "base/hash.h"
#include "types/peek.h"

#define ELEMENT_BYTES   96U
#define LIST_LEVELS_MAX 4
#define FETCHED_BYTES   64U /* of a value area, with its key */
#define PACKED_BYTES    1024U

enum stage { STAGE_DONE, STAGE_DIRECTORY, STAGE_BUCKET, STAGE_LIST };

static struct peek_range range_of(const struct value_lookup *lookup)
{
    return (struct peek_range){lookup->key->partition->slab.base, lookup->key->partition->limit_bytes};
}

static void fetch(struct value_lookup *lookup, uint64_t offset, enum stage next)
{
    __builtin_prefetch(range_of(lookup).base + offset);
    TABLE_KEEP_PREFETCH(); /* gcc also drops a branch whose only lasting effect is a prefetch */
    lookup->offset = offset;
    lookup->stage = next;
}

static void fetch_element(struct value_lookup *lookup, uint64_t offset)
{
    __builtin_prefetch(range_of(lookup).base + offset + ELEMENT_BYTES / 2);
    __builtin_prefetch(range_of(lookup).base + offset + ELEMENT_BYTES);
    fetch(lookup, offset, STAGE_DONE);
}

/* The offset of the first entry with the tag of `hash`, or 0. */
static uint64_t find_in_bucket(struct peek_range range, uint64_t bucket, uint64_t hash)
{
    const uint64_t ones = UINT64_MAX / UINT8_MAX;
    for (unsigned first = 0; first < TABLE_SLOTS; first += sizeof(uint64_t)) {
        const uint64_t differences = peek_word(range, bucket + first) ^ ones * table_tag(hash);
        const uint64_t zeros = (differences - ones) & ~differences & ones << 7;
        const unsigned slot = zeros ? first + (unsigned)__builtin_ctzll(zeros) / 8 : TABLE_SLOTS;
        if (slot >= TABLE_SLOTS) continue;
        /* The word that ends with the handle, since the next cache line has not been fetched. */
        const uint64_t end = offsetof(struct table_bucket, handles) + (slot + 1) * sizeof(slab_handle);
        return peek_offset((slab_handle)(peek_word(range, bucket + end - sizeof(uint64_t)) >> 32));
    }
    return 0;
}

static void fetch_bucket(struct value_lookup *lookup, uint64_t segment_offset)
{
    struct table_segment segment;
    peek_copy(range_of(lookup), segment_offset, &segment, sizeof segment);
    segment.depth &= 63;
    const uint32_t home = table_home(segment, lookup->hash);
    fetch(lookup, peek_offset(segment.buckets) + home * sizeof(struct table_bucket), STAGE_BUCKET);
}

static void enter_table(const struct store_env *env, struct value_lookup *lookup, uint64_t table)
{
    const unsigned depth = peek_word(range_of(lookup), table + offsetof(struct table, depth)) & 31;
    lookup->hash = hash_bytes(lookup->element.ptr, lookup->element.len, env->hash_seed);
    if (!depth) {
        fetch_bucket(lookup, table + offsetof(struct table, only));
        return;
    }
    const uint64_t directory =
        peek_offset((slab_handle)peek_word(range_of(lookup), table + offsetof(struct table, directory)));
    fetch(lookup, directory + (lookup->hash >> (64 - depth)) * sizeof(struct table_segment), STAGE_DIRECTORY);
}

/* A search reads one length after the other, so its cache misses would not overlap. */
static void fetch_packed(struct value_lookup *lookup, uint64_t area, uint32_t bytes)
{
    const uint8_t *const first = range_of(lookup).base + area;
    const uint8_t *const end = first + (bytes < PACKED_BYTES ? bytes : PACKED_BYTES);
    for (const uint8_t *at = first + FETCHED_BYTES; at < end; at += 128) {
        __builtin_prefetch(at);
        __builtin_prefetch(at + 64);
        TABLE_KEEP_PREFETCH();
    }
}

static void enter_list(struct value_lookup *lookup, uint64_t area)
{
    const uint64_t root = list_peek_root(range_of(lookup), area, &lookup->height);
    if (root && lookup->height <= LIST_LEVELS_MAX) fetch(lookup, root, STAGE_LIST);
}

static void descend_list(struct value_lookup *lookup)
{
    if (lookup->height > 0) {
        lookup->height--;
        fetch(lookup, list_peek_child(range_of(lookup), lookup->offset, lookup->at_tail), STAGE_LIST);
        return;
    }
    /* A pop reads on one side of the end, and a push writes on the other. */
    const uint64_t end = list_peek_end(range_of(lookup), lookup->offset, lookup->at_tail);
    if (end >= ELEMENT_BYTES) fetch_element(lookup, end - ELEMENT_BYTES);
    fetch_element(lookup, end);
}

/* A key that is not in its home bucket, or is very long, goes without. */
static void begin(const struct store_env *env, struct value_lookup *lookup)
{
    const struct peek_range range = range_of(lookup);
    const uint8_t *bucket = lookup->key->next;
    const uint64_t item =
        bucket ? find_in_bucket(range, (uint64_t)(bucket - range.base), lookup->key->hash) : 0;
    lookup->stage = STAGE_DONE;
    lookup->offset = 0;
    if (!item) return;
    const struct item head = {.header = (uint32_t)peek_word(range, item)};
    if (head.header & ITEM_LONG) return;
    const uint64_t area = item + sizeof head + item_key_offset(head.header) + item_key_len(&head);
    uint64_t table;
    switch (item_type(&head)) {
    case ITEM_HASH: table = hash_peek_table(range, area); break;
    case ITEM_SET: table = set_peek_table(range, area); break;
    case ITEM_ZSET: table = zset_peek_table(range, area); break;
    case ITEM_LIST: enter_list(lookup, area); return;
    default: return; /* prefetching is optional */
    }
    if (table)
        enter_table(env, lookup, table);
    else
        fetch_packed(lookup, area, item_value_len(&head));
}

static void advance(struct value_lookup *lookup)
{
    switch ((enum stage)lookup->stage) {
    case STAGE_DIRECTORY: fetch_bucket(lookup, lookup->offset); break;
    case STAGE_BUCKET:
        fetch_element(lookup, find_in_bucket(range_of(lookup), lookup->offset, lookup->hash));
        break;
    case STAGE_LIST: descend_list(lookup); break;
    case STAGE_DONE: break;
    }
}

void partition_prefetch_values(const struct store_env *env, struct value_lookup *lookups, size_t count)
{
    bool has_more = false;
    for (size_t i = 0; i < count; i++) {
        begin(env, &lookups[i]);
        has_more |= lookups[i].stage != STAGE_DONE;
    }
    while (has_more) {
        has_more = false;
        for (size_t i = 0; i < count; i++) {
            advance(&lookups[i]);
            has_more |= lookups[i].stage != STAGE_DONE;
        }
    }
}
