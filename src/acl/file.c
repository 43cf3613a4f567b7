/* Users as lines of text; see file.h. */
#include "acl/file.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "acl/internal.h"
#include "config/config_encoding.h"
#include "config/config_text.h"
#include "config/last_release.h"

bool acl_file_has_blanks(struct slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (!text.ptr[i] || strchr(" \t\n\v\f\r", text.ptr[i])) return true;
    return false;
}

static void write_name(const struct acl_user *user, struct buffer *out)
{
    BUFFER_APPEND_LITERAL(out, "user ");
    buffer_append(out, user->name.ptr, user->name.len);
    BUFFER_APPEND_LITERAL(out, " ");
}

void acl_file_write_user(const struct acl_user *user, struct buffer *out)
{
    write_name(user, out);
    acl_user_describe(user, out);
}

/* Inside parentheses a quote begins a quoted word, and a word that ends in ')' closes the selector. */
static void store_selector(const struct acl_selector *selector, struct buffer *out)
{
    struct buffer rules;
    struct config_words words = {0};
    struct config_text text;
    buffer_init(&rules);
    config_text_init_fallible(&text);
    acl_selector_describe(selector, &rules);
    bool is_split =
        !rules.failed && config_words_split_spaces((struct slice){rules.begin, buffer_len(&rules)}, &words);
    for (size_t i = 0; i < words.count; i++) {
        struct slice word = words.items[i];
        config_text_append(&text, i ? SLICE(" ") : SLICE(" ("));
        if (config_word_needs_quotes(word) || word.ptr[word.len - 1] == ')')
            config_text_append_quoted(&text, word);
        else
            config_text_append(&text, word);
    }
    config_text_append(&text, SLICE(")"));
    buffer_append(out, text.ptr, text.len);
    out->failed |= !is_split || config_text_failed(&text);
    config_text_free(&text);
    config_words_free(&words);
    buffer_free(&rules);
}

void acl_file_store_rules(const struct acl_user *user, struct buffer *out)
{
    struct acl_user root = {.is_on = user->is_on,
                            .needs_no_password = user->needs_no_password,
                            .skips_sanitizing = user->skips_sanitizing,
                            .name = user->name,
                            .passwords = user->passwords,
                            .selectors = user->selectors,
                            .selector_count = 1};
    acl_user_describe(&root, out);
    for (uint32_t i = 1; i < user->selector_count; i++) store_selector(&user->selectors[i], out);
}

void acl_file_store_user(const struct acl_user *user, struct buffer *out)
{
    write_name(user, out);
    acl_file_store_rules(user, out);
}

/* ---- reading ---- */

struct reading {
    struct acl *acl;
    const char *name;
    int line;
    bool all_channels;
    struct buffer *why;
};

static void complain(struct reading *reading, const char *format, ...) __attribute__((format(printf, 2, 3)));
static void complain(struct reading *reading, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    char *text = NULL;
    int len = vasprintf(&text, format, args);
    va_end(args);
    if (len < 0)
        reading->why->failed = true;
    else
        buffer_append(reading->why, text, (size_t)len);
    if (len >= 0) free(text);
}

/* Everything that is wrong is told, but after a first one only what certainly stands for itself. */
static void apply(struct reading *reading, struct acl_user *user, const struct slice *rules, size_t count)
{
    bool told = false;
    size_t taken;
    for (size_t i = 0; i < count; i += taken) {
        struct buffer joined;
        struct slice rule = acl_join_rule(rules + i, count - i, &taken, &joined);
        if (!taken) {
            complain(reading, "%s:%d: Unmatched parenthesis in selector definition.", reading->name,
                     reading->line);
            return;
        }
        enum acl_rule_result result =
            joined.failed ? ACL_RULE_NO_MEMORY : acl_user_set(user, rule, reading->all_channels);
        if (result == ACL_RULE_NO_MEMORY)
            reading->why->failed = true;
        else if (result == ACL_RULE_NO_DIGEST && slice_equal(rule, SLICE("#")))
            complain(reading, "%s:%d: A comment must be on a line of its own. ", reading->name,
                     reading->line);
        else if (result == ACL_RULE_UNKNOWN)
            complain(reading, "%s:%d: Error in applying operation '%.*s': %s. ", reading->name, reading->line,
                     (int)rule.len, rule.ptr, acl_rule_text(result));
        else if (result != ACL_RULE_OK && !told)
            complain(reading, "%s:%d: %s. ", reading->name, reading->line, acl_rule_text(result));
        told |= result != ACL_RULE_OK && result != ACL_RULE_UNKNOWN;
        buffer_free(&joined);
    }
}

