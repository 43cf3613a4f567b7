/* What a collection type sees of the item that holds it.
 *
 * A collection's value is an inline area of bytes inside its key's item: a packed blob while small (<= about
 * VALUE_PACKED_MAX bytes), a fixed root struct (<= 64 bytes, may be unaligned: copy it out and in, or keep it
 * packed) when large; everything else it owns hangs off the root by slab handles. byte 0 of the area is
 * always the type's own representation tag, and the Redis-visible encoding (OBJECT ENCODING: sticky, never
 * converts back) is kept in the area too. A type module is pure: no I/O, no clock (times are arguments), no
 * keys, no clients.
 *
 * The area may move whenever resize() is called or a mutator of the type returns: never keep `bytes` over
 * either. All mutators reserve first: when they return VALUE_NO_MEMORY the value is as it was.
 */
#ifndef WEFT_TYPES_VALUE_H
#define WEFT_TYPES_VALUE_H

#include "base/slab.h"
#include "base/slice.h"
#include "types/limits.h"

#define VALUE_PACKED_MAX LIMIT(packed_bytes) /* 2 KiB */

/* Is this count of elements the end of a packed form? `packed_max` may have been higher when they came. */
static inline bool value_packed_is_full(uint32_t count, uint64_t packed_max)
{
    return count >= packed_max || count >= LIMIT(packed_count);
}

/* Work of the <type>_free_some functions, which free a large value step by step: about one allocation each.
 * Between the steps nothing but the same function may touch the value; `cursor` is 0 at first. They return
 * true when the area owns nothing any more, and write off from *work what they did, at most down to 0 (one
 * step is always done, so a call may do a few hundred more than it was given). */
static inline void value_work_done(uint32_t *work, uint32_t done)
{
    *work -= done < *work ? done : *work;
}

/* The <type>_copy_some functions make `copy`, a fresh area in the same or another slab, equal to a value,
 * step by step: `cursor` is 0 at first, *work never, and neither value may change between the steps.
 * VALUE_MORE: not all is there yet. <type>_free and <type>_free_some give back what there is so far, also
 * after VALUE_NO_MEMORY. */

/* The <type>_compact_some functions show what a large value owns to slab_relocate, step by step: `cursor` is
 * 0 at first, and any cursor will do after any change. True when all was shown; the area itself is its
 * item's. */

enum { VALUE_OK = 0, VALUE_NO_MEMORY = -1, VALUE_MORE = 1 };

struct value {
    struct slab *slab;
    uint8_t *bytes; /* the inline area */
    uint32_t len;
    /* Makes the area `len` bytes long, keeping the first min(old, new) bytes; updates `bytes` and `len`.
     * False: out of memory, nothing changed. Shrinking never fails. */
    bool (*resize)(struct value *value, uint32_t len);
};

#endif
