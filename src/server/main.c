/* weft-server: configuration, start-up, threads, shutdown. Everything it does to the outside goes through io.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "persist/archive/archive.h"
#include "base/environment.h"
#include "command/command.h"
#include "config/config_environment.h"
#include "config/config_supervised.h"
#include "config/config_text.h"
#include "io/loop.h"
#include "io/world.h"
#include "cluster/cluster.h"
#include "persist/wal/log.h"
#include "persist/wal/recover.h"
#include "server/address_limit.h"
#include "server/health.h"
#include "server/import.h"
#include "server/notify.h"
#include "server/pre_stop.h"
#include "server/server.h"
#include "server/start.h"
#include "server/verify.h"
#include "persist/shard/export.h"
#include "persist/shard/load.h"
#include "shard/node.h"
#include "cluster/shard/peers.h"
#include "cluster/placement/shard/stored_share.h"
#include "persist/shard/persist.h"
#include "shard/shard.h"
#include "telemetry/export/push.h"
#include "telemetry/telemetry.h"

#define PARTITION_LIMIT_MAX (32ULL << 30) /* what 32-bit handles of 8 bytes can name */

struct server {
    struct io_world *world;
    struct io_thread *threads[SHARDS_MAX], *log, *cluster, *archive, *telemetry, *helpers[NODE_HELPERS];
    struct server_process process;
    unsigned node_id; /* as configured, also for --export */
};

/* ---- how shards become threads ---- */

static struct io *host_io_create(void *context, int *error)
{
    return io_create(((struct server *)context)->world, error);
}

static struct io *host_shared_io_create(void *context, int *error)
{
    return io_create_shared(((struct server *)context)->world, error);
}

static void host_io_destroy(void *context, struct io *io)
{
    io_destroy(io);
}

static bool start_thread(struct io_thread **thread, const char *name, void (*run)(void *), void *argument)
{
    int error;
    *thread = io_thread_start(name, run, argument, &error);
    if (!*thread)
        server_log(CONFIG_LOG_WARNING, "Cannot start the thread %s: %s (see `ulimit -u`)", name,
                   strerror(-error));
    return *thread != NULL;
}

static bool host_start(void *context, struct shard *shard)
{
    struct server *server = context;
    char name[16];
    snprintf(name, sizeof name, "shard-%u", shard_index(shard));
    return start_thread(&server->threads[shard_index(shard)], name, shard_run, shard);
}

static void host_join(void *context, struct shard *shard)
{
    struct server *server = context;
    io_thread_join(server->threads[shard_index(shard)]);
    server->threads[shard_index(shard)] = NULL;
}

static bool host_log_start(void *context, struct log *log)
{
    struct server *server = context;
    return start_thread(&server->log, "log", log_run, log);
}

static void host_log_join(void *context, struct log *log)
{
    struct server *server = context;
    if (server->log) io_thread_join(server->log);
    for (int i = 0; i < NODE_HELPERS; i++)
        if (server->helpers[i]) io_thread_join(server->helpers[i]);
}

static bool host_cluster_start(void *context, struct cluster *cluster)
{
    struct server *server = context;
    return start_thread(&server->cluster, "cluster", cluster_run, cluster);
}

static void host_cluster_join(void *context, struct cluster *cluster)
{
    struct server *server = context;
    if (server->cluster) io_thread_join(server->cluster);
}

static bool host_archive_start(void *context, struct archive *archive)
{
    struct server *server = context;
    return start_thread(&server->archive, "archive", archive_run, archive);
}

static void host_archive_join(void *context, struct archive *archive)
{
    struct server *server = context;
    if (server->archive) io_thread_join(server->archive);
}

static bool host_telemetry_start(void *context, struct telemetry *telemetry)
{
    struct server *server = context;
    return start_thread(&server->telemetry, "telemetry", telemetry_run, telemetry);
}

static void host_telemetry_join(void *context, struct telemetry *telemetry)
{
    io_thread_join(((struct server *)context)->telemetry);
}

