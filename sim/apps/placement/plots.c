/* Sequences of faults that look into the nodes, which a text scenario cannot. Each concerns the partition of the first tag, and fails if it does not reach
 * the state that it is about. See placement.h. */
#include "sim/apps/placement/placement.h"

#include <stdio.h>

#include "sim/nemesis/sites.h"

#define FOR_GOOD_MS 1000000 /* until it is healed */
#define STEP_MS     10000

/* The node with this place in the partition's ranking, from 0 on. */
static struct process *ranked(struct run *run, int place)
{
    const struct process *first = process_at(run, 1);
    const struct ranking *ranking = &cluster_inspect(first->node->cluster).spread->ranking;
    uint64_t nodes = process_map(first)->members;
    for (; place; place--) nodes &= ~(UINT64_C(1) << ranking_best(ranking, tag_at(run, 0)->partition, nodes));
    return process_at(run, ranking_best(ranking, tag_at(run, 0)->partition, nodes));
}

static void await(struct process *m, enum holding state)
{
    const struct move move = {.process = m, .state = state};
    if (placed(m)->copies[0].state != state && !placement_await(m->run, move, STEP_MS))
        run_abort(m->run, ORACLE_SCENARIO, "node %d does not reach state %d", m->id, state);
}

static void separate(struct process *first, struct process *second, int ms)
{
    run_note(first->run, "cut %d from %d for %d ms", first->id, second->id, ms);
    nemesis_cut(first, second, ms);
    nemesis_cut(second, first, ms);
    io_sim_break(first->world, second->world);
}

static void kill_for(struct process *m, int ms)
{
    nemesis_crash(m, IO_SIM_POWER_LOSS, false, ms);
}

/* ---- the scenarios ---- */

static void rolling_restart(struct run *run)
{
    placement_of(run)->is_frozen = true;
    run->plan.settings.grace_ms = 5000;
    FOR_PROCESSES(m, run) nemesis_command(m, "CONFIG SET cluster-grace-ms %d", run->plan.settings.grace_ms);
    run_wait(run, 10);
    FOR_PROCESSES(m, run) {
        kill_for(m, 4000);
        rest_await(run, false);
    }
}

/* A node hands its writes over, and is assigned the partition again while their only holder is forgotten. */
static void own_writes_are_away(struct run *run)
{
    struct process *writer = ranked(run, 0);
    struct process *heir = ranked(run, 1);
    nemesis_command(writer, "CLUSTER DRAIN");
    await(writer, HOLDING_NONE);
    kill_for(heir, FOR_GOOD_MS);
    nemesis_command(writer, "CLUSTER DRAIN CANCEL");
    await(writer, HOLDING_GAINS);
    run_wait(run, 500);
    nemesis_forget(writer, heir);
    run_wait(run, 3000);
    clients_write(writer, 0);
}

/* One of two new holders confirms a handover and loses its disk. Then it becomes the only holder. */
static void stale_confirmation(struct run *run)
{
    struct process *confirmer = ranked(run, 0);
    struct process *laggard = ranked(run, 1);
    struct process *leaver = ranked(run, 2);
    nemesis_cut(leaver, laggard, FOR_GOOD_MS);
    clients_write(leaver, 0);
    nemesis_command(leaver, "CLUSTER DRAIN");
    await(leaver, HOLDING_FINAL);
    run_wait(run, 300);
    if (cluster_inspect(leaver->node->cluster).spread->partitions[tag_at(run, 0)->partition].confirmed !=
        process_bit(confirmer))
        run_abort(run, ORACLE_SCENARIO, "node %d is not the only one that has confirmed", confirmer->id);
    kill_for(confirmer, 0);
    sites_wipe(confirmer);
    run_wait(run, 8);
    confirmer->paused_until_us = INT64_MAX;
    nemesis_command(leaver, "CONFIG SET cluster-replication-factor 1");
    run_wait(run, 100);
}

/* A holder that is cut off deletes a counter, which the other holder increments. That one hands the partition
 * to a third node, whose last report to the first had said that it has nothing. */
