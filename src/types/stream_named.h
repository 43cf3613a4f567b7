/* Objects that are kept in a tree by name: groups, consumers, producers. Each is one allocation: `head` bytes
 * of fields, then an item of score 0 whose member is the name. The tree has the item's handle. For stream*.c
 * only. */
#ifndef WEFT_TYPES_STREAM_NAMED_H
#define WEFT_TYPES_STREAM_NAMED_H

#include "types/zset_tree.h"

/* The allocation that has an item behind `head` bytes of fields. */
static inline void *named_at(const struct slab *slab, slab_handle item, size_t head)
{
    return (uint8_t *)slab_ptr(slab, item) - head;
}

static inline size_t named_size(const struct slab *slab, slab_handle item, size_t head)
{
    return head + zset_item_size(zset_item_member(slab_ptr(slab, item)).len);
}

static inline void named_free(struct slab *slab, slab_handle item, size_t head)
{
    slab_free(slab, item - (slab_handle)(head / 8), named_size(slab, item, head));
}

/* A new one in the tree, its fields zero; 0: no memory. */
static inline slab_handle named_add(struct zset_tree *tree, struct slab *slab, struct slice name, size_t head)
{
    slab_handle handle = slab_alloc(slab, head + zset_item_size(name.len));
    if (!handle) return 0;
    slab_handle item = handle + (slab_handle)(head / 8);
    memset(slab_ptr(slab, handle), 0, head);
    zset_item_put(slab_ptr(slab, item), 0, name);
    if (zset_tree_insert(tree, slab, item)) return item;
    named_free(slab, item, head);
    return 0;
}

static inline slab_handle tree_at(const struct zset_tree *tree, const struct slab *slab, uint32_t rank)
{
    struct zset_tree_pos pos;
    zset_tree_seek(tree, slab, rank, &pos);
    return zset_tree_item(&pos);
}

/* Moves one out of a sparse page; returns where it is now. */
static inline slab_handle compact_named(struct zset_tree *tree, struct slab *slab, uint32_t rank, size_t head)
{
    struct zset_tree_pos pos;
    slab_handle item = tree_at(tree, slab, rank), before = (slab_handle)(head / 8);
    zset_tree_relocate_nodes(tree, slab, item, &pos);
    item = slab_relocate(slab, item - before, named_size(slab, item, head)) + before;
    zset_tree_item_moved(slab, &pos, item);
    return item;
}

#endif
