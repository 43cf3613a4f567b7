/* The WAL and the snapshots of a cluster member, in random histories. Node A keeps files; the others are its
 * peers. The files are real blocks, and are read by log_replay().
 *
 *  - A snapshot loads as the exact state at its end, whatever happened while it was written.
 *  - With its WAL it loads as the state of now: exactly, or as far as clients can see if A has compacted.
 *  - A node that restarts from its files, any number of times, converges with its peers.
 *  - A reader that is no member shows the same values.
 *  - A reader of a subset of the keys shows the same values for these, and no others.
 *  - Damaged records are refused, or leave a sound partition. */
#include "crdt_files.h"

#include <inttypes.h>

#include "crdt/lattice/vector.h"
#include "store/hidden.h"

#define MEMBERS 3
#define PEER    (&world.nodes[1])

static struct generator generator;
static struct line line;

/* ---- comparing ---- */

static void show_all(struct node *node, struct node *other, struct buffer *out)
{
    struct buffer names = {0};
    size_t count = list_keys(node, other, &names);
    for (size_t i = 0; i < count; i++) {
        const struct key_name *name = (const struct key_name *)names.begin + i;
        text_add(out, "\n  db %d %s: ", name->db, name->bytes);
        show_key(node, name->db, name->bytes, SHOW_ALL, out);
    }
    buffer_free(&names);
}

static void expect_both_show(struct node *one, struct node *other)
{
    struct buffer texts[2] = {0};
    show_all(one, other, &texts[0]);
    show_all(other, one, &texts[1]);
    expect(strcmp(text_of(&texts[0]), text_of(&texts[1])) == 0, "%c shows%s\n%c shows%s", one->name,
           text_of(&texts[0]), other->name, text_of(&texts[1]));
    buffer_free(&texts[0]);
    buffer_free(&texts[1]);
}

static void expect_same_values(struct node *other)
{
    expect_both_show(KEEPER, other);
}

static uint64_t digest_next_vector(const struct node *node, struct reader *reader)
{
    return vector_digest(&node->shared->origins, read_string(reader));
}

static void describe_summary(struct node *node, struct buffer *out)
{
    struct buffer message = {0};
    crdt_export_summary(node->crdt, &message);
    buffer_truncate(&message, summary_len_before_floor(slice_of(&message)));
    struct reader reader = reader_of(slice_of(&message));
    for (int i = 0; i < 2; i++) text_add(out, " %" PRIx64, digest_next_vector(node, &reader));
    read_string(&reader); /* what has left the queue, which a replay cuts later */
    text_add_bytes(out, read_rest(&reader));
    buffer_free(&message);
}

/* What digests leave out: the summary, and the flags of each key's note. */
static void describe_notes(struct node *node, struct node *lister, struct buffer *out)
{
    struct buffer names = {0};
    struct buffer message = {0};
    describe_summary(node, out);
    for (size_t i = 0, count = list_keys(KEEPER, lister, &names); i < count; i++, buffer_clear(&message)) {
        const struct key_name *name = (const struct key_name *)names.begin + i;
        crdt_export_key(node->crdt, name->db, (struct slice){name->bytes, name->len}, &message);
        text_add(out, " %s:%d:%zu", name->bytes, message.begin[2 + name->len], buffer_len(&message));
    }
    buffer_free(&names);
    buffer_free(&message);
}

static void expect_same_state(struct node *reader)
{
    expect_same_values(reader);
    expect_equal_digests(KEEPER, reader);
    expect(crdt_has_missing(reader->crdt) || !crdt_has_missing(KEEPER->crdt),
           "D forgets that keys are missing");
}

static void expect_exact_copy(struct node *reader)
{
    struct buffer texts[2] = {0};
    expect_same_state(reader);
    describe_notes(KEEPER, reader, &texts[0]);
    describe_notes(reader, reader, &texts[1]);
    expect(strcmp(text_of(&texts[0]), text_of(&texts[1])) == 0, "A has\n%s\nand its files\n%s",
           text_of(&texts[0]), text_of(&texts[1]));
    buffer_free(&texts[0]);
    buffer_free(&texts[1]);
}

static struct node *load_reader(void)
{
    struct node *reader = start_reader();
    note("D loads the files");
    load(reader);
    return reader;
}

/* ---- random histories ---- */

static void begin(const char *title, uint64_t seed, unsigned caches)
{
    world_begin(title, seed, MEMBERS, caches);
    world.splits_batches = true;
    if (caches) world_set_queue_limit(0); /* a replay that overflows at other moments keeps fewer keys */
    generator = (struct generator){.prng = &world.prng,
                                   .keys = 1 + (unsigned)draw(3),
                                   .many = draw(8) ? 10 : 200,
                                   .value_max = 400,
                                   .streams = true,
                                   .documents = seed >= DOCUMENT_SEEDS};
    keep_files();
}

static void end(void)
{
    stop_saving();
    world_end();
}

