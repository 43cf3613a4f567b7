/* A session token: what a client may have seen on one node, as a word that it takes to another (SESSION
 * TOKEN, SESSION WAIT).
 *
 *     token = base64url of: checksum | { origin u64 | version | position }*
 *
 * The checksum also covers the cluster's ID, so what is no token, or another cluster's, is found out. A
 * made-up token can only make its client wait.
 *
 * Pure. Tests: test/unit/cluster/cluster_token_test.c. */
#ifndef WEFT_CLUSTER_CAUSAL_TOKEN_H
#define WEFT_CLUSTER_CAUSAL_TOKEN_H

#include "base/slice.h"
#include "base/varint.h"

#define TOKEN_ENTRIES_MAX 256

struct token_entry {
    uint64_t origin, position;
    uint64_t
        version; /* of its node's entry in the member table; a later one tells whether the origin has ended */
};

struct token {
    uint32_t count;
    struct token_entry entries[TOKEN_ENTRIES_MAX];
};

#define TOKEN_ENTRY_MAX (8 + 2 * VARINT_MAX)
#define TOKEN_TEXT_MAX  ((4 + TOKEN_ENTRIES_MAX * TOKEN_ENTRY_MAX) * 4 / 3 + 2)

/* Returns the text's length. */
size_t token_write(const struct token *token, uint64_t cluster, char text[TOKEN_TEXT_MAX]);
/* False: it is none of this cluster. */
bool token_read(struct token *token, uint64_t cluster, struct slice text);

#endif
