/* acl: users and what they may do, as Redis 8.0 has it: rules ("+get", "~a*", "(…)") compiled into a bit per
 * command, patterns for keys and for channels.
 *
 *     struct acl        all users of one moment, by name; never changes
 *       └─ acl_user     name, passwords, and one selector or more; changes only before it is published
 *            └─ selector   commands, keys, channels, databases: one has to allow all of a command
 *
 * Both are counted references: a change makes a new acl that shares all other users with the old one
 * (shard/users.h says how shards come by it). Whatever needs memory can fail, and leaves what there was.
 *
 * Pure; editing on one thread at a time, the rest on any. Tests: test/unit/command/acl_test.c,
 * test/differential/acl.py, test/scripts/acl*.script. */
#ifndef WEFT_ACL_ACL_H
#define WEFT_ACL_ACL_H

#include <stdatomic.h>

#include "command/table.h"
#include "base/buffer.h"
#include "config/config.h"

#define ACL_USERS_MAX (1u << 20)
#define ACL_RULES_MAX (1u << 20) /* of one user: patterns, passwords, rules about commands */

struct acl_selector;

/* Strings of its own, in the order in which they were added. */
struct acl_texts {
    struct slice *items;
    uint32_t count, capacity;
};

struct acl_user {
    _Atomic uint32_t references;
    bool is_on, needs_no_password, skips_sanitizing;
    bool may_everything;        /* one selector has no restriction: nothing has to be checked */
    uint64_t stamp, born;       /* of the first acl that has it as it is; ... that had it at all */
    struct slice name;          /* its own */
    struct acl_texts passwords; /* SHA-256, as hexadecimal digits */
    struct acl_selector *selectors;
    uint32_t selector_count; /* the first is the user's own, the others stand in parentheses */
};

struct user_tree;

struct acl {
    _Atomic uint32_t references;
    uint64_t stamp;                  /* grows with each change */
    uint64_t altered;                /* the stamp of the last change that did more than add a user */
    uint64_t bytes;                  /* of memory that its users take */
    uint64_t text_sum;               /* users_sum_text(), if it has been read from a text; or 0 */
    char new_word[NEW_WORD_MAX];     /* the first in that text (config/last_release.h), or "" */
    bool declares_default, is_blank; /* that text */
    uint32_t count;
    struct user_tree *users; /* acl/user_tree.h */
};

/* ---- all users ---- */
/* One with the user "default", who may everything and needs no password, unless `password` has one. */
struct acl *acl_create(struct slice password);
struct acl *acl_retain(struct acl *acl);
void acl_release(struct acl *acl);
struct acl_user *acl_find(const struct acl *acl, struct slice name); /* NULL: there is none */
/* In the order of names; rank < count. */
struct acl_user *acl_at(const struct acl *acl, uint32_t rank);
struct acl *acl_create_empty(void); /* NULL: no memory */
/* Adds a user with a new name to an acl that no other thread sees yet. It takes the caller's reference, also
 * when it fails. False: no memory, or too many users. */
bool acl_add(struct acl *acl, struct acl_user *user);
/* It takes the place of `before`: those who have the names of users there are the same persons. */
void acl_succeed(struct acl *acl, const struct acl *before);
/* The same users but for this one, who comes or takes the place of the one with his name; `user` is the new
 * acl's. NULL: no memory, or too many; nothing has changed. */
struct acl *acl_with(const struct acl *acl, struct acl_user *user);
struct acl *acl_without(const struct acl *acl, struct slice name); /* of a user that it has */
static inline struct acl_user *acl_default(const struct acl *acl)
{
    return acl_find(acl, SLICE("default"));
}

/* The user whose password this is, if he is on; else NULL. How long it takes tells neither who exists nor
 * where a password differs. For the user `default`, a line end after a password makes no difference. */
struct acl_user *acl_authenticate(const struct acl *acl, struct slice name, struct slice password);

/* ---- one user ---- */
bool acl_user_has_password(const struct acl_user *user, struct slice password); /* not for logins */
/* As ACL SETUSER makes one: off, and may nothing; all channels if acl-pubsub-default says so. */
struct acl_user *acl_user_create(struct slice name, bool all_channels);
struct acl_user *acl_user_copy(const struct acl_user *user);
static inline struct acl_user *acl_user_retain(struct acl_user *user)
{
    atomic_fetch_add_explicit(&user->references, 1, memory_order_relaxed);
    return user;
}
void acl_user_release(struct acl_user *user); /* NULL is fine */
uint64_t acl_user_bytes(const struct acl_user *user);
/* Does the user let in who shows no password? */
static inline bool acl_user_is_open(const struct acl_user *user)
{
    return user->is_on && user->needs_no_password;
}

