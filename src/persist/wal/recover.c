/* See recover.h. */
#include "persist/wal/recover.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mark.h"
#include "base/mutant.h"
#include "base/prefetch.h"
#include "script/source_record.h"
#include "crdt/journal/replay.h"
#include "persist/wal/orphans.h"

/* ---- finding ---- */

const char *log_read_advice(int error)
{
    if (error == -ENOTDIR) return ". Move the file of that name away, or set another `dir`";
    if (error != -EACCES && error != -EPERM) return "";
    return ". Run weft as the user that owns the data, or give this user access to it (chown -R)";
}

/* Behind what can be read: how far do the segment's blocks go, whole or not? And was one written when the one
 * at `number` was durable? */
static uint64_t find_end(struct log_window *window, uint64_t at, const struct log_name *name, uint64_t number,
                         bool *was_durable)
{
    static const uint32_t magic = LOG_BLOCK_MAGIC;
    struct log_block block;
    uint64_t end = at;
    *was_durable = false;
    for (struct slice view; (view = log_window_view(window, at, sizeof block)).len >= sizeof block; at++) {
        const char *next = memmem(view.ptr, view.len, &magic, sizeof magic);
        /* One may begin in the last bytes of the view. */
        at += next ? (size_t)(next - view.ptr) : view.len - sizeof magic;
        if (!next || !log_window_read_header(window, at, &block) || !log_segment_owns(name, &block)) continue;
        const uint64_t left = window->file_bytes - at - sizeof block;
        end = at + sizeof block + (block.bytes < left ? block.bytes : left);
        *was_durable |= block.durable >= number && log_window_read_block(window, at, &block).len > 0;
    }
    return end;
}

/* The tail begins after the block `durable`. */
static void find_tail(struct log_window *window, uint64_t durable, struct log_place *place)
{
    struct log_block block;
    uint64_t at = 0;
    place->tail_number = place->segment.number;
    for (; at < place->bytes && place->tail_number <= durable; place->tail_number++) {
        const bool is_unchanged = log_window_read_header(window, at, &block) &&
                                  block.number == place->tail_number && block.bytes < place->bytes &&
                                  at + sizeof block + block.bytes <= place->bytes;
        if (!is_unchanged && !window->error) window->error = -EIO;
        if (!is_unchanged) return;
        at += sizeof block + block.bytes;
    }
    place->tail_bytes = place->bytes - at;
}

/* How far the last segment goes: to the end of its last whole epoch. False: what follows was durable once. */
static bool measure(struct log_window *window, const struct log_name *name, struct log_place *place,
                    uint64_t *cut_bytes)
{
    struct log_block block;
    uint64_t number = name->number,
             durable = name->number; /* a segment has its name when its first block is */
    uint64_t at = 0;
    *place = (struct log_place){.segment = *name};
    for (size_t n; (n = log_window_read_block(window, at, &block).len) > 0; number++) {
        bool follows =
            block.run == name->run && block.number == number && (!at || log_segment_owns(name, &block));
        if (!follows && !MUTANT(old_blocks_found)) break;
        at += n;
        if (block.durable > durable) durable = block.durable;
        bool is_whole = block.kind == LOG_BLOCK_BEGIN || block.flags & LOG_BLOCK_EPOCH_ENDS;
        if (!is_whole && !MUTANT(half_epoch_found)) continue;
        place->bytes = at;
        place->number = number;
        place->epoch = block.epoch;
    }
    bool was_durable;
    *cut_bytes = find_end(window, at, name, number, &was_durable) - place->bytes;
    if (!was_durable) find_tail(window, durable, place);
    return !was_durable;
}

static bool add(struct log_found *found, const char *folder, const struct log_name *name)
{
    char path[LOG_PATH_MAX];
    struct log_found_file *files = realloc(found->files, (found->count + 1) * sizeof *files);
    if (!files) return false;
    found->files = files;
    log_name_write(name, folder, path);
    files[found->count].path = strdup(path);
    files[found->count].bytes = 0;
    return files[found->count++].path != NULL;
}

