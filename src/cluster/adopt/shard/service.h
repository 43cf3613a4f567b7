/* The shards' part of an adoption (cluster/adopt/adoption.h).
 *
 *     files of 0.1.0 ─▶ history ─▶ stash: commands ────┬─▶ (the node catches up) ─┬─▶ handlers
 *     the partition's keys ──────▶ stash: dumped keys ─┘                          └─▶ derived_write()
 *
 * Each function takes a partition that its caller holds. */
#ifndef WEFT_CLUSTER_ADOPT_SHARD_SERVICE_H
#define WEFT_CLUSTER_ADOPT_SHARD_SERVICE_H

#include "cluster/adopt/adoption.h"
#include "cluster/adopt/basis.h"
#include "crdt/partition/derived.h"
#include "io/spill.h"
#include "shard/service.h"

#define HISTORY_WRITES 256 /* of a partition that a basis remembers */

extern const struct service adopt_service;

/* What the files of a member of 0.1.0 say about one partition. */
struct history {
    bool is_member, is_half_copied;
    struct buffer stamps;       /* the newest of each origin */
    struct basis_write *writes; /* a ring of the last HISTORY_WRITES; or NULL */
    uint64_t write_count;
    /* This node's changes, as records whose keyspace is a database. Amounts are text. Values that the
     * partition has are left out. */
    struct buffer own;
    uint64_t dropped;         /* the newest stamp that had no room there */
    struct history_standing { /* as 0.1.0 stored it */
        int64_t aside_ms;     /* since when it was cut off from most members; 0: it was not */
        uint64_t nodes, lineage;
        int64_t since_ms;
    } standing;
};

struct stash {
    struct buffer commands; /* or dumped keys */
    size_t done;            /* bytes */
    uint16_t db;            /* how far the keys have been read */
    uint64_t cursor;
    bool has_spilled; /* some values are in `large_values` */
};

struct adoption_work {
    struct store_peers load_hooks;
    struct history histories[PARTITION_COUNT];
    struct stash stashes[PARTITION_COUNT];
    struct spill large_values; /* keys.c */
};

/* ---- service.c; no partition ---- */
bool adopt_open(struct cluster *cluster); /* before there are shards. False: no memory */
void adopt_close(struct cluster *cluster);

/* ---- history.c ---- */
void history_set_hooks(struct cluster *cluster);
void history_take_record(struct cluster *cluster, const struct partition *partition); /* env->applied */
uint64_t history_name(uint8_t db, struct slice key, const struct slice *element);
bool history_has_element(const struct record *record); /* as its first argument */
void history_free(struct history *history);

/* ---- keys.c ---- */
bool stash_some_keys(struct shard *shard, struct partition *partition, struct stash *stash); /* true: more */
bool stash_free_some(struct partition *partition); /* after its flush. True: it still has pages to return */
/* Writes about `bytes` of them. 0, or -errno, after which the stash is useless. */
int stash_write_keys(struct shard *shard, struct crdt *crdt, struct stash *stash, size_t bytes,
                     struct derived_job *job);

/* ---- source.c; no partition ---- */
/* The search for the origin under which the node writes the data that it has loaded. All zeros at first. */
struct source_search {
    uint32_t generation; /* how often the same data was imported before, each time into an emptied cluster */
    unsigned partition;  /* the next to look at */
    bool is_seen;        /* the cluster has had that generation */
    int64_t home_since_us;
};
uint64_t source_find_origin(struct shard *shard, struct source_search *search); /* 0: ask again soon */

/* ---- strays.c; no partition ---- */
/* One pass over the ordinary keys, which stays at each stray until that is gone. All zeros at first. */
struct stray_watch {
    unsigned partition, db;
    uint64_t cursor;
};
/* Clears adoption.has_strays at the end of the pass. True: it could go on at once. */
bool strays_watch_some(struct shard *shard, struct stray_watch *watch, int64_t until_us);

/* ---- stash.c ---- */
struct stash_counts {
    uint64_t written, skipped;
};
/* The changes of `history` that the basis lacks. */
void stash_changes(struct shard *shard, struct partition *partition, const struct history *history,
                   const struct basis *basis, struct stash *stash, struct stash_counts *counts);
/* Runs about `bytes` of the commands. A write of a peer after `written_ms` wins. False: no memory. */
bool stash_write(struct shard *shard, struct crdt *crdt, struct stash *stash, size_t bytes,
                 int64_t written_ms, struct stash_counts *counts);

#endif
