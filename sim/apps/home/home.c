/* The oracles that look into the nodes. See home.h.
 *
 *  - `lease`: two nodes never have the lease at once, and only the home runs commands on home keys.
 *  - `serves`: once faults have ended, one node is the home, and all are voters.
 *  - `equal`: all nodes then have the same home keys. */
#include "sim/apps/home/home.h"

#include <inttypes.h>

#include "base/sha1.h"
#include "cluster/inspect.h"
#include "command/key/digest.h"
#include "persist/wal/log.h"
#include "session/relay.h"
#include "shard/shard.h"
#include "sim/nemesis/nemesis.h"
#include "sim/verify/verify.h"
#include "store/home.h"

#define SERVES_MS 40000
#define LOOK_MS   50
#define SETS_MAX  16

/* Sets of nodes have a bit for each node ID. */
struct home_watch {
    uint64_t intact;                     /* not destroyed */
    uint64_t failed_disks;               /* whose end destroys them, unless they sync each write */
    uint64_t stopped;                    /* by SHUTDOWN */
    uint64_t founders;                   /* that still have the disk with which the cluster was set up */
    int64_t destroyed_us[RUN_NODES_MAX]; /* when each node last was that */
    int64_t copied_us;                   /* when a node last took a copy; 0: never */
    struct voter_set {
        uint64_t voters;
        int64_t seen_us;
    } sets[SETS_MAX]; /* the last that nodes have had */
    bool is_lost, needs_all_voters;
    int generation;
    char prefix[32];
    struct process *latest;
    struct home_place places[RUN_NODES_MAX];
};

static struct home_watch *watch_of(const struct run *run)
{
    return run->states[CHECKER_HOME];
}

static const struct home_store *store_of(const struct process *m)
{
    return m->node->cluster->home.store;
}

/* ---- the lease ---- */

static const struct lease_status *lease_of(const struct process *m)
{
    return m->up ? cluster_inspect(m->node->cluster).lease : NULL;
}

static const struct home_mark *newest_of(const struct process *m)
{
    return cluster_inspect(m->node->cluster).home_log;
}

static bool has_lease(const struct process *m)
{
    return lease_of(m) && lease_of(m)->serves_until_us > run_now_us(m->run);
}

struct process *home_find(struct run *run)
{
    FOR_PROCESSES(m, run)
        if (has_lease(m)) return m;
    return NULL;
}

struct process *home_latest(struct run *run)
{
    return watch_of(run) && watch_of(run)->latest ? watch_of(run)->latest : run->processes;
}

static bool is_copying(const struct process *m)
{
    return lease_of(m) && (!newest_of(m)->index || cluster_inspect(m->node->cluster).stages_home_keys);
}

bool home_is_copied(const void *context)
{
    const struct run *run = context;
    FOR_RUNNING(m, run) {
        if (is_copying(m) && lease_of(m)->term) return true;
    }
    return false;
}

bool home_has_copied(const struct run *run, int64_t since_us)
{
    return watch_of(run)->copied_us > since_us;
}

/* The cluster thread learns of a term's first entry only after the shard's step that has made it. */
static bool find_place(const struct process *process, uint64_t term, struct home_place *place)
{
    struct home_place *own = &watch_of(process->run)->places[process->index];
    if (!term) return false;
    if (own->term != term)
        *own = (struct home_place){term, newest_of(process)->term, newest_of(process)->index};
    *place = *own;
    return true;
}

bool home_place_of(const struct process *process, struct home_place *place)
{
    return store_of(process) && find_place(process, store_of(process)->writer_term, place);
}

bool home_ordered_place_of(const struct process *process, struct home_place *place)
{
    return store_of(process) && find_place(process, process->node->cluster->home.leading_term, place);
}

static void check_lease(struct process *m)
{
    struct run *run = m->run;
    struct home_watch *watch = watch_of(run);
    run->result.counts.checked[ORACLE_LEASE]++;
    FOR_RUNNING(other, run) {
        if (other == m || !has_lease(other)) continue;
        const bool is_rival = lease_of(m)->group != lease_of(other)->group;
        if (!run_exempts(run, EXEMPT_LEASE_LOST, watch->is_lost && is_rival))
            run_fail(run, ORACLE_LEASE, NULL, "nodes %d and %d are both the home", m->id, other->id);
    }
}

