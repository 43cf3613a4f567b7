/* Around the node: log, daemon, pid file. The log's state is the one static of the program: a log line may be
 * due anywhere, and it is set before any other thread starts. Lines that could not be written are counted;
 * the next one that can says how many are missing. */
#include "server/server.h"

#include <errno.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/span.h"
#include "command/command.h"
#include "config/config_text.h"
#include "http/server.h"
#include "config/config_included.h"
#include "io/world.h"
#include "shard/clients/console.h"
#include "server/line.h"
#include "base/shares.h"
#include "io/heap.h"
#include "io/writer.h"

#define PATH_LEN_MAX 4096
#define SENTENCE_MAX 2000
#define DRAIN_US     2000000

static struct {
    struct io *io;
    struct io_writer *writer;    /* NULL: each caller writes its own lines */
    char path[2 * PATH_LEN_MAX]; /* absolute; "": stdout */
    _Atomic int level;           /* enum config_log; CONFIG SET changes it */
    _Atomic int format;          /* enum config_log_format; the same */
    _Atomic(struct spans *) spans;
    struct identity identity;
    _Atomic int64_t lost; /* lines since the last one that was written */
    _Atomic int reason;   /* -errno of the last one lost */
    int64_t process_id;
} the_log = {.level = CONFIG_LOG_NOTICE};

void server_log_start(struct io *io)
{
    the_log.io = io;
    the_log.process_id = io_process_id();
}

void server_log_identify(const struct config *config, char *const *environment)
{
    identity_read(&the_log.identity, environment);
    the_log.format = config->log_format;
}

void server_log_forward(struct spans *spans)
{
    the_log.spans = spans;
}

static size_t write_line(enum config_log level, const char *sentence, char out[LINE_BYTES_MAX])
{
    const struct line line = {the_log.format,
                              level,
                              io_realtime_us(the_log.io) / 1000,
                              the_log.process_id,
                              &the_log.identity,
                              {sentence, strlen(sentence)}};
    return line_write(&line, out);
}

static void forward(enum config_log level, const char *sentence)
{
    struct spans *spans = the_log.spans;
    struct slice text = {sentence, strlen(sentence)};
    if (!spans) return;
    struct span *line =
        span_begin(spans, SPAN_LINE, text, io_monotonic_us(the_log.io), (uint16_t)(4 * text.len));
    if (!line) return;
    line->level = (uint8_t)level;
    line->name = span_keep(line, text, true);
    span_end(line, 0);
}

static int append(const char *line, size_t len)
{
    return io_file_append(the_log.io, the_log.path[0] ? the_log.path : NULL, line, len);
}

/* Tells of lines that are missing here. The line break first: a full disk may have taken half a line. */
static bool tell_lost(int64_t lost)
{
    char sentence[160], line[1 + LINE_BYTES_MAX] = "\n";
    snprintf(sentence, sizeof sentence, "%lld %s could not be written to this log: %s", (long long)lost,
             lost == 1 ? "log line" : "log lines", strerror(-atomic_load(&the_log.reason)));
    return append(line, 1 + write_line(CONFIG_LOG_WARNING, sentence, line + 1)) == 0;
}

static void lose_line(int error)
{
    the_log.reason = error;
    the_log.lost++;
}

static void emit(const char *line, size_t len)
{
    const int64_t lost = atomic_exchange(&the_log.lost, 0);
    const bool has_told = !lost || tell_lost(lost);
    const int error = has_told ? append(line, len) : the_log.reason;
    if (!has_told) the_log.lost += lost;
    if (error) lose_line(error);
}

bool server_log_start_thread(void)
{
    int error = 0;
    the_log.writer = io_writer_start("server-log", emit, &error);
    if (error) server_log(CONFIG_LOG_WARNING, "Cannot start the server log's thread: %s", strerror(-error));
    return !error;
}

bool server_log_drain(void)
{
    return io_writer_drain(the_log.writer, DRAIN_US);
}

void server_log(enum config_log level, const char *format, ...)
{
    if ((int)level < the_log.level || level >= CONFIG_LOG_NOTHING) return;
    char sentence[SENTENCE_MAX], line[LINE_BYTES_MAX];
    va_list args;
    va_start(args, format);
    vsnprintf(sentence, sizeof sentence, format, args);
    va_end(args);
    forward(level, sentence);
    size_t len = write_line(level, sentence, line);
    if (!the_log.writer)
        emit(line, len);
    else if (!io_writer_put(the_log.writer, line, len))
        lose_line(-ENOBUFS);
}

