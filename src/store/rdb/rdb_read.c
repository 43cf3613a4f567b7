/* Reading serialised values (contract in rdb.h): one reader for each family of types. Lengths and strings are
 * read by rdb_reader.c, blobs by rdb_blob.c; streams by the visitor itself, with rdb_stream.c. */
#include "store/rdb/rdb_reader.h"

#include "base/check.h"
#include "base/crc.h"
#include "store/rdb/rdb_blob.h"
#include "store/rdb/rdb_template.h"

#include <math.h>
#include <stdlib.h>

#define DEADLINE_MAX (((int64_t)1 << 46) - 1) /* Redis's bound for the deadline of a field */

static int read_double(struct rdb_reader *r, double *out)
{
    uint64_t bits;
    TRY(rdb_read_little(r, 8, &bits));
    memcpy(out, &bits, sizeof *out);
    return isnan(*out) ? RDB_CORRUPT : RDB_OK;
}

/* A score as text behind its length; 254 and 255 are the infinities, 253 is NaN. */
static int read_text_double(struct rdb_reader *r, double *out)
{
    uint64_t len;
    TRY(rdb_read_little(r, 1, &len));
    if (len == 253) return RDB_CORRUPT;
    if (len >= 254) {
        *out = len == 254 ? (double)INFINITY : -(double)INFINITY;
        return RDB_OK;
    }
    if (len > rdb_bytes_left(r) || !number_parse_double((const char *)r->at, len, out)) return RDB_CORRUPT;
    r->at += len;
    return RDB_OK;
}

static int begin(struct rdb_reader *r, enum rdb_kind kind, uint64_t count)
{
    return r->visitor->begin(r->visitor->context, kind, count);
}

static int give_element(struct rdb_reader *r, struct slice element)
{
    return r->visitor->element(r->visitor->context, element);
}

static int give_field(struct rdb_reader *r, struct slice field, struct slice value, int64_t deadline_ms)
{
    return r->visitor->field(r->visitor->context, field, value, deadline_ms);
}

/* The count of a collection whose elements take at least `least` bytes each: never zero, never more than fit.
 */
static int read_count(struct rdb_reader *r, uint64_t least, uint64_t *count)
{
    TRY(rdb_read_len(r, count));
    return *count == 0 ? RDB_EMPTY : *count > rdb_bytes_left(r) / least ? RDB_CORRUPT : RDB_OK;
}

/* ---- plain types ---- */

static int read_elements(struct rdb_reader *r, enum rdb_kind kind)
{
    uint64_t count;
    struct slice element;
    TRY(read_count(r, 1, &count));
    TRY(begin(r, kind, count));
    while (count--) {
        TRY(rdb_read_string(r, &r->first, &element));
        TRY(give_element(r, element));
    }
    return RDB_OK;
}

static int read_members(struct rdb_reader *r, bool binary)
{
    uint64_t count;
    struct slice member;
    double score;
    TRY(read_count(r, 2, &count));
    TRY(begin(r, RDB_KIND_ZSET, count));
    while (count--) {
        TRY(rdb_read_string(r, &r->first, &member));
        TRY(binary ? read_double(r, &score) : read_text_double(r, &score));
        TRY(r->visitor->member(r->visitor->context, member, score));
    }
    return RDB_OK;
}

/* <deadline> <field> <value> each; the deadline is 0 for none, else absolute (pre_ga), or counted from the
 * earliest one, which stands in front, plus 1. */
static int read_fields_with_deadlines(struct rdb_reader *r, bool pre_ga)
{
    uint64_t count, earliest = 1, deadline;
    struct slice field, value;
    if (!pre_ga) TRY(rdb_read_little(r, 8, &earliest));
    TRY(read_count(r, 3, &count));
    TRY(begin(r, RDB_KIND_HASH, count));
    while (count--) {
        TRY(rdb_read_len(r, &deadline));
        if (deadline != 0 && !pre_ga && __builtin_add_overflow(deadline - 1, earliest, &deadline))
            return RDB_CORRUPT;
        if (deadline > (uint64_t)DEADLINE_MAX) return RDB_CORRUPT;
        TRY(rdb_read_string(r, &r->first, &field));
        TRY(rdb_read_string(r, &r->second, &value));
        TRY(give_field(r, field, value, deadline ? (int64_t)deadline : RDB_NO_DEADLINE));
    }
    return RDB_OK;
}

/* <field> <value> each. In Valkey's format a <deadline> follows, which is absolute, or -1. */
static int read_fields(struct rdb_reader *r, bool is_valkey)
{
    uint64_t count, deadline = (uint64_t)RDB_NO_DEADLINE;
    struct slice field, value;
    TRY(read_count(r, is_valkey ? 10 : 2, &count));
    TRY(begin(r, RDB_KIND_HASH, count));
    while (count--) {
        TRY(rdb_read_string(r, &r->first, &field));
        TRY(rdb_read_string(r, &r->second, &value));
        if (is_valkey) TRY(rdb_read_little(r, 8, &deadline));
        if (deadline != UINT64_MAX && deadline > (uint64_t)DEADLINE_MAX) return RDB_CORRUPT;
        TRY(give_field(r, field, value, (int64_t)deadline));
    }
    return RDB_OK;
}

