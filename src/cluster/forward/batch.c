/* Batches: all records that a shard has for one node and lane in an iteration travel as one message. */
#include "cluster/forward/internal.h"

#include "base/mutant.h"

#define BATCH_BYTES (1 << 20) /* a batch that has reached this takes no more records */
#define LATE_US     100000    /* a wait for causes that is longer than frames need ends with its client */

/* Such a record needs no causes. Under causal order it begins a batch, where it is taken without waiting. */
static bool is_departure(enum link_message message, unsigned kind)
{
    return message == LINK_REQUESTS && (kind == REQUEST_CANCEL || kind == REQUEST_DEPARTED);
}

/* ---- sending ---- */

/* Both ends then give up all that is under way on the link. */
static void break_link(struct forward_shard *own, unsigned node)
{
    if (node == own->self) {
        own->own_link++;
        own->sweeps = true;
    } else {
        atomic_fetch_or(&own->transit->broken, forward_bit(node));
        own->wakes_cluster = true;
    }
}

static void begin_message(struct buffer *out, const struct forward_outbox *outbox)
{
    buffer_init(out);
    link_message_begin(out, outbox->kind);
    write_byte(out, outbox->to.lane);
}

static void begin_batch(const struct forward_shard *own, struct forward_outbox *outbox)
{
    begin_message(&outbox->bytes, outbox);
    write_varint(&outbox->bytes, (uint64_t)shard_monotonic_us(own->shard) / 1000);
    write_byte(&outbox->bytes, RECORD_TIME);
}

/* They are taken after the batch's records, so they cover all that those show. False: no memory. */
static bool send_causes(const struct forward_shard *own, const struct forward_outbox *outbox)
{
    struct buffer message;
    begin_message(&message, outbox);
    if (!causes_write(own, outbox->to.node, &message)) {
        buffer_free(&message);
        return true;
    }
    link_message_end(&message, 0);
    return transit_send(own->transit, outbox->to.node, outbox->to.link, &message);
}

static void send_outbox(struct forward_shard *own, struct forward_outbox *outbox)
{
    const struct forward_source *to = &outbox->to;
    link_message_end(&outbox->bytes, 0);
    if (causes_apply(own) && !send_causes(own, outbox)) outbox->bytes.failed = true;
    if (to->node != own->self) {
        if (!(to->is_large ? transit_send_large : transit_send)(own->transit, to->node, to->link,
                                                                &outbox->bytes))
            break_link(own, to->node);
        own->wakes_cluster = true;
        return;
    }
    struct transit_batch *batch = transit_batch_create(to->node, to->link, &outbox->bytes);
    if (batch)
        inbox_push(&own->transit->shards[own->lane].inbox, &batch->letter);
    else
        break_link(own, to->node);
}

struct buffer *batch_add(struct forward_shard *own, enum link_message kind, const struct forward_source *to,
                         unsigned first_byte)
{
    DCHECK((kind == LINK_REQUESTS || kind == LINK_REPLIES) && to->lane < TRANSIT_LANES);
    struct forward_outbox *outbox = own->outboxes;
    while (outbox && (outbox->to.node != to->node || outbox->kind != kind || outbox->to.lane != to->lane ||
                      outbox->to.link != to->link))
        outbox = outbox->next;
    if (!outbox) {
        outbox = malloc(sizeof *outbox);
        if (!outbox) {
            break_link(own, to->node);
            return NULL;
        }
        *outbox = (struct forward_outbox){.next = own->outboxes, .kind = kind, .to = *to};
        own->outboxes = outbox;
        begin_batch(own, outbox);
    } else if (buffer_len(&outbox->bytes) >= BATCH_BYTES || outbox->to.is_large != to->is_large ||
               (is_departure(kind, first_byte) && causes_apply(own))) {
        send_outbox(own, outbox);
        outbox->to.is_large = to->is_large;
        begin_batch(own, outbox);
    }
    write_varint(&outbox->bytes, to->id);
    write_byte(&outbox->bytes, first_byte);
    return &outbox->bytes;
}

