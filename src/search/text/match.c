/* Compares words with patterns, and by edit distance. See text.h. */
#include "search/text/character.h"
#include "search/text/text.h"

static size_t first_len(struct slice text)
{
    int32_t code;
    return text.len ? character_read(text.ptr, text.ptr + text.len, &code) : 0;
}

static struct slice without_first(struct slice text)
{
    const size_t len = first_len(text);
    return (struct slice){text.ptr + len, text.len - len};
}

static bool begin_alike(struct slice a, struct slice b)
{
    if (a.len == 0 || b.len == 0 || *a.ptr != *b.ptr) return false;
    const size_t len = first_len(a);
    return len == first_len(b) && (len == 1 || memcmp(a.ptr, b.ptr, len) == 0);
}

/* Takes one character from both, if they match. */
static bool take_match(struct slice *pattern, struct slice *word)
{
    if (pattern->len == 0) return false;
    const struct slice literal =
        *pattern->ptr == '\\' && pattern->len > 1 ? without_first(*pattern) : *pattern;
    if (*pattern->ptr != '?' && !begin_alike(literal, *word)) return false;
    *pattern = without_first(literal);
    *word = without_first(*word);
    return true;
}

bool text_matches_pattern(struct slice pattern, struct slice word)
{
    /* Only the latest star needs a retry: it can take whatever an earlier one could. */
    struct slice after_star = {0}, retry = {0};
    while (word.len) {
        if (pattern.len && *pattern.ptr == '*') {
            after_star = pattern = without_first(pattern);
            if (pattern.len == 0) return true;
            retry = word;
        } else if (!take_match(&pattern, &word)) {
            if (!after_star.ptr) return false;
            pattern = after_star;
            word = retry = without_first(retry);
        }
    }
    while (pattern.len && *pattern.ptr == '*') pattern = without_first(pattern);
    return pattern.len == 0;
}

/* Each edit has three forms, so this makes at most 40 passes and needs no table. */
bool text_is_within_edits(struct slice a, struct slice b, unsigned edits)
{
    DCHECK(edits <= TEXT_EDITS_MAX);
    while (begin_alike(a, b)) {
        a = without_first(a);
        b = without_first(b);
    }
    if (a.len == 0 && b.len == 0) return true;
    if (edits == 0) return false;
    const struct slice a_rest = without_first(a), b_rest = without_first(b);
    return text_is_within_edits(a_rest, b_rest, edits - 1) || text_is_within_edits(a_rest, b, edits - 1) ||
           text_is_within_edits(a, b_rest, edits - 1);
}
