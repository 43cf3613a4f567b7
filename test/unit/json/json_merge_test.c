/* Documents on three members, in stories and in random histories with late and lost changes, repairs,
 * compaction and old disks. After each step a node must show what json_history.h gives for the commands that
 * it has seen, and its change records must have made the same document on a node alone. */
#include "json_history.h"

#include "json/mutate.h"
#include "test/unit/support/mutant_run.h"

#define A       (&world.nodes[0])
#define B       (&world.nodes[1])
#define MEMBERS 3

static const char *document_of(struct node *node)
{
    return shown(node, "k", SHOW_ALL);
}

static void settle(bool by_repair)
{
    (by_repair ? repair_all : deliver_all)();
    rest(4);
    FOR_EACH_MEMBER(node) {
        expect_equal_digests(A, node);
        expect_nothing_left(node, 0);
    }
}

/* ---- stories ---- */

/* The document; what one node does; what another does later, unaware of that; the result. */
static const char *const stories[][4] = {
    {"{'a':1,'b':2}", "SET $.a 7;SET $.z 1", "SET $.b 8;SET $.y 2", "{'a':7,'b':8,'z':1,'y':2}"},
    {"{'n':10}", "NUMINCRBY $.n 1;NUMINCRBY $.n 2", "NUMINCRBY $.n 4", "{'n':17}"},
    {"{'n':10}", "SET $.n 0", "NUMINCRBY $.n 4", "{'n':0}"},
    {"[1,2]", "ARRAPPEND $ 3;ARRINSERT $ 1 4", "ARRAPPEND $ 5;ARRINSERT $ 1 6;ARRINSERT $ 0 7",
     "[7,1,4,6,2,3,5]"},
    {"{}", "SET $.o {'x':1};SET $.o.z 3", "SET $.o {'y':[2]}", "{'o':{'y':[2]}}"},
    {"{'o':{'x':1},'p':0}", "DEL $.o", "SET $.o.y 2", "{'p':0}"},
    {"{'o':{'x':1},'p':0}", "SET $.o 5", "DEL $.o", "{'o':5,'p':0}"},
    {"{'o':{'x':1,'w':2}}", "SET $.o.y 2", "CLEAR $.o", "{'o':{'y':2}}"},
    {"[0,{'x':1},{'x':2}]", "DEL $[0];DEL $[0]", "SET $[1] 9;SET $[2].x 3", "[{'x':3}]"},
    {"{'p':0}", "SET $.o {'x':1}", "SET $.o {'y':2};DEL $.o", "{'p':0,'o':{'x':1}}"},
    {"{}", "SET $.l [];ARRAPPEND $.l 1", "SET $.l [];ARRAPPEND $.l 2", "{'l':[2]}"},
    {"[[1]]", "ARRAPPEND $[0] 2;SET $ [[2,2],{}]", "ARRAPPEND $ 3", "[[2,2],{}]"},
    {"{'a':1}", "SET $ {'b':2}", "DEL $", ""},
    {"{'a':1}", "DEL $", "SET $ {'b':2}", "{'b':2}"},
    {"{}", "SET $.l [0] NX;ARRAPPEND $.l 1", "SET $.l [9] NX;ARRAPPEND $.l 2", "{'l':[9,1,2]}"},
    {"{}", "SET $.l [0] NX;ARRAPPEND $.l 1", "SET $.l [9] NX;DEL $.l", "{'l':[0,1]}"},
    {"{}", "SET $.n 0 NX;NUMINCRBY $.n 1", "SET $.n 10 NX;NUMINCRBY $.n 2", "{'n':13}"},
    {"{}", "SET $.s 'a' NX;STRAPPEND $.s 'b'", "SET $.s 'c' NX;STRAPPEND $.s 'd'", "{'s':'cbd'}"},
    {"{}", "MERGE $ {'o':{'x':1,'p':{'a':1}}}", "MERGE $ {'o':{'p':{'b':2}}}",
     "{'o':{'x':1,'p':{'a':1,'b':2}}}"},
    {"{}", "SET $.l [] NX;ARRAPPEND $.l 1", "SET $.l [2]", "{'l':[2]}"},
    {"{}", "SET $.l [] NX;ARRAPPEND $.l 1", "SET $.l {} NX", "{'l':{}}"},
    {"0", "DEL $;MERGE $ {'a':1}", "MERGE $ {'b':2}", "{'b':2}"},
    {"{'a':1}", "DEL $.a", "SET $.b 2", "{'b':2}"},
    {"{'a':1}", "DEL $", "SET $.b 2", ""},
    {"{'s':'a'}", "STRAPPEND $.s 'b'", "STRAPPEND $.s 'c'", "{'s':'abc'}"},
    {"{'a':{'x':1,'y':2}}", "MERGE $ {'a':{'x':null,'z':3}}", "MERGE $ {'a':{'y':4}}", "{'a':{'y':4,'z':3}}"},
    {"[true,3]", "TOGGLE $[0];NUMMULTBY $[1] 2", "TOGGLE $[0];NUMMULTBY $[1] 3", "[false,9]"},
    {"[1,2,3,4]", "ARRINSERT $ 1 9", "ARRTRIM $ 3 3", "[9,4]"},
    {"[1,2]", "NUMINCRBY $[*] 10", "NUMINCRBY $[*] 0.5", "[11.5,12.5]"},
    {"[1]", "NUMINCRBY $[0] 0.5;NUMINCRBY $[0] 0.5", "NUMINCRBY $[0] 1", "[3.0]"},
    {"[0.1]", "NUMINCRBY $[0] 0.2;NUMINCRBY $[0] 0.3", "", "[0.6000000000000001]"},
    {"[1000000.0]", "NUMINCRBY $[0] -1000000;NUMINCRBY $[0] 0.1", "NUMINCRBY $[0] 1", "[1.1]"},
    {"[1e300]", "NUMINCRBY $[0] -1e300;NUMINCRBY $[0] 1.5", "", "[1.5]"},
    {"1e300", "NUMINCRBY $ -1e300;NUMINCRBY $ 1.5", "NUMINCRBY $ 1", "1.5"}, /* the second sets the root */
    {"[9223372036854775805]", "NUMINCRBY $[0] 1", "NUMINCRBY $[0] 1", "[9223372036854775807]"},
    {"[0]", "NUMINCRBY $[0] 1.5e308", "NUMINCRBY $[0] 1.5e308", "[1.7976931348623157e308]"},
};

