/* Placement: shares are even and move little, copies spread over zones, and a partition changes hands in
 * order. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>

#include "cluster/placement/rules/choice.h"
#include "cluster/placement/rules/holding.h"
#include "cluster/placement/rules/primaries.h"
#include "cluster/placement/rules/ranking.h"

#define NODE(id) (UINT64_C(1) << (id))

static struct ranking ranking;

/* Ranks the nodes from `first` on, which take turns in so many zones. Returns them. */
static uint64_t rank(unsigned first, unsigned count, unsigned zones)
{
    static struct member_table table;
    table = (struct member_table){0};
    for (unsigned node = first; node < first + count; node++) {
        table.entries[node].version = 1;
        if (zones) (void)snprintf(table.entries[node].zone, MEMBER_ZONE_MAX, "zone-%u", node % zones);
    }
    ranking_follow(&ranking, &table);
    return member_table_nodes(&table);
}

static unsigned share_of(unsigned node, uint64_t nodes, unsigned factor)
{
    unsigned share = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        share += ranking_holders(&ranking, p, nodes, factor) >> node & 1;
    return share;
}

/* Members that computed other scores would disagree for ever. */
static void the_scores_are_fixed(void **state)
{
    static const unsigned expected[] = {45, 41, 40, 36, 34, 38, 12, 45};
    const uint64_t nodes = rank(1, ORIGIN_NODES - 1, 0);
    for (unsigned i = 0; i < ARRAY_LEN(expected); i++)
        assert_int_equal(ranking_best(&ranking, i * 36, nodes), expected[i]);
    assert_int_equal(ranking_best(&ranking, 0, 0), 0);
}

static void six_nodes_with_two_copies_hold_about_a_third_each(void **state)
{
    for (unsigned first = 1; first + 6 <= ORIGIN_NODES; first++) {
        const uint64_t nodes = rank(first, 6, 0);
        for (unsigned node = first; node < first + 6; node++)
            assert_in_range(share_of(node, nodes, 2), 0.8 * PARTITION_COUNT / 3, 1.2 * PARTITION_COUNT / 3);
    }
}

static void only_a_new_nodes_share_moves(void **state)
{
    for (unsigned count = 2; count < ORIGIN_NODES; count++) {
        const uint64_t nodes = rank(1, count, count % 4);
        for (unsigned p = 0; p < PARTITION_COUNT; p++) {
            const uint64_t before = ranking_holders(&ranking, p, nodes & ~NODE(count), 2);
            const uint64_t after = ranking_holders(&ranking, p, nodes, 2);
            assert_int_equal(__builtin_popcountll(after), 2);
            assert_int_equal(after & ~before & ~NODE(count), 0);
        }
    }
}

static void copies_spread_evenly_over_zones(void **state)
{
    const uint64_t nodes = rank(1, 9, 3);
    for (unsigned factor = 1; factor <= 10; factor++) {
        for (unsigned p = 0; p < PARTITION_COUNT; p++) {
            const uint64_t holders = ranking_holders(&ranking, p, nodes, factor);
            const unsigned copies = factor < 9 ? factor : 9;
            assert_int_equal(__builtin_popcountll(holders), copies);
            for (unsigned node = 1; node <= 3; node++)
                assert_in_range(__builtin_popcountll(ranking_neighbours(&ranking, node, holders)), copies / 3,
                                (copies + 2) / 3);
        }
    }
    assert_int_equal(ranking_holders(&ranking, 0, nodes, 0), nodes);
}

static void the_factor_counts_in_each_site(void **state)
{
    static struct member_table table;
    const uint64_t sites[] = {NODE(1) | NODE(3) | NODE(5) | NODE(7), NODE(2) | NODE(4) | NODE(6) | NODE(8)};
    for (unsigned node = 1; node <= 9; node++) {
        table.entries[node].version = 1;
        table.entries[node].zone[0] = node <= 4 ? 'x' : 'y';
        if (node < 9) table.entries[node].site[0] = node % 2 ? 'a' : 'b';
    }
    ranking_follow(&ranking, &table);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const uint64_t holders = ranking_holders(&ranking, p, member_table_nodes(&table), 2);
        assert_int_equal(__builtin_popcountll(holders), 4);
        for (size_t i = 0; i < ARRAY_LEN(sites); i++) {
            assert_int_equal(__builtin_popcountll(ranking_neighbours(&ranking, 1, holders & sites[i])), 1);
            assert_int_equal(ranking_holders(&ranking, p, sites[i], 2), holders & sites[i]);
        }
    }
}

