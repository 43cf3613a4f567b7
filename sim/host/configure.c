/* The directives with which a plan starts a node. */
#include "sim/run/run.h"

#include <inttypes.h>
#include <string.h>

#include "server/start.h"
#include "sim/apps/edits.h"
#include "sim/apps/home/home.h"
#include "sim/apps/lifecycle/foundings.h"
#include "sim/apps/lifecycle/roles.h"
#include "sim/apps/repeats.h"
#include "sim/format.h"
#include "sim/plan/tuning.h"
#include "sim/run/depot.h"

#define POLICY_TURN_US 3000000

/* The process that this one knows by the name of a node: twins know each other. */
static int seed_for(const struct process *process, int node)
{
    const struct run *run = process->run;
    for (int i = run->plan.nodes; process->twin_of && i < run->plan.nodes + run->twins; i++)
        if (run->processes[i].twin_of->index == node) return i;
    return node;
}

struct options {
    char *words[160 + DEPOT_WORDS_MAX];
    int count;
    char text[4096];
    size_t len;
};

/* Words with blanks between them. "_" stands for a blank in a word, and "-" for an empty word. */
static void __attribute__((format(printf, 2, 3))) add(struct options *options, const char *format, ...)
{
    char *line = options->text + options->len;
    options->len += FORMAT_ARGS(line, sizeof options->text - options->len, format) + 1;
    CHECK(options->len < sizeof options->text);
    for (char *word = strtok(line, " "); word; word = strtok(NULL, " ")) {
        for (char *at = word; (at = strchr(at, '_'));) *at = ' ';
        CHECK(options->count < (int)ARRAY_LEN(options->words) - DEPOT_WORDS_MAX);
        options->words[options->count++] = strcmp(word, "-") ? word : "";
    }
}

static const char *yes_if(bool condition)
{
    return condition ? "yes" : "no";
}

static void add_cluster(struct options *options, const struct process *process)
{
    const struct plan *plan = &process->run->plan;
    const bool has_one_seed = plan->settings.seeds && !home_is_newcomer(process);
    char seeds[RUN_NODES_MAX * 16] = "";
    for (int i = 0, len = 0; i < (has_one_seed ? 1 : plan->nodes); i++) {
        if (plan->has_apps && process_is_gone(&process->run->processes[i])) continue;
        len += snprintf(seeds + len, sizeof seeds - (size_t)len, "%snode-%d:7000", len ? "," : "",
                        seed_for(process, i));
    }
    if (plan->is_cluster) io_sim_net_peer_port(process->world, 7000);
    add(options, "--cluster-node-id %d --cluster-port 7000 --cluster-seeds %s --cluster-announce-ip node-%d",
        plan->is_cluster ? (process->twin_of ? process->twin_of : process)->id : 0, seeds, process->index);
    add(options, "--cluster-start-wait-ms %d --consistency %s --cluster-secret of_this_simulation",
        plan->start_wait_ms, plan->is_causal ? "causal" : "eventual");
    if (plan->settings.named) add(options, "--cluster-name simulated");
    if (run_now_us(process->run) == process->run->start_us) add(options, "--cluster-founding-wait-ms 0");
}

static void add_for_commands(struct options *options, struct process *process)
{
    static const char *const compressions[] = {"no", "yes", "auto"};
    const struct plan *plan = &process->run->plan;
    add(options,
        "--tls-port %d --set-max-intset-entries %d --list-max-listpack-size %d --busy-reply-threshold %d",
        plan->tls_percent ? 6380 : 0, plan->set_ints_max ? plan->set_ints_max : 512,
        plan->list_entries_max ? plan->list_entries_max : -2, plan->busy_ms);
    add(options, "--cluster-forward-when-unfit no"); /* each command is checked on its client's node */
    /* What these logs hold would look like a leak. */
    add(options,
        "--acllog-max-len 8 --commandlog-large-request-max-len 1 --commandlog-large-reply-max-len 1");
    add(options, "--save %s --cluster-compression %s", plan->saves ? "20_1" : "-",
        compressions[plan->compression[process->index]]);
    add(options, "--track-hot-keys %s --track-big-keys %s --telemetry-keys %s", yes_if(plan->has_telemetry),
        yes_if(plan->has_telemetry), yes_if(process->index % 2 == 0));
    add(options, plan->has_spans
                     ? "--statsd-address localhost --otlp-endpoint http://localhost:4318 --trace-sample 0.25"
                     : "--statsd-address - --otlp-endpoint - --trace-sample 0");
    if (process->run->depot && !process->twin_of)
        options->count += depot_words(process, options->words + options->count);
}

