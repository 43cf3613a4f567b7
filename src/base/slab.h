/* slab: the allocator of one partition. Everything that a partition stores lives in it, so a partition can be
 * handed to another thread as a whole, its memory is counted exactly, and dropping it is one call.
 *
 * An allocation is a 32-bit handle in units of 8 bytes from the slab's base (32 GiB at most); 0 is "none".
 * Frees are sized: the caller knows the size, the slab stores none. Sizes are exact to 8 bytes up to
 * SLAB_SMALL_MAX; to 64 bytes up to 4 KiB and to 256 up to SLAB_RUN_ABOVE; larger ones take runs of 4 KiB
 * pages. An allocation is 8-byte aligned, and 64-byte aligned when its size is a multiple of 64
 * (slab_alloc_aligned64 checks that it is).
 *
 * Threading: owned by whoever holds the partition; no locks. Pointers from slab_ptr stay valid until
 * that handle is freed or relocated (the base never moves). Bound: `limit_bytes` of address space,
 * given at creation. slab_alloc returns 0 when that is used up or when the simulator injects a failure;
 * the caller must have changed nothing before.
 */
#ifndef WEFT_BASE_SLAB_H
#define WEFT_BASE_SLAB_H

#include <stddef.h>
#include <stdint.h>
#include <stdbool.h>

typedef uint32_t slab_handle;

/* Where address space comes from (io/world.h in production; mmap in unit tests is fine too). Giving pages
 * back may take its time, in which the slab does without them: decommit() begins it, is_back() says that it
 * is done. False, from the two that return bool at once: not now, nothing has happened. */
struct slab_memory {
    void *(*reserve)(size_t len);
    void (*unreserve)(void *ptr, size_t len);
    bool (*decommit)(void *ptr, size_t len, uint32_t *ticket);
    bool (*is_back)(uint32_t ticket);             /* tickets of a slab come back in their order */
    bool (*huge)(void *ptr, size_t len, bool on); /* may be NULL */
    void (*prepare)(void *ptr, size_t len);       /* it will be touched soon; may be NULL */
};

#define SLAB_PAGE_BYTES 4096u
#define SLAB_SMALL_MAX  1024
#define SLAB_RUN_ABOVE  16128u /* a larger allocation has whole pages to itself, and can be pinned */

struct slab {
    uint8_t *base;            /* first member: slab_ptr is one load and one add */
    uint64_t used_bytes;      /* sum of the live allocations' rounded sizes */
    uint64_t held_bytes;      /* pages taken from the address space and not given back: what RSS sees soon */
    struct slab_state *state; /* slab.c's own */
    bool has_meta;            /* its owner's to set while it is empty: see types/meta.h */
    bool is_tight;            /* few free pages stay. Its owner sets it, and slab_decay() clears it */
    uint16_t huge_mb;         /* while huge pages are advised, the range in use, rounded down; else 0 */
    uint32_t retired_pages;   /* of used_bytes: freed, but kept for pins */
};

int slab_init(struct slab *slab, const struct slab_memory *memory, size_t limit_bytes); /* 0 or -1 */
void slab_destroy(struct slab *slab);
void slab_reset(struct slab *slab); /* frees everything at once; ~1 ns a page */

slab_handle slab_alloc(struct slab *slab, size_t size);
slab_handle slab_alloc_aligned64(struct slab *slab, size_t size); /* size a multiple of 64 */
void slab_free(struct slab *slab, slab_handle handle, size_t size);
void slab_free_aligned64(struct slab *slab, slab_handle handle, size_t size);
/* The size an allocation of `size` really takes: two sizes with the same answer can be exchanged in place. */
size_t slab_rounded(size_t size);

/* For moving something to a smaller place, which must not fail: no failure is injected, and the last 1/64 of
 * the address space (at least 16 pages) is kept for it. Never returns 0; the caller frees the larger place at
 * once. */
slab_handle slab_alloc_smaller(struct slab *slab, size_t size);
/* For several allocations of which all or none shall be made: after slab_reserve() said true, what allocates
 * `bytes` in sum (before rounding) cannot fail until slab_release(), in however many pieces and with
 * whatever is freed in between. Reserving again adds to it. The promise is kept out of address space beyond
 * the limit, so it costs no memory and about 5 ns; it is refused (nothing has changed) when the limit is
 * reached already, when no stretch of free pages is long enough, and where an injected failure falls due: the
 * reservation counts as one allocation, those that it covers as none. */