static int host_thread_start(void *context, enum node_helper helper, struct io *io, void (*run)(void *),
                             void *argument)
{
    static const char *const names[] = {
        [NODE_HELPER_SAVE_RDB] = "backup", [NODE_HELPER_SNAPSHOT] = "snapshot", [NODE_HELPER_LOAD] = "load"};
    struct io_thread **thread = &((struct server *)context)->helpers[helper];
    int error;
    if (*thread) io_thread_join(*thread);
    *thread = io_thread_start(names[helper], run, argument, &error);
    return *thread ? 0 : error;
}

/* A copy of a data directory has the pid file of the original. A server works in its `dir`, which tells. */
static int64_t host_process_of(void *context, const char *pid_file)
{
    char folder[LOG_PATH_MAX];
    int64_t id = io_process_of(pid_file);
    if (!id || id == io_process_id()) return id;
    snprintf(folder, sizeof folder, "%.*s", (int)(strrchr(pid_file, '/') - pid_file), pid_file);
    return io_process_has_other(id, LOG_FOLDER, folder) ? 0 : id;
}

static void host_log(void *context, enum config_log level, const char *sentence)
{
    server_log(level, "%s", sentence);
}

static bool host_prepare(void *context, const struct config *old, struct config *next, const char **name,
                         char reason[CONFIG_ERROR_MAX])
{
    return server_prepare(old, next, name, reason);
}

static void host_configured(void *context, const struct config *config)
{
    server_configured(config);
}

static void log_notes(const struct config_text *notes, enum config_log least)
{
    for (const char *at = notes->ptr; at < notes->ptr + notes->len; at += strlen(at) + 1)
        if (at[0] >= (char)least) server_log((enum config_log)at[0], "%s", at + 1);
}

/* What is to be said of the configuration waits until that has told how. */
static bool load_config(struct config *config, struct io *io, const struct config_arguments *arguments,
                        char *const *environment, struct config_text *notes)
{
    char fatal[CONFIG_FATAL_MAX];
    config_text_init(notes);
    bool is_loaded = start_load_config(config, io, arguments, notes, fatal);
    config_environment_hide(environment);
    server_log_identify(config, environment);
    log_notes(notes, CONFIG_LOG_NOTICE);
    if (is_loaded) return true;
    config_text_free(notes);
    fprintf(stderr, "%s\n", fatal);
    config_free(config);
    return false;
}

/* Tells what goes wrong in a container, and is hard to see from outside. False: it must not serve. */
static bool check_container(const struct config *config)
{
    if (config->save_count && !io_may_write(".")) {
        server_log(CONFIG_LOG_WARNING,
                   "Cannot save data: the container's user has no write permission for %s. Make that user "
                   "the directory's owner (chown 999:999, unless --user names another), or set WEFT_SAVE= to "
                   "disable saving",
                   config->dir.ptr);
        return false;
    }
    if (!config->requirepass.len && !config->aclfile.len && !config->users.len)
        server_log(CONFIG_LOG_WARNING, "There is no password, so %s",
                   config->protected_mode
                       ? "clients from outside the container are refused. Set "
                         "REDIS_PASSWORD, or WEFT_PROTECTED_MODE=no"
                       : "anyone who can reach the port has full access. Set REDIS_PASSWORD");
    if (!config->maxmemory_bytes || config->maxmemory_bytes >= (uint64_t)io_memory_total())
        server_log(CONFIG_LOG_WARNING,
                   "The container has %lld MB of memory, and the kernel kills the server if it uses more. "
                   "Set WEFT_MAXMEMORY to a lower value",
                   (long long)(io_memory_total() >> 20));
    return true;
}

/* Otherwise the first sign would be a failed save, perhaps an hour later. */
static void warn_of_unwritable_dir(struct io *io, const struct config *config)
{
    bool has_folder = io_file_size(io, LOG_FOLDER) != -ENOENT;
    if (!persist_is_on(config) || io_may_write(has_folder ? LOG_FOLDER : ".")) return;
    server_log(CONFIG_LOG_WARNING,
               "Cannot save data: %s%s is not writable. Give the server's user write permission for it, set "
               "another `dir`, or turn persistence off",
               config->dir.ptr, has_folder ? "/" LOG_FOLDER : "");
}

static void choose_shards(struct config *config)
{
    int64_t cpus = io_cpu_count();
    if (config->shards == 0) server_derive(config, "shards", cpus < SHARDS_MAX ? cpus : SHARDS_MAX);
}

