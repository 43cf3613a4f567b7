/* notify: tells systemd how the node is, by the protocol of sd_notify(3): a datagram of NAME=value lines.
 *
 *   the node                  STATUS=   EXTEND_TIMEOUT_USEC=   READY=1
 *   loads or restores         yes       while it gets on       no
 *   looks for its cluster     yes       yes                    after 10 s
 *   copies from its cluster yes yes after a minute without a partition or a home key has its data, and serves
 *   yes no yes saves before it stops yes yes stops yes yes STOPPING=1
 *
 * 1. A start that waits for other nodes ends: they may be started only when this one has been. By default the
 *    node serves before that, after cluster-start-wait-ms.
 * 2. STOPPING=1 is said when nothing can take it back, as systemd kills who stays after it. A save may fail.
 * 3. Nothing waits for systemd. A message is the whole state, so one that was not taken is made anew.
 *
 * Main thread only. Why: docs/internals/design-tools.md. Tests: test/blackbox/config/notify_test.py. */
#ifndef WEFT_SERVER_NOTIFY_H
#define WEFT_SERVER_NOTIFY_H

#include "shard/node.h"

struct notify {
    struct io *io;
    struct io_datagrams *socket; /* NULL: nobody is told */
    int phase;
    uint64_t done;    /* of the phase: bytes or partitions */
    int64_t moved_us; /* monotonic: one of both has changed last */
    int64_t due_us;   /* the next message; INT64_MAX: when the phase changes */
    bool is_ready;    /* systemd knows */
    bool has_warned;
};

/* To the socket that config_notify_socket() names, if any. Logs why `supervised` has no effect. */
void notify_open(struct notify *notify, struct io *io, const struct config *config, char *const *environment);
/* While notify->socket: between turns of shard 0, ten times a second or more, and after the last one.
 * `has_loaded`: what a start does after loading is done. */
void notify_step(struct notify *notify, const struct node *node, bool has_loaded);
void notify_close(struct notify *notify);

#endif
