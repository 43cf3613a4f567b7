/* config: what the operator asked for.
 *
 * One table (directives.json) names every directive of Redis 7.0 to 8.8, Valkey 9.1, KeyDB and weft's own:
 * kind, bounds, default, who may change it, whether weft honours it. From it come the parser, CONFIG GET, SET
 * and REWRITE, --help, the documentation. A directive is in one of three states:
 *
 *     effect   weft does what it says; its value is a typed field of struct config
 *     idle     accepted, checked and returned by CONFIG GET, but without effect here; a note says why
 *     pending  promises something (durability, encryption, replication) that weft cannot keep yet: its
 *              default is accepted, anything else is refused
 *
 * Everything here is pure: no I/O, no clock; files come in through struct config_loader. A struct config
 * belongs to one actor; actors hand each other copies. Copies share their strings, so making one needs no
 * memory. Loading the configuration stops the process when malloc fails; CONFIG GET, SET and REWRITE report
 * it.
 * Tests: test/unit/config/config_*_test.c, test/fuzz/config_fuzz.c,
 * test/blackbox/config/config_test.py.
 */
#ifndef WEFT_CONFIG_CONFIG_H
#define WEFT_CONFIG_CONFIG_H

#include <stddef.h>
#include <stdint.h>
#include <stdbool.h>

#include "base/shares.h"
#include "base/slice.h"

/* What an append to a text does when malloc fails. */
enum config_text_mode {
    CONFIG_TEXT_STRICT,   /* stops the process: for start-up */
    CONFIG_TEXT_FALLIBLE, /* leaves the text as it was, and FAILED */
    CONFIG_TEXT_FAILED,
};

/* A reference-counted string, copied on write: NUL behind the last byte, `ptr` never NULL. May hold NUL bytes
 * (passwords). Made and changed only by the functions of config_text.h. */
struct config_text {
    char *ptr;
    size_t len;
    enum config_text_mode mode;
};

/* The order of these is the order of "values" in directives.json (the generated table asserts it). */
enum config_policy {
    CONFIG_POLICY_VOLATILE_LRU,
    CONFIG_POLICY_VOLATILE_LFU,
    CONFIG_POLICY_VOLATILE_RANDOM,
    CONFIG_POLICY_VOLATILE_TTL,
    CONFIG_POLICY_VOLATILE_LRM,
    CONFIG_POLICY_ALLKEYS_LRU,
    CONFIG_POLICY_ALLKEYS_LFU,
    CONFIG_POLICY_ALLKEYS_RANDOM,
    CONFIG_POLICY_ALLKEYS_LRM,
    CONFIG_POLICY_NOEVICTION,
};
static inline bool config_policy_evicts_any_key(int policy)
{
    return policy >= CONFIG_POLICY_ALLKEYS_LRU && policy <= CONFIG_POLICY_ALLKEYS_LRM;
}
enum config_join { CONFIG_JOIN_MERGE, CONFIG_JOIN_DISCARD };
enum config_endpoint { CONFIG_ENDPOINT_IP, CONFIG_ENDPOINT_HOSTNAME, CONFIG_ENDPOINT_UNKNOWN_ENDPOINT };
enum config_counted { CONFIG_COUNTED_ALL, CONFIG_COUNTED_OTHER_SITES };
enum config_compression { CONFIG_COMPRESSION_NO, CONFIG_COMPRESSION_YES, CONFIG_COMPRESSION_AUTO };
enum config_eviction { CONFIG_EVICTION_AUTO, CONFIG_EVICTION_SHARED, CONFIG_EVICTION_INDEPENDENT };
enum config_topology {
    CONFIG_TOPOLOGY_CUSTOM,
    CONFIG_TOPOLOGY_SINGLE,
    CONFIG_TOPOLOGY_CONSISTENT,
    CONFIG_TOPOLOGY_ACTIVE_ACTIVE,
    CONFIG_TOPOLOGY_PARTITIONED
};
enum config_consistency { CONFIG_CONSISTENCY_EVENTUAL, CONFIG_CONSISTENCY_CAUSAL };
enum config_fsync { CONFIG_FSYNC_EVERYSEC, CONFIG_FSYNC_ALWAYS, CONFIG_FSYNC_NO };
enum config_log {
    CONFIG_LOG_DEBUG,
    CONFIG_LOG_VERBOSE,
    CONFIG_LOG_NOTICE,
    CONFIG_LOG_WARNING,
    CONFIG_LOG_NOTHING
};
enum config_log_format { CONFIG_LOG_FORMAT_LEGACY, CONFIG_LOG_FORMAT_LOGFMT, CONFIG_LOG_FORMAT_JSON };
enum config_allow {
    CONFIG_ALLOW_NO,
    CONFIG_ALLOW_YES,
    CONFIG_ALLOW_LOCAL
}; /* local: from this machine only */
enum config_tls_user { CONFIG_TLS_USER_CN, CONFIG_TLS_USER_URI, CONFIG_TLS_USER_OFF };
enum config_tls_auth { CONFIG_TLS_AUTH_NO, CONFIG_TLS_AUTH_YES, CONFIG_TLS_AUTH_OPTIONAL };
enum config_io { CONFIG_IO_AUTO, CONFIG_IO_URING, CONFIG_IO_EPOLL };
enum config_shutdown { /* flags */
                       CONFIG_SHUTDOWN_DEFAULT = 0,
                       CONFIG_SHUTDOWN_SAVE = 1,
                       CONFIG_SHUTDOWN_NOSAVE = 2,
                       CONFIG_SHUTDOWN_NOW = 4,
                       CONFIG_SHUTDOWN_FORCE = 8
};
enum config_supervised {
    CONFIG_SUPERVISED_UPSTART,
    CONFIG_SUPERVISED_SYSTEMD,
    CONFIG_SUPERVISED_AUTO,
    CONFIG_SUPERVISED_NO
};
enum config_pubsub { CONFIG_PUBSUB_ALLCHANNELS, CONFIG_PUBSUB_RESETCHANNELS };
enum config_order { CONFIG_ORDER_STRICT, CONFIG_ORDER_RELAXED };