static void random_command(struct node *node)
{
    const unsigned n = (unsigned)draw(30);
    switch (draw(60)) {
    case 0: run(node, draw(2) ? "FLUSHALL" : "FLUSHDB"); return;
    case 1 ... 2: run(node, "PFADD P0 %u", n); return;
    case 3 ... 12: run(node, "SET f%u %u", n, n); return;
    default: break;
    }
    generator.now_ms = now_of(node);
    random_line(&generator, &line, true);
    run_noted(node, &line, line_text(&line));
}

static void random_eviction(struct node *node)
{
    char name[30];
    (void)snprintf(name, sizeof name, "%c%u", "fSLTZHX"[draw(7)], (unsigned)draw(2) * 2);
    if (node->is_cache) evict(node, 0, name);
}

static void random_step(bool compacts)
{
    int64_t passed_ms = (int64_t[]){0, 0, 10, 150}[draw(4)];
    FOR_EACH_MEMBER(each) advance_clock(each, now_of(each) + passed_ms);
    uint64_t index = draw(2) ? 0 : draw(MEMBERS);
    struct node *node = &world.nodes[index];
    struct node *other = &world.nodes[(index + 1 + draw(MEMBERS - 1)) % MEMBERS];
    switch (draw(compacts ? 48 : 36)) {
    case 0 ... 15: random_command(node); break;
    case 16 ... 19: random_command(other); break;
    case 20 ... 27: deliver(node, other, draw(2) ? 2 : UINT32_MAX); break;
    case 28 ... 33: random_eviction(node); break;
    case 34 ... 35: repair(node, other); break;
    case 36 ... 43: report(node, other); break;
    default: compact(node, 0); break;
    }
}

static void expect_convergence(void)
{
    deliver_all();
    repair_all();
    rest(4);
    repair_all();
    for (int i = 1; i < MEMBERS; i++) {
        expect_same_values(&world.nodes[i]);
        expect_equal_digests(KEEPER, &world.nodes[i]);
    }
}

static void play_files(uint64_t seed, bool shares)
{
    const bool compacts = seed % 2;
    const unsigned caches = shares ? 7 : seed / 2 % 2 ? seed / 4 % 8 : 0;
    begin("files load as the node was", seed, caches);
    if (shares) world_share_evictions();
    if (world.large_cells) build_large_keys(KEEPER);
    for (int step = 0; step < 150; step++) {
        random_step(compacts);
        if ((files.is_saving ? draw(2) : !draw(25)) && save_some(1 + draw(300)))
            expect_exact_copy(load_reader());
        if (draw(30) == 0) (compacts ? expect_same_values : expect_same_state)(load_reader());
        if (draw(60) == 0) restart_keeper();
    }
    restart_keeper();
    if (!caches) expect_convergence();
    end();
}

static void play_history(uint64_t seed)
{
    play_files(seed, false);
}

static void play_shared_history(uint64_t seed)
{
    play_files(seed, true);
}

static void test_files_load_with_shared_eviction(void **state)
{
    play_seeds_of_all_types(play_shared_history, 100);
    play_shared_history(996); /* a repair follows the node's own FLUSHALL */
}

static void test_files_load_as_the_node_was(void **state)
{
    play_seeds_of_all_types(play_history, 200);
    const unsigned of_wal = 1U << DOTTED_COMPACTION | 1U << DOTTED_DROP | 1U << DOTTED_REPAIR_PART;
    const unsigned of_home = 1U << DOTTED_HOME_ENTRY | 1U << DOTTED_HOME_RECORDS | 1U << DOTTED_HOME_CLEAR;
    if (!getenv("SEED")) assert_int_equal(ops_seen | of_wal, ((1U << DOTTED_OP_COUNT) - 2) & ~of_home);
}

static void expect_subset(struct node *reader)
{
    struct buffer names = {0};
    for (size_t i = 0, count = list_keys(KEEPER, reader, &names); i < count; i++) {
        const struct key_name *name = (const struct key_name *)names.begin + i;
        const bool is_loaded = key_subset_has(subset, (struct slice){name->bytes, name->len});
        struct buffer texts[2] = {0};
        show_key(KEEPER, name->db, is_loaded ? name->bytes : "absent", SHOW_ALL, &texts[0]);
        show_key(reader, name->db, name->bytes, SHOW_ALL, &texts[1]);
        expect(strcmp(text_of(&texts[0]), text_of(&texts[1])) == 0, "%s should be %s, and is %s", name->bytes,
               text_of(&texts[0]), text_of(&texts[1]));
        buffer_free(&texts[0]);
        buffer_free(&texts[1]);
    }
    buffer_free(&names);
}

static void expect_subsets(void)
{
    for (subset.count = 3; subset.index < subset.count; subset.index++) expect_subset(load_reader());
    subset = (struct key_subset){0};
}

static void play_subsets(uint64_t seed)
{
    begin("files load in subsets", seed, seed / 2 % 2 ? seed / 4 % 8 : 0);
    if (world.large_cells) build_large_keys(KEEPER);
    for (int step = 1; step <= 150; step++) {
        random_step(seed % 2);
        if (files.is_saving ? draw(2) : !draw(25)) save_some(1 + draw(300));
        if (step % 50 == 0) expect_subsets();
    }
    end();
}

