/* Rules about home keys. */
#include "doctor/internal.h"

#define HOMELESS_US (5 * SECOND_US)    /* longer than an election */
#define FRAGILE_US  (10 * SECOND_US)   /* ... than a quick restart */
#define LOSS_US     (3600 * SECOND_US) /* for which a loss is reported */

void doctor_no_home(const struct doctor_case *c, struct doctor_finding *f)
{
    if (!c->homeless_since_us || c->now_us < c->homeless_since_us + HOMELESS_US) return;
    f->severity = DOCTOR_CRITICAL;
    f->since_us = c->homeless_since_us;
    f->explains = CAUSE(ERROR_WAVE);
    doctor_say(f, "This node has known no home for %s, so commands on home keys get CLUSTERDOWN.",
               TIME(c->now_us - f->since_us));
    if (c->voters) doctor_say(f, " It reaches %u of %u voters.", c->voters_in_reach, c->voters);
    f->advice = "An election needs a majority of the voters. Start those that are down, or check the "
                "network. A voter that has lost writes in a crash may vote only once it has caught up.";
    if (!c->voters)
        f->advice = "The first election waits until all seeds and members are linked. Start them, or correct "
                    "cluster-seeds.";
    if (!c->cut_voter) return;
    doctor_say(f, " It has no link to node %u, which may be the home.", c->cut_voter);
    f->advice =
        "If INFO cluster on another node names a home, check the network between this node and that one, "
        "and send clients elsewhere meanwhile. Otherwise start the voters that are down.";
}

void doctor_few_voters(const struct doctor_case *c, struct doctor_finding *f)
{
    if (!c->fragile_since_us || c->now_us < c->fragile_since_us + FRAGILE_US) return;
    const bool lacks_one = c->voters_in_reach < c->voters;
    f->severity = lacks_one ? DOCTOR_WARNING : DOCTOR_NOTICE;
    f->since_us = c->fragile_since_us;
    doctor_say(f, "Home keys stop if one voter fails: this node reaches %u of %u, and a majority is %u.",
               c->voters_in_reach, c->voters, c->voters / 2 + 1);
    f->advice = lacks_one
                    ? "Bring the missing voters back before you stop another node."
                    : "Run at least three members. The third may be a small one, with cluster-witness yes.";
}

void doctor_home_loss(const struct doctor_case *c, struct doctor_finding *f)
{
    if (!c->home_loss_us || c->now_us >= c->home_loss_us + LOSS_US) return;
    f->severity = DOCTOR_WARNING;
    f->since_us = c->home_loss_us;
    doctor_say(f,
               "Acknowledged writes to home keys may be lost: %s ago this node became the home after a "
               "majority of the voters had lost state.",
               TIME(c->now_us - f->since_us));
    f->advice =
        "Check the locks and jobs of that time. To survive a crash of all nodes, set appendonly yes and "
        "appendfsync always on each.";
}

void doctor_needs_home(const struct doctor_case *c, struct doctor_finding *f)
{
    if (!c->claims.peer) return;
    f->severity = DOCTOR_WARNING;
    f->since_us = c->claims.since_us;
    doctor_say(f, "Clients of this node and node %u may get the same job or lock. %s", c->claims.peer,
               *c->claims.text ? c->claims.text : "The keys are hidden.");
    f->advice =
        "Add the keys to cluster-home-keys, so that their commands run on one node. CONFIG SET on any "
        "member changes it for all.";
}
