/* The world of lines.h: a thin layer over a real backend.
 *
 * An io of this world forwards to one of the world below. Connections and files are made by that one and
 * belong to it, so nothing but listening, connecting and waiting passes through here. A connection is a
 * socket pair: one end is handed to the listening io through a ring and comes out of its io_wait() as
 * IO_ACCEPT; from there on it is an ordinary socket, which actors may move among themselves.
 *
 * Standard input need not be a socket (Maelstrom's is a pipe), and io receives from sockets only: a thread
 * copies it into a socket pair.
 *
 * Invariant: io_wake() of the listening io follows each publish into the ring, and its io_wait() looks into
 * the ring before it sleeps; so no connection waits for another event. */
#include "io/virtual/lines.h"
#include "io/backend.h"
#include "base/check.h"
#include "base/ring.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <sys/socket.h>

#define ACCEPTS_MAX 256
#define PUMP_BYTES  (64 * 1024)

struct lines_io;

enum door_kind { DOOR_CLIENTS, DOOR_LINKS, DOOR_CALLS, DOORS };

struct door {
    struct ring *accepts;                /* from the one thread that connects to the one that listens */
    _Atomic(struct lines_io *) acceptor; /* NULL: nobody listens */
};

struct lines_world {
    struct io_world base;
    struct io_world *below;
    struct door doors[DOORS];
    struct io_thread *pump;
    int pump_fd;
};

struct lines_listener {
    struct io_listener base;
    void *user;
    uint16_t port;
};

struct lines_io {
    struct io base;
    struct io *below;
    struct lines_listener *listener; /* the one that accepts */
    struct door *door;               /* where it does */
    void *callers[ACCEPTS_MAX];      /* users of connections whose IO_CONNECT is due */
    int caller_count;
};

static struct lines_io *lines_of(struct io *io)
{
    return (struct lines_io *)io;
}
static struct lines_world *world_of(struct io *io)
{
    return (struct lines_world *)io->world;
}
static struct io *below(struct io *io)
{
    return lines_of(io)->below;
}

/* ---- listening and accepting ---- */

static int listen_here(struct io *io, enum door_kind kind, uint16_t port, void *user,
                       struct io_listener **out)
{
    struct lines_io *self = lines_of(io), *nobody = NULL;
    struct lines_listener *l = calloc(1, sizeof(*l));
    if (l == NULL) return -ENOMEM;
    l->base.io = io;
    l->user = user;
    l->port = port;
    struct door *door = &world_of(io)->doors[kind];
    if (self->listener == NULL && atomic_compare_exchange_strong(&door->acceptor, &nobody, self)) {
        self->listener = l;
        self->door = door;
    }
    *out = &l->base;
    return 0;
}

static int lines_listen_tcp(struct io *io, const char *address, uint16_t port, int backlog, void *user,
                            struct io_listener **out)
{
    return listen_here(io, port == IO_LINES_LINK_PORT ? DOOR_LINKS : DOOR_CLIENTS, port, user, out);
}

static int lines_listen_unix(struct io *io, const char *path, uint32_t mode, int backlog, void *user,
                             struct io_listener **out)
{
    return listen_here(io, DOOR_CLIENTS, 0, user, out);
}

int io_lines_take_calls(struct io *io)
{
    struct io_listener *listener; /* goes with the io */
    CHECK(lines_of(io)->listener == NULL && atomic_load(&world_of(io)->doors[DOOR_CALLS].acceptor) == NULL);
    return listen_here(io, DOOR_CALLS, 0, NULL, &listener);
}

static void lines_unlisten(struct io_listener *listener)
{
    struct lines_io *self = lines_of(listener->io);
    if ((struct lines_listener *)listener == self->listener) {
        atomic_store(&self->door->acceptor, NULL);
        self->door = NULL;
        self->listener = NULL;
    }
    free(listener);
}

static uint16_t lines_listener_port(const struct io_listener *listener)
{
    return ((const struct lines_listener *)listener)->port;
}

