/* partition_verify(): content after random commands of every family, after flushes and while time passes;
 * then each kind of damage that it has to name. */
#include "test/unit/support/store_node.h"

#include "sim/verify/verify.h"
#include "test/unit/support/drawn_limits.h"

static void expect_good(struct store_node *node)
{
    char complaint[300];
    for (int p = 0; p < PARTITION_COUNT; p++)
        if (!partition_verify(node->partitions[p], complaint, sizeof complaint)) fail_msg("%s", complaint);
}

static void random_content(uint64_t seed)
{
    struct store_node *node = node_new(seed, false);
    struct prng prng;
    struct line line = {0};
    struct generator generator = {.prng = &prng, .keys = 30, .many = 200, .value_max = 3000};
    prng_seed(&prng, seed);
    for (int i = 0; i < 6000; i++) {
        node->env.now_ms += (int64_t)below(&generator, 60);
        generator.now_ms = node->env.now_ms;
        if (below(&generator, 3) == 0) node_expire_all(node);
        random_line(&generator, &line, true);
        node_run(node, &line);
        for (int p = 0; p < PARTITION_COUNT && below(&generator, 3) == 0; p++)
            partition_free_some(node->partitions[p], 20);
        if (i % 100 == 0) expect_good(node);
    }
    expect_good(node);
    node_free(node);
    free(line.bytes);
}

static void test_random_content(void **state)
{
    for (unsigned round = 0; round < LIMITS_ROUNDS; round++) {
        limits_round(round, 1);
        random_content(round + 1);
    }
    limits_round(0, 1);
}

static void run(struct store_node *node, const char *text)
{
    struct line line = {0};
    line_clear(&line);
    for (const char *at = text; *at;) {
        size_t len = strcspn(at, " ");
        line_add(&line, at, len);
        at += len + (at[len] == ' ');
    }
    node_run(node, &line);
    assert_false(reply_is(node, "-"));
    free(line.bytes);
}

static void expect(const struct partition *partition, const char *words)
{
    char complaint[300] = "";
    assert_false(partition_verify(partition, complaint, sizeof complaint));
    if (!strstr(complaint, words)) fail_msg("not \"%s\", but: %s", words, complaint);
}

static void test_damage(void **state)
{
    struct store_node *node = node_new(3, false);
    run(node, "SET {a}string value PX 100000");
    run(node, "SET {a}plain value");
    run(node, "HSET {a}hash f v g w");
    run(node, "HPEXPIRE {a}hash 5000 FIELDS 1 f");
    struct partition *partition = NULL;
    for (int p = 0; p < PARTITION_COUNT; p++)
        if (partition_keys(node->partitions[p], 0)) partition = node->partitions[p];
    assert_non_null(partition);
    expect_good(node);

    partition->first.expires++;
    expect(partition, "(P4)");
    partition->first.expires--;
    partition->first.timed_hashes = 0;
    expect(partition, "(P5)");
    partition->first.timed_hashes = 1;

    slab_handle leak = slab_alloc(&partition->slab, 64);
    expect(partition, "bytes are in use");
    slab_free(&partition->slab, leak, 64);

    partition->wheel.count++;
    expect(partition, "it counts 3");
    partition->wheel.count--;
    struct entry entry;
    struct key key = {.name = SLICE("{a}string")};
    key.hash = key_hash(&node->env, key.name);
    assert_true(entry_find(&entry, partition, &key));
    wheel_remove(&partition->wheel, &partition->slab, *entry.slot);
    expect(partition, "(W1)");
    wheel_file(&partition->wheel, &partition->slab, *entry.slot, node->env.now_ms + 200000);
    expect(partition, "is looked at in");
    wheel_remove(&partition->wheel, &partition->slab, *entry.slot);
    wheel_file(&partition->wheel, &partition->slab, *entry.slot, node->env.now_ms + 100001);
    expect_good(node);

    struct item_expiry expiry = item_expiry(entry.item), wrong = expiry;
    wrong.previous ^= 1;
    item_expiry_put(entry.item, wrong);
    expect(partition, "is broken");
    item_expiry_put(entry.item, expiry);
    for (int level = 0; level < WHEEL_LEVELS; level++) {
        uint64_t bits = partition->wheel.occupied[level];
        partition->wheel.occupied[level] ^= 1;
        expect(partition, "the wheel's bit");
        partition->wheel.occupied[level] = bits;
    }
    expect_good(node);
    node_free(node);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_random_content),
        unit_test_with_meta(test_random_content),
        cmocka_unit_test(test_damage),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
