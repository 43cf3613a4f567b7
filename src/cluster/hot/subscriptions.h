/* A holder's part of hot replicas (copies.h): which nodes have copies of which keys, and what it tells them.
 *
 * A subscription ends with the first change of its key, or after the copies' lease. Keys go by a hash and
 * without their database, so a collision only voids a copy too many.
 *
 * LINK_HOT has a hot_news byte, and then:
 *     HOT_NEWS_KEY        partition u8 | key hash
 *     HOT_NEWS_PARTITION  partition u8
 *     HOT_NEWS_ALIVE      the version of the sender's map. Repeated while the receiver has subscriptions */
#ifndef WEFT_CLUSTER_HOT_SUBSCRIPTIONS_H
#define WEFT_CLUSTER_HOT_SUBSCRIPTIONS_H

#include "base/crc.h"
#include "cluster/hot/copies.h"
#include "crdt/lattice/codec.h"

struct cluster;
struct hot_table;

enum hot_news { HOT_NEWS_KEY, HOT_NEWS_PARTITION, HOT_NEWS_ALIVE };

struct hot_subscribers {
    _Atomic int64_t bytes;                  /* of all partitions' tables */
    _Atomic int64_t until_us[ORIGIN_NODES]; /* monotonic: the node's last subscription ends then */
};

static inline uint32_t hot_key_hash(struct slice key)
{
    return crc32c(0, key.ptr, key.len);
}

/* ---- on a shard that holds the partition ---- */

/* False: the partition has too many, or there is no memory. */
bool hot_subscribe(struct cluster *cluster, unsigned partition, struct slice key, unsigned node,
                   int64_t now_us);
/* For each change record of a partition that has a table. True: the cluster thread has to be woken. */
bool hot_note_change(struct cluster *cluster, const struct record *record, int64_t now_us);

#endif
