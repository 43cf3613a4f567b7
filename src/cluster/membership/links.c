/* Links: whom to dial and when, which links are refused, and when one is dead. */
#include "cluster/membership/internal.h"

#include "base/mutant.h"

struct link *links_find(struct membership *m, uint64_t id)
{
    struct link *link = &m->links[id % LINKS_MAX];
    return link->phase != LINK_FREE && link->id == id ? link : NULL;
}

struct link *links_find_open(struct membership *m, uint64_t origin)
{
    for (struct link *link = m->links; link < m->links + m->link_end; link++)
        if (link->phase == LINK_OPEN && link->origin == origin) return link;
    return NULL;
}

static unsigned wanted_node(unsigned target)
{
    return target < FIRST_SEED ? target : 0;
}

static bool is_forgotten(const struct membership *m, unsigned target)
{
    return m->status.table.entries[wanted_node(target)].flags & MEMBER_IS_FORGOTTEN;
}

static bool is_reached(struct membership *m, const struct target *target)
{
    const struct link *link = links_find_open(m, target->origin);
    return target->origin == m->status.origin || (link && !link->is_tunnel);
}

static bool is_of_former_member(const struct membership *m, const struct member_address *address)
{
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const struct member_entry *entry = &m->status.table.entries[node];
        if (entry->flags & MEMBER_IS_FORGOTTEN && entry->address.port == address->port &&
            !strcmp(entry->address.host, address->host))
            return true;
    }
    return false;
}

bool links_have_heard_seeds(struct membership *m)
{
    bool has_all = true;
    for (unsigned i = 0; i < m->options.seed_count; i++) {
        struct target *seed = &m->targets[FIRST_SEED + i];
        if (seed->is_heard) continue;
        const struct link *link = links_find_open(m, seed->origin);
        seed->is_heard = seed->origin == m->status.origin || (link && link->peer_state != MEMBERSHIP_LOADING);
        if (MUTANT(home_founds_unheard)) seed->is_heard = seed->origin != 0;
        has_all &= seed->is_heard || (m->status.forgotten && is_of_former_member(m, &seed->address));
    }
    return has_all;
}

bool links_reach_all(struct membership *m)
{
    for (unsigned i = 0; i < m->options.seed_count; i++)
        if (!is_reached(m, &m->targets[FIRST_SEED + i])) return false;
    return !(member_table_nodes(&m->status.table) & ~m->status.linked & ~node_bit(own_node(m)));
}

bool links_have_old_member(const struct membership *m)
{
    for (unsigned index = 1; index < FIRST_MEET; index++)
        if (m->targets[index].is_old && m->targets[index].is_used && !is_forgotten(m, index)) return true;
    return false;
}

/* ---- opening and closing ---- */

/* NULL: all links are in use. */
static struct link *begin_link(struct membership *m, enum membership_effect_kind kind, unsigned target,
                               unsigned wanted)
{
    unsigned index = 0;
    while (index < LINKS_MAX && m->links[index].phase != LINK_FREE) index++;
    if (index == LINKS_MAX) return NULL;
    if (index == m->link_end) m->link_end++;
    struct link *link = &m->links[index];
    *link = (struct link){.phase = LINK_GREETING,
                          .target = target,
                          .is_ours = target || wanted,
                          .is_tunnel = kind == DO_TUNNEL,
                          .is_hinted = target && wanted && m->hinted & node_bit(wanted),
                          .id = ++m->link_serial * LINKS_MAX + index,
                          .heard_ms = m->now_ms};
    struct membership_effect *effect = emit(m, kind, link);
    effect->address = target ? &m->targets[target].address : NULL;
    effect->hello = (struct membership_hello){m->status.origin, link->id, wanted, m->options.databases};
    return link;
}

void links_tunnel(struct membership *m, unsigned node)
{
    if (m->status.state == MEMBERSHIP_SERVING) begin_link(m, DO_TUNNEL, 0, node);
}

void links_accept(struct membership *m)
{
    unsigned strangers = 0;
    for (const struct link *link = m->links; link < m->links + m->link_end; link++)
        strangers += link->phase == LINK_GREETING && !link->target;
    if (m->status.state != MEMBERSHIP_LOADING && strangers < STRANGERS_MAX) begin_link(m, DO_ADMIT, 0, 0);
}

static void end_dial(struct membership *m, const struct link *link, bool is_old)
{
    struct target *target = &m->targets[link->target];
    if (!link->target) return;
    CHECK(target->is_dialling);
    target->is_dialling = false;
    target->is_old = is_old;
    target->tried_ms = m->now_ms;
    if (link->target >= FIRST_SEED) target->origin = link->origin;
    if (link->target >= FIRST_MEET && link->origin) target->is_used = false;
}

