/* The receiving end of a partition's repair (exchange.h).
 *
 * It stages the keys that differ (staging.c), and joins them in one visit. The partition stays locked when
 * that pauses, and the WAL's replay ignores a join without its end. */
#include "cluster/repair/shard/exchange.h"

#include "base/mutant.h"
#include "cluster/events/shard/service.h"
#include "crdt/lattice/vector.h"
#include "crdt/partition/doubt/doubt.h"
#include "crdt/partition/notices.h"

#define COMPARED_MAX_BYTES (64U << 20)
#define APPLY_US           500
#define HOLD_US            500000 /* plus four round trips: so long clients may be kept from the partition */

static void send_result(struct peers_shard *own, struct parcel *first, enum parcel_kind kind, const char *why)
{
    if (why && exchange_answer(own, first, kind, (struct slice){why, strlen(why)})) {
        parcel_free(first);
        return;
    }
    first->kind = kind;
    exchange_post(own, first);
}

/* `why` explains PARCEL_FAILED, and is nullptr for other results. */
static void end_receiver(struct peers_shard *own, struct cluster_partition *part, enum parcel_kind result,
                         const char *why)
{
    struct cluster_exchange *exchange = part->receiver;
    const bool has_open_source = result == PARCEL_FAILED ? exchange->has_opened : exchange->stays_open;
    if (has_open_source && result != PARCEL_DONE)
        exchange_answer(own, exchange->first, PARCEL_CANCEL, SLICE(""));
    send_result(own, exchange->first, result, why);
    exchange->first = nullptr;
    exchange_destroy(exchange);
    part->receiver = nullptr;
}

void peers_repair_give_up(struct peers_shard *own, unsigned partition, const char *why)
{
    struct cluster_partition *part = &own->cluster->partitions[partition];
    if (part->receiver) end_receiver(own, part, PARCEL_FAILED, why);
}

static bool is_cancelled(const struct peers_shard *own, const struct cluster_exchange *exchange)
{
    return exchange->first->exchange < atomic_load(&own->cluster->first_exchange);
}

/* Other partitions of the same large operation may have been joined already. So this one has to follow, even
 * if its source has gone since. */
static bool is_due_to_join(const struct peers_shard *own, const struct cluster_exchange *exchange)
{
    return exchange->tie && exchange->status == REPAIR_STAGED &&
           exchange->number <= atomic_load(&own->cluster->joinable_exchange);
}

/* False: there is no staged exchange of the same repair. */
static bool refresh(struct peers_shard *own, struct cluster_exchange *exchange, const struct parcel *parcel)
{
    if (!exchange || !exchange->stays_open || exchange->status != REPAIR_STAGED ||
        is_cancelled(own, exchange) || parcel->kind != PARCEL_START ||
        parcel->route != exchange->first->route)
        return false;
    repair_receiver_refresh(exchange->receiver);
    exchange->status = REPAIR_WORKING;
    exchange->number = parcel->exchange;
    exchange->is_reported = false;
    exchange_note_progress(exchange);
    return true;
}

/* After a removal that the source has yet to hear of, it would send all of the removed key. */
static bool is_worth_comparing(struct peers_shard *own, const struct cluster_partition *part,
                               const struct parcel *parcel)
{
    if (crdt_is_shrinking(part->crdt)) return false;
    if (!parcel->needs_idle || MUTANT(compares_changed_partition)) return true;
    buffer_clear(&own->scratch);
    crdt_export_seen(part->crdt, &own->scratch);
    return vector_digest(&own->cluster->crdt.origins, buffer_contents(&own->scratch)) == parcel->idle_digest;
}