static const char *quoted(const char *text)
{
    static char copy[200];
    (void)snprintf(copy, sizeof copy, "%s", text);
    for (char *at = copy; (at = strchr(at, '\''));) *at = '"';
    return copy;
}

static void run_script(struct node *node, const char *script)
{
    align_clocks(10);
    for (const char *at = quoted(script); *at; at += *at == ';') {
        const int verb = (int)strcspn(at, " "), len = (int)strcspn(at, ";");
        expect(run(node, "JSON.%.*s k%.*s", verb, at, len - verb, at + verb), "that has changed nothing");
        at += len;
    }
}

static void test_stories(void **state)
{
    for (uint64_t i = 0; i < 6 * ARRAY_LEN(stories); i++) {
        const char *const *story = stories[i / 6];
        world_begin("a story", DOCUMENT_SEEDS + i, MEMBERS, 0);
        run(A, "JSON.SET k $ %s", quoted(story[0]));
        settle(i % 2);
        run_script(A, story[1]);
        run_script(B, story[2]);
        settle(i % 2);
        FOR_EACH_MEMBER(node)
            expect(strcmp(document_of(node), quoted(story[3])) == 0, "%c shows %s", node->name,
                   document_of(node));
        world_end();
    }
}

#ifdef WEFT_MUTANTS
/* Files of 0.4.0 and 0.5.0 have such writes. Only a mutant makes new ones. */
static void test_writes_without_marks_merge_as_before(void **state)
{
    static const char *const older[][3] = {{"SET $ [] NX;ARRAPPEND $ 1", "SET $ [] NX;ARRAPPEND $ 2", "[2]"},
                                           {"SET $ [1]", "SET $ [2];DEL $", "[1]"}};
    for (size_t i = 0; i < ARRAY_LEN(older); i++) {
        world_begin("no marks", i, MEMBERS, 0);
        assert_true(mutant_choose("json_writes_lack_marks"));
        run_script(A, older[i][0]);
        run_script(B, older[i][1]);
        mutant_choose("");
        settle(false);
        FOR_EACH_MEMBER(node) assert_string_equal(document_of(node), older[i][2]);
        world_end();
    }
}
#endif

