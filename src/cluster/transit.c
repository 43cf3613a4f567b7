/* See transit.h. */
#include "cluster/internal.h"

_Static_assert(TRANSIT_LANES == LOG_LANES_MAX, "a lane for each shard");

struct transit_state {
    struct transit_queue {
        struct letter *first, *last;
    } queues[ORIGIN_NODES], large[ORIGIN_NODES]; /* to be sent */
    struct transit_queue held;                   /* requests that wait for sources */
    uint64_t shards_to_wake;
    bool is_used;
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

static _Atomic int64_t *unsent_bytes_of(struct transit *transit, const struct transit_batch *batch)
{
    return &(batch->is_large ? transit->unsent_large_bytes : transit->unsent_bytes)[batch->node];
}

static bool post(struct transit *transit, struct transit_batch *batch, bool is_large)
{
    if (!batch) return false;
    DCHECK(batch->node && batch->node < ORIGIN_NODES);
    batch->is_large = is_large;
    atomic_fetch_add(unsent_bytes_of(transit, batch), (int64_t)batch->len);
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

bool transit_uses(const struct cluster_link *link)
{
    return link->state == LINK_OPEN &&
           atomic_load(&link->thread->shared->transit.links[link->log->node]) == link->id;
}

static void end_batch(struct cluster_thread *t, struct transit_batch *batch)
{
    DCHECK(atomic_load(unsent_bytes_of(&t->shared->transit, batch)) >= (int64_t)batch->len);
    atomic_fetch_sub(unsent_bytes_of(&t->shared->transit, batch), (int64_t)batch->len);
    transit_batch_free(batch);
}

/* `out` may be NULL. */
static void empty_queue(struct cluster_thread *t, struct transit_queue *queue, struct buffer *out)
{
    for (struct letter *letter = queue->first, *next; letter; letter = next) {
        next = letter->next;
        if (out) buffer_append(out, batch_of(letter)->message, batch_of(letter)->len);
        end_batch(t, batch_of(letter));
    }
    *queue = (struct transit_queue){0};
}

static void drop_queues(struct cluster_thread *t, unsigned node)
{
    empty_queue(t, &t->transit->queues[node], NULL);
    empty_queue(t, &t->transit->large[node], NULL);
}

/* Shard 0 sends it the function libraries and scripts. */
static void note_new_link(struct cluster_thread *t)
{
    atomic_fetch_add(&t->shared->transit.sources.new_links, 1);
    t->transit->shards_to_wake |= 1;
}

/* Commands that are under way on the link that was chosen fail. `next` 0: there is no link. */
static void change_link(struct cluster_thread *t, unsigned node, uint64_t next)
{
    struct transit *transit = &t->shared->transit;
    drop_queues(t, node);
    atomic_store(&transit->is_silent[node], false);
    atomic_store(&transit->links[node], next);
    atomic_fetch_add(&transit->link_changes, 1);
    if (next) note_new_link(t);
    if (t->transit->is_used && !t->stop_us) t->host.wake_shards(t->host.context, UINT64_MAX);
}

/* After a power loss, the link to a node's old process stays open until it has been silent for seconds. */
static void transit_open(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    _Atomic uint64_t *chosen = &t->shared->transit.links[link->log->node];
    if (link->tunnel.id) return;
    const struct cluster_link *old = atomic_load(chosen) ? link_find(t, atomic_load(chosen)) : NULL;
    if (!old || old->log != link->log)
        atomic_store(&t->shared->transit.protocols[link->log->node], link->protocol);
    if (!old) {
        atomic_store(chosen, link->id);
        note_new_link(t);
    } else if (old->log != link->log) {
        change_link(t, link->log->node, link->id);
    }
}

/* A link that has been replaced may have missed batches, so it has to close instead of being chosen again. */
static void transit_close(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    uint64_t next = 0;
    if (!transit_uses(link)) return;
    for (struct cluster_link *other = t->links; other; other = other->next) {
        if (other == link || other->state != LINK_OPEN || other->tunnel.id ||
            other->log->node != link->log->node)
            continue;
        if (other->log != link->log && t->transit->is_used)
            link_fail(other, CAUSE_NETWORK);
        else if (!next || other->log == link->log)
            next = other->id;
    }
    change_link(t, link->log->node, next);
}

static void append(struct transit_queue *queue, struct transit_batch *batch)
{
    batch->letter.next = NULL;
    *(queue->last ? &queue->last->next : &queue->first) = &batch->letter;
    queue->last = &batch->letter;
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
    for (struct letter *letter = t->transit->held.first, *next; letter; letter = next) {
        next = letter->next;
        deliver(t, batch_of(letter));
    }
    t->transit->held = (struct transit_queue){0};
}

static void enqueue(struct cluster_thread *t, struct transit_batch *batch)
{
    t->transit->is_used |= transit_batch_kind(batch) != LINK_SETTINGS;
    if (!batch->link || batch->link != atomic_load(&t->shared->transit.links[batch->node])) {
        t->transit->shards_to_wake = UINT64_MAX;
        end_batch(t, batch);
        return;
    }
    if (batch->is_large) {
        const bool has_requests = transit_batch_kind(batch) == LINK_REQUESTS;
        link_message_set_kind(batch->message, has_requests ? LINK_LARGE_REQUESTS : LINK_LARGE_REPLIES);
        append(&t->transit->large[batch->node], batch);
    } else {
        append(&t->transit->queues[batch->node], batch);
    }
}

static void transit_tick(struct cluster_thread *t)
{
    struct transit *transit = &t->shared->transit;
    const bool was_paused = transit_was_paused(transit, t->now_us);
    for (struct cluster_link *link = t->links; was_paused && link; link = link->next) {
        if (link->state != LINK_OPEN) continue;
        link_fail(link, CAUSE_NETWORK);
        if (transit_uses(link)) change_link(t, link->log->node, 0);
    }
    atomic_store(&transit->ticked_us, t->now_us);
}

static void transit_step(struct cluster_thread *t)
{
    struct transit *transit = &t->shared->transit;
    const uint64_t broken = atomic_load(&transit->broken) ? atomic_exchange(&transit->broken, 0) : 0;
    for (struct cluster_link *link = t->links; broken && link; link = link->next)
        if (transit_uses(link) && broken & node_id_bit(link->log->node)) link_fail(link, CAUSE_NETWORK);
    struct letter *letter = inbox_is_empty(&transit->outgoing) ? NULL : inbox_take(&transit->outgoing);
    for (struct letter *next; letter; letter = next) {
        next = letter->next;
        enqueue(t, batch_of(letter));
    }
    if (t->transit->held.first && !atomic_load(&transit->sources.unmerged_bytes)) deliver_held(t);
    if (t->transit->shards_to_wake && !t->stop_us)
        t->host.wake_shards(t->host.context, t->transit->shards_to_wake);
    t->transit->shards_to_wake = 0;
}

static void transit_fill(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    if (!transit_uses(link) || !link_has_room(link, CHANNEL_COMMANDS)) return;
    empty_queue(t, &t->transit->queues[link->log->node], &link->out);
    if (link_has_room(link, CHANNEL_LARGE)) empty_queue(t, &t->transit->large[link->log->node], &link->out);
}

/* Replies could not go back by a second link to the same node, so that has to close. */
static void transit_receive(struct cluster_link *link, uint8_t *message, size_t len)
{
    struct cluster_thread *t = link->thread;
    struct transit *transit = &t->shared->transit;
    const bool has_lane =
        len > sizeof(struct message_head) && message[sizeof(struct message_head)] < TRANSIT_LANES;
    const enum link_message kind = message[offsetof(struct message_head, kind)];
    const int64_t unmerged_bytes = atomic_load(&transit->sources.unmerged_bytes);
    const bool is_taken =
        has_lane && (kind == LINK_SOURCES ? unmerged_bytes < TRANSIT_UNMERGED_BYTES : transit_uses(link));
    if (link->thread->stop_us) {
        free(message);
        return;
    }
    struct transit_batch *batch = is_taken ? malloc(sizeof *batch) : NULL;
    if (!batch) {
        link_fail(link, has_lane ? CAUSE_NETWORK : CAUSE_MALFORMED);
        free(message);
        return;
    }
    *batch =
        (struct transit_batch){.node = link->log->node, .link = link->id, .message = message, .len = len};
    batch->overdue_before_ms = link->overdue_before_ms;
    if (kind == LINK_SOURCES) {
        atomic_fetch_add(&transit->sources.unmerged_bytes, (int64_t)len);
        inbox_push(&transit->sources.inbox, &batch->letter);
        t->transit->shards_to_wake |= 1;
    } else if (kind == LINK_MOVE) {
        inbox_push(&transit->moves, &batch->letter);
        t->transit->shards_to_wake |= 1;
    } else if (kind == LINK_REQUESTS && (unmerged_bytes || t->transit->held.first)) {
        append(&t->transit->held, batch);
    } else {
        deliver(t, batch);
    }
    t->transit->is_used = true;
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

static void transit_receive_large(struct cluster_link *link, uint8_t *message, size_t len)
{
    const bool has_requests = message[offsetof(struct message_head, kind)] == LINK_LARGE_REQUESTS;
    link_message_set_kind(message, has_requests ? LINK_REQUESTS : LINK_REPLIES);
    transit_receive(link, message, len);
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
    for (unsigned node = 0; node < ORIGIN_NODES; node++) drop_queues(t, node);
}

const struct cluster_protocol transit_protocol = {
    PROTOCOL_STATE(transit),
    .messages = {{LINK_REQUESTS, .take = transit_receive},
                 {LINK_REPLIES, .take = transit_receive},
                 {LINK_LARGE_REQUESTS, .take = transit_receive_large},
                 {LINK_LARGE_REPLIES, .take = transit_receive_large},
                 {LINK_SOURCES, .take = transit_receive},
                 {LINK_MOVE, .take = transit_receive},
                 {LINK_SETTINGS, .take = transit_receive_mail},
                 {LINK_LOAD_KEYS, .take = transit_receive_mail},
                 {LINK_BACKUP, .take = transit_receive_mail}},
    .destroy = transit_free,
    .tick = transit_tick,
    .step = transit_step,
    .link_opened = transit_open,
    .link_closed = transit_close,
    .fill = transit_fill,
};
