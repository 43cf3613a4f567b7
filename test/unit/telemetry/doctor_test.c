/* The doctor on cases that are made by hand: episodes, the order of findings, words. Whether its rules are
 * right for running nodes, the simulator judges (sim/doctor/). */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/prng.h"
#include "doctor/internal.h"

struct chart {
    struct doctor_case c;
    int64_t seconds[DOCTOR_SECONDS_MAX][DOCTOR_FIGURES];
    struct doctor_finding f[DOCTOR_CAUSES];
};

/* Second i ends at i + 1 s. */
static int healthy(void **state)
{
    struct chart *chart = *state = calloc(1, sizeof *chart);
    for (int i = 0; i < DOCTOR_SECONDS_MAX; i++) {
        int64_t *s = chart->seconds[i];
        s[FIGURE_END_US] = (i + 1) * SECOND_US;
        s[FIGURE_LENGTH_US] = SECOND_US;
        s[FIGURE_SHARDS] = 2;
        s[FIGURE_KEYS] = s[FIGURE_MAXCLIENTS] = 10000;
        s[FIGURE_DISK_FREE_BYTES] = s[FIGURE_SERVES] = -1;
    }
    chart->c = (struct doctor_case){.now_us = DOCTOR_SECONDS_MAX * SECOND_US,
                                    .seconds = chart->seconds,
                                    .second_count = DOCTOR_SECONDS_MAX};
    return 0;
}

static int discharge(void **state)
{
    free(*state);
    return 0;
}

static void set(struct chart *chart, enum doctor_figure figure, int first, int last, int64_t value)
{
    for (int i = first; i <= last; i++) chart->seconds[i][figure] = value;
}

static void nothing_is_found_in_health_or_without_a_past(void **state)
{
    struct chart *chart = *state;
    assert_int_equal(doctor_examine(&chart->c, chart->f), 0);
    assert_int_equal(doctor_examine(&(struct doctor_case){0}, chart->f), 0);
}

static void a_blip_does_not_hide_an_earlier_episode(void **state)
{
    struct chart *chart = *state;
    set(chart, FIGURE_CPU_WAIT_US, 100, 104, SECOND_US);
    set(chart, FIGURE_CPU_WAIT_US, 106, 119, SECOND_US);
    set(chart, FIGURE_CPU_WAIT_US, 898, 898, SECOND_US);
    assert_int_equal(doctor_examine(&chart->c, chart->f), 1);
    assert_int_equal(chart->f->since_us, 100 * SECOND_US);
    assert_int_equal(chart->f->until_us, 120 * SECOND_US);
    assert_string_equal(chart->f->summary, "Shards spent 50% of their time waiting for a CPU.");
}

static void what_goes_on_comes_first_and_a_cause_before_its_effect(void **state)
{
    struct chart *chart = *state;
    set(chart, FIGURE_LOG_ERROR, 10, 20, 5);
    set(chart, FIGURE_CPU_WAIT_US, 890, 899, SECOND_US);
    set(chart, FIGURE_CONNECTIONS, 895, 899, 1000);
    set(chart, FIGURE_REJECTED, 899, 899, 1);
    const enum doctor_cause order[] = {DOCTOR_CONNECTION_STORM, DOCTOR_CLIENT_LIMIT, DOCTOR_STARVED_CPU,
                                       DOCTOR_DISK_FAILING};
    assert_int_equal(doctor_examine(&chart->c, chart->f), ARRAY_LEN(order));
    for (size_t i = 0; i < ARRAY_LEN(order); i++) assert_int_equal(chart->f[i].cause, order[i]);
    assert_int_equal(chart->f->severity, DOCTOR_CRITICAL);
}

static void what_began_later_is_no_cause(void **state)
{
    struct chart *chart = *state;
    set(chart, FIGURE_REJECTED, 800, 899, 1);
    set(chart, FIGURE_CONNECTIONS, 895, 899, 1000);
    assert_int_equal(doctor_examine(&chart->c, chart->f), 2);
    assert_int_equal(chart->f[0].cause, DOCTOR_CLIENT_LIMIT);
    assert_int_equal(chart->f[1].severity, DOCTOR_WARNING);
}

