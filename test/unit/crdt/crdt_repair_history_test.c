/* Merkle repair in random histories: anything may happen on any node between any two calls.
 *
 * Each history is played twice. The second time the receiver's join is replaced by a full exchange: every key
 * that can exist, as the source had it when it made its last summary. Both must leave the same state. */
#include "crdt_repair_link.h"

#define THIRD       (&world.nodes[2])
#define TYPED_KEYS  3 /* of each type, in each database */
#define FILLERS_MAX 400

static struct generator generator;
static struct line line;
static unsigned fillers;
static struct transfer all_keys, all_records;
static struct {
    unsigned holds, ranges, fetched_cells, further_rounds, late_writes_without_hold;
} reached;

/* ---- the full exchange ---- */

static void export_named(uint8_t db, const char *prefix, char letter, unsigned number)
{
    char name[30];
    struct buffer message = {0};
    int len = snprintf(name, sizeof name, TAG "%s%c%u", prefix, letter, number);
    crdt_export_key(SOURCE->crdt, db, (struct slice){name, (size_t)len}, &message);
    add_message(&all_keys, &message);
    buffer_free(&message);
}

static void export_all_keys(void)
{
    struct buffer summary = {0};
    buffer_clear(&all_keys.messages);
    crdt_export_summary(SOURCE->crdt, &summary);
    add_message(&all_keys, &summary);
    buffer_free(&summary);
    for (unsigned i = 0; i < fillers; i++) export_named(i % 2, "", 'f', i);
    for (uint8_t db = 0; db < DATABASES; db++)
        for (const char *type = "SLTZHX"; *type; type++)
            for (unsigned i = 0; i < TYPED_KEYS; i++) export_named(db, i % 2 ? "{a}" : "", *type, i);
    buffer_clear(&all_records.messages);
    export_records(SOURCE, &all_records);
    aliases_of(SOURCE, &all_keys.aliases);
}

static bool is_same_key(struct slice message, struct slice other)
{
    struct repair_key key = message_key_name(message), other_key = message_key_name(other);
    return key.db == other_key.db && slice_equal(key.name, other_key.name);
}

/* A cache may evict during a join, which bears on the keys that follow. So the keys of `joined` come first,
 * and in its order. */
static void import_all_keys(const struct transfer *joined)
{
    struct transfer ordered = {.aliases = all_keys.aliases};
    struct buffer copy = {0};
    size_t keys_at = 0;
    struct slice message = next_message(&all_keys, &keys_at), wanted;
    buffer_append(&copy, message.ptr, message.len);
    add_message(&ordered, &copy);
    bool is_taken[FILLERS_MAX + DATABASES * 6 * TYPED_KEYS] = {0};
    size_t joined_at = 0;
    do {
        wanted = next_message(joined, &joined_at);
        for (size_t at = keys_at, i = 0; (message = next_message(&all_keys, &at)).ptr; i++) {
            if (is_taken[i] || (wanted.ptr && !is_same_key(message, wanted))) continue;
            is_taken[i] = true;
            buffer_append(&copy, message.ptr, message.len);
            add_message(&ordered, &copy);
            if (wanted.ptr) break;
        }
    } while (wanted.ptr);
    buffer_append(&ordered.messages, all_records.messages.begin, buffer_len(&all_records.messages));
    import_state(RECEIVER, &ordered);
    buffer_free(&ordered.messages);
    buffer_free(&copy);
}

static void join_key_by_key(struct transfer *joined)
{
    struct buffer copy = {0};
    wire.work = 1;
    for (uint64_t count = 0; hold() == REPAIR_HOLD_ALL;) {
        step_receiver();
        if (repair_receiver_counts(wire.receiver).keys_joined == count) continue;
        assert_int_equal(repair_receiver_counts(wire.receiver).keys_joined, ++count);
        buffer_append(&copy, wire.last_read.ptr, wire.last_read.len);
        add_message(joined, &copy);
    }
    buffer_free(&copy);
}

