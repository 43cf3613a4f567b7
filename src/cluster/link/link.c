/* Links: authenticated connections between two nodes, which carry messages (message.h) both ways.
 *
 *     dials                               accepts
 *     HELLO      greeting          ─▶
 *                                  ◀─     CHALLENGE  greeting, a proof for each secret
 *     PROOF                        ─▶
 *
 * secrets.h describes the proofs. Before one has fitted, nobody gets memory for more than a greeting.
 *
 * Each greeting names a range of protocols, and the link speaks the newest that is in both.
 *
 * An open link has one send under way. That has at most a piece of each channel (channels.h), and the kernel
 * queues little more, so a heartbeat waits for a bounded number of bytes.
 *
 * Compression is up to the sender: all that goes at once is cut into blocks. The next block is made when the
 * last has gone, so a large value neither blocks the thread nor is in memory twice. A wrong checksum ends the
 * link.
 *
 * A node that cannot apply changes as fast as they come is *crowded*. It asks its peers to hold
 * CHANNEL_STREAM, and keeps reading the other channels. It stops reading a link only if IN_FLIGHT_MAX more
 * has come on that channel, or more than both its reserve and the room in the pool. */
#include "cluster/internal.h"

#include <errno.h>
#include <stdio.h>

#include "base/span.h"
#include "cluster/barrier/barrier.h"
#include "cluster/link/refusal.h"
#include "io/unsent.h"

#define SILENCE_US     500000                      /* longer than TCP needs to repeat a lost packet */
#define QUIET_TICKS    (3000 / MEMBERSHIP_TICK_MS) /* three heartbeats */
#define KEPT_BYTES     (256U << 10)                /* of an output buffer between two sends */
#define IN_FLIGHT_MAX  (8U << 20)
#define BULK_BYTES     (32 << 10) /* in one send or receive: such traffic is worth a thread of its own */
#define COMPRESSED_MIN 48         /* a shorter send, such as an acknowledgement, would only grow */

void link_end_span(struct cluster_link *link, const char *failure)
{
    if (link->theirs.node) span_number(link->span, SLICE("weft.peer"), link->theirs.node);
    if (failure) span_fail(link->span, failure);
    span_end(link->span, link->thread->now_us);
    link->span = NULL;
}

/* ---- life ---- */

/* NULL: no memory. The membership then gives the link up after its time-out. */
static struct cluster_link *create(struct cluster_thread *t, const struct membership_effect *effect)
{
    struct cluster_link *link = calloc(1, sizeof *link);
    if (!link) return NULL;
    link->thread = t;
    link->id = effect->link;
    if (!link->id) link->opened_us = t->now_us; /* for a probe's time-out */
    link->own = (struct link_greeting){.version = PROTOCOL_NEWEST,
                                       .node = (uint16_t)origin_node(effect->hello.origin),
                                       .origin = effect->hello.origin,
                                       .oldest_version = (uint16_t)peer_required_protocol(t),
                                       .databases = (uint16_t)effect->hello.databases,
                                       .link = effect->hello.link,
                                       .wanted = (uint16_t)effect->hello.wanted};
    io_entropy(t->io, link->own.nonce, sizeof link->own.nonce);
    link->next = t->links;
    t->links = link;
    return link;
}

struct cluster_link *link_dial(struct cluster_thread *t, const struct membership_effect *effect)
{
    const char *host = effect->address->host;
    const uint16_t port = effect->address->port;
    int error = 0;
    struct cluster_link *link = create(t, effect);
    if (!link) return NULL;
    link->is_dialled = true;
    link->address = *effect->address;
    link->conn = tls_slot_connect(t->host.tls_out, t->io, host, port, link, &error);
    if (!link->conn) link_fail(link, CAUSE_NETWORK);
    if (error == -ECONNREFUSED && link->own.wanted) transit_give_up(t, link->own.wanted);
    if (!link->id || !spans_are_on(t->host.spans)) return link;
    link->span = span_begin(t->host.spans, SPAN_CLIENT, SLICE("peer.connect"), t->now_us, 256);
    if (link->span)
        span_text(link->span, SLICE("server.address"),
                  span_keep(link->span, (struct slice){host, strlen(host)}, true));
    span_number(link->span, SLICE("server.port"), port);
    return link;
}

