/* The names that a step can use, and the slots of a row that they stand for. A slot is written only once: a
 * step that redefines a name gets a new slot for it. Each GROUPBY begins a new set of columns. */
#ifndef WEFT_SEARCH_AGGREGATE_COLUMNS_H
#define WEFT_SEARCH_AGGREGATE_COLUMNS_H

#include "search/aggregate/pipeline.h"
#include "search/base/arena.h"

#define COLUMNS_MAX 1024U

struct column {
    struct slice name;
    uint32_t slot;
    bool shows_null;
    bool ignores_case; /* in sorting */
};

struct columns {
    struct search_arena *arena;
    const struct schema *schema; /* NULL after a GROUPBY, whose rows are not documents */
    struct column *items;
    struct slice *input_names;
    uint32_t *input_slots;
    uint32_t count, input_count, slot_count;
    bool wants_all;
    uint32_t pairs_slot; /* with `wants_all`; its cell points to the document's names and values */
};

struct slice columns_strip(struct slice name); /* without its `@` */
const struct column *columns_find(const struct columns *columns, struct slice name);
bool columns_add_slot(struct columns *columns, uint32_t *slot, struct search_error *error);
/* Gives the column a new slot, and its name. */
bool columns_define(struct columns *columns, struct column *column, struct search_error *error);
bool columns_load(struct columns *columns, struct slice source, struct slice name,
                  struct search_error *error);
/* Loads a field of the schema at its first use. False: see `error`, which is left empty for an unknown name,
 * because each step has its own words for that. */
bool columns_use(struct columns *columns, struct slice name, struct column *out, struct search_error *error);

#endif