static void test_files_load_in_subsets(void **state)
{
    play_seeds_of_all_types(play_subsets, 100);
}

/* Peers that never evict must not lose a key because A has evicted it, or had no memory for it, and has then
 * restarted: a witness that has all changes and no contact with A's state has what they have. */
static void play_shortage(uint64_t seed)
{
    begin("evictions survive a restart", seed, seed % 2);
    struct node *witness = &world.nodes[2];
    struct slab *slab = &KEEPER->partition->slab;
    for (int step = 0; step < 60; step++) {
        random_command(PEER);
        world.skips_verify = true;
        if (draw(4) == 0) slab_inject_failure(slab, 1 + draw(4), draw(2));
        if (draw(10) == 0) repair(KEEPER, PEER);
        if (draw(2)) deliver(KEEPER, PEER, UINT32_MAX);
        slab_inject_failure(slab, 0, false);
        world.skips_verify = false;
        random_eviction(KEEPER);
        if (draw(8) == 0) save_some(1 + draw(1000));
        if (draw(10) == 0) expect_same_state(load_reader());
    }
    restart_keeper();
    deliver(witness, PEER, UINT32_MAX);
    repair(PEER, KEEPER);
    expect_both_show(PEER, witness);
    end();
}

static void test_evictions_survive_a_restart(void **state)
{
    play_seeds_of_all_types(play_shortage, 100);
}

static bool has_key(struct node *node, const char *key)
{
    run(node, "EXISTS %s", key);
    return word_is(answer.words[0], "1");
}

/* What the server does after a write to `k` that has changed nothing. */
static void miss_k(struct node *node)
{
    struct key key = {.name = SLICE(TAG "k")};
    struct entry entry;
    key.hash = key_hash(&node->store->env, key.name);
    assert_false(entry_find(&entry, node->partition, &key));
    mutate_key_miss(&entry);
    assert_int_equal(node_commit(node), atomic_load(&node->shared->all_members_evict));
}

/* A is cut off, takes something from `k`, evicts that and `used`, and restarts. */
static void play_restart_in_split(const char *const story[2], bool saves, bool evicts_first)
{
    begin("a cache restarts during a split", 1, 7);
    world_share_evictions();
    run(PEER, "%s", story[0]);
    run(PEER, "HSET used f 1");
    run(PEER, "EXPIRE used 1000");
    deliver_all();
    rest(4);
    node_lose_contact(KEEPER, PEER);
    if (evicts_first) evict(KEEPER, 0, "k");
    run(KEEPER, "%s", story[1]);
    if (evicts_first) miss_k(KEEPER);
    run(KEEPER, "SET other 1");
    if (!evicts_first) evict(KEEPER, 0, "k");
    evict(KEEPER, 0, "used");
    lose_changes(KEEPER);
    for (int i = 0; i < 2; i++) {
        if (saves) save();
        restart_keeper();
        node_lose_contact(KEEPER, PEER);
    }
    repair(KEEPER, PEER);
    expect(has_key(KEEPER, "used"), "a key without removals does not come back");
    expect(!has_key(KEEPER, "k"), "%s is undone", story[1]);
    end();
}

static void test_a_restart_in_a_split_tells_removals_from_evictions(void **state)
{
    static const char *const stories[][2] = {{"HSET k a 1 b 2", "HDEL k a"},
                                             {"HINCRBY k a 1", "HDEL k a"},
                                             {"SADD k a b", "SREM k a"},
                                             {"ZADD k 1 a 2 b", "ZPOPMIN k"},
                                             {"RPUSH k a b", "LPOP k"},
                                             {"RPUSH k a b c", "LREM k 1 b"},
                                             {"RPUSH k a b c", "LTRIM k 0 0"},
                                             {"XADD k 1-0 f v", "XDEL k 1"},
                                             {"SET k v", "GETDEL k"},
                                             {"SET k v", "EXPIRE k 100"},
                                             {"HSET k a 1", "HEXPIRE k 100 FIELDS 1 a"}};
    for (size_t i = 0; i < ARRAY_LEN(stories); i++)
        for (unsigned way = 0; way < 4; way++) play_restart_in_split(stories[i], way & 1, way & 2);
}

static void test_a_miss_without_a_dot_survives_a_restart(void **state)
{
    begin("a miss on a cache that does not know its peers", 1, 7);
    world_share_evictions();
    run(PEER, "HSET k a 1 b 2");
    deliver_all();
    rest(4);
    node_lose_contact(KEEPER, PEER);
    atomic_store(&KEEPER->shared->all_members_evict, false);
    evict(KEEPER, 0, "k");
    miss_k(KEEPER);
    run(KEEPER, "SET other 1");
    lose_changes(KEEPER);
    restart_keeper();
    node_lose_contact(KEEPER, PEER);
    repair(KEEPER, PEER);
    assert_false(has_key(KEEPER, "k"));
    end();
}

