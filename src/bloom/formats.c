/* See formats.h. */
#include "bloom/formats.h"

#include <float.h>
#include <math.h>
#include <stdckdint.h>

#include "io/heap.h"
#include "store/replay/tell.h"

/* RedisBloom's header is the first, and then the second for each layer. */
struct __attribute__((packed)) redis_filter {
    uint64_t items;
    uint32_t layers, options, expansion;
};

struct __attribute__((packed)) redis_layer {
    uint64_t bytes, bits, items;
    double error, bits_per_item;
    uint32_t hashes;
    uint64_t capacity;
    uint8_t log2_bits;
};

/* In front of each of valkey-bloom's bitmaps. */
struct __attribute__((packed)) valkey_layer {
    uint8_t version;
    uint64_t bytes;
    uint32_t hashes;
    uint8_t seed[32];
};

/* BLOOM_MURMUR or BLOOM_SIPHASH; 0: the layers differ. */
static unsigned family_of(const struct value *filter)
{
    const struct bloom_shape *last = &bloom_last_layer(filter)->shape;
    BLOOM_EACH_LAYER(layer, filter) {
        if (!bloom_shapes_hash_alike(&layer->shape, last)) return 0;
    }
    return last->options & (BLOOM_MURMUR | BLOOM_SIPHASH);
}

/* ---- reading ---- */

struct bitmap {
    const char *ptr;
    size_t len;
    bool may_discard;
};

static bool fill_layer(struct bloom_target to, uint32_t layer, struct bitmap bits)
{
    const char *kept = bits.ptr;
    for (size_t at = 0; at < bits.len; at += IO_HEAP_CHUNK) {
        const struct slice piece = {bits.ptr + at,
                                    bits.len - at < IO_HEAP_CHUNK ? bits.len - at : IO_HEAP_CHUNK};
        if (!bloom_mutate_or(to, layer, at, piece)) return false;
        if (bits.may_discard) kept = io_heap_discard(kept, piece.ptr + piece.len);
    }
    return true;
}

static int append(struct value *filter, const struct bloom_shape *shape, uint64_t items, struct bitmap bits)
{
    const struct bloom_target to = {filter, NULL};
    const struct bloom_record head = {{items}, bloom_layer_count(filter), BLOOM_MERGED};
    if (!bloom_shape_is_valid(shape) || items > BLOOM_ITEMS_MAX || head.layer == BLOOM_LAYERS_MAX ||
        (head.layer && bloom_last_layer(filter)->shape.capacity > shape->capacity))
        return RDB_CORRUPT;
    return bloom_mutate_insert(to, head, shape) && fill_layer(to, head.layer, bits) ? RDB_OK : RDB_NO_MEMORY;
}

static int append_redis(struct value *filter, struct redis_filter head, struct redis_layer layer,
                        struct bitmap bits)
{
    const struct bloom_shape shape = {.bytes = layer.bytes,
                                      .capacity = layer.capacity,
                                      .error = layer.error,
                                      .bits_per_item = layer.bits_per_item,
                                      .expansion = head.expansion,
                                      .hashes = (uint16_t)layer.hashes,
                                      .options = (uint8_t)head.options,
                                      .log2_bits = layer.log2_bits};
    if (head.options >= BLOOM_SIPHASH || layer.hashes != shape.hashes || layer.bits != layer.bytes * 8)
        return RDB_CORRUPT;
    /* Filters of early versions have a 32-bit hash. */
    return head.options & BLOOM_MURMUR ? append(filter, &shape, layer.items, bits) : RDB_UNSUPPORTED;
}

int bloom_read_header(struct slice bytes, uint64_t max_bytes, struct value *filter)
{
    struct redis_filter head;
    struct redis_layer layer;
    if (bytes.len <= sizeof head) return RDB_CORRUPT;
    memcpy(&head, bytes.ptr, sizeof head);
    if (bytes.len != sizeof head + head.layers * sizeof layer) return RDB_CORRUPT;
    for (size_t at = sizeof head; at < bytes.len; at += sizeof layer) {
        memcpy(&layer, bytes.ptr + at, sizeof layer);
        TRY(append_redis(filter, head, layer, (struct bitmap){0}));
        if (ckd_sub(&max_bytes, max_bytes, layer.bytes)) return RDB_NO_MEMORY;
    }
    return bloom_totals_of(filter).items == head.items ? RDB_OK : RDB_CORRUPT;
}

/* Keeps the first error, so that a run of fields needs one test. */
struct fields {
    struct rdb_reader *reader;
    int result;
};

static uint64_t next_unsigned(struct fields *in, uint64_t least, uint64_t most)
{
    uint64_t value = 0;
    if (in->result == RDB_OK) in->result = rdb_module_read_unsigned(in->reader, &value);
    if (in->result == RDB_OK && (value < least || value > most)) in->result = RDB_CORRUPT;
    return value;
}

