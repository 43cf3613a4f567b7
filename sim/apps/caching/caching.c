/* The `cache` oracle. See caching.h.
 *
 * On a node outside a cluster, a change is invalidated before any client can see it. So whatever the auditor
 * has read, no cache may contradict it once its client has had the reply to a later PING. Broadcasts and
 * redirected invalidations get a moment more, and a cluster gets the time to repair and converge.
 *
 * If all keys are home keys, no client of a node that has been cut off for TOLD_US still caches any. */
#include "sim/apps/caching/caching.h"

#include <inttypes.h>

#include "session/tracking.h"
#include "sim/apps/home/home.h"
#include "sim/apps/placement/placement.h"

#define STANDALONE_MS 200
#define CLUSTER_MS    60000
#define TOLD_US       13000000

static void await_replies(struct process *m)
{
    app_await(&caching_node_of(m)->auditor.app);
    FOR_CACHING_CLIENTS(client, m) {
        app_await(&client->app);
        app_await(&client->target);
    }
}

/* A node that forwards may serve the client from one holder, and the auditor from another. */
static bool is_evicted_in_part(struct process *m, int key)
{
    struct run *run = m->run;
    const int tag = run->plan.settings.ledger + key / CACHING_KEYS_PER_TAG;
    char name[32];
    const int len = snprintf(name, sizeof name, "{%s}cached%d", apps_tag(run, tag), key);
    if (!run->plan.is_cluster || !apps_is_evicted_apart(run, 0, (struct slice){name, (size_t)len}))
        return false;
    const uint64_t holders = tag_at(run, tag)->holders;
    uint64_t keepers = 0;
    FOR_RUNNING(holder, run) {
        if (holders & process_bit(holder) && app_demand(holder, "EXISTS %s", name)->numbers[0])
            keepers |= process_bit(holder);
    }
    return !(holders & process_bit(m)) && keepers && keepers != holders;
}

static uint64_t without_exempt(struct process *m, uint64_t keys)
{
    for (uint64_t left = keys; left; left &= left - 1)
        if (run_exempts(m->run, EXEMPT_CACHE_EVICTED, is_evicted_in_part(m, __builtin_ctzll(left))))
            keys &= ~(left & -left);
    return keys;
}

/* False: a client has a stale value, and may yet get its invalidation. */
static bool compare(struct process *m, bool is_last_try)
{
    struct run *run = m->run;
    bool agrees = true;
    caching_read_all(m);
    await_replies(m);
    FOR_CACHING_CLIENTS(client, m)
        if (client->cache.keys) caching_ping(m, client);
    await_replies(m);
    FOR_CACHING_CLIENTS(client, m) {
        uint64_t stale = cache_stale_keys(&client->cache, &caching_node_of(m)->auditor.cache);
        if (is_last_try) stale = without_exempt(m, stale);
        const bool is_prompt =
            !run->plan.is_cluster && !client->target.caller && !(client->mode & TRACKING_BCAST);
        agrees &= !stale;
        if (!stale || !(is_prompt || is_last_try)) continue;
        const int key = __builtin_ctzll(stale);
        run_fail(run, ORACLE_CACHE, NULL,
                 "client %d of node %d (mode %#x%s) still has an old value of {%s}cached%d",
                 (int)(client - caching_node_of(m)->clients), m->id, client->mode,
                 client->target.caller ? ", redirected" : "",
                 apps_shared_tag(run, key / CACHING_KEYS_PER_TAG), key);
    }
    return agrees;
}

static void audit(struct run *run)
{
    const int most_ms = !run->plan.is_cluster ? STANDALONE_MS : CLUSTER_MS;
    run_note(run, "audit");
    FOR_PROCESSES(m, run) {
        for (int pause_ms = 10; process_serves(m) && !compare(m, pause_ms > most_ms); pause_ms *= 2)
            run_wait(run, pause_ms);
        FOR_CACHING_CLIENTS(client, m)
            run->result.counts.checked[ORACLE_CACHE] += (uint64_t)__builtin_popcountll(client->cache.keys);
    }
}

/* The pause lets the writes reach all nodes: until then, old values would pass the audit. */
static void write_all_keys(struct run *run)
{
    struct process *m = apps_draw_node(run);
    caching_write_all(m);
    await_replies(m);
    if (run->plan.is_cluster) run_wait(run, 50);
}

static void at_rest(struct run *run)
{
    if (draw_one_in(&run->workload, 2)) run_wait(run, 50); /* for the TTLs */
    audit(run);
    write_all_keys(run);
    audit(run);
}

static void check_cut_off(struct process *m)
{
    struct run *run = m->run;
    struct caching_node *node = caching_node_of(m);
    const int64_t now_us = run_now_us(run);
    bool is_linked = false;
    FOR_RUNNING(other, run) is_linked |= other != m && nemesis_are_linked(m, other, now_us);
    node->is_cut_off = !is_linked && home_find(run) != m;
    if (!node->is_cut_off) node->in_touch_us = now_us;
    if (node->in_touch_us > now_us - TOLD_US || !nemesis_is_sound(m, now_us - TOLD_US)) return;
    run->result.counts.checked[ORACLE_CACHE]++;
    FOR_CACHING_CLIENTS(client, m) {
        if (client->cache.keys)
            run_fail(run, ORACLE_CACHE, NULL,
                     "node %d has been cut off for %d s, and a client (mode %#x) is not told", m->id,
                     TOLD_US / 1000000, client->mode);
    }
}

static void on_tick(struct run *run)
{
    caching_tick(run);
    if (run->plan.settings.home != HOME_ALL) return;
    FOR_RUNNING(m, run) check_cut_off(m);
}

static void set_up(struct run *run)
{
    caching_of(run)->tags = draw_between(&run->workload, 1, SHARED_TAGS);
}

static bool applies(const struct plan *plan)
{
    return plan->settings.tracking;
}

const struct checker caching_checker = {.applies = applies,
                                        .state_bytes = sizeof(struct caching),
                                        .on_tick = on_tick,
                                        .set_up = set_up,
                                        .at_rest = at_rest};
