/* Compaction changes nothing that can be seen: two nodes get the same random commands of every family, one is
 * compacted in small slices in between. Every reply and every change record is the same, the memory count
 * stays exact. Then most keys go, and what is left is compared again.
 * And compaction is of use: a pass leaves nothing out. */
#include "test/unit/support/drawn_limits.h"
#include "test/unit/support/store_node.h"

/* A slice of a pass, however dense the partition is. */
static bool compact(struct partition *partition, uint32_t work)
{
    if (partition->pending) return false;
    if (!partition->compaction.running) {
        partition->compaction = (struct compaction){.running = true, .sequence = partition->sequence};
        slab_compaction_begin(&partition->slab);
    }
    return partition_compact_some(partition, &work);
}

/* The partition of the keys with {a}, or any. */
static struct partition *some_partition(const struct generator *g, struct store_node *node)
{
    uint16_t full = PARTITION_OF_SLOT(key_slot("{a}", 3));
    return node->partitions[below(g, 2) ? full : below(g, PARTITION_COUNT)];
}

static void run_both(struct store_node *plain, struct store_node *moved, const struct line *line)
{
    node_run(plain, line);
    node_run(moved, line);
    size_t len = reply_len(&plain->reply);
    if (len != reply_len(&moved->reply) || memcmp(plain->reply.begin, moved->reply.begin, len) != 0)
        fail_msg("another reply to %s", line_text(line));
}

static void stream_line(const struct generator *g, struct line *line)
{
    static const char *const lines[] = {"XADD", "XADD", "XADD", "XADD", "XADD", "XADD", "XRANGE", "XTRIM"};
    const char *word = lines[below(g, 8)], *key = below(g, 2) ? "{a}X1" : "X2";
    line_clear(line);
    line->db = 0;
    line_add(line, word, strlen(word));
    line_add(line, key, strlen(key));
    if (word[1] == 'A') {
        line_add(line, "*", 1);
        line_add(line, "field", 5);
        add_value(g, line);
    } else if (word[1] == 'R') {
        line_add(line, "-", 1);
        line_add(line, "+", 1);
    } else {
        line_add(line, "MAXLEN", 6);
        add_number(line, (int64_t)below(g, 300));
    }
}

static void both_evict(struct store_node *plain, struct store_node *moved, uint64_t p)
{
    plain->config.maxmemory_policy = moved->config.maxmemory_policy = CONFIG_POLICY_ALLKEYS_LRU;
    node_free_pending(plain); /* how much a step frees depends on the slab's pages */
    node_free_pending(moved);
    assert_int_equal(partition_evict(plain->partitions[p]), partition_evict(moved->partitions[p]));
}

/* Deletes most keys of both, then compacts what is worth it. */
static void thin_out(const struct generator *g, struct store_node *plain, struct store_node *moved,
                     struct line *line)
{
    for (int p = 0; p < PARTITION_COUNT; p++)
        for (uint64_t n = partition_keys(moved->partitions[p], 0) * 3 / 4; n > 0; n--) {
            struct entry entry;
            bool dead;
            if (!partition_random(moved->partitions[p], 0, &entry, &dead)) break;
            line_clear(line);
            line->db = 0;
            line_add(line, "DEL", 3);
            line_add(line, entry.key.name.ptr, entry.key.name.len);
            run_both(plain, moved, line);
            assert_true(reply_is(moved, ":1") || dead);
        }
    node_free_pending(plain);
    node_free_pending(moved);
    for (int p = 0; p < PARTITION_COUNT; p++) {
        uint32_t work = 100;
        while (partition_compact_some(moved->partitions[p], &work)) work = 1 + (uint32_t)below(g, 100);
    }
}

