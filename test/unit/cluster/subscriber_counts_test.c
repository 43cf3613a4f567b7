/* Subscriber counts: a chain of three nodes beside a plain array, and the bounds on memory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/prng.h"
#include "shard/pubsub/counts.h"

#define ORIGIN 1 /* whose clients subscribe */
#define NAMES  40

struct name {
    char text[16];
};

static struct slice name_of(struct name *name, unsigned number)
{
    return (struct slice){name->text, (size_t)snprintf(name->text, sizeof name->text, "c%u", number)};
}

/* One direction of a link. */
struct wire {
    struct counts_cursor *cursor;
    struct subscriber_counts *to;
    uint64_t limit_bytes, room, restarts, refused;
};

static void restart(void *context)
{
    struct wire *wire = context;
    wire->restarts++;
    counts_clear(wire->to, ORIGIN);
}

static bool entry(void *context, enum topic_kind kind, struct slice name, uint64_t count)
{
    struct wire *wire = context;
    wire->refused += !counts_put(wire->to, ORIGIN, kind, name, count, wire->limit_bytes);
    return --wire->room > 0;
}

static void carry(struct wire *wire, uint64_t entries)
{
    wire->room = entries;
    if (counts_are_due(wire->cursor))
        counts_read(wire->cursor, &(struct counts_reader){wire, restart, entry});
}

static void check_equal(struct subscriber_counts *counts, unsigned wanted[TOPIC_KINDS][NAMES])
{
    struct name name;
    for (enum topic_kind kind = 0; kind < TOPIC_KINDS; kind++) {
        uint64_t names = 0;
        for (unsigned i = 0; i < NAMES; i++) {
            assert_int_equal(counts_subscribers(counts, kind, name_of(&name, i)), wanted[kind][i]);
            names += wanted[kind][i] > 0;
        }
        assert_int_equal(counts_each_name(counts, kind, NULL, NULL), names);
    }
}

static void copies_follow_through_a_relay(void **state)
{
    struct subscriber_counts *nodes[] = {counts_create(ORIGIN), counts_create(2), counts_create(3)};
    struct wire wires[2];
    unsigned wanted[TOPIC_KINDS][NAMES] = {0};
    struct prng prng;
    struct name name;
    prng_seed(&prng, 1);
    for (int i = 0; i < 2; i++)
        wires[i] = (struct wire){counts_follow(nodes[i], ORIGIN), nodes[i + 1], .limit_bytes = UINT64_MAX};
    for (int step = 1; step <= 50000; step++) {
        const enum topic_kind kind = (enum topic_kind)prng_below(&prng, TOPIC_KINDS);
        const unsigned number = (unsigned)prng_below(&prng, NAMES);
        const int change = wanted[kind][number] && prng_below(&prng, 3) ? -1 : 1;
        const uint64_t which = prng_below(&prng, 2);
        wanted[kind][number] += (unsigned)change;
        assert_true(counts_add(nodes[0], kind, name_of(&name, number), change));
        if (!prng_below(&prng, 4)) carry(&wires[which], 1 + prng_below(&prng, 8));
        if (!prng_below(&prng, 300)) {
            counts_unfollow(wires[which].cursor);
            wires[which].cursor = counts_follow(nodes[which], ORIGIN);
        }
        if (step % 500) continue;
        for (int i = 0; i < 2; i++) carry(&wires[i], UINT64_MAX);
        for (int i = 0; i < 3; i++) check_equal(nodes[i], wanted);
    }
    for (int i = 0; i < 2; i++) counts_unfollow(wires[i].cursor);
    for (int i = 0; i < 3; i++) counts_destroy(nodes[i]);
}

static void nodes_add_up_and_a_name_counts_once(void **state)
{
    struct subscriber_counts *counts = counts_create(ORIGIN);
    assert_true(counts_add(counts, TOPIC_PATTERN, SLICE(""), 1));
    assert_true(counts_put(counts, 2, TOPIC_PATTERN, SLICE(""), 2, UINT64_MAX));
    assert_true(counts_put(counts, 3, TOPIC_PATTERN, SLICE(""), 4, UINT64_MAX));
    assert_true(counts_put(counts, 3, TOPIC_PATTERN, SLICE("*"), 1, UINT64_MAX));
    assert_int_equal(counts_subscribers(counts, TOPIC_PATTERN, SLICE("")), 7);
    assert_int_equal(counts_subscribers(counts, TOPIC_CHANNEL, SLICE("")), 0);
    assert_int_equal(counts_each_name(counts, TOPIC_PATTERN, NULL, NULL), 2);
    counts_hide(counts, 3, true);
    assert_int_equal(counts_subscribers(counts, TOPIC_PATTERN, SLICE("")), 3);
    assert_int_equal(counts_each_name(counts, TOPIC_PATTERN, NULL, NULL), 1);
    counts_destroy(counts);
}

