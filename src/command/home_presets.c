/* The keys of libraries that need a home, with their default settings. See home_keys.h and home_presets.h.
 *
 * A cluster stores the name of each of `presets`, not its patterns, so that table must never change or grow.
 * New ones go into `templates`. */
#include "command/home_presets.h"

#include "config/config_text.h"

#include "base/glob.h"

static const struct {
    const char *name, *patterns;
} presets[] = {
    {"bullmq", "bull:*"},
    /* A queue has a list for each priority, and results and chords begin with "celery-". The queues for
     * replies to control commands have one reader, and need no home. */
    {"celery", "celery* _kombu.binding.* unacked unacked_index unacked_mutex chord-unlock-*"},
    /* Applications name their locks. These are the usual prefixes. */
    {"redlock", "lock:* locks:* redlock:*"},
    {"rq", "rq:*"},
    /* Statistics and the heartbeats of processes merge well, and stay ordinary keys. */
    {"sidekiq", "queue:* queues schedule retry dead process_cleanup it-*"},
};

/* Laravel puts APP_database_ (APP-database- since version 12) before all keys, and the cache's prefix, which
 * differs between versions and may be empty, before those of locks. Cached values stay ordinary keys. */
#define LARAVEL_PATTERNS                                                                                     \
    "%?database?queues:* %_horizon:* %?database*laravel_unique_job:* %?database*laravel-queue-overlap:* "    \
    "%?database*framework?schedule-* %?database*framework?command-* %?database*[-_:]lock:* "                 \
    "%?database*[-_:]session:????????????????????????????????????????"

/* In `patterns`, % stands for the parameter. */
static const struct preset_template {
    const char *name, *patterns;
    const char *defaults[2]; /* the parameters of the bare name; none: it takes no parameter */
} templates[] = {
    {"asynq", "asynq:*", {NULL}},
    /* Its store finds an item's key by a search, and replaces it under a new random one. Its checkpoints are
     * found likewise. These are the keys of the Python and the JavaScript library. */
    {"langgraph",
     "store:* store_vectors:* checkpoint:* checkpoint_blob:* checkpoint_latest:* checkpoint_write:* "
     "current_checkpoint:* write_keys_zset:* write_registry:*",
     {NULL}},
    {"laravel", LARAVEL_PATTERNS, {"laravel"}},
    /* Applications name their objects. An object's further keys are {NAME}:... and redisson_...:{NAME},
     * without the braces if NAME has a hash tag. Its scripts also declare such channels as keys. */
    {"redisson", "%* {%* redisson_*[:{]%*", {"lock:", "queue:"}},
    {"resque", "%:*", {"resque"}},
};

struct expansion {
    char *bytes; /* HOME_KEYS_TEXT_MAX */
    size_t len;  /* also counts what did not fit */
};

static void append(struct expansion *out, struct slice text)
{
    if (text.len && out->len + text.len <= HOME_KEYS_TEXT_MAX)
        memcpy(out->bytes + out->len, text.ptr, text.len);
    out->len += text.len;
}

static void append_patterns(struct expansion *out, const char *patterns, struct slice parameter)
{
    for (const char *at = patterns; *at; at++) append(out, *at == '%' ? parameter : (struct slice){at, 1});
}

static void append_default_patterns(struct expansion *out, const struct preset_template *preset)
{
    if (!preset->defaults[0]) append(out, config_slice(preset->patterns));
    for (size_t i = 0; i < ARRAY_LEN(preset->defaults) && preset->defaults[i]; i++) {
        if (i) append(out, SLICE(" "));
        append_patterns(out, preset->patterns, config_slice(preset->defaults[i]));
    }
}

/* False: the word is no template, or has a bad parameter. home_keys_check() then judges it as it is. */
static bool expand_word(struct expansion *out, struct slice word)
{
    if (*word.ptr != '@') return false;
    const char *end = word.ptr + word.len;
    const char *equals = memchr(word.ptr, '=', word.len);
    const struct slice name = {word.ptr + 1, (size_t)((equals ? equals : end) - word.ptr - 1)};
    const struct preset_template *preset = templates;
    while (preset < templates + ARRAY_LEN(templates) && !slice_equal(name, config_slice(preset->name)))
        preset++;
    if (preset == templates + ARRAY_LEN(templates)) return false;
    if (!equals) {
        append_default_patterns(out, preset);
        return true;
    }
    const struct slice parameter = {equals + 1, (size_t)(end - equals - 1)};
    if (!preset->defaults[0] || !parameter.len || *parameter.ptr == '@' ||
        memchr(parameter.ptr, ',', parameter.len))
        return false;
    append_patterns(out, preset->patterns, parameter);
    return true;
}

struct slice home_presets_expand(struct slice text, char out[HOME_KEYS_TEXT_MAX])
{
    struct expansion expansion = {out, 0};
    for (size_t at = 0; at < text.len;) {
        struct slice word = {text.ptr + at, 1}; /* or one space */
        while (*word.ptr != ' ' && at + word.len < text.len && word.ptr[word.len] != ' ') word.len++;
        if (!expand_word(&expansion, word)) append(&expansion, word);
        at += word.len;
    }
    return expansion.len <= HOME_KEYS_TEXT_MAX ? (struct slice){out, expansion.len} : (struct slice){NULL, 0};
}

const char *home_keys_preset(struct slice name)
{
    for (size_t i = 0; i < ARRAY_LEN(presets); i++)
        if (slice_equal(name, (struct slice){presets[i].name, strlen(presets[i].name)}))
            return presets[i].patterns;
    return NULL;
}

static bool any_matches(const char *patterns, struct slice key)
{
    for (const char *at = patterns; *at; at += *at == ' ') {
        const struct slice pattern = {at, strcspn(at, " ")};
        if (glob_match(pattern, key, false)) return true;
        at += pattern.len;
    }
    return false;
}

const char *home_keys_preset_matching(struct slice key)
{
    for (size_t i = 0; i < ARRAY_LEN(presets); i++)
        if (any_matches(presets[i].patterns, key)) return presets[i].name;
    for (size_t i = 0; i < ARRAY_LEN(templates); i++) {
        char patterns[HOME_KEYS_TEXT_MAX];
        struct expansion expansion = {patterns, 0};
        append_default_patterns(&expansion, &templates[i]);
        CHECK(expansion.len < sizeof patterns);
        patterns[expansion.len] = 0;
        if (any_matches(patterns, key)) return templates[i].name;
    }
    return NULL;
}

bool home_presets_expand_config(struct config *config)
{
    char bytes[HOME_KEYS_TEXT_MAX];
    const struct slice given = config_text_slice(&config->cluster_home_keys);
    const struct slice expanded = home_presets_expand(given, bytes);
    return !expanded.ptr || slice_equal(expanded, given) ||
           config_text_try_set(&config->cluster_home_keys, expanded);
}
