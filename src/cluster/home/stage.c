/* A follower collects a patch or copy here until it is complete (E4). The first MEMORY_BYTES stay in memory.
 * The rest goes into a scratch file, or stays in memory too if that cannot be written and `maxmemory` has
 * room. A HOME_COPY_FILE stands for such a part: `bytes_before` is its offset, `copy` its length and `node`
 * its checksum. The file goes with the last of these letters. See home.h. */
#include "cluster/home/internal.h"

#include "base/crc.h"

#define OLD_FILE_PREFIX HOME_FILE "-copy-" /* of 0.4.0 */
#define PART_BYTES      (256U << 10)       /* shard 0 applies a part in one go */
#define MEMORY_BYTES    (4U << 20)

void stage_step(struct cluster_thread *t)
{
    struct spill *spill = &t->home->spilled.spill;
    char directory[LOG_PATH_MAX];
    if (!spill->memory_bytes || spill->error) return;
    if (disk_path(t, NULL, directory))
        spill_write_behind(spill, t->io, directory);
    else
        spill_collect(spill);
}

static struct home_letter *spill_part(struct cluster_thread *t, struct slice records)
{
    struct home_spilled *spilled = &t->home->spilled;
    const uint64_t memory_bytes = t->home->stage.memory_bytes + spilled->spill.memory_bytes + records.len;
    if (spilled->spill.error && memory_bytes > (uint64_t)atomic_load(&t->shared->home.spare_bytes)) {
        cluster_complain(t,
                         "This node cannot take a copy of the home keys: maxmemory has no room for it beside "
                         "the present ones, and `dir` cannot be written: %s",
                         strerror(-spilled->spill.error));
        return NULL;
    }
    struct home_letter *letter = home_letter_create(HOME_COPY_FILE, SLICE(""), SLICE(""));
    if (!letter) return NULL;
    letter->bytes_before = spilled->spill.bytes;
    letter->copy = records.len;
    letter->node = crc32c(0, records.ptr, records.len);
    spilled->parts++;
    return letter;
}

static bool end_part(struct cluster_thread *t)
{
    struct home_stage *stage = &t->home->stage;
    const struct slice records = buffer_contents(&stage->records);
    if (!records.len) return true;
    const bool spills = stage->memory_bytes + records.len > MEMORY_BYTES;
    struct home_letter *letter =
        spills ? spill_part(t, records) : home_letter_create(HOME_COPY_PART, records, SLICE(""));
    if (letter) home_letters_add(&stage->letters, letter);
    if (!spills) stage->memory_bytes += records.len;
    const bool works = letter && (!spills || spill_append(&t->home->spilled.spill, records.ptr, records.len));
    if (records.len > 4 * (size_t)PART_BYTES) buffer_free(&stage->records);
    buffer_clear(&stage->records);
    if (works) stage_step(t);
    return works;
}

static void forget_part(struct home_spilled *spilled)
{
    if (--spilled->parts) return;
    spill_free(&spilled->spill);
    buffer_free(&spilled->loaded);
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
        if (letter->letter.kind == HOME_COPY_FILE) forget_part(&t->home->spilled);
}

void stage_drop(struct cluster_thread *t)
{
    struct home_stage *stage = &t->home->stage;
    stage_drop_letters(t, &stage->letters);
    buffer_free(&stage->records);
    *stage = (struct home_stage){0};
}

bool stage_load(struct cluster_thread *t, const struct home_letter *file, struct home_letter **part)
{
    struct home_spilled *spilled = &t->home->spilled;
    struct buffer *loaded = &spilled->loaded;
    enum spill_result result = SPILL_READY;
    while (result == SPILL_READY && buffer_len(loaded) < file->copy && !loaded->failed) {
        const size_t left = file->copy - buffer_len(loaded);
        struct slice bytes;
        result = spill_peek(&spilled->spill, file->bytes_before + buffer_len(loaded), &bytes);
        if (result == SPILL_READY) buffer_append(loaded, bytes.ptr, bytes.len < left ? bytes.len : left);
    }
    if (result == SPILL_WAITS) return false;
    const struct slice records = buffer_contents(loaded);
    const bool is_sound = records.len == file->copy && crc32c(0, records.ptr, records.len) == file->node;
    *part = is_sound ? home_letter_create(HOME_COPY_PART, records, SLICE("")) : NULL;
    if (!is_sound && !loaded->failed)
        cluster_complain(t, "Cannot read back a copy of the home keys from `dir`: %s",
                         result == SPILL_READY ? "its checksum is wrong" : "the disk reports an error");
    buffer_free(loaded);
    forget_part(spilled);
    return true;
}

void stage_remove_files(struct cluster_thread *t)
{
    char path[LOG_PATH_MAX];
    struct io_dir_entry *entries = NULL;
    size_t count = 0;
    if (!disk_path(t, NULL, path) || io_dir_list(t->io, path, &entries, &count) != 0) return;
    for (size_t i = 0; i < count; i++)
        if (!strncmp(entries[i].name, OLD_FILE_PREFIX, strlen(OLD_FILE_PREFIX)) &&
            disk_path(t, entries[i].name, path))
            io_file_remove(t->io, path);
    io_dir_free(entries, count);
}
