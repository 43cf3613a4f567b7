/* Decides by names and IDs whether a handshake becomes a link. See identity.h.
 *
 * CLUSTER MERGE changes one node's ID. Its greetings then name its former ID and members, which follow. */
#include <inttypes.h>

#include "base/moment.h"
#include "cluster/barrier/barrier.h"
#include "cluster/internal.h"
#include "persist/archive/timeline.h"

#define ALARM_US 10000000 /* members dial each other more often, even forgotten ones */

struct split_state {
    int64_t heard_us;    /* from a node with `other_id` */
    bool is_former_peer; /* that node has the node ID of a member */
    uint64_t merged_id, merged_members;
};

/* ---- greetings ---- */

void identity_greet(struct cluster_link *link)
{
    const struct cluster_thread *t = link->thread;
    const struct founding_state own = newcomer_state(t);
    link->own.timeline = atomic_load(&t->shared->timeline);
    link->own.is_blank = newcomer_takes_any_id(t) || newcomer_is_vacant(t);
    link->own.identity =
        (struct identity_greeting){.source = own.source,
                                   .partitions = own.partitions,
                                   .founders = own.founders,
                                   .stage = own.stage,
                                   .flags = own.flags | (own.source ? FOUNDING_HAS_SOURCE : 0),
                                   .merged_id = t->split->merged_id,
                                   .merged_members = t->split->merged_members};
    memcpy(link->own.identity.name, t->shared->identity.name, CLUSTER_NAME_MAX);
}

static bool is_valid(const struct identity_greeting *said)
{
    return identity_is_valid_name((struct slice){said->name, strnlen(said->name, CLUSTER_NAME_MAX)}) &&
           said->stage <= FOUNDING_MEMBER;
}

static struct founding_state read_state(const struct link_greeting *greeting)
{
    const struct identity_greeting *said = &greeting->identity;
    struct founding_state state = {.id = greeting->timeline,
                                   .founders = said->founders,
                                   .node = (uint8_t)origin_node(greeting->origin),
                                   .stage = said->stage,
                                   .flags = said->flags,
                                   .source = (uint32_t)said->source,
                                   .partitions = said->partitions};
    if (greeting->version >= PROTOCOL_0_6) return state;
    /* In 0.5.0 a node without a name is always a member, and a source has no name. */
    if (!said->name[0]) state.stage = FOUNDING_MEMBER;
    if (!said->name[0]) state.flags = FOUNDING_IS_READY;
    state.source = state.flags & FOUNDING_HAS_SOURCE ? UINT32_MAX : 0;
    state.partitions = (struct bitmap256){};
    return state;
}

/* ---- another ID ---- */

static void end_merge(struct cluster_thread *t, uint64_t former, int error)
{
    if (error) {
        cluster_complain(t, "This node cannot store the cluster's ID in `dir`: %s", strerror(-error));
        return;
    }
    *t->split = (struct split_state){.merged_id = former, .merged_members = t->status->nodes};
    atomic_store(&t->shared->identity.split_since_us, 0);
    cluster_say(t, CONFIG_LOG_WARNING,
                "Merging the cluster %016" PRIx64 " into %016" PRIx64 " (CLUSTER MERGE)", former,
                atomic_load(&t->shared->timeline));
}

/* False: it has to be tried again. */
static bool merge(struct cluster_thread *t, uint64_t id)
{
    return id == atomic_load(&t->shared->timeline) || cluster_change_timeline(t, id, true, end_merge);
}

static bool is_merged_by(const struct link_greeting *node, const struct link_greeting *peer)
{
    return peer->identity.merged_id == node->timeline &&
           peer->identity.merged_members & node_id_bit(origin_node(node->origin));
}

