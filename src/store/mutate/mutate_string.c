/* Mutators of strings. Representations: INT (1, 2, 4 or 8 bytes), INLINE and RAW (the bytes in the item; RAW
 * is one that was edited, which Redis calls "raw" whatever its length), LARGE (bytes apart, with room to
 * grow). Hot: overwriting a value by one of the same rounded size is one header, one copy. Tests:
 * test/unit/store/store_atomic_test.c. */
#include "store/internal.h"

#include "base/copy.h"
#include "base/mutant.h"
#include "base/number.h"

/* What a new value will look like; `int_bytes` backs an integer. */
struct shape {
    enum item_representation representation;
    uint32_t len; /* of the value area */
    const void *bytes;
    int64_t integer;
    bool is_cold; /* it is unlikely to be read next, unlike a computed value such as BITOP's */
};

static uint32_t int_width(int64_t v)
{
    if (v == (int8_t)v) return 1;
    if (v == (int16_t)v || (MUTANT(int_16_bits_unsigned) && v == (uint16_t)v)) return 2;
    return v == (int32_t)v ? 4 : 8;
}

static void shape_of(struct shape *shape, struct slice value)
{
    if (value.len <= NUMBER_I64_MAX && number_parse_i64(value.ptr, value.len, &shape->integer)) {
        *shape = (struct shape){ITEM_INT, int_width(shape->integer), &shape->integer, shape->integer, false};
    } else if (value.len <= ITEM_INLINE_MAX) {
        *shape = (struct shape){ITEM_INLINE, (uint32_t)value.len, value.ptr, 0, false};
    } else {
        *shape = (struct shape){ITEM_LARGE, sizeof(struct item_large), NULL, 0, true};
    }
}

static void copy_large(void *to, struct slice value, bool is_cold)
{
    if (is_cold)
        copy_to_cold(to, value.ptr, value.len);
    else
        memcpy(to, value.ptr, value.len);
}

/* The bytes of a large value, copied into an allocation of their own. */
static bool large_create(struct slab *slab, struct slice value, size_t capacity, struct item_large *large,
                         bool is_cold)
{
    slab_handle bytes = value.len <= ITEM_STRING_MAX ? slab_alloc(slab, capacity) : 0;
    if (!bytes) return false;
    copy_large(slab_ptr(slab, bytes), value, is_cold);
    *large = (struct item_large){bytes, (uint32_t)value.len, (uint32_t)capacity};
    return true;
}

/* Overwrites in place when header blocks and rounded size stay as they are. */
static bool set_in_place(struct entry *entry, const struct shape *shape)
{
    struct item *item = entry->item;
    if (item_type(item) != ITEM_STRING || item_representation(item) == ITEM_LARGE) return false;
    if (item->header & ITEM_LONG || shape->representation == ITEM_LARGE) return false;
    uint32_t key_len = item_key_len(item);
    if (shape->len != entry->value.len) {
        size_t size = item_size(item);
        if (slab_rounded(size) != slab_rounded(size - entry->value.len + shape->len)) return false;
    }
    uint32_t keep = item->header & (ITEM_HAS_EXPIRY | ITEM_HAS_META | ITEM_WHEEL_HEAD | ITEM_USAGE_BITS);
    if (UNLIKELY(item_has_meta(item)) && shape->len != entry->value.len)
        memmove(entry->value.bytes + shape->len, entry->value.bytes + entry->value.len,
                item_trailer_size(item));
    item->header = item_header(ITEM_STRING, shape->representation, key_len, shape->len) | keep;
    memcpy(entry->value.bytes, shape->bytes, shape->len);
    entry->value.len = shape->len;
    return true;
}

static bool store_shape(struct entry *entry, const struct shape *shape, int64_t deadline_ms)
{
    if (entry->item) {
        entry_replaces(entry);
        int64_t old_deadline = item_deadline(entry->item);
        bool expiry_stays = item_has_expiry(entry->item) == (deadline_ms != ITEM_NO_DEADLINE);
        if (expiry_stays && set_in_place(entry, shape)) {
            if (deadline_ms != old_deadline) CHECK(entry_set_deadline(entry, deadline_ms));
            return true;
        }
        if (!entry_replace(entry, ITEM_STRING, shape->representation, shape->len, deadline_ms)) return false;
    } else if (!entry_insert(entry, ITEM_STRING, shape->representation, shape->len, deadline_ms)) {
        return false;
    }
    memcpy(entry->value.bytes, shape->bytes, shape->len);
    return true;
}

