/* Scripted and random scenarios of the lease, in virtual time. lease_check.h checks safety at each step.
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
    net_lose_record(&net->nodes[1]);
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

static void a_home_does_not_take_its_place_back_from_a_slow_successor(void **state)
{
    struct net *net = founded(3);
    net->nodes[1].facts.hands_over = true;
    net->nodes[2].paused_until_us = net->now_us + 400 * MS;
    net->nodes[3].facts.is_stopping = true; /* it votes, but does not campaign */
    net_run(net, 1000);
    assert_int_equal(net_home(net), 2);
    net_destroy(net);
}

/* Three nodes under `appendfsync always`. */
static struct net *founded_on_disks(void)
{
    struct net *net = founded(3);
    EACH_NODE(id) net->nodes[id].syncs_always = true;
    net_run(net, 100);
    return net;
}

static bool is_committed(const struct net *net, unsigned home)
{
    return net->nodes[home].status->committed == net_mark(net, net->nodes[home].log)->index;
}

/* Waits for a home and has it commit an entry. Returns the home. */
static unsigned commit_within(struct net *net, int64_t ms)
{
    for (; ms > 0 && !net_home(net); ms -= 10) net_run(net, 10);
    const unsigned home = net_home(net);
    assert_true(home && net_write(net, home));
    for (; ms > 0 && !is_committed(net, home); ms -= 10) net_run(net, 10);
    assert_true(is_committed(net, home));
    return home;
}

static void the_last_follower_restarts_with_a_whole_log(void **state)
{
    struct net *net = founded(3);
    net_kill(net, 3);
    commit_within(net, 100);
    net_stop(net, 2);
    net_start(net, 2, net->nodes[2].log);
    assert_true(net->nodes[2].status->may_vote);
    commit_within(net, 100);
    net_run(net, 5000);
    assert_int_equal(net->terms_served, 1);
    net_destroy(net);
}

/* If it is down for longer than the lease, its vote elects the old home again. */
static void the_last_follower_restarts_with_a_short_log(void **state)
{
    for (unsigned variant = 0; variant < 4; variant++) {
        const bool is_late = variant & 1;
        struct net *net = founded(3);
        const unsigned log = variant & 2 ? net->nodes[2].log : 0;
        net_kill(net, 3);
        commit_within(net, 100);
        net_kill(net, 2);
        net_run(net, is_late ? 3000 : 0);
        net_start(net, 2, log);
        assert_false(net->nodes[2].status->may_vote);
        assert_int_equal(commit_within(net, is_late ? 2500 : 200), 1);
        assert_int_equal(net->terms_served, 1 + is_late);
        assert_int_equal(net->reports, 0);
        net_destroy(net);
    }
}

static void a_node_without_a_log_keeps_its_record_while_it_is_cut_off(void **state)
{
    struct net *net = founded(3);
    net_kill(net, 3);
    net->copy_us = 100000 * MS;
    net_start(net, 2, 0);
    net_run(net, 500);
    net_isolate(net, 2, true);
    net_run(net, 3000);
    assert_int_equal(net->nodes[2].status->group, 0);
    net->copy_us = 0;
    net_isolate(net, 2, false);
    assert_int_equal(commit_within(net, 2500), 1);
    net_destroy(net);
}

static void a_short_log_elects_no_follower_of_its_last_term(void **state)
{
    struct net *net = founded(3);
    const unsigned log = net->nodes[2].log;
    net_isolate(net, 3, true);
    commit_within(net, 100);
    net_kill(net, 1);
    net_start(net, 2, log);
    net_isolate(net, 3, false);
    net_run(net, 10000);
    assert_int_equal(net_home(net), 0);
    net_destroy(net);
}