/* The image is there: the segments of its run from its own on, in their order. */
static bool add_segments(const struct log_name *names, size_t count, const struct log_name *image,
                         const char *folder, struct log_found *found, const struct log_name **last)
{
    for (size_t i = 0; i < count; i++) {
        const struct log_name *name = &names[i];
        if (name->is_image || name->is_new || name->run != image->run || name->number < image->number)
            continue;
        if (*last && !MUTANT(torn_tail_stays)) found->files[found->count - 1].bytes = name->before;
        if (!*last && name->number != image->number) return true; /* the first one is missing */
        if (!add(found, folder, name)) return false;
        *last = name;
    }
    return true;
}

static void report_unreadable(const char *path, int error, char reason[LOG_REASON_MAX])
{
    snprintf(reason, LOG_REASON_MAX, "Cannot read %.800s: %s%s", path, strerror(-error),
             log_read_advice(error));
}

/* Measures a segment; `cut_bytes`: of it, behind its last whole epoch; `whole`: nothing that was durable is
 * missing in it. False: it cannot be read. */
static bool look_at(struct io *io, struct log_found_file *file, const struct log_name *name,
                    struct log_place *place, uint64_t *cut_bytes, bool *whole, char reason[LOG_REASON_MAX])
{
    struct log_window window;
    log_window_open(&window, io, file->path);
    *whole = measure(&window, name, place, cut_bytes);
    log_window_close(&window);
    if (window.error) report_unreadable(file->path, window.error, reason);
    return !window.error;
}

/* The last segment says where the log ends. */
static bool end_at(struct io *io, struct log_found *found, const struct log_name *last,
                   char reason[LOG_REASON_MAX])
{
    struct log_found_file *file = &found->files[found->count - 1];
    uint64_t image = found->place.image;
    bool whole;
    if (!look_at(io, file, last, &found->place, &found->cut_bytes, &whole, reason)) return false;
    found->place.image = image;
    file->bytes = found->place.bytes;
    for (size_t i = 1; i + 1 < found->count; i++) found->place.earlier_bytes += found->files[i].bytes;
    if (whole && file->bytes) return true;
    snprintf(reason, LOG_REASON_MAX,
             "%.800s is damaged at byte %llu, in data that was already synced to disk. Restore a backup, or "
             "start with `--repair yes` to discard the WAL from there on",
             file->path, (unsigned long long)file->bytes);
    return false;
}

/* Takes what there is up to the first damage; the log begins anew then. */
static bool salvage(struct io *io, struct log_found *found, char reason[LOG_REASON_MAX])
{
    for (size_t i = 1; i < found->count; i++) {
        struct log_found_file *file = &found->files[i];
        struct log_name name;
        uint64_t cut_bytes, wanted = file->bytes;
        bool whole;
        CHECK(log_name_read(strrchr(file->path, '/') + 1, &name));
        if (!look_at(io, file, &name, &found->place, &cut_bytes, &whole, reason)) return false;
        file->bytes = found->place.bytes;
        if (file->bytes >= wanted && (wanted || whole)) continue;
        found->cut_bytes = cut_bytes;
        found->dropped = found->count - i - 1;
        for (size_t k = i + 1; k < found->count; k++) free(found->files[k].path);
        found->count = file->bytes ? i + 1 : i;
        if (!file->bytes) free(file->path);
    }
    found->place.bytes = 0;
    return true;
}

static bool choose(struct io *io, const char *folder, const struct log_name *names, size_t count,
                   const struct log_name *image, bool repairs, struct log_found *found,
                   char reason[LOG_REASON_MAX])
{
    const struct log_name *last = NULL;
    snprintf(reason, LOG_REASON_MAX, "out of memory");
    if (!add(found, folder, image) || !add_segments(names, count, image, folder, found, &last)) return false;
    if (!last) {
        snprintf(
            reason, LOG_REASON_MAX,
            "%.800s: the WAL segment that belongs to this snapshot is missing. Restore " LOG_RESTORE_ADVICE,
            found->files[0].path);
        return false;
    }
    found->place.image = image->number;
    return repairs ? salvage(io, found, reason) : end_at(io, found, last, reason);
}

/* The directory's entries, and the names of the log's files among them. Both are sorted by number. */
struct listing {
    struct io_dir_entry *entries;
    struct log_name *names;
    size_t total, count;
    const struct log_name *image; /* the newest one; NULL: none */
    uint64_t image_bytes;
    bool has_tickets;
};

