/* How text becomes words and tags, alike for documents and queries. Bytes that are not UTF-8 stay as they
 * are. Pure. Tests: test/unit/search/search_text_test.c. */
#ifndef WEFT_SEARCH_TEXT_TEXT_H
#define WEFT_SEARCH_TEXT_TEXT_H

#include "base/buffer.h"
#include "base/slice.h"

/* In lower case: `text` itself, or else in `scratch`, which is cleared first and may fail. */
struct slice text_fold(struct slice text, struct buffer *scratch);

/* Takes the next word from *rest, without escapes and in lower case. It may be in `scratch`, likewise.
 * False: there is none. */
bool text_next_word(struct slice *rest, struct buffer *scratch, struct slice *word);

/* Takes the next tag from *rest, without the spaces around it; it may be empty. A separator of 0 splits
 * nothing. False: there is none, which rest->ptr == NULL says. So "" has one tag, and "a," has two. */
bool text_next_tag(struct slice *rest, char separator, struct slice *tag);

/* Sorted by slice_compare(), and in lower case. */
struct text_stop_words {
    const struct slice *words;
    size_t count;
};
struct text_stop_words text_default_stop_words(void);
bool text_is_stop_word(struct text_stop_words stop_words, struct slice word);

/* `*` stands for any characters, `?` for one, and `\` escapes. It takes O(pattern × word) at most. */
bool text_matches_pattern(struct slice pattern, struct slice word);
/* By the Levenshtein distance in characters, for up to TEXT_EDITS_MAX. */
#define TEXT_EDITS_MAX 3U
bool text_is_within_edits(struct slice a, struct slice b, unsigned edits);

#endif
