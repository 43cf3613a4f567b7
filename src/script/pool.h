/* pool: small blocks for one Lua state, which makes and drops many of them in each script. They are cut from
 * chunks and kept in lists, one for each size, until pool_trim() or pool_free(). One thread. Tests:
 * test/unit/script/script_engine_test.c, script_pool_test.c. */
#ifndef WEFT_SCRIPT_POOL_H
#define WEFT_SCRIPT_POOL_H

#include <stddef.h>

#define POOL_GRAIN     16
#define POOL_BLOCK_MAX 256
#define POOL_CHUNK     16384

struct pool_block {
    struct pool_block *next;
};

struct pool {
    struct pool_block *free[POOL_BLOCK_MAX / POOL_GRAIN + 1]; /* by size in grains */
    struct pool_chunk *chunks;
    char *at; /* the rest of the youngest chunk */
    size_t left;
};

static inline size_t pool_grains(size_t bytes)
{
    return (bytes + POOL_GRAIN - 1) / POOL_GRAIN;
}

void *pool_cut(struct pool *pool, size_t grains); /* the slow path of pool_take */

/* Of 1 … POOL_BLOCK_MAX bytes. NULL: no memory. */
static inline void *pool_take(struct pool *pool, size_t bytes)
{
    size_t grains = pool_grains(bytes);
    struct pool_block *block = pool->free[grains];
    if (!block) return pool_cut(pool, grains);
    pool->free[grains] = block->next;
    __builtin_prefetch(block->next); /* has lain there since it was collected */
    return block;
}

static inline void pool_give(struct pool *pool, void *old, size_t bytes)
{
    struct pool_block *block = old;
    size_t grains = pool_grains(bytes);
    block->next = pool->free[grains];
    pool->free[grains] = block;
}

/* Would pool_take() need a new chunk? */
static inline int pool_is_dry(const struct pool *pool, size_t bytes)
{
    size_t grains = pool_grains(bytes);
    return !pool->free[grains] && pool->left < grains * POOL_GRAIN;
}

/* Frees the chunks that have no block in use, except the youngest. Returns their bytes: 0 also if there is no
 * memory to find them. It visits every free block. */
size_t pool_trim(struct pool *pool);
void pool_free(struct pool *pool);

#endif
