/* Rules about this node's place in its cluster. Those about a single peer's link are in others.c. */
#include "doctor/internal.h"

#define ALL_DEAD_US (300 * SECOND_US) /* until then it is more likely that this node is cut off */

static enum doctor_severity grade_flag(const struct doctor_case *c, size_t second, const struct sign *sign)
{
    return c->seconds[second][sign->figure] ? DOCTOR_WARNING : DOCTOR_FINE;
}

static bool find_flag(const struct doctor_case *c, enum doctor_figure figure, size_t seconds,
                      struct episode *e, struct doctor_finding *f)
{
    return doctor_find(
        c, &(struct sign){.grade = grade_flag, .figure = figure, .seconds = seconds, .lasts_s = 2}, e, f);
}

void doctor_duplicate_id(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!find_flag(c, FIGURE_DUPLICATE_ID, 1, &e, f)) return;
    f->explains = CAUSE(PEER_LAG);
    doctor_say(f, "Another running process %s this node's cluster-node-id.", f->until_us ? "had" : "has");
    f->advice =
        "Look for a copied configuration or a cloned machine. Stop one of the two processes, and start "
        "it with an unused cluster-node-id.";
}

void doctor_cut_off(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!find_flag(c, FIGURE_CUT_OFF, 3, &e, f)) return;
    doctor_say(f, "This node %s without a link to any other member for %s.",
               f->until_us ? "served" : "has served", TIME(e.sum[FIGURE_LENGTH_US]));
    f->advice =
        "Writes that it takes meanwhile exist only here until a link is back, so keep its data. Check "
        "the network, the other nodes and the trouble lines of INFO cluster.";
}

void doctor_far_behind(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!find_flag(c, FIGURE_FAR_BEHIND, 1, &e, f)) return;
    doctor_say(f, "This node %s more than 10 s behind a peer, so its clients read stale data.",
               f->until_us ? "was" : "is");
    f->advice =
        "If cluster_partitions_lacking in INFO cluster is falling, a repair is in progress. Otherwise "
        "check this node's load and memory, and the bandwidth of its links.";
}

void doctor_link_tls(const struct doctor_case *c, struct doctor_finding *f)
{
    if (!c->tls_failure) return;
    f->severity = DOCTOR_WARNING;
    f->since_us = c->tls_failure_since_us;
    if (c->tls_failure_node) {
        f->explains = CAUSE(MISSING_KEYS) | CAUSE(NO_HOLDER) | CAUSE(NO_HOME) | CAUSE(PEER_LAG) |
                      CAUSE(CUT_OFF) | CAUSE(SILENT_MEMBER);
        doctor_set_subject(f, ABOUT_PEER, &(struct doctor_name){.number = c->tls_failure_node});
        doctor_say(f, "Node %u answers, but TLS fails on the link to it: %s.", c->tls_failure_node,
                   c->tls_failure);
    } else {
        if (!c->peers) f->explains = CAUSE(CUT_OFF);
        doctor_say(f, "TLS fails on connections between this node and another: %s.", c->tls_failure);
    }
    f->advice =
        "The trouble lines of INFO cluster have the addresses. All nodes need the same tls-cluster, and "
        "valid certificates from a CA that the others trust. After replacing files, reload them with "
        "CONFIG SET tls-cert-file.";
}

void doctor_dead_member(const struct doctor_case *c, struct doctor_finding *f)
{
    const bool hears_nobody = c->peers > 1 && c->dead_peers == c->peers;
    if (c->unheard_us < (hears_nobody ? ALL_DEAD_US : DOCTOR_DEAD_US)) return;
    f->severity = c->unserved_partitions ? DOCTOR_CRITICAL : DOCTOR_WARNING;
    f->since_us = c->now_us - c->unheard_us;
    f->explains =
        CAUSE(MISSING_KEYS) | CAUSE(NO_HOLDER) | CAUSE(PEER_LAG) | CAUSE(CUT_OFF) | CAUSE(SILENT_MEMBER);
    doctor_set_subject(f, ABOUT_PEER, &(struct doctor_name){.number = c->unheard_node});
    doctor_say(f,
               "Node %u is dead, or cut off: it has not been heard for %s, directly or through another node.",
               c->unheard_node, TIME(c->unheard_us));
    if (c->dead_peers > 1) doctor_say(f, " In total, %u members are dead.", c->dead_peers);
    if (c->unserved_partitions)
        doctor_say(f, " Commands fail on %u partition%s without a reachable holder.", c->unserved_partitions,
                   doctor_plural(c->unserved_partitions));
    f->advice =
        "The other nodes keep changes for it in memory, and deletions in `dir`. Start it again, or, if it is "
        "gone for good, run CLUSTER FORGET with its ID on any member.";
    if (c->has_factor)
        f->advice =
            "Other nodes copy its partitions after cluster-grace-ms, and need memory for them. Start it "
            "again, or, if it is gone for good, run CLUSTER FORGET with its ID on any member.";
}

/* A node that is still starting has no holder for any partition. */
static enum doctor_severity grade_partitions(const struct doctor_case *c, size_t second,
                                             const struct sign *sign)
{
    const int64_t *figures = c->seconds[second];
    const bool counts = figures[FIGURE_SERVES] || sign->figure == FIGURE_MISSING;
    return figures[sign->figure] && counts ? DOCTOR_CRITICAL : DOCTOR_FINE;
}