static int accept_all(struct lines_io *self, struct io_completion *out, int max)
{
    if (self->listener == NULL) return 0;
    struct ring *ring = self->door->accepts;
    struct message *m;
    int n = 0;
    for (; n < max && (m = ring_peek(ring)) != NULL; ring_release(ring))
        out[n++] = (struct io_completion){.user = self->listener->user,
                                          .op = IO_ACCEPT,
                                          .socket = (io_socket)m->words[0],
                                          .result = m->small};
    return n;
}

static int lines_wait(struct io *io, int64_t deadline_us, struct io_completion *out, int max)
{
    struct lines_io *self = lines_of(io);
    CHECK(max > 0);
    int n = accept_all(self, out, max);
    while (n < max && self->caller_count > 0)
        out[n++] = (struct io_completion){.user = self->callers[--self->caller_count], .op = IO_CONNECT};
    /* The world below sees to the rest; it does not sleep when there is something to tell already. */
    return n == max ? n : n + io_wait(self->below, n > 0 ? 0 : deadline_us, out + n, max - n);
}

/* ---- connections and standard input ---- */

static int make_pair(struct lines_world *w, int fds[2])
{
    /* As the backend's own sockets are: epoll never blocks, io_uring has the kernel wait. */
    int mode = strcmp(io_world_backend_name(w->below), "epoll") == 0 ? SOCK_NONBLOCK : 0;
    return socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | mode, 0, fds) < 0 ? -errno : 0;
}

static struct lines_world *of_world(struct io_world *world);

static io_socket knock(struct lines_world *w, enum door_kind kind, uint16_t port, int *error)
{
    struct lines_io *acceptor = atomic_load(&w->doors[kind].acceptor);
    struct ring *accepts = w->doors[kind].accepts;
    int fds[2];
    *error = acceptor == NULL ? -ECONNREFUSED : !ring_has_room(accepts, 1) ? -EAGAIN : make_pair(w, fds);
    if (*error < 0) return IO_SOCKET_NONE;
    struct message *m = ring_reserve(accepts);
    m->words[0] = (uint64_t)fds[0];
    m->small = port;
    ring_publish(accepts);
    io_wake(&acceptor->base);
    return fds[1];
}

io_socket io_lines_connect(struct io_world *world, int *error)
{
    return knock(of_world(world), DOOR_CLIENTS, 0, error);
}

io_socket io_lines_link(struct io_world *world, int *error)
{
    return knock(of_world(world), DOOR_LINKS, 0, error);
}

static struct io_conn *lines_connect(struct io *io, const char *address, uint16_t port, void *user,
                                     int *error)
{
    struct lines_io *self = lines_of(io);
    bool may = self->door == &world_of(io)->doors[DOOR_LINKS];
    *error = may ? -EAGAIN : -ENETUNREACH;
    if (!may || self->caller_count == ACCEPTS_MAX) return NULL;
    io_socket socket = knock(world_of(io), DOOR_CALLS, port, error);
    if (socket == IO_SOCKET_NONE) return NULL;
    struct io_conn *conn = io_attach(self->below, socket, user);
    if (conn == NULL) {
        io_discard(self->below, socket);
        *error = -ENOMEM;
        return NULL;
    }
    self->callers[self->caller_count++] = user;
    return conn;
}

static bool write_all(int fd, const char *bytes, ssize_t len)
{
    while (len > 0) {
        ssize_t n = send(fd, bytes, (size_t)len, MSG_NOSIGNAL);
        if (n < 0 && errno != EINTR) return false;
        if (n > 0) bytes += n, len -= n;
    }
    return true;
}

static void pump_run(void *argument)
{
    struct lines_world *w = argument;
    static const size_t room = PUMP_BYTES;
    char *bytes = malloc(room);
    CHECK(bytes != NULL);
    /* lines_world_destroy() shuts the socket down, which ends the poll with POLLHUP, or a blocked send. */
    struct pollfd ready[] = {{.fd = STDIN_FILENO, .events = POLLIN}, {.fd = w->pump_fd}};
    ssize_t n;
    do {
        n = poll(ready, ARRAY_LEN(ready), -1);
        if (n > 0) n = ready[1].revents != 0 ? 0 : read(STDIN_FILENO, bytes, room);
    } while ((n < 0 && errno == EINTR) || (n > 0 && write_all(w->pump_fd, bytes, n)));
    free(bytes);
    shutdown(w->pump_fd, SHUT_WR);
}

