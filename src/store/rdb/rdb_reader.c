/* Numbers and strings of serialised values (contract in rdb_reader.h).
 * Tests: test/unit/persist/rdb_test.c. */
#include "store/rdb/rdb_reader.h"

#include "base/lzf.h"

#include <stdlib.h>

int rdb_read_little(struct rdb_reader *r, uint32_t bytes, uint64_t *out)
{
    if (rdb_bytes_left(r) < bytes) return RDB_CORRUPT;
    *out = 0;
    for (uint32_t i = 0; i < bytes; i++) *out |= (uint64_t)*r->at++ << 8 * i;
    return RDB_OK;
}

static int read_big(struct rdb_reader *r, uint32_t bytes, uint64_t *out)
{
    if (rdb_bytes_left(r) < bytes) return RDB_CORRUPT;
    *out = 0;
    for (uint32_t i = 0; i < bytes; i++) *out = *out << 8 | *r->at++;
    return RDB_OK;
}

int rdb_read_len_or_special(struct rdb_reader *r, uint64_t *len, bool *special)
{
    uint64_t first, low;
    TRY(rdb_read_little(r, 1, &first));
    *special = false;
    switch (first >> 6) {
    case 0: *len = first & 0x3f; return RDB_OK;
    case 1:
        TRY(rdb_read_little(r, 1, &low));
        *len = (first & 0x3f) << 8 | low;
        return RDB_OK;
    case 2:
        if (first != 0x80 && first != 0x81) return RDB_CORRUPT;
        return read_big(r, first == 0x80 ? 4 : 8, len);
    default:
        *special = true;
        *len = first & 0x3f;
        return RDB_OK;
    }
}

int rdb_read_len(struct rdb_reader *r, uint64_t *len)
{
    bool special;
    TRY(rdb_read_len_or_special(r, len, &special));
    return special ? RDB_CORRUPT : RDB_OK;
}

static int read_compressed(struct rdb_reader *r, struct rdb_scratch *scratch, struct slice *out)
{
    uint64_t packed, len;
    TRY(rdb_read_len(r, &packed));
    TRY(rdb_read_len(r, &len));
    if (packed > rdb_bytes_left(r) || len > RDB_STRING_MAX) return RDB_CORRUPT;
    /* The claim is checked before memory is spent on it. */
    if (lzf_decompressed_len(r->at, packed) != len) return RDB_CORRUPT;
    uint64_t *room = r->visitor ? r->visitor->room_bytes : NULL;
    if (room && 2 * len > *room) return RDB_NO_MEMORY; /* held here and in the value */
    if (room) *room -= len;
    if (scratch->capacity < len) {
        free(scratch->bytes);
        scratch->capacity = 0;
        scratch->bytes = malloc(len);
        if (scratch->bytes == NULL) return RDB_NO_MEMORY;
        scratch->capacity = len;
    }
    if (len && !lzf_decompress(r->at, packed, scratch->bytes, len)) return RDB_CORRUPT;
    r->at += packed;
    *out = (struct slice){len ? (const char *)scratch->bytes : "", len};
    return RDB_OK;
}

int rdb_read_string(struct rdb_reader *r, struct rdb_scratch *scratch, struct slice *out)
{
    uint64_t len, raw;
    bool special;
    TRY(rdb_read_len_or_special(r, &len, &special));
    if (!special) {
        if (len > rdb_bytes_left(r)) return RDB_CORRUPT;
        *out = (struct slice){(const char *)r->at, len};
        r->at += len;
        return RDB_OK;
    }
    if (len == RDB_LZF) return read_compressed(r, scratch, out);
    if (len > RDB_LZF) return RDB_CORRUPT;
    TRY(rdb_read_little(r, 1u << len, &raw));
    int64_t value = len == RDB_INT_8 ? (int8_t)raw : len == RDB_INT_16 ? (int16_t)raw : (int32_t)raw;
    *out = (struct slice){scratch->integer, number_format_i64(scratch->integer, value)};
    return RDB_OK;
}

int rdb_measure_string(struct rdb_reader *r, uint64_t *len)
{
    uint64_t first, unpacked;
    bool special;
    TRY(rdb_read_len_or_special(r, &first, &special));
    if (!special) {
        *len = first;
    } else if (first == RDB_LZF) {
        TRY(rdb_read_len(r, len));
        TRY(rdb_read_len(r, &unpacked));
    } else {
        if (first > RDB_LZF) return RDB_CORRUPT;
        *len = UINT64_C(1) << first;
    }
    return RDB_OK;
}

int rdb_measure_module_field(struct rdb_reader *r, uint64_t *len, bool *is_last)
{
    uint64_t kind, number;
    TRY(rdb_read_len(r, &kind));
    *is_last = kind == RDB_TAG_END;
    *len = kind == RDB_TAG_FLOAT ? 4 : kind == RDB_TAG_DOUBLE ? 8 : 0;
    if (kind == RDB_TAG_SIGNED || kind == RDB_TAG_UNSIGNED) return rdb_read_len(r, &number);
    if (kind == RDB_TAG_STRING) return rdb_measure_string(r, len);
    return kind < RDB_TAG_STRING ? RDB_OK : RDB_CORRUPT;
}

void rdb_reader_free(struct rdb_reader *r)
{
    free(r->first.bytes);
    free(r->second.bytes);
}
