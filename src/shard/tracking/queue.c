/* The directory of sessions, and the way of an invalidation from any shard to a session's output.
 *
 * A session that has a queue is in its shard's pending list, unless it is between two shards. It stays there
 * until the queue may be written (C2 of tracking.h).
 *
 * Bounds: a queue that would exceed QUEUE_MAX becomes one flush invalidation. It is not written while the
 * client has more than OUTPUT_MAX to read, so one that does not read takes a bounded amount of memory. */
#include "shard/tracking/internal.h"

#include <stdlib.h>

#include "session/client.h"
#include "session/relay.h"
#include "session/waiter.h"

#define QUEUE_MAX  (4U << 20)
#define OUTPUT_MAX (16U << 20)

/* In a queue, each is followed by its bytes. */
struct item_head {
    uint64_t origin; /* the tracking client, which may have redirected it */
    uint32_t len;
    uint32_t kind; /* enum invalidation_kind */
};

/* ---- the directory ---- */

static struct io_mutex *lock_of(const struct shard *shard, uint64_t id)
{
    return &shard->node->tracking->directory_locks[id % DIRECTORY_CHAINS % DIRECTORY_LOCKS];
}

/* The link that points to the session, or the end of its chain. Its lock is held. */
static struct session **link_of(const struct shard *shard, uint64_t id)
{
    struct session **link = &shard->node->tracking->directory[id % DIRECTORY_CHAINS];
    while (*link && (*link)->id != id) link = &(*link)->tracking.directory_next;
    return link;
}

bool queue_client_exists(struct shard *shard, uint64_t client_id)
{
    io_mutex_lock(lock_of(shard, client_id));
    const bool exists = *link_of(shard, client_id) != NULL;
    io_mutex_unlock(lock_of(shard, client_id));
    return exists;
}

void queue_set_mode(struct shard *shard, struct session *session, uint8_t mode, uint64_t redirect,
                    uint64_t redirect_link)
{
    _Atomic uint64_t *clients = &shard->node->tracking_counts.clients;
    if (mode && !session->tracking_mode) atomic_fetch_add(clients, 1);
    if (!mode && session->tracking_mode) atomic_fetch_sub(clients, 1);
    io_mutex_lock(lock_of(shard, session->id));
    session->tracking_mode = mode;
    session->tracking.redirect = redirect;
    session->tracking.redirect_link = redirect_link;
    session->tracking.queue.has_lost_target = false;
    io_mutex_unlock(lock_of(shard, session->id));
}

/* ---- pending lists; the session's lock is held ---- */

static void add_pending(struct shard *shard, struct session *session)
{
    struct session_tracking *own = &session->tracking;
    struct tracking_pending *pending = &shard->node->tracking->pending[own->shard];
    io_mutex_lock(&pending->lock);
    struct session *first = atomic_load_explicit(&pending->first, memory_order_relaxed);
    own->pending_next = first;
    own->pending_previous = NULL;
    if (first) first->tracking.pending_previous = session;
    atomic_store_explicit(&pending->first, session, memory_order_release);
    io_mutex_unlock(&pending->lock);
    if (own->shard == shard->index) {
        shard->tracking.is_due = true;
        return;
    }
    /* The system call that wakes it waits until no partition is locked. */
    atomic_exchange(&shard->node->doors[own->shard].knocked, true);
    shard->posted |= UINT64_C(1) << own->shard;
}

static void remove_pending(struct shard *shard, struct session *session)
{
    struct session_tracking *own = &session->tracking;
    struct tracking_pending *pending = shard->tracking.pending;
    io_mutex_lock(&pending->lock);
    if (own->pending_previous)
        own->pending_previous->tracking.pending_next = own->pending_next;
    else
        atomic_store_explicit(&pending->first, own->pending_next, memory_order_release);
    if (own->pending_next) own->pending_next->tracking.pending_previous = own->pending_previous;
    io_mutex_unlock(&pending->lock);
}

static bool has_queued(const struct session *session)
{
    return atomic_load_explicit(&session->tracking.has_queued, memory_order_relaxed);
}

