/* Bloom filters on cluster members (src/bloom/), mostly in random histories.
 *
 *  - A node that has seen an add finds its item, unless the key has a removal that the adder had not seen.
 *  - Nodes converge by changes alone, by repairs alone, and by repairs in parts during writes.
 *  - The key "u" is never removed, so its count is that of the adds that replied 1.
 *  - Snapshots that are written meanwhile, with dots or without, and the WAL load as the node is. */
#include "crdt_files.h"
#include "crdt_listener.h"
#include "crdt_repair_link.h"

#include "crdt/partition/derived.h"
#include "store/replay/apply.h"
#include "store/replay/image.h"
#include "test/unit/support/mutant_run.h"

#define STEPS 120

static const char keys[] = "ukc";

static struct account {
    struct write {
        struct knowledge known; /* just after it */
        char key;
        int item; /* -1: it may remove the key */
    } writes[4 * STEPS];
    size_t count;
    int64_t new_items; /* of "u" */
} account;

/* Small blocks give small filters many cells. */
static void choose_block(uint32_t bytes)
{
#ifdef WEFT_SIM
    type_limits_chosen.bloom_block = bytes;
    type_limits_chosen.record_bytes = bytes * 16;
#endif
    account.count = 0;
    account.new_items = 0;
}

/* ---- writes, and what they promise ---- */

static void note_write(const struct node *node, char key, int item)
{
    assert_true(account.count < ARRAY_LEN(account.writes));
    account.writes[account.count++] = (struct write){node->known, key, item};
}

static void random_removal(struct node *node)
{
    static const char *const commands[] = {
        "DEL k",      "DEL k",      "SET k v",          "SADD k m",
        "RENAME c k", "RENAME k c", "COPY u k REPLACE", "COPY k c REPLACE"};
    if (!run(node, "%s", commands[draw(ARRAY_LEN(commands))])) return;
    note_write(node, 'k', -1);
    note_write(node, 'c', -1);
}

static void random_write(struct node *node)
{
    static const char *const options[] = {
        "2", "2", "3 EXPANSION 1", "40", "5 NONSCALING", "2 SEED 0123456789abcdef0123456789abcdef"};
    const char key = keys[draw(2)];
    const int item = (int)draw(60);
    FOR_EACH_MEMBER(each) advance_clock(each, now_of(each) + (int64_t)draw(3));
    switch (draw(20)) {
    case 0 ... 1: random_removal(node); return;
    case 2:
        run(node, "EXPIRE %c %d", key, 1000 + item);
        run(node, "BF.CARD %c", key);
        if (answer.is_error) note_write(node, key, -1); /* a write to another type removes a hidden filter */
        return;
    case 3: run(node, "BF.LOADCHUNK %c %d AB", key, 3 + item / 2); return;
    default: run(node, "BF.INSERT %c CAPACITY %s ITEMS %d", key, options[draw(ARRAY_LEN(options))], item);
    }
    if (answer.words[0].len > 1) return; /* an error */
    note_write(node, key, item);
    account.new_items += key == 'u' && word_is(answer.words[0], "1");
}

static bool must_have(const struct node *node, const struct write *add)
{
    for (const struct write *each = account.writes; each < account.writes + account.count; each++)
        if (each->item < 0 && each->key == add->key && !knows_all(&add->known, &each->known)) return false;
    return add->item >= 0 && knows_all(&node->known, &add->known);
}

static void expect_items(struct node *node)
{
    for (const struct write *each = account.writes; each < account.writes + account.count; each++) {
        char text[40];
        if (!must_have(node, each)) continue;
        (void)snprintf(text, sizeof text, "BF.EXISTS %c %d", each->key, each->item);
        run_line(node, parse_line(0, text));
        expect(word_is(answer.words[0], "1"), "%c has forgotten: %s", node->name, text);
    }
}

static void expect_same_dumps(struct store_node *one, struct store_node *other)
{
    for (const char *key = keys; *key; key++) {
        char text[40];
        (void)snprintf(text, sizeof text, "DUMP " TAG "%c", *key);
        node_run(one, parse_line(0, text));
        node_run(other, parse_line(0, text));
        expect(slice_equal((struct slice){one->reply.begin, reply_len(&one->reply)},
                           (struct slice){other->reply.begin, reply_len(&other->reply)}),
               "%s differs", text);
    }
}

