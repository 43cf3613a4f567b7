/* See mutate.h. */
#include "bloom/mutate.h"

#include "store/internal.h"
#include "store/replay/tell.h"

static void emit(struct bloom_target to, enum record_op op, struct bloom_record head, struct slice body)
{
    if (to.entry) entry_emit(to.entry, op, (struct slice[]){TELL_BYTES(head), body}, 2);
}

struct bloom_layer *bloom_mutate_insert(struct bloom_target to, struct bloom_record head,
                                        const struct bloom_shape *shape)
{
    return bloom_mutate_insert_named(to, head, &(struct bloom_layer){.shape = *shape});
}

struct bloom_layer *bloom_mutate_insert_named(struct bloom_target to, struct bloom_record head,
                                              const struct bloom_layer *like)
{
    const bool creates = to.entry && !to.entry->item;
    if (creates && entry_create_collection(to.entry, ITEM_BLOOM, sizeof(struct bloom_root)) != VALUE_OK)
        return NULL;
    struct bloom_layer *layer = bloom_insert_layer(to.filter, head.layer, &like->shape);
    if (!layer && creates) entry_take_back(to.entry);
    if (!layer) return NULL;
    layer->items = head.items;
    layer->generation = like->generation;
    layer->id = like->id;
    emit(to, RECORD_BLOOM_LAYER, head, TELL_BYTES(layer->shape));
    return layer;
}

void bloom_mutate_remove(struct bloom_target to, uint32_t layer)
{
    bloom_remove_layer(to.filter, layer);
    if (bloom_layer_count(to.filter))
        emit(to, RECORD_BLOOM_LAYER, (struct bloom_record){{0}, layer, BLOOM_REMOVED}, SLICE(""));
}

void bloom_mutate_count(struct bloom_target to, uint32_t layer, uint64_t items)
{
    bloom_layers(to.filter)[layer].items = items;
    emit(to, RECORD_BLOOM_LAYER, (struct bloom_record){{items}, layer, BLOOM_COUNTED}, SLICE(""));
}

bool bloom_mutate_add(struct bloom_target to, struct bloom_record head, struct slice item,
                      struct bloom_hash hash)
{
    struct bloom_layer *layer = bloom_layers(to.filter) + head.layer;
    if (!bloom_layer_set(to.filter->slab, layer, hash)) return false;
    if (head.items > layer->shape.capacity) head.kind = BLOOM_MERGED;
    layer->items = head.items;
    emit(to, RECORD_BLOOM_ADD, head, item);
    return true;
}

bool bloom_mutate_or(struct bloom_target to, uint32_t layer, uint64_t offset, struct slice bytes)
{
    struct bloom_layer *target = bloom_layers(to.filter) + layer;
    struct slab *slab = to.filter->slab;
    for (size_t len; bytes.len; offset += len, bytes.ptr += len, bytes.len -= len) {
        const uint64_t ones = target->ones;
        len = bloom_layer_read(slab, target, offset).len;
        if (len > bytes.len) len = bytes.len;
        if (!bloom_layer_or(slab, target, offset, (struct slice){bytes.ptr, len})) return false;
        if (target->ones != ones)
            emit(to, RECORD_BLOOM_BITS, (struct bloom_record){{offset}, layer, BLOOM_MERGED},
                 (struct slice){bloom_layer_read(slab, target, offset).ptr, len});
    }
    return true;
}

/* ---- replay ---- */

static enum apply_result apply_insert(struct entry *entry, struct bloom_record head, struct slice body,
                                      uint32_t count)
{
    struct bloom_shape shape;
    if (body.len != sizeof shape || head.layer > count) return APPLY_CORRUPT;
    memcpy(&shape, body.ptr, sizeof shape);
    if (!bloom_shape_is_valid(&shape) ||
        (head.layer > 0 && bloom_layers(&entry->value)[head.layer - 1].shape.capacity > shape.capacity) ||
        (head.layer < count && bloom_layers(&entry->value)[head.layer].shape.capacity < shape.capacity))
        return APPLY_CORRUPT;
    return bloom_mutate_insert(bloom_target_of(entry), head, &shape) ? APPLY_DONE : APPLY_NO_MEMORY;
}

enum apply_result bloom_apply_record(struct entry *entry, const struct record *record)
{
    const struct bloom_record head = bloom_record_of(record);
    const struct bloom_target to = bloom_target_of(entry);
    const struct slice body = record->args[1];
    const uint32_t count = entry->item ? bloom_layer_count(to.filter) : 0;
    if (head.kind > BLOOM_COUNTED || head.items > BLOOM_ITEMS_MAX) return APPLY_CORRUPT;
    if (record->op == RECORD_BLOOM_LAYER && head.kind <= BLOOM_MERGED)
        return apply_insert(entry, head, body, count);
    if (head.layer >= count || (head.kind == BLOOM_REMOVED && count == 1)) return APPLY_CORRUPT;
    const struct bloom_shape *shape = &bloom_layers(to.filter)[head.layer].shape;
    if (record->op == RECORD_BLOOM_ADD)
        return bloom_mutate_add(to, head, body, bloom_hash_item(shape, body)) ? APPLY_DONE : APPLY_NO_MEMORY;
    if (record->op == RECORD_BLOOM_BITS) {
        if (head.offset + body.len > shape->bytes) return APPLY_CORRUPT;
        return bloom_mutate_or(to, head.layer, head.offset, body) ? APPLY_DONE : APPLY_NO_MEMORY;
    }
    if (head.kind == BLOOM_REMOVED)
        bloom_mutate_remove(to, head.layer);
    else
        bloom_mutate_count(to, head.layer, head.items);
    return APPLY_DONE;
}
