/* Decides what this node does with each partition, and carries that out. See spread.h. */
#include "cluster/internal.h"

#include "cluster/barrier/barrier.h"
#include "cluster/origins/reuse.h"

#define STEP_GAP_US 10000

/* ---- the members ---- */

static uint64_t nodes_with(const struct member_table *table, enum member_flag flag)
{
    uint64_t nodes = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (table->entries[node].flags & flag) nodes |= node_id_bit(node);
    return nodes;
}

static void find_absent(struct cluster_thread *t, const struct spread_view *view)
{
    const int64_t grace_us = atomic_load(&t->shared->spread.grace_ms) * 1000;
    uint64_t absent = 0;
    for (uint64_t nodes = view->members & ~view->heard; nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        if (node == t->shared->node || !t->heard_us[node] || t->now_us <= t->heard_us[node] + grace_us)
            continue;
        absent |= node_id_bit(node);
        if (t->status->table.factor && !((t->spread.absent | view->witnesses) & node_id_bit(node)))
            cluster_notify(
                t, node, CONFIG_LOG_WARNING,
                "Node %u has been unreachable for longer than cluster-grace-ms, so other nodes take "
                "its partitions from their remaining holders",
                node);
    }
    t->spread.absent = absent;
}

static void look_at_members(struct cluster_thread *t, struct spread_view *view)
{
    const struct member_table *table = &t->status->table;
    const uint64_t self = node_id_bit(t->shared->node);
    *view = (struct spread_view){.members = member_table_nodes(table)};
    view->draining = nodes_with(table, MEMBER_IS_DRAINING) & view->members;
    view->witnesses = nodes_with(table, MEMBER_IS_WITNESS) & view->members;
    view->started = nodes_with(table, MEMBER_IS_SERVING) & view->members & ~self;
    for (const struct replog *log = t->all_logs; log; log = log->next)
        if (log != t->own && log->report && log->origin == t->origins[log->node]) view->logs[log->node] = log;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN && !link->tunnel.id && link->log->origin == t->origins[link->log->node])
            view->linked |= node_id_bit(link->log->node) & ~self;
    view->heard = (publish_heard_nodes(t) | view->linked) & view->members & ~self;
    find_absent(t, view);
    view->eligible = view->members & ~view->witnesses & ~t->spread.absent;
    if (view->eligible & ~view->draining) view->eligible &= ~view->draining;
}

static bool is_partial(const struct cluster_thread *t, const struct spread_view *view)
{
    for (uint64_t nodes = view->heard; nodes; nodes &= nodes - 1) {
        const struct replog *log = view->logs[__builtin_ctzll(nodes)];
        if (log && !bitmap_is_empty(&log->spread.unserved)) return true;
    }
    return t->status->table.factor || view->witnesses || view->draining & ~t->spread.absent ||
           !bitmap_covers(t->spread.serves, bitmap_all());
}

/* ---- one partition ---- */

static uint64_t time_of(const struct cluster_thread *t, unsigned p, uint16_t alias)
{
    for (struct reader reader = reader_of(t->own->report->parts[p].seen); reader_has_more(&reader);) {
        const uint64_t dot = read_dot(&reader);
        if (dot_alias(dot) == alias) return dot_time(dot);
    }
    return 0;
}

/* Of this start's newest write with a reused origin; 0: none. */
static uint64_t reused_time(const struct cluster_thread *t, unsigned p)
{
    const uint64_t time = time_of(t, p, atomic_load(&t->shared->reused_alias));
    return time > reuse_earlier_time(t) ? time : 0;
}

/* What the others have of it. Returns those that are known to have nothing. An old report does not tell
 * that: its sender may have copied the partition since, and compaction has to wait for it then. */
static uint64_t read_reports(const struct cluster_thread *t, const struct spread_view *view, unsigned p,
                             struct holding_facts *facts, struct placement_partition *place)
{
    uint64_t outsiders = 0;
    for (uint64_t nodes = view->members & ~node_id_bit(t->shared->node); nodes; nodes &= nodes - 1) {
        const uint64_t bit = nodes & -nodes;
        const struct replog *log = view->logs[__builtin_ctzll(nodes)];
        enum holding state = log                     ? log->report->parts[p].holding
                             : view->witnesses & bit ? HOLDING_NONE
                                                     : HOLDING_GAINS;
        if (log && state == HOLDING_SERVES && bitmap_has(&log->wholeness.lacking, p)) state = HOLDING_GAINS;
        if (state == HOLDING_NONE && log && replog_is_heard(t, log)) outsiders |= bit;
        if (state != HOLDING_NONE) facts->having |= bit & ~t->spread.absent;
        if (state == HOLDING_SERVES) facts->serving |= bit & view->linked & view->started;
        if (state == HOLDING_SERVES) place->relayed |= bit & view->heard & ~view->linked & view->started;
        if (state == HOLDING_GAINS) place->gaining |= bit & view->heard;
        if (log && state != HOLDING_NONE && bitmap_has(&log->spread.verified, p)) facts->verified |= bit;
    }
    return outsiders;
}

