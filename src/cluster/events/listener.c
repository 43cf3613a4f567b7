/* A listener's part on the cluster thread: chooses its sources, and notices gaps. See events.h.
 *
 *              a client subscribes            each partition has a source
 *     IDLE ──────────────────────▶ SEARCHING ────────────────────────────▶ LISTENING
 *                                    ▲ │ for too long                          │ a gap
 *                 they are closed    │ ▼                                       │
 *                                 CLOSING ◀────────────────────────────────────┘
 *
 * When the last subscriber leaves, it goes straight to IDLE. */
#include "cluster/internal.h"

#include "shard/pubsub/counts.h"

#define SEARCH_US 2000000 /* also paces clients that reconnect at once */

enum listener_stage { LISTENER_IDLE, LISTENER_SEARCHING, LISTENER_LISTENING, LISTENER_CLOSING };

struct gap {
    enum events_gap cause;
    unsigned node;
};

struct listener_state {
    enum listener_stage stage;
    int64_t since_us;
    uint64_t epoch, version;
    uint32_t classes;
    uint64_t asked; /* the other nodes that feed it in this epoch */
    uint64_t due;   /* ... that have to get a request, or its end */
    struct event_source {
        uint64_t link, confirmed_version;
        struct bitmap256 partitions;
    } sources[ORIGIN_NODES];
};

static void enter(struct cluster_thread *t, enum listener_stage stage)
{
    struct listener_state *own = t->event_listener;
    struct events_shared *shared = &t->shared->events;
    const unsigned self = t->shared->node;
    DCHECK(stage != own->stage && !atomic_load(&shared->closes));
    own->stage = stage;
    own->since_us = t->now_us;
    if (stage == LISTENER_LISTENING) {
        own->epoch++;
        atomic_fetch_and(&shared->repaired, ~node_id_bit(self));
    } else {
        own->due |= own->asked;
        own->asked = own->classes = 0;
        own->sources[self].partitions = (struct bitmap256){0};
    }
    events_set_partitions(shared, self, own->sources[self].partitions);
    atomic_store(&shared->has_sources, stage >= LISTENER_LISTENING);
    if (stage != LISTENER_CLOSING) return;
    atomic_store(&shared->closes, true);
    t->host.wake_shards(t->host.context, 1);
}

static void close_subscribers(struct cluster_thread *t, struct gap gap)
{
    static const char *const causes[] = {
        [GAP_MOVED] = "has stopped serving a partition",
        [GAP_REPAIRED] = "has received changes by a repair",
        [GAP_OVERFLOW] = "has too many events queued. Subscribe to fewer, or raise cluster-backlog-size",
        [GAP_UNLINKED] = "has lost its link to this node",
        [GAP_HUNG] = "has stopped running commands",
        [GAP_JOINED] = "was out of reach, and may have run commands",
        [GAP_NO_HOLDER] = "is still starting, or reaches no working holder of a partition",
    };
    CHECK(gap.cause && gap.cause < ARRAY_LEN(causes));
    atomic_fetch_add(&t->shared->message_losses, 1);
    cluster_notify(
        t, gap.node, CONFIG_LOG_WARNING,
        "This node disconnects the subscribers of keyspace events, which may miss some: node %u %s", gap.node,
        causes[gap.cause]);
    enter(t, LISTENER_CLOSING);
}

/* ---- sources ---- */

/* The other nodes that are linked and do not hang. */
static uint64_t working_peers(const struct cluster_thread *t)
{
    uint64_t nodes = 0;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (transit_uses(link)) nodes |= node_id_bit(link->log->node);
    return nodes & ~atomic_load(&t->shared->hung) & ~node_id_bit(t->shared->node);
}

static struct gap gap_at_first(enum events_gap cause, uint64_t nodes)
{
    return nodes ? (struct gap){cause, (unsigned)__builtin_ctzll(nodes)} : (struct gap){GAP_NONE, 0};
}

/* It prefers the holder that this node's clients read from, so a read after an event shows that change. */
static struct gap choose_sources(struct cluster_thread *t)
{
    struct event_source *sources = t->event_listener->sources;
    const unsigned self = t->shared->node;
    const uint64_t usable = working_peers(t) | node_id_bit(self);
    if (!cluster_takes_clients(t->shared)) return (struct gap){GAP_NO_HOLDER, self};
    memset(sources, 0, sizeof t->event_listener->sources);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const struct placement_partition *place = &t->spread.map->partitions[p];
        const uint64_t holders = place->serving & usable;
        if (!holders) return (struct gap){GAP_NO_HOLDER, self};
        const unsigned node = holders & node_id_bit(place->nearest)
                                  ? place->nearest
                                  : ranking_best(&t->spread.ranking, p, holders);
        bitmap_add(&sources[node].partitions, p);
    }
    return (struct gap){GAP_NONE, 0};
}

static struct gap find_gap(const struct cluster_thread *t)
{
    const struct listener_state *own = t->event_listener;
    const unsigned self = t->shared->node;
    if (!bitmap_covers(t->spread.serves, own->sources[self].partitions)) return (struct gap){GAP_MOVED, self};
    if (atomic_load(&t->shared->events.repaired) & node_id_bit(self) && !t->repair.route)
        return (struct gap){GAP_REPAIRED, self};
    for (uint64_t left = own->asked; left; left &= left - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(left);
        if (MUTANT(events_outlive_link)) continue;
        if (own->sources[node].link != atomic_load(&t->shared->transit.links[node]))
            return (struct gap){GAP_UNLINKED, node};
        if (atomic_load(&t->shared->hung) & node_id_bit(node)) return (struct gap){GAP_HUNG, node};
    }
    if (!(own->classes & EVENTS_UNREPLICATED)) return (struct gap){GAP_NONE, 0};
    return gap_at_first(GAP_JOINED, working_peers(t) & ~own->asked);
}

