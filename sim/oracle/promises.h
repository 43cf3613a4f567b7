/* promises: what the nodes of a cluster rely on (src/cluster/cluster.h), looked at when it is broken. Most of these
 * breaches would show in the data only if something else that is rare happened at the same time.
 *
 *  - A node gives no stamp at or below a time that it has promised.
 *  - Nothing but the copy changes a partition while that comes in.
 *  - A life takes frames only from members that know of it: others do not keep for it what follows.
 *  - Who begins to serve has got each frame of which it holds a change, and so could pass them on.
 *  - Nobody begins a cluster whom a member of one has just refused.
 *
 * Findings count as those of the oracle `peers`. */
#ifndef WEFT_SIM_ORACLE_PROMISES_H
#define WEFT_SIM_ORACLE_PROMISES_H

#include <stdint.h>

struct process;
struct record;

#define PROMISES_REPLICAS 512

/* Of a process, as it was after the last turn of its cluster's actor. All zeros at its start. */
struct promises {
    uint64_t received[PROMISES_REPLICAS]; /* frames */
    uint16_t serves_as;                   /* replica; 0: it does not */
};

void promises_changed(struct process *process, const struct record *record); /* each one, but while it loads */
void promises_look_at(struct process *process);                              /* after each turn of that actor */

#endif