static void test_history_costs_nothing_at_rest(void **state)
{
    uint64_t bytes = 0;
    world_begin("history is free", 1, MEMBERS, 0);
    run(A, "JSON.SET k $ %s", quoted("{'a':0,'l':[1],'n':0}"));
    deliver_all();
    for (int round = 0; round < 30; round++) {
        FOR_EACH_MEMBER(node)
            run_script(
                node,
                "SET $.a [1];ARRAPPEND $.l 2;SET $.l[0] 3;ARRPOP $.l;NUMINCRBY $.n 0;SET $.t 1;DEL $.t");
        settle(false);
        if (round == 1) bytes = partition_memory(A->partition);
    }
    assert_int_equal(partition_memory(A->partition), bytes);
    world_end();
}

/* As after a restore from the archive, A has an old state and knows of no other member. */
static void test_increments_after_a_restore_replace_none(void **state)
{
    struct transfer old = {0};
    world_begin("a restore", 1, 2, 0);
    run_script(A, "SET $ [0];NUMINCRBY $[0] 1");
    export_state(A, NULL, &old);
    run_script(A, "NUMINCRBY $[0] 10");
    deliver_all();
    restart(A, &old);
    crdt_set_members(A->crdt, UINT64_C(1) << A->id, 0);
    A->shared->has_new_member_table = true;
    run_script(A, "NUMINCRBY $[0] 100");
    settle(true);
    assert_string_equal(document_of(B), "[111]");
    buffer_free(&old.messages);
    world_end();
}

/* Each insertion goes between the two newest. */
static void test_an_array_outlives_its_positions(void **state)
{
    enum { COUNT = 1500 };
    struct buffer due = {0};
    for (int i = 1; i < COUNT; i += 2) text_add(&due, "%d,", i);
    for (int i = COUNT - 2; i >= 0; i -= 2) text_add(&due, "%d%s", i, i ? "," : "");
    for (int is_root = 0; is_root < 2; is_root++) {
        world_begin("long positions", 1, 2, 0);
        world.skips_verify = true;
        run(A, "JSON.SET k $ %s", is_root ? "[]" : "[[]]");
        deliver_all();
        if (is_root) run(B, "DEL k"); /* which loses against the new root */
        for (int i = 0; i < COUNT; i++) run(A, "JSON.ARRINSERT k %s %d %d", is_root ? "$" : "$[0]", i / 2, i);
        assert_true(change_count(A) > 1 + COUNT);
        settle(false);
        FOR_EACH_MEMBER(node) assert_non_null(strstr(document_of(node), text_of(&due)));
        world_end();
    }
    buffer_free(&due);
}

/* ---- what the records say ---- */

static struct entry find_key(struct partition *partition, struct slice name)
{
    struct entry entry;
    entry_find(&entry, partition, &(struct key){.name = name, .hash = key_hash(partition->env, name)});
    return entry;
}

static struct entry mirror_of(const struct node *node)
{
    return find_key(world.nodes[MEMBERS].partition, (struct slice){&node->name, 1});
}

