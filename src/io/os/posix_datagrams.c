/* Datagrams of the real backends: a connected socket that never blocks, so there is nothing to submit or to
 * wait for. It is made by the first send, and again after each failure.
 * Tests: test/unit/io/io_datagrams_test.c, io_names_test.c. */
#include "io/backend.h"
#include "io/os/route.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct posix_datagrams {
    struct io_datagrams base;
    struct route *route; /* NULL: all its addresses were tried */
    int fd;              /* -1: none */
    uint16_t port;
    char address[];
};

struct io_datagrams *posix_datagrams_open(struct io *io, const char *address, uint16_t port, int *error)
{
    size_t len = strlen(address) + 1;
    struct posix_datagrams *d = malloc(sizeof(*d) + len);
    *error = -ENOMEM;
    if (d == NULL) return NULL;
    *d = (struct posix_datagrams){{io}, route_to(io, address, port, error), -1, port};
    memcpy(d->address, address, len);
    if (d->route != NULL) return &d->base;
    free(d);
    return NULL;
}

static int give_up(struct posix_datagrams *d, int error)
{
    if (d->fd >= 0) close(d->fd);
    d->fd = -1;
    if (d->route != NULL && route_is_spent(d->route)) {
        route_free(d->route);
        d->route = NULL;
    }
    return error;
}

static int seek(struct posix_datagrams *d)
{
    int error = 0;
    if (d->route == NULL) d->route = route_to(d->base.io, d->address, d->port, &error);
    if (d->route == NULL) return error;
    if (!route_is_known(d->route)) return -EINPROGRESS;
    if (!route_take_address(d->route)) return give_up(d, d->route->error);
    d->fd = socket(d->route->address.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (d->fd >= 0 && connect(d->fd, &d->route->address.any, d->route->len) == 0) return 0;
    return give_up(d, errno == ENOENT ? -ECONNREFUSED : -errno);
}

int posix_datagrams_send(struct io_datagrams *datagrams, const void *data, size_t len)
{
    struct posix_datagrams *d = (struct posix_datagrams *)datagrams;
    int error = d->fd < 0 ? seek(d) : 0;
    socklen_t size = sizeof(error);
    if (error < 0) return error;
    if (send(d->fd, data, len, MSG_NOSIGNAL) < 0)
        error = errno;
    else /* this machine refuses within the call */
        getsockopt(d->fd, SOL_SOCKET, SO_ERROR, &error, &size);
    if (error == EAGAIN || error == ENOBUFS) return -EAGAIN;
    return error == 0 ? 0 : give_up(d, -error);
}

void posix_datagrams_close(struct io_datagrams *datagrams)
{
    struct posix_datagrams *d = (struct posix_datagrams *)datagrams;
    if (d->fd >= 0) close(d->fd);
    route_free(d->route);
    free(d);
}
