/* Arrays that grow without moving or copying their items, and tables of values that are made of them. */
#ifndef WEFT_SEARCH_AGGREGATE_TABLE_H
#define WEFT_SEARCH_AGGREGATE_TABLE_H

#include "search/base/arena.h"
#include "search/base/value.h"

/* Lowering `count` keeps the memory for later items. */
struct pages {
    char **pages;
    uint32_t page_count, count, item_size;
    uint8_t shift; /* a page has 1 << shift items */
};

struct pages pages_of(size_t item_size);
bool pages_reserve(struct pages *pages, struct search_arena *arena, size_t count);
void *pages_push(struct pages *pages, struct search_arena *arena); /* not zeroed. NULL: no memory */

static inline void *pages_at(const struct pages *pages, uint32_t index)
{
    DCHECK(index >> pages->shift < pages->page_count);
    return pages->pages[index >> pages->shift] +
           (size_t)(index & ((1U << pages->shift) - 1)) * pages->item_size;
}

/* An order is an array of row numbers. */
static inline uint32_t *order_at(const struct pages *order, uint32_t index)
{
    return pages_at(order, index);
}

bool order_push(struct pages *order, struct search_arena *arena, uint32_t row);

/* A value in 16 bytes instead of 24. A table's item is a row: an array of these, indexed by slot. */
struct table_cell {
    union {
        double number;
        const void *pointer;
    };
    uint32_t len;
    uint8_t kind;
};

struct table_cell table_pack(struct search_value value);
struct search_value table_unpack(struct table_cell cell);

static inline struct search_value table_get(const struct pages *table, uint32_t row, uint32_t slot)
{
    const struct table_cell *cells = pages_at(table, row);
    return table_unpack(cells[slot]);
}

static inline struct search_value value_null(void)
{
    return (struct search_value){.kind = SEARCH_NULL};
}

bool value_to_number(struct search_value value, double *number); /* a string must be a number as a whole */
int64_t value_work(struct search_value value);                   /* of reading all of it */
uint64_t value_hash(struct search_value value, uint64_t seed);   /* agrees with search_value_compare() */

#endif
