/* Names the TLS failures of connections between nodes, which would otherwise look like a dead peer.
 *
 * A failure is reported only on evidence: an error of the TLS library, or TLS bytes on a plain connection.
 * A peer that merely hangs up may be a proxy in front of a dead node. So that both sides have evidence when
 * only one uses TLS, each answers the other's first bytes with something that the other recognizes.
 *
 * Each failure becomes a trouble (trouble.c). Anybody can connect to the cluster port, so incoming
 * connections get one trouble at a time, and only for a failure that repeats. For the cluster thread,
 * except as noted. */
#ifndef WEFT_CLUSTER_LINK_TLS_WATCH_H
#define WEFT_CLUSTER_LINK_TLS_WATCH_H

#include <stdatomic.h>

#include "base/slice.h"
#include "cluster/membership/table.h"
#include "io/io.h"

struct cluster_thread;

/* For DOCTOR. Any thread reads it. */
struct tls_watch_report {
    _Atomic(const char *) why; /* static; NULL: nothing fails now */
    _Atomic int64_t since_us;  /* monotonic */
    _Atomic uint64_t nodes;    /* members that this node dials and fails with, a bit for each ID */
    _Atomic unsigned node;     /* the one that `why` is about; 0: not a known member */
};

/* Why a connection has failed at the level of TLS, or NULL. `first`: what it has just received, if nothing
 * came before; else empty. */
const char *tls_watch_diagnose(const struct cluster_thread *t, struct io_conn *conn, bool is_dialled,
                               struct slice first);
/* `peer`: the address that was dialled, or the host that has connected. */
void tls_watch_note(struct cluster_thread *t, const struct member_address *peer, bool is_dialled,
                    const char *why);
/* The host at the other end of an accepted connection. Ask at once: a reset connection no longer says. */
void tls_watch_caller(struct io_conn *conn, struct member_address *peer);

#endif
