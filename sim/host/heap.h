/* heap: what a node has taken by malloc() and not given back: its control plane. Keys live in slabs.
 *
 * With the linker's --wrap (HEAP in mk/build.mk) each block has a head that names the heap in use when it was
 * made; whoever frees it, it is that heap's. Nobody's are the simulator's own blocks, those of aligned_alloc(),
 * and what libc makes itself (strdup). Sizes are what was asked for, so a seed always comes to the same sum.
 */
#ifndef WEFT_SIM_RUN_HEAP_H
#define WEFT_SIM_RUN_HEAP_H

#include <stdint.h>

struct heap {
    int64_t bytes, blocks;
    int64_t peak_bytes; /* since heap_take_peak() */
};

/* The most bytes since the last call. */
int64_t heap_take_peak(struct heap *heap);

/* From now on blocks belong to `heap`; NULL: to nobody. Returns whose they were until now. The heap must outlive
 * its blocks. */
struct heap *heap_use(struct heap *heap);

#endif
