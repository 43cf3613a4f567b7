/* The shards' part of learning ranks from partners (cluster/eviction/ranks.h). */
#include "cluster/shard/peers.h"

#include "base/hash.h"
#include "store/usage.h"

#define SLICE_BYTES   4096
#define SLICE_BUCKETS 1024 /* a sparse table must not make a slice long */

static bool learns_ranks(const struct config *config)
{
    return config->maxmemory_bytes && usage_ranks(config) &&
           config->cluster_eviction != CONFIG_EVICTION_INDEPENDENT;
}

/* Home keys are evicted only if all keys are. */
static struct partition *find_ranked_keys(struct shard *shard, unsigned id)
{
    const struct home_keys *keys = shard_context(shard)->home_keys;
    struct partition *partition = shard_node(shard)->partitions[id];
    return keys && keys->has_all ? partition->sibling : partition;
}

struct partition *peers_ranked_keys(struct shard *shard, unsigned partition)
{
    return keyspace_open(shard_node(shard)->partitions, find_ranked_keys(shard, partition));
}

/* ---- the node that asks ---- */

void peers_want_ranks(struct peers_shard *own, unsigned partition)
{
    const struct config *config = shard_config(own->shard);
    if (!learns_ranks(config) || !partition_count_hint(find_ranked_keys(own->shard, partition), false))
        return;
    atomic_store(&own->cluster->ranks.counts_accesses, usage_counts_accesses(config));
    shared_add(&own->cluster->ranks.wanted, partition);
    own->lane->wakes = true;
}

/* Keys that frames have created while the node caught up have a new key's counter, and a partner reports only
 * further steps of it. An access time needs no history. */
void peers_want_counters(struct peers_shard *own)
{
    if (!usage_counts_accesses(shard_config(own->shard))) return;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) peers_want_ranks(own, p);
}

void peers_defer_eviction(struct peers_shard *own)
{
    const struct ranks_shared *shared = &own->cluster->ranks;
    const bool defers = learns_ranks(shard_config(own->shard)) &&
                        (!own->has_served || shared_count(&shared->wanted) || shared_count(&shared->awaited));
    if (defers != shard_has_mode(own->shard, SHARD_DEFERS_EVICTION))
        shard_set_mode(own->shard, SHARD_DEFERS_EVICTION, defers);
}

static void take_slice(struct partition *partition, struct ranks_letter *letter)
{
    struct reader reader = reader_of((struct slice){letter->body, letter->len});
    const uint8_t db = read_byte(&reader);
    letter->kind = RANKS_TAKEN;
    if (letter->counts_accesses != usage_counts_accesses(partition->env->config)) return;
    while (reader_has_more(&reader)) {
        uint32_t hash;
        const struct slice bytes = read_bytes(&reader, sizeof hash);
        const uint64_t level = read_varint(&reader);
        if (reader.failed) return;
        memcpy(&hash, bytes.ptr, sizeof hash);
        usage_take_level(partition, db, hash, level);
    }
}

/* ---- its partner ---- */

struct scan {
    struct buffer *out;
    uint64_t hash_seed;
};

static void write_entry(void *context, struct entry *entry)
{
    const struct scan *scan = context;
    const struct slice name = entry->key.name;
    const uint32_t hash = usage_short_hash(hash_bytes(name.ptr, name.len, scan->hash_seed));
    buffer_append(scan->out, &hash, sizeof hash);
    write_varint(scan->out, usage_level(entry->item, entry->partition->env));
}

/* Advances the letter's position. */
static void scan_slice(struct partition *partition, struct ranks_letter *letter, struct buffer *out)
{
    struct scan scan = {.out = out};
    unsigned buckets = 0;
    CHECK(letter->db < partition->databases && letter->len == sizeof scan.hash_seed);
    memcpy(&scan.hash_seed, letter->body, sizeof scan.hash_seed);
    buffer_clear(out);
    write_byte(out, letter->db);
    do letter->cursor = partition_scan(partition, (uint8_t)letter->db, letter->cursor, write_entry, &scan);
    while (letter->cursor && buffer_len(out) < SLICE_BYTES && ++buckets < SLICE_BUCKETS);
    if (letter->cursor) return;
    do letter->db++;
    while (letter->db < partition->databases && !partition_seems_to_have(partition, (uint8_t)letter->db));
}

static bool knows_ranks(const struct peers_shard *own, const struct ranks_letter *letter)
{
    const struct config *config = shard_config(own->shard);
    const struct ranks_shared *shared = &own->cluster->ranks;
    return own->has_served && bitmap_has(&own->map->served, letter->partition) && usage_ranks(config) &&
           letter->counts_accesses == usage_counts_accesses(config) &&
           !shared_has(&shared->wanted, letter->partition) &&
           !shared_has(&shared->awaited, letter->partition);
}

/* Returns the letter, which may have moved. */
static struct ranks_letter *answer(struct peers_shard *own, struct partition *partition,
                                   struct ranks_letter *letter)
{
    struct ranks_letter *slice = NULL;
    if (knows_ranks(own, letter)) {
        scan_slice(partition, letter, &own->scratch);
        if (!own->scratch.failed) slice = realloc(letter, sizeof *letter + buffer_len(&own->scratch));
    }
    if (!slice) {
        letter->kind = RANKS_REFUSAL;
        letter->len = 0;
        return letter;
    }
    slice->kind = RANKS_SLICE;
    slice->len = buffer_len(&own->scratch);
    memcpy(slice->body, own->scratch.begin, slice->len);
    return slice;
}

void peers_take_ranks(struct peers_shard *own, struct ranks_letter *letter)
{
    struct partition *partition = peers_ranked_keys(own->shard, letter->partition);
    CHECK(letter->kind == RANKS_ASK || letter->kind == RANKS_SLICE);
    if (letter->kind == RANKS_ASK)
        letter = answer(own, partition, letter);
    else
        take_slice(partition, letter);
    inbox_push(&own->cluster->ranks.results, &letter->letter);
    own->lane->wakes = true;
}
