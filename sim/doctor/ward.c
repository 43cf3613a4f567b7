/* Nodes and their time; see ward.h. */
#include "sim/doctor/ward.h"

#include <stdio.h>
#include <stdlib.h>

#include "persist/archive/archive.h"
#include "cluster/cluster.h"
#include "server/start.h"
#include "persist/shard/load.h"
#include "sim/s3/server.h"
#include "telemetry/telemetry.h"

#define TURN_US         5
#define PARTITION_BYTES (128u << 20)

/* ---- chance ---- */

int ward_draw(struct ward *ward, int least, int most)
{
    return least + (int)prng_below(&ward->prng, (uint64_t)(most - least + 1));
}

int ward_draw_scale(struct ward *ward, int least, int most)
{
    int doublings = 0;
    while ((int64_t)least << (doublings + 1) < most) doublings++;
    int64_t from = (int64_t)least << ward_draw(ward, 0, doublings);
    return ward_draw(ward, (int)from, from * 2 < most ? (int)from * 2 : most);
}

int ward_times(struct ward *ward, double rate)
{
    return (int)(rate * (double)ward->tick_us / 1e6 + prng_unit(&ward->prng));
}

/* ---- the host ---- */

static struct io *host_io_create(void *context, int *error)
{
    struct io *io = io_create(((struct ward_node *)context)->world, error);
    if (io) io_sim_look_cost(io, 1);
    return io;
}

static bool add_actor(struct ward_node *node, struct ward_actor actor)
{
    CHECK(node->actor_count < WARD_ACTORS_MAX);
    node->actors[node->actor_count++] = actor;
    return true;
}
static bool host_log_start(void *context, struct log *log)
{
    log->now_us = io_monotonic_us(log->io);
    return add_actor(context, (struct ward_actor){.kind = ACTOR_LOG, .self = log, .io = log->io});
}
static bool host_cluster_start(void *context, struct cluster *cluster)
{
    return add_actor(context, (struct ward_actor){.kind = ACTOR_CLUSTER, .self = cluster, .io = cluster->io});
}
static bool host_archive_start(void *context, struct archive *archive)
{
    return add_actor(context,
                     (struct ward_actor){.kind = ACTOR_ARCHIVE, .self = archive, .io = archive_io(archive)});
}
static bool host_telemetry_start(void *context, struct telemetry *t)
{
    return add_actor(context, (struct ward_actor){.kind = ACTOR_TELEMETRY, .self = t, .io = t->io});
}

static void host_log(void *context, enum config_log level, const char *sentence)
{
    const struct ward_node *node = context;
    if (!node->ward->is_verbose) return;
    printf("%7.3f node %d: %s\n", (double)ward_now_us(node->ward) / 1e6, (int)(node - node->ward->nodes),
           sentence);
}

static int64_t stolen_us(const struct ward_node *node, int64_t at_us)
{
    int64_t left_us = node->stolen_percent * WARD_CPU_PERIOD_US / 100 - at_us % WARD_CPU_PERIOD_US;
    return left_us > 0 ? left_us : 0;
}

/* A command takes its time, and may lose its CPU in the middle. */
static void host_ran(void *context, struct shard *shard, const struct command_context *ctx)
{
    const struct ward_node *node = context;
    const struct ward *ward = node->ward;
    struct io *io = shard_io(shard);
    int64_t us = ward->plan.command_us;
    if (!ward->charges) return;
    for (size_t i = 0; i < ARRAY_LEN(ward->prices); i++)
        if (ward->prices[i].command && !strcmp(ward->prices[i].command, ctx->command->name))
            us = ward->prices[i].us;
    io_sim_spend(io, us, 0);
    if (node->stolen_percent) io_sim_spend(io, 0, stolen_us(node, io_monotonic_us(io)));
}

/* ---- starting ---- */

static void configure(const struct ward *ward, int index, struct io *io, struct config *config)
{
    const struct ward_plan *plan = &ward->plan;
    char line[600], *words[48], fatal[CONFIG_FATAL_MAX];
    int count = 0;
    int n =
        snprintf(line, sizeof line,
                 "weft-server --bind 0.0.0.0 --protected-mode no --enable-debug-command yes --shards %d "
                 "--appendonly %s --appendfsync %s --save 3600 1000000",
                 plan->shards, plan->log ? "yes" : "no", plan->log == WARD_ALWAYS ? "always" : "everysec");
    if (plan->archive_s)
        n += snprintf(line + n, sizeof line - (size_t)n,
                      " --archive-url s3://bucket/ward?endpoint=http://store:9000 --archive-interval %ds",
                      plan->archive_s);
    if (plan->nodes > 1)
        snprintf(
            line + n, sizeof line - (size_t)n,
            " --cluster-node-id %d --cluster-port 7000 --cluster-announce-ip node-%d --cluster-secret ward "
            "--cluster-seeds node-0:7000,node-1:7000%s",
            index + 1, index, plan->nodes > 2 ? ",node-2:7000" : "");
    for (char *word = strtok(line, " "); word; word = strtok(NULL, " ")) words[count++] = word;
    struct config_arguments arguments;
    config_arguments_parse(&arguments, count, words);
    CHECK(start_load_config(config, io, &arguments, NULL, fatal));
}

