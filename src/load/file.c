/* The staged file. It has no name, so nothing is left of it however the process ends. See loader.h. */
#include "load/loader.h"

#include <errno.h>
#include <stdlib.h>

#include "store/rdb/rdb_file.h"

#define WINDOW_BYTES (32U << 10) /* between two looks at the clock */
#define PIECE_BYTES  (128U << 10)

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
    const char *why = loader_check_disk(loader, end);
    if (why) {
        loader_fail(loader, "%s", why);
        return false;
    }
    const bool has_memory = spill_append(&file->spill, bytes.ptr, bytes.len);
    if (has_memory) loader_file_write_behind(loader);
    if (!has_memory || file->spill.error) {
        loader_fail(loader, "cannot stage the file in the data directory (`dir`): %s",
                    strerror(has_memory ? -file->spill.error : ENOMEM));
        return false;
    }
    file->bytes = end;
    return true;
}

bool loader_file_write_behind(struct loader *loader)
{
    spill_write_behind(&loader->file.spill, shard_io(loader->shard), loader_directory(loader));
    return spill_is_behind(&loader->file.spill);
}

/* Keeps the unused bytes of the piece, and adds further ones. */
static enum loader_pace refill(struct loader *loader)
{
    struct loader_file *file = &loader->file;
    const size_t left = file->end - file->at;
    struct slice bytes;
    loader_file_write_behind(loader); /* the end of the file leaves the memory too */
    if (!file->piece) file->piece = malloc(PIECE_BYTES);
    if (!file->piece) return loader_fail(loader, "out of memory");
    const enum spill_result result = spill_peek(&file->spill, file->offset + left, &bytes);
    if (result == SPILL_WAITS) return LOADER_POLLS;
    if (result != SPILL_READY) return loader_fail(loader, "cannot read the staged file");
    if (bytes.len > PIECE_BYTES - left) bytes.len = PIECE_BYTES - left;
    memmove(file->piece, file->piece + file->at, left);
    memcpy(file->piece + left, bytes.ptr, bytes.len);
    file->at = 0;
    file->end = left + bytes.len;
    return LOADER_WORKS;
}

enum loader_pace loader_file_peek(struct loader *loader, struct slice *window)
{
    struct loader_file *file = &loader->file;
    size_t left;
    while ((left = file->end - file->at) <= RDB_FILE_UNUSED_MAX && left < file->bytes - file->offset) {
        const enum loader_pace pace = refill(loader);
        if (pace != LOADER_WORKS) return pace;
    }
    *window = (struct slice){left ? file->piece + file->at : "", left < WINDOW_BYTES ? left : WINDOW_BYTES};
    return LOADER_WORKS;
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
    const enum loader_pace pace = loader_file_peek(loader, &window);
    if (pace != LOADER_WORKS) return pace;
    const bool is_last = file->offset + window.len == file->bytes;
    if (!load_snapshot_take(loader->reader, window.ptr, window.len, is_last, &taken, why))
        return loader_fail(loader, "cannot load the RDB file: %s", why);
    loader_file_skip(loader, taken);
    return load_snapshot_facts(loader->reader).has_ended ? LOADER_DONE : LOADER_WORKS;
}

void loader_file_close(struct loader *loader)
{
    struct loader_file *file = &loader->file;
    spill_free(&file->spill);
    free(file->piece);
    *file = (struct loader_file){.bytes = file->bytes, .total_bytes = file->total_bytes};
}
