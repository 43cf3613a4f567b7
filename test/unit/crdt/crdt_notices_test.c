/* Shared eviction between two caches, step by step (crdt/partition/notices.h). Random histories with shared
 * repairs are in crdt_climates_test.c and crdt_journal_test.c. */
#include "crdt_show.h"

#include "store/usage.h"

#define A (&world.nodes[0])
#define B (&world.nodes[1])
#define C (&world.nodes[2])

/* The last notice of any node. */
static struct {
    struct node *from;
    struct buffer dots, bytes;
} posted;

static void keep_notice(void *context, struct crdt *crdt, struct slice dots, struct slice notice)
{
    posted.from = context;
    buffer_clear(&posted.dots);
    buffer_clear(&posted.bytes);
    buffer_append(&posted.dots, dots.ptr, dots.len);
    buffer_append(&posted.bytes, notice.ptr, notice.len);
}

static struct eviction_notice posted_notice(void)
{
    struct eviction_notice notice;
    assert_non_null(posted.from);
    assert_true(eviction_notice_read(slice_of(&posted.bytes), DATABASES, &notice));
    return notice;
}

/* Returns whether `to` wants the key back. */
static bool pass_notice(struct node *to)
{
    struct translation translation;
    struct eviction_notice notice = posted_notice();
    char key[64];
    notice.key.ptr = memcpy(key, notice.key.ptr, notice.key.len); /* an answer replaces `posted` */
    translate_from(to, posted.from, &translation);
    const struct slice dots = localize(&translation, CRDT_VECTOR, slice_of(&posted.dots));
    posted.from = NULL;
    const bool is_wanted = crdt_take_notice(to->crdt, &notice, dots, false);
    free_message(dots);
    node_commit_nothing(to, "a notice");
    node_verify(to);
    return is_wanted;
}

static void pass_time(int64_t ms)
{
    FOR_EACH_MEMBER(node) {
        struct store_env *env = &node->store->env;
        env->uptime_ms += ms;
        env->usage_tick = (uint16_t)(env->uptime_ms >> USAGE_TICK_SHIFT);
    }
}

/* All have the hash `k`, and nobody has used it for a minute. */
static void begin_with(const char *title, unsigned caches)
{
    world_begin(title, 1, caches, (1U << caches) - 1);
    world_share_evictions();
    FOR_EACH_MEMBER(node) node->shared->notify = keep_notice;
    posted.from = NULL;
    run(A, "HSET k f 1 g 2");
    deliver_all();
    rest(4);
    pass_time(60000);
}

static void begin(const char *title)
{
    begin_with(title, 2);
}

static bool has_field(struct node *node, const char *field)
{
    run(node, "HEXISTS k %s", field);
    return word_is(answer.words[0], "1");
}

static void test_a_peer_follows_an_eviction(void **state)
{
    begin("an idle key");
    evict(A, 0, "k");
    assert_int_equal(posted_notice().kind, NOTICE_EVICTED);
    assert_false(pass_notice(B));
    assert_null(posted.from);
    assert_false(has_field(B, "f"));
    world_end();
}

static void test_a_key_in_use_is_kept_and_comes_back(void **state)
{
    begin("a key in use");
    evict(A, 0, "k");
    assert_true(has_field(B, "f"));
    pass_notice(B);
    assert_int_equal(posted_notice().kind, NOTICE_KEPT);
    assert_true(pass_notice(A));
    repair(A, B);
    assert_true(has_field(A, "f") && has_field(A, "g"));
    world_end();
}

static void test_a_notice_spares_a_newer_value(void **state)
{
    begin("a key that was written anew");
    evict(A, 0, "k");
    run(B, "SET k new");
    pass_time(60000);
    pass_notice(B);
    run(B, "GET k");
    assert_true(word_is(answer.words[0], "new"));
    world_end();
}

