/* The values of PARAMS, which a query and an expression name as $name. Pure. */
#ifndef WEFT_SEARCH_BASE_PARAMETERS_H
#define WEFT_SEARCH_BASE_PARAMETERS_H

#include "search/base/arena.h"
#include "search/base/args.h"

struct search_parameters {
    const struct slice **names; /* sorted; each value follows its name */
    size_t count;
    size_t bytes_left; /* that look-ups may still return */
};

/* `pairs` has names and values in turn, and must outlast the parameters. False: no memory. */
bool parameters_init(struct search_parameters *parameters, const struct slice *pairs, size_t pair_count,
                     struct search_arena *arena);
/* Of several with this name, the last one counts. */
bool parameters_look_up(struct search_parameters *parameters, struct slice name, struct slice *value,
                        struct search_error *error);

#endif