/* Reuses the allocation of a large value for one of the same rounded size. */
static bool overwrite_large(struct entry *entry, struct slice value, int64_t deadline_ms, bool is_cold)
{
    struct item_large large;
    if (!entry->item || item_representation(entry->item) != ITEM_LARGE) return false;
    if (item_has_expiry(entry->item) != (deadline_ms != ITEM_NO_DEADLINE)) return false;
    memcpy(&large, entry->value.bytes, sizeof large);
    char *bytes = slab_ptr(&entry->partition->slab, large.bytes);
    const bool overlaps = (uintptr_t)value.ptr - (uintptr_t)bytes < large.capacity;
    if (overlaps || value.len > ITEM_STRING_MAX || slab_rounded(value.len) != slab_rounded(large.capacity))
        return false;
    if (slab_is_pinned(&entry->partition->slab, large.bytes, large.capacity)) return false;
    entry_replaces(entry);
    copy_large(bytes, value, is_cold);
    large.len = large.capacity = (uint32_t)value.len;
    memcpy(entry->value.bytes, &large, sizeof large);
    if (deadline_ms != item_deadline(entry->item)) CHECK(entry_set_deadline(entry, deadline_ms));
    return true;
}

/* `shape` as shape_of() left it. Emits nothing. */
static int store_value(struct entry *entry, struct slice value, const struct shape *shape,
                       int64_t deadline_ms)
{
    if (shape->representation != ITEM_LARGE)
        return store_shape(entry, shape, deadline_ms) ? VALUE_OK : VALUE_NO_MEMORY;
    if (overwrite_large(entry, value, deadline_ms, shape->is_cold)) return VALUE_OK;
    struct item_large large;
    if (!large_create(&entry->partition->slab, value, value.len, &large, shape->is_cold))
        return VALUE_NO_MEMORY;
    if (store_shape(entry, &(struct shape){ITEM_LARGE, sizeof large, &large, 0, false}, deadline_ms))
        return VALUE_OK;
    slab_free(&entry->partition->slab, large.bytes, large.capacity);
    return VALUE_NO_MEMORY;
}

static int set_value(struct entry *entry, struct slice value, const struct shape *shape, int64_t deadline_ms)
{
    if (store_value(entry, value, shape, deadline_ms) != VALUE_OK) return VALUE_NO_MEMORY;
    struct slice args[2] = {value, record_int(&deadline_ms)};
    entry_emit(entry, RECORD_STRING_SET, args, 2);
    return VALUE_OK;
}

int mutate_string_set(struct entry *entry, struct slice value, int64_t deadline_ms)
{
    struct shape shape;
    shape_of(&shape, value);
    return set_value(entry, value, &shape, deadline_ms);
}

int mutate_string_set_as(struct entry *entry, struct slice value, enum item_representation representation,
                         int64_t deadline_ms)
{
    struct shape shape;
    if (representation == ITEM_INT)
        shape_of(&shape, value);
    else if (representation == ITEM_LARGE)
        shape = (struct shape){ITEM_LARGE, sizeof(struct item_large), NULL, 0, false};
    else
        shape = (struct shape){representation, (uint32_t)value.len, value.ptr, 0, false};
    return set_value(entry, value, &shape, deadline_ms);
}

int mutate_string_adopt(struct entry *entry, const struct item_large *large, int64_t deadline_ms)
{
    struct shape shape = {ITEM_LARGE, sizeof *large, large, 0, false};
    return store_shape(entry, &shape, deadline_ms) ? VALUE_OK : VALUE_NO_MEMORY;
}

static struct shape shape_raw(struct slice value)
{
    if (value.len <= ITEM_INLINE_MAX)
        return (struct shape){ITEM_RAW, (uint32_t)value.len, value.ptr, 0, false};
    return (struct shape){ITEM_LARGE, sizeof(struct item_large), NULL, 0, false};
}

