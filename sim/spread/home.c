/* The rounds of a run with home keys, and the oracles that look into the nodes. See home.h.
 *
 *  - `lease`: two nodes never have the lease at once.
 *  - `serves`: once faults have ended, one node is the home, all are voters, and commands succeed.
 *  - `equal`: all nodes then have the same home keys. */
#include "sim/spread/home.h"

#include <inttypes.h>

#include "base/sha1.h"
#include "cluster/inspect.h"
#include "command/key/digest.h"
#include "persist/wal/log.h"
#include "shard/shard.h"
#include "store/home.h"

#define SERVES_MS  40000
#define LOOK_MS    50
#define BLOCKED_MS 300 /* a command whose client is gone may wait so long */
#define READ_TRIES 5

void home_draw_plan(struct fleet *fleet, int nodes, bool is_full)
{
    static const int sizes[] = {1, 2, 3, 3, 3, 3, 3, 4, 5, 5};
    struct fleet_plan *plan = &fleet->plan;
    struct prng *prng = &fleet->faults;
    struct home_run *run = fleet->home = calloc(1, sizeof *run);
    CHECK(run);
    if (!nodes) nodes = sizes[draw_between(prng, 0, ARRAY_LEN(sizes) - 1)];
    fleet_draw_plan(fleet, nodes < 3 ? 3 : nodes, false);
    plan->nodes = nodes;
    plan->first_nodes = draw_one_in(prng, 4) ? draw_between(prng, 1, plan->nodes) : plan->nodes;
    plan->shards = draw_between(prng, 1, FLEET_SHARDS_MAX);
    plan->tags = 2;
    plan->duration_ms = is_full ? 15000 : 6000;
    plan->gap_ms = draw_between(prng, 300, 3000);
    plan->has_hot_key = plan->forgets_living = false;
    run->rounds = is_full ? 4 : 1;
    run->idleness = draw_between(prng, 2, 16);
    run->fill_bytes = draw_one_in(prng, 4) ? 200000 : 2000;
    run->keeps_majority = !draw_one_in(prng, 6);
    run->flaps = plan->theme == FLEET_FAULTS && draw_one_in(prng, 5);
    run->is_durable = plan->theme == FLEET_FAULTS && draw_one_in(prng, 4);
    for (int id = 1; run->is_durable && id <= plan->nodes; id++) plan->storage[id] = STORES_ALWAYS;
}

/* ---- the lease ---- */

static const struct lease_status *lease_of(const struct machine *m)
{
    return m->node ? cluster_inspect(m->node->cluster).lease : NULL;
}

static const struct home_mark *newest_of(const struct machine *m)
{
    return cluster_inspect(m->node->cluster).home_log;
}

static bool has_lease(const struct machine *m)
{
    return lease_of(m) && lease_of(m)->serves_until_us > fleet_now_us(m->fleet);
}

struct machine *home_find(struct fleet *fleet)
{
    FOR_MACHINES(m, fleet)
        if (has_lease(m)) return m;
    return NULL;
}

/* Of each set of voters that a node knows. `leaving` nodes count as having lost their state. */
static bool has_majority(struct fleet *fleet, uint64_t leaving)
{
    uint64_t intact = 0;
    FOR_MACHINES(m, fleet)
        if (lease_of(m) && lease_of(m)->may_vote) intact |= machine_bit(m) & ~leaving;
    FOR_MACHINES(m, fleet) {
        const uint64_t voters = lease_of(m) ? newest_of(m)->voters : 0;
        if (voters && 2 * __builtin_popcountll(voters & intact) <= __builtin_popcountll(voters)) return false;
    }
    return intact;
}

bool home_spares(const struct machine *m, bool wipes)
{
    if (m->fleet->home->is_durable) return wipes;
    uint64_t leaving = machine_bit(m);
    FOR_MACHINES(other, m->fleet)
        if (other->retires || other->restarts_at_us) leaving |= machine_bit(other);
    return m->fleet->home->keeps_majority && !has_majority(m->fleet, leaving);
}

