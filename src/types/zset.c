/* zset: both forms of a sorted set and the way from the small to the large one (contract and layout: zset.h).
 *
 * Invariants of the large form
 *  1. Table and tree hold the same items.
 *  2. root.bytes is what items, table and tree take in the slab.
 *
 * A set never goes back to the small form. Adding reserves in the order item, table, tree; each step undoes
 * those before it. Tests: test/unit/types/zset_test.c.
 */
#include "types/zset_form.h"
#include "base/hash.h"
#include "base/mark.h"
#include "base/mutant.h"
#include "types/peek.h"

#define COPY_WORK 4u /* of a member: item, place in the table, place in the tree */

static void large_write(struct value *zset, const struct large *large)
{
    struct root root = {.tag = large->tag,
                        .height = large->tree.height,
                        .tree = large->tree.root,
                        .table = large->table,
                        .bytes = large->bytes + (zset->slab->used_bytes - large->used),
                        .hash_seed = large->hash_seed};
    DCHECK(table_count(&large->table) == large->tree.count);
    memcpy(zset->bytes, &root, sizeof root);
}

/* ---- the dictionary ---- */

static uint64_t item_hash(void *context, slab_handle item)
{
    const struct large *large = context;
    struct slice member = zset_item_member(slab_ptr(large->slab, item));
    return hash_bytes(member.ptr, member.len, large->hash_seed);
}
const struct table_type zset_table_type = {item_hash};

static bool match_member(void *context, slab_handle item, const void *wanted)
{
    const struct large *large = context;
    return slice_equal(zset_item_member(slab_ptr(large->slab, item)), *(const struct slice *)wanted);
}
static bool match_item(void *context, slab_handle item, const void *wanted)
{
    return item == *(const slab_handle *)wanted;
}

static slab_handle *find_slot(struct large *large, struct slice member, uint64_t *hash)
{
    *hash = hash_bytes(member.ptr, member.len, large->hash_seed);
    return table_find(&large->table, large->slab, *hash, match_member, large, &member);
}

/* ---- the small form ---- */

static void small_set_count(struct value *zset, uint32_t count)
{
    uint16_t narrow = (uint16_t)count;
    DCHECK(count <= ZSET_PACKED_COUNT);
    memcpy(zset->bytes + 1, &narrow, 2);
}

/* The shortest form of a score, into 8 bytes. */
static struct slice score_pack(double score, char *out)
{
    int32_t whole = score >= INT32_MIN && score <= INT32_MAX ? (int32_t)score : 0;
    double again = whole;
    if (memcmp(&again, &score, 8) != 0) { /* fractions, -0.0, large ones */
        memcpy(out, &score, 8);
        return (struct slice){out, 8};
    }
    memcpy(out, &whole, 4);
    return (struct slice){out, whole == (int8_t)whole ? 1u : whole == (int16_t)whole ? 2u : 4u};
}

/* Where a pair belongs among those in [ZSET_EMPTY_AREA, end): the offset of the first one behind it. */
__attribute__((always_inline)) static inline uint32_t
pair_place(const uint8_t *bytes, uint32_t end, bool with_meta, struct slice member, double score)
{
    struct slice other;
    double other_score;
    uint32_t at = ZSET_EMPTY_AREA, next = at;
    while (pair_next(bytes, end, with_meta, &next, &other, &other_score)) {
        bool tie = other_score == score && !MUTANT(zset_ties_by_arrival);
        if (other_score > score || (tie && zset_member_compare(other, member) > 0)) break;
        at = next;
    }
    return at;
}

static uint8_t *entry_put(uint8_t *out, struct slice entry)
{
    out = varint_put(out, entry.len);
    if (entry.len > 0) memcpy(out, entry.ptr, entry.len);
    return out + entry.len;
}

/* Puts a pair where it belongs, in place of the `old_size` bytes at `old_at` (0: of none). Growing comes
 * first and may fail, shrinking last. `meta` is NULL in a slab without metadata. */
