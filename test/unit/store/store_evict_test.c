/* Which keys eviction chooses (store/evict.h), on a virtual clock. */
#include "store_say.h"

#include "store/evict.h"
#include "store/usage.h"

static struct usage_decay decay;
static struct evict_pool pool;

static struct store_node *start(int policy)
{
    struct store_node *node = node_new(1, false);
    decay = (struct usage_decay){0};
    pool = (struct evict_pool){0};
    node->config.maxmemory_policy = policy;
    node->env.decay = &decay;
    return node;
}

static void pass(struct store_node *node, int64_t duration_ms)
{
    usage_set_time(&node->env, node->env.uptime_ms + duration_ms);
}

/* As a shard does it. */
static bool evict_one(struct store_node *node)
{
    unsigned wanted = evict_pool_begin(&pool, node->partitions, &node->env);
    for (unsigned tries = 4 * wanted; wanted && tries; tries--)
        wanted -= evict_pool_sample(&pool, node->partitions[evict_pool_pick(&pool, &node->prng)], wanted);
    for (struct evict_candidate best; evict_pool_pop(&pool, &best);)
        if (partition_evict_candidate(node->partitions[best.partition], &best)) return true;
    return false;
}

static void evict(struct store_node *node, int count)
{
    for (int i = 0; i < count; i++) assert_true(evict_one(node));
}

/* Runs "COMMAND PREFIX<i>REST" for i in [0, count), and sums the integer replies. */
static int64_t each(struct store_node *node, uint8_t db, const char *command, const char *prefix,
                    const char *rest, int count)
{
    int64_t sum = 0;
    for (int i = 0; i < count; i++) sum += node_say(node, db, "%s %s%d%s", command, prefix, i, rest);
    return sum;
}

static int64_t left(struct store_node *node, uint8_t db, const char *prefix, int count)
{
    return each(node, db, "EXISTS", prefix, "", count);
}

/* Hot keys share a database or a partition with the idle ones, or have one to themselves. */
static void hot_keys_stay_wherever_they_are(void **unused)
{
    static const int policies[] = {CONFIG_POLICY_ALLKEYS_LRU, CONFIG_POLICY_ALLKEYS_LFU,
                                   CONFIG_POLICY_VOLATILE_LRU, CONFIG_POLICY_VOLATILE_LFU};
    static const struct {
        uint8_t hot_db;
        const char *hot, *idle;
    } places[] = {{0, "h", "i"}, {1, "h", "i"}, {0, "{h}", "i"}, {0, "h", "{i}"}, {2, "{t}h", "{t}i"}};
    for (size_t p = 0; p < ARRAY_LEN(policies); p++)
        for (size_t w = 0; w < ARRAY_LEN(places); w++) {
            struct store_node *node = start(policies[p]);
            each(node, places[w].hot_db, "SET", places[w].hot, " v EX 100", 300);
            each(node, 0, "SET", places[w].idle, " v EX 9000", 5000);
            pass(node, 2000);
            each(node, places[w].hot_db, "GET", places[w].hot, "", 300);
            evict(node, 4000);
            assert_int_equal(left(node, places[w].hot_db, places[w].hot, 300), 300);
            node_free(node);
        }
}

static void lru_evicts_idle_keys_before_new_ones(void **unused)
{
    struct store_node *node = start(CONFIG_POLICY_ALLKEYS_LRU);
    each(node, 0, "SET", "old", " v", 9000);
    for (int i = 0; i < 3; i++) each(node, 0, "GET", "old", "", 9000);
    pass(node, 3000);
    for (int i = 0; i < 4000; i++) {
        node_say(node, 0, "SET new%d v", i);
        evict(node, 1);
    }
    assert_int_equal(left(node, 0, "new", 4000), 4000);
    node_free(node);
}

static void lru_prefers_a_key_that_was_read_again(void **unused)
{
    struct store_node *node = start(CONFIG_POLICY_ALLKEYS_LRU);
    each(node, 0, "SET", "read", " v", 1000);
    each(node, 0, "GET", "read", "", 1000);
    pass(node, 1000);
    each(node, 0, "SET", "unread", " v", 3000);
    pass(node, 5000);
    evict(node, 2000);
    assert_int_equal(left(node, 0, "read", 1000), 1000);
    node_free(node);
}

/* Each new key takes the place of another, and is then read `gets` times. */
static void flood(struct store_node *node, int count, int gets)
{
    for (int i = 0; i < count; i++) {
        evict(node, 1);
        node_say(node, 0, "SET new%d v", i);
        for (int r = 0; r < gets; r++) node_say(node, 0, "GET new%d", i);
    }
}

