/* See filter.h. */
#include "bloom/filter.h"

#include <math.h>

#define BLOCK        ((uint64_t)LIMIT(bloom_block))
#define BLOCK_WEIGHT (1 + LIMIT(bloom_block) / 256)

static const char zeros[LIMIT_MOST(bloom_block)];

static uint32_t block_count(const struct bloom_layer *layer)
{
    return (uint32_t)((layer->shape.bytes + BLOCK - 1) / BLOCK);
}

static size_t block_len(const struct bloom_layer *layer, uint64_t block)
{
    const uint64_t left = layer->shape.bytes - block * BLOCK;
    return left < BLOCK ? left : BLOCK;
}

static slab_handle *blocks_of(const struct slab *slab, const struct bloom_layer *layer)
{
    return slab_ptr(slab, layer->directory);
}

static size_t directory_len(const struct bloom_layer *layer)
{
    return block_count(layer) * sizeof(slab_handle);
}

/* Added bytes are zeros. Either length may be 0. */
static bool reallocate(struct slab *slab, slab_handle *handle, size_t old_len, size_t len)
{
    const slab_handle fresh = len ? slab_alloc(slab, len) : 0;
    if (len && !fresh) return false;
    if (len)
        memcpy(memset(slab_ptr(slab, fresh), 0, len), slab_ptr(slab, *handle), old_len < len ? old_len : len);
    if (*handle) slab_free(slab, *handle, old_len);
    *handle = fresh;
    return true;
}

/* ---- layers ---- */

static bool resize_layers(struct value *filter, uint32_t room)
{
    struct bloom_root *root = (struct bloom_root *)filter->bytes;
    const size_t each = sizeof(struct bloom_layer);
    slab_handle layers = root->layers;
    if (!reallocate(filter->slab, &layers, root->room * each, room * each)) return false;
    *root = (struct bloom_root){.tag = room > 0, .count = root->count, .room = room, .layers = layers};
    return true;
}

struct bloom_layer bloom_layer_of_shape(const struct bloom_shape *shape)
{
    struct bloom_layer layer = {.shape = *shape};
    layer.modulus = shape->log2_bits ? UINT64_C(1) << shape->log2_bits : shape->bytes * 8;
    layer.reciprocal = UINT64_MAX / layer.modulus;
    return layer;
}

struct bloom_layer *bloom_insert_layer(struct value *filter, uint32_t index, const struct bloom_shape *shape)
{
    struct bloom_root *root = (struct bloom_root *)filter->bytes;
    CHECK(index <= root->count && bloom_shape_is_valid(shape));
    struct bloom_layer fresh = bloom_layer_of_shape(shape);
    fresh.absent_blocks = block_count(&fresh);
    if (!reallocate(filter->slab, &fresh.directory, 0, directory_len(&fresh))) return NULL;
    if (root->count == root->room && !resize_layers(filter, root->room + root->room / 2 + 1)) {
        slab_free(filter->slab, fresh.directory, directory_len(&fresh));
        return NULL;
    }
    struct bloom_layer *layer = bloom_layers(filter) + index;
    memmove(layer + 1, layer, (root->count++ - index) * sizeof *layer);
    *layer = fresh;
    return layer;
}

static void free_block(struct slab *slab, struct bloom_layer *layer, uint32_t block)
{
    layer->absent_blocks += blocks_of(slab, layer)[block] != 0;
    reallocate(slab, blocks_of(slab, layer) + block, block_len(layer, block), 0);
}

void bloom_remove_layer(struct value *filter, uint32_t index)
{
    struct bloom_root *root = (struct bloom_root *)filter->bytes;
    struct bloom_layer *layer = bloom_layers(filter) + index;
    CHECK(index < root->count);
    for (uint32_t i = 0; layer->absent_blocks < block_count(layer); i++) free_block(filter->slab, layer, i);
    slab_free(filter->slab, layer->directory, directory_len(layer));
    bloom_resize_counts(filter->slab, layer, 0);
    memmove(layer, layer + 1, (--root->count - index) * sizeof *layer);
    if (root->count == 0) resize_layers(filter, 0);
}

bool bloom_resize_counts(struct slab *slab, struct bloom_layer *layer, uint32_t writers)
{
    if (writers != layer->writers &&
        !reallocate(slab, &layer->counts, layer->writers * sizeof(uint64_t), writers * sizeof(uint64_t)))
        return false;
    layer->writers = writers;
    return true;
}

bool bloom_layer_is_full(const struct bloom_layer *layer)
{
    if (LIKELY(layer->items < layer->shape.capacity)) return false;
    /* Nodes that add the same item concurrently each count it. The bits show that, if they are seven standard
     * deviations short of what a full layer has. */
    const double bits = (double)layer->modulus;
    const double expected = bits * (1 - exp(-(double)(layer->shape.capacity * layer->shape.hashes) / bits));
    return layer->writers < 2 || (double)layer->ones > expected - 2 * sqrt(bits);
}

