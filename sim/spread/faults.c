/* What happens to a fleet at random: operators' changes and faults. See fleet.h. */
#include "sim/spread/fleet.h"

#include "cluster/inspect.h"
#include "sim/spread/home.h"

#define REPEAT_US    500000 /* an operator's command may get lost */
#define AMBUSH_MS    800
#define SILENT_MS    9000 /* well above the time after which a silent link counts as dead */
#define STARTS_SPARE (2 * FLEET_NODES_MAX)

/* ---- what takes time ---- */

void faults_cut(struct machine *from, struct machine *to, int ms)
{
    int64_t *until_us = &from->fleet->cut_until_us[from->id][to->id];
    const int64_t end_us = fleet_now_us(from->fleet) + (int64_t)ms * 1000;
    if (end_us > *until_us) *until_us = end_us;
    io_sim_cut(from->world, to->world, true);
}

static void end_cuts(struct machine *from, int64_t now_us)
{
    FOR_MACHINES(to, from->fleet) {
        int64_t *until_us = &from->fleet->cut_until_us[from->id][to->id];
        if (!*until_us || *until_us > now_us) continue;
        *until_us = 0;
        io_sim_cut(from->world, to->world, false);
    }
}

static bool is_staying(const struct machine *m)
{
    return !m->is_gone && !m->retires;
}

/* As docs/placement.md says: drain it, wait until it holds nothing, and stop it. */
static void go_on_retiring(struct machine *m)
{
    const struct spread_shared *spread = &m->node->cluster->spread;
    if (!atomic_load(&spread->drains))
        machine_command(m, "CLUSTER DRAIN");
    else if (!atomic_load(&spread->held) && !m->client.count)
        machine_command(m, "SHUTDOWN");
}

static void send_forget(struct machine *m, const struct machine *other)
{
    ledger_note_forgetting(other);
    machine_command(m, "CLUSTER FORGET %d", other->id);
}

static void repeat_commands(struct machine *m)
{
    m->commands_at_us = fleet_now_us(m->fleet) + REPEAT_US;
    if (m->retires) go_on_retiring(m);
    FOR_MACHINES(other, m->fleet) {
        const bool is_refused =
            other->retires && !(machine_map(m)->members & ~machine_map(m)->draining & ~machine_bit(other));
        if (is_refused && !m->retires) machine_command(m, "CLUSTER DRAIN CANCEL");
        if (m->fleet->forgets_gone && other->is_gone && machine_map(m)->members & machine_bit(other))
            send_forget(m, other);
    }
}

void faults_tick(struct fleet *fleet)
{
    const int64_t now_us = fleet_now_us(fleet);
    FOR_MACHINES(m, fleet) {
        if (fleet->plan.nodes <= FLEET_NODES_MAX) end_cuts(m, now_us);
        if (machine_serves(m) && now_us >= m->commands_at_us) repeat_commands(m);
        if (m->node || m->is_gone) continue;
        if (m->retires) {
            m->retires = false;
            m->is_gone = true;
            machine_wipe(m);
        } else if (now_us >= m->restarts_at_us) {
            machine_start(m);
        }
    }
}

void faults_heal(struct fleet *fleet)
{
    fleet_note(fleet, "heal");
    io_sim_faults_freeze(fleet->world);
    memset(fleet->cut_until_us, 0, sizeof fleet->cut_until_us);
    fleet->forgets_gone = true;
    if (fleet->hindered_until_us > fleet_now_us(fleet)) fleet->hindered_until_us = fleet_now_us(fleet);
    FOR_MACHINES(m, fleet) m->paused_until_us = m->restarts_at_us = 0;
    fleet_wait(fleet, 200); /* for operators' commands */
}

/* ---- operators' changes ---- */

static struct machine *draw_machine(struct fleet *fleet)
{
    return &fleet->machines[draw_between(&fleet->faults, 1, fleet->plan.nodes)];
}

static int count_staying(struct fleet *fleet)
{
    int count = 0;
    FOR_MACHINES(m, fleet) count += is_staying(m);
    return count;
}

static void add_member(struct machine *m)
{
    FOR_MACHINES(new, m->fleet) {
        if (!new->is_gone || draw_one_in(&m->fleet->faults, 4)) continue;
        machine_start(new);
        return;
    }
}

static void retire(struct machine *m)
{
    if (count_staying(m->fleet) <= 2) return;
    m->retires = true;
    repeat_commands(m);
}

static void drain(struct machine *m)
{
    if (m->retires) return;
    machine_command(m,
                    atomic_load(&m->node->cluster->spread.drains) ? "CLUSTER DRAIN CANCEL" : "CLUSTER DRAIN");
}

