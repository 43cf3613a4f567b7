/* A small world for membership state machines: machines with disks, connections that can be cut in either
 * direction, and data that is just a count of changes for each origin. It carries out every effect, and fails
 * the test on one that breaks the contract of membership.h. Time passes in rounds of one tick.
 *
 * Machine i listens at host "m<i>", port i. Include cmocka.h first. */
#ifndef WEFT_TEST_MEMBERSHIP_NET_H
#define WEFT_TEST_MEMBERSHIP_NET_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/prng.h"
#include "cluster/membership/membership.h"

#define NET_MACHINES    10 /* from 1 on */
#define NET_ORIGINS     200
#define NET_ENDS        512
#define NET_TABLE_BYTES 2048
#define NET_BACKLOG     1000
#define NET_WAIT_MS     3000

struct net_table {
    size_t len;
    uint8_t bytes[NET_TABLE_BYTES];
};

/* One end of a connection. The other is at the index with the lowest bit flipped. */
struct net_end {
    unsigned machine;
    uint64_t link; /* 0: not admitted yet, or closed */
    bool is_closed, has_hello, is_open;
    struct membership_hello hello;
    enum membership_state state; /* of the gossip on its way from here */
    struct net_table gossip;
    enum { NET_IDLE, NET_FOLLOWS, NET_REFUSED } follows[NET_ORIGINS];
};

struct net_machine {
    struct membership *m; /* NULL: it is down */
    /* Its configuration, and how it misbehaves. */
    unsigned id, databases, secret, seeds; /* seeds: a bit for each machine */
    bool waits_for_data, is_loading, hides_host, fails_repairs, hangs_repairs, withholds;
    int64_t clock_offset_ms;
    /* Its disk. */
    struct net_table saved;
    uint32_t seen[NET_ORIGINS];
    /* Its process. */
    uint32_t ring_from[NET_ORIGINS];  /* it can resume a peer that has this many */
    int64_t lacks_since[NET_ORIGINS]; /* 0: it lacks nothing that a peer has shown */
    unsigned origin, repair_rounds;
    struct net_end *repair;
    bool serves;
    uint64_t members, silent, side_bytes, heard;
    /* Counts for the tests. */
    unsigned reports[CAUSE_COUNT], dials[NET_MACHINES], opens[NET_MACHINES], repairs[NET_MACHINES];
};

struct net {
    struct prng prng;
    int64_t now_ms;
    unsigned loss_percent, origin_count, end_count;
    uint64_t origins[NET_ORIGINS];
    bool is_cut[NET_MACHINES][NET_MACHINES];    /* packets from the first to the second are lost */
    bool is_walled[NET_MACHINES][NET_MACHINES]; /* the first cannot dial the second */
    struct net_machine machines[NET_MACHINES];
    struct net_end ends[NET_ENDS];
};

static inline struct member_address net_address(unsigned machine)
{
    struct member_address address = {.port = (uint16_t)machine, .client_port = (uint16_t)(7000 + machine)};
    snprintf(address.host, sizeof address.host, "m%u", machine);
    return address;
}

static inline const struct membership_status *net_status(const struct net *net, unsigned machine)
{
    return membership_status(net->machines[machine].m);
}

static inline struct net_end *net_other(struct net *net, const struct net_end *end)
{
    return &net->ends[(end - net->ends) ^ 1];
}

static inline struct net_end *net_find_end(struct net *net, unsigned machine, uint64_t link)
{
    for (struct net_end *end = net->ends; end < net->ends + net->end_count; end++)
        if (end->machine == machine && end->link == link && !end->is_closed) return end;
    check_failed("an effect names a link that exists", __FILE__, __LINE__);
}

static inline unsigned net_origin_index(const struct net *net, uint64_t origin)
{
    unsigned index = 0;
    while (index < net->origin_count && net->origins[index] != origin) index++;
    assert_true(index < net->origin_count);
    return index;
}

static inline void net_encode(const struct net *net, unsigned machine, struct net_table *out)
{
    uint8_t bytes[MEMBER_TABLE_BYTES_MAX];
    out->len = member_table_encode(&net_status(net, machine)->table, bytes);
    assert_true(out->len <= sizeof out->bytes);
    memcpy(out->bytes, bytes, out->len);
}

