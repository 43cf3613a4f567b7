/* Parses the steps of a pipeline. */
#include "search/aggregate/steps.h"

#define STEPS_MAX     128U
#define SORT_KEYS_MAX 32U
#define SORTED_ROWS   10U /* by default */

static const char *const step_names[] = {"LOAD", "APPLY", "FILTER", "GROUPBY", "SORTBY", "LIMIT", NULL};

static bool skip_word(struct search_args *args)
{
    struct slice word;
    return args_text(args, "", &word);
}

static bool skip_list(struct search_args *args)
{
    struct search_args list;
    return args_list(args, "", &list);
}

static bool skip_option(struct search_args *args, const char *option)
{
    return !args_take(args, option) || skip_word(args);
}

static bool skip_grouping(struct search_args *args)
{
    if (!skip_list(args)) return false;
    while (args_take(args, "REDUCE"))
        if (!skip_word(args) || !skip_list(args) || !skip_option(args, "AS")) return false;
    return true;
}

static bool skip_arguments(struct search_args *args, enum pipeline_step_kind kind)
{
    switch (kind) {
    case STEP_LOAD: return args_take(args, "*") || skip_list(args);
    case STEP_APPLY: return skip_word(args) && skip_option(args, "AS");
    case STEP_FILTER: return skip_word(args);
    case STEP_GROUPBY: return skip_grouping(args);
    case STEP_SORTBY: return skip_list(args) && skip_option(args, "MAX");
    default: skip_word(args); return skip_word(args);
    }
}

bool pipeline_skip_step(struct search_args *args)
{
    struct search_error ignored = {""};
    struct search_args rest = {args->at, args->end, &ignored};
    const int kind = args_take_any(&rest, step_names);
    if (kind < 0) return false;
    args->at = skip_arguments(&rest, kind) ? rest.at : rest.end;
    return true;
}

static bool parse_load(struct columns *columns, struct search_args *args)
{
    struct search_args list;
    if (!columns->schema)
        return search_fail(args->error, "LOAD cannot be applied after projectors or reducers");
    if (args_take(args, "*")) {
        columns->wants_all =
            columns->wants_all || columns_add_slot(columns, &columns->pairs_slot, args->error);
        return columns->wants_all;
    }
    if (!args_list(args, "LOAD", &list)) return false;
    if (list.end - list.at > 3 * (ptrdiff_t)COLUMNS_MAX)
        return search_fail(args->error, "Too many properties: the limit is %u", COLUMNS_MAX);
    while (args_remain(&list)) {
        const struct slice source = columns_strip(*list.at++);
        struct slice name = source;
        if (args_take(&list, "AS") && !args_text(&list, "AS", &name)) return false;
        if (!columns_load(columns, source, name, args->error)) return false;
    }
    return true;
}

static bool parse_expression(struct pipeline *pipeline, struct pipeline_step *step, struct search_args *args)
{
    struct column column = {.shows_null = true};
    if (!args_text(args, step_names[step->kind], &column.name)) return false;
    step->expression = expression_parse(column.name, pipeline->columns, &pipeline->parameters, args->error);
    if (!step->expression || step->kind == STEP_FILTER) return step->expression != NULL;
    if (args_take(args, "AS") && !args_text(args, "AS", &column.name)) return false;
    if (!columns_define(pipeline->columns, &column, args->error)) return false;
    step->slot = column.slot;
    return true;
}

static bool parse_sort_key(struct columns *columns, struct search_args *list, struct sort_key *key)
{
    const struct slice word = *list->at++, name = columns_strip(word);
    struct column column;
    if (!columns_use(columns, name, &column, list->error)) {
        if (name.len == word.len)
            return search_fail(list->error, "MISSING ASC or DESC after sort field (%.*s)",
                               SEARCH_SHOWN(name));
        return search_fail(list->error, "Property `%.*s` not loaded nor in schema", SEARCH_SHOWN(name));
    }
    *key = (struct sort_key){column.slot, !args_take(list, "ASC") && args_take(list, "DESC"),
                             column.ignores_case};
    return true;
}

