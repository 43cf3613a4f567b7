/* The way of batches to each peer: its link, its session, and what waits to be sent. See transit.h.
 *
 *     no session ── a link opens ──▶ OPEN ── the link is reset ──▶ SUSPENDED ── a link opens ──▶ RESUMING
 *         ▲                           │ ▲─────────── the positions fit, or a new session begins ──────┘
 *         └─ any other end of a link ─┘
 *
 * A session that is not open ends when its peer has restarted, has left, refuses connections or is no longer
 * the home. Without such evidence it is given up after SUSPENSION_US. That includes the time for which the
 * peer had said that it hears nothing: if it has closed the link for that, it has ended the session. */
#include "cluster/internal.h"

#include "base/mark.h"
#include "cluster/resume.h"

#define SUSPENSION_US 5000000
#define CONNECT_TICKS (700 / MEMBERSHIP_TICK_MS) /* then it dials anew, as TCP would wait for seconds */
#define KEPT_MAX      (16U << 20)                /* bytes for each peer; at most a quarter of the backlog */
#define ACK_BATCHES   32                         /* are worth an acknowledgement beside other output */
#define ACK_BYTES     (64U << 10)                /* ... or one of its own, as is a tick */

struct transit_peer {
    struct batch_queue queues[RESUME_CHANNELS]; /* to be sent */
    struct resume resume;
    uint64_t origin;
    uint64_t lost_link;   /* the token of the last one */
    int64_t suspended_us; /* monotonic; 0: the session is open, or there is none */
    bool awaits_position; /* the peer's LINK_RESUME on the chosen link */
    size_t unacked_batches, unacked_bytes;
    uint64_t given_up[RESUME_CHANNELS]; /* so many sent batches are not worth a wait for the next link */
};

struct transit_peers {
    struct transit_peer of[ORIGIN_NODES];
    uint64_t suspended; /* node IDs */
    bool is_used;       /* shards may have something under way */
};

bool transit_uses(const struct cluster_link *link)
{
    return link->state == LINK_OPEN &&
           atomic_load(&link->thread->shared->transit.links[link->log->node]) == link->id;
}

static bool belongs_to_session(const struct transit_batch *batch)
{
    const enum link_message kind = transit_batch_kind(batch);
    return batch->is_large || kind == LINK_REQUESTS || kind == LINK_REPLIES || kind == LINK_SOURCES;
}

static bool has_way(const struct transit *transit, const struct transit_batch *batch)
{
    const _Atomic uint64_t *ways = belongs_to_session(batch) ? transit->sessions : transit->links;
    return batch->link && batch->link == atomic_load(&ways[batch->node]);
}

static void count_unsent(struct transit *transit, const struct transit_batch *batch, int sign)
{
    atomic_fetch_add(transit_unsent_bytes(transit, batch), sign * (int64_t)batch->len);
}

/* Drops the batch if its link or session has ended. */
static bool enqueue(struct cluster_thread *t, struct transit_batch *batch)
{
    struct transit *transit = &t->shared->transit;
    if (has_way(transit, batch)) {
        batch_queue_add(&t->transit_peers->of[batch->node].queues[batch->is_large], batch);
        return true;
    }
    count_unsent(transit, batch, -1);
    transit_batch_free(batch);
    return false;
}

static void enqueue_all(struct cluster_thread *t, struct batch_queue queue)
{
    for (struct transit_batch *batch; (batch = batch_queue_take(&queue));) enqueue(t, batch);
}

static struct batch_queue take_queue(struct transit_peer *peer, unsigned channel)
{
    const struct batch_queue queue = peer->queues[channel];
    peer->queues[channel] = (struct batch_queue){0};
    return queue;
}

/* ---- sessions ---- */

/* After the link, the session or its state has changed. */
static void announce(struct cluster_thread *t, unsigned node)
{
    struct transit *transit = &t->shared->transit;
    struct transit_peer *peer = &t->transit_peers->of[node];
    for (unsigned channel = 0; channel < RESUME_CHANNELS; channel++)
        enqueue_all(t, take_queue(peer, channel));
    t->transit_peers->suspended &= ~node_id_bit(node);
    if (peer->suspended_us) t->transit_peers->suspended |= node_id_bit(node);
    const uint64_t open = peer->suspended_us ? 0 : atomic_load(&transit->sessions[node]);
    if (open) atomic_fetch_add(&transit->sources.new_links, 1); /* shard 0 sends libraries and scripts */
    atomic_store(&transit->is_silent[node], false);
    atomic_store(&transit->open_sessions[node], open);
    atomic_fetch_add(&transit->link_changes, 1);
    if (!t->stop_us) t->host.wake_shards(t->host.context, t->transit_peers->is_used ? UINT64_MAX : open != 0);
}

