/* Consumer groups under random commands of every kind. After each step crdt_verify() compares the groups that
 * clients see with what their cells show. Beyond that: a node that follows another shows what that one shows,
 * changes and a repair give the same groups, and no acknowledged entry is delivered or pending again. */
#include "crdt_show.h"

#include "crdt/lattice/group.h"

#define ENTRIES_MAX 64

static struct {
    char ids[ENTRIES_MAX][48];
    bool is_acknowledged[ENTRIES_MAX];
    unsigned count;
    bool is_newer; /* it has the commands of Redis 8.2 and later */
    bool rewinds;  /* it has commands that may deliver an acknowledged entry again, or skip one */
} entries;

static const char *any_id(void)
{
    return entries.count ? entries.ids[draw(entries.count)] : "1-1";
}

static void add_entry(struct node *node)
{
    if (entries.count == ENTRIES_MAX) return;
    run(node, "XADD k * f %u", entries.count);
    (void)snprintf(entries.ids[entries.count++], sizeof *entries.ids, "%.*s", (int)answer.words[0].len,
                   answer.words[0].ptr);
}

static void note_named(bool *flags)
{
    for (int word = 0; word < answer.count; word++)
        for (unsigned i = 0; i < entries.count; i++) flags[i] |= word_is(answer.words[word], entries.ids[i]);
}

static void acknowledge(struct node *node)
{
    unsigned index = (unsigned)draw(entries.count + 1);
    if (index == entries.count) return;
    run(node, "XACK k g %s", entries.ids[index]);
    entries.is_acknowledged[index] |= word_is(answer.words[0], "1");
}

static void rewind_somehow(struct node *node, char consumer)
{
    switch (draw(12)) {
    case 0: run(node, "XGROUP DESTROY k g"); break;
    case 1: run(node, "XGROUP SETID k g %s", any_id()); break;
    case 2: run(node, "XGROUP SETID k g %c", "0$"[draw(2)]); break;
    case 3: run(node, "COPY k j REPLACE"); break;
    case 4: run(node, "RENAME j k"); break;
    case 5: run(node, draw(2) ? "DEL k" : "XTRIM k MAXLEN 2"); break;
    case 6: run(node, "XGROUP DELCONSUMER k g %c", consumer); break;
    case 7: run(node, "XDEL k %s", any_id()); break;
    case 8: run(node, "XGROUP CREATE k %c %s MKSTREAM", "gh"[draw(2)], draw(2) ? "$" : any_id()); break;
    default: run(node, "XCLAIM k g %c 0 %s %s FORCE", consumer, any_id(), any_id());
    }
}

/* Only with `rewinds` does it delete entries, which are then neither pending nor acknowledged. */
static void run_newer(struct node *node, char consumer)
{
    static const char *const policies[] = {"KEEPREF", "DELREF", "ACKED"};
    const char *policy = policies[draw(3)];
    switch (draw(entries.rewinds ? 11 : 4)) {
    case 0:
    case 1: run(node, "XNACK k g %s IDS 2 %s %s", draw(2) ? "SILENT" : "FATAL", any_id(), any_id()); break;
    case 2: run(node, "XREADGROUP GROUP g %c COUNT 2 CLAIM %d STREAMS k >", consumer, (int)draw(300)); break;
    case 3: run(node, "XIDMPRECORD k %c %d %s", consumer, (int)draw(4), any_id()); break;
    case 4: run(node, "XNACK k g FAIL IDS 2 %s %s FORCE", any_id(), any_id()); break;
    case 5: run(node, "XDELEX k %s IDS 1 %s", policy, any_id()); break;
    case 6: run(node, "XACKDEL k g %s IDS 1 %s", policy, any_id()); break;
    case 7: run(node, "XTRIM k MAXLEN 3 %s", policy); break;
    case 8: run(node, "XCFGSET k IDMP-MAXSIZE %d IDMP-DURATION 1", 1 + (int)draw(3)); break;
    default: run(node, "XADD k IDMP %c %d * f v", consumer, (int)draw(4));
    }
}

