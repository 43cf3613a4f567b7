/* The records that do not fit into memory, and a cursor over all records. See queue.h.
 *
 * Only whole files are dropped. There are two, so that one can go while a slow member keeps the other
 * growing. Together, the files of all partitions use at most half of the available disk space.
 *
 * Each file is a chained hash table: a record links to the previous one of its bucket. Only the buckets are
 * in memory, and their number is fixed, so the chains grow with the file. */
#include "crdt/partition/queue/queue.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>

#include "base/crc.h"
#include "base/mark.h"
#include "base/mutant.h"

#define WINDOW_BYTES  (4U << 10) /* for each of up to 512 files */
#define UNWRITTEN_MAX (64 << 20) /* a larger write backlog counts as a failed disk */
#define NO_POSITION   UINT64_MAX

/* The header of each record in a file. */
struct file_head {
    uint64_t position; /* its position in the queue when it was in memory */
    uint64_t previous; /* 1 + the offset of the next older record of its bucket, or 0 */
    uint32_t len, crc; /* the checksum is seeded with `previous` */
};

/* ---- writing ---- */

/* The buckets of one file in each partition take an eighth of the limit. Returns false without memory. */
static bool add_buckets(const struct crdt *crdt, struct queue_file *file)
{
    const int64_t share = atomic_load(&crdt->node->queue_limit) / 8 / PARTITION_COUNT / sizeof *file->buckets;
    const uint32_t count = share > QUEUE_BUCKETS_PER_SEARCH ? (uint32_t)share : QUEUE_BUCKETS_PER_SEARCH;
    file->buckets = calloc(count, sizeof *file->buckets);
    file->bucket_count = file->buckets ? count : 0;
    return file->buckets != nullptr;
}

static void append(struct crdt *crdt, uint64_t position, struct slice record)
{
    struct queue_file *file = &crdt->queue.files[1];
    const struct key_message message = key_message_of(record);
    const uint64_t hash = key_hash(crdt->partition->env, message.key);
    vector_add_all(&file->dots, message.missing);
    if (!(message.flags & KEY_HAS_ENTRIES)) bitmap_add(&file->parts, hash >> 56);
    if (!file->buckets && !add_buckets(crdt, file)) file->spill.error = -ENOMEM;
    if (file->spill.error) return;
    uint64_t *bucket = &file->buckets[(uint32_t)(hash + message.db) % file->bucket_count];
    const uint64_t offset = file->spill.bytes;
    const struct file_head head = {position, *bucket, (uint32_t)record.len,
                                   crc32c((uint32_t)*bucket, record.ptr, record.len)};
    if (spill_append(&file->spill, &head, sizeof head) && spill_append(&file->spill, record.ptr, record.len))
        *bucket = offset + 1;
    else
        file->spill.error = -ENOMEM;
}

void queue_add_to_file(struct crdt *crdt, struct slice record)
{
    append(crdt, NO_POSITION, record);
    queue_shrink(crdt);
}

void queue_drop_older_file(struct crdt *crdt)
{
    struct queue *queue = &crdt->queue;
    struct queue_file dropped = queue->files[0];
    vector_merge(&queue->floor, &dropped.dots);
    vector_clear(&dropped.dots);
    spill_free(&dropped.spill);
    free(dropped.buckets);
    queue->files[0] = queue->files[1];
    queue->files[1] = (struct queue_file){.dots = dropped.dots};
    queue->first_file++;
}

static void give_up_files(struct crdt *crdt)
{
    MARK("queue.files_lost");
    queue_drop_older_file(crdt);
    queue_drop_older_file(crdt);
    queue_shrink(crdt);
    atomic_fetch_add(&crdt->node->queue_losses, 1);
}

