/* Parses an expression by precedence climbing, and resolves its properties and parameters. */
#include "search/aggregate/expression.h"

#include <stdio.h>

#include "base/number.h"
#include "search/aggregate/functions.h"
#include "search/text/character.h"

#define DEPTH_MAX 64U
#define TERMS_MAX 1024U
#define BYTES_MAX 65536U

/* By enum expression_operator. A symbol comes before those that are its prefix. */
static const struct {
    char symbol[3];
    uint8_t precedence;
} operators[] = {{"||", 1}, {"&&", 2}, {"==", 3}, {"!=", 3}, {"<=", 4}, {">=", 4}, {"<", 4},
                 {">", 4},  {"+", 5},  {"-", 5},  {"*", 6},  {"/", 6},  {"%", 6},  {"^", 7}};

struct expression_parser {
    const char *begin, *at, *end;
    struct columns *columns;
    struct search_parameters *parameters;
    struct search_error *error;
    unsigned depth, terms;
};

static struct expression *parse_chain(struct expression_parser *parser, unsigned precedence);

static struct expression *fail_syntax(struct expression_parser *parser)
{
    const struct slice rest = {parser->at, (size_t)(parser->end - parser->at)};
    search_fail(parser->error, "Syntax error at offset %td near '%.*s'", parser->at - parser->begin,
                SEARCH_SHOWN(rest));
    return NULL;
}

static struct expression *fail_limit(struct expression_parser *parser, unsigned limit, const char *unit)
{
    search_fail(parser->error, "The expression is too large: the limit is %u %s", limit, unit);
    return NULL;
}

static struct expression *add_node(struct expression_parser *parser, struct expression node)
{
    if (node.kind != EXPRESSION_CHAIN && ++parser->terms > TERMS_MAX)
        return fail_limit(parser, TERMS_MAX, "terms");
    struct expression *copy = search_alloc(parser->columns->arena, 1, sizeof node);
    if (copy)
        *copy = node;
    else
        search_lack_memory(parser->error);
    return copy;
}

static struct expression *add_constant(struct expression_parser *parser, struct search_value value)
{
    return add_node(parser, (struct expression){.kind = EXPRESSION_CONSTANT, .constant = value});
}

static bool is_in_name(char c)
{
    return character_is_in_word(c) || c == '.';
}

static bool is_punctuation(char c)
{
    return c >= ' ' && c <= '~' && (!is_in_name(c) || c == '_' || c == '.');
}

static void skip_spaces(struct expression_parser *parser)
{
    while (parser->at < parser->end && ascii_is_space(*parser->at)) parser->at++;
}

static bool take(struct expression_parser *parser, const char *symbol)
{
    const size_t len = strlen(symbol);
    skip_spaces(parser);
    if ((size_t)(parser->end - parser->at) < len || memcmp(parser->at, symbol, len) != 0) return false;
    parser->at += len;
    return true;
}

/* Reads up to the closing quote, or a name if `quote` is 0. A backslash escapes punctuation. */
static bool read_text(struct expression_parser *parser, char quote, struct slice *text)
{
    const char *start = parser->at, *at = start;
    while (at < parser->end && (*at == '\\' || (quote ? *at != quote : is_in_name(*at))))
        at += *at == '\\' && at + 1 < parser->end ? 2 : 1;
    *text = (struct slice){start, (size_t)(at - start)};
    parser->at = at;
    if (!memchr(start, '\\', text->len)) return true;
    char *copy = search_alloc(parser->columns->arena, text->len, 1);
    if (!copy) return search_lack_memory(parser->error);
    *text = (struct slice){copy, 0};
    for (; start < at; start++) {
        if (*start == '\\' && start + 1 < at && is_punctuation(start[1])) start++;
        copy[text->len++] = *start;
    }
    return true;
}

static struct expression *parse_string(struct expression_parser *parser, const char *quote)
{
    struct slice text;
    if (!read_text(parser, *quote, &text)) return NULL;
    return take(parser, quote) ? add_constant(parser, value_of_string(text)) : fail_syntax(parser);
}

static struct expression *parse_number(struct expression_parser *parser)
{
    const char *at = parser->at + 1;
    double number;
    while (at < parser->end && (is_in_name(*at) || ((*at == '+' || *at == '-') && (at[-1] | 32) == 'e')))
        at++;
    if (!number_parse_double(parser->at, (size_t)(at - parser->at), &number)) return fail_syntax(parser);
    parser->at = at;
    return add_constant(parser, value_of_number(number));
}

static struct expression *parse_property(struct expression_parser *parser)
{
    struct slice name;
    struct column column;
    if (!read_text(parser, 0, &name)) return NULL;
    if (!name.len) return fail_syntax(parser);
    if (columns_use(parser->columns, name, &column, parser->error))
        return add_node(parser, (struct expression){.kind = EXPRESSION_PROPERTY, .slot = column.slot});
    search_fail(parser->error, "Property `%.*s` not loaded nor in pipeline", SEARCH_SHOWN(name));
    return NULL;
}

