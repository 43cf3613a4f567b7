/* See dirty.h. */
#include "crdt/repair/dirty.h"

#include <stdlib.h>

#include "base/hash.h"

#define RECENT_DEPTH 12
#define WHOLE_KEY    0xff /* in place of a cell's type */

struct item_name {
    struct repair_key key;
    struct cell_name cell;
};

static struct item_name read_at(const struct buffer *names, size_t *offset)
{
    struct reader reader = reader_of(buffer_contents(names));
    struct item_name name;
    read_bytes(&reader, *offset);
    name.key = repair_key_read(&reader);
    name.cell = cell_name_read(&reader);
    CHECK(!reader.failed);
    *offset = (size_t)((const char *)reader.at - names->begin);
    return name;
}

static uint32_t *recent_of(const struct dirty_set *set, struct item_name name)
{
    const uint64_t of_cell =
        name.cell.type == WHOLE_KEY ? 0 : hash_bytes(name.cell.name.ptr, name.cell.name.len, name.cell.type);
    return &set->recent[(repair_key_range(name.key, RECENT_DEPTH) + of_cell) % (1U << RECENT_DEPTH)];
}

static bool has(const struct dirty_set *set, struct item_name name)
{
    const uint32_t recent = *recent_of(set, name);
    if (!recent) return false;
    const struct item_name held = read_at(&set->newer, &(size_t){recent - 1});
    return repair_key_equal(held.key, name.key) && held.cell.type == name.cell.type &&
           slice_equal(held.cell.name, name.cell.name);
}

bool dirty_has_key(const struct dirty_set *set, struct repair_key key)
{
    return set->recent && has(set, (struct item_name){key, {WHOLE_KEY, SLICE("")}});
}

static bool try_add(struct dirty_set *set, struct repair_key key, const struct cell_name *cell)
{
    struct item_name name = {key, {WHOLE_KEY, SLICE("")}};
    if (!set->limit_bytes) return false;
    if (!set->recent) set->recent = calloc(1U << RECENT_DEPTH, sizeof *set->recent);
    if (!set->recent) return false;
    if (has(set, name)) return true;
    if (cell && set->takes_cells && dirty_bytes(set) + cell->name.len < set->limit_bytes / 4 * 3) {
        name.cell = *cell;
        if (has(set, name)) return true;
    }
    if (dirty_bytes(set) >= set->limit_bytes) return false;
    if (!buffer_room(&set->newer, 2 * (1 + (size_t)VARINT_MAX) + key.name.len + name.cell.name.len)) {
        set->newer.failed = false; /* nothing was written */
        return false;
    }
    *recent_of(set, name) = (uint32_t)buffer_len(&set->newer) + 1;
    repair_key_write(key, &set->newer);
    cell_name_write(name.cell, &set->newer);
    set->added++;
    return true;
}

void dirty_add(struct dirty_set *set, struct repair_key key, const struct cell_name *cell)
{
    if (bitmap_has(&set->lost_dbs, key.db)) return;
    if (!key.name.ptr || !try_add(set, key, cell)) bitmap_add(&set->lost_dbs, key.db);
}

static size_t send_next(struct dirty_set *set, dirty_send *send, void *context)
{
    if (set->taken == buffer_len(&set->older)) {
        struct buffer spent = set->older;
        set->older = set->newer;
        set->newer = spent;
        set->taken = 0;
        buffer_clear(&set->newer);
        memset(set->recent, 0, sizeof *set->recent << RECENT_DEPTH);
    }
    const struct item_name name = read_at(&set->older, &set->taken);
    return send(context, name.key, name.cell.type == WHOLE_KEY ? NULL : &name.cell);
}

void dirty_relieve(struct dirty_set *set, dirty_send *send, void *context)
{
    while (dirty_bytes(set) > set->limit_bytes / 2) send_next(set, send, context);
    set->added = 0;
}

bool dirty_drain(struct dirty_set *set, unsigned work, dirty_send *send, void *context)
{
    for (; set->added > 0 && dirty_bytes(set) > 0; set->added--) send_next(set, send, context);
    while (work > 0 && dirty_bytes(set) > 0) work_spend(&work, send_next(set, send, context));
    set->added = 0;
    return dirty_bytes(set) == 0;
}

void dirty_free(struct dirty_set *set)
{
    buffer_free(&set->older);
    buffer_free(&set->newer);
    free(set->recent);
    *set = (struct dirty_set){.limit_bytes = set->limit_bytes, .takes_cells = set->takes_cells};
}
