/* Start-up: see start.h. */
#include "server/start.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "acl/file.h"
#include "persist/archive/archive.h"
#include "persist/archive/ticket.h"
#include "command/command.h"
#include "command/home_presets.h"
#include "config/config_text.h"
#include "io/world.h"
#include "server/features.h"
#include "server/import.h"
#include "persist/shard/load.h"
#include "cluster/placement/rules/ranking.h"
#include "cluster/settings/settings.h"
#include "cluster/shard/peers.h"
#include "persist/shard/persist.h"
#include "persist/shard/redis_files.h"
#include "persist/wal/one_start.h"
#include "shard/shard.h"
#include "telemetry/telemetry.h"

#define CONFIG_FILE_MAX (64u << 20)

/* ---- configuration ---- */

struct config_reader {
    struct io *io;
    struct config *config;
    struct config_text *notes;
};

static char *load_file(void *context, const char *path, size_t *len, const char **reason)
{
    int error = 0;
    char *text = io_file_load(((struct config_reader *)context)->io, path, CONFIG_FILE_MAX, len, &error);
    if (!text) *reason = strerror(-error);
    return text;
}

static bool glob_files(void *context, const char *pattern, char ***names, size_t *count)
{
    return io_file_glob(((struct config_reader *)context)->io, pattern, names, count) == 0;
}

static bool knows_locale(void *context, const char *name)
{
    return io_locale_exists(name);
}

static const char *judge_rename(void *context, struct slice from, struct slice to)
{
    const struct config *config = ((struct config_reader *)context)->config;
    const struct command *container;
    if (!command_resolve_renamed(config, &from, 1, &container)) return "No such command in rename-command";
    if (to.len && command_resolve_renamed(config, &to, 1, &container))
        return "Target command name already exists";
    return NULL;
}

/* Notes it as ACL SAVE writes it: without blanks and passwords in the clear. */
static const char *judge_user(void *context, const struct slice *words, size_t count,
                              struct config_text *users)
{
    const struct config *config = ((struct config_reader *)context)->config;
    bool all_channels = config->acl_pubsub_default == CONFIG_PUBSUB_ALLCHANNELS;
    const char *why = NULL;
    size_t taken;
    if (acl_file_has_blanks(words[0])) return "Spaces not allowed in ACL usernames";
    struct acl_user *user = acl_user_create(words[0], all_channels);
    CHECK(user != NULL);
    for (size_t i = 1; !why && i < count; i += taken) {
        struct buffer joined;
        struct slice rule = acl_join_rule(words + i, count - i, &taken, &joined);
        enum acl_rule_result result = taken ? acl_user_set(user, rule, all_channels) : ACL_RULE_SYNTAX;
        if (result != ACL_RULE_OK) why = taken ? acl_rule_text(result) : "Unmatched parenthesis in selector";
        buffer_free(&joined);
    }
    struct buffer line;
    buffer_init(&line);
    if (!why) acl_file_store_user(user, &line);
    BUFFER_APPEND_LITERAL(&line, "\n");
    config_text_append(users, (struct slice){line.begin, why ? 0 : buffer_len(&line)});
    buffer_free(&line);
    acl_user_release(user);
    return why;
}

static void add_note(struct config_text *notes, enum config_log level, const char *sentence)
{
    if (!notes) return;
    config_text_append(notes, (struct slice){&(char){(char)level}, 1});
    config_text_append(notes, (struct slice){sentence, strlen(sentence) + 1});
}

static void note(void *context, const char *sentence)
{
    add_note(((struct config_reader *)context)->notes, CONFIG_LOG_NOTICE, sentence);
}

static void warn(void *context, const char *sentence)
{
    add_note(((struct config_reader *)context)->notes, CONFIG_LOG_WARNING, sentence);
}

bool start_load_config(struct config *config, struct io *io, const struct config_arguments *arguments,
                       struct config_text *notes, char fatal[CONFIG_FATAL_MAX])
{
    struct config_reader reader = {.io = io, .config = config, .notes = notes};
    struct config_loader loader = {&reader,      load_file,  glob_files, knows_locale,
                                   judge_rename, judge_user, note,       warn};
    struct slice stdin_text = {"", 0};
    char *text = NULL;
    config_init(config);
    if (arguments->from_stdin) {
        int error = 0;
        text = io_file_load(io, "/dev/stdin", CONFIG_FILE_MAX, &stdin_text.len, &error);
        if (!text) {
            snprintf(fatal, CONFIG_FATAL_MAX,
                     "Fatal error, can't read the configuration from standard input: %s", strerror(-error));
            return false;
        }
        stdin_text.ptr = text;
    }
    bool loaded = config_load(config, arguments, stdin_text, &loader, fatal);
    free(text);
    if (loaded && !home_presets_expand_config(config)) {
        snprintf(fatal, CONFIG_FATAL_MAX, "cluster-home-keys: " CONFIG_NO_MEMORY);
        return false;
    }
    return loaded;
}

