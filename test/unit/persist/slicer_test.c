/* The records of random commands are replayed with so little room that most collections are sliced
 * (persist/shard/slicer.h). Each stub is then replaced by the value that is written for it, and the result
 * has to equal the origin. */
#include "test/unit/support/store_node.h"

#include <unistd.h>

#include "bloom/mutate.h"
#include "persist/shard/rdb_output.h"
#include "persist/shard/slicer.h"
#include "store/rdb/rdb_entry.h"

struct run {
    struct store_node *origin, *copy;
    struct prng prng;
    struct generator generator;
    struct line line;
    struct rdb_output output;
    struct slicer slicer;
    struct entry stub; /* the last that a scan has found */
    size_t most_slices[ITEM_TYPE_COUNT];
};

/* So that lists, streams and filters get many slices, and change across their borders. ? is a number. */
static void make_long_line(struct run *run)
{
    static const char *const lines[] = {"RPUSH l ? ? ? ? ? ? ? ?",
                                        "LPUSH l ? ? ? ? ? ? ? ?",
                                        "LPOP l 5",
                                        "BF.INSERT b CAPACITY 1 ERROR 0.0001 EXPANSION 1 ITEMS ?",
                                        "BF.INSERT v SEED 0123456789abcdef0123456789abcdef ITEMS ?? ?? ??",
                                        "BF.MADD f ?? ?? ?? ??",
                                        "BF.LOADCHUNK f 1? ???",
                                        "RPOP l 5",
                                        "LSET l ? ?",
                                        "LINSERT l BEFORE ? ?",
                                        "LREM l 0 ?",
                                        "XADD x 0-* f ?",
                                        "XADD x 0-* g ? h ?",
                                        "XADD x MAXLEN 1? 0-* f ?",
                                        "XDEL x 0-? 0-1? 0-2?",
                                        "XGROUP CREATE x g 0",
                                        "XACK x g 0-? 0-1?",
                                        "XREADGROUP GROUP g c? COUNT 2 STREAMS x >"};
    static const char *const rare[] = {"LTRIM l ? -?", "LTRIM l ? 2?", "XTRIM x MAXLEN ?", "SWAPDB 0 1",
                                       "COPY f g REPLACE"};
    const bool is_rare = below(&run->generator, 200) == 0;
    const char *from = is_rare ? rare[below(&run->generator, ARRAY_LEN(rare))]
                               : lines[below(&run->generator, ARRAY_LEN(lines))];
    char text[200];
    char *to = text;
    for (; *from; from++)
        to += *from == '?' ? sprintf(to, "%d", (int)below(&run->generator, 100)) : sprintf(to, "%c", *from);
    line_split(&run->line, text);
}

/* What only a merge does to a filter. */
static void change_layers(struct run *run)
{
    const struct key key = {.name = SLICE("f"), .hash = key_hash(&run->origin->env, SLICE("f"))};
    struct entry entry;
    if (!entry_find(&entry, run->origin->partitions[partition_of_key(key.name)], &key)) return;
    const struct bloom_target to = bloom_target_of(&entry);
    const struct bloom_shape shape = bloom_layers(to.filter)->shape;
    assert_non_null(bloom_mutate_insert(to, (struct bloom_record){{3}, 0, BLOOM_MERGED}, &shape));
    bloom_mutate_remove(to, 1);
    bloom_mutate_count(to, 0, 7);
}

static void replay(struct run *run, uint64_t room_bytes)
{
    const struct key_subset subset = {.diverter = slicer_begin(&run->slicer, room_bytes)};
    struct applier applier = {0};
    struct record record;
    for (size_t at = 0; at < run->origin->records_len;) {
        const int64_t used = record_decode(run->origin->records + at, run->origin->records_len - at, &record);
        assert_true(used > 0);
        assert_int_equal(key_subset_apply(subset, &applier, run->copy->partitions[record.partition], &record),
                         APPLY_DONE);
        at += (size_t)used;
    }
}

static void note_stub(void *context, struct entry *entry)
{
    struct run *run = context;
    if (slicer_find(&run->slicer, entry)) run->stub = *entry;
}