static void play_handover(uint64_t seed)
{
    struct buffer seen = {0};
    begin("a partition is dropped and taken again", seed, 0);
    for (int step = 0; step < 60; step++) random_step(false);
    expect_convergence();
    if (seed % 2) save();
    assert_true(crdt_drop(KEEPER->crdt));
    KEEPER->known = (struct knowledge){0};
    if (seed / 2 % 2) restart_keeper();
    crdt_export_seen(KEEPER->crdt, &seen);
    assert_int_equal(buffer_len(&seen) + partition_count_hint(KEEPER->partition, false) +
                         crdt_side_records(KEEPER->crdt),
                     0);
    expect_exact_copy(load_reader());
    repair(PEER, KEEPER);
    expect_both_show(PEER, &world.nodes[2]); /* a drop is no removal */
    repair(KEEPER, PEER);
    for (int step = 0; step < 60; step++) random_step(false);
    expect_same_state(load_reader());
    expect_convergence();
    end();
}

static void test_a_dropped_partition_is_as_if_it_had_never_been_held(void **state)
{
    play_seeds_of_all_types(play_handover, 60);
}

static void test_a_partition_is_not_dropped_under_a_snapshot(void **state)
{
    begin("a drop under a snapshot", 1, 0);
    run(KEEPER, "MSET a 1 b 2 c 3");
    assert_false(save_some(1));
    assert_false(crdt_drop(KEEPER->crdt));
    assert_int_equal(partition_count_hint(KEEPER->partition, false), 3);
    end();
}

static void play_leaving(uint64_t seed)
{
    begin("a node alone reads a member's files", seed, seed % 2);
    for (int step = 0; step < 100; step++) {
        random_step(false);
        if (step == 50) save();
    }
    struct node *member = load_reader();
    struct node *alone = world_start_node(READER + 1, false, now_of(KEEPER));
    node_stop(alone);
    load(alone);
    char complaint[400];
    for (uint8_t db = 0; db < DATABASES; db++)
        assert_int_equal(partition_keys(alone->partition, db), partition_keys(member->partition, db));
    expect(partition_verify(alone->partition, complaint, sizeof complaint), "%s", complaint);
    for (int step = 0; step < 100; step++) { /* the metadata is in nobody's way */
        random_line(&generator, &line, true);
        tag_keys(&line);
        node_run(alone->store, &line);
    }
    expect(partition_verify(alone->partition, complaint, sizeof complaint), "%s", complaint);
    end();
}

static void test_a_node_alone_reads_the_files(void **state)
{
    play_seeds_of_all_types(play_leaving, 40);
}

/* ---- stories ---- */

static void test_a_repair_without_its_end_is_dropped(void **state)
{
    begin("a repair without its end", 1, 0);
    run(KEEPER, "SET mine 1");
    run(PEER, "SET theirs 2");
    repair(KEEPER, PEER);
    struct dotted_record record = {0};
    size_t last = 0;
    for (size_t at = 0; at < buffer_len(&files.wal);) {
        last = at;
        at += dotted_decode((const uint8_t *)files.wal.begin + at, buffer_len(&files.wal) - at, &record);
    }
    assert_int_equal(record.op, DOTTED_REPAIR_END);
    buffer_truncate(&files.wal, last);
    for (int round = 0; round < 2; round++) { /* the second time the WAL goes on behind the cut */
        restart_keeper();
        run(KEEPER, "MGET mine theirs");
        assert_true(word_number(answer.words[0]) == 1 + round && word_is(answer.words[1], "nil"));
        run(KEEPER, "INCR mine");
    }
    repair(KEEPER, PEER);
    restart_keeper();
    run(KEEPER, "GET theirs");
    assert_true(word_is(answer.words[0], "2"));
    end();
}

static void compact_without_peers(void)
{
    for (int round = 0; round < 3; round++) compact(KEEPER, member_bits());
}

static void expect_before_and_after_restart(const char *value)
{
    for (int round = 0; round < 2; round++) {
        run(KEEPER, "GET k");
        assert_true(word_is(answer.words[0], value));
        restart_keeper();
    }
}

static void test_a_deletion_beats_a_late_write_before_and_after_a_restart(void **state)
{
    for (int counts = 0; counts < 2; counts++) {
        begin("a DEL after compaction", 1, 0);
        run(PEER, "SET k 10");
        advance_clock(KEEPER, now_of(PEER) + 10);
        run(KEEPER, "DEL k");
        if (counts) run(KEEPER, "INCR k");
        compact_without_peers();
        deliver(KEEPER, PEER, UINT32_MAX);
        expect_before_and_after_restart(counts ? "1" : "nil");
        end();
    }
}

/* B has dropped the tombstone early and shows the write. A has waited, and has dropped both. */
static void test_a_compacted_write_stays_away_after_a_repair_and_a_restart(void **state)
{
    begin("a repair with a compacted write", 1, 0);
    run(&world.nodes[2], "SET k 10");
    advance_clock(PEER, now_of(PEER) + 10);
    run(PEER, "DEL k");
    for (int round = 0; round < 3; round++) compact(PEER, member_bits());
    deliver_all();
    for (int round = 0; round < 3; round++) {
        report(KEEPER, PEER);
        report(KEEPER, &world.nodes[2]);
        compact(KEEPER, 0);
    }
    repair(KEEPER, PEER);
    expect_before_and_after_restart("nil");
    end();
}

