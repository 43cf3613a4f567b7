/* A follower collects a patch or copy here until it is complete (E4). The first MEMORY_BYTES stay in memory.
 * The rest goes into files in the data directory, or stays in memory too if they cannot be written and
 * `maxmemory` has room. The files are not synced, since a restart discards them. See home.h. */
#include "cluster/home/internal.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/crc.h"

#define FILE_PREFIX  HOME_FILE "-copy-"
#define PART_BYTES   (256U << 10) /* shard 0 applies a part in one go */
#define MEMORY_BYTES (4U << 20)

static bool path_of(const struct cluster_thread *t, uint64_t number, char path[LOG_PATH_MAX])
{
    char name[40];
    snprintf(name, sizeof name, FILE_PREFIX "%" PRIu64, number);
    return disk_path(t, name, path);
}

/* The letter has the file's checksum in `node`, and its path in its bytes, as `dir` may change. */
static struct home_letter *write_file(struct cluster_thread *t, struct slice records, int *error)
{
    char path[LOG_PATH_MAX];
    if (!path_of(t, ++t->home->stage.files, path)) return NULL;
    *error = io_file_append(t->io, path, records.ptr, records.len);
    struct home_letter *letter =
        *error ? NULL : home_letter_create(HOME_COPY_FILE, (struct slice){path, strlen(path) + 1}, SLICE(""));
    if (letter)
        letter->node = crc32c(0, records.ptr, records.len);
    else
        io_file_remove(t->io, path);
    return letter;
}

static bool end_part(struct cluster_thread *t)
{
    struct home_stage *stage = &t->home->stage;
    const struct slice records = buffer_contents(&stage->records);
    const uint64_t memory_bytes = stage->memory_bytes + records.len;
    int error = 0;
    if (!records.len) return true;
    struct home_letter *letter = memory_bytes > MEMORY_BYTES ? write_file(t, records, &error) : NULL;
    if (!letter && (!error || memory_bytes <= (uint64_t)atomic_load(&t->shared->home.spare_bytes))) {
        letter = home_letter_create(HOME_COPY_PART, records, SLICE(""));
        stage->memory_bytes = memory_bytes;
    } else if (!letter) {
        cluster_complain(t,
                         "This node cannot take a copy of the home keys: maxmemory has no room for it beside "
                         "the present ones, and `dir` cannot be written: %s",
                         strerror(-error));
    }
    if (records.len > 4 * (size_t)PART_BYTES) buffer_free(&stage->records);
    buffer_clear(&stage->records);
    if (letter) home_letters_add(&stage->letters, letter);
    return letter != NULL;
}

bool stage_add(struct cluster_thread *t, struct slice records)
{
    struct home_stage *stage = &t->home->stage;
    if (t->home->source.state != SOURCE_STAGES_PATCH)
        buffer_append(&stage->records, records.ptr, records.len);
    else if (!undo_filter(&t->home->source.undo, records, &stage->records))
        return false;
    return !stage->records.failed && (buffer_len(&stage->records) < PART_BYTES || end_part(t));
}

bool stage_post(struct cluster_thread *t, struct home_letter *begin, struct home_letter *end)
{
    const bool works = begin && end && end_part(t);
    if (works) {
        home_post(t, begin);
        for (struct home_letter *part; (part = home_letters_take(&t->home->stage.letters));)
            home_post(t, part);
        home_post(t, end);
    }
    if (!works && begin) home_letter_release(begin);
    if (!works && end) home_letter_release(end);
    stage_drop(t);
    return works;
}

void stage_drop_letters(struct cluster_thread *t, struct home_letters *letters)
{
    for (struct home_letter *letter; (letter = home_letters_take(letters)); home_letter_release(letter))
        if (letter->letter.kind == HOME_COPY_FILE) io_file_remove(t->io, letter->bytes);
}

void stage_drop(struct cluster_thread *t)
{
    struct home_stage *stage = &t->home->stage;
    stage_drop_letters(t, &stage->letters);
    buffer_free(&stage->records);
    *stage = (struct home_stage){.files = stage->files};
}

struct home_letter *stage_load(struct cluster_thread *t, struct home_letter *file)
{
    size_t len = 0;
    int error = 0;
    char *records = io_file_load(t->io, file->bytes, SIZE_MAX / 2, &len, &error);
    const bool is_sound = records && crc32c(0, records, len) == file->node;
    struct home_letter *part =
        is_sound ? home_letter_create(HOME_COPY_PART, (struct slice){records, len}, SLICE("")) : NULL;
    free(records);
    io_file_remove(t->io, file->bytes);
    if (!is_sound)
        cluster_complain(t, "Cannot read back a copy of the home keys from `dir`: %s",
                         error ? strerror(-error) : "its checksum is wrong");
    if (part) home_letter_release(file);
    return part ? part : file;
}

void stage_remove_files(struct cluster_thread *t)
{
    char path[LOG_PATH_MAX];
    struct io_dir_entry *entries = NULL;
    size_t count = 0;
    if (!disk_path(t, NULL, path) || io_dir_list(t->io, path, &entries, &count) != 0) return;
    for (size_t i = 0; i < count; i++)
        if (!strncmp(entries[i].name, FILE_PREFIX, strlen(FILE_PREFIX)) &&
            disk_path(t, entries[i].name, path))
            io_file_remove(t->io, path);
    io_dir_free(entries, count);
}
