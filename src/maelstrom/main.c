/* weft-maelstrom: the node of weft-server, with Maelstrom in place of the network. Takes the same
 * configuration (`--shards 4 --io epoll`, a file); what concerns the network and the process (port, bind,
 * logfile, daemonize …) has no effect, and nothing is stored. Messages go to stdout, everything else to
 * stderr, as Maelstrom demands.
 *
 * The node starts when "init" has said which one it is. Several form a cluster, whose addresses are set here:
 * the port at which one is called is its number.
 *
 * Threads: shard 0 on the main one, the other shards, the cluster and the bridge each on its own. The end of
 * the input ends the node. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

#include "cluster/cluster.h"
#include "command/command.h"
#include "config/config_text.h"
#include "io/virtual/lines.h"
#include "io/world.h"
#include "maelstrom/bridge.h"
#include "server/start.h"
#include "shard/node.h"
#include "cluster/shard/peers.h"
#include "shard/shard.h"

#define PARTITION_LIMIT (1u << 30)
#define TURN_US         100000
#define FILES_SPARE     256
#define HOST            "maelstrom" /* of every node */

_Static_assert(BRIDGE_NODES_MAX < ORIGIN_NODES, "each node has a cluster-node-id");

struct program {
    struct io_world *world;
    struct io *io, *bridge_io; /* shard 0's; the bridge's */
    struct io_thread *threads[SHARDS_MAX], *cluster_thread, *bridge_thread;
    struct node *node;
    struct bridge *bridge;
    int log_level;
    _Atomic unsigned number, node_count; /* as "init" says; the count is set last */
    atomic_bool listens;                 /* from then on the bridge may look at `node` */
    atomic_bool bridge_ended;
};

static void say(struct io *io, const char *sentence)
{
    char line[1024];
    int len = snprintf(line, sizeof line, "weft: %s\n", sentence);
    io_file_append(io, "/dev/stderr", line, len < (int)sizeof line ? (size_t)len : sizeof line - 1);
}

/* ---- the node's host: as weft-server's, in the world of lines ---- */

static struct io *host_io_create(void *context, int *error)
{
    return io_create(((struct program *)context)->world, error);
}

static void host_io_destroy(void *context, struct io *io)
{
    (void)context;
    io_destroy(io);
}

static bool host_start(void *context, struct shard *shard)
{
    struct program *p = context;
    char name[16];
    int error;
    snprintf(name, sizeof name, "shard-%u", shard_index(shard));
    p->threads[shard_index(shard)] = io_thread_start(name, shard_run, shard, &error);
    return p->threads[shard_index(shard)] != NULL;
}

static void host_join(void *context, struct shard *shard)
{
    struct program *p = context;
    io_thread_join(p->threads[shard_index(shard)]);
    p->threads[shard_index(shard)] = NULL;
}

static bool host_cluster_start(void *context, struct cluster *cluster)
{
    struct program *p = context;
    int error;
    p->cluster_thread = io_thread_start("cluster", cluster_run, cluster, &error);
    return p->cluster_thread != NULL;
}

static void host_cluster_join(void *context, struct cluster *cluster)
{
    io_thread_join(((struct program *)context)->cluster_thread);
}

static void host_log(void *context, enum config_log level, const char *sentence)
{
    const struct program *p = context;
    if ((int)level >= p->log_level) say(p->io, sentence);
}

/* ---- the bridge's host ---- */

static void bridge_start_node(void *context, unsigned node, unsigned node_count)
{
    struct program *p = context;
    atomic_store(&p->number, node);
    atomic_store(&p->node_count, node_count);
    io_wake(p->io);
}

static bool bridge_serves(void *context)
{
    struct program *p = context;
    return atomic_load(&p->listens) && (!p->node->cluster || atomic_load(&p->node->cluster->serves));
}

static io_socket bridge_connect(void *context, int *error)
{
    struct program *p = context;
    *error = -EAGAIN;
    return atomic_load(&p->listens) ? io_lines_connect(p->world, error) : IO_SOCKET_NONE;
}

