/* weft-sim: runs seeds.
 *
 *     weft-sim --seed S            one run; its plan, verdict and "hash: HEX"; status 0 if every oracle held
 *     weft-sim --hunt M            seeds from S on for M minutes, each in a process of its own; counts at the
 * end weft-sim --seed S --shrink   the smallest run that still fails in the same way
 */
#include "sim/run/run.h"

#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/mark.h"
#include "base/mutant.h"
#include "sim/apps/home/home.h"
#include "sim/apps/placement/placement.h"
#include "sim/doctor/judge.h"
#include "sim/format.h"
#include "sim/hunt.h"
#include "sim/plan/scenario.h"

static const char usage[] =
    "Usage: weft-sim [--seed S] [options]\n"
    "Runs weft nodes and clients in virtual time, injects faults and checks the results.\n"
    "The same seed and options always give the same run. The seed decides whatever the options leave open.\n"
    "\n"
    "What to run:\n"
    "  --seed S             the seed, or the first seed of several (default 0)\n"
    "  --count N            run N consecutive seeds\n"
    "  --hunt MINUTES       run consecutive seeds for this many minutes of real time\n"
    "  --jobs N             parallel processes for --count and --hunt (default 1)\n"
    "  --twice              run each seed twice and fail if the hashes differ\n"
    "  --doctor WHAT        test DOCTOR on a workload: healthy, incident, or one cause such as hot-key;\n"
    "                       --count also applies\n"
    "  --scenario FILE      read options and a script of faults from a file; the command line overrides it\n"
    "  --stop-early         end --count or --hunt at the first failure\n"
    "\n"
    "Applications, in place of random commands:\n"
    "  --mixed              draw all features and faults independently\n"
    "  --spread             a preset for placement: a replication factor, and members that come and go\n"
    "  --home               a preset for home keys\n"
    "  --sites              a preset for sites, with a delay and a limited rate between them\n"
    "  --caching            a preset for client-side caching, on one node or three\n"
    "  --renames            a preset in which a repair's source dies amid moves between tags\n"
    "  --memory             a preset with many keys, which checks the peak memory of each node\n"
    "  --lifecycle          a preset for what operators do to a whole cluster, in every topology\n"
    "  --plain              a preset with nothing on, for scenarios\n"
    "  --set NAME=VALUES    fix a setting, or give the choices for it, such as nodes=3,5-7; repeatable\n"
    "  --list               print the settings, and the verbs of scripts\n"
    "  --full               run the long form of each seed\n"
    "  --dry-run            with --count, only print the settings, faults and pairs of features that are "
    "drawn\n"
    "  --cost               with --spread or --home, measure a calm cluster of --nodes nodes\n"
    "\n"
    "Setup:\n"
    "  --nodes N            number of nodes (at most 9; with applications 63)\n"
    "  --shards N           shards per node (at most 64)\n"
    "  --clients N          clients per node (at most 100)\n"
    "  --cluster            make the nodes one active-active cluster\n"
    "  --log MODE           persistence: none, saves (snapshots only), or a WAL with appendfsync\n"
    "                       everysec, always or no\n"
    "  --archive            archive to a simulated object store, and restore from it\n"
    "  --pieces             treat operations of a few KB like those that do not fit into memory\n"
    "  --telemetry          run the telemetry thread and the flight recorder\n"
    "  --spans              like --telemetry, and export metrics and traces to unreachable receivers\n"
    "  --tuned              randomize the tunable directives at each start and while a node runs\n"
    "\n"
    "Random commands:\n"
    "  --minutes M          virtual minutes of workload (default 2.5)\n"
    "  --commands N         minimum number of commands to complete (default 10000)\n"
    "  --workload LIST      comma-separated command families: string, bit, key, hash, list, set, zset,\n"
    "                       stream, expire, server, flush, register, append, node, connection, litmus,\n"
    "                       pubsub, script, bank, jobs, count, cause, merge, newer, references, json, bloom\n"
    "  --skew NAME          key distribution: uniform, zipf, sequential or hot-set\n"
    "  --theme NAME         workload profile: none, reshard, crowd, memory, litmus or calm\n"
    "\n"
    "Faults (see docs/reference/simulator-faults.md):\n"
    "  --only FAULT         inject only this fault or group; repeatable. The groups are network, disk,\n"
    "                       store, clock, process, memory, client, cluster and archive\n"
    "  --no-faults FAULT    disable this fault or group, or \"all\"; repeatable\n"
    "  --plot NAME          with --cluster, use only this scripted fault sequence (see sim/nemesis/plot.c);\n"
    "                       with --spread, play one of sim/apps/placement/plots.c\n"
    "\n"
    "Checkers (oracles):\n"
    "  --no-oracle NAME     disable a checker: model, linear, transactions, order, memory, wire, ttl,\n"
    "                       liveness, audit, limits, config, litmus, listen, eval, bank, durability,\n"
    "                       peers, archive, or another one that a run prints\n"
    "  --mutant NAME        enable a deliberate bug from src/base/mutants.def\n"
    "  --canary             fail one reply's check on purpose, to test that failures are reported\n"
    "\n"
    "Debugging:\n"
    "  --shrink             reduce a failing run, and print the command or scenario that replays it\n"
    "  --end US             send no new commands after this virtual time; printed by --shrink\n"
    "  --drop LIST          skip these operations, such as 3,7-9; printed by --shrink\n"
    "  --follow KEY         print every change to this key on each node, along with the server logs;\n"
    "                       with applications also a hash tag of the ledger, or \"all\" for every command\n"
    "  --trace FILE         write a trace as JSON lines, or as an interactive page if FILE ends in .html\n"
    "  --tape FILE          record node 0's commands and replies, for build/model-check or a real server\n"
    "  --quiet              print only the verdict and the hash\n"
    "  --help               print this help and exit\n"
    "\n"
    "Exit status: 0 if every check passed, 1 if a check failed, 2 for a usage error.\n";