/* H2, by this node's last report. */
static bool lacks_own_writes(const struct cluster_thread *t, unsigned p)
{
    const struct spread_partition *own = &t->spread.partitions[p];
    if (own->state != HOLDING_GAINS) return false;
    if (own->has_new_origin) return shared_has(&t->shared->reuses, p);
    return time_of(t, p, t->own->alias) < own->dropped_time || reused_time(t, p) < own->dropped_reused_time;
}

/* The partition has all that it can get. If a report made since then still lacks the node's own writes, they
 * are lost or out of reach. */
static void await_own_writes(struct cluster_thread *t, struct spread_partition *own)
{
    if (!own->caught_up_round) {
        own->caught_up_round = t->round + 1;
        t->wants_round = true;
    }
    t->spread.wants_origin |= !own->has_new_origin && t->own->report->round >= own->caught_up_round;
}

static void take_new_origin(struct cluster_thread *t)
{
    t->spread.wants_origin = false;
    if (MUTANT(dead_holder_stays)) return;
    if (!reuse_new_origin(t)) return;
    for (struct spread_partition *own = t->spread.partitions; own < t->spread.partitions + PARTITION_COUNT;
         own++) {
        own->dropped_reused_time = 0;
        own->has_new_origin = own->state != HOLDING_DROPS; /* a drop returns to the start's own */
    }
}

static bool is_final(struct cluster_thread *t, struct spread_partition *own, uint64_t shards_version)
{
    if (own->state != HOLDING_SEALED) return false;
    if (!own->final_round && shards_version >= own->sealed_in) {
        own->final_round = t->round + 1;
        t->wants_round = true;
    }
    return own->final_round && t->own->report->round >= own->final_round;
}

/* What was checked or about to be confirmed says nothing once the partition has missed changes. */
static void forget_checks(struct cluster_thread *t, unsigned p)
{
    for (unsigned node = 1; node < ORIGIN_NODES; node++) bitmap_drop(&t->checks[node].covered, p);
    for (struct replog *log = t->all_logs; log; log = log->next) {
        bitmap_drop(&log->spread.verified, p);
        bitmap_drop(&log->spread.confirms, p);
        bitmap_drop(&log->spread.stored, p);
    }
}

static void begin_drop(struct cluster_thread *t, unsigned p)
{
    struct spread_partition *own = &t->spread.partitions[p];
    struct bitmap256 partition = {0};
    const uint64_t time = time_of(t, p, t->own->alias);
    if (time > own->dropped_time) own->dropped_time = time;
    if (reused_time(t, p) > own->dropped_reused_time) own->dropped_reused_time = reused_time(t, p);
    own->has_new_origin = false;
    t->shared->partitions[p].handed_over_time = time;
    shared_add(&t->shared->spread.drops, p);
    bitmap_add(&partition, p);
    cluster_visit(t, partition);
}

static void enter(struct cluster_thread *t, unsigned p, enum holding state)
{
    struct spread *spread = &t->spread;
    struct spread_partition *own = &spread->partitions[p];
    own->state = state;
    wholeness_note_holding(t, p, state);
    if (state != HOLDING_SERVES) own->since_us = t->now_us;
    t->wants_round = true;
    (state == HOLDING_SERVES ? bitmap_add : bitmap_drop)(&spread->serves, p);
    if (state == HOLDING_NONE || state == HOLDING_DROPS) shared_add(&t->shared->spread.released, p);
    if (state == HOLDING_GAINS) {
        forget_checks(t, p);
        shared_drop(&t->shared->spread.released, p);
        bitmap_add(&spread->takes, p);
        shared_drop(&t->shared->spread.ignored, p);
        atomic_store(&t->shared->crdt.caught_up_with, 0);
        spread->gains++;
        for (struct replog *log = t->all_logs; log; log = log->next)
            log->spread.received_at_gain = log->received;
    } else if (state == HOLDING_SEALED) {
        forget_checks(t, p);
        bitmap_drop(&spread->takes, p);
        shared_add(&t->shared->spread.ignored, p);
        own->sealed_in = spread->map->version + !!bitmap_has(&spread->map->served, p);
        own->final_round = own->confirmed = 0;
    } else if (state == HOLDING_DROPS) {
        begin_drop(t, p);
    }
}

