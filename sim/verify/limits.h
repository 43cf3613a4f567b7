/* Draws the limits of types/limits.h, for the simulator and unit tests. */
#ifndef WEFT_SIM_VERIFY_LIMITS_H
#define WEFT_SIM_VERIFY_LIMITS_H

#include <stddef.h>

#include "base/prng.h"
#include "types/limits.h"

/* Draws limits that go together: all as shipped, all at their least, or each on its own. */
void type_limits_draw(struct type_limits *limits, struct prng *prng);
void type_limits_least(struct type_limits *limits);
/* "name value name value ...", those that are not as shipped. */
void type_limits_describe(const struct type_limits *limits, char *text, size_t size);

#endif
