/* doctor: what is wrong with a node, since when, and what to do about it.
 *
 *   case: 15 minutes by the second, keys, ──rules──▶ findings: the worst first, and a
 *         slow commands, clients, peers              cause before what it has caused
 *
 * Pure: it reads no clock and takes no memory, and one case always has the same findings. Who gathers the
 * case: telemetry/doctor_case.c. The rules in words: docs/reference/doctor-causes.md. Cost: rules times
 * seconds.
 * Tests: test/unit/telemetry/doctor_test.c, test/blackbox/telemetry/doctor_test.py; its judge is the
 * simulator, sim/doctor/. */
#ifndef WEFT_DOCTOR_DOCTOR_H
#define WEFT_DOCTOR_DOCTOR_H

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

/* ---- the case. Times are monotonic ---- */

/* Of one second: a counter's increase, or a gauge at its end. What does not apply is 0. */
enum doctor_figure {
    FIGURE_END_US,
    FIGURE_LENGTH_US,     /* a process that stands still has a long one */
    FIGURE_CLOCK_STEP_US, /* by so much more the wall clock has moved */
    FIGURE_SHARDS,
    FIGURE_COMMANDS,
    FIGURE_BUSY_US,
    FIGURE_BUSIEST_US,
    FIGURE_CPU_WAIT_US,
    FIGURE_SLOW_US, /* in commands of DOCTOR_SLOW_US or more */
    FIGURE_CONNECTIONS,
    FIGURE_REJECTED,
    FIGURE_CLIENTS,
    FIGURE_MAXCLIENTS,
    FIGURE_OUTPUT_CLOSED,
    FIGURE_CLIENTS_EVICTED,
    FIGURE_USED_BYTES,
    FIGURE_DATA_BYTES,
    FIGURE_MAXMEMORY,
    FIGURE_OOM_ERRORS,
    FIGURE_KEYS,
    FIGURE_EXPIRED,
    FIGURE_EVICTED,
    FIGURE_HITS,
    FIGURE_MISSES,
    FIGURE_LOG_ERROR, /* errno */
    FIGURE_IMAGE_FAILED,
    FIGURE_IMAGE_BYTES,
    FIGURE_LOG_LATE,
    FIGURE_SYNCS,
    FIGURE_SYNC_US,
    FIGURE_DISK_WAIT_US,
    FIGURE_DISK_FREE_BYTES, /* -1: the node keeps nothing */
    FIGURE_ARCHIVE_LAG_US,
    FIGURE_ARCHIVE_LAG_BYTES,
    FIGURE_ARCHIVE_FAILURES,
    FIGURE_LINKS_DOWN,
    FIGURE_PEER_LAG_MS,
    FIGURE_SKEW_MS,
    FIGURE_DIFFERING,
    FIGURE_REFUSED_CHANGES,
    FIGURE_FOLLOWS,
    FIGURE_LOADS,
    FIGURE_SERVES, /* as a member of its cluster; -1: it has none */
    FIGURE_ERRORS, /* all replies that are; the next ones are among them */
    FIGURE_DENIED_LOGINS,
    FIGURE_NOAUTH_ERRORS,
    FIGURE_NOPERM_ERRORS,
    FIGURE_READONLY_ERRORS,
    FIGURE_NOREPLICAS_ERRORS,
    FIGURE_NOSCRIPT_ERRORS,
    FIGURE_EXPIRING_KEYS, /* of FIGURE_KEYS, those with a TTL */
    FIGURE_CUT_OFF,
    FIGURE_FAR_BEHIND,
    FIGURE_SILENT_MEMBERS,
    FIGURE_QUEUE_LOSSES,
    FIGURE_DUPLICATE_ID,
    FIGURE_ORIGINS,
    FIGURE_UNSERVED, /* partitions without a reachable holder */
    FIGURE_MISSING,  /* ... that lack data of unreachable members */
    FIGURE_DROPPED,  /* ... that were handed over */
    DOCTOR_FIGURES
};

#define DOCTOR_SECONDS_MAX 900
#define DOCTOR_SLOW_US     10000
#define DOCTOR_DEAD_US     15000000 /* a member that has not been heard for so long is called dead */
#define DOCTOR_NAME_MAX    120

/* Of a key, or a client's address. */
struct doctor_name {
    uint64_t number; /* the database; the client's id */
    uint32_t len;    /* of what is kept */
    bool is_cut;
    bool is_hidden; /* it tells keys apart, but appears in no finding */
    char bytes[DOCTOR_NAME_MAX];
};

