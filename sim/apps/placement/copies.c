/* Where the copies of each write are: in which nodes' memory, and on which disks. See placement.h.
 *
 * The oracles:
 *  - `drop`: a node drops a partition only if other nodes have all of it, as durably as they keep anything.
 *    A copy counts as well if a fault has destroyed it, and the node cannot know that yet.
 *  - `durability`: a start finds what was durable, and after a kill every write that it had answered.
 *  - `restart`: nothing moves while nodes only restart within the grace.
 * It also keeps each tag's `owed`, which rest.c demands in the end. */
#include "sim/apps/placement/placement.h"

#include <inttypes.h>

#include "cluster/shard/peers.h"
#include "crdt/partition/derived.h"
#include "crdt/partition/internal.h"
#include "persist/wal/log.h"
#include "shard/take.h"
#include "sim/nemesis/nemesis.h"

#define MOVE_TICK_US 2000 /* while a partition with data moves, */
#define FEW_ORIGINS  3
#define FEW_LISTED   2
#define MOVE_US      30000 /* ... which is so long after each step */

struct unsynced_vector {
    uint64_t epoch; /* of the WAL, with which it becomes durable */
    struct seen seen;
};

/* ---- vectors ---- */

/* The first start of which `other` has more; -1: there is none. */
static int find_lack(const struct seen *seen, const struct seen *other)
{
    for (int start = 0; start < NEMESIS_STARTS_MAX; start++)
        if (seen->times[start] < other->times[start]) return start;
    return -1;
}

bool seen_covers(const struct seen *seen, const struct seen *other)
{
    return find_lack(seen, other) < 0;
}

static void merge(struct seen *seen, const struct seen *other)
{
    for (int start = 0; start < NEMESIS_STARTS_MAX; start++)
        if (seen->times[start] < other->times[start]) seen->times[start] = other->times[start];
}

static int start_of(const struct run *run, uint64_t origin)
{
    int start = placement_of(run)->start_count - 1;
    while (start >= 0 && placement_of(run)->starts[start].origin != origin) start--;
    return start;
}

/* Credits a vector's entry to the starts that have made the dots up to it. */
static void add_entry(const struct run *run, int tag, uint64_t origin, uint64_t time, struct seen *seen)
{
    if (derived_is_origin(origin)) return; /* keys that have left the home are not in the ledger */
    const int own = start_of(run, origin);
    CHECK(own >= 0);
    for (int index = placement_of(run)->start_count - 1; index > own; index--) {
        const struct node_start *start = &placement_of(run)->starts[index];
        for (int i = REUSE_SPANS_MAX - 1; i >= 0 && start->reused == origin; i--) {
            const struct reuse_span *span = &start->spans[tag][i];
            if (time < span->first || time > span->last || !span->first) continue;
            if (time > seen->times[index]) seen->times[index] = time;
            time = span->follows;
        }
    }
    if (time > seen->times[own]) seen->times[own] = time;
}

static void note_reused_dot(struct process *m, int tag, const struct crdt *crdt, uint64_t dot)
{
    struct node_start *start = &placement_of(m->run)->starts[placed(m)->start];
    const uint64_t before = vector_time(&crdt->seen, dot_alias(dot));
    struct reuse_span *span = start->spans[tag];
    for (; span->first && span->last != before; span++) CHECK(span + 1 < start->spans[tag] + REUSE_SPANS_MAX);
    if (!span->first) *span = (struct reuse_span){.follows = before, .first = dot_time(dot)};
    span->last = dot_time(dot);
    start->reused = dot_origin(crdt->origins, dot);
}

static int writer_of(const struct process *m, const struct crdt *crdt)
{
    const int start = start_of(m->run, crdt->origins->ids[crdt->self]);
    return start > placed(m)->start ? start : placed(m)->start;
}

int copies_writer(const struct process *m, int tag)
{
    return writer_of(m, process_crdt(m, tag_at(m->run, tag)->partition));
}

