/* Random faults for lease_net.h, and a model of the member tables. After the faults a home must emerge.
 *
 * Each run picks some kinds of faults. They come more often during elections, handovers and changes of
 * voters. The run keeps to the assumptions in lease.h: a log comes with its member table, forgotten
 * nodes that could go on as a majority are stopped, and all peers can recognize an old disk. */
#include <inttypes.h>
#include <stdio.h>

#include "lease_net.h"

#define CHAOS_MS 40000
#define HEAL_MS  20000

struct chaos_counts {
    uint64_t lossless, homes, voter_changes, starts, whole_starts, short_starts, old_disks, copies,
        detachments, majorities;
};

struct chaos {
    struct net *net;
    bool is_traced;
    bool is_careful;         /* no fault takes the state of a majority */
    uint64_t members;        /* all nodes that have started and are not forgotten */
    unsigned always_percent; /* of the starts, which sync before they acknowledge */
    struct chaos_counts *sum;
    struct disk saved[NODES + 1];
    int64_t ails_until_us[NODES + 1];
    /* Each node's member table. 0: unknown; odd: a member; even: forgotten. The higher version wins. */
    unsigned versions[NODES + 1][NODES + 1], newest[NODES + 1];
    uint64_t met[NODES + 1];        /* the nodes whose tables it has merged since its start */
    uint64_t greeted[NODES + 1];    /* ... on their present link */
    int64_t restarts_us[NODES + 1]; /* of a node that is down */
    int64_t heals_us[NODES + 1][NODES + 1];
    char shown[NODES + 1][200];
};

static inline unsigned chaos_below(struct chaos *chaos, uint64_t bound)
{
    return (unsigned)prng_below(&chaos->net->prng, bound);
}

/* From milliseconds to several leases. */
static inline int64_t chaos_duration_us(struct chaos *chaos)
{
    static const unsigned limits_ms[] = {30, 300, 1200, 2500, 2500, 5000, 10000};
    return chaos_below(chaos, limits_ms[chaos_below(chaos, ARRAY_LEN(limits_ms))] * MS);
}

static inline void chaos_trace(const struct chaos *chaos, unsigned id, const char *text)
{
    if (chaos->is_traced) printf("%9.3f s  node %u  %s\n", (double)chaos->net->now_us / 1e6, id, text);
}

static inline void chaos_trace_state(struct chaos *chaos, unsigned id)
{
    static const char *const roles[] = {"follower", "candidate", "home", "resigning"};
    const struct node *node = &chaos->net->nodes[id];
    const struct home_mark *log = net_mark(chaos->net, node->log);
    char text[sizeof *chaos->shown] = "down";
    if (node->lease) {
        const struct node_state *state = &node->lease->state;
        snprintf(text, sizeof text,
                 "%s flags %03" PRIx64 " group %" PRIx64 " term %" PRIx64 " promised %" PRIx64
                 " vote %" PRIx64 " members %02" PRIx64 " forgotten %02" PRIx64 " log %" PRIx64 "/%" PRIx64
                 " voters %02" PRIx64 " followed %" PRIx64 " disk %d",
                 roles[state->role], state->flags, state->group, state->term, state->promised, state->vote,
                 node->facts.members, node->facts.forgotten, log->group, log->term, log->voters,
                 node->lease->followed, node->lease->disk_use);
    }
    if (strcmp(text, chaos->shown[id]) == 0) return;
    snprintf(chaos->shown[id], sizeof chaos->shown[id], "%s", text);
    chaos_trace(chaos, id, text);
}

/* ---- member tables ---- */

static inline void chaos_show_table(struct chaos *chaos, unsigned id)
{
    struct lease_facts *facts = &chaos->net->nodes[id].facts;
    facts->members = BIT(id);
    facts->forgotten = 0;
    EACH_NODE(other) {
        const unsigned version = chaos->versions[id][other];
        if (version) *(version % 2 ? &facts->members : &facts->forgotten) |= BIT(other);
    }
    facts->has_all_seeds |= !(chaos->members & ~chaos->met[id]);
}

/* A link begins with the tables. Later changes take a while. */
static inline void chaos_gossip(struct chaos *chaos, unsigned id)
{
    EACH_NODE(from) {
        const struct wire *wire = &chaos->net->wires[from][id];
        if (!wire->is_open) chaos->greeted[id] &= ~BIT(from);
        if (!wire->is_open || wire->is_held || (chaos->greeted[id] & BIT(from) && chaos_below(chaos, 8)))
            continue;
        EACH_NODE(other) {
            if (chaos->versions[from][other] > chaos->versions[id][other])
                chaos->versions[id][other] = chaos->versions[from][other];
        }
        chaos->greeted[id] |= BIT(from);
        chaos->met[id] |= BIT(from);
        chaos_show_table(chaos, id);
    }
}