static void update_linked(struct membership *m)
{
    m->status.linked = 0;
    for (const struct link *link = m->links; link < m->links + m->link_end; link++)
        if (link->phase == LINK_OPEN && !link->is_tunnel)
            m->status.linked |= node_bit(origin_node(link->origin));
}

/* When two nodes dial each other at once, one link ends because the other is about to open. */
static bool may_be_replaced(const struct membership *m, const struct link *open)
{
    for (const struct link *link = m->links; link < m->links + m->link_end; link++)
        if (link->phase == LINK_GREETING && (!link->is_ours || link->target == origin_node(open->origin)))
            return true;
    return false;
}

void links_close(struct membership *m, struct link *link, enum membership_cause cause)
{
    CHECK(link->phase != LINK_FREE);
    bool is_trouble = cause == CAUSE_SECRET || cause == CAUSE_VERSION || cause == CAUSE_OLD_RELEASE ||
                      cause == CAUSE_MALFORMED || cause == CAUSE_DATABASES;
    if (is_trouble && !is_forgotten(m, link->target))
        report(m, cause, link->origin ? origin_node(link->origin) : wanted_node(link->target),
               link->target && link->phase == LINK_GREETING ? &m->targets[link->target].address : NULL);
    if ((is_trouble || cause == CAUSE_TLS) && link->target >= FIRST_SEED && link->target < FIRST_MEET)
        m->targets[link->target].reached_ms = m->now_ms; /* a seed that refuses is not unreachable as well */
    if (link->phase == LINK_OPEN && !link->is_tunnel && !may_be_replaced(m, link))
        m->status.unreachable |= node_bit(origin_node(link->origin));
    if (link->phase == LINK_GREETING && link->is_hinted) m->status.unreachable |= node_bit(link->target);
    if (link->phase == LINK_OPEN)
        routes_remove_link(m, link);
    else
        end_dial(m, link, cause == CAUSE_OLD_RELEASE);
    emit(m, DO_CLOSE, link)->cause = cause;
    link->phase = LINK_FREE;
    update_linked(m);
}

/* Both ends must keep the same of two links: the one that the lower origin dialled, and of two such the
 * older, so that a second dial to the same node does not disturb a link that works. */
static bool is_better(const struct membership *m, const struct link *link, const struct link *other)
{
    if (link->is_tunnel || other->is_tunnel) return other->is_tunnel; /* a new tunnel follows a broken one */
    if (link->is_ours == other->is_ours) return link->dial_id < other->dial_id;
    return link->is_ours == (m->status.origin < link->origin);
}

/* CAUSE_COUNT: there is none. Both ends come to the same result, so no refusal has to be sent. */
static enum membership_cause find_objection(const struct membership *m, const struct link *link,
                                            const struct membership_hello *hello)
{
    unsigned node = origin_node(hello->origin), wanted = wanted_node(link->target);
    if (!node) return CAUSE_MALFORMED;
    if (hello->origin == m->status.origin) return CAUSE_SELF;
    /* Whoever has inherited a member's address may belong to another cluster. */
    if ((wanted && wanted != node) || (hello->wanted && hello->wanted != own_node(m)))
        return CAUSE_OTHER_NODE;
    return hello->databases != m->options.databases ? CAUSE_DATABASES : CAUSE_COUNT;
}

void links_greet(struct membership *m, struct link *link, const struct membership_hello *hello)
{
    CHECK(link->phase == LINK_GREETING);
    link->origin = hello->origin;
    link->dial_id = link->is_ours ? link->id : hello->link;
    struct link *other = links_find_open(m, link->origin);
    enum membership_cause objection = find_objection(m, link, hello);
    if (objection == CAUSE_COUNT && other && !is_better(m, link, other)) objection = CAUSE_DUPLICATE_LINK;
    if (objection != CAUSE_COUNT) {
        links_close(m, link, objection);
        return;
    }
    if (other) links_close(m, other, CAUSE_DUPLICATE_LINK);
    end_dial(m, link, false);
    link->phase = LINK_OPEN;
    link->heard_ms = m->now_ms;
    update_linked(m);
    emit(m, DO_OPEN, link)->origin = link->origin;
    routes_add_link(m, link);
}

void links_expire(struct membership *m)
{
    for (struct link *link = m->links; link < m->links + m->link_end; link++) {
        int64_t timeout_ms = link->phase == LINK_OPEN ? SILENCE_MS : GREETING_MS;
        if (link->phase != LINK_FREE && has_passed(m, link->heard_ms, timeout_ms))
            links_close(m, link, CAUSE_TIMEOUT);
    }
}