/* ---- options ---- */

enum option_key {
    OPTION_SEED = 1,
    OPTION_MINUTES,
    OPTION_COMMANDS,
    OPTION_NODES,
    OPTION_SHARDS,
    OPTION_CLIENTS,
    OPTION_ONLY,
    OPTION_NO_FAULTS,
    OPTION_WORKLOAD,
    OPTION_SKEW,
    OPTION_THEME,
    OPTION_LOG,
    OPTION_NO_ORACLE,
    OPTION_TRACE,
    OPTION_TAPE,
    OPTION_TWICE,
    OPTION_HUNT,
    OPTION_COUNT,
    OPTION_JOBS,
    OPTION_SHRINK,
    OPTION_MUTANT,
    OPTION_QUIET,
    OPTION_END,
    OPTION_DROP,
    OPTION_CANARY,
    OPTION_FOLLOW,
    OPTION_CLUSTER,
    OPTION_ARCHIVE,
    OPTION_PIECES,
    OPTION_TELEMETRY,
    OPTION_SPANS,
    OPTION_TUNED,
    OPTION_PLOT,
    OPTION_DOCTOR,
    OPTION_SPREAD,
    OPTION_FULL,
    OPTION_COST,
    OPTION_SITES,
    OPTION_CACHING,
    OPTION_MEMORY,
    OPTION_RENAMES,
    OPTION_LIFECYCLE,
    OPTION_HOME,
    OPTION_SCENARIO,
    OPTION_STOP_EARLY,
    OPTION_MIXED,
    OPTION_PLAIN,
    OPTION_SET,
    OPTION_LIST,
    OPTION_DRY_RUN,
    OPTION_HELP,
};
static const struct option long_options[] = {{"seed", 1, 0, OPTION_SEED},
                                             {"minutes", 1, 0, OPTION_MINUTES},
                                             {"commands", 1, 0, OPTION_COMMANDS},
                                             {"nodes", 1, 0, OPTION_NODES},
                                             {"shards", 1, 0, OPTION_SHARDS},
                                             {"clients", 1, 0, OPTION_CLIENTS},
                                             {"only", 1, 0, OPTION_ONLY},
                                             {"no-faults", 1, 0, OPTION_NO_FAULTS},
                                             {"workload", 1, 0, OPTION_WORKLOAD},
                                             {"skew", 1, 0, OPTION_SKEW},
                                             {"theme", 1, 0, OPTION_THEME},
                                             {"log", 1, 0, OPTION_LOG},
                                             {"no-oracle", 1, 0, OPTION_NO_ORACLE},
                                             {"trace", 1, 0, OPTION_TRACE},
                                             {"tape", 1, 0, OPTION_TAPE},
                                             {"twice", 0, 0, OPTION_TWICE},
                                             {"hunt", 1, 0, OPTION_HUNT},
                                             {"count", 1, 0, OPTION_COUNT},
                                             {"jobs", 1, 0, OPTION_JOBS},
                                             {"shrink", 0, 0, OPTION_SHRINK},
                                             {"mutant", 1, 0, OPTION_MUTANT},
                                             {"quiet", 0, 0, OPTION_QUIET},
                                             {"end", 1, 0, OPTION_END},
                                             {"drop", 1, 0, OPTION_DROP},
                                             {"canary", 0, 0, OPTION_CANARY},
                                             {"follow", 1, 0, OPTION_FOLLOW},
                                             {"cluster", 0, 0, OPTION_CLUSTER},
                                             {"archive", 0, 0, OPTION_ARCHIVE},
                                             {"pieces", 0, 0, OPTION_PIECES},
                                             {"telemetry", 0, 0, OPTION_TELEMETRY},
                                             {"spans", 0, 0, OPTION_SPANS},
                                             {"tuned", 0, 0, OPTION_TUNED},
                                             {"plot", 1, 0, OPTION_PLOT},
                                             {"doctor", 1, 0, OPTION_DOCTOR},
                                             {"spread", 0, 0, OPTION_SPREAD},
                                             {"full", 0, 0, OPTION_FULL},
                                             {"cost", 0, 0, OPTION_COST},
                                             {"sites", 0, 0, OPTION_SITES},
                                             {"caching", 0, 0, OPTION_CACHING},
                                             {"memory", 0, 0, OPTION_MEMORY},
                                             {"renames", 0, 0, OPTION_RENAMES},
                                             {"lifecycle", 0, 0, OPTION_LIFECYCLE},
                                             {"home", 0, 0, OPTION_HOME},
                                             {"scenario", 1, 0, OPTION_SCENARIO},
                                             {"stop-early", 0, 0, OPTION_STOP_EARLY},
                                             {"mixed", 0, 0, OPTION_MIXED},
                                             {"plain", 0, 0, OPTION_PLAIN},
                                             {"set", 1, 0, OPTION_SET},
                                             {"list", 0, 0, OPTION_LIST},
                                             {"dry-run", 0, 0, OPTION_DRY_RUN},
                                             {"help", 0, 0, OPTION_HELP},
                                             {0}};

