/* See stem.h. */
#include "search/text/stem.h"

#include <libstemmer.h>

#include "base/check.h"
#include "search/base/args.h"

/* Longer words are not natural language, and stay as they are. */
#define STEMMED_BYTES_MAX 256U

/* The languages that both Redis's search and libstemmer 2.1 have. */
static const char *const languages[] = {
    "english", "arabic",  "armenian",   "basque",  "catalan",   "danish",     "dutch",
    "finnish", "french",  "german",     "greek",   "hindi",     "hungarian",  "indonesian",
    "irish",   "italian", "lithuanian", "nepali",  "norwegian", "portuguese", "romanian",
    "russian", "serbian", "spanish",    "swedish", "tamil",     "turkish",    "yiddish",
};
static_assert(ARRAY_LEN(languages) <= STEM_LANGUAGES_MAX, "each language has a place in struct stemmers");

bool stem_find_language(struct slice name, uint8_t *language)
{
    for (size_t i = 0; i < ARRAY_LEN(languages); i++) {
        if (!search_is_word(name, languages[i])) continue;
        *language = (uint8_t)i;
        return true;
    }
    return false;
}

const char *stem_language_name(uint8_t language)
{
    CHECK(language < ARRAY_LEN(languages));
    return languages[language];
}

bool stem_word(struct stemmers *stemmers, uint8_t language, struct slice word, struct slice *stem)
{
    const char *name = stem_language_name(language);
    *stem = word;
    if (word.len == 0 || word.len > STEMMED_BYTES_MAX) return true;
    struct sb_stemmer **stemmer = &stemmers->of[language];
    if (!*stemmer) *stemmer = sb_stemmer_new(name, "UTF_8");
    if (!*stemmer) return false;
    const sb_symbol *symbols = sb_stemmer_stem(*stemmer, (const sb_symbol *)word.ptr, (int)word.len);
    if (!symbols) {
        /* A stemmer that could not grow has lost its buffer. */
        sb_stemmer_delete(*stemmer);
        *stemmer = NULL;
        return false;
    }
    *stem = (struct slice){(const char *)symbols, (size_t)sb_stemmer_length(*stemmer)};
    return true;
}

void stemmers_free(struct stemmers *stemmers)
{
    for (size_t i = 0; i < ARRAY_LEN(stemmers->of); i++)
        if (stemmers->of[i]) sb_stemmer_delete(stemmers->of[i]);
    *stemmers = (struct stemmers){0};
}
