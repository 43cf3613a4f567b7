/* Listeners of the io_uring backend.
 *
 * The ring never holds a listening socket. The kernel tears a ring down some time after its process has
 * exited, so an accept in flight would keep the address bound after a kill, and an immediate restart would
 * fail. The listeners are in an epoll instance instead, which holds no reference to them; the ring polls that
 * instance, and connections are taken with accept4(). */
#include "io/uring/uring.h"

#include <poll.h>
#include <stdlib.h>
#include <sys/epoll.h>

#define READY_MAX 16 /* listeners served at once; the others stay ready */

void uring_listeners_arm(struct uring_io *u)
{
    if (u->accept_retry_us != INT64_MAX && posix_monotonic_us() < u->accept_retry_us) return;
    u->accept_retry_us = INT64_MAX;
    if (u->accept_armed || list_empty(&u->listeners)) return;
    uring_entry(u, IORING_OP_POLL_ADD, u->listeners_fd, TAG_ACCEPT)->poll32_events = POLLIN;
    u->accept_armed = true;
}

/* An error such as EMFILE is reported once, and accepting pauses for a moment. */
static int accept_from(struct uring_io *u, const struct uring_listener *l, struct io_completion *out, int n,
                       int max)
{
    while (n < max) {
        int fd = accept4(l->fd, NULL, NULL, SOCK_CLOEXEC), error = fd < 0 ? errno : 0;
        if (error == EAGAIN) break;
        if (posix_accept_error_is_transient(error)) continue;
        out[n++] = (struct io_completion){
            .user = l->user, .op = IO_ACCEPT, .socket = error ? IO_SOCKET_NONE : fd, .result = -error};
        if (!error) continue;
        u->accept_retry_us = posix_monotonic_us() + URING_ACCEPT_RETRY_US;
        break;
    }
    return n;
}

int uring_on_acceptable(struct uring_io *u, struct io_completion *out, int n, int max)
{
    struct epoll_event ready[READY_MAX];
    u->accept_armed = false;
    int count = epoll_wait(u->listeners_fd, ready, max - n < READY_MAX ? max - n : READY_MAX, 0);
    /* Each listener leaves room for those behind it, so that a busy one starves none. */
    for (int i = 0; i < count; i++) n = accept_from(u, ready[i].data.ptr, out, n, max - (count - 1 - i));
    return n;
}

int uring_listeners_open(struct uring_io *u)
{
    u->listeners_fd = epoll_create1(EPOLL_CLOEXEC);
    return u->listeners_fd < 0 ? -errno : 0;
}

static int listener_create(struct uring_io *u, int fd, uint16_t port, struct posix_socket_file file,
                           void *user, struct io_listener **out)
{
    struct uring_listener *l = calloc(1, sizeof(*l));
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = l};
    int error = l == NULL ? -ENOMEM : 0;
    if (error == 0 && epoll_ctl(u->listeners_fd, EPOLL_CTL_ADD, fd, &event) < 0) error = -errno;
    if (error != 0) {
        posix_socket_file_remove(&file);
        close(fd);
        free(l);
        return error;
    }
    l->base.io = &u->base;
    l->user = user;
    l->file = file;
    l->fd = fd;
    l->port = port;
    list_append(&u->listeners, &l->link);
    *out = &l->base;
    return 0;
}

int uring_listen_tcp(struct io *io, const char *address, uint16_t port, int backlog, void *user,
                     struct io_listener **out)
{
    uint16_t bound = 0;
    int fd = posix_listen_tcp(address, port, backlog, &bound);
    return fd < 0 ? fd : listener_create(uring_of(io), fd, bound, (struct posix_socket_file){0}, user, out);
}

int uring_listen_unix(struct io *io, const char *path, uint32_t mode, int backlog, void *user,
                      struct io_listener **out)
{
    struct posix_socket_file file;
    int fd = posix_listen_unix(path, mode, backlog, &file);
    return fd < 0 ? fd : listener_create(uring_of(io), fd, 0, file, user, out);
}

void uring_unlisten(struct io_listener *listener)
{
    struct uring_listener *l = (struct uring_listener *)listener;
    epoll_ctl(uring_of(listener->io)->listeners_fd, EPOLL_CTL_DEL, l->fd, NULL);
    posix_socket_file_remove(&l->file);
    close(l->fd);
    list_remove(&l->link);
    free(l);
}

void uring_listeners_destroy(struct uring_io *u)
{
    for (struct list *l = u->listeners.next, *next; l != &u->listeners; l = next) {
        next = l->next;
        uring_unlisten(&LIST_OWNER(l, struct uring_listener, link)->base);
    }
    if (u->listeners_fd >= 0) close(u->listeners_fd);
}

uint16_t uring_listener_port(const struct io_listener *listener)
{
    return ((const struct uring_listener *)listener)->port;
}
