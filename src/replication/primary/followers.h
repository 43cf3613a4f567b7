/* followers: Redis, Valkey or weft servers that are this node's replicas (PSYNC), and who asks for a snapshot
 * (SYNC).
 *
 *   records ─▶ commands ─▶ one stream ─▶ backlog: memory, then a file ─▶ followers' sessions
 *              unit.h       order.h       backlog.h                        ▲
 *   partitions ────────────────────────▶ snapshot.h ───────────────────────┘
 *
 * Every shard makes commands of what it changes. All else is shard 0's, which never leaves: a follower's
 * session moves there, and is given a piece whenever it has sent the one before.
 *
 * A *history* is a stream without a hole, and has an ID. It begins at the cut of a snapshot, for which all
 * partitions are held a moment, and ends when nobody is left who might go on with it, or a unit is lost.
 *
 * Invariants
 *  F1 Before a partition's image begins every shard tells what it changes (`round`, `heard`).
 *  F2 A snapshot has exactly the units before its offset.
 *  F3 Who does not know deadlines of fields is never sent one: it is refused, or closed before that unit.
 *  F4 The gate has given the same verdict in each iteration of shard 0 from a snapshot's first image to its
 *     cut. A partition is dropped only after an iteration in which shard 0 did not serve it, so a snapshot of
 *     the node's own partitions lacks none.
 *
 * Nothing here exists before the first follower, or the first job of `save-rdb` (persist/shard/backup.h).
 * Tests: test/blackbox/migration/followers_test.py. */
#ifndef WEFT_REPLICATION_PRIMARY_FOLLOWERS_H
#define WEFT_REPLICATION_PRIMARY_FOLLOWERS_H

#include "replication/replica/primary_link.h"
#include "shard/service.h"

extern const struct service followers_service;

#define FOLLOWERS_MAX     32
#define FOLLOWER_HOST_MAX 256

/* ---- every shard ---- */
/* Before a command empties or swaps databases in all partitions, of which records say nothing to followers;
 * followers_repeat() comes after it. `shard` may be NULL. */
void followers_begin_all(struct shard *shard);
/* Followers get the command that has run, in these words. */
void followers_repeat(const struct command_context *ctx, const struct slice *argv, int argc);
/* They get PUBLISH or SPUBLISH. A partition is locked. */
void followers_repeat_message(struct shard *shard, uint8_t db, enum topic_kind kind, struct slice channel,
                              struct slice message);
bool followers_is_replica(const struct session *session); /* it wants changes, and not only a snapshot */
/* Of the stream: all that has been changed is before it. */
uint64_t followers_offset(const struct node *node);
/* How many say how far they are, and were heard within min-replicas-max-lag, and those that other services
 * count. */
int64_t followers_count_good(const struct node *node, const struct config *config, int64_t now_monotonic_us);
const char *followers_write_error(const struct shard *shard); /* NOREPLICAS while they are too few; or NULL */

/* ---- shard 0: whether and how a snapshot is made ---- */
#define FOLLOWER_ONLY_A_PART PRIMARY_ONLY_A_PART ", so it cannot have a replica"
#define FOLLOWER_OWN_LOAD    "A server or cluster cannot load from itself"

struct snapshot_request {
    bool is_backup;    /* no changes follow it */
    bool is_resumable; /* by PSYNC. redis-cli before 6.2 asks for its backups as an old replica does */
    int64_t asked_us;  /* monotonic */
    uint64_t loader;   /* primary_target.loader */
};
enum snapshot_source {
    SNAPSHOT_OWN,      /* the node's partitions, at one moment */
    SNAPSHOT_GATHERED, /* each from one of its holders; only for a backup */
    SNAPSHOT_DELAYED,  /* the client waits, and is kept alive */
    SNAPSHOT_REFUSED,
};
struct snapshot_verdict {
    enum snapshot_source source;
    const char *reason; /* of a refusal, for the client */
};
/* It is asked for each request in each iteration, at least once a millisecond, until the cut. A snapshot that
 * no longer fits any request is abandoned. Without a gate, all are SNAPSHOT_OWN. */
typedef struct snapshot_verdict snapshot_gate(struct shard *shard, const struct snapshot_request *request);
void followers_set_gate(struct shard *shard, snapshot_gate *gate);

/* ---- shard 0: a snapshot of partitions that other nodes may hold (cluster/backup/backup.h) ---- */
/* A number of the snapshot that waits for the records of all partitions; 0: none does. The other functions
 * need one. */
uint64_t followers_gathering(const struct shard *shard);
bool followers_can_gather(const struct shard *shard); /* false: its thread has enough to write for now */
void followers_add_records(struct shard *shard, unsigned partition, struct slice records);
void followers_forget_partition(struct shard *shard, unsigned partition); /* its records begin again */
void followers_end_gathering(struct shard *shard, bool has_field_ttls, const char *failure); /* NULL: none */

/* ---- for INFO and ROLE: any shard; each field by itself is true ---- */
struct follower_report {
    char host[FOLLOWER_HOST_MAX];
    const char *state; /* Redis's word */
    bool is_online;
    uint16_t port;
    uint64_t offset;
    int64_t heard_us; /* monotonic */
};
struct followers_report {
    uint64_t first; /* of the backlog */
    uint64_t memory_bytes, disk_bytes;
    bool has_history;
    unsigned count;
    struct follower_report of[FOLLOWERS_MAX];
};
void followers_report(const struct node *node, struct followers_report *out);
void followers_reply_role(struct command_context *ctx); /* a master's */
uint64_t followers_memory(const struct node *node);     /* bytes of the backlog there */

#endif
