/* The work of a flush does not grow with the stable keys (crdt/partition/flush.c). The linker routes the
 * steps of an indexed scan through this file; a full scan makes none. */
#include "crdt_show.h"

#include "crdt/partition/flush_index.h"

#define STABLE_KEYS 20000
#define A           (&world.nodes[0])
#define B           (&world.nodes[1])

static unsigned steps;

bool __real_hash_ranges_seek(const struct hash_ranges *ranges, uint64_t *hash);
bool __wrap_hash_ranges_seek(const struct hash_ranges *ranges, uint64_t *hash);
bool __wrap_hash_ranges_seek(const struct hash_ranges *ranges, uint64_t *hash)
{
    steps++;
    return __real_hash_ranges_seek(ranges, hash);
}

static void begin(const char *title)
{
    world_begin(title, 1, 2, 0);
    world.skips_verify = true;
    for (unsigned n = 0; n < STABLE_KEYS; n++) run(A, "SET stable%u 1", n);
    deliver_all();
    rest(2);
    buffer_clear(&world.history);
    steps = 0;
}

static void end(uint64_t keys_left)
{
    deliver_all();
    world.skips_verify = false;
    rest(4);
    FOR_EACH_MEMBER(node) assert_int_equal(partition_keys(node->partition, 0), keys_left);
    expect_equal_digests(A, B);
    world_end();
}

static void test_a_flush_visits_only_what_a_member_lacks(void **state)
{
    begin("many unstable changes");
    for (unsigned n = 0; n < 2000; n++) run(B, "SET new%u 1", n / 20);
    run(B, "FLUSHDB");
    assert_in_range(steps, 1, 200);
    end(0);
}

static void test_a_flush_does_not_look_for_counters_that_are_gone(void **state)
{
    begin("rate limiters");
    run(A, "INCR stays");
    for (unsigned n = 0; n < 600; n++) {
        run(A, n % 2 ? "INCR limit%u" : "HINCRBY limit%u f 1", n);
        run(A, n % 3 == 0 ? "PEXPIRE limit%u 100" : n % 3 == 1 ? "DEL limit%u" : "SET limit%u text", n);
    }
    deliver_all();
    rest(5);
    run(A, "FLUSHDB");
    deliver_all();
    assert_in_range(steps, 2, 10);
    end(0);
}

static void test_a_concurrent_write_leaves_the_other_keys_to_the_background(void **state)
{
    begin("a concurrent write");
    run(B, "SET stable1 again EX 1000");
    run(B, "HSET hash f 1");
    run(B, "HEXPIRE hash 1000 FIELDS 1 f");
    run(B, "SET hidden 1 PX 10");
    align_clocks(100);
    compact(B, 0);
    run(A, "FLUSHDB");
    steps = 0;
    deliver(B, A, UINT32_MAX);
    assert_in_range(steps, 1, 10);
    assert_int_equal(B->partition->pending_objects, STABLE_KEYS - 1);
    assert_int_equal(partition_expires(B->partition, 0), 1);
    assert_int_equal(partition_timed_hashes(B->partition, 0), 1);
    while (partition_free_some(B->partition, 1000)) continue;
    end(2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(test_a_flush_visits_only_what_a_member_lacks, world_teardown),
        cmocka_unit_test_teardown(test_a_flush_does_not_look_for_counters_that_are_gone, world_teardown),
        cmocka_unit_test_teardown(test_a_concurrent_write_leaves_the_other_keys_to_the_background,
                                  world_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