static void ask(struct cluster_thread *t, uint32_t classes, uint64_t version)
{
    struct listener_state *own = t->event_listener;
    for (uint64_t left = working_peers(t) & ~own->asked; left; left &= left - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(left);
        if (bitmap_is_empty(&own->sources[node].partitions) && !(classes & EVENTS_UNREPLICATED)) continue;
        own->sources[node].link = atomic_load(&t->shared->transit.links[node]);
        own->asked |= node_id_bit(node);
    }
    own->classes = classes;
    own->version = version;
    own->due |= own->asked;
}

static uint64_t confirmed_by_all(const struct listener_state *own)
{
    uint64_t version = own->version;
    for (uint64_t left = own->asked; left; left &= left - 1) {
        const struct event_source *source = &own->sources[__builtin_ctzll(left)];
        if (source->confirmed_version < version) version = source->confirmed_version;
    }
    return version;
}

static void confirm(struct events_shared *shared, uint64_t version)
{
    if (version > atomic_load(&shared->confirmed_version)) atomic_store(&shared->confirmed_version, version);
}

static void search(struct cluster_thread *t, uint32_t classes)
{
    const struct gap gap = choose_sources(t);
    if (!gap.cause)
        enter(t, LISTENER_LISTENING);
    else if (t->now_us > t->event_listener->since_us + SEARCH_US)
        close_subscribers(t, gap);
}

static void step(struct cluster_thread *t)
{
    struct listener_state *own = t->event_listener;
    struct events_shared *shared = &t->shared->events;
    /* First: the two values that follow then include the subscriptions up to it. */
    const uint64_t version = counts_event_version(t->shared->subscribers);
    const uint32_t classes = atomic_load(&shared->classes);
    if (t->stop_us || atomic_load(&shared->closes)) return;
    if (LIKELY(!classes) || !counts_have_event_subscribers(t->shared->subscribers)) {
        if (own->stage != LISTENER_IDLE) enter(t, LISTENER_IDLE);
        confirm(shared, version);
        return;
    }
    if (own->stage == LISTENER_IDLE || own->stage == LISTENER_CLOSING) enter(t, LISTENER_SEARCHING);
    if (own->stage == LISTENER_SEARCHING) search(t, classes);
    if (own->stage != LISTENER_LISTENING) return;
    const struct gap gap = find_gap(t);
    if (gap.cause) {
        close_subscribers(t, gap);
        return;
    }
    if (classes != own->classes || version != own->version) ask(t, classes, version);
    confirm(shared, confirmed_by_all(own));
}

/* ---- links ---- */

static void fill(struct cluster_link *link)
{
    struct listener_state *own = link->thread->event_listener;
    const unsigned node = link->log->node;
    if (LIKELY(!(own->due & node_id_bit(node))) || !transit_uses(link)) return;
    const bool is_asked = own->asked & node_id_bit(node) && own->sources[node].link == link->id;
    const size_t begun = link_message_begin(&link->out, LINK_ASK_EVENTS);
    write_varint(&link->out, own->epoch);
    write_varint(&link->out, own->version);
    write_varint(&link->out, is_asked ? own->classes : 0);
    buffer_append(&link->out, &own->sources[node].partitions, sizeof(struct bitmap256));
    link_message_end(&link->out, begun);
    own->due &= ~node_id_bit(node);
}

/* False: there is no room. An empty queue takes any message, since the source may have a higher limit. */
static bool pass_to_shard(struct cluster_thread *t, struct slice events)
{
    struct events_shared *shared = &t->shared->events;
    const uint64_t before = atomic_load(&shared->unpublished_bytes);
    if (before && before + events.len > cluster_full_allowance(t->shared, ALLOWANCE_EVENTS)) return false;
    io_mutex_lock(&shared->mutex);
    const bool fits = buffer_room(&shared->arrived, events.len);
    if (fits) {
        buffer_append(&shared->arrived, events.ptr, events.len);
        atomic_fetch_add(&shared->unpublished_bytes, events.len);
    }
    shared->arrived.failed = false;
    io_mutex_unlock(&shared->mutex);
    t->host.wake_shards(t->host.context, 1);
    return fits;
}

static void take_events(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    struct listener_state *own = t->event_listener;
    const unsigned node = link->log->node;
    const uint64_t epoch = read_varint(reader);
    const uint64_t version = read_varint(reader);
    const unsigned cause = read_byte(reader);
    struct reader rest = *reader;
    const struct slice events = read_rest(&rest);
    reader_require(reader, cause <= GAP_OVERFLOW);
    while (reader_has_more(reader)) events_read(reader);
    if (reader->failed || t->stop_us || epoch != own->epoch || !(own->asked & node_id_bit(node))) return;
    DCHECK(own->stage == LISTENER_LISTENING);
    own->sources[node].confirmed_version = version;
    if (cause)
        close_subscribers(t, (struct gap){cause, node});
    else if (events.len && !pass_to_shard(t, events))
        close_subscribers(t, (struct gap){GAP_OVERFLOW, t->shared->node});
}

static bool start(struct cluster_thread *t, const struct config *config)
{
    io_mutex_init(&t->shared->events.mutex);
    return true;
}

static void destroy(struct cluster_thread *t)
{
    buffer_free(&t->shared->events.arrived);
}

const struct cluster_protocol event_listener_protocol = {
    PROTOCOL_STATE(event_listener),
    .messages = {{LINK_EVENTS, .read = take_events}},
    .start = start,
    .destroy = destroy,
    .step = step,
    .fill = fill,
};
