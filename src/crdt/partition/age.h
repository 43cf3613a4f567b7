/* When other nodes last wrote a key, so that a change from before the dots can yield to theirs. The results
 * are wall-clock times, or 0. Threading: whoever holds the partition. */
#ifndef WEFT_CRDT_PARTITION_AGE_H
#define WEFT_CRDT_PARTITION_AGE_H

#include "crdt/partition/crdt.h"

/* Of one element; with ITEM_STRING, of any part of the key, whatever its type. */
int64_t crdt_peer_write_ms(struct crdt *crdt, uint8_t db, struct slice key, enum item_type type,
                           struct slice element);
int64_t crdt_peer_expiry_ms(struct crdt *crdt, uint8_t db, struct slice key);

#endif
