/* The files that a restore has written so far, for shards that load them while it goes on.
 *
 * The snapshot is file 0, and the WAL segments follow in their order, as in struct log_found. Only the last
 * file grows. The listed bytes have been checked and written, though perhaps not synced, and never change
 * again. They end with a block, and in a segment with an epoch: recovery from the finished files replays all
 * of them.
 *
 * The data stays in the files, so the download never waits for a reader. The list has one entry for each.
 * Threading: the archive thread extends it, and any thread reads it. */
#ifndef WEFT_PERSIST_ARCHIVE_RESTORED_FILES_H
#define WEFT_PERSIST_ARCHIVE_RESTORED_FILES_H

#include "io/mutex.h"
#include "persist/wal/folder.h"

#define RESTORED_READERS_MAX 64

struct restored_file {
    struct log_name name; /* the final one: the snapshot has `is_new` on the disk until the restore ends */
    uint64_t bytes;
};

struct restored_files {
    struct io_mutex lock;
    struct restored_file *files;
    size_t count;
    uint64_t snapshot_synced_bytes;
    struct restored_position {
        size_t index;
        uint64_t offset;
    } readers[RESTORED_READERS_MAX];
};

void restored_files_init(struct restored_files *list);
void restored_files_free(struct restored_files *list);
/* The last file has grown, or the next one has begun. False: no memory. */
bool restored_files_extend(struct restored_files *list, struct restored_file file);
/* Returns the number of files, and fills `out` if `index` is less than that. */
size_t restored_files_get(struct restored_files *list, size_t index, struct restored_file *out);
/* So many bytes of the snapshot are on the disk. */
void restored_files_note_sync(struct restored_files *list, uint64_t snapshot_bytes);
/* One of `readers` has read up to `position`. Returns how many of that file's first bytes may leave the page
 * cache: they are synced, and nobody will read them again. That excludes the last segment, which log_find()
 * reads. */
uint64_t restored_files_note_read(struct restored_files *list, unsigned reader, unsigned readers,
                                  struct restored_position position);

#endif