_Noreturn static void refuse(const char *what, const char *value)
{
    fprintf(stderr, "weft-sim: %s %s\nRun weft-sim --help for the options.\n", what, value);
    exit(2);
}

static uint32_t families_of(const char *text)
{
    uint32_t set = 0;
    char copy[256]; /* the command line itself is shown again in replays */
    snprintf(copy, sizeof copy, "%s", text);
    for (char *word = strtok(copy, ", "); word; word = strtok(NULL, ", ")) {
        int i = 0;
        while (workload_family_names[i] && strcmp(workload_family_names[i], word) != 0) i++;
        if (!workload_family_names[i]) refuse("unknown command family:", word);
        set |= 1u << i;
    }
    return set;
}

static void check_plot(const char *name)
{
    for (int i = 0; plot_name(i); i++)
        if (strcmp(plot_name(i), name) == 0) return;
    refuse("unknown plot:", name);
}

static int index_of(const char *word, const char *const *names, int count, const char *what)
{
    for (int i = 0; i < count; i++)
        if (strcmp(names[i], word) == 0) return i;
    refuse(what, word);
}

static bool is_fault(const char *name)
{
    if (strcmp(name, "all") == 0 || io_sim_fault_find(name) >= 0 || fault_script_draws(name)) return true;
    for (int i = 0; i < PROCESS_FAULTS; i++)
        if (!strcmp(name, process_fault_kinds[i].name) || !strcmp(name, process_fault_kinds[i].group))
            return true;
    for (int group = 0; group <= IO_SIM_CLOCK; group++)
        if (!strcmp(name, io_sim_group_name((enum io_sim_group)group))) return true;
    return false;
}

