/* The Sentinels that watch the source. During a switch none may: it could promote a replica that has no
 * fence. Errors end the run. */
#ifndef WEFT_TOOLS_ADMIN_MIGRATE_SENTINELS_H
#define WEFT_TOOLS_ADMIN_MIGRATE_SENTINELS_H

#include "tools/admin/client.h"

#define SENTINELS_MAX 64

struct sentinel {
    struct client *client;
    const char *id;
    const json_t *master; /* its SENTINEL MASTER at the start; NULL if it had none of that name */
};

struct sentinels {
    int count;
    struct sentinel of[SENTINELS_MAX];
    const json_t *master; /* the first of those, or NULL */
};

/* Contacts those of --sentinel, and all that they know. They must agree on the primary. */
void sentinels_discover(struct sentinels *all);
/* Fails if they name another primary, or if any other Sentinel is connected to this one. */
void sentinels_check(const struct sentinels *all, struct client *primary);
/* Returns once no Sentinel at all is connected to the primary. */
void sentinels_remove(const struct sentinels *all, struct client *primary);
/* Sets up each that does not watch the primary. They log in to it as this program does. */
void sentinels_restore(const struct sentinels *all, const struct client *primary);
/* The options with which a later run can restore them, each after a space. */
const char *sentinels_arguments(const struct sentinels *all);

#endif
