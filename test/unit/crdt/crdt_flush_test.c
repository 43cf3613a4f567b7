/* The work of a flush does not grow with the stable keys (crdt/partition/flush.c). The linker routes the
 * steps of an indexed scan through this file; a full scan makes none. */
#include "crdt_repair_link.h"
#include "crdt_show.h"

#include "crdt/journal/replay.h"
#include "crdt/journal/snapshot.h"
#include "crdt/partition/flush_index.h"
#include "store/follow.h"

#define STABLE_KEYS 20000
#define A           (&world.nodes[0])
#define B           (&world.nodes[1])
#define C           (&world.nodes[2])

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

static void test_a_key_that_survives_a_flush_stays_watched(void **state)
{
    const struct slice names[] = {SLICE(TAG "survives"), SLICE(TAG "goes")};
    uint64_t tokens[2];
    world_begin("WATCH", 1, 2, 0);
    struct follow_table **follows = &B->partition->follows;
    run(A, "SET goes 1");
    deliver_all();
    run(B, "SADD survives 1");
    for (int i = 0; i < 2; i++)
        tokens[i] = follow_watch(follows, names[i], key_hash(&B->store->env, names[i]), 0);
    run(A, "FLUSHDB");
    deliver(B, A, UINT32_MAX);
    for (int i = 0; i < 2; i++) {
        const uint64_t hash = key_hash(&B->store->env, names[i]);
        assert_int_equal(follow_token(*follows, names[i], hash, 0) == tokens[i], i == 0);
        follow_unwatch(follows, names[i], hash, 0);
    }
    end(1);
}

/* ---- restarts while C is down ---- */

static struct {
    struct log_epochs epochs;
    struct journal journal;
    struct log_chunks chunks;
} files; /* of A */

static void write_wal(void *context, struct partition *partition, unsigned op, struct slice head,
                      struct slice body)
{
    const struct journal_output output = {&A->shared->origins, &files.epochs, &files.chunks};
    struct dotted_record record = {.head = head, .body = body, .partition = partition->id, .op = (uint8_t)op};
    assert_true(journal_write(&files.journal, &output, &record));
}

static void save_a(void)
{
    struct journal_snapshot snapshot;
    journal_snapshot_begin(&snapshot, A->shared, A->partition->id, &files.epochs, &files.chunks);
    while (journal_snapshot_step(&snapshot, 10000)) continue;
    assert_false(snapshot.failed);
    journal_snapshot_end(&snapshot, true);
}

static void restart_a(bool is_snapshot)
{
    const struct knowledge known = A->known;
    struct dotted_record record;
    node_start(A);
    struct journal_replay *replay = journal_replay_create(A->shared, &slab_memory);
    crdt_set_passive(A->crdt, true);
    for (const struct log_chunk *chunk = files.chunks.first; chunk; chunk = chunk->next)
        for (size_t at = 0; at < chunk->len;) {
            at += dotted_decode(chunk->records + at, chunk->len - at, &record);
            assert_null(journal_replay_apply(replay, A->partition, &record, is_snapshot));
        }
    crdt_set_passive(A->crdt, false);
    journal_replay_destroy(replay);
    log_chunks_free(&files.epochs, &files.chunks);
    log_epochs_free(&files.epochs);
    A->known = known;
}

/* C lacks the TTL of one key, and adds to that key. */
static void begin_outage(const char *title, bool has_wal)
{
    world_begin(title, 1, 3, 0);
    world.skips_verify = true;
    memset(&files, 0, sizeof files);
    if (has_wal) A->shared->journal = write_wal;
    for (unsigned n = 0; n < STABLE_KEYS / 10; n++) run(A, n % 2 ? "SET stable%u 1" : "HSET stable%u f 1", n);
    deliver_all();
    rest(2);
    buffer_clear(&world.history);
    run(C, "HSET stable0 late 1");
    run(A, "EXPIRE stable0 1000");
    deliver(B, A, UINT32_MAX);
}

static void flush_and_end_outage(void)
{
    report(A, B);
    steps = 0;
    run(A, "FLUSHDB");
    assert_in_range(steps, 1, 10);
    assert_in_range(unsettled_keys(A), 1, 2);
    deliver(A, C, UINT32_MAX);
    run(A, "TTL stable0");
    assert_true(word_number(answer.words[0]) > 0);
    world_end();
}

static void test_a_peers_restart_leaves_stable_keys_unvisited(void **state)
{
    begin_outage("a peer restarts", false);
    restart(B, NULL);
    flush_and_end_outage();
}

static void test_a_start_from_a_snapshot_leaves_stable_keys_unvisited(void **state)
{
    begin_outage("a start from a snapshot", false);
    save_a();
    restart_a(true);
    flush_and_end_outage();
}

static void test_a_start_from_the_wal_leaves_stable_keys_unvisited(void **state)
{
    begin_outage("a start from the WAL", true);
    restart_a(false);
    flush_and_end_outage();
}

static void test_a_flush_keeps_expiry_times_for_a_member_that_has_lost_them(void **state)
{
    begin_outage("a member has lost its data", false);
    node_start(B);
    report(A, B);
    run(A, "FLUSHDB");
    assert_int_equal(crdt_queued_records(A->crdt), STABLE_KEYS / 10);
    world_end();
}

/* ---- A starts empty while C is down ---- */

static void start_a_empty(void)
{
    node_start(A);
    report(B, A);
}

