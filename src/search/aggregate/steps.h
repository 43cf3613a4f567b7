/* The inside of a pipeline: steps.c parses it, and pipeline.c runs it. */
#ifndef WEFT_SEARCH_AGGREGATE_STEPS_H
#define WEFT_SEARCH_AGGREGATE_STEPS_H

#include "search/aggregate/expression.h"
#include "search/aggregate/group.h"
#include "search/aggregate/sort.h"

/* LOAD only adds inputs, so no step has that kind. */
enum pipeline_step_kind { STEP_LOAD, STEP_APPLY, STEP_FILTER, STEP_GROUPBY, STEP_SORTBY, STEP_LIMIT };

struct pipeline_step {
    enum pipeline_step_kind kind;
    uint32_t slot;                       /* APPLY */
    const struct expression *expression; /* APPLY, FILTER */
    struct grouping *grouping;
    struct row_sort sort;
    uint64_t offset, count; /* the rows that LIMIT or SORTBY keeps */
};

struct pipeline {
    struct search_parameters parameters;
    struct columns loaded;   /* before the first GROUPBY */
    struct columns *columns; /* after the last step */
    struct pipeline_step *steps;
    uint32_t step_count, parsed_count;

    struct pages table;
    struct pages order, spare; /* the rows of the table that remain */
    uint32_t step, position, kept;
    uint64_t total;
    struct aggregate_run run;
    struct evaluator evaluator;
};

#endif
