/* Gathers the facts for membership/founding.h, and carries out its decisions. See identity.h. */
#include <inttypes.h>
#include <stdio.h>

#include "cluster/internal.h"
#include "cluster/link/seeds.h"
#include "crdt/partition/derived.h"
#include "persist/archive/timeline.h"

#define CALLER_US        5000000 /* a member dials a node that it misses every two seconds */
#define QUICK_US         500000  /* after a step, the next is near */
#define QUICK_PROBE_US   15000   /* the gap between probes meanwhile */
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
    int64_t loaded_us, callers_wait_us, called_us, stepped_us, stores_after_us;
    bool discards; /* cluster-join */
};

bool identity_is_member(const struct cluster_thread *t)
{
    return t->newcomer->facts.own.stage == FOUNDING_MEMBER;
}

static bool is_newcomer(const struct cluster_thread *t)
{
    return t->newcomer->facts.own.stage != FOUNDING_LOADING && !identity_is_member(t);
}

/* Former members count. */
static uint64_t find_known_peers(const struct cluster_thread *t)
{
    return (t->status->nodes | t->status->forgotten) & ~node_id_bit(t->shared->node);
}

static uint64_t find_missing_holders(const struct cluster_thread *t)
{
    return identity_is_member(t) ? t->newcomer->decision.share_holders & ~find_known_peers(t) : 0;
}

bool identity_lacks_share(const struct cluster_thread *t)
{
    return find_missing_holders(t) != 0;
}

bool newcomer_takes_any_id(const struct cluster_thread *t)
{
    return !identity_is_member(t) && !t->newcomer->facts.is_id_fixed;
}

struct founding_state newcomer_state(const struct cluster_thread *t)
{
    const struct founding_state *own = &t->newcomer->facts.own;
    if (!identity_is_member(t) || identity_lacks_share(t)) return *own;
    return (struct founding_state){.node = own->node, .stage = own->stage, .flags = FOUNDING_IS_READY};
}

/* ---- decisions ---- */

static void publish(struct cluster_thread *t, struct identity_wait wait)
{
    atomic_store(&t->shared->identity.wait, wait);
    atomic_store(&t->shared->identity.stage, t->newcomer->facts.own.stage);
    if (t->newcomer->facts.own.stage >= FOUNDING_JOINING) atomic_store(&t->shared->is_loaded, true);
}

static void log_membership(struct cluster_thread *t)
{
    const struct founding_facts *facts = &t->newcomer->facts;
    const char *name = t->shared->identity.name;
    cluster_say(t, CONFIG_LOG_NOTICE, "%s the cluster %s%swith the ID %016" PRIx64,
                facts->has_member_table ? "Joined" : "Founded", name, *name ? ", " : "", facts->own.id);
}

/* Partitions that have seen it have the data from which the cluster with this ID was founded. */
static uint64_t origin_of_source(uint64_t id)
{
    return derived_origin(&id, sizeof id);
}

static void begin_adoption(struct cluster_thread *t, enum adoption_phase phase, const char *sentence)
{
    uint64_t id = t->newcomer->facts.own.id;
    if (MUTANT(import_writes_own_dots)) id += t->shared->node;
    cluster_say(t, CONFIG_LOG_NOTICE, "%s", sentence);
    t->shared->adoption.origin = origin_of_source(id);
    atomic_store(&t->shared->adoption.phase, phase);
    t->host.wake_shards(t->host.context, 1);
}

/* The node then starts over, as one that has loaded nothing. */
static void discard(struct cluster_thread *t)
{
    struct founding_state *own = &t->newcomer->facts.own;
    *own = (struct founding_state){.node = own->node, .stage = FOUNDING_LOADING};
    t->shared->adoption.source = 0;
    begin_adoption(t, ADOPTION_DISCARDS, "Discarding this node's own data (cluster-join discard)");
    publish(t, (struct identity_wait){.reason = FOUNDING_WAITS_FOR_LOADING});
}