/* Only the end of a process counts. The loss of votes to copies alone is no excuse. */
void home_process_ended(struct machine *m)
{
    struct home_run *run = m->fleet->home;
    home_clients_drop(m);
    run->repeated_waits[m->id] = 0;
    if ((run->is_durable && !run->has_failed_wal) || run->has_lost_majority || has_majority(m->fleet, 0))
        return;
    fleet_note(m->fleet, "a majority of the voters has lost its state");
    run->has_lost_majority = true;
}

void home_look(struct machine *m)
{
    struct fleet *fleet = m->fleet;
    fleet->home->has_failed_wal |= atomic_load(&m->node->log->error) != 0;
    const uint64_t repeated_waits = atomic_load(&m->node->cluster->home.repeated_waits);
    fleet->home->history.repeated_waits += repeated_waits - fleet->home->repeated_waits[m->id];
    fleet->home->repeated_waits[m->id] = repeated_waits;
    if (m->node->cluster->home.store->writer_term)
        home_clients_note_clock(fleet, io_sim_realtime_us(m->world) / 1000);
    if (!has_lease(m)) return;
    FOR_MACHINES(other, fleet) {
        if (other == m || !has_lease(other)) continue;
        if (fleet->home->has_lost_majority && lease_of(m)->group != lease_of(other)->group) continue;
        fleet_fail(fleet, "lease", "nodes %d and %d are both the home", m->id, other->id);
    }
}

/* ---- after the faults ---- */

/* NULL: it has settled. */
static const char *unrest_of(const struct machine *m, const struct machine *home, uint64_t living)
{
    const struct lease_status *own = lease_of(m);
    if (!home) return "has no home";
    if (!own || own->serving_term != lease_of(home)->term) return "does not follow the home";
    if (!own->may_vote) return "may not vote";
    if (newest_of(m)->voters != living) return "has other voters than the members";
    if (memcmp(&m->node->cluster->home.store->mark, newest_of(home), sizeof(struct home_mark)) != 0)
        return "lacks entries";
    for (int i = 0; i < FLEET_SHARDS_MAX; i++)
        if (m->threads[i].fiber) return "is busy";
    return NULL;
}

static void note_leases(struct fleet *fleet)
{
    FOR_MACHINES(m, fleet) {
        const struct lease_status *own = lease_of(m);
        if (!own) continue;
        const struct home_mark *log = newest_of(m);
        const struct membership_status *members = cluster_inspect(m->node->cluster).status;
        fleet_note(fleet,
                   "node %d: role %d, group %" PRIx64 ", term %" PRIx64 ", may vote %d; log %" PRIx64
                   "/%" PRIx64 "/%" PRIu64 ", voters %" PRIx64 "; members %" PRIx64 ", forgotten %" PRIx64
                   ", all seeds %d",
                   m->id, own->role, own->group, own->term, own->may_vote, log->group, log->term, log->index,
                   log->voters, members->nodes, members->forgotten, members->has_all_seeds);
    }
}

void home_await(struct fleet *fleet)
{
    for (int waited_ms = 0;; waited_ms += LOOK_MS) {
        uint64_t living = 0;
        bool has_settled = true;
        FOR_MACHINES(m, fleet) living |= m->node ? machine_bit(m) : 0;
        FOR_MACHINES(m, fleet) {
            const char *unrest = m->node ? unrest_of(m, home_find(fleet), living) : NULL;
            has_settled &= !unrest;
            if (!unrest || waited_ms < SERVES_MS) continue;
            note_leases(fleet);
            fleet_fail(fleet, "serves", "after %d s, node %d %s", SERVES_MS / 1000, m->id, unrest);
        }
        if (has_settled) return;
        fleet_wait(fleet, LOOK_MS);
    }
}

static void add_key(void *context, struct entry *entry)
{
    uint8_t *sum = context;
    uint8_t digest[SHA1_BYTES];
    const struct slice name = entry->key.name;
    sha1(name.ptr, name.len, digest);
    digest_value(digest, entry);
    for (int i = 0; i < SHA1_BYTES; i++) sum[i] ^= digest[i];
}

/* By one clock, since each node hides the keys that have expired by its own. */
static void digest_keys(const struct machine *m, uint8_t sum[SHA1_BYTES])
{
    struct store_env env = *shard_env(m->node->shards[0]);
    struct store_env *old = m->node->cluster->home.store->partition.env;
    char complaint[300];
    env.now_ms = 1;
    struct partition *keys = home_store_open(m->node->cluster->home.store, &env);
    if (!partition_verify(keys, complaint, sizeof complaint))
        fleet_fail(m->fleet, "equal", "node %d: %s", m->id, complaint);
    for (uint64_t cursor = 0; (cursor = partition_scan(keys, 0, cursor, add_key, sum));) continue;
    partition_hold(keys, old);
}

