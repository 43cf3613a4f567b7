/* Replies that refer to large stored values: they stay intact whatever happens to the key, they take no
 * memory of their own, and what only they hold is freed after them. */
#include "test/unit/support/store_node.h"

#include "session/sending.h"
#include "sim/verify/verify.h"

#define VALUE_BYTES 20000 /* small enough for compaction to move it */

static bool needs_collection;

static uint64_t sum_of(const struct store_node *node, uint64_t (*measure)(const struct slab *))
{
    uint64_t sum = 0;
    for (int p = 0; p < PARTITION_COUNT; p++) sum += measure(&node->partitions[p]->slab);
    return sum;
}

/* The words A and B stand for two large values of the same length. */
static void run(struct store_node *node, const char *words)
{
    static struct line line;
    static char value[VALUE_BYTES];
    line_clear(&line);
    for (const char *at = words; *at;) {
        const size_t len = strcspn(at, " ");
        if (len == 1 && (*at == 'A' || *at == 'B')) {
            for (size_t i = 0; i < sizeof value; i++) value[i] = (char)(*at + (int)(i % 251));
            line_add(&line, value, sizeof value);
        } else {
            line_add(&line, at, len);
        }
        at += len + (at[len] == ' ');
    }
    node_run(node, &line);
    assert_int_not_equal(*node->reply.begin, '-');
}

/* The caller frees the result. */
static struct reply run_and_keep(struct store_node *node, const char *words, bool refers)
{
    struct reply kept;
    reply_init(&kept, 2);
    kept.needs_collection = &needs_collection;
    node->reply.needs_collection = refers ? &needs_collection : NULL;
    run(node, words);
    reply_append(&kept, &node->reply, 0, reply_len(&node->reply));
    reply_clear(&node->reply);
    return kept;
}

static void assert_reply(const struct reply *reply, const struct reply *plain)
{
    assert_int_equal(reply_size(reply), reply_len(plain));
    char *text = malloc(reply_size(reply));
    reply_flatten(reply, 0, text);
    assert_memory_equal(text, plain->begin, reply_len(plain));
    free(text);
}

static void assert_sound(struct store_node *node)
{
    char complaint[200];
    for (int p = 0; p < PARTITION_COUNT; p++)
        if (!partition_verify(node->partitions[p], complaint, sizeof complaint)) fail_msg("%s", complaint);
}

static void free_pending(struct store_node *node)
{
    for (int p = 0; p < PARTITION_COUNT; p++)
        while (partition_free_some(node->partitions[p], 100)) {
        }
}

static void check_change(struct store_node *node, const char *make, const char *read, const char *change)
{
    run(node, make);
    struct reply plain = run_and_keep(node, read, false);
    run(node, "FLUSHALL");
    run(node, make);
    struct reply held = run_and_keep(node, read, true);
    assert_true(reply_len(&held) < 100 && reply_size(&held) > SLAB_RUN_ABOVE);
    run(node, change);
    node->env.now_ms += 2;
    node_expire_all(node);
    free_pending(node);
    run(node, "MSET {k}1 B {k}2 B {k}3 B"); /* would take the value's place if that were free */
    assert_reply(&held, &plain);
    assert_sound(node);
    reply_clear(&node->reply);
    needs_collection = false;
    const bool is_retired = sum_of(node, slab_retired_bytes) != 0;
    reply_free(&held);
    reply_free(&plain);
    assert_true(needs_collection || !is_retired);
    run(node, "FLUSHALL");
    free_pending(node);
    assert_int_equal(sum_of(node, slab_retired_bytes), 0);
    assert_sound(node);
}

