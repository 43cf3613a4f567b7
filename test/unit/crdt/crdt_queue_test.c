/* The queue (queue/queue.h), gaps (evicted.c) and placeholders (doubt/freed.h), step by step.
 * Each scenario runs with the records in memory, and again with all of them in files. */
#include "crdt_show.h"

#include "store/hidden.h"
#include "test/unit/support/mutant_run.h"

#define A            (&world.nodes[0])
#define B            (&world.nodes[1])
#define C            (&world.nodes[2])
#define BIT_OF(node) (UINT64_C(1) << (node)->id)

#define IN_MEMORY_AND_FILES for (int64_t limit = 0; limit < 2; limit++)

static void begin(const char *title, int size, unsigned caches, int64_t limit)
{
    world_begin(title, 1, size, caches);
    world_set_queue_limit(limit);
    FOR_EACH_MEMBER(node) node->store->config.maxmemory_bytes = 1U << 30;
    report_all();
}

static void settle(void)
{
    deliver_all();
    rest(4);
}

static void expect_shown(struct node *node, const char *key, const char *value)
{
    const char *found = shown(node, key, SHOW_VALUES);
    expect(strcmp(found, value) == 0, "%c shows %s as \"%s\", not as \"%s\"", node->name, key, found, value);
}

static void expect_everywhere(const char *key, const char *value)
{
    FOR_EACH_MEMBER(node) expect_shown(node, key, value);
}

/* Makes `node` lose contact with `away`, and lets three seconds pass. */
static void cut_off(struct node *node, const struct node *away)
{
    crdt_set_away(node->crdt, BIT_OF(away));
    align_clocks(3000);
}

static void compact_without(struct node *node, const struct node *silent)
{
    for (int pass = 0; pass < 4; pass++) {
        align_clocks(600);
        compact(node, BIT_OF(silent));
    }
}

static void heal(bool streams)
{
    FOR_EACH_MEMBER(node) crdt_set_away(node->crdt, 0);
    if (streams) deliver_all();
    repair_all();
}

/* ---- deletions ---- */

static void test_a_deletion_beats_an_older_write_after_any_absence(void **state)
{
    IN_MEMORY_AND_FILES for (int variant = 0; variant < 4; variant++)
    {
        begin("an older SET from far away", 2, 0, limit);
        run(B, "SET k old");
        cut_off(A, B);
        run(A, "DEL k");
        compact_without(A, B);
        assert_int_equal(crdt_side_entries(A->crdt), 0);
        if (variant & 1) restart(A, NULL);
        if (variant & 2) deliver(A, B, 1);
        expect_shown(A, "k", "");
        heal(false);
        expect_everywhere("k", "");
        rest(4);
        FOR_EACH_MEMBER(node) expect_nothing_left(node, 0);
        world_end();
    }
}

static void test_a_third_node_passes_a_deletion_on(void **state)
{
    IN_MEMORY_AND_FILES
    {
        begin("a deletion by way of a repair", 3, 0, limit);
        run(C, "SET k old");
        align_clocks(10);
        run(A, "DEL k");
        repair(B, A);
        deliver(B, C, 1);
        expect_shown(B, "k", "");
        world_end();
    }
}

static void test_a_lock_leaves_one_record(void **state)
{
    begin("a lock is taken and released", 2, 0, 1 << 12);
    world.skips_verify = true;
    for (int i = 0; i < 3000; i++) {
        run(A, "SET lock 1");
        run(A, "DEL lock");
    }
    assert_int_equal(crdt_queued_records(A->crdt), 1);
    assert_int_equal(crdt_side_entries(A->crdt), 0);
    assert_in_range(atomic_load(&A->shared->queue_bytes), 1, 1 << 13);
    assert_int_equal(atomic_load(&A->shared->queue_file_bytes), 0);
    world_end();
}

static void test_deletions_for_an_absent_member_stay_within_the_limit(void **state)
{
    enum { LIMIT_BYTES = 1 << 14, KEYS = 3000 };
    begin("many deletions", 2, 0, LIMIT_BYTES);
    world.skips_verify = true;
    for (int i = 0; i < KEYS; i += 100) run(B, "SET k%d old", i);
    align_clocks(10);
    for (int i = 0; i < KEYS; i++) {
        run(A, "DEL k%d", i);
        assert_in_range(atomic_load(&A->shared->queue_bytes), 0, 2 * LIMIT_BYTES);
    }
    assert_true(atomic_load(&A->shared->queue_file_bytes) > 4 * (int64_t)LIMIT_BYTES);
    deliver(A, B, UINT32_MAX);
    assert_int_equal(partition_keys(A->partition, 0), 0);
    settle();
    assert_int_equal(atomic_load(&A->shared->queue_bytes) + atomic_load(&A->shared->queue_file_bytes), 0);
    world_end();
}

