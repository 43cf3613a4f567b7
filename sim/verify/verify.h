/* Checks of a whole partition between two commands, for the simulator, unit tests and fuzzers. */
#ifndef WEFT_SIM_VERIFY_VERIFY_H
#define WEFT_SIM_VERIFY_VERIFY_H

#include "crdt/partition/crdt.h"

/* Checks the partition's structure and counts. On failure it returns false and describes the fault in
 * `complaint`. A fault inside a table or a value fails a CHECK instead. */
bool partition_verify(const struct partition *partition, char *complaint, size_t size);
/* Likewise checks that the values, their metadata and the side table agree. */
bool crdt_verify(struct crdt *crdt, char *complaint, size_t size);
/* Whether the stream has a delivery that lost to a concurrent acknowledgement. */
bool crdt_has_hidden_delivery(struct crdt *crdt, uint8_t db, struct slice key);
/* Whether the stream has groups, and an index of their exposed cells (crdt/partition/stream/group.c). */
bool crdt_has_exposed_dots(struct crdt *crdt, uint8_t db, struct slice key);

#endif
