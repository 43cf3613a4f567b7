/* See removals.h. */
#include "crdt/partition/removals.h"

#include "base/hash.h"

/* A partition marks at least so many keys one by one, and twice as many as it holds. */
#define MARKS_MIN 1024

/* The same on every node and in every start. */
static uint64_t hash_of(const struct key *key)
{
    return hash_bytes(key->name.ptr, key->name.len, 0);
}

static uint64_t bound_of(const struct crdt *crdt)
{
    return MARKS_MIN + 2 * partition_count_hint(crdt->partition, false);
}

static bool has_memory_limit(const struct crdt *crdt)
{
    return crdt->partition->env->config->maxmemory_bytes != 0;
}

void removals_mark(struct crdt *crdt, const struct key *key)
{
    struct key_marks *marks = crdt->is_replaying ? &crdt->removals.taken : &crdt->removals.newer;
    if (marks->has_all) return;
    if (has_memory_limit(crdt))
        key_marks_add(marks, hash_of(key), bound_of(crdt));
    else
        key_marks_add_all(marks);
}

void removals_mark_all(struct crdt *crdt)
{
    key_marks_add_all(&crdt->removals.newer);
}

bool removals_are_marked(const struct crdt *crdt, const struct key *key)
{
    const uint64_t hash = hash_of(key);
    return key_marks_have(&crdt->removals.newer, hash) || key_marks_have(&crdt->removals.older, hash);
}

void removals_narrow(struct crdt *crdt)
{
    struct removals *removals = &crdt->removals;
    if (!removals->newer.has_all && !removals->older.has_all) return;
    vector_merge(&removals->unmarked, &crdt->seen); /* during a repair, `unmarked` may be ahead */
    removals->newer.has_all = removals->older.has_all = false;
}

const struct vector *removals_cover(struct crdt *crdt, const struct key *key, const struct vector *missing)
{
    const struct removals *removals = &crdt->removals;
    if (missing != &crdt->known) vector_copy(&crdt->known, missing);
    vector_merge(&crdt->known, &removals->unmarked);
    /* Where some member does not evict, a miss has no dot, and the WAL may lack it. */
    if (key_marks_have(&removals->taken, hash_of(key)) || !atomic_load(&crdt->node->all_members_evict))
        vector_merge(&crdt->known, &removals->taken_until);
    return &crdt->known;
}

/* What has been seen everywhere moves to `unmarked`, for a member that returns with an old disk. */
void removals_age(struct crdt *crdt)
{
    struct removals *removals = &crdt->removals;
    const struct vector *everywhere = &crdt->stability.everywhere;
    if (crdt->is_replaying) return;
    if (removals->has_taken && vector_dominates(everywhere, &removals->taken_until)) {
        vector_merge(&removals->unmarked, &removals->taken_until);
        key_marks_clear(&removals->taken);
        removals->has_taken = false;
    }
    if (!vector_dominates(everywhere, &removals->checkpoint)) return;
    vector_merge(&removals->unmarked, &removals->checkpoint);
    key_marks_clear(&removals->older);
    removals->older = removals->newer;
    removals->newer = (struct key_marks){0};
    vector_copy(&removals->checkpoint, &crdt->seen);
}

/* ---- loads and repairs ---- */

/* Whether the change leaves its dot in the key, so that an eviction notes it as missing. */
static bool leaves_its_dot(const struct change *change)
{
    if (cell_type_of(change->type)->removes_silently || change->scope == CHANGE_RANGE) return false;
    if (!change->cell) return change->scope == CHANGE_ADDS && change->expiry.dot == change->dot;
    for (uint32_t i = 0; i < change->cell->count; i++)
        if (change->cell->entries[i].dot == change->dot) return true;
    return false;
}

void removals_replay_change(struct crdt *crdt, const struct key *key, const struct change *change)
{
    if (!leaves_its_dot(change)) removals_mark(crdt, key);
}

static void take_until(struct crdt *crdt, const struct vector *seen)
{
    vector_merge(&crdt->removals.taken_until, seen);
    crdt->removals.has_taken = true;
}

void removals_end_load(struct crdt *crdt)
{
    take_until(crdt, &crdt->seen);
}

bool removals_are_exported(const struct crdt *crdt)
{
    const struct removals *removals = &crdt->removals;
    const bool evicts =
        has_memory_limit(crdt) && crdt->partition->env->config->maxmemory_policy != CONFIG_POLICY_NOEVICTION;
    return evicts && !removals->newer.has_all && !removals->older.has_all && !removals->taken.has_all;
}

void removals_export(const struct crdt *crdt, struct buffer *out)
{
    vector_write_string(&crdt->removals.unmarked, out);
    key_marks_write(&crdt->removals.newer, out);
    key_marks_write(&crdt->removals.older, out);
    key_marks_write(&crdt->removals.taken, out);
}

/* The removals that this node has seen itself are accounted for. */
static void add_unmarked(struct crdt *crdt, struct slice vector)
{
    for (struct reader reader = reader_of(vector); reader_has_more(&reader);) {
        const uint64_t dot = read_word(&reader);
        if (!vector_covers(&crdt->seen, dot)) vector_add(&crdt->removals.unmarked, dot);
    }
}

void removals_take(struct crdt *crdt, const struct summary *summary)
{
    if (vector_dominates(&crdt->seen, &crdt->their_seen)) return;
    add_unmarked(crdt, summary->has_marks ? summary->unmarked : summary->seen);
    if (!summary->has_marks) return;
    key_marks_read(&crdt->removals.taken, summary->marks, bound_of(crdt));
    take_until(crdt, &crdt->their_seen);
}

void removals_restore(struct crdt *crdt, const struct summary *summary)
{
    vector_read(&crdt->removals.unmarked, summary->has_marks ? summary->unmarked : summary->seen);
    key_marks_clear(&crdt->removals.taken);
    if (summary->has_marks) key_marks_read(&crdt->removals.taken, summary->marks, bound_of(crdt));
}