/* All other directives keep their defaults. */
static void add_for_apps(struct options *options, const struct process *process)
{
    const struct settings *s = &process->run->plan.settings;
    add(options, "--http-port %d --cluster-enabled %s --cluster-grace-ms %d", RUN_HTTP_PORT, yes_if(s->slots),
        s->grace_ms);
    if (process->run->plan.logs[process->index] == PLAN_KEEPS_NOTHING) add(options, "--save -");
    if (s->factor && !roles_omit_values(process)) add(options, "--cluster-replication-factor %d", s->factor);
    if (s->events) add(options, "--notify-keyspace-events E$");
    if (s->reads == READS_REPLICAS) add(options, "--cluster-replica-reads yes");
    if (s->backups == BACKUPS_SAVE_RDB) add(options, "--save-rdb yes");
    const bool has_role = !roles_are_omitted(process);
    if (s->topologies && has_role) add(options, "--topology %s", roles_topology(process));
    if (s->topologies && !s->users) add(options, "--cluster-shared-settings no");
    if (s->users) add(options, "--cluster-shared-settings yes --user configured on >p0");
    if (s->edits) add(options, "%s", edits_mount_files(process));
    if (s->priorities) add(options, "--replica-priority %d", (process->id - 1) % 3);
    if (s->zones) add(options, "--cluster-zone z%d", process->id % s->zones);
    if (s->sites && !s->site_names && has_role) add(options, "--cluster-site s%d", process->id % s->sites);
    if (s->sites && s->site_names && !s->zones) add(options, "--cluster-zone z%d", process->id % s->sites);
    if (s->home && !roles_imply_patterns(process->run) && !roles_omit_values(process) &&
        (!s->patterns || (s->patterns == PATTERNS_BY_COMMAND && home_is_newcomer(process))))
        add(options, "--cluster-home-keys %s", s->home == HOME_ALL ? "*" : "h:*");
    if (s->witness && process->id == s->nodes && has_role) add(options, "--cluster-witness yes");
    if (s->repeats) add(options, "%s", repeats_options(process));
    if (s->archive)
        add(options, "--archive-url s3://bucket/weft?endpoint=http://store:9000 --archive-interval 1s "
                     "--archive-lease 3s");
    if (s->foundings) add(options, "%s", foundings_options(process));
    if (process->run->options.plan.directives) add(options, "%s", process->run->options.plan.directives);
}

bool process_changes_policy(const struct process *process)
{
    return process->run->plan.settings.policies == 2;
}

bool process_is_store(const struct process *process)
{
    const int64_t turns = process_changes_policy(process) ? run_now_us(process->run) / POLICY_TURN_US : 0;
    return process->run->plan.settings.policies && (process->id + turns) % 2 == 0;
}

bool process_configure(struct process *process, struct io *io, int shards)
{
    const struct plan *plan = &process->run->plan;
    const enum plan_log log = plan->has_apps ? plan->logs[process->index] : plan->log;
    struct options options = {0};
    struct config_arguments arguments;
    char fatal[CONFIG_FATAL_MAX];
    add(&options,
        "weft-server --port 6379 --bind 0.0.0.0 --protected-mode no --enable-debug-command yes --shards %d",
        shards);
    const bool is_store = process_is_store(process);
    add(&options, "--maxmemory %" PRId64 " --maxmemory-policy %s",
        is_store ? PLAN_AMPLE_BYTES : plan->maxmemory, is_store ? "noeviction" : plan->policy_name);
    add(&options, "--appendonly %s --appendfsync %s", yes_if(log > PLAN_SAVES),
        log > PLAN_SAVES ? plan_log_names[log] : "everysec");
    if (plan->is_cluster || !plan->has_apps) add_cluster(&options, process);
    if (plan->has_apps)
        add_for_apps(&options, process);
    else
        add_for_commands(&options, process);
    config_arguments_parse(&arguments, options.count, options.words);
    const bool loaded = start_load_config(&process->config, io, &arguments, NULL, fatal);
    config_arguments_free(&arguments);
    if (!loaded) run_fail(process->run, ORACLE_LIVENESS, NULL, "the configuration is refused: %s", fatal);
    if (loaded && plan->tuning_seed) tuning_draw(process->run, &process->config);
    return loaded;
}
