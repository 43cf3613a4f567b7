/* The flight recorder over more than a day of made-up snapshots, and read while it is written
 * (telemetry/recorder.h); the bound on series (telemetry/metrics.h). */
#include "telemetry/recorder.h"

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <cmocka.h>

#include "telemetry/snapshot.h"

#define SECOND_US INT64_C(1000000)

struct scene {
    struct node node;
    struct config config;
    struct report *report;
    struct histogram latency;
    struct snapshot snapshot;
    struct recorder *recorder;
    _Atomic bool is_over;
};

static int begin(void **state)
{
    struct scene *s = *state = aligned_alloc(64, sizeof *s);
    memset(s, 0, sizeof *s);
    config_init(&s->config);
    s->report = report_create(SHARDS_MAX, 16);
    s->report->shard_count = 2;
    s->snapshot = (struct snapshot){.node = &s->node,
                                    .config = &s->config,
                                    .report = s->report,
                                    .latency = &s->latency,
                                    .disk_free_bytes = -1,
                                    .role = ""};
    s->recorder = recorder_create(0);
    return 0;
}

static int end(void **state)
{
    struct scene *s = *state;
    recorder_destroy(s->recorder);
    report_free(s->report);
    config_free(&s->config);
    free(s);
    return 0;
}

/* In second n there are n commands, and n % 100 clients. */
static void pass(struct scene *s, int64_t seconds)
{
    for (int64_t i = 0; i < seconds; i++) {
        s->snapshot.machine_us = s->snapshot.monotonic_us += SECOND_US;
        uint64_t n = (uint64_t)(s->snapshot.monotonic_us / SECOND_US);
        s->report->total.commands += n;
        s->report->total.clients_of_node = n % 100;
        recorder_add(s->recorder, &s->snapshot);
    }
}

static int64_t newest(const struct scene *s, uint16_t id)
{
    int64_t value;
    assert_int_equal(recorder_copy(s->recorder, RECORDER_SECONDS, &id, 1, 1, &value), 1);
    return value;
}

static const uint16_t ids[] = {RECORDER_TIME_US, METRIC_COMMANDS, METRIC_CONNECTED_CLIENTS,
                               METRIC_ARCHIVE_LAG_US};
static int64_t rows[RECORDER_MINUTES_MAX][ARRAY_LEN(ids)];

static void a_day_and_an_hour(void **state)
{
    struct scene *s = *state;
    const int64_t seconds = 25 * 3600;
    assert_int_equal(recorder_copy(s->recorder, RECORDER_SECONDS, ids, 4, SIZE_MAX, rows[0]), 0);
    pass(s, seconds);
    assert_int_equal(recorder_copy(s->recorder, RECORDER_SECONDS, ids, 4, SIZE_MAX, rows[0]), 900);
    for (int64_t i = 0, n = seconds - 899; i < 900; i++, n++)
        assert_memory_equal(rows[i], ((int64_t[]){n * SECOND_US, n, n % 100, RECORDER_UNKNOWN}),
                            sizeof rows[i]);
    assert_int_equal(recorder_copy(s->recorder, RECORDER_MINUTES, ids, 4, SIZE_MAX, rows[0]), 1440);
    for (int64_t i = 0, n = 3660; i < 1440; i++, n += 60) {
        int64_t most = n % 100 < 59 ? 99 : n % 100;
        assert_memory_equal(rows[i], ((int64_t[]){n * SECOND_US, 60 * n - 1770, most, RECORDER_UNKNOWN}),
                            sizeof rows[i]);
    }
}

static void a_minute_keeps_the_least_room(void **state)
{
    struct scene *s = *state;
    int64_t least;
    for (int i = 0; i < 60; i++) {
        s->snapshot.disk_free_bytes = i == 30 ? 5 : 1000;
        pass(s, 1);
    }
    recorder_copy(s->recorder, RECORDER_MINUTES, &(uint16_t){METRIC_DISK_FREE_BYTES}, 1, 1, &least);
    assert_int_equal(least, 5);
}

static void a_reset_and_a_standstill(void **state)
{
    struct scene *s = *state;
    pass(s, 10);
    s->report->total.commands = 0;
    pass(s, 1);
    assert_int_equal(newest(s, METRIC_COMMANDS), 0);
    s->snapshot.monotonic_us += 30 * SECOND_US;
    pass(s, 1);
    assert_int_equal(newest(s, METRIC_COMMANDS), 42);
    assert_int_equal(newest(s, RECORDER_LENGTH_US), 31 * SECOND_US);
}

static void a_shard_goes(void **state)
{
    struct scene *s = *state;
    s->report->shards[0].busy_us = 100;
    s->report->shards[1].busy_us = 700;
    pass(s, 1);
    assert_int_equal(newest(s, RECORDER_BUSIEST_US), 700);
    s->report->shard_count = 1;
    s->report->shards[0].busy_us = 805;
    pass(s, 1);
    assert_int_equal(newest(s, RECORDER_BUSIEST_US), 5);
    assert_int_equal(newest(s, RECORDER_SHARD_BUSY_US + 1), RECORDER_UNKNOWN);
}

static void *write_on(void *argument)
{
    struct scene *s = argument;
    pass(s, 30000);
    s->is_over = true;
    return NULL;
}

/* The writer comes round in milliseconds here. */
static void no_row_is_torn(void **state)
{
    struct scene *s = *state;
    pthread_t writer;
    bool is_whole = true;
    assert_int_equal(pthread_create(&writer, NULL, write_on, s), 0);
    while (!s->is_over) {
        size_t count = recorder_copy(s->recorder, RECORDER_SECONDS, ids, 4, SIZE_MAX, rows[0]);
        for (size_t i = 0; i < count; i++)
            is_whole &= rows[i][0] == rows[i][1] * SECOND_US && rows[i][1] == rows[0][1] + (int64_t)i;
    }
    pthread_join(writer, NULL);
    assert_true(is_whole);
}

static void series_are_bounded(void **state)
{
    struct scene *s = *state;
    uint64_t count = 0;
    s->report->shard_count = SHARDS_MAX;
    for (uint16_t id = 0; id < command_count(); id++) {
        s->report->commands[id].calls = 1;
        command_stats_add(&s->report->commands[id], 1000, 1, true);
    }
    snapshot_choose_timed(&s->snapshot);
    for (enum metric_id id = 0; id < METRIC_COUNT; id++)
        for (struct metric_series series = {0};
             metrics[id].prometheus && metric_next(&s->snapshot, id, &series);)
            count += metrics[id].type == METRIC_TYPE_HISTOGRAM ? METRIC_BINS + 2 : 1;
    assert_in_range(count - UINT64_C(4) * command_count(), 1000, 1199);
    assert_in_range(count, 3200, 3299); /* new commands cost series too */
}

static void labels_are_safe_and_differ(void **state)
{
    struct scene *s = *state;
    struct metric_series series = {0};
    error_stats_add(&s->report->errors, SLICE("A\"\xff"), 1);
    error_stats_add(&s->report->errors, SLICE("A\\\t"), 1);
    assert_true(metric_next(&s->snapshot, METRIC_ERROR_REPLIES, &series));
    assert_string_equal(series.labels[0].value, "A__");
    assert_false(metric_next(&s->snapshot, METRIC_ERROR_REPLIES, &series));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(a_day_and_an_hour),
                                       TEST(a_minute_keeps_the_least_room),
                                       TEST(a_reset_and_a_standstill),
                                       TEST(a_shard_goes),
                                       TEST(no_row_is_torn),
                                       TEST(series_are_bounded),
                                       TEST(labels_are_safe_and_differ)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
