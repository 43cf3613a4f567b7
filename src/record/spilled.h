/* The chunks of a large atomic operation wait for the WAL in a temporary file (io/spill.h).
 *
 *     chunk ─▶ chunk ─▶ head ─▶ head ─▶ ... ─▶ last chunk         a head keeps its place in the list
 *                         ▼       ▼
 *                      | records | records | ... |                one spill for the operation
 *
 * Neither the shard nor the WAL thread blocks on the disk. While it is slow or full, the records stay in the
 * spill's memory. Tests: test/unit/persist/spilled_test.c. */
#ifndef WEFT_RECORD_SPILLED_H
#define WEFT_RECORD_SPILLED_H

#include "io/spill.h"
#include "record/lane.h"

/* Moves the records of the chunk before the last one into the spill, unless it is longer than a block of
 * that. If memory runs out, spilled_load() fails later. */
void spilled_add(struct log_epochs *epochs, struct log_chunks *operation, struct io *io,
                 const char *directory);
/* Of an operation that has not ended: should it wait for its file, if it can? */
bool spilled_is_behind(struct log_epochs *epochs, const struct log_chunks *operation);
/* Replaces the first of the list, which is a head, by its chunk. After SPILL_WAITS, call it again soon. */
enum spill_result spilled_load(struct log_epochs *epochs, struct log_chunks *list);
void spilled_release(struct log_epochs *epochs, struct spilled *spilled); /* a head is freed */

#endif
