/* INFO cluster: the other nodes, how far they are behind, and who keeps all from forgetting
 * (docs/replication.md). cluster_enabled is for clients of Redis Cluster, and this is none. */
#include "telemetry/info.h"

#include <inttypes.h>

#include "cluster/cluster.h"

static const char *state_of(const struct cluster *cluster)
{
    if (atomic_load(&cluster->serves)) return "serving";
    return atomic_load(&cluster->replica) ? "joining" : "seeking";
}

static void peer(struct info *info, uint16_t replica)
{
    const struct cluster_report *report = &info->node->cluster->reports[replica];
    char host[MEMBER_HOST_MAX];
    cluster_report_host(report, host);
    info_line(info,
              "peer%u:host=%s,port=%u,link_port=%u,state=%s,link=%s,lag_ms=%" PRIu64 ",lag_frames=%" PRIu64
              ",lag_changes=%" PRIu64 ",skew_ms=%" PRId64 ",round_trip_us=%" PRId64 ",compressed=%s",
              member_node(replica), host, atomic_load(&report->client_port), atomic_load(&report->port),
              atomic_load(&report->state) == MEMBER_SERVES ? "serving" : "joining",
              atomic_load(&report->is_linked) ? "up" : "down", atomic_load(&report->behind_us) / 1000,
              atomic_load(&report->behind_frames), atomic_load(&report->behind_changes),
              atomic_load(&info->node->cluster->skews_ms[member_node(replica)]),
              atomic_load(&report->trip_us), atomic_load(&report->is_compressed) ? "yes" : "no");
}

static void conflicts(struct info *info)
{
    static const char *const names[CONFLICT_KINDS] = {"write", "edit", "removal", "deadline", "type"};
    for (enum merge_conflict kind = 0; kind < CONFLICT_KINDS; kind++) {
        uint64_t count = 0;
        for (unsigned p = 0; p < PARTITION_COUNT; p++)
            count += merge_conflicts(&info->node->cluster->places[p].merge, kind);
        info_line(info, "cluster_%s_conflicts:%" PRIu64, names[kind], count);
    }
}

void info_cluster(struct info *info)
{
    const struct cluster *cluster = info->node->cluster;
    info_line(info, "cluster_enabled:0");
    if (!cluster) return;
    uint16_t self = atomic_load(&cluster->replica), peers = 0;
    int64_t horizon_ms = stamp_ms(atomic_load(&cluster->horizon) << STAMP_REPLICA_BITS);
    if (horizon_ms == STAMP_EPOCH_MS) horizon_ms = info->node->started_us / 1000; /* it has never moved */
    int64_t age_ms = atomic_load(&cluster->serves) ? info->now_us / 1000 - horizon_ms : 0;
    char trouble[TROUBLE_TEXT];
    uint64_t keys = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) keys += merge_unsettled_keys(&cluster->places[p].merge);
    for (uint16_t r = 1; r < MEMBER_REPLICAS; r++) peers += r != self && cluster_report_lives(cluster, r);
    info_line(info, "cluster_node_id:%u", cluster->node);
    info_line(info, "cluster_state:%s", state_of(cluster));
    info_line(info, "cluster_consistency:%s", cluster->is_causal ? "causal" : "eventual");
    info_number(info, "cluster_peers", peers);
    info_line(info, "cluster_skew_ms:%" PRId64, atomic_load(&cluster->skews_ms[cluster->node]));
    info_number(info, "cluster_backlog_bytes", atomic_load(&cluster->backlog_bytes));
    info_number(info, "cluster_merged_changes", atomic_load(&cluster->merged_changes));
    info_number(info, "cluster_refused_changes", atomic_load(&cluster->refused_changes));
    info_number(info, "cluster_returned_changes", atomic_load(&cluster->returned_changes));
    info_number(info, "cluster_outdated_changes", atomic_load(&cluster->outdated_changes));
    conflicts(info);
    info_number(info, "cluster_copies_given", atomic_load(&cluster->copies_given));
    info_number(info, "cluster_copies_taken", atomic_load(&cluster->copies_taken));
    info_number(info, "cluster_compared_partitions", atomic_load(&cluster->compared_partitions));
    info_number(info, "cluster_differing_keys", atomic_load(&cluster->differing_keys));
    info_number(info, "cluster_mended_keys", atomic_load(&cluster->mended_keys));
    info_number(info, "cluster_unsettled_keys", keys);
    info_number(info, "cluster_unsettled_bytes", atomic_load(&cluster->index_bytes));
    info_line(info, "cluster_horizon_age_ms:%" PRId64, age_ms < 0 ? 0 : age_ms);
    info_number(info, "cluster_horizon_held_by", member_node(atomic_load(&cluster->horizon_holder)));
    for (uint16_t r = 1; r < MEMBER_REPLICAS; r++)
        if (r != self && cluster_report_lives(cluster, r)) peer(info, r);
    for (int i = 0; i < CLUSTER_TROUBLES; i++)
        if (cluster_trouble(cluster, i, trouble)) info_line(info, "trouble%d:%s", i, trouble);
}
