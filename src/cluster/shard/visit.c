/* Visits: a shard locks those of its partitions for which there is work, and does it. See peers.h. */
#include "cluster/shard/peers.h"

#include "base/mutant.h"
#include "crdt/partition/doubt/doubt.h"
#include "crdt/repair/repair.h"
#include "cluster/stream/shard/prefetch.h"
#include "shard/backpressure.h"
#include "shard/share.h"
#include "shard/take.h"

#define RETRY_US         1000 /* until a partition that was busy is tried again */
#define POLL_US          5000 /* between two steps of an exchange that waits */
#define COMPACT_WORK     256
#define COMPACT_GAP_US   50000
#define REST_US_PER_CELL 2
#define REST_US_PER_RECORD                                                                                   \
    (INT64_C(5) * PARTITION_COUNT) /* so that passes in vain take about a tenth of a core */

/* ---- the parts of a visit ---- */

static void take_letters(struct peers_shard *own, struct cluster_partition *part)
{
    if (inbox_is_empty(&part->inbox)) return;
    for (struct letter *letter = inbox_take(&part->inbox), *next; letter; letter = next) {
        next = letter->next;
        if (letter->kind == CLUSTER_BATCH)
            peers_enqueue(&part->queues, OWNER_OF(letter, struct frame_batch, letter));
        else if (letter->kind == CLUSTER_RANKS)
            peers_take_ranks(own, OWNER_OF(letter, struct ranks_letter, letter));
        else
            peers_take_parcel(own, OWNER_OF(letter, struct parcel, letter));
    }
}

static void follow_members(const struct cluster *cluster, struct cluster_partition *part)
{
    const uint32_t round = atomic_load(&cluster->members_round);
    if (LIKELY(round == part->members_round)) return;
    part->members_round = round;
    part->compacts_after_us = part->compaction_backoff_us = 0;
    const uint64_t holders = ~atomic_load(&part->outsiders);
    crdt_set_away(part->crdt, atomic_load(&cluster->away) & holders);
    crdt_set_members(part->crdt, atomic_load(&cluster->members) & holders,
                     atomic_load(&cluster->silent) & holders);
}

/* True: a report has been counted here. */
static bool check_reports(struct peers_shard *own, unsigned p)
{
    struct cluster *cluster = own->cluster;
    struct crdt *crdt = cluster->partitions[p].crdt;
    bool has_counted = false;
    for (uint64_t nodes = atomic_load(&cluster->checking); nodes; nodes &= nodes - 1) {
        struct cluster_check *check = &cluster->checks[__builtin_ctzll(nodes)];
        if (!shared_has(&check->todo, p)) continue;
        if (!atomic_load(&check->is_abandoned) && !shared_has(&cluster->spread.ignored, p)) {
            const struct vector_report *report = check->report;
            if (!crdt_has_seen(crdt, report->parts[p].seen) && !MUTANT(report_counts_early)) continue;
            has_counted |=
                crdt_hear(crdt, report->alias, report->parts[p].seen, report->clock_ms, report->roster);
        }
        own->lane->wakes |= shared_drop_last(&check->todo, p);
    }
    return has_counted;
}

static void review_doubt(struct cluster *cluster, unsigned p)
{
    struct cluster_partition *part = &cluster->partitions[p];
    if (part->receiver) return;
    const bool had_missing = crdt_has_missing(part->crdt);
    for (uint64_t nodes = doubt_review(part->crdt); nodes; nodes &= nodes - 1)
        shared_add(&cluster->eviction.wanted[__builtin_ctzll(nodes)], p);
    if (had_missing && !crdt_has_missing(part->crdt)) shared_add(&cluster->changed, p);
}

static void collect(struct peers_shard *own, unsigned p)
{
    struct cluster *cluster = own->cluster;
    struct cluster_partition *part = &cluster->partitions[p];
    if (!shared_has(&cluster->collect, p)) return;
    buffer_clear(&part->collected);
    crdt_export_seen(part->crdt, &part->collected);
    part->has_missing = crdt_has_missing(part->crdt);
    own->lane->wakes |= shared_drop_last(&cluster->collect, p);
}

/* A pass visits all records. After one that has freed few, the next waits in proportion to their number,
 * unless a quarter have become stable since. A record counts for that only once, which bounds the cost. */
static bool is_pass_due(const struct cluster_partition *part, int64_t now_us)
{
    const bool is_worthwhile = crdt_newly_stable_records(part->crdt) > crdt_side_records(part->crdt) / 4 &&
                               !MUTANT(compaction_ignores_confirmations);
    return now_us >= part->compacts_after_us + (is_worthwhile ? 0 : part->compaction_backoff_us);
}

