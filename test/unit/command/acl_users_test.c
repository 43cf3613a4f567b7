/* Many users: an acl finds and lists them after any sequence of changes, old versions stay as they were, and
 * a change copies only a few nodes of the tree. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>

#include "acl/user_tree.h"
#include "base/prng.h"

#define NAMES 300

static struct acl_user *numbered(unsigned number)
{
    char name[16];
    int len = snprintf(name, sizeof name, "u%05u", number);
    struct acl_user *user = acl_user_create((struct slice){name, (size_t)len}, false);
    assert_non_null(user);
    return user;
}

static uint32_t check_balance(const struct user_tree *tree)
{
    if (!tree) return 1;
    uint32_t left = check_balance(tree->children[0]), right = check_balance(tree->children[1]);
    assert_true(left <= 3 * right && right <= 3 * left);
    assert_int_equal(tree->count, left + right - 1);
    return left + right;
}

struct version {
    struct acl *acl;
    struct acl_user *users[NAMES]; /* what it must have */
};

static void check_version(const struct version *version)
{
    uint32_t rank = 0;
    uint64_t bytes = 0;
    for (unsigned i = 0; i < NAMES; i++) {
        const struct acl_user *user = version->users[i];
        if (!user) continue;
        assert_ptr_equal(acl_find(version->acl, user->name), user);
        assert_ptr_equal(acl_at(version->acl, rank++), user);
        bytes += acl_user_bytes(user) + sizeof(struct user_tree);
    }
    assert_int_equal(version->acl->count, rank);
    assert_int_equal(version->acl->bytes, bytes);
    check_balance(version->acl->users);
}

static void every_version_keeps_its_users(void **state)
{
    struct prng prng;
    prng_seed(&prng, 1);
    struct version now = {.acl = acl_create_empty()}, old = {.acl = acl_retain(now.acl)};
    for (unsigned step = 0; step < 6000; step++) {
        unsigned number = (unsigned)prng_below(&prng, NAMES);
        bool shrinks = step / 1500 % 2, known = now.users[number] != NULL;
        struct acl_user *user = known && prng_below(&prng, 8) < (shrinks ? 7U : 1U) ? NULL : numbered(number);
        struct acl *next = user ? acl_with(now.acl, user) : acl_without(now.acl, now.users[number]->name);
        assert_int_equal(next->altered, known ? next->stamp : now.acl->altered);
        if (!user) assert_null(acl_find(next, now.users[number]->name));
        acl_release(now.acl);
        now.acl = next;
        now.users[number] = user;
        check_version(&now);
        if (step % 100) continue;
        check_version(&old);
        acl_release(old.acl);
        old = now;
        acl_retain(old.acl);
    }
    acl_release(now.acl);
    acl_release(old.acl);
}

/* Each node has a reference to its user, so a user with two is one whose node was copied. */
static void a_change_copies_few_of_many_users(void **state)
{
    struct acl *acl = acl_create_empty();
    for (unsigned i = 0; i < 10000; i++) assert_true(acl_add(acl, numbered(i)));
    check_balance(acl->users);
    struct acl *changed[] = {acl_with(acl, numbered(10000)), acl_with(acl, numbered(777)),
                             acl_without(acl, acl->users->user->name)};
    uint32_t copies = 0;
    for (uint32_t i = 0; i < acl->count; i++) copies += acl_at(acl, i)->references - 1;
    assert_in_range(copies, 3, 3 * 32);
    for (size_t i = 0; i < 3; i++) acl_release(changed[i]);
    for (uint32_t i = 0; i < acl->count; i++) assert_int_equal(acl_at(acl, i)->references, 1);
    acl_release(acl);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_version_keeps_its_users),
                                       cmocka_unit_test(a_change_copies_few_of_many_users)};
    return cmocka_run_group_tests_name("many users", tests, NULL, NULL);
}