static void stale_outsider(struct run *run)
{
    struct process *deleter = ranked(run, 0);
    struct process *writer = ranked(run, 1);
    struct process *heir = ranked(run, 2);
    rest_await(run, true);
    separate(deleter, writer, 6000);
    separate(deleter, heir, FOR_GOOD_MS);
    clients_delete(deleter, 0);
    clients_write(writer, 0);
    nemesis_command(writer, "CLUSTER DRAIN");
    await(writer, HOLDING_NONE);
    kill_for(heir, FOR_GOOD_MS);
    kill_for(writer, 0); /* or it would still have the increment in its backlog */
    while (!process_serves(writer) || !(process_map(writer)->linked & process_bit(deleter)))
        run_wait(run, 20);
    run_wait(run, 3000);
}

/* A node restarts and dials the holder, which goes on dialling it as a seed. A blocked client must not
 * notice. */
static void second_link(struct run *run)
{
    struct process *holder = ranked(run, 0);
    FOR_PROCESSES(m, run) {
        if (m == holder) continue;
        kill_for(m, 2000);
        rest_await(run, false);
        placement_of(run)->is_strict = true;
        clients_block(m, 0, 3);
        placement_of(run)->is_strict = false;
    }
}

/* A holder is cut off while it checks a report that names a write which it lacks. The report's sender hands
 * the partition to a node that then loses it, so nothing can ever satisfy that check. */
static void checked_report_is_dropped(struct run *run)
{
    struct process *checker = ranked(run, 0);
    struct process *writer = ranked(run, 1);
    struct process *heir = ranked(run, 2);
    const struct cluster_check *check = &checker->node->cluster->checks[writer->id];
    separate(checker, heir, FOR_GOOD_MS);
    separate(checker, writer, 100);
    clients_write(writer, 0);
    kill_for(writer, 200); /* so no frame brings the write */
    run_wait(run, 400);
    if (!shared_has(&check->todo, tag_at(run, 0)->partition))
        run_abort(run, ORACLE_SCENARIO, "node %d does not check the partition", checker->id);
    separate(checker, writer, FOR_GOOD_MS);
    nemesis_command(writer, "CLUSTER DRAIN");
    await(writer, HOLDING_NONE);
    kill_for(heir, 0);
    sites_wipe(heir);
}

/* A client's next read goes to another holder, which its last write is slow to reach. */
static void holder_changes(struct run *run)
{
    struct process *old = ranked(run, 0);
    struct process *next = ranked(run, 1);
    struct process *entry = ranked(run, 2);
    placement_of(run)->is_strict = true;
    nemesis_cut(old, next, 300);
    clients_use_register(entry, 0, true);
    nemesis_command(old, "CLUSTER DRAIN");
    while (process_map(entry)->partitions[tag_at(run, 0)->partition].nearest == old->id) run_wait(run, 1);
    if (process_map(entry)->partitions[tag_at(run, 0)->partition].nearest != next->id)
        run_abort(run, ORACLE_SCENARIO, "node %d does not forward to node %d", entry->id, next->id);
    clients_use_register(entry, 0, false);
}

/* Delays replication behind a large value, so that forwarded commands overtake later writes. */
static void hold_stream(struct process *from, struct process *to)
{
    struct app *bulk = &nemesis_of(from->run)->bulk;
    nemesis_cut(from, to, 700);
    if (app_open(bulk, from, NULL)) app_say(bulk, "SET fill:{%s} !1000000", tag_at(from->run, 0)->name);
    run_wait(from->run, 100);
}

/* A client has written on its own node while all nodes held everything. Then a factor takes the partition away. */
static void factor_is_lowered(struct run *run)
{
    struct process *holder = ranked(run, 0);
    struct process *entry = ranked(run, 1);
    placement_of(run)->is_strict = true;
    hold_stream(entry, holder);
    clients_use_register(entry, 0, true);
    nemesis_command(entry, "CONFIG SET cluster-replication-factor 1");
    await(entry, HOLDING_FINAL);
    clients_use_register(entry, 0, false);
}

/* A client's node has not heard of a handover. The old holder passes the read on, which must not
 * overtake the write on their link. */
