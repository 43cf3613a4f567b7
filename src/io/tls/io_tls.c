/* The layer of tls.h. An io gets one with its first TLS connection; from then on its `wait` is tls_wait(),
 * which lets the backend wait and then turns what concerns TLS connections into what their owners are to
 * see.
 *
 *     owner ── io_send(), IO_RECV ──▶ struct tls_conn ── the same, encrypted ──▶ connection of the backend
 *
 * The backend's connection has the tls_conn as its user, with MINE set in the pointer's lowest bit.
 *
 * Receiving: what comes is decrypted at once, from io's buffers into `arena`, which restarts with each turn.
 * What has to wait (for a slice of time for its handshake, or for room in the arena) is copied to `kept`;
 * meanwhile the backend's connection is paused, so that this is never more than what had been received
 * already. Sending: up to four records are encrypted into a buffer, which the backend sends as a whole; the
 * next when it has gone. Buffers go back to the io's pool, and the library gives its own back: a connection
 * at rest has none.
 *
 * Invariants
 *  1. `flying` is the backend's until its IO_SENT; what is to be sent meanwhile stands in `queued`.
 *  2. A connection is in `ready` only while it has `kept` bytes, or is to say the first word of a handshake.
 *  3. Completions that do not belong to bytes are put out from `done`, in the order of conn_state.h, then the
 *     end of the stream, then the connection's own.
 *
 * A tls_conn that is attached nowhere is a socket: its address with SOCKET_IS_TLS. */
#include "io/backend.h"
#include "io/conn_state.h"
#include "io/tls/tls_cipher.h"
#include "io/unsent.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define ARENA_BYTES   (1024 * 1024)
#define FLIGHT_MAX    (20 * 1024) /* what a client may say before it is answered */
#define FREE_MAX      64          /* buffers kept for the next sends */
#define MINE          ((uintptr_t)1)
#define SOCKET_IS_TLS ((io_socket)1 << 62)

struct tls_layer {
    struct io base; /* of its connections */
    struct io *below;
    struct tls_wire wire;
    struct tls_buffer *free;
    int free_count;
    struct list conns;      /* whose handshake is done */
    struct list handshakes; /* whose is not; the oldest first */
    int waited_count;       /* of these: where it is the peer's turn */
    struct list ready;      /* to be worked on in a slice */
    struct list leaving;    /* closed while something was on its way (linked by `ready`) */
    struct list done;       /* with completions to put out */
    uint8_t *arena;
    size_t arena_used;
    uint8_t gather[TLS_RECORD_BYTES];
};

struct tls_conn {
    struct io_conn base;
    struct conn_state state; /* the owner's wishes; its `out` is in done */
    struct list link, ready;
    struct tls_context *context;
    struct tls_end *end;                /* NULL until the peer has said something */
    char *host;                         /* whom it connects to; NULL: it accepts */
    struct io_conn *below;              /* NULL: attached nowhere, or over */
    io_socket socket;                   /* ... then */
    struct tls_buffer *flying, *queued; /* on their way out */
    uint8_t *kept;                      /* received, and not decrypted yet */
    size_t kept_len;
    int64_t began_us, end_result;
    bool accepts : 1;
    bool secured : 1; /* the handshake is done */
    bool waited : 1;  /* it is not, and the peer's turn */
    bool broken : 1;  /* nothing more can be encrypted or decrypted */
    bool mute : 1;    /* nothing more can be sent; what the peer has sent still comes */
    bool end_due : 1; /* the owner has to hear of the end */
    bool below_paused : 1, below_detaching : 1;
    bool answered : 1; /* the peer has sent a byte */
    bool over : 1;     /* the backend has let go of it */
};

static struct tls_conn *of_base(struct io_conn *conn)
{
    return (struct tls_conn *)conn;
}
static struct tls_layer *layer_of(struct tls_conn *c)
{
    return (struct tls_layer *)c->base.io;
}

/* ---- buffers ---- */

/* Before an end works: it may have something to say. */
static bool has_buffer(struct tls_layer *t)
{
    if (t->wire.out != NULL) return true;
    t->wire.out = t->free != NULL ? t->free : malloc(sizeof(*t->wire.out));
    if (t->wire.out == NULL) return false;
    if (t->free != NULL) {
        t->free = t->free->next;
        t->free_count--;
    }
    t->wire.out->len = 0;
    return true;
}

