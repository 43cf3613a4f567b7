/* The definitions of search indexes and their aliases, as they are stored and exchanged.
 *
 * A *definition* is a command in RESP: FT.CREATE index ..., or FT.ALIASUPDATE alias index. It takes the path
 * of a function library's code, from which its first byte tells it apart. In an RDB file it is an auxiliary
 * field, which other servers skip. Pure. */
#ifndef WEFT_STORE_RDB_RDB_INDEX_H
#define WEFT_STORE_RDB_RDB_INDEX_H

#include "base/buffer.h"
#include "store/rdb/rdb_module.h"

#define RDB_INDEX_NOTE "weft-search"
#define INDEX_CREATE   "FT.CREATE"
#define INDEX_ALIAS    "FT.ALIASUPDATE"

static inline bool index_is_definition(struct slice code)
{
    return code.len && code.ptr[0] == '*';
}

void index_definition_write(struct buffer *out, const struct slice *words, size_t count);
/* Returns its words, at least three, in an array that the caller frees. They point into `code`. NULL: it is
 * malformed, or with *count > 0 there is no memory. */
struct slice *index_definition_read(struct slice code, size_t *count);

/* rdb_redisearch.c: what Redis's search module keeps in an RDB file. */
bool rdb_redisearch_is_module(const struct rdb_module *module);
/* `reader` stands behind the module's ID in an RDB_FILE_MODULE item. Passes each definition to `take`, which
 * returns an enum rdb_result, as this does. RDB_CORRUPT: it cannot be read, and none was passed. */
int rdb_redisearch_read(struct rdb_reader *reader, const struct rdb_module *module,
                        int (*take)(void *context, struct slice definition), void *context);

#endif
