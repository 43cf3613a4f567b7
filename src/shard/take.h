/* take: whoever needs a partition takes it, and gives it back when its unit has ended. A *unit* is a command,
 * an EXEC or a script of one session; it runs on the session's own shard, wherever its keys are.
 *
 *   partition->holder   | who waits: 56 bits, one a shard | who holds: 8 bits, shard + 1; 0: free |
 *
 * One partition: one compare-and-swap, one exchange. What is busy is tried again for about a microsecond;
 * then the shard sets its bit in a word that is held (for one that is free there is nothing to wait for),
 * the *session* waits, and the shard goes on with others. Who gives back learns from the exchange who
 * waits, and knocks there (node_knock). Who comes may pass those who wait: a hot key costs no wake-up per
 * command. Two shards that share a bit are knocked at both.
 *
 * Several: in ascending order, so nobody waits in a circle. One that stays busy for some 20 us makes the unit
 * give back what it has, wait for that one alone and begin again; after 10 ms it keeps what it has.
 *
 * All, for a script, which is mostly over in microseconds: its shard says so in one word of the node
 * (node->exclusive), looks until each partition is free once, and marks none. Who takes one meanwhile sees
 * the word behind his exchange, gives back, and waits for that word as for a partition. It lasts within a
 * turn only: a script that has to stand still marks all partitions first.
 *
 * Invariants
 *  T1 Who holds partitions waits only for a higher one. Housekeeping and eviction only try.
 *  T2 Wake-ups, which are system calls, come after the unit's last partition is given back.
 *  T3 A shard that is alone pays nothing atomic, and does not even mark a single partition: it looks
 *     whether a unit that goes on in a later turn holds it. Several are marked, since such units take
 *     theirs so.
 *  T4 `partition->env` is the holder's environment. NULL: nobody holds it. A shard that is alone is in all; a
 *     script that has all puts it into those that it uses.
 *  T5 A partition's exchange and the look at node->exclusive, and the other way round, are in one total order
 *     (seq_cst): one of the two sees the other.
 *
 * Model: test/spin/take.pml. Tests: test/blackbox/shards/concurrency_test.py, the simulator.
 */
#ifndef WEFT_SHARD_TAKE_H
#define WEFT_SHARD_TAKE_H

#include "session/session.h"
#include "shard/shard.h"

#define TAKE_HOLDER 0xffu

/* ---- the slow paths ---- */
/* Busy: tries again for about a microsecond. False: it stays busy, or this shard itself holds it. */
bool take_insist(struct shard *shard, struct partition *partition);
bool take_or_wait(struct shard *shard, struct session *session, struct partition *partition);
/* The partition is busy: the session waits for it (SESSION_WAITS_PARTITION). False: it is free by now. */
bool take_wait(struct shard *shard, struct session *session, uint16_t partition);
/* Somebody has knocked: sessions whose partition is free run again, the others ask again. */
void take_wake(struct shard *shard);

/* ---- several ---- */
/* True: the session holds all of `wanted`. False: it waits, and perhaps holds some already. */
bool take_several(struct shard *shard, struct session *session, const struct bitmap256 *wanted);
/* Adds every partition that is free now to those that the session holds. It does not wait (T1). */
void take_all_free(struct shard *shard, struct session *session);
/* What a command was admitted by has changed. If it is still collecting its locks, take_give_up(). */
void take_revoke(struct shard *shard, struct session *session);
/* Releases the locks that it has collected. Its command then passes all stages again. */
void take_give_up(struct shard *shard, struct session *session);
/* Releases its locks for some iterations, in which its command counts as collecting them. */
void take_set_aside(struct shard *shard, struct session *session);
bool take_has_held(const struct shard *shard); /* does an operation keep partitions across iterations? */
/* Gives back all that the session holds, but for what take_keep keeps. */
void take_end(struct shard *shard, struct session *session);
/* ... that it held: it has gone. */
void take_end_all(struct shard *shard, const struct bitmap256 *held);

/* This shard has become the only actor, or is not any more; it is called while no other one runs. */
void take_set_alone(struct shard *shard, bool alone);

/* ---- all, within this turn ---- */
/* For a script of a shard that is not alone. False: somebody keeps one, take several. */
bool take_all(struct shard *shard);
/* It uses these from now on. */
void take_use(struct shard *shard, const struct bitmap256 *used);
/* It has to stand still: its session holds all, marked. */
void take_mark_all(struct shard *shard, struct session *session);
/* It is over, and has used these. */
void take_end_exclusive(struct shard *shard, const struct bitmap256 *used);

/* The same for any shard, also one that is alone. take_use() names the partitions that are used. */
bool take_everything(struct shard *shard);
void take_leave_everything(struct shard *shard, const struct bitmap256 *used);
/* It has to stand still. It keeps all partitions until take_end_all(), and `unit` keeps what it has changed,
 * so that the operation stays one. */
void take_pause_everything(struct shard *shard, struct session_unit *unit, bool has_paused_before);
void take_resume_everything(struct shard *shard, struct session_unit *unit);
/* Commits the operation so far to the sinks, and keeps the locks. A crash may keep only that part. */
void take_split_operation(struct shard *shard);

/* ---- a range, within this turn: from `first` up to `end`, exclusive ---- */
bool take_try_range(struct shard *shard, unsigned first, unsigned end); /* false: none is held */
void take_leave_range(struct shard *shard, unsigned first, unsigned end);

/* ---- one, within this turn ---- */
/* These two and take_insist() accept any partition of the keyspace, also one that shares a lock. */
bool take_try(struct shard *shard, struct partition *partition);
void take_leave(struct shard *shard, struct partition *partition);

/* The word that says who has the partition. */
static inline uint64_t take_word(const struct node *node, const struct partition *partition)
{
    uint64_t all = atomic_load(&node->exclusive);
    return all ? all : atomic_load(&partition->holder);
}

/* Instead of take_leave(): ends the operation, and keeps the lock for later iterations of this shard. */
void take_pin(struct shard *shard, struct partition *partition, bool was_pinned);
void take_unpin(struct shard *shard, struct partition *partition);

/* Gives it back later: when what was cut there has gone (memory_free). */
void take_keep(struct shard *shard, struct partition *partition);

#endif