io_socket io_lines_input(struct io_world *world, int *error)
{
    struct lines_world *w = of_world(world);
    int fds[2], flags;
    CHECK(w->pump == NULL);
    *error = make_pair(w, fds);
    if (*error < 0) return IO_SOCKET_NONE;
    flags = fcntl(fds[0], F_GETFL);
    fcntl(fds[0], F_SETFL, flags & ~O_NONBLOCK); /* the pump has nothing else to do */
    w->pump_fd = fds[0];
    w->pump = io_thread_start("stdin", pump_run, w, error);
    if (w->pump != NULL) return fds[1];
    close(fds[0]);
    close(fds[1]);
    return IO_SOCKET_NONE;
}

/* ---- forwarded as it is ---- */

static int64_t lines_monotonic_us(struct io *io)
{
    return io_monotonic_us(below(io));
}
static int64_t lines_realtime_us(struct io *io)
{
    return io_realtime_us(below(io));
}
static void lines_entropy(struct io *io, void *buf, size_t len)
{
    io_entropy(below(io), buf, len);
}
static int64_t lines_thread_cpu_us(struct io *io, int thread_clock)
{
    return below(io)->ops->thread_cpu_us(below(io), thread_clock);
}
static void lines_usage(struct io *io, unsigned parts, struct io_usage *out)
{
    io_usage_read(below(io), parts, out);
}
static void lines_stall(struct io *io, int64_t us)
{
    io_stall(below(io), us);
}
static void lines_wake(struct io *target)
{
    io_wake(below(target));
}
static struct io_conn *lines_attach(struct io *io, io_socket socket, void *user)
{
    return io_attach(below(io), socket, user);
}
static void lines_discard(struct io *io, io_socket socket)
{
    io_discard(below(io), socket);
}
static struct io_datagrams *lines_datagrams_open(struct io *io, const char *address, uint16_t port,
                                                 int *error)
{
    return io_datagrams_open(below(io), address, port, error);
}
static struct io_file *lines_file_open(struct io *io, const char *path, int flags, void *user)
{
    return io_file_open(below(io), path, flags, user);
}
static void lines_file_rename(struct io *io, const char *from, const char *to, void *user)
{
    io_file_rename(below(io), from, to, user);
}
static void lines_file_unlink(struct io *io, const char *path, void *user)
{
    io_file_unlink(below(io), path, user);
}
static void lines_dir_sync(struct io *io, const char *path, void *user)
{
    io_dir_sync(below(io), path, user);
}
static char *lines_file_load(struct io *io, const char *path, size_t limit, size_t *len, int *error)
{
    return io_file_load(below(io), path, limit, len, error);
}
static int64_t lines_file_load_range(struct io *io, const char *path, void *buf, size_t len, uint64_t offset)
{
    return io_file_load_range(below(io), path, buf, len, offset);
}
static int lines_file_store_atomic(struct io *io, const char *path, const void *data, size_t len)
{
    return io_file_store_atomic(below(io), path, data, len);
}
static int lines_file_append(struct io *io, const char *path, const void *data, size_t len)
{
    return io_file_append(below(io), path, data, len);
}
static struct io_scratch *lines_scratch_open(struct io *io, const char *directory)
{
    return io_scratch_open(below(io), directory);
}
static int lines_file_remove(struct io *io, const char *path)
{
    return io_file_remove(below(io), path);
}
static int lines_file_rename_new(struct io *io, const char *from, const char *to)
{
    return io_file_rename_new(below(io), from, to);
}
static int64_t lines_file_size(struct io *io, const char *path)
{
    return io_file_size(below(io), path);
}
static int lines_file_glob(struct io *io, const char *pattern, char ***names, size_t *count)
{
    return io_file_glob(below(io), pattern, names, count);
}
static int lines_dir_make(struct io *io, const char *path)
{
    return io_dir_make(below(io), path);
}
static int lines_dir_list(struct io *io, const char *path, struct io_dir_entry **entries, size_t *count)
{
    return io_dir_list(below(io), path, entries, count);
}
static int64_t lines_disk_free(struct io *io, const char *path)
{
    return io_disk_free(below(io), path);
}