static void listing_free(struct listing *listing)
{
    io_dir_free(listing->entries, listing->total);
    free(listing->names);
}

static bool list(struct io *io, const char *folder, struct listing *listing, char reason[LOG_REASON_MAX])
{
    *listing = (struct listing){0};
    int error = io_dir_list(io, folder, &listing->entries, &listing->total);
    if (error == -ENOENT) error = 0; /* nothing is there */
    listing->names = error ? NULL : calloc(listing->total + 1, sizeof *listing->names);
    if (!listing->names) {
        report_unreadable(folder, error ? error : -ENOMEM, reason);
        listing_free(listing);
        return false;
    }
    for (size_t i = 0; i < listing->total; i++) {
        const struct io_dir_entry *entry = &listing->entries[i];
        struct log_name *name = &listing->names[listing->count];
        listing->has_tickets |= strcmp(entry->name, LOG_TICKETS) == 0;
        if (!log_name_read(entry->name, name)) continue;
        listing->count++;
        if (!name->is_image || name->is_new) continue;
        listing->image = name;
        listing->image_bytes = entry->bytes;
    }
    return true;
}

static bool check_orphans(struct io *io, const char *folder, const struct listing *listing,
                          struct log_found *found, char reason[LOG_REASON_MAX])
{
    char path[LOG_PATH_MAX];
    struct log_orphans orphans =
        log_orphans_find(io, folder, listing->entries, listing->total, listing->image);
    found->has_orphans = orphans.have_changes;
    if (!orphans.lack_snapshot) return true;
    if (!listing->image) found->trouble = LOG_NO_SNAPSHOT;
    log_name_write(&orphans.first, folder, path);
    snprintf(
        reason, LOG_REASON_MAX,
        "%.700s: the snapshot (*-%08x-0.image) that belongs to this WAL segment is missing. Put it back, "
        "restore " LOG_RESTORE_ADVICE,
        path, orphans.first.run);
    return false;
}

bool log_find(struct io *io, const char *dir, bool repairs, struct log_found *found,
              char reason[LOG_REASON_MAX])
{
    char folder[LOG_PATH_MAX / 2];
    struct listing listing;
    *found = (struct log_found){.trouble = LOG_UNLISTED};
    snprintf(folder, sizeof folder, "%s%s" LOG_FOLDER, dir, dir[0] ? "/" : "");
    if (!list(io, folder, &listing, reason)) return false;
    found->trouble = LOG_DAMAGED;
    bool good = check_orphans(io, folder, &listing, found, reason) &&
                (!listing.image ||
                 choose(io, folder, listing.names, listing.count, listing.image, repairs, found, reason));
    if (!good) {
        log_found_free(found);
        found->place = (struct log_place){0};
    }
    found->place.image_bytes = listing.image_bytes;
    found->has_tickets = listing.has_tickets;
    listing_free(&listing);
    return good;
}

bool log_find_place(struct io *io, const char *folder, const struct log_place *place, struct log_found *found,
                    char reason[LOG_REASON_MAX])
{
    const struct log_name *last = NULL;
    struct log_name image = {.number = place->image, .run = place->segment.run, .is_image = true};
    struct listing listing;
    *found = (struct log_found){.place = *place};
    if (!list(io, folder, &listing, reason)) return false;
    const struct log_name *names = listing.names;
    size_t count = listing.count;
    while (count && names[count - 1].number > place->segment.number) count--;
    bool good = add(found, folder, &image) && add_segments(names, count, &image, folder, found, &last) &&
                last && last->number == place->segment.number;
    if (good)
        found->files[found->count - 1].bytes = place->bytes;
    else
        snprintf(reason, LOG_REASON_MAX, "%.900s: a WAL segment is missing, or weft ran out of memory",
                 folder);
    listing_free(&listing);
    return good;
}

/* False: the earlier segments need not be read. If this one cannot be, the load says so. */
static bool scan_for_home_end(struct io *io, const struct log_found_file *file, struct home_end *end)
{
    struct home_scan scan = {.end = end};
    struct log_window window;
    struct log_block block;
    log_window_open(&window, io, file->path);
    const uint64_t bytes = file->bytes ? file->bytes : window.file_bytes;
    uint64_t at = 0;
    for (struct slice whole; at < bytes && (whole = log_window_read_block(&window, at, &block)).len > 0;) {
        if (block.kind == LOG_BLOCK_UNITS)
            home_scan_records(&scan, (struct slice){whole.ptr + sizeof block, block.bytes});
        at += whole.len;
    }
    log_window_close(&window);
    return !window.error && at == bytes && home_scan_needs_earlier(&scan);
}