static void run_any(struct node *node)
{
    char consumer = (char)('a' + draw(3));
    int count = 1 + (int)draw(3);
    advance_clock(node, now_of(node) + (int64_t)draw(30));
    if (entries.is_newer && draw(3) == 0) {
        run_newer(node, consumer);
        return;
    }
    switch (draw(entries.rewinds ? 15 : 12)) {
    case 0: run(node, "XGROUP CREATE k g 0 MKSTREAM"); break;
    case 1:
    case 2:
    case 3: add_entry(node); break;
    case 4:
    case 5: run(node, "XREADGROUP GROUP g %c COUNT %d STREAMS k >", consumer, count); break;
    case 6:
        run(node, "XREADGROUP GROUP g %c COUNT %d NOACK STREAMS k >", consumer, count);
        note_named(entries.is_acknowledged);
        break;
    case 7: run(node, "XREADGROUP GROUP g %c COUNT %d STREAMS k 0", consumer, count); break;
    case 8:
    case 9: acknowledge(node); break;
    case 10: run(node, "XCLAIM k g %c 0 %s %s", consumer, any_id(), any_id()); break;
    case 11: run(node, "XAUTOCLAIM k g %c 0 %s COUNT %d", consumer, any_id(), count); break;
    default: rewind_somehow(node, consumer);
    }
}

static void expect_same(struct node *one, struct node *other)
{
    for (const char *key = "k\0j\0"; *key; key += 2) {
        const char *mine = shown(one, key, SHOW_ALL);
        const char *theirs = shown(other, key, SHOW_ALL);
        expect(strcmp(mine, theirs) == 0, "%c shows %s as %s, but %c as %s", one->name, key, mine,
               other->name, theirs);
    }
    expect_equal_digests(one, other);
}

static void begin(const char *title, uint64_t seed, int size, bool rewinds)
{
    world_begin(title, seed, size, 0);
    memset(&entries, 0, sizeof entries);
    entries.rewinds = rewinds;
    entries.is_newer = seed % 4 >= 2;
}

static void take_turns(uint64_t seed)
{
    begin("two nodes take turns", seed, 2, true);
    for (int step = 0; step < 80; step++) {
        run_any(&world.nodes[draw(2)]);
        deliver_all();
        expect_same(&world.nodes[0], &world.nodes[1]);
    }
    world_end();
}

static void test_a_node_shows_what_the_one_that_it_follows_shows(void **state)
{
    play_seeds(take_turns, 100);
}

/* Every entry is acknowledged, or else pending once all has been read. */
static void expect_each_entry_accounted_for(struct node *node)
{
    bool is_pending[ENTRIES_MAX] = {false};
    run(node, "XGROUP CREATE k g 0 MKSTREAM");
    run(node, "XREADGROUP GROUP g last STREAMS k >");
    run(node, "XPENDING k g - + %d", ENTRIES_MAX);
    note_named(is_pending);
    for (unsigned i = 0; i < entries.count; i++)
        expect(is_pending[i] != entries.is_acknowledged[i], "%s is %s", entries.ids[i],
               is_pending[i] ? "pending after XACK" : "lost");
}

static void work_concurrently(uint64_t seed)
{
    begin("three nodes work concurrently", seed, 3, seed % 2);
    for (int step = 0; step < 100; step++) {
        struct node *node = &world.nodes[draw(3)];
        struct node *other = &world.nodes[(node - world.nodes + 1 + draw(2)) % 3];
        uint64_t choice = draw(10);
        if (choice < 7)
            run_any(node);
        else if (choice < 9)
            deliver(node, other, 1 + (unsigned)draw(6));
        else
            repair(node, other);
    }
    struct node *repaired = world_start_node(3, false, START_MS);
    FOR_EACH_MEMBER(node) repair(repaired, node);
    deliver_all();
    FOR_EACH_MEMBER(node) expect_same(node, repaired);
    if (!entries.rewinds) expect_each_entry_accounted_for(&world.nodes[0]);
    world_end();
}

static void test_changes_and_repair_agree_and_xack_is_final(void **state)
{
    play_seeds(work_concurrently, 400);
}

static void run_during_replay(struct node *node)
{
    switch (draw(12)) {
    case 0: run(node, "XGROUP SETID k g 0"); break;
    case 1: run(node, "XGROUP SETID k g %s", any_id()); break;
    case 2: run(node, "XCLAIM k g a 0 %s FORCE", any_id()); break;
    case 3: run(node, "XDEL k %s", any_id()); break;
    case 4: acknowledge(node); break;
    default: run_any(node);
    }
}

/* Entries are often pending ahead of the group. */
static void replay_concurrently(uint64_t seed)
{
    begin("three nodes replay concurrently", seed, 3, true);
    run(world.nodes, "XGROUP CREATE k g 0 MKSTREAM");
    deliver_all();
    for (int step = 0; step < 120; step++) {
        struct node *node = &world.nodes[draw(3)];
        struct node *other = &world.nodes[(node - world.nodes + 1 + draw(2)) % 3];
        const uint64_t choice = draw(20);
        if (choice < 13)
            run_during_replay(node);
        else if (choice < 19)
            deliver(node, other, 1 + (unsigned)draw(12));
        else
            repair(node, other);
    }
    struct node *repaired = world_start_node(3, false, START_MS);
    FOR_EACH_MEMBER(node) repair(repaired, node);
    deliver_all();
    FOR_EACH_MEMBER(node) expect_same(node, repaired);
    world_end();
}

