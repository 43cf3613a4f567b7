/* Words, phrases, patterns and tags. See parser.h. */
#include "search/query/parser.h"
#include "search/text/character.h"

/* Matching takes the pattern's length times the word's, unless the only star is at the end. */
#define PATTERN_BYTES_MAX 256U

/* A word or tag as the query writes it. */
struct spelling {
    struct slice text;
    bool has_escapes;
    bool has_star_before, has_star_after;
    bool has_stars_inside; /* those that are not escaped stand for any characters */
    bool is_pattern;       /* w'...' */
};

static bool has_wildcards(struct spelling spelling)
{
    return spelling.is_pattern || spelling.has_star_before || spelling.has_star_after ||
           spelling.has_stars_inside;
}

/* Moves the result of text_fold() or text_next_word() out of the scratch buffer. */
static bool keep(struct parser *parser, struct slice *text)
{
    if (parser->scratch.failed || (text->ptr == parser->scratch.begin && !search_copy(parser->arena, text)))
        return search_lack_memory(parser->error);
    return true;
}

static bool make_pattern(struct parser *parser, struct spelling spelling, struct slice *pattern)
{
    char *bytes = parser_alloc(parser, spelling.text.len + 1, 2);
    if (!bytes) return false;
    size_t len = 0;
    if (spelling.has_star_before) bytes[len++] = '*';
    for (const char *at = spelling.text.ptr, *end = at + spelling.text.len; at < end; at++) {
        const bool is_escaped = spelling.has_escapes && *at == '\\' && end - at > 1;
        if (is_escaped) at++;
        const bool is_wildcard = !is_escaped && (*at == '*' ? spelling.is_pattern || spelling.has_stars_inside
                                                            : *at == '?' && spelling.is_pattern);
        if (!is_wildcard && (*at == '*' || *at == '?' || *at == '\\')) bytes[len++] = '\\';
        bytes[len++] = *at;
    }
    if (spelling.has_star_after) bytes[len++] = '*';
    *pattern = (struct slice){bytes, len};
    if (len <= PATTERN_BYTES_MAX || !memchr(bytes, '*', len - 1)) return true;
    return search_fail(parser->error, "A pattern other than a prefix may have at most %u bytes",
                       PATTERN_BYTES_MAX);
}

/* The text of a term. */
static bool spell(struct parser *parser, struct spelling spelling, bool folds, struct slice *text)
{
    *text = spelling.text;
    if (has_wildcards(spelling) ? !make_pattern(parser, spelling, text)
                                : spelling.has_escapes && !parser_unescape(parser, text))
        return false;
    if (!folds) return true;
    *text = text_fold(*text, &parser->scratch);
    return keep(parser, text);
}

static bool at_pattern(const struct parser *parser)
{
    return parser_peek(parser) == 'w' && parser_closing_quote(parser, parser->at + 1);
}

static bool read_pattern(struct parser *parser, struct spelling *spelling)
{
    *spelling = (struct spelling){.has_escapes = true, .is_pattern = true};
    parser->at++;
    struct slice text = SLICE("");
    parser_take_quoted(parser, &text);
    spelling->text = text;
    if (text.len < 2 || *text.ptr != '$') return true;
    return parser_look_up(parser, (struct slice){text.ptr + 1, text.len - 1}, &spelling->text);
}

static struct query_node *fail_by_emptiness(struct parser *parser)
{
    search_fail(parser->error,
                "Use `INDEXEMPTY` in field creation in order to index and query for empty strings");
    return NULL;
}

static struct query_node *word_node(struct parser *parser, struct slice word, enum query_match match)
{
    if (parser->scope.count == 0) return parser_node(parser, QUERY_NOTHING);
    struct query_node *node = parser_node(parser, QUERY_TERM);
    if (!node) return NULL;
    node->fields = parser->scope.fields;
    node->field_count = parser->scope.count;
    node->term.text = word;
    node->term.match = (uint8_t)match;
    return node;
}

static struct query_node *empty_text(struct parser *parser)
{
    struct query_node *node = word_node(parser, SLICE(""), MATCH_EXACT);
    if (!node || node->kind != QUERY_TERM) return node;
    uint16_t *fields = parser_alloc(parser, node->field_count, sizeof *fields), count = 0;
    if (!fields) return NULL;
    for (size_t i = 0; i < node->field_count; i++)
        if (parser->schema->fields[node->fields[i]].flags & FIELD_INDEXEMPTY)
            fields[count++] = node->fields[i];
    node->fields = fields;
    node->field_count = count;
    return count ? node : fail_by_emptiness(parser);
}

static bool drops_out(const struct parser *parser, struct slice word)
{
    return !parser->options->keeps_stop_words && text_is_stop_word(parser->schema->stop_words, word);
}

static struct query_node *phrase(struct parser *parser, struct slice text)
{
    if (text.len == 0) return empty_text(parser);
    struct parser_list words = {0};
    struct slice word;
    while (!parser_has_failed(parser) && text_next_word(&text, &parser->scratch, &word)) {
        if (!parser->scratch.failed && drops_out(parser, word)) continue;
        if (parser->scope.count == 0) return parser_node(parser, QUERY_NOTHING);
        if (keep(parser, &word)) parser_append(&words, word_node(parser, word, MATCH_EXACT));
    }
    struct query_node *node = parser_join(parser, QUERY_PHRASE, words);
    if (!node || node->kind != QUERY_PHRASE) return node;
    node->fields = parser->scope.fields;
    node->field_count = parser->scope.count;
    node->phrase.is_in_order = true;
    return node;
}

static bool read_word(struct parser *parser, struct slice *word)
{
    if (parser_take_here(parser, '$')) return parser_look_up(parser, parser_word(parser), word);
    *word = parser_word(parser);
    return word->len || parser_fail(parser, "expected a word");
}

