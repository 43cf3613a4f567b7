/* Scripted and random scenarios of the lease, in virtual time. lease_net.h checks safety at each step.
 * SEED=n runs one random scenario and prints what happens. SEEDS=n runs so many, from SEED on. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <stdlib.h>
#include <cmocka.h>

#include "lease_chaos.h"

#define SEEDS_SHORT 300

static struct net *founded(unsigned count)
{
    struct net *net = net_create(count, count);
    assert_int_equal(net_settle(net, FIRST(count), 2300), 1);
    return net;
}

static void a_group_is_founded_after_the_wait(void **state)
{
    for (unsigned count = 1; count <= NODES; count++) {
        struct net *net = net_create(count, 1);
        net_run(net, 1990);
        EACH_NODE(id) assert_true(id > count || net->nodes[id].status->role == LEASE_FOLLOWER);
        unsigned home = net_settle(net, FIRST(count), 200);
        assert_int_equal(net->nodes[home].status->term, 1 << 24 | (net->nodes[home].origin & 0xffffff));
        net_destroy(net);
    }
}

static void a_killed_home_is_replaced_after_a_lease(void **state)
{
    struct net *net = founded(3);
    net_kill(net, 1);
    net_run(net, 1800);
    assert_int_equal(net_home(net), 0);
    net_run(net, 300);
    assert_int_equal(net_home(net), 2);
    net_start(net, 1, 0);
    assert_int_equal(net_settle(net, FIRST(3), 2300), 2);
    net_destroy(net);
}

static void a_handover_waits_for_no_timer(void **state)
{
    struct net *net = founded(5);
    net_write(net, 1);
    net->nodes[1].facts.is_stopping = true;
    for (unsigned i = 0; i < 8; i++) net_tick(net, 0);
    assert_int_equal(net_home(net), 2);
    net_destroy(net);
}

static uint64_t running_seed; /* 0: none has failed */

static void random_faults_break_no_invariant(void **state)
{
    const char *first = getenv("SEED"), *seeds = getenv("SEEDS");
    const uint64_t count = seeds ? strtoull(seeds, NULL, 10) : first ? 1 : SEEDS_SHORT;
    struct chaos_counts sum = {0};
    running_seed = first ? strtoull(first, NULL, 10) : 1;
    for (uint64_t i = 0; i < count; i++, running_seed++) chaos_run(running_seed, count == 1, &sum);
    running_seed = 0;
    printf("%" PRIu64 " seeds, %" PRIu64 " of them without the loss of a majority: %" PRIu64
           " homes, %" PRIu64 " changes of voters, %" PRIu64 " starts, %" PRIu64 " copies\n",
           count, sum.lossless, sum.homes, sum.voter_changes, sum.starts, sum.copies);
    if (count < SEEDS_SHORT) return;
    assert_true(sum.lossless > count / 3);
    assert_true(sum.homes > 3 * count);
    assert_true(sum.voter_changes > count);
}

static int name_failed_seed(void **state)
{
    if (running_seed) printf("Repeat it with SEED=%" PRIu64 "\n", running_seed);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_group_is_founded_after_the_wait),
        cmocka_unit_test(a_killed_home_is_replaced_after_a_lease),
        cmocka_unit_test(a_handover_waits_for_no_timer),
        cmocka_unit_test_teardown(random_faults_break_no_invariant, name_failed_seed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
