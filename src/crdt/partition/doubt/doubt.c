/* See doubt.h. */
#include "crdt/partition/doubt/doubt.h"

#include "crdt/partition/internal.h"

#define GAP_MIN_MS INT64_C(500) /* between two requests for repairs */
#define GAP_MAX_MS INT64_C(300000)

static int policy_of(const struct crdt *crdt)
{
    return crdt->partition->env->config->maxmemory_policy;
}

static bool exceeds_policy(const struct crdt *crdt)
{
    if (LIKELY(!crdt_has_missing(crdt)) || config_policy_evicts_any_key(policy_of(crdt))) return false;
    return policy_of(crdt) == CONFIG_POLICY_NOEVICTION || evicted_lacks_persistent_keys(&crdt->missing);
}

/* What holders have agreed on depends on the policy. */
static uint64_t agreeing_nodes(const struct crdt *crdt)
{
    return crdt->doubt.policy == policy_of(crdt) ? crdt->doubt.agreeing : 0;
}

void doubt_grows(struct crdt *crdt, bool concerns_persistent_key)
{
    const bool is_ending_all = crdt->doubt.policy == CONFIG_POLICY_NOEVICTION;
    if (concerns_persistent_key || is_ending_all) crdt->doubt.agreeing = 0;
    crdt->doubt.has_grown |= concerns_persistent_key || policy_of(crdt) == CONFIG_POLICY_NOEVICTION;
}

void doubt_note_repair(struct crdt *crdt, unsigned source_node)
{
    if (!crdt->doubt.has_met_late_source) crdt->doubt.asked_in_vain |= UINT64_C(1) << source_node;
    if (!exceeds_policy(crdt) || crdt->doubt.has_grown ||
        !vector_dominates(&crdt->their_seen, &crdt->missing.all))
        return;
    crdt->doubt.agreeing = agreeing_nodes(crdt) | UINT64_C(1) << source_node;
    crdt->doubt.policy = policy_of(crdt);
}

bool doubt_repair_met_freed_key(const struct crdt *crdt)
{
    return crdt->doubt.has_met_freed_key;
}

/* It may have no effect, for lack of memory or after a lost key. The next review then repeats it. */
static void end_doubt(struct crdt *crdt)
{
    struct missing left = {0};
    struct buffer summary = {0};
    if (policy_of(crdt) != CONFIG_POLICY_NOEVICTION)
        left = (struct missing){
            .all = crdt->missing.all, .settled = crdt->missing.settled, .dbs = crdt->missing.dbs};
    summary_write(&crdt->seen, &left, crdt->forgotten, &summary);
    if (!summary.failed && crdt_repair_begin(crdt, buffer_contents(&summary))) crdt_repair_end(crdt);
    buffer_free(&summary);
}

/* The gap doubles for as long as requests follow each other. */
static bool may_ask(struct crdt *crdt)
{
    struct doubt *doubt = &crdt->doubt;
    const int64_t waited_ms = crdt->partition->env->uptime_ms - doubt->asked_ms;
    if (waited_ms < doubt->gap_ms) return false;
    const bool was_quiet = !doubt->gap_ms || waited_ms > 2 * GAP_MAX_MS;
    doubt->gap_ms = was_quiet ? GAP_MIN_MS : 2 * doubt->gap_ms;
    if (doubt->gap_ms > GAP_MAX_MS) doubt->gap_ms = GAP_MAX_MS;
    doubt->asked_ms += waited_ms;
    return true;
}

uint64_t doubt_review(struct crdt *crdt)
{
    const bool has_excess = exceeds_policy(crdt);
    const bool knows_members = crdt->members != UINT64_MAX;
    if (LIKELY(!has_excess && !crdt->doubt.wants_keys) || !knows_members) return 0;
    const uint64_t others = crdt->members & ~(UINT64_C(1) << dot_node(crdt->origins, crdt->node->self));
    const uint64_t undecided = has_excess ? others & ~agreeing_nodes(crdt) : 0;
    if (has_excess && !undecided) end_doubt(crdt);
    const uint64_t wanted = (crdt->doubt.wants_keys ? others : undecided) & ~crdt->away;
    if (!wanted || !may_ask(crdt)) return 0;
    crdt->doubt.wants_keys = false;
    return wanted;
}