__attribute__((always_inline)) static inline bool pair_put(struct value *zset, uint32_t old_at,
                                                           uint32_t old_size, struct slice member,
                                                           const struct slice *meta, double score)
{
    char buffer[8];
    struct slice packed = score_pack(score, buffer);
    uint32_t size = packed_entry_size(member.len) + packed_entry_size(packed.len);
    if (meta) size += (uint32_t)meta_size(meta->len);
    uint32_t len = zset->len, rest = len - old_size;
    if (size > old_size && !zset->resize(zset, rest + size)) return false;
    uint8_t *bytes = zset->bytes;
    if (old_size > 0) memmove(bytes + old_at, bytes + old_at + old_size, rest - old_at);
    uint32_t at = pair_place(bytes, rest, meta != NULL, member, score);
    memmove(bytes + at + size, bytes + at, rest - at);
    uint8_t *out = entry_put(bytes + at, member);
    if (meta) out = entry_put(out, *meta);
    entry_put(out, packed);
    if (size < old_size) CHECK(zset->resize(zset, rest + size));
    return true;
}

/* The old pair's metadata is saved first, because moving the other pairs overwrites it. */
__attribute__((noinline)) static bool
small_put_with_meta(struct value *zset, uint32_t old_at, uint32_t old_size, struct slice member, double score)
{
    char saved[META_MAX];
    struct slice meta = {saved, META_FRESH};
    if (old_size > 0) {
        struct slice old = meta_after(packed_at(zset, old_at));
        memcpy(saved, old.ptr, old.len);
        meta.len = old.len;
    } else {
        memset(saved, 0, META_FRESH);
    }
    return pair_put(zset, old_at, old_size, member, &meta, score);
}

static bool small_put(struct value *zset, uint32_t old_at, uint32_t old_size, struct slice member,
                      double score)
{
    if (has_meta(zset)) return small_put_with_meta(zset, old_at, old_size, member, score);
    return pair_put(zset, old_at, old_size, member, NULL, score);
}

/* The pair of a member: its offset, PACKED_NONE if there is none. */
static uint32_t small_find(const struct value *zset, struct slice member, double *score)
{
    uint32_t entries = pair_entries(zset), at = packed_find(zset, ZSET_EMPTY_AREA, entries, member);
    if (at != PACKED_NONE) *score = score_unpack(packed_at(zset, packed_skip(zset, at, entries - 1)));
    return at;
}

__attribute__((always_inline)) static inline bool
small_rank(const struct value *zset, bool with_meta, struct slice member, uint32_t *rank, double *score)
{
    struct slice other;
    uint32_t at = ZSET_EMPTY_AREA;
    for (*rank = 0; pair_next(zset->bytes, zset->len, with_meta, &at, &other, score); (*rank)++) {
        if (slice_equal(other, member)) return true;
    }
    return false;
}

/* ---- the large form ---- */

/* The size of the item whose member this is. */
static inline size_t item_size_of(const struct slab *slab, struct slice stored)
{
    return zset_item_size(stored.len) + (UNLIKELY(slab->has_meta) ? meta_size(meta_after(stored).len) : 0);
}

static inline size_t item_size(const struct slab *slab, slab_handle item)
{
    return item_size_of(slab, zset_item_member(slab_ptr(slab, item)));
}

static slab_handle item_new_with_meta(struct slab *slab, struct slice member, struct slice meta, double score)
{
    size_t size = zset_item_size(member.len);
    slab_handle item = slab_alloc(slab, size + meta_size(meta.len));
    if (item == 0) return 0;
    uint8_t *bytes = slab_ptr(slab, item);
    zset_item_put(bytes, score, member);
    meta_write(bytes + size, meta);
    return item;
}

/* `copied`: the member is stored in a set, and brings its metadata along. */
static slab_handle item_new(struct slab *slab, struct slice member, double score, bool copied)
{
    static const char fresh[META_FRESH];
    if (UNLIKELY(slab->has_meta))
        return item_new_with_meta(slab, member,
                                  copied ? meta_after(member) : (struct slice){fresh, sizeof fresh}, score);
    slab_handle item = slab_alloc(slab, zset_item_size(member.len));
    if (item != 0) zset_item_put(slab_ptr(slab, item), score, member);
    return item;
}

