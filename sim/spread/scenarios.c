/* Scripted sequences of faults. Each concerns the partition of the first tag, and fails if it does not reach
 * the state that it is about. See fleet.h. */
#include "sim/spread/fleet.h"

#include "cluster/inspect.h"

#define FOR_GOOD_MS 1000000 /* until it is healed */
#define STEP_MS     10000

/* The node with this place in the partition's ranking, from 0 on. */
static struct machine *ranked(struct fleet *fleet, int place)
{
    const struct machine *first = &fleet->machines[1];
    const struct ranking *ranking = &cluster_inspect(first->node->cluster).spread->ranking;
    uint64_t nodes = machine_map(first)->members;
    for (; place; place--) nodes &= ~(UINT64_C(1) << ranking_best(ranking, fleet->tags[0].partition, nodes));
    return &fleet->machines[ranking_best(ranking, fleet->tags[0].partition, nodes)];
}

static void await(struct machine *m, enum holding state)
{
    const struct fleet_move move = {.machine = m, .state = state};
    if (m->copies[0].state != state && !fleet_await(m->fleet, move, STEP_MS))
        fleet_fail(m->fleet, "scenario", "node %d does not reach state %d", m->id, state);
}

static void separate(struct machine *first, struct machine *second, int ms)
{
    fleet_note(first->fleet, "cut %d from %d for %d ms", first->id, second->id, ms);
    faults_cut(first, second, ms);
    faults_cut(second, first, ms);
    io_sim_break(first->world, second->world);
}

static void kill_for(struct machine *m, int ms)
{
    machine_crash(m, IO_SIM_POWER_LOSS, false);
    m->restarts_at_us = fleet_now_us(m->fleet) + (int64_t)ms * 1000;
}

/* ---- the scenarios ---- */

static void rolling_restart(struct fleet *fleet)
{
    fleet->is_frozen = true;
    fleet->plan.grace_ms = 5000;
    FOR_MACHINES(m, fleet) machine_command(m, "CONFIG SET cluster-grace-ms %d", fleet->plan.grace_ms);
    fleet_wait(fleet, 10);
    FOR_MACHINES(m, fleet) {
        kill_for(m, 4000);
        rest_await(fleet, false);
    }
}

/* A node hands its writes over, and is assigned the partition again while their only holder is down. */
static void own_writes_are_away(struct fleet *fleet)
{
    struct machine *writer = ranked(fleet, 0);
    struct machine *heir = ranked(fleet, 1);
    machine_command(writer, "CLUSTER DRAIN");
    await(writer, HOLDING_NONE);
    kill_for(heir, FOR_GOOD_MS);
    machine_command(writer, "CLUSTER DRAIN CANCEL");
    await(writer, HOLDING_GAINS);
    fleet_wait(fleet, 3000);
    clients_write(writer, 0);
}

/* One of two new holders confirms a handover and loses its disk. Then it becomes the only holder. */
static void stale_confirmation(struct fleet *fleet)
{
    struct machine *confirmer = ranked(fleet, 0);
    struct machine *laggard = ranked(fleet, 1);
    struct machine *leaver = ranked(fleet, 2);
    faults_cut(leaver, laggard, FOR_GOOD_MS);
    clients_write(leaver, 0);
    machine_command(leaver, "CLUSTER DRAIN");
    await(leaver, HOLDING_FINAL);
    fleet_wait(fleet, 300);
    if (cluster_inspect(leaver->node->cluster).spread->partitions[fleet->tags[0].partition].confirmed !=
        machine_bit(confirmer))
        fleet_fail(fleet, "scenario", "node %d is not the only one that has confirmed", confirmer->id);
    kill_for(confirmer, 0);
    machine_wipe(confirmer);
    machine_start(confirmer);
    fleet_wait(fleet, 8);
    confirmer->paused_until_us = INT64_MAX;
    machine_command(leaver, "CONFIG SET cluster-replication-factor 1");
    fleet_wait(fleet, 100);
}

/* A holder that is cut off deletes a counter, which the other holder increments. That one hands the partition
 * to a third node, whose last report to the first had said that it has nothing. */
static void stale_outsider(struct fleet *fleet)
{
    struct machine *deleter = ranked(fleet, 0);
    struct machine *writer = ranked(fleet, 1);
    struct machine *heir = ranked(fleet, 2);
    rest_await(fleet, true);
    separate(deleter, writer, 6000);
    separate(deleter, heir, FOR_GOOD_MS);
    clients_delete(deleter, 0);
    clients_write(writer, 0);
    machine_command(writer, "CLUSTER DRAIN");
    await(writer, HOLDING_NONE);
    kill_for(heir, FOR_GOOD_MS);
    kill_for(writer, 0); /* or it would still have the increment in its backlog */
    while (!machine_serves(writer) || !(machine_map(writer)->linked & machine_bit(deleter)))
        fleet_wait(fleet, 20);
    fleet_wait(fleet, 3000);
}

/* A node restarts and dials the holder, which goes on dialling it as a seed. A blocked client must not
 * notice. */
