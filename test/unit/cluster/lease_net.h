/* Lease state machines with a model of their caller: a log, its writer, streams, copies and links.
 * Every step checks the invariants of lease.h. Include cmocka first. */
#include "base/prng.h"
#include "cluster/home/lease/internal.h"

#define NODES        5
#define ENTRIES_MAX  2048
#define QUEUE_MAX    512
#define GROUPS_MAX   32
#define MS           INT64_C(1000)
#define BIT(node)    (UINT64_C(1) << (node))
#define FIRST(count) (BIT((count) + 1) - 2)
// NOLINTNEXTLINE(bugprone-macro-parentheses): it declares the variable
#define EACH_NODE(node) for (unsigned node = 1; node <= NODES; node++)

/* An entry names the one before it, so its index in `entries` stands for a whole log. 0: an empty log. */
struct entry {
    struct home_mark mark;
    unsigned before;
};

enum packet_kind { PACKET_LEASE, PACKET_FOLLOW, PACKET_ENTRIES, PACKET_COPY_BEGIN };

struct packet {
    enum packet_kind kind;
    int64_t arrives_us;
    uint64_t term; /* of PACKET_FOLLOW */
    unsigned request, log;
    size_t len;
    uint8_t bytes[LEASE_MESSAGE_MAX];
};

/* One direction of a link. */
struct wire {
    bool is_open, is_cut, is_held; /* a held wire stays open and delivers nothing */
    unsigned loss_percent;         /* of the lease's messages */
    int64_t delay_us;
    unsigned head, count;
    uint64_t stream_term; /* 0: no entries are sent */
    unsigned request, streamed;
    bool is_asked;        /* the stream has not begun */
    int64_t copy_ends_us; /* 0: no copy runs */
    struct packet queue[QUEUE_MAX];
};

struct node {
    struct lease *lease; /* NULL: it is down */
    const struct lease_status *status;
    struct lease_facts facts;
    uint64_t origin;
    uint64_t asked_term; /* whose home it has asked for entries, on the present link */
    unsigned request;
    unsigned log, saved_log;
    int64_t rate, clock_us; /* its clock makes `rate` microseconds in a millisecond, from `clock_us` */
    int64_t paused_until_us, writer_us; /* its shards act at `writer_us` */
    uint64_t lease_group;
    int64_t lease_ends_us; /* in real time: what its shards may still believe */
    uint64_t intact_group; /* in which it has kept its log since it could last vote */
    uint64_t campaign, granted_term;
    int64_t started_us, campaign_us, granted_us; /* by its clock */
};

struct group {
    uint64_t id, term;     /* the highest term that has served */
    unsigned committed;    /* the longest log that has been */
    bool may_lose_entries; /* a majority has lost state or has been forgotten */
};

struct net {
    struct prng prng;
    int64_t now_us, writer_delay_us, copy_us;
    uint64_t forgotten; /* by any node */
    unsigned entry_count, messages, copies, terms_served;
    struct node nodes[NODES + 1];
    struct wire wires[NODES + 1][NODES + 1];
    struct entry entries[ENTRIES_MAX];
    struct group groups[GROUPS_MAX];
};

static inline int64_t net_clock(const struct net *net, const struct node *node)
{
    return node->clock_us + net->now_us * node->rate / MS;
}

static inline const struct home_mark *net_mark(const struct net *net, unsigned log)
{
    return &net->entries[log].mark;
}

static inline unsigned net_prefix(const struct net *net, unsigned log, uint64_t index)
{
    while (net_mark(net, log)->index > index) log = net->entries[log].before;
    return log;
}

static inline bool net_includes(const struct net *net, unsigned log, unsigned prefix)
{
    return net_prefix(net, log, net_mark(net, prefix)->index) == prefix;
}

static inline struct group *net_group(struct net *net, uint64_t id)
{
    struct group *group = net->groups;
    while (group->id && group->id != id) assert_true(++group < net->groups + GROUPS_MAX);
    group->id = id;
    return group;
}

/* Whether a majority of the committed voters, or of later ones, is without state. */
static inline bool net_has_lost_majority(const struct net *net, const struct group *group)
{
    uint64_t lost = net->forgotten;
    EACH_NODE(id) lost |= net->nodes[id].intact_group == group->id ? 0 : BIT(id);
    if (!group->committed) return false;
    EACH_NODE(id) {
        unsigned log = net->nodes[id].log;
        if (is_majority(lost, net_mark(net, log)->voters) && net_includes(net, log, group->committed))
            return true;
    }
    return is_majority(lost, net_mark(net, group->committed)->voters);
}

/* After a node has lost its log or has been forgotten. */
static inline void net_note_loss(struct net *net)
{
    for (struct group *group = net->groups; group < net->groups + GROUPS_MAX && group->id; group++)
        group->may_lose_entries |= net_has_lost_majority(net, group);
}