static void log_start_lines(const struct config *config, const struct config_arguments *arguments)
{
    bool has_variables = memchr(config->from_environment, true, sizeof config->from_environment);
    server_log(CONFIG_LOG_NOTICE, "oO0OoO0OoO0Oo weft is starting oO0OoO0OoO0Oo");
    server_log(CONFIG_LOG_NOTICE,
               "weft version=%s, redis_version=%s, bits=64, commit=%s, pid=%lld, just started", WEFT_VERSION,
               COMMAND_REDIS_VERSION, weft_commit, (long long)the_log.process_id);
    if (arguments->file || arguments->options.len || has_variables)
        server_log(CONFIG_LOG_NOTICE, "Configuration loaded");
    else
        server_log(CONFIG_LOG_WARNING, "Warning: no config file specified, using the default config.");
    /* Redis's own test suite learns the process's id from this line. */
    server_log(CONFIG_LOG_NOTICE, "PID: %lld", (long long)the_log.process_id);
}

/* ---- directory and open files, at start and by CONFIG SET ---- */

#define PID_FILE_OF_DAEMON "/var/run/weft.pid"

/* The path as it is from anywhere: the process may go to another directory. */
static void make_absolute(const char *path, char absolute[2 * PATH_LEN_MAX])
{
    size_t len = 0;
    if (path[0] && path[0] != '/' && io_current_directory(absolute, PATH_LEN_MAX) == 0) {
        len = strlen(absolute);
        absolute[len++] = '/';
    }
    snprintf(absolute + len, 2 * PATH_LEN_MAX - len, "%s", path);
}

void server_locate(struct config *config)
{
    char absolute[2 * PATH_LEN_MAX];
    if (config->file.len > PATH_LEN_MAX) return;
    make_absolute(config->file.ptr, absolute);
    config_text_set(&config->file, (struct slice){absolute, strlen(absolute)});
}

/* Goes to `dir`; `absolute` is what CONFIG GET shows then. */
static int enter_directory(const struct config *config, char absolute[PATH_LEN_MAX])
{
    int error = config->dir.len ? io_change_directory(config->dir.ptr) : 0;
    /* Somebody may have removed the folder that the process is in: it is nowhere then, as Redis is. */
    if (error == 0 && io_current_directory(absolute, PATH_LEN_MAX) != 0) absolute[0] = 0;
    return error;
}

/* Descriptors beside the clients': listeners, log, files; each shard's rings and wake-ups; the
 * connections of the HTTP port. */
static int64_t files_spare(const struct config *config)
{
    /* On a member, each partition may have two files for an absent peer. */
    return 32 + 4 * config->shards + (config->cluster_node_id ? 2 * PARTITION_COUNT : 0) +
           (config->http_port ? HTTP_SERVER_CONNS_MAX + CONSOLE_SESSIONS_MAX : 0);
}

static int64_t files_for_sentinel(const struct config *config)
{
    return config->sentinel_port ? config->sentinel_maxclients : 0;
}

static int64_t files_needed(const struct config *config)
{
    return files_spare(config) + config->maxclients + files_for_sentinel(config);
}

void server_derive(struct config *config, const char *name, int64_t value)
{
    char text[32];
    int len = snprintf(text, sizeof text, "%lld", (long long)value);
    config_derive(config, name, (struct slice){text, (size_t)len});
}

bool server_prepare(const struct config *old, struct config *next, const char **name,
                    char reason[CONFIG_ERROR_MAX])
{
    if (next->shards == 0) next->shards = io_cpu_count();
    const bool is_for_sentinel = files_for_sentinel(next) > files_for_sentinel(old);
    /* Also when more shards leave too few files for the clients. */
    *name = is_for_sentinel ? "sentinel-maxclients" : "maxclients";
    if (files_needed(next) > files_needed(old)) {
        const int64_t lacking = files_needed(next) - io_files_max(files_needed(next));
        if (lacking > 0) {
            const int64_t got = (is_for_sentinel ? next->sentinel_maxclients : next->maxclients) - lacking;
            snprintf(reason, CONFIG_ERROR_MAX,
                     "The operating system is not able to handle the specified number of clients, try with "
                     "%lld",
                     (long long)got);
            return false;
        }
    }
    struct config_text locale, before;
    *name = "locale-collate";
    config_get_one(next, SLICE("locale-collate"), &locale);
    config_get_one(old, SLICE("locale-collate"), &before);
    bool is_known = strcmp(locale.ptr, before.ptr) == 0 || io_locale_exists(locale.ptr);
    config_text_set(&locale, SLICE(""));
    config_text_set(&before, SLICE(""));
    if (!is_known) {
        snprintf(reason, CONFIG_ERROR_MAX, "Invalid locale name");
        return false;
    }
    *name = "dir";
    if (strcmp(next->dir.ptr, old->dir.ptr) == 0) return true;
    char absolute[PATH_LEN_MAX];
    int error = enter_directory(next, absolute);
    if (error == 0 && !config_text_try_set(&next->dir, (struct slice){absolute, strlen(absolute)})) {
        enter_directory(old, absolute);
        error = -ENOMEM;
    }
    if (error) snprintf(reason, CONFIG_ERROR_MAX, "%s", strerror(-error));
    return error == 0;
}

void server_configured(const struct config *config)
{
    the_log.level = config->loglevel;
    the_log.format = config->log_format;
}

