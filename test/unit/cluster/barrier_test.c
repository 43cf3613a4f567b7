/* The rule of loads where keys merge, on a model of full copies whose links, processes and disks fail.
 *
 * A node's data is an observed-remove set of writes. A load consists of two writes. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "cluster/barrier/rule.h"

#define NODES             3
#define NODE(id)          (UINT64_C(1) << (id))
#define ALL               (NODE(NODES + 1) - 2)
#define FOR_EACH_NODE(id) for (unsigned(id) = 1; (id) <= NODES; (id)++)
#define LOADS_MAX         12

struct data {
    uint64_t seen, live; /* a bit for each write, in the order of time */
};

struct disk {
    struct barrier_record record;
    struct data data;
};

struct message {
    bool exists;
    struct barrier_notice notice;
    struct data data; /* when the notice was made */
};

struct model_node {
    struct barrier barrier;
    struct data data;
    struct disk disk, old_disk;
    struct barrier_attempt wish;
    bool has_worked, is_whole;
    uint64_t links;
    struct message sent[NODES + 1], received[NODES + 1];
};

struct world {
    struct model_node nodes[NODES + 1];
    uint64_t random, members;
    unsigned writes, loads;
    bool is_clock_behind;             /* the writes' times are later than the coordinator's */
    uint64_t keys[LOADS_MAX + 1];     /* by source */
    uint64_t replaced[LOADS_MAX + 1]; /* the writes that each must remove */
    uint64_t all_keys;
    unsigned left_at[BARRIER_OPENS + 1], catch_ups, refusals;
};

static unsigned draw(struct world *w, unsigned below)
{
    w->random = w->random * 6364136223846793005U + 1442695040888963407U;
    return (unsigned)(w->random >> 33) % below;
}

static void add(struct data *data, uint64_t writes)
{
    data->live |= writes & ~data->seen;
    data->seen |= writes;
}

static struct data join(struct data a, struct data b)
{
    return (struct data){a.seen | b.seen, (a.live & b.live) | (a.live & ~b.seen) | (b.live & ~a.seen)};
}

static void cut(struct world *w, unsigned a, unsigned b)
{
    for (int side = 0; side < 2; side++) {
        struct model_node *node = &w->nodes[side ? a : b];
        const unsigned peer = side ? b : a;
        node->links &= ~NODE(peer);
        node->sent[peer].exists = node->received[peer].exists = false;
    }
}

static void restart(struct world *w, unsigned id, struct disk disk)
{
    struct model_node *node = &w->nodes[id];
    FOR_EACH_NODE(peer) cut(w, id, peer);
    *node = (struct model_node){.data = disk.data, .disk = disk, .old_disk = node->old_disk};
    node->is_whole = disk.data.seen || !disk.record.committed.id;
    node->barrier = (struct barrier){.node = id, .own = {.record = disk.record}};
    node->barrier.own.is_copying = !node->is_whole && !disk.record.is_partial;
    node->barrier.own.ticket = (uint64_t)draw(w, 1U << 30) << 20;
}

static void dial(struct world *w, unsigned a, unsigned b)
{
    struct model_node *node = &w->nodes[a];
    const struct barrier_record *other = &w->nodes[b].barrier.own.record;
    const struct barrier_greeting greeting = {
        node->barrier.own.record, node->data.seen ? __builtin_ctzll(node->data.seen) + 1 : BARRIER_NO_DATA};
    if (barrier_may_link(&greeting.record, other)) {
        node->links |= NODE(b);
        w->nodes[b].links |= NODE(a);
    } else if (barrier_is_newcomer(a, &greeting, other)) {
        FOR_EACH_NODE(peer) cut(w, a, peer);
        barrier_join_as_newcomer(&node->barrier, other);
        node->is_whole = false;
    } else {
        w->refusals++;
    }
}

static void advance(struct world *w, unsigned id, enum barrier_cause failure)
{
    struct model_node *node = &w->nodes[id];
    const struct barrier_notice before = node->barrier.own, *own = &node->barrier.own;
    struct barrier_facts facts = {.members = w->members | node->links | NODE(id),
                                  .is_ready = true,
                                  .is_whole = node->is_whole,
                                  .has_worked = node->has_worked,
                                  .failure = failure,
                                  .wish = node->wish.id ? &node->wish : NULL};
    node->wish.time_ms = w->is_clock_behind ? 0 : w->writes;
    facts.newest_ms = node->data.seen ? 64 - __builtin_clzll(node->data.seen) : 0;
    FOR_EACH_NODE(peer) {
        const struct message *message = &node->received[peer];
        const struct data joined = join(node->data, message->data);
        if (!message->exists) continue;
        facts.notices[peer] = &message->notice;
        if (memcmp(&joined, &node->data, sizeof joined) != 0) continue;
        facts.caught_up |= NODE(peer);
        facts.is_covered |= !barrier_refuses_clients(&message->notice) && !message->notice.is_copying;
    }
    barrier_advance(&node->barrier, &facts);
    if (node->wish.id && own->attempt.id == node->wish.id) {
        w->replaced[node->wish.source] = NODE(w->writes) - 1;
        w->all_keys |= w->keys[node->wish.source] = UINT64_C(3) << w->writes;
        w->writes += 2;
        node->wish.id = 0;
    }
    FOR_EACH_NODE(peer) {
        if (!barrier_may_link(&own->record, &w->nodes[peer].barrier.own.record)) cut(w, id, peer);
    }
    if (own->step == before.step) return;
    node->has_worked = false;
    w->left_at[before.step] += own->step == BARRIER_IDLE;
    w->catch_ups += before.step == BARRIER_CATCHES_UP && own->step == BARRIER_OPENS;
}

