/* Warnings about state of newer servers that weft cannot keep as it was (enum rdb_loss). Snapshots, the
 * player and RESTORE all log them in the same words. A `struct losses` belongs to one thread. Tests:
 * test/blackbox/import_test.py. */
#ifndef WEFT_PERSIST_SHARD_LOSSES_H
#define WEFT_PERSIST_SHARD_LOSSES_H

#include "store/partition.h"
#include "store/rdb/rdb.h"

#define LOSSES_KEY_SHOWN 64 /* bytes */

struct shard;

/* All zero: nothing was lost. */
struct losses {
    struct loss {
        uint64_t keys;
        uint8_t first_db;
        char first_key[LOSSES_KEY_SHOWN + 1];
    } kinds[RDB_LOSS_KINDS];
};

/* Counts this key for each of `kinds`, bits of enum rdb_loss. */
void losses_add(struct losses *losses, unsigned kinds, const struct key *key);
/* One warning for each kind that was counted. */
void losses_log(const struct losses *losses, const struct shard *shard);
/* Both at once, for one key. */
void losses_log_key(const struct shard *shard, unsigned kinds, const struct key *key);

#endif
