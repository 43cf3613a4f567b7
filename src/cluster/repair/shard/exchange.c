/* A partition's exchanges (exchange.h): the parcels between their ends, and the sources. */
#include "cluster/repair/shard/exchange.h"

#include "base/mutant.h"

bool exchange_is_congested(const struct cluster_exchange *exchange)
{
    return atomic_load(&exchange->first->route->unsent_bytes) + (int64_t)buffer_len(&exchange->out) >
           PARCEL_CONGESTED_BYTES;
}

void exchange_post(struct peers_shard *own, struct parcel *parcel)
{
    if (parcel->kind <= PARCEL_ABORT) atomic_fetch_add(&parcel->route->unsent_bytes, (int64_t)parcel->len);
    inbox_push(&own->cluster->parcels, &parcel->letter);
    own->lane->wakes = true;
}

static uint64_t find_tie(const struct cluster *cluster, const struct parcel *to, enum parcel_kind kind)
{
    const struct cluster_partition *part = &cluster->partitions[to->partition];
    if (kind == PARCEL_STAGED) return part->receiver->tie;
    const uint64_t tie = to->ignores_moves ? part->large_tie : part->tie;
    const bool is_lacking = tie > atomic_load(&cluster->common_position) &&
                            tie > atomic_load(&cluster->nodes[to->route->node].acked);
    return kind == PARCEL_REPLY && is_lacking ? tie : 0;
}

bool exchange_answer(struct peers_shard *own, const struct parcel *to, enum parcel_kind kind,
                     struct slice bytes)
{
    struct parcel *parcel = parcel_create(to->route, kind, to->partition, to->exchange, bytes);
    if (!parcel) return false;
    parcel->is_optional =
        kind == PARCEL_OPEN ? to->kind == PARCEL_COMPARE : kind == PARCEL_REPLY && to->is_optional;
    parcel->ignores_moves = kind == PARCEL_OPEN && to->ignores_moves;
    parcel->tie = find_tie(own->cluster, to, kind);
    exchange_post(own, parcel);
    return true;
}

void exchange_flush(struct peers_shard *own, struct cluster_exchange *exchange)
{
    const enum parcel_kind kind = exchange->source       ? PARCEL_REPLY
                                  : exchange->has_opened ? PARCEL_REQUEST
                                                         : PARCEL_OPEN;
    if (!buffer_len(&exchange->out)) return;
    const bool is_sent =
        !exchange->out.failed && exchange_answer(own, exchange->first, kind, buffer_contents(&exchange->out));
    if (!is_sent && exchange->status != REPAIR_DONE) exchange->status = REPAIR_FAILED;
    exchange->has_opened = true;
    buffer_free(&exchange->out);
}

void exchange_destroy(struct cluster_exchange *exchange)
{
    for (struct letter *next; exchange->input; exchange->input = next) {
        next = exchange->input->next;
        parcel_free(OWNER_OF(exchange->input, struct parcel, letter));
    }
    if (exchange->source) repair_source_destroy(exchange->source);
    repair_receiver_destroy(exchange->receiver);
    atomic_fetch_sub(&exchange->cluster->staged_bytes, (int64_t)exchange->spool.memory_bytes);
    staging_count_unwritten(exchange, 0);
    if (exchange->first) parcel_free(exchange->first);
    spill_free(&exchange->spool);
    buffer_free(&exchange->out);
    free(exchange);
}

struct cluster_exchange *exchange_create(struct peers_shard *own, unsigned p)
{
    struct cluster_partition *part = &own->cluster->partitions[p];
    if (!part->tree)
        part->tree =
            repair_tree_create(part->crdt, shard_node(own->shard)->partitions[p], REPAIR_DIRTY_BYTES);
    struct cluster_exchange *exchange = part->tree ? calloc(1, sizeof *exchange) : NULL;
    if (!exchange) return NULL;
    exchange->cluster = own->cluster;
    shared_add(&own->cluster->exchanging, p);
    return exchange;
}