static void lfu_outlasts_a_scan_but_follows_a_new_working_set(void **unused)
{
    struct store_node *node = start(CONFIG_POLICY_ALLKEYS_LFU);
    each(node, 0, "SET", "hot", " v", 500);
    for (int i = 0; i < 30; i++) each(node, 0, "GET", "hot", "", 500);
    each(node, 0, "SET", "cold", " v", 2000);
    flood(node, 25000, 0);
    assert_int_equal(left(node, 0, "hot", 500), 500);
    flood(node, 10000, 2);
    assert_in_range(left(node, 0, "hot", 500), 0, 10);
    node_free(node);
}

static void few_keys_with_a_ttl_are_found_at_once(void **unused)
{
    static const int policies[] = {CONFIG_POLICY_VOLATILE_LRU, CONFIG_POLICY_VOLATILE_LFU,
                                   CONFIG_POLICY_VOLATILE_RANDOM, CONFIG_POLICY_VOLATILE_TTL};
    for (size_t p = 0; p < ARRAY_LEN(policies); p++) {
        struct store_node *node = start(policies[p]);
        each(node, 0, "SET", "{t}stays", " v", 20000);
        each(node, 0, "HSET", "{t}hash", " f v", 50);
        each(node, 0, "HEXPIRE", "{t}hash", " 50 FIELDS 1 f", 50); /* in the wheel, but not volatile */
        each(node, 0, "SET", "{t}goes", " v EX 100", 20);
        evict(node, 20);
        assert_false(evict_one(node));
        assert_int_equal(left(node, 0, "{t}stays", 20000) + left(node, 0, "{t}hash", 50), 20050);
        node_free(node);
    }
}

/* Keys that are drawn from the timing wheel come in the order of their writes. */
static void volatile_lru_among_many_keys_without_a_ttl(void **unused)
{
    struct store_node *node = start(CONFIG_POLICY_VOLATILE_LRU);
    each(node, 0, "SET", "stays", " v", 120000);
    each(node, 0, "SET", "old", " v EX 9000", 15000);
    pass(node, 5000);
    each(node, 0, "SET", "new", " v EX 9000", 15000);
    evict(node, 7000);
    assert_in_range(left(node, 0, "new", 15000), 14900, 15000);
    node_free(node);
}

static void volatile_ttl_compares_all_partitions(void **unused)
{
    struct store_node *node = start(CONFIG_POLICY_VOLATILE_TTL);
    each(node, 0, "SET", "{soon}", " v EX 100", 2000);
    each(node, 1, "SET", "late", " v EX 9000", 2000);
    evict(node, 1000);
    assert_in_range(left(node, 1, "late", 2000), 1990, 2000);
    node_free(node);
}

static void random_eviction_is_fair_to_a_small_database(void **unused)
{
    struct store_node *node = start(CONFIG_POLICY_ALLKEYS_RANDOM);
    each(node, 0, "SET", "k", " v", 20000);
    each(node, 1, "SET", "k", " v", 1000);
    evict(node, 10500);
    assert_in_range(left(node, 1, "k", 1000), 430, 570);
    node_free(node);
}

static void a_stale_candidate_is_not_evicted(void **unused)
{
    static const char *const changes[] = {"GET k", "PERSIST k", "DEL k", "SET k 1234567890123456789012345x"};
    for (size_t i = 0; i < ARRAY_LEN(changes); i++) {
        struct store_node *node = start(CONFIG_POLICY_VOLATILE_LRU);
        struct evict_candidate best;
        node_say(node, 0, "SET k v EX 100");
        pass(node, 1000);
        assert_true(evict_pool_begin(&pool, node->partitions, &node->env) > 0);
        assert_int_equal(evict_pool_sample(&pool, node->partitions[evict_pool_pick(&pool, &node->prng)], 5),
                         1);
        assert_true(evict_pool_pop(&pool, &best));
        node_say(node, 0, "%s", changes[i]);
        assert_false(partition_evict_candidate(node->partitions[best.partition], &best));
        node_free(node);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(hot_keys_stay_wherever_they_are),
        cmocka_unit_test(lru_evicts_idle_keys_before_new_ones),
        cmocka_unit_test(lru_prefers_a_key_that_was_read_again),
        cmocka_unit_test(lfu_outlasts_a_scan_but_follows_a_new_working_set),
        cmocka_unit_test(few_keys_with_a_ttl_are_found_at_once),
        cmocka_unit_test(volatile_lru_among_many_keys_without_a_ttl),
        cmocka_unit_test(volatile_ttl_compares_all_partitions),
        cmocka_unit_test(random_eviction_is_fair_to_a_small_database),
        cmocka_unit_test(a_stale_candidate_is_not_evicted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
