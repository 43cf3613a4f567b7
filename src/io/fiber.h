/* fiber: a function that runs on a stack of its own and may stand still in the middle.
 *
 * Who lets one go on gets control back when it stops or returns, so control goes to and fro between two
 * stacks and never from fiber to fiber. A fiber that stands still can be dropped: what is on its stack is
 * never run to its end, as after a kill.
 *
 * Each stack lies above a page that nobody may touch; of its memory only what was used counts. Stacks are
 * used again: a program needs as many as stood still at the same time, and one. No global state; one thread
 * per `struct fibers`. Nothing depends on addresses. Who: scripts (shard/script/), and the simulator for
 * whole shards. Tests: test/unit/base/fiber_test.c.
 */
#ifndef WEFT_IO_FIBER_H
#define WEFT_IO_FIBER_H

#include <stdbool.h>
#include <stddef.h>

struct fiber;
struct fibers; /* the stacks, and which of them runs */

struct fibers *fibers_create(size_t stack_bytes); /* of each stack; NULL: no memory */
void fibers_destroy(struct fibers *fibers);       /* with those that stand still */
size_t fibers_stacks(const struct fibers *fibers);

/* Has not run yet: fiber_go_on() begins it. NULL: no memory. */
struct fiber *fiber_begin(struct fibers *fibers, void (*run)(void *argument), void *argument);
/* True when it has returned: then it is no more. */
bool fiber_go_on(struct fiber *fiber);
/* By the one that runs: fiber_go_on() returns false, the next one goes on here. */
void fiber_stop(struct fiber *fiber);
void fiber_drop(struct fiber *fiber);

#endif