static inline void chaos_start(struct chaos *chaos, unsigned id, unsigned log)
{
    struct net *net = chaos->net;
    struct node *node = &net->nodes[id];
    if (node->lease) net_kill(net, id);
    if (!(chaos->members & BIT(id))) chaos->newest[id]++;
    chaos->members |= BIT(id);
    net->forgotten &= ~BIT(id);
    if (!log && !chaos->saved[id].log && chaos_below(chaos, 2))
        memset(chaos->versions[id], 0, sizeof chaos->versions[id]);
    chaos->met[id] = BIT(id);
    node->facts.has_all_seeds = false;
    /* A node that returns must not go on while another still takes it for forgotten. */
    EACH_NODE(other) {
        if (other == id || chaos->versions[other][id]) chaos->versions[other][id] = chaos->newest[id];
        chaos->greeted[other] &= other == id ? 0 : ~BIT(id);
        chaos_show_table(chaos, other);
    }
    node->rate = MS + (chaos_below(chaos, 2) ? 50 * chaos_below(chaos, 2) : chaos_below(chaos, 51));
    node->syncs_always = chaos_below(chaos, 100) < chaos->always_percent;
    net_start(net, id, log);
    chaos->sum->starts++;
    chaos->sum->whole_starts += node->lease->standing == STANDING_WHOLE;
    chaos->sum->short_starts += node->lease->standing == STANDING_TRUSTED;
}

static inline bool chaos_may_lose(const struct chaos *chaos, unsigned id)
{
    if (!chaos->is_careful) return true;
    uint64_t lost = BIT(id) | chaos->net->forgotten;
    EACH_NODE(other) lost |= chaos->net->nodes[other].intact_group ? 0 : BIT(other);
    EACH_NODE(other) {
        if (is_majority(lost, net_mark(chaos->net, chaos->net->nodes[other].log)->voters)) return false;
    }
    return true;
}

static inline unsigned chaos_prefix(struct chaos *chaos, unsigned log)
{
    return net_prefix(chaos->net, log, chaos_below(chaos, net_mark(chaos->net, log)->index + 1));
}

/* A crash keeps what was synced, and may keep more. */
static inline unsigned chaos_log_after_crash(struct chaos *chaos, const struct node *node)
{
    const unsigned log = chaos_below(chaos, 2) ? node->log : chaos_prefix(chaos, node->log);
    return chaos_below(chaos, 2) && (log == node->log || net_includes(chaos->net, log, node->disk.log))
               ? log
               : node->disk.log;
}

static inline void chaos_restart(struct chaos *chaos, unsigned id)
{
    struct node *node = &chaos->net->nodes[id];
    if (node->lease) net_kill(chaos->net, id);
    if (!chaos_below(chaos, 4)) net_lose_record(node);
    const unsigned logs[] = {node->log, 0, chaos->saved[id].log, chaos_prefix(chaos, node->log)};
    const bool keeps_floor = net_includes(chaos->net, node->disk.log, node->disk.floor);
    if (node->disk.is_whole && (keeps_floor || chaos_may_lose(chaos, id)))
        chaos_start(chaos, id, chaos_log_after_crash(chaos, node));
    else
        chaos_start(chaos, id, logs[chaos_may_lose(chaos, id) ? chaos_below(chaos, ARRAY_LEN(logs)) : 0]);
}

/* ---- faults: each gets a node that runs ---- */

static inline void chaos_kill(struct chaos *chaos, unsigned id)
{
    (chaos_below(chaos, 3) ? net_kill : net_stop)(chaos->net, id);
    chaos->restarts_us[id] = chaos->net->now_us + chaos_duration_us(chaos);
}

static inline void chaos_cut_power(struct chaos *chaos, unsigned id)
{
    if (chaos_below(chaos, 4)) return;
    EACH_NODE(other) {
        if (!chaos->net->nodes[other].lease) continue;
        net_kill(chaos->net, other);
        chaos->restarts_us[other] = chaos->net->now_us + chaos_duration_us(chaos);
    }
}

