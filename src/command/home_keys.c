/* See home_keys.h. */
#include "command/home_keys.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/glob.h"
#include "base/hash.h"
#include "command/home_presets.h"

/* Removes the first word from *text, and returns it. Empty: there is none. */
static struct slice take_word(struct slice *text)
{
    size_t begin = 0;
    while (begin < text->len && text->ptr[begin] == ' ') begin++;
    size_t end = begin;
    while (end < text->len && text->ptr[end] != ' ') end++;
    if (begin == end) return SLICE("");
    const struct slice word = {text->ptr + begin, end - begin};
    *text = (struct slice){text->ptr + end, text->len - end};
    return word;
}

static const char *preset_of(struct slice word)
{
    return *word.ptr == '@' ? home_keys_preset((struct slice){word.ptr + 1, word.len - 1}) : NULL;
}

bool home_keys_check(struct slice text, char *error, size_t error_len)
{
    snprintf(error, error_len, "the patterns must not be longer than %d bytes", HOME_KEYS_TEXT_MAX);
    char expanded[HOME_KEYS_TEXT_MAX];
    text = home_presets_expand(text, expanded);
    if (!text.ptr) return false;
    snprintf(error, error_len, "a pattern must not contain a control character; ? matches any byte");
    for (size_t i = 0; i < text.len; i++)
        if ((uint8_t)text.ptr[i] < ' ' || text.ptr[i] == 0x7f) return false;
    for (struct slice word; (word = take_word(&text)).len;) {
        const int shown = word.len < 64 ? (int)word.len : 64;
        if (word.ptr[word.len - 1] == ',' || memmem(word.ptr, word.len, "*,", 2)) {
            snprintf(error, error_len, "'%.*s': patterns are separated by spaces. Write [,] to match a comma",
                     shown, word.ptr);
            return false;
        }
        if (*word.ptr != '@' || preset_of(word)) continue;
        snprintf(error, error_len, "'%.*s' is no preset. Write [@] for keys that begin with @", shown,
                 word.ptr);
        return false;
    }
    return true;
}

/* `keys` is NULL to count only. Returns the number of patterns. */
static unsigned add_pattern(struct home_keys *keys, struct slice word, uint8_t class_bit)
{
    size_t len = 0;
    if (!keys) return 1;
    while (len < word.len && !strchr("*?[\\", word.ptr[len])) len++;
    const bool is_prefix = len + 1 == word.len && word.ptr[len] == '*';
    keys->patterns[keys->count++] = (struct home_pattern){word, len, class_bit, is_prefix};
    if (len)
        bitmap_add(&keys->first_bytes, (uint8_t)*word.ptr);
    else
        keys->first_bytes = bitmap_all();
    keys->has_all |= is_prefix && !len;
    return 1;
}

static unsigned add_text(struct home_keys *keys, struct slice text, uint8_t class_bit)
{
    unsigned count = 0;
    for (struct slice word; (word = take_word(&text)).len;) {
        const char *preset = preset_of(word);
        struct slice patterns = preset ? (struct slice){preset, strlen(preset)} : word;
        while ((word = take_word(&patterns)).len) count += add_pattern(keys, word, class_bit);
    }
    return count;
}

static struct slice copy_to(char *to, struct slice text)
{
    if (text.len) memcpy(to, text.ptr, text.len);
    return (struct slice){to, text.len};
}

struct home_keys *home_keys_create(struct slice old_text, struct slice new_text)
{
    const size_t count = add_text(NULL, old_text, 0) + add_text(NULL, new_text, 0);
    struct home_keys *keys =
        calloc(1, sizeof *keys + count * sizeof keys->patterns[0] + old_text.len + new_text.len);
    if (!keys) return NULL;
    char *texts = (char *)(keys->patterns + count);
    old_text = copy_to(texts, old_text);
    new_text = copy_to(texts + old_text.len, new_text);
    keys->text = new_text;
    keys->digest = hash_bytes(texts, old_text.len + new_text.len, old_text.len) | 1;
    atomic_init(&keys->references, 1);
    keys->has_moving = !slice_equal(old_text, new_text);
    add_text(keys, old_text, keys->has_moving ? KEY_LEAVES_HOME : KEY_AT_HOME);
    if (keys->has_moving) add_text(keys, new_text, KEY_ENTERS_HOME);
    return keys;
}

void home_keys_release(struct home_keys *keys)
{
    if (keys && atomic_fetch_sub(&keys->references, 1) == 1) free(keys);
}

static bool matches(const struct home_pattern *pattern, struct slice name)
{
    const size_t len = pattern->literal_len;
    if (name.len < len ||
        (len && (*name.ptr != *pattern->text.ptr || memcmp(name.ptr, pattern->text.ptr, len))))
        return false;
    return pattern->is_prefix || glob_match(pattern->text, name, false);
}

enum key_class home_keys_match(const struct home_keys *keys, struct slice name)
{
    unsigned class = KEY_ORDINARY;
    for (unsigned i = 0; i < keys->count && class != KEY_AT_HOME; i++)
        if (matches(&keys->patterns[i], name)) class |= keys->patterns[i].class_bit;
    return class;
}
