/* The functions of strings. They count bytes, and change the case of ASCII letters only. */
#include "search/aggregate/functions.h"

#include <math.h>

static bool are_strings(const struct function_call *call)
{
    for (size_t i = 0; i < call->count; i++)
        if (call->values[i].kind != SEARCH_STRING) return false;
    return true;
}

/* `variant` is the first of the letters to change. */
static struct search_value call_change_case(const struct function_call *call)
{
    if (!are_strings(call)) return value_null();
    const struct slice text = call->values[0].string;
    char *out = function_check_size(call, text.len) ? function_alloc(call, text.len) : NULL;
    if (!out) return value_null();
    for (size_t i = 0; i < text.len; i++)
        out[i] = (char)(text.ptr[i] ^ ((unsigned)(text.ptr[i] - call->function->variant) < 26 ? 32 : 0));
    return value_of_string((struct slice){out, text.len});
}

static struct search_value call_strlen(const struct function_call *call)
{
    return are_strings(call) ? value_of_number((double)call->values[0].string.len) : value_null();
}

static struct search_value call_substr(const struct function_call *call)
{
    double offset, count;
    if (call->values[0].kind != SEARCH_STRING || !value_to_number(call->values[1], &offset) ||
        !value_to_number(call->values[2], &count) || isnan(offset) || isnan(count))
        return value_null();
    const struct slice text = call->values[0].string;
    const double len = (double)text.len;
    offset = trunc(offset);
    count = trunc(count);
    offset = offset < 0 ? fmax(len + offset, 0) : fmin(offset, len);
    count = count < 0 ? fmax(len - offset + count, 0) : fmin(count, len - offset);
    return value_of_string((struct slice){text.ptr + (size_t)offset, (size_t)count});
}

static struct search_value call_startswith(const struct function_call *call)
{
    if (!are_strings(call)) return value_null();
    const struct slice text = call->values[0].string, prefix = call->values[1].string;
    return value_of_number(slice_has_prefix(text, prefix));
}

static uint32_t extend_match(struct slice part, const uint32_t *borders, uint32_t matched, char c)
{
    while (matched && (matched == part.len || part.ptr[matched] != c)) matched = borders[matched - 1];
    return matched + (part.ptr[matched] == c);
}

/* Occurrences may overlap. Knuth-Morris-Pratt counts them in linear time, unlike repeated memmem(). */
static struct search_value call_contains(const struct function_call *call)
{
    if (!are_strings(call)) return value_null();
    const struct slice text = call->values[0].string, part = call->values[1].string;
    if (!part.len) return value_of_number((double)text.len + 1);
    if (part.len > text.len) return value_of_number(0);
    uint32_t *borders = function_alloc(call, part.len * sizeof *borders), matched = 0, count = 0;
    if (!borders) return value_null();
    borders[0] = 0;
    for (size_t i = 1; i < part.len; i++)
        borders[i] = extend_match(part, borders, borders[i - 1], part.ptr[i]);
    for (size_t i = 0; i < text.len; i++) {
        matched = extend_match(part, borders, matched, text.ptr[i]);
        count += matched == part.len;
    }
    return value_of_number(count);
}

static struct slice text_of(const struct function_call *call, struct search_value value)
{
    if (value.kind == SEARCH_STRING) return value.string;
    if (value.kind == SEARCH_NULL) return SLICE("(null)");
    char text[SEARCH_NUMBER_MAX];
    const size_t len = value.kind == SEARCH_NUMBER ? search_format_number(value.number, text) : 0;
    char *copy = function_alloc(call, len);
    call->evaluator->run->work -= 20;
    return copy ? (struct slice){memcpy(copy, text, len), len} : SLICE("");
}

static struct search_value call_to_str(const struct function_call *call)
{
    return value_of_string(text_of(call, call->values[0]));
}

