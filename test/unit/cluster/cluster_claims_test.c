/* claims: which keys two nodes find in conflict, and what they advise. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "cluster/home/claims.h"

#include <stdio.h>

#include "command/home_keys.h"

#define NOW_US INT64_C(6000000000)

static struct claims here, there;

static struct slice text(const char *string)
{
    return (struct slice){string, strlen(string)};
}

static int reset(void **state)
{
    (void)state;
    claims_free(&here);
    memset(&here, 0, sizeof here);
    memset(&there, 0, sizeof there);
    return 0;
}

static bool exchange(int64_t now_us)
{
    struct buffer samples = {0};
    claims_write_samples(&there, &samples);
    struct reader reader = reader_of(buffer_contents(&samples));
    const bool is_news = claims_compare(&here, 2, &reader, now_us);
    assert_false(reader.failed);
    buffer_free(&samples);
    return is_news;
}

static bool claim_on_both(const char *key)
{
    claims_note(&here, 0, text(key), NOW_US);
    claims_note(&there, 0, text(key), NOW_US);
    return exchange(NOW_US);
}

static void words_match_their_keys_and_are_plain_text(void **state)
{
    static const char *const cases[][2] = {
        {"bull:mail:id", "@bullmq"},
        {"jobs", "jobs"},
        {"rate:7:a", "rate:*"},
        {"mutex_17", "mutex_*"},
        {":1:cron:a", ":1:cron:*"},
        {"@a \"\\\n*[\xff,:b", "?a????????:*"},
        {"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaabb",
         "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa*"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset(state);
        assert_true(claim_on_both(cases[i][0]));
        assert_false(claim_on_both(cases[i][0]));
        assert_string_equal(here.conflicts[0].word, cases[i][1]);
        struct home_keys *keys = home_keys_create(text(cases[i][1]), text(cases[i][1]));
        assert_int_equal(home_keys_classify(keys, text(cases[i][0])), KEY_AT_HOME);
        home_keys_release(keys);
    }
}

static void other_keys_databases_and_times_are_no_conflict(void **state)
{
    (void)state;
    claims_note(&here, 0, text("lock:a"), NOW_US);
    claims_note(&there, 0, text("lock:b"), NOW_US);
    assert_false(exchange(NOW_US));
    claims_note(&there, 1, text("lock:a"), NOW_US);
    assert_false(exchange(NOW_US));
    claims_note(&there, 0, text("lock:a"), NOW_US);
    assert_false(exchange(NOW_US + 120000000));
    claims_note(&there, 0, text("lock:a"), NOW_US);
    assert_true(exchange(NOW_US + 60000000));
}

static void a_busy_prefix_does_not_hide_another(void **state)
{
    (void)state;
    char key[32];
    for (int round = 0; round < 5; round++) {
        for (int i = 0; i < 1000; i++) {
            snprintf(key, sizeof key, "once:%d", round * 1000 + i);
            claims_note(&there, 0, text(key), NOW_US);
        }
        claim_on_both("jobs");
    }
    assert_int_equal(here.conflict_count, 1);
}

static void advice_keeps_the_patterns_and_ends_with_a_change_or_with_time(void **state)
{
    (void)state;
    claims_set_patterns(&here, SLICE("a*"));
    claims_expire(&here, NOW_US);
    claim_on_both("jobs");
    claim_on_both("rq:queue:a");
    assert_non_null(strstr(claims_advice(&here).text, "CONFIG SET cluster-home-keys \"a* jobs @rq\""));
    claims_set_patterns(&here, SLICE("a*"));
    claims_expire(&here, NOW_US + CLAIMS_LASTS_US - 1);
    assert_int_equal(claims_advice(&here).peer, 2);
    claims_set_patterns(&here, SLICE("a\"*"));
    claims_expire(&here, NOW_US);
    assert_int_equal(claims_advice(&here).peer, 0);

    char key[CLAIMS_NAME_MAX + 1] = "";
    for (int i = 0; i <= CLAIMS_CONFLICTS; i++) {
        memset(key, 'a' + i, CLAIMS_NAME_MAX);
        assert_int_equal(claim_on_both(key), i < CLAIMS_CONFLICTS);
    }
    assert_non_null(strstr(claims_advice(&here).text, "Add that to cluster-home-keys"));
    claims_expire(&here, NOW_US + CLAIMS_LASTS_US);
    assert_int_equal(claims_advice(&here).peer, 0);
}

static void a_conflict_is_sent_back_once(void **state)
{
    (void)state;
    struct buffer samples = {0};
    claims_note(&here, 0, text("jobs"), NOW_US);
    claims_write_samples(&here, &samples);
    const size_t len = buffer_len(&samples);
    for (int round = 0; round < 2; round++) {
        claims_note(&there, 0, text("jobs"), NOW_US);
        assert_int_equal(exchange(NOW_US), round == 0);
        claims_write_samples(&here, &samples);
        assert_int_equal(buffer_len(&samples), 2 * len);
    }
    assert_memory_equal(buffer_contents(&samples).ptr, buffer_contents(&samples).ptr + len, len);
    buffer_free(&samples);
}

static void malformed_samples_are_refused(void **state)
{
    (void)state;
    const char long_name[9 + CLAIMS_NAME_MAX + 1] = {[8] = CLAIMS_NAME_MAX + 1};
    const struct slice cases[] = {
        SLICE("1234"), SLICE("12345678\0"), SLICE("12345678\2a"), {long_name, sizeof long_name}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct reader reader = reader_of(cases[i]);
        assert_false(claims_compare(&here, 2, &reader, NOW_US));
        assert_true(reader.failed);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(words_match_their_keys_and_are_plain_text, reset),
        cmocka_unit_test_teardown(other_keys_databases_and_times_are_no_conflict, reset),
        cmocka_unit_test_teardown(a_busy_prefix_does_not_hide_another, reset),
        cmocka_unit_test_teardown(advice_keeps_the_patterns_and_ends_with_a_change_or_with_time, reset),
        cmocka_unit_test_teardown(a_conflict_is_sent_back_once, reset),
        cmocka_unit_test_teardown(malformed_samples_are_refused, reset),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
