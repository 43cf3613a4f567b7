/* The values of modules in RDB files and DUMP payloads.
 *
 *     type 7 | key | ID: nine characters of 6 bits, and a version of 10 | { tag | field }* | 0
 *
 * Readers return RDB_OK or why not; a field with another tag is RDB_CORRUPT. Pure.
 * Tests: test/blackbox/migration/json_exchange_test.py. */
#ifndef WEFT_STORE_RDB_RDB_MODULE_H
#define WEFT_STORE_RDB_RDB_MODULE_H

#include "store/rdb/rdb_reader.h"
#include "store/type/type.h"

struct rdb_module {
    char name[10];
    unsigned version;
    const struct module_format *format; /* NULL: weft lacks this type, or this version of it */
    enum item_type type;                /* ITEM_STRING: it lacks the type */
};

int rdb_module_read_id(struct rdb_reader *r, struct rdb_module *module);
int rdb_module_read_unsigned(struct rdb_reader *r, uint64_t *out);
int rdb_module_read_signed(struct rdb_reader *r, int64_t *out);
int rdb_module_read_double(struct rdb_reader *r, double *out);       /* it may be a NaN */
int rdb_module_read_string(struct rdb_reader *r, struct slice *out); /* valid until the next string */
int rdb_module_read_end(struct rdb_reader *r);

/* Reads up to the fields. False: the DUMP payload does not begin like a module's value. */
bool rdb_module_open_dump(struct slice payload, struct rdb_module *module, struct rdb_reader *fields);

/* "the module type 'TSDB-TYPE'", with the version if weft reads others. */
#define RDB_MODULE_TEXT_MAX 64
const char *rdb_module_describe(const struct rdb_module *module, char text[RDB_MODULE_TEXT_MAX]);

/* `key` may be NULL. */
void rdb_module_write_begin(struct rdb_writer *w, const struct slice *key, const char *name,
                            unsigned version);
void rdb_module_write_unsigned(struct rdb_writer *w, uint64_t value);
void rdb_module_write_double(struct rdb_writer *w, double value);
void rdb_module_write_string(struct rdb_writer *w, struct slice value);
/* For a string in pieces: exactly `len` bytes follow by rdb_write_bytes(). */
void rdb_module_write_string_head(struct rdb_writer *w, uint64_t len);
/* Returns the first RDB version that has such values. */
uint16_t rdb_module_write_end(struct rdb_writer *w);

#endif
