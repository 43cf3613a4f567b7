/* Which ACL rules and directives count as new since the last release. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "config/config_text.h"
#include "config/last_release.h"

/* `expected` is "" if nothing is new. */
static void expect_new_rule(const char *rules, const char *expected)
{
    char word[NEW_WORD_MAX] = "";
    assert_int_equal(last_release_lacks_rule(config_slice(rules), word), expected[0] != '\0');
    assert_string_equal(word, expected);
}

static void expect_new_value(const char *name, const char *value, const char *expected)
{
    char word[NEW_WORD_MAX] = "";
    assert_int_equal(last_release_lacks_directive(config_slice(name), config_slice(value), word),
                     expected[0] != '\0');
    assert_string_equal(word, expected);
}

static void rules_that_the_release_accepts_are_not_new(void **state)
{
    expect_new_rule("", "");
    expect_new_rule("on nopass sanitize-payload #00 ~+later %R~a &* db=1,2 +@all -@search -config|set", "");
    expect_new_rule("-ft.later +@cuckoo +cluster|slot-stats +select|later +select|a.b", "");
    expect_new_rule("off -@all (\"~a)\" resetchannels -@all +get) (resetchannels -@all \"+echo|a)\")", "");
}

static void any_other_rule_is_new(void **state)
{
    expect_new_rule("+@all -@later -later", "-@later");
    expect_new_rule("+ge", "+ge");
    expect_new_rule("+config|later", "+config|later");
    expect_new_rule("+later|get", "+later|get");
    expect_new_rule("+json.later", "+json.later");
    expect_new_rule("+get.later", "+get.later");
    expect_new_rule("on later +get", "later");
    expect_new_rule("on=1", "on=1");
    expect_new_rule("+get (later=1 -@all)", "later=1");
    expect_new_rule("+get (~* -@all +later)", "+later");
}

static void a_long_rule_is_cut(void **state)
{
    char rule[4 * NEW_WORD_MAX] = "+echo|";
    char word[NEW_WORD_MAX];
    memset(rule + strlen(rule), 'a', sizeof rule - 1 - strlen(rule));
    expect_new_rule(rule, "");
    rule[1] = 'x';
    assert_true(last_release_lacks_rule(config_slice(rule), word));
    assert_memory_equal(word, rule, NEW_WORD_MAX - 1);
}

static void values_outside_an_enum_or_a_range_are_new(void **state)
{
    expect_new_value("MAXMEMORY-POLICY", "allkeys-lru", "");
    expect_new_value("maxmemory-policy", "allkeys", "maxmemory-policy allkeys");
    expect_new_value("shutdown-on-sigint", "save now", "");
    expect_new_value("shutdown-on-sigint", "save later", "shutdown-on-sigint save later");
    expect_new_value("maxmemory", "18446744073709551615", "");
    expect_new_value("slowlog-log-slower-than", "-1", "");
    expect_new_value("slowlog-log-slower-than", "-2", "slowlog-log-slower-than -2");
    expect_new_value("timeout", "2147483647", "");
    expect_new_value("timeout", "2147483648", "timeout 2147483648");
    expect_new_value("slave-read-only", "yes", "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rules_that_the_release_accepts_are_not_new),
        cmocka_unit_test(any_other_rule_is_new),
        cmocka_unit_test(a_long_rule_is_cut),
        cmocka_unit_test(values_outside_an_enum_or_a_range_are_new),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