static void item_free(struct slab *slab, slab_handle item)
{
    slab_free(slab, item, item_size(slab, item));
}

/* Adds a member that is not there; `copied`: it comes from a walk over a set in order, so it sorts behind
 * all others and keeps its metadata. False: out of memory. */
static bool large_add(struct large *large, struct slab *slab, uint64_t hash, struct slice member,
                      double score, bool copied)
{
    slab_handle item = item_new(slab, member, score, copied);
    if (item == 0) return false;
    slab_handle *slot = table_insert(&large->table, slab, &zset_table_type, large, hash, item);
    if (slot == NULL) {
        item_free(slab, item);
        return false;
    }
    if (copied ? zset_tree_append(&large->tree, slab, item) : zset_tree_insert(&large->tree, slab, item))
        return true;
    table_remove(&large->table, slab, &zset_table_type, large, hash, slot);
    item_free(slab, item);
    return false;
}

static void free_item_visit(void *context, slab_handle item)
{
    item_free(context, item);
}

static void large_free(struct large *large, struct slab *slab)
{
    table_each(&large->table, slab, free_item_visit, slab);
    table_destroy(&large->table, slab);
    zset_tree_free(&large->tree, slab);
}

/* Makes a small set a large one of the same elements. */
static int become_large(struct value *zset, uint64_t hash_seed)
{
    struct large large = {.slab = zset->slab,
                          .hash_seed = hash_seed,
                          .used = zset->slab->used_bytes,
                          .tag = (uint8_t)(zset->bytes[0] | TAG_LARGE)};
    struct slice member;
    double score;
    bool done = true;
    table_init(&large.table);
    for (uint32_t at = ZSET_EMPTY_AREA; done && small_next(zset, &at, &member, &score);) {
        done =
            large_add(&large, zset->slab, hash_bytes(member.ptr, member.len, hash_seed), member, score, true);
    }
    uint64_t taken = zset->slab->used_bytes - large.used;
    if (!done || !zset->resize(zset, sizeof(struct root))) {
        large_free(&large, zset->slab);
        return VALUE_NO_MEMORY;
    }
    MARK("zset.becomes_large");
    large.used = zset->slab->used_bytes - taken; /* the area's own change does not count */
    large_write(zset, &large);
    return VALUE_OK;
}

/* ---- members ---- */

uint32_t zset_count(const struct value *zset)
{
    if (!is_large(zset)) return small_count(zset);
    struct root root;
    memcpy(&root, zset->bytes, sizeof root);
    return (uint32_t)table_count(&root.table);
}

/* Reads the large form and finds a member in it: its slot and score, or NULL. */
static slab_handle *large_find(const struct value *zset, struct large *large, struct slice member,
                               double *score)
{
    uint64_t hash;
    large_read(zset, large);
    slab_handle *slot = find_slot(large, member, &hash);
    if (slot != NULL) *score = zset_item_score(slab_ptr(zset->slab, *slot));
    return slot;
}

bool zset_score(const struct value *zset, struct slice member, double *score)
{
    struct large large;
    if (is_large(zset)) return large_find(zset, &large, member, score) != NULL;
    return small_find(zset, member, score) != PACKED_NONE;
}

bool zset_find(const struct value *zset, struct slice member, struct slice *stored, double *score)
{
    if (!is_large(zset)) {
        uint32_t at = small_find(zset, member, score);
        if (at != PACKED_NONE) *stored = packed_at(zset, at);
        return at != PACKED_NONE;
    }
    struct large large;
    slab_handle *slot = large_find(zset, &large, member, score);
    if (slot != NULL) *stored = zset_item_member(slab_ptr(zset->slab, *slot));
    return slot != NULL;
}

