/* See founding.h. */
#include "cluster/membership/founding.h"

#include "base/check.h"
#include "base/mutant.h"

#define FOR_ANSWERS(seed, facts)                                                                             \
    for (const struct founding_seed *(seed) = (facts)->seeds; (seed) < (facts)->seeds + (facts)->seed_count; \
         (seed)++)                                                                                           \
        if ((seed)->result == SEED_ANSWERED)

static bool is_ready(const struct founding_state *state)
{
    return state->stage == FOUNDING_MEMBER && state->flags & FOUNDING_IS_READY;
}

bool founding_may_link(const struct founding_state *a, const struct founding_state *b)
{
    return (a->stage == FOUNDING_MEMBER && b->stage == FOUNDING_MEMBER) ||
           (a->stage == FOUNDING_JOINING && is_ready(b)) || (b->stage == FOUNDING_JOINING && is_ready(a));
}

static void advance(struct founding_state *own, enum founding_stage stage, uint64_t id)
{
    if (stage > own->stage) own->stage = (uint8_t)stage;
    own->id = id;
}

/* ---- joining ---- */

/* 0: it cannot be joined. Between two clusters, a node stays with the one that it has begun to join. */
static unsigned rank_member(const struct founding_facts *facts, const struct founding_state *other)
{
    const bool has_same_id = facts->own.stage > FOUNDING_NEW && other->id == facts->own.id;
    if (other->stage != FOUNDING_MEMBER || (facts->is_id_fixed && !has_same_id)) return 0;
    return 1U + 4U * has_same_id + 2U * is_ready(other) + ((other->flags & FOUNDING_AWAITS_KEYS) != 0);
}

/* False: no member is in reach. */
static bool join(const struct founding_facts *facts, struct founding_state *own)
{
    const struct founding_state *member = &facts->caller;
    FOR_ANSWERS(seed, facts) {
        if (rank_member(facts, &seed->state) > rank_member(facts, member)) member = &seed->state;
    }
    if (!rank_member(facts, member)) return false;
    if (own->flags & FOUNDING_HAS_KEYS && member->flags & FOUNDING_AWAITS_KEYS)
        advance(own, FOUNDING_MEMBER, member->id);
    else
        advance(own, is_ready(member) ? FOUNDING_JOINING : FOUNDING_AGREED, member->id);
    return true;
}

/* ---- founding ---- */

static uint64_t find_founders(const struct founding_facts *facts)
{
    uint64_t founders = UINT64_C(1) << facts->own.node;
    for (const struct founding_seed *seed = facts->seeds; seed < facts->seeds + facts->seed_count; seed++) {
        if (seed->result == SEED_IS_SELF) continue;
        if (seed->result != SEED_ANSWERED || seed->state.node == facts->own.node) return 0;
        CHECK(seed->state.node < ORIGIN_NODES);
        founders |= UINT64_C(1) << seed->state.node;
    }
    return founders;
}

static enum founding_wait judge_seed(const struct founding_seed *seed, const struct founding_state *own)
{
    if (seed->result == SEED_IS_SELF) return FOUNDING_WAITS_FOR_NOTHING;
    if (seed->result == SEED_PENDING) return FOUNDING_WAITS_FOR_FOUNDERS;
    if (seed->result == SEED_SILENT) return FOUNDING_SEED_IS_SILENT;
    if (seed->result == SEED_HAS_OTHER_NAME) return FOUNDING_NAMES_DIFFER;
    if (seed->state.node == own->node) return FOUNDING_NODE_ID_IS_TAKEN;
    if (seed->state.flags & FOUNDING_HAS_MET_OUTSIDER) return FOUNDING_WAITS_FOR_MEMBER;
    if (!seed->state.founders || !own->founders) return FOUNDING_WAITS_FOR_FOUNDERS;
    return seed->state.founders == own->founders ? FOUNDING_WAITS_FOR_NOTHING : FOUNDING_SEEDS_DIFFER;
}

/* Sets the wait to the obstacle that an operator should hear of first, if there is any. */
static void find_obstacle(const struct founding_facts *facts, struct founding_decision *decision)
{
    const struct founding_state *own = &decision->next;
    decision->wait = facts->has_waited ? FOUNDING_WAITS_FOR_NOTHING : FOUNDING_WAITS_FOR_CALLERS;
    if (__builtin_popcountll(own->founders) == 1) decision->wait = FOUNDING_HAS_NO_SEED;
    if (own->flags & FOUNDING_HAS_MET_OUTSIDER) decision->wait = FOUNDING_WAITS_FOR_MEMBER;
    for (unsigned i = 0; i < facts->seed_count; i++) {
        const enum founding_wait wait = judge_seed(&facts->seeds[i], own);
        if (wait <= decision->wait) continue;
        decision->wait = wait;
        decision->seed = i;
    }
}