static void set_factor(struct machine *m)
{
    static const char *const factors[] = {"1", "1", "2", "2", "3", "all"};
    machine_command(m, "CONFIG SET cluster-replication-factor %s",
                    factors[draw_between(&m->fleet->faults, 0, 5)]);
}

static void set_shards(struct machine *m)
{
    machine_command(m, "CONFIG SET shards %d", draw_between(&m->fleet->faults, 1, FLEET_SHARDS_MAX));
}

static void save(struct machine *m)
{
    if (m->fleet->plan.storage[m->id] != STORES_NOTHING) machine_command(m, "BGSAVE");
}

/* ---- faults ---- */

static void plan_restart(struct machine *m)
{
    struct fleet *fleet = m->fleet;
    const int most_ms = draw_one_in(&fleet->faults, 2) ? 6000 : 1000;
    m->retires = false;
    m->restarts_at_us = fleet_now_us(fleet) + (int64_t)draw_length(&fleet->faults, most_ms) * 1000;
}

static void crash(struct machine *m)
{
    struct prng *prng = &m->fleet->faults;
    const enum io_sim_crash how = draw_one_in(prng, 2) ? IO_SIM_KILL : IO_SIM_POWER_LOSS;
    machine_crash(m, how, how == IO_SIM_POWER_LOSS && draw_one_in(prng, 3));
    plan_restart(m);
}

static void stop(struct machine *m)
{
    machine_command(m, "SHUTDOWN");
    plan_restart(m);
}

static void lose_disk(struct machine *m)
{
    crash(m);
    machine_wipe(m);
}

static void die(struct machine *m)
{
    lose_disk(m);
    m->is_gone = count_staying(m->fleet) > 2;
    if (m->is_gone) m->restarts_at_us = 0;
}

static void forget(struct machine *m)
{
    struct fleet *fleet = m->fleet;
    FOR_MACHINES(other, fleet) {
        if (other == m || !(machine_map(m)->members & machine_bit(other))) continue;
        if (!other->is_gone && !(fleet->plan.forgets_living && draw_one_in(&fleet->faults, 4))) continue;
        if (!other->is_gone) fleet->forgotten_living |= machine_bit(other);
        send_forget(m, other);
    }
}

/* A pair of nodes, one node or a group. A link that is not reset is noticed only by its silence. */
static void cut(struct machine *m)
{
    struct fleet *fleet = m->fleet;
    struct prng *prng = &fleet->faults;
    const int shape = draw_between(prng, 0, 2);
    const uint64_t near = machine_bit(m) | (shape == 2 ? prng_next(prng) : 0);
    const uint64_t far = (shape == 0 ? machine_bit(draw_machine(fleet)) : UINT64_MAX) & ~near;
    const int ways = draw_one_in(prng, 2) ? 3 : draw_between(prng, 1, 2);
    const bool resets = !draw_one_in(prng, 4);
    const int ms = draw_between(prng, 1, draw_one_in(prng, 3) ? SILENT_MS : 2 * fleet->plan.grace_ms + 1000);
    const uint64_t all = (UINT64_C(2) << fleet->plan.nodes) - 2;
    fleet_note(fleet, "cut %x from %x, ways %d, for %d ms%s", (unsigned)(near & all), (unsigned)(far & all),
               ways, ms, resets ? ", with resets" : "");
    FOR_MACHINES(a, fleet) {
        FOR_MACHINES(b, fleet) {
            if (!(near & machine_bit(a)) || !(far & machine_bit(b))) continue;
            if (ways & 1) faults_cut(a, b, ms);
            if (ways & 2) faults_cut(b, a, ms);
            if (resets) io_sim_break(a->world, b->world);
        }
    }
}

static void pause_process(struct machine *m)
{
    struct fleet *fleet = m->fleet;
    const int ms = draw_length(&fleet->faults, 2 * SILENT_MS);
    fleet_note(fleet, "pause %d for %d ms", m->id, ms);
    m->paused_until_us = fleet_now_us(fleet) + (int64_t)ms * 1000;
    if (m->paused_until_us > fleet->hindered_until_us) fleet->hindered_until_us = m->paused_until_us;
}

static void step_clock(struct machine *m)
{
    const int ms = draw_length(&m->fleet->faults, 10000) * (draw_one_in(&m->fleet->faults, 2) ? 1 : -1);
    fleet_note(m->fleet, "step the clock of %d by %d ms", m->id, ms);
    io_sim_clock_step(m->world, (int64_t)ms * 1000);
}