static void any_majority_serves_after_a_power_loss(void **state)
{
    for (unsigned dead = 1; dead <= 3; dead++) {
        struct net *net = founded_on_disks();
        net_isolate(net, 3, true);
        commit_within(net, 100);
        const unsigned committed = net->nodes[1].log;
        EACH_NODE(id) net->nodes[id].sync_us = INT64_MAX;
        net_write(net, 1);
        net_run(net, 100);
        assert_int_equal(net->nodes[2].log, net->nodes[1].log);
        assert_false(is_committed(net, 1));
        FOR_EACH_NODE(id, FIRST(3)) net_kill(net, id);
        EACH_NODE(id) net->nodes[id].sync_us = 0;
        net_isolate(net, 3, false);
        FOR_EACH_NODE(id, FIRST(3) & ~BIT(dead)) net_start(net, id, net->nodes[id].disk.log);
        assert_true(net_includes(net, net->nodes[commit_within(net, 2500)].log, committed));
        assert_int_equal(net->reports, 0);
        net_destroy(net);
    }
}

static void a_home_commits_only_what_it_has_synced(void **state)
{
    struct net *net = founded_on_disks();
    net->nodes[1].sync_us = net->now_us + 500 * MS;
    net_write(net, 1);
    net_run(net, 400);
    assert_int_equal(net->nodes[2].held, net->nodes[1].log);
    assert_false(is_committed(net, 1));
    net_run(net, 200);
    assert_true(is_committed(net, 1));
    net_destroy(net);
}

/* Node 2 has promised a term that node 3 has never heard of. */
static void a_restarted_node_campaigns_above_its_promise(void **state)
{
    struct net *net = founded_on_disks();
    net_kill(net, 3);
    commit_within(net, 100);
    net->writer_delay_us = 100000 * MS;
    net_start(net, 1, net->nodes[1].log);
    net_run(net, 6000);
    const uint64_t promised = net->nodes[2].disk.record.promised;
    assert_true(promised >> TERM_ORIGIN_BITS > 1 && net->nodes[2].facts.log.term >> TERM_ORIGIN_BITS == 1);
    net_kill(net, 1);
    net->writer_delay_us = 0;
    EACH_NODE(id) net->nodes[id].writer_us = 0;
    FOR_EACH_NODE(id, BIT(2) | BIT(3)) net_start(net, id, net->nodes[id].log);
    assert_int_equal(net->nodes[2].lease->state.promised, promised);
    assert_int_equal(commit_within(net, 2500), 2);
    assert_true(net->nodes[2].status->term >> TERM_ORIGIN_BITS > promised >> TERM_ORIGIN_BITS);
    net_destroy(net);
}

/* Node 3 misses the last entry, but has heard that node 2 went past its old disk. */
static void a_recognized_old_disk_elects_nobody(void **state)
{
    struct net *net = founded_on_disks();
    const struct disk old = net->nodes[2].disk;
    commit_within(net, 100);
    net_run(net, 1100);
    net_isolate(net, 3, true);
    commit_within(net, 100);
    net_kill(net, 1);
    net->nodes[2].disk = old;
    net->nodes[2].has_old_disk = true;
    net_start(net, 2, old.log);
    assert_true(net->nodes[2].status->may_vote);
    net_isolate(net, 3, false);
    net->wires[3][2].is_held = true;
    net_run(net, 5000);
    assert_int_equal(net->nodes[3].campaign,
                     0); /* it does not count on node 2, which has not been told yet */
    net->wires[3][2].is_held = false;
    net_run(net, 5000);
    assert_int_equal(net_home(net), 0);
    assert_true(net->nodes[2].status->has_old_disk && !net->nodes[2].disk.record.is_trusted);
    net_start(net, 1, net->nodes[1].log);
    assert_int_equal(net_settle(net, FIRST(3), 5000), 1);
    net_destroy(net);
}

static void a_node_keeps_its_vote_during_a_copy(void **state)
{
    struct net *net = founded(3);
    net_isolate(net, 1, true);
    net_write(net, 1);
    net_run(net, 2500);
    assert_int_equal(commit_within(net, 100), 2);
    const unsigned copies = net->copies;
    net->copy_us = 100000 * MS;
    net_isolate(net, 1, false);
    net_run(net, 500);
    assert_int_equal(net->copies, copies + 1);
    net_kill(net, 2);
    net->copy_us = 0;
    assert_int_equal(commit_within(net, 2500), 3);
    net_destroy(net);
}