bool batch_is_congested(const struct forward_shard *own, unsigned node, bool for_large)
{
    _Atomic int64_t *unsent_bytes = for_large ? own->transit->unsent_large_bytes : own->transit->unsent_bytes;
    return atomic_load_explicit(&unsent_bytes[node], memory_order_relaxed) > TRANSIT_CONGESTED_BYTES;
}

void batch_send_all(struct forward_shard *own)
{
    while (own->outboxes) {
        struct forward_outbox *outbox = own->outboxes;
        own->outboxes = outbox->next;
        send_outbox(own, outbox);
        free(outbox);
    }
    if (own->wakes_cluster) io_loop_ask(shard_io(own->shard), own->cluster->io);
    own->wakes_cluster = false;
}

/* ---- receiving ---- */

/* After CONFIG SET shards, requests may have been left with another shard than the one that takes them. */
static bool pass_on(const struct forward_shard *own, struct transit_batch *batch)
{
    if (batch->node == own->self || transit_batch_kind(batch) != LINK_REQUESTS || batch->is_copy)
        return false;
    const unsigned taker = transit_taker(own->transit, batch->node, transit_batch_lane(batch));
    if (taker == own->lane) return false;
    inbox_push(&own->transit->shards[taker].inbox, &batch->letter);
    if (taker < shard_count_serving(own->shard)) node_knock_at(shard_node(own->shard), (uint16_t)taker);
    return true;
}

void batch_copy_to_other_shards(struct forward_shard *own, const struct forward_source *source,
                                enum request_kind kind)
{
    if (own->is_batch_copy || source->node == own->self) return;
    for (unsigned lane = 0; lane < shard_count_running(own->shard); lane++) {
        struct buffer message;
        if (lane == own->lane) continue;
        begin_message(&message, &(struct forward_outbox){.kind = LINK_REQUESTS, .to = *source});
        write_varint(&message, source->id);
        write_byte(&message, kind);
        link_message_end(&message, 0);
        struct transit_batch *batch = transit_batch_create(source->node, source->link, &message);
        if (!batch) {
            break_link(own, source->node);
            return;
        }
        batch->is_copy = true;
        inbox_push(&own->transit->shards[lane].inbox, &batch->letter);
        if (lane < shard_count_serving(own->shard)) node_knock_at(shard_node(own->shard), (uint16_t)lane);
    }
}

/* The link is looked at last, because the cluster thread closes it before it marks the end of a pause. */
bool batch_is_abandoned(struct forward_shard *own, unsigned node, uint64_t link)
{
    if (node != own->self && transit_was_paused(own->transit, shard_monotonic_us(own->shard))) {
        break_link(own, node);
        return true;
    }
    return link != forward_session(own, node);
}

static struct reader records_of(const struct transit_batch *batch)
{
    return (struct reader){.at = batch->message + sizeof(struct message_head) + 1,
                           .end = batch->message + batch->len};
}

static void take_record(struct forward_shard *own, const struct transit_batch *batch, bool is_held,
                        const struct forward_source *source, struct reader *reader)
{
    const bool is_request = transit_batch_kind(batch) == LINK_REQUESTS;
    const unsigned kind = read_byte(reader);
    if (is_held && kind != RECORD_TIME && !is_departure(transit_batch_kind(batch), kind))
        read_rest(reader);
    else if (kind == RECORD_CAUSES)
        read_string(reader);
    else if (kind == RECORD_TIME)
        own->is_batch_overdue = (int64_t)source->id < batch->overdue_before_ms;
    else if (is_request && kind == REQUEST_SYNC)
        syncs_answer(own, source);
    else if (is_request)
        proxy_take_request(own, source, kind, reader);
    else if (kind == REPLY_SYNC)
        syncs_take_answer(own, source, reader);
    else
        window_take_reply(own, source, kind, reader);
}