static void test_concurrent_replays_converge(void **state)
{
    play_seeds(replay_concurrently, 200);
}

/* The group begins anew behind the entry, so no position says that it was acknowledged. */
static void test_xack_wins_over_xclaim_after_xgroup_setid(void **state)
{
    struct node *a = &world.nodes[0];
    struct node *b = &world.nodes[1];
    begin("XACK and XCLAIM after XGROUP SETID", 1, 2, true);
    run(a, "XADD k 5-1 f v");
    run(a, "XGROUP CREATE k g 0");
    run(a, "XREADGROUP GROUP g ann STREAMS k >");
    run(a, "XGROUP SETID k g $");
    deliver_all();
    assert_string_equal(shown(b, "k", SHOW_GROUPS), "<5-1=v> g{5-1>ann}");
    run(a, "XACK k g 5-1");
    run(b, "XCLAIM k g bob 0 5-1");
    deliver_all();
    FOR_EACH_MEMBER(node) assert_string_equal(shown(node, "k", SHOW_GROUPS), "<5-1=v> g{}");
    world_end();
}

static unsigned looks, scans;

bool __real_group_show_pending(const struct group *group, const struct cell *cell, struct group_entry *shown);
bool __wrap_group_show_pending(const struct group *group, const struct cell *cell, struct group_entry *shown);
bool __wrap_group_show_pending(const struct group *group, const struct cell *cell, struct group_entry *shown)
{
    looks++;
    return __real_group_show_pending(group, cell, shown);
}

struct named_cell;
typedef void side_cell_visit(void *context, const struct named_cell *cell, unsigned tier);
void __real_side_each_cell(struct crdt *crdt, const struct key *key, side_cell_visit *visit, void *context);
void __wrap_side_each_cell(struct crdt *crdt, const struct key *key, side_cell_visit *visit, void *context);
void __wrap_side_each_cell(struct crdt *crdt, const struct key *key, side_cell_visit *visit, void *context)
{
    scans++;
    __real_side_each_cell(crdt, key, visit, context);
}

enum prelude { NOTHING, A_RESTART, AN_UNSEEN_XDEL };

/* Returns how often a pending cell is looked at while two nodes read and acknowledge. */
static unsigned count_looks(unsigned pending, enum prelude prelude)
{
    struct node *const nodes = world.nodes;
    world_begin("workers on two nodes", 1, 2, 0);
    world.skips_verify = true;
    run(nodes, "XGROUP CREATE k g 0 MKSTREAM");
    for (unsigned i = 1; i <= pending + 10; i++) run(nodes, "XADD k %u-0 f 1", i);
    for (unsigned i = 0; i < pending; i++) run(nodes, "XREADGROUP GROUP g old COUNT 1 STREAMS k >");
    run(nodes, "XTRIM k MAXLEN %u", pending / 2);
    deliver_all();
    if (prelude == A_RESTART) restart(&nodes[1], NULL);
    if (prelude == AN_UNSEEN_XDEL) {
        run(&nodes[1], "XCLAIM k g new 0 %u", pending);
        run(&nodes[1], "XDEL k %u", pending);
    }
    looks = scans = 0;
    for (unsigned i = 1; i <= 10; i++) {
        FOR_EACH_MEMBER(node) run(node, "XREADGROUP GROUP g %c COUNT 1 STREAMS k >", node->name);
        run(nodes, "XACK k g %u", pending + i);
        deliver_all();
    }
    const unsigned counted = looks;
    if (prelude != AN_UNSEEN_XDEL) assert_int_equal(scans, 0);
    world.skips_verify = false;
    FOR_EACH_MEMBER(node) {
        node_verify(node);
        run(node, "XPENDING k g");
        assert_int_equal(word_number(answer.words[0]), pending);
    }
    world_end();
    return counted;
}

static void test_concurrent_workers_look_only_at_their_entries(void **state)
{
    for (enum prelude each = NOTHING; each <= AN_UNSEEN_XDEL; each++)
        assert_int_equal(count_looks(300, each), count_looks(30, each));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        world_test(test_concurrent_workers_look_only_at_their_entries),
        world_test(test_a_node_shows_what_the_one_that_it_follows_shows),
        world_test(test_changes_and_repair_agree_and_xack_is_final),
        world_test(test_concurrent_replays_converge),
        world_test(test_xack_wins_over_xclaim_after_xgroup_setid),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
