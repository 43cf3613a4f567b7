/* Sampling, ranking and evicting keys: see evict.h. */
#include "store/evict.h"

#include "store/hidden.h"
#include "store/internal.h"
#include "store/usage.h"

#define SAMPLES_MAX  16  /* from one partition at a time */
#define POOL_LIFE_MS 100 /* after which ranks and counts are too old to compare */
#define RECOUNT_MAX  256 /* evictions between two counts of all partitions */
#define FREE_WORK    64u /* of freeing that counts as one key */

/* ---- policies ---- */

static bool is_volatile_only(int policy)
{
    return policy != CONFIG_POLICY_NOEVICTION && !config_policy_evicts_any_key(policy);
}

static bool is_random(int policy)
{
    return policy == CONFIG_POLICY_ALLKEYS_RANDOM || policy == CONFIG_POLICY_VOLATILE_RANDOM;
}

static bool may_evict(const struct item *item, int policy)
{
    if (MUTANT(evict_random_any)) {
        if (is_random(policy)) return true;
    }
    return !is_volatile_only(policy) || item_deadline(item) != ITEM_NO_DEADLINE;
}

uint64_t evict_rank(const struct item *item, const struct store_env *env)
{
    int policy = env->config->maxmemory_policy;
    if (is_random(policy)) return 0;
    if (policy == CONFIG_POLICY_VOLATILE_TTL) return (uint64_t)INT64_MAX - (uint64_t)item_deadline(item);
    if (usage_times_changes(env->config)) return (uint64_t)usage_idle_ms(item, env);
    return usage_counts_accesses(env->config) ? usage_lfu_rank(item, env) : usage_lru_rank(item, env);
}

static bool ranks_by_time(const struct config *config)
{
    return (USAGE_LRU_POLICIES | USAGE_LRM_POLICIES) >> config->maxmemory_policy & 1;
}

/* A moving average, so that a single young or old victim changes little. */
void evict_note_victim(const struct store_env *env, uint64_t rank)
{
    if (!env->decay || !ranks_by_time(env->config)) return;
    const int64_t lifetime_ms = usage_lifetime_ms(env);
    const int64_t used_ms = env->uptime_ms - lifetime_ms - ((int64_t)rank - lifetime_ms) / 8;
    atomic_store_explicit(&env->decay->victim_used_ms, used_ms ? used_ms : -1, memory_order_relaxed);
}

uint64_t evict_usual_rank(const struct store_env *env)
{
    return usage_counts_accesses(env->config) ? usage_lfu_new_rank() : (uint64_t)usage_lifetime_ms(env);
}

/* Peers' ranks differ by up to a period of shared use, a tick, or a step of the counter that is on its
 * way. */
bool evict_is_in_use(const struct item *item, const struct store_env *env, uint64_t victim_rank)
{
    /* A key that has only been loaded or copied looks as fresh as any. */
    if (usage_ranks(env->config) && !(item->header & USAGE_REUSED)) return false;
    if (usage_counts_accesses(env->config)) return evict_rank(item, env) + 4 <= victim_rank;
    return ranks_by_time(env->config) && 2 * evict_rank(item, env) + (2U << USAGE_TICK_SHIFT) < victim_rank;
}

void evict_rank_in_middle(struct item *item, const struct store_env *env)
{
    if (ranks_by_time(env->config)) usage_set_idle_ms(item, env, usage_lifetime_ms(env) / 4);
}

/* ---- the pool ---- */

static uint64_t pool_keys(const struct evict_pool *pool)
{
    return pool->keys_up_to[KEYSPACE_PARTITIONS_MAX - 1];
}

static void recount(struct evict_pool *pool, struct partition *const *partitions)
{
    uint64_t keys = 0;
    for (unsigned p = 0; p < KEYSPACE_PARTITIONS_MAX; p++) {
        const struct partition *partition = keyspace_at(partitions, p);
        if (partition && partition->may_evict)
            keys += partition_count_hint(partition, is_volatile_only(pool->policy));
        pool->keys_up_to[p] = keys;
    }
    pool->recount_after = keys / 8 < RECOUNT_MAX ? keys / 8 : RECOUNT_MAX;
}

