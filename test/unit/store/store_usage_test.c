/* Access times and access counters (store/usage.h), as OBJECT IDLETIME and OBJECT FREQ report them. */
#include "store_say.h"

#include "store/usage.h"

#define MINUTE_MS INT64_C(60000)
#define DAY_S     INT64_C(86400)

static struct usage_decay decay;

static struct store_node *start(int policy)
{
    struct store_node *node = node_new(1, false);
    decay = (struct usage_decay){0};
    node->config.maxmemory_policy = policy;
    node->env.decay = &decay;
    usage_set_time(&node->env, 123456);
    return node;
}

/* Time passes, with the periodic work that a shard does. Keys of these tests have the hash tag {t}. */
static void pass(struct store_node *node, int64_t duration_ms, int64_t step_ms)
{
    struct partition *partition = node->partitions[PARTITION_OF_SLOT(key_slot("t", 1))];
    assert_true(partition_count_hint(partition, false) > 0);
    for (int64_t left_ms = duration_ms; left_ms > 0; left_ms -= step_ms) {
        usage_set_time(&node->env, node->env.uptime_ms + (left_ms < step_ms ? left_ms : step_ms));
        usage_decay_by_time(&node->env);
        while (partition_refresh_usage(partition)) {
        }
    }
}

static void idle_time_is_right_for_weeks(void **unused)
{
    struct store_node *node = start(CONFIG_POLICY_NOEVICTION);
    node_say(node, 0, "SET {t}a v");
    node_say(node, 1, "HSET {t}b f v");
    int64_t began_ms = node->env.uptime_ms;
    for (int64_t step_ms = 700; node->env.uptime_ms - began_ms < 15 * DAY_S * 1000; step_ms += step_ms / 2) {
        pass(node, step_ms, MINUTE_MS);
        int64_t idle_ms = node->env.uptime_ms - began_ms, most_ms = idle_ms + 64 + idle_ms / 128;
        assert_in_range(node_say(node, 0, "OBJECT IDLETIME {t}a"), idle_ms / 1000, most_ms / 1000);
        assert_in_range(node_say(node, 1, "OBJECT IDLETIME {t}b"), idle_ms / 1000, most_ms / 1000);
    }
    node_say(node, 0, "GET {t}a");
    assert_int_equal(node_say(node, 0, "OBJECT IDLETIME {t}a"), 0);
    node_free(node);
}

static void the_refresh_reaches_every_key(void **unused)
{
    struct store_node *node = start(CONFIG_POLICY_ALLKEYS_LRU);
    for (int i = 0; i < 20000; i++) node_say(node, i % 2, "SET {t}%d v", i);
    pass(node, 100 * MINUTE_MS, 10000); /* beyond the wrap of the finest scale */
    for (int i = 0; i < 20000; i++)
        assert_in_range(node_say(node, i % 2, "OBJECT IDLETIME {t}%d", i), 6000, 6009);
    node_free(node);
}

static void a_very_long_idle_time_does_not_wrap(void **unused)
{
    struct store_node *node = start(CONFIG_POLICY_NOEVICTION);
    struct item item = {0};
    usage_init(&item, &node->env);
    int64_t began_ms = node->env.uptime_ms;
    while (node->env.uptime_ms - began_ms < 2000 * DAY_S * 1000) {
        usage_set_time(&node->env, node->env.uptime_ms + USAGE_REFRESH_MS);
        usage_refresh(&item, &node->env);
        int64_t idle_ms = node->env.uptime_ms - began_ms, most_ms = 590 * DAY_S * 1000;
        assert_true(usage_idle_ms(&item, &node->env) >= (idle_ms < most_ms ? idle_ms : most_ms));
    }
    node_free(node);
}

static void an_access_by_a_thread_that_is_ahead_is_recent(void **unused)
{
    struct store_node *node = start(CONFIG_POLICY_ALLKEYS_LRU);
    node_say(node, 0, "SET k v");
    usage_set_time(&node->env, node->env.uptime_ms - 5000);
    assert_int_equal(node_say(node, 0, "OBJECT IDLETIME k"), 0);
    node_free(node);
}