bool zset_rank(const struct value *zset, struct slice member, uint32_t *rank, double *score)
{
    if (is_large(zset)) {
        struct large large;
        slab_handle *slot = large_find(zset, &large, member, score);
        if (slot == NULL) return false;
        *rank = zset_tree_rank(&large.tree, zset->slab, *slot);
        return true;
    }
    if (has_meta(zset)) return small_rank(zset, true, member, rank, score);
    return small_rank(zset, false, member, rank, score);
}

/* Is it sure that the small form can take this member, new or not? */
static bool small_suffices(const struct value *zset, const struct zset_limits *limits, struct slice member)
{
    size_t meta_bytes = has_meta(zset) ? meta_size(META_FRESH) : 0;
    return zset->len + member.len + meta_bytes + VARINT_MAX + 9 <= VALUE_PACKED_MAX &&
           !value_packed_is_full(small_count(zset), limits->packed_max);
}

/* Whether the set is a skiplist to clients once it holds `count` members, this one among them. */
static bool outgrows_listpack(const struct zset_limits *limits, uint32_t count, struct slice member)
{
    return count > limits->listpack_entries || member.len > limits->listpack_value;
}

/* What the outcome says of the member's old state decides about its new one. False: nothing to do. */
static bool decide_score(const struct zset_limits *limits, uint8_t tag, uint32_t count, struct slice member,
                         zset_decide *decide, void *context, struct zset_outcome *outcome)
{
    outcome->changed = false;
    outcome->score = outcome->old;
    if (!decide(context, outcome->existed, outcome->old, &outcome->score)) return false;
    DCHECK(outcome->score == outcome->score);
    if (outcome->existed && memcmp(&outcome->old, &outcome->score, 8) == 0) return false;
    bool skiplist = tag & TAG_SKIPLIST || (!outcome->existed && outgrows_listpack(limits, count + 1, member));
    if (!skiplist || limits->no_negative_zero) outcome->score += 0.0; /* -0.0 becomes 0.0 */
    return true;
}

static int small_change(struct value *zset, const struct zset_limits *limits, struct slice member,
                        zset_decide *decide, void *context, struct zset_outcome *outcome)
{
    uint32_t at = small_find(zset, member, &outcome->old), size = 0, count = small_count(zset);
    outcome->existed = at != PACKED_NONE;
    if (outcome->existed) size = packed_skip(zset, at, pair_entries(zset)) - at;
    if (!decide_score(limits, zset->bytes[0], count, member, decide, context, outcome)) return VALUE_OK;
    if (!small_put(zset, at, size, member, outcome->score)) return VALUE_NO_MEMORY;
    outcome->changed = true;
    if (outcome->existed) return VALUE_OK;
    small_set_count(zset, count + 1);
    if (outgrows_listpack(limits, count + 1, member)) zset->bytes[0] |= TAG_SKIPLIST;
    return VALUE_OK;
}

static int large_change(struct value *zset, const struct zset_limits *limits, struct slice member,
                        zset_decide *decide, void *context, struct zset_outcome *outcome)
{
    struct large large;
    uint64_t hash;
    large_read(zset, &large);
    slab_handle *slot = find_slot(&large, member, &hash);
    outcome->existed = slot != NULL;
    if (slot != NULL) outcome->old = zset_item_score(slab_ptr(zset->slab, *slot));
    if (!decide_score(limits, large.tag, large.tree.count, member, decide, context, outcome)) return VALUE_OK;
    if (slot != NULL) {
        outcome->changed = zset_tree_update(&large.tree, zset->slab, *slot, outcome->score);
    } else if (large.tree.count < UINT32_MAX - 1) {
        outcome->changed = large_add(&large, zset->slab, hash, member, outcome->score, false);
        if (outcome->changed && outgrows_listpack(limits, large.tree.count, member))
            large.tag |= TAG_SKIPLIST;
    }
    large_write(zset, &large);
    return outcome->changed ? VALUE_OK : VALUE_NO_MEMORY;
}

