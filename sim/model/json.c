/* The JSON commands, with the texts and paths of tree.h. A key holds its document as text. Each command parses
 * that, and stores the result unless it fails. The wording of errors is left to the black-box tests. */
#include "sim/model/tree.h"

#include <stdlib.h>

struct document {
    struct model_context *c;
    struct slice key;
    struct tree *root; /* NULL: the key is absent, or has another type */
    bool is_changed, has_failed;
};

static struct document open_document(struct model_context *c, size_t key_at)
{
    const struct value *error = NULL;
    const struct model_blob *blob = (struct model_blob *)model_typed(c, arg(c, key_at), MODEL_JSON, &error);
    return (struct document){c, arg(c, key_at), blob ? tree_parse(c, blob->bytes) : NULL, false,
                             error != NULL};
}

static const struct value *close_document(const struct document *d, const struct value *reply)
{
    if (d->has_failed) return want_any(d->c, VALUE_ERROR);
    if (d->is_changed && d->root)
        model_put_keep_ttl(d->c, d->key, model_blob_create(MODEL_JSON, tree_print(d->c, d->root)));
    if (d->is_changed && !d->root) model_drop(d->c, d->key);
    return reply;
}

#define EACH_MATCH(match, d, path)                                                                           \
    for (struct tree_match *(match) = tree_find((d)->c, (d)->root, path); match; (match) = (match)->next)

static struct tree *arg_tree(struct model_context *c, size_t i)
{
    return tree_parse(c, arg(c, i));
}

static int64_t arg_index(const struct model_context *c, size_t i, const struct tree *array)
{
    int64_t index = -1;
    CHECK(i >= argc(c) || read_int64(arg(c, i), &index));
    return index < 0 ? index + tree_count(array) : index;
}

/* ---- reading ---- */

static const struct value *want_matches(const struct document *d, struct slice path)
{
    struct tree all = {.kind = TREE_ARRAY};
    if (!d->root) return want_null(d->c);
    EACH_MATCH(match, d, path) tree_insert(&all, INT64_MAX, tree_parse(d->c, tree_print(d->c, match->tree)));
    return want_bulk(d->c, tree_print(d->c, &all));
}

static const struct value *do_get(struct model_context *c)
{
    const struct document d = open_document(c, 1);
    if (argc(c) > 2) return close_document(&d, want_matches(&d, arg(c, 2)));
    return close_document(&d, d.root ? want_bulk(c, tree_print(c, d.root)) : want_null(c));
}

static const struct value *do_mget(struct model_context *c)
{
    struct value *reply = want_array(c, argc(c) - 2);
    for (size_t i = 1; i < argc(c) - 1; i++) {
        const struct document d = open_document(c, i);
        set_item(reply, i - 1, want_matches(&d, arg(c, argc(c) - 1)));
    }
    return reply;
}

/* ---- writing and deleting values ---- */

static struct tree *add_member(struct tree *object, struct slice name, struct tree *value)
{
    value->name = name;
    tree_insert(object, INT64_MAX, value);
    return value;
}

static void apply_patch(struct document *d, struct tree *target, const struct tree *patch)
{
    if (patch->kind != TREE_OBJECT || target->kind != TREE_OBJECT) {
        tree_replace(target, patch->kind == TREE_OBJECT ? &(struct tree){.kind = TREE_OBJECT} : patch);
        d->is_changed = true;
    }
    for (const struct tree *item = patch->first; item && patch->kind == TREE_OBJECT; item = item->next) {
        struct tree *old = tree_member(target, item->name);
        if (item->kind != TREE_NULL) {
            apply_patch(d, old ? old : add_member(target, item->name, tree_parse(d->c, SLICE("null"))), item);
        } else if (old) {
            tree_remove(old);
            d->is_changed = true;
        }
    }
}

/* Only the root or one member can be created. False: its object is not there. */
static bool create_value(struct document *d, struct slice path, struct tree *value)
{
    const char *dot = memrchr(path.ptr, '.', path.len);
    if (!dot && path.len == 1) {
        d->root = value;
        return d->is_changed = true;
    }
    if (!d->root || !dot || memchr(path.ptr, '*', path.len) || path.ptr[path.len - 1] == ']')
        return d->has_failed = true;
    const size_t len = (size_t)(dot - path.ptr);
    const struct tree_match *parent = tree_find(d->c, d->root, (struct slice){path.ptr, len});
    if (!parent || parent->tree->kind != TREE_OBJECT) return false;
    add_member(parent->tree, (struct slice){dot + 1, path.len - len - 1}, value);
    return d->is_changed = true;
}