static void the_counter_follows_the_key(void **unused)
{
    static const char *const accesses[] = {"GET k",          "SET k 12345678901234567890123456789x",
                                           "SET k v EX 100", "APPEND k 12345678901234567890",
                                           "PERSIST k",      "SETRANGE k 5000 x",
                                           "MSET k v j v",   "SUNIONSTORE k s",
                                           "SADD k b c d e", "TOUCH k"};
    struct store_node *node = start(CONFIG_POLICY_ALLKEYS_LFU);
    node->config.lfu_log_factor = 0;
    node_say(node, 0, "SADD s a");
    node_say(node, 0, "SET k v");
    int64_t frequency = USAGE_NEW_FREQUENCY;
    for (size_t i = 0; i < ARRAY_LEN(accesses); i++) {
        assert_int_equal(node_say(node, 0, "OBJECT FREQ k"), frequency++);
        node_say(node, 0, "%s", accesses[i]);
    }
    node_say(node, 0, "RENAME k other");
    assert_int_equal(node_say(node, 0, "OBJECT FREQ other"), frequency + 1);
    for (int i = 0; i < 300; i++) node_say(node, 0, "SCARD other");
    assert_int_equal(node_say(node, 0, "OBJECT FREQ other"), 255);
    node_free(node);
}

/* Redis documents 10, 18 and 142 for these numbers of accesses at the default lfu-log-factor. */
static void the_counter_has_the_scale_of_redis(void **unused)
{
    static const struct {
        int accesses, least, most;
    } cases[] = {{100, 8, 12}, {1000, 16, 23}, {100000, 135, 158}};
    struct store_node *node = start(CONFIG_POLICY_ALLKEYS_LFU);
    for (size_t c = 0; c < ARRAY_LEN(cases); c++) {
        node_say(node, 0, "SET k%zu v", c);
        for (int i = 0; i < cases[c].accesses; i++) node_say(node, 0, "GET k%zu", c);
        assert_in_range(node_say(node, 0, "OBJECT FREQ k%zu", c), cases[c].least, cases[c].most);
    }
    node_free(node);
}

static void the_counter_decays_as_configured(void **unused)
{
    for (int minutes = 0; minutes < 3; minutes++) {
        struct store_node *node = start(CONFIG_POLICY_VOLATILE_LFU);
        node->config.lfu_log_factor = 0;
        node->config.lfu_decay_time = minutes;
        node_say(node, 0, "SET {t}k v");
        for (int i = 0; i < 195; i++) node_say(node, 0, "GET {t}k");
        pass(node, 180 * MINUTE_MS + 30000, 10000); /* the 7 bits of the clock wrap meanwhile */
        assert_int_equal(node_say(node, 0, "OBJECT FREQ {t}k"), minutes ? 200 - 180 / minutes : 200);
        node_free(node);
    }
}

static void a_change_of_policy_invents_nothing(void **unused)
{
    struct store_node *node = start(CONFIG_POLICY_ALLKEYS_LRU);
    node_say(node, 0, "SET {t}old v");
    pass(node, 3 * MINUTE_MS, 1000);
    node_say(node, 0, "SET {t}new v");
    node->config.maxmemory_policy = CONFIG_POLICY_ALLKEYS_LFU;
    assert_int_equal(node_say(node, 0, "OBJECT FREQ {t}old"), 2);
    assert_int_equal(node_say(node, 0, "OBJECT FREQ {t}new"), 5);
    node_say(node, 0, "GET {t}new");
    node->config.maxmemory_policy = CONFIG_POLICY_ALLKEYS_LRU; /* before any periodic work */
    pass(node, 10000, 1000);
    assert_int_equal(node_say(node, 0, "OBJECT IDLETIME {t}new"), 10);
    assert_int_equal(node_say(node, 0, "OBJECT IDLETIME {t}old"), 190);
    node_free(node);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(idle_time_is_right_for_weeks),
        cmocka_unit_test(the_refresh_reaches_every_key),
        cmocka_unit_test(a_very_long_idle_time_does_not_wrap),
        cmocka_unit_test(an_access_by_a_thread_that_is_ahead_is_recent),
        cmocka_unit_test(the_counter_follows_the_key),
        cmocka_unit_test(the_counter_has_the_scale_of_redis),
        cmocka_unit_test(the_counter_decays_as_configured),
        cmocka_unit_test(a_change_of_policy_invents_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
