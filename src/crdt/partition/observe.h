/* What clients and operators are told about other nodes' changes. None of it has a bearing on the state.
 * Tests: test/unit/crdt/crdt_observe_test.c. */
#ifndef WEFT_CRDT_PARTITION_OBSERVE_H
#define WEFT_CRDT_PARTITION_OBSERVE_H

#include "crdt/partition/internal.h"

/* The entry that the change itself has made in the cell that it names, or NULL. */
const struct cell_entry *change_own_entry(const struct change *change);

/* ---- events.c: keyspace events ---- */

static inline bool events_are_on(const struct crdt *crdt)
{
    return UNLIKELY(crdt->partition->env->event_classes != 0) && !crdt->is_replaying;
}

/* What is needed of the key as it was before a change or a repair. */
struct events_before {
    bool was_visible;
    int64_t expires_at_ms;
    uint64_t sequence;
    const char *list_removal; /* the event of a CHANGE_RANGE */
};
/* `change` is NULL for a repair. */
void events_look(struct crdt *crdt, uint8_t db, struct slice key, const struct change *change,
                 struct events_before *before);
void events_of_change(struct crdt *crdt, const struct change *change, const struct events_before *before);
void events_of_repair(struct crdt *crdt, uint8_t db, struct slice key, const struct events_before *before);

/* ---- conflicts.c ---- */

/* Before `theirs`, which may be NULL, is joined into `mine`: notes concurrent entries in k->meeting. */
void conflicts_meet(struct open_key *k, enum item_type type, struct slice name, const struct cell *mine,
                    const struct cell *theirs, const struct vector *their_seen);
/* After the join. `old` is the key's expiry time before it. */
void conflicts_of_change(struct open_key *k, const struct change *change, struct expiry old);
bool conflicts_of_repair(struct open_key *k, struct expiry old,
                         struct expiry theirs); /* true: it has counted */

#endif
