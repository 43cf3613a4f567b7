/* See version.h. */
#include "sim/oracle/version.h"

#include <stdlib.h>

#include "base/check.h"

void version_raise(struct version *version, unsigned origin, uint64_t time)
{
    if (time <= version_time(version, origin)) return;
    if (origin >= version->count) {
        uint64_t *times = realloc(version->times, (origin + 1) * sizeof *times);
        CHECK(times);
        version->times = times;
        while (version->count <= origin) times[version->count++] = 0;
    }
    version->times[origin] = time;
}

void version_merge(struct version *version, const struct version *other)
{
    for (unsigned origin = other->count; origin-- > 0;) version_raise(version, origin, other->times[origin]);
}

void version_clear(struct version *version)
{
    for (unsigned origin = 0; origin < version->count; origin++) version->times[origin] = 0;
}

void version_free(struct version *version)
{
    free(version->times);
    *version = (struct version){0};
}

int version_lacks(const struct version *version, const struct version *wanted)
{
    for (unsigned origin = 0; origin < wanted->count; origin++)
        if (wanted->times[origin] > version_time(version, origin)) return (int)origin;
    return -1;
}
