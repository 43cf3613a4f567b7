/* The cluster thread's part of an adoption: when it is this node's turn. See adoption.h. */
#include "cluster/adopt/survey.h"

#include "cluster/internal.h"
#include "cluster/link/seeds.h"

#define MAJORITY_US 10000000 /* data of 0.1.0 waits so long for all seeds, as that release did */
#define OLD_DIAL_US 1000000  /* a member of 0.1.0 dials a peer that it misses more often than this */
#define SPREAD_US   5000000

struct adoption_turn {
    struct survey survey;
    enum adoption_phase phase; /* at the last step */
    int64_t since_us;          /* ... and since when, or when it last waited for a member of 0.1.0 */
    int64_t start_wait_us;
    bool is_source; /* cluster-upgrade-source */
    int64_t waited_ms;
};

/* What the survey has found. */
struct findings {
    unsigned nodes, answered, pending; /* this node counts as one that has answered */
    unsigned ahead;                    /* a node whose turn it is, or 0 */
    uint64_t waiters;                  /* a bit for each node that waits for its turn */
    bool has_member, has_serving, has_loader;
};

static void count_seeds(const struct cluster_thread *t, struct findings *found)
{
    for (unsigned i = 0; i < t->shared->adoption->seed_count; i++) {
        const struct survey_seed *seed = &t->adoption->survey.seeds[i];
        if (seed->is_self) continue;
        found->nodes++;
        found->answered += seed->result == SURVEY_ANSWERED;
        found->pending += seed->result == SURVEY_PENDING;
    }
}

static struct findings find(const struct cluster_thread *t)
{
    const struct adoption *adoption = t->shared->adoption;
    const bool is_empty = atomic_load(&adoption->data) == ADOPTION_EMPTY;
    const int64_t rank_ms = atomic_load(&adoption->rank_ms);
    struct findings found = {.nodes = 1, .answered = 1};
    count_seeds(t, &found);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const struct standing *other = survey_standing(&t->adoption->survey, node);
        if (!other) continue;
        found.has_loader |= other->phase == ADOPTION_LOADING;
        found.has_member |= other->phase >= ADOPTION_JOINS;
        found.has_serving |= other->serves;
        if (other->phase == ADOPTION_SURVEYS) found.waiters |= node_id_bit(node);
        if (other->phase == ADOPTION_LOADING || other->phase == ADOPTION_MEMBER) continue;
        const bool is_newer =
            other->rank_ms > rank_ms || (other->rank_ms == rank_ms && node < t->shared->node);
        if (other->phase == ADOPTION_FOLLOWS ||
            (other->data != ADOPTION_EMPTY && (is_empty || is_newer || other->phase > ADOPTION_FOLLOWS)))
            found.ahead = node;
    }
    return found;
}

static void enter(struct cluster_thread *t, enum adoption_phase phase)
{
    atomic_store(&t->shared->adoption->phase, phase);
    t->host.wake_shards(t->host.context, UINT64_MAX);
}

/* ---- members of 0.1.0 ---- */

/* A seed that has run 0.1.0 since this node's start has newer data than this node. So it is awaited even
 * after it has stopped, and whether or not most seeds answer. A basis shows that the cluster has gone on
 * without it. */
static bool awaits_old_seed(struct cluster_thread *t, unsigned index)
{
    const struct adoption *adoption = t->shared->adoption;
    const struct survey_seed *seed = &t->adoption->survey.seeds[index];
    const struct member_address *address = &adoption->seeds[index];
    if (seed->result == SURVEY_OLD) {
        cluster_complain(t, "Node %u at %.64s:%u: %s", seed->old_node, address->host, address->port,
                         membership_cause_text(CAUSE_OLD_RELEASE));
        cluster_complain(t, "%s", membership_cause_text(CAUSE_WAITS_FOR_UPGRADE));
        return true;
    }
    if (!seed->old_node || buffer_len(&adoption->basis)) return false;
    if (seed->result != SURVEY_ANSWERED)
        cluster_complain(t,
                         "Node %u at %.64s:%u ran 0.1.0 until it stopped, and has newer data than this node. "
                         "Start it with this version. If it is gone for good, restart this node",
                         seed->old_node, address->host, address->port);
    return true;
}

