/* The world of memory.h.
 *
 * A connection is one object from io_memory_connect() to its end; an io_socket is its address, so it can move
 * between ios as a descriptor does. It is in `readable` while its peer has something to say and the node
 * wants to hear it, and in `done` or `done_lazy` (conn_state.h) while there is an outcome to put out.
 *
 * Sleep is a futex on `state`, whose values are those of wake.h: io_wake() makes a system call only when the
 * target sleeps. */
#include "io/virtual/memory.h"
#include "io/backend.h"
#include "io/conn_state.h"
#include "io/os/posix.h"
#include "base/ring.h"

#include <errno.h>
#include <linux/futex.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define ACCEPTS_MAX 4096

enum state { AWAKE, ASLEEP, WOKEN };

struct memory_io {
    struct io base;
    struct list readable, done, done_lazy;
    struct memory_listener *listener;
    _Alignas(64) _Atomic int state; /* any thread writes it */
};

struct memory_world {
    struct io_world base;
    struct ring *accepts;
    _Atomic(struct memory_io *) acceptor; /* NULL: nobody listens */
};

struct memory_listener {
    struct io_listener base;
    void *user;
    uint16_t port;
};

struct memory_conn {
    struct io_conn base;
    struct conn_state state;
    struct list readable;
    struct memory_peer *peer;
    bool talks; /* the peer has something to say */
};

static struct memory_io *memory_of(struct io *io)
{
    return (struct memory_io *)io;
}
static struct memory_conn *of_base(struct io_conn *conn)
{
    return (struct memory_conn *)conn;
}

static void conn_free(struct memory_conn *c)
{
    c->peer->closed(c->peer);
    free(c);
}

/* ---- sleep ---- */

static void futex(_Atomic int *word, int operation, int value, const struct timespec *timeout)
{
    syscall(SYS_futex, word, operation | FUTEX_PRIVATE_FLAG, value, timeout, NULL, 0);
}

static void memory_wake(struct io *target)
{
    struct memory_io *m = memory_of(target);
    if (atomic_exchange(&m->state, WOKEN) == ASLEEP) futex(&m->state, FUTEX_WAKE, 1, NULL);
}

static void sleep_until(struct memory_io *m, int64_t deadline_us)
{
    int64_t now_us = 0, wait_us = posix_sleep_us(&now_us, deadline_us);
    int awake = AWAKE;
    if (wait_us == 0 || !atomic_compare_exchange_strong(&m->state, &awake, ASLEEP)) return;
    struct timespec t = {wait_us / 1000000, wait_us % 1000000 * 1000};
    futex(&m->state, FUTEX_WAIT, ASLEEP, wait_us < 0 ? NULL : &t);
}

/* ---- the turn ---- */

static void want_receive(struct memory_conn *c)
{
    bool may = c->talks && conn_may_receive(&c->state);
    if (may && !list_linked(&c->readable)) list_append(&memory_of(c->base.io)->readable, &c->readable);
    if (!may) list_remove(&c->readable);
}

static void complete(struct memory_conn *c)
{
    struct memory_io *m = memory_of(c->base.io);
    conn_complete(&c->state, &m->done, &m->done_lazy);
}

static int accept_all(struct memory_io *m, struct io_completion *out, int n, int max)
{
    struct ring *ring = ((struct memory_world *)m->base.world)->accepts;
    struct message *message;
    for (; n < max && (message = ring_peek(ring)) != NULL; ring_release(ring))
        out[n++] = (struct io_completion){
            .user = m->listener->user, .op = IO_ACCEPT, .socket = (io_socket)(intptr_t)message->payload};
    return n;
}

static int put_done(struct list *list, struct io_completion *out, int n, int max)
{
    while (!list_empty(list) && n < max) {
        struct memory_conn *c = LIST_OWNER(list->next, struct memory_conn, state.out);
        list_remove(&c->state.out);
        if (!conn_put(&c->state, out, &n, max)) {
            complete(c);
            break;
        }
        if (c->state.detach_asked) {
            out[n++] = (struct io_completion){
                .user = c->state.user, .op = IO_DETACHED, .socket = (io_socket)(intptr_t)c};
        } else if (c->state.close_asked) {
            out[n++] =
                (struct io_completion){.user = c->state.user, .op = IO_CLOSED, .socket = IO_SOCKET_NONE};
            conn_free(c);
        }
    }
    return n;
}