static void on_command(struct process *m, const struct executed *x)
{
    struct home_watch *watch = watch_of(m->run);
    const bool is_ours = x->argc > 1 && slice_begins(x->argv[1], "h:");
    const bool has_run =
        slice_begins(x->reply, ":") || slice_is_word(x->argv[0], "SET") || slice_is_word(x->argv[0], "GET");
    const struct session *session = x->ctx->session; /* NULL: a blocked command is served */
    if (session && session->relay && session->relay->replica_generation) return; /* reads.c checks it */
    if (!is_ours || store_of(m)->writer_term || !has_run ||
        run_exempts(m->run, EXEMPT_LEASE_LOST, watch->is_lost))
        return;
    run_fail(m->run, ORACLE_LEASE, NULL, "node %d runs %.*s on the home key %.*s, but is not the home", m->id,
             (int)x->argv[0].len, x->argv[0].ptr, (int)x->argv[1].len, x->argv[1].ptr);
}

/* ---- majorities ---- */

static bool is_majority_of(uint64_t nodes, uint64_t all)
{
    return 2 * __builtin_popcountll(nodes & all) > __builtin_popcountll(all);
}

/* Of each set of voters that a node knows. */
static bool is_quorum(const struct run *run, uint64_t nodes)
{
    uint64_t known = 0;
    FOR_RUNNING(m, run) {
        const uint64_t voters = lease_of(m) ? newest_of(m)->voters : 0;
        if (voters && !is_majority_of(nodes, voters)) return false;
        known |= voters;
    }
    return known;
}

/* Nodes that leave in good order stop being voters, and the rest go on. But the promise also holds for a majority
 * of the nodes that the operator runs. */
static bool keeps_promise(const struct run *run, uint64_t nodes)
{
    uint64_t all = 0;
    FOR_PROCESSES(m, run)
        all |= (process_is_gone(m) ? 0 : process_bit(m)) | (lease_of(m) ? newest_of(m)->voters : 0);
    return is_quorum(run, nodes) || is_majority_of(nodes, all);
}

bool home_is_majority(const struct run *run, uint64_t nodes, int64_t since_us)
{
    FOR_PROCESSES(m, run)
        nodes &= watch_of(run)->destroyed_us[m->index] > since_us ? ~process_bit(m) : UINT64_MAX;
    nodes &= watch_of(run)->intact;
    for (const struct voter_set *set = watch_of(run)->sets; set < watch_of(run)->sets + SETS_MAX; set++)
        if (set->voters && set->seen_us > since_us && !is_majority_of(nodes, set->voters)) return false;
    return is_quorum(run, nodes);
}

static void note_voters(const struct process *m)
{
    struct voter_set *sets = watch_of(m->run)->sets;
    struct voter_set *chosen = sets;
    const uint64_t voters = lease_of(m) ? newest_of(m)->voters : 0;
    if (!voters) return;
    for (struct voter_set *set = sets; set < sets + SETS_MAX && chosen->voters != voters; set++)
        if (set->voters == voters || set->seen_us < chosen->seen_us) chosen = set;
    *chosen = (struct voter_set){voters, run_now_us(m->run)};
}

bool home_is_newcomer(const struct process *process)
{
    const struct home_watch *watch = watch_of(process->run);
    return watch && watch->generation && !(watch->founders & process_bit(process));
}

static bool may_vote(const struct process *m)
{
    return lease_of(m) && atomic_load(&m->node->cluster->home.may_vote);
}

static uint64_t voting_nodes(const struct run *run)
{
    uint64_t nodes = 0;
    FOR_RUNNING(m, run) nodes |= may_vote(m) ? process_bit(m) : 0;
    return nodes;
}

static bool survives_crash(const struct process *m)
{
    return m->run->plan.logs[m->index] == PLAN_LOG_ALWAYS;
}

static bool survives_end(const struct process *m)
{
    const struct home_watch *watch = watch_of(m->run);
    return survives_crash(m) || (process_stores(m) && watch->stopped & ~watch->failed_disks & process_bit(m));
}

bool home_spares(const struct process *process, bool wipes)
{
    const struct run *run = process->run;
    if (!watch_of(run) || run->plan.settings.reckless || (!wipes && survives_crash(process))) return false;
    uint64_t leaving = process_bit(process);
    FOR_RUNNING(m, run) {
        const enum duty duty = condition_of(m)->duty;
        if (duty == DUTY_RETIRES || (duty == DUTY_STOPS && !survives_crash(m))) leaving |= process_bit(m);
    }
    return !keeps_promise(run, watch_of(run)->intact & ~leaving);
}

void home_trust(const struct process *process)
{
    struct home_watch *watch = watch_of(process->run);
    if (!watch || watch->intact & process_bit(process) || !is_copying(process)) return;
    watch->intact |= process_bit(process);
}

