/* Where the copies of each write are: in which nodes' memory, and on which disks. See fleet.h.
 *
 * The oracles:
 *  - `drop`: a node drops a partition only if other nodes have all of it, as durably as they keep anything.
 *    A copy counts as well if a fault has destroyed it, and the node cannot know that yet.
 *  - `durability`: a start finds what was durable.
 *  - `restart`: nothing moves while the fleet is frozen.
 * It also keeps each tag's `owed`, which rest.c demands in the end. */
#include "sim/spread/fleet.h"

#include "cluster/inspect.h"
#include "persist/wal/log.h"
#include "shard/take.h"

struct unsynced_vector {
    uint64_t epoch; /* of the WAL, with which it becomes durable */
    struct seen seen;
};

/* ---- vectors ---- */

/* The first start of which `other` has more; -1: there is none. */
static int find_lack(const struct seen *seen, const struct seen *other)
{
    for (int start = 0; start < FLEET_STARTS_MAX; start++)
        if (seen->times[start] < other->times[start]) return start;
    return -1;
}

bool seen_covers(const struct seen *seen, const struct seen *other)
{
    return find_lack(seen, other) < 0;
}

static void merge(struct seen *seen, const struct seen *other)
{
    for (int start = 0; start < FLEET_STARTS_MAX; start++)
        if (seen->times[start] < other->times[start]) seen->times[start] = other->times[start];
}

static int start_of(const struct fleet *fleet, uint64_t origin)
{
    int start = fleet->start_count - 1;
    while (start >= 0 && fleet->starts[start].origin != origin) start--;
    return start;
}

void copies_read(const struct machine *m, int tag, struct seen *seen)
{
    const struct origins *origins = &m->node->cluster->crdt.origins;
    struct buffer encoded = {0};
    crdt_export_seen(machine_crdt(m, m->fleet->tags[tag].partition), &encoded);
    *seen = (struct seen){0};
    for (struct reader reader = reader_of(buffer_contents(&encoded)); reader_has_more(&reader);) {
        const uint64_t dot = read_dot(&reader);
        const int start = start_of(m->fleet, dot_origin(origins, dot));
        CHECK(start >= 0);
        seen->times[start] = dot_time(dot);
    }
    buffer_free(&encoded);
}

static bool stores(const struct machine *m)
{
    return m->fleet->plan.storage[m->id] != STORES_NOTHING;
}

/* A fault has destroyed `lost`. Of that, only what is left somewhere is still owed. */
static void lower_owed(struct fleet *fleet, int tag, const struct seen *lost)
{
    struct seen *owed = &fleet->tags[tag].owed;
    struct seen left = {0};
    FOR_MACHINES(m, fleet) {
        if (m->copies[tag].state == HOLDING_DROPS) continue;
        merge(&left, &m->copies[tag].live);
        merge(&left, &m->copies[tag].durable);
    }
    for (int start = 0; start < FLEET_STARTS_MAX; start++)
        if (owed->times[start] > left.times[start] && owed->times[start] <= lost->times[start])
            owed->times[start] = left.times[start];
}

/* ---- memory and disks ---- */

static struct unsynced_vector *unsynced_of(const struct copy *copy, size_t *count)
{
    *count = buffer_len(&copy->unsynced) / sizeof(struct unsynced_vector);
    return (struct unsynced_vector *)(void *)copy->unsynced.begin;
}

static void add_unsynced(const struct machine *m, struct copy *copy)
{
    const struct unsynced_vector newest = {atomic_load(&m->node->log->epochs.now), copy->live};
    size_t count;
    struct unsynced_vector *all = unsynced_of(copy, &count);
    if (count && all[count - 1].epoch == newest.epoch)
        all[count - 1] = newest;
    else
        buffer_append(&copy->unsynced, &newest, sizeof newest);
}