static void mirror_record(void *context, const struct record *record)
{
    uint32_t indexes[JSON_DEPTH_MAX];
    struct json_edit edit;
    struct entry entry = mirror_of(context);
    if (record->op == RECORD_KEY_DELETE) {
        if (entry.item) mutate_key_delete(&entry, RECORD_DELETED);
    } else {
        expect(json_edit_of_record(record, indexes, &edit) &&
                   json_edit_is_valid(entry.item ? &entry.value : NULL, &edit),
               "a record does not fit those before it");
        assert_int_equal(json_mutate(&entry, &edit), VALUE_OK);
    }
    capture_record(context, record);
}

static void start_mirror(struct node *node)
{
    struct entry entry = mirror_of(node);
    if (entry.item) mutate_key_delete(&entry, RECORD_DELETED);
    node->store->env.record_sink = mirror_record;
}

static void expect_string_lengths(struct json_node node)
{
    static struct buffer text;
    struct json_iter iter;
    struct json_child child;
    if (json_node_kind(node) == JSON_STRING)
        assert_int_equal(json_node_string_len(node), json_node_text(node, &text).len - 2);
    if (!json_kind_is_container(json_node_kind(node))) return;
    for (json_iter_begin(&iter, node, 0); json_iter_next(&iter, &child);) expect_string_lengths(child.node);
}

static void expect_rules(struct node *node)
{
    static struct buffer due;
    struct value_seen root[1];
    const struct entry mirror = mirror_of(node);
    const char *got = document_of(node);
    buffer_clear(&due);
    if (winners(&top, &node->known, root)) read_written(root, &node->known, &due);
    expect(strcmp(got, text_of(&due)) == 0, "%c shows %s\nthe rules %s", node->name, got, text_of(&due));
    const struct entry own = find_key(node->partition, SLICE(TAG "k"));
    assert_true(!own.item == !*got);
    if (own.item) expect_string_lengths(json_node_root(&own.value));
    buffer_clear(&due);
    if (mirror.item) json_node_write(json_node_root(&mirror.value), &due);
    expect(strcmp(got, text_of(&due)) == 0, "%c shows %s\nits records %s", node->name, got, text_of(&due));
}

/* ---- random commands ---- */

struct target {
    struct node *node;
    struct knowledge known;
    struct value_seen parent, all, inside[SIBLINGS_MAX];
    struct written *value; /* the first of `all`, or NULL */
    unsigned count, depth;
    char path[200], text[RANDOM_JSON_MAX];
};

static void aim(struct target *t, struct node *node)
{
    *t = (struct target){.node = node, .known = node->known, .parent = top, .path = "$"};
    random_json(&world.prng, 2, t->text);
    t->value = winners(&top, &t->known, &t->all) ? t->all.of[0] : NULL;
    while (t->value) {
        const bool is_container = t->value->kind == '{' || t->value->kind == '[';
        t->count = is_container ? winners(&t->all, &t->known, t->inside) : 0;
        if (!t->count || draw(t->depth ? 3 : 5) == 0) return;
        const unsigned index = (unsigned)draw(t->count);
        char *end = t->path + strlen(t->path);
        t->parent = t->all;
        t->all = t->inside[index];
        t->value = t->all.of[0];
        t->depth++;
        (void)(t->value->name ? snprintf(end, 8, ".%c", t->value->name) : snprintf(end, 16, "[%u]", index));
    }
}

static struct deed perform(const struct target *t, const char *verb, const char *rest)
{
    struct node *node = t->node;
    expect(run(node, "JSON.%s k %s%s", verb, t->path, rest), "that has changed nothing");
    const uint64_t dot = crdt_change_dot(change_at(node, change_count(node) - 1, &(struct slice){0}));
    const uint16_t alias = origins_intern(&past.origins, dot_origin(&node->shared->origins, dot));
    return (struct deed){node->start, node->known.batches[node->start], dot_make(dot_time(dot), alias)};
}

