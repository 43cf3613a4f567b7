/* Under a volatile-* policy a node evicts only keys with a TTL. For its other keys it is a noeviction node:
 * whatever the evictions make doubtful, it drops none of them. */
#include "crdt_show.h"

#define NODES 3

static bool has_field(struct node *node, unsigned field)
{
    run(node, "HEXISTS kept f%u", field);
    return word_is(answer.words[0], "1");
}

/* Nobody removes a field of "kept", which has no TTL. Node A evicts "brief". */
static void play(uint64_t seed)
{
    struct node *cache = &world.nodes[0];
    bool was_there[64] = {false};
    unsigned fields = 0;
    world_begin("volatile-lru", seed, NODES, 1);
    cache->store->config.maxmemory_policy = CONFIG_POLICY_VOLATILE_LRU;
    for (int step = 0; step < 40; step++) {
        struct node *node = &world.nodes[draw(NODES)];
        struct node *other = &world.nodes[(node - world.nodes + 1 + draw(NODES - 1)) % NODES];
        advance_clock(node, now_of(node) + 10);
        switch (draw(9)) {
        case 0: run(node, "HSET kept f%u v", fields++); break;
        case 1:
        case 2: run(node, "SET brief %d PXAT @900000", step); break;
        case 3: evict(cache, 0, "brief"); break;
        case 4: compact(node, draw(2) ? member_bits() : 0); break;
        case 5: report(node, other); break;
        case 6: repair(node, other); break;
        default: deliver(node, other, 1 + (unsigned)draw(3));
        }
        for (unsigned field = 0; field < fields; field++) {
            bool is_there = has_field(cache, field);
            expect(is_there || !was_there[field], "A has dropped f%u", field);
            was_there[field] = is_there;
        }
    }
    repair_all();
    for (unsigned field = 0; field < fields; field++)
        FOR_EACH_MEMBER(node) expect(has_field(node, field), "%c lacks f%u in the end", node->name, field);
    world_end();
}

static void test_keys_without_a_ttl_are_never_dropped(void **state)
{
    play_seeds(play, 500);
}

/* B starts from a snapshot with a key that has been deleted since, and whose tombstone is gone. */
static void return_with_old_snapshot(bool repairs_first)
{
    struct node *a = &world.nodes[0];
    struct node *b = &world.nodes[1];
    struct transfer snapshot = {0};
    world_begin("an old snapshot", 1, 2, 3);
    FOR_EACH_MEMBER(node) node->store->config.maxmemory_policy = CONFIG_POLICY_VOLATILE_LRU;
    run(a, "HSET kept f0 v");
    run(a, "SET brief 1 PXAT @900000");
    deliver_all();
    export_state(b, NULL, &snapshot);
    assert_true(evict(a, 0, "brief"));
    run(a, "DEL kept");
    deliver_all();
    rest(4);
    restart(b, &snapshot);
    b->store->config.maxmemory_policy = CONFIG_POLICY_VOLATILE_LRU;
    assert_true(has_field(b, 0));
    if (!repairs_first) repair(a, b);
    repair(b, a);
    assert_false(has_field(a, 0));
    assert_false(has_field(b, 0));
    buffer_free(&snapshot.messages);
    world_end();
}

static void test_a_deleted_key_does_not_return_from_an_old_snapshot(void **state)
{
    return_with_old_snapshot(true);
    return_with_old_snapshot(false);
}

static void test_a_key_stays_that_was_made_persistent_after_a_peer_evicted_it(void **state)
{
    struct node *a = &world.nodes[0];
    struct node *b = &world.nodes[1];
    for (int delivers = 0; delivers < 2; delivers++) {
        world_begin("persistent again", 1, 2, 3);
        FOR_EACH_MEMBER(node) node->store->config.maxmemory_policy = CONFIG_POLICY_VOLATILE_LRU;
        run(a, "HSET kept f0 v");
        run(a, "PEXPIREAT kept @900000");
        deliver_all();
        rest(4);
        assert_true(evict(a, 0, "kept"));
        run(b, "PERSIST kept");
        if (delivers) deliver_all();
        if (delivers) rest(4);
        repair(b, a);
        repair(a, b);
        assert_true(has_field(a, 0) && has_field(b, 0));
        world_end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        world_test(test_keys_without_a_ttl_are_never_dropped),
        world_test(test_a_deleted_key_does_not_return_from_an_old_snapshot),
        world_test(test_a_key_stays_that_was_made_persistent_after_a_peer_evicted_it)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
