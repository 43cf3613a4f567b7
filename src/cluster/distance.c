/* See distance.h. */
#include "cluster/internal.h"

#include "base/prng.h"

#define TRIP_STEPS 6 /* each four times the last */
#define OTHER_ZONE TRIP_STEPS
#define OTHER_SITE (2 * TRIP_STEPS)

uint64_t distances_find_nearest(const struct distances *distances, uint64_t nodes)
{
    unsigned least = UINT8_MAX;
    uint64_t nearest = 0;
    for (; nodes; nodes &= nodes - 1) {
        const unsigned distance = distances->of[__builtin_ctzll(nodes)];
        if (distance > least) continue;
        if (distance < least) nearest = 0;
        least = distance;
        nearest |= nodes & -nodes;
    }
    return nearest;
}

static unsigned measure(const struct cluster_thread *t, unsigned node)
{
    const struct member_entry *own = &t->status->table.entries[t->shared->node];
    const struct member_entry *other = &t->status->table.entries[node];
    const bool has_sites = own->site[0] && other->site[0];
    unsigned step = 0;
    for (int64_t trip_us = atomic_load(&t->shared->nodes[node].trip_us);
         trip_us >= LONG_TRIP_US && step < TRIP_STEPS - 1; trip_us /= 4)
        step++;
    if (has_sites && strcmp(own->site, other->site) != 0) return OTHER_SITE + step;
    if (!strcmp(own->zone, other->zone)) return 0;
    return (step && !has_sites ? OTHER_SITE : OTHER_ZONE) + step;
}

static uint64_t score(unsigned relay, unsigned origin)
{
    uint64_t state = (uint64_t)relay << 32 | origin;
    return prng_mix(&state);
}

static bool can_relay(const struct cluster_link *link)
{
    const struct cluster_thread *t = link->thread;
    if (link->state != LINK_OPEN || link->tunnel.id) return false;
    const unsigned node = link->log->node;
    return !(t->distances.far & node_id_bit(node)) && link->log->origin == t->origins[node] &&
           t->status->table.entries[node].flags & MEMBER_IS_SERVING &&
           t->conditions.of[node] <= CONDITION_CATCHING_UP &&
           !condition_has_flag(t, node, CONDITION_IS_STOPPING);
}

/* Only the origin itself can tell a new follower which pub/sub messages are new (stream/follow.c). */
static bool has_heard_directly(const struct cluster_thread *t, unsigned node)
{
    for (const struct replog *log = t->all_logs; log; log = log->next)
        if (log->origin == t->origins[node]) return log->messages_from && !log->doubts_messages;
    return false;
}

static unsigned choose_relay(const struct cluster_thread *t, unsigned node)
{
    unsigned best = t->shared->node;
    if (t->spread.is_partial || t->status->state != MEMBERSHIP_SERVING || !has_heard_directly(t, node))
        return 0;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (can_relay(link) && link->peer_linked & node_id_bit(node) &&
            score(link->log->node, node) > score(best, node))
            best = link->log->node;
    return best == t->shared->node ? 0 : best;
}

static void tick(struct cluster_thread *t)
{
    struct distances *distances = &t->distances;
    *distances = (struct distances){0};
    for (uint64_t nodes = t->status->nodes & ~node_id_bit(t->shared->node); nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        distances->of[node] = (uint8_t)measure(t, node);
        if (distances->of[node] >= OTHER_SITE) distances->far |= node_id_bit(node);
    }
    for (uint64_t nodes = distances->far; nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        distances->relays[node] = (uint8_t)choose_relay(t, node);
    }
}

const struct cluster_protocol distance_protocol = {.tick = tick};
