/* See reducer.h. */
#include "search/aggregate/reducer.h"

#include <math.h>
#include <stdio.h>

#include "search/aggregate/distinct.h"

enum reducer_kind {
    REDUCE_COUNT,
    REDUCE_COUNT_DISTINCT,
    REDUCE_COUNT_DISTINCTISH,
    REDUCE_SUM,
    REDUCE_MIN,
    REDUCE_MAX,
    REDUCE_AVG,
    REDUCE_STDDEV,
    REDUCE_QUANTILE,
    REDUCE_TOLIST,
    REDUCE_FIRST_VALUE
};

static const char *const names[] = {
    "COUNT", "COUNT_DISTINCT", "COUNT_DISTINCTISH", "SUM",    "MIN",         "MAX",
    "AVG",   "STDDEV",         "QUANTILE",          "TOLIST", "FIRST_VALUE", NULL};

static bool parse_property(struct search_args *list, const char *option, struct columns *columns,
                           struct column *column)
{
    struct slice name;
    *column = (struct column){0};
    if (!args_text(list, option, &name)) return false;
    name = columns_strip(name);
    return columns_use(columns, name, column, list->error) ||
           search_fail(list->error, "Property `%.*s` not present in document or pipeline",
                       SEARCH_SHOWN(name));
}

static bool parse_quantile(struct reducer *reducer, struct search_args *list)
{
    int64_t resolution; /* unused, because the result is exact */
    if (!args_double(list, "QUANTILE", &reducer->quantile)) return false;
    if (reducer->quantile < 0 || reducer->quantile > 1)
        return search_fail(list->error, "Percentage must be between 0.0 and 1.0");
    return !args_remain(list) || args_integer(list, "QUANTILE", 1, INT32_MAX, &resolution);
}

static bool parse_arguments(struct reducer *reducer, struct search_args list, struct columns *columns)
{
    struct column column;
    if (reducer->kind == REDUCE_COUNT)
        return !args_remain(&list) || search_fail(list.error, "Count accepts 0 values only");
    if (!parse_property(&list, names[reducer->kind], columns, &column)) return false;
    reducer->source = column.slot;
    if (reducer->kind == REDUCE_QUANTILE && !parse_quantile(reducer, &list)) return false;
    if (reducer->kind == REDUCE_FIRST_VALUE && args_take(&list, "BY")) {
        if (!parse_property(&list, "BY", columns, &column)) return false;
        reducer->has_by = true;
        reducer->by = (struct sort_key){column.slot, !args_take(&list, "ASC") && args_take(&list, "DESC"),
                                        column.ignores_case};
    }
    return !args_remain(&list) || args_reject(&list);
}

static void append_lower(char *out, size_t *len, struct slice text)
{
    for (size_t i = 0; i < text.len; i++) out[(*len)++] = (char)lower_8((uint8_t)text.ptr[i]);
}

static bool generate_alias(const char *name, struct search_args list, struct search_arena *arena,
                           struct slice *alias)
{
    const struct slice prefix = SLICE("__generated_alias");
    size_t room = prefix.len + strlen(name), len = 0;
    for (const struct slice *word = list.at; word < list.end; word++) room += word->len + 1;
    char *out = search_alloc(arena, room, 1);
    if (!out) return search_lack_memory(list.error);
    append_lower(out, &len, prefix);
    append_lower(out, &len, (struct slice){name, strlen(name)});
    for (const struct slice *word = list.at; word < list.end; word++) {
        if (word > list.at) out[len++] = ',';
        append_lower(out, &len, columns_strip(*word));
    }
    *alias = (struct slice){out, len};
    return true;
}

static bool refuse_reducer(struct search_args *args)
{
    struct slice name;
    char feature[112];
    if (!args_text(args, "REDUCE", &name)) return false;
    snprintf(feature, sizeof feature, "the reducer `%.*s`", SEARCH_SHOWN(name));
    return search_refuse(args->error, feature);
}

bool reducer_parse(struct reducer *reducer, struct search_args *args, struct columns *before,
                   struct columns *after)
{
    const int kind = args_take_any(args, names);
    if (kind < 0) return refuse_reducer(args);
    struct search_args list;
    struct column column = {.name = SLICE(""), .shows_null = true};
    *reducer = (struct reducer){.kind = (uint8_t)kind};
    if (!args_list(args, names[kind], &list) || !parse_arguments(reducer, list, before)) return false;
    if (args_take(args, "AS") ? !args_text(args, "AS", &column.name)
                              : !generate_alias(names[kind], list, after->arena, &column.name))
        return false;
    if (columns_find(after, column.name))
        return search_fail(args->error, "Property `%.*s` specified more than once",
                           SEARCH_SHOWN(column.name));
    if (!columns_define(after, &column, args->error)) return false;
    reducer->target = column.slot;
    return true;
}

void reduction_init(struct reduction *state)
{
    state->values = pages_of(sizeof(struct table_cell));
    state->entries = pages_of(sizeof(struct distinct_entry));
    state->order = state->spare = pages_of(sizeof(uint32_t));
}