int mutate_string_set_raw(struct entry *entry, struct slice value, int64_t deadline_ms)
{
    struct shape shape = shape_raw(value);
    return set_value(entry, value, &shape, deadline_ms);
}

/* Room for growth, as sds: double up to 1 MiB, then 1 MiB more. */
static size_t grown_capacity(size_t len)
{
    return len < (1u << 20) ? len * 2 : len + (1u << 20);
}

/* Makes the string `len` bytes long (never shorter than it is) in a representation whose bytes can be
 * edited: RAW or LARGE. New bytes are zero. Those from `offset` on may then be changed: a value that
 * replies refer to is copied for that. Returns where the bytes are, or NULL without memory. */
static uint8_t *make_editable(struct entry *entry, size_t offset, size_t len)
{
    struct slab *slab = &entry->partition->slab;
    char scratch[NUMBER_I64_MAX + 1];
    if (len > ITEM_STRING_MAX) return NULL;
    if (!entry->item) {
        if (len <= ITEM_INLINE_MAX) {
            if (!entry_insert(entry, ITEM_STRING, ITEM_RAW, (uint32_t)len, ITEM_NO_DEADLINE)) return NULL;
            return memset(entry->value.bytes, 0, len);
        }
        struct item_large large = {slab_alloc(slab, len), (uint32_t)len, (uint32_t)len};
        if (!large.bytes) return NULL;
        if (!entry_insert(entry, ITEM_STRING, ITEM_LARGE, sizeof large, ITEM_NO_DEADLINE)) {
            slab_free(slab, large.bytes, large.capacity);
            return NULL;
        }
        memcpy(entry->value.bytes, &large, sizeof large);
        return memset(slab_ptr(slab, large.bytes), 0, len);
    }
    enum item_representation representation = item_representation(entry->item);
    uint32_t flags = entry->item->header & ~0x38u;
    if (representation == ITEM_LARGE) {
        struct item_large large;
        memcpy(&large, entry->value.bytes, sizeof large);
        if (len > large.capacity ||
            (offset < large.len && slab_is_pinned(slab, large.bytes, large.capacity))) {
            size_t capacity = len > large.capacity ? grown_capacity(len) : large.capacity;
            slab_handle bytes = slab_alloc(slab, capacity);
            if (!bytes) return NULL;
            memcpy(slab_ptr(slab, bytes), slab_ptr(slab, large.bytes), large.len);
            slab_free(slab, large.bytes, large.capacity);
            large.bytes = bytes;
            large.capacity = (uint32_t)capacity;
        }
        uint8_t *bytes = slab_ptr(slab, large.bytes);
        if (len > large.len) {
            memset(bytes + large.len, 0, MUTANT(string_growth_not_zeroed) ? 0 : len - large.len);
            large.len = (uint32_t)len;
        }
        memcpy(entry->value.bytes, &large, sizeof large);
        return bytes;
    }
    struct slice old = entry_string(entry, scratch);
    if (len < old.len) len = old.len;
    if (len <= ITEM_INLINE_MAX) {
        bool was_int = representation == ITEM_INT;
        if (!entry_reshape(entry, flags | (uint32_t)ITEM_RAW << 3, (uint32_t)len)) return NULL;
        if (was_int) memcpy(entry->value.bytes, scratch, old.len);
        return entry->value.bytes;
    }
    struct item_large large;
    size_t capacity = grown_capacity(len);
    if (!large_create(slab, old, capacity, &large, false)) return NULL;
    if (!entry_reshape(entry, flags | (uint32_t)ITEM_LARGE << 3, sizeof large)) {
        slab_free(slab, large.bytes, large.capacity);
        return NULL;
    }
    uint8_t *bytes = slab_ptr(slab, large.bytes);
    memset(bytes + old.len, 0, len - old.len);
    large.len = (uint32_t)len;
    memcpy(entry->value.bytes, &large, sizeof large);
    return bytes;
}

