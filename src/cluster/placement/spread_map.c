/* What other threads see of placement: the shards' map, and the counts for INFO. See spread.h. */
#include "cluster/internal.h"

#include "cluster/placement/rules/primaries.h"

#define COMPARED_AT       offsetof(struct placement_map, factor)
#define UNSERVED_AFTER_US 3000000 /* until then a partition may just be changing hands */

/* Each shard's slot gets a reference. False: no memory. */
static bool replace_map(struct cluster_thread *t)
{
    struct spread *spread = &t->spread;
    struct placement_map *map = malloc(sizeof *map);
    if (!map) return false;
    memcpy(map, &spread->draft, sizeof *map);
    atomic_init(&map->references, LOG_LANES_MAX + 1);
    map->version = spread->map ? spread->map->version + 1 : 1;
    const bool concerns_commands = map->is_partial || (spread->map && spread->map->is_partial);
    placement_map_release(spread->map);
    spread->map = map;
    for (unsigned i = 0; i < LOG_LANES_MAX; i++)
        placement_map_release(atomic_exchange(&t->shared->shards[i].map, map));
    if (concerns_commands) t->host.wake_shards(t->host.context, UINT64_MAX);
    return true;
}

bool spread_create(struct cluster_thread *t, const struct config *config)
{
    struct spread *spread = &t->spread;
    struct spread_shared *shared = &t->shared->spread;
    const unsigned node = t->shared->node;
    spread->takes = spread->serves = spread->draft.served = spread->draft.local = bitmap_all();
    spread->shows_slots = config->cluster_enabled;
    spread->may_divert = config->cluster_forward_when_unfit;
    spread->patience_us = config->cluster_start_wait_ms * 1000;
    spread->draft.members = spread->draft.linked = node_id_bit(node);
    spread->draft.witnesses = config->cluster_witness ? node_id_bit(node) : 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        spread->draft.partitions[p] = (struct placement_partition){
            node_id_bit(node), node_id_bit(node), 0, 0, (uint8_t)node, (uint8_t)node, (uint8_t)node};
    for (unsigned i = 0; i < LOG_LANES_MAX; i++) atomic_init(&t->shared->shards[i].map_version, UINT64_MAX);
    atomic_init(&shared->wanted_factor, SPREAD_NO_FACTOR);
    atomic_init(&shared->table_factor, (int)config->cluster_replication_factor);
    return replace_map(t);
}

void spread_free(struct cluster_thread *t)
{
    for (unsigned i = 0; i < LOG_LANES_MAX; i++)
        placement_map_release(atomic_load(&t->shared->shards[i].map));
    placement_map_release(t->spread.map);
}

uint64_t spread_map_oldest(const struct cluster_thread *t)
{
    uint64_t oldest = t->spread.map->version;
    for (unsigned i = 0; i < LOG_LANES_MAX; i++) {
        const uint64_t version = atomic_load(&t->shared->shards[i].map_version);
        if (version < oldest) oldest = version;
    }
    return oldest;
}

/* Holders that stay are better than those that hand the partition over, and neighbours better than others. */
static uint64_t narrow(const struct spread *spread, unsigned p, uint64_t candidates, uint64_t neighbours)
{
    const uint64_t assigned = candidates & spread->draft.partitions[p].assigned;
    const uint64_t staying = assigned ? assigned : candidates;
    return staying & neighbours ? staying & neighbours : staying;
}

/* Those from which `first` and `best` are chosen. */
struct contenders {
    uint64_t near[PARTITION_COUNT], all[PARTITION_COUNT];
};

static void choose_holders(struct cluster_thread *t, unsigned p, uint64_t neighbours,
                           struct contenders *contenders)
{
    struct spread *spread = &t->spread;
    struct placement_partition *place = &spread->draft.partitions[p];
    struct placement_partition last = spread->map->partitions[p];
    const unsigned self = t->shared->node;
    /* A node that has just copied a partition is current, unless that took long. */
    const bool has_fresh_copy = place->serving & ~last.serving & node_id_bit(self) &&
                                t->now_us < spread->partitions[p].since_us + REPORT_FRESH_US;
    if (!atomic_load(&t->shared->serves) || has_fresh_copy) last = (struct placement_partition){0};
    contenders->near[p] =
        narrow(spread, p, choice_candidates(&t->conditions, place->serving, last.first), neighbours);
    contenders->all[p] = narrow(spread, p, choice_candidates(&t->conditions, place->serving, last.best), 0);
    place->first = (uint8_t)ranking_best(&spread->ranking, p, contenders->near[p]);
    place->best = (uint8_t)ranking_best(&spread->ranking, p, contenders->all[p]);
    const uint64_t near = choice_candidates(&t->conditions, place->serving, last.nearest);
    /* With full copies, clients expect their own node's data while it catches up. */
    const bool may_leave =
        spread->may_divert && (spread->is_partial || t->conditions.of[self] == CONDITION_CANNOT_WRITE);
    const bool stays =
        spread->is_partial ? !may_leave && place->serving & node_id_bit(self) : !may_leave || !near;
    uint64_t nearest = narrow(spread, p, near, 0);
    if (!MUTANT(forwards_to_far_holder)) nearest = distances_find_nearest(&t->distances, nearest);
    place->nearest = near & node_id_bit(self) || stays ? (uint8_t)self
                                                       : (uint8_t)ranking_best(&spread->ranking, p, nearest);
    if (place->nearest == self) bitmap_add(&spread->draft.local, p);
}

