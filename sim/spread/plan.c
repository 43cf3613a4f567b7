/* What a seed draws before its run. See fleet.h. */
#include "sim/spread/fleet.h"

#include <inttypes.h>
#include <stdio.h>

#include "sim/plan/plan.h"

/* Faults that damage synced data are left out: a node refuses to start from such files. */
static bool is_drawn(enum io_sim_fault fault)
{
    const struct io_sim_fault_row *row = io_sim_fault_row(fault);
    switch (fault) {
    case IO_SIM_NET_LISTEN_ERROR: return false;
    case IO_SIM_DISK_WRITE_ERROR:
    case IO_SIM_DISK_SHORT_WRITE:
    case IO_SIM_DISK_NO_SPACE:
    case IO_SIM_DISK_SYNC_ERROR:
    case IO_SIM_DISK_LATENCY:
    case IO_SIM_DISK_STALL: return true;
    default: return row->group == IO_SIM_NETWORK || row->group == IO_SIM_CLOCK;
    }
}

static void draw_rates(struct fleet_plan *plan, struct prng *prng)
{
    const int percent = draw_one_in(prng, 2) ? draw_between(prng, 1, 40) : 0;
    for (enum io_sim_fault fault = 0; fault < IO_SIM_FAULT_COUNT; fault++) {
        if (!strncmp(io_sim_fault_row(fault)->unit, "CRASH", 5) && draw_one_in(prng, 2))
            plan->rates[fault] = (uint32_t)draw_between(prng, 1, 1000000);
        if (!is_drawn(fault) || draw_between(prng, 1, 100) > percent) continue;
        plan->rates[fault] = fault == IO_SIM_DISK_LATENCY ? 500000 : plan_draw_rate(fault, prng);
        plan->has_world_faults = true;
    }
}

static void draw_storage(struct fleet_plan *plan, struct prng *prng)
{
    const bool is_mixed = draw_one_in(prng, 5);
    const int least = plan->theme == FLEET_RESTARTS ? STORES_SNAPSHOTS : STORES_NOTHING;
    for (int id = 1; id <= plan->nodes; id++)
        plan->storage[id] = id == 1 || is_mixed ? (enum fleet_storage)draw_between(prng, least, STORES_ALWAYS)
                                                : plan->storage[1];
}

void fleet_draw_plan(struct fleet *fleet, int nodes, bool is_full)
{
    struct fleet_plan *plan = &fleet->plan;
    struct prng *prng = &fleet->faults;
    const int theme = draw_between(prng, 1, 20);
    const int most_nodes = is_full || draw_one_in(prng, 5) ? FLEET_NODES_MAX : 6;
    const int drawn_nodes = draw_between(prng, 3, most_nodes);
    plan->theme = theme == 1 ? FLEET_RESTARTS : theme <= 4 ? FLEET_MOVES : FLEET_FAULTS;
    plan->nodes = nodes ? nodes : drawn_nodes;
    plan->first_nodes = draw_between(prng, plan->nodes > 6 ? plan->nodes - 3 : 3, plan->nodes);
    plan->shards = draw_between(prng, 1, 2);
    plan->tags = draw_between(prng, 3, is_full ? FLEET_TAGS_MAX : 8);
    plan->factor = draw_one_in(prng, 8) ? 0 : draw_between(prng, 1, 3);
    plan->zones = draw_one_in(prng, 2) ? draw_between(prng, 2, 4) : 0;
    plan->grace_ms = plan->theme == FLEET_FAULTS ? draw_between(prng, 0, 2000) : 60000;
    plan->start_wait_ms = plan->theme == FLEET_FAULTS ? draw_between(prng, 100, 2000) : 5000;
    plan->duration_ms = is_full ? 60000 : 8000;
    plan->gap_ms = draw_between(prng, 500, 4000);
    plan->backlog_bytes = draw_one_in(prng, 3) ? INT64_C(4096) << draw_between(prng, 0, 6) : 0;
    plan->preempt_permille = draw_one_in(prng, 2) ? draw_between(prng, 1, 10) : 0;
    plan->has_hot_key = draw_one_in(&fleet->schedule, 2);
    draw_storage(plan, prng);
    if (plan->theme != FLEET_FAULTS) return;
    plan->forgets_living = draw_one_in(prng, 6);
    draw_rates(plan, prng);
}

void fleet_print_plan(const struct fleet *fleet)
{
    static const char *const themes[] = {"faults", "moves", "restarts"};
    static const char *const storages[] = {"none", "saves", "no", "everysec", "always"};
    const struct fleet_plan *plan = &fleet->plan;
    printf("theme     %s\n", themes[plan->theme]);
    printf("cluster   %d of %d nodes, %d shards, factor %d, %d zones, grace %d ms, start wait %d ms, "
           "backlog %" PRId64 "\n",
           plan->first_nodes, plan->nodes, plan->shards, plan->factor, plan->zones, plan->grace_ms,
           plan->start_wait_ms, plan->backlog_bytes);
    printf("storage  ");
    for (int id = 1; id <= plan->nodes; id++) printf(" %s", storages[plan->storage[id]]);
    printf("\ntags     ");
    for (int tag = 0; tag < plan->tags; tag++) printf(" %s", fleet->tags[tag].name);
    printf("\nfaults   ");
    for (enum io_sim_fault fault = 0; fault < IO_SIM_FAULT_COUNT; fault++)
        if (plan->rates[fault]) printf(" %s", io_sim_fault_name(fault));
    printf("\n");
}
