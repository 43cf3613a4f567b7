/* The lease: which node is the home, who votes, and which entries of the home log are committed. It is Raft's
 * election with leases, and with nothing on disk. Pure: it does no I/O, reads no clock and does not allocate.
 * The caller moves the entries. A message is the whole state of its sender, so only the newest one matters.
 *
 *                enough free nodes              their votes            it should hand over,
 *                are not ahead of it                                   and has a successor
 *     FOLLOWER ──────────────────────▶ CANDIDATE ──────────▶ HOME ──────────────────────▶ RESIGNING
 *        ▲                                 │ it cannot win,    │ no lease, a higher term,     │ the successor
 *        │                                 │ a time-out        │ a better group               │ has all; or
 *        └─────────────────────────────────┴───────────────────┴──────────────────────────────┘ a time-out
 *
 * A follower's answer to a heartbeat is a grant: it will not vote for LEASE_US, unless that home releases it.
 * A node that is bound by no grant and adds no entries is free. What a node knows of its own past:
 *
 *                   a home with a lease, or one that              all that such a home
 *                   it voted for, after the wait                  had by then
 *     a start ──▶ lost ────────────────────────────▶ trusted ◀──────────────────────▶ may vote
 *     another group                             its grants count      a copy      its votes and entries count
 *
 * A candidate needs a majority of the voters in its log that may vote. Or it needs each voter and member
 * that is not forgotten, whatever they have lost, and these must be a majority of the voters.
 *
 * Invariants:
 *  1. The leases of two homes of a group never overlap, if clock rates differ by at most 5 %.
 *  2. A committed entry is in the log of each later home of its group, unless a majority of the voters has
 *     lost state or is forgotten at one time.
 *  3. Only a free node votes or campaigns. It then follows no lower term, unless that term's home proves with
 *     a later lease that the campaign has failed.
 *  4. A campaign is shorter than half the wait after a start, so no vote outlives the memory of it.
 *  5. Voters change one at a time: after the term's first entry and the last change are committed, and the
 *     present voters have granted all of the lease.
 *  6. A node that has not heard of enough free nodes starts no term.
 *
 * They assume that one process at a time has a node ID, that a node with a log has its member table
 * too, and that nodes which go on as a majority elsewhere are not forgotten.
 *
 * One thread at a time. Tests: test/unit/cluster/lease_test.c, test/spin/lease.pml. */
#ifndef WEFT_CLUSTER_HOME_LEASE_LEASE_H
#define WEFT_CLUSTER_HOME_LEASE_LEASE_H

#include "crdt/lattice/codec.h"
#include "store/home_mark.h"

#define LEASE_US          2000000
#define LEASE_MESSAGE_MAX 256 /* bytes */

/* What the caller knows now. Sets of nodes are words with a bit for each node ID. */
struct lease_facts {
    int64_t now_us;       /* monotonic */
    uint64_t new_group;   /* used if this node founds a group. Not 0; it grows with the wall clock */
    uint64_t members;     /* of the member table, with this node */
    uint64_t forgotten;   /* by the member table. A node that it does not have at all is in neither set */
    uint64_t linked;      /* without this node */
    struct home_mark log; /* this node's newest entry, whether it has made or received it */
                          /* With a term but no group it only ranks the founders: the most advanced wins */
    uint64_t writer_term; /* in which shards of this node may still add entries; 0: none */
    bool has_all_seeds;   /* every seed is this node or is linked */
    bool wants_home;      /* this node is configured with home keys */
    bool is_witness;      /* it should not stay the home */
    bool is_stopping;
    bool hands_over; /* an operator has asked for another home. True for one step */
};

enum lease_role {
    LEASE_FOLLOWER,
    LEASE_CANDIDATE,
    LEASE_HOME,
    LEASE_RESIGNING, /* it takes no more commands, but still sends its entries */
};

struct lease_peer {
    struct home_mark log; /* as it last said */
    bool may_vote;
};

/* The result of the last step. */
struct lease_status {
    enum lease_role role;
    uint64_t group;
    uint64_t term;         /* that this node leads, or whose entries it takes; 0: none now */
    uint64_t serving_term; /* of the home that takes commands, as far as this node knows; 0: none */
    bool may_vote;         /* false after a start or during a copy, until it has caught up */
    /* For LEASE_HOME and LEASE_RESIGNING: */
    bool wants_writer;       /* shards shall add entries in `term`. The first has `group` and `voters` */
    uint64_t voters;         /* if they differ from those of the log, the caller adds an entry with them */
    uint64_t committed;      /* a majority has the entries up to this index; 0 until one of `term` is */
    int64_t serves_until_us; /* no other node can be the home before then */
    struct lease_peer peers[ORIGIN_NODES];
    uint64_t send_to; /* the nodes that are owed a message */
    int64_t due_us;   /* for the next step, if nothing happens before */
};

struct lease;

/* For a process that has loaded its data. It counts as having lost state. NULL: no memory. */
struct lease *lease_create(uint64_t origin, int64_t now_us);
/* Loses its state like a new process, but goes on with the serial numbers and stamps that peers know. */
void lease_restart(struct lease *lease, int64_t now_us);
void lease_destroy(struct lease *lease);
const struct lease_status *lease_status(const struct lease *lease);

/* A link that closes must be missing from `linked` in at least one step. */
void lease_step(struct lease *lease, const struct lease_facts *facts);
/* A step with a message of the process `origin`. False: it is malformed, and nothing has changed. */
bool lease_receive(struct lease *lease, const struct lease_facts *facts, uint64_t origin,
                   struct slice message);
/* Writes the message for a node in `send_to`, as of the last step, and returns its length. A message that is
 * not written or is lost does no harm. */
size_t lease_write(struct lease *lease, unsigned node, uint8_t out[LEASE_MESSAGE_MAX]);

#endif