static void expect_convergence(void)
{
    FOR_EACH_MEMBER(node) {
        if (node != A) expect_same_dumps(A->store, node->store);
        expect_equal_digests(A, node);
        expect_items(node);
        run(node, "BF.CARD u");
        expect(word_number(answer.words[0]) == account.new_items, "not %d", (int)account.new_items);
    }
}

/* ---- random histories ---- */

enum { BY_CHANGES = 1, BY_REPAIRS = 2, BY_BOTH = 3 };

static struct node *other_than(const struct node *node)
{
    return &world.nodes[(node->id + draw(2)) % 3];
}

static struct node *random_step(unsigned ways)
{
    struct node *node = &world.nodes[draw(3)];
    const uint64_t choice = draw(24);
    if (choice < 6 && ways & BY_CHANGES)
        deliver(node, other_than(node), draw(2) ? 2 : UINT32_MAX);
    else if (choice < 8 && ways & BY_REPAIRS)
        repair(node, other_than(node));
    else if (choice == 8 && ways == BY_BOTH)
        lose_changes(node);
    else
        random_write(node);
    return node;
}

static void play_merges(uint64_t seed)
{
    const unsigned ways = 1 + seed % 3;
    choose_block(seed % 2 ? 8 : 20);
    world_begin("filters merge", seed, 3, 0);
    for (int step = 0; step < STEPS; step++) expect_items(random_step(ways));
    (ways == BY_CHANGES ? deliver_all : repair_all)();
    expect_convergence();
    rest(4);
    expect_convergence();
    world_end();
}

static void test_nodes_converge_and_forget_nothing(void **state)
{
    play_seeds(play_merges, 90);
}

static void repair_during_writes(struct node *to, struct node *from, int left)
{
    note("%c repairs from %c over a link", to->name, from->name);
    wire.work = 1 + (unsigned)draw(4);
    for (link_open(to, from); link_is_busy(); link_turn())
        if (hold() == REPAIR_HOLD_STREAMS && !pipe_has(&wire.to_receiver, MESSAGE_SUMMARY, 0) &&
            draw(3) == 0 && left-- > 0)
            random_write(draw(2) ? to : from);
    expect_done();
    link_close();
    learn(&to->known, &from->known);
    expect_items(to);
    char complaint[400];
    expect(crdt_verify(to->crdt, complaint, sizeof complaint), "%c: %s", to->name, complaint);
}

static void play_parts(uint64_t seed)
{
    choose_block(8);
    link_begin("filters are repaired in parts", seed, 3, 0, REPAIR_DIRTY_BYTES);
    world_set_large_cells(seed % 2 ? 2 : 12);
    for (int step = 1; step <= STEPS / 2; step++) {
        struct node *node = random_step(0);
        if (step % 6 == 0) repair_during_writes(node, other_than(node), 10);
    }
    FOR_EACH_PAIR(to, from) repair_during_writes(to, from, 0);
    expect_convergence();
    link_end();
}

static void test_repairs_in_parts_follow_writes(void **state)
{
    play_seeds(play_parts, 40);
}

static void play_files(uint64_t seed)
{
    choose_block(8);
    world_begin("filters are loaded from files", seed, 3, 0);
    world_set_large_cells(seed % 3 ? 2 : 1000);
    world.splits_batches = true;
    keep_files();
    for (int step = 0; step < STEPS; step++) {
        expect_items(random_step(BY_BOTH));
        if (draw(2)) save_some(1 + draw(200));
        if (draw(60) == 0) restart_keeper();
        if (step % 10) continue;
        struct node *reader = start_reader();
        load(reader);
        expect_same_dumps(KEEPER->store, reader->store);
        expect_equal_digests(KEEPER, reader);
    }
    repair_all();
    expect_convergence();
    stop_saving();
    world_end();
}

static void test_snapshots_and_the_wal_load_as_the_node_is(void **state)
{
    play_seeds(play_files, 40);
}

static struct mirror {
    struct image image;
    struct applier applier;
    struct store_node *store;
} mirror;

static void apply_to_mirror(void *context, const struct record *record)
{
    assert_int_equal(record_apply(&mirror.applier, mirror.store->partitions[record->partition], record),
                     APPLY_DONE);
}

static void capture_and_follow(void *context, const struct record *record)
{
    image_follow(&mirror.image, record);
    capture_record(context, record);
}

