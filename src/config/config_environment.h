/* Directives as variables: WEFT_MAXMEMORY_POLICY is `maxmemory-policy`. This says what a variable means;
 * config_load() follows it.
 *
 *  1. A secret may stand in a file, which WEFT_REQUIREPASS_FILE names.
 *  2. An empty variable is not set: that is what templates make of a missing value. But WEFT_SAVE= is
 *     `save ""`.
 *  3. What Kubernetes makes of a Service named weft or weft-… (WEFT_PORT=tcp://10.0.0.1:6379) is not ours.
 *  4. In the image, REDIS_PASSWORD and REDIS_PASSWORD_FILE are `requirepass`. Elsewhere they are some
 *     client's.
 *
 * `environment` is as main() gets it, or NULL; an `entry` is one "NAME=value" of it. Pure.
 * Tests: test/unit/config/config_file_test.c, test/blackbox/config/environment_test.py. */
#ifndef WEFT_CONFIG_CONFIG_ENVIRONMENT_H
#define WEFT_CONFIG_CONFIG_ENVIRONMENT_H

#include "config/config.h"

/* Is this the image, which sets WEFT_CONTAINER=yes? */
bool config_in_container(char *const *environment);

/* It points into its entry. */
struct config_variable {
    struct slice name;
    const char *value;
    const struct config_row *row;
    bool names_file; /* 1 */
};
/* False: it sets no directive. */
bool config_variable_read(char *const *environment, const char *entry, struct config_variable *variable);
/* Appends a sentence if it sets no directive, but seems to be meant to. Outside the image other programs have
 * variables with the same prefix: there only a name that is close to a directive's, or is about security,
 * counts. */
void config_variable_doubt(char *const *environment, const char *entry, struct config_text *sentence);

/* Has a variable given this directive the value that it has? */
bool config_is_from_variable(const struct config *config, struct slice name);

/* Overwrites secrets, which `ps e` would show. After config_load(). */
void config_environment_hide(char *const *environment);

#endif
