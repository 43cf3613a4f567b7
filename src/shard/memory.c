/* Memory and time: the common budget, eviction, active expiry, what is freed later. All in bounded slices.
 *
 * Accounting: a partition knows exactly what its slab takes; whoever gives it back has noted the change
 * (take_account). Clients' buffers are added up by cron. A shard keeps the sum of both changes to itself up
 * to MEMORY_UNCOUNTED_MAX either way, where there is a limit no longer than its turn takes, and tells the
 * node's budget at once what eviction has freed.
 *
 * Above the limit whoever wants to run a command makes room first, out of any partition, while it holds
 * none: it frees what waits to be freed (store/pending.c), then evicts. That takes one slice at most.
 * What is left then is the backlog: commands of all shards make room only for what is added to it, while one
 * shard at a time takes a slice off it in each of its turns. So nobody pays for everybody's backlog, and the
 * other shards serve clients. A write is refused only when nothing is left that could go. Partitions that
 * others hold do not count as empty.
 *
 * Slices alone would let fast writers outpace eviction. So the budget has a *level*: the memory in use when
 * eviction last had nothing to do, or the least since. While more is in use, and the backlog exceeds its
 * share of the limit, clients' and peers' writes wait. They wait only after a slice that has freed
 * something, so a node that cannot evict never holds them up.
 *
 * Expiry: each shard keeps house for its share of the partitions. node->expiry_ms has every partition's next
 * deadline, written by its holder; who files an earlier one tells the keeper by its door's next_expiry_ms. */
#include "shard/take_inline.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "base/shares.h"
#include "shard/backpressure.h"
#include "shard/pool.h"
#include "store/hidden.h"
#include "store/home.h"
#include "store/usage.h"

#define EVICT_LOOK    16  /* keys between two looks at the clock */
#define SPARE_PICKS   8   /* partitions that may be busy or empty when keys are sampled */
#define REFRESH_MAX   16  /* calls of partition_refresh_usage in one visit; an idle shard comes every 10 s */
#define FREE_WORK     64  /* allocations that are freed in place of evicting a key */
#define FREE_LOOK     512 /* ... between two looks at the clock */
#define FREE_TURN     16384 /* ... in a turn at most, however little time they seem to take */
#define EXPIRE_STEPS  32    /* of a wheel, between two looks at the clock */
#define DECAY_TICKS   10    /* cron ticks in which every slab gets its slab_decay */
#define COMPACT_WORK  4096  /* objects that are looked at for compaction in a tick */
#define COMPACT_SLICE 128   /* ... in one iteration */

/* ---- accounting ---- */

void memory_account(struct shard *shard, struct partition *partition)
{
    take_count_growth(shard, partition);
}

void memory_count(struct shard *shard)
{
    int64_t change = shard->uncounted_bytes;
    if (!change) return;
    struct budget *budget = &shard->node->budget;
    shard->uncounted_bytes = 0;
    atomic_fetch_add_explicit(&budget->used_bytes, change, memory_order_relaxed);
    int64_t total = node_memory(shard->node);
    int64_t peak = atomic_load_explicit(&budget->peak_bytes, memory_order_relaxed);
    while (total > peak && !atomic_compare_exchange_weak(&budget->peak_bytes, &peak, total)) {
    }
}

void memory_add_buffers(struct shard *shard, int64_t bytes)
{
    memory_change(shard, bytes);
}

void memory_note_arrival(struct shard *shard)
{
    shard->arrivals++;
    if (shard->config.maxmemory_bytes && !MUTANT(merged_not_evicted)) memory_tell_changes(shard);
}

void memory_count_clients(struct shard *shard, uint64_t bytes)
{
    int64_t change = (int64_t)(bytes - shard->client_bytes);
    uint64_t pool_bytes = clients_pool_bytes(shard);
    int64_t pool_change = (int64_t)(pool_bytes - shard->pool_bytes);
    shard->pool_bytes = pool_bytes;
    shard->client_bytes = bytes;
    memory_change(shard, change + pool_change);
}

