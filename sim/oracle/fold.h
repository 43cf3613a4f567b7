/* What each key of a cluster has to hold, as a function of the writes that a node has. The fold keeps every
 * write and what its node had seen. It has no joins, no compaction and no repair, and uses nothing of src/crdt.
 *
 *  1. A write undoes those that it has seen and overwrites or removes, and all that it has seen of another type.
 *     The others are live.
 *  2. In a string, field, member or list element the newest live value counts, and all live increments are
 *     added. A DEL hides the older values of a string.
 *  3. The key has the type of the newest write that counts.
 *  4. The newest write that sets or clears the TTL decides it, unless the key was begun again by a node that had
 *     seen that write.
 *
 * A key is *open* if only the nodes' agreement can be checked. That is so for edited strings, fields with a TTL,
 * concurrent sums that round, a LINSERT beside a concurrent insertion, a key begun beside a concurrent TTL, and
 * where a limit of docs/replication.md applies (struct fold_limits). test/unit/crdt/crdt_oracle.h follows the
 * first five, and consumer groups. */
#ifndef WEFT_SIM_ORACLE_FOLD_H
#define WEFT_SIM_ORACLE_FOLD_H

#include <stddef.h>

#include "base/slice.h"
#include "sim/oracle/version.h"

#define FOLD_NO_TTL INT64_MIN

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
};

/* A command's part for one element. A stream's element "" is its last ID and its count of entries ever added. */
struct fold_write {
    uint64_t time, origin_id; /* its order */
    unsigned origin;
    struct version seen;
    enum fold_act act;
    enum fold_type type;
    uint8_t db;
    struct slice key, name;
    struct slice value; /* of an increment: the result that its node had. Empty if that is an integer */
    long double amount;
    int64_t index, count; /* in a list; index -1 is behind the last */
    int64_t expires_at_ms;
    bool is_real;  /* the amount */
    bool clears;   /* it undoes all that it has seen */
    bool begins;   /* its node had no such key */
    bool sets_ttl; /* to expires_at_ms */
    bool has_field_ttl;
    bool has_regressed; /* its node had lost changes that an earlier start had, and had not got them back */
};

/* What has happened in the run. */
struct fold_limits {
    int64_t now_ms;     /* no node's time is later */
    bool had_away;      /* expired keys were freed without a member that could not be reached */
    bool had_silent;    /* compaction went on without a member */
    bool had_forgotten; /* ... that was none any more */
    bool had_evictions;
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
    bool is_open;
};

/* The writes of one partition. All zeros: none. */
struct fold {
    struct fold_write **writes;
    size_t count, room, sorted;
};

/* Copies the slices, and takes over `seen`. */
void fold_add(struct fold *fold, const struct fold_write *write);
void fold_free(struct fold *fold);

/* What a key refers to is valid during the call. */
typedef void fold_visit(void *context, const struct fold_key *key);
/* Visits the keys that exist or are open for a node with this version, by database and name. */
void fold_each(struct fold *fold, const struct version *version, const struct fold_limits *limits,
               fold_visit *visit, void *context);

#endif
