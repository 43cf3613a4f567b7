/* The steps of the lease: what it has heard, whom it owes a message, and when it must run again. */
#include "cluster/home/lease/internal.h"

#include <stdlib.h>

static void begin(struct lease *lease, int64_t now_us)
{
    lease->now_us = lease->heartbeat_us = lease->broadcast_us = lease->status.due_us = now_us;
    lease->lost_us = lease->promised_us = lease->handover_after_us = now_us;
    lease->bound_until_us = lease->vote_ends_us = LONG_AGO_US;
    lease->ready_us = now_us + LEASE_US;
}

void lease_restart(struct lease *lease, int64_t now_us)
{
    *lease = (struct lease){
        .status = {.record = lease->status.record, .record_version = lease->status.record_version},
        .origin = lease->origin,
        .serial = lease->serial,
        .born_us = lease->born_us,
        .highest_term = lease->highest_term,
        .disk_use = DISK_DONE};
    begin(lease, now_us);
    lease_update_record(lease);
}

struct lease *lease_create(uint64_t origin, int64_t now_us, const struct lease_record *record, bool is_whole)
{
    struct lease *lease = calloc(1, sizeof *lease);
    if (!lease) return NULL;
    lease->origin = origin;
    lease->born_us = now_us;
    lease->started_whole = is_whole;
    if (record) lease->status.record = *record;
    lease->highest_term = record ? record->promised : 0;
    begin(lease, now_us);
    return lease;
}

void lease_destroy(struct lease *lease)
{
    free(lease);
}

const struct lease_status *lease_status(const struct lease *lease)
{
    return &lease->status;
}

static struct node_state own_state(const struct lease *lease)
{
    const struct lease_status *status = &lease->status;
    const struct lease_facts *facts = &lease->facts;
    bool leads = role_leads(status->role);
    return (struct node_state){
        .role = status->role,
        .flags = (is_free(lease) ? NODE_IS_FREE : 0) |
                 (lease->standing != STANDING_LOST ? NODE_IS_TRUSTED : 0) |
                 (status->may_vote ? NODE_MAY_VOTE : 0) | (status->serves_until_us ? NODE_HAS_LEASE : 0) |
                 (leads && status->serving_term ? NODE_IS_SERVING : 0) |
                 (has_all_seeds(lease) ? NODE_HAS_ALL_SEEDS : 0) | (facts->wants_home ? NODE_WANTS_HOME : 0) |
                 (facts->is_witness ? NODE_IS_WITNESS : 0) |
                 (facts->is_stopping || facts->health != LEASE_SOUND ? NODE_IS_STOPPING : 0),
        .group = status->group,
        .term = lease->campaign ? lease->campaign : status->term,
        .promised = lease->promised,
        .vote = lease->now_us < lease->vote_ends_us && !status->term ? lease->voted : 0,
        .successor = lease->successor,
    };
}

static bool is_dormant(const struct lease *lease)
{
    return !lease->facts.wants_home && !lease->status.group;
}

static void owe_messages(struct lease *lease, uint64_t new_links, bool has_new_log)
{
    struct lease_status *status = &lease->status;
    uint64_t audience = is_dormant(lease) ? lease->heard : lease->facts.linked;
    uint64_t home = status->role == LEASE_FOLLOWER && status->term ? bit_of(status->term) : 0;
    struct node_state state = own_state(lease);
    uint64_t news = memcmp(&state, &lease->state, sizeof state) ? audience : new_links & audience;
    lease->state = state;
    if (lease->now_us >= lease->heartbeat_us) {
        lease->heartbeat_us = lease->now_us + HEARTBEAT_US;
        if (!is_dormant(lease) && !(home & lease->heard)) lease->asks = audience;
    }
    if (role_leads(status->role)) lease->asks |= news;
    if (lease->now_us >= lease->broadcast_us && lease->facts.held != lease->broadcast_held) {
        lease->broadcast_us = lease->now_us + BROADCAST_US;
        lease->broadcast_held = lease->facts.held;
        news = audience;
    }
    lease->asks &= lease->facts.linked;
    status->send_to = (status->send_to | news | lease->asks | (has_new_log ? home : 0)) & lease->facts.linked;
}

static void set_due(struct lease *lease)
{
    struct lease_status *status = &lease->status;
    int64_t ends_us[] = {lease->ready_us,        lease->bound_until_us, lease->vote_ends_us,
                         lease->defers_until_us, lease->role_ends_us,   status->serves_until_us};
    status->due_us = is_dormant(lease) && !lease->heard ? lease->now_us + LEASE_US : lease->heartbeat_us;
    for (size_t i = 0; i < sizeof ends_us / sizeof *ends_us; i++)
        if (ends_us[i] > lease->now_us && ends_us[i] < status->due_us) status->due_us = ends_us[i];
    if (status->role == LEASE_RESIGNING && lease->successor) status->due_us = lease->now_us;
}

static void note_term(struct lease *lease, uint64_t term)
{
    if (term > lease->highest_term) lease->highest_term = term;
}

static void update_heard(struct lease *lease)
{
    lease->known &= lease->facts.linked;
    lease->heard = lease->status.stalled = lease->status.dormant = 0;
    FOR_EACH_NODE(node, lease->known) {
        if (lease->now_us < lease->peers[node].heard_us + SILENCE_US) lease->heard |= bit_of(node);
        if (lease->peers[node].said.more.health == LEASE_STALLED) lease->status.stalled |= bit_of(node);
    }
    lease->status.heard = lease->heard;
    FOR_EACH_NODE(node, lease->status.group ? 0 : lease->heard) {
        const struct peer *peer = &lease->peers[node];
        if (!says(peer, NODE_WANTS_HOME) && !peer->said.state.group) lease->status.dormant |= bit_of(node);
    }
}

