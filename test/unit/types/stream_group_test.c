/* stream_group: random changes of groups, consumers and pending entries against arrays; copies, compaction,
 * freeing in steps, exact memory; failing allocations change nothing. How far a group has read is compared
 * with a real Redis by test/blackbox/commands/stream_group_test.py. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "copy_steps.h"
#include "test/unit/support/drawn_limits.h"
#include "test/unit/support/ordered_util.h"
#include "types/stream_group.h"

#define GROUPS    3
#define CONSUMERS 4
#define IDS       400

static const char *const names[CONSUMERS] = {"a", "", "consumer of a longer name", "b"};

struct known {
    int consumer; /* -1: not pending */
    int64_t delivered_ms;
    uint64_t deliveries;
};

struct model {
    struct slab slab;
    struct test_value stream;
    struct prng prng;
    bool groups[GROUPS], consumers[GROUPS][CONSUMERS];
    struct known pending[GROUPS][IDS];
};

static struct slice name_of(int i)
{
    return (struct slice){names[i], strlen(names[i])};
}

/* Some share a millisecond, some are beyond what a score can tell apart. */
static struct stream_id id_of(int i)
{
    uint64_t ms = (uint64_t)i / 4;
    if (i >= IDS / 2) ms += UINT64_MAX - IDS;
    return (struct stream_id){ms, (uint64_t)(i % 4) << (i % 3 * 30)};
}

static bool resize_never(struct value *value, uint32_t len)
{
    return false;
}

static int below(struct model *m, int limit)
{
    return (int)prng_below(&m->prng, (uint64_t)limit);
}

/* ---- comparison ---- */

static int order_of(const void *a, const void *b)
{
    return stream_id_compare(id_of(*(const int *)a), id_of(*(const int *)b));
}

static void compare_tree(const struct model *m, const struct value *stream, const struct zset_tree *tree,
                         int g, int consumer)
{
    int sorted[IDS], n = 0;
    for (int i = 0; i < IDS; i++)
        if (m->pending[g][i].consumer >= 0 && (consumer < 0 || m->pending[g][i].consumer == consumer))
            sorted[n++] = i;
    qsort(sorted, (size_t)n, sizeof *sorted, order_of);
    assert_int_equal(tree->count, n);
    for (int i = 0; i < n; i++) {
        const struct known *known = &m->pending[g][sorted[i]];
        struct stream_id id = id_of(sorted[i]);
        const struct stream_pending *pending = stream_pending_at(stream, tree, (uint32_t)i);
        assert_int_equal(stream_id_compare(stream_pending_id(pending), id), 0);
        assert_int_equal(pending->delivered_ms, known->delivered_ms);
        assert_int_equal(pending->deliveries, known->deliveries);
        assert_true(slice_equal(stream_consumer_name(stream_pending_consumer(stream, pending)),
                                name_of(known->consumer)));
        assert_int_equal(stream_pending_lower(stream, tree, id), i);
    }
}

static void compare(const struct model *m, const struct value *stream)
{
    uint64_t groups = 0;
    stream_verify(stream);
    for (int g = 0; g < GROUPS; g++) {
        struct stream_group *group = stream_group_find(stream, name_of(g));
        assert_int_equal(group != NULL, m->groups[g]);
        if (!group) continue;
        groups++;
        assert_int_equal(group->last_id.ms, g);
        compare_tree(m, stream, &group->pending, g, -1);
        for (int c = 0; c < CONSUMERS; c++) {
            struct stream_consumer *consumer = stream_consumer_find(stream, group, name_of(c));
            assert_int_equal(consumer != NULL, m->consumers[g][c]);
            if (!consumer) continue;
            assert_int_equal(consumer->seen_ms, g * 10 + c);
            compare_tree(m, stream, &consumer->pending, g, c);
        }
    }
    assert_int_equal(stream_group_count(stream), groups);
}

/* ---- changes ---- */

static void change_group(struct model *m, int g)
{
    struct value *stream = &m->stream.value;
    if (!m->groups[g]) {
        struct stream_group *group = stream_group_add(stream, name_of(g));
        if (!group) return;
        group->last_id.ms = (uint64_t)g;
        m->groups[g] = true;
        return;
    }
    if (below(m, 20)) return;
    uint8_t cut[STREAM_EMPTY_AREA];
    uint32_t cursor = 0, work = 1;
    stream_group_remove(stream, stream_group_find(stream, name_of(g)), cut);
    struct value gone = {.slab = &m->slab, .bytes = cut, .len = sizeof cut, .resize = resize_never};
    while (!stream_free_some(&gone, &cursor, &work)) work = 1 + (uint32_t)below(m, 30);
    m->groups[g] = false;
    memset(m->consumers[g], 0, sizeof m->consumers[g]);
    for (int i = 0; i < IDS; i++) m->pending[g][i].consumer = -1;
}

