/* Batches: all records that a shard has for one node and lane in an iteration travel as one message. */
#include "cluster/forward/internal.h"

#define BATCH_BYTES (1 << 20) /* a batch that has reached this takes no more records */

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

static void send_outbox(struct forward_shard *own, struct forward_outbox *outbox)
{
    const struct forward_source *to = &outbox->to;
    link_message_end(&outbox->bytes, 0);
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

static void begin_message(struct forward_outbox *outbox)
{
    buffer_init(&outbox->bytes);
    link_message_begin(&outbox->bytes, outbox->kind);
    write_byte(&outbox->bytes, outbox->to.lane);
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
        begin_message(outbox);
    } else if (buffer_len(&outbox->bytes) >= BATCH_BYTES || outbox->to.is_large != to->is_large) {
        send_outbox(own, outbox);
        outbox->to.is_large = to->is_large;
        begin_message(outbox);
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
    if (own->wakes_cluster) cluster_wake(own->cluster);
    own->wakes_cluster = false;
}

/* ---- receiving ---- */

/* After CONFIG SET shards, requests may have been left with another shard than the one that takes them. */
static bool pass_on(const struct forward_shard *own, struct transit_batch *batch)
{
    if (batch->node == own->self || transit_batch_kind(batch) != LINK_REQUESTS) return false;
    const unsigned taker = transit_taker(own->transit, batch->node, transit_batch_lane(batch));
    if (taker == own->lane) return false;
    inbox_push(&own->transit->shards[taker].inbox, &batch->letter);
    if (taker < shard_count_serving(own->shard)) node_knock_at(shard_node(own->shard), (uint16_t)taker);
    return true;
}

/* The link is looked at last, because the cluster thread closes it before it marks the end of a pause. */
static bool is_abandoned(struct forward_shard *own, const struct transit_batch *batch)
{
    if (batch->node != own->self && transit_was_paused(own->transit, shard_monotonic_us(own->shard))) {
        break_link(own, batch->node);
        return true;
    }
    return batch->link != forward_link(own, batch->node);
}

static void take_batch(struct forward_shard *own, const struct transit_batch *batch)
{
    struct forward_source source = {
        .node = batch->node, .lane = transit_batch_lane(batch), .link = batch->link};
    struct reader reader = {.at = batch->message + sizeof(struct message_head) + 1,
                            .end = batch->message + batch->len};
    const bool has_requests = transit_batch_kind(batch) == LINK_REQUESTS;
    DCHECK((has_requests || transit_batch_kind(batch) == LINK_REPLIES) && source.lane < TRANSIT_LANES);
    if (has_requests && is_abandoned(own, batch)) return;
    if (batch->node == own->self && source.lane != own->lane) return; /* of a shard that has ended */
    while (reader_has_more(&reader)) {
        source.id = read_varint(&reader);
        (has_requests ? proxy_take_request : window_take_reply)(own, &source, &reader);
    }
    if (reader.failed) break_link(own, batch->node);
}

void batch_receive_all(struct forward_shard *own, struct inbox *inbox)
{
    if (inbox_is_empty(inbox)) return;
    for (struct letter *letter = inbox_take(inbox), *next; letter; letter = next) {
        struct transit_batch *batch = OWNER_OF(letter, struct transit_batch, letter);
        next = letter->next;
        if (pass_on(own, batch)) continue;
        take_batch(own, batch);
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