static struct written *perform_write(const struct target *t, struct written *parent, const char *verb,
                                     const char *where, bool creates)
{
    char rest[RANDOM_JSON_MAX + 20];
    (void)snprintf(rest, sizeof rest, "%s %s%s", where, t->text, creates ? " NX" : "");
    return write_into(parent, &(const char *){t->text}, perform(t, verb, rest), creates);
}

/* Creations are mostly objects, so that they meet their like. */
static void set_value(struct target *t, const struct value_seen *parent, struct written *old,
                      const char *step)
{
    const bool creates = !old && draw(4);
    for (uint64_t tries = creates ? draw(8) : 0; tries && *t->text != '{'; tries--)
        random_json(&world.prng, 2, t->text);
    struct written *w = perform_write(t, old ? old->parent : parent->of[0], "SET", step, creates);
    w->name = *(old ? &old->name : *step ? step + 1 : "$");
    if (!old) return;
    end_slot(parent, old, &t->known, w->deed);
    w->rank = old->rank;
    w->slot = old->slot;
}

static void set_member(struct target *t)
{
    const char step[] = {'.', (char)('a' + draw(5)), 0};
    struct written *old = NULL;
    for (unsigned i = 0; i < t->count; i++)
        if (t->inside[i].of[0]->name == step[1]) old = t->inside[i].of[0];
    set_value(t, &t->all, old, step);
}

static void insert_element(struct target *t)
{
    const unsigned index = draw(2) ? t->count : (unsigned)draw(t->count + 1);
    char where[16];
    (void)snprintf(where, sizeof where, " %u", index);
    struct written *w = perform_write(t, t->value, "ARRINSERT", where, false);
    if (index == t->count) return;
    position_at_end(&w->rank, POSITION_HEAD, w->deed.dot);
    assert_true(index == 0 ||
                position_between(&w->rank, &past.origins, position_name(&t->inside[index - 1].of[0]->rank),
                                 position_name(&t->inside[index].of[0]->rank), w->deed.dot));
}

static void random_command(struct node *node)
{
    struct target t;
    aim(&t, node);
    const uint64_t dice = draw(t.depth || !t.value || !strchr("{[", t.value->kind) ? 12 : 40);
    if (!t.value || dice < 3 || t.value->kind == 'n') {
        set_value(&t, &t.parent, t.value, "");
    } else if (dice < 5) {
        remove_slot(&t.parent, t.value, &t.known, perform(&t, "DEL", ""));
    } else if (dice == 5 && t.count) {
        const struct deed deed = perform(&t, "CLEAR", "");
        for (unsigned i = 0; i < t.count; i++) remove_slot(&t.all, t.inside[i].of[0], &t.known, deed);
    } else if (t.value->kind == '0') {
        (void)snprintf(t.text, sizeof t.text, "%d", (int)draw(19) - 9);
        perform_write(&t, t.value, "NUMINCRBY", "", false);
    } else if (t.value->kind == '"') {
        (void)snprintf(t.text, sizeof t.text, "\"%c\"", 'a' + (int)draw(26));
        perform_write(&t, t.value, "STRAPPEND", "", false);
    } else {
        (t.value->kind == '{' ? set_member : insert_element)(&t);
    }
}

/* ---- histories ---- */

enum climate { STREAMS, REPAIRS, OLD_DISKS, CLIMATES };