static void buffer_put(struct tls_layer *t, struct tls_buffer *buffer)
{
    if (buffer == NULL) return;
    if (t->free_count >= FREE_MAX) {
        free(buffer);
        return;
    }
    buffer->next = t->free;
    t->free = buffer;
    t->free_count++;
}

/* ---- outcomes ---- */

static void complete(struct tls_layer *t, struct tls_conn *c)
{
    conn_complete(&c->state, &t->done, &t->done);
}

/* The same from a call of the owner, whose next io_wait() must not sleep then. */
static void complete_soon(struct tls_layer *t, struct tls_conn *c)
{
    complete(t, c);
    io_wake(t->below);
}

static bool sends(const struct tls_conn *c)
{
    return c->state.send_busy && !c->state.send_done;
}

/* The owner hears of the end behind all that was received. */
static void end_input(struct tls_layer *t, struct tls_conn *c, int64_t result)
{
    if (c->state.ended || c->end_due || c->state.close_asked) return;
    c->end_due = true;
    c->end_result = result;
    complete(t, c);
}

static void drop_kept(struct tls_conn *c)
{
    free(c->kept);
    c->kept = NULL;
    c->kept_len = 0;
}

static void set_waited(struct tls_layer *t, struct tls_conn *c, bool waited)
{
    waited = waited && c->accepts; /* who connects has deadlines of its own */
    t->waited_count += waited - c->waited;
    c->waited = waited;
}

/* Nothing can be received or sent any more. */
static void fail(struct tls_layer *t, struct tls_conn *c, int error)
{
    c->broken = true;
    set_waited(t, c, false);
    drop_kept(c);
    list_remove(&c->ready);
    if (sends(c)) conn_finish_send(&c->state, error);
    if (c->state.connecting)
        conn_finish_connect(&c->state, error);
    else
        end_input(t, c, error);
    complete(t, c);
}

/* ---- sending ---- */

/* What the end has said leaves, or queues behind what is leaving. False: there is too much of that. */
static bool flush(struct tls_layer *t, struct tls_conn *c, bool lazy)
{
    struct tls_buffer *said = t->wire.out;
    bool busy = c->flying != NULL || c->below_detaching;
    if (c->mute) said->len = 0;
    if (said->len == 0) return true;
    if (busy && c->queued != NULL) {
        bool fits = c->queued->len + said->len <= TLS_BUFFER_BYTES;
        if (fits) memcpy(c->queued->bytes + c->queued->len, said->bytes, said->len);
        if (fits) c->queued->len += said->len;
        said->len = 0;
        return fits;
    }
    t->wire.out = NULL;
    if (busy) {
        c->queued = said;
        return true;
    }
    c->flying = said;
    struct io_slice slice = {said->bytes, said->len};
    (lazy ? io_send_lazy : io_send)(c->below, &slice, 1);
    return true;
}

/* The next record's worth of what the owner sends: where it stands, or gathered from small slices. */
static struct io_slice next_record(struct tls_layer *t, const struct outgoing *o)
{
    const struct iovec *v = &o->segments[o->first];
    size_t len = v->iov_len < TLS_RECORD_BYTES ? v->iov_len : TLS_RECORD_BYTES;
    if (len == TLS_RECORD_BYTES || o->first + 1 == o->count) return (struct io_slice){v->iov_base, len};
    len = 0;
    for (int i = o->first; i < o->count && len < TLS_RECORD_BYTES; i++) {
        size_t room = TLS_RECORD_BYTES - len, step = o->segments[i].iov_len;
        if (step > room) step = room;
        memcpy(t->gather + len, o->segments[i].iov_base, step);
        len += step;
    }
    return (struct io_slice){t->gather, len};
}

static bool encrypt(struct tls_layer *t, struct tls_conn *c)
{
    struct outgoing *o = &c->state.outgoing;
    while (!outgoing_done(o) && t->wire.out->len + TLS_RECORD_BYTES + TLS_RECORD_MORE <= TLS_BUFFER_BYTES) {
        struct io_slice record = next_record(t, o);
        if (!c->context->cipher->write(c->end, record.ptr, record.len)) return false;
        outgoing_advance(o, record.len);
    }
    return true;
}

