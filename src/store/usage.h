/* Usage: when a key was last accessed, or how often it is. Eviction ranks keys by it, and OBJECT IDLETIME and
 * OBJECT FREQ report it. It takes 19 bits of the item:
 *
 *   header bit  31     the key has been accessed since it was created
 *   header bits 29-30  what item->usage holds:
 *       3  the last access in ticks of 64 ms       wraps after 70 minutes
 *       2  ... in ticks of 8 s                     6 days
 *       1  ... in ticks of 17 minutes              2 years; idle time stops growing at about 600 days
 *       0  under an LFU policy: a counter (9 bits) and the decay clock at its last update (7 bits)
 *
 * Under an LRM policy the time is that of the last change, and accesses leave it alone.
 *
 * The counter is Redis's logarithmic one (lfu-log-factor) in half steps. It falls by one for each tick of the
 * decay clock, which advances with time (lfu-decay-time) and when new keys push into a full cache.
 *
 * Members of a cluster share the accesses that change a key's rank much: under LRU the first in each
 * *period*, which is about an eighth of the time that an unused key stays in the cache, and under LFU those
 * that raise the counter.
 *
 * Invariant: usage_refresh sees every item about once in USAGE_REFRESH_MS. It moves an old time to a coarser
 * scale and applies the decay, so no field wraps. Thread: the partition's holder.
 * Tests: test/unit/store/store_usage_test.c. */
#ifndef WEFT_STORE_USAGE_H
#define WEFT_STORE_USAGE_H

#include "store/partition.h"

#define USAGE_TICK_SHIFT 6
#define USAGE_REFRESH_MS (INT64_C(1) << 20) /* a quarter of the finest scale */

#define USAGE_REUSED      (1u << 31)
#define USAGE_SCALE_SHIFT 29
#define USAGE_FINEST      (3u << USAGE_SCALE_SHIFT)
static_assert((USAGE_REUSED | USAGE_FINEST) == ITEM_USAGE_BITS, "the item's header reserves these bits");

#define USAGE_LFU_POLICIES (1u << CONFIG_POLICY_ALLKEYS_LFU | 1u << CONFIG_POLICY_VOLATILE_LFU)
#define USAGE_LRM_POLICIES (1u << CONFIG_POLICY_ALLKEYS_LRM | 1u << CONFIG_POLICY_VOLATILE_LRM)

#define USAGE_LRU_POLICIES (1u << CONFIG_POLICY_ALLKEYS_LRU | 1u << CONFIG_POLICY_VOLATILE_LRU)

/* Do accesses decide what is evicted? */
static inline bool usage_ranks(const struct config *config)
{
    return (USAGE_LRU_POLICIES | USAGE_LFU_POLICIES) >> config->maxmemory_policy & 1;
}

static inline bool usage_counts_accesses(const struct config *config)
{
    return USAGE_LFU_POLICIES >> config->maxmemory_policy & 1;
}

static inline bool usage_times_changes(const struct config *config)
{
    return USAGE_LRM_POLICIES >> config->maxmemory_policy & 1;
}

/* `uptime_ms` is monotonic, so a step of the wall clock changes no idle time. */
static inline void usage_set_time(struct store_env *env, int64_t uptime_ms)
{
    env->uptime_ms = uptime_ms;
    env->usage_tick = (uint16_t)(uptime_ms >> USAGE_TICK_SHIFT);
}

void usage_count_access(struct item *item, struct store_env *env);
/* `frequency` is 0 to 255, as OBJECT FREQ reports it. */
void usage_set_frequency(struct item *item, const struct store_env *env, unsigned frequency);
void usage_set_idle_ms(struct item *item, const struct store_env *env, int64_t idle_ms);

#define USAGE_NEW_FREQUENCY 5

/* For an item that was just created. */
static inline void usage_init(struct item *item, const struct store_env *env)
{
    item->header |= USAGE_FINEST;
    item->usage = env->usage_tick;
    if (UNLIKELY(usage_counts_accesses(env->config))) usage_set_frequency(item, env, USAGE_NEW_FREQUENCY);
}

static inline void usage_touch(struct item *item, struct store_env *env)
{
    if (UNLIKELY((USAGE_LFU_POLICIES | USAGE_LRM_POLICIES) >> env->config->maxmemory_policy & 1)) {
        if (usage_counts_accesses(env->config)) usage_count_access(item, env);
        return;
    }
    item->header |= USAGE_REUSED | USAGE_FINEST;
    item->usage = env->usage_tick;
}

/* ---- shared use ---- */

void usage_count_and_share(const struct entry *entry);

/* In place of usage_touch(), while env->share_use is set. */
static inline void usage_touch_and_share(const struct entry *entry)
{
    struct store_env *env = entry->partition->env;
    struct item *item = entry->item;
    if (UNLIKELY(usage_counts_accesses(env->config))) {
        usage_count_and_share(entry);
        return;
    }
    const bool is_news =
        ~item->header & ITEM_USAGE_BITS || (item->usage ^ env->usage_tick) >> env->period_shift;
    item->header |= USAGE_REUSED | USAGE_FINEST;
    item->usage = env->usage_tick;
    if (is_news) env->share_use(entry);
}

/* The bits of a key's hash that choose its bucket, and its tag. */
static inline uint32_t usage_short_hash(uint64_t hash)
{
    return (uint32_t)(hash >> 40) << 8 | (uint8_t)hash;
}

void usage_take_access(struct partition *partition, uint8_t db, uint32_t short_hash); /* of a peer's client */
/* All that ranks the key, for a node with the same kind of policy: twice its counter or its idle time in
 * ticks, plus 1 if it has been accessed. */
uint64_t usage_level(const struct item *item, const struct store_env *env);
/* A key that has been accessed here keeps its own level if that is better. */
void usage_take_level(struct partition *partition, uint8_t db, uint32_t short_hash, uint64_t level);
int64_t usage_lifetime_ms(const struct store_env *env); /* for how long an unused key stays in the cache */
void usage_set_period(struct store_env *env);

/* The key's value or TTL has changed. */
static inline void usage_note_change(const struct entry *entry)
{
    const struct store_env *env = entry->partition->env;
    if (UNLIKELY(usage_times_changes(env->config)) && entry->item) usage_set_idle_ms(entry->item, env, 0);
}

static inline void usage_copy(struct item *to, const struct item *from)
{
    to->header = (to->header & ~ITEM_USAGE_BITS) | (from->header & ITEM_USAGE_BITS);
    to->usage = from->usage;
}

/* Rounded up, by at most 64 ms or 1/128 of the result. */
int64_t usage_idle_ms(const struct item *item, const struct store_env *env);
unsigned usage_frequency(const struct item *item, const struct store_env *env);
/* Of two keys, LRU and LFU evict the one with the higher rank. A rank falls only by an access. */
uint64_t usage_lru_rank(const struct item *item, const struct store_env *env);
uint64_t usage_lfu_rank(const struct item *item, const struct store_env *env);
uint64_t usage_lfu_new_rank(void); /* of a key that has just been created */

void usage_refresh(struct item *item, const struct store_env *env);
/* Refreshes the keys whose turn has come, at most 1/512 of the partition. Call it every few seconds; true:
 * more are due. */
bool partition_refresh_usage(struct partition *partition);

/* Advances the decay clock by the time that has passed. One thread of the node calls it regularly. */
void usage_decay_by_time(const struct store_env *env);
/* Advances the decay clock for one eviction from a cache of `keys` keys. */
void usage_decay_by_eviction(struct store_env *env, uint64_t keys);

#endif
