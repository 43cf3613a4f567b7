/* See restored_files.h. */
#include "persist/archive/restored_files.h"

#include <stdlib.h>

#include "base/check.h"

void restored_files_init(struct restored_files *list)
{
    *list = (struct restored_files){.count = 0};
    io_mutex_init(&list->lock);
}

void restored_files_free(struct restored_files *list)
{
    free(list->files);
}

static bool extend(struct restored_files *list, struct restored_file file)
{
    struct restored_file *last = list->count ? &list->files[list->count - 1] : NULL;
    if (last && log_name_same(&last->name, &file.name)) {
        CHECK(file.bytes >= last->bytes);
        last->bytes = file.bytes;
        return true;
    }
    CHECK(file.bytes > 0 && file.name.is_image == !last);
    struct restored_file *files = realloc(list->files, (list->count + 1) * sizeof *files);
    if (!files) return false;
    list->files = files;
    files[list->count++] = file;
    return true;
}

bool restored_files_extend(struct restored_files *list, struct restored_file file)
{
    io_mutex_lock(&list->lock);
    const bool is_extended = extend(list, file);
    io_mutex_unlock(&list->lock);
    return is_extended;
}

size_t restored_files_get(struct restored_files *list, size_t index, struct restored_file *out)
{
    io_mutex_lock(&list->lock);
    const size_t count = list->count;
    if (index < count) *out = list->files[index];
    io_mutex_unlock(&list->lock);
    return count;
}

void restored_files_note_sync(struct restored_files *list, uint64_t snapshot_bytes)
{
    io_mutex_lock(&list->lock);
    list->snapshot_synced_bytes = snapshot_bytes;
    io_mutex_unlock(&list->lock);
}

uint64_t restored_files_note_read(struct restored_files *list, unsigned reader, unsigned readers,
                                  struct restored_position position)
{
    CHECK(reader < readers && readers <= RESTORED_READERS_MAX);
    io_mutex_lock(&list->lock);
    list->readers[reader] = position;
    uint64_t bytes = position.index == 0 ? list->snapshot_synced_bytes : 0;
    if (position.index + 1 < list->count) bytes = list->files[position.index].bytes;
    for (const struct restored_position *other = list->readers; other < list->readers + readers; other++) {
        if (other->index < position.index) bytes = 0;
        if (other->index == position.index && other->offset < bytes) bytes = other->offset;
    }
    io_mutex_unlock(&list->lock);
    return bytes;
}