static void test_a_late_write_reads_only_a_small_part_of_the_files(void **state)
{
    enum { LIMIT_BYTES = 4 << 20, KEYS = 150000, WRITES = 10, WINDOW_BYTES = 4096 };
    begin("late writes meet large files", 2, 0, LIMIT_BYTES);
    world.skips_verify = true;
    for (int i = 0; i < WRITES; i++) run(B, "SET k%d old", i * (KEYS - 1) / (WRITES - 1));
    run(B, "SET other 1");
    align_clocks(10);
    for (int i = 0; i < KEYS; i++) run(A, "DEL k%d", i);
    const uint64_t windows = (uint64_t)atomic_load(&A->shared->queue_file_bytes) / WINDOW_BYTES;
    for (int i = 0; i <= WRITES; i++) {
        scratch_reads = 0;
        deliver(A, B, 1);
        assert_in_range(scratch_reads, 1, windows / 2);
    }
    assert_int_equal(partition_keys(A->partition, 0), 1);
    world_end();
}

static void test_a_failed_disk_is_reported_and_nodes_agree(void **state)
{
    for (int fault = DISK_IS_FULL; fault <= DISK_IS_DAMAGED; fault++) {
        begin("a disk that fails", 2, 0, 1);
        run(B, "SET k old");
        align_clocks(10);
        scratch_disk = fault;
        run(A, "DEL k");
        compact(A, 0);
        repair_all();
        assert_true(atomic_load(&A->shared->queue_losses));
        assert_string_equal(shown(A, "k", SHOW_VALUES), shown(B, "k", SHOW_VALUES));
        world_end();
    }
}

static void test_a_removed_field_keeps_its_ttl_for_an_absent_member(void **state)
{
    for (int streams = 0; streams < 2; streams++) {
        begin("the TTL of a removed field", 2, 0, 0);
        run(A, "HSET k keep 1");
        settle();
        run(B, "HSETEX k PX 900000 FIELDS 1 f old");
        cut_off(A, B);
        run(A, "HSET k f new");
        run(A, "HDEL k f");
        compact_without(A, B);
        assert_int_equal(crdt_side_entries(A->crdt), 0);
        heal(streams);
        FOR_EACH_MEMBER(node) {
            run(node, "HPTTL k FIELDS 1 f");
            assert_true(word_is(answer.words[0], "-1"));
        }
        world_end();
    }
}

/* ---- eviction ---- */

static void test_a_copy_is_whole_only_with_the_changes_of_its_key(void **state)
{
    static const char *const changes[] = {"HSET k h 3", "HDEL k g", "SET other 1"};
    IN_MEMORY_AND_FILES for (unsigned variant = 0; variant < 2 * ARRAY_LEN(changes); variant++)
    {
        begin("a change, and then an eviction", 2, 3, limit);
        run(A, "HSET k f 1 g 2");
        settle();
        run(A, "%s", changes[variant / 2]);
        evict(A, 0, "k");
        repair(&world.nodes[variant % 2], &world.nodes[!(variant % 2)]);
        expect_shown(&world.nodes[variant % 2], "k", variant / 2 == 2 ? "{f=1 g=2}" : "");
        world_end();
    }
}

static void test_a_key_that_was_emptied_here_and_evicted_there_removes_nothing(void **state)
{
    IN_MEMORY_AND_FILES
    {
        begin("emptied, written again and evicted", 3, 2, limit);
        run(A, "DEL k");
        deliver_all();
        run(B, "HSET k f 1");
        deliver(C, B, 1);
        evict(B, 0, "k");
        repair(A, B);
        repair(C, A);
        expect_shown(C, "k", "{f=1}");
        world_end();
    }
}

static void test_a_write_that_lost_to_a_deletion_still_replaces(void **state)
{
    begin("a beaten SET had replaced a hash", 3, 7, 0);
    run(B, "HSET k f 1");
    deliver(C, B, 1);
    run(B, "SET k v");
    align_clocks(10);
    run(A, "DEL k");
    deliver(C, A, 1);
    align_clocks(10);
    run(C, "HSET k g 2");
    run(C, "EXPIRE k 900");
    deliver(A, B, 1);
    deliver(A, C, 2);
    deliver(A, B, 1);
    evict(A, 0, "k");
    repair(A, C);
    expect_shown(A, "k", "");
    world_end();
}

