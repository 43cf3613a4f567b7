/* The pure parts of replication (crdt/lattice): dots, vectors, amounts, list positions, and the join and the
 * encoding of one cell. Whole partitions are tested by crdt_*_test.c. */
#include "crdt/lattice/cell.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/prng.h"
#include "crdt/lattice/cell_codec.h"
#include "crdt/lattice/position.h"
#include "crdt/lattice/show.h"

#define NODES 3

/* Aliases 1, 2 and 3, whose origins are in the opposite order. */
static struct origins origins = {.last_alias = NODES, .ids = {0, 3003, 2002, 1001}};

static void test_dots_are_ordered_by_time_then_by_origin(void **state)
{
    assert_true(dot_is_before(&origins, dot_make(5, 1), dot_make(6, 3)));
    assert_true(dot_is_before(&origins, dot_make(5, 3), dot_make(5, 1)));
    assert_false(dot_is_before(&origins, dot_make(5, 1), dot_make(5, 1)));
    assert_true(dot_is_before(&origins, 0, dot_make(1, 3)));
}

static void test_a_full_table_of_origins_refuses_only_new_ones(void **state)
{
    static struct origins table;
    for (uint64_t id = 1; id < ORIGINS_MAX; id++) assert_int_equal(origins_intern(&table, id * 77), id);
    assert_int_equal(origins_intern(&table, 5), 0);
    assert_int_equal(origins_intern(&table, 154), 2);
}

static void test_only_an_alias_without_dots_is_recycled(void **state)
{
    static struct origins table;
    struct origin_entry entry = {0};
    assert_int_equal(origins_intern(&table, 101), 1);
    assert_int_equal(origins_meet(&table, 102), 2);
    assert_int_equal(origins_meet(&table, 103), 3);
    assert_int_equal(origins_intern(&table, 103), 3);
    for (uint16_t alias = 1; alias <= 3; alias++) origins_release(&table, alias);
    const uint32_t version = table.version;
    assert_int_equal(origins_meet(&table, 104), 2);
    assert_int_equal(origins_meet(&table, 102), 4);
    assert_int_equal(table.known, 4);
    assert_int_equal(table.kept, 2);
    assert_true(origins_next_changed(&table, version, &entry));
    assert_true(entry.alias == 2 && entry.id == 104 && entry.is_recycled && !entry.is_kept);
    assert_true(origins_next_changed(&table, version, &entry));
    assert_true(entry.alias == 4 && !entry.is_recycled);
    assert_false(origins_next_changed(&table, version, &entry));
}

/* ---- amounts ---- */

static void test_an_amount_is_the_same_after_it_has_travelled(void **state)
{
    const long double reals[] = {0, 0.1L, -2.5L, 1e4000L, -1e-4000L, HUGE_VALL, -HUGE_VALL};
    for (size_t i = 0; i < ARRAY_LEN(reals); i++) {
        struct amount sent = amount_add(amount_of_integer(INT64_MIN + (int64_t)i), amount_of_real(reals[i]));
        struct buffer bytes = {0};
        amount_write(sent, &bytes);
        struct reader reader = reader_of(buffer_contents(&bytes));
        struct amount received = amount_read(&reader, true);
        assert_true(!reader.failed && !reader_has_more(&reader));
        assert_true(received.whole == sent.whole && received.real == sent.real);
        buffer_free(&bytes);
    }
}

static void test_integers_add_exactly_and_infinities_cancel(void **state)
{
    struct amount twice = amount_add(amount_of_integer(INT64_MAX), amount_of_integer(INT64_MAX));
    assert_true(amount_subtract(twice, amount_of_integer(INT64_MAX - 1)).whole == (uint64_t)INT64_MAX + 1);
    assert_true(amount_value(amount_add(amount_of_real(HUGE_VALL), amount_of_real(-HUGE_VALL))) == 0);
}

/* ---- positions ---- */

static int compare(const struct position *one, const struct position *other)
{
    return position_compare(&origins, position_name(one), position_name(other));
}