void log_find_home_end(struct io *io, struct log_found *found)
{
    bool looks_on = found->count > 0;
    for (size_t i = found->count - 1; i > 0 && looks_on; i--)
        looks_on = scan_for_home_end(io, &found->files[i], &found->home_end);
    found->home_end.is_known |= looks_on;
}

void log_found_free(struct log_found *found)
{
    for (size_t i = 0; i < found->count; i++) free(found->files[i].path);
    free(found->files);
    found->files = NULL;
    found->count = 0;
}

/* ---- playing ---- */

#define SAVE_TAIL_MAX_MS 60000
#define BATCH_RECORDS    32
#define QUEUE_BYTES      ((16u << 10) - 64) /* no power of two, so that the queues do not share cache sets */
#define QUEUED_MAX       2048 /* bytes of a record; copying a larger one costs more than it saves */

static const char gap[] = "earlier change records are missing";

static bool is_wanted(const struct log_replay *replay, unsigned partition)
{
    return partition >= replay->first && partition < replay->end && !bitmap_has(&replay->skipped, partition);
}

static bool folds_home(const struct log_replay *replay)
{
    return !replay->crdt && !replay->home.is_skipped;
}

/* Each partition gets some of the home keys, which are all in the records of one. */
bool log_replay_reads(const struct log_replay *replay, unsigned partition)
{
    if (is_wanted(replay, partition)) return true;
    if (partition != HOME_PARTITION) return false;
    /* A partition that is skipped need not exist. */
    const struct partition *first = replay->first < replay->end ? replay->partitions[replay->first] : NULL;
    return folds_home(replay) || (first && first->sibling);
}

static struct home_replay_place home_place(const struct log_replay *replay)
{
    return (struct home_replay_place){replay->partitions, replay->first,      replay->end,
                                      replay->memory,     folds_home(replay), replay->subset};
}

static const char *explain(struct log_replay *replay, enum apply_result result)
{
    switch (result) {
    case APPLY_DONE: replay->changes++; return NULL;
    case APPLY_COVERED: return NULL;
    case APPLY_GAP: return gap;
    case APPLY_NO_MEMORY: return "out of memory";
    case APPLY_CORRUPT: break;
    }
    return "a change record cannot be applied (if you lowered `databases`, raise it again)";
}

static const char mixed[] = "it mixes the records of a cluster member with those of a node alone";

static const char *apply_dotted(struct log_replay *replay, struct applier *applier,
                                const struct dotted_record *record)
{
    const bool is_image = applier == &replay->images;
    uint64_t *applied = &applier->applied[record->partition];
    if (is_image && *applied == 0) bitmap_add(&replay->dotted, record->partition);
    if (!bitmap_has(&replay->dotted, record->partition)) return mixed;
    if (record->sequence <= *applied) return NULL;
    if (record->sequence != *applied + 1) return gap;
    *applied = record->sequence;
    if (dotted_op_is_of_home(record->op)) {
        const struct home_replay_place place = home_place(replay);
        return explain(replay, home_replay_apply(&replay->home, &place, record));
    }
    if (!is_wanted(replay, record->partition)) return NULL;
    if (!replay->journal) {
        replay->journal = journal_replay_create(replay->crdt, replay->memory);
        if (!replay->journal) return "out of memory";
        journal_replay_select(replay->journal, replay->subset);
        journal_replay_allow_files(replay->journal, replay->io, replay->scratch_directory);
    }
    if (replay->may_queue) journal_replay_allow_runs(replay->journal);
    replay->changes++;
    return journal_replay_apply(replay->journal, replay->partitions[record->partition], record, is_image);
}

/* A record of either version. */
struct any_record {
    struct record plain;
    struct dotted_record dotted;
    struct log_early place;
    bool is_dotted;
    const uint8_t *bytes; /* encoded */
    size_t len;
};