static void play_records(uint64_t seed)
{
    choose_block(8);
    world_begin("records repeat what merges do", seed, 3, 0);
    for (int step = 0; step < STEPS / 4; step++) random_step(0);
    mirror = (struct mirror){.store = node_new(seed, false)};
    image_begin(&mirror.image, A->partition, apply_to_mirror, NULL);
    A->store->env.record_sink = capture_and_follow;
    for (int step = 0; step < STEPS; step++)
        if (random_step(BY_BOTH) == A && !image_some(&mirror.image, 1))
            expect_same_dumps(A->store, mirror.store);
    while (image_some(&mirror.image, 1)) continue;
    expect_same_dumps(A->store, mirror.store);
    image_end(&mirror.image);
    node_free(mirror.store);
    world_end();
}

static void test_a_snapshot_without_dots_follows_merges(void **state)
{
    play_seeds(play_records, 30);
}

static bool claims_whole(struct node *node, struct slice key)
{
    enum { HAS_ENTRIES = 1, BEHIND = 4 }; /* flags of a key's message */
    struct buffer message = {0};
    crdt_export_key(node->crdt, 0, key, &message);
    const int flags = message.begin[2 + key.len] & (HAS_ENTRIES | BEHIND);
    buffer_free(&message);
    return flags == HAS_ENTRIES;
}

/* Only B and C write, and they never evict. A has all of a filter, or knows that it may not. */
static void play_evictions(uint64_t seed)
{
    choose_block(8);
    world_begin("a cache evicts filters", seed, 3, 1);
    for (int step = 0; step < STEPS; step++) {
        struct node *node = &world.nodes[1 + draw(2)];
        random_write(node);
        if (draw(2)) deliver(other_than(node), node, UINT32_MAX);
        if (draw(10) == 0) evict(A, 0, "u");
        if (draw(10) == 0) repair(A, node);
        if (claims_whole(A, SLICE(TAG "u")) && claims_whole(A, SLICE(TAG "k"))) expect_items(A);
    }
    deliver_all();
    repair_all();
    expect_convergence();
    world_end();
}

static void test_an_evicted_filter_returns_whole(void **state)
{
    play_seeds(play_evictions, 30);
}

/* ---- stories ---- */

static void begin_story(const char *creation)
{
    choose_block(LIMIT_MOST(bloom_block));
    world_begin(creation, 1, 3, 0);
    run(A, "%s", creation);
}

static void test_a_removal_takes_the_generations_that_it_has_seen(void **state)
{
    begin_story("BF.ADD k first");
    deliver(B, A, 1);
    run(A, "DEL k");
    run(B, "BF.ADD k concurrent");
    run(C, "BF.ADD k unseen");
    deliver_all();
    FOR_EACH_MEMBER(node) {
        expect_reply(node, "BF.EXISTS k first", "0");
        expect_reply(node, "BF.EXISTS k concurrent", "0");
        expect_reply(node, "BF.EXISTS k unseen", "1");
    }
    world_end();
}

/* Returns the false-positive rate in percent, after three nodes have each added the given number of items
 * during a split. */
static double rate_after_a_split(int first, int each)
{
    enum { ASKED = 4000 };
    const int end = first + 3 * each;
    int found = 0;
    world.skips_verify = true;
    repair_all();
    for (int i = first; i < end; i++) run(&world.nodes[i % 3], "BF.ADD k %d", i);
    repair_all();
    for (int i = 0; i < end + ASKED; i++) {
        run(B, "BF.EXISTS k %d", i);
        assert_true(i >= end || word_is(answer.words[0], "1"));
        found += i >= end && word_is(answer.words[0], "1");
    }
    return 100.0 * found / ASKED;
}

static const char *const creations[] = {
    "BF.RESERVE k 0.01 1500", "BF.ADD k first",
    "BF.INSERT k CAPACITY 1500 ERROR 0.005 SEED 0123456789abcdefghijklmnopqrstuv ITEMS first"};

static void play_split(uint64_t seed)
{
    begin_story(creations[seed % ARRAY_LEN(creations)]);
    assert_true(rate_after_a_split(0, 1500) < 3.5);
    world_end();
}

static void test_each_writer_adds_at_most_the_error_rate(void **state)
{
    for (size_t i = 0; i < ARRAY_LEN(creations); i++) play_split(i);
}

static void dump_key(void *context, struct entry *entry)
{
    dumped_key_write(entry, DUMPED_VALUE, context);
}

