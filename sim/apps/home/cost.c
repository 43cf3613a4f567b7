/* How long writes to home keys take in virtual time: in a calm cluster, and across a change of the home. */
#include "sim/apps/home/home.h"

#include <stdio.h>

#include "sim/apps/placement/placement.h"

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

static struct process *follower_of(const struct process *home)
{
    return process_at(home->run, home->id % home->run->plan.nodes + 1);
}

static int64_t time_success_us(struct process *m, enum home_kind kind)
{
    const int64_t began_us = run_now_us(m->run);
    while (locks_ask(m, kind) != OP_DONE) continue;
    return run_now_us(m->run) - began_us;
}

static void time_commands(struct process *m, enum home_kind kind, const char *name)
{
    int64_t times_us[WRITES];
    for (int i = 0; i < WRITES; i++) times_us[i] = time_success_us(m, kind);
    print_row(name, times_us, WRITES);
}

static void time_failovers(struct run *run, enum ending ending, const char *name)
{
    int64_t times_us[FAILOVERS];
    for (int i = 0; i < FAILOVERS; i++) {
        run_wait(run, draw_between(&run->faults, 1, 200));
        struct process *home = home_find(run);
        const int64_t began_us = run_now_us(run);
        if (ending == ENDS_BY_SHUTDOWN)
            nemesis_stop(home, 6000);
        else
            nemesis_crash(home, ending == ENDS_BY_KILL ? IO_SIM_KILL : IO_SIM_POWER_LOSS,
                          ending == ENDS_SILENTLY, 6000);
        do time_success_us(follower_of(home), OP_APPEND);
        while (home_find(run) == home);
        times_us[i] = run_now_us(run) - began_us;
        rest_await(run, false);
        home_await(run);
    }
    print_row(name, times_us, FAILOVERS);
}

void home_measure(struct run *run)
{
    printf("| until a reply | median, ms | longest, ms |\n");
    time_failovers(run, ENDS_BY_KILL, "write after the home is killed");
    time_failovers(run, ENDS_SILENTLY, "write after the home loses power");
    time_failovers(run, ENDS_BY_SHUTDOWN, "write after the home gets SHUTDOWN");
    io_sim_net_distance(run->world, (int64_t)WIRE_MS * 1000);
    time_commands(home_find(run), OP_LENGTH, "read at the home, 20 ms round trip");
    time_commands(home_find(run), OP_APPEND, "write at the home, 20 ms round trip");
    time_commands(follower_of(home_find(run)), OP_LENGTH, "read through another node, 20 ms round trip");
    time_commands(follower_of(home_find(run)), OP_APPEND, "write through another node, 20 ms round trip");
}
