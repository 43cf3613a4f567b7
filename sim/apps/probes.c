/* Probes: on each node, connections that read and write a key of their own twice a second, and a health
 * check.
 *
 * The oracles:
 *  - `majority`: while a majority is sound and linked, some write to a home key succeeds within BOUND_US,
 *    and the time that the data before it needs on slowed links.
 *  - `health`: a node that answers /health/cluster with 200 for BOUND_US serves what another node serves.
 *  - `serves`: a node does not answer LOADING while all nodes are in contact.
 *  - `monotonic`: a connection's reads do not go back while the holder that has its last write is in reach. */
#include "sim/apps/home/home.h"

#include <inttypes.h>

#include "sim/apps/placement/placement.h"

#define UNNOTICED_US 5200000 /* until a node gives up a silent link, and says so */
#define BOUND_US     10000000
#define PERIOD_US    500000
#define KINDS        4 /* of keys: a home key, and ordinary ones in different partitions */

struct probe {
    struct app app;
    char key[32];
    uint64_t sent, written;  /* values: the last one; the last that this connection has had acknowledged */
    int64_t served_us;       /* its last success, or when the node was last unhealthy */
    int64_t steady_since_us; /* it has succeeded without a gap since then */
    int64_t succeeded_us;
    struct process *ran_at, *holder; /* where its last command has run; where `written` has */
    struct process *read_at;         /* NULL: a hot replica has answered, */
    struct process *last_read_at;    /* ... which came from this node */
    int64_t written_us;
    struct probe_dot {
        int start;
        uint64_t time;
    } ran_dot, written_dot;            /* of its last write to run; of `written` */
    int64_t evicted_us[RUN_NODES_MAX]; /* when each node has last evicted the key */
};

struct probes {
    struct probe all[RUN_NODES_MAX][KINDS];
    int64_t next_us, home_served_us;
    struct seen writes[SHARED_TAGS]; /* to ordinary keys, one period ago */
    int64_t lagged_us;               /* when a node last lacked some of those */
};

static struct probes *probes_of(const struct run *run)
{
    return run->states[CHECKER_PROBES];
}

static int kind_of(const struct run *run, const struct probe *probe)
{
    return (int)((probe - probes_of(run)->all[0]) % KINDS);
}

/* ---- replies ---- */

static const struct copy *copy_at(const struct probe *probe, const struct process *holder)
{
    return &placed(holder)->copies[holder->run->plan.settings.ledger + kind_of(holder->run, probe)];
}

static bool has_write(const struct probe *probe, const struct process *holder)
{
    return copy_at(probe, holder)->live.times[probe->written_dot.start] >= probe->written_dot.time;
}

static bool can_reach(const struct probe *probe, const struct process *holder)
{
    const int64_t since_us = probe->written_us - BOUND_US;
    return nemesis_is_sound(holder, probe->written_us) && nemesis_is_sound(probe->app.process, since_us) &&
           nemesis_are_linked(probe->app.process, holder, since_us);
}

/* A holder that has handed the write over can take the partition back without it, if it is cut off. */
static bool is_holder_in_reach(const struct probe *probe)
{
    const struct copy *copy = copy_at(probe, probe->holder);
    if (!can_reach(probe, probe->holder) || copy->state != HOLDING_SERVES) return false;
    if (copy->sealed_us < probe->written_us || has_write(probe, probe->holder)) return true;
    bool is_held = false;
    FOR_RUNNING(other, probe->holder->run) {
        if (has_write(probe, other) && can_reach(probe, other)) return true;
        is_held |= has_write(probe, other);
    }
    return !is_held;
}

/* The holder has handed the partition over since the write, and faults have destroyed all its copies. */
static bool is_lost_elsewhere(const struct probe *probe)
{
    const struct run *run = probe->holder->run;
    const int tag = run->plan.settings.ledger + kind_of(run, probe);
    return placed(probe->holder)->copies[tag].sealed_us >= probe->written_us &&
           probe->written_dot.time > tag_at(run, tag)->owed.times[probe->written_dot.start];
}

