/* The filters of CLIENT LIST and CLIENT KILL: those of Redis 8.0, and Valkey 9.1's further ones.
 *
 * A filter is parsed on the caller's shard and then only read, by all shards. It points into nothing but its
 * own storage. Tests: test/blackbox/clients/valkey_test.py. */
#ifndef WEFT_ADMIN_CLIENT_FILTER_H
#define WEFT_ADMIN_CLIENT_FILTER_H

#include "session/client.h"

enum client_attribute {
    CLIENT_BY_ID,
    CLIENT_BY_TYPE,
    CLIENT_BY_USER,
    CLIENT_BY_ADDRESS,
    CLIENT_BY_LOCAL_ADDRESS,
    CLIENT_BY_IP,
    CLIENT_BY_NAME,
    CLIENT_BY_LIBRARY_NAME,
    CLIENT_BY_LIBRARY_VERSION,
    CLIENT_BY_FLAGS,
    CLIENT_BY_CAPABILITIES,
    CLIENT_BY_DB,
    CLIENT_BY_AGE, /* this and the next have no NOT- form */
    CLIENT_BY_IDLE,
    CLIENT_ATTRIBUTES
};

struct client_condition {
    bool is_set;
    int64_t number;
    struct slice text;
    int64_t *ids; /* ascending; they may repeat */
    size_t id_count;
};

struct client_filter {
    const struct session *self; /* the caller; compared, never read */
    bool skips_self;
    struct client_condition required[CLIENT_ATTRIBUTES], excluded[CLIENT_ATTRIBUTES];
};

/* The storage that a filter for this command needs. */
size_t client_filter_bytes(const struct command_context *ctx);
/* Parses the arguments of CLIENT LIST or CLIENT KILL. `storage` is aligned for int64_t, and lives as long as
 * the filter. False: the error was replied. */
bool client_filter_parse(struct command_context *ctx, struct client_filter *filter, void *storage);
/* On the session's shard. */
bool client_filter_matches(const struct client_filter *filter, const struct session *session,
                           int64_t now_monotonic_us);

#endif
