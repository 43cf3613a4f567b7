/* The step function, the node's start, its own member entry, and the masks for compaction. */
#include "cluster/membership/internal.h"

#include <stdlib.h>

/* FORGET also beats the last versions that a node wrote, which may still be on their way. */
#define FORGET_LEAD 1024
/* Of three processes with one ID, one may never be named by the others. It notices that it keeps losing. */
#define LOST_CLAIMS_MAX 5

struct membership *membership_create(const struct membership_options *options)
{
    CHECK(origin_node(options->origin) && options->cluster_id && options->seed_count <= MEMBERSHIP_SEEDS_MAX);
    struct membership *m = calloc(1, sizeof *m);
    if (!m) return NULL;
    m->options = *options;
    m->options.seeds = NULL;
    m->status.origin = options->origin;
    m->status.members = UINT64_MAX;
    m->now_ms = RELAY_IDLE_MS; /* the longest time-out, so that a time of 0 is long ago */
    for (unsigned i = 0; i < options->seed_count; i++)
        m->targets[FIRST_SEED + i] = (struct target){.address = options->seeds[i], .is_used = true};
    return m;
}

void membership_destroy(struct membership *m)
{
    free(m);
}

const struct membership_status *membership_status(const struct membership *m)
{
    return &m->status;
}

/* ---- the start ---- */

static void enter(struct membership *m, enum membership_state state)
{
    if (state == m->status.state) return;
    CHECK(m->status.state != MEMBERSHIP_SERVING && state != MEMBERSHIP_LOADING);
    m->status.state = state;
    m->generation++;
    if (state != MEMBERSHIP_SERVING) return;
    if (!m->status.table.cluster_id) m->status.table.cluster_id = m->options.cluster_id;
    emit(m, DO_SERVE, NULL);
}

static void load(struct membership *m, const struct membership_event *event)
{
    if (m->status.state != MEMBERSHIP_LOADING && m->status.state != MEMBERSHIP_WAITING) return;
    if (event->table.len && member_table_join(&m->status.table, event->table) == MEMBER_TABLE_INVALID)
        report(m, CAUSE_BAD_SAVED_TABLE, 0, NULL);
    m->status.is_latecomer = m->status.table.cluster_id != 0;
    for (unsigned i = 0; i < m->options.seed_count; i++) m->targets[FIRST_SEED + i].reached_ms = m->now_ms;
    m->start_ends_ms = m->now_ms + m->options.start_wait_ms;
    m->restorers = event->restorers & ~node_bit(own_node(m));
    m->archived_members = event->archived_members;
    m->archived_forgotten = event->archived_forgotten;
    enter(m, event->waits_for_data ? MEMBERSHIP_WAITING : MEMBERSHIP_SEEKING);
}

/* Its table has nothing that another cluster should take. */
static void vacate(struct membership *m)
{
    CHECK(!m->status.linked);
    m->status.state = MEMBERSHIP_SEEKING;
    m->status.table.cluster_id = m->status.table.factor_version = m->status.table.factor = 0;
    m->start_ends_ms = m->now_ms + m->options.start_wait_ms;
    m->generation++;
}

static bool lacks_site(const struct membership *m)
{
    return !m->options.site[0] && !m->options.is_witness && member_table_has_sites(&m->status.table);
}

static bool lacks_data(const struct membership *m)
{
    return m->status.refusal || lacks_site(m) || m->lacks_data || m->needed_links & ~m->status.linked;
}

