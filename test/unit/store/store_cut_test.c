/* What is cut out of a large sorted set in slices: the answer comes at once, each slice does little, and in
 * the end the set is what it is where all goes in one piece. */
#include "large_values.h"

#define COUNT 5000

static const char *const cuts[] = {
    "ZREMRANGEBYRANK k 10 -11",
    "ZREMRANGEBYRANK k 0 3000",
    "ZREMRANGEBYSCORE k 1000 +inf",
    "ZREMRANGEBYSCORE k (7 (4000",
    "ZREMRANGEBYLEX k - [m000000002",
    "ZPOPMIN k 4999",
    "ZPOPMAX k 1000",
    "ZMPOP 1 k MIN COUNT 2000",
    "ZREMRANGEBYRANK k 4 8",
    "ZREMRANGEBYRANK k 4000 10000",
    "ZREMRANGEBYRANK k 0 -1",
};

static struct partition *partition_of_k(struct store_node *node)
{
    return node->partitions[PARTITION_OF_SLOT(key_slot("k", 1))];
}

static char *said(struct store_node *node, const char *words)
{
    run_with(node, words, "", 0, 0);
    return strndup(node->reply.begin, reply_len(&node->reply));
}

static void same(struct store_node *a, struct store_node *b, const char *words)
{
    char *one = said(a, words), *other = said(b, words);
    assert_string_equal(one, other);
    free(one);
    free(other);
}

/* Returns the number of slices. */
static int finish(struct partition *partition, uint32_t work)
{
    int slices = 0;
    for (bool more = partition_is_cut(partition); more; slices++) {
        uint64_t before = partition_memory(partition);
        more = partition_cut_some(partition, work);
        assert_true(before - partition_memory(partition) <= 100 * (work / 8 + 1) + 4096);
        assert_int_equal(partition_is_cut(partition), more);
    }
    return slices;
}

static void test_cuts(void **state)
{
    for (size_t i = 0; i < ARRAY_LEN(cuts); i++) {
        struct store_node *whole = node_new(7 + i, false), *sliced = node_new(7 + i, false);
        struct partition *partition = partition_of_k(sliced);
        fill(whole, "ZADD k", "sm", COUNT);
        fill(sliced, "ZADD k", "sm", COUNT);
        sliced->leaves_cuts = true;
        same(whole, sliced, cuts[i]);
        assert_false(partition_is_cut(partition_of_k(whole)));
        int slices = finish(partition, 100);
        if (i < 8) assert_in_range(slices, 1000 / 13, COUNT / 13 + 1);
        same(whole, sliced, "ZRANGE k 0 -1 WITHSCORES");
        same(whole, sliced, "ZCARD k");
        assert_int_equal(partition->sequence, partition_of_k(whole)->sequence);
        drain(whole, 1000);
        drain(sliced, 1000);
        assert_accounted(sliced);
        assert_no_leak(sliced);
        node_free(whole);
        node_free(sliced);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_cuts)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
