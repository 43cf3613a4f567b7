/* RedisJSON's two binary forms, converted to text: CBOR (RFC 8949) with typed arrays (RFC 8746), and the
 * nodes of its first release. Only what it writes is read: no indefinite lengths, and no other tags. */
#include <math.h>

#include "json/exchange/exchange.h"
#include "json/text/number.h"
#include "json/text/parse.h"
#include "store/rdb/rdb_module.h"

static bool put(struct buffer *out, const char *text)
{
    buffer_append(out, text, strlen(text));
    return !out->failed;
}

static bool put_number(struct buffer *out, struct json_number number)
{
    char text[JSON_NUMBER_MAX];
    if (!isfinite(number.real) || number.integer < INT64_MIN) return false;
    buffer_append(out, text, json_number_write(number, text));
    return true;
}

static bool put_integer(struct buffer *out, __int128 integer)
{
    return put_number(out, (struct json_number){.integer = integer, .is_integer = true});
}

/* An IEEE 754 number of 2, 4 or 8 bytes. */
static bool put_float(struct buffer *out, uint64_t bits, unsigned width)
{
    const int fraction_bits = width == 2 ? 10 : width == 4 ? 23 : 52, sign_bit = 8 * (int)width - 1;
    const int exponent_max = (1 << (sign_bit - fraction_bits)) - 1;
    const int exponent = (int)(bits >> fraction_bits) & exponent_max;
    const uint64_t one = UINT64_C(1) << fraction_bits, fraction = bits & (one - 1);
    const double real = ldexp((double)(exponent ? one + fraction : 2 * fraction),
                              exponent - exponent_max / 2 - fraction_bits);
    return exponent < exponent_max &&
           put_number(out, (struct json_number){.real = bits >> sign_bit ? -real : real});
}

/* ---- CBOR ---- */

struct head {
    enum { POSITIVE, NEGATIVE, BYTES, TEXT, ARRAY, MAP, TAG, SIMPLE } major;
    unsigned width; /* of the argument; 0: it is in the first byte */
    uint64_t argument;
    struct slice content; /* of BYTES and TEXT */
};

static bool read_head(struct rdb_reader *r, struct head *head)
{
    uint64_t first;
    if (rdb_read_little(r, 1, &first) != RDB_OK || first % 32 > 27) return false;
    *head = (struct head){.major = first / 32, .argument = first % 32};
    if (head->argument >= 24) {
        head->width = 1U << (head->argument - 24);
        if (rdb_read_little(r, head->width, &head->argument) != RDB_OK) return false;
        head->argument = __builtin_bswap64(head->argument) >> (64 - 8 * head->width);
    }
    if (head->major != BYTES && head->major != TEXT) return true;
    if (head->argument > rdb_bytes_left(r)) return false;
    head->content = (struct slice){(const char *)r->at, head->argument};
    r->at += head->argument;
    return true;
}

static bool read_typed_array(struct rdb_reader *r, uint64_t tag, struct buffer *out)
{
    enum { FIRST = 64, LAST = 86, IS_FLOAT = 16, IS_SIGNED = 8, IS_LITTLE_ENDIAN = 4, BFLOAT16 = 0x10000 };
    const unsigned width = (tag == BFLOAT16 || tag & IS_FLOAT ? 2U : 1U) << tag % 4,
                   unused_bits = 64 - 8 * width;
    const bool is_standard = tag >= FIRST && tag <= LAST && (width > 1) == ((tag & IS_LITTLE_ENDIAN) != 0);
    struct head bytes;
    bool is_good = (is_standard || tag == BFLOAT16) && read_head(r, &bytes) && bytes.major == BYTES &&
                   bytes.content.len % width == 0 && put(out, "[");
    for (size_t at = 0; is_good && at < bytes.content.len; at += width) {
        uint64_t bits = 0;
        memcpy(&bits, bytes.content.ptr + at, width);
        if (at) put(out, ",");
        is_good = tag == BFLOAT16   ? put_float(out, bits << 16, 4)
                  : tag & IS_FLOAT  ? put_float(out, bits, width)
                  : tag & IS_SIGNED ? put_integer(out, (int64_t)(bits << unused_bits) >> unused_bits)
                                    : put_integer(out, bits);
    }
    return is_good && put(out, "]");
}

