/* Reads of a slab without its partition's lock, which only choose what to prefetch (store/prefetch.h).
 *
 * The lock's holder may change or free the memory at any moment, so all results may be nonsense. Reads stay
 * inside the slab's address range, which is always mapped. Offsets count bytes from its start. */
#ifndef WEFT_TYPES_PEEK_H
#define WEFT_TYPES_PEEK_H

#include "types/table.h"

struct peek_range {
    const uint8_t *base;
    size_t bytes;
};

typedef uint64_t __attribute__((may_alias, aligned(1))) peek_unaligned;

/* Eight bytes, or 0 outside the range. */
RACES __attribute__((no_sanitize("address"))) static inline uint64_t peek_word(struct peek_range range,
                                                                               uint64_t offset)
{
    if (offset + sizeof(uint64_t) > range.bytes) return 0;
    return *(const volatile peek_unaligned *)(range.base + offset);
}

/* `bytes` is a multiple of eight. */
static inline void peek_copy(struct peek_range range, uint64_t offset, void *out, size_t bytes)
{
    for (size_t at = 0; at < bytes; at += sizeof(uint64_t)) {
        const uint64_t word = peek_word(range, offset + at);
        memcpy((char *)out + at, &word, sizeof word);
    }
}

static inline uint64_t peek_offset(slab_handle handle)
{
    return (uint64_t)handle << 3;
}

/* The next four take the offset of a value area, and return 0 if the elements are packed into that area. */

/* The offset of the struct table that finds the elements. */
uint64_t hash_peek_table(struct peek_range range, uint64_t area);
uint64_t set_peek_table(struct peek_range range, uint64_t area);
uint64_t zset_peek_table(struct peek_range range, uint64_t area);
/* The offset of the root of a list's tree, which is a chunk if its height is 0. */
uint64_t list_peek_root(struct peek_range range, uint64_t area, uint8_t *height);

/* The offset of the first or last child of a node of that tree, and of one end of a chunk's entries. */
uint64_t list_peek_child(struct peek_range range, uint64_t node, bool is_last);
uint64_t list_peek_end(struct peek_range range, uint64_t chunk, bool is_last);

#endif
