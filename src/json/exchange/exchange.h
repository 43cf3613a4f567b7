/* JSON documents on their way to and from files and other servers: callbacks of their `struct value_type`,
 * with the contracts of store/type/type.h.
 * Tests: test/unit/json/json_exchange_test.c, test/blackbox/migration/json_exchange_test.py. */
#ifndef WEFT_JSON_EXCHANGE_EXCHANGE_H
#define WEFT_JSON_EXCHANGE_EXCHANGE_H

#include "json/document/node.h"
#include "store/type/type.h"

#define JSON_TYPE_NAME "ReJSON-RL"

/* Versions of that type. RedisJSON and valkey-json both read JSON_RDB_TEXT. */
enum { JSON_RDB_NODES = 0, JSON_RDB_TEXT_AND_INDEX = 2, JSON_RDB_TEXT = 3, JSON_RDB_CBOR = 4 };
#define JSON_RDB_VERSIONS                                                                                    \
    (1U << JSON_RDB_NODES | 1U << JSON_RDB_TEXT_AND_INDEX | 1U << JSON_RDB_TEXT | 1U << JSON_RDB_CBOR)

/* rdb.c */
int json_rdb_read(struct rdb_reader *reader, unsigned version, struct value *document,
                  const struct store_env *env);
uint16_t json_rdb_write(struct rdb_writer *w, const struct slice *name, const struct entry *entry);
void json_digest(uint8_t digest[SHA1_BYTES], const struct entry *entry);
uint64_t json_text_len(struct json_node node);
json_output json_count_piece, json_write_piece; /* into a uint64_t; into a struct rdb_writer */

/* binary.c. Both append JSON text, which may repeat names. False: the input is malformed, nested too deeply,
 * or has a value that JSON lacks. */
bool json_from_cbor(struct slice cbor, struct buffer *text);
bool json_from_nodes(struct rdb_reader *reader, struct buffer *text);

/* steps.c */
bool json_tell(struct telling *telling, struct tell_place *place);
bool json_concerns(struct tell_place *place, const struct store_env *env, struct record *record);

/* replica.c */
bool json_repeat_on_replica(const struct entry *entry, const struct record *record,
                            record_command_output *output, void *context);

#endif
