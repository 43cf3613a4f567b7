/* The stages of a run that visit partitions. See run.h. */
#include "search/run/run.h"

#include <math.h>

#define VISIT_WORK 3
#define OFFER_WORK 3
#define MORE_HITS  8U /* times as many, after too many have become stale */

void run_begin(struct run *run, struct partition *const *partitions, struct index_tools *tools)
{
    struct matcher *matcher = &run->matcher;
    run->visit_count = keyspace_count(partitions);
    run->visits = search_alloc(&run->arena, run->visit_count, sizeof *run->visits);
    bool works = run->visits && (run->request.verb == VERB_INFO ||
                                 matcher_init(matcher, &run->request, run->index, partitions[0]->env, tools));
    if (works && matcher->scored_count) {
        run->scores = search_alloc(&run->arena, SEGMENT_DOCS, sizeof *run->scores);
        works = run->scores != NULL;
    }
    run->stage = matcher->scored_count ? RUN_STATISTICS : RUN_COLLECT;
    if (!works) run_give_up(run);
    if (run->stage == RUN_COLLECT && run->request.verb != VERB_INFO) run_prune(run, partitions);
}

/* ---- one segment ---- */

struct offers {
    struct run *run;
    uint32_t segment;
    double limit; /* of the distance */
};

static double worst_distance(const struct hits *hits)
{
    return hits->count == hits->most ? hits->items[0]->distance : INFINITY;
}

static void offer(void *context, uint32_t doc, double distance)
{
    struct offers *offers = context;
    struct run *run = offers->run;
    struct matcher *matcher = &run->matcher;
    const struct doc_slot *slot = &matcher->segment->slots[doc];
    struct hit hit = {.score = run->scores ? run->scores[doc] : run->index->schema.default_score,
                      .distance = distance,
                      .key = record_key(slot->record),
                      .version = slot->version,
                      .place = offers->segment << SEGMENT_BITS | doc,
                      .partition = matcher->partition->index};
    matcher->step->work -= OFFER_WORK;
    if (matcher->has_failed || (run->hits.order < BY_VALUE && !hits_want(&run->hits, &hit))) return;
    buffer_clear(&run->values);
    columns_copy(matcher, &run->request.copied, &hit, &run->values);
    hit.values = (struct slice){run->values.begin, buffer_len(&run->values)};
    matcher->step->work -= 3 * OFFER_WORK + (int64_t)hit.values.len / 32;
    matcher->has_failed |= !hits_offer(&run->hits, &hit);
    offers->limit = worst_distance(&run->hits);
}

static void offer_all(struct run *run, uint32_t segment, const struct docs *found)
{
    struct matcher *matcher = &run->matcher;
    struct offers offers = {run, segment, worst_distance(&run->hits)};
    if (run->scores) score_documents(matcher, found, run->scores);
    if (run->request.query.knn) {
        near_scan(matcher, run->request.query.knn, found, &offers.limit, offer, &offers);
        return;
    }
    for (size_t i = 0, count = docs_list(matcher, found); i < count; i++) {
        matcher_listed(matcher, i, count);
        offer(&offers, matcher->list[i], 0);
    }
}

/* Drops the documents that have gone or changed since they matched. */
static void drop_changed(struct visit *visit, uint32_t number, const struct segment *segment)
{
    struct docs *set = number < visit->set_count ? visit->sets[number] : NULL;
    for (uint32_t i = 0; set && i < SEGMENT_WORDS; i++)
        for (uint64_t left = set->words[i]; left; left &= left - 1) {
            const uint32_t doc = 64 * i + (unsigned)__builtin_ctzll(left);
            if (segment && doc < segment->top && segment->slots[doc].record &&
                segment->slots[doc].version <= visit->seen)
                continue;
            set->words[i] &= ~(left & -left);
            visit->matches--;
        }
}

static bool count_matches(struct run *run, struct visit *visit, uint32_t number, const struct docs *found)
{
    for (; visit->set_count <= number; visit->set_count++)
        if (!search_grow(&run->arena, (void *)&visit->sets, visit->set_count, sizeof(void *))) return false;
    if (!visit->sets[number]) visit->sets[number] = search_alloc(&run->arena, 1, sizeof *found);
    if (!visit->sets[number]) return false;
    for (uint32_t i = 0; i < run->matcher.words; i++) {
        DCHECK(!(visit->sets[number]->words[i] & found->words[i]));
        visit->sets[number]->words[i] |= found->words[i];
        visit->matches += (unsigned)__builtin_popcountll(found->words[i]);
    }
    return true;
}

/* The documents that this pass has to examine. */
static const struct docs *find_scope(const struct matcher *matcher, const struct visit *visit,
                                     struct docs *room)
{
    const struct segment *segment = matcher->segment;
    const struct docs *indexed = (const struct docs *)(const void *)segment->indexed;
    if (!visit->seen && segment->version <= visit->target) return indexed;
    *room = (struct docs){0};
    for (uint32_t doc = 0; doc < segment->top; doc++)
        if (segment->slots[doc].version > visit->seen && segment->slots[doc].version <= visit->target &&
            docs_has(indexed, doc))
            docs_add(room, doc);
    matcher->step->work -= segment->top / 4;
    return room;
}

static void collect_segment(struct run *run, struct visit *visit, uint32_t number)
{
    struct matcher *matcher = &run->matcher;
    struct docs room;
    struct docs found;
    if (!matcher_run(matcher, find_scope(matcher, visit, &room), &found)) return;
    if (run->request.verb == VERB_SEARCH && !run->request.query.knn)
        matcher->has_failed |= !count_matches(run, visit, number, &found);
    if (run->wanted) offer_all(run, number, &found);
}

