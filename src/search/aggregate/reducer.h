/* The reducers of GROUPBY. One reducer works on one group at a time, so a group needs no state of its own. */
#ifndef WEFT_SEARCH_AGGREGATE_REDUCER_H
#define WEFT_SEARCH_AGGREGATE_REDUCER_H

#include "search/aggregate/columns.h"
#include "search/aggregate/sort.h"

struct reducer {
    uint8_t kind;
    bool has_by;
    uint32_t source, target; /* slots before and after the GROUPBY */
    struct sort_key by;      /* FIRST_VALUE */
    double quantile;
};

/* Reads what follows REDUCE, and defines its column in `after`. */
bool reducer_parse(struct reducer *reducer, struct search_args *args, struct columns *before,
                   struct columns *after);

struct reduction {
    uint64_t count;
    size_t at; /* in the list that it is reading or writing */
    double number, squares;
    struct search_value first, first_by;
    struct search_value *list;
    struct row_sort sort;
    struct pages values, entries, order, spare; /* their memory is reused for each group */
};

void reduction_init(struct reduction *state);
void reduction_begin(struct reduction *state, const struct reducer *reducer);
bool reduction_add_some(struct reduction *state, const struct reducer *reducer, const struct table_cell *row,
                        struct aggregate_run *run);
bool reduction_finish_some(struct reduction *state, const struct reducer *reducer,
                           struct search_value *result, struct aggregate_run *run);

#endif