static void raise_alarm(const struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    const unsigned node = link->theirs.node;
    const uint64_t theirs = link->theirs.timeline;
    const struct barrier_record own_load = link->own.load.record, their_load = link->theirs.load.record;
    struct identity_shared *shared = &t->shared->identity;
    const uint64_t own = atomic_load(&t->shared->timeline);
    char time[MOMENT_TEXT_MAX];
    const bool is_new = !atomic_load(&shared->split_since_us);
    if (is_new || theirs == atomic_load(&shared->other_id)) {
        atomic_store(&t->shared->barrier->forbids_merge, !barrier_may_link(&own_load, &their_load));
        t->split->heard_us = t->now_us;
        t->split->is_former_peer =
            t->status->nodes & ~node_id_bit(t->shared->node) & node_id_bit(origin_node(link->theirs.origin));
    }
    if (is_new) {
        atomic_store(&shared->other_id, theirs);
        atomic_store(&shared->split_since_us, t->now_us);
    }
    if (timeline_restore_ms(theirs) && (!timeline_restore_ms(own) || timeline_is_later(theirs, own)))
        cluster_complain(t,
                         "Node %u is not linked: it was restored to %s with restore-at, and this node's data "
                         "would undo that. To join it, stop this node and empty its data directory",
                         node, moment_write(timeline_restore_ms(theirs), time));
    else if (timeline_restore_ms(own))
        cluster_complain(t,
                         "Node %u is not linked: this node was restored to %s with restore-at, and that "
                         "node's data would undo it. Stop that node and empty its data directory",
                         node, moment_write(timeline_restore_ms(own), time));
    else
        cluster_complain(
            t,
            "TWO CLUSTERS: node %u is not linked, because its cluster was founded separately. Stop "
            "the nodes of one and empty their data directories, or run CLUSTER MERGE %016" PRIx64 " here",
            node, theirs);
}

/* The peer is a member. If both are vacant, or two merges contradict each other, the lower ID stays. */
static void meet_other_id(struct cluster_link *link, const struct founding_state *member)
{
    struct cluster_thread *t = link->thread;
    const struct link_greeting *own = &link->own;
    const struct link_greeting *theirs = &link->theirs;
    const bool peer_follows = is_merged_by(theirs, own);
    const bool is_lower = theirs->timeline < own->timeline;
    if (newcomer_is_vacant(t) && (!theirs->is_blank || is_lower))
        newcomer_begin_again(t, member);
    else if (is_merged_by(own, theirs) && identity_is_member(t) && (!peer_follows || is_lower))
        merge(t, theirs->timeline);
    else if (!theirs->is_blank && !peer_follows)
        raise_alarm(link);
}

/* ---- the check ---- */

/* It goes by the two greetings, so that both ends come to the same result. */
static bool may_link(struct cluster_link *link)
{
    const char *own_name = link->own.identity.name;
    const char *name = link->theirs.identity.name;
    const struct founding_state own = read_state(&link->own);
    const struct founding_state theirs = read_state(&link->theirs);
    const bool has_other_name = *own_name && *name && strcmp(own_name, name) != 0;
    newcomer_hear(link, has_other_name ? NULL : &theirs);
    if (link->has_failed || !link->id || !link->theirs.link) return false;
    if (cluster_is_between_timelines(link->thread)) return false;
    if (has_other_name) {
        cluster_complain(link->thread,
                         "Node %u is not linked: its cluster-name is %s. Correct that, or cluster-seeds",
                         theirs.node, name);
        return false;
    }
    if (MUTANT(old_disk_is_admitted) && founding_may_link(&own, &theirs)) return true;
    if (theirs.id != own.id && theirs.stage == FOUNDING_MEMBER && !newcomer_takes_any_id(link->thread))
        meet_other_id(link, &theirs);
    return theirs.id == own.id && founding_may_link(&own, &theirs);
}

bool identity_check(struct cluster_link *link)
{
    if (!is_valid(&link->theirs.identity))
        link_fail(link, CAUSE_MALFORMED);
    else if (!may_link(link))
        link_fail(link, CAUSE_NETWORK);
    return !link->has_failed;
}

bool identity_seems_replaced(const struct cluster_thread *t)
{
    return atomic_load(&t->shared->identity.split_since_us) && t->split->is_former_peer && !t->status->linked;
}

static void tick(struct cluster_thread *t)
{
    struct identity_shared *shared = &t->shared->identity;
    if (atomic_exchange(&shared->wants_merge, false) && !merge(t, atomic_load(&shared->merge_id)))
        atomic_store(&shared->wants_merge, true);
    if (t->now_us > t->split->heard_us + ALARM_US) atomic_store(&shared->split_since_us, 0);
}

const struct cluster_protocol split_protocol = {PROTOCOL_STATE(split), .tick = tick};