/* ---- packed types ---- */

static int open_packed(struct rdb_reader *r, bool ziplist, struct rdb_blob *blob)
{
    struct slice bytes;
    TRY(rdb_read_string(r, &r->first, &bytes));
    return (ziplist ? rdb_ziplist_open(blob, bytes) : rdb_listpack_open(blob, bytes)) ? RDB_OK : RDB_CORRUPT;
}

static uint64_t hint(const struct rdb_blob *blob, uint64_t per_element)
{
    uint64_t most = (uint64_t)(blob->end - blob->at) / 2; /* an entry takes at least two bytes */
    return (blob->claimed < most ? blob->claimed : most) / per_element;
}

/* The entries of one blob as elements; *count grows by their number. */
static int give_packed_elements(struct rdb_reader *r, struct rdb_blob *blob, uint64_t *count)
{
    struct rdb_blob_entry entry;
    int got;
    while ((got = rdb_blob_next(blob, &entry)) == 1) {
        TRY(give_element(r, rdb_blob_text(&entry)));
        (*count)++;
    }
    return got;
}

static int read_packed_elements(struct rdb_reader *r, enum rdb_kind kind, bool ziplist)
{
    struct rdb_blob blob;
    uint64_t count = 0;
    TRY(open_packed(r, ziplist, &blob));
    TRY(begin(r, kind, hint(&blob, 1)));
    TRY(give_packed_elements(r, &blob, &count));
    return count ? RDB_OK : RDB_EMPTY;
}

/* A chain of blobs; in the newer form each is marked as a packed one or a plain element. */
static int read_quicklist(struct rdb_reader *r, bool newer)
{
    uint64_t nodes, count = 0;
    TRY(read_count(r, 1, &nodes));
    TRY(begin(r, RDB_KIND_LIST, 0));
    while (nodes--) {
        uint64_t container = 2;
        struct slice bytes;
        struct rdb_blob blob;
        if (newer) TRY(rdb_read_len(r, &container));
        TRY(rdb_read_string(r, &r->first, &bytes));
        if (container == 1) {
            TRY(give_element(r, bytes));
            count++;
        } else if (container == 2) {
            if (!(newer ? rdb_listpack_open(&blob, bytes) : rdb_ziplist_open(&blob, bytes)))
                return RDB_CORRUPT;
            TRY(give_packed_elements(r, &blob, &count));
        } else {
            return RDB_CORRUPT;
        }
    }
    return count ? RDB_OK : RDB_EMPTY;
}

static int read_intset(struct rdb_reader *r)
{
    struct slice bytes;
    struct rdb_intset set;
    TRY(rdb_read_string(r, &r->first, &bytes));
    if (!rdb_intset_open(&set, bytes)) return RDB_CORRUPT;
    if (set.count == 0) return RDB_EMPTY;
    TRY(begin(r, RDB_KIND_SET, set.count));
    for (uint32_t i = 0; i < set.count; i++) {
        char text[NUMBER_I64_MAX];
        TRY(give_element(r, (struct slice){text, number_format_i64(text, rdb_intset_get(&set, i))}));
    }
    return RDB_OK;
}

static int read_packed_members(struct rdb_reader *r, bool ziplist)
{
    struct rdb_blob blob;
    struct rdb_blob_entry member, score;
    uint64_t count = 0;
    int got;
    TRY(open_packed(r, ziplist, &blob));
    TRY(begin(r, RDB_KIND_ZSET, hint(&blob, 2)));
    while ((got = rdb_blob_next(&blob, &member)) == 1) {
        double value;
        if (rdb_blob_next(&blob, &score) != 1) return RDB_CORRUPT;
        if (score.is_int)
            value = (double)score.integer;
        else if (!number_parse_double(score.string.ptr, score.string.len, &value))
            return RDB_CORRUPT;
        TRY(r->visitor->member(r->visitor->context, rdb_blob_text(&member), value));
        count++;
    }
    if (got < 0) return RDB_CORRUPT;
    return count ? RDB_OK : RDB_EMPTY;
}

