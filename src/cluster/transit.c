/* Batches between the shards and the cluster thread. transit_out.c sends them. See transit.h. */
#include "cluster/internal.h"

#include "cluster/resume.h"

static_assert(TRANSIT_LANES == LOG_LANES_MAX, "a lane for each shard");

struct transit_state {
    struct batch_queue held; /* requests that wait for sources */
    uint64_t shards_to_wake;
};

static struct transit_batch *batch_of(struct letter *letter)
{
    return OWNER_OF(letter, struct transit_batch, letter);
}

struct transit_batch *transit_batch_create(unsigned node, uint64_t link, struct buffer *message)
{
    struct transit_batch *batch = message->failed ? NULL : malloc(sizeof *batch);
    if (batch)
        *batch = (struct transit_batch){
            .node = node, .link = link, .message = (uint8_t *)message->begin, .len = buffer_len(message)};
    else
        buffer_free(message);
    buffer_init(message);
    return batch;
}

static bool post(struct transit *transit, struct transit_batch *batch, bool is_large)
{
    if (!batch) return false;
    DCHECK(batch->node && batch->node < ORIGIN_NODES);
    batch->is_large = is_large;
    atomic_fetch_add(transit_unsent_bytes(transit, batch), (int64_t)batch->len);
    inbox_push(&transit->outgoing, &batch->letter);
    return true;
}

bool transit_send(struct transit *transit, unsigned node, uint64_t link, struct buffer *message)
{
    return post(transit, transit_batch_create(node, link, message), false);
}

bool transit_send_large(struct transit *transit, unsigned node, uint64_t link, struct buffer *message)
{
    return post(transit, transit_batch_create(node, link, message), true);
}

void transit_read_mail(struct transit *transit, struct transit_mail *mail,
                       void (*read)(void *context, const struct transit_batch *batch, struct reader *body),
                       void *context)
{
    if (LIKELY(inbox_is_empty(&mail->inbox))) return;
    for (struct letter *letter = inbox_take(&mail->inbox), *next; letter; letter = next) {
        struct transit_batch *batch = batch_of(letter);
        struct reader body = reader_of((struct slice){(const char *)batch->message, batch->len});
        next = letter->next;
        read_bytes(&body, sizeof(struct message_head) + 1);
        read(context, batch, &body);
        if (body.failed) atomic_fetch_or(&transit->broken, node_id_bit(batch->node));
        atomic_fetch_sub(&mail->bytes, (int64_t)batch->len);
        transit_batch_free(batch);
    }
}

static void deliver(struct cluster_thread *t, struct transit_batch *batch)
{
    struct transit *transit = &t->shared->transit;
    const unsigned lane = transit_batch_lane(batch);
    const unsigned shard =
        transit_batch_kind(batch) == LINK_REPLIES ? lane : transit_taker(transit, batch->node, lane);
    inbox_push(&transit->shards[shard].inbox, &batch->letter);
    t->transit->shards_to_wake |= UINT64_C(1) << shard;
}

static void deliver_held(struct cluster_thread *t)
{
    for (struct transit_batch *batch; (batch = batch_queue_take(&t->transit->held));) deliver(t, batch);
}

static void transit_step(struct cluster_thread *t)
{
    struct transit *transit = &t->shared->transit;
    if (t->transit->held.first && !atomic_load(&transit->sources.unmerged_bytes)) deliver_held(t);
    if (t->transit->shards_to_wake && !t->stop_us)
        t->host.wake_shards(t->host.context, t->transit->shards_to_wake);
    t->transit->shards_to_wake = 0;
}