static void set_queued(struct shard *shard, struct session *session)
{
    if (has_queued(session)) return;
    atomic_store_explicit(&session->tracking.has_queued, true, memory_order_relaxed);
    if (!session->tracking.is_moving) add_pending(shard, session);
}

/* ---- posting ---- */

static bool repeats_flush(const struct tracking_queue *queue, const struct item_head *head)
{
    return head->kind == INVALIDATE_ALL && buffer_len(&queue->items) &&
           memcmp(queue->items.begin + queue->last_at, head, sizeof *head) == 0;
}

/* The session's lock is held. */
static void append(struct shard *shard, struct session *session, const struct item_head *head,
                   struct slice bytes)
{
    struct tracking_queue *queue = &session->tracking.queue;
    const size_t len = buffer_len(&queue->items);
    const size_t size = sizeof *head + bytes.len;
    if (queue->has_overflowed || repeats_flush(queue, head)) return;
    if (len + size <= QUEUE_MAX && buffer_room(&queue->items, size)) {
        queue->last_at = len;
        buffer_append(&queue->items, head, sizeof *head);
        buffer_append(&queue->items, bytes.ptr, bytes.len);
    } else {
        buffer_free(&queue->items);
        queue->has_overflowed = true;
    }
    set_queued(shard, session);
}

static bool send_to_node(struct shard *shard, const struct tracking_message *message)
{
    for (const struct service *const *at = shard->node->services; *at; at++)
        if ((*at)->redirect_remote) return (*at)->redirect_remote(shard, message);
    return false;
}

static void report_lost_target(struct shard *shard, uint64_t client_id, uint64_t target)
{
    const unsigned self = (unsigned)shard->config.cluster_node_id;
    if (self && client_id_node(client_id) != self) {
        send_to_node(shard, &(struct tracking_message){.node = client_id_node(client_id),
                                                       .tracker = client_id,
                                                       .target = target,
                                                       .is_returned = true,
                                                       .bytes = SLICE("")});
        return;
    }
    io_mutex_lock(lock_of(shard, client_id));
    struct session *session = *link_of(shard, client_id);
    if (session && session->tracking.redirect == target) {
        session->tracking.queue.has_lost_target = true;
        set_queued(shard, session);
    }
    io_mutex_unlock(lock_of(shard, client_id));
}

static bool takes(const struct session *session, enum invalidation_kind kind)
{
    const bool broadcasts = session->tracking_mode & TRACKING_BCAST;
    return session->tracking_mode && (kind == INVALIDATE_ALL || broadcasts == (kind == INVALIDATE_BATCH));
}

void queue_post(struct shard *shard, uint64_t client_id, enum invalidation_kind kind, struct slice bytes)
{
    const struct item_head head = {client_id, (uint32_t)bytes.len, kind};
    uint64_t target = 0;
    uint64_t link = 0;
    io_mutex_lock(lock_of(shard, client_id));
    struct session *session = *link_of(shard, client_id);
    if (session && takes(session, kind)) {
        target = session->tracking.redirect;
        link = session->tracking.redirect_link;
        if (!target) append(shard, session, &head, bytes);
    }
    io_mutex_unlock(lock_of(shard, client_id));
    if (!target) return;
    if (link) {
        const struct tracking_message message = {
            client_id_node(target), link, client_id, target, false, kind, bytes};
        if (!send_to_node(shard, &message)) report_lost_target(shard, client_id, target);
        return;
    }
    io_mutex_lock(lock_of(shard, target));
    session = *link_of(shard, target);
    if (session) append(shard, session, &head, bytes);
    io_mutex_unlock(lock_of(shard, target));
    if (!session) report_lost_target(shard, client_id, target);
}

/* The lowest ID above `after` of the tracking clients in a chain; 0: there is none. */
static uint64_t next_tracking_client(const struct shard *shard, unsigned chain, uint64_t after,
                                     unsigned spared_modes)
{
    uint64_t next = 0;
    io_mutex_lock(lock_of(shard, chain));
    for (const struct session *s = shard->node->tracking->directory[chain]; s; s = s->tracking.directory_next)
        if (s->tracking_mode && !(s->tracking_mode & spared_modes) && s->id > after &&
            (!next || s->id < next))
            next = s->id;
    io_mutex_unlock(lock_of(shard, chain));
    return next;
}

