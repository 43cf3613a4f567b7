/* Edits that arrive out of order (crdt/partition/edits.c). After each step crdt_verify() compares the string
 * with a replay of its cell. */
#include "crdt_show.h"

#include "crdt/lattice/forget.h"
#include "crdt/lattice/show.h"

#define A (&world.nodes[0])
#define B (&world.nodes[1])

static unsigned replays;

struct slice __real_show_value(const struct cell *cell, enum show_as as, struct buffer *scratch);
struct slice __wrap_show_value(const struct cell *cell, enum show_as as, struct buffer *scratch);
struct slice __wrap_show_value(const struct cell *cell, enum show_as as, struct buffer *scratch)
{
    replays++;
    return __real_show_value(cell, as, scratch);
}

static unsigned compacted_cells;

bool __real_forget_superseded(struct cell *cell, const struct stability *stability, bool is_string);
bool __wrap_forget_superseded(struct cell *cell, const struct stability *stability, bool is_string);
bool __wrap_forget_superseded(struct cell *cell, const struct stability *stability, bool is_string)
{
    compacted_cells++;
    return __real_forget_superseded(cell, stability, is_string);
}

enum family { UNIONS, WRITES, APPENDS, FAMILIES };

static void edit(struct node *node, enum family family)
{
    const unsigned number = (unsigned)draw(100000);
    advance_clock(node, now_of(node) + (int64_t)draw(3));
    if (family == UNIONS)
        run(node, "PFADD k %u", number);
    else if (family == APPENDS)
        run(node, "APPEND k %u", number);
    else if (draw(3) == 0)
        run(node, "SETRANGE k %u %u", (unsigned)draw(30), number);
    else if (draw(2))
        run(node, "SETBIT k %u %u", (unsigned)draw(300), number % 2);
    else
        run(node, "BITFIELD k SET u17 %u %u", (unsigned)draw(300), number);
}

static void test_a_cut_is_merged_without_a_replay(void **state)
{
    for (enum family family = 0; family < FAMILIES; family++) {
        world_begin("two nodes edit one string", 1, 2, 0);
        for (int i = 0; i < 2; i++) edit(A, family);
        deliver_all();
        for (int i = 0; i < 200; i++) edit(i % 2 ? A : B, family);
        world.skips_verify = true;
        replays = 0;
        deliver_all();
        assert_int_equal(replays, 0);
        world.skips_verify = false;
        FOR_EACH_MEMBER(node) node_verify(node);
        expect_equal_digests(A, B);
        world_end();
    }
}

static void begin_long_string(void)
{
    world_begin("a long string", 1, 2, 0);
    run(A, "SETRANGE k %u x", 1U << 20);
    deliver_all();
    rest(12);
    FOR_EACH_MEMBER(node) assert_int_equal(crdt_side_records(node->crdt), 0);
}

/* Returns whether both nodes still have edits to fold after compaction. */
static bool edit_and_compact(void)
{
    run(A, "SETRANGE k %u y", (unsigned)draw(1000));
    deliver_all();
    rest(2);
    return crdt_side_records(A->crdt) && crdt_side_records(B->crdt);
}

static void test_a_long_string_is_compacted_once_it_is_quiet(void **state)
{
    begin_long_string();
    for (int i = 0; i < 10; i++) assert_true(edit_and_compact());
    expect_equal_digests(A, B);
    rest(6);
    FOR_EACH_MEMBER(node) assert_int_equal(crdt_side_records(node->crdt), 0);
    expect_equal_digests(A, B);
    world_end();
}

static void test_a_long_string_is_compacted_once_its_edits_add_up(void **state)
{
    begin_long_string();
    world.skips_verify = true;
    for (int i = 0; i < 200; i++) run(A, "SETRANGE k %d %0200d", i, i);
    assert_false(edit_and_compact());
    world_end();
}

static void test_a_long_string_is_compacted_once_late_appends_cost_more(void **state)
{
    begin_long_string();
    world.skips_verify = true;
    for (int i = 0; i < 400; i++) {
        FOR_EACH_MEMBER(node) run(node, "APPEND k x");
        deliver_all();
    }
    rest(2);
    assert_false(crdt_side_records(A->crdt) && crdt_side_records(B->crdt));
    world_end();
}

static void test_a_long_string_is_compacted_at_once_where_memory_is_short(void **state)
{
    begin_long_string();
    atomic_store(&B->shared->is_short_of_room, true);
    assert_false(edit_and_compact());
    assert_int_equal(crdt_side_records(A->crdt), 1);
    repair(B, A);
    repair(A, B);
    rest(8);
    expect_equal_digests(A, B);
    run(B, "STRLEN k");
    assert_int_equal(word_number(answer.words[0]), (1U << 20) + 1);
    world_end();
}