void link_admit(struct cluster_thread *t, const struct membership_effect *effect)
{
    struct cluster_link *link = create(t, effect);
    if (!link) return;
    io_socket secured = tls_slot_accept(t->host.tls_in, t->accepted);
    if (secured != IO_SOCKET_NONE) {
        t->accepted = secured;
        link->conn = io_attach(t->io, secured, link);
    }
    link->state = LINK_GREETING;
    if (link->conn) tls_watch_caller(link->conn, &link->address);
    if (link->conn)
        t->accepted = IO_SOCKET_NONE;
    else
        link_fail(link, CAUSE_NETWORK);
}

struct cluster_link *link_probe(struct cluster_thread *t, const struct member_address *address)
{
    return link_dial(t, &(struct membership_effect){.hello.origin = t->status->origin, .address = address});
}

void link_admit_probe(struct cluster_thread *t)
{
    link_admit(
        t, &(struct membership_effect){.hello.origin = t->status->origin, .hello.databases = t->databases});
}

static void greet(struct cluster_link *link);

void link_begin_tunnel(struct cluster_thread *t, const struct membership_effect *effect)
{
    struct cluster_link *link = create(t, effect);
    if (!link) return;
    link->tunnel = t->new_tunnel;
    link->is_dialled = effect->hello.wanted != 0;
    link->state = LINK_GREETING;
    if (link->is_dialled) greet(link);
}

struct cluster_link *link_find(const struct cluster_thread *t, uint64_t id)
{
    struct cluster_link *link = t->links;
    while (link && link->id != id) link = link->next;
    return id && link && link->state != LINK_CLOSING ? link : NULL;
}

void link_fail(struct cluster_link *link, enum membership_cause cause)
{
    if (!link->has_failed) link->failure = cause;
    link->has_failed = link->thread->needs_steps = true;
}

void link_close(struct cluster_link *link)
{
    if (link->state == LINK_CLOSING) return;
    link_end_span(link, "the link is closed");
    peer_close(link);
    link->state = LINK_CLOSING;
    if (link->conn) io_close(link->conn);
}

static void end_send(struct cluster_link *link)
{
    for (int i = 0; i < link->sending_count; i++) frame_release(link->sending_frames[i]);
    if (link->queues.sent) link_queues_end_send(&link->queues);
    if ((size_t)(link->sending.end - link->sending.begin) > KEPT_BYTES) buffer_free(&link->sending);
    buffer_clear(&link->sending);
    link->sending_count = link->rest_count = 0;
    link->is_sending = link->is_send_lazy = false;
}

static void destroy(struct cluster_link *link)
{
    struct cluster_link **at = &link->thread->links;
    while (*at != link) at = &(*at)->next;
    *at = link->next;
    end_send(link);
    buffer_free(&link->out);
    buffer_free(&link->sending);
    link_queues_free(&link->queues);
    link_reader_free(&link->reader);
    squeeze_writer_free(&link->compressor);
    free(link);
}

size_t link_memory_bytes(const struct cluster_link *link)
{
    return sizeof *link + (size_t)(link->out.end - link->out.begin) +
           (size_t)(link->sending.end - link->sending.begin) + link->queues.memory_bytes +
           link_reader_memory_bytes(&link->reader);
}

/* ---- output ---- */

bool link_compresses(const struct cluster_link *link)
{
    enum config_compression wanted = link->thread->compression;
    return link->state == LINK_OPEN && !link->tunnel.id &&
           (wanted == CONFIG_COMPRESSION_AUTO ? link_is_long(link) : wanted == CONFIG_COMPRESSION_YES);
}