static io_socket bridge_link(void *context, int *error)
{
    struct program *p = context;
    *error = -EAGAIN;
    return atomic_load(&p->listens) ? io_lines_link(p->world, error) : IO_SOCKET_NONE;
}

static void bridge_write(void *context, const char *line, size_t len)
{
    struct io *io = ((struct program *)context)->bridge_io;
    while (io_file_append(io, NULL, line, len) == -EAGAIN) io_stall(io, 1000); /* Maelstrom is busy */
}

static void bridge_log(void *context, const char *sentence)
{
    say(((struct program *)context)->bridge_io, sentence);
}

static void bridge_run(void *context)
{
    struct program *p = context;
    while (bridge_turn(p->bridge, TURN_US)) {
    }
    atomic_store(&p->bridge_ended, true);
    io_wake(p->io);
}

/* ---- running ---- */

static bool start_bridge(struct program *p, enum workload workload)
{
    const struct bridge_host host = {.context = p,
                                     .workload = workload,
                                     .start = bridge_start_node,
                                     .serves = bridge_serves,
                                     .connect = bridge_connect,
                                     .link = bridge_link,
                                     .write_line = bridge_write,
                                     .log = bridge_log};
    int error = 0;
    io_socket input = io_lines_input(p->world, &error);
    p->bridge_io = input == IO_SOCKET_NONE ? NULL : io_create(p->world, &error);
    if (p->bridge_io) error = io_lines_take_calls(p->bridge_io);
    p->bridge = error ? NULL : bridge_create(p->bridge_io, input, &host);
    p->bridge_thread = p->bridge ? io_thread_start("bridge", bridge_run, p, &error) : NULL;
    if (!p->bridge_thread) fprintf(stderr, "weft: cannot read standard input: %s\n", strerror(-error));
    return p->bridge_thread != NULL;
}

static bool has_to_end(struct program *p)
{
    return io_signals_stop_requested() || atomic_load(&p->bridge_ended);
}

/* False: the end has come first. */
static bool await_init(struct program *p)
{
    struct io_completion none;
    while (!atomic_load(&p->node_count)) {
        if (has_to_end(p)) return false;
        io_wait(p->io, io_monotonic_us(p->io) + TURN_US, &none, 1);
    }
    return true;
}

static void configure_cluster(struct config *config, unsigned number, unsigned node_count)
{
    config->cluster_node_id = node_count > 1 ? number : 0;
    config->cluster_founding_wait_ms = 0; /* all nodes are new */
    config->cluster_port = IO_LINES_LINK_PORT;
    config->cluster_announce_bus_port = number;
    config_text_set(&config->cluster_announce_ip, SLICE(HOST));
    config_text_set(&config->cluster_secret, SLICE("nobody else is on this network"));
    config_text_free(&config->cluster_seeds);
    for (unsigned other = 1; other <= node_count; other++)
        if (other != number) config_text_format(&config->cluster_seeds, HOST ":%u,", other);
}

/* All nodes of all runs share a directory, so each would load the member table of another. */
static void store_nothing(struct config *config)
{
    config->save_count = 0;
    config->appendonly = false;
    config_text_free(&config->archive_url);
}

static bool make_node(struct program *p, struct config *config)
{
    struct node_host host = {.context = p,
                             .io_create = host_io_create,
                             .io_destroy = host_io_destroy,
                             .actor_start = host_start,
                             .actor_join = host_join,
                             .cluster_start = host_cluster_start,
                             .cluster_join = host_cluster_join,
                             .log = host_log};
    p->node = start_node(&host, config, p->io, PARTITION_LIMIT);
    if (!p->node) return false;
    p->node->process_id = io_process_id();
    p->node->memory_total = io_memory_total();
    p->node->io_name = io_world_backend_name(p->world);
    return true;
}

