/* What a restart has to know of wholeness.h, in the file "partitions" beside the member table.
 *
 * A partition with data is a copy (rule.h), unless it is *incomplete*: it was still being copied, or release
 * 0.5.0 has served it without its data. One that is among the listed copies is a copy in any case, and
 * outdated if it is also incomplete. Any other was never copied, or was lost with a crash or a disk.
 *
 *     format u8 | copies, 32 bytes | incomplete partitions, 32 bytes | creditors u64 | CRC32C u32
 *
 * The file is written before the member table. So a table without it is from an earlier release. */
#include <errno.h>
#include <stdio.h>

#include "base/crc.h"
#include "cluster/internal.h"
#include "persist/wal/folder.h"

#define FILE_NAME  "partitions"
#define FORMAT     1
#define SUM_AT     (1 + sizeof(struct wholeness_record))
#define FILE_BYTES (SUM_AT + sizeof(uint32_t))
#define MET_NOBODY UINT64_C(1) /* among the creditors */
#define FILLED_US  10000000    /* between writes that only note that empty partitions have got data */

static_assert(sizeof(struct wholeness_record) == 72, "it is stored as it is");

static void write_path(const char *directory, char path[LOG_PATH_MAX])
{
    snprintf(path, LOG_PATH_MAX, "%.*s/" FILE_NAME, (int)(LOG_PATH_MAX - sizeof "/" FILE_NAME), directory);
}

/* 0 or -errno. */
static int read_record(struct cluster_thread *t, const char *path, struct wholeness_record *record)
{
    size_t len = 0;
    int error = 0;
    uint32_t sum = 0;
    char *bytes = io_file_load(t->io, path, FILE_BYTES, &len, &error);
    if (!bytes) return error;
    if (len == FILE_BYTES) memcpy(&sum, bytes + SUM_AT, sizeof sum);
    const bool is_sound = len == FILE_BYTES && bytes[0] == FORMAT && sum == crc32c(0, bytes, SUM_AT);
    if (is_sound) memcpy(record, bytes + 1, sizeof *record);
    free(bytes);
    return is_sound ? 0 : -EBADMSG;
}

void wholeness_load(struct cluster_thread *t, bool has_member_table)
{
    struct wholeness_state *own = &t->wholeness;
    const struct bitmap256 filled = wholeness_find_filled(t->own->report);
    char directory[LOG_PATH_MAX], path[LOG_PATH_MAX];
    const bool is_stored = cluster_find_directory(t, directory);
    if (is_stored) write_path(directory, path);
    const int error = is_stored ? read_record(t, path, &own->loaded) : -ENOENT;
    if (error && error != -ENOENT)
        cluster_say(t, CONFIG_LOG_WARNING,
                    "Cannot read %.300s: %s. Empty partitions count as lost until a peer has confirmed them",
                    path, strerror(-error));
    if (error == -ENOENT && has_member_table) own->loaded.copies = bitmap_all();
    if (!(own->loaded.creditors & MET_NOBODY))
        own->copies = bitmap_or(bitmap_without(filled, own->loaded.incomplete), own->loaded.copies);
    own->record = own->loaded;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        own->creditors[p] = bitmap_has(&own->loaded.incomplete, p) ? own->loaded.creditors : 0;
}

void wholeness_update_record(struct cluster_thread *t)
{
    struct wholeness_state *own = &t->wholeness;
    struct wholeness_record next = {.copies =
                                        bitmap_without(own->copies, wholeness_find_filled(t->own->report)),
                                    .incomplete = bitmap_without(bitmap_all(), own->copies)};
    const struct bitmap256 outdated =
        bitmap_and(own->copies, bitmap_or(own->notice.outdated, own->record.incomplete));
    for (int p = bitmap_next(&outdated, 0); p >= 0; p = bitmap_next(&outdated, (unsigned)p + 1)) {
        if (!own->creditors[p]) continue;
        bitmap_add(&next.copies, (unsigned)p);
        bitmap_add(&next.incomplete, (unsigned)p);
        next.creditors |= own->creditors[p];
    }
    struct wholeness_record unfilled = own->record;
    unfilled.copies = bitmap_without(unfilled.copies, bitmap_without(own->copies, next.copies));
    if (!memcmp(&next, &own->record, sizeof next)) return;
    if (!memcmp(&next, &unfilled, sizeof next) && t->now_us < own->recorded_us + FILLED_US) return;
    own->record = next;
    own->recorded_us = t->now_us;
    t->has_unsaved_table = true;
}

int wholeness_store(struct io *io, const char *directory, const struct wholeness_record *record)
{
    char path[LOG_PATH_MAX];
    uint8_t bytes[FILE_BYTES] = {FORMAT};
    write_path(directory, path);
    memcpy(bytes + 1, record, sizeof *record);
    const uint32_t sum = crc32c(0, bytes, SUM_AT);
    memcpy(bytes + SUM_AT, &sum, sizeof sum);
    return io_file_store_atomic(io, path, bytes, sizeof bytes);
}