/* Goes on with whatever the owner wants, as far as the backend's connection is free for it. One that is
 * being detached is not, though a handshake may still go on: what that says is queued, and leaves from
 * elsewhere. */
static void go_on(struct tls_layer *t, struct tls_conn *c)
{
    struct outgoing *o = &c->state.outgoing;
    if (c->flying != NULL || c->below_detaching || c->state.close_asked || c->over) return;
    if (c->queued != NULL) {
        c->flying = c->queued;
        c->queued = NULL;
        struct io_slice slice = {c->flying->bytes, c->flying->len};
        io_send(c->below, &slice, 1);
        return;
    }
    if (sends(c) && (c->mute || c->broken)) {
        conn_finish_send(&c->state, -EPIPE);
        complete(t, c);
    }
    if (sends(c) && c->secured && !outgoing_done(o)) {
        bool good = has_buffer(t) && encrypt(t, c);
        if (t->wire.out != NULL)
            flush(t, c, good && c->state.send_lazy && outgoing_done(o)); /* or an alert */
        if (!good) fail(t, c, -EPROTO);
        return;
    }
    if (sends(c) && outgoing_done(o)) {
        conn_finish_send(&c->state, o->sent);
        complete(t, c);
    }
    if (c->state.detach_asked) {
        c->below_detaching = true;
        io_detach(c->below);
    }
}

static void sent(struct tls_layer *t, struct tls_conn *c, int64_t result)
{
    buffer_put(t, c->flying);
    c->flying = NULL;
    if (result < 0) c->mute = true;
    if (sends(c) && result < 0 && !c->state.close_asked) {
        conn_finish_send(&c->state, result);
        complete(t, c);
    }
    go_on(t, c);
}

/* ---- receiving ---- */

static void regulate(struct tls_conn *c)
{
    bool pause = c->state.paused || c->kept_len > 0;
    if (c->below == NULL || pause == c->below_paused || c->state.close_asked || c->below_detaching) return;
    c->below_paused = pause;
    (pause ? io_recv_pause : io_recv_resume)(c->below);
}

/* The first in `ready` whose handshake is not done, which stand behind the others; or the list itself. */
static struct list *first_handshake(struct tls_layer *t)
{
    struct list *at = t->ready.next;
    while (at != &t->ready && LIST_OWNER(at, struct tls_conn, ready)->secured) at = at->next;
    return at;
}

static void want_slice(struct tls_layer *t, struct tls_conn *c)
{
    if (!list_linked(&c->ready)) list_append(c->secured ? first_handshake(t) : &t->ready, &c->ready);
    set_waited(t, c, false);
}

/* Puts bytes behind those that wait already. `data` may lie in `kept`. */
static void keep(struct tls_layer *t, struct tls_conn *c, const uint8_t *data, size_t len)
{
    size_t all = c->kept_len + len;
    uint8_t *kept = c->end == NULL && all > FLIGHT_MAX ? NULL : malloc(all);
    if (kept == NULL) {
        fail(t, c, -EPROTO);
        return;
    }
    if (c->kept_len > 0) memcpy(kept, c->kept, c->kept_len);
    memcpy(kept + c->kept_len, data, len);
    free(c->kept);
    c->kept = kept;
    c->kept_len = all;
    want_slice(t, c);
}

/* Decrypts what is on the wire as far as the arena has room. Returns the new count of `out`. */
static int decrypt(struct tls_layer *t, struct tls_conn *c, struct io_completion *out, int n)
{
    if (!has_buffer(t)) {
        fail(t, c, -ENOMEM);
        return n;
    }
    uint8_t *data = t->arena + t->arena_used;
    size_t room = ARENA_BYTES - t->arena_used, len = 0;
    int64_t got = 1;
    while (got > 0 && t->wire.in_len > 0 && room - len >= TLS_RECORD_BYTES) {
        got = c->context->cipher->read(c->end, data + len, room - len);
        if (got > 0) len += (size_t)got;
    }
    if (len > 0) {
        out[n++] = (struct io_completion){
            .user = c->state.user, .op = IO_RECV, .result = (int64_t)len, .data = data};
        t->arena_used += (len + 7) & ~(size_t)7;
        if (t->arena_used > ARENA_BYTES) t->arena_used = ARENA_BYTES;
    }
    if (got == 0) {
        t->wire.in_len = 0; /* whatever stands behind it */
        end_input(t, c, 0);
    }
    bool fits = flush(t, c, false); /* answers to what is not data */
    if ((got < 0 && got != -EAGAIN) || !fits) fail(t, c, -EPROTO);
    return n;
}

