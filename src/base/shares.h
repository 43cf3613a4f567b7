/* The shares of maxmemory (shares.def), and how they add up.
 *
 * A busy cache fills all STANDING shares at once. An OCCASIONAL one fills during a save, a stall of the disk
 * or the like. The standing ones and any one of those fit into the BOUND of docs/operate/sizing.md.
 *
 * Tests: test/unit/base/shares_test.c. */
#ifndef WEFT_BASE_SHARES_H
#define WEFT_BASE_SHARES_H

#include <stdint.h>

enum share {
#define SHARE(name, ...) SHARE_##name,
#include "base/shares.def"
#undef SHARE
    SHARE_COUNT
};

struct share_rule {
    enum { SHARE_IS_BOUND, SHARE_IS_STANDING, SHARE_IS_OCCASIONAL, SHARE_IS_OTHER } kind;
    unsigned held_percent, divisor;
    uint64_t plus_mb, least_mb, most_mb;
};

static inline struct share_rule share_rule_of(enum share share)
{
    static const struct share_rule rules[] = {
#define SHARE(name, kind, times, divisor, plus, least, most, meaning)                                        \
    {SHARE_IS_##kind, times, divisor, plus, least, most},
#include "base/shares.def"
#undef SHARE
    };
    return rules[share];
}

/* Without maxmemory it is the share's most, or UINT64_MAX. */
static inline uint64_t share_bytes(enum share share, uint64_t maxmemory_bytes)
{
    const struct share_rule rule = share_rule_of(share);
    const uint64_t most = rule.most_mb ? rule.most_mb << 20 : UINT64_MAX;
    const uint64_t bytes = maxmemory_bytes / rule.divisor + (rule.plus_mb << 20);
    if (!maxmemory_bytes || bytes > most) return most;
    return bytes > rule.least_mb << 20 ? bytes : rule.least_mb << 20;
}

#endif
