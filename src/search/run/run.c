/* A run's life, and its stages that need no partition. See run.h. */
#include "search/run/run.h"

#include <stdlib.h>

#include "search/run/exchange.h"

#define SPARE_HITS 4U
#define FEED_WORK  10

bool run_give_up(struct run *run)
{
    run->stage = RUN_FAILED;
    if (!run->arena.is_at_limit) return search_lack_memory(&run->error);
    run->error.text[0] = 0;
    return search_fail(&run->error,
                       "OOM The query needs more than the %zu bytes that 'maxmemory' allows one. Let it "
                       "match fewer documents, or load fewer fields",
                       run->arena.limit);
}

static void choose_order(struct run *run)
{
    const struct search_request *request = &run->request;
    struct hits *hits = &run->hits;
    if (request->query.knn) {
        hits->order = BY_DISTANCE;
        run->wanted = request->query.k;
    } else if (request->verb == VERB_SEARCH) {
        hits->order = !request->copied.count   ? BY_SCORE
                      : request->is_descending ? BY_VALUE_DESCENDING
                                               : BY_VALUE;
        run->wanted = request->limit ? (size_t)(request->offset + request->limit) : 0;
    } else {
        run->wanted = request->verb == VERB_AGGREGATE ? SIZE_MAX : 0;
    }
    hits->most =
        !run->wanted || run->wanted == SIZE_MAX ? run->wanted : run->wanted + run->wanted / 8 + SPARE_HITS;
}

static bool parse(struct run *run, enum request_verb verb, const struct slice *argv, size_t argc)
{
    struct slice *copies = search_alloc(&run->arena, argc, sizeof *copies);
    if (!copies) return false;
    for (size_t i = 0; i < argc; i++) {
        copies[i] = argv[i];
        if (!search_copy(&run->arena, &copies[i])) return false;
    }
    return request_parse(&run->request, verb, &run->index->schema,
                         (struct search_args){copies, copies + argc, &run->error}, &run->arena);
}

struct run *run_create(struct definition *index, enum request_verb verb, const struct slice *argv,
                       size_t argc, size_t memory_limit)
{
    struct run *run = calloc(1, sizeof *run);
    if (!run) return NULL;
    run->index = definition_retain(index);
    run->arena.limit = memory_limit;
    run->matcher.arena = run->hits.arena = &run->arena;
    if (parse(run, verb, argv, argc))
        choose_order(run);
    else
        run_give_up(run);
    return run;
}

void run_destroy(struct run *run)
{
    if (!run) return;
    hits_free(&run->hits);
    matcher_free(&run->matcher);
    buffer_free(&run->values);
    search_arena_free(&run->arena);
    definition_release(run->index);
    free(run);
}

/* ---- the last stages ---- */

static void sort_some(struct run *run, int64_t *work)
{
    const struct search_request *request = &run->request;
    if (!hits_sort_some(&run->hits, work)) return;
    hits_keep(&run->hits, run->wanted);
    if (request->query.knn) run->totals.matches = run->hits.count;
    if (!run->is_part && request->verb == VERB_SEARCH && run->hits.order == BY_DISTANCE &&
        request->copied.count)
        hits_reorder(&run->hits, request->is_descending ? BY_VALUE_DESCENDING : BY_VALUE);
    else
        run->stage = request->verb == VERB_AGGREGATE && !run->is_part ? RUN_FEED : RUN_DONE;
}

static bool feed(struct run *run, const struct hit *hit)
{
    const size_t count = run->request.copied.count;
    struct buffer *row = &run->values;
    struct slice rest = hit->values;
    struct search_value value;
    buffer_clear(row);
    for (size_t i = 0; i < count; i++) {
        hit_read_value(&rest, &value);
        buffer_append(row, &value, sizeof value);
    }
    size_t strings = 0;
    for (; hit_read_value(&rest, &value) && value.kind == SEARCH_STRING; strings++)
        buffer_append(row, &value.string, sizeof value.string);
    if (row->failed || !buffer_room(row, 1)) return false;
    const struct search_value *values = (const struct search_value *)(const void *)row->begin;
    return pipeline_add_row(run->request.pipeline, values,
                            (const struct slice *)(const void *)(values + count), strings / 2);
}

static void feed_some(struct run *run, int64_t *work)
{
    for (; run->fed < run->hits.count; run->fed++, *work -= FEED_WORK)
        if (*work <= 0 || (!feed(run, run->hits.items[run->fed]) && !run_give_up(run))) return;
    /* These are not counted, and a cursor may keep the run for long. */
    buffer_free(&run->values);
    matcher_free(&run->matcher);
    run->stage = RUN_PIPELINE;
}

static void run_pipeline(struct run *run, int64_t *work)
{
    const enum pipeline_result result = pipeline_run_some(run->request.pipeline, work, &run->error);
    if (result == PIPELINE_DONE) run->stage = RUN_DONE;
    if (result == PIPELINE_FAILED) run_give_up(run);
}

void run_finish_some(struct run *run, int64_t *work)
{
    while (*work > 0) {
        switch (run->stage) {
        case RUN_MERGE: exchange_merge_some(run, work); break;
        case RUN_SORT: sort_some(run, work); break;
        case RUN_FEED: feed_some(run, work); break;
        case RUN_PIPELINE: run_pipeline(run, work); break;
        default: return;
        }
    }
}