static void advance_start(struct membership *m)
{
    if (m->status.state != MEMBERSHIP_SEEKING && m->status.state != MEMBERSHIP_JOINING) return;
    /* The start wait begins when the last old member stops, so that it has time to come back upgraded. */
    const bool has_old_member = links_have_old_member(m);
    if (has_old_member) m->start_ends_ms = m->now_ms + m->options.start_wait_ms;
    bool is_late = m->now_ms >= m->start_ends_ms;
    m->restorers &= ~m->status.linked;
    bool is_ready = !has_old_member && !lacks_data(m) && !m->repair.link && !m->restorers &&
                    (is_late || links_reach_all(m));
    for (const struct link *link = m->links; link < m->links + m->link_end; link++)
        if (link->phase == LINK_OPEN)
            is_ready &= link->sync == SYNC_DONE || (link->sync == SYNC_FAILED && is_late);
    enter(m, is_ready ? MEMBERSHIP_SERVING : m->status.linked ? MEMBERSHIP_JOINING : MEMBERSHIP_SEEKING);
}

/* ---- the member table ---- */

static void hear_gossip(struct membership *m, struct link *link, const struct membership_event *event)
{
    const uint64_t cluster_id = m->status.table.cluster_id;
    bool has_state = event->state > MEMBERSHIP_LOADING && event->state <= MEMBERSHIP_SERVING;
    enum member_join result =
        has_state ? member_table_join(&m->status.table, event->table) : MEMBER_TABLE_INVALID;
    if (result == MEMBER_TABLE_INVALID) {
        links_close(m, link, CAUSE_MALFORMED);
        return;
    }
    m->generation += result == MEMBER_TABLE_CHANGED;
    m->status.is_latecomer |=
        link->peer_state == MEMBERSHIP_LOADING && m->status.table.cluster_id != cluster_id;
    link->peer_state = event->state;
    /* Once the node serves, another process's entry is a rival's. */
    if (m->status.state != MEMBERSHIP_SERVING && !m->status.refusal)
        m->status.refusal = role_check(&m->status.table.entries[own_node(m)], m->options.omissions);
}

/* Version 1 is left to the factors that nodes without a table start with, so that any change beats them. */
static void change_factor(struct membership *m, uint8_t factor)
{
    struct member_table *table = &m->status.table;
    CHECK(factor < ORIGIN_NODES);
    if (!table->factor_version) table->factor_version = 1;
    table->factor_version += table->factor_version < INT64_MAX;
    table->factor = factor;
    m->generation++;
}

/* A configured factor counts here only if the cluster is new. So a restart does not undo a CONFIG SET, and
 * a new node takes the cluster's factor. An edit comes as ON_FACTOR (cluster/settings/rule.h). */
static void propose_factor(struct membership *m, bool is_own_table)
{
    struct member_table *table = &m->status.table;
    const struct member_entry *known = &table->entries[own_node(m)];
    bool counts = !table->cluster_id;
    if (known->version && known->origin != m->status.origin && !m->status.is_returning) {
        counts |= is_own_table && known->factor != m->options.factor; /* an edit, which need not wait */
        m->status.is_returning = true;
        m->status.is_factor_edited =
            known->factor != m->options.factor &&
            !config_may_be_rewritten(m->options.factor_author, known->version < MEMBER_VERSION_NOTES);
        m->generation++;
    }
    if (!counts || !m->options.factor || table->factor_version) return;
    table->factor_version = 1;
    table->factor = m->options.factor;
    m->generation++;
}

