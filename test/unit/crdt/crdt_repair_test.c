/* Merkle repair in scripted cases: what it costs, that it ends under load, and the late keys of R3. */
#include "crdt_repair_link.h"

#include "crdt/repair/tree.h"

#define THIRD (&world.nodes[2])

static void begin_equal(unsigned keys, unsigned caches, size_t dirty_bytes)
{
    link_begin("a scripted repair", 1, 3, caches, dirty_bytes);
    fill(SOURCE, 0, keys, "1");
    struct repair_counts counts = link_repair(RECEIVER, SOURCE);
    assert_int_equal(counts.keys_received, keys);
    assert_false(pipe_has(&wire.to_receiver, MESSAGE_OFFER, 0));
    expect_equal_digests(RECEIVER, SOURCE);
}

static bool exists(struct node *node, const char *key)
{
    run(node, "EXISTS %s", key);
    return word_number(answer.words[0]) == 1;
}

/* Up to the receiver's FINISH, which the source has not got yet. */
static void run_until_finish(void)
{
    for (step_receiver(); !pipe_has(&wire.to_source, MESSAGE_FINISH, 0); step_receiver()) {
        while (!pipe_is_empty(&wire.to_source)) feed_source();
        step_source();
        while (!pipe_is_empty(&wire.to_receiver)) feed_receiver();
        assert_true(link_is_busy());
    }
}

/* True: the receiver has held its writes. */
static bool finish(void)
{
    bool has_held = false;
    for (; link_is_busy(); link_turn()) has_held |= hold() == REPAIR_HOLD_WRITES;
    expect_done();
    return has_held;
}

/* ---- costs ---- */

static void test_cost_follows_the_difference(void **state)
{
    begin_equal(20000, 0, REPAIR_DIRTY_BYTES);
    link_repair(RECEIVER, SOURCE); /* the join has made the receiver's tree stale */
    assert_in_range(repair_tree_bytes(wire.trees[0]), 1, 20000 / 2);

    wire.work = 1; /* so any scan would take many turns */
    link_open(RECEIVER, SOURCE);
    assert_in_range(link_run(), 1, 5);
    expect_done();
    assert_in_range(link_bytes(), 1, 150);

    wire.work = 1000;
    run(SOURCE, "SET f0 2");
    run(SOURCE, "DEL f2");
    run(SOURCE, "SET new 1");
    run(RECEIVER, "SET own 1");
    assert_int_equal(link_repair(RECEIVER, SOURCE).keys_received, 4);
    assert_in_range(link_bytes(), 1, 12000);
    assert_true(exists(RECEIVER, "new") && exists(RECEIVER, "own") && !exists(RECEIVER, "f2"));
    link_repair(SOURCE, RECEIVER);
    expect_equal_digests(RECEIVER, SOURCE);
}

/* A key with a note in the side table is met twice by crdt_scan(), and another node may have no such note. */
static void test_a_key_in_both_tables_counts_once(void **state)
{
    link_begin("a key in both tables", 1, 2, 0, REPAIR_DIRTY_BYTES);
    run(SOURCE, "SET k a");
    run(SOURCE, "APPEND k b");
    assert_true(crdt_side_records(SOURCE->crdt) > 0);
    struct tree_version *version = NULL;
    assert_true(tree_refresh(wire.trees[1], tree_ticket(wire.trees[1]), 1000, &version));
    assert_int_equal(tree_digest(version, 0, 0), crdt_digest(SOURCE->crdt, 0, SLICE(TAG "k")));
    tree_release(version);
}

static void test_trees_of_different_depths(void **state)
{
    begin_equal(5000, 0, REPAIR_DIRTY_BYTES);
    run(SOURCE, "FLUSHALL");
    fill(SOURCE, 0, 200, "2");
    rest(3);
    assert_true(link_repair(RECEIVER, SOURCE).keys_joined >= 5000);
    assert_int_equal(partition_count_hint(RECEIVER->partition, false), 200);
}

