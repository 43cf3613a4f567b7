/* Keeps a start within `maxmemory` if its files hold more than that, at their end or at any point before.
 *
 * No key may be evicted while later records can still change it. But partitions do not depend on each other,
 * so a loader that runs out of room *postpones* some: it empties them, and skips their records from there on.
 * Shard 0 then reads the files again, in as many *passes* as it takes.
 *
 *     all shards read ─▶ any postponed? ── no ──▶ done
 *                          ▲       │ yes
 *                 shard 0 reads ◀─ shard 0 evicts from the complete partitions, and defragments them
 *
 * Invariants
 *  1. Each partition is loaded by one pass, from the first record to the last.
 *  2. No live key is evicted before those of the complete partitions alone have exceeded maxmemory.
 *  3. Each of shard 0's passes completes a partition. If no room can be made, it completes all.
 *  4. These evictions are in no WAL, so the WAL must begin a new run after them.
 *  5. A shared maxmemory may be outdated, and a member hears from its peers only after loading. So such a
 *     member evicts live keys only beyond the largest maxmemory that its container or machine has room for.
 *
 * Tests: test/blackbox/memory/small_start_test.py. */
#ifndef WEFT_PERSIST_SHARD_LOAD_PASSES_H
#define WEFT_PERSIST_SHARD_LOAD_PASSES_H

#include "shard/service.h"

/* What one loader reads. */
struct load_pass {
    unsigned number;         /* 0: the one of all shards */
    unsigned first, end;     /* the partitions that it locks */
    struct bitmap256 wanted; /* those of them that it loads */
    bool fills_container;    /* its limit is what the container can hold, if that exceeds maxmemory */
    bool takes_all;          /* it postpones none */
    bool awaits_pages;       /* what it has freed may still be resident, so it must not load more */
    /* Between passes. */
    bool evicts;                /* invariant 2 allows it */
    struct bitmap256 swept;     /* their expired keys have been evicted */
    struct bitmap256 exhausted; /* the policy finds no key in these */
    unsigned defragmented;      /* partitions */
    uint64_t largest_bytes;     /* of a complete partition */
};

struct load_pass load_pass_first(const struct shard *shard);

/* These three need the pass's partitions locked. The first returns the one to postpone, or -1. The format
 * must stop loading it before the second is called. False: no memory. */
int load_pass_choose_postponed(const struct load_pass *pass, struct shard *shard);
bool load_pass_postpone(struct load_pass *pass, struct shard *shard, unsigned id);
void load_pass_return_pages(struct load_pass *pass, const struct node *node); /* updates `awaits_pages` */

bool load_pass_is_needed(const struct node *node); /* are any partitions postponed? */

enum load_room { LOAD_ROOM_IS_MADE, LOAD_ROOM_GOES_ON, LOAD_ROOM_NO_MEMORY };
/* Shard 0, with all partitions locked, once all have read the files: a short step towards the next pass.
 * With LOAD_ROOM_IS_MADE, `pass` describes that. After the last pass it only evicts expired keys. */
enum load_room load_pass_prepare(struct load_pass *pass, struct shard *shard, bool may_evict);

#endif