static bool between(struct position *position, const struct position *before, const struct position *after,
                    uint64_t dot)
{
    if (!position_between(position, &origins, position_name(before), position_name(after), dot)) return false;
    assert_true(compare(before, position) < 0 && compare(position, after) < 0);
    return true;
}

static void test_random_insertions_keep_a_list_in_order(void **state)
{
    static struct position list[600];
    struct prng prng;
    prng_seed(&prng, 1);
    for (size_t count = 0; count < ARRAY_LEN(list); count++) {
        size_t at = prng_below(&prng, count + 1);
        uint64_t dot = dot_make(count + 1, (uint16_t)(1 + prng_below(&prng, NODES)));
        struct position position;
        if (at == 0 || at == count)
            position_at_end(&position, at == count ? POSITION_TAIL : POSITION_HEAD, dot);
        else
            assert_true(between(&position, &list[at - 1], &list[at], dot));
        memmove(&list[at + 1], &list[at], (count - at) * sizeof *list);
        list[at] = position;
    }
    for (size_t i = 0; i < ARRAY_LEN(list); i++)
        for (size_t k = 0; k < i; k++) assert_true(compare(&list[k], &list[i]) < 0);
}

/* Inserts between the newest element and one of its neighbours. Returns how many had room. */
static unsigned insert_repeatedly(unsigned count, bool goes_up, bool alternates)
{
    struct position low;
    struct position high;
    position_at_end(&low, POSITION_TAIL, dot_make(1, 1));
    position_at_end(&high, POSITION_TAIL, dot_make(2, 1));
    for (unsigned done = 0; done < count; done++, goes_up ^= alternates) {
        struct position position;
        if (!between(&position, &low, &high, dot_make(3 + done, 1))) return done;
        *(goes_up ? &low : &high) = position;
    }
    return count;
}

static void test_positions_run_out_only_when_insertions_alternate(void **state)
{
    assert_int_equal(insert_repeatedly(100000, true, false), 100000);
    assert_int_equal(insert_repeatedly(100000, false, false), 100000);
    assert_in_range(insert_repeatedly(100000, true, true), 200, 2000);
}

/* ---- one counter on three replicas ---- */

struct replica {
    struct cell cell;
    uint64_t times[NODES + 1];
    struct vector seen;
};

static void replica_init(struct replica *replica)
{
    memset(replica->times, 0, sizeof replica->times);
    replica->seen = (struct vector){replica->times, NODES + 1};
    cell_init(&replica->cell, &origins);
}

static void join(struct replica *mine, const struct replica *theirs)
{
    cell_join(&mine->cell, &mine->seen, &theirs->cell, &theirs->seen, CELL_SCOPE_STATE);
    vector_merge(&mine->seen, &theirs->seen);
}

static void write_randomly(struct replica *replica, uint64_t dot, struct prng *prng)
{
    static const char *const numbers[] = {"10", "200", "3000"};
    const char *number = numbers[prng_below(prng, ARRAY_LEN(numbers))];
    struct cell_entry entry = {.kind = CELL_SUM, .dot = dot, .value = SLICE("")};
    struct cell left;
    cell_init(&left, &origins);
    if (prng_below(prng, 2)) {
        entry.run = dot;
        entry.amount = amount_of_integer(1 + (int64_t)prng_below(prng, 9));
    } else {
        entry.kind = prng_below(prng, 3) ? CELL_VALUE : CELL_TOMBSTONE;
        if (entry.kind == CELL_VALUE) entry.value = (struct slice){number, strlen(number)};
        cell_take_sums(&replica->cell, dot, &left);
    }
    cell_add(&left, &entry);
    left.expiry = (struct expiry){dot_time(dot) - prng_below(prng, 2), dot, (int64_t)prng_below(prng, 1000)};
    cell_join(&replica->cell, &replica->seen, &left, &replica->seen,
              entry.kind == CELL_SUM ? CELL_SCOPE_RUN : CELL_SCOPE_ALL);
    vector_add(&replica->seen, dot);
    cell_free(&left);
}

