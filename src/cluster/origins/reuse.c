/* See reuse.h. */
#include "cluster/origins/reuse.h"

#include "base/mark.h"
#include "cluster/internal.h"
#include "crdt/lattice/vector.h"
#include "crdt/partition/derived.h"

#define POOL_SHARE 2 /* of cluster->origins_kept: a node with fewer origins would reuse each too soon */
#define POOL_MIN   2
#define KEPT_MAX   3700 /* leaves aliases for the streams of all members, and of their last starts */

struct reuse_state {
    int64_t patience_us;
    int64_t waits_since_us; /* to serve; 0: it has not begun to */
    bool owes_serve, has_served;
    uint64_t earlier_time;
    bool has_offered;
    bool has_new_origin;
    uint64_t offered_gains; /* spread.gains, as of then */
    uint32_t pool_version;  /* of the origins, when the next two were set */
    unsigned pool;          /* this node's origins that dots may contain */
    bool has_own_dots;
};

/* ---- the choice ---- */

struct candidate {
    uint64_t id, newest_time;
};

static bool next_in_pool(const struct cluster_thread *t, struct origin_entry *entry)
{
    while (origins_next_changed(&t->shared->crdt.origins, 0, entry))
        if (entry->is_kept && origin_node(entry->id) == t->shared->node && entry->alias != t->own->alias &&
            !derived_is_origin(entry->id))
            return true;
    return false;
}

static void count_pool(struct cluster_thread *t)
{
    struct reuse_state *own = t->reuse;
    const struct origins *origins = &t->shared->crdt.origins;
    const uint32_t version = atomic_load(&origins->version);
    if (version == own->pool_version) return;
    own->pool_version = version;
    own->pool = 0;
    for (struct origin_entry entry = {0}; next_in_pool(t, &entry);) own->pool++;
    own->has_own_dots = origins_is_kept(origins, t->own->alias);
}

static void find_newest_times(const struct cluster_thread *t, struct vector *newest)
{
    for (const struct replog *log = t->all_logs; log; log = log->next)
        for (unsigned p = 0; log->report && p < PARTITION_COUNT; p++)
            for (struct reader dots = reader_of(log->report->parts[p].seen); reader_has_more(&dots);)
                vector_add(newest, read_dot(&dots));
}

static int compare_times(const void *first, const void *second)
{
    const struct candidate *a = first;
    const struct candidate *b = second;
    if (a->newest_time != b->newest_time) return a->newest_time < b->newest_time ? -1 : 1;
    return (a->id > b->id) - (a->id < b->id);
}

/* ID 0: no memory. */
static struct candidate choose(const struct cluster_thread *t)
{
    const uint64_t last = t->status->table.entries[t->shared->node].reused;
    struct candidate *all = malloc(ORIGINS_MAX * sizeof *all);
    struct vector newest = {0};
    size_t count = 0;
    struct candidate chosen = {0};
    if (all && vector_reserve(&newest, origins_last_alias(&t->shared->crdt.origins))) {
        find_newest_times(t, &newest);
        for (struct origin_entry entry = {0}; next_in_pool(t, &entry);)
            if (entry.id != last)
                all[count++] = (struct candidate){entry.id, vector_time(&newest, entry.alias)};
        qsort(all, count, sizeof *all, compare_times);
    }
    for (size_t i = 0; i < (count + 1) / 2; i++)
        if (!chosen.id || all[i].id - last < chosen.id - last) chosen = all[i];
    free(all);
    vector_free(&newest);
    return chosen;
}

/* ---- the steps ---- */

static bool has_claimed(const struct cluster_thread *t)
{
    return atomic_load(&t->shared->reused_alias) != 0;
}

/* Once a start has dots of its own, reuse saves nothing. */
static bool is_wanted(const struct cluster_thread *t)
{
    const struct cluster *cluster = t->shared;
    if (t->reuse->has_own_dots || t->stop_us) return false;
    return has_claimed(t) ||
           (atomic_load(&cluster->crdt.origins.kept) >= cluster->origins_kept && t->reuse->pool >= POOL_MIN &&
            t->reuse->pool >= cluster->origins_kept / POOL_SHARE);
}

static bool is_pending(const struct cluster_thread *t)
{
    const struct reuse_state *own = t->reuse;
    return is_wanted(t) &&
           (!own->has_offered || own->offered_gains != t->spread.gains || shared_count(&t->shared->reuses));
}

