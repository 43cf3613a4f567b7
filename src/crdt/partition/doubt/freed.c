/* See freed.h. */
#include "crdt/partition/doubt/freed.h"

#include "base/mutant.h"
#include "crdt/partition/queue/queue.h"

struct search {
    const struct vector *vector;
    bool has_uncovered;
};

static bool find_uncovered(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct search *search = context;
    for (uint32_t i = 0; i < cell->count; i++)
        search->has_uncovered |= !vector_covers(search->vector, cell->entries[i].dot);
    return false;
}

bool freed_needs_value(struct crdt *crdt, struct entry *hidden)
{
    struct open_key k;
    key_open_entry(&k, crdt, hidden);
    if (evicted_is_allowed(&k) || key_only_write(&k)) return false;
    struct search search = {.vector = &crdt->confirmed};
    const struct bitmap256 filed = bitmap_or(crdt->queue.files[0].parts, crdt->queue.files[1].parts);
    if (k.queued.has_record || bitmap_has(&filed, k.key.hash >> 56)) return true;
    cells_each(&k, CELLS_ALL, find_uncovered, &search);
    return search.has_uncovered;
}

void freed_leave_placeholder(struct open_key *k)
{
    const struct expiry expiry = k->expiry;
    const uint64_t write = key_only_write(k);
    CHECK(expiry.dot);
    if (!vector_covers(&k->crdt->confirmed, write) && !MUTANT(placeholder_beats_nothing)) {
        k->queued.deleted = write;
        queue_note(k, write);
    }
    k->crdt->doubt.asked_in_vain = 0;
    key_drop(k);
    k->expiry = expiry;
    k->note.is_behind = true;
    vector_clear(&k->crdt->key_behind);
}

static void fetch_if_renewed(const struct open_key *k)
{
    DCHECK(key_is_freed(k));
    k->crdt->doubt.wants_keys |= !expire_has_passed(k->crdt, k->expiry);
}

/* Returns true if their expiry time is newer. */
static bool join_expiry(struct open_key *k, struct expiry theirs)
{
    const bool is_newer = expiry_join(k->crdt->origins, &k->expiry, theirs);
    if (is_newer) k->crdt->doubt.asked_in_vain = 0;
    return is_newer;
}

bool freed_absorb_change(struct open_key *k, const struct change *change)
{
    if (change->scope == CHANGE_KEY) {
        k->note.is_behind = false;
        return false;
    }
    join_expiry(k, change->expiry);
    queue_note(k, change->dot);
    fetch_if_renewed(k);
    return true;
}

void freed_compact(struct open_key *k)
{
    const struct crdt *crdt = k->crdt;
    const uint64_t self = UINT64_C(1) << dot_node(crdt->origins, crdt->node->self);
    const bool has_no_copy = !crdt->is_replaying && !expire_has_passed(k->crdt, k->expiry) &&
                             !(crdt->members & ~self & ~crdt->doubt.asked_in_vain);
    if (has_no_copy || expire_is_final(k))
        k->note.is_behind = k->is_unchanged = false;
    else
        fetch_if_renewed(k);
}

/* ---- repairs ---- */

static bool is_placeholder(const struct key_message *message)
{
    return (message->flags & (KEY_BEHIND | KEY_HAS_ENTRIES | KEY_PART)) == KEY_BEHIND &&
           message->expiry.dot && message->behind.len == 0;
}

/* The source may have freed a newer value than the one that is here, or have missed changes to this one. */
static enum freed_repair meet_placeholder(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    const bool is_newer = join_expiry(k, theirs->expiry) && !vector_covers(&crdt->seen, theirs->expiry.dot);
    if (is_newer && !vector_dominates(&crdt->seen, &crdt->queue.floor)) {
        freed_leave_placeholder(k);
    } else if (!vector_covers_all(&crdt->seen, theirs->missing)) {
        if (key_has_entries(k) && !(key_only_write(k) && vector_covers(&crdt->their_seen, key_only_write(k))))
            return FREED_JOIN; /* it has a gap now */
        freed_leave_placeholder(k);
    } else if (is_newer && !key_has_entries(k)) {
        freed_leave_placeholder(k);
    }
    if (key_is_freed(k)) fetch_if_renewed(k);
    return FREED_DONE;
}

/* Queues the unseen entries as missed, because the partition's vector is about to cover them. */
static void miss_unseen_entries(struct open_key *k, struct slice named_cells)
{
    FOR_NAMED_CELLS(at, k->crdt, named_cells, true)
        for (uint32_t i = 0; i < at.cell.count; i++)
            if (!vector_covers(&k->crdt->seen, at.cell.entries[i].dot)) queue_note(k, at.cell.entries[i].dot);
}

/* Does the source's version, or its lack of one, say what has become of the key that was freed here? */
static bool source_knows_better(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    if (theirs->flags & KEY_PART) return false;
    if (!(theirs->flags & KEY_HAS_ENTRIES))
        return !(theirs->flags & KEY_BEHIND) &&
               (theirs->flags & KEY_EMPTIED || !evicted_any(&crdt->their_missing, k->key.db));
    if (crdt->is_replaying) return true; /* its clock does not say whether the key had expired then */
    /* An expired copy would only have to be freed again. */
    return !expire_has_passed(crdt, k->expiry) || !evicted_covers_any(crdt, &crdt->seen, theirs->cells);
}

enum freed_repair freed_meet(struct open_key *k, const struct key_message *theirs)
{
    if (LIKELY(!is_placeholder(theirs) && !key_is_freed(k))) return FREED_JOIN;
    k->crdt->doubt.has_met_freed_key = true;
    if (is_placeholder(theirs)) return meet_placeholder(k, theirs);
    join_expiry(k, theirs->expiry);
    const bool is_late =
        !vector_covers(&k->crdt->their_seen, k->expiry.dot) ||
        (k->queued.has_dots && !vector_dominates(&k->crdt->their_seen, &k->crdt->key_missing));
    k->crdt->doubt.has_met_late_source |= is_late;
    if (is_late || !source_knows_better(k, theirs)) {
        miss_unseen_entries(k, theirs->cells);
        fetch_if_renewed(k);
        return FREED_DONE;
    }
    if (theirs->flags & KEY_BEHIND) return FREED_JOIN; /* the key is then behind here too */
    k->note.is_behind = false;
    return FREED_RESTORE;
}
