/* What has to be true once faults have ended. See placement.h.
 *
 * The oracles:
 *  - `settles`: all nodes agree on the holders, which are as many and in as many zones as the factor asks.
 *    These serve the partition, nobody else has anything of it, and side tables and replication logs are empty.
 *  - `equal`: holders have the same vectors and digests, and valid metadata. After compaction without a
 *    member, digests may differ until anti-entropy has run (docs/reference/merge-limits.md), but contents may
 *    not. The same goes for the partitions outside the ledger, whose keys still expire.
 *  - `contents`: DBSIZE counts the keys that the holders have.
 *  - `loss`: they have every write of which a copy was left after each fault. */
#include "sim/apps/placement/placement.h"

#include <inttypes.h>
#include <stdio.h>

#include "crdt/partition/internal.h"
#include "shard/shard.h"
#include "sim/format.h"
#include "sim/apps/reset.h"
#include "sim/verify/verify.h"

#define PLACED_MS    20000
#define COMPACTED_MS 90000 /* keys that were written by a wrong clock may expire late */
#define LOOK_MS      100
#define COMPARED_MS  10000 /* for each node: anti-entropy turns to another peer every five seconds */

struct unrest {
    int waited_ms;
    char text[200];
};

static bool __attribute__((format(printf, 2, 3))) explain(struct unrest *why, const char *format, ...)
{
    FORMAT_ARGS(why->text, sizeof why->text, format);
    return false;
}

static uint64_t living_nodes(struct run *run)
{
    uint64_t nodes = 0;
    FOR_PROCESSES(m, run) nodes |= m->up ? process_bit(m) : 0;
    return nodes;
}

static struct process *first_of(struct run *run, uint64_t nodes)
{
    CHECK(nodes);
    return process_at(run, __builtin_ctzll(nodes));
}

/* Of those that cluster-site names. */
static int count_sites(const struct run *run)
{
    return run->plan.settings.sites && !run->plan.settings.site_names ? run->plan.settings.sites : 1;
}

static uint64_t nodes_of_site(const struct run *run, int site)
{
    uint64_t nodes = 0;
    for (int id = 0; id < (int)ORIGIN_NODES; id++)
        if (id % count_sites(run) == site) nodes |= UINT64_C(1) << id;
    return nodes;
}

static int count_zones(const struct run *run, uint64_t nodes)
{
    const struct settings *s = &run->plan.settings;
    const int count = s->zones || !s->site_names ? s->zones : s->sites;
    uint64_t zones = 0;
    for (; nodes; nodes &= nodes - 1) zones |= UINT64_C(1) << (count ? __builtin_ctzll(nodes) % count : 0);
    return __builtin_popcountll(zones);
}

static bool is_spread_well(const struct run *run, const struct placement_map *map, uint64_t eligible,
                           uint64_t assigned)
{
    const int nodes = __builtin_popcountll(eligible);
    const int zones = count_zones(run, eligible);
    const int copies = map->factor && (int)map->factor < nodes ? (int)map->factor : nodes;
    return !(assigned & ~eligible) && __builtin_popcountll(assigned) == copies &&
           count_zones(run, assigned) == (zones < copies ? zones : copies);
}

static bool is_assigned_well(const struct run *run, const struct placement_map *map, uint64_t assigned)
{
    const uint64_t holders = map->members & ~map->witnesses;
    const uint64_t eligible = holders & ~map->draining ? holders & ~map->draining : holders;
    for (int site = 0; site < count_sites(run); site++) {
        const uint64_t nodes = nodes_of_site(run, site);
        if (!is_spread_well(run, map, eligible & nodes, assigned & nodes)) return false;
    }
    return true;
}