static void on_process(struct process *m, enum process_event event)
{
    struct run *run = m->run;
    struct home_watch *watch = watch_of(run);
    if (event == PROCESS_STOPS) watch->stopped |= process_bit(m);
    if (event == PROCESS_WIPED) watch->founders &= ~process_bit(m);
    if (event != PROCESS_ENDED && event != PROCESS_WIPED) return;
    watch->places[m->index].term = 0;
    watch->needs_all_voters |= !is_quorum(run, voting_nodes(run));
    if (event == PROCESS_WIPED || !survives_end(m)) {
        watch->intact &= ~process_bit(m);
        const struct condition *c = condition_of(m);
        const bool has_agreed = c->duty == DUTY_RETIRES && c->decides_alone && !run->plan.settings.reckless;
        if (!has_agreed && !watch->is_lost && !keeps_promise(run, watch->intact)) {
            run_note(run, "  a majority of the voters is destroyed");
            watch->is_lost = true;
        }
    }
    watch->stopped &= ~process_bit(m);
}

static void on_step(struct process *m, int actor)
{
    struct home_watch *watch = watch_of(m->run);
    const uint64_t bit = process_bit(m);
    if (actor == RUN_LOG && atomic_load(&m->node->log->error)) watch->failed_disks |= bit;
    if (actor != RUN_CLUSTER) return;
    if (cluster_inspect(m->node->cluster).home_disk_error) watch->failed_disks |= bit;
    if (!(watch->intact & bit)) watch->destroyed_us[m->index] = run_now_us(m->run);
    if (may_vote(m) && newest_of(m)->voters & bit) watch->intact |= bit;
    note_voters(m);
    if (is_copying(m) && lease_of(m)->term) watch->copied_us = run_now_us(m->run);
    if (has_lease(m)) check_lease(m);
    if (has_lease(m) || (lease_of(m) && lease_of(m)->role == LEASE_HOME && !home_find(m->run)))
        watch->latest = m;
}

/* ---- generations ---- */

void home_begin_generation(struct run *run)
{
    struct home_watch *watch = watch_of(run);
    if (!watch) return;
    FOR_RUNNING(m, run) watch->founders |= watch->generation ? 0 : process_bit(m);
    watch->generation++;
    if (run->plan.settings.slots) /* the keys of a request need one slot */
        snprintf(watch->prefix, sizeof watch->prefix, "h:{%s}%d:", apps_shared_tag(run, 0),
                 watch->generation);
    else
        snprintf(watch->prefix, sizeof watch->prefix, "h:%d:", watch->generation);
    watch->is_lost = watch->needs_all_voters = false;
    watch->failed_disks = 0;
}

const char *home_prefix(const struct run *run)
{
    return watch_of(run)->prefix;
}

int home_generation(const struct run *run)
{
    return watch_of(run)->generation;
}

bool home_is_lost(const struct run *run)
{
    return watch_of(run)->is_lost;
}

/* ---- after the faults ---- */

void home_recall_voters(struct run *run)
{
    FOR_PROCESSES(m, run) {
        if (watch_of(run) && watch_of(run)->needs_all_voters && process_is_gone(m) && m->life)
            m->restart_at_us = 0;
    }
}

/* NULL: it has settled. */
static const char *unrest_of(const struct process *m, const struct process *home, uint64_t living)
{
    const struct lease_status *own = lease_of(m);
    if (!home) return "has no home";
    if (!own || own->serving_term != lease_of(home)->term) return "does not follow the home";
    if (!may_vote(m)) return "may not vote";
    if (newest_of(m)->voters != living) return "has other voters than the members";
    if (memcmp(&store_of(m)->mark, newest_of(home), sizeof(struct home_mark)) != 0) return "lacks entries";
    return process_is_preempted(m) ? "is busy" : NULL;
}

static void note_leases(struct run *run)
{
    FOR_PROCESSES(m, run) {
        const struct lease_status *own = lease_of(m);
        if (!own) continue;
        const struct home_mark *log = newest_of(m);
        const struct membership_status *members = cluster_inspect(m->node->cluster).status;
        run_note(run,
                 "node %d: role %d, group %" PRIx64 ", term %" PRIx64 ", may vote %d; log %" PRIx64
                 "/%" PRIx64 "/%" PRIu64 ", voters %" PRIx64 "; members %" PRIx64 ", forgotten %" PRIx64
                 ", all seeds %d",
                 m->id, own->role, own->group, own->term, own->may_vote, log->group, log->term, log->index,
                 log->voters, members->nodes, members->forgotten, members->has_all_seeds);
    }
}

