/* The model's JSON: a tree in a call's arena, and paths into it. It knows what sim/workload/json.c draws:
 * texts without blanks or escapes, floats that are multiples of a quarter, and paths of the steps .name,
 * ..name, [index], .* and [*]. */
#ifndef WEFT_SIM_MODEL_TREE_H
#define WEFT_SIM_MODEL_TREE_H

#include "sim/model/internal.h"

enum tree_kind { TREE_NULL, TREE_BOOLEAN, TREE_NUMBER, TREE_STRING, TREE_ARRAY, TREE_OBJECT };

struct tree {
    enum tree_kind kind;
    struct slice name; /* of a member */
    struct slice text; /* of a scalar; names and strings lack their quotes */
    struct tree *parent, *first, *next;
};

struct tree_match {
    struct tree *tree;
    struct tree_match *next;
};

struct tree *tree_parse(struct model_context *c, struct slice text); /* NULL: it is malformed */
struct slice tree_print(struct model_context *c, const struct tree *tree);
struct tree_match *tree_find(struct model_context *c, struct tree *root, struct slice path); /* NULL: none */

int64_t tree_count(const struct tree *parent);
struct tree *tree_child(const struct tree *parent, int64_t index);      /* or NULL */
struct tree *tree_member(const struct tree *parent, struct slice name); /* or NULL */
void tree_insert(struct tree *parent, int64_t index, struct tree *child);
void tree_remove(struct tree *child);
void tree_replace(struct tree *old, const struct tree *value); /* it keeps its name and place */

#endif
