/* Sliced Bloom filters. See persist/shard/slicer.h.
 *
 * `groups` has the records that make the layers, without any bits. Each layer also has a slice, with its
 * shape as `name` and its items as `count`, whose inner slices are *ranges* of its bitmap. An item sets bits
 * in several ranges, so these hold 32-bit words in place of records:
 *
 *     the number of a bit          or          HAS_BYTES + offset | length | bytes */
#include <errno.h>
#include <stdlib.h>

#include "bloom/formats.h"
#include "bloom/type.h"
#include "persist/shard/rdb_output.h"
#include "persist/shard/slicer.h"
#include "store/rdb/rdb_entry.h"

#define HAS_BYTES (1U << 31)

static uint32_t range_bytes(const struct slicer *slicer)
{
    return (uint32_t)min_u64(slicer->slice_bytes / 2, HAS_BYTES / 8);
}

static bool insert_layer(struct slicer *slicer, struct sliced *key, struct bloom_record head,
                         const struct bloom_shape *shape)
{
    if (!slicer_insert_slice(key, head.layer)) return false;
    struct slicer_slice *layer = &key->slices[head.layer];
    layer->count = head.items;
    buffer_append(&layer->name, shape, sizeof *shape);
    layer->inner = calloc(1, sizeof *layer->inner);
    for (uint64_t at = 0; at < shape->bytes; at += range_bytes(slicer))
        if (!layer->inner || !slicer_insert_slice(layer->inner, layer->inner->slice_count)) return false;
    return !layer->name.failed;
}

static enum apply_result route_item(struct slicer *slicer, struct slicer_slice *ranges,
                                    const struct bloom_shape *shape, struct slice item)
{
    const struct bloom_layer layer = bloom_layer_of_shape(shape);
    const struct bloom_hash hash = bloom_hash_item(shape, item);
    const uint32_t range_bits = range_bytes(slicer) * 8;
    for (uint32_t i = 0; i < shape->hashes; i++) {
        const uint64_t bit = bloom_bit_of(&layer, hash, i);
        const uint32_t word = (uint32_t)(bit % range_bits);
        struct slicer_slice *range = &ranges[bit / range_bits];
        buffer_append(&range->unwritten, &word, sizeof word);
        if (range->unwritten.failed) return APPLY_NO_MEMORY;
        slicer_note_appended(slicer, range, sizeof word);
    }
    return APPLY_DONE;
}

static enum apply_result route_bytes(struct slicer *slicer, struct slicer_slice *ranges, uint64_t offset,
                                     struct slice bytes)
{
    for (size_t len; bytes.len; offset += len, bytes.ptr += len, bytes.len -= len) {
        struct slicer_slice *range = &ranges[offset / range_bytes(slicer)];
        const uint32_t at = (uint32_t)(offset % range_bytes(slicer));
        len = min_u64(bytes.len, range_bytes(slicer) - at);
        const uint32_t words[] = {HAS_BYTES + at, (uint32_t)len};
        if (!buffer_room(&range->unwritten, sizeof words + len)) return APPLY_NO_MEMORY;
        buffer_append(&range->unwritten, words, sizeof words);
        buffer_append(&range->unwritten, bytes.ptr, len);
        slicer_note_appended(slicer, range, sizeof words + len);
    }
    return APPLY_DONE;
}