/* ---- the node ---- */

static const struct slab_memory memory = {io_memory_reserve, io_memory_unreserve, io_memory_decommit,
                                          io_memory_is_back, io_memory_huge,      io_memory_prepare};

static struct node *fail(const struct node_host *host, const char *reason)
{
    if (host->log) host->log(host->context, CONFIG_LOG_WARNING, reason);
    return NULL;
}

/* A process that is started by mistake in the directory of a running server must not change its record. */
static bool apply_options(const struct node_host *host, struct config *config, struct io *io,
                          char record[LOG_OPTIONS_MAX], char reason[LOG_REASON_MAX])
{
    char folder[LOG_PATH_MAX / 2], pid_file[LOG_PATH_MAX];
    snprintf(folder, sizeof folder, "%s%s" LOG_FOLDER, config->dir.ptr, config->dir.len ? "/" : "");
    snprintf(pid_file, sizeof pid_file, "%s/pid", folder);
    const int64_t owner = host->process_of ? host->process_of(host->context, pid_file) : 0;
    const bool is_read_only = config->export_file.len || (owner && owner != io_process_id());
    return one_start_apply(&(struct one_start_host){host->context, host->log, io, folder, is_read_only},
                           config, record, reason);
}

struct node *start_node(const struct node_host *host, struct config *config, struct io *first,
                        size_t partition_limit)
{
    static const char lack[] = "Not enough memory or file descriptors to start this many "
                               "shards. Raise the limits, or lower `shards`";
    uint64_t seed;
    io_entropy(first, &seed, sizeof seed);
    char reason[LOG_REASON_MAX] = "", options[LOG_OPTIONS_MAX] = "";
    const char *refusal =
        host->log_start && !config->export_file.len ? peers_check_stored_role(first, config) : nullptr;
    if (refusal) return fail(host, refusal);
    if (host->log_start && !apply_options(host, config, first, options, reason)) return fail(host, reason);
    const bool is_member = host->cluster_start && config->cluster_node_id && !config->export_file.len;
    struct settings *settings = is_member ? settings_open(host, first, config, reason, sizeof reason) : NULL;
    if (is_member && !settings) return fail(host, reason);
    struct node *node = node_create(host, server_features, config, &memory, partition_limit, seed);
    if (!node) settings_close(settings);
    if (!node) return fail(host, lack);
    node->started_us = io_realtime_us(first);
    node->started_monotonic_us = io_monotonic_us(first);
    if (!telemetry_open(node, config, reason, sizeof reason) ||
        (host->log_start && !persist_open(node, config, first, peers_standing, reason))) {
        persist_close(node);
        telemetry_close(node);
        node_destroy(node);
        settings_close(settings);
        return fail(host, reason);
    }
    if (node->log) memcpy(node->log->options, options, sizeof options);
    if (host->cluster_start && !peers_open(node, config, reason, sizeof reason)) {
        settings_close(settings);
        return fail(host, reason);
    }
    if (is_member) node->cluster->settings = settings;
    for (uint16_t i = 0; i < config->shards; i++) {
        int error = 0;
        struct io *io = i == 0 ? first : host->io_create(host->context, &error);
        if (!io && host->log) host->log(host->context, CONFIG_LOG_WARNING, strerror(-error));
        node->shards[i] = io && node_add_rings(node, i) ? shard_create(node, i, io, config) : NULL;
        if (!node->shards[i]) return fail(host, lack);
    }
    return node;
}

/* The folder has been archived, and its log goes on without that. */
static void end_tickets(struct node *node)
{
    struct tickets tickets;
    struct log *log = node->log;
    if (!log || node->archive || !node->found->has_tickets || log_claim_folder(log) != 0) return;
    if (tickets_end(log->io, log->folder, node->found->place.number, &tickets) != 0)
        fail(&node->host, "Cannot record in " LOG_FOLDER "/" LOG_TICKETS
                          " that this node no longer writes to its archive");
}