/* Converting the data beside a running member of 0.1.0 would split the cluster in two. */
static bool awaits_old_members(struct cluster_thread *t)
{
    const struct survey *survey = &t->adoption->survey;
    uint64_t listed = node_id_bit(t->shared->node);
    bool waits = false;
    for (unsigned i = 0; i < t->shared->adoption->seed_count; i++) {
        waits |= awaits_old_seed(t, i);
        listed |= node_id_bit(survey->seeds[i].old_node);
    }
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const int64_t dialled_us = survey->old_dialled_us[node];
        if (!dialled_us || t->now_us >= dialled_us + SURVEY_FRESH_US || listed & node_id_bit(node)) continue;
        /* If it has been upgraded since it dialled, it has a standing. */
        if (survey->heard_us[node] > dialled_us) continue;
        cluster_complain(t, "Node %u: %s", node, membership_cause_text(CAUSE_OLD_RELEASE));
        cluster_complain(t, "%s", membership_cause_text(CAUSE_WAITS_FOR_UPGRADE));
        waits = true;
    }
    return waits;
}

/* ---- this node's turn ---- */

/* Could a node that has not answered have newer data of the same cluster of 0.1.0? */
static bool awaits_former_peers(struct cluster_thread *t, const struct findings *found, int64_t waited_us)
{
    const struct adoption *adoption = t->shared->adoption;
    if (buffer_len(&adoption->basis)) return false;
    if (found->has_loader) return true;
    if (found->answered == found->nodes) /* its seeds may not name all former peers */
        return waited_us < OLD_DIAL_US &&
               (unsigned)__builtin_popcountll(atomic_load(&adoption->former_nodes)) > found->nodes;
    if (t->adoption->is_source) return false;
    if (waited_us < MAJORITY_US) return true;
    if (2 * found->answered > found->nodes) return false;
    cluster_complain(
        t, "This node has data from 0.1.0, and most of its seeds do not answer, which may have newer "
           "data. Start them, or start this node with cluster-upgrade-source yes");
    return true;
}

/* Shares overlap. A seed that does not answer may be adding the same keys, which would double each list. */
static bool awaits_other_shares(struct cluster_thread *t, const struct findings *found, bool is_late)
{
    if (!atomic_load(&t->shared->adoption->is_share) || found->answered == found->nodes) return false;
    if (is_late)
        cluster_complain(t, "This node has loaded one node's share of a cluster, and adds it only when all "
                            "its seeds answer. Start them, or remove them from cluster-seeds");
    return true;
}

static bool is_turn(struct cluster_thread *t, const struct findings *found)
{
    const struct adoption_turn *turn = t->adoption;
    const int64_t waited_us = t->now_us - turn->since_us;
    const bool is_late = waited_us >= turn->start_wait_us;
    if (found->ahead && waited_us > MAJORITY_US)
        cluster_complain(
            t, "This node waits for node %u to bring its data into the cluster. See that node's log",
            found->ahead);
    if (found->ahead) return false;
    switch ((enum adoption_data)atomic_load(&t->shared->adoption->data)) {
    case ADOPTION_EMPTY: return found->has_member || is_late || (!found->pending && !found->has_loader);
    case ADOPTION_PLAIN:
        if (found->pending || awaits_other_shares(t, found, is_late)) return false;
        return found->has_member || (!found->has_loader && (found->answered == found->nodes || is_late));
    default: return !found->pending && !awaits_former_peers(t, found, waited_us);
    }
}

static void take_turn(struct cluster_thread *t, const struct findings *found)
{
    struct adoption *adoption = t->shared->adoption;
    const bool is_empty = atomic_load(&adoption->data) == ADOPTION_EMPTY;
    /* Nodes that wait for their own turn do not link, so the membership would wait for them in vain. */
    if (!is_empty && !found->has_member)
        t->adoption->waited_ms = t->adoption->start_wait_us / 1000;
    else
        t->adoption->waited_ms = is_empty ? (t->now_us - t->adoption->since_us) / 1000 : 0;
    adoption->has_serving_peer = found->has_serving;
    if (!is_empty) atomic_store(&t->shared->waits_for_data, false);
    const bool has_work = !is_empty || atomic_load(&adoption->rests) || buffer_len(&adoption->basis);
    enter(t, has_work ? ADOPTION_STASHES : ADOPTION_MEMBER);
}