static bool belongs_to(const struct cluster_exchange *exchange, const struct parcel *parcel)
{
    return exchange && exchange->first->route == parcel->route &&
           exchange->first->exchange == parcel->exchange;
}

void exchange_note_progress(struct cluster_exchange *exchange)
{
    exchange->echoes = atomic_load(&exchange->first->route->echoes);
}

bool exchange_is_abandoned(const struct cluster_exchange *exchange)
{
    const struct parcel_route *route = exchange->first->route;
    return atomic_load(&route->is_closed) ||
           (exchange->status == REPAIR_WAITING &&
            atomic_load(&route->echoes) - exchange->echoes >= PARCEL_SILENT_ECHOES);
}

/* ---- sources ---- */

static void queue_input(struct cluster_exchange *exchange, struct parcel *parcel)
{
    parcel->letter.next = NULL;
    if (exchange->input)
        exchange->input_last->next = &parcel->letter;
    else
        exchange->input = &parcel->letter;
    exchange->input_last = &parcel->letter;
    exchange_note_progress(exchange);
}

/* A receiver has one exchange for a partition at a time, so a new one ends the last. */
static void open_source(struct peers_shard *own, struct cluster_partition *part, struct parcel *parcel)
{
    for (struct cluster_exchange *old = part->sources; old; old = old->next)
        if (old->first->route == parcel->route) old->status = REPAIR_DONE;
    struct cluster_exchange *exchange = exchange_create(own, parcel->partition);
    if (exchange)
        exchange->first =
            parcel_create(parcel->route, PARCEL_OPEN, parcel->partition, parcel->exchange, SLICE(""));
    if (exchange && exchange->first) exchange->source = repair_source_create(part->tree);
    if (!exchange || !exchange->source) {
        if (exchange) exchange_destroy(exchange);
        exchange_answer(own, parcel, PARCEL_ABORT, SLICE(""));
        parcel_free(parcel);
        return;
    }
    repair_source_send_confirmed(exchange->source, parcel->route->node);
    exchange->first->is_optional = parcel->is_optional;
    exchange->first->ignores_moves = parcel->ignores_moves;
    exchange->next = part->sources;
    part->sources = exchange;
    queue_input(exchange, parcel);
}

static void feed_source(struct cluster_exchange *exchange)
{
    struct parcel *parcel = OWNER_OF(exchange->input, struct parcel, letter);
    struct slice rest = {parcel->bytes + exchange->input_at, parcel->len - exchange->input_at};
    struct slice message;
    exchange->status = repair_take_message(&rest, &message)
                           ? repair_source_receive(exchange->source, message, &exchange->out)
                           : REPAIR_FAILED;
    exchange->input_at = rest.len ? parcel->len - rest.len : 0;
    if (rest.len) return;
    exchange->input = parcel->letter.next;
    parcel_free(parcel);
}

static enum peers_progress run_source(struct peers_shard *own, struct cluster_exchange *exchange,
                                      int64_t until_us)
{
    for (unsigned done = 1; exchange->status < REPAIR_DONE; done++) {
        if (exchange_is_congested(exchange)) {
            exchange_note_progress(exchange);
            return PEERS_LATER;
        }
        const bool has_input = exchange->input != NULL;
        if (has_input)
            feed_source(exchange);
        else
            exchange->status = repair_source_step(exchange->source, STEP_WORK, &exchange->out);
        if (!has_input && exchange->status != REPAIR_WORKING) break;
        if (!has_input) exchange_note_progress(exchange);
        if ((!has_input || done % 64 == 0) && peers_slice_is_over(own, STEP_WORK, until_us))
            return PEERS_MORE;
    }
    return PEERS_IDLE;
}

/* It would send the remains of a large key, of whose removal the receiver is about to hear. */
static void decline(struct peers_shard *own, struct cluster_exchange *exchange)
{
    const struct parcel *first = exchange->first;
    struct parcel *parcel =
        parcel_create(first->route, PARCEL_ABORT, first->partition, first->exchange, SLICE(""));
    if (!parcel) return;
    parcel->is_optional = true;
    exchange_post(own, parcel);
    exchange->status = REPAIR_DONE;
}

