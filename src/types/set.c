/* Sets: what adds, removes, converts. Forms, encodings and costs: set.h; reading: set_walk.c.
 *
 * A parameter `meta` is the metadata that the member will have. It is NULL exactly if the slab has none. */
#include "types/set_form.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "base/number.h"

#define INTS_AREA_MAX LIMIT(set_ints)

/* ---- the visible encoding, by Redis's rules ---- */

void set_prepare(struct value *set, const struct set_config *config, struct slice first, uint64_t hint)
{
    enum set_visible visible = set_visible(set);
    int64_t value;
    if (visible == SET_VISIBLE_NONE) {
        if (hint <= config->intset_entries_max && number_parse_i64(first.ptr, first.len, &value))
            visible = SET_VISIBLE_INTSET;
        else
            visible = hint <= config->listpack_entries_max ? SET_VISIBLE_LISTPACK : SET_VISIBLE_HASHTABLE;
    } else if ((visible == SET_VISIBLE_LISTPACK && hint > config->listpack_entries_max) ||
               (visible == SET_VISIBLE_INTSET && hint > config->intset_entries_max)) {
        visible = SET_VISIBLE_HASHTABLE;
    }
    set_tag_put(set, set_form(set), visible);
}

void set_start(struct value *set, bool intset)
{
    DCHECK(set_form(set) == SET_EMPTY);
    set_tag_put(set, SET_EMPTY, intset ? SET_VISIBLE_INTSET : SET_VISIBLE_LISTPACK);
}

static uint64_t intset_most(const struct set_config *config)
{
    return config->intset_entries_max < 1u << 30 ? config->intset_entries_max : 1u << 30;
}

void set_settle_integers(struct value *set, const struct set_config *config)
{
    if (set_count(set) <= intset_most(config)) set_tag_put(set, set_form(set), SET_VISIBLE_INTSET);
}

__attribute__((noinline)) static size_t longest_member(const struct value *set)
{
    struct set_iter iter;
    struct slice member;
    size_t longest = 0;
    for (set_iter_begin(&iter, set); set_iter_next(&iter, &member);)
        if (member.len > longest) longest = member.len;
    return longest;
}

/* The longest text among the integers of an intset; an upper bound when they are not in the INTS form any
 * more. */
static size_t ints_text_max(const struct value *set)
{
    char text[SET_SCRATCH];
    if (UNLIKELY(set->slab->has_meta)) return longest_member(set);
    if (set_form(set) != SET_INTS) return set_form(set) == SET_EMPTY ? 0 : SET_SCRATCH;
    uint32_t count = ints_count(set);
    if (count == 0) return 0;
    size_t first = number_format_i64(text, ints_at(set, 0));
    size_t last = number_format_i64(text, ints_at(set, count - 1));
    return first > last ? first : last;
}

/* The encoding once this member, which is not there, is added. */
static enum set_visible visible_with(const struct value *set, const struct set_config *config, size_t len,
                                     bool is_int)
{
    uint64_t count = set_count(set);
    bool packable = count < config->listpack_entries_max && len <= config->listpack_value_max;
    switch (set_visible(set)) {
    case SET_VISIBLE_INTSET:
        if (is_int)
            return count + !MUTANT(intset_limit) > intset_most(config) ? SET_VISIBLE_HASHTABLE
                                                                       : SET_VISIBLE_INTSET;
        packable = packable && ints_text_max(set) <= config->listpack_value_max;
        return packable ? SET_VISIBLE_LISTPACK : SET_VISIBLE_HASHTABLE;
    case SET_VISIBLE_LISTPACK: return packable ? SET_VISIBLE_LISTPACK : SET_VISIBLE_HASHTABLE;
    default: return SET_VISIBLE_HASHTABLE;
    }
}

/* ---- table ---- */

static size_t item_size_of(struct slice member, const struct slice *meta)
{
    return set_item_size(member) + (UNLIKELY(meta != NULL) ? meta_size(meta->len) : 0);
}

static inline void item_write(uint8_t *to, struct slice member, const struct slice *meta)
{
    to = varint_put(to, member.len);
    if (member.len) memcpy(to, member.ptr, member.len);
    if (UNLIKELY(meta != NULL)) meta_write(to + member.len, *meta);
}

/* Adds a member that is not there. The root may have changed (grown) also when it returns VALUE_NO_MEMORY. */
static int root_add(struct set_root *root, struct slab *slab, struct slice member, const struct slice *meta)
{
    size_t size = item_size_of(member, meta);
    slab_handle item = slab_alloc(slab, size);
    if (!item) return VALUE_NO_MEMORY;
    item_write(slab_ptr(slab, item), member, meta);
    struct set_context context = {slab, root->hash_seed};
    uint64_t hash = set_member_hash(member, root->hash_seed);
    if (!table_insert(&root->table, slab, &set_table_type, &context, hash, item)) {
        slab_free(slab, item, size);
        return VALUE_NO_MEMORY;
    }
    root->item_bytes += slab_rounded(size);
    return VALUE_OK;
}

