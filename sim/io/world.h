/* The simulated world: a backend of io/io.h.
 *
 * Everything runs in the caller's thread; virtual time moves only in io_sim_step(). Every delivery is delayed
 * and ordered by the seed. The trace hash is a rolling hash over (time, event, node, io, bytes) of everything
 * delivered.
 *
 * The world returned here is the node "node-0", too: io_create() on it makes an io of that node. A node is
 * what shares a disk and an address: "node-name" or 10.0.0.1, 10.0.0.2 … in order of creation. Any other
 * address (127.0.0.1) means the own node's listener on that port, or else the first node's that has one.
 *
 * Faults, partitions, crashes and clocks: sim/io/sim_fault.h. */
#ifndef WEFT_SIM_IO_WORLD_H
#define WEFT_SIM_IO_WORLD_H

#include "io/world.h"

struct io_world *io_sim_world_create(uint64_t seed);
/* The node of that name, made when there is none: give it to the node's program as its world. It lives as
 * long as the first world; io_world_destroy() on it does nothing, its disk stays for the next start of the
 * program. Destroying the first world ends all; all ios must be destroyed before. */
struct io_world *io_sim_node(struct io_world *world, const char *name);
/* io_wait() on a simulated io never sleeps: it returns what is due at the virtual now. Moves virtual time to
 * the next event or deadline (or to `not_after_us`) and makes it due; false when there was none up to then.
 * INT64_MAX: no limit, and time stays when nothing is to come. */
bool io_sim_step(struct io_world *world, int64_t not_after_us);
int64_t io_sim_now_us(const struct io_world *world);
/* The first half of an io_wait(), for callers that do the other one in a later step: what was submitted is
 * under way, and the io is ready from the deadline on. */
void io_sim_sleep(struct io *io, int64_t deadline_us);
/* For a thread that blocks: where its io_wait() would sleep, it calls `block`, and then returns 0. */
void io_sim_block_with(struct io *io, void (*block)(void *context), void *context);
/* Lets time go on within a turn: each io_monotonic_us() comes `us` after the one before. After the turn its
 * caller asks what that has cost, and may give the io its next turn only so much later. */
void io_sim_look_cost(struct io *io, int64_t us);
int64_t io_sim_turn_cost(struct io *io);
/* The turn's clock goes on by both: its thread has run, and has waited for a CPU. io_usage() adds them up. */
void io_sim_spend(struct io *io, int64_t ran_us, int64_t waited_us);
/* Other threads see its CPU clock advance until then, and at no other time. */
void io_sim_compute(struct io *io, int64_t until_us);
bool io_sim_ready(struct io *io); /* has completions, a wake-up, or its io_wait deadline has passed */
uint64_t io_sim_trace_hash(const struct io_world *world);
void io_sim_trace_note(struct io_world *world, uint64_t word); /* the harness mixes its own events in */

#endif
