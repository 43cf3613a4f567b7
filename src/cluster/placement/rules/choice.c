/* See choice.h. */
#include "cluster/placement/rules/choice.h"

uint64_t choice_candidates(const struct conditions *conditions, uint64_t holders, unsigned incumbent)
{
    const bool incumbent_works =
        holders >> incumbent & 1 && conditions->of[incumbent] <= CONDITION_CATCHING_UP;
    unsigned best = CONDITION_COUNT;
    uint64_t candidates = 0;
    for (; holders; holders &= holders - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(holders);
        if (incumbent_works && node != incumbent && conditions->trails[node] >> incumbent & 1) continue;
        if (conditions->of[node] > best) continue;
        if (conditions->of[node] < best) candidates = 0;
        best = conditions->of[node];
        candidates |= holders & -holders;
    }
    return candidates;
}

const char *condition_name(enum node_condition condition)
{
    static const char *const names[CONDITION_COUNT] = {"fit", "catching-up", "cannot-write", "stalled"};
    return names[condition];
}