static double next_double(struct fields *in)
{
    double value = 0;
    if (in->result == RDB_OK) in->result = rdb_module_read_double(in->reader, &value);
    return value;
}

/* Copies the string's first bytes to `head`, and returns the rest. */
static struct bitmap next_bitmap(struct fields *in, void *head, size_t head_len)
{
    struct slice bytes = SLICE("");
    if (in->result == RDB_OK) in->result = rdb_module_read_string(in->reader, &bytes);
    if (in->result == RDB_OK && bytes.len <= head_len) in->result = RDB_CORRUPT;
    if (in->result != RDB_OK) return (struct bitmap){0};
    if (head_len) memcpy(head, bytes.ptr, head_len);
    return (struct bitmap){bytes.ptr + head_len, bytes.len - head_len, rdb_may_discard(in->reader, bytes)};
}

int bloom_read_redis(struct rdb_reader *r, unsigned version, struct value *filter,
                     const struct store_env *env)
{
    struct fields in = {r, RDB_OK};
    struct redis_filter head = {.items = next_unsigned(&in, 0, UINT64_MAX)};
    head.layers = (uint32_t)next_unsigned(&in, 1, UINT32_MAX);
    head.options = (uint32_t)next_unsigned(&in, 0, UINT32_MAX);
    head.expansion = version < 4 ? 2 : (uint32_t)next_unsigned(&in, 0, UINT32_MAX);
    for (uint32_t i = 0; i < head.layers; i++) {
        struct redis_layer layer = {.capacity = next_unsigned(&in, 0, UINT64_MAX)};
        layer.error = next_double(&in);
        layer.hashes = (uint32_t)next_unsigned(&in, 0, UINT32_MAX);
        layer.bits_per_item = next_double(&in);
        layer.bits = next_unsigned(&in, 0, UINT64_MAX);
        layer.log2_bits = (uint8_t)next_unsigned(&in, 0, UINT8_MAX);
        const struct bitmap bits = next_bitmap(&in, NULL, 0);
        layer.bytes = bits.len;
        layer.items = next_unsigned(&in, 0, UINT64_MAX);
        TRY(in.result);
        TRY(append_redis(filter, head, layer, bits));
    }
    return in.result;
}

int bloom_read_valkey(struct rdb_reader *r, unsigned version, struct value *filter,
                      const struct store_env *env)
{
    struct fields in = {r, RDB_OK};
    uint64_t left = next_unsigned(&in, 1, UINT32_MAX);
    struct bloom_shape shape = {.expansion = (uint32_t)next_unsigned(&in, 0, UINT32_MAX)};
    shape.options = BLOOM_SIPHASH | (shape.expansion ? 0 : BLOOM_NONSCALING);
    shape.error = next_double(&in);
    shape.tightening = next_double(&in);
    next_unsigned(&in, 0, 1); /* whether the seed is random; each bitmap has it in any case */
    for (; left > 0; left--) {
        struct valkey_layer layer = {0};
        const struct bitmap bits = next_bitmap(&in, &layer, sizeof layer);
        shape.capacity = next_unsigned(&in, 0, UINT64_MAX);
        const uint64_t items = left > 1 ? shape.capacity : next_unsigned(&in, 0, UINT64_MAX);
        TRY(in.result);
        if (layer.version != 1 || layer.bytes != bits.len || layer.hashes > UINT16_MAX) return RDB_CORRUPT;
        shape.bytes = layer.bytes;
        shape.hashes = (uint16_t)layer.hashes;
        memcpy(shape.seed, layer.seed, sizeof shape.seed);
        TRY(append(filter, &shape, items, bits));
        shape.error = fmax(shape.error * shape.tightening, DBL_MIN);
    }
    return in.result;
}

int bloom_read_mixed(struct rdb_reader *r, unsigned version, struct value *filter,
                     const struct store_env *env)
{
    struct fields in = {r, RDB_OK};
    for (uint64_t left = next_unsigned(&in, 1, UINT32_MAX); left > 0; left--) {
        struct bloom_shape shape = {0};
        const struct bitmap bits = next_bitmap(&in, &shape, sizeof shape);
        const uint64_t items = next_unsigned(&in, 0, UINT64_MAX);
        TRY(in.result);
        TRY(shape.bytes == bits.len ? append(filter, &shape, items, bits) : RDB_CORRUPT);
    }
    return in.result;
}

/* ---- writing ---- */

