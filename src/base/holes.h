/* The free stretches of a slab's mixed pages, in lists by size, so that a good fit is found in constant time.
 *
 * Places and sizes count units of 8 bytes from `base`, as the slab's handles do. A hole holds its own links,
 * so one of less than HOLE_MIN_UNITS is in no list. The slab joins neighbours. Zeroed, there are no holes.
 *
 * Tests: test/unit/base/slab_test.c. */
#ifndef WEFT_BASE_HOLES_H
#define WEFT_BASE_HOLES_H

#include <stdint.h>

#define HOLE_MIN_UNITS 2U
#define HOLE_MAX_UNITS 8191U
#define HOLE_BINS      88U

struct holes {
    uint64_t is_filled[2]; /* by bin */
    uint32_t first[HOLE_BINS];
};

void holes_add(struct holes *holes, uint8_t *base, uint32_t at, uint32_t units);
uint32_t holes_remove(struct holes *holes, uint8_t *base, uint32_t at); /* returns its size */
/* A small hole with room for `units` at a multiple of `align`, which is a power of two. 0: it has found
 * none. */
uint32_t holes_find(const struct holes *holes, uint8_t *base, uint32_t units, uint32_t align);

#endif
