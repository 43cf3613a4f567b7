/* Forwarding: another server runs a client's commands, and this node passes its replies on.
 *
 * Each client gets a connection of its own, which follows its database and protocol version. So WATCH,
 * blocking commands and WAIT work as they do there. Permissions are checked here; the other server sees the
 * user of replication (replica_credentials()). A transaction is queued here and sent whole with its EXEC.
 *
 * Invariants
 *  F1 A client has one command under way, so memory is one command and one reply for each client. A reply
 *     longer than client-query-buffer-limit closes the client.
 *  F2 Nothing is sent twice. If the connection ends before a command was sent, the client gets an error. If
 *     it ends later, or while keys are watched, the client is closed, as if its own server had stopped.
 *
 * One forwarder for each shard, on its thread. Tests: test/blackbox/upgrade/forward_test.py. */
#ifndef WEFT_REPLICATION_FORWARD_FORWARD_H
#define WEFT_REPLICATION_FORWARD_FORWARD_H

#include "replication/replica/replica.h"

struct forwarder;

struct forwarder *forward_create(struct shard *shard); /* NULL: no memory */
void forward_destroy(struct forwarder *forwarder);     /* may be NULL */

/* Does the command use the data, rather than the connection or this server? */
bool forward_takes(const struct command *command);
/* For service.forward. `target` is NULL if there is none any more; its host must outlive the forwarder. */
enum service_forward forward_command(struct forwarder *forwarder, const struct replica_source *target,
                                     struct session *session, const struct command *command,
                                     const struct slice *argv, int argc);
bool forward_complete(struct forwarder *forwarder, const struct io_completion *completion); /* its own? */
/* Now and then: closes the connections of clients that have gone, or `all`. */
void forward_sweep(struct forwarder *forwarder, bool all);
bool forward_is_idle(const struct forwarder *forwarder); /* it has no connection; true for NULL */

#endif
