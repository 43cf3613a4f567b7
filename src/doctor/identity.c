/* Rules about the cluster's name and ID. */
#include "doctor/internal.h"

void doctor_split_cluster(const struct doctor_case *c, struct doctor_finding *f)
{
    if (!c->split_since_us) return;
    f->severity = DOCTOR_CRITICAL;
    f->since_us = c->split_since_us;
    f->explains = CAUSE(DEAD_MEMBER) | CAUSE(NO_HOLDER) | CAUSE(NO_HOME) | CAUSE(PEER_LAG) | CAUSE(CUT_OFF);
    doctor_say(f, "A node in reach has another cluster ID, so there are two clusters, and their clients see "
                  "different data.");
    f->advice =
        "The trouble lines of INFO cluster name the nodes. Keep clients away from one side. Then stop its "
        "nodes and empty their data directories, or keep both sides' data with CLUSTER MERGE.";
}