enum config_client_class {
    CONFIG_CLIENT_NORMAL,
    CONFIG_CLIENT_REPLICA,
    CONFIG_CLIENT_PUBSUB,
    CONFIG_CLIENT_CLASSES
};

/* A client above `hard`, or above `soft` for `soft_s` seconds, is closed; 0 is no limit. */
struct config_output_limit {
    uint64_t hard_bytes, soft_bytes;
    int64_t soft_s;
};

struct config_save_point {
    int64_t seconds, changes;
};

struct config_rename {
    struct config_text from, to; /* `to` empty: the command is gone */
};

/* Keyspace event classes, as in notify-keyspace-events. */
enum {
    CONFIG_EVENT_KEYSPACE = 1 << 0,      /* K */
    CONFIG_EVENT_KEYEVENT = 1 << 1,      /* E */
    CONFIG_EVENT_GENERIC = 1 << 2,       /* g */
    CONFIG_EVENT_STRING = 1 << 3,        /* $ */
    CONFIG_EVENT_LIST = 1 << 4,          /* l */
    CONFIG_EVENT_SET = 1 << 5,           /* s */
    CONFIG_EVENT_HASH = 1 << 6,          /* h */
    CONFIG_EVENT_ZSET = 1 << 7,          /* z */
    CONFIG_EVENT_EXPIRED = 1 << 8,       /* x */
    CONFIG_EVENT_EVICTED = 1 << 9,       /* e */
    CONFIG_EVENT_STREAM = 1 << 10,       /* t */
    CONFIG_EVENT_MODULE = 1 << 11,       /* d */
    CONFIG_EVENT_KEY_MISS = 1 << 12,     /* m */
    CONFIG_EVENT_NEW = 1 << 13,          /* n */
    CONFIG_EVENT_OVERWRITTEN = 1 << 14,  /* o */
    CONFIG_EVENT_TYPE_CHANGED = 1 << 15, /* c */
    CONFIG_EVENT_ALL = 0xffc,            /* A: from g to d */
};

#define CONFIG_HOST_MAX        256 /* bytes, with the NUL */
#define CONFIG_BIND_MAX        16
#define CONFIG_PERCENTILES_MAX 32
#define CONFIG_SAVE_POINTS_MAX 64
#define CONFIG_IDLE_NUMBERS    144 /* room for the values of idle directives; the generated table checks it */
#define CONFIG_IDLE_TEXTS      64
#define CONFIG_ROWS_MAX        384
#define CONFIG_DATABASES_MAX   256 /* stored formats have 8 bits for the number */

/* What the operator wrote for a directive whose value is another one by now: see config_derive(). */
struct config_asked {
    struct config_text value;
    int row; /* in the table */
};
#define CONFIG_ASKED_MAX 6

/* Who has written a value that the server starts with. A start may change the cluster's value only if an
 * operator has edited the configuration (cluster/settings/rule.h). */