enum acl_rule_result {
    ACL_RULE_OK,
    ACL_RULE_NO_MEMORY,
    ACL_RULE_SYNTAX,
    ACL_RULE_UNKNOWN,        /* command or category */
    ACL_RULE_AFTER_ALL_KEYS, /* a pattern that has no effect */
    ACL_RULE_AFTER_ALL_CHANNELS,
    ACL_RULE_NO_PASSWORD, /* such as is to be removed */
    ACL_RULE_NO_DIGEST,
    ACL_RULE_TOO_DEEP, /* first argument of a subcommand */
    ACL_RULE_DATABASE_RANGE,
};
/* The only one that he has from now on; "": he needs none. False: no memory. */
bool acl_user_set_password(struct acl_user *user, struct slice password);
/* Replaces the passwords and `nopass` by those of `source`. False: no memory. */
bool acl_user_copy_passwords(struct acl_user *user, const struct acl_user *source);
/* What ACL SETUSER says of it. */
const char *acl_rule_text(enum acl_rule_result result);
/* Applies one rule. Anything but OK: the user is as he was, or has to be thrown away (NO_MEMORY). */
enum acl_rule_result acl_user_set(struct acl_user *user, struct slice rule, bool all_channels);
/* The first rule of these words: a selector in parentheses may stand in several, `*taken` of them, which are
 * joined in `joined` (to be freed). *taken == 0: its parenthesis is never closed. */
struct slice acl_join_rule(const struct slice *words, size_t count, size_t *taken, struct buffer *joined);
/* Applies the words of ACL SETUSER. False: some may have been applied, and *why says in Redis's words what is
 * wrong (it has `failed`: no memory). */
bool acl_user_set_all(struct acl_user *user, const struct slice *words, size_t count, bool all_channels,
                      struct buffer *why);

/* Applies rules as acl_file_store_rules() writes them. Anything but OK: some may have been applied. */
enum acl_rule_result acl_user_set_words(struct acl_user *user, struct slice text);
static inline bool acl_user_set_text(struct acl_user *user, struct slice text)
{
    return acl_user_set_words(user, text) == ACL_RULE_OK;
}

/* "on sanitize-payload ~* &* +@all": the rules that make this user from a new one. */
void acl_user_describe(const struct acl_user *user, struct buffer *out);
/* Parts of it for ACL GETUSER. */
void acl_selector_describe_commands(const struct acl_user *user, uint32_t selector, struct buffer *out);
void acl_selector_describe_keys(const struct acl_user *user, uint32_t selector, struct buffer *out);
void acl_selector_describe_channels(const struct acl_user *user, uint32_t selector, struct buffer *out);
void acl_selector_describe_databases(const struct acl_user *user, uint32_t selector, struct buffer *out);
bool acl_user_limits_databases(const struct acl_user *user); /* in any selector */

/* ---- may he? ---- */
enum acl_verdict {
    ACL_ALLOWED,
    ACL_DENIED_DATABASE,
    ACL_DENIED_COMMAND,
    ACL_DENIED_KEY,
    ACL_DENIED_LOGIN, /* for the log only */
    ACL_DENIED_CHANNEL,
    ACL_VERDICTS
};
/* Where a command runs. */
struct acl_scope {
    uint8_t db;         /* the selected database */
    uint16_t databases; /* how many the server has */
};
/* argv: as for command_keys(). Denied: *at is the argument that was refused, or 0. Of several
 * selectors' refusals, the one that came furthest. */
enum acl_verdict acl_check(const struct acl_user *user, struct acl_scope scope, const struct command *command,
                           const struct slice *argv, size_t argc, size_t *at);
/* By any of his selectors, with whatever command. Before a name is shown to him. */
bool acl_may_read_key(const struct acl_user *user, uint8_t db, struct slice key);
/* The same for every key that begins so. */
bool acl_may_read_prefix(const struct acl_user *user, uint8_t db, struct slice prefix);
bool acl_may_write_prefix(const struct acl_user *user, uint8_t db, struct slice prefix);
/* May he run it, and read any key? (SORT with BY or GET) */
bool acl_reads_all_keys(const struct acl_user *user, struct acl_scope scope, const struct command *command,
                        const struct slice *argv, size_t argc);
/* What has become of him: the user with his name, unless that is somebody new. NULL: he was removed. An acl
 * that is older than he is has not heard of him, and leaves him as he is. */
struct acl_user *acl_now(const struct acl *acl, struct acl_user *user);
/* Has he lost channels by becoming `next`? If so: may he go on listening to this one? */
bool acl_loses_channels(const struct acl_user *user, const struct acl_user *next);
bool acl_may_hear(const struct acl_user *user, struct slice channel, bool is_pattern);

#endif
