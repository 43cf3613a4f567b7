/* struct config as a whole: defaults, copies, CONFIG GET and CONFIG SET. See config.h for the contract.
 *
 * Invariants
 *  1. Every text of a struct config is initialised (ptr != NULL) from config_init() to config_free().
 *  2. config_set() works on a copy and puts it in place only if every pair was accepted.
 *  3. A value that config_get() shows is one that config_set() takes.
 *
 * Cost: a copy counts about 150 references; look-up by name is a linear pass over some 250 names. Control
 * plane. Tests: test/unit/config/config_set_test.c.
 */
#include "config/config.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/glob.h"
#include "base/mutant.h"
#include "config/config_table.h"
#include "config/config_text.h"

const struct config_row *config_row_find(struct slice name)
{
    for (size_t i = 0; i < config_row_count; i++) {
        const struct config_row *row = &config_rows[i];
        if (config_name_equal(name, config_slice(row->name))) return row;
        if (row->alias && config_name_equal(name, config_slice(row->alias))) return row;
        if (row->valkey && config_name_equal(name, config_slice(row->valkey))) return row;
    }
    return NULL;
}

/* A row that CONFIG GET and SET know. */
static const struct config_row *find_value(struct slice name)
{
    const struct config_row *row = config_row_find(name);
    return row && row->kind != CONFIG_KIND_FILE ? row : NULL;
}

/* ---- the struct ---- */

/* Calls visit() for every text that the struct owns by itself, that is all but those of the renames. */
static void each_text(struct config *config, void (*visit)(struct config_text *))
{
    for (int i = 0; i < CONFIG_BIND_MAX; i++) visit(&config->bind[i]);
    for (int i = 0; i < CONFIG_IDLE_TEXTS; i++) visit(&config->idle_text[i]);
    for (int i = 0; i < CONFIG_ASKED_MAX; i++) visit(&config->asked[i].value);
    visit(&config->file);
    visit(&config->users);
    visit(&config->included_users);
    visit(&config->included_files);
    visit(&config->environment_users);
    visit(&config->overriding_users);
    for (size_t i = 0; i < config_row_count; i++) {
        struct config_text *text = (struct config_text *)((char *)config + config_rows[i].offset);
        bool idle = text >= config->idle_text && text < config->idle_text + CONFIG_IDLE_TEXTS;
        if (config_rows[i].store == CONFIG_STORE_TEXT && !idle) visit(text);
    }
}

void config_init(struct config *config)
{
    memset(config, 0, sizeof(*config));
    each_text(config, config_text_init);
    for (size_t i = 0; i < config_row_count; i++) {
        const struct config_row *row = &config_rows[i];
        if (row->kind == CONFIG_KIND_FILE) continue;
        char reason[CONFIG_ERROR_MAX];
        struct config_words words = {0};
        if (row->flags & CONFIG_FLAG_MULTI)
            CHECK(config_words_split_spaces(config_slice(row->initial), &words));
        struct slice initial = config_slice(row->initial);
        bool set = words.count ? config_row_set(config, row, words.items, words.count, reason)
                               : config_row_set(config, row, &initial, 1, reason);
        CHECK(set);
        config_words_free(&words);
        DCHECK(config_row_is_default(config, row));
    }
}

void config_free(struct config *config)
{
    each_text(config, config_text_free);
    if (config->rename_references && atomic_fetch_sub(config->rename_references, 1) == 1) {
        for (size_t i = 0; i < config->rename_count; i++) {
            config_text_free(&config->renames[i].from);
            config_text_free(&config->renames[i].to);
        }
        free(config->renames);
        free((void *)config->rename_references);
    }
    config->renames = NULL;
    config->rename_references = NULL;
    config->rename_count = 0;
}

void config_copy(struct config *to, const struct config *from)
{
    *to = *from;
    each_text(to, config_text_retain);
    if (to->rename_references) atomic_fetch_add(to->rename_references, 1);
}