void queue_post_to_everyone(struct shard *shard, unsigned spared_modes)
{
    if (!atomic_load(&shard->node->tracking_counts.clients)) return;
    for (unsigned chain = 0; chain < DIRECTORY_CHAINS; chain++)
        for (uint64_t id = 0; (id = next_tracking_client(shard, chain, id, spared_modes)) != 0;)
            queue_post(shard, id, INVALIDATE_ALL, SLICE(""));
}

/* ---- targets of other nodes' clients ---- */

bool tracking_accept_redirect(struct shard *shard, uint64_t target, unsigned node, uint64_t link)
{
    DCHECK(link && node < CLIENT_ID_NODES);
    io_mutex_lock(lock_of(shard, target));
    struct session *session = *link_of(shard, target);
    uint64_t *links = session ? atomic_load(&session->tracking.tracker_links) : NULL;
    if (session && !links) {
        links = calloc(CLIENT_ID_NODES, sizeof *links);
        atomic_store(&session->tracking.tracker_links, links);
    }
    /* An earlier link stays, so that the target is closed for it. */
    if (links && !links[node]) links[node] = link;
    const bool is_accepted = links && links[node] == link;
    io_mutex_unlock(lock_of(shard, target));
    return is_accepted;
}

void tracking_take_message(struct shard *shard, const struct tracking_message *message)
{
    const struct item_head head = {message->tracker, (uint32_t)message->bytes.len, message->kind};
    bool is_delivered = false;
    if (!message->is_returned) {
        io_mutex_lock(lock_of(shard, message->target));
        struct session *session = *link_of(shard, message->target);
        const uint64_t *links = session ? atomic_load(&session->tracking.tracker_links) : NULL;
        is_delivered = links && links[message->node] == message->link;
        if (is_delivered) append(shard, session, &head, message->bytes);
        io_mutex_unlock(lock_of(shard, message->target));
    }
    if (!is_delivered) report_lost_target(shard, message->tracker, message->target);
}

bool tracking_has_lost_tracker(const struct shard *shard, const struct session *session,
                               const _Atomic uint64_t *links)
{
    const uint64_t *used = atomic_load(&session->tracking.tracker_links);
    bool has_lost = false;
    if (LIKELY(!used)) return false;
    io_mutex_lock(lock_of(shard, session->id));
    for (unsigned node = 0; node < CLIENT_ID_NODES; node++)
        has_lost |= used[node] && used[node] != atomic_load(&links[node]);
    io_mutex_unlock(lock_of(shard, session->id));
    return has_lost;
}

/* ---- delivery ---- */

static bool is_ending(const struct session *session)
{
    return session->flags & (SESSION_CLOSING | SESSION_CLOSED | SESSION_CLOSE_AFTER_REPLY | SESSION_MUTE);
}

/* RESP2 has no pushes, so there only a subscriber can be told, by a message. */
static void write_item(struct session *session, bool is_redirected, enum invalidation_kind kind,
                       struct slice bytes)
{
    struct reply *out = &session->out;
    if (session->resp == 3) {
        reply_push(out, 2);
        reply_bulk_text(out, "invalidate");
    } else if (is_redirected && session->flags & SESSION_LISTENS) {
        reply_array(out, 3);
        reply_bulk_text(out, "message");
        reply_bulk_text(out, "__redis__:invalidate");
    } else {
        return;
    }
    switch (kind) {
    case INVALIDATE_KEY:
        reply_array(out, 1);
        reply_bulk_slice(out, bytes);
        break;
    case INVALIDATE_BATCH: reply_raw(out, bytes.ptr, bytes.len); break;
    case INVALIDATE_ALL: reply_null(out); break;
    }
}