static inline void net_dial(struct net *net, unsigned machine, const struct membership_effect *effect)
{
    unsigned at = 0, to = effect->address->port;
    assert_string_equal(effect->address->host, net_address(to).host);
    while (at < net->end_count && !(net->ends[at].is_closed && net->ends[at + 1].is_closed)) at += 2;
    if (at == net->end_count) net->end_count += 2;
    assert_true(net->end_count <= NET_ENDS);
    net->ends[at] = (struct net_end){machine, effect->link, .has_hello = true, .hello = effect->hello};
    net->ends[at + 1] = (struct net_end){.machine = to};
    net->machines[machine].dials[to]++;
}

static inline void net_carry_out_on_link(struct net *net, unsigned machine,
                                         const struct membership_effect *effect)
{
    struct net_machine *self = &net->machines[machine];
    struct net_end *end = net_find_end(net, machine, effect->link);
    assert_true(effect->kind == DO_CLOSE || end->is_open == (effect->kind != DO_OPEN));
    switch (effect->kind) {
    case DO_OPEN:
        end->is_open = true;
        self->opens[net_other(net, end)->machine]++;
        break;
    case DO_CLOSE:
        assert_ptr_not_equal(self->repair, end);
        end->is_closed = true;
        if (!net_other(net, end)->link) net_other(net, end)->is_closed = true;
        break;
    case DO_GOSSIP:
        end->state = net_status(net, machine)->state;
        net_encode(net, machine, &end->gossip);
        break;
    case DO_FOLLOW: {
        unsigned origin = net_origin_index(net, effect->origin);
        for (const struct net_end *other = net->ends; other < net->ends + net->end_count; other++)
            assert_false(other != end && other->machine == machine && !other->is_closed &&
                         other->follows[origin]);
        end->follows[origin] = NET_FOLLOWS;
        break;
    }
    case DO_UNFOLLOW: end->follows[net_origin_index(net, effect->origin)] = NET_IDLE; break;
    case DO_REPAIR:
        assert_null(self->repair);
        self->repair = end;
        self->repair_rounds = 3;
        break;
    default:
        assert_int_equal(effect->kind, DO_CANCEL_REPAIR);
        assert_ptr_equal(self->repair, end);
        self->repair = NULL;
    }
}

/* `accepted`: the end that an ON_ACCEPTED is about. */
static inline void net_step_for(struct net *net, unsigned machine, struct membership_event event,
                                struct net_end *accepted)
{
    struct net_machine *self = &net->machines[machine];
    event.now_ms = net->now_ms + self->clock_offset_ms;
    struct membership_effects effects = membership_step(self->m, &event);
    const struct membership_status *status = membership_status(self->m);
    for (const struct membership_effect *effect = effects.list; effect < effects.list + effects.count;
         effect++) {
        switch (effect->kind) {
        case DO_DIAL: net_dial(net, machine, effect); break;
        case DO_ADMIT:
            CHECK(accepted);
            *accepted = (struct net_end){machine, effect->link, .has_hello = true, .hello = effect->hello};
            break;
        case DO_SERVE:
            assert_false(self->serves);
            self->serves = true;
            break;
        case DO_SET_MEMBERS:
            self->members = status->members;
            self->silent = status->silent;
            break;
        case DO_SAVE: net_encode(net, machine, &self->saved); break;
        case DO_REPORT:
            assert_true(strlen(membership_cause_text(effect->cause)) > 0);
            self->reports[effect->cause]++;
            break;
        default: net_carry_out_on_link(net, machine, effect);
        }
    }
    assert_true(self->serves == (status->state == MEMBERSHIP_SERVING));
    assert_true(self->members == status->members && self->silent == status->silent);
}

#define NET_STEP(net, machine, ...) net_step_for(net, machine, (struct membership_event){__VA_ARGS__}, NULL)

static inline uint64_t net_new_origin(struct net *net, struct net_machine *self)
{
    assert_true(net->origin_count < NET_ORIGINS);
    self->origin = net->origin_count++;
    return net->origins[self->origin] = origin_id(prng_next(&net->prng), self->id);
}

static inline void net_load(struct net *net, unsigned machine)
{
    const struct net_machine *self = &net->machines[machine];
    struct net_table saved = self->saved;
    NET_STEP(net, machine, .kind = ON_LOADED, .table = {(const char *)saved.bytes, saved.len},
             .waits_for_data = self->waits_for_data);
}

