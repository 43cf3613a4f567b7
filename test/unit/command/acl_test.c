/* Users and rules alone: src/acl. What Redis makes of rules is compared in
 * test/blackbox/clients/acl_test.py. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>

#include "acl/file.h"
#include "base/glob.h"
#include "base/prng.h"
#include "command/command.h"

static struct slice text_of(const char *text)
{
    return (struct slice){text, strlen(text)};
}

/* Applies rules that are separated by blanks. */
static enum acl_rule_result set(struct acl_user *user, const char *rules)
{
    enum acl_rule_result result = ACL_RULE_OK;
    for (const char *at = rules; *at && result == ACL_RULE_OK;) {
        size_t len = strcspn(at, " ");
        result = acl_user_set(user, (struct slice){at, len}, false);
        at += len + (at[len] == ' ');
    }
    return result;
}

static struct acl_user *user_with(const char *rules)
{
    struct acl_user *user = acl_user_create(SLICE("u"), false);
    assert_non_null(user);
    assert_int_equal(set(user, rules), ACL_RULE_OK);
    return user;
}

#define SCOPE ((struct acl_scope){.db = 0, .databases = 16})

static enum acl_verdict ask(const struct acl_user *user, const char *line)
{
    struct slice argv[16], rest = text_of(line);
    const struct command *container;
    size_t argc = 0, at;
    while (rest.len && argc < 16) {
        size_t len = strcspn(rest.ptr, " ");
        argv[argc++] = (struct slice){rest.ptr, len};
        len += rest.ptr[len] == ' ';
        rest.ptr += len;
        rest.len -= len;
    }
    return acl_check(user, SCOPE, command_resolve(argv, argc, &container), argv, argc, &at);
}

static void decides(void **state)
{
    static const struct {
        const char *rules, *line;
        enum acl_verdict verdict;
    } rows[] = {
        {"+@all", "get a", ACL_DENIED_KEY},
        {"+@all ~*", "get a", ACL_ALLOWED},
        {"~*", "get a", ACL_DENIED_COMMAND},
        {"~*", "auth a b", ACL_ALLOWED},
        {"+get ~longprefix:*", "get longprefix:1", ACL_ALLOWED},
        {"+get ~longprefix:*", "get longprefiy:1", ACL_DENIED_KEY},
        {"+get ~ab*", "get a", ACL_DENIED_KEY},
        {"+get ~ab*", "get ab", ACL_ALLOWED},
        {"+get ~a", "get ab", ACL_DENIED_KEY},
        {"+get ~", "get a", ACL_DENIED_KEY},
        {"+mget ~a*", "mget a1 a2 b", ACL_DENIED_KEY},
        {"+set %W~a", "set a 1", ACL_ALLOWED},
        {"+set %W~a", "set a 1 get", ACL_DENIED_KEY},
        {"+set %W~a %R~a", "set a 1 get", ACL_ALLOWED},
        {"+rename %R~a %W~b", "rename a b", ACL_DENIED_KEY},
        {"+publish &a*", "publish ab x", ACL_ALLOWED},
        {"+publish &a*", "publish b x", ACL_DENIED_CHANNEL},
        {"+psubscribe &a*", "psubscribe ab", ACL_DENIED_CHANNEL},
        {"+psubscribe &a*", "psubscribe a*", ACL_ALLOWED},
        {"+unsubscribe", "unsubscribe b", ACL_ALLOWED},
        {"+select|1", "select 1", ACL_ALLOWED},
        {"+select|1", "select 2", ACL_DENIED_COMMAND},
        {"+select|1 -select", "select 1", ACL_DENIED_COMMAND},
        {"+config -config|set", "config set a b", ACL_DENIED_COMMAND},
        {"+config -config|set", "config get a", ACL_ALLOWED},
        {"+@all ~a (+get) (~b) (+get ~b)", "get b", ACL_ALLOWED},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct acl_user *user = acl_user_create(SLICE("u"), false);
        struct slice words[8];
        size_t count = 0;
        for (const char *at = rows[i].rules; *at; at += strspn(at, " ")) {
            words[count++] = (struct slice){at, strcspn(at, " ")};
            at += words[count - 1].len;
        }
        struct buffer why;
        buffer_init(&why);
        assert_true(acl_user_set_all(user, words, count, false, &why));
        if (ask(user, rows[i].line) != rows[i].verdict)
            fail_msg("%s: %s is not decided as %d", rows[i].rules, rows[i].line, rows[i].verdict);
        acl_user_release(user);
    }
}