static int received(struct tls_layer *t, struct tls_conn *c, const struct io_completion *completion,
                    struct io_completion *out, int n)
{
    if (c->state.close_asked || c->state.ended || c->end_due || c->broken) return n;
    if (completion->result <= 0) {
        end_input(t, c, completion->result);
        /* Who has said hello and gone cannot finish: answering costs a signature. */
        if (!c->secured && (c->kept_len == 0 || c->end == NULL)) fail(t, c, -ECONNRESET);
        return n;
    }
    const uint8_t *data = completion->data;
    size_t len = (size_t)completion->result;
    c->answered = true;
    if (c->secured && c->kept_len == 0) {
        t->wire.in = data;
        t->wire.in_len = len;
        n = decrypt(t, c, out, n);
        data = t->wire.in;
        len = t->wire.in_len;
        t->wire.in_len = 0; /* who writes next must not read on here */
        if (len == 0 || c->broken) return n;
    }
    bool again = c->kept_len > 0; /* most often its turn comes at once, and pausing is dear */
    keep(t, c, data, len);
    if (again) regulate(c);
    return n;
}

/* ---- handshakes, and what else has its turn in slices ---- */

static int shake(struct tls_layer *t, struct tls_conn *c, struct io_completion *out, int n)
{
    const struct tls_cipher *cipher = c->context->cipher;
    if (c->end == NULL) c->end = cipher->open(c->context, c->host);
    if (c->end == NULL || !has_buffer(t)) {
        fail(t, c, -ENOMEM);
        return n;
    }
    cipher->attach(c->end, &t->wire);
    int status = cipher->shake(c->end);
    flush(t, c, false);
    if (status < 0) fail(t, c, status);
    set_waited(t, c, status == 0);
    if (status <= 0) return n;
    c->secured = true;
    list_remove(&c->link);
    list_append(&t->conns, &c->link);
    out[n++] = (struct io_completion){.user = c->state.user, .op = c->accepts ? IO_SECURED : IO_CONNECT};
    c->state.connecting = false;
    return n;
}

/* Works on what one connection has kept, as far as there is room for completions: for one at least. */
static int work(struct tls_layer *t, struct tls_conn *c, struct io_completion *out, int n, int max)
{
    uint8_t *kept = c->kept;
    t->wire.in = kept;
    t->wire.in_len = c->kept_len;
    c->kept = NULL;
    c->kept_len = 0;
    if (!c->secured) n = shake(t, c, out, n);
    if (c->secured && !c->broken && !c->state.paused && t->wire.in_len > 0 && n < max)
        n = decrypt(t, c, out, n);
    if (t->wire.in_len > 0 && !c->broken) keep(t, c, t->wire.in, t->wire.in_len);
    t->wire.in_len = 0;
    if (c->state.paused) list_remove(&c->ready);
    free(kept);
    if (c->end_due && !c->secured) fail(t, c, -ECONNRESET);
    if (c->end_due && c->kept_len == 0) complete(t, c);
    regulate(c);
    go_on(t, c);
    return n;
}

/* One handshake at least goes a step further. */
static int work_for_a_slice(struct tls_layer *t, struct io_completion *out, int n, int max)
{
    if (list_empty(&t->ready)) return n;
    int64_t end_us = io_monotonic_us(t->below) + TLS_SLICE_US;
    bool is_over = false, shook = false;
    while (n < max && ARENA_BYTES - t->arena_used >= TLS_RECORD_BYTES) {
        struct list *next = is_over ? first_handshake(t) : t->ready.next;
        if (next == &t->ready || (is_over && shook)) break;
        struct tls_conn *c = LIST_OWNER(next, struct tls_conn, ready);
        shook |= !c->secured;
        list_remove(&c->ready);
        n = work(t, c, out, n, max);
        is_over = io_monotonic_us(t->below) >= end_us;
    }
    return n;
}

/* ---- the end ---- */