/* Returns its bytes; 0: it cannot be decoded. */
static size_t decode(const uint8_t *data, size_t len, struct any_record *out)
{
    int64_t n = record_decode(data, len, &out->plain);
    out->is_dotted = n <= 0;
    if (out->is_dotted) n = (int64_t)dotted_decode(data, len, &out->dotted);
    if (n == 0) return 0;
    out->bytes = data;
    out->len = (size_t)n;
    out->place.sequence = out->is_dotted ? out->dotted.sequence : out->plain.sequence;
    out->place.partition = out->is_dotted ? out->dotted.partition : out->plain.partition;
    return out->place.partition < PARTITION_COUNT ? (size_t)n : 0;
}

static const char *apply_any(struct log_replay *replay, struct applier *applier,
                             const struct any_record *record)
{
    if (record->is_dotted) return apply_dotted(replay, applier, &record->dotted);
    const unsigned partition = record->place.partition;
    if (bitmap_has(&replay->dotted, partition)) return mixed;
    return explain(replay,
                   key_subset_apply(replay->subset, applier, replay->partitions[partition], &record->plain));
}

static bool grow(void **array, size_t *capacity, size_t wanted, size_t size)
{
    if (wanted <= *capacity) return true;
    size_t next = wanted * 2;
    void *grown = realloc(*array, next * size);
    if (!grown) return false;
    *array = grown;
    *capacity = next;
    return true;
}

static const char *keep(struct log_replay *replay, const struct log_early *record, const uint8_t *bytes,
                        size_t len)
{
    if (!grow((void **)&replay->early, &replay->early_capacity, replay->early_count + 1,
              sizeof *replay->early) ||
        !grow((void **)&replay->text, &replay->text_capacity, replay->text_len + len, 1))
        return "out of memory";
    replay->early[replay->early_count++] =
        (struct log_early){record->sequence, replay->text_len, record->partition};
    memcpy(replay->text + replay->text_len, bytes, len);
    replay->text_len += len;
    return NULL;
}

static int by_place(const void *a, const void *b)
{
    const struct log_early *x = a, *y = b;
    if (x->partition != y->partition) return x->partition < y->partition ? -1 : 1;
    return x->sequence < y->sequence ? -1 : x->sequence > y->sequence;
}

/* Neighbours in the WAL belong to any partitions, so each record would miss the caches for its partition's
 * allocator and tables. Partitions do not depend on each other: their records are collected, and applied in
 * runs. */
struct log_queues {
    struct log_queue {
        uint32_t count, len; /* the records that follow the last applied one, without a gap */
    } of[PARTITION_COUNT];
    uint8_t bytes[][QUEUE_BYTES]; /* for the partitions from replay->first on */
};

/* Keys are prefetched in batches, so that their cache misses overlap. */
static const char *apply_queue(struct log_replay *replay, unsigned partition)
{
    const uint8_t *at = replay->queues->bytes[partition - replay->first];
    const uint8_t *end = at + replay->queues->of[partition].len;
    const char *why = NULL;
    replay->queues->of[partition] = (struct log_queue){0};
    for (const uint8_t *line = at; line < end; line += 64) __builtin_prefetch(line);
    while (at < end && !why) {
        struct any_record records[BATCH_RECORDS];
        struct key_lookup lookups[BATCH_RECORDS];
        size_t count = 0, keys = 0;
        for (; count < BATCH_RECORDS && at < end; at += records[count++].len) {
            CHECK(decode(at, (size_t)(end - at), &records[count]) > 0);
            if (!records[count].is_dotted)
                keys +=
                    record_find_lookup(replay->partitions[partition], &records[count].plain, &lookups[keys]);
        }
        partition_prefetch_keys(lookups, keys);
        for (size_t i = 0; i < count && !why; i++) why = apply_any(replay, &replay->units, &records[i]);
    }
    return why;
}

/* Without memory for them, records are applied at once. */
static bool has_queues(struct log_replay *replay)
{
    if (replay->queues || !replay->may_queue) return replay->may_queue;
    replay->queues = malloc(sizeof *replay->queues + (size_t)(replay->end - replay->first) * QUEUE_BYTES);
    if (replay->queues) memset(replay->queues->of, 0, sizeof replay->queues->of);
    return replay->may_queue = replay->queues != NULL;
}