static int read_packed_fields(struct rdb_reader *r, bool ziplist, bool deadlines)
{
    struct rdb_blob blob;
    struct rdb_blob_entry field, value, deadline;
    uint64_t count = 0;
    int got;
    TRY(open_packed(r, ziplist, &blob));
    TRY(begin(r, RDB_KIND_HASH, hint(&blob, deadlines ? 3 : 2)));
    while ((got = rdb_blob_next(&blob, &field)) == 1) {
        int64_t deadline_ms = RDB_NO_DEADLINE;
        if (rdb_blob_next(&blob, &value) != 1) return RDB_CORRUPT;
        if (deadlines) {
            if (rdb_blob_next(&blob, &deadline) != 1 || !deadline.is_int) return RDB_CORRUPT;
            if (deadline.integer < 0 || deadline.integer > DEADLINE_MAX) return RDB_CORRUPT;
            if (deadline.integer != 0) deadline_ms = deadline.integer;
        }
        TRY(give_field(r, rdb_blob_text(&field), rdb_blob_text(&value), deadline_ms));
        count++;
    }
    if (got < 0) return RDB_CORRUPT;
    return count ? RDB_OK : RDB_EMPTY;
}

static int read_zipmap(struct rdb_reader *r)
{
    struct slice bytes, field, value;
    struct rdb_blob blob;
    uint64_t count = 0;
    int got;
    TRY(rdb_read_string(r, &r->first, &bytes));
    if (!rdb_zipmap_open(&blob, bytes)) return RDB_CORRUPT;
    TRY(begin(r, RDB_KIND_HASH, hint(&blob, 1)));
    while ((got = rdb_zipmap_next(&blob, &field, &value)) == 1) {
        TRY(give_field(r, field, value, RDB_NO_DEADLINE));
        count++;
    }
    if (got < 0) return RDB_CORRUPT;
    return count ? RDB_OK : RDB_EMPTY;
}

/* ---- all ---- */

static int read_plain_string(struct rdb_reader *r)
{
    struct slice value;
    TRY(rdb_read_string(r, &r->first, &value));
    if (r->whole && r->at != r->end) return RDB_CORRUPT; /* before the visitor may act on it */
    TRY(begin(r, RDB_KIND_STRING, 1));
    return r->visitor->string(r->visitor->context, value);
}

static int read_typed(struct rdb_reader *r, uint8_t type)
{
    uint64_t ignored;
    switch ((enum rdb_type)type) {
    case RDB_STRING: return read_plain_string(r);
    case RDB_LIST: return read_elements(r, RDB_KIND_LIST);
    case RDB_SET: return read_elements(r, RDB_KIND_SET);
    case RDB_ZSET: return read_members(r, false);
    case RDB_ZSET_2: return read_members(r, true);
    case RDB_HASH: return read_fields(r, false);
    case RDB_HASH_METADATA_PRE_GA: return read_fields_with_deadlines(r, true);
    case RDB_HASH_METADATA: return read_fields_with_deadlines(r, false);
    case RDB_VALKEY_HASH_2: return read_fields(r, true);
    case RDB_HASH_ZIPMAP: return read_zipmap(r);
    case RDB_LIST_ZIPLIST: return read_packed_elements(r, RDB_KIND_LIST, true);
    case RDB_LIST_QUICKLIST: return read_quicklist(r, false);
    case RDB_LIST_QUICKLIST_2: return read_quicklist(r, true);
    case RDB_SET_INTSET: return read_intset(r);
    case RDB_SET_LISTPACK: return read_packed_elements(r, RDB_KIND_SET, false);
    case RDB_ZSET_ZIPLIST: return read_packed_members(r, true);
    case RDB_ZSET_LISTPACK: return read_packed_members(r, false);
    case RDB_HASH_ZIPLIST: return read_packed_fields(r, true, false);
    case RDB_HASH_LISTPACK: return read_packed_fields(r, false, false);
    case RDB_HASH_LISTPACK_EX_PRE_GA: return read_packed_fields(r, false, true);
    case RDB_HASH_LISTPACK_EX:
        TRY(rdb_read_little(r, 8, &ignored)); /* the earliest deadline, which the entries tell as well */
        return read_packed_fields(r, false, true);
    case RDB_HASH_TEMPLATE_LISTPACK: return rdb_template_read_hash(r, true);
    case RDB_HASH_TEMPLATE_ARRAY: return rdb_template_read_hash(r, false);
    case RDB_HASH_TEMPLATE_LISTPACK_REF:
    case RDB_HASH_TEMPLATE_ARRAY_REF: return RDB_CORRUPT; /* they mean nothing outside their file */
    case RDB_STREAM_LISTPACKS:
    case RDB_STREAM_LISTPACKS_2:
    case RDB_STREAM_LISTPACKS_3:
    case RDB_STREAM_LISTPACKS_4:
    case RDB_STREAM_LISTPACKS_5:
    case RDB_MODULE_2:
        if (!r->visitor->whole) return RDB_UNSUPPORTED;
        return r->visitor->whole(r->visitor->context, (enum rdb_type)type, r);
    case RDB_MODULE: return RDB_UNSUPPORTED;
    case RDB_TYPES: break;
    }
    return RDB_CORRUPT;
}

