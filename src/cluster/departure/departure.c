/* See departure.h. */
#include "cluster/home/internal.h"

#define ROOM_STEPS 64      /* of maxmemory: peers hear of no smaller changes */
#define SAMPLE_US  2000000 /* followers report their logs to each other once a second */

struct departure_state {
    struct departure_facts facts;
    enum drain_mode mode;
    uint64_t ticket, highest_ticket;
    uint64_t room; /* as in LINK_DEPARTURE */
    bool has_drained, is_due;
    bool has_limited_peer;
    enum departure_obstacle logged;
    /* A peer is behind if it lacks the home log's entry `due`. `next` takes its place after SAMPLE_US. */
    struct home_mark due, next;
    int64_t sampled_us;
    uint64_t eligible; /* as in struct spread_view; 0 before the first step of placement */
};

/* What the links say, beyond the facts. */
struct peers {
    uint64_t leaving, limited;
    uint64_t room_bytes[ORIGIN_NODES]; /* of the limited ones */
};

/* ---- facts ---- */

static void read_links(const struct cluster_thread *t, struct departure_facts *facts, struct peers *peers)
{
    const struct placement_map *map = &t->spread.draft;
    const uint64_t ticket = t->departure->ticket;
    uint64_t behind = 0;
    peers->leaving = map->draining & ~facts->self;
    for (const struct cluster_link *link = t->links; link; link = link->next) {
        if (link->state != LINK_OPEN) continue;
        const struct departure_notice *said = &link->peer_departure;
        const unsigned node = link->log->node;
        const uint64_t bit = node_id_bit(node);
        if (bit == facts->self || link->log->origin != t->origins[node]) continue;
        if (said->ticket) peers->leaving |= bit;
        if (ticket && said->echo != ticket) facts->unanswered |= bit;
        if (ticket && (said->ticket != ticket ? said->ticket > ticket : bit < facts->self)) behind |= bit;
        if (!said->room) continue;
        peers->limited |= bit;
        peers->room_bytes[node] = said->room - 1;
    }
    facts->ahead = peers->leaving & ~behind;
    facts->takers = map->linked & ~peers->leaving & ~map->witnesses & ~facts->self;
}

/* The partitions that another node could serve in place of this one. */
static struct bitmap256 find_covered(const struct cluster_thread *t, const struct departure_facts *facts)
{
    struct bitmap256 covered = {0};
    for (const struct replog *log = t->all_logs; log; log = log->next) {
        const unsigned node = log->node;
        if (log == t->own || log->origin != t->origins[node] || !replog_is_heard(t, log)) continue;
        const bool is_current =
            t->status->linked & node_id_bit(node)
                ? !condition_has_failed(t, node) && !(t->conditions.trails[node] & facts->self)
                : atomic_load(&t->shared->nodes[node].is_relayed);
        if (!is_current || facts->ahead & node_id_bit(node) ||
            !(t->status->table.entries[node].flags & MEMBER_IS_SERVING))
            continue;
        const struct bitmap256 worse = bitmap_without(t->wholeness.notice.whole, log->wholeness.whole);
        covered = bitmap_or(covered, bitmap_without(bitmap_all(), bitmap_or(log->spread.unserved, worse)));
    }
    return covered;
}

/* Its holders once this node and those ahead of it have gone. */
static uint64_t find_heirs(const struct cluster_thread *t, const struct departure_facts *facts, unsigned p)
{
    const uint64_t staying = t->departure->eligible & ~facts->ahead & ~facts->self;
    return ranking_holders(&t->spread.ranking, p, staying, t->status->table.factor);
}

/* Earlier drains move partitions that this node does not have. It assumes its own mean size for them. */
static uint64_t find_full(const struct cluster_thread *t, const struct departure_facts *facts,
                          const struct peers *peers)
{
    const unsigned served = bitmap_count(&t->spread.serves);
    uint64_t bytes[PARTITION_COUNT];
    uint64_t gained_bytes[ORIGIN_NODES] = {0};
    uint64_t total_bytes = 0;
    uint64_t full = 0;
    if (!served) return 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        total_bytes += bytes[p] = t->host.partition_bytes(t->host.context, p);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const uint64_t gaining = find_heirs(t, facts, p) & ~t->spread.draft.partitions[p].serving;
        for (uint64_t nodes = gaining & peers->limited; nodes; nodes &= nodes - 1) {
            const unsigned node = (unsigned)__builtin_ctzll(nodes);
            gained_bytes[node] += bitmap_has(&t->spread.serves, p) ? bytes[p] : total_bytes / served;
            if (gained_bytes[node] > peers->room_bytes[node]) full |= node_id_bit(node);
        }
    }
    return full;
}

