/* Gathers the facts for membership/founding.h, and carries out its decisions. See identity.h. */
#include <inttypes.h>
#include <stdio.h>

#include "cluster/adopt/adoption.h"
#include "cluster/internal.h"
#include "cluster/link/seeds.h"
#include "persist/archive/timeline.h"

#define CALLERS_WAIT_MS  5000 /* a member dials a node that it misses every two seconds */
#define PROBE_GAP_US     90000
#define SLOW_PROBE_US    500000 /* the gap, once the node has waited for an operator for a while */
#define PROBE_TIMEOUT_US 3000000
#define PROBES_MAX       (2 * MEMBERSHIP_SEEDS_MAX)
#define STORE_RETRY_US   1000000

struct newcomer {
    struct founding_facts facts;
    struct founding_decision decision; /* the last one. With a new ID it holds only once that is stored */
    struct probe {
        struct cluster_link *link; /* NULL: none is under way */
        int64_t began_us;
        enum membership_cause failure;
    } probes[MEMBERSHIP_SEEDS_MAX];
    int64_t loaded_us, callers_wait_us, stores_after_us;
};

static bool is_named(const struct cluster_thread *t)
{
    return t->shared->identity.name[0] != '\0';
}

bool identity_has_reached(const struct cluster_thread *t, enum founding_stage stage)
{
    return !is_named(t) || t->newcomer->facts.own.stage >= stage;
}

static bool is_newcomer(const struct cluster_thread *t)
{
    return identity_has_reached(t, FOUNDING_NEW) && !identity_has_reached(t, FOUNDING_MEMBER);
}

bool newcomer_is_blank(const struct cluster_thread *t)
{
    return is_newcomer(t) && !t->newcomer->facts.is_id_fixed;
}

struct founding_state newcomer_state(const struct cluster_thread *t)
{
    struct founding_state own = t->newcomer->facts.own;
    if (own.stage != FOUNDING_MEMBER) return own;
    own.founders = 0;
    own.flags = adoption_phase(t->shared) >= ADOPTION_SPREADS ? FOUNDING_IS_READY : 0;
    if (adoption_awaits_peer(t)) own.flags = FOUNDING_AWAITS_KEYS;
    return own;
}

/* ---- decisions ---- */

static void publish(struct cluster_thread *t, struct identity_wait wait)
{
    atomic_store(&t->shared->identity.wait, wait);
    atomic_store(&t->shared->identity.stage, t->newcomer->facts.own.stage);
}

static void log_membership(struct cluster_thread *t)
{
    const struct founding_facts *facts = &t->newcomer->facts;
    cluster_say(t, CONFIG_LOG_NOTICE, "%s the cluster %s, with the ID %016" PRIx64,
                facts->has_member_table ? "Joined" : "Founded", t->shared->identity.name, facts->own.id);
}

static void carry_out(struct cluster_thread *t)
{
    struct newcomer *own = t->newcomer;
    const struct founding_decision *decision = &own->decision;
    own->facts.own = decision->next;
    if (decision->next.stage == FOUNDING_MEMBER) log_membership(t);
    publish(t, (struct identity_wait){decision->wait, (uint8_t)decision->seed,
                                      own->probes[decision->seed].failure});
}

static void end_storing(struct cluster_thread *t, uint64_t former, int error)
{
    if (!error) {
        carry_out(t);
        return;
    }
    t->newcomer->stores_after_us = t->now_us + STORE_RETRY_US;
    publish(t, (struct identity_wait){.reason = FOUNDING_CANNOT_STORE, .cause = (uint16_t)-error});
}

static void decide(struct cluster_thread *t)
{
    struct newcomer *own = t->newcomer;
    struct founding_facts *facts = &own->facts;
    if (!is_newcomer(t) || t->stop_us || cluster_is_between_timelines(t)) return;
    facts->has_waited = t->now_us >= own->loaded_us + own->callers_wait_us;
    facts->is_forced = atomic_load(&t->shared->identity.wants_creation);
    facts->has_member_table = !wholeness_knows_nobody(t);
    const struct founding_decision decision = founding_decide(facts);
    facts->caller = (struct founding_state){0};
    /* The command must not take effect later, when that member is out of reach. */
    if (decision.wait == FOUNDING_WAITS_FOR_MEMBER) atomic_store(&t->shared->identity.wants_creation, false);
    own->decision = decision;
    if (decision.next.id == facts->own.id)
        carry_out(t);
    else if (t->now_us >= own->stores_after_us)
        cluster_change_timeline(t, decision.next.id, false, end_storing);
}

/* Data with dots, or of a member of 0.1.0, comes from a cluster even if the member table is missing. */
static bool has_been_member(struct cluster_thread *t)
{
    return cluster_has_saved_membership(t) || adoption_phase(t->shared) == ADOPTION_MEMBER ||
           atomic_load(&t->shared->adoption->data) == ADOPTION_OLD ||
           atomic_load(&t->shared->identity.is_restored);
}

