/* Two flows that speak with each other on virtual time, over a network that does all that it may. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdlib.h>

#include "base/check.h"
#include "maelstrom/flow.h"

#define TOTAL (5 * FLOW_WINDOW)

struct end {
    struct flow flow;
    struct bytes written, read;
    json_t *coming; /* messages on their way here */
};

static void take_turn(struct end *e, struct end *other, int64_t now_us, unsigned *seed)
{
    for (int n = rand_r(seed) % 500; n > 0 && e->written.len < TOTAL; n--) {
        uint8_t byte = (uint8_t)rand_r(seed);
        bytes_add(&e->written, &byte, 1);
        bytes_add(&e->flow.out, &byte, 1);
    }
    json_t *body = flow_tell(&e->flow, now_us);
    assert_true(flow_due_us(&e->flow) > now_us);
    for (int copies = rand_r(seed) % 3; body && copies > 0; copies--) json_array_append(other->coming, body);
    json_decref(body);
    size_t any = (size_t)rand_r(seed) % 50;
    if (any < json_array_size(e->coming)) {
        assert_true(flow_hear(&e->flow, json_array_get(e->coming, any), now_us));
        json_array_remove(e->coming, any);
    }
    if (rand_r(seed) % 30 == 0) flow_read(&e->flow, &e->read);
}

static void all_arrives_once_and_in_order(void **state)
{
    for (unsigned run = 1; run <= 10; run++) {
        struct end ends[2] = {{.coming = json_array()}, {.coming = json_array()}};
        unsigned seed = run;
        for (int64_t ms = 0; ms < 30000; ms++) take_turn(&ends[ms % 2], &ends[1 - ms % 2], ms * 1000, &seed);
        for (int i = 0; i < 2; i++) {
            assert_int_equal(ends[i].read.len, TOTAL);
            assert_memory_equal(ends[i].read.ptr, ends[!i].written.ptr, TOTAL);
            assert_true(flow_due_us(&ends[i].flow) == INT64_MAX);
            bytes_free(&ends[i].read);
            bytes_free(&ends[!i].written);
            bytes_free(&ends[i].flow.out);
            json_decref(ends[i].coming);
        }
    }
}

static void nonsense_is_refused(void **state)
{
    static const struct {
        json_int_t at, has;
        const char *data;
    } cases[] = {{0, 0, NULL},           {0, 0, "0"},          {0, 0, "0x"}, {-1, 0, "00"},
                 {FLOW_WINDOW, 0, "00"}, {INT64_MAX, 0, "00"}, {0, 1, ""}};
    struct flow flow = {0};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        json_t *body =
            json_pack("{s:I, s:I, s:s?}", "at", cases[i].at, "has", cases[i].has, "data", cases[i].data);
        assert_false(flow_hear(&flow, body, 0));
        json_decref(body);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_arrives_once_and_in_order),
        cmocka_unit_test(nonsense_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