/* Commands that are under way fail. `link` NULL: no session follows. */
static void replace_session(struct cluster_thread *t, unsigned node, const struct cluster_link *link)
{
    struct transit_peer *peer = &t->transit_peers->of[node];
    resume_end(&peer->resume);
    memset(peer->given_up, 0, sizeof peer->given_up);
    peer->suspended_us = 0;
    peer->unacked_batches = peer->unacked_bytes = 0;
    if (link) peer->resume.own.token = link_token(link);
    atomic_store(&t->shared->transit.sessions[node], link ? link->id : 0);
    announce(t, node);
}

/* The peer learns of that from the end of the link. */
static void end_session(struct cluster_thread *t, unsigned node)
{
    struct cluster_link *link = link_find(t, atomic_exchange(&t->shared->transit.links[node], 0));
    if (link) link_fail(link, CAUSE_NETWORK);
    replace_session(t, node, NULL);
}

void transit_give_up(struct cluster_thread *t, unsigned node)
{
    struct transit_peer *peer = &t->transit_peers->of[node];
    memcpy(peer->given_up, peer->resume.sent, sizeof peer->given_up);
    if (peer->suspended_us && !atomic_load(&t->shared->transit.links[node])) end_session(t, node);
}

static bool lacks_given_up(const struct transit_peer *peer)
{
    for (unsigned channel = 0; channel < RESUME_CHANNELS; channel++)
        if (peer->resume.own.forgotten[channel] < peer->given_up[channel]) return true;
    return false;
}

static void send_position(struct cluster_link *link, const struct resume_position *own)
{
    const size_t begun = link_message_begin(&link->out, LINK_RESUME);
    write_word(&link->out, own->token);
    for (unsigned channel = 0; channel < RESUME_CHANNELS; channel++) {
        write_varint(&link->out, own->received[channel]);
        write_varint(&link->out, own->forgotten[channel]);
    }
    write_varint(&link->out, (uint64_t)link->thread->now_us / 1000);
    link_message_end(&link->out, begun);
}

static void resume_session(struct cluster_thread *t, unsigned node)
{
    struct transit_peer *peer = &t->transit_peers->of[node];
    for (unsigned channel = 0; channel < RESUME_CHANNELS; channel++) {
        const struct batch_queue newer = take_queue(peer, channel);
        struct batch_queue lost = resume_rewind(&peer->resume, channel);
        for (struct transit_batch *batch; (batch = batch_queue_take(&lost));) {
            MARK("transit.batch_sent_again");
            count_unsent(&t->shared->transit, batch, 1);
            enqueue(t, batch);
        }
        enqueue_all(t, newer);
    }
    peer->suspended_us = 0;
    atomic_fetch_add(&t->shared->transit.resumptions, 1);
    announce(t, node);
}

/* When two nodes dial each other, one may open a link that the other never does. Nothing is sent before the
 * peer's position has come, so the commands of such a session can go into the next. */
static bool is_unused(const struct resume *resume)
{
    uint64_t batches = 0;
    for (unsigned channel = 0; channel < RESUME_CHANNELS; channel++)
        batches += resume->sent[channel] + resume->own.received[channel];
    return !batches;
}

static void take_position(struct cluster_link *link, struct reader *reader)
{
    struct transit_peer *peer = &link->thread->transit_peers->of[link->log->node];
    struct resume_position theirs = {.token = read_word(reader)};
    for (unsigned channel = 0; channel < RESUME_CHANNELS; channel++) {
        theirs.received[channel] = read_varint(reader);
        theirs.forgotten[channel] = read_varint(reader);
    }
    /* The clients of what it has queued until now may have left. */
    link->overdue_before_ms = (int64_t)(read_varint(reader) % INT64_MAX);
    if (reader->failed || !transit_uses(link)) return;
    reader_require(reader, peer->awaits_position);
    peer->awaits_position = false;
    if (reader->failed || !peer->suspended_us) return;
    if (!resume_fits(&peer->resume.own, &theirs)) {
        if (is_unused(&peer->resume)) {
            peer->resume.own.token = link_token(link);
            resume_session(link->thread, link->log->node);
        } else {
            replace_session(link->thread, link->log->node, link);
        }
        return;
    }
    if (!MUTANT(resumed_request_runs_twice))
        reader_require(reader, resume_acknowledge(&peer->resume, theirs.received));
    if (!reader->failed) resume_session(link->thread, link->log->node);
}

/* ---- links ---- */