static void copy_b_to_a(void)
{
    wire.work = 100;
    for (int i = 0; i < 2; i++)
        wire.trees[i] = repair_tree_create(world.nodes[i].crdt, world.nodes[i].partition, REPAIR_DIRTY_BYTES);
    link_repair(A, B);
    link_close();
    for (int i = 0; i < 2; i++) repair_tree_destroy(wire.trees[i]);
    wire = (struct link){0};
    for (unsigned start = 0; start < A->start; start++) A->known.batches[start] = B->known.batches[start];
}

static void expect_flush_to_keep_expiry_times(void)
{
    report(A, B);
    run(A, "FLUSHDB");
    assert_int_equal(crdt_queued_records(A->crdt), STABLE_KEYS / 10);
    world_end();
}

static void test_a_copy_leaves_stable_keys_unvisited(void **state)
{
    begin_outage("a copy", false);
    start_a_empty();
    copy_b_to_a();
    flush_and_end_outage();
}

static void test_a_copy_from_the_wal_leaves_stable_keys_unvisited(void **state)
{
    begin_outage("a copy, and a start from the WAL", false);
    start_a_empty();
    A->shared->journal = write_wal;
    copy_b_to_a();
    restart_a(false);
    flush_and_end_outage();
}

static void test_a_copied_write_survives_the_absent_members_flush(void **state)
{
    begin_outage("a copy, and a concurrent flush", false);
    run(B, "SET stable1 again");
    run(B, "HSET stable2 new 1");
    run(C, "FLUSHDB");
    start_a_empty();
    run(A, "HSET stable4 early 1");
    copy_b_to_a();
    steps = 0;
    deliver(A, C, UINT32_MAX);
    assert_in_range(steps, 1, 10);
    assert_int_equal(partition_keys(A->partition, 0), 3);
    world_end();
}

static void test_a_copy_does_not_confirm_what_a_member_has_lost(void **state)
{
    begin_outage("a copy after a member has lost its data", false);
    node_start(C);
    report(B, C);
    start_a_empty();
    copy_b_to_a();
    expect_flush_to_keep_expiry_times();
}

static void test_a_copy_without_the_vector_confirms_nothing(void **state)
{
    begin_outage("a copy without the confirmed vector", false);
    start_a_empty();
    wire.omits_confirmed = true;
    copy_b_to_a();
    expect_flush_to_keep_expiry_times();
}

/* ---- C does not hold the partition, and is then waited for ---- */

static void begin_with_non_holder(const char *title)
{
    world_begin(title, 1, 3, 0);
    world.skips_verify = true;
    crdt_set_members(A->crdt, member_bits() & ~(UINT64_C(1) << C->id), 0);
    for (unsigned n = 0; n < STABLE_KEYS / 10; n++) run(A, "SET stable%u 1", n);
    deliver(B, A, UINT32_MAX);
    report(A, B);
    report(A, C);
    buffer_clear(&world.history);
    crdt_set_members(A->crdt, member_bits(), 0);
}

static void test_an_absent_non_holder_leaves_stable_keys_unvisited(void **state)
{
    begin_with_non_holder("a non-holder is down");
    run(A, "SET new 1");
    steps = 0;
    run(A, "FLUSHDB");
    assert_in_range(steps, 1, 10);
    assert_int_equal(unsettled_keys(A), 1);
    world_end();
}

static void test_a_node_that_is_still_copying_leaves_stable_keys_unvisited(void **state)
{
    begin_with_non_holder("a node is copying");
    report(A, C);
    run(A, "FLUSHDB");
    assert_int_equal(unsettled_keys(A), 0);
    world_end();
}

static void test_a_flush_goes_by_the_report_of_a_new_holder(void **state)
{
    begin_with_non_holder("a new holder");
    deliver(C, A, 1);
    report(A, C);
    run(A, "SET stable0 again");
    expect_flush_to_keep_expiry_times();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(test_a_flush_visits_only_what_a_member_lacks, world_teardown),
        cmocka_unit_test_teardown(test_a_flush_does_not_look_for_counters_that_are_gone, world_teardown),
        cmocka_unit_test_teardown(test_a_concurrent_write_leaves_the_other_keys_to_the_background,
                                  world_teardown),
        cmocka_unit_test_teardown(test_a_key_that_survives_a_flush_stays_watched, world_teardown),
        cmocka_unit_test_teardown(test_a_peers_restart_leaves_stable_keys_unvisited, world_teardown),
        cmocka_unit_test_teardown(test_a_start_from_a_snapshot_leaves_stable_keys_unvisited, world_teardown),
        cmocka_unit_test_teardown(test_a_start_from_the_wal_leaves_stable_keys_unvisited, world_teardown),
        cmocka_unit_test_teardown(test_a_flush_keeps_expiry_times_for_a_member_that_has_lost_them,
                                  world_teardown),
        link_test(test_a_copy_leaves_stable_keys_unvisited),
        link_test(test_a_copy_from_the_wal_leaves_stable_keys_unvisited),
        link_test(test_a_copied_write_survives_the_absent_members_flush),
        link_test(test_a_copy_does_not_confirm_what_a_member_has_lost),
        link_test(test_a_copy_without_the_vector_confirms_nothing),
        cmocka_unit_test_teardown(test_an_absent_non_holder_leaves_stable_keys_unvisited, world_teardown),
        cmocka_unit_test_teardown(test_a_flush_goes_by_the_report_of_a_new_holder, world_teardown),
        cmocka_unit_test_teardown(test_a_node_that_is_still_copying_leaves_stable_keys_unvisited,
                                  world_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
