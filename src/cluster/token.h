/* token: what a client may have seen of the cluster on one node, as a word that it takes to another one
 * (SESSION TOKEN, SESSION WAIT).
 *
 *     token = base64url of: checksum | { replica | round | epoch }*
 *
 * An epoch names all that this replica had changed up to it. The checksum is one over the cluster's id, too:
 * what is no token, or another cluster's, is found out. Whoever makes one up may wait for ever, no more.
 *
 * Pure. Tests: test/unit/cluster_token_test.c. */
#ifndef WEFT_CLUSTER_TOKEN_H
#define WEFT_CLUSTER_TOKEN_H

#include "base/slice.h"
#include "base/varint.h"
#include "cluster/member.h"

struct token_entry {
    uint64_t epoch;
    uint32_t round; /* of the replica's number (struct member) */
    uint16_t replica;
};

struct token {
    uint32_t count;
    struct token_entry entries[MEMBER_REPLICAS]; /* the least replica first */
};

#define TOKEN_ENTRY_MAX (3 + 5 + VARINT_MAX)
#define TOKEN_TEXT_MAX  ((4 + MEMBER_REPLICAS * TOKEN_ENTRY_MAX) * 4 / 3 + 2)

/* Returns the text's length. */
size_t token_write(const struct token *token, uint64_t cluster, char text[TOKEN_TEXT_MAX]);
/* False: it is none of this cluster. */
bool token_read(struct token *token, uint64_t cluster, struct slice text);

#endif
