/* Each tunable directive has its effect from CONFIG SET on: a node on virtual time, on which a look at the
 * clock costs LOOK_US. Receive buffers: io_conn_test.c. Extremes under load:
 * test/blackbox/config/tunable_test.py, weft-sim --tuned. */
#include "test/unit/support/script_node.h"

#include "io/backend.h"
#include "shard/inspect.h"

#define LOOK_US 10
#define KEYS    20000

static struct script_node node;
static struct shard *shard;

static int begin(void **state)
{
    script_node_create(&node);
    script_node_start(&node, (char *[]){"--track-big-keys", "no"}, 2, NULL); /* that has turns of its own */
    shard = node.node->shards[0];
    io_sim_look_cost(shard_io(shard), LOOK_US);
    return 0;
}

static int end(void **state)
{
    script_node_stop(&node);
    script_node_destroy(&node);
    return 0;
}

/* The reply as a number; it must be no error. */
static long long hear(int client)
{
    char *heard = script_node_hear(&node, client, SCRIPT_HEAR_US, NULL);
    if (*heard == '-' || *heard == '.') fail_msg("%s", heard);
    long long number = atoll(heard);
    free(heard);
    return number;
}

__attribute__((format(printf, 1, 2))) static long long ask(const char *format, ...)
{
    char text[256];
    va_list words;
    va_start(words, format);
    vsnprintf(text, sizeof text - 2, format, words);
    va_end(words);
    strcat(text, "\r\n");
    script_node_say(&node, 0, strdup(text), strlen(text));
    return hear(0);
}

/* A command `count` times in one piece; `format` may take the number of each. */
static void say_many(int client, const char *format, int count)
{
    char *text = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);
    for (int i = 0; i < count; i++) fprintf(out, format, i);
    fclose(out);
    script_node_say(&node, client, text, len);
}

static void ask_many(const char *format, int count)
{
    say_many(0, format, count);
    for (int i = 0; i < count; i++) hear(0);
}

static uint32_t largest_round;

static void note_round(void *context, const struct shard *on, const struct session *session,
                       const struct command_context *ctx, size_t reply_start)
{
    if (shard_inspect(on).batch_commands > largest_round) largest_round = shard_inspect(on).batch_commands;
}

static void batch_commands(void **state)
{
    static const int sizes[] = {1, BATCH_MAX, 7, 64};
    node.node->host.executed = note_round;
    for (size_t i = 0; i < ARRAY_LEN(sizes); i++) {
        ask("CONFIG SET batch-commands %d", sizes[i]);
        largest_round = 0;
        ask_many("SET k%d 1\r\n", 3000);
        assert_int_equal(largest_round, sizes[i]);
    }
}

/* All clients send at once, again and again. */
static int intake_with(int target_us)
{
    ask("CONFIG SET turn-target-us %d", target_us);
    for (int round = 0; round < 100; round++) {
        for (int i = 1; i < SCRIPT_CLIENTS; i++) say_many(i, "KEYS %d\r\n", 5);
        for (int i = 5; i < 5 * SCRIPT_CLIENTS; i++) hear(i / 5);
    }
    ask("CONFIG RESETSTAT");
    for (int i = 1; i < SCRIPT_CLIENTS; i++) say_many(i, "KEYS %d\r\n", 5);
    for (int i = 5; i < 5 * SCRIPT_CLIENTS; i++) hear(i / 5);
    return (int)shard_inspect(shard).most_commands / 5;
}

static void turn_target(void **state)
{
    assert_in_range(intake_with(10), 1, 4);
    assert_in_range(intake_with(20000), 8, SCRIPT_CLIENTS);
    assert_in_range(intake_with(10), 1, 4);
}

static void receive_buffer(void **state)
{
    ask("CONFIG SET receive-buffer-size 64kb");
    assert_int_equal(shard_io(shard)->receive_bytes, IO_RECEIVE_BYTES_MIN);
    ask("CONFIG SET receive-buffer-size 8mb");
    assert_int_equal(shard_io(shard)->receive_bytes, IO_RECEIVE_BYTES_MAX);
}

static uint64_t pooled_after_a_long_reply(const char *size)
{
    ask("CONFIG SET reply-buffer-size %s", size);
    ask("MGET half half"); /* too short to be referred to */
    script_node_wait(&node, SCRIPT_QUIET_US);
    return shard_inspect_pooled_bytes(shard);
}

static void reply_buffer(void **state)
{
    ask("SETRANGE half 15000 x");
    assert_int_equal(pooled_after_a_long_reply("32kb"), 32768);
    assert_int_equal(pooled_after_a_long_reply("1kb"), 0);
    assert_int_equal(pooled_after_a_long_reply("128kb"), 131072);
    for (int i = 1; i < SCRIPT_CLIENTS; i++) { /* all have a buffer at once */
        say_many(i, "SUBSCRIBE c\r\n", 1);
        hear(i);
    }
    ask("PUBLISH c x");
    script_node_wait(&node, SCRIPT_QUIET_US);
    assert_int_equal(shard_inspect_pooled_bytes(shard), REPLY_POOL_BYTES_MAX);
}

