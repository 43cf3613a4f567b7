/* See dirty.h. */
#include "crdt/repair/dirty.h"

#include <stdlib.h>

#define RECENT_DEPTH 12

static bool is_at(const struct buffer *names, uint32_t offset, struct repair_key key)
{
    struct reader reader = reader_of(buffer_contents(names));
    read_bytes(&reader, offset);
    struct repair_key held = repair_key_read(&reader);
    return held.db == key.db && slice_equal(held.name, key.name);
}

static bool try_add(struct dirty_set *set, struct repair_key key)
{
    if (!set->limit_bytes) return false;
    if (!set->recent) set->recent = calloc(1U << RECENT_DEPTH, sizeof *set->recent);
    if (!set->recent) return false;
    uint32_t *recent = &set->recent[repair_key_range(key, RECENT_DEPTH)];
    if (*recent && is_at(&set->newer, *recent - 1, key)) return true;
    if (dirty_bytes(set) >= set->limit_bytes) return false;
    if (!buffer_room(&set->newer, 1 + VARINT_MAX + key.name.len)) {
        set->newer.failed = false; /* nothing was written */
        return false;
    }
    *recent = (uint32_t)buffer_len(&set->newer) + 1;
    repair_key_write(key, &set->newer);
    set->added++;
    return true;
}

void dirty_add(struct dirty_set *set, struct repair_key key)
{
    if (bitmap_has(&set->lost_dbs, key.db)) return;
    if (!key.name.ptr || !try_add(set, key)) bitmap_add(&set->lost_dbs, key.db);
}

static struct repair_key take(struct dirty_set *set)
{
    if (set->taken == buffer_len(&set->older)) {
        struct buffer spent = set->older;
        set->older = set->newer;
        set->newer = spent;
        set->taken = 0;
        buffer_clear(&set->newer);
        memset(set->recent, 0, sizeof *set->recent << RECENT_DEPTH);
    }
    struct reader reader = reader_of(buffer_contents(&set->older));
    read_bytes(&reader, set->taken);
    struct repair_key key = repair_key_read(&reader);
    CHECK(!reader.failed);
    set->taken = (size_t)((const char *)reader.at - set->older.begin);
    return key;
}

void dirty_relieve(struct dirty_set *set, dirty_send *send, void *context)
{
    while (dirty_bytes(set) > set->limit_bytes / 2) send(context, take(set));
    set->added = 0;
}

bool dirty_drain(struct dirty_set *set, unsigned work, dirty_send *send, void *context)
{
    for (; set->added > 0 && dirty_bytes(set) > 0; set->added--) send(context, take(set));
    while (work > 0 && dirty_bytes(set) > 0) work_spend(&work, send(context, take(set)));
    set->added = 0;
    return dirty_bytes(set) == 0;
}

void dirty_free(struct dirty_set *set)
{
    buffer_free(&set->older);
    buffer_free(&set->newer);
    free(set->recent);
    *set = (struct dirty_set){.limit_bytes = set->limit_bytes};
}
