/* Which roster this node states in its reports, and which it asks of the others' (crdt/partition/crdt.h).
 *
 * A write that a node has lost in a crash may reach a peer after that node has rejoined. Until that can no
 * longer happen, nothing is compacted that the write might conflict with, and the node does not continue the
 * running sums of its earlier starts. Tests: the simulator's scenarios "straggler" and "held". */
#include "cluster/internal.h"

#include "base/hash.h"
#include "cluster/origins/reuse.h"
#include "crdt/partition/derived.h"

/* Two processes with one ID dispute the roster for as long as both run, and compaction must not wait for
 * that. Rounds are counted, not seconds, so that a process that was paused still waits afterwards. */
#define DISPUTED_ROUNDS_MAX 100

static bool has_ended(const struct cluster_thread *t, const struct replog *log)
{
    return log->origin != t->origins[log->node];
}

static bool may_get_late_changes(const struct cluster_thread *t)
{
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN && has_ended(t, link->log)) return true;
    for (const struct replog *log = t->all_logs; log; log = log->next) {
        if (!has_ended(t, log)) continue;
        if (log->count && replog_at(log, log->count - 1)->position > log->complete) return true;
        if (atomic_load(&t->shared->copied_bytes) && log->tied > log->complete) return true;
    }
    return false;
}

static uint64_t find_roster(const struct cluster_thread *t)
{
    if (has_ended(t, t->own) || may_get_late_changes(t) || reuse_is_switching(t)) return CRDT_NO_ROSTER;
    uint64_t digest = hash_bytes(t->origins, sizeof t->origins, 0);
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (t->reused[node]) digest = hash_bytes(&t->reused[node], sizeof t->reused[node], digest);
    return digest > CRDT_ANY_ROSTER ? digest : ~digest;
}

/* Members that are away dispute nothing. Compaction has its own rules for them. */
static bool is_disputed(const struct cluster_thread *t)
{
    for (const struct replog *log = t->all_logs; log; log = log->next)
        if (log != t->own && log->report && replog_is_heard(t, log) &&
            log->report->roster != t->roster.stated)
            return true;
    return t->roster.stated == CRDT_NO_ROSTER;
}

void roster_begin_round(struct cluster_thread *t)
{
    struct roster *roster = &t->roster;
    struct crdt_node *node = &t->shared->crdt;
    roster->stated = find_roster(t);
    if (roster->stated != CRDT_NO_ROSTER && roster->stated != roster->last) {
        roster->last = roster->stated;
        atomic_store(&node->caught_up_with, 0);
    }
    for (struct replog *log = t->all_logs; log && roster->stated != CRDT_NO_ROSTER; log = log->next)
        log->is_stated_ended = has_ended(t, log);
    if (!is_disputed(t))
        roster->disputed_rounds = 0;
    else if (roster->disputed_rounds < DISPUTED_ROUNDS_MAX)
        roster->disputed_rounds++;
    atomic_store(&node->roster,
                 roster->disputed_rounds < DISPUTED_ROUNDS_MAX ? roster->stated : CRDT_ANY_ROSTER);
    for (unsigned id = 1; id < ORIGIN_NODES; id++) {
        const uint16_t alias = atomic_load(&node->reused[id]);
        if (t->reused[id] != (alias ? node->origins.ids[alias] : 0))
            atomic_store(&node->reused[id],
                         t->reused[id] ? origins_intern(&node->origins, t->reused[id]) : 0);
    }
}

uint64_t roster_writers(struct cluster_thread *t)
{
    const struct origins *origins = &t->shared->crdt.origins;
    struct roster *roster = &t->roster;
    const uint32_t version = atomic_load(&origins->version);
    if (version == roster->writers_version) return roster->writers;
    for (struct origin_entry entry = {0}; origins_next_changed(origins, roster->writers_version, &entry);)
        if (entry.is_kept && origin_node(entry.id) && !derived_is_origin(entry.id))
            roster->writers |= node_id_bit(origin_node(entry.id));
    roster->writers_version = version;
    return roster->writers;
}

bool roster_bars_relay(const struct cluster_thread *t, const struct replog *log)
{
    return t->spread.is_partial && has_ended(t, log) && log->is_stated_ended;
}

bool roster_is_settled(const struct cluster_thread *t)
{
    const uint64_t others = t->status->members & ~node_id_bit(t->shared->node);
    return !(others & ~atomic_load(&t->shared->crdt.caught_up_with)) && t->roster.stated != CRDT_NO_ROSTER &&
           t->roster.stated == find_roster(t);
}
