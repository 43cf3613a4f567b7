/* The rounds of a run with client-side caching, and the `cache` oracle. See caching.h.
 *
 * On a node outside a cluster, a change is invalidated before any client can see it. So whatever the auditor
 * has read, no cache may contradict it once its client has had the reply to a later PING. Broadcasts and
 * redirected invalidations get a moment more, and a cluster gets the time to repair and converge. */
#include "sim/spread/caching.h"

#include <inttypes.h>

#include "session/tracking.h"

#define STANDALONE_ROUNDS 12
#define CLUSTER_ROUNDS    4
#define TAGS_MAX          4
#define ANSWER_MS         60000
#define STANDALONE_MS     200
#define CLUSTER_MS        60000

void caching_draw_plan(struct fleet *fleet, int nodes)
{
    struct fleet_plan *plan = &fleet->plan;
    struct prng *prng = &fleet->faults;
    if (!nodes) nodes = draw_one_in(prng, 3) ? 1 : 3;
    fleet_draw_plan(fleet, 3, false);
    plan->has_caching = true;
    plan->is_standalone = nodes == 1;
    if (plan->is_standalone) {
        plan->nodes = plan->first_nodes = 1;
        plan->zones = 0;
    }
    plan->shards = draw_between(prng, 1, FLEET_SHARDS_MAX);
    plan->tags = draw_between(prng, 1, TAGS_MAX);
    plan->factor = plan->is_standalone ? 0 : draw_between(prng, 0, 2);
    plan->duration_ms = draw_length(prng, 1500);
    plan->gap_ms = draw_between(prng, 50, 500);
    plan->preempt_permille *= 5;
    plan->has_hot_key = plan->forgets_living = false;
}

/* ---- the oracle ---- */

static bool is_waiting(const struct machine *m)
{
    bool waits = m->caching->auditor.cache.count;
    FOR_CACHING_CLIENTS(client, m) waits |= client->cache.count || client->cache.awaits_pong;
    return waits;
}

static void await_replies(struct machine *m)
{
    for (int waited_ms = 0; is_waiting(m); waited_ms++) {
        if (waited_ms == ANSWER_MS)
            fleet_fail(m->fleet, "answer", "a client of node %d has waited for %d ms", m->id, waited_ms);
        fleet_wait(m->fleet, 1);
    }
}

/* False: a client has a stale value, and may yet get its invalidation. */
static bool compare(struct machine *m, bool is_last_try)
{
    struct fleet *fleet = m->fleet;
    bool agrees = true;
    caching_read_all(m);
    await_replies(m);
    FOR_CACHING_CLIENTS(client, m)
    if (client->cache.keys) caching_ping(m, client);
    await_replies(m);
    FOR_CACHING_CLIENTS(client, m)
    {
        const uint64_t stale = cache_stale_keys(&client->cache, &m->caching->auditor.cache);
        const bool is_prompt =
            fleet->plan.is_standalone && !client->target && !(client->mode & TRACKING_BCAST);
        agrees &= !stale;
        if (!stale || !(is_prompt || is_last_try)) continue;
        const int key = __builtin_ctzll(stale);
        fleet_fail(fleet, "cache", "client %d of node %d (mode %#x%s) still has an old value of {%s}%d",
                   (int)(client - m->caching->clients), m->id, client->mode,
                   client->target ? ", redirected" : "", fleet->tags[key / CACHING_KEYS_PER_TAG].name, key);
    }
    return agrees;
}

static void audit(struct fleet *fleet)
{
    const int most_ms = fleet->plan.is_standalone ? STANDALONE_MS : CLUSTER_MS;
    fleet_note(fleet, "audit");
    FOR_MACHINES(m, fleet) await_replies(m);
    FOR_MACHINES(m, fleet) {
        for (int pause_ms = 10; machine_serves(m) && !compare(m, pause_ms > most_ms); pause_ms *= 2)
            fleet_wait(fleet, pause_ms);
        FOR_CACHING_CLIENTS(client, m)
        fleet->counts.reads += (uint64_t)__builtin_popcountll(client->cache.keys);
    }
}

/* The pause lets the writes reach all nodes: until then, old values would pass the audit. */
static void write_all_keys(struct fleet *fleet)
{
    struct machine *m;
    do m = &fleet->machines[draw_between(&fleet->workload, 1, fleet->plan.nodes)];
    while (!machine_serves(m));
    caching_write_all(m);
    await_replies(m);
    if (!fleet->plan.is_standalone) fleet_wait(fleet, 50);
}

/* ---- rounds ---- */

static void play_standalone(struct fleet *fleet)
{
    faults_set_rates(fleet);
    fleet_wait(fleet, 20 + draw_length(&fleet->faults, 300));
    fleet->has_caching_load = false;
    io_sim_faults_freeze(fleet->world);
}

static void play_cluster(struct fleet *fleet)
{
    faults_play(fleet);
    fleet->has_caching_load = false;
    fleet->is_frozen = false;
    faults_heal(fleet);
    rest_await(fleet, false);
}

void caching_play(struct fleet *fleet)
{
    const bool is_standalone = fleet->plan.is_standalone;
    if (!is_standalone) rest_await(fleet, false);
    for (int round = 0; round < (is_standalone ? STANDALONE_ROUNDS : CLUSTER_ROUNDS); round++) {
        fleet->has_caching_load = true;
        (is_standalone ? play_standalone : play_cluster)(fleet);
        if (draw_one_in(&fleet->workload, 2)) fleet_wait(fleet, 50); /* for the TTLs */
        audit(fleet);
        write_all_keys(fleet);
        audit(fleet);
    }
}
