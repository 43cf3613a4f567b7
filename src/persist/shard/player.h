/* player: runs the commands that a Redis or Valkey has written into its append-only file or its replication
 * stream. Both carry the same commands, so both go through this one player.
 *
 *   bytes ──▶ parser ──▶ queue, inside MULTI ──▶ handlers
 *
 * The commands have run once already, so nothing that refuses a client applies (permissions, READONLY,
 * maxmemory), and no TTL counts as passed: a later command may prolong it.
 *
 * Invariants
 *  Y1 Nothing is skipped in silence. A command is applied, or left out with a warning if it changes no data
 *     that weft has (scripts), or the player fails and names it.
 *  Y2 A transaction runs when its EXEC has arrived, with all its partitions locked. If one of its commands
 *     fails, those before it have run.
 *
 * Thread: its shard's. Memory: one transaction.
 * Tests: test/blackbox/migration/import_test.py, replica_test.py, test/unit/server/replica_test.c. */
#ifndef WEFT_PERSIST_SHARD_PLAYER_H
#define WEFT_PERSIST_SHARD_PLAYER_H

#include "command/command.h"
#include "resp/parser.h"

#define PLAYER_ERROR_MAX 200

enum player_source {
    /* The caller has locked all partitions. Commands do not count in the statistics. */
    PLAYER_FILE,
    /* The player locks partitions as a client does. A transaction is at most client-query-buffer-limit
     * long. */
    PLAYER_MASTER,
    /* The same, but the caller has locked all partitions. */
    PLAYER_LOAD,
};

enum player_result {
    PLAYER_GOES_ON,
    PLAYER_NEEDS_INPUT,
    PLAYER_WAITS, /* for a partition, as the session says; give it the same bytes again */
    PLAYER_FAILED,
};

/* One command as it will run. */
struct player_command {
    const struct command *command;
    struct slice *argv;
    int argc;
    uint64_t offset; /* of its first byte in the input */
};

/* The owner sets the first three fields, may set the offsets, `lacks_db` and `is_of_valkey` between
 * transactions, and clears `wants_ack` and `functions_left_out` when it has acted on them. All else starts as
 * zero. */
struct player {
    struct shard *shard;
    struct session *session; /* the owner's; holds the selected database */
    enum player_source source;
    uint64_t offset;             /* of the next byte of the input */
    uint64_t played_offset;      /* all before it has run; behind `offset` inside a transaction */
    uint64_t writes;             /* commands that have run and may have changed data */
    uint64_t functions_left_out; /* SCRIPT commands, which Redis sent before 7.0 */
    bool wants_ack;              /* REPLCONF GETACK has come */
    bool lacks_db;               /* its database does not exist here, until the next SELECT */
    bool is_of_valkey;           /* as the snapshot before the commands says */
    bool in_multi;
    /* After PLAYER_FAILED: a sentence of printable characters without its end, and where the command
     * begins. */
    char error[PLAYER_ERROR_MAX];
    uint64_t error_offset;
    /* private */
    struct resp_parser parser;
    struct resp_args args;
    struct player_command *queue; /* owns each argv */
    size_t queue_count, queue_capacity;
    uint64_t queue_bytes;
};

/* Takes at most one command from the front of `input`. *consumed bytes are done with; the others have to come
 * again. */
enum player_result player_step(struct player *player, struct slice input, size_t *consumed);
/* Forgets an unfinished command or transaction. */
void player_discard(struct player *player);
void player_free(struct player *player);

#endif
