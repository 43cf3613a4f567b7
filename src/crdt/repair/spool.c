/* See spool.h. In the caller's spool, each message follows its struct spool_record. */
#include "crdt/repair/spool.h"

#include <stdlib.h>

#define DBS_MAX          256U
#define RECORDS_PER_WORK 16U /* in the search for repeats */

void spool_free(struct spool *spool)
{
    free(spool->valid_from);
    free(spool->message);
    free(spool->by_key);
    repeats_free(&spool->repeats);
    buffer_free(&spool->continuations);
    *spool = (struct spool){0};
}

static size_t count_continuations(const struct spool *spool)
{
    return buffer_len(&spool->continuations) / sizeof(struct spool_record);
}

/* ---- writing ---- */

enum spool_result spool_add(struct spool *spool, struct repair_key key, struct slice message, bool continues)
{
    const struct spool_record record = {.id = repeat_id_of(key.name, spool->seed + key.db),
                                        .offset = spool->bytes,
                                        .len = message.len,
                                        .continues = continues,
                                        .db = key.db};
    if (continues) buffer_append(&spool->continuations, &record, sizeof record);
    if (spool->continuations.failed) return SPOOL_NO_MEMORY;
    if (!continues && !repeats_count(&spool->repeats, record.id)) return SPOOL_FULL;
    if (!spool->file.append(spool->file.context, &record, sizeof record) ||
        !spool->file.append(spool->file.context, message.ptr, message.len))
        return SPOOL_IO_ERROR;
    spool->bytes += sizeof record + message.len;
    if (message.len > spool->longest_message) spool->longest_message = message.len;
    return SPOOL_OK;
}

enum spool_result spool_discard(struct spool *spool, struct bitmap256 dbs)
{
    if (spool->bytes == 0) return SPOOL_OK;
    if (!spool->valid_from) spool->valid_from = calloc(DBS_MAX, sizeof *spool->valid_from);
    if (!spool->valid_from) return SPOOL_NO_MEMORY;
    for (unsigned db = 0; db < DBS_MAX; db++)
        if (bitmap_has(&dbs, db)) spool->valid_from[db] = spool->bytes;
    return SPOOL_OK;
}

/* ---- reading ---- */

static int compare_ids(const struct spool_record *record, const struct spool_record *other)
{
    return memcmp(&record->id, &other->id, sizeof record->id);
}

static int compare_records(const void *first, const void *second)
{
    const struct spool_record *record = first;
    const struct spool_record *other = second;
    const int by_id = compare_ids(record, other);
    return by_id ? by_id : (record->offset > other->offset) - (record->offset < other->offset);
}

enum spool_result spool_rewind(struct spool *spool)
{
    CHECK(!spool->message);
    if (spool->bytes == 0) return SPOOL_OK;
    const size_t count = count_continuations(spool);
    spool->message = malloc(spool->longest_message);
    spool->by_key = count ? malloc(count * sizeof *spool->by_key) : NULL;
    if (!spool->message || (count && !spool->by_key) || !repeats_begin(&spool->repeats))
        return SPOOL_NO_MEMORY;
    if (count) {
        memcpy(spool->by_key, spool->continuations.begin, count * sizeof *spool->by_key);
        qsort(spool->by_key, count, sizeof *spool->by_key, compare_records);
    }
    return spool->file.flush(spool->file.context) ? SPOOL_OK : SPOOL_IO_ERROR;
}

/* A continuation is not read from the caller's spool, since its key may have been joined and released. */
static bool read_record(struct spool *spool, struct spool_record *record)
{
    const struct spool_record *continuations = (const void *)spool->continuations.begin;
    if (spool->next_continuation < count_continuations(spool) &&
        continuations[spool->next_continuation].offset == spool->offset)
        *record = continuations[spool->next_continuation++];
    else if (!spool->file.read(spool->file.context, spool->offset, record, sizeof *record))
        return false;
    if (record->offset != spool->offset || record->len > spool->longest_message) return false;
    spool->offset += sizeof *record + record->len;
    return true;
}