/* ---- making room ---- */

/* Grows with every change of data on any shard: as long as it stays, what was looked for in vain is not
 * there. */
static uint64_t changes(const struct shard *shard)
{
    uint64_t sum = (uint64_t)shard->config.maxmemory_policy << 56 ^ UINT64_C(1) << 63;
    for (uint16_t i = 0; i < (MUTANT(spent_for_good) ? 0 : shard->actors); i++)
        sum += atomic_load_explicit(&shard->node->doors[i].changes, memory_order_relaxed);
    return sum;
}

/* Evicts the candidate, or without one the best key of this partition. What waits to be freed goes first. */
static bool reclaim_from(const struct shard *shard, struct partition *partition,
                         const struct evict_candidate *candidate)
{
    if (partition->pending || slab_can_collect(&partition->slab)) {
        partition_free_some(partition, FREE_WORK);
        return true;
    }
    if (!partition->may_evict || !hooks_may_evict(shard, partition)) return false;
    return candidate ? partition_evict_candidate(partition, candidate) : partition_evict(partition);
}

enum found { NOTHING, SOMETHING, PERHAPS };

static void set_backlog(struct shard *shard, int64_t bytes)
{
    _Atomic int64_t *backlog = &shard->node->budget.backlog_bytes;
    if (bytes < 0) bytes = 0;
    if (atomic_load_explicit(backlog, memory_order_relaxed) != bytes)
        atomic_store_explicit(backlog, bytes, memory_order_relaxed);
}

/* Gives the partition back; true: something has gone. */
static bool reclaim_and_leave(struct shard *shard, struct partition *partition,
                              const struct evict_candidate *candidate)
{
    /* Others may have made room meanwhile. */
    bool freed = memory_excess(shard) <= 0 || reclaim_from(shard, partition, candidate);
    if (UNLIKELY(shard->env.has_effects)) wait_one_ends(shard, partition);
    take_account(shard, partition);
    if (freed) memory_count(shard); /* while it is held: who takes it next sees what has gone */
    take_leave(shard, partition);
    return freed;
}

static void cut_some(struct shard *shard, struct partition *partition, uint32_t work)
{
    bool more = partition_cut_some(partition, work);
    take_account(shard, partition);
    if (more) return;
    bitmap_drop(&shard->cuts, partition->id);
    uint64_t waiters = take_release(shard, partition);
    if (waiters) node_knock(shard->node, waiters);
}

/* A part of what waits to be freed, in the partition under the cursor or the next that has some. First what
 * was cut, as others may wait for that partition. */
static bool free_some(struct shard *shard, uint32_t work)
{
    int cut = bitmap_next(&shard->cuts, 0);
    if (cut >= 0) {
        cut_some(shard, shard->node->partitions[cut], work);
        return true;
    }
    for (unsigned i = 0, count = keyspace_count(shard->node->partitions); i < count; i++) {
        struct partition *partition = keyspace_at(shard->node->partitions, (shard->free_cursor + i) % count);
        if (!partition_has_pending(partition) || !take_try(shard, partition)) continue;
        partition_free_some(partition, work);
        take_leave(shard, partition);
        shard->free_cursor = partition->index;
        return true;
    }
    return false;
}

/* Has this shard, or another one in its last turn, left something to be freed? */
static bool somebody_frees(const struct shard *shard)
{
    bool any = shard->env.pending;
    for (uint16_t i = 0; i < shard->actors && !any; i++)
        any = atomic_load_explicit(&shard->node->doors[i].frees, memory_order_relaxed);
    return any;
}

/* True: *busy has something to free, which free_some could not reach. */
static bool find_pending(const struct shard *shard, uint16_t *busy)
{
    KEYSPACE_EACH(partition, shard->node->partitions) {
        if (!partition_has_pending(partition)) continue;
        *busy = partition->id;
        return true;
    }
    return false;
}