static void carry_out(struct cluster_thread *t)
{
    struct newcomer *own = t->newcomer;
    const struct founding_decision *decision = &own->decision;
    const struct founding_state *before = &own->facts.own;
    const bool has_outside_data = atomic_load(&t->shared->adoption.phase) == ADOPTION_WAITS;
    if (decision->next.stage != before->stage || decision->next.founders != before->founders)
        own->stepped_us = t->now_us;
    own->facts.own = decision->next;
    if (identity_is_member(t)) log_membership(t);
    publish(t, (struct identity_wait){decision->wait, (uint8_t)decision->seed,
                                      (uint8_t)own->probes[decision->seed].failure, decision->may_force});
    if (has_outside_data && decision->wait == FOUNDING_WAITS_FOR_SAVING)
        begin_adoption(t, ADOPTION_CONVERTS, "Founding the cluster with this node's data");
    if (has_outside_data && decision->wait == FOUNDING_SOURCE_IS_REFUSED && own->discards) discard(t);
}

static void end_storing(struct cluster_thread *t, uint64_t former, int error)
{
    if (!error) {
        carry_out(t);
        return;
    }
    t->newcomer->stores_after_us = t->now_us + STORE_RETRY_US;
    publish(t, (struct identity_wait){.reason = FOUNDING_CANNOT_STORE, .cause = (uint8_t)-error});
}

static void decide(struct cluster_thread *t)
{
    struct newcomer *own = t->newcomer;
    struct founding_facts *facts = &own->facts;
    if (!is_newcomer(t) || t->stop_us || cluster_is_between_timelines(t)) return;
    if (t->now_us > own->called_us + CALLER_US) facts->caller = (struct founding_state){};
    /* Founders with outside data replace what the archive has, or they are refused. */
    for (const struct founding_seed *seed = facts->seeds; seed < facts->seeds + facts->seed_count; seed++)
        facts->is_id_fixed &= seed->result != SEED_ANSWERED || !seed->state.source;
    facts->has_waited = t->now_us >= own->loaded_us + own->callers_wait_us;
    facts->has_saved = atomic_load(&t->shared->adoption.phase) == ADOPTION_DONE;
    facts->is_forced = atomic_load(&t->shared->identity.wants_creation);
    facts->has_member_table = find_known_peers(t) != 0;
    own->decision = founding_decide(facts);
    /* The command must not take effect later, when that member or seed is out of reach. */
    if (!own->decision.may_force) atomic_store(&t->shared->identity.wants_creation, false);
    if (own->decision.next.id == facts->own.id)
        carry_out(t);
    else if (t->now_us >= own->stores_after_us)
        cluster_change_timeline(t, own->decision.next.id, false, end_storing);
}

static void note_caller(struct cluster_thread *t, const struct founding_state *member)
{
    t->newcomer->facts.caller = *member;
    t->newcomer->facts.callers |= node_id_bit(member->node);
    t->newcomer->called_us = t->now_us;
}

/* ---- the start ---- */

/* A founder may have saved its share, and stopped before it has met the holders of the others. */
static bool recall_share(const struct cluster_thread *t, struct founding_state *own)
{
    struct bitmap256 partitions = {};
    for (unsigned p = 0; p < PARTITION_COUNT && timeline_source(own->id); p++)
        if (derived_is_seen(t->shared->partitions[p].crdt, origin_of_source(own->id)))
            bitmap_add(&partitions, p);
    if (bitmap_is_empty(&partitions) || bitmap_covers(partitions, bitmap_all())) return false;
    own->source = timeline_source(own->id);
    own->partitions = partitions;
    return true;
}

