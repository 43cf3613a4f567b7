/* See save.h. */
#include "persist/wal/save.h"

#include <stdlib.h>
#include <string.h>

#include "base/mutant.h"
#include "crdt/journal/snapshot.h"
#include "persist/wal/home_snapshot.h"
#include "script/source_record.h"
#include "types/limits.h"

struct log_save {
    struct image image;             /* of a node alone */
    struct journal_snapshot dotted; /* of a cluster member */
    struct home_snapshot home;      /* of a member's HOME_PARTITION */
    uint16_t partition;
    struct log *log;
    struct log_chunks chunks;
    uint32_t round;
    bool failed; /* no memory */
};

static void take(void *context, const struct record *record)
{
    struct log_save *save = context;
    if (!log_chunks_write(&save->log->epochs, &save->chunks, record)) save->failed = true;
}

static void end(struct log *log, struct log_saves *saves, unsigned partition)
{
    struct log_save *save = saves->under_way[partition];
    if (!save) return;
    image_end(&save->image);
    home_snapshot_end(&save->home);
    journal_snapshot_end(&save->dotted, saves->crdt != NULL);
    log_chunks_free(&log->epochs, &save->chunks);
    free(save);
    saves->under_way[partition] = NULL;
    atomic_fetch_sub(&saves->under_way_count, 1);
}

static struct log_save *begin(struct log *log, struct log_saves *saves, struct partition *partition,
                              uint32_t round)
{
    struct log_save *save = saves->under_way[partition->id];
    if (save && save->round == round) return save;
    end(log, saves, partition->id); /* of an image that was given up */
    save = calloc(1, sizeof *save);
    if (!save) return NULL;
    save->log = log;
    save->round = round;
    save->partition = partition->id;
    if (saves->crdt)
        journal_snapshot_begin(&save->dotted, saves->crdt, partition->id, &log->epochs, &save->chunks);
    else
        image_begin(&save->image, partition, take, save);
    if (partition->id == HOME_PARTITION && partition->sibling)
        home_snapshot_begin(&save->home, home_store_of(partition->sibling), &save->dotted);
    saves->under_way[partition->id] = save;
    atomic_fetch_add(&saves->under_way_count, 1);
    return save;
}

/* All but the last chunk, which goes on growing unless it is a large one; with `is_last` that one, too.
 * False: there was nothing to send. */
static bool send(struct log_save *save, bool is_last)
{
    struct log_chunk *first = save->chunks.first, *next;
    for (struct log_chunk *chunk = first; chunk; chunk = next) {
        next = chunk->next;
        if (!next && !is_last && chunk->capacity <= LOG_CHUNK_BYTES) break;
        chunk->block = (struct log_block){.kind = next || !is_last ? LOG_BLOCK_IMAGE : LOG_BLOCK_IMAGED,
                                          .partition = save->partition,
                                          .epoch = save->round};
        log_send_image(save->log, chunk);
        save->chunks.first = next;
    }
    if (!save->chunks.first) save->chunks.last = NULL;
    return save->chunks.first != first;
}

/* The partition's sequence stands behind the last record. */
static bool finish(const struct log_saves *saves, struct log_save *save)
{
    if (save->home.stream) save->failed |= !home_snapshot_finish(&save->home);
    if (save->partition == LOG_LIBRARY_PARTITION && saves->libraries)
        save->failed |= !source_records_write(saves->libraries, 0, &save->log->epochs, &save->chunks);
    if (save->partition == LOG_LIBRARY_PARTITION && saves->load)
        save->failed |= !load_record_write(saves->load, &save->log->epochs, &save->chunks);
    if (save->failed) return false;
    const uint64_t *sequence =
        saves->crdt ? &saves->journals[save->partition].wal.sequence : &save->image.partition->sequence;
    struct log_chunk *last = save->chunks.last;
    size_t room = last ? last->capacity - last->len : 0;
    if (room < sizeof *sequence) {
        last = log_chunk_create(&save->log->epochs, sizeof *sequence);
        if (!last) return false;
        log_chunks_add(&save->chunks, last);
    }
    memcpy(last->records + last->len, sequence, sizeof *sequence);
    last->len += sizeof *sequence;
    send(save, true);
    return true;
}

static bool write_some(const struct log_saves *saves, struct log_save *save)
{
    if (!saves->crdt) return image_some(&save->image, LIMIT(image_bytes));
    if (save->home.stream && home_image_next(&save->home.image) >= 0) return true;
    bool more = journal_snapshot_step(&save->dotted, LIMIT(image_bytes));
    save->failed |= save->dotted.failed;
    return more;
}

bool log_save_some(struct log *log, struct log_saves *saves, struct partition *partition, uint32_t round)
{
    struct log_save *save = begin(log, saves, partition, round);
    bool more = save && write_some(saves, save);
    if (!save || save->failed || (!more && !finish(saves, save))) {
        atomic_store(&log->image_broken, true);
    } else if (more) {
        send(save, false);
        return false;
    }
    saves->done[partition->id] = round;
    end(log, saves, partition->id);
    return true;
}

static bool is_over(struct log *log, const struct log_save *save)
{
    return atomic_load(&log->image_state) != LOG_IMAGE_GATHERS ||
           atomic_load(&log->image_round) != save->round;
}

bool log_save_tell(struct log *log, struct log_saves *saves, const struct record *record)
{
    struct log_save *save = saves->under_way[record->partition];
    if (is_over(log, save)) {
        end(log, saves, record->partition);
        return false;
    }
    if (!MUTANT(image_misses_changes)) image_follow(&save->image, record);
    return send(save, false);
}

int log_save_next_sibling(const struct log_saves *saves)
{
    const struct log_save *save = saves->under_way[HOME_PARTITION];
    return save && save->home.stream ? home_image_next(&save->home.image) : -1;
}

void log_save_sibling(struct log *log, struct log_saves *saves, struct store_env *env)
{
    struct log_save *save = saves->under_way[HOME_PARTITION];
    if (save) home_image_step(&save->home.image, env, LIMIT(image_bytes)); /* the flush may have dropped it */
    log_save_home_changes(log, saves);
}

bool log_save_home_changes(struct log *log, struct log_saves *saves)
{
    log_save_drop_if_over(log, saves, HOME_PARTITION);
    struct log_save *save = saves->under_way[HOME_PARTITION];
    if (!save) return false;
    home_snapshot_write(&save->home);
    return send(save, false);
}

void log_save_drop_if_over(struct log *log, struct log_saves *saves, uint16_t partition)
{
    const struct log_save *save = saves->under_way[partition];
    if (save && is_over(log, save)) end(log, saves, partition);
}

void log_saves_free(struct log *log, struct log_saves *saves)
{
    saves->crdt = NULL; /* it may be gone already */
    for (unsigned p = 0; p < PARTITION_COUNT; p++) end(log, saves, p);
}