/* What the owner still wants to send, as far as it fits, and that this is the end; if nothing blocks the
 * way. */
static void take_leave(struct tls_layer *t, struct tls_conn *c)
{
    if (c->flying == NULL && c->secured && !c->broken && has_buffer(t)) {
        bool all = !sends(c) || (encrypt(t, c) && outgoing_done(&c->state.outgoing));
        if (all) c->context->cipher->finish(c->end); /* else the peer shall see that something is missing */
        flush(t, c, false);
    }
    io_close(c->below);
}

static void take_leaves(struct tls_layer *t)
{
    while (!list_empty(&t->leaving)) {
        struct tls_conn *c = LIST_OWNER(t->leaving.next, struct tls_conn, ready);
        list_remove(&c->ready);
        take_leave(t, c);
    }
}

/* ---- the turn ---- */

static void finish_over(struct tls_layer *t, struct tls_conn *c)
{
    c->below = NULL;
    c->over = true;
    buffer_put(t, c->flying);
    c->flying = NULL; /* what is queued goes with a connection that moves */
    bool all = c->secured && !c->mute && outgoing_done(&c->state.outgoing);
    if (sends(c)) conn_finish_send(&c->state, all ? c->state.outgoing.sent : -ECANCELED);
    if (c->state.connecting) conn_finish_connect(&c->state, -ECANCELED);
    complete(t, c);
}

static int translate(struct tls_layer *t, struct tls_conn *c, const struct io_completion *completion,
                     struct io_completion *out, int n)
{
    switch ((enum io_op)completion->op) {
    case IO_RECV: return received(t, c, completion, out, n);
    case IO_SENT: sent(t, c, completion->result); return n;
    case IO_CONNECT:
        if (completion->result < 0 && !c->state.close_asked) fail(t, c, (int)completion->result);
        if (completion->result == 0 && !c->state.close_asked) want_slice(t, c);
        return n;
    case IO_DETACHED:
        c->socket = completion->socket;
        finish_over(t, c);
        return n;
    case IO_CLOSED: finish_over(t, c); return n;
    default: CHECK(!"a completion of a connection"); return n;
    }
}

static void conn_free(struct tls_conn *c)
{
    if (c->end != NULL) c->context->cipher->close(c->end);
    tls_context_release(c->context);
    drop_kept(c);
    free(c->flying);
    free(c->queued);
    free(c->host);
    free(c);
}

/* What is there to say of one connection, which may be gone afterwards, or back in `done` for want of room.
 * */
static int put_conn(struct tls_layer *t, struct tls_conn *c, struct io_completion *out, int n, int max)
{
    bool said = conn_put(&c->state, out, &n, max);
    bool leaves = c->state.close_asked || c->state.detach_asked;
    bool ends = c->end_due && !leaves && c->kept_len == 0;
    if (!said || ((ends || c->over) && n == max)) {
        complete(t, c);
        return n;
    }
    if (ends) {
        c->end_due = false;
        c->state.ended = true;
        out[n++] = (struct io_completion){.user = c->state.user, .op = IO_RECV, .result = c->end_result};
    }
    if (!c->over) return n;
    list_remove(&c->ready);
    list_remove(&c->link);
    set_waited(t, c, false);
    out[n] = (struct io_completion){.user = c->state.user, .op = IO_CLOSED, .socket = IO_SOCKET_NONE};
    if (c->state.detach_asked) {
        out[n].op = IO_DETACHED;
        out[n].socket = (io_socket)(uintptr_t)c | SOCKET_IS_TLS;
    } else {
        conn_free(c);
    }
    return n + 1;
}

static int put_done(struct tls_layer *t, struct io_completion *out, int n, int max)
{
    while (!list_empty(&t->done) && n < max) {
        struct tls_conn *c = LIST_OWNER(t->done.next, struct tls_conn, state.out);
        list_remove(&c->state.out);
        n = put_conn(t, c, out, n, max);
    }
    return n;
}

/* The oldest that is waited for; NULL: none. */
static struct tls_conn *oldest_handshake(struct tls_layer *t)
{
    for (struct list *l = t->handshakes.next; l != &t->handshakes; l = l->next) {
        struct tls_conn *c = LIST_OWNER(l, struct tls_conn, link);
        if (c->waited) return c;
    }
    return NULL;
}