static void test_a_step_is_bounded(void **state)
{
    link_begin("bounded steps", 1, 2, 0, REPAIR_DIRTY_BYTES);
    fill(SOURCE, 0, 3 * REPAIR_OFFERS_MAX / 2, "1");
    fill(RECEIVER, 0, 3 * REPAIR_OFFERS_MAX / 2, "2");
    link_open(RECEIVER, SOURCE);
    while (!pipe_has(&wire.to_receiver, MESSAGE_OFFER, 0)) {
        size_t before = link_bytes();
        link_turn();
        assert_in_range(link_bytes() - before, 0, 60 * wire.work);
    }
    while (wire.source_status == REPAIR_WORKING) step_source();
    assert_false(pipe_has(&wire.to_receiver, MESSAGE_OFFERED, 0)); /* it waits for answers */
    for (uint64_t joined = 0; link_is_busy(); joined = repair_receiver_counts(wire.receiver).keys_joined) {
        link_turn();
        assert_in_range(repair_receiver_counts(wire.receiver).keys_joined - joined, 0, wire.work);
    }
    expect_done();
}

/* ---- load ---- */

static void test_it_ends_under_writes_that_outrun_its_work(void **state)
{
    begin_equal(2000, 0, 4000);
    fill(SOURCE, 0, 100, "2");
    wire.work = 40;
    link_open(RECEIVER, SOURCE);
    unsigned next = 2000, at_summary = 0;
    for (unsigned turns = 0; hold() != REPAIR_HOLD_ALL; turns++, link_turn()) {
        assert_true(link_is_busy() && turns < 2000 && hold() == REPAIR_HOLD_STREAMS);
        for (unsigned i = 0; i < 60; i++)
            fill(SOURCE, (turns * 60 + i) % 2000, (turns * 60 + i) % 2000 + 1, "3");
        fill(RECEIVER, 100000, 100060, "4");
        fill(SOURCE, next, next + 5, "5");
        at_summary = next += 5;
    }
    finish();
    assert_int_equal(repair_receiver_counts(wire.receiver).rounds, 1);
    assert_int_equal(partition_count_hint(RECEIVER->partition, false), at_summary + 60);
    link_repair(SOURCE, RECEIVER);
    expect_equal_digests(RECEIVER, SOURCE);
}

static void test_a_full_dirty_set_costs_another_round(void **state)
{
    begin_equal(1000, 0, 200);
    link_open(RECEIVER, SOURCE);
    run_until_finish();
    fill(SOURCE, 0, 100, "2");
    finish();
    assert_int_equal(repair_receiver_counts(wire.receiver).rounds, 2);
    assert_int_equal(repair_receiver_counts(wire.receiver).keys_joined, 100);
    expect_equal_digests(RECEIVER, SOURCE);
}

static void test_a_flush_voids_what_was_spooled(void **state)
{
    begin_equal(0, 0, REPAIR_DIRTY_BYTES);
    fill(SOURCE, 0, 100, "1");
    crdt_set_members(SOURCE->crdt, 0, 0); /* all is stable, so the flush names no key */
    link_open(RECEIVER, SOURCE);
    run_until_finish();
    assert_int_equal(repair_receiver_counts(wire.receiver).keys_received, 100);
    run(SOURCE, "FLUSHDB");
    finish();
    assert_int_equal(partition_keys(RECEIVER->partition, 0), 0);
    assert_int_equal(partition_keys(RECEIVER->partition, 1), 50);
}

static void test_a_flush_makes_the_tree_stale(void **state)
{
    begin_equal(100, 0, REPAIR_DIRTY_BYTES);
    crdt_set_members(SOURCE->crdt, 0, 0);
    run(SOURCE, "FLUSHDB");
    assert_int_equal(link_repair(RECEIVER, SOURCE).keys_joined, 50);
    assert_int_equal(partition_keys(RECEIVER->partition, 0), 0);
}

/* Its scans may have missed keys that were changing (R1). */
static void test_a_receiver_that_loses_track_compares_again(void **state)
{
    begin_equal(1000, 0, 200);
    link_open(RECEIVER, SOURCE);
    link_turn();
    fill(RECEIVER, 0, 100, "2");
    finish();
    assert_int_equal(repair_receiver_counts(wire.receiver).rounds, 2);
}

static size_t count_key(void *context, struct repair_key key, const struct cell_name *cell)
{
    ((unsigned *)context)[key.db]++;
    return 0;
}

static void test_a_dirty_set_tells_databases_apart(void **state)
{
    struct dirty_set set = {.limit_bytes = 100};
    unsigned sent[2] = {0};
    uint32_t number = 0;
    const struct slice name = {(const char *)&number, sizeof number};
    const struct repair_key keys[] = {{0, name}, {1, name}};
    while (repair_key_range(keys[0], RANGE_DEPTH_MAX) != repair_key_range(keys[1], RANGE_DEPTH_MAX)) number++;
    for (int i = 0; i < 100; i++) dirty_add(&set, keys[i / 50], NULL);
    assert_true(dirty_drain(&set, 1, count_key, sent));
    assert_true(sent[0] == 1 && sent[1] == 1 && bitmap_is_empty(&set.lost_dbs));
    dirty_free(&set);
}

