/* Cells, and the one rule by which replicas join.
 *
 * A cell is the unit of conflict: a string, a hash field, a member, a list position, a stream entry. It holds
 * entries, each named by the dot of the change that made it. An entry stays in a join if both sides have it,
 * or if the side that lacks it has not seen it. So "seen, and not there" is a removal, and needs no
 * tombstone. What a client sees is a function of the entries alone (show.h).
 *
 * Pure. Payloads are borrowed: a cell owns only its array, and whatever a join or a fold has computed. If it
 * runs out of memory it sets `failed`, and is of no further use. Tests: test/unit/crdt/lattice_test.c. */
#ifndef WEFT_CRDT_LATTICE_CELL_H
#define WEFT_CRDT_LATTICE_CELL_H

#include "crdt/lattice/amount.h"
#include "crdt/lattice/vector.h"

#define EXPIRY_NONE INT64_MIN

enum cell_kind {
    CELL_VALUE = 1, /* a write; the newest shows */
    CELL_ELEMENT,   /* a list element; a CELL_VALUE beside it is an LSET */
    CELL_EDIT,      /* applied in dot order on top of the newest CELL_VALUE (edit.h) */
    CELL_SUM,       /* the total of one run of increments by one node, on top of the value */
    CELL_TAKEN,     /* a reset has taken this much of that run */
    CELL_TOMBSTONE, /* a DEL, in a message: it beats older string writes (partition/queue/queue.h) */
    CELL_GROUP,     /* of a consumer group (group.h); it has no bearing on the key's type */
};

struct cell_entry {
    struct amount amount; /* SUM, TAKEN */
    uint64_t dot;
    uint64_t run; /* SUM, TAKEN: the dot of the run's first increment */
    /* TAKEN: the dot of the SUM that it saw. A SUM with a `value`: the bits of the cell's total as a double,
     * when it was made. */
    uint64_t basis;
    /* In a SUM, the result that the client was told, if floating point was involved. It shows for as long as
     * the total is still `basis`, so that a counter that one node writes rounds as in Redis. */
    struct slice value;
    uint8_t kind;
};

/* An expiry time, of a key or a hash field. The greatest (rank, dot) wins, and no removal touches it. */
struct expiry {
    /* The time of its dot. But a write that only begins a key or a field is no PERSIST: it ranks with the
     * expiry times that it had seen. */
    uint64_t rank;
    uint64_t dot; /* 0: there is none */
    int64_t at_ms;
};
#define EXPIRY_UNSET ((struct expiry){.at_ms = EXPIRY_NONE})

#define CELL_INLINE_ENTRIES 3

/* Must not be copied or moved. */
struct cell {
    const struct origins *origins;
    struct cell_entry *entries; /* by dot, the oldest first */
    uint32_t count, capacity;
    struct expiry expiry;
    struct cell_block *blocks; /* payloads that it owns */
    bool failed;
    struct cell_entry inline_entries[CELL_INLINE_ENTRIES];
};

void cell_init(struct cell *cell, const struct origins *origins);
void cell_free(struct cell *cell); /* it is empty afterwards, and may be used again */
void cell_add(struct cell *cell, const struct cell_entry *entry); /* which it does not have */
/* For many entries in any order: cell_sort() must follow. */
void cell_add_unsorted(struct cell *cell, const struct cell_entry *entry);
void cell_sort(struct cell *cell);
void cell_remove(struct cell *cell, uint32_t index);
struct slice cell_keep(struct cell *cell, struct slice bytes); /* a copy that lives as long as the cell */
void cell_keep_payloads(struct cell *cell);                    /* it borrows nothing any more */

static inline bool cell_is_empty(const struct cell *cell)
{
    return cell->count == 0 && cell->expiry.dot == 0;
}
bool cell_has_kind(const struct cell *cell, enum cell_kind kind);
bool cell_is_live(const struct cell *cell); /* has it more than TAKENs and an expiry time? */

/* The entries that the other side of a join speaks for. Only CELL_SCOPE_STATE takes in TAKEN and
 * TOMBSTONE. */
enum cell_scope {
    CELL_SCOPE_NONE,  /* it only adds */
    CELL_SCOPE_RUN,   /* the runs of its own SUMs */
    CELL_SCOPE_ALL,   /* a write or a removal */
    CELL_SCOPE_STATE, /* it is a replica's whole cell */
};

/* Joins `theirs`, which may be NULL for an empty cell, into `mine`. True: that has changed. */
bool cell_join(struct cell *mine, const struct vector *my_seen, const struct cell *theirs,
               const struct vector *their_seen, enum cell_scope scope);
bool expiry_join(const struct origins *origins, struct expiry *mine, struct expiry theirs);

/* A reset with this dot removes the SUMs of `cell`: adds a TAKEN for each to `left`. */
void cell_take_sums(const struct cell *cell, uint64_t dot, struct cell *left);
/* Removes the entries but TAKENs that `seen` covers, or with NULL all of them. Unless `dot` is 0, it takes
 * their SUMs. True: the cell has changed. */
bool cell_reset(struct cell *cell, uint64_t dot, const struct vector *seen);
/* A list cell keeps only its newest LSET, and nothing without its element. */
void cell_normalize_list(struct cell *cell);

#endif
