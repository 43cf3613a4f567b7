/* See log.h. */
#include "cluster/home/shard/service.h"

#include "persist/shard/persist.h"
#include "shard/backpressure.h"
#include "shard/home_access.h"
#include "shard/pool.h"
#include "shard/shown.h"
#include "shard/take.h"
#include "store/last_changes.h"

#define ENTRY_BYTES      (16U << 10) /* an open entry is sealed with the operation that exceeds this */
#define ENTRY_BYTES_MAX  (1U << 31)
#define EVENTS_BYTES_MAX (1U << 30)
#define BUFFER_KEPT      (256U << 10) /* bytes */

static void empty(struct buffer *buffer)
{
    if (buffer_len(buffer) > BUFFER_KEPT) buffer_free(buffer);
    buffer_clear(buffer);
}

/* ---- entries; the store's `lock` is held ---- */

static void mark_broken(const struct home_shard *own, struct home_log *log)
{
    log->is_broken = true;
    atomic_store(&own->store->newest_index, UINT64_MAX);
}

/* NULL: no memory. */
static struct home_letter *make_entry(const struct home_shard *own, struct home_log *log, bool has_settings)
{
    struct home_entry entry = {.mark = log->mark};
    if (has_settings) entry.settings = home_entry_of_state(own->store).settings;
    if (has_settings || log->has_load) entry.load = own->store->load;
    buffer_clear(&log->head);
    home_entry_write_head(&log->head, &entry);
    if (log->head.failed || log->records.failed || (has_settings && own->store->settings.failed) ||
        buffer_len(&log->records) >= ENTRY_BYTES_MAX)
        return NULL;
    if (log->has_messages) home_events_mark_messages(own, &log->events);
    const bool has_events = !log->events.failed && buffer_len(&log->events) < EVENTS_BYTES_MAX;
    const struct slice loss = log->has_messages ? HOME_MESSAGES_LOST : HOME_EVENTS_LOST;
    return home_letter_create_entry(buffer_contents(&log->head), buffer_contents(&log->records),
                                    has_events ? buffer_contents(&log->events) : loss);
}

static void open_entry(const struct home_shard *own, struct home_log *log)
{
    if (log->has_open_entry) return;
    log->has_open_entry = true;
    atomic_store(&log->is_pending, true);
    if (!log->is_broken) atomic_store(&own->store->newest_index, log->mark.index + 1); /* L3 */
}

static void seal(const struct home_shard *own, struct home_log *log, bool has_settings)
{
    if (!log->has_open_entry) return;
    log->has_open_entry = false;
    log->mark.index++;
    struct home_letter *letter = log->is_broken ? NULL : make_entry(own, log, has_settings);
    empty(&log->records);
    empty(&log->events);
    log->has_messages = log->has_load = false;
    if (!letter) {
        mark_broken(own, log);
        return;
    }
    DCHECK(log->mark.term == atomic_load(&own->store->writer_term));
    letter->mark = log->mark;
    *(log->first ? &log->last->next : &log->first) = &letter->letter;
    log->last = &letter->letter;
    atomic_fetch_add(&own->shared->queued_bytes, letter->len + letter->events_len);
}

bool home_log_is_full(const struct home_shard *own)
{
    const uint64_t bytes = atomic_load_explicit(&own->shared->queued_bytes, memory_order_relaxed);
    return bytes > HOME_WINDOW_BYTES || bytes > pool_share_bytes(own->shard, SHARE_LANES);
}

/* ---- operations ---- */

struct home_operation *home_operation(struct home_shard *own)
{
    struct home_operation *operation = &own->operation;
    DCHECK(atomic_load(&own->store->writer_term));
    if (operation->is_open) return operation;
    operation->is_open = true;
    operation->images.last_image_id = atomic_load(&own->store->last_image_id);
    sink_set_dirty(own->shard, &home_service);
    return operation;
}

void home_take_record(struct shard *shard, const struct record *record)
{
    struct home_shard *own = home_state(shard);
    struct home_store *store = own->store;
    const bool is_replica = store->partitions[record->partition].is_replica;
    if (store->partitions[record->partition].last_changes)
        last_changes_note_record(&store->partitions[record->partition], record);
    if (is_replica && LIKELY(!atomic_load(&store->has_images))) return;
    struct home_operation *operation = is_replica ? NULL : home_operation(own);
    if (operation) bitmap_add(&operation->partitions, record->partition);
    if (UNLIKELY(home_record_is_of_all(record)) &&
        home_record_is_repeated(store, record, shard_env(shard)->changed->key.db))
        return;
    home_images_follow(store, record, operation ? &operation->images : NULL);
    if (!operation) return;
    const size_t offset = buffer_len(&operation->records);
    home_record_write(&operation->records, record);
    home_noloop_note(own, offset);
}

