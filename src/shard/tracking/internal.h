/* What the files of this directory share. See tracking.h.
 *
 * Locks are taken in this order: a table or the prefixes, one lock of the directory, a pending list. */
#ifndef WEFT_SHARD_TRACKING_INTERNAL_H
#define WEFT_SHARD_TRACKING_INTERNAL_H

#include "shard/hooks.h"

#define DIRECTORY_CHAINS 1021 /* a prime, since a member has every 64th ID */
#define DIRECTORY_LOCKS  32

/* The tracked keys of one partition. */
struct tracking_table {
    struct io_mutex lock;
    struct chain keys;
    struct tracked_key *oldest, *newest;
    uint64_t items, bytes;
    _Atomic uint32_t count; /* of `keys`, for a look without the lock */
};

struct tracking_prefix {
    struct buffer readers; /* a set of readers */
    struct slice name;
    char bytes[];
};

struct tracking {
    struct tracking_table tables[PARTITION_COUNT];
    _Atomic uint64_t table_bytes;
    _Atomic uint64_t remote_nodes; /* whose clients have ever been in a table */
    struct io_mutex prefix_lock;
    struct buffer prefixes; /* pointers to struct tracking_prefix, sorted */
    /* All sessions that have an ID, wherever they are: any of them can be named by REDIRECT. */
    struct io_mutex directory_locks[DIRECTORY_LOCKS];
    struct session *directory[DIRECTORY_CHAINS];
    struct tracking_pending pending[SHARDS_MAX];
};

/* ---- sets of readers: sorted arrays in a buffer ---- */

static inline size_t readers_count(const struct buffer *set)
{
    return buffer_len(set) / sizeof(uint64_t);
}

static inline uint64_t *readers_of(const struct buffer *set)
{
    return (uint64_t *)(void *)set->begin;
}

/* The index of the reader, or of the place where it belongs. */
static inline size_t readers_search(const uint64_t *readers, size_t count, uint64_t reader)
{
    size_t low = 0;
    while (low < count) {
        const size_t middle = low + (count - low) / 2;
        if (readers[middle] < reader)
            low = middle + 1;
        else
            count = middle;
    }
    return low;
}

/* ---- table.c ---- */
/* False: there is no memory, and the reader is not noted. */
bool tracking_table_add(struct shard *shard, unsigned partition, struct slice name, uint64_t reader);
/* Invalidates the key's readers, except `silent_reader`, and forgets them all. */
void tracking_table_invalidate(struct shard *shard, unsigned partition, struct slice name, uint64_t hash,
                               uint64_t silent_reader);
void tracking_table_invalidate_all(struct shard *shard, unsigned partition);
void tracking_table_discard(struct shard *shard); /* empties all tables, and tells nobody */
void tracking_table_free_discarded(struct shard *shard, uint64_t work); /* so many keys at most */
/* The same, and evicts as many keys that are beyond the limits. True: there is more to do. */
bool tracking_table_trim(struct shard *shard, uint64_t work);
void tracking_table_free(struct tracking_table *table);

/* ---- broadcast.c ---- */
static inline size_t broadcast_prefix_count(const struct buffer *prefixes)
{
    return buffer_len(prefixes) / sizeof(struct tracking_prefix *);
}

static inline struct tracking_prefix **broadcast_prefixes(const struct buffer *prefixes)
{
    return (struct tracking_prefix **)(void *)prefixes->begin;
}

/* Subscribes to all of the prefixes, or without memory to none that is new: then it returns false. */
bool broadcast_subscribe(struct shard *shard, struct session *session, const struct slice *names,
                         size_t count);
void broadcast_unsubscribe(struct shard *shard, struct session *session); /* from all */
void broadcast_note(struct shard *shard, struct slice key, uint64_t silent_reader);
/* Invalidates one key for this client alone, if it is under one of its prefixes. */
void broadcast_invalidate(struct shard *shard, const struct session *session, struct slice key);
void broadcast_send(struct shard *shard); /* what this shard has noted */

/* ---- queue.c ---- */
/* For a client of this node, or its REDIRECT target. Nothing happens if it does not track such keys now. */
void queue_post(struct shard *shard, uint64_t client_id, enum invalidation_kind kind, struct slice bytes);
void queue_post_to_everyone(struct shard *shard, unsigned spared_modes); /* INVALIDATE_ALL */
void queue_deliver_pending(struct shard *shard);
bool queue_client_exists(struct shard *shard, uint64_t client_id);
void queue_set_mode(struct shard *shard, struct session *session, uint8_t mode, uint64_t redirect,
                    uint64_t redirect_link);

#endif