/* Samples keys and evicts the best candidate of all partitions. False: the free ones have none. */
static bool evict_best(struct shard *shard)
{
    struct evict_pool *pool = &shard->evict_pool;
    struct partition **partitions = shard->node->partitions;
    unsigned wanted = evict_pool_begin(pool, partitions, &shard->env);
    if (!wanted) return false;
    for (unsigned tries = wanted + SPARE_PICKS; wanted && tries; tries--) {
        struct partition *partition = keyspace_at(partitions, evict_pool_pick(pool, &shard->prng));
        if (!take_is_free(partition) || !take_try(shard, partition)) continue;
        wanted -= evict_pool_sample(pool, partition, wanted);
        take_leave(shard, partition);
    }
    for (struct evict_candidate best; evict_pool_pop(pool, &best);) {
        struct partition *partition = keyspace_at(partitions, best.partition);
        if (take_try(shard, partition) && reclaim_and_leave(shard, partition, &best)) return true;
    }
    return false;
}

/* Expired keys that wait for an absent peer go before any key that clients can see. */
static bool evict_hidden(struct shard *shard)
{
    bool has_any = false;
    if (shard->evict_pool.no_hidden_ms == shard->env.uptime_ms) return false;
    for (int i = 0; i < PARTITION_COUNT; i++) {
        struct partition *partition = shard->node->partitions[shard->evict_cursor++ % PARTITION_COUNT];
        if (!partition_seems_to_keep_hidden(partition)) continue;
        has_any = true;
        if (take_try(shard, partition) && reclaim_and_leave(shard, partition, NULL)) return true;
    }
    if (!has_any) shard->evict_pool.no_hidden_ms = shard->env.uptime_ms;
    return false;
}

/* Frees a part of a large value, or evicts the best key; failing that, looks into every partition.
 * PERHAPS: partitions that are held, *busy among them, may have some. It insists on that one alone: an EXEC
 * that waits may hold them all, and every command comes here. */
static enum found reclaim(struct shard *shard, uint16_t *busy)
{
    uint64_t seen = changes(shard);
    enum found found = NOTHING;
    if (shard->spent_at == seen) return NOTHING;
    if (somebody_frees(shard)) { /* before anybody loses a key */
        if (free_some(shard, FREE_WORK)) {
            memory_count(shard);
            return SOMETHING;
        }
        if (find_pending(shard, busy)) return PERHAPS;
    }
    if ((UNLIKELY(shard->env.peers != NULL) && evict_hidden(shard)) || evict_best(shard)) return SOMETHING;
    for (unsigned i = 0, count = keyspace_count(shard->node->partitions); i < count; i++) {
        struct partition *partition = keyspace_at(shard->node->partitions, shard->evict_cursor++ % count);
        if (!take_is_free(partition) || !take_try(shard, partition)) {
            MARK("memory.busy");
            *busy = partition->id;
            if (!MUTANT(busy_is_empty)) found = PERHAPS;
        } else if (reclaim_and_leave(shard, partition, NULL)) {
            return SOMETHING;
        }
    }
    if (found == NOTHING) {
        shard->spent_at = seen;
    } else {
        struct partition *const *partitions = shard->node->partitions;
        KEYSPACE_EACH_IN(partition, partitions, *busy, *busy + 1U)
            if (take_insist(shard, partition) && reclaim_and_leave(shard, partition, NULL)) return SOMETHING;
    }
    return found;
}

/* Of one command or turn, by maxmemory-eviction-tenacity as Redis reads it. */
static int64_t evict_slice_us(int64_t tenacity)
{
    if (tenacity <= 10) return tenacity ? 50 * tenacity : 1; /* EVICT_LOOK keys go in any case */
    if (tenacity == 100) return INT64_MAX;
    int64_t slice_us = 500;
    for (; tenacity > 10; tenacity--) slice_us += slice_us * 15 / 100;
    return slice_us;
}