static void store(struct model_node *node)
{
    if (!node->barrier.own.is_copying) node->disk = (struct disk){node->barrier.own.record, node->data};
}

static void work(struct world *w, unsigned id)
{
    struct model_node *node = &w->nodes[id];
    const struct barrier_notice *own = &node->barrier.own;
    const uint64_t keys = w->keys[own->attempt.source] & ~node->data.seen;
    if (node->has_worked) return;
    if (own->step == BARRIER_APPLIES && barrier_coordinator(&own->attempt) == id && keys) {
        add(&node->data, keys & -keys);
        return;
    }
    if (own->step == BARRIER_FLUSHES) node->data.live = 0;
    if (own->step == BARRIER_VOTES || own->step == BARRIER_COMMITS || own->step >= BARRIER_STORES)
        store(node);
    node->has_worked = true;
}

static void deliver(struct world *w, unsigned from, unsigned to)
{
    struct model_node *sender = &w->nodes[from];
    if (!(sender->links & NODE(to))) return;
    if (sender->sent[to].exists) w->nodes[to].received[from] = sender->sent[to];
    sender->sent[to] = (struct message){true, sender->barrier.own, sender->data};
    advance(w, to, BARRIER_NO_CAUSE);
}

/* A link's first notice comes before any data. */
static void replicate(struct world *w, unsigned from, unsigned to)
{
    struct model_node *node = &w->nodes[to];
    if (!node->received[from].exists || !w->nodes[from].is_whole) return;
    node->data = join(node->data, w->nodes[from].data);
    node->is_whole = true;
}

static bool serves(const struct model_node *node)
{
    return !barrier_refuses_clients(&node->barrier.own) && !node->barrier.own.is_copying;
}

/* Clients see the whole load, nothing that it has replaced, and every other write that the node has had. */
static void check(const struct world *w, const struct model_node *node)
{
    const uint64_t source = node->barrier.own.record.committed.source;
    if (!serves(node)) return;
    assert_int_equal(node->data.live & w->all_keys, w->keys[source]);
    assert_int_equal(node->data.live & w->replaced[source], 0);
    if (!source) assert_int_equal(node->data.live, node->data.seen);
}

static void run(struct world *w, unsigned steps, uint64_t reachable)
{
    while (steps--) {
        const unsigned a = 1 + draw(w, NODES), b = 1 + (a + draw(w, NODES - 1)) % NODES;
        const unsigned kind = draw(w, 8);
        if (kind == 0 && reachable & NODE(a) && reachable & NODE(b)) dial(w, a, b);
        if (kind == 1) replicate(w, b, a);
        if (kind == 2) work(w, a);
        if (kind == 3) advance(w, a, BARRIER_NO_CAUSE);
        if (kind > 3) deliver(w, b, a);
        check(w, &w->nodes[a]);
    }
}

static void start_load(struct world *w, unsigned id)
{
    assert_true(++w->loads <= LOADS_MAX);
    w->nodes[id].wish = (struct barrier_attempt){
        .id = w->loads * ORIGIN_NODES + id, .source = w->loads, .forgotten = ALL & ~w->members};
}

static void write_key(struct world *w, unsigned id)
{
    if (serves(&w->nodes[id]) && w->writes < 64 - 2 * LOADS_MAX) add(&w->nodes[id].data, NODE(w->writes++));
}

static void create(struct world *w, uint64_t seed)
{
    *w = (struct world){.random = seed, .members = ALL};
    FOR_EACH_NODE(id) {
        restart(w, id, (struct disk){0});
        write_key(w, id);
        store(&w->nodes[id]);
        w->nodes[id].old_disk = w->nodes[id].disk;
    }
}

static bool has_loaded(const struct world *w)
{
    FOR_EACH_NODE(id) {
        const struct model_node *node = &w->nodes[id];
        if (w->members & NODE(id) && (!serves(node) || node->barrier.own.record.committed.source != w->loads))
            return false;
    }
    return true;
}

static void finish_load(struct world *w)
{
    for (int i = 0; i < 100 && !has_loaded(w); i++) run(w, 100, w->members);
    assert_true(has_loaded(w));
}

static void an_absent_member_blocks_the_start_and_is_refused_once_forgotten(void **state)
{
    struct world w;
    create(&w, 1);
    start_load(&w, 1);
    run(&w, 2000, ALL & ~NODE(3));
    assert_int_equal(w.nodes[1].barrier.awaited, NODE(3));
    FOR_EACH_NODE(id) assert_true(serves(&w.nodes[id]));
    w.members &= ~NODE(3);
    finish_load(&w);
    run(&w, 500, ALL);
    assert_true(w.refusals && !w.nodes[3].links);
    restart(&w, 3, (struct disk){0});
    w.members = ALL;
    finish_load(&w);
}

