/* A source's part on the cluster thread: starts, sends and ends its feeds. See events.h. */
#include "cluster/internal.h"

struct feeds_state {
    struct sent_feed {
        uint64_t link; /* 0: there is no feed, and no gap to report */
        uint64_t epoch, confirmed_version;
        struct bitmap256 partitions;
        enum events_gap gap;
    } of[ORIGIN_NODES];
};

void events_set_partitions(struct events_shared *shared, unsigned listener, struct bitmap256 partitions)
{
    const uint64_t bit = node_id_bit(listener);
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (bitmap_has(&partitions, p) != !!(atomic_load(&shared->listeners[p]) & bit))
            atomic_fetch_xor(&shared->listeners[p], bit);
}

/* Only this thread writes a feed's classes and version, so it reads them without the mutex. */
static void publish_feeds(struct cluster_thread *t)
{
    struct events_shared *shared = &t->shared->events;
    uint64_t fed = 0;
    uint32_t classes = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        if (shared->feeds[node].classes) fed |= node_id_bit(node);
        classes |= shared->feeds[node].classes;
    }
    atomic_store(&shared->fed, fed);
    if (atomic_exchange(&shared->fed_classes, classes) != classes && !t->stop_us)
        t->host.wake_shards(t->host.context, UINT64_MAX);
}

/* With a gap, the listener is told. */
static void end_feed(struct cluster_thread *t, unsigned node, enum events_gap gap)
{
    struct events_shared *shared = &t->shared->events;
    struct event_feed *feed = &shared->feeds[node];
    DCHECK(gap <= GAP_OVERFLOW);
    io_mutex_lock(&feed->mutex);
    feed->classes = 0;
    buffer_free(&feed->queue);
    buffer_init(&feed->queue);
    io_mutex_unlock(&feed->mutex);
    events_set_partitions(shared, node, (struct bitmap256){0});
    atomic_fetch_and(&shared->repaired, ~node_id_bit(node));
    publish_feeds(t);
    t->feeds->of[node].gap = gap;
    if (!gap) t->feeds->of[node] = (struct sent_feed){0};
}

static void take_request(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    const unsigned node = link->log->node;
    struct sent_feed *sent = &t->feeds->of[node];
    struct event_feed *feed = &t->shared->events.feeds[node];
    const uint64_t epoch = read_varint(reader);
    const uint64_t version = read_varint(reader);
    const uint64_t classes = read_varint(reader);
    const struct slice partitions = read_bytes(reader, sizeof sent->partitions);
    reader_require(reader, classes <= UINT32_MAX && node != t->shared->node);
    if (reader->failed) return;
    /* A late request on a second link must not replace the feed of the first. */
    if (!transit_uses(link)) {
        link_fail(link, CAUSE_NETWORK);
        return;
    }
    if (!classes || sent->link != link->id || sent->epoch != epoch) end_feed(t, node, GAP_NONE);
    if (!classes || sent->gap) return;
    sent->link = link->id;
    sent->epoch = epoch;
    memcpy(&sent->partitions, partitions.ptr, partitions.len);
    io_mutex_lock(&feed->mutex);
    feed->origin = link->log->origin;
    feed->version = version;
    feed->classes = (uint32_t)classes;
    io_mutex_unlock(&feed->mutex);
    events_set_partitions(&t->shared->events, node, sent->partitions);
    publish_feeds(t);
}

static void step(struct cluster_thread *t)
{
    struct events_shared *shared = &t->shared->events;
    uint64_t queued_bytes = 0;
    for (uint64_t left = atomic_load(&shared->fed); left; left &= left - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(left);
        struct event_feed *feed = &shared->feeds[node];
        io_mutex_lock(&feed->mutex);
        const bool has_overflowed = feed->queue.failed;
        queued_bytes += buffer_len(&feed->queue);
        io_mutex_unlock(&feed->mutex);
        if (t->feeds->of[node].link != atomic_load(&t->shared->transit.links[node]))
            end_feed(t, node, GAP_NONE);
        else if (!bitmap_covers(t->spread.serves, t->feeds->of[node].partitions))
            end_feed(t, node, GAP_MOVED);
        else if (atomic_load(&shared->repaired) & node_id_bit(node))
            end_feed(t, node, GAP_REPAIRED);
        else if (has_overflowed)
            end_feed(t, node, GAP_OVERFLOW);
    }
    atomic_store_explicit(&shared->queued_bytes, queued_bytes, memory_order_relaxed);
}

static bool all_shards_fire(const struct cluster *cluster, uint32_t classes)
{
    for (unsigned i = 0; i < SHARDS_MAX; i++) {
        const bool exists = atomic_load(&cluster->shards[i].map_version) != UINT64_MAX;
        if (exists && classes & ~atomic_load(&cluster->events.shard_classes[i])) return false;
    }
    return true;
}

/* A queue that has failed may end in half an event. It stays for step() to find. */
static struct buffer take_queue(struct event_feed *feed)
{
    struct buffer events = {0};
    io_mutex_lock(&feed->mutex);
    if (!feed->queue.failed) {
        events = feed->queue;
        buffer_init(&feed->queue);
    }
    io_mutex_unlock(&feed->mutex);
    return events;
}

static void fill(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    struct sent_feed *sent = &t->feeds->of[link->log->node];
    if (LIKELY(sent->link != link->id) || !link_has_room(link, CHANNEL_COMMANDS)) return;
    struct event_feed *feed = &t->shared->events.feeds[link->log->node];
    const bool confirms =
        sent->confirmed_version != feed->version && all_shards_fire(t->shared, feed->classes);
    struct buffer events = take_queue(feed);
    if (confirms) sent->confirmed_version = feed->version;
    if (confirms || sent->gap || buffer_len(&events)) {
        const size_t begun = link_message_begin(&link->out, LINK_EVENTS);
        write_varint(&link->out, sent->epoch);
        write_varint(&link->out, sent->confirmed_version);
        write_byte(&link->out, sent->gap);
        buffer_append(&link->out, events.begin, buffer_len(&events));
        link_message_end(&link->out, begun);
    }
    buffer_free(&events);
    if (sent->gap) *sent = (struct sent_feed){0};
}

static bool start(struct cluster_thread *t, const struct config *config)
{
    for (unsigned node = 0; node < ORIGIN_NODES; node++) io_mutex_init(&t->shared->events.feeds[node].mutex);
    return true;
}

static void destroy(struct cluster_thread *t)
{
    for (unsigned node = 0; node < ORIGIN_NODES; node++) buffer_free(&t->shared->events.feeds[node].queue);
}

const struct cluster_protocol event_feeds_protocol = {
    PROTOCOL_STATE(feeds), .messages = {{LINK_ASK_EVENTS, .read = take_request}},
    .start = start,        .destroy = destroy,
    .step = step,          .fill = fill,
};