static void claim(struct cluster_thread *t)
{
    const struct candidate chosen = choose(t);
    const uint64_t origin = chosen.id;
    if (!origin) return;
    t->reuse->earlier_time = chosen.newest_time;
    MARK("origins.claimed");
    atomic_store(&t->shared->reused_alias, origins_intern(&t->shared->crdt.origins, origin));
    cluster_tell(t, (struct membership_event){.kind = ON_REUSE, .origin = origin});
}

static void offer(struct cluster_thread *t)
{
    struct reuse_state *own = t->reuse;
    if (!t->reused[t->shared->node] || (own->has_offered && own->offered_gains == t->spread.gains)) return;
    own->has_offered = true;
    own->offered_gains = t->spread.gains;
    shared_merge(&t->shared->reuses, t->spread.takes);
    cluster_visit(t, t->spread.takes);
}

static bool has_to_wait(struct cluster_thread *t)
{
    const struct reuse_state *own = t->reuse;
    if (own->has_served || !is_pending(t)) return false;
    if (t->now_us < own->waits_since_us + own->patience_us) return true;
    if (atomic_load(&t->shared->crdt.origins.kept) < KEPT_MAX) return false;
    cluster_complain(t, "This node has no room for a further origin, so it serves only once it has caught up "
                        "with all members. Start those that are away, or use CLUSTER FORGET");
    return true;
}

bool reuse_lets_serve(struct cluster_thread *t)
{
    struct reuse_state *own = t->reuse;
    count_pool(t);
    if (!own->waits_since_us) own->waits_since_us = t->now_us;
    own->owes_serve = has_to_wait(t);
    own->has_served |= !own->owes_serve;
    return !own->owes_serve;
}

bool reuse_holds_serving(const struct cluster_thread *t)
{
    return t->reuse->owes_serve;
}

uint64_t reuse_earlier_time(const struct cluster_thread *t)
{
    return t->reuse->earlier_time;
}

bool reuse_is_near(const struct cluster_thread *t)
{
    return is_pending(t) && !(t->status->members & ~publish_heard_nodes(t) & ~node_id_bit(t->shared->node));
}

bool reuse_new_origin(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    uint64_t chance;
    if (shared_count(&cluster->reuses)) return false; /* a shard may be reading the last alias */
    if (atomic_load(&cluster->crdt.origins.kept) >= KEPT_MAX) {
        cluster_complain(t, "This node cannot take partitions back that it had handed to nodes which are "
                            "unreachable. Start these, or restart this node");
        return false;
    }
    io_entropy(t->io, &chance, sizeof chance);
    const uint64_t origin = origin_id(chance, cluster->node);
    const uint16_t alias = origins_intern(&cluster->crdt.origins, origin);
    if (!alias) return false;
    MARK("origins.renewed");
    count_pool(t);
    t->reuse->earlier_time = 0;
    t->reuse->has_new_origin = true;
    atomic_store(&cluster->reused_alias, alias);
    shared_merge(&cluster->reuses, bitmap_all());
    cluster_visit(t, bitmap_all());
    cluster_tell(t, (struct membership_event){.kind = ON_REUSE, .origin = origin});
    return true;
}

bool reuse_is_switching(const struct cluster_thread *t)
{
    return t->reuse->has_new_origin && shared_count(&t->shared->reuses);
}

static void step(struct cluster_thread *t)
{
    if (atomic_load(&t->shared->crdt.origins.kept) < t->shared->origins_kept) return;
    count_pool(t);
    if (is_pending(t) && (roster_is_settled(t) || MUTANT(origin_is_reused_early))) {
        if (has_claimed(t))
            offer(t);
        else
            claim(t);
    }
    if (t->reuse->owes_serve && !t->stop_us && (!t->shared->is_causal || causal_stages(t)))
        cluster_serve(t, true);
}

static int64_t due_us(const struct cluster_thread *t)
{
    return cluster_poll_if(t, t->reuse->owes_serve);
}

static bool start(struct cluster_thread *t, const struct config *config)
{
    t->reuse->patience_us = config->cluster_start_wait_ms * 1000;
    return true;
}

const struct cluster_protocol reuse_protocol = {PROTOCOL_STATE(reuse), .start = start, .step = step,
                                                .due_us = due_us};