static void end_loading(struct cluster_thread *t)
{
    struct founding_facts *facts = &t->newcomer->facts;
    struct founding_state *own = &facts->own;
    uint64_t random;
    const bool is_member = has_been_member(t);
    cluster_load_timeline(t);
    io_entropy(t->io, &random, sizeof random);
    t->newcomer->loaded_us = t->now_us;
    facts->fresh_id = timeline_draw(random);
    own->id = atomic_load(&t->shared->timeline);
    own->flags = atomic_load(&t->shared->adoption->data) == ADOPTION_PLAIN ? FOUNDING_HAS_KEYS : 0;
    own->stage = own->id ? FOUNDING_PROPOSED : FOUNDING_NEW;
    facts->is_id_fixed = atomic_load(&t->shared->waits_for_data) || timeline_restore_ms(own->id);
    if (facts->is_id_fixed) own->stage = FOUNDING_JOINING;
    if (is_member) own->stage = FOUNDING_MEMBER;
    publish(t, (struct identity_wait){.reason = is_member ? FOUNDING_WAITS_FOR_NOTHING
                                                          : FOUNDING_WAITS_FOR_FOUNDERS});
}

static void prepare(struct cluster_thread *t)
{
    struct founding_state *own = &t->newcomer->facts.own;
    if (LIKELY(own->stage == FOUNDING_MEMBER)) return;
    if (is_named(t)) {
        if (own->stage == FOUNDING_LOADING && adoption_phase(t->shared) != ADOPTION_LOADING) end_loading(t);
        decide(t);
    } else if (t->status->state != MEMBERSHIP_LOADING) {
        own->stage = FOUNDING_MEMBER;
        publish(t, (struct identity_wait){.reason = FOUNDING_WAITS_FOR_NOTHING});
    }
}

/* ---- probes ---- */

/* NULL: the link is no probe of a seed, or has had its result. */
static struct founding_seed *end_probe(const struct cluster_link *link)
{
    struct newcomer *own = link->thread->newcomer;
    for (unsigned i = 0; i < own->facts.seed_count; i++) {
        if (own->probes[i].link != link) continue;
        own->probes[i].link = NULL;
        own->probes[i].failure = link->failure;
        return &own->facts.seeds[i];
    }
    return NULL;
}

void newcomer_hear(struct cluster_link *link, const struct founding_state *theirs)
{
    struct founding_facts *facts = &link->thread->newcomer->facts;
    struct founding_seed *seed = end_probe(link);
    if (seed && !theirs) {
        seed->result = SEED_HAS_OTHER_NAME;
    } else if (seed) {
        *seed = (struct founding_seed){link->theirs.origin == link->own.origin ? SEED_IS_SELF : SEED_ANSWERED,
                                       *theirs};
    } else if (theirs && theirs->stage == FOUNDING_MEMBER) {
        facts->caller = *theirs;
        facts->callers |= node_id_bit(theirs->node);
    }
    decide(link->thread);
}

static void link_closed(struct cluster_link *link)
{
    struct founding_seed *seed = end_probe(link);
    if (seed) seed->result = SEED_SILENT;
}

bool identity_admits_probe(const struct cluster_thread *t)
{
    unsigned count = 0;
    for (const struct cluster_link *link = t->links; link; link = link->next) count++;
    return is_named(t) && identity_has_reached(t, FOUNDING_NEW) && count < PROBES_MAX;
}

static void tick(struct cluster_thread *t)
{
    struct newcomer *own = t->newcomer;
    char text[IDENTITY_WAIT_TEXT];
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (!link->id && t->now_us > link->opened_us + PROBE_TIMEOUT_US) link_fail(link, CAUSE_NETWORK);
    if (!is_newcomer(t) || t->stop_us) return;
    const struct identity_wait wait = atomic_load(&t->shared->identity.wait);
    const bool is_stuck =
        wait.reason >= FOUNDING_HAS_NO_SEED && t->now_us > own->loaded_us + 2 * own->callers_wait_us;
    if (is_stuck) cluster_complain(t, "%s", identity_describe_wait(t->shared, text));
    for (unsigned i = 0; i < own->facts.seed_count; i++) {
        struct probe *probe = &own->probes[i];
        if (probe->link || own->facts.seeds[i].result == SEED_IS_SELF) continue;
        if (t->now_us < probe->began_us + (is_stuck ? SLOW_PROBE_US : PROBE_GAP_US)) continue;
        probe->began_us = t->now_us;
        probe->link = link_probe(t, &t->shared->adoption->seeds[i]);
    }
}

static bool start(struct cluster_thread *t, const struct config *config)
{
    struct newcomer *own = t->newcomer;
    const struct adoption *adoption = t->shared->adoption;
    const int64_t wait_ms = config->cluster_start_wait_ms;
    if (config->cluster_name.len)
        snprintf(t->shared->identity.name, CLUSTER_NAME_MAX, "%s", config->cluster_name.ptr);
    own->callers_wait_us = 1000 * (wait_ms < CALLERS_WAIT_MS ? wait_ms : CALLERS_WAIT_MS);
    own->facts.own.node = (uint8_t)t->shared->node;
    own->facts.seed_count = adoption->seed_count;
    /* Behind NAT, a node may be unable to dial the address that it announces. */
    for (unsigned i = 0; i < adoption->seed_count; i++)
        if (seeds_are_own(config, &adoption->seeds[i], 1)) own->facts.seeds[i].result = SEED_IS_SELF;
    return true;
}

const struct cluster_protocol newcomer_protocol = {
    PROTOCOL_STATE(newcomer), .start = start, .prepare = prepare, .tick = tick, .link_closed = link_closed};
