/* KeyDB's subkey expiries (EXPIREMEMBER) in an RDB file. Two AUX fields for each follow their key:
 *
 *     key and value | "keydb-subexpire-key" member | "keydb-subexpire-when" Unix ms | ...
 *
 * A member whose time has passed is removed. Otherwise a hash field gets the TTL, and a member of a set or
 * sorted set stays without one, which is logged. Like KeyDB, this ignores pairs that name nothing.
 *
 * A `struct subkeys` belongs to one reader of a file, which holds the partitions of its keys. All zero is its
 * initial state. Tests: test/blackbox/migration/keydb_test.py. */
#ifndef WEFT_PERSIST_SHARD_LOAD_SUBKEYS_H
#define WEFT_PERSIST_SHARD_LOAD_SUBKEYS_H

#include "base/buffer.h"
#include "persist/shard/losses.h"

#define SUBKEYS_RDB_VERSION 9 /* the newest that KeyDB writes */

struct subkeys {
    struct partition *partition; /* of the last key; NULL if this reader has not loaded that */
    struct key key;              /* its name is in `name` */
    struct buffer name, member;
    bool has_member, is_counted;
    /* When the file was written; 0 if commands follow it. A cluster member judges sets by this time, so that
     * all imports of one file give the same keys (crdt/partition/derived.h). */
    int64_t written_ms;
    struct losses losses; /* keys with members that keep no TTL */
};

/* The file's next key begins. */
static inline void subkeys_forget_key(struct subkeys *subkeys)
{
    subkeys->partition = NULL;
}

/* That key is being loaded. These two functions return RDB_OK or RDB_NO_MEMORY. */
int subkeys_follow_key(struct subkeys *subkeys, struct partition *partition, const struct key *key);
/* For an AUX field of which subkeys_want_note() is true. The key must have been stored by now. */
int subkeys_take_note(struct subkeys *subkeys, struct slice name, struct slice value);
bool subkeys_want_note(const struct subkeys *subkeys, struct slice name);
/* Logs what was lost, and frees the memory. */
void subkeys_end(struct subkeys *subkeys, const struct shard *shard);

#endif
