/* The keys of job queues and lock libraries with their default settings. See home_keys.h.
 *
 * A cluster stores the name of a preset, not its patterns, so a released preset must never change. */
#include "command/home_keys.h"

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

const char *home_keys_preset(struct slice name)
{
    for (size_t i = 0; i < ARRAY_LEN(presets); i++)
        if (slice_equal(name, (struct slice){presets[i].name, strlen(presets[i].name)}))
            return presets[i].patterns;
    return NULL;
}

const char *home_keys_preset_matching(struct slice key)
{
    for (size_t i = 0; i < ARRAY_LEN(presets); i++) {
        for (const char *at = presets[i].patterns; *at; at += *at == ' ') {
            const struct slice pattern = {at, strcspn(at, " ")};
            if (glob_match(pattern, key, false)) return presets[i].name;
            at += pattern.len;
        }
    }
    return NULL;
}