/* Two processes with one ID overwrite each other's entry for as long as both live, so that is paced. */
static void claim_entry(struct membership *m)
{
    struct member_entry *known = &m->status.table.entries[own_node(m)];
    struct member_entry own = {.version = known->version,
                               .origin = m->status.origin,
                               .replaces = known->replaces,
                               .address = m->announced,
                               .factor = m->options.factor,
                               .endpoint = m->options.endpoint,
                               .topology = (uint8_t)m->options.topology,
                               .protocol = (uint8_t)m->options.protocol,
                               .release = m->options.release,
                               .is_reusing = m->reused != 0,
                               .reused = m->reused ? m->reused : known->reused};
    memcpy(own.zone, m->options.zone, sizeof own.zone);
    memcpy(own.site, m->options.site, sizeof own.site);
    if (m->status.drains) own.flags |= MEMBER_IS_DRAINING;
    if (m->options.is_witness) own.flags |= MEMBER_IS_WITNESS;
    if (!own.address.host[0]) memcpy(own.address.host, m->observed_host, sizeof own.address.host);
    if (m->status.state == MEMBERSHIP_SERVING) own.flags |= MEMBER_IS_SERVING;
    if (!member_entry_compare(&own, known)) return;
    bool has_rival = false;
    if (known->version && known->origin != own.origin) {
        if (m->now_ms < m->claim_after_ms) return;
        m->lost_claims = has_passed(m, m->claim_after_ms, SILENCE_MS) ? 0 : m->lost_claims + 1;
        m->claim_after_ms = m->now_ms + HEARTBEAT_MS;
        has_rival = known->replaces == own.origin || m->lost_claims >= LOST_CLAIMS_MAX;
        own.replaces = known->origin;
    }
    if (has_rival && !(known->flags & MEMBER_IS_FORGOTTEN)) report(m, CAUSE_DUPLICATE_ID, own_node(m), NULL);
    /* Peers compact without a forgotten node, so tell them of its return before it repairs from them. */
    for (unsigned i = 0; i < m->link_end && known->flags & MEMBER_IS_FORGOTTEN; i++)
        m->links[i].gossiped_ms = 0;
    own.version += own.version < INT64_MAX;
    if (own.flags & MEMBER_IS_SERVING && own.version < MEMBER_VERSION_NOTES)
        own.version = MEMBER_VERSION_NOTES;
    *known = own;
    m->generation++;
}

/* Peers of the previous release would relay this node's writes to still older nodes, which cannot merge them.
 * It waits until it serves, so that a node which was upgraded too early cuts off no running member. */
static void require_oldest_protocol(struct membership *m)
{
    if (m->status.state != MEMBERSHIP_SERVING || m->status.table.rules >= PROTOCOL_OLDEST) return;
    m->status.table.rules = PROTOCOL_OLDEST;
    m->generation++;
}

/* A node that has not heard from all its seeds may not know of an older member, and one that is alone may
 * yet be introduced to some. */
static void start_new_rules(struct membership *m)
{
    struct membership_status *status = &m->status;
    const unsigned common = member_table_protocol(&status->table), rules = member_table_rules(&status->table);
    const unsigned known = common < m->options.newest_rule ? common : m->options.newest_rule;
    const bool knows_all = status->state == MEMBERSHIP_SERVING && status->has_all_seeds &&
                           status->nodes & ~node_bit(own_node(m));
    status->usable_rules = knows_all && known > rules ? known : rules;
    if (status->usable_rules == rules || m->defers_rules) return;
    status->table.rules = (uint16_t)status->usable_rules;
    m->generation++;
}

static void reuse(struct membership *m, uint64_t origin)
{
    CHECK(origin_node(origin) == own_node(m));
    m->reused = origin;
    m->generation++;
}

/* A placeholder for a node without an entry. Any entry that the node writes itself supersedes it. */
static struct member_entry make_stub(const struct membership *m, unsigned node, uint8_t flags)
{
    return (struct member_entry){
        .version = 1, .origin = origin_id(0, node), .flags = flags, .factor = m->options.factor};
}

/* After a restore, a node without an entry may still connect at any time. Only CLUSTER FORGET, before or
 * after the restore, ends the wait. The table records that, or peers that copy the data would wait too. */
static void presume_members(struct membership *m)
{
    struct membership_status *status = &m->status;
    status->presumed = 0;
    for (uint64_t left = m->writers | m->archived_members; left; left &= left - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(left);
        if (!node || node == own_node(m) || status->table.entries[node].version ||
            status->linked & node_bit(node))
            continue;
        if (m->archived_forgotten & node_bit(node)) {
            status->table.entries[node] = make_stub(m, node, MEMBER_IS_FORGOTTEN);
            m->generation++;
        } else {
            status->presumed |= node_bit(node);
        }
    }
}