static int64_t end_overdue(struct tls_layer *t)
{
    struct tls_conn *c;
    while ((c = oldest_handshake(t)) != NULL) {
        int64_t end_us = c->began_us + TLS_HANDSHAKE_US;
        if (io_monotonic_us(t->below) < end_us) return end_us;
        fail(t, c, -ETIMEDOUT);
    }
    return INT64_MAX;
}

/* Then it goes with the next io_wait(), as the last bytes in its arena are the owner's until then. */
static bool is_deserted(const struct tls_layer *t)
{
    return list_empty(&t->conns) && list_empty(&t->handshakes);
}

bool tls_has_work(const struct io *io)
{
    return io->tls != NULL && (!list_empty(&io->tls->ready) || !list_empty(&io->tls->done));
}

static int tls_wait(struct io *io, int64_t deadline_us, struct io_completion *out, int max)
{
    struct tls_layer *t = io->tls;
    if (is_deserted(t)) { /* back to the backend's own */
        io->tls = NULL;
        io->wait = io->ops->wait;
        tls_layer_destroy(t);
        return io->wait(io, deadline_us, out, max);
    }
    int64_t overdue_us = t->waited_count > 0 ? end_overdue(t) : INT64_MAX;
#ifdef WEFT_DEBUG
    memset(t->arena, 0xEE, t->arena_used); /* whoever kept a pointer into the last turn shall notice */
#endif
    t->arena_used = 0;
    if (!list_empty(&t->done)) deadline_us = 0;
    int n = 0, count = io->ops->wait(io, overdue_us < deadline_us ? overdue_us : deadline_us, out, max);
    for (int i = 0; i < count; i++) {
        struct io_completion completion = out[i]; /* each becomes one at most: its place may be taken */
        uintptr_t user = (uintptr_t)completion.user;
        if (user & MINE)
            n = translate(t, (struct tls_conn *)(user - MINE), &completion, out, n);
        else
            out[n++] = completion;
    }
    take_leaves(t);
    n = put_done(t, out, n, max);
    n = work_for_a_slice(t, out, n, max);
    n = put_done(t, out, n, max);
    if (tls_has_work(io) || is_deserted(t)) io_wake(io);
    return n;
}

/* ---- what an owner may ask for ---- */

static void tls_detach(struct io_conn *conn)
{
    struct tls_conn *c = of_base(conn);
    conn_begin_detach(&c->state);
    go_on(layer_of(c), c);
}

static void tls_close(struct io_conn *conn)
{
    struct tls_conn *c = of_base(conn);
    struct tls_layer *t = layer_of(c);
    conn_begin_close(&c->state);
    set_waited(t, c, false);
    drop_kept(c);
    list_remove(&c->ready);
    if (c->flying == NULL) {
        take_leave(t, c);
        return;
    }
    list_append(&t->leaving, &c->ready); /* what is on its way has the next turn to get there */
    io_wake(t->below);
}

static void tls_recv_pause(struct io_conn *conn)
{
    struct tls_conn *c = of_base(conn);
    c->state.paused = true;
    if (c->secured) list_remove(&c->ready);
    regulate(c);
}

static void tls_recv_resume(struct io_conn *conn)
{
    struct tls_conn *c = of_base(conn);
    c->state.paused = false;
    regulate(c);
    if (c->kept_len == 0) return;
    want_slice(layer_of(c), c);
    io_wake(layer_of(c)->below);
}

static void tls_send(struct io_conn *conn, const struct io_slice *slices, int count, bool lazy)
{
    struct tls_conn *c = of_base(conn);
    struct tls_layer *t = layer_of(c);
    conn_begin_send(&c->state, slices, count, lazy);
    go_on(t, c);
    if (c->state.send_done) complete_soon(t, c);
}

static int tls_set_keepalive(struct io_conn *conn, int seconds)
{
    return io_set_keepalive(of_base(conn)->below, seconds);
}
static int tls_limit_unsent(struct io_conn *conn, int bytes)
{
    return io_limit_unsent(of_base(conn)->below, bytes);
}
static int tls_drop_unsent_at_close(struct io_conn *conn)
{
    return io_drop_unsent_at_close(of_base(conn)->below);
}
static void tls_peer_address(struct io_conn *conn, char *buf)
{
    io_peer_address(of_base(conn)->below, buf);
}
static void tls_local_address(struct io_conn *conn, char *buf)
{
    io_local_address(of_base(conn)->below, buf);
}
static int64_t tls_conn_fd(struct io_conn *conn)
{
    return io_conn_fd(of_base(conn)->below);
}

