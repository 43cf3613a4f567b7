/* What clients and operators learn of other nodes' changes: keyspace events, conflicts, DEBUG WHY, the
 * number of unsettled keys, and stream entries that are held back. */
#include "crdt_listener.h"

static void test_a_change_has_the_events_of_its_command(void **state)
{
    static const char *const steps[][2] = {
        {"SET k 1", "set:k"},
        {"SET k 2 EX 100", "set:k expire:k"},
        {"PERSIST k", "persist:k"},
        {"EXPIRE k 100", "expire:k"},
        {"INCR k", "incrby:k"},
        {"INCR k", "incrby:k"},
        {"INCRBYFLOAT k 0.5", "incrbyfloat:k"},
        {"RENAME k j", "set:j expire:j del:k"},
        {"APPEND k a", "append:k"},
        {"SETRANGE k 1 b", "setrange:k"},
        {"SETBIT k 30 1", "setbit:k"},
        {"DEL k", "del:k"},
        {"PFADD p a", "pfadd:p"},
        {"HSET k a 1 b 2", "hset:k hset:k"},
        {"HINCRBY k a 1", "hincrby:k"},
        {"HINCRBYFLOAT k b 0.5", "hincrbyfloat:k"},
        {"HEXPIRE k 100 FIELDS 1 a", "hexpire:k"},
        {"HDEL k a b", "hdel:k hdel:k del:k"},
        {"SADD k a", "sadd:k"},
        {"COPY k c", "restore:c sadd:c"},
        {"SPOP k", "srem:k del:k"},
        {"ZADD k 1 a", "zadd:k"},
        {"ZINCRBY k 1 a", "zincr:k"},
        {"ZREM k a", "zrem:k del:k"},
        {"LPUSH k a", "lpush:k"},
        {"RPUSH k c", "rpush:k"},
        {"LINSERT k AFTER a b", "linsert:k"},
        {"LSET k 0 x", "lset:k"},
        {"LREM k 1 b", "lrem:k"},
        {"RPOP k", "rpop:k"},
        {"LPOP k", "lpop:k del:k"},
        {"XADD k 1-1 a 1", "xadd:k"},
        {"XGROUP CREATE k g 0", "xgroup-create:k"},
        {"XREADGROUP GROUP g ann STREAMS k >", ""},
        {"XACK k g 1-1", ""},
        {"XGROUP DELCONSUMER k g ann", "xgroup-delconsumer:k"},
        {"XGROUP DESTROY k g", "xgroup-destroy:k"},
        {"XDEL k 1-1", "xdel:k"},
        {"XSETID k 5-1", "xsetid:k"},
    };
    world_begin("events", 1, 2, 0);
    listen_to(B);
    for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
        run(A, "%s", steps[i][0]);
        deliver_all();
        expect_heard(B, steps[i][1]);
    }
    run(A, "SET k loses");
    align_clocks(10);
    run(B, "SET k wins");
    deliver_all();
    expect_heard(B, "overwritten:k type_changed:k set:k set:k"); /* B's own SET replaces the stream */
    expect_reply(B, "GET k", "wins");
    world_end();
}

static void test_a_repair_has_an_event_where_it_changes_a_value(void **state)
{
    static const char *const steps[][2] = {{"SET k 1", "set:k"},         {"SET k 1", ""},
                                           {"INCR k", "set:k"},          {"DEL k", "del:k"},
                                           {"SADD k a b", "restore:k"},  {"SADD k a", ""},
                                           {"EXPIRE k 100", "expire:k"}, {"SREM k a", "restore:k"}};
    world_begin("events of a repair", 1, 2, 0);
    listen_to(B);
    for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
        run(A, "%s", steps[i][0]);
        assert_int_equal(repair(B, A), 1);
        expect_heard(B, steps[i][1]);
    }
    world_end();
}

static const char *why(struct node *node, const char *key)
{
    static struct buffer text;
    buffer_clear(&text);
    crdt_why(node->crdt, 0, (struct slice){key, strlen(key)}, &text);
    return text_of(&text);
}

static void make_conflicts(void)
{
    static const char *const commands[CRDT_CONFLICT_KINDS] = {"SET k0 2", "INCR k1", "DEL k2",
                                                              "EXPIRE k3 900", "SADD k4 1"};
    world_begin("conflicts", 1, 2, 0);
    run(A, "MSET k2 0 k3 0");
    run(A, "HSET peace a 0");
    deliver_all();
    run(A, "HSET peace a 1");
    run(B, "HSET peace b 1");
    for (int kind = 0; kind < CRDT_CONFLICT_KINDS; kind++) {
        align_clocks(1);
        run(A, "SET k%d 1", kind);
        align_clocks(1);
        run(B, "%s", commands[kind]);
    }
}