static struct query_node *fuzzy_word(struct parser *parser)
{
    unsigned edits = 0;
    while (edits < TEXT_EDITS_MAX && parser_take_here(parser, '%')) edits++;
    if (parser_peek(parser) == '%') parser_fail(parser, "a fuzzy word has at most three `%` on each side");
    struct spelling spelling = {.has_escapes = true};
    if (!read_word(parser, &spelling.text) || !parser_expect(parser, "%")) return NULL;
    for (unsigned i = 1; i < edits; i++) parser_take_here(parser, '%');
    struct slice word;
    if (!spell(parser, spelling, true, &word)) return NULL;
    if (word.len == 0) return empty_text(parser);
    struct query_node *node = word_node(parser, word, MATCH_FUZZY);
    if (node && node->kind == QUERY_TERM) node->term.edits = (uint8_t)edits;
    return node;
}

static struct query_node *spelled_word(struct parser *parser, struct spelling spelling)
{
    struct slice word;
    if (!spell(parser, spelling, true, &word)) return NULL;
    if (word.len == 0) return empty_text(parser);
    if (has_wildcards(spelling)) return word_node(parser, word, MATCH_PATTERN);
    if (drops_out(parser, word)) return NULL;
    return word_node(parser, word, parser->options->is_verbatim ? MATCH_EXACT : MATCH_STEM);
}

bool parser_at_plain_word(const struct parser *parser)
{
    const char *after = character_skip_word(parser->at, parser->end);
    if (after == parser->at || at_pattern(parser)) return false;
    return after == parser->end ||
           (*after != '*' &&
            !search_is_word((struct slice){parser->at, (size_t)(after - parser->at)}, "ismissing"));
}

static bool at_quote(const struct parser *parser)
{
    return parser_peek(parser) == '"' || (parser_peek(parser) == '\'' && parser->options->dialect > 1);
}

struct query_node *parser_text(struct parser *parser)
{
    struct spelling spelling = {.has_escapes = true};
    if (parser_peek(parser) == '%') return fuzzy_word(parser);
    if (at_pattern(parser)) return read_pattern(parser, &spelling) ? spelled_word(parser, spelling) : NULL;
    spelling.has_star_before = parser_take_here(parser, '*');
    const bool is_quoted = at_quote(parser);
    if (spelling.has_star_before && !is_quoted && parser_peek(parser) != '$' &&
        character_skip_word(parser->at, parser->end) == parser->at)
        return parser_node(parser, QUERY_ALL);
    if (is_quoted ? !parser_take_quoted(parser, &spelling.text) : !read_word(parser, &spelling.text)) {
        parser_fail(parser, "the quote is not closed");
        return NULL;
    }
    spelling.has_star_after = parser_take_here(parser, '*');
    return is_quoted && !has_wildcards(spelling) ? phrase(parser, spelling.text)
                                                 : spelled_word(parser, spelling);
}

static bool at_tag_end(const struct parser *parser)
{
    return parser->at == parser->end || *parser->at == '|' || *parser->at == '}';
}

/* Redis wants punctuation in a tag to be escaped, but only `|`, `}` and `*` are ambiguous. */
static struct spelling read_bare_tag(struct parser *parser)
{
    struct spelling spelling = {.text = {parser->at, 0}, .has_escapes = true};
    while (!at_tag_end(parser)) {
        const char byte = *parser->at++;
        if (byte == '\\' && parser->at < parser->end) parser->at++;
        if (byte == '*') spelling.has_stars_inside = true;
        if (!ascii_is_space(byte)) spelling.text = parser_since(parser, spelling.text.ptr);
    }
    return spelling;
}

static bool read_tag(struct parser *parser, struct spelling *spelling)
{
    if (at_pattern(parser)) return read_pattern(parser, spelling);
    const char *start = parser->at;
    *spelling = (struct spelling){.has_star_before = parser_take_here(parser, '*')};
    if (parser_peek(parser) == '$') {
        if (!read_word(parser, &spelling->text)) return false;
    } else if (parser_take_quoted(parser, &spelling->text)) {
        spelling->has_escapes = true;
    } else {
        parser->at = start;
        *spelling = read_bare_tag(parser);
    }
    spelling->has_star_after = parser_take_here(parser, '*');
    return true;
}

static struct query_node *tag(struct parser *parser, int field)
{
    const unsigned flags = parser->schema->fields[field].flags;
    struct spelling spelling;
    struct slice text;
    if (!read_tag(parser, &spelling) || !spell(parser, spelling, !(flags & FIELD_CASESENSITIVE), &text))
        return NULL;
    struct query_node *node = parser_leaf(parser, QUERY_TERM, field);
    if (!node || node->kind != QUERY_TERM) return node;
    if (text.len == 0 && !(flags & FIELD_INDEXEMPTY)) return fail_by_emptiness(parser);
    node->term.text = text;
    node->term.match = text.len && has_wildcards(spelling) ? MATCH_PATTERN : MATCH_EXACT;
    return node;
}

struct query_node *parser_tags(struct parser *parser, int field)
{
    struct parser_list tags = {0};
    do {
        parser_skip_spaces(parser);
        if (!at_tag_end(parser)) parser_append(&tags, tag(parser, field));
    } while (!parser_has_failed(parser) && parser_take(parser, "|"));
    if (!tags.first) parser_fail(parser, "expected a tag");
    if (!parser_expect(parser, "}") || !tags.first) return NULL;
    return tags.first->kind == QUERY_NOTHING ? parser_node(parser, QUERY_NOTHING)
                                             : parser_join(parser, QUERY_OR, tags);
}
