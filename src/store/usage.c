/* Access times and access counters of keys: see usage.h. */
#include "store/usage.h"

#include "store/internal.h"

enum scale { SCALE_COUNTER, SCALE_COARSE, SCALE_MEDIUM, SCALE_FINE };

#define SCALE_STEP    7      /* a scale's tick is 2^7 ticks of the next finer one */
#define TICKS_COARSEN 0x4000 /* an age that moves to the next scale */
#define TICKS_MAX     0xc000 /* of the coarsest scale */
#define TICKS_FUTURE  0xe000 /* an age beyond this was written by a thread whose clock is ahead of ours */

#define CLOCK_BITS  7
#define CLOCK_MASK  ((1u << CLOCK_BITS) - 1)
#define COUNTER_NEW (2 * USAGE_NEW_FREQUENCY)
#define COUNTER_MAX (2 * 255)
#define MINUTE_MS   60000

/* How far the decay clock advances while a full cache is replaced by keys that are accessed again. A scan
 * brings keys that are not, so it ages nothing; a new working set does. Chosen by bench/eviction.py. */
#define DECAY_PER_TURNOVER 5

static enum scale scale_of(const struct item *item)
{
    return (enum scale)(item->header >> USAGE_SCALE_SHIFT & 3);
}

static void put(struct item *item, enum scale scale, uint16_t usage)
{
    item->header = (item->header & ~USAGE_FINEST) | (uint32_t)scale << USAGE_SCALE_SHIFT;
    item->usage = usage;
}

/* ---- access times ---- */

static int tick_shift(enum scale scale)
{
    return USAGE_TICK_SHIFT + SCALE_STEP * (SCALE_FINE - (int)scale);
}

static uint16_t age_ticks(const struct item *item, const struct store_env *env)
{
    return (uint16_t)((env->uptime_ms >> tick_shift(scale_of(item))) - item->usage);
}

int64_t usage_idle_ms(const struct item *item, const struct store_env *env)
{
    if (scale_of(item) == SCALE_COUNTER) { /* not accessed since the policy stopped being LFU */
        int64_t since_ms = env->decay ? atomic_load(&env->decay->counted_until_ms) : 0;
        return env->uptime_ms > since_ms ? env->uptime_ms - since_ms : 0;
    }
    int64_t tick_ms = INT64_C(1) << tick_shift(scale_of(item));
    uint16_t ticks = age_ticks(item, env);
    return ticks >= TICKS_FUTURE ? 0 : ticks * tick_ms + (env->uptime_ms & (tick_ms - 1));
}

void usage_set_idle_ms(struct item *item, const struct store_env *env, int64_t idle_ms)
{
    enum scale scale = SCALE_FINE;
    while (scale > SCALE_COARSE && idle_ms >> tick_shift(scale) >= TICKS_COARSEN) scale--;
    int64_t most_ms = (int64_t)TICKS_MAX << tick_shift(SCALE_COARSE);
    if (idle_ms > most_ms) idle_ms = most_ms;
    put(item, scale, (uint16_t)((env->uptime_ms - idle_ms) >> tick_shift(scale)));
}

/* A key that nobody has accessed since it was written ages twice as fast, as on the probation list of a
 * segmented LRU. */
uint64_t usage_lru_rank(const struct item *item, const struct store_env *env)
{
    uint64_t rank = (uint64_t)usage_idle_ms(item, env) + 1;
    return item->header & USAGE_REUSED ? rank : 2 * rank;
}

/* ---- access counters ---- */

static unsigned decay_clock(const struct store_env *env)
{
    return env->decay ? atomic_load_explicit(&env->decay->clock, memory_order_relaxed) : 0;
}

static unsigned counter_of(const struct item *item, const struct store_env *env)
{
    int64_t counter = item->usage >> CLOCK_BITS, decay = (decay_clock(env) - item->usage) & CLOCK_MASK;
    if (scale_of(item) != SCALE_COUNTER) { /* not accessed since the policy became LFU */
        int64_t period_ms = env->config->lfu_decay_time * MINUTE_MS;
        counter = (int64_t)COUNTER_NEW;
        decay = period_ms ? 2 * (usage_idle_ms(item, env) / period_ms) : 0;
    }
    return counter > decay ? (unsigned)(counter - decay) : 0;
}

