/* Whether a node may stop or leave. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "cluster/departure/rule.h"

#define NODE(id)     (UINT64_C(1) << (id))
#define UP_TO(count) (NODE((count) + 1) - 2)
#define EXPECT(facts, kind, wanted)                                                                          \
    assert_int_equal(departure_judge(&(facts), DEPARTURE_##kind).obstacle, OBSTACLE_##wanted)

/* Node 1 of a healthy cluster. */
static struct departure_facts one_of(unsigned count)
{
    const uint64_t others = UP_TO(count) & ~NODE(1);
    return (struct departure_facts){.self = NODE(1),
                                    .takers = others,
                                    .has_home_keys = true,
                                    .has_home = true,
                                    .voters = UP_TO(count),
                                    .current = others};
}

static void a_removal_counts_the_majority_after_it(void **state)
{
    struct departure_facts facts = one_of(2);
    EXPECT(facts, STOP, NO_MAJORITY);
    EXPECT(facts, LEAVE, NONE);
    facts = one_of(3);
    EXPECT(facts, STOP, NONE);
    facts.current = NODE(2);
    EXPECT(facts, LEAVE, NO_MAJORITY);
    assert_int_equal(departure_judge(&facts, DEPARTURE_STOP).number, 3);
    facts.has_home = false;
    EXPECT(facts, STOP, NO_HOME);
    facts.has_home_keys = false;
    EXPECT(facts, STOP, NONE);
}

static void a_new_member_delays_only_removals_of_voters(void **state)
{
    struct departure_facts facts = one_of(3);
    facts.copying = NODE(4);
    EXPECT(facts, STOP, NONE);
    EXPECT(facts, LEAVE, COPYING);
    facts.self = NODE(5);
    EXPECT(facts, LEAVE, NONE);
}

static void no_node_goes_during_a_load(void **state)
{
    struct departure_facts facts = one_of(3);
    facts.is_loading = true;
    EXPECT(facts, STOP, LOAD);
    facts.mode = DRAIN_HANDS_OVER;
    EXPECT(facts, LEAVE, LOAD);
}

static void partitions_need_another_holder(void **state)
{
    struct departure_facts facts = one_of(3);
    facts.held = facts.sole = 5;
    EXPECT(facts, STOP, SOLE_HOLDER);
    EXPECT(facts, LEAVE, NONE);
    facts.mode = DRAIN_KEEPS;
    EXPECT(facts, LEAVE, SOLE_HOLDER);
    facts.sole = 0;
    EXPECT(facts, LEAVE, NONE);
    facts.mode = DRAIN_HANDS_OVER;
    EXPECT(facts, STOP, HANDOVER);
    facts.missing = NODE(2);
    EXPECT(facts, LEAVE, MISSING_HOLDER);
    facts.unanswered = NODE(3);
    EXPECT(facts, LEAVE, UNANSWERED);
    facts.full = NODE(3);
    EXPECT(facts, LEAVE, NO_ROOM);
    facts.takers = 0;
    EXPECT(facts, LEAVE, NO_TAKER);
}

/* All nodes that are up drain, in the order of their IDs. Returns those that may go. */
static uint64_t drain_all(unsigned count, uint64_t up)
{
    uint64_t gone = 0;
    for (unsigned id = 1; id <= count; id++) {
        struct departure_facts facts = one_of(count);
        facts.self = NODE(id);
        facts.mode = DRAIN_HANDS_OVER;
        facts.takers = NODE(count + 1);
        facts.current = up & ~facts.self;
        facts.ahead = up & UP_TO(id - 1);
        if (!departure_judge(&facts, DEPARTURE_LEAVE).obstacle) gone |= up & facts.self;
    }
    return gone;
}

static void concurrent_drains_leave_every_committed_entry(void **state)
{
    for (unsigned count = 1; count <= 7; count++) {
        for (uint64_t up = 2; up <= UP_TO(count); up += 2) {
            const uint64_t gone = drain_all(count, up);
            for (uint64_t having = 2; gone && having <= UP_TO(count); having += 2)
                if (2 * __builtin_popcountll(having) > (int)count) assert_true(having & up & ~gone);
        }
    }
    assert_int_equal(drain_all(3, UP_TO(3)), NODE(1));
    assert_int_equal(drain_all(4, UP_TO(4)), NODE(1));
    assert_int_equal(drain_all(5, UP_TO(5)), NODE(1) | NODE(2));
}

static void each_obstacle_has_a_reason_that_fits(void **state)
{
    char text[DEPARTURE_REASON_MAX];
    assert_string_equal(departure_explain((struct departure_verdict){0}, text), "");
    for (enum departure_obstacle each = OBSTACLE_STARTING; each <= OBSTACLE_NO_MAJORITY; each++)
        assert_in_range(strlen(departure_explain((struct departure_verdict){each, 256}, text)), 10,
                        sizeof text - 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_removal_counts_the_majority_after_it),
        cmocka_unit_test(a_new_member_delays_only_removals_of_voters),
        cmocka_unit_test(no_node_goes_during_a_load),
        cmocka_unit_test(partitions_need_another_holder),
        cmocka_unit_test(concurrent_drains_leave_every_committed_entry),
        cmocka_unit_test(each_obstacle_has_a_reason_that_fits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