static void root_destroy(struct set_root *root, struct slab *slab)
{
    struct table_iter iter;
    table_iter_begin(&iter, &root->table, slab);
    for (slab_handle item; (item = table_iter_next(&iter)) != 0;)
        slab_free(slab, item, set_stored_size(slab, item));
    table_destroy(&root->table, slab);
}

/* Adds all members of `from`, and `more`. With metadata, `more` may be one of them and replaces it. All or
 * none. */
static int root_add_all(struct set_root *root, struct slab *slab, const struct value *from, struct slice more,
                        const struct slice *meta)
{
    struct set_iter iter;
    struct slice member;
    int error = VALUE_OK;
    set_iter_begin(&iter, from);
    while (error == VALUE_OK && set_iter_next(&iter, &member)) {
        if (LIKELY(meta == NULL)) {
            error = root_add(root, slab, member, NULL);
        } else if (!slice_equal(member, more)) {
            struct slice kept = meta_after(member);
            error = root_add(root, slab, member, &kept);
        }
    }
    if (error == VALUE_OK) error = root_add(root, slab, more, meta);
    if (error != VALUE_OK) root_destroy(root, slab);
    return error;
}

static int convert_to_table(struct value *set, const struct set_config *config, struct slice member,
                            const struct slice *meta)
{
    struct set_root root = {.hash_seed = config->hash_seed};
    enum set_visible visible = set_visible(set);
    if (root_add_all(&root, set->slab, set, member, meta) != VALUE_OK) return VALUE_NO_MEMORY;
    if (!set->resize(set, SET_TABLE_AREA)) {
        root_destroy(&root, set->slab);
        return VALUE_NO_MEMORY;
    }
    MARK("set.becomes_table");
    set_tag_put(set, SET_TABLE, visible);
    set_root_store(set, &root);
    return VALUE_OK;
}

static int table_add(struct value *set, struct slice member, const struct slice *meta)
{
    struct set_root root = set_root_load(set);
    int error = root_add(&root, set->slab, member, meta);
    set_root_store(set, &root);
    return error;
}

/* ---- small forms ---- */

static int packed_add(struct value *set, const struct set_config *config, struct slice member)
{
    uint32_t count = set->bytes[1];
    if (value_packed_is_full(count, config->packed_max) ||
        set->len + set_item_size(member) > VALUE_PACKED_MAX)
        return convert_to_table(set, config, member, NULL);
    if (!packed_insert(set, set->len, &member, 1)) return VALUE_NO_MEMORY;
    set->bytes[1] = (uint8_t)(count + 1);
    return VALUE_OK;
}

/* The integers become texts, and a member that is no integer joins them. */
static int convert_to_packed(struct value *set, const struct set_config *config, struct slice member)
{
    uint8_t text[LIMIT_MOST(packed_count) * (1 + SET_SCRATCH)];
    uint32_t count = ints_count(set), len = SET_HEADER;
    enum set_visible visible = set_visible(set);
    if (value_packed_is_full(count, config->packed_max)) return convert_to_table(set, config, member, NULL);
    for (uint32_t i = 0; i < count; i++) {
        size_t digits = number_format_i64((char *)text + len - SET_HEADER + 1, ints_at(set, i));
        text[len - SET_HEADER] = (uint8_t)digits;
        len += 1 + (uint32_t)digits;
    }
    if (len + set_item_size(member) > VALUE_PACKED_MAX) return convert_to_table(set, config, member, NULL);
    if (!set->resize(set, len + (uint32_t)set_item_size(member))) return VALUE_NO_MEMORY;
    memcpy(set->bytes + SET_HEADER, text, len - SET_HEADER);
    uint8_t *end = varint_put(set->bytes + len, member.len);
    if (member.len) memcpy(end, member.ptr, member.len);
    set_tag_put(set, SET_PACKED, visible);
    set->bytes[1] = (uint8_t)(count + 1);
    return VALUE_OK;
}

static int ints_add(struct value *set, const struct set_config *config, struct slice member,
                    const int64_t *value)
{
    uint32_t index;
    if (!value) return convert_to_packed(set, config, member);
    if (ints_len_with(set, *value) > INTS_AREA_MAX) return convert_to_table(set, config, member, NULL);
    ints_find(set, *value, &index);
    return ints_insert(set, index, *value) ? VALUE_OK : VALUE_NO_MEMORY;
}