static void play(struct replica replicas[NODES], uint64_t seed)
{
    struct prng prng;
    prng_seed(&prng, seed);
    for (int i = 0; i < NODES; i++) replica_init(&replicas[i]);
    for (uint64_t step = 0; step < 16; step++) {
        uint64_t node = prng_below(&prng, NODES);
        if (prng_below(&prng, 3))
            write_randomly(&replicas[node], dot_make(step + 2, (uint16_t)(node + 1)), &prng);
        else
            join(&replicas[node], &replicas[(node + 1 + prng_below(&prng, NODES - 1)) % NODES]);
    }
}

/* Joins the replicas that `order` names by digits; what is in parentheses first. Returns where it ends. */
static const char *join_in_order(struct replica *result, const struct replica replicas[NODES],
                                 const char *order)
{
    replica_init(result);
    for (; *order && *order != ')'; order++) {
        struct replica inner;
        if (*order != '(') {
            join(result, &replicas[*order - '0']);
            continue;
        }
        order = join_in_order(&inner, replicas, order + 1);
        join(result, &inner);
        cell_free(&inner.cell);
    }
    return order;
}

static void encode_join(const struct replica replicas[NODES], const char *order, struct buffer *out)
{
    struct replica result;
    join_in_order(&result, replicas, order);
    buffer_clear(out);
    cell_write(&result.cell, NULL, out);
    cell_free(&result.cell);
}

static void test_join_is_commutative_associative_and_idempotent(void **state)
{
    static const char *const laws[][2] = {{"01", "10"}, {"(01)2", "0(12)"}, {"00", "0"}, {"0121", "210"}};
    struct buffer left = {0};
    struct buffer right = {0};
    for (uint64_t seed = 1; seed <= 3000; seed++) {
        struct replica replicas[NODES];
        play(replicas, seed);
        for (size_t i = 0; i < ARRAY_LEN(laws); i++) {
            encode_join(replicas, laws[i][0], &left);
            encode_join(replicas, laws[i][1], &right);
            if (!slice_equal(buffer_contents(&left), buffer_contents(&right)))
                fail_msg("seed %d: %s is not %s", (int)seed, laws[i][0], laws[i][1]);
        }
        for (int i = 0; i < NODES; i++) cell_free(&replicas[i].cell);
    }
    buffer_free(&left);
    buffer_free(&right);
}

static void test_a_cell_shows_the_same_after_it_has_travelled(void **state)
{
    struct buffer bytes = {0};
    struct buffer scratch[2] = {0};
    for (uint64_t seed = 1; seed <= 500; seed++) {
        struct replica replicas[NODES];
        struct cell received;
        play(replicas, seed);
        const struct cell *sent = &replicas[0].cell;
        buffer_clear(&bytes);
        cell_write(sent, NULL, &bytes);
        struct reader reader = reader_of(buffer_contents(&bytes));
        cell_init(&received, &origins);
        cell_read(&received, &reader, NULL);
        assert_false(reader.failed);
        assert_true(cell_digest(&received, 7) == cell_digest(sent, 7));
        if (show_newest_dot(sent))
            assert_true(slice_equal(show_value(&received, SHOW_TEXT, &scratch[0]),
                                    show_value(sent, SHOW_TEXT, &scratch[1])));
        cell_free(&received);
        for (int i = 0; i < NODES; i++) cell_free(&replicas[i].cell);
    }
    buffer_free(&bytes);
    buffer_free(&scratch[0]);
    buffer_free(&scratch[1]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_dots_are_ordered_by_time_then_by_origin),
        cmocka_unit_test(test_a_full_table_of_origins_refuses_only_new_ones),
        cmocka_unit_test(test_only_an_alias_without_dots_is_recycled),
        cmocka_unit_test(test_an_amount_is_the_same_after_it_has_travelled),
        cmocka_unit_test(test_integers_add_exactly_and_infinities_cancel),
        cmocka_unit_test(test_random_insertions_keep_a_list_in_order),
        cmocka_unit_test(test_positions_run_out_only_when_insertions_alternate),
        cmocka_unit_test(test_join_is_commutative_associative_and_idempotent),
        cmocka_unit_test(test_a_cell_shows_the_same_after_it_has_travelled),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
