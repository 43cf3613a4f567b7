/* Rules about home keys. */
#include "doctor/internal.h"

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
