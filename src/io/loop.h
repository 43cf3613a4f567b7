/* A shared event loop: other threads may run its iterations, instead of waking its own thread.
 *
 * Waking a thread costs more than a small iteration. So a *guest* runs the loop itself when it has work for
 * it. The guest that has done so last is the *watcher*: its io_wait() also waits for the loop's sockets and
 * deadline, and runs the loop when one of them is due. A request and its reply then need no second thread.
 *
 *     own thread watches ── a guest asks ──▶ the guest watches ── another guest asks ──▶ that one watches
 *            ▲                                      │
 *            └── it has not called io_wait() for IO_LOOP_STANDBY_US, or the loop is reserved
 *
 * One thread at a time runs the loop, and a guest never waits for that. A guest that hangs or runs a long
 * command delays the loop by at most twice IO_LOOP_STANDBY_US.
 *
 * With an io from io_create(), as in the simulator, only the loop's own thread runs it, and the others wake
 * that. Both ways, iterations happen only while their caller is between two of its own.
 *
 * Tests: test/unit/io/io_loop_test.c. */
#ifndef WEFT_IO_LOOP_H
#define WEFT_IO_LOOP_H

#include "io/world.h"

#define IO_LOOP_STANDBY_US  10000
#define IO_LOOP_RESERVED_US 250000
#define IO_LOOP_ENDED       INT64_MIN

/* Calls io_wait() once with `until_us`, and does what is due. Returns its next deadline, or IO_LOOP_ENDED. */
typedef int64_t io_loop_iteration(void *context, int64_t until_us);

/* An io whose loop can have guests. It uses epoll in any real world, because an io_uring belongs to one
 * thread. All guests must have left before io_destroy(). NULL with *error = -errno. */
struct io *io_create_shared(struct io_world *world, int *error);

/* The loop's own thread. Returns when an iteration has ended the loop. */
void io_loop_run(struct io *io, io_loop_iteration *iterate, void *context);

/* ---- in an iteration ---- */

/* Keeps guests out for IO_LOOP_RESERVED_US, from the next iteration on. For work that is worth a thread. */
void io_loop_reserve(struct io *io);
/* Is this the loop's own thread? If not, the loop is reserved, so that a later attempt succeeds. */
bool io_loop_may_block(struct io *io);

/* ---- other threads. `own` is the caller's io, which can be the guest of one loop ---- */

/* As io_wake(io), but only in the next io_wait() of `own`, which then watches the loop. */
void io_loop_ask(struct io *own, struct io *io);
/* The same if no answer is expected, so another guest that watches goes on doing so. */
void io_loop_notify(struct io *own, struct io *io);
/* Makes `own` the watcher, unless a guest is. For a thread that the loop keeps waking. */
void io_loop_offer(struct io *own, struct io *io);
/* As io_wake(io), at once and without watching. For a thread that may block next. */
void io_loop_help(struct io *io);
/* After the last io_wait() of `own`. */
void io_loop_leave(struct io *own);

#endif
