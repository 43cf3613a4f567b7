/* Users as lines of text; see file.h. */
#include "acl/file.h"

#include <stdio.h>
#include <stdlib.h>

#include "config/config_text.h"

bool acl_file_has_blanks(struct slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (!text.ptr[i] || strchr(" \t\n\v\f\r", text.ptr[i])) return true;
    return false;
}

void acl_file_write_user(const struct acl_user *user, struct reply *out)
{
    REPLY_RAW_LITERAL(out, "user ");
    reply_raw(out, user->name.ptr, user->name.len);
    REPLY_RAW_LITERAL(out, " ");
    acl_user_describe(user, out);
}

/* ---- reading ---- */

struct reading {
    struct acl *acl;
    const char *name;
    int line;
    bool all_channels;
    struct reply *why;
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
        reply_raw(reading->why, text, (size_t)len);
    if (len >= 0) free(text);
}

/* Everything that is wrong is told, but after a first one only what certainly stands for itself. */
static void apply(struct reading *reading, struct acl_user *user, const struct slice *rules, size_t count)
{
    bool told = false;
    size_t taken;
    for (size_t i = 0; i < count; i += taken) {
        struct reply joined;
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
        else if (result == ACL_RULE_UNKNOWN)
            complain(reading, "%s:%d: Error in applying operation '%.*s': %s. ", reading->name, reading->line,
                     (int)rule.len, rule.ptr, acl_rule_text(result));
        else if (result != ACL_RULE_OK && !told)
            complain(reading, "%s:%d: %s. ", reading->name, reading->line, acl_rule_text(result));
        told |= result != ACL_RULE_OK && result != ACL_RULE_UNKNOWN;
        reply_free(&joined);
    }
}

static void read_line(struct reading *reading, struct slice line)
{
    struct config_words words;
    if (!config_words_split_spaces(line, &words)) {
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
        struct acl_user *user = acl_user_create(words.items[1], reading->all_channels);
        if (user) {
            apply(reading, user, words.items + 2, words.count - 2);
            acl_add(reading->acl, user);
        } else {
            reading->why->failed = true;
        }
    }
    config_words_free(&words);
}

static uint32_t count_lines(struct slice text)
{
    uint32_t count = 1;
    for (size_t i = 0; i < text.len; i++) count += text.ptr[i] == '\n';
    return count;
}

static bool add_default(struct acl *acl, struct acl_user *otherwise)
{
    if (acl_default(acl)) return true;
    struct acl *fresh = otherwise ? NULL : acl_create(SLICE(""));
    if (fresh) otherwise = acl_default(fresh);
    if (otherwise) acl_add(acl, acl_user_retain(otherwise));
    acl_release(fresh);
    return otherwise != NULL;
}

struct acl *acl_file_read(struct slice text, const char *name, bool all_channels, struct acl_user *otherwise,
                          struct reply *why)
{
    struct reading reading = {.acl = acl_create_empty(count_lines(text) + 1),
                              .name = name,
                              .all_channels = all_channels,
                              .why = why};
    if (!reading.acl) return NULL;
    const char *end = text.ptr + text.len;
    for (const char *at = text.ptr; at < end && !why->failed;) {
        const char *newline = memchr(at, '\n', (size_t)(end - at)), *stop = newline ? newline : end;
        struct slice line = config_trim((struct slice){at, (size_t)(stop - at)});
        reading.line++;
        at = newline ? newline + 1 : end;
        if (line.len) read_line(&reading, line);
    }
    if (!reply_len(why) && !why->failed && add_default(reading.acl, otherwise)) return reading.acl;
    if (reply_len(why))
        REPLY_RAW_LITERAL(why,
                          "WARNING: ACL errors detected, no change to the previously active ACL rules was "
                          "performed");
    acl_release(reading.acl);
    return NULL;
}