/* All keys are home keys, the policy finds a victim among them, and only the home may evict it. This node has
 * room again when it applies that removal. The answer changes during an iteration in which the home
 * resigns. */
static bool home_makes_room(const struct shard *shard)
{
    const struct home_keys *keys = shard->ctx.home_keys;
    const int policy = shard->config.maxmemory_policy;
    if (LIKELY(!keys) || !keys->has_all || keys->has_moving || policy == CONFIG_POLICY_NOEVICTION)
        return false;
    const struct home_store *home = home_store_in(shard->node->partitions);
    return !home->partitions[0].may_evict && home_store_has_keys(home, !config_policy_evicts_any_key(policy));
}

static int64_t used_bytes(const struct shard *shard)
{
    return (int64_t)shard->config.maxmemory_bytes + memory_excess(shard);
}

static bool falls_behind(const struct shard *shard)
{
    const int64_t level = atomic_load_explicit(&shard->node->budget.level_bytes, memory_order_relaxed);
    return memory_excess(shard) > (int64_t)share_bytes(SHARE_EVICTION_LAG, shard->config.maxmemory_bytes) &&
           level && used_bytes(shard) > level;
}

static void set_level(struct shard *shard, int64_t bytes)
{
    _Atomic int64_t *level = &shard->node->budget.level_bytes;
    if (atomic_load_explicit(level, memory_order_relaxed) != bytes)
        atomic_store_explicit(level, bytes, memory_order_relaxed);
}

/* Until no more than `spared` is above the limit, for a slice at most. */
static enum memory_room evict(struct shard *shard, int64_t spared, uint16_t *busy)
{
    int64_t start_us = io_monotonic_us(shard->io), now_us = start_us;
    int64_t slice_us = evict_slice_us(shard->config.eviction_tenacity);
    enum found found = SOMETHING;
    for (int i = 1; memory_excess(shard) > spared && now_us - start_us < slice_us; i++) {
        found = reclaim(shard, busy);
        if (found != SOMETHING) break;
        MARK("memory.reclaimed");
        if (i % EVICT_LOOK == 0) now_us = io_monotonic_us(shard->io);
    }
    int64_t left = memory_excess(shard);
    if (!spared || found == NOTHING) set_backlog(shard, found == NOTHING ? 0 : left);
    int64_t took_us = io_monotonic_us(shard->io) - start_us;
    shard->stats.evict_cycles++;
    meter_spike(shard, LATENCY_EVICTION_CYCLE, took_us);
    if (found == SOMETHING || left <= 0) return MEMORY_ROOM;
    if (found == PERHAPS) return MEMORY_BUSY;
    return home_makes_room(shard) ? MEMORY_ROOM : MEMORY_FULL;
}

/* A replica keeps what its master keeps, and a member what the home keeps. CLIENT PAUSE stops eviction too,
 * except where writes from a master or from peers keep arriving. */
static bool may_evict(const struct shard *shard)
{
    if (UNLIKELY(shard->modes & SHARD_MIRRORS)) return !shard->config.replica_ignore_maxmemory;
    if (UNLIKELY(shard->env.expiry_paused)) return false; /* an import into a cluster must stay complete */
    if (UNLIKELY(shard->modes & SHARD_DEFERS_EVICTION) &&
        memory_excess(shard) <= (int64_t)share_bytes(SHARE_START_EXCESS, shard->config.maxmemory_bytes))
        return false;
    return (LIKELY(!shard->pause_until_us) || shard->env.peers) && !home_makes_room(shard);
}

