/* Users in the order of their names, as an immutable balanced tree.
 *
 * A change copies the path from the root to one user and shares all other nodes with the old tree, so it
 * costs O(log n), and shards that still read the old tree are not disturbed. Nodes are counted references,
 * and each holds a reference to its user. NULL is the empty tree.
 *
 * Invariant: counting one more than its users, no subtree weighs more than three times its sibling.
 *
 * Pure; any thread. Tests: test/unit/command/acl_users_test.c. */
#ifndef WEFT_ACL_USER_TREE_H
#define WEFT_ACL_USER_TREE_H

#include "acl/acl.h"

struct user_tree {
    _Atomic uint32_t references;
    uint32_t count; /* of users, here and below */
    struct acl_user *user;
    struct user_tree *children[2]; /* earlier names, later names */
};

static inline uint32_t user_tree_count(const struct user_tree *tree)
{
    return tree ? tree->count : 0;
}

struct acl_user *user_tree_find(const struct user_tree *tree, struct slice name); /* NULL: none */
struct acl_user *user_tree_at(const struct user_tree *tree, uint32_t rank);       /* rank < count */

/* Makes *changed a new tree, in which `name` is `user` (whose name it must be), or nobody if that is NULL.
 * The caller keeps its references to both arguments. False: no memory, and there is no new tree. */
bool user_tree_change(const struct user_tree *tree, struct slice name, struct acl_user *user,
                      struct user_tree **changed);
void user_tree_release(struct user_tree *tree);

#endif
