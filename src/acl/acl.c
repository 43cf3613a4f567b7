/* All users of one moment; see acl.h. */
#include "acl/acl.h"

#include <stdlib.h>

#include "acl/user_tree.h"
#include "base/check.h"
#include "base/sha256.h"
#include "config/config_encoding.h"

struct acl *acl_create_empty(void)
{
    struct acl *acl = calloc(1, sizeof *acl);
    if (acl) atomic_init(&acl->references, 1);
    return acl;
}

static uint64_t bytes_of(const struct acl_user *user)
{
    return user ? acl_user_bytes(user) + sizeof(struct user_tree) : 0;
}

/* Gives `next` the users of `acl` (which may be the same), with `user`, or nobody, in place of `known`.
 * Takes the caller's reference to `user` if it succeeds. */
static bool replace(struct acl *next, const struct acl *acl, const struct acl_user *known,
                    struct acl_user *user)
{
    struct user_tree *users;
    if (!known && acl->count == ACL_USERS_MAX) return false;
    if (!user_tree_change(acl->users, user ? user->name : known->name, user, &users)) return false;
    next->bytes = acl->bytes - bytes_of(known) + bytes_of(user);
    next->count = user_tree_count(users);
    user_tree_release(next->users);
    next->users = users;
    acl_user_release(user);
    return true;
}

bool acl_add(struct acl *acl, struct acl_user *user)
{
    DCHECK(!acl_find(acl, user->name));
    if (replace(acl, acl, NULL, user)) return true;
    acl_user_release(user);
    return false;
}

void acl_succeed(struct acl *acl, const struct acl *before)
{
    acl->stamp = acl->altered = before->stamp + 1;
    for (uint32_t i = 0; i < acl->count; i++) {
        struct acl_user *user = acl_at(acl, i);
        const struct acl_user *known = acl_find(before, user->name);
        user->stamp = acl->stamp;
        user->born = known ? known->born : acl->stamp;
    }
}

struct acl *acl_create(struct slice password)
{
    static const struct slice all[] = {SLICE("on"), SLICE("nopass"), SLICE("~*"), SLICE("&*"),
                                       SLICE("+@all")};
    struct acl_user *user = acl_user_create(SLICE("default"), true);
    struct acl *acl = acl_create_empty();
    bool is_made = user && acl;
    for (size_t i = 0; is_made && i < sizeof all / sizeof all[0]; i++)
        is_made = acl_user_set(user, all[i], true) == ACL_RULE_OK;
    if (is_made && password.len) is_made = acl_user_set_password(user, password);
    if (!is_made || !replace(acl, acl, NULL, user)) {
        acl_user_release(user);
        free(acl);
        return NULL;
    }
    acl->stamp = acl->altered = user->stamp = user->born = 1;
    return acl;
}

struct acl *acl_retain(struct acl *acl)
{
    atomic_fetch_add_explicit(&acl->references, 1, memory_order_relaxed);
    return acl;
}

void acl_release(struct acl *acl)
{
    if (!acl || atomic_fetch_sub_explicit(&acl->references, 1, memory_order_acq_rel) > 1) return;
    user_tree_release(acl->users);
    free(acl);
}

struct acl_user *acl_find(const struct acl *acl, struct slice name)
{
    return user_tree_find(acl->users, name);
}

struct acl_user *acl_at(const struct acl *acl, uint32_t rank)
{
    return user_tree_at(acl->users, rank);
}

/* With `user`, or with nobody if that is NULL, in place of `known`. */
static struct acl *change(const struct acl *acl, const struct acl_user *known, struct acl_user *user)
{
    struct acl *next = acl_create_empty();
    if (!next || !replace(next, acl, known, user)) {
        free(next);
        return NULL;
    }
    next->stamp = acl->stamp + 1;
    next->altered = known ? next->stamp : acl->altered;
    if (user) user->stamp = next->stamp;
    if (user && !user->born) user->born = next->stamp;
    return next;
}

struct acl *acl_with(const struct acl *acl, struct acl_user *user)
{
    return change(acl, acl_find(acl, user->name), user);
}

struct acl *acl_without(const struct acl *acl, struct slice name)
{
    const struct acl_user *known = acl_find(acl, name);
    CHECK(known);
    return change(acl, known, NULL);
}

struct acl_user *acl_now(const struct acl *acl, struct acl_user *user)
{
    if (user->stamp > acl->stamp) return user;
    struct acl_user *now = acl_find(acl, user->name);
    return now && now->born == user->born ? now : NULL;
}

/* ---- passwords ---- */

static bool digests_equal(struct slice digest, const char *given)
{
    unsigned char difference = 0;
    for (size_t i = 0; i < SHA256_HEX_LEN; i++) difference |= (unsigned char)(digest.ptr[i] ^ given[i]);
    return difference == 0;
}

static bool has_digest(const struct acl_user *user, const char *given)
{
    bool fits = false;
    for (uint32_t i = 0; i < user->passwords.count; i++)
        fits |= digests_equal(user->passwords.items[i], given);
    return fits;
}

/* requirepass loses its line end in a secret file and keeps it in a variable, and so it does for clients. The
 * user has only digests, possibly from another node, so each line end is tried. */
static bool fits_with_other_line_end(const struct acl_user *user, struct slice password)
{
    static const char *const ends[] = {"", "\n", "\r\n", "\r"};
    const struct slice stem = config_trim_line_ends(password);
    char *text = stem.len ? malloc(stem.len + sizeof "\r\n") : NULL;
    if (!text) return false;
    bool fits = false;
    memcpy(text, stem.ptr, stem.len);
    for (size_t i = 0; i < ARRAY_LEN(ends); i++) {
        char given[SHA256_HEX_LEN + 1];
        const size_t end_len = strlen(ends[i]);
        memcpy(text + stem.len, ends[i], end_len + 1);
        sha256_hex(text, stem.len + end_len, given);
        fits |= has_digest(user, given);
    }
    free(text);
    return fits;
}

bool acl_user_has_password(const struct acl_user *user, struct slice password)
{
    char digest[SHA256_HEX_LEN + 1];
    sha256_hex(password.ptr, password.len, digest);
    return has_digest(user, digest);
}

struct acl_user *acl_authenticate(const struct acl *acl, struct slice name, struct slice password)
{
    char given[SHA256_HEX_LEN + 1];
    sha256_hex(password.ptr, password.len, given);
    struct acl_user *user = acl_find(acl, name);
    if (!user || !user->is_on) return NULL;
    if (user->needs_no_password || has_digest(user, given)) return user;
    return user == acl_default(acl) && fits_with_other_line_end(user, password) ? user : NULL;
}