enum memory_room memory_make_room(struct shard *shard, uint16_t *busy)
{
    int64_t backlog = atomic_load_explicit(&shard->node->budget.backlog_bytes, memory_order_relaxed);
    if (LIKELY(memory_excess(shard) <= backlog) || !may_evict(shard)) return MEMORY_ROOM;
    const uint64_t shown = shard->shown; /* the reply of the request does not show the eviction */
    shard->is_making_room = true;
    const enum memory_room room = evict(shard, backlog, busy);
    shard->is_making_room = false;
    shard->shown = shown;
    if (room == MEMORY_ROOM && falls_behind(shard)) backpressure_raise(shard, QUEUE_EVICTION);
    if (pool_waits_for_pages(shard)) backpressure_raise(shard, QUEUE_PAGES);
    return room;
}

/* Takes a slice off the backlog, unless another shard is doing so and keeps up. True: there is more. */
static bool reduce_backlog(struct shard *shard)
{
    struct budget *budget = &shard->node->budget;
    if (LIKELY(memory_excess(shard) <= 0) || !may_evict(shard)) {
        set_backlog(shard, 0);
        set_level(shard, used_bytes(shard));
        return false;
    }
    const bool is_first = !atomic_exchange(&budget->evicts, true);
    if (!is_first && !falls_behind(shard)) return false;
    uint16_t busy;
    const bool more = evict(shard, 0, &busy) == MEMORY_ROOM && memory_excess(shard) > 0;
    if (!more || !falls_behind(shard)) set_level(shard, used_bytes(shard));
    if (is_first) atomic_store(&budget->evicts, false);
    return more;
}

/* For INFO: is memory above its limit at the end of a turn? */
static void note_over_limit(struct shard *shard, bool is_over)
{
    if (LIKELY(is_over == (shard->over_limit_since_us != 0))) return;
    if (!is_over)
        shard->stats.over_limit_us += (uint64_t)(shard->now_monotonic_us - shard->over_limit_since_us);
    shard->over_limit_since_us = is_over ? shard->now_monotonic_us : 0;
}

void memory_turn(struct shard *shard)
{
    shard->evicts_more = false;
    if (LIKELY(!shard->config.maxmemory_bytes)) {
        note_over_limit(shard, false);
        set_level(shard, 0);
        backpressure_set(shard, QUEUE_EVICTION, QUEUE_HAS_ROOM);
        shard->spent_at = 0;        /* changes are not noted at once now */
        memory_tell_changes(shard); /* others may have a new limit already */
        return;
    }
    memory_count(shard);
    /* It stays set while another shard holds what this one was freeing. */
    _Atomic bool *frees = &shard->node->doors[shard->index].frees;
    uint16_t busy;
    const bool is_left = atomic_load_explicit(frees, memory_order_relaxed) && find_pending(shard, &busy);
    atomic_store_explicit(frees, shard->env.pending || is_left, memory_order_relaxed);
    shard->evicts_more = reduce_backlog(shard);
    const bool is_behind = shard->evicts_more && falls_behind(shard);
    backpressure_set(shard, QUEUE_EVICTION, is_behind ? QUEUE_STOPS_ALL : QUEUE_HAS_ROOM);
    note_over_limit(shard, memory_excess(shard) > 0);
}

/* ---- large values without keys ---- */

/* Who has deleted them frees them, wherever they are. */
void memory_free(struct shard *shard, int64_t slice_us)
{
    if (LIKELY(!shard->env.pending)) return;
    int64_t until_us = io_monotonic_us(shard->io) + slice_us;
    shard->env.pending = false;
    atomic_store_explicit(&shard->node->doors[shard->index].frees, true, memory_order_relaxed);
    for (int done = 0; free_some(shard, FREE_LOOK); done += FREE_LOOK) {
        if (done < FREE_TURN && io_monotonic_us(shard->io) < until_us) continue;
        shard->env.pending = true;
        return;
    }
}

/* Pages that are free or nearly so go back, the latter as far as *slice reaches. False: it goes on in the
 * next slice of this tick. */