static void test_a_key_that_was_freed_early_stays_away_after_a_restart(void **state)
{
    begin("a key that was freed early", 1, 0);
    run(KEEPER, "SET k 1 PX 100");
    deliver(PEER, KEEPER, UINT32_MAX);
    run(PEER, "PERSIST k");
    advance_clock(KEEPER, now_of(KEEPER) + 1000);
    compact_without_peers();
    deliver(KEEPER, PEER, UINT32_MAX);
    expect_before_and_after_restart("nil");
    end();
}

/* A's files must not differ from its memory in what they make of its peers' late changes. */
static void play_isolation(uint64_t seed)
{
    static const char *const commands[] = {"SET k%u 5",    "DEL k%u",          "INCR k%u",
                                           "APPEND k%u 1", "SET k%u 7 PX 200", "PEXPIRE k%u 300",
                                           "PERSIST k%u"};
    begin("compaction without members", seed, 0);
    for (int step = 0; step < 100; step++) {
        FOR_EACH_MEMBER(each) advance_clock(each, now_of(each) + 20);
        struct node *other = &world.nodes[1 + draw(MEMBERS - 1)];
        run(draw(2) ? KEEPER : other, commands[draw(ARRAY_LEN(commands))], (unsigned)draw(3));
        if (draw(4) == 0) compact(seed % 2 ? KEEPER : other, member_bits());
        if (draw(4) == 0) compact(KEEPER, 0);
        if (draw(2) == 0) report(KEEPER, other);
        if (draw(6) == 0) deliver(&world.nodes[3 - (other - world.nodes)], other, UINT32_MAX);
        if (draw(6) == 0) deliver(other, KEEPER, UINT32_MAX);
        if (draw(8) == 0) deliver(KEEPER, other, UINT32_MAX);
        if (draw(20) == 0) repair(KEEPER, other);
        if (draw(10) == 0) expect_same_values(load_reader());
        if (draw(40) == 0) restart_keeper();
    }
    expect_convergence();
    end();
}

static void test_compaction_without_members_survives_a_restart(void **state)
{
    play_seeds_of_all_types(play_isolation, 100);
    if (!getenv("SEED")) assert_true(ops_seen >> DOTTED_COMPACTION & 1);
}

static void test_a_node_alone_frees_expired_keys_that_came_by_repair(void **state)
{
    begin("expired in a repair", 1, 0);
    run(PEER, "SADD s 1");
    run(PEER, "PEXPIRE s 100");
    repair(KEEPER, PEER);
    struct node *alone = world_start_node(READER, false, START_MS + 1000);
    node_stop(alone);
    load(alone);
    while (partition_expire(alone->partition, 100)) continue;
    assert_int_equal(table_count(&alone->partition->first.table), 0);
    end();
}

/* ---- passes of compaction ---- */

static void churn(unsigned round)
{
    for (unsigned i = 0; i < 20; i++) {
        const unsigned n = round * 100 + i;
        char name[30];
        run(i % 2 ? KEEPER : PEER, "SET deleted%u 1", n);
        run(i % 2 ? KEEPER : PEER, "DEL deleted%u", n);
        run(PEER, "SET expired%u 1 PX 100", n);
        run(KEEPER, "SET evicted%u 1", n);
        (void)snprintf(name, sizeof name, "evicted%u", n);
        evict(KEEPER, 0, name);
    }
    deliver_all();
}

/* The reader starts a day later, so its timing wheel is far ahead of the WAL. */
static void test_a_replay_keeps_only_what_its_last_passes_could_not_free(void **state)
{
    begin("a replay compacts", 1, 1);
    for (unsigned round = 0; round < 20; round++) {
        churn(round);
        if (round == 0) save();
        rest(1);
    }
    churn(20);
    struct node *reader = world_start_node(READER, true, now_of(KEEPER) + 86400000);
    load(reader);
    assert_in_range(unsettled_keys(reader), 1, 4 * 60);
    assert_in_range(table_count(&reader->partition->first.table), 0, 20);
    end();
}

/* As in a server, nothing expires by the reader's own clock while it loads. */
static struct node *load_a_day_later(void)
{
    struct node *reader = world_start_node(READER, false, now_of(KEEPER) + 86400000);
    reader->store->env.floor_ms = INT64_MIN;
    load(reader);
    return reader;
}

static void test_a_replay_frees_expired_fields(void **state)
{
    begin("a replay frees fields", 1, 0);
    run(KEEPER, "HSET h stays 1");
    for (unsigned n = 0; n < 200; n++) {
        run(KEEPER, "HSET h f%u %0900d", n, 0);
        run(KEEPER, "HPEXPIRE h 100 FIELDS 1 f%u", n);
        deliver_all();
        if (n % 10 == 9) rest(1);
    }
    struct node *reader = load_a_day_later();
    assert_in_range(partition_memory(reader->partition) + crdt_side_bytes(reader->crdt), 1, 50000);
    end();
}

#define THIRD_BIT (UINT64_C(1) << world.nodes[2].id)

