/* Whole documents: as RedisJSON's values in RDB files, and in digests. */
#include "json/document/edit.h"
#include "json/exchange/exchange.h"
#include "json/text/parse.h"
#include "store/rdb/rdb_module.h"

static int read_text(struct rdb_reader *reader, unsigned version, struct buffer *converted,
                     struct slice *text)
{
    if (version != JSON_RDB_NODES) TRY(rdb_module_read_string(reader, text));
    if (version != JSON_RDB_NODES && version != JSON_RDB_CBOR) return RDB_OK;
    const bool is_good =
        version == JSON_RDB_CBOR ? json_from_cbor(*text, converted) : json_from_nodes(reader, converted);
    *text = (struct slice){converted->begin, buffer_len(converted)};
    return converted->failed ? RDB_NO_MEMORY : is_good ? RDB_OK : RDB_CORRUPT;
}

static int skip_search_index(struct rdb_reader *reader)
{
    uint64_t has_index;
    struct slice ignored;
    TRY(rdb_module_read_unsigned(reader, &has_index));
    for (int i = 0; has_index && i < 2; i++) TRY(rdb_module_read_string(reader, &ignored));
    return RDB_OK;
}

int json_rdb_read(struct rdb_reader *reader, unsigned version, struct value *document,
                  const struct store_env *env)
{
    struct buffer converted = {.limit = RDB_STRING_MAX}, scratch = {0};
    struct json_parsed parsed;
    struct slice text;
    int result = read_text(reader, version, &converted, &text);
    if (result == RDB_OK && !json_parse(text, &scratch, &parsed))
        result = scratch.failed ? RDB_NO_MEMORY : RDB_CORRUPT;
    if (result == RDB_OK) {
        const int built = rdb_may_discard(reader, text)
                              ? json_document_consume(document, parsed.text, env->hash_seed)
                              : json_document_build(document, parsed.text, env->hash_seed);
        if (built != VALUE_OK) result = RDB_NO_MEMORY;
    }
    buffer_free(&converted);
    buffer_free(&scratch);
    return result == RDB_OK && version == JSON_RDB_TEXT_AND_INDEX ? skip_search_index(reader) : result;
}

void json_count_piece(void *len, struct slice piece)
{
    *(uint64_t *)len += piece.len;
}

void json_write_piece(void *writer, struct slice piece)
{
    rdb_write_bytes(writer, piece.ptr, piece.len);
}

uint64_t json_text_len(struct json_node node)
{
    uint64_t len = 0;
    json_node_stream(node, json_count_piece, &len);
    return len;
}

uint16_t json_rdb_write(struct rdb_writer *w, const struct slice *name, const struct entry *entry)
{
    const struct json_node root = json_node_root(&entry->value);
    rdb_module_write_begin(w, name, JSON_TYPE_NAME, JSON_RDB_TEXT);
    if (root.group) {
        rdb_module_write_string_head(w, json_text_len(root));
        json_node_stream(root, json_write_piece, w);
    } else {
        rdb_module_write_string(w, root.text);
    }
    return rdb_module_write_end(w);
}

/* Equal documents may be stored in different pieces, so the text is mixed in blocks of one size. */
struct digesting {
    uint8_t *digest;
    size_t len;
    char block[1024];
};

static void digest_piece(void *context, struct slice piece)
{
    struct digesting *d = context;
    for (size_t i = 0; i < piece.len; i++) {
        d->block[d->len] = piece.ptr[i];
        d->len = (d->len + 1) % sizeof d->block;
        if (d->len == 0) value_digest_mix(d->digest, (struct slice){d->block, sizeof d->block});
    }
}

void json_digest(uint8_t digest[SHA1_BYTES], const struct entry *entry)
{
    struct digesting d = {.digest = digest};
    json_node_stream(json_node_root(&entry->value), digest_piece, &d);
    value_digest_mix(digest, (struct slice){d.block, d.len});
}