static void start_one(struct ward *ward, int index)
{
    static char *const environment[] = {"AWS_ACCESS_KEY_ID=KEY", "AWS_SECRET_ACCESS_KEY=secret", NULL};
    struct ward_node *node = &ward->nodes[index];
    const struct node_host host = {.context = node,
                                   .io_create = host_io_create,
                                   .log_start = host_log_start,
                                   .cluster_start = ward->plan.nodes > 1 ? host_cluster_start : NULL,
                                   .archive_start = host_archive_start,
                                   .telemetry_start = host_telemetry_start,
                                   .environment = environment,
                                   .log = host_log,
                                   .ran = host_ran};
    char error[256];
    int failure;
    struct config *config = malloc(sizeof *config);
    struct io *first = host_io_create(node, &failure);
    CHECK(config && first);
    configure(ward, index, first, config);
    node->node = start_node(&host, config, first, PARTITION_BYTES);
    CHECK(node->node && start_serving(node->node, error, sizeof error) == 0);
    CHECK(start_loading(node->node, config, error, sizeof error));
    node->node->io_name = "simulated";
    for (int i = 0; i < ward->plan.shards; i++) {
        struct shard *shard = node->node->shards[i];
        add_actor(node, (struct ward_actor){.kind = ACTOR_SHARD, .self = shard, .io = shard_io(shard)});
    }
}

static bool all_serve(const struct ward *ward)
{
    for (int i = 0; i < ward->plan.nodes; i++) {
        const struct node *node = ward->nodes[i].node;
        if (load_is_under_way(node) || (node->cluster && !atomic_load(&node->cluster->serves))) return false;
    }
    return true;
}

void ward_start(struct ward *ward, uint64_t seed)
{
    int error;
    ward->world = io_sim_world_create(seed);
    for (int i = 0; i < ward->plan.nodes; i++) {
        char name[24];
        snprintf(name, sizeof name, "node-%d", i);
        ward->nodes[i] = (struct ward_node){.ward = ward, .world = io_sim_node(ward->world, name)};
    }
    ward->io = io_create(io_sim_node(ward->world, "application"), &error);
    CHECK(ward->io);
    if (ward->plan.archive_s) {
        ward->store_world = io_sim_node(ward->world, "store");
        ward->store = object_store_create(
            ward->store_world,
            &(struct object_store_config){.bucket = "bucket", .access_key = "KEY", .port = 9000});
        CHECK(ward->store);
    }
    for (int i = 0; i < ward->plan.nodes; i++) start_one(ward, i);
    do ward_run(ward, ward_now_us(ward) + SECOND_US / 10);
    while (!all_serve(ward) && ward_now_us(ward) < 60 * SECOND_US);
    CHECK(all_serve(ward));
}

int64_t ward_used_bytes(const struct ward *ward)
{
    return atomic_load(&ward->nodes[0].node->budget.used_bytes);
}

/* ---- connections ---- */

struct caller *caller_open(struct ward *ward, int node)
{
    return caller_connect(ward->io, node);
}

void caller_visit(struct ward *ward)
{
    struct caller *caller = caller_open(ward, 0);
    caller->leaves = true;
    caller_say(caller, "GET key:%d", ward_draw(ward, 0, ward->plan.keys - 1));
}

/* ---- time ---- */

/* False: it has nothing to do, or cannot before *next_us. */
static bool give_turn(struct ward_node *node, struct ward_actor *a, int64_t now_us, int64_t *next_us)
{
    int64_t free_at_us = a->free_at_us > node->still_until_us ? a->free_at_us : node->still_until_us;
    if (free_at_us > now_us) {
        if (free_at_us < *next_us) *next_us = free_at_us;
        return false;
    }
    if (a->is_sending)
        io_sim_sleep(a->io, a->until_us); /* what it has written leaves when its turn is over */
    a->is_sending = false;
    if (a->lies && !io_sim_ready(a->io)) return false;
    int64_t wait_us = a->kind == ACTOR_SHARD ? stolen_us(node, now_us) : 0;
    io_sim_spend(a->io, 0, wait_us);
    if (!wait_us) {
        CHECK(!a->lies || actor_work(a->kind, a->self));
        a->until_us = actor_rest(a->kind, a->self);
        a->lies = a->is_sending = true;
        io_sim_spend(a->io, TURN_US, 0);
    }
    a->free_at_us = now_us + io_sim_turn_cost(a->io);
    return true;
}

void ward_run(struct ward *ward, int64_t until_us)
{
    for (int64_t now_us; (now_us = ward_now_us(ward)) < until_us;) {
        int64_t next_us = until_us;
        bool has_moved = io_sim_ready(ward->io);
        if (has_moved) callers_turn(ward->io);
        if (ward->store && io_sim_ready(object_store_io(ward->store))) {
            object_store_turn(ward->store);
            has_moved = true;
        }
        for (struct ward_node *node = ward->nodes; node < ward->nodes + ward->plan.nodes; node++)
            for (int i = 0; i < node->actor_count; i++)
                has_moved |= give_turn(node, &node->actors[i], now_us, &next_us);
        if (!has_moved) io_sim_step(ward->world, next_us);
    }
}
