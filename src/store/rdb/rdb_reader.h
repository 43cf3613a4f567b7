/* The stream of numbers and strings that serialised values are made of; for rdb_read.c, rdb_stream.c and
 * rdb_file.c. All return RDB_OK or why not, and read nothing beyond the end. */
#ifndef WEFT_STORE_RDB_RDB_READER_H
#define WEFT_STORE_RDB_RDB_READER_H

#include "base/number.h"
#include "store/rdb/rdb.h"

/* Room for a string that is not in the payload as such. A pair needs two at once. */
struct rdb_scratch {
    uint8_t *bytes;
    size_t capacity;
    char integer[NUMBER_I64_MAX];
};

struct rdb_reader {
    const uint8_t *at, *end;
    const struct rdb_visitor *visitor;
    bool whole;         /* the value must end with the bytes */
    bool is_disposable; /* the bytes are malloc'ed, and nobody reads them again */
    struct rdb_scratch first, second;
};

/* In front of each field of a module's data. */
enum rdb_module_tag {
    RDB_TAG_END,
    RDB_TAG_SIGNED,
    RDB_TAG_UNSIGNED,
    RDB_TAG_FLOAT,
    RDB_TAG_DOUBLE,
    RDB_TAG_STRING
};

/* Ends the function with a result that is not RDB_OK. */
#define TRY(call)                                                                                            \
    do {                                                                                                     \
        int try_result = (call);                                                                             \
        if (try_result != RDB_OK) return try_result;                                                         \
    } while (0)

static inline size_t rdb_bytes_left(const struct rdb_reader *r)
{
    return (size_t)(r->end - r->at);
}

/* May the string that was just read be passed to io_heap_discard() as it is used? */
static inline bool rdb_may_discard(const struct rdb_reader *r, struct slice string)
{
    return r->is_disposable || string.ptr == (const char *)r->first.bytes;
}

/* Of 1 to 8 bytes, least significant first. */
int rdb_read_little(struct rdb_reader *r, uint32_t bytes, uint64_t *out);
int rdb_read_len(struct rdb_reader *r, uint64_t *len);
/* A string's first part: its length, or with *special how it is encoded. */
enum { RDB_INT_8, RDB_INT_16, RDB_INT_32, RDB_LZF };
int rdb_read_len_or_special(struct rdb_reader *r, uint64_t *len, bool *special);
/* *out is in the payload, or in `scratch` until that is used again. */
int rdb_read_string(struct rdb_reader *r, struct rdb_scratch *scratch, struct slice *out);
/* Reads how a string is stored; *len bytes of it follow, which need not be there yet. */
int rdb_measure_string(struct rdb_reader *r, uint64_t *len);
/* The same for one field of a module's data. *is_last: it is the mark that ends them. */
int rdb_measure_module_field(struct rdb_reader *r, uint64_t *len, bool *is_last);
void rdb_reader_free(struct rdb_reader *r);

#endif
