/* A hash table of the distinct rows of a table. It uses linear hashing: each insertion splits one bucket, so
 * it never pauses to grow. Its entries are `struct pages`, in the order of their insertion. */
#ifndef WEFT_SEARCH_AGGREGATE_DISTINCT_H
#define WEFT_SEARCH_AGGREGATE_DISTINCT_H

#include "search/aggregate/run.h"

struct distinct_entry {
    uint32_t hash;
    uint32_t next, bucket; /* entry numbers plus 1; the nth entry also holds the head of the nth bucket */
    uint32_t user;         /* the caller's; 0 at first */
};

/* Entry n stands for row n of `table`. Finds the row that begins with `keys`, or else adds one, whose other
 * cells are null. NULL: no memory. */
struct distinct_entry *distinct_add(struct pages *entries, struct pages *table, const struct table_cell *keys,
                                    size_t key_count, struct aggregate_run *run);

#endif
