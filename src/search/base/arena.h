/* The memory of one request or definition, which is freed as a whole. One thread at a time. */
#ifndef WEFT_SEARCH_BASE_ARENA_H
#define WEFT_SEARCH_BASE_ARENA_H

#include "base/slice.h"

/* All zeros is an empty one without a limit. */
struct search_arena {
    struct search_block *blocks;
    char *at, *end;
    size_t bytes;     /* of its blocks, and what search_charge() has added */
    size_t limit;     /* of `bytes`; 0: none */
    bool is_at_limit; /* that is why something has failed */
};

/* Zeroed, and aligned for any type. NULL: no memory, or over the limit. */
void *search_alloc(struct search_arena *arena, size_t count, size_t size);
bool search_copy(struct search_arena *arena, struct slice *text); /* makes it point to a copy */
/* Makes room for one more item in an array of the arena that has `count`, and grows only by this call. */
bool search_grow(struct search_arena *arena, void *items_pointer, size_t count, size_t size);
/* For memory that the owner allocates by itself. False: over the limit, and nothing is added. */
bool search_charge(struct search_arena *arena, size_t bytes);
void search_refund(struct search_arena *arena, size_t bytes);
void search_arena_free(struct search_arena *arena);

#endif
