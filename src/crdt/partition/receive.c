/* Changes from other nodes. */
#include "crdt/partition/shortcut/shortcut.h"

#include "base/mutant.h"
#include "crdt/partition/doubt/freed.h"
#include "crdt/partition/queue/queue.h"
#include "crdt/partition/observe.h"
#include "crdt/partition/large/removed.h"

/* ---- where keys may be missing ---- */

static bool covers_any_of(struct crdt *crdt, const struct vector *vector, const struct change *change)
{
    for (uint32_t i = 0; change->cell && i < change->cell->count; i++)
        if (vector_covers(vector, change->cell->entries[i].dot)) return true;
    return evicted_covers_any(crdt, vector, change->more);
}

/* Whether an absent key may have evicted entries that the change has not seen, or that it repeats. */
static bool may_lack_entries(struct open_key *k, const struct change *change, const struct vector *their_seen)
{
    struct crdt *crdt = k->crdt;
    vector_copy(&crdt->known, &crdt->missing.settled);
    if (k->queued.has_dots) vector_merge(&crdt->known, &crdt->key_missing);
    return !vector_dominates(their_seen, &crdt->known) || covers_any_of(crdt, &crdt->known, change);
}

/* Records as missed a partial update of a key that may have been evicted. */
static void miss(struct open_key *k, const struct change *change)
{
    if (change->cell) evicted_note_cell(k, change->cell);
    evicted_note_miss(k, change->expiry);
    FOR_NAMED_CELLS(at, k->crdt, change->more, true) evicted_note_cell(k, &at.cell);
    queue_note(k, change->dot);
    evicted_drop_key(k);
}

static void join(struct open_key *k, const struct vector *known, const struct change *change,
                 const struct vector *their_seen)
{
    change_join(k, known, change, their_seen, NULL);
    if (k->changed_types) cells_refresh(k);
    queue_note_emptied(k, change->dot);
}

static bool may_have_evicted(const struct open_key *k, const struct change *change)
{
    const struct crdt *crdt = k->crdt;
    if (!evicted_any(&crdt->missing, k->key.db) || !key_is_absent(k)) return false;
    const struct expiry expiry = key_later_expiry(k, change->expiry);
    if (change->scope == CHANGE_KEY) return evicted_may_be_unseen(&crdt->missing, expiry);
    return evicted_is_possible(&crdt->missing, &crdt->seen, expiry);
}

/* A whole-key write closes the gap up to its context. So does a change that saw nothing in the gap. */
static void join_with_gap(struct open_key *k, const struct change *change, const struct vector *their_seen)
{
    struct vector *known = &k->crdt->known;
    const bool keeps_gap = change->scope != CHANGE_KEY;
    vector_copy(known, k->note.is_behind ? &k->crdt->key_behind : &(struct vector){0});
    join(k, known, change, their_seen);
    if (change->scope == CHANGE_KEY || vector_dominates(known, their_seen)) {
        vector_merge(known, their_seen);
        vector_add(known, change->dot);
    }
    queue_note(k, change->dot);
    evicted_settle(k, known, keeps_gap);
}

void receive_key(struct open_key *k, const struct change *change, const struct vector *their_seen)
{
    struct crdt *crdt = k->crdt;
    key_note_merge(k);
    if (MUTANT(evicted_key_takes_part)) evicted_forget(crdt);
    if (!vector_covers(their_seen, k->queued.deleted))
        k->meeting.mine = (struct unseen){k->queued.deleted, CELL_TOMBSTONE, ITEM_STRING};
    const bool is_absorbed = UNLIKELY(key_is_freed(k)) && freed_absorb_change(k, change);
    const bool is_in_doubt = may_have_evicted(k, change);
    /* The WAL's writer may have known that the key was emptied. It logs a miss separately. */
    const bool spares_part = crdt->is_replaying && !queue_files_are_seen(crdt, &(struct vector){0});
    const bool has_gap =
        k->note.is_behind ||
        (is_in_doubt &&
         (change->scope == CHANGE_KEY ? may_lack_entries(k, change, their_seen) : spares_part));
    queue_suspect(k, their_seen,
                  (has_gap || key_is_absent(k) ? SUSPECT_LACKED_HERE : 0) | (has_gap ? SUSPECT_EVICTED : 0));
    if (is_absorbed) return;
    if (UNLIKELY(has_gap))
        join_with_gap(k, change, their_seen);
    else if (UNLIKELY(is_in_doubt) && change->scope != CHANGE_KEY)
        miss(k, change);
    else if (!edits_apply_in_place(k, change))
        join(k, &crdt->seen, change, their_seen);
}

/* ---- crdt_apply ---- */