/* A large one changes its owner, and is not copied. */
static void move_bytes(struct buffer *to, struct buffer *from)
{
    if (buffer_len(from) > BUFFER_KEPT && !buffer_len(to) && !to->failed) {
        const struct buffer unused = *to;
        *to = *from;
        *from = unused;
    }
    to->failed |= from->failed;
    buffer_append(to, from->begin, buffer_len(from));
    empty(from);
}

/* Returns its index. */
static uint64_t add_operation(struct home_shard *own, struct home_operation *operation)
{
    struct home_log *log = &own->shared->work->log;
    const bool is_void = atomic_load_explicit(&shard_node(own->shard)->units_are_void, memory_order_relaxed);
    io_mutex_lock(&own->store->lock);
    if (is_void) mark_broken(own, log); /* half a script, as the node stops */
    if (buffer_len(&operation->records) > ENTRY_BYTES) seal(own, log, false);
    open_entry(own, log);
    home_images_end_operation(own->store, &operation->images, &operation->records, &log->images);
    if (UNLIKELY(buffer_len(&operation->noloop_spans) != 0))
        home_noloop_write_events(operation, buffer_len(&log->records));
    move_bytes(&log->records, &operation->records);
    move_bytes(&log->events, &operation->events);
    log->has_messages |= operation->has_messages;
    const bool is_full = buffer_len(&log->records) + buffer_len(&log->events) > ENTRY_BYTES;
    if (is_full) seal(own, log, false);
    const uint64_t index = atomic_load(&own->store->newest_index);
    io_mutex_unlock(&own->store->lock);
    empty(&operation->images.bytes);
    if (is_full && home_log_is_full(own)) backpressure_raise(own->shard, QUEUE_HOME_LOG);
    return index;
}

uint64_t home_operation_end(struct home_shard *own)
{
    struct home_operation *operation = &own->operation;
    const struct node_host *host = &shard_node(own->shard)->host;
    if (!operation->is_open) return atomic_load(&own->store->newest_index);
    const struct bitmap256 changed = operation->partitions;
    const bool has_messages = operation->has_messages;
    const struct watermark shown = {atomic_load(&own->store->writer_term), add_operation(own, operation)};
    DCHECK(shown.term); /* E2: no sibling that it holds has become a replica */
    operation->is_open = operation->has_messages = false;
    operation->partitions = (struct bitmap256){0};
    own->owes_flush = true;
    for (int p = bitmap_next(&changed, 0); p >= 0; p = bitmap_next(&changed, (unsigned)p + 1)) {
        last_changes_stamp(&own->store->partitions[p], shown.index);
        memory_account(own->shard, &own->store->partitions[p]);
    }
    if (UNLIKELY(host->ordered != NULL)) host->ordered(host->context, &changed, shown.index);
    struct session *session = shown_to(own->shard);
    if (!session) return shown.index;
    home_shown_raise(own->store, holds_add(&session->holds, HOLD_COMMIT), shown);
    session->home_written = shown.index;
    if (has_messages) session->messages.entry = shown.index;
    session->messages.has_logged |= has_messages;
    return shown.index;
}

void home_operation_free(struct home_operation *operation)
{
    buffer_free(&operation->records);
    buffer_free(&operation->events);
    buffer_free(&operation->noloop_spans);
    buffer_free(&operation->images.bytes);
}

/* ---- the sink ---- */

static bool annotate(struct shard *shard, void *state, struct record *record)
{
    CHECK(!"the sink is never open");
    return false;
}

static void commit(struct shard *shard, void *state)
{
    home_operation_end(state);
}

static void suspend(struct shard *shard, void *state, struct session_unit *unit)
{
    struct home_shard *own = state;
    if (!own->operation.is_open) return;
    struct home_suspended *suspended = malloc(sizeof *suspended);
    if (!suspended) { /* no part of it may be committed alone */
        own->operation.records.failed = true;
        home_operation_end(own);
        return;
    }
    *suspended = (struct home_suspended){own->suspended, unit, own->operation};
    own->suspended = suspended;
    own->operation = (struct home_operation){0};
}

static bool resume(struct shard *shard, void *state, struct session_unit *unit)
{
    struct home_shard *own = state;
    struct home_suspended **at = &own->suspended;
    while (*at && (*at)->unit != unit) at = &(*at)->next;
    struct home_suspended *suspended = *at;
    if (!suspended) return false;
    DCHECK(!own->operation.is_open);
    *at = suspended->next;
    home_operation_free(&own->operation);
    own->operation = suspended->operation;
    free(suspended);
    return true;
}

