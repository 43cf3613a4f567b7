/* Streams in Redis's serialised form, groups included. Threading: the partition's holder. Tests:
 * test/unit/store/mutate_group_test.c, test/blackbox/commands/dump_test.py. */
#ifndef WEFT_STORE_RDB_RDB_STREAM_H
#define WEFT_STORE_RDB_RDB_STREAM_H

#include "store/rdb/rdb.h"
#include "types/stream_producers.h"

enum { RDB_STREAM_DELETED = 1, RDB_STREAM_SAME_FIELDS = 2 }; /* flags of an entry */

/* Type byte, name (may be NULL) and body, in the oldest form that holds all of it; returns the first RDB
 * version that has this form. If w->version is too old for that, producers are left out, and released entries
 * are pending for the consumer STREAM_RELEASED. `defaults`: the limits of a stream that has none of its
 * own. */
uint16_t rdb_stream_write(struct rdb_writer *w, const struct slice *name, const struct value *stream,
                          struct stream_idmp_limits defaults);

/* The same in steps, for entries that are in several streams. `groups` has all but the entries. */
void rdb_stream_write_head(struct rdb_writer *w, const struct slice *name, const struct value *groups,
                           uint64_t chunks);
void rdb_stream_write_entries(struct rdb_writer *w, const struct value *stream);
uint16_t rdb_stream_write_end(struct rdb_writer *w, const struct value *groups, uint64_t count,
                              struct stream_id first_id, struct stream_idmp_limits defaults);

/* The rest of a value of `type` into an empty, fresh stream: RDB_OK, or the stream is to be freed. */
int rdb_stream_read(struct rdb_reader *r, enum rdb_type type, uint32_t chunk_entries,
                    struct stream_idmp_limits defaults, struct value *stream);

#endif
