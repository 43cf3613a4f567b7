/* How often a randomized test repeats. `make test-long` sets WEFT_LONG. */
#ifndef WEFT_TEST_RUNS_H
#define WEFT_TEST_RUNS_H

#include <stdlib.h>

/* All of `long_runs` with WEFT_LONG, and otherwise a quarter. */
static inline int test_runs(int long_runs)
{
    return getenv("WEFT_LONG") ? long_runs : (long_runs + 3) / 4;
}

#endif