unsigned evict_pool_begin(struct evict_pool *pool, struct partition *const *partitions, struct store_env *env)
{
    int policy = env->config->maxmemory_policy;
    if (policy == CONFIG_POLICY_NOEVICTION) return 0;
    if (policy != pool->policy || env->uptime_ms - pool->began_ms > POOL_LIFE_MS) {
        pool->count = 0;
        pool->recount_after = 0;
        pool->policy = policy;
        pool->began_ms = env->uptime_ms;
    }
    if (pool->recount_after)
        pool->recount_after--;
    else
        recount(pool, partitions);
    if (!pool_keys(pool)) return 0;
    if (is_random(policy)) return 1;
    if (usage_counts_accesses(env->config)) usage_decay_by_eviction(env, pool_keys(pool));
    /* Neighbours in a bucket are fetched from memory together, so twice Redis's samples cost no more. */
    unsigned wanted = 2 * (unsigned)env->config->maxmemory_samples;
    return pool->count ? wanted : 4 * wanted;
}

uint16_t evict_pool_pick(const struct evict_pool *pool, struct prng *prng)
{
    uint64_t key = prng_below(prng, pool_keys(pool));
    unsigned p = 0;
    for (unsigned step = KEYSPACE_PARTITIONS_MAX / 2; step; step /= 2)
        p += pool->keys_up_to[p + step - 1] <= key ? step : 0;
    return (uint16_t)p;
}

static void pool_drop(struct evict_pool *pool, unsigned index)
{
    pool->count--;
    memmove(&pool->candidates[index], &pool->candidates[index + 1],
            (pool->count - index) * sizeof pool->candidates[0]);
}

static void pool_offer(struct evict_pool *pool, struct partition *partition, slab_handle handle)
{
    struct item *item = slab_ptr(&partition->slab, handle);
    usage_refresh(item, partition->env); /* under heavy eviction the decay clock outruns the timed pass */
    uint64_t rank = evict_rank(item, partition->env);
    if (pool->count == EVICT_POOL_SIZE && rank <= pool->candidates[0].rank) return;
    for (unsigned i = 0; i < pool->count; i++)
        if (pool->candidates[i].item == handle && pool->candidates[i].partition == partition->index)
            pool_drop(pool, i);
    if (pool->count == EVICT_POOL_SIZE) pool_drop(pool, 0);
    unsigned at = pool->count++;
    for (; at > 0 && pool->candidates[at - 1].rank >= rank; at--)
        pool->candidates[at] = pool->candidates[at - 1];
    pool->candidates[at] = (struct evict_candidate){.rank = rank,
                                                    .hash = key_hash(partition->env, item_key(item)),
                                                    .item = handle,
                                                    .partition = partition->index};
}

bool evict_pool_pop(struct evict_pool *pool, struct evict_candidate *candidate)
{
    if (!pool->count) return false;
    *candidate = pool->candidates[--pool->count];
    return true;
}

/* ---- sampling ---- */

static uint32_t evictable_keys(const struct keyspace *keyspace, int policy)
{
    return is_volatile_only(policy) ? keyspace->expires : keyspace->table.count;
}

/* NULL: the policy may evict nothing here. */
static const struct keyspace *pick_keyspace(struct partition *partition, int policy)
{
    uint64_t keys = partition_count_hint(partition, is_volatile_only(policy));
    if (!keys) return NULL;
    uint64_t key = prng_below(partition->env->prng, keys);
    for (unsigned k = 0;; k++) {
        const struct keyspace *keyspace = partition_keyspace_at(partition, k);
        if (key < evictable_keys(keyspace, policy)) return keyspace;
        key -= evictable_keys(keyspace, policy);
    }
}

/* Where few keys have a TTL, the timing wheel finds them without a look at the others. The table is preferred
 * otherwise: neighbours in the wheel were written together, so they are a poorer sample. */