static void gather_ranges(struct cluster_thread *t, const struct contenders *contenders, uint64_t neighbours)
{
    struct placement_partition *places = t->spread.draft.partitions;
    uint64_t assigned[PARTITION_COUNT];
    uint8_t primaries[PARTITION_COUNT];
    if (!t->spread.shows_slots) return;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) assigned[p] = places[p].assigned;
    primaries_choose(assigned, contenders->all, primaries);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        places[p].best = primaries[p];
        if (assigned[p] & neighbours) assigned[p] &= neighbours;
    }
    primaries_choose(assigned, contenders->near, primaries);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) places[p].first = primaries[p];
}

/* Returns the partitions that nobody in reach serves. */
static unsigned finish_draft(struct cluster_thread *t)
{
    struct spread *spread = &t->spread;
    struct placement_map *draft = &spread->draft;
    const unsigned self = t->shared->node;
    const uint64_t neighbours = ranking_site_of(&spread->ranking, self, draft->members);
    struct contenders contenders;
    unsigned unserved = 0;
    draft->factor = t->status->table.factor;
    draft->is_partial = spread->is_partial;
    draft->has_sites = spread->ranking.has_sites;
    draft->own_site = neighbours;
    draft->absent = spread->absent;
    draft->served = spread->serves;
    for (uint64_t nodes = draft->members; nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        memcpy(draft->zones[node], t->status->table.entries[node].zone, MEMBER_ZONE_MAX);
        if (t->conditions.of[node] > CONDITION_CATCHING_UP) draft->unfit |= node_id_bit(node);
    }
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        choose_holders(t, p, neighbours, &contenders);
        unserved += !draft->partitions[p].serving;
    }
    gather_ranges(t, &contenders, neighbours);
    draft->has_unserved = unserved != 0;
    draft->diverts = !bitmap_covers(draft->local, draft->served);
    return unserved;
}

static unsigned count_impaired(const struct placement_map *map)
{
    unsigned count = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) count += map->unfit >> map->partitions[p].nearest & 1;
    return count;
}

static void say_changes(struct cluster_thread *t, const struct spread_counts *counts, unsigned unserved)
{
    struct spread *spread = &t->spread;
    const struct spread_shared *shared = &t->shared->spread;
    const unsigned factor = t->status->table.factor;
    if (factor != atomic_load(&shared->factor) && factor)
        cluster_say(t, CONFIG_LOG_NOTICE, "The cluster's replication factor is %u", factor);
    if (factor != atomic_load(&shared->factor) && !factor)
        cluster_say(t, CONFIG_LOG_NOTICE, "The cluster's replication factor is all");
    if (!unserved || !spread->has_started || !spread->unserved_since_us)
        spread->unserved_since_us = unserved && spread->has_started ? t->now_us : 0;
    else if (t->now_us > spread->unserved_since_us + UNSERVED_AFTER_US)
        cluster_complain(t,
                         "Some partitions have no holder that this node can reach, so commands on their keys "
                         "fail. Start the missing nodes, or CLUSTER FORGET those that are lost");
}

void spread_map_publish(struct cluster_thread *t, const struct spread_counts *counts)
{
    struct spread *spread = &t->spread;
    struct spread_shared *shared = &t->shared->spread;
    const unsigned unserved = finish_draft(t);
    const bool has_changed =
        memcmp((const char *)spread->map + COMPARED_AT, (const char *)&spread->draft + COMPARED_AT,
               sizeof spread->draft - COMPARED_AT) != 0;
    if (spread->draft.has_sites != spread->map->has_sites)
        cluster_say(t, CONFIG_LOG_NOTICE,
                    spread->draft.has_sites ? "All members have a cluster-site, so each site holds every key"
                                            : "A member has no cluster-site, so sites no longer count");
    if (has_changed && !replace_map(t)) spread->is_due = true;
    say_changes(t, counts, unserved);
    if (spread->has_started || spread->is_partial)
        t->host.set_extent(t->host.context,
                           !bitmap_covers(spread->serves, bitmap_all()) || t->wholeness.notice.creditors,
                           &t->wholeness.notice.whole);
    atomic_store(&shared->factor, t->status->table.factor);
    atomic_store(&shared->assigned, counts->assigned);
    atomic_store(&shared->served, bitmap_count(&spread->serves));
    atomic_store(&shared->held, counts->held);
    atomic_store(&shared->moving, counts->moving);
    atomic_store(&shared->unserved, unserved);
    atomic_store(&shared->impaired, count_impaired(&spread->draft));
}
