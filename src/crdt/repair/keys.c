/* See keys.h. */
#include "crdt/repair/keys.h"

#include <stdlib.h>

#include "base/hash.h"

#define SHARED_SEED UINT64_C(0x6d65726b6c650000) /* part of the protocol */

uint32_t repair_key_range(struct repair_key key, unsigned depth)
{
    DCHECK(depth <= RANGE_DEPTH_MAX);
    return (uint32_t)(hash_bytes(key.name.ptr, key.name.len, SHARED_SEED + key.db) >> 32 >> (32 - depth));
}

bool ranges_reset(struct ranges *ranges, unsigned depth)
{
    CHECK(depth <= RANGE_DEPTH_MAX);
    free(ranges->bits);
    *ranges = (struct ranges){.bits = calloc(1, ranges_bytes(depth)), .depth = depth};
    return ranges->bits != NULL;
}

void ranges_free(struct ranges *ranges)
{
    free(ranges->bits);
    *ranges = (struct ranges){0};
}

void key_scan_begin(struct key_scan *scan, struct crdt *crdt, struct partition *partition,
                    const struct ranges *ranges, struct bitmap256 dbs)
{
    key_scan_free(scan);
    *scan = (struct key_scan){
        .crdt = crdt, .partition = partition, .ranges = ranges, .dbs = dbs, .has_more = true};
}

void key_scan_free(struct key_scan *scan)
{
    buffer_free(&scan->found);
    *scan = (struct key_scan){0};
}

struct gathering {
    struct key_scan *scan;
    unsigned *work;
    bool is_in_side;
};

/* Within crdt_scan() this finds expired keys too. */
static bool has_item(struct partition *partition, uint8_t db, struct slice name)
{
    struct entry entry;
    struct key key = {.name = name, .hash = key_hash(partition->env, name), .db = db};
    return entry_find(&entry, partition, &key);
}

/* A key may be both in the partition and in the side table, and on another node in only one of them. */
static void gather(void *context, uint8_t db, struct slice name)
{
    const struct gathering *gathering = context;
    struct key_scan *scan = gathering->scan;
    struct repair_key key = {db, name};
    bool is_wanted =
        bitmap_has(&scan->dbs, db) &&
        (!scan->ranges || ranges_has(scan->ranges, repair_key_range(key, scan->ranges->depth))) &&
        !(gathering->is_in_side && has_item(scan->partition, db, name));
    if (is_wanted)
        repair_key_write(key, &scan->found);
    else
        work_spend(gathering->work, 0);
}

enum key_scan_result key_scan_next(struct key_scan *scan, unsigned *work, struct repair_key *key)
{
    while (*work > 0 && scan->taken == buffer_len(&scan->found)) {
        if (!scan->has_more) return KEY_SCAN_END;
        struct gathering gathering = {scan, work, scan->cursor.is_in_side};
        buffer_clear(&scan->found);
        scan->taken = 0;
        scan->has_more = crdt_scan(scan->crdt, &scan->cursor, gather, &gathering);
        if (scan->found.failed) return KEY_SCAN_NO_MEMORY;
        work_spend(work, 0);
    }
    if (*work == 0) return KEY_SCAN_PAUSED;
    struct reader reader = reader_of(buffer_contents(&scan->found));
    read_bytes(&reader, scan->taken);
    *key = repair_key_read(&reader);
    CHECK(!reader.failed);
    scan->taken = (size_t)((const char *)reader.at - scan->found.begin);
    work_spend(work, key->name.len);
    return KEY_SCAN_FOUND;
}