static void read_is_passed_on(struct run *run)
{
    struct process *old = ranked(run, 0);
    struct process *next = ranked(run, 1);
    struct process *entry = ranked(run, 2);
    placement_of(run)->is_strict = true;
    nemesis_cut(next, entry, 2500);
    nemesis_command(old, "CLUSTER DRAIN");
    await(next, HOLDING_SERVES);
    nemesis_cut(next, old, 200);
    hold_stream(old, next);
    clients_use_register(entry, 0, true);
    nemesis_cut(old, entry, 700);
    await(old, HOLDING_FINAL);
    if (process_map(entry)->partitions[tag_at(run, 0)->partition].nearest != old->id)
        run_abort(run, ORACLE_SCENARIO, "node %d does not forward to node %d", entry->id, old->id);
    clients_use_register(entry, 0, false);
}

/* A hot key changes, and its holder's messages no longer reach a node with a replica. */
static void silent_holder(struct run *run)
{
    struct process *holder = ranked(run, 0);
    struct process *reader = ranked(run, 1);
    run->plan.settings.hot = true;
    clients_use_hot_key(holder, true);
    for (int i = 0; i < 200; i++) clients_use_hot_key(reader, false);
    if (!atomic_load(&reader->node->cluster->hot_copies.hits))
        run_abort(run, ORACLE_SCENARIO, "node %d has no hot replica", reader->id);
    nemesis_cut(holder, reader, 3000);
    clients_use_hot_key(holder, true);
    for (int i = 0; i < 20; i++) {
        run_wait(run, 100);
        clients_use_hot_key(reader, false);
    }
}

/* A holder restarts. A relay gives it the other holder's last report, which is older than that one's last
 * write. It must not serve without the write. */
static void old_report(struct run *run)
{
    struct process *writer = ranked(run, 0);
    struct process *returner = ranked(run, 1);
    rest_await(run, true);
    run_wait(run, 1500);
    clients_write(writer, 0);
    for (const uint64_t round = cluster_inspect(writer->node->cluster).round;
         cluster_inspect(writer->node->cluster).round == round ||
         !seen_covers(&placed(returner)->copies[0].durable, &placed(writer)->copies[0].live);)
        run_wait(run, 1);
    kill_for(returner, 0);
    io_sim_clog(writer->world, returner->world, true);
    clients_write(writer, 0);
    run_wait(run, 100);
    io_sim_clog(writer->world, returner->world, false);
    await(returner, HOLDING_SERVES);
    if (!seen_covers(&placed(returner)->copies[0].live, &placed(writer)->copies[0].live))
        run_abort(run, ORACLE_SCENARIO, "node %d serves without a write that is older than its start",
                  returner->id);
}

/* The number N of a key "late:N" whose partition is empty, is served by `holder`, and is maintained by that
 * one of its shards. */
static int find_unused_key(const struct process *holder, int shard)
{
    for (int number = 0;; number++) {
        char key[20];
        const unsigned p =
            PARTITION_OF_SLOT(key_slot(key, (size_t)snprintf(key, sizeof key, "late:%d", number)));
        if (bitmap_has(&process_map(holder)->served, p) && node_keeper((uint16_t)p, 2) == shard &&
            !cluster_inspect(holder->node->cluster).report->parts[p].seen.len)
            return number;
    }
}

/* Suspends the one of two shards that does not serve this client, and returns it. */
static int stall_other_shard(struct app *app)
{
    struct process *m = app->process;
    app_say(app, "PING"); /* either shard may accept the connection */
    app_await(app);
    for (int shard = 0; shard < 2; shard++) {
        while (turn_is_open(m, shard)) run_wait(m->run, 1);
        m->starved_until_us[shard] = INT64_MAX;
        app_say(app, "PING");
        run_wait(m->run, 20);
        if (!app->pending) return shard;
        m->starved_until_us[shard] = 0;
        app_await(app);
    }
    run_abort(m->run, ORACLE_SCENARIO, "neither shard of node %d answers", m->id);
}

static void expect_two(struct app *app, const struct answer *answer)
{
    if (!answer || answer->numbers[0] != 2)
        run_fail(app->process->run, ORACLE_OWN_WRITES, NULL,
                 "the second INCR of a connection does not return 2");
}

/* While a slow shard delays a report, a client writes to an empty partition, and its next holder skips that
 * frame. The report then arrives after that node has begun to gain the partition, and shows it as empty. */
