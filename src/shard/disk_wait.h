/* How an administrator's command waits for the disk without blocking a shard.
 *
 * The command is a scatter (shard.h), and shard 0 does its work. Where that needs the disk, shard 0 leaves
 * its part unanswered, serves other clients, and looks again in each iteration. The client waits as for any
 * scatter: also in a transaction or script, and its session outlasts a closed connection and delays a stop.
 * So the scatter's argument is valid until the work has ended, and each client has at most one wait.
 *
 * Tests: test/blackbox/cluster/hung_disk_test.py. */
#ifndef WEFT_SHARD_DISK_WAIT_H
#define WEFT_SHARD_DISK_WAIT_H

#include "shard/service.h"

#define DISK_WAIT_POLL_US 1000

/* As the last thing in a scatter_run on shard 0: calls `resume` in a later iteration. That may wait again. */
void disk_wait(struct scatter_part *part, scatter_run *resume);
/* Before a wait that only concerns the reply, if shard 0 was asked first: the others are asked meanwhile. */
void disk_wait_let_others_answer(struct shard *shard, struct scatter_part *part);

/* Blocking file operations, which a helper thread runs. Jobs run one at a time from `prepare` to `finish`, in
 * the order of their commands, so none overtakes another or works with outdated copies. */
struct disk_job {
    void (*prepare)(struct shard *shard, struct disk_job *job); /* copies all that `file.run` needs */
    struct io_file_job file;
    void (*finish)(struct shard *shard, struct disk_job *job, struct scatter_part *part);
    int result; /* of `file.run` */
    /* Private, and zero at first. */
    struct file_wait wait;
    bool has_run;
};

/* Like disk_wait(). */
void disk_wait_for_job(struct shard *shard, struct scatter_part *part, struct disk_job *job);
bool disk_wait_has_job(const struct shard *shard); /* between its `prepare` and its `finish` */

#endif
