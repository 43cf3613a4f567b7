/* What is remembered of a key, in words: DEBUG WHY. See merge.h. */
#include <stdarg.h>
#include <stdio.h>

#include "store/internal.h"
#include "crdt/merge.h"

#define CELLS_MAX      20                          /* that are shown */
#define NODE_OF(stamp) (stamp_replica(stamp) / 8u) /* cluster/member.h */

__attribute__((format(printf, 2, 3))) static void put(struct reply *out, const char *format, ...)
{
    char line[400];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(line, sizeof line, format, args);
    va_end(args);
    reply_raw(out, line, len < (int)sizeof line ? (size_t)len : sizeof line - 1);
}

static long long age_ms(const struct merge *m, uint64_t stamp)
{
    return m->partition->env->now_ms - stamp_ms(stamp);
}

/* The oldest first. */
static void put_history(struct reply *out, const struct merge *m, const struct key *key)
{
    static const char *const rules[CONFLICT_KINDS] = {
        [CONFLICT_WRITE] = "where both write the same, the newer one wins",
        [CONFLICT_EDIT] = "increments and edits go on top",
        [CONFLICT_REMOVAL] = "a removal takes what it had seen, and an older SET",
        [CONFLICT_DEADLINE] = "the newest deadline wins",
        [CONFLICT_TYPE] = "the newer one's type wins"};
    uint64_t end = m->history ? m->history->count : 0;
    for (uint64_t i = end > MERGE_HISTORY ? end - MERGE_HISTORY : 0; i < end; i++) {
        const struct merge_meeting *met = &m->history->of[i % MERGE_HISTORY];
        if (met->key_hash != key->hash || met->db != key->db) continue;
        put(out, "conflict: a change by node %u, %lld ms ago, and an older one by node %u, %lld ms ago: %s\n",
            NODE_OF(met->stamps[1]), age_ms(m, met->stamps[1]), NODE_OF(met->stamps[0]),
            age_ms(m, met->stamps[0]), rules[met->kind]);
    }
}

/* Who and when; nothing, if all have seen it. */
static void put_change(struct reply *out, const struct merge *m, const char *what, uint64_t stamp)
{
    if (stamp <= STAMP_SETTLED) return;
    put(out, "%s by node %u, %lld ms ago\n", what, NODE_OF(stamp), age_ms(m, stamp));
}

static void put_cell(struct reply *out, const struct merge *m, const struct crdt_key *key,
                     const struct crdt_cell *cell)
{
    const struct unsettled *u = &m->unsettled;
    struct slice name = cell_name(cell);
    unsigned edits = 0;
    for (const struct crdt_note *n = note_first(u, cell->notes); n; n = note_next(u, cell->notes, n))
        edits += n->kind != NOTE_VALUE;
    if (key->type != ITEM_STRING)
        put(out, "element %.*s\n", (int)(name.len < 100 ? name.len : 100), name.ptr);
    put_change(out, m, cell->written ? "  written" : "  removed", cell->stamp);
    if (edits) put(out, "  %u changes on top of that\n", edits);
}

void merge_why(struct merge *m, const struct key *name, struct reply *out)
{
    struct unsettled *u = &m->unsettled;
    const struct crdt_key *key = unsettled_key(u, name->db, name->name, name->hash);
    int count = 0;
    put_history(out, m, name);
    if (!key) {
        put(out, "settled");
        return;
    }
    put_change(out, m, "last changed", key_last(key));
    if (key_is_brief(key)) {
        put(out, "that was a SET, and nothing else is on its way");
        return;
    }
    put_change(out, m, "newest write", key->newest);
    put_change(out, m, "removed what was of another type, up to a write", key->clash);
    put_change(out, m, "deleted, with all that is older,", key->deleted);
    put_change(out, m, "deadline set", key->deadline_from);
    if (key_is_hidden(key)) put(out, "evicted here: hidden until a change replaces all of it\n");
    for (const struct crdt_cell *cell = cell_first(u, key); cell && count++ < CELLS_MAX;
         cell = cell_next(u, cell))
        put_cell(out, m, key, cell);
    put(out, "%s", count > CELLS_MAX ? "and more elements" : "all nodes will have the same soon");
}
