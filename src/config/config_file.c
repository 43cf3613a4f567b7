/* Reading the configuration: files with their includes, standard input, variables, the command line's
 * options, in this order; the last word on a directive counts.
 *
 * A line is `name word...`; '#' begins a comment only at the start of a line. `include` reads its file at
 * once, in place; a pattern that matches nothing is no error, a missing file is. Relative paths of includes
 * begin at `dir` if that was set before. The first `save` of all drops the default save points, further ones
 * add to them. Bounds: CONFIG_DEPTH_MAX nested files, CONFIG_FILES_MAX files in all, the loader's own limit
 * on size. Any error ends the start with a message that names place, line and reason (in Redis's form). Pure.
 * Tests: test/unit/config/config_file_test.c, test/fuzz/config_fuzz.c.
 */
#include "config/config.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "config/config_encoding.h"
#include "config/config_environment.h"
#include "config/config_load.h"
#include "config/config_text.h"
#include "config/last_release.h"

#define CONFIG_DEPTH_MAX 16
#define CONFIG_FILES_MAX 256

#define REASON(...) snprintf(load->reason, CONFIG_ERROR_MAX, __VA_ARGS__)

static bool load_text(struct load *load, struct slice text, const char *place);

static void note(const struct load *load, const char *sentence)
{
    if (load->loader->note) load->loader->note(load->loader->context, sentence);
}

void config_load_warn(const struct load *load, const char *format, ...)
{
    char sentence[CONFIG_ERROR_MAX];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(sentence, sizeof sentence, format, arguments);
    va_end(arguments);
    if (load->loader->warn) load->loader->warn(load->loader->context, sentence);
}

static void note_idle(struct load *load, const struct config_row *row, bool is_default)
{
    struct config_text sentence;
    if (is_default) {
        load->idle_defaults++;
        return;
    }
    config_text_init(&sentence);
    config_text_format(&sentence, "%s has no effect here because %s", row->name, row->reason);
    note(load, sentence.ptr);
    config_text_free(&sentence);
}

static void note_new_word(struct load *load, const struct config_row *row, const struct slice *words,
                          size_t count)
{
    struct config *config = load->config;
    char *word = load->source == CONFIG_SOURCE_FILE ? config->new_word_in_file : config->new_word_elsewhere;
    if (!word[0]) last_release_lacks_words(row, words, count, word);
}

/* ---- include ---- */

/* A path relative to `dir`, as the file's author meant it. */
static void resolve(const struct load *load, struct slice path, struct config_text *out)
{
    config_text_init(out);
    if (path.ptr[0] != '/' && load->config->dir.len) config_text_format(out, "%s/", load->config->dir.ptr);
    config_text_append(out, path);
}

/* Fails with `fatal` filled in. */
static bool load_file(struct load *load, const char *path)
{
    size_t len;
    const char *why = "unknown error";
    if (++load->files > CONFIG_FILES_MAX || load->depth == CONFIG_DEPTH_MAX) {
        snprintf(load->fatal, CONFIG_FATAL_MAX,
                 "Fatal error, can't open config file '%.512s': more than %d included files, or includes "
                 "nested more than %d deep",
                 path, CONFIG_FILES_MAX, CONFIG_DEPTH_MAX);
        return false;
    }
    char *bytes = load->loader->load ? load->loader->load(load->loader->context, path, &len, &why) : NULL;
    if (!bytes) {
        snprintf(load->fatal, CONFIG_FATAL_MAX, "Fatal error, can't open config file '%.512s': %s", path,
                 why);
        return false;
    }
    struct config_text place;
    config_text_init(&place);
    config_text_format(&place, "'%s'", path);
    if (load->source == CONFIG_SOURCE_INCLUDE)
        config_text_format(&load->config->included_files, "%s\n", path);
    load->depth++;
    bool loaded = load_text(load, (struct slice){bytes, len}, place.ptr);
    load->depth--;
    config_text_free(&place);
    free(bytes);
    return loaded;
}

