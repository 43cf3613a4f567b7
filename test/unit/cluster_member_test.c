/* The table of members (cluster/member.h): however nodes tell each other theirs, in whatever order and how
 * often, they come to the same; a new life ends the earlier ones and never has a stamp's replica that is in
 * use; bad tables change nothing. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdlib.h>

#include "base/prng.h"
#include "cluster/member.h"

#define NODES 4

static const struct member address = {.port = 7101, .client_port = 7001, .host = "10.0.0.1"};

static void tell(const struct members *from, struct members *to)
{
    struct reply out;
    reply_init(&out, 2);
    members_write(from, true, &out);
    assert_true(members_merge(to, true, (const uint8_t *)out.begin, reply_len(&out)));
    reply_free(&out);
}

static void assert_same(const struct members *a, const struct members *b)
{
    for (uint16_t r = 0; r < MEMBER_REPLICAS; r++) {
        assert_int_equal(a->of[r].state, b->of[r].state);
        assert_int_equal(a->of[r].round, b->of[r].round);
        assert_int_equal(a->of[r].birth, b->of[r].birth);
        assert_string_equal(a->of[r].host, b->of[r].host);
        assert_true(a->of[r].port == b->of[r].port && a->of[r].client_port == b->of[r].client_port);
    }
}

static void test_all_come_to_the_same(void **state)
{
    struct members *of = calloc(NODES, sizeof *of);
    struct prng prng;
    assert_non_null(of);
    prng_seed(&prng, 1);
    for (int round = 0; round < 300; round++) {
        for (int step = 0; step < 30; step++) {
            unsigned node = (unsigned)prng_below(&prng, NODES);
            uint16_t own = member_next(&of[node], (uint16_t)((node + 1) * MEMBER_LIVES));
            bool lives = own && member_node(own) == node + 1;
            if (prng_below(&prng, 3))
                tell(&of[node], &of[prng_below(&prng, NODES)]);
            else if (lives && prng_below(&prng, 2))
                member_advance(&of[node], own, MEMBER_SERVES);
            else
                assert_int_equal(member_node(member_begin_life(&of[node], node + 1, &address)), node + 1);
        }
        for (int from = 0; from < NODES; from++)
            for (int to = 0; to < NODES; to++) tell(&of[from], &of[to]);
        tell(&of[NODES - 1], &of[0]);
        for (int node = 1; node < NODES; node++) assert_same(&of[0], &of[node]);
        for (unsigned node = 1; node <= NODES; node++) { /* one life at a time */
            int lives = 0;
            for (unsigned r = node * MEMBER_LIVES; r < (node + 1) * MEMBER_LIVES; r++)
                lives += member_lives(&of[0], (uint16_t)r);
            assert_true(lives <= 1);
        }
    }
    free(of);
}

static void test_lives_follow_each_other(void **state)
{
    struct members *members = calloc(1, sizeof *members);
    assert_non_null(members);
    for (int life = 0; life < 3 * MEMBER_LIVES; life++) {
        uint16_t replica = member_begin_life(members, 63, &address);
        assert_int_equal(replica, 63 * MEMBER_LIVES + life % MEMBER_LIVES);
        assert_int_equal(members->of[replica].round, life / MEMBER_LIVES);
        assert_int_equal(member_next(members, 1), replica);
        assert_false(member_any_serves(members));
        assert_true(member_advance(members, replica, MEMBER_SERVES));
        assert_false(member_advance(members, replica, MEMBER_JOINS));
        assert_true(member_any_serves(members));
    }
    free(members);
}

static void test_two_lives_with_one_number_end(void **state)
{
    struct members *of = calloc(3, sizeof *of);
    struct member born = address;
    struct reply out;
    assert_non_null(of);
    for (int i = 0; i < 2; i++) {
        born.birth = 100 + (uint64_t)i;
        member_serve(&of[i], member_begin_life(&of[i], 1, &born));
    }
    const struct member *life = &of[1].of[MEMBER_LIVES];
    reply_init(&out, 2);
    members_write(&of[0], false, &out); /* by a node that knows no births */
    assert_true(members_merge(&of[1], false, (const uint8_t *)out.begin, reply_len(&out)));
    assert_true(life->state == MEMBER_SERVES && life->birth == 101);
    of[2] = of[0];
    tell(&of[1], &of[2]);
    tell(&of[0], &of[1]);
    assert_same(&of[1], &of[2]);
    assert_true(life->state == MEMBER_LOST && life->birth == 100);
    reply_free(&out);
    free(of);
}

static void test_bad_tables(void **state)
{
    struct members *members = calloc(2, sizeof *members);
    struct prng prng;
    struct reply out;
    assert_non_null(members);
    prng_seed(&prng, 2);
    for (unsigned node = 1; node < 6; node++) member_begin_life(&members[0], node, &address);
    reply_init(&out, 2);
    members_write(&members[0], true, &out);
    size_t len = reply_len(&out), entry = len / 5;
    for (size_t cut = 0; cut <= len; cut++) {
        struct members before = members[1];
        uint8_t *part = malloc(cut ? cut : 1);
        assert_non_null(part);
        memcpy(part, out.begin, cut);
        bool is_whole = cut % entry == 0;
        assert_int_equal(members_merge(&members[1], true, part, cut), is_whole);
        if (!is_whole) assert_memory_equal(&before, &members[1], sizeof before);
        free(part);
    }
    for (int round = 0; round < 20000; round++) {
        uint8_t *bytes = malloc(len);
        assert_non_null(bytes);
        memcpy(bytes, out.begin, len);
        for (int flips = 0; flips < 3; flips++) bytes[prng_below(&prng, len)] = (uint8_t)prng_next(&prng);
        members_merge(&members[1], true, bytes, len);
        free(bytes);
    }
    for (uint16_t r = 0; r < MEMBER_REPLICAS; r++) {
        assert_true(members[1].of[r].state <= MEMBER_GONE && (r >= MEMBER_LIVES || !members[1].of[r].state));
        assert_non_null(memchr(members[1].of[r].host, 0, MEMBER_HOST_MAX));
    }
    reply_free(&out);
    free(members);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_all_come_to_the_same), cmocka_unit_test(test_lives_follow_each_other),
        cmocka_unit_test(test_two_lives_with_one_number_end), cmocka_unit_test(test_bad_tables)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
