/* See config_environment.h. */
#include "config/config_environment.h"

#include <ctype.h>

#include "base/check.h"
#include "base/environment.h"
#include "config/config_load.h"
#include "config/config_text.h"

#define PREFIX       "WEFT_"
#define FILE_SUFFIX  "_FILE"
#define NAME_LEN_MAX 80 /* no directive's is longer */

bool config_in_container(char *const *environment)
{
    const char *value = environment_get(environment, PREFIX "CONTAINER");
    return value && strcmp(value, "yes") == 0;
}

static bool starts_with(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

static bool ends_with(struct slice text, struct slice end)
{
    return text.len >= end.len && memcmp(text.ptr + text.len - end.len, end.ptr, end.len) == 0;
}

static bool contains(struct slice text, const char *part)
{
    return memmem(text.ptr, text.len, part, strlen(part)) != NULL;
}

/* X_PORT=tcp://…, X_PORT_6379_TCP…, X_SERVICE_HOST, X_SERVICE_PORT… */
static bool is_of_a_service(const struct config_variable *v)
{
    const char *port = memmem(v->name.ptr, v->name.len, "_PORT_", 6);
    return (ends_with(v->name, SLICE("_PORT")) && strstr(v->value, "://")) ||
           (port && isdigit((unsigned char)port[6])) || contains(v->name, "_SERVICE_HOST") ||
           contains(v->name, "_SERVICE_PORT");
}

static bool is_secret(const struct config_row *row)
{
    return row->flags & CONFIG_FLAG_SENSITIVE || strcmp(row->name, "user") == 0 ||
           strcmp(row->name, "rename-command") == 0;
}

/* The name behind the prefix, as a directive would be spelt; cut if it is too long for one. */
static struct slice spell(struct slice name, char out[NAME_LEN_MAX])
{
    size_t len = 0;
    for (size_t i = strlen(PREFIX); i < name.len && len < NAME_LEN_MAX; i++)
        out[len++] = name.ptr[i] == '_' ? '-' : (char)tolower((unsigned char)name.ptr[i]);
    return (struct slice){out, len};
}

/* False: it is somebody else's. Else its row may still be NULL. */
static bool look_up(char *const *environment, const char *entry, struct config_variable *v)
{
    const char *equals = strchr(entry, '=');
    char spelt[NAME_LEN_MAX];
    if (!equals) return false;
    *v = (struct config_variable){.name = {entry, (size_t)(equals - entry)}, .value = equals + 1};
    bool has_suffix = ends_with(v->name, SLICE(FILE_SUFFIX));
    struct slice stem = {entry, v->name.len - (has_suffix ? strlen(FILE_SUFFIX) : 0)};
    if (slice_equal(stem, SLICE("REDIS_PASSWORD"))) {
        v->row = config_row_find(SLICE("requirepass"));
        v->names_file = has_suffix;
        return config_in_container(environment);
    }
    if (!starts_with(entry, PREFIX) || starts_with(entry, PREFIX "CONTAINER=") ||
        starts_with(entry, CONFIG_REDIS_RUST_OPT_IN "=") || is_of_a_service(v))
        return false;
    const struct config_row *of_stem = has_suffix ? config_row_find(spell(stem, spelt)) : NULL;
    v->names_file = of_stem && is_secret(of_stem);
    v->row = v->names_file ? of_stem : config_row_find(spell(v->name, spelt));
    return true;
}

bool config_variable_read(char *const *environment, const char *entry, struct config_variable *variable)
{
    return look_up(environment, entry, variable) && variable->row &&
           (variable->value[strspn(variable->value, "\r\n")] ||
            (variable->value[0] && variable->row->flags & CONFIG_FLAG_SENSITIVE) ||
            variable->row->special == CONFIG_SPECIAL_SAVE);
}

bool config_is_from_variable(const struct config *config, struct slice name)
{
    return config->from_environment[config_row_find(name) - config_rows];
}

/* ---- names that are wrong ---- */

/* Edit distance, in which two neighbours that are swapped count once. `a` has NAME_LEN_MAX bytes at most. */
static size_t distance(struct slice a, struct slice b)
{
    size_t lines[3][NAME_LEN_MAX + 1] = {{0}};
    for (size_t j = 0; j <= b.len; j++) {
        size_t *line = lines[j % 3], *last = lines[(j + 2) % 3], *before = lines[(j + 1) % 3];
        for (size_t i = 0; i <= a.len; i++) {
            if (i == 0 || j == 0) {
                line[i] = i + j;
                continue;
            }
            line[i] =
                min_u64(min_u64(line[i - 1], last[i]) + 1, last[i - 1] + (a.ptr[i - 1] != b.ptr[j - 1]));
            if (i > 1 && j > 1 && a.ptr[i - 1] == b.ptr[j - 2] && a.ptr[i - 2] == b.ptr[j - 1])
                line[i] = min_u64(line[i], before[i - 2] + 1);
        }
    }
    return lines[b.len % 3][a.len];
}

/* The directive that is closest to it, if at most one letter in four is wrong; else NULL. */
const char *config_closest_name(struct slice name)
{
    if (name.len > NAME_LEN_MAX) return NULL;
    const char *best = NULL;
    size_t best_distance = name.len / 4 + 1;
    for (const struct config_row *row = config_rows; row < config_rows + config_row_count; row++) {
        size_t its = distance(name, config_slice(row->name));
        if (its < best_distance) best = row->name, best_distance = its;
    }
    return best;
}

/* Those by which other images get a password or TLS. */
static bool is_of_another_image(const char *entry)
{
    static const char *const starts[] = {
        "REDIS_ARGS=",    "REDIS_EXTRA_FLAGS=", "VALKEY_EXTRA_FLAGS=", "VALKEY_PASSWORD", "KEYDB_PASSWORD",
        "REDIS_ACLFILE=", "VALKEY_ACLFILE=",    "REDIS_TLS_",          "VALKEY_TLS_",     "REDIS_TLS="};
    for (size_t i = 0; i < ARRAY_LEN(starts); i++)
        if (starts_with(entry, starts[i])) return true;
    return false;
}

void config_variable_doubt(char *const *environment, const char *entry, struct config_text *sentence)
{
    struct config_variable v;
    char spelt[NAME_LEN_MAX];
    if (config_in_container(environment) && is_of_another_image(entry))
        return config_text_format(sentence, "%.*s is ignored: use REDIS_PASSWORD, " PREFIX "* or arguments",
                                  (int)strcspn(entry, "="), entry);
    if (!look_up(environment, entry, &v) || v.row || starts_with(entry, PREFIX "TEST_")) return;
    if (slice_equal(v.name, SLICE(PREFIX "DURABLE")) && v.value[0])
        return config_text_append(
            sentence,
            SLICE(PREFIX "DURABLE is ignored: --durable exists only on the command line. Use " PREFIX
                         "APPENDONLY"));
    const char *meant = config_closest_name(spell(v.name, spelt)), *suffix = "";
    if (!meant && ends_with(v.name, SLICE(FILE_SUFFIX))) {
        meant = config_closest_name(spell((struct slice){entry, v.name.len - strlen(FILE_SUFFIX)}, spelt));
        suffix = meant && is_secret(config_row_find(config_slice(meant))) ? FILE_SUFFIX : "";
    }
    bool is_about_security = contains(v.name, "PASS") || contains(v.name, "_TLS") || contains(v.name, "_ACL");
    if (!meant && !is_about_security && !config_in_container(environment)) return;
    config_text_format(sentence, "%.*s is ignored: there is no such directive", (int)v.name.len, v.name.ptr);
    if (!meant) return;
    config_text_append(sentence, SLICE(". Did you mean " PREFIX));
    for (; *meant; meant++) config_text_format(sentence, "%c", *meant == '-' ? '_' : toupper(*meant));
    config_text_format(sentence, "%s?", suffix);
}

void config_environment_hide(char *const *environment)
{
    struct config_variable v;
    for (char *const *at = environment; at && *at; at++) {
        if (!starts_with(*at, "REDIS_REQUIRE_PASS=") &&
            !(config_variable_read(environment, *at, &v) && is_secret(v.row) && !v.names_file))
            continue;
        char *value = strchr(*at, '=') + 1;
        memset(value, '*', strlen(value));
    }
}