/* ---- running ---- */

/* Enough address space that one partition may hold everything that fits into the machine. */
static size_t partition_limit(void)
{
    size_t limit = PARTITION_LIMIT_MAX, wanted = (size_t)io_memory_total() * 2;
#if defined(__SANITIZE_THREAD__) || defined(__SANITIZE_ADDRESS__)
    wanted = 1u << 30; /* sanitizers leave less address space */
#endif
    while (limit / 2 > wanted) limit /= 2;
    return limit;
}

static bool has_address_space(size_t limit, bool is_member)
{
    char advice[ADDRESS_LIMIT_ADVICE_MAX];
    const bool is_enough = address_limit_check(limit, is_member, advice);
    if (advice[0]) server_log(CONFIG_LOG_WARNING, "%s", advice);
    return is_enough;
}

static void describe_process(const struct server *server, struct node *node)
{
    node->process_id = io_process_id();
    node->memory_total = io_memory_total();
    node->io_name = io_world_backend_name(server->world);
    node->compiler[0] = __GNUC__;
    node->compiler[1] = __GNUC_MINOR__;
    node->compiler[2] = __GNUC_PATCHLEVEL__;
    io_os_name(node->os, sizeof node->os);
    io_executable_path(node->executable, sizeof node->executable);
}

static bool is_joining(const struct node *node)
{
    return node->cluster && !cluster_takes_clients(node->cluster);
}

/* Whoever runs an export may not read its log file. */
static void warn_of_exported_share(const struct config *config)
{
    const char *path = config->export_file.ptr;
    server_log(CONFIG_LOG_WARNING, "%.500s " EXPORT_SHARE_ADVICE, path);
    if (config->logfile.len || config->loglevel > CONFIG_LOG_WARNING)
        fprintf(stderr, "weft: %s " EXPORT_SHARE_ADVICE "\n", path);
}

static void end_loading(struct server *server, struct node *node, const struct config *config, struct io *io)
{
    bool is_foreign = node->loading.plan && !node->found->count;
    int error = is_foreign ? import_drop_functions(node) : 0;
    if (error)
        server_log(CONFIG_LOG_WARNING, "Cannot remove the function libraries of an earlier import: %s",
                   strerror(-error));
    server_ready(&server->process, config, io);
    if (is_joining(node))
        server_log(CONFIG_LOG_NOTICE, "Joining the cluster; clients get -LOADING until that is done");
}

static void log_ready(const struct config *config)
{
    if (config->port) server_log(CONFIG_LOG_NOTICE, "Ready to accept connections tcp");
    if (config->tls_port) server_log(CONFIG_LOG_NOTICE, "Ready to accept connections tls");
    if (config->unixsocket.len) server_log(CONFIG_LOG_NOTICE, "Ready to accept connections unix");
}

/* An empty backup of the wrong directory must not pass for a good one. */
static bool has_data_to_export(const struct node *node, const struct config *config, char *error,
                               size_t error_len)
{
    snprintf(error, error_len,
             "Nothing to export: %.800s has no snapshot to load. Name the server's directory with `--dir`, "
             "or pass its configuration file",
             config->dir.ptr);
    return node->loading.plan != NULL;
}

/* Has clients come in, and data; or with --export only data, which is written out. */
static bool begin(struct node *node, const struct config *config, struct export **export)
{
    char error[1024];
    bool exports = config->export_file.len;
    if (exports) *export = export_begin(node->shards[0], config->export_file.ptr, error, sizeof error);
    bool begun = (!exports || *export) && start_loading(node, config, error, sizeof error) &&
                 (exports ? has_data_to_export(node, config, error, sizeof error)
                          : start_serving(node, error, sizeof error) == 0);
    if (!begun) server_log(CONFIG_LOG_WARNING, "%s", error);
    return begun;
}

static void stop(struct node *node, struct export *export, enum io_signal signal)
{
    const struct config *config = shard_config(node->shards[0]);
    int flags = signal == IO_SIGNAL_INTERRUPT ? config->shutdown_on_sigint : config->shutdown_on_sigterm;
    server_log(CONFIG_LOG_WARNING, "Received a signal, scheduling shutdown...");
    if (atomic_load(&node->last_image)) /* a second signal does not wait */
        flags = CONFIG_SHUTDOWN_NOSAVE | CONFIG_SHUTDOWN_NOW;
    if (export)
        export_cancel(export);
    else
        persist_ask_stop(node->shards[0], flags);
}

