/* For model tests of the types: rounds with limits of nodes, chunks and segments that are drawn, so that a
 * few hundred elements make every kind of level (types/limits.h). The first round has them as shipped, the
 * second at their least; without -DWEFT_SIM there is only the first. `make sanitize` builds them that way.
 */
#ifndef WEFT_TEST_DRAWN_LIMITS_H
#define WEFT_TEST_DRAWN_LIMITS_H

#include <stdio.h>

#include "sim/verify/limits.h"

#ifdef WEFT_SIM
enum { LIMITS_ROUNDS = 6 };
#else
enum { LIMITS_ROUNDS = 1 };
#endif

/* Nothing may be stored when this is called. */
static inline void limits_round(unsigned round, uint64_t seed)
{
    struct type_limits limits;
    struct prng prng;
    char text[400];
    prng_seed(&prng, seed + round);
    type_limits_draw(&limits, &prng);
    if (round == 1) type_limits_least(&limits);
    type_limits_choose(round ? &limits : NULL);
    type_limits_describe(&limits, text, sizeof text);
    printf("limits of round %u: %s\n", round, round ? text : "as shipped");
    fflush(stdout);
}

#endif
