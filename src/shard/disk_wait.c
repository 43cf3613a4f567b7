/* See disk_wait.h. scatter.c keeps the list of the answers that wait. */
#include "shard/disk_wait.h"

#include "shard/internal.h"

static struct scatter *scatter_of(struct scatter_part *part)
{
    return OWNER_OF(part, struct scatter, parts);
}

void disk_wait(struct scatter_part *part, scatter_run *resume)
{
    CHECK(!part->goes_on && !scatter_of(part)->resume);
    scatter_of(part)->resume = resume;
}

void disk_wait_let_others_answer(struct shard *shard, struct scatter_part *part)
{
    struct scatter *scatter = scatter_of(part);
    CHECK(shard->index == 0);
    if (!atomic_exchange(&scatter->has_led, true) && scatter->asker != 0)
        node_knock_at(shard->node, scatter->asker);
}

/* ---- jobs ---- */

static void note_result(struct shard *shard, struct file_wait *wait, int64_t result)
{
    struct disk_job *job = OWNER_OF(wait, struct disk_job, wait);
    CHECK(shard->disk_job == job);
    job->result = (int)result;
    job->has_run = true;
}

static void begin_job(struct shard *shard, struct disk_job *job)
{
    shard->disk_job = job;
    job->wait.done = note_result;
    job->prepare(shard, job);
    if (!io_file_job_begin(shard->io, &job->file, &job->wait))
        note_result(shard, &job->wait, job->file.run(shard->io, &job->file));
}

static void advance_job(struct shard *shard, void *argument, struct scatter_part *part)
{
    struct disk_job *job = scatter_of(part)->job;
    if (!shard->disk_job) begin_job(shard, job);
    if (!job->has_run) {
        disk_wait(part, advance_job);
        return;
    }
    job->finish(shard, job, part);
    shard->disk_job = NULL;
}

void disk_wait_for_job(struct shard *shard, struct scatter_part *part, struct disk_job *job)
{
    CHECK(shard->index == 0 && !job->has_run);
    scatter_of(part)->job = job;
    advance_job(shard, NULL, part);
}

bool disk_wait_has_job(const struct shard *shard)
{
    return shard->disk_job != nullptr;
}
