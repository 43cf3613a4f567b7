/* Keeps Redis Sentinels from undoing an operator's REPLICAOF NO ONE.
 *
 * Sentinels remember every replica of their master, and make one that claims to be a primary a replica again.
 * That would erase all writes since a migration. So such a node is *detached*, also across restarts, and
 * refuses their REPLICAOF and CLIENT KILL. That ends when an operator makes it a replica, or when a Sentinel
 * announces it as its master: Sentinels that manage the node must be able to demote it.
 *
 * Thread: any shard. Tests: test/blackbox/migration/promotion_test.py. */
#ifndef WEFT_REPLICATION_REPLICA_PROMOTION_H
#define WEFT_REPLICATION_REPLICA_PROMOTION_H

#include "shard/service.h"

bool promotion_refuses(struct command_context *ctx); /* true: it has replied with an error */
void promotion_note_replicaof(struct command_context *ctx, bool promotes); /* the role is about to change */

/* For the replica's service. */
void promotion_start(struct shard *shard);
void promotion_note_message(struct command_context *ctx, enum topic_kind kind);

#endif
