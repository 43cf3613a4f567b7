/* Sets: what reads. See set.h. */
#include "types/set_form.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/mark.h"
#include "base/number.h"
#include "types/peek.h"

/* ---- the table's view of member items ---- */

uint64_t set_member_hash(struct slice member, uint64_t seed)
{
    return hash_bytes(member.ptr, member.len, seed);
}

static uint64_t item_hash(void *context, slab_handle item)
{
    const struct set_context *set = context;
    return set_member_hash(set_item_member(set->slab, item), set->hash_seed);
}
const struct table_type set_table_type = {item_hash};

static bool item_matches(void *context, slab_handle item, const void *wanted)
{
    const struct set_context *set = context;
    return slice_equal(set_item_member(set->slab, item), *(const struct slice *)wanted);
}

slab_handle *set_find_slot(const struct set_root *root, const struct slab *slab, struct slice member,
                           uint64_t hash)
{
    struct set_context context = {slab, root->hash_seed};
    return table_find(&root->table, slab, hash, item_matches, &context, &member);
}

/* ---- members ---- */

uint64_t set_count(const struct value *set)
{
    switch (set_form(set)) {
    case SET_INTS: return ints_count(set);
    case SET_PACKED: return set->bytes[1];
    case SET_TABLE: return set_root_load(set).table.count;
    default: return 0;
    }
}

bool set_has(const struct value *set, struct slice member)
{
    int64_t value;
    uint32_t index;
    struct set_root root;
    switch (set_form(set)) {
    case SET_INTS: return number_parse_i64(member.ptr, member.len, &value) && ints_find(set, value, &index);
    case SET_PACKED: return packed_find(set, SET_HEADER, set_stride(set), member) != PACKED_NONE;
    case SET_TABLE:
        root = set_root_load(set);
        return set_find_slot(&root, set->slab, member, set_member_hash(member, root.hash_seed)) != NULL;
    default: return false;
    }
}

/* set_verify also calls this without metadata, in the forms that store text. */
bool set_find(const struct value *set, struct slice member, struct slice *stored)
{
    if (set_form(set) == SET_EMPTY) return false;
    if (set_form(set) == SET_PACKED) {
        uint32_t at = packed_find(set, SET_HEADER, set_stride(set), member);
        return at != PACKED_NONE && packed_next(set, &at, stored);
    }
    CHECK(set_form(set) == SET_TABLE);
    struct set_root root = set_root_load(set);
    slab_handle *slot = set_find_slot(&root, set->slab, member, set_member_hash(member, root.hash_seed));
    if (slot) *stored = set_item_member(set->slab, *slot);
    return slot != NULL;
}

static struct slice int_text(const struct value *set, uint32_t index, char *scratch)
{
    return (struct slice){scratch, number_format_i64(scratch, ints_at(set, index))};
}

struct slice set_random(const struct value *set, struct prng *prng, char *scratch)
{
    struct set_root root;
    switch (set_form(set)) {
    case SET_INTS: return int_text(set, (uint32_t)prng_below(prng, ints_count(set)), scratch);
    case SET_PACKED:
        return packed_at(
            set, packed_skip(set, SET_HEADER, (uint32_t)prng_below(prng, set->bytes[1]) * set_stride(set)));
    default:
        root = set_root_load(set);
        CHECK(set_form(set) == SET_TABLE && root.table.count > 0);
        return set_item_member(set->slab, *table_random(&root.table, set->slab, prng));
    }
}

/* ---- walking ---- */

struct integer_item {
    int64_t value;
    slab_handle item;
};

static int compare_integer_items(const void *left, const void *right)
{
    const struct integer_item *a = left;
    const struct integer_item *b = right;
    return (a->value > b->value) - (a->value < b->value);
}

/* Fills `sorted` from a table of integers. Not inlined, to keep the array out of the caller's frame. */
__attribute__((noinline)) static void iter_sort(struct set_iter *iter)
{
    struct integer_item items[SET_SORTED_MAX];
    uint32_t count = 0;
    for (slab_handle item; (item = table_iter_next(&iter->table)) != 0;)
        items[count++] =
            (struct integer_item){set_member_integer(set_item_member(iter->set->slab, item)), item};
    qsort(items, count, sizeof(items[0]), compare_integer_items);
    for (uint32_t i = 0; i < count; i++) iter->sorted[i] = items[i].item;
    iter->sorted_count = count;
}

void set_iter_begin(struct set_iter *iter, const struct value *set)
{
    iter->set = set;
    iter->at = 0;
    if (set_form(set) == SET_PACKED) iter->at = SET_HEADER;
    if (set_form(set) == SET_TABLE) {
        struct set_root root = set_root_load(set);
        table_iter_begin(&iter->table, &root.table, set->slab);
        iter->sorted_count = 0;
        if (UNLIKELY(set_has_only_integers(set)) && root.table.count > 0 &&
            root.table.count <= SET_SORTED_MAX)
            iter_sort(iter);
    }
}