static void enqueue(struct log_queue *queue, uint8_t bytes[QUEUE_BYTES], const struct any_record *record)
{
    memcpy(bytes + queue->len, record->bytes, record->len);
    queue->len += (uint32_t)record->len;
    queue->count++;
    const size_t next_end = queue->len + record->len; /* if the next record is as large */
    for (size_t at = (queue->len | 63) + 1; at < next_end + 64 && at < QUEUE_BYTES; at += 64)
        prefetch_to_write(bytes + at);
}

/* Applies or queues a record of the WAL. A gap is reported at once. */
static const char *play_unit(struct log_replay *replay, const struct any_record *record)
{
    const unsigned partition = record->place.partition;
    if (!is_wanted(replay, partition) || !has_queues(replay))
        return apply_any(replay, &replay->units, record);
    struct log_queue *queue = &replay->queues->of[partition];
    const uint64_t next = replay->units.applied[partition] + queue->count + 1;
    if (record->place.sequence > next && queue->count) return gap;
    /* A repair's records stay in memory until its end has been applied. */
    const bool ends_repair = record->is_dotted && record->dotted.op == DOTTED_REPAIR_END;
    if (record->place.sequence == next && record->len <= QUEUED_MAX && !ends_repair &&
        record->len <= QUEUE_BYTES - queue->len) {
        enqueue(queue, replay->queues->bytes[partition - replay->first], record);
        return NULL;
    }
    if (queue->count) MARK("recover.queue_applied_early");
    const char *why = queue->count ? apply_queue(replay, partition) : NULL;
    return why ? why : apply_any(replay, &replay->units, record);
}

static bool is_read(const struct log_replay *replay, const struct any_record *record)
{
    return (record->is_dotted ? log_replay_reads : is_wanted)(replay, record->place.partition);
}

static const char *apply_early(struct log_replay *replay)
{
    const char *why = NULL;
    if (replay->early_count) qsort(replay->early, replay->early_count, sizeof *replay->early, by_place);
    for (size_t i = 0; i < replay->early_count && !why; i++) {
        struct any_record record;
        size_t at = replay->early[i].at;
        CHECK(decode(replay->text + at, replay->text_len - at, &record) > 0);
        if (is_read(replay, &record)) why = play_unit(replay, &record);
    }
    replay->early_count = replay->text_len = 0;
    return why;
}

/* For what is no record of a partition. Adds its bytes to *at. */
static const char *play_library(struct log_replay *replay, const uint8_t *records, uint64_t len, uint64_t *at)
{
    struct script_source library;
    struct load_record load;
    const size_t load_len = load_record_decode(records + *at, len - *at, &load);
    if (load_len) {
        *at += load_len;
        if (load.revision > replay->load.revision) replay->load = load;
        return NULL;
    }
    const size_t n = source_record_decode(records + *at, len - *at, &library);
    if (n == 0) return "a change record cannot be decoded";
    *at += n;
    return replay->libraries && !script_sources_merge(replay->libraries, &library) ? "out of memory" : NULL;
}

static const char *play(struct log_replay *replay, const struct log_block *block, const uint8_t *records)
{
    bool is_image = block->kind != LOG_BLOCK_UNITS;
    const bool has_libraries = replay->libraries && block->partition == LOG_LIBRARY_PARTITION;
    if (is_image && !log_replay_reads(replay, block->partition) && !has_libraries) return NULL;
    uint64_t len = block->bytes;
    if (block->kind == LOG_BLOCK_IMAGED) {
        if (len < 8) return "it is too short";
        len -= 8;
    }
    struct partition *filled =
        is_image && is_wanted(replay, block->partition) ? replay->partitions[block->partition] : NULL;
    if (filled && len && !replay->images.applied[block->partition]) presize_begin(&replay->presize, filled);
    for (uint64_t at = 0; at < len;) {
        struct any_record record;
        size_t n = decode(records + at, len - at, &record);
        const char *why = n ? NULL : play_library(replay, records, len, &at);
        if (why) return why;
        at += n;
        if (n == 0 || !is_read(replay, &record)) continue;
        why = is_image ? apply_any(replay, &replay->images, &record) : play_unit(replay, &record);
        if (why == gap && !is_image && !MUTANT(early_is_damage))
            why = keep(replay, &record.place, record.bytes, n);
        if (why) return why;
    }
    if (block->kind == LOG_BLOCK_IMAGED) {
        uint64_t sequence;
        memcpy(&sequence, records + len, sizeof sequence);
        applier_start(&replay->units, block->partition, sequence);
        if (filled) presize_end(&replay->presize, filled);
    }
    return block->flags & LOG_BLOCK_EPOCH_ENDS ? apply_early(replay) : NULL;
}