static void lines_destroy(struct io *io)
{
    struct lines_io *self = lines_of(io);
    if (self->listener != NULL) lines_unlisten(&self->listener->base);
    io_destroy(self->below);
    free(self);
}

/* What belongs to a connection or a file is the world's below, which made it: no call of it comes here, and
 * those pointers stay NULL. */
static const struct io_ops lines_ops = {
    .destroy = lines_destroy,
    .monotonic_us = lines_monotonic_us,
    .realtime_us = lines_realtime_us,
    .entropy = lines_entropy,
    .thread_cpu_us = lines_thread_cpu_us,
    .usage = lines_usage,
    .stall = lines_stall,
    .wait = lines_wait,
    .wake = lines_wake,
    .listen_tcp = lines_listen_tcp,
    .listen_unix = lines_listen_unix,
    .unlisten = lines_unlisten,
    .listener_port = lines_listener_port,
    .attach = lines_attach,
    .connect = lines_connect,
    .discard = lines_discard,
    .datagrams_open = lines_datagrams_open,
    .file_open = lines_file_open,
    .file_rename = lines_file_rename,
    .file_unlink = lines_file_unlink,
    .dir_sync = lines_dir_sync,
    .file_load = lines_file_load,
    .file_load_range = lines_file_load_range,
    .file_store_atomic = lines_file_store_atomic,
    .file_append = lines_file_append,
    .scratch_open = lines_scratch_open,
    .file_remove = lines_file_remove,
    .file_rename_new = lines_file_rename_new,
    .file_size = lines_file_size,
    .file_glob = lines_file_glob,
    .dir_make = lines_dir_make,
    .dir_list = lines_dir_list,
    .disk_free = lines_disk_free,
};

static struct io *lines_create_io(struct io_world *world, int *error)
{
    struct lines_io *self = calloc(1, sizeof(*self));
    *error = -ENOMEM;
    if (self == NULL) return NULL;
    self->base.ops = &lines_ops;
    self->base.world = world;
    self->below = io_create(of_world(world)->below, error);
    if (self->below != NULL) return &self->base;
    free(self);
    return NULL;
}

static void free_doors(struct lines_world *w)
{
    for (int i = 0; i < DOORS; i++) {
        struct ring *ring = w->doors[i].accepts;
        struct message *m;
        for (; ring != NULL && (m = ring_peek(ring)) != NULL; ring_release(ring)) close((int)m->words[0]);
        free(ring);
    }
}

static void lines_world_destroy(struct io_world *world)
{
    struct lines_world *w = of_world(world);
    free_doors(w);
    if (w->pump != NULL) {
        shutdown(w->pump_fd, SHUT_RDWR);
        io_thread_join(w->pump);
        close(w->pump_fd);
    }
    io_world_destroy(w->below);
    free(w);
}

static const struct io_world_ops lines_world_ops = {
    .name = "lines",
    .create = lines_create_io,
    .destroy = lines_world_destroy,
};

static struct lines_world *of_world(struct io_world *world)
{
    CHECK(world->ops == &lines_world_ops);
    return (struct lines_world *)world;
}

struct io_world *io_lines_world_create(enum io_backend backend, int *error)
{
    struct lines_world *w = calloc(1, sizeof(*w));
    *error = -ENOMEM;
    if (w == NULL) return NULL;
    w->base.ops = &lines_world_ops;
    bool has_doors = true;
    for (int i = 0; i < DOORS; i++) has_doors &= (w->doors[i].accepts = ring_create(ACCEPTS_MAX)) != NULL;
    w->below = has_doors ? io_world_create(backend, error) : NULL;
    if (w->below != NULL) return &w->base;
    free_doors(w);
    free(w);
    return NULL;
}