static const struct io_ops conn_ops = {
    .detach = tls_detach,
    .close = tls_close,
    .recv_pause = tls_recv_pause,
    .recv_resume = tls_recv_resume,
    .send = tls_send,
    .set_keepalive = tls_set_keepalive,
    .limit_unsent = tls_limit_unsent,
    .drop_unsent_at_close = tls_drop_unsent_at_close,
    .peer_address = tls_peer_address,
    .local_address = tls_local_address,
    .conn_fd = tls_conn_fd,
};

/* ---- beginning and end ---- */

static struct tls_layer *layer_get(struct io *io)
{
    if (io->tls != NULL) return io->tls;
    struct tls_layer *t = calloc(1, sizeof(*t));
    uint8_t *arena = malloc(ARENA_BYTES + IO_RECV_SLACK);
    if (t == NULL || arena == NULL) {
        free(t);
        free(arena);
        return NULL;
    }
    t->base = (struct io){.ops = &conn_ops, .world = io->world};
    t->below = io;
    t->arena = arena;
    list_init(&t->conns);
    list_init(&t->handshakes);
    list_init(&t->ready);
    list_init(&t->leaving);
    list_init(&t->done);
    io->tls = t;
    io->wait = tls_wait;
    return t;
}

static void free_all(struct list *conns)
{
    while (!list_empty(conns)) {
        struct tls_conn *c = LIST_OWNER(conns->next, struct tls_conn, link);
        list_remove(&c->link);
        conn_free(c);
    }
}

void tls_layer_destroy(struct tls_layer *t)
{
    free_all(&t->conns);
    free_all(&t->handshakes);
    while (t->free != NULL) {
        struct tls_buffer *next = t->free->next;
        free(t->free);
        t->free = next;
    }
    free(t->wire.out);
    free(t->arena);
    free(t);
}

static struct tls_conn *conn_create(struct tls_context *context, bool accepts)
{
    struct tls_conn *c = calloc(1, sizeof(*c));
    if (c == NULL) return NULL;
    c->context = tls_context_retain(context);
    c->accepts = accepts;
    list_init(&c->link);
    list_init(&c->ready);
    return c;
}

bool tls_is_socket(io_socket socket)
{
    return socket > 0 && socket & SOCKET_IS_TLS;
}

static struct tls_conn *of_socket(io_socket socket)
{
    return (struct tls_conn *)(uintptr_t)(socket & ~SOCKET_IS_TLS);
}

io_socket io_tls_accept(struct tls_context *context, io_socket socket)
{
    struct tls_conn *c = conn_create(context, true);
    if (c == NULL) return IO_SOCKET_NONE;
    c->socket = socket;
    return (io_socket)(uintptr_t)c | SOCKET_IS_TLS;
}

/* It belongs to this io now; if there are too many handshakes, one is given up. */
static void adopt(struct tls_layer *t, struct tls_conn *c, void *user)
{
    c->base.io = &t->base;
    if (c->state.ended) c->end_due = true; /* the new owner has to hear of it, too */
    c->state = (struct conn_state){0};
    conn_init(&c->state, user);
    c->over = c->below_detaching = c->below_paused = false;
    if (c->secured) {
        list_append(&t->conns, &c->link);
        return;
    }
    if (t->waited_count >= TLS_HANDSHAKES_MAX) fail(t, oldest_handshake(t), -ETIMEDOUT);
    if (c->began_us == 0) c->began_us = io_monotonic_us(t->below);
    list_append(&t->handshakes, &c->link);
    set_waited(t, c, true);
}

struct io_conn *tls_attach(struct io *io, io_socket socket, void *user)
{
    struct tls_conn *c = of_socket(socket);
    struct tls_layer *t = layer_get(io);
    struct io_conn *below = t != NULL ? io->ops->attach(io, c->socket, (void *)((uintptr_t)c | MINE)) : NULL;
    if (below == NULL) return NULL;
    adopt(t, c, user);
    c->below = below;
    if (c->end != NULL) c->context->cipher->attach(c->end, &t->wire);
    if (c->kept_len > 0) want_slice(t, c);
    if (c->end_due) complete(t, c);
    if (c->kept_len > 0 || c->end_due) io_wake(io);
    go_on(t, c);
    return &c->base;
}

