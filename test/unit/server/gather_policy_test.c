/* gather_policy: how many shards serve, on a model of a machine. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "shard/clients/gather_policy.h"

#define COUNT   8
#define TICK_US INT64_C(100000)

struct machine {
    struct gather_policy policy;
    unsigned used, changes;
    int64_t now_us;
    unsigned work, cpus; /* what the clients ask for and what the shards can get, in thousandths of a CPU */
    unsigned clients;
};

static unsigned least(unsigned a, unsigned b)
{
    return a < b ? a : b;
}

/* Returns the ticks in which more than one shard served. */
static unsigned run(struct machine *m, unsigned ticks)
{
    unsigned spread = 0;
    for (; ticks; ticks--) {
        struct gather_load loads[COUNT];
        const unsigned wanted = least(m->work / m->used, 1000);
        const unsigned busy = least(wanted, m->cpus / m->used);
        for (unsigned i = 0; i < m->used; i++)
            loads[i] = (struct gather_load){(uint16_t)busy, (uint16_t)(wanted - busy), m->clients / m->used};
        m->now_us += TICK_US;
        const unsigned next = gather_policy_decide(&m->policy, loads, m->used, COUNT, m->now_us);
        assert_in_range(next, 1, COUNT);
        m->changes += next != m->used;
        m->used = next;
        spread += next > 1;
    }
    return spread;
}

static void a_light_load_or_a_single_client_stays_on_one_shard(void **state)
{
    (void)state;
    assert_int_equal(run(&(struct machine){.used = 1, .work = 700, .cpus = 8000, .clients = 50}, 600), 0);
    assert_int_equal(run(&(struct machine){.used = 1, .work = 1000, .cpus = 8000, .clients = 1}, 600), 0);
}

static void shards_follow_the_load_up_at_once_and_down_slowly(void **state)
{
    (void)state;
    struct machine m = {.used = 1, .work = 7000, .cpus = 8000, .clients = 50};
    run(&m, 3);
    assert_int_equal(m.used, COUNT);
    m.work = 100;
    run(&m, 9);
    assert_int_equal(m.used, COUNT);
    run(&m, 80);
    assert_int_equal(m.used, 1);
}

static void any_steady_load_comes_to_rest_with_enough_shards(void **state)
{
    (void)state;
    for (unsigned work = 0; work <= 8000; work += 50) {
        struct machine m = {.used = 1 + work / 50 % COUNT, .work = work, .cpus = 8000, .clients = 50};
        run(&m, 200);
        m.changes = 0;
        run(&m, 600);
        assert_int_equal(m.changes, 0);
        assert_true(m.used == COUNT || work / m.used < 750);
    }
}

static void more_shards_are_rarely_tried_while_they_get_no_cpu(void **state)
{
    (void)state;
    struct machine m = {.used = 1, .work = 4000, .cpus = 1100, .clients = 50};
    assert_in_range(run(&m, 1200), 5, 25);
    m.cpus = 8000;
    run(&m, 310);
    assert_int_equal(m.used, COUNT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_light_load_or_a_single_client_stays_on_one_shard),
        cmocka_unit_test(shards_follow_the_load_up_at_once_and_down_slowly),
        cmocka_unit_test(any_steady_load_comes_to_rest_with_enough_shards),
        cmocka_unit_test(more_shards_are_rarely_tried_while_they_get_no_cpu),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
