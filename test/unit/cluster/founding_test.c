/* The rules of founding, one by one, and among nodes that crash, lose their disks and get late answers. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/check.h"
#include "base/prng.h"
#include "cluster/membership/founding.h"

#define NODE(id)  (UINT64_C(1) << (id))
#define THREE     (NODE(1) | NODE(2) | NODE(3))
#define NODES_MAX 4
#define FRESH_ID  77

/* ---- single decisions ---- */

static struct founding_facts leader_of_three(void)
{
    return (struct founding_facts){
        .own = {.node = 1, .stage = FOUNDING_NEW},
        .seeds = {{.result = SEED_IS_SELF},
                  {SEED_ANSWERED, {.founders = THREE, .node = 2, .stage = FOUNDING_NEW}},
                  {SEED_ANSWERED, {.founders = THREE, .node = 3, .stage = FOUNDING_NEW}}},
        .seed_count = 3,
        .fresh_id = FRESH_ID,
        .has_waited = true};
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
    EXPECT_OBSTACLE(facts.seeds[2].state.flags = FOUNDING_HAS_MET_OUTSIDER, FOUNDING_WAITS_FOR_MEMBER);
    EXPECT_OBSTACLE(facts.callers = NODE(4), FOUNDING_WAITS_FOR_MEMBER);
}

static void the_command_founds_only_if_no_member_answers(void **state)
{
    struct founding_facts facts = leader_of_three();
    facts.is_forced = true;
    facts.seeds[2].result = SEED_PENDING;
    expect(&facts, FOUNDING_NEW, 0, FOUNDING_WAITS_FOR_FOUNDERS);
    facts.seeds[2].result = SEED_SILENT;
    expect(&facts, FOUNDING_MEMBER, FRESH_ID, FOUNDING_WAITS_FOR_NOTHING);
    facts.seeds[1].state = (struct founding_state){5, 0, 2, FOUNDING_MEMBER, FOUNDING_IS_READY};
    expect(&facts, FOUNDING_JOINING, 5, FOUNDING_WAITS_FOR_MEMBER);
}

static void the_id_of_an_archive_is_kept(void **state)
{
    struct founding_facts facts = leader_of_three();
    facts.own = (struct founding_state){.id = 9, .node = 1, .stage = FOUNDING_JOINING};
    facts.seeds[1].state = (struct founding_state){5, 0, 2, FOUNDING_MEMBER, FOUNDING_IS_READY};
    expect(&facts, FOUNDING_JOINING, 5, FOUNDING_WAITS_FOR_MEMBER);
    facts.is_id_fixed = true;
    expect(&facts, FOUNDING_JOINING, 9, FOUNDING_WAITS_FOR_FOUNDERS);
}

/* ---- under faults ---- */

struct world {
    struct prng prng;
    unsigned count, keeper; /* that one never loses its disk */
    bool has_keys;          /* the keeper */
    uint64_t id;            /* of the first member; 0: there has been none */
    struct machine {
        struct founding_facts facts;
        struct founding_seed in_flight[NODES_MAX];
        bool has_saved_table;
    } machines[NODES_MAX];
};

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
                                    .fresh_id = prng_next(&w->prng) | 1},
                          .has_saved_table = keeps_disk && m->has_saved_table};
    m->facts.seeds[index].result = SEED_IS_SELF;
    if (m->has_saved_table) m->facts.own.stage = FOUNDING_MEMBER;
    if (w->has_keys && index == w->keeper) m->facts.own.flags = FOUNDING_HAS_KEYS;
}

static void decide(struct world *w, unsigned index, bool can_store)
{
    struct founding_facts *facts = &w->machines[index].facts;
    const struct founding_state next = founding_decide(facts).next;
    if (next.id == facts->own.id || can_store) facts->own = next;
    if (facts->own.stage != FOUNDING_MEMBER) return;
    assert_true(w->id || !w->has_keys || index == w->keeper);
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
    const struct founding_state *theirs = &w->machines[seed].facts.own;
    if (m->facts.own.stage == FOUNDING_MEMBER) {
        m->has_saved_table |= !draw(w, 8);
        if (!draw(w, 4)) m->facts.own.flags = FOUNDING_IS_READY;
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
        if (w->machines[i].facts.own.stage != FOUNDING_MEMBER) return false;
    return true;
}

static void faults_never_make_two_clusters_or_block_the_founding(void **state)
{
    for (uint64_t seed = 1; seed <= 5000; seed++) {
        struct world w = {0};
        prng_seed(&w.prng, seed);
        w.count = 2 + draw(&w, NODES_MAX - 1);
        w.keeper = draw(&w, w.count);
        w.has_keys = draw(&w, 2);
        for (unsigned i = 0; i < w.count; i++) restart(&w, i, false);
        for (unsigned odds = 4 + draw(&w, 60), left = draw(&w, 600); left; left--) {
            const unsigned victim = draw(&w, w.count);
            if (!draw(&w, odds)) restart(&w, victim, victim == w.keeper || draw(&w, 2));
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
        cmocka_unit_test(faults_never_make_two_clusters_or_block_the_founding),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
