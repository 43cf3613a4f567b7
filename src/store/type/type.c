/* See type.h. */
#include "store/type/type.h"

enum item_type record_op_type(enum record_op op)
{
    static const uint8_t types[RECORD_OP_COUNT] = {
        [RECORD_HASH_SET... RECORD_HASH_ADD_FLOAT] = ITEM_HASH,
        [RECORD_SET_ADD... RECORD_SET_REMOVE] = ITEM_SET,
        [RECORD_ZSET_SET... RECORD_ZSET_REMOVE] = ITEM_ZSET,
        [RECORD_LIST_INSERT... RECORD_LIST_REMOVE] = ITEM_LIST,
        [RECORD_STREAM_APPEND... RECORD_CONSUMER_REMOVE] = ITEM_STREAM,
        [RECORD_RECEIPT_SET... RECORD_IDMP_COUNTS] = ITEM_STREAM,
        [RECORD_JSON_SET... RECORD_JSON_APPEND] = ITEM_JSON,
        [RECORD_BLOOM_LAYER... RECORD_BLOOM_BITS] = ITEM_BLOOM,
    };
    return op < RECORD_OP_COUNT ? types[op] : ITEM_STRING;
}

const struct record_row *record_row_of(enum record_op op)
{
    const struct value_type *type = value_type_of(record_op_type(op));
    return op < RECORD_OP_COUNT ? &type->rows[op] : &string_value_type.rows[0];
}

void value_digest_blend(uint8_t digest[SHA1_BYTES], const void *data, size_t len)
{
    uint8_t hash[SHA1_BYTES];
    sha1(data, len, hash);
    for (int i = 0; i < SHA1_BYTES; i++) digest[i] ^= hash[i];
}

void value_digest_mix(uint8_t digest[SHA1_BYTES], struct slice piece)
{
    uint8_t before[SHA1_BYTES];
    value_digest_blend(digest, piece.ptr ? piece.ptr : "", piece.len);
    memcpy(before, digest, SHA1_BYTES);
    sha1(before, SHA1_BYTES, digest);
}
