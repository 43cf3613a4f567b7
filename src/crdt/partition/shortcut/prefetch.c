/* See prefetch.h. */
#include "crdt/partition/shortcut/prefetch.h"

#include "crdt/partition/shortcut/shortcut.h"

#define LINE_BYTES 64

void crdt_prefetch_capture(const struct crdt *crdt)
{
#pragma GCC unroll 8
    for (size_t at = 0; at < offsetof(struct crdt, stash.key_hash); at += LINE_BYTES)
        prefetch_to_write((const char *)crdt + at);
    prefetch_to_write(&crdt->flush_index);
    __builtin_prefetch(&crdt->queue);
    prefetch_to_write(&crdt->passes.logged_bytes);
}

void crdt_prefetch_apply(const struct crdt *crdt)
{
    crdt_prefetch_capture(crdt);
    prefetch_to_write(&crdt->unlogged);
    prefetch_to_write(&crdt->their_context.listed);
    __builtin_prefetch(&crdt->side.slab.used_bytes);
    __builtin_prefetch(&crdt->side.kept_bytes);
    __builtin_prefetch(&crdt->unsettled_keys);
    __builtin_prefetch(&crdt->missing.dbs);
    __builtin_prefetch(&crdt->members);
    __builtin_prefetch(&crdt->doubt.wants_keys);
}

RACES void crdt_prefetch_indirect(const struct crdt *crdt, bool applies)
{
    const volatile struct crdt *seen = crdt;
    __builtin_prefetch(seen->seen.times, 1);
    __builtin_prefetch(crdt->flush_index.newer.listed + seen->flush_index.newer.count, 1);
    if (seen->watch) __builtin_prefetch(seen->watch_context);
    if (seen->has_context) __builtin_prefetch(seen->context.begin, 1);
    if (!applies) return;
    __builtin_prefetch(seen->their_seen.times, 1);
    __builtin_prefetch(seen->logged_vector.begin, 1);
}

static void find_element(struct slice bytes, const struct key_lookup *key, struct value_lookup *value)
{
    struct short_change change;
    short_read_own(bytes, &change);
    value->key = key;
    value->element = change.name;
    value->at_tail = change.end == POSITION_TAIL;
    /* A pop names only the end at which its element was pushed. In a queue it leaves at the other. */
    if (change.form == SHORT_POP) value->at_tail = change.name.ptr[0] == POSITION_HEAD;
}

bool crdt_find_lookups(const struct crdt *crdt, struct slice change, struct key_lookup *key,
                       struct value_lookup *value)
{
    struct reader reader = reader_of(change);
    read_bytes(&reader, (short_is(change) ? 3 : 2) + sizeof(uint64_t));
    const struct slice name = read_string(&reader);
    if (reader.failed) return false; /* FLUSHDB */
    key->partition = crdt->partition;
    key->hash = key_hash(crdt->partition->env, name);
    key->db = (uint8_t)change.ptr[1];
    value->key = NULL;
    if (short_is(change) && short_type(change) != ITEM_STRING) find_element(change, key, value);
    return true;
}