/* A pass that is not due yet is asked for again by the next report. */
static enum peers_progress compact(struct peers_shard *own, unsigned p, bool is_wanted, int64_t until_us)
{
    struct cluster_partition *part = &own->cluster->partitions[p];
    const int64_t now_us = shard_monotonic_us(own->shard);
    if (shared_has(&own->cluster->compact, p)) {
        shared_drop(&own->cluster->compact, p);
        is_wanted = true;
    }
    if (!part->is_compacting && !(is_wanted && is_pass_due(part, now_us))) return PEERS_IDLE;
    if (!part->is_compacting) part->records_at_pass = crdt_side_records(part->crdt);
    do {
        part->is_compacting = crdt_compact(part->crdt, COMPACT_WORK);
    } while (part->is_compacting && !peers_slice_is_over(own, COMPACT_WORK, until_us));
    if (part->is_compacting) return PEERS_MORE;
    const uint64_t left = crdt_side_records(part->crdt);
    const bool was_in_vain = left > part->records_at_pass / 2;
    part->compaction_backoff_us = was_in_vain ? (int64_t)left * REST_US_PER_RECORD : 0;
    part->compacts_after_us =
        now_us + (left ? COMPACT_GAP_US : 0) + (int64_t)crdt_cells_in_vain(part->crdt) * REST_US_PER_CELL;
    return PEERS_IDLE;
}

static enum peers_progress most(enum peers_progress first, enum peers_progress second)
{
    return first > second ? first : second;
}

enum peers_progress peers_visit(struct peers_shard *own, unsigned p, int64_t until_us)
{
    struct cluster *cluster = own->cluster;
    struct cluster_partition *part = &cluster->partitions[p];
    enum peers_progress progress = PEERS_IDLE;
    if (UNLIKELY(!part->is_active)) {
        part->is_active = true;
        crdt_set_passive(part->crdt, false);
        peers_add_barrier(own, p);
        /* All that was loaded counts as tied. An empty partition has no barrier, and so no position. */
        if (own->is_dirty) part->tie = atomic_load(&cluster->epochs.now);
        if (MUTANT(loaded_state_is_untied)) part->tie = 0;
        peers_want_ranks(own, p);
    }
    const uint32_t drop_round = atomic_load(&cluster->drop_round);
    /* Keys may have been filed by a wrong clock, before the node took its cluster's time. */
    partition_refile_by(shard_node(own->shard)->partitions[p], shard_env(own->shard)->now_ms);
    follow_members(cluster, part);
    if (UNLIKELY(shared_has(&cluster->reuses, p))) {
        const uint16_t alias = atomic_load(&cluster->reused_alias);
        if (!crdt_reserve(part->crdt)) return PEERS_LATER;
        crdt_reuse_origin(part->crdt, alias);
        own->lane->wakes |= shared_drop_last(&cluster->reuses, p);
    }
    take_letters(own, part);
    const bool is_exchanging = shared_has(&cluster->exchanging, p);
    if (UNLIKELY(is_exchanging)) progress = peers_repair(own, p, until_us);
    if (UNLIKELY(shared_has(&cluster->tied_joins, p))) shared_drop(&cluster->tied_joins, p);
    if (UNLIKELY(shared_has(&cluster->spread.drops, p))) progress = peers_drop(own, p);
    const enum peers_progress applied = part->receiver ? PEERS_IDLE : peers_apply(own, p, until_us);
    if (UNLIKELY(drop_round != part->drop_round) && applied != PEERS_MORE) {
        peers_drop_waiting(own, p);
        part->drop_round = drop_round; /* last: see join_tied() in repair/pass.c */
    }
    if (UNLIKELY(shared_has(&cluster->barriers, p))) {
        peers_add_barrier(own, p);
        shared_drop(&cluster->barriers, p);
    }
    const bool has_counted = check_reports(own, p);
    review_doubt(cluster, p);
    collect(own, p);
    peers_serve_archive(cluster, p);
    if (!peers_repair_holds_writes(part)) progress = most(progress, compact(own, p, has_counted, until_us));
    atomic_store_explicit(&part->side_bytes, crdt_side_bytes(part->crdt), memory_order_relaxed);
    if (part->tree && (is_exchanging || has_counted)) /* it grows only in exchanges */
        atomic_store_explicit(&part->tree_bytes, repair_tree_bytes(part->tree), memory_order_relaxed);
    atomic_store_explicit(&part->side_records, crdt_side_records(part->crdt), memory_order_relaxed);
    return most(progress, applied);
}

