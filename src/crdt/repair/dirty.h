/* The keys that have changed during an exchange and have not been passed on yet: a queue of names. Of
 * large keys it may have single cells instead.
 *
 * A key that is written again and again is mostly in it once, but may be in it more often. When it is nearly
 * full, a cell counts as its whole key. What does not fit is remembered by its database only. */
#ifndef WEFT_CRDT_REPAIR_DIRTY_H
#define WEFT_CRDT_REPAIR_DIRTY_H

#include "crdt/repair/keys.h"

/* All zeros but for the first two members is an empty set. */
struct dirty_set {
    size_t limit_bytes;
    bool takes_cells;
    struct bitmap256 lost_dbs; /* any key of these may have changed */
    uint64_t added;            /* names, since the last step */
    struct buffer older, newer;
    size_t taken;           /* bytes of `older` */
    uint32_t *recent;       /* by hash, without probing: 1 + the offset of a name in `newer` */
    struct dirty_set *next; /* of the same tree */
};

/* A name whose `ptr` is NULL stands for all of the database. `cell` NULL: all of the key. */
void dirty_add(struct dirty_set *set, struct repair_key key, const struct cell_name *cell);
/* True: all of the key will be passed on. False may be wrong. */
bool dirty_has_key(const struct dirty_set *set, struct repair_key key);
void dirty_free(struct dirty_set *set);

static inline size_t dirty_bytes(const struct dirty_set *set)
{
    return buffer_len(&set->older) - set->taken + buffer_len(&set->newer);
}

/* Returns the bytes that it has sent. */
typedef size_t dirty_send(void *context, struct repair_key key, const struct cell_name *cell);

/* For each step before the end of a round. Keys stay while the set is at most half full, so that a hot key is
 * sent seldom. */
void dirty_relieve(struct dirty_set *set, dirty_send *send, void *context);
/* For each step at the end of a round. It sends as many keys as were added since the last step, and more
 * for `work`, so the set always shrinks. True: it is empty. */
bool dirty_drain(struct dirty_set *set, unsigned work, dirty_send *send, void *context);

#endif