/* The value follows the path. False: the reply is null. */
static bool write_value(struct document *d, size_t path_at)
{
    struct model_context *c = d->c;
    struct tree *value = arg_tree(c, path_at + 1);
    if (!value) return d->has_failed = true;
    if (!tree_find(c, d->root, arg(c, path_at)))
        return !arg_is(c, 4, "XX") && create_value(d, arg(c, path_at), value);
    if (arg_is(c, 4, "NX")) return false;
    EACH_MATCH(match, d, arg(c, path_at))
    {
        if (arg_is(c, 0, "JSON.MERGE")) {
            apply_patch(d, match->tree, arg_tree(c, path_at + 1));
        } else {
            tree_replace(match->tree, arg_tree(c, path_at + 1));
            d->is_changed = true;
        }
    }
    return true;
}

static const struct value *do_set(struct model_context *c)
{
    struct document d = open_document(c, 1);
    return close_document(&d, write_value(&d, 2) ? want_ok(c) : want_null(c));
}

static const struct value *do_mset(struct model_context *c)
{
    struct document *all = value_alloc(&c->model->arena, argc(c) * sizeof *all);
    struct document *end = all;
    bool is_complete = true;
    for (size_t i = 1; i < argc(c); i += 3) {
        struct document *d = all;
        while (d < end && !slice_equal(d->key, arg(c, i))) d++;
        if (d == end) *end++ = open_document(c, i);
        is_complete &= write_value(d, i + 1);
        if (d->has_failed) return want_any(c, VALUE_ERROR);
    }
    for (const struct document *d = all; d < end; d++) close_document(d, NULL);
    return is_complete ? want_ok(c) : want_null(c);
}

/* The key goes with the root's last child. */
static const struct value *do_del(struct model_context *c)
{
    struct document d = open_document(c, 1);
    int64_t count = 0;
    EACH_MATCH(match, &d, arg(c, 2))
    {
        const struct tree *parent = match->tree->parent;
        if (parent) tree_remove(match->tree);
        if (!parent || (parent == d.root && !parent->first)) d.root = NULL;
        count++;
    }
    d.is_changed = count > 0;
    return close_document(&d, want_integer(c, count));
}

static double number_of(struct slice text)
{
    double number;
    CHECK(read_double(text, &number));
    return number;
}

static const struct value *do_clear(struct model_context *c)
{
    struct document d = open_document(c, 1);
    int64_t count = 0;
    EACH_MATCH(match, &d, arg(c, 2))
    {
        struct tree *tree = match->tree;
        if (tree->kind == TREE_NUMBER ? number_of(tree->text) == 0 : !tree->first) continue;
        tree->first = NULL;
        tree->text = SLICE("0");
        count++;
    }
    d.has_failed = !d.root;
    d.is_changed = count > 0;
    return close_document(&d, want_integer(c, count));
}

/* ---- commands on each match of one kind ---- */

typedef const struct value *match_action(struct document *d, struct tree *tree);

static const struct value *for_matches(struct model_context *c, enum tree_kind kind, match_action *action)
{
    struct document d = open_document(c, 1);
    struct want_list replies = {0};
    d.has_failed = !d.root;
    EACH_MATCH(match, &d, arg(c, 2))
    want_list_add(c, &replies, match->tree->kind == kind ? action(&d, match->tree) : want_null(c));
    return close_document(&d, want_list_array(c, &replies));
}

static const struct value *calculate(struct document *d, struct tree *tree)
{
    struct model_context *c = d->c;
    const struct slice operand = arg(c, 3);
    const bool is_float =
        memchr(tree->text.ptr, '.', tree->text.len) || memchr(operand.ptr, '.', operand.len);
    const double result = arg_is(c, 0, "JSON.NUMINCRBY") ? number_of(tree->text) + number_of(operand)
                                                         : number_of(tree->text) * number_of(operand);
    tree->text = is_float ? text_printf(c, "%.2f", result) : text_of_int64(c, (int64_t)result);
    if (is_float && tree->text.ptr[tree->text.len - 1] == '0') tree->text.len--;
    d->is_changed = true;
    if (c->resp == 2) return want_bulk(c, tree->text);
    if (!is_float) return want_integer(c, (int64_t)result);
    struct value *reply = value_alloc(&c->model->arena, sizeof *reply);
    *reply = (struct value){.kind = VALUE_DOUBLE, .rule = VALUE_SCORE, .text = tree->text};
    return reply;
}

/* In RESP2 the results are the text of one array. */
static const struct value *do_arithmetic(struct model_context *c)
{
    const struct value *results = for_matches(c, TREE_NUMBER, calculate);
    struct tree all = {.kind = TREE_ARRAY};
    if (c->resp == 3 || value_is_error(results)) return results;
    for (size_t i = results->count; i-- > 0;) {
        const struct value *result = &results->items[i];
        tree_insert(&all, 0, tree_parse(c, result->kind == VALUE_BULK ? result->text : SLICE("null")));
    }
    return want_bulk(c, tree_print(c, &all));
}