/* Empties a queue that has been taken from the session. `hears`: into its output. */
static void write_queue(struct shard *shard, struct session *session, struct tracking_queue *queue,
                        bool hears)
{
    for (const char *at = queue->items.begin; at < queue->items.at;) {
        struct item_head head;
        memcpy(&head, at, sizeof head);
        const bool is_redirected = head.origin != session->id || session->tracking.redirect;
        if (hears)
            write_item(session, is_redirected, head.kind, (struct slice){at + sizeof head, head.len});
        else if (head.origin != session->id)
            report_lost_target(shard, head.origin, session->id);
        at += sizeof head + head.len;
    }
    buffer_free(&queue->items);
    if (queue->has_overflowed && hears) write_item(session, true, INVALIDATE_ALL, SLICE(""));
    session->tracking.is_broken |= queue->has_lost_target;
    if (!queue->has_lost_target || !hears || session->resp != 3) return;
    reply_push(&session->out, 2);
    reply_bulk_text(&session->out, "tracking-redir-broken");
    reply_integer(&session->out, (int64_t)session->tracking.redirect);
}

static void empty_queue(struct shard *shard, struct session *session)
{
    io_mutex_lock(lock_of(shard, session->id));
    struct tracking_queue queue = session->tracking.queue;
    session->tracking.queue = (struct tracking_queue){0};
    if (has_queued(session)) remove_pending(shard, session);
    atomic_store_explicit(&session->tracking.has_queued, false, memory_order_relaxed);
    io_mutex_unlock(lock_of(shard, session->id));
    const bool hears = !is_ending(session) && !(session->flags & (SESSION_MASTER | SESSION_FOLLOWER));
    if (hears) {
        clients_provide_buffer(shard, session);
        session->out.resp = session->resp;
        session->out.limit = 0;
        shard_want_output(shard, session);
    }
    write_queue(shard, session, &queue, hears);
}

/* Whatever ends such a wait happens on this shard, before an iteration's last look at the pending list. */
static bool has_to_wait(struct shard *shard, const struct session *session)
{
    if (is_ending(session)) return false;
    if (session->flags & SESSION_PARKED && session->in_multi) return true; /* C2; an EXEC never blocks */
    if (MUTANT(tracking_overtakes_exec)) return session->detaching;
    if (session->multi.running || eval_is_under_way(shard, session)) return true;
    return session->detaching || session_output_bytes(session) > OUTPUT_MAX;
}

void tracking_deliver(struct shard *shard, struct session *session)
{
    if (has_queued(session) && !has_to_wait(shard, session)) empty_queue(shard, session);
}

/* A blocked command's reply comes before the invalidations that the command has caused. */
static bool is_being_served(struct shard *shard, const struct session *session)
{
    if (session->relay && session->relay->may_be_served) return true;
    const unsigned state = session->waiter ? atomic_load(&session->waiter->state) : WAITER_WAITS;
    if (state == WAITER_CLAIMED) shard->tracking.is_due = true; /* it may be put back without a word */
    return state == WAITER_CLAIMED || state == WAITER_SERVED;
}

void queue_deliver_pending(struct shard *shard)
{
    struct session *session = atomic_load_explicit(&shard->tracking.pending->first, memory_order_acquire);
    for (struct session *next; session; session = next) {
        next = session->tracking.pending_next;
        if (!is_being_served(shard, session)) tracking_deliver(shard, session);
    }
}

/* ---- a session's life ---- */

void tracking_session_arrives(struct shard *shard, struct session *session)
{
    struct session_tracking *own = &session->tracking;
    io_mutex_lock(lock_of(shard, session->id));
    if (!own->is_moving) *link_of(shard, session->id) = session;
    own->is_moving = false;
    own->shard = shard->index;
    if (MUTANT(tracking_move_drops_queue)) buffer_clear(&own->queue.items);
    if (has_queued(session)) add_pending(shard, session);
    io_mutex_unlock(lock_of(shard, session->id));
}

void tracking_session_leaves(struct shard *shard, struct session *session)
{
    io_mutex_lock(lock_of(shard, session->id));
    if (has_queued(session)) remove_pending(shard, session);
    session->tracking.is_moving = true;
    io_mutex_unlock(lock_of(shard, session->id));
}

void tracking_session_ends(struct shard *shard, struct session *session)
{
    tracking_turn_off(shard, session);
    io_mutex_lock(lock_of(shard, session->id));
    *link_of(shard, session->id) = session->tracking.directory_next;
    io_mutex_unlock(lock_of(shard, session->id));
    empty_queue(shard, session);
}
