/* Merkle repair that goes wrong: damaged and lost messages, a failing spool, lack of memory, and exchanges
 * that are abandoned. The receiver must stay as it was, and all memory must be given back. */
#include "crdt_repair_link.h"
#include "test/unit/support/starve.h"

static struct buffer before, after;

/* Its exchange has messages of every kind but FETCH. */
static void begin(void)
{
    link_begin("a repair that goes wrong", 1, 2, 0, REPAIR_DIRTY_BYTES);
    fill(SOURCE, 0, 70, "1");
    link_repair(RECEIVER, SOURCE);
    run(SOURCE, "HSET h a 1");
    run(SOURCE, "RPUSH l a b");
    run(SOURCE, "DEL f0");
    run(SOURCE, "INCR f2");
    run(RECEIVER, "SADD s a");
    describe(RECEIVER, &before);
    link_close();
}

static void expect_unchanged(void)
{
    describe(RECEIVER, &after);
    assert_string_equal(text_of(&before), text_of(&after));
}

/* Also shows that the failures have left the trees right. */
static void end(void)
{
    wire.tamper = NULL;
    wire.failing_spool_call = 0;
    link_repair(RECEIVER, SOURCE);
    link_repair(SOURCE, RECEIVER);
    expect_equal_digests(RECEIVER, SOURCE);
    link_end();
    buffer_free(&before);
    buffer_free(&after);
}

/* ---- messages ---- */

enum damage { LOSE, TRUNCATE, EXTEND, FLIP, OTHER_KIND, DAMAGE_COUNT };

static struct {
    enum damage damage;
    unsigned countdown; /* of messages; the one that takes it to 0 is damaged */
    bool is_done;
    char *copy; /* of exactly its size, for the sanitizers */
} fault;

/* DONE comes after the join has begun. */
static bool damage_message(struct slice *message)
{
    if (*message->ptr == MESSAGE_DONE || fault.is_done || --fault.countdown > 0) return true;
    size_t len = fault.damage == TRUNCATE ? draw(message->len) : message->len + (fault.damage == EXTEND);
    fault.is_done = true;
    fault.copy = calloc(1, len + !len);
    assert_non_null(fault.copy);
    memcpy(fault.copy, message->ptr, len < message->len ? len : message->len);
    if (fault.damage == FLIP) ((uint8_t *)fault.copy)[draw(len)] ^= 1U << draw(8);
    if (fault.damage == OTHER_KIND) *fault.copy = (char)((*message->ptr + 1 + draw(19)) % 20);
    *message = (struct slice){fault.copy, len};
    return fault.damage != LOSE;
}

/* False: the exchange has fewer messages. It stops before the first key is joined. */
static bool try_damage(enum damage damage, unsigned position)
{
    fault.damage = damage;
    fault.countdown = position;
    fault.is_done = false;
    fault.copy = NULL;
    for (link_open(RECEIVER, SOURCE); link_is_busy() && hold() != REPAIR_HOLD_ALL;) link_turn();
    free(fault.copy);
    assert_true(fault.is_done == (hold() != REPAIR_HOLD_ALL));
    if (wire.receiver_status == REPAIR_FAILED) assert_non_null(repair_receiver_error(wire.receiver));
    if (wire.source_status == REPAIR_FAILED) assert_non_null(repair_source_error(wire.source));
    link_close();
    expect_unchanged();
    return fault.is_done;
}

static void test_no_damaged_message_leads_to_a_join(void **state)
{
    begin();
    wire.tamper = damage_message;
    wire.work = 1000;
    for (unsigned round = 0; round < 4 * DAMAGE_COUNT; round++) {
        unsigned position = 1;
        while (try_damage(round % DAMAGE_COUNT, position)) position++;
        assert_true(position > 100);
    }
    end();
}

static void test_a_key_of_another_partition_is_refused(void **state)
{
    begin();
    link_open(RECEIVER, SOURCE);
    link_turn();
    struct channel channel = {.out = &wire.to_receiver.bytes};
    crdt_export_key(SOURCE->crdt, 0, SLICE("{other}k"), message_open(&channel, MESSAGE_KEY));
    message_close(&channel);
    feed_receiver();
    assert_string_equal(repair_receiver_error(wire.receiver),
                        "the source of the repair sent a malformed message");
    end();
}

/* ---- the spool ---- */

static void test_a_failing_spool(void **state)
{
    begin();
    for (wire.failing_spool_call = 1; wire.receiver_status != REPAIR_TORN; wire.failing_spool_call++) {
        link_open(RECEIVER, SOURCE);
        link_run();
        assert_non_null(strstr(repair_receiver_error(wire.receiver), "spool"));
        assert_int_equal(hold(), wire.last_read.ptr ? REPAIR_HOLD_ALL : REPAIR_HOLD_NOTHING);
        expect_unchanged(); /* the last failure is that of the first read */
    }
    assert_true(wire.failing_spool_call > 10);
    end();
}

/* ---- memory ---- */

static void test_an_abandoned_exchange_frees_everything(void **state)
{
    bool has_reached_join = false;
    taken.is_noted = true;
    begin();
    wire.work = 10;
    for (unsigned turns = 0; !has_reached_join; turns++) {
        link_open(RECEIVER, SOURCE);
        for (unsigned turn = 0; turn < turns && !has_reached_join; turn++) {
            run(SOURCE, "INCR n");
            link_turn();
            has_reached_join = hold() == REPAIR_HOLD_ALL;
        }
        link_close();
        expect_unchanged();
    }
    end();
    link_teardown(state);
    taken.is_noted = false;
    assert_int_equal(taken.count, 1); /* the bytes of parse_line() */
}

static void test_lack_of_memory_before_the_join(void **state)
{
    unsigned failures = 0;
    begin();
    for (unsigned allocation = 1;; allocation++) {
        run(SOURCE, "INCR n");
        starve.after = allocation;
        starve.in_turn = true;
        link_open(RECEIVER, SOURCE);
        while (link_is_busy() && hold() != REPAIR_HOLD_ALL) link_turn();
        starve.in_turn = false;
        failures += link_has_failed();
        link_close();
        expect_unchanged();
        if (starve.after > 0) break;
    }
    assert_true(failures > 10);
    end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        link_test(test_an_abandoned_exchange_frees_everything),
        link_test(test_no_damaged_message_leads_to_a_join),
        link_test(test_a_key_of_another_partition_is_refused),
        link_test(test_a_failing_spool),
        link_test(test_lack_of_memory_before_the_join),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