static void report_is_overtaken(struct run *run)
{
    struct process *old = process_at(run, 1);
    struct process *next = process_at(run, 2);
    struct app *app = &nemesis_of(run)->bulk;
    if (process_shards(old) != 2 || !app_open(app, old, NULL))
        run_abort(run, ORACLE_SCENARIO, "node %d does not serve with two shards", old->id);
    const int stalled = stall_other_shard(app);
    const int marker = find_unused_key(old, stalled);
    const int counter = find_unused_key(old, 1 - stalled);
    app_say(app, "INCR late:%d", marker);
    while (!cluster_inspect(old->node->cluster).is_collecting) run_wait(run, 1);
    app_say(app, "INCR late:%d", counter);
    run_wait(run, 20);
    app_say(app, "CLUSTER DRAIN");
    while (!bitmap_covers(cluster_inspect(next->node->cluster).spread->takes, bitmap_all())) run_wait(run, 1);
    if (!cluster_inspect(old->node->cluster).is_collecting)
        run_abort(run, ORACLE_SCENARIO, "node %d has finished its report too early", old->id);
    old->starved_until_us[stalled] = 0;
    run_wait(run, 300); /* less than a node waits before it repairs */
    app_open(app, old, expect_two);
    app_say(app, "INCR late:%d", counter);
    app_await(app);
    app_open(app, old, NULL);
    app_say(app, "DEL late:%d late:%d", marker, counter);
    app_await(app);
}

/* A node starts without a member table, so at first it is assigned everything. It must not take the changes
 * that the holders stream to it before they know better. */
static void blank_start(struct run *run)
{
    struct process *outsider = ranked(run, 2);
    struct process *holder = ranked(run, 0);
    kill_for(outsider, 1000);
    sites_wipe(outsider);
    kill_for(holder, 0);
    sites_wipe(holder); /* so its backlog has the partition's whole history */
    while (!process_serves(holder) || placed(holder)->copies[0].state != HOLDING_SERVES) run_wait(run, 20);
    clients_write(holder, 0);
    while (!placed(outsider)->has_loaded || !outsider->up) run_wait(run, 1);
    for (int ms = 0; ms < 200; ms++) {
        run_wait(run, 1);
        if (buffer_len(&placed(outsider)->copies[0].encoded))
            run_abort(run, ORACLE_SCENARIO, "node %d copies a partition that is not its own", outsider->id);
    }
}

/* A node without a WAL loses power before its first snapshot, and then reaches nobody. It has to remember the
 * members, or it would serve their partitions empty. */
static void no_snapshot_yet(struct run *run)
{
    struct process *outsider = ranked(run, 2);
    placement_of(run)->is_frozen = true;
    FOR_PROCESSES(m, run)
        if (m != outsider) separate(outsider, m, 1500);
    kill_for(outsider, 0);
    run_wait(run, 1500);
}

/* A node returns with the only copy of some writes to a partition that it is no longer assigned. No backlog
 * has them, so the holder has to repair. */
static void last_copy_returns(struct run *run)
{
    struct process *holder = ranked(run, 0);
    struct process *writer = ranked(run, 1);
    FOR_PROCESSES(m, run)
        if (m != writer) separate(writer, m, 300);
    clients_write(writer, 0);
    kill_for(writer, 500);
    if (seen_covers(&placed(holder)->copies[0].live, &placed(writer)->copies[0].durable))
        run_abort(run, ORACLE_SCENARIO, "node %d does not have the only copy", writer->id);
    nemesis_command(holder, "CONFIG SET cluster-replication-factor 1");
    await(writer, HOLDING_NONE);
}

/* A node that has left the cluster starts again, and is cut off as soon as it serves. The others must not
 * compact a deletion without it. */
static void leave_and_return(struct process *returner, struct process *holder)
{
    struct run *run = returner->run;
    nemesis_stop(returner, 1000);
    while (returner->up) run_wait(run, 20);
    run_wait(run, 200);
    if (process_map(holder)->members & process_bit(returner))
        run_abort(run, ORACLE_SCENARIO, "node %d has not left", returner->id);
    while (!process_serves(returner)) run_wait(run, 1);
    FOR_PROCESSES(m, run)
        if (m != returner) separate(returner, m, 2000);
    clients_write(returner, 0);
    clients_delete(holder, 0);
    run_wait(run, 100);
    if (!(process_map(holder)->members & process_bit(returner)))
        run_abort(run, ORACLE_SCENARIO, "node %d serves, but is no member for node %d", returner->id,
                  holder->id);
    rest_await(run, true);
}

