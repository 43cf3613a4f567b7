/* Redis's files in `dir`: dump.rdb and the append-only files. weft loads them while it has no data of its
 * own, and never updates them. Once it has, they are outdated: a backup script would copy old data, and a
 * start without weft-data would bring deleted keys back. So they are renamed, but only when weft's own files
 * have been loaded, or a snapshot is durable. Nothing is changed in them, overwritten or deleted.
 *
 * Tests: test/blackbox/persistence/redis_files_test.py. */
#ifndef WEFT_PERSIST_SHARD_REDIS_FILES_H
#define WEFT_PERSIST_SHARD_REDIS_FILES_H

#include "shard/node.h"

#define REDIS_FILES_MAX    3
#define REDIS_FILES_SUFFIX ".before-weft"

/* Once, before loading begins: these names in `dir` will be outdated. Without memory they stay. */
void redis_files_note(struct node *node, const struct config *config, const char *const *names, size_t count);
/* Any thread, with its own io: weft's files take precedence now. The server log says what became of each. */
void redis_files_rename(struct node *node, struct io *io);
/* The WAL's thread, after a snapshot. */
void redis_files_follow_snapshot(struct node *node);

#endif
