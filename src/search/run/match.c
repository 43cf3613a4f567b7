/* See match.h. The parser limits the depth of the recursions. */
#include "search/run/match.h"

#include "types/geohash.h"

#define RECORD_WORK 2

/* ---- planning ---- */

struct planner {
    struct matcher *matcher;
    const struct definition *index;
    const struct store_env *env;
    struct index_tools *tools;
    unsigned depth;
};

static bool plan_term(struct planner *planner, const struct query_node *node, bool is_negated)
{
    struct matcher *matcher = planner->matcher;
    struct node_plan *plan = &matcher->plans[node->id];
    struct slice stem;
    plan->hash = term_hash(planner->env, node->term.text);
    if (planner->index->schema.fields[node->fields[0]].kind != FIELD_TEXT) return true;
    for (uint16_t i = 0; i < node->field_count; i++) matcher->text_fields |= text_field_bit(node->fields[i]);
    if (node->term.match == MATCH_STEM) {
        if (!stem_word(&planner->tools->stemmers, matcher->request->language, node->term.text, &stem))
            return false;
        plan->stem_hash = term_stem_hash(planner->env, stem);
    }
    if (is_negated || !matcher->request->needs_scores || matcher->request->scorer == SCORER_DOCSCORE)
        return true;
    if (!search_grow(matcher->arena, (void *)&matcher->scored, matcher->scored_count, sizeof(void *)))
        return false;
    matcher->scored[matcher->scored_count++] = node;
    return true;
}

/* NOLINTNEXTLINE(misc-no-recursion) */
static bool plan_node(struct planner *planner, const struct query_node *node, double weight, bool is_negated,
                      unsigned depth)
{
    struct matcher *matcher = planner->matcher;
    struct node_plan *plan = &matcher->plans[node->id];
    plan->weight = weight * node->weight;
    plan->reads_records = node->kind > QUERY_TERM;
    if (depth > planner->depth) planner->depth = depth;
    if (node->kind == QUERY_TERM) return plan_term(planner, node, is_negated);
    if (node->kind == QUERY_NEAR) {
        plan->vector = vector_query_create(
            matcher->arena, planner->index->schema.fields[node->fields[0]].shape, node->near.blob.ptr);
        return plan->vector != NULL;
    }
    for (const struct query_node *child = node->first; child; child = child->next) {
        if (!plan_node(planner, child, plan->weight, is_negated || node->kind == QUERY_NOT, depth + 1))
            return false;
        plan->reads_records |= matcher->plans[child->id].reads_records;
    }
    return true;
}

bool matcher_init(struct matcher *matcher, const struct search_request *request,
                  const struct definition *index, const struct store_env *env, struct index_tools *tools)
{
    struct planner planner = {matcher, index, env, tools, 0};
    const struct query *query = &request->query;
    matcher->request = request;
    matcher->plans = search_alloc(matcher->arena, query->node_count, sizeof *matcher->plans);
    const bool works = matcher->plans && plan_node(&planner, query->root, 1, false, 1) &&
                       (!query->knn || plan_node(&planner, query->knn, 1, false, 1));
    if (!works) return false;
    matcher->stack = search_alloc(matcher->arena, 2 * (size_t)planner.depth, sizeof *matcher->stack);
    matcher->list = search_alloc(matcher->arena, SEGMENT_DOCS, sizeof *matcher->list);
    return matcher->stack && matcher->list;
}

void matcher_free(struct matcher *matcher)
{
    buffer_free(&matcher->ids);
    buffer_free(&matcher->places);
}

void matcher_enter(struct matcher *matcher, struct partition *partition, const struct segment *segment,
                   struct upkeep_step *step)
{
    matcher->partition = partition;
    matcher->segment = segment;
    matcher->step = step;
    matcher->words = (segment->top + 63) / 64;
}

/* ---- sets ---- */

size_t docs_list(const struct matcher *matcher, const struct docs *docs)
{
    size_t count = 0;
    for (uint32_t i = 0; i < matcher->words; i++)
        for (uint64_t left = docs->words[i]; left; left &= left - 1)
            matcher->list[count++] = (uint16_t)(64 * i + (unsigned)__builtin_ctzll(left));
    return count;
}

/* out = a & (b ^ flip). False: that is empty. */
static bool intersect(const struct matcher *matcher, struct docs *out, const struct docs *a,
                      const struct docs *b, uint64_t flip)
{
    uint64_t any = 0;
    for (uint32_t i = 0; i < matcher->words; i++) any |= out->words[i] = a->words[i] & (b->words[i] ^ flip);
    matcher->step->work -= 1 + matcher->words / 16;
    return any != 0;
}

/* ---- conditions on records ---- */

static bool has_number(const struct query_node *node, struct slice values)
{
    double number;
    for (size_t at = 0; at < values.len; at += sizeof number) {
        memcpy(&number, values.ptr + at, sizeof number);
        if (number >= node->range.min && number <= node->range.max) return true;
    }
    return false;
}

