/* See last_release.h. Both lists have a space before and after each item:
 *
 *     rules        a keyword ("on", "db="), or what may follow a + or -: "+get", "+config|get", "+@read", and
 *                  "+ft." for all commands with that prefix
 *     directives   "name=" and then "min..max", the words of an enum with commas between them, or nothing */
#include "config/last_release.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "config/config_encoding.h"
#include "config/config_table.h"
#include "config/config_text.h"
#include "config/last_release.def"

const char last_release_version[] = LAST_RELEASE;

/* Returns what follows `before`, `name` and `after` in the list, or NULL. */
static const char *find(const char *list, const char *before, struct slice name, const char *after)
{
    char item[NEW_WORD_MAX];
    if (name.len >= sizeof item) return nullptr;
    const int len = snprintf(item, sizeof item, "%s%.*s%s", before, (int)name.len, name.ptr, after);
    for (char *at = item; *at; at++) *at = (char)tolower((unsigned char)*at);
    const char *found = len < (int)sizeof item ? strstr(list, item) : nullptr;
    return found ? found + len : nullptr;
}

/* Removes the text up to the first separator from `rest`, and returns it. */
static struct slice take_until(struct slice *rest, char separator)
{
    const char *end = rest->len ? memchr(rest->ptr, separator, rest->len) : nullptr;
    const struct slice taken = {rest->ptr, end ? (size_t)(end - rest->ptr) : rest->len};
    *rest = end ? (struct slice){end + 1, rest->len - taken.len - 1} : SLICE("");
    return taken;
}

/* ---- ACL rules ---- */

static bool knows_command(struct slice name)
{
    if (find(LAST_RELEASE_RULES, " +", name, " ")) return true;
    struct slice rest = name;
    const struct slice module = take_until(&rest, '.');
    if (rest.len && find(LAST_RELEASE_RULES, " +", module, ". ")) return true;
    /* In "+select|0", the second part is an argument, because SELECT has no subcommands. */
    rest = name;
    const struct slice command = take_until(&rest, '|');
    return find(LAST_RELEASE_RULES, " +", command, " ") && !find(LAST_RELEASE_RULES, " +", command, "|");
}

static bool knows_rule(struct slice rule)
{
    if (!rule.len || strchr("~%&#", rule.ptr[0])) return true; /* a pattern, or a password's hash */
    if (strchr("+-", rule.ptr[0])) return knows_command((struct slice){rule.ptr + 1, rule.len - 1});
    struct slice value = rule;
    const struct slice keyword = take_until(&value, '=');
    return find(LAST_RELEASE_RULES, " ", keyword, keyword.len < rule.len ? "= " : " ");
}

bool last_release_lacks_rule(struct slice rules, char word[NEW_WORD_MAX])
{
    while (rules.len) {
        struct slice rule = take_until(&rules, ' ');
        /* A selector is in parentheses, and some of its rules are quoted. */
        while (rule.len && strchr("(\"", rule.ptr[0])) rule = (struct slice){rule.ptr + 1, rule.len - 1};
        while (rule.len && strchr(")\"", rule.ptr[rule.len - 1])) rule.len--;
        if (knows_rule(rule)) continue;
        snprintf(word, NEW_WORD_MAX, "%.*s", (int)(rule.len < NEW_WORD_MAX ? rule.len : NEW_WORD_MAX),
                 rule.ptr);
        return true;
    }
    return false;
}

/* ---- directives ---- */

/* A bound may need all 64 bits, signed or not. */
static __int128 read_number(struct slice text)
{
    char digits[32];
    snprintf(digits, sizeof digits, "%.*s", (int)(text.len < sizeof digits ? text.len : 0), text.ptr);
    return digits[0] == '-' ? (__int128)strtoll(digits, nullptr, 10)
                            : (__int128)strtoull(digits, nullptr, 10);
}

static bool is_among(struct slice word, struct slice words)
{
    while (words.len)
        if (slice_equal(word, take_until(&words, ','))) return true;
    return false;
}

static bool knows_value(struct slice allowed, struct slice value)
{
    if (!allowed.len) return true;
    const char *dots = memmem(allowed.ptr, allowed.len, "..", 2);
    if (dots) {
        const size_t min_len = (size_t)(dots - allowed.ptr);
        return read_number(value) >= read_number((struct slice){allowed.ptr, min_len}) &&
               read_number(value) <= read_number((struct slice){dots + 2, allowed.len - min_len - 2});
    }
    while (value.len)
        if (!is_among(take_until(&value, ' '), allowed)) return false;
    return true;
}

bool last_release_lacks_directive(struct slice name, struct slice value, char word[NEW_WORD_MAX])
{
    const struct config_row *row = config_row_find(name);
    CHECK(row != nullptr);
    const char *allowed = find(LAST_RELEASE_DIRECTIVES, " ", config_slice(row->name), "=");
    if (allowed && knows_value((struct slice){allowed, strcspn(allowed, " ")}, value)) return false;
    if (allowed) /* a number or an enum, so no secret */
        snprintf(word, NEW_WORD_MAX, "%s %.*s", row->name, (int)value.len, value.ptr);
    else
        snprintf(word, NEW_WORD_MAX, "%s", row->name);
    return true;
}

/* ---- text ---- */

bool last_release_lacks_user(const struct slice *words, size_t count, char word[NEW_WORD_MAX])
{
    char rule[NEW_WORD_MAX];
    for (size_t i = 1; i < count; i++) {
        /* A password may contain spaces, and no part of it may be shown. */
        if (!words[i].len || strchr("><!", words[i].ptr[0]) || !last_release_lacks_rule(words[i], rule))
            continue;
        snprintf(word, NEW_WORD_MAX, "user %.*s %.56s", (int)(words[0].len < 32 ? words[0].len : 32),
                 words[0].ptr, rule);
        return true;
    }
    return false;
}

bool last_release_lacks_words(const struct config_row *row, const struct slice *words, size_t count,
                              char word[NEW_WORD_MAX])
{
    if (strcmp(row->name, "user") == 0) return last_release_lacks_user(words, count, word);
    struct config parsed = {0}; /* numbers and enums own no memory */
    struct config_text value;
    char reason[CONFIG_ERROR_MAX];
    config_text_init_fallible(&value);
    if (row->kind == CONFIG_KIND_INT || row->kind == CONFIG_KIND_MEMORY || row->kind == CONFIG_KIND_ENUM) {
        if (!config_row_set(&parsed, row, words, count, reason)) return false;
        config_row_get(&parsed, row, &value);
    }
    const bool lacks = last_release_lacks_directive(config_slice(row->name), config_text_slice(&value), word);
    config_text_free(&value);
    return lacks;
}

bool last_release_lacks_config(struct slice text, char word[NEW_WORD_MAX])
{
    bool lacks = false;
    struct config_lines lines = config_lines_of(text);
    for (struct slice line; !lacks && config_lines_next(&lines, &line);) {
        struct config_words words;
        if (!line.len || line.ptr[0] == '#' || !config_words_split(line, &words)) continue;
        const struct config_row *row = words.count ? config_row_find(words.items[0]) : nullptr;
        lacks = row && last_release_lacks_words(row, words.items + 1, words.count - 1, word);
        config_words_free(&words);
    }
    return lacks;
}