int start_serving(struct node *node, char *error, size_t error_len)
{
    if (shard_read_users(node->shards[0], error, error_len) != 0) return -1;
    if (!settings_start_users(node->shards[0])) {
        snprintf(error, error_len, "no memory for the shared users");
        return -1;
    }
    if (shard_listen(node->shards[0], error, error_len) != 0) return -1;
    if (!telemetry_start(node, error, error_len)) return -1;
    end_tickets(node);
    int refused = node->archive ? log_claim_folder(node->log) : 0; /* before another process is fenced */
    if (refused) {
        snprintf(error, error_len, "Cannot use the data directory %.500s: %s", node->log->folder,
                 strerror(-refused));
        return -1;
    }
    if (node->cluster && !node->host.cluster_start(node->host.context, node->cluster)) return -1;
    if (node->archive) return node->host.archive_start(node->host.context, node->archive) ? 0 : -1;
    return node->log && !node->host.log_start(node->host.context, node->log) ? -1 : 0;
}

static bool load_own(struct node *node, char *error, size_t error_len)
{
    const struct log_found *found = node->found;
    struct load_file *files = calloc(found->count, sizeof *files);
    if (!files) return false;
    for (size_t i = 0; i < found->count; i++)
        files[i] = (struct load_file){.path = found->files[i].path, .end = found->files[i].bytes};
    bool begun = load_begin(node, &load_log, files, found->count, error, error_len);
    free(files);
    return begun;
}

/* A restored backup must not be passed over in silence. */
static void warn_of_foreign_files(struct node *node, const struct config *config)
{
    const char *const paths[] = {config->dbfilename.ptr, config->appenddirname.ptr,
                                 config->appendfilename.ptr};
    for (size_t i = 0; i < ARRAY_LEN(paths) && node->host.log; i++) {
        char line[1024];
        if (!import_exists(shard_io(node->shards[0]), paths[i])) continue;
        snprintf(line, sizeof line,
                 "%.300s is not loaded, because weft's own data in " LOG_FOLDER
                 " takes precedence. To load it in place of that data, start once with `--import`",
                 paths[i]);
        node->host.log(node->host.context, CONFIG_LOG_WARNING, line);
    }
}

/* The first save, even of no keys, will take precedence over it at every later start. */
static void warn_of_unread_aof(struct node *node, const char *path)
{
    char line[1024];
    if (!node->host.log) return;
    snprintf(line, sizeof line,
             "%.300s is not loaded, because `appendonly` is off. To load it, restart once with "
             "`--import %.300s`, which replaces any data that weft has saved by then",
             path, path);
    node->host.log(node->host.context, CONFIG_LOG_WARNING, line);
}

/* The Kth share has the partitions that node K holds among the nodes 1 to N, whatever the factor is. */
static bool import_share(struct node *node, const struct config *config, char *error, size_t error_len)
{
    const char *text = config->import_share.ptr, *slash = strchr(text, '/');
    uint64_t share = 0, count = 0;
    struct io_dir_entry *entries;
    size_t entry_count;
    const bool is_directory =
        io_dir_list(shard_io(node->shards[0]), config->import_file.ptr, &entries, &entry_count) == 0;
    if (is_directory) io_dir_free(entries, entry_count);
    if (!slash || !number_parse_u64(text, (size_t)(slash - text), &share) ||
        !number_parse_u64(slash + 1, strlen(slash + 1), &count) || !share || share > count ||
        count >= ORIGIN_NODES) {
        snprintf(error, error_len,
                 "import-share must be K/N, such as 2/3, with K from 1 to N and N at most 63");
        return false;
    }
    if (!config->import_file.len || is_directory) {
        snprintf(error, error_len, "import-share needs `--import` with an RDB file");
        return false;
    }
    if (!node->cluster && count > 1) {
        snprintf(error, error_len, "import-share needs a cluster, whose other nodes take the other shares");
        return false;
    }
    const struct bitmap256 own = ranking_find_first((unsigned)share, ((UINT64_C(1) << count) - 1) << 1);
    node->loading.skipped = bitmap_without(bitmap_all(), own);
    return import_rdb_files(node, config->import_file.ptr, error, error_len);
}

/* Files keep their names while the command line has them, or warn_of_unread_aof() tells the user to put them
 * there. The snapshot goes first, since it must never be found without the newer append-only files. */
