/* The removal of a large key (crdt/partition/large/removed.h): a short change, and exact counters. */
#include "crdt_listener.h"

#define MEMBERS 1500

static void begin(const char *addition)
{
    world_begin("a large key is removed", 1, 3, 0);
    world.skips_verify = true;
    for (int n = 0; n < MEMBERS; n++) run(A, addition, n);
    deliver_all();
    rest(2);
    world.skips_verify = false;
    FOR_EACH_MEMBER(node) node_verify(node);
}

static void expect_everywhere(const char *command, const char *reply)
{
    FOR_EACH_MEMBER(node) {
        struct buffer text = {0};
        run(node, "%s", command);
        text_add_answer(&text);
        assert_string_equal(text_of(&text), reply);
        buffer_free(&text);
    }
    expect_equal_digests(A, B);
    expect_equal_digests(A, C);
}

static void expect_nothing_kept(void)
{
    rest(4);
    FOR_EACH_MEMBER(node) {
        assert_int_equal(crdt_side_records(node->crdt), 0);
        assert_int_equal(node->partition->kept_bytes, 0);
    }
}

static void test_any_removal_of_counters_is_short(void **state)
{
    static const char *const additions[] = {"ZINCRBY k 5 m%d", "HINCRBY k m%d 5"};
    static const char *const removals[] = {"DEL k", "SET k text", "RENAME small k", "SUNIONSTORE k small"};
    for (size_t i = 0; i < ARRAY_LEN(additions) * ARRAY_LEN(removals); i++) {
        begin(additions[i % 2]);
        run(A, "SADD small x");
        const size_t sent = buffer_len(&A->sent);
        const uint64_t memory = partition_memory(A->partition);
        run(A, "%s", removals[i / 2]);
        assert_true(buffer_len(&A->sent) - sent < 500);
        assert_true(partition_memory(A->partition) < memory / 4);
        deliver_all();
        expect_everywhere("EXISTS k", i / 2 ? "1" : "0");
        expect_nothing_kept();
        world_end();
    }
}

static void test_concurrent_increments_are_all_that_is_left(void **state)
{
    begin("ZINCRBY k 5 m%d");
    run(A, "ZINCRBY k 1 m7");
    run(A, "ZINCRBY k 2 m7");
    run(A, "ZINCRBY k 4 new");
    run(B, "DEL k");
    run(B, "ZINCRBY k 10 m7");
    deliver(C, A, UINT32_MAX); /* C gets the increments first, and B the removal */
    deliver_all();
    assert_int_equal(world.repaired_removals, 0);
    expect_everywhere("ZRANGE k 0 -1 WITHSCORES", "new 4 m7 13");
    expect_nothing_kept();
    run(A, "ZINCRBY k 1 m7");
    deliver_all();
    expect_everywhere("ZSCORE k m7", "14");
    world_end();
}

static void test_a_node_without_the_old_sum_takes_a_repair(void **state)
{
    begin("HINCRBY k m%d 5");
    run(A, "HINCRBY k m7 1");
    repair(C, A);
    run(B, "DEL k");
    deliver_all();
    assert_int_equal(world.repaired_removals, 1);
    expect_everywhere("HGETALL k", "m7 1");
    world_end();
}

static void test_remains_outlast_an_absent_member(void **state)
{
    begin("ZINCRBY k 5 m%d");
    run(A, "ZINCRBY k 1 m7");
    run(B, "DEL k");
    const uint64_t digest = crdt_digest(B->crdt, 0, SLICE("{t}k"));
    assert_true(B->partition->kept_bytes > 0);
    crdt_set_away(B->crdt, UINT64_C(1) << A->id);
    compact(B, 0);
    assert_int_equal(B->partition->kept_bytes, 0);
    assert_int_equal(crdt_digest(B->crdt, 0, SLICE("{t}k")), digest);
    crdt_set_away(B->crdt, 0);
    deliver_all();
    expect_everywhere("ZRANGE k 0 -1 WITHSCORES", "m7 1");
    expect_nothing_kept();
    world_end();
}

