/* Idempotent producers of a stream, as cells in the side table. Their entries are of kind CELL_GROUP, so they
 * have no bearing on the key's type.
 *
 *     cell     name                                payload             of concurrent entries
 *     receipt  'i' | producer, with length | name  the entry's ID      the greatest ID shows: it expires last
 *     limits   'l'                                 duration and size   the newest shows
 *
 * A receipt that a node drops is removed like any element: as far as that node had seen it. Each write also
 * writes the stream's head, so that no cell outlives its stream. The counters are each node's own. Tests:
 * test/unit/crdt/crdt_groups_test.c, test/blackbox/commands/stream_newer_test.py. */
#ifndef WEFT_CRDT_PARTITION_STREAM_PRODUCERS_H
#define WEFT_CRDT_PARTITION_STREAM_PRODUCERS_H

#include "crdt/partition/internal.h"

bool producers_is_cell(struct slice name);
bool producers_is_payload(struct slice name, struct slice payload);

void capture_producers(struct open_key *k, const struct record *record);
void capture_all_producers(struct open_key *k); /* of a stream that is written anew */

/* Bring the stream in line with one cell, or with all. With `differs` they change nothing, but set that. */
void producers_show_cell(struct open_key *k, struct slice name, bool *differs);
void producers_show_all(struct open_key *k, bool *differs);

#endif