int zset_change(struct value *zset, const struct zset_limits *limits, struct slice member,
                zset_decide *decide, void *context, struct zset_outcome *outcome)
{
    if (member.len > UINT32_MAX - 64) return VALUE_NO_MEMORY;
    if (!is_large(zset)) {
        if (small_suffices(zset, limits, member))
            return small_change(zset, limits, member, decide, context, outcome);
        int made = become_large(zset, limits->hash_seed);
        if (made != VALUE_OK) return made;
    }
    return large_change(zset, limits, member, decide, context, outcome);
}

static bool decide_given(void *context, bool existed, double old, double *score)
{
    *score = *(const double *)context;
    return !existed || *score != old;
}

int zset_set(struct value *zset, const struct zset_limits *limits, struct slice member, double score,
             struct zset_outcome *outcome)
{
    return zset_change(zset, limits, member, decide_given, &score, outcome);
}

bool zset_remove(struct value *zset, struct slice member, double *score)
{
    if (!is_large(zset)) {
        uint32_t at = small_find(zset, member, score);
        if (at == PACKED_NONE) return false;
        packed_delete(zset, at, pair_entries(zset));
        small_set_count(zset, small_count(zset) - 1);
        return true;
    }
    struct large large;
    uint64_t hash;
    large_read(zset, &large);
    slab_handle *slot = find_slot(&large, member, &hash);
    if (slot == NULL) return false;
    slab_handle item = *slot;
    *score = zset_item_score(slab_ptr(zset->slab, item));
    zset_tree_remove(&large.tree, zset->slab, item);
    table_remove(&large.table, zset->slab, &zset_table_type, &large, hash, slot);
    item_free(zset->slab, item);
    large_write(zset, &large);
    return true;
}

static void large_remove_span(struct large *large, struct slab *slab, uint32_t from, uint32_t to)
{
    slab_handle items[ZSET_TREE_LEAF_MAX];
    while (from < to) {
        uint32_t n = zset_tree_cut(&large->tree, slab, from, to - from, items);
        for (uint32_t i = 0; i < n; i++) __builtin_prefetch(slab_ptr(slab, items[i]));
        for (uint32_t i = 0; i < n; i++) {
            uint64_t hash = item_hash(large, items[i]);
            slab_handle *slot = table_find(&large->table, slab, hash, match_item, large, &items[i]);
            CHECK(slot != NULL);
            table_remove(&large->table, slab, &zset_table_type, large, hash, slot);
            item_free(slab, items[i]);
        }
        to -= n;
    }
}

void zset_remove_span(struct value *zset, uint32_t from, uint32_t to)
{
    CHECK(from <= to && to <= zset_count(zset));
    if (from == to) return;
    if (is_large(zset)) {
        struct large large;
        large_read(zset, &large);
        large_remove_span(&large, zset->slab, from, to);
        large_write(zset, &large);
        return;
    }
    uint32_t at = packed_skip(zset, ZSET_EMPTY_AREA, pair_entries(zset) * from);
    uint32_t end = packed_skip(zset, at, pair_entries(zset) * (to - from));
    small_set_count(zset, small_count(zset) - (to - from));
    packed_delete_range(zset, at, end);
}

/* ---- metadata ---- */

static int large_set_meta(struct value *zset, struct slice member, struct slice meta)
{
    struct slab *slab = zset->slab;
    struct large large;
    double score;
    slab_handle *slot = large_find(zset, &large, member, &score);
    CHECK(slot != NULL);
    struct slice stored = zset_item_member(slab_ptr(slab, *slot));
    size_t old_size = item_size_of(slab, stored), new_size = zset_item_size(stored.len) + meta_size(meta.len);
    if (old_size == new_size || slab_rounded(old_size) == slab_rounded(new_size)) {
        meta_write((uint8_t *)slab_ptr(slab, *slot) + zset_item_size(stored.len), meta);
        return VALUE_OK;
    }
    slab_handle item = item_new_with_meta(slab, stored, meta, score);
    if (item == 0) return VALUE_NO_MEMORY;
    zset_tree_replace(&large.tree, slab, *slot, item);
    slab_free(slab, *slot, old_size);
    *slot = item;
    large_write(zset, &large);
    return VALUE_OK;
}

