/* Makes the nodes of a query, and completes the tree. See parser.h. */
#include "search/query/parser.h"

void *parser_alloc(struct parser *parser, size_t count, size_t size)
{
    void *memory = search_alloc(parser->arena, count, size);
    if (!memory) search_lack_memory(parser->error);
    return memory;
}

struct query_node *parser_node(struct parser *parser, enum query_kind kind)
{
    if (parser->query->node_count == QUERY_NODES_MAX)
        search_fail(parser->error, "The query has more than %u words, tags and operators", QUERY_NODES_MAX);
    if (parser_has_failed(parser)) return NULL;
    struct query_node *node = parser_alloc(parser, 1, sizeof *node);
    if (!node) return NULL;
    node->kind = (uint8_t)kind;
    node->id = parser->query->node_count++;
    node->weight = 1;
    if (kind == QUERY_AND) {
        /* Attributes may still change these, so parser_finish() decides whether it is a phrase. */
        const int64_t slop = parser->options->slop;
        node->phrase.slop = slop < 0 || slop > PARSER_ANY_SLOP ? PARSER_ANY_SLOP : (uint32_t)slop;
        node->phrase.is_in_order = parser->options->is_in_order;
    }
    return node;
}

struct query_node *parser_leaf(struct parser *parser, enum query_kind kind, int field)
{
    CHECK(field >= 0 && field < parser->schema->field_count);
    if (parser->schema->fields[field].flags & FIELD_NOINDEX) return parser_node(parser, QUERY_NOTHING);
    struct query_node *node = parser_node(parser, kind);
    uint16_t *place = node ? parser_alloc(parser, 1, sizeof *place) : NULL;
    if (!place) return NULL;
    *place = (uint16_t)field;
    node->fields = place;
    node->field_count = 1;
    return node;
}

struct query_node *parser_wrap(struct parser *parser, enum query_kind kind, struct query_node *child)
{
    struct query_node *node = child ? parser_node(parser, kind) : NULL;
    if (node) node->first = child;
    return node;
}

void parser_append(struct parser_list *list, struct query_node *node)
{
    if (!node) return;
    CHECK(!node->next);
    *(list->last ? &list->last->next : &list->first) = node;
    list->last = node;
}

struct query_node *parser_join(struct parser *parser, enum query_kind kind, struct parser_list list)
{
    return list.first == list.last ? list.first : parser_wrap(parser, kind, list.first);
}

bool parser_fail_by_depth(struct parser *parser)
{
    return search_fail(parser->error, "The query is nested more than %u levels deep", QUERY_DEPTH_MAX);
}

static bool is_word(const struct parser *parser, const struct query_node *node)
{
    return node->kind == QUERY_TERM && parser->schema->fields[node->fields[0]].kind == FIELD_TEXT &&
           node->term.text.len > 0;
}

/* Whether it matches at some place in a text. */
static bool has_position(const struct parser *parser, const struct query_node *node, unsigned depth)
{
    if (node->kind == QUERY_NOT) return false;
    if (depth > QUERY_DEPTH_MAX) return true;
    for (const struct query_node *child = node->first; child; child = child->next)
        if (has_position(parser, child, depth + 1)) return true;
    return is_word(parser, node);
}

static bool have_same_fields(const struct query_node *a, const struct query_node *b)
{
    return a->field_count == b->field_count &&
           (a->fields == b->fields || memcmp(a->fields, b->fields, a->field_count * sizeof *a->fields) == 0);
}

/* A phrase has only words with the same fields, and must not leave out anything that stands between them. */
static bool can_form_phrase(const struct parser *parser, const struct query_node *node, unsigned depth)
{
    const struct query_node *word = NULL;
    size_t count = 0;
    for (const struct query_node *child = node->first; child; child = child->next) {
        if (is_word(parser, child)) {
            if (word && !have_same_fields(word, child)) return false;
            word = child;
            count++;
        } else if (has_position(parser, child, depth + 1)) {
            return false;
        }
    }
    return count > 1;
}

static bool form_phrase(struct parser *parser, struct query_node *node)
{
    struct parser_list words = {0}, others = {0};
    for (struct query_node *child = node->first, *next; child; child = next) {
        next = child->next;
        child->next = NULL;
        parser_append(is_word(parser, child) ? &words : &others, child);
    }
    CHECK(words.first && words.first != words.last);
    struct query_node *phrase = node;
    if (others.first) {
        phrase = parser_node(parser, QUERY_PHRASE);
        if (!phrase) return false;
        phrase->phrase = node->phrase;
        phrase->next = others.first;
        node->first = phrase;
    }
    phrase->kind = QUERY_PHRASE;
    phrase->first = words.first;
    phrase->fields = words.first->fields;
    phrase->field_count = words.first->field_count;
    return true;
}

bool parser_finish(struct parser *parser, struct query_node *node, unsigned depth)
{
    if (depth > QUERY_DEPTH_MAX) return parser_fail_by_depth(parser);
    if (node->kind == QUERY_AND && (node->phrase.slop != PARSER_ANY_SLOP || node->phrase.is_in_order) &&
        can_form_phrase(parser, node, depth) && !form_phrase(parser, node))
        return false;
    for (struct query_node *child = node->first; child; child = child->next)
        if (!parser_finish(parser, child, depth + 1)) return false;
    return true;
}
