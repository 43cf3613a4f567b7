/* Which layer of a filter takes a new item, and which layer comes next.
 *
 * Alone, that is the last layer. Members cannot know what the others are adding, and a layer that two of them
 * fill has many times its error rate. So each adds to its own *chain* of layers, whose rates sum to at most
 * the filter's.
 *
 * A layer's number (cells.h) names its chain: chain 0 is that of the generation's creator, and any other that
 * of the node with this ID. A further chain begins small, since most of a reserved capacity is in the first.
 * Chain 0 of an imported filter has no creator: each holder fills an equal share of the room in its last
 * layer, and then begins a chain.
 *
 * Filters that do not scale have one layer for all. So do those that must equal a primary's.
 *
 * Threading: whoever holds the partition. Tests: test/unit/crdt/crdt_bloom_test.c. */
#ifndef WEFT_BLOOM_CHAINS_H
#define WEFT_BLOOM_CHAINS_H

#include "bloom/mutate.h"

#define BLOOM_SCALED_LAYERS_MAX 1024U

/* Returns the layer to add to, which hashes like the last one, or NULL if this node must begin a chain. */
struct bloom_layer *bloom_open_layer(const struct entry *entry, bool obeys);
uint64_t bloom_room_in(const struct entry *entry, bool obeys, const struct bloom_layer *open); /* in items */
/* The layer behind that one, with its shape, generation and ID, and its index. False: there can be none. */
bool bloom_next_layer(const struct entry *entry, bool obeys, struct bloom_layer *next, uint32_t *index);

#endif
