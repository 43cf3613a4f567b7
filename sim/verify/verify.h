/* Checks of a whole partition between two commands, for the simulator, unit tests and fuzzers. */
#ifndef WEFT_SIM_VERIFY_VERIFY_H
#define WEFT_SIM_VERIFY_VERIFY_H

#include "crdt/partition/crdt.h"

/* Does everything in the partition hold together, and are its counts right? False: `complaint` says what is
 * wrong. Inside a table or a value a CHECK fails instead. */
bool partition_verify(const struct partition *partition, char *complaint, size_t size);
/* Do the values, their metadata and the side table agree? False: `complaint`. */
bool crdt_verify(struct crdt *crdt, char *complaint, size_t size);
/* Has the stream a delivery that lost to a concurrent acknowledgement? */
bool crdt_has_hidden_delivery(struct crdt *crdt, uint8_t db, struct slice key);
/* Has the stream groups, and an index of their exposed cells (crdt/partition/stream/group.c)? */
bool crdt_has_exposed_dots(struct crdt *crdt, uint8_t db, struct slice key);

#endif
