/* See founding.h. */
#include "cluster/membership/founding.h"

#include "base/check.h"
#include "base/mutant.h"
#include "persist/archive/timeline.h"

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

static bool is_unsaved(const struct founding_facts *facts)
{
    return facts->own.source && !facts->has_saved;
}

static bool has_share(const struct founding_state *state)
{
    return state->source && !bitmap_covers(state->partitions, bitmap_all());
}

/* ---- joining ---- */

/* 0: it cannot be joined. Between two clusters, a node stays with the one that it has begun to join. A member
 * that still waits for shares of this node's source counts as a founder. */
static unsigned rank_member(const struct founding_facts *facts, const struct founding_state *other)
{
    const bool has_same_id = facts->own.stage > FOUNDING_NEW && other->id == facts->own.id;
    if (other->stage != FOUNDING_MEMBER || (facts->is_id_fixed && !has_same_id)) return 0;
    if (other->source && other->source == facts->own.source) return 0;
    return 1U + 2U * has_same_id + is_ready(other);
}

/* False: no member is in reach. */
static bool join(const struct founding_facts *facts, struct founding_decision *decision)
{
    struct founding_state *own = &decision->next;
    const struct founding_state *member = &facts->caller;
    FOR_ANSWERS(seed, facts) {
        if (rank_member(facts, &seed->state) > rank_member(facts, member)) member = &seed->state;
    }
    if (!rank_member(facts, member)) return false;
    if (own->source && (own->stage == FOUNDING_NEW || own->id != member->id))
        decision->wait = FOUNDING_SOURCE_IS_REFUSED;
    else
        advance(own, is_ready(member) && !is_unsaved(facts) ? FOUNDING_JOINING : FOUNDING_AGREED, member->id);
    return true;
}

/* ---- the source ---- */

struct supply {
    uint32_t source;             /* this node's, or else a seed's; 0: none */
    uint64_t holders;            /* the other nodes with it */
    struct bitmap256 partitions; /* that these and this node have */
    bool is_expected;            /* an ID that a founder has stored names a source */
};

static bool expects_source(const struct founding_state *state)
{
    return (state->stage == FOUNDING_PROPOSED || state->stage == FOUNDING_AGREED) &&
           timeline_source(state->id);
}

static struct supply find_supply(const struct founding_facts *facts)
{
    const struct founding_state *own = &facts->own;
    struct supply supply = {own->source, 0, own->partitions, expects_source(own)};
    FOR_ANSWERS(seed, facts) {
        const struct founding_state *other = &seed->state;
        supply.is_expected |= expects_source(other);
        if (!supply.source) supply.source = other->source;
        if (!other->source || other->source != supply.source) continue;
        supply.holders |= UINT64_C(1) << other->node;
        supply.partitions = bitmap_or(supply.partitions, other->partitions);
    }
    return supply;
}