/* True: compaction has to wait for other nodes than before. */
static bool step_partition(struct cluster_thread *t, const struct spread_view *view, unsigned p,
                           struct spread_counts *counts)
{
    struct spread *spread = &t->spread;
    struct spread_partition *own = &spread->partitions[p];
    struct placement_partition *place = &spread->draft.partitions[p];
    const uint64_t self = node_id_bit(t->shared->node);
    place->assigned = ranking_holders(&spread->ranking, p, view->eligible, t->status->table.factor);
    place->assigned &= ~spares_find_declined(t, view, p, place->assigned);
    if (t->shared->is_causal) place->assigned |= self;
    struct holding_facts facts = {.is_assigned = place->assigned & self,
                                  .has_started = t->status->state == MEMBERSHIP_SERVING,
                                  .has_data = t->own->report->parts[p].seen.len != 0,
                                  .is_patient = t->now_us < own->since_us + spread->patience_us,
                                  .is_final = is_final(t, own, counts->shards_version),
                                  .assigned = place->assigned & ~self,
                                  .linked = view->linked,
                                  .heard = view->heard};
    const uint64_t outsiders = read_reports(t, view, p, &facts, place);
    own->confirmed &= facts.serving; /* whoever has stopped serving may have lost it since */
    facts.confirmed = own->confirmed;
    facts.lacks_data = wholeness_judge(t, view, p);
    enum holding next = holding_next(own->state, &facts);
    const bool has_caught_up = own->state == HOLDING_GAINS && next == HOLDING_SERVES;
    bool must_not_write = has_caught_up && lacks_own_writes(t, p);
    if (MUTANT(serves_without_own_writes)) must_not_write = false;
    if (must_not_write)
        await_own_writes(t, own);
    else
        own->caught_up_round = 0;
    if (must_not_write || (has_caught_up && facts.is_patient && reuse_is_near(t))) next = HOLDING_GAINS;
    if (next != own->state && !barrier_holds_placement(t)) enter(t, p, next);
    counts->awaited +=
        own->state != HOLDING_SERVES && facts.is_assigned && !bitmap_has(&t->wholeness.overdue, p);

    const uint64_t having = (facts.having & view->heard) | (own->state != HOLDING_NONE ? self : 0);
    place->serving = facts.serving | (own->state == HOLDING_SERVES ? self : 0);
    if (own->state == HOLDING_GAINS) place->gaining |= self;
    counts->assigned += facts.is_assigned;
    counts->held += own->state != HOLDING_NONE;
    counts->moving += place->gaining || having != (place->assigned & (view->heard | self));
    return atomic_exchange(&t->shared->partitions[p].outsiders, outsiders) != outsiders;
}

/* ---- a step ---- */

/* A starting node has not caught up with anything yet. */
static void begin_partial(struct cluster_thread *t)
{
    for (unsigned p = 0; p < PARTITION_COUNT && !t->spread.has_started; p++)
        if (t->spread.partitions[p].state == HOLDING_SERVES) enter(t, p, HOLDING_GAINS);
}

static bool step_partial(struct cluster_thread *t, const struct spread_view *view,
                         struct spread_counts *counts)
{
    bool has_new_outsiders = false;
    counts->shards_version = spread_map_oldest(t);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) has_new_outsiders |= step_partition(t, view, p, counts);
    if (t->shared->is_causal)
        cluster_complain(t, "Causal order needs every node to hold all partitions, and is not kept now. Set "
                            "cluster-replication-factor to all, and drain no node");
    return has_new_outsiders;
}

static bool step_whole(struct cluster_thread *t, const struct spread_view *view, struct spread_counts *counts)
{
    bool has_new_outsiders = false;
    const uint64_t serving = (view->linked & view->started) | node_id_bit(t->shared->node);
    counts->assigned = counts->held = PARTITION_COUNT;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        wholeness_judge(t, view, p); /* the membership waits for all partitions together */
        t->spread.draft.partitions[p] =
            (struct placement_partition){.assigned = view->eligible, .serving = serving};
        has_new_outsiders |= atomic_exchange(&t->shared->partitions[p].outsiders, 0) != 0;
    }
    return has_new_outsiders;
}

