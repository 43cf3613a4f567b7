/* One shared user or directive, as a CRDT.
 *
 *     entry   life | time of the value in ms | value | { credential | count }*, in the order of credentials
 *
 * Numbers are varints, and texts have a length. A *credential* is what lets a client in: "on", "nopass", or
 * "#" and a password's hash. The value has the user's other rules, or the directive's value.
 *
 * `life` and the counts are odd while the thing exists. A creation raises them by one, and a command that
 * removes it to at least twice its time in ms. A join keeps the entry with the higher life whole. Of equal
 * lives it keeps the later value, and the higher count of each credential. So:
 *
 *  - a deletion beats any concurrent edit;
 *  - a revoked credential comes back only through a node that has seen that revocation, or a later one.
 *
 * An empty slice is no entry. Pure. Tests: test/unit/cluster/settings_entry_test.c. */
#ifndef WEFT_CLUSTER_SETTINGS_ENTRY_H
#define WEFT_CLUSTER_SETTINGS_ENTRY_H

#include "acl/acl.h"
#include "crdt/lattice/codec.h"

struct setting {
    uint64_t life, changed_ms;
    struct slice value, credentials;
};

/* The slices point into `bytes`. False: they are malformed. */
bool setting_read(struct slice bytes, struct setting *setting);
bool setting_equal(const struct setting *a, const struct setting *b);
static inline bool setting_count_is_live(uint64_t count)
{
    return count % 2;
}
static inline bool setting_exists(const struct setting *setting)
{
    return setting_count_is_live(setting->life);
}
/* For a life or a count: when a command last removed the thing. Nearly 0 if none has. */
static inline uint64_t setting_removed_ms(uint64_t count)
{
    return count / 2;
}
/* 0: the credential has never been there. */
uint64_t setting_count(const struct setting *setting, struct slice credential);

/* Goes through the credentials of two entries in their order. */
struct credential_walk {
    struct slice name;
    uint64_t counts[2]; /* 0: that entry lacks it */
    struct credential_cursor {
        struct reader reader;
        struct slice name;
        uint64_t count; /* 0 after the last */
    } ahead[2];
};

struct credential_walk setting_walk(const struct setting *a, const struct setting *b); /* `b` may be NULL */
bool setting_walk_on(struct credential_walk *walk); /* to the first or next; false: there is none */

/* These append an entry to `out`, which has `failed` without memory. */

/* Any credentials follow, in their order. */
void setting_write_head(struct buffer *out, uint64_t life, uint64_t changed_ms, struct slice value);
void setting_write_credential(struct buffer *out, struct slice name, uint64_t count);
void setting_join(const struct setting *a, const struct setting *b, struct buffer *out);
/* The user has been `before` on this node, or has not existed: NULL. It is deleted if `after` is NULL. */
void setting_set_user(const struct setting *old, const struct acl_user *before, const struct acl_user *after,
                      int64_t now_ms, struct buffer *out);

/* Does the entry have rules of a later release, which `in_force` lacks? setting_set_user() keeps them unless
 * the user's rules change. */
bool setting_has_unknown_rules(const struct setting *setting, const struct acl_user *in_force);
bool setting_users_have_same_rules(const struct acl_user *a, const struct acl_user *b);

/* For an entry that exists. NULL: no memory. If this version cannot read the rules, *is_understood is false.
 * Rules for unknown commands and categories are then skipped. Any other rule may restrict what this version
 * has, so the user gets no permissions. */
struct acl_user *setting_make_user(const struct setting *setting, struct slice name, bool *is_understood);

#endif