static const char *fault_name(const char *name)
{
    if (!is_fault(name)) refuse("unknown fault:", name);
    return name;
}

static uint64_t whole_number(const char *text, uint64_t most)
{
    char *end;
    errno = 0;
    const uint64_t number = strtoull(text, &end, 0);
    if (*text < '0' || *text > '9' || *end || errno || number > most) refuse("bad number:", text);
    return number;
}

static double minutes_of(const char *text)
{
    char *end;
    const double minutes = strtod(text, &end);
    if (end == text || *end || !(minutes >= 0 && minutes < 1e9)) refuse("bad number of minutes:", text);
    return minutes;
}

/* "unit,unit-unit,..." of dropped units, as shrinking prints them. */
static uint8_t *dropped_units(char *text)
{
    uint8_t *set = calloc(1, HUNT_UNITS_BYTES);
    CHECK(set);
    for (char *word = strtok(text, ","); word; word = strtok(NULL, ",")) {
        unsigned long from = strtoul(word, &word, 10), to = *word == '-' ? strtoul(word + 1, NULL, 10) : from;
        for (unsigned long i = from; i <= to && i < HUNT_UNITS_BYTES * 8; i++)
            set[i / 8] |= (uint8_t)(1 << i % 8);
    }
    return set;
}

static void __attribute__((format(printf, 2, 3)))
add_setting(struct plan_options *plan, const char *format, ...)
{
    size_t len = strlen(plan->settings);
    len += FORMAT_ARGS(plan->settings + len, sizeof plan->settings - len, format);
    if (len + 2 > sizeof plan->settings) refuse("too many uses of", "--set");
    memcpy(plan->settings + len, " ", 2);
}

static void print_list(void)
{
    printf("Settings:\n");
    settings_print_help();
    printf("\nVerbs (*: only with applications). Nodes are IDs from 1 on, or home, follower, other-follower, "
           "mover,\n"
           "heir, gone or all, with commas between them:\n");
    faults_print_help();
    printf("\nKinds of faults that a seed draws for applications, for --only and --no-faults:");
    fault_script_print_kinds();
}