enum doctor_measure { DOCTOR_CALLS, DOCTOR_CPU_NS, DOCTOR_BYTES, DOCTOR_MEASURES };

/* For each measure, the key that had most of it. */
struct doctor_period {
    int64_t since_us, until_us;
    uint64_t totals[DOCTOR_MEASURES];
    struct doctor_hot_key {
        struct doctor_name name;
        uint64_t sums[DOCTOR_MEASURES];
    } keys[DOCTOR_MEASURES];
};

struct doctor_big_key {
    struct doctor_name name;
    const char *type;
    uint64_t bytes, elements;
    int64_t since_us;
    uint64_t pending;         /* a stream's entries that were delivered and not acknowledged */
    int64_t pending_since_us; /* since then these have been many; 0: they are not */
};

struct doctor_overfull {
    uint64_t count; /* of the filters that are far above their error rate; the rest is about the worst */
    struct doctor_name name;
    double actual, intended;
    int64_t since_us;
};

struct doctor_slow_command {
    const char *command; /* one pointer for each */
    bool has_key;
    struct doctor_name key;
    uint64_t client_id;
    int64_t ended_us, took_us;
};

/* Those that have not taken their replies for a while. */
struct doctor_readers {
    uint64_t count, bytes;
    struct doctor_name worst;
    uint64_t worst_bytes;
    int64_t since_us;
    bool worst_listens;
};
#define DOCTOR_UNREAD_US    3000000
#define DOCTOR_UNREAD_BYTES 65536

/* The archive's object store. */
struct doctor_bucket {
    int64_t failing_since_us; /* every request has failed since; 0: the last one succeeded */
    int refusal_status;       /* the last failure's HTTP status, if retrying cannot help; else 0 */
    bool delays_start;        /* the node answers LOADING until the store works */
    bool is_unfenced;         /* it ignores conditional writes */
    char error[512];          /* of the last failure, in printable ASCII; "": none, or it is to be hidden */
};

/* Keys without a home that this node and another both pop, lock or write by script. */
struct doctor_claims {
    unsigned peer; /* 0: there are none */
    int64_t since_us;
    char text[512]; /* which they are, and the line to add, in printable ASCII; "": it is to be hidden */
};

/* Users or directives that differ between this node and another. */
struct doctor_drift {
    unsigned peer; /* 0: there are none */
    int64_t since_us;
    bool has_users, is_shared;
    char names[256]; /* in printable ASCII; "": they are to be hidden */
};

struct doctor_case {
    int64_t now_us;
    const int64_t (*seconds)[DOCTOR_FIGURES]; /* the oldest first */
    size_t second_count;
    const struct doctor_period *periods; /* the newest first */
    size_t period_count;
    const struct doctor_big_key *big_keys; /* these two in no order */
    size_t big_key_count;
    const struct doctor_slow_command *slow;
    size_t slow_count;
    struct doctor_overfull overfull;
    struct doctor_readers readers;

    /* How the node is now. */
    int64_t started_us;
    int64_t machine_bytes;
    bool evicts, logs, syncs_always;
    bool evicts_any_key;     /* also those without a TTL */
    int64_t script_since_us; /* one runs since then; 0: none */
    int64_t paused_until_us;
    bool master_is_away;
    int64_t master_away_since_us;
    enum { DOCTOR_NO_ARCHIVE, DOCTOR_ARCHIVE_SHIPS, DOCTOR_ARCHIVE_FENCED, DOCTOR_ARCHIVE_FAILED } archive;
    int64_t archive_interval_us;
    struct doctor_bucket bucket;
    unsigned late_node, skewed_node; /* the worst of a cluster; 0: none is */
    int64_t skew_max_ms;             /* that is allowed */
    bool late_node_is_relayed;
    unsigned silent_node, unheard_node; /* 0: none is */
    int64_t unheard_us;                 /* of that node: the longest */
    unsigned peers, dead_peers;
    bool is_newcomer;        /* it is no member of its cluster yet */
    int64_t split_since_us;  /* a node in reach has another cluster ID; 0: none has */
    const char *tls_failure; /* why TLS fails on links now; NULL: it does not */
    int64_t tls_failure_since_us;
    unsigned tls_failure_node; /* 0: the peer is no known member */
    unsigned unserved_partitions;
    bool has_factor;
    bool is_consistent, is_active_active, is_partitioned; /* by `topology` */
    bool has_all_at_home;                                 /* while keys move: as the topology has it */
    struct doctor_claims claims;
    struct doctor_drift drift;
    int64_t homeless_since_us; /* it has home keys, and knows no home; 0: not so */
    int64_t fragile_since_us;  /* the loss of one more voter would leave no majority; 0: not so */
    int64_t home_loss_us;      /* it became the home after a majority had lost state; 0: never */
    unsigned voters, voters_in_reach;
    unsigned cut_voter;                /* it has no link to this one, but to a majority of the voters; or 0 */
    int64_t origins_many, origins_max; /* when to warn, and the limit; 0: it has no cluster */
};

