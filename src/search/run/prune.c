/* Finds the partitions that a query need not visit. See run.h.
 *
 * Most partitions lack a rare tag, but a visit follows four pointers to learn that, and each misses the
 * cache. Here each loop follows one pointer in all partitions, so that the processor overlaps the misses. */
#include "search/run/run.h"

/* Pruning is one step with all partitions locked, so larger parts are left to their visits. */
#define SEGMENTS_MAX 16U

/* A term that every match has, letter for letter; or NULL. */
static const struct query_node *required_term(const struct query_node *node) /* NOLINT(misc-no-recursion) */
{
    if (node->kind == QUERY_TERM) return node->term.match == MATCH_EXACT ? node : NULL;
    if (node->kind != QUERY_AND && node->kind != QUERY_PHRASE) return NULL;
    const struct query_node *term = NULL;
    for (const struct query_node *child = node->first; child && !term; child = child->next)
        term = required_term(child);
    return term;
}

/* A partition in which the term has not been found so far. */
struct probe {
    struct visit *visit;
    struct segment *const *segments;
    uint32_t segment_count; /* that are left */
    const struct segment *segment;
    const struct chain_head *head; /* in that segment; or NULL */
};

/* Looks into one more segment of each probe, and returns the number of those that go on. */
static size_t probe_segments(struct probe *probes, size_t count, uint32_t hash)
{
    size_t remaining = 0;
    for (struct probe *probe = probes; probe < probes + count; probe++)
        probe->segment = probe->segments[--probe->segment_count];
    for (struct probe *probe = probes; probe < probes + count; probe++)
        probe->head = probe->segment && probe->segment->dictionary.capacity
                          ? dictionary_head(&probe->segment->dictionary, hash, false)
                          : NULL;
    /* No branch on the summary, since a wrong guess would cancel the loads that are under way. */
    for (struct probe *probe = probes; probe < probes + count; probe++)
        if (probe->head) probe->visit->pruned *= !chain_may_have(probe->head, hash);
    for (size_t i = 0; i < count; i++)
        if (probes[i].segment_count && probes[i].visit->pruned) probes[remaining++] = probes[i];
    return remaining;
}

void run_prune(struct run *run, struct partition *const *partitions)
{
    const struct query_node *term = required_term(run->request.query.root);
    struct probe probes[KEYSPACE_PARTITIONS_MAX];
    size_t count = 0;
    if (!term) return;
    for (unsigned i = 0; i < run->visit_count; i++) {
        const struct partition *partition = keyspace_open(partitions, keyspace_at(partitions, i));
        const struct index_part *part = upkeep_find(partition, run->index);
        if (!part || part->is_building || part->segment_count > SEGMENTS_MAX) continue;
        run->visits[i].pruned = upkeep_version(partition);
        if (part->segment_count)
            probes[count++] =
                (struct probe){&run->visits[i], part->segments, .segment_count = part->segment_count};
    }
    while (count) count = probe_segments(probes, count, run->matcher.plans[term->id].hash);
}