static bool load_include(struct load *load, struct slice pattern)
{
    struct config_text path;
    resolve(load, pattern, &path);
    bool loaded = true;
    enum config_source source = load->source;
    load->source = CONFIG_SOURCE_INCLUDE;
    if (strpbrk(path.ptr, "*?[")) {
        char **names = NULL;
        size_t count = 0;
        if (!load->loader->glob || !load->loader->glob(load->loader->context, path.ptr, &names, &count))
            count = 0;
        for (size_t i = 0; i < count; i++) {
            if (loaded) loaded = load_file(load, names[i]);
            free(names[i]);
        }
        free(names);
    } else {
        loaded = load_file(load, path.ptr);
    }
    load->source = source;
    config_text_free(&path);
    return loaded;
}

/* ---- other lines that only files have ---- */

static bool rename_add(struct load *load, struct slice from, struct slice to)
{
    struct config *config = load->config;
    if (config_name_equal(from, to)) return true;
    const char *why = load->loader->rename ? load->loader->rename(load->loader->context, from, to) : NULL;
    if (why) {
        REASON("%s", why);
        return false;
    }
    if (!config->rename_references) {
        config->rename_references = config_alloc(sizeof *config->rename_references);
        *config->rename_references = 1;
    }
    CHECK(*config->rename_references == 1);
    config->renames = realloc(config->renames, (config->rename_count + 1) * sizeof(config->renames[0]));
    CHECK(config->renames != NULL);
    struct config_rename *rename = &config->renames[config->rename_count++];
    config_text_init(&rename->from);
    config_text_init(&rename->to);
    config_text_append(&rename->from, from);
    config_text_append(&rename->to, to);
    return true;
}

static bool apply_file_row(struct load *load, const struct config_row *row, const struct config_words *words)
{
    size_t count = words->count - 1;
    if (count < (size_t)row->words_min || (row->words_max >= 0 && count > (size_t)row->words_max)) {
        REASON("Bad directive or wrong number of arguments");
        return false;
    }
    note_new_word(load, row, words->items + 1, count);
    if (!strcmp(row->name, "include")) return load_include(load, words->items[1]);
    if (!strcmp(row->name, "rename-command")) return rename_add(load, words->items[1], words->items[2]);
    if (!strcmp(row->name, "user")) return config_users_declare(load, words->items + 1, count);
    if (!strcmp(row->name, "loadmodule")) return config_module_load(load, words->items + 1, count);
    if (row->state == CONFIG_IDLE) {
        note_idle(load, row, false);
        return true;
    }
    CHECK(row->state == CONFIG_PENDING);
    REASON("%s", row->reason);
    return false;
}

/* ---- directives with a value ---- */

/* The points of an earlier line stay in front of this one's. A variable's replace, and are replaced. */
static bool set_save(struct load *load, const struct config_row *row, const struct slice *words, size_t count)
{
    struct config *config = load->config;
    struct config_save_point before[CONFIG_SAVE_POINTS_MAX];
    bool adds = load->save_seen && config->from_environment[row - config_rows] == load->in_environment;
    int before_count = adds ? config->save_count : 0;
    memcpy(before, config->save, sizeof(before));
    if (!config_row_set(config, row, words, count, load->reason)) return false;
    load->save_seen = true;
    if (config->save_count == 0) return true; /* "" drops all */
    if (before_count + config->save_count > CONFIG_SAVE_POINTS_MAX) {
        REASON("Invalid save parameters");
        return false;
    }
    memmove(config->save + before_count, config->save, (size_t)config->save_count * sizeof(before[0]));
    memcpy(config->save, before, (size_t)before_count * sizeof(before[0]));
    config->save_count += before_count;
    return true;
}