static void take_option(struct hunt_options *hunt, int key)
{
    static const char *const skews[SKEW_COUNT] = {"uniform", "zipf", "sequential", "hot-set"};
    struct run_options *run = &hunt->run;
    struct plan_options *plan = &run->plan;
    switch ((enum option_key)key) {
    case OPTION_HELP: fputs(usage, stdout); exit(0);
    case OPTION_SEED: plan->seed = whole_number(optarg, UINT64_MAX); break;
    case OPTION_MINUTES: plan->duration_us = (int64_t)(minutes_of(optarg) * 60e6); break;
    case OPTION_COMMANDS: plan->commands = (int64_t)whole_number(optarg, INT64_MAX); break;
    case OPTION_NODES: plan->nodes = (int)whole_number(optarg, INT32_MAX); break;
    case OPTION_SHARDS: plan->shards = (int)whole_number(optarg, INT32_MAX); break;
    case OPTION_CLIENTS: plan->clients = (int)whole_number(optarg, INT32_MAX); break;
    case OPTION_ONLY:
        if (plan->only_count == (int)ARRAY_LEN(plan->only)) refuse("too many uses of", "--only");
        plan->only[plan->only_count++] = fault_name(optarg);
        break;
    case OPTION_NO_FAULTS:
        if (plan->without_count == (int)ARRAY_LEN(plan->without)) refuse("too many uses of", "--no-faults");
        plan->without[plan->without_count++] = fault_name(optarg);
        break;
    case OPTION_WORKLOAD: plan->families = families_of(optarg); break;
    case OPTION_SKEW: plan->skew = 1 + index_of(optarg, skews, SKEW_COUNT, "unknown skew:"); break;
    case OPTION_THEME: plan->theme = 1 + index_of(optarg, theme_names, THEMES, "unknown theme:"); break;
    case OPTION_LOG:
        plan->log = 1 + index_of(optarg, plan_log_names, PLAN_LOGS, "unknown --log mode:");
        break;
    case OPTION_NO_ORACLE:
        run->oracle_off[index_of(optarg, oracle_names, ORACLES, "unknown oracle:")] = true;
        break;
    case OPTION_TRACE: hunt->trace_path = optarg; break;
    case OPTION_TAPE:
        hunt->tape_path = optarg;
        plan->usual_limits = true;
        break;
    case OPTION_TWICE: hunt->twice = true; break;
    case OPTION_HUNT: hunt->minutes = minutes_of(optarg); break;
    case OPTION_COUNT: hunt->count = whole_number(optarg, UINT64_MAX); break;
    case OPTION_JOBS: hunt->jobs = (int)whole_number(optarg, INT32_MAX); break;
    case OPTION_SHRINK: hunt->shrink = true; break;
    case OPTION_FOLLOW: run->follow = optarg; break;
    case OPTION_CANARY: run->canary = true; break;
    case OPTION_PLOT: plan->plot = optarg; break;
    case OPTION_DOCTOR: hunt->doctor = optarg; break;
    case OPTION_MIXED: plan->preset = preset_find("mixed"); break;
    case OPTION_PLAIN: plan->preset = preset_find("plain"); break;
    case OPTION_SPREAD: plan->preset = preset_find("spread"); break;
    case OPTION_SITES: plan->preset = preset_find("sites"); break;
    case OPTION_CACHING: plan->preset = preset_find("caching"); break;
    case OPTION_MEMORY: plan->preset = preset_find("memory"); break;
    case OPTION_RENAMES: plan->preset = preset_find("renames"); break;
    case OPTION_LIFECYCLE: plan->preset = preset_find("lifecycle"); break;
    case OPTION_HOME: plan->preset = preset_find("home"); break;
    case OPTION_SET: add_setting(plan, "%s", optarg); break;
    case OPTION_LIST: print_list(); exit(0);
    case OPTION_FULL: plan->is_full = true; break;
    case OPTION_COST: hunt->measures_cost = true; break;
    case OPTION_STOP_EARLY: hunt->stops_early = true; break;
    case OPTION_DRY_RUN: hunt->is_dry = true; break;
    case OPTION_SCENARIO: hunt->scenario_path = optarg; break;
    case OPTION_CLUSTER: plan->is_cluster = true; break;
    case OPTION_ARCHIVE: plan->has_archive = true; break;
    case OPTION_TUNED: plan->is_tuned = true; break;
    case OPTION_SPANS: plan->has_spans = plan->has_telemetry = true; break;
    case OPTION_PIECES: plan->has_pieces = true; break;
    case OPTION_TELEMETRY: plan->has_telemetry = true; break;
    case OPTION_QUIET: hunt->quiet = true; break;
    case OPTION_END: run->end_us = (int64_t)whole_number(optarg, INT64_MAX); break;
    case OPTION_DROP: run->dropped_units = dropped_units(strdup(optarg)); break;
    case OPTION_MUTANT:
#ifdef WEFT_MUTANTS
        if (!mutant_choose(optarg)) refuse("unknown mutant:", optarg);
#else
        refuse("--mutant needs a build with MODE=sim, so cannot enable", optarg);
#endif
        break;
    }
}

static void check_limits(const struct plan_options *plan)
{
    if (plan->nodes < 0 || plan->nodes > PLAN_NODES_MAX) refuse("--nodes must be between 1 and", "9");
    if (plan->shards < 0 || plan->shards > RUN_SHARDS_MAX) refuse("--shards must be between 1 and", "64");
    if (plan->clients < 0 || plan->clients > 100) refuse("--clients must be between 1 and", "100");
}

