/* Only keys that a policy could have evicted are in doubt (crdt/partition/evicted.c, freed.h), and doubt ends
 * when the holders agree (doubt.h). */
#include "crdt_show.h"

#include "crdt/partition/doubt/doubt.h"
#include "store/hidden.h"

#define A            (&world.nodes[0])
#define B            (&world.nodes[1])
#define C            (&world.nodes[2])
#define BIT_OF(node) (UINT64_C(1) << (node)->id)

static void set_policy(struct node *node, int policy)
{
    node->store->config.maxmemory_bytes = 1U << 30;
    node->store->config.maxmemory_policy = policy;
}

static void begin(int size, int policy)
{
    world_begin("doubt", 1, size, 0);
    FOR_EACH_MEMBER(node) set_policy(node, policy);
    report_all();
}

static void expect_everywhere(const char *key, const char *value)
{
    FOR_EACH_MEMBER(node) assert_string_equal(shown(node, key, SHOW_VALUES), value);
}

static void expect_absent_everywhere(const char *key)
{
    FOR_EACH_MEMBER(node) {
        run(node, "EXISTS %s", key);
        expect(word_is(answer.words[0], "0"), "%c has %s", node->name, key);
    }
}

/* Its keys expire without a word from the others, and memory runs short. */
static void free_expired_keys(struct node *node)
{
    advance_clock(node, now_of(node) + 2000);
    compact(node, 0);
    assert_true(partition_seems_to_keep_hidden(node->partition));
    while (partition_evict_hidden(node->partition)) node_commit_nothing(node, "freeing");
    node_verify(node);
}

/* Afterwards what A lacks covers all earlier writes. */
static void lose_a_page(void)
{
    run(A, "SET page 1 PX 100");
    deliver_all();
    free_expired_keys(A);
    rest(5);
}

static void compact_without(struct node *node, const struct node *silent)
{
    for (int pass = 0; pass < 4; pass++) compact(node, BIT_OF(silent));
}

static void compare(struct node *to, struct node *from)
{
    repair(to, from);
    doubt_note_repair(to->crdt, from->id);
}

static uint64_t review(struct node *node)
{
    node->store->env.uptime_ms += 3600000;
    return doubt_review(node->crdt);
}

/* ---- keys that no policy could have evicted ---- */

static void delete_after_snapshot(int policy, const char *write)
{
    for (int old_side_first = 0; old_side_first < 2; old_side_first++) {
        struct transfer snapshot = {0};
        begin(2, policy);
        run(A, "%s", write);
        lose_a_page();
        assert_int_equal(crdt_has_missing(A->crdt), policy != CONFIG_POLICY_NOEVICTION);
        export_state(B, NULL, &snapshot);
        run(A, "DEL k");
        deliver_all();
        rest(5);
        restart(B, &snapshot);
        if (old_side_first) repair(B, A);
        repair(A, B);
        repair(B, A);
        expect_absent_everywhere("k");
        buffer_free(&snapshot.messages);
        world_end();
    }
}

static void test_a_deleted_key_does_not_return_from_an_old_snapshot(void **state)
{
    delete_after_snapshot(CONFIG_POLICY_NOEVICTION, "SET k 1");
    delete_after_snapshot(CONFIG_POLICY_NOEVICTION, "SET k 1 PX 900000");
    delete_after_snapshot(CONFIG_POLICY_VOLATILE_LRU, "SET k 1");
    delete_after_snapshot(CONFIG_POLICY_VOLATILE_LRU, "HSET k f 1");
}

static void push_during_long_split(int policy, bool has_persist, bool repairs)
{
    begin(2, policy);
    run(A, "RPUSH queue old");
    run(A, "HSET session f 1");
    run(A, "PEXPIRE session 900000");
    lose_a_page();
    if (has_persist) assert_true(evict(A, 0, "session"));
    run(A, "LPOP queue");
    compact_without(A, B);
    run(B, "PERSIST session");
    run(B, "RPUSH queue second");
    if (repairs) repair_all();
    deliver_all();
    run(A, "RPUSH queue third");
    deliver_all();
    repair_all();
    expect_everywhere("queue", "[second third]");
    expect_everywhere("session", "{f=1}");
    world_end();
}

static void test_a_push_survives_the_compaction_of_its_emptied_queue(void **state)
{
    for (int repairs = 0; repairs < 2; repairs++) {
        push_during_long_split(CONFIG_POLICY_NOEVICTION, false, repairs);
        push_during_long_split(CONFIG_POLICY_VOLATILE_LRU, false, repairs);
        push_during_long_split(CONFIG_POLICY_VOLATILE_LRU, true, repairs);
    }
}

/* ---- TTLs that come and go ---- */

