/* What has to be true once faults have ended. See fleet.h.
 *
 * The oracles:
 *  - `settles`: all nodes agree on the holders, which are as many and in as many zones as the factor asks.
 *    These serve the partition, nobody else has anything of it, and side tables and replication logs are empty.
 *  - `equal`: holders have the same vectors and digests, and valid metadata. After compaction without a
 *    member, digests may differ until anti-entropy has run (docs/replication.md), but contents may not.
 *  - `loss`: they have every write of which a copy was left after each fault. */
#include "sim/spread/fleet.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "cluster/inspect.h"
#include "shard/shard.h"

#define PLACED_MS    20000
#define COMPACTED_MS 90000 /* keys that were written by a wrong clock may expire late */
#define LOOK_MS      100
#define COMPARED_MS  10000 /* for each node: anti-entropy turns to another peer every five seconds */

struct unrest {
    char text[200];
};

static bool __attribute__((format(printf, 2, 3))) explain(struct unrest *why, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(why->text, sizeof why->text, format, args);
    va_end(args);
    return false;
}

static uint64_t living_nodes(struct fleet *fleet)
{
    uint64_t nodes = 0;
    FOR_MACHINES(m, fleet) nodes |= m->node ? machine_bit(m) : 0;
    return nodes;
}

static struct machine *first_of(struct fleet *fleet, uint64_t nodes)
{
    CHECK(nodes);
    return &fleet->machines[__builtin_ctzll(nodes)];
}

static int count_zones(const struct fleet *fleet, uint64_t nodes)
{
    uint64_t zones = 0;
    for (; nodes; nodes &= nodes - 1)
        zones |= UINT64_C(1) << (fleet->plan.zones ? __builtin_ctzll(nodes) % fleet->plan.zones : 0);
    return __builtin_popcountll(zones);
}

static bool is_assigned_well(const struct fleet *fleet, const struct placement_map *map, uint64_t assigned)
{
    const uint64_t eligible = map->members & ~map->draining ? map->members & ~map->draining : map->members;
    const int nodes = __builtin_popcountll(eligible);
    const int zones = count_zones(fleet, eligible);
    const int copies = map->factor && (int)map->factor < nodes ? (int)map->factor : nodes;
    return !(assigned & ~eligible) && __builtin_popcountll(assigned) == copies &&
           count_zones(fleet, assigned) == (zones < copies ? zones : copies);
}

static bool is_placed(struct machine *m, uint64_t living, struct unrest *why)
{
    const struct placement_map *map = machine_map(m);
    const struct placement_map *first = machine_map(first_of(m->fleet, living));
    if (map->members != living || map->linked != living || map->absent)
        return explain(why, "node %d has the members %" PRIx64 " and the links %" PRIx64 ", not %" PRIx64,
                       m->id, map->members, map->linked, living);
    if (map->factor != first->factor || map->draining != first->draining)
        return explain(why, "node %d disagrees on the factor, or on who drains", m->id);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const struct placement_partition *place = &map->partitions[p];
        const enum holding state = cluster_inspect(m->node->cluster).spread->partitions[p].state;
        if (place->assigned != first->partitions[p].assigned ||
            !is_assigned_well(m->fleet, map, place->assigned))
            return explain(why, "node %d assigns partition %u to %" PRIx64, m->id, p, place->assigned);
        if (state != (place->assigned & machine_bit(m) ? HOLDING_SERVES : HOLDING_NONE))
            return explain(why, "node %d has partition %u in state %d; it is assigned to %" PRIx64, m->id, p,
                           state, place->assigned);
    }
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (map->partitions[p].serving != map->partitions[p].assigned || map->partitions[p].gaining)
            return explain(why, "node %d sees partition %u served by %" PRIx64 ", not by %" PRIx64, m->id, p,
                           map->partitions[p].serving, map->partitions[p].assigned);
    if (atomic_load(&m->node->cluster->spread.moving)) return explain(why, "node %d counts moves", m->id);
    return true;
}

