/* DOCTOR's rules about data that piles up (doctor/growth.c), and the healthy loads that resemble it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "doctor/internal.h"

#define SECONDS 100
#define MB      (INT64_C(1) << 20)

struct chart {
    struct doctor_case c;
    int64_t seconds[SECONDS][DOCTOR_FIGURES];
    struct doctor_finding f[DOCTOR_CAUSES];
};

/* A node on a machine of 8 GB. From second `first` to `last` it gets 1,000 keys and `bytes` a second. */
static struct chart *fill(int first, int last, int64_t bytes)
{
    static struct chart chart;
    chart = (struct chart){0};
    for (int i = 0; i < SECONDS; i++) {
        int64_t *s = chart.seconds[i], grown = i < first ? 0 : (i < last ? i : last) - first + 1;
        s[FIGURE_END_US] = (i + 1) * SECOND_US;
        s[FIGURE_LENGTH_US] = SECOND_US;
        s[FIGURE_DISK_FREE_BYTES] = s[FIGURE_SERVES] = -1;
        s[FIGURE_KEYS] = 5000 + 1000 * grown;
        s[FIGURE_USED_BYTES] = s[FIGURE_DATA_BYTES] = 100 * MB + bytes * grown;
    }
    chart.c = (struct doctor_case){SECONDS * SECOND_US, chart.seconds, SECONDS, .machine_bytes = 8192 * MB};
    return &chart;
}

static size_t examine(struct chart *chart)
{
    return doctor_examine(&chart->c, chart->f);
}

static void keys_without_a_ttl_are_named(void **state)
{
    struct chart *chart = fill(80, 99, 5 * MB);
    assert_int_equal(examine(chart), 1);
    assert_int_equal(chart->f->cause, DOCTOR_MEMORY_GROWTH);
    assert_int_equal(chart->f->severity, DOCTOR_NOTICE);
    assert_int_equal(chart->f->since_us, 80 * SECOND_US);
    assert_string_equal(
        chart->f->summary,
        "Keys without a TTL are filling memory at 1,000 keys (5 MiB) per second; there are now 25,000. At "
        "this rate, the memory limit of the machine or container (8 GiB) will be reached in 27 min.");
}

static void a_limit_counts_unless_such_keys_are_evicted(void **state)
{
    struct chart *chart = fill(80, 99, 5 * MB);
    for (int i = 0; i < SECONDS; i++) chart->seconds[i][FIGURE_MAXMEMORY] = 500 * MB;
    chart->c.evicts = true; /* volatile-lru */
    assert_int_equal(examine(chart), 1);
    assert_int_equal(chart->f->severity, DOCTOR_WARNING);
    assert_non_null(strstr(chart->f->summary, "maxmemory (500 MiB) will be reached in 60 s."));
    chart->c.evicts_any_key = true;
    assert_int_equal(examine(chart), 0);
}

static void harmless_growth_is_no_finding(void **state)
{
    assert_int_equal(examine(fill(80, 99, MB / 10)), 0); /* full in a day */
    assert_int_equal(examine(fill(95, 99, 50 * MB)), 0); /* a burst */
    assert_int_equal(examine(fill(20, 90, 50 * MB)), 0); /* an import that has ended */
    struct chart *chart = fill(80, 99, 5 * MB);
    for (int i = 0; i < SECONDS; i++)
        chart->seconds[i][FIGURE_EXPIRING_KEYS] = chart->seconds[i][FIGURE_KEYS] * 9 / 10;
    assert_int_equal(examine(chart), 0); /* nine tenths will expire */
    chart = fill(92, 99, 5 * MB);
    for (int i = 80; i < 92; i++) chart->seconds[i][FIGURE_KEYS] += i - 91;
    chart->seconds[91][FIGURE_LOADS] = 1;
    assert_int_equal(examine(chart), 0); /* it was loading */
}

static void the_stream_with_most_unacknowledged_entries_is_named(void **state)
{
    struct chart *chart = fill(SECONDS, SECONDS, 0);
    const struct doctor_big_key keys[] = {
        {doctor_name(0, SLICE("mails"), 5), "stream", 2 * MB, 20000, 1, 20000, 50 * SECOND_US},
        {doctor_name(3, SLICE("jobs"), 4), "stream", 4 * MB, 50000, 1, 50000, 60 * SECOND_US},
        {doctor_name(0, SLICE("batch"), 5), "stream", 6 * MB, 90000, 1, 90000, 98 * SECOND_US}};
    chart->c.big_keys = keys;
    chart->c.big_key_count = ARRAY_LEN(keys);
    assert_int_equal(examine(chart), 1);
    assert_int_equal(chart->f->since_us, 60 * SECOND_US);
    assert_string_equal(chart->f->summary, "The stream \"jobs\" in database 3 has 50,000 entries that were "
                                           "delivered to consumers and not acknowledged. It uses 4 MiB.");
    chart->c.big_keys = keys + 2; /* a large batch that has just been read */
    chart->c.big_key_count = 1;
    assert_int_equal(examine(chart), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_without_a_ttl_are_named),
        cmocka_unit_test(a_limit_counts_unless_such_keys_are_evicted),
        cmocka_unit_test(harmless_growth_is_no_finding),
        cmocka_unit_test(the_stream_with_most_unacknowledged_entries_is_named),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
