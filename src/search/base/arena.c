/* See arena.h. */
#include "search/base/arena.h"

#include <stdckdint.h>
#include <stdlib.h>

#include "base/check.h"

#define BLOCK_MIN 4096U
#define BLOCK_MAX (256U << 10)
#define ALIGNMENT 16U
#define ARRAY_MIN 4U

struct search_block {
    struct search_block *next;
    alignas(ALIGNMENT) char bytes[];
};

bool search_charge(struct search_arena *arena, size_t bytes)
{
    if (arena->limit && (bytes > arena->limit || arena->bytes > arena->limit - bytes)) {
        arena->is_at_limit = true;
        return false;
    }
    arena->bytes += bytes;
    return true;
}

void search_refund(struct search_arena *arena, size_t bytes)
{
    CHECK(bytes <= arena->bytes);
    arena->bytes -= bytes;
}

static char *add_block(struct search_arena *arena, size_t len)
{
    if (!search_charge(arena, len)) return NULL;
    struct search_block *block = malloc(sizeof *block + len);
    if (!block) {
        search_refund(arena, len);
        return NULL;
    }
    block->next = arena->blocks;
    arena->blocks = block;
    return block->bytes;
}

static char *take(struct search_arena *arena, size_t len)
{
    if (len > (size_t)(arena->end - arena->at)) {
        const size_t usual = arena->bytes < BLOCK_MIN   ? BLOCK_MIN
                             : arena->bytes < BLOCK_MAX ? arena->bytes
                                                        : BLOCK_MAX;
        if (len > usual / 2) return add_block(arena, len);
        char *bytes = add_block(arena, usual);
        if (!bytes) return NULL;
        arena->at = bytes;
        arena->end = bytes + usual;
    }
    arena->at += len;
    return arena->at - len;
}

void *search_alloc(struct search_arena *arena, size_t count, size_t size)
{
    size_t len;
    if (ckd_mul(&len, count, size) || len > SIZE_MAX / 2) return NULL;
    char *bytes = take(arena, len ? (len + ALIGNMENT - 1) & ~(size_t)(ALIGNMENT - 1) : ALIGNMENT);
    return bytes ? memset(bytes, 0, len) : NULL;
}

bool search_copy(struct search_arena *arena, struct slice *text)
{
    char *copy = search_alloc(arena, text->len, 1);
    if (!copy) return false;
    if (text->len) memcpy(copy, text->ptr, text->len);
    text->ptr = copy;
    return true;
}

bool search_grow(struct search_arena *arena, void *items_pointer, size_t count, size_t size)
{
    if (count && (count < ARRAY_MIN || count & (count - 1))) return true;
    void *old;
    void *items = search_alloc(arena, count ? 2 * count : ARRAY_MIN, size);
    if (!items) return false;
    memcpy((void *)&old, items_pointer, sizeof old);
    if (count) memcpy(items, old, count * size);
    memcpy(items_pointer, (const void *)&items, sizeof items);
    return true;
}

void search_arena_free(struct search_arena *arena)
{
    for (struct search_block *block = arena->blocks, *next; block; block = next) {
        next = block->next;
        free(block);
    }
    *arena = (struct search_arena){.limit = arena->limit};
}