static const struct value *measure(struct document *d, struct tree *tree)
{
    return want_integer(d->c, tree->kind == TREE_STRING ? (int64_t)tree->text.len : tree_count(tree));
}

static const struct value *list_names(struct document *d, struct tree *tree)
{
    struct want_list names = {0};
    for (const struct tree *child = tree->first; child; child = child->next)
        want_list_add(d->c, &names, want_bulk(d->c, child->name));
    return want_list_array(d->c, &names);
}

static const struct value *toggle(struct document *d, struct tree *tree)
{
    const bool result = slice_is_word(tree->text, "false");
    tree->text = result ? SLICE("true") : SLICE("false");
    d->is_changed = true;
    return want_integer(d->c, result);
}

static const struct value *append_string(struct document *d, struct tree *tree)
{
    const struct slice added = arg_tree(d->c, 3)->text;
    char *both = value_alloc(&d->c->model->arena, tree->text.len + added.len);
    memcpy(mempcpy(both, tree->text.ptr, tree->text.len), added.ptr, added.len);
    tree->text = (struct slice){both, tree->text.len + added.len};
    d->is_changed |= added.len > 0;
    return measure(d, tree);
}

static const struct value *insert(struct document *d, struct tree *tree)
{
    const bool appends = arg_is(d->c, 0, "JSON.ARRAPPEND");
    int64_t index = appends ? tree_count(tree) : arg_index(d->c, 3, tree);
    d->has_failed |= index < 0 || index > tree_count(tree);
    for (size_t i = appends ? 3 : 4; i < argc(d->c); i++) tree_insert(tree, index++, arg_tree(d->c, i));
    d->is_changed = true;
    return measure(d, tree);
}

static int64_t nearest_index(int64_t index, const struct tree *array)
{
    if (index < 0) return 0;
    return index < tree_count(array) ? index : tree_count(array) - 1;
}

static const struct value *pop(struct document *d, struct tree *tree)
{
    struct tree *child = tree_child(tree, nearest_index(arg_index(d->c, 3, tree), tree));
    if (!child) return want_null(d->c);
    tree_remove(child);
    d->is_changed = true;
    return want_bulk(d->c, tree_print(d->c, child));
}

static const struct value *trim(struct document *d, struct tree *tree)
{
    const int64_t first = arg_index(d->c, 3, tree);
    const int64_t last = nearest_index(arg_index(d->c, 4, tree), tree);
    int64_t index = 0;
    for (struct tree *child = tree->first; child; child = child->next, index++) {
        if (index >= first && index <= last) continue;
        tree_remove(child);
        d->is_changed = true;
    }
    return measure(d, tree);
}

static const struct value *do_each(struct model_context *c)
{
    static const struct {
        const char *name;
        enum tree_kind kind;
        match_action *action;
    } all[] = {{"json.arrappend", TREE_ARRAY, insert}, {"json.arrinsert", TREE_ARRAY, insert},
               {"json.arrlen", TREE_ARRAY, measure},   {"json.arrpop", TREE_ARRAY, pop},
               {"json.arrtrim", TREE_ARRAY, trim},     {"json.objkeys", TREE_OBJECT, list_names},
               {"json.objlen", TREE_OBJECT, measure},  {"json.strappend", TREE_STRING, append_string},
               {"json.strlen", TREE_STRING, measure},  {"json.toggle", TREE_BOOLEAN, toggle}};
    size_t i = 0;
    while (strcmp(all[i].name, c->row->name) != 0) i++;
    return for_matches(c, all[i].kind, all[i].action);
}

const struct model_row model_rows_json[] = {
    {"json.arrappend", -4, MODEL_TAKES_MEMORY, do_each},
    {"json.arrinsert", -5, MODEL_TAKES_MEMORY, do_each},
    {"json.arrlen", 3, 0, do_each},
    {"json.arrpop", -3, 0, do_each},
    {"json.arrtrim", 5, 0, do_each},
    {"json.clear", 3, 0, do_clear},
    {"json.del", 3, 0, do_del},
    {"json.get", -2, 0, do_get},
    {"json.merge", 4, MODEL_TAKES_MEMORY, do_set},
    {"json.mget", -3, 0, do_mget},
    {"json.mset", -4, MODEL_TAKES_MEMORY, do_mset},
    {"json.numincrby", 4, MODEL_TAKES_MEMORY, do_arithmetic},
    {"json.nummultby", 4, MODEL_TAKES_MEMORY, do_arithmetic},
    {"json.objkeys", 3, 0, do_each},
    {"json.objlen", 3, 0, do_each},
    {"json.set", -4, MODEL_TAKES_MEMORY, do_set},
    {"json.strappend", 4, MODEL_TAKES_MEMORY, do_each},
    {"json.strlen", 3, 0, do_each},
    {"json.toggle", 3, MODEL_TAKES_MEMORY, do_each},
    {NULL, 0, 0, NULL},
};