static void note_outdated_files(struct node *node, const struct config *config)
{
    const char *const paths[REDIS_FILES_MAX] = {config->dbfilename.ptr, config->appenddirname.ptr,
                                                config->appendfilename.ptr};
    const bool has_other_data = (node->found && node->found->count) || config->import_file.len;
    const char *outdated[REDIS_FILES_MAX];
    size_t count = 0;
    if (config->master_host[0]) return; /* they may be those of the master, which still runs */
    for (size_t i = 0; i < REDIS_FILES_MAX; i++) {
        const bool is_named = config->import_file.len && strstr(config->import_file.ptr, paths[i]);
        const bool is_unread_aof = i > 0 && !config->appendonly && !has_other_data;
        if (!is_named && !is_unread_aof && import_exists(shard_io(node->shards[0]), paths[i]))
            outdated[count++] = paths[i];
    }
    redis_files_note(node, config, outdated, count);
}

static bool load(struct node *node, const struct config *config, char *error, size_t error_len)
{
    node->loading.imports = node->archive ? archive_takes_import(node->archive) : config->import_file.len > 0;
    note_outdated_files(node, config);
    if (node->found && node->found->count) {
        warn_of_foreign_files(node, config);
        return import_recall_functions(node, error, error_len) && load_own(node, error, error_len);
    }
    struct load_file snapshot = {.path = config->dbfilename.ptr};
    struct io *io = shard_io(node->shards[0]);
    const char *const logs[] = {config->appenddirname.ptr, config->appendfilename.ptr};
    if (config->import_file.len && !node->loading.imports) return true;
    if (config->import_share.len) return import_share(node, config, error, error_len);
    if (config->import_file.len) return import_begin(node, config->import_file.ptr, error, error_len);
    for (size_t i = 0; i < ARRAY_LEN(logs); i++) {
        if (!import_exists(io, logs[i])) continue;
        if (config->appendonly) return import_begin(node, logs[i], error, error_len);
        warn_of_unread_aof(node, logs[i]);
    }
    /* As in Redis an empty file is none. */
    if (io_file_size(io, snapshot.path) <= 0) return true;
    return load_begin(node, &load_rdb, &snapshot, 1, error, error_len);
}

/* The archive has had its word. */
static bool go_on(struct node *node, const struct config *config, char *error, size_t error_len)
{
    char reason[LOG_REASON_MAX];
    enum archive_start start = archive_start(node->archive);
    if (start == ARCHIVE_START_REFUSED) return false;
    if (start == ARCHIVE_START_JOINS || start == ARCHIVE_START_REJOINS)
        atomic_store(&node->cluster->waits_for_data, true);
    if (node->cluster && (start == ARCHIVE_START_RESTORED || start == ARCHIVE_START_REJOINS))
        atomic_store(&node->cluster->identity.is_restored, true);
    if (node->cluster) atomic_store(&node->cluster->restorers, archive_restorers(node->archive));
    if ((start == ARCHIVE_START_RESTORED || start == ARCHIVE_START_REJOINS) &&
        !persist_find_restored(node, config, reason)) {
        snprintf(error, error_len, "%s", reason);
        return false;
    }
    if (!load(node, config, error, error_len)) return false;
    if (node->loading.plan && !config->appendonly) log_relax(node->log);
    if (!node->loading.plan && !load_begin(node, &load_log, NULL, 0, error, error_len)) return false;
    return node->host.log_start(node->host.context, node->log);
}

bool start_loading(struct node *node, const struct config *config, char *error, size_t error_len)
{
    node->loading.may_evict = !config->master_host[0] || !config->replica_ignore_maxmemory;
    persist_set_aside_orphans(node);
    /* The libraries that 0.1.0 kept beside its data have to be loaded first, which go_on() does. */
    if (node->archive) return load_hold(node, go_on, !import_has_functions(node), error, error_len);
    bool begun = load(node, config, error, error_len);
    if (begun && node->log && load_is_under_way(node) && !config->appendonly) log_relax(node->log);
    return begun;
}

void start_undo(struct node *node)
{
    struct io *first = shard_io(node->shards[0]);
    telemetry_stop(node);
    for (uint16_t i = 0; i < SHARDS_MAX; i++) {
        struct shard *shard = node->shards[i];
        if (!shard) continue;
        struct io *its = shard_io(shard);
        shard_destroy(shard);
        if (its != first) node->host.io_destroy(node->host.context, its);
    }
    if (node->cluster) settings_close(node->cluster->settings);
    peers_close(node);
    persist_close(node);
    telemetry_close(node);
    node_destroy(node);
}
