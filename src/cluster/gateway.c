/* See gateway.h. */
#include "cluster/internal.h"

#include "base/mutant.h"

#define SLOW_US     8000000  /* behind, after which a gateway gives up */
#define RECALL_US   30000000 /* that the last one serves before it can recall those that have resigned */
#define LARGE_BYTES (1U << 20)

bool gateway_expects_link(const struct cluster_link *link, const struct replog *log)
{
    const struct cluster_thread *t = link->thread;
    const uint64_t far = t->distances.far, unreachable = t->status->unreachable;
    if (!(far & node_id_bit(log->node)) || !log->was_linked || log->origin != t->origins[log->node])
        return false;
    if (far & node_id_bit(link->log->node)) return link->peer_linked & ~unreachable & node_id_bit(log->node);
    /* A neighbour that holds other partitions relays gaps, and each costs a repair over the line. So it is
     * asked only if it has a far link that this node cannot get. */
    return t->spread.is_partial && !(link->peer_linked & far & unreachable);
}

/* A witness often reaches both sides of a split, which says nothing about the line between them. */
uint64_t gateway_find_hinted(const struct cluster_thread *t)
{
    uint64_t hinted = 0;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN &&
            !(t->status->table.entries[link->log->node].flags & MEMBER_IS_WITNESS))
            hinted |= link->peer_linked;
    return hinted & ~node_id_bit(t->shared->node);
}

/* A node that joins repairs from each peer once, and one that waits for data only from those that serve. */
static uint64_t find_declined(const struct cluster_thread *t)
{
    const struct membership_status *status = t->status;
    if (status->state < MEMBERSHIP_SEEKING || t->stop_us) return UINT64_MAX;
    return status->unreachable | status->failed_sources | t->gateways.resigned |
           (status->state == MEMBERSHIP_SERVING ? 0 : status->synced_sources);
}

/* 0: none has begun its exchanges. */
static uint64_t find_far_source(const struct cluster_thread *t)
{
    const struct repair_pass *pass = &t->repair;
    return pass->has_begun && !pass->is_anti_entropy ? t->distances.far & node_id_bit(pass->route->node) : 0;
}

static void update_notice(struct cluster_thread *t)
{
    struct gateway_notice *notice = &t->gateways.notice;
    notice->declined = find_declined(t);
    if (t->repair.link && find_far_source(t)) {
        notice->repaired_round = GATEWAY_REPAIRS;
    } else if (notice->repaired_round == GATEWAY_REPAIRS) {
        notice->repaired_round = t->round + 1;
        t->wants_round = true;
    }
}

/* Could this node get from that peer all that it would get from another site? */
static bool can_feed(const struct cluster_link *link)
{
    const struct cluster_thread *t = link->thread;
    if (link->state != LINK_OPEN || link->tunnel.id) return false;
    const struct replog *log = link->log;
    const struct bitmap256 missing = bitmap_and(t->spread.takes, log->spread.ignored);
    return !((t->distances.far | t->status->failed_sources) & node_id_bit(log->node)) &&
           log->origin == t->origins[log->node] && log->report && bitmap_is_empty(&missing) &&
           t->conditions.of[log->node] <= CONDITION_CATCHING_UP;
}

static bool is_of_same_kind(const struct cluster_thread *t, unsigned node)
{
    const bool serves = t->status->table.entries[node].flags & MEMBER_IS_SERVING;
    return serves == (t->status->state == MEMBERSHIP_SERVING);
}

/* Only the origin itself can tell a new follower which pub/sub messages are new (stream/follow.c). */
static bool has_heard_directly(const struct cluster_thread *t, unsigned node)
{
    for (const struct replog *log = t->all_logs; log; log = log->next)
        if (log->origin == t->origins[node]) return log->messages_from && !log->doubts_messages;
    return false;
}

/* A relayed report does not count for partitions that this node is gaining (repair/catch_up.c). */
static void prefer_relay(struct cluster_thread *t, unsigned relay, uint64_t nodes)
{
    if (t->status->state != MEMBERSHIP_SERVING || !bitmap_covers(t->spread.serves, t->spread.takes)) return;
    for (; nodes && !MUTANT(far_node_feeds_everybody); nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        if (relay > t->gateways.relays[node] && has_heard_directly(t, node))
            t->gateways.relays[node] = (uint8_t)relay;
    }
}

static uint64_t find_offered(const struct cluster_link *link)
{
    const struct cluster_thread *t = link->thread;
    return is_of_same_kind(t, link->log->node) ? t->distances.far & ~link->peer_condition.gateway.declined
                                               : 0;
}

