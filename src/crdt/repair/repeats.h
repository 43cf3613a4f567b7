/* Finds the items of a long sequence that a later item with the same ID replaces, in about three bytes of
 * memory for each. The caller goes through the sequence once to count it, and again for each of up to
 * REPEATS_PASSES_MAX passes. A pass looks only at its share of the IDs.
 *
 *     repeats_count() for each item
 *     repeats_begin()
 *     while (repeats_has_pass()) { repeats_see() for each item; repeats_end_pass(); }
 *     repeats_is_replaced()
 *
 * Tests: test/unit/crdt/repeats_test.c. */
#ifndef WEFT_CRDT_REPAIR_REPEATS_H
#define WEFT_CRDT_REPAIR_REPEATS_H

#include "base/slice.h"

#define REPEATS_PASSES_MAX 8U
#define REPEATS_PASS_ITEMS (1U << 17) /* so many need no further pass */

/* A hash that is long enough to stand for a name. */
struct repeat_id {
    uint32_t words[4];
};

/* `seed` is a secret of this node. */
struct repeat_id repeat_id_of(struct slice name, uint64_t seed);

/* All zeros at first. */
struct repeats {
    uint32_t count, count_by_share[REPEATS_PASSES_MAX];
    unsigned pass, passes;
    uint32_t next_index;
    struct repeat_slot *slots;
    size_t slot_count;
    uint8_t *replaced; /* a bit for each item */
};

bool repeats_count(struct repeats *repeats, struct repeat_id id); /* false: there are too many */
bool repeats_begin(struct repeats *repeats);                      /* false: no memory */
void repeats_see(struct repeats *repeats, struct repeat_id id);
/* After a pass's last item: is the ID in its share, and not in the sequence? */
bool repeats_pass_lacks(const struct repeats *repeats, struct repeat_id id);
void repeats_end_pass(struct repeats *repeats);
void repeats_free(struct repeats *repeats);

static inline bool repeats_has_pass(const struct repeats *repeats)
{
    return repeats->pass < repeats->passes;
}

static inline bool repeats_is_replaced(const struct repeats *repeats, uint32_t index)
{
    return repeats->replaced[index / 8] >> index % 8 & 1;
}

#endif