static void test_a_key_is_never_torn_after_a_missed_persist(void **state)
{
    begin(2, CONFIG_POLICY_VOLATILE_LRU);
    run(A, "HSET k f 1");
    run(A, "PEXPIRE k 900000");
    run(A, "SET page 1 PX 900000");
    deliver_all();
    assert_true(evict(A, 0, "k") && evict(A, 0, "page") && evict(B, 0, "page"));
    rest(5);
    run(B, "PERSIST k");
    deliver_all();
    rest(5);
    restart(A, NULL);
    set_policy(A, CONFIG_POLICY_VOLATILE_LRU);
    run(B, "HSET k g 2");
    deliver_all();
    run(A, "HLEN k");
    assert_true(word_is(answer.words[0], "0"));
    repair(B, A);
    assert_int_equal(review(A), BIT_OF(B));
    run(A, "SET other 1");
    compare(A, B);
    expect_everywhere("k", "{f=1 g=2}");
    assert_int_equal(review(A), 0);
    assert_true(crdt_has_missing(A->crdt)); /* of keys with a TTL */
    world_end();
}

static void test_a_key_that_got_a_ttl_and_was_evicted_stays_on_a_noeviction_node(void **state)
{
    begin(2, CONFIG_POLICY_NOEVICTION);
    set_policy(A, CONFIG_POLICY_VOLATILE_LRU);
    run(A, "HSET k f 1");
    deliver_all();
    rest(5);
    run(A, "PEXPIRE k 900000");
    assert_true(evict(A, 0, "k"));
    run(B, "HSET k g 2");
    deliver(A, B, UINT32_MAX);
    run(A, "HLEN k");
    assert_true(word_is(answer.words[0], "0"));
    repair(B, A);
    assert_string_equal(shown(B, "k", SHOW_VALUES), "{f=1 g=2} @901000");
    world_end();
}

/* ---- expired keys that are freed early ---- */

static void begin_with_freed_session(int size)
{
    begin(size, CONFIG_POLICY_NOEVICTION);
    run(A, "HSET session f 1");
    run(A, "PEXPIRE session 100");
    deliver_all();
    report_all();
    free_expired_keys(A);
    assert_int_equal(partition_count_hint(A->partition, false), 0);
}

static void test_a_freed_key_leaves_nothing_once_it_has_expired_everywhere(void **state)
{
    begin_with_freed_session(2);
    advance_clock(B, now_of(A));
    repair_all();
    assert_int_equal(partition_count_hint(A->partition, false), 0);
    assert_int_equal(review(A), 0);
    rest(5);
    FOR_EACH_MEMBER(node) {
        assert_false(crdt_has_missing(node->crdt));
        assert_int_equal(crdt_side_entries(node->crdt), 0);
    }
    world_end();
}

static void test_a_freed_key_returns_if_a_member_has_renewed_it(void **state)
{
    for (int way = 0; way < 4; way++) {
        begin_with_freed_session(2);
        run(B, way % 2 ? "PERSIST session" : "PEXPIRE session 900000");
        run(B, "HSET session g 2");
        run(A, "SET other 1");
        if (way < 2) {
            deliver_all();
            rest(5);
            assert_int_equal(review(A), BIT_OF(B));
            repair(B, A);
        }
        repair(A, B);
        run(B, "HSET session h 3"); /* the key is whole on A, so it takes this */
        deliver_all();
        expect_everywhere("session", way % 2 ? "{f=1 g=2 h=3}" : "{f=1 g=2 h=3} @900000");
        FOR_EACH_MEMBER(node) assert_false(crdt_has_missing(node->crdt));
        world_end();
    }
}

static void test_a_node_that_copies_a_placeholder_does_not_delete_the_renewed_key(void **state)
{
    begin_with_freed_session(3);
    run(B, "PEXPIRE session 900000");
    node_start(C);
    repair(C, A);
    repair(B, C);
    repair_all();
    expect_everywhere("session", "{f=1} @900000");
    world_end();
}

static void test_a_new_key_replaces_a_freed_one(void **state)
{
    begin_with_freed_session(2);
    advance_clock(B, now_of(A));
    run(A, "SET other 1");
    run(B, "HSET session g 2");
    run(B, "HSET session h 3");
    deliver_all();
    expect_everywhere("session", "{g=2 h=3}");
    world_end();
}

/* ---- the end of doubt ---- */

/* A and B have evicted "gone", and only C still has "kept". Then no node evicts any more. */
static void begin_with_former_caches(void)
{
    begin(3, CONFIG_POLICY_ALLKEYS_LRU);
    run(A, "SET gone 1");
    run(A, "HSET kept f 1");
    deliver_all();
    FOR_EACH_MEMBER(node) assert_true(evict(node, 0, "gone"));
    assert_true(evict(A, 0, "kept") && evict(B, 0, "kept"));
    rest(5);
    assert_int_equal(review(A), 0);
    FOR_EACH_MEMBER(node) set_policy(node, CONFIG_POLICY_NOEVICTION);
}