static bool is_placed(struct process *m, uint64_t living, struct unrest *why)
{
    const struct placement_map *map = process_map(m);
    const struct placement_map *first = process_map(first_of(m->run, living));
    if (map->members != living || map->linked != living || map->absent)
        return explain(why, "node %d has the members %" PRIx64 " and the links %" PRIx64 ", not %" PRIx64,
                       m->id, map->members, map->linked, living);
    if (map->factor != first->factor || map->draining != first->draining)
        return explain(why, "node %d disagrees on the factor, or on who drains", m->id);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const struct placement_partition *place = &map->partitions[p];
        const enum holding state = cluster_inspect(m->node->cluster).spread->partitions[p].state;
        if (place->assigned != first->partitions[p].assigned ||
            !is_assigned_well(m->run, map, place->assigned))
            return explain(why, "node %d assigns partition %u to %" PRIx64, m->id, p, place->assigned);
        if (state != (place->assigned & process_bit(m) ? HOLDING_SERVES : HOLDING_NONE))
            return explain(why, "node %d has partition %u in state %d; it is assigned to %" PRIx64, m->id, p,
                           state, place->assigned);
    }
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (map->partitions[p].serving != map->partitions[p].assigned || map->partitions[p].gaining)
            return explain(why, "node %d sees partition %u served by %" PRIx64 ", not by %" PRIx64, m->id, p,
                           map->partitions[p].serving, map->partitions[p].assigned);
    for (unsigned p = 0; p < PARTITION_COUNT && m->run->plan.settings.slots; p++)
        if (map->partitions[p].best != first->partitions[p].best)
            return explain(why, "node %d names node %u as the primary of partition %u", m->id,
                           map->partitions[p].best, p);
    if (atomic_load(&m->node->cluster->spread.moving)) return explain(why, "node %d counts moves", m->id);
    return true;
}

struct note_search {
    const struct run *run;
    struct crdt *crdt;
    bool is_found;
};

/* A key that may lack changes which were dropped after an eviction keeps its note, until it is written
 * again. */
static void find_other_note(void *context, uint8_t db, struct slice key)
{
    struct note_search *search = context;
    struct open_key k;
    key_open(&k, search->crdt, db, key);
    search->is_found |= k.has_note && !(k.note.is_behind && apps_is_evicted_apart(search->run, db, key));
}

static bool awaits_compaction(const struct process *m, unsigned partition)
{
    struct note_search search = {m->run, process_crdt(m, partition), false};
    if (crdt_queued_records(search.crdt)) return true;
    if (!crdt_side_records(search.crdt)) return false;
    if (!buffer_len(apps_evicted_keys(m->run)) || process_is_preempted(m)) return true;
    struct store_env *old = search.crdt->partition->env;
    struct store_env env = *shard_env(m->node->shards[0]);
    partition_hold(search.crdt->partition, &env);
    for (struct crdt_cursor cursor = {0}; crdt_scan(search.crdt, &cursor, find_other_note, &search);)
        continue;
    partition_hold(search.crdt->partition, old);
    return search.is_found;
}

static bool is_compact(const struct process *m, struct unrest *why)
{
    const struct cluster *cluster = m->node->cluster;
    const struct run *run = m->run;
    if (atomic_load(&cluster->staged_bytes)) return explain(why, "node %d has a staged repair", m->id);
    for (struct cluster_log_view log = {0}; cluster_inspect_next_log(cluster, &log);)
        if (log.count)
            return explain(why,
                           "node %d keeps %zu frames of node %u up to position %" PRIu64 "; %" PRIu64
                           " is complete there, and %" PRIu64 " everywhere",
                           m->id, log.count, log.node, log.received, log.complete,
                           cluster_inspect_everywhere(cluster, &log));
    for (int tag = 0; tag < placement_of(run)->tag_count; tag++) {
        const struct placed_tag *of = tag_at(run, tag);
        const struct partition *partition = m->node->partitions[of->partition];
        const struct process *holder = process_at(run, __builtin_ctzll(of->holders));
        if (tag < run->plan.settings.ledger && (awaits_compaction(m, of->partition) ||
                                                partition_expires(partition, 0) || partition->first.hidden))
            return explain(why, "node %d has not compacted {%s}: %zu side records, %zu keys with a TTL",
                           m->id, of->name, (size_t)crdt_side_records(process_crdt(m, of->partition)),
                           (size_t)partition_expires(partition, 0));
        /* A repair may end after its partition was given up. The next report starts a handover. */
        if (!(of->holders & process_bit(m)) && buffer_len(&placed(m)->copies[tag].encoded) &&
            (shared_has(&cluster->changed, of->partition) || cluster_inspect(cluster).is_collecting ||
             cluster_inspect(cluster).spread->is_due))
            return explain(why, "node %d has yet to report its copy of {%s}", m->id, of->name);
        if (of->holders & process_bit(m) &&
            !(seen_covers(&placed(m)->copies[tag].live, &placed(holder)->copies[tag].live) &&
              seen_covers(&placed(holder)->copies[tag].live, &placed(m)->copies[tag].live)))
            return explain(why, "nodes %d and %d have different vectors of {%s}", m->id, holder->id,
                           of->name);
    }
    return true;
}