int mutate_string_join(struct entry *entry, struct slice registers, enum hll_result *result)
{
    char scratch[NUMBER_I64_MAX + 1];
    struct hll hll;
    struct slice old = entry->item ? entry_string(entry, scratch) : SLICE("");
    int64_t deadline_ms = entry->item ? item_deadline(entry->item) : ITEM_NO_DEADLINE;
    *result = HLL_CORRUPT;
    if (hll_joins_in_place(old, registers)) {
        entry_adds(entry, SLICE(""));
        uint8_t *dense = make_editable(entry, 0, old.len);
        if (!dense) return VALUE_NO_MEMORY;
        *result = hll_join_in_place(dense, registers);
        entry_emit(entry, RECORD_STRING_JOIN, &registers, 1);
        return VALUE_OK;
    }
    if (!entry->item)
        hll_init(&hll);
    else if (!hll_is(old) || !hll_load(&hll, old))
        return VALUE_OK;
    *result = hll_join(&hll, registers);
    if (*result == HLL_CORRUPT) return VALUE_OK;
    struct slice joined = hll_string(&hll);
    struct shape shape = shape_raw(joined);
    entry_adds(entry, SLICE(""));
    if (!slice_equal(joined, old) && store_value(entry, joined, &shape, deadline_ms) != VALUE_OK)
        return VALUE_NO_MEMORY;
    entry_emit(entry, RECORD_STRING_JOIN, &registers, 1);
    return VALUE_OK;
}

static int write_as(struct entry *entry, enum record_op op, uint64_t offset, struct slice bytes,
                    struct slice mask)
{
    entry_adds(entry, SLICE(""));
    uint8_t *target = make_editable(entry, offset, offset + bytes.len);
    if (!target) return VALUE_NO_MEMORY;
    memcpy(target + offset, bytes.ptr, bytes.len);
    int64_t at = (int64_t)offset;
    struct slice args[3] = {record_int(&at), bytes, mask};
    if (LIKELY(!partition_peers(entry->partition))) op = RECORD_STRING_WRITE;
    entry_emit(entry, op, args, op == RECORD_STRING_BITS ? 3 : 2);
    return VALUE_OK;
}

int mutate_string_write(struct entry *entry, uint64_t offset, struct slice bytes)
{
    return write_as(entry, RECORD_STRING_WRITE, offset, bytes, SLICE(""));
}

int mutate_string_append(struct entry *entry, struct slice bytes)
{
    uint64_t len = entry->item ? entry_string_len(entry) : 0;
    return write_as(entry, RECORD_STRING_APPEND, len, bytes, SLICE(""));
}

int mutate_string_write_bits(struct entry *entry, uint64_t offset, struct slice bytes, struct slice mask)
{
    return write_as(entry, RECORD_STRING_BITS, offset, bytes, mask);
}

int mutate_string_prepare(struct entry *entry, uint64_t len)
{
    if (!entry->item || len > entry_string_len(entry)) entry_adds(entry, SLICE(""));
    return make_editable(entry, 0, len) ? VALUE_OK : VALUE_NO_MEMORY;
}

int mutate_string_add(struct entry *entry, int64_t delta, int64_t result)
{
    entry_adds(entry, SLICE(""));
    struct shape shape = {ITEM_INT, int_width(result), &result, result, false};
    int64_t deadline_ms = entry->item ? item_deadline(entry->item) : ITEM_NO_DEADLINE;
    if (!store_shape(entry, &shape, deadline_ms)) return VALUE_NO_MEMORY;
    struct slice args[2] = {record_int(&delta), record_int(&result)};
    entry_emit(entry, RECORD_STRING_ADD, args, 2);
    return VALUE_OK;
}

int mutate_string_add_float(struct entry *entry, struct slice delta, struct slice result)
{
    entry_adds(entry, SLICE(""));
    struct shape shape = {ITEM_LARGE, sizeof(struct item_large), NULL, 0, false}; /* up to 5,000 digits */
    if (result.len <= ITEM_INLINE_MAX)
        shape = (struct shape){ITEM_INLINE, (uint32_t)result.len, result.ptr, 0, false};
    int64_t deadline_ms = entry->item ? item_deadline(entry->item) : ITEM_NO_DEADLINE;
    if (store_value(entry, result, &shape, deadline_ms) != VALUE_OK) return VALUE_NO_MEMORY;
    struct slice args[2] = {delta, result};
    entry_emit(entry, RECORD_STRING_ADD_FLOAT, args, 2);
    return VALUE_OK;
}