bool bloom_write_header(const struct value *filter, struct buffer *out)
{
    if (family_of(filter) != BLOOM_MURMUR) return false;
    const struct bloom_shape *last = &bloom_last_layer(filter)->shape;
    const struct redis_filter head = {bloom_totals_of(filter).items, bloom_layer_count(filter), last->options,
                                      last->expansion};
    buffer_append(out, &head, sizeof head);
    BLOOM_EACH_LAYER(layer, filter) {
        const struct bloom_shape *s = &layer->shape;
        const struct redis_layer written = {s->bytes,         s->bytes * 8, layer->items, s->error,
                                            s->bits_per_item, s->hashes,    s->capacity,  s->log2_bits};
        buffer_append(out, &written, sizeof written);
    }
    return true;
}

static void write_bitmap(struct rdb_writer *w, const struct bloom_source *source,
                         const struct bloom_layer *layer, struct slice head)
{
    rdb_module_write_string_head(w, head.len + layer->shape.bytes);
    rdb_write_bytes(w, head.ptr, head.len);
    source->write_bits(source, layer, w);
}

static void write_redis(struct rdb_writer *w, const struct slice *name, const struct bloom_source *source)
{
    const struct value *filter = source->filter;
    rdb_module_write_begin(w, name, BLOOM_REDIS_TYPE, 4);
    rdb_module_write_unsigned(w, bloom_totals_of(filter).items);
    rdb_module_write_unsigned(w, bloom_layer_count(filter));
    rdb_module_write_unsigned(w, bloom_last_layer(filter)->shape.options);
    rdb_module_write_unsigned(w, bloom_last_layer(filter)->shape.expansion);
    BLOOM_EACH_LAYER(layer, filter) {
        rdb_module_write_unsigned(w, layer->shape.capacity);
        rdb_module_write_double(w, layer->shape.error);
        rdb_module_write_unsigned(w, layer->shape.hashes);
        rdb_module_write_double(w, layer->shape.bits_per_item);
        rdb_module_write_unsigned(w, layer->shape.bytes * 8);
        rdb_module_write_unsigned(w, layer->shape.log2_bits);
        write_bitmap(w, source, layer, SLICE(""));
        rdb_module_write_unsigned(w, layer->items);
    }
}

static void write_valkey(struct rdb_writer *w, const struct slice *name, const struct bloom_source *source)
{
    const struct value *filter = source->filter;
    const struct bloom_layer *last = bloom_last_layer(filter);
    double error = 0; /* the filter's; a member's chain may begin with a smaller and stricter layer */
    BLOOM_EACH_LAYER(layer, filter) error = fmax(error, layer->shape.error);
    rdb_module_write_begin(w, name, BLOOM_VALKEY_TYPE, 1);
    rdb_module_write_unsigned(w, bloom_layer_count(filter));
    rdb_module_write_unsigned(w, last->shape.options & BLOOM_NONSCALING ? 0 : last->shape.expansion);
    rdb_module_write_double(w, error);
    rdb_module_write_double(w, last->shape.tightening);
    rdb_module_write_unsigned(w, 1); /* a random seed, which may be any */
    BLOOM_EACH_LAYER(layer, filter) {
        struct valkey_layer head = {.version = 1, .bytes = layer->shape.bytes, .hashes = layer->shape.hashes};
        memcpy(head.seed, layer->shape.seed, sizeof head.seed);
        write_bitmap(w, source, layer, TELL_BYTES(head));
        rdb_module_write_unsigned(w, layer->shape.capacity);
    }
    rdb_module_write_unsigned(w, last->items);
}

static void write_mixed(struct rdb_writer *w, const struct slice *name, const struct bloom_source *source)
{
    const struct value *filter = source->filter;
    rdb_module_write_begin(w, name, BLOOM_MIXED_TYPE, 1);
    rdb_module_write_unsigned(w, bloom_layer_count(filter));
    BLOOM_EACH_LAYER(layer, filter) {
        write_bitmap(w, source, layer, TELL_BYTES(layer->shape));
        rdb_module_write_unsigned(w, layer->items);
    }
}

uint16_t bloom_write_rdb_from(struct rdb_writer *w, const struct slice *name,
                              const struct bloom_source *source)
{
    switch (family_of(source->filter)) {
    case BLOOM_MURMUR: write_redis(w, name, source); break;
    case BLOOM_SIPHASH: write_valkey(w, name, source); break;
    default: write_mixed(w, name, source); break;
    }
    return rdb_module_write_end(w);
}

static void write_blocks(const struct bloom_source *source, const struct bloom_layer *layer,
                         struct rdb_writer *w)
{
    for (uint64_t at = 0; at < layer->shape.bytes; at += LIMIT(bloom_block)) {
        const struct slice block = bloom_layer_read(source->filter->slab, layer, at);
        rdb_write_bytes(w, block.ptr, block.len);
    }
}

uint16_t bloom_write_rdb(struct rdb_writer *w, const struct slice *name, const struct entry *entry)
{
    return bloom_write_rdb_from(w, name, &(struct bloom_source){&entry->value, write_blocks});
}