static void emit(void *context, struct crdt *crdt, struct slice change, struct slice seen, bool has_seen_more)
{
    struct process *m = context;
    const bool reuses = crdt->self != crdt->node->self && writer_of(m, crdt) == placed(m)->start;
    for (int tag = 0; change.ptr && reuses && tag < placement_of(m->run)->tag_count; tag++)
        if (tag_at(m->run, tag)->partition == crdt->partition->id)
            note_reused_dot(m, tag, crdt, crdt_change_dot(change));
    peers_emit(context, crdt, change, seen, has_seen_more);
}

uint64_t copies_own_time(const struct process *m, int tag)
{
    struct seen seen;
    copies_read(m, tag, &seen);
    return seen.times[copies_writer(m, tag)];
}

void copies_read(const struct process *m, int tag, struct seen *seen)
{
    const struct origins *origins = &m->node->cluster->crdt.origins;
    struct buffer encoded = {0};
    crdt_export_seen(process_crdt(m, tag_at(m->run, tag)->partition), &encoded);
    *seen = (struct seen){0};
    for (struct reader reader = reader_of(buffer_contents(&encoded)); reader_has_more(&reader);) {
        const uint64_t dot = read_dot(&reader);
        add_entry(m->run, tag, dot_origin(origins, dot), dot_time(dot), seen);
    }
    buffer_free(&encoded);
}

/* A fault has destroyed `lost`. Of that, only what is left somewhere is still owed. */
static void lower_owed(struct run *run, int tag, const struct seen *lost)
{
    struct seen *owed = &tag_at(run, tag)->owed;
    struct seen left = {0};
    FOR_PROCESSES(m, run) {
        if (placed(m)->copies[tag].state == HOLDING_DROPS) continue;
        merge(&left, &placed(m)->copies[tag].live);
        merge(&left, &placed(m)->copies[tag].durable);
        merge(&left, &placed(m)->copies[tag].answered);
    }
    for (int start = 0; start < NEMESIS_STARTS_MAX; start++)
        if (owed->times[start] > left.times[start] && owed->times[start] <= lost->times[start])
            owed->times[start] = left.times[start];
}

/* ---- memory and disks ---- */

static struct unsynced_vector *unsynced_of(const struct copy *copy, size_t *count)
{
    *count = buffer_len(&copy->unsynced) / sizeof(struct unsynced_vector);
    return (struct unsynced_vector *)(void *)copy->unsynced.begin;
}

static void add_unsynced(const struct process *m, struct copy *copy)
{
    const struct unsynced_vector newest = {atomic_load(&m->node->log->epochs.now), copy->live};
    size_t count;
    struct unsynced_vector *all = unsynced_of(copy, &count);
    if (count && all[count - 1].epoch == newest.epoch)
        all[count - 1] = newest;
    else
        buffer_append(&copy->unsynced, &newest, sizeof newest);
}

static void copies_look_at_log(struct process *m)
{
    const uint64_t durable = atomic_load(&m->node->log->durable);
    for (struct copy *copy = placed(m)->copies; copy < placed(m)->copies + placement_of(m->run)->tag_count;
         copy++) {
        size_t count;
        size_t synced = 0;
        struct unsynced_vector *all = unsynced_of(copy, &count);
        while (synced < count && all[synced].epoch <= durable) synced++;
        if (!synced) continue;
        copy->durable = all[synced - 1].seen;
        memmove(all, all + synced, (count - synced) * sizeof *all);
        buffer_truncate(&copy->unsynced, (count - synced) * sizeof *all);
    }
}

void copies_note_answer(struct run *run, const struct ledger_write *write)
{
    const struct process *m = placement_of(run)->starts[write->start].process;
    struct copy *copy = &placed(m)->copies[write->tag];
    const bool still_has_it = m->up && placed(m)->start <= write->start && copy->state != HOLDING_DROPS &&
                              write->time > copy->dropped_time;
    if (still_has_it && run->plan.logs[m->index] > PLAN_SAVES && write->time > copy->answered.times[write->start])
        copy->answered.times[write->start] = write->time;
}

