/* The source of LOAD STAGE ARCHIVE: it starts and watches the thread of archive/job.h. See loader.h. */
#include "load/loader.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/moment.h"
#include "load/archive/job.h"

#define TIME_TEXT_MAX 64

struct archive_source {
    struct loader_source source;
    int64_t time_ms;
    struct archive_job job;
};

static void release(struct archive_job *job)
{
    if (job->blocks) job->blocks->close(job->blocks);
    if (job->io) job->node->host.io_destroy(job->node->host.context, job->io);
    if (job->reader) archive_destroy(job->reader);
    scratch_store_free(&job->store);
    atomic_store(&job->state, ARCHIVE_JOB_ENDED);
}

static void run_job(void *argument)
{
    struct archive_job *job = argument;
    if (archive_job_fetch(job)) {
        atomic_store(&job->state, ARCHIVE_JOB_CONVERTS);
        archive_job_convert(job);
    }
    release(job);
}

static bool start_job(struct shard *shard, struct archive_job *job, int64_t time_ms)
{
    const struct config *config = shard_config(shard);
    struct node *node = job->node = shard_node(shard);
    int error = 0;
    scratch_store_init(&job->store, node, config->stream_idmp_duration_s, config->stream_idmp_maxsize);
    memcpy(job->directory, node->log->folder, sizeof job->directory);
    job->blocks = io_scratch_open(shard_io(shard), job->directory);
    job->rdb = io_scratch_open(shard_io(shard), job->directory);
    if (!job->blocks || !job->rdb) return archive_job_fail(job, "cannot create a file in the data directory");
    job->io = node->host.io_create(node->host.context, &error);
    if (!job->io) return archive_job_fail(job, strerror(-error));
    if (!archive_job_open_reader(job, config, time_ms)) return false;
    atomic_store(&job->state, ARCHIVE_JOB_FETCHES);
    error = node->host.thread_start(node->host.context, NODE_HELPER_LOAD, job->io, run_job, job);
    return !error || archive_job_fail(job, "cannot start a thread");
}

static enum loader_pace stage(struct loader *loader)
{
    struct archive_source *own = OWNER_OF(loader->source, struct archive_source, source);
    struct archive_job *job = &own->job;
    switch (atomic_load(&job->state)) {
    case ARCHIVE_JOB_IDLE:
        /* There is one such thread at a time. */
        if (loader->ending_sources) return loader_wait(loader, "the end of the previous load");
        if (!start_job(loader->shard, job, own->time_ms)) release(job);
        return LOADER_WORKS;
    case ARCHIVE_JOB_FETCHES: return loader_wait(loader, "the download from the archive");
    case ARCHIVE_JOB_CONVERTS: return loader_wait(loader, "the replay of the archived data");
    case ARCHIVE_JOB_ENDED: break;
    }
    if (job->error[0]) return loader_fail(loader, "cannot stage the archive: %s", job->error);
    const bool has_memory = spill_adopt(&loader->file.spill, job->rdb, job->rdb_bytes);
    loader->file.bytes = loader->file.total_bytes = job->rdb_bytes;
    job->rdb = NULL;
    return has_memory ? LOADER_DONE : loader_fail(loader, "out of memory");
}

static void describe(const struct loader *loader, struct loader_status *status)
{
    const struct archive_job *job = &OWNER_OF(loader->source, struct archive_source, source)->job;
    if (loader->machine.step != LOADER_STAGING) return;
    status->bytes = atomic_load(&job->fetched_bytes);
    if (atomic_load(&job->state) < ARCHIVE_JOB_CONVERTS) return;
    status->total_bytes = status->bytes;
    status->bytes = status->bytes * atomic_load(&job->converted) / PARTITION_COUNT;
}

static bool end(struct shard *shard, struct loader_source *source, bool is_last)
{
    struct archive_source *own = OWNER_OF(source, struct archive_source, source);
    const int state = atomic_load(&own->job.state);
    atomic_store(&own->job.is_cancelled, true);
    /* Helper threads have ended before a shard is destroyed. */
    if (!is_last && state != ARCHIVE_JOB_IDLE && state != ARCHIVE_JOB_ENDED) return false;
    if (own->job.rdb) own->job.rdb->close(own->job.rdb);
    free(own);
    return true;
}

static const struct loader_source_calls archive_calls = {.stage = stage, .end = end, .describe = describe};

static bool read_time(struct slice word, int64_t *time_ms)
{
    char text[TIME_TEXT_MAX];
    if (slice_is_word(word, "latest")) return true;
    snprintf(text, sizeof text, "%.*s", (int)word.len, word.ptr);
    return strlen(text) == word.len && moment_read(text, time_ms) && *time_ms > 0;
}

const char *loader_stage_archive(struct loader *loader, struct slice time)
{
    int64_t time_ms = 0;
    if (!read_time(time, &time_ms))
        return "the time must be `latest`, one such as 2026-11-23T04:05:06Z, or a Unix time in seconds";
    if (!shard_node(loader->shard)->archive) return "this node has no archive-url";
    if (time_ms > io_realtime_us(shard_io(loader->shard)) / 1000) return "that time is in the future";
    struct archive_source *own = calloc(1, sizeof *own);
    if (!own) return "out of memory";
    own->source = (struct loader_source){.calls = &archive_calls, .name = "archive"};
    own->time_ms = time_ms;
    return loader_stage(loader, &own->source, false);
}