/* Is it a short send of the usual traffic, whose end no protocol waits for? */
static bool is_routine(const struct cluster_link *link, size_t bytes)
{
    struct message_head head;
    if (bytes >= BULK_BYTES || bytes != buffer_len(&link->sending) || link->queues.bytes ||
        link->rest_count || link->thread->stop_us)
        return false;
    for (size_t at = 0; at < bytes; at += sizeof head + head.len) {
        memcpy(&head, link->sending.begin + at, sizeof head);
        if (!link_message_carries_requests(head.kind) && head.kind != LINK_FRAME && head.kind != LINK_ACK)
            return false;
    }
    return true;
}

static void send_slices(struct cluster_link *link, const struct io_slice *slices, int count)
{
    size_t bytes = 0;
    if (link->tunnel.id) {
        tunnel_send(link, slices, count);
        return;
    }
    for (int i = 0; i < count; i++) bytes += slices[i].len;
    atomic_fetch_add_explicit(&link->thread->shared->sent_bytes, bytes, memory_order_relaxed);
    if (link->log) link->thread->sent_bytes[link->log->node] += bytes;
    pace_begin_send(&link->pace, link->thread->now_us, bytes);
    link->is_send_lazy = slices[0].ptr == link->sending.begin && is_routine(link, bytes);
    (link->is_send_lazy ? io_send_lazy : io_send)(link->conn, slices, count);
}

static void send_block(struct cluster_link *link)
{
    struct slice block;
    if (!squeeze_write(&link->compressor, link->rest, link->rest_count, &block)) {
        link_fail(link, CAUSE_NETWORK);
        return;
    }
    if (!link->rest[link->rest_count - 1].len) link->rest_count = 0;
    link->block_head = link_message_head(LINK_BLOCK, block);
    const struct io_slice slices[] = {{&link->block_head, sizeof link->block_head}, {block.ptr, block.len}};
    send_slices(link, slices, ARRAY_LEN(slices));
}

static void tell_crowded(struct cluster_link *link)
{
    link->told_crowded = link->is_crowded;
    const size_t begun = link_message_begin(&link->out, LINK_HOLD);
    write_byte(&link->out, link->is_crowded);
    link_message_end(&link->out, begun);
}

static bool needs_pieces(const struct cluster_link *link)
{
    size_t bytes = buffer_len(&link->out);
    for (int i = 0; i < link->sending_count; i++) bytes += link->sending_frames[i]->len;
    return link->queues.bytes || link->is_held ||
           (bytes > link_piece_bytes(&link->queues) && link->state == LINK_OPEN);
}

void link_end_with_loan(struct cluster_link *link, size_t begun, struct link_loan loan, struct slice after)
{
    struct buffer message = {0};
    if (!link->out.failed) buffer_append(&message, link->out.begin + begun, buffer_len(&link->out) - begun);
    if (!link->out.failed) buffer_truncate(&link->out, begun);
    if (link->out.failed || message.failed || !link_queues_add(&link->queues, &link->out, &link->sending)) {
        loan.release(loan.owner);
        link->out.failed = true;
    } else {
        const size_t head_len = sizeof(struct message_head);
        const struct slice before = {message.begin + head_len, buffer_len(&message) - head_len};
        const uint8_t kind = (uint8_t)message.begin[offsetof(struct message_head, kind)];
        link->out.failed = !link_queues_add_lent(&link->queues, kind, before, loan, after);
    }
    buffer_free(&message);
}

/* These two move the output into the next send, and return the number of its slices. */

