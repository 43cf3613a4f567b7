/* The symbols, words, names and values of a query. See parser.h. */
#include <stdio.h>

#include "search/query/parser.h"
#include "search/text/character.h"

#define NEAR_BYTES_MAX 24

static bool is_one_of(char byte, const char *symbols)
{
    return byte && strchr(symbols, byte);
}

bool parser_fail(struct parser *parser, const char *cause)
{
    struct slice near = {parser->at, 0};
    while (near.len < NEAR_BYTES_MAX && near.ptr + near.len < parser->end &&
           (uint8_t)near.ptr[near.len] > ' ')
        near.len++;
    if (parser->at == parser->end) near = SLICE("the end");
    return search_fail(parser->error, "Syntax error at offset %td near %.*s: %s", parser->at - parser->begin,
                       SEARCH_SHOWN(near), cause);
}

void parser_skip_spaces(struct parser *parser)
{
    while (parser->at < parser->end && ascii_is_space(*parser->at)) parser->at++;
}

static bool has_meaning(const struct parser *parser)
{
    const char *at = parser->at;
    const bool is_last = at + 1 == parser->end;
    switch (*at) {
    case '\\': return !is_last;
    case '=': return !is_last && at[1] == '>';
    case '@':
    case '$': return !is_last && (character_is_in_word(at[1]) || at[1] == '\\');
    case '\'': /* An apostrophe, as in "don't", opens nothing. */
        return parser->options->dialect > 1 && (at == parser->begin || !character_is_in_word(at[-1])) &&
               parser_closing_quote(parser, at);
    default: return character_is_in_word(*at) || is_one_of(*at, "()|-~\"%*:;{}[]");
    }
}

int parser_next(struct parser *parser)
{
    while (parser->at < parser->end && !has_meaning(parser)) parser->at++;
    return parser_peek(parser);
}

bool parser_take_here(struct parser *parser, char symbol)
{
    if (parser_peek(parser) != symbol) return false;
    parser->at++;
    return true;
}

bool parser_take(struct parser *parser, const char *symbols)
{
    parser_skip_spaces(parser);
    const size_t len = strlen(symbols);
    if ((size_t)(parser->end - parser->at) < len || memcmp(parser->at, symbols, len) != 0) return false;
    parser->at += len;
    return true;
}

bool parser_expect(struct parser *parser, const char *symbols)
{
    if (parser_take(parser, symbols)) return true;
    char cause[32];
    snprintf(cause, sizeof cause, "expected `%s`", symbols);
    return parser_fail(parser, cause);
}

bool parser_take_keyword(struct parser *parser, const char *keyword)
{
    parser_skip_spaces(parser);
    const char *start = parser->at;
    if (search_is_word(parser_word(parser), keyword)) return true;
    parser->at = start;
    return false;
}

bool parser_take_arrow(struct parser *parser, const char *bracket)
{
    parser_next(parser);
    const char *start = parser->at;
    if (parser_take(parser, "=>") && parser_take(parser, bracket)) return true;
    parser->at = start;
    return false;
}

struct slice parser_word(struct parser *parser)
{
    const char *start = parser->at;
    parser->at = character_skip_word(start, parser->end);
    return parser_since(parser, start);
}

struct slice parser_argument(struct parser *parser)
{
    parser_skip_spaces(parser);
    const char *start = parser->at;
    while (parser->at < parser->end && !ascii_is_space(*parser->at) && !is_one_of(*parser->at, ",;|()[]{}"))
        parser->at += *parser->at == '\\' && parser->end - parser->at > 1 ? 2 : 1;
    return parser_since(parser, start);
}

const char *parser_closing_quote(const struct parser *parser, const char *opening)
{
    if (opening == parser->end || !is_one_of(*opening, "\"'")) return NULL;
    for (const char *at = opening + 1; at < parser->end; at++) {
        if (*at == *opening) return at;
        if (*at == '\\' && parser->end - at > 1) at++;
    }
    return NULL;
}

bool parser_take_quoted(struct parser *parser, struct slice *inside)
{
    const char *closing = parser_closing_quote(parser, parser->at);
    if (!closing) return false;
    *inside = (struct slice){parser->at + 1, (size_t)(closing - parser->at - 1)};
    parser->at = closing + 1;
    return true;
}

bool parser_unescape(struct parser *parser, struct slice *text)
{
    if (text->len == 0 || !memchr(text->ptr, '\\', text->len)) return true;
    char *plain = parser_alloc(parser, text->len, 1);
    if (!plain) return false;
    size_t len = 0;
    for (size_t i = 0; i < text->len; i++) {
        if (text->ptr[i] == '\\' && i + 1 < text->len) i++;
        plain[len++] = text->ptr[i];
    }
    *text = (struct slice){plain, len};
    return true;
}

int parser_find_field(struct parser *parser, struct slice name)
{
    CHECK(name.ptr > parser->begin && name.ptr <= parser->end);
    const ptrdiff_t offset = name.ptr - 1 - parser->begin; /* of the symbol before it */
    if (name.len == 0) parser_fail(parser, "expected the name of a field");
    if (name.len == 0 || !parser_unescape(parser, &name)) return -1;
    const int field = schema_find(parser->schema, name);
    if (field < 0)
        search_fail(parser->error, "Unknown field at offset %td near %.*s", offset, SEARCH_SHOWN(name));
    return field;
}

bool parser_look_up(struct parser *parser, struct slice name, struct slice *value)
{
    return parameters_look_up(&parser->parameters, name, value, parser->error);
}

bool parser_value(struct parser *parser, struct slice *value)
{
    if (parser_take(parser, "$")) return parser_look_up(parser, parser_word(parser), value);
    if (parser_take_quoted(parser, value)) return parser_unescape(parser, value);
    *value = parser_argument(parser);
    return value->len ? parser_unescape(parser, value) : parser_fail(parser, "expected a value");
}
