/* Applies the steps of a query, depth first, within the budgets of docs/reference/json-paths.md. A function
 * that walks returns false if the visitor has stopped it or the run has failed. See path.h. */
#include "json/path/internal.h"

#define WORK_FIXED       (UINT64_C(8) << 20)
#define WORK_PER_BYTE    8U
#define MATCHED_FIXED    (UINT64_C(16) << 20)
#define MATCHED_PER_BYTE 24U
#define MATCH_BYTES      16U  /* what a caller keeps of a match, besides its text and location */
#define SEEK_WORK        16U  /* a search among a document's rows */
#define UNMEASURED_MAX   8U   /* large matches; measuring one takes as long as reading it */
#define NESTING_MAX      192U /* keeps the stack within about 200 KB */

struct walk {
    struct path_run *run;
    const struct path_step *stop;
    uint32_t *indexes; /* NULL inside a filter */
    json_path_visit *visit;
    void *context;
};

/* ---- budgets ---- */

struct size {
    uint64_t bytes, seeks;
};

static void add_piece(void *context, struct slice piece)
{
    struct size *size = context;
    size->bytes += piece.len;
    size->seeks += piece.len == 1 && json_kind_is_container(json_text_kind(piece)); /* its items are rows */
}

static struct size measure(struct json_node node)
{
    struct size size = {0};
    json_node_stream(node, add_piece, &size);
    return size;
}

static inline bool is_within(struct path_run *run, uint64_t used, uint64_t fixed, unsigned per_byte)
{
    if (LIKELY(used <= fixed)) return true;
    if (!run->document_bytes) run->document_bytes = measure(run->root).bytes;
    return used <= fixed + per_byte * run->document_bytes;
}

bool path_spend(struct path_run *run, uint64_t work)
{
    run->work += work;
    if (is_within(run, run->work, WORK_FIXED, WORK_PER_BYTE)) return !run->path->error[0];
    return path_fail(
        run->path,
        "JSON path takes too much work: simplify its `..`, unions, filters or regular expressions");
}

bool path_enter(struct path_run *run)
{
    if (run->nesting == NESTING_MAX)
        return path_fail(run->path, "JSON path is nested too deeply for this document");
    if (!path_spend(run, 1)) return false;
    run->nesting++;
    return true;
}

static bool admit_match(struct path_run *run, struct json_node node, uint32_t depth)
{
    const bool is_measured = node.group && ++run->large_matches > UNMEASURED_MAX;
    const struct size size = is_measured ? measure(node) : (struct size){node.text.len, 0};
    if (!path_spend(run, size.seeks * SEEK_WORK)) return false;
    run->matched_bytes += size.bytes + MATCH_BYTES + depth * sizeof(uint32_t);
    return is_within(run, run->matched_bytes, MATCHED_FIXED, MATCHED_PER_BYTE) ||
           path_fail(run->path,
                     "JSON path matches too much: its `..` or unions repeat the document many times");
}

/* ---- children ---- */

bool path_next(struct path_run *run, struct json_iter *iter, struct json_child *child)
{
    return json_iter_next(iter, child) &&
           path_spend(run, 1 + (child->name.len + child->node.text.len) / PATH_SKIPPED_BYTES);
}

/* Searches a container that is stored as text for a name or an index. Without success, the child's index is
 * the number of children. */
static bool scan(struct path_run *run, struct json_node container, struct slice name, uint32_t index,
                 struct json_child *child)
{
    struct slice items = json_text_inside(container.text);
    struct json_item item;
    uint32_t passed = 0;
    bool is_found = false;
    while (!is_found && json_text_next(&items, &item)) {
        is_found = name.len ? slice_equal(item.name, name) : passed == index;
        passed += !is_found;
    }
    child->index = passed;
    if (is_found) *child = (struct json_child){{container.document, 0, item.value}, item.name, passed};
    return path_spend(run, 1 + passed + (container.text.len - items.len) / PATH_SKIPPED_BYTES) && is_found;
}

bool path_member(struct path_run *run, struct json_node object, struct slice name, struct json_child *child)
{
    if (json_node_kind(object) != JSON_OBJECT) return false;
    if (!object.group) return scan(run, object, name, 0, child);
    return path_spend(run, SEEK_WORK + name.len / PATH_SKIPPED_BYTES) &&
           json_node_member(object, name, child);
}

uint32_t path_count(struct path_run *run, struct json_node container)
{
    if (container.group) return path_spend(run, SEEK_WORK) ? json_node_count(container) : 0;
    struct json_child behind;
    scan(run, container, SLICE(""), UINT32_MAX, &behind);
    return behind.index;
}

static bool find_element(struct path_run *run, struct json_node array, int64_t index,
                         struct json_child *child)
{
    if (json_node_kind(array) != JSON_ARRAY) return false;
    if (run->path->is_of_valkey && index < -(int64_t)path_count(run, array)) return false;
    /* In RedisJSON an index before the start means the first element. */
    const uint32_t at =
        (uint32_t)clamp_i64(index < 0 ? index + path_count(run, array) : index, 0, UINT32_MAX);
    if (!array.group) return scan(run, array, SLICE(""), at, child);
    return path_spend(run, SEEK_WORK) && json_node_child(array, at, child);
}

/* ---- steps ---- */

static bool walk_from(const struct walk *walk, const struct path_step *step, struct json_node node,
                      uint32_t depth);

static bool walk_child(const struct walk *walk, const struct path_step *step, const struct json_child *child,
                       uint32_t depth)
{
    CHECK(depth < JSON_DEPTH_MAX);
    if (walk->indexes) walk->indexes[depth] = child->index;
    return walk_from(walk, step, child->node, depth + 1);
}