/* CRDT_DONE: it can be applied. */
static enum crdt_result admit(struct crdt *crdt, uint64_t dot, struct slice seen)
{
    if (vector_covers(&crdt->seen, dot)) return CRDT_KNOWN;
    bool has_causes = context_read(crdt->origins, &crdt->seen, seen, &crdt->their_seen, &crdt->their_context);
    if (MUTANT(applies_too_early)) has_causes = true;
    if (!has_causes) return CRDT_WAITS;
    crdt->incoming = dot;
    return CRDT_DONE;
}

static enum crdt_result apply_to_key(struct crdt *crdt, struct change *change)
{
    const bool has_events = events_are_on(crdt);
    struct events_before before;
    struct removal removal = {0};
    struct open_key k;
    if (has_events) events_look(crdt, change->db, change->key, change, &before);
    key_open(&k, crdt, change->db, change->key);
    const enum crdt_result result =
        change->scope == CHANGE_KEY ? removal_prepare(&k, change, &removal) : CRDT_DONE;
    if (result == CRDT_DONE) {
        key_mute_if_hidden(&k);
        const struct expiry old = k.expiry;
        receive_key(&k, change, &crdt->their_seen);
        conflicts_of_change(&k, change, old);
        key_close(&k);
        if (has_events) events_of_change(crdt, change, &before);
    }
    if (UNLIKELY(removal.unseen.begin != NULL)) buffer_free(&removal.unseen);
    return result;
}

static enum crdt_result apply(struct crdt *crdt, struct change *change)
{
    enum crdt_result result = CRDT_DONE;
    struct applying before = crdt_enter(crdt);
    if (!change_is_covered(crdt, change, &crdt->their_seen))
        result = CRDT_WAITS;
    else if (change->scope == CHANGE_DB)
        flush_receive(crdt, change, &crdt->their_seen);
    else
        result = apply_to_key(crdt, change);
    crdt_leave(crdt, before);
    return result;
}

static enum crdt_result apply_long(struct crdt *crdt, struct slice bytes, struct slice seen)
{
    struct reader reader = reader_of(bytes);
    struct change change;
    struct cell cell;
    cell_init(&cell, crdt->origins);
    change_read(&reader, &change, &cell);
    CHECK(!reader.failed); /* crdt_localize() has passed it */
    enum crdt_result result = cell.failed ? CRDT_NO_MEMORY : admit(crdt, change.dot, seen);
    if (result == CRDT_DONE) result = apply(crdt, &change);
    cell_free(&cell);
    return result;
}

static enum crdt_result apply_expanded(struct crdt *crdt, const struct short_change *from)
{
    struct change change;
    struct cell cell; /* of one entry, for which it has room */
    cell_init(&cell, crdt->origins);
    short_expand(from, &change, &cell);
    return apply(crdt, &change);
}

static __attribute__((noinline)) bool apply_short_with_events(struct crdt *crdt,
                                                              const struct short_change *from)
{
    struct events_before before;
    struct change change;
    struct cell cell;
    cell_init(&cell, crdt->origins);
    short_expand(from, &change, &cell);
    events_look(crdt, change.db, change.key, &change, &before);
    if (!short_apply(crdt, from)) return false;
    events_of_change(crdt, &change, &before);
    return true;
}

static enum crdt_result apply_short(struct crdt *crdt, struct slice bytes, struct slice seen)
{
    struct short_change change;
    short_read_own(bytes, &change);
    enum crdt_result result = admit(crdt, change.dot, seen);
    if (result != CRDT_DONE) return result;
    struct applying before = crdt_enter(crdt);
    bool is_applied =
        events_are_on(crdt) ? apply_short_with_events(crdt, &change) : short_apply(crdt, &change);
    crdt_leave(crdt, before);
    return is_applied ? CRDT_DONE : apply_expanded(crdt, &change);
}

uint64_t crdt_change_dot(struct slice change)
{
    struct reader reader = reader_of(change);
    read_bytes(&reader, short_is(change) ? 3 : 2);
    return read_dot(&reader);
}

enum crdt_result crdt_apply(struct crdt *crdt, struct slice change, struct slice seen)
{
    if (!crdt_reserve(crdt)) return CRDT_NO_MEMORY;
    crdt->unlogged = change;
    enum crdt_result result =
        short_is(change) ? apply_short(crdt, change, seen) : apply_long(crdt, change, seen);
    if (result == CRDT_DONE) durable_log_peer_change(crdt);
    crdt->unlogged = (struct slice){0};
    if (UNLIKELY(change.len > SCRATCH_KEPT_BYTES)) crdt_trim(crdt);
    if (result != CRDT_DONE) return result;
    crdt_see(crdt, crdt->incoming);
    if (dot_time(crdt->incoming) > crdt->clock) crdt->clock = dot_time(crdt->incoming);
    crdt->has_seen_more = true;
    if (!crdt->is_in_run) queue_sweep(crdt);
    queue_relieve(crdt);
    return CRDT_DONE;
}
