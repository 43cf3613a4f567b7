/* What LOAD STATUS says of the barrier, on every member. See members.h. */
#include "load/members/members.h"

#include <stdio.h>

const char *members_error(const struct loader *loader)
{
    static const char *const causes[BARRIER_CAUSES] = {
        [BARRIER_LOST_MEMBER] = "has stopped, or has lost a link",
        [BARRIER_NEW_MEMBER] = "has joined the cluster meanwhile",
        [BARRIER_RIVAL] = "has begun another load",
        [BARRIER_ABORTED] = "has got LOAD ABORT",
        [BARRIER_KEYS_MOVE] = "has seen the home, cluster-home-keys or a partition's holders change",
        [BARRIER_CANNOT_STORE] = "cannot write to its disk. See DOCTOR there",
        [BARRIER_NO_MEMORY] = "is out of memory",
        [BARRIER_BAD_KEY] = "cannot read one of the keys",
        [BARRIER_LOADER_FAILED] = "could not go on. See LOAD STATUS there",
    };
    struct loader_member *member = members_state(loader->shard);
    const struct barrier_notice *own = &member->orders.own;
    if (!own->cause) return "this node has restarted or joined during the load, and knows of no end";
    snprintf(member->text, sizeof member->text, "node %u %s", (unsigned)own->culprit, causes[own->cause]);
    return member->text;
}

static const char *name_nodes(struct loader_member *member, uint64_t nodes, const char *reason)
{
    size_t len = 0;
    for (; nodes && len < sizeof member->text / 2; nodes &= nodes - 1)
        len += (size_t)snprintf(member->text + len, sizeof member->text - len, "node %d, ",
                                __builtin_ctzll(nodes));
    snprintf(member->text + len, sizeof member->text - len, "%s%s", nodes ? "and others, " : "", reason);
    return member->text;
}

const char *members_find_wait(struct loader_member *member)
{
    static const char *const reasons[BARRIER_OPENS + 1] = {
        [BARRIER_IDLE] = "to have all data in place, a direct link to every member, and a home if needed",
        [BARRIER_CLOSES] = "to end running commands and any CLIENT PAUSE",
        [BARRIER_GETS_WRITES] = "to get the other members' writes",
        [BARRIER_VOTES] = "to write to disk and archive",
        [BARRIER_COMMITS] = "to write to disk and archive",
        [BARRIER_FLUSHES] = "to remove the old data",
        [BARRIER_GETS_FLUSHES] = "to remove the old data",
        [BARRIER_GETS_KEYS] = "to get the keys",
        [BARRIER_STORES] = "to write to disk and archive",
        [BARRIER_CATCHES_UP] = "to send the keys",
    };
    const struct barrier_orders *orders = &member->orders;
    if (orders->awaited & orders->absent)
        return name_nodes(member, orders->awaited & orders->absent,
                          "out of reach. Bring it back, or remove it with CLUSTER FORGET");
    if (orders->awaited && reasons[orders->own.step])
        return name_nodes(member, orders->awaited, reasons[orders->own.step]);
    if (barrier_is_in_attempt(&orders->own) || !orders->reopening) return NULL;
    return name_nodes(member, orders->reopening, "to serve clients again");
}

static void describe_attempt(const struct barrier_attempt *attempt, const char *state,
                             struct loader_status *status)
{
    status->state = state;
    status->id = attempt->source;
    status->node = barrier_coordinator(attempt);
    status->total_keys = attempt->keys;
    status->keys = 0;
    status->error = "";
}

void members_describe(const struct loader *loader, struct loader_status *status)
{
    struct loader_member *member = members_state(loader->shard);
    const struct barrier_notice *own = &member->orders.own;
    const bool has_ended = own->attempt.id && own->attempt.id == own->record.committed.id;
    if (loader_machine_is_busy(&loader->machine)) {
        if (loader->target != &loader_members_target || loader->machine.step < LOADER_CLOSING) return;
    } else if (barrier_is_in_attempt(own) || own->record.vote) {
        describe_attempt(&own->attempt,
                         own->step < BARRIER_FLUSHES    ? "closing"
                         : own->step <= BARRIER_APPLIES ? "applying"
                                                        : "ending",
                         status);
    } else if (own->step != BARRIER_IDLE ||
               (has_ended && !own->record.is_partial && member->orders.reopening)) {
        describe_attempt(&own->record.committed, "ending", status);
    } else if (own->record.is_partial && member->orders.goes_on) {
        describe_attempt(&own->record.committed, "applying", status);
    } else {
        const bool has_own_error = status->error == loader->error;
        if (member->orders.is_outdated)
            status->error = "this node has missed a load. Stop it and empty its data directory";
        else if (own->record.is_partial && !has_own_error)
            status->error = members_error(loader);
        return;
    }
    const char *wait = members_find_wait(member);
    if (wait) status->waits_for = wait;
}
