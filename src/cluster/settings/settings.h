/* Shared users and settings (`cluster-shared-settings`).
 *
 *     ACL, CONFIG SET ──▶ entries (entry.h) ──▶ users_publish(), CONFIG SET without a client
 *                           ▲ │        │
 *            LINK_SETTINGS ─┘ ▼        ▼
 *                           peers    weft-data/settings
 *
 * The entries are kept and sent like function libraries (script/sources.h, shard/sources.c): a new link gets
 * all of them, and then each one that changes here. A name is "u" and a user's, or "c" and a directive's. A
 * user or directive without an entry is as this node's configuration says. One with an entry is as that says,
 * until a start finds that an operator has edited a directive's configured value, which then becomes a change
 * like any other. Edits of configured users only cause a warning.
 *
 *     LINK_SETTINGS   0 u8 | source record ...
 *                     1 u8 | a summary (drift.c), also without cluster-shared-settings
 *
 * All of it is shard 0's, and needs no partition. The settings_note functions do nothing unless the node
 * shares its settings. Tests: test/blackbox/cluster/shared_settings_test.py, the simulator. */
#ifndef WEFT_CLUSTER_SETTINGS_SETTINGS_H
#define WEFT_CLUSTER_SETTINGS_SETTINGS_H

#include "shard/service.h"

extern const struct service settings_service;

struct settings;

/* ---- start-up ---- */

/* Reads the stored entries, and sets their directives in `config`. NULL: `error`. The result belongs in
 * cluster->settings. */
struct settings *settings_open(const struct node_host *host, struct io *io, struct config *config,
                               char *error, size_t error_len);
/* When shard 0 has read the configured users. False: no memory. */
bool settings_start_users(struct shard *shard);
void settings_close(struct settings *settings); /* may be NULL */

/* Has the user been changed at run time on some member? Then this node's configuration may be outdated. */
bool settings_has_user(const struct shard *shard, struct slice name);

/* ---- changes by clients, after they have been made ---- */

void settings_note_user(struct shard *shard, const struct acl *before, struct slice name);
void settings_note_acl_load(struct shard *shard, const struct acl *before);
void settings_note_config(struct shard *shard, const struct config_update *update, const struct config *old);
void settings_commit(struct shard *shard); /* before the reply: stores them, unless that was done just now */
/* Any shard: the configuration file or the ACL file now has this shard's values. */
void settings_note_written(struct shard *shard, bool has_config, bool has_users);

/* ---- for DOCTOR ---- */

struct settings_drift {
    unsigned peer; /* 0: no linked member differs from this node */
    int64_t since_us;
    bool has_users, is_shared;
    char names[256]; /* in printable ASCII */
};

void settings_find_drift(const struct shard *shard, struct settings_drift *drift);

#endif