static inline void net_start(struct net *net, unsigned machine)
{
    struct net_machine *self = &net->machines[machine];
    struct member_address seeds[NET_MACHINES], own = net_address(machine);
    struct membership_options options = {.origin = net_new_origin(net, self),
                                         .cluster_id = (uint64_t)net->now_ms * NET_MACHINES + machine,
                                         .databases = self->databases,
                                         .start_wait_ms = NET_WAIT_MS,
                                         .seeds = seeds};
    for (unsigned i = 1; i < NET_MACHINES; i++)
        if (self->seeds >> i & 1) seeds[options.seed_count++] = net_address(i);
    assert_null(self->m);
    self->m = membership_create(&options);
    CHECK(self->m);
    self->serves = false;
    self->members = UINT64_MAX;
    self->silent = self->side_bytes = self->heard = 0;
    memcpy(self->ring_from, self->seen, sizeof self->seen);
    memset(self->lacks_since, 0, sizeof self->lacks_since);
    if (self->hides_host) own.host[0] = 0;
    NET_STEP(net, machine, .kind = ON_ANNOUNCE, .address = &own);
    if (!self->is_loading) net_load(net, machine);
}

static inline void net_kill(struct net *net, unsigned machine)
{
    membership_destroy(net->machines[machine].m);
    net->machines[machine].m = NULL;
    net->machines[machine].repair = NULL;
    for (struct net_end *end = net->ends; end < net->ends + net->end_count; end++) {
        if (end->machine != machine || !end->link || end->is_closed) continue;
        end->is_closed = true;
        if (!net_other(net, end)->link) net_other(net, end)->is_closed = true;
    }
}

static inline void net_wipe(struct net_machine *machine)
{
    machine->saved.len = 0;
    memset(machine->seen, 0, sizeof machine->seen);
}

static inline void net_clone(struct net_machine *to, const struct net_machine *from)
{
    to->id = from->id;
    to->saved = from->saved;
    memcpy(to->seen, from->seen, sizeof to->seen);
}

static inline void net_meet(struct net *net, unsigned machine, unsigned other)
{
    struct member_address address = net_address(other);
    NET_STEP(net, machine, .kind = ON_MEET, .address = &address);
}

/* ---- one round ---- */

static inline void net_deliver_repair(struct net *net, struct net_end *end, const struct net_machine *peer)
{
    struct net_machine *self = &net->machines[end->machine];
    if (self->repair != end || peer->hangs_repairs) return;
    enum membership_event_kind kind = --self->repair_rounds ? ON_REPAIR_PROGRESS
                                      : peer->fails_repairs ? ON_REPAIR_FAILED
                                                            : ON_REPAIR_DONE;
    if (kind != ON_REPAIR_PROGRESS) self->repair = NULL;
    if (kind == ON_REPAIR_DONE) self->repairs[net_other(net, end)->machine]++;
    for (unsigned o = 0; kind == ON_REPAIR_DONE && o < net->origin_count; o++)
        if (self->seen[o] < peer->seen[o]) self->seen[o] = self->ring_from[o] = peer->seen[o];
    NET_STEP(net, end->machine, .kind = kind, .link = end->link);
}

/* Frames, and every fifth round the peer's report. */
static inline void net_deliver_data(struct net *net, struct net_end *end, const struct net_machine *peer)
{
    struct net_machine *self = &net->machines[end->machine];
    bool reports = net->now_ms / MEMBERSHIP_TICK_MS % 5 == 0;
    for (unsigned o = 0; o < net->origin_count && !end->is_closed; o++) {
        if (self->seen[o] >= peer->seen[o]) continue;
        if (end->follows[o] == NET_FOLLOWS && self->seen[o] < peer->ring_from[o]) {
            end->follows[o] = NET_REFUSED;
            NET_STEP(net, end->machine, .kind = ON_CANNOT_RESUME, .link = end->link,
                     .origin = net->origins[o]);
        } else if (end->follows[o] == NET_FOLLOWS && !peer->withholds) {
            self->seen[o] = peer->seen[o];
            self->lacks_since[o] = 0;
        } else if (reports) {
            if (!self->lacks_since[o]) self->lacks_since[o] = net->now_ms;
            NET_STEP(net, end->machine, .kind = ON_LACKS, .link = end->link, .origin = net->origins[o],
                     .position = self->seen[o], .lag_ms = net->now_ms - self->lacks_since[o]);
        }
    }
}