bool slab_reserve(struct slab *slab, uint64_t bytes);
void slab_release(struct slab *slab);
/* Gives the free pages that are kept for reuse back to the system (MEMORY PURGE). Walks all free runs. */
void slab_trim(struct slab *slab);
bool slab_is_returning_pages(const struct slab *slab); /* as of slab_trim(): some may still be resident */
/* Called about once a second: free pages that were kept all the time since the last call go back, some at a
 * time. */
void slab_decay(struct slab *slab);
/* While something large is freed step by step: free pages are kept until it ends, as giving back each by
 * itself takes longer than freeing what was in it, and most get neighbours. */
void slab_hoard(struct slab *slab, bool on);
void slab_hoard_limit(struct slab *slab); /* before each step: gives some back when the hoard is half full */

/* Compaction: whoever knows the place of every handle begins, shows them all to slab_relocate, in as many
 * steps as he likes, changes in between, and ends. Objects in sparse pages move to fuller ones;
 * used_bytes stays what it is. */
bool slab_is_loose(struct slab *slab); /* is it worth it? */
void slab_compaction_begin(struct slab *slab);
/* The handle under which the object is found now, mostly the same. Never fails, no failure is injected. */
slab_handle slab_relocate(struct slab *slab, slab_handle handle, size_t size);
/* `was_quiet`: nothing was allocated or freed since the beginning. What is loose still cannot be
 * helped, and slab_is_loose waits for more. */
void slab_compaction_end(struct slab *slab, bool was_quiet);

/* Pins let an allocation be read without the partition's lock. While it has a pin, it is not relocated, its
 * owner must not change the bytes that are being read, and slab_free() only retires it: it stays in
 * used_bytes until the last pin is gone and the owner has called slab_collect(). A slab with pins must not be
 * reset or destroyed. */
struct slab_pin {
    struct slab_state *state;
    uint32_t run;
};

/* For the owner. `start` points into the first page of an allocation of more than SLAB_RUN_ABOVE bytes.
 * False: it has too many pins. */
bool slab_pin(struct slab *slab, const void *start, struct slab_pin *pin);
bool slab_run_is_pinned(const struct slab *slab, slab_handle handle);
static inline bool slab_is_pinned(const struct slab *slab, slab_handle handle, size_t size)
{
    return size > SLAB_RUN_ABOVE && slab_run_is_pinned(slab, handle);
}
bool slab_has_pins(const struct slab *slab); /* or retired allocations; walks all pages */
void slab_collect(struct slab *slab);        /* frees the retired allocations that have no pin left */

/* For any thread. */
void slab_pin_again(struct slab_pin pin); /* it then takes one more slab_unpin() */
bool slab_unpin(struct slab_pin pin);     /* true: slab_collect() now has work */
bool slab_can_collect(const struct slab *slab);
/* Bytes that may be resident and are not allocated: those that compaction and slab_trim() can return, and
 * those that huge pages cost even in a dense slab. */
uint64_t slab_unused_hint(const struct slab *slab);
uint64_t slab_huge_overhead_hint(const struct slab *slab);

static inline uint64_t slab_retired_bytes(const struct slab *slab)
{
    return (uint64_t)slab->retired_pages * SLAB_PAGE_BYTES;
}
/* What the owner has allocated and not freed. */
static inline uint64_t slab_live_bytes(const struct slab *slab)
{
    return slab->used_bytes - slab_retired_bytes(slab);
}

/* For tests and the simulator: the `after`-th allocation from now fails (1: the next), and with `forever` all
 * that follow. after = 0 ends it. */
void slab_inject_failure(struct slab *slab, uint64_t after, bool forever);

static inline void *slab_ptr(const struct slab *slab, slab_handle handle)
{
    return slab->base + ((size_t)handle << 3);
}
static inline slab_handle slab_handle_of(const struct slab *slab, const void *ptr)
{
    return (slab_handle)((size_t)((const uint8_t *)ptr - slab->base) >> 3);
}

#endif