static void look_at_copy(struct process *m, int tag, struct buffer *scratch)
{
    struct run *run = m->run;
    struct copy *copy = &placed(m)->copies[tag];
    struct seen now;
    buffer_clear(scratch);
    crdt_export_seen(process_crdt(m, tag_at(run, tag)->partition), scratch);
    if (placed(m)->has_loaded && slice_equal(buffer_contents(scratch), buffer_contents(&copy->encoded)))
        return;
    buffer_clear(&copy->encoded);
    buffer_append(&copy->encoded, scratch->begin, buffer_len(scratch));
    copies_read(m, tag, &now);
    run->result.counts.checked[ORACLE_DURABILITY] += !placed(m)->has_loaded && m->life > 1;
    const int lacking = placed(m)->has_loaded ? -1 : find_lack(&now, &copy->durable);
    if (lacking >= 0)
        run_fail(run, ORACLE_DURABILITY, NULL,
                 "node %d has started without durable writes of {%s} from node %d: it has time %" PRIu64
                 ", not %" PRIu64,
                 m->id, tag_at(run, tag)->name, placement_of(run)->starts[lacking].process->id,
                 now.times[lacking], copy->durable.times[lacking]);
    if (!placed(m)->has_loaded && !seen_covers(&now, &copy->answered))
        run_fail(run, ORACLE_DURABILITY, NULL, "node %d has started without writes of {%s} that it had answered",
                 m->id, tag_at(run, tag)->name);
    if (!seen_covers(&now, &copy->live) && copy->state != HOLDING_DROPS)
        run_fail(run, ORACLE_DROP, NULL, "node %d has lost writes of {%s} without a handover", m->id,
                 tag_at(run, tag)->name);
    copy->live = now;
    if (copy->state == HOLDING_DROPS) return;
    merge(&tag_at(run, tag)->owed, &now);
    if (process_stores(m)) add_unsynced(m, copy);
}

/* A partition that is locked may be in the middle of an operation, which is not in the WAL yet. */
static void copies_look_at_shards(struct process *m)
{
    struct buffer *scratch = &placement_of(m->run)->scratch;
    if (!atomic_load(&m->node->cluster->is_loaded)) return;
    for (int tag = 0; tag < placement_of(m->run)->tag_count; tag++)
        if (!placed(m)->has_loaded ||
            !take_word(m->node, m->node->partitions[tag_at(m->run, tag)->partition]))
            look_at_copy(m, tag, scratch);
    placed(m)->has_loaded = true;
}

static void destroy(struct process *m, int tag, struct seen *seen)
{
    struct node_start *start = &placement_of(m->run)->starts[placed(m)->start];
    merge(&start->destroyed[tag], seen);
    start->destroyed_us = run_now_us(m->run);
    *seen = (struct seen){0};
}

static void copies_process_ends(struct process *m, bool loses_power)
{
    /* A sync that fails may drop pages that were written. */
    const bool keeps_pages = !loses_power && !nemesis_has_ailed(m->run, AILS_DISK, LONG_AGO_US) &&
                             nemesis_of(m->run)->noise_until_us == LONG_AGO_US;
    for (int tag = 0; tag < placement_of(m->run)->tag_count; tag++) {
        struct copy *copy = &placed(m)->copies[tag];
        struct seen lost = copy->live;
        merge(&lost, &copy->answered); /* it may not have loaded those yet */
        if (!process_stores(m)) destroy(m, tag, &copy->live);
        if (!keeps_pages) copy->answered = (struct seen){0};
        copy->live = (struct seen){0};
        copy->own_time = copy->dropped_time = 0;
        copy->state = HOLDING_SERVES;
        buffer_clear(&copy->unsynced);
        lower_owed(m->run, tag, &lost);
    }
}

static void copies_disk_is_wiped(struct process *m)
{
    for (int tag = 0; tag < placement_of(m->run)->tag_count && process_stores(m); tag++) {
        struct seen lost = placed(m)->copies[tag].durable;
        merge(&lost, &placed(m)->copies[tag].answered);
        placed(m)->copies[tag].answered = (struct seen){0};
        destroy(m, tag, &placed(m)->copies[tag].durable);
        lower_owed(m->run, tag, &lost);
    }
}

