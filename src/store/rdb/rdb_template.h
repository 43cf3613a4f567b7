/* Hashes with templates (Redis 8.10, RDB version 15), whose field names are stored apart from their values.
 *
 *     in a file       opcode 242   id, count, names
 *                     type 30      listpack of the id and the values
 *                     type 32      id, values
 *     in a payload    type 29      fields, listpack of an id that means nothing here and the values
 *                     type 31      fields, values
 *     fields          0, listpack of the names  |  1, count, names
 *
 * The reader of a file turns its types into those of a payload, so nothing else has to know its templates.
 * All become ordinary hashes. Functions return RDB_OK or an error of rdb.h. One thread for each table.
 * Tests: test/blackbox/migration/templates_test.py. */
#ifndef WEFT_STORE_RDB_RDB_TEMPLATE_H
#define WEFT_STORE_RDB_RDB_TEMPLATE_H

#include "base/buffer.h"
#include "base/chain.h"
#include "store/rdb/rdb_reader.h"

#define RDB_VERSION_TEMPLATES 15

/* Those of one file. All zeros is an empty table. */
struct rdb_templates {
    struct chain by_id;
    struct buffer expanded;
};

static inline bool rdb_type_refers_to_template(unsigned type)
{
    return type == RDB_HASH_TEMPLATE_LISTPACK_REF || type == RDB_HASH_TEMPLATE_ARRAY_REF;
}

int rdb_templates_add(struct rdb_templates *templates,
                      struct rdb_reader *r); /* all that follows the opcode */
uint64_t rdb_templates_count_fields(const struct rdb_templates *templates, uint64_t id); /* 0: unknown */
/* Replaces a value that refers to a template by one that includes it, and is valid until the next call. */
int rdb_templates_expand(struct rdb_templates *templates, uint8_t *type, struct slice *value);
void rdb_templates_free(struct rdb_templates *templates);

/* Gives a value of type 29 (`is_packed`) or 31 to the reader's visitor. */
int rdb_template_read_hash(struct rdb_reader *r, bool is_packed);

#endif
