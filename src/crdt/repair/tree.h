/* The Merkle tree of a partition. A node is a range of the shared hash (keys.h), and its digest is the sum of
 * crdt_digest() over its keys. So two nodes whose trees differ in depth can still compare the upper levels.
 *
 * A write only marks its leaf as stale. A pass scans the partition, digests the keys of the stale leaves, and
 * makes a new version. Versions never change, so an exchange keeps its own while the tree moves on. A leaf
 * has 8 bytes for 16 to 64 keys, and for more keys in a partition of over 4 million. */
#ifndef WEFT_CRDT_REPAIR_TREE_H
#define WEFT_CRDT_REPAIR_TREE_H

#include "crdt/partition/large/parts.h"
#include "crdt/repair/dirty.h"

struct tree_version {
    unsigned references, depth;
    uint64_t sums[]; /* of the leaves before each, and last of all leaves */
};

static inline uint64_t tree_digest(const struct tree_version *version, unsigned depth, uint32_t range)
{
    CHECK(depth <= version->depth && range < 1U << depth);
    unsigned below = version->depth - depth;
    return version->sums[(range + 1) << below] - version->sums[range << below];
}

void tree_release(struct tree_version *version); /* may be NULL */

struct repair_tree {
    /* what each write looks at, in one cache line */
    struct dirty_set *dirty_sets; /* of exchanges */
    bool is_all_stale;
    struct ranges stale; /* since the last pass began */
    /* the digests */
    struct crdt *crdt;
    struct partition *partition;
    struct tree_version *current; /* NULL before the first pass */
    uint64_t passes_begun;
    /* the pass under way */
    struct tree_version *next; /* NULL: there is none. Until its end, sums[i + 1] is leaf i alone */
    struct ranges scanned;     /* without `bits`: all */
    struct key_scan scan;
    struct repair_key key;    /* the one that it has found last, */
    struct key_cursor cursor; /* ... and how far that is digested. A change meanwhile makes its leaf stale */
    /* exchanges */
    size_t dirty_bytes;
    uint64_t joins_begun;
    bool has_receiver, is_joining;
};

unsigned tree_fitting_depth(const struct repair_tree *tree); /* for the keys that it has now */

/* Stands for this moment in tree_refresh(). */
static inline uint64_t tree_ticket(const struct repair_tree *tree)
{
    return tree->passes_begun;
}

/* Works towards a version that is right about all cells that have not changed since the ticket was taken.
 * Sets `*version` when it has one, which the caller releases. False: no memory. */
bool tree_refresh(struct repair_tree *tree, uint64_t ticket, unsigned work, struct tree_version **version);

/* The set gets all changes in between. Unwatching frees its memory, and may be repeated. */
void tree_watch(struct repair_tree *tree, struct dirty_set *set, bool takes_cells);
void tree_unwatch(struct repair_tree *tree, struct dirty_set *set);

#endif
