/* See parse.h. One pass checks the input, and copies only when it meets something that is not canonical:
 *
 *     input    | already in `out`, rewritten | canonical, not yet copied | unread |
 *                                            pending                     at       end
 *
 * A function that takes `at` returns the place behind what it has read, or NULL after an error. The errors
 * have the words of RedisJSON's parser, serde_json, because clients look for them. */
#include "json/text/parse.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "json/text/number.h"
#include "json/text/repeats.h"
#include "json/text/scan.h"

#define HOT           static inline __attribute__((always_inline))
#define CHARACTER_MAX 6 /* bytes, as in \u001f */
#define SHORT_COPY    32

struct parser {
    const char *pending, *end;
    struct buffer *out;
    const char *error, *error_at;
    unsigned depth, deepest;
    bool may_repeat;
    uint64_t *hashes; /* of the names in all open objects */
    size_t hash_count, hash_capacity;
};

/* ---- characters ---- */

static const char escape_letters[] = "\"\\bfnrt/", escaped_bytes[] = "\"\\\b\f\n\r\t/";

/* Returns the first quote, backslash, control character or byte that is not UTF-8, or else `end`. */
HOT const char *skip_plain(const char *at, const char *end)
{
    while (at < end) {
        if (LIKELY(end - at >= SCAN_BYTES && (signed char)*at >= 0)) {
            const scan_block block = scan_load(at);
            const unsigned stops = scan_bits((block == '"') | (block == '\\') | (block < ' '));
            at += stops ? __builtin_ctz(stops) : SCAN_BYTES;
            if (!stops) continue;
        }
        const uint8_t *bytes = (const uint8_t *)at, lead = bytes[0];
        if (LIKELY(lead == '"') || lead == '\\' || lead < ' ') break;
        if (lead < 0x80) {
            at++;
            continue;
        }
        /* The second byte's range rules out overlong forms, surrogates, and what is above U+10FFFF. */
        const int len = 2 + (lead >= 0xe0) + (lead >= 0xf0);
        if (lead < 0xc2 || lead > 0xf4 || end - at < len) break;
        if (bytes[1] < (lead == 0xe0 ? 0xa0 : lead == 0xf0 ? 0x90 : 0x80)) break;
        if (bytes[1] > (lead == 0xed ? 0x9f : lead == 0xf4 ? 0x8f : 0xbf)) break;
        if (bytes[len / 2] >> 6 != 2 || bytes[len - 1] >> 6 != 2) break;
        at += len;
    }
    return at;
}

