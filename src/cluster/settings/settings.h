/* What the members of a cluster agree on: the factor and the home patterns, and with
 * `cluster-shared-settings` also users and directives.
 *
 *     ACL, CONFIG SET ── commands.c ──┐                 ┌── apply.c ──▶ users, CONFIG SET without a client
 *                                     ├──▶ entries ─────┼── settings.c ◀──▶ peers
 *     files ─ readings.c ─ edits.c ───┘    (table.c)    └── file.c ◀──▶ weft-data/settings
 *                          (rule.h)
 *
 * A user or directive without an entry is as this node's files say. The factor and the patterns are in force
 * in the member table and the home log, so they only have a history here. A starting node delays most
 * commands until it has heard from its peers (start.c).
 *
 * The entries are kept and sent like function libraries (script/sources.h, shard/sources.c): a new link gets
 * all of them, and then each one that changes here. internal.h lists their kinds.
 *
 *     LINK_SETTINGS   0 u8 | source record ...
 *                     1 u8 | a summary (drift.c); all entries came before it
 *                     2 u8                        the same, from a node that has not heard from its peers yet
 *                     3 u8 | its round | the receiver's, confirmed | what it has forgotten (forgetting.c)
 *
 * It is shard 0's unless noted, and needs no partition. Tests: test/blackbox/cluster/shared_settings_test.py,
 * shared_config_test.py, edited_files_test.py, the simulator. */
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

/* ---- questions ---- */

bool settings_are_shared(const struct shard *shard); /* any shard */
bool settings_are_ready(const struct shard *shard);  /* the start is over, and clients no longer wait */
/* Has this node yet to store or apply an entry? It may stay true until the next tick. Any shard. */
bool settings_are_pending(const struct shard *shard);
/* Has the user been changed on some member? Then this node's files may be outdated. */
bool settings_has_user(const struct shard *shard, struct slice name);
bool settings_remember_user(const struct shard *shard, struct slice name); /* by an entry or a history */
/* Like config_copy(), for what the node's files say. Any shard. */
void settings_copy_configured(const struct shard *shard, struct config *to);

/* ---- clients' commands. These do nothing on a node that has nothing to share ---- */

void settings_note_user(struct shard *shard, const struct acl *before, struct slice name); /* afterwards */
/* After the shard has followed the update, and before the factor and the patterns do. `resets`: it is a
 * CONFIG RESET. */
void settings_note_config(struct shard *shard, const struct config_update *update, const struct config *old,
                          bool resets);
/* ACL LOAD, on any node, with the results of users_read_file(). It takes both references. False: the file is
 * outdated, and the users stay as they are. */
bool settings_load_users(struct shard *shard, struct acl *loaded, struct acl *as_at_start);
/* Any shard: CONFIG REWRITE has written these values, and these users unless there is an ACL file; ACL SAVE
 * these users, as a text with this users_sum_text(). */
void settings_note_rewrite(struct shard *shard, const struct config *written, struct acl *users);
void settings_note_saved_users(struct shard *shard, struct acl *users, uint64_t text_sum);

/* Ends shard 0's part of such a command, which then waits until what it has noted is stored, as in
 * shard/disk_wait.h. It uses the last two of the part's numbers. */
void settings_commit(struct shard *shard, struct scatter_part *part);
/* Afterwards, on the session's shard. False: that has failed, and it has replied with MISCONF. */
bool settings_check_stored(struct command_context *ctx, const struct scatter_part *parts);

/* ---- for DOCTOR ---- */

struct settings_drift {
    unsigned peer; /* 0: no linked member differs from this node */
    int64_t since_us;
    bool has_users, is_shared;
    char names[256]; /* in printable ASCII */
};

void settings_find_drift(const struct shard *shard, struct settings_drift *drift);

#endif
