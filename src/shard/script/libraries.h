/* How services read and change a node's function libraries, and the scripts that it shares with its cluster.
 *
 * Every change ends in libraries_changed(), which calls each service's `sources_changed`. So the WAL, the
 * replicas and the peers get it, whoever has made it. All partitions are held, except at the start. */
#ifndef WEFT_SHARD_SCRIPT_LIBRARIES_H
#define WEFT_SHARD_SCRIPT_LIBRARIES_H

#include "script/sources.h"
#include "shard/service.h"
#include "store/rdb/rdb.h"

struct script_sources *libraries_sources(struct node *node, enum source_kind kind);
int64_t libraries_now_us(const struct shard *shard); /* the least stamp of a local change */
/* Announces the entries with an id above `id`, if there are any. */
void libraries_changed(struct shard *shard, enum source_kind kind, uint64_t id);

/* Stores a library without running it, or the definition of an index or alias. Returns an enum rdb_result. */
int libraries_import(struct shard *shard, struct slice code);
/* False: no memory. */
bool libraries_delete_code(struct shard *shard);
bool libraries_delete_definitions(struct shard *shard);
bool libraries_delete_all(struct shard *shard);
/* Merges items of an RDB file as older than any other change. Returns an enum rdb_result. */
int libraries_merge_items(struct script_sources *sources, struct slice items);

/* For an RDB file: with the definitions. */
void libraries_write_items(const struct script_sources *sources, struct rdb_writer *out);
/* The payload of FUNCTION DUMP, in a writer that the caller frees. */
void libraries_dump(const struct script_sources *sources, struct rdb_writer *payload);

/* A peer's scripts above `id` were merged: adds them to the script cache. `floor` is the one before that. */
void scripts_take_shared(struct shard *shard, uint64_t id, uint64_t floor);

#endif