/* Starts the pending writes. Returns false if the files must be dropped. */
static bool write_files(struct crdt *crdt, int64_t limit)
{
    const struct crdt_node *node = crdt->node;
    char directory[PATH_MAX];
    for (struct queue_file *file = crdt->queue.files; file < crdt->queue.files + 2; file++) {
        struct spill *spill = &file->spill;
        spill_collect(spill);
        if (spill->error) return false;
        if (spill_is_writing(spill) && atomic_load(&node->queue_bytes) > limit + UNWRITTEN_MAX) return false;
        if (!spill->memory_bytes || spill_is_writing(spill)) continue;
        struct io *io = node->find_directory(crdt->partition, directory);
        if (!io) return false;
        spill->window_bytes = WINDOW_BYTES;
        spill->leaves_bytes = (uint64_t)atomic_load(&node->queue_file_bytes);
        (crdt->is_replaying ? spill_write_out : spill_write_behind)(spill, io, directory);
    }
    return true;
}

void queue_relieve(struct crdt *crdt)
{
    struct queue *queue = &crdt->queue;
    const int64_t limit = atomic_load_explicit(&crdt->node->queue_limit, memory_order_relaxed);
    const struct spill *newer = &queue->files[1].spill;
    /* Skip a partition with less than half of its share of the limit, to avoid tiny writes. */
    const bool is_over = (int64_t)(buffer_len(&queue->bytes) - queue->head) > limit / PARTITION_COUNT / 2 &&
                         atomic_load_explicit(&crdt->node->queue_bytes, memory_order_relaxed) > limit;
    const bool has_unwritten = queue->files[0].spill.memory_bytes || newer->memory_bytes || newer->error;
    if (LIKELY(!is_over && !has_unwritten) || !limit) return;
    for (const size_t half = (queue->head + buffer_len(&queue->bytes)) / 2; is_over && queue->head <= half;) {
        struct queue_node *node = queue_node_at(queue, queue->head);
        const unsigned flags = *key_message_flags(node->message, node->len) & (KEY_EMPTIED | KEY_HAS_ENTRIES);
        if (flags == KEY_EMPTIED && queue->count == 1 && !node->is_dead) break; /* its elements may follow */
        MARK("queue.overflows");
        if (!node->is_dead && !MUTANT(overflow_is_dropped))
            append(crdt, queue->start + queue->head, queue_oldest_for_file(crdt));
        queue_pop(crdt);
    }
    queue_shrink(crdt);
    if (write_files(crdt, limit)) return;
    queue_sweep(crdt);
    give_up_files(crdt);
}

/* ---- reading ---- */

static void offer_pause(void *crdt)
{
    crdt_offer_pause(crdt);
}

/* Reads the record at the cursor, and advances. Returns false if the file is damaged. */
static bool read_record(struct crdt *crdt, struct spill *spill, struct queue_cursor *cursor)
{
    struct file_head head;
    spill->await = crdt->pause && !crdt->is_paused ? offer_pause : nullptr;
    spill->context = crdt;
    const uint64_t at = cursor->offset + sizeof head;
    if (at > spill->bytes || !spill_read(spill, cursor->offset, &head, sizeof head) ||
        head.len > spill->bytes - at || head.previous > cursor->offset)
        return false;
    cursor->offset = at + head.len;
    cursor->previous = head.previous;
    if (head.position < cursor->position || !buffer_room(&cursor->record, head.len)) return true;
    if (!spill_read(spill, at, cursor->record.at, head.len) ||
        crc32c((uint32_t)head.previous, cursor->record.at, head.len) != head.crc)
        return false;
    cursor->record.at += head.len;
    return true;
}

static bool next_in_files(struct crdt *crdt, struct queue_cursor *cursor, const struct vector *seen)
{
    struct queue *queue = &crdt->queue;
    for (uint64_t number = queue->first_file; number < queue->first_file + 2; number++) {
        struct queue_file *file = &queue->files[number - queue->first_file];
        if (cursor->file > number) continue;
        if (cursor->file < number) cursor->offset = 0;
        cursor->file = number;
        if (vector_dominates(seen, &file->dots)) cursor->offset = file->spill.bytes;
        if (cursor->offset == file->spill.bytes) continue;
        if (!read_record(crdt, &file->spill, cursor)) give_up_files(crdt);
        return true;
    }
    return false;
}

