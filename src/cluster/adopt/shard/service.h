/* Shard 0's part of an adoption (cluster/adopt/adoption.h). It converts one partition at a time:
 *
 *     the partition's keys ── dumped ──▶ stash ── after a flush ──▶ derived_write()
 *
 * The caller of each function holds the partition. */
#ifndef WEFT_CLUSTER_ADOPT_SHARD_SERVICE_H
#define WEFT_CLUSTER_ADOPT_SHARD_SERVICE_H

#include "crdt/partition/derived.h"
#include "io/spill.h"
#include "shard/service.h"

extern const struct service adopt_service;

/* ---- keys.c ---- */

/* All zeros at first. */
struct stash {
    struct buffer keys; /* dumped */
    size_t done;        /* bytes of those that are written */
    uint16_t db;        /* how far the partition has been read */
    uint64_t cursor;
    struct spill large_values;
};

bool stash_some_keys(struct shard *shard, struct partition *partition, struct stash *stash); /* true: more */
/* After the flush. True: the partition still has pages to return, which a large value needs. */
bool stash_free_some(struct partition *partition, const struct stash *stash);
/* Writes some keys, or ends the partition's source if none is left. 0, or -errno, after which the stash is
 * useless. */
int stash_write_keys(struct crdt *crdt, struct stash *stash, uint64_t origin);
void stash_free(struct stash *stash); /* it can be used again */

#endif