/* Opens the log for good; says why where it was before. */
static bool enter_log(struct io *io, const struct config *config)
{
    if (!config->logfile.len) return true;
    int error = io_file_append(io, config->logfile.ptr, "", 0);
    if (error != 0) {
        server_log(CONFIG_LOG_WARNING, "Can't open the log file '%s': %s", config->logfile.ptr,
                   strerror(-error));
        return false;
    }
    make_absolute(config->logfile.ptr, the_log.path);
    return true;
}

static bool enter_daemon(struct server_process *process)
{
    char failed[3 * PATH_LEN_MAX];
    snprintf(failed, sizeof failed, "weft did not start%s%s", the_log.path[0] ? "; the reason is in " : "",
             the_log.path);
    int error = io_daemonize(failed, &process->starter);
    if (error != 0) server_log(CONFIG_LOG_WARNING, "Can't daemonize: %s", strerror(-error));
    process->is_daemon = error == 0;
    return process->is_daemon;
}

static void lower_limit(struct config *config, const char *name, int64_t value, int64_t files)
{
    server_derive(config, name, value);
    server_log(CONFIG_LOG_WARNING, "Open files are limited to %lld: %s is now %lld", (long long)files, name,
               (long long)value);
}

/* As many clients as the limit on open files leaves room for. If that is too little, the sentinel-port gets a
 * quarter rather than what is left: clients need it to find the master, and CONFIG SET needs spare files. */
static bool enter_file_limit(struct config *config)
{
    const int64_t got = io_files_max(files_needed(config));
    const int64_t room = got - files_spare(config);
    int64_t for_sentinel = files_for_sentinel(config);
    if (room <= (for_sentinel != 0)) {
        server_log(CONFIG_LOG_WARNING,
                   "Your current 'ulimit -n' of %lld is not enough for the server to start. Please increase "
                   "your open file limit to at least %lld. Exiting.",
                   (long long)got, (long long)files_needed(config));
        return false;
    }
    if (got >= files_needed(config)) return true;
    if (for_sentinel > (room + 3) / 4) {
        for_sentinel = (room + 3) / 4;
        lower_limit(config, "sentinel-maxclients", for_sentinel, got);
    }
    if (config->maxclients > room - for_sentinel) lower_limit(config, "maxclients", room - for_sentinel, got);
    return true;
}

bool server_enter(struct server_process *process, struct config *config, struct io *io,
                  const struct config_arguments *arguments)
{
    io_heap_keep(share_bytes(SHARE_HEAP_KEPT, config->maxmemory_bytes));
    *process = (struct server_process){0};
    the_log.level = config->loglevel;
    char absolute[PATH_LEN_MAX];
    if (io_current_directory(absolute, sizeof absolute) == 0) config_included_resolve(config, absolute);
    int error = enter_directory(config, absolute);
    if (error != 0) {
        server_log(CONFIG_LOG_WARNING, "Can't chdir to '%s': %s", config->dir.ptr, strerror(-error));
        return false;
    }
    config_derive(config, "dir", (struct slice){absolute, strlen(absolute)});
    if (!enter_log(io, config) || (config->daemonize && !enter_daemon(process))) return false;
    the_log.process_id = io_process_id();
    log_start_lines(config, arguments);
    if (config->trace_sample > 0 && !config->otlp_endpoint.len)
        server_log(CONFIG_LOG_WARNING, "trace-sample has no effect without otlp-endpoint");
    return enter_file_limit(config);
}

static void write_pid_file(struct io *io, const char *path)
{
    char text[32];
    int64_t other = io_process_of(path);
    if (other && other != the_log.process_id) {
        server_log(CONFIG_LOG_WARNING,
                   "The PID file %s belongs to the running process %lld, and was not overwritten", path,
                   (long long)other);
        return;
    }
    int len = snprintf(text, sizeof text, "%lld\n", (long long)the_log.process_id);
    int error = io_file_store_atomic(io, path, text, (size_t)len);
    if (error != 0)
        server_log(CONFIG_LOG_WARNING, "Failed to write PID file: %s: %s", path, strerror(-error));
}

void server_ready(struct server_process *process, const struct config *config, struct io *io)
{
    const char *path = config->pidfile.len ? config->pidfile.ptr
                       : config->daemonize ? PID_FILE_OF_DAEMON
                                           : "";
    if (path[0]) {
        char absolute[2 * PATH_LEN_MAX];
        make_absolute(path, absolute);
        process->pid_file = strdup(absolute);
        write_pid_file(io, absolute);
    }
    if (process->is_daemon) io_daemon_ready(process->starter);
}

void server_leave(struct server_process *process, struct io *io)
{
    size_t len;
    int error;
    char *text = process->pid_file ? io_file_load(io, process->pid_file, 64, &len, &error) : NULL;
    if (text && strtoll(text, NULL, 10) == the_log.process_id) {
        server_log(CONFIG_LOG_NOTICE, "Removing the pid file.");
        io_file_remove(io, process->pid_file);
    }
    free(text);
    free(process->pid_file);
    process->pid_file = NULL;
}
