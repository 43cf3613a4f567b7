/* One run from start to verdict, and many of them, each in a child process. See play.h. */
#include "sim/spread/play.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sim/spread/caching.h"
#include "sim/spread/home.h"

#define JOBS_MAX  16
#define CPU_MAX_S 120 /* for one seed: more is a hang */

/* ---- one ---- */

static void put_data(struct fleet *fleet)
{
    rest_await(fleet, false);
    for (int tag = 0; tag < fleet->plan.tags; tag++) {
        FOR_MACHINES(m, fleet)
            if (fleet->tags[tag].holders & machine_bit(m)) clients_write(m, tag);
    }
}

static void play_placement(struct fleet *fleet, const struct fleet_scenario *scenario)
{
    if (scenario || fleet->plan.theme != FLEET_FAULTS || !draw_one_in(&fleet->faults, 4)) put_data(fleet);
    fleet->has_clients = !scenario;
    if (scenario)
        scenario->play(fleet);
    else
        faults_play(fleet);
    faults_heal(fleet);
    rest_await(fleet, false);
    fleet->has_clients = false;
    rest_await(fleet, true);
    rest_check(fleet);
    clients_audit(fleet);
}

static void play(const struct hunt_options *hunt, uint64_t seed, bool is_verbose, struct fleet_counts *counts)
{
    const struct fleet_scenario *scenario = hunt->run.plan.plot ? scenario_find(hunt->run.plan.plot) : NULL;
    struct fleet *fleet = fleet_create(seed);
    if (hunt->has_home)
        home_draw_plan(fleet, hunt->run.plan.nodes, hunt->is_full);
    else if (hunt->caches)
        caching_draw_plan(fleet, hunt->run.plan.nodes);
    else if (scenario)
        scenario_plan(fleet, scenario);
    else
        fleet_draw_plan(fleet, hunt->run.plan.nodes, hunt->is_full);
    fleet_begin(fleet);
    fleet->is_verbose = is_verbose;
    fleet->followed = hunt->run.follow;
    if (is_verbose) fleet_print_plan(fleet);
    if (hunt->has_home)
        home_play(fleet);
    else if (hunt->caches)
        caching_play(fleet);
    else
        play_placement(fleet, scenario);
    *counts = fleet->counts;
    FOR_MACHINES(m, fleet)
        if (m->node && m->node->cluster) counts->hot_reads += atomic_load(&m->node->cluster->hot_copies.hits);
    counts->hash = io_sim_trace_hash(fleet->world);
}

static void print_counts(const struct hunt_options *hunt, const struct fleet_counts *counts)
{
    if (hunt->has_home) {
        printf("%" PRIu64 " faults and changes; %" PRIu64 " operations, %" PRIu64
               " without a result, %" PRIu64 " checked; %" PRIu64 " rounds lost a majority\n",
               counts->faults, counts->commands, counts->errors, counts->writes, counts->unchecked_rounds);
        return;
    }
    if (hunt->caches) {
        printf("%" PRIu64 " faults and changes; %" PRIu64 " commands; %" PRIu64
               " cached values invalidated and %" PRIu64 " checked; at least %" PRIu64
               " reads from hot replicas; %" PRIu64 " partitions dropped\n",
               counts->faults, counts->commands, counts->invalidations, counts->reads, counts->hot_reads,
               counts->drops);
        return;
    }
    printf("%" PRIu64 " faults and changes; %" PRIu64 " commands, %" PRIu64 " with an error; %" PRIu64
           " writes and %" PRIu64 " reads checked; at least %" PRIu64 " from hot replicas; %" PRIu64
           " partitions with data dropped\n",
           counts->faults, counts->commands, counts->errors, counts->writes, counts->reads, counts->hot_reads,
           counts->drops);
}

/* ---- many ---- */

/* In memory that is shared with the child. */
struct job {
    pid_t pid; /* 0: the slot is free */
    uint64_t seed;
    struct fleet_counts counts;
};

struct hunt_totals {
    uint64_t failed, last_hash;
    struct fleet_counts counts;
};

static void start_job(const struct hunt_options *hunt, struct job *job, uint64_t seed)
{
    fflush(stdout);
    *job = (struct job){.seed = seed};
    const pid_t pid = fork();
    CHECK(pid >= 0);
    if (pid) {
        job->pid = pid;
        return;
    }
    CHECK(setrlimit(RLIMIT_CPU, &(struct rlimit){CPU_MAX_S, CPU_MAX_S + 1}) == 0);
    play(hunt, seed, false, &job->counts);
    fflush(stdout);
    _exit(0);
}

