/* Lease state machines with a model of their caller: a log, its writer, a disk, streams, copies and links.
 * Every step checks the invariants of lease.h. Include cmocka first. */
#include "lease_check.h"

/* ---- the disk ---- */

static inline bool net_would_be_whole(const struct net *net, unsigned id)
{
    return net->nodes[id].status->may_vote && net->nodes[id].syncs_always;
}

/* Until then it sends no message of the lease and adds no entry. */
static inline bool net_has_stored(const struct net *net, unsigned id)
{
    const struct node *node = &net->nodes[id];
    return node->record_version == node->status->record_version &&
           node->disk.is_whole == net_would_be_whole(net, id);
}

static inline void net_store(struct node *node, bool is_whole)
{
    if (!node->disk.is_whole) node->disk.floor = node->log;
    node->disk.is_whole = is_whole;
    node->disk.record = node->status->record;
    node->record_version = node->status->record_version;
    node->has_old_disk &= node->lease->disk_use == DISK_RELIED_ON;
}

static inline void net_run_disk(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    if (net->now_us >= node->sync_us && node->facts.health != LEASE_CANNOT_WRITE) {
        node->disk.log = node->log;
        node->sync_us = net->now_us + net->sync_delay_us;
    }
    if (net_has_stored(net, id)) return;
    if (!node->store_us) node->store_us = net->now_us + net->store_delay_us;
    if (net->now_us < node->store_us) return;
    net_store(node, net_would_be_whole(net, id));
    node->store_us = 0;
}

static inline void net_lose_record(struct node *node)
{
    node->disk = (struct disk){.log = node->disk.log};
}

/* ---- steps, links and starts ---- */

static inline void net_update_held(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    const unsigned next = net->nodes[id].syncs_always || node->disk.is_whole ? node->disk.log : node->log;
    if (!net_includes(net, node->log, node->held)) node->held = 0;
    if (net_includes(net, node->log, next) && net_includes(net, next, node->held)) node->held = next;
    const struct home_mark *held = net_mark(net, node->held);
    node->facts.held = held->term == node->facts.log.term ? held->index : 0;
}

static inline const struct lease_facts *net_facts(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    struct lease_facts *facts = &node->facts;
    const uint64_t own_bits = BIT(HOME_GROUP_RANDOM_BITS) - 1;
    facts->now_us = net_clock(net, node);
    facts->log = *net_mark(net, node->log);
    facts->new_group = facts->log.group
                           ? (facts->log.group & ~own_bits) | (1 + (uint64_t)net->now_us % own_bits)
                           : ((uint64_t)net->now_us * 8 + id) << HOME_GROUP_RANDOM_BITS;
    if (!facts->log.voters) facts->log.group = 0;
    net_update_held(net, id);
    facts->cannot_store_vote = node->syncs_always && facts->health == LEASE_CANNOT_WRITE;
    facts->linked = 0;
    EACH_NODE(other) facts->linked |= net->wires[id][other].is_open ? BIT(other) : 0;
    return facts;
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

/* A clean stop syncs the log. */
static inline void net_stop(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    node->disk.log = node->log;
    net_store(node, node->status->may_vote);
    net_kill(net, id);
}

/* With the record on its disk, and `log`. */
static inline void net_start(struct net *net, unsigned id, unsigned log)
{
    struct node *node = &net->nodes[id];
    const struct home_mark *mark = net_mark(net, log);
    const struct home_mark *floor = net_mark(net, node->disk.floor);
    const bool is_whole = node->disk.is_whole && mark->voters && mark->group == floor->group &&
                          !home_mark_is_before(mark, floor);
    if (node->lease) net_kill(net, id);
    node->origin = origin_id(prng_below(&net->prng, UINT64_MAX), id);
    node->clock_us = (int64_t)prng_below(&net->prng, 100000 * MS);
    node->lease = lease_create(node->origin, net_clock(net, node), &node->disk.record, is_whole);
    node->status = lease_status(node->lease);
    node->started_us = net_clock(net, node);
    node->granted_term = node->record_version = 0;
    if (node->has_old_disk || (!is_whole && log != node->log)) net_lose_state(net, node);
    node->log = node->held = node->disk.log = log;
    node->disk.is_whole = is_whole;
    node->had_old_disk = node->has_old_disk;
    node->store_us = 0;
    node->facts.health = LEASE_SOUND;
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

/* ---- the log ---- */

static inline void net_detach(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    struct home_mark mark = *net_mark(net, node->log);
    mark.voters = mark.voters_index = 0;
    net_replace_log(net, node, net_add_entry(net, mark, 0));
    lease_restart(node->lease, net_clock(net, node));
    net->detachments++;
    net_step(net, id);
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
        if (mark.voters) assert_in_range(count_of(mark.voters ^ node->status->voters), 0, 1);
        mark.group = node->status->group;
        mark.term = node->status->term;
        mark.voters = node->status->voters;
    }
    node->log = net_add_entry(net, mark, node->log);
    return true;
}

static inline void net_run_writer(struct net *net, unsigned id)
{
    struct node *node = &net->nodes[id];
    const struct home_mark *mark = net_mark(net, node->log);
    uint64_t wanted = node->status->wants_writer ? node->status->term : 0;
    if (!node->facts.writer_term && net_has_stored(net, id)) node->facts.writer_term = wanted;
    if (node->facts.health == LEASE_STALLED) return;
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
        wire->copy_ends_us = net->now_us + net->copy_us + 1;
        net->copies++;
    }
    wire->is_asked = false;
    if (wire->copy_ends_us ? net->now_us < wire->copy_ends_us : wire->streamed == node->log) return;
    const enum packet_kind kind = wire->copy_ends_us ? PACKET_COPY_END : PACKET_ENTRIES;
    net_push(net, wire, (struct packet){.kind = kind, .request = wire->request, .log = node->log});
    wire->copy_ends_us = 0;
    wire->streamed = node->log;
}

static inline void net_send(struct net *net, unsigned from, unsigned to)
{
    struct node *node = &net->nodes[from];
    struct wire *wire = &net->wires[from][to];
    if (wire->count + 4 > QUEUE_MAX) net_close(net, from, to);
    if (!wire->is_open) return;
    if (node->status->send_to & BIT(to) && net_has_stored(net, from)) {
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
    if (packet->kind == PACKET_ENTRIES) {
        assert_true(net_includes(net, packet->log, node->log));
    } else if (net_mark(net, packet->log)->group != net_mark(net, node->log)->group) {
        net_lose_state(net, node);
    }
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
    if (node->status->wants_detach) net_detach(net, id);
    net_run_disk(net, id);
    net_run_writer(net, id);
    net_step(net, id);
    net_run_disk(net, id);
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
        if (nodes & BIT(id) && (!node->lease || !node->status->is_current || node->log != home->log ||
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