/* ---- one partition ---- */

/* Nodes 1 and 2 are linked, and 1 serves it. */
static const struct holding_facts newcomer = {.is_assigned = true,
                                              .has_started = true,
                                              .is_patient = true,
                                              .linked = NODE(1) | NODE(2),
                                              .heard = NODE(1) | NODE(2),
                                              .having = NODE(1) | NODE(2),
                                              .serving = NODE(1)};

static void a_node_serves_once_it_has_copied_a_holder(void **state)
{
    struct holding_facts facts = newcomer;
    assert_int_equal(holding_next(HOLDING_NONE, &facts), HOLDING_GAINS);
    facts.verified = NODE(1);
    assert_int_equal(holding_next(HOLDING_GAINS, &facts), HOLDING_GAINS); /* node 2 may have more */
    facts.is_patient = false;
    assert_int_equal(holding_next(HOLDING_GAINS, &facts), HOLDING_SERVES);
    facts.verified = NODE(2);
    assert_int_equal(holding_next(HOLDING_GAINS, &facts), HOLDING_GAINS);
    facts.verified = facts.linked;
    facts.lacks_data = true;
    assert_int_equal(holding_next(HOLDING_GAINS, &facts), HOLDING_GAINS);
    facts.lacks_data = facts.has_started = false;
    assert_int_equal(holding_next(HOLDING_GAINS, &facts), HOLDING_GAINS);
}

static void a_node_that_reaches_no_holder_serves_what_it_has(void **state)
{
    struct holding_facts facts = {.is_assigned = true, .has_started = true, .is_patient = true};
    assert_int_equal(holding_next(HOLDING_GAINS, &facts), HOLDING_SERVES); /* nobody else has it */
    facts.having = NODE(1);
    assert_int_equal(holding_next(HOLDING_GAINS, &facts), HOLDING_GAINS);
    facts.is_patient = false;
    assert_int_equal(holding_next(HOLDING_GAINS, &facts), HOLDING_SERVES);
    facts.heard = NODE(1); /* it lives, behind a broken link */
    assert_int_equal(holding_next(HOLDING_GAINS, &facts), HOLDING_GAINS);
    facts.has_data = true;
    assert_int_equal(holding_next(HOLDING_GAINS, &facts), HOLDING_SERVES);
}

static void a_node_drops_only_what_all_new_holders_have_confirmed(void **state)
{
    struct holding_facts facts = newcomer;
    facts.is_assigned = false;
    facts.has_data = true;
    assert_int_equal(holding_next(HOLDING_SERVES, &facts), HOLDING_SERVES); /* nobody else is assigned */
    assert_int_equal(holding_next(HOLDING_FINAL, &facts), HOLDING_FINAL);
    facts.assigned = facts.linked;
    assert_int_equal(holding_next(HOLDING_SERVES, &facts), HOLDING_SERVES);
    facts.serving = facts.linked;
    assert_int_equal(holding_next(HOLDING_SERVES, &facts), HOLDING_SEALED);
    facts.confirmed = facts.linked;
    assert_int_equal(holding_next(HOLDING_SEALED, &facts), HOLDING_SEALED);
    facts.is_final = true;
    assert_int_equal(holding_next(HOLDING_SEALED, &facts), HOLDING_FINAL);
    assert_int_equal(holding_next(HOLDING_FINAL, &facts), HOLDING_DROPS);
    facts.confirmed = NODE(2);
    assert_int_equal(holding_next(HOLDING_FINAL, &facts), HOLDING_FINAL);
    facts.serving = 0; /* they have died */
    assert_int_equal(holding_next(HOLDING_FINAL, &facts), HOLDING_GAINS);
}

static void a_drop_ends_before_the_partition_is_taken_again(void **state)
{
    struct holding_facts facts = newcomer;
    facts.has_data = true;
    facts.assigned = facts.confirmed = NODE(1);
    assert_int_equal(holding_next(HOLDING_FINAL, &facts), HOLDING_GAINS);
    assert_int_equal(holding_next(HOLDING_DROPS, &facts), HOLDING_DROPS);
    facts.has_data = false;
    assert_int_equal(holding_next(HOLDING_DROPS, &facts), HOLDING_NONE);
}