/* ---- one partition ---- */

/* False: the work is used up before the end of the pass. */
static bool pass_segments(struct run *run, struct visit *visit, const struct index_part *part,
                          struct upkeep_step *step)
{
    const uint32_t end = part->segment_count > visit->set_count ? part->segment_count : visit->set_count;
    for (; visit->next_segment < end; visit->next_segment++) {
        const uint32_t number = visit->next_segment;
        const struct segment *segment = number < part->segment_count ? part->segments[number] : NULL;
        if (segment && segment->version <= visit->seen) continue;
        if (step->work <= 0) return false;
        if (visit->seen) drop_changed(visit, number, segment);
        if (!segment) continue;
        matcher_enter(&run->matcher, part->memory.partition, segment, step);
        if (run->stage == RUN_COLLECT) {
            collect_segment(run, visit, number);
        } else {
            score_take_statistics(&run->matcher);
        }
    }
    return true;
}

enum upkeep_result run_visit(struct run *run, struct partition *partition, struct upkeep_step *step)
{
    struct visit *visit = &run->visits[partition->index];
    struct index_part *part;
    if (run->stage == RUN_STATISTICS && visit->seen) return UPKEEP_DONE;
    if (visit->pruned && visit->pruned == upkeep_version(partition)) return UPKEEP_DONE;
    const enum upkeep_result result = upkeep_update(partition, run->index, step, &part);
    if (result == UPKEEP_NO_MEMORY) run_give_up(run);
    if (result != UPKEEP_DONE || run->request.verb == VERB_INFO) return result;
    while (part->version > visit->seen) {
        run->has_revisited |= visit->seen != 0 || visit->target != 0;
        if (!visit->target) visit->target = part->version;
        step->work -= VISIT_WORK;
        const bool has_ended = pass_segments(run, visit, part, step);
        if (run->matcher.has_failed && !run_give_up(run)) return UPKEEP_NO_MEMORY;
        if (!has_ended) return UPKEEP_MORE;
        visit->seen = run->stage == RUN_STATISTICS ? part->version : visit->target;
        visit->target = visit->next_segment = 0;
    }
    if (run->stage == RUN_STATISTICS) run->matcher.documents += part->documents;
    return UPKEEP_DONE;
}

/* ---- all partitions ---- */

static void begin_collecting(struct run *run)
{
    memset(run->visits, 0, run->visit_count * sizeof *run->visits);
    hits_free(&run->hits);
    run->stage = RUN_COLLECT;
}

void run_end_statistics(struct run *run)
{
    CHECK(run->stage == RUN_STATISTICS);
    begin_collecting(run);
}

/* NULL: it has gone. */
static const struct segment *segment_of(const struct run *run, const struct partition *partition,
                                        const struct hit *hit)
{
    const struct index_part *part = upkeep_find(partition, run->index);
    const uint32_t number = hit->place >> SEGMENT_BITS;
    return number < part->segment_count ? part->segments[number] : NULL;
}

static bool is_stale(const struct run *run, struct partition *const *partitions, const bool *covered,
                     const struct hit *hit)
{
    const uint32_t doc = hit->place % SEGMENT_DOCS;
    const struct segment *segment =
        covered[hit->partition] ? segment_of(run, keyspace_at(partitions, hit->partition), hit) : NULL;
    return !segment || doc >= segment->top || segment->slots[doc].version != hit->version;
}

static void add_figures(struct run_totals *totals, const struct index_part *part)
{
    totals->unbuilt_parts += !part || part->is_building;
    if (!part) return;
    totals->documents += part->documents;
    totals->failures += part->failures;
    totals->bytes += part->memory.bytes;
    for (uint32_t i = 0; i < part->segment_count; i++)
        totals->terms += part->segments[i] ? part->segments[i]->dictionary.count : 0;
}

void run_settle(struct run *run, struct partition *const *partitions, const bool *covered)
{
    struct hits *hits = &run->hits;
    bool may_be_stale = run->has_revisited;
    size_t stale = 0;
    CHECK(run->stage == RUN_COLLECT);
    run->totals = (struct run_totals){.stalled_nodes = run->is_stalled};
    for (unsigned i = 0; i < run->visit_count; i++) {
        if (covered[i]) run->totals.matches += run->visits[i].matches;
        if (covered[i] && run->request.verb == VERB_INFO)
            add_figures(&run->totals, upkeep_find(keyspace_at(partitions, i), run->index));
        may_be_stale |= !covered[i] && (run->visits[i].seen || run->visits[i].target);
    }
    for (size_t i = 0; may_be_stale && i < hits->count; i++)
        stale += hits->items[i]->is_stale = is_stale(run, partitions, covered, hits->items[i]);
    run->stage = RUN_SORT;
    if (hits->count < hits->most || hits->count - stale >= run->wanted) return; /* R2 */
    hits->most = run->wanted + (hits->most - run->wanted) * MORE_HITS;
    begin_collecting(run);
}

void run_enter(struct run *run, struct partition *const *partitions, const struct hit *hit,
               struct upkeep_step *step)
{
    struct partition *partition = keyspace_open(partitions, keyspace_at(partitions, hit->partition));
    matcher_enter(&run->matcher, partition, segment_of(run, partition, hit), step);
    DCHECK(run->matcher.segment->slots[hit->place % SEGMENT_DOCS].version == hit->version);
}