/* Only measures if `out` is NULL. Returns what is wrong with the format, or NULL. */
static const char *expand_format(const struct slice *texts, size_t count, char *out, size_t *len)
{
    const struct slice format = texts[0];
    *len = 0;
    for (size_t i = 0, used = 1; i < format.len; i++) {
        struct slice piece = {format.ptr + i, 1};
        if (format.ptr[i] == '%') {
            if (++i == format.len) return "Bad format string!";
            if (format.ptr[i] != '%' && format.ptr[i] != 's') return "Unknown format specifier passed";
            if (format.ptr[i] == 's' && used >= count) return "Not enough arguments for format";
            if (format.ptr[i] == 's') piece = texts[used++];
        }
        if (out) memcpy(out + *len, piece.ptr, piece.len);
        *len += piece.len;
    }
    return NULL;
}

static struct search_value call_format(const struct function_call *call)
{
    if (call->values[0].kind != SEARCH_STRING) return value_null();
    struct slice texts[EXPRESSION_ARGUMENTS_MAX] = {call->values[0].string};
    size_t len;
    for (size_t i = 1; i < call->count; i++) texts[i] = text_of(call, call->values[i]);
    const char *problem = expand_format(texts, call->count, NULL, &len);
    if (problem) {
        call->evaluator->run->has_failed = true;
        search_fail(call->evaluator->run->error, "%s", problem);
        return value_null();
    }
    char *out = function_check_size(call, len) ? function_alloc(call, len) : NULL;
    if (!out) return value_null();
    expand_format(texts, call->count, out, &len);
    return value_of_string((struct slice){out, len});
}

enum byte_role { BYTE_SEPARATES = 1, BYTE_IS_STRIPPED = 2 };

/* Only counts if `items` is NULL. Empty parts are left out. */
static size_t split_text(struct slice text, const uint8_t *roles, struct search_value *items)
{
    size_t count = 0;
    for (size_t at = 0; at < text.len; at++) {
        size_t start = at;
        while (at < text.len && !(roles[(uint8_t)text.ptr[at]] & BYTE_SEPARATES)) at++;
        size_t end = at;
        while (start < end && roles[(uint8_t)text.ptr[start]]) start++;
        while (start < end && roles[(uint8_t)text.ptr[end - 1]]) end--;
        if (items && start < end)
            items[count] = value_of_string((struct slice){text.ptr + start, end - start});
        count += start < end;
    }
    return count;
}

static struct search_value call_split(const struct function_call *call)
{
    if (!are_strings(call)) return value_null();
    const struct slice separators = call->count > 1 ? call->values[1].string : SLICE(",");
    const struct slice stripped = call->count > 2 ? call->values[2].string : SLICE(" ");
    uint8_t roles[256] = {0};
    for (size_t i = 0; i < separators.len; i++) roles[(uint8_t)separators.ptr[i]] |= BYTE_SEPARATES;
    for (size_t i = 0; i < stripped.len; i++) roles[(uint8_t)stripped.ptr[i]] |= BYTE_IS_STRIPPED;
    const size_t count = split_text(call->values[0].string, roles, NULL),
                 bytes = count * sizeof(struct search_value);
    struct search_value *items = function_check_size(call, bytes) ? function_alloc(call, bytes) : NULL;
    if (!items) return value_null();
    split_text(call->values[0].string, roles, items);
    return (struct search_value){.kind = SEARCH_LIST, .list = {items, count}};
}

const struct search_function search_string_functions[] = {
    {"upper", 1, 1, .call = call_change_case, .variant = 'a'},
    {"lower", 1, 1, .call = call_change_case, .variant = 'A'},
    {"strlen", 1, 1, .call = call_strlen},
    {"substr", 3, 3, .call = call_substr},
    {"startswith", 2, 2, .call = call_startswith},
    {"contains", 2, 2, .call = call_contains},
    {"to_str", 1, 1, .call = call_to_str},
    {"format", 1, EXPRESSION_ARGUMENTS_MAX, .call = call_format},
    {"split", 1, 3, .call = call_split},
    {0},
};
