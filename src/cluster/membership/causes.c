/* What the server log and INFO say for each cause. */
#include "base/check.h"
#include "cluster/membership/membership.h"

static const char *const texts[CAUSE_COUNT] = {
    [CAUSE_NETWORK] = "The connection failed or was closed",
    [CAUSE_SECRET] = "It has another cluster-secret, and is not linked. Start all nodes with the same one",
    [CAUSE_VERSION] = "It has another replication protocol, and is not linked. See docs/operate/upgrades.md",
    [CAUSE_OLD_RELEASE] =
        ("It runs weft 0.4.0 or older, and is not linked. Upgrade through 0.5.0, or stop all "
         "nodes and start them with this version (docs/operate/upgrades.md)"),
    [CAUSE_MALFORMED] =
        "It sent an invalid message, and its link was closed. Check its version and the network",
    [CAUSE_DATABASES] = "It has another number of databases, and is not linked. Set the same on all nodes",
    [CAUSE_TLS] = "TLS failed on it",
    [CAUSE_TIMEOUT] = "It did not answer in time",
    [CAUSE_SELF] = "The address is this node's own",
    [CAUSE_OTHER_NODE] = "The address belongs to another node by now",
    [CAUSE_DUPLICATE_LINK] = "There is another link to the same node",
    [CAUSE_SEED_UNREACHABLE] = "This seed cannot be reached. Start that node, or correct cluster-seeds",
    [CAUSE_MEET_FAILED] = "CLUSTER MEET has reached nobody there. Name that node's cluster-port, too",
    [CAUSE_TOO_MANY_MEETS] = "Too many CLUSTER MEET commands are pending. Repeat this one in a few seconds",
    [CAUSE_BAD_HOST] =
        "An invalid address was ignored. Check cluster-announce-ip, or the CLUSTER MEET command",
    [CAUSE_BAD_SAVED_TABLE] = "The saved member table cannot be read. Members will be learned from peers",
    [CAUSE_DUPLICATE_ID] = "Another running process has this cluster-node-id. Give one of them its own",
    [CAUSE_WAITS_FOR_RESTORER] =
        ("It restores another part of the archive, and this node does not serve before it is linked "
         "with it. If it has stopped, start it again. Otherwise check cluster-seeds"),
    [CAUSE_WAITS_FOR_UPGRADE] =
        ("This node does not serve while a member runs weft 0.4.0 or older. Start this node "
         "with the release after that member's, or stop all older members and start them with this version"),
    [CAUSE_WAITS_FOR_DATA] =
        ("No node with data is found, though one was writing the archive. If it is gone for "
         "good, start this node again: it restores the archive then"),
    [CAUSE_NEEDS_SITE] = ("The other members have a cluster-site, so this node does not serve without one. "
                          "Set it, and restart the node"),
    [CAUSE_SILENT_MEMBER] =
        ("It confirms no changes, and their metadata has outgrown its part of cluster-backlog-size, so "
         "compaction goes on without it while it is unreachable. Bring it back, or use CLUSTER FORGET"),
    [CAUSE_PRESUMED_MEMBER] =
        ("It was a member before the restore, so compaction waits for it. Start it, check "
         "cluster-seeds, or use CLUSTER FORGET"),
};

const char *membership_cause_text(enum membership_cause cause)
{
    CHECK(cause < CAUSE_COUNT && texts[cause]);
    return texts[cause];
}