static inline void net_replace_log(struct net *net, struct node *node, unsigned log)
{
    if (log == node->log) return;
    node->intact_group = 0;
    net_note_loss(net);
    node->log = log;
}

/* Invariants 3, 4 and 6. */
static inline void net_check_election(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    const struct node_state *state = &node->lease->state;
    const int64_t now_us = net_clock(net, node);
    if (state->role == LEASE_CANDIDATE && state->term != node->campaign) {
        node->campaign = state->term;
        node->campaign_us = now_us;
        assert_true(!state->group || is_majority(node->facts.linked | BIT(id), node->facts.log.voters));
    }
    if (role_leads(state->role) && state->term == node->campaign) {
        assert_true(now_us - node->campaign_us < LEASE_US / 2);
        node->campaign = 0;
    }
    if (state->role != LEASE_CANDIDATE && !state->vote) return;
    assert_true(now_us >= node->started_us + LEASE_US);
    assert_int_equal(node->facts.writer_term, 0);
    const struct node *home = &net->nodes[home_of_term(node->granted_term)];
    if (home->lease && home->status->term == node->granted_term)
        assert_true(now_us >= node->granted_us + LEASE_US);
}

/* Invariants 1 and 2. */
static inline void net_check_lease(struct net *net, unsigned id, struct group *group)
{
    struct node *node = &net->nodes[id];
    const struct lease_status *status = node->status;
    node->lease_group = status->group;
    node->lease_ends_us = (status->serves_until_us - node->clock_us) * MS / node->rate;
    EACH_NODE(other) {
        if (other != id && net->nodes[other].lease_group == status->group)
            assert_true(net->nodes[other].lease_ends_us <= net->now_us);
    }
    if (group->may_lose_entries && !net_includes(net, node->log, group->committed)) group->committed = 0;
    assert_true(net_includes(net, node->log, group->committed));
    if (!status->serving_term || status->term == group->term) return;
    assert_true(group->may_lose_entries || status->term > group->term);
    group->term = status->term;
    net->terms_served++;
}

/* Invariants 2 and 5. */
static inline void net_check_commit(struct net *net, unsigned id, struct group *group)
{
    const struct node *node = &net->nodes[id];
    const struct lease_status *status = node->status;
    const struct home_mark *mark = net_mark(net, node->log);
    if (mark->group && mark->voters != status->voters)
        assert_true(status->committed && status->committed >= mark->voters_index);
    if (!status->committed) return;
    unsigned committed = net_prefix(net, node->log, status->committed);
    assert_int_equal(net_mark(net, committed)->term, status->term);
    if (committed != group->committed && net_includes(net, committed, group->committed)) {
        group->committed = committed;
        net_note_loss(net);
    }
    assert_true(group->may_lose_entries || net_includes(net, group->committed, committed));
}

static inline void net_check(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    const struct lease_status *status = node->status;
    if (status->may_vote) node->intact_group = status->group;
    net_check_election(net, id);
    if (!role_leads(status->role)) {
        if (!node->facts.writer_term) node->lease_ends_us = 0;
        return;
    }
    struct group *group = net_group(net, status->group);
    if (status->serves_until_us) net_check_lease(net, id, group);
    net_check_commit(net, id, group);
}

static inline const struct lease_facts *net_facts(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    node->facts.now_us = net_clock(net, node);
    node->facts.new_group = ((uint64_t)net->now_us * 8 + id) << HOME_GROUP_RANDOM_BITS;
    node->facts.log = *net_mark(net, node->log);
    node->facts.linked = 0;
    EACH_NODE(other) node->facts.linked |= net->wires[id][other].is_open ? BIT(other) : 0;
    return &node->facts;
}

static inline void net_step(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    lease_step(node->lease, net_facts(net, id));
    node->facts.hands_over = false;
    net_check(net, id);
}

static inline void net_close(struct net *net, unsigned a, unsigned b)
{
    if (!net->wires[a][b].is_open) return;
    for (unsigned side = 0; side < 2; side++) {
        struct wire *wire = side ? &net->wires[a][b] : &net->wires[b][a];
        wire->is_open = false;
        wire->stream_term = wire->count = 0;
        struct node *node = &net->nodes[side ? a : b];
        if (home_of_term(node->asked_term) == (side ? b : a)) node->asked_term = 0;
    }
    if (net->nodes[a].lease) net_step(net, a);
    if (net->nodes[b].lease) net_step(net, b);
}

static inline void net_cut(struct net *net, unsigned a, unsigned b, bool is_cut)
{
    net->wires[a][b].is_cut = net->wires[b][a].is_cut = is_cut;
    if (is_cut) net_close(net, a, b);
}

