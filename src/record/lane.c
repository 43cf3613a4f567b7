/* See lane.h. */
#include "record/lane.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/prefetch.h"
#include "base/relax.h"
#include "record/spilled.h"

#define COPY_MAX (LOG_CHUNK_BYTES / 4) /* a unit that is larger keeps its chunks */
#define AHEAD    3                     /* cache lines: stores that miss hold up those behind them */
#define SPINS    1000

/* ---- chunks ---- */

static void count(struct log_epochs *epochs, int64_t bytes)
{
    atomic_fetch_add_explicit(&epochs->bytes, bytes, memory_order_relaxed);
}

static struct log_chunk *take_spare(struct log_epochs *epochs)
{
    struct log_chunk *chunk = NULL;
    for (int i = 0; i < LOG_SPARES && !chunk; i++)
        if (atomic_load_explicit(&epochs->spares[i], memory_order_relaxed))
            chunk = atomic_exchange(&epochs->spares[i], NULL);
    return chunk;
}

/* Returns what there is no place for; NULL: there was one. */
static struct log_chunk *put_spare(struct log_epochs *epochs, struct log_chunk *chunk)
{
    for (int i = 0; i < LOG_SPARES && chunk; i++)
        if (!atomic_load_explicit(&epochs->spares[i], memory_order_relaxed))
            chunk = atomic_exchange(&epochs->spares[i], chunk);
    return chunk;
}

void log_epochs_free(struct log_epochs *epochs)
{
    for (struct log_chunk *chunk; (chunk = take_spare(epochs));) free(chunk);
}

struct log_chunk *log_chunk_create(struct log_epochs *epochs, size_t bytes)
{
    return log_chunk_create_exact(epochs, bytes > LOG_CHUNK_BYTES ? bytes : LOG_CHUNK_BYTES);
}

struct log_chunk *log_chunk_create_exact(struct log_epochs *epochs, size_t capacity)
{
    struct log_chunk *chunk = capacity == LOG_CHUNK_BYTES ? take_spare(epochs) : NULL;
    if (!chunk) chunk = malloc(sizeof *chunk + capacity);
    if (!chunk) return NULL;
    *chunk = (struct log_chunk){.capacity = capacity};
    count(epochs, (int64_t)(sizeof *chunk + capacity));
    return chunk;
}

void log_chunk_free(struct log_epochs *epochs, struct log_chunk *chunk)
{
    if (chunk->spilled) spilled_release(epochs, chunk->spilled);
    count(epochs, -(int64_t)(sizeof *chunk + chunk->capacity));
    free(chunk->capacity == LOG_CHUNK_BYTES ? put_spare(epochs, chunk) : chunk);
}

void log_chunks_add(struct log_chunks *list, struct log_chunk *chunk)
{
    chunk->next = NULL;
    chunk->previous = list->last;
    chunk->offset = log_chunks_bytes(list);
    if (list->last)
        list->last->next = chunk;
    else
        list->first = chunk;
    list->last = chunk;
}

void log_chunks_free(struct log_epochs *epochs, struct log_chunks *list)
{
    for (struct log_chunk *chunk = list->first, *next; chunk; chunk = next) {
        next = chunk->next;
        log_chunk_free(epochs, chunk);
    }
    *list = (struct log_chunks){0};
}

bool log_chunks_write(struct log_epochs *epochs, struct log_chunks *list, const struct record *record)
{
    struct log_chunk *chunk = list->last;
    size_t len =
        chunk ? record_encode_in(record, chunk->records + chunk->len, chunk->capacity - chunk->len) : 0;
    if (UNLIKELY(!len)) {
        chunk = log_chunk_create(epochs, record_size_max(record));
        if (!chunk) return false;
        log_chunks_add(list, chunk);
        len = record_encode(record, chunk->records);
    }
    chunk->len += len;
    return true;
}

/* ---- the end of a unit ---- */

static void append(struct log_lane *lane, struct log_chunks *ended)
{
    struct log_chunk *unit = lane->open.first, *last = ended->last;
    if (!unit) return; /* there was no memory */
    bool copied = !unit->next && unit->len <= COPY_MAX && last && last->capacity - last->len >= unit->len;
    if (copied) {
        memcpy(last->records + last->len, unit->records, unit->len);
        last->len += unit->len;
        unit->len = 0; /* the next unit's */
        for (int line = 1; line <= AHEAD; line++) prefetch_to_write(last->records + last->len + line * 64);
        return;
    }
    if (last)
        last->next = unit;
    else
        ended->first = unit;
    ended->last = lane->open.last;
    lane->open = (struct log_chunks){0};
}

uint64_t log_lane_end(struct log_epochs *epochs, struct log_lane *lane)
{
    atomic_exchange(&lane->busy, true);
    uint64_t epoch = atomic_load(&epochs->now);
    append(lane, &lane->ended[epoch & 1]);
    lane->is_open = false;
    uint32_t units = atomic_load_explicit(&lane->units, memory_order_relaxed);
    atomic_store_explicit(&lane->units, units + 1, memory_order_relaxed);
    lane->wakes |= atomic_load(&epochs->asleep);
    atomic_store_explicit(&lane->busy, false, memory_order_release);
    return epoch;
}

/* ---- the writer ---- */

static bool is_quiet(struct log_lane *lane)
{
    for (int i = 0; i < SPINS; i++) {
        if (!atomic_load(&lane->busy)) return true;
        cpu_relax();
    }
    return false;
}

bool log_lanes_take(struct log_epochs *epochs, struct log_lane *lanes, unsigned count, uint64_t *ended,
                    struct log_chunks *out)
{
    if (!*ended) *ended = atomic_fetch_add(&epochs->now, 1);
    for (unsigned i = 0; i < count; i++)
        if (!is_quiet(&lanes[i])) return false;
    for (unsigned i = 0; i < count; i++) {
        struct log_chunks *units = &lanes[i].ended[*ended & 1];
        if (!units->first) continue;
        if (out->last)
            out->last->next = units->first;
        else
            out->first = units->first;
        out->last = units->last;
        *units = (struct log_chunks){0};
    }
    return true;
}