/* Returns how many there are in the episode's last second; 0: there is no episode. */
static int64_t find_partitions(const struct doctor_case *c, enum doctor_figure figure, size_t seconds,
                               struct doctor_finding *f)
{
    const struct sign sign = {.grade = grade_partitions, .figure = figure, .seconds = seconds, .lasts_s = 2};
    struct episode e;
    return doctor_find(c, &sign, &e, f) ? c->seconds[e.last][figure] : 0;
}

void doctor_missing_keys(const struct doctor_case *c, struct doctor_finding *f)
{
    const int64_t count = find_partitions(c, FIGURE_MISSING, 1, f);
    if (!count) return;
    doctor_say(f, "This node %s data of unreachable members in %s partition%s of 256.",
               f->until_us ? "lacked" : "lacks", COUNT(count), doctor_plural(count));
    f->advice =
        "A trouble line of INFO cluster names one of them. Start it with its data directory. If that is "
        "lost, CLUSTER FORGET gives its data up.";
}

void doctor_no_holder(const struct doctor_case *c, struct doctor_finding *f)
{
    const int64_t count = find_partitions(c, FIGURE_UNSERVED, 3, f);
    if (!count) return;
    f->explains = CAUSE(ERROR_WAVE);
    doctor_say(
        f, "This node %s no holder of %s partition%s of 256, so commands on those keys %s CLUSTERDOWN.",
        f->until_us ? "reached" : "reaches", COUNT(count), doctor_plural(count), f->until_us ? "got" : "get");
    f->advice = "CLUSTER PLACEMENT shows which members are unreachable. Start them, or check the network. If "
                "their data is lost, CLUSTER FORGET them, and other nodes serve the partitions empty.";
}

void doctor_silent_member(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!find_flag(c, FIGURE_SILENT_MEMBERS, 1, &e, f)) return;
    const int64_t count = e.most[FIGURE_SILENT_MEMBERS];
    if (c->silent_node && !f->until_us)
        doctor_set_subject(f, ABOUT_PEER, &(struct doctor_name){.number = c->silent_node});
    doctor_say(f, "CRDT metadata outgrew cluster-backlog-size, so compaction %s on without ",
               f->until_us ? "went" : "goes");
    if (f->about && count == 1)
        doctor_say(f, "node %u.", c->silent_node);
    else
        doctor_say(f, "%s member%s.", COUNT(count), doctor_plural(count));
    f->advice =
        "The nodes will still converge, but if both sides edit one string, the older edits may be lost. "
        "Bring the member back, remove it with CLUSTER FORGET, or raise cluster-backlog-size.";
}

void doctor_lost_deletions(const struct doctor_case *c, struct doctor_finding *f)
{
    const struct sign sign = {.grade = grade_flag, .figure = FIGURE_QUEUE_LOSSES, .lasts_s = 60};
    struct episode e;
    if (!doctor_find(c, &sign, &e, f)) return;
    doctor_say(f, "This node dropped deletions that a member has not seen, because the disk of `dir` had too "
                  "little room or failed. Keys that were written earlier on that member may come back.");
    f->advice =
        "Free space on that disk: the deletions may use only half of what is free. To keep those keys "
        "deleted, empty the member's `dir` before it returns, which also discards its other writes.";
}

static enum doctor_severity grade_origins(const struct doctor_case *c, size_t second, const struct sign *sign)
{
    const int64_t origins = c->seconds[second][sign->figure];
    if (!c->origins_many || origins < c->origins_many) return DOCTOR_FINE;
    return origins < c->origins_max ? DOCTOR_NOTICE : DOCTOR_CRITICAL;
}

void doctor_origin_limit(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!doctor_find(c, &(struct sign){.grade = grade_origins, .figure = FIGURE_ORIGINS, .lasts_s = 2}, &e,
                     f))
        return;
    if (f->severity == DOCTOR_CRITICAL) f->explains = CAUSE(PEER_LAG) | CAUSE(CUT_OFF) | CAUSE(DEAD_MEMBER);
    doctor_say(f, "This node knows %s origins of at most %s. Each start while a member is away adds one.",
               COUNT(e.most[FIGURE_ORIGINS]), COUNT(c->origins_max));
    f->advice =
        "Stop any member that restarts in a loop. Start the members that are away, or use CLUSTER FORGET. "
        "Starts then reuse origins, and the number stops growing.";
}

void doctor_settings_drift(const struct doctor_case *c, struct doctor_finding *f)
{
    const struct doctor_drift *drift = &c->drift;
    const int64_t rollout_us = 10 * SECOND_US; /* a script that changes one node after the other takes less */
    if (!drift->peer || c->now_us < drift->since_us + rollout_us) return;
    f->severity = drift->has_users ? DOCTOR_WARNING : DOCTOR_NOTICE;
    f->since_us = drift->since_us;
    doctor_set_subject(f, ABOUT_PEER, &(struct doctor_name){.number = drift->peer});
    doctor_say(f, "The %s of this node and node %u differ: %s.", drift->has_users ? "ACL users" : "settings",
               drift->peer, *drift->names ? drift->names : "the names are hidden");
    f->advice = drift->is_shared
                    ? "Their configurations differ. ACL SETUSER, ACL DELUSER and CONFIG SET on one member "
                      "change all that have cluster-shared-settings."
                    : "Unless that is intended, make the same change on every node, or start all with "
                      "cluster-shared-settings yes.";
}
