/* The laws of the join, on states that random commands of every family reach (the generator of store_node.h):
 *
 *  - A repair is commutative, associative and idempotent, in what clients see and in digests.
 *  - A snapshot loads as the state that was saved.
 *  - Changes and repairs give the same state.
 * - After evictions and lack of memory, repairs make the nodes that have a key agree on it.
 *  - A damaged message is refused, or is applied without harm to the store. */
#include "crdt_show.h"

#define MEMBERS 3

/* Nodes that are no members, in which states are joined. */
enum { LEFT = MEMBERS, RIGHT, SOURCE, INNER };

static struct generator generator;
static struct line line;
static char family; /* most commands are for keys of this type; 0: of all types */

/* ---- comparing nodes ---- */

static void show_all(struct node *node, struct buffer *out)
{
    struct buffer names = {0}, value = {0};
    size_t count = list_keys(node, NULL, &names);
    for (size_t i = 0; i < count; i++) {
        const struct key_name *name = (const struct key_name *)names.begin + i;
        buffer_clear(&value);
        show_key(node, name->db, name->bytes, SHOW_ALL, &value);
        if (!buffer_len(&value)) continue;
        text_add(out, "  db %d %s: ", name->db, name->bytes);
        buffer_append(out, value.begin, buffer_len(&value));
        BUFFER_APPEND_LITERAL(out, "\n");
    }
    buffer_free(&names);
    buffer_free(&value);
}

static void expect_same_values(struct node *one, struct node *other, const char *law)
{
    struct buffer texts[2] = {0};
    show_all(one, &texts[0]);
    show_all(other, &texts[1]);
    if (strcmp(text_of(&texts[0]), text_of(&texts[1])) != 0) {
        note("%c shows\n%s", one->name, text_of(&texts[0]));
        note("%c shows\n%s", other->name, text_of(&texts[1]));
        expect(false, "broken: %s", law);
    }
    buffer_free(&texts[0]);
    buffer_free(&texts[1]);
}

static void expect_same_state(struct node *one, struct node *other, const char *law)
{
    note("checking: %s", law);
    expect_same_values(one, other, law);
    expect_equal_digests(one, other);
}

/* ---- random histories ---- */

static void begin(const char *title, uint64_t seed, unsigned caches)
{
    world_begin(title, seed, MEMBERS, caches);
    world.splits_batches = true;
    generator = (struct generator){.prng = &world.prng,
                                   .keys = 1 + (unsigned)draw(2),
                                   .many = 20,
                                   .value_max = 400,
                                   .streams = true,
                                   .documents = seed >= DOCUMENT_SEEDS};
    family = "SLTZHX\0"[draw(8)];
    if (generator.documents) family = 0;
    if (draw(6) == 0) generator.many = 200; /* beyond the packed encodings */
    FOR_EACH_MEMBER(node) advance_clock(node, START_MS + (int64_t)draw(3) * 40);
}

static bool is_of_family(const struct line *drawn)
{
    for (int i = 1; i < drawn->argc && i < 8; i++) {
        struct slice word = drawn->argv[i];
        if (word.len >= 2 && word.ptr[word.len - 2] == family && (word.len == 2 || *word.ptr == '{'))
            return true;
    }
    return !family;
}

/* The generator has neither HyperLogLogs, nor geo commands, nor flushes. */
static bool draw_extra_command(struct node *node)
{
    unsigned n = (unsigned)draw(40);
    switch (draw(200)) {
    case 0: run(node, draw(2) ? "FLUSHALL" : "FLUSHDB"); return true;
    case 1 ... 6: run(node, "PFADD P%u %u %u", n % 2, n, n * 7); return true;
    case 7: run(node, "PFMERGE P%u P%u", n % 2, 1 - n % 2); return true;
    case 8: run(node, n % 4 ? "DEL P%u" : "COPY P%u P1 REPLACE", n % 2); return true;
    case 9: run(node, "GEOADD Z0 %u %u m%u", n, n / 2, n % 3); return true;
    case 10 ... 14: run(node, "XADD X0 * f %u", n); return true;
    default: return false;
    }
}