static int serve(struct server *server, struct node *node, const struct config *config)
{
    struct export *export = NULL;
    struct shard *first = node->shards[0];
    struct io *io = shard_io(first);
    if (!config->export_file.len && !((config->port || config->tls_port) && config->bind_count) &&
        !config->unixsocket.len) {
        server_log(CONFIG_LOG_WARNING, "Configured to not listen anywhere, exiting.");
        return 1;
    }
    io_signals_catch(io); /* before there is a file that a signal would leave behind */
    if (!node->cluster && node->found && node->found->count)
        stored_share_find(io, config->dir.ptr, server->node_id, node->found);
    if (!begin(node, config, &export)) return 1;
    server_log(CONFIG_LOG_NOTICE, "%lld shards, %s", (long long)config->shards, node->io_name);
    server_log(CONFIG_LOG_NOTICE, "Server initialized");
    bool loaded = false, ready = false;
    struct notify notify = {0};
    if (!export) notify_open(&notify, io, config, node->host.environment);
    /* After the lines above: if loading fails, the reason is to be the last line of the log. */
    for (uint16_t i = 1; i < config->shards; i++)
        if (!host_start(server, node->shards[i])) exit(1); /* the others run: nothing can be taken apart */
    while (shard_turn(first, 100000)) {
        if (!loaded && !load_is_under_way(node)) {
            if (!export) end_loading(server, node, config, io);
            loaded = true;
        }
        if (export) export_step(export);
        if (!ready && loaded && !export && !is_joining(node)) {
            log_ready(config);
            ready = true;
        }
        enum io_signal signal = io_signals_stop_requested();
        if (signal != IO_SIGNAL_NONE && !atomic_load(&node->stop)) stop(node, export, signal);
        if (notify.socket) notify_step(&notify, node, loaded);
    }
    if (notify.socket) notify_step(&notify, node, loaded);
    notify_close(&notify);
    /* All of them first: an actor that stops may still wake another. */
    for (uint16_t i = 0; i < SHARDS_MAX; i++)
        if (server->threads[i]) io_thread_join(server->threads[i]);
    peers_stop(node);
    persist_stop(node);
    if (export && node->exit_status == 0 && node->found->is_share) warn_of_exported_share(config);
    export_end(export);
    return node->exit_status;
}

