/* What the files of shard/migrate/ share. Everything here belongs to one shard's thread. */
#ifndef WEFT_SHARD_MIGRATE_INTERNAL_H
#define WEFT_SHARD_MIGRATE_INTERNAL_H

#include "base/sha1.h"
#include "shard/migrate/migrate.h"

struct migrate_key {
    struct key key;
    struct partition *partition;
    int64_t deadline_ms;
    uint64_t version;           /* of its watch (store/follow.h); 0: it is not watched */
    uint8_t digest[SHA1_BYTES]; /* of a stream's payload */
    bool is_accepted;           /* by the target */
};

struct migration {
    struct migration *next;
    struct session *session;   /* NULL: it has ended, and only its watches are left */
    struct migrate_link *link; /* while it is sending */
    struct slice *argv;        /* a copy, into which the keys point */
    struct reply error;        /* the first one, as RESP */
    uint32_t key_count;
    struct migrate_key keys[]; /* those that exist */
};

struct migrate_shard {
    struct migration *migrations;
    struct migrate_link *links;
    uint32_t link_count;
};

static inline struct migrate_shard *migrate_state(const struct shard *shard)
{
    return service_state(shard, &migrate_service);
}

/* ---- link.c ---- */

struct migrate_request {
    struct slice host;
    int64_t port, timeout_ms;
    struct reply handshake; /* AUTH, if there is a password, and SELECT */
    uint32_t handshake_count;
    struct reply restores; /* one command for each key */
};

/* Starts sending, or sets migration->error. The caller frees what is left of the request's buffers. */
void migrate_link_start(struct shard *shard, struct migration *migration, struct migrate_request *request);
void migrate_link_close(struct shard *shard, struct migrate_link *link);
bool migrate_links_complete(struct shard *shard, const struct io_completion *completion);
void migrate_links_expire(struct shard *shard);
int64_t migrate_links_due_us(const struct shard *shard);
void migrate_links_free(struct shard *shard); /* the shard is being destroyed */

#endif
