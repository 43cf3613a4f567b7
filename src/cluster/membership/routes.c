/* Routes and repairs: from which link each origin's changes come, and when to repair from whom instead. */
#include "cluster/membership/internal.h"

/* `route_count`: it has no route. */
static unsigned find_route(const struct membership *m, uint64_t origin)
{
    unsigned index = 0;
    while (index < m->route_count && m->routes[index].origin != origin) index++;
    return index;
}

uint64_t membership_route(const struct membership *m, uint64_t origin)
{
    unsigned index = find_route(m, origin);
    return index < m->route_count ? m->routes[index].link->id : 0;
}

static bool is_relayed(const struct route *route)
{
    return route->link->origin != route->origin;
}

static void follow(struct membership *m, struct route *route, struct link *link)
{
    if (route->link && route->link != link) emit(m, DO_UNFOLLOW, route->link)->origin = route->origin;
    emit(m, DO_FOLLOW, link)->origin = route->origin;
    route->phase = ROUTE_FOLLOWING;
    route->link = link;
    route->routed_ms = m->now_ms;
}

static struct route *add_route(struct membership *m, uint64_t origin)
{
    CHECK(m->route_count < ROUTES_MAX);
    m->routes[m->route_count] = (struct route){.origin = origin};
    return &m->routes[m->route_count++];
}

/* Follows the link's origin over it, or through the preferred relay. */
void routes_add_link(struct membership *m, struct link *link)
{
    const struct member_entry *entries = m->status.table.entries;
    const unsigned node = origin_node(link->origin);
    const bool has_relay = m->relays && m->relays[node] && entries[node].origin == link->origin &&
                           m->now_ms >= link->relay_after_ms;
    struct link *relay = has_relay ? links_find_open(m, entries[m->relays[node]].origin) : NULL;
    const unsigned index = find_route(m, link->origin);
    struct route *route = index < m->route_count ? &m->routes[index] : add_route(m, link->origin);
    if (route->link == (relay ? relay : link)) return;
    route->stalled_ms = 0;
    follow(m, route, relay ? relay : link);
}

void routes_prefer_relays(struct membership *m)
{
    for (struct link *link = m->links; link < m->links + m->link_end; link++)
        if (link->phase == LINK_OPEN) routes_add_link(m, link);
}

static void cancel_repair(struct membership *m, bool is_link_lost)
{
    emit(m, DO_CANCEL_REPAIR, m->repair.link)->is_link_lost = is_link_lost;
    if (is_link_lost)
        m->awaited_source = origin_node(m->repair.link->origin); /* until the caller has decided */
    routes_fail_repair(m);
}

void routes_remove_link(struct membership *m, struct link *link)
{
    if (m->repair.link == link) cancel_repair(m, true);
    for (unsigned i = m->route_count; i-- > 0;)
        if (m->routes[i].link == link) m->routes[i] = m->routes[--m->route_count];
}

static unsigned count_relays(const struct membership *m)
{
    unsigned relays = 0;
    for (unsigned i = 0; i < m->route_count; i++) relays += is_relayed(&m->routes[i]);
    return relays;
}

void routes_lack(struct membership *m, struct link *link, uint64_t origin, uint64_t position)
{
    unsigned index = find_route(m, origin);
    if (origin == m->status.origin) return;
    if (index == m->route_count) {
        if (count_relays(m) >= RELAYS_MAX) {
            link->wants_repair = true;
            return;
        }
        follow(m, add_route(m, origin), link);
    }
    struct route *route = &m->routes[index];
    if (!route->stalled_ms || route->position != position) route->stalled_ms = m->now_ms;
    route->position = position;
    route->needed_ms = m->now_ms;
    if (has_passed(m, route->stalled_ms, STALL_MS)) {
        route->phase = ROUTE_NEEDS_REPAIR;
        link->wants_repair = true;
    } else if (is_relayed(route) && route->link != link && has_passed(m, route->stalled_ms, REROUTE_MS) &&
               has_passed(m, route->routed_ms, REROUTE_MS)) {
        struct link *direct = links_find_open(m, origin);
        if (direct) direct->relay_after_ms = m->now_ms + RELAY_RETRY_MS;
        follow(m, route, direct ? direct : link);
    }
}

void routes_cannot_resume(struct membership *m, struct link *link, uint64_t origin)
{
    unsigned index = find_route(m, origin);
    if (index == m->route_count || m->routes[index].link != link) return;
    m->routes[index].phase = ROUTE_NEEDS_REPAIR;
    link->wants_repair = true;
}

static void drop_idle_relays(struct membership *m)
{
    for (unsigned i = m->route_count; i-- > 0;) {
        struct route *route = &m->routes[i];
        if (m->status.table.entries[origin_node(route->origin)].origin == route->origin)
            route->needed_ms = m->now_ms;
        if (!is_relayed(route) || !has_passed(m, route->needed_ms, RELAY_IDLE_MS)) continue;
        emit(m, DO_UNFOLLOW, route->link)->origin = route->origin;
        m->routes[i] = m->routes[--m->route_count];
    }
}

