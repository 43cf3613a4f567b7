/* A cluster member's copy of the home keys: a sibling for each partition (keyspace.h), without dots.
 *
 * A sibling is under the lock of its partition, so commands on home keys run on all shards. What orders them
 * is the home log (cluster/home/shard/log.h). The lock of HOME_PARTITION also guards the place in that log up
 * to which the WAL has the keys, because the entries are records of that partition in all files.
 *
 * Only the home's siblings are changed by commands, expiry and eviction. Any other is a replica: it hides
 * expired keys, and changes only by the home's records, while HOME_PARTITION is locked too. */
#ifndef WEFT_STORE_HOME_H
#define WEFT_STORE_HOME_H

#include "base/buffer.h"
#include "io/mutex.h"
#include "record/load_record.h"
#include "store/home_mark.h"
#include "store/keyspace.h"

#define HOME_PARTITION (PARTITION_COUNT - 1)

struct home_image;

/* For reads of a follower's copy (cluster/forward/replica_reads.c). Any thread may read it. */
struct home_replica {
    /* From the cluster thread. The first is cleared before anything but an entry changes a sibling. */
    _Atomic bool is_readable;
    _Atomic uint64_t generation; /* from 1; rises with each copy or patch. Within one, the log only grows */
    _Atomic uint64_t committed;  /* an index of that log */
    /* From shard 0, before it unlocks the siblings that it has changed. */
    _Atomic uint64_t applied;         /* the index of the last entry */
    _Atomic uint64_t patterns_digest; /* of the patterns as of that entry; 0: the keys are void */
};

struct home_store {
    struct partition partitions[PARTITION_COUNT];
    unsigned first, end; /* those that exist */

    /* Under the lock of HOME_PARTITION. */
    struct home_mark mark;
    struct buffer settings;  /* of cluster/home/. They travel and are stored with the data */
    struct load_record load; /* likewise */
    bool is_switching;       /* from one whole state to another; no snapshot may end in between */
    /* Brings `mark` and the images up to all operations that have ended. NULL: there is no writer. */
    void (*flush)(struct store_env *env);
    /* What loading has found besides the keys (persist/wal/home_replay.h): */
    bool has_torn_switch;    /* the WAL ends in the middle of a switch, which was left out */
    struct buffer recent[2]; /* its newest entries, each with its length; the older ones first */

    /* Any thread may read these. The siblings become writable, or replicas, one at a time. */
    alignas(64) _Atomic uint64_t writer_term; /* in which some are writable; 0: none is */
    _Atomic bool is_open;                     /* those that the reader has locked are writable */
    _Atomic bool has_images;
    _Atomic uint64_t last_image_id;
    /* The entry with this node's newest operation. Read the index first. UINT64_MAX: one was lost. */
    _Atomic uint64_t newest_term, newest_index;
    /* The last entry with settings: the term's first, or a step of a move. It counts for all keys. */
    _Atomic uint64_t settings_index;
    /* The highest past term of this node that ended with uncommitted entries, or after its lease. All that
     * has run in its later past terms may be answered at any time. Set before the next term opens. */
    _Atomic uint64_t failed_term;
    /* Not 0: this node is the home, and cannot commit the entries after this one (cluster/home/commits.c). */
    _Atomic uint64_t stuck_index;

    alignas(64) struct home_replica replica;

    /* For the end of the home log, and for `images`, which changes only with HOME_PARTITION locked too. */
    alignas(64) struct io_mutex lock;
    struct home_image *images; /* persist/wal/home_image.h */
};

/* With the siblings of the partitions from `first` up to `end`. NULL: no memory or address space. */
struct home_store *home_store_create(uint16_t databases, const struct slab_memory *memory, size_t limit_bytes,
                                     unsigned first, unsigned end);
void home_store_destroy(struct home_store *store);    /* may be NULL */
void home_store_drop_first(struct home_store *store); /* frees that sibling */

/* Without the locks this is a hint. `only_volatile`: keys with a TTL. */
bool home_store_has_keys(const struct home_store *store, bool only_volatile);
/* Is a replica as it was created: without keys, and with its databases in their order? */
bool home_store_is_blank(const struct home_store *store);

static inline struct home_store *home_store_of(const struct partition *sibling)
{
    return OWNER_OF(sibling - sibling->id, struct home_store, partitions);
}

/* Of a cluster member's keyspace. */
static inline struct home_store *home_store_in(struct partition *const *partitions)
{
    return OWNER_OF(partitions[0]->sibling, struct home_store, partitions);
}

/* Before the holder of that partition's lock uses its home keys. */
static inline struct partition *home_store_open(struct home_store *store, unsigned id, struct store_env *env)
{
    DCHECK(id >= store->first && id < store->end);
    partition_hold(&store->partitions[id], env);
    return &store->partitions[id];
}

#endif
