/* What the directive `supervised` comes to in this process. Pure.
 * Tests: test/blackbox/config/notify_test.py. */
#ifndef WEFT_CONFIG_CONFIG_SUPERVISED_H
#define WEFT_CONFIG_CONFIG_SUPERVISED_H

#include "base/environment.h"
#include "config/config.h"

/* Where systemd listens: "/path", or "@name" of an abstract socket. NULL: it is not to be notified. */
static inline const char *config_notify_socket(const struct config *config, char *const *environment)
{
    if (config->supervised != CONFIG_SUPERVISED_SYSTEMD && config->supervised != CONFIG_SUPERVISED_AUTO)
        return NULL;
    const char *address = environment_get(environment, "NOTIFY_SOCKET");
    return address && (address[0] == '/' || address[0] == '@') ? address : NULL;
}

#endif
