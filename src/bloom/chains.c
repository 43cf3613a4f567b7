/* See chains.h. */
#include "bloom/chains.h"

#include <stdckdint.h>

#include "base/mutant.h"
#include "bloom/cells.h"
#include "crdt/partition/derived.h"
#include "crdt/partition/internal.h"

#define CHAIN_SHIFT    10   /* in a layer's number */
#define FIRST_SHARE    8    /* a further chain begins with this fraction of its model's capacity, */
#define CAPACITY_LEAST 1000 /* ... but is not made smaller than this */

static_assert(BLOOM_SCALED_LAYERS_MAX == 1U << CHAIN_SHIFT &&
                  ORIGIN_NODES << CHAIN_SHIFT == 1U << BLOOM_ID_SHIFT,
              "each node has a chain of any length");

static bool may_have_chains(const struct value *filter, const struct bloom_layer *layer)
{
    return !(layer->shape.options & BLOOM_NONSCALING) && layer->generation &&
           bloom_shapes_hash_alike(&layer->shape, &bloom_last_layer(filter)->shape);
}

/* NULL: the key does not merge. */
static const struct crdt_node *member_of(const struct entry *entry)
{
    const struct store_peers *peers = partition_peers(entry->partition);
    return peers ? peers->context : NULL;
}

static bool has_chains(const struct entry *entry, bool obeys)
{
    return member_of(entry) && !obeys && may_have_chains(&entry->value, bloom_last_layer(&entry->value)) &&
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

uint64_t bloom_room_in(const struct entry *entry, bool obeys, const struct bloom_layer *open)
{
    const struct crdt_node *member = member_of(entry);
    const uint64_t room = open->items < open->shape.capacity ? open->shape.capacity - open->items : 0;
    if (!room || !has_chains(entry, obeys) || !is_imported(member, open)) return room;
    struct bloom_summary summary;
    bloom_summary_of(entry->value.slab, open, &summary);
    const uint64_t holders = member->partitions[entry->partition->id]->members | UINT64_C(1)
                                                                                     << own_node(member);
    uint64_t share = (open->shape.capacity - summary.base) / (unsigned)__builtin_popcountll(holders);
    for (const uint64_t *count = summary.counts; count < summary.counts + summary.writers; count++)
        if (*count % ORIGIN_NODES == own_node(member) && ckd_sub(&share, share, *count / ORIGIN_NODES))
            return 0;
    return share < room ? share : room;
}

struct bloom_layer *bloom_open_layer(const struct entry *entry, bool obeys)
{
    const struct value *filter = &entry->value;
    struct bloom_layer *imported = NULL;
    if (LIKELY(!has_chains(entry, obeys))) return bloom_last_layer(filter);
    for (struct bloom_layer *layer = bloom_last_layer(filter); layer >= bloom_layers(filter); layer--) {
        if (!may_have_chains(filter, layer)) continue;
        if (!is_imported(member_of(entry), layer)) {
            if (is_own(member_of(entry), layer)) return layer;
        } else if (!imported) {
            imported = layer;
        }
    }
    return imported && bloom_room_in(entry, obeys, imported) ? imported : NULL;
}

/* Whether the layer already had items when its generation began, as after an import, RESTORE or RENAME. */
static bool is_inherited(const struct entry *entry, const struct bloom_layer *layer)
{
    struct bloom_summary summary;
    bloom_summary_of(entry->value.slab, layer, &summary);
    return summary.base > 0;
}

/* A new generation inherits the previous chains, and its writers begin new ones. These get a lower error rate
 * than all inherited layers, or each RENAME would add as much to the filter's error rate again. */
static bool begin_chain(const struct entry *entry, struct bloom_layer *next)
{
    const struct value *filter = &entry->value;
    const struct bloom_layer *model = nullptr;
    bool inherits = false;
    BLOOM_EACH_LAYER(layer, filter) {
        if (layer->generation != bloom_last_layer(filter)->generation || !may_have_chains(filter, layer))
            continue;
        if (!model) model = layer;
        if (!is_inherited(entry, layer)) continue;
        if (!inherits || layer->shape.error <= model->shape.error) model = layer;
        inherits = true;
    }
    CHECK(model);
    *next = (struct bloom_layer){.shape = model->shape, .generation = model->generation};
    if (inherits) next->shape.error /= 2;
    uint64_t *capacity = &next->shape.capacity;
    if (next->shape.expansion > 1 && *capacity > CAPACITY_LEAST)
        *capacity = *capacity / FIRST_SHARE > CAPACITY_LEAST ? *capacity / FIRST_SHARE : CAPACITY_LEAST;
    return bloom_shape_compute(&next->shape);
}

bool bloom_next_layer(const struct entry *entry, bool obeys, struct bloom_layer *next, uint32_t *index)
{
    const struct crdt_node *member = member_of(entry);
    const struct bloom_layer *open = bloom_open_layer(entry, obeys);
    const bool begins = !open || (has_chains(entry, obeys) && is_imported(member, open));
    *index = bloom_layer_count(&entry->value);
    if (!begins) *next = (struct bloom_layer){.shape = open->shape, .generation = open->generation};
    if (*index >= BLOOM_SCALED_LAYERS_MAX ||
        !(begins ? begin_chain(entry, next) : bloom_shape_grow(&next->shape)))
        return false;
    if (!member || !next->generation) return true;
    next->id = bloom_layer_id(begins ? own_node(member) << CHAIN_SHIFT : number_of(open) + 1, &next->shape);
    *index = bloom_index_for(&entry->value, &member->origins, next);
    return true;
}
