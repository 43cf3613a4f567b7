/* The rule about settings that contradict `topology`. They are no errors, since a change of topology passes
 * through them. Tests: test/blackbox/config/topology_directive_test.py. */
#include "doctor/internal.h"

void doctor_topology_conflict(const struct doctor_case *c, struct doctor_finding *f)
{
    enum doctor_severity severity = DOCTOR_WARNING;
    if (c->is_consistent && !c->has_all_at_home) {
        doctor_say(f,
                   "The topology is consistent, but cluster-home-keys is not *. Concurrent writes to other "
                   "keys are merged, so two clients can get the same lock or job.");
        f->advice = "Run CONFIG SET cluster-home-keys \"*\", or change the topology to active-active.";
    } else if ((c->is_active_active || c->is_partitioned) && c->has_all_at_home) {
        doctor_say(
            f,
            "The topology is %s, but cluster-home-keys is *. Every node holds all keys, and every write "
            "needs a majority.",
            c->is_partitioned ? "partitioned" : "active-active");
        f->advice = "List only locks and queues in cluster-home-keys, or change the topology to consistent.";
    } else if (c->is_partitioned && !c->has_factor) {
        doctor_say(f, "The topology is partitioned, but cluster-replication-factor is all, so every node "
                      "holds all keys.");
        f->advice = "Run CONFIG SET cluster-replication-factor 2, or change the topology to active-active.";
    } else if ((c->is_active_active || c->is_consistent) && c->has_factor) {
        doctor_say(f, "The topology is %s, but cluster-replication-factor is not all. %s",
                   c->is_consistent ? "consistent" : "active-active",
                   c->is_consistent ? "That saves no memory, since every node holds all home keys."
                                    : "A node that is cut off may serve only its share of the keys.");
        f->advice = "Run CONFIG SET cluster-replication-factor all, or change the topology to partitioned.";
    } else if (c->is_consistent && !c->syncs_always) {
        severity = DOCTOR_NOTICE;
        doctor_say(
            f, "The topology is consistent, but this node does not sync each write. If a majority crashes, "
               "acknowledged writes can be lost.");
        f->advice = "Set appendonly yes and appendfsync always, unless you have chosen speed over that.";
    } else {
        return;
    }
    f->severity = severity;
    f->since_us = c->started_us;
}