static void a_node_that_has_started_empty_keeps_its_later_writes(void **state)
{
    struct world w;
    create(&w, 2);
    start_load(&w, 1);
    finish_load(&w);
    restart(&w, 3, (struct disk){0});
    write_key(&w, 3);
    run(&w, 1000, ALL);
    FOR_EACH_NODE(id) assert_int_equal(w.nodes[id].data.live, w.keys[1] | NODE(w.writes - 1));
}

static void a_disk_from_just_before_the_load_is_refused(void **state)
{
    struct world w;
    create(&w, 4);
    w.is_clock_behind = true;
    start_load(&w, 1);
    finish_load(&w);
    restart(&w, 3, w.nodes[3].old_disk);
    run(&w, 1000, ALL);
    assert_true(w.refusals && !w.nodes[3].links);
}

static void the_others_reopen_if_the_coordinator_dies_before_the_vote(void **state)
{
    struct world w;
    create(&w, 3);
    start_load(&w, 1);
    while (w.nodes[2].barrier.own.step != BARRIER_GETS_WRITES) run(&w, 1, ALL);
    restart(&w, 1, w.nodes[1].disk);
    run(&w, 500, ALL & ~NODE(1));
    FOR_EACH_NODE(id) assert_true(serves(&w.nodes[id]) && !w.nodes[id].barrier.own.record.committed.id);
    assert_int_equal(w.nodes[2].barrier.own.cause, BARRIER_LOST_MEMBER);
    assert_int_equal(w.nodes[2].barrier.own.culprit, 1);
}

static void a_node_that_joins_meanwhile_opens_only_with_all_keys(void **state)
{
    for (uint64_t seed = 0; seed < 20; seed++) {
        struct world w;
        create(&w, seed);
        w.members &= ~NODE(3);
        start_load(&w, 1);
        while (w.nodes[1].barrier.own.step != BARRIER_APPLIES) run(&w, 1, w.members);
        restart(&w, 3, (struct disk){0});
        dial(&w, 3, 1);
        finish_load(&w);
        assert_false(serves(&w.nodes[3]));
        w.members = ALL;
        finish_load(&w);
    }
}

/* Only the last node loses its disk, so that the data survives. */
static void cause_fault(struct world *w, bool loses_disks)
{
    const unsigned id = 1 + draw(w, NODES);
    struct model_node *last = &w->nodes[NODES];
    switch (draw(w, loses_disks ? 8 : 5)) {
    case 0: cut(w, id, 1 + id % NODES); break;
    case 1: restart(w, id, w->nodes[id].disk); break;
    case 2:
        FOR_EACH_NODE(each) restart(w, each, w->nodes[each].disk);
        break;
    case 3: advance(w, id, BARRIER_ABORTED); break;
    case 4: store(&w->nodes[id]); break;
    case 5: last->old_disk = last->disk; break;
    case 6: restart(w, NODES, last->old_disk); break;
    default: restart(w, NODES, (struct disk){0});
    }
}

static void no_fault_shows_a_partial_load_or_prevents_the_next(void **state)
{
    unsigned left_at[BARRIER_OPENS + 1] = {0}, catch_ups = 0;
    for (uint64_t seed = 0; seed < 200; seed++) {
        struct world w;
        create(&w, seed);
        while (w.loads < LOADS_MAX - 1) {
            start_load(&w, 1 + draw(&w, NODES));
            for (unsigned i = draw(&w, 8); i > 0; i--) {
                run(&w, draw(&w, 400), ALL);
                write_key(&w, 1 + draw(&w, NODES));
            }
            cause_fault(&w, seed % 2);
        }
        FOR_EACH_NODE(id) w.nodes[id].wish.id = 0;
        run(&w, 2500, ALL);
        if (seed % 2 && !w.nodes[NODES].links) restart(&w, NODES, (struct disk){0});
        run(&w, 500, ALL);
        start_load(&w, 1);
        finish_load(&w);
        for (int step = 0; step <= BARRIER_OPENS; step++) left_at[step] += w.left_at[step];
        catch_ups += w.catch_ups;
    }
    for (int step = BARRIER_CLOSES; step <= BARRIER_STORES; step++) assert_true(left_at[step]);
    assert_true(catch_ups);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_absent_member_blocks_the_start_and_is_refused_once_forgotten),
        cmocka_unit_test(a_node_that_has_started_empty_keeps_its_later_writes),
        cmocka_unit_test(a_disk_from_just_before_the_load_is_refused),
        cmocka_unit_test(the_others_reopen_if_the_coordinator_dies_before_the_vote),
        cmocka_unit_test(a_node_that_joins_meanwhile_opens_only_with_all_keys),
        cmocka_unit_test(no_fault_shows_a_partial_load_or_prevents_the_next),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
