/* Stems of words, by libstemmer. Tests: test/unit/search/search_text_test.c. */
#ifndef WEFT_SEARCH_TEXT_STEM_H
#define WEFT_SEARCH_TEXT_STEM_H

#include "base/slice.h"

#define STEM_ENGLISH       0
#define STEM_LANGUAGES_MAX 32

bool stem_find_language(struct slice name, uint8_t *language); /* in any letter case */
const char *stem_language_name(uint8_t language);

/* For one thread. All zeros at first. */
struct stemmers {
    struct sb_stemmer *of[STEM_LANGUAGES_MAX];
};

/* `word` is in lower case. The stem is valid until the next call. False: no memory. */
bool stem_word(struct stemmers *stemmers, uint8_t language, struct slice word, struct slice *stem);
void stemmers_free(struct stemmers *stemmers);

#endif
