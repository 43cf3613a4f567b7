/* A document gets random edits, and must come out the same by each way of json/exchange/: a snapshot in
 * steps, the commands for a replica, and the slicer's RDB value. */
#include "test/unit/support/store_node.h"

#include <unistd.h>

#include "json/document/rows.h"
#include "json/exchange/exchange.h"
#include "json/mutate.h"
#include "persist/shard/rdb_output.h"
#include "persist/shard/slicer.h"
#include "store/rdb/rdb_entry.h"
#include "store/replay/tell.h"
#include "test/unit/support/drawn_limits.h"

static struct store_node *origin, *copy;
static struct prng prng;
static struct tell_place place;
static struct key_subset subset;
static unsigned followed, ignored;

static uint32_t draw(uint32_t bound)
{
    return (uint32_t)prng_below(&prng, bound);
}

static struct entry open_document(struct store_node *node)
{
    struct entry entry;
    const struct key key = {SLICE("d"), key_hash(&node->env, SLICE("d")), 0};
    entry_find(&entry, node->partitions[partition_of_key(key.name)], &key);
    return entry;
}

/* Half of the edits are on the way to the snapshot's place, or beside it. */
static void edit_at_random(void)
{
    static const char *const texts[] = {
        "1", "\"s\"", "[]", "{}", "[1,[2,3],{\"a\":\"b\"},4]", "{\"x\":[5,6,7],\"\":{\"y\":null}}"};
    static unsigned names;
    struct entry entry = open_document(origin);
    uint32_t indexes[JSON_DEPTH_MAX];
    char name[32];
    const char *text = texts[draw(ARRAY_LEN(texts))];
    const bool is_near = draw(2);
    struct json_edit edit = {.verb = JSON_SET, .location = {indexes, 0}, .text = {text, strlen(text)}};
    struct json_child child = {.node = entry.item && draw(300) ? json_node_root(&entry.value)
                                                               : json_node_of_text(SLICE("0"))};
    while (edit.verb == JSON_SET && json_kind_is_container(json_node_kind(child.node))) {
        const uint32_t count = json_node_count(child.node), depth = edit.location.depth++, way = draw(40);
        const bool is_object = json_node_kind(child.node) == JSON_OBJECT;
        const uint32_t index = indexes[depth] =
            is_near && depth < place.depth && place.indexes[depth] <= count ? place.indexes[depth]
                                                                            : draw(count + 1);
        if (index == count || way < 8) {
            edit.verb = JSON_INSERT;
            if (is_object)
                edit.name =
                    (struct slice){name, (size_t)sprintf(name, draw(9) ? "\"n%u\"" : "\"\\\"%u\"", names++)};
        } else if (way < 10) {
            edit.verb = JSON_REMOVE;
            indexes[depth] -= index > 0 && draw(2);
            edit.count = draw(2)          ? 1
                         : !is_object     ? 1 + draw(count - indexes[depth])
                         : indexes[depth] ? 1
                                          : count;
        } else {
            assert_true(json_node_child(child.node, index, &child));
            if (way == 10) break;
        }
    }
    if (json_node_kind(child.node) == JSON_STRING && *text == '"') edit.verb = JSON_APPEND;
    assert_int_equal(json_mutate(&entry, &edit), VALUE_OK);
}

static void begin(uint64_t seed)
{
    prng_seed(&prng, seed);
    node_renew(origin, seed);
    node_renew(copy, seed + 1);
    origin->env.record_sink = NULL;
    origin->env.record_unit_end = NULL;
    place = (struct tell_place){0};
}

static void assert_copied(void)
{
    const struct entry a = open_document(origin), b = open_document(copy);
    struct buffer x = {0}, y = {0};
    uint8_t digests[2][SHA1_BYTES] = {0};
    assert_true(slice_equal(json_node_text(json_node_root(&a.value), &x),
                            json_node_text(json_node_root(&b.value), &y)));
    json_digest(digests[0], &a);
    json_digest(digests[1], &b);
    assert_memory_equal(digests[0], digests[1], SHA1_BYTES);
    buffer_free(&x);
    buffer_free(&y);
}