static void put_counter(struct item *item, const struct store_env *env, unsigned counter)
{
    put(item, SCALE_COUNTER, (uint16_t)(counter << CLOCK_BITS | (decay_clock(env) & CLOCK_MASK)));
    if (env->decay && env->uptime_ms - atomic_load(&env->decay->counted_until_ms) >= 1 << USAGE_TICK_SHIFT)
        atomic_store(&env->decay->counted_until_ms, env->uptime_ms);
}

void usage_set_frequency(struct item *item, const struct store_env *env, unsigned frequency)
{
    CHECK(2 * frequency <= COUNTER_MAX);
    put_counter(item, env, 2 * frequency);
}

unsigned usage_frequency(const struct item *item, const struct store_env *env)
{
    return (counter_of(item, env) + 1) / 2;
}

void usage_count_access(struct item *item, struct store_env *env)
{
    unsigned counter = counter_of(item, env);
    uint64_t level = counter > COUNTER_NEW ? (counter - COUNTER_NEW) / 2 : 0;
    uint64_t accesses_per_step = level * (uint64_t)env->config->lfu_log_factor + 1;
    if (accesses_per_step == 1)
        counter += 2;
    else
        counter += prng_below(env->prng, accesses_per_step) < 2;
    put_counter(item, env, counter < COUNTER_MAX ? counter : COUNTER_MAX);
    env->first_reuses += !(item->header & USAGE_REUSED);
    item->header |= USAGE_REUSED;
}

uint64_t usage_lfu_rank(const struct item *item, const struct store_env *env)
{
    return COUNTER_MAX - counter_of(item, env);
}

uint64_t usage_lfu_new_rank(void)
{
    return COUNTER_MAX - COUNTER_NEW;
}

void usage_decay_by_time(const struct store_env *env)
{
    struct usage_decay *decay = env->decay;
    int64_t period_ms = env->config->lfu_decay_time * MINUTE_MS;
    if (usage_counts_accesses(env->config) && period_ms && decay->period_began_ms) {
        if (env->uptime_ms - decay->period_began_ms < period_ms) return;
        atomic_fetch_add(&decay->clock, 2);
    }
    decay->period_began_ms = env->uptime_ms;
}

void usage_decay_by_eviction(struct store_env *env, uint64_t keys)
{
    if (!env->first_reuses || !env->config->lfu_decay_time || !env->decay) return;
    if (env->first_reuses > keys) env->first_reuses = keys + 1; /* most are from before the cache was full */
    env->first_reuses--;
    env->decay_credit += DECAY_PER_TURNOVER;
    if (env->decay_credit < keys) return;
    env->decay_credit = 0;
    atomic_fetch_add(&env->decay->clock, 1);
}

/* ---- shared use ---- */

#define PERIODS_PER_LIFETIME 8
#define PERIOD_SHIFT_MAX     12 /* 4 minutes; older times move to a coarser scale */

void usage_count_and_share(const struct entry *entry)
{
    struct store_env *env = entry->partition->env;
    const unsigned before = counter_of(entry->item, env);
    usage_count_access(entry->item, env);
    if (counter_of(entry->item, env) > before) env->share_use(entry);
}

static bool has_short_hash(void *context, slab_handle handle, const void *wanted)
{
    const struct partition *partition = context;
    const struct slice name = item_key(slab_ptr(&partition->slab, handle));
    return usage_short_hash(key_hash(partition->env, name)) == *(const uint32_t *)wanted;
}

/* NULL: there is no such key. */
static struct item *find_item(struct partition *partition, uint8_t db, uint32_t short_hash)
{
    const uint64_t hash = (uint64_t)(short_hash >> 8) << 40 | UINT64_C(1) << 39 | (uint8_t)short_hash;
    const slab_handle *slot = table_find(&partition_keyspace(partition, db)->table, &partition->slab, hash,
                                         has_short_hash, partition, &short_hash);
    return slot ? slab_ptr(&partition->slab, *slot) : NULL;
}

void usage_take_access(struct partition *partition, uint8_t db, uint32_t short_hash)
{
    struct store_env *env = partition->env;
    struct item *item = find_item(partition, db, short_hash);
    if (!item) return;
    if (!usage_counts_accesses(env->config)) {
        usage_touch(item, env);
        return;
    }
    /* The peer has drawn the lot already. */
    unsigned counter = counter_of(item, env);
    counter += counter < COUNTER_NEW + 2 || !env->config->lfu_log_factor ? 2 : 1;
    put_counter(item, env, counter < COUNTER_MAX ? counter : COUNTER_MAX);
    env->first_reuses += !(item->header & USAGE_REUSED);
    item->header |= USAGE_REUSED;
}

