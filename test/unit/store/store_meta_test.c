/* A key's metadata (store/item.h). Random commands of every family run on a node that stores metadata. Before
 * each one, its keys get random metadata of every length, sometimes without memory. A key that lives through
 * the command must keep it, and a new key must have fresh metadata. A second node without metadata applies
 * the change records, and must end up with the same values and expiry times. */
#include "test/unit/support/store_node.h"

#include "store/replay/apply.h"

#define WATCHED_MAX 8

struct watched {
    struct partition *partition;
    struct key key;
    bool existed;
    size_t len;
    char meta[META_MAX];
};

struct run {
    struct store_node *node, *plain;
    struct applier applier;
    struct generator generator;
    struct line line;
    struct watched watched[WATCHED_MAX];
    int watched_count;
    uint64_t kept, fresh, refused, moved;
};

static void set_random_meta(struct run *run, struct entry *entry, struct watched *watched)
{
    const struct generator *g = &run->generator;
    struct slab *slab = &entry->partition->slab;
    struct slice old = item_meta(entry->item);
    const struct item *item = entry->item;
    uint64_t sequence = entry->partition->sequence;
    char bytes[META_MAX];
    struct slice meta = {bytes, below(g, 4) ? below(g, META_MAX + 1) : old.len};
    for (size_t i = 0; i < meta.len; i++) bytes[i] = (char)below(g, 256);
    memcpy(watched->meta, old.ptr, watched->len = old.len);

    bool failing = below(g, 4) == 0;
    slab_inject_failure(slab, failing, true);
    int result = entry_set_meta(entry, meta);
    slab_inject_failure(slab, 0, false);

    if (result != VALUE_OK || meta.len == old.len) assert_ptr_equal(entry->item, item);
    if (result == VALUE_OK)
        memcpy(watched->meta, bytes, watched->len = meta.len);
    else
        assert_true(failing && meta.len > old.len);
    run->refused += result != VALUE_OK;
    run->moved += entry->item != item;
    assert_true(slice_equal(item_meta(entry->item), (struct slice){watched->meta, watched->len}));
    assert_ptr_equal(entry->item, slab_ptr(slab, *entry->slot));
    assert_ptr_equal(entry->value.bytes, item_value(entry->item));
    assert_int_equal(entry->partition->sequence, sequence);
}

/* Any argument may be a key. */
static void watch(struct run *run, struct slice name)
{
    for (int i = 0; i < run->watched_count; i++)
        if (slice_equal(run->watched[i].key.name, name)) return;
    struct watched *watched = &run->watched[run->watched_count++];
    struct entry entry;
    watched->partition = run->node->partitions[PARTITION_OF_SLOT(key_slot(name.ptr, name.len))];
    watched->key = (struct key){.name = name, .hash = key_hash(&run->node->env, name), .db = run->line.db};
    watched->existed = entry_find(&entry, watched->partition, &watched->key);
    if (watched->existed) set_random_meta(run, &entry, watched);
}

static void apply_records(struct run *run)
{
    struct store_node *node = run->node;
    struct record record;
    for (size_t at = 0; at < node->records_len;) {
        at += (size_t)record_decode(node->records + at, node->records_len - at, &record);
        assert_int_equal(record_apply(&run->applier, run->plain->partitions[record.partition], &record),
                         APPLY_DONE);
        for (int i = 0; i < run->watched_count && record.op == RECORD_KEY_DELETE; i++) {
            struct watched *watched = &run->watched[i];
            if (record.keyspace == watched->key.db && slice_equal(record.key, watched->key.name))
                watched->existed = false;
        }
    }
    node->records_len = 0;
}

static void check_meta(struct run *run, const struct watched *watched)
{
    static const char zeros[META_FRESH];
    struct entry entry;
    if (!entry_find(&entry, watched->partition, &watched->key)) return;
    struct slice expected = {zeros, sizeof zeros};
    if (watched->existed) expected = (struct slice){watched->meta, watched->len};
    if (!slice_equal(item_meta(entry.item), expected))
        fail_msg("wrong metadata after %s", line_text(&run->line));
    run->kept += watched->existed;
    run->fresh += !watched->existed;
}

static void compact(struct partition *partition, uint32_t work)
{
    if (partition->pending) return;
    if (!partition->compaction.running) {
        partition->compaction = (struct compaction){.running = true, .sequence = partition->sequence};
        slab_compaction_begin(&partition->slab);
    }
    partition_compact_some(partition, &work);
}

static void step(struct run *run)
{
    run->generator.now_ms = run->node->env.now_ms += (int64_t)below(&run->generator, 30);
    run->watched_count = 0;
    node_expire_all(run->node);
    apply_records(run);
    random_line(&run->generator, &run->line, true);
    for (int i = 1; i < run->line.argc && i <= WATCHED_MAX; i++) watch(run, run->line.argv[i]);
    node_run(run->node, &run->line);
    apply_records(run);
    for (int i = 0; i < run->watched_count; i++) compact(run->watched[i].partition, 20);
    for (int i = 0; i < run->watched_count; i++) check_meta(run, &run->watched[i]);
}

static void run_seed(uint64_t seed, size_t value_max)
{
    struct prng prng;
    prng_seed(&prng, seed);
    struct run run = {
        .generator = {.prng = &prng, .keys = 10, .many = 100, .value_max = value_max, .streams = true}};
    nodes_have_meta = false;
    run.plain = node_new(seed + 1, false);
    run.plain->env.expiry_paused = true;
    nodes_have_meta = true;
    run.node = node_new(seed, true);
    for (int i = 1; i <= 10000; i++) {
        step(&run);
        if (i % 100 != 0) continue;
        assert_same(run.node, run.plain);
        assert_accounted(run.node);
    }
    assert_true(run.kept > 1000 && run.fresh > 500 && run.refused > 100 && run.moved > 1000);
    assert_no_leak(run.node);
    node_free(run.node);
    node_free(run.plain);
    free(run.line.bytes);
}

static void test_metadata_lives_as_long_as_its_key(void **state)
{
    for (uint64_t seed = 1; seed <= 4; seed++) run_seed(seed, seed % 2 ? 200 : 3000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_metadata_lives_as_long_as_its_key),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
