/* The secrets by which the two ends of a link know each other: cluster-secret, and during a rotation
 * cluster-secret-previous. A link is trusted while its ends have one of them in common.
 *
 * A proof is an HMAC-SHA256 by one secret over both greetings and the side that gives it, so it is good for
 * one connection and direction. When a node's secrets change, it proves them again on each open link:
 *
 *     LINK_SECRETS   a proof for each of the sender's secrets
 *
 * So a rotation closes no link, and a node that has only a retired secret loses its links.
 *
 * Line ends after a secret are no part of the key.
 *
 * Tests: test/blackbox/cluster/secret_rotation_test.py, test/blackbox/config/secret_line_ends_test.py. */
#ifndef WEFT_CLUSTER_LINK_SECRETS_H
#define WEFT_CLUSTER_LINK_SECRETS_H

#include "base/buffer.h"
#include "config/config.h"
#include "io/hmac.h"

#define SECRETS_MAX 2

struct cluster_link;

/* One allocation, for free(). */
struct secrets {
    unsigned count;
    struct slice of[SECRETS_MAX]; /* the current one first */
    char bytes[];
};

struct link_trust {
    uint8_t proofs[SECRETS_MAX][HMAC_BYTES]; /* the peer's latest */
    unsigned proof_count;
    bool owes_proofs;
    int64_t doubted_us; /* since when none of `proofs` fits; 0: one does */
};

struct secrets *secrets_create(const struct config *config); /* NULL: no memory */

void secrets_write_proof(struct cluster_link *link, unsigned secret);
void secrets_write_proofs(struct cluster_link *link); /* one for each secret */
/* Remembers the peer's proofs. Returns the newest of this node's secrets that one of them fits, or -1. */
int secrets_take_proofs(struct cluster_link *link, struct slice proofs);

#endif