static enum peers_progress run_sources(struct peers_shard *own, struct cluster_partition *part,
                                       int64_t until_us)
{
    enum peers_progress progress = PEERS_IDLE;
    for (struct cluster_exchange **at = &part->sources, *exchange; (exchange = *at);) {
        if (exchange->status < REPAIR_DONE && exchange_is_abandoned(exchange))
            exchange->status = REPAIR_FAILED;
        if (exchange->status < REPAIR_DONE && exchange->first->is_optional &&
            crdt_has_removed_value(part->crdt) && !MUTANT(compares_removed_value))
            decline(own, exchange);
        const enum peers_progress its = run_source(own, exchange, until_us);
        exchange_flush(own, exchange);
        if (exchange->status < REPAIR_DONE) {
            if (its > progress) progress = its;
            at = &exchange->next;
            continue;
        }
        if (exchange->status != REPAIR_DONE) exchange_answer(own, exchange->first, PARCEL_ABORT, SLICE(""));
        *at = exchange->next;
        part->gave_us = shard_monotonic_us(own->shard);
        exchange_destroy(exchange);
    }
    return progress;
}

/* ---- both ---- */

void peers_take_parcel(struct peers_shard *own, struct parcel *parcel)
{
    struct cluster_partition *part = &own->cluster->partitions[parcel->partition];
    struct cluster_exchange *source = part->sources;
    atomic_fetch_sub(&own->cluster->parcel_bytes, (int64_t)(sizeof *parcel + parcel->len));
    while (source && !belongs_to(source, parcel)) source = source->next;
    const bool is_for_receiver = belongs_to(part->receiver, parcel) && part->receiver->status < REPAIR_STAGED;
    switch (parcel->kind) {
    case PARCEL_START:
    case PARCEL_COMPARE: peers_receiver_open(own, part, parcel); return;
    case PARCEL_OPEN: open_source(own, part, parcel); return;
    case PARCEL_REQUEST:
        if (!source) break;
        queue_input(source, parcel);
        return;
    case PARCEL_CANCEL:
        if (source) source->status = REPAIR_DONE;
        break;
    case PARCEL_REPLY:
        if (is_for_receiver) peers_receiver_feed(own, part, parcel);
        break;
    default:
        if (is_for_receiver && parcel->is_optional)
            peers_receiver_skip(own, part);
        else if (is_for_receiver)
            peers_repair_give_up(own, parcel->partition, "the source has ended it");
    }
    parcel_free(parcel);
}

enum peers_progress peers_repair(struct peers_shard *own, unsigned partition, int64_t until_us)
{
    struct cluster_partition *part = &own->cluster->partitions[partition];
    const enum peers_progress received =
        part->receiver ? peers_receiver_run(own, partition, until_us) : PEERS_IDLE;
    const enum peers_progress given = run_sources(own, part, until_us);
    if (!part->receiver && !part->sources) shared_drop(&own->cluster->exchanging, partition);
    return received > given ? received : given;
}

void peers_repair_end_all(struct peers_shard *own, unsigned partition)
{
    struct cluster_partition *part = &own->cluster->partitions[partition];
    peers_repair_give_up(own, partition, "this node no longer holds it");
    for (struct cluster_exchange *exchange = part->sources; exchange; exchange = exchange->next)
        exchange->status = REPAIR_FAILED;
    run_sources(own, part, INT64_MAX);
}

void peers_repair_free(struct cluster_partition *part)
{
    if (part->receiver) exchange_destroy(part->receiver);
    for (struct cluster_exchange *exchange; (exchange = part->sources);) {
        part->sources = exchange->next;
        exchange_destroy(exchange);
    }
    if (part->tree) repair_tree_destroy(part->tree);
}
