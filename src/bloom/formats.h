/* Bloom filters as other servers store them: in RDB files, and in the header of BF.SCANDUMP.
 *
 * A filter is written in the format of its family (shape.h). One in which a merge has brought different
 * hashes together has its own. Readers fill an empty value, which the caller frees after an error, and
 * return RDB_OK or why not. Tests: test/blackbox/commands/bloom_test.py. */
#ifndef WEFT_BLOOM_FORMATS_H
#define WEFT_BLOOM_FORMATS_H

#include "base/buffer.h"
#include "bloom/mutate.h"
#include "store/rdb/rdb_module.h"

#define BLOOM_REDIS_TYPE  "MBbloom--"
#define BLOOM_VALKEY_TYPE "bloomfltr"
#define BLOOM_MIXED_TYPE  "weftbloom"

int bloom_read_redis(struct rdb_reader *r, unsigned version, struct value *filter,
                     const struct store_env *env);
int bloom_read_valkey(struct rdb_reader *r, unsigned version, struct value *filter,
                      const struct store_env *env);
int bloom_read_mixed(struct rdb_reader *r, unsigned version, struct value *filter,
                     const struct store_env *env);
uint16_t bloom_write_rdb(struct rdb_writer *w, const struct slice *name, const struct entry *entry);

/* A filter whose bits may be kept elsewhere. write_bits() writes the layer's shape.bytes bytes. */
struct bloom_source {
    const struct value *filter;
    void (*write_bits)(const struct bloom_source *source, const struct bloom_layer *layer,
                       struct rdb_writer *w);
};
uint16_t bloom_write_rdb_from(struct rdb_writer *w, const struct slice *name,
                              const struct bloom_source *source);

int bloom_read_header(struct slice bytes, uint64_t max_bytes, struct value *filter);
bool bloom_write_header(const struct value *filter, struct buffer *out); /* false: it has another hash */

#endif