static bool read_item(struct rdb_reader *r, unsigned depth, struct buffer *out)
{
    enum { SIMPLE_FALSE = 20 };
    static const char *const literals[] = {"false", "true", "null"};
    struct head head, name;
    if (depth > JSON_DEPTH_MAX || !read_head(r, &head)) return false;
    switch (head.major) {
    case POSITIVE: return put_integer(out, head.argument);
    case NEGATIVE: return put_integer(out, -1 - (__int128)head.argument);
    case BYTES: return false;
    case TEXT: return json_quote(head.content, out);
    case TAG: return read_typed_array(r, head.argument, out);
    case SIMPLE:
        if (head.width > 1) return put_float(out, head.argument, head.width);
        return head.argument - SIMPLE_FALSE < ARRAY_LEN(literals) &&
               put(out, literals[head.argument - SIMPLE_FALSE]);
    case ARRAY:
    case MAP: break;
    }
    put(out, head.major == MAP ? "{" : "[");
    for (uint64_t i = 0; i < head.argument; i++) {
        if (i) put(out, ",");
        if (head.major == MAP &&
            !(read_head(r, &name) && name.major == TEXT && json_quote(name.content, out) && put(out, ":")))
            return false;
        if (!read_item(r, depth + 1, out)) return false;
    }
    return put(out, head.major == MAP ? "}" : "]");
}

bool json_from_cbor(struct slice cbor, struct buffer *text)
{
    struct rdb_reader r = {.at = (const uint8_t *)cbor.ptr, .end = (const uint8_t *)cbor.ptr + cbor.len};
    return read_item(&r, 0, text) && r.at == r.end;
}

/* ---- nodes: a kind, and then a scalar, a count and so many nodes, or a member's name and value ---- */

enum {
    NODE_NULL = 1,
    NODE_STRING = 2,
    NODE_DOUBLE = 4,
    NODE_INTEGER = 8,
    NODE_BOOLEAN = 16,
    NODE_OBJECT = 32,
    NODE_ARRAY = 64,
    NODE_MEMBER = 128
};

static bool read_node(struct rdb_reader *r, unsigned depth, bool is_member, struct buffer *out)
{
    uint64_t kind, count;
    int64_t integer;
    struct json_number number = {0};
    struct slice bytes;
    if (depth > JSON_DEPTH_MAX || rdb_module_read_unsigned(r, &kind) != RDB_OK ||
        is_member != (kind == NODE_MEMBER))
        return false;
    switch (kind) {
    case NODE_NULL: return put(out, "null");
    case NODE_DOUBLE: return rdb_module_read_double(r, &number.real) == RDB_OK && put_number(out, number);
    case NODE_INTEGER: return rdb_module_read_signed(r, &integer) == RDB_OK && put_integer(out, integer);
    case NODE_BOOLEAN:
        return rdb_module_read_string(r, &bytes) == RDB_OK && bytes.len &&
               put(out, *bytes.ptr == '1' ? "true" : "false");
    case NODE_STRING:
    case NODE_MEMBER:
        if (rdb_module_read_string(r, &bytes) != RDB_OK || !json_quote(bytes, out)) return false;
        return !is_member || (put(out, ":") && read_node(r, depth, false, out));
    case NODE_OBJECT:
    case NODE_ARRAY:
        if (rdb_module_read_unsigned(r, &count) != RDB_OK) return false;
        put(out, kind == NODE_OBJECT ? "{" : "[");
        for (uint64_t i = 0; i < count; i++)
            if (!put(out, i ? "," : "") || !read_node(r, depth + 1, kind == NODE_OBJECT, out)) return false;
        return put(out, kind == NODE_OBJECT ? "}" : "]");
    default: return false;
    }
}

bool json_from_nodes(struct rdb_reader *reader, struct buffer *text)
{
    return read_node(reader, 0, false, text);
}