static void forget(struct membership *m, unsigned node)
{
    if (node >= ORIGIN_NODES || (node == own_node(m) && !m->has_left)) return;
    struct member_entry *entry = &m->status.table.entries[node];
    if (m->status.presumed & node_bit(node)) *entry = make_stub(m, node, 0);
    if (!entry->version || entry->flags & MEMBER_IS_FORGOTTEN) return;
    entry->flags |= MEMBER_IS_FORGOTTEN;
    if (entry->version < MEMBER_VERSION_NOTES)
        entry->version = MEMBER_VERSION_NOTES; /* it may have got there */
    if (entry->version < INT64_MAX - FORGET_LEAD) entry->version += FORGET_LEAD;
    m->generation++;
}

/* ---- compaction and health ---- */

/* A cluster of one: all other members have been forgotten, or it has never had any, nor another seed. */
static bool is_alone(const struct membership *m, uint64_t nodes)
{
    if (m->status.state != MEMBERSHIP_SERVING || m->status.linked || nodes & ~node_bit(own_node(m)))
        return false;
    for (unsigned node = 1; node < ORIGIN_NODES && !m->status.presumed; node++)
        if (m->status.table.entries[node].flags & MEMBER_IS_FORGOTTEN) return true;
    for (unsigned i = 0; i < m->options.seed_count; i++)
        if (m->targets[FIRST_SEED + i].origin != m->status.origin) return false;
    return true;
}

static void report_each(struct membership *m, enum membership_cause cause, uint64_t nodes)
{
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (nodes & node_bit(node)) report(m, cause, node, NULL);
}

/* Before the first repair any node ID may be a member that this node has not heard of, so nothing is stable.
 * The bound on memory holds even then: those IDs are silent like any other. */
static void update_status(struct membership *m)
{
    struct membership_status *status = &m->status;
    uint64_t nodes = member_table_nodes(&status->table), self = node_bit(own_node(m));
    bool alone = is_alone(m, nodes);
    status->nodes = nodes;
    status->forgotten = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (status->table.entries[node].flags & MEMBER_IS_FORGOTTEN) status->forgotten |= node_bit(node);
    status->has_all_seeds = links_have_heard_seeds(m);
    status->has_other_seed = false;
    for (unsigned i = 0; i < m->options.seed_count; i++)
        status->has_other_seed |= m->targets[FIRST_SEED + i].origin != status->origin;
    const uint64_t known = nodes | status->linked | self;
    const bool is_serving = status->state == MEMBERSHIP_SERVING;
    uint64_t members = m->has_repaired || alone ? known | status->presumed : UINT64_MAX;
    /* Replaying the WAL can fill the side tables before any member has had a chance to link. */
    const bool leaves_out = m->is_over_backlog && m->now_ms >= m->start_ends_ms;
    const uint64_t silent = leaves_out ? members & ~(status->linked | m->heard | self) : 0;
    if (members != status->members || silent != status->silent) emit(m, DO_SET_MEMBERS, NULL);
    if (silent & ~status->silent) m->report_after_ms = 0;
    status->members = members;
    status->silent = silent;

    if (!is_serving)
        status->health = MEMBERSHIP_STARTING;
    else if (!status->linked && !alone)
        status->health = MEMBERSHIP_CUT_OFF;
    else
        status->health = m->now_ms < m->behind_until_ms ? MEMBERSHIP_FAR_BEHIND : MEMBERSHIP_HEALTHY;

    if (m->now_ms < m->report_after_ms) return;
    m->report_after_ms = m->now_ms + HEARTBEAT_MS;
    /* An origin can be heard of a moment before its node's entry. */
    report_each(m, CAUSE_PRESUMED_MEMBER, status->presumed & m->was_presumed);
    m->was_presumed = is_serving ? status->presumed : 0;
    nodes |= status->presumed;
    if (silent && !(silent & nodes)) report(m, CAUSE_SILENT_MEMBER, 0, NULL);
    report_each(m, CAUSE_SILENT_MEMBER, silent & nodes);
    if (status->state == MEMBERSHIP_WAITING && !m->repair.link && m->now_ms >= m->start_ends_ms)
        report(m, CAUSE_WAITS_FOR_DATA, 0, NULL);
    if (status->state != MEMBERSHIP_SERVING && links_have_old_member(m))
        report(m, CAUSE_WAITS_FOR_UPGRADE, 0, NULL);
    if (status->state != MEMBERSHIP_SERVING && lacks_site(m)) report(m, CAUSE_NEEDS_SITE, 0, NULL);
    if (status->state != MEMBERSHIP_SERVING && m->restorers && m->now_ms >= m->start_ends_ms)
        report(m, CAUSE_WAITS_FOR_RESTORER, (unsigned)__builtin_ctzll(m->restorers), NULL);
}

