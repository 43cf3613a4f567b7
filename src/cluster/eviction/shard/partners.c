/* The shards' part of shared eviction (cluster/eviction/sharing.h). */
#include "cluster/shard/peers.h"

#include "crdt/partition/notices.h"
#include "shard/take.h"
#include "store/usage.h"

#define USED_BATCH_BYTES (16U << 10)
#define USED_DELAY_US    20000
#define GIVEN_US         5000000 /* so long after a repair from here, its receiver's notices may be older */

static int64_t used_bytes(const struct shard *shard)
{
    return atomic_load_explicit(&shard_node(shard)->budget.used_bytes, memory_order_relaxed);
}

/* ---- use ---- */

void peers_note_use(struct shard *shard, unsigned partition, uint8_t db, struct slice key)
{
    struct peers_shard *own = peers_state(shard);
    struct buffer *names = &own->used;
    if (!shard_env(shard)->share_use || buffer_len(names) + key.len > USED_QUEUE_BYTES / 4) return;
    if (!buffer_len(names)) own->used_due_us = shard_monotonic_us(shard) + USED_DELAY_US;
    if (!buffer_room(names, 2 + VARINT_MAX + key.len)) return;
    uint8_t *at = (uint8_t *)names->at;
    *at++ = (uint8_t)partition;
    *at++ = db;
    at = varint_put(at, key.len);
    names->at = (char *)memcpy(at, key.ptr, key.len) + key.len;
}

static void share_use(const struct entry *entry)
{
    const struct partition *partition = entry->partition;
    if (!partition->has_one_writer || partition->may_evict)
        peers_note_use(shard_of_env(partition->env), partition->id, entry->key.db, entry->key.name);
}

static void send_use(struct peers_shard *own)
{
    if (buffer_len(&own->used) < USED_BATCH_BYTES && shard_monotonic_us(own->shard) < own->used_due_us)
        return;
    own->lane->wakes |=
        !own->used.failed && used_queue_push(&own->cluster->eviction.outgoing, buffer_contents(&own->used));
    buffer_free(&own->used);
}

static void mark_used(void *context, struct slice body)
{
    struct shard *shard = context;
    struct reader reader = reader_of(body);
    const uint8_t db = read_byte(&reader);
    while (reader_has_more(&reader)) {
        struct partition *partition = shard_node(shard)->partitions[read_byte(&reader)];
        uint32_t hash;
        memcpy(&hash, read_bytes(&reader, sizeof hash).ptr, sizeof hash);
        if (!take_try(shard, partition) && !take_insist(shard, partition)) continue;
        usage_take_access(peers_ranked_keys(shard, partition->id), db, hash);
        take_leave(shard, partition);
    }
}

void peers_share_use(struct peers_shard *own)
{
    struct eviction_shared *shared = &own->cluster->eviction;
    struct store_env *env = shard_env(own->shard);
    const bool shares =
        atomic_load_explicit(&shared->partners, memory_order_relaxed) && usage_ranks(env->config);
    if (env->config->maxmemory_bytes && shard_index(own->shard) == 0)
        atomic_store_explicit(&shared->used_bytes, used_bytes(own->shard), memory_order_relaxed);
    env->share_use = shares ? share_use : NULL;
    if (shares) usage_set_period(env);
    if (buffer_len(&own->used)) send_use(own);
    const bool may_mark = shares && !shard_has_mode(own->shard, SHARD_LOADING);
    if (UNLIKELY(!inbox_is_empty(&shared->incoming.inbox)))
        used_queue_drain(&shared->incoming, may_mark ? mark_used : NULL, own->shard);
}

/* ---- notices ---- */

bool peers_shares_evictions(const struct cluster *cluster, unsigned node)
{
    return atomic_load(&cluster->eviction.partners) >> node & 1;
}

bool peers_evicted_needlessly(const struct peers_shard *own, unsigned node)
{
    return atomic_load(&own->cluster->eviction.with_room) >> node & 1 &&
           eviction_has_room(used_bytes(own->shard), shard_config(own->shard)->maxmemory_bytes);
}

void peers_take_notice(struct peers_shard *own, const struct frame_batch *batch,
                       const struct frame_entry *entry)
{
    struct cluster *cluster = own->cluster;
    const struct cluster_partition *part = &cluster->partitions[batch->partition];
    const unsigned node = dot_node(&cluster->crdt.origins, batch->frame->alias);
    const struct store_stats *stats = &shard_env(own->shard)->stats;
    const uint64_t evicted = stats->evicted_keys;
    struct eviction_notice notice;
    CHECK(eviction_notice_read(entry->bytes, PARTITION_DATABASES_MAX, &notice));
    if (notice.kind != NOTICE_INVALIDATED && !peers_shares_evictions(cluster, node)) return;
    notice.is_needless = peers_evicted_needlessly(own, node);
    const bool has_given =
        part->sources || (part->gave_us && shard_monotonic_us(own->shard) < part->gave_us + GIVEN_US);
    if (crdt_take_notice(part->crdt, &notice, entry->seen, has_given))
        shared_add(&cluster->eviction.wanted[node], batch->partition);
    if (stats->evicted_keys != evicted)
        atomic_fetch_add_explicit(&cluster->eviction.followed, 1, memory_order_relaxed);
}
