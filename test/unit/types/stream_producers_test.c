/* stream_producers: random additions and removals of receipts against an array; copies, compaction, freeing
 * in steps, exact memory; failing allocations change no receipt. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "test/unit/support/drawn_limits.h"
#include "test/unit/support/ordered_util.h"
#include "types/stream_producers.h"

#define PRODUCERS 5
#define NAMES     150
#define TIMES     50

struct model {
    struct slab slab;
    struct test_value stream;
    struct prng prng;
    uint64_t ms[PRODUCERS][NAMES]; /* of the entry's ID; 0: there is no such receipt */
};

static struct slice name_of(uint64_t number)
{
    static const char filler[NAMES] = {0};
    return (struct slice){filler, number};
}

static void compare(const struct model *m, const struct value *stream)
{
    uint32_t producers = 0;
    stream_verify(stream);
    for (uint64_t p = 0; p < PRODUCERS; p++) {
        uint32_t count = 0;
        uint32_t early = 0;
        for (uint64_t n = 0; n < NAMES; n++) {
            const struct stream_receipt *receipt = stream_receipt_find(stream, name_of(p), name_of(n));
            assert_int_equal(receipt ? stream_receipt_id(receipt).ms : 0, m->ms[p][n]);
            count += receipt != NULL;
            early += receipt && m->ms[p][n] < TIMES / 2;
        }
        if (count == 0) continue;
        producers++;
        const struct stream_producer *producer = stream_producer_find(stream, name_of(p));
        assert_int_equal(producer->by_entry.count, count);
        assert_int_equal(stream_receipts_before(stream, producer, TIMES / 2), early);
    }
    assert_int_equal(stream_producer_count(stream), producers);
}

static void change(struct model *m)
{
    struct value *stream = &m->stream.value;
    const uint64_t p = prng_below(&m->prng, PRODUCERS);
    const uint64_t n = prng_below(&m->prng, p < 2 ? 2 : NAMES); /* two producers come and go */
    const struct stream_id id = {1 + prng_below(&m->prng, TIMES), 0};
    if (m->ms[p][n]) {
        stream_receipt_remove(stream, stream_producer_find(stream, name_of(p)),
                              stream_receipt_find(stream, name_of(p), name_of(n)));
        m->ms[p][n] = 0;
        return;
    }
    const bool fails = prng_below(&m->prng, 4) == 0;
    if (fails) slab_inject_failure(&m->slab, 1 + prng_below(&m->prng, 4), true);
    const int result = stream_receipt_add(stream, name_of(p), name_of(n), id);
    slab_inject_failure(&m->slab, 0, false);
    assert_true(result == VALUE_OK || fails);
    if (result == VALUE_OK) m->ms[p][n] = id.ms;
}

static void compact(struct model *m)
{
    uint64_t cursor = 0;
    uint32_t work = 0;
    slab_compaction_begin(&m->slab);
    while (!stream_compact_some(&m->stream.value, &cursor, &work))
        work = 1 + (uint32_t)prng_below(&m->prng, 20);
    slab_compaction_end(&m->slab, false);
}

static void copy(struct model *m)
{
    struct test_value to;
    uint32_t cursor = 0;
    uint32_t work = UINT32_MAX;
    test_value_init(&to, &m->slab, STREAM_EMPTY_AREA);
    assert_int_equal(stream_copy_some(&m->stream.value, &to.value, &cursor, &work), VALUE_OK);
    compare(m, &to.value);
    stream_free(&to.value);
    free(to.value.bytes);
}

static void test_model(void **state)
{
    static struct model m;
    limits_round(1, test_seed());
    assert_int_equal(slab_init(&m.slab, &map_memory, 64U << 20), 0);
    prng_seed(&m.prng, 1);
    test_value_init(&m.stream, &m.slab, STREAM_EMPTY_AREA);
    for (int step = 0; step < 5000; step++) {
        change(&m);
        if (step % 97 == 0) compact(&m);
        if (step % 101 == 0) copy(&m);
        if (step % 20) continue;
        compare(&m, &m.stream.value);
        assert_int_equal(stream_memory(&m.stream.value), m.slab.used_bytes);
    }
    uint32_t cursor = 0;
    uint32_t work = 1;
    while (!stream_free_some(&m.stream.value, &cursor, &work)) work = 7;
    assert_int_equal(m.slab.used_bytes, 0);
    free(m.stream.value.bytes);
    slab_destroy(&m.slab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_model)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
