/* export: all data of a node that serves nobody, as a snapshot that Redis 7.0, Valkey and later versions load
 * (with deadlines of hash fields: Redis 7.4). `weft-server --export FILE`: what `dir` holds is loaded and
 * written, and the node ends, with exit status 1 if the file could not be written.
 *
 * A file that is there already is left alone. Threading: shard 0's, between its turns; it blocks for one
 * write of rdb_output.h in each step. Tests: test/blackbox/persistence/load_test.py. */
#ifndef WEFT_PERSIST_SHARD_EXPORT_H
#define WEFT_PERSIST_SHARD_EXPORT_H

#include "shard/shard.h"

struct export;

/* It begins when everything is loaded. NULL, with a sentence: the file is there, or no memory. `path` lives
 * as long. */
struct export *export_begin(struct shard *shard, const char *path, char *error, size_t error_len);
void export_step(struct export *export); /* after each turn */
void export_cancel(struct export *export);
void export_end(struct export *export); /* the node has stopped */

/* An RDB file that lacks some of its cluster's keys has this auxiliary field. Its value is the partitions
 * that the file has whole, as 64 hexadecimal digits; earlier releases wrote "1". */
#define EXPORT_SHARE_FIELD "weft-share"
#define EXPORT_SHARE_ADVICE                                                                                  \
    "holds only one node's share of a cluster's keys. Give `--import` the files of all members together, "   \
    "or "                                                                                                    \
    "use `weft-admin backup`"

#endif