static void test_a_key_is_removed_twice_before_any_report(void **state)
{
    begin("ZINCRBY k 5 m%d");
    run(A, "ZINCRBY k 1 m7");
    world.skips_verify = true;
    for (int round = 0; round < 2; round++) {
        run(B, "DEL k");
        for (int n = 0; n < MEMBERS; n++) run(B, "ZINCRBY k 100 m%d", n + 100);
    }
    run(B, "DEL k");
    deliver_all();
    world.skips_verify = false;
    FOR_EACH_MEMBER(node) add_key_name(&node->watched, 0, (struct slice){0});
    expect_everywhere("ZRANGE k 0 -1 WITHSCORES", "m7 1");
    expect_nothing_kept();
    world_end();
}

static void count_pause(void *context)
{
    ++*(unsigned *)context;
}

static void test_a_receiver_pauses_only_if_it_has_to_look(void **state)
{
    unsigned pauses[2] = {0};
    begin("SADD k m%d");
    run(C, "SADD k late");
    run(A, "DEL k");
    world.skips_verify = true;
    for (int i = 0; i < 2; i++) {
        crdt_allow_pauses(world.nodes[1 + i].crdt, count_pause, &pauses[i]);
        deliver(&world.nodes[1 + i], A, UINT32_MAX);
        crdt_allow_pauses(world.nodes[1 + i].crdt, NULL, NULL);
    }
    assert_int_equal(pauses[0], 0);
    assert_int_equal(pauses[1], MEMBERS / LIMIT(pause_cells));
    deliver_all();
    expect_everywhere("SMEMBERS k", "late");
    world_end();
}

static void test_a_receiver_pauses_sooner_in_a_deep_document(void **state)
{
    unsigned pauses = 0;
    world_begin("a small, deep document meets a concurrent string", 1, 3, 0);
    run(A, "JSON.SET k $ {\"a\":{\"b\":{\"c\":{\"d\":{}}}}}");
    for (unsigned n = 0; n < LIMIT(pause_cells) / 4; n++) run(A, "JSON.SET k $.a.b.c.d.m%u 1", n);
    run(B, "SET k v");
    world.skips_verify = true;
    crdt_allow_pauses(A->crdt, count_pause, &pauses);
    deliver(A, B, UINT32_MAX);
    crdt_allow_pauses(A->crdt, NULL, NULL);
    assert_true(pauses > 2);
    world_end();
}

static void test_elements_beside_a_concurrent_string_do_not_visit_each_other(void **state)
{
    for (int is_string_later = 0; is_string_later < 2; is_string_later++) {
        unsigned pauses = 0;
        world_begin("a growing set meets a concurrent string", 1, 3, 0);
        world.skips_verify = true;
        if (!is_string_later) run(B, "SET k v");
        FOR_EACH_MEMBER(node) advance_clock(node, now_of(node) + 1000);
        for (int n = 0; n < MEMBERS; n++) run(A, "SADD k m%d", n);
        FOR_EACH_MEMBER(node) advance_clock(node, now_of(node) + 1000);
        if (is_string_later) run(B, "SET k v");
        crdt_allow_pauses(B->crdt, count_pause, &pauses);
        deliver(B, A, UINT32_MAX);
        crdt_allow_pauses(B->crdt, NULL, NULL);
        assert_in_range(pauses, 0, 4 * MEMBERS / LIMIT(pause_cells));
        deliver_all();
        expect_everywhere("TYPE k", is_string_later ? "string" : "set");
        world_end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        world_test(test_any_removal_of_counters_is_short),
        world_test(test_concurrent_increments_are_all_that_is_left),
        world_test(test_a_node_without_the_old_sum_takes_a_repair),
        world_test(test_remains_outlast_an_absent_member),
        world_test(test_a_key_is_removed_twice_before_any_report),
        world_test(test_a_receiver_pauses_only_if_it_has_to_look),
        world_test(test_a_receiver_pauses_sooner_in_a_deep_document),
        world_test(test_elements_beside_a_concurrent_string_do_not_visit_each_other),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
