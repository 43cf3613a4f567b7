/* What administrative commands and services may do to a shard: its configuration, clients, users, listeners
 * and statistics. All on the shard's thread. */
#ifndef WEFT_SHARD_CONTROL_H
#define WEFT_SHARD_CONTROL_H

#include "io/tls/tls.h"
#include "session/session.h"
#include "shard/clients/acl_log.h"
#include "shard/meter/census.h"
#include "shard/meter/hotkeys.h"
#include "shard/meter/latency.h"
#include "shard/meter/slowlog.h"
#include "shard/meter/stats.h"
#include "shard/shard.h"

/* ---- configuration ---- */

/* Applies a CONFIG SET to the shard's copy. Call shard_configure() when all that follows from it is done. */
void shard_update_config(struct shard *shard, const struct config_update *update);
void shard_configure(struct shard *shard);
/* Shard 0: starts CONFIG SET shards. False: no memory or threads. */
bool reshard_begin(struct shard *shard, uint16_t count);
/* Shard 0: a change of the number of shards that was accepted does not take place after all. */
void reshard_overruled(struct shard *shard);

/* ---- clients ---- */

uint64_t clients_next_id(struct shard *shard);                  /* shard 0 */
struct session *clients_find(struct shard *shard, uint64_t id); /* NULL: it is not on this shard */
/* A session with SESSION_PROXY, whose relay the caller attaches. It retains `user`. NULL: no memory. */
struct session *clients_open_proxy(struct shard *shard, struct acl_user *user);
void clients_close(struct shard *shard, struct session *session);
/* Closes a client although nothing has failed. It begins no more commands, and is first answered for those
 * that have run or are running, here or on another node. A command that blocks ends without a reply, unless
 * it has been served. This may be called again, but not by the session's own command. */
void clients_dismiss(struct shard *shard, struct session *session);
/* The client has closed its side of the connection. Not during the session's own command. */
void clients_note_departure(struct shard *shard, struct session *session);
void clients_move(struct shard *shard, struct session *session, uint16_t target);
/* CLIENT UNBLOCK. False: the client is not blocked, or is being served. */
bool wait_unblock(struct shard *shard, struct session *session, bool with_error);
void shard_read_pause(struct shard *shard); /* applies node->pause at once */
bool shard_is_paused(const struct shard *shard);

/* maxmemory-clients has changed: every shard begins, and when all have begun one goes on. */
void client_eviction_begin(struct shard *shard);
void client_eviction_go_on(struct shard *shard);
void client_eviction_settle(struct shard *shard); /* closes the clients that have to be evicted now */

/* ---- users ---- */

struct acl *shard_acl(const struct shard *shard) __attribute__((pure));
struct acl_scope users_scope(const struct shard *shard, uint8_t db);
struct acl_log *shard_acl_log(struct shard *shard);
/* Shard 0: replaces all users, and takes the reference. A client that is answered after this call finds the
 * new users on every shard. */
void users_publish(struct shard *shard, struct acl *acl);
void users_refresh(struct shard *shard); /* picks up what was published */
/* Shard 0: CONFIG SET requirepass. False: no memory. */
bool users_set_password(struct shard *shard, struct slice password);
/* Any thread; it blocks. Returns the malloc'ed text of `aclfile`, or NULL with the cause in `why`. */
char *users_load_file(struct io *io, const struct config *config, size_t *len, struct buffer *why);
/* Shard 0: parses that text. With `keeps_default`, the current user `default` stands in for the one that
 * `requirepass` would make. Unless `configured` is NULL, `as_at_start` gets the users of a start with that
 * configuration. Both are references. NULL: `why` has the cause, or has failed for lack of memory. */
struct acl *users_read_file(struct shard *shard, struct slice text, bool keeps_default,
                            const struct config *configured, struct acl **as_at_start, struct buffer *why);
/* Any thread; it blocks. False if the file cannot be read. */
bool users_file_declares_default(struct io *io, const struct config *config);
void users_replace(struct shard *shard, struct acl *read);   /* like users_publish(), for that result */
uint64_t users_sum_text(struct slice text);                  /* never 0 */
void users_write(const struct acl *acl, struct buffer *out); /* as the lines of an ACL file */
/* The same without the user `default`, if `requirepass` says everything about it. */
void users_write_config(const struct acl *acl, struct slice requirepass, struct buffer *out);
/* Closes the session after its reply if its user was removed or has lost a channel that it subscribes to. */
void users_settle(struct shard *shard, struct session *session);

/* ---- listeners and TLS ---- */

enum shard_door_kind { DOOR_TCP, DOOR_TLS, DOOR_SENTINEL, DOOR_REPLICA, DOOR_UNIX, DOOR_KINDS };

/* Could shard 0 listen on what `next` adds to `old`? NULL, or the reason; *name is then the directive. */
const char *listen_probe(struct shard *shard, const struct config *old, const struct config *next,
                         enum shard_door_kind kind, const char **name);
/* Shard 0: follows a change of ports or addresses. -1: it failed, and the old ones are in use again. */
int listen_again(struct shard *shard, const struct config *old);

/* The index of the first of these name-value pairs that concerns TLS; `count` if none does. */
size_t secure_find_change(const struct slice *words, size_t count);
/* Would the TLS settings of `next` work? If not, the server log says why. */
bool secure_judge(struct shard *shard, const struct config *next);
/* Shard 0: reads the files, and replaces all contexts in node->tls. False: `error`, and nothing has
 * changed. */
bool secure_configure(struct shard *shard, char *error, size_t error_len);
/* Shard 0: the same for NODE_TLS_OUTGOING alone. The old context stays if the files are bad. */
void secure_reload_outgoing(struct shard *shard);

/* ---- statistics ---- */

/* Counters only: they are added up as an array of words. */
struct shard_stats {
    uint64_t commands, connections, rejected_connections, bytes_in, bytes_out, reads, writes, errors;
    uint64_t threaded_reads, threaded_writes;  /* by shards other than the first */
    uint64_t busy_partitions, partition_waits; /* locks that were found taken; that made a session wait */
    uint64_t offer_waits;
    uint64_t turns, busy_us, command_us, cron_us;
    uint64_t evict_cycles, over_limit_us, expire_cycles, expire_us, expire_cut;
    uint64_t output_limit_closed, query_limit_closed, evicted_clients, flushed_keys;
    uint64_t full_syncs, partial_syncs, refused_partial_syncs, followed_bytes;
    uint64_t abandoned_commands; /* clients/departure.c */
    uint64_t denied[ACL_VERDICTS];
};

struct shard_stats *shard_stats(struct shard *shard);
const struct command_stats *shard_command_stats(const struct shard *shard); /* by command id */
struct slowlog *shard_slowlog(struct shard *shard, enum slowlog_kind kind);
struct hotkeys *shard_hotkeys(struct shard *shard);
const struct census *shard_key_census(const struct shard *shard);                 /* NULL: there is none */
void meter_spike(struct shard *shard, enum latency_event event, int64_t took_us); /* for LATENCY */
void meter_reset(struct shard *shard);                                            /* CONFIG RESETSTAT */

/* ---- scripts ---- */

int64_t eval_began_us(const struct shard *shard);  /* monotonic; 0: no script is under way */
int64_t *eval_frozen_time_us(struct shard *shard); /* what TIME answers in the script; 0: not asked yet */

#endif
