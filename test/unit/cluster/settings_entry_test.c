/* Shared users: entries converge in any order, and no join admits a revoked password. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>

#include "acl/file.h"
#include "base/prng.h"
#include "cluster/settings/entry.h"

#define NODES     3
#define PASSWORDS 40

static struct setting view(const struct buffer *entry)
{
    struct setting setting;
    assert_true(setting_read(buffer_contents(entry), &setting));
    return setting;
}

/* NULL: it is deleted. Without an entry it is as all nodes have configured it. */
static struct acl_user *user_of(const struct buffer *entry)
{
    const struct setting setting = view(entry);
    bool is_understood = true;
    if (setting.life && !setting_exists(&setting)) return NULL;
    struct acl_user *user = setting.life ? setting_make_user(&setting, SLICE("ada"), &is_understood)
                                         : acl_user_create(SLICE("ada"), false);
    assert_true(is_understood && (setting.life || acl_user_set_text(user, SLICE("on >0 +get"))));
    return user;
}

static void replace(struct buffer *entry, struct buffer next)
{
    assert_false(next.failed);
    buffer_free(entry);
    *entry = next;
}

/* `rules` NULL deletes the user. */
static void edit(struct buffer *entry, const char *rules, int64_t now_ms)
{
    const struct setting old = view(entry);
    struct acl_user *before = user_of(entry);
    struct acl_user *after = !rules   ? NULL
                             : before ? acl_user_copy(before)
                                      : acl_user_create(SLICE("ada"), false);
    struct buffer next = {0};
    if (rules) assert_true(acl_user_set_text(after, (struct slice){rules, strlen(rules)}));
    setting_set_user(&old, before, after, now_ms, &next);
    replace(entry, next);
    acl_user_release(before);
    acl_user_release(after);
}

static void join(struct buffer *entry, const struct buffer *other)
{
    const struct setting a = view(entry);
    const struct setting b = view(other);
    struct buffer next = {0};
    if (!b.life) return;
    setting_join(&a, &b, &next);
    replace(entry, next);
}

static bool admits(const struct buffer *entry, int password)
{
    char text[16];
    const struct slice given = {text, (size_t)snprintf(text, sizeof text, "%d", password)};
    struct acl_user *user = user_of(entry);
    struct acl *acl = acl_create_empty();
    const bool is_admitted = user && acl_add(acl, user) && acl_authenticate(acl, SLICE("ada"), given);
    acl_release(acl);
    return is_admitted;
}

static void play(struct prng *prng, struct buffer entries[NODES], bool is_revoked[PASSWORDS])
{
    for (int added = 1; added < PASSWORDS;) {
        struct buffer *entry = &entries[prng_below(prng, NODES)];
        const int password = (int)prng_below(prng, (uint64_t)added);
        const uint64_t action = prng_below(prng, 12);
        char rules[32] = "+set";
        if (action < 3) {
            join(entry, &entries[prng_below(prng, NODES)]);
            continue;
        }
        if (action < 6) (void)snprintf(rules, sizeof rules, "on >%d", added++);
        if (action >= 6 && action < 9 && admits(entry, password)) {
            (void)snprintf(rules, sizeof rules, "<%d", password);
            is_revoked[password] = true;
        }
        for (int i = 0; action == 9 && i < added; i++) is_revoked[i] |= admits(entry, i);
        edit(entry, action == 9 ? NULL : rules, (int64_t)prng_below(prng, 1000));
    }
}

static void revoked_passwords_stay_revoked(void **state)
{
    for (uint64_t seed = 1; seed <= 50; seed++) {
        struct buffer entries[NODES] = {0};
        struct buffer joined[2] = {0};
        bool is_revoked[PASSWORDS] = {0};
        struct prng prng;
        prng_seed(&prng, seed);
        play(&prng, entries, is_revoked);
        for (int i = 0; i < 2 * NODES; i++) {
            join(&joined[0], &entries[i / 2]);
            join(&joined[1], &entries[NODES - 1 - i % NODES]);
        }
        assert_true(slice_equal(buffer_contents(&joined[0]), buffer_contents(&joined[1])));
        for (int i = 0; i < PASSWORDS; i++) assert_false(is_revoked[i] && admits(&joined[0], i));
        for (int i = 0; i < NODES; i++) buffer_free(&entries[i]);
        for (int i = 0; i < 2; i++) buffer_free(&joined[i]);
    }
}