const char *config_database_error(const struct config *config, int64_t number)
{
    return config->databases_reduced && number >= CONFIG_DATABASES_MAX
               ? "ERR DB index is out of range: weft supports at most 256 databases (0 to 255)"
               : "ERR DB index is out of range";
}

enum config_author config_author_of(const struct config *config, const char *name)
{
    const struct config_row *row = find_value(config_slice(name));
    CHECK(row);
    return (enum config_author)config->authors[row - config_rows];
}

/* ---- what was asked for ---- */

/* The one of this row, or behind the last. */
static int asked_find(const struct config *config, const struct config_row *row)
{
    int i = 0;
    while (i < config->asked_count && config->asked[i].row != row - config_rows) i++;
    return i;
}

/* The value of now is what is asked for. */
static void asked_forget(struct config *config, const struct config_row *row)
{
    int i = asked_find(config, row);
    config->from_environment[row - config_rows] = config->from_include[row - config_rows] = false;
    if (i == config->asked_count) return;
    struct config_asked *last = &config->asked[--config->asked_count];
    config_text_share(&config->asked[i].value, &last->value);
    config->asked[i].row = last->row;
    config_text_free(&last->value);
}

void config_derive(struct config *config, const char *name, struct slice value)
{
    const struct config_row *row = find_value(config_slice(name));
    char reason[CONFIG_ERROR_MAX];
    CHECK(row);
    int i = asked_find(config, row);
    if (i == config->asked_count) {
        CHECK(i < CONFIG_ASKED_MAX);
        config->asked[i].row = (int)(row - config_rows);
        config_row_get(config, row, &config->asked[i].value);
        config->asked_count++;
    }
    bool set = config_row_set(config, row, &value, 1, reason);
    CHECK(set);
}

bool config_copy_asked(struct config *to, const struct config *from)
{
    char reason[CONFIG_ERROR_MAX];
    config_copy(to, from);
    for (int i = 0; i < to->asked_count; i++) {
        struct slice value = config_text_slice(&to->asked[i].value);
        if (!config_row_set(to, &config_rows[to->asked[i].row], &value, 1, reason)) return false;
    }
    return true;
}

/* ---- CONFIG GET ---- */

/* False: no memory. */
static bool match_push(const struct config *config, const struct config_row *row, struct slice name,
                       struct config_matches *matches)
{
    for (size_t i = 0; i < matches->count; i++)
        if (config_name_equal(name, config_text_slice(&matches->items[i].name))) return true;
    if ((matches->count & (matches->count - 1)) == 0) { /* full at powers of two */
        size_t capacity = matches->count ? matches->count * 2 : 1;
        struct config_match *grown = realloc(matches->items, capacity * sizeof(matches->items[0]));
        if (!grown) return false;
        matches->items = grown;
    }
    struct config_match *match = &matches->items[matches->count++];
    config_text_init_fallible(&match->name);
    config_text_init_fallible(&match->value);
    config_text_append(&match->name, name);
    config_row_get(config, row, &match->value);
    return !config_text_failed(&match->name) && !config_text_failed(&match->value);
}

static bool match_glob(const struct config *config, struct slice pattern, struct config_matches *matches)
{
    for (size_t i = 0; i < config_row_count; i++) {
        const struct config_row *row = &config_rows[i];
        if (row->kind == CONFIG_KIND_FILE || (row->flags & CONFIG_FLAG_HIDDEN)) continue;
        const char *names[] = {row->name, row->alias};
        for (int n = 0; n < 2 && names[n]; n++)
            if (glob_match(pattern, config_slice(names[n]), true) &&
                !match_push(config, row, config_slice(names[n]), matches))
                return false;
    }
    return true;
}

static bool has_glob(struct slice pattern)
{
    for (size_t i = 0; i < pattern.len; i++)
        if (pattern.ptr[i] == '*' || pattern.ptr[i] == '?' || pattern.ptr[i] == '[') return true;
    return false;
}

