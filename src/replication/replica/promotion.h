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

#include "shard/disk_wait.h"

bool promotion_refuses(struct command_context *ctx); /* true: it has replied with an error */
/* The role is about to change. True: promotion_store_marker() has to follow. */
bool promotion_note_replicaof(struct command_context *ctx, bool promotes);

struct promotion_marker {
    struct disk_job job;
    const _Atomic bool *is_detached;
    bool persists;
};

/* On shard 0: makes the reply wait until a file says whether the node is detached (shard/disk_wait.h). */
void promotion_store_marker(struct shard *shard, struct scatter_part *part, struct promotion_marker *marker);

/* For the replica's service. */
void promotion_start(struct shard *shard);
void promotion_note_message(struct command_context *ctx, enum topic_kind kind);

#endif