/* A leader that has lost its disk finds its earlier proposal at the others. */
static uint64_t choose_id(const struct founding_facts *facts)
{
    const struct founding_state *furthest = &facts->own;
    FOR_ANSWERS(seed, facts) {
        if (seed->state.stage > furthest->stage) furthest = &seed->state;
    }
    return furthest->stage > FOUNDING_NEW ? furthest->id : facts->fresh_id;
}

static bool have_all_reached(const struct founding_facts *facts, enum founding_stage stage)
{
    FOR_ANSWERS(seed, facts) {
        if (seed->state.stage < stage || seed->state.id != facts->own.id) return false;
    }
    return facts->own.stage >= stage;
}

static bool serves_first(const struct founding_facts *facts, unsigned leader)
{
    if (facts->own.flags & FOUNDING_HAS_KEYS) return true;
    if (MUTANT(empty_founder_serves_first)) return true;
    FOR_ANSWERS(seed, facts) {
        if (seed->state.flags & FOUNDING_HAS_KEYS) return false;
    }
    return facts->own.node == leader;
}

static void found(const struct founding_facts *facts, struct founding_state *own)
{
    CHECK(__builtin_popcountll(own->founders) >= 2);
    const unsigned leader = (unsigned)__builtin_ctzll(own->founders);
    if (own->stage >= FOUNDING_AGREED) {
        if (have_all_reached(facts, FOUNDING_AGREED) && serves_first(facts, leader))
            own->stage = FOUNDING_MEMBER;
        return;
    }
    FOR_ANSWERS(seed, facts) {
        const struct founding_state *other = &seed->state;
        if (other->stage >= FOUNDING_AGREED) {
            advance(own, FOUNDING_AGREED, other->id);
            return;
        }
        if (other->node == leader && other->stage == FOUNDING_PROPOSED)
            advance(own, FOUNDING_PROPOSED, other->id);
    }
    if (own->node != leader) return;
    advance(own, have_all_reached(facts, FOUNDING_PROPOSED) ? FOUNDING_AGREED : FOUNDING_PROPOSED,
            choose_id(facts));
}

/* A script may send CLUSTER CREATE before the node has had the time to find a member. */
static bool has_tried_all_seeds(const struct founding_facts *facts)
{
    for (unsigned i = 0; i < facts->seed_count; i++)
        if (facts->seeds[i].result == SEED_PENDING) return false;
    return true;
}

struct founding_decision founding_decide(const struct founding_facts *facts)
{
    struct founding_decision decision = {.next = facts->own, .wait = FOUNDING_WAITS_FOR_MEMBER};
    struct founding_state *own = &decision.next;
    bool is_forced = facts->is_forced;
    CHECK(own->stage >= FOUNDING_NEW && own->stage < FOUNDING_MEMBER && facts->fresh_id);
    CHECK(own->stage == FOUNDING_JOINING || (!facts->is_id_fixed && !facts->has_member_table));
    if (MUTANT(timer_founds_cluster)) is_forced = facts->has_waited;
    own->founders = find_founders(facts);
    if (own->founders && facts->callers & ~own->founders) own->flags |= FOUNDING_HAS_MET_OUTSIDER;

    if (facts->has_member_table) {
        own->stage = FOUNDING_MEMBER;
    } else if (!join(facts, own)) {
        find_obstacle(facts, &decision);
        if (is_forced && has_tried_all_seeds(facts)) {
            advance(own, FOUNDING_MEMBER, own->stage >= FOUNDING_AGREED ? own->id : choose_id(facts));
        } else if (decision.wait == FOUNDING_WAITS_FOR_NOTHING) {
            found(facts, own);
            decision.wait = FOUNDING_WAITS_FOR_FOUNDERS;
        }
    }
    if (own->stage == FOUNDING_MEMBER) decision.wait = FOUNDING_WAITS_FOR_NOTHING;
    CHECK(own->stage >= facts->own.stage && (!facts->is_id_fixed || own->id == facts->own.id));
    return decision;
}
