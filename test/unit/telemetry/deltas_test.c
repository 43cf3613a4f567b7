/* Delta temporality: whatever happens to requests and totals, each increase is delivered once. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/prng.h"
#include "telemetry/export/deltas.h"

#define SERIES 20

static struct metric_series series_of(unsigned name, double value)
{
    struct metric_series series = {.value = value, .count = (uint64_t)value, .label_count = 1};
    series.bins[name % METRIC_BINS] = series.count;
    snprintf(series.labels[0].value, sizeof series.labels[0].value, "%u", name);
    return series;
}

static bool observe(struct deltas *deltas, unsigned name, double value)
{
    struct metric_series series = series_of(name, value);
    return deltas_observe(deltas, METRIC_ERROR_REPLIES, &series);
}

static void read_unsent(const struct deltas *deltas, double amounts[SERIES])
{
    for (struct metric_series series = {0}; deltas_next(deltas, METRIC_ERROR_REPLIES, &series);) {
        unsigned long name = strtoul(series.labels[0].value, NULL, 10);
        assert_true(name < SERIES && series.value >= 0);
        assert_true(series.count == (uint64_t)series.value &&
                    series.bins[name % METRIC_BINS] == series.count);
        amounts[name] += series.value;
    }
}

/* Series come and go, the totals are reset, and requests are accepted, refused or stay out for a while. */
static void play(uint64_t seed)
{
    double totals[SERIES] = {0}, happened[SERIES] = {0}, received[SERIES] = {0}, request[SERIES] = {0};
    int64_t received_until_us = 0, request_until_us = 0;
    struct deltas *deltas = deltas_create(0);
    struct prng prng;
    bool is_out = false;
    prng_seed(&prng, seed);
    for (int64_t now_us = 1; now_us <= 200; now_us++) {
        bool is_calm = now_us > 195, resets = !is_calm && prng_below(&prng, 15) == 0;
        deltas_begin_round(deltas, now_us, resets);
        for (unsigned i = 0; i < SERIES; i++) {
            double increase = is_calm || prng_below(&prng, 4) ? 0 : (double)prng_below(&prng, 100);
            totals[i] = (resets ? 0 : totals[i]) + increase;
            happened[i] += increase;
            if (totals[i] > 0) assert_true(observe(deltas, i, totals[i]));
        }
        if (!is_out) {
            for (int i = 0; i < SERIES; i++) request[i] = 0;
            read_unsent(deltas, request);
            assert_int_equal(deltas_since_us(deltas), received_until_us);
            request_until_us = now_us;
            deltas_post(deltas);
        }
        enum { ACCEPTED, REFUSED, STILL_OUT } fate = is_calm ? ACCEPTED : prng_below(&prng, 3);
        is_out = fate == STILL_OUT;
        if (fate == REFUSED) deltas_recall(deltas);
        if (fate != ACCEPTED) continue;
        for (int i = 0; i < SERIES; i++) received[i] += request[i];
        received_until_us = request_until_us;
    }
    assert_memory_equal(received, happened, sizeof received);
    deltas_destroy(deltas);
}

static void increases_add_up(void **state)
{
    for (uint64_t seed = 1; seed <= 20; seed++) play(seed);
}

static void a_total_that_falls_counts_from_zero(void **state)
{
    static const double totals[] = {10, 15, 3, 4};
    double unsent[SERIES] = {0};
    struct deltas *deltas = deltas_create(0);
    for (int i = 0; i < 4; i++) {
        deltas_begin_round(deltas, i + 1, false);
        observe(deltas, 0, totals[i]);
    }
    read_unsent(deltas, unsent);
    assert_true(unsent[0] == 19);
    deltas_destroy(deltas);
}

static void series_are_bounded_and_room_comes_back(void **state)
{
    struct deltas *deltas = deltas_create(0);
    deltas_begin_round(deltas, 1, false);
    for (unsigned i = 0; i < DELTAS_SERIES_MAX; i++) assert_true(observe(deltas, i, 1));
    assert_false(observe(deltas, DELTAS_SERIES_MAX, 1));
    for (int round = 2; round <= 4; round++) {
        deltas_post(deltas);
        deltas_begin_round(deltas, round, round == 2);
    }
    assert_true(observe(deltas, DELTAS_SERIES_MAX, 1));
    deltas_destroy(deltas);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(increases_add_up),
        cmocka_unit_test(a_total_that_falls_counts_from_zero),
        cmocka_unit_test(series_are_bounded_and_room_comes_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
