/* See chains.h. */
#include "bloom/chains.h"

#include "base/mutant.h"
#include "bloom/cells.h"
#include "crdt/partition/crdt.h"
#include "crdt/partition/derived.h"

#define CHAIN_SHIFT    10   /* in a layer's number */
#define FIRST_SHARE    8    /* a further chain begins with this fraction of the first layer's capacity, */
#define CAPACITY_LEAST 1000 /* ... but is not made smaller than this */

static_assert(BLOOM_SCALED_LAYERS_MAX == 1U << CHAIN_SHIFT &&
                  ORIGIN_NODES << CHAIN_SHIFT == 1U << BLOOM_ID_SHIFT,
              "each node has a chain of any length");

static bool may_have_chains(const struct bloom_layer *layer)
{
    return (layer->shape.options & (BLOOM_MURMUR | BLOOM_NONSCALING)) == BLOOM_MURMUR && layer->generation;
}

/* NULL: the key does not merge. */
static const struct crdt_node *member_of(const struct entry *entry)
{
    const struct store_peers *peers = partition_peers(entry->partition);
    return peers ? peers->context : NULL;
}

static bool has_chains(const struct entry *entry, bool obeys)
{
    return member_of(entry) && !obeys && may_have_chains(bloom_last_layer(&entry->value)) &&
           bloom_layer_count(&entry->value) < BLOOM_SCALED_LAYERS_MAX && !MUTANT(bloom_writers_share_layers);
}

static uint32_t number_of(const struct bloom_layer *layer)
{
    return layer->id >> BLOOM_ID_SHIFT;
}

static bool is_imported(const struct crdt_node *member, const struct bloom_layer *layer)
{
    return !(number_of(layer) >> CHAIN_SHIFT) &&
           derived_is_origin(dot_origin(&member->origins, layer->generation));
}

static unsigned own_node(const struct crdt_node *member)
{
    return dot_node(&member->origins, member->self);
}

static bool is_own(const struct crdt_node *member, const struct bloom_layer *layer)
{
    const unsigned chain = number_of(layer) >> CHAIN_SHIFT;
    return (chain ? chain : dot_node(&member->origins, layer->generation)) == own_node(member);
}

struct bloom_layer *bloom_open_layer(const struct entry *entry, bool obeys)
{
    const struct value *filter = &entry->value;
    struct bloom_layer *imported = NULL;
    if (LIKELY(!has_chains(entry, obeys))) return bloom_last_layer(filter);
    for (struct bloom_layer *layer = bloom_last_layer(filter); layer >= bloom_layers(filter); layer--) {
        if (!may_have_chains(layer)) continue;
        if (!is_imported(member_of(entry), layer)) {
            if (is_own(member_of(entry), layer)) return layer;
        } else if (!imported) {
            imported = layer;
        }
    }
    return imported;
}

static bool begin_chain(const struct entry *entry, struct bloom_layer *next)
{
    const struct bloom_layer *first = bloom_layers(&entry->value);
    while (first->generation != bloom_last_layer(&entry->value)->generation || !may_have_chains(first))
        first++;
    *next = (struct bloom_layer){.shape = first->shape, .generation = first->generation};
    uint64_t *capacity = &next->shape.capacity;
    if (next->shape.expansion > 1 && *capacity > CAPACITY_LEAST)
        *capacity = *capacity / FIRST_SHARE > CAPACITY_LEAST ? *capacity / FIRST_SHARE : CAPACITY_LEAST;
    return bloom_shape_compute(&next->shape);
}

bool bloom_next_layer(const struct entry *entry, bool obeys, struct bloom_layer *next, uint32_t *index)
{
    const struct crdt_node *member = member_of(entry);
    const struct bloom_layer *open = bloom_open_layer(entry, obeys);
    *index = bloom_layer_count(&entry->value);
    if (open) *next = (struct bloom_layer){.shape = open->shape, .generation = open->generation};
    if (*index >= BLOOM_SCALED_LAYERS_MAX ||
        !(open ? bloom_shape_grow(&next->shape) : begin_chain(entry, next)))
        return false;
    if (!member || !next->generation) return true;
    const bool begins = !open || (has_chains(entry, obeys) && is_imported(member, open));
    next->id = bloom_layer_id(begins ? own_node(member) << CHAIN_SHIFT : number_of(open) + 1, &next->shape);
    *index = bloom_index_for(&entry->value, &member->origins, next);
    return true;
}
