/* Routes (parcel.h) carry parcels in order and once, also across a reconnect, so that repairs go on.
 *
 * Both ends count the parcels, and the sender keeps them until they are acknowledged. A route that has lost
 * its link waits TRANSFER_PAUSE_US for the next one. If both ends then name the same route, each sends what
 * the other lacks. Otherwise their exchanges fail, and a new route begins.
 *
 *     LINK_PARCELS_RESUME     token u64 | received: the first word on a link
 *     LINK_PARCELS_RECEIVED   received
 *
 * Parcels wait in the route, up to PARCEL_CONGESTED_BYTES, until the link can send them. So the replies for
 * an exchange that its receiver cancels need not cross the line.
 *
 * Tests: test/blackbox/cluster/slow_transfers_test.py, the simulator. */
#include "cluster/internal.h"

#include "base/mark.h"

#define KIND_IS_OPTIONAL   0x80U
#define KIND_HAS_TIE       0x40U
#define KIND_IGNORES_MOVES 0x20U        /* since PROTOCOL_0_6 */
#define ACK_BYTES          (128U << 10) /* are worth an acknowledgement before the next tick */

struct routes {
    struct parcel_route *first; /* those that are not closed, with a reference each */
};

/* ---- parcels ---- */

static struct parcel *parcel_of(struct letter *letter)
{
    return OWNER_OF(letter, struct parcel, letter);
}

static void push(struct parcel_queue *queue, struct parcel *parcel)
{
    parcel->letter.next = NULL;
    *(queue->first ? &queue->last->next : &queue->first) = &parcel->letter;
    queue->last = &parcel->letter;
    queue->bytes += parcel->len;
    queue->count++;
}

static struct parcel *pop(struct parcel_queue *queue)
{
    struct parcel *parcel = parcel_of(queue->first);
    queue->first = parcel->letter.next;
    queue->bytes -= parcel->len;
    queue->count--;
    return parcel;
}

static struct parcel *end_wait(struct parcel_route *route)
{
    struct parcel *parcel = pop(&route->waiting);
    atomic_fetch_sub(&route->unsent_bytes, (int64_t)parcel->len);
    return parcel;
}

void route_send(struct parcel *parcel)
{
    if (atomic_load(&parcel->route->is_closed))
        parcel_free(parcel);
    else
        push(&parcel->route->waiting, parcel);
}

static void drop_replies(struct parcel_route *route, uint64_t exchange)
{
    for (size_t left = route->waiting.count; left; left--) {
        const struct parcel *first = parcel_of(route->waiting.first);
        if (first->kind == PARCEL_REPLY && first->exchange == exchange)
            parcel_free(end_wait(route));
        else
            push(&route->waiting, pop(&route->waiting));
    }
}

/* Anti-entropy merges at once, which it may do only if the receiver has the frames up to the tie. */
static bool awaits_frames(const struct cluster_link *link, const struct parcel *parcel)
{
    for (unsigned i = 0; parcel->is_optional && i < link->follow_count; i++)
        if (link->follows[i].log == link->thread->own) return parcel->tie > link->follows[i].position;
    return false;
}

static void send_parcels(struct cluster_link *link)
{
    struct parcel_route *route = link->route;
    if (!route->waiting.first || !route->is_flowing || !link_has_room(link, CHANNEL_STREAM)) return;
    const size_t enough = buffer_len(&link->out) + link_batch_bytes(&link->queues);
    while (route->waiting.first && buffer_len(&link->out) < enough) {
        if (awaits_frames(link, parcel_of(route->waiting.first))) return;
        struct parcel *parcel = end_wait(route);
        const bool ignores_moves = parcel->ignores_moves && link->protocol >= PROTOCOL_0_6;
        const size_t begun = peer_message_begin(link, LINK_PARCEL);
        write_byte(&link->out, parcel->kind | (parcel->is_optional ? KIND_IS_OPTIONAL : 0) |
                                   (parcel->tie ? KIND_HAS_TIE : 0) |
                                   (ignores_moves ? KIND_IGNORES_MOVES : 0));
        write_byte(&link->out, parcel->partition);
        write_varint(&link->out, parcel->exchange);
        if (parcel->tie) write_varint(&link->out, parcel->tie);
        buffer_append(&link->out, parcel->bytes, parcel->len);
        link_message_end(&link->out, begun);
        link->sent_parcels++;
        push(&route->kept, parcel);
    }
}

static void receive_parcel(struct cluster_link *link, struct reader *reader)
{
    const uint8_t first = read_byte(reader);
    const enum parcel_kind kind = first & ~(KIND_IS_OPTIONAL | KIND_HAS_TIE | KIND_IGNORES_MOVES);
    const uint16_t partition = read_byte(reader);
    const uint64_t exchange = read_varint(reader);
    const uint64_t tie = first & KIND_HAS_TIE ? read_varint(reader) : 0;
    const struct slice bytes = read_rest(reader);
    reader_require(reader, kind <= PARCEL_ABORT);
    if (reader->failed || link->thread->stop_us) return;
    struct parcel *parcel = parcel_create(link->route, kind, partition, exchange, bytes);
    if (!parcel) {
        link_fail(link, CAUSE_NETWORK);
        return;
    }
    parcel->last_alias = link->last_alias;
    parcel->is_optional = first & KIND_IS_OPTIONAL;
    parcel->ignores_moves = first & KIND_IGNORES_MOVES;
    parcel->tie = parcel->is_optional && tie <= link->log->unbroken ? 0 : tie;
    if (kind == PARCEL_REPLY) link->thread->fetched_bytes += bytes.len;
    link->route->received++;
    link->route->unacked_bytes += sizeof *parcel + bytes.len;
    if (kind == PARCEL_CANCEL) drop_replies(link->route, exchange);
    repair_pass_deliver(link->thread, parcel);
}