static void end_job(const struct hunt_options *hunt, struct job *job, bool is_repeat,
                    struct hunt_totals *totals)
{
    char replay[1000];
    int status = 0;
    if (!job->pid) return;
    CHECK(waitpid(job->pid, &status, 0) == job->pid);
    job->pid = 0;
    const bool differs = is_repeat && job->counts.hash != totals->last_hash;
    totals->last_hash = job->counts.hash;
    if (WIFSIGNALED(status)) printf("FAILED\noracle: crash or hang (signal %d)\n", WTERMSIG(status));
    if (!status && differs) printf("FAILED\noracle: determinism\n");
    if (status || differs) printf("replay: %s\n", hunt_replay(hunt, job->seed, replay, sizeof replay));
    totals->failed += status || differs;
    totals->counts.faults += job->counts.faults;
    totals->counts.commands += job->counts.commands;
    totals->counts.errors += job->counts.errors;
    totals->counts.writes += job->counts.writes;
    totals->counts.reads += job->counts.reads;
    totals->counts.hot_reads += job->counts.hot_reads;
    totals->counts.invalidations += job->counts.invalidations;
    totals->counts.unchecked_rounds += job->counts.unchecked_rounds;
    totals->counts.drops += job->counts.drops;
}

static int play_many(const struct hunt_options *hunt)
{
    const uint64_t width = hunt->jobs < 1 ? 1 : hunt->jobs > JOBS_MAX ? JOBS_MAX : (uint64_t)hunt->jobs;
    const uint64_t seeds = hunt->count ? hunt->count : 1;
    const uint64_t repeats = hunt->twice ? 2 : 1;
    struct job *jobs =
        mmap(NULL, width * sizeof *jobs, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    struct hunt_totals totals = {0};
    struct rusage usage;
    CHECK(jobs != MAP_FAILED);
    for (uint64_t i = 0; i < seeds * repeats + width; i++) {
        end_job(hunt, &jobs[i % width], (i - width) % repeats, &totals);
        if (i < seeds * repeats) start_job(hunt, &jobs[i % width], hunt->run.plan.seed + i / repeats);
    }
    getrusage(RUSAGE_CHILDREN, &usage);
    printf("%" PRIu64 " seeds, %" PRIu64 " failed; %.2f CPU-seconds for each run\n", seeds, totals.failed,
           ((double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
            (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6) /
               (double)(seeds * repeats));
    print_counts(hunt, &totals.counts);
    return totals.failed != 0;
}

/* ---- the command line ---- */

static const char *check_home_options(const struct hunt_options *hunt)
{
    const int nodes = hunt->run.plan.nodes;
    if (hunt->spreads || hunt->caches || hunt->run.plan.plot || hunt->minutes > 0 || hunt->shrink)
        return "--spread, --caching, --plot, --hunt and --shrink are not supported";
    if (hunt->measures_cost && (nodes < 3 || nodes > HOME_NODES_MAX)) return "--cost needs 3 to 5 --nodes";
    return nodes > HOME_NODES_MAX ? "--nodes must be between 1 and 5" : NULL;
}

const char *spread_check_options(const struct hunt_options *hunt)
{
    const int nodes = hunt->run.plan.nodes;
    if (hunt->has_home) return check_home_options(hunt);
    if (hunt->caches && (hunt->spreads || hunt->measures_cost || hunt->is_full || hunt->run.plan.plot))
        return "--spread, --cost, --full and --plot are not supported";
    if (hunt->caches && nodes && nodes != 1 && nodes != 3) return "--nodes must be 1 or 3";
    if (hunt->measures_cost)
        return nodes < 3 || nodes >= (int)ORIGIN_NODES ? "--cost needs 3 to 63 --nodes" : NULL;
    if (!hunt->caches && nodes && (nodes < 3 || nodes > FLEET_NODES_MAX))
        return "--nodes must be between 3 and 12";
    if (hunt->run.plan.plot && !scenario_find(hunt->run.plan.plot))
        return "--plot must name a scenario of sim/spread/scenarios.c";
    return hunt->minutes > 0 || hunt->shrink ? "--hunt and --shrink are not supported; use --count" : NULL;
}

int spread_play(const struct hunt_options *hunt)
{
    struct fleet_counts counts;
    setvbuf(stdout, NULL, _IOLBF, 0); /* a failed CHECK must not swallow what led to it */
    if (hunt->measures_cost && hunt->has_home) {
        home_cost_measure(hunt->run.plan.seed, hunt->run.plan.nodes);
        return 0;
    }
    if (hunt->measures_cost) {
        printf("| nodes | factor | links | idle, KB/s | 200 writes/s, KB/s | whole report, KB | vector, "
               "bytes |\n");
        cost_measure(hunt->run.plan.seed, hunt->run.plan.nodes, 2);
        cost_measure(hunt->run.plan.seed, hunt->run.plan.nodes, 0);
        return 0;
    }
    if (hunt->count || hunt->twice) return play_many(hunt);
    play(hunt, hunt->run.plan.seed, !hunt->quiet, &counts);
    if (!hunt->quiet) print_counts(hunt, &counts);
    printf("verdict: every oracle held\nhash: %016" PRIx64 "\n", counts.hash);
    return 0;
}