static void random_command(struct node *node)
{
    if (draw_extra_command(node)) return;
    generator.now_ms = now_of(node);
    do random_line(&generator, &line, false);
    while (!is_of_family(&line) && draw(40));
    run_noted(node, &line, line_text(&line));
}

static void random_transaction(struct node *node)
{
    note("%c MULTI", node->name);
    node->is_in_transaction = true;
    for (uint64_t count = 2 + draw(4); count > 0; count--) random_command(node);
    note("%c EXEC", node->name);
    node->is_in_transaction = false;
    node_commit(node);
    node_verify(node);
}

/* Sends only the first changes of a command. */
static void deliver_part(struct node *to, const struct node *from)
{
    const struct batch *batch = next_batch(to, from);
    if (!batch) return;
    size_t end = batch->first + draw(batch->end - batch->first);
    note("%c gets %zu changes of batch %u of %c", to->name, end - batch->first,
         to->known.batches[from->start] + 1U, from->name);
    for (size_t i = batch->first; i < end && send_change(to, from, i) != CRDT_WAITS; i++) continue;
    node_verify(to);
}

enum faults { ONLY_DELAYS, COMPACTION, ALL_FAULTS };

static void random_step(enum faults faults)
{
    int64_t passed_ms = (int64_t[]){0, 0, 10, 150}[draw(4)];
    FOR_EACH_MEMBER(node) advance_clock(node, now_of(node) + passed_ms);
    uint64_t index = draw(MEMBERS);
    struct node *node = &world.nodes[index], *other = &world.nodes[(index + 1 + draw(MEMBERS - 1)) % MEMBERS];
    switch (draw((uint64_t[]){30, 42, 48}[faults])) {
    case 0 ... 16: random_command(node); break;
    case 17 ... 19: random_transaction(node); break;
    case 20 ... 27: deliver(node, other, draw(2) ? 2 : UINT32_MAX); break;
    case 28 ... 29: deliver_part(node, other); break;
    case 30 ... 37: report(node, other); break;
    case 38 ... 41: compact(node, 0); break;
    case 42 ... 44: repair(node, other); break;
    case 45 ... 46: compact(node, draw(member_bits()) & member_bits()); break;
    default:
        if (world.starts < STARTS_MAX / 3) restart(node, NULL);
        break;
    }
}

/* ---- the laws of repair ---- */

static struct node *load(int index, const struct transfer *snapshot, int64_t now_ms)
{
    struct node *node = world_start_node(index, false, now_ms);
    import_state(node, snapshot);
    return node;
}

static struct transfer states[3];

/* The node at `index` becomes the join of two saved states. */
static struct node *join_states(int index, int first, int second)
{
    note("%c loads state %d, and %c state %d", 'A' + index, first, 'A' + SOURCE, second);
    struct node *node = load(index, &states[first], now_of(world.nodes));
    repair(node, load(SOURCE, &states[second], now_of(world.nodes)));
    return node;
}

static void play_repair_laws(uint64_t seed)
{
    begin("the laws of repair", seed, 0);
    for (int state = 0; state < 3; state++) {
        for (uint64_t steps = state && draw(2) ? 0 : draw(60); steps > 0; steps--) random_step(ALL_FAULTS);
        struct node *node = &world.nodes[draw(4) ? (uint64_t)state : draw(MEMBERS)];
        note("%c saves state %d", node->name, state);
        export_state(node, NULL, &states[state]);
        expect_same_state(node, load(LEFT, &states[state], now_of(node)), "a snapshot loads as it was saved");
    }
    for (int state = 0; state < 3; state++) {
        struct node *left = join_states(LEFT, state, (state + 1) % 3);
        expect_same_state(left, join_states(RIGHT, (state + 1) % 3, state), "x + y = y + x");
    }

    struct node *left = join_states(LEFT, 0, 1), *inner = join_states(INNER, 1, 2);
    repair(left, &world.nodes[SOURCE]);
    struct node *right = load(RIGHT, &states[0], now_of(world.nodes));
    repair(right, inner);
    expect_same_state(left, right, "(x + y) + z = x + (y + z)");

    repair(left, inner);
    expect_same_state(left, right, "(x + y) + y = x + y");
    struct transfer all_keys = {0}; /* a repair would skip them, since their digests are equal */
    export_state(right, NULL, &all_keys);
    import_state(left, &all_keys);
    expect_same_state(left, right, "x + x = x");
    buffer_free(&all_keys.messages);
    world_end();
}