/* The quick look at the first bytes never changes what a pattern matches. */
static void patterns(void **state)
{
    static const char letters[] = "ab*?[]\\-";
    struct prng prng;
    prng_seed(&prng, 1);
    for (int round = 0; round < 20000; round++) {
        char pattern[16] = "~", line[32] = "get ";
        size_t len = prng_next(&prng) % 12, key_len = 1 + prng_next(&prng) % 12;
        for (size_t i = 0; i < len; i++) pattern[i + 1] = letters[prng_next(&prng) % (round % 2 ? 8 : 3)];
        for (size_t i = 0; i < key_len; i++) line[i + 4] = letters[prng_next(&prng) % 2];
        struct acl_user *user = user_with("+get");
        assert_int_equal(set(user, pattern), ACL_RULE_OK);
        bool is_all = strcmp(pattern, "~*") == 0;
        bool matches = is_all || glob_match(text_of(pattern + 1), text_of(line + 4), false);
        if ((ask(user, line) == ACL_ALLOWED) != matches) fail_msg("%s and %s", pattern, line);
        acl_user_release(user);
    }
}

/* What a user is described by makes the same user again. */
static void descriptions(void **state)
{
    struct prng prng;
    prng_seed(&prng, 2);
    for (int round = 0; round < 2000; round++) {
        struct acl_user *user = user_with("");
        for (int i = 0; i < 8; i++) {
            char rule[64];
            const struct command *command = command_at((uint16_t)(prng_next(&prng) % command_count()));
            const char *category =
                command_category_name((unsigned)(prng_next(&prng) % COMMAND_CATEGORY_COUNT));
            bool is_category = prng_next(&prng) % 2;
            snprintf(rule, sizeof rule, "%c%s%s", prng_next(&prng) % 3 ? '+' : '-', is_category ? "@" : "",
                     is_category ? category : command->full_name);
            assert_int_equal(set(user, prng_next(&prng) % 16 ? rule : "+@all"), ACL_RULE_OK);
        }
        struct buffer line, again, why;
        buffer_init(&line);
        buffer_init(&again);
        buffer_init(&why);
        acl_file_write_user(user, &line);
        struct acl *acl =
            acl_file_read((struct slice){line.begin, buffer_len(&line)}, "f", false, NULL, &why);
        assert_non_null(acl);
        struct acl_user *copy = acl_find(acl, SLICE("u"));
        acl_file_write_user(copy, &again);
        assert_int_equal(buffer_len(&line), buffer_len(&again));
        assert_memory_equal(line.begin, again.begin, buffer_len(&line));
        for (uint16_t id = 0; id < command_count(); id++) {
            struct slice argv[] = {SLICE("x"), SLICE("x"), SLICE("x")};
            size_t at;
            bool before = acl_check(user, SCOPE, command_at(id), argv, 3, &at) == ACL_DENIED_COMMAND;
            assert_int_equal(before,
                             acl_check(copy, SCOPE, command_at(id), argv, 3, &at) == ACL_DENIED_COMMAND);
        }
        buffer_free(&line);
        buffer_free(&again);
        acl_release(acl);
        acl_user_release(user);
    }
}

static void versions(void **state)
{
    struct acl *first = acl_create(SLICE("secret"));
    struct acl *second = acl_with(first, user_with("on >x"));
    assert_int_equal(second->count, 2);
    assert_null(acl_find(first, SLICE("u")));
    struct acl_user *user = acl_find(second, SLICE("u"));
    assert_ptr_equal(acl_now(first, user), user); /* it has not heard of him */
    assert_ptr_equal(acl_authenticate(second, SLICE("u"), SLICE("x")), user);
    assert_null(acl_authenticate(second, SLICE("u"), SLICE("y")));
    assert_null(acl_authenticate(second, SLICE("v"), SLICE("x")));
    assert_non_null(acl_authenticate(second, SLICE("default"), SLICE("secret")));
    struct acl_user *changed = acl_user_copy(user);
    assert_int_equal(set(changed, "off"), ACL_RULE_OK);
    struct acl *third = acl_with(second, changed);
    assert_ptr_equal(acl_now(third, user), changed);
    assert_null(acl_authenticate(third, SLICE("u"), SLICE("x")));
    struct acl *fourth = acl_without(third, SLICE("u"));
    assert_null(acl_now(fourth, user));
    struct acl *fifth = acl_with(fourth, user_with("on >x"));
    assert_null(acl_now(fifth, user)); /* somebody new with his name */
    acl_release(first);
    acl_release(third);
    acl_release(fourth);
    assert_int_equal(user->name.len, 1); /* the second has him still */
    acl_release(second);
    acl_release(fifth);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(decides), cmocka_unit_test(patterns),
                                       cmocka_unit_test(descriptions), cmocka_unit_test(versions)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
