/* export: all data of a node that serves nobody, as a snapshot that Redis 7.0, Valkey and later versions load
 * (with deadlines of hash fields: Redis 7.4). `weft-server --export FILE`: what `dir` holds is loaded and
 * written, and the node ends, with exit status 1 if the file could not be written.
 *
 * Written by shard 0's io, a buffer at a time, into a file beside it that takes the name when it is whole. A
 * file that is there already is left alone. Memory: the buffer, and one value. Threading: shard 0's, between
 * its turns. Tests: test/blackbox/persistence/load_test.py. */
#ifndef WEFT_PERSIST_SHARD_EXPORT_H
#define WEFT_PERSIST_SHARD_EXPORT_H

#include "shard/shard.h"
#include "store/rdb/rdb_file.h"

struct export;

/* It begins when everything is loaded. NULL, with a sentence: the file is there, or no memory. `path` lives
 * as long. */
struct export *export_begin(struct shard *shard, const char *path, char *error, size_t error_len);
void export_step(struct export *export); /* after each turn */
void export_cancel(struct export *export);
void export_end(struct export *export); /* the node has stopped */

/* Any thread, of about now: keys, those with deadlines and hashes with such fields in a database; the oldest
 * of Redis's versions that can have all of the node. */
struct partition_tally export_count(const struct node *node, uint8_t db);
uint16_t export_version(const struct node *node);

/* An RDB file that lacks some of its cluster's keys has this auxiliary field. Whoever writes or loads one
 * logs a warning that ends in EXPORT_SHARE_ADVICE. */
#define EXPORT_SHARE_FIELD "weft-share"
#define EXPORT_SHARE_ADVICE                                                                                  \
    "holds only one node's share of a cluster's keys. A whole backup needs a file from every member, or "    \
    "the archive: see \"Back up and restore\" in the manual"

static inline void export_write_share(struct rdb_file_writer *writer)
{
    rdb_file_write_note(writer, SLICE(EXPORT_SHARE_FIELD), SLICE("1"));
}

/* How a snapshot of the node begins: its version, what it says of itself, functions. */
void export_write_head(struct rdb_file_writer *writer, const struct node *node, int64_t now_us,
                       uint16_t version);

#endif