static void change_consumer(struct model *m, int g, int c)
{
    struct value *stream = &m->stream.value;
    struct stream_group *group = stream_group_find(stream, name_of(g));
    if (!m->consumers[g][c]) {
        struct stream_consumer *consumer = stream_consumer_add(stream, group, name_of(c));
        if (!consumer) return;
        consumer->seen_ms = g * 10 + c;
        m->consumers[g][c] = true;
    } else if (below(m, 10) == 0) {
        stream_consumer_remove(stream, group, stream_consumer_find(stream, group, name_of(c)));
        m->consumers[g][c] = false;
        for (int i = 0; i < IDS; i++)
            if (m->pending[g][i].consumer == c) m->pending[g][i].consumer = -1;
    }
}

static void change_pending(struct model *m, int g, int c, int i)
{
    struct value *stream = &m->stream.value;
    struct stream_group *group = stream_group_find(stream, name_of(g));
    struct stream_consumer *consumer = stream_consumer_find(stream, group, name_of(c));
    struct stream_pending *pending = stream_pending_find(stream, group, id_of(i));
    assert_int_equal(pending != NULL, m->pending[g][i].consumer >= 0);
    if (pending && below(m, 3) == 0) {
        stream_pending_remove(stream, group, pending);
        m->pending[g][i].consumer = -1;
    } else if (consumer) {
        struct known now = {c, below(m, 1000), (uint64_t)below(m, 9)};
        if (stream_pending_set(stream, group, consumer, id_of(i), now.delivered_ms, now.deliveries) ==
            VALUE_OK)
            m->pending[g][i] = now;
    }
}

static void change(struct model *m, bool failing)
{
    int g = below(m, GROUPS), c = below(m, CONSUMERS), what = below(m, 50);
    if (failing) slab_inject_failure(&m->slab, 1 + prng_below(&m->prng, 4), true);
    if (what == 0 || !m->groups[g])
        change_group(m, g);
    else if (what < 5)
        change_consumer(m, g, c);
    else
        change_pending(m, g, c, below(m, IDS));
    slab_inject_failure(&m->slab, 0, false);
}

/* ---- the whole ---- */

static void compact(struct model *m)
{
    uint64_t cursor = 0;
    uint32_t work = 0;
    slab_compaction_begin(&m->slab);
    while (!stream_compact_some(&m->stream.value, &cursor, &work)) work = 1 + (uint32_t)below(m, 50);
    slab_compaction_end(&m->slab, false);
}

static void copy(struct model *m, bool failing)
{
    struct test_value to;
    uint64_t used = m->slab.used_bytes;
    test_value_init(&to, &m->slab, STREAM_EMPTY_AREA);
    if (failing) slab_inject_failure(&m->slab, 1 + prng_below(&m->prng, 100), true);
    int done = copy_in_steps(stream_copy_some, stream_free, &m->stream.value, &to.value, &m->prng);
    slab_inject_failure(&m->slab, 0, false);
    assert_true(failing || done == VALUE_OK);
    if (done == VALUE_OK) {
        compare(m, &to.value);
        assert_int_equal(m->slab.used_bytes - used, stream_memory(&to.value));
        stream_free(&to.value);
    }
    assert_int_equal(m->slab.used_bytes, used);
    free(to.value.bytes);
}

static void run_models(bool has_meta, int steps)
{
    uint64_t seed = test_seed();
    for (unsigned round = 0; round < LIMITS_ROUNDS; round++) {
        struct model *m = calloc(1, sizeof *m);
        limits_round(round, seed);
        prng_seed(&m->prng, seed + round);
        assert_int_equal(slab_init(&m->slab, &map_memory, 64u << 20), 0);
        m->slab.has_meta = has_meta;
        test_value_init(&m->stream, &m->slab, STREAM_EMPTY_AREA);
        for (int g = 0; g < GROUPS; g++)
            for (int i = 0; i < IDS; i++) m->pending[g][i].consumer = -1;
        for (int step = 0; step < steps; step++) {
            bool failing = below(m, 4) == 0;
            change(m, failing);
            if (step % 97 == 0) compact(m);
            if (step % 101 == 0) copy(m, failing);
            if (step % 20) continue;
            compare(m, &m->stream.value);
            assert_int_equal(stream_memory(&m->stream.value), m->slab.used_bytes);
        }
        uint32_t cursor = 0, work = 1;
        while (!stream_free_some(&m->stream.value, &cursor, &work)) work = 1 + (uint32_t)below(m, 30);
        assert_int_equal(m->slab.used_bytes, 0);
        slab_destroy(&m->slab);
        free(m->stream.value.bytes);
        free(m);
    }
}

static void test_model(void **state)
{
    run_models(false, 10000);
}

/* Groups share their trees with sorted sets, but carry no metadata. */
static void test_model_in_slab_with_meta(void **state)
{
    run_models(true, 2000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_model),
                                       cmocka_unit_test(test_model_in_slab_with_meta)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