static void test_a_store_does_not_keep_what_a_cache_has_deleted(void **state)
{
    IN_MEMORY_AND_FILES for (int variant = 0; variant < 4; variant++)
    {
        begin("a set is deleted beside an evicted key", 2, 1, limit);
        run(A, "SADD k a b");
        run(A, "SET other 1");
        settle();
        run(B, "SADD k c");
        evict(A, 0, "other");
        run(A, "DEL k");
        run(A, "DEL last");
        if (variant & 1 && limit) restart(A, NULL); /* by a repair, which passes on the file's vector */
        repair(&world.nodes[variant / 2], &world.nodes[!(variant / 2)]);
        repair_all();
        expect_shown(B, "k", "(c)");
        world_end();
    }
}

/* A and B are stores. The cache C has changed both keys and evicted them, so nobody has those changes. */
static void open_gaps(int64_t limit)
{
    begin("gaps on two stores", 3, 4, limit);
    run(A, "RPUSH list a b c");
    run(A, "INCRBY count 10");
    settle();
    run(C, "RPUSH list lost");
    run(C, "INCRBY count 5");
    lose_changes(C);
    evict(C, 0, "list");
    evict(C, 0, "count");
    repair(A, C);
    repair(B, C);
}

static void test_writes_to_a_key_with_a_gap_merge(void **state)
{
    IN_MEMORY_AND_FILES
    {
        open_gaps(limit);
        run(A, "RPUSH list x");
        align_clocks(10);
        run(B, "RPUSH list y");
        for (int i = 0; i < 50; i++) run(&world.nodes[i % 2], "INCR count");
        deliver(A, B, UINT32_MAX);
        deliver(B, A, UINT32_MAX);
        for (struct node *store = A; store <= B; store++) {
            expect_shown(store, "list", "[a b c x y]");
            expect_shown(store, "count", "60");
        }
        repair(C, A);
        expect_shown(C, "list", "");
        world_end();
    }
}

static void test_an_increment_does_not_go_on_with_an_outdated_run(void **state)
{
    begin("an own total in the gap", 3, 1, 0);
    run(A, "INCRBY count 1");
    settle();
    run(A, "INCRBY count 10");
    deliver(C, A, 1);
    evict(A, 0, "count");
    A->store->config.maxmemory_policy = CONFIG_POLICY_NOEVICTION;
    repair(A, B);
    expect_shown(A, "count", "1");
    run(A, "INCRBY count 100");
    repair_all();
    expect_everywhere("count", "111");
    world_end();
}

static void test_an_old_snapshot_revives_nothing_in_a_cache(void **state)
{
    struct transfer snapshot = {0};
    begin("a copy from before the floor", 2, 3, 0);
    run(A, "HSET k f 1 g 2");
    settle();
    export_state(B, NULL, &snapshot);
    run(A, "HDEL k g");
    settle();
    evict(A, 0, "k");
    restart(B, &snapshot);
    repair(A, B);
    expect_shown(A, "k", "");
    repair(B, A);
    expect_shown(B, "k", "");
    buffer_free(&snapshot.messages);
    world_end();
}

/* ---- expired keys ---- */

static unsigned free_expired_keys(struct node *node)
{
    unsigned freed = 0;
    align_clocks(2000);
    compact(node, 0);
    for (; partition_evict_hidden(node->partition); freed++) node_commit_nothing(node, "freeing");
    node_verify(node);
    return freed;
}

static void test_a_freed_write_does_not_give_way_to_the_value_before_it(void **state)
{
    IN_MEMORY_AND_FILES for (int has_copy = 0; has_copy < 2; has_copy++)
    {
        begin("freed, and renewed elsewhere", 3, 0, limit);
        run(A, "SET k old PX 900000");
        settle();
        run(A, "SET k new PX 100");
        if (has_copy) deliver(C, A, 1);
        lose_changes(A);
        align_clocks(10);
        run(B, "PEXPIRE k 900000");
        assert_int_equal(free_expired_keys(A), 1);
        repair(A, B);
        expect_shown(A, "k", "");
        repair(A, C);
        repair_all();
        FOR_EACH_MEMBER(node) {
            run(node, "GET k");
            assert_true(word_is(answer.words[0], has_copy ? "new" : "nil"));
        }
        world_end();
    }
}

static void test_an_expired_write_beats_an_older_one_that_was_renewed(void **state)
{
    IN_MEMORY_AND_FILES
    {
        begin("freed without a placeholder", 2, 0, limit);
        run(B, "SET k old");
        cut_off(A, B);
        run(A, "SET k new PX 100");
        align_clocks(10);
        run(B, "PEXPIRE k 900000");
        compact_without(A, B);
        assert_false(partition_seems_to_keep_hidden(A->partition));
        heal(false);
        expect_everywhere("k", "");
        world_end();
    }
}