/* ---- the step ---- */

static void handle_open_link(struct membership *m, struct link *link, const struct membership_event *event)
{
    bool is_repairing = m->repair.link == link;
    switch (event->kind) {
    case ON_HEARD: link->heard_ms = m->now_ms; break;
    case ON_GOSSIP:
        link->heard_ms = m->now_ms;
        hear_gossip(m, link, event);
        break;
    case ON_LACKS:
        if (event->lag_ms > FAR_BEHIND_MS) m->behind_until_ms = m->now_ms + LAG_VALID_MS;
        routes_lack(m, link, event->origin, event->position);
        break;
    case ON_CANNOT_RESUME: routes_cannot_resume(m, link, event->origin); break;
    case ON_WANTS_KEYS: link->wants_keys = true; break;
    case ON_REPAIR_PROGRESS:
        if (is_repairing) m->repair.progress_ms = m->now_ms;
        break;
    case ON_REPAIR_DONE:
        if (is_repairing && m->repair.is_from_serving && m->status.state != MEMBERSHIP_SERVING)
            enter(m, links_have_old_member(m) || lacks_data(m) ? MEMBERSHIP_JOINING : MEMBERSHIP_SERVING);
        if (is_repairing) routes_finish_repair(m);
        break;
    case ON_REPAIR_FAILED:
        if (is_repairing) routes_fail_repair(m);
        break;
    default: links_close(m, link, CAUSE_MALFORMED); /* a second greeting */
    }
}

static void handle_link(struct membership *m, const struct membership_event *event)
{
    struct link *link = links_find(m, event->link);
    if (!link) return;
    if (event->kind == ON_CLOSED) {
        /* A dial that was given up as spare has still shown who is at that address. */
        if (link->phase == LINK_GREETING && event->cause == CAUSE_DUPLICATE_LINK)
            link->origin = event->origin;
        links_close(m, link, event->cause);
    } else if (link->phase == LINK_OPEN) {
        handle_open_link(m, link, event);
    } else if (event->kind == ON_HELLO) {
        links_greet(m, link, &event->hello);
        bool shows_host =
            link->phase == LINK_OPEN && event->address && member_host_is_valid(event->address->host);
        if (shows_host && !m->observed_host[0])
            memcpy(m->observed_host, event->address->host, sizeof m->observed_host);
    }
}