/* Splits at runs of spaces and tabs. False: no memory. */
static bool split(struct slice line, struct config_words *words)
{
    char *spaced = malloc(line.len);
    *words = (struct config_words){0};
    if (!spaced) return false;
    for (size_t i = 0; i < line.len; i++) spaced[i] = line.ptr[i] == '\t' ? ' ' : line.ptr[i];
    bool is_split = config_words_split_spaces((struct slice){spaced, line.len}, words);
    words->storage = spaced;
    /* ACL SAVE writes the user with the empty name as "user  on ...". */
    bool is_nameless =
        words->count > 2 && !words->items[1].len &&
        (slice_equal(words->items[2], SLICE("on")) || slice_equal(words->items[2], SLICE("off")));
    size_t kept = 0;
    for (size_t i = 0; i < words->count; i++)
        if (words->items[i].len || (i == 1 && is_nameless)) words->items[kept++] = words->items[i];
    words->count = kept;
    return is_split;
}

static void read_line(struct reading *reading, struct slice line)
{
    struct config_words words;
    size_t before = buffer_len(reading->why);
    if (!split(line, &words)) {
        reading->why->failed = true;
    } else if (words.count < 2 || !slice_equal(words.items[0], SLICE("user"))) {
        complain(reading, "%s:%d should start with user keyword followed by the username. ", reading->name,
                 reading->line);
    } else if (acl_file_has_blanks(words.items[1])) {
        complain(reading, "'%s:%d: username '%.*s' contains invalid characters. ", reading->name,
                 reading->line, (int)words.items[1].len, words.items[1].ptr);
    } else if (acl_find(reading->acl, words.items[1])) {
        complain(reading, "WARNING: Duplicate user '%.*s' found on line %d. ", (int)words.items[1].len,
                 words.items[1].ptr, reading->line);
    } else {
        for (size_t i = 2; i < words.count; i++) words.items[i] = config_trim(words.items[i]);
        if (!reading->acl->new_word[0])
            last_release_lacks_user(words.items + 1, words.count - 1, reading->acl->new_word);
        struct acl_user *user = acl_user_create(words.items[1], reading->all_channels);
        if (user) apply(reading, user, words.items + 2, words.count - 2);
        if (!user || !acl_add(reading->acl, user)) reading->why->failed = true;
    }
    const char *invisible = buffer_len(reading->why) > before ? config_invisible_character(line) : NULL;
    if (invisible) complain(reading, "Line %d contains %s. ", reading->line, invisible);
    config_words_free(&words);
}

static bool add_default(struct acl *acl, struct acl_user *otherwise)
{
    if (acl_default(acl)) return true;
    struct acl *fresh = otherwise ? NULL : acl_create(SLICE(""));
    if (fresh) otherwise = acl_default(fresh);
    bool is_added = otherwise && acl_add(acl, acl_user_retain(otherwise));
    acl_release(fresh);
    return is_added;
}

struct acl *acl_file_read(struct slice text, const char *name, bool all_channels, struct acl_user *otherwise,
                          struct buffer *why)
{
    struct reading reading = {.name = name, .all_channels = all_channels, .why = why};
    struct config_text decoded;
    config_text_init_fallible(&decoded);
    const char *undecodable = config_decode(text, &decoded);
    if (undecodable) complain(&reading, "Cannot read %s: %s. ", name, undecodable);
    if (!undecodable && !config_text_failed(&decoded)) reading.acl = acl_create_empty();
    struct config_lines lines = config_lines_of(config_text_slice(&decoded));
    for (struct slice line; reading.acl && !why->failed && config_lines_next(&lines, &line);) {
        reading.line = lines.number;
        if (line.len && line.ptr[0] != '#') read_line(&reading, line);
    }
    config_text_free(&decoded);
    if (!reading.acl) return NULL;
    if (!buffer_len(why) && !why->failed && add_default(reading.acl, otherwise)) return reading.acl;
    if (buffer_len(why))
        BUFFER_APPEND_LITERAL(
            why, "WARNING: ACL errors detected, no change to the previously active ACL rules was "
                 "performed");
    acl_release(reading.acl);
    return NULL;
}