static void add_partitions(const struct cluster_thread *t, struct departure_facts *facts,
                           const struct peers *peers)
{
    const struct bitmap256 covered = find_covered(t, facts);
    const uint64_t unlinked = t->shared->is_causal ? 0 : t->departure->eligible & ~t->spread.draft.linked;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const enum holding state = t->spread.partitions[p].state;
        if (state == HOLDING_NONE) continue;
        facts->held++;
        facts->sole +=
            !bitmap_has(&covered, p) && (state == HOLDING_SERVES || t->own->report->parts[p].seen.len);
        if (unlinked & ~facts->missing) facts->missing |= find_heirs(t, facts, p) & unlinked;
    }
    /* Once the partitions move, what has arrived would count twice. */
    if (peers->limited && !t->status->drains) facts->full = find_full(t, facts, peers);
}

static void add_home_keys(const struct cluster_thread *t, struct departure_facts *facts,
                          const struct peers *peers)
{
    const struct home_thread *home = t->home;
    const struct home_mark *due = &t->departure->due;
    facts->has_home_keys = !home->lease || t->wholeness.has_patterns;
    if (!home->lease || !home->status->serving_term) return;
    const struct lease_status *status = home->status;
    /* A follower's own log may be far behind, or empty. */
    const bool is_own =
        home_is_leading(status) || (home->ring.newest.term == status->term &&
                                    home_mark_is_before(&status->home_log, &home->ring.newest));
    const struct home_mark *log = is_own ? &home->ring.newest : &status->home_log;
    const bool is_due = due->term == log->term && due->index > log->voters_index;
    const uint64_t others = t->status->nodes & t->status->linked & ~facts->self;
    facts->has_home = log->term == status->serving_term && !status->is_unheard;
    facts->voters = log->voters;
    facts->ahead |= log->voters & t->status->forgotten & ~facts->self; /* until the home has removed them */
    facts->current = lease_find_holders(home->lease, is_due ? due->index : log->voters_index) & others;
    facts->copying = others & ~peers->leaving & ~t->spread.map->unfit & ~(facts->current & facts->voters);
}

static void log_progress(struct cluster_thread *t, struct departure_verdict verdict)
{
    char reason[DEPARTURE_REASON_MAX];
    if (verdict.obstacle == t->departure->logged || verdict.obstacle == OBSTACLE_UNANSWERED || t->stop_us)
        return;
    t->departure->logged = verdict.obstacle;
    if (verdict.obstacle)
        cluster_notify(t, 0, CONFIG_LOG_NOTICE, "This node may not leave yet: %s",
                       departure_explain(verdict, reason));
    else
        cluster_say(t, CONFIG_LOG_NOTICE, "This node is drained. When it stops, it leaves the cluster");
}

static void update(struct cluster_thread *t)
{
    struct departure_state *own = t->departure;
    struct peers peers = {0};
    own->is_due = false;
    if (!own->eligible) return;
    own->facts = (struct departure_facts){.self = node_id_bit(t->shared->node),
                                          .mode = own->mode,
                                          .is_loading = t->host.is_loading(t->host.context)};
    read_links(t, &own->facts, &peers);
    add_partitions(t, &own->facts, &peers);
    add_home_keys(t, &own->facts, &peers);
    own->has_limited_peer = peers.limited != 0;
    notice_write(t->shared->departure.facts, &own->facts, sizeof own->facts);
    if (own->mode == DRAIN_NONE) return;
    const struct departure_verdict verdict = departure_judge(&own->facts, DEPARTURE_LEAVE);
    own->has_drained |= !verdict.obstacle;
    log_progress(t, verdict);
}

/* ---- answers ---- */

struct departure_facts departure_read_facts(const struct cluster *cluster)
{
    struct departure_facts facts;
    const enum drain_mode mode = atomic_load(&cluster->departure.mode);
    notice_read(cluster->departure.facts, &facts, sizeof facts);
    if (mode != facts.mode) facts.unanswered = mode == DRAIN_NONE ? 0 : facts.takers;
    facts.mode = mode;
    facts.is_loading = cluster->thread->host.is_loading(cluster->thread->host.context);
    return facts;
}