static void a_hot_key_has_a_past(void **state)
{
    struct chart *chart = *state;
    const struct doctor_hot_key key = {doctor_name(0, SLICE("k"), 1), {900000}};
    const struct doctor_period periods[] = {{890 * SECOND_US, 900 * SECOND_US, {9000000}, {key}},
                                            {880 * SECOND_US, 890 * SECOND_US, {1000000}, {key}},
                                            {860 * SECOND_US, 880 * SECOND_US, {1000000}, {key}},
                                            {.since_us = 800 * SECOND_US, .until_us = 860 * SECOND_US}};
    chart->c.periods = periods;
    chart->c.period_count = ARRAY_LEN(periods);
    assert_int_equal(doctor_examine(&chart->c, chart->f), 1);
    assert_int_equal(chart->f->since_us, 860 * SECOND_US);
    assert_int_equal(chart->f->until_us, 890 * SECOND_US);
    assert_non_null(strstr(chart->f->summary,
                           "\"k\" accounted for 90% of the calls of all keys: 90,000 calls per second"));
}

static void expect_one(struct chart *chart, enum doctor_cause cause, enum doctor_severity severity,
                       const char *advice)
{
    assert_int_equal(doctor_examine(&chart->c, chart->f), 1);
    assert_int_equal(chart->f->cause, cause);
    assert_int_equal(chart->f->severity, severity);
    assert_non_null(strstr(chart->f->advice, advice));
}

static void refusals_count_when_they_are_new_or_of_writes(void **state)
{
    struct chart *chart = *state;
    set(chart, FIGURE_COMMANDS, 0, 899, 10000);
    set(chart, FIGURE_NOPERM_ERRORS, 0, 899, 50);  /* a library's CLIENT SETINFO */
    set(chart, FIGURE_NOAUTH_ERRORS, 800, 899, 1); /* a health check */
    assert_int_equal(doctor_examine(&chart->c, chart->f), 0);
    set(chart, FIGURE_READONLY_ERRORS, 0, 799, 1);
    expect_one(chart, DOCTOR_REFUSED_COMMANDS, DOCTOR_CRITICAL, "REPLICAOF");
    set(chart, FIGURE_NOPERM_ERRORS, 890, 899, 500); /* what goes on is told rather */
    set(chart, FIGURE_ERRORS, 890, 899, 501);
    expect_one(chart, DOCTOR_REFUSED_COMMANDS, DOCTOR_CRITICAL, "ACL LOG");
    assert_string_equal(chart->f->summary,
                        "The node has refused 5,000 commands with NOPERM (500 per second).");
}

static void errors_of_all_commands_never_become_usual(void **state)
{
    struct chart *chart = *state;
    set(chart, FIGURE_COMMANDS, 0, 899, 100);
    set(chart, FIGURE_ERRORS, 0, 899, 50);
    assert_int_equal(doctor_examine(&chart->c, chart->f), 0);
    set(chart, FIGURE_ERRORS, 0, 899, 100);
    expect_one(chart, DOCTOR_ERROR_WAVE, DOCTOR_WARNING, "errorstats");
}

static void a_wave_is_a_warning_only_if_more_reads_miss(void **state)
{
    struct chart *chart = *state;
    set(chart, FIGURE_HITS, 0, 899, 100);
    set(chart, FIGURE_MISSES, 0, 899, 100);
    set(chart, FIGURE_EXPIRED, 890, 890, 9000);
    set(chart, FIGURE_KEYS, 890, 899, 1000);
    expect_one(chart, DOCTOR_EXPIRY_WAVE, DOCTOR_NOTICE, "random jitter");
    set(chart, FIGURE_HITS, 891, 899, 0);
    expect_one(chart, DOCTOR_EXPIRY_WAVE, DOCTOR_WARNING, "random jitter");
    set(chart, FIGURE_EXPIRED, 890, 890, 0);
    set(chart, FIGURE_EXPIRED, 891, 891, 9000); /* shards had told their counts just before */
    expect_one(chart, DOCTOR_EXPIRY_WAVE, DOCTOR_WARNING, "random jitter");
    set(chart, FIGURE_EXPIRED, 891, 891, 0);
    expect_one(chart, DOCTOR_LOST_KEYS, DOCTOR_WARNING, "FLUSHALL");
}

