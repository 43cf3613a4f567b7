/* Finds keys that need a home: those that clients claim on several nodes.
 *
 * A *claim* is a pop, XREADGROUP, a conditional SET or a script's write, on a key without a home. Shards note
 * the hash of each in a table, and offer a few with their names as samples. Each second the cluster thread
 * sends the samples to its peers (claims_exchange.c). A sample whose hash the receiver has noted within the
 * last minute or two is a *conflict*, and yields a word for `cluster-home-keys`.
 *
 * All tables have a fixed size. A newer hash replaces an older one, so a rare conflict among very many other
 * claims may be missed. Hashes have 48 bits, so false conflicts are negligible.
 *
 * Tests: test/unit/cluster/cluster_claims_test.c, test/blackbox/home/claims_test.py. */
#ifndef WEFT_CLUSTER_HOME_CLAIMS_H
#define WEFT_CLUSTER_HOME_CLAIMS_H

#include <stdatomic.h>

#include "crdt/lattice/codec.h"

#define CLAIMS_HASHES    4096
#define CLAIMS_SAMPLES   32
#define CLAIMS_CONFLICTS 6
#define CLAIMS_NAME_MAX  48 /* bytes that a sample has of its key */
#define CLAIMS_WORD_MAX  (CLAIMS_NAME_MAX + 2)
#define CLAIMS_LASTS_US  INT64_C(900000000) /* a conflict is reported for so long after it was last seen */

struct claims_sample {
    _Atomic uint8_t state; /* a shard fills an empty one, and the cluster thread empties a full one */
    uint8_t len;
    char name[CLAIMS_NAME_MAX];
    uint64_t hash;
};

struct claims_conflict {
    char word[CLAIMS_WORD_MAX]; /* a preset or a pattern, in printable ASCII */
    unsigned peer;
    int64_t since_us, seen_us;
};

struct claims_advice {
    int64_t since_us;
    unsigned peer;  /* of the oldest conflict; 0: there is none */
    char text[436]; /* which keys, and the line to add; printable ASCII */
};

/* All zeros at first. Times are monotonic. */
struct claims {
    _Atomic uint64_t hashes[CLAIMS_HASHES]; /* each with the minute of its last claim in the low bits */
    struct claims_sample samples[CLAIMS_SAMPLES];
    _Atomic uint32_t round;
    _Atomic uint32_t version; /* odd while `advice` changes */
    _Atomic uint64_t advice[sizeof(struct claims_advice) / 8];
    /* The cluster thread's own: */
    char *patterns; /* of cluster-home-keys; or NULL */
    struct claims_conflict conflicts[CLAIMS_CONFLICTS];
    unsigned conflict_count;
    int64_t sends_at_us;
};

/* ---- any thread ---- */
void claims_note(struct claims *claims, uint8_t db, struct slice key, int64_t now_us);
struct claims_advice claims_advice(const struct claims *claims);

/* ---- the cluster thread ---- */
void claims_write_samples(struct claims *claims, struct buffer *out); /* and makes room for new ones */
/* Reads what a peer has written. True: there is a new conflict. */
bool claims_compare(struct claims *claims, unsigned peer, struct reader *samples, int64_t now_us);
void claims_set_patterns(struct claims *claims, struct slice text); /* a change forgets all claims */
void claims_expire(struct claims *claims, int64_t now_us);
void claims_free(struct claims *claims);

#endif