static inline void net_isolate(struct net *net, unsigned id, bool is_cut)
{
    EACH_NODE(other) net_cut(net, id, other, is_cut);
}

static inline void net_kill(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    lease_destroy(node->lease);
    node->lease = NULL;
    node->lease_ends_us = 0;
    EACH_NODE(other) net_close(net, id, other);
}

static inline void net_start(struct net *net, unsigned id, unsigned log)
{
    struct node *node = &net->nodes[id];
    if (node->lease) net_kill(net, id);
    node->origin = origin_id(prng_below(&net->prng, UINT64_MAX), id);
    node->clock_us = (int64_t)prng_below(&net->prng, 100000 * MS);
    node->lease = lease_create(node->origin, net_clock(net, node));
    node->status = lease_status(node->lease);
    node->started_us = net_clock(net, node);
    node->granted_term = 0;
    net_replace_log(net, node, log);
    node->facts.members |= BIT(id);
    node->facts.writer_term = node->asked_term = 0;
    node->facts.is_stopping = false;
    node->paused_until_us = 0;
    net_step(net, id);
}

/* Nodes 1 to `count` start as members of one cluster. */
static inline struct net *net_create(unsigned count, uint64_t seed)
{
    struct net *net = calloc(1, sizeof *net);
    prng_seed(&net->prng, seed);
    net->entry_count = 1;
    EACH_NODE(id) {
        net->nodes[id].rate = MS;
        net->nodes[id].facts = (struct lease_facts){.has_all_seeds = true, .wants_home = true};
        if (id > count) continue;
        net->nodes[id].facts.members = FIRST(count);
        net_start(net, id, 0);
    }
    return net;
}

static inline void net_destroy(struct net *net)
{
    EACH_NODE(id) lease_destroy(net->nodes[id].lease);
    free(net);
}

/* A shard adds an entry, if it may. */
static inline bool net_write(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    struct home_mark mark = *net_mark(net, node->log);
    if (!node->lease || !node->facts.writer_term) return false;
    bool is_wanted = node->status->wants_writer && node->status->term == node->facts.writer_term;
    if (!is_wanted && mark.term != node->facts.writer_term) return false;
    mark.index++;
    if (is_wanted) {
        if (mark.voters != node->status->voters) mark.voters_index = mark.index;
        if (mark.group) assert_in_range(count_of(mark.voters ^ node->status->voters), 0, 1);
        mark.group = node->status->group;
        mark.term = node->status->term;
        mark.voters = node->status->voters;
    }
    assert_true(net->entry_count < ENTRIES_MAX);
    net->entries[net->entry_count] = (struct entry){mark, node->log};
    node->log = net->entry_count++;
    return true;
}

static inline void net_run_writer(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    const struct home_mark *mark = net_mark(net, node->log);
    uint64_t wanted = node->status->wants_writer ? node->status->term : 0;
    if (!node->facts.writer_term) node->facts.writer_term = wanted;
    if (node->facts.writer_term == wanted &&
        (!wanted || (mark->term == wanted && mark->voters == node->status->voters))) {
        node->writer_us = net->now_us + net->writer_delay_us;
    } else if (net->now_us >= node->writer_us) {
        if (node->facts.writer_term == wanted)
            net_write(net, id);
        else
            node->facts.writer_term = 0;
    }
}

static inline struct packet *net_push(struct net *net, struct wire *wire, struct packet packet)
{
    struct packet *slot = &wire->queue[(wire->head + wire->count++) % QUEUE_MAX];
    *slot = packet;
    slot->arrives_us = net->now_us + wire->delay_us;
    return slot;
}

/* As in src/cluster/home/source.c, a follower asks for entries, and ignores those of earlier requests. */
static inline uint64_t net_followed_term(struct node *node)
{
    uint64_t term = node->facts.writer_term || role_leads(node->status->role) ? 0 : node->status->term;
    if (term != node->asked_term) node->asked_term = 0;
    return term;
}

static inline void net_ask(struct net *net, unsigned from, unsigned to)
{
    struct node *node = &net->nodes[from];
    uint64_t term = net_followed_term(node);
    if (home_of_term(term) != to || node->asked_term) return;
    node->asked_term = term;
    net_push(
        net, &net->wires[from][to],
        (struct packet){.kind = PACKET_FOLLOW, .term = term, .request = ++node->request, .log = node->log});
}

static inline void net_stream(struct net *net, unsigned from, unsigned to)
{
    struct node *node = &net->nodes[from];
    struct wire *wire = &net->wires[from][to];
    if (!role_leads(node->status->role) || node->status->term != wire->stream_term ||
        net_mark(net, node->log)->term != wire->stream_term)
        return;
    if (wire->is_asked && (!wire->streamed || !net_includes(net, node->log, wire->streamed))) {
        net_push(net, wire, (struct packet){.kind = PACKET_COPY_BEGIN, .request = wire->request});
        wire->copy_ends_us = net->now_us + net->copy_us + 1;
        net->copies++;
    }
    wire->is_asked = false;
    if (wire->copy_ends_us ? net->now_us < wire->copy_ends_us : wire->streamed == node->log) return;
    net_push(net, wire, (struct packet){.kind = PACKET_ENTRIES, .request = wire->request, .log = node->log});
    wire->copy_ends_us = 0;
    wire->streamed = node->log;
}

