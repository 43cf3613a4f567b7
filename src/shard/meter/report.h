/* report: what all shards know about themselves, gathered by a scatter and added up: the source of INFO,
 * MEMORY STATS, LATENCY. A snapshot per shard, each taken between two commands; not one moment for all.
 * Control plane: malloc'ed. Tests: test/blackbox/commands/server_commands_test.py. */
#ifndef WEFT_SHARD_METER_REPORT_H
#define WEFT_SHARD_METER_REPORT_H

#include "shard/meter/latency.h"
#include "shard/service.h"
#include "shard/shard.h"
#include "shard/meter/stats.h"

/* Of one shard, or of all together: the most. */
struct report_most {
    uint64_t input_buffer, output_buffer; /* bytes, of one client */
    uint64_t turn_commands, turn_us;      /* of one turn */
    uint64_t over_limit_us;               /* how long memory was above maxmemory, */
    uint64_t over_limit_now_us;           /* and for how long it is now */
    uint64_t sample_us;                   /* of CPU, that its sample took (sample.h) */
    uint64_t last_slow;                   /* the slow log's newest entry: its id << 32 | microseconds */
};

/* Of one shard, or of all together: the sum. Words only, so that they add up as an array. */
struct report_numbers {
    /* counters since the start or CONFIG RESETSTAT */
    uint64_t commands, connections, rejected_connections, bytes_in, bytes_out, reads, writes, errors;
    uint64_t threaded_reads, threaded_writes; /* by other shards than the first */
    uint64_t busy_partitions, partition_waits, offer_waits;
    uint64_t turns, busy_us, command_us, cron_us;
    uint64_t evict_cycles, expire_cycles, expire_us, expire_cut;
    uint64_t output_limit_closed, query_limit_closed, evicted_clients, flushed_keys, abandoned_commands;
    uint64_t full_syncs, partial_syncs, refused_partial_syncs, followed_bytes;               /* followers.h */
    uint64_t denied_logins, denied_commands, denied_keys, denied_channels, denied_databases; /* by users.c */
    uint64_t keyspace_hits, keyspace_misses, expired_keys, expired_fields, evicted_keys, dirty, lazyfreed;
    uint64_t rate[STATS_RATE_COUNT]; /* per second */
    /* now */
    uint64_t clients, clients_blocked, clients_watching, clients_listening, watched_keys, client_bytes;
    uint64_t awaited_keys, awaited_absences; /* that clients wait for; ... some of them also to go */
    uint64_t clients_of_node;                /* those on their way between shards included */
    uint64_t data_bytes, held_bytes;         /* of its partitions: in use, and taken from the system */
    uint64_t retired_bytes; /* ... and apart from both: values that only replies still hold */
    uint64_t keys, slow_commands, migrate_links;
    uint64_t script_bytes;               /* of its Lua state */
    uint64_t pending_objects;            /* large values that wait to be freed */
    uint64_t cpu_user_us, cpu_system_us; /* of the shard's thread */
    uint64_t cpu_wait_us;                /* ... which had work, and no CPU */
};

struct report_database {
    uint64_t keys, expires, timed_hashes, table_bytes;
    uint64_t deadline_sum_high, deadline_sum_low; /* in units of 2^32 ms and of 1 ms */
};

/* Of the keys that have a TTL; 0 without any. */
uint64_t report_average_ttl_ms(const struct report_database *database, int64_t now_ms);

enum report_part {
    REPORT_COMMANDS = 1 << 0, /* calls, time, histograms of each command */
    REPORT_ERRORS = 1 << 1,
    REPORT_LATENCY = 1 << 2, /* the latency monitor's series */
    /* How long strings and collections are. Looks at every key: about 50 ns each, during which the shard
     * serves nobody; so with IF_FEW a shard of more than REPORT_SIZES_FEW keys leaves it. */
    REPORT_SIZES = 1 << 3,
    REPORT_SIZES_IF_FEW = 1 << 4,
    REPORT_KEYS = 1 << 5,     /* counts of keys and TTLs; REPORT_SIZES_IF_FEW needs it */
    REPORT_BUFFERS = 1 << 6,  /* clients' buffers, measured now if there are few */
    REPORT_FOLLOWED = 1 << 7, /* keys that are watched or waited for */
    REPORT_CPU = 1 << 8,      /* of each shard's thread */
    REPORT_BYTES = 1 << 9,    /* memory of partitions and their tables */
    REPORT_DATA = REPORT_KEYS | REPORT_BYTES,
    /* These are read by snapshot_take(), not by the shards. */
    REPORT_PROCESS = 1 << 10, /* CPU time */
    REPORT_PEERS = 1 << 11,
    REPORT_RESIDENT = 1 << 12, /* resident memory */
};
#define REPORT_SIZES_FEW 16384
/* A shard with more sessions reports their memory and largest buffers from its periodic pass over them. */
#define REPORT_SESSIONS_FEW 100

#define REPORT_SIZE_BINS 34 /* length 0, 1, 2-3, 4-7 ... */
struct report_sizes {
    uint64_t bins[ITEM_TYPE_COUNT][REPORT_SIZE_BINS];
};

struct report {
    unsigned parts; /* that were asked for; the metrics of others are 0 */
    struct report_numbers total;
    struct report_numbers *shards;
    struct report_most most;
    uint16_t shard_count;
    uint16_t database_count;
    struct report_database *databases;
    struct service_reports services; /* as shard 0 sees them */
    /* Empty or NULL unless asked for. */
    struct command_stats *commands; /* by id, COMMAND_COUNT_MAX */
    struct error_stats errors;
    struct latency_series *latency; /* LATENCY_EVENTS */
    struct report_sizes *sizes;     /* of each database */
    bool sizes_left_out;            /* by some shard */
};

/* For a scatter handler: asks every shard for the basics and the named parts and returns NULL; or, when the
 * handler is called again with the answers, adds them up. report_free() ends it. */
struct report *report_gather(struct command_context *ctx, unsigned parts);
void report_free(struct report *report);

/* ---- its pieces, of which samples are made, too ---- */
struct report *report_create(uint16_t shards, uint16_t databases); /* all zeros; NULL: no memory */
void report_count_session(struct stats_census *census, const struct session *session);
/* All that the shard's own thread knows without a walk. */
void report_copy_counters(const struct shard *shard, const struct stats_census *census,
                          struct report_numbers *numbers, struct report_most *most);
/* Call it after that. `with_wait` adds cpu_wait_us, which is slow to read and is not in INFO. */
void report_measure_cpu(const struct shard *shard, bool with_wait, struct report_numbers *numbers);
/* Adds what can be read of it while others hold it. Any thread. */
void report_count_partition(const struct partition *partition, struct report_numbers *numbers,
                            struct report_database *databases);
void report_add_numbers(struct report_numbers *into, const struct report_numbers *from);
void report_add_most(struct report_most *into, const struct report_most *from);

#endif
