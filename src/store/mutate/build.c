/* build: collections that take a key's place whole. See build.h. */
#include "store/mutate/build.h"

#include "base/mutant.h"
#include "store/internal.h"
#include "types/hash.h"

static bool resize_build(struct value *value, uint32_t len)
{
    struct build *build = (struct build *)value;
    if (len > BUILD_AREA_MAX) return false;
    if (len > value->len) memset(build->area + value->len, 0, len - value->len);
    value->len = len;
    return true;
}

void build_begin(struct build *build, struct partition *partition, enum item_type type, uint32_t area_len,
                 void (*free)(struct value *value))
{
    CHECK(area_len <= BUILD_AREA_MAX);
    build->type = type;
    build->free = free;
    build->used_max = UINT64_MAX;
    memset(build->area, 0, area_len);
    build->value = (struct value){
        .slab = &partition->slab, .bytes = build->area, .len = area_len, .resize = resize_build};
}

void build_drop(struct build *build)
{
    build->free(&build->value);
}

int build_place(struct build *build, struct entry *entry, int64_t deadline_ms)
{
    CHECK(build->value.slab == &entry->partition->slab);
    /* A hash whose fields have deadlines needs its place in the wheel even if the key has none. */
    int64_t file_ms = deadline_ms, earliest_ms = INT64_MAX;
    if (build->type == ITEM_HASH) earliest_ms = hash_earliest_ms(&build->value);
    if (earliest_ms != INT64_MAX && deadline_ms == ITEM_NO_DEADLINE) file_ms = earliest_ms;
    if (entry->item) entry_replaces(entry);
    bool placed = (entry->item ? entry_replace : entry_insert)(entry, build->type, ITEM_COLLECTION,
                                                               build->value.len, file_ms);
    if (!placed) return VALUE_NO_MEMORY;
    memcpy(entry->value.bytes, build->area, build->value.len);
    entry_count_timed_hash(entry, false);
    if (earliest_ms != INT64_MAX && !MUTANT(copy_field_ttl_on_key))
        CHECK(entry_set_deadline(entry, deadline_ms));
    return VALUE_OK;
}

int build_store_until(struct build *build, struct entry *entry, int64_t deadline_ms)
{
    const int result = build_place(build, entry, deadline_ms);
    if (result == VALUE_OK) mutate_key_stored(entry);
    return result;
}

int build_store(struct build *build, struct entry *entry)
{
    return build_store_until(build, entry, ITEM_NO_DEADLINE);
}
