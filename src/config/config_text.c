/* Owned strings and the splitting and quoting of configuration lines; see config_text.h. Cost: one allocation
 * per string and two per line; the control plane only. Tests: test/unit/config/config_text_test.c. */
#include "config/config_text.h"

#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "resp/words.h"

/* What every empty text points to; never written, never freed. */
static const char empty[1] = "";

void *config_alloc(size_t size)
{
    void *ptr = malloc(size ? size : 1);
    CHECK(ptr != NULL);
    return ptr;
}

static struct config_text_header *header_of(const struct config_text *text)
{
    return text->ptr == empty ? NULL : (struct config_text_header *)(void *)text->ptr - 1;
}

void config_text_init(struct config_text *text)
{
    *text = (struct config_text){.ptr = (char *)(uintptr_t)empty};
}

void config_text_init_fallible(struct config_text *text)
{
    config_text_init(text);
    text->mode = CONFIG_TEXT_FALLIBLE;
}

struct config_text config_text_in(struct config_scratch *scratch)
{
    atomic_init(&scratch->header.references, 1);
    scratch->header.capacity = sizeof scratch->bytes - 1;
    scratch->bytes[0] = 0;
    return (struct config_text){.ptr = scratch->bytes};
}

void config_text_free(struct config_text *text)
{
    struct config_text_header *header = text->ptr ? header_of(text) : NULL;
    if (header && atomic_fetch_sub(&header->references, 1) == 1) free(header);
    text->ptr = (char *)(uintptr_t)empty;
    text->len = 0;
}

void config_text_retain(struct config_text *text)
{
    struct config_text_header *header = header_of(text);
    if (header) atomic_fetch_add(&header->references, 1);
}

void config_text_share(struct config_text *text, const struct config_text *from)
{
    struct config_text shared = *from;
    config_text_retain(&shared);
    config_text_free(text);
    text->ptr = shared.ptr;
    text->len = shared.len;
}

char *config_text_take(struct config_text *text)
{
    char *block = (char *)header_of(text);
    if (config_text_failed(text)) {
        config_text_free(text);
        return NULL;
    }
    if (!block) return calloc(1, 1);
    CHECK(header_of(text)->references == 1);
    memmove(block, text->ptr, text->len + 1);
    config_text_init(text);
    return block;
}

/* Gives the text a block of its own with room for `more` bytes. */
static bool reserve(struct config_text *text, size_t more)
{
    struct config_text_header *header = header_of(text);
    size_t len = text->len;
    if (config_text_failed(text)) return false;
    if (header && header->references == 1 && header->capacity - len >= more) return true;
    size_t capacity = 2 * len + more;
    struct config_text_header *grown = malloc(sizeof *grown + capacity + 1);
    if (!grown) {
        CHECK(text->mode == CONFIG_TEXT_FALLIBLE);
        text->mode = CONFIG_TEXT_FAILED;
        return false;
    }
    atomic_init(&grown->references, 1);
    grown->capacity = capacity;
    memcpy(grown + 1, text->ptr, len + 1);
    config_text_free(text);
    text->ptr = (char *)(grown + 1);
    text->len = len;
    return true;
}

bool config_text_try_set(struct config_text *text, struct slice value)
{
    struct config_text fresh; /* first, because `value` may lie within `text` */
    config_text_init_fallible(&fresh);
    config_text_append(&fresh, value);
    if (config_text_failed(&fresh)) return false;
    config_text_share(text, &fresh);
    config_text_free(&fresh);
    return true;
}

void config_text_set(struct config_text *text, struct slice value)
{
    if (config_text_try_set(text, value)) return;
    CHECK(text->mode != CONFIG_TEXT_STRICT);
    text->mode = CONFIG_TEXT_FAILED;
}

void config_text_append(struct config_text *text, struct slice bytes)
{
    if (bytes.len == 0 || !reserve(text, bytes.len)) return;
    memcpy(text->ptr + text->len, bytes.ptr, bytes.len);
    text->len += bytes.len;
    text->ptr[text->len] = 0;
}

