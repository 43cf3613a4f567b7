/* Random choices. */
#ifndef WEFT_SIM_PLAN_DRAW_H
#define WEFT_SIM_PLAN_DRAW_H

#include "base/prng.h"

static inline int draw_between(struct prng *prng, int least, int most)
{
    return least + (int)prng_below(prng, (uint64_t)most - (uint64_t)least + 1);
}

static inline bool draw_one_in(struct prng *prng, int count)
{
    return prng_below(prng, (uint64_t)count) == 0;
}

/* From 1 to `most`; short lengths are as likely as long ones. */
static inline int draw_length(struct prng *prng, int most)
{
    while (most > 4 && !draw_one_in(prng, 3)) most /= 2;
    return draw_between(prng, 1, most);
}

#endif