static bool decay_partition(struct shard *shard, struct partition *partition, uint32_t *slice)
{
    if (!take_try(shard, partition)) return true;
    const bool more = *slice > 0 ? partition_compact_some(partition, slice) : shard->compact_slices > 0;
    if (!more) slab_decay(&partition->slab);
    take_leave(shard, partition);
    return !more;
}

static void refresh_usage(struct shard *shard, struct partition *partition)
{
    bool more = true;
    for (int calls = 0; more && calls < REFRESH_MAX && take_try(shard, partition); calls++) {
        more = partition_refresh_usage(partition);
        take_leave(shard, partition);
    }
}

void memory_decay(struct shard *shard)
{
    unsigned first, end;
    shard_share(shard, &first, &end);
    /* Who should free it was held up, or has left. */
    KEYSPACE_EACH_IN(partition, shard->node->partitions, first, end) {
        if (MUTANT(pending_of_leaver)) break;
        shard->env.pending |= partition_has_pending(partition);
    }
    /* A tick's work that is left because iterations are long is made up for at once. */
    while (shard->decays_left) memory_decay_step(shard);
    shard->decays_left = (end - first) / DECAY_TICKS + 1;
    shard->compact_slices = COMPACT_WORK / COMPACT_SLICE;
    memory_decay_step(shard);
    if (shard->index == 0) usage_decay_by_time(&shard->env);
}

void memory_decay_step(struct shard *shard)
{
    unsigned first, end;
    if (pool_waits_for_pages(shard)) shard->compact_slices = 0; /* until the next tick */
    uint32_t slice = shard->compact_slices ? COMPACT_SLICE : 0;
    if (slice) shard->compact_slices--;
    shard_share(shard, &first, &end);
    if (first == end) shard->decays_left = 0;
    for (; shard->decays_left; shard->decays_left--, shard->decay_cursor++) {
        const unsigned p = first + shard->decay_cursor % (end - first);
        KEYSPACE_EACH_IN(partition, shard->node->partitions, p, p + 1) {
            if (!decay_partition(shard, partition, &slice)) return;
            refresh_usage(shard, partition);
        }
    }
}

/* ---- expiry ---- */

#define EXPIRE_RETRY_MS 1000

static int64_t known_expiry_ms(const struct shard *shard, unsigned partition)
{
    return __atomic_load_n(&shard->node->expiry_ms[partition], __ATOMIC_RELAXED);
}

static void look_not_later(struct shard *shard, uint16_t keeper, int64_t time_ms)
{
    _Atomic int64_t *next_ms = &shard->node->doors[keeper].next_expiry_ms;
    int64_t seen = atomic_load_explicit(next_ms, memory_order_relaxed);
    while (time_ms < seen) {
        if (!atomic_compare_exchange_weak(next_ms, &seen, time_ms)) continue;
        if (keeper != shard->index && !MUTANT(keeper_sleeps_on))
            node_wake(shard->node, UINT64_C(1) << keeper); /* it may sleep longer */
        return;
    }
}

void memory_tell_deadlines(struct shard *shard)
{
    if (LIKELY(shard->env.next_expiry_ms == INT64_MAX) || MUTANT(keeper_untold)) return;
    shard->env.next_expiry_ms = INT64_MAX;
    /* With the fence of memory_expire: it sees what is filed, or this shard sees that it does not know. */
    atomic_thread_fence(memory_order_seq_cst);
    for (uint16_t p = 0; p < PARTITION_COUNT; p++)
        look_not_later(shard, node_keeper(p, shard->shard_count), known_expiry_ms(shard, p));
}

/* A home that cannot commit keeps its expired keys, as removing them would grow its log without bound. */
static bool defers_expiry(const struct partition *partition)
{
    return partition->has_one_writer && atomic_load(&home_store_of(partition)->stuck_index);
}

