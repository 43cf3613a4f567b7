/* follow: which keys of a partition are followed, and by whom: transactions that WATCH them, clients that
 * wait for them (BLPOP, XREAD BLOCK). One table for both; it exists only while a key of the partition is
 * followed, so who changes a key that nobody follows pays one test of a pointer.
 *
 * WATCH is by change, not by value: each key has a token that grows whenever it changes, and EXEC, which
 * holds the partitions of the watched keys anyway, compares the tokens it was given with the ones here. No
 * message is sent. Keys are followed by database number, as a client names them: SWAPDB puts another value
 * behind the same name. A key that has died changes when somebody sees it dead or it is removed, whichever
 * comes first: who begins to watch it in between sees no change.
 *
 * Waiting clients have a *place* at each of their keys, in the order in which they came. A change of such a
 * key puts it into the unit's list of ready keys, in the order of the changes; who runs the unit looks there
 * when it ends (shard/wait.c).
 *
 * A chained hash table (malloc: control plane). Threading: the partition's holder. Tests:
 * test/unit/store/store_follow_test.c.
 */
#ifndef WEFT_STORE_FOLLOW_H
#define WEFT_STORE_FOLLOW_H

#include <stdbool.h>
#include <stdint.h>
#include "base/bitmap.h"
#include "base/slice.h"

struct follow_table;
struct followed;
struct reservation;

/* ---- WATCH ---- */

/* Begins (or adds one) to watch; creates the table at need. Returns the token; 0: no memory, nothing has
 * changed. */
uint64_t follow_watch(struct follow_table **table, struct slice key, uint64_t hash, uint8_t db);
/* The token, 0 when the key is not followed. */
uint64_t follow_token(const struct follow_table *table, struct slice key, uint64_t hash, uint8_t db);
/* Takes one watcher away; the last follower of all frees the table. */
void follow_unwatch(struct follow_table **table, struct slice key, uint64_t hash, uint8_t db);
uint64_t follow_watched(const struct follow_table *table); /* keys, each once; 0 for NULL */
/* A write of another node is merged into the key. If the value stays the same, WATCH sees no change. */
void follow_note_merge(struct follow_table *table, struct slice key, uint64_t hash, uint8_t db);
/* Of a watched key: like its token, but it also grows with each merge. */
uint64_t follow_version(const struct follow_table *table, struct slice key, uint64_t hash, uint8_t db);

/* ---- waiting ---- */

/* A client's place at one of its keys. The caller's memory; it stays until follow_leave. */
struct follow_place {
    struct follow_place *next, *previous;
    struct followed *key;
    void *owner;
    int target;               /* a partition that serving the client takes as well (BLMOVE); -1: none */
    bool absence;             /* it is served, too, when the key has gone */
    uint16_t partition_index; /* of the key (keyspace.h) */
};

/* The last place at this key; the members from `owner` on are set. False: no memory, nothing has changed. */
bool follow_wait(struct follow_table **table, struct slice key, uint64_t hash, uint8_t db,
                 struct follow_place *place);
void follow_leave(struct follow_table **table, struct follow_place *place);
/* Adds the keys that clients wait for, each once, and those of them that some wait for to go. */
void follow_count_awaited(const struct follow_table *table, uint64_t *keys, uint64_t *absences);
/* Does anybody here wait for the key to go? */
bool follow_awaits_absence(const struct followed *key);
/* Partitions that serving those who wait here may take, beyond this one. NULL: none. */
const struct bitmap256 *follow_targets(const struct follow_table *table);
/* Counts one of these, or none for -1. A place does that for its own. False: no memory. */
bool follow_add_target(struct follow_table *table, int target);
void follow_drop_target(struct follow_table *table, int target);

#define FOLLOW_ANY_DB (-1)
/* A key with this hash that clients wait for, or NULL. `table` may be NULL. */
struct followed *follow_find_awaited(const struct follow_table *table, uint64_t hash, int db);
/* Where the key keeps its reservation (shard/reservations.h): one allocation, or NULL. */
struct reservation **follow_reservation(struct followed *key);
/* Keeps the table in existence until follow_unpin(). False: no memory. */
bool follow_pin(struct follow_table **table);
void follow_unpin(struct follow_table **table);

/* Awaited keys that a unit has changed, the first one first, each once. Zeros: none. */
struct follow_ready {
    struct followed *first, *last;
};

/* The next one, out of the list; it stays until follow_done, whoever leaves. NULL: none is left. */
struct followed *follow_next_ready(struct follow_ready *ready);
struct follow_place *follow_places(const struct followed *key); /* the one who came first; NULL: none */
struct slice follow_name(const struct followed *key, uint64_t *hash, uint8_t *db);
uint16_t follow_partition_index(const struct followed *key); /* as its places gave it */
void follow_done(struct follow_table **table, struct followed *key);

/* ---- changes; `table` may be NULL, and `ready` where those who wait have nothing to gain ---- */

void follow_touch(struct follow_table *table, struct follow_ready *ready, struct slice key, uint64_t hash,
                  uint8_t db);
/* Those who wait for the key look again, though it has not changed. */
void follow_wake(struct follow_table *table, struct follow_ready *ready, struct slice key, uint64_t hash,
                 uint8_t db);
void follow_wake_key(struct follow_ready *ready, struct followed *key); /* the same */
/* The key is dead, but stays for a while (CLIENT PAUSE): this is its change, and no longer its removal. Or it
 * lives after all, as the clock went back. */
void follow_see(struct follow_table *table, struct slice key, uint64_t hash, uint8_t db, bool is_dead);
/* The key is removed: a change, but where it had been seen dead. */
void follow_bury(struct follow_table *table, struct follow_ready *ready, struct slice key, uint64_t hash,
                 uint8_t db);
/* Calls back for every followed key of a database; true: it has changed (FLUSHDB, SWAPDB decide key by key).
 */
void follow_each(struct follow_table *table, struct follow_ready *ready, uint8_t db,
                 bool (*has_changed)(void *context, struct slice key, uint64_t hash), void *context);
void follow_destroy(struct follow_table *table);

#endif
