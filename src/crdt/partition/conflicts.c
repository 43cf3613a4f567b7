/* Conflicts: another node's change meets an entry or an expiry time that it had not seen, in what it changes.
 * Writes to different elements of a key are none. A repair counts one for each key at most.
 *
 * The shortcuts (shortcut.h) do not come here. They apply only where nothing is concurrent, or where an
 * increment goes on with a run whose first one was counted. */
#include "crdt/partition/observe.h"

#include <stdlib.h>

const struct cell_entry *change_own_entry(const struct change *change)
{
    for (uint32_t i = change->cell ? change->cell->count : 0; i-- > 0;) {
        const struct cell_entry *entry = &change->cell->entries[i];
        if (entry->dot == change->dot && entry->kind != CELL_TAKEN) return entry;
    }
    return NULL;
}

static void note_unseen(const struct cell *cell, enum item_type type, const struct vector *seen,
                        struct unseen *newest)
{
    for (uint32_t i = 0; i < cell->count; i++) {
        const struct cell_entry *entry = &cell->entries[i];
        if (vector_covers(seen, entry->dot) || entry->kind == CELL_TAKEN || entry->kind == CELL_GROUP)
            continue;
        if (dot_is_before(cell->origins, newest->dot, entry->dot))
            *newest = (struct unseen){entry->dot, entry->kind, (uint8_t)type};
    }
}

void conflicts_meet(struct open_key *k, enum item_type type, struct slice name, const struct cell *mine,
                    const struct cell *theirs, const struct vector *their_seen)
{
    struct meeting found = {0};
    if (type == ITEM_STREAM && name.len == 0) return; /* every XADD writes the head */
    note_unseen(mine, type, their_seen, &found.mine);
    if (!found.mine.dot && !vector_covers(their_seen, mine->expiry.dot) && theirs)
        found.mine = (struct unseen){mine->expiry.dot, CELL_VALUE, (uint8_t)type};
    if (!found.mine.dot || k->meeting.theirs.dot) return;
    if (theirs) note_unseen(theirs, type, &k->crdt->seen, &found.theirs);
    k->meeting = found;
}

static void count(struct open_key *k, enum crdt_conflict kind, uint64_t mine, uint64_t theirs)
{
    struct crdt *crdt = k->crdt;
    const uint64_t newer = dot_newer(crdt->origins, mine, theirs);
    if (crdt->is_replaying) return;
    atomic_fetch_add_explicit(&crdt->conflicts[kind], 1, memory_order_relaxed);
    if (!crdt->history) crdt->history = calloc(1, sizeof *crdt->history);
    if (!crdt->history) return;
    crdt->history->of[crdt->history->count++ % CONFLICT_HISTORY] =
        (struct conflict){k->key.hash, newer == mine ? theirs : mine, newer, k->key.db, (uint8_t)kind};
}

static enum crdt_conflict kind_of(enum cell_kind kind)
{
    if (kind == CELL_TOMBSTONE) return CRDT_CONFLICT_REMOVAL;
    return kind == CELL_SUM || kind == CELL_EDIT ? CRDT_CONFLICT_EDIT : CRDT_CONFLICT_WRITE;
}

static enum crdt_conflict kind_of_change(const struct change *change, const struct unseen *mine)
{
    const struct cell_entry *own = change_own_entry(change);
    if (!own) {
        if (change->scope == CHANGE_ADDS) return CRDT_CONFLICT_EXPIRY;
        return change->expiry.dot == change->dot ? CRDT_CONFLICT_WRITE : CRDT_CONFLICT_REMOVAL;
    }
    const bool clashes = mine->dot && mine->type != change->type && mine->kind != CELL_TOMBSTONE;
    return clashes && own->kind != CELL_TOMBSTONE ? CRDT_CONFLICT_TYPE : kind_of(own->kind);
}

void conflicts_of_change(struct open_key *k, const struct change *change, struct expiry old)
{
    uint64_t rival = k->meeting.mine.dot;
    const bool sets_expiry = change->expiry.dot == change->dot && change->expiry.at_ms != old.at_ms;
    if (!rival && sets_expiry && !vector_covers(&k->crdt->their_seen, old.dot)) rival = old.dot;
    if (rival) count(k, kind_of_change(change, &k->meeting.mine), rival, change->dot);
}

bool conflicts_of_repair(struct open_key *k, struct expiry old, struct expiry theirs)
{
    const struct meeting *met = &k->meeting;
    const bool are_concurrent =
        !vector_covers(&k->crdt->their_seen, old.dot) && !vector_covers(&k->crdt->seen, theirs.dot);
    if (met->theirs.dot)
        count(k, kind_of(met->theirs.kind), met->mine.dot, met->theirs.dot);
    else if (are_concurrent && k->entry->item && cells_has_other_types(k, item_type(k->entry->item)))
        count(k, CRDT_CONFLICT_TYPE, old.dot, theirs.dot);
    else if (are_concurrent && old.at_ms != theirs.at_ms)
        count(k, CRDT_CONFLICT_EXPIRY, old.dot, theirs.dot);
    else
        return false;
    return true;
}

uint64_t crdt_conflicts(const struct crdt *crdt, enum crdt_conflict kind)
{
    return atomic_load_explicit(&crdt->conflicts[kind], memory_order_relaxed);
}
