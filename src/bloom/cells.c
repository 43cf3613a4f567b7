/* See cells.h. */
#include "bloom/cells.h"

#include "base/crc.h"
#include "base/mutant.h"

#define SUMMARY_HEAD offsetof(struct bloom_summary, counts)

uint32_t bloom_layer_id(uint32_t number, const struct bloom_shape *shape)
{
    return number ? number << BLOOM_ID_SHIFT | (uint16_t)crc32c(0, shape, sizeof *shape) : 0;
}

uint32_t bloom_index_for(const struct value *filter, const struct origins *origins,
                         const struct bloom_layer *new_layer)
{
    uint32_t index = 0;
    BLOOM_EACH_LAYER(layer, filter) {
        if (layer->shape.capacity != new_layer->shape.capacity)
            index += layer->shape.capacity < new_layer->shape.capacity;
        else if (layer->id != new_layer->id)
            index += layer->id < new_layer->id;
        else
            index += dot_is_before(origins, layer->generation, new_layer->generation);
    }
    return index;
}

/* ---- counts ---- */

void bloom_summary_of(const struct slab *slab, const struct bloom_layer *layer, struct bloom_summary *summary)
{
    summary->shape = layer->shape;
    summary->base = layer->items;
    summary->writers = layer->writers;
    memcpy(summary->counts, slab_ptr(slab, layer->counts), layer->writers * sizeof(uint64_t));
    for (uint32_t i = 0; i < layer->writers; i++) summary->base -= summary->counts[i] / ORIGIN_NODES;
}

bool bloom_summary_read(struct slice payload, struct bloom_summary *summary)
{
    if (payload.len < SUMMARY_HEAD || payload.len > SUMMARY_HEAD + sizeof summary->counts) return false;
    memcpy(summary, payload.ptr, payload.len);
    summary->writers = (uint32_t)((payload.len - SUMMARY_HEAD) / sizeof(uint64_t));
    for (uint32_t i = 0; i < summary->writers; i++)
        if (summary->counts[i] / ORIGIN_NODES > BLOOM_ITEMS_MAX ||
            (i && summary->counts[i] % ORIGIN_NODES <= summary->counts[i - 1] % ORIGIN_NODES))
            return false;
    return payload.len % sizeof(uint64_t) == 0 && summary->base <= BLOOM_ITEMS_MAX &&
           bloom_shape_is_valid(&summary->shape);
}

struct slice bloom_summary_bytes(const struct bloom_summary *summary)
{
    return (struct slice){(const char *)summary, SUMMARY_HEAD + summary->writers * sizeof(uint64_t)};
}

static uint64_t *find_count(uint64_t *counts, uint32_t writers, unsigned node)
{
    for (uint32_t i = 0; i < writers; i++)
        if (counts[i] % ORIGIN_NODES == node) return counts + i;
    return NULL;
}

/* There is room for one more. */
static uint64_t *insert_count(uint64_t *counts, uint32_t writers, unsigned node)
{
    uint64_t *at = counts + writers;
    for (; at > counts && at[-1] % ORIGIN_NODES > node; at--) *at = at[-1];
    *at = node;
    return at;
}

uint64_t *bloom_count_of(struct slab *slab, struct bloom_layer *layer, unsigned node)
{
    uint64_t *count = find_count(slab_ptr(slab, layer->counts), layer->writers, node);
    if (count || !bloom_resize_counts(slab, layer, layer->writers + 1)) return count;
    return insert_count(slab_ptr(slab, layer->counts), layer->writers - 1, node);
}

/* ---- what peers send ---- */

void bloom_check_name(struct reader *reader, struct slice name)
{
    struct reader within = reader_within(reader, name);
    const bool has_dot = read_dot(&within) && !within.failed;
    const bool is_layer = name.len == BLOOM_NAME_FIRST || name.len == BLOOM_NAME_COUNTS ||
                          (name.len == BLOOM_NAME_LAYER && bloom_name_read(name).id);
    reader_require(reader,
                   has_dot && (is_layer || name.len == BLOOM_NAME_BLOCK || name.len == BLOOM_NAME_ITEM));
}

bool bloom_entry_is_valid(struct slice name, const struct cell_entry *entry)
{
    const struct bloom_name read = bloom_name_read(name);
    struct bloom_summary summary;
    if (entry->kind != CELL_VALUE || entry->dot != read.generation) return false;
    if (name.len == BLOOM_NAME_ITEM) return entry->value.len == 0;
    if (name.len == BLOOM_NAME_BLOCK) return entry->value.len <= LIMIT(bloom_block);
    return bloom_summary_read(entry->value, &summary) &&
           read.id == bloom_layer_id(read.id >> BLOOM_ID_SHIFT, &summary.shape);
}

/* ---- the join ---- */

static struct slice join_summaries(struct cell *owner, struct slice mine, struct slice theirs)
{
    struct bloom_summary joined;
    struct bloom_summary other;
    CHECK(bloom_summary_read(mine, &joined) && bloom_summary_read(theirs, &other));
    if (MUTANT(bloom_count_not_merged)) return mine;
    for (uint32_t i = 0; i < other.writers; i++) {
        const unsigned node = other.counts[i] % ORIGIN_NODES;
        uint64_t *count = find_count(joined.counts, joined.writers, node);
        if (!count) count = insert_count(joined.counts, joined.writers++, node);
        if (*count < other.counts[i]) *count = other.counts[i];
    }
    return cell_keep(owner, bloom_summary_bytes(&joined));
}

static struct slice join_bits(struct cell *owner, struct slice mine, struct slice theirs)
{
    if (MUTANT(bloom_block_replaces)) return slice_compare(mine, theirs) > 0 ? mine : theirs;
    const struct slice joined = cell_keep(owner, mine);
    for (size_t i = 0; joined.len == theirs.len && i < joined.len; i++)
        ((uint8_t *)joined.ptr)[i] |= (uint8_t)theirs.ptr[i];
    return joined;
}

bool bloom_join(struct slice name, struct cell *mine, const struct vector *my_seen, const struct cell *theirs,
                const struct vector *their_seen, enum cell_scope scope)
{
    if (!mine->count || !theirs || !theirs->count) {
        if (name.len == BLOOM_NAME_FIRST) return cell_join(mine, my_seen, theirs, their_seen, scope);
        return cell_join(mine, &(struct vector){0}, theirs, their_seen, CELL_SCOPE_NONE); /* B2 */
    }
    const struct slice old = mine->entries[0].value;
    if (slice_equal(old, theirs->entries[0].value)) return false;
    mine->entries[0].value =
        (name.len <= BLOOM_NAME_COUNTS ? join_summaries : join_bits)(mine, old, theirs->entries[0].value);
    return !slice_equal(old, mine->entries[0].value);
}
