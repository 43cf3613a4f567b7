/* A connection to a Redis, Valkey or weft primary: the handshake, the bytes that arrive, and the
 * acknowledgements. Its owner is a replica (replica.h) or a load, and decides what becomes of the bytes.
 *
 *   PING · AUTH · REPLCONF ... · PSYNC id offset ──▶ +CONTINUE [id]                           ──▶ commands
 *                                                 └─▶ +FULLRESYNC id offset · $length, $EOF:mark ──▶ snapshot
 *
 * The input outlasts the connection, so what a primary has sent before it died is not lost.
 *
 * Thread: its shard's. Memory: a megabyte and the bytes of one iteration, unless the owner needs more for one
 * command. A primary that sends faster waits.
 * Tests: test/blackbox/migration/replica_test.py, test/unit/server/replica_test.c. */
#ifndef WEFT_REPLICATION_REPLICA_PRIMARY_LINK_H
#define WEFT_REPLICATION_REPLICA_PRIMARY_LINK_H

#include <stdlib.h>

#include "shard/service.h"

#define PRIMARY_REDIAL_US 1000000 /* from one attempt to the next */
#define PRIMARY_ERROR_MAX 256

/* Words that a weft primary shares with this client. */
#define PRIMARY_LOADER      "weft-loader-" /* a capability, before primary_target.loader */
#define PRIMARY_ONLY_A_PART "This node holds only a part of the cluster's data"

/* A place in a primary's history. */
struct replica_place {
    char id[NODE_ID_LEN + 1]; /* "": none */
    int64_t offset;           /* bytes of its stream */
};

/* Whom to call, and what to say. The link keeps no pointer to it. */
struct primary_target {
    const char *host;
    uint16_t port;
    bool has_tls;
    struct slice user, password; /* either may be empty */
    /* Where the primary, and so its Sentinels, can reach this node. 0 and empty: it is not told. */
    int64_t own_port;
    struct slice own_host;
    uint64_t loader;   /* not 0: for a load, which a weft primary refuses to its own cluster */
    bool takes_backup; /* a snapshot without a place will do, if the primary refuses PSYNC */
};

/* primary_target.loader of a standalone node. That of a cluster member is its origin. */
static inline uint64_t primary_loader_of(const struct node *node)
{
    return strtoull(node->run_id + NODE_ID_LEN - 16, NULL, 16) | 1;
}

enum primary_news {
    PRIMARY_NEEDS_INPUT,
    PRIMARY_GOES_ON,
    PRIMARY_CONTINUES,      /* commands follow. The history may have a new ID */
    PRIMARY_OFFERS,         /* a snapshot at `offered`; the handshake goes on */
    PRIMARY_SENDS_SNAPSHOT, /* see `snapshot` */
    PRIMARY_FAILED,         /* see `error` */
};

struct primary_link {
    struct shard *shard;
    struct io_conn *conn; /* until IO_CLOSED */
    bool is_connected;    /* or has been, since it was dialled */
    struct replica_place offered;
    struct {
        uint64_t length; /* 0, if it ends with the mark */
        bool has_mark;
        char mark[NODE_ID_LEN];
    } snapshot;
    char error[PRIMARY_ERROR_MAX]; /* printable, and without the password */
    uint64_t bytes_in;
    int64_t heard_us; /* monotonic, like all times here */
    /* The owner sets these: */
    bool owes_ack;
    int64_t stream_awaited_us; /* since then the primary may be waiting for an ACK; 0: it is not */
    /* private */
    bool closes, is_paused, has_asked;
    int lost; /* nothing more comes: errno */
    uint8_t greeting;
    struct {
        char *bytes;
        size_t at, end, capacity;
    } in;
    struct reply out; /* is being sent, unless empty */
    int64_t hungry_us, spoken_us;
    const char *tls_failure; /* of the last connection; static. NULL: none */
};

void primary_link_init(struct primary_link *link, struct shard *shard);
/* These two need `conn` to be NULL. */
void primary_link_dial(struct primary_link *link, const struct primary_target *target);
void primary_link_free(struct primary_link *link);
void primary_link_close(struct primary_link *link); /* also drops the input */
/* True: the completion was the link's. */
bool primary_link_complete(struct primary_link *link, const struct io_completion *completion);

/* One step of the handshake, for a node whose data is at *place. */
enum primary_news primary_link_greet(struct primary_link *link, const struct primary_target *target,
                                     struct replica_place *place);

static inline struct slice primary_link_input(const struct primary_link *link)
{
    return (struct slice){link->in.bytes ? link->in.bytes + link->in.at : "", link->in.end - link->in.at};
}

static inline void primary_link_consume(struct primary_link *link, size_t len)
{
    DCHECK(len <= link->in.end - link->in.at);
    link->in.at += len;
}

/* ---- once in each iteration ---- */

/* For an owner that needs more input. True: none will come, and `error` says why. */
bool primary_link_has_failed(struct primary_link *link, const struct primary_target *target);
/* Sends an ACK if one is due. Either offset may be -1: without `applied` it only says that the node lives. */
void primary_link_acknowledge(struct primary_link *link, int64_t applied, int64_t durable);
void primary_link_control_flow(struct primary_link *link, bool needs_input);
int64_t primary_link_due_us(const struct primary_link *link);

#endif