static void test_endless_flushes_fail_it(void **state)
{
    begin_equal(10, 0, REPAIR_DIRTY_BYTES);
    for (link_open(RECEIVER, SOURCE); link_is_busy(); link_turn()) {
        run(SOURCE, "SET k 1");
        run(SOURCE, "FLUSHDB");
    }
    assert_int_equal(wire.receiver_status, REPAIR_FAILED);
    assert_int_equal(repair_receiver_counts(wire.receiver).rounds, REPAIR_ROUNDS_MAX);
    assert_true(exists(RECEIVER, "f0"));
}

/* ---- late keys ---- */

static void test_a_late_write_stays_and_holds_nothing(void **state)
{
    begin_equal(10, 0, REPAIR_DIRTY_BYTES);
    link_open(RECEIVER, SOURCE);
    run_until_finish();
    run(RECEIVER, "DEL f0");
    run(RECEIVER, "SET late 1");
    assert_false(finish());
    assert_true(!exists(RECEIVER, "f0") && exists(RECEIVER, "late"));
}

static void test_a_late_key_that_the_source_knows_to_be_deleted_goes(void **state)
{
    begin_equal(10, 0, REPAIR_DIRTY_BYTES);
    link_open(RECEIVER, SOURCE);
    run_until_finish();
    run(RECEIVER, "SADD late 1");
    repair(THIRD, RECEIVER);
    run(THIRD, "DEL late");
    compact(THIRD, member_bits());
    compact(THIRD, member_bits());

    struct link outer = wire;
    wire = (struct link){.trees = {NULL, outer.trees[1], outer.trees[2]}, .work = 100};
    assert_int_equal(link_repair(SOURCE, THIRD).keys_joined, 0);
    link_close();
    wire = outer;

    assert_true(finish());
    assert_false(exists(RECEIVER, "late"));
}

/* The end of the join would declare that nothing is missing, and the key would look deleted. */
static void test_a_late_eviction_is_no_removal(void **state)
{
    begin_equal(10, 1, REPAIR_DIRTY_BYTES);
    link_open(RECEIVER, SOURCE);
    run_until_finish();
    assert_true(evict(RECEIVER, 0, "f0"));
    assert_true(finish());
    link_repair(SOURCE, RECEIVER);
    assert_true(exists(SOURCE, "f0") && exists(RECEIVER, "f0"));
}

static void test_more_late_evictions_than_the_dirty_set_holds(void **state)
{
    begin_equal(100, 1, 50);
    link_open(RECEIVER, SOURCE);
    run_until_finish();
    for (unsigned i = 0; i < 100; i += 2) {
        char name[20];
        (void)snprintf(name, sizeof name, "f%u", i);
        assert_true(evict(RECEIVER, 0, name));
    }
    finish();
    assert_int_equal(partition_keys(RECEIVER->partition, 0), 50);
}

/* The receiver would claim to have seen the evicted field, and so remove it from the third node. */
static void test_a_late_write_to_a_key_that_the_source_has_evicted(void **state)
{
    begin_equal(10, 2, REPAIR_DIRTY_BYTES);
    run(SOURCE, "HSET h old 1");
    link_repair(THIRD, SOURCE);
    assert_true(evict(SOURCE, 0, "h"));
    link_open(RECEIVER, SOURCE);
    run_until_finish();
    run(RECEIVER, "HSET h new 1");
    assert_true(finish());
    link_repair(THIRD, RECEIVER);
    run(THIRD, "HLEN h");
    assert_int_equal(word_number(answer.words[0]), 2);
}

/* The same two cases without a hold: what is in doubt counts as evicted, and is removed nowhere. */
static void test_an_open_exchange_holds_no_writes_for_evictions(void **state)
{
    begin_equal(10, 3, REPAIR_DIRTY_BYTES);
    run(SOURCE, "HSET h old 1");
    link_repair(THIRD, SOURCE);
    assert_true(evict(SOURCE, 0, "h"));
    link_open(RECEIVER, SOURCE);
    repair_receiver_stay_open(wire.receiver);
    run_until_finish();
    run(RECEIVER, "HSET h new 1");
    assert_true(evict(RECEIVER, 0, "f0"));
    for (; link_is_busy(); link_turn()) assert_int_not_equal(hold(), REPAIR_HOLD_WRITES);
    assert_int_equal(wire.receiver_status, REPAIR_STAGED);
    wire.receiver_status = repair_receiver_resume(wire.receiver, &wire.to_source.bytes);
    assert_false(finish());
    deliver(THIRD, RECEIVER, UINT32_MAX);
    link_repair(THIRD, RECEIVER);
    run(THIRD, "HLEN h");
    assert_int_equal(word_number(answer.words[0]), 2);
    assert_true(exists(THIRD, "f0"));
}

