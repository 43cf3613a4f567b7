/* Expiry in a cluster (crdt/partition/expire.c, store/hidden.h): clients lose a key or a field by the clock,
 * whoever is away, and its state stays for as long as a member may have extended it. */
#include "crdt_listener.h"

#include "store/hidden.h"
#include "store/replay/apply.h"

#define BIT_OF(node) (UINT64_C(1) << (node)->id)

static void begin(int size)
{
    world_begin("expiry", 1, size, 0);
    report_all();
}

/* Time passes without a word from the others. */
static void pass(struct node *node, int64_t ms)
{
    advance_clock(node, now_of(node) + ms);
    compact(node, 0);
}

static uint64_t items_of(const struct node *node)
{
    return partition_count_hint(node->partition, false);
}

static void test_a_key_expires_once_without_the_peer(void **state)
{
    begin(2);
    run(A, "SET k 1 PX 100");
    run(A, "SET stays 1");
    deliver_all();
    listen_to(A);
    pass(A, 200);
    expect_heard(A, "expired:k");
    assert_int_equal(partition_keys(A->partition, 0), 1);
    assert_int_equal(partition_expires(A->partition, 0), 0);
    assert_int_equal(items_of(A), 2);
    pass(A, 5000);
    rest(5);
    assert_int_equal(items_of(A), 1);
    expect_heard(A, "");
    assert_int_equal(A->store->env.stats.expired_keys, 1);
    world_end();
}

static void test_a_new_key_replaces_a_hidden_one_silently(void **state)
{
    begin(2);
    run(A, "SADD k old");
    run(A, "PEXPIRE k 100");
    listen_to(A);
    pass(A, 200);
    run(A, "SADD k new");
    expect_heard(A, "expired:k sadd:k");
    deliver_all();
    FOR_EACH_MEMBER(node) assert_string_equal(shown(node, "k", SHOW_VALUES), "(new)");
    world_end();
}

static void test_what_is_loaded_expired_has_no_event(void **state)
{
    begin(2);
    run(A, "SET k 1 PX 100");
    run(A, "HSETEX h PX 100 FIELDS 1 f 1");
    advance_clock(A, START_MS + 200);
    restart(A, NULL);
    listen_to(A);
    pass(A, 200);
    expect_heard(A, "");
    assert_int_equal(partition_keys(A->partition, 0), 0);
    world_end();
}

static void test_randomkey_names_no_expired_key(void **state)
{
    begin(2);
    world.skips_verify = true;
    for (int i = 0; i < 3000; i++) run(A, "SET k%d 1 PX 100", i);
    advance_clock(A, START_MS + 200);
    expect_reply(A, "RANDOMKEY", "nil");
    pass(A, 1);
    expect_reply(A, "RANDOMKEY", "nil");
    run(A, "SET live 1");
    for (int i = 0; i < 20; i++) expect_reply(A, "RANDOMKEY", TAG "live");
    world_end();
}

static void test_fields_expire_without_the_peer_and_can_be_renewed(void **state)
{
    begin(2);
    run(A, "HSET h a 1 b 2 c 3");
    run(A, "HPEXPIRE h 100 FIELDS 2 a b");
    run(A, "HPEXPIRE h 500 FIELDS 1 c");
    deliver_all();
    run(B, "HPERSIST h FIELDS 1 b");
    listen_to(A);
    pass(A, 200);
    expect_heard(A, "hexpired:h");
    expect_reply(A, "HLEN h", "1");
    expect_reply(A, "HDEL h a", "0");
    pass(A, 400);
    expect_heard(A, "hexpired:h del:h");
    expect_reply(A, "EXISTS h", "0");
    deliver_all();
    rest(5);
    FOR_EACH_MEMBER(node) {
        assert_string_equal(shown(node, "h", SHOW_VALUES), "{b=2}");
        assert_int_equal(crdt_side_entries(node->crdt), 0);
    }
    assert_int_equal(A->store->env.stats.expired_fields, 3);
    world_end();
}

static void test_writes_to_an_expired_field_begin_it_anew(void **state)
{
    begin(2);
    run(A, "HSET h stays 1 text 1");
    run(A, "HINCRBY h count 5");
    run(A, "HPEXPIRE h 100 FIELDS 2 text count");
    pass(A, 200);
    expect_reply(A, "HSET h text 2", "1");
    expect_reply(A, "HINCRBY h count 1", "1");
    deliver_all();
    FOR_EACH_MEMBER(node) assert_string_equal(shown(node, "h", SHOW_VALUES), "{count=1 stays=1 text=2}");
    world_end();
}

static void test_only_keys_from_before_the_last_contact_are_kept(void **state)
{
    begin(3);
    run(A, "SET session 1 PX 5000");
    run(A, "SET ends 1 PX 5000");
    deliver_all();
    report_all();
    run(C, "PEXPIRE session 900000");
    pass(A, 5500);
    run(A, "SET late 1 PX 1000"); /* the link still works in this direction */
    deliver(C, A, UINT32_MAX);
    run(C, "PEXPIRE late 900000");
    crdt_set_away(A->crdt, BIT_OF(C));
    pass(A, 2500);
    run(A, "SET new 1 PX 100");
    deliver(B, A, UINT32_MAX);
    pass(A, 4000);
    assert_int_equal(items_of(A), 4); /* B may have extended any */
    advance_clock(B, now_of(A));
    report(A, B);
    for (int i = 0; i < 3; i++) pass(A, 500);
    assert_int_equal(items_of(A), 3);
    compact(A, BIT_OF(C));
    pass(A, 1000);
    assert_int_equal(items_of(A), 3);
    assert_true(partition_next_expiry_ms(A->partition) > now_of(A) + 30000); /* they cost no time */
    crdt_set_away(A->crdt, 0);
    deliver_all();
    rest(5);
    FOR_EACH_MEMBER(node) {
        expect_reply(node, "GET session", "1");
        expect_reply(node, "GET late", "1");
        assert_int_equal(items_of(node), 2);
    }
    world_end();
}