static bool set_words(struct load *load, const struct config_row *row, const struct slice *words,
                      size_t count)
{
    note_new_word(load, row, words, count);
    if (row->special == CONFIG_SPECIAL_SAVE) return set_save(load, row, words, count);
    if (!config_row_set(load->config, row, words, count, load->reason)) return false;
    if (strcmp(row->name, "locale-collate") || !load->loader->locale) return true;
    struct config_text name;
    config_text_init(&name);
    config_text_append(&name, words[0]);
    bool is_known = load->loader->locale(load->loader->context, name.ptr);
    config_text_free(&name);
    if (!is_known) REASON("Invalid locale name");
    return is_known;
}

static bool set_list(struct load *load, const struct config_row *row, const struct slice *words, size_t count)
{
    struct config_text list;
    config_text_init(&list);
    bool has_comment = false;
    for (size_t i = 0; i < count; i++) {
        has_comment |= words[i].len && words[i].ptr[0] == '#';
        if (i) config_text_append(&list, row->flags & CONFIG_FLAG_PATHS ? SLICE("\n") : SLICE(" "));
        config_text_append(&list, words[i]);
    }
    struct slice value = config_text_slice(&list);
    if (has_comment) REASON("wrong number of arguments");
    bool set = !has_comment && set_words(load, row, &value, 1);
    config_text_free(&list);
    return set;
}

static enum config_author find_author(const struct load *load)
{
    if (load->is_noted) return CONFIG_BY_REWRITE;
    return load->source == CONFIG_SOURCE_FILE ? CONFIG_BY_FILE : CONFIG_BY_OPERATOR;
}

static bool apply_value_row(struct load *load, const struct config_row *row, const struct config_words *words)
{
    bool set;
    if ((row->flags & CONFIG_FLAG_MULTI) && words->count == 2 && words->items[1].len) {
        /* A list given as one word: "arg1 arg2 arg3". */
        struct config_words inner;
        if (!config_words_split(words->items[1], &inner)) {
            REASON("Unbalanced quotes in configuration line");
            return false;
        }
        set = set_words(load, row, inner.items, inner.count);
        config_words_free(&inner);
    } else if ((row->flags & (CONFIG_FLAG_LIST | CONFIG_FLAG_PATHS)) && words->count > 2) {
        set = set_list(load, row, words->items + 1, words->count - 1);
    } else {
        set = set_words(load, row, words->items + 1, words->count - 1);
    }
    load->config->from_environment[row - config_rows] = load->in_environment;
    load->config->from_include[row - config_rows] =
        load->source == CONFIG_SOURCE_INCLUDE && row->flags & CONFIG_FLAG_SENSITIVE;
    load->config->authors[row - config_rows] = (uint8_t)find_author(load);
    load->is_given[row - config_rows] = true;
    if (set && row->state == CONFIG_IDLE) note_idle(load, row, config_row_is_default(load->config, row));
    return set;
}

/* The NAME of a word "--NAME", "--NAME=..." or "--NAME ..."; empty if the word is not an option. */
static struct slice option_name(struct slice word)
{
    if (word.len < 2 || memcmp(word.ptr, "--", 2) != 0) return SLICE("");
    struct slice name = {word.ptr + 2, 0};
    while (name.len + 2 < word.len && !strchr("= \"", name.ptr[name.len])) name.len++;
    return name;
}

/* `--pidfile $EMPTY --requirepass=x` names a PID file and sets no password, as in Redis. */
static void warn_of_option_as_value(const struct load *load, const struct config_row *row, struct slice value)
{
    struct slice name = option_name(value);
    if (!config_row_find(name) && !slice_equal(name, SLICE("durable"))) return;
    if ((row->flags & CONFIG_FLAG_SENSITIVE) && name.len + 2 == value.len)
        name = SLICE("..."); /* the whole secret */
    config_load_warn(load,
                     "--%.*s was taken as the value of --%s, and has no effect as an option. Check whether "
                     "the value of --%s is missing, for example because a shell variable is empty",
                     (int)name.len, name.ptr, row->name, row->name);
}