static void take_acknowledgement(struct cluster_link *link, struct reader *reader)
{
    struct parcel_route *route = link->route;
    const uint64_t received = read_varint(reader);
    for (; route->kept.first && route->forgotten < received; route->forgotten++)
        parcel_free(pop(&route->kept));
    reader_require(reader, route->forgotten == received);
}

static void acknowledge(struct cluster_link *link)
{
    struct parcel_route *route = link->route;
    if (route->unacked_bytes < ACK_BYTES) return;
    const size_t begun = link_message_begin(&link->out, LINK_PARCELS_RECEIVED);
    write_varint(&link->out, route->received);
    link_message_end(&link->out, begun);
    route->unacked_bytes = 0;
}

static void fill(struct cluster_link *link)
{
    acknowledge(link);
    send_parcels(link);
}

/* ---- routes ---- */

static struct parcel_route *begin_route(struct cluster_link *link)
{
    struct parcel_route *route = parcel_route_create(link->log->origin, link->log->node);
    if (!route) return NULL;
    route->link = link->id;
    route->protocol = link->protocol;
    route->token = link_token(link);
    route->is_flowing = true;
    route->next = link->thread->routes->first;
    link->thread->routes->first = route;
    return route;
}

static void close_route(struct routes *own, struct parcel_route *route)
{
    struct parcel_route **at = &own->first;
    while (*at != route) at = &(*at)->next;
    *at = route->next;
    route->link = 0;
    route->is_flowing = false;
    while (route->kept.first) parcel_free(pop(&route->kept));
    while (route->waiting.first) parcel_free(end_wait(route));
    atomic_store(&route->is_closed, true);
    parcel_route_release(route);
}

static void end_route(struct cluster_thread *t, struct parcel_route *route)
{
    close_route(t->routes, route);
    cluster_visit(t, bitmap_all()); /* its exchanges end */
}

struct parcel_route *route_open(struct cluster_link *link)
{
    struct parcel_route *route = link->thread->routes->first;
    while (route && (route->link || route->origin != link->log->origin)) route = route->next;
    if (!route) return begin_route(link);
    route->link = link->id;
    return route;
}

void route_detach(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    struct parcel_route *route = link->route;
    link->route = NULL;
    if (t->stop_us || link->failure == CAUSE_MALFORMED) {
        end_route(t, route);
        return;
    }
    route->is_flowing = false;
    route->link = 0;
    route->waits_until_us = t->now_us + TRANSFER_PAUSE_US;
}

/* A new route names no token, so that the peer gives up the one that it may have. */
static void tell_position(struct cluster_link *link)
{
    const struct parcel_route *route = link->route;
    const size_t begun = link_message_begin(&link->out, LINK_PARCELS_RESUME);
    write_word(&link->out, route->is_flowing ? 0 : route->token);
    write_varint(&link->out, route->received);
    link_message_end(&link->out, begun);
    link->route->unacked_bytes = 0;
}

static void replace_route(struct cluster_link *link)
{
    struct parcel_route *old = link->route;
    struct parcel_route *route = begin_route(link);
    if (!route) {
        link_fail(link, CAUSE_NETWORK);
        return;
    }
    memcpy(route->aliases, old->aliases, sizeof route->aliases);
    link->route = route;
    end_route(link->thread, old);
}

static void take_position(struct cluster_link *link, struct reader *reader)
{
    struct parcel_route *route = link->route;
    const bool is_same = read_word(reader) == route->token;
    if (route->is_flowing || !is_same) {
        read_varint(reader);
        if (!route->is_flowing) replace_route(link);
        return;
    }
    take_acknowledgement(link, reader);
    if (reader->failed) return;
    route->is_flowing = true;
    if (route->kept.first) MARK("repair.parcel_sent_again");
    atomic_fetch_add(&route->unsent_bytes, (int64_t)route->kept.bytes);
    while (route->waiting.first) push(&route->kept, pop(&route->waiting));
    route->waiting = route->kept;
    route->kept = (struct parcel_queue){0};
}

static void tick(struct cluster_thread *t)
{
    for (struct parcel_route *route = t->routes->first, *next; route; route = next) {
        next = route->next;
        if (route->unacked_bytes) route->unacked_bytes += ACK_BYTES;
        if (!route->link && (t->now_us > route->waits_until_us || t->origins[route->node] != route->origin))
            end_route(t, route);
    }
}

size_t routes_kept_bytes(const struct cluster_thread *t)
{
    size_t bytes = 0;
    for (const struct parcel_route *route = t->routes->first; route; route = route->next)
        bytes += route->kept.bytes + route->waiting.bytes;
    return bytes;
}

static void destroy(struct cluster_thread *t)
{
    while (t->routes->first) close_route(t->routes, t->routes->first);
}

const struct cluster_protocol route_protocol = {
    PROTOCOL_STATE(routes),
    .messages = {{LINK_PARCEL, .read = receive_parcel},
                 {LINK_PARCELS_RESUME, .read = take_position},
                 {LINK_PARCELS_RECEIVED, .read = take_acknowledgement}},
    .destroy = destroy,
    .tick = tick,
    .link_opened = tell_position,
    .fill = fill};