/* ---- findings ---- */

/* Of two that are equally severe the earlier one comes first. */
enum doctor_cause {
    DOCTOR_DISK_FULL,
    DOCTOR_DISK_FAILING,
    DOCTOR_ARCHIVE_ACCESS,
    DOCTOR_LOADING,
    DOCTOR_PAUSED,
    DOCTOR_STARVED_CPU,
    DOCTOR_ORIGIN_LIMIT,
    DOCTOR_LINK_TLS,
    DOCTOR_SPLIT_CLUSTER,
    DOCTOR_DEAD_MEMBER,
    DOCTOR_MISSING_KEYS,
    DOCTOR_NO_HOLDER,
    DOCTOR_NO_HOME,
    DOCTOR_SLOW_DISK,
    DOCTOR_LOST_DELETIONS,
    DOCTOR_DIVERGENCE,
    DOCTOR_CLOCK_JUMP,
    DOCTOR_CLOCK_SKEW,
    DOCTOR_UNREAD_OUTPUT,
    DOCTOR_CONNECTION_STORM,
    DOCTOR_CLIENT_LIMIT,
    DOCTOR_UNACKED_ENTRIES,
    DOCTOR_BIG_KEY,
    DOCTOR_MEMORY_LIMIT,
    DOCTOR_SLOW_COMMAND,
    DOCTOR_HOT_KEY,
    DOCTOR_LOST_KEYS,
    DOCTOR_EVICTION_WAVE,
    DOCTOR_EXPIRY_WAVE,
    DOCTOR_DUPLICATE_ID,
    DOCTOR_PEER_LAG,
    DOCTOR_CUT_OFF,
    DOCTOR_SILENT_MEMBER,
    DOCTOR_FAR_BEHIND,
    DOCTOR_MASTER_LINK,
    DOCTOR_ARCHIVE_LAG,
    DOCTOR_REFUSED_COMMANDS,
    DOCTOR_OVERLOAD,
    DOCTOR_ERROR_WAVE,
    DOCTOR_MEMORY_GROWTH,
    DOCTOR_HOME_LOSS,
    DOCTOR_OVERFULL_FILTER,
    DOCTOR_NEEDS_HOME,
    DOCTOR_FEW_VOTERS,
    DOCTOR_SETTINGS_DRIFT,
    DOCTOR_TOPOLOGY_CONFLICT,
    DOCTOR_ARCHIVE_UNFENCED,
    DOCTOR_CAUSES
};

enum doctor_severity {
    DOCTOR_FINE,
    DOCTOR_NOTICE,  /* it does no harm yet */
    DOCTOR_WARNING, /* clients wait, or data is at risk */
    DOCTOR_CRITICAL /* clients are refused, or data is not kept */
};

enum doctor_about { ABOUT_NODE, ABOUT_KEY, ABOUT_COMMAND, ABOUT_CLIENT, ABOUT_PEER };

#define DOCTOR_SUMMARY_MAX 1024

struct doctor_finding {
    enum doctor_cause cause;
    enum doctor_severity severity;
    int64_t since_us, until_us; /* until 0: it goes on, or has just happened */
    uint64_t explains;          /* causes, a bit each, that may come of this one */
    enum doctor_about about;
    struct doctor_name subject;       /* empty if it is hidden; of a peer only the number */
    char summary[DOCTOR_SUMMARY_MAX]; /* printable ASCII */
    const char *advice;               /* a constant */
};

/* At most one finding for each cause: those that go on before those that are over. Returns how many. */
size_t doctor_examine(const struct doctor_case *c, struct doctor_finding findings[DOCTOR_CAUSES]);

const char *doctor_cause_name(enum doctor_cause cause); /* "hot-key" */
const char *doctor_severity_name(enum doctor_severity severity);
/* `whole_len`: of the name that `bytes` is the beginning of. */
struct doctor_name doctor_name(uint64_t number, struct slice bytes, size_t whole_len);

/* A figure in words, returned by value so that it can stand among the arguments of a printf. */
struct doctor_words {
    char text[32];
};
struct doctor_words doctor_time(int64_t us); /* "12 ms", "3.5 s", "4 min" */

#endif
