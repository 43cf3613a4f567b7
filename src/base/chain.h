/* chain: an intrusive hash table, for the control plane: what clients name (channels, scripts …), not their
 * data. Its user embeds a node, sets its hash and compares names itself.
 *
 *   buckets  [ . | . | . | . ]     a power of two of them, at least as many as nodes
 *              |       `-> node -> node
 *              `-> node
 *
 * An empty chain is all zeros and owns no memory. Tests: test/unit/base/chain_test.c. */
#ifndef WEFT_BASE_CHAIN_H
#define WEFT_BASE_CHAIN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct chain_node {
    struct chain_node *next;
    uint64_t hash;
};

struct chain {
    struct chain_node **buckets;
    uint32_t capacity, count;
};

/* Makes sure that one more node can be added. False: no memory, and the chain is as it was. Who then adds
 * none calls chain_trim(). */
bool chain_reserve(struct chain *chain);
void chain_add(struct chain *chain, struct chain_node *node);
/* The last one takes the buckets along. */
void chain_remove(struct chain *chain, struct chain_node *node);
void chain_trim(struct chain *chain); /* an empty one gives its memory back */

/* The first node with that hash, and the next one after `node`; NULL: no more. */
struct chain_node *chain_find(const struct chain *chain, uint64_t hash);
struct chain_node *chain_find_next(const struct chain_node *node);

/* All nodes, in no order: chain_walk(chain, NULL) is the first. A node may be removed when the one after it
 * is known. */
struct chain_node *chain_walk(const struct chain *chain, const struct chain_node *after);

#endif