static void test_doubt_ends_only_when_all_holders_agree(void **state)
{
    begin_with_former_caches();
    assert_int_equal(review(A), BIT_OF(B) | BIT_OF(C));
    assert_int_equal(doubt_review(A->crdt), 0); /* it has just asked */
    compare(A, B);
    assert_int_equal(review(A), BIT_OF(C));
    assert_true(crdt_has_missing(A->crdt));
    compare(A, C);
    assert_int_equal(review(A), 0);
    assert_false(crdt_has_missing(A->crdt));
    repair_all();
    expect_everywhere("kept", "{f=1}");
    FOR_EACH_MEMBER(node) assert_false(crdt_has_missing(node->crdt));
    world_end();
}

static void test_a_holder_that_lags_does_not_agree(void **state)
{
    begin_with_former_caches();
    node_start(C);
    compare(A, B);
    compare(A, C);
    assert_int_equal(review(A), BIT_OF(C));
    assert_true(crdt_has_missing(A->crdt));
    world_end();
}

static void test_a_dropped_change_voids_the_agreement(void **state)
{
    begin_with_former_caches();
    compare(A, B);
    run(C, "HSET kept g 2");
    deliver_all();
    assert_int_equal(review(A), BIT_OF(B) | BIT_OF(C));
    world_end();
}

/* ---- random histories ---- */

static void make_room(struct node *node, bool evicts)
{
    if (partition_evict_hidden(node->partition)) {
        note("%c frees an expired key", node->name);
        node_commit_nothing(node, "freeing");
        node_verify(node);
    } else if (evicts) {
        run(node, "PTTL brief");
        if (word_number(answer.words[0]) > 0) evict(node, 0, "brief");
    }
}

/* "brief" gains and loses TTLs, and is freed or evicted. "kept" has none, and is often empty: it must end
 * with exactly the members that nobody has removed. */
static void play(uint64_t seed)
{
    static const char *const commands[] = {"HSET brief f%d v", "HDEL brief f%d", "PEXPIRE brief %d00",
                                           "PEXPIRE brief %d", "PERSIST brief",  "SET brief 1 PX %d00",
                                           "DEL brief",        "INCRBY brief %d"};
    const bool evicts = seed % 2;
    bool is_member[100] = {false};
    int members = 0;
    char text[64];
    world_begin("doubt", seed, 3, 0);
    FOR_EACH_MEMBER(node) set_policy(node, evicts ? CONFIG_POLICY_VOLATILE_LRU : CONFIG_POLICY_NOEVICTION);
    for (int step = 0; step < (int)ARRAY_LEN(is_member); step++) {
        struct node *node = &world.nodes[draw(3)];
        struct node *other = &world.nodes[(node - world.nodes + 1 + draw(2)) % 3];
        align_clocks(30);
        (void)snprintf(text, sizeof text, commands[draw(ARRAY_LEN(commands))], 1 + (int)draw(3));
        switch (draw(12)) {
        case 0:
            run(node, "SADD kept %d", members);
            is_member[members++] = true;
            break;
        case 1:
            for (int member = 0; member < members; member++) {
                run(node, "SREM kept %d", member);
                is_member[member] &= word_is(answer.words[0], "0");
            }
            break;
        case 2:
        case 3:
        case 4: run(node, "%s", text); break;
        case 5:
        case 6:
            compact(node, draw(2) ? member_bits() : 0);
            make_room(node, evicts);
            break;
        case 7: report(node, other); break;
        case 8:
            compare(node, other);
            review(node);
            break;
        default: deliver(node, other, 1 + (unsigned)draw(5));
        }
        expect(evicts || !crdt_has_missing(node->crdt), "%c is in doubt", node->name);
    }
    for (int round = 0; round < 3; round++) {
        repair_all();
        rest(5);
    }
    FOR_EACH_MEMBER(node) {
        if (!evicts) expect_equal_digests(A, node);
        for (int member = 0; member < members; member++) {
            run(node, "SISMEMBER kept %d", member);
            expect(word_is(answer.words[0], "1") == is_member[member], "%c is wrong about %d", node->name,
                   member);
        }
    }
    world_end();
}

static void test_no_history_affects_a_key_without_a_ttl(void **state)
{
    play_seeds(play, 1000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        world_test(test_a_deleted_key_does_not_return_from_an_old_snapshot),
        world_test(test_a_push_survives_the_compaction_of_its_emptied_queue),
        world_test(test_a_key_is_never_torn_after_a_missed_persist),
        world_test(test_a_key_that_got_a_ttl_and_was_evicted_stays_on_a_noeviction_node),
        world_test(test_a_freed_key_leaves_nothing_once_it_has_expired_everywhere),
        world_test(test_a_freed_key_returns_if_a_member_has_renewed_it),
        world_test(test_a_node_that_copies_a_placeholder_does_not_delete_the_renewed_key),
        world_test(test_a_new_key_replaces_a_freed_one),
        world_test(test_doubt_ends_only_when_all_holders_agree),
        world_test(test_a_holder_that_lags_does_not_agree),
        world_test(test_a_dropped_change_voids_the_agreement),
        world_test(test_no_history_affects_a_key_without_a_ttl)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