/* Replies could not go back by a second link to the same node, so that has to close. */
static void transit_receive(struct cluster_link *link, uint8_t *message, size_t len)
{
    struct cluster_thread *t = link->thread;
    struct transit *transit = &t->shared->transit;
    const bool has_lane =
        len > sizeof(struct message_head) && message[sizeof(struct message_head)] < TRANSIT_LANES;
    const enum link_message sent_kind = message[offsetof(struct message_head, kind)];
    const enum link_message kind = sent_kind == LINK_LARGE_REQUESTS  ? LINK_REQUESTS
                                   : sent_kind == LINK_LARGE_REPLIES ? LINK_REPLIES
                                                                     : sent_kind;
    const int64_t unmerged_bytes = atomic_load(&transit->sources.unmerged_bytes);
    const bool is_taken =
        has_lane && transit_uses(link) && (kind != LINK_SOURCES || unmerged_bytes < TRANSIT_UNMERGED_BYTES);
    if (link->thread->stop_us) {
        free(message);
        return;
    }
    struct transit_batch *batch = is_taken ? malloc(sizeof *batch) : NULL;
    const uint64_t way =
        !batch || kind == LINK_MOVE ? link->id : transit_count_batch(link, kind != sent_kind, len);
    if (!batch || !way) {
        link_fail(link, has_lane && way ? CAUSE_NETWORK : CAUSE_MALFORMED);
        free(batch);
        free(message);
        return;
    }
    if (kind != sent_kind) link_message_set_kind(message, kind);
    *batch = (struct transit_batch){.node = link->log->node, .link = way, .message = message, .len = len};
    batch->overdue_before_ms = link->overdue_before_ms;
    if (kind == LINK_SOURCES) {
        atomic_fetch_add(&transit->sources.unmerged_bytes, (int64_t)len);
        inbox_push(&transit->sources.inbox, &batch->letter);
        t->transit->shards_to_wake |= 1;
    } else if (kind == LINK_MOVE) {
        inbox_push(&transit->moves, &batch->letter);
        t->transit->shards_to_wake |= 1;
    } else if (kind == LINK_REQUESTS && (unmerged_bytes || t->transit->held.first)) {
        batch_queue_add(&t->transit->held, batch);
    } else {
        deliver(t, batch);
    }
    transit_note_use(t);
}

static void transit_receive_mail(struct cluster_link *link, uint8_t *message, size_t len)
{
    struct cluster_thread *t = link->thread;
    struct transit *transit = &t->shared->transit;
    const enum link_message kind = message[offsetof(struct message_head, kind)];
    struct transit_mail *mail = kind == LINK_BACKUP      ? &transit->backups
                                : kind == LINK_LOAD_KEYS ? &transit->load_keys
                                                         : &transit->settings;
    const bool has_lane = len > sizeof(struct message_head);
    const bool has_way_back = kind == LINK_SETTINGS || transit_uses(link); /* as in transit_receive() */
    const bool is_taken =
        has_lane && has_way_back && !t->stop_us && atomic_load(&mail->bytes) < TRANSIT_UNMERGED_BYTES;
    struct transit_batch *batch = is_taken ? malloc(sizeof *batch) : NULL;
    if (!batch) {
        if (!t->stop_us) link_fail(link, has_lane ? CAUSE_NETWORK : CAUSE_MALFORMED);
        free(message);
        return;
    }
    *batch =
        (struct transit_batch){.node = link->log->node, .link = link->id, .message = message, .len = len};
    atomic_fetch_add(&mail->bytes, (int64_t)len);
    inbox_push(&mail->inbox, &batch->letter);
    t->transit->shards_to_wake |= 1;
}

static void free_inbox(struct inbox *inbox)
{
    for (struct letter *letter = inbox_take(inbox), *next; letter; letter = next) {
        next = letter->next;
        transit_batch_free(batch_of(letter));
    }
}

static void transit_free(struct cluster_thread *t)
{
    struct transit *transit = &t->shared->transit;
    deliver_held(t);
    free_inbox(&transit->sources.inbox);
    free_inbox(&transit->moves);
    free_inbox(&transit->settings.inbox);
    free_inbox(&transit->backups.inbox);
    free_inbox(&transit->load_keys.inbox);
    free_inbox(&transit->outgoing);
    for (unsigned i = 0; i < TRANSIT_LANES; i++) free_inbox(&transit->shards[i].inbox);
}

const struct cluster_protocol transit_protocol = {
    PROTOCOL_STATE(transit),
    .messages = {{LINK_REQUESTS, .take = transit_receive},
                 {LINK_REPLIES, .take = transit_receive},
                 {LINK_LARGE_REQUESTS, .take = transit_receive},
                 {LINK_LARGE_REPLIES, .take = transit_receive},
                 {LINK_SOURCES, .take = transit_receive},
                 {LINK_MOVE, .take = transit_receive},
                 {LINK_SETTINGS, .take = transit_receive_mail},
                 {LINK_LOAD_KEYS, .take = transit_receive_mail},
                 {LINK_BACKUP, .take = transit_receive_mail}},
    .carries_requests = true,
    .destroy = transit_free,
    .step = transit_step,
};