static void look_at_members(struct run *run)
{
    struct placement *placement = placement_of(run);
    uint64_t known = UINT64_MAX;
    FOR_RUNNING(m, run)
        known &= atomic_load(&m->node->cluster->members) & ~atomic_load(&m->node->cluster->silent);
    FOR_PROCESSES(m, run) {
        if (known & process_bit(m) || process_is_gone(m) || condition_of(m)->duty == DUTY_RETIRES) continue;
        for (int tag = 0; tag < placement->tag_count; tag++) {
            const struct copy *copy = &placed(m)->copies[tag];
            placement->tags[tag].was_overlooked |=
                process_serves(m) || !seen_covers(&(struct seen){0}, &copy->durable);
        }
    }
}

/* ---- moves ---- */

static void check_drop(struct process *m, int tag)
{
    struct run *run = m->run;
    struct copy *copy = &placed(m)->copies[tag];
    struct seen kept = {0};
    struct seen lost = {0};
    FOR_PROCESSES(other, run) {
        const struct copy *theirs = &placed(other)->copies[tag];
        if (other != m && theirs->state != HOLDING_DROPS)
            merge(&kept, process_stores(other) ? &theirs->durable : &theirs->live);
    }
    for (int index = 0; index < placement_of(run)->start_count; index++) {
        const struct node_start *start = &placement_of(run)->starts[index];
        const int known = start_of(run, cluster_inspect(m->node->cluster).origins[start->process->id]);
        if (start->destroyed_us >= copy->sealed_us && known >= 0 && known <= index)
            merge(&lost, &start->destroyed[tag]);
    }
    merge(&kept, &lost);
    const int lacking = find_lack(&kept, &copy->live);
    if (lacking >= 0)
        run_fail(run, ORACLE_DROP, NULL,
                 "node %d drops {%s}, but no other node keeps all its writes from node %d", m->id,
                 tag_at(run, tag)->name, placement_of(run)->starts[lacking].process->id);
    run->result.counts.checked[ORACLE_DROP]++;
    copy->own_time = 0;
    copy->durable = copy->answered = (struct seen){0};
    buffer_clear(&copy->unsynced);
    lower_owed(run, tag, &lost);
}

static void note_move(struct process *m, int tag)
{
    static const char *const names[] = {"serves", "has none of", "gains", "seals", "has finalized", "drops"};
    struct run *run = m->run;
    const struct move *awaited = placement_of(run)->awaited;
    const enum holding state = placed(m)->copies[tag].state;
    NOTE_TAG(run, tag, "  node %d %s it", m->id, names[state]);
    placement_of(run)->move = (struct move){m, tag, state, run_now_us(run)};
    if (awaited && awaited->state == state && (!awaited->process || awaited->process == m) &&
        (awaited->tag < 0 || awaited->tag == tag))
        placement_of(run)->awaited = NULL;
}

static void copies_look_at_placement(struct process *m)
{
    struct run *run = m->run;
    for (int tag = 0; tag < placement_of(run)->tag_count; tag++) {
        struct copy *copy = &placed(m)->copies[tag];
        const unsigned partition = tag_at(run, tag)->partition;
        const enum holding state = cluster_inspect(m->node->cluster).spread->partitions[partition].state;
        if (state == copy->state) continue;
        copy->state = state;
        note_move(m, tag);
        if (state == HOLDING_SEALED) copy->sealed_us = run_now_us(run);
        if (state == HOLDING_DROPS && copy->own_time) copy->dropped_time = copy->own_time;
        if (state == HOLDING_DROPS) check_drop(m, tag);
        if (placement_of(run)->is_frozen && (state == HOLDING_SERVES || state == HOLDING_DROPS) &&
            (state == HOLDING_DROPS || !(tag_at(run, tag)->holders & process_bit(m))))
            run_fail(run, ORACLE_RESTART, NULL,
                     "node %d %s {%s}, though nodes have only restarted within the grace", m->id,
                     state == HOLDING_DROPS ? "drops" : "serves", tag_at(run, tag)->name);
    }
}

static bool has_moved(const void *placement)
{
    return !((const struct placement *)placement)->awaited;
}