bool set_iter_next(struct set_iter *iter, struct slice *member)
{
    MARK("work.set");
    const struct value *set = iter->set;
    slab_handle item;
    switch (set_form(set)) {
    case SET_INTS:
        if (iter->at >= ints_count(set)) return false;
        *member = int_text(set, iter->at++, iter->scratch);
        return true;
    case SET_PACKED: return set_packed_next(set, &iter->at, member);
    case SET_TABLE:
        if (UNLIKELY(iter->sorted_count > 0))
            item = iter->at < iter->sorted_count ? iter->sorted[iter->at++] : 0;
        else
            item = table_iter_next(&iter->table);
        if (item) *member = set_item_member(set->slab, item);
        return item != 0;
    default: return false;
    }
}

struct scan {
    const struct slab *slab;
    set_visit *visit;
    void *context;
};

static void scan_item(void *context, slab_handle item)
{
    const struct scan *scan = context;
    MARK("work.set_scan");
    scan->visit(scan->context, set_item_member(scan->slab, item));
}

uint64_t set_scan(const struct value *set, uint64_t cursor, set_visit *visit, void *context)
{
    if (set_form(set) == SET_TABLE) {
        struct set_root root = set_root_load(set);
        struct scan scan = {set->slab, visit, context};
        struct set_context members = {set->slab, root.hash_seed};
        return table_scan(&root.table, set->slab, &set_table_type, &members, cursor, scan_item, &scan);
    }
    struct set_iter iter;
    struct slice member;
    set_iter_begin(&iter, set);
    while (set_iter_next(&iter, &member)) visit(context, member);
    return 0;
}

/* ---- the whole ---- */

const char *set_encoding(const struct value *set)
{
    static const char *const names[] = {"listpack", "intset", "listpack", "hashtable"};
    return names[set_visible(set)];
}

bool set_is_hashtable(const struct value *set)
{
    return set_visible(set) == SET_VISIBLE_HASHTABLE;
}

bool set_is_table(const struct value *set)
{
    return set_form(set) == SET_TABLE;
}

uint64_t set_memory(const struct value *set)
{
    if (set_form(set) != SET_TABLE) return 0;
    struct set_root root = set_root_load(set);
    return root.item_bytes + table_memory(&root.table);
}

/* Is this member, which an iteration has shown, the one that a look-up finds? Not if it were there twice. */
static bool is_found(const struct value *set, struct slice member)
{
    struct slice stored;
    if (set_form(set) == SET_INTS) return set_has(set, member); /* integers ascend */
    return set_find(set, member, &stored) && stored.ptr == member.ptr;
}

void set_verify(const struct value *set)
{
    struct set_iter iter;
    struct slice member;
    uint64_t count = 0, item_bytes = 0;
    int64_t before = 0, value;
    bool has_meta = set->slab->has_meta;
    bool ascends =
        set_form(set) == SET_INTS || (set_has_only_integers(set) && set_count(set) <= SET_SORTED_MAX);
    CHECK(has_meta ? set_form(set) != SET_INTS : !set_has_only_integers(set));
    set_iter_begin(&iter, set);
    while (set_iter_next(&iter, &member)) {
        count++;
        CHECK(is_found(set, member));
        CHECK(!has_meta || meta_after(member).len <= META_MAX);
        item_bytes +=
            slab_rounded(set_item_size(member) + (has_meta ? meta_size(meta_after(member).len) : 0));
        if (!ascends) continue;
        CHECK(number_parse_i64(member.ptr, member.len, &value) && (count == 1 || value > before));
        before = value;
    }
    CHECK(count == set_count(set));
    CHECK(count == 0 || set_visible(set) != SET_VISIBLE_NONE);
    if (set_form(set) == SET_INTS)
        CHECK(set->len == INTS_HEADER + count * set->bytes[1] && set->len <= LIMIT(set_ints));
    if (set_form(set) == SET_PACKED)
        CHECK(count <= LIMIT(packed_count) && set->len <= packed_len_max(set, LIMIT(packed_count)));
    if (set_form(set) != SET_TABLE) return;
    struct set_root root = set_root_load(set);
    struct set_context context = {set->slab, root.hash_seed};
    CHECK(set->len == SET_TABLE_AREA && root.item_bytes == item_bytes);
    table_check(&root.table, set->slab, &set_table_type, &context);
}

uint64_t set_peek_table(struct peek_range range, uint64_t area)
{
    uint8_t tag = (uint8_t)peek_word(range, area);
    const bool has_table = set_form(&(struct value){.bytes = &tag}) == SET_TABLE;
    return has_table ? area + sizeof tag + offsetof(struct set_root, table) : 0;
}
