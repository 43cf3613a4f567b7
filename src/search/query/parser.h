/* What the files of the query parser share. It descends recursively, and never goes back in the text.
 *
 * A function that returns a node returns NULL both after an error and for text that drops out, such as a stop
 * word. parser_has_failed() tells them apart. */
#ifndef WEFT_SEARCH_QUERY_PARSER_H
#define WEFT_SEARCH_QUERY_PARSER_H

#include "search/base/parameters.h"
#include "search/query/query.h"

#define PARSER_END      (-1)
#define PARSER_ANY_SLOP ((uint32_t)INT32_MAX)

/* The text fields in which words are sought. */
struct parser_scope {
    const uint16_t *fields;
    uint16_t count;
};

struct parser {
    const char *begin, *at, *end;
    const struct schema *schema;
    const struct query_options *options;
    struct search_arena *arena;
    struct search_error *error;
    struct query *query;
    struct buffer scratch;
    struct parser_scope scope;
    bool is_searched[SCHEMA_FIELDS_MAX]; /* an indexed text field that INFIELDS allows */
    struct search_parameters parameters;
    unsigned depth;
};

/* The children of a node that does not exist yet. */
struct parser_list {
    struct query_node *first, *last;
};

static inline bool parser_has_failed(const struct parser *parser)
{
    return parser->error->text[0] != 0;
}

static inline int parser_peek(const struct parser *parser)
{
    return parser->at < parser->end ? (uint8_t)*parser->at : PARSER_END;
}

static inline struct slice parser_since(const struct parser *parser, const char *start)
{
    return (struct slice){start, (size_t)(parser->at - start)};
}

/* scan.c */
bool parser_fail(struct parser *parser, const char *cause); /* a syntax error at the current place */
void parser_skip_spaces(struct parser *parser);
int parser_next(struct parser *parser);                    /* skips what has no meaning, and peeks */
bool parser_take_here(struct parser *parser, char symbol); /* only without spaces before it */
bool parser_take(struct parser *parser, const char *symbols);
bool parser_expect(struct parser *parser, const char *symbols);
bool parser_take_keyword(struct parser *parser, const char *keyword);
bool parser_take_arrow(struct parser *parser, const char *bracket); /* "=>" and the bracket, or nothing */
struct slice parser_word(struct parser *parser);                    /* with its escapes; it may be empty */
struct slice parser_argument(struct parser *parser); /* up to a space or a delimiter; it may be empty */
const char *parser_closing_quote(const struct parser *parser, const char *opening); /* or NULL */
bool parser_take_quoted(struct parser *parser, struct slice *inside);
bool parser_unescape(struct parser *parser, struct slice *text);
int parser_find_field(struct parser *parser, struct slice name); /* `name` is in the query. -1: an error */
bool parser_look_up(struct parser *parser, struct slice name, struct slice *value);
bool parser_value(struct parser *parser, struct slice *value); /* an argument, or the parameter it names */

/* tree.c */
void *parser_alloc(struct parser *parser, size_t count, size_t size);
struct query_node *parser_node(struct parser *parser, enum query_kind kind);
struct query_node *parser_leaf(struct parser *parser, enum query_kind kind, int field);
struct query_node *parser_wrap(struct parser *parser, enum query_kind kind, struct query_node *child);
void parser_append(struct parser_list *list, struct query_node *node);
/* A list of one gives that node. */
struct query_node *parser_join(struct parser *parser, enum query_kind kind, struct parser_list list);
bool parser_fail_by_depth(struct parser *parser);
bool parser_finish(struct parser *parser, struct query_node *node, unsigned depth);

/* terms.c */
bool parser_at_plain_word(const struct parser *parser);
struct query_node *parser_text(struct parser *parser);
struct query_node *parser_tags(struct parser *parser, int field); /* after "{" */

/* conditions.c */
struct query_node *parser_condition(struct parser *parser, int field); /* after "@field:", at "{" or "[" */
struct query_node *parser_comparison(struct parser *parser, int field);
struct query_node *parser_missing(struct parser *parser); /* after "ismissing(" */
bool parser_number(struct parser *parser, double *number);

/* vectors.c */
struct query_node *parser_vector_range(struct parser *parser, int field); /* after "VECTOR_RANGE" */
bool parser_knn(struct parser *parser);                                   /* after "=>[" */
bool parser_is_vector_hint(struct slice name);

/* attributes.c: reads any "=>{...}" that follow. `node` may be NULL. */
bool parser_attributes(struct parser *parser, struct query_node *node);

#endif
