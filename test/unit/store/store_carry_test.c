/* Large collections on their way to another partition: of every type, in steps, with other commands in
 * between; what was carried in vain is freed, and memory that runs out at any step leaves the source as it
 * was. */
#include "large_values.h"

#include "store/mutate/carry.h"

#define COUNT 3000

static const char *const shows[ARRAY_LEN(kinds)] = {
    "SMEMBERS k", "ZRANGE k 0 -1 WITHSCORES", "HGETALL k", "HGETALL k", "LRANGE k 0 -1", "XRANGE k - +"};

struct way {
    struct partition *from, *to;
    struct key source, target;
};

static struct partition *partition_of(struct store_node *node, struct key *key, struct slice name)
{
    *key = (struct key){.name = name, .hash = key_hash(&node->env, name)};
    return node->partitions[PARTITION_OF_SLOT(key_slot(name.ptr, name.len))];
}

/* A node whose key "k" is large; `to` is another partition. */
static struct store_node *node_with(size_t kind, struct way *way)
{
    struct store_node *node = node_new(3 + kind, false);
    if (kind == 5)
        for (int i = 0; i < COUNT; i++) run_with(node, kinds[kind].make, kinds[kind].form, i, 1);
    else
        fill(node, kinds[kind].make, kinds[kind].form, COUNT);
    way->from = partition_of(node, &way->source, (struct slice)SLICE("k"));
    way->to = partition_of(node, &way->target, (struct slice)SLICE("other"));
    assert_ptr_not_equal(way->from, way->to);
    return node;
}

static char *shown(struct store_node *node, const char *words)
{
    run_with(node, words, "", 0, 0);
    return strndup(node->reply.begin, reply_len(&node->reply));
}

/* In steps; how many. */
static int carry_whole(struct store_node *node, struct carry *carry, uint32_t work)
{
    int steps = 1;
    for (; !carry_some(carry, work); steps++) {
        run_with(node, "SADD aside", "m", steps, 3); /* other keys of either partition */
        run_with(node, "SADD {k}2", "m", steps, 3);
        run_with(node, "SADD {other}2", "m", steps, 3);
    }
    return steps;
}

static int rename_carried(struct store_node *node, const struct way *way, struct carry *carry)
{
    struct entry from, to;
    entry_find(&to, way->to, &way->target);
    assert_true(entry_find(&from, way->from, &way->source));
    node->env.carry = carry;
    int result = mutate_key_rename(&from, &to);
    node->env.carry = NULL;
    carry_end(&carry);
    return result;
}

static void test_every_type(void **state)
{
    for (size_t kind = 0; kind < ARRAY_LEN(kinds); kind++) {
        struct way way;
        struct entry from;
        struct store_node *node = node_with(kind, &way);
        char *before = shown(node, shows[kind]);
        assert_true(entry_find(&from, way.from, &way.source));
        struct carry *carry = carry_begin(&from, way.to);
        assert_non_null(carry);
        assert_true(carry_whole(node, carry, 100) > 2);
        uint64_t used = partition_memory(way.to);
        assert_int_equal(rename_carried(node, &way, carry), VALUE_OK);
        assert_true(partition_memory(way.to) < used + 4096); /* it was not copied again */
        run_with(node, "EXISTS k", "", 0, 0);
        assert_true(reply_is(node, ":0"));
        drain(node, 1000);
        run_with(node, "RENAME other k", "", 0, 0);
        char *after = shown(node, shows[kind]);
        assert_string_equal(before, after);
        free(before);
        free(after);
        drain(node, 1000);
        assert_accounted(node);
        assert_no_leak(node);
        node_free(node);
    }
}

/* The client has gone, or the source. */
static void test_in_vain(void **state)
{
    for (size_t kind = 0; kind < ARRAY_LEN(kinds); kind++) {
        struct way way;
        struct entry from;
        struct store_node *node = node_with(kind, &way);
        uint64_t used = partition_memory(way.to);
        for (int steps = 0; steps < 6; steps++) {
            assert_true(entry_find(&from, way.from, &way.source));
            struct carry *carry = carry_begin(&from, way.to);
            for (int i = 0; i < steps; i++) carry_some(carry, steps == 5 ? UINT32_MAX : 1);
            carry_end(&carry);
            drain(node, 1000);
            assert_int_equal(partition_memory(way.to), used);
        }
        assert_accounted(node);
        assert_no_leak(node);
        node_free(node);
    }
}

static void test_no_memory(void **state)
{
    for (size_t kind = 0; kind < ARRAY_LEN(kinds); kind++) {
        struct way way;
        struct entry from;
        struct store_node *node = node_with(kind, &way);
        char *before = shown(node, shows[kind]);
        uint64_t used = partition_memory(way.to);
        for (uint64_t after = 1; after < 400; after = after * 2 + 1) {
            assert_true(entry_find(&from, way.from, &way.source));
            struct carry *carry = carry_begin(&from, way.to);
            slab_inject_failure(&way.to->slab, after, true);
            while (!carry_some(carry, 100)) {
            }
            int result = rename_carried(node, &way, carry);
            slab_inject_failure(&way.to->slab, 0, false);
            if (result == VALUE_OK) break; /* a stream has few chunks */
            assert_int_equal(result, VALUE_NO_MEMORY);
            assert_true(after < 255 || kind < 5);
            assert_int_equal(partition_memory(way.to), used);
            char *now = shown(node, shows[kind]);
            assert_string_equal(before, now);
            free(now);
        }
        free(before);
        drain(node, 1000);
        assert_accounted(node);
        assert_no_leak(node);
        node_free(node);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_every_type), cmocka_unit_test(test_in_vain),
                                       cmocka_unit_test(test_no_memory)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