static void second_link(struct fleet *fleet)
{
    struct machine *holder = ranked(fleet, 0);
    FOR_MACHINES(m, fleet) {
        if (m == holder) continue;
        kill_for(m, 2000);
        rest_await(fleet, false);
        fleet->is_strict = true;
        clients_block(m, 0, 3);
        fleet->is_strict = false;
    }
}

/* A holder is cut off while it checks a report that names a write which it lacks. The report's sender hands
 * the partition to a node that then loses it, so nothing can ever satisfy that check. */
static void checked_report_is_dropped(struct fleet *fleet)
{
    struct machine *checker = ranked(fleet, 0);
    struct machine *writer = ranked(fleet, 1);
    struct machine *heir = ranked(fleet, 2);
    const struct cluster_check *check = &checker->node->cluster->checks[writer->id];
    separate(checker, heir, FOR_GOOD_MS);
    separate(checker, writer, 100);
    clients_write(writer, 0);
    kill_for(writer, 200); /* so no frame brings the write */
    fleet_wait(fleet, 400);
    if (!shared_has(&check->todo, fleet->tags[0].partition))
        fleet_fail(fleet, "scenario", "node %d does not check the partition", checker->id);
    separate(checker, writer, FOR_GOOD_MS);
    machine_command(writer, "CLUSTER DRAIN");
    await(writer, HOLDING_NONE);
    kill_for(heir, 0);
    machine_wipe(heir);
}

/* A client's next read goes to another holder, which its last write is slow to reach. */
static void holder_changes(struct fleet *fleet)
{
    struct machine *old = ranked(fleet, 0);
    struct machine *next = ranked(fleet, 1);
    struct machine *entry = ranked(fleet, 2);
    fleet->is_strict = true;
    faults_cut(old, next, 300);
    clients_use_register(entry, 0, true);
    machine_command(old, "CLUSTER DRAIN");
    while (machine_map(entry)->partitions[fleet->tags[0].partition].nearest == old->id) fleet_wait(fleet, 1);
    if (machine_map(entry)->partitions[fleet->tags[0].partition].nearest != next->id)
        fleet_fail(fleet, "scenario", "node %d does not forward to node %d", entry->id, next->id);
    clients_use_register(entry, 0, false);
}

/* A hot key changes, and its holder's messages no longer reach a node with a replica. */
static void silent_holder(struct fleet *fleet)
{
    struct machine *holder = ranked(fleet, 0);
    struct machine *reader = ranked(fleet, 1);
    fleet->plan.has_hot_key = true;
    clients_use_hot_key(holder, true);
    for (int i = 0; i < 200; i++) clients_use_hot_key(reader, false);
    if (!atomic_load(&reader->node->cluster->hot_copies.hits))
        fleet_fail(fleet, "scenario", "node %d has no hot replica", reader->id);
    faults_cut(holder, reader, 3000);
    clients_use_hot_key(holder, true);
    for (int i = 0; i < 20; i++) {
        fleet_wait(fleet, 100);
        clients_use_hot_key(reader, false);
    }
}

/* A holder restarts. A relay gives it the other holder's last report, which is older than that one's last
 * write. It must not serve without the write. */
static void old_report(struct fleet *fleet)
{
    struct machine *writer = ranked(fleet, 0);
    struct machine *returner = ranked(fleet, 1);
    rest_await(fleet, true);
    fleet_wait(fleet, 1500);
    clients_write(writer, 0);
    for (const uint64_t round = cluster_inspect(writer->node->cluster).round;
         cluster_inspect(writer->node->cluster).round == round ||
         !seen_covers(&returner->copies[0].durable, &writer->copies[0].live);)
        fleet_wait(fleet, 1);
    kill_for(returner, 0);
    io_sim_clog(writer->world, returner->world, true);
    clients_write(writer, 0);
    fleet_wait(fleet, 100);
    io_sim_clog(writer->world, returner->world, false);
    await(returner, HOLDING_SERVES);
    if (!seen_covers(&returner->copies[0].live, &writer->copies[0].live))
        fleet_fail(fleet, "scenario", "node %d serves without a write that is older than its start",
                   returner->id);
}

/* A node starts without a member table, so at first it is assigned everything. It must not take the changes
 * that the holders stream to it before they know better. */
static void blank_start(struct fleet *fleet)
{
    struct machine *outsider = ranked(fleet, 2);
    struct machine *holder = ranked(fleet, 0);
    kill_for(outsider, 1000);
    machine_wipe(outsider);
    kill_for(holder, 0);
    machine_wipe(holder); /* so its backlog has the partition's whole history */
    while (!machine_serves(holder) || holder->copies[0].state != HOLDING_SERVES) fleet_wait(fleet, 20);
    clients_write(holder, 0);
    while (!outsider->has_loaded || !outsider->node) fleet_wait(fleet, 1);
    for (int ms = 0; ms < 200; ms++) {
        fleet_wait(fleet, 1);
        if (buffer_len(&outsider->copies[0].encoded))
            fleet_fail(fleet, "scenario", "node %d copies a partition that is not its own", outsider->id);
    }
}

