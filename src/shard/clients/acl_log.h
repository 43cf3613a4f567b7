/* acl_log: what was refused to this shard's sessions: logins, commands, keys, channels. Bounded by
 * acllog-max-len entries, each of at most 1 KiB of names. The same refusal within a minute is counted, not
 * added. Owned by the shard's thread. */
#ifndef WEFT_SHARD_CLIENTS_ACL_LOG_H
#define WEFT_SHARD_CLIENTS_ACL_LOG_H

#include "acl/acl.h"

enum acl_log_context { ACL_LOG_TOPLEVEL, ACL_LOG_MULTI, ACL_LOG_LUA };

struct acl_log_entry {
    struct acl_log_entry *older, *newer;
    uint64_t id, count;
    uint64_t order; /* of the last one, among all shards' */
    int64_t created_ms, updated_ms;
    enum acl_verdict reason;
    enum acl_log_context context;
    struct slice object, user, client; /* malloc'ed in one piece, behind the struct */
};

#define ACL_LOG_LOOK_BACK 10 /* entries among which the same refusal is looked for: as far as Redis looks */

struct acl_log {
    struct acl_log_entry *newest, *oldest;
    uint64_t count;
};

/* `entry` is copied, and gets the next id if it is a new one. Without memory nothing is logged. */
void acl_log_add(struct acl_log *log, const struct acl_log_entry *entry, _Atomic uint64_t *next_id,
                 uint64_t max);
void acl_log_trim(struct acl_log *log, uint64_t max);
/* Takes over all entries of `from`. */
void acl_log_absorb(struct acl_log *into, struct acl_log *from);
/* Is it the same refusal, not long after? */
bool acl_log_is_same(const struct acl_log_entry *a, const struct acl_log_entry *b);

#endif
