/* See tree.h. */
#include "sim/model/tree.h"

#include <stdlib.h>

/* ---- children ---- */

int64_t tree_count(const struct tree *parent)
{
    int64_t count = 0;
    for (const struct tree *child = parent->first; child; child = child->next) count++;
    return count;
}

struct tree *tree_child(const struct tree *parent, int64_t index)
{
    struct tree *child = parent->first;
    for (; child && index; index--) child = child->next;
    return child;
}

struct tree *tree_member(const struct tree *parent, struct slice name)
{
    struct tree *child = parent->kind == TREE_OBJECT ? parent->first : NULL;
    while (child && !slice_equal(child->name, name)) child = child->next;
    return child;
}

void tree_insert(struct tree *parent, int64_t index, struct tree *child)
{
    struct tree **link = &parent->first;
    for (; *link && index; index--) link = &(*link)->next;
    child->parent = parent;
    child->next = *link;
    *link = child;
}

void tree_remove(struct tree *child)
{
    struct tree **link = &child->parent->first;
    while (*link != child) link = &(*link)->next;
    *link = child->next;
}

void tree_replace(struct tree *old, const struct tree *value)
{
    old->kind = value->kind;
    old->text = value->text;
    old->first = value->first;
    for (struct tree *child = old->first; child; child = child->next) child->parent = old;
}

/* ---- text ---- */

static bool skip(struct slice *rest, const char *prefix)
{
    const size_t len = strlen(prefix);
    if (rest->len < len || memcmp(rest->ptr, prefix, len) != 0) return false;
    *rest = (struct slice){rest->ptr + len, rest->len - len};
    return true;
}

static struct slice take_until(struct slice *rest, const char *ends)
{
    struct slice taken = {rest->ptr, 0};
    while (taken.len < rest->len && !strchr(ends, rest->ptr[taken.len])) taken.len++;
    *rest = (struct slice){rest->ptr + taken.len, rest->len - taken.len};
    return taken;
}

static struct tree *parse_value(struct model_context *c, struct slice *rest);

static bool parse_children(struct model_context *c, struct slice *rest, struct tree *parent)
{
    const bool has_names = parent->kind == TREE_OBJECT;
    for (struct tree **link = &parent->first; !skip(rest, has_names ? "}" : "]"); link = &(*link)->next) {
        if ((parent->first && !skip(rest, ",")) || (has_names && !skip(rest, "\""))) return false;
        const struct slice name = has_names ? take_until(rest, "\"") : SLICE("");
        if (has_names && !skip(rest, "\":")) return false;
        *link = parse_value(c, rest);
        if (!*link) return false;
        (*link)->name = name;
        (*link)->parent = parent;
    }
    return true;
}

static struct tree *parse_value(struct model_context *c, struct slice *rest)
{
    struct tree *tree = value_alloc(&c->model->arena, sizeof *tree);
    if (skip(rest, "[") || skip(rest, "{")) {
        *tree = (struct tree){.kind = rest->ptr[-1] == '[' ? TREE_ARRAY : TREE_OBJECT};
        return parse_children(c, rest, tree) ? tree : NULL;
    }
    if (skip(rest, "\"")) {
        *tree = (struct tree){.kind = TREE_STRING, .text = take_until(rest, "\"")};
        return skip(rest, "\"") ? tree : NULL;
    }
    *tree = (struct tree){.kind = TREE_NUMBER, .text = take_until(rest, ",]}")};
    if (slice_is_word(tree->text, "null")) tree->kind = TREE_NULL;
    if (slice_is_word(tree->text, "true") || slice_is_word(tree->text, "false")) tree->kind = TREE_BOOLEAN;
    return tree->kind != TREE_NUMBER || read_double(tree->text, &(double){0}) ? tree : NULL;
}

struct tree *tree_parse(struct model_context *c, struct slice text)
{
    struct slice rest = value_bytes(&c->model->arena, text.ptr, text.len);
    struct tree *tree = parse_value(c, &rest);
    return rest.len ? NULL : tree;
}

/* With `out` NULL, it only counts. */
static size_t put(char *out, size_t at, struct slice text)
{
    if (out && text.len) memcpy(out + at, text.ptr, text.len);
    return at + text.len;
}

static size_t put_quoted(char *out, size_t at, struct slice text)
{
    return put(out, put(out, put(out, at, SLICE("\"")), text), SLICE("\""));
}

static size_t put_tree(char *out, size_t at, const struct tree *tree)
{
    if (tree->kind == TREE_STRING) return put_quoted(out, at, tree->text);
    if (tree->kind < TREE_STRING) return put(out, at, tree->text);
    at = put(out, at, tree->kind == TREE_ARRAY ? SLICE("[") : SLICE("{"));
    for (const struct tree *child = tree->first; child; child = child->next) {
        if (tree->kind == TREE_OBJECT) at = put(out, put_quoted(out, at, child->name), SLICE(":"));
        at = put(out, put_tree(out, at, child), child->next ? SLICE(",") : SLICE(""));
    }
    return put(out, at, tree->kind == TREE_ARRAY ? SLICE("]") : SLICE("}"));
}

struct slice tree_print(struct model_context *c, const struct tree *tree)
{
    char *out = value_alloc(&c->model->arena, put_tree(NULL, 0, tree));
    return (struct slice){out, put_tree(out, 0, tree)};
}

/* ---- paths ---- */

/* Appends at `end`, and returns the new end. */
static struct tree_match **follow(struct model_context *c, struct tree *tree, struct slice path,
                                  struct tree_match **end)
{
    struct slice rest = path;
    int64_t index;
    if (!tree) return end;
    if (!path.len) {
        *end = value_alloc(&c->model->arena, sizeof **end);
        **end = (struct tree_match){tree, NULL};
        return &(*end)->next;
    }
    if (skip(&rest, "..")) {
        end = follow(c, tree, (struct slice){path.ptr + 1, path.len - 1}, end);
        for (struct tree *child = tree->first; child; child = child->next) end = follow(c, child, path, end);
        return end;
    }
    if (skip(&rest, ".*") || skip(&rest, "[*]")) {
        for (struct tree *child = tree->first; child; child = child->next) end = follow(c, child, rest, end);
        return end;
    }
    if (skip(&rest, ".")) {
        struct tree *member = tree_member(tree, take_until(&rest, ".["));
        return follow(c, member, rest, end);
    }
    CHECK(skip(&rest, "[") && read_int64(take_until(&rest, "]"), &index) && skip(&rest, "]"));
    if (tree->kind != TREE_ARRAY) return end;
    if (index < 0) index += tree_count(tree);
    return follow(c, tree_child(tree, index < 0 ? 0 : index), rest, end); /* clamped, as in RedisJSON */
}

struct tree_match *tree_find(struct model_context *c, struct tree *root, struct slice path)
{
    struct tree_match *first = NULL;
    CHECK(skip(&path, "$"));
    follow(c, root, path, &first);
    return first;
}