enum config_author {
    CONFIG_BY_DEFAULT,
    CONFIG_BY_OPERATOR, /* an option, a variable or an included file */
    CONFIG_BY_FILE,     /* an operator too, or else the CONFIG REWRITE of release 0.2.0, which left no note */
    CONFIG_BY_REWRITE,  /* a copy of the cluster's value, which may have changed since */
};

/* `is_upgraded`: the node's last start was of release 0.2.0. */
static inline bool config_may_be_rewritten(enum config_author author, bool is_upgraded)
{
    return author == CONFIG_BY_REWRITE || (author == CONFIG_BY_FILE && is_upgraded);
}

constexpr size_t NEW_WORD_MAX = 96; /* last_release.h */

struct config {
    /* weft */
    int64_t shards; /* 0: one per CPU */
    enum config_io io;
    /* what changes speed only: docs/operate/tuning.md */
    int64_t batch_commands, turn_target_us, receive_buffer_bytes, reply_buffer_bytes;
    int64_t background_slice_us, spin_us, packed_max_entries, eviction_tenacity;
    int64_t maxmemory_samples, lfu_log_factor, lfu_decay_time;
    /* network */
    struct config_text bind[CONFIG_BIND_MAX]; /* each with its leading '-' if it may be missing */
    int bind_count;
    int64_t port; /* 0: none */
    int64_t tcp_backlog;
    struct config_text unixsocket;
    int64_t unixsocketperm; /* 0: the umask's */
    int64_t timeout_s;
    int64_t tcp_keepalive_s;
    bool gather_clients;
    bool protected_mode;
    /* clients */
    int64_t maxclients;
    int64_t tracking_table_max_keys;
    int64_t client_query_buffer_limit_bytes;
    int64_t proto_max_bulk_len;
    struct config_output_limit output_limit[CONFIG_CLIENT_CLASSES];
    /* process */
    bool daemonize;
    enum config_supervised supervised;
    int shutdown_on_sigint, shutdown_on_sigterm; /* enum config_shutdown */
    struct config_text pidfile, logfile, dir;
    bool aof_load_truncated;
    struct config_text appendfilename, appenddirname;
    int64_t cluster_node_id, cluster_port, cluster_announce_port, cluster_announce_bus_port,
        cluster_backlog_size, cluster_max_skew_ms, cluster_start_wait_ms, cluster_founding_wait_ms,
        cluster_grace_ms, cluster_hot_replicas_percent, cluster_busy_limit_ms;
    int64_t cluster_replication_factor; /* 0: all */
    bool cluster_enabled, cluster_prefer_own_zone, cluster_witness, cluster_forward_when_unfit,
        cluster_replica_reads;
    int64_t cluster_announce_tls_port;
    struct config_text cluster_announce_hostname;
    enum config_endpoint cluster_preferred_endpoint_type;
    enum config_join cluster_join;
    enum config_compression cluster_compression;
    enum config_counted cluster_count_replicas;
    enum config_eviction cluster_eviction;
    enum config_topology topology;
    enum config_consistency consistency;
    bool tls_cluster, tls_sentinel, sentinel_auth, cluster_shared_settings;
    int64_t sentinel_port, sentinel_replica_port, sentinel_maxclients;
    struct config_text cluster_secret_previous, import_share;
    struct config_text cluster_name;
    struct config_text cluster_seeds, cluster_secret, cluster_announce_ip, cluster_zone, cluster_site,
        availability_zone;
    struct config_text cluster_home_keys, sentinel_master_name;
    struct config_text dbfilename, import_file, export_file; /* what is loaded at the start, and written */
    enum config_log loglevel;
    enum config_log_format log_format;
    /* persistence */
    bool repair; /* at this start */
    bool save_rdb;
    struct config_text archive_url, archive_interval, archive_keep_time, archive_grace, archive_lease;
    int64_t archive_keep_images, archive_image_after, archive_backlog_size, archive_object_size;
    bool archive_read_only;
    bool archive_take_over, verify_archive; /* at this start */
    struct config_text restore_at;
    struct config_save_point save[CONFIG_SAVE_POINTS_MAX];
    int save_count;
    bool appendonly;
    enum config_fsync appendfsync;
    bool stop_writes_on_bgsave_error;
    int64_t auto_aof_rewrite_percentage, auto_aof_rewrite_min_size;
    /* replication with Redis and Valkey */
    char master_host[CONFIG_HOST_MAX]; /* "": it follows nobody */
    int64_t master_port;
    struct config_text masteruser, masterauth, replica_announce_ip;
    int64_t replica_announce_port, replica_priority, repl_timeout_s;
    bool replica_read_only, replica_serve_stale_data, replica_ignore_maxmemory, replica_announced;
    int64_t repl_ping_period_s, repl_backlog_size, repl_backlog_disk_size, repl_backlog_ttl_s;
    int64_t min_replicas_to_write, min_replicas_max_lag_s, shutdown_timeout_s;
    bool repl_field_deadlines;
    /* data */
    int64_t databases;
    bool databases_reduced; /* more than CONFIG_DATABASES_MAX were asked for */
    int64_t hz;             /* 1..500 */
    int64_t hash_max_listpack_entries, hash_max_listpack_value_bytes;
    int64_t hll_sparse_max_bytes; /* longer HyperLogLogs become dense */
    int64_t bf_initial_size, bf_expansion_factor;
    double bf_error_rate;
    int64_t list_max_listpack_size; /* > 0: entries; -1..-5: 4, 8, 16, 32, 64 KiB */
    int64_t set_max_intset_entries, set_max_listpack_entries, set_max_listpack_value_bytes;
    int64_t zset_max_listpack_entries, zset_max_listpack_value_bytes;
    int64_t stream_node_max_entries; /* 0: no limit */
    int64_t stream_holdback_ms;
    int64_t stream_idmp_duration_s, stream_idmp_maxsize;
    bool stream_export_extended, stream_info_extended;
    uint32_t notify_events; /* CONFIG_EVENT_… */
    /* memory */
    uint64_t maxmemory_bytes;  /* 0: no limit */
    int64_t maxmemory_clients; /* bytes; a negative number: percent of maxmemory; 0: no limit */
    enum config_policy maxmemory_policy;
    /* security */
    struct config_text requirepass, aclfile;
    int64_t acllog_max_len;
    enum config_pubsub acl_pubsub_default;
    struct config_text users;          /* the lines `user` of the configuration that was read */
    struct config_text included_users; /* those of included files, sorted by name */
    bool requirepass_is_fallback;      /* from a variable that yields to the passwords of ACL users */
    enum config_allow enable_protected_configs, enable_debug_command;
    /* TLS */
    int64_t tls_port; /* 0: none */
    struct config_text tls_cert_file, tls_key_file, tls_key_file_pass, tls_ca_cert_file, tls_ca_cert_dir;
    struct config_text tls_dh_params_file, tls_protocols, tls_ciphers, tls_ciphersuites;
    struct config_text tls_client_cert_file, tls_client_key_file, tls_client_key_file_pass;
    bool tls_replication;
    enum config_tls_auth tls_auth_clients;
    enum config_tls_user tls_auth_clients_user;
    bool tls_prefer_server_ciphers, tls_session_caching;
    int64_t tls_session_cache_size, tls_session_cache_timeout_s;
    /* observability */
    int64_t slowlog_log_slower_than_us; /* -1: never */
    int64_t slowlog_max_len;
    int64_t latency_monitor_threshold_ms;
    int64_t busy_reply_threshold_ms; /* of a script; 0: nobody is told */
    bool busy_reply_to_all;
    bool lazyfree_lazy_eviction, lazyfree_lazy_expire, lazyfree_lazy_server_del; /* for replicas only */
    bool latency_tracking;
    double latency_percentiles[CONFIG_PERCENTILES_MAX];
    int latency_percentile_count;
    int64_t commandlog_request_bytes, commandlog_request_max_len;
    int64_t commandlog_reply_bytes, commandlog_reply_max_len;
    int64_t commandlog_waiting_us; /* -1: never */
    bool flight_recorder, track_hot_keys, track_big_keys;
    int64_t http_port; /* 0: none */
    struct config_text http_bind, http_hosts, health_socket;
    bool http_tls, http_console;
    struct config_text statsd_address, otlp_endpoint;
    int64_t telemetry_interval_s;
    bool telemetry_keys;
    double trace_sample; /* 0 to 1 */
    /* the file */
    struct config_text file; /* what CONFIG REWRITE rewrites; empty: none. The server makes it absolute. */
    struct config_rename *renames; /* shared by copies; fixed after config_load() */
    size_t rename_count;
    _Atomic size_t *rename_references; /* NULL: there are none */
    /* idle directives: kept for CONFIG GET and REWRITE */
    int64_t oom_score_adj[3];
    int64_t idle_number[CONFIG_IDLE_NUMBERS];
    struct config_text idle_text[CONFIG_IDLE_TEXTS];
    struct config_asked asked[CONFIG_ASKED_MAX];
    int asked_count;
    uint64_t stamps[CONFIG_ROWS_MAX]; /* per directive: of the last config_follow() */
    /* What variables have set, and CONFIG REWRITE leaves to them: directives; users' names, one a line. */
    bool from_environment[CONFIG_ROWS_MAX];
    struct config_text environment_users;
    struct config_text overriding_users; /* likewise: all that a line of the file cannot change */
    uint8_t authors[CONFIG_ROWS_MAX];    /* enum config_author, of the values at the start */
    bool from_include[CONFIG_ROWS_MAX];  /* config_included.h */
    struct config_text included_files;   /* their paths, one a line */
    /* The first that config_load() has read in the main file, and in any other source; or "". */
    char new_word_in_file[NEW_WORD_MAX], new_word_elsewhere[NEW_WORD_MAX];
};