static void an_ailing_home_is_replaced_without_waiting_for_its_lease(void **state)
{
    for (enum lease_health health = LEASE_CANNOT_WRITE; health <= LEASE_STALLED; health++) {
        struct net *net = founded(3);
        net->nodes[1].facts.health = health;
        net_run(net, 10);
        assert_int_equal(commit_within(net, 200), 2);
        assert_int_equal(net->nodes[1].facts.writer_term != 0, health == LEASE_STALLED);
        net->nodes[1].facts.health = LEASE_SOUND;
        assert_int_equal(net_settle(net, FIRST(3), 500), 2);
        net_destroy(net);
    }
}

static void a_stalled_home_is_replaced_with_a_voter_that_it_does_not_reach(void **state)
{
    for (unsigned size = 3; size <= 5; size += 2) {
        struct net *net = founded(size);
        if (size == 5) net_kill(net, 5);
        net_cut(net, 1, 2, true);
        net_run(net, 5000);
        assert_int_equal(net_home(net), 1);
        net->nodes[1].facts.health = LEASE_STALLED;
        net_run(net, 2500);
        assert_in_range(commit_within(net, 500), 2, 4);
        net_destroy(net);
    }
}

static void an_ailing_home_that_cannot_be_replaced_stays(void **state)
{
    struct net *net = founded(3);
    net_kill(net, 3);
    net_run(net, 100);
    net->nodes[1].facts.health = LEASE_STALLED;
    net_run(net, 5000);
    assert_int_equal(net_home(net), 1);
    assert_int_equal(net->terms_served, 1);
    net_destroy(net);
}

/* Without its log and its member table, and cut off. It is its own seed. */
static void start_alone(struct net *net, unsigned id)
{
    net_isolate(net, id, true);
    net->nodes[id].facts.members = 0;
    net_start(net, id, 0);
}

static void a_node_that_remembers_a_group_does_not_found_alone(void **state)
{
    struct net *net = founded(3);
    const uint64_t group = net->nodes[1].status->group;
    start_alone(net, 1);
    net_run(net, 10000);
    assert_true(net->nodes[1].status->awaits_voters && !net->nodes[1].status->group);
    net->nodes[1].facts.members = FIRST(3);
    net_isolate(net, 1, false);
    assert_int_equal(net_settle(net, FIRST(3), 500), 2);
    assert_int_equal(net->nodes[1].status->group, group);
    net_destroy(net);
}

/* Nodes 1 and 2 have begun again with empty disks. Node 3 returns while they have a home, or restart. */
static void a_log_without_a_majority_displaces_none_that_has_one(void **state)
{
    for (int restarts = 0; restarts < 2; restarts++) {
        struct net *net = founded(3);
        net_stop(net, 3);
        FOR_EACH_NODE(id, FIRST(2)) {
            net_kill(net, id);
            net_lose_record(&net->nodes[id]);
            net->nodes[id].facts.members = FIRST(2);
            net_start(net, id, 0);
        }
        assert_true(net_settle(net, FIRST(2), 5000));
        const uint64_t group = net->nodes[1].status->group;
        FOR_EACH_NODE(id, restarts ? FIRST(2) : 0) net_stop(net, id);
        FOR_EACH_NODE(id, FIRST(3)) {
            net->nodes[id].facts.members = FIRST(3);
            if (!net->nodes[id].lease) net_start(net, id, net->nodes[id].disk.log);
        }
        assert_true(net_settle(net, FIRST(3), 10000));
        FOR_EACH_NODE(id, FIRST(3)) assert_int_equal(net->nodes[id].status->group, group);
        net_destroy(net);
    }
}

static void only_one_half_of_the_voters_founds_again(void **state)
{
    struct net *net = founded(2);
    start_alone(net, 1);
    start_alone(net, 2);
    net_run(net, 10000);
    assert_true(net->nodes[1].status->may_lack_entries);
    assert_true(net->nodes[2].status->awaits_voters && !net->nodes[2].status->group);
    net_destroy(net);
}

static void a_founder_reports_the_group_that_its_voters_remember(void **state)
{
    struct net *net = founded(3);
    net_lose_record(&net->nodes[1]);
    FOR_EACH_NODE(id, FIRST(3)) net_start(net, id, 0);
    assert_int_equal(net_settle(net, FIRST(3), 2500), 1);
    assert_true(net->nodes[1].status->may_lack_entries);
    net_destroy(net);
}

