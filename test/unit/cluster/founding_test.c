/* The rules of founding, one by one, and among nodes that crash, lose their disks and get late answers. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/check.h"
#include "base/prng.h"
#include "cluster/membership/founding.h"
#include "persist/archive/timeline.h"

#define NODE(id)  (UINT64_C(1) << (id))
#define THREE     (NODE(1) | NODE(2) | NODE(3))
#define NODES_MAX 4
#define RANDOM    77
#define FRESH_ID  timeline_draw(RANDOM, 0)
#define SOURCE    timeline_name_source(12345)
#define SOURCE_ID timeline_draw(RANDOM, SOURCE)

/* ---- single decisions ---- */

static struct founding_facts leader_of_three(void)
{
    return (struct founding_facts){
        .own = {.node = 1, .stage = FOUNDING_NEW},
        .seeds = {{.result = SEED_IS_SELF},
                  {SEED_ANSWERED, {.founders = THREE, .node = 2, .stage = FOUNDING_NEW}},
                  {SEED_ANSWERED, {.founders = THREE, .node = 3, .stage = FOUNDING_NEW}}},
        .seed_count = 3,
        .random = RANDOM,
        .has_waited = true};
}

static struct founding_state member_with(uint64_t id)
{
    return (struct founding_state){.id = id, .node = 2, .stage = FOUNDING_MEMBER, .flags = FOUNDING_IS_READY};
}

/* The Kth of N shares, from 0 on. */
static void give_share(struct founding_state *state, unsigned k, unsigned n)
{
    state->source = SOURCE;
    for (unsigned p = k; p < 256; p += n) bitmap_add(&state->partitions, p);
}

static void expect(const struct founding_facts *facts, enum founding_stage stage, uint64_t id,
                   enum founding_wait wait)
{
    const struct founding_decision decision = founding_decide(facts);
    assert_int_equal(decision.next.stage, stage);
    assert_int_equal(decision.next.id, id);
    assert_int_equal(decision.wait, wait);
}

#define EXPECT_OBSTACLE(change, wait)                                                                        \
    do {                                                                                                     \
        struct founding_facts facts = leader_of_three();                                                     \
        (change);                                                                                            \
        expect(&facts, FOUNDING_NEW, 0, wait);                                                               \
    } while (0)

static void any_doubt_stops_a_founding(void **state)
{
    const struct founding_facts clear = leader_of_three();
    expect(&clear, FOUNDING_PROPOSED, FRESH_ID, FOUNDING_WAITS_FOR_FOUNDERS);
    EXPECT_OBSTACLE(facts.has_waited = false, FOUNDING_WAITS_FOR_CALLERS);
    EXPECT_OBSTACLE(facts.seed_count = 1, FOUNDING_HAS_NO_SEED);
    EXPECT_OBSTACLE(facts.seeds[2].result = SEED_SILENT, FOUNDING_SEED_IS_SILENT);
    EXPECT_OBSTACLE(facts.seeds[2].result = SEED_HAS_OTHER_NAME, FOUNDING_NAMES_DIFFER);
    EXPECT_OBSTACLE(facts.seeds[2].state.node = 1, FOUNDING_NODE_ID_IS_TAKEN);
    EXPECT_OBSTACLE(facts.seeds[2].state.founders |= NODE(4), FOUNDING_SEEDS_DIFFER);
    EXPECT_OBSTACLE(facts.seeds[2].state.founders = 0, FOUNDING_WAITS_FOR_FOUNDERS);
    EXPECT_OBSTACLE(facts.seeds[2].state.flags = FOUNDING_HAS_MET_OUTSIDER, FOUNDING_MEMBER_IS_AWAY);
    EXPECT_OBSTACLE(facts.callers = NODE(4), FOUNDING_MEMBER_IS_AWAY);
}

static void the_command_founds_only_if_no_member_answers(void **state)
{
    struct founding_facts facts = leader_of_three();
    facts.is_forced = true;
    facts.seeds[2].result = SEED_PENDING;
    expect(&facts, FOUNDING_NEW, 0, FOUNDING_WAITS_FOR_FOUNDERS);
    facts.seeds[2].result = SEED_SILENT;
    expect(&facts, FOUNDING_MEMBER, FRESH_ID, FOUNDING_WAITS_FOR_NOTHING);
    facts.seeds[1].state = member_with(5);
    expect(&facts, FOUNDING_JOINING, 5, FOUNDING_WAITS_FOR_MEMBER);
}

static void the_id_of_an_archive_is_kept(void **state)
{
    struct founding_facts facts = leader_of_three();
    facts.own = (struct founding_state){.id = 9, .node = 1, .stage = FOUNDING_JOINING};
    facts.seeds[1].state = member_with(5);
    expect(&facts, FOUNDING_JOINING, 5, FOUNDING_WAITS_FOR_MEMBER);
    facts.is_id_fixed = true;
    expect(&facts, FOUNDING_JOINING, 9, FOUNDING_WAITS_FOR_FOUNDERS);
}

