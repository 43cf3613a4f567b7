/* memory: a world without a network, for measuring a node by itself. Whoever is at the other end of a
 * connection is a *peer*: three functions, called by the io that the connection is attached to, on its
 * thread. No system call is made while there is something to do, so threads show how the node scales, not the
 * kernel.
 *
 * An io of this world has clocks, sleep and io_wake(); listens (to io_memory_connect() alone); accepts,
 * moves, serves and closes connections. It has no files and connects to nobody. A send completes at once.
 * Tests: test/unit/io/io_memory_test.c. */
#ifndef WEFT_IO_VIRTUAL_MEMORY_H
#define WEFT_IO_VIRTUAL_MEMORY_H

#include "io/world.h"

struct memory_peer {
    /* What the node receives next; NULL: the end of the stream. It stays unchanged until the next call, and
     * IO_RECV_SLACK bytes behind it may be read. Called first when the connection is attached, then once for
     * each `take` that returned true. */
    const uint8_t *(*next)(struct memory_peer *peer, size_t *len);
    /* Takes what the node sent. Returns whether it has something to say now. */
    bool (*take)(struct memory_peer *peer, const struct io_slice *slices, int count);
    /* The connection is gone, and so may the peer be. */
    void (*closed)(struct memory_peer *peer);
};

/* NULL with *error = -errno. */
struct io_world *io_memory_world_create(int *error);

/* Connects the peer to whoever listens in this world. 0; -ECONNREFUSED: nobody does; -EAGAIN: too many wait
 * to be accepted; -ENOMEM. One thread. */
int io_memory_connect(struct io_world *world, struct memory_peer *peer);

#endif