/* After a power loss, the link to a node's old process stays open until it has been silent for seconds. */
static void choose_link(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    struct transit *transit = &t->shared->transit;
    const unsigned node = link->log->node;
    struct transit_peer *peer = &t->transit_peers->of[node];
    if (link->tunnel.id) return;
    const bool may_resume = peer->suspended_us && peer->origin == link->log->origin;
    peer->origin = link->log->origin;
    peer->awaits_position = true;
    atomic_store(&transit->links[node], link->id);
    send_position(link, may_resume ? &peer->resume.own : &(struct resume_position){0});
    if (!may_resume) replace_session(t, node, link);
}

/* A link that has been replaced has missed batches, so it has to close instead of being chosen again. */
static void drop_link(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    if (!transit_uses(link)) return;
    const unsigned node = link->log->node;
    struct transit_peer *peer = &t->transit_peers->of[node];
    for (struct cluster_link *other = t->links; other; other = other->next)
        if (other != link && other->state == LINK_OPEN && !other->tunnel.id && other->log->node == node)
            link_fail(other, CAUSE_NETWORK);
    atomic_store(&t->shared->transit.links[node], 0);
    if (!peer->awaits_position) peer->lost_link = link_token(link); /* else the peer may have refused it */
    if (!link->was_reset || t->stop_us || lacks_given_up(peer)) {
        replace_session(t, node, NULL);
        return;
    }
    const bool was_unheard = link->unheard_since_us && !MUTANT(unheard_link_is_awaited);
    if (!peer->suspended_us) peer->suspended_us = was_unheard ? link->unheard_since_us : t->now_us;
    announce(t, node);
}

uint64_t transit_suspended_nodes(const struct cluster_thread *t)
{
    return t->transit_peers ? t->transit_peers->suspended : 0;
}

void transit_greet(struct cluster_link *link)
{
    if (link->is_dialled && !link->tunnel.id)
        link->own.lost_link = link->thread->transit_peers->of[link->own.wanted].lost_link;
}

void transit_close_lost_link(const struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    const unsigned node = origin_node(link->theirs.origin);
    const struct cluster_link *old = link_find(t, atomic_load(&t->shared->transit.links[node]));
    if (old && link_token(old) == link->theirs.lost_link)
        cluster_tell(t,
                     (struct membership_event){.kind = ON_CLOSED, .link = old->id, .cause = CAUSE_NETWORK});
}

uint64_t transit_count_batch(struct cluster_link *link, bool is_large, size_t len)
{
    struct cluster_thread *t = link->thread;
    struct transit_peer *peer = &t->transit_peers->of[link->log->node];
    DCHECK(transit_uses(link));
    if (peer->awaits_position) return 0;
    DCHECK(peer->resume.own.token);
    peer->resume.own.received[is_large]++;
    peer->unacked_batches++;
    peer->unacked_bytes += len;
    return atomic_load(&t->shared->transit.sessions[link->log->node]);
}

void transit_note_use(struct cluster_thread *t)
{
    t->transit_peers->is_used = true;
}

static void take_acknowledgement(struct cluster_link *link, struct reader *reader)
{
    struct transit_peer *peer = &link->thread->transit_peers->of[link->log->node];
    uint64_t received[RESUME_CHANNELS];
    for (unsigned channel = 0; channel < RESUME_CHANNELS; channel++) received[channel] = read_varint(reader);
    if (!reader->failed && transit_uses(link))
        reader_require(reader, !peer->awaits_position && resume_acknowledge(&peer->resume, received));
}

static void acknowledge(struct cluster_link *link, struct transit_peer *peer)
{
    const size_t begun = link_message_begin(&link->out, LINK_RECEIVED);
    for (unsigned channel = 0; channel < RESUME_CHANNELS; channel++)
        write_varint(&link->out, peer->resume.own.received[channel]);
    link_message_end(&link->out, begun);
    peer->unacked_batches = peer->unacked_bytes = 0;
}

static void send_queue(struct cluster_link *link, struct transit_peer *peer, unsigned channel)
{
    struct cluster *cluster = link->thread->shared;
    for (struct transit_batch *batch; (batch = batch_queue_take(&peer->queues[channel]));) {
        const size_t share = cluster_full_allowance(cluster, ALLOWANCE_FORWARDED);
        buffer_append(&link->out, batch->message, batch->len);
        count_unsent(&cluster->transit, batch, -1);
        if (belongs_to_session(batch))
            resume_keep(&peer->resume, batch, share < KEPT_MAX ? share : KEPT_MAX);
        else
            transit_batch_free(batch);
    }
}