static void connections_that_stay_are_a_notice(void **state)
{
    struct chart *chart = *state;
    set(chart, FIGURE_CONNECTIONS, 895, 895, 1500);
    expect_one(chart, DOCTOR_CONNECTION_STORM, DOCTOR_WARNING, "back-off");
    set(chart, FIGURE_CLIENTS, 895, 899, 1500);
    expect_one(chart, DOCTOR_CONNECTION_STORM, DOCTOR_NOTICE, "pools");
}

static void advice_on_memory_fits_what_has_filled_it(void **state)
{
    struct chart *chart = *state;
    set(chart, FIGURE_MAXMEMORY, 0, 899, 60000000);
    set(chart, FIGURE_USED_BYTES, 890, 899, 60000000);
    set(chart, FIGURE_OOM_ERRORS, 890, 899, 1);
    chart->c.evicts = true;
    expect_one(chart, DOCTOR_MEMORY_LIMIT, DOCTOR_CRITICAL, "volatile-*");
    chart->c.big_keys =
        &(struct doctor_big_key){doctor_name(0, SLICE("jobs"), 4), "list", 55000000, 55000, .since_us = 1};
    chart->c.big_key_count = 1;
    assert_int_equal(doctor_examine(&chart->c, chart->f), 2);
    assert_int_equal(chart->f->cause, DOCTOR_BIG_KEY);
    assert_non_null(strstr(chart->f->advice, "consumers"));
}

static void keys_that_make_way_for_loaded_ones_are_not_lost(void **state)
{
    struct chart *chart = *state;
    set(chart, FIGURE_LOADS, 890, 899, 1);
    set(chart, FIGURE_KEYS, 890, 899, 10);
    set(chart, FIGURE_ERRORS, 890, 899, 1000);
    expect_one(chart, DOCTOR_LOADING, DOCTOR_CRITICAL, "INFO persistence");
}

static void a_member_is_dead_after_15_seconds(void **state)
{
    struct chart *chart = *state;
    chart->c.unheard_node = 3;
    chart->c.unheard_us = 14 * SECOND_US;
    assert_int_equal(doctor_examine(&chart->c, chart->f), 0);
    chart->c.unheard_us = 15 * SECOND_US;
    assert_int_equal(doctor_examine(&chart->c, chart->f), 1);
    assert_string_equal(doctor_cause_name(chart->f->cause), "dead-member");
    assert_int_equal(chart->f->subject.number, 3);
    assert_int_equal(chart->f->since_us, 885 * SECOND_US);
    assert_non_null(strstr(chart->f->summary, "Node 3 is dead"));
    assert_non_null(strstr(chart->f->advice, "CLUSTER FORGET"));
}

static void a_dead_member_comes_first(void **state)
{
    struct chart *chart = *state;
    chart->c.unheard_node = 3;
    chart->c.unheard_us = 20 * SECOND_US;
    chart->c.peers = 2;
    chart->c.dead_peers = 1;
    set(chart, FIGURE_LINKS_DOWN, 880, 899, 1);
    set(chart, FIGURE_CONNECTIONS, 895, 895, 1500);
    assert_int_equal(doctor_examine(&chart->c, chart->f), 3);
    assert_int_equal(chart->f->cause, DOCTOR_DEAD_MEMBER);
    assert_int_equal(chart->f->severity, DOCTOR_WARNING);
    chart->c.unserved_partitions = 85;
    doctor_examine(&chart->c, chart->f);
    assert_int_equal(chart->f->severity, DOCTOR_CRITICAL);
    assert_non_null(strstr(chart->f->summary, "85 partitions"));

    chart->c.dead_peers = 2; /* this node is the one that is cut off */
    assert_int_equal(doctor_examine(&chart->c, chart->f), 2);
    chart->c.unheard_us = 300 * SECOND_US;
    assert_int_equal(doctor_examine(&chart->c, chart->f), 3);
    assert_non_null(strstr(chart->f->summary, "2 members are dead"));
}