static int take_whole(struct cluster_link *link, struct io_slice *slices)
{
    int count = 0;
    const struct buffer empty = link->sending;
    link->sending = link->out;
    link->out = empty;
    if (buffer_len(&link->sending))
        slices[count++] = (struct io_slice){link->sending.begin, buffer_len(&link->sending)};
    for (int i = 0; i < link->sending_count; i++)
        slices[count++] = (struct io_slice){link->sending_frames[i]->message, link->sending_frames[i]->len};
    return count;
}

static int take_pieces(struct cluster_link *link, struct io_slice *slices)
{
    int count = 0;
    bool has_memory = link_queues_add(&link->queues, &link->out, &link->sending);
    for (int i = 0; i < link->sending_count; i++)
        has_memory &= link_queues_add_frame(&link->queues, link->sending_frames[i]);
    link->sending_count = 0;
    if (!has_memory) {
        link_fail(link, CAUSE_NETWORK);
        return 0;
    }
    if (buffer_len(&link->sending))
        slices[count++] = (struct io_slice){link->sending.begin, buffer_len(&link->sending)};
    return count + link_queues_cut(&link->queues, !link->is_held, slices + count);
}

static void send_more(struct cluster_link *link)
{
    struct io_slice slices[IO_SEND_SLICES_MAX];
    if (link->is_send_lazy) io_wake(link->thread->io); /* there may be more to send behind it now */
    link->is_send_lazy = false;
    if (link->is_sending || link->has_failed || link->state == LINK_CONNECTING) return;
    const struct protocol_hooks *hooks =
        link->thread->is_short ? &link->thread->short_hooks : &link->thread->all_hooks;
    for (size_t i = 0; i < hooks->fill_count && link->state == LINK_OPEN; i++) hooks->fills[i](link);
    if (link->is_crowded != link->told_crowded) tell_crowded(link);
    if (link->out.failed) link_fail(link, CAUSE_NETWORK);
    if (link->has_failed || (!buffer_len(&link->out) && !link->sending_count && !link->queues.bytes)) return;
    const int count = needs_pieces(link) ? take_pieces(link, slices) : take_whole(link, slices);
    if (!count) return;
    link->is_sending = true;
    if (!link_compresses(link) || (count == 1 && slices[0].len < COMPRESSED_MIN)) {
        send_slices(link, slices, count);
        return;
    }
    for (int i = 0; i < count; i++) link->rest[i] = (struct slice){slices[i].ptr, slices[i].len};
    link->rest_count = count;
    send_block(link);
}

/* A send is over as soon as the window has room, since its bytes were copied to the carrier. */
static void send_through_tunnel(struct cluster_link *link)
{
    while (tunnel_has_room(link)) {
        if (link->is_sending) end_send(link);
        send_more(link);
        if (!link->is_sending) return;
    }
}

void link_step_all(struct cluster_thread *t)
{
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (link->state != LINK_CLOSING && link->tunnel.id) send_through_tunnel(link);
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (link->state != LINK_CLOSING && !link->tunnel.id) send_more(link);
    for (struct cluster_link *link = t->links, *next; link; link = next) {
        if (link->has_failed && !link->id) link_close(link);
        if (link->has_failed && link->state != LINK_CLOSING)
            cluster_tell(
                t, (struct membership_event){.kind = ON_CLOSED, .link = link->id, .cause = link->failure});
        next = link->next;
        if (link->state == LINK_CLOSING && !link->conn) destroy(link);
    }
}

/* ---- the handshake ---- */

static void greet(struct cluster_link *link)
{
    char address[IO_ADDRESS_MAX] = "?";
    if (link->conn) io_peer_address(link->conn, address);
    char *port = strrchr(address, ':');
    const bool is_v6 = address[0] == '[';
    if (port && address[0] != '?') {
        port[-is_v6] = 0;
        snprintf(link->own.your_host, sizeof link->own.your_host, "%.54s", address + is_v6);
    }
    identity_greet(link);
    barrier_greet(link);
    admission_greet(link);
    transit_greet(link);
    size_t begun = link_message_begin(&link->out, link->is_dialled ? LINK_HELLO : LINK_CHALLENGE);
    buffer_append(&link->out, &link->own, sizeof link->own);
    if (!link->is_dialled) secrets_write_proofs(link);
    link->proved_us = link->thread->now_us;
    link_message_end(&link->out, begun);
}