static void test_a_removed_field_does_not_come_back(void **state)
{
    for (int first = 0; first < 2; first++) {
        begin("a removal that only the evicting node has seen");
        run(A, "HDEL k g");
        lose_changes(A);
        evict(A, 0, "k");
        assert_true(has_field(B, "g"));
        repair(&world.nodes[first], &world.nodes[!first]);
        repair_all();
        assert_false(has_field(A, "g") || has_field(B, "g"));
        world_end();
    }
}

static void test_a_removed_field_does_not_come_back_through_a_third_node(void **state)
{
    for (int takes = 0; takes < 2; takes++) {
        begin_with("a removal that a repair passes on", 3);
        run(B, "HDEL k g");
        lose_changes(B);
        evict(B, 0, "k");
        assert_true(has_field(A, "g") && has_field(C, "g"));
        repair(A, B);
        repair(takes ? A : C, takes ? C : A);
        repair_all();
        assert_false(has_field(A, "g") || has_field(B, "g") || has_field(C, "g"));
        world_end();
    }
}

static void test_a_key_in_use_survives_a_split_that_was_quiet_at_first(void **state)
{
    begin("an eviction in a partition without writes");
    evict(B, 0, "k");
    for (int i = 0; i < 4; i++) compact(B, 0);
    run(B, "SET j 1");
    lose_changes(B);
    assert_true(has_field(A, "g"));
    repair(A, B);
    repair(B, A);
    assert_true(has_field(A, "g") && has_field(B, "g"));
    world_end();
}

static void test_a_key_in_use_survives_an_old_eviction_beside_unseen_writes(void **state)
{
    for (int has_removed = 0; has_removed < 2; has_removed++) {
        begin("an eviction whose note has been compacted");
        atomic_store(&B->shared->all_members_evict, true);
        evict(B, 0, "k");
        run(B, "SET j 1");
        deliver_all();
        rest(4);
        run(B, has_removed ? "DEL k" : "SET j 2");
        lose_changes(B);
        assert_true(has_field(A, "g"));
        repair(A, B);
        repair(B, A);
        assert_true(has_field(A, "g") != has_removed && has_field(B, "g") != has_removed);
        world_end();
    }
}

/* B has a new maxmemory and no partner. A may count B as one already, or still. */
static void begin_apart(const char *title, bool receiver_shares)
{
    begin(title);
    FOR_EACH_MEMBER(node) atomic_store(&node->shared->all_members_evict, true);
    world.shares_evictions = receiver_shares;
    atomic_store(&A->shared->shares_evictions, receiver_shares);
    atomic_store(&B->shared->shares_evictions, false);
}

static void compact_eviction_notes(struct node *node)
{
    run(node, "SET j 1");
    deliver_all();
    rest(4);
}

static void test_a_key_in_use_survives_a_repair_from_a_node_without_partners(void **state)
{
    for (int variant = 0; variant < 4; variant++) {
        const bool receiver_shares = variant & 1, is_old = variant & 2;
        begin_apart("an eviction beside unseen writes", receiver_shares);
        evict(B, 0, "k");
        if (is_old) compact_eviction_notes(B);
        run(B, "SET j 2");
        lose_changes(B);
        assert_true(has_field(A, "g"));
        repair(A, B);
        assert_true(has_field(A, "g"));
        world_share_evictions();
        repair(B, A);
        assert_true(has_field(B, "g"));
        world_end();
    }
}

static void test_a_removal_arrives_from_a_node_without_partners(void **state)
{
    for (int receiver_shares = 0; receiver_shares < 2; receiver_shares++) {
        begin_apart("an unseen removal before an eviction", receiver_shares);
        run(B, "HDEL k g");
        lose_changes(B);
        evict(B, 0, "k");
        assert_true(has_field(A, "g"));
        repair(A, B);
        assert_false(has_field(A, "g"));
        world_end();
    }
}

/* Without a memory limit, a removal raises the floor. */
static void remove_without_limit(struct node *node, const char *command)
{
    const uint64_t limit = node->store->config.maxmemory_bytes;
    node->store->config.maxmemory_bytes = 0;
    run(node, "%s", command);
    node->store->config.maxmemory_bytes = limit;
}

