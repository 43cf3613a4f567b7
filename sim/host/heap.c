/* Counts blocks by owner: see heap.h. */
#include "sim/host/heap.h"

#include <stddef.h>
#include <string.h>

#include "base/check.h"
#include "sim/io/sim.h"

/* The word before a block. libc has the size of its own blocks there, which is never so large. */
#define SIZE_BITS  40
#define OURS       (UINT64_C(0xb10c5e) << SIZE_BITS)
#define SIZE(head) ((head)->mark ^ OURS)

struct head {
    struct heap *heap;
    uint64_t mark; /* OURS | size */
};

static struct heap *in_use; /* global, as malloc() is */

void *__real_malloc(size_t size);
void *__real_calloc(size_t count, size_t size);
void *__real_realloc(void *old, size_t size);
void __real_free(void *block);
void *__wrap_malloc(size_t size);
void *__wrap_calloc(size_t count, size_t size);
void *__wrap_realloc(void *old, size_t size);
void __wrap_free(void *block);

struct heap *heap_use(struct heap *heap)
{
    struct heap *was = in_use;
    in_use = heap;
    return was;
}

static void count(const struct head *head, int sign)
{
    if (!head->heap) return;
    head->heap->bytes += sign * (int64_t)SIZE(head);
    head->heap->blocks += sign;
    if (head->heap->bytes > head->heap->peak_bytes) head->heap->peak_bytes = head->heap->bytes;
}

int64_t heap_take_peak(struct heap *heap)
{
    const int64_t peak_bytes = heap->peak_bytes;
    heap->peak_bytes = heap->bytes;
    return peak_bytes;
}

static void *begin(struct head *head, struct heap *heap, size_t size)
{
    if (!head) return NULL;
    CHECK(size < UINT64_C(1) << SIZE_BITS);
    *head = (struct head){heap, OURS | size};
    count(head, 1);
    return head + 1;
}

/* NULL: it is libc's, and what is before it is not ours to read, as the sanitizer says. */
__attribute__((no_sanitize("address"))) static struct head *head_of(void *block)
{
    struct head *head = (struct head *)block - 1;
    return head->mark >> SIZE_BITS == OURS >> SIZE_BITS ? head : NULL;
}

void *__wrap_malloc(size_t size)
{
    return begin(__real_malloc(sizeof(struct head) + size), in_use, size);
}

void *__wrap_calloc(size_t number, size_t size)
{
    size_t bytes;
    if (__builtin_mul_overflow(number, size, &bytes)) return NULL;
    return begin(__real_calloc(1, sizeof(struct head) + bytes), in_use, bytes);
}

void *__wrap_realloc(void *old, size_t size)
{
    struct head *head = old ? head_of(old) : NULL;
    if (!old) return __wrap_malloc(size);
    if (!head) return __real_realloc(old, size);
    struct head was = *head, *moved = __real_realloc(head, sizeof *head + size);
    if (!moved) return NULL;
    count(&was, -1);
    return begin(moved, was.heap, size);
}

void __wrap_free(void *block)
{
    struct head *head = block ? head_of(block) : NULL;
    if (head) {
        count(head, -1);
        head->mark = 0; /* what libc makes of it is not ours */
    }
    __real_free(head ? (void *)head : block);
}

/* All nodes share the simulator's heap, so their calls to trim or tune it do nothing. */
int __wrap_malloc_trim(size_t pad);
int __wrap_mallopt(int parameter, int value);

int __wrap_malloc_trim(size_t pad)
{
    return 0;
}

int __wrap_mallopt(int parameter, int value)
{
    return 1;
}

/* A blocking write runs in a node's turn, but what the simulated disk keeps is not that node's memory. */
void __real_sim_content_write(struct sim_content *content, const void *data, size_t len, uint64_t offset);
void __wrap_sim_content_write(struct sim_content *content, const void *data, size_t len, uint64_t offset);

void __wrap_sim_content_write(struct sim_content *content, const void *data, size_t len, uint64_t offset)
{
    struct heap *heap = heap_use(NULL);
    __real_sim_content_write(content, data, len, offset);
    heap_use(heap);
}
