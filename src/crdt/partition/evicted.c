/* Eviction. It is no removal, even where it is shared (notices.h): the key falls back to "nothing seen". A
 * cluster in which no node evicts never comes here.
 *
 * - The partition keeps a vector that covers all that is missing. The queue (queue/queue.h) has each key's
 *   dots until they are stable, so that a recent eviction does not block other keys. In a join, a key that
 *   may have been evicted removes nothing by its absence.
 * - A change to a part of such a key is missed. A copy, or a write of the whole key, makes it whole again if
 *   it had seen the queue's floor and the key's record.
 * - Otherwise the key has a *gap*, and a node whose policy may evict it does so. On other nodes it is
 *   "behind": it keeps the vector up to which it is whole, takes changes as usual, and is not compacted.
 * - Under a volatile-* policy only keys with a TTL go missing, so an absent key without one has been deleted.
 *   The price: a new key replaces an evicted one of the same name. Two races need care. A TTL that other
 *   nodes have not seen yet outlives the evicted key until it is stable. And a key that has lost its TTL by
 *   PERSIST is in doubt if the side that lacks it has not seen that, or has dropped such a change.
 *
 * doubt/freed.h has the expired keys that go early under `noeviction`. doubt/doubt.h says how doubt ends. */
#include "crdt/partition/internal.h"

#include "base/mutant.h"
#include "crdt/partition/queue/queue.h"
#include "store/mutate/mutate.h"

#define LOOKED_AT_MAX 128 /* elements: of a larger key all that was seen counts as missing */

bool evicted_is_allowed(const struct open_key *k)
{
    const struct config *config = k->crdt->partition->env->config;
    if (!config->maxmemory_bytes || config->maxmemory_policy == CONFIG_POLICY_NOEVICTION) return false;
    return config_policy_evicts_any_key(config->maxmemory_policy) || k->expiry.at_ms != EXPIRY_NONE;
}

/* A write that begins a key has a lower rank (capture_cleared_expiry). Writes of a whole value have this one
 * too. */
static bool may_be_from_persist(struct expiry expiry)
{
    return expiry.at_ms == EXPIRY_NONE && expiry.dot && expiry.rank == dot_time(expiry.dot);
}

bool evicted_is_possible(const struct missing *missing, const struct vector *seen, struct expiry expiry)
{
    if (MUTANT(persistent_key_in_doubt)) return true;
    if (evicted_may_be_unseen(missing, expiry)) return true;
    return may_be_from_persist(expiry) && (missing->has_persisted || !vector_covers(seen, expiry.dot));
}

static void note_dot(struct open_key *k, uint64_t dot)
{
    struct crdt *crdt = k->crdt;
    if (!dot) return;
    k->queued.is_missing = true;
    if (!MUTANT(eviction_is_not_queued)) queue_note(k, dot);
    vector_add(&crdt->missing.all, dot);
    bitmap_add(&crdt->missing.dbs, k->key.db);
    doubt_grows(crdt, false);
}

static void evicted_note_expiry(struct open_key *k, struct expiry expiry)
{
    note_dot(k, expiry.dot);
    if (expiry.rank > k->crdt->forgotten) k->crdt->forgotten = expiry.rank;
}

static void note_any_key(struct crdt *crdt)
{
    crdt->missing.is_any_key = true;
    doubt_grows(crdt, true);
}

/* A key that is behind and stays has its own note, so it puts no other kind of key in doubt. */
void evicted_note_miss(struct open_key *k, struct expiry expiry)
{
    struct crdt *crdt = k->crdt;
    evicted_note_expiry(k, expiry);
    if (config_policy_evicts_any_key(crdt->partition->env->config->maxmemory_policy)) note_any_key(crdt);
    crdt->missing.has_persisted |= may_be_from_persist(expiry);
    if (expiry.at_ms == EXPIRY_NONE) doubt_grows(crdt, true);
}

static void note_dropped_key(struct open_key *k)
{
    evicted_note_miss(k, k->expiry);
    if (k->expiry.at_ms == EXPIRY_NONE && (k->entry->item || !may_be_from_persist(k->expiry)))
        note_any_key(k->crdt);
}

void evicted_note_cell(struct open_key *k, const struct cell *cell)
{
    for (uint32_t i = 0; i < cell->count; i++) note_dot(k, cell->entries[i].dot);
    evicted_note_expiry(k, cell->expiry);
}

static bool note_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    evicted_note_cell(context, cell);
    return false;
}

void evicted_note_vector(struct open_key *k, const struct vector *seen)
{
    for (uint32_t alias = 1; alias < seen->len; alias++)
        if (seen->times[alias]) note_dot(k, dot_make(seen->times[alias], (uint16_t)alias));
}