/* ---- locks ---- */

static void leave(struct peers_shard *own, const struct bitmap256 *held)
{
    for (int p = bitmap_next(held, 0); p >= 0; p = bitmap_next(held, (unsigned)p + 1)) {
        struct partition *partition = shard_node(own->shard)->partitions[p];
        const bool was_pinned = bitmap_has(&own->pinned, (unsigned)p);
        const bool stays = own->is_visiting && peers_repair_holds_writes(&own->cluster->partitions[p]);
        if (LIKELY(!was_pinned && !stays)) {
            take_leave(own->shard, partition);
        } else if (stays || !own->is_visiting) {
            take_pin(own->shard, partition, was_pinned);
            bitmap_add(&own->pinned, (unsigned)p);
        } else {
            take_unpin(own->shard, partition);
            bitmap_drop(&own->pinned, (unsigned)p);
        }
    }
}

/* With those into which blocked clients may move what arrives (BLMOVE). False: one is busy, none is held. */
static bool lock(struct peers_shard *own, unsigned first, struct bitmap256 *held)
{
    struct bitmap256 wanted = {0};
    *held = wanted;
    bitmap_add(&wanted, first);
    for (struct bitmap256 left = wanted; !bitmap_is_empty(&left); left = bitmap_without(wanted, *held)) {
        const unsigned p = (unsigned)bitmap_next(&left, 0);
        struct partition *partition = shard_node(own->shard)->partitions[p];
        if (!(p == first && bitmap_has(&own->pinned, p)) && !take_try(own->shard, partition)) {
            leave(own, held);
            return false;
        }
        bitmap_add(held, p);
        wait_add_targets(partition, &wanted);
    }
    return true;
}

/* The partitions of blocked clients' targets stay locked too. Their holder might otherwise wait for this one
 * while the visit waits for theirs. */
static void keep_locks(struct peers_shard *own, unsigned first, const struct bitmap256 *held, bool was_paused)
{
    struct partition *const *partitions = shard_node(own->shard)->partitions;
    for (int p = bitmap_next(held, 0); p >= 0; p = bitmap_next(held, (unsigned)p + 1))
        take_pin(own->shard, partitions[p], was_paused || bitmap_has(&own->pinned, (unsigned)p));
    bitmap_add(&own->pinned, first);
    own->cluster->partitions[first].paused_with = *held;
}

static void leave_targets(struct peers_shard *own, unsigned first, struct bitmap256 *held)
{
    for (int p = bitmap_next(held, 0); p >= 0; p = bitmap_next(held, (unsigned)p + 1)) {
        if ((unsigned)p == first) continue;
        take_unpin(own->shard, shard_node(own->shard)->partitions[p]);
        bitmap_drop(held, (unsigned)p);
    }
}

static enum peers_progress lock_and_visit(struct peers_shard *own, unsigned p, int64_t until_us)
{
    struct shard *shard = own->shard;
    const struct cluster_partition *part = &own->cluster->partitions[p];
    const bool was_paused = bitmap_has(&own->pinned, p) && part->paused;
    struct bitmap256 held;
    if (was_paused) {
        if (until_us != INT64_MAX && peers_repair_awaits_wal(own, part)) return PEERS_LATER;
        held = part->paused_with;
    } else if (!lock(own, p, &held)) {
        if (!own->blocked_since_us) own->blocked_since_us = shard_monotonic_us(shard);
        return PEERS_LATER;
    }
    own->blocked_since_us = 0;
    if (!was_paused) shared_drop(&own->cluster->work, p); /* what comes from now on is news */
    own->is_visiting = true;
    const enum peers_progress progress = peers_run_visit(own, p, until_us);
    if (progress != PEERS_IDLE) shared_add(&own->cluster->work, p);
    if (UNLIKELY(shard_env(shard)->has_effects)) wait_unit_ends(shard, &held);
    memory_note_arrival(shard);
    if (UNLIKELY(part->paused != NULL)) {
        keep_locks(own, p, &held, was_paused);
    } else {
        if (was_paused) leave_targets(own, p, &held);
        leave(own, &held);
    }
    own->is_visiting = false;
    return was_paused ? PEERS_MORE : progress;
}

/* A lock must not be kept across a stop, for long, or once its partition has gone to another shard. Other
 * repairs go on during a change of the shards, which may be waiting for a client that needs them. */