static void test_repair_is_commutative_associative_and_idempotent(void **state)
{
    play_seeds_of_all_types(play_repair_laws, 200);
    for (int i = 0; i < 3; i++) buffer_free(&states[i].messages);
}

/* ---- changes and repairs ---- */

static void play_both_ways(uint64_t seed)
{
    begin("changes and repairs", seed, 0);
    enum faults faults = seed % 2 ? COMPACTION : ONLY_DELAYS;
    struct node *by_changes = world_start_node(LEFT, false, START_MS);
    struct node *by_repair = world_start_node(RIGHT, false, START_MS);
    for (uint64_t steps = 10 + draw(120); steps > 0; steps--) {
        random_step(faults);
        if (draw(12) == 0) repair(by_repair, &world.nodes[draw(MEMBERS)]);
    }
    for (unsigned taken = 1; taken;) {
        taken = 0;
        FOR_EACH_MEMBER(node) taken += deliver(by_changes, node, 1 + (unsigned)draw(5));
    }
    FOR_EACH_MEMBER(node) repair(by_repair, node);
    deliver_all();
    align_clocks(0);
    advance_clock(by_changes, now_of(world.nodes));
    advance_clock(by_repair, now_of(world.nodes));
    expect_same_values(by_changes, by_repair, "changes and repairs give the same values");
    FOR_EACH_MEMBER(node) expect_same_values(node, by_changes, "the order of changes does not matter");
    if (faults == ONLY_DELAYS) {
        expect_equal_digests(by_changes, by_repair);
        FOR_EACH_MEMBER(node) expect_equal_digests(node, by_changes);
    }
    rest(4);
    advance_clock(by_changes, now_of(world.nodes));
    FOR_EACH_MEMBER(node) expect_same_state(node, world.nodes, "all members compact to one state");
    expect_same_values(world.nodes, by_changes, "compaction changes no value");
    world_end();
}

static void test_changes_and_repairs_give_the_same_state(void **state)
{
    play_seeds_of_all_types(play_both_ways, 300);
}

/* Each element goes between the two newest, which is the worst case for the length of positions. */
static void test_a_list_survives_any_number_of_insertions_at_one_place(void **state)
{
    enum { PAIRS = 500 };
    struct node *writer = &world.nodes[0];
    struct buffer due = {0};
    begin("insertions at one place", 1, 0);
    world.skips_verify = true;
    run(writer, "RPUSH list l0 r0");
    for (int i = 0; i < PAIRS; i++) {
        run(writer, "LINSERT list AFTER l%d l%d", i, i + 1);
        run(writer, "LINSERT list BEFORE r%d r%d", i, i + 1);
    }
    world.skips_verify = false;
    run(&world.nodes[1], "LPUSH list first");
    repair(&world.nodes[2], writer);
    world.skips_verify = true;
    deliver_all();
    world.skips_verify = false;
    text_add(&due, "[first");
    for (int i = 0; i <= PAIRS; i++) text_add(&due, " l%d", i);
    for (int i = PAIRS; i >= 0; i--) text_add(&due, " r%d", i);
    text_add(&due, "]");
    FOR_EACH_MEMBER(node) {
        node_verify(node);
        assert_string_equal(shown(node, "list", SHOW_VALUES), text_of(&due));
        expect_equal_digests(node, writer);
    }
    buffer_free(&due);
    world_end();
}

