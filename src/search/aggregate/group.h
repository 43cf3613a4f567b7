/* GROUPBY. It first links each row into its group, and then runs each reducer along each group. A row whose
 * key is a list joins one group for each item. */
#ifndef WEFT_SEARCH_AGGREGATE_GROUP_H
#define WEFT_SEARCH_AGGREGATE_GROUP_H

#include "search/aggregate/columns.h"
#include "search/aggregate/run.h"

struct grouping;

/* Reads what follows GROUPBY, and moves *columns on to those of its result. NULL: see args->error. */
struct grouping *grouping_parse(struct search_args *args, struct columns **columns);
/* When it has finished, the table and the order are those of the groups. */
bool grouping_run_some(struct grouping *grouping, struct pages *table, struct pages *order,
                       struct aggregate_run *run);

#endif