/* `is_held`: only its departures count. They count again in their turn, as a request may precede them. */
static void take_batch(struct forward_shard *own, const struct transit_batch *batch, bool is_held)
{
    struct forward_source source = {
        .node = batch->node, .lane = transit_batch_lane(batch), .link = batch->link};
    struct reader reader = records_of(batch);
    const bool has_requests = transit_batch_kind(batch) == LINK_REQUESTS;
    DCHECK((has_requests || transit_batch_kind(batch) == LINK_REPLIES) && source.lane < TRANSIT_LANES);
    if (has_requests && batch_is_abandoned(own, batch->node, batch->link)) return;
    if (batch->node == own->self && source.lane != own->lane) return; /* of a shard that has ended */
    if (batch->link == own->void_links[batch->node]) return;
    own->is_batch_overdue = false;
    own->is_batch_late = batch->late_us && shard_monotonic_us(own->shard) > batch->late_us;
    own->is_batch_copy = batch->is_copy;
    while (reader_has_more(&reader)) {
        source.id = read_varint(&reader);
        take_record(own, batch, is_held, &source, &reader);
    }
    if (reader.failed) break_link(own, batch->node);
}

/* If their link closes, the batches that wait are lost with it, as if they had still been on their way. */
static bool has_to_wait(struct forward_shard *own, const struct transit_batch *batch)
{
    if (LIKELY(!causes_are_missing(own, records_of(batch)))) return false;
    if (batch->link == forward_session(own, batch->node)) return true;
    own->void_links[batch->node] = batch->link;
    return false;
}

void batch_receive_all(struct forward_shard *own, struct inbox *inbox)
{
    uint64_t held_nodes = 0;
    int64_t held_bytes = 0;
    if (inbox_is_empty(inbox) && LIKELY(!own->held)) return;
    struct letter **at = &own->held;
    while (*at) at = &(*at)->next;
    *at = inbox_take(inbox);
    for (at = &own->held; *at;) {
        struct transit_batch *batch = OWNER_OF(*at, struct transit_batch, letter);
        if (held_nodes & forward_bit(batch->node) || has_to_wait(own, batch)) {
            held_nodes |= forward_bit(batch->node);
            held_bytes += (int64_t)batch->len;
            if (held_bytes > TRANSIT_UNMERGED_BYTES) break_link(own, batch->node);
            if (!batch->late_us) batch->late_us = shard_monotonic_us(own->shard) + LATE_US;
            if (!MUTANT(departure_waits_for_causes)) take_batch(own, batch, true);
            at = &batch->letter.next;
            continue;
        }
        *at = batch->letter.next;
        if (pass_on(own, batch)) continue;
        take_batch(own, batch, false);
        transit_batch_free(batch);
    }
    own->is_engaged |= own->held != NULL;
}

void batch_drop_held(struct forward_shard *own)
{
    while (own->held) {
        struct transit_batch *batch = OWNER_OF(own->held, struct transit_batch, letter);
        own->held = batch->letter.next;
        if (shard_node(own->shard)->cluster) break_link(own, batch->node);
        transit_batch_free(batch);
    }
}

/* ---- fields ---- */

void batch_write_partitions(struct buffer *out, const struct bitmap256 *partitions)
{
    buffer_append(out, partitions, sizeof *partitions);
}

struct bitmap256 batch_read_partitions(struct reader *reader)
{
    struct bitmap256 partitions = {0};
    const struct slice bytes = read_bytes(reader, sizeof partitions);
    memcpy(&partitions, bytes.ptr, bytes.len);
    return partitions;
}

/* It travels as the time that is left. 0: there is none. */
void batch_write_timeout(const struct forward_shard *own, struct buffer *out, int64_t timeout_us)
{
    const int64_t left_us = timeout_us - shard_monotonic_us(own->shard);
    write_varint(out, left_us > 0 ? (uint64_t)left_us : timeout_us != 0);
}

int64_t batch_read_timeout(const struct forward_shard *own, struct reader *reader)
{
    const uint64_t left_us = read_varint(reader);
    reader_require(reader, left_us <= INT64_MAX / 2);
    return left_us && !reader->failed ? shard_monotonic_us(own->shard) + (int64_t)left_us : 0;
}
