/* The staged file. It has no name, so nothing is left of it however the process ends. See loader.h. */
#include "load/loader.h"

#include <stdlib.h>

#include "store/rdb/rdb_file.h"

#define WINDOW_BYTES (32U << 10) /* between two looks at the clock */
#define CHECK_BYTES  (1U << 20)  /* ... and at the free space */

const char *loader_directory(const struct loader *loader)
{
    const struct config_text *dir = &shard_config(loader->shard)->dir;
    return dir->len ? dir->ptr : ".";
}

bool loader_file_append(struct loader *loader, struct slice bytes)
{
    struct loader_file *file = &loader->file;
    DCHECK(loader->machine.step == LOADER_STAGING);
    const uint64_t end = file->bytes + bytes.len;
    const char *why = end / CHECK_BYTES > file->bytes / CHECK_BYTES ? loader_check_disk(loader, end) : NULL;
    if (why) {
        loader_fail(loader, "%s", why);
        return false;
    }
    if (!file->scratch) file->scratch = io_scratch_open(shard_io(loader->shard), loader_directory(loader));
    if (!file->scratch || !file->scratch->append(file->scratch, bytes.ptr, bytes.len)) {
        loader_fail(loader,
                    "cannot stage the file in the data directory (`dir`), which may be full or read-only");
        return false;
    }
    file->bytes = end;
    return true;
}

bool loader_file_peek(struct loader *loader, struct slice *window)
{
    struct loader_file *file = &loader->file;
    const uint64_t unread = file->bytes - file->offset;
    size_t left = file->end - file->at;
    if (left <= RDB_FILE_UNUSED_MAX && left < unread) {
        left = unread < LOAD_PIECE ? (size_t)unread : LOAD_PIECE;
        if (!file->piece) file->piece = malloc(LOAD_PIECE);
        if (!file->piece || !file->scratch->read(file->scratch, file->offset, file->piece, left)) {
            loader_fail(loader, file->piece ? "cannot read the staged file" : "out of memory");
            return false;
        }
        file->at = 0;
        file->end = left;
    }
    *window = (struct slice){left ? (const char *)file->piece + file->at : "",
                             left < WINDOW_BYTES ? left : WINDOW_BYTES};
    return true;
}

void loader_file_skip(struct loader *loader, size_t len)
{
    CHECK(len <= loader->file.end - loader->file.at);
    loader->file.at += len;
    loader->file.offset += len;
}

enum loader_pace loader_file_feed(struct loader *loader)
{
    const struct loader_file *file = &loader->file;
    struct slice window;
    char why[LOAD_WHY_MAX];
    size_t taken;
    if (!loader_file_peek(loader, &window)) return LOADER_FAILS;
    const bool is_last = file->offset + window.len == file->bytes;
    if (!load_snapshot_take(loader->reader, window.ptr, window.len, is_last, &taken, why))
        return loader_fail(loader, "cannot load the RDB file: %s", why);
    loader_file_skip(loader, taken);
    return load_snapshot_facts(loader->reader).has_ended ? LOADER_DONE : LOADER_WORKS;
}

void loader_file_close(struct loader *loader)
{
    struct loader_file *file = &loader->file;
    if (file->scratch) file->scratch->close(file->scratch);
    free(file->piece);
    *file = (struct loader_file){.bytes = file->bytes, .total_bytes = file->total_bytes};
}