void reduction_begin(struct reduction *state, const struct reducer *reducer)
{
    static const struct sort_key ascending = {0};
    state->count = state->at = 0;
    state->number = reducer->kind == REDUCE_MIN ? INFINITY : reducer->kind == REDUCE_MAX ? -INFINITY : 0;
    state->squares = 0;
    state->list = NULL;
    state->sort = sort_begin(&ascending, 1, UINT64_MAX);
    state->values.count = state->entries.count = state->order.count = 0;
}

/* Welford's method, which keeps its precision when the mean is much larger than the deviation. */
static void add_to_deviation(struct reduction *state, double number)
{
    const double distance = number - state->number;
    state->number += distance / (double)state->count;
    const double square = distance * (number - state->number);
    state->squares += square;
}

static bool keep_number(struct reduction *state, double number, struct search_arena *arena)
{
    struct table_cell *cell = pages_push(&state->values, arena);
    if (!cell) return false;
    *cell = table_pack(value_of_number(number));
    return order_push(&state->order, arena, state->values.count - 1);
}

/* False: no memory. */
static bool add_value(struct reduction *state, enum reducer_kind kind, struct search_value value,
                      struct aggregate_run *run)
{
    double number;
    run->work -= value_work(value);
    if (kind == REDUCE_COUNT_DISTINCT || kind == REDUCE_COUNT_DISTINCTISH || kind == REDUCE_TOLIST) {
        const struct table_cell cell = table_pack(value);
        return value.kind == SEARCH_NULL || distinct_add(&state->entries, &state->values, &cell, 1, run);
    }
    if (!value_to_number(value, &number)) return true;
    state->count++;
    switch (kind) {
    case REDUCE_MIN: state->number = number < state->number ? number : state->number; break;
    case REDUCE_MAX: state->number = number > state->number ? number : state->number; break;
    case REDUCE_STDDEV: add_to_deviation(state, number); break;
    case REDUCE_QUANTILE: return keep_number(state, number, run->arena);
    default: state->number += number;
    }
    return true;
}

static void add_candidate(struct reduction *state, const struct reducer *reducer,
                          const struct table_cell *row, struct aggregate_run *run)
{
    const struct search_value by = reducer->has_by ? table_unpack(row[reducer->by.slot]) : value_null();
    run->work -= value_work(by);
    if (state->count++ && sort_compare(&reducer->by, by, state->first_by) >= 0) return;
    state->first = table_unpack(row[reducer->source]);
    state->first_by = by;
}

bool reduction_add_some(struct reduction *state, const struct reducer *reducer, const struct table_cell *row,
                        struct aggregate_run *run)
{
    const enum reducer_kind kind = reducer->kind;
    if (kind == REDUCE_COUNT) state->number++;
    if (kind == REDUCE_FIRST_VALUE) add_candidate(state, reducer, row, run);
    if (kind == REDUCE_COUNT || kind == REDUCE_FIRST_VALUE) return true;
    const struct search_value value = table_unpack(row[reducer->source]);
    const bool reads_items = kind == REDUCE_TOLIST || kind == REDUCE_STDDEV || kind == REDUCE_QUANTILE;
    if (value.kind != SEARCH_LIST || !reads_items)
        return add_value(state, kind, value, run) || run_lack_memory(run);
    for (; state->at < value.list.count; state->at++) {
        if (!run_may_continue(run)) return false;
        if (!add_value(state, kind, value.list.items[state->at], run)) return run_lack_memory(run);
    }
    state->at = 0;
    return true;
}

static bool finish_list_some(struct reduction *state, struct search_value *result, struct aggregate_run *run)
{
    const uint32_t count = state->values.count;
    if (!state->list) {
        state->list = search_alloc(run->arena, count, sizeof *state->list);
        if (!state->list) return run_lack_memory(run);
        run->work -= count;
    }
    for (; state->at < count; state->at++, run->work--) {
        if (!run_may_continue(run)) return false;
        state->list[state->at] = table_get(&state->values, (uint32_t)state->at, 0);
    }
    *result = (struct search_value){.kind = SEARCH_LIST, .list = {state->list, count}};
    return true;
}

static bool finish_quantile_some(struct reduction *state, double quantile, struct search_value *result,
                                 struct aggregate_run *run)
{
    const uint32_t rank = (uint32_t)fmax(ceil(quantile * (double)state->count), 1);
    state->sort.wanted = rank;
    if (!sort_some(&state->sort, &state->values, &state->order, &state->spare, run)) return false;
    *result = state->count ? table_get(&state->values, *order_at(&state->order, rank - 1), 0)
                           : value_of_number(NAN);
    return true;
}

bool reduction_finish_some(struct reduction *state, const struct reducer *reducer,
                           struct search_value *result, struct aggregate_run *run)
{
    const double count = (double)state->count;
    switch (reducer->kind) {
    case REDUCE_TOLIST: return finish_list_some(state, result, run);
    case REDUCE_QUANTILE: return finish_quantile_some(state, reducer->quantile, result, run);
    case REDUCE_FIRST_VALUE: *result = state->first; break;
    case REDUCE_COUNT_DISTINCT:
    case REDUCE_COUNT_DISTINCTISH: *result = value_of_number(state->values.count); break;
    case REDUCE_AVG: *result = value_of_number(count > 0 ? state->number / count : NAN); break;
    case REDUCE_STDDEV: *result = value_of_number(count > 1 ? sqrt(state->squares / (count - 1)) : 0); break;
    default: *result = value_of_number(state->number);
    }
    return true;
}
