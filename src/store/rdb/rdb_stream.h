/* Streams in Redis's serialised form, groups included. Threading: the partition's holder. Tests:
 * test/unit/mutate_group_test.c, test/blackbox/dump_test.py. */
#ifndef WEFT_STORE_RDB_RDB_STREAM_H
#define WEFT_STORE_RDB_RDB_STREAM_H

#include "store/rdb/rdb.h"
#include "types/stream.h"

enum { RDB_STREAM_DELETED = 1, RDB_STREAM_SAME_FIELDS = 2 }; /* flags of an entry */

/* Type byte, name (may be NULL) and body. Returns the first RDB version that has this form. */
uint16_t rdb_stream_write(struct rdb_writer *w, const struct slice *name, const struct value *stream);

/* The rest of a value of `type` into an empty, fresh stream: RDB_OK, or the stream is to be freed. What
 * cannot be kept is noted in r->losses. */
int rdb_stream_read(struct rdb_reader *r, enum rdb_type type, uint32_t chunk_entries, struct value *stream);

#endif
