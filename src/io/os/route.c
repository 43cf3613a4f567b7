/* See route.h. A host belongs to the thread that looks it up and to the route that wants it; `lock` decides
 * who of them goes last and frees it, and keeps the io that is woken alive meanwhile. */
#include "io/os/route.h"
#include "io/world.h"
#include "base/check.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct host {
    pthread_mutex_t lock; /* of `known` and `left` */
    struct io *owner;
    struct addrinfo *addresses, *next;
    int error;        /* why there are no addresses */
    bool known, left; /* looked up; wanted no more */
    char name[];
};

static void host_free(struct host *h)
{
    if (h->addresses != NULL) freeaddrinfo(h->addresses);
    pthread_mutex_destroy(&h->lock);
    free(h);
}

static void look_up(void *argument)
{
    struct host *h = argument;
    struct addrinfo wanted = {.ai_socktype = SOCK_STREAM}, *found = NULL;
    int status = getaddrinfo(h->name, NULL, &wanted, &found);
    pthread_mutex_lock(&h->lock);
    if (status == 0) h->addresses = h->next = found;
    h->error = status == EAI_MEMORY ? -ENOMEM : -EHOSTUNREACH;
    h->known = true;
    bool left = h->left;
    if (!left) io_wake(h->owner);
    pthread_mutex_unlock(&h->lock);
    if (left) host_free(h);
}

static struct host *host_create(struct io *owner, const char *name, int *error)
{
    size_t len = strlen(name) + 1;
    struct host *h = calloc(1, sizeof(*h) + len);
    *error = -ENOMEM;
    if (h == NULL) return NULL;
    pthread_mutex_init(&h->lock, NULL);
    h->owner = owner;
    memcpy(h->name, name, len);
    *error = io_thread_detached("weft-name", look_up, h);
    if (*error == 0) return h;
    host_free(h);
    return NULL;
}

/* The route wants it no more. */
static void host_leave(struct host *h)
{
    pthread_mutex_lock(&h->lock);
    bool known = h->known;
    h->left = true;
    pthread_mutex_unlock(&h->lock);
    if (known) host_free(h);
}

struct route *route_to(struct io *owner, const char *address, uint16_t port, int *error)
{
    struct route *r = calloc(1, sizeof(*r));
    *error = -ENOMEM;
    if (r == NULL) return NULL;
    r->port = port;
    *error = posix_connect_address(address, port, &r->address, &r->len);
    if (*error == -EINVAL) r->host = host_create(owner, address, error);
    if (*error == 0) return r;
    free(r);
    return NULL;
}

void route_free(struct route *r)
{
    if (r != NULL && r->host != NULL) host_leave(r->host);
    free(r);
}

bool route_is_known(struct route *r)
{
    if (r->host == NULL) return true;
    pthread_mutex_lock(&r->host->lock);
    bool known = r->host->known;
    pthread_mutex_unlock(&r->host->lock);
    return known;
}

bool route_is_spent(const struct route *r)
{
    return r->host == NULL ? r->used : r->host->next == NULL;
}

bool route_take_address(struct route *r)
{
    struct host *h = r->host;
    if (h != NULL && h->addresses == NULL) r->error = h->error;
    if (route_is_spent(r)) return false;
    r->used = true;
    if (h == NULL) return true;
    CHECK(h->next->ai_addrlen <= sizeof(r->address));
    r->len = h->next->ai_addrlen;
    memcpy(&r->address, h->next->ai_addr, r->len);
    if (r->address.any.sa_family == AF_INET6)
        r->address.v6.sin6_port = htons(r->port);
    else
        r->address.v4.sin_port = htons(r->port);
    h->next = h->next->ai_next;
    return true;
}

int route_next(struct route *r, bool nonblocking)
{
    while (route_take_address(r)) {
        int fd = posix_socket(r->address.any.sa_family, nonblocking);
        /* One that does not answer must not keep us from the next for the usual two minutes. */
        int repeats = 1; /* of the first packet: some 3 s in all */
        if (fd >= 0 && r->host != NULL && r->host->next != NULL)
            setsockopt(fd, IPPROTO_TCP, TCP_SYNCNT, &repeats, sizeof(repeats));
        if (fd >= 0) return fd;
        r->error = fd;
    }
    return r->error;
}