bool placement_await(struct run *run, struct move move, int most_ms)
{
    placement_of(run)->awaited = &move;
    const bool has_happened = run_await(run, most_ms, has_moved, placement_of(run));
    placement_of(run)->awaited = NULL;
    return has_happened;
}

bool placement_is_moving(const struct run *run)
{
    return run_now_us(run) < placement_of(run)->move.at_us + MOVE_US;
}

uint64_t placement_victim(struct run *run, bool is_heir)
{
    const struct move *move = placement_of(run) ? &placement_of(run)->move : NULL;
    if (!move || !move->process || !move->process->up || move->at_us < run_now_us(run) - 1000000)
        return process_bit(process_at(run, draw_between(&run->faults, 1, run->plan.nodes)));
    uint64_t assigned = process_map(move->process)->partitions[tag_at(run, move->tag)->partition].assigned;
    while (assigned & (assigned - 1) && draw_one_in(&run->faults, 2)) assigned &= assigned - 1;
    return is_heir ? assigned & -assigned : process_bit(move->process);
}

/* ---- the checker ---- */

static void note_start(struct process *m)
{
    struct placement *placement = placement_of(m->run);
    CHECK(placement->start_count < NEMESIS_STARTS_MAX);
    if (!placement->start_count) ledger_new_id(m->run); /* 0 stands for none */
    for (; placement->tag_count < apps_tag_count(m->run); placement->tag_count++) {
        placement->tags[placement->tag_count].name = apps_tag(m->run, placement->tag_count);
        placement->tags[placement->tag_count].partition = apps_partition(m->run, placement->tag_count);
    }
    placed(m)->has_loaded = false;
    placed(m)->start = placement->start_count++;
    placement->starts[placed(m)->start].process = m;
    placement->starts[placed(m)->start].origin = cluster_origin(m->node->cluster);
    if (!m->run->plan.settings.origins) return;
    CHECK(m->node->cluster->crdt.emit == peers_emit && m->node->cluster->crdt.context == m);
    m->node->cluster->crdt.emit = emit;
    m->node->cluster->origins_kept = FEW_ORIGINS;
    m->node->cluster->origins_listed = FEW_LISTED;
}

static void note_new_origin(struct process *m)
{
    struct placement *placement = placement_of(m->run);
    const uint16_t alias = atomic_load(&m->node->cluster->reused_alias);
    const uint64_t origin = m->node->cluster->crdt.origins.ids[alias];
    if (!alias || start_of(m->run, origin) >= 0) return;
    CHECK(placement->start_count < NEMESIS_STARTS_MAX);
    run_note(m->run, "  node %d takes a new origin", m->id);
    nemesis_of(m->run)->starts++;
    placement->starts[placement->start_count].process = m;
    placement->starts[placement->start_count++].origin = origin;
}

static void on_process(struct process *m, enum process_event event)
{
    if (event == PROCESS_STARTED) note_start(m);
    if ((event == PROCESS_CRASHES || event == PROCESS_STOPS) && m->up)
        copies_process_ends(m, event == PROCESS_CRASHES && m->loses_power);
    if (event == PROCESS_WIPED) copies_disk_is_wiped(m);
}

static void on_step(struct process *m, int actor)
{
    if (actor < RUN_SHARDS_MAX) copies_look_at_shards(m);
    if (actor == RUN_LOG) copies_look_at_log(m);
    if (actor == RUN_CLUSTER) note_new_origin(m);
    if (actor == RUN_CLUSTER) copies_look_at_placement(m);
}

static void on_tick(struct run *run)
{
    look_at_members(run);
    if (run->has_load && placement_is_moving(run)) run->next_tick_us = run_now_us(run) + MOVE_TICK_US;
}

static bool applies(const struct plan *plan)
{
    return plan->has_apps && plan->is_cluster;
}

const struct checker placement_checker = {.applies = applies,
                                          .state_bytes = sizeof(struct placement),
                                          .on_process = on_process,
                                          .on_step = on_step,
                                          .on_tick = on_tick,
                                          .at_rest = rest_check};
