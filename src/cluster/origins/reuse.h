/* Reusing origins, so that vectors and the table of aliases stop growing with the number of restarts.
 *
 * Once the data names `origins_kept` origins, a start makes its dots as an origin of its node that ended long
 * ago. A newer dot tells everybody that its maker has seen all older ones of that origin, so the start must
 * have them all, and no other process may use the origin. Both hold once the roster is settled: all members
 * agree on who runs, and this node has all that they have.
 *
 *     roster settled ─▶ claim in the member table ─▶ roster settled, with the claim ─▶ partitions reuse it
 *
 * A node goes through its origins in the order of their IDs, and skips the more recently used half. The
 * member table holds its place, even if the changes of a start have reached nobody.
 *
 * A starting node waits for this for `cluster-start-wait-ms`. Whatever it writes before, and in a partition
 * that it has not caught up with, has the start's own origin, which later starts can reuse in turn. Close to
 * ORIGINS_MAX it waits for as long as it takes.
 *
 * The same claim lets a running node go on with an origin that is new. That needs no settled roster, since
 * nobody has any dot of it. Placement uses it for a partition whose earlier writes are out of reach.
 *
 * Any old state still merges, but for changes that no member had when their origin was reused: those count as
 * seen and removed. Tests: the simulator's setting `origins`, and `make restarts`. */
#ifndef WEFT_CLUSTER_ORIGINS_REUSE_H
#define WEFT_CLUSTER_ORIGINS_REUSE_H

#include <stdint.h>

struct cluster_thread;

bool reuse_lets_serve(struct cluster_thread *t); /* if not, it calls cluster_serve() later */
bool reuse_holds_serving(const struct cluster_thread *t);
uint64_t reuse_earlier_time(const struct cluster_thread *t); /* of the newest dot from before this start */
/* Will a partition that this node gains be able to reuse an origin in a moment? */
bool reuse_is_near(const struct cluster_thread *t);
/* Has every partition make its dots with a new origin, once it has left `reuses`. False: not now. */
bool reuse_new_origin(struct cluster_thread *t);
bool reuse_is_switching(const struct cluster_thread *t); /* some may still use the origin before that */

#endif