static void missing_keys_are_critical_and_follow_their_dead_holder(void **state)
{
    struct chart *chart = *state;
    set(chart, FIGURE_MISSING, 890, 899, 40);
    expect_one(chart, DOCTOR_MISSING_KEYS, DOCTOR_CRITICAL, "data directory");
    assert_non_null(strstr(chart->f->summary, "in 40 partitions"));
    chart->c.unheard_node = 3;
    chart->c.unheard_us = 70 * SECOND_US;
    assert_int_equal(doctor_examine(&chart->c, chart->f), 2);
    assert_int_equal(chart->f->cause, DOCTOR_DEAD_MEMBER);
    assert_int_equal(chart->f->severity, DOCTOR_CRITICAL);
}

static void partitions_may_lack_a_holder_at_the_start_and_in_a_move(void **state)
{
    struct chart *chart = *state;
    set(chart, FIGURE_SERVES, 0, 3, 0);
    set(chart, FIGURE_SERVES, 4, 899, 1);
    set(chart, FIGURE_UNSERVED, 0, 3, 256);
    set(chart, FIGURE_UNSERVED, 898, 899, 7);
    assert_int_equal(doctor_examine(&chart->c, chart->f), 0);
    set(chart, FIGURE_UNSERVED, 897, 897, 9);
    expect_one(chart, DOCTOR_NO_HOLDER, DOCTOR_CRITICAL, "CLUSTER PLACEMENT");
    assert_non_null(strstr(chart->f->summary, "7 partitions"));
}

static void keys_that_were_handed_over_are_not_lost(void **state)
{
    struct chart *chart = *state;
    set(chart, FIGURE_KEYS, 890, 899, 0);
    for (int second = 888; second <= 892; second++) {
        set(chart, FIGURE_DROPPED, second, second, 100);
        assert_int_equal(doctor_examine(&chart->c, chart->f), second == 888 || second == 892);
        set(chart, FIGURE_DROPPED, second, second, 0);
    }
}

static void cluster_states_are_found_and_end(void **state)
{
    static const struct {
        enum doctor_figure figure;
        const char *cause;
    } states[] = {{FIGURE_CUT_OFF, "cut-off"},
                  {FIGURE_FAR_BEHIND, "far-behind"},
                  {FIGURE_MISSING, "missing-keys"},
                  {FIGURE_UNSERVED, "no-holder"},
                  {FIGURE_SILENT_MEMBERS, "silent-member"},
                  {FIGURE_DUPLICATE_ID, "duplicate-id"}};
    struct chart *chart = *state;
    for (size_t i = 0; i < ARRAY_LEN(states); i++) {
        set(chart, states[i].figure, 800, 899, 1);
        assert_int_equal(doctor_examine(&chart->c, chart->f), 1);
        assert_string_equal(doctor_cause_name(chart->f->cause), states[i].cause);
        assert_int_equal(chart->f->until_us, 0);
        set(chart, states[i].figure, 850, 899, 0);
        assert_int_equal(doctor_examine(&chart->c, chart->f), 1);
        assert_int_equal(chart->f->until_us, 850 * SECOND_US);
        set(chart, states[i].figure, 800, 899, 0);
    }
}

static void origins_are_a_notice_until_the_limit(void **state)
{
    struct chart *chart = *state;
    chart->c.origins_many = 3500;
    chart->c.origins_max = 4095;
    set(chart, FIGURE_ORIGINS, 0, 899, 3499);
    assert_int_equal(doctor_examine(&chart->c, chart->f), 0);
    set(chart, FIGURE_ORIGINS, 890, 899, 4094);
    assert_int_equal(doctor_examine(&chart->c, chart->f), 1);
    assert_int_equal(chart->f->severity, DOCTOR_NOTICE);
    set(chart, FIGURE_ORIGINS, 899, 899, 4095);
    assert_int_equal(doctor_examine(&chart->c, chart->f), 1);
    assert_int_equal(chart->f->severity, DOCTOR_CRITICAL);
}