static void test_values_stay_intact(void **state)
{
    static const char *const of_any[] = {"DEL k",   "PEXPIRE k 1",   "FLUSHALL",
                                         "SET k B", "RENAME k {k}2", "RENAME k other"};
    static const struct {
        const char *make, *reads[8], *changes[8];
    } types[] = {
        {"SET k A",
         {"GET k", "MGET k none k", "GETRANGE k 1 -2", "GETEX k EX 99", "GETDEL k", "GETSET k B",
          "SET k B GET"},
         {"APPEND k x", "APPEND k B", "SETRANGE k 5 x", "SETBIT k 9 0", "BITFIELD k SET u8 16 0",
          "BITOP NOT k k"}},
        {"HSET k f A g 1",
         {"HGET k f", "HMGET k g f", "HVALS k", "HGETEX k EX 99 FIELDS 1 f", "HGETDEL k FIELDS 1 f"},
         {"HSET k f B", "HSET k f x", "HDEL k f", "HPEXPIRE k 1 FIELDS 1 f", "HPERSIST k FIELDS 1 f"}},
        {"RPUSH k A x A",
         {"LINDEX k 0", "LRANGE k 0 -1"},
         {"LSET k 0 B", "LPOP k", "LTRIM k 1 1", "LMOVE k k LEFT RIGHT", "LREM k 0 A"}},
    };
    struct store_node *node = node_new(1, false);
    for (size_t t = 0; t < ARRAY_LEN(types); t++) {
        for (const char *const *read = types[t].reads; *read; read++)
            for (const char *const *change = types[t].changes; *change; change++)
                check_change(node, types[t].make, *read, *change);
        for (size_t i = 0; i < ARRAY_LEN(of_any); i++)
            check_change(node, types[t].make, types[t].reads[0], of_any[i]);
    }
    node_free(node);
}

static void test_changes_that_need_no_copy(void **state)
{
    struct store_node *node = node_new(1, false);
    run(node, "SET k A");
    run(node, "APPEND k x"); /* leaves room */
    run(node, "HSETEX h EX 99 FIELDS 1 f A");
    struct reply held[] = {run_and_keep(node, "GET k", true),
                           run_and_keep(node, "HGETEX h EX 999 FIELDS 1 f", true)};
    run(node, "APPEND k y");
    run(node, "EXPIRE k 99");
    assert_int_equal(sum_of(node, slab_retired_bytes), 0);
    run(node, "SETRANGE k 0 x");
    const uint64_t one_copy = sum_of(node, slab_retired_bytes);
    run(node, "SETRANGE k 1 x");
    assert_true(one_copy > VALUE_BYTES && sum_of(node, slab_retired_bytes) == one_copy);
    for (size_t i = 0; i < ARRAY_LEN(held); i++) reply_free(&held[i]);
    node_free(node);
}

/* A flush of many keys resets the slab, and compaction moves values down after a peak. */
static void test_reset_and_compaction_spare_them(void **state)
{
    for (int flushes = 0; flushes < 2; flushes++) {
        struct store_node *node = node_new(1, false);
        struct partition *partition = node->partitions[PARTITION_OF_SLOT(key_slot("k", 1))];
        char words[40];
        for (int i = 0; i < 100; i++) {
            snprintf(words, sizeof words, "SET {k}%d B", i);
            run(node, words);
        }
        run(node, "SET k A");
        struct reply plain = run_and_keep(node, "GET k", false), held = run_and_keep(node, "GET k", true);
        for (int i = 0; i < 100 && !flushes; i++) {
            snprintf(words, sizeof words, "DEL {k}%d", i);
            run(node, words);
        }
        if (flushes) run(node, "FLUSHALL");
        free_pending(node);
        const slab_handle handle = slab_handle_of(&partition->slab, held.refs.items[0].bytes.ptr);
        slab_compaction_begin(&partition->slab);
        if (!flushes) assert_int_equal(slab_relocate(&partition->slab, handle, VALUE_BYTES), handle);
        slab_compaction_end(&partition->slab, true);
        slab_trim(&partition->slab);
        assert_reply(&held, &plain);
        assert_false(partition_has_pending(partition));
        reply_free(&held);
        reply_free(&plain);
        assert_int_equal(partition_has_pending(partition), flushes);
        node_free(node);
    }
}