static struct expression *parse_parameter(struct expression_parser *parser)
{
    struct slice name, value;
    if (!read_text(parser, 0, &name) || !parameters_look_up(parser->parameters, name, &value, parser->error))
        return NULL;
    return add_constant(parser, value_of_string(value));
}

static struct expression *parse_call(struct expression_parser *parser, struct slice name)
{
    const struct search_function *function = function_find(name);
    if (!function) {
        char feature[112];
        snprintf(feature, sizeof feature, "the function `%.*s`", SEARCH_SHOWN(name));
        search_refuse(parser->error, feature);
        return NULL;
    }
    struct expression *call =
        add_node(parser, (struct expression){.kind = EXPRESSION_CALL, .function = function});
    if (!call) return NULL;
    unsigned count = 0;
    for (struct expression **link = &call->first; !take(parser, ")"); link = &(*link)->next, count++) {
        if (count && !take(parser, ",")) return fail_syntax(parser);
        *link = parse_chain(parser, 0);
        if (!*link) return NULL;
    }
    if (count >= function->min_arguments && count <= function->max_arguments) return call;
    search_fail(parser->error, "Function '%s' expects between %d and %d arguments, but got %u",
                function->name, function->min_arguments, function->max_arguments, count);
    return NULL;
}

static struct expression *parse_word(struct expression_parser *parser)
{
    struct slice word;
    if (!read_text(parser, 0, &word)) return NULL;
    if (!word.len) return fail_syntax(parser);
    if (take(parser, "(")) return parse_call(parser, word);
    if (search_is_word(word, "NULL")) return add_constant(parser, value_null());
    if (search_is_word(word, "inf")) return add_constant(parser, value_of_number(__builtin_inf()));
    search_fail(parser->error, "Unknown symbol '%.*s'", SEARCH_SHOWN(word));
    return NULL;
}

static struct expression *parse_unary(struct expression_parser *parser, enum expression_kind kind)
{
    struct expression *operand = parse_chain(parser, UINT8_MAX);
    return operand ? add_node(parser, (struct expression){.kind = kind, .first = operand}) : NULL;
}

static struct expression *parse_operand(struct expression_parser *parser)
{
    if (take(parser, "(")) {
        struct expression *inner = parse_chain(parser, 0);
        return !inner || take(parser, ")") ? inner : fail_syntax(parser);
    }
    if (take(parser, "!")) return parse_unary(parser, EXPRESSION_NOT);
    if (take(parser, "-")) return parse_unary(parser, EXPRESSION_NEGATE);
    if (take(parser, "+")) return parse_chain(parser, UINT8_MAX);
    if (take(parser, "@")) return parse_property(parser);
    if (take(parser, "$")) return parse_parameter(parser);
    if (take(parser, "'")) return parse_string(parser, "'");
    if (take(parser, "\"")) return parse_string(parser, "\"");
    if (parser->at < parser->end && (ascii_is_digit(*parser->at) || *parser->at == '.'))
        return parse_number(parser);
    return parse_word(parser);
}

static int take_operator(struct expression_parser *parser, unsigned precedence)
{
    for (int i = 0; i < (int)ARRAY_LEN(operators); i++)
        if (operators[i].precedence >= precedence && take(parser, operators[i].symbol)) return i;
    return -1;
}

/* Takes the operators that have at least this precedence. Only ^ associates to the right. */
static struct expression *parse_chain(struct expression_parser *parser, unsigned precedence)
{
    if (++parser->depth > DEPTH_MAX) return fail_limit(parser, DEPTH_MAX, "levels");
    struct expression *first = parse_operand(parser), *last = first;
    if (!first) return NULL;
    for (int found; (found = take_operator(parser, precedence)) >= 0;) {
        last->next = parse_chain(parser, operators[found].precedence + (found != OPERATOR_POWER));
        last = last->next;
        if (!last) return NULL;
        last->joined_by = (uint8_t)found;
    }
    parser->depth--;
    return last == first ? first
                         : add_node(parser, (struct expression){.kind = EXPRESSION_CHAIN, .first = first});
}

const struct expression *expression_parse(struct slice text, struct columns *columns,
                                          struct search_parameters *parameters, struct search_error *error)
{
    struct expression_parser parser = {text.ptr, text.ptr, text.ptr + text.len, columns, parameters, error,
                                       0,        0};
    if (text.len > BYTES_MAX) return fail_limit(&parser, BYTES_MAX, "bytes");
    const struct expression *expression = parse_chain(&parser, 0);
    skip_spaces(&parser);
    return !expression || parser.at == parser.end ? expression : fail_syntax(&parser);
}