void peers_receiver_open(struct peers_shard *own, struct cluster_partition *part, struct parcel *parcel)
{
    const struct cluster_check *check = &own->cluster->checks[parcel->route->node];
    if (part->receiver && is_due_to_join(own, part->receiver))
        peers_receiver_run(own, parcel->partition, INT64_MAX);
    if (refresh(own, part->receiver, parcel)) {
        parcel_free(parcel);
        return;
    }
    peers_repair_give_up(own, parcel->partition, "another has begun");
    if (shared_has(&own->cluster->spread.ignored, parcel->partition) ||
        (parcel->kind == PARCEL_COMPARE && !is_worth_comparing(own, part, parcel))) {
        send_result(own, parcel, PARCEL_SKIPPED, NULL);
        return;
    }
    /* Changes that have arrived come first: a shard that is slow to apply them needs no repair. */
    if (parcel->kind == PARCEL_START && !own->cluster->is_causal && !part->receiver &&
        peers_apply(own, parcel->partition, io_monotonic_us(shard_io(own->shard)) + APPLY_US) == PEERS_MORE) {
        send_result(own, parcel, PARCEL_STALE, NULL);
        return;
    }
    /* A busy shard may not have looked at the report yet. `report` is valid while the bit is set. */
    if (parcel->kind == PARCEL_START &&
        (!shared_has(&check->todo, parcel->partition) ||
         crdt_has_seen(part->crdt, check->report->parts[parcel->partition].seen))) {
        send_result(own, parcel, PARCEL_SKIPPED, NULL);
        return;
    }
    struct cluster_exchange *exchange = exchange_create(own, parcel->partition);
    if (exchange) exchange->receiver = staging_create_receiver(exchange, part->tree);
    if (!exchange || !exchange->receiver) {
        if (exchange) exchange_destroy(exchange);
        send_result(own, parcel, PARCEL_FAILED, "there is no memory");
        return;
    }
    if (parcel->route->protocol < PROTOCOL_0_6) repair_receiver_expect_old_source(exchange->receiver);
    /* An exchange that stays open holds no writes on account of eviction (R3). */
    const bool awaits_causes =
        own->cluster->is_causal && !(atomic_load(&own->cluster->causal.joins) & CAUSAL_MAY_JOIN);
    exchange->stays_open = parcel->kind == PARCEL_START && (awaits_causes || parcel->yields_to_clients);
    (exchange->stays_open ? repair_receiver_stay_open : repair_receiver_stop_before_join)(exchange->receiver);
    exchange->number = parcel->exchange;
    exchange->first = parcel;
    exchange_note_progress(exchange);
    exchange->large_removals = crdt_large_removals(part->crdt);
    part->receiver = exchange;
}

static bool is_copy(const struct peers_shard *own, unsigned partition)
{
    return !own->has_served || !bitmap_has(&own->map->served, partition);
}

static void note_tie(struct cluster_exchange *exchange, uint64_t tie)
{
    exchange->tie = tie;
    if (exchange->first->kind != PARCEL_START) return;
    exchange->stays_open = true;
    repair_receiver_stay_open(exchange->receiver);
}

void peers_receiver_feed(struct peers_shard *own, struct cluster_partition *part, const struct parcel *parcel)
{
    struct cluster_exchange *exchange = part->receiver;
    const struct repair_aliases aliases = {&own->cluster->crdt.origins, parcel->route->aliases,
                                           parcel->last_alias};
    struct slice message;
    exchange_note_progress(exchange);
    if (parcel->tie) note_tie(exchange, parcel->tie);
    for (struct slice rest = {parcel->bytes, parcel->len}; rest.len && exchange->status < REPAIR_DONE;) {
        exchange->status =
            repair_take_message(&rest, &message)
                ? repair_receiver_receive(exchange->receiver, message, &aliases, &exchange->out)
                : REPAIR_FAILED;
    }
}

static enum peers_progress step_receiver(struct peers_shard *own, struct cluster_exchange *exchange,
                                         int64_t until_us)
{
    while (exchange->status < REPAIR_STAGED) {
        if (exchange_is_congested(exchange)) return PEERS_LATER;
        exchange->status = repair_receiver_step(exchange->receiver, STEP_WORK, &exchange->out);
        if (exchange->status != REPAIR_WORKING) break;
        exchange_note_progress(exchange);
        if (peers_slice_is_over(own, STEP_WORK, until_us)) return PEERS_MORE;
    }
    return PEERS_IDLE;
}

void peers_receiver_skip(struct peers_shard *own, struct cluster_partition *part)
{
    if (part->receiver->has_opened) exchange_answer(own, part->receiver->first, PARCEL_CANCEL, SLICE(""));
    end_receiver(own, part, PARCEL_SKIPPED, nullptr);
}

/* False: it has failed. */
static bool finish_receiver(struct peers_shard *own, unsigned p)
{
    struct cluster_partition *part = &own->cluster->partitions[p];
    const bool is_done = part->receiver->status == REPAIR_DONE;
    const char *why = repair_receiver_error(part->receiver->receiver);
    if (is_done)
        end_receiver(own, part, PARCEL_DONE, nullptr);
    else
        peers_repair_give_up(own, p, why ? why : "a message could not be sent or read");
    return is_done;
}

bool peers_repair_is_staged(const struct cluster_partition *part, uint64_t first, uint64_t last,
                            struct slice *seen)
{
    const struct cluster_exchange *exchange = part->receiver;
    if (!exchange || exchange->status != REPAIR_STAGED) return false;
    *seen = repair_receiver_source_seen(exchange->receiver);
    return exchange->first->exchange >= first && exchange->number <= last;
}