static inline void net_send(struct net *net, unsigned from, unsigned to)
{
    struct node *node = &net->nodes[from];
    struct wire *wire = &net->wires[from][to];
    if (wire->count + 4 > QUEUE_MAX) net_close(net, from, to);
    if (!wire->is_open) return;
    if (node->status->send_to & BIT(to)) {
        struct packet *packet = net_push(net, wire, (struct packet){.kind = PACKET_LEASE});
        packet->len = lease_write(node->lease, to, packet->bytes);
        net->messages++;
        if (wire->loss_percent && prng_below(&net->prng, 100) < wire->loss_percent) wire->count--;
    }
    net_ask(net, from, to);
    net_stream(net, from, to);
}

static inline struct packet *net_pop(struct wire *wire)
{
    assert_true(wire->count > 0);
    wire->count--;
    return &wire->queue[wire->head++ % QUEUE_MAX];
}

/* The oldest packet, even of a wire that is held. */
static inline void net_deliver(struct net *net, unsigned from, unsigned to)
{
    struct node *node = &net->nodes[to];
    const struct packet *packet = net_pop(&net->wires[from][to]);
    if (packet->kind == PACKET_LEASE) {
        struct slice bytes = {(const char *)packet->bytes, packet->len};
        assert_true(lease_receive(node->lease, net_facts(net, to), net->nodes[from].origin, bytes));
        if (node->status->term && home_of_term(node->status->term) == from) {
            node->granted_term = node->status->term;
            node->granted_us = net_clock(net, node);
        }
        net_check(net, to);
        return;
    }
    if (packet->kind == PACKET_FOLLOW) {
        struct wire *back = &net->wires[to][from];
        back->stream_term = packet->term;
        back->request = packet->request;
        back->streamed = packet->log;
        back->copy_ends_us = 0;
        back->is_asked = true;
        return;
    }
    if (!net_followed_term(node) || !node->asked_term || packet->request != node->request) return;
    if (packet->kind == PACKET_COPY_BEGIN) net_replace_log(net, node, 0);
    assert_true(net_includes(net, packet->log, node->log));
    node->log = packet->log;
    net_step(net, to);
}

/* One iteration of a node's event loop. */
static inline void net_iterate(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    if (!node->lease || net->now_us < node->paused_until_us) return;
    EACH_NODE(other) {
        struct wire *in = &net->wires[other][id];
        if (other != id && !in->is_cut && net->nodes[other].lease)
            in->is_open = net->wires[id][other].is_open = true;
        while (in->count && !in->is_held && in->queue[in->head % QUEUE_MAX].arrives_us <= net->now_us)
            net_deliver(net, other, id);
    }
    net_step(net, id);
    net_run_writer(net, id);
    net_step(net, id);
    EACH_NODE(other) net_send(net, id, other);
}

static inline void net_tick(struct net *net, int64_t us)
{
    net->now_us += us;
    EACH_NODE(id) net_iterate(net, id);
}

static inline void net_run(struct net *net, int64_t ms)
{
    for (; ms > 0; ms -= 10) net_tick(net, 10 * MS);
}

/* The node that takes commands, or 0. */
static inline unsigned net_home(const struct net *net)
{
    EACH_NODE(id) {
        const struct node *node = &net->nodes[id];
        if (node->lease && node->status->role == LEASE_HOME && node->status->serving_term) return id;
    }
    return 0;
}

/* Exactly `nodes` are the voters, and they all have the home's whole log, which is committed. */
static inline bool net_is_settled(const struct net *net, uint64_t nodes)
{
    if (!net_home(net)) return false;
    const struct node *home = &net->nodes[net_home(net)];
    EACH_NODE(id) {
        const struct node *node = &net->nodes[id];
        if (nodes & BIT(id) && (!node->lease || !node->status->may_vote || node->log != home->log ||
                                node->status->serving_term != home->status->term))
            return false;
    }
    const struct home_mark *mark = net_mark(net, home->log);
    return mark->voters == nodes && home->status->committed == mark->index;
}

/* Returns the home. */
static inline unsigned net_settle(struct net *net, uint64_t nodes, int64_t ms)
{
    for (; ms > 0 && !net_is_settled(net, nodes); ms -= 10) net_tick(net, 10 * MS);
    assert_true(net_is_settled(net, nodes));
    return net_home(net);
}
