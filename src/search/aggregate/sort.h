/* A stable merge sort of row numbers, which can pause after any comparison. */
#ifndef WEFT_SEARCH_AGGREGATE_SORT_H
#define WEFT_SEARCH_AGGREGATE_SORT_H

#include "search/aggregate/run.h"

struct sort_key {
    uint32_t slot;
    bool is_descending, ignores_case;
};

struct row_sort {
    const struct sort_key *keys;
    size_t key_count;
    uint64_t wanted; /* only this many rows at the start of the order are valid afterwards */
    uint64_t width, start, left, right; /* it merges two runs of `width` at `start`, and has taken so many */
};

struct row_sort sort_begin(const struct sort_key *keys, size_t key_count, uint64_t wanted);
/* `spare` is another order, whose contents do not matter. The two may change places. */
bool sort_some(struct row_sort *sort, const struct pages *table, struct pages *order, struct pages *spare,
               struct aggregate_run *run);
/* Null comes last in both directions. */
int sort_compare(const struct sort_key *key, struct search_value a, struct search_value b);

#endif