/* The filter is made in one cluster, and A of another imports it. */
static void begin_with_import(const char *creation)
{
    struct derived_job job = {.origin = derived_origin("file", 4)};
    struct buffer dumped = {};
    begin_story(creation);
    for (uint64_t cursor = 0; (cursor = partition_scan(A->partition, 0, cursor, dump_key, &dumped));)
        continue;
    world_end();
    world_begin(creation, 1, 3, 0);
    world.splits_batches = true;
    assert_true(derived_write(A->crdt, &job, buffer_contents(&dumped)));
    node_commit(A);
    buffer_free(&dumped);
}

static void test_writers_do_not_overfill_an_imported_filter(void **state)
{
    for (size_t i = 0; i < ARRAY_LEN(creations); i++) {
        begin_with_import(creations[i]);
        assert_true(rate_after_a_split(0, 1500) < 3.5);
        world_end();
    }
}

static void test_writers_share_the_room_of_an_imported_filter(void **state)
{
    begin_with_import(creations[0]);
    assert_true(rate_after_a_split(0, 500) < 1);
    expect_reply(A, "BF.INFO k FILTERS", "1");
    world_end();
}

static void test_copies_do_not_add_up_error_rates(void **state)
{
    begin_story("BF.RESERVE k 0.01 200");
    double rate = 0;
    for (int round = 0; round < 8; round++) {
        rate = rate_after_a_split(round * 600, 200);
        run(&world.nodes[round % 3], "COPY k c");
        run(&world.nodes[round % 3], "RENAME c k");
    }
    assert_true(rate < 3.5);
    world_end();
}

static void test_an_expired_filter_begins_empty(void **state)
{
    begin_story("BF.ADD k old");
    listen_to(B);
    run(A, "PEXPIRE k 100");
    deliver_all();
    expect_heard(B, "bloom.reserve:k bloom.add:k expire:k");
    align_clocks(200);
    expect_reply(B, "BF.ADD k b", "1");
    expect_reply(C, "BF.ADD k c", "1");
    deliver_all();
    expect_reply(A, "BF.EXISTS k old", "0");
    expect_reply(A, "BF.CARD k", "2");
    expect_reply(A, "TTL k", "-1");
    world_end();
}

static void test_items_that_were_counted_twice_do_not_fill_a_layer(void **state)
{
    begin_story("BF.RESERVE k 0.01 1000 NONSCALING");
    world.skips_verify = true;
    deliver_all();
    int item = 0;
    for (; item < 500; item++)
        FOR_EACH_MEMBER(node) run(node, "BF.ADD k %d", item);
    deliver_all();
    do run(A, "BF.ADD k %d", item++);
    while (!answer.is_error);
    assert_in_range(item, 900, 1000);
    world_end();
}

static void test_a_repair_of_a_large_filter_sends_few_blocks(void **state)
{
    choose_block(LIMIT_MOST(bloom_block));
    link_begin("a large filter is repaired", 1, 2, 0, REPAIR_DIRTY_BYTES);
    run(SOURCE, "BF.RESERVE k 0.01 3000000");
    for (int item = 0; item < 500; item++) run(SOURCE, "BF.ADD k %d", item);
    link_repair(RECEIVER, SOURCE);
    const size_t whole = link_bytes();
    run(SOURCE, "BF.ADD k new");
    link_repair(RECEIVER, SOURCE);
    assert_true(link_bytes() < whole / 10);
    expect_equal_digests(RECEIVER, SOURCE);
    link_end();
}

static void note_side_table(void *context, struct partition *partition, unsigned op, struct slice head,
                            struct slice body)
{
    uint64_t *peak = context;
    const uint64_t bytes = crdt_side_bytes(RECEIVER->crdt) + atomic_load(&RECEIVER->shared->queue_bytes);
    if (bytes > *peak) *peak = bytes;
}

/* Not while the filter is written, and not if the receiver has removed it. */
static void test_repairs_keep_no_blocks_in_the_side_table(void **state)
{
    uint64_t peak = 0;
    choose_block(LIMIT_MOST(bloom_block));
    link_begin("a large filter is copied", 1, 2, 0, REPAIR_DIRTY_BYTES);
    RECEIVER->shared->journal = note_side_table;
    RECEIVER->shared->journal_context = &peak;
    run(SOURCE, "BF.RESERVE k 0.01 3000000");
    int item = 0;
    while (item < 500) run(SOURCE, "BF.ADD k %d", item++);
    for (link_open(RECEIVER, SOURCE); link_is_busy(); link_turn())
        if (!pipe_has(&wire.to_receiver, MESSAGE_SUMMARY, 0)) run(SOURCE, "BF.ADD k %d", item++);
    expect_done();
    expect_equal_digests(RECEIVER, SOURCE);
    assert_true(item > 600 && link_bytes() < 4300000);
    run(RECEIVER, "DEL k");
    link_repair(RECEIVER, SOURCE);
    expect_reply(RECEIVER, "EXISTS k", "0");
    assert_in_range(peak, 1, 500000);
    link_end();
}

