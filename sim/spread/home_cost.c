/* How long writes to home keys take in virtual time: in a calm cluster, and across a change of the home. */
#include "sim/spread/home.h"

#include <stdio.h>

#define WRITES    101
#define FAILOVERS 21
#define WIRE_MS   10 /* each way, so that round trips can be counted */

enum ending { ENDS_BY_KILL, ENDS_SILENTLY, ENDS_BY_SHUTDOWN };

static int compare_times(const void *a, const void *b)
{
    return (*(const int64_t *)a > *(const int64_t *)b) - (*(const int64_t *)a < *(const int64_t *)b);
}

static void print_row(const char *name, int64_t *times_us, size_t count)
{
    qsort(times_us, count, sizeof *times_us, compare_times);
    const int64_t median_us = times_us[count / 2];
    printf("| %s | %.0f | %.0f |\n", name, (double)median_us / 1000, (double)times_us[count - 1] / 1000);
}

static struct machine *follower_of(const struct machine *home)
{
    return &home->fleet->machines[home->id % home->fleet->plan.nodes + 1];
}

static int64_t time_success_us(struct machine *m, enum home_kind kind)
{
    const int64_t began_us = fleet_now_us(m->fleet);
    while (home_clients_ask(m, kind) != OP_DONE) continue;
    return fleet_now_us(m->fleet) - began_us;
}

static void time_commands(struct machine *m, enum home_kind kind, const char *name)
{
    int64_t times_us[WRITES];
    for (int i = 0; i < WRITES; i++) times_us[i] = time_success_us(m, kind);
    print_row(name, times_us, WRITES);
}

static void time_failovers(struct fleet *fleet, enum ending ending, const char *name)
{
    int64_t times_us[FAILOVERS];
    for (int i = 0; i < FAILOVERS; i++) {
        fleet_wait(fleet, draw_between(&fleet->faults, 1, 200));
        struct machine *home = home_find(fleet);
        const int64_t began_us = fleet_now_us(fleet);
        home->restarts_at_us = began_us + 6000000;
        if (ending == ENDS_BY_SHUTDOWN)
            machine_command(home, "SHUTDOWN");
        else
            machine_crash(home, ending == ENDS_BY_KILL ? IO_SIM_KILL : IO_SIM_POWER_LOSS,
                          ending == ENDS_SILENTLY);
        do time_success_us(follower_of(home), OP_APPEND);
        while (home_find(fleet) == home);
        times_us[i] = fleet_now_us(fleet) - began_us;
        rest_await(fleet, false);
        home_await(fleet);
    }
    print_row(name, times_us, FAILOVERS);
}

void home_cost_measure(uint64_t seed, int nodes)
{
    struct fleet *fleet = fleet_create(seed);
    fleet->home = calloc(1, sizeof *fleet->home);
    CHECK(fleet->home);
    fleet->plan = (struct fleet_plan){.nodes = nodes,
                                      .first_nodes = nodes,
                                      .shards = 2,
                                      .tags = 1,
                                      .grace_ms = 60000,
                                      .start_wait_ms = 5000};
    fleet_begin(fleet);
    rest_await(fleet, false);
    home_await(fleet);
    printf("| until a reply | median, ms | longest, ms |\n");
    time_failovers(fleet, ENDS_BY_KILL, "write after the home is killed");
    time_failovers(fleet, ENDS_SILENTLY, "write after the home loses power");
    time_failovers(fleet, ENDS_BY_SHUTDOWN, "write after the home gets SHUTDOWN");
    io_sim_net_distance(fleet->world, (int64_t)WIRE_MS * 1000);
    time_commands(home_find(fleet), OP_LENGTH, "read at the home, 20 ms round trip");
    time_commands(home_find(fleet), OP_APPEND, "write at the home, 20 ms round trip");
    time_commands(follower_of(home_find(fleet)), OP_LENGTH, "read through another node, 20 ms round trip");
    time_commands(follower_of(home_find(fleet)), OP_APPEND, "write through another node, 20 ms round trip");
}
