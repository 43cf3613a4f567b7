/* See distance.h. */
#include "cluster/internal.h"

#include "base/prng.h"

#define TRIP_STEPS 6 /* each four times the last */
#define OTHER_ZONE TRIP_STEPS
#define OTHER_SITE (2 * TRIP_STEPS)

#define CLAIM_US          50000   /* for a neighbour to say that it has begun a repair */
#define HANDOVER_US       3000000 /* from the end of that, for this node to begin one from the neighbour */
#define REDIAL_US         3000000 /* by then a neighbour has its own link over a line that is back */
#define RELAY_PATIENCE_US 3000000 /* for a relay to begin a repair */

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

/* If all followed a node as soon as they reach it, each would be sent all that it has missed. */
static bool may_be_redialling(const struct cluster_thread *t, unsigned node)
{
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN && link->log->node == node)
            return t->now_us < link->opened_us + REDIAL_US;
    return true;
}

static unsigned choose_relay(const struct cluster_thread *t, unsigned node)
{
    unsigned best = t->shared->node;
    if (t->spread.is_partial || t->status->state != MEMBERSHIP_SERVING || !has_heard_directly(t, node))
        return 0;
    const bool is_early = may_be_redialling(t, node);
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (can_relay(link) && (is_early || link->peer_linked & node_id_bit(node)) &&
            score(link->log->node, node) > score(best, node))
            best = link->log->node;
    return best == t->shared->node ? 0 : best;
}

bool distances_expect_link(const struct cluster_link *link, const struct replog *log)
{
    const struct cluster_thread *t = link->thread;
    const uint64_t both = node_id_bit(link->log->node) | node_id_bit(log->node);
    return (t->distances.far & both) == both && log->was_linked && log->origin == t->origins[log->node] &&
           t->now_us < link->opened_us + REDIAL_US;
}

bool distances_repairs_from_afar(const struct cluster_thread *t)
{
    const struct repair_pass *pass = &t->repair;
    return pass->link && !pass->is_anti_entropy && pass->turn != TURN_IS_TAKEN &&
           t->distances.far & node_id_bit(pass->route->node);
}

static uint64_t find_repairing_neighbours(const struct cluster_thread *t)
{
    uint64_t found = 0;
    if (!t->distances.far || MUTANT(site_repairs_for_each_node)) return 0;
    for (uint64_t nodes = t->status->linked & ~t->distances.far; nodes; nodes &= nodes - 1)
        if (condition_has_flag(t, (unsigned)__builtin_ctzll(nodes), CONDITION_REPAIRS_FROM_AFAR))
            found |= nodes & -nodes;
    return found;
}

static bool shares_repairs(const struct cluster_thread *t)
{
    return !t->spread.is_partial && t->status->state == MEMBERSHIP_SERVING &&
           t->status->linked & ~t->distances.far;
}

enum distance_turn distances_take_turn(const struct cluster_thread *t, bool is_new)
{
    if (!distances_repairs_from_afar(t) || !shares_repairs(t)) return TURN_IS_OWN;
    const uint64_t rivals =
        find_repairing_neighbours(t) & (is_new ? UINT64_MAX : node_id_bit(t->shared->node) - 1);
    if (rivals || (is_new && t->now_us < t->distances.handover_ends_us)) return TURN_IS_TAKEN;
    return t->now_us < t->repair.began_us + CLAIM_US ? TURN_IS_OPEN : TURN_IS_OWN;
}

int64_t distances_wait_until_us(const struct cluster_link *link, int64_t since_us)
{
    const struct cluster_thread *t = link->thread;
    const struct distances *distances = &t->distances;
    const unsigned node = link->log->node;
    if (!(distances->far & node_id_bit(node)) || t->status->state != MEMBERSHIP_SERVING) return since_us;
    if (since_us < link->opened_us) since_us = link->opened_us;
    if (!shares_repairs(t)) return since_us;
    if (since_us < distances->handover_ends_us) since_us = distances->handover_ends_us;
    return since_us + (distances->relays[node] ? RELAY_PATIENCE_US : 0);
}

/* A neighbour that has lost a link which this node has kept will not finish its repair soon. */
static void watch_repairer(struct cluster_thread *t)
{
    struct distances *distances = &t->distances;
    const uint64_t repairing = find_repairing_neighbours(t);
    if (repairing) {
        distances->repairer = (unsigned)__builtin_ctzll(repairing);
        distances->handover_ends_us = t->now_us + HANDOVER_US;
    }
    for (const struct cluster_link *link = t->links; link && !repairing; link = link->next) {
        if (link->state != LINK_OPEN || link->log->node != distances->repairer) continue;
        for (uint64_t lost = distances->far & t->status->linked & ~link->peer_linked; lost; lost &= lost - 1)
            if (!may_be_redialling(t, (unsigned)__builtin_ctzll(lost))) distances->handover_ends_us = 0;
    }
}

static void tick(struct cluster_thread *t)
{
    struct distances *distances = &t->distances;
    *distances =
        (struct distances){.repairer = distances->repairer, .handover_ends_us = distances->handover_ends_us};
    for (uint64_t nodes = t->status->nodes & ~node_id_bit(t->shared->node); nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        distances->of[node] = (uint8_t)measure(t, node);
        if (distances->of[node] >= OTHER_SITE) distances->far |= node_id_bit(node);
    }
    for (uint64_t nodes = MUTANT(far_node_feeds_everybody) ? 0 : distances->far; nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        distances->relays[node] = (uint8_t)choose_relay(t, node);
    }
    watch_repairer(t);
}

const struct cluster_protocol distance_protocol = {.tick = tick};
