/* A cluster's identity: its `cluster-name`, and its ID, which is its timeline (persist/archive/timeline.h).
 * Two nodes link only if their IDs are equal, and their names too where both have one.
 *
 *     newcomer.c   takes a named node through membership/founding.h, by probes of its seeds
 *     handshake.c  what a greeting says, who is linked, the alarm, and merges
 *     text.c       the functions for any thread
 *
 * A *probe* is a connection that the membership does not know: it has the link ID 0, and ends with the
 * handshake. Until a node is admitted it has no other, and leaves a standalone server's files unchanged.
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
    uint8_t seed;
    uint16_t cause; /* enum membership_cause of a silent seed, or the errno of storing */
};

struct identity_shared {
    char name[CLUSTER_NAME_MAX]; /* constant; may be empty */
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
    char name[CLUSTER_NAME_MAX];
    uint64_t founders;
    uint8_t stage, flags;               /* struct founding_state; ignored without a name */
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

/* Always true without a name. */
bool identity_has_reached(const struct cluster_thread *t, enum founding_stage stage);
/* While the membership has no links. False: the connection is not taken as a probe. */
bool identity_admits_probe(const struct cluster_thread *t);
void identity_greet(struct cluster_link *link);
bool identity_check(struct cluster_link *link); /* after the peer's proof. False: the link has failed */

/* ---- between newcomer.c and handshake.c ---- */

struct founding_state newcomer_state(const struct cluster_thread *t);
bool newcomer_is_blank(const struct cluster_thread *t); /* it would take any member's ID */
/* `theirs` is NULL if the peer has another name. */
void newcomer_hear(struct cluster_link *link, const struct founding_state *theirs);

#endif
