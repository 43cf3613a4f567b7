/* The packed blob: see packed.h for layout, cost and the rules of use. */
#include "types/packed.h"

uint32_t packed_skip(const struct value *value, uint32_t at, uint32_t entries)
{
    struct slice entry;
    while (entries-- > 0 && packed_next(value, &at, &entry)) continue;
    return at;
}

uint32_t packed_count(const struct value *value, uint32_t at)
{
    struct slice entry;
    uint32_t count = 0;
    while (packed_next(value, &at, &entry)) count++;
    return count;
}

/* Of the first and last bytes, where the names in one collection usually differ. */
static inline uint64_t edges_of(const void *bytes, size_t len)
{
    const uint8_t *at = bytes;
    uint64_t first, last;
    if (len < 8) return len ? (uint64_t)at[0] << 16 | (uint64_t)at[len / 2] << 8 | at[len - 1] : 0;
    memcpy(&first, at, 8);
    memcpy(&last, at + len - 8, 8);
    return first * 3 + last;
}

static inline const uint8_t *skip_entry(const uint8_t *at)
{
    if (LIKELY(*at < 0x80)) return at + 1 + *at;
    uint32_t len;
    at = varint_read32(at, &len);
    return at + len;
}

uint32_t packed_find(const struct value *value, uint32_t start, uint32_t stride, struct slice needle)
{
    const uint8_t *bytes = value->bytes;
    const uint64_t edges = edges_of(needle.ptr, needle.len);
    uint32_t at = start, end = value->len;
    /* Members often have one length. While they do, the next offset does not wait for a load. */
    if (stride == 1 && needle.len < 0x80)
        while (at < end && bytes[at] == needle.len && edges_of(bytes + at + 1, needle.len) != edges)
            at += 1 + (uint32_t)needle.len;
    const uint8_t *next = bytes + at;
    while (next < bytes + end) {
        uint32_t len;
        const uint8_t *entry = varint_read32(next, &len);
        if (len == needle.len && UNLIKELY(edges_of(entry, needle.len) == edges) &&
            memcmp(entry, needle.ptr, len) == 0)
            return (uint32_t)(next - bytes);
        next = entry + len;
        if (stride == 1) continue;
        next = skip_entry(next);
        for (uint32_t i = 2; i < stride; i++) next = skip_entry(next);
    }
    DCHECK(next == bytes + end);
    return PACKED_NONE;
}

/* Replaces [at, at + old) by `new` bytes of undefined content. */
static bool splice(struct value *value, uint32_t at, uint32_t old, uint32_t new)
{
    uint32_t len = value->len, tail = len - at - old;
    DCHECK(at + old <= len);
    if (new > old) {
        if (new - old > UINT32_MAX - len || !value->resize(value, len - old + new)) return false;
        memmove(value->bytes + at + new, value->bytes + at + old, tail);
    } else if (new < old) {
        memmove(value->bytes + at + new, value->bytes + at + old, tail);
        bool shrunk = value->resize(value, len - old + new);
        CHECK(shrunk);
    }
    return true;
}

static uint8_t *entry_write(uint8_t *at, struct slice entry)
{
    at = varint_put(at, entry.len);
    if (entry.len) memcpy(at, entry.ptr, entry.len);
    return at + entry.len;
}

bool packed_insert(struct value *value, uint32_t at, const struct slice *entries, uint32_t count)
{
    uint64_t size = 0;
    for (uint32_t i = 0; i < count; i++) size += varint_size(entries[i].len) + entries[i].len;
    if (size > UINT32_MAX || !splice(value, at, 0, (uint32_t)size)) return false;
    uint8_t *to = value->bytes + at;
    for (uint32_t i = 0; i < count; i++) to = entry_write(to, entries[i]);
    return true;
}

bool packed_replace(struct value *value, uint32_t at, struct slice entry)
{
    struct slice old;
    uint32_t old_size = packed_read(value->bytes, at, &old) - at;
    if (entry.len > UINT32_MAX - 8 || !splice(value, at, old_size, packed_entry_size(entry.len)))
        return false;
    entry_write(value->bytes + at, entry);
    return true;
}

void packed_delete(struct value *value, uint32_t at, uint32_t count)
{
    packed_delete_range(value, at, packed_skip(value, at, count));
}

void packed_delete_range(struct value *value, uint32_t at, uint32_t end)
{
    bool done = splice(value, at, end - at, 0);
    CHECK(done);
}