static enum apply_result slicer_route_bloom(struct slicer *slicer, const struct partition *partition,
                                            struct sliced *key, const struct record *record)
{
    const struct bloom_record head = bloom_record_of(record);
    const struct slice body = record->args[1];
    struct bloom_shape shape;
    if (head.kind > BLOOM_COUNTED || head.items > BLOOM_ITEMS_MAX) return APPLY_CORRUPT;
    if (record->op == RECORD_BLOOM_LAYER && head.kind <= BLOOM_MERGED) {
        if (body.len != sizeof shape || head.layer > key->slice_count) return APPLY_CORRUPT;
        memcpy(&shape, body.ptr, sizeof shape);
        if (!bloom_shape_is_valid(&shape)) return APPLY_CORRUPT;
        if (!insert_layer(slicer, key, head, &shape)) return APPLY_NO_MEMORY;
        return slicer_append(slicer, &key->groups, record);
    }
    if (head.layer >= key->slice_count) return APPLY_CORRUPT;
    struct slicer_slice *layer = &key->slices[head.layer];
    memcpy(&shape, layer->name.begin, sizeof shape);
    if (record->op == RECORD_BLOOM_BITS) {
        if (head.offset + body.len > shape.bytes) return APPLY_CORRUPT;
        return route_bytes(slicer, layer->inner->slices, head.offset, body);
    }
    layer->count = head.items;
    if (record->op == RECORD_BLOOM_ADD) return route_item(slicer, layer->inner->slices, &shape, body);
    if (head.kind == BLOOM_COUNTED) return APPLY_DONE;
    slicer_remove_slice(slicer, key, head.layer);
    return slicer_append(slicer, &key->groups, record);
}

/* ---- writing ---- */

static bool take_word(struct slice *from, uint32_t *word)
{
    if (from->len < sizeof *word) return false;
    memcpy(word, from->ptr, sizeof *word);
    *from = (struct slice){from->ptr + sizeof *word, from->len - sizeof *word};
    return true;
}

static void set_bits(struct slicer *slicer, void *context, const char *bytes, size_t bytes_len)
{
    uint8_t *bitmap = context;
    struct slice from = {bytes, bytes_len};
    for (uint32_t word, len; take_word(&from, &word);) {
        if (word / 8 < range_bytes(slicer)) {
            bitmap[word / 8] |= (uint8_t)(1U << word % 8);
            continue;
        }
        const uint64_t at = word - HAS_BYTES;
        if (!take_word(&from, &len) || len > from.len || at + len > range_bytes(slicer)) {
            rdb_output_check(slicer->output, -EIO);
            return;
        }
        for (uint32_t i = 0; i < len; i++) bitmap[at + i] |= (uint8_t)from.ptr[i];
        from = (struct slice){from.ptr + len, from.len - len};
    }
}

struct writing {
    struct bloom_source source; /* first member */
    struct slicer *slicer;
    const struct sliced *key;
};

static void write_ranges(const struct bloom_source *source, const struct bloom_layer *layer,
                         struct rdb_writer *w)
{
    const struct writing *writing = (const struct writing *)source;
    struct slicer *slicer = writing->slicer;
    const struct sliced *ranges = writing->key->slices[layer - bloom_layers(source->filter)].inner;
    const size_t each = range_bytes(slicer);
    uint8_t *bitmap = malloc(each);
    if (!bitmap) rdb_output_check(slicer->output, -ENOMEM);
    for (size_t i = 0; bitmap && i < ranges->slice_count && !rdb_output_error(slicer->output); i++) {
        const size_t len = min_u64(each, layer->shape.bytes - i * each);
        memset(bitmap, 0, len);
        slicer_read(slicer, &ranges->slices[i], set_bits, bitmap);
        rdb_write_bytes(w, bitmap, len);
    }
    free(bitmap);
}

static void slicer_write_bloom(struct slicer *slicer, const struct entry *stub, struct rdb_file_writer *file)
{
    const struct sliced *key = slicer_find(slicer, stub);
    const struct slice name = item_key(stub->item);
    struct slicer_loaded loaded;
    if (!slicer_load(slicer, stub->partition, &key->groups, NULL, &loaded)) return;
    const struct value *filter = &loaded.entry.value;
    const struct writing writing = {{filter, write_ranges}, slicer, key};
    CHECK(bloom_layer_count(filter) == key->slice_count);
    for (size_t i = 0; i < key->slice_count; i++) bloom_layers(filter)[i].items = key->slices[i].count;
    rdb_object_save_head(file, stub);
    bloom_write_rdb_from(&file->out, &name, &writing.source);
    partition_destroy(&loaded.partition);
}

const struct slicer_type bloom_slicer = {
    .route = slicer_route_bloom,
    .write = slicer_write_bloom,
};
