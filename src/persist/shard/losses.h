/* The warning for keys that an import has kept without the metadata that a module had attached to them.
 * Snapshots and RESTORE log it in the same words. A `struct losses` belongs to one thread. Tests:
 * test/blackbox/migration/import_test.py. */
#ifndef WEFT_PERSIST_SHARD_LOSSES_H
#define WEFT_PERSIST_SHARD_LOSSES_H

#include "store/partition.h"

#define LOSSES_KEY_SHOWN 64 /* bytes */

struct shard;

/* All zero: nothing was lost. */
struct losses {
    uint64_t keys;
    uint8_t first_db;
    char first_key[LOSSES_KEY_SHOWN + 1];
};

void losses_add(struct losses *losses, const struct key *key);
/* One warning, if any key was counted. */
void losses_log(const struct losses *losses, const struct shard *shard);
/* The same for another kind of loss, which the sentence `what` names. */
void losses_log_as(const struct losses *losses, const struct shard *shard, const char *what);

#endif