static void take_options(struct hunt_options *hunt, int argc, char **argv)
{
    optind = 0;
    for (int key; (key = getopt_long(argc, argv, "", long_options, NULL)) != -1;) {
        if (key == '?') {
            fputs("Run weft-sim --help for the options.\n", stderr);
            exit(2);
        }
        take_option(hunt, key);
    }
    if (optind < argc) refuse("unexpected argument:", argv[optind]);
}

/* With applications, the options under "Setup" stand for settings. */
static void make_settings(struct plan_options *plan)
{
    char problem[300];
    if (plan->nodes == 1 && plan->preset == preset_find("caching"))
        add_setting(plan, "cluster=no rounds=12 round_ms=20-300 faults=0");
    else if (plan->nodes)
        add_setting(plan, "cluster=yes nodes=%d spares=0", plan->nodes);
    if (plan->is_cluster) add_setting(plan, "cluster=yes");
    if (plan->shards) add_setting(plan, "shards=%d", plan->shards);
    if (plan->log) add_setting(plan, "log=%s", plan_log_names[plan->log - 1]);
    if (plan->has_archive) add_setting(plan, "archive=yes");
    if (plan->plot) {
        if (!placement_plot_settings(plan->plot)) refuse("unknown plot:", plan->plot);
        plan->preset = preset_find("plain");
        add_setting(plan, PLACEMENT_PLOT_SETTINGS " %s", placement_plot_settings(plan->plot));
    }
    if (settings_check(plan->settings, problem, sizeof problem)) refuse("bad setting:", problem);
}

static int measure(struct run_options options, const char *settings, void (*play)(struct run *run))
{
    struct run_result result;
    options.plan.preset = preset_find("plain");
    options.play = play;
    add_setting(&options.plan, "log=none %s", settings);
    run_simulation(&options, &result);
    if (result.finding.found) printf("FAILED: %s\n", result.finding.complaint);
    return result.finding.found;
}

static int measure_cost(const struct run_options *options)
{
    if (options->plan.nodes < 3) refuse("--cost needs", "--nodes 3 or more");
    if (options->plan.preset == preset_find("home"))
        return measure(*options, "home=some locks=yes shards=2", home_measure);
    printf(
        "| nodes | factor | links | idle, KB/s | 200 writes/s, KB/s | whole report, KB | vector, bytes |\n");
    return measure(*options, "factor=2", placement_measure) ||
           measure(*options, "factor=0", placement_measure);
}

int main(int argc, char **argv)
{
    static struct scenario scenario;
    struct hunt_options hunt = {.jobs = 1, .argc = argc, .argv = argv};
    struct plan_options *plan = &hunt.run.plan;
    setvbuf(stdout, NULL, _IOLBF, 0); /* a failed CHECK must not swallow what led to it */
    take_options(&hunt, argc, argv);
    if (hunt.scenario_path) {
        scenario_read(&scenario, hunt.scenario_path);
        hunt.run = (struct run_options){.script = scenario.script.count ? &scenario.script : NULL};
        take_options(&hunt, scenario.word_count, scenario.words);
        take_options(&hunt, argc, argv);
        scenario_check(&scenario, plan->preset);
    }
    if (plan->preset) {
        make_settings(plan);
    } else {
        if (plan->is_full || hunt.measures_cost || plan->settings[0] || hunt.is_dry)
            refuse("--full, --cost, --set and --dry-run need", "--mixed or a preset such as --spread");
        if (plan->plot) check_plot(plan->plot);
        check_limits(plan);
    }
    if (hunt.is_dry && !hunt.count) refuse("--dry-run needs", "--count");
    if (hunt.measures_cost) return measure_cost(&hunt.run);
    if (hunt.doctor) {
        int status = judge_doctor(hunt.doctor, hunt.run.plan.seed, hunt.count, hunt.quiet);
        if (status == 2) refuse("unknown --doctor workload:", hunt.doctor);
        return status;
    }
    if (hunt.minutes > 0 || hunt.count > 0) return hunt_many(&hunt);
    if (hunt.shrink) return plan->preset ? hunt_shrink_script(&hunt) : hunt_shrink(&hunt);
    return hunt_one(&hunt);
}
