/* A process's variables, as main() gets them: "NAME=value", ended by NULL. Pure. */
#ifndef WEFT_BASE_ENVIRONMENT_H
#define WEFT_BASE_ENVIRONMENT_H

#include <string.h>

/* NULL: it is not set, or empty, or `environment` is NULL. */
static inline const char *environment_get(char *const *environment, const char *name)
{
    size_t len = strlen(name);
    for (char *const *at = environment; at && *at; at++)
        if (strncmp(*at, name, len) == 0 && (*at)[len] == '=') return (*at)[len + 1] ? *at + len + 1 : NULL;
    return NULL;
}

#endif