static void figures_in_words(void **state)
{
    assert_string_equal(COUNT(0), "0");
    assert_string_equal(COUNT(1000), "1,000");
    assert_string_equal(COUNT(INT64_MAX), "9,223,372,036,854,775,807");
    assert_string_equal(SIZE(999), "999 bytes");
    assert_string_equal(SIZE(1540000), "1.5 MiB");
    assert_string_equal(SIZE(1024), "1 KiB");
    assert_string_equal(SIZE(20 << 20), "20 MiB"); /* maxmemory 20mb */
    assert_string_equal(TIME(12000), "12 ms");
    assert_string_equal(TIME(3000000), "3 s");
    assert_string_equal(TIME(600 * SECOND_US), "10 min");
}

/* Whatever the figures and names are. */
static void sentences_are_whole_and_printable(void **state)
{
    struct chart *chart = *state;
    struct prng prng;
    char bytes[DOCTOR_NAME_MAX];
    uint64_t seen = 0;
    prng_seed(&prng, 1);
    memset(bytes, 0xff, sizeof bytes);
    const struct doctor_name name = doctor_name(15, (struct slice){bytes, sizeof bytes}, 1000);
    const struct doctor_big_key big = {name, "hash", UINT32_MAX, UINT32_MAX, .since_us = 1};
    const struct doctor_slow_command slow = {"sort", true, name, 1, 19 * SECOND_US, SECOND_US};
    for (int round = 0; round < 2000; round++) {
        for (int i = 0; i < 20; i++)
            for (int k = FIGURE_CLOCK_STEP_US; k < DOCTOR_FIGURES; k++)
                chart->seconds[i][k] =
                    prng_below(&prng, 3) ? 0 : (int64_t)(prng_next(&prng) >> (24 + prng_below(&prng, 40)));
        chart->c = (struct doctor_case){20 * SECOND_US,   chart->seconds,       20,
                                        .big_keys = &big, .big_key_count = 1,   .slow = &slow,
                                        .slow_count = 1,  .archive = round % 4, .evicts = round % 3};
        for (size_t i = doctor_examine(&chart->c, chart->f); i-- > 0;) {
            const char *at = chart->f[i].summary;
            for (; *at; at++) assert_in_range(*at, ' ', '~');
            assert_int_equal(at[-1], '.');
            seen |= UINT64_C(1) << chart->f[i].cause;
        }
    }
    assert_true(__builtin_popcountll(seen) >= 16);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, healthy, discharge)
    const struct CMUnitTest tests[] = {
        TEST(nothing_is_found_in_health_or_without_a_past),
        TEST(a_blip_does_not_hide_an_earlier_episode),
        TEST(what_goes_on_comes_first_and_a_cause_before_its_effect),
        TEST(what_began_later_is_no_cause),
        TEST(a_hot_key_has_a_past),
        TEST(refusals_count_when_they_are_new_or_of_writes),
        TEST(errors_of_all_commands_never_become_usual),
        TEST(a_wave_is_a_warning_only_if_more_reads_miss),
        TEST(connections_that_stay_are_a_notice),
        TEST(advice_on_memory_fits_what_has_filled_it),
        TEST(keys_that_make_way_for_loaded_ones_are_not_lost),
        TEST(a_member_is_dead_after_15_seconds),
        TEST(a_dead_member_comes_first),
        TEST(missing_keys_are_critical_and_follow_their_dead_holder),
        TEST(partitions_may_lack_a_holder_at_the_start_and_in_a_move),
        TEST(keys_that_were_handed_over_are_not_lost),
        TEST(cluster_states_are_found_and_end),
        TEST(origins_are_a_notice_until_the_limit),
        TEST(figures_in_words),
        TEST(sentences_are_whole_and_printable),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