static void holders_in_the_best_condition_are_chosen(void **state)
{
    struct conditions conditions = {0};
    const uint64_t holders = NODE(1) | NODE(2) | NODE(3);
    assert_int_equal(choice_candidates(&conditions, holders, 1), holders);
    conditions.of[1] = CONDITION_STALLED;
    conditions.of[2] = CONDITION_CATCHING_UP;
    assert_int_equal(choice_candidates(&conditions, holders, 1), NODE(3));
    conditions.of[3] = CONDITION_CANNOT_WRITE;
    assert_int_equal(choice_candidates(&conditions, holders, 1), NODE(2));
    assert_int_equal(choice_candidates(&conditions, NODE(1), 1), NODE(1));
    assert_int_equal(choice_candidates(&conditions, 0, 1), 0);
}

static void a_holder_keeps_its_commands_until_the_next_has_its_writes(void **state)
{
    struct conditions conditions = {.of[1] = CONDITION_CATCHING_UP, .trails[2] = NODE(1)};
    const uint64_t holders = NODE(1) | NODE(2);
    assert_int_equal(choice_candidates(&conditions, holders, 1), NODE(1));
    conditions.of[1] = CONDITION_CANNOT_WRITE;
    assert_int_equal(choice_candidates(&conditions, holders, 1), NODE(2));
    conditions.of[1] = CONDITION_CATCHING_UP;
    conditions.trails[2] = 0;
    assert_int_equal(choice_candidates(&conditions, holders, 1), NODE(2));
}

static void primaries_have_few_ranges_and_even_shares(void **state)
{
    const struct {
        unsigned nodes, factor, ranges;
    } cases[] = {{3, 0, 3}, {7, 0, 7}, {3, 2, 90}, {6, 3, 110}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const uint64_t nodes = rank(1, cases[i].nodes, 0);
        uint64_t assigned[PARTITION_COUNT];
        uint64_t candidates[PARTITION_COUNT];
        uint8_t all[PARTITION_COUNT];
        uint8_t without_one[PARTITION_COUNT];
        unsigned shares[ORIGIN_NODES] = {0};
        unsigned ranges = 0;
        for (unsigned p = 0; p < PARTITION_COUNT; p++) {
            assigned[p] = ranking_holders(&ranking, p, nodes, cases[i].factor);
            candidates[p] = assigned[p] & ~NODE(1);
        }
        primaries_choose(assigned, assigned, all);
        primaries_choose(assigned, candidates, without_one);
        for (unsigned p = 0; p < PARTITION_COUNT; p++) {
            assert_true(assigned[p] & NODE(all[p]) && candidates[p] & NODE(without_one[p]));
            assert_true(all[p] == 1 || without_one[p] == all[p]);
            ranges += !p || all[p] != all[p - 1];
            shares[all[p]]++;
        }
        assert_in_range(ranges, cases[i].nodes, cases[i].ranges);
        for (unsigned node = 1; node <= cases[i].nodes; node++)
            assert_in_range(shares[node] * cases[i].nodes, PARTITION_COUNT * 3 / 4, PARTITION_COUNT * 5 / 4);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_scores_are_fixed),
        cmocka_unit_test(six_nodes_with_two_copies_hold_about_a_third_each),
        cmocka_unit_test(only_a_new_nodes_share_moves),
        cmocka_unit_test(copies_spread_evenly_over_zones),
        cmocka_unit_test(the_factor_counts_in_each_site),
        cmocka_unit_test(a_node_serves_once_it_has_copied_a_holder),
        cmocka_unit_test(a_node_that_reaches_no_holder_serves_what_it_has),
        cmocka_unit_test(a_node_drops_only_what_all_new_holders_have_confirmed),
        cmocka_unit_test(a_drop_ends_before_the_partition_is_taken_again),
        cmocka_unit_test(primaries_have_few_ranges_and_even_shares),
        cmocka_unit_test(holders_in_the_best_condition_are_chosen),
        cmocka_unit_test(a_holder_keeps_its_commands_until_the_next_has_its_writes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