static void rest_without_third(uint64_t silent)
{
    deliver(KEEPER, PEER, UINT32_MAX);
    deliver(PEER, KEEPER, UINT32_MAX);
    align_clocks(200);
    report(KEEPER, PEER);
    compact(KEEPER, silent);
}

static void test_a_replay_frees_what_expired_while_a_member_was_away(void **state)
{
    begin("a member is away", 1, 0);
    run(PEER, "SET renewed 1 PX 500");
    deliver_all();
    rest(1);
    crdt_set_away(KEEPER->crdt, THIRD_BIT);
    run(&world.nodes[2], "PERSIST renewed");
    align_clocks(2000);
    for (unsigned n = 0; n < 200; n++) {
        run(n % 2 ? KEEPER : PEER, "SET expired%u 1 PX 100", n);
        if (n % 10 == 9) rest_without_third(0);
    }
    assert_in_range(table_count(&load_a_day_later()->partition->first.table), 1, 20);
    deliver(&world.nodes[2], KEEPER, UINT32_MAX);
    restart_keeper();
    expect_convergence();
    assert_string_equal(shown(KEEPER, "renewed", SHOW_ALL), "1");
    end();
}

static void test_a_replay_of_a_cache_compacts_without_a_silent_member(void **state)
{
    begin("a member is silent", 1, 1);
    rest(1);
    crdt_set_away(KEEPER->crdt, THIRD_BIT);
    for (unsigned n = 0; n < 200; n++) {
        char name[30];
        run(n % 2 ? KEEPER : PEER, "SET deleted%u 1", n);
        run(n % 2 ? KEEPER : PEER, "INCR deleted%u", n);
        run(n % 2 ? KEEPER : PEER, "DEL deleted%u", n);
        run(KEEPER, "SET evicted%u 1", n);
        (void)snprintf(name, sizeof name, "evicted%u", n);
        evict(KEEPER, 0, name);
        if (n % 10 == 9) rest_without_third(THIRD_BIT);
    }
    assert_in_range(crdt_side_records(load_a_day_later()->crdt), 0, 80);
    end();
}

static void test_a_replay_frees_the_expired_keys_that_made_room(void **state)
{
    begin("a placeholder is replayed", 1, 0);
    run(PEER, "SET renewed 1 PX 500");
    deliver_all();
    rest(1);
    crdt_set_away(KEEPER->crdt, THIRD_BIT);
    run(&world.nodes[2], "PERSIST renewed");
    for (int round = 0; round < 3; round++) rest_without_third(0);
    assert_true(partition_evict_hidden(KEEPER->partition));
    node_commit_nothing(KEEPER, "freeing an expired key");
    assert_int_equal(table_count(&load_a_day_later()->partition->first.table), 0);
    restart_keeper();
    expect_convergence();
    assert_string_equal(shown(KEEPER, "renewed", SHOW_ALL), "1");
    expect_same_values(load_reader());
    end();
}

static void test_a_replay_keeps_what_a_member_has_not_seen(void **state)
{
    struct node *late = &world.nodes[2];
    begin("a replay waits for all members", 1, 0);
    run(PEER, "SET renewed 1 PX 500");
    deliver_all();
    rest(1);
    advance_clock(KEEPER, now_of(KEEPER) + 1000);
    run(KEEPER, "SET deleted new");
    run(KEEPER, "DEL deleted");
    for (int round = 0; round < 5; round++) {
        FOR_EACH_MEMBER(node) advance_clock(node, now_of(node) + 10);
        run(KEEPER, "SET filler %0500d", round);
        report(KEEPER, PEER);
        report(KEEPER, late);
        compact(KEEPER, 0);
    }
    run(late, "SET deleted old");
    run(late, "PERSIST renewed");
    deliver(KEEPER, late, UINT32_MAX);
    expect_same_values(load_reader());
    restart_keeper();
    expect_convergence();
    assert_string_equal(shown(KEEPER, "deleted", SHOW_ALL), shown(KEEPER, "nothing", SHOW_ALL));
    assert_string_equal(shown(KEEPER, "renewed", SHOW_ALL), "1");
    end();
}

/* ---- late changes of a member that compaction has not waited for ---- */

#define THIRD (&world.nodes[2])

/* In a server, the timing wheel and the passes of compaction run independently. */
static void turn_wheel(void)
{
    note("A turns its timing wheel");
    assert_true(crdt_reserve(KEEPER->crdt));
    while (partition_expire(KEEPER->partition, 100)) node_commit_nothing(KEEPER, "expiry");
    node_commit_nothing(KEEPER, "expiry");
}

static bool compact_some(unsigned work)
{
    note("A compacts some keys");
    const bool has_more = crdt_compact(KEEPER->crdt, work);
    node_commit_nothing(KEEPER, "compaction");
    return has_more;
}

enum absence { AWAY, SILENT, FORGOTTEN, ABSENCES };

static void lose_third(enum absence absence)
{
    note("C is %s", (const char *[]){"away", "silent", "forgotten"}[absence]);
    crdt_set_away(KEEPER->crdt, THIRD_BIT);
    crdt_set_members(KEEPER->crdt, absence == FORGOTTEN ? member_bits() & ~THIRD_BIT : member_bits(),
                     absence == SILENT ? THIRD_BIT : 0);
}