void links_update_status(struct membership *m)
{
    struct membership_status *status = &m->status;
    for (uint64_t nodes = m->hinted & ~status->linked; nodes; nodes &= nodes - 1)
        if (!m->targets[__builtin_ctzll(nodes)].is_used) status->unreachable |= nodes & -nodes;
    status->unreachable &= m->hinted & ~status->linked;
    status->synced_sources = status->failed_sources = 0;
    for (struct link *link = m->links; link < m->links + m->link_end; link++) {
        if (link->is_hinted) link->is_hinted = m->hinted & node_bit(link->target);
        if (link->phase != LINK_OPEN) continue;
        if (link->sync == SYNC_DONE) status->synced_sources |= node_bit(origin_node(link->origin));
        if (link->sync == SYNC_FAILED) status->failed_sources |= node_bit(origin_node(link->origin));
    }
}

void links_gossip(struct membership *m)
{
    for (struct link *link = m->links; link < m->links + m->link_end; link++) {
        int64_t gap_ms = link->gossiped == m->generation ? HEARTBEAT_MS : GOSSIP_GAP_MS;
        if (link->phase != LINK_OPEN || !has_passed(m, link->gossiped_ms, gap_ms)) continue;
        link->gossiped = m->generation;
        link->gossiped_ms = m->now_ms;
        emit(m, DO_GOSSIP, link);
    }
}

/* ---- dialling ---- */

void links_meet(struct membership *m, const struct member_address *address)
{
    struct target *unused = NULL;
    for (struct target *target = m->targets + FIRST_MEET; target < m->targets + TARGETS_MAX; target++) {
        if (!target->is_used)
            unused = target;
        else if (target->address.port == address->port && !strcmp(target->address.host, address->host))
            return;
    }
    if (unused)
        *unused = (struct target){.address = *address, .reached_ms = m->now_ms, .is_used = true};
    else
        report(m, CAUSE_TOO_MANY_MEETS, 0, address);
}

/* A new entry is a sign of life, so it ends the back-off. */
static void update_member_target(struct membership *m, unsigned node)
{
    const struct member_entry *entry = &m->status.table.entries[node];
    struct target *target = &m->targets[node];
    if (target->version == entry->version && target->origin == entry->origin) return;
    target->address = entry->address;
    target->is_used = entry->address.port && entry->address.host[0];
    target->version = entry->version;
    target->origin = entry->origin;
    target->backoff_ms = BACKOFF_MIN_MS;
}

static void dial_if_due(struct membership *m, unsigned index)
{
    struct target *target = &m->targets[index];
    int64_t pause_ms = is_forgotten(m, index) ? FORGOTTEN_DIAL_MS : target->backoff_ms;
    const uint64_t urgent = m->urgent_links | (m->far & m->hinted & ~m->status.unreachable);
    if (index < FIRST_SEED && urgent & node_bit(index)) pause_ms = target->backoff_ms = BACKOFF_MIN_MS;
    if (is_reached(m, target)) {
        target->reached_ms = m->now_ms;
        target->backoff_ms = BACKOFF_MIN_MS;
        target->is_old = false; /* it has been upgraded, and has dialled first */
        if (index < FIRST_SEED) return;
        pause_ms = SEED_RECHECK_MS;
    }
    if (!has_passed(m, target->tried_ms, pause_ms)) return;
    if (index >= FIRST_MEET && target->tried_ms && has_passed(m, target->reached_ms, MEET_MS)) {
        report(m, CAUSE_MEET_FAILED, 0, &target->address);
        target->is_used = false;
        return;
    }
    if (index >= FIRST_SEED && !target->origin && !m->status.linked &&
        has_passed(m, target->reached_ms, SILENCE_MS))
        report(m, CAUSE_SEED_UNREACHABLE, 0, &target->address);
    target->is_dialling = begin_link(m, DO_DIAL, index, wanted_node(index)) != NULL;
    target->backoff_ms = target->backoff_ms ? 2 * target->backoff_ms : BACKOFF_MIN_MS;
    if (target->backoff_ms > BACKOFF_MAX_MS) target->backoff_ms = BACKOFF_MAX_MS;
}

void links_dial(struct membership *m)
{
    for (unsigned index = 1; index < TARGETS_MAX; index++) {
        const struct target *target = &m->targets[index];
        if (index == own_node(m) || target->is_dialling) continue;
        if (index < FIRST_SEED) update_member_target(m, index);
        if (target->is_used) dial_if_due(m, index);
    }
}