static bool is_compact(const struct machine *m, struct unrest *why)
{
    const struct cluster *cluster = m->node->cluster;
    const struct fleet *fleet = m->fleet;
    if (atomic_load(&cluster->staged_bytes)) return explain(why, "node %d has a staged repair", m->id);
    for (struct cluster_log_view log = {0}; cluster_inspect_next_log(cluster, &log);)
        if (log.count)
            return explain(why,
                           "node %d keeps %zu frames of node %u up to position %" PRIu64 "; %" PRIu64
                           " is complete there, and %" PRIu64 " everywhere",
                           m->id, log.count, log.node, log.received, log.complete,
                           cluster_inspect_everywhere(cluster, &log));
    for (int tag = 0; tag < fleet->plan.tags; tag++) {
        const struct fleet_tag *of = &fleet->tags[tag];
        const struct partition *partition = m->node->partitions[of->partition];
        const struct machine *holder = &fleet->machines[__builtin_ctzll(of->holders)];
        if (crdt_side_records(machine_crdt(m, of->partition)) || partition_expires(partition, 0) ||
            partition->first.hidden)
            return explain(why, "node %d has not compacted {%s}", m->id, of->name);
        /* A repair may end after its partition was given up. The next report starts a handover. */
        if (!(of->holders & machine_bit(m)) && buffer_len(&m->copies[tag].encoded) &&
            (shared_has(&cluster->changed, of->partition) || cluster_inspect(cluster).is_collecting ||
             cluster_inspect(cluster).spread->is_due))
            return explain(why, "node %d has yet to report its copy of {%s}", m->id, of->name);
        if (of->holders & machine_bit(m) && !(seen_covers(&m->copies[tag].live, &holder->copies[tag].live) &&
                                              seen_covers(&holder->copies[tag].live, &m->copies[tag].live)))
            return explain(why, "nodes %d and %d have different vectors of {%s}", m->id, holder->id,
                           of->name);
    }
    return true;
}

static bool is_at_rest(struct fleet *fleet, bool is_compacted, struct unrest *why)
{
    const uint64_t living = living_nodes(fleet);
    FOR_MACHINES(m, fleet) {
        if ((m->node || !m->is_gone) && (!machine_serves(m) || m->retires || m->restarts_at_us))
            return explain(why, "node %d does not serve, or has yet to stop", m->id);
    }
    FOR_MACHINES(m, fleet)
        if (m->node && !is_placed(m, living, why)) return false;
    for (struct fleet_tag *tag = fleet->tags; tag < fleet->tags + fleet->plan.tags; tag++)
        tag->holders = machine_map(first_of(fleet, living))->partitions[tag->partition].assigned;
    if (!is_compacted) return true;
    FOR_MACHINES(m, fleet)
        if (m->node && !is_compact(m, why)) return false;
    return clients_are_idle(fleet) || explain(why, "a client waits");
}

void rest_await(struct fleet *fleet, bool is_compacted)
{
    const int most_ms = is_compacted ? COMPACTED_MS : PLACED_MS;
    struct unrest why;
    for (int waited_ms = 0; !is_at_rest(fleet, is_compacted, &why); waited_ms += LOOK_MS) {
        if (waited_ms >= most_ms) fleet_fail(fleet, "settles", "after %d s, %s", most_ms / 1000, why.text);
        fleet_wait(fleet, LOOK_MS);
    }
    fleet_note(fleet, "at rest");
}

/* ---- contents ---- */

struct comparison {
    struct fleet *fleet;
    struct machine *machine;
    const struct fleet_tag *tag;
    bool may_differ, differs;
};

