/* What a client of the sentinel-port may run (cluster/sentinel/sentinel.h).
 *
 * With `sentinel-auth no` the port is *open*. Its clients are not logged in by that: they keep the small
 * requests of a stranger, and only the commands that are listed as public skip the login and the ACL. None of
 * these shows or changes anything but the cluster's addresses and the client's own connection. Pure. */
#ifndef WEFT_SESSION_SENTINEL_ACCESS_H
#define WEFT_SESSION_SENTINEL_ACCESS_H

#include "config/config.h"
#include "session/session.h"

#define SENTINEL_UNKNOWN_COMMAND                                                                             \
    "ERR unknown command for a Sentinel. Ask it for the master's address, and connect there"

enum sentinel_access {
    SENTINEL_BY_USER, /* the login and the ACL decide, as on the other ports */
    SENTINEL_PUBLIC,
    SENTINEL_REFUSED, /* whoever asks */
};

static inline bool session_is_at_open_sentinel(const struct session *session, const struct config *config)
{
    return session->role == SESSION_OF_SENTINEL && !config->sentinel_auth;
}

/* SENTINEL_BY_USER for a session of any other port. */
enum sentinel_access sentinel_access_of(const struct session *session, const struct config *config,
                                        const struct command *command);

#endif