static bool apply_line(struct load *load, struct slice line)
{
    struct config_words words;
    if (memchr(line.ptr, 0, line.len)) {
        REASON("NUL byte in configuration line");
        return false;
    }
    if (!config_words_split(line, &words)) {
        REASON("Unbalanced quotes in configuration line");
        return false;
    }
    bool applied = true;
    const struct config_row *row = words.count ? config_row_find_in_file(words.items[0]) : NULL;
    if (row) {
        if (load->source == CONFIG_SOURCE_COMMAND_LINE && words.count > 1)
            warn_of_option_as_value(load, row, words.items[1]);
        applied = row->kind == CONFIG_KIND_FILE ? apply_file_row(load, row, &words)
                                                : apply_value_row(load, row, &words);
    } else if (words.count > 1 && config_module_owns(words.items[0])) {
        config_load_warn(load, "%.*s has no effect here because it configures a module",
                         (int)words.items[0].len, words.items[0].ptr);
    } else if (words.count) {
        bool of_module = memchr(words.items[0].ptr, '.', words.items[0].len) != NULL;
        REASON("%s", of_module ? "This is a module directive, and weft loads no modules"
                               : "Bad directive or wrong number of arguments");
        applied = false;
    }
    if (!applied) config_hint_line(load, line, &words);
    config_words_free(&words);
    return applied;
}

/* ---- texts ---- */

static void fail_at(struct load *load, int line_number, const char *place, struct slice line)
{
    if (load->fatal[0]) return; /* an included file has told it already */
    struct config_text shown;   /* a line may hold a terminal's control bytes; a path, too */
    config_text_init(&shown);
    for (size_t i = 0; i < line.len && i < 512; i++) {
        char c = line.ptr[i];
        config_text_append(&shown, c >= 0 && c < ' ' && c != '\t' ? SLICE("?") : (struct slice){&c, 1});
        struct slice name = option_name((struct slice){line.ptr + i + 1, line.len - i - 1});
        if (c != '"' || !config_row_find(name) || !config_is_sensitive(name)) continue;
        /* An option that was taken as a value: its secret follows. */
        config_text_format(&shown, "--%.*s ...", (int)name.len, name.ptr);
        break;
    }
    snprintf(load->fatal, CONFIG_FATAL_MAX,
             "\n*** FATAL CONFIG FILE ERROR (weft) ***\n"
             "Reading the configuration file, at line %d of %.512s\n>>> '%s'\n%s",
             line_number, place, shown.ptr, load->reason);
    config_text_free(&shown);
}

static bool load_text(struct load *load, struct slice text, const char *place)
{
    struct config_text decoded;
    config_text_init(&decoded);
    const char *why = config_decode(text, &decoded);
    if (why)
        snprintf(load->fatal, CONFIG_FATAL_MAX, "Fatal error, can't read the configuration in %.512s: %s",
                 place, why);
    bool loaded = !why;
    struct config_lines lines = config_lines_of(config_text_slice(&decoded));
    struct slice noted = SLICE("");
    for (struct slice line; loaded && config_lines_next(&lines, &line);) {
        if (config_read_note(line, &noted) || line.len == 0 || line.ptr[0] == '#') continue;
        load->is_noted = slice_equal(line, noted);
        loaded = apply_line(load, line);
        load->is_noted = false;
        if (!loaded) fail_at(load, lines.number, place, line);
    }
    config_text_free(&decoded);
    return loaded;
}

/* ---- variables ---- */

/* `user` and `rename-command` may be given many times: a line of the value for each. */
static bool apply_lines(struct load *load, const struct config_row *row, struct slice value)
{
    bool applied = true;
    struct config_lines lines = config_lines_of(value);
    for (struct slice words; applied && config_lines_next(&lines, &words);) {
        struct config_text line;
        config_text_init(&line);
        config_text_format(&line, "%s ", row->name);
        config_text_append(&line, words);
        applied = !words.len || apply_line(load, config_text_slice(&line));
        config_text_free(&line);
    }
    return applied;
}

