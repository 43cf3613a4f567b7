/* See rdb_template.h. */
#include "store/rdb/rdb_template.h"

#include <stdlib.h>

#include "base/hash.h"
#include "store/rdb/rdb_blob.h"

enum { FIELDS_PACKED, FIELDS_PLAIN };

/* ---- values ---- */

/* The names or the values of a hash: entries of a listpack, or else strings of `reader`. */
struct column {
    struct rdb_reader *reader;
    struct rdb_scratch *scratch;
    bool is_packed;
    struct rdb_blob blob;
    struct rdb_blob_entry entry;
};

static int open_packed(struct rdb_reader *r, struct column *column)
{
    struct slice bytes;
    TRY(rdb_read_string(r, column->scratch, &bytes));
    column->is_packed = true;
    return rdb_listpack_open(&column->blob, bytes) ? RDB_OK : RDB_CORRUPT;
}

static int open_packed_values(struct rdb_reader *r, struct column *values, uint64_t *id)
{
    TRY(open_packed(r, values));
    if (rdb_blob_next(&values->blob, &values->entry) != 1 || !values->entry.is_int) return RDB_CORRUPT;
    *id = (uint64_t)values->entry.integer;
    return RDB_OK;
}

static int read_next(struct column *column, struct slice *text)
{
    if (!column->is_packed) return rdb_read_string(column->reader, column->scratch, text);
    if (rdb_blob_next(&column->blob, &column->entry) != 1) return RDB_CORRUPT;
    *text = rdb_blob_text(&column->entry);
    return RDB_OK;
}

/* These two leave `r` behind the names. */

static int open_packed_names(struct rdb_reader *r, struct column *names, uint64_t *count)
{
    TRY(open_packed(r, names));
    struct rdb_blob ahead = names->blob;
    int found;
    for (*count = 0; (found = rdb_blob_next(&ahead, &names->entry)) == 1;) ++*count;
    return found == 0 ? RDB_OK : RDB_CORRUPT;
}

static int open_plain_names(struct rdb_reader *r, struct column *names, uint64_t *count)
{
    TRY(rdb_read_len(r, count));
    *names->reader = (struct rdb_reader){.at = r->at, .end = r->end};
    for (uint64_t i = 0; i < *count; i++) {
        uint64_t len;
        TRY(rdb_measure_string(r, &len));
        if (len > rdb_bytes_left(r)) return RDB_CORRUPT;
        r->at += len;
    }
    return RDB_OK;
}

static int visit_fields(const struct rdb_visitor *visitor, struct column *names, struct column *values,
                        uint64_t count)
{
    TRY(visitor->begin(visitor->context, RDB_KIND_HASH, count));
    for (; count > 0; count--) {
        struct slice name, value;
        TRY(read_next(names, &name));
        TRY(read_next(values, &value));
        TRY(visitor->field(visitor->context, name, value, RDB_NO_DEADLINE));
    }
    return values->is_packed && rdb_blob_next(&values->blob, &values->entry) != 0 ? RDB_CORRUPT : RDB_OK;
}

int rdb_template_read_hash(struct rdb_reader *r, bool is_packed)
{
    struct rdb_reader at_names = {0};
    struct column names = {.reader = &at_names, .scratch = &r->first};
    struct column values = {.reader = r, .scratch = &r->second};
    uint64_t form, count, id;
    TRY(rdb_read_len(r, &form));
    if (form > FIELDS_PLAIN) return RDB_CORRUPT;
    TRY((form == FIELDS_PACKED ? open_packed_names : open_plain_names)(r, &names, &count));
    if (count == 0) return RDB_CORRUPT;
    if (is_packed) TRY(open_packed_values(r, &values, &id));
    return visit_fields(r->visitor, &names, &values, count);
}

/* ---- the templates of a file ---- */

struct rdb_template {
    struct chain_node node; /* first */
    uint64_t id, count;
    size_t len;
    uint8_t fields[]; /* as in a payload */
};

static uint64_t hash_id(uint64_t id)
{
    return hash_bytes(&id, sizeof id, 0);
}

static const struct rdb_template *find(const struct rdb_templates *templates, uint64_t id)
{
    const struct chain_node *node = chain_find(&templates->by_id, hash_id(id));
    while (node && ((const struct rdb_template *)node)->id != id) node = chain_find_next(node);
    return (const struct rdb_template *)node;
}

int rdb_templates_add(struct rdb_templates *templates, struct rdb_reader *r)
{
    uint64_t id, count;
    TRY(rdb_read_len(r, &id));
    const uint8_t *names = r->at;
    const size_t len = 1 + rdb_bytes_left(r);
    TRY(rdb_read_len(r, &count));
    if (count == 0 || find(templates, id)) return RDB_CORRUPT;
    struct rdb_template *added = malloc(sizeof *added + len);
    if (!added || !chain_reserve(&templates->by_id)) {
        free(added);
        return RDB_NO_MEMORY;
    }
    *added = (struct rdb_template){.node.hash = hash_id(id), .id = id, .count = count, .len = len};
    added->fields[0] = FIELDS_PLAIN;
    memcpy(added->fields + 1, names, len - 1);
    chain_add(&templates->by_id, &added->node);
    return RDB_OK;
}

uint64_t rdb_templates_count_fields(const struct rdb_templates *templates, uint64_t id)
{
    const struct rdb_template *found = find(templates, id);
    return found ? found->count : 0;
}

int rdb_templates_expand(struct rdb_templates *templates, uint8_t *type, struct slice *value)
{
    const uint8_t *begin = (const uint8_t *)value->ptr;
    const bool is_packed = *type == RDB_HASH_TEMPLATE_LISTPACK_REF;
    struct rdb_reader r = {.at = begin, .end = begin + value->len};
    struct column values = {.scratch = &r.first};
    uint64_t id = 0;
    DCHECK(rdb_type_refers_to_template(*type));
    const int result = is_packed ? open_packed_values(&r, &values, &id) : rdb_read_len(&r, &id);
    rdb_reader_free(&r);
    if (result != RDB_OK) return result;
    const struct rdb_template *found = find(templates, id);
    if (!found) return RDB_CORRUPT;

    struct buffer *out = &templates->expanded;
    if (is_packed) r.at = begin; /* a listpack keeps its id */
    buffer_clear(out);
    buffer_append(out, found->fields, found->len);
    buffer_append(out, r.at, rdb_bytes_left(&r));
    if (out->failed) return RDB_NO_MEMORY;
    *type = is_packed ? RDB_HASH_TEMPLATE_LISTPACK : RDB_HASH_TEMPLATE_ARRAY;
    *value = (struct slice){out->begin, buffer_len(out)};
    return RDB_OK;
}

void rdb_templates_free(struct rdb_templates *templates)
{
    for (struct chain_node *node = chain_walk(&templates->by_id, NULL), *next; node; node = next) {
        next = chain_walk(&templates->by_id, node);
        chain_remove(&templates->by_id, node);
        free(node);
    }
    buffer_free(&templates->expanded);
}
