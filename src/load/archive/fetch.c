/* Downloads the archived blocks, and notes where each partition's are. See job.h. */
#include "load/archive/job.h"

#include <stdio.h>

#define CHECK_BYTES (16U << 20) /* from one look at the free space to the next */

bool archive_job_fail(struct archive_job *job, const char *error)
{
    if (!job->error[0]) snprintf(job->error, sizeof job->error, "%s", error);
    return false;
}

static bool has_room(struct archive_job *job, size_t len)
{
    job->unchecked_bytes += len;
    if (job->unchecked_bytes < CHECK_BYTES) return true;
    job->unchecked_bytes = 0;
    const int64_t left = io_disk_free(job->io, job->directory);
    return left < 0 || (uint64_t)left >= ARCHIVE_JOB_SPARE_BYTES + len;
}

static void extend(struct block_range *range, uint64_t at, uint64_t len)
{
    if (!range->end) range->begin = at;
    range->end = at + len;
}

static bool store_blocks(void *context, bool is_snapshot, const uint8_t *blocks, size_t len,
                         char why[ARCHIVE_SENTENCE_MAX])
{
    struct archive_job *job = context;
    CHECK(job->sum.states < ARRAY_LEN(job->states));
    struct fetched_state *state = &job->states[job->sum.states];
    if (!has_room(job, len) || !job->blocks->append(job->blocks, blocks, len)) {
        snprintf(why, ARCHIVE_SENTENCE_MAX, "the data directory (`dir`) has no room for the download");
        return false;
    }
    const uint64_t offset = atomic_fetch_add(&job->fetched_bytes, len);
    if (!is_snapshot) {
        extend(&state->wal, offset, len);
        return true;
    }
    if (!job->sum.states) job->snapshot_bytes += len;
    struct log_block block;
    for (size_t at = 0; at < len; at += sizeof block + block.bytes) {
        memcpy(&block, blocks + at, sizeof block);
        if ((block.kind == LOG_BLOCK_IMAGE || block.kind == LOG_BLOCK_IMAGED) &&
            block.partition < PARTITION_COUNT)
            extend(&state->snapshot[block.partition], offset + at, sizeof block + block.bytes);
    }
    return true;
}

static void end_state(void *context, const struct outline_sum *sum)
{
    struct archive_job *job = context;
    if (sum->states == job->sum.states) job->states[sum->states] = (struct fetched_state){0};
    job->sum = *sum;
}

static void say(void *context, enum config_log level, const char *sentence)
{
    const struct node_host *host = &((struct archive_job *)context)->node->host;
    if (host->log) host->log(host->context, level, sentence);
}

bool archive_job_open_reader(struct archive_job *job, const struct config *config, int64_t time_ms)
{
    const struct archive_host host = {.context = job,
                                      .environment = job->node->host.environment,
                                      .say = say,
                                      .play = store_blocks,
                                      .end_state = end_state,
                                      .download_ms = time_ms,
                                      .maxmemory_bytes = config->maxmemory_bytes};
    char error[ARCHIVE_SENTENCE_MAX];
    job->reader = archive_create(&host, job->io, config, NULL, NULL, error);
    return job->reader || archive_job_fail(job, error);
}

bool archive_job_fetch(struct archive_job *job)
{
    bool is_stopped = false;
    while (archive_get_up(job->reader, archive_lie_down(job->reader))) {
        if (is_stopped || !atomic_load(&job->is_cancelled)) continue;
        archive_stop(job->reader, false);
        is_stopped = true;
    }
    const bool is_whole = archive_start(job->reader) == ARCHIVE_START_GOES_ON ||
                          archive_job_fail(job, is_stopped ? "cancelled" : archive_refusal(job->reader));
    archive_destroy(job->reader);
    job->reader = NULL;
    return is_whole;
}
