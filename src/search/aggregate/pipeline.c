/* See pipeline.h. Each step finishes all rows before the next begins. Rows never move: FILTER, SORTBY and
 * LIMIT change only a list of their numbers. */
#include "search/aggregate/pipeline.h"

#include "search/aggregate/steps.h"

struct pipeline *pipeline_create(struct search_arena *arena, const struct pipeline_setup *setup)
{
    struct search_error error = {""};
    struct pipeline *pipeline = search_alloc(arena, 1, sizeof *pipeline);
    if (!pipeline ||
        !parameters_init(&pipeline->parameters, setup->parameters, setup->parameter_count, arena))
        return NULL;
    pipeline->loaded = (struct columns){.arena = arena, .schema = setup->schema};
    pipeline->columns = &pipeline->loaded;
    pipeline->order = pipeline->spare = pages_of(sizeof(uint32_t));
    pipeline->run.arena = arena;
    pipeline->evaluator.run = &pipeline->run;
    for (size_t i = 0; i < setup->given_count; i++)
        if (!columns_load(&pipeline->loaded, setup->given[i], setup->given[i], &error)) return NULL;
    return pipeline;
}

struct pipeline_inputs pipeline_inputs(const struct pipeline *pipeline)
{
    const struct columns *loaded = &pipeline->loaded;
    return (struct pipeline_inputs){loaded->input_names, loaded->input_count, loaded->wants_all};
}

bool pipeline_add_row(struct pipeline *pipeline, const struct search_value *values, const struct slice *pairs,
                      size_t pair_count)
{
    const struct columns *loaded = &pipeline->loaded;
    struct search_arena *arena = pipeline->run.arena;
    DCHECK(pipeline->step == 0 && pipeline->position == 0);
    if (!pipeline->table.page_count)
        pipeline->table = pages_of(loaded->slot_count * sizeof(struct table_cell));
    struct table_cell *row = pages_push(&pipeline->table, arena);
    if (!row) return false;
    for (uint32_t i = 0; i < loaded->input_count; i++) row[loaded->input_slots[i]] = table_pack(values[i]);
    /* A GROUPBY drops the documents before anything shows them. */
    if (pipeline->columns->wants_all && pair_count) {
        struct slice *copy = search_alloc(arena, pair_count, 2 * sizeof *pairs);
        if (!copy) return false;
        memcpy(copy, pairs, pair_count * 2 * sizeof *pairs);
        row[loaded->pairs_slot] = (struct table_cell){.pointer = copy, .len = (uint32_t)pair_count};
    }
    return order_push(&pipeline->order, arena, pipeline->table.count - 1);
}

static bool evaluate_some(struct pipeline *pipeline, const struct pipeline_step *step)
{
    for (; pipeline->position < pipeline->order.count; pipeline->position++, pipeline->run.work--) {
        if (!run_may_continue(&pipeline->run)) return false;
        const uint32_t number = *order_at(&pipeline->order, pipeline->position);
        struct table_cell *row = pages_at(&pipeline->table, number);
        if (step->kind == STEP_APPLY)
            row[step->slot] = table_pack(expression_compute(step->expression, row, &pipeline->evaluator));
        else if (expression_holds(step->expression, row, &pipeline->evaluator))
            *order_at(&pipeline->order, pipeline->kept++) = number;
    }
    if (step->kind == STEP_FILTER) pipeline->order.count = pipeline->kept;
    return !pipeline->run.has_failed;
}

static bool cut_some(struct pipeline *pipeline, const struct pipeline_step *step)
{
    struct pages *order = &pipeline->order;
    const uint64_t rest = order->count > step->offset ? order->count - step->offset : 0;
    const uint32_t count = (uint32_t)(rest < step->count ? rest : step->count);
    for (; step->offset && pipeline->kept < count; pipeline->kept++, pipeline->run.work--) {
        if (!run_may_continue(&pipeline->run)) return false;
        *order_at(order, pipeline->kept) = *order_at(order, (uint32_t)step->offset + pipeline->kept);
    }
    pipeline->total = order->count;
    order->count = count;
    return true;
}

static bool run_step_some(struct pipeline *pipeline, struct pipeline_step *step)
{
    switch (step->kind) {
    case STEP_GROUPBY:
        return grouping_run_some(step->grouping, &pipeline->table, &pipeline->order, &pipeline->run);
    case STEP_SORTBY:
        return sort_some(&step->sort, &pipeline->table, &pipeline->order, &pipeline->spare, &pipeline->run) &&
               cut_some(pipeline, step);
    case STEP_LIMIT: return cut_some(pipeline, step);
    default: return evaluate_some(pipeline, step);
    }
}

enum pipeline_result pipeline_run_some(struct pipeline *pipeline, int64_t *work, struct search_error *error)
{
    CHECK(!pipeline->run.has_failed);
    pipeline->run.work = *work;
    pipeline->run.error = error;
    while (pipeline->step < pipeline->step_count &&
           run_step_some(pipeline, &pipeline->steps[pipeline->step])) {
        pipeline->step++;
        pipeline->position = pipeline->kept = 0;
    }
    *work = pipeline->run.work;
    if (pipeline->run.has_failed) return PIPELINE_FAILED;
    return pipeline->step < pipeline->step_count ? PIPELINE_MORE : PIPELINE_DONE;
}

size_t pipeline_row_count(const struct pipeline *pipeline)
{
    CHECK(pipeline->step == pipeline->step_count);
    return pipeline->order.count;
}

uint64_t pipeline_total(const struct pipeline *pipeline)
{
    const size_t count = pipeline_row_count(pipeline);
    if (!pipeline->step_count) return count;
    const enum pipeline_step_kind last = pipeline->steps[pipeline->step_count - 1].kind;
    return last == STEP_SORTBY || last == STEP_LIMIT ? pipeline->total : count;
}

static bool is_shown(const struct column *column, const struct table_cell *row)
{
    return column->shows_null || row[column->slot].kind != SEARCH_NULL;
}

/* Leaves out the names that a column has shown. Returns the number of pairs that it has written. */
static size_t reply_document(const struct columns *columns, const struct table_cell *row, struct reply *reply)
{
    const struct slice *pair = row[columns->pairs_slot].pointer;
    size_t count = 0;
    for (uint32_t i = 0; i < row[columns->pairs_slot].len; i++, pair += 2) {
        const struct column *column = columns_find(columns, pair[0]);
        if (column && is_shown(column, row)) continue;
        reply_bulk_slice(reply, pair[0]);
        reply_bulk_slice(reply, pair[1]);
        count++;
    }
    return count;
}

void pipeline_reply_row(const struct pipeline *pipeline, size_t index, struct reply *reply)
{
    CHECK(index < pipeline_row_count(pipeline));
    const struct columns *columns = pipeline->columns;
    const struct table_cell *row = pages_at(&pipeline->table, *order_at(&pipeline->order, (uint32_t)index));
    const size_t mark = reply_defer(reply, columns->count);
    size_t count = 0;
    for (uint32_t i = 0; i < columns->count; i++) {
        const struct column *column = &columns->items[i];
        if (!is_shown(column, row)) continue;
        const struct search_value value = table_unpack(row[column->slot]);
        reply_bulk_slice(reply, column->name);
        search_value_reply(reply, &value);
        count++;
    }
    if (columns->wants_all) count += reply_document(columns, row, reply);
    reply_close_map(reply, mark, count);
}
