/* See rdb_long_string.h. */
#include "store/rdb/rdb_long_string.h"

#include "io/heap.h"

#define HEAD_BYTES 4096

bool rdb_long_string_begin(struct rdb_long_string *string, struct rdb_reader *r)
{
    struct rdb_reader ahead = {.at = r->at, .end = r->end};
    struct rdb_long_string found = {.examined = HEAD_BYTES};
    uint64_t tag;
    if (rdb_read_len(&ahead, &tag) != RDB_OK || tag != RDB_TAG_STRING ||
        rdb_read_len_or_special(&ahead, &found.len, &found.is_compressed) != RDB_OK)
        return false;
    found.stored_left = found.len;
    if (found.is_compressed && (found.len != RDB_LZF || rdb_read_len(&ahead, &found.stored_left) != RDB_OK ||
                                rdb_read_len(&ahead, &found.len) != RDB_OK))
        return false;
    if (found.len < RDB_LONG_STRING_MIN || found.len > RDB_STRING_MAX || !found.stored_left) return false;
    *string = found;
    r->at = ahead.at;
    return true;
}

static void discard_needless(struct rdb_long_string *string, const char *out)
{
    string->examined += -((uintptr_t)out + string->examined) % IO_HEAP_CHUNK;
    for (; string->examined + IO_HEAP_CHUNK + LZF_WINDOW <= string->written;
         string->examined += IO_HEAP_CHUNK) {
        const char *chunk = out + string->examined;
        if (string->keeps_only_head || (!chunk[0] && memcmp(chunk, chunk + 1, IO_HEAP_CHUNK - 1) == 0))
            io_heap_discard(chunk, chunk + IO_HEAP_CHUNK);
    }
}

int rdb_long_string_take(struct rdb_long_string *string, struct rdb_reader *r, uint8_t *out)
{
    size_t len = string->is_compressed ? RDB_LONG_STRING_STEP / LZF_MATCH_MAX : RDB_LONG_STRING_STEP;
    if (len > rdb_bytes_left(r)) len = rdb_bytes_left(r);
    if (len > string->stored_left) len = string->stored_left;
    if (string->is_compressed) {
        if (!lzf_stream_take(&string->lzf, r->at, len, out, string->len)) return RDB_CORRUPT;
        string->written = string->lzf.done;
    } else {
        memcpy(out + string->written, r->at, len);
        string->written += len;
    }
    r->at += len;
    string->stored_left -= len;
    discard_needless(string, (const char *)out);
    if (!string->stored_left && string->lzf.control_len) return RDB_CORRUPT; /* it ends inside a match */
    return (string->stored_left == 0) == (string->written == string->len) ? RDB_OK : RDB_CORRUPT;
}
