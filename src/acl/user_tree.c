/* An immutable weight-balanced tree of users. See user_tree.h.
 *
 * The functions that build trees take over the references to the subtrees that they are given. When memory
 * runs out they set *failed and go on with an empty subtree, so that one release at the end frees everything.
 */
#include "acl/user_tree.h"

#include <stdlib.h>

#include "base/check.h"

enum { LEFT, RIGHT };

/* The only whole numbers with which one rotation always restores the balance. */
#define WEIGHT_RATIO_MAX      3
#define DOUBLE_ROTATION_RATIO 2

struct acl_user *user_tree_find(const struct user_tree *tree, struct slice name)
{
    while (tree) {
        int order = slice_compare(name, tree->user->name);
        if (order == 0) return tree->user;
        tree = tree->children[order > 0];
    }
    return NULL;
}

struct acl_user *user_tree_at(const struct user_tree *tree, uint32_t rank)
{
    for (;;) {
        CHECK(tree);
        uint32_t before = user_tree_count(tree->children[LEFT]);
        if (rank == before) return tree->user;
        tree = tree->children[rank > before];
        if (rank > before) rank -= before + 1;
    }
}

static struct user_tree *retain(struct user_tree *tree)
{
    if (tree) atomic_fetch_add_explicit(&tree->references, 1, memory_order_relaxed);
    return tree;
}

void user_tree_release(struct user_tree *tree)
{
    if (!tree || atomic_fetch_sub_explicit(&tree->references, 1, memory_order_acq_rel) > 1) return;
    user_tree_release(tree->children[LEFT]);
    user_tree_release(tree->children[RIGHT]);
    acl_user_release(tree->user);
    free(tree);
}

static uint32_t weight(const struct user_tree *tree)
{
    return user_tree_count(tree) + 1;
}

/* A node with `one` as its child on `side`, and `other` on the other side. */
static struct user_tree *make(struct acl_user *user, int side, struct user_tree *one, struct user_tree *other,
                              bool *failed)
{
    struct user_tree *tree = malloc(sizeof *tree);
    if (!tree) {
        user_tree_release(one);
        user_tree_release(other);
        *failed = true;
        return NULL;
    }
    atomic_init(&tree->references, 1);
    tree->count = user_tree_count(one) + 1 + user_tree_count(other);
    tree->user = acl_user_retain(user);
    tree->children[side] = one;
    tree->children[!side] = other;
    return tree;
}

/* As make(), when `heavy` weighs too much: one of its nodes becomes the root. */
static struct user_tree *rotate(struct acl_user *user, int side, struct user_tree *heavy,
                                struct user_tree *light, bool *failed)
{
    struct user_tree *outer = retain(heavy->children[side]), *inner = heavy->children[!side];
    struct acl_user *top = heavy->user;
    if (weight(inner) >= DOUBLE_ROTATION_RATIO * weight(outer)) {
        CHECK(inner);
        outer = make(top, side, outer, retain(inner->children[side]), failed);
        top = inner->user;
        inner = inner->children[!side];
    }
    struct user_tree *tree = make(top, side, outer, make(user, side, retain(inner), light, failed), failed);
    user_tree_release(heavy);
    return tree;
}

/* As make(), for subtrees that were in balance before one of them gained or lost a user. */
static struct user_tree *balance(struct acl_user *user, int side, struct user_tree *one,
                                 struct user_tree *other, bool *failed)
{
    if (one && weight(one) > WEIGHT_RATIO_MAX * weight(other)) return rotate(user, side, one, other, failed);
    if (other && weight(other) > WEIGHT_RATIO_MAX * weight(one))
        return rotate(user, !side, other, one, failed);
    return make(user, side, one, other, failed);
}

static struct user_tree *change(const struct user_tree *tree, struct slice name, struct acl_user *user,
                                bool *failed)
{
    if (!tree) return user ? make(user, LEFT, NULL, NULL, failed) : NULL;
    int order = slice_compare(name, tree->user->name);
    if (order != 0) {
        int side = order > 0;
        struct user_tree *changed = change(tree->children[side], name, user, failed);
        return balance(tree->user, side, changed, retain(tree->children[!side]), failed);
    }
    struct user_tree *left = retain(tree->children[LEFT]), *right = tree->children[RIGHT];
    if (user) return make(user, LEFT, left, retain(right), failed);
    if (!right) return left;
    struct acl_user *next = user_tree_at(right, 0);
    return balance(next, LEFT, left, change(right, next->name, NULL, failed), failed);
}

bool user_tree_change(const struct user_tree *tree, struct slice name, struct acl_user *user,
                      struct user_tree **changed)
{
    bool failed = false;
    struct user_tree *result = change(tree, name, user, &failed);
    if (failed)
        user_tree_release(result);
    else
        *changed = result;
    return !failed;
}