static void advance(struct lease *lease, const struct lease_facts *facts)
{
    uint64_t new_links = facts->linked & ~lease->facts.linked;
    bool has_new_log = memcmp(&facts->log, &lease->facts.log, sizeof facts->log) != 0;
    if (has_new_log && !facts->log.group) lease_lose_log(lease);
    if (facts->acks_after_sync && facts->log.term == lease->facts.log.term && facts->held < facts->log.index)
        has_new_log = false;
    has_new_log |= facts->held != lease->facts.held;
    lease->facts = *facts;
    lease->facts.linked &= ~bit_of(lease->origin);
    note_term(lease, facts->log.term);
    if (lease->now_us >= lease->successor_ends_us) lease->successor = 0;
    update_heard(lease);

    lease_choose_group(lease);
    lease_follow(lease);
    if (role_leads(lease->status.role)) lease_lead(lease);
    if (!role_leads(lease->status.role)) {
        lease_elect(lease);
        if (role_leads(lease->status.role)) lease_lead(lease);
    }

    lease_update_record(lease);
    owe_messages(lease, new_links, has_new_log);
    set_due(lease);
    lease_check_invariants(lease);
}

static bool are_same(const struct lease_facts *a, const struct lease_facts *b)
{
    return !memcmp(&a->log, &b->log, sizeof a->log) && a->held == b->held && a->health == b->health &&
           a->members == b->members && a->forgotten == b->forgotten && a->linked == b->linked &&
           a->writer_term == b->writer_term && a->has_all_seeds == b->has_all_seeds &&
           a->wants_home == b->wants_home && a->is_witness == b->is_witness &&
           a->is_stopping == b->is_stopping && a->cannot_store_vote == b->cannot_store_vote;
}

void lease_step(struct lease *lease, const struct lease_facts *facts)
{
    if (facts->now_us > lease->now_us) lease->now_us = facts->now_us;
    if (lease->now_us >= lease->status.due_us || facts->hands_over || !are_same(facts, &lease->facts))
        advance(lease, facts);
}

static void note_message(struct lease *lease, uint64_t origin, const struct lease_message *message)
{
    struct peer *peer = &lease->peers[origin % ORIGIN_NODES];
    bool is_new = peer->origin != origin;
    if (!is_new && message->serial <= peer->said.serial) return; /* from a link that has been replaced */
    if (is_new || message->asks || !(lease->known & bit_of(origin))) lease->status.send_to |= bit_of(origin);
    lease->known |= bit_of(origin);
    if (is_new) *peer = (struct peer){.origin = origin};
    peer->said = *message;
    peer->heard_us = lease->now_us;
    peer->echoed_us = message->to == lease->origin ? lease->born_us + (int64_t)message->echo : LONG_AGO_US;
    note_term(lease, message->state.term);
    note_term(lease, message->state.promised);
    note_term(lease, message->log.term);
    lease_check_disks(lease, peer);
}

bool lease_receive(struct lease *lease, const struct lease_facts *facts, uint64_t origin,
                   struct slice message)
{
    struct lease_message decoded;
    if (!lease_message_decode(&decoded, origin, message)) return false;
    if (decoded.to == lease->origin && (int64_t)decoded.echo > lease->now_us - lease->born_us) return false;
    if (facts->now_us > lease->now_us) lease->now_us = facts->now_us;
    /* Membership reports a rival with this node's ID. */
    if (bit_of(origin) != bit_of(lease->origin)) note_message(lease, origin, &decoded);
    advance(lease, facts);
    return true;
}

size_t lease_write(struct lease *lease, unsigned node, uint8_t out[LEASE_MESSAGE_MAX])
{
    CHECK(node < ORIGIN_NODES);
    struct lease_message message = {
        .state = lease->state,
        .log = lease->facts.log,
        .serial = ++lease->serial,
        .stamp = (uint64_t)(lease->now_us - lease->born_us),
        .to = lease->peers[node].origin,
        .echo = lease->peers[node].said.stamp,
        .asks = lease->asks >> node & 1,
        .more = {.held = lease->facts.held,
                 .stored = lease->facts.stored,
                 .followed = lease->followed,
                 .health = lease->facts.health,
                 .relies_on_disk = lease->disk_use == DISK_RELIED_ON,
                 .doubts = lease->peers[node].is_doubted,
                 .remembers = lease->status.record.group != 0},
    };
    lease->status.send_to &= ~bit_of(node);
    lease->asks &= ~bit_of(node);
    return lease_message_encode(&message, out);
}

void lease_report_to(struct lease *lease, unsigned node)
{
    if (!is_dormant(lease)) lease->status.send_to |= bit_of(node) & lease->facts.linked;
}

uint64_t lease_find_holders(const struct lease *lease, uint64_t index)
{
    const uint64_t term = lease->status.term;
    uint64_t holders = 0;
    /* Idle followers speak only to the home, so only there does silence mean anything. */
    FOR_EACH_NODE(node, role_leads(lease->status.role) ? lease->heard : lease->known) {
        const struct peer *peer = &lease->peers[node];
        if (says(peer, NODE_MAY_VOTE) && !says(peer, NODE_IS_STOPPING) && peer->said.state.term == term &&
            peer->said.log.term == term && peer->said.more.held >= index)
            holders |= bit_of(node);
    }
    return holders;
}