static void play_history(uint64_t seed)
{
    static struct transfer disk;
    const enum climate climate = seed / 3 % CLIMATES;
    world_begin("documents merge by the rules", seed, MEMBERS, 0);
    struct node *alone = world_start_node(MEMBERS, false, START_MS);
    node_stop(alone);
    alone->partition->slab.has_meta = false;
    FOR_EACH_MEMBER(node) start_mirror(node);
    past_begin();
    export_state(A, NULL, &disk);
    for (int step = 0; step < 200; step++) {
        const uint64_t index = draw(MEMBERS), dice = draw(100);
        struct node *node = &world.nodes[index], *other = &world.nodes[(index + 1 + draw(2)) % MEMBERS];
        if (draw(6) == 0) align_clocks(1);
        if (dice < 45) {
            random_command(node);
        } else if (dice < 70) {
            deliver(node, other, draw(3) ? UINT32_MAX : 1);
        } else if (dice < 80 && climate != STREAMS) {
            repair(node, other);
        } else if (climate != OLD_DISKS) {
            report(node, other);
            compact(node, 0);
        } else if (dice < 90) {
            export_state(node, NULL, &disk);
        } else if (dice < 92) {
            note("%c starts from an old disk", node->name);
            node_start(node);
            start_mirror(node);
            import_state(node, &disk);
        }
        expect_rules(node);
    }
    settle(climate != STREAMS);
    FOR_EACH_MEMBER(node) expect_rules(node);
    world_end();
}

static void test_histories_follow_the_rules(void **state)
{
    play_seeds_from(play_history, DOCUMENT_SEEDS, 300);
}

/* C's newer string hides the value on B, until C flushes that string. A DEL would take the older document
 * too. */
static void play_hidden(uint64_t seed)
{
    struct node *const third = &world.nodes[2];
    world_begin("a hidden value takes changes", seed, MEMBERS, 0);
    past_begin();
    advance_clock(third, START_MS + 1000);
    run(third, "MSET k text filter text");
    deliver(B, third, UINT32_MAX);
    for (int step = 0; step < 60; step++) {
        random_command(A);
        run(A, "BF.INSERT filter CAPACITY 8 ITEMS %d", step);
        deliver(B, A, UINT32_MAX);
        assert_string_equal(document_of(B), "text");
    }
    run(third, "FLUSHDB");
    deliver(B, third, UINT32_MAX);
    assert_string_equal(document_of(B), document_of(A));
    settle(false);
    world_end();
}

static void test_hidden_values_take_changes(void **state)
{
    play_seeds_from(play_hidden, DOCUMENT_SEEDS, 60);
}

#ifdef WEFT_MUTANTS
static void play_stories(uint64_t seed)
{
    test_stories(NULL);
    test_an_array_outlives_its_positions(NULL);
}

/* Only a story can show that a command has chosen the wrong changes. */
static void test_each_mutant_is_caught(void **state)
{
    static const char of_stories[] = "json_merge_sets_whole json_trim_sets_whole json_multiply_adds "
                                     "json_never_renews json_sum_forgets_float json_stops_at_first_match "
                                     "json_writes_lack_marks";
    int tried = 0;
    assert_false(seeds_fail(NULL, play_stories, 0, 1));
    assert_false(seeds_fail(NULL, play_history, DOCUMENT_SEEDS + 1, 5));
    for (int i = 0; i < mutant_count(); i++) {
        if (strcmp(mutant_area(i), "json") != 0) continue;
        if (strstr(of_stories, mutant_name(i))
                ? !seeds_fail(mutant_name(i), play_stories, 0, 1)
                : !seeds_fail(mutant_name(i), play_history, DOCUMENT_SEEDS + 1, 300))
            fail_msg("%s survives", mutant_name(i));
        tried++;
    }
    assert_true(tried >= 20);
}
#endif

int main(void)
{
    const struct CMUnitTest tests[] = {
        world_test(test_stories),
        world_test(test_increments_after_a_restore_replace_none),
        world_test(test_history_costs_nothing_at_rest),
        world_test(test_an_array_outlives_its_positions),
        world_test(test_histories_follow_the_rules),
        world_test(test_hidden_values_take_changes),
#ifdef WEFT_MUTANTS
        world_test(test_writes_without_marks_merge_as_before),
        world_test(test_each_mutant_is_caught),
#endif
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