/* The offset at which an integer belongs in a packed set of integers. */
static uint32_t packed_place_of(const struct value *set, int64_t value)
{
    struct slice member;
    uint32_t at = SET_HEADER;
    for (uint32_t next = at; set_packed_next(set, &next, &member) && set_member_integer(member) < value;)
        at = next;
    return at;
}

/* Adds a member with fresh metadata in any form. `value` is its value if it is an integer, otherwise NULL. */
__attribute__((noinline)) static int add_with_meta(struct value *set, const struct set_config *config,
                                                   struct slice member, const int64_t *value)
{
    struct slice entries[2] = {member, packed_fresh_meta()};
    bool empty = set_form(set) == SET_EMPTY;
    bool only_integers = value && (empty || set_has_only_integers(set));
    uint32_t count = (uint32_t)set_count(set);
    size_t len = (empty ? SET_HEADER : set->len) + set_item_size(member);
    int error = VALUE_OK;
    if (set_form(set) == SET_TABLE) {
        error = table_add(set, member, &entries[1]);
    } else if (value_packed_is_full(count, config->packed_max) || len > packed_len_max(set, count)) {
        error = convert_to_table(set, config, member, &entries[1]);
    } else if (empty) {
        if (!set->resize(set, (uint32_t)(len + meta_size(META_FRESH)))) return VALUE_NO_MEMORY;
        set_tag_put(set, SET_PACKED, set_visible(set));
        set->bytes[1] = 1;
        item_write(set->bytes + SET_HEADER, member, &entries[1]); /* an item has the layout of two entries */
    } else {
        if (!packed_insert(set, only_integers ? packed_place_of(set, *value) : set->len, entries, 2))
            return VALUE_NO_MEMORY;
        set->bytes[1]++;
    }
    if (error != VALUE_OK) return error;
    set->bytes[0] = (uint8_t)((set->bytes[0] & ~SET_ONLY_INTEGERS) | (only_integers ? SET_ONLY_INTEGERS : 0));
    return VALUE_OK;
}

/* The first member decides about the form. */
static int empty_add(struct value *set, const struct set_config *config, struct slice member,
                     const int64_t *value)
{
    enum set_visible visible = set_visible(set);
    uint32_t len = set->len;
    if (!set->resize(set, SET_HEADER)) return VALUE_NO_MEMORY;
    set_tag_put(set, value ? SET_INTS : SET_PACKED, visible);
    set->bytes[1] = value ? 2 : 0;
    int error = value ? ints_add(set, config, member, value) : packed_add(set, config, member);
    if (error != VALUE_OK) {
        set_tag_put(set, SET_EMPTY, visible);
        bool shrunk = len > SET_HEADER || set->resize(set, len);
        CHECK(shrunk);
    }
    return error;
}

int set_add(struct value *set, const struct set_config *config, struct slice member, bool *added)
{
    int64_t number, *value = number_parse_i64(member.ptr, member.len, &number) ? &number : NULL;
    int error = VALUE_OK;
    *added = false;
    if (set_has(set, member)) return VALUE_OK;
    enum set_visible before = set_visible(set);
    if (before == SET_VISIBLE_NONE) set_prepare(set, config, member, 1);
    enum set_visible visible = visible_with(set, config, member.len, value != NULL);
    if (UNLIKELY(set->slab->has_meta)) {
        error = add_with_meta(set, config, member, value);
    } else {
        switch (set_form(set)) {
        case SET_EMPTY: error = empty_add(set, config, member, value); break;
        case SET_INTS: error = ints_add(set, config, member, value); break;
        case SET_PACKED: error = packed_add(set, config, member); break;
        case SET_TABLE: error = table_add(set, member, NULL); break;
        }
    }
    set_tag_put(set, set_form(set), error == VALUE_OK ? visible : before);
    *added = error == VALUE_OK;
    return error;
}

/* ---- metadata ---- */

static int table_set_meta(struct value *set, struct slice member, struct slice meta)
{
    struct slab *slab = set->slab;
    struct set_root root = set_root_load(set);
    slab_handle *slot = set_find_slot(&root, slab, member, set_member_hash(member, root.hash_seed));
    CHECK(slot);
    size_t old_size = set_stored_size(slab, *slot);
    size_t size = item_size_of(member, &meta);
    if (slab_rounded(size) == slab_rounded(old_size)) {
        meta_write((uint8_t *)slab_ptr(slab, *slot) + set_item_size(member), meta);
        return VALUE_OK;
    }
    slab_handle item = size < old_size ? slab_alloc_smaller(slab, size) : slab_alloc(slab, size);
    if (!item) return VALUE_NO_MEMORY;
    item_write(slab_ptr(slab, item), member, &meta);
    slab_free(slab, *slot, old_size);
    table_replace(slot, item);
    root.item_bytes += slab_rounded(size) - slab_rounded(old_size);
    set_root_store(set, &root);
    return VALUE_OK;
}