static void compare_key(void *context, uint8_t db, struct slice key)
{
    struct comparison *c = context;
    struct machine *holder = first_of(c->fleet, c->tag->holders);
    const uint64_t digest = crdt_digest(machine_crdt(holder, c->tag->partition), db, key);
    FOR_MACHINES(m, c->fleet) {
        const uint64_t wanted = c->tag->holders & machine_bit(m) ? digest : 0;
        if (!m->node || crdt_digest(machine_crdt(m, c->tag->partition), db, key) == wanted) continue;
        c->differs = true;
        if (!c->may_differ || !(c->tag->holders & machine_bit(m)))
            fleet_fail(c->fleet, "equal", "nodes %d and %d differ in %.*s", holder->id, m->id, (int)key.len,
                       key.ptr);
    }
}

/* False: a key differs between holders, which `may_differ` allows. */
static bool check_partition(struct machine *m, int tag, bool may_differ)
{
    struct fleet *fleet = m->fleet;
    struct comparison comparison = {fleet, m, &fleet->tags[tag], may_differ, false};
    const struct fleet_tag *of = comparison.tag;
    struct crdt *crdt = machine_crdt(m, of->partition);
    char complaint[300];
    if (!partition_verify(crdt_partition(crdt), complaint, sizeof complaint) ||
        !crdt_verify(crdt, complaint, sizeof complaint))
        fleet_fail(fleet, "equal", "node %d, {%s}: %s", m->id, of->name, complaint);
    for (struct crdt_cursor cursor = {0}; crdt_scan(crdt, &cursor, compare_key, &comparison);) continue;
    if (!(of->holders & machine_bit(m)) && buffer_len(&m->copies[tag].encoded))
        fleet_fail(fleet, "settles", "node %d has a vector of {%s}, which it does not hold", m->id, of->name);
    return !comparison.differs;
}

static void check_loss(const struct machine *m)
{
    for (int tag = 0; tag < m->fleet->plan.tags; tag++) {
        const struct fleet_tag *of = &m->fleet->tags[tag];
        if (of->holders & machine_bit(m) && !seen_covers(&m->copies[tag].live, &of->owed))
            fleet_fail(m->fleet, "loss", "node %d lacks writes to {%s} that no fault has destroyed", m->id,
                       of->name);
    }
}

static bool has_suspended_shard(struct fleet *fleet)
{
    FOR_MACHINES(m, fleet) {
        for (int i = 0; i < FLEET_SHARDS_MAX; i++)
            if (m->threads[i].fiber) return true;
    }
    return false;
}

static bool check_holders(struct fleet *fleet, bool may_differ)
{
    bool are_equal = true;
    while (has_suspended_shard(fleet)) fleet_wait(fleet, 1);
    FOR_MACHINES(m, fleet) check_loss(m);
    for (int tag = 0; tag < fleet->plan.tags; tag++) {
        struct store_env *envs[ORIGIN_NODES] = {0};
        const unsigned p = fleet->tags[tag].partition;
        FOR_MACHINES(m, fleet) {
            if (!m->node) continue;
            envs[m->id] = m->node->partitions[p]->env;
            partition_hold(m->node->partitions[p], shard_env(m->node->shards[0]));
        }
        FOR_MACHINES(m, fleet)
            if (m->node) are_equal &= check_partition(m, tag, may_differ);
        FOR_MACHINES(m, fleet)
            if (m->node) partition_hold(m->node->partitions[p], envs[m->id]);
    }
    return are_equal;
}

void rest_check(struct fleet *fleet)
{
    fleet->plan.preempt_permille = 0;
    if (check_holders(fleet, fleet->has_overlooked_node)) return;
    fleet_note(fleet, "digests differ, so anti-entropy gets time");
    for (int tag = 0; tag < fleet->plan.tags; tag++) {
        FOR_MACHINES(m, fleet)
            if (fleet->tags[tag].holders & machine_bit(m)) clients_read(m, tag);
    }
    fleet_wait(fleet, COMPARED_MS * fleet->plan.nodes);
    check_holders(fleet, false);
}
