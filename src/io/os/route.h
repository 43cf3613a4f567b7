/* route: where a connect of the real backends may go.
 *
 * A numeric address, or the path of a unix socket, is known at once. A host name is looked up on a thread of
 * its own: getaddrinfo() may take many seconds and cannot be called off. It may have several addresses, which
 * are tried in turn until one is connected:
 *
 *     route_to() ─▶ route_is_known() ─▶ route_next() ─▶ connect ──▶ well
 *                    └─ not yet: wait    ▲                    └─ `error` says why
 *                       for io_wake()    └────────────────────────┘
 *
 * There are as many such threads as names are asked for; one that is wanted no more ends when the resolver
 * gives up.
 *
 * All functions belong to the io's thread. Tests: test/unit/io/io_names_test.c. */
#ifndef WEFT_IO_OS_ROUTE_H
#define WEFT_IO_OS_ROUTE_H

#include "io/os/posix.h"

struct host; /* a name and its addresses */

struct route {
    struct host *host;           /* NULL: there is the one address */
    union posix_address address; /* the one to connect to */
    socklen_t len;
    uint16_t port;
    bool used; /* `address` has been tried */
    int error; /* of the last attempt; the caller notes it here */
};

/* NULL with *error = -errno. `owner` is woken when a name is known. */
struct route *route_to(struct io *owner, const char *address, uint16_t port, int *error);
void route_free(struct route *route); /* at any time; NULL is none */
bool route_is_known(struct route *route);
/* Of one that is known: has it no address left? */
bool route_is_spent(const struct route *route);
bool route_take_address(struct route *route); /* the next one, into `address`; false: none */
/* A socket for the next address, which is in `address` then. Negative, the last attempt's error, when there
 * is none left; -EHOSTUNREACH when nobody knows the name. */
int route_next(struct route *route, bool nonblocking);

#endif