/* A later version may say more behind the fields that this one knows. */
static bool take_greeting(struct cluster_link *link, struct slice body)
{
    const struct link_greeting *theirs = &link->theirs;
    memcpy(&link->theirs, body.ptr, body.len < sizeof *theirs ? body.len : sizeof *theirs);
    link->protocol = theirs->version < PROTOCOL_NEWEST ? theirs->version : PROTOCOL_NEWEST;
    return body.len >= sizeof *theirs && link->protocol >= link->own.oldest_version &&
           link->protocol >= theirs->oldest_version;
}

/* Anybody may connect, so this is reported only on the side that has dialled. */
static void take_hello(struct cluster_link *link, struct slice body)
{
    if (take_greeting(link, body)) {
        greet(link);
        link->state = LINK_PROVING;
        return;
    }
    refusal_write(body, &link->out);
    send_more(link);
    link_fail(link, CAUSE_NETWORK);
}

/* The membership may prefer a second link to the one that works, and forwarded commands would be lost with
 * that. So the side that has dialled hangs up before its proof, and the other never opens the link. */
static bool is_spare(const struct cluster_link *link)
{
    if (!link->is_dialled || !link->id) return false;
    for (const struct cluster_link *other = link->thread->links; other; other = other->next)
        if (other->state == LINK_OPEN && other->log->origin == link->theirs.origin && !other->tunnel.id)
            return true;
    return false;
}

static void take_proof(struct cluster_link *link, struct slice given)
{
    const struct link_greeting *theirs = &link->theirs;
    const int secret = secrets_take_proofs(link, given);
    if (secret < 0) {
        link_fail(link, link->is_dialled ? CAUSE_SECRET : CAUSE_NETWORK);
        return;
    }
    if (is_spare(link)) {
        cluster_tell(link->thread, (struct membership_event){.kind = ON_CLOSED,
                                                             .link = link->id,
                                                             .cause = CAUSE_DUPLICATE_LINK,
                                                             .origin = theirs->origin});
        return;
    }
    if (link->is_dialled && link->id) { /* a probe only listens */
        size_t begun = link_message_begin(&link->out, LINK_PROOF);
        secrets_write_proof(link, (unsigned)secret);
        link_message_end(&link->out, begun);
        link->proved_us = link->thread->now_us;
        send_more(link); /* even if the link is refused below: the peer is to see why */
    }
    if (!identity_check(link)) return;
    if (!barrier_check_greeting(link)) return;
    if (admission_check_id(link)) link_introduce(link);
}

void link_introduce(struct cluster_link *link)
{
    struct member_address address = {0};
    const struct link_greeting *theirs = &link->theirs;
    link_end_span(link, NULL);
    transit_close_lost_link(link);
    memcpy(address.host, theirs->your_host, sizeof theirs->your_host);
    cluster_tell(link->thread, (struct membership_event){
                                   .kind = ON_HELLO,
                                   .link = link->id,
                                   .hello = {theirs->origin, theirs->link, theirs->wanted, theirs->databases},
                                   .address = &address});
}

static void take_challenge(struct cluster_link *link, struct slice body)
{
    const size_t most = sizeof link->trust.proofs;
    const size_t len = body.len >= sizeof link->theirs + most ? most : HMAC_BYTES;
    if (body.len < len || !take_greeting(link, (struct slice){body.ptr, body.len - len}))
        link_fail(link, CAUSE_VERSION);
    else
        take_proof(link, (struct slice){body.ptr + body.len - len, len});
}

