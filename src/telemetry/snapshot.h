/* snapshot: the node's figures at about one moment: what the shards have reported, and what the log, the
 * archive, the cluster and the process say. The expressions of metrics.json read it. INFO makes one of a
 * report that it has just gathered; the actor makes one each second, of the shards' last samples.
 *
 * It owns nothing: node, config and report have to outlast it. Any thread may make one. */
#ifndef WEFT_TELEMETRY_SNAPSHOT_H
#define WEFT_TELEMETRY_SNAPSHOT_H

#include "persist/archive/archive.h"
#include "cluster/cluster.h"
#include "replication/primary/followers.h"
#include "replication/replica/replica.h"
#include "persist/shard/persist.h"
#include "shard/meter/report.h"
#include "telemetry/memory.h"
#include "telemetry/metrics.h"
#include "telemetry/export/push.h"

struct snapshot {
    const struct node *node;
    const struct config *config;
    const struct push *push; /* or NULL */
    const struct report *report;
    int64_t now_us, monotonic_us; /* the wall clock, and the other one */
    int64_t machine_us;           /* the wall clock as it is here, whatever a cluster's time is */
    int64_t uptime_s;
    int port;
    struct io_usage usage;
    struct memory_figures memory;
    /* data on the disk */
    struct persist_report saves;
    bool logs, is_loading;
    struct snapshot_load { /* while it is loading */
        int64_t started_s, left_s, used_bytes;
        uint64_t total_bytes, loaded_bytes;
        double percent;
    } load;
    /* replication with Redis */
    struct replica_report replica; /* all zeros: it has nothing to do with a master */
    const char *role, *mode;
    bool follows, is_linked;
    char history[NODE_ID_LEN + 1];
    uint64_t offset;
    struct followers_report followers;
    struct snapshot_peers { /* if there is node->cluster */
        uint64_t count, unlinked, relayed, silent;
        uint64_t subscriber_bytes;
        uint64_t unranked; /* partitions */
        const char *health;
        uint64_t lag_ms, skew_ms; /* the worst */
        uint64_t unsettled_keys, unsettled_bytes, conflicts[CRDT_CONFLICT_KINDS], all_conflicts;
        int64_t horizon_age_ms;
        uint64_t unreplicated_ms;
    } peers;
    struct archive_report archive; /* if there is node->archive */
    int64_t archive_lag_us;
    bool ships; /* it is this node's to write */
    /* The actor's only. */
    int64_t age_us;                   /* of the oldest shard's sample: above a second, that shard is stuck */
    int64_t disk_free_bytes;          /* negative: not known, or nothing is kept there */
    const struct histogram *latency;  /* of all commands */
    bool is_timed[COMMAND_COUNT_MAX]; /* METRIC_EACH_TIMED */
};

/* `io` is the caller's; `now_us` the wall clock as it sees it. */
void snapshot_take(struct snapshot *s, const struct node *node, const struct config *config,
                   const struct report *report, struct io *io, int64_t now_us);
void snapshot_choose_timed(struct snapshot *s);

const char *snapshot_policy(const struct snapshot *s);     /* maxmemory-policy */
uint64_t snapshot_expiring_keys(const struct snapshot *s); /* of all databases */
/* Is this another member of the cluster? */
bool snapshot_has_peer(const struct snapshot *s, uint16_t node);
/* `then_us` is monotonic, or 0 for never: the result is 0 then; in seconds -1. */
int64_t snapshot_since_us(const struct snapshot *s, int64_t then_us);
int64_t snapshot_since_s(const struct snapshot *s, int64_t then_us);
int64_t snapshot_follower_lag_s(const struct snapshot *s, const struct follower_report *follower);
/* `index`: a command's id * METRIC_PERCENTILES_MAX + which of the configuration's. */
double snapshot_percentile_us(const struct snapshot *s, uint32_t index);

/* What is left of a CLIENT PAUSE, rounded up; 0: there is none. */
static inline int64_t snapshot_pause_left_ms(const struct snapshot *s)
{
    const int64_t left_us = (atomic_load(&s->node->pause) >> 1) - s->monotonic_us;
    return left_us > 0 ? (left_us + 999) / 1000 : 0;
}

static inline const char *snapshot_paused_actions(const struct snapshot *s)
{
    if (!snapshot_pause_left_ms(s)) return "none";
    return atomic_load(&s->node->pause) & 1 ? "write" : "all";
}

#endif