void config_init(struct config *config); /* the defaults */
void config_free(struct config *config);
void config_copy(struct config *to,
                 const struct config *from); /* `to` must not be initialised. Needs no memory. */
void config_text_set(struct config_text *text, struct slice value);
/* The error reply for a database number that does not exist. */
const char *config_database_error(const struct config *config, int64_t number);
bool config_is_host(struct slice word); /* can this be an address or a host's name? */

enum config_author config_author_of(const struct config *config, const char *name);
/* Does a file, option or variable name the directive? */
static inline bool config_is_given(const struct config *config, const char *name)
{
    return config_author_of(config, name) != CONFIG_BY_DEFAULT;
}
bool config_depends_on_topology(const char *name); /* its default does */

/* Sets a directive to what its value comes to on this machine: 0 shards to the count of CPUs, a relative path
 * to an absolute one. CONFIG GET shows that; CONFIG REWRITE writes what was asked for, until CONFIG SET asks
 * for something else. For CONFIG_ASKED_MAX directives at most; the value must be a valid one. */
void config_derive(struct config *config, const char *name, struct slice value);
/* Like config_copy(), but with the values that were asked for. False: no memory; the copy must still be
 * freed. */
bool config_copy_asked(struct config *to, const struct config *from);

/* Called once for what deserves a line in the log: one full sentence, without line end. May be NULL. */
typedef void (*config_note_fn)(void *context, const char *sentence);