static void take_handshake(struct cluster_link *link, unsigned kind, struct slice body)
{
    if (link->is_dialled && kind == LINK_CHALLENGE)
        take_challenge(link, body);
    else if (link->is_dialled && kind == LINK_REFUSAL)
        link_fail(link, refusal_is_of_old_release(body) ? CAUSE_OLD_RELEASE : CAUSE_VERSION);
    else if (link->is_dialled)
        link_fail(link, CAUSE_MALFORMED);
    else if (link->state == LINK_GREETING && kind == LINK_HELLO)
        take_hello(link, body);
    else if (link->state == LINK_PROVING && kind == LINK_PROOF)
        take_proof(link, body);
    else
        link_fail(link, CAUSE_NETWORK);
}

/* ---- input ---- */

static bool takes_input(const struct cluster_link *link)
{
    return !link->has_failed && link->state != LINK_CLOSING;
}

static void fail_input(struct cluster_link *link, enum link_read problem)
{
    const bool is_open = link->state == LINK_OPEN;
    if (is_open && problem == LINK_READ_DAMAGED)
        cluster_complain(link->thread,
                         "Data from node %u was damaged on its way, and is sent again. If this goes on, "
                         "check the network between the two nodes",
                         link->theirs.node);
    link_fail(link, is_open && problem == LINK_READ_MALFORMED ? CAUSE_MALFORMED : CAUSE_NETWORK);
}

/* Fails the link if TLS is what is wrong with it. `first`: see tls_watch_diagnose(). */
static void check_tls(struct cluster_link *link, struct slice first)
{
    const char *why =
        takes_input(link) ? tls_watch_diagnose(link->thread, link->conn, link->is_dialled, first) : NULL;
    if (!why) return;
    if (link->state != LINK_OPEN) tls_watch_note(link->thread, &link->address, link->is_dialled, why);
    if (first.len && !link->is_dialled) { /* any message shows the peer that this is not TLS */
        link_message_end(&link->out, link_message_begin(&link->out, LINK_REFUSAL));
        send_more(link);
    }
    link_end_span(link, why);
    link_fail(link, CAUSE_TLS);
}

static void take_message(struct cluster_link *link, uint8_t *message)
{
    struct message_head head;
    memcpy(&head, message, sizeof head);
    link->thread->needs_steps |= !link_message_carries_requests(head.kind);
    if (link->state == LINK_OPEN) {
        peer_receive(link, message, sizeof head + head.len);
        return;
    }
    take_handshake(link, head.kind, (struct slice){(const char *)message + sizeof head, head.len});
    free(message);
}

void link_receive(struct cluster_link *link, struct slice data)
{
    if (link->state == LINK_GREETING && !link->reader.outer.have && !link->thread->host.tls_out && link->conn)
        check_tls(link, data);
    link->has_heard = true;
    link->quiet_ticks = 0;
    const int64_t before_us = link->thread->now_us - SILENCE_US - link->trip_us;
    if (UNLIKELY(link->received_us < before_us) && link->has_reading)
        link->overdue_before_ms = (before_us + link->ahead_us) / 1000;
    link->received_us = link->thread->now_us;
    if (link->conn)
        atomic_fetch_add_explicit(&link->thread->shared->received_bytes, data.len, memory_order_relaxed);
    if (link->conn && link->log) link->thread->received_bytes[link->log->node] += data.len;
    link_read_input(link, data);
    link->thread->needs_steps |= link->state != LINK_OPEN || link_reader_frame_bytes(&link->reader);
}

void link_read_input(struct cluster_link *link, struct slice data)
{
    while (link_reader_has_input(&link->reader, data) && takes_input(link)) {
        if (UNLIKELY(link->state == LINK_VETTING)) {
            admission_keep_input(link, data);
            return;
        }
        uint8_t *message;
        const enum link_read result =
            link_reader_next(&link->reader, link->state == LINK_OPEN, &data, &message);
        if (result == LINK_READ_MESSAGE)
            take_message(link, message);
        else if (result != LINK_READ_ALL)
            fail_input(link, result);
    }
}