static void check_replicas(struct fleet *fleet)
{
    uint8_t wanted[SHA1_BYTES] = {0};
    digest_keys(home_find(fleet), wanted);
    FOR_MACHINES(m, fleet) {
        uint8_t digest[SHA1_BYTES] = {0};
        if (!m->node) continue;
        digest_keys(m, digest);
        if (memcmp(digest, wanted, sizeof digest) != 0)
            fleet_fail(fleet, "equal", "node %d has other home keys than the home", m->id);
    }
}

static void ask_until_done(struct machine *m, enum home_kind kind)
{
    for (int tries = 1; home_clients_ask(m, kind) != OP_DONE; tries++) {
        if (tries == READ_TRIES) fleet_fail(m->fleet, "serves", "commands on node %d keep failing", m->id);
        fleet_wait(m->fleet, 500);
    }
}

static void audit(struct fleet *fleet)
{
    static const enum home_kind reads[] = {OP_GET,          OP_COUNT,      OP_LENGTH,
                                           OP_READ_JOURNAL, OP_READ_QUEUE, OP_READ_ACTIVE};
    struct home_run *run = fleet->home;
    struct machine *last = NULL;
    fleet_note(fleet, "audit");
    FOR_MACHINES(m, fleet)
        if (m->node) ask_until_done(last = m, OP_APPEND);
    CHECK(last);
    for (size_t i = 0; i < ARRAY_LEN(reads); i++) ask_until_done(last, reads[i]);
    home_await(fleet);
    check_replicas(fleet);
    fleet->counts.unchecked_rounds += run->has_lost_majority;
    if (run->has_lost_majority) return;
    if (!home_history_check(&run->history))
        fleet_fail(fleet, run->history.oracle, "%s", run->history.finding);
    fleet->counts.writes += home_history_count(&run->history);
}

/* ---- rounds ---- */

static void flap(struct fleet *fleet)
{
    struct prng *prng = &fleet->faults;
    struct machine *from = &fleet->machines[draw_between(prng, 1, fleet->plan.nodes)];
    struct machine *to = &fleet->machines[draw_between(prng, 1, fleet->plan.nodes)];
    if (from == to) return;
    faults_cut(from, to, draw_length(prng, 2500));
    if (draw_one_in(prng, 2)) io_sim_break(from->world, to->world);
}

void home_tick(struct fleet *fleet)
{
    if (fleet->home->has_load && fleet->home->flaps && draw_one_in(&fleet->faults, 10)) flap(fleet);
    home_clients_tick(fleet);
}

static void begin_round(struct fleet *fleet)
{
    struct home_run *run = fleet->home;
    FOR_MACHINES(m, fleet) {
        for (int i = 0; i < HOME_CLIENTS; i++) {
            struct home_client *client = &run->clients[m->id][i];
            if (client->caller && client->caller->conn) io_close(client->caller->conn);
            if (client->caller) client->caller->conn = NULL;
            *client = (struct home_client){0};
        }
    }
    run->round++;
    run->history = (struct home_history){0};
    buffer_clear(&run->unexpired);
    run->has_lost_majority = false;
    run->has_load = true;
}

static void end_faults(struct fleet *fleet)
{
    fleet->home->has_load = fleet->is_frozen = false;
    /* Without a majority that has state, an election needs every voter. */
    FOR_MACHINES(m, fleet)
        if (fleet->home->has_lost_majority && m->is_gone && m->start >= 0) machine_start(m);
    faults_heal(fleet);
    rest_await(fleet, false);
    home_await(fleet);
    home_clients_await(fleet);
    fleet_wait(fleet, BLOCKED_MS);
}

void home_play(struct fleet *fleet)
{
    rest_await(fleet, false);
    home_await(fleet);
    while (fleet->home->round < fleet->home->rounds) {
        begin_round(fleet);
        faults_play(fleet);
        end_faults(fleet);
        audit(fleet);
    }
}