static void test_edits_that_wait_for_a_member_are_not_read_again(void **state)
{
    world_begin("one of three members is down", 1, 3, 0);
    for (int round = 0; round < 20; round++) {
        if (round == 5) compacted_cells = 0;
        edit(A, UNIONS);
        edit(B, UNIONS);
        deliver(A, B, UINT32_MAX);
        deliver(B, A, UINT32_MAX);
        report(A, B);
        compact(A, 0);
    }
    assert_int_equal(compacted_cells, 0);
    deliver_all();
    rest(4);
    FOR_EACH_MEMBER(node) expect_nothing_left(node, 0);
    world_end();
}

static void deliver_as_run(struct node *to, struct node *from, unsigned most)
{
    world.skips_verify = true;
    crdt_begin_run(to->crdt);
    deliver(to, from, most);
    crdt_end_run(to->crdt);
    node_commit_nothing(to, "the end of a run");
    world.skips_verify = false;
    node_verify(to);
}

static void test_a_run_of_mixed_edits_is_replayed_once(void **state)
{
    world_begin("two nodes append to one string, and write into it", 1, 2, 0);
    for (int i = 0; i < 2; i++) edit(A, APPENDS);
    deliver_all();
    for (int i = 0; i < 200; i++) edit(i % 2 ? A : B, i % 4 < 2 ? APPENDS : WRITES);
    world.skips_verify = true;
    replays = 0;
    crdt_begin_run(A->crdt);
    assert_in_range(deliver(A, B, 100), 50, 100); /* a write may change nothing */
    crdt_end_run(A->crdt);
    assert_int_equal(replays, 1);
    deliver_as_run(B, A, 100);
    node_commit_nothing(A, "the end of a run");
    node_verify(A);
    expect_equal_digests(A, B);
    world_end();
}

static void test_a_run_replays_each_of_several_strings_once(void **state)
{
    world_begin("two nodes append to three strings", 1, 2, 0);
    for (int i = 0; i < 6; i++) run(A, "APPEND k%d a", i % 3);
    deliver_all();
    for (int i = 0; i < 300; i++) {
        struct node *node = i % 2 ? A : B;
        advance_clock(node, now_of(node) + 1);
        run(node, i % 4 < 2 ? "APPEND k%d %d" : "SETRANGE k%d 1 %d", i % 3, i);
    }
    world.skips_verify = true;
    replays = 0;
    crdt_begin_run(A->crdt);
    assert_int_equal(deliver(A, B, 150), 150);
    crdt_end_run(A->crdt);
    assert_int_equal(replays, 3);
    deliver_as_run(B, A, 150);
    node_commit_nothing(A, "the end of a run");
    node_verify(A);
    expect_equal_digests(A, B);
    world_end();
}

static void play(uint64_t seed)
{
    enum family family = seed % FAMILIES;
    world_begin("edits in any order", seed, 3, 0);
    for (int step = 0; step < 200; step++) {
        const uint64_t index = draw(3);
        struct node *node = &world.nodes[index];
        struct node *other = &world.nodes[(index + 1 + draw(2)) % 3];
        switch (draw(100)) {
        case 0: family = draw(FAMILIES); break;
        case 1: run(node, draw(2) ? "DEL k" : "SET k text"); break;
        case 2: repair(node, other); break;
        case 3 ... 8: report(node, other); break;
        case 9 ... 12: compact(node, 0); break;
        case 13 ... 30: deliver(node, other, 1 + draw(4)); break;
        case 31 ... 45: deliver_as_run(node, other, 1 + draw(12)); break;
        default: edit(node, family);
        }
    }
    deliver_all();
    repair_all();
    rest(4);
    FOR_EACH_MEMBER(node) {
        expect_equal_digests(A, node);
        expect_nothing_left(node, 0);
    }
    world_end();
}

static void test_edits_in_any_order(void **state)
{
    play_seeds(play, 90);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        world_test(test_a_cut_is_merged_without_a_replay),
        world_test(test_a_run_of_mixed_edits_is_replayed_once),
        world_test(test_a_run_replays_each_of_several_strings_once),
        world_test(test_edits_that_wait_for_a_member_are_not_read_again),
        world_test(test_edits_in_any_order),
        world_test(test_a_long_string_is_compacted_once_it_is_quiet),
        world_test(test_a_long_string_is_compacted_once_its_edits_add_up),
        world_test(test_a_long_string_is_compacted_once_late_appends_cost_more),
        world_test(test_a_long_string_is_compacted_at_once_where_memory_is_short),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