static int receive_all(struct memory_io *m, struct io_completion *out, int n, int max)
{
    while (!list_empty(&m->readable) && n < max) {
        struct memory_conn *c = LIST_OWNER(m->readable.next, struct memory_conn, readable);
        size_t len = 0;
        const uint8_t *data = c->peer->next(c->peer, &len);
        CHECK((data == NULL) == (len == 0));
        list_remove(&c->readable);
        c->talks = false;
        c->state.ended = data == NULL;
        out[n++] = (struct io_completion){
            .user = c->state.user, .op = IO_RECV, .result = (int64_t)len, .data = data};
    }
    return n;
}

static int memory_wait(struct io *io, int64_t deadline_us, struct io_completion *out, int max)
{
    struct memory_io *m = memory_of(io);
    CHECK(max > 0);
    int n = put_done(&m->done, out, 0, max);
    if (m->listener != NULL) n = accept_all(m, out, n, max);
    if (n == 0 && list_empty(&m->readable)) sleep_until(m, deadline_us);
    if (atomic_load_explicit(&m->state, memory_order_relaxed) != AWAKE) atomic_exchange(&m->state, AWAKE);
    n = put_done(&m->done_lazy, out, n, max);
    return receive_all(m, out, n, max);
}

/* ---- connections ---- */

int io_memory_connect(struct io_world *world, struct memory_peer *peer)
{
    struct memory_world *w = (struct memory_world *)world;
    struct memory_io *acceptor = atomic_load(&w->acceptor);
    if (acceptor == NULL) return -ECONNREFUSED;
    if (!ring_has_room(w->accepts, 1)) return -EAGAIN;
    struct memory_conn *c = aligned_alloc(64, (sizeof *c + 63) & ~(size_t)63); /* no line of two threads */
    if (c == NULL) return -ENOMEM;
    memset(c, 0, sizeof *c);
    c->peer = peer;
    c->talks = true;
    ring_reserve(w->accepts)->payload = c;
    ring_publish(w->accepts);
    io_wake(&acceptor->base);
    return 0;
}

static struct io_conn *memory_attach(struct io *io, io_socket socket, void *user)
{
    struct memory_conn *c = (struct memory_conn *)(intptr_t)socket;
    bool talks = c->talks;
    struct memory_peer *peer = c->peer;
    *c = (struct memory_conn){.base.io = io, .peer = peer, .talks = talks};
    conn_init(&c->state, user);
    list_init(&c->readable);
    want_receive(c);
    return &c->base;
}

static void memory_detach(struct io_conn *conn)
{
    struct memory_conn *c = of_base(conn);
    conn_begin_detach(&c->state);
    want_receive(c);
    complete(c);
}

static void memory_close(struct io_conn *conn)
{
    struct memory_conn *c = of_base(conn);
    conn_begin_close(&c->state);
    want_receive(c);
    complete(c);
}

static void memory_discard(struct io *io, io_socket socket)
{
    conn_free((struct memory_conn *)(intptr_t)socket);
}

static void memory_recv_pause(struct io_conn *conn)
{
    of_base(conn)->state.paused = true;
    want_receive(of_base(conn));
}

static void memory_recv_resume(struct io_conn *conn)
{
    of_base(conn)->state.paused = false;
    want_receive(of_base(conn));
}

static void memory_send(struct io_conn *conn, const struct io_slice *slices, int count, bool lazy)
{
    struct memory_conn *c = of_base(conn);
    int64_t bytes = 0;
    conn_begin_send(&c->state, slices, count, lazy);
    for (int i = 0; i < count; i++) bytes += (int64_t)slices[i].len;
    if (c->peer->take(c->peer, slices, count)) c->talks = true;
    want_receive(c);
    conn_finish_send(&c->state, bytes);
    complete(c);
}