static void apply_to_copy(void *context, struct entry *entry, enum record_op op, const struct slice *args,
                          int count)
{
    struct record record = {.sequence = 1,
                            .key = SLICE("d"),
                            .partition = partition_of_key(SLICE("d")),
                            .op = op,
                            .flags = RECORD_CREATES,
                            .args_count = count};
    memcpy(record.args, args, (size_t)count * sizeof *args);
    assert_int_equal(
        key_subset_apply(subset, &(struct applier){0}, copy->partitions[record.partition], &record),
        APPLY_DONE);
}

static void pass_on(void *context, const struct record *record)
{
    apply_to_copy(NULL, NULL, record->op, record->args, record->args_count);
}

static void follow(void *context, const struct record *record)
{
    struct record cut = *record;
    const bool concerns = tell_concerns(&place, &origin->env, &cut);
    if (concerns) pass_on(NULL, &cut);
    ++*(concerns ? &followed : &ignored);
}

static void a_snapshot_in_steps_follows_the_edits(void **state)
{
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct entry entry;
        begin(seed);
        for (int i = 0; i < 100; i++) edit_at_random();
        origin->env.record_sink = follow;
        do {
            for (uint32_t n = draw(3); n > 0; n--) edit_at_random();
            entry = open_document(origin);
        } while (tell_some(&entry, &place, 1 + draw(40), apply_to_copy, NULL));
        assert_copied();
    }
    assert_true(followed > 1000 && ignored > 1000);
}

static void run_on_copy(void *context, const struct slice *argv, int argc)
{
    static struct line line;
    line.argc = argc;
    memcpy(line.argv, argv, (size_t)argc * sizeof *argv);
    node_run(copy, &line);
    assert_int_not_equal(*copy->reply.begin, '-');
}

static bool has_long_tail; /* the last edit has inserted a member far from the end of its object */

static bool inserts_far_from_the_end(const struct entry *entry, const struct record *record)
{
    uint32_t indexes[JSON_DEPTH_MAX];
    struct json_edit edit;
    struct json_child child = {.node = json_node_root(&entry->value)};
    struct json_iter iter;
    size_t bytes = 0;
    assert_true(json_edit_of_record(record, indexes, &edit));
    if (edit.verb != JSON_INSERT) return false;
    for (uint32_t depth = 0; depth + 1 < edit.location.depth; depth++)
        assert_true(json_node_child(child.node, indexes[depth], &child));
    if (json_node_kind(child.node) != JSON_OBJECT) return false;
    for (json_iter_begin(&iter, child.node, indexes[edit.location.depth - 1] + 1);
         json_iter_next(&iter, &child);)
        if (child.node.group || (bytes += child.name.len + child.node.text.len) > 512) return true;
    return false;
}

/* NOLINTNEXTLINE(misc-no-recursion): as deep as the document */
static void assert_same_in_any_order(struct json_node one, struct json_node other)
{
    struct json_iter iter, search;
    struct json_child child, match;
    struct buffer x = {0}, y = {0};
    assert_int_equal(json_node_kind(one), json_node_kind(other));
    if (!json_kind_is_container(json_node_kind(one))) {
        assert_true(slice_equal(json_node_text(one, &x), json_node_text(other, &y)));
        buffer_free(&x);
        buffer_free(&y);
        return;
    }
    assert_int_equal(json_node_count(one), json_node_count(other));
    for (json_iter_begin(&iter, one, 0); json_iter_next(&iter, &child);) {
        json_iter_begin(&search, other, child.name.len ? 0 : child.index);
        do assert_true(json_iter_next(&search, &match));
        while (!slice_equal(child.name, match.name));
        assert_same_in_any_order(child.node, match.node);
    }
}

static void restore_order(void)
{
    const struct entry a = open_document(origin), b = open_document(copy);
    struct buffer text = {0};
    assert_same_in_any_order(json_node_root(&a.value), json_node_root(&b.value));
    const struct slice argv[] = {SLICE("JSON.SET"), SLICE("d"), SLICE("$"),
                                 json_node_text(json_node_root(&a.value), &text)};
    run_on_copy(NULL, argv, ARRAY_LEN(argv));
    buffer_free(&text);
}

static void repeat(void *context, const struct record *record)
{
    has_long_tail = inserts_far_from_the_end(origin->env.changed, record);
    assert_true(json_repeat_on_replica(origin->env.changed, record, run_on_copy, NULL));
}

