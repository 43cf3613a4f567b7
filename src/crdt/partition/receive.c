/* Changes from other nodes. */
#include "crdt/partition/shortcut/shortcut.h"

#include "base/mutant.h"
#include "crdt/partition/doubt/freed.h"
#include "crdt/partition/removals.h"
#include "crdt/partition/observe.h"
#include "crdt/partition/large/removed.h"
#include "store/mutate/mutate.h"

/* ---- where keys may be missing ---- */

static bool covers_any_of(struct crdt *crdt, const struct vector *vector, const struct change *change)
{
    for (uint32_t i = 0; change->cell && i < change->cell->count; i++)
        if (vector_covers(vector, change->cell->entries[i].dot)) return true;
    return evicted_covers_any(crdt, vector, change->more);
}

/* An absent key says nothing where eviction may be the reason. */
static void find_known(struct open_key *k, const struct change *change, const struct vector *their_seen)
{
    struct crdt *crdt = k->crdt;
    if (key_is_absent(k)) {
        vector_copy(&crdt->known, &crdt->missing.settled);
        if (k->note.is_missing) vector_merge(&crdt->known, &crdt->key_missing);
        bool has_unseen = evicted_may_be_unseen(&crdt->missing, key_later_expiry(k, change->expiry)) &&
                          !vector_dominates(their_seen, &crdt->known);
        if (has_unseen || covers_any_of(crdt, &crdt->known, change)) {
            vector_clear(&crdt->known);
            return;
        }
    }
    vector_copy(&crdt->known, evicted_key_vector(k));
}

/* A change to a part of a key that is not whole here. */
static void miss(struct open_key *k, const struct change *change)
{
    struct named_cell named;
    struct cell cell;
    cell_init(&cell, k->crdt->origins);
    if (change->cell) evicted_note_cell(k, change->cell);
    evicted_note_miss(k, change->expiry);
    for (struct reader reader = reader_of(change->more); named_cell_next(&reader, &named); cell_free(&cell)) {
        cell_decode(&cell, named.bytes, NULL);
        evicted_note_cell(k, &cell);
    }
    if (!k->note.is_missing || !vector_covers(&k->crdt->key_missing, change->dot))
        removals_mark(k->crdt, &k->key);
    if (evicted_is_allowed(k) || key_is_absent(k)) evicted_drop_key(k);
}

static void note_emptied(struct open_key *k)
{
    k->note.is_emptied = !key_has_entries(k);
    if (k->note.is_emptied) k->note.generation = k->crdt->generation;
    if (!k->entry->item) removals_mark(k->crdt, &k->key);
}

static void join(struct open_key *k, const struct vector *known, const struct change *change,
                 const struct vector *their_seen)
{
    change_join(k, known, change, their_seen, NULL);
    if (k->changed_types) cells_refresh(k);
    note_emptied(k);
}

/* A key that is behind can take a change that had seen no more than the key has. A value that is written anew
 * comes that way: its first change only removes the old one. */
static bool has_all_causes(const struct open_key *k, const struct vector *their_seen)
{
    return k->note.is_behind && vector_dominates(&k->crdt->key_behind, their_seen);
}

static bool may_have_evicted(const struct open_key *k, const struct change *change)
{
    const struct crdt *crdt = k->crdt;
    if (!evicted_any(&crdt->missing, k->key.db) || !key_is_absent(k)) return false;
    const struct expiry expiry = key_later_expiry(k, change->expiry);
    if (change->scope == CHANGE_KEY) return evicted_may_be_unseen(&crdt->missing, expiry);
    return evicted_is_possible(&crdt->missing, &crdt->seen, expiry);
}

void receive_key(struct open_key *k, const struct change *change, const struct vector *their_seen)
{
    struct crdt *crdt = k->crdt;
    key_note_merge(k);
    if (MUTANT(evicted_key_takes_part)) evicted_forget(crdt);
    if (UNLIKELY(key_is_freed(k)) && freed_absorb_change(k, change)) return;
    if (LIKELY(!k->note.is_behind && !may_have_evicted(k, change))) {
        if (!edits_apply_in_place(k, change)) join(k, &crdt->seen, change, their_seen);
    } else if (change->scope != CHANGE_KEY && !has_all_causes(k, their_seen)) {
        miss(k, change);
    } else {
        find_known(k, change, their_seen);
        join(k, &crdt->known, change, their_seen);
        vector_merge(&crdt->known, their_seen);
        vector_add(&crdt->known, change->dot);
        evicted_settle(k, &crdt->known, &crdt->seen, true);
    }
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
        if (UNLIKELY(crdt->is_replaying)) removals_replay_change(crdt, &k.key, change);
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
    if (UNLIKELY(crdt->is_replaying) && change.form == SHORT_POP)
        removals_mark(crdt, &(struct key){.name = change.key});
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
    return CRDT_DONE;
}
