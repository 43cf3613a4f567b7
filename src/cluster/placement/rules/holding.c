/* See holding.h. */
#include "cluster/placement/rules/holding.h"

#include "base/check.h"
#include "base/mutant.h"

static bool includes_all_assigned(uint64_t nodes, const struct holding_facts *facts)
{
    return facts->assigned && !(facts->assigned & ~nodes);
}

static bool is_replaced(const struct holding_facts *facts)
{
    return !facts->is_assigned && includes_all_assigned(facts->serving, facts);
}

/* Even a node that lacks nothing that it knows of gives the other holders the start wait to show more. It
 * does not serve an empty partition whose data is on a living node. */
static bool has_caught_up(const struct holding_facts *facts)
{
    const bool has_copied_a_holder = facts->verified & facts->serving;
    const uint64_t unlinked = facts->having & ~facts->linked;
    if (!facts->has_started || facts->lacks_data) return false;
    if (facts->having & facts->linked & ~facts->verified) return has_copied_a_holder && !facts->is_patient;
    if (has_copied_a_holder || !unlinked) return true;
    return !facts->is_patient && (facts->has_data || !(unlinked & facts->heard));
}

static enum holding after_gains(const struct holding_facts *facts)
{
    if (is_replaced(facts) || (!facts->is_assigned && !facts->has_data)) return HOLDING_SEALED;
    return has_caught_up(facts) ? HOLDING_SERVES : HOLDING_GAINS;
}

static enum holding after_final(const struct holding_facts *facts)
{
    if (facts->is_assigned) return HOLDING_GAINS;
    if (!facts->has_data) return HOLDING_NONE;
    if (MUTANT(drops_unconfirmed) && is_replaced(facts)) return HOLDING_DROPS;
    if (MUTANT(keeps_without_handover) && is_replaced(facts)) return HOLDING_NONE;
    if (includes_all_assigned(facts->confirmed, facts)) return HOLDING_DROPS;
    return facts->serving ? HOLDING_FINAL : HOLDING_GAINS;
}

enum holding holding_next(enum holding state, const struct holding_facts *facts)
{
    CHECK(!(facts->serving & ~facts->linked) && !(facts->linked & ~facts->heard));
    if (MUTANT(keeps_without_handover) && state == HOLDING_NONE && !facts->is_assigned) return state;
    switch (state) {
    case HOLDING_NONE: return facts->is_assigned || facts->has_data ? HOLDING_GAINS : state;
    case HOLDING_GAINS: return after_gains(facts);
    case HOLDING_SERVES:
        if (is_replaced(facts)) return HOLDING_SEALED;
        return facts->lacks_data ? HOLDING_GAINS : state;
    case HOLDING_SEALED:
        if (facts->is_assigned) return HOLDING_GAINS;
        return facts->is_final ? HOLDING_FINAL : state;
    case HOLDING_FINAL: return after_final(facts);
    case HOLDING_DROPS: return facts->has_data ? state : HOLDING_NONE;
    }
    CHECK(!"a state");
}
