/* The two ends of a partition's repair (crdt/repair/repair.h), and the parcels between them.
 *
 * A receiver stages the keys that differ in memory, and joins them in one hold of the partition, so the WAL
 * gets a repair as one atomic operation. */
#include "cluster/shard/peers.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>

#include "crdt/repair/repair.h"

#define STEP_WORK  128
#define SILENCE_US 20000000 /* of the other end, while this one waits */
#define HOLD_US    500000   /* plus four round trips: so long clients may be kept from the partition */

/* One end. */
struct cluster_exchange {
    struct cluster_exchange *next;
    struct cluster *cluster;
    struct parcel *first; /* that has begun it; a receiver sends it back with the result */
    struct repair_source *source;
    struct repair_receiver *receiver;
    enum repair_status status;
    struct buffer out;
    int64_t heard_us, holds_since_us;
    /* a source's parcels that wait while the link is congested */
    struct letter *input, *input_last;
    size_t input_at;
    /* a receiver's */
    bool has_opened, is_reported; /* the cluster thread knows that it is staged */
    struct buffer spool;
};

static bool is_congested(const struct cluster_exchange *exchange)
{
    return atomic_load(&exchange->first->route->unsent_bytes) + (int64_t)buffer_len(&exchange->out) >
           PARCEL_CONGESTED_BYTES;
}

static void post(struct peers_shard *own, struct parcel *parcel)
{
    if (parcel->kind <= PARCEL_ABORT) atomic_fetch_add(&parcel->route->unsent_bytes, (int64_t)parcel->len);
    inbox_push(&own->cluster->parcels, &parcel->letter);
    own->lane->wakes = true;
}

/* False: no memory. If a CANCEL or an ABORT is lost, the other end times out. */
static bool answer(struct peers_shard *own, const struct parcel *to, enum parcel_kind kind,
                   struct slice bytes)
{
    struct parcel *parcel = parcel_create(to->route, kind, to->partition, to->exchange, bytes);
    if (parcel) post(own, parcel);
    return parcel != NULL;
}

static void flush(struct peers_shard *own, struct cluster_exchange *exchange)
{
    const enum parcel_kind kind = exchange->source       ? PARCEL_REPLY
                                  : exchange->has_opened ? PARCEL_REQUEST
                                                         : PARCEL_OPEN;
    if (!buffer_len(&exchange->out)) return;
    const bool is_sent =
        !exchange->out.failed && answer(own, exchange->first, kind, buffer_contents(&exchange->out));
    if (!is_sent && exchange->status != REPAIR_DONE) exchange->status = REPAIR_FAILED;
    exchange->has_opened = true;
    buffer_free(&exchange->out);
}

static void destroy(struct cluster_exchange *exchange)
{
    for (struct letter *next; exchange->input; exchange->input = next) {
        next = exchange->input->next;
        parcel_free(OWNER_OF(exchange->input, struct parcel, letter));
    }
    if (exchange->source) repair_source_destroy(exchange->source);
    repair_receiver_destroy(exchange->receiver);
    atomic_fetch_sub(&exchange->cluster->staged_bytes, (int64_t)buffer_len(&exchange->spool));
    if (exchange->first) parcel_free(exchange->first);
    buffer_free(&exchange->spool);
    buffer_free(&exchange->out);
    free(exchange);
}

/* NULL: no memory. */
static struct cluster_exchange *create(struct peers_shard *own, unsigned p)
{
    struct cluster_partition *part = &own->cluster->partitions[p];
    if (!part->tree)
        part->tree =
            repair_tree_create(part->crdt, shard_node(own->shard)->partitions[p], REPAIR_DIRTY_BYTES);
    struct cluster_exchange *exchange = part->tree ? calloc(1, sizeof *exchange) : NULL;
    if (!exchange) return NULL;
    exchange->cluster = own->cluster;
    exchange->heard_us = shard_monotonic_us(own->shard);
    shared_add(&own->cluster->exchanging, p);
    return exchange;
}

static bool belongs_to(const struct cluster_exchange *exchange, const struct parcel *parcel)
{
    return exchange && exchange->first->route == parcel->route &&
           exchange->first->exchange == parcel->exchange;
}

static bool is_abandoned(const struct peers_shard *own, const struct cluster_exchange *exchange)
{
    return atomic_load(&exchange->first->route->is_closed) ||
           (exchange->status == REPAIR_WAITING &&
            shard_monotonic_us(own->shard) > exchange->heard_us + SILENCE_US);
}

/* ---- sources ---- */