void copies_look_at_log(struct machine *m)
{
    const uint64_t durable = atomic_load(&m->node->log->durable);
    for (struct copy *copy = m->copies; copy < m->copies + m->fleet->plan.tags; copy++) {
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

static void look_at_copy(struct machine *m, int tag, struct buffer *scratch)
{
    struct fleet *fleet = m->fleet;
    struct copy *copy = &m->copies[tag];
    struct seen now;
    buffer_clear(scratch);
    crdt_export_seen(machine_crdt(m, fleet->tags[tag].partition), scratch);
    if (m->has_loaded && slice_equal(buffer_contents(scratch), buffer_contents(&copy->encoded))) return;
    buffer_clear(&copy->encoded);
    buffer_append(&copy->encoded, scratch->begin, buffer_len(scratch));
    copies_read(m, tag, &now);
    if (!m->has_loaded && !seen_covers(&now, &copy->durable))
        fleet_fail(fleet, "durability", "node %d has started without durable writes of {%s}", m->id,
                   fleet->tags[tag].name);
    if (!seen_covers(&now, &copy->live) && copy->state != HOLDING_DROPS)
        fleet_fail(fleet, "drop", "node %d has lost writes of {%s} without a handover", m->id,
                   fleet->tags[tag].name);
    copy->live = now;
    if (copy->state == HOLDING_DROPS) return;
    merge(&fleet->tags[tag].owed, &now);
    if (stores(m)) add_unsynced(m, copy);
}

/* A partition that a suspended shard has locked may be in the middle of an operation. */
void copies_look_at_shards(struct machine *m)
{
    struct buffer *scratch = &m->fleet->scratch;
    bool is_suspended = false;
    if (!atomic_load(&m->node->cluster->is_loaded)) return;
    for (int i = 0; i < FLEET_SHARDS_MAX; i++) is_suspended |= m->threads[i].fiber != NULL;
    for (int tag = 0; tag < m->fleet->plan.tags; tag++)
        if (!is_suspended || !m->has_loaded ||
            !take_word(m->node, m->node->partitions[m->fleet->tags[tag].partition]))
            look_at_copy(m, tag, scratch);
    m->has_loaded = true;
}

static void destroy(struct machine *m, int tag, struct seen *seen)
{
    struct fleet_start *start = &m->fleet->starts[m->start];
    merge(&start->destroyed[tag], seen);
    start->destroyed_us = fleet_now_us(m->fleet);
    *seen = (struct seen){0};
}

void copies_process_ends(struct machine *m)
{
    for (int tag = 0; tag < m->fleet->plan.tags; tag++) {
        struct copy *copy = &m->copies[tag];
        const struct seen lost = copy->live;
        if (!stores(m)) destroy(m, tag, &copy->live);
        copy->live = (struct seen){0};
        copy->own_time = copy->dropped_time = 0;
        copy->state = HOLDING_SERVES;
        buffer_clear(&copy->unsynced);
        lower_owed(m->fleet, tag, &lost);
    }
}

void copies_disk_is_wiped(struct machine *m)
{
    for (int tag = 0; tag < m->fleet->plan.tags && stores(m); tag++) {
        const struct seen lost = m->copies[tag].durable;
        destroy(m, tag, &m->copies[tag].durable);
        lower_owed(m->fleet, tag, &lost);
    }
}

static bool has_data(const struct machine *m)
{
    for (const struct copy *copy = m->copies; copy < m->copies + m->fleet->plan.tags; copy++)
        if (!seen_covers(&(struct seen){0}, machine_serves(m) ? &copy->live : &copy->durable)) return true;
    return false;
}

void copies_look_at_members(struct fleet *fleet)
{
    uint64_t known = UINT64_MAX;
    if (fleet->has_overlooked_node) return;
    FOR_MACHINES(m, fleet) known &= m->node ? atomic_load(&m->node->cluster->members) : UINT64_MAX;
    FOR_MACHINES(m, fleet)
        fleet->has_overlooked_node |= !(known & machine_bit(m)) && !m->is_gone && !m->retires && has_data(m);
}

/* ---- moves ---- */

static void check_drop(struct machine *m, int tag)
{
    struct fleet *fleet = m->fleet;
    struct copy *copy = &m->copies[tag];
    struct seen kept = {0};
    struct seen lost = {0};
    FOR_MACHINES(other, fleet) {
        const struct copy *theirs = &other->copies[tag];
        if (other != m && theirs->state != HOLDING_DROPS)
            merge(&kept, stores(other) ? &theirs->durable : &theirs->live);
    }
    for (int index = 0; index < fleet->start_count; index++) {
        const struct fleet_start *start = &fleet->starts[index];
        const int known = start_of(fleet, cluster_inspect(m->node->cluster).origins[start->node]);
        if (start->destroyed_us >= copy->sealed_us && known >= 0 && known <= index)
            merge(&lost, &start->destroyed[tag]);
    }
    merge(&kept, &lost);
    const int lacking = find_lack(&kept, &copy->live);
    if (lacking >= 0)
        fleet_fail(fleet, "drop", "node %d drops {%s}, but no other node keeps all its writes from node %d",
                   m->id, fleet->tags[tag].name, fleet->starts[lacking].node);
    fleet->counts.drops++;
    copy->own_time = 0;
    copy->durable = (struct seen){0};
    buffer_clear(&copy->unsynced);
    lower_owed(fleet, tag, &lost);
}

static void note_move(struct machine *m, int tag)
{
    static const char *const names[] = {"serves", "has none of", "gains", "seals", "has finalized", "drops"};
    struct fleet *fleet = m->fleet;
    const struct fleet_move *awaited = fleet->awaited;
    const enum holding state = m->copies[tag].state;
    fleet_note_tag(fleet, tag, "  node %d %s it", m->id, names[state]);
    fleet->move = (struct fleet_move){m, tag, state, fleet_now_us(fleet)};
    fleet->has_met_awaited |= awaited && awaited->state == state &&
                              (!awaited->machine || awaited->machine == m) &&
                              (awaited->tag < 0 || awaited->tag == tag);
}

void copies_look_at_placement(struct machine *m)
{
    struct fleet *fleet = m->fleet;
    for (int tag = 0; tag < fleet->plan.tags; tag++) {
        struct copy *copy = &m->copies[tag];
        const unsigned partition = fleet->tags[tag].partition;
        const enum holding state = cluster_inspect(m->node->cluster).spread->partitions[partition].state;
        if (state == copy->state) continue;
        copy->state = state;
        note_move(m, tag);
        if (state == HOLDING_SEALED) copy->sealed_us = fleet_now_us(fleet);
        if (state == HOLDING_DROPS && copy->own_time) copy->dropped_time = copy->own_time;
        if (state == HOLDING_DROPS) check_drop(m, tag);
        if (fleet->is_frozen && (state == HOLDING_SERVES || state == HOLDING_DROPS) &&
            (state == HOLDING_DROPS || !(fleet->tags[tag].holders & machine_bit(m))))
            fleet_fail(fleet, "restart", "node %d %s {%s}, though nodes have only restarted within the grace",
                       m->id, state == HOLDING_DROPS ? "drops" : "serves", fleet->tags[tag].name);
    }
}
