/* How the ends of a repair (crdt/repair/repair.h), which run on shards, use a link of the cluster thread. */
#ifndef WEFT_CLUSTER_REPAIR_PARCEL_H
#define WEFT_CLUSTER_REPAIR_PARCEL_H

#include "base/inbox.h"
#include "base/slice.h"
#include "crdt/lattice/dot.h"

#define PARCEL_CONGESTED_BYTES (1 << 20)
#define PARCEL_ECHO_GAP_US     5000000 /* from the return of an echo to the next (echo.c) */
#define PARCEL_SILENT_ECHOES   5       /* without a parcel; then an exchange is given up */

struct parcel_queue {
    struct letter *first, *last;
    size_t count, bytes;
};

/* The way of parcels to one process, over one link after another (route.c). */
struct parcel_route {
    _Atomic uint32_t references;
    _Atomic bool is_closed;
    _Atomic int64_t unsent_bytes; /* of parcels */
    _Atomic uint32_t echoes;      /* that have returned */
    unsigned node, protocol;
    /* The cluster thread's own. */
    struct parcel_route *next;
    uint64_t origin;
    uint64_t link; /* 0: it waits for one, until `waits_until_us` */
    int64_t waits_until_us;
    uint64_t token;                    /* names it at both ends */
    bool is_flowing;                   /* both ends know where it goes on */
    uint64_t received, forgotten;      /* parcels; the second are those sent before `kept` */
    struct parcel_queue waiting, kept; /* for the link; sent, and not acknowledged */
    size_t unacked_bytes;
    uint16_t aliases[ORIGINS_MAX]; /* the peer's to ours. Each is written once, before a parcel counts it */
};

enum parcel_kind {
    PARCEL_OPEN,    /* receiver to source: the first messages of an exchange */
    PARCEL_REQUEST, /* ... further ones */
    PARCEL_CANCEL,
    PARCEL_REPLY, /* source to receiver */
    PARCEL_ABORT,
    PARCEL_START,   /* the cluster thread to a partition: receive what the peer's report shows it to lack */
    PARCEL_COMPARE, /* ... receive in any case: anti-entropy */
    PARCEL_DONE,    /* a partition to the cluster thread: one of these two has ended */
    PARCEL_SKIPPED,
    PARCEL_FAILED, /* the bytes say why */
    PARCEL_STALE,  /* it was staged, and has to be made again */
    PARCEL_STAGED, /* it waits before its join (pass.c); one of the four above follows */
};

struct parcel {
    struct letter letter;
    struct parcel_route *route; /* a reference */
    uint64_t exchange;          /* numbered by the receiver's node */
    uint32_t last_alias;        /* of `route`, when it arrived */
    enum parcel_kind kind;
    uint16_t partition;
    bool is_optional; /* PARCEL_OPEN, PARCEL_REPLY: for anti-entropy. PARCEL_ABORT: it only declines that */
    bool needs_idle;  /* PARCEL_COMPARE: the partition was chosen because both reports had the same vector, */
    uint64_t idle_digest; /* ... and this is the digest of the source's */
    /* PARCEL_START, PARCEL_COMPARE: the exchange avoids keeping these waiting for a round trip. */
    bool yields_to_clients;
    bool ignores_moves; /* PARCEL_START, PARCEL_OPEN: only large operations count as ties */
    uint64_t tie;       /* PARCEL_REPLY, PARCEL_STAGED: see pass.c; or 0 */
    size_t len;
    char bytes[];
};

/* NULL: no memory. */
struct parcel_route *parcel_route_create(uint64_t origin, unsigned node);
struct parcel_route *parcel_route_retain(struct parcel_route *route);
void parcel_route_release(struct parcel_route *route); /* may be NULL */

/* NULL: no memory. */
struct parcel *parcel_create(struct parcel_route *route, enum parcel_kind kind, uint16_t partition,
                             uint64_t exchange, struct slice bytes);
void parcel_free(struct parcel *parcel);

#endif