/* With a header that grows, and replies that are taken back. */
static void write_replies(struct reply *reply, struct slab *slab, struct slice value)
{
    reply_bulk_stored(reply, value, slab, value.ptr);
    const size_t mark = reply_defer(reply, 0);
    for (size_t i = 0; i < 40; i++) {
        const size_t before = reply_len(reply);
        reply_bulk_stored(reply, value, slab, value.ptr);
        reply_truncate(reply, before);
        reply_bulk_stored(reply, (struct slice){value.ptr + i, i % 3 ? value.len - i : i}, slab, value.ptr);
    }
    reply_close_array(reply, mark, 40);
}

static void test_output_is_sent_in_any_pieces(void **state)
{
    struct slab slab;
    struct prng prng;
    struct reply plain;
    prng_seed(&prng, 1);
    assert_int_equal(slab_init(&slab, &slab_memory, SLAB_BYTES), 0);
    for (int round = 0; round < 50; round++) {
        const slab_handle handle = slab_alloc(&slab, VALUE_BYTES);
        char *bytes = slab_ptr(&slab, handle);
        for (size_t i = 0; i < VALUE_BYTES; i++) bytes[i] = (char)prng_below(&prng, 256);
        struct session *s = session_create(NULL, 1, 0);
        s->out.needs_collection = &needs_collection;
        reply_init(&plain, 2);
        write_replies(&plain, &slab, (struct slice){bytes, VALUE_BYTES});
        write_replies(&s->out, &slab, (struct slice){bytes, VALUE_BYTES});
        slab_free(&slab, handle, VALUE_BYTES);
        assert_reply(&s->out, &plain);
        sending_begin(s);
        assert_true(session_own_memory(s) < VALUE_BYTES && session_memory(s) > reply_len(&plain));
        const size_t stop = round % 2 ? reply_len(&plain) : reply_len(&plain) / 8;
        for (size_t at = 0; at < stop;) {
            struct io_slice few[IO_SEND_SLICES_MAX], *slices;
            const size_t most = 1 + prng_below(&prng, 1u << prng_below(&prng, 19)), before = at;
            assert_int_equal(session_output_bytes(s), reply_len(&plain) - at);
            for (int i = 0, count = sending_next(s, most, few, &slices); i < count; at += slices[i++].len)
                assert_memory_equal(slices[i].ptr, plain.begin + at, slices[i].len);
            assert_in_range(at - before, 1, most);
            sending_advance(s, at - before);
        }
        assert_int_equal(slab_can_collect(&slab), round % 2);
        session_destroy(s);
        reply_free(&plain);
        slab_collect(&slab);
        assert_int_equal(slab.used_bytes, 0);
    }
    slab_destroy(&slab);
}

static void test_references_count_towards_the_limit(void **state)
{
    struct slab slab;
    struct reply reply;
    assert_int_equal(slab_init(&slab, &slab_memory, SLAB_BYTES), 0);
    const char *bytes = slab_ptr(&slab, slab_alloc(&slab, VALUE_BYTES));
    reply_init(&reply, 2);
    reply.needs_collection = &needs_collection;
    reply.limit = 5 * VALUE_BYTES / 2;
    for (int i = 1; i <= 3; i++) {
        reply_bulk_stored(&reply, (struct slice){bytes, VALUE_BYTES}, &slab, bytes);
        assert_int_equal(reply.failed, i == 3);
    }
    assert_true(slab_has_pins(&slab));
    reply_free(&reply);
    assert_false(slab_has_pins(&slab));
    slab_destroy(&slab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_values_stay_intact),
        unit_test_with_meta(test_values_stay_intact),
        cmocka_unit_test(test_changes_that_need_no_copy),
        cmocka_unit_test(test_reset_and_compaction_spare_them),
        cmocka_unit_test(test_output_is_sent_in_any_pieces),
        cmocka_unit_test(test_references_count_towards_the_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
