/* SETs that are only written down (crdt/recent.h), against a list of all that were: nothing is forgotten
 * before it is settled, a key's last one is found, and what is taken out is what went in, in its order. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "drawn_limits.h"

#include "crdt/recent.h"

#define STEPS 20000
#define NAMES 300 /* each of another length, from 0 on */

struct model {
    struct recent recent;
    struct recent_set sets[STEPS];
    int first, end; /* those that are kept */
};

static const char letters[NAMES];

/* Some names have the same one. */
static uint64_t hash_of(struct slice name)
{
    return (name.len / 2 + 1) * UINT64_C(0x9e3779b97f4a7c15);
}

static void check_taken(void *context, const struct recent_set *set)
{
    struct model *m = context;
    const struct recent_set *expected = &m->sets[m->first++];
    assert_true(m->first <= m->end && slice_equal(set->name, expected->name));
    assert_true(set->stamp == expected->stamp && set->deadline_ms == expected->deadline_ms);
    assert_true(set->db == expected->db && set->type == expected->type);
}

static void check_found(const struct model *m, const struct recent_set *next)
{
    uint16_t but = stamp_replica(next->stamp);
    uint64_t last = STAMP_NEVER, hash = hash_of(next->name);
    for (int i = m->first; i < m->end; i++)
        if (m->sets[i].db == next->db && m->sets[i].name.len == next->name.len) last = m->sets[i].stamp;
    assert_int_equal(recent_find(&m->recent, next->db, next->name, hash, 0), last);
    uint64_t found = recent_find(&m->recent, next->db, next->name, hash, but);
    assert_true(stamp_replica(last) == but ? found <= last : found == last);
}

static void settle(struct model *m, uint64_t horizon)
{
    recent_settle(&m->recent, horizon);
    int first = m->end - (int)recent_count(&m->recent);
    for (; m->first < first; m->first++) assert_true(stamp_time(m->sets[m->first].stamp) <= horizon);
    if (m->first < m->end) assert_true(stamp_time(m->sets[m->end - 1].stamp) > horizon);
}

static void play(struct model *m, struct prng *prng)
{
    for (uint64_t time = 100; time < 100 + STEPS; time++) {
        uint64_t maker = time / 200 % 2 ? 1 : 1 + prng_below(prng, 3);
        const struct recent_set set = {.name = {letters, prng_below(prng, prng_below(prng, 20) ? 24 : NAMES)},
                                       .stamp = time << STAMP_REPLICA_BITS | maker,
                                       .deadline_ms = prng_below(prng, 2) ? INT64_MIN : (int64_t)time,
                                       .db = (uint8_t)prng_below(prng, 2),
                                       .type = (uint8_t)time};
        check_found(m, &set);
        if (recent_add(&m->recent, &set, hash_of(set.name)))
            m->sets[m->end++] = set;
        else
            recent_take_all(&m->recent, check_taken, m);
        if (prng_below(prng, 30) == 0) settle(m, time - prng_below(prng, 40));
        assert_int_equal(recent_count(&m->recent), m->end - m->first);
        assert_in_range(recent_bytes(&m->recent), 0, RECENT_AGES * LIMIT(recent_bytes));
    }
}

static void test_against_a_list(void **state)
{
    static struct model m;
    struct prng prng;
    prng_seed(&prng, 1);
    for (unsigned round = 0; round < LIMITS_ROUNDS; round++) {
        limits_round(round, 1);
        m.first = m.end = 0;
        play(&m, &prng);
        assert_true(m.end > STEPS / 4);
        recent_free(&m.recent);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_against_a_list)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
