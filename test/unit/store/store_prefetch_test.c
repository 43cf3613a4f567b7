/* store/prefetch.h finds the elements that commands will read, and survives any contents of the slab. */
#include "store/prefetch.h"
#include "test/unit/support/store_node.h"
#include "types/peek.h"

#define NEAR_BYTES 48

static struct store_node *filled(const char *command, int count)
{
    struct store_node *node = node_new(7, false);
    struct line line = {0};
    for (int i = 0; i < count; i++) {
        char text[64];
        snprintf(text, sizeof text, "%s element-%05d%s", command, i, command[0] == 'H' ? " value" : "");
        line_split(&line, text);
        node_run(node, &line);
        assert_true(reply_is(node, ":"));
    }
    free(line.bytes);
    return node;
}

/* Does the last fetch for the key "k" lie at that element? */
static bool finds(struct store_node *node, int index, bool at_tail)
{
    char name[32];
    const struct slice element = {name, (size_t)snprintf(name, sizeof name, "element-%05d", index)};
    struct key_lookup key = {.partition = node->partitions[partition_of_key(SLICE("k"))],
                             .hash = key_hash(&node->env, SLICE("k"))};
    struct value_lookup value = {.key = &key, .element = element, .at_tail = at_tail};
    partition_prefetch_keys(&key, 1);
    partition_prefetch_values(&node->env, &value, 1);
    if (!value.offset) return false;
    char near[NEAR_BYTES];
    peek_copy((struct peek_range){key.partition->slab.base, SLAB_BYTES},
              value.offset - (at_tail ? NEAR_BYTES : 0), near, sizeof near);
    return memmem(near, sizeof near, element.ptr, element.len) != NULL;
}

/* An element that has overflowed its home bucket is not found. */
static void test_tables(void **state)
{
    static const char *const commands[] = {"HSET k", "SADD k", "ZADD k 1"};
    for (size_t c = 0; c < ARRAY_LEN(commands); c++) {
        for (int count = 200; count <= 20000; count *= 100) {
            struct store_node *node = filled(commands[c], count);
            int found = 0;
            for (int i = 0; i < count; i++) found += finds(node, i, false);
            assert_in_range(found, count * 3 / 4, count);
            node_free(node);
        }
    }
}

static void test_lists(void **state)
{
    for (int count = 140; count < 100000; count *= 20) {
        struct store_node *node = filled("RPUSH k", count);
        assert_true(finds(node, 0, false));
        assert_true(finds(node, count - 1, true));
        node_free(node);
    }
}

/* As if another shard had reused all memory since the keys were looked up. */
static void test_nonsense(void **state)
{
    enum { WORDS = 1 << 16 };
    const size_t bytes = WORDS * sizeof(uint32_t);
    uint32_t *words = io_memory_reserve(bytes);
    struct partition partition = {.slab.base = (uint8_t *)words, .limit_bytes = bytes};
    struct prng prng;
    unsigned followed = 0;
    prng_seed(&prng, 1);
    for (int i = 0; i < WORDS; i++) words[i] = (uint32_t)prng_next(&prng) >> (prng_below(&prng, 4) ? 17 : 0);
    for (size_t at = 0; at < bytes; at += sizeof(struct table_bucket)) {
        for (size_t slot = 0; slot < TABLE_SLOTS; slot++) {
            const uint8_t *bucket = partition.slab.base + at;
            const struct key_lookup key = {.partition = &partition, .hash = bucket[slot], .next = bucket};
            struct value_lookup value = {.key = &key, .element = SLICE("e"), .at_tail = slot % 2};
            partition_prefetch_values(&(struct store_env){0}, &value, 1);
            followed += value.offset != 0;
        }
    }
    assert_true(followed > 100);
    io_memory_unreserve(words, bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tables),   unit_test_with_meta(test_tables), cmocka_unit_test(test_lists),
        unit_test_with_meta(test_lists), cmocka_unit_test(test_nonsense),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