/* Data with dots comes from a cluster even if the member table is missing. */
static enum founding_stage find_first_stage(struct cluster_thread *t, struct founding_facts *facts)
{
    const struct cluster *cluster = t->shared;
    struct founding_state *own = &facts->own;
    if (own->source) return timeline_source(own->id) == own->source ? FOUNDING_PROPOSED : FOUNDING_NEW;
    if (cluster_has_saved_membership(t) || atomic_load(&cluster->identity.is_restored))
        return FOUNDING_MEMBER;
    if (cluster->adoption.has_history) return recall_share(t, own) ? FOUNDING_AGREED : FOUNDING_MEMBER;
    facts->is_id_fixed = atomic_load(&cluster->waits_for_data) || timeline_restore_ms(own->id);
    if (facts->is_id_fixed) return FOUNDING_JOINING;
    return own->id ? FOUNDING_PROPOSED : FOUNDING_NEW;
}

/* Also after it has discarded its data. */
static void end_loading(struct cluster_thread *t)
{
    struct founding_facts *facts = &t->newcomer->facts;
    struct founding_state *own = &facts->own;
    cluster_take_table_path(t);
    cluster_load_timeline(t);
    io_entropy(t->io, &facts->random, sizeof facts->random);
    t->newcomer->loaded_us = t->newcomer->stepped_us = t->now_us;
    own->id = atomic_load(&t->shared->timeline);
    own->source = t->shared->adoption.source;
    if (own->source) own->partitions = t->shared->adoption.partitions;
    own->stage = (uint8_t)find_first_stage(t, facts);
    publish(t, (struct identity_wait){.reason = identity_is_member(t) ? FOUNDING_WAITS_FOR_NOTHING
                                                                      : FOUNDING_WAITS_FOR_FOUNDERS});
}

/* ---- a vacant node ---- */

/* Its report is a moment old, so it must not have made any frame either, except of pub/sub messages. */
static bool has_changes(const struct cluster_thread *t)
{
    const uint64_t messages = atomic_load(&t->shared->early_messages);
    if (t->own->received && (!messages || t->own->entries > messages)) return true;
    const struct bitmap256 filled = wholeness_find_filled(t->own->report);
    return !bitmap_is_empty(&filled);
}

bool newcomer_is_vacant(const struct cluster_thread *t)
{
    const struct home_shared *home = &t->shared->home;
    if (!identity_is_member(t) || !t->newcomer->facts.may_found_alone || !atomic_load(&home->is_loaded))
        return false;
    /* Home keys leave no trace in the version vectors. */
    return t->own->report && !t->status->has_other_seed && !find_known_peers(t) && !t->status->linked &&
           !has_changes(t) && !home->loaded.term && !atomic_load(&home->voters) &&
           !timeline_restore_ms(atomic_load(&t->shared->timeline));
}