/* ---- what happens meanwhile ---- */

static void write_filler(struct node *node, const char *format)
{
    char text[100];
    unsigned i = (unsigned)draw(fillers);
    (void)snprintf(text, sizeof text, "%s f%u %s", format, i, *format == 'D' ? "" : "7");
    run_noted(node, parse_line(i % 2, text), text);
}

static void random_write(struct node *node)
{
    if (draw(150) == 0) {
        uint8_t db = (uint8_t)draw(DATABASES);
        note("in db %d:", db);
        run_noted(node, parse_line(db, "FLUSHDB"), "FLUSHDB");
    } else if (draw(2)) {
        write_filler(node, (const char *[]){"SET", "DEL", "INCRBY", "APPEND"}[draw(4)]);
    } else {
        generator.now_ms = now_of(node);
        random_line(&generator, &line, true);
        run_noted(node, &line, line_text(&line));
    }
}

static void random_eviction(struct node *node)
{
    char name[30];
    unsigned i = (unsigned)draw(fillers);
    bool is_filler = draw(2);
    (void)snprintf(name, sizeof name, "%c%u", is_filler ? 'f' : "SLTZHX"[draw(6)], is_filler ? i : i % 2 * 2);
    if (node->is_cache) evict(node, is_filler ? i % 2 : 0, name);
}

/* The world waits for silent members again at once, and then a join brings back the expiry times that were
 * forgotten without them. For a late key that is not promised. */
static void random_compaction(struct node *node)
{
    bool may_be_late = node == RECEIVER && pipe_has(&wire.to_source, MESSAGE_FINISH, 0);
    compact(node, may_be_late || draw(4) ? 0 : draw(member_bits()) & member_bits());
}

/* A repair by the code under test, beside the exchange that may be under way. */
static void side_repair(struct node *to, struct node *from)
{
    struct link outer = wire;
    note("%c repairs from %c", to->name, from->name);
    wire = (struct link){.work = 1000};
    memcpy(wire.trees, outer.trees, sizeof wire.trees);
    link_repair(to, from);
    link_close();
    learn(&to->known, &from->known);
    wire = outer;
}

static void random_event(void)
{
    int64_t passed_ms = (int64_t[]){0, 0, 10, 150}[draw(4)];
    for (int i = 0; i < 3; i++) advance_clock(&world.nodes[i], now_of(&world.nodes[i]) + passed_ms);
    uint64_t index = draw(3);
    struct node *node = &world.nodes[index], *other = &world.nodes[(index + 1 + draw(2)) % 3];
    enum repair_hold held = node == RECEIVER && wire.receiver ? hold() : REPAIR_HOLD_NOTHING;
    if (held == REPAIR_HOLD_WRITES) return;
    switch (draw(40)) {
    case 0 ... 17: random_write(node); break;
    case 18 ... 20: random_eviction(node); break;
    case 21 ... 27: report(node, other); break;
    case 28 ... 31: random_compaction(node); break;
    case 32 ... 38:
        if (held == REPAIR_HOLD_NOTHING) deliver(node, other, draw(2) ? 2 : UINT32_MAX);
        break;
    default:
        if (held == REPAIR_HOLD_NOTHING) side_repair(node, other);
        break;
    }
}

/* ---- a history ---- */

static void random_call(void)
{
    size_t sent = buffer_len(&wire.to_receiver.bytes);
    wire.work = (unsigned[]){1, 30, 1000, 1000}[draw(4)];
    switch (draw(4)) {
    case 0: step_receiver(); break;
    case 1:
        step_source();
        if (!pipe_has(&wire.to_receiver, MESSAGE_SUMMARY, sent)) break;
        note("B sends a summary");
        export_all_keys();
        break;
    case 2:
        for (uint64_t count = 1 + draw(100); count > 0; count--) feed_source();
        break;
    default:
        for (uint64_t count = 1 + draw(100); count > 0; count--) feed_receiver();
        break;
    }
}

