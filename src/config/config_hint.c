/* The likely cause of a line that was refused. It follows the error, which stays as Redis words it. A hint
 * never repeats a value, because that may be a secret. Tests: test/unit/config/config_file_test.c. */
#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>

#include "config/config_encoding.h"
#include "config/config_load.h"
#include "config/config_table.h"
#include "config/config_text.h"

/* Returns true. */
__attribute__((format(printf, 2, 3))) static bool hint(struct load *load, const char *format, ...)
{
    size_t len = strlen(load->reason);
    if (len + 1 == CONFIG_ERROR_MAX) return true;
    load->reason[len++] = '\n';
    va_list args;
    va_start(args, format);
    vsnprintf(load->reason + len, CONFIG_ERROR_MAX - len, format, args);
    va_end(args);
    return true;
}

static bool has_one_dash(struct slice word)
{
    return word.len > 1 && word.ptr[0] == '-' && isalpha((unsigned char)word.ptr[1]);
}

static bool has_two_dashes(struct slice word)
{
    return word.len > 2 && word.ptr[0] == '-' && word.ptr[1] == '-';
}

static bool names_a_file(struct slice word)
{
    return word.len > 5 && memcmp(word.ptr + word.len - 5, ".conf", 5) == 0;
}

/* Mistakes that only a command line can have. `row` is NULL for an unknown name. */
static bool hint_at_arguments(struct load *load, const struct config_row *row,
                              const struct config_words *words)
{
    bool is_bool = row && row->kind == CONFIG_KIND_BOOL;
    if (row && (words->count == 1 || has_two_dashes(words->items[1])))
        return hint(load, "--%s needs a value%s.", row->name, is_bool ? ": yes or no" : "");
    for (size_t i = 0; i < words->count; i++)
        if (has_one_dash(words->items[i]))
            return hint(load, "Options have two dashes and a full name, as in --port 7000. See --help.");
    bool takes_file = row && (row->kind == CONFIG_KIND_STRING || row->kind == CONFIG_KIND_FILE);
    for (size_t i = takes_file ? 2 : 1; i < words->count; i++)
        if (names_a_file(words->items[i]))
            return hint(load, "The configuration file must be the first argument, before all options.");
    if (row && words->count > 2 && strcmp(load->reason, "wrong number of arguments") == 0)
        return hint(load,
                    "--%s takes one value. Quote a value with spaces; a configuration file comes first.",
                    row->name);
    return false;
}

static bool has_comment(struct slice name, const struct config_words *words)
{
    for (size_t i = 2; i < words->count; i++)
        if (words->items[i].len && words->items[i].ptr[0] == '#' &&
            (words->items[i].len == 1 || !config_name_equal(name, SLICE("user"))))
            return true;
    return false;
}

void config_hint_value(struct load *load)
{
    if (strstr(load->reason, "must be a memory"))
        hint(load, "A size is a whole number with an optional unit (kb, mb, gb), such as 1536mb.");
}

void config_hint_line(struct load *load, struct slice line, const struct config_words *words)
{
    const char *dashes = load->source == CONFIG_SOURCE_COMMAND_LINE ? "--" : "";
    const struct config_row *row = config_row_find(words->items[0]);
    struct slice name = words->items[0];
    const char *equals = memchr(name.ptr, '=', name.len);
    if (equals) name.len = (size_t)(equals - name.ptr);
    const char *meant = row ? NULL : config_closest_name(name);
    const char *invisible = config_invisible_character(line);
    if (!invisible && *dashes && !load->depth && hint_at_arguments(load, row, words)) return;
    if (invisible)
        hint(load, "The line contains %s.", invisible);
    else if (config_name_equal(name, SLICE("durable")))
        hint(load, "--durable is a command-line option that takes no value. Use %sappendonly yes or no.",
             dashes);
    else if (!*dashes && (equals || (words->count > 1 && slice_equal(words->items[1], SLICE("=")))))
        hint(load, "Put a space between the name and the value, not '='.");
    else if (meant)
        hint(load, "Did you mean %s%s?", dashes, meant);
    else if (!*dashes && has_comment(name, words))
        hint(load, "A comment must be on a line of its own.");
    else
        config_hint_value(load);
}
