/* Types whose cells depend on each other: a cell goes with the cell that it is inside, its *parent*.
 *
 * Their value holds the whole state of its cells, including those that have lost. A cell is in the side table
 * only while another type shows, or while its parent has not arrived, since the parts of a key come in any
 * order. Once the key is complete, cells that still lack their parent are dropped. That is safe at once: a
 * node that has a cell has seen its parent's write, and a removed write never returns.
 *
 * While another type shows, each change builds a temporary value from the cells that it needs, so that a type
 * has only one implementation of its rules.
 *
 * Names are not empty, and a parent's is shorter. Threading: whoever holds the partition. */
#ifndef WEFT_CRDT_PARTITION_TYPES_NESTED_H
#define WEFT_CRDT_PARTITION_TYPES_NESTED_H

#include "crdt/partition/internal.h"

/* The value that a function works on. Without memory it sets k->failed, and the value is only freed. */
struct nested {
    struct open_key *k;
    struct value *value;
    bool emits; /* a record for each change that clients can see, apart from the value's becoming empty */
};

struct nested_type {
    void (*get)(const struct nested *n, struct slice name, struct cell *cell);
    /* An empty cell is removed, with all that is inside it. False: its parent is missing. */
    bool (*put)(const struct nested *n, struct slice name, const struct cell *cell);
    /* Visits about `most` cells from the cursor on, parents first where it can. `visit` frees each. True:
     * there are more. It must not miss a cell that stays unchanged between the calls. */
    bool (*some)(const struct nested *n, struct key_cursor *cursor, uint64_t most, cells_visit *visit,
                 void *context);
    /* Optional: the outermost cell around this one, for a type in which the two have one entry each, with the
     * same dot. A repair then need not keep the contents of a removed one until the key is complete. */
    struct slice (*root_of)(struct slice name);

    /* CHANGE_NESTED: `name` is a cell's, and `last` an operation in the type's own encoding. */
    void (*check_change)(struct reader *reader, const struct change *change); /* and localizes `last` */
    void (*apply)(const struct nested *n, const struct change *change, const struct vector *their_seen);
    /* Must the value have this cell for `apply`? If not, cell_type.join adds what that writes to it. */
    bool (*needs)(const struct change *change, struct slice name);
    /* Optional: carries out store_peers.edits by capture_change(). The key has valid metadata. The record
     * that follows is not captured. False: clients see no change yet, so the mutator has to make it. */
    bool (*edit)(struct open_key *k, const void *edit);
    /* Optional: captures the usual record of a key that has nothing in the side table, without opening it. It
     * updates the value's metadata, and fills in the change but for its key. False: it declines. */
    bool (*shortcut)(struct crdt *crdt, const struct value *value, const struct record *record,
                     struct change *change);

    /* Optional, for a type whose outermost cells lose to a later DEL that has not seen them: is this such a
     * cell? The second writes the names of those in the value that are older than `dot`, like
     * `find_spent`. */
    bool (*yields_to_deletion)(struct slice name);
    void (*find_deleted)(const struct nested *n, uint64_t dot, struct buffer *names);

    /* Optional: has the value work for compaction? The second writes the names of the cells that can go, each
     * with its length. */
    bool (*has_losers)(const struct value *value);
    void (*find_spent)(const struct nested *n, const struct vector *everywhere, struct buffer *names);
    bool (*verify)(const struct nested *n); /* optional, for crdt_verify() */
};

/* For each cell that `apply` changes, and any other that `put` moves. Not for those inside a removed one. */
void nested_name_cell(const struct nested *n, enum item_type type, struct slice name);

/* A walk's budget is in small cells. A long payload counts as so many more. */
static inline uint64_t nested_extra_work(const struct cell *cell)
{
    return cell->count ? cell->entries[0].value.len / 256 : 0;
}

/* ---- for the rest of crdt/partition/ ---- */

static inline struct nested nested_of(struct open_key *k)
{
    return (struct nested){k, &k->entry->value, !k->store_leads};
}

static inline const struct nested_type *nested_type_of(const struct open_key *k) /* that shows, or NULL */
{
    return k->entry->item ? cell_type_of(item_type(k->entry->item))->nested : NULL;
}

static inline bool nested_has_losers(const struct open_key *k)
{
    const struct nested_type *nested = nested_type_of(k);
    return UNLIKELY(nested != NULL) && nested->has_losers && nested->has_losers(&k->entry->value);
}

void nested_put(struct open_key *k, enum item_type type, struct slice name, const struct cell *cell);
void nested_apply(struct open_key *k, const struct change *change, const struct vector *their_seen);
void nested_refresh(struct open_key *k, enum item_type type);
void nested_drop_deleted(struct open_key *k); /* once the key is complete */

#endif