void newcomer_begin_again(struct cluster_thread *t, const struct founding_state *member)
{
    struct newcomer *own = t->newcomer;
    CHECK(newcomer_is_vacant(t));
    cluster_say(t, CONFIG_LOG_NOTICE,
                "This node has had no key and no peer, so it gives its own cluster up for that of node %u",
                member->node);
    own->facts.own = (struct founding_state){
        .id = atomic_load(&t->shared->timeline), .node = own->facts.own.node, .stage = FOUNDING_NEW};
    note_caller(t, member);
    atomic_store(&t->shared->identity.wants_creation, false);
    atomic_store(&t->shared->serves, false);
    t->host.wake_shards(t->host.context, UINT64_MAX);
    causal_begin_again(t);
    wholeness_begin_again(t);
    cluster_tell(t, (struct membership_event){.kind = ON_VACATED});
    spread_decide(t);
    decide(t);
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
    struct founding_seed *seed = end_probe(link);
    if (seed && !theirs) {
        seed->result = SEED_HAS_OTHER_NAME;
    } else if (seed) {
        *seed = (struct founding_seed){link->theirs.origin == link->own.origin ? SEED_IS_SELF : SEED_ANSWERED,
                                       *theirs};
    } else if (theirs && theirs->stage == FOUNDING_MEMBER && !identity_is_member(link->thread)) {
        note_caller(link->thread, theirs);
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
    return count < PROBES_MAX;
}

static bool is_stuck(const struct cluster_thread *t)
{
    const struct identity_wait wait = atomic_load(&t->shared->identity.wait);
    return wait.reason >= FOUNDING_HAS_NO_SEED &&
           t->now_us > t->newcomer->stepped_us + 2 * t->newcomer->callers_wait_us;
}

static bool is_quick(const struct cluster_thread *t)
{
    return is_newcomer(t) && t->now_us < t->newcomer->stepped_us + QUICK_US;
}

static void probe_seeds(struct cluster_thread *t)
{
    struct newcomer *own = t->newcomer;
    const int64_t gap_us = is_quick(t) ? QUICK_PROBE_US : is_stuck(t) ? SLOW_PROBE_US : PROBE_GAP_US;
    for (unsigned i = 0; i < own->facts.seed_count; i++) {
        struct probe *probe = &own->probes[i];
        if (probe->link || own->facts.seeds[i].result == SEED_IS_SELF) continue;
        if (probe->began_us && t->now_us < probe->began_us + gap_us) continue;
        probe->began_us = t->now_us;
        probe->link = link_probe(t, &t->shared->identity.seeds[i]);
    }
}

/* ---- the protocol ---- */

static void prepare(struct cluster_thread *t)
{
    const struct founding_state *own = &t->newcomer->facts.own;
    if (LIKELY(identity_is_member(t)) || t->stop_us) return;
    const enum adoption_phase phase = atomic_load(&t->shared->adoption.phase);
    if (own->stage == FOUNDING_LOADING && (phase == ADOPTION_WAITS || phase == ADOPTION_DONE)) end_loading(t);
    decide(t);
    if (is_newcomer(t)) probe_seeds(t);
}

static int64_t due_us(const struct cluster_thread *t)
{
    return is_quick(t) ? t->now_us + QUICK_PROBE_US : INT64_MAX;
}

static void tick(struct cluster_thread *t)
{
    char text[IDENTITY_WAIT_TEXT];
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (!link->id && t->now_us > link->opened_us + PROBE_TIMEOUT_US) link_fail(link, CAUSE_NETWORK);
    const uint64_t missing = find_missing_holders(t);
    if (identity_is_member(t))
        publish(t, (struct identity_wait){.reason =
                                              missing ? FOUNDING_WAITS_FOR_SHARE : FOUNDING_WAITS_FOR_NOTHING,
                                          .seed = missing ? (uint8_t)__builtin_ctzll(missing) : 0});
    if (is_stuck(t) && !t->stop_us) cluster_complain(t, "%s", identity_describe_wait(t->shared, text));
}

static bool start(struct cluster_thread *t, const struct config *config)
{
    struct newcomer *own = t->newcomer;
    struct identity_shared *shared = &t->shared->identity;
    const int64_t wait_ms = config->cluster_founding_wait_ms;
    if (config->cluster_name.len) snprintf(shared->name, CLUSTER_NAME_MAX, "%s", config->cluster_name.ptr);
    own->callers_wait_us =
        1000 * (wait_ms < config->cluster_start_wait_ms ? wait_ms : config->cluster_start_wait_ms);
    own->discards = config->cluster_join == CONFIG_JOIN_DISCARD;
    own->facts.may_found_alone = !config->cluster_name.len;
    own->facts.own.node = (uint8_t)t->shared->node;
    own->facts.seed_count = shared->seed_count;
    /* Behind NAT, a node may be unable to dial the address that it announces. */
    for (unsigned i = 0; i < shared->seed_count; i++)
        if (seeds_are_own(config, &shared->seeds[i], 1)) own->facts.seeds[i].result = SEED_IS_SELF;
    return true;
}

const struct cluster_protocol newcomer_protocol = {PROTOCOL_STATE(newcomer), .start = start,
                                                   .prepare = prepare,       .tick = tick,
                                                   .due_us = due_us,         .link_closed = link_closed};
