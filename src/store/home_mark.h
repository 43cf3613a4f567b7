/* Which state of the home keys a node has (docs/internals/design-cluster.md). It is replicated and stored
 * with their data. */
#ifndef WEFT_STORE_HOME_MARK_H
#define WEFT_STORE_HOME_MARK_H

#include <stdint.h>

#define HOME_GROUP_RANDOM_BITS 14 /* groups that are founded on its keys inherit the other bits */

/* The newest entry of the home log that a state includes. All zeros: no state, or an incomplete copy.
 * Without voters it is *detached*: they are gone, as after a restore, and a new group is founded on it. */
struct home_mark {
    uint64_t group;        /* chosen when the voters are founded; states of two groups are unrelated */
    uint64_t term;         /* of the home that made the entry. No two homes ever have the same */
    uint64_t index;        /* rises by one with each entry, across terms */
    uint64_t voters;       /* a bit for each node ID */
    uint64_t voters_index; /* of the entry that set them */
};

static inline bool home_mark_is_before(const struct home_mark *a, const struct home_mark *b)
{
    return a->term != b->term ? a->term < b->term : a->index < b->index;
}

/* Was one founded on a detached state of the other, or both on states of a third? */
static inline bool home_groups_are_related(uint64_t a, uint64_t b)
{
    return a >> HOME_GROUP_RANDOM_BITS == b >> HOME_GROUP_RANDOM_BITS;
}

/* The low bits of a term are its home's node ID. */
static inline unsigned home_of_term(uint64_t term)
{
    return term % 64;
}

#endif