static int serve(struct program *p, struct config *config)
{
    char error[512] = "out of memory or address space at start";
    configure_cluster(config, atomic_load(&p->number), atomic_load(&p->node_count));
    if (!make_node(p, config) || start_serving(p->node, error, sizeof error) != 0) {
        say(p->io, error);
        return 1;
    }
    for (uint16_t i = 1; i < config->shards; i++)
        if (!host_start(p, p->node->shards[i])) exit(1); /* the others run: nothing can be taken apart */
    atomic_store(&p->listens, true);
    while (shard_turn(p->node->shards[0], TURN_US))
        if (has_to_end(p) && !atomic_load(&p->node->stop)) node_stop(p->node, 0);
    for (uint16_t i = 0; i < SHARDS_MAX; i++)
        if (p->threads[i]) io_thread_join(p->threads[i]);
    peers_stop(p->node);
    return p->node->exit_status;
}

static int run(const struct config_arguments *arguments, enum workload workload)
{
    static const enum io_backend backends[] = {IO_BACKEND_AUTO, IO_BACKEND_URING, IO_BACKEND_EPOLL};
    struct program p = {0};
    struct config config;
    char fatal[CONFIG_FATAL_MAX];
    int error = 0, status = 1;
    size_t seed;
    /* The configuration names the backend, and reading it takes an io: any will do. */
    struct io_world *world = io_world_create(IO_BACKEND_EPOLL, &error);
    struct io *io = world ? io_create(world, &error) : NULL;
    if (!io || !start_load_config(&config, io, arguments, NULL, fatal)) {
        fprintf(stderr, "weft: %s\n", io ? fatal : strerror(-error));
        return 1;
    }
    io_entropy(io, &seed, sizeof seed);
    json_object_seed(seed | 1); /* or it would read /dev/urandom by itself */
    if (config.shards == 0) config.shards = io_cpu_count();
    if (config.shards > SHARDS_MAX) config.shards = SHARDS_MAX;
    io_files_max(2 * BRIDGE_SOURCES_MAX + FILES_SPARE);
    config.protected_mode = false; /* there is no network to be protected from */
    store_nothing(&config);
    p.log_level = config.loglevel;
    p.world = io_lines_world_create(backends[config.io], &error);
    p.io = p.world ? io_create(p.world, &error) : NULL;
    if (!p.io) {
        fprintf(stderr, "weft: cannot start: %s\n", strerror(-error));
        return 1;
    }
    io_signals_catch(p.io);
    if (start_bridge(&p, workload)) {
        status = await_init(&p) ? serve(&p, &config) : 0;
        bridge_stop(p.bridge);
        io_thread_join(p.bridge_thread);
    }
    if (p.bridge) bridge_destroy(p.bridge);
    if (p.node) start_undo(p.node);
    if (p.bridge_io) io_destroy(p.bridge_io);
    io_destroy(p.io);
    io_world_destroy(p.world);
    io_destroy(io);
    io_world_destroy(world);
    config_free(&config);
    return status;
}

int main(int argc, char **argv)
{
    struct config_arguments arguments;
    enum workload workload = WORKLOAD_USUAL;
    int own = argc > 2 && strcmp(argv[1], "--workload") == 0 ? 2 : 0; /* words that are no configuration */
    if (own && !workload_find(argv[2], &workload)) {
        fprintf(stderr, "weft: unknown workload %s (see --help)\n", argv[2]);
        return 1;
    }
    config_arguments_parse(&arguments, argc - own, argv + own);
    int status = 0;
    if (arguments.action == CONFIG_SHOW_HELP)
        puts("usage: weft-maelstrom [--workload NAME] [configuration as for weft-server]\n"
             "Runs a weft node that speaks the Maelstrom protocol on stdin and stdout.\n"
             "The workloads lin-kv, txn-list-append and echo need no option. Select broadcast, g-set,\n"
             "g-counter, pn-counter or txn-rw-register with --workload.\n"
             "Several nodes form a cluster. See docs/internals/guarantees.md.");
    else if (arguments.action == CONFIG_SHOW_VERSION)
        puts("weft v=" WEFT_VERSION " redis=" COMMAND_REDIS_VERSION);
    else
        status = run(&arguments, workload);
    config_arguments_free(&arguments);
    return status;
}
