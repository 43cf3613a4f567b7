/* The lease: which node is the home, who votes, and which entries of the home log are committed. It is Raft's
 * election with leases, for nodes that may or may not have a disk. Pure: it does no I/O, reads no clock and
 * does not allocate. The caller moves the entries. A message is the whole state of its sender, so only the
 * newest one matters.
 *
 *                enough free nodes              their votes            it should hand over,
 *                are not ahead of it                                   and has a successor
 *     FOLLOWER ──────────────────────▶ CANDIDATE ──────────▶ HOME ──────────────────────▶ RESIGNING
 *        ▲                                 │ it cannot win,    │ no lease, a higher term, a   │ the successor
 *        │                                 │ a time-out        │ better group, bad health     │ has all; or
 *        └─────────────────────────────────┴───────────────────┴──────────────────────────────┘ a time-out
 *
 * A follower's answer to a heartbeat is a grant: it will not vote for LEASE_US, unless that home steps down.
 * A node that is bound by no grant, adds no entries and has waited LEASE_US after its start is free.
 *
 * A node's *standing* says how much of its own past it knows:
 *
 *     a start without a record   a start with a record    ... and with a whole log
 *     a peer knows better              │                            │
 *          ▼     a home with a lease,  ▼                            ▼     it has all that a home
 *        LOST ─────────────────────▶ TRUSTED                      WHOLE ─────────────────────▶ CURRENT
 *                after the wait        │ its grants count           its votes and                 ▲
 *                                      │                            acknowledgements count        │
 *                                      └──────────────────────────────────────────────────────────┘
 *
 * A candidate needs a majority of the voters in its log whose votes count. Or it needs each voter and member
 * that is not forgotten, whatever they have lost, and these must be a majority of the voters. Founding a
 * group is such an election among nodes that have no log, or one that is detached from its voters.
 *
 * Invariants:
 *  1. The leases of two homes of a group never overlap, if clock rates differ by at most 5 %.
 *  2. A committed entry is in the log of each later home of its group, unless a majority of the voters has
 *     lost state or is forgotten at one time. A home has then been elected with `may_lack_entries`.
 *  3. Only a free node votes or campaigns. It then follows no lower term, unless that term's home proves with
 *     a later lease that the campaign has failed.
 *  4. A campaign is shorter than half the wait after a start, so no vote outlives the memory of it.
 *  5. Voters change one at a time: after the term's first entry and the last change are committed, and the
 *     present voters have granted all of the lease.
 *  6. A node that has not heard of enough free nodes starts no term.
 *  7. A home commits nothing that it does not hold itself.
 *
 * They assume that one process at a time has a node ID, that a node with a log has its member table too, and
 * that nodes which go on as a majority elsewhere are not forgotten. They also assume that an old copy of a
 * disk is recognized by each node that counts its vote or grant, and by a voter if it is the candidate.
 *
 * Each is asserted where it is established and used, and invariants.c checks the state after each step. What
 * depends on a peer's message, the caller's log or a disk is a DCHECK.
 *
 * One thread at a time. Tests: test/unit/cluster/lease_test.c, test/spin/{lease,founding}.pml. */
#ifndef WEFT_CLUSTER_HOME_LEASE_LEASE_H
#define WEFT_CLUSTER_HOME_LEASE_LEASE_H

#include "crdt/lattice/codec.h"
#include "store/home_mark.h"

#define LEASE_US          2000000
#define LEASE_MESSAGE_MAX 256 /* bytes */

/* From best to worst. */
enum lease_health {
    LEASE_SOUND,
    LEASE_CANNOT_WRITE, /* its disk has failed, so it refuses writes */
    LEASE_STALLED,      /* its shards run no commands */
};

/* What the caller knows now. Sets of nodes are words with a bit for each node ID. */
struct lease_facts {
    int64_t now_us;       /* monotonic */
    uint64_t new_group;   /* used if this node founds a group. Not 0; it grows with the wall clock */
    uint64_t members;     /* of the member table, with this node */
    uint64_t forgotten;   /* by the member table. A node that it does not have at all is in neither set */
    uint64_t linked;      /* without this node */
    struct home_mark log; /* this node's newest entry, whether it has made or received it */
                          /* With a term but no group it only ranks the founders: the most advanced wins */
    uint64_t held;        /* the index that it acknowledges; 0: no entry of the log's term */
    uint64_t stored;      /* the index that a restart would find, likewise. It is only passed on */
    uint64_t writer_term; /* in which shards of this node may still add entries; 0: none */
    const uint32_t *priorities; /* by node ID; the lowest should be the home. NULL: all are equal */
    enum lease_health health;
    bool cannot_store_vote; /* with LEASE_CANNOT_WRITE: it would have to be silent in any other term */
    bool has_all_seeds;     /* every seed is this node or is linked */
    bool wants_home;        /* this node is configured with home keys */
    bool is_witness;        /* it should not stay the home */
    bool is_stopping;
    bool acks_after_sync; /* `held` follows soon, so one more entry in the log is worth no message */
    bool hands_over;      /* an operator has asked for another home. True for one step */
};