/* The canonical spelling of a code point. Returns its length. */
static size_t spell(uint32_t code, char text[CHARACTER_MAX])
{
    if (code < ' ' || code == '"' || code == '\\') {
        const char *known = memchr(escaped_bytes, (int)code, sizeof escaped_bytes - 1),
                   *hex = "0123456789abcdef";
        memcpy(text, (char[]){'\\', 'u', '0', '0', hex[code / 16], hex[code % 16]}, CHARACTER_MAX);
        if (known) text[1] = escape_letters[known - escaped_bytes];
        return known ? 2 : CHARACTER_MAX;
    }
    const size_t len = 1 + (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
    for (size_t i = len - 1; i > 0; i--, code >>= 6) text[i] = (char)(0x80 | (code & 0x3f));
    text[0] = (char)(len == 1 ? code : 0xf00U >> len | code);
    return len;
}

HOT bool is_digit(char byte)
{
    return byte >= '0' && byte <= '9';
}

HOT char peek(const struct parser *parser, const char *at)
{
    return LIKELY(at < parser->end) ? *at : '\0';
}

/* `unfinished` is the error at the end of the input. */
static __attribute__((cold)) const char *fail(struct parser *parser, const char *at, const char *error,
                                              const char *unfinished)
{
    parser->error = at < parser->end || !unfinished ? error : unfinished;
    parser->error_at = at + (at < parser->end);
    return NULL;
}

static const char in_value[] = "EOF while parsing a value", in_string[] = "EOF while parsing a string",
                  in_array[] = "EOF while parsing a list", in_object[] = "EOF while parsing an object";

static const char *read_hex(struct parser *parser, const char *at, uint32_t *code)
{
    *code = 0;
    for (int i = 0; i < 4; i++, at++) {
        const char byte = peek(parser, at);
        const unsigned letter = (unsigned)((byte | 32) - 'a');
        if (!is_digit(byte) && letter >= 6) return fail(parser, at, "invalid escape", in_string);
        *code = *code * 16 + (is_digit(byte) ? (unsigned)(byte - '0') : letter + 10);
    }
    return at;
}

/* `at` is behind the backslash. */
static const char *read_escape(struct parser *parser, const char *at, uint32_t *code)
{
    if (peek(parser, at) != 'u') {
        const char *known = memchr(escape_letters, peek(parser, at), sizeof escape_letters - 1);
        if (!known) return fail(parser, at, "invalid escape", in_string);
        *code = (uint8_t)escaped_bytes[known - escape_letters];
        return at + 1;
    }
    at = read_hex(parser, at + 1, code);
    if (!at || *code < 0xd800 || *code > 0xdfff) return at;
    uint32_t low = 0;
    if (*code < 0xdc00) {
        for (const char *next = "\\u"; *next; next++, at++)
            if (peek(parser, at) != *next) return fail(parser, at, "unexpected end of hex escape", in_string);
        at = read_hex(parser, at, &low);
        if (!at) return NULL;
    }
    if (low < 0xdc00 || low > 0xdfff)
        return fail(parser, at - 1, "lone leading surrogate in hex escape", NULL);
    *code = 0x10000 + ((*code & 0x3ff) << 10 | (low & 0x3ff));
    return at;
}

bool json_quote(struct slice bytes, struct buffer *out)
{
    BUFFER_APPEND_LITERAL(out, "\"");
    for (size_t done = 0; done < bytes.len; done++) {
        const char *from = bytes.ptr + done, *stop = skip_plain(from, bytes.ptr + bytes.len);
        buffer_append(out, from, (size_t)(stop - from));
        done = (size_t)(stop - bytes.ptr);
        if (done == bytes.len) break;
        if ((uint8_t)*stop >= 0x80) return false;
        char text[CHARACTER_MAX];
        buffer_append(out, text, spell((uint8_t)*stop, text));
    }
    BUFFER_APPEND_LITERAL(out, "\"");
    return true;
}

struct slice json_unquote(struct slice string, struct buffer *scratch)
{
    const struct slice inside = json_text_inside(string);
    const char *at = inside.ptr, *escape = memchr(at, '\\', inside.len);
    buffer_clear(scratch);
    if (!escape) return inside;
    struct parser parser = {.end = at + inside.len};
    for (; escape; escape = memchr(at, '\\', (size_t)(parser.end - at))) {
        uint32_t code = 0;
        buffer_append(scratch, at, (size_t)(escape - at));
        at = read_escape(&parser, escape + 1, &code);
        CHECK(at && code < 0x80);
        buffer_append(scratch, &(char){(char)code}, 1);
    }
    buffer_append(scratch, at, (size_t)(parser.end - at));
    return scratch->failed ? SLICE("") : (struct slice){scratch->begin, buffer_len(scratch)};
}

/* ---- output ---- */

/* Copies the pending input up to `from`, and leaves out what is between there and `to`. */
HOT void omit(struct parser *parser, const char *from, const char *to)
{
    struct buffer *out = parser->out;
    const char *pending = parser->pending;
    const size_t len = (size_t)(from - pending);
    if (LIKELY(len <= SHORT_COPY && parser->end - pending >= SHORT_COPY && out->end - out->at >= SHORT_COPY))
        out->at = (char *)memcpy(out->at, pending, SHORT_COPY) + len; /* a fixed size needs no call */
    else
        buffer_append(out, pending, len);
    parser->pending = to;
}

static void respell(struct parser *parser, const char *from, const char *to, struct slice canonical)
{
    if (slice_equal(canonical, (struct slice){from, (size_t)(to - from)})) return;
    omit(parser, from, to);
    buffer_append(parser->out, canonical.ptr, canonical.len);
}

HOT const char *skip_space(const char *at, const char *end)
{
    while (at < end && *at <= ' ' && (*at == ' ' || *at == '\n' || *at == '\r' || *at == '\t')) at++;
    return at;
}

/* Moves `at` over white space, and returns the byte there. */
HOT char next_token(struct parser *parser, const char **at)
{
    const char *from = *at;
    if (LIKELY(from < parser->end && *from > ' ')) return *from;
    *at = skip_space(from, parser->end);
    omit(parser, from, *at);
    return peek(parser, *at);
}

/* ---- values ---- */

static const char *parse_escape(struct parser *parser, const char *at)
{
    const uint8_t byte = (uint8_t)peek(parser, at);
    if (byte >= 0x80) return fail(parser, at, "invalid unicode code point (the text must be UTF-8)", NULL);
    if (byte != '\\')
        return fail(parser, at, "control character (\\u0000-\\u001F) found while parsing a string",
                    in_string);
    uint32_t code = 0;
    char text[CHARACTER_MAX];
    const char *next = read_escape(parser, at + 1, &code);
    if (next && (at[1] == 'u' || at[1] == '/'))
        respell(parser, at, next, (struct slice){text, spell(code, text)});
    return next;
}

HOT const char *parse_string(struct parser *parser, const char *at)
{
    for (at++; at; at = parse_escape(parser, at)) {
        at = skip_plain(at, parser->end);
        if (LIKELY(peek(parser, at) == '"')) return at + 1;
    }
    return NULL;
}

HOT const char *parse_digits(struct parser *parser, const char *at)
{
    const char *first = at;
    while (is_digit(peek(parser, at))) at++;
    return at > first ? at : fail(parser, at, "invalid number", in_value);
}

/* `at` is behind the fraction. */
static const char *convert_number(struct parser *parser, const char *start, const char *at)
{
    if ((peek(parser, at) | 32) == 'e') {
        const char sign = peek(parser, ++at);
        at = parse_digits(parser, at + (sign == '+' || sign == '-'));
        if (!at) return NULL;
    }
    const struct json_number number = json_number_read((struct slice){start, (size_t)(at - start)});
    if (isinf(number.real)) return fail(parser, at - 1, "number out of range", NULL);
    char text[JSON_NUMBER_MAX];
    respell(parser, start, at, (struct slice){text, json_number_write(number, text)});
    return at;
}

HOT const char *parse_number(struct parser *parser, const char *start)
{
    const char *first = start + (*start == '-'), *at = parse_digits(parser, first);
    if (!at) return NULL;
    if (*first == '0' && at - first > 1) return fail(parser, first + 1, "invalid number", NULL);
    bool is_canonical = at - first <= 18 && (first == start || *first != '0');
    if (peek(parser, at) == '.') {
        at = parse_digits(parser, at + 1);
        if (!at) return NULL;
        /* A double keeps any 15 digits, so they are its shortest form unless they end in a needless zero. */
        const bool needs_exponent = at - first > 7 && memcmp(first, "0.00000", 7) == 0;
        is_canonical = at - first <= 16 && (at[-1] != '0' || at[-2] == '.') && !needs_exponent;
    }
    return is_canonical && (peek(parser, at) | 32) != 'e' ? at : convert_number(parser, start, at);
}

HOT const char *parse_word(struct parser *parser, const char *at, struct slice word)
{
    if ((size_t)(parser->end - at) >= word.len && memcmp(at, word.ptr, word.len) == 0) return at + word.len;
    while (peek(parser, at) == *word.ptr++) at++;
    return fail(parser, at, "expected ident", in_value);
}

static const char *parse_array(struct parser *parser, const char *at);
static const char *parse_object(struct parser *parser, const char *at);

HOT const char *parse_value(struct parser *parser, const char *at, char first)
{
    if (first == '"') return parse_string(parser, at);
    if (is_digit(first) || first == '-') return parse_number(parser, at);
    if (first == 't') return parse_word(parser, at, SLICE("true"));
    if (first == 'f') return parse_word(parser, at, SLICE("false"));
    if (first == 'n') return parse_word(parser, at, SLICE("null"));
    if (first != '[' && first != '{') return fail(parser, at, "expected value", in_value);
    if (parser->depth == JSON_DEPTH_MAX) return fail(parser, at, "recursion limit exceeded", NULL);
    if (++parser->depth > parser->deepest) parser->deepest = parser->depth;
    at = first == '[' ? parse_array(parser, at + 1) : parse_object(parser, at + 1);
    parser->depth--;
    return at;
}

static const char *parse_array(struct parser *parser, const char *at)
{
    char token = next_token(parser, &at);
    if (token == ']') return at + 1;
    if (at == parser->end) return fail(parser, at, in_array, NULL);
    for (; token != ']'; at++, token = next_token(parser, &at)) {
        at = parse_value(parser, at, token);
        if (!at) return NULL;
        token = next_token(parser, &at);
        if (token != ',') return token == ']' ? at + 1 : fail(parser, at, "expected `,` or `]`", in_array);
    }
    return fail(parser, at, "trailing comma", NULL);
}

static bool grow_hashes(struct parser *parser)
{
    const size_t bytes = parser->hash_capacity * sizeof *parser->hashes;
    const bool is_on_stack = parser->hash_capacity == JSON_NAMES_ON_STACK;
    uint64_t *hashes = realloc(is_on_stack ? NULL : parser->hashes, 2 * bytes);
    parser->out->failed |= !hashes;
    if (!hashes) return false;
    parser->hashes = is_on_stack ? memcpy(hashes, parser->hashes, bytes) : hashes;
    parser->hash_capacity *= 2;
    return true;
}

HOT const char *parse_name(struct parser *parser, const char *start)
{
    const size_t offset = buffer_len(parser->out) + (size_t)(start - parser->pending);
    const char *at = parse_string(parser, start);
    if (UNLIKELY(!parser->hash_capacity)) return at; /* repeated names are not looked for */
    if (!at || (parser->hash_count == parser->hash_capacity && !grow_hashes(parser))) return NULL;
    struct slice name = {start, (size_t)(at - start)};
    if (UNLIKELY(parser->pending > start)) { /* it was respelled */
        omit(parser, at, at);
        if (parser->out->failed) return NULL;
        name = (struct slice){parser->out->begin + offset, buffer_len(parser->out) - offset};
    }
    parser->hashes[parser->hash_count++] = hash_bytes(name.ptr, name.len, 0);
    return at;
}

static const char *parse_object(struct parser *parser, const char *at)
{
    const size_t outer = parser->hash_count;
    char token = next_token(parser, &at);
    if (token == '}') return at + 1;
    if (at == parser->end) return fail(parser, at, in_object, NULL);
    for (;; at++, token = next_token(parser, &at)) {
        if (token != '"')
            return fail(parser, at, token == '}' ? "trailing comma" : "key must be a string", in_value);
        at = parse_name(parser, at);
        if (!at) return NULL;
        if (next_token(parser, &at) != ':') return fail(parser, at, "expected `:`", in_object);
        at++;
        token = next_token(parser, &at);
        at = parse_value(parser, at, token);
        if (!at) return NULL;
        token = next_token(parser, &at);
        if (token != ',') break;
    }
    if (token != '}') return fail(parser, at, "expected `,` or `}`", in_object);
    parser->may_repeat |= json_hashes_may_repeat(parser->hashes + outer, parser->hash_count - outer);
    parser->hash_count = outer;
    return at + 1;
}

/* ---- documents ---- */

static void drop_repeats(struct json_parsed *parsed, struct buffer *scratch)
{
    struct buffer unique = {.limit = scratch->limit};
    parsed->depth = json_drop_repeats(parsed->text, &unique);
    if (!unique.failed && buffer_len(&unique) == parsed->text.len) {
        buffer_free(&unique);
        return;
    }
    buffer_free(scratch);
    *scratch = unique;
    parsed->text = (struct slice){unique.begin, buffer_len(&unique)};
}

/* Names what other writers emit but JSON lacks, such as Python's NaN. `at` is the offending byte. */
static const char *hint(const char *error, const char *at, const char *end)
{
    if ((uint8_t)*at >= 0x80 && skip_plain(at, end) == at && !strstr(error, "UTF-8"))
        return " (Couldn't parse as UTF-8 string)";
    if (end - at < 3) return "";
    if (!memcmp(at, "NaN", 3) || !memcmp(at, "Inf", 3)) return " (JSON has no NaN or Infinity)";
    return at[0] == '/' && (at[1] == '/' || at[1] == '*') ? " (JSON has no comments)" : "";
}

static void describe_error(const struct parser *parser, struct slice input, struct json_parsed *parsed)
{
    size_t line = 1, column = 0;
    for (const char *at = input.ptr; at < parser->error_at; at++) {
        line += *at == '\n';
        column = *at == '\n' ? 0 : column + 1;
    }
    const bool is_utf16 =
        input.len >= 2 && (!memcmp(input.ptr, "\xff\xfe", 2) || !memcmp(input.ptr, "\xfe\xff", 2));
    const char *error = is_utf16 ? "expected UTF-8, but found UTF-16" : parser->error;
    snprintf(parsed->error, sizeof parsed->error, "%s at line %zu column %zu%s", error, line, column,
             column ? hint(error, parser->error_at - 1, parser->end) : "");
}

bool json_parse(struct slice input, struct buffer *scratch, struct json_parsed *parsed)
{
    DCHECK(buffer_len(scratch) == 0);
    if (input.len == 0) input = SLICE("");
    /* Some editors begin a file with a byte order mark. */
    if (input.len >= 3 && memcmp(input.ptr, "\xef\xbb\xbf", 3) == 0)
        input = (struct slice){input.ptr + 3, input.len - 3};
    const char *end = input.ptr + input.len, *start = skip_space(input.ptr, end);
    uint64_t hashes[JSON_NAMES_ON_STACK];
    struct parser parser = {
        .pending = start, .end = end, .out = scratch, .hashes = hashes, .hash_capacity = JSON_NAMES_ON_STACK};
    const char *at = parse_value(&parser, start, peek(&parser, start));
    if (parser.hashes != hashes) free(parser.hashes);
    if (at && skip_space(at, end) < end) at = fail(&parser, skip_space(at, end), "trailing characters", NULL);
    if (at) {
        parsed->depth = parser.deepest;
        parsed->text = (struct slice){start, (size_t)(at - start)};
        if (parser.pending != start) {
            omit(&parser, at, at);
            parsed->text = (struct slice){scratch->begin, buffer_len(scratch)};
        }
        if (parser.may_repeat && !scratch->failed) drop_repeats(parsed, scratch);
        if (!scratch->failed) return true;
    }
    if (parser.error)
        describe_error(&parser, input, parsed);
    else
        snprintf(parsed->error, sizeof parsed->error, "out of memory");
    return false;
}

/* Needs no memory if it is true. */
static bool is_canonical_but_for_repeats(struct slice text, unsigned depth_max)
{
    struct buffer scratch = {0};
    struct parser parser = {
        .pending = text.ptr, .end = text.ptr + text.len, .out = &scratch, .hashes = &(uint64_t){0}};
    const char *at = parse_value(&parser, text.ptr, peek(&parser, text.ptr));
    buffer_free(&scratch);
    return at == parser.end && parser.pending == text.ptr && parser.deepest <= depth_max;
}

bool json_is_canonical(struct slice text, unsigned depth_max)
{
    struct buffer scratch = {0};
    struct json_parsed parsed;
    const bool is_same = json_parse(text, &scratch, &parsed) && parsed.text.ptr == text.ptr;
    buffer_free(&scratch);
    if (scratch.failed) return is_canonical_but_for_repeats(text, depth_max);
    return is_same && parsed.text.len == text.len && parsed.depth <= depth_max;
}