static unsigned draw(struct partition *partition, const struct keyspace *keyspace, int policy,
                     slab_handle *items, unsigned wanted)
{
    struct slab *slab = &partition->slab;
    unsigned count = 0;
    if (evictable_keys(keyspace, policy) >= keyspace->table.count / 2) {
        unsigned drawn = table_sample(&keyspace->table, slab, partition->env->prng, items, wanted);
        for (unsigned i = 0; i < drawn; i++)
            if (may_evict(slab_ptr(slab, items[i]), policy)) items[count++] = items[i];
    }
    if (count) return count;
    /* One round of the wheel finds a key with a TTL, even among hashes that are filed for a field's sake. */
    for (uint32_t left = partition->wheel.count, looks = 0; left && (looks < wanted || !count);
         left--, looks++) {
        items[count] = wheel_sample(&partition->wheel, slab);
        count += may_evict(slab_ptr(slab, items[count]), policy);
    }
    return count;
}

unsigned evict_pool_sample(struct evict_pool *pool, struct partition *partition, unsigned wanted)
{
    CHECK(partition->env && wanted > 0);
    int policy = partition->env->config->maxmemory_policy;
    const struct keyspace *keyspace = pick_keyspace(partition, policy);
    if (!keyspace) return 0;
    slab_handle items[SAMPLES_MAX];
    unsigned count = draw(partition, keyspace, policy, items, wanted < SAMPLES_MAX ? wanted : SAMPLES_MAX);
    for (unsigned i = 0; i < count; i++) pool_offer(pool, partition, items[i]);
    if (policy == CONFIG_POLICY_VOLATILE_TTL) {
        slab_handle first = wheel_first(&partition->wheel, &partition->slab);
        if (first) pool_offer(pool, partition, first);
    }
    return count;
}

/* ---- evicting ---- */

void evict_entry(struct entry *entry)
{
    struct partition *partition = entry->partition;
    partition->env->stats.evicted_keys++;
    partition->slab.is_tight = true;
    mutate_key_delete(entry, RECORD_EVICTED);
    wheel_release_if_empty(&partition->wheel, &partition->slab); /* or 256 empty ones would count for ever */
}

static bool open_candidate(struct partition *partition, const struct evict_candidate *candidate,
                           struct entry *entry)
{
    struct store_env *env = partition->env;
    CHECK(env && candidate->partition == partition->index);
    if (!entry_of_handle(entry, partition, candidate->hash, candidate->item)) return false;
    if (!may_evict(entry->item, env->config->maxmemory_policy) ||
        evict_rank(entry->item, env) < candidate->rank)
        return false;
    entry->key.hash = key_hash(env, entry->key.name); /* another key may have taken over the handle */
    return true;
}

bool partition_evict_candidate(struct partition *partition, const struct evict_candidate *candidate)
{
    struct entry entry;
    if (!open_candidate(partition, candidate, &entry)) return false;
    evict_entry(&entry);
    return true;
}

bool partition_find_victim(struct partition *partition, struct entry *victim)
{
    struct evict_pool pool;
    struct evict_candidate best;
    pool.count = 0;
    if (partition->env->config->maxmemory_policy == CONFIG_POLICY_NOEVICTION) return false;
    evict_pool_sample(&pool, partition, SAMPLES_MAX);
    return evict_pool_pop(&pool, &best) && open_candidate(partition, &best, victim);
}

bool partition_evict(struct partition *partition)
{
    const struct config *config = partition->env->config;
    if (UNLIKELY(partition->wheel.hidden_count) && partition_evict_hidden(partition)) return true;
    if (config->maxmemory_policy == CONFIG_POLICY_NOEVICTION) return false;
    if (UNLIKELY(partition->pending)) {
        partition_free_some(partition, FREE_WORK);
        return true;
    }
    struct entry victim;
    if (!partition_find_victim(partition, &victim)) return false;
    evict_entry(&victim);
    return true;
}
