/* Names, and what operators read about a node that is no member yet. See identity.h. */
#include <ctype.h>
#include <stdio.h>

#include "base/check.h"
#include "cluster/adopt/adoption.h"

#define OR_CREATE "If there is no cluster yet, CLUSTER CREATE on one node founds it"

bool identity_is_valid_name(struct slice name)
{
    for (const char *at = name.ptr; at < name.ptr + name.len; at++)
        if (!isascii(*at) || (!isalnum(*at) && *at != '.' && *at != '-' && *at != '_')) return false;
    return name.len < CLUSTER_NAME_MAX;
}

const char *identity_stage_name(enum founding_stage stage)
{
    static const char *const names[] = {"loading", "new", "proposed", "agreed", "joining", "member"};
    CHECK(stage < ARRAY_LEN(names));
    return names[stage];
}

static const struct {
    const char *text;
    bool is_about_seed;
} waits[] = {
    [FOUNDING_WAITS_FOR_LOADING] = {"This node is reading its data directory or its archive", false},
    [FOUNDING_WAITS_FOR_NOTHING] = {"", false},
    [FOUNDING_WAITS_FOR_CALLERS] =
        {"All seeds are new. This node gives members a few seconds to dial it, and then founds a cluster",
         false},
    [FOUNDING_WAITS_FOR_FOUNDERS] = {"This node waits for its seeds to found a cluster with it. If that "
                                     "lasts, see cluster_waits_for on them",
                                     false},
    [FOUNDING_WAITS_FOR_MEMBER] = {"The cluster exists, and this node waits for a link to a member that has "
                                   "its data. If that lasts, check the members, or restart this node",
                                   false},
    [FOUNDING_HAS_NO_SEED] =
        {"cluster-seeds names no other node. Add a member, or run CLUSTER MEET on one. " OR_CREATE, false},
    [FOUNDING_SEED_IS_SILENT] =
        {"It does not answer, and may have the data. Start it, or check the network. " OR_CREATE, true},
    [FOUNDING_NAMES_DIFFER] = {"It has another cluster-name. Correct that, or cluster-seeds", true},
    [FOUNDING_SEEDS_DIFFER] = {"It is new too, but has other nodes in cluster-seeds. Start a member, or give "
                               "all the same seeds. " OR_CREATE,
                               true},
    [FOUNDING_NODE_ID_IS_TAKEN] = {"It has this node's cluster-node-id. Give one of them its own", true},
    [FOUNDING_CANNOT_STORE] = {"This node cannot store the cluster's ID in `dir`", false},
};

const char *identity_describe_wait(const struct cluster *cluster, char text[IDENTITY_WAIT_TEXT])
{
    const struct identity_wait wait = atomic_load(&cluster->identity.wait);
    CHECK(wait.reason < ARRAY_LEN(waits) && wait.seed < MEMBERSHIP_SEEDS_MAX);
    const struct member_address *seed = &cluster->adoption->seeds[wait.seed];
    const bool is_refused = wait.reason == FOUNDING_SEED_IS_SILENT && wait.cause != CAUSE_NETWORK;
    const char *why = is_refused ? membership_cause_text(wait.cause) : waits[wait.reason].text;
    if (wait.reason == FOUNDING_SEED_IS_SILENT && !is_refused &&
        atomic_load(&cluster->adoption->data) == ADOPTION_PLAIN)
        why = "It does not answer. Start it, but for a restore with an empty `dir`: its keys win over this "
              "node's. " OR_CREATE;
    if (waits[wait.reason].is_about_seed)
        snprintf(text, IDENTITY_WAIT_TEXT, "Seed %.64s:%u: %s", seed->host, seed->port, why);
    else if (wait.reason == FOUNDING_CANNOT_STORE)
        snprintf(text, IDENTITY_WAIT_TEXT, "%s: %s", why, strerror(wait.cause));
    else
        snprintf(text, IDENTITY_WAIT_TEXT, "%s", why);
    for (char *at = text; *at; at++)
        if (*at < ' ' || *at > '~') *at = '?';
    return text;
}