/* Whether each peer runs, and knows of more than the saved disk does. */
static inline bool chaos_is_recognized(const struct chaos *chaos, unsigned id)
{
    const struct net *net = chaos->net;
    const struct disk *disk = &chaos->saved[id];
    const struct home_mark *log = net_mark(net, disk->log);
    const struct home_mark *floor = net_mark(net, disk->floor);
    const bool is_whole = disk->is_whole && log->group == floor->group && !home_mark_is_before(log, floor);
    if (net->forgotten || log->group != disk->record.group || !(log->voters & ~BIT(id))) return false;
    FOR_EACH_NODE(other, chaos->members & ~BIT(id)) {
        const struct node *peer = &net->nodes[other];
        if (!peer->lease || peer->status->record.group != log->group || peer->status->group != log->group)
            return false;
        const struct lease_progress *known = &peer->status->record.peers[id];
        const struct home_mark acknowledged = {.term = known->term, .index = known->index};
        if (known->followed <= disk->record.followed &&
            !(is_whole && home_mark_is_before(log, &acknowledged)))
            return false;
    }
    return true;
}

/* Restores the copy of its disk, or else makes one. */
static inline void chaos_copy_disk(struct chaos *chaos, unsigned id)
{
    struct node *node = &chaos->net->nodes[id];
    if (!chaos_is_recognized(chaos, id) || !chaos_may_lose(chaos, id)) {
        if (!chaos->saved[id].log || !chaos_below(chaos, 3)) chaos->saved[id] = node->disk;
        return;
    }
    node->disk = chaos->saved[id];
    node->has_old_disk = node->disk.record.is_trusted;
    chaos->sum->old_disks += node->has_old_disk;
    chaos_start(chaos, id, node->disk.log);
}

static inline void chaos_ail(struct chaos *chaos, unsigned id)
{
    struct node *node = &chaos->net->nodes[id];
    node->facts.health = chaos_below(chaos, 2) ? LEASE_STALLED : LEASE_CANNOT_WRITE;
    chaos->ails_until_us[id] = chaos->net->now_us + chaos_duration_us(chaos);
}

static inline void chaos_pause(struct chaos *chaos, unsigned id)
{
    chaos->net->nodes[id].paused_until_us = chaos->net->now_us + chaos_duration_us(chaos);
}

/* Harms the wires between a set with `id` and other nodes, in one direction or both. */
static inline void chaos_part(struct chaos *chaos, unsigned id)
{
    const uint64_t side = BIT(id) | (chaos_below(chaos, 2) ? chaos_below(chaos, BIT(NODES + 1)) : 0);
    const uint64_t others = ~side & (chaos_below(chaos, 3) ? UINT64_MAX : chaos_below(chaos, BIT(NODES + 1)));
    const unsigned harm = chaos_below(chaos, 5), directions = 1 + chaos_below(chaos, 3);
    const int64_t heals_us = chaos->net->now_us + chaos_duration_us(chaos);
    EACH_NODE(from)
        EACH_NODE(to) {
            const bool is_out = side & BIT(from) && others & BIT(to),
                       is_in = side & BIT(to) && others & BIT(from);
            if (!(is_out && directions & 1) && !(is_in && directions & 2)) continue;
            struct wire *wire = &chaos->net->wires[from][to];
            chaos->heals_us[from][to] = heals_us;
            switch (harm) {
            case 0: net_cut(chaos->net, from, to, true); break;
            case 1: wire->is_held = true; break;
            case 2: wire->loss_percent = 100; break;
            case 3: wire->loss_percent = 20 + chaos_below(chaos, 70); break;
            default: wire->delay_us = chaos_duration_us(chaos) / 4;
            }
        }
}

static inline void chaos_add(struct chaos *chaos, unsigned id)
{
    const unsigned added = 1 + chaos_below(chaos, NODES);
    if (!(chaos->members & BIT(added))) chaos_restart(chaos, added);
}

/* A node forgets one that is down, or else itself. */
static inline void chaos_forget(struct chaos *chaos, unsigned id)
{
    unsigned gone = 1 + chaos_below(chaos, NODES);
    if (chaos->net->nodes[gone].lease) gone = id;
    if (!(chaos->members & BIT(gone)) || chaos->members == BIT(gone) || !chaos->versions[id][gone] ||
        !chaos_may_lose(chaos, gone))
        return;
    chaos->members &= ~BIT(gone);
    chaos->versions[id][gone] = ++chaos->newest[gone];
    chaos_show_table(chaos, id);
    chaos->net->forgotten |= BIT(gone);
    net_note_loss(chaos->net);
}

