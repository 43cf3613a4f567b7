/* weft-admin remove. A running node decides itself whether it may leave (CLUSTER DRAIN STATUS). One that does
 * not answer is forgotten, if the others have lost it too and can do without it. */
#include "tools/admin/cluster.h"
#include "tools/admin/commands.h"
#include "tools/admin/options.h"
#include "tools/admin/run.h"

#define ELECTION_MS 5000 /* for so long, a refusal may only be due to an election or a start */

/* That member's state of the node, or NULL if it does not list it. */
static const char *state_seen_by(struct client *member, int id)
{
    EACH(pairs, CALL(member, "CLUSTER", "PLACEMENT")) {
        const json_t *row = map_of_pairs(pairs);
        if (number_at(row, "id") == id) return text_at(row, "state");
    }
    return NULL;
}

static json_t *drain_status(struct client *node)
{
    const json_t *reply = TRY(node, "CLUSTER", "DRAIN", "STATUS");
    if (client_got(node, "ERR syntax"))
        fail("%s cannot tell whether it may leave: this needs weft 0.5.0", node->name);
    if (!reply) fail("%s", client_error(node));
    return map_of_pairs(reply);
}

static void explain_drain(void *node)
{
    say("A drain that has begun goes on. CLUSTER DRAIN CANCEL on %s ends it.", ((struct client *)node)->name);
}

static void drain_and_stop(const struct member *leaving)
{
    struct client *node = leaving->client;
    POLL(polling) {
        const json_t *drain = drain_status(node);
        if (!has(drain, "state", "none") || number_at(drain, "may_leave")) break;
        if (now_ms() - polling.began_ms > ELECTION_MS || is_overdue(polling.began_ms))
            fail("node %d may not leave: %s", leaving->id, text_at(drain, "why_not_leave"));
    }
    plan("Drain node %d (%s), until the others have its data and can do without its vote.", leaving->id,
         node->name);
    plan("STOP it, and remove it from the cluster.");
    confirm(true);

    run_on_failure(explain_drain, node);
    POLL(polling) {
        const json_t *drain = drain_status(node);
        if (has(drain, "state", "none"))
            CALL(node, "CLUSTER", "DRAIN", number_at(drain, "needs_keep") ? "KEEP" : NULL);
        if (has(drain, "state", "drained")) {
            TRY(node, "SHUTDOWN", "SAFE");
            if (!node->was_refused) break;
            const char *error = client_error(node);
            if (has(drain_status(node), "state", "drained")) fail("%s", error);
        }
        progress("%ld partitions left; %s", number_at(drain, "partitions"), text_at(drain, "why_not_leave"));
    }
    run_on_failure(NULL, NULL);
}

/* What speaks against forgetting the node, by that member; or NULL. */
static const char *objection_of(const struct member *member, int id)
{
    if (cluster_probe(member))
        return cluster_is_lost(member->state) ? NULL : format("node %d does not answer either", member->id);
    const char *state = state_seen_by(member->client, id);
    if (state && !cluster_is_lost(state))
        fail("node %d is in contact with node %d, but does not answer here; connect to it with -h and -p", id,
             member->id);
    const json_t *info = client_info(member->client, "cluster");
    if (!has(info, "cluster_home_keys", "") && !number_at(info, "cluster_home"))
        return "there is no home, so it may have acknowledged writes that the others lack";
    if (number_at(info, "cluster_partitions_unserved") || number_at(info, "cluster_partitions_missing"))
        return "some partitions have no other holder, so their keys would be lost";
    return NULL;
}

static void confirm_forgetting(const struct cluster *cluster, int id)
{
    EACH_MEMBER(member, cluster) {
        const char *objection = member->id == id ? NULL : objection_of(member, id);
        if (objection && !options.force)
            fail("node %d is not removed: %s. Start it, or use --force", id, objection);
        if (objection) warn("%s", objection);
    }
    plan("FORGET node %d, with any writes that only it has. It must be stopped, not just cut off.", id);
    confirm(true);
}

static void await_removal(struct client *member, int id)
{
    POLL(polling) {
        const char *state = state_seen_by(member, id);
        if (!state) break;
        /* CLUSTER PLACEMENT can still list a node that has just been forgotten. */
        if (cluster_is_lost(state) && !TRY(member, "CLUSTER", "FORGET", format("%d", id)) &&
            !client_got(member, "ERR Unknown node"))
            fail("%s", client_error(member));
        if (is_overdue(polling.began_ms))
            fail("node %d is still a member (%s); if a supervisor restarts it, turn that off", id, state);
        progress("waiting for node %d to leave", id);
    }
}

static void await_rebalancing(struct client *member, int id)
{
    POLL(polling) {
        const json_t *info = client_info(member, "cluster");
        const bool votes = number_at(info, "cluster_home") &&
                           strstr(format(",%s,", text_at(info, "cluster_home_voters")), format(",%d,", id));
        const int64_t moving = number_at(info, "cluster_partitions_moving");
        if (state_seen_by(member, id))
            fail("node %d is a member again; if a supervisor restarts it, turn that off", id);
        if (!votes && !moving) return;
        progress("%ld partitions are moving%s", moving, votes ? "; the voters are changing" : "");
    }
}

void admin_remove(void)
{
    struct cluster cluster;
    const struct member *leaving = NULL, *staying = NULL;
    if (!options.argument) fail_usage("remove needs a node ID");
    const int id = (int)options_number(options.argument, MEMBERS_MAX - 1, "the node ID");
    cluster_connect(&cluster);
    if (cluster.is_standalone) fail("%s is not a member of a cluster", cluster.entry->name);
    bool lacks_others = false;
    EACH_MEMBER(member, &cluster) {
        if (member->id == id)
            leaving = member;
        else if (cluster_is_lost(member->state))
            lacks_others = true;
        else if (member->client == cluster.entry || (!staying && !cluster_probe(member)))
            staying = member;
    }
    put_number(run_result(), "node", id);
    json_object_set_new(run_result(), "was_member", json_boolean(leaving));
    if (!leaving) {
        say("Node %d is not a member.", id);
        return;
    }
    const char *error = cluster_probe(leaving);
    if (error && leaving->client->was_refused) fail("%s", error);
    if (error) {
        say("Node %d does not answer (%s).", id, error);
        confirm_forgetting(&cluster, id);
    } else {
        drain_and_stop(leaving);
    }
    if (!staying) warn("no other member answers here; check on one of them that node %d has left", id);
    if (staying) await_removal(staying->client, id);
    /* Partitions that are assigned to another absent member would never arrive. */
    if (staying && !lacks_others) await_rebalancing(staying->client, id);
    say("Removed node %d. Take it out of cluster-seeds, and disable its service: it would join again.", id);
}