static void reply_buffer_closes_nobody(void **state)
{
    ask("CONFIG SET reply-buffer-size 128kb maxmemory-clients 200kb");
    for (int i = 1; i < 8; i++) {
        say_many(i, "SUBSCRIBE c\r\n", 1);
        hear(i);
    }
    ask("PUBLISH c x");
    script_node_wait(&node, SCRIPT_QUIET_US);
    ask("MULTI\r\nPUBLISH c x\r\nCONFIG SET reply-buffer-size 1kb\r\nEXEC");
    for (int i = 0; i < 3; i++) hear(0);
    assert_int_equal(ask("PUBLISH c x"), 7);
}

static uint64_t slices_of_expiry(int slice_us)
{
    ask("CONFIG SET background-slice-us %d", slice_us);
    ask("DEBUG SET-ACTIVE-EXPIRE 0");
    ask_many("SET k%d 1 PX 1\r\n", KEYS);
    script_node_wait(&node, SCRIPT_QUIET_US);
    ask("CONFIG RESETSTAT");
    ask("DEBUG SET-ACTIVE-EXPIRE 1");
    script_node_wait(&node, 1000000);
    assert_int_equal(ask("DBSIZE"), 0);
    return shard_inspect(shard).stats->expire_cycles;
}

static uint64_t turns_of_freeing(int slice_us)
{
    ask("CONFIG SET background-slice-us %d", slice_us);
    ask_many("SADD large m%d\r\n", KEYS);
    ask("SET {large}neighbour 1"); /* or the whole partition is dropped at once */
    ask("CONFIG RESETSTAT");
    ask("DEL large");
    script_node_wait(&node, SCRIPT_QUIET_US);
    assert_false(shard_env(shard)->pending);
    return shard_inspect(shard).stats->turns;
}

static void background_slice(void **state)
{
    assert_true(slices_of_expiry(10) > 20 * slices_of_expiry(10000));
    assert_true(turns_of_freeing(10) > 3 * turns_of_freeing(10000));
}

static uint64_t slices_of_eviction(int tenacity)
{
    ask("CONFIG SET maxmemory 0 maxmemory-policy allkeys-lru maxmemory-eviction-tenacity %d", tenacity);
    ask_many("SET k%d 1\r\n", KEYS);
    ask("CONFIG RESETSTAT");
    ask("CONFIG SET maxmemory 1");
    while (shard_env(shard)->stats.evicted_keys < KEYS)
        assert_true(script_node_turn(&node, 100 * SCRIPT_HEAR_US));
    return shard_inspect(shard).stats->evict_cycles;
}

/* The clock is looked at once in 16 keys. */
static void eviction_tenacity(void **state)
{
    static const struct {
        int tenacity, looks;
    } slices[] = {{0, 1}, {2, 100 / LOOK_US}, {10, 500 / LOOK_US}, {20, 2020 / LOOK_US}, {100, KEYS}};
    for (size_t i = 0; i < ARRAY_LEN(slices); i++) {
        int least = KEYS / 16 / slices[i].looks;
        assert_in_range(slices_of_eviction(slices[i].tenacity), least, least + least / 10 + 3);
    }
}

static uint64_t turns_after_a_ping(int spin_us)
{
    ask("CONFIG SET spin-us %d", spin_us);
    script_node_wait(&node, SCRIPT_QUIET_US);
    uint64_t before = shard_inspect(shard).stats->turns;
    ask("PING");
    script_node_wait(&node, SCRIPT_QUIET_US);
    return shard_inspect(shard).stats->turns - before;
}

/* A turn without work looks at the clock once. */
static void spin(void **state)
{
    assert_in_range(turns_after_a_ping(0), 1, 4);
    assert_in_range(turns_after_a_ping(1000), 1000 / LOOK_US, 2000 / LOOK_US + 4);
    assert_in_range(turns_after_a_ping(0), 1, 4);
}

static void packed_entries(void **state)
{
    static const char *const adds[] = {"HSET k f%d v\r\n", "SADD k m%d\r\n", "ZADD k 1 m%d\r\n"};
    for (size_t i = 0; i < ARRAY_LEN(adds); i++) {
        ask("CONFIG SET packed-max-entries 128");
        ask_many(adds[i], 51);
        long long packed = ask("MEMORY USAGE k");
        ask("DEL k");
        ask_many(adds[i], 50);
        ask("CONFIG SET packed-max-entries 8"); /* it is beyond that already */
        ask_many(adds[i], 51);
        assert_true(ask("MEMORY USAGE k") > packed * 3 / 2);
        say_many(0, "OBJECT ENCODING k\r\n", 1);
        char *encoding = script_node_hear(&node, 0, SCRIPT_HEAR_US, NULL);
        assert_string_equal(encoding, "'listpack'");
        free(encoding);
        ask("DEL k");
    }
}

int main(void)
{
#define ON_A_NODE(test) cmocka_unit_test_setup_teardown(test, begin, end)
    const struct CMUnitTest tests[] = {ON_A_NODE(batch_commands),
                                       ON_A_NODE(turn_target),
                                       ON_A_NODE(receive_buffer),
                                       ON_A_NODE(reply_buffer),
                                       ON_A_NODE(background_slice),
                                       ON_A_NODE(eviction_tenacity),
                                       ON_A_NODE(reply_buffer_closes_nobody),
                                       ON_A_NODE(spin),
                                       ON_A_NODE(packed_entries)};
    return cmocka_run_group_tests_name("tunable directives", tests, NULL, NULL);
}