static void queue_input(struct peers_shard *own, struct cluster_exchange *exchange, struct parcel *parcel)
{
    parcel->letter.next = NULL;
    if (exchange->input)
        exchange->input_last->next = &parcel->letter;
    else
        exchange->input = &parcel->letter;
    exchange->input_last = &parcel->letter;
    exchange->heard_us = shard_monotonic_us(own->shard);
}

/* A receiver has one exchange for a partition at a time, so a new one ends the last. */
static void open_source(struct peers_shard *own, struct cluster_partition *part, struct parcel *parcel)
{
    for (struct cluster_exchange *old = part->sources; old; old = old->next)
        if (old->first->route == parcel->route) old->status = REPAIR_DONE;
    struct cluster_exchange *exchange = create(own, parcel->partition);
    if (exchange)
        exchange->first =
            parcel_create(parcel->route, PARCEL_OPEN, parcel->partition, parcel->exchange, SLICE(""));
    if (exchange && exchange->first) exchange->source = repair_source_create(part->tree);
    if (!exchange || !exchange->source) {
        if (exchange) destroy(exchange);
        answer(own, parcel, PARCEL_ABORT, SLICE(""));
        parcel_free(parcel);
        return;
    }
    exchange->next = part->sources;
    part->sources = exchange;
    queue_input(own, exchange, parcel);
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
        if (is_congested(exchange)) {
            exchange->heard_us = shard_monotonic_us(own->shard);
            return PEERS_LATER;
        }
        const bool has_input = exchange->input != NULL;
        if (has_input)
            feed_source(exchange);
        else
            exchange->status = repair_source_step(exchange->source, STEP_WORK, &exchange->out);
        if (!has_input && exchange->status != REPAIR_WORKING) break;
        if (!has_input) exchange->heard_us = shard_monotonic_us(own->shard);
        if ((!has_input || done % 64 == 0) && io_monotonic_us(shard_io(own->shard)) >= until_us)
            return PEERS_MORE;
    }
    return PEERS_IDLE;
}

static enum peers_progress run_sources(struct peers_shard *own, struct cluster_partition *part,
                                       int64_t until_us)
{
    enum peers_progress progress = PEERS_IDLE;
    for (struct cluster_exchange **at = &part->sources, *exchange; (exchange = *at);) {
        if (exchange->status < REPAIR_DONE && is_abandoned(own, exchange)) exchange->status = REPAIR_FAILED;
        const enum peers_progress its = run_source(own, exchange, until_us);
        flush(own, exchange);
        if (exchange->status < REPAIR_DONE) {
            if (its > progress) progress = its;
            at = &exchange->next;
            continue;
        }
        if (exchange->status != REPAIR_DONE) answer(own, exchange->first, PARCEL_ABORT, SLICE(""));
        *at = exchange->next;
        destroy(exchange);
    }
    return progress;
}

/* ---- the receiver ---- */

static bool spool_append(void *context, const void *bytes, size_t len)
{
    struct cluster_exchange *exchange = context;
    buffer_append(&exchange->spool, bytes, len);
    if (!exchange->spool.failed) atomic_fetch_add(&exchange->cluster->staged_bytes, (int64_t)len);
    return !exchange->spool.failed;
}

static bool spool_flush(void *context)
{
    return !((struct cluster_exchange *)context)->spool.failed;
}

static bool spool_read(void *context, uint64_t offset, void *bytes, size_t len)
{
    const struct cluster_exchange *exchange = context;
    CHECK(offset + len <= buffer_len(&exchange->spool));
    memcpy(bytes, exchange->spool.begin + offset, len);
    return true;
}

static void send_result(struct peers_shard *own, struct parcel *first, enum parcel_kind kind, const char *why)
{
    if (why && answer(own, first, kind, (struct slice){why, strlen(why)})) {
        parcel_free(first);
        return;
    }
    first->kind = kind;
    post(own, first);
}

void peers_repair_give_up(struct peers_shard *own, unsigned partition, const char *why)
{
    struct cluster_partition *part = &own->cluster->partitions[partition];
    struct cluster_exchange *exchange = part->receiver;
    if (!exchange) return;
    if (exchange->has_opened) answer(own, exchange->first, PARCEL_CANCEL, SLICE(""));
    send_result(own, exchange->first, PARCEL_FAILED, why);
    exchange->first = NULL;
    destroy(exchange);
    part->receiver = NULL;
}