static bool has_spread(const struct cluster_thread *t)
{
    const uint64_t position = atomic_load(&t->shared->shards[0].position);
    /* Imported keys travel by repairs, which begin later than a client may look for them on a peer. */
    const bool is_awaited = find(t).waiters || atomic_load(&t->shared->adoption->data) == ADOPTION_PLAIN;
    if (!is_awaited || t->now_us > t->adoption->since_us + SPREAD_US) return true;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN && t->own->acked[link->log->node] < position) return false;
    return true;
}

static void advance(struct cluster_thread *t, enum adoption_phase phase)
{
    if (phase == ADOPTION_SURVEYS) {
        const struct findings found = find(t);
        if (awaits_old_members(t))
            t->adoption->since_us = t->now_us;
        else if (is_turn(t, &found))
            take_turn(t, &found);
    } else if (phase == ADOPTION_SPREADS && has_spread(t)) {
        enter(t, ADOPTION_MEMBER);
        if (!t->shared->is_causal || causal_stages(t)) cluster_serve(t, true);
    }
}

/* No member may wait for the keys of a node that may never be admitted. */
static bool takes_part(const struct cluster_thread *t)
{
    return identity_has_reached(t, FOUNDING_AGREED);
}

static void adoption_step(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    struct adoption_turn *turn = t->adoption;
    const enum adoption_phase phase = adoption_phase(cluster);
    if (phase != turn->phase) turn->since_us = t->now_us;
    turn->phase = phase;
    survey_step(&turn->survey,
                phase != ADOPTION_LOADING && phase != ADOPTION_MEMBER && !t->stop_us && takes_part(t));
    if (t->stop_us) return;
    if (!identity_has_reached(t, FOUNDING_JOINING)) {
        turn->since_us = t->now_us;
        return;
    }
    advance(t, phase);
    if (!atomic_load(&cluster->is_loaded) && adoption_phase(cluster) >= ADOPTION_JOINS)
        atomic_store(&cluster->is_loaded, true);
}

int64_t adoption_waited_ms(const struct cluster_thread *t)
{
    return t->adoption->waited_ms;
}

uint64_t adoption_waiting_peers(const struct cluster_thread *t)
{
    return find(t).waiters;
}

bool adoption_awaits_peer(const struct cluster_thread *t)
{
    return adoption_phase(t->shared) == ADOPTION_SURVEYS && find(t).ahead;
}

bool adoption_lets_serve(struct cluster_thread *t)
{
    if (adoption_phase(t->shared) == ADOPTION_MEMBER) return true;
    if (adoption_phase(t->shared) == ADOPTION_JOINS) enter(t, ADOPTION_WRITES);
    return false;
}

/* ---- life, and the survey's connections ---- */

static bool adoption_create(struct cluster_thread *t, const struct config *config)
{
    struct adoption *adoption = t->shared->adoption = calloc(1, sizeof *adoption);
    struct adoption_turn *turn = t->adoption;
    if (!adoption) return false;
    turn->survey.thread = t;
    turn->start_wait_us = config->cluster_start_wait_ms * 1000;
    turn->is_source = config->cluster_upgrade_source;
    return seeds_parse(config->cluster_seeds.ptr, adoption->seeds, &adoption->seed_count);
}

static void adoption_destroy(struct cluster_thread *t)
{
    if (t->shared->adoption) buffer_free(&t->shared->adoption->basis);
    free(t->shared->adoption);
}

void adoption_accept(struct cluster_thread *t, io_socket socket)
{
    survey_accept(&t->adoption->survey, socket);
}

bool adoption_complete(struct cluster_thread *t, const struct io_completion *completion)
{
    return survey_complete(&t->adoption->survey, completion);
}

bool adoption_answer(struct cluster_thread *t, struct slice hello, struct buffer *out)
{
    return takes_part(t) && survey_answer(&t->adoption->survey, hello, out);
}

bool adoption_close(struct cluster_thread *t)
{
    return survey_close(&t->adoption->survey);
}

const struct cluster_protocol adoption_protocol = {PROTOCOL_STATE(adoption), .start = adoption_create,
                                                   .destroy = adoption_destroy, .prepare = adoption_step};