static void a_million_channels_stay_within_the_bounds(void **state)
{
    struct subscriber_counts *own = counts_create(ORIGIN);
    struct wire wire = {counts_follow(own, ORIGIN), counts_create(2), .limit_bytes = 1 << 20};
    struct name name;
    carry(&wire, 1);
    assert_true(counts_add(own, TOPIC_CHANNEL, SLICE("stays"), 1));
    for (unsigned i = 0; i < 1000000; i++) { /* while the peer reads nothing */
        assert_true(counts_add(own, TOPIC_CHANNEL, name_of(&name, i), 1));
        counts_add(own, TOPIC_CHANNEL, name_of(&name, i), -1);
        assert_true(counts_bytes(own) < UINT64_C(100) * COUNTS_REMOVED_SPARE);
    }
    carry(&wire, UINT64_MAX);
    assert_int_equal(wire.restarts, 2);
    assert_int_equal(counts_each_name(wire.to, TOPIC_CHANNEL, NULL, NULL), 1);
    for (unsigned i = 0; i < 50000; i++) assert_true(counts_add(own, TOPIC_CHANNEL, name_of(&name, i), 1));
    assert_true(counts_add(own, TOPIC_CHANNEL, SLICE("stays"), 1));
    carry(&wire, UINT64_MAX);
    assert_in_range(counts_bytes(wire.to), wire.limit_bytes - 100, wire.limit_bytes);
    assert_int_equal(counts_each_name(wire.to, TOPIC_CHANNEL, NULL, NULL) + wire.refused, 50001);
    assert_int_equal(counts_subscribers(wire.to, TOPIC_CHANNEL, SLICE("stays")), 2);
    counts_clear(wire.to, ORIGIN);
    counts_sweep(wire.to);
    assert_int_equal(counts_bytes(wire.to), 0);
    counts_unfollow(wire.cursor);
    counts_destroy(wire.to);
    counts_destroy(own);
}

static void a_reader_learns_the_version_with_the_last_change(void **state)
{
    struct subscriber_counts *own = counts_create(ORIGIN);
    struct wire wire = {counts_follow(own, ORIGIN), counts_create(2), .limit_bytes = UINT64_MAX, .room = 2};
    const struct counts_reader reader = {&wire, restart, entry};
    assert_true(counts_add(own, TOPIC_CHANNEL, SLICE("news"), 1));
    assert_true(counts_add(own, TOPIC_SHARD_CHANNEL, SLICE("news"), 1));
    assert_true(counts_add(own, TOPIC_PATTERN, SLICE("n*"), 1));
    assert_true(counts_add(wire.to, TOPIC_PATTERN, SLICE("*s"), 1));
    assert_int_equal(counts_read(wire.cursor, &reader), 0);
    wire.room = 2;
    assert_int_equal(counts_read(wire.cursor, &reader), counts_version(own));
    assert_int_equal(counts_receivers(wire.to, TOPIC_CHANNEL, SLICE("news")), 3);
    assert_int_equal(counts_receivers(wire.to, TOPIC_CHANNEL, SLICE("note")), 1);
    assert_int_equal(counts_receivers(wire.to, TOPIC_SHARD_CHANNEL, SLICE("news")), 1);
    counts_hide(wire.to, ORIGIN, true);
    assert_int_equal(counts_receivers(wire.to, TOPIC_CHANNEL, SLICE("news")), 1);
    counts_unfollow(wire.cursor);
    counts_destroy(wire.to);
    counts_destroy(own);
}

static void only_a_whole_and_current_copy_rules_out_a_channel(void **state)
{
    struct subscriber_counts *counts = counts_create(2);
    assert_true(counts_may_receive(counts, ORIGIN, 5, SLICE("other")));
    assert_true(counts_put(counts, ORIGIN, TOPIC_PATTERN, SLICE("n*"), 1, UINT64_MAX));
    counts_set_version(counts, ORIGIN, 5);
    assert_true(counts_may_receive(counts, ORIGIN, 5, SLICE("news")));
    assert_false(counts_may_receive(counts, ORIGIN, 5, SLICE("other")));
    assert_true(counts_may_receive(counts, ORIGIN, 6, SLICE("other")));
    assert_false(counts_put(counts, ORIGIN, TOPIC_CHANNEL, SLICE("other"), 1, 0));
    assert_true(counts_may_receive(counts, ORIGIN, 5, SLICE("other")));
    counts_destroy(counts);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(copies_follow_through_a_relay),
                                       cmocka_unit_test(nodes_add_up_and_a_name_counts_once),
                                       cmocka_unit_test(a_reader_learns_the_version_with_the_last_change),
                                       cmocka_unit_test(only_a_whole_and_current_copy_rules_out_a_channel),
                                       cmocka_unit_test(a_million_channels_stay_within_the_bounds)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