struct bloom_totals bloom_totals_of(const struct value *filter)
{
    struct bloom_totals totals = {0};
    BLOOM_EACH_LAYER(layer, filter) {
        totals.bytes += layer->shape.bytes;
        totals.capacity += layer->shape.capacity;
        totals.items += layer->items;
    }
    return totals;
}

/* ---- bits ---- */

static bool need_block(struct slab *slab, struct bloom_layer *layer, uint64_t block)
{
    if (blocks_of(slab, layer)[block]) return true;
    if (!reallocate(slab, blocks_of(slab, layer) + block, 0, block_len(layer, block))) return false;
    layer->absent_blocks--;
    return true;
}

static inline const char *byte_at(const struct slab *slab, const struct bloom_layer *layer, uint64_t offset)
{
    const slab_handle block = blocks_of(slab, layer)[offset / BLOCK];
    return LIKELY(block) ? (const char *)slab_ptr(slab, block) + offset % BLOCK : zeros;
}

static inline unsigned test_bit(const struct slab *slab, const struct bloom_layer *layer,
                                struct bloom_hash hash, uint32_t i)
{
    const uint64_t bit = bloom_bit_of(layer, hash, i);
    return (uint8_t)*byte_at(slab, layer, bit / 8) >> bit % 8 & 1U;
}

bool bloom_layer_has(const struct slab *slab, const struct bloom_layer *layer, struct bloom_hash hash)
{
    uint32_t i = 0;
    /* Half of the bits are set, so a branch after each could not be predicted. */
    for (; i + 4 <= layer->shape.hashes; i += 4)
        if (!(test_bit(slab, layer, hash, i) & test_bit(slab, layer, hash, i + 1) &
              test_bit(slab, layer, hash, i + 2) & test_bit(slab, layer, hash, i + 3)))
            return false;
    while (i < layer->shape.hashes && test_bit(slab, layer, hash, i)) i++;
    return i == layer->shape.hashes;
}

bool bloom_layer_set(struct slab *slab, struct bloom_layer *layer, struct bloom_hash hash)
{
    for (uint32_t i = 0; UNLIKELY(layer->absent_blocks) && i < layer->shape.hashes; i++)
        if (!need_block(slab, layer, bloom_bit_of(layer, hash, i) / 8 / BLOCK)) return false;
    /* All addresses come first, since a load may have to wait for the address of each earlier store. */
    uint64_t bits[BLOOM_HASHES_MAX]; /* counted from the slab's base */
    const uint32_t count = layer->shape.hashes;
    uint8_t *base = slab->base;
    uint64_t added = 0;
    for (uint32_t i = 0; i < count; i++) {
        const uint64_t bit = bloom_bit_of(layer, hash, i);
        const uint8_t *block = slab_ptr(slab, blocks_of(slab, layer)[bit / 8 / BLOCK]);
        bits[i] = (uint64_t)(block - base) * 8 + bit % (8 * BLOCK);
        __builtin_prefetch(base + bits[i] / 8, 1);
    }
    for (uint32_t i = 0; i < count; i++) {
        added += !(base[bits[i] / 8] >> bits[i] % 8 & 1);
        base[bits[i] / 8] |= (uint8_t)(1U << bits[i] % 8);
    }
    layer->ones += added;
    return true;
}

bool bloom_has(const struct value *filter, struct slice item, struct bloom_hash *hash)
{
    BLOOM_EACH_LAYER(layer, filter) {
        if (layer == bloom_layers(filter) || !bloom_shapes_hash_alike(&layer->shape, &layer[-1].shape))
            *hash = bloom_hash_item(&layer->shape, item);
        if (bloom_layer_has(filter->slab, layer, *hash)) return true;
    }
    return false;
}

const struct bloom_layer *bloom_layer_at(const struct value *filter, uint64_t *offset)
{
    BLOOM_EACH_LAYER(layer, filter) {
        if (*offset < layer->shape.bytes) return layer;
        *offset -= layer->shape.bytes;
    }
    return NULL;
}

struct slice bloom_layer_read(const struct slab *slab, const struct bloom_layer *layer, uint64_t offset)
{
    CHECK(offset < layer->shape.bytes);
    return (struct slice){byte_at(slab, layer, offset), block_len(layer, offset / BLOCK) - offset % BLOCK};
}

bool bloom_bytes_are_zero(struct slice bytes)
{
    return bytes.ptr == zeros || memcmp(bytes.ptr, zeros, bytes.len) == 0;
}

static uint64_t count_ones(struct slice bytes)
{
    uint64_t ones = 0;
    for (uint64_t word; bytes.len >= 8; bytes.ptr += 8, bytes.len -= 8) {
        memcpy(&word, bytes.ptr, 8);
        ones += (uint64_t)__builtin_popcountll(word);
    }
    while (bytes.len) ones += (uint64_t)__builtin_popcount((uint8_t)bytes.ptr[--bytes.len]);
    return ones;
}

