/* See ranking.h. */
#include "cluster/placement/rules/ranking.h"

#include "base/check.h"
#include "base/prng.h"

/* The high byte is the partition's place in the node's permutation. The low byte breaks most ties. */
static void score(struct ranking *ranking, unsigned node)
{
    uint16_t *scores = ranking->scores[node];
    uint64_t state = (uint64_t)node << 32;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const uint64_t random = prng_mix(&state);
        const unsigned other = (unsigned)(random >> 8) % (p + 1);
        scores[p] = scores[other];
        scores[other] = (uint16_t)(p << 8 | (random & 0xff));
    }
    ranking->scored |= UINT64_C(1) << node;
}

static uint64_t find_site(const struct member_table *table, unsigned node)
{
    const char *site = table->entries[node].site;
    uint64_t nodes = 0;
    for (unsigned other = 1; other < ORIGIN_NODES && site[0]; other++)
        if (!strcmp(table->entries[other].site, site)) nodes |= UINT64_C(1) << other;
    return nodes;
}

void ranking_follow(struct ranking *ranking, const struct member_table *table)
{
    ranking->has_sites = member_table_has_sites(table);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        if (!table->entries[node].version) continue;
        if (!(ranking->scored >> node & 1)) score(ranking, node);
        unsigned first = 1;
        while (!table->entries[first].version ||
               strcmp(table->entries[first].zone, table->entries[node].zone) != 0)
            first++;
        ranking->zones[node] = (uint8_t)first;
        ranking->sites[node] = ranking->has_sites ? find_site(table, node) : 0;
    }
}

unsigned ranking_best(const struct ranking *ranking, unsigned partition, uint64_t nodes)
{
    unsigned best = 0;
    CHECK(!(nodes & ~ranking->scored));
    for (; nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        if (!best || ranking->scores[node][partition] > ranking->scores[best][partition]) best = node;
    }
    return best;
}

struct bitmap256 ranking_find_first(unsigned node, uint64_t nodes)
{
    struct ranking ranking = {0};
    struct bitmap256 partitions = {0};
    for (uint64_t rest = nodes; rest; rest &= rest - 1) score(&ranking, (unsigned)__builtin_ctzll(rest));
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (ranking_best(&ranking, p, nodes) == node) bitmap_add(&partitions, p);
    return partitions;
}

uint64_t ranking_neighbours(const struct ranking *ranking, unsigned node, uint64_t nodes)
{
    uint64_t neighbours = 0;
    for (; nodes; nodes &= nodes - 1)
        if (ranking->zones[__builtin_ctzll(nodes)] == ranking->zones[node]) neighbours |= nodes & -nodes;
    return neighbours;
}

uint64_t ranking_site_of(const struct ranking *ranking, unsigned node, uint64_t nodes)
{
    return ranking->has_sites ? ranking->sites[node] & nodes : ranking_neighbours(ranking, node, nodes);
}

static uint64_t choose_holders(const struct ranking *ranking, unsigned partition, uint64_t nodes,
                               unsigned factor)
{
    uint64_t holders = 0;
    uint64_t candidates = 0; /* in the zones that have no holder of this round yet */
    if (factor >= (unsigned)__builtin_popcountll(nodes)) return nodes;
    for (; factor; factor--) {
        if (!candidates) candidates = nodes & ~holders;
        const unsigned best = ranking_best(ranking, partition, candidates);
        holders |= UINT64_C(1) << best;
        candidates &= ~ranking_neighbours(ranking, best, candidates);
    }
    return holders;
}

uint64_t ranking_holders(const struct ranking *ranking, unsigned partition, uint64_t nodes, unsigned factor)
{
    uint64_t holders = 0;
    if (!factor) return nodes;
    if (!ranking->has_sites) return choose_holders(ranking, partition, nodes, factor);
    while (nodes) {
        const uint64_t site = ranking->sites[__builtin_ctzll(nodes)] & nodes;
        holders |= choose_holders(ranking, partition, site, factor);
        nodes &= ~site & (nodes - 1);
    }
    return holders;
}