/* ---- keys that go missing ---- */

static void evict_some_key(struct node *node)
{
    struct buffer names = {0};
    size_t count = list_keys(node, NULL, &names);
    const struct key_name *name = count ? (const struct key_name *)names.begin + draw(count) : NULL;
    if (name) evict(node, name->db, name->bytes + strlen(TAG));
    buffer_free(&names);
}

/* A node that cannot store a change drops the key, as if it were evicted. */
static void work_without_memory(struct node *node, struct node *from)
{
    note("%c is short of memory", node->name);
    world.skips_verify = true;
    struct slab *slab = &node->partition->slab;
    slab_inject_failure(slab, 1 + draw(4), draw(2));
    switch (draw(3)) {
    case 0: random_command(node); break;
    case 1: deliver(node, from, 3); break;
    default: repair(node, from); break;
    }
    slab_inject_failure(slab, 0, false);
    world.skips_verify = false;
    node_verify(node);
}

static void expect_holders_agree(struct node *one, struct node *other)
{
    struct buffer names = {0}, values[2] = {0};
    size_t count = list_keys(one, other, &names);
    for (size_t i = 0; i < count; i++) {
        const struct key_name *name = (const struct key_name *)names.begin + i;
        buffer_clear(&values[0]);
        buffer_clear(&values[1]);
        show_key(one, name->db, name->bytes, SHOW_ALL, &values[0]);
        show_key(other, name->db, name->bytes, SHOW_ALL, &values[1]);
        expect(!buffer_len(&values[0]) || (other->is_cache && !buffer_len(&values[1])) ||
                   slice_equal(slice_of(&values[0]), slice_of(&values[1])),
               "%s in db %d is \"%s\" on %c, and \"%s\" on %c", name->bytes, name->db, text_of(&values[0]),
               one->name, text_of(&values[1]), other->name);
    }
    buffer_free(&names);
    buffer_free(&values[0]);
    buffer_free(&values[1]);
}

static void play_missing_keys(uint64_t seed)
{
    begin("missing keys", seed, seed % 8);
    for (uint64_t steps = 10 + draw(120); steps > 0; steps--) {
        uint64_t index = draw(MEMBERS);
        struct node *node = &world.nodes[index];
        random_step(ALL_FAULTS);
        if (node->is_cache && draw(6) == 0) evict_some_key(node);
        if (seed / 8 % 2 && draw(10) == 0) work_without_memory(node, &world.nodes[(index + 1) % MEMBERS]);
    }
    repair_all();
    align_clocks(0);
    FOR_EACH_PAIR(one, other) expect_holders_agree(one, other);
    world_end();
}

static void test_nodes_that_have_a_key_agree_on_it(void **state)
{
    play_seeds_of_all_types(play_missing_keys, 300);
}

/* ---- damaged messages ---- */

static struct {
    unsigned refused, accepted;
} damaged;

/* Cuts the message short or flips some bits, and localizes it. `ptr` is NULL if that refuses it. */
static struct slice damage(const struct translation *translation, enum crdt_message kind,
                           struct slice message)
{
    struct buffer copy = {0};
    if (!message.len) return (struct slice){0};
    buffer_append(&copy, message.ptr, message.len);
    size_t len = draw(4) ? message.len : draw(message.len);
    for (uint64_t flips = len < message.len ? 0 : 1 + draw(2); flips > 0; flips--)
        copy.begin[draw(draw(2) || len < 40 ? len : 40)] ^= (char)(1 << draw(8));
    struct slice local = try_localize(translation, kind, (struct slice){copy.begin, len});
    buffer_free(&copy);
    damaged.refused += !local.ptr;
    damaged.accepted += !!local.ptr;
    return local;
}