/* ---- back-pressure ---- */

static void take_hold(struct cluster_link *link, struct reader *reader)
{
    const unsigned holds = read_byte(reader);
    reader_require(reader, holds <= 1);
    link->is_held = holds == 1;
}

/* A paused link cannot time out. So one that may be dead is left to read until something arrives. */
static void set_paused(struct cluster_link *link, bool is_paused)
{
    if (is_paused == link->is_paused || (is_paused && link->quiet_ticks > QUIET_TICKS)) return;
    link->is_paused = is_paused;
    if (link->conn) (is_paused ? io_recv_pause : io_recv_resume)(link->conn);
}

void link_set_crowded(struct cluster_link *link, bool is_crowded)
{
    if (!is_crowded && !link->is_crowded) return;
    const uint64_t bytes = link->reader.bytes[CHANNEL_STREAM];
    if (!link->is_crowded) link->crowded_at_bytes = bytes;
    link->is_crowded = is_crowded;
    const struct cluster_host *host = &link->thread->host;
    const int64_t in_flight = (int64_t)(bytes - link->crowded_at_bytes);
    const bool has_room =
        in_flight <= (int64_t)cluster_full_allowance(link->thread->shared, ALLOWANCE_REPORTS) ||
        in_flight <= host->room_bytes(host->context);
    set_paused(link, is_crowded && (!has_room || in_flight > IN_FLIGHT_MAX));
}

/* ---- completions ---- */

static void connected(struct cluster_link *link, int error)
{
    if (error == ECONNREFUSED && link->own.wanted) transit_give_up(link->thread, link->own.wanted);
    if (error) {
        link_end_span(link, strerror(error));
        link_fail(link, CAUSE_NETWORK);
        return;
    }
    link->state = LINK_GREETING;
    greet(link);
}

/* Without the bound the link still works, but heartbeats wait longer. */
static void limit_unsent(struct cluster_link *link)
{
    if (link->conn) io_limit_unsent(link->conn, 2 * (int)link_piece_bytes(&link->queues));
}

static void follow_pace(struct cluster_link *link)
{
    const int64_t ended_us = link->is_send_lazy ? link->pace.send_began_us : link->thread->now_us;
    const unsigned halvings = pace_end_send(&link->pace, ended_us, link->queues.halvings);
    if (halvings == link->queues.halvings || link->state != LINK_OPEN || link->has_failed) return;
    link->queues.halvings = halvings;
    limit_unsent(link);
}

void link_complete(const struct io_completion *completion)
{
    struct cluster_link *link = completion->user;
    if (completion->result == -EPROTO) check_tls(link, SLICE(""));
    if (completion->result >= BULK_BYTES) io_loop_reserve(link->thread->io);
    link->thread->needs_steps |= completion->op == IO_SENT ? !link->is_send_lazy : completion->op != IO_RECV;
    switch ((enum io_op)completion->op) {
    case IO_CONNECT:
        if (takes_input(link)) connected(link, (int)-completion->result);
        return;
    case IO_RECV:
        if (completion->result <= 0)
            link_fail(link, CAUSE_NETWORK);
        else
            link_receive(link, (struct slice){(const char *)completion->data, (size_t)completion->result});
        return;
    case IO_SENT:
        if (completion->result < 0) link_fail(link, CAUSE_NETWORK);
        follow_pace(link);
        if (link->rest_count && takes_input(link))
            send_block(link);
        else
            end_send(link);
        return;
    case IO_CLOSED: destroy(link); return;
    case IO_SECURED: return;
    default: CHECK(!"a completion that links ask for");
    }
}

const struct cluster_protocol link_protocol = {.messages = {{LINK_HOLD, .read = take_hold}},
                                               .carries_requests = true,
                                               .step = link_step_all,
                                               .link_opened = limit_unsent};