int zset_set_meta(struct value *zset, const struct zset_limits *limits, struct slice member,
                  struct slice meta)
{
    CHECK(zset->slab->has_meta && meta.len <= META_MAX);
    if (is_large(zset)) return large_set_meta(zset, member, meta);
    uint32_t at = packed_find(zset, ZSET_EMPTY_AREA, pair_entries(zset), member);
    CHECK(at != PACKED_NONE);
    at = packed_skip(zset, at, 1);
    if (zset->len - packed_at(zset, at).len + meta.len <= VALUE_PACKED_MAX)
        return packed_replace(zset, at, meta) ? VALUE_OK : VALUE_NO_MEMORY;
    int made = become_large(zset, limits->hash_seed);
    return made == VALUE_OK ? large_set_meta(zset, member, meta) : made;
}

/* ---- the encoding that clients see ---- */

void zset_encoding_skiplist(struct value *zset)
{
    zset->bytes[0] |= TAG_SKIPLIST;
}

bool zset_is_skiplist(const struct value *zset)
{
    return zset->bytes[0] & TAG_SKIPLIST;
}

void zset_encoding_hint(struct value *zset, const struct zset_limits *limits, uint64_t count,
                        uint64_t member_len)
{
    if (count > limits->listpack_entries || member_len > limits->listpack_value)
        zset->bytes[0] |= TAG_SKIPLIST;
}

/* A listpack knows no -0.0. Order and codes of the elements stay what they are. */
static void clear_negative_zeros(struct value *zset)
{
    static const double negative = -0.0, zero = 0.0;
    struct zset_score_range zeros = {0, 0, false, false};
    struct zset_span span = zset_span_by_score(zset, &zeros);
    if (is_large(zset)) {
        struct large large;
        struct zset_tree_pos pos;
        large_read(zset, &large);
        for (uint32_t rank = span.from; rank < span.to; rank++) {
            zset_tree_seek(&large.tree, zset->slab, rank, &pos);
            memcpy(slab_ptr(zset->slab, zset_tree_item(&pos)), &zero, 8);
        }
        return;
    }
    uint32_t entries = pair_entries(zset), at = packed_skip(zset, ZSET_EMPTY_AREA, entries * span.from);
    for (uint32_t rank = span.from; rank < span.to; rank++) {
        struct slice score = packed_at(zset, packed_skip(zset, at, entries - 1));
        at = packed_skip(zset, at, entries);
        if (score.len == 8 && memcmp(score.ptr, &negative, 8) == 0) memcpy(zset->bytes + at - 8, &zero, 8);
    }
}

void zset_encoding_settle(struct value *zset, const struct zset_limits *limits)
{
    struct zset_iter iter;
    struct slice member;
    double score;
    bool skiplist = zset_count(zset) > limits->listpack_entries;
    zset_iter_seek(zset, 0, &iter);
    while (!skiplist && zset_iter_next(&iter, &member, &score))
        skiplist = member.len > limits->listpack_value;
    zset->bytes[0] = (uint8_t)((zset->bytes[0] & ~TAG_SKIPLIST) | (skiplist ? TAG_SKIPLIST : 0));
    if (!skiplist) clear_negative_zeros(zset);
}

/* ---- the whole ---- */

uint64_t zset_memory(const struct value *zset)
{
    struct root root;
    if (!is_large(zset)) return 0;
    memcpy(&root, zset->bytes, sizeof root);
    return root.bytes;
}