static void release(const struct spool *spool, const struct spool_record *record)
{
    if (spool->release) spool->release(spool->file.context, record->offset, sizeof *record + record->len);
}

static bool is_discarded(const struct spool *spool, const struct spool_record *record)
{
    return spool->valid_from && record->offset < spool->valid_from[record->db];
}

/* False: an I/O error. */
static bool find_some_repeats(struct spool *spool)
{
    struct spool_record record;
    for (unsigned i = 0; i < RECORDS_PER_WORK && spool->offset < spool->bytes; i++) {
        if (!read_record(spool, &record)) return false;
        if (!record.continues) repeats_see(&spool->repeats, record.id);
    }
    if (spool->offset < spool->bytes) return true;
    repeats_end_pass(&spool->repeats);
    spool->offset = spool->next_continuation = 0;
    return true;
}

/* Makes `first` and the later continuations of its key the present key. The earlier ones are void. */
static void take_key(struct spool *spool, const struct spool_record *first)
{
    const size_t count = count_continuations(spool);
    struct spool_record *records = spool->by_key;
    size_t at = 0;
    for (size_t end = count; at < end;) {
        const size_t middle = at + (end - at) / 2;
        if (compare_ids(&records[middle], first) < 0)
            at = middle + 1;
        else
            end = middle;
    }
    spool->key = (struct spool_key){.first = *first, .parts = 1, .bytes = first->len};
    for (; at < count && compare_ids(&records[at], first) == 0; at++) {
        records[at].is_taken = true;
        if (records[at].offset < first->offset) release(spool, &records[at]);
        if (records[at].offset <= first->offset) continue;
        if (spool->key.parts++ == 1) spool->key.others = &records[at];
        spool->key.bytes += records[at].len;
    }
}

/* Looks at one record: SPOOL_PAUSED if it begins no key. Keys that have only continuations come last. */
static enum spool_result try_next_key(struct spool *spool)
{
    struct spool_record record;
    if (spool->offset < spool->bytes) {
        if (!read_record(spool, &record)) return SPOOL_IO_ERROR;
        if (record.continues) return SPOOL_PAUSED;
        if (repeats_is_replaced(&spool->repeats, spool->next_index++) || is_discarded(spool, &record)) {
            release(spool, &record);
            return SPOOL_PAUSED;
        }
    } else {
        if (spool->next_by_key == count_continuations(spool)) return SPOOL_END;
        record = spool->by_key[spool->next_by_key++];
        if (record.is_taken || is_discarded(spool, &record)) return SPOOL_PAUSED;
    }
    take_key(spool, &record);
    return SPOOL_OK;
}

enum spool_result spool_next(struct spool *spool, unsigned *work, struct slice *message)
{
    spool_release_parts(spool, spool->key.parts);
    for (; *work > 0; work_spend(work, 0)) {
        if (repeats_has_pass(&spool->repeats)) {
            if (!find_some_repeats(spool)) return SPOOL_IO_ERROR;
            continue;
        }
        const enum spool_result result = try_next_key(spool);
        if (result == SPOOL_PAUSED) continue;
        if (result != SPOOL_OK) return result;
        if (!spool_read_part(spool, spool->key.parts - 1, message)) return SPOOL_IO_ERROR;
        work_spend(work, message->len);
        return SPOOL_OK;
    }
    return SPOOL_PAUSED;
}

static const struct spool_record *part_of(const struct spool_key *key, size_t part)
{
    CHECK(part >= key->released_parts && part < key->parts);
    return part == 0 ? &key->first : &key->others[part - 1];
}

bool spool_read_part(struct spool *spool, size_t part, struct slice *message)
{
    const struct spool_record *record = part_of(&spool->key, part);
    *message = (struct slice){spool->message, record->len};
    return spool->file.read(spool->file.context, record->offset + sizeof *record, spool->message,
                            record->len);
}

void spool_release_parts(struct spool *spool, size_t count)
{
    for (struct spool_key *key = &spool->key; key->released_parts < count; key->released_parts++)
        release(spool, part_of(key, key->released_parts));
}
