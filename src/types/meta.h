/* Metadata beside each element and key, for active-active replication. Its contents belong to crdt/.
 *
 * In a slab with `has_meta` set, every element of every collection carries up to META_MAX bytes. They stand
 * directly behind one of the element's slices, so meta_after() finds them from any look-up or iterator:
 *
 *     | bytes of the slice | length u8 | metadata |
 *
 *     hash         behind the field's value          list      behind the element
 *     set, zset    behind the member                 stream    behind the entry's packed fields
 *
 * A new element has META_FRESH zero bytes (META_FRESH_LIST in a list). Changing its value, score or expiry
 * time, and copying or compacting the collection, keep its metadata. The encodings that clients see do not
 * depend on it. In a slab without `has_meta` no byte is spent. */
#ifndef WEFT_TYPES_META_H
#define WEFT_TYPES_META_H

#include "base/slice.h"

#define META_MAX        127U /* so that the length is also a varint of one byte */
#define META_FRESH      8U
#define META_FRESH_LIST 9U

/* `stored` is a slice that a collection has handed out. The result lives as long. */
static inline struct slice meta_after(struct slice stored)
{
    const char *length = stored.ptr + stored.len;
    return (struct slice){length + 1, (uint8_t)*length};
}

/* The bytes that metadata takes, with its length. */
static inline size_t meta_size(size_t len)
{
    return 1 + len;
}

/* Writes metadata at `at`, where there is room for it. */
static inline void meta_write(void *at, struct slice meta)
{
    *(uint8_t *)at = (uint8_t)meta.len;
    if (meta.len) memcpy((char *)at + 1, meta.ptr, meta.len);
}

static inline void meta_write_fresh(void *at, size_t len)
{
    *(uint8_t *)at = (uint8_t)len;
    memset((char *)at + 1, 0, len);
}

/* Replaces the metadata behind `stored` by other bytes of the same length. */
static inline void meta_overwrite(struct slice stored, struct slice meta)
{
    meta_write((char *)stored.ptr + stored.len, meta);
}

#endif