/* Nothing in it is a quote or an escape, unless the directive takes several words. */
bool config_load_apply(struct load *load, const struct config_row *row, struct slice value)
{
    struct slice items[] = {config_slice(row->name), value};
    struct config_words words = {.items = items, .count = ARRAY_LEN(items)};
    if (row->special == CONFIG_SPECIAL_SAVE) load->save_seen = false; /* of WEFT_INCLUDE */
    if (row->kind != CONFIG_KIND_FILE) return apply_value_row(load, row, &words);
    return row->words_max == 1 ? apply_file_row(load, row, &words) : apply_lines(load, row, value);
}

bool config_load_set(struct load *load, const char *directive, struct slice value)
{
    bool was_in_environment = load->in_environment;
    load->in_environment = true;
    bool applied = config_load_apply(load, config_row_find(config_slice(directive)), value);
    load->in_environment = was_in_environment;
    return applied;
}

bool config_load_fail_variable(struct load *load, struct slice name)
{
    if (!load->fatal[0])
        snprintf(load->fatal, CONFIG_FATAL_MAX,
                 "\n*** FATAL CONFIG ERROR (weft) ***\nReading the variable %.*s\n%s", (int)name.len,
                 name.ptr, load->reason);
    return false;
}

static bool apply_secret_file(struct load *load, const struct config_row *row, struct slice named)
{
    struct config_text path, text;
    size_t len = 0;
    const char *why = "unknown error";
    config_text_init(&path);
    config_text_init(&text);
    config_text_append(&path, named);
    char *bytes = load->loader->load(load->loader->context, path.ptr, &len, &why);
    if (bytes) why = config_decode((struct slice){bytes, len}, &text);
    struct slice secret = config_trim_line_ends(config_text_slice(&text));
    if (!why && !secret.len) why = "it is empty";
    /* The path is not told: it may be the secret itself, by mistake. */
    if (why) REASON("Cannot read the file named by this variable: %s", why);
    bool applied = !why && config_load_apply(load, row, secret);
    free(bytes);
    config_text_free(&text);
    config_text_free(&path);
    return applied;
}

/* An environment file with CRLF leaves a CR after each value, and `echo` an LF. A string keeps an LF. A
 * secret keeps both, because clients, peers and stored password hashes may have them: they are ignored where
 * it is used. */
static bool apply_variable(struct load *load, const struct config_variable *variable)
{
    const struct config_row *row = variable->row;
    struct slice value = config_slice(variable->value);
    if (variable->names_file) return apply_secret_file(load, row, config_trim_line_ends(value));
    if (row->flags & CONFIG_FLAG_SENSITIVE) return config_load_apply(load, row, value);
    if (row->kind != CONFIG_KIND_STRING || value.ptr[value.len - 1] != '\n')
        return config_load_apply(load, row, config_trim_line_ends(value));
    config_load_warn(
        load, "%.*s ends with a line break, which counts as part of it. If that is a mistake, remove it",
        (int)variable->name.len, variable->name.ptr);
    return config_load_apply(load, row, value);
}

/* Is it the only one for its directive? Their order means nothing, so none could win. */
static bool is_alone(struct load *load, char *const *environment, const struct config_variable *variable)
{
    struct config_variable other;
    for (char *const *at = environment; *at; at++) {
        if (*at == variable->name.ptr || !config_variable_read(environment, *at, &other)) continue;
        if (other.row != variable->row) continue;
        REASON("%.*s also sets %s. Remove one of the two variables", (int)other.name.len, other.name.ptr,
               other.row->name);
        return false;
    }
    return true;
}