/* Nodes 2 and 3 commit an entry by themselves, before node 1 has heard that 3 is a voter. */
static void a_loss_by_an_added_voter_is_reported(void **state)
{
    struct net *net = founded(2);
    net->nodes[1].facts.hands_over = true;
    net_run(net, 100);
    assert_int_equal(commit_within(net, 100), 2);
    FOR_EACH_NODE(id, FIRST(3)) net->nodes[id].facts.members = FIRST(3);
    net_isolate(net, 3, true);
    net_start(net, 3, 0);
    net_run(net, 2500);
    net->wires[2][1].is_held = true;
    net_cut(net, 2, 3, false);
    net_run(net, 500);
    assert_int_equal(net->nodes[2].facts.log.voters, FIRST(3));
    assert_true(is_committed(net, 2));
    FOR_EACH_NODE(id, BIT(2) | BIT(3)) {
        net_lose_record(&net->nodes[id]);
        net_start(net, id, 0);
    }
    net->wires[2][1].is_held = false;
    net_isolate(net, 1, false);
    assert_int_equal(net_settle(net, FIRST(3), 5000), 1);
    assert_int_equal(net->reports, 1);
    net_destroy(net);
}

static void the_loss_of_a_minority_is_not_reported(void **state)
{
    struct net *net = founded(2);
    net_lose_record(&net->nodes[1]);
    net_start(net, 1, 0);
    assert_int_equal(net_settle(net, FIRST(2), 5000), 2);
    assert_int_equal(net->reports, 0);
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
           " homes, %" PRIu64 " changes of voters, %" PRIu64 " copies, %" PRIu64 " detached logs, %" PRIu64
           " bare majorities, %" PRIu64 " starts (%" PRIu64 " whole, %" PRIu64 " short, %" PRIu64
           " from old disks)\n",
           count, sum.lossless, sum.homes, sum.voter_changes, sum.copies, sum.detachments, sum.majorities,
           sum.starts, sum.whole_starts, sum.short_starts, sum.old_disks);
    if (count < SEEDS_SHORT) return;
    assert_true(sum.lossless > count / 3);
    assert_true(sum.homes > 3 * count);
    assert_true(sum.voter_changes > count);
    assert_true(sum.whole_starts > count && sum.short_starts > count);
    assert_true(sum.majorities > count / 20);
    assert_true(sum.old_disks > count / 20 && sum.detachments > count / 20);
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
        cmocka_unit_test(a_home_does_not_take_its_place_back_from_a_slow_successor),
        cmocka_unit_test(the_last_follower_restarts_with_a_whole_log),
        cmocka_unit_test(the_last_follower_restarts_with_a_short_log),
        cmocka_unit_test(a_node_without_a_log_keeps_its_record_while_it_is_cut_off),
        cmocka_unit_test(a_short_log_elects_no_follower_of_its_last_term),
        cmocka_unit_test(any_majority_serves_after_a_power_loss),
        cmocka_unit_test(a_home_commits_only_what_it_has_synced),
        cmocka_unit_test(a_restarted_node_campaigns_above_its_promise),
        cmocka_unit_test(a_recognized_old_disk_elects_nobody),
        cmocka_unit_test(a_node_keeps_its_vote_during_a_copy),
        cmocka_unit_test(an_ailing_home_is_replaced_without_waiting_for_its_lease),
        cmocka_unit_test(a_stalled_home_is_replaced_with_a_voter_that_it_does_not_reach),
        cmocka_unit_test(an_ailing_home_that_cannot_be_replaced_stays),
        cmocka_unit_test(a_node_that_remembers_a_group_does_not_found_alone),
        cmocka_unit_test(a_log_without_a_majority_displaces_none_that_has_one),
        cmocka_unit_test(only_one_half_of_the_voters_founds_again),
        cmocka_unit_test(a_founder_reports_the_group_that_its_voters_remember),
        cmocka_unit_test(a_loss_by_an_added_voter_is_reported),
        cmocka_unit_test(the_loss_of_a_minority_is_not_reported),
        cmocka_unit_test_teardown(random_faults_break_no_invariant, name_failed_seed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