enum lease_role {
    LEASE_FOLLOWER,
    LEASE_CANDIDATE,
    LEASE_HOME,
    LEASE_RESIGNING, /* it takes no more commands, but still sends its entries */
};

struct lease_peer {
    struct home_mark log; /* as it last said */
    uint64_t held, stored;
    bool may_vote;
};

/* What a node has acknowledged, and the highest term that it has followed or led. */
struct lease_progress {
    uint64_t term, index, followed;
};

/* What a node remembers across restarts, if it has a disk. All zeros: nothing. */
struct lease_record {
    uint64_t group, voters;
    uint64_t promised, followed;
    bool is_trusted;
    struct lease_progress peers[ORIGIN_NODES]; /* by which it recognizes old copies of their disks */
};

/* The result of the last step. */
struct lease_status {
    enum lease_role role;
    uint64_t group;
    uint64_t term;         /* that this node leads, or whose entries it takes; 0: none now */
    uint64_t serving_term; /* of the home that takes commands, as far as this node knows; 0: none */
    bool is_unheard;       /* a follower: its home has not heard it for a lease */
    /* A follower: its home says so. Before it acknowledges the whole log, the caller tests its disk. */
    bool home_cannot_write;
    bool may_vote;   /* its log has all that it has ever acknowledged */
    bool is_current; /* ... and it has caught up with a home since its start */
    /* A follower: an entry of `term` that its home had some time after `home_log_us`, while it had the
     * lease. */
    struct home_mark home_log;
    int64_t home_log_us; /* 0: there is none */
    bool has_old_disk;   /* a peer has shown that it started from an old copy of its disk */
    bool wants_detach;   /* the voters of its log are gone: the caller detaches it, and restarts the lease */
    bool awaits_voters;  /* it has no log, and founds no group before it meets the one that it remembers */
    uint64_t heard;      /* the linked peers whose messages are recent */
    uint64_t stalled;    /* the peers that say so */
    uint64_t dormant;    /* while it has no group: those of `heard` that neither have nor want one */
    /* When the version changes, the caller stores the record or deletes the stored one. Until then it sends
     * no message and adds no entry. */
    struct lease_record record;
    uint64_t record_version;
    /* For LEASE_HOME and LEASE_RESIGNING: */
    bool wants_writer;       /* shards shall add entries in `term`. The first has `group` and `voters` */
    bool may_lack_entries;   /* it was elected after a majority may have lost its state */
    uint64_t voters;         /* if they differ from those of the log, the caller adds an entry with them */
    uint64_t committed;      /* a majority has the entries up to this index; 0 until one of `term` is */
    int64_t serves_until_us; /* no other node can be the home before then, unless it steps down */
    struct lease_peer peers[ORIGIN_NODES];
    uint64_t send_to; /* the nodes that are owed a message */
    int64_t due_us;   /* for the next step, if nothing happens before */
};

struct lease;

/* For a process that has loaded its data. `record` is the stored one, or NULL. `is_whole`: the log has all
 * that the node has ever acknowledged. NULL: no memory. */
struct lease *lease_create(uint64_t origin, int64_t now_us, const struct lease_record *record, bool is_whole);
/* Becomes LOST, but goes on with the serial numbers and stamps that peers know. */
void lease_restart(struct lease *lease, int64_t now_us);
void lease_destroy(struct lease *lease);
const struct lease_status *lease_status(const struct lease *lease);

/* A link that closes must be missing from `linked` in at least one step. After a step in which a home has
 * stepped down, it must send no reply that rests on its lease. */
void lease_step(struct lease *lease, const struct lease_facts *facts);
/* A step with a message of the process `origin`. False: it is malformed, and nothing has changed. */
bool lease_receive(struct lease *lease, const struct lease_facts *facts, uint64_t origin,
                   struct slice message);
/* Writes the message for a node in `send_to`, as of the last step, and returns its length. A message that is
 * not written or is lost does no harm. */
size_t lease_write(struct lease *lease, unsigned node, uint8_t out[LEASE_MESSAGE_MAX]);
void lease_report_to(struct lease *lease, unsigned node); /* adds it to `send_to` */
/* The linked peers that can store, may vote, and have acknowledged the present term's log up to `index`. */
uint64_t lease_find_holders(const struct lease *lease, uint64_t index);

#endif