/* A new node without seeds founds a group of its own, and meets the others later. */
static inline void chaos_found_apart(struct chaos *chaos, unsigned id)
{
    const unsigned added = 1 + chaos_below(chaos, NODES);
    if (chaos->newest[added] || chaos->is_careful) return;
    chaos_start(chaos, added, 0);
    chaos->net->nodes[added].facts.has_all_seeds = true;
    net_isolate(chaos->net, added, true);
    EACH_NODE(other)
        chaos->heals_us[added][other] = chaos->heals_us[other][added] = chaos->net->now_us + 3000 * MS;
}

static inline void chaos_hand_over(struct chaos *chaos, unsigned id)
{
    struct lease_facts *facts = &chaos->net->nodes[id].facts;
    switch (chaos_below(chaos, 4)) {
    case 0: facts->is_stopping = !facts->is_stopping; break;
    case 1: facts->is_witness = !facts->is_witness; break;
    default: facts->hands_over = true;
    }
}

static inline void chaos_slow_down(struct chaos *chaos, unsigned id)
{
    chaos->net->writer_delay_us = chaos_below(chaos, 2) ? chaos_duration_us(chaos) / 4 : 0;
    chaos->net->copy_us = chaos_below(chaos, 2) ? chaos_duration_us(chaos) / 2 : 0;
    chaos->net->sync_delay_us = chaos_below(chaos, 2) ? chaos_duration_us(chaos) / 2 : 0;
    chaos->net->store_delay_us = chaos_below(chaos, 2) ? chaos_duration_us(chaos) / 16 : 0;
}

static const struct chaos_fault {
    const char *name;
    void (*inject)(struct chaos *chaos, unsigned id);
    bool only_delays; /* peers keep what they know of an old disk */
} chaos_faults[] = {
    {"kill", chaos_kill, false},
    {"restart", chaos_restart, false},
    {"cut power", chaos_cut_power, false},
    {"copy disk", chaos_copy_disk, false},
    {"add", chaos_add, false},
    {"forget", chaos_forget, false},
    {"found apart", chaos_found_apart, false},
    {"pause", chaos_pause, true},
    {"partition", chaos_part, true},
    {"hand over", chaos_hand_over, true},
    {"ail", chaos_ail, true},
    {"slow down", chaos_slow_down, true},
};

/* ---- a run ---- */

static inline bool chaos_is_in_transition(const struct net *net, unsigned id)
{
    const struct node *node = &net->nodes[id];
    if (!node->lease) return false;
    if (node->status->role != LEASE_HOME)
        return node->status->role != LEASE_FOLLOWER || node->lease->state.vote;
    return !node->status->committed || node->status->committed < node->facts.log.voters_index;
}

static inline void chaos_repair(struct chaos *chaos, int64_t due_us)
{
    struct net *net = chaos->net;
    EACH_NODE(id) {
        if (!net->nodes[id].lease && chaos->members & BIT(id) && chaos->restarts_us[id] <= due_us)
            chaos_restart(chaos, id);
        if (chaos->ails_until_us[id] <= due_us) net->nodes[id].facts.health = LEASE_SOUND;
        EACH_NODE(to) {
            struct wire *wire = &net->wires[id][to];
            if (!chaos->heals_us[id][to] || chaos->heals_us[id][to] > due_us) continue;
            net_cut(net, id, to, false);
            wire->is_held = false;
            wire->loss_percent = 0;
            wire->delay_us = chaos_below(chaos, 2) ? chaos_below(chaos, 20 * MS) : 0;
            chaos->heals_us[id][to] = 0;
        }
    }
}

static inline void chaos_tick(struct chaos *chaos)
{
    struct net *net = chaos->net;
    uint64_t leaving = 0;
    net->now_us += 1 + chaos_below(chaos, 30 * MS);
    EACH_NODE(id) leaving |= net->nodes[id].lease ? net->forgotten & BIT(id) : 0;
    for (unsigned i = 0, first = chaos_below(chaos, NODES); i < NODES; i++) {
        const unsigned id = 1 + (first + i) % NODES;
        if (leaving & BIT(id) && is_majority(leaving, net_mark(net, net->nodes[id].log)->voters))
            net_kill(net, id);
        chaos_gossip(chaos, id);
        net_iterate(net, id);
        if (chaos->is_traced) chaos_trace_state(chaos, id);
    }
}