static void a_concurrent_nopass_does_not_open_a_user_with_a_password(void **state)
{
    struct buffer entries[2] = {0};
    edit(&entries[0], ">1", 1);
    edit(&entries[1], "nopass", 2);
    assert_true(admits(&entries[1], 2));
    join(&entries[1], &entries[0]);
    assert_true(admits(&entries[1], 1));
    assert_false(admits(&entries[1], 0) || admits(&entries[1], 2));
    for (int i = 0; i < 2; i++) buffer_free(&entries[i]);
}

static void a_revocation_beats_an_earlier_one_that_was_undone(void **state)
{
    static const char *const revocations[] = {"off", "<0", "reset", NULL};
    for (size_t i = 0; i < ARRAY_LEN(revocations); i++) {
        struct buffer entries[2] = {0};
        for (int64_t now_ms = 100; now_ms < 103; now_ms++) {
            edit(&entries[0], revocations[i], now_ms);
            edit(&entries[0], "on >0", now_ms);
        }
        edit(&entries[1], revocations[i], 200);
        assert_true(admits(&entries[0], 0));
        join(&entries[0], &entries[1]);
        assert_false(admits(&entries[0], 0));
        edit(&entries[0], "on >0", 150); /* it has seen the revocation, so its clock does not matter */
        join(&entries[1], &entries[0]);
        assert_true(admits(&entries[1], 0));
        for (int k = 0; k < 2; k++) buffer_free(&entries[k]);
    }
}

static void malformed_entries_are_refused(void **state)
{
    const struct slice entries[] = {SLICE("\1"), SLICE("\0\0\0"), SLICE("\1\0\0\5+@all\1"),
                                    SLICE("\1\0\0\2on\0"), SLICE("\1\0\0\2on\1\2on\1")};
    struct setting setting;
    assert_true(setting_read(SLICE("\1\0\0\2on\1"), &setting));
    for (size_t i = 0; i < ARRAY_LEN(entries); i++) assert_false(setting_read(entries[i], &setting));
}

static void expect_rules_in_force(struct slice stored, const char *expected)
{
    const struct setting old = {.life = 1, .changed_ms = 1, .value = stored, .credentials = SLICE("")};
    bool is_understood = true;
    struct acl_user *before = setting_make_user(&old, SLICE("ada"), &is_understood);
    struct buffer rules = {0};
    acl_file_store_rules(before, &rules);
    write_byte(&rules, 0);
    assert_false(is_understood);
    assert_string_equal(rules.begin + strlen("off sanitize-payload "), expected);

    /* A new password must not send what is left of the rules to the members that understand them all. */
    struct acl_user *after = acl_user_copy(before);
    struct buffer next = {0};
    assert_true(acl_user_set_text(after, SLICE("on >new")));
    setting_set_user(&old, before, after, 2, &next);
    const struct setting changed = view(&next);
    assert_true(slice_equal(changed.value, stored) && changed.changed_ms == 1);
    assert_int_equal(setting_count(&changed, SLICE("on")), 1);
    buffer_free(&next);
    buffer_free(&rules);
    acl_user_release(before);
    acl_user_release(after);
}

static void rules_of_a_later_release_are_kept(void **state)
{
    expect_rules_in_force(SLICE("~* &* +@all -@later -del -config|later"), "~* &* +@all -del");
    expect_rules_in_force(SLICE("&* -@all +later (~a &* -@all +get +later) (~b &* -@all +set)"),
                          "&* -@all (~a &* -@all +get) (~b &* -@all +set)");
    expect_rules_in_force(SLICE("~* &* later=1 +@all"), "resetchannels -@all");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(revoked_passwords_stay_revoked),
        cmocka_unit_test(a_concurrent_nopass_does_not_open_a_user_with_a_password),
        cmocka_unit_test(a_revocation_beats_an_earlier_one_that_was_undone),
        cmocka_unit_test(malformed_entries_are_refused),
        cmocka_unit_test(rules_of_a_later_release_are_kept),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
