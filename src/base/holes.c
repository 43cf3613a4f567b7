/* See holes.h. */
#include "base/holes.h"

#include <stddef.h>

#include "base/check.h"

#define BIN_BITS 3U /* each power of two has eight bins */
#define TRIES    4U /* in a bin whose holes may be too small */

/* Holes stay poisoned, so that AddressSanitizer sees every use after a free. */
#define READS_HOLES __attribute__((no_sanitize("address")))

struct hole {
    uint32_t next, prev; /* 0: none */
    uint32_t units;
};

static struct hole *hole_at(uint8_t *base, uint32_t at)
{
    return (struct hole *)(void *)(base + (size_t)at * 8);
}

static unsigned bin_of(uint32_t units)
{
    if (units < 1U << BIN_BITS) return units;
    const unsigned shift = 31U - (unsigned)__builtin_clz(units) - BIN_BITS;
    return (shift << BIN_BITS) + (units >> shift);
}

static unsigned next_filled(const struct holes *holes, unsigned bin)
{
    for (; bin < HOLE_BINS; bin = (bin | 63) + 1) {
        const uint64_t filled = holes->is_filled[bin / 64] >> bin % 64;
        if (filled) return bin + (unsigned)__builtin_ctzll(filled);
    }
    return HOLE_BINS;
}

READS_HOLES void holes_add(struct holes *holes, uint8_t *base, uint32_t at, uint32_t units)
{
    DCHECK(at && units <= HOLE_MAX_UNITS);
    if (units < HOLE_MIN_UNITS) return;
    const unsigned bin = bin_of(units);
    struct hole *hole = hole_at(base, at);
    hole->next = holes->first[bin];
    hole->prev = 0;
    hole->units = units;
    if (hole->next) hole_at(base, hole->next)->prev = at;
    holes->first[bin] = at;
    holes->is_filled[bin / 64] |= UINT64_C(1) << bin % 64;
}

READS_HOLES uint32_t holes_remove(struct holes *holes, uint8_t *base, uint32_t at)
{
    const struct hole *hole = hole_at(base, at);
    CHECK(hole->units >= HOLE_MIN_UNITS &&
          hole->units <= HOLE_MAX_UNITS); /* else it was written after its free */
    const unsigned bin = bin_of(hole->units);
    if (hole->next) hole_at(base, hole->next)->prev = hole->prev;
    if (hole->prev)
        hole_at(base, hole->prev)->next = hole->next;
    else
        holes->first[bin] = hole->next;
    if (!holes->first[bin]) holes->is_filled[bin / 64] &= ~(UINT64_C(1) << bin % 64);
    return hole->units;
}

READS_HOLES uint32_t holes_find(const struct holes *holes, uint8_t *base, uint32_t units, uint32_t align)
{
    for (unsigned bin = next_filled(holes, bin_of(units)); bin < HOLE_BINS;
         bin = next_filled(holes, bin + 1)) {
        uint32_t at = holes->first[bin];
        for (unsigned tries = 0; at && tries < TRIES; tries++, at = hole_at(base, at)->next)
            if (hole_at(base, at)->units >= units + (-at & (align - 1))) return at;
    }
    return 0;
}