uint64_t queue_take_growth(const struct crdt *crdt, struct queue_cursor *cursor)
{
    const uint64_t before = cursor->known_end;
    cursor->known_end = crdt->queue.start + buffer_len(&crdt->queue.bytes);
    return before ? cursor->known_end - before : 0;
}

bool queue_next(struct crdt *crdt, struct queue_cursor *cursor, const struct vector *seen)
{
    const struct queue *queue = &crdt->queue;
    struct buffer *record = &cursor->record;
    buffer_truncate(record, 0);
    if (record->failed) return false;
    if (!next_in_files(crdt, cursor, seen)) {
        if (cursor->position < queue->start + queue->head) cursor->position = queue->start + queue->head;
        if (cursor->position == queue->start + buffer_len(&queue->bytes)) return false;
        const struct queue_node *node = queue_node_at(queue, cursor->position - queue->start);
        cursor->position += queue_node_size(node->len);
        if (!node->is_dead) buffer_append(record, node->message, node->len);
    }
    if (buffer_len(record) && vector_covers_all(seen, key_message_of(buffer_contents(record)).missing))
        buffer_truncate(record, 0);
    return true;
}

/* ---- searching ---- */

/* Appends to `found` the offsets of the records with that hash, newest first. */
static void search_file(struct crdt *crdt, struct queue_file *file, uint32_t hash, struct buffer *record,
                        struct buffer *found)
{
    struct queue_cursor cursor = {.previous = file->buckets[hash % file->bucket_count], .record = *record};
    while (cursor.previous) {
        const uint64_t offset = cursor.offset = cursor.previous - 1;
        if (++crdt->cells_counted >= LIMIT(pause_cells)) crdt_offer_pause(crdt);
        buffer_truncate(&cursor.record, 0);
        if (!read_record(crdt, &file->spill, &cursor)) give_up_files(crdt);
        if (!buffer_len(&cursor.record)) break;
        const struct key_message message = key_message_of(buffer_contents(&cursor.record));
        if ((uint32_t)(key_hash(crdt->partition->env, message.key) + message.db) == hash)
            write_word(found, offset);
    }
    *record = cursor.record;
}

/* Likewise the positions of those in memory. */
static void search_memory(const struct queue *queue, uint32_t hash, struct buffer *found)
{
    for (uint32_t link = queue->count ? queue->buckets[hash & queue->mask] : 0; link > queue->head;) {
        const struct queue_node *node = queue_node_at(queue, link - 1);
        if (node->hash == hash) write_word(found, queue->start + link - 1);
        link = node->next;
    }
}

bool queue_search(struct crdt *crdt, uint32_t hash, const struct vector *seen,
                  void (*visit)(struct crdt *crdt, struct slice record))
{
    struct queue *queue = &crdt->queue;
    struct queue_cursor cursor = {0};
    struct buffer found = {0};
    for (int place = 0; place <= 2; place++) { /* the two files, then memory */
        if (place == 2)
            search_memory(queue, hash, &found);
        else if (queue->files[place].buckets && !vector_dominates(seen, &queue->files[place].dots))
            search_file(crdt, &queue->files[place], hash, &cursor.record, &found);
        for (size_t i = buffer_len(&found) / sizeof(uint64_t); i-- > 0;) {
            cursor.file = queue->first_file + (uint64_t)place;
            cursor.offset = ((const uint64_t *)found.begin)[i];
            cursor.position = place == 2 ? cursor.offset : 0;
            if (queue_next(crdt, &cursor, seen) && buffer_len(&cursor.record))
                visit(crdt, buffer_contents(&cursor.record));
        }
        buffer_truncate(&found, 0);
    }
    buffer_free(&cursor.record);
    buffer_free(&found);
    return !cursor.record.failed && !found.failed;
}
