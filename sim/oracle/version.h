/* Version vectors as the cluster's checkers keep them. Nodes have aliases of their own for origins, so the
 * run numbers them: each start of a process is the next one. */
#ifndef WEFT_SIM_ORACLE_VERSION_H
#define WEFT_SIM_ORACLE_VERSION_H

#include <stdint.h>

/* All zeros: nothing. */
struct version {
    uint64_t *times; /* by the number of the origin */
    unsigned count;
};

static inline uint64_t version_time(const struct version *version, unsigned origin)
{
    return origin < version->count ? version->times[origin] : 0;
}

void version_raise(struct version *version, unsigned origin, uint64_t time);
void version_merge(struct version *version, const struct version *other);
void version_clear(struct version *version);
void version_free(struct version *version); /* it may be used again */
/* An origin of which `wanted` has more, or -1. */
int version_lacks(const struct version *version, const struct version *wanted);

#endif
