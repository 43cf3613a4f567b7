/* The `user` lines of a configuration.
 *
 * Each is checked where it stands, so that an error names its line, and compiled at the end, because
 * acl-pubsub-default may follow it. One user may be declared once in each source (enum config_source): CONFIG
 * REWRITE has to be able to store a user of an included file or of the command line in the main file.
 * Tests: test/blackbox/config/config_files_test.py. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "config/config_load.h"
#include "config/config_text.h"

struct config_declaration {
    struct config_words words; /* the name, then the rules */
    enum config_source source;
};

static const char *const source_names[] = {
    [CONFIG_SOURCE_INCLUDE] = "an included file",      [CONFIG_SOURCE_FILE] = "the configuration file",
    [CONFIG_SOURCE_STDIN] = "standard input",          [CONFIG_SOURCE_VARIABLE] = "a variable",
    [CONFIG_SOURCE_COMMAND_LINE] = "the command line",
};

static bool refuse(struct load *load, struct slice name, const char *why)
{
    snprintf(load->reason, CONFIG_ERROR_MAX, "Error in user declaration '%.*s': %s", (int)name.len, name.ptr,
             why);
    return false;
}

static bool compile(struct load *load, const struct slice *words, size_t count, struct config_text *lines)
{
    const char *why = load->loader->user(load->loader->context, words, count, lines);
    return !why || refuse(load, words[0], why);
}

bool config_users_declare(struct load *load, const struct slice *words, size_t count)
{
    struct config_text text;
    if (!load->loader->user) return true;
    config_text_init(&text);
    bool is_valid = compile(load, words, count, &text);
    config_text_free(&text);
    if (!is_valid) return false;
    size_t index = load->declaration_count++;
    if ((index & (index - 1)) == 0) { /* full at powers of two */
        void *grown = realloc(load->declarations, (index ? 2 * index : 1) * sizeof *load->declarations);
        CHECK(grown != NULL);
        load->declarations = grown;
    }
    for (size_t i = 0; i < count; i++) {
        config_text_append_quoted(&text, words[i]);
        config_text_append(&text, SLICE(" "));
    }
    CHECK(config_words_split(config_text_slice(&text), &load->declarations[index].words));
    load->declarations[index].source = load->in_environment ? CONFIG_SOURCE_VARIABLE : load->source;
    config_text_free(&text);
    return true;
}

static int by_name_and_source(const void *first, const void *second)
{
    const struct config_declaration *a = first;
    const struct config_declaration *b = second;
    int order = slice_compare(a->words.items[0], b->words.items[0]);
    return order ? order : (int)a->source - (int)b->source;
}

/* `later`: the next declaration of the same user, or NULL. */
static bool resolve(struct load *load, const struct config_declaration *declaration,
                    const struct config_declaration *later)
{
    struct config *config = load->config;
    const struct config_words *words = &declaration->words;
    struct slice name = words->items[0];
    if (later && later->source == declaration->source)
        return refuse(load, name, "Duplicate user found. A user can only be defined once in config files");
    if (declaration->source == CONFIG_SOURCE_INCLUDE &&
        !compile(load, words->items, words->count, &config->included_users))
        return false;
    if (later) {
        config_load_warn(load, "The user '%.*s' is declared twice: the rules in %s replace those in %s",
                         (int)name.len, name.ptr, source_names[later->source],
                         source_names[declaration->source]);
        return true;
    }
    if (declaration->source == CONFIG_SOURCE_VARIABLE)
        config_text_format(&config->environment_users, "%.*s\n", (int)name.len, name.ptr);
    if (declaration->source > CONFIG_SOURCE_FILE)
        config_text_format(&config->overriding_users, "%.*s\n", (int)name.len, name.ptr);
    return compile(load, words->items, words->count, &config->users);
}

bool config_users_resolve(struct load *load)
{
    struct config_declaration *all = load->declarations;
    size_t count = load->declaration_count;
    if (count) qsort(all, count, sizeof *all, by_name_and_source);
    for (size_t i = 0; i < count; i++) {
        bool is_repeated = i + 1 < count && slice_equal(all[i].words.items[0], all[i + 1].words.items[0]);
        if (resolve(load, &all[i], is_repeated ? &all[i + 1] : NULL)) continue;
        snprintf(load->fatal, CONFIG_FATAL_MAX,
                 "\n*** FATAL CONFIG FILE ERROR (weft) ***\nReading the users in %s\n%s",
                 source_names[all[i].source], load->reason);
        return false;
    }
    return true;
}

void config_users_free(struct load *load)
{
    for (size_t i = 0; i < load->declaration_count; i++) config_words_free(&load->declarations[i].words);
    free(load->declarations);
}
