/* fold: what each key of a cluster has to hold, as a function of all changes that were ever made. It knows no order
 * of arrival, no horizon and no forgetting, and shares nothing with src/crdt and src/crdt/merge.c but numbers as text.
 *
 * A change is a record as its node has stamped it: when, by whom, and what was seen of others (record/record.h). The rules:
 *
 *  - A key has one type, that of its newest write. What is older than a write of another type is gone.
 *  - Of a cell (a string, a field, a member) the newest write counts, unless a removal reaches it: that takes the
 *    newest write that its maker had seen, and all older ones. DEL of a string takes all that is older.
 *  - Increments add up on top of it, in the order of their stamps, but for those that a write or removal had seen.
 *  - Edits of text and of HyperLogLogs that are older than a SET or DEL count for nothing.
 *  - An element of a list stands where its maker saw its neighbours, and is there until somebody who saw it removes it.
 *  - The newest deadline counts; also that of a change which is lost, if one that stays had seen it.
 *  - A stream also knows how many IDs it had since it was cleared, and the last one of these. Its consumer groups are
 *    left to test/unit/group_fold.h.
 *
 * Changes may be lost with a node: who asks says which ones are. (test/unit/merge_test.c has a smaller one, for single keys.) */
#ifndef WEFT_SIM_ORACLE_FOLD_H
#define WEFT_SIM_ORACLE_FOLD_H

#include <stdbool.h>
#include <stdint.h>

#include "record/record.h"

#define FOLD_REPLICAS   512 /* numbers of makers, in the last bits of stamps */
#define FOLD_PARTITIONS 256
#define FOLD_ID_BYTES   16 /* of a stream's entry */

enum fold_type { FOLD_STRING, FOLD_HASH, FOLD_SET, FOLD_ZSET, FOLD_LIST, FOLD_STREAM };

struct fold_cell {
    struct slice name, value;
    double score;
    bool is_gone; /* of a stream: there was such an ID */
};

struct fold_key {
    uint8_t db;
    enum fold_type type;
    struct slice name;
    int64_t deadline_ms; /* INT64_MIN: none */
    const struct fold_cell *cells;
    size_t count;
    bool is_open; /* it was edited as text since its last SET or DEL, or a field had a deadline: only that nodes agree is known */
};

struct fold *fold_create(void);
void fold_free(struct fold *fold);
/* One more change; `db`: the record's keyspace is its node's own. False: its maker has given that stamp before, or a
 * later one. */
bool fold_add(struct fold *fold, const struct record *record, uint8_t db);
/* Of this replica all that is later than `kept` says is lost for good: its number is used again. */
void fold_lose(struct fold *fold, uint16_t replica, const uint64_t kept[FOLD_PARTITIONS]);
/* ... and nobody knows of it any more: its stamps may be given again. */
void fold_forget(struct fold *fold, uint16_t replica, const uint64_t kept[FOLD_PARTITIONS]);
/* The newest change of a partition that this replica has made; 0: none. */
uint64_t fold_newest(const struct fold *fold, uint16_t replica, uint16_t partition);

/* Up to which change of this replica all is there. */
typedef uint64_t fold_known(void *context, uint16_t replica, uint16_t partition);
/* Tells each key that exists, by database and name. What it refers to is good during the call. */
typedef void fold_tell(void *context, const struct fold_key *key);
void fold_all(struct fold *fold, fold_known *known, fold_tell *tell, void *context);

static inline uint16_t fold_maker(uint64_t stamp)
{
    return stamp % FOLD_REPLICAS;
}

#endif
