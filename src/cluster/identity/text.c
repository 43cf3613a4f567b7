/* Names, and what operators read about a node that is no member yet. See identity.h. */
#include <ctype.h>
#include <stdio.h>

#include "base/check.h"
#include "cluster/cluster.h"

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
    [FOUNDING_WAITS_FOR_SAVING] = {"This node is preparing its data for the new cluster, and saving it",
                                   false},
    [FOUNDING_WAITS_FOR_MEMBER] = {"The cluster exists, and this node waits for a link to a member that has "
                                   "its data. If that lasts, check the members and the network",
                                   false},
    [FOUNDING_HAS_NO_SEED] =
        {"cluster-seeds names no other node. Add a member, or run CLUSTER MEET on one. " OR_CREATE, false},
    [FOUNDING_MEMBER_IS_AWAY] =
        {"A member of a cluster has dialled this node or a seed, and is out of reach now. "
         "Start it. If that cluster is gone for good, CLUSTER CREATE on one node founds a new one",
         false},
    [FOUNDING_LACKS_SOURCE] =
        {"The founding began with outside data, and no node has some of it now. Start the "
         "nodes with the same --import, and with each K of --import-share K/N",
         false},
    [FOUNDING_SEED_IS_SILENT] =
        {"It does not answer, and may have the data. Start it, or check the network. " OR_CREATE, true},
    [FOUNDING_NAMES_DIFFER] = {"It has another cluster-name. Correct that, or cluster-seeds", true},
    [FOUNDING_SEEDS_DIFFER] = {"It is new too, but has other nodes in cluster-seeds. Start a member, or give "
                               "all the same seeds. " OR_CREATE,
                               true},
    [FOUNDING_SOURCES_DIFFER] =
        {"It has other outside data, and a cluster begins with one source. Move the data of one "
         "away. For directories of 0.1.0, start the cluster once with 0.5.0",
         true},
    [FOUNDING_SOURCE_IS_REFUSED] =
        {"This node is refused: its own data can only found a cluster, and one runs already. Use "
         "weft-admin restore, or empty all members' directories. To drop this node's data, start it with "
         "cluster-join discard",
         false},
    [FOUNDING_WAITS_FOR_SHARE] = {"which has a share of the imported data. Start it with the same options",
                                  false},
    [FOUNDING_NODE_ID_IS_TAKEN] = {"It has this node's cluster-node-id. Give one of them its own", true},
    [FOUNDING_CANNOT_STORE] = {"This node cannot store the cluster's ID in `dir`", false},
};

const char *identity_describe_wait(const struct cluster *cluster, char text[IDENTITY_WAIT_TEXT])
{
    const struct identity_wait wait = atomic_load(&cluster->identity.wait);
    CHECK(wait.reason < ARRAY_LEN(waits) && wait.seed < MEMBERSHIP_SEEDS_MAX);
    const struct member_address *seed = &cluster->identity.seeds[wait.seed];
    const bool is_refused = wait.reason == FOUNDING_SEED_IS_SILENT && wait.cause != CAUSE_NETWORK;
    const char *why = is_refused ? membership_cause_text(wait.cause) : waits[wait.reason].text;
    if (waits[wait.reason].is_about_seed)
        snprintf(text, IDENTITY_WAIT_TEXT, "Seed %.64s:%u: %s", seed->host, seed->port, why);
    else if (wait.reason == FOUNDING_WAITS_FOR_SHARE)
        snprintf(text, IDENTITY_WAIT_TEXT, "This node waits for node %u, %s", wait.seed, why);
    else if (wait.reason == FOUNDING_CANNOT_STORE)
        snprintf(text, IDENTITY_WAIT_TEXT, "%s: %s", why, strerror(wait.cause));
    else
        snprintf(text, IDENTITY_WAIT_TEXT, "%s", why);
    for (char *at = text; *at; at++)
        if (*at < ' ' || *at > '~') *at = '?';
    return text;
}