static void run_seed(uint64_t seed, int commands, unsigned keys, unsigned many, size_t value_max)
{
    struct store_node *plain = node_new(seed, true), *moved = node_new(seed, true);
    struct prng prng;
    struct line line = {0};
    prng_seed(&prng, seed);
    struct generator g = {.prng = &prng, .keys = keys, .many = many, .value_max = value_max};
    for (int i = 0; i < commands; i++) {
        g.now_ms = plain->env.now_ms;
        unsigned what = (unsigned)below(&g, 100);
        if (what < 1) {
            both_evict(plain, moved, below(&g, PARTITION_COUNT));
        } else if (what < 5) {
            plain->env.now_ms = moved->env.now_ms += (int64_t)below(&g, 300);
            node_expire_all(plain);
            node_expire_all(moved);
        } else {
            if (what < 15)
                stream_line(&g, &line);
            else
                random_line(&g, &line, false);
            run_both(plain, moved, &line);
        }
        compact(some_partition(&g, moved), 1 + (uint32_t)below(&g, 60));
        if (i % 500 == 499) assert_accounted(moved);
    }
    assert_int_equal(plain->records_len, moved->records_len);
    assert_memory_equal(plain->records, moved->records, plain->records_len);
    thin_out(&g, plain, moved, &line);
    node_expire_all(moved);
    assert_accounted(moved);
    assert_no_leak(moved);
    node_free(plain);
    node_free(moved);
    free(line.bytes);
}

static void test_small_values(void **state)
{
    for (uint64_t seed = 1; seed <= 6; seed++) run_seed(seed, 10000, 10, 40, 200);
}

static void test_many_keys(void **state)
{
    for (uint64_t seed = 11; seed <= 13; seed++) run_seed(seed, 20000, 3000, 40, 3000);
}

static void test_large_values(void **state)
{
    for (uint64_t seed = 21; seed <= 24; seed++) run_seed(seed, 5000, 20, 300, 5000);
}

#define GROWN 64 /* collections, of which one in eight is left */

/* One more element, or a few, for each of them in turn. */
static void grow(struct store_node *node, struct line *line, const char *command, int round)
{
    bool scored = strcmp(command, "ZADD") == 0, streamed = strcmp(command, "XADD") == 0,
         paired = streamed || strcmp(command, "HSET") == 0, listed = strcmp(command, "RPUSH") == 0;
    char text[16];
    for (int i = 0; i < GROWN; i++) {
        line_clear(line);
        line_add(line, command, strlen(command));
        line_add(line, text, (size_t)snprintf(text, sizeof text, "{a}%d", i));
        if (scored || streamed) line_add(line, scored ? "1" : "*", 1);
        snprintf(text, sizeof text, "%d", round);
        for (int n = listed ? 20 : 1 + paired; n > 0; n--) line_add(line, text, strlen(text));
        node_run(node, line);
    }
}

/* What is left of many collections that grew together stands in pages that are nearly empty. A pass that
 * leaves out a part of some cannot give those pages back. */
static void leaves_nothing_out(const char *command)
{
    struct store_node *node = node_new(1, true);
    struct partition *partition = node->partitions[PARTITION_OF_SLOT(key_slot("{a}", 3))];
    struct line line = {0};
    char key[16];
    for (int round = 0; round < 1000; round++) grow(node, &line, command, round);
    for (int i = 0; i < GROWN; i++) {
        if (i % 8 == 0) continue;
        line_clear(&line);
        line_add(&line, "DEL", 3);
        line_add(&line, key, (size_t)snprintf(key, sizeof key, "{a}%d", i));
        node_run(node, &line);
    }
    node_free_pending(node);
    for (uint32_t work = 100; partition_compact_some(partition, &work);) work = 100;
    slab_trim(&partition->slab);
    size_t used = partition->slab.used_bytes, held = partition->slab.held_bytes;
    if (held > used + used / 4 + 8192) fail_msg("%s: %zu bytes are used, %zu held", command, used, held);
    node_free(node);
    free(line.bytes);
}

static void test_nothing_is_left_out(void **state)
{
    static const char *const commands[] = {"RPUSH", "SADD", "ZADD", "HSET", "XADD"};
    for (unsigned round = 0; round < 2 && round < LIMITS_ROUNDS; round++) {
        limits_round(round, 0);
        for (size_t i = 0; i < ARRAY_LEN(commands); i++) leaves_nothing_out(commands[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_small_values),        cmocka_unit_test(test_many_keys),
        cmocka_unit_test(test_large_values),        unit_test_with_meta(test_large_values),
        cmocka_unit_test(test_nothing_is_left_out),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
