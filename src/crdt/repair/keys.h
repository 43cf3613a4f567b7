/* Keys by the hash that all nodes share: ranges of it, and scans for the keys in some ranges.
 *
 * At depth d the hash has 2^d ranges, numbered by its top d bits. */
#ifndef WEFT_CRDT_REPAIR_KEYS_H
#define WEFT_CRDT_REPAIR_KEYS_H

#include "base/bitmap.h"
#include "crdt/lattice/codec.h"
#include "crdt/repair/repair.h"

#define RANGE_DEPTH_MAX 16U

struct repair_key {
    uint8_t db;
    struct slice name;
};

uint32_t repair_key_range(struct repair_key key, unsigned depth);

static inline void repair_key_write(struct repair_key key, struct buffer *out)
{
    write_byte(out, key.db);
    write_string(out, key.name);
}

static inline struct repair_key repair_key_read(struct reader *reader)
{
    uint8_t db = read_byte(reader);
    return (struct repair_key){db, read_string(reader)};
}

static inline bool repair_key_equal(struct repair_key key, struct repair_key other)
{
    return key.db == other.db && slice_equal(key.name, other.name);
}

static inline void cell_name_write(struct cell_name cell, struct buffer *out)
{
    write_byte(out, cell.type);
    write_string(out, cell.name);
}

static inline struct cell_name cell_name_read(struct reader *reader)
{
    uint8_t type = read_byte(reader);
    return (struct cell_name){type, read_string(reader)};
}

static inline void work_spend(unsigned *work, size_t bytes)
{
    size_t cost = 1 + bytes / REPAIR_WORK_BYTES;
    *work = cost < *work ? *work - (unsigned)cost : 0;
}

/* ---- a set of ranges ---- */

struct ranges {
    uint8_t *bits;
    uint32_t count; /* in the set */
    unsigned depth;
};

static inline size_t ranges_bytes(unsigned depth)
{
    return (((size_t)1 << depth) + 7) / 8;
}

/* `ranges` is all zeros or an earlier set, and becomes empty. False: no memory. */
bool ranges_reset(struct ranges *ranges, unsigned depth);
void ranges_free(struct ranges *ranges);

static inline bool ranges_has(const struct ranges *ranges, uint32_t range)
{
    return ranges->bits[range / 8] >> range % 8 & 1;
}

static inline void ranges_add(struct ranges *ranges, uint32_t range)
{
    ranges->count += !ranges_has(ranges, range);
    ranges->bits[range / 8] |= (uint8_t)(1U << range % 8);
}

static inline bool ranges_is_full(const struct ranges *ranges)
{
    return ranges->count == 1U << ranges->depth;
}

/* ---- a scan ---- */

/* Yields each key exactly once that does not change from begin to end. All zeros before the first begin. */
struct key_scan {
    struct crdt *crdt;
    struct partition *partition;
    const struct ranges *ranges; /* NULL: all */
    struct bitmap256 dbs;
    struct crdt_cursor cursor;
    bool has_more;
    struct buffer found; /* by the last crdt_scan() */
    size_t taken;        /* bytes of `found` */
};

enum key_scan_result { KEY_SCAN_FOUND, KEY_SCAN_PAUSED, KEY_SCAN_END, KEY_SCAN_NO_MEMORY };

void key_scan_begin(struct key_scan *scan, struct crdt *crdt, struct partition *partition,
                    const struct ranges *ranges, struct bitmap256 dbs);
/* Pauses when `work` is used up. The name lasts until the next call. */
enum key_scan_result key_scan_next(struct key_scan *scan, unsigned *work, struct repair_key *key);
void key_scan_free(struct key_scan *scan);

#endif
