/* What each key of a cluster has to hold, as a function of the writes that a node has. The fold keeps every
 * write and what its node had seen. It has no joins, no compaction and no repair, and uses nothing of src/crdt.
 *
 *  1. A write undoes those that it has seen and overwrites or removes, and all that it has seen of another type.
 *     The others are live.
 *  2. In a string, field, member or list element the newest live value counts. Newer live edits are applied
 *     to it, and all live increments are added. A DEL hides the older values and edits of a string.
 *  3. The key has the type of the newest write that counts.
 *  4. The newest write that sets or clears the TTL decides it, unless the key was begun again by a node that had
 *     seen that write.
 *
 * A key is *open* if only the nodes' agreement can be checked: exemptions.def lists the reasons. Only the writes
 * since the key was last replaced or deleted without a conflict can make it so. The fold ignores consumer groups,
 * which test/unit/crdt/crdt_oracle.h checks. */
#ifndef WEFT_SIM_ORACLE_FOLD_H
#define WEFT_SIM_ORACLE_FOLD_H

#include <stddef.h>

#include "base/slice.h"
#include "sim/oracle/oracle.h"
#include "sim/oracle/version.h"

#define FOLD_NO_TTL         INT64_MIN
#define FOLD_BIT(exemption) (UINT64_C(1) << EXEMPT_FOLD_##exemption)
_Static_assert(EXEMPT_FOLD_OPAQUE < 64, "a bit for each, up to the last of the fold");

enum fold_type { FOLD_STRING, FOLD_HASH, FOLD_SET, FOLD_ZSET, FOLD_LIST, FOLD_STREAM, FOLD_TYPES };

enum fold_act {
    FOLD_TOUCH, /* changes no element by itself */
    FOLD_WRITE,
    FOLD_ADD,
    FOLD_EDIT,
    FOLD_REMOVE,
    FOLD_INSERT, /* into a list */
    FOLD_DELETE,
    FOLD_FLUSH,
    FOLD_EVICT, /* no write: it has only a key and made_us */
};

/* A command's part for one element. A stream's element "" is its last ID and its count of entries ever added. */
struct fold_write {
    uint64_t time, origin_id; /* its order */
    unsigned origin, node_id;
    int64_t made_us, clock_ms; /* in virtual time; by its node's clock */
    struct version seen;
    enum fold_act act;
    enum fold_type type;
    uint8_t db;
    struct slice key, name;
    struct slice value; /* of an increment: the result that its node had. Empty if that is an integer */
    struct slice mask;  /* of an edit that writes only some bits */
    long double amount;
    int64_t index, count; /* in a list or an edited string; index -1 is behind the last */
    int64_t expires_at_ms;
    int64_t field_expires_at_ms; /* on its node, afterwards; 0: never */
    bool is_union;               /* an edit of a HyperLogLog */
    bool resets;                 /* it replaces its element, as an increment of an expired field does */
    bool is_real;                /* the amount */
    bool clears;                 /* it undoes all that it has seen */
    bool begins;                 /* its node had no such key */
    bool sets_ttl;               /* to expires_at_ms */
    bool is_of_field;
    bool is_opaque;     /* to a JSON document or Bloom filter, whose value the fold does not know */
    bool may_have_gap;  /* its node has kept a key with a gap, so its index in a list may mean another element */
    bool has_regressed; /* its node had lost changes that an earlier start had, and had not got them back */
};

/* A span of time in which one node did not wait for some members before it compacted or freed expired keys. */
struct fold_absence {
    uint64_t limit;               /* FOLD_BIT() of AWAY, SILENT or FORGOTTEN */
    uint64_t node_ids;            /* a bit for each of those members */
    struct version before, after; /* what the node had when the span began and ended */
    int64_t until_ms;             /* its clock at the end */
};

struct fold_clock {
    int64_t now_ms;         /* no correct clock is later */
    int64_t wrong_ms;       /* no node's time has ever been later */
    int64_t wrong_until_us; /* when a node last followed a wrong clock */
    int64_t lost_queue_us;  /* when a node last gave up the files of a queue, for lack of a working disk */
};

struct fold_cell {
    struct slice name, value;
};

struct fold_key {
    uint8_t db;
    enum fold_type type;
    struct slice name;
    int64_t expires_at_ms;
    const struct fold_cell *cells;
    size_t count;
    /* Sets of FOLD_BIT(): */
    uint64_t open;   /* why its value is unknown */
    uint64_t limits; /* the faults that have touched it, so that nodes may differ until anti-entropy runs */
};

/* The writes of one partition. All zeros: none. */
struct fold {
    struct fold_write **writes;
    size_t count, room, sorted;
    struct fold_absence *absences;
    size_t absence_count, absence_room;
};

/* Copies the slices, and takes over `seen`. */
void fold_add(struct fold *fold, const struct fold_write *write);
struct fold_absence *fold_add_absence(struct fold *fold); /* all zeros */
void fold_free(struct fold *fold);

/* What a key refers to is valid during the call. */
typedef void fold_visit(void *context, const struct fold_key *key);
/* Visits the keys that this version has writes of, by database and name. An absent key has no cells. */
void fold_each(struct fold *fold, const struct version *version, const struct fold_clock *clock,
               fold_visit *visit, void *context);

#endif