/* Have its frames been waiting here for each neighbour that follows it, although these would take them? */
static bool starves_neighbours(const struct cluster_thread *t, const struct replog *log)
{
    bool has_any = false;
    for (const struct cluster_link *link = t->links; link; link = link->next) {
        for (const struct link_follow *follow = link->follows; follow < link->follows + link->follow_count;
             follow++) {
            if (follow->log != log) continue;
            const size_t next = replog_find(log, follow->position);
            if (link->is_held || next == log->count || t->now_us < replog_at(log, next)->made_us + SLOW_US)
                return false;
            has_any = true;
        }
    }
    return has_any;
}

/* Are frames still missing that the peer has reported long ago? If its reports wait behind the frames, their
 * age shows that. */
static bool is_far_behind(const struct cluster_link *link)
{
    const struct cluster_thread *t = link->thread;
    const struct report_check *check = &t->checks[link->log->node];
    const struct vector_report *newest = link->log->report;
    if (newest && link_reader_frame_len(&link->reader) &&
        t->round_clock_ms > newest->clock_ms + SLOW_US / 1000)
        return true;
    return check->report && t->now_us > check->began_us + SLOW_US &&
           link->log->received < vectors_own_position(check->report);
}

/* A repair or a large frame, which the next gateway would have to begin again. */
static bool is_in_transfer(const struct cluster_thread *t)
{
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN && link_reader_frame_len(&link->reader) > LARGE_BYTES) return true;
    return t->repair.route && !t->repair.is_anti_entropy;
}

static bool is_slow_gateway(const struct cluster_link *link, int64_t trial_us)
{
    const struct cluster_thread *t = link->thread;
    return t->now_us >= t->gateways.since_us[link->log->node] + trial_us &&
           (is_far_behind(link) || starves_neighbours(t, link->log)) && !is_in_transfer(t);
}

static void update_resigned(struct cluster_thread *t)
{
    struct gateways *own = &t->gateways;
    uint64_t offered = 0;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (can_feed(link) && t->status->state == MEMBERSHIP_SERVING)
            offered |= find_offered(link) & link->peer_linked & ~link->peer_condition.gateway.recalled;
    own->resigned &= offered & t->status->linked;
    const uint64_t returned = own->notice.recalled & offered; /* they take over without a resignation */
    own->notice.recalled = 0;
    for (const struct cluster_link *link = t->links; link; link = link->next) {
        if (link->state != LINK_OPEN || !(t->distances.far & node_id_bit(link->log->node))) continue;
        const unsigned node = link->log->node;
        const uint64_t bit = node_id_bit(node);
        if ((own->resigned | returned) & bit ||
            membership_route(t->membership, link->log->origin) != link->id) {
            own->since_us[node] = t->now_us;
        } else if (!(offered & bit)) {
            if (is_slow_gateway(link, RECALL_US)) own->notice.recalled |= bit;
        } else if (is_slow_gateway(link, SLOW_US)) {
            own->resigned |= bit;
            cluster_notify(t, node, CONFIG_LOG_NOTICE,
                           "The writes of node %u pass through this node too slowly, so another one becomes "
                           "the site's gateway for them",
                           node);
        }
    }
}

static void heed_neighbour(struct cluster_thread *t, const struct cluster_link *link)
{
    const struct gateway_notice *notice = &link->peer_condition.gateway;
    const unsigned node = link->log->node;
    const bool is_higher = node > t->shared->node;
    const uint64_t offered = find_offered(link) & (is_higher ? UINT64_MAX : t->gateways.resigned);
    const uint64_t awaited = link->log->counted_round < notice->repaired_round ? t->distances.far : 0;
    const bool must_yield = notice->repaired_round == GATEWAY_REPAIRS && (is_higher || !t->repair.link);
    prefer_relay(t, node, offered);
    t->gateways.barred |= (offered | awaited) & ~(must_yield ? 0 : find_far_source(t));
}

static void update(struct cluster_thread *t)
{
    t->gateways.barred = 0;
    memset(t->gateways.relays, 0, sizeof t->gateways.relays);
    if (t->distances.far || t->gateways.resigned) update_resigned(t);
    update_notice(t);
    if (!t->distances.far || t->status->state < MEMBERSHIP_SEEKING || bitmap_is_empty(&t->spread.takes))
        return;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (can_feed(link)) heed_neighbour(t, link);
    if (MUTANT(site_repairs_for_each_node)) t->gateways.barred = 0;
}

/* The start of a repair must not rest on the last tick, and the neighbours must hear of it at once. */
static void step(struct cluster_thread *t)
{
    if (!t->repair.link || t->repair.is_anti_entropy || t->gateways.notice.repaired_round == GATEWAY_REPAIRS)
        return;
    if (!t->repair.has_begun) distances_update(t);
    if (t->distances.far & node_id_bit(t->repair.route->node)) update(t);
}

const struct cluster_protocol gateway_protocol = {.tick = update, .step = step};