/* Intact, or now and then damaged in a way that localizing accepts. */
static struct slice perhaps_damaged(const struct translation *translation, enum crdt_message kind,
                                    struct slice message, unsigned one_in)
{
    struct slice local = damage(translation, kind, message);
    if (local.ptr && draw(one_in) == 0) {
        note("a damaged message of kind %d is accepted", kind);
        return local;
    }
    free_message(local);
    return localize(translation, kind, message);
}

static void send_damaged_changes(struct node *to, struct node *from)
{
    struct translation translation;
    translate_from(to, from, &translation);
    for (size_t i = 0; i < change_count(from); i++) {
        struct slice seen, change = change_at(from, i, &seen);
        change = perhaps_damaged(&translation, CRDT_CHANGE, change, 3);
        seen = perhaps_damaged(&translation, CRDT_CONTEXT, seen, 20);
        crdt_apply(to->crdt, change, seen);
        crdt_commit(to->crdt);
        const struct slice listed = context_split(seen, &(struct context_fold){0});
        if (draw(10) == 0)
            crdt_hear(to->crdt, translation.local[from->shared->self], listed, now_of(from),
                      to->shared->roster);
        free_message(change);
        free_message(seen);
    }
}

static void send_damaged_repair(struct node *to, struct node *from)
{
    struct translation translation;
    struct transfer transfer = {0};
    size_t at = 0;
    export_state(from, NULL, &transfer);
    translate_from(to, from, &translation);
    struct slice summary = perhaps_damaged(&translation, CRDT_SUMMARY, next_message(&transfer, &at), 4);
    assert_true(crdt_repair_begin(to->crdt, summary));
    free_message(summary);
    for (struct slice key; (key = next_message(&transfer, &at)).ptr;) {
        for (int i = 0; i < 10; i++) free_message(damage(&translation, CRDT_KEY, key));
        key = perhaps_damaged(&translation, CRDT_KEY, key, 1);
        crdt_repair_key(to->crdt, key);
        free_message(key);
    }
    crdt_repair_end(to->crdt);
    crdt_commit(to->crdt);
    buffer_free(&transfer.messages);
}

static void export_key(void *context, uint8_t db, struct slice key)
{
    struct node *node = context;
    struct buffer message = {0};
    crdt_export_key(node->crdt, db, key, &message);
    buffer_free(&message);
}

/* The values are arbitrary afterwards, but the node must go on working. */
static void play_damage(uint64_t seed)
{
    char complaint[400];
    struct node *writer = &world.nodes[0], *victim = &world.nodes[1];
    struct crdt_cursor cursor = {0};
    begin("damaged messages", seed, 0);
    for (int i = 0; i < 30; i++) random_command(writer);
    world.skips_verify = true;
    crdt_watch(victim->crdt, NULL, NULL); /* it may get keys of any length */
    if (seed % 2) send_damaged_changes(victim, writer);
    for (int i = 0; i < 10; i++) random_command(draw(2) ? writer : victim);
    send_damaged_repair(victim, writer);
    for (int i = 0; i < 10; i++) random_command(victim);
    while (crdt_scan(victim->crdt, &cursor, export_key, victim)) continue;
    compact(victim, member_bits());
    expect(partition_verify(victim->partition, complaint, sizeof complaint), "%s", complaint);
    world_end();
}

static void test_damaged_messages_are_refused_or_harmless(void **state)
{
    play_seeds_of_all_types(play_damage, 400);
    assert_true(damaged.refused > 0 && damaged.accepted > 0);
}

static int free_line(void **state)
{
    free(line.bytes);
    return 0;
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        world_test(test_repair_is_commutative_associative_and_idempotent),
        world_test(test_changes_and_repairs_give_the_same_state),
        world_test(test_a_list_survives_any_number_of_insertions_at_one_place),
        world_test(test_nodes_that_have_a_key_agree_on_it),
        world_test(test_damaged_messages_are_refused_or_harmless),
    };
    if (argc > 1) cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, free_line);
}
