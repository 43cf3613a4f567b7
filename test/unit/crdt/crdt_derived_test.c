/* Writes with derived dots: attempts on different nodes merge into one. */
#include "crdt_show.h"
#include "crdt/partition/derived.h"
#include "test/unit/support/starve.h"

#define A      (&world.nodes[0])
#define B      (&world.nodes[1])
#define SOURCE (&world.nodes[2]) /* no member */

static const char *const names[] = {"text", "count", "h", "s", "z", "l", "x"};
static struct buffer keys;

static void dump_key(void *context, struct entry *entry)
{
    dumped_key_write(entry, DUMPED_VALUE, &keys);
}

static void begin(void)
{
    static const char *const commands[] = {"SET text a EX 1000",
                                           "INCR count",
                                           "HSET h a 1 b 2 c 3",
                                           "HEXPIRE h 900 FIELDS 1 b",
                                           "SADD s a b c",
                                           "ZADD z 1 a 2 b",
                                           "RPUSH l a b a",
                                           "XADD x 1-1 n 1",
                                           "XADD x 2-1 n 2",
                                           "XGROUP CREATE x g 0",
                                           "XREADGROUP GROUP g ann COUNT 1 STREAMS x >"};
    world_begin("derived dots", 1, 2, 0);
    world_start_node(2, false, now_of(A));
    world.splits_batches = true;
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) run(SOURCE, "%s", commands[i]);
    buffer_free(&keys);
    for (uint64_t cursor = 0; (cursor = partition_scan(SOURCE->partition, 0, cursor, dump_key, NULL));)
        continue;
    derived_sort(&keys);
}

static bool attempt(struct node *node, struct slice some, struct derived_job *job)
{
    job->origin = derived_origin("source", 6);
    const bool works = derived_write(node->crdt, job, some);
    starve.in_turn = false;
    node_commit(node);
    node_verify(node);
    return works;
}

static void write_all(struct node *node)
{
    assert_true(attempt(node, buffer_contents(&keys), &(struct derived_job){0}));
}

static void expect_source_and_end(void)
{
    repair_all();
    FOR_EACH_MEMBER(node) {
        for (size_t i = 0; i < ARRAY_LEN(names); i++)
            assert_string_equal(shown(node, names[i], SHOW_GROUPS), shown(SOURCE, names[i], SHOW_GROUPS));
    }
    expect_equal_digests(A, B);
    buffer_free(&keys);
    world_end();
}

static void test_two_attempts_make_the_same_entries(void **state)
{
    begin();
    write_all(A);
    for (struct slice rest = buffer_contents(&keys); rest.len;) {
        const struct slice slot = derived_take(rest, 0);
        assert_true(attempt(B, slot, &(struct derived_job){0}));
        rest = (struct slice){rest.ptr + slot.len, rest.len - slot.len};
    }
    expect_equal_digests(A, B);
    expect_source_and_end();
}

static void test_an_attempt_goes_on_where_another_has_stopped(void **state)
{
    begin();
    assert_true(attempt(A, derived_take(buffer_contents(&keys), 0), &(struct derived_job){0}));
    repair(B, A);
    write_all(B);
    expect_source_and_end();
}

static void test_a_source_without_keys_is_seen_once_it_has_ended(void **state)
{
    const uint64_t origin = derived_origin("source", 6);
    begin();
    assert_true(attempt(A, SLICE(""), &(struct derived_job){0}));
    assert_false(derived_is_seen(A->crdt, origin));
    assert_true(attempt(A, SLICE(""), &(struct derived_job){.is_last = true}));
    assert_true(derived_is_seen(A->crdt, origin));
    write_all(A);
    assert_string_equal(shown(A, names[0], SHOW_GROUPS), shown(B, names[0], SHOW_GROUPS));
    buffer_free(&keys);
    world_end();
}

static void test_a_late_attempt_revives_nothing(void **state)
{
    static const char *const commands[] = {"DEL text", "INCR count", "HDEL h a",    "DEL s",
                                           "ZREM z a", "LPOP l",     "XACK x g 1-1"};
    begin();
    write_all(A);
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
        run(A, "%s", commands[i]);
        run(SOURCE, "%s", commands[i]);
    }
    write_all(B);
    write_all(A);
    expect_source_and_end();
}

/* Both nodes still have tombstones and expiry times that are newer than any derived dot. */
static void test_the_past_of_a_name_does_not_show(void **state)
{
    static const char *const commands[] = {"SET text old", "DEL text",       "SET count 7 EX 5",
                                           "DEL count",    "HSET h a 9 b 9", "HEXPIRE h 5 FIELDS 1 a",
                                           "DEL h",        "RPUSH l stray"};
    begin();
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) run(A, "%s", commands[i]);
    deliver_all();
    write_all(A);
    expect_source_and_end();
}

/* The writer has compacted the field away, and its peer has not. */
static void test_a_past_that_only_a_peer_remembers_does_not_show(void **state)
{
    static const char *const commands[] = {"HSET h a 9 b 9", "HEXPIRE h 50 FIELDS 1 a", "PEXPIRE h 60000",
                                           "DEL h"};
    begin();
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) run(A, "%s", commands[i]);
    deliver_all();
    for (int round = 0; round < 3; round++) {
        report_all();
        compact(A, 0);
    }
    write_all(A);
    expect_source_and_end();
}

static void test_an_attempt_without_memory_can_be_repeated(void **state)
{
    unsigned failures = 0;
    bool has_starved = true;
    for (uint64_t nth = 1; has_starved; nth++) {
        begin();
        world.skips_verify = true;
        crdt_watch(A->crdt, NULL, NULL);
        note("allocation %llu fails", (unsigned long long)nth);
        starve.after = nth;
        starve.in_turn = true;
        const bool works = attempt(A, buffer_contents(&keys), &(struct derived_job){0});
        has_starved = starve.after == 0;
        failures += !works;
        if (!works) write_all(A);
        char complaint[400];
        expect(crdt_verify(A->crdt, complaint, sizeof complaint), "%s", complaint);
        expect_source_and_end();
    }
    assert_true(failures > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {world_test(test_two_attempts_make_the_same_entries),
                                       world_test(test_an_attempt_goes_on_where_another_has_stopped),
                                       world_test(test_a_source_without_keys_is_seen_once_it_has_ended),
                                       world_test(test_a_late_attempt_revives_nothing),
                                       world_test(test_the_past_of_a_name_does_not_show),
                                       world_test(test_a_past_that_only_a_peer_remembers_does_not_show),
                                       world_test(test_an_attempt_without_memory_can_be_repeated)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