static bool is_at_rest(struct run *run, bool is_compacted, struct unrest *why)
{
    const uint64_t living = living_nodes(run);
    FOR_PROCESSES(m, run) {
        if (!process_is_gone(m) && (!process_serves(m) || condition_of(m)->duty != DUTY_RUNS))
            return explain(why, "node %d does not serve, or has yet to stop", m->id);
    }
    FOR_PROCESSES(m, run)
        if (m->up && !is_placed(m, living, why)) return false;
    for (struct placed_tag *tag = placement_of(run)->tags;
         tag < placement_of(run)->tags + placement_of(run)->tag_count; tag++)
        tag->holders = process_map(first_of(run, living))->partitions[tag->partition].assigned;
    if (!is_compacted) return true;
    FOR_PROCESSES(m, run)
        if (m->up && !is_compact(m, why)) return false;
    return apps_are_idle(run) || explain(why, "a client waits");
}

void rest_await(struct run *run, bool is_compacted)
{
    const int most_ms = is_compacted ? COMPACTED_MS : PLACED_MS;
    for (struct unrest why = {0}; !is_at_rest(run, is_compacted, &why); why.waited_ms += LOOK_MS) {
        if (why.waited_ms >= most_ms)
            run_abort(run, ORACLE_SETTLES, "after %d s, %s", most_ms / 1000, why.text);
        run_wait(run, LOOK_MS);
    }
    run->result.counts.checked[ORACLE_SETTLES]++;
    run_note(run, "at rest");
}

/* ---- contents ---- */

struct comparison {
    struct run *run;
    struct process *process;
    const struct placed_tag *tag;
    bool may_differ, differs;
};

static void compare_key(void *context, uint8_t db, struct slice key)
{
    struct comparison *c = context;
    struct process *holder = first_of(c->run, c->tag->holders);
    const uint64_t digest = crdt_digest(process_crdt(holder, c->tag->partition), db, key);
    const bool is_exempt = run_exempts(c->run, EXEMPT_EQUAL_EVICTED, apps_is_evicted_apart(c->run, db, key));
    c->run->result.counts.checked[ORACLE_EQUAL] += !is_exempt;
    FOR_PROCESSES(m, c->run) {
        if (is_exempt && c->tag->holders & process_bit(m)) continue;
        const uint64_t wanted = c->tag->holders & process_bit(m) ? digest : 0;
        if (!m->up || crdt_digest(process_crdt(m, c->tag->partition), db, key) == wanted) continue;
        c->differs = true;
        if (!run_exempts(c->run, EXEMPT_EQUAL_LATER, c->may_differ && c->tag->holders & process_bit(m)))
            run_fail(c->run, ORACLE_EQUAL, NULL, "nodes %d and %d differ in %.*s", holder->id, m->id,
                     (int)key.len, key.ptr);
    }
}

/* False: a key differs between holders, which `may_differ` allows. */
static bool check_partition(struct process *m, int tag, bool may_differ)
{
    struct run *run = m->run;
    struct comparison comparison = {run, m, tag_at(run, tag), may_differ, false};
    const struct placed_tag *of = comparison.tag;
    struct crdt *crdt = process_crdt(m, of->partition);
    char complaint[300];
    if (!partition_verify(crdt_partition(crdt), complaint, sizeof complaint) ||
        !crdt_verify(crdt, complaint, sizeof complaint))
        run_fail(run, ORACLE_EQUAL, NULL, "node %d, {%s}: %s", m->id, of->name, complaint);
    for (struct crdt_cursor cursor = {0}; crdt_scan(crdt, &cursor, compare_key, &comparison);) continue;
    if (tag < run->plan.settings.ledger) { /* is_compact() has allowed no others */
        run->result.counts.checked[ORACLE_SETTLES] += !crdt_side_records(crdt);
        run->result.counts.exempt[EXEMPT_RECORD_EVICTED] += crdt_side_records(crdt);
    }
    if (!(of->holders & process_bit(m)) && buffer_len(&placed(m)->copies[tag].encoded))
        run_fail(run, ORACLE_SETTLES, NULL, "node %d has a vector of {%s}, which it does not hold", m->id,
                 of->name);
    return !comparison.differs;
}

static void check_loss(const struct process *m)
{
    for (int tag = 0; tag < placement_of(m->run)->tag_count; tag++) {
        const struct placed_tag *of = tag_at(m->run, tag);
        m->run->result.counts.checked[ORACLE_LOSS] += (of->holders & process_bit(m)) != 0;
        if (of->holders & process_bit(m) && !seen_covers(&placed(m)->copies[tag].live, &of->owed))
            run_fail(m->run, ORACLE_LOSS, NULL, "node %d lacks writes to {%s} that no fault has destroyed",
                     m->id, of->name);
    }
}

