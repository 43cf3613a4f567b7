/* What the steps of a pipeline share while they run. */
#ifndef WEFT_SEARCH_AGGREGATE_RUN_H
#define WEFT_SEARCH_AGGREGATE_RUN_H

#include "search/aggregate/table.h"
#include "search/base/args.h"

/* A function that takes this and is named *_some returns true when it has finished. False means that the
 * work is used up, or that `has_failed` is set. */
struct aggregate_run {
    struct search_arena *arena;
    struct search_error *error;
    int64_t work;
    bool has_failed;
};

static inline bool run_may_continue(const struct aggregate_run *run)
{
    return run->work > 0 && !run->has_failed;
}

static inline bool run_lack_memory(struct aggregate_run *run)
{
    run->has_failed = true;
    search_lack_memory(run->error);
    return false;
}

#endif