static void fill(struct cluster_link *link)
{
    struct transit_peer *peer = &link->thread->transit_peers->of[link->log->node];
    if (!transit_uses(link) || peer->suspended_us || peer->awaits_position) return;
    /* Shard 0 raises the requirement before it queues settings that an older member would misread. */
    if (UNLIKELY(link->protocol < PROTOCOL_NEWEST) && peer_fail_if_outdated(link)) return;
    if (link_has_room(link, CHANNEL_COMMANDS)) {
        send_queue(link, peer, false);
        if (link_has_room(link, CHANNEL_LARGE)) send_queue(link, peer, true);
    }
    if (peer->unacked_bytes >= ACK_BYTES || (peer->unacked_batches >= ACK_BATCHES && buffer_len(&link->out)))
        acknowledge(link, peer);
}

/* ---- the protocol ---- */

static void check_suspension(struct cluster_thread *t, unsigned node)
{
    const struct transit_peer *peer = &t->transit_peers->of[node];
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_CONNECTING && link->own.wanted == node && link->quiet_ticks > CONNECT_TICKS)
            link_fail(link, CAUSE_NETWORK);
    if (t->origins[node] != peer->origin) transit_give_up(t, node);
    if (!peer->suspended_us || t->now_us < peer->suspended_us + SUSPENSION_US) return;
    if (t->transit_peers->is_used)
        cluster_notify(t, node, CONFIG_LOG_NOTICE,
                       "The link to node %u has not come back within %d seconds. Commands that were under "
                       "way on it fail",
                       node, SUSPENSION_US / 1000000);
    end_session(t, node);
}

static void tick(struct cluster_thread *t)
{
    struct transit *transit = &t->shared->transit;
    const bool was_paused = transit_was_paused(transit, t->now_us);
    for (struct cluster_link *link = t->links; was_paused && link; link = link->next)
        if (link->state == LINK_OPEN) link_fail(link, CAUSE_NETWORK);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        if (!atomic_load(&transit->sessions[node])) continue;
        if (was_paused) end_session(t, node);
        struct transit_peer *peer = &t->transit_peers->of[node];
        if (peer->unacked_batches) peer->unacked_bytes += ACK_BYTES;
        if (peer->suspended_us) check_suspension(t, node);
    }
    atomic_store(&transit->ticked_us, t->now_us);
}

static void step(struct cluster_thread *t)
{
    struct transit *transit = &t->shared->transit;
    for (uint64_t broken = atomic_load(&transit->broken) ? atomic_exchange(&transit->broken, 0) : 0; broken;
         broken &= broken - 1)
        end_session(t, (unsigned)__builtin_ctzll(broken));
    if (inbox_is_empty(&transit->outgoing)) return;
    bool has_dropped = false;
    for (struct letter *letter = inbox_take(&transit->outgoing), *next; letter; letter = next) {
        struct transit_batch *batch = OWNER_OF(letter, struct transit_batch, letter);
        const enum link_message kind = transit_batch_kind(batch);
        next = letter->next;
        t->transit_peers->is_used |= kind != LINK_SETTINGS;
        if (batch->is_large)
            link_message_set_kind(batch->message,
                                  kind == LINK_REQUESTS ? LINK_LARGE_REQUESTS : LINK_LARGE_REPLIES);
        has_dropped |= !enqueue(t, batch);
    }
    if (has_dropped && !t->stop_us) t->host.wake_shards(t->host.context, UINT64_MAX);
}

size_t transit_kept_bytes(const struct cluster_thread *t)
{
    size_t bytes = 0;
    for (uint64_t left = t->status->nodes; left; left &= left - 1)
        bytes += t->transit_peers->of[__builtin_ctzll(left)].resume.kept_bytes;
    return bytes;
}

static void destroy(struct cluster_thread *t)
{
    for (struct transit_peer *peer = t->transit_peers->of; peer < t->transit_peers->of + ORIGIN_NODES;
         peer++) {
        resume_end(&peer->resume);
        for (unsigned channel = 0; channel < RESUME_CHANNELS; channel++)
            for (struct transit_batch *batch; (batch = batch_queue_take(&peer->queues[channel]));)
                transit_batch_free(batch);
    }
}

const struct cluster_protocol transit_out_protocol = {
    PROTOCOL_STATE(transit_peers),
    .messages = {{LINK_RESUME, .read = take_position}, {LINK_RECEIVED, .read = take_acknowledgement}},
    .carries_requests = true,
    .destroy = destroy,
    .tick = tick,
    .step = step,
    .link_opened = choose_link,
    .link_closed = drop_link,
    .fill = fill,
};
