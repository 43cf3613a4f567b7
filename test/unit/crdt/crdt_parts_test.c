/* Repairs of a large key (crdt/partition/large/parts.h) send about what differs, also while the key is
 * written. Random histories are in crdt_repair_history_test.c and crdt_journal_test.c. */
#include "crdt_repair_link.h"

#define ELEMENTS 20000

static const struct kind {
    const char *addition, *removal;
} kinds[] = {{"HSET k f%d 0123456789", "HDEL k f%d"},
             {"SADD k member%d", "SREM k member%d"},
             {"ZINCRBY k 1 m%d", "ZREM k m%d"},
             {"RPUSH k element%d", "LREM k 1 element%d"},
             {"XADD k 1-%d f v", "XDEL k 1-%d"}};

/* Returns the bytes of the first copy. */
static size_t begin(const struct kind *kind)
{
    link_begin("a large key is repaired", 1, 2, 0, REPAIR_DIRTY_BYTES);
    for (int n = 1; n <= ELEMENTS; n++) run(SOURCE, kind->addition, n);
    link_repair(RECEIVER, SOURCE);
    expect_equal_digests(RECEIVER, SOURCE);
    return link_bytes();
}

static void test_one_element_costs_little(void **state)
{
    for (const struct kind *kind = kinds; kind < kinds + ARRAY_LEN(kinds); kind++) {
        const size_t whole = begin(kind);
        run(SOURCE, kind->removal, 77);
        run(SOURCE, kind->addition, ELEMENTS + 1);
        run(SOURCE, "EXPIRE k 1000");
        link_repair(RECEIVER, SOURCE);
        expect_equal_digests(RECEIVER, SOURCE);
        assert_true(link_bytes() < whole / 20);
        link_end();
    }
}

static void test_writes_on_both_sides_travel_as_cells(void **state)
{
    for (const struct kind *kind = kinds; kind < kinds + ARRAY_LEN(kinds); kind++) {
        const size_t whole = begin(kind);
        run(SOURCE, kind->removal, ELEMENTS);
        link_open(RECEIVER, SOURCE);
        for (int n = 1; link_is_busy(); link_turn(), n++) {
            if (n % 20 || hold() != REPAIR_HOLD_STREAMS || pipe_has(&wire.to_receiver, MESSAGE_SUMMARY, 0))
                continue;
            run(SOURCE, kind->removal, n);
            run(SOURCE, kind->addition, ELEMENTS + n);
            run(RECEIVER, kind->removal, n + 1);
        }
        expect_done();
        assert_true(pipe_has(&wire.to_source, MESSAGE_FETCH_CELL, 0));
        assert_true(link_bytes() < whole / 5);
        link_repair(SOURCE, RECEIVER);
        expect_equal_digests(RECEIVER, SOURCE);
        link_end();
    }
}

static void test_it_ends_while_the_key_keeps_being_replaced(void **state)
{
    link_begin("a large key is repaired", 1, 2, 0, REPAIR_DIRTY_BYTES);
    for (int n = 0; n < 1100; n++) run(SOURCE, "SADD original m%d", n);
    link_open(RECEIVER, SOURCE);
    for (int turns = 0; link_is_busy(); link_turn()) {
        assert_true(++turns < 1000);
        if (!pipe_has(&wire.to_receiver, MESSAGE_SUMMARY, 0)) run(SOURCE, "COPY original k REPLACE");
    }
    expect_done();
    expect_equal_digests(RECEIVER, SOURCE);
    link_end();
}

static void test_an_older_receiver_gets_whole_keys(void **state)
{
    const size_t whole = begin(&kinds[0]);
    RECEIVER->shared->sends_parts = false;
    run(SOURCE, "HDEL k f7");
    assert_int_equal(link_repair(RECEIVER, SOURCE).keys_received, 1);
    expect_equal_digests(RECEIVER, SOURCE);
    assert_false(pipe_has(&wire.to_receiver, MESSAGE_OFFER_RANGES, 0));
    assert_true(link_bytes() > whole / 2);
    link_end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        link_test(test_one_element_costs_little),
        link_test(test_writes_on_both_sides_travel_as_cells),
        link_test(test_it_ends_while_the_key_keeps_being_replaced),
        link_test(test_an_older_receiver_gets_whole_keys),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
