/* unit: what a unit changes, as commands that a Redis 7.0 understands, and every later Redis and Valkey.
 * With stream-export-extended it also uses the stream commands of Redis 8.8.
 *
 * They are made of the change records (record/record.h) as these are made, since a record does not say all
 * that a command needs: the element beside one that is inserted, the deadline of a field that is counted up.
 * Commands are absolute, like records: nothing depends on the follower's clock or chance. Changes of one kind
 * to one key become one command; a few commands, such as MSET, LREM and RENAME, go as they do between
 * Redis servers instead (store_env.like).
 *
 * What Redis has no command for is done in steps, which nobody sees between MULTI and EXEC:
 *
 *     a list, at an index     LSET puts a mark there, which LINSERT or LREM finds
 *     a stream's entry that   those behind it are deleted, the last ID is set back, and all are added again
 *     comes late, from a peer
 *
 * The SELECT in front of a unit is left to who knows the unit before it (replication/primary/order.h).
 * Pure; the shard that runs the unit. Tests: test/blackbox/migration/followers_test.py. */
#ifndef WEFT_REPLICATION_PRIMARY_UNIT_H
#define WEFT_REPLICATION_PRIMARY_UNIT_H

#include "resp/reply.h"
#include "store/partition.h"

/* Why followers cannot be told what has happened. They have to copy everything again. */
enum feed_loss {
    FEED_WHOLE,     /* they can */
    FEED_NO_MEMORY, /* or too much is on its way */
    FEED_REPLACED,  /* a database was emptied in one partition alone: by a peer, or for a copy */
    FEED_TOO_LATE,  /* a stream's entry has come with more than FEED_LATE_MAX behind it */
};
#define FEED_LATE_MAX 256

struct feed_unit {        /* begins as zeros */
    struct reply out;     /* behind whatever its user has put there; failed: no memory, or its limit */
    uint32_t commands;    /* without SELECT */
    uint32_t expiries;    /* of these, deletions of expired keys */
    bool has_deadlines;   /* of fields: Redis before 7.4 and Valkey before 9 do not know these commands */
    bool has_db;          /* some command needs one: */
    uint8_t first_db, db; /* the first such command, the last one */
    /* The last command, which may get more words. */
    const char *name; /* NULL: there is none */
    size_t head_at, key_at, key_len;
    uint32_t words;
    /* Marks in its list that stand for what was removed: the first and the last one before these indices. */
    char mark[22];
    int64_t marks, first_mark, last_mark, list_len;
    uint64_t removed_group; /* a hash of its names, if that was the last change; else 0 */
};

/* Within the record sink: env->changed is what the record speaks of. */
enum feed_loss feed_unit_add(struct feed_unit *unit, const struct store_env *env,
                             const struct record *record);
/* A command as it is, for this database; FEED_ANY_DB: for none. */
#define FEED_ANY_DB (-1)
void feed_unit_say(struct feed_unit *unit, int db, const struct slice *argv, int argc);
/* All is in `out` afterwards. */
void feed_unit_end(struct feed_unit *unit);
/* Does it need MULTI and EXEC around it? Keys expire independently of each other. */
static inline bool feed_unit_is_transaction(const struct feed_unit *unit)
{
    return unit->commands > 1 && unit->commands > unit->expiries;
}

#define FEED_SELECT_MAX 32
struct slice feed_select(char text[FEED_SELECT_MAX], uint8_t db);

#endif
