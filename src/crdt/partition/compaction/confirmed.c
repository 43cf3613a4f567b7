/* See confirmed.h. */
#include "crdt/partition/compaction/confirmed.h"

/* Between the slices of a repair, keys have dots that `seen` does not cover yet. */
static bool is_joining(const struct crdt *crdt)
{
    return !vector_dominates(&crdt->seen, &crdt->their_seen);
}

static void age_flush_index(struct crdt *crdt)
{
    if (!is_joining(crdt)) flush_index_age(&crdt->flush_index, &crdt->seen, &crdt->confirmed);
}

/* After a burst of writes, records follow until one covers them all. */
static void log_confirmed(struct crdt *crdt)
{
    if (crdt->passes.logged_bytes - crdt->confirmed_bytes < crdt->node->span_bytes) return;
    if (!durable_log_vector(crdt, REMARK_CONFIRMED, &crdt->confirmed)) return;
    if (vector_dominates(&crdt->confirmed, &crdt->seen)) crdt->confirmed_bytes = crdt->passes.logged_bytes;
}

void confirmed_update(struct crdt *crdt)
{
    crdt->non_holders |= ~crdt->members;
    if (!vector_dominates(&crdt->confirmed, &crdt->stability.everywhere)) {
        vector_merge(&crdt->confirmed, &crdt->stability.everywhere);
        log_confirmed(crdt);
    }
    age_flush_index(crdt);
}

/* NULL: the node has not reported as a holder of the partition. */
static const struct member_report *find_holder_report(const struct crdt *crdt, int node)
{
    return crdt->non_holders >> node & 1 ? NULL : crdt->stability.reports[node];
}

/* Leaves out what one of `members` has lost since, according to its last report. */
static void find_still_held(const struct crdt *crdt, uint64_t members, struct vector *out)
{
    vector_copy(out, &crdt->confirmed);
    for (uint64_t nodes = members & ~crdt->stability.silent; nodes; nodes &= nodes - 1) {
        const struct member_report *report = find_holder_report(crdt, __builtin_ctzll(nodes));
        if (report) vector_intersect(out, &report->seen);
    }
}

void confirmed_find_stable(const struct crdt *crdt, struct vector *out)
{
    find_still_held(crdt, crdt->members, out);
    vector_merge(out, &crdt->stability.stable);
}

void confirmed_export(struct crdt *crdt, unsigned receiver, struct buffer *out)
{
    CHECK(receiver < ORIGIN_NODES);
    find_still_held(crdt, crdt->members & ~(UINT64_C(1) << receiver), &crdt->known);
    vector_write(&crdt->known, out);
}

static bool have_all_reported(const struct crdt *crdt)
{
    const uint64_t self = UINT64_C(1) << dot_node(crdt->origins, crdt->node->self);
    for (uint64_t nodes = crdt->members & ~self; nodes; nodes &= nodes - 1)
        if (!find_holder_report(crdt, __builtin_ctzll(nodes))) return false;
    return true;
}

void confirmed_learn(struct crdt *crdt, struct slice vector)
{
    /* A flush goes by the reports that this node has, and scans all keys if the index is ahead of them. */
    if (have_all_reported(crdt)) return;
    vector_read(&crdt->known, vector);
    vector_intersect(&crdt->known, &crdt->their_seen); /* in case the source is faulty */
    if (vector_dominates(&crdt->confirmed, &crdt->known)) return;
    vector_merge(&crdt->confirmed, &crdt->known);
    flush_index_raise_base(&crdt->flush_index, &crdt->confirmed);
    durable_log_vector(crdt, REMARK_CONFIRMED, &crdt->confirmed);
}

void confirmed_replay(struct crdt *crdt, struct slice vector)
{
    vector_read(&crdt->confirmed, vector);
    if (is_joining(crdt)) flush_index_raise_base(&crdt->flush_index, &crdt->confirmed);
    age_flush_index(crdt);
}

void confirmed_restore(struct crdt *crdt, struct slice vector)
{
    vector_read(&crdt->confirmed, vector);
    flush_index_note_any(&crdt->flush_index, &crdt->confirmed);
}
