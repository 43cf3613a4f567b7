/* INFO archive: how far the bucket is behind, what it holds, and what that has cost (docs/archive.md). */
#include "telemetry/info.h"

#include <inttypes.h>

#include "archive/archive.h"

static void requests(struct info *info, const struct bucket_stats *bucket)
{
    static const char *const fences[] = {
        [BUCKET_FENCE_UNTRIED] = "untried", [BUCKET_FENCE_HOLDS] = "yes", [BUCKET_FENCE_MISSING] = "no"};
    info_number(info, "archive_puts", bucket->requests[BUCKET_PUT]);
    info_number(info, "archive_gets", bucket->requests[BUCKET_GET]);
    info_number(info, "archive_lists", bucket->requests[BUCKET_LIST]);
    info_number(info, "archive_deletes", bucket->requests[BUCKET_DELETE]);
    info_number(info, "archive_failed_requests", bucket->failures);
    info_number(info, "archive_sent_bytes", bucket->sent_bytes);
    info_number(info, "archive_received_bytes", bucket->received_bytes);
    info_line(info, "archive_store_fences:%s", fences[bucket->fence]);
    info_line(info, "archive_last_error_time_ms:%" PRId64, bucket->error_ms);
    info_line(info, "archive_last_error:%s", bucket->error);
}

void info_archive(struct info *info)
{
    static const char *const states[] = {
        [ARCHIVE_LOOKS] = "looking",     [ARCHIVE_RESTORES] = "restoring",  [ARCHIVE_SHIPS] = "shipping",
        [ARCHIVE_STANDS_BY] = "standby", [ARCHIVE_READ_ONLY] = "read-only", [ARCHIVE_FENCED] = "fenced",
        [ARCHIVE_FAILED] = "failed"};
    struct archive_report report;
    if (!info->node->archive) {
        info_line(info, "archive_state:off");
        return;
    }
    archive_report(info->node->archive, &report);
    info_line(info, "archive_state:%s", states[report.state]);
    int64_t lag_us = info->now_monotonic_us - report.covered_us;
    if (report.state != ARCHIVE_READ_ONLY)
        info_line(info, "archive_lag_seconds:%.3f", lag_us > 0 ? (double)lag_us / 1e6 : 0);
    if (report.state != ARCHIVE_STANDS_BY && report.state != ARCHIVE_READ_ONLY) {
        info_number(info, "archive_lag_bytes", report.lag_bytes);
        info_number(info, "archive_backlog_bytes", report.held_bytes);
        info_line(info, "archive_newest_time_ms:%" PRId64, report.covered_ms);
    }
    info_line(info, "archive_oldest_time_ms:%" PRId64, report.oldest_ms);
    info_number(info, "archive_manifest", report.manifest);
    info_number(info, "archive_images", report.images);
    info_number(info, "archive_objects", report.objects);
    info_number(info, "archive_bytes", report.bytes);
    info_number(info, "archive_shipped_bytes", report.shipped_bytes);
    info_number(info, "archive_restored_bytes", report.restored_bytes);
    requests(info, &report.bucket);
}