static const struct {
    void (*strike)(struct machine *m); /* which runs */
    int weights[3];                    /* by enum fleet_theme */
} events[] = {
    {add_member, {4, 4, 0}}, {retire, {3, 3, 0}},        {drain, {2, 2, 0}},  {set_factor, {4, 4, 0}},
    {set_shards, {2, 2, 1}}, {save, {2, 2, 1}},          {crash, {6, 0, 3}},  {stop, {2, 0, 2}},
    {lose_disk, {2, 0, 0}},  {die, {2, 0, 0}},           {forget, {3, 0, 0}}, {cut, {8, 0, 0}},
    {step_clock, {1, 0, 0}}, {pause_process, {2, 0, 0}},
};

static void add_home_fault(struct machine *m, bool has_crashed)
{
    struct fleet *fleet = m->fleet;
    if (has_crashed && fleet->home->is_durable && draw_one_in(&fleet->faults, 2)) {
        FOR_MACHINES(other, fleet)
            if (other->node) crash(other);
    }
    if (m->node && draw_one_in(&fleet->faults, 8)) /* the other keys of mixed commands move in, or out */
        machine_command(m, "CONFIG SET cluster-home-keys h:*%s", draw_one_in(&fleet->faults, 3) ? "" : "_{*");
    if (m->node && draw_one_in(&fleet->faults, 8)) machine_command(m, "SENTINEL FAILOVER mymaster");
}

static void strike(struct machine *m)
{
    struct fleet *fleet = m->fleet;
    int total = 0;
    size_t index = 0;
    for (size_t i = 0; i < ARRAY_LEN(events); i++) total += events[i].weights[fleet->plan.theme];
    for (int at = draw_between(&fleet->faults, 1, total);
         (at -= events[index].weights[fleet->plan.theme]) > 0;)
        index++;
    void (*const action)(struct machine *) = events[index].strike;
    const bool wipes = action == retire || action == lose_disk || action == die;
    if (fleet->home && (wipes || action == crash || action == stop) && home_spares(m, wipes)) return;
    fleet->counts.faults++;
    action(m);
    if (fleet->home) add_home_fault(m, action == crash);
}

/* Waits for a step of a move, and returns a node that has a part in it. NULL: nothing has moved. */
static struct machine *ambush(struct fleet *fleet)
{
    static const enum holding steps[] = {HOLDING_GAINS, HOLDING_SERVES, HOLDING_SEALED, HOLDING_FINAL,
                                         HOLDING_DROPS};
    struct prng *prng = &fleet->faults;
    if (!fleet_await(fleet, (struct fleet_move){.tag = -1, .state = steps[draw_between(prng, 0, 4)]},
                     AMBUSH_MS))
        return NULL;
    struct machine *m = fleet->move.machine;
    uint64_t assigned = machine_map(m)->partitions[fleet->tags[fleet->move.tag].partition].assigned;
    while (assigned & (assigned - 1) && draw_one_in(prng, 2)) assigned &= assigned - 1;
    if (draw_one_in(prng, 2)) fleet_wait(fleet, draw_length(prng, 300));
    return assigned && draw_one_in(prng, 2) ? &fleet->machines[__builtin_ctzll(assigned)] : m;
}

void faults_set_rates(struct fleet *fleet)
{
    for (enum io_sim_fault fault = 0; fault < IO_SIM_FAULT_COUNT; fault++)
        if (fleet->plan.rates[fault]) io_sim_fault_set(fleet->world, fault, fleet->plan.rates[fault]);
}

void faults_play(struct fleet *fleet)
{
    const struct fleet_plan *plan = &fleet->plan;
    const int64_t until_us = fleet_now_us(fleet) + (int64_t)plan->duration_ms * 1000;
    faults_set_rates(fleet);
    if (plan->has_world_faults) fleet->hindered_until_us = INT64_MAX;
    fleet->is_strict = plan->theme == FLEET_MOVES;
    fleet->is_frozen = plan->theme == FLEET_RESTARTS;
    while (fleet_now_us(fleet) < until_us && fleet->start_count < FLEET_STARTS_MAX - STARTS_SPARE) {
        struct machine *m = draw_one_in(&fleet->faults, fleet->home ? 6 : 2) ? ambush(fleet) : NULL;
        if (!m) fleet_wait(fleet, draw_length(&fleet->faults, plan->gap_ms));
        if (!m && fleet->home && draw_one_in(&fleet->faults, 2)) m = home_find(fleet);
        if (!m) m = draw_machine(fleet);
        if (m->node) strike(m);
    }
}
