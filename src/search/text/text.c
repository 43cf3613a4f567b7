/* Words, tags and stop words. See text.h. */
#include "search/text/text.h"

#include "search/text/character.h"

#define CHARACTER_BYTES_MAX 4U

static bool is_lower_ascii(struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        const unsigned code = (uint8_t)text.ptr[i];
        if (code >= 0x80 || code - 'A' < 26) return false;
    }
    return true;
}

static struct slice fold(struct slice text, bool removes_escapes, struct buffer *scratch)
{
    for (const char *at = text.ptr, *end = at + text.len; at < end;) {
        if (!buffer_room(scratch, CHARACTER_BYTES_MAX)) return SLICE("");
        if (removes_escapes && *at == '\\') at++;
        int32_t code;
        const size_t len = character_read(at, end, &code);
        if (code >= 0x80)
            scratch->at += utf8proc_encode_char(utf8proc_tolower(code), (uint8_t *)scratch->at);
        else
            *scratch->at++ = (char)(code >= 'A' && code <= 'Z' ? code | 0x20 : *at);
        at += len;
    }
    return (struct slice){scratch->begin, buffer_len(scratch)};
}

struct slice text_fold(struct slice text, struct buffer *scratch)
{
    buffer_clear(scratch);
    return is_lower_ascii(text) ? text : fold(text, false, scratch);
}

bool text_next_word(struct slice *rest, struct buffer *scratch, struct slice *word)
{
    buffer_clear(scratch);
    if (rest->len == 0) return false;
    const char *at = rest->ptr, *end = at + rest->len, *after = at;
    while (at < end && (after = character_skip_word(at, end)) == at) after = ++at;
    *rest = (struct slice){after, (size_t)(end - after)};
    if (at == end) return false;
    *word = (struct slice){at, (size_t)(after - at)};
    if (!is_lower_ascii(*word) || memchr(at, '\\', word->len)) *word = fold(*word, true, scratch);
    return true;
}

bool text_next_tag(struct slice *rest, char separator, struct slice *tag)
{
    if (!rest->ptr) return false;
    const char *at = rest->ptr, *end = at + rest->len;
    const char *found = separator ? memchr(at, separator, rest->len) : NULL;
    *rest = found ? (struct slice){found + 1, (size_t)(end - found - 1)} : (struct slice){0};
    if (found) end = found;
    while (at < end && ascii_is_space(*at)) at++;
    while (at < end && ascii_is_space(end[-1])) end--;
    *tag = (struct slice){at, (size_t)(end - at)};
    return true;
}

struct text_stop_words text_default_stop_words(void)
{
    static const struct slice words[] = {
        {"a", 1},    {"an", 2},  {"and", 3},   {"are", 3},  {"as", 2},    {"at", 2},    {"be", 2},
        {"but", 3},  {"by", 2},  {"for", 3},   {"if", 2},   {"in", 2},    {"into", 4},  {"is", 2},
        {"it", 2},   {"no", 2},  {"not", 3},   {"of", 2},   {"on", 2},    {"or", 2},    {"such", 4},
        {"that", 4}, {"the", 3}, {"their", 5}, {"then", 4}, {"there", 5}, {"these", 5}, {"they", 4},
        {"this", 4}, {"to", 2},  {"was", 3},   {"will", 4}, {"with", 4},
    };
    return (struct text_stop_words){words, ARRAY_LEN(words)};
}

bool text_is_stop_word(struct text_stop_words stop_words, struct slice word)
{
    size_t low = 0, high = stop_words.count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        const int order = slice_compare(word, stop_words.words[middle]);
        if (order == 0) return true;
        if (order < 0)
            high = middle;
        else
            low = middle + 1;
    }
    return false;
}
