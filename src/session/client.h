/* client: what the CLIENT family shows of a session. */
#ifndef WEFT_SESSION_CLIENT_H
#define WEFT_SESSION_CLIENT_H

#include "session/session.h"

/* A cluster member's client IDs rise by this from a random start, and their remainder is its node ID. So
 * they are unique in the cluster, and fit into 31 bits for the first 33 million connections. */
#define CLIENT_ID_NODES 64U

/* The node that has a member's client. */
static inline unsigned client_id_node(uint64_t id)
{
    return id % CLIENT_ID_NODES;
}

/* Appends the session's line of CLIENT INFO and ACL LOG, with its line end. It has only Redis's fields:
 * go-redis fails on any other. `running` is the command it runs now and `argv_bytes` the bytes of its
 * arguments (NULL and 0: it runs none). `now_us`: wall clock. `shard`: where it lives. */
void client_describe(struct reply *out, const struct session *session, const struct command *running,
                     uint64_t argv_bytes, int64_t now_us, uint16_t shard);
/* The same for CLIENT LIST, where the line ends with weft's own field `shard`. */
void client_describe_in_list(struct reply *out, const struct session *session, const struct command *running,
                             uint64_t argv_bytes, int64_t now_us, uint16_t shard);

/* Types of clients as CLIENT LIST TYPE and CLIENT KILL TYPE name them. Masters and replicas are known but not
 * had. */
enum client_type {
    CLIENT_TYPE_NORMAL,
    CLIENT_TYPE_REPLICA,
    CLIENT_TYPE_MASTER,
    CLIENT_TYPE_PUBSUB,
    CLIENT_TYPE_NONE
};
enum client_type client_type_named(struct slice name); /* CLIENT_TYPE_NONE: no such type */
enum client_type client_type(const struct session *session);
/* The letters of CLIENT LIST, in `text`. */
#define CLIENT_FLAGS_MAX 16
struct slice client_flags(const struct session *session, char text[CLIENT_FLAGS_MAX]);

#endif