static void leaver_returns(struct run *run)
{
    FOR_PROCESSES(m, run) leave_and_return(m, process_at(run, m->id % run->plan.nodes + 1));
}

/* A node loses power and is back before its peers have given up its old links. Commands must travel on the new
 * ones, in both directions. */
static void half_open_link(struct run *run)
{
    struct process *holder = ranked(run, 0);
    nemesis_crash(holder, IO_SIM_POWER_LOSS, true, 0);
    rest_await(run, false);
    placement_of(run)->is_strict = true;
    for (int tag = 0; tag < run->plan.settings.ledger; tag++) {
        FOR_PROCESSES(m, run) clients_write(m, tag);
    }
}

/* An increment of a node that has died reaches only a node that has since given the partition up. That one
 * relays it to a holder, which has deleted the counter, and has compacted without waiting for the relay. */
static void outsider_relays_late(struct run *run)
{
    struct process *deleter = ranked(run, 0);
    struct process *writer = ranked(run, 1);
    struct process *relay = ranked(run, 2);
    rest_await(run, true);
    separate(deleter, writer, 500);
    clients_write(writer, 0); /* the deleter begins to follow the writer through the relay */
    run_wait(run, 300);
    nemesis_prolong(run, &condition_of(writer)->slow_until_us[relay->index], 4000, true);
    io_sim_delay(writer->world, relay->world, 4000000);
    clients_delete(deleter, 0);
    clients_write(writer, 0);
    run_wait(run, 200);
    nemesis_crash(writer, IO_SIM_POWER_LOSS, true, 0);
    sites_wipe(writer);
    nemesis_command(relay, "CLUSTER DRAIN");
    await(relay, HOLDING_NONE);
    run_wait(run, 4000);
}

static const struct {
    const char *name, *settings;
    void (*play)(struct run *run); /* from a cluster at rest that has data, until the faults are healed */
} plots[] = {
    {"rolling_restart", "nodes=4 factor=2 log=always", rolling_restart},
    {"own_writes_are_away", "nodes=3 factor=1 log=always", own_writes_are_away},
    {"stale_confirmation", "nodes=3 factor=3 log=always", stale_confirmation},
    {"stale_outsider", "nodes=3 factor=2 log=always", stale_outsider},
    {"second_link", "nodes=5 factor=1 log=always", second_link},
    {"checked_report_is_dropped", "nodes=3 factor=2 log=always", checked_report_is_dropped},
    {"holder_changes", "nodes=3 factor=2 log=none", holder_changes},
    {"factor_is_lowered", "nodes=2 factor=0 log=none", factor_is_lowered},
    {"read_is_passed_on", "nodes=3 factor=1 log=none", read_is_passed_on},
    {"silent_holder", "nodes=3 factor=1 log=none", silent_holder},
    {"old_report", "nodes=3 factor=2 log=always", old_report},
    {"report_is_overtaken", "nodes=2 shards=2 factor=1 log=none", report_is_overtaken},
    {"blank_start", "nodes=3 factor=1 log=always", blank_start},
    {"no_snapshot_yet", "nodes=3 factor=2 log=saves", no_snapshot_yet},
    {"last_copy_returns", "nodes=3 factor=2 log=always", last_copy_returns},
    {"leaver_returns", "nodes=3 factor=0 log=none", leaver_returns},
    {"outsider_relays_late", "nodes=3 factor=3 log=always", outsider_relays_late},
    {"half_open_link", "nodes=3 factor=1 log=always", half_open_link},
};

const char *placement_plot_settings(const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(plots); i++)
        if (!strcmp(plots[i].name, name)) return plots[i].settings;
    return NULL;
}

void placement_play_plot(struct run *run, const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(plots); i++)
        if (!strcmp(plots[i].name, name)) plots[i].play(run);
}