static bool was_evicted(const struct run *run, const struct probe *probe)
{
    return apps_is_evicted_apart(run, 0, (struct slice){probe->key, strlen(probe->key)}) ||
           (probe->last_read_at && probe->evicted_us[probe->last_read_at->index] >= probe->written_us);
}

static void check_read(struct probe *probe, uint64_t shown)
{
    struct run *run = probe->app.process->run;
    if (!probe->written || !kind_of(run, probe) || !run->plan.is_cluster) return;
    const bool is_in_reach = is_holder_in_reach(probe);
    run->result.counts.checked[ORACLE_MONOTONIC] += is_in_reach;
    if (shown >= probe->written || run_exempts(run, EXEMPT_PROBE_AWAY, !is_in_reach) ||
        run_exempts(run, EXEMPT_PROBE_EVICTED, !shown && was_evicted(run, probe)) ||
        run_exempts(run, EXEMPT_PROBE_LOST, is_lost_elsewhere(probe)) ||
        run_exempts(run, EXEMPT_PROBE_OVERWRITTEN, shown && probe->read_at == probe->holder))
        return;
    run_fail(run, ORACLE_MONOTONIC, NULL,
             "a client of node %d has written %" PRIu64 " to %s on node %d, and then reads %" PRIu64
             " from node %d",
             probe->app.process->id, probe->written, probe->key, probe->holder->id, shown,
             probe->read_at ? probe->read_at->id : 0);
}

static void check_loading(const struct process *process, const struct answer *answer)
{
    struct run *run = process->run;
    if (!nemesis_is_in_contact(run, LONG_AGO_US) || run->plan.is_causal) return; /* see serving.c */
    run->result.counts.checked[ORACLE_SERVES]++;
    if (answer_is(answer, "-LOADING"))
        run_fail(run, ORACLE_SERVES, NULL, "node %d answers LOADING, though all nodes have stayed in contact",
                 process->id);
}

static void hear(struct app *app, const struct answer *answer)
{
    struct probe *probe = OWNER_OF(app, struct probe, app);
    struct run *run = app->process->run;
    const int64_t now_us = run_now_us(run);
    if (!answer) {
        probe->written = 0;
        return;
    }
    check_loading(app->process, answer);
    if (app->pending && !answer->is_error) check_read(probe, answer->numbers[0]);
    if (app->pending || (answer->is_error && !answer_is(answer, "-OOM"))) return;
    if (!answer->is_error) {
        probe->written = probe->sent;
        probe->holder = probe->ran_at;
        probe->written_dot = probe->ran_dot;
        probe->written_us = app->sent_us;
    }
    if (now_us > probe->succeeded_us + 3 * PERIOD_US) probe->steady_since_us = now_us;
    probe->served_us = probe->succeeded_us = now_us;
    if (!kind_of(run, probe)) probes_of(run)->home_served_us = now_us;
}

static struct probe *find_probe(const struct run *run, struct slice key) /* or NULL */
{
    if (!memmem(key.ptr, key.len, "probe", 5)) return NULL;
    const uint64_t number = answer_number((struct slice){key.ptr + key.len - 3, 3}) - 100;
    return &probes_of(run)->all[number / KINDS][number % KINDS];
}

static void on_command(struct process *process, const struct executed *x)
{
    struct probe *probe = x->argc < 2 ? NULL : find_probe(process->run, x->argv[1]);
    if (!probe) return;
    if (x->argc == 2) probe->read_at = probe->last_read_at = process;
    if (x->argc != 3 || answer_number(x->argv[2]) != probe->sent) return;
    probe->ran_at = process;
    const int kind = kind_of(process->run, probe), tag = process->run->plan.settings.ledger + kind;
    if (kind && process->run->plan.is_cluster)
        probe->ran_dot = (struct probe_dot){copies_writer(process, tag), copies_own_time(process, tag)};
}

static void on_eviction(struct process *process, unsigned partition, int db, struct slice key)
{
    struct probe *probe = find_probe(process->run, key);
    if (probe) probe->evicted_us[process->index] = run_now_us(process->run);
}

/* ---- time without service ---- */

