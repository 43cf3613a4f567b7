/* See freed.h. */
#include "crdt/partition/doubt/freed.h"

void freed_leave_placeholder(struct open_key *k)
{
    const struct expiry expiry = k->expiry;
    CHECK(expiry.dot);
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

bool freed_absorb_change(struct open_key *k, const struct change *change)
{
    if (change->scope == CHANGE_KEY) {
        k->note.is_behind = false;
        return false;
    }
    expiry_join(k->crdt->origins, &k->expiry, change->expiry);
    fetch_if_renewed(k);
    return true;
}

void freed_compact(struct open_key *k)
{
    fetch_if_renewed(k);
    if (forget_has_expired(&k->crdt->stability, k->expiry)) k->note.is_behind = k->is_unchanged = false;
}

/* ---- repairs ---- */

static bool is_placeholder(const struct key_message *message)
{
    return (message->flags & (KEY_BEHIND | KEY_HAS_ENTRIES | KEY_PART)) == KEY_BEHIND &&
           message->expiry.dot && message->behind.len == 0;
}

/* If the source's expiry time is news, it may belong to a newer value than the one that is here. */
static void meet_placeholder(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    const bool is_newer = expiry_join(crdt->origins, &k->expiry, theirs->expiry);
    if (is_newer && !vector_covers(&crdt->seen, theirs->expiry.dot)) freed_leave_placeholder(k);
    if (key_is_freed(k)) fetch_if_renewed(k);
}

/* Does the source's version, or its lack of one, say what has become of the key that was freed here? */
static bool source_knows_better(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    if (theirs->flags & KEY_PART || !vector_covers(&crdt->their_seen, k->expiry.dot)) return false;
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
    if (is_placeholder(theirs)) {
        meet_placeholder(k, theirs);
        return FREED_DONE;
    }
    expiry_join(k->crdt->origins, &k->expiry, theirs->expiry);
    if (!source_knows_better(k, theirs)) {
        fetch_if_renewed(k);
        return FREED_DONE;
    }
    if (theirs->flags & KEY_BEHIND) return FREED_JOIN; /* the key is then behind here too */
    k->note.is_behind = false;
    return FREED_RESTORE;
}
