/* See primaries.h. */
#include "cluster/placement/rules/primaries.h"

#include <string.h>

#include "crdt/lattice/dot.h"

/* The partitions from `first` on, at most `most`, that have no primary yet and could have this one. */
static unsigned run_length(const uint64_t *sets, const uint8_t *primaries, unsigned first, unsigned node,
                           unsigned most)
{
    unsigned end = first;
    while (end < PARTITION_COUNT && end - first < most && !primaries[end] && sets[end] >> node & 1) end++;
    return end - first;
}

/* Fills the gaps of `primaries` from left to right, each time with the longest run that fits a node's
 * share. */
static void cover(const uint64_t *sets, uint8_t *primaries)
{
    unsigned taken[ORIGIN_NODES] = {0};
    unsigned open = 0;
    uint64_t all = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        open += !primaries[p] && sets[p];
        all |= primaries[p] ? 0 : sets[p];
    }
    const unsigned count = (unsigned)__builtin_popcountll(all);
    const unsigned share = count ? (open + count - 1) / count : 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        unsigned best = 0;
        unsigned longest = 0;
        for (uint64_t nodes = primaries[p] ? 0 : sets[p]; nodes; nodes &= nodes - 1) {
            const unsigned node = (unsigned)__builtin_ctzll(nodes);
            const unsigned len =
                run_length(sets, primaries, p, node, taken[node] < share ? share - taken[node] : 1);
            if (len < longest || (len == longest && taken[node] >= taken[best])) continue;
            best = node;
            longest = len;
        }
        memset(primaries + p, (int)best, longest);
        taken[best] += longest;
    }
}

void primaries_choose(const uint64_t assigned[PARTITION_COUNT], const uint64_t candidates[PARTITION_COUNT],
                      uint8_t primaries[PARTITION_COUNT])
{
    memset(primaries, 0, PARTITION_COUNT);
    cover(assigned, primaries);
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (!(candidates[p] >> primaries[p] & 1)) primaries[p] = 0;
    cover(candidates, primaries);
}