static bool find_stub(struct run *run, struct partition *partition, uint8_t db)
{
    uint64_t cursor = 0;
    run->stub.item = NULL;
    do cursor = partition_scan(partition, db, cursor, note_stub, run);
    while (cursor && !run->stub.item);
    return run->stub.item != NULL;
}

static void replace_stub(struct run *run)
{
    const struct sliced *sliced = slicer_find(&run->slicer, &run->stub);
    const int64_t deadline_ms = item_deadline(run->stub.item);
    struct rdb_file_writer file = {.db = run->stub.key.db};
    struct rdb_writer name = {0};
    if (sliced->slice_count > run->most_slices[sliced->type])
        run->most_slices[sliced->type] = sliced->slice_count;
    assert_true(slicer_write(&run->slicer, &run->stub, &file));

    const struct slice text = item_key(run->stub.item);
    rdb_write_string(&name, text.ptr, text.len);
    const char *type = file.out.begin + (deadline_ms == ITEM_NO_DEADLINE ? 0 : 1 + sizeof deadline_ms);
    const char *value = type + 1 + rdb_writer_len(&name);
    assert_memory_equal(type + 1, name.begin, rdb_writer_len(&name));

    struct entry entry;
    char *own = malloc(text.len + 1);
    memcpy(own, text.ptr, text.len);
    const struct key key = {{own, text.len}, key_hash(&run->copy->env, text), run->stub.key.db};
    assert_true(entry_find(&entry, run->stub.partition, &key));
    assert_int_equal(rdb_object_load(&entry, (uint8_t)*type,
                                     (struct slice){value, (size_t)(file.out.at - value)}, deadline_ms),
                     RDB_OK);
    free(own);
    rdb_writer_free(&name);
    rdb_writer_free(&file.out);
}

static void run_seed(struct run *run, uint64_t seed)
{
    prng_seed(&run->prng, seed);
    run->generator =
        (struct generator){.prng = &run->prng, .keys = 20, .many = 40, .value_max = 100, .streams = true};
    run->origin = node_new(seed, true);
    run->copy = node_new(seed + 1000, false);
    run->copy->env.expiry_paused = true;
    for (int i = 0; i < 6000; i++) {
        run->generator.now_ms = run->origin->env.now_ms += (int64_t)below(&run->generator, 3);
        if (below(&run->generator, 2))
            make_long_line(run);
        else
            random_line(&run->generator, &run->line, true);
        node_run(run->origin, &run->line);
        if (i == 5000) change_layers(run);
    }
    node_expire_all(run->origin);
    replay(run, 100U << seed % 6);
    for (int p = 0; p < PARTITION_COUNT; p++)
        for (uint8_t db = 0; db < DATABASES; db++)
            while (find_stub(run, run->copy->partitions[p], db)) replace_stub(run);
    assert_int_equal(rdb_output_error(&run->output), 0);
    assert_same(run->origin, run->copy);
    slicer_end(&run->slicer);
    node_free(run->origin);
    node_free(run->copy);
}

static void test_random_commands(void **state)
{
    char directory[] = "/tmp/weft-slicer-XXXXXX";
    int error;
    struct run *run = calloc(1, sizeof *run);
    struct io_world *world = io_world_create(IO_BACKEND_EPOLL, &error);
    assert_non_null(mkdtemp(directory));
    run->output.io = io_create(world, &error);
    run->slicer = (struct slicer){.output = &run->output, .memory = &slab_memory, .directory = directory};
    for (uint64_t seed = 1; seed <= 12; seed++) run_seed(run, seed);
    static const enum item_type types[] = {ITEM_LIST, ITEM_SET,    ITEM_ZSET,
                                           ITEM_HASH, ITEM_STREAM, ITEM_BLOOM};
    for (size_t i = 0; i < ARRAY_LEN(types); i++) assert_true(run->most_slices[types[i]] > 10);
    assert_true(run->slicer.has_field_ttls);
    assert_int_equal(rmdir(directory), 0); /* the file has no name */
    io_destroy(run->output.io);
    io_world_destroy(world);
    free(run->line.bytes);
    free(run);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_random_commands)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