static void handle(struct membership *m, const struct membership_event *event)
{
    switch (event->kind) {
    case ON_TICK: break;
    case ON_ANNOUNCE:
        if (member_host_is_valid(event->address->host))
            m->announced = *event->address;
        else
            report(m, CAUSE_BAD_HOST, 0, NULL);
        break;
    case ON_MEET:
        if (member_host_is_valid(event->address->host) && event->address->host[0] && event->address->port)
            links_meet(m, event->address);
        else
            report(m, CAUSE_BAD_HOST, 0, NULL);
        break;
    case ON_LOADED: load(m, event); break;
    case ON_VACATED: vacate(m); break;
    case ON_FORGET: forget(m, event->node); break;
    case ON_FACTOR: change_factor(m, (uint8_t)event->factor); break;
    case ON_DRAIN: m->status.drains = event->drains; break;
    case ON_REUSE: reuse(m, event->origin); break;
    case ON_LEAVE:
        m->has_left = true;
        forget(m, own_node(m));
        break;
    case ON_ACCEPTED: links_accept(m); break;
    case ON_TUNNEL: links_tunnel(m, event->node); break;
    case ON_SIDE_BYTES: /* It waits for all again at half the size, so that the masks do not flap. */
        m->is_over_backlog = event->bytes > event->limit_bytes / (m->is_over_backlog ? 2 : 1);
        m->heard = event->heard;
        break;
    default: handle_link(m, event);
    }
}

static void check_invariants(struct membership *m)
{
    const struct membership_status *status = &m->status;
    uint64_t linked = 0;
    for (const struct link *link = m->links; link < m->links + m->link_end; link++) {
        CHECK(link->phase == LINK_FREE || status->state != MEMBERSHIP_LOADING);
        CHECK(link->phase != LINK_GREETING || !link->target || m->targets[link->target].is_dialling);
        if (link->phase != LINK_OPEN) continue;
        CHECK(link->origin != status->origin && links_find_open(m, link->origin) == link);
        CHECK(membership_route(m, link->origin));
        if (!link->is_tunnel) linked |= node_bit(origin_node(link->origin));
    }
    for (const struct route *route = m->routes; route < m->routes + m->route_count; route++) {
        CHECK(route->link->phase == LINK_OPEN && route->origin != status->origin);
        CHECK(membership_route(m, route->origin) == route->link->id);
    }
    CHECK(linked == status->linked);
    CHECK(status->state != MEMBERSHIP_SEEKING || !linked);
    CHECK(status->state != MEMBERSHIP_JOINING || linked);
    CHECK(status->state != MEMBERSHIP_SERVING || status->table.cluster_id);
    CHECK(!m->repair.link || m->repair.link->phase == LINK_OPEN);
    CHECK(!(status->silent & ~status->members) && !(status->silent & node_bit(own_node(m))));
    CHECK(!(status->silent & linked) && (!status->silent || m->is_over_backlog));
}

struct membership_effects membership_step(struct membership *m, const struct membership_event *event)
{
    int64_t elapsed_ms = event->now_ms - m->caller_ms;
    if (elapsed_ms > 0) m->now_ms += elapsed_ms < STEP_MAX_MS ? elapsed_ms : STEP_MAX_MS;
    m->caller_ms = event->now_ms;
    m->effect_count = 0;
    m->lacks_data = event->lacks_data;
    m->needed_links = event->needed_links;
    m->urgent_links = event->urgent_links;
    m->writers = event->writers;
    m->defers_rules = event->defers_rules;
    m->far = event->far;
    m->hinted = event->hinted;
    m->barred_sources = event->barred_sources;
    m->relays = event->relays;
    m->awaited_source = event->awaited_source;
    handle(m, event);
    if (m->status.state != MEMBERSHIP_LOADING) {
        links_expire(m);
        propose_factor(m, event->kind == ON_LOADED);
        advance_start(m);
        require_oldest_protocol(m);
        routes_prefer_relays(m);
        routes_advance(m);
        if (!m->has_left && !m->status.refusal) claim_entry(m);
        links_dial(m);
        links_gossip(m);
        links_update_status(m);
        presume_members(m);
        update_status(m);
        start_new_rules(m);
        if (m->saved != m->generation) emit(m, DO_SAVE, NULL);
        m->saved = m->generation;
    }
    check_invariants(m);
    return (struct membership_effects){m->effects, m->effect_count};
}
