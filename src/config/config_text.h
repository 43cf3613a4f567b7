/* Owned strings, the words of a configuration line, and their quoting. Internal to src/config. Pure, any
 * thread.
 *
 * A line is split at blanks; "..." knows \n \r \t \a \b \\ \" \xHH, '...' knows \' only; a closing quote must
 * be followed by a blank or the end. Tests: test/unit/config/config_text_test.c.
 */
#ifndef WEFT_CONFIG_CONFIG_TEXT_H
#define WEFT_CONFIG_CONFIG_TEXT_H

#include "config/config.h"

void *config_alloc(size_t size); /* malloc or the end of the process */
void config_text_init(struct config_text *text);
/* For commands: appends may fail, and config_text_failed() must be asked before the text is used. */
void config_text_init_fallible(struct config_text *text);
void config_text_free(struct config_text *text); /* leaves it empty and usable */
/* Like config_text_set(). False: no memory, and the text is unchanged. */
bool config_text_try_set(struct config_text *text, struct slice value);
/* Makes `text` share the bytes of `from`. Needs no memory. */
void config_text_share(struct config_text *text, const struct config_text *from);
/* Counts one more owner, after the struct has been copied. */
void config_text_retain(struct config_text *text);
/* Moves the bytes of an unshared text into a block for free(). NULL: it has failed, or no memory. */
char *config_text_take(struct config_text *text);

/* What lies before the bytes of a text. */
struct config_text_header {
    _Atomic size_t references;
    size_t capacity; /* without the NUL */
};
/* Room on the stack for the longest value of a directive that is not a string. */
struct config_scratch {
    struct config_text_header header;
    char bytes[CONFIG_BIND_MAX * CONFIG_HOST_MAX + 1];
};
/* An empty text that lives in `scratch`. It must not outgrow that, or be freed. */
struct config_text config_text_in(struct config_scratch *scratch);

void config_text_append(struct config_text *text, struct slice bytes);
void config_text_format(struct config_text *text, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void config_text_append_quoted(struct config_text *text, struct slice bytes); /* "..." with escapes */

static inline bool config_text_failed(const struct config_text *text)
{
    return text->mode == CONFIG_TEXT_FAILED;
}
static inline struct slice config_text_slice(const struct config_text *text)
{
    return (struct slice){text->ptr, text->len};
}
static inline struct slice config_slice(const char *string)
{
    return (struct slice){string, strlen(string)};
}

/* The words of one line; `storage` holds their bytes. */
struct config_words {
    struct slice *items;
    size_t count;
    char *storage;
    bool no_memory; /* why a split has failed */
};
/* False: unbalanced quotes, or no memory; nothing to free. */
bool config_words_split(struct slice line, struct config_words *words);
/* At each single space, without quotes. False: no memory; nothing to free. */
bool config_words_split_spaces(struct slice text, struct config_words *words);
void config_words_free(struct config_words *words);

bool config_word_needs_quotes(struct slice word); /* to come through config_words_split() unchanged */

struct slice config_trim(struct slice line);            /* blanks, tabs, CR and LF at both ends */
bool config_name_equal(struct slice a, struct slice b); /* ASCII letters in any case */

#endif
