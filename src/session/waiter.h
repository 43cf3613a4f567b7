/* waiter: a client that waits, in the middle of a command (BLPOP, XREAD BLOCK, WAIT): the command with its
 * arguments, its places at the keys that it waits for (store/follow.h), and what it is answered in the end.
 *
 * Its session's shard makes it and frees it. Meanwhile it stands in the tables of partitions that any shard
 * may take: who changes one of its keys serves it there and then (shard/wait.c). So:
 *
 *  W1 `places` and `entered` change only while the partition of the place is held.
 *  W2 Who wants to serve it claims it first (WAITER_WAITS to WAITER_CLAIMED): two of its keys may change at
 *     once. A client that has gone, or whose time is over, is given up the same way, and served by nobody.
 *  W3 `reply` is the claimer's until it says WAITER_SERVED, then the session's.
 *  W4 `offer.state` changes only under a claim, or with the partitions of all places held.
 */
#ifndef WEFT_SESSION_WAITER_H
#define WEFT_SESSION_WAITER_H

#include <stdatomic.h>
#include "acl/acl.h"
#include "base/bitmap.h"
#include "base/heap.h"
#include "base/inbox.h"
#include "command/command.h"
#include "session/session.h"
#include "store/follow.h"

enum waiter_state {
    WAITER_WAITS,
    WAITER_CLAIMED,
    WAITER_CLAIMED_LAST, /* ... and given up if there is nothing for it now */
    WAITER_SERVED,
    WAITER_GIVEN_UP
};

/* See shard/offers.h. */
enum offer_state { OFFER_NONE, OFFER_MADE, OFFER_LAPSED, OFFER_ACCEPTED };

struct waiter_offer {
    const _Atomic bool *is_silent; /* of its session's relay; NULL: it is served without an offer */
    struct letter letter;          /* that one was made, to `shard`; it has a reference */
    uint16_t shard;                /* of its session, which never moves */
    uint8_t state;                 /* enum offer_state */
    uint8_t next;                  /* the session's: the state that it sets once it has the partitions, */
    bool has_next;                 /* ... if any */
};

#define WAITER_NOWHERE UINT16_MAX

struct waiter {
    struct heap_node deadline;   /* first member; monotonic us; INT64_MAX: none, and in no heap */
    struct session *session;     /* NULL once the command has ended */
    struct letter letter;        /* that it was served, to another shard */
    _Atomic uint32_t references; /* its session's, and its letter's */
    _Atomic uint16_t shard;      /* where its session waits, else WAITER_NOWHERE */
    _Atomic uint8_t state;       /* enum waiter_state */
    bool with_error;             /* given up by CLIENT UNBLOCK … ERROR */
    bool restarts;               /* given up by wait_restart() */
    bool uses_home;
    bool is_guest;            /* its session has not logged in: SESSION_GUEST */
    enum acl_verdict refused; /* served with an error: its rights were taken away while it waited, */
    size_t refused_at;        /* ... by this argument */
    struct acl_user *user;    /* its session's when it began to wait; a reference */
    const struct command *command;
    struct slice *argv; /* a copy, malloc'ed in one piece */
    int argc;
    uint8_t db;
    struct command_wait wants;
    struct waiter_offer offer;
    struct reply reply;
    struct watermark home_shown;  /* by the reply */
    int64_t took_us;              /* to serve it */
    uint64_t bytes;               /* of memory, without the reply */
    struct bitmap256 partitions;  /* of its places, and `pinned` */
    struct partition *pinned;     /* its target's, with follow_pin(); or NULL */
    uint32_t entered;             /* places that it still has */
    struct follow_place places[]; /* wants.count */
};

#endif
