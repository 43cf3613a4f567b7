/* Writes a member's small files of state on a helper thread, so that a slow disk holds up no event loop.
 *
 * A write has copies of all that it needs, and its owner changes none of them while it runs. While the node
 * starts or stops, and on an io without helpers, a write runs at once.
 *
 * Tests: test/blackbox/cluster/hung_disk_test.py, the simulator. */
#ifndef WEFT_CLUSTER_STATE_WRITE_H
#define WEFT_CLUSTER_STATE_WRITE_H

#include "io/io.h"

struct cluster;
struct cluster_thread;

struct state_write {
    struct io_file_job job;
    void (*done)(struct cluster_thread *t, int error); /* may be NULL */
    _Atomic bool is_running;
    int error; /* of the last one that has ended: 0 or -errno */
};

/* On the cluster thread. */
void state_write_begin(struct cluster_thread *t, struct state_write *write);
void state_write_end(struct cluster_thread *t, struct state_write *write, int error); /* at its IO_FILE */

/* For shard 0, which is woken when it has ended. One at a time. */
void state_write_hand_over(struct cluster *cluster, struct state_write *write);

#endif
