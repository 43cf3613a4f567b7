/* Routes (parcel.h) carry parcels in order and once, also across a reconnect, so that repairs go on.
 *
 * Both ends count the parcels, and the sender keeps them until they are acknowledged. A route that has lost
 * its link waits TRANSFER_PAUSE_US for the next one. If both ends then name the same route, each sends what
 * the other lacks. Otherwise their exchanges fail, and a new route begins.
 *
 *     LINK_PARCELS_RESUME     token u64 | received: the first word on a link
 *     LINK_PARCELS_RECEIVED   received
 *
 * What is kept is what the link has under way, and what waits for it up to PARCEL_CONGESTED_BYTES.
 *
 * Tests: test/blackbox/cluster/slow_transfers_test.py, the simulator. */
#include "cluster/internal.h"

#include "base/mark.h"

#define KIND_IS_OPTIONAL 0x80U
#define ACK_BYTES        (128U << 10) /* are worth an acknowledgement before the next tick */

struct routes {
    struct parcel_route *first; /* those that are not closed, with a reference each */
};

/* ---- parcels ---- */

static void send_parcel(struct cluster_link *link, const struct parcel *parcel)
{
    size_t begun = peer_message_begin(link, LINK_PARCEL);
    write_byte(&link->out, parcel->kind | (parcel->is_optional ? KIND_IS_OPTIONAL : 0));
    write_byte(&link->out, parcel->partition);
    write_varint(&link->out, parcel->exchange);
    buffer_append(&link->out, parcel->bytes, parcel->len);
    link_message_end(&link->out, begun);
    link->out_parcel_bytes += (int64_t)parcel->len;
}

static void receive_parcel(struct cluster_link *link, struct reader *reader)
{
    const uint8_t first = read_byte(reader);
    const enum parcel_kind kind = first & ~KIND_IS_OPTIONAL;
    const uint16_t partition = read_byte(reader);
    const uint64_t exchange = read_varint(reader);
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
    link->route->received++;
    link->route->unacked_bytes += sizeof *parcel + bytes.len;
    repair_pass_deliver(link->thread, parcel);
}

static struct parcel *parcel_of(struct letter *letter)
{
    return OWNER_OF(letter, struct parcel, letter);
}

static void forget_oldest(struct parcel_route *route)
{
    struct parcel *parcel = parcel_of(route->kept);
    route->kept = parcel->letter.next;
    route->kept_bytes -= parcel->len;
    route->forgotten++;
    if (!route->is_flowing) atomic_fetch_sub(&route->unsent_bytes, (int64_t)parcel->len);
    parcel_free(parcel);
}

void route_send(struct cluster_thread *t, struct parcel *parcel)
{
    struct parcel_route *route = parcel->route;
    if (route->is_flowing) send_parcel(link_find(t, route->link), parcel);
    if (!route->token) {
        parcel_free(parcel);
        return;
    }
    parcel->letter.next = NULL;
    *(route->kept ? &route->kept_last->next : &route->kept) = &parcel->letter;
    route->kept_last = &parcel->letter;
    route->kept_bytes += parcel->len;
}

static void take_acknowledgement(struct cluster_link *link, struct reader *reader)
{
    struct parcel_route *route = link->route;
    const uint64_t received = read_varint(reader);
    while (route->kept && route->forgotten < received) forget_oldest(route);
    reader_require(reader, route->forgotten == received);
}

static void acknowledge(struct cluster_link *link)
{
    struct parcel_route *route = link->route;
    if (route->unacked_bytes < ACK_BYTES || !route->token) return;
    const size_t begun = link_message_begin(&link->out, LINK_PARCELS_RECEIVED);
    write_varint(&link->out, route->received);
    link_message_end(&link->out, begun);
    route->unacked_bytes = 0;
}

/* ---- routes ---- */

static struct parcel_route *begin_route(struct cluster_link *link)
{
    struct parcel_route *route = parcel_route_create(link->log->origin, link->log->node);
    if (!route) return NULL;
    route->link = link->id;
    route->token = link->protocol >= PROTOCOL_0_5 ? link_token(link) : 0;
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
    route->token = route->link = 0;
    route->is_flowing = false;
    while (route->kept) forget_oldest(route);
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
    if (!route->token || t->stop_us || link->failure == CAUSE_MALFORMED) {
        end_route(t, route);
        return;
    }
    if (route->is_flowing)
        atomic_fetch_add(&route->unsent_bytes,
                         (int64_t)route->kept_bytes - link->out_parcel_bytes - link->sending_parcel_bytes);
    route->is_flowing = false;
    route->link = 0;
    route->waits_until_us = t->now_us + TRANSFER_PAUSE_US;
}

/* A new route names no token, so that the peer gives up the one that it may have. */
static void tell_position(struct cluster_link *link)
{
    const struct parcel_route *route = link->route;
    if (!route->token) return;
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
    for (struct letter *letter = route->kept; letter; letter = letter->next) {
        MARK("repair.parcel_sent_again");
        send_parcel(link, parcel_of(letter));
    }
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
        bytes += route->kept_bytes;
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
    .fill = acknowledge};