static void only_a_node_without_a_name_founds_alone(void **state)
{
    struct founding_facts facts = leader_of_three();
    facts.seed_count = 1;
    facts.may_found_alone = true;
    expect(&facts, FOUNDING_PROPOSED, FRESH_ID, FOUNDING_WAITS_FOR_FOUNDERS);
    facts.callers = NODE(2);
    expect(&facts, FOUNDING_NEW, 0, FOUNDING_MEMBER_IS_AWAY);
    facts.is_forced = true;
    expect(&facts, FOUNDING_MEMBER, FRESH_ID, FOUNDING_WAITS_FOR_NOTHING);
}

static void founders_need_one_whole_source(void **state)
{
    struct founding_facts facts = leader_of_three();
    give_share(&facts.seeds[1].state, 0, 2);
    expect(&facts, FOUNDING_NEW, 0, FOUNDING_LACKS_SOURCE);
    give_share(&facts.seeds[2].state, 1, 2);
    expect(&facts, FOUNDING_PROPOSED, SOURCE_ID, FOUNDING_WAITS_FOR_FOUNDERS);
    facts.own.id = timeline_draw(5, 0);
    facts.own.stage = FOUNDING_AGREED;
    expect(&facts, FOUNDING_PROPOSED, SOURCE_ID, FOUNDING_WAITS_FOR_FOUNDERS);
    facts.seeds[2].state.source += 2;
    assert_int_equal(founding_decide(&facts).wait, FOUNDING_SOURCES_DIFFER);

    facts = leader_of_three(); /* the importer has restarted without its option */
    facts.own = (struct founding_state){.id = SOURCE_ID, .node = 1, .stage = FOUNDING_PROPOSED};
    expect(&facts, FOUNDING_PROPOSED, SOURCE_ID, FOUNDING_LACKS_SOURCE);
    facts.is_forced = true;
    expect(&facts, FOUNDING_MEMBER, FRESH_ID, FOUNDING_WAITS_FOR_NOTHING);
}

static void the_command_leaves_no_known_data_out(void **state)
{
    struct founding_facts facts = leader_of_three();
    facts.is_forced = true;
    facts.seeds[2].result = SEED_SILENT;
    facts.seeds[1].state.stage = FOUNDING_LOADING;
    expect(&facts, FOUNDING_NEW, 0, FOUNDING_SEED_IS_SILENT);
    facts.seeds[1].state.stage = FOUNDING_NEW;
    give_share(&facts.seeds[1].state, 0, 2);
    expect(&facts, FOUNDING_NEW, 0, FOUNDING_SEED_IS_SILENT);
    give_share(&facts.own, 1, 2);
    expect(&facts, FOUNDING_NEW, 0, FOUNDING_SEED_IS_SILENT);
    give_share(&facts.own, 0, 1);
    expect(&facts, FOUNDING_AGREED, SOURCE_ID, FOUNDING_WAITS_FOR_SAVING);
}

static void a_source_joins_only_its_own_founding(void **state)
{
    struct founding_facts facts = leader_of_three();
    give_share(&facts.own, 0, 1);
    facts.seeds[1].state = member_with(SOURCE_ID); /* an earlier restore from the same file */
    expect(&facts, FOUNDING_NEW, 0, FOUNDING_SOURCE_IS_REFUSED);
    facts.own.id = SOURCE_ID;
    facts.own.stage = FOUNDING_PROPOSED;
    expect(&facts, FOUNDING_AGREED, SOURCE_ID, FOUNDING_WAITS_FOR_SAVING);
    facts.has_saved = true;
    expect(&facts, FOUNDING_JOINING, SOURCE_ID, FOUNDING_WAITS_FOR_MEMBER);
}

/* ---- under faults ---- */

struct world {
    struct prng prng;
    unsigned count, keeper; /* that one never loses its disk */
    unsigned shares;        /* so many nodes have one, from the keeper on, and they keep their disks too */
    uint64_t id;            /* of the first member; 0: there has been none */
    struct machine {
        struct founding_facts facts;
        struct founding_seed in_flight[NODES_MAX];
        uint64_t awaited; /* the holders of shares that it has not linked with */
        bool has_saved_table;
    } machines[NODES_MAX];
};

static bool has_source(const struct world *w, unsigned index)
{
    CHECK(w->count);
    return (index + w->count - w->keeper) % w->count < w->shares;
}

/* As its greetings say. */
static struct founding_state state_of(const struct machine *m)
{
    struct founding_state state = m->facts.own;
    if (state.stage != FOUNDING_MEMBER || m->awaited) return state;
    return (struct founding_state){
        .id = state.id, .node = state.node, .stage = state.stage, .flags = FOUNDING_IS_READY};
}

static unsigned draw(struct world *w, unsigned count)
{
    return (unsigned)prng_below(&w->prng, count);
}