/* A loses contact with C, which still gets the commands of `story` and answers with `late`. A then makes a
 * pass after the TTL has ended. `frees`: its timing wheel comes to the key first. */
static void play_late_change(enum absence absence, bool is_cache, bool frees, const char *const *story,
                             const char *late)
{
    begin("a late change", 1, is_cache);
    run(KEEPER, "SET evicted 1");
    deliver_all();
    rest(1);
    if (is_cache) evict(KEEPER, 0, "evicted");
    lose_third(absence);
    align_clocks(2000);
    for (; *story; story++) run(KEEPER, "%s", *story);
    deliver_all();
    run(THIRD, "%s", late);
    align_clocks(1000);
    run(KEEPER, "SET filler %02000d", 0);
    report(KEEPER, PEER);
    if (frees) turn_wheel();
    while (compact_some(1000)) continue;
    deliver(KEEPER, THIRD, UINT32_MAX);
    expect_same_values(load_reader());
    end();
}

static void play_late_changes(const char *const *story, const char *late)
{
    for (unsigned i = 0; i < 4 * ABSENCES; i++) play_late_change(i / 4, i & 2, i & 1, story, late);
}

static void test_a_late_renewal_of_a_key_ends_the_same_in_a_replay(void **state)
{
    const char *const string[] = {"SET k 1 PX 500", NULL};
    const char *const set[] = {"SADD k 1 2", "PEXPIRE k 500", NULL};
    play_late_changes(string, "PERSIST k");
    play_late_changes(set, "PEXPIRE k 100000");
}

static void test_a_late_renewal_of_a_field_ends_the_same_in_a_replay(void **state)
{
    const char *const hash[] = {"HSET k stays 1 f 1", "HPEXPIRE k 500 FIELDS 1 f", NULL};
    play_late_changes(hash, "HPERSIST k FIELDS 1 f");
}

/* C gets A's changes, but its own are held back for many steps. */
static void play_absence(uint64_t seed)
{
    static const char *const commands[] = {"SET s%u 5",
                                           "SET s%u 7 PX 200",
                                           "DEL s%u",
                                           "INCR s%u",
                                           "APPEND s%u 1",
                                           "PEXPIRE s%u 300",
                                           "PERSIST s%u",
                                           "SETRANGE long%u 1500 x",
                                           "APPEND long%u y",
                                           "SETRANGE long%u 1501 z",
                                           "HSET h%u a 1 b 2 c 3",
                                           "HINCRBY h%u a 1",
                                           "HDEL h%u a",
                                           "HPEXPIRE h%u 200 FIELDS 2 a b",
                                           "HPERSIST h%u FIELDS 1 a",
                                           "PEXPIRE h%u 300",
                                           "PERSIST h%u",
                                           "DEL h%u",
                                           "SADD e%u 1",
                                           "SREM e%u 1",
                                           "PEXPIRE e%u 300"};
    const bool is_cache = seed / 2 % 2;
    begin("a member is absent", seed, is_cache);
    run(KEEPER, "SET evicted 1");
    if (is_cache) evict(KEEPER, 0, "evicted");
    lose_third(seed % 2 ? SILENT : AWAY);
    align_clocks(2000);
    for (int step = 0; step < 200; step++) {
        align_clocks(30);
        run(draw(3) ? KEEPER : THIRD, commands[draw(ARRAY_LEN(commands))], (unsigned)draw(2));
        if (draw(60) == 0) run(KEEPER, "FLUSHDB");
        if (draw(3) == 0) turn_wheel();
        if (draw(2) == 0) compact_some(draw(2) ? 1000 : 1);
        if (draw(2) == 0) deliver(PEER, KEEPER, UINT32_MAX);
        if (draw(2) == 0) report(KEEPER, PEER);
        if (draw(6) == 0) deliver(THIRD, KEEPER, UINT32_MAX);
        if (draw(20)) continue;
        deliver(KEEPER, THIRD, UINT32_MAX);
        deliver(PEER, THIRD, UINT32_MAX);
        expect_same_values(load_reader());
    }
    expect_subsets();
    end();
}

static void test_late_changes_of_all_kinds_end_the_same_in_a_replay(void **state)
{
    play_seeds_of_all_types(play_absence, 100);
}

static void test_starts_that_wrote_nothing_use_no_alias(void **state)
{
    begin("idle starts", 1, 0);
    run(PEER, "SET k 1");
    deliver(KEEPER, PEER, 1);
    for (int start = 0; start < 20; start++) {
        restart_keeper();
        repair(KEEPER, PEER); /* declares this start in the WAL */
        if (start % 5 == 4) save();
    }
    struct node *reader = start_reader();
    const uint32_t before = origins_last_alias(&reader->shared->origins);
    load(reader);
    assert_int_equal(origins_last_alias(&reader->shared->origins), before + 1);
    end();
}

