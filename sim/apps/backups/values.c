/* See values.h. */
#include "sim/apps/backups/values.h"

#include "bloom/formats.h"
#include "json/exchange/exchange.h"

static bool open_value(struct rdb_reader *reader, struct slice value, const char *type)
{
    struct rdb_module module;
    const uint8_t *bytes = (const uint8_t *)value.ptr;
    *reader = (struct rdb_reader){.at = bytes, .end = bytes + value.len};
    return rdb_module_read_id(reader, &module) == RDB_OK && !strcmp(module.name, type);
}

const char *saved_document_text(struct slice value, struct buffer *text)
{
    struct rdb_reader reader;
    struct slice string;
    buffer_clear(text);
    if (open_value(&reader, value, JSON_TYPE_NAME) && rdb_module_read_string(&reader, &string) == RDB_OK)
        buffer_append(text, string.ptr, string.len);
    buffer_append(text, "", 1);
    rdb_reader_free(&reader);
    return text->begin;
}

static int search_layer(struct rdb_reader *reader, struct bloom_hash hash, bool *is_found)
{
    uint64_t capacity, hashes, bits, log2_bits, items;
    double error, bits_per_item;
    struct slice bitmap;
    TRY(rdb_module_read_unsigned(reader, &capacity));
    TRY(rdb_module_read_double(reader, &error));
    TRY(rdb_module_read_unsigned(reader, &hashes));
    TRY(rdb_module_read_double(reader, &bits_per_item));
    TRY(rdb_module_read_unsigned(reader, &bits));
    TRY(rdb_module_read_unsigned(reader, &log2_bits));
    TRY(rdb_module_read_string(reader, &bitmap));
    TRY(rdb_module_read_unsigned(reader, &items));
    if (!hashes || !bits || bits != bitmap.len * 8 || log2_bits) return RDB_CORRUPT;
    *is_found = true;
    for (uint64_t i = 0; i < hashes; i++) {
        const uint64_t bit = (hash.a + i * hash.b) % bits;
        *is_found &= (uint8_t)bitmap.ptr[bit / 8] >> bit % 8 & 1;
    }
    return RDB_OK;
}

static int search_filter(struct rdb_reader *reader, struct slice item, bool *is_found)
{
    const struct bloom_hash hash = bloom_hash_item(&(struct bloom_shape){.options = BLOOM_MURMUR}, item);
    uint64_t items, layers, options, expansion;
    TRY(rdb_module_read_unsigned(reader, &items));
    TRY(rdb_module_read_unsigned(reader, &layers));
    TRY(rdb_module_read_unsigned(reader, &options));
    TRY(rdb_module_read_unsigned(reader, &expansion));
    for (; layers && !*is_found; layers--) TRY(search_layer(reader, hash, is_found));
    return RDB_OK;
}

bool saved_filter_has(struct slice value, struct slice item)
{
    struct rdb_reader reader;
    bool is_found = false;
    const bool is_sound =
        open_value(&reader, value, BLOOM_REDIS_TYPE) && search_filter(&reader, item, &is_found) == RDB_OK;
    rdb_reader_free(&reader);
    return is_sound && is_found;
}
