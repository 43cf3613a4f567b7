/* See rule.h. */
#include "cluster/departure/rule.h"

#include <stdio.h>

#include "base/check.h"
#include "base/mutant.h"
#include "crdt/lattice/dot.h"

static struct departure_verdict blame(enum departure_obstacle obstacle, uint64_t nodes)
{
    return (struct departure_verdict){obstacle, nodes ? (unsigned)__builtin_ctzll(nodes) : 0};
}

/* D1. */
static struct departure_verdict judge_partitions(const struct departure_facts *facts, bool leaves)
{
    const bool hands_over = leaves && facts->mode != DRAIN_KEEPS;
    if (leaves && !facts->takers) return blame(OBSTACLE_NO_TAKER, 0);
    if (hands_over && facts->full) return blame(OBSTACLE_NO_ROOM, facts->full);
    if (facts->unanswered) return blame(OBSTACLE_UNANSWERED, facts->unanswered);
    if (hands_over && facts->missing) return blame(OBSTACLE_MISSING_HOLDER, facts->missing);
    if (facts->mode == DRAIN_HANDS_OVER && facts->held)
        return (struct departure_verdict){OBSTACLE_HANDOVER, facts->held};
    if (!hands_over && facts->sole) return (struct departure_verdict){OBSTACLE_SOLE_HOLDER, facts->sole};
    return blame(OBSTACLE_NONE, 0);
}

/* D2 and D3. */
static struct departure_verdict judge_home_keys(const struct departure_facts *facts, bool leaves)
{
    if (MUTANT(drain_ignores_home_keys)) return blame(OBSTACLE_NONE, 0);
    if (!facts->has_home) return blame(OBSTACLE_NO_HOME, 0);
    if (!(facts->voters & facts->self)) return blame(OBSTACLE_NONE, 0);
    /* Otherwise replacing all machines would shrink the voters to one old node. */
    if (leaves && facts->copying) return blame(OBSTACLE_COPYING, facts->copying);
    if (is_majority(facts->current & ~facts->ahead, facts->voters)) return blame(OBSTACLE_NONE, 0);
    /* The home removes one voter at a time, so only the first in line may count on its own removal. */
    if (facts->ahead & facts->current & facts->voters)
        return blame(OBSTACLE_EARLIER_DRAIN, facts->ahead & facts->current & facts->voters);
    const uint64_t others = facts->voters & ~facts->self;
    if (leaves && !(facts->ahead & others) && is_majority(facts->current, others))
        return blame(OBSTACLE_NONE, 0);
    return blame(OBSTACLE_NO_MAJORITY, others & ~facts->current);
}

struct departure_verdict departure_judge(const struct departure_facts *facts, enum departure_kind kind)
{
    DCHECK(!((facts->ahead | facts->takers | facts->current | facts->copying) & facts->self));
    DCHECK(facts->sole <= facts->held && (facts->mode != DRAIN_NONE || !facts->unanswered));
    if (!facts->self) return blame(OBSTACLE_STARTING, 0);
    const bool leaves = kind == DEPARTURE_LEAVE || facts->mode != DRAIN_NONE;
    struct departure_verdict verdict = judge_partitions(facts, leaves);
    if (!verdict.obstacle && facts->has_home_keys) verdict = judge_home_keys(facts, leaves);
    return !verdict.obstacle && facts->is_loading ? blame(OBSTACLE_LOAD, 0) : verdict; /* D4 */
}

const char *departure_explain(struct departure_verdict verdict, char text[DEPARTURE_REASON_MAX])
{
    static const struct {
        const char *always, *before_number, *after_number;
    } reasons[] = {
        [OBSTACLE_NONE] = {""},
        [OBSTACLE_STARTING] = {"it is still starting"},
        [OBSTACLE_NO_TAKER] = {"all other nodes are unreachable, draining or witnesses"},
        [OBSTACLE_NO_ROOM] = {"", "node ", " has no room for its new share. Raise maxmemory, or add a node"},
        [OBSTACLE_UNANSWERED] = {"", "node ", " has not acknowledged the drain yet"},
        [OBSTACLE_MISSING_HOLDER] = {"", "node ",
                                     " must take some partitions, and is unreachable. Start it, or run "
                                     "CLUSTER FORGET if it is gone for good"},
        [OBSTACLE_HANDOVER] = {"", "it is still handing over ", " of its partitions"},
        [OBSTACLE_SOLE_HOLDER] = {"", "it reaches no other holder that is up to date for ",
                                  " of its partitions"},
        [OBSTACLE_NO_HOME] = {"it reaches no home, so it may have the newest home keys. Bring a majority of "
                              "the voters back"},
        [OBSTACLE_COPYING] = {"", "node ", " is still copying the home keys"},
        [OBSTACLE_EARLIER_DRAIN] = {"", "node ",
                                    " is leaving too, and the home keys need one of the two votes. Stop it "
                                    "when it is drained, or run CLUSTER DRAIN CANCEL on it"},
        [OBSTACLE_NO_MAJORITY] = {"the other voters are no majority, which the home keys need", ": node ",
                                  " is unreachable or behind. Start it, or run CLUSTER FORGET if it is gone "
                                  "for good"},
        [OBSTACLE_LOAD] = {"a load has not ended. See LOAD STATUS"},
    };
    const typeof(reasons[0]) *reason = &reasons[verdict.obstacle];
    if (verdict.number && reason->before_number)
        snprintf(text, DEPARTURE_REASON_MAX, "%s%s%u%s", reason->always, reason->before_number,
                 verdict.number, reason->after_number);
    else
        snprintf(text, DEPARTURE_REASON_MAX, "%s", reason->always);
    return text;
}