int64_t log_replay(struct log_replay *replay, const uint8_t *data, uint64_t len, char reason[LOG_REASON_MAX])
{
    struct log_block block;
    int64_t n = log_block_read(data, len, &block);
    if (n == 0) return 0;
    const char *why = NULL;
    if (n < 0)
        why = "its checksum is wrong";
    else if (replay->number ? block.number != replay->number || block.run != replay->run
                            : block.kind != LOG_BLOCK_BEGIN)
        why = "it is out of sequence";
    if (!why &&
        (block.kind == LOG_BLOCK_UNITS || block.kind == LOG_BLOCK_IMAGE || block.kind == LOG_BLOCK_IMAGED))
        why = play(replay, &block, data + sizeof block);
    if (why) {
        snprintf(reason, LOG_REASON_MAX, "a block is damaged: %s", why);
        return -1;
    }
    replay->number = block.number + 1;
    replay->run = block.run;
    replay->has_image |= block.kind == LOG_BLOCK_END;
    if (block.kind == LOG_BLOCK_END) replay->image_ended_ms = block.time_ms;
    replay->image_has_records |=
        block.kind == LOG_BLOCK_IMAGE || (block.kind == LOG_BLOCK_IMAGED && block.bytes > sizeof(uint64_t));
    replay->has_units |= block.kind == LOG_BLOCK_UNITS;
    replay->bytes += (uint64_t)n;
    if (block.kind == LOG_BLOCK_UNITS || !replay->newest_ms) replay->newest_ms = block.time_ms;
    return n;
}

bool log_replay_flush(struct log_replay *replay, char reason[LOG_REASON_MAX])
{
    const char *why = NULL;
    for (unsigned p = replay->first; replay->queues && p < replay->end && !why; p++)
        why = apply_queue(replay, p);
    if (!why && replay->journal) why = journal_replay_flush(replay->journal);
    if (why) snprintf(reason, LOG_REASON_MAX, "a block is damaged: %s", why);
    return !why;
}

bool log_replay_skip(struct log_replay *replay, unsigned partition, char reason[LOG_REASON_MAX])
{
    if (!log_replay_flush(replay, reason)) return false;
    bitmap_add(&replay->skipped, partition);
    bitmap_add(&replay->home.skipped, partition);
    return true;
}

bool log_replay_finish(struct log_replay *replay, char reason[LOG_REASON_MAX])
{
    const struct home_replay_place place = home_place(replay);
    if (!replay->home.is_private) return true;
    journal_replay_destroy(replay->journal); /* the keys get no dots */
    replay->journal = NULL;
    if (home_replay_fold(&replay->home, &place)) return true;
    snprintf(reason, LOG_REASON_MAX, "out of memory for the home keys");
    return false;
}

uint64_t log_replay_count_keys(const struct log_replay *replay)
{
    uint64_t keys = home_replay_count_keys(&replay->home);
    KEYSPACE_EACH_IN(partition, replay->partitions, replay->first, replay->end)
        for (unsigned db = 0; is_wanted(replay, partition->id) && db < partition->databases; db++)
            keys += partition_keys(partition, (uint8_t)db);
    return keys;
}

void log_replay_end(struct log_replay *replay)
{
    for (unsigned p = replay->first; p < replay->end; p++)
        if (is_wanted(replay, p)) applier_adopt(&replay->units, replay->partitions[p]);
}

/* A save also logs what changes while it runs, and at a stop until the last client has gone. */
bool log_replay_looks_like_wal(const struct log_replay *replay)
{
    return replay->has_units &&
           (!replay->image_has_records || replay->newest_ms - replay->image_ended_ms > SAVE_TAIL_MAX_MS);
}

void log_replay_free(struct log_replay *replay)
{
    journal_replay_destroy(replay->journal);
    home_replay_free(&replay->home);
    free(replay->queues);
    free(replay->early);
    free(replay->text);
}
