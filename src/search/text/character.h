/* Characters of UTF-8 text, for the files of search that read text. Pure. */
#ifndef WEFT_SEARCH_TEXT_CHARACTER_H
#define WEFT_SEARCH_TEXT_CHARACTER_H

#include <utf8proc.h>

#include "base/check.h"
#include "base/slice.h"

/* As in Redis, only ASCII separates words. */
static inline bool character_is_in_word(char byte)
{
    const unsigned code = (uint8_t)byte;
    return (code | 0x20) - 'a' < 26 || code - '0' < 10 || code == '_' || code >= 0x80;
}

/* Returns the length of the first character. A byte that is not UTF-8 counts as one, with the code -1. */
static inline size_t character_read(const char *at, const char *end, int32_t *code)
{
    DCHECK(at < end);
    *code = (uint8_t)*at;
    if (LIKELY(*code < 0x80)) return 1;
    const utf8proc_ssize_t len = utf8proc_iterate((const uint8_t *)at, end - at, code);
    if (len > 0) return (size_t)len;
    *code = -1;
    return 1;
}

/* Returns the end of the word that begins at `at`, with its escapes. That is `at` if there is none. */
static inline const char *character_skip_word(const char *at, const char *end)
{
    while (at < end) {
        if (character_is_in_word(*at))
            at++;
        else if (*at == '\\' && end - at > 1)
            at += 2;
        else
            break;
    }
    return at;
}

#endif