static void test_a_placeholder_waits_for_an_absent_member(void **state)
{
    begin("renewed during a long split", 2, 0, 0);
    run(A, "SET k v PX 4000");
    settle();
    run(B, "PERSIST k");
    cut_off(A, B);
    assert_int_equal(free_expired_keys(A), 1);
    compact_without(A, B);
    heal(false);
    expect_everywhere("k", "v");
    world_end();
}

static void test_a_collection_with_unseen_changes_is_not_freed(void **state)
{
    IN_MEMORY_AND_FILES
    {
        begin("a removal before the expiry", 2, 0, limit);
        run(A, "HSET k f 1 g 2");
        run(A, "HSET same f 1");
        run(A, "PEXPIRE k 4000");
        run(A, "PEXPIRE same 4000");
        settle();
        run(A, "HDEL k g");
        run(B, "PERSIST k");
        run(B, "PERSIST same");
        cut_off(A, B);
        assert_int_equal(free_expired_keys(A), 1);
        heal(false);
        expect_everywhere("k", "{f=1}");
        expect_everywhere("same", "{f=1}");
        world_end();
    }
}

static void test_an_expired_field_waits_for_a_member_that_may_have_renewed_it(void **state)
{
    begin("a field that is renewed during a long split", 2, 0, 0);
    run(A, "HSETEX k PX 4000 FIELDS 1 f 1");
    settle();
    run(B, "HPERSIST k FIELDS 1 f");
    cut_off(A, B);
    compact_without(A, B);
    heal(false);
    expect_everywhere("k", "{f=1}");
    world_end();
}

static const struct CMUnitTest stories[] = {
    world_test(test_a_deletion_beats_an_older_write_after_any_absence),
    world_test(test_a_third_node_passes_a_deletion_on),
    world_test(test_a_lock_leaves_one_record),
    world_test(test_deletions_for_an_absent_member_stay_within_the_limit),
    world_test(test_a_failed_disk_is_reported_and_nodes_agree),
    world_test(test_a_removed_field_keeps_its_ttl_for_an_absent_member),
    world_test(test_a_copy_is_whole_only_with_the_changes_of_its_key),
    world_test(test_a_key_that_was_emptied_here_and_evicted_there_removes_nothing),
    world_test(test_a_write_that_lost_to_a_deletion_still_replaces),
    world_test(test_a_store_does_not_keep_what_a_cache_has_deleted),
    world_test(test_writes_to_a_key_with_a_gap_merge),
    world_test(test_an_increment_does_not_go_on_with_an_outdated_run),
    world_test(test_an_old_snapshot_revives_nothing_in_a_cache),
    world_test(test_a_freed_write_does_not_give_way_to_the_value_before_it),
    world_test(test_an_expired_write_beats_an_older_one_that_was_renewed),
    world_test(test_a_placeholder_waits_for_an_absent_member),
    world_test(test_a_collection_with_unseen_changes_is_not_freed),
    world_test(test_an_expired_field_waits_for_a_member_that_may_have_renewed_it),
};

#ifdef WEFT_MUTANTS
static void play_story(uint64_t index)
{
    stories[index].test_func(NULL);
}

static void test_stories_catch_each_mutant(void **state)
{
    static const char *const mutants[] = {
        "overflow_is_dropped",         "sweep_is_skipped",         "file_revives_collection",
        "repair_leaves_queue",         "repair_leaves_floor",      "cut_leaves_floor",
        "removal_is_not_queued",       "eviction_is_not_queued",   "beaten_write_is_not_queued",
        "expired_write_is_not_queued", "emptied_key_stays_whole",  "copy_closes_any_gap",
        "run_goes_on_in_gap",          "placeholder_beats_nothing"};
    unsigned survivors = 0;
    assert_false(seeds_fail(NULL, play_story, 0, ARRAY_LEN(stories)));
    for (size_t i = 0; i < ARRAY_LEN(mutants); i++) {
        if (seeds_fail(mutants[i], play_story, 0, ARRAY_LEN(stories))) continue;
        print_message("%s survives\n", mutants[i]);
        survivors++;
    }
    assert_int_equal(survivors, 0);
}
#endif

int main(void)
{
    int failed = cmocka_run_group_tests(stories, NULL, NULL);
    const struct CMUnitTest costs[] = {world_test(test_a_late_write_reads_only_a_small_part_of_the_files)};
    failed += cmocka_run_group_tests(costs, NULL, NULL);
#ifdef WEFT_MUTANTS
    const struct CMUnitTest checks[] = {cmocka_unit_test(test_stories_catch_each_mutant)};
    failed += cmocka_run_group_tests(checks, NULL, NULL);
#endif
    return failed;
}
