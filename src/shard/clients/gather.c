/* See gather.h. */
#include "shard/clients/gather.h"

#include "base/mark.h"
#include "shard/internal.h"
#include "types/limits.h"

#define WHOLE 1000

uint16_t gather_used_shards(const struct shard *shard)
{
    const uint16_t gathered = atomic_load_explicit(&shard->node->gathered_shards, memory_order_relaxed);
    const uint16_t count = reshard_serving(shard);
    return gathered && gathered < count ? gathered : count;
}

static bool is_wanted(const struct shard *shard)
{
    return shard->node->host.measures_load && shard->config.gather_clients;
}

void gather_start(struct shard *shard)
{
    if (shard->index == 0 && is_wanted(shard)) atomic_store(&shard->node->gathered_shards, 1);
}

/* ---- deciding ---- */

static uint32_t share_of(int64_t part_us, int64_t whole_us)
{
    if (part_us <= 0) return 0;
    return part_us < whole_us ? (uint32_t)(part_us * WHOLE / whole_us) : WHOLE;
}

/* CPU time includes the kernel's work for the sockets, and busy time includes commands that sleep. */
static void report_load(struct shard *shard)
{
    struct gather *own = &shard->gather;
    struct io_usage usage;
    io_usage(shard->io, &usage);
    const int64_t passed_us = shard->now_monotonic_us - own->measured_us;
    const int64_t cpu_us = usage.thread_user_us + usage.thread_system_us;
    const int64_t waited_us = usage.thread_waited_us - own->waited_us;
    const uint32_t ran = share_of(cpu_us - own->cpu_us, passed_us);
    const uint32_t busy = share_of((int64_t)shard->stats.busy_us - own->busy_us - waited_us, passed_us);
    atomic_store_explicit(&shard->node->doors[shard->index].load,
                          share_of(waited_us, passed_us) << 16 | (ran > busy ? ran : busy),
                          memory_order_relaxed);
    own->measured_us = shard->now_monotonic_us;
    own->cpu_us = cpu_us;
    own->waited_us = usage.thread_waited_us;
    own->busy_us = (int64_t)shard->stats.busy_us;
}

static uint32_t clients_of(const struct shard *shard, unsigned index)
{
    return atomic_load_explicit(&shard->node->doors[index].clients, memory_order_relaxed);
}

static uint16_t decide(struct shard *shard)
{
    struct gather_load loads[SHARDS_MAX];
    const uint16_t used = gather_used_shards(shard);
    for (uint16_t i = 0; i < used; i++) {
        const uint32_t load = atomic_load_explicit(&shard->node->doors[i].load, memory_order_relaxed);
        loads[i] = (struct gather_load){(uint16_t)load, (uint16_t)(load >> 16), clients_of(shard, i)};
    }
    return (uint16_t)gather_policy_decide(&shard->gather.policy, loads, used, shard->shard_count,
                                          shard->now_monotonic_us);
}

/* ---- moving ---- */

static uint32_t mean_clients(const struct shard *shard, uint16_t used)
{
    return (uint32_t)((atomic_load(&shard->node->client_count) + used - 1) / used);
}

/* Connections come and go, so only a change of the number of shards is followed exactly. */
static void plan_moves(struct shard *shard)
{
    struct gather *own = &shard->gather;
    const uint16_t gathered = atomic_load_explicit(&shard->node->gathered_shards, memory_order_relaxed);
    const bool has_changed = gathered != own->seen;
    own->seen = gathered;
    if (!gathered && !has_changed) return;
    const uint16_t used = gather_used_shards(shard);
    const uint32_t clients = clients_of(shard, shard->index);
    const uint32_t share = shard->index < used ? mean_clients(shard, used) : 0;
    const uint32_t slack = has_changed || !share ? 0 : share / 4 + 1;
    own->has_begun = false;
    own->surplus = clients > share + slack ? clients - share : 0;
}

void gather_cron(struct shard *shard)
{
    struct node *node = shard->node;
    if (shard->shard_count == 1 || atomic_load(&node->resharding)) return;
    if (is_wanted(shard)) report_load(shard);
    if (shard->index == 0 && node->host.measures_load)
        atomic_store_explicit(&node->gathered_shards, is_wanted(shard) ? decide(shard) : 0,
                              memory_order_relaxed);
    plan_moves(shard);
}

/* The next used shard that has less than its share; or this one. */
static uint16_t next_target(struct shard *shard)
{
    const uint16_t used = gather_used_shards(shard);
    const uint32_t mean = mean_clients(shard, used);
    for (uint16_t tries = 0; tries < used; tries++) {
        const uint16_t target = (uint16_t)(shard->gather.cursor++ % used);
        if (target != shard->index && clients_of(shard, target) < mean) return target;
    }
    return shard->index;
}

void gather_step(struct shard *shard)
{
    struct gather *own = &shard->gather;
    uint32_t on_the_way = 0;
    const bool may_move = !atomic_load(&shard->node->resharding) && !atomic_load(&shard->node->stop);
    for (struct session *s = shard->sessions; s && own->surplus && may_move; s = s->all_next) {
        if (s->flags & (SESSION_CLOSING | SESSION_FOLLOWER | SESSION_PROXY | SESSION_PINNED)) continue;
        own->surplus--;
        if (!(s->flags & SESSION_MOVING)) {
            const uint16_t target = next_target(shard);
            if (target == shard->index) break;
            MARK("gather.moves");
            clients_move(shard, s, target);
        } else if (own->has_begun) {
            own->surplus++; /* an earlier step has counted it */
        }
        if (s->detaching && ++on_the_way == LIMIT(moving_clients)) {
            own->has_begun = true;
            return;
        }
    }
    own->surplus = 0;
}