/* WEFT_INCLUDE, or all others; appends their names. An error does not show the value. */
static bool load_variables(struct load *load, char *const *environment, bool includes,
                           struct config_text *names)
{
    struct config_variable v;
    for (char *const *at = environment; *at; at++) {
        if (!config_variable_read(environment, *at, &v) || includes != !strcmp(v.row->name, "include"))
            continue;
        config_text_format(names, "%s%.*s", names->len ? ", " : "Variables: ", (int)v.name.len, v.name.ptr);
        if (is_alone(load, environment, &v) && apply_variable(load, &v)) continue;
        if (v.row->kind != CONFIG_KIND_FILE) config_hint_value(load); /* lines have had their hint */
        return config_load_fail_variable(load, v.name);
    }
    return true;
}

static bool load_environment(struct load *load, char *const *environment)
{
    struct config_text sentence;
    config_text_init(&sentence);
    for (char *const *at = environment; *at; at++) {
        config_variable_doubt(environment, *at, &sentence);
        if (sentence.len) config_load_warn(load, "%s", sentence.ptr);
        config_text_free(&sentence);
    }
    load->in_environment = true;
    bool loaded = load_variables(load, environment, true, &sentence) && config_redis_rust_read(load) &&
                  load_variables(load, environment, false, &sentence);
    load->in_environment = false;
    if (loaded && sentence.len) note(load, sentence.ptr);
    config_text_free(&sentence);
    return loaded;
}

static void limit_databases(struct load *load)
{
    struct config *config = load->config;
    char text[16];
    if (config->databases <= CONFIG_DATABASES_MAX) return;
    config_load_warn(load,
                     "databases is %lld, but weft supports at most %d: only databases 0 to %d can be used",
                     (long long)config->databases, CONFIG_DATABASES_MAX, CONFIG_DATABASES_MAX - 1);
    snprintf(text, sizeof text, "%d", CONFIG_DATABASES_MAX);
    config_derive(config, "databases", config_slice(text));
    config->databases_reduced = true;
}

static bool load_sources(struct load *load, const struct config_arguments *arguments, struct slice stdin_text)
{
    load->source = CONFIG_SOURCE_FILE;
    if (arguments->file) {
        config_text_set(&load->config->file, config_slice(arguments->file));
        if (!load_file(load, arguments->file)) return false;
    }
    load->source = CONFIG_SOURCE_STDIN;
    if (arguments->from_stdin && !load_text(load, stdin_text, "standard input")) return false;
    load->source = CONFIG_SOURCE_VARIABLE;
    if (arguments->environment && !load_environment(load, arguments->environment)) return false;
    load->source = CONFIG_SOURCE_COMMAND_LINE;
    return load_text(load, config_text_slice(&arguments->options), "the command line");
}

bool config_load(struct config *config, const struct config_arguments *arguments, struct slice stdin_text,
                 const struct config_loader *loader, char fatal[CONFIG_FATAL_MAX])
{
    struct load load = {
        .config = config, .loader = loader, .environment = arguments->environment, .fatal = fatal};
    fatal[0] = 0;
    if (config_in_container(arguments->environment)) { /* its loopback address is of use to nobody */
        config_text_set(&config->http_bind, SLICE("* -::*"));
        config->from_environment[config_row_find(SLICE("http-bind")) - config_rows] = true;
    }
    bool loaded = load_sources(&load, arguments, stdin_text) && config_redis_rust_finish(&load) &&
                  config_topology_apply(&load) && config_users_resolve(&load);
    config_users_free(&load);
    if (!loaded) return false;
    limit_databases(&load);
    config_audit(&load);
    if (load.idle_defaults) {
        char sentence[128];
        snprintf(sentence, sizeof(sentence), "%zu %s no effect here", load.idle_defaults,
                 load.idle_defaults == 1 ? "directive given with its default value has"
                                         : "directives given with their default values have");
        note(&load, sentence);
    }
    return true;
}