static void test_a_removal_arrives_that_has_no_record(void **state)
{
    begin_with("a removal in the floor that passes through a node without the key", 3);
    FOR_EACH_MEMBER(node) atomic_store(&node->shared->all_members_evict, true);
    evict(C, 0, "k");
    run(C, "SET j 1");
    remove_without_limit(C, "DEL j");
    deliver_all();
    remove_without_limit(B, "HDEL k g");
    lose_changes(B);
    evict(B, 0, "k");
    repair(C, B);
    assert_true(has_field(A, "g"));
    repair(A, C);
    assert_false(has_field(A, "g"));
    world_end();
}

static void test_a_repair_within_one_side_of_a_split_costs_no_key_in_use(void **state)
{
    for (int has_removed = 0; has_removed < 2; has_removed++) {
        begin_with("B and C are cut off from A, and C repairs from B", 3);
        node_lose_contact(B, A);
        node_lose_contact(C, A);
        run(B, has_removed ? "HDEL k g" : "DEL other");
        run(B, "SET j 1");
        lose_changes(B);
        evict(B, 0, "k");
        repair(C, B);
        assert_true(has_field(A, "g"));
        repair(A, C);
        repair(C, A);
        assert_true(has_field(A, "g") != has_removed && has_field(C, "g") != has_removed);
        world_end();
    }
}

static void test_an_idle_third_node_leaves_a_key_to_its_user(void **state)
{
    begin_with("an eviction that a repair passes on", 3);
    evict(B, 0, "k");
    repair(C, B);
    assert_true(has_field(A, "g") && !has_field(C, "g"));
    pass_notice(A);
    assert_int_equal(posted_notice().kind, NOTICE_KEPT);
    world_end();
}

static void test_removals_of_other_keys_do_not_cost_a_key_in_use(void **state)
{
    enum { KEYS = 40, REMOVED = 700 };
    begin("removals beside keys in use");
    for (int i = 0; i < KEYS; i++) run(A, "SET used%d 1", i);
    deliver_all();
    rest(4);
    for (int i = 0; i < REMOVED; i++) run(A, "DEL other%d", i);
    lose_changes(A);
    for (int i = 0; i < KEYS; i++) {
        char key[16];
        snprintf(key, sizeof key, "used%d", i);
        evict(A, 0, key);
        assert_int_equal(posted_notice().kind, NOTICE_EVICTED);
    }
    world_end();
}

static void test_a_cut_off_notice_is_refused(void **state)
{
    struct eviction_notice notice;
    assert_true(eviction_notice_read(SLICE("\1\1\0\0k"), 2, &notice));
    assert_false(eviction_notice_read(SLICE("\1\1\0"), 2, &notice));
    assert_false(eviction_notice_read(SLICE("\1\2\0\0k"), 2, &notice));
    assert_false(eviction_notice_read(SLICE("\4\1\0\0k"), 2, &notice));
}

static int free_notice(void **state)
{
    buffer_free(&posted.dots);
    buffer_free(&posted.bytes);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        world_test(test_a_peer_follows_an_eviction),
        world_test(test_a_key_in_use_is_kept_and_comes_back),
        world_test(test_a_notice_spares_a_newer_value),
        world_test(test_a_removed_field_does_not_come_back),
        world_test(test_a_removed_field_does_not_come_back_through_a_third_node),
        world_test(test_a_key_in_use_survives_a_split_that_was_quiet_at_first),
        world_test(test_a_key_in_use_survives_an_old_eviction_beside_unseen_writes),
        world_test(test_a_key_in_use_survives_a_repair_from_a_node_without_partners),
        world_test(test_a_removal_arrives_from_a_node_without_partners),
        world_test(test_a_removal_arrives_that_has_no_record),
        world_test(test_a_repair_within_one_side_of_a_split_costs_no_key_in_use),
        world_test(test_an_idle_third_node_leaves_a_key_to_its_user),
        world_test(test_removals_of_other_keys_do_not_cost_a_key_in_use),
        cmocka_unit_test(test_a_cut_off_notice_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, free_notice);
}