static void commands_repeat_the_edits(void **state)
{
    begin(1);
    origin->env.record_sink = repeat;
    for (int i = 0; i < 3000; i++) {
        edit_at_random();
        if (has_long_tail) restore_order();
        assert_copied();
    }
}

/* Returns the number of its slices that are sliced in turn. */
static unsigned replace_stub(struct slicer *slicer, int64_t expiry_ms)
{
    struct entry stub = open_document(copy);
    const struct sliced *sliced = slicer_find(slicer, &stub);
    struct rdb_file_writer file = {0};
    const size_t head = 1 + sizeof expiry_ms + sizeof "\7\1d" - 1;
    unsigned nested = 0;
    assert_int_equal(item_deadline(stub.item), expiry_ms);
    if (!sliced) return 0;
    for (size_t i = 0; i < sliced->slice_count; i++) nested += sliced->slices[i].inner != NULL;
    assert_true(slicer_write(slicer, &stub, &file));
    const struct slice value = {file.out.begin + head, rdb_writer_len(&file.out) - head};
    assert_int_equal(rdb_object_load(&stub, RDB_MODULE_2, value, expiry_ms), RDB_OK);
    rdb_file_writer_free(&file);
    return nested;
}

static void a_sliced_document_is_written_whole(void **state)
{
    char directory[] = "/tmp/weft-slicer-XXXXXX";
    int error;
    unsigned nested = 0;
    struct io_world *world = io_world_create(IO_BACKEND_EPOLL, &error);
    struct rdb_output output = {.io = io_create(world, &error)};
    struct slicer slicer = {.output = &output, .memory = &slab_memory, .directory = directory};
    assert_non_null(mkdtemp(directory));
    for (uint64_t seed = 1; seed <= 30; seed++) {
        begin(seed);
        origin->env.record_sink = pass_on;
        subset.diverter = slicer_begin(&slicer, 100U << seed % 5);
        edit_at_random();
        struct entry entry = open_document(origin);
        assert_int_equal(mutate_key_expire(&entry, START_MS + 1000), VALUE_OK);
        for (int i = 0; i < 300; i++) edit_at_random();
        nested += replace_stub(&slicer, START_MS + 1000);
        assert_int_equal(rdb_output_error(&output), 0);
        assert_copied();
        slicer_end(&slicer);
    }
    subset.diverter = NULL;
    assert_true(nested > 30);
    assert_int_equal(rmdir(directory), 0);
    io_destroy(output.io);
    io_world_destroy(world);
}

/* An append copies one row, so its cost is bounded only if the rows are. */
static void a_growing_string_stays_in_short_rows(void **state)
{
    const struct json_edit append = {.verb = JSON_APPEND, .text = SLICE("\"a\\n\"")};
    begin(1);
    struct entry entry = open_document(origin);
    assert_int_equal(json_mutate(&entry, &(struct json_edit){JSON_SET, .text = SLICE("\"\"")}), VALUE_OK);
    for (int i = 0; i < 5000; i++) assert_int_equal(json_mutate(&entry, &append), VALUE_OK);
    assert_int_equal(json_node_string_len(json_node_root(&entry.value)), 2 * 5000);
    for (uint32_t at = 0; at < list_count(&entry.value); at++)
        assert_true(json_row_at(&entry.value, at).text.len <= LIMIT(json_text_bytes));
    assert_true(list_count(&entry.value) <= 2 + 5000 / ((LIMIT(json_text_bytes) - 2) / 3));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_snapshot_in_steps_follows_the_edits),
                                       cmocka_unit_test(commands_repeat_the_edits),
                                       cmocka_unit_test(a_sliced_document_is_written_whole),
                                       cmocka_unit_test(a_growing_string_stays_in_short_rows)};
    int failed = 0;
    for (unsigned round = 0; round < (LIMITS_ROUNDS > 1 ? 2 : 1); round++) {
        limits_round(round, 1);
        origin = node_new(1, false);
        copy = node_new(2, false);
        failed += cmocka_run_group_tests(tests, NULL, NULL);
        node_free(origin);
        node_free(copy);
    }
    return failed;
}
