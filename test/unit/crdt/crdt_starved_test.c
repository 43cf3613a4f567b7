/* Each allocation of the engine fails in turn, during commands and while changes are applied. The node may
 * lose keys as if it had evicted them, but it stays sound, and repairs make the nodes equal again. */
#include "crdt_show.h"
#include "test/unit/support/starve.h"

#define A (&world.nodes[0])
#define B (&world.nodes[1])

static const char *const commands[] = {"APPEND text b",
                                       "INCR count",
                                       "HINCRBY h n 1",
                                       "HDEL h a",
                                       "COPY h copy",
                                       "RENAME l m",
                                       "XADD x * n 2",
                                       "XREADGROUP GROUP g ann STREAMS x >",
                                       "DEL h",
                                       "FLUSH",
                                       "JSON.SET j $ [[1],2]",
                                       "JSON.SET j $.a[0] [7]",
                                       "JSON.NUMINCRBY j $.n 1",
                                       "JSON.CLEAR j $",
                                       "JSON.DEL j $.n",
                                       "JSON.ARRINSERT j $.a 1 5",
                                       "COPY j copy"};

/* The harness must not run out of memory itself. */
static void keep_change_safely(void *context, struct crdt *crdt, struct slice change, struct slice seen,
                               bool has_seen_more)
{
    const bool was_in_turn = starve.in_turn;
    starve.in_turn = false;
    if (change.ptr) keep_change(context, crdt, change, seen, has_seen_more);
    starve.in_turn = was_in_turn;
}

/* After a restart the engine has few of its buffers. */
static void begin(void)
{
    world_begin("allocations fail", 1, 2, 0);
    run(A, "SET text a");
    run(A, "INCR count");
    run(A, "HSET h a 1 n 1");
    run(A, "RPUSH l a b");
    run(A, "JSON.SET j $ {\"a\":[1,2],\"n\":1}");
    run(A, "XADD x * n 1");
    run(A, "XGROUP CREATE x g 0");
    deliver_all();
    rest(3);
    restart(A, NULL);
    world.splits_batches = world.skips_verify = true;
    A->shared->emit = keep_change_safely;
    crdt_watch(A->crdt, NULL, NULL);
}

static void perform(struct node *node, const char *command, bool starves_now)
{
    struct line *line = parse_line(0, command);
    const bool flushes = strcmp(command, "FLUSH") == 0;
    if (!flushes) tag_keys(line);
    assert_true(crdt_reserve(node->crdt));
    starve.in_turn = starves_now;
    if (flushes)
        mutate_flush(node->partition, 0);
    else
        node_run(node->store, line);
    crdt_commit(node->crdt);
    starve.in_turn = false;
    reply_free(&node->store->reply);
    reply_init(&node->store->reply, 2);
}

static void apply_starving(size_t first)
{
    struct translation translation;
    translate_from(A, B, &translation);
    for (size_t i = first; i < change_count(B); i++) {
        struct slice seen;
        struct slice change = localize(&translation, CRDT_CHANGE, change_at(B, i, &seen));
        seen = localize(&translation, CRDT_CONTEXT, seen);
        starve.in_turn = true;
        crdt_apply(A->crdt, change, seen);
        crdt_commit(A->crdt);
        starve.in_turn = false;
        free_message(change);
        free_message(seen);
    }
}

static void end(void)
{
    char complaint[400];
    FOR_EACH_MEMBER(node) node->batched_changes = change_count(node);
    expect(partition_verify(A->partition, complaint, sizeof complaint), "%s", complaint);
    expect(crdt_verify(A->crdt, complaint, sizeof complaint), "%s", complaint);
    repair_all();
    rest(5);
    repair_all();
    expect_equal_digests(A, B);
    world_end();
}

static void starve_each(bool is_remote)
{
    const uint64_t failed_before = starve.failed;
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
        bool has_failed = true;
        for (uint64_t nth = 1; has_failed; nth++) {
            begin();
            note("%s, and allocation %llu fails", commands[i], (unsigned long long)nth);
            starve.after = nth;
            perform(is_remote ? B : A, commands[i], !is_remote);
            if (is_remote) apply_starving(0);
            has_failed = starve.after == 0;
            end();
        }
    }
    assert_true(starve.failed - failed_before >= ARRAY_LEN(commands));
}

static void test_commands(void **state)
{
    starve_each(false);
}

static void test_changes_of_a_peer(void **state)
{
    starve_each(true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {world_test(test_commands), world_test(test_changes_of_a_peer)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