/* Until `until_us` at least once; returns the partition's next deadline. False: it is held. */
static bool expire(struct shard *shard, unsigned p, int64_t until_us, bool *out_of_time)
{
    struct partition *const *partitions = shard->node->partitions;
    if (!take_try(shard, partitions[p])) return false;
    KEYSPACE_EACH_IN(partition, partitions, p, p + 1) {
        /* Some at least in every turn, however long it has been: a busy shard expires, too. */
        for (bool more = !partition->is_replica && !defers_expiry(partition); more; more &= !*out_of_time) {
            if (!MUTANT(expiry_starves) || until_us < shard->now_monotonic_us)
                more = partition_expire(keyspace_open(partitions, partition), EXPIRE_STEPS);
            *out_of_time = io_monotonic_us(shard->io) >= until_us;
        }
    }
    if (UNLIKELY(shard->env.has_effects)) wait_one_ends(shard, partitions[p]);
    int64_t next_ms = INT64_MAX;
    KEYSPACE_EACH_IN(partition, partitions, p, p + 1) {
        const int64_t due_ms = defers_expiry(partition) ? shard->env.now_ms + EXPIRE_RETRY_MS
                                                        : partition_next_expiry_ms(partition);
        if (!partition->is_replica && due_ms < next_ms) next_ms = due_ms;
    }
    __atomic_store_n(&shard->node->expiry_ms[p], next_ms, __ATOMIC_RELAXED);
    take_leave(shard, partitions[p]);
    return true;
}

void memory_expire(struct shard *shard, int64_t slice_us)
{
    _Atomic int64_t *next_ms = &shard->node->doors[shard->index].next_expiry_ms;
    if (!MUTANT(expiry_never_done)) shard->more_to_expire = false;
    /* A locked partition is retried by the wall clock, so a step back would delay the retry. */
    const bool has_gone_back = shard->env.now_ms < shard->expire_looked_ms;
    if (shard->active_expire_off || shard->pause_until_us ||
        (shard->env.now_ms < atomic_load_explicit(next_ms, memory_order_relaxed) && !has_gone_back))
        return;
    shard->expire_looked_ms = shard->env.now_ms;
    unsigned first, end;
    bool out_of_time = false, any = false;
    int64_t start_us = io_monotonic_us(shard->io), next = INT64_MAX;
    shard_share(shard, &first, &end);
    unsigned count = end - first, cursor = shard->expire_cursor; /* it moves */
    if (!MUTANT(filed_while_looking))
        atomic_exchange(next_ms, INT64_MAX);   /* what is filed while we look counts */
    atomic_thread_fence(memory_order_seq_cst); /* with that of memory_tell_deadlines */
    for (unsigned i = 0; i < count; i++) {
        unsigned p = first + ((MUTANT(expire_cursor_moves) ? shard->expire_cursor : cursor) + i) % count;
        int64_t due_ms = known_expiry_ms(shard, p);
        if (!out_of_time && due_ms <= shard->env.now_ms) {
            any = true;
            if (expire(shard, p, start_us + slice_us, &out_of_time))
                due_ms = known_expiry_ms(shard, p);
            else
                due_ms = MUTANT(held_not_expired) ? INT64_MAX : shard->env.now_ms + 1; /* soon */
            if (out_of_time) {
                MARK("memory.expiry_cut");
                shard->expire_cursor = p - first;
            }
        }
        if (due_ms < next) next = due_ms;
    }
    NODE_POINT(shard, NODE_LOOKED);
    if (MUTANT(filed_while_looking)) atomic_store(next_ms, next);
    look_not_later(shard, shard->index, next);
    shard->more_to_expire = out_of_time;
    shard->stats.expire_cycles++;
    shard->stats.expire_cut += out_of_time;
    if (!any) return;
    int64_t took_us = io_monotonic_us(shard->io) - start_us;
    shard->stats.expire_us += (uint64_t)took_us;
    meter_spike(shard, LATENCY_EXPIRE_CYCLE, took_us);
}
