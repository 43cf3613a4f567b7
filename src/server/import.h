/* import: which files of a Redis or Valkey are loaded, and how. Control plane, before the actors run. */
#ifndef WEFT_SERVER_IMPORT_H
#define WEFT_SERVER_IMPORT_H

#include "shard/node.h"

/* Is there anything at `path`? Empty files and folders do not count. */
bool import_exists(struct io *io, const char *path);
/* `path` is a snapshot, an append-only file (also one that begins with a snapshot), or the folder of one,
 * with its manifest (Redis 7). False, with a sentence. */
bool import_begin(struct node *node, const char *path, char *error, size_t error_len);
/* The same for RDB files only, with newlines between their paths. They are one source. */
bool import_rdb_files(struct node *node, const char *paths, char *error, size_t error_len);

/* 0.1.0 kept the function libraries of an import in a file beside its data. Adds them, before that data is
 * loaded, as older than any change in it. False: `error`. */
bool import_recall_functions(struct node *node, char *error, size_t error_len);
bool import_has_functions(struct node *node); /* is that file there? */
/* Other data has replaced the node's own: removes that file. Returns 0 or -errno. */
int import_drop_functions(struct node *node);

#endif