bool bloom_layer_or(struct slab *slab, struct bloom_layer *layer, uint64_t offset, struct slice bytes)
{
    CHECK(bytes.len <= bloom_layer_read(slab, layer, offset).len);
    if (bloom_bytes_are_zero(bytes)) return true;
    if (!need_block(slab, layer, offset / BLOCK)) return false;
    const struct slice held = {byte_at(slab, layer, offset), bytes.len};
    const uint64_t before = count_ones(held);
    if (!before) memcpy((char *)held.ptr, bytes.ptr, bytes.len);
    for (size_t i = 0; before && i < bytes.len; i++) ((uint8_t *)held.ptr)[i] |= (uint8_t)bytes.ptr[i];
    layer->ones += count_ones(held) - before;
    return true;
}

/* ---- the whole ---- */

uint64_t bloom_weight(const struct value *filter)
{
    return bloom_layer_count(filter) + bloom_totals_of(filter).bytes / BLOCK * BLOCK_WEIGHT;
}

uint64_t bloom_memory(const struct value *filter)
{
    const uint32_t room = ((const struct bloom_root *)filter->bytes)->room;
    uint64_t bytes = room ? slab_rounded(room * sizeof(struct bloom_layer)) : 0;
    BLOOM_EACH_LAYER(layer, filter) {
        const uint32_t last = block_count(layer) - 1;
        bytes += slab_rounded(directory_len(layer)) + layer->writers * sizeof(uint64_t) +
                 (last + 1 - layer->absent_blocks) * slab_rounded(BLOCK);
        if (blocks_of(filter->slab, layer)[last])
            bytes -= slab_rounded(BLOCK) - slab_rounded(block_len(layer, last));
    }
    return bytes;
}

void bloom_free(struct value *filter)
{
    while (bloom_layer_count(filter)) bloom_remove_layer(filter, bloom_layer_count(filter) - 1);
}

/* The cursor is a block of the last layer. */
bool bloom_free_some(struct value *filter, uint32_t *cursor, uint32_t *work)
{
    while (bloom_layer_count(filter)) {
        free_block(filter->slab, bloom_last_layer(filter), *cursor);
        *cursor = (*cursor + 1) % block_count(bloom_last_layer(filter));
        if (*cursor == 0) bloom_remove_layer(filter, bloom_layer_count(filter) - 1);
        value_work_done(work, 1);
        if (*work == 0) break;
    }
    return bloom_layer_count(filter) == 0;
}

/* The cursor is a block of the copy's last layer, or 0 between layers. */
int bloom_copy_some(const struct value *from, struct value *copy, uint32_t *cursor, uint32_t *work)
{
    for (; *cursor || bloom_layer_count(copy) < bloom_layer_count(from);
         value_work_done(work, BLOCK_WEIGHT)) {
        if (*work == 0) return VALUE_MORE;
        const uint32_t index = bloom_layer_count(copy) - (*cursor > 0);
        const struct bloom_layer *source = bloom_layers(from) + index;
        struct bloom_layer *layer =
            *cursor ? bloom_last_layer(copy) : bloom_insert_layer(copy, index, &source->shape);
        const struct slice bytes = bloom_layer_read(from->slab, source, *cursor * BLOCK);
        if (!layer || !bloom_layer_or(copy->slab, layer, *cursor * BLOCK, bytes)) return VALUE_NO_MEMORY;
        layer->items = source->items;
        *cursor = (*cursor + 1) % block_count(layer);
    }
    return VALUE_OK;
}

static void relocate(struct slab *slab, slab_handle *handle, size_t len)
{
    if (*handle) *handle = slab_relocate(slab, *handle, len);
}

/* The cursor has a layer in its upper half, and a block in its lower. */
bool bloom_compact_some(struct value *filter, uint64_t *cursor, uint32_t *work)
{
    struct bloom_root *root = (struct bloom_root *)filter->bytes;
    struct slab *slab = filter->slab;
    while (*cursor >> 32 < root->count) {
        struct bloom_layer *layer = bloom_layers(filter) + (*cursor >> 32);
        const uint32_t block = (uint32_t)(*cursor)++;
        if (block < block_count(layer)) {
            relocate(slab, blocks_of(slab, layer) + block, block_len(layer, block));
        } else {
            relocate(slab, &layer->directory, directory_len(layer));
            relocate(slab, &layer->counts, layer->writers * sizeof(uint64_t));
            *cursor = (*cursor | UINT32_MAX) + 1;
        }
        value_work_done(work, 1);
        if (*work == 0) return false;
    }
    if (root->room) root->layers = slab_relocate(slab, root->layers, root->room * sizeof(struct bloom_layer));
    return true;
}

void bloom_verify(const struct value *filter)
{
    BLOOM_EACH_LAYER(layer, filter) {
        uint64_t ones = 0;
        uint32_t absent = 0;
        for (uint32_t i = 0; i < block_count(layer); i++) {
            absent += !blocks_of(filter->slab, layer)[i];
            ones += count_ones(bloom_layer_read(filter->slab, layer, i * BLOCK));
        }
        CHECK(bloom_shape_is_valid(&layer->shape) && ones == layer->ones && absent == layer->absent_blocks);
        CHECK(layer == bloom_layers(filter) || layer[-1].shape.capacity <= layer->shape.capacity);
    }
}