/* A node without a WAL loses power before its first snapshot, and then reaches nobody. It has to remember the
 * members, or it would serve their partitions empty. */
static void no_snapshot_yet(struct fleet *fleet)
{
    struct machine *outsider = ranked(fleet, 2);
    fleet->is_frozen = true;
    FOR_MACHINES(m, fleet)
        if (m != outsider) separate(outsider, m, 1500);
    kill_for(outsider, 0);
    fleet_wait(fleet, 1500);
}

/* A node returns with the only copy of some writes to a partition that it is no longer assigned. No backlog
 * has them, so the holder has to repair. */
static void last_copy_returns(struct fleet *fleet)
{
    struct machine *holder = ranked(fleet, 0);
    struct machine *writer = ranked(fleet, 1);
    FOR_MACHINES(m, fleet)
        if (m != writer) separate(writer, m, 300);
    clients_write(writer, 0);
    kill_for(writer, 500);
    if (seen_covers(&holder->copies[0].live, &writer->copies[0].durable))
        fleet_fail(fleet, "scenario", "node %d does not have the only copy", writer->id);
    machine_command(holder, "CONFIG SET cluster-replication-factor 1");
    await(writer, HOLDING_NONE);
}

/* A node that has left the cluster starts again, and is cut off as soon as it serves. The others must not
 * compact a deletion without it. */
static void leave_and_return(struct machine *returner, struct machine *holder)
{
    struct fleet *fleet = returner->fleet;
    returner->restarts_at_us = fleet_now_us(fleet) + 1000000;
    machine_command(returner, "SHUTDOWN");
    while (returner->node) fleet_wait(fleet, 20);
    fleet_wait(fleet, 200);
    if (machine_map(holder)->members & machine_bit(returner))
        fleet_fail(fleet, "scenario", "node %d has not left", returner->id);
    while (!machine_serves(returner)) fleet_wait(fleet, 1);
    FOR_MACHINES(m, fleet)
        if (m != returner) separate(returner, m, 2000);
    clients_write(returner, 0);
    clients_delete(holder, 0);
    fleet_wait(fleet, 100);
    if (!(machine_map(holder)->members & machine_bit(returner)))
        fleet_fail(fleet, "scenario", "node %d serves, but is no member for node %d", returner->id,
                   holder->id);
    rest_await(fleet, true);
}

static void leaver_returns(struct fleet *fleet)
{
    FOR_MACHINES(m, fleet) leave_and_return(m, &fleet->machines[m->id % fleet->plan.nodes + 1]);
}

/* A node loses power and is back before its peers have given up its old links. Commands must travel on the new
 * ones, in both directions. */
static void half_open_link(struct fleet *fleet)
{
    struct machine *holder = ranked(fleet, 0);
    machine_crash(holder, IO_SIM_POWER_LOSS, true);
    rest_await(fleet, false);
    fleet->is_strict = true;
    for (int tag = 0; tag < fleet->plan.tags; tag++) {
        FOR_MACHINES(m, fleet) clients_write(m, tag);
    }
}

static const struct fleet_scenario scenarios[] = {
    {"rolling_restart", 4, 2, STORES_ALWAYS, rolling_restart},
    {"own_writes_are_away", 3, 1, STORES_ALWAYS, own_writes_are_away},
    {"stale_confirmation", 3, 3, STORES_ALWAYS, stale_confirmation},
    {"stale_outsider", 3, 2, STORES_ALWAYS, stale_outsider},
    {"second_link", 5, 1, STORES_ALWAYS, second_link},
    {"checked_report_is_dropped", 3, 2, STORES_ALWAYS, checked_report_is_dropped},
    {"holder_changes", 3, 2, STORES_NOTHING, holder_changes},
    {"silent_holder", 3, 1, STORES_NOTHING, silent_holder},
    {"old_report", 3, 2, STORES_ALWAYS, old_report},
    {"blank_start", 3, 1, STORES_ALWAYS, blank_start},
    {"no_snapshot_yet", 3, 2, STORES_SNAPSHOTS, no_snapshot_yet},
    {"last_copy_returns", 3, 2, STORES_ALWAYS, last_copy_returns},
    {"leaver_returns", 3, 0, STORES_NOTHING, leaver_returns},
    {"half_open_link", 3, 1, STORES_ALWAYS, half_open_link},
};

const struct fleet_scenario *scenario_find(const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(scenarios); i++)
        if (!strcmp(scenarios[i].name, name)) return &scenarios[i];
    return NULL;
}

void scenario_plan(struct fleet *fleet, const struct fleet_scenario *scenario)
{
    fleet->plan = (struct fleet_plan){.nodes = scenario->nodes,
                                      .first_nodes = scenario->nodes,
                                      .shards = 1,
                                      .tags = 3,
                                      .factor = scenario->factor,
                                      .grace_ms = 2500,
                                      .start_wait_ms = 500};
    for (int id = 1; id <= scenario->nodes; id++) fleet->plan.storage[id] = scenario->storage;
}
