/* The lines with which Redis 8, Redis Stack and Valkey's bundle load and configure their modules.
 *
 * JSON, Bloom filters and search are built in. The other bundled modules are loaded whether or not anybody
 * uses them, so they only get a warning. Any further module was chosen on purpose, and stops the start. So do
 * the directives for LDAP, which decide who may log in. Pure. Tests:
 * test/blackbox/config/config_files_test.py. */
#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "config/config_load.h"
#include "config/config_text.h"

static const struct module {
    const char *file;    /* without its directory, "lib" and all from the first dot on */
    const char *missing; /* what weft lacks of it, or NULL */
    bool has_bloom_filters;
} modules[] = {
    {"rejson", NULL, false},
    {"json", NULL, false},
    {"rediscompat", NULL, false},
    {"redisbloom", "cuckoo filters, count-min sketches, top-k or t-digests, but Bloom filters are built in",
     true},
    {"valkey_bloom", NULL, true},
    {"redisearch", NULL, false},
    {"search", NULL, false},
    {"redistimeseries", "time series", false},
    {"redisgears", "RedisGears", false},
    {"redisgraph", "graphs", false},
    {"valkey_ldap", "LDAP logins", false},
};

static const struct bloom_setting {
    const char *directive, *redis_argument, *valkey_argument;
} bloom_settings[] = {
    {"bf-error-rate", "ERROR_RATE", "bloom-fp-rate"},
    {"bf-initial-size", "INITIAL_SIZE", "bloom-capacity"},
    {"bf-expansion-factor", "bf-expansion-factor", "bloom-expansion"},
};

static bool skip_prefix(struct slice *name, const char *prefix)
{
    const size_t len = strlen(prefix);
    if (name->len <= len || strncasecmp(name->ptr, prefix, len) != 0) return false;
    *name = (struct slice){name->ptr + len, name->len - len};
    return true;
}

static const struct module *find_module(struct slice path)
{
    const char *slash = memrchr(path.ptr, '/', path.len);
    struct slice name = slash ? (struct slice){slash + 1, (size_t)(path.ptr + path.len - slash - 1)} : path;
    const char *dot = memchr(name.ptr, '.', name.len);
    if (dot) name.len = (size_t)(dot - name.ptr);
    skip_prefix(&name, "lib");
    for (size_t i = 0; i < ARRAY_LEN(modules); i++)
        if (config_name_equal(name, config_slice(modules[i].file))) return &modules[i];
    return NULL;
}

const struct config_row *config_module_find_argument(struct slice name)
{
    for (const struct bloom_setting *s = bloom_settings; s < bloom_settings + ARRAY_LEN(bloom_settings); s++)
        if (config_name_equal(name, config_slice(s->directive)) ||
            config_name_equal(name, config_slice(s->redis_argument)) ||
            config_name_equal(name, config_slice(s->valkey_argument)))
            return config_row_find(config_slice(s->directive));
    return NULL;
}

const struct config_row *config_row_find_in_file(struct slice name)
{
    return skip_prefix(&name, "bf.") ? config_module_find_argument(name) : config_row_find(name);
}

bool config_module_owns(struct slice directive)
{
    static const char *const prefixes[] = {"search-", "ts-", "cf-",          "search.",
                                           "json.",   "bf.", "redisgears_2."};
    for (size_t i = 0; i < directive.len; i++) /* it goes into the server log */
        if (directive.ptr[i] <= ' ' || directive.ptr[i] > '~') return false;
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++)
        if (skip_prefix(&directive, prefixes[i])) return true;
    return false;
}

bool config_module_load(struct load *load, const struct slice *words, size_t count)
{
    const struct module *module = find_module(words[0]);
    if (!module) {
        snprintf(load->reason, CONFIG_ERROR_MAX,
                 "weft loads no modules. JSON, Bloom filters and search are built in. Remove this line if "
                 "you need "
                 "no other");
        return false;
    }
    if (module->missing)
        config_load_warn(load, "The module %s is not loaded: weft does not have %s", module->file,
                         module->missing);
    if (module->missing && !module->has_bloom_filters) return true;
    for (size_t i = 1; i < count; i += 2) {
        const struct config_row *row =
            module->has_bloom_filters && i + 1 < count ? config_module_find_argument(words[i]) : NULL;
        if (!row)
            config_load_warn(load, "Argument %zu of the module %s has no effect here", i, module->file);
        else if (!load->is_given[row - config_rows] && !config_load_apply(load, row, words[i + 1]))
            return false;
    }
    return true;
}
