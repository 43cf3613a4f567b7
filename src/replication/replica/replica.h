/* replica: the node follows a Redis or Valkey, its *master*, until it is told to stop (REPLICAOF). The way in
 * for data that is in use: docs/start/migration.md.
 *
 *   master ──▶ link: greeting, PSYNC ──▶ copy: a snapshot in place of all data ──▶ stream: its commands
 *                └────────── +CONTINUE: the master still has what was missed ──────────▲
 *
 * All of that is shard 0's, in slices beside its clients: it is the one shard that never ends. The master's
 * commands take their partitions as a client's do, and pass the same mutators; so the log, those who wait or
 * listen, and WATCH hear of them. Other shards only know the node's *role*, one word.
 *
 * Invariants
 *  R1 Outside REPLICA_LOADS the data is what the master had at one moment, which `offset` names: a command or
 *     transaction is played when all of it is there. (But for what clients write, if they may.)
 *  R2 Nothing of the master is passed over in silence. What concerns no data (scripts)
 *     is logged; at anything else that weft cannot do it *halts*, says why, and waits for the
 *     next REPLICAOF.
 *  R3 Only the master lets keys die: for its commands no deadline has passed; for clients what is dead is
 *     hidden.
 *  R4 Data is dropped for a snapshot only when all of that has arrived, and is found good.
 *  R5 Nobody sees half a snapshot: clients hear -LOADING, and the log rests, so that a restart finds what was
 *     there before, or all.
 *
 * Tests: test/blackbox/migration/replica_test.py. */
#ifndef WEFT_REPLICATION_REPLICA_REPLICA_H
#define WEFT_REPLICATION_REPLICA_REPLICA_H

#include "shard/service.h"

extern const struct service replica_service;

/* replica_role(); 0: the node follows nobody. */
enum replica_role {
    REPLICA_FOLLOWS = 1 << 0,
    REPLICA_DOWN = 1 << 1,  /* ... but is not linked, or has not got the data yet */
    REPLICA_LOADS = 1 << 2, /* its data is being replaced; this may outlast REPLICA_FOLLOWS */
};

#define REPLICA_WHY_MAX 256

/* For INFO. Times are monotonic; 0: never. */
struct replica_report {
    char id[NODE_ID_LEN + 1];  /* of the master's history that the data is from; "": of none */
    char why[REPLICA_WHY_MAX]; /* the link is down; "": nothing has failed since it was up */
    int64_t offset, read_offset;
    int64_t heard_us, down_us, loads_us;
    uint64_t copy_bytes, arrived_bytes, loaded_bytes; /* of the snapshot under way; copy_bytes 0: not known */
    uint64_t bytes_in, copies, resumes, left_out;
    uint8_t role;
    bool is_copying, has_halted;
};

/* ---- every shard ---- */
void replica_configure(struct shard *shard); /* `replicaof` has been set, perhaps to what it was */
unsigned replica_role(const struct shard *shard) __attribute__((pure)); /* as this shard acts by it */
/* ROLE. False: the node follows nobody, and nothing is replied. */
bool replica_reply_role(struct command_context *ctx);
bool replica_has_halted(const struct node *node); /* any thread */

/* The master as a client; NULL: it is not linked, or this is not shard 0. */
struct session *replica_session(struct shard *shard);
void replica_hang_up(struct shard *shard); /* CLIENT KILL of that session */

#endif