static void play_until_join(uint64_t seed)
{
    link_begin("a repair equals a full exchange", seed, 3, seed % 2 ? 0 : seed / 2 % 8,
               seed % 5 ? REPAIR_DIRTY_BYTES : 40);
    world_set_queue_limit(0); /* the two ways would overflow at different moments */
    generator = (struct generator){.prng = &world.prng,
                                   .keys = TYPED_KEYS,
                                   .many = 10,
                                   .value_max = 400,
                                   .streams = true,
                                   .documents = seed >= DOCUMENT_SEEDS};
    fillers = draw(2) ? 4 : 4 + (unsigned)draw(FILLERS_MAX - 4);
    fill(THIRD, 0, fillers * 3 / 4, "1");
    build_large_keys(THIRD);
    for (uint64_t count = draw(30); count > 0; count--) random_write(THIRD);
    if (draw(8)) side_repair(RECEIVER, THIRD);
    if (draw(8)) side_repair(SOURCE, THIRD);
    for (uint64_t count = draw(2) ? draw(5) : draw(100); count > 0; count--) random_event();
    note("A begins to repair from B");
    link_open(RECEIVER, SOURCE);
    uint64_t events_max = 1 + draw(5);
    bool has_held = false, has_late_writes = false;
    for (unsigned calls = 0; hold() != REPAIR_HOLD_ALL; calls++) {
        size_t batches = batch_count(RECEIVER);
        expect(link_is_busy(), "the exchange has stopped: %s", repair_receiver_error(wire.receiver));
        for (uint64_t count = calls < 200 ? draw(events_max + 1) : 0; count > 0; count--) random_event();
        has_late_writes |= batch_count(RECEIVER) > batches && pipe_has(&wire.to_receiver, MESSAGE_SUMMARY, 0);
        random_call();
        has_held |= hold() == REPAIR_HOLD_WRITES;
    }
    reached.holds += has_held;
    reached.ranges += pipe_has(&wire.to_source, MESSAGE_WANT_RANGES, 0);
    reached.fetched_cells += pipe_has(&wire.to_source, MESSAGE_FETCH_CELL, 0);
    reached.late_writes_without_hold += has_late_writes && !has_held;
    reached.further_rounds += repair_receiver_counts(wire.receiver).rounds > 1;
    note("A joins");
}

static void expect_same_text(const char *got, const char *due)
{
    size_t line_start = 0, at = 0;
    for (; got[at] && got[at] == due[at]; at++)
        if (got[at] == '\n') line_start = at + 1;
    expect(got[at] == due[at], "the repair leaves\n%.200s\nand a full exchange\n%.200s", got + line_start,
           due + line_start);
}

/* The join of an equal key compacts it in passing, so both results are compacted. */
static void describe_result(struct buffer *out)
{
    compact(RECEIVER, 0);
    describe(RECEIVER, out);
}

static void play_history(uint64_t seed)
{
    static struct buffer by_digests, by_all_keys;
    struct transfer joined = {0};
    play_until_join(seed);
    join_key_by_key(&joined);
    link_run();
    expect_done();
    describe_result(&by_digests);
    link_end();

    play_until_join(seed);
    link_close(); /* before the first key is joined */
    import_all_keys(&joined);
    describe_result(&by_all_keys);
    expect_same_text(text_of(&by_digests), text_of(&by_all_keys));
    link_end();
    buffer_free(&joined.messages);
    buffer_free(&by_digests);
    buffer_free(&by_all_keys);
    buffer_free(&all_keys.messages);
}

static void test_a_repair_equals_a_full_exchange(void **state)
{
    play_seeds_of_all_types(play_history, 300);
    play_history(3622); /* the source drops its note on a spooled key */
    if (getenv("SEED")) return;
    assert_true(reached.holds > 0 && reached.further_rounds > 0 && reached.late_writes_without_hold > 0);
    assert_true(reached.ranges > 0 && reached.fetched_cells > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {link_test(test_a_repair_equals_a_full_exchange)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
