/* Source records: version 4 of the record format. One holds an entry or a tombstone of sources.h, in the WAL,
 * in a snapshot or on a link.
 *
 *   varint body_len | body
 *   body = version u8 | is a tombstone u8 | stamp u64 | name varint+bytes | code
 *
 * They belong to no partition and have no sequence number, because their order does not matter.
 *
 * Pure; any thread. Tests: test/unit/script/script_sources_test.c. */
#ifndef WEFT_SCRIPT_SOURCE_RECORD_H
#define WEFT_SCRIPT_SOURCE_RECORD_H

#include "record/lane.h"
#include "script/sources.h"

#define SOURCE_RECORD_VERSION 4

size_t source_record_size_max(const struct script_source *entry);
/* `out` has room for source_record_size_max() bytes. Returns the bytes written. */
size_t source_record_encode(const struct script_source *entry, uint8_t *out);
/* The name and code point into `data`. Returns the bytes used; 0: no whole source record begins there. */
size_t source_record_decode(const uint8_t *data, size_t len, struct script_source *out);

/* Appends the records of all that has an id above `id`. False: no memory. */
bool source_records_write(const struct script_sources *sources, uint64_t id, struct log_epochs *epochs,
                          struct log_chunks *chunks);

#endif