static int read_bytes(uint8_t type, const void *bytes, size_t len, bool whole,
                      const struct rdb_visitor *visitor, size_t *used)
{
    struct rdb_reader r = {
        .at = bytes, .end = (const uint8_t *)bytes + len, .visitor = visitor, .whole = whole};
    int result = read_typed(&r, type);
    *used = (size_t)(r.at - (const uint8_t *)bytes);
    rdb_reader_free(&r);
    DCHECK(result <= RDB_OK);
    return result == RDB_OK && whole && *used != len ? RDB_CORRUPT : result;
}

int rdb_read_value(uint8_t type, const void *bytes, size_t len, const struct rdb_visitor *visitor,
                   size_t *used)
{
    return read_bytes(type, bytes, len, false, visitor, used);
}

static unsigned dump_version(const void *payload, size_t len)
{
    const uint8_t *footer = (const uint8_t *)payload + len - RDB_FOOTER_SIZE;
    return footer[0] | (unsigned)footer[1] << 8;
}

int rdb_check_footer(const void *payload, size_t len)
{
    if (len < RDB_FOOTER_SIZE) return RDB_BAD_FOOTER;
    const uint8_t *footer = (const uint8_t *)payload + len - RDB_FOOTER_SIZE;
    uint64_t version = dump_version(payload, len), sum = 0;
    for (int i = 0; i < 8; i++) sum |= (uint64_t)footer[2 + i] << 8 * i;
    /* Redis replicates HIMPORT SET as a RESTORE without a checksum. */
    if (sum == 0 && version >= RDB_VERSION_TEMPLATES && version < RDB_VERSION_VALKEY) return RDB_OK;
    return version <= RDB_VERSION_MAX && crc64(0, payload, len - 8) == sum ? RDB_OK : RDB_BAD_FOOTER;
}

static bool has_template(uint8_t type)
{
    return type >= RDB_HASH_TEMPLATE_LISTPACK && type <= RDB_HASH_TEMPLATE_ARRAY_REF;
}

const char *rdb_unknown_type_hint(uint8_t type, bool is_valkey)
{
    enum { ARRAY = 28, KEYDB_CRON = 64 };
    if (is_valkey) return "";
    if (type == ARRAY) return " (an array)";
    if (type == KEYDB_CRON) return " (a job of KEYDB.CRON)";
    return has_template(type) ? " (a hash with a template)" : "";
}

/* A count of classes; each is four bytes of name and version, and the fields of its module. */
static int skip_key_metadata(struct rdb_reader *r)
{
    uint64_t classes, name, len;
    TRY(rdb_read_len(r, &classes));
    for (; classes > 0; classes--) {
        TRY(rdb_read_little(r, 4, &name));
        for (bool is_last = false; !is_last; r->at += len) {
            TRY(rdb_measure_module_field(r, &len, &is_last));
            if (len > rdb_bytes_left(r)) return RDB_CORRUPT;
        }
    }
    return RDB_OK;
}

int rdb_read_dump_head(const void *payload, size_t len, struct rdb_dump_head *head)
{
    struct rdb_reader r = {.at = payload, .end = (const uint8_t *)payload + len - RDB_FOOTER_SIZE};
    unsigned version = dump_version(payload, len);
    uint64_t type;
    *head = (struct rdb_dump_head){.is_valkey = version >= RDB_VERSION_VALKEY};
    TRY(rdb_read_little(&r, 1, &type));
    if (type == RDB_KEY_METADATA && version > RDB_VERSION && !head->is_valkey) {
        head->has_key_metadata = true;
        TRY(skip_key_metadata(&r));
        TRY(rdb_read_little(&r, 1, &type));
    }
    head->type = (uint8_t)type;
    head->len = (size_t)(r.at - (const uint8_t *)payload);
    if (type < (head->is_valkey ? RDB_HASH_METADATA_PRE_GA + 1 : RDB_TYPES)) return RDB_OK;
    if (has_template(head->type) && version >= RDB_VERSION_TEMPLATES && !head->is_valkey) return RDB_OK;
    return version <= RDB_VERSION ? RDB_CORRUPT : RDB_UNKNOWN_TYPE;
}

int rdb_read_dump(const void *payload, size_t len, const struct rdb_visitor *visitor)
{
    struct rdb_dump_head head;
    size_t used;
    if (rdb_check_footer(payload, len) != RDB_OK) return RDB_BAD_FOOTER;
    TRY(rdb_read_dump_head(payload, len, &head));
    uint8_t type = head.is_valkey && head.type == RDB_HASH_METADATA_PRE_GA ? RDB_VALKEY_HASH_2 : head.type;
    return read_bytes(type, (const uint8_t *)payload + head.len, len - RDB_FOOTER_SIZE - head.len, true,
                      visitor, &used);
}