void tls_discard(struct io *io, io_socket socket)
{
    struct tls_conn *c = of_socket(socket);
    io->ops->discard(io, c->socket);
    conn_free(c);
}

struct io_conn *io_tls_connect(struct io *io, struct tls_context *context, const char *address, uint16_t port,
                               void *user, int *error)
{
    struct tls_layer *t = layer_get(io);
    struct tls_conn *c = t != NULL ? conn_create(context, false) : NULL;
    *error = -ENOMEM;
    if (c == NULL) return NULL;
    c->host = strdup(address);
    if (c->host != NULL) c->below = io->ops->connect(io, address, port, (void *)((uintptr_t)c | MINE), error);
    if (c->below == NULL) {
        conn_free(c);
        return NULL;
    }
    adopt(t, c, user);
    c->state.connecting = true;
    return &c->base;
}

const char *io_tls_distrust(struct io_conn *conn)
{
    struct tls_conn *c = of_base(conn);
    CHECK(conn->io->ops == &conn_ops);
    return c->end != NULL ? c->context->cipher->distrust(c->end) : NULL;
}

const char *io_tls_failure(struct io_conn *conn)
{
    if (conn->io->ops != &conn_ops) return NULL;
    const struct tls_conn *c = of_base(conn);
    return c->end != NULL ? c->context->cipher->failure(c->end) : NULL;
}

const char *io_tls_explain(struct io_conn *conn)
{
    if (conn->io->ops != &conn_ops) return NULL;
    const struct tls_conn *c = of_base(conn);
    if (c->end != NULL && !c->answered) return "the peer did not answer, so that port may not use TLS";
    return io_tls_failure(conn);
}

bool io_tls_is_opening(const uint8_t *bytes, size_t len, bool has_connected)
{
    const size_t alert_len = sizeof TLS_PLAIN_PEER_ALERT - 1;
    if (has_connected) return len == alert_len && memcmp(bytes, TLS_PLAIN_PEER_ALERT, alert_len) == 0;
    /* A handshake record of version 3.x, whose first message is a ClientHello. */
    return len > 5 && bytes[0] == 0x16 && bytes[1] == 3 && bytes[5] == 1;
}

bool io_tls_is_quiet(struct io_conn *conn)
{
    return conn->io->ops != &conn_ops || of_base(conn)->flying == NULL;
}

size_t io_tls_backlog(struct io_conn *conn)
{
    if (conn->io->ops != &conn_ops) return 0;
    const struct tls_conn *c = of_base(conn);
    size_t buffers = (size_t)(c->flying != NULL) + (c->queued != NULL);
    return buffers * sizeof(struct tls_buffer) + c->kept_len;
}

size_t io_tls_memory(const struct io *io)
{
    const struct tls_layer *t = io->tls;
    if (t == NULL) return 0;
    size_t buffers = (size_t)t->free_count + (t->wire.out != NULL);
    size_t bytes = sizeof(*t) + ARENA_BYTES + buffers * sizeof(struct tls_buffer);
    for (const struct list *at = t->conns.next; at != &t->conns; at = at->next)
        bytes += sizeof(struct tls_conn);
    return bytes;
}

bool io_tls_peer_name(struct io_conn *conn, enum tls_name which, char *buf, size_t size)
{
    struct tls_conn *c = of_base(conn);
    CHECK(conn->io->ops == &conn_ops);
    return c->secured && c->context->cipher->peer_name(c->end, which, buf, size);
}

int64_t tls_context_expires_s(const struct tls_context *context)
{
    return context->expires_s;
}

bool tls_context_has_ca(const struct tls_context *context)
{
    return context->has_ca;
}

struct tls_context *tls_context_retain(struct tls_context *context)
{
    atomic_fetch_add(&context->users, 1);
    return context;
}

void tls_context_release(struct tls_context *context)
{
    if (context != NULL && atomic_fetch_sub(&context->users, 1) == 1) context->cipher->destroy(context);
}