bool peers_repair_can_join(const struct cluster_partition *part)
{
    return repair_receiver_can_join(part->receiver->receiver);
}

/* Keys that change although the vector does not were made different by eviction, forced compaction, or a
 * bug. */
static void count_join(struct peers_shard *own, const struct cluster_exchange *exchange)
{
    struct cluster *cluster = own->cluster;
    shared_add(&cluster->changed, exchange->first->partition);
    if (exchange->has_news) {
        struct cluster_partition *part = &cluster->partitions[exchange->first->partition];
        peers_add_barrier(own, exchange->first->partition);
        part->tie = atomic_load(&cluster->epochs.now); /* for those that repair from this node */
        if (exchange->tie) part->large_tie = part->tie;
    }
    atomic_fetch_add(&cluster->repaired_keys, exchange->joined_keys);
    if (is_copy(own, exchange->first->partition) && exchange->joined_keys)
        peers_want_ranks(own, exchange->first->partition);
    if (exchange->first->kind != PARCEL_COMPARE) return;
    atomic_fetch_add(&cluster->compared_partitions, 1);
    if (exchange->has_news || exchange->has_missing || !own->joined_keys) return;
    if (!own->has_served) return; /* it still shows the expired hash fields that its peers have freed */
    atomic_fetch_add(&cluster->differing_keys, own->joined_keys);
    peers_log_difference(own, exchange->first->route->node);
}

static bool has_news(const struct cluster_partition *part)
{
    return !crdt_has_seen(part->crdt, repair_receiver_source_seen(part->receiver->receiver));
}

/* In a visit it pauses, and the partition stays locked. */
static void join(struct peers_shard *own, unsigned p)
{
    struct cluster_partition *part = &own->cluster->partitions[p];
    struct cluster_exchange *exchange = part->receiver;
    if (exchange->status == REPAIR_STAGED && !staging_is_intact(exchange, part->crdt))
        exchange->status = REPAIR_FAILED;
    if (exchange->status == REPAIR_STAGED) {
        exchange->has_news = has_news(part);
        if (exchange->has_news) cluster_events_note_repair(own, p);
        exchange->has_missing = atomic_load(&own->cluster->evicts) && crdt_has_missing(part->crdt);
        exchange->status = repair_receiver_resume(exchange->receiver, &exchange->out);
        if (exchange->first->kind == PARCEL_COMPARE) crdt_repair_keep_evicted(part->crdt);
        if (peers_shares_evictions(own->cluster, exchange->first->route->node))
            crdt_repair_share_evictions(part->crdt,
                                        peers_evicted_needlessly(own, exchange->first->route->node));
        exchange->has_missing |= crdt_repair_source_has_missing(part->crdt);
    }
    own->joined_keys = own->joined_hash = 0;
    while (exchange->status == REPAIR_WORKING) {
        exchange->status = repair_receiver_step(exchange->receiver, STEP_WORK, &exchange->out);
        if (exchange->status == REPAIR_WORKING) crdt_offer_pause(part->crdt);
    }
    exchange->joined_keys += own->joined_keys;
    if (exchange->status == REPAIR_DONE) exchange_flush(own, exchange); /* the end of an open source */
    /* The disk has failed on a file that was intact a moment ago. Half a join must not be served or saved. */
    CHECK(exchange->status != REPAIR_TORN);
    if (exchange->status != REPAIR_DONE) return;
    doubt_note_repair(part->crdt, exchange->first->route->node);
    exchange->has_missing |= doubt_repair_met_freed_key(part->crdt);
    count_join(own, exchange);
}

bool peers_repair_join(struct peers_shard *own, unsigned partition)
{
    join(own, partition);
    return finish_receiver(own, partition);
}

static bool may_join(struct peers_shard *own, const struct cluster_exchange *exchange)
{
    if (is_due_to_join(own, exchange)) return true;
    const bool is_tied = exchange->tie && !exchange->first->ignores_moves && !MUTANT(causal_start_is_untied);
    return own->cluster->is_causal && !is_tied &&
           causal_count_join(own->cluster, exchange->first->route->node);
}

/* New changes wait for other partitions on a causal node, and if they are tied. Anti-entropy leaves these to
 * the frames, and also those whose join would disconnect the subscribers of keyspace events. */