/* Returns sound nodes that are all linked and are a majority, or 0. */
static uint64_t find_majority(struct run *run, int64_t since_us)
{
    uint64_t sound = 0;
    FOR_RUNNING(process, run) sound |= nemesis_is_sound(process, since_us) ? process_bit(process) : 0;
    for (uint64_t nodes = sound; nodes; nodes = (nodes - 1) & sound) {
        bool are_linked = true;
        FOR_RUNNING(a, run) {
            FOR_RUNNING(b, run)
                are_linked &=
                    !(nodes & process_bit(a) && nodes & process_bit(b)) || nemesis_are_linked(a, b, since_us);
        }
        if (are_linked && home_is_majority(run, nodes, since_us)) return nodes;
    }
    return 0;
}

static void note_lag(struct run *run)
{
    struct probes *probes = probes_of(run);
    for (int i = 0; i < SHARED_TAGS; i++) {
        const int tag = run->plan.settings.ledger + i;
        FOR_RUNNING(process, run) {
            if (!seen_covers(&placed(process)->copies[tag].live, &probes->writes[i]))
                probes->lagged_us = run_now_us(run);
        }
        probes->writes[i] = tag_at(run, tag)->owed;
    }
}

/* A channel gets at least a third of a link (cluster/link/channels.h). */
static int64_t transfer_us(const struct run *run, int64_t kb)
{
    return kb * 3 * 1000000 / nemesis_of(run)->slowest_kbs;
}

static bool is_overdue(struct run *run, int64_t since_us)
{
    return probes_of(run)->home_served_us < since_us && find_majority(run, since_us);
}

/* No write can commit before a follower has the large values that precede it, or a copy if it needs one. Under
 * causal order it also waits while nodes lack writes to ordinary keys. */
static bool awaits_slow_link(struct run *run, int64_t since_us)
{
    const struct nemesis *nemesis = nemesis_of(run);
    if (!nemesis->slowest_kbs || !nemesis_was_slow(run, since_us)) return false;
    const int64_t copy_kb = home_has_copied(run, since_us) ? run->plan.settings.ballast_kb : 0;
    since_us -= transfer_us(run, nemesis->large_kb + copy_kb);
    if (run_exempts(run, EXEMPT_MAJORITY_TRANSFER, !is_overdue(run, since_us))) return true;
    return run_exempts(run, EXEMPT_MAJORITY_CAUSES,
                       run->plan.is_causal && probes_of(run)->lagged_us > since_us &&
                           !is_overdue(run, since_us - transfer_us(run, nemesis->ordinary_kb)));
}

/* Each batch of the fill overflows so small a backlog, and flow control does not react to so few bytes. */
static bool awaits_constant_repairs(struct run *run, int64_t since_us)
{
    const struct settings *s = &run->plan.settings;
    return run_exempts(run, EXEMPT_MAJORITY_CAUSES,
                       s->causal && s->full && s->backlog_kb < 32 && probes_of(run)->lagged_us > since_us);
}

static void check_majority(struct run *run, int64_t since_us)
{
    const int64_t served_us = probes_of(run)->home_served_us;
    const uint64_t majority = find_majority(run, since_us);
    if (run->plan.is_causal) note_lag(run);
    if (!majority || run_exempts(run, EXEMPT_MAJORITY_LOST, home_is_lost(run))) return;
    run->result.counts.checked[ORACLE_MAJORITY]++;
    if (served_us < since_us && !awaits_slow_link(run, since_us) && !awaits_constant_repairs(run, since_us))
        run_fail(run, ORACLE_MAJORITY, NULL,
                 "no write to a home key has succeeded for %d s, though the nodes %#" PRIx64
                 " were sound and linked; the last home was node %d",
                 (int)((run_now_us(run) - served_us) / 1000000), majority, home_latest(run)->id);
}

/* It could not know of such a cut when it was last asked, which is one period ago, and the probes may have
 * missed the moment since the cut before. */
static bool is_newly_cut(const struct process *process)
{
    const int64_t cut_at_us = condition_of(process)->cut_at_us;
    return cut_at_us && cut_at_us > run_now_us(process->run) - PERIOD_US - UNNOTICED_US;
}