static int run(const struct config_arguments *arguments, char *const *environment)
{
    struct server server = {0};
    struct config config;
    int error = 0, status = 1;
    io_process_prepare();
    /* The configuration names the backend, and reading it takes an io: any will do. */
    struct io_world *world = io_world_create(IO_BACKEND_EPOLL, &error);
    struct io *io = world ? io_create(world, &error) : NULL;
    if (!io) {
        fprintf(stderr, "weft: cannot start: %s\n", strerror(-error));
        return 1;
    }
    server_log_start(io);
    struct config_text notes;
    if (!load_config(&config, io, arguments, environment, &notes)) return 1;
    choose_shards(&config);
    server_locate(&config);
    server.node_id = (unsigned)config.cluster_node_id;
    if (config.export_file.len) config.cluster_node_id = 0; /* the file has no home keys and no dots */
    bool is_job = config.export_file.len || config.verify_archive;
    if (is_job) config.maxmemory_policy = CONFIG_POLICY_NOEVICTION; /* it needs every key of the files */
    /* Who asked for a job waits for it, and a container ends with its first process. */
    if (is_job || config_in_container(environment)) config.daemonize = false;
    if (config_notify_socket(&config, environment)) config.daemonize = false; /* systemd hears no child */
    bool has_entered = server_enter(&server.process, &config, io, arguments);
    if (has_entered && config.logfile.len) log_notes(&notes, CONFIG_LOG_WARNING); /* so far only on stdout */
    config_text_free(&notes);
    if (!has_entered) return 1;
    if (!is_job && config_in_container(environment) && !check_container(&config)) return 1;
    if (!is_job) warn_of_unwritable_dir(io, &config);
    if (!config.otlp_endpoint.len && environment_get(environment, "OTEL_EXPORTER_OTLP_ENDPOINT"))
        server_log(CONFIG_LOG_NOTICE,
                   "OTEL_EXPORTER_OTLP_ENDPOINT is ignored: set otlp-endpoint to send OTLP");
    static const enum io_backend backends[] = {IO_BACKEND_AUTO, IO_BACKEND_URING, IO_BACKEND_EPOLL};
    server.world = io_world_create(backends[config.io], &error);
    struct io *first = server.world ? io_create(server.world, &error) : NULL;
    if (!first) {
        server_log(CONFIG_LOG_WARNING, "Cannot start the I/O backend selected by the `io` directive: %s",
                   strerror(-error));
        return 1;
    }
    server_log_start(first);
    if (!server_log_start_thread()) return 1;
    struct node_host host = {.context = &server,
                             .measures_load = true,
                             .io_create = host_io_create,
                             .shared_io_create = host_shared_io_create,
                             .io_destroy = host_io_destroy,
                             .actor_start = host_start,
                             .actor_join = host_join,
                             .log_start = host_log_start,
                             .log_join = host_log_join,
                             .cluster_start = host_cluster_start,
                             .cluster_join = host_cluster_join,
                             .archive_start = host_archive_start,
                             .archive_join = host_archive_join,
                             .telemetry_start = host_telemetry_start,
                             .telemetry_join = host_telemetry_join,
                             .environment = environment,
                             .thread_start = host_thread_start,
                             .process_of = host_process_of,
                             .log = host_log,
                             .prepare = host_prepare,
                             .configured = host_configured};
    error = io_memory_helper_start();
    if (error)
        server_log(CONFIG_LOG_WARNING,
                   "Cannot start the thread that returns free memory to the kernel: %s. The shards will do "
                   "that instead",
                   strerror(-error));
    size_t limit = partition_limit();
    if (config.verify_archive) host.log_start = NULL, host.cluster_start = NULL;
    if (is_job) host.telemetry_start = NULL;
    struct node *node = has_address_space(limit, config.cluster_node_id != 0)
                            ? start_node(&host, &config, first, limit)
                            : NULL;
    if (node) {
        describe_process(&server, node);
        if (node->telemetry) server_log_forward(push_spans(node->telemetry->push, PUSH_LINES));
        status = config.verify_archive ? verify_archive(node, &config) : serve(&server, node, &config);
        telemetry_stop(node);
        server_log_forward(NULL);
        start_undo(node);
    }
    io_memory_helper_stop();
    server_leave(&server.process, first);
    if (status == 0) server_log(CONFIG_LOG_WARNING, "weft is now ready to exit, bye bye...");
    if (!server_log_drain()) return status;
    io_destroy(first);
    io_world_destroy(server.world);
    io_destroy(io);
    io_world_destroy(world);
    config_free(&config);
    return status;
}

/* As in the `command:` that was written for the image of Redis or Valkey. */
static bool names_a_server(const char *word)
{
    return !strcmp(word, "redis-server") || !strcmp(word, "valkey-server") || !strcmp(word, "weft-server");
}

int main(int argc, char **argv, char **environment)
{
    struct config_arguments arguments;
    if (argc > 1 && config_in_container(environment) && names_a_server(argv[1])) argc--, argv++;
    if (argc > 1 && strcmp(argv[1], "--health") == 0) return health_ask(argv + 2, environment);
    if (argc > 1 && strcmp(argv[1], "--pre-stop") == 0) return pre_stop_run(argv + 2, environment);
    config_arguments_parse(&arguments, argc, argv);
    arguments.environment = environment;
    config_arguments_hide(argc, argv);
    int status = 0;
    if (arguments.action == CONFIG_SHOW_HELP) {
        char *text = config_help_text();
        fputs(text, stdout);
        free(text);
    } else if (arguments.action == CONFIG_SHOW_VERSION) {
        printf("weft v=" WEFT_VERSION " redis=" COMMAND_REDIS_VERSION " commit=%s\n", weft_commit);
    } else {
        status = run(&arguments, environment);
    }
    config_arguments_free(&arguments);
    return status;
}