static bool has_point(const struct query_node *node, struct slice values)
{
    const struct geo_point center = {node->circle.longitude, node->circle.latitude};
    struct geo_point point;
    for (size_t at = 0; at < values.len; at += sizeof point) {
        memcpy(&point, values.ptr + at, sizeof point);
        if (geo_distance(center, point) <= node->circle.radius_m) return true;
    }
    return false;
}

static bool match_records(struct matcher *matcher, const struct query_node *node, const struct docs *scope,
                          struct docs *out)
{
    const size_t count = docs_list(matcher, scope);
    bool has_any = false;
    memset(out->words, 0, matcher->words * sizeof(uint64_t));
    for (size_t i = 0; i < count; i++) {
        const struct slice values = record_field(matcher_listed(matcher, i, count), node->fields[0]);
        const bool matches = node->kind == QUERY_MISSING ? !values.len
                             : node->kind == QUERY_RANGE ? has_number(node, values)
                                                         : has_point(node, values);
        if (matches) docs_add(out, matcher->list[i]);
        has_any |= matches;
    }
    matcher->step->work -= (int64_t)count * (node->kind == QUERY_CIRCLE ? 4 * RECORD_WORK : RECORD_WORK);
    return has_any;
}

static void add_near(void *context, uint32_t doc, double distance)
{
    docs_add(context, doc);
}

/* ---- the tree ---- */

/* `spare` has room for the levels below. */
static bool match(struct matcher *matcher, const struct query_node *node, const struct docs *scope,
                  struct docs *out, struct docs *spare);

/* NOLINTNEXTLINE(misc-no-recursion) */
static bool match_all(struct matcher *matcher, const struct query_node *node, const struct docs *scope,
                      struct docs *out, struct docs *spare)
{
    for (int reads_records = 0; reads_records <= 1; reads_records++)
        for (const struct query_node *child = node->first; child; child = child->next) {
            if (matcher->plans[child->id].reads_records != reads_records) continue;
            struct docs *next = scope == &spare[0] ? &spare[1] : &spare[0];
            if (!match(matcher, child, scope, next, spare + 2)) return false;
            scope = next;
        }
    return intersect(matcher, out, scope, scope, 0);
}

static void add_term(struct matcher *matcher, const struct query_node *node, struct docs *out, bool *has_any)
{
    buffer_truncate(&matcher->ids, 0);
    terms_add_docs(matcher, terms_find(matcher, node), out, has_any);
}

/* NOLINTNEXTLINE(misc-no-recursion) */
static bool match_any(struct matcher *matcher, const struct query_node *node, const struct docs *scope,
                      struct docs *out, struct docs *spare)
{
    bool has_any = false;
    for (const struct query_node *child = node->first; child; child = child->next) {
        if (child->kind == QUERY_TERM) {
            add_term(matcher, child, out, &has_any);
        } else if (match(matcher, child, scope, spare, spare + 2)) {
            for (uint32_t i = 0; i < matcher->words; i++)
                out->words[i] = spare->words[i] | (has_any ? out->words[i] : 0);
            has_any = true;
        }
    }
    return has_any && intersect(matcher, out, out, scope, 0);
}

/* NOLINTNEXTLINE(misc-no-recursion) */
static bool match(struct matcher *matcher, const struct query_node *node, const struct docs *scope,
                  struct docs *out, struct docs *spare)
{
    bool has_any = false;
    switch ((enum query_kind)node->kind) {
    case QUERY_NOTHING: return false;
    case QUERY_ALL:
    case QUERY_OPTIONAL: return intersect(matcher, out, scope, scope, 0);
    case QUERY_AND: return match_all(matcher, node, scope, out, spare);
    case QUERY_OR: return match_any(matcher, node, scope, out, spare);
    case QUERY_PHRASE:
        return match_all(matcher, node, scope, out, spare) && terms_check_phrase(matcher, node, out);
    case QUERY_NOT:
        return match(matcher, node->first, scope, spare, spare + 2)
                   ? intersect(matcher, out, scope, spare, UINT64_MAX)
                   : intersect(matcher, out, scope, scope, 0);
    case QUERY_TERM:
        add_term(matcher, node, out, &has_any);
        return has_any && intersect(matcher, out, out, scope, 0);
    case QUERY_NEAR:
        memset(out->words, 0, matcher->words * sizeof(uint64_t));
        near_scan(matcher, node, scope, &node->near.radius, add_near, out);
        return intersect(matcher, out, out, scope, 0);
    default: return match_records(matcher, node, scope, out);
    }
}

bool matcher_run(struct matcher *matcher, const struct docs *scope, struct docs *out)
{
    return match(matcher, matcher->request->query.root, scope, out, matcher->stack);
}
