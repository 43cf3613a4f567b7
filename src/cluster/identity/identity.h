/* A cluster's identity: its `cluster-name`, and its ID, which is its timeline (persist/archive/timeline.h).
 * Two nodes link only if their IDs are equal, and their names too where both have one.
 *
 *     newcomer.c   takes a new node through membership/founding.h, by probes of its seeds
 *     handshake.c  what a greeting says, who is linked, the alarm, and merges
 *     text.c       the functions for any thread
 *
 * A *probe* is a connection that the membership does not know: it has the link ID 0, and ends with the
 * handshake. Until a node is admitted it has no other.
 *
 * A node without a name and without other seeds founds a cluster alone. While it has had neither a key nor a
 * peer it is *vacant*: if it meets another cluster's member, it stops serving and is a new node again.
 *
 * Tests: test/blackbox/cluster/cluster_name_test.py, the simulator's oracle `founding`. */
#ifndef WEFT_CLUSTER_IDENTITY_IDENTITY_H
#define WEFT_CLUSTER_IDENTITY_IDENTITY_H

#include <stdatomic.h>

#include "cluster/membership/founding.h"

#define CLUSTER_NAME_MAX   64 /* with the NUL */
#define IDENTITY_WAIT_TEXT 256

struct identity_wait {
    alignas(4) uint8_t reason; /* enum founding_wait */
    uint8_t seed;              /* or the ID of the node whose share it waits for */
    uint8_t cause;             /* enum membership_cause of a silent seed, or the errno of storing */
    bool may_force;            /* struct founding_decision */
};

struct identity_shared {
    /* Constant. */
    char name[CLUSTER_NAME_MAX]; /* may be empty */
    struct member_address seeds[MEMBERSHIP_SEEDS_MAX];
    unsigned seed_count;
    /* To the cluster thread. */
    _Atomic bool is_restored; /* this start has taken its data from the archive */
    _Atomic bool wants_creation, wants_merge;
    _Atomic uint64_t merge_id;
    /* From it. */
    _Atomic uint8_t stage; /* enum founding_stage */
    _Atomic struct identity_wait wait;
    _Atomic int64_t split_since_us; /* monotonic: since when a node in reach has another ID; 0: none has */
    _Atomic uint64_t other_id;
};

struct identity_greeting {
    /* Protocol 12 has other fields in place of these four, and ignores them all if `zero` is 0. */
    uint64_t source, zero;
    struct bitmap256 partitions;
    uint8_t unused[104];
    char name[CLUSTER_NAME_MAX];
    uint64_t founders;
    uint8_t stage, flags;               /* struct founding_state; protocol 12 ignores them without a name */
    uint64_t merged_id, merged_members; /* its cluster before a CLUSTER MERGE; no members: there was none */
} __attribute__((packed));

struct cluster;
struct cluster_link;
struct cluster_thread;

/* ---- any thread ---- */

bool identity_is_valid_name(struct slice name); /* it may be empty */
const char *identity_stage_name(enum founding_stage stage);
/* A sentence with the remedy, in printable ASCII. It is empty on a member. Returns `text`. */
const char *identity_describe_wait(const struct cluster *cluster, char text[IDENTITY_WAIT_TEXT]);

/* ---- the cluster thread ---- */

bool identity_is_member(const struct cluster_thread *t);
/* A founder whose member table lacks the holder of a share must neither serve, nor store that table. */
bool identity_lacks_share(const struct cluster_thread *t);
/* It has no link, and a member's place is taken by another cluster's node. So its disk is probably from
 * before a restore, and it must not begin to serve. */
bool identity_seems_replaced(const struct cluster_thread *t);
/* While the membership has no links. False: the connection is not taken as a probe. */
bool identity_admits_probe(const struct cluster_thread *t);
void identity_greet(struct cluster_link *link);
bool identity_check(struct cluster_link *link); /* after the peer's proof. False: the link has failed */

/* ---- between newcomer.c and handshake.c ---- */

struct founding_state newcomer_state(const struct cluster_thread *t);
bool newcomer_takes_any_id(
    const struct cluster_thread *t); /* it is no member, and has none from its archive */
bool newcomer_is_vacant(const struct cluster_thread *t);
void newcomer_begin_again(struct cluster_thread *t,
                          const struct founding_state *member); /* if it is vacant */
/* `theirs` is NULL if the peer has another name. */
void newcomer_hear(struct cluster_link *link, const struct founding_state *theirs);

#endif