/* The key is empty on both sides, so their digests are equal. */
static void test_an_emptied_key_that_the_source_has_refilled_and_evicted(void **state)
{
    begin_equal(10, 2, REPAIR_DIRTY_BYTES);
    run(RECEIVER, "HSET h first 1");
    link_repair(SOURCE, RECEIVER);
    link_repair(THIRD, RECEIVER);
    report(RECEIVER, SOURCE);
    report(RECEIVER, THIRD);
    run(RECEIVER, "HDEL h first");
    link_repair(SOURCE, RECEIVER);
    run(SOURCE, "HSET h second 1");
    link_repair(THIRD, SOURCE);
    assert_true(evict(SOURCE, 0, "h"));
    link_repair(RECEIVER, SOURCE);
    link_repair(THIRD, RECEIVER);
    assert_true(exists(THIRD, "h"));
    link_repair(RECEIVER, THIRD);
    assert_true(exists(RECEIVER, "h"));
}

static void test_a_write_during_the_hold_fails_it(void **state)
{
    begin_equal(10, 1, REPAIR_DIRTY_BYTES);
    link_open(RECEIVER, SOURCE);
    run_until_finish();
    assert_true(evict(RECEIVER, 0, "f0"));
    while (hold() != REPAIR_HOLD_WRITES) link_turn();
    step_receiver();
    assert_true(evict(RECEIVER, 0, "f2"));
    link_run();
    assert_int_equal(wire.receiver_status, REPAIR_FAILED);
}

static void test_a_large_key_is_digested_in_slices(void **state)
{
    static const char *const additions[] = {"HSET k f%d v", "SADD k m%d",     "ZADD k 1 m%d",
                                            "RPUSH k e%d",  "XADD k * f v%d", "HINCRBYFLOAT k f%d 0.1"};
    for (size_t i = 0; i < ARRAY_LEN(additions); i++) {
        struct node *node = &world.nodes[0];
        struct key_cursor cursor = {0};
        uint64_t sum = 0;
        unsigned slices = 1;
        world_begin("a large key", 1, 2, 0);
        world.skips_verify = true;
        for (int n = 0; n < 2000; n++) run(&world.nodes[n / 1000], additions[i], n % 1500);
        deliver_all();
        while (crdt_digest_some(node->crdt, 0, SLICE("{t}k"), &cursor, &(unsigned){50}, 0, &sum)) slices++;
        assert_in_range(slices, 20, 60);
        assert_int_equal(sum, crdt_digest(world.nodes[1].crdt, 0, SLICE("{t}k")));
        world_end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        world_test(test_a_large_key_is_digested_in_slices),
        link_test(test_cost_follows_the_difference),
        link_test(test_a_key_in_both_tables_counts_once),
        link_test(test_trees_of_different_depths),
        link_test(test_a_step_is_bounded),
        link_test(test_it_ends_under_writes_that_outrun_its_work),
        link_test(test_a_full_dirty_set_costs_another_round),
        link_test(test_a_flush_voids_what_was_spooled),
        link_test(test_a_flush_makes_the_tree_stale),
        link_test(test_a_receiver_that_loses_track_compares_again),
        link_test(test_a_dirty_set_tells_databases_apart),
        link_test(test_endless_flushes_fail_it),
        link_test(test_a_late_write_stays_and_holds_nothing),
        link_test(test_a_late_key_that_the_source_knows_to_be_deleted_goes),
        link_test(test_a_late_eviction_is_no_removal),
        link_test(test_more_late_evictions_than_the_dirty_set_holds),
        link_test(test_a_late_write_to_a_key_that_the_source_has_evicted),
        link_test(test_an_open_exchange_holds_no_writes_for_evictions),
        link_test(test_an_emptied_key_that_the_source_has_refilled_and_evicted),
        link_test(test_a_write_during_the_hold_fails_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