/* Commands for a holder without a link go through a peer, over a link that is not this node's. */
static bool has_newly_cut_detour(const struct process *process)
{
    struct run *run = process->run;
    FOR_RUNNING(holder, run) {
        if (holder != process && !atomic_load(&process->node->cluster->nodes[holder->id].is_linked) &&
            is_newly_cut(holder))
            return true;
    }
    return false;
}

static bool may_seem_healthy(const struct process *process, int64_t since_us)
{
    struct run *run = process->run;
    const bool has_new_cut =
        is_newly_cut(process) || (run->plan.settings.factor && has_newly_cut_detour(process));
    return run_exempts(run, EXEMPT_HEALTH_NOISE, nemesis_of(run)->noise_until_us > since_us) ||
           run_exempts(run, EXEMPT_HEALTH_NEW_CUT, has_new_cut);
}

static void check_health(const struct process *process, int kind, int64_t since_us)
{
    struct run *run = process->run;
    const struct probe *probe = &probes_of(run)->all[process->index][kind];
    if (may_seem_healthy(process, since_us)) return;
    run->result.counts.checked[ORACLE_HEALTH]++;
    FOR_RUNNING(other, run) {
        const struct probe *theirs = &probes_of(run)->all[other->index][kind];
        if (probe->served_us < since_us && theirs->steady_since_us <= since_us &&
            theirs->succeeded_us > run_now_us(run) - 2 * PERIOD_US)
            run_fail(
                run, ORACLE_HEALTH, NULL,
                "for %d s, node %d has reported that it is healthy and has failed to write %s; node %d could",
                BOUND_US / 1000000, process->id, probe->key, other->id);
    }
}

static void probe_node(struct process *process)
{
    struct run *run = process->run;
    const bool is_healthy = nemesis_poll_health(process, HEALTH_CLUSTER);
    for (int kind = !run->plan.settings.home; kind < (run->plan.settings.home == HOME_ALL ? 1 : KINDS);
         kind++) {
        struct probe *probe = &probes_of(run)->all[process->index][kind];
        if (is_healthy && probe->app.process == process)
            check_health(process, kind, run_now_us(run) - BOUND_US);
        else
            probe->served_us = run_now_us(run);
        /* A client of Redis Cluster that gets no reply asks its own node again. */
        if (probe->app.process != process && probe->app.pending &&
            probe->app.sent_us < run_now_us(run) - 2 * PERIOD_US) {
            app_close(&probe->app);
            probe->app.redirect = NULL;
        }
        if (!app_open(&probe->app, process, hear)) continue;
        snprintf(probe->key, sizeof probe->key, "%s{%s}probe%d", kind ? "" : "h:", apps_shared_tag(run, kind),
                 100 + process->index * KINDS + kind);
        probe->read_at = NULL;
        app_call(&probe->app, "GET %s", probe->key);
        app_call(&probe->app, "SET %s %" PRIu64, probe->key, ++probe->sent);
    }
}

static void on_tick(struct run *run)
{
    struct probes *probes = probes_of(run);
    const int64_t now_us = run_now_us(run);
    if (!run->has_load || now_us < probes->next_us) return;
    if (!probes->next_us) { /* a round begins */
        probes->home_served_us = now_us;
        for (int i = 0; i < run->plan.nodes * KINDS; i++)
            probes->all[i / KINDS][i % KINDS].served_us = now_us;
    }
    probes->next_us = now_us + PERIOD_US;
    if (run->plan.settings.home) check_majority(run, now_us - BOUND_US);
    FOR_PROCESSES(process, run) probe_node(process);
}

/* The nemesis forgets this round's faults, so nothing that they have caused may count in the next. */
static void at_rest(struct run *run)
{
    probes_of(run)->next_us = 0;
    for (int i = 0; i < run->plan.nodes * KINDS; i++) probes_of(run)->all[i / KINDS][i % KINDS].written = 0;
}

static bool applies(const struct plan *plan)
{
    return plan->settings.probes;
}

const struct checker probes_checker = {.applies = applies,
                                       .state_bytes = sizeof(struct probes),
                                       .on_command = on_command,
                                       .on_eviction = on_eviction,
                                       .on_tick = on_tick,
                                       .at_rest = at_rest};