static void test_conflicts_are_counted_and_explained(void **state)
{
    static const uint64_t on_b[CRDT_CONFLICT_KINDS] = {4, 0, 0, 0, 1};
    make_conflicts();
    deliver_all();
    for (int kind = 0; kind < CRDT_CONFLICT_KINDS; kind++) {
        assert_int_equal(crdt_conflicts(A->crdt, kind), 1);
        assert_int_equal(crdt_conflicts(B->crdt, kind), on_b[kind]);
    }
    assert_non_null(strstr(why(A, TAG "k0"), "newest write by node 2, 8 ms ago\n"));
    assert_null(strstr(why(A, TAG "k0"), "settled"));
    report_all();
    assert_string_equal(why(A, TAG "k0"),
                        "conflict: a change by node 2, 8 ms ago, and an older one by node 1, "
                        "9 ms ago: where both write the same, the newer one wins\nsettled");
    assert_string_equal(why(A, TAG "peace"), "settled");
    world_end();
}

static void test_a_repair_counts_conflicts_too(void **state)
{
    uint64_t all = 0;
    make_conflicts();
    repair(A, B);
    for (int kind = 0; kind < CRDT_CONFLICT_KINDS; kind++) all += crdt_conflicts(A->crdt, kind);
    assert_int_equal(all, CRDT_CONFLICT_KINDS);
    assert_int_equal(crdt_conflicts(A->crdt, CRDT_CONFLICT_TYPE), 1);
    assert_non_null(strstr(why(A, TAG "k0"), "conflict: a change by node 2"));
    world_end();
}

static void test_shared_counters_and_groups_settle(void **state)
{
    world_begin("settling", 1, NODES_MAX, 0);
    run(A, "XGROUP CREATE x g 0 MKSTREAM");
    deliver_all();
    FOR_EACH_MEMBER(node) {
        run(node, "INCRBY count 1000000");
        run(node, "XADD x * n 1");
        run(node, "XREADGROUP GROUP g %c STREAMS x >", node->name);
    }
    deliver_all();
    rest(5);
    FOR_EACH_MEMBER(node) {
        assert_true(crdt_side_entries(node->crdt) > 0);
        assert_int_equal(crdt_side_records(node->crdt), 0);
    }
    world_end();
}

static void test_an_unchanged_side_table_is_not_scanned(void **state)
{
    world_begin("scans", 1, 2, 0);
    report_all();
    for (int i = 0; i < 100; i++) {
        run(A, "HSET k%d f 1 g 2", i);
        run(A, "HDEL k%d f", i);
    }
    assert_true(crdt_compact(A->crdt, 1));
    for (int i = 0; i < 3; i++) compact(A, 0);
    run(A, "HSET another f 1 g 2");
    run(A, "HDEL another f");
    align_clocks(1000);
    report(A, B);
    assert_false(crdt_compact(A->crdt, 1));
    assert_int_equal(crdt_side_records(A->crdt), 101);
    deliver_all();
    rest(4);
    assert_int_equal(crdt_side_entries(A->crdt), 0);
    world_end();
}

static void test_entries_are_held_back_until_they_are_stable_or_old(void **state)
{
    world_begin("holdback", 1, 2, 0);
    A->store->config.stream_holdback_ms = 50;
    run(A, "XADD x 1-1 n 1");
    expect_reply(A, "XREAD STREAMS x 0", "nil");
    assert_int_equal(partition_next_expiry_ms(A->partition), START_MS + 50);
    deliver_all();
    report_all();
    assert_int_equal(partition_next_expiry_ms(A->partition), START_MS);
    expect_reply(A, "XREAD STREAMS x 0", TAG "x");
    run(A, "XADD x 2-1 n 1");
    align_clocks(49);
    expect_reply(A, "XREAD STREAMS x 2-0", "nil");
    align_clocks(1);
    expect_reply(A, "XREAD STREAMS x 2-0", TAG "x");
    world_end();
}

/* The sink of crdt_world.h checks the key. At 2 KB the item gets a longer header. */
static void test_a_record_keeps_its_key_when_metadata_grows(void **state)
{
    world_begin("a growing hash", 1, 2, 0);
    for (int width = 1; width <= 40; width++) {
        run(A, "HSET h%d %0*d 1", width, width, 0);
        for (int field = 0; field < 50; field++) run(A, "HINCRBY h%d %030d 1", width, field);
    }
    world_end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {world_test(test_a_change_has_the_events_of_its_command),
                                       world_test(test_a_repair_has_an_event_where_it_changes_a_value),
                                       world_test(test_conflicts_are_counted_and_explained),
                                       world_test(test_a_repair_counts_conflicts_too),
                                       world_test(test_a_record_keeps_its_key_when_metadata_grows),
                                       world_test(test_shared_counters_and_groups_settle),
                                       world_test(test_an_unchanged_side_table_is_not_scanned),
                                       world_test(test_entries_are_held_back_until_they_are_stable_or_old)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