bool config_get(const struct config *config, const struct slice *patterns, size_t count,
                struct config_matches *matches)
{
    *matches = (struct config_matches){NULL, 0};
    bool is_whole = true;
    for (size_t i = 0; is_whole && i < count; i++) {
        const struct config_row *row = find_value(patterns[i]);
        if (has_glob(patterns[i]))
            is_whole = match_glob(config, patterns[i], matches);
        else if (row)
            is_whole = match_push(config, row, patterns[i], matches);
    }
    if (!is_whole) config_matches_free(matches);
    return is_whole;
}

void config_matches_free(struct config_matches *matches)
{
    for (size_t i = 0; i < matches->count; i++) {
        config_text_free(&matches->items[i].name);
        config_text_free(&matches->items[i].value);
    }
    free(matches->items);
    *matches = (struct config_matches){NULL, 0};
}

bool config_get_one(const struct config *config, struct slice name, struct config_text *value)
{
    const struct config_row *row = find_value(name);
    config_text_init(value);
    if (row) config_row_get(config, row, value);
    return row != NULL;
}

const char *config_get_word(const struct config *config, struct slice name)
{
    return config_row_word(config, find_value(name));
}

/* ---- CONFIG SET ---- */

void config_set_error(char error[CONFIG_ERROR_MAX], const char *name, const char *reason)
{
    snprintf(error, CONFIG_ERROR_MAX, "ERR CONFIG SET failed (possibly related to argument '%.63s')%s%.380s",
             name, reason ? " - " : "", reason ? reason : "");
}

bool config_is_sensitive(struct slice name)
{
    const struct config_row *row = find_value(name);
    return row && (row->flags & CONFIG_FLAG_SENSITIVE);
}

static bool is_shareable(const struct config_row *row)
{
    const unsigned unshared =
        CONFIG_FLAG_OWN | CONFIG_FLAG_SENSITIVE | CONFIG_FLAG_TUNABLE | CONFIG_FLAG_SHARED;
    return row->kind != CONFIG_KIND_FILE && row->change == CONFIG_MUTABLE && row->state != CONFIG_PENDING &&
           !(row->flags & unshared);
}

const char *config_next_shareable(size_t *at, bool with_idle)
{
    while (*at < config_row_count) {
        const struct config_row *row = &config_rows[(*at)++];
        if (is_shareable(row) && (with_idle || row->state == CONFIG_EFFECT)) return row->name;
    }
    return NULL;
}

bool config_is_shareable(struct slice name)
{
    const struct config_row *row = find_value(name);
    return row && is_shareable(row);
}

bool config_has_default(const struct config *config, struct slice name)
{
    return config_row_is_default(config, find_value(name));
}

bool config_has_value(const struct config *config, struct slice name, struct slice value)
{
    return config_row_has_value(config, find_value(name), value);
}

/* May this row be set at run time, as the i-th of these pairs? */
static bool may_set(const struct config *config, const struct config_row *row, const struct slice *words,
                    size_t i, unsigned flags, char error[CONFIG_ERROR_MAX])
{
    char name[64];
    snprintf(name, sizeof(name), "%.*s", (int)words[i].len, words[i].ptr);
    const char *why = NULL;
    if (row->change == CONFIG_IMMUTABLE ||
        (row->change == CONFIG_FIXED && !config_row_has_value(config, row, words[i + 1])))
        why = "can't set immutable config";
    else if (row->change == CONFIG_PROTECTED && !(flags & CONFIG_MAY_SET_PROTECTED))
        why = "can't set protected config";
    else if ((row->flags & CONFIG_FLAG_DENY_LOADING) && (flags & CONFIG_WHILE_LOADING)) {
        snprintf(error, CONFIG_ERROR_MAX, "LOADING Redis is loading the dataset in memory");
        return false;
    }
    for (size_t j = 0; !why && j < i; j += 2)
        if (find_value(words[j]) == row) why = "duplicate parameter";
    if (why) config_set_error(error, name, why);
    return why == NULL;
}