void evicted_drop(struct open_key *k, bool may_estimate)
{
    struct crdt *crdt = k->crdt;
    bool is_large = may_estimate && k->entry->item && entry_count(k->entry) > LOOKED_AT_MAX;
    const bool skips_side = may_estimate && key_has_side_cells(k) && key_is_large(k);
    if (!skips_side) cells_each(k, is_large ? CELLS_ALL & ~CELLS_INLINE : CELLS_ALL, note_cell, k);
    evicted_note_expiry(k, k->expiry);
    if (key_has_entries(k) || k->note.is_behind) note_dropped_key(k);
    if (is_large || skips_side) evicted_note_vector(k, &crdt->seen);
    if (skips_side || (is_large && key_shows(k, ITEM_HASH))) crdt->forgotten = crdt->clock;
    const struct expiry expiry = k->expiry;
    k->reason = RECORD_EVICTED;
    key_drop(k);
    if (!crdt->missing.is_any_key) k->expiry = expiry; /* key_close() forgets it if it is stable */
}

/* A key that a join is changing may hold entries that `seen` does not cover yet. */
void evicted_drop_key(struct open_key *k)
{
    const uint64_t rank = notices_before_eviction(k);
    evicted_drop(k, k->store_leads);
    notices_after_eviction(k, rank);
    durable_log_eviction(k);
}

void evicted_note_all(struct crdt *crdt, uint8_t db)
{
    crdt->has_lost_key = true;
    note_any_key(crdt);
    bitmap_add(&crdt->missing.dbs, db);
    vector_merge(&crdt->missing.all, &crdt->seen);
    vector_merge(&crdt->missing.all, &crdt->their_seen);
    vector_add(&crdt->missing.all, crdt->incoming);
    vector_copy(&crdt->missing.settled, &crdt->missing.all);
    vector_merge(&crdt->queue.floor, &crdt->missing.all);
    queue_doubt_emptied(crdt);
}

void evicted_lose_db(struct crdt *crdt, uint8_t db)
{
    CHECK(crdt->is_applying);
    durable_log_lost_db(crdt, db);
    evicted_note_all(crdt, db);
    crdt->forgotten = crdt->clock;
    mutate_flush(crdt->partition, db);
    side_drop_db(crdt, db);
    crdt_tell_watch(crdt, db, (struct slice){0});
}

void evicted_forget(struct crdt *crdt)
{
    vector_clear(&crdt->missing.all);
    vector_clear(&crdt->missing.settled);
    crdt->missing.dbs = (struct bitmap256){0};
    crdt->missing.is_any_key = crdt->missing.has_persisted = false;
}

const struct vector *evicted_key_vector(const struct open_key *k)
{
    return k->note.is_behind ? &k->crdt->key_behind : &k->crdt->seen;
}

void evicted_settle(struct open_key *k, const struct vector *known, bool keeps_gap)
{
    struct crdt *crdt = k->crdt;
    k->is_unchanged = false;
    k->note.is_behind = keeps_gap || !vector_dominates(known, &crdt->queue.floor) ||
                        (k->queued.has_dots && !vector_dominates(known, &crdt->key_missing));
    if (MUTANT(copy_closes_any_gap)) k->note.is_behind = false;
    if (!k->note.is_behind) return;
    vector_copy(&crdt->key_behind, known);
    /* A replay evicts only the keys that the WAL lists. */
    if (evicted_is_allowed(k) && !crdt->is_replaying) evicted_drop_key(k);
}

/* ---- searching a key's entries ---- */

struct search {
    const struct vector *vector; /* for one that it covers; NULL: for one with `dot` */
    uint64_t dot;
    bool is_found;
};

static bool search_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct search *search = context;
    for (uint32_t i = 0; i < cell->count; i++) {
        const uint64_t dot = cell->entries[i].dot;
        search->is_found |= search->vector ? vector_covers(search->vector, dot) : dot == search->dot;
    }
    return false;
}

static bool search_named(struct crdt *crdt, struct slice named_cells, struct search search)
{
    FOR_NAMED_CELLS(at, crdt, named_cells, !search.is_found) {
        search_cell(&search, at.named.type, at.named.name, &at.cell);
        crdt_count_cell(crdt);
    }
    return search.is_found;
}

static bool search_held(struct open_key *k, struct search search)
{
    struct key_cursor cursor = {0};
    while (cells_some(k, CELLS_ALL, &cursor, &(unsigned){LIMIT(pause_cells)}, search_cell, &search) &&
           !search.is_found)
        crdt_offer_pause(k->crdt);
    return search.is_found;
}

bool evicted_covers_any(struct crdt *crdt, const struct vector *vector, struct slice named_cells)
{
    return search_named(crdt, named_cells, (struct search){.vector = vector});
}

bool evicted_covers_any_held(struct open_key *k, const struct vector *vector)
{
    return search_held(k, (struct search){.vector = vector});
}

bool evicted_is_plain_write(struct crdt *crdt, struct expiry expiry, struct slice named_cells)
{
    return may_be_from_persist(expiry) && search_named(crdt, named_cells, (struct search){.dot = expiry.dot});
}

bool evicted_is_plain_write_held(struct open_key *k, struct expiry expiry)
{
    return may_be_from_persist(expiry) && search_held(k, (struct search){.dot = expiry.dot});
}
