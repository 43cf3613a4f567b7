/* For tests of collection types: copies a value by its <type>_copy_some in steps of random length. */
#ifndef WEFT_TEST_COPY_STEPS_H
#define WEFT_TEST_COPY_STEPS_H

#include "base/prng.h"
#include "types/value.h"

typedef int copy_some(const struct value *from, struct value *copy, uint32_t *cursor, uint32_t *work);

/* What there is after a failure is given back by `free`. */
static inline int copy_in_steps(copy_some *some, void (*free)(struct value *value), const struct value *from,
                                struct value *copy, struct prng *prng)
{
    uint32_t cursor = 0, most = prng_below(prng, 2) ? 20 : 5000;
    int result;
    do {
        uint32_t work = 1 + (uint32_t)prng_below(prng, most);
        result = some(from, copy, &cursor, &work);
    } while (result == VALUE_MORE);
    if (result != VALUE_OK) free(copy);
    return result;
}

#endif
