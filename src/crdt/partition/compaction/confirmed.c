/* See confirmed.h. */
#include "crdt/partition/compaction/confirmed.h"

static void age_flush_index(struct crdt *crdt)
{
    /* Between the slices of a repair, keys have dots that `seen` does not cover yet. */
    if (vector_dominates(&crdt->seen, &crdt->their_seen))
        flush_index_age(&crdt->flush_index, &crdt->seen, &crdt->confirmed);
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
    if (!vector_dominates(&crdt->confirmed, &crdt->stability.everywhere)) {
        vector_merge(&crdt->confirmed, &crdt->stability.everywhere);
        log_confirmed(crdt);
    }
    age_flush_index(crdt);
}

void confirmed_find_stable(const struct crdt *crdt, struct vector *out)
{
    vector_copy(out, &crdt->confirmed);
    for (uint64_t nodes = crdt->members & ~crdt->stability.silent; nodes; nodes &= nodes - 1) {
        const struct member_report *report = crdt->stability.reports[__builtin_ctzll(nodes)];
        if (report) vector_intersect(out, &report->seen);
    }
    vector_merge(out, &crdt->stability.stable);
}

void confirmed_replay(struct crdt *crdt, struct slice vector)
{
    vector_read(&crdt->confirmed, vector);
    age_flush_index(crdt);
}

void confirmed_restore(struct crdt *crdt, struct slice vector)
{
    vector_read(&crdt->confirmed, vector);
    flush_index_note_any(&crdt->flush_index, &crdt->confirmed);
}