/* One name-value pair; multi-word directives are split at single spaces. */
static bool set_pair(struct config *config, const struct config_row *row, struct slice value, char *reason)
{
    if (!(row->flags & CONFIG_FLAG_MULTI)) return config_row_set(config, row, &value, 1, reason);
    struct config_words words;
    if (!config_words_split_spaces(value, &words)) {
        snprintf(reason, CONFIG_ERROR_MAX, CONFIG_NO_MEMORY);
        return false;
    }
    bool set = config_row_set(config, row, words.items, words.count, reason);
    config_words_free(&words);
    return set;
}

static void note_idle(const struct config *config, const struct config_row *row,
                      const struct config_loader *notes)
{
    if (!notes || !notes->note || row->state != CONFIG_IDLE || config_row_is_default(config, row)) return;
    char sentence[CONFIG_ERROR_MAX];
    snprintf(sentence, sizeof sentence, "%s has no effect here because %s", row->name, row->reason);
    notes->note(notes->context, sentence);
}

bool config_force(struct config *config, struct slice name, struct slice value)
{
    char reason[CONFIG_ERROR_MAX];
    bool set = set_pair(config, find_value(name), value, reason);
    CHECK(set || strcmp(reason, CONFIG_NO_MEMORY) == 0);
    return set;
}

void config_update_init(struct config_update *update, const struct config *config, const struct slice *words,
                        size_t count, uint64_t stamp)
{
    CHECK(count % 2 == 0);
    config_copy(&update->values, config);
    memset(update->is_set, 0, sizeof update->is_set);
    for (size_t i = 0; i < count; i += 2) update->is_set[find_value(words[i]) - config_rows] = true;
    update->stamp = stamp;
}

void config_update_add(struct config_update *update, struct slice name)
{
    update->is_set[find_value(name) - config_rows] = true;
}

static bool update_sets_row(const struct config_update *update, const struct config *config, size_t index)
{
    if (!update->is_set[index]) return false;
    if (MUTANT(config_older_wins)) return true;
    return config->stamps[index] < update->stamp;
}

bool config_update_sets(const struct config_update *update, const struct config *config, struct slice name)
{
    return update_sets_row(update, config, (size_t)(find_value(name) - config_rows));
}

void config_follow(struct config *config, const struct config_update *update)
{
    for (size_t i = 0; i < config_row_count; i++) {
        if (!update_sets_row(update, config, i)) continue;
        config_row_copy(config, &update->values, &config_rows[i]);
        asked_forget(config, &config_rows[i]);
        config->stamps[i] = update->stamp;
    }
}

bool config_set(struct config *config, const struct slice *words, size_t count, unsigned flags,
                const struct config_loader *notes, char error[CONFIG_ERROR_MAX])
{
    CHECK(count % 2 == 0);
    for (size_t i = 0; i < count; i += 2) {
        if (find_value(words[i])) continue;
        snprintf(error, CONFIG_ERROR_MAX, "ERR Unknown option or number of arguments for CONFIG SET - '%.*s'",
                 (int)(words[i].len < 128 ? words[i].len : 128), words[i].ptr);
        return false;
    }
    for (size_t i = 0; i < count; i += 2)
        if (!may_set(config, find_value(words[i]), words, i, flags, error)) return false;
    struct config next;
    config_copy(&next, config);
    for (size_t i = 0; i < count; i += 2) {
        const struct config_row *row = find_value(words[i]);
        char reason[CONFIG_ERROR_MAX];
        if (set_pair(&next, row, words[i + 1], reason)) {
            asked_forget(&next, row);
            continue;
        }
        bool by_alias = row->alias && config_name_equal(words[i], config_slice(row->alias));
        config_set_error(error, by_alias ? row->alias : row->name, reason);
        config_free(&next);
        return false;
    }
    config_free(config);
    *config = next;
    for (size_t i = 0; i < count; i += 2) note_idle(config, find_value(words[i]), notes);
    return true;
}