static void run_staged(struct peers_shard *own, unsigned p)
{
    struct cluster_partition *part = &own->cluster->partitions[p];
    struct cluster_exchange *exchange = part->receiver;
    const bool needs_order = (own->cluster->is_causal || exchange->tie) && has_news(part);
    const bool needs_events = atomic_load(&own->cluster->events.listeners[p]) && has_news(part);
    /* A handover that has begun meanwhile would drop these changes without their being confirmed. */
    const bool is_sealed = shared_has(&own->cluster->spread.ignored, p);
    if (is_sealed || ((needs_order || needs_events) && exchange->first->kind == PARCEL_COMPARE)) {
        end_receiver(own, part, PARCEL_SKIPPED, nullptr);
    } else if (needs_order && !may_join(own, exchange)) {
        if (!exchange->is_reported)
            exchange->is_reported = exchange_answer(own, exchange->first, PARCEL_STAGED, SLICE(""));
    } else if (peers_repair_can_join(part)) {
        join(own, p);
    } else {
        end_receiver(own, part, PARCEL_STALE, nullptr);
    }
}

/* A comparison can be repeated later, so peers' changes do not wait for it. One that fetches evicted keys
 * has to work on a busy partition too, so it gives way only when the links pause, which stops its replies. */
static bool is_in_the_way(const struct cluster *cluster, const struct cluster_partition *part)
{
    const struct parcel *first = part->receiver->first;
    if (first->kind != PARCEL_COMPARE || part->receiver->status >= REPAIR_STAGED) return false;
    const bool is_crowded = atomic_load(&cluster->crowded_us);
    /* A causal node holds its frames outside the partitions. */
    const bool holds_changes = part->queues || (cluster->is_causal && is_crowded);
    return (holds_changes && (first->needs_idle || is_crowded) && !MUTANT(comparison_holds_changes)) ||
           (first->yields_to_clients && peers_repair_holds_writes(part));
}

static enum peers_progress compare(struct peers_shard *own, unsigned p, int64_t until_us)
{
    struct cluster_partition *part = &own->cluster->partitions[p];
    struct cluster_exchange *exchange = part->receiver;
    const bool has_lost_source = is_cancelled(own, exchange) || exchange_is_abandoned(exchange);
    if (exchange->status < REPAIR_DONE && has_lost_source && !is_due_to_join(own, exchange)) {
        peers_repair_give_up(own, p, "the source does not answer");
        return PEERS_IDLE;
    }
    if (exchange->first->kind == PARCEL_COMPARE && exchange->spool.bytes > COMPARED_MAX_BYTES &&
        crdt_has_missing(part->crdt)) {
        peers_repair_give_up(own, p, "eviction has made more of it differ than anti-entropy takes at once");
        return PEERS_IDLE;
    }
    /* Anti-entropy would fetch all of a large key that was removed here meanwhile, or that it cannot join. */
    const bool has_removed =
        exchange->large_removals != crdt_large_removals(part->crdt) && !MUTANT(fetches_removed_key);
    if (exchange->first->kind == PARCEL_COMPARE && exchange->status < REPAIR_STAGED &&
        (has_removed || exchange->tie)) {
        peers_receiver_skip(own, part);
        return PEERS_IDLE;
    }
    const enum peers_progress progress = step_receiver(own, exchange, until_us);
    exchange_flush(own, exchange);
    if (is_in_the_way(own->cluster, part)) {
        peers_receiver_skip(own, part);
        return PEERS_IDLE;
    }
    if (!peers_repair_holds_writes(part))
        exchange->holds_since_us = 0;
    else if (!exchange->holds_since_us)
        exchange->holds_since_us = shard_monotonic_us(own->shard);
    const bool is_writing = exchange->status <= REPAIR_STAGED && staging_keep_bound(own, exchange);
    if (exchange->status == REPAIR_STAGED) run_staged(own, p);
    return is_writing && progress == PEERS_IDLE ? PEERS_LATER : progress;
}

enum peers_progress peers_receiver_run(struct peers_shard *own, unsigned p, int64_t until_us)
{
    struct cluster_partition *part = &own->cluster->partitions[p];
    const enum peers_progress progress = compare(own, p, until_us);
    if (part->receiver && part->receiver->status >= REPAIR_DONE) finish_receiver(own, p);
    return progress;
}

bool peers_repair_holds_writes(const struct cluster_partition *part)
{
    return UNLIKELY(part->receiver != NULL) &&
           repair_receiver_hold(part->receiver->receiver) == REPAIR_HOLD_WRITES;
}

bool peers_repair_may_hold(const struct peers_shard *own, const struct cluster_partition *part)
{
    const struct cluster_exchange *exchange = part->receiver;
    const int64_t trip_us = atomic_load(&own->cluster->nodes[exchange->first->route->node].trip_us);
    return shard_monotonic_us(own->shard) < exchange->holds_since_us + HOLD_US + 4 * trip_us;
}