int set_set_meta(struct value *set, const struct set_config *config, struct slice member, struct slice meta)
{
    struct slice stored;
    CHECK(set->slab->has_meta && meta.len <= META_MAX);
    if (set_form(set) == SET_TABLE) return table_set_meta(set, member, meta);
    CHECK(set_find(set, member, &stored));
    struct slice old = meta_after(stored);
    if (meta.len > old.len && set->len + meta.len - old.len > packed_len_max(set, set->bytes[1]))
        return convert_to_table(set, config, stored, &meta);
    return packed_replace(set, packed_offset_after(set, stored), meta) ? VALUE_OK : VALUE_NO_MEMORY;
}

/* ---- removal ---- */

static bool table_take(struct value *set, struct slice member)
{
    struct set_root root = set_root_load(set);
    uint64_t hash = set_member_hash(member, root.hash_seed);
    slab_handle *slot = set_find_slot(&root, set->slab, member, hash);
    if (!slot) return false;
    slab_handle item = *slot;
    size_t size = set_stored_size(set->slab, item);
    struct set_context context = {set->slab, root.hash_seed};
    table_remove(&root.table, set->slab, &set_table_type, &context, hash, slot);
    slab_free(set->slab, item, size); /* `member` may be this item: not used any more */
    root.item_bytes -= slab_rounded(size);
    set_root_store(set, &root);
    return true;
}

bool set_remove(struct value *set, struct slice member)
{
    int64_t value;
    uint32_t at;
    switch (set_form(set)) {
    case SET_INTS:
        if (!number_parse_i64(member.ptr, member.len, &value) || !ints_find(set, value, &at)) return false;
        ints_remove(set, at);
        return true;
    case SET_PACKED:
        at = packed_find(set, SET_HEADER, set_stride(set), member);
        if (at == PACKED_NONE) return false;
        packed_delete(set, at, set_stride(set));
        set->bytes[1]--;
        return true;
    case SET_TABLE: return table_take(set, member);
    default: return false;
    }
}

/* ---- the whole ---- */

struct copying {
    const struct slab *from;
    struct slab *to;
};

static slab_handle copy_member(void *context, slab_handle item)
{
    const struct copying *copying = context;
    size_t size = set_stored_size(copying->from, item);
    slab_handle copy = slab_alloc(copying->to, size);
    if (copy) memcpy(slab_ptr(copying->to, copy), slab_ptr(copying->from, item), size);
    return copy;
}

int set_copy_some(const struct value *set, struct value *copy, uint32_t *cursor, uint32_t *work)
{
    if (set_form(set) != SET_TABLE) {
        if (!copy->resize(copy, set->len)) return VALUE_NO_MEMORY;
        memcpy(copy->bytes, set->bytes, set->len);
        return VALUE_OK;
    }
    struct set_root from = set_root_load(set), to = {.hash_seed = from.hash_seed};
    if (*cursor == 0) {
        if (!copy->resize(copy, SET_TABLE_AREA)) return VALUE_NO_MEMORY;
        copy->bytes[0] = set->bytes[0];
    } else {
        to = set_root_load(copy);
    }
    struct copying copying = {set->slab, copy->slab};
    int result =
        table_copy_some(&from.table, set->slab, &to.table, copy->slab, cursor, copy_member, &copying, work);
    to.item_bytes = from.item_bytes;
    set_root_store(copy, &to);
    return result;
}

static void free_member(void *context, slab_handle item)
{
    struct slab *slab = context;
    slab_free(slab, item, set_stored_size(slab, item));
}

bool set_free_some(struct value *set, uint32_t *cursor, uint32_t *work)
{
    if (set_form(set) != SET_TABLE) return true;
    struct set_root root = set_root_load(set);
    bool done = table_free_some(&root.table, set->slab, cursor, free_member, set->slab, work);
    set_root_store(set, &root);
    return done;
}

void set_free(struct value *set)
{
    uint32_t cursor = 0, work = UINT32_MAX;
    CHECK(set_free_some(set, &cursor, &work));
    set->bytes[0] = 0; /* the tag of a fresh area */
}

bool set_compact_some(struct value *set, uint64_t *cursor, uint32_t *work)
{
    if (set_form(set) != SET_TABLE) return true;
    struct set_root root = set_root_load(set);
    slab_handle *slot;
    while ((slot = table_relocate(&root.table, set->slab, cursor)) != NULL && *work > 0) {
        *slot = slab_relocate(set->slab, *slot, set_stored_size(set->slab, *slot));
        ++*cursor;
        value_work_done(work, 1);
    }
    set_root_store(set, &root);
    return slot == NULL;
}