/* ---- starting ---- */

enum config_action { CONFIG_RUN, CONFIG_SHOW_HELP, CONFIG_SHOW_VERSION };

/* What a command line asks for: [FILE] [-] [--directive value ...]... as Redis has it. */
struct config_arguments {
    enum config_action action;
    const char *file; /* NULL: none; points into argv */
    bool from_stdin;
    struct config_text options; /* the directives as lines of a file */
    char *const *environment;   /* NULL, unless the caller sets it */
};
void config_arguments_parse(struct config_arguments *arguments, int argc, char *const *argv);
/* Overwrites passwords, which every process of the machine can read there. After config_arguments_parse(). */
void config_arguments_hide(int argc, char *const *argv);
void config_arguments_free(struct config_arguments *arguments);

/* Where files come from. */
struct config_loader {
    void *context;
    /* Malloc'ed bytes of a file (freed by config); NULL with a reason ("No such file or directory")
     * otherwise. */
    char *(*load)(void *context, const char *path, size_t *len, const char **reason);
    /* Malloc'ed names that match a shell pattern, sorted; both levels are freed by config. False: treated as
     * none. */
    bool (*glob)(void *context, const char *pattern, char ***names, size_t *count);
    /* Does the machine know this locale? May be NULL: it does. */
    bool (*locale)(void *context, const char *name);
    /* Judges "rename-command from to" (NULL: accepted); returns NULL or why not. */
    const char *(*rename)(void *context, struct slice from, struct slice to);
    /* Judges the words behind "user" (NULL: they are left out) and appends a line about them to `users`;
     * returns NULL or why not. */
    const char *(*user)(void *context, const struct slice *words, size_t count, struct config_text *users);
    config_note_fn note;
    config_note_fn warn; /* for a setting that does not do what it asks for */
};

#define CONFIG_FATAL_MAX 2048
/* Reads arguments->file, then `stdin_text` if arguments->from_stdin, then the options; the last word counts.
 * False: *config holds part of it and only config_free() makes sense; `fatal` holds lines fit for stderr that
 * name place, text and reason. */
bool config_load(struct config *config, const struct config_arguments *arguments, struct slice stdin_text,
                 const struct config_loader *loader, char fatal[CONFIG_FATAL_MAX]);

