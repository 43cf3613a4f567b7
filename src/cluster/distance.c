/* See distance.h. */
#include "cluster/internal.h"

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

void distances_update(struct cluster_thread *t)
{
    struct distances *distances = &t->distances;
    *distances = (struct distances){0};
    for (uint64_t nodes = t->status->nodes & ~node_id_bit(t->shared->node); nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        distances->of[node] = (uint8_t)measure(t, node);
        if (distances->of[node] >= OTHER_SITE) distances->far |= node_id_bit(node);
    }
}

const struct cluster_protocol distance_protocol = {.tick = distances_update};