void config_text_format(struct config_text *text, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    int len = vsnprintf(NULL, 0, format, arguments);
    va_end(arguments);
    CHECK(len >= 0);
    if (len == 0 || !reserve(text, (size_t)len)) return;
    va_start(arguments, format);
    vsnprintf(text->ptr + text->len, (size_t)len + 1, format, arguments);
    va_end(arguments);
    text->len += (size_t)len;
}

void config_text_append_quoted(struct config_text *text, struct slice bytes)
{
    config_text_append(text, SLICE("\""));
    for (size_t i = 0; i < bytes.len; i++) {
        unsigned char c = (unsigned char)bytes.ptr[i];
        switch (c) {
        case '\\':
        case '"': config_text_format(text, "\\%c", c); break;
        case '\n': config_text_append(text, SLICE("\\n")); break;
        case '\r': config_text_append(text, SLICE("\\r")); break;
        case '\t': config_text_append(text, SLICE("\\t")); break;
        case '\a': config_text_append(text, SLICE("\\a")); break;
        case '\b': config_text_append(text, SLICE("\\b")); break;
        default:
            if (c >= 0x20 && c < 0x7f)
                config_text_append(text, (struct slice){bytes.ptr + i, 1});
            else
                config_text_format(text, "\\x%02x", c);
        }
    }
    config_text_append(text, SLICE("\""));
}

/* False: no memory; the words are freed. */
static bool words_push(struct config_words *words, struct slice word)
{
    if ((words->count & (words->count - 1)) == 0) { /* full at powers of two */
        size_t capacity = words->count ? words->count * 2 : 1;
        struct slice *grown = realloc(words->items, capacity * sizeof(struct slice));
        if (!grown) {
            config_words_free(words);
            words->no_memory = true;
            return false;
        }
        words->items = grown;
    }
    words->items[words->count++] = word;
    return true;
}

bool config_words_split(struct slice line, struct config_words *words)
{
    *words = (struct config_words){.storage = malloc(line.len + 1)};
    words->no_memory = !words->storage;
    if (words->no_memory) return false;
    const char *at = line.ptr, *end = line.ptr + line.len;
    for (char *out = words->storage;;) {
        while (at < end && (ascii_is_space(*at) || *at == 0)) at++;
        if (at == end) return true;
        const char *begin = out;
        out = resp_unquote_word(&at, end, true, out);
        if (!out) {
            config_words_free(words);
            return false;
        }
        if (!words_push(words, (struct slice){begin, (size_t)(out - begin)})) return false;
    }
}

bool config_words_split_spaces(struct slice text, struct config_words *words)
{
    *words = (struct config_words){0};
    size_t begin = 0;
    for (size_t i = 0; text.len && i <= text.len; i++) {
        if (i < text.len && text.ptr[i] != ' ') continue;
        if (!words_push(words, (struct slice){text.ptr + begin, i - begin})) return false;
        begin = i + 1;
    }
    return true;
}

void config_words_free(struct config_words *words)
{
    free(words->items);
    free(words->storage);
    *words = (struct config_words){0};
}

bool config_word_needs_quotes(struct slice word)
{
    for (size_t i = 0; i < word.len; i++)
        if (ascii_is_space(word.ptr[i]) || !word.ptr[i] || word.ptr[i] == '"' || word.ptr[i] == '\'')
            return true;
    return word.len == 0;
}

struct slice config_trim(struct slice line)
{
    const char *begin = line.ptr, *end = line.ptr + line.len;
    while (begin < end && strchr(" \t\r\n", *begin) && *begin) begin++;
    while (end > begin && strchr(" \t\r\n", end[-1]) && end[-1]) end--;
    return (struct slice){begin, (size_t)(end - begin)};
}

static char lower(char c)
{
    return c >= 'A' && c <= 'Z' ? (char)(c | 0x20) : c;
}

bool config_name_equal(struct slice a, struct slice b)
{
    if (a.len != b.len) return false;
    for (size_t i = 0; i < a.len; i++)
        if (lower(a.ptr[i]) != lower(b.ptr[i])) return false;
    return true;
}