/* Malloc'ed text of --help: usage, then every directive with default and meaning. */
char *config_help_text(void);

/* ---- CONFIG GET, SET, REWRITE ---- */

struct config_match {
    struct config_text name, value;
};
struct config_matches {
    struct config_match *items;
    size_t count;
};
/* Every directive that one of the glob patterns matches, each once, in order of the patterns, then of the
 * table; an alias is a directive of its own; a hidden one must be named exactly. A name without a glob is
 * returned as written. False: no memory, and nothing to free. */
bool config_get(const struct config *config, const struct slice *patterns, size_t count,
                struct config_matches *matches);
void config_matches_free(struct config_matches *matches);
/* The value of one directive by name or alias in any case, as CONFIG GET shows it. False: there is none.
 * Needs memory only for values that are not strings. */
bool config_get_one(const struct config *config, struct slice name, struct config_text *value);
/* The same for one whose value is one of some words; takes no memory. */
const char *config_get_word(const struct config *config, struct slice name);

#define CONFIG_ERROR_MAX 512
#define CONFIG_NO_MEMORY "out of memory" /* the reason when malloc has failed */
enum {
    CONFIG_MAY_SET_PROTECTED = 1, /* by enable-protected-configs and where the client is */
    CONFIG_WHILE_LOADING = 2,
};
/* Sets all name-value pairs or none. `count` words, an even number. False: `error` is the reply's text from
 * behind the '-', with its code ("ERR ...", "LOADING ..."). What must be done about a change (listen on
 * another port, …) is the caller's: compare the fields of old and new. If that fails: config_set_error(). */
bool config_set(struct config *config, const struct slice *words, size_t count, unsigned flags,
                const struct config_loader *notes, char error[CONFIG_ERROR_MAX]);
/* Sets one directive, even an immutable one, to a valid value. False: no memory. */
bool config_force(struct config *config, struct slice name, struct slice value);

/* A successful config_set(), for the actors that hold copies. Making and applying one needs no memory. */
struct config_update {
    struct config values;
    bool is_set[CONFIG_ROWS_MAX]; /* by row of the table */
    uint64_t stamp;               /* grows with every CONFIG SET of the node */
};
/* `words`: the `count` words that were set on `config`. config_free() its `values` afterwards. */
void config_update_init(struct config_update *update, const struct config *config, const struct slice *words,
                        size_t count, uint64_t stamp);
void config_update_add(struct config_update *update, struct slice name); /* one that follows from those */
/* Would config_follow() set this directive? */
bool config_update_sets(const struct config_update *update, const struct config *config, struct slice name);
/* A directive that has followed this stamp or a later one stays as it is, so all copies come to the same
 * values in whatever order they receive updates. */
void config_follow(struct config *config, const struct config_update *update);
/* "ERR CONFIG SET failed (possibly related to argument 'name') - reason". */
void config_set_error(char error[CONFIG_ERROR_MAX], const char *name, const char *reason);
/* The directives that cluster-shared-settings shares. Returns the name of the next one, or NULL after the
 * last. `*at` is 0 at first. With `with_idle`, also those that have no effect. */
const char *config_next_shareable(size_t *at, bool with_idle);
bool config_is_shareable(struct slice name);
/* These two take the name of a directive that exists. `value` is as CONFIG GET shows it. */
bool config_has_default(const struct config *config, struct slice name);
bool config_has_value(const struct config *config, struct slice name, struct slice value);
/* May this argument of CONFIG SET be shown in MONITOR and SLOWLOG? */
bool config_is_sensitive(struct slice name);

/* The new text of the configuration file: comments, order and unknown lines stay, changed directives are
 * replaced in place, others are appended under a marker, if they differ from the default. Malloc'ed, NUL
 * behind. `users`: the lines `user` of now. `force`: every directive, default or not. NULL: no memory. */
char *config_rewrite(const struct config *config, struct slice users, struct slice old_text, bool force,
                     size_t *len);

static inline const struct config_text *config_availability_zone(const struct config *config)
{
    const bool takes_default = !config->availability_zone.len && config->cluster_site.len;
    return takes_default ? &config->cluster_zone : &config->availability_zone;
}

static inline int64_t config_cluster_backlog_bytes(const struct config *config)
{
    if (config->cluster_backlog_size) return config->cluster_backlog_size;
    return (int64_t)share_bytes(SHARE_BACKLOG, config->maxmemory_bytes);
}

#endif
