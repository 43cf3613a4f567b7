/* The records that do not fit into memory, and a cursor over all records. See queue.h.
 *
 * Only whole files are dropped. There are two, so that one can go while a slow member keeps the other
 * growing. The files of all partitions together take no more than they leave free of the disk. */
#include "crdt/partition/queue/queue.h"

#include <errno.h>
#include <limits.h>

#include "base/crc.h"
#include "base/mark.h"
#include "base/mutant.h"

#define WINDOW_BYTES  (4U << 10) /* for each of up to 512 files */
#define UNWRITTEN_MAX (64 << 20) /* with so much waiting for it, the disk counts as failed */
#define NO_POSITION   UINT64_MAX

/* In a file, in front of a record. */
struct file_head {
    uint64_t position; /* that it had in memory */
    uint32_t len, crc;
};

/* ---- writing ---- */

static void append(struct crdt *crdt, uint64_t position, struct slice record)
{
    struct queue_file *file = &crdt->queue.files[1];
    const struct file_head head = {position, (uint32_t)record.len, crc32c(0, record.ptr, record.len)};
    const struct key_message message = key_message_of(record);
    vector_add_all(&file->dots, message.missing);
    if (!(message.flags & KEY_HAS_ENTRIES))
        bitmap_add(&file->parts, key_hash(crdt->partition->env, message.key) >> 56);
    if (file->spill.error) return;
    if (!spill_append(&file->spill, &head, sizeof head) ||
        !spill_append(&file->spill, record.ptr, record.len))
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
    dropped.parts = (struct bitmap256){0};
    spill_free(&dropped.spill);
    queue->files[0] = queue->files[1];
    queue->files[1] = dropped;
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

/* False: the files have to be given up. */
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
    /* A partition with less than half of an even share is spared, so that each write has some size. */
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

/* False: the file is damaged. */
static bool read_record(struct crdt *crdt, struct spill *spill, struct queue_cursor *cursor)
{
    struct file_head head;
    spill->await = crdt->pause && !crdt->is_paused ? offer_pause : nullptr;
    spill->context = crdt;
    const uint64_t at = cursor->offset + sizeof head;
    if (at > spill->bytes || !spill_read(spill, cursor->offset, &head, sizeof head) ||
        head.len > spill->bytes - at)
        return false;
    cursor->offset = at + head.len;
    if (head.position < cursor->position || !buffer_room(&cursor->record, head.len)) return true;
    if (!spill_read(spill, at, cursor->record.at, head.len) ||
        crc32c(0, cursor->record.at, head.len) != head.crc)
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