static bool walk_children(const struct walk *walk, const struct path_step *step,
                          const struct path_term *filter, struct json_node node, uint32_t depth)
{
    struct json_iter iter;
    struct json_child child;
    typeof(path_test) *const test = walk->run->path->is_of_valkey ? path_test_as_valkey : path_test;
    if (filter && walk->run->path->is_of_valkey && json_node_kind(node) != JSON_ARRAY)
        return !test(walk->run, filter, node) || walk_from(walk, step, node, depth);
    if (node.group && !path_spend(walk->run, SEEK_WORK)) return false;
    for (json_iter_begin(&iter, node, 0); path_next(walk->run, &iter, &child);)
        if ((!filter || test(walk->run, filter, child.node)) && !walk_child(walk, step, &child, depth))
            return false;
    return true;
}

/* Not inlined, so that its iterator is not in every frame of the recursion. */
static __attribute__((noinline)) bool walk_slice(const struct walk *walk, const struct path_step *step,
                                                 const struct path_selector *slice, struct json_node array,
                                                 uint32_t depth)
{
    if (json_node_kind(array) != JSON_ARRAY) return true;
    const int64_t count = path_count(walk->run, array), least = slice->stride < 0 ? -1 : 0;
    const int64_t start = clamp_i64(slice->start + (slice->start < 0 ? count : 0), least, least + count);
    const int64_t end = clamp_i64(slice->end + (slice->end < 0 ? count : 0), least, least + count);
    struct json_child child;
    if (slice->stride < 0) {
        for (int64_t at = start; at > end; at += slice->stride)
            if (!find_element(walk->run, array, at, &child) || !walk_child(walk, step, &child, depth))
                return false;
    } else if (start < end) {
        struct json_iter iter;
        json_iter_begin(&iter, array, (uint32_t)start);
        for (int64_t at = start; at < end && path_next(walk->run, &iter, &child); at++)
            if ((at - start) % slice->stride == 0 && !walk_child(walk, step, &child, depth)) return false;
    }
    return true;
}

static bool walk_selector(const struct walk *walk, const struct path_step *step,
                          const struct path_selector *selector, struct json_node node, uint32_t depth)
{
    if (selector->kind == SELECT_ALL) return walk_children(walk, step, selector->filter, node, depth);
    if (selector->kind == SELECT_SLICE) return walk_slice(walk, step, selector, node, depth);
    struct json_child child;
    const bool is_found = selector->kind == SELECT_NAME
                              ? path_member(walk->run, node, selector->name, &child)
                              : find_element(walk->run, node, selector->start, &child);
    return !is_found || walk_child(walk, step, &child, depth);
}

static bool tests_scalars(const struct path_run *run, const struct path_step *step)
{
    return run->path->is_of_valkey && !step->descends && step->first.kind == SELECT_ALL && step->first.filter;
}

static bool walk_from(const struct walk *walk, const struct path_step *step, struct json_node node,
                      uint32_t depth)
{
    struct path_run *run = walk->run;
    if (step == walk->stop) {
        if (run->path->error[0]) return false;
        if (walk->indexes && run->path->may_overlap && !admit_match(run, node, depth)) return false;
        return walk->visit(walk->context, node, (struct json_location){walk->indexes, depth});
    }
    CHECK(step);
    if (!json_kind_is_container(json_node_kind(node)) && !tests_scalars(run, step)) return true;
    if (!path_enter(run)) return false;
    bool goes_on = true;
    for (const struct path_selector *selector = &step->first; selector && goes_on; selector = selector->next)
        goes_on = walk_selector(walk, step->next, selector, node, depth) && path_spend(run, 1);
    if (goes_on && step->descends) goes_on = walk_children(walk, step, NULL, node, depth);
    run->nesting--;
    return goes_on;
}

bool path_query(struct path_run *run, const struct path_term *query, struct json_node current,
                json_path_visit *visit, void *context)
{
    const struct walk walk = {.run = run, .visit = visit, .context = context};
    return walk_from(&walk, query->steps, query->is_from_root ? run->root : current, 0);
}

/* ---- paths ---- */

static bool visit_if_missing(void *context, struct json_node node, struct json_location location)
{
    const struct walk *walk = context;
    const struct json_path *path = walk->run->path;
    struct json_child child;
    if (json_node_kind(node) != JSON_OBJECT || path_member(walk->run, node, path->last_name, &child))
        return true;
    return !path->error[0] && walk->visit(walk->context, node, location);
}

static bool evaluate(struct json_path *path, struct json_node root, bool wants_missing,
                     json_path_visit *visit, void *context)
{
    uint32_t indexes[JSON_DEPTH_MAX];
    path->error[0] = 0;
    path->is_out_of_memory = false;
    struct path_run run = {.path = path, .root = root};
    struct walk matches = {&run, NULL, indexes, visit, context};
    const struct walk parents = {&run, path->last, indexes, visit_if_missing, &matches};
    walk_from(wants_missing ? &parents : &matches, path->steps, root, 0);
    DCHECK(run.nesting == 0);
    for (size_t i = 0; i < ARRAY_LEN(run.strings); i++) {
        if (run.texts[i].begin) buffer_free(&run.texts[i]);
        if (run.strings[i].begin) buffer_free(&run.strings[i]);
    }
    return !path->error[0];
}

bool json_path_evaluate(struct json_path *path, struct json_node root, json_path_visit *visit, void *context)
{
    if (!path->is_root) return evaluate(path, root, false, visit, context);
    visit(context, root, (struct json_location){(uint32_t[1]){0}, 0});
    return true;
}

bool json_path_evaluate_missing(struct json_path *path, struct json_node root, json_path_visit *visit,
                                void *context)
{
    return path->last_name.len == 0 || evaluate(path, root, true, visit, context);
}