/* The last step of this kind since the last GROUPBY; or NULL. */
static struct pipeline_step *find_recent(const struct pipeline *pipeline, enum pipeline_step_kind kind)
{
    for (uint32_t i = pipeline->step_count; i-- > 0 && pipeline->steps[i].kind != STEP_GROUPBY;)
        if (pipeline->steps[i].kind == kind) return &pipeline->steps[i];
    return NULL;
}

static bool is_last(const struct pipeline *pipeline, const struct pipeline_step *step)
{
    return step + 1 == pipeline->steps + pipeline->step_count;
}

/* Redis makes one step of a SORTBY and a LIMIT, in either order. So a sort takes over a LIMIT just before it,
 * unless that belongs to an earlier sort. */
static void choose_sorted_rows(struct pipeline *pipeline, struct pipeline_step *step, uint64_t max)
{
    const struct pipeline_step *limit = find_recent(pipeline, STEP_LIMIT);
    step->count = limit ? UINT64_MAX : SORTED_ROWS;
    if (limit && is_last(pipeline, limit) && !find_recent(pipeline, STEP_SORTBY)) {
        step->offset = limit->offset;
        step->count = limit->count;
        pipeline->step_count--;
    }
    if (max) step->count = max;
}

static bool parse_sort(struct pipeline *pipeline, struct pipeline_step *step, struct search_args *args)
{
    struct columns *columns = pipeline->columns;
    struct search_args list;
    struct sort_key *keys = search_alloc(columns->arena, SORT_KEYS_MAX, sizeof *keys);
    size_t count = 0;
    int64_t max = 0;
    if (!keys) return search_lack_memory(args->error);
    if (!args_list(args, "SORTBY", &list)) return false;
    while (args_remain(&list)) {
        if (count == SORT_KEYS_MAX)
            return search_fail(args->error, "Too many SORTBY properties: the limit is %u", SORT_KEYS_MAX);
        if (!parse_sort_key(columns, &list, &keys[count++])) return false;
    }
    if (args_take(args, "MAX") && !args_integer(args, "MAX", 0, INT64_MAX, &max)) return false;
    choose_sorted_rows(pipeline, step, (uint64_t)max);
    step->sort = sort_begin(keys, count, step->offset + step->count);
    return true;
}

static bool parse_limit(struct pipeline *pipeline, struct pipeline_step *step, struct search_args *args)
{
    int64_t offset, count;
    if (!args_integer(args, "LIMIT", 0, INT64_MAX, &offset) ||
        !args_integer(args, "LIMIT", 0, INT64_MAX, &count))
        return false;
    step->offset = (uint64_t)offset;
    step->count = (uint64_t)count;
    /* It replaces a sort's MAX or default. A sort just before it need not order the rows that it drops. */
    struct pipeline_step *sort = find_recent(pipeline, STEP_SORTBY);
    const struct pipeline_step *earlier = find_recent(pipeline, STEP_LIMIT);
    if (!sort || (earlier && earlier > sort)) return true;
    sort->offset = 0;
    sort->count = UINT64_MAX;
    sort->sort.wanted = is_last(pipeline, sort) ? step->offset + step->count : UINT64_MAX;
    return true;
}

static bool parse_arguments(struct pipeline *pipeline, struct pipeline_step *step, struct search_args *args)
{
    switch (step->kind) {
    case STEP_GROUPBY:
        step->grouping = grouping_parse(args, &pipeline->columns);
        return step->grouping != NULL;
    case STEP_SORTBY: return parse_sort(pipeline, step, args);
    case STEP_LIMIT: return parse_limit(pipeline, step, args);
    default: return parse_expression(pipeline, step, args);
    }
}

bool pipeline_parse_step(struct pipeline *pipeline, struct search_args *args)
{
    const int kind = args_take_any(args, step_names);
    CHECK(kind >= 0 && pipeline->table.count == 0);
    if (++pipeline->parsed_count > STEPS_MAX)
        return search_fail(args->error, "Too many steps: the limit is %u", STEPS_MAX);
    if (kind == STEP_LOAD) return parse_load(pipeline->columns, args);
    struct pipeline_step step = {.kind = kind};
    if (!parse_arguments(pipeline, &step, args)) return false;
    if (!search_grow(pipeline->run.arena, (void *)&pipeline->steps, pipeline->step_count, sizeof step))
        return search_lack_memory(args->error);
    pipeline->steps[pipeline->step_count++] = step;
    return true;
}