static void open_receiver(struct peers_shard *own, struct cluster_partition *part, struct parcel *parcel)
{
    const struct cluster_check *check = &own->cluster->checks[parcel->route->node];
    peers_repair_give_up(own, parcel->partition, "another has begun");
    /* A busy shard may not have looked at the report yet. `report` is valid while the bit is set. */
    if (parcel->kind == PARCEL_START &&
        (!shared_has(&check->todo, parcel->partition) ||
         crdt_has_seen(part->crdt, check->report->parts[parcel->partition].seen))) {
        send_result(own, parcel, PARCEL_SKIPPED, NULL);
        return;
    }
    struct cluster_exchange *exchange = create(own, parcel->partition);
    if (exchange)
        exchange->receiver = repair_receiver_create(
            part->tree, &(struct repair_spool){spool_append, spool_flush, spool_read, exchange});
    if (!exchange || !exchange->receiver) {
        if (exchange) destroy(exchange);
        send_result(own, parcel, PARCEL_FAILED, "there is no memory");
        return;
    }
    if (own->cluster->is_causal) repair_receiver_stop_before_join(exchange->receiver);
    exchange->first = parcel;
    part->receiver = exchange;
}

static void log_difference(const struct peers_shard *own, unsigned source)
{
    const struct node *node = shard_node(own->shard);
    const bool names_keys = shard_config(own->shard)->telemetry_keys;
    char line[300];
    snprintf(line, sizeof line,
             "Node %u and this one differ in database %u, key %s. Anti-entropy has repaired %" PRIu64
             " of that partition's keys",
             source, own->first_joined_db,
             names_keys ? own->first_joined_key : "(hidden; set telemetry-keys yes)", own->joined_keys);
    if (node->host.log) node->host.log(node->host.context, CONFIG_LOG_WARNING, line);
}

/* Keys that change although the vector does not were made different by forced compaction, or by a bug. */
static void join(struct peers_shard *own, struct cluster_partition *part, struct cluster_exchange *exchange)
{
    struct cluster *cluster = own->cluster;
    struct buffer before = {0};
    crdt_export_seen(part->crdt, &before);
    own->joined_keys = own->joined_hash = 0;
    while (exchange->status == REPAIR_WORKING)
        exchange->status = repair_receiver_step(exchange->receiver, UINT_MAX, &exchange->out);
    CHECK(exchange->status != REPAIR_TORN); /* the spool is in memory */
    buffer_clear(&own->scratch);
    crdt_export_seen(part->crdt, &own->scratch);
    const bool has_gained = before.failed || own->scratch.failed ||
                            !slice_equal(buffer_contents(&before), buffer_contents(&own->scratch));
    buffer_free(&before);
    shared_add(&cluster->changed, exchange->first->partition);
    if (has_gained) peers_add_barrier(own, exchange->first->partition);
    atomic_fetch_add(&cluster->repaired_keys, own->joined_keys);
    if (exchange->first->kind != PARCEL_COMPARE) return;
    atomic_fetch_add(&cluster->compared_partitions, 1);
    if (has_gained || !own->joined_keys) return;
    atomic_fetch_add(&cluster->differing_keys, own->joined_keys);
    log_difference(own, exchange->first->route->node);
    if (!has_gained) peers_log_difference(own, exchange->first->route->node);
}

static void feed_receiver(struct peers_shard *own, struct cluster_partition *part,
                          const struct parcel *parcel)
{
    struct cluster_exchange *exchange = part->receiver;
    const struct repair_aliases aliases = {&own->cluster->crdt.origins, parcel->route->aliases,
                                           parcel->last_alias};
    struct slice message;
    exchange->heard_us = shard_monotonic_us(own->shard);
    for (struct slice rest = {parcel->bytes, parcel->len}; rest.len && exchange->status < REPAIR_DONE;) {
        exchange->status =
            repair_take_message(&rest, &message)
                ? repair_receiver_receive(exchange->receiver, message, &aliases, &exchange->out)
                : REPAIR_FAILED;
        if (repair_receiver_hold(exchange->receiver) == REPAIR_HOLD_ALL) join(own, part, exchange);
    }
}

static enum peers_progress step_receiver(struct peers_shard *own, struct cluster_exchange *exchange,
                                         int64_t until_us)
{
    while (exchange->status < REPAIR_STAGED) {
        if (is_congested(exchange)) return PEERS_LATER;
        exchange->status = repair_receiver_step(exchange->receiver, STEP_WORK, &exchange->out);
        if (exchange->status != REPAIR_WORKING) break;
        exchange->heard_us = shard_monotonic_us(own->shard);
        if (io_monotonic_us(shard_io(own->shard)) >= until_us) return PEERS_MORE;
    }
    return PEERS_IDLE;
}

