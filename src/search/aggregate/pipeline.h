/* The steps of FT.AGGREGATE: LOAD, APPLY, FILTER, GROUPBY with REDUCE, SORTBY and LIMIT. They work on rows
 * that have been copied from the documents, so they need no lock, and run in slices.
 *
 *     create ─▶ parse_step ... ─▶ inputs ─▶ add_row ... ─▶ run_some ... ─▶ reply_row ...
 *
 * All its memory is in its arena. Pure. Tests: test/unit/search/search_pipeline_test.c. */
#ifndef WEFT_SEARCH_AGGREGATE_PIPELINE_H
#define WEFT_SEARCH_AGGREGATE_PIPELINE_H

#include "search/base/value.h"
#include "search/schema/schema.h"

struct pipeline;

struct pipeline_setup {
    const struct schema *schema; /* a step may use its fields without a LOAD */
    /* Columns that every row has and shows from the start: distances, and __score. */
    const struct slice *given;
    size_t given_count;
    const struct slice *parameters; /* names and values in turn, for $name in expressions */
    size_t parameter_count;         /* of pairs */
};

/* It points into the setup's data, and into the arguments of its steps. NULL: no memory. */
struct pipeline *pipeline_create(struct search_arena *arena, const struct pipeline_setup *setup);

/* Moves past one step, or to the end if that is malformed. It sets no error. False: no step begins here. */
bool pipeline_skip_step(struct search_args *args);
/* Where pipeline_skip_step() would return true. False: see args->error. */
bool pipeline_parse_step(struct pipeline *pipeline, struct search_args *args);

/* What it needs of each document. A name is one of `given`, __key, a field of the schema, or else a hash's
 * field or a JSON path; it has no `@`. A NUMERIC field, a distance and the score come as numbers. */
struct pipeline_inputs {
    const struct slice *names;
    size_t count;
    bool wants_all; /* LOAD * */
};
struct pipeline_inputs pipeline_inputs(const struct pipeline *pipeline);

/* `values` has one for each input. With `wants_all`, `pairs` has the names and values of the whole document
 * in turn. Their bytes must outlast the pipeline. False: no memory. */
bool pipeline_add_row(struct pipeline *pipeline, const struct search_value *values, const struct slice *pairs,
                      size_t pair_count);

enum pipeline_result { PIPELINE_DONE, PIPELINE_MORE, PIPELINE_FAILED };
/* Subtracts its work from *work, in units of about 10 ns, and stops soon after that is used up. */
enum pipeline_result pipeline_run_some(struct pipeline *pipeline, int64_t *work, struct search_error *error);

/* After PIPELINE_DONE. */
size_t pipeline_row_count(const struct pipeline *pipeline);
uint64_t pipeline_total(const struct pipeline *pipeline); /* the first element of the reply */
void pipeline_reply_row(const struct pipeline *pipeline, size_t index, struct reply *reply); /* as a map */

#endif