static void restart(struct world *w, unsigned index, bool keeps_disk)
{
    struct machine *m = &w->machines[index];
    const uint64_t id = keeps_disk ? m->facts.own.id : 0;
    *m = (struct machine){.facts = {.own = {.id = id,
                                            .node = (uint8_t)(index + 1),
                                            .stage = id ? FOUNDING_PROPOSED : FOUNDING_NEW},
                                    .seed_count = w->count,
                                    .random = prng_next(&w->prng),
                                    .has_saved = keeps_disk && m->facts.has_saved},
                          .has_saved_table = keeps_disk && m->has_saved_table};
    m->facts.seeds[index].result = SEED_IS_SELF;
    if (has_source(w, index)) give_share(&m->facts.own, (index + w->count - w->keeper) % w->count, w->shares);
    if (m->facts.has_saved) m->facts.own.stage = w->shares > 1 ? FOUNDING_AGREED : FOUNDING_MEMBER;
    if (m->has_saved_table) m->facts.own.stage = FOUNDING_MEMBER;
    if (m->facts.own.stage == FOUNDING_MEMBER && !w->id) w->id = id;
}

static void decide(struct world *w, unsigned index, bool can_store)
{
    struct founding_facts *facts = &w->machines[index].facts;
    const struct founding_decision decision = founding_decide(facts);
    const struct founding_state next = decision.next;
    if (next.id == facts->own.id || can_store) facts->own = next;
    facts->has_saved |= can_store && decision.wait == FOUNDING_WAITS_FOR_SAVING && !draw(w, 4);
    if (facts->own.stage != FOUNDING_MEMBER) return;
    w->machines[index].awaited = decision.share_holders;
    assert_true(w->id || !w->shares || has_source(w, index));
    assert_int_equal(timeline_source(next.id), w->shares ? SOURCE : 0);
    for (unsigned i = 0; i < w->count && !decision.share_holders; i++)
        assert_true(!has_source(w, i) || w->machines[i].facts.has_saved);
    if (!w->id) w->id = next.id;
    assert_int_equal(next.id, w->id);
    assert_int_equal(w->machines[w->keeper].facts.own.id, w->id);
}

/* One half of a probe, or a link. */
static void step(struct world *w, bool fails)
{
    CHECK(w->count >= 2);
    const unsigned index = draw(w, w->count);
    const unsigned seed = (index + 1 + draw(w, w->count - 1)) % w->count;
    struct machine *m = &w->machines[index];
    const struct founding_state said = state_of(&w->machines[seed]), *theirs = &said;
    if (m->facts.own.stage == FOUNDING_MEMBER) {
        m->has_saved_table |= !m->awaited && !draw(w, 8);
        if (!fails && founding_may_link(&m->facts.own, theirs)) m->awaited &= ~NODE(seed + 1);
        if (!fails && theirs->flags & FOUNDING_IS_READY) m->awaited = 0;
        return;
    }
    if (m->in_flight[seed].result == SEED_PENDING) {
        m->in_flight[seed] = (struct founding_seed){fails ? SEED_SILENT : SEED_ANSWERED, *theirs};
    } else {
        m->facts.seeds[seed] = m->in_flight[seed];
        m->in_flight[seed].result = SEED_PENDING;
    }
    m->facts.has_waited |= !draw(w, 2);
    m->facts.has_member_table =
        !fails && theirs->id == m->facts.own.id && founding_may_link(&m->facts.own, theirs);
    decide(w, index, !fails);
}

static bool are_all_members(const struct world *w)
{
    for (unsigned i = 0; i < w->count; i++)
        if (w->machines[i].facts.own.stage != FOUNDING_MEMBER || w->machines[i].awaited) return false;
    return true;
}

static void faults_never_make_two_clusters_or_block_the_founding(void **state)
{
    for (uint64_t seed = 1; seed <= 5000; seed++) {
        struct world w = {0};
        prng_seed(&w.prng, seed);
        w.count = 2 + draw(&w, NODES_MAX - 1);
        w.keeper = draw(&w, w.count);
        w.shares = draw(&w, w.count + 1);
        for (unsigned i = 0; i < w.count; i++) restart(&w, i, false);
        for (unsigned odds = 4 + draw(&w, 60), left = draw(&w, 600); left; left--) {
            const unsigned victim = draw(&w, w.count);
            if (!draw(&w, odds))
                restart(&w, victim, victim == w.keeper || has_source(&w, victim) || draw(&w, 2));
            step(&w, !draw(&w, odds));
        }
        for (unsigned steps = 0; !are_all_members(&w); steps++) {
            assert_in_range(steps, 0, 5000);
            step(&w, false);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(any_doubt_stops_a_founding),
        cmocka_unit_test(the_command_founds_only_if_no_member_answers),
        cmocka_unit_test(the_id_of_an_archive_is_kept),
        cmocka_unit_test(only_a_node_without_a_name_founds_alone),
        cmocka_unit_test(founders_need_one_whole_source),
        cmocka_unit_test(the_command_leaves_no_known_data_out),
        cmocka_unit_test(a_source_joins_only_its_own_founding),
        cmocka_unit_test(faults_never_make_two_clusters_or_block_the_founding),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