static void take_wishes(struct cluster_thread *t)
{
    struct spread_shared *shared = &t->shared->spread;
    const bool drains = departure_hands_over(t);
    for (int factor; (factor = atomic_load(&shared->wanted_factor)) != SPREAD_NO_FACTOR;) {
        cluster_tell(t, (struct membership_event){.kind = ON_FACTOR, .factor = (unsigned)factor});
        atomic_store(&shared->table_factor, t->status->table.factor);
        atomic_compare_exchange_strong(&shared->wanted_factor, &factor, SPREAD_NO_FACTOR);
    }
    if (drains != t->status->drains)
        cluster_tell(t, (struct membership_event){.kind = ON_DRAIN, .drains = drains});
}

void spread_decide(struct cluster_thread *t)
{
    struct spread *spread = &t->spread;
    struct spread_counts counts = {0};
    struct spread_view view;
    spread->is_due = false;
    spread->stepped_us = t->now_us;
    look_at_members(t, &view);
    if (!(view.members & node_id_bit(t->shared->node))) return; /* it is about to write its entry again */
    const bool was_partial = spread->is_partial;
    spread->is_partial = is_partial(t, &view);
    if (spread->is_partial && !was_partial) begin_partial(t);
    spread->has_started = t->status->state == MEMBERSHIP_SERVING;
    ranking_follow(&spread->ranking, &t->status->table);
    memset(&spread->draft, 0, sizeof spread->draft);
    spares_begin_step(t);
    wholeness_begin_step(t, &view);
    if (spread->is_partial ? step_partial(t, &view, &counts) : step_whole(t, &view, &counts)) {
        atomic_fetch_add(&t->shared->members_round, 1);
        cluster_visit(t, bitmap_all());
    }
    wholeness_end_step(t, &view, !counts.awaited);
    spread->draft.members = view.members;
    spread->draft.linked = view.linked | node_id_bit(t->shared->node);
    spread->draft.draining = view.draining;
    spread->draft.witnesses = view.witnesses;
    departure_follow_placement(t, &view);
    spread_map_publish(t, &counts);
}

static void spread_step(struct cluster_thread *t)
{
    struct spread *spread = &t->spread;
    if (t->status->state == MEMBERSHIP_LOADING || t->stop_us) return;
    take_wishes(t);
    if (spread->is_partial) handover_step(t);
    if (spread->is_due && t->now_us >= spread->stepped_us + STEP_GAP_US) spread_decide(t);
    if (spread->wants_origin) take_new_origin(t);
}

/* While all hold everything, only the links change the map without a change of the member table. */
static void spread_tick(struct cluster_thread *t)
{
    struct spread *spread = &t->spread;
    const uint64_t unlinked = spread->map->members & ~spread->map->linked;
    spread->is_due |= spread->is_partial || unlinked & ~spread->absent ||
                      spread->map->linked != (t->status->linked | node_id_bit(t->shared->node));
}

/* A peer that begins to serve a partition, or has got its missing data, may have much more than was
 * checked. */
void spread_take_report(struct cluster_thread *t, struct replog *log)
{
    struct spread_peer *peer = &log->spread;
    struct report_check *check = &t->checks[log->node];
    const struct bitmap256 was_unserved = peer->unserved;
    peer->ignored = peer->unserved = (struct bitmap256){0};
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const enum holding state = log->report->parts[p].holding;
        if (state != HOLDING_SERVES) bitmap_add(&peer->unserved, p);
        if (!holding_takes_changes(state)) bitmap_add(&peer->ignored, p);
    }
    const struct bitmap256 begun =
        bitmap_or(bitmap_without(was_unserved, peer->unserved), wholeness_take_report(t, log));
    peer->verified = bitmap_without(peer->verified, begun);
    check->covered = bitmap_without(check->covered, begun);
    t->spread.is_due |= t->spread.is_partial || !bitmap_is_empty(&peer->unserved);
}

static int64_t due_us(const struct cluster_thread *t)
{
    return cluster_poll_if(t, t->spread.is_due);
}

const struct cluster_protocol spread_protocol = {.messages = {{LINK_TAKEN, .read = handover_take}},
                                                 .start = spread_create,
                                                 .destroy = spread_free,
                                                 .tick = spread_tick,
                                                 .step = spread_step,
                                                 .due_us = due_us};
