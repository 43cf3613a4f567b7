/* When a hot replica may answer (cluster/hot/copies.h), in virtual time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cluster/hot/copies.h"

#define BUDGET   (1 << 20)
#define HOLDER   2
#define VERSION  5
#define START_US 100000000
#define VALUE    "$1\r\nv\r\n"

static struct hot_copies copies;
static struct hot_read get;

static enum hot_answer ask(void)
{
    struct reply out;
    reply_init(&out, 2);
    const enum hot_answer answer = hot_answer(&copies, &get, &out);
    assert_int_equal(reply_len(&out), answer == HOT_ANSWERED ? sizeof VALUE - 1 : 0);
    if (answer == HOT_ANSWERED) assert_memory_equal(out.begin, VALUE, sizeof VALUE - 1);
    reply_free(&out);
    return answer;
}

static void end_fetch(struct hot_ticket ticket)
{
    assert_int_not_equal(ticket.number, 0);
    hot_end_fetch(&copies, ticket, (struct hot_grant){VERSION, 2000}, SLICE(VALUE), BUDGET);
}

static int fetch_copy(void **state)
{
    get = (struct hot_read){.request = SLICE("key get"),
                            .key_len = 3,
                            .partition = 7,
                            .holder = HOLDER,
                            .key_hash = 99,
                            .link = 1,
                            .now_us = START_US,
                            .now_ms = 1000};
    copies.holders[HOLDER].heard_us = START_US;
    copies.holders[HOLDER].map_version = VERSION;
    assert_int_equal(ask(), HOT_UNKNOWN);
    end_fetch(hot_begin_fetch(&copies, &get, BUDGET));
    assert_int_equal(ask(), HOT_ANSWERED);
    return 0;
}

static int drop_all(void **state)
{
    hot_sweep(&copies, 0);
    assert_int_equal(copies.bytes, 0);
    return 0;
}

static void a_second_of_silence_ends_it(void **state)
{
    get.now_us = START_US + 999999;
    assert_int_equal(ask(), HOT_ANSWERED);
    get.now_us++;
    assert_int_equal(ask(), HOT_STALE);
}

static void its_lease_ends_it(void **state)
{
    get.now_us = START_US + HOT_LEASE_US - 1;
    copies.holders[HOLDER].heard_us = get.now_us;
    assert_int_equal(ask(), HOT_ANSWERED);
    get.now_us++;
    assert_int_equal(ask(), HOT_STALE);
}

static void it_belongs_to_one_holder_link_and_map(void **state)
{
    const struct hot_read first = get;
    get.link++;
    assert_int_equal(ask(), HOT_STALE);
    get = first;
    get.holder++;
    copies.holders[get.holder].heard_us = START_US;
    copies.holders[get.holder].map_version = VERSION;
    assert_int_equal(ask(), HOT_STALE);
    get = first;
    get.now_ms = 2000;
    assert_int_equal(ask(), HOT_STALE);
    get = first;
    assert_int_equal(ask(), HOT_ANSWERED);
    copies.holders[HOLDER].map_version++;
    assert_int_equal(ask(), HOT_STALE);
}

static void a_change_that_overtakes_the_reply_voids_it(void **state)
{
    hot_void_key(&copies, get.partition, get.key_hash);
    const struct hot_ticket overtaken = hot_begin_fetch(&copies, &get, BUDGET);
    hot_void_key(&copies, get.partition, get.key_hash);
    end_fetch(overtaken);
    assert_int_not_equal(ask(), HOT_ANSWERED);

    get.now_us += 100000;
    const struct hot_ticket next = hot_begin_fetch(&copies, &get, BUDGET);
    end_fetch(overtaken);
    assert_int_not_equal(ask(), HOT_ANSWERED);
    hot_void_partition(&copies, get.partition);
    end_fetch(next);
    assert_int_not_equal(ask(), HOT_ANSWERED);

    get.now_us += 100000;
    end_fetch(hot_begin_fetch(&copies, &get, BUDGET));
    assert_int_equal(ask(), HOT_ANSWERED);
}

static void it_stays_while_it_is_read_now_and_then(void **state)
{
    for (int second = 1; second <= 12; second++) {
        hot_sweep(&copies, BUDGET);
        if (second % 3 == 0) assert_int_equal(ask(), HOT_ANSWERED);
    }
    for (int second = 0; second < 4; second++) hot_sweep(&copies, BUDGET);
    assert_int_equal(ask(), HOT_UNKNOWN);
}

static void a_hotter_reply_gets_the_room_of_a_colder_one(void **state)
{
    static const char large[4000] = "$";
    const struct hot_grant grant = {VERSION, 2000};
    const int64_t budget = 10000;
    for (get.key_hash = 1; get.key_hash <= 2; get.key_hash++)
        hot_end_fetch(&copies, hot_begin_fetch(&copies, &get, budget), grant,
                      (struct slice){large, sizeof large}, budget);
    hot_end_fetch(&copies, hot_begin_fetch(&copies, &get, budget), grant, (struct slice){large, sizeof large},
                  budget);
    for (int i = 0; i < 100; i++) assert_int_equal(ask(), HOT_NOT_NOW);
    hot_sweep(&copies, budget);
    assert_in_range(copies.bytes, 8000, budget); /* one has gone, and its room is reserved */
    get.now_us += 100000;
    hot_end_fetch(&copies, hot_begin_fetch(&copies, &get, budget), grant, (struct slice){large, sizeof large},
                  budget);
    struct reply out;
    reply_init(&out, 2);
    assert_int_equal(hot_answer(&copies, &get, &out), HOT_ANSWERED);
    reply_free(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_second_of_silence_ends_it, fetch_copy, drop_all),
        cmocka_unit_test_setup_teardown(its_lease_ends_it, fetch_copy, drop_all),
        cmocka_unit_test_setup_teardown(it_belongs_to_one_holder_link_and_map, fetch_copy, drop_all),
        cmocka_unit_test_setup_teardown(a_change_that_overtakes_the_reply_voids_it, fetch_copy, drop_all),
        cmocka_unit_test_setup_teardown(it_stays_while_it_is_read_now_and_then, fetch_copy, drop_all),
        cmocka_unit_test_setup_teardown(a_hotter_reply_gets_the_room_of_a_colder_one, fetch_copy, drop_all),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