static void end_receiver(struct peers_shard *own, struct cluster_partition *part, enum parcel_kind result)
{
    struct cluster_exchange *exchange = part->receiver;
    send_result(own, exchange->first, result, NULL);
    exchange->first = NULL;
    destroy(exchange);
    part->receiver = NULL;
}

/* False: it has failed. */
static bool finish_receiver(struct peers_shard *own, unsigned p)
{
    struct cluster_partition *part = &own->cluster->partitions[p];
    const bool is_done = part->receiver->status == REPAIR_DONE;
    const char *why = repair_receiver_error(part->receiver->receiver);
    if (is_done)
        end_receiver(own, part, PARCEL_DONE);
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
    return exchange->first->exchange >= first && exchange->first->exchange <= last;
}

bool peers_repair_can_join(const struct cluster_partition *part)
{
    return repair_receiver_can_join(part->receiver->receiver);
}

bool peers_repair_join(struct peers_shard *own, unsigned partition)
{
    struct cluster_partition *part = &own->cluster->partitions[partition];
    struct cluster_exchange *exchange = part->receiver;
    exchange->status = repair_receiver_resume(exchange->receiver, &exchange->out);
    if (exchange->status == REPAIR_WORKING) join(own, part, exchange);
    return finish_receiver(own, partition);
}

/* On a causal node. A join that brings no new change keeps the order as it is. Anti-entropy leaves any other
 * to the frames. */
static void run_staged(struct peers_shard *own, unsigned p)
{
    struct cluster_partition *part = &own->cluster->partitions[p];
    struct cluster_exchange *exchange = part->receiver;
    const bool has_news = !crdt_has_seen(part->crdt, repair_receiver_source_seen(exchange->receiver));
    if (has_news && exchange->first->kind == PARCEL_COMPARE) {
        end_receiver(own, part, PARCEL_SKIPPED);
    } else if (!has_news || peers_causal_may_join(own->cluster, exchange->first->route->node)) {
        if (peers_repair_can_join(part))
            peers_repair_join(own, p);
        else
            end_receiver(own, part, PARCEL_STALE);
    } else if (!exchange->is_reported) {
        exchange->is_reported = answer(own, exchange->first, PARCEL_STAGED, SLICE(""));
    }
}

static enum peers_progress run_receiver(struct peers_shard *own, unsigned p, int64_t until_us)
{
    struct cluster_partition *part = &own->cluster->partitions[p];
    struct cluster_exchange *exchange = part->receiver;
    const bool is_cancelled = exchange->first->exchange < atomic_load(&own->cluster->first_exchange);
    if (exchange->status < REPAIR_DONE && (is_cancelled || is_abandoned(own, exchange))) {
        peers_repair_give_up(own, p, "the source does not answer");
        return PEERS_IDLE;
    }
    const enum peers_progress progress = step_receiver(own, exchange, until_us);
    flush(own, exchange);
    if (!peers_repair_holds_writes(part))
        exchange->holds_since_us = 0;
    else if (!exchange->holds_since_us)
        exchange->holds_since_us = shard_monotonic_us(own->shard);
    if (exchange->status == REPAIR_STAGED)
        run_staged(own, p);
    else if (exchange->status >= REPAIR_DONE)
        finish_receiver(own, p);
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
    case PARCEL_COMPARE: open_receiver(own, part, parcel); return;
    case PARCEL_OPEN: open_source(own, part, parcel); return;
    case PARCEL_REQUEST:
        if (!source) break;
        queue_input(own, source, parcel);
        return;
    case PARCEL_CANCEL:
        if (source) source->status = REPAIR_DONE;
        break;
    case PARCEL_REPLY:
        if (is_for_receiver) feed_receiver(own, part, parcel);
        break;
    default:
        if (is_for_receiver) peers_repair_give_up(own, parcel->partition, "the source has ended it");
    }
    parcel_free(parcel);
}

enum peers_progress peers_repair(struct peers_shard *own, unsigned partition, int64_t until_us)
{
    struct cluster_partition *part = &own->cluster->partitions[partition];
    const enum peers_progress received = part->receiver ? run_receiver(own, partition, until_us) : PEERS_IDLE;
    const enum peers_progress given = run_sources(own, part, until_us);
    if (!part->receiver && !part->sources) shared_drop(&own->cluster->exchanging, partition);
    return received > given ? received : given;
}

void peers_repair_free(struct cluster_partition *part)
{
    if (part->receiver) destroy(part->receiver);
    for (struct cluster_exchange *exchange; (exchange = part->sources);) {
        part->sources = exchange->next;
        destroy(exchange);
    }
    if (part->tree) repair_tree_destroy(part->tree);
}
