/* Small blocks; see pool.h. */
#include "script/pool.h"

#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

struct pool_chunk {
    struct pool_chunk *next;
    uint32_t cut_bytes;
    uint32_t used_bytes; /* valid during pool_trim() */
};
_Static_assert(sizeof(struct pool_chunk) <= POOL_GRAIN, "blocks begin after the first grain");

void *pool_cut(struct pool *pool, size_t grains)
{
    size_t bytes = grains * POOL_GRAIN;
    if (pool->left < bytes) { /* what is left of the old chunk is given up */
        struct pool_chunk *chunk = malloc(POOL_CHUNK);
        if (!chunk) return NULL;
        *chunk = (struct pool_chunk){.next = pool->chunks};
        pool->chunks = chunk;
        pool->at = (char *)chunk + POOL_GRAIN;
        pool->left = POOL_CHUNK - POOL_GRAIN;
    }
    void *block = pool->at;
    pool->at += bytes;
    pool->left -= bytes;
    pool->chunks->cut_bytes += (uint32_t)bytes;
    return block;
}

/* ---- trimming ---- */

struct chunk_index {
    struct pool_chunk **chunks; /* sorted by address */
    size_t count;
};

static int compare_chunks(const void *a, const void *b)
{
    const uintptr_t left = (uintptr_t) * (struct pool_chunk *const *)a;
    const uintptr_t right = (uintptr_t) * (struct pool_chunk *const *)b;
    return (left > right) - (left < right);
}

static int compare_block_to_chunk(const void *block, const void *entry)
{
    const uintptr_t chunk = (uintptr_t) * (struct pool_chunk *const *)entry;
    return (uintptr_t)block < chunk ? -1 : (uintptr_t)block - chunk >= POOL_CHUNK;
}

/* NULL: it is in the youngest chunk, or is a large block that could not shrink (engine.c). */
static struct pool_chunk *chunk_of(const struct chunk_index *index, const struct pool_block *block)
{
    struct pool_chunk *const *entry = (struct pool_chunk *const *)bsearch(
        block, (const void *)index->chunks, index->count, sizeof *index->chunks, compare_block_to_chunk);
    return entry ? *entry : NULL;
}

/* Of all chunks but the youngest. False: there are none, or no memory. */
static bool index_chunks(const struct pool *pool, struct chunk_index *index)
{
    struct pool_chunk *first = pool->chunks ? pool->chunks->next : NULL;
    size_t count = 0;
    for (const struct pool_chunk *chunk = first; chunk; chunk = chunk->next) count++;
    if (!count) return false;
    *index = (struct chunk_index){.chunks = (struct pool_chunk **)malloc(count * sizeof *index->chunks)};
    if (!index->chunks) return false;
    for (struct pool_chunk *chunk = first; chunk; chunk = chunk->next) index->chunks[index->count++] = chunk;
    qsort((void *)index->chunks, count, sizeof *index->chunks, compare_chunks);
    return true;
}

static void count_used_bytes(const struct pool *pool, const struct chunk_index *index)
{
    for (size_t i = 0; i < index->count; i++) index->chunks[i]->used_bytes = index->chunks[i]->cut_bytes;
    for (uint32_t grains = 1; grains <= POOL_BLOCK_MAX / POOL_GRAIN; grains++)
        for (const struct pool_block *block = pool->free[grains]; block; block = block->next) {
            struct pool_chunk *chunk = chunk_of(index, block);
            if (chunk) chunk->used_bytes -= grains * POOL_GRAIN;
        }
}

static void unlink_blocks_of_unused_chunks(struct pool_block **link, const struct chunk_index *index)
{
    while (*link) {
        const struct pool_chunk *chunk = chunk_of(index, *link);
        if (chunk && !chunk->used_bytes)
            *link = (*link)->next;
        else
            link = &(*link)->next;
    }
}

size_t pool_trim(struct pool *pool)
{
    struct chunk_index index;
    size_t bytes = 0;
    if (!index_chunks(pool, &index)) return 0;
    count_used_bytes(pool, &index);
    for (size_t grains = 1; grains <= POOL_BLOCK_MAX / POOL_GRAIN; grains++)
        unlink_blocks_of_unused_chunks(&pool->free[grains], &index);
    free((void *)index.chunks);
    for (struct pool_chunk **link = &pool->chunks->next; *link;) {
        struct pool_chunk *chunk = *link;
        if (chunk->used_bytes) {
            link = &chunk->next;
        } else {
            *link = chunk->next;
            free(chunk);
            bytes += POOL_CHUNK;
        }
    }
    return bytes;
}

void pool_free(struct pool *pool)
{
    for (struct pool_chunk *chunk = pool->chunks, *next; chunk; chunk = next) {
        next = chunk->next;
        free(chunk);
    }
    memset(pool, 0, sizeof *pool);
}
