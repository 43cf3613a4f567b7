/* Rules about those who have copies of the data: the archive, other nodes, a master. */
#include "doctor/internal.h"

#define ARCHIVE_LATE_US 10000000 /* beyond two intervals */
#define ARCHIVE_LOST_US 300000000
#define PEER_LATE_MS    2000
#define MASTER_AWAY_US  5000000

static enum doctor_severity grade_archive(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    int64_t late_us =
        c->seconds[i][FIGURE_ARCHIVE_LAG_US] - (MUTANT(interval_is_lag) ? 0 : 2 * c->archive_interval_us);
    return late_us >= ARCHIVE_LOST_US   ? DOCTOR_CRITICAL
           : late_us >= ARCHIVE_LATE_US ? DOCTOR_WARNING
                                        : DOCTOR_FINE;
}

void doctor_archive_lag(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (c->archive == DOCTOR_ARCHIVE_FENCED || c->archive == DOCTOR_ARCHIVE_FAILED) {
        int64_t lag_us = c->second_count ? c->seconds[c->second_count - 1][FIGURE_ARCHIVE_LAG_US] : 0;
        f->severity = DOCTOR_CRITICAL;
        f->since_us = c->now_us - lag_us;
        doctor_say(f, "Archiving has stopped: %s.",
                   c->archive == DOCTOR_ARCHIVE_FENCED
                       ? "another node writes to this archive, or it is missing"
                       : "the archive has failed");
        f->advice =
            "INFO archive and the server log give the reason. To recover, see docs/operate/archive.md.";
        return;
    }
    if (c->archive == DOCTOR_NO_ARCHIVE ||
        !doctor_find(c, &(struct sign){.grade = grade_archive, .lasts_s = 2}, &e, f))
        return;
    int64_t failures = e.sum[FIGURE_ARCHIVE_FAILURES];
    f->since_us = c->seconds[e.first][FIGURE_END_US] - c->seconds[e.first][FIGURE_ARCHIVE_LAG_US];
    doctor_say(f, "The archive has fallen %s behind, with %s not uploaded",
               TIME(e.most[FIGURE_ARCHIVE_LAG_US]), SIZE(e.most[FIGURE_ARCHIVE_LAG_BYTES]));
    if (failures) doctor_say(f, " and %s failed request%s", COUNT(failures), doctor_plural(failures));
    doctor_say(f, ". Those writes would be lost with this machine.");
    if (!f->until_us) doctor_say_bucket_error(c, f);
    f->advice = "INFO archive shows the last error. Check the connection to the object store, the "
                "credentials and the bandwidth.";
}

static void set_peer(struct doctor_finding *f, unsigned node)
{
    if (node && !f->until_us) doctor_set_subject(f, ABOUT_PEER, &(struct doctor_name){.number = node});
}

static enum doctor_severity grade_peers(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    const int64_t *s = c->seconds[i];
    bool is_late = s[FIGURE_PEER_LAG_MS] >= (MUTANT(distance_is_lag) ? 1 : PEER_LATE_MS);
    return is_late || s[FIGURE_LINKS_DOWN] ? DOCTOR_WARNING : DOCTOR_FINE;
}

void doctor_peer_lag(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!doctor_find(c, &(struct sign){.grade = grade_peers, .seconds = 3, .lasts_s = 2}, &e, f)) return;
    const int64_t *first = c->seconds[e.first], *last = c->seconds[e.last];
    if (first[FIGURE_PEER_LAG_MS]) f->since_us = first[FIGURE_END_US] - first[FIGURE_PEER_LAG_MS] * 1000;
    set_peer(f, c->late_node);
    if (f->about)
        doctor_say(f, "Node %u", c->late_node);
    else
        doctor_say(f, "Another node");
    const bool is_relayed = f->about && c->late_node_is_relayed;
    if (last[FIGURE_LINKS_DOWN])
        doctor_say(f, " %s %s", f->until_us ? "was" : "is",
                   is_relayed ? "reachable only through another node" : "unreachable");
    if (e.most[FIGURE_PEER_LAG_MS])
        doctor_say(f, "%s has fallen %s behind this one", last[FIGURE_LINKS_DOWN] ? ", and" : "",
                   TIME(e.most[FIGURE_PEER_LAG_MS] * 1000));
    if (last[FIGURE_LINKS_DOWN] > 1)
        doctor_say(f, "; %s links are down in total", COUNT(last[FIGURE_LINKS_DOWN]));
    doctor_say(f, ".");
    f->advice = "Clients of that node read stale data. INFO cluster shows each link. Run DOCTOR on that node "
                "and check the network. If the node is permanently gone, remove it with CLUSTER FORGET.";
    if (is_relayed)
        f->advice = "That node is running, and changes are relayed both ways. Check the network between the "
                    "two nodes, and the address that it announces.";
}

static enum doctor_severity grade_sums(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    const int64_t *s = c->seconds[i];
    if (s[FIGURE_REFUSED_CHANGES]) return DOCTOR_CRITICAL;
    return s[FIGURE_DIFFERING] > MUTANT(one_key_may_differ) ? DOCTOR_WARNING : DOCTOR_FINE;
}

void doctor_divergence(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!doctor_find(c, &(struct sign){.grade = grade_sums, .lasts_s = 60}, &e, f)) return;
    int64_t refused = e.sum[FIGURE_REFUSED_CHANGES], differing = e.sum[FIGURE_DIFFERING];
    if (refused) {
        doctor_say(f, "This node has refused %s change%s from peers, so its data may differ from theirs.",
                   COUNT(refused), doctor_plural(refused));
        f->advice = "Make sure that all nodes run the same version and have the same `databases` setting.";
        return;
    }
    doctor_say(f, "Anti-entropy found %s differing key%s on nodes that had applied the same changes.",
               COUNT(differing), doctor_plural(differing));
    f->advice = "The nodes repair such keys automatically, and their server logs name them if telemetry-keys "
                "is on. It can happen after a node has compacted without a silent or forgotten member. "
                "Otherwise it indicates a bug in weft: please report it, with DOCTOR REPORT from each node.";
}

static enum doctor_severity grade_skew(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    return c->seconds[i][FIGURE_SKEW_MS] > c->skew_max_ms ? DOCTOR_WARNING : DOCTOR_FINE;
}

void doctor_clock_skew(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!doctor_find(c, &(struct sign){.grade = grade_skew, .seconds = 3, .lasts_s = 2}, &e, f)) return;
    set_peer(f, c->skewed_node);
    if (f->about)
        doctor_say(f, "The clock of node %u is", c->skewed_node);
    else
        doctor_say(f, "The clock of a node was");
    doctor_say(f, " up to %s off the cluster's time; cluster-max-skew-ms allows %s.",
               TIME(e.most[FIGURE_SKEW_MS] * 1000), TIME(c->skew_max_ms * 1000));
    f->advice = "That node uses the other nodes' time as long as a majority agrees. Run NTP on all nodes.";
}

void doctor_master_link(const struct doctor_case *c, struct doctor_finding *f)
{
    if (!c->master_is_away || c->now_us - c->master_away_since_us < MASTER_AWAY_US) return;
    f->severity = DOCTOR_WARNING;
    f->since_us = c->master_away_since_us;
    doctor_say(f, "This replica has not been in sync with its primary for %s.",
               TIME(c->now_us - f->since_us));
    f->advice = "INFO replication shows whether a full sync is in progress, or why the link is down.";
}