/* An ID that was drawn before a founder got its source does not count. */
static unsigned stage_for(const struct founding_state *state, const struct supply *supply)
{
    return supply->source && timeline_source(state->id) != supply->source ? FOUNDING_NEW : state->stage;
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

static enum founding_wait judge_seed(const struct founding_seed *seed, const struct founding_state *own,
                                     const struct supply *supply)
{
    if (seed->result == SEED_IS_SELF) return FOUNDING_WAITS_FOR_NOTHING;
    if (seed->result == SEED_PENDING) return FOUNDING_WAITS_FOR_FOUNDERS;
    if (seed->result == SEED_SILENT) return FOUNDING_SEED_IS_SILENT;
    if (seed->result == SEED_HAS_OTHER_NAME) return FOUNDING_NAMES_DIFFER;
    if (seed->state.node == own->node) return FOUNDING_NODE_ID_IS_TAKEN;
    if (seed->state.source && seed->state.source != supply->source) return FOUNDING_SOURCES_DIFFER;
    if (seed->state.flags & FOUNDING_HAS_MET_OUTSIDER) return FOUNDING_MEMBER_IS_AWAY;
    if (!seed->state.founders || !own->founders) return FOUNDING_WAITS_FOR_FOUNDERS;
    return seed->state.founders == own->founders ? FOUNDING_WAITS_FOR_NOTHING : FOUNDING_SEEDS_DIFFER;
}

/* Sets the wait to the obstacle that an operator should hear of first, if there is any. */
static void find_obstacle(const struct founding_facts *facts, const struct supply *supply,
                          struct founding_decision *decision)
{
    const struct founding_state *own = &decision->next;
    decision->wait = facts->has_waited ? FOUNDING_WAITS_FOR_NOTHING : FOUNDING_WAITS_FOR_CALLERS;
    if (__builtin_popcountll(own->founders) == 1 && !facts->may_found_alone)
        decision->wait = FOUNDING_HAS_NO_SEED;
    if (own->flags & FOUNDING_HAS_MET_OUTSIDER) decision->wait = FOUNDING_MEMBER_IS_AWAY;
    for (unsigned i = 0; i < facts->seed_count; i++) {
        const enum founding_wait wait = judge_seed(&facts->seeds[i], own, supply);
        if (wait <= decision->wait) continue;
        decision->wait = wait;
        decision->seed = i;
    }
    if (MUTANT(founders_lack_a_share) || decision->wait != FOUNDING_WAITS_FOR_NOTHING) return;
    if ((supply->source || supply->is_expected) && !bitmap_covers(supply->partitions, bitmap_all()))
        decision->wait = FOUNDING_LACKS_SOURCE;
}

/* A leader that has lost its disk finds its earlier proposal at the others. */
static uint64_t choose_id(const struct founding_facts *facts, const struct supply *supply)
{
    const struct founding_state *furthest = &facts->own;
    FOR_ANSWERS(seed, facts) {
        if (stage_for(&seed->state, supply) > stage_for(furthest, supply)) furthest = &seed->state;
    }
    const bool fits = furthest->stage > FOUNDING_NEW && timeline_source(furthest->id) == supply->source;
    return fits ? furthest->id : timeline_draw(facts->random, supply->source);
}

static bool have_all_reached(const struct founding_facts *facts, const struct founding_state *own,
                             enum founding_stage stage)
{
    FOR_ANSWERS(seed, facts) {
        if (seed->state.stage < stage || seed->state.id != own->id) return false;
    }
    return own->stage >= stage;
}

static void found(const struct founding_facts *facts, const struct supply *supply, struct founding_state *own)
{
    CHECK(own->founders);
    const unsigned leader = (unsigned)__builtin_ctzll(own->founders);
    own->stage = (uint8_t)stage_for(own, supply);
    if (own->stage >= FOUNDING_AGREED) {
        bool serves_first = own->source ? facts->has_saved : !supply->source && own->node == leader;
        if (MUTANT(empty_founder_serves_first)) serves_first = !is_unsaved(facts);
        if (serves_first && have_all_reached(facts, own, FOUNDING_AGREED)) own->stage = FOUNDING_MEMBER;
        return;
    }
    FOR_ANSWERS(seed, facts) {
        const struct founding_state *other = &seed->state;
        if (stage_for(other, supply) >= FOUNDING_AGREED) {
            advance(own, FOUNDING_AGREED, other->id);
            return;
        }
        if (other->node == leader && stage_for(other, supply) == FOUNDING_PROPOSED)
            advance(own, FOUNDING_PROPOSED, other->id);
    }
    if (own->node != leader) return;
    advance(own, have_all_reached(facts, own, FOUNDING_PROPOSED) ? FOUNDING_AGREED : FOUNDING_PROPOSED,
            choose_id(facts, supply));
}

/* ---- CLUSTER CREATE ---- */

/* A seed that is still loading may have data, or be a member. */
static bool may_force(const struct founding_facts *facts, const struct supply *supply)
{
    FOR_ANSWERS(seed, facts) {
        if (seed->state.stage == FOUNDING_LOADING) return false;
    }
    return supply->source == facts->own.source && !has_share(&facts->own);
}

static void force(const struct founding_facts *facts, const struct supply *supply, struct founding_state *own)
{
    const bool keeps_id =
        facts->is_id_fixed || (own->stage >= FOUNDING_AGREED && timeline_source(own->id) == supply->source);
    advance(own, is_unsaved(facts) ? FOUNDING_AGREED : FOUNDING_MEMBER,
            keeps_id ? own->id : choose_id(facts, supply));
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
    const struct supply supply = find_supply(facts);
    bool is_forced = facts->is_forced;
    CHECK(own->stage >= FOUNDING_NEW && own->stage < FOUNDING_MEMBER);
    CHECK(!own->source || own->stage == FOUNDING_NEW || timeline_source(own->id) == own->source);
    CHECK(!facts->is_id_fixed || (own->stage == FOUNDING_JOINING && !supply.source));
    if (MUTANT(timer_founds_cluster)) is_forced = facts->has_waited;
    own->founders = find_founders(facts);
    if (own->founders && facts->callers & ~own->founders) own->flags |= FOUNDING_HAS_MET_OUTSIDER;

    if (facts->has_member_table) {
        own->stage = FOUNDING_MEMBER;
    } else if (!join(facts, &decision)) {
        find_obstacle(facts, &supply, &decision);
        decision.may_force = may_force(facts, &supply);
        if (is_forced && decision.may_force && has_tried_all_seeds(facts)) {
            force(facts, &supply, own);
        } else if (decision.wait == FOUNDING_WAITS_FOR_NOTHING) {
            found(facts, &supply, own);
            decision.wait = FOUNDING_WAITS_FOR_FOUNDERS;
            if (has_share(own)) decision.share_holders = supply.holders;
        }
    }
    if (own->stage == FOUNDING_AGREED && is_unsaved(facts)) decision.wait = FOUNDING_WAITS_FOR_SAVING;
    if (own->stage == FOUNDING_MEMBER) decision.wait = FOUNDING_WAITS_FOR_NOTHING;
    CHECK(own->stage <= FOUNDING_AGREED || !is_unsaved(facts));
    CHECK(own->id == facts->own.id ||
          (!facts->is_id_fixed && (!own->source || facts->own.stage < FOUNDING_AGREED)));
    return decision;
}
