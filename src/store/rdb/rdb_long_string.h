/* Collects a long string of a module's value as its pieces arrive, for rdb_file.c.
 *
 * It is decompressed on the way, and long runs of zeros take no memory. The type's reader then discards it
 * while it builds the value (rdb_reader.h), so a load never holds a large filter or document twice.
 * Tests: test/blackbox/memory/large_keys_test.py. */
#ifndef WEFT_STORE_RDB_RDB_LONG_STRING_H
#define WEFT_STORE_RDB_RDB_LONG_STRING_H

#include "base/lzf.h"
#include "store/rdb/rdb_reader.h"

#define RDB_LONG_STRING_MIN  (1U << 20)
#define RDB_LONG_STRING_STEP (256U << 10) /* the most that one call writes */

struct rdb_long_string {
    uint64_t stored_left; /* bytes of the file that are still to come */
    uint64_t len, written;
    uint64_t examined; /* so many bytes have been kept or discarded for good */
    bool is_compressed;
    bool keeps_only_head; /* the bytes after the first few thousand may turn into zeros */
    struct lzf_stream lzf;
};

/* If the reader is at a module's field with a long string, reads up to the string's bytes. */
bool rdb_long_string_begin(struct rdb_long_string *string, struct rdb_reader *r);
/* Reads some more. `out` is malloc'ed memory with the bytes written so far, and room for another step.
 * RDB_OK or RDB_CORRUPT. */
int rdb_long_string_take(struct rdb_long_string *string, struct rdb_reader *r, uint8_t *out);

#endif