static void release_pins(struct peers_shard *own)
{
    const struct node *node = shard_node(own->shard);
    const bool stops = atomic_load(&node->stop);
    const bool must_end = stops || atomic_load(&node->resharding);
    const struct bitmap256 share = shard_share_ids(own->shard);
    for (int p = bitmap_next(&own->pinned, 0); p >= 0; p = bitmap_next(&own->pinned, (unsigned)p + 1)) {
        const struct cluster_partition *part = &own->cluster->partitions[p];
        if (must_end && part->paused) lock_and_visit(own, (unsigned)p, INT64_MAX);
        if (part->paused || !bitmap_has(&own->pinned, (unsigned)p)) continue;
        const bool may_stay = !must_end || (!stops && bitmap_has(&share, (unsigned)p));
        if (may_stay && peers_repair_may_hold(own, part)) continue;
        peers_repair_give_up(own, (unsigned)p, "it has kept clients waiting for too long");
        take_unpin(own->shard, node->partitions[p]);
        bitmap_drop(&own->pinned, (unsigned)p);
        shared_add(&own->cluster->work, (unsigned)p);
    }
}

/* ---- an iteration ---- */

static void visit_all(struct peers_shard *own, struct bitmap256 todo)
{
    struct io *io = shard_io(own->shard);
    const int64_t now_us = io_monotonic_us(io);
    const int64_t until_us = now_us + peers_begin_slice(own, own->blocked_since_us);
    unsigned fetched = 0;
    for (unsigned visited = 1; !bitmap_is_empty(&todo); visited++) {
        int p = bitmap_next(&todo, own->cursor);
        if (p < 0) p = bitmap_next(&todo, 0);
        if (visited > fetched) fetched += peers_prefetch_visits(own, &todo, (unsigned)p);
        bitmap_drop(&todo, (unsigned)p);
        own->cursor = (unsigned)p + 1;
        const enum peers_progress progress = lock_and_visit(own, (unsigned)p, until_us);
        if (progress == PEERS_LATER && now_us + RETRY_US < own->due_us) own->due_us = now_us + RETRY_US;
        if (progress == PEERS_MORE || (visited % 8 == 0 && io_monotonic_us(io) >= until_us)) {
            own->due_us = SERVICE_AT_ONCE;
            return;
        }
    }
}

/* The tied partitions that must not begin their join yet, because this shard has paused in that of another.
 * A join keeps its partition locked, so if they shared the time slices, all would be locked until the end. */
static struct bitmap256 find_later_joins(const struct peers_shard *own)
{
    const struct bitmap256 joins = shared_load(&own->cluster->tied_joins);
    const struct bitmap256 later = bitmap_without(joins, own->pinned);
    return bitmap_covers(later, joins) ? (struct bitmap256){0} : later;
}

void peers_visit_some(struct shard *shard)
{
    struct peers_shard *own = peers_state(shard);
    struct cluster *cluster = own->cluster;
    own->due_us = INT64_MAX;
    if (UNLIKELY(!bitmap_is_empty(&own->pinned))) release_pins(own);
    struct bitmap256 todo = shared_load(&cluster->work);
    struct bitmap256 exchanging = shared_load(&cluster->exchanging);
    if (UNLIKELY(atomic_load(&shard_node(shard)->stop))) {
        if (!peers_bulk_delays_stop(shard)) return;
        own->due_us = shard_monotonic_us(shard) + POLL_US;
    }
    if (LIKELY(bitmap_is_empty(&todo) && bitmap_is_empty(&exchanging))) return;
    if (shard_has_mode(shard, SHARD_LOADING) || !atomic_load(&cluster->is_loaded)) {
        own->due_us = shard_monotonic_us(shard) + RETRY_US;
        return;
    }
    const struct bitmap256 share = shard_share_ids(shard);
    if (shard_monotonic_us(shard) >= own->poll_us) {
        own->poll_us = shard_monotonic_us(shard) + POLL_US;
        todo = bitmap_or(todo, exchanging);
    }
    if (backpressure_stops_replication(shard)) {
        todo = bitmap_and(todo, own->pinned);
        own->due_us = backpressure_retry_us(shard);
    }
    if (UNLIKELY(!bitmap_is_empty(&own->pinned))) todo = bitmap_without(todo, find_later_joins(own));
    visit_all(own, bitmap_and(todo, share));
    exchanging = bitmap_or(bitmap_and(shared_load(&cluster->exchanging), share), own->pinned);
    if (!bitmap_is_empty(&exchanging) && own->poll_us < own->due_us) own->due_us = own->poll_us;
}
