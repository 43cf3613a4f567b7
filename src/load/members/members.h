/* The target of loads where keys merge: shard 0's part of cluster/barrier/barrier.h.
 *
 * The node that has staged the file is the *coordinator*. With home keys, that is the home. Each partition
 * has one *writer* among its holders, so a key gets its dots once, and replicates like any other write.
 *
 *     target.c   the coordinator's steps, which mostly wait for the barrier
 *     member.c   what every member does in each step of the barrier
 *     sender.c   the coordinator reads the file, and sends each key to its writer
 *     writer.c   stores keys
 *     status.c   texts for LOAD STATUS
 *
 *     LINK_LOAD_KEYS   0 u8 | attempt u64 | MEMBERS_ITEMS u8 | the next bytes of a stream of items
 *                      0 u8 | attempt u64 | MEMBERS_ACK u8 | bytes: it has stored all whole items in so many
 *     item             kind u8 | database u8 | RDB type u8 | had module metadata u8 | expiry time u64 |
 *                      name | value, both with their lengths
 *
 * Bounds: one key and MEMBERS_WINDOW_BYTES for each writer. Tests: test/blackbox/load/members_test.py. */
#ifndef WEFT_LOAD_MEMBERS_MEMBERS_H
#define WEFT_LOAD_MEMBERS_MEMBERS_H

#include "cluster/barrier/barrier.h"
#include "load/loader.h"
#include "store/rdb/rdb_file.h"

#define MEMBERS_WINDOW_BYTES (1U << 20)
#define MEMBERS_SUPERSEDED   "another load has taken its place"

enum members_message { MEMBERS_ITEMS, MEMBERS_ACK };

enum members_item {
    MEMBERS_KEY,
    MEMBERS_NOTE, /* an AUX field behind a key. KeyDB stores the TTLs of elements in these */
    MEMBERS_END,  /* to every member, behind the function libraries */
};

/* One end of a stream of items. */
struct members_stream {
    struct buffer bytes;
    size_t done;           /* of those: sent, or stored */
    uint64_t total, acked; /* bytes that have been sent or received; acknowledged */
};

struct members_sender {
    struct rdb_file file;
    struct rdb_file_visitor visitor;
    unsigned last_writer;
    struct members_stream streams[ORIGIN_NODES];
};

struct members_writer {
    struct load_snapshot *snapshot;
    bool is_home_key; /* the one that is being stored */
    struct members_stream stream;
    uint64_t position;    /* of this node's frames, which the members must have before the next window */
    uint64_t newer_bytes; /* of keys since then */
    uint32_t event_classes;
};

struct loader_member {
    struct shard *shard;
    struct cluster *cluster;
    struct barrier_report report;
    struct barrier_orders orders;
    struct barrier_record record; /* in the WAL */
    uint64_t orders_version, revision;
    bool has_news;
    enum loader_pace pace;
    unsigned flushed;              /* partitions */
    struct members_sender *sender; /* or NULL */
    struct members_writer writer;
    char text[LOADER_TEXT_MAX];
};

extern const struct loader_target loader_members_target;

/* NULL on other shards, on a standalone server, and before the node has read its files. */
static inline struct loader_member *members_state(const struct shard *shard)
{
    return loader_state(shard)->member;
}

static inline enum loader_pace members_pace(const struct loader_member *member)
{
    return member->has_news ? LOADER_WORKS : member->pace;
}

/* ---- member.c ---- */
void members_run(struct shard *shard); /* in each iteration of a member's shard 0, before the loader's step */
void members_stop(struct shard *shard);
void members_fail(struct loader_member *member, enum barrier_cause cause); /* ends the present attempt */
void members_finish_task(struct loader_member *member);
void members_begin_message(const struct loader_member *member, struct buffer *out, enum members_message kind);
void members_send(struct loader_member *member, unsigned node, struct buffer *message);

/* ---- sender.c ---- */
bool members_is_home_key(const struct loader_member *member, struct slice name);
void members_trim(struct members_stream *stream);         /* drops the bytes that are done */
bool members_begin_sending(struct loader_member *member); /* false: no memory */
enum loader_pace members_send_file(struct loader *loader);
void members_send_ends(struct loader_member *member);
bool members_send_rest(struct loader_member *member); /* true: all is stored */
void members_end_sending(struct loader_member *member);

/* ---- writer.c ---- */
bool members_lock(struct loader *loader); /* like loader_lock(), for the next three */
bool members_write(struct loader_member *member, enum members_item kind, const struct rdb_file_key *item);
int members_write_library(struct loader_member *member, struct slice code); /* an RDB result */
void members_unlock(struct loader *loader);
enum loader_pace members_write_received(struct loader *loader);
void members_end_writing(struct loader_member *member);

/* ---- status.c. Texts are valid until the next call ---- */
const char *members_find_wait(struct loader_member *member); /* NULL: the barrier does not wait */
const char *members_error(const struct loader *loader);      /* why its last attempt has ended early */
void members_describe(const struct loader *loader, struct loader_status *status);

#endif
