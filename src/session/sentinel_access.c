/* See sentinel_access.h. */
#include "session/sentinel_access.h"

#include <string.h>

/* The first row that names a command, or its container, applies. */
static const struct {
    const char *name;
    enum sentinel_access if_open;
} commands[] = {
    {"sentinel|failover", SENTINEL_BY_USER}, /* it moves the home, and closes clients */
    {"sentinel", SENTINEL_PUBLIC},
    {"subscribe", SENTINEL_PUBLIC},
    {"psubscribe", SENTINEL_PUBLIC},
    {"unsubscribe", SENTINEL_PUBLIC},
    {"punsubscribe", SENTINEL_PUBLIC},
    {"ping", SENTINEL_PUBLIC},
    {"echo", SENTINEL_PUBLIC},
    {"info", SENTINEL_PUBLIC},
    {"role", SENTINEL_PUBLIC},
    {"hello", SENTINEL_PUBLIC},
    {"auth", SENTINEL_PUBLIC},
    {"quit", SENTINEL_PUBLIC},
    {"acl|whoami", SENTINEL_PUBLIC},
    {"command", SENTINEL_BY_USER}, /* it shows the names of rename-command */
    {"client|capa", SENTINEL_PUBLIC},
    {"client|getname", SENTINEL_PUBLIC},
    {"client|help", SENTINEL_PUBLIC},
    {"client|id", SENTINEL_PUBLIC},
    {"client|info", SENTINEL_PUBLIC},
    {"client|no-evict", SENTINEL_BY_USER},
    {"client|no-touch", SENTINEL_PUBLIC},
    {"client|setinfo", SENTINEL_PUBLIC},
    {"client|setname", SENTINEL_PUBLIC},
    {"client|tracking", SENTINEL_PUBLIC}, /* it tracks nothing there (cluster/sentinel/port.c) */
    {"client", SENTINEL_REFUSED},
};

static bool is_named(const struct command *command, const char *name)
{
    const size_t len = strlen(name);
    return strncmp(command->full_name, name, len) == 0 &&
           (!command->full_name[len] || command->full_name[len] == '|');
}

enum sentinel_access sentinel_access_of(const struct session *session, const struct config *config,
                                        const struct command *command)
{
    if (LIKELY(session->role != SESSION_OF_SENTINEL)) return SENTINEL_BY_USER;
    for (size_t i = 0; i < ARRAY_LEN(commands); i++)
        if (is_named(command, commands[i].name))
            return config->sentinel_auth ? SENTINEL_BY_USER : commands[i].if_open;
    return SENTINEL_REFUSED;
}
