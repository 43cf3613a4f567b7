/* Epochs of the log: log_lane_end and log_lanes_take (src/record/lane.c), and how a writer falls asleep (log_lie_down in
 * src/persist/wal/log.c).
 *
 * Two shards end units; each unit takes the node's epoch while its bit `busy` is on. The writer ends an epoch, sees each lane
 * once without the bit, and takes the lists of that epoch. Claims: it never misses a unit of an epoch that it has taken; a unit
 * that is based on another one has no older epoch; a writer that sleeps is woken by whoever ends a unit. All accesses here are in
 * one total order, as in the code; what a weaker order would allow is what the seeded bugs do.
 * Seeded bugs: READ_EARLY (the epoch is read before the bit is on), LOOK_FIRST (the writer looks at the bits before it ends the
 * epoch), TAKES_BUSY (it does not look), ONE_LIST (units of both epochs go to one list), SLEEPS_BLINDLY (it does not look once more
 * after it has said that it sleeps), TOLD_EARLY (a shard looks whether it sleeps before its bit is on). */
#define SHARDS 2
#define UNITS  2 /* of each shard */
#define ENDED  (SHARDS * UNITS)

byte now = 1;
bool busy[SHARDS], asleep, woken;
byte lists[4];             /* by shard and parity: units that have ended and are not taken */
byte epoch_of[ENDED];      /* of each unit */
byte taken_up_to;          /* epochs that the writer has taken */
byte units, taken;
bool partition_held;
byte partition_epoch;      /* of the last unit that changed the partition that all change */

inline list(shard, epoch)
{
#ifdef ONE_LIST
    at = shard * 2
#else
    at = shard * 2 + epoch % 2
#endif
}

proctype shard(byte me)
{
    byte epoch, at, left = UNITS;
    bool wakes;
    do
    :: left > 0 ->
        left--;
        atomic { !partition_held -> partition_held = true }; /* the unit changes what the others change, too */
#ifdef READ_EARLY
        epoch = now;
#endif
#ifdef TOLD_EARLY
        wakes = asleep;
#endif
        busy[me] = true;
#ifndef READ_EARLY
        epoch = now;
#endif
        assert(epoch >= partition_epoch);
        assert(epoch > taken_up_to); /* that epoch is on its way to the disk: this unit would be missing there */
        partition_epoch = epoch;
        atomic { list(me, epoch); lists[at]++; units++ };
#ifndef TOLD_EARLY
        wakes = asleep;
#endif
        busy[me] = false;
        partition_held = false;
        if
        :: wakes -> asleep = false; woken = true
        :: else
        fi;
        wakes = false; epoch = 0; at = 0
    :: else -> break
    od
}

/* Ends an epoch and takes what belongs to it. */
inline take()
{
#ifdef LOOK_FIRST
    !busy[0]; !busy[1];
#endif
    atomic { ended = now; now++ };
#ifndef LOOK_FIRST
#ifndef TAKES_BUSY
    !busy[0]; !busy[1];
#endif
#endif
    taken_up_to = ended;
    list(0, ended); taken = taken + lists[at]; lists[at] = 0;
    list(1, ended); taken = taken + lists[at]; lists[at] = 0
}

active proctype writer()
{
    byte ended, at, before;
    run shard(0);
    run shard(1);
    do
    :: taken == ENDED -> break
    :: else ->
        take();
        woken = false;
        asleep = true;
        before = taken;
#ifndef SLEEPS_BLINDLY
        take();
#endif
        if
        :: taken != before || taken == ENDED
        :: else -> woken /* a unit that nobody tells of is a deadlock */
        fi;
        asleep = false
    od
}