static inline void net_accept(struct net *net, struct net_end *end)
{
    unsigned from = net_other(net, end)->machine;
    if (net->is_walled[from][end->machine] || net->is_cut[end->machine][from]) return;
    if (net->machines[end->machine].m)
        net_step_for(net, end->machine, (struct membership_event){.kind = ON_ACCEPTED}, end);
    end->is_closed = !end->link;
}

/* What the other end has sent arrives here, in its order: greeting, gossip, data, the close. */
static inline void net_deliver(struct net *net, struct net_end *end)
{
    struct net_end *other = net_other(net, end);
    const struct net_machine *peer = &net->machines[other->machine];
    unsigned machine = end->machine;
    if (end->is_closed || net->is_cut[other->machine][machine]) return;
    if (prng_below(&net->prng, 100) < net->loss_percent) return;
    if (!end->link) {
        net_accept(net, end);
    } else if (other->has_hello && peer->secret != net->machines[machine].secret) {
        NET_STEP(net, machine, .kind = ON_CLOSED, .link = end->link, .cause = CAUSE_SECRET);
    } else if (other->has_hello) {
        struct member_address observed = net_address(machine);
        other->has_hello = false;
        NET_STEP(net, machine, .kind = ON_HELLO, .link = end->link, .hello = other->hello,
                 .address = &observed);
    } else if (other->gossip.len) {
        struct net_table gossip = other->gossip;
        other->gossip.len = 0;
        NET_STEP(net, machine, .kind = ON_GOSSIP, .link = end->link, .state = other->state,
                 .table = {(const char *)gossip.bytes, gossip.len});
    } else if (other->is_closed) {
        NET_STEP(net, machine, .kind = ON_CLOSED, .link = end->link, .cause = CAUSE_NETWORK);
    }
    if (end->is_closed || other->is_closed || !end->is_open || !other->is_open) return;
    if (net->is_cut[machine][other->machine]) return;
    net_deliver_repair(net, end, peer);
    if (!end->is_closed && end->is_open) net_deliver_data(net, end, peer);
}

static inline void net_run(struct net *net, int64_t ms)
{
    for (; ms > 0; ms -= MEMBERSHIP_TICK_MS) {
        net->now_ms += MEMBERSHIP_TICK_MS;
        for (unsigned i = 1; i < NET_MACHINES; i++) {
            struct net_machine *self = &net->machines[i];
            if (!self->m) continue;
            NET_STEP(net, i, .kind = ON_SIDE_BYTES, .bytes = self->side_bytes, .limit_bytes = NET_BACKLOG,
                     .heard = self->heard);
        }
        for (unsigned i = 0; i < net->end_count; i++) net_deliver(net, &net->ends[i]);
    }
}

/* ---- what tests look at ---- */

/* The machine from which `machine` takes the changes of the last origin of `of`; 0: none. */
static inline unsigned net_source(struct net *net, unsigned machine, unsigned of)
{
    uint64_t link = membership_route(net->machines[machine].m, net->origins[net->machines[of].origin]);
    return link ? net_other(net, net_find_end(net, machine, link))->machine : 0;
}

static inline bool net_have_same_data(const struct net *net, unsigned a, unsigned b)
{
    return !memcmp(net->machines[a].seen, net->machines[b].seen, sizeof net->machines[a].seen);
}

static inline bool net_have_same_table(const struct net *net, unsigned a, unsigned b)
{
    const struct net_table *first = &net->machines[a].saved, *second = &net->machines[b].saved;
    return first->len && first->len == second->len && !memcmp(first->bytes, second->bytes, first->len);
}

/* Machines 1 to `count` have their number as ID, and all of them as seeds. None runs yet. */
static inline struct net *net_create(uint64_t seed, unsigned count)
{
    struct net *net = calloc(1, sizeof *net);
    CHECK(net);
    prng_seed(&net->prng, seed);
    for (unsigned i = 1; i < NET_MACHINES; i++) {
        net->machines[i].id = i;
        net->machines[i].databases = 16;
        net->machines[i].seeds = (2U << count) - 2;
    }
    return net;
}

static inline void net_destroy(struct net *net)
{
    for (unsigned i = 1; i < NET_MACHINES; i++) membership_destroy(net->machines[i].m);
    free(net);
}

#endif