/* Otherwise caches that free it at different moments would hand it back and forth for ever. */
static void test_a_cache_soon_frees_an_expired_key_that_a_repair_returns(void **state)
{
    world_begin("expiry", 1, 2, 3);
    run(A, "SET k 1 PX 100");
    run(A, "SET evicted 1");
    deliver_all();
    evict(A, 0, "evicted");
    run(A, "DEL evicted");
    deliver_all();
    align_clocks(20000);
    for (int i = 0; i < 5; i++) {
        report_all();
        pass(A, 200);
    }
    assert_int_equal(items_of(A), 0);
    repair(A, B);
    assert_int_equal(items_of(A), 1);
    advance_clock(A, now_of(A) + 1000);
    while (partition_expire(A->partition, 100)) continue;
    assert_int_equal(items_of(A), 0);
    world_end();
}

static void test_hidden_keys_are_evicted_under_noeviction(void **state)
{
    begin(2);
    run(A, "SET stays 1");
    run(A, "SET k 1 PX 100");
    pass(A, 2000);
    listen_to(A);
    assert_true(partition_seems_to_keep_hidden(A->partition));
    assert_true(partition_evict(A->partition));
    assert_false(partition_evict(A->partition));
    node_commit_nothing(A, "an eviction");
    node_verify(A);
    expect_heard(A, "");
    assert_int_equal(items_of(A), 1);
    expect_reply(A, "GET stays", "1");
    world_end();
}

/* ---- a replica, which gets A's records and expires nothing by itself ---- */

static struct node replica = {.name = 'R'};

static void mirror_record(void *context, const struct record *record)
{
    struct applier applier;
    struct record copy = *record;
    crdt_capture(A->crdt, &copy);
    applier_start(&applier, copy.partition, copy.sequence - 1);
    enum apply_result result = record_apply(&applier, replica.partition, &copy);
    /* A hidden key is deleted a second time when it is replaced. */
    expect(result == APPLY_DONE || copy.op == RECORD_KEY_DELETE, "the replica refuses op %d", copy.op);
}

static void write_something(struct node *node)
{
    static const char *const commands[] = {"SET s 1 PX %d",
                                           "PEXPIRE s %d",
                                           "INCRBY s %d",
                                           "APPEND s %d",
                                           "HSET h a %d b 1",
                                           "HINCRBY h c %d",
                                           "PEXPIRE h %d",
                                           "HPEXPIRE h %d FIELDS 2 a c",
                                           "HPEXPIRE h %d FIELDS 1 b",
                                           "HDEL h a %d",
                                           "SET h 1 PX %d",
                                           "DEL h %d",
                                           "RPUSH l %d",
                                           "PEXPIRE l %d",
                                           "LTRIM l 1 %d"};
    char text[100];
    (void)snprintf(text, sizeof text, commands[draw(ARRAY_LEN(commands))], 1 + (int)draw(600));
    run(node, "%s", text);
}

static void expect_mirrored(const char *name)
{
    struct key key = {.name = {name, strlen(name)}};
    struct entry mine;
    struct entry theirs;
    key.hash = key_hash(&A->store->env, key.name);
    bool is_visible = entry_find(&mine, A->partition, &key);
    key.hash = key_hash(&replica.store->env, key.name);
    expect(is_visible == entry_find(&theirs, replica.partition, &key), "%s is on one side only", name);
    expect(!is_visible || (entry_count(&mine) == entry_count(&theirs) &&
                           item_deadline(mine.item) == item_deadline(theirs.item)),
           "%s differs on the replica", name);
}

static void play_with_replica(uint64_t seed)
{
    world_begin("a replica of a member", seed, 2, 0);
    replica.partition = replica.store->partitions[A->partition->id];
    mutate_flush(replica.partition, 0);
    A->store->env.record_sink = mirror_record;
    for (int step = 0; step < 80; step++) {
        switch (draw(10)) {
        case 0: deliver(A, B, 1 + (unsigned)draw(5)); break;
        case 1: deliver(B, A, UINT32_MAX); break;
        case 2: repair(A, B); break;
        case 3: report_all(); break;
        case 4:
        case 5: pass(&world.nodes[draw(2)], (int64_t)draw(300)); break;
        default: write_something(&world.nodes[draw(2)]);
        }
        pass(A, 1);
        expect_mirrored(TAG "s");
        expect_mirrored(TAG "h");
        expect_mirrored(TAG "l");
    }
    deliver_all();
    rest(12);
    expect_equal_digests(A, B);
    FOR_EACH_MEMBER(node) expect_nothing_left(node, 3);
    world_end();
}

static void test_a_replica_has_what_clients_see(void **state)
{
    replica.store = node_new(1, false);
    replica.store->env.expiry_paused = true;
    play_seeds(play_with_replica, 300);
    node_free(replica.store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        world_test(test_a_key_expires_once_without_the_peer),
        world_test(test_a_new_key_replaces_a_hidden_one_silently),
        world_test(test_what_is_loaded_expired_has_no_event),
        world_test(test_randomkey_names_no_expired_key),
        world_test(test_fields_expire_without_the_peer_and_can_be_renewed),
        world_test(test_writes_to_an_expired_field_begin_it_anew),
        world_test(test_only_keys_from_before_the_last_contact_are_kept),
        world_test(test_a_cache_soon_frees_an_expired_key_that_a_repair_returns),
        world_test(test_hidden_keys_are_evicted_under_noeviction),
        world_test(test_a_replica_has_what_clients_see)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
