/* Whose data a partition lacks, and for how long a node waits for it. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "cluster/wholeness/rule.h"

#define NODE(id) (UINT64_C(1) << (id))
#define BOTH     (NODE(1) | NODE(2))

/* Node 1 is linked. Node 2 has reported, and has then been unreachable for longer than the start wait. */
static const struct wholeness_members one_is_away = {.is_partial = true,
                                                     .members = BOTH,
                                                     .reported = BOTH,
                                                     .linked = NODE(1),
                                                     .heard = NODE(1),
                                                     .long_unlinked = NODE(2),
                                                     .long_unheard = NODE(2)};

static void a_whole_holder_settles_all_debts(void **state)
{
    struct wholeness_facts facts = {.holding = BOTH, .with_data = BOTH, .whole = NODE(1)};
    assert_int_equal(wholeness_creditors(0, &one_is_away, &facts), BOTH);
    facts.verified = NODE(1);
    assert_int_equal(wholeness_creditors(BOTH, &one_is_away, &facts), 0);
    facts.whole = 0; /* it serves the partition without its data */
    assert_int_equal(wholeness_creditors(BOTH, &one_is_away, &facts), NODE(2));
}

static void only_a_node_without_a_copy_presumes(void **state)
{
    struct wholeness_members members = one_is_away;
    struct wholeness_facts facts = {.holding = NODE(2)}; /* it may have got writes since its report */
    assert_int_equal(wholeness_creditors(0, &members, &facts), NODE(2));
    facts.has_copy = true;
    assert_int_equal(wholeness_creditors(0, &members, &facts), 0);
    facts = (struct wholeness_facts){0}; /* it may have taken the partition over since its report */
    assert_int_equal(wholeness_creditors(0, &members, &facts), NODE(2));
    members.heard = BOTH;
    assert_int_equal(wholeness_creditors(0, &members, &facts), 0);
    members.reported = NODE(1);
    assert_int_equal(wholeness_creditors(0, &members, &facts), NODE(2));
    facts.has_copy = true;
    assert_int_equal(wholeness_creditors(0, &members, &facts), 0);
}

static void a_debt_ends_by_evidence(void **state)
{
    struct wholeness_members members = one_is_away;
    const struct wholeness_facts facts = {.has_copy = true};
    members.reported = NODE(1);
    members.absent = NODE(2);
    assert_int_equal(wholeness_creditors(NODE(2), &members, &facts), NODE(2));
    members.reported = BOTH; /* it is back without the partition */
    assert_int_equal(wholeness_creditors(NODE(2), &members, &facts), 0);
    members.reported = members.members = NODE(1); /* it is forgotten */
    assert_int_equal(wholeness_creditors(NODE(2), &members, &facts), 0);
}

static void without_a_copy_no_timer_ends_the_wait(void **state)
{
    struct wholeness_members members = one_is_away;
    const struct wholeness_facts facts = {0};
    members.reported = NODE(1);
    members.absent = NODE(2);
    assert_int_equal(wholeness_awaited(BOTH, &members, &facts), BOTH);
    members.is_partial = false;
    assert_int_equal(wholeness_awaited(BOTH, &members, &facts), BOTH);
}

static void with_a_copy_it_waits_from_the_last_contact(void **state)
{
    struct wholeness_members members = one_is_away;
    const struct wholeness_facts facts = {.has_copy = true};
    assert_int_equal(wholeness_awaited(NODE(2), &members, &facts), 0);
    members.long_unlinked = members.long_unheard = 0;
    assert_int_equal(wholeness_awaited(NODE(2), &members, &facts), NODE(2));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_whole_holder_settles_all_debts),
        cmocka_unit_test(only_a_node_without_a_copy_presumes),
        cmocka_unit_test(a_debt_ends_by_evidence),
        cmocka_unit_test(without_a_copy_no_timer_ends_the_wait),
        cmocka_unit_test(with_a_copy_it_waits_from_the_last_contact),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
