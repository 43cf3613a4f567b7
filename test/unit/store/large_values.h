/* For tests of what takes a large value step by step: a node (store_node.h) with values of every type. */
#ifndef WEFT_TEST_LARGE_VALUES_H
#define WEFT_TEST_LARGE_VALUES_H

#include "test/unit/support/store_node.h"

static void add(struct line *line, const char *text)
{
    line_add(line, text, strlen(text));
}

/* Words, then `n` elements. */
static void run_with(struct store_node *node, const char *words, const char *form, int from, int n)
{
    static struct line line;
    char text[64];
    line_clear(&line);
    line.db = 0;
    for (const char *at = words; *at;) {
        size_t len = strcspn(at, " ");
        line_add(&line, at, len);
        at += len + (at[len] == ' ');
    }
    for (int i = from; i < from + n; i++)
        for (const char *c = form; *c; c++) {
            if (*c == 's')
                sprintf(text, "%d", i);
            else
                sprintf(text, "%c%012d", *c, i);
            add(&line, text);
        }
    node_run(node, &line);
    assert_false(reply_is(node, "-"));
}

static void fill(struct store_node *node, const char *words, const char *form, int n)
{
    for (int i = 0; i < n; i += 200) run_with(node, words, form, i, n - i < 200 ? n - i : 200);
}

static uint64_t objects(const struct store_node *node)
{
    uint64_t sum = 0;
    for (int p = 0; p < PARTITION_COUNT; p++) {
        sum += node->partitions[p]->pending_objects;
        assert_true(node->partitions[p]->pending != 0 || node->partitions[p]->pending_objects == 0);
    }
    return sum;
}

/* Frees all in slices of `work`; the most that one slice gave back, in bytes. */
static uint64_t drain(struct store_node *node, uint32_t work)
{
    uint64_t most = 0;
    for (int p = 0; p < PARTITION_COUNT; p++) {
        for (bool more = true; more;) {
            uint64_t before = partition_memory(node->partitions[p]);
            more = partition_free_some(node->partitions[p], work);
            uint64_t freed = before - partition_memory(node->partitions[p]);
            if (freed > most) most = freed;
        }
    }
    assert_int_equal(objects(node), 0);
    return most;
}

static const struct {
    const char *make, *form;
} kinds[] = {{"SADD k", "m"},  {"ZADD k", "sm"},  {"HSET k", "fv"}, {"HSETEX k PX 90000000 FIELDS 200", "fv"},
             {"RPUSH k", "v"}, {"XADD k *", "fv"}};

#endif