void home_await(struct run *run)
{
    for (int waited_ms = 0;; waited_ms += LOOK_MS) {
        uint64_t living = 0;
        bool has_settled = true;
        FOR_PROCESSES(m, run) living |= m->up ? process_bit(m) : 0;
        FOR_PROCESSES(m, run) {
            const char *unrest = m->up ? unrest_of(m, home_find(run), living) : NULL;
            has_settled &= !unrest;
            if (!unrest || waited_ms < SERVES_MS) continue;
            note_leases(run);
            run_abort(run, ORACLE_SERVES, "after %d s, node %d %s", SERVES_MS / 1000, m->id, unrest);
        }
        if (has_settled) return;
        run_wait(run, LOOK_MS);
    }
}

struct key_digest {
    char name[44];
    uint8_t digest[SHA1_BYTES];
};

static void add_key(void *digests, struct entry *entry)
{
    struct key_digest key = {0};
    snprintf(key.name, sizeof key.name, "%.*s", (int)entry->key.name.len, entry->key.name.ptr);
    digest_value(key.digest, entry);
    buffer_append(digests, &key, sizeof key);
}

/* By one clock, since each node hides the keys that have expired by its own. */
static void digest_keys(const struct process *m, struct buffer *digests)
{
    struct store_env env = *shard_env(m->node->shards[0]);
    char complaint[300];
    env.now_ms = 1;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        struct partition *keys = m->node->partitions[p]->sibling;
        struct store_env *old = keys->env;
        partition_hold(keys, &env);
        if (!partition_verify(keys, complaint, sizeof complaint))
            run_fail(m->run, ORACLE_EQUAL, NULL, "node %d: %s", m->id, complaint);
        for (uint64_t cursor = 0; (cursor = partition_scan(keys, 0, cursor, add_key, digests));) continue;
        partition_hold(keys, old);
    }
}

static void check_contained(const struct process *m, const struct buffer *some, const struct buffer *all)
{
    for (const char *key = some->begin; key < some->at; key += sizeof(struct key_digest)) {
        m->run->result.counts.checked[ORACLE_EQUAL]++;
        if (!all->begin || !memmem(all->begin, buffer_len(all), key, sizeof(struct key_digest)))
            run_fail(m->run, ORACLE_EQUAL, NULL, "node %d and the home differ in %s", m->id, key);
    }
}

static void check_replicas(struct run *run)
{
    struct buffer wanted = {0};
    home_await(run);
    digest_keys(home_find(run), &wanted);
    FOR_RUNNING(m, run) {
        struct buffer digests = {0};
        if (m == home_find(run)) continue;
        digest_keys(m, &digests);
        check_contained(m, &digests, &wanted);
        if (buffer_len(&digests) != buffer_len(&wanted)) check_contained(m, &wanted, &digests);
        buffer_free(&digests);
    }
    buffer_free(&wanted);
}

/* Patterns that came by CONFIG SET are gone with the last disk, so the operator sets them again. */
static void recover(struct run *run)
{
    bool has_patterns = !run->plan.settings.patterns;
    FOR_RUNNING(m, run) has_patterns |= m->node->cluster->home.keys != NULL;
    if (!has_patterns)
        app_demand(apps_draw_node(run), "CONFIG SET cluster-home-keys %s",
                   run->plan.settings.home == HOME_ALL ? "*" : "h:*");
    home_await(run);
    if (!has_patterns) run_wait(run, 1000);
    if (home_is_lost(run) || !home_generation(run)) home_begin_generation(run);
}

static bool applies(const struct plan *plan)
{
    return plan->settings.home;
}

static void on_ordered(void *context, const struct bitmap256 *partitions, uint64_t index)
{
    const struct process *process = context;
    const char *tag = apps_shared_tag(process->run, 0);
    if (bitmap_has(partitions, partition_of_key((struct slice){tag, strlen(tag)})))
        types_end_operation(process, index);
}

static void on_launch(struct process *process, struct node_host *host)
{
    host->ordered = on_ordered;
}

const struct checker home_checker = {.applies = applies,
                                     .on_launch = on_launch,
                                     .state_bytes = sizeof(struct home_watch),
                                     .on_process = on_process,
                                     .on_command = on_command,
                                     .on_step = on_step,
                                     .set_up = recover,
                                     .recover = recover,
                                     .at_rest = check_replicas};