static void test_a_command_without_memory_changes_nothing(void **state)
{
    static const char *const commands[] = {"BF.INSERT " TAG "k CAPACITY 1 ITEMS a", "BF.ADD " TAG "k b",
                                           "BF.MADD " TAG "k c d e f g h i j k l",  "COPY " TAG "k " TAG "c",
                                           "BF.RESERVE " TAG "u 0.01 1000",         "BF.ADD " TAG "u a"};
    choose_block(8);
    struct store_node *node = node_new(1, false);
    struct store_node *twin = node_new(1, false);
    struct partition *partition = node->partitions[partition_of_key(SLICE(TAG))];
    char complaint[400];
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
        uint64_t after = 0;
        do {
            slab_inject_failure(&partition->slab, ++after, true);
            node_run(node, parse_line(0, commands[i]));
            read_answer(&node->reply);
            if (!answer.is_error) node_run(twin, parse_line(0, commands[i]));
            expect_same_dumps(node, twin);
            assert_true(partition_verify(partition, complaint, sizeof complaint));
        } while (answer.is_error);
        assert_true(after > 1);
    }
    node_free(node);
    node_free(twin);
}

static unsigned refused, accepted;

static void play_damage(uint64_t seed)
{
    struct translation translation;
    choose_block(8);
    world_begin("a peer's changes are damaged", seed, 2, 0);
    for (int step = 0; step < 20; step++) random_write(A);
    translate_from(B, A, &translation);
    for (size_t i = 0; i < change_count(A); i++) {
        struct slice seen;
        struct slice change = change_at(A, i, &seen);
        uint8_t *byte = (uint8_t *)change.ptr + 15 + draw(change.len - 15); /* behind its dot and key */
        const uint8_t flipped = (uint8_t)(draw(3) ? 0 : 1U << draw(3));
        *byte ^= flipped;
        change = try_localize(&translation, CRDT_CHANGE, change);
        *(change.ptr ? &accepted : &refused) += flipped != 0;
        seen = localize(&translation, CRDT_CONTEXT, seen);
        if (change.ptr) crdt_apply(B->crdt, change, seen);
        free_message(change);
        free_message(seen);
        *byte ^= flipped;
        send_change(B, A, i);
    }
    node_verify(B);
    world_end();
}

static void test_damaged_changes_are_refused_or_harmless(void **state)
{
    play_seeds(play_damage, 60);
    assert_true(refused > 0 && accepted > 0);
}

#ifdef WEFT_MUTANTS
static void test_histories_catch_each_mutant(void **state)
{
    assert_false(seeds_fail(NULL, play_merges, 1, 5));
    assert_true(seeds_fail("bloom_writers_share_layers", play_split, 0, 1));
    assert_true(seeds_fail("bloom_block_replaces", play_merges, 1, 90));
    assert_true(seeds_fail("bloom_count_not_merged", play_merges, 1, 90));
}
#endif

int main(void)
{
    const struct CMUnitTest tests[] = {
        world_test(test_nodes_converge_and_forget_nothing),
        link_test(test_repairs_in_parts_follow_writes),
        cmocka_unit_test_teardown(test_snapshots_and_the_wal_load_as_the_node_is, teardown),
        world_test(test_a_snapshot_without_dots_follows_merges),
        world_test(test_an_evicted_filter_returns_whole),
        world_test(test_a_removal_takes_the_generations_that_it_has_seen),
        world_test(test_each_writer_adds_at_most_the_error_rate),
        world_test(test_writers_do_not_overfill_an_imported_filter),
        world_test(test_writers_share_the_room_of_an_imported_filter),
        world_test(test_copies_do_not_add_up_error_rates),
        world_test(test_an_expired_filter_begins_empty),
        world_test(test_items_that_were_counted_twice_do_not_fill_a_layer),
        link_test(test_a_repair_of_a_large_filter_sends_few_blocks),
        link_test(test_repairs_keep_no_blocks_in_the_side_table),
        world_test(test_a_command_without_memory_changes_nothing),
        world_test(test_damaged_changes_are_refused_or_harmless),
#ifdef WEFT_MUTANTS
        world_test(test_histories_catch_each_mutant),
#endif
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
