/* The keys of job queues and lock libraries with their default settings. See home_keys.h.
 *
 * A cluster stores the name of a preset, not its patterns, so those of a released preset must never change. */
#include "command/home_keys.h"

static const struct {
    const char *name, *patterns;
} presets[] = {
    {"bullmq", "bull:*"},
    {"rq", "rq:*"},
};

const char *home_keys_preset(struct slice name)
{
    for (size_t i = 0; i < ARRAY_LEN(presets); i++)
        if (slice_equal(name, (struct slice){presets[i].name, strlen(presets[i].name)}))
            return presets[i].patterns;
    return NULL;
}