unsigned departure_count_held(const struct cluster *cluster)
{
    const unsigned held = atomic_load(&cluster->spread.held);
    const struct departure_facts facts = departure_read_facts(cluster);
    if (held || facts.mode == DRAIN_NONE) return held;
    return departure_judge(&facts, DEPARTURE_LEAVE).obstacle != OBSTACLE_NONE;
}

void departure_follow_placement(struct cluster_thread *t, const struct spread_view *view)
{
    t->departure->eligible = view->eligible | node_id_bit(t->shared->node);
    update(t);
}

bool departure_hands_over(const struct cluster_thread *t)
{
    const struct departure_state *own = t->departure;
    /* Drains that begin together may fit singly, but not both. The echoes bring the other's ticket. */
    const bool has_room = !own->has_limited_peer || (!own->facts.unanswered && !own->facts.full);
    return own->mode == DRAIN_HANDS_OVER && (t->status->drains || has_room);
}

/* A drained node takes partitions again if no other can, and the factor may have changed since a KEEP. */
static bool owes_partitions(const struct cluster_thread *t)
{
    return t->departure->mode == DRAIN_KEEPS ? t->status->table.factor : t->departure->facts.held;
}

bool departure_has_drained(const struct cluster_thread *t)
{
    return t->departure->has_drained && !owes_partitions(t);
}

bool departure_is_undecided(const struct cluster_thread *t)
{
    return t->departure->mode != DRAIN_NONE && !t->departure->has_drained && !owes_partitions(t);
}

/* ---- the protocol ---- */

static void sample_home_log(struct cluster_thread *t)
{
    t->departure->due = t->departure->next;
    t->departure->next = t->home->ring.newest;
    t->departure->sampled_us = t->now_us;
}

/* Without a factor, nodes gain nothing from a drain. */
static uint64_t measure_room(const struct cluster_thread *t)
{
    const int64_t limit_bytes = atomic_load(&t->shared->departure.limit_bytes);
    if (!limit_bytes || !t->status->table.factor) return 0;
    const int64_t bytes = limit_bytes - t->host.used_bytes(t->host.context);
    return 1 + (uint64_t)(bytes > 0 ? bytes - bytes % (limit_bytes / ROOM_STEPS + 1) : 0);
}

static void tick(struct cluster_thread *t)
{
    if (t->now_us >= t->departure->sampled_us + SAMPLE_US) sample_home_log(t);
    t->departure->room = measure_room(t);
    t->departure->is_due = true;
}

static void step(struct cluster_thread *t)
{
    struct departure_state *own = t->departure;
    const enum drain_mode mode = atomic_load(&t->shared->departure.mode);
    if (mode != own->mode) {
        own->mode = mode;
        own->ticket = mode == DRAIN_NONE ? 0 : ++own->highest_ticket;
        own->has_drained = false;
        own->is_due = true;
        own->logged = OBSTACLE_STARTING;
        sample_home_log(t);
        if (own->ticket)
            own->due = own->next; /* the others must have all that was written before the drain */
    }
    if (own->is_due) update(t);
}

static void fill(struct cluster_link *link)
{
    const struct departure_state *own = link->thread->departure;
    const struct departure_notice now = {own->ticket, link->peer_departure.ticket, own->room};
    if (!memcmp(&now, &link->told_departure, sizeof now)) return;
    const size_t begun = link_message_begin(&link->out, LINK_DEPARTURE);
    write_varint(&link->out, now.ticket);
    write_varint(&link->out, now.echo);
    write_varint(&link->out, now.room);
    link_message_end(&link->out, begun);
    link->told_departure = now;
}

static void take(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    struct departure_notice said = {.ticket = read_varint(reader)};
    said.echo = read_varint(reader);
    said.room = read_varint(reader);
    reader_require(reader, said.ticket < INT64_MAX);
    if (reader->failed) return;
    if (said.ticket > link->peer_departure.ticket && t->home->lease)
        lease_report_to(t->home->lease, link->log->node);
    if (said.ticket > t->departure->highest_ticket) t->departure->highest_ticket = said.ticket;
    link->peer_departure = said;
    t->departure->is_due = true;
}

const struct cluster_protocol departure_protocol = {PROTOCOL_STATE(departure),
                                                    .messages = {{LINK_DEPARTURE, .read = take}},
                                                    .tick = tick, .step = step, .fill = fill};