/* With `annotate` it is committed before the WAL's sink. */
const struct change_sink home_sink = {
    .annotate = annotate, .commit = commit, .suspend = suspend, .resume = resume};

/* ---- flushing ---- */

static void pass_on(struct home_shard *own, struct home_letter *entry)
{
    struct home_mark *mark = &own->store->mark;
    CHECK(entry->mark.term == mark->term && entry->mark.index == mark->index + 1); /* L2 */
    *mark = entry->mark;
    home_log_change(own, DOTTED_HOME_ENTRY, home_letter_bytes(entry));
    inbox_push(&own->shared->to_thread, &entry->letter);
}

void home_log_flush(struct home_shard *own)
{
    struct home_log *log = &own->shared->work->log;
    if (!atomic_load(&log->is_pending)) return;
    home_log_lock(own);
    struct letter *first = log->first;
    struct buffer images = log->images;
    const bool is_broken = log->is_broken;
    log->first = NULL;
    log->images = (struct buffer){0};
    atomic_store(&log->is_pending, false);
    home_log_unlock(own);

    home_images_deliver(own->store, &images);
    buffer_free(&images);
    own->has_log_news = true;
    if (is_broken) {
        for (struct letter *at = first; at; at = at->next)
            atomic_fetch_sub(&own->shared->queued_bytes,
                             home_letter_of(at)->len + home_letter_of(at)->events_len);
        home_letters_release(first);
        home_break(own);
    }
    for (struct letter *next; first && !is_broken; first = next) {
        next = first->next;
        pass_on(own, home_letter_of(first));
    }
    persist_follow_images(own->shard);
}

bool home_log_try_flush(struct home_shard *own)
{
    struct partition *partition = shard_node(own->shard)->partitions[HOME_PARTITION];
    /* Another shard may be flushing, but it does so with the lock, which a later one needs too. */
    if (!take_try(own->shard, partition) && !take_insist(own->shard, partition)) return false;
    home_log_flush(own);
    take_leave(own->shard, partition);
    return true;
}

/* ---- entries of shard 0 ---- */

void home_log_begin_term(struct home_shard *own, struct home_mark before_first)
{
    struct home_log *log = &own->shared->work->log;
    struct home_store *store = own->store;
    io_mutex_lock(&store->lock);
    CHECK(!log->first && !log->has_open_entry && !atomic_load(&store->writer_term));
    log->mark = store->mark = before_first;
    log->is_broken = false;
    /* The first entry then tells all nodes that answered messages may be gone (E6). */
    log->has_messages = log->events.failed =
        atomic_load(&own->shared->may_lack_entries) && home_has_everything(own->keys);
    atomic_store(&store->newest_term, before_first.term);
    atomic_store(&store->newest_index, before_first.index);
    atomic_store(&store->writer_term, before_first.term);
    io_mutex_unlock(&store->lock);
}

struct home_mark *home_log_lock(struct home_shard *own)
{
    struct home_log *log = &own->shared->work->log;
    io_mutex_lock(&own->store->lock);
    seal(own, log, false);
    return &log->mark;
}

void home_log_unlock(struct home_shard *own)
{
    io_mutex_unlock(&own->store->lock);
}

void home_log_add_entry(struct home_shard *own, bool has_settings)
{
    struct home_log *log = &own->shared->work->log;
    DCHECK(!log->has_open_entry);
    open_entry(own, log);
    seal(own, log, has_settings);
    if (has_settings) atomic_store(&own->store->settings_index, log->mark.index);
    home_log_unlock(own);
    home_log_flush(own);
}

void home_log_add_load(struct home_shard *own, struct load_record *record)
{
    struct home_store *store = own->store;
    const bool is_new_phase = record->phase != store->load.phase;
    record->revision = store->load.revision + 1;
    home_log_lock(own);
    store->load = *record;
    own->shared->work->log.has_load = true;
    home_log_unlock(own);
    home_operation(own);
    const uint64_t index = home_operation_end(own);
    if (is_new_phase) atomic_store(&store->settings_index, index); /* every read shows it */
    home_log_flush(own);
    home_publish_load(own);
}

void home_log_break(struct home_shard *own)
{
    io_mutex_lock(&own->store->lock);
    mark_broken(own, &own->shared->work->log);
    io_mutex_unlock(&own->store->lock);
}

void home_log_free(struct home_log *log)
{
    home_letters_release(log->first);
    buffer_free(&log->records);
    buffer_free(&log->events);
    buffer_free(&log->head);
    buffer_free(&log->images);
}
