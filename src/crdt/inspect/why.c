/* DEBUG WHY: a key's recent conflicts, and its changes that some member may still lack, in words. */
#include "crdt/partition/derived.h"
#include "crdt/partition/doubt/freed.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#define CELLS_MAX      20 /* that are described */
#define NAME_MAX_BYTES 100

struct explanation {
    struct crdt *crdt;
    struct buffer *out;
    uint64_t newest; /* of the dots that some member may lack */
    unsigned cells;  /* that have such a dot */
};

__attribute__((format(printf, 2, 3))) static void put(const struct explanation *e, const char *format, ...)
{
    char line[400];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(line, sizeof line, format, args);
    va_end(args);
    buffer_append(e->out, line, len < (int)sizeof line ? (size_t)len : sizeof line - 1);
}

static int64_t age_ms(const struct explanation *e, uint64_t dot)
{
    return e->crdt->partition->env->now_ms - dot_ms(dot);
}

static bool is_unsettled(const struct explanation *e, uint64_t dot)
{
    return !vector_covers(&e->crdt->stability.everywhere, dot);
}

static void put_author(const struct explanation *e, uint64_t dot)
{
    if (derived_is_origin(dot_origin(e->crdt->origins, dot)))
        put(e, " by an import, or a change of the home patterns");
    else
        put(e, " by node %u, %" PRId64 " ms ago", dot_node(e->crdt->origins, dot), age_ms(e, dot));
}

static void put_change(const struct explanation *e, const char *what, uint64_t dot)
{
    if (!is_unsettled(e, dot)) return;
    put(e, "%s", what);
    put_author(e, dot);
    put(e, "\n");
}

/* The oldest first. */
static void put_conflicts(const struct explanation *e, const struct key *key)
{
    static const char *const rules[CRDT_CONFLICT_KINDS] = {
        [CRDT_CONFLICT_WRITE] = "where both write the same, the newer one wins",
        [CRDT_CONFLICT_EDIT] = "increments and edits go on top",
        [CRDT_CONFLICT_REMOVAL] = "a removal takes what it had seen, and an older SET",
        [CRDT_CONFLICT_EXPIRY] = "the newest expiry time wins",
        [CRDT_CONFLICT_TYPE] = "the newer one's type wins"};
    const struct conflict_history *history = e->crdt->history;
    const uint64_t end = history ? history->count : 0;
    for (uint64_t i = end > CONFLICT_HISTORY ? end - CONFLICT_HISTORY : 0; i < end; i++) {
        const struct conflict *each = &history->of[i % CONFLICT_HISTORY];
        if (each->key_hash != key->hash || each->db != key->db) continue;
        put(e, "conflict: a change");
        put_author(e, each->newer);
        put(e, ", and an older one");
        put_author(e, each->older);
        put(e, ": %s\n", rules[each->kind]);
    }
}

static bool find_newest(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct explanation *e = context;
    const uint64_t dot = show_newest_dot(cell);
    if (is_unsettled(e, dot)) e->newest = dot_newer(cell->origins, e->newest, dot);
    return false;
}

static void put_name(const struct explanation *e, enum item_type type, struct slice name)
{
    if (cell_type_of(type)->describe) {
        cell_type_of(type)->describe(name, e->out);
        put(e, "\n");
    } else if (type != ITEM_STRING) {
        put(e, "element %.*s\n", (int)(name.len < NAME_MAX_BYTES ? name.len : NAME_MAX_BYTES), name.ptr);
    }
}

static bool put_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    static const char *const verbs[] = {[CELL_VALUE] = "  written", [CELL_ELEMENT] = "  inserted",
                                        [CELL_EDIT] = "  edited",   [CELL_SUM] = "  incremented",
                                        [CELL_TAKEN] = "  reset",   [CELL_GROUP] = "  changed"};
    struct explanation *e = context;
    bool has_any = is_unsettled(e, cell->expiry.dot);
    for (uint32_t i = 0; i < cell->count; i++) has_any |= is_unsettled(e, cell->entries[i].dot);
    if (!has_any || e->cells++ >= CELLS_MAX) return false;
    put_name(e, type, name);
    for (uint32_t i = cell->count > CELLS_MAX ? cell->count - CELLS_MAX : 0; i < cell->count; i++)
        put_change(e, verbs[cell->entries[i].kind], cell->entries[i].dot);
    if (cell->expiry.at_ms != EXPIRY_NONE) put_change(e, "  TTL set", cell->expiry.dot);
    return false;
}

void crdt_why(struct crdt *crdt, uint8_t db, struct slice key, struct buffer *out)
{
    struct explanation e = {.crdt = crdt, .out = out};
    struct open_key k;
    struct applying before = crdt_enter(crdt);
    compact_update_stability(crdt);
    key_open(&k, crdt, db, key);
    put_conflicts(&e, &k.key);
    cells_each(&k, CELLS_ALL, find_newest, &e);
    put_change(&e, "newest write", e.newest);
    if (k.expiry.at_ms != EXPIRY_NONE) put_change(&e, "TTL set", k.expiry.dot);
    if (k.was_hidden) put(&e, "expired: kept until no node can have extended its TTL\n");
    if (k.queued.is_missing && key_is_absent(&k))
        put(&e, "evicted here: absent until a change replaces all of it\n");
    if (!k.queued.is_missing && key_is_absent(&k) && evicted_any(&crdt->missing, db))
        put(&e, "absent from a partition that may lack evicted keys\n");
    if (key_is_freed(&k))
        put(&e, "expired and freed here: it returns if a node has extended its TTL\n");
    else if (k.note.is_behind)
        put(&e, "may lack changes that were dropped after an eviction\n");
    put_change(&e, "  deleted", k.queued.deleted);
    cells_each(&k, CELLS_ALL, put_cell, &e);
    if (e.cells > CELLS_MAX) put(&e, "and %u more elements\n", e.cells - CELLS_MAX);
    const bool is_settled =
        !e.cells && !is_unsettled(&e, k.expiry.dot) &&
        (!k.queued.has_dots || vector_dominates(&crdt->stability.everywhere, &crdt->key_missing));
    put(&e, "%s", is_settled ? "settled" : "not yet confirmed by all nodes");
    out->failed |= k.failed;
    crdt_leave(crdt, before);
}
