/* See state_write.h. */
#include "cluster/internal.h"

void state_write_begin(struct cluster_thread *t, struct state_write *write)
{
    const bool may_wait = t->stop_us || t->status->state == MEMBERSHIP_LOADING;
    atomic_store(&write->is_running, true);
    t->state_writes++;
    if ((may_wait && io_loop_may_block(t->io)) || !io_file_job_begin(t->io, &write->job, write))
        state_write_end(t, write, write->job.run(t->io, &write->job));
}

void state_write_end(struct cluster_thread *t, struct state_write *write, int error)
{
    void (*const done)(struct cluster_thread *, int) = write->done;
    CHECK(t->state_writes > 0);
    t->state_writes--;
    t->needs_steps = true;
    write->error = error;
    atomic_store(&write->is_running, false);
    if (done)
        done(t, error);
    else if (!t->stop_us)
        t->host.wake_shards(t->host.context, 1);
}

void state_write_hand_over(struct cluster *cluster, struct state_write *write)
{
    CHECK(!write->done && !atomic_load(&cluster->handed_write));
    atomic_store(&write->is_running, true);
    atomic_store(&cluster->handed_write, write);
    cluster_wake(cluster);
}

static void take_handed(struct cluster_thread *t)
{
    if (UNLIKELY(atomic_load(&t->shared->handed_write) != NULL))
        state_write_begin(t, atomic_exchange(&t->shared->handed_write, NULL));
}

const struct cluster_protocol state_write_protocol = {.step = take_handed};