int zset_copy_some(const struct value *zset, struct value *copy, uint32_t *cursor, uint32_t *work)
{
    int result = VALUE_OK;
    struct large from, to;
    DCHECK(zset->slab->has_meta == copy->slab->has_meta);
    if (*cursor == 0) {
        if (!copy->resize(copy, is_large(zset) ? ZSET_EMPTY_AREA : zset->len)) return VALUE_NO_MEMORY;
        memset(copy->bytes, 0, copy->len);
    }
    if (!is_large(zset)) {
        memcpy(copy->bytes, zset->bytes, zset->len);
        return VALUE_OK;
    }
    large_read(zset, &from);
    if (*cursor == 0) result = become_large(copy, from.hash_seed);
    if (result != VALUE_OK) return result;
    struct zset_iter iter;
    struct slice member;
    double score;
    large_read(copy, &to);
    to.tag = from.tag;
    zset_iter_seek(zset, *cursor, &iter);
    for (; result == VALUE_OK && zset_iter_next(&iter, &member, &score); value_work_done(work, COPY_WORK)) {
        uint64_t hash = hash_bytes(member.ptr, member.len, to.hash_seed);
        if (*work == 0)
            result = VALUE_MORE;
        else if (!large_add(&to, copy->slab, hash, member, score, true))
            result = VALUE_NO_MEMORY;
        else
            ++*cursor;
    }
    large_write(copy, &to);
    return result;
}

void zset_free(struct value *zset)
{
    if (is_large(zset)) {
        struct large large;
        large_read(zset, &large);
        large_free(&large, zset->slab);
    }
    memset(zset->bytes, 0, zset->len);
    if (zset->len > ZSET_EMPTY_AREA) CHECK(zset->resize(zset, ZSET_EMPTY_AREA));
}

bool zset_free_some(struct value *zset, uint32_t *cursor, uint32_t *work)
{
    struct root root;
    if (!is_large(zset)) return true;
    memcpy(&root, zset->bytes, sizeof root);
    struct zset_tree tree = {root.tree, 1, root.height}; /* nobody asks for its count any more */
    bool done = zset_tree_free_some(&tree, zset->slab, work);
    root.tree = tree.root;
    root.height = tree.height;
    done = done && table_free_some(&root.table, zset->slab, cursor, free_item_visit, zset->slab, work);
    memcpy(zset->bytes, &root, sizeof root);
    return done;
}

bool zset_compact_some(struct value *zset, uint64_t *cursor, uint32_t *work)
{
    if (!is_large(zset)) return true;
    struct large large;
    large_read(zset, &large);
    slab_handle *slot;
    while ((slot = table_relocate(&large.table, zset->slab, cursor)) != NULL && *work > 0) {
        *slot = zset_tree_relocate(&large.tree, zset->slab, *slot, item_size(zset->slab, *slot));
        ++*cursor;
        value_work_done(work, 2); /* it is searched for */
    }
    large_write(zset, &large);
    return slot == NULL;
}

void zset_verify(const struct value *zset)
{
    struct zset_iter iter;
    struct slice member, last = {NULL, 0};
    double score, last_score = 0;
    uint32_t n = 0;
    uint64_t bytes = 0;
    zset_iter_seek(zset, 0, &iter);
    for (; zset_iter_next(&iter, &member, &score); n++) {
        CHECK(score == score);
        bool rising = last_score < score || (last_score == score && zset_member_compare(last, member) < 0);
        CHECK(n == 0 || rising);
        last = member;
        last_score = score;
        CHECK(!has_meta(zset) || meta_after(member).len <= META_MAX);
        bytes += slab_rounded(item_size_of(zset->slab, member));
        double found;
        CHECK(zset_score(zset, member, &found) && memcmp(&found, &score, sizeof found) == 0);
    }
    CHECK(n == zset_count(zset));
    if (!is_large(zset)) {
        CHECK(zset->len >= ZSET_EMPTY_AREA && zset->len <= VALUE_PACKED_MAX && iter.offset == zset->len);
        return;
    }
    struct large large;
    large_read(zset, &large);
    table_check(&large.table, zset->slab, &zset_table_type, &large);
    bytes += zset_tree_verify(&large.tree, zset->slab) + table_memory(&large.table);
    CHECK(bytes == large.bytes && large.tree.count == n);
}

uint64_t zset_peek_table(struct peek_range range, uint64_t area)
{
    return peek_word(range, area) & TAG_LARGE ? area + offsetof(struct root, table) : 0;
}
