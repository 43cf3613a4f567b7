/* Coverage: which writes of a cluster an archive holds, in a form that fits into every manifest.
 *
 * A member's state is described by 256 version vectors. Coverage keeps two numbers for each origin: the time
 * of its newest change, and the sum of its times in all partitions. A member that has all that the archive
 * holds reaches both. One that was stopped or cut off earlier misses the first; one whose repair broke off
 * misses the second. A partition counts only up to the archive's newest time, which limits how far one that
 * is ahead can make up for another that is behind.
 *
 * One more entry, whose origin is COVERAGE_HOME, has the term and the index of the home keys.
 *
 * Pure. Tests: test/unit/persist/archive_coverage_test.c. */
#ifndef WEFT_PERSIST_ARCHIVE_COVERAGE_H
#define WEFT_PERSIST_ARCHIVE_COVERAGE_H

#include "base/buffer.h"
#include "crdt/lattice/dot.h"
#include "store/home.h"

#define COVERAGE_HOME ORIGIN_NODES /* as an origin it would be of node 0, which does not exist */

/* A member's encoded version vectors (crdt/lattice/vector.h). */
struct member_vectors {
    const struct origins *origins;
    struct buffer seen[PARTITION_COUNT];
    struct home_mark home;
};

struct coverage_entry {
    uint64_t origin, newest, sum;
};

struct coverage {
    uint32_t count;
    struct coverage_entry entries[ORIGINS_MAX];
};

void coverage_make(const struct member_vectors *vectors, struct coverage *out);
void coverage_copy(struct coverage *to, const struct coverage *from);
/* A bit for each node ID that has made writes which the archive holds and the member lacks. */
uint64_t coverage_find_lacking(const struct coverage *archived, const struct member_vectors *vectors,
                               struct coverage *scratch);

#endif