/* ---- repairs ---- */

/* One repair usually brings what all routes lacked. Those for which it did not will ask again. */
void routes_finish_repair(struct membership *m)
{
    struct link *source = m->repair.link;
    source->sync = SYNC_DONE;
    source->repair_after_ms = m->now_ms + REPAIR_GAP_MS;
    if (m->repair.is_anti_entropy || !m->has_repaired) m->anti_entropy_ms = m->now_ms + ANTI_ENTROPY_MS;
    m->repair.link = NULL;
    m->has_repaired = true;
    for (unsigned i = 0; i < m->link_end; i++) m->links[i].wants_repair = false;
    for (struct route *route = m->routes; route < m->routes + m->route_count; route++) {
        if (route->phase != ROUTE_NEEDS_REPAIR) continue;
        route->stalled_ms = 0;
        follow(m, route, route->link);
    }
}

/* Anti-entropy is due at once, and so tries another source while this one has to wait. */
void routes_fail_repair(struct membership *m)
{
    m->repair.link->sync = SYNC_FAILED;
    m->repair.link->repair_after_ms = m->now_ms + REPAIR_RETRY_MS;
    m->repair.link = NULL;
    m->anti_entropy_ms = m->now_ms;
}

static bool is_any(const struct link *link)
{
    return true;
}

static bool is_wanted(const struct link *link)
{
    return link->wants_repair;
}

static bool has_wanted_keys(const struct link *link)
{
    return link->wants_keys;
}

static bool is_serving(const struct link *link)
{
    return link->peer_state == MEMBERSHIP_SERVING;
}

static bool is_unsynced(const struct link *link)
{
    return link->sync != SYNC_DONE;
}

static bool is_barred(const struct membership *m, const struct link *link)
{
    return m->barred_sources & node_bit(origin_node(link->origin));
}

/* Begins a repair from the next suitable link after `*turn`. False: there is none. */
static bool begin_repair_among(struct membership *m, uint64_t nodes, unsigned *turn,
                               bool (*suits)(const struct link *))
{
    for (unsigned i = 1; i <= m->link_end; i++) {
        unsigned index = (*turn + i) % m->link_end;
        struct link *link = &m->links[index];
        if (link->phase != LINK_OPEN || link->peer_state == MEMBERSHIP_LOADING) continue;
        const bool only_compares = turn != &m->repair_turn && m->has_repaired && !link->wants_repair;
        if (m->now_ms < link->repair_after_ms || !suits(link) ||
            !(nodes & node_bit(origin_node(link->origin))) || (!only_compares && is_barred(m, link)))
            continue;
        *turn = index;
        m->repair =
            (struct repair){link, m->now_ms, is_serving(link), turn == &m->anti_entropy_turn, only_compares};
        struct membership_effect *effect = emit(m, DO_REPAIR, link);
        effect->is_for_wanted_keys = turn == &m->keys_turn;
        effect->is_anti_entropy = only_compares;
        link->wants_keys = false;
        return true;
    }
    return false;
}

/* Anti-entropy has to reach every peer. Any other repair prefers this node's site. */
static bool begin_repair(struct membership *m, unsigned *turn, bool (*suits)(const struct link *))
{
    const bool prefers_near = m->far && turn == &m->repair_turn;
    return (prefers_near && begin_repair_among(m, ~m->far, turn, suits)) ||
           begin_repair_among(m, UINT64_MAX, turn, suits);
}

void routes_advance(struct membership *m)
{
    drop_idle_relays(m);
    if (m->repair.link && has_passed(m, m->repair.progress_ms, REPAIR_STALL_MS)) cancel_repair(m, false);
    if (m->repair.link && !m->repair.only_compares && is_barred(m, m->repair.link)) {
        emit(m, DO_CANCEL_REPAIR, m->repair.link); /* which is no failure */
        m->repair.link = NULL;
    }
    if (m->repair.link) return;
    if (m->awaited_source) {
        begin_repair_among(m, node_bit(m->awaited_source), &m->repair_turn, is_any);
    } else if (m->status.state == MEMBERSHIP_SERVING) {
        /* Anti-entropy comes first, so that a peer that asks again and again cannot crowd out the others. */
        if (m->now_ms < m->anti_entropy_ms || !begin_repair(m, &m->anti_entropy_turn, is_any))
            if (!begin_repair(m, &m->repair_turn, is_wanted)) begin_repair(m, &m->keys_turn, has_wanted_keys);
    } else if (!begin_repair(m, &m->repair_turn, is_serving) && m->status.state == MEMBERSHIP_JOINING) {
        if (!begin_repair(m, &m->repair_turn, is_unsynced) && m->barred_sources)
            begin_repair(m, &m->repair_turn, is_wanted);
    }
}
