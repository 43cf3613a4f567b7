/* A change's context does not grow with the origins that have ended, and is read exactly or not at all. */
#include "crdt_show.h"

#define ORIGINS 12
#define TIMES   6

/* ---- the encoding ---- */

static bool is_chosen(const void *user, uint16_t alias)
{
    return *(const uint64_t *)user >> alias & 1;
}

static bool vector_equal(const struct vector *one, const struct vector *other)
{
    return vector_dominates(one, other) && vector_dominates(other, one);
}

/* The receiver's vector grows, and each sender's differs from it in a few entries. */
static void read_contexts(const struct origins *origins, struct prng *prng, unsigned outcomes[2])
{
    uint64_t times[3][ORIGINS + 1] = {{0}};
    struct vector mine = {times[0], ORIGINS + 1};
    struct vector sent = {times[1], ORIGINS + 1};
    struct vector read = {times[2], ORIGINS + 1};
    struct context_cache cache = {0};
    struct buffer context = {0};
    uint64_t chosen = 0;
    for (unsigned alias = 1; alias <= ORIGINS; alias++) mine.times[alias] = prng_below(prng, TIMES);
    for (int step = 0; step < 50; step++) {
        if (prng_below(prng, 4) == 0) chosen = prng_next(prng);
        if (prng_below(prng, 4) == 0) mine.times[1 + prng_below(prng, ORIGINS)]++;
        vector_copy(&sent, &mine);
        for (uint64_t left = prng_below(prng, 3); left > 0; left--)
            sent.times[1 + prng_below(prng, ORIGINS)] = prng_below(prng, TIMES);
        buffer_clear(&context);
        context_write(origins, &sent, is_chosen, &chosen, &context);
        const bool matches = context_fold_matches(origins, &mine, &(struct vector){0}, slice_of(&context));
        const bool is_read = context_read(origins, &mine, slice_of(&context), &read, &cache);
        assert_true(!is_read || (vector_equal(&read, &sent) && vector_dominates(&mine, &sent)));
        assert_true(is_read || !matches || !vector_dominates(&mine, &sent));
        assert_true(matches || !vector_equal(&mine, &sent));
        assert_true(context_fold_matches(origins, &(struct vector){0}, &sent, slice_of(&context)));
        outcomes[is_read]++;
    }
    buffer_free(&context);
}

static void test_a_context_is_read_exactly_or_not_at_all(void **state)
{
    static struct origins origins;
    struct prng prng;
    unsigned outcomes[2] = {0};
    prng_seed(&prng, 1);
    for (unsigned i = 0; i < ORIGINS; i++) origins_intern(&origins, prng_next(&prng));
    for (int round = 0; round < 2000; round++) read_contexts(&origins, &prng, outcomes);
    assert_true(outcomes[false] > 1000 && outcomes[true] > 1000);
}

/* ---- in a cluster ---- */

static void begin_with_restarts(uint64_t seed, int restarts)
{
    world_begin("origins that have ended", seed, 3, 0);
    for (int i = 0; i < restarts; i++) {
        run(&world.nodes[i % 3], "INCR count");
        deliver_all();
        restart(&world.nodes[i % 3], NULL);
    }
    FOR_EACH_MEMBER(node) run(node, "INCR count");
    deliver_all();
    rest(2);
}

static struct slice last_context(const struct node *node)
{
    struct slice seen;
    change_at(node, change_count(node) - 1, &seen);
    return seen;
}

static bool can_unfold_last(struct node *to, const struct node *from)
{
    struct translation translation;
    translate_from(to, from, &translation);
    const struct slice context = localize(&translation, CRDT_CONTEXT, last_context(from));
    const bool can = crdt_can_unfold(to->crdt, NULL, context);
    free_message(context);
    return can;
}

static void test_only_running_origins_are_listed(void **state)
{
    begin_with_restarts(1, 45);
    FOR_EACH_MEMBER(node) {
        run(node, "INCR count");
        assert_int_equal(last_context(node).len, CONTEXT_FOLD_BYTES + 3 * sizeof(uint64_t));
    }
    FOR_EACH_PAIR(to, from) assert_true(can_unfold_last(to, from));
    deliver_all();
    FOR_EACH_MEMBER(node) {
        run(node, "GET count");
        assert_true(word_is(answer.words[0], "51"));
    }
    world_end();
}

/* A's removal had not seen the element, though it has seen later changes of origins that have ended. */
static void test_a_fold_does_not_cover_what_its_sender_lacks(void **state)
{
    struct node *a = &world.nodes[0];
    struct node *b = &world.nodes[1];
    struct node *c = &world.nodes[2];
    begin_with_restarts(1, 6);
    restart(c, NULL);
    run(c, "SADD set unseen");
    deliver(b, c, 1);
    lose_changes(c);
    crdt_set_away(a->crdt, member_bits());
    advance_clock(a, now_of(c) + 1000);
    run(a, "SADD set seen");
    deliver(b, a, 1);
    restart(a, NULL);
    crdt_set_away(a->crdt, member_bits());
    crdt_set_members(a->crdt, member_bits(), member_bits());
    run(a, "DEL set");
    assert_false(can_unfold_last(b, a));
    deliver(b, a, 1);
    run(b, "SMEMBERS set");
    assert_true(answer.count == 1 && word_is(answer.words[0], "unseen"));
    world_end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_context_is_read_exactly_or_not_at_all),
                                       world_test(test_only_running_origins_are_listed),
                                       world_test(test_a_fold_does_not_cover_what_its_sender_lacks)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