uint64_t usage_level(const struct item *item, const struct store_env *env)
{
    const uint64_t value = usage_counts_accesses(env->config)
                               ? counter_of(item, env)
                               : (uint64_t)usage_idle_ms(item, env) >> USAGE_TICK_SHIFT;
    return value << 1 | ((item->header & USAGE_REUSED) != 0);
}

void usage_take_level(struct partition *partition, uint8_t db, uint32_t short_hash, uint64_t level)
{
    const struct store_env *env = partition->env;
    struct item *item = find_item(partition, db, short_hash);
    if (!item) return;
    const bool is_known = item->header & USAGE_REUSED;
    const uint64_t value = level >> 1;
    if (usage_counts_accesses(env->config)) {
        const unsigned counter = value < COUNTER_MAX ? (unsigned)value : COUNTER_MAX;
        if (!is_known || counter > counter_of(item, env)) put_counter(item, env, counter);
    } else {
        const int64_t idle_ms = (int64_t)(value < UINT32_MAX ? value : UINT32_MAX) << USAGE_TICK_SHIFT;
        if (!is_known || idle_ms < usage_idle_ms(item, env)) usage_set_idle_ms(item, env, idle_ms);
    }
    if (level & 1) item->header |= USAGE_REUSED;
}

/* Until the first eviction it is the time since this was first asked. */
int64_t usage_lifetime_ms(const struct store_env *env)
{
    if (!env->decay) return 0;
    const int64_t used_ms = atomic_load_explicit(&env->decay->victim_used_ms, memory_order_relaxed);
    if (!used_ms) atomic_store(&env->decay->victim_used_ms, env->uptime_ms);
    return used_ms && env->uptime_ms > used_ms ? env->uptime_ms - used_ms : 0;
}

void usage_set_period(struct store_env *env)
{
    const uint64_t ticks = (uint64_t)usage_lifetime_ms(env) / PERIODS_PER_LIFETIME >> USAGE_TICK_SHIFT;
    const int shift = 63 - __builtin_clzll(ticks | 1);
    env->period_shift = (uint8_t)(shift < PERIOD_SHIFT_MAX ? shift : PERIOD_SHIFT_MAX);
}

/* ---- refreshing ---- */

void usage_refresh(struct item *item, const struct store_env *env)
{
    enum scale scale = scale_of(item);
    if (scale == SCALE_COUNTER && usage_counts_accesses(env->config)) {
        if ((decay_clock(env) ^ item->usage) & CLOCK_MASK) put_counter(item, env, counter_of(item, env));
    } else if (scale == SCALE_COUNTER ||
               age_ticks(item, env) >= (scale == SCALE_COARSE ? TICKS_MAX : TICKS_COARSEN)) {
        usage_set_idle_ms(item, env, usage_idle_ms(item, env));
    }
}

static void refresh_item(void *context, slab_handle handle)
{
    struct partition *partition = context;
    usage_refresh(slab_ptr(&partition->slab, handle), partition->env);
}

/* Tables are ordered by hash, so the position of the pass is a function of time. */
static uint64_t hash_due_at(int64_t time_ms)
{
    return (uint64_t)time_ms * (UINT64_MAX / USAGE_REFRESH_MS + 1);
}

bool partition_refresh_usage(struct partition *partition)
{
    const int64_t slice_ms = USAGE_REFRESH_MS / 512;
    int64_t due_ms = partition->env->uptime_ms / slice_ms * slice_ms;
    if (!partition->refreshed_ms || !partition_memory(partition)) partition->refreshed_ms = due_ms;
    if (partition->refreshed_ms < due_ms - USAGE_REFRESH_MS)
        partition->refreshed_ms = due_ms - USAGE_REFRESH_MS;
    if (partition->refreshed_ms >= due_ms) return false;
    uint64_t first = hash_due_at(partition->refreshed_ms);
    partition->refreshed_ms += slice_ms;
    uint64_t last = hash_due_at(partition->refreshed_ms) - 1;
    for (unsigned k = 0; k < partition->databases; k++) {
        const struct table *table = &partition_keyspace_at(partition, k)->table;
        uint64_t cursor = first;
        do {
            cursor = table_scan(table, &partition->slab, &store_item_table, partition, cursor, refresh_item,
                                partition);
        } while (cursor && cursor <= last);
    }
    return partition->refreshed_ms < due_ms;
}
