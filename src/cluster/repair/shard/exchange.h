/* One end of a partition's repair (crdt/repair/repair.h), for exchange.c and receiver.c. The
 * partition is held. */
#ifndef WEFT_CLUSTER_REPAIR_SHARD_EXCHANGE_H
#define WEFT_CLUSTER_REPAIR_SHARD_EXCHANGE_H

#include "cluster/shard/peers.h"
#include "crdt/repair/repair.h"
#include "io/spill.h"

#define STEP_WORK 128

struct cluster_exchange {
    struct cluster_exchange *next;
    struct cluster *cluster;
    struct parcel *first; /* that has begun it; a receiver sends it back with the result */
    struct repair_source *source;
    struct repair_receiver *receiver;
    enum repair_status status;
    struct buffer out;
    uint32_t echoes; /* of its route, when it last made progress */
    int64_t holds_since_us;
    /* a source's parcels that wait while the link is congested */
    struct letter *input, *input_last;
    size_t input_at;
    /* a receiver's */
    bool has_opened, is_reported; /* the cluster thread knows that it is staged */
    bool stays_open;              /* repair_receiver_stay_open() */
    uint64_t tie;                 /* the last that the source has named (../pass.c); or 0 */
    uint64_t number;              /* of the parcel that has begun or last refreshed it */
    struct spill spool;           /* its memory counts in cluster->staged_bytes */
    uint64_t unwritten_bytes;     /* its part of cluster->unwritten_bytes */
    bool has_news;                /* the source has seen changes that this node has not */
    bool has_missing;             /* the source may lack keys, or this node by its eviction policy */
    uint32_t large_removals;      /* crdt_large_removals() at its start */
    uint64_t joined_keys;         /* that have changed visibly */
};

/* ---- exchange.c ---- */
struct cluster_exchange *exchange_create(struct peers_shard *own, unsigned p); /* NULL: no memory */
void exchange_destroy(struct cluster_exchange *exchange);
bool exchange_is_congested(const struct cluster_exchange *exchange);
void exchange_note_progress(struct cluster_exchange *exchange);
bool exchange_is_abandoned(const struct cluster_exchange *exchange);
void exchange_post(struct peers_shard *own, struct parcel *parcel); /* to the cluster thread */
/* False: no memory. If a CANCEL or an ABORT is lost, the other end times out. */
bool exchange_answer(struct peers_shard *own, const struct parcel *to, enum parcel_kind kind,
                     struct slice bytes);
void exchange_flush(struct peers_shard *own, struct cluster_exchange *exchange);

/* ---- staging.c: the receiver's spool ---- */
struct repair_receiver *staging_create_receiver(struct cluster_exchange *exchange,
                                                struct repair_tree *tree); /* NULL: no memory */
/* True: the disk is at work, so call it again. */
bool staging_keep_bound(struct peers_shard *own, struct cluster_exchange *exchange);
void staging_count_unwritten(struct cluster_exchange *exchange, uint64_t bytes);
bool staging_is_intact(struct cluster_exchange *exchange, struct crdt *crdt); /* may pause */

/* ---- receiver.c ---- */
void peers_receiver_open(struct peers_shard *own, struct cluster_partition *part,
                         struct parcel *parcel);                                   /* takes it */
void peers_receiver_skip(struct peers_shard *own, struct cluster_partition *part); /* without a failure */
void peers_receiver_feed(struct peers_shard *own, struct cluster_partition *part,
                         const struct parcel *parcel);
enum peers_progress peers_receiver_run(struct peers_shard *own, unsigned p, int64_t until_us);

#endif
