/* The directives with which a plan starts a node. */
#include "sim/run/run.h"

#include <inttypes.h>
#include <string.h>

#include "server/start.h"
#include "sim/plan/tuning.h"
#include "sim/run/depot.h"

/* The process that this one knows by the name of a node: twins know each other. */
static int seed_for(const struct process *process, int node)
{
    const struct run *run = process->run;
    for (int i = run->plan.nodes; process->twin_of && i < run->plan.nodes + run->twins; i++)
        if (run->processes[i].twin_of->index == node) return i;
    return node;
}

bool process_configure(struct process *process, struct io *io, int shards)
{
    const struct plan *plan = &process->run->plan;
    char shards_text[16], memory_text[32], ints_text[16], entries_text[16], busy_text[16];
    snprintf(busy_text, sizeof busy_text, "%d", plan->busy_ms);
    snprintf(ints_text, sizeof ints_text, "%d", plan->set_ints_max ? plan->set_ints_max : 512);
    snprintf(entries_text, sizeof entries_text, "%d", plan->list_entries_max ? plan->list_entries_max : -2);
    snprintf(shards_text, sizeof shards_text, "%d", shards);
    snprintf(memory_text, sizeof memory_text, "%" PRId64, plan->maxmemory);
    char id_text[16] = "0", seeds_text[PLAN_NODES_MAX * 16] = "", name[16], wait_text[16];
    snprintf(wait_text, sizeof wait_text, "%d", plan->start_wait_ms);
    if (plan->is_cluster) {
        snprintf(id_text, sizeof id_text, "%d", (process->twin_of ? process->twin_of : process)->index + 1);
        io_sim_net_peer_port(process->world, 7000);
    }
    for (int i = 0, n = 0; i < plan->nodes; i++)
        n += snprintf(seeds_text + n, sizeof seeds_text - (size_t)n, "%snode-%d:7000", i ? "," : "", seed_for(process, i));
    snprintf(name, sizeof name, "node-%d", process->index);
    static char *const compressions[] = {"no", "yes", "auto"};
    char *argv[] = {"weft-server",
                    "--port",
                    "6379",
                    "--tls-port",
                    plan->tls_percent ? "6380" : "0",
                    "--bind",
                    "0.0.0.0",
                    "--protected-mode",
                    "no",
                    "--shards",
                    shards_text,
                    "--maxmemory",
                    memory_text,
                    "--maxmemory-policy",
                    (char *)plan->policy_name,
                    "--set-max-intset-entries",
                    ints_text,
                    "--list-max-listpack-size",
                    entries_text,
                    "--busy-reply-threshold",
                    busy_text,
                    "--acllog-max-len", /* what it holds is no leak */
                    "8",
                    "--commandlog-large-request-max-len",
                    "1",
                    "--commandlog-large-reply-max-len",
                    "1",
                    "--enable-debug-command",
                    "yes",
                    "--appendonly",
                    plan->log > PLAN_SAVES ? "yes" : "no",
                    "--appendfsync",
                    plan->log > PLAN_SAVES ? (char *)plan_log_names[plan->log] : "everysec",
                    "--save",
                    plan->saves ? "20 1" : "",
                    "--cluster-node-id",
                    id_text,
                    "--cluster-port",
                    "7000",
                    "--cluster-seeds",
                    seeds_text,
                    "--cluster-announce-ip",
                    name,
                    "--cluster-start-wait-ms",
                    wait_text,
                    "--consistency",
                    plan->is_causal ? "causal" : "eventual",
                    "--cluster-compression",
                    compressions[plan->compression[process->index]],
                    "--track-hot-keys",
                    plan->has_telemetry ? "yes" : "no",
                    "--track-big-keys",
                    plan->has_telemetry ? "yes" : "no",
                    "--statsd-address",
                    plan->has_spans ? "localhost" : "",
                    "--otlp-endpoint",
                    plan->has_spans ? "http://localhost:4318" : "",
                    "--trace-sample",
                    plan->has_spans ? "0.25" : "0",
                    "--telemetry-keys",
                    process->index % 2 ? "no" : "yes",
                    "--cluster-secret",
                    "of this simulation"};
    struct config_arguments arguments;
    char fatal[CONFIG_FATAL_MAX];
    char *words[ARRAY_LEN(argv) + DEPOT_WORDS_MAX];
    int count = ARRAY_LEN(argv);
    memcpy(words, argv, sizeof argv);
    if (process->run->depot && !process->twin_of) count += depot_words(process, words + count);
    config_arguments_parse(&arguments, count, words);
    bool loaded = start_load_config(&process->config, io, &arguments, NULL, fatal);
    config_arguments_free(&arguments);
    if (!loaded) run_fail(process->run, ORACLE_LIVENESS, NULL, "the configuration is refused: %s", fatal);
    if (loaded && plan->tuning_seed) tuning_draw(process->run, &process->config);
    return loaded;
}
