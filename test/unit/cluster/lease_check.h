/* The state of the simulated cluster of lease_net.h, and the checks of the invariants of lease.h on it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/prng.h"
#include "cluster/home/lease/internal.h"

#define NODES        5
#define ENTRIES_MAX  2048
#define QUEUE_MAX    512
#define GROUPS_MAX   64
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

enum packet_kind { PACKET_LEASE, PACKET_FOLLOW, PACKET_ENTRIES, PACKET_COPY_END };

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

/* What a node has stored, as in src/cluster/home/disk.c. */
struct disk {
    struct lease_record record;
    bool is_whole; /* if the log that a start finds is not before `floor` */
    unsigned floor;
    unsigned log; /* as far as it is synced */
};

struct node {
    struct lease *lease; /* NULL: it is down */
    const struct lease_status *status;
    struct lease_facts facts;
    uint64_t origin;
    uint64_t asked_term; /* whose home it has asked for entries, on the present link */
    unsigned request;
    unsigned log, held;
    struct disk disk;
    uint64_t record_version;   /* on the disk */
    int64_t store_us, sync_us; /* when the record and the log reach the disk */
    bool syncs_always;
    bool has_old_disk;      /* and has not yet stored that it knows */
    bool had_old_disk;      /* at its start */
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
    bool is_loss_reported;
};

struct net {
    struct prng prng;
    int64_t now_us, writer_delay_us, copy_us, store_delay_us, sync_delay_us;
    uint64_t forgotten; /* by any node */
    unsigned entry_count, messages, copies, terms_served, reports, detachments;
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

static inline bool net_has_had_loss(const struct net *net)
{
    for (unsigned i = 0; i < GROUPS_MAX; i++)
        if (net->groups[i].may_lose_entries) return true;
    return false;
}

static inline void net_lose_state(struct net *net, struct node *node)
{
    node->intact_group = 0;
    net_note_loss(net);
}

static inline void net_replace_log(struct net *net, struct node *node, unsigned log)
{
    if (log != node->log) net_lose_state(net, node);
    node->log = log;
}

static inline unsigned net_add_entry(struct net *net, struct home_mark mark, unsigned before)
{
    assert_true(net->entry_count < ENTRIES_MAX);
    net->entries[net->entry_count] = (struct entry){mark, before};
    return net->entry_count++;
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
    if (!net_includes(net, node->log, group->committed)) {
        assert_true(group->may_lose_entries);
        assert_true(group->is_loss_reported);
        group->committed = 0;
    }
    if (!status->serving_term || status->term == group->term) return;
    assert_true(group->may_lose_entries || status->term > group->term);
    group->term = status->term;
    net->terms_served++;
}

/* Invariants 2, 5 and 7. */
static inline void net_check_commit(struct net *net, unsigned id, struct group *group)
{
    const struct node *node = &net->nodes[id];
    const struct lease_status *status = node->status;
    const struct home_mark *mark = net_mark(net, node->log);
    if (mark->voters && mark->voters != status->voters)
        assert_true(status->committed && status->committed >= mark->voters_index);
    if (!status->committed) return;
    assert_true(status->committed <= net_mark(net, node->held)->index);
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
    if (status->may_vote && !node->has_old_disk) node->intact_group = status->group;
    if (status->has_old_disk && !node->had_old_disk) /* only a loss lets terms and logs go back */
        assert_true(net->reports || net_has_had_loss(net));
    net_check_election(net, id);
    if (!role_leads(status->role)) {
        node->lease_ends_us = 0;
        return;
    }
    struct group *group = net_group(net, status->group);
    net->reports += status->may_lack_entries && !group->is_loss_reported;
    group->is_loss_reported |= status->may_lack_entries;
    if (status->serves_until_us) net_check_lease(net, id, group);
    net_check_commit(net, id, group);
}