static int memory_set_keepalive(struct io_conn *conn, int seconds)
{
    return 0;
}
static void memory_address(struct io_conn *conn, char *buf)
{
    strcpy(buf, "127.0.0.1:0");
}
static int64_t memory_conn_fd(struct io_conn *conn)
{
    return 0;
}

/* ---- listening ---- */

static int memory_listen_tcp(struct io *io, const char *address, uint16_t port, int backlog, void *user,
                             struct io_listener **out)
{
    struct memory_io *m = memory_of(io), *nobody = NULL;
    if (strchr(address, ':') != NULL)
        return -EAFNOSUPPORT; /* IPv4 is all there is: `bind * -::*` is one listener */
    if (m->listener != NULL) return -EADDRINUSE;
    struct memory_listener *l = calloc(1, sizeof *l);
    if (l == NULL) return -ENOMEM;
    *l = (struct memory_listener){.base.io = io, .user = user, .port = port};
    if (!atomic_compare_exchange_strong(&((struct memory_world *)io->world)->acceptor, &nobody, m)) {
        free(l);
        return -EADDRINUSE;
    }
    m->listener = l;
    *out = &l->base;
    return 0;
}

static void memory_unlisten(struct io_listener *listener)
{
    atomic_store(&((struct memory_world *)listener->io->world)->acceptor, NULL);
    memory_of(listener->io)->listener = NULL;
    free(listener);
}

static uint16_t memory_listener_port(const struct io_listener *listener)
{
    return ((const struct memory_listener *)listener)->port;
}

/* ---- the rest ---- */

static int64_t memory_monotonic_us(struct io *io)
{
    return posix_monotonic_us();
}

static void memory_destroy(struct io *io)
{
    struct memory_io *m = memory_of(io);
    CHECK(list_empty(&m->readable) && list_empty(&m->done) && list_empty(&m->done_lazy));
    if (m->listener != NULL) memory_unlisten(&m->listener->base);
    free(m);
}

static const struct io_ops memory_ops = {
    .destroy = memory_destroy,
    .monotonic_us = memory_monotonic_us,
    .realtime_us = posix_realtime_us,
    .entropy = posix_entropy,
    .thread_cpu_us = posix_thread_cpu_us,
    .usage = posix_usage,
    .stall = posix_stall,
    .wait = memory_wait,
    .wake = memory_wake,
    .listen_tcp = memory_listen_tcp,
    .unlisten = memory_unlisten,
    .listener_port = memory_listener_port,
    .attach = memory_attach,
    .detach = memory_detach,
    .close = memory_close,
    .discard = memory_discard,
    .recv_pause = memory_recv_pause,
    .recv_resume = memory_recv_resume,
    .send = memory_send,
    .set_keepalive = memory_set_keepalive,
    .peer_address = memory_address,
    .local_address = memory_address,
    .conn_fd = memory_conn_fd,
};

static struct io *memory_create_io(struct io_world *world, int *error)
{
    struct memory_io *m = aligned_alloc(64, sizeof *m);
    *error = -ENOMEM;
    if (m == NULL) return NULL;
    memset(m, 0, sizeof *m);
    m->base = (struct io){.ops = &memory_ops, .world = world};
    list_init(&m->readable);
    list_init(&m->done);
    list_init(&m->done_lazy);
    return &m->base;
}

static void memory_world_destroy(struct io_world *world)
{
    struct memory_world *w = (struct memory_world *)world;
    struct message *message;
    for (; (message = ring_peek(w->accepts)) != NULL; ring_release(w->accepts)) conn_free(message->payload);
    free(w->accepts);
    free(w);
}

static const struct io_world_ops memory_world_ops = {
    .name = "memory",
    .create = memory_create_io,
    .destroy = memory_world_destroy,
};

struct io_world *io_memory_world_create(int *error)
{
    struct memory_world *w = calloc(1, sizeof *w);
    *error = -ENOMEM;
    if (w == NULL) return NULL;
    w->base.ops = &memory_world_ops;
    w->accepts = ring_create(ACCEPTS_MAX);
    if (w->accepts != NULL) return &w->base;
    free(w);
    return NULL;
}