static void test_plain_and_dotted_records_do_not_mix(void **state)
{
    uint8_t plain[100];
    const int64_t never = INT64_MIN;
    const uint64_t no_sequence = 0;
    begin("mixed records", 1, 0);
    run(KEEPER, "SET k 1");
    const struct record record = {.op = RECORD_STRING_SET,
                                  .partition = KEEPER->partition->id,
                                  .sequence = 1,
                                  .key = SLICE(TAG "k"),
                                  .args = {SLICE("v"), record_int(&never)},
                                  .args_count = 2};
    const struct slice plain_wal = {(const char *)plain, record_encode(&record, plain)};
    assert_int_equal(try_load(start_reader(), slice_of(&files.snapshot), plain_wal), -1);
    assert_non_null(strstr(refusal, "mixes"));
    const struct slice plain_snapshot = {(const char *)&no_sequence, sizeof no_sequence};
    assert_int_equal(try_load(start_reader(), plain_snapshot, slice_of(&files.wal)), -1);
    assert_non_null(strstr(refusal, "mixes"));
    end();
}

/* ---- damage behind a valid checksum ---- */

static unsigned refused;

static void play_damage(uint64_t seed)
{
    begin("damaged records", seed, seed % 8);
    for (int step = 0; step < 40; step++) {
        random_step(true);
        if (step == 25) {
            save();
            buffer_clear(&files.wal);
        }
    }
    for (int round = 0; round < 40; round++) {
        struct buffer *file = draw(2) && buffer_len(&files.wal) ? &files.wal : &files.snapshot;
        char *byte = file->begin + draw(buffer_len(file));
        const char intact = *byte;
        char complaint[400];
        *byte = (char)(draw(2) ? intact ^ 1 << draw(8) : (int)draw(256));
        note("byte %td becomes %d", byte - file->begin, *byte);
        struct node *reader = start_reader();
        crdt_watch(reader->crdt, NULL, NULL); /* the world's takes short keys only */
        refused += try_load(reader, slice_of(&files.snapshot), slice_of(&files.wal)) < 0;
        expect(partition_verify(reader->partition, complaint, sizeof complaint), "%s", complaint);
        *byte = intact;
    }
    end();
}

static void test_damaged_records_do_no_harm(void **state)
{
    play_seeds_of_all_types(play_damage, 60);
    assert_true(refused > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(test_files_load_as_the_node_was, teardown),
        cmocka_unit_test_teardown(test_files_load_with_shared_eviction, teardown),
        cmocka_unit_test_teardown(test_a_deletion_beats_a_late_write_before_and_after_a_restart, teardown),
        cmocka_unit_test_teardown(test_a_compacted_write_stays_away_after_a_repair_and_a_restart, teardown),
        cmocka_unit_test_teardown(test_a_key_that_was_freed_early_stays_away_after_a_restart, teardown),
        cmocka_unit_test_teardown(test_compaction_without_members_survives_a_restart, teardown),
        cmocka_unit_test_teardown(test_files_load_in_subsets, teardown),
        cmocka_unit_test_teardown(test_evictions_survive_a_restart, teardown),
        cmocka_unit_test_teardown(test_a_restart_in_a_split_tells_removals_from_evictions, teardown),
        cmocka_unit_test_teardown(test_a_miss_without_a_dot_survives_a_restart, teardown),
        cmocka_unit_test_teardown(test_a_dropped_partition_is_as_if_it_had_never_been_held, teardown),
        cmocka_unit_test_teardown(test_a_partition_is_not_dropped_under_a_snapshot, teardown),
        cmocka_unit_test_teardown(test_a_node_alone_reads_the_files, teardown),
        cmocka_unit_test_teardown(test_a_repair_without_its_end_is_dropped, teardown),
        cmocka_unit_test_teardown(test_a_node_alone_frees_expired_keys_that_came_by_repair, teardown),
        cmocka_unit_test_teardown(test_a_replay_keeps_only_what_its_last_passes_could_not_free, teardown),
        cmocka_unit_test_teardown(test_a_replay_frees_expired_fields, teardown),
        cmocka_unit_test_teardown(test_a_replay_frees_what_expired_while_a_member_was_away, teardown),
        cmocka_unit_test_teardown(test_a_replay_of_a_cache_compacts_without_a_silent_member, teardown),
        cmocka_unit_test_teardown(test_a_replay_frees_the_expired_keys_that_made_room, teardown),
        cmocka_unit_test_teardown(test_a_replay_keeps_what_a_member_has_not_seen, teardown),
        cmocka_unit_test_teardown(test_a_late_renewal_of_a_key_ends_the_same_in_a_replay, teardown),
        cmocka_unit_test_teardown(test_a_late_renewal_of_a_field_ends_the_same_in_a_replay, teardown),
        cmocka_unit_test_teardown(test_late_changes_of_all_kinds_end_the_same_in_a_replay, teardown),
        cmocka_unit_test_teardown(test_starts_that_wrote_nothing_use_no_alias, teardown),
        cmocka_unit_test_teardown(test_plain_and_dotted_records_do_not_mix, teardown),
        cmocka_unit_test_teardown(test_damaged_records_do_no_harm, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