static inline void chaos_torment(struct chaos *chaos)
{
    struct net *net = chaos->net;
    const unsigned half = chaos_below(chaos, UINT32_MAX);
    const unsigned kinds = half | chaos_below(chaos, UINT32_MAX);
    const unsigned calm_ticks = 10U << chaos_below(chaos, 4), tense_ticks = 2U << chaos_below(chaos, 4);
    while (net->now_us < CHAOS_MS * MS) {
        unsigned id = 1 + chaos_below(chaos, NODES), ticks = calm_ticks;
        EACH_NODE(other) ticks = chaos_is_in_transition(net, other) ? tense_ticks : ticks;
        if (net->now_us >= net->nodes[id].paused_until_us && !chaos_below(chaos, 2)) net_write(net, id);
        if (net_home(net) && !chaos_below(chaos, 3)) id = net_home(net);
        const unsigned kind = chaos_below(chaos, ARRAY_LEN(chaos_faults));
        bool is_allowed = kinds >> kind & 1;
        EACH_NODE(other) is_allowed &= chaos_faults[kind].only_delays || !net->nodes[other].has_old_disk;
        if (is_allowed && net->nodes[id].lease && !chaos_below(chaos, ticks)) {
            chaos_trace(chaos, id, chaos_faults[kind].name);
            chaos_faults[kind].inject(chaos, id);
        }
        chaos_repair(chaos, net->now_us);
        chaos_tick(chaos);
    }
}

static inline bool chaos_settles(struct chaos *chaos)
{
    const int64_t until_us = chaos->net->now_us + HEAL_MS * MS;
    while (chaos->net->now_us < until_us && !net_is_settled(chaos->net, chaos->members)) chaos_tick(chaos);
    return net_is_settled(chaos->net, chaos->members);
}

/* If a majority of the voters may vote, it serves without the others. */
static inline void chaos_check_majority(struct chaos *chaos)
{
    struct net *net = chaos->net;
    const uint64_t group = net->nodes[__builtin_ctzll(chaos->members)].status->group;
    uint64_t whole = 0;
    FOR_EACH_NODE(id, chaos->members) {
        const struct node *node = &net->nodes[id];
        if (node->status->group != group || node->has_old_disk) return;
        if (!node->status->may_vote || is_majority(whole, chaos->members)) continue;
        if (net_mark(net, node->log)->voters != chaos->members) return;
        whole |= BIT(id);
    }
    if (net_has_had_loss(net) || whole == chaos->members || !is_majority(whole, chaos->members)) return;
    chaos_trace(chaos, 0, "only a majority runs");
    FOR_EACH_NODE(id, chaos->members & ~whole) net_kill(net, id);
    const int64_t until_us = net->now_us + HEAL_MS * MS;
    const int64_t earliest_us = net->now_us + 2 * LEASE_US;
    while (net->now_us < earliest_us || (net->now_us < until_us && !net_home(net))) chaos_tick(chaos);
    assert_true(net_home(net));
    chaos->sum->majorities++;
    chaos_repair(chaos, INT64_MAX);
}

static inline void chaos_heal(struct chaos *chaos)
{
    struct net *net = chaos->net;
    chaos_trace(chaos, 0, "heal");
    chaos_repair(chaos, INT64_MAX);
    net->writer_delay_us = net->copy_us = net->sync_delay_us = net->store_delay_us = 0;
    EACH_NODE(id) {
        net->nodes[id].paused_until_us = 0;
        net->nodes[id].facts.is_stopping = false;
        EACH_NODE(other) chaos->versions[id][other] = chaos->newest[other];
        chaos_show_table(chaos, id);
        if (net->nodes[id].lease && net->forgotten & BIT(id)) net_kill(net, id);
    }
    chaos_check_majority(chaos);
    assert_true(chaos_settles(chaos));
}

static inline void chaos_run(uint64_t seed, bool is_traced, struct chaos_counts *sum)
{
    struct chaos chaos = {.net = net_create(0, seed), .is_traced = is_traced, .sum = sum};
    struct net *net = chaos.net;
    chaos.is_careful = chaos_below(&chaos, 2);
    chaos.always_percent = 50 * chaos_below(&chaos, 3);
    net->sync_delay_us = chaos_below(&chaos, 100 * MS);
    chaos.members = FIRST(1 + chaos_below(&chaos, NODES)) | (chaos_below(&chaos, 2) ? FIRST(3) : 0);
    FOR_EACH_NODE(id, chaos.members) chaos.newest[id] = 1;
    chaos_torment(&chaos);
    chaos_heal(&chaos);

    for (unsigned log = 1; log < net->entry_count; log++)
        sum->voter_changes +=
            net->entries[log].before && net_mark(net, log)->voters_index == net_mark(net, log)->index;
    sum->lossless += !net_has_had_loss(net);
    sum->homes += net->terms_served;
    sum->detachments += net->detachments;
    sum->copies += net->copies;
    net_destroy(net);
}
