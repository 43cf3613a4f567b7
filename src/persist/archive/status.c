/* What operators learn about the bucket while they wait for it: how far a restore is, whether requests are
 * failing, and properties of the store that need their attention.
 *
 * Progress counts compressed bytes as they arrive. Objects are fetched in parallel and on a slow link all
 * complete at about the same time, so a count of unpacked bytes would stand still until the end.
 * Tests: test/blackbox/archive/cloud_test.py. */
#include "persist/archive/internal.h"

#include <inttypes.h>

#define PROGRESS_US 3000000 /* between two lines in the server log */

/* ---- progress ---- */

void status_begin_restore(struct archive *a)
{
    archive_enter(a, ARCHIVE_RESTORES);
    a->report.restores_us = a->now_us;
    a->fetch.received_bytes = a->recent.len; /* the end of the WAL came with the manifests */
    a->progress_us = a->now_us;
}

uint64_t archive_restore_progress(const struct archive_report *report)
{
    if (report->downloaded_bytes >= report->download_bytes) return report->restore_bytes;
    double share = (double)report->downloaded_bytes / (double)report->download_bytes;
    uint64_t bytes = (uint64_t)(share * (double)report->restore_bytes);
    return bytes > report->restored_bytes ? bytes : report->restored_bytes;
}

static void report_progress(struct archive *a)
{
    struct archive_report *report = &a->report;
    uint64_t done = a->fetch.received_bytes + bucket_arriving_bytes(a->bucket);
    if (report->state == ARCHIVE_RESTORES) {
        if (done > report->download_bytes) done = report->download_bytes; /* the total leaves out headers */
        if (done > report->downloaded_bytes) report->downloaded_bytes = done; /* a retry does not go back */
    }
    if (a->now_us < a->progress_us + PROGRESS_US) return;
    a->progress_us = a->now_us;
    if (report->state == ARCHIVE_RESTORES)
        archive_say(a, CONFIG_LOG_NOTICE, "Restoring: %" PRIu64 " of %" PRIu64 " bytes downloaded (%.0f %%)",
                    report->downloaded_bytes, report->download_bytes,
                    100 * (double)report->downloaded_bytes / (double)(report->download_bytes + 1));
    else if (done && (a->fetch.next < a->fetch.end || a->main.awaits_bucket))
        archive_say(a, CONFIG_LOG_NOTICE, "Reading the archive's manifests: %" PRIu64 " bytes downloaded",
                    done);
}

/* ---- failures ---- */

void status_note_answer(struct archive *a, const struct call *call)
{
    for (int i = 0; i < ARCHIVE_WINDOW; i++)
        if (call == &call->archive->fetch.calls[i])
            call->archive->fetch.received_bytes += call->request.data_len;
    a->report.failing_since_us = 0;
    a->checked_outage_failures = bucket_stats(a->bucket)->failures;
}

/* A DELETE that fails costs money, but holds up neither a start nor shipping. */
void status_note_failures(struct archive *a)
{
    const struct bucket_stats *stats = bucket_stats(a->bucket);
    if (stats->failures == a->checked_outage_failures) return;
    a->checked_outage_failures = stats->failures;
    if (stats->error_verb == BUCKET_DELETE || !archive_awaits_bucket(a)) return;
    if (!a->report.failing_since_us) a->report.failing_since_us = a->now_us;
    a->report.refusal_status = stats->refusal_status;
}

/* ---- the store ---- */

static void warn_of_store(struct archive *a)
{
    const struct bucket_stats *stats = bucket_stats(a->bucket);
    if (stats->fence == BUCKET_FENCE_MISSING && !a->has_warned_of_fence) {
        a->has_warned_of_fence = true;
        archive_say(
            a, CONFIG_LOG_WARNING,
            "The archive's object store does not support conditional writes, so two simultaneous writers "
            "could damage the archive. Make sure that only one node or cluster uses this archive-url");
    }
    if (stats->delete_markers && !a->has_warned_of_versions) {
        a->has_warned_of_versions = true;
        archive_say(
            a, CONFIG_LOG_WARNING,
            "The archive's bucket is versioned: deleting an object frees no space, and delete markers "
            "slow down listings. Add a lifecycle rule that expires noncurrent versions and delete "
            "markers (docs/operate/object-stores.md)");
    }
}

void status_watch(struct archive *a)
{
    warn_of_store(a->root);
    if (a->log && !a->has_data && archive_start(a->root) == ARCHIVE_START_WAITS) report_progress(a);
}