static bool has_suspended_shard(struct run *run)
{
    FOR_PROCESSES(m, run) {
        if (m->up && process_is_preempted(m)) return true;
    }
    return false;
}

static bool check_holders(struct run *run, bool may_differ)
{
    bool are_equal = true;
    while (has_suspended_shard(run)) run_wait(run, 1);
    FOR_PROCESSES(m, run) check_loss(m);
    for (int tag = 0; tag < placement_of(run)->tag_count; tag++) {
        struct store_env *envs[ORIGIN_NODES] = {0};
        const unsigned p = tag_at(run, tag)->partition;
        FOR_PROCESSES(m, run) {
            if (!m->up) continue;
            envs[m->id] = m->node->partitions[p]->env;
            partition_hold(m->node->partitions[p], shard_env(m->node->shards[0]));
        }
        FOR_PROCESSES(m, run)
            if (m->up)
                are_equal &= check_partition(
                    m, tag,
                    may_differ && (tag >= run->plan.settings.ledger || tag_at(run, tag)->was_overlooked));
        FOR_PROCESSES(m, run)
            if (m->up) partition_hold(m->node->partitions[p], envs[m->id]);
    }
    return are_equal;
}

/* Holders differ in keys that are evicted or expiring, and any of them may be asked. */
struct key_count {
    uint64_t least, most;
};

static void add_keys(struct key_count *sum, struct run *run, uint64_t holders, int partition)
{
    struct key_count keys = {UINT64_MAX, 0};
    FOR_RUNNING(m, run) {
        if (!(holders & process_bit(m))) continue;
        const struct partition *ordinary = m->node->partitions[partition];
        const uint64_t count = partition_keys(ordinary, 0) + partition_keys(ordinary->sibling, 0);
        if (count < keys.least) keys.least = count;
        if (count > keys.most) keys.most = count;
    }
    CHECK(keys.least <= keys.most);
    sum->least += keys.least;
    sum->most += keys.most;
}

static struct key_count count_keys(struct run *run, uint64_t nodes)
{
    const struct placement_map *map = process_map(first_of(run, nodes));
    struct key_count sum = {0};
    for (int p = 0; p < (int)PARTITION_COUNT; p++) add_keys(&sum, run, map->partitions[p].assigned, p);
    return sum;
}

/* The replies of these nodes together count each key once. Nothing is written, so the number can only
 * fall, unless a repair brings evicted keys back. */
static void check_key_count(struct run *run, uint64_t nodes)
{
    const struct key_count before = count_keys(run, nodes);
    uint64_t shown = 0;
    FOR_RUNNING(m, run) shown += nodes & process_bit(m) ? app_demand(m, "DBSIZE")->numbers[0] : 0;
    const struct key_count after = count_keys(run, nodes);
    const bool has_risen = after.least > before.least && run->plan.settings.eviction;
    const uint64_t least = has_risen ? before.least : after.least;
    const uint64_t most = has_risen ? after.most : before.most;
    run->result.counts.checked[ORACLE_CONTENTS]++;
    if (shown < least || shown > most)
        run_fail(run, ORACLE_CONTENTS, NULL,
                 "the nodes %#" PRIx64 " answer DBSIZE with %" PRIu64 ", not with %" PRIu64 " to %" PRIu64,
                 nodes, shown, least, most);
}

void rest_check(struct run *run)
{
    reset_fill_keys(run);
    rest_await(run, true);
    for (int ms = 0; !check_holders(run, ms < COMPARED_MS * run->plan.nodes); ms += 1000) {
        if (!ms) run_note(run, "digests differ, so anti-entropy gets time");
        for (int tag = 0; tag < run->plan.settings.ledger && !ms; tag++) {
            FOR_RUNNING(m, run) {
                if (tag_at(run, tag)->holders & process_bit(m)) clients_read(m, tag);
            }
        }
        run_wait(run, 1000);
    }
    /* A cluster client asks the nodes of one site, unless those hold nothing. */
    for (int site = 0; site < count_sites(run) && run->plan.settings.slots; site++) {
        const uint64_t nodes = living_nodes(run) & nodes_of_site(run, site);
        const struct placement_map *map = nodes ? process_map(first_of(run, nodes)) : NULL;
        if (map && (count_sites(run) == 1 || nodes & map->partitions[0].assigned))
            check_key_count(run, nodes);
    }
    FOR_RUNNING(m, run) {
        if (!run->plan.settings.slots) check_key_count(run, process_bit(m));
    }
    for (int tag = 0; tag < placement_of(run)->tag_count; tag++) tag_at(run, tag)->was_overlooked = false;
    placement_of(run)->forgotten_living = 0;
}
