/* Shard 0 carries out the cluster thread's letters, in order. See service.h. */
#include "cluster/home/shard/service.h"

#include "base/mutant.h"
#include "persist/shard/persist.h"
#include "shard/backpressure.h"
#include "shard/load_state.h"
#include "shard/slice.h"
#include "shard/tracking/tracking.h"
#include "store/internal.h"
#include "store/last_changes.h"

#define BATCH     16  /* letters between two looks at the clock */
#define RETRY_US  100 /* a lock is busy */
#define LATER_US  10000
#define WAL_BYTES (16 << 20) /* that wait for the disk: a copy waits above it */

/* ---- a replica. The functions that return false have found a lock busy, and have done nothing ---- */

static struct home_share all_siblings(const struct home_shard *own)
{
    DCHECK(!atomic_load(&own->store->writer_term)); /* E2 */
    return (struct home_share){.store = own->store, .env = shard_env(own->shard), .end = PARTITION_COUNT};
}

static bool apply_part(struct home_shard *own, struct slice records)
{
    const struct bitmap256 changed = home_records_partitions(records);
    const struct home_share share = all_siblings(own);
    if (!home_lock_siblings(own, changed)) return false;
    if (home_records_apply(&share, records) != APPLY_DONE)
        home_break(own);
    else if (!MUTANT(home_copy_skips_wal))
        home_log_change(own, DOTTED_HOME_RECORDS, records);
    home_unlock_siblings(own, changed);
    return true;
}

void home_publish_load(struct home_shard *own)
{
    shard_node(own->shard)->load.home = own->store->load;
    load_state_publish(own->shard);
}

static void log_entry(struct home_shard *own, const struct home_entry *entry, struct slice bytes)
{
    own->store->is_switching = false;
    if (MUTANT(home_follower_skips_wal)) bytes.len -= entry->records.len;
    home_log_change(own, DOTTED_HOME_ENTRY, bytes);
    if (entry->settings.ptr) home_settings_changed(own);
    if (home_entry_sets_load(entry)) home_publish_load(own);
}

/* Only a sibling that has had replica reads has a table of its last changes. */
static void stamp_changes(struct home_shard *own, const struct bitmap256 *changed, uint64_t index)
{
    atomic_store_explicit(&own->store->replica.applied, index, memory_order_release);
    for (int id = bitmap_next(changed, 0); id >= 0; id = bitmap_next(changed, (unsigned)id + 1))
        last_changes_stamp(&own->store->partitions[id], index);
}

static bool apply_entry(struct home_shard *own, const struct home_letter *letter)
{
    const struct slice bytes = home_letter_bytes(letter);
    struct home_entry entry;
    const bool is_sound = home_entry_read(bytes, &entry);
    const struct bitmap256 changed = home_records_partitions(is_sound ? entry.records : SLICE(""));
    const struct home_share share = all_siblings(own);
    if (!home_lock_siblings(own, changed)) return false;
    /* E1: an entry follows the one before it. Only the end of a copy or patch finds no mark. */
    DCHECK(!is_sound || !own->store->mark.term || entry.mark.index == own->store->mark.index + 1);
    if (is_sound && home_noloop_apply(own, &share, entry.records, home_letter_events(letter)) &&
        home_entry_apply_head(own->store, &entry))
        log_entry(own, &entry, bytes);
    else
        home_break(own);
    stamp_changes(own, &changed, own->store->mark.index);
    home_unlock_siblings(own, changed);
    return true;
}

static bool begin_copy(struct home_shard *own, const struct home_mark *next)
{
    const bool is_blank = home_store_is_blank(own->store);
    const struct bitmap256 changed = is_blank ? (struct bitmap256){0} : bitmap_all();
    const struct home_share share = all_siblings(own);
    if (!home_lock_siblings(own, changed)) return false;
    if (!is_blank) home_orphans_keep(own, next);
    home_copy_cancel(own->shared->work, UINT64_MAX);
    own->shared->work->is_broken = false;
    own->store->is_switching = own->store->mark.term != 0;
    own->store->mark = (struct home_mark){0};
    buffer_clear(&own->store->settings);
    if (!MUTANT(home_copy_keeps_old_keys)) home_share_clear(&share);
    home_log_change(own, DOTTED_HOME_CLEAR, SLICE(""));
    home_unlock_siblings(own, changed);
    return true;
}

static void invalidate_caches(const struct home_shard *own, unsigned id)
{
    if (partition_is_tracked(&own->store->partitions[id])) tracking_invalidate_partition(own->shard, id);
}

/* Neither files nor copies say how keys are used. */
static void want_ranks(const struct home_shard *own)
{
    const struct home_keys *keys = own->keys;
    for (unsigned id = 0; id < PARTITION_COUNT && keys && keys->has_all; id++)
        peers_want_ranks(peers_state(own->shard), id);
}

static bool end_copy(struct home_shard *own, const struct home_letter *letter)
{
    /* Clients have read at the home, and a copy skips the values in between. */
    for (unsigned id = 0; id < PARTITION_COUNT && !MUTANT(home_copy_keeps_caches); id++)
        invalidate_caches(own, id);
    want_ranks(own);
    return own->shared->work->is_broken || apply_entry(own, letter);
}

static void change_mark(struct home_shard *own, struct home_mark mark)
{
    struct buffer *head = &own->shared->work->head;
    own->store->mark = mark;
    buffer_clear(head);
    home_entry_write_head(head, &(struct home_entry){.mark = mark});
    home_log_change(own, DOTTED_HOME_ENTRY, head->failed ? (struct slice){0} : buffer_contents(head));
}

static void begin_patch(struct home_shard *own)
{
    home_copy_cancel(own->shared->work, UINT64_MAX);
    if (own->shared->work->is_broken) return;
    own->store->is_switching = true;
    change_mark(own, (struct home_mark){0});
}

static void detach(struct home_shard *own)
{
    const struct home_mark *mark = &own->store->mark;
    change_mark(own, (struct home_mark){.group = mark->group, .term = mark->term, .index = mark->index});
}

/* ---- the home ---- */

/* Each sibling changes its role under its own lock, so no operation sees that happen, and none has to stand
 * still. False: some were busy, and are left. */
static bool sweep(struct home_shard *own, bool opens)
{
    const struct bitmap256 left = own->unswept;
    for (int id = bitmap_next(&left, 0); id >= 0; id = bitmap_next(&left, (unsigned)id + 1)) {
        struct partition *sibling = home_lock_sibling(own, (unsigned)id);
        if (!sibling) continue;
        sibling->is_replica = !opens;
        last_changes_stop(sibling);
        if (opens) {
            last_changes_start(sibling, 0); /* `settings_index` covers earlier terms */
            partition_look_at(sibling, partition_next_expiry_ms(sibling));
        } else {
            invalidate_caches(own, (unsigned)id); /* it may not hear of the next changes */
        }
        home_unlock_sibling(own, (unsigned)id);
        bitmap_drop(&own->unswept, (unsigned)id);
    }
    return bitmap_is_empty(&own->unswept);
}

/* The settings come with the end of a copy. Keys without them are an arbitrary part of the data, perhaps with
 * half a collection. A node is elected with these only when no member has a whole copy. */
static bool drop_unfinished_copy(struct home_shard *own)
{
    const struct node_host *host = &shard_node(own->shard)->host;
    const struct home_store *store = own->store;
    if (store->mark.term || buffer_len(&store->settings) || store->settings.failed ||
        home_store_is_blank(store))
        return true;
    if (!begin_copy(own, &(struct home_mark){0})) return false;
    if (host->log)
        host->log(
            host->context, CONFIG_LOG_WARNING,
            "All nodes that had the home keys are gone, and this node's copy is unfinished. It discards "
            "that, and begins without home keys. Restore a backup");
    return true;
}

static bool open_term(struct home_shard *own, struct home_mark mark)
{
    struct home_work *work = own->shared->work;
    DCHECK(mark.term && mark.voters);
    if (bitmap_is_empty(&own->unswept)) {
        if (mark.index == 1 && !drop_unfinished_copy(own)) return false;
        work->is_broken &= mark.index > 1; /* a founder begins with whatever it has */
        if (work->is_broken) return true;
        CHECK(mark.index == own->store->mark.index + 1 || mark.index == 1);
        mark.index--;
        home_log_begin_term(own, mark);
        home_settings_begin_term(own);
        own->unswept = bitmap_all();
    }
    if (!sweep(own, true)) return false;
    atomic_store(&own->store->is_open, !work->is_broken);
    home_settings_allow_eviction(own);
    return true;
}

static void change_voters(struct home_shard *own, const struct home_mark *wanted)
{
    if (atomic_load(&own->store->writer_term) != wanted->term) return;
    struct home_mark *mark = home_log_lock(own);
    mark->voters = wanted->voters;
    mark->voters_index = mark->index + 1;
    home_log_add_entry(own, false);
}

static bool close_term(struct home_shard *own)
{
    if (bitmap_is_empty(&own->unswept)) {
        atomic_store(&own->store->is_open, false); /* first: no operation begins behind the sweep */
        home_settings_allow_eviction(own);
        own->unswept = bitmap_all();
    }
    if (!sweep(own, false)) return false;
    home_log_flush(own);
    DCHECK(!atomic_load(&own->shared->work->log.is_pending)); /* E2: the last entry has been sent */
    atomic_store(&own->store->writer_term, 0);
    atomic_fetch_add(&own->shared->closings, 1);
    own->wakes_cluster = true;
    return true;
}

/* ---- letters ---- */

/* False: it has to be called again. */
static bool carry_out(struct home_shard *own, const struct home_letter *letter)
{
    struct home_work *work = own->shared->work;
    switch ((enum home_letter_kind)letter->letter.kind) {
    case HOME_ENTRY: return work->is_broken || apply_entry(own, letter);
    case HOME_COPY_BEGIN: return begin_copy(own, &letter->mark);
    case HOME_COPY_PART: return work->is_broken || apply_part(own, home_letter_bytes(letter));
    case HOME_COPY_END: return end_copy(own, letter);
    case HOME_OPEN: return open_term(own, letter->mark);
    case HOME_CLOSE: return close_term(own);
    case HOME_PATCH_BEGIN: begin_patch(own); break;
    case HOME_VOTERS: change_voters(own, &letter->mark); break;
    case HOME_DETACH: detach(own); break;
    case HOME_MAKE_COPY:
    case HOME_MAKE_PATCH: home_copy_begin(own, letter); break;
    case HOME_CANCEL_COPY: home_copy_cancel(work, UINT64_C(1) << letter->node); break;
    case HOME_EVENTS: return home_events_publish(own, letter);
    case HOME_COPY_FILE: home_break(own); break;
    case HOME_COPY_FAILED: CHECK(!"a letter for the cluster thread");
    }
    return true;
}

static void take_letters(struct home_shard *own)
{
    if (inbox_is_empty(&own->shared->to_shard)) return;
    struct letter *letter = inbox_take(&own->shared->to_shard);
    *(own->first ? &own->last->next : &own->first) = letter;
    while (letter->next) letter = letter->next;
    own->last = letter;
}

static bool is_closing_for_load(const struct home_shard *own)
{
    return UNLIKELY(load_state_is_closed(shard_node(own->shard))) && !load_state_is_acknowledged(own->shard);
}

/* False: a lock is busy. */
static bool carry_out_some(struct home_shard *own)
{
    struct io *io = shard_io(own->shard);
    const int64_t until_us =
        io_monotonic_us(io) + shard_replication_slice_us(own->shard, own->blocked_since_us);
    int64_t bytes = 0;
    uint64_t count = 0;
    bool is_free = true;
    while (own->first) {
        struct home_letter *letter = home_letter_of(own->first);
        const bool has_data = letter->letter.kind == HOME_ENTRY || letter->letter.kind == HOME_COPY_PART;
        if (has_data && backpressure_stops_replication(own->shard)) break;
        is_free = !(has_data && is_closing_for_load(own)) && carry_out(own, letter);
        if (!is_free) break;
        const bool looks = ++count % BATCH == 0 || letter->len > 4096;
        own->first = letter->letter.next;
        bytes += (int64_t)(sizeof *letter + letter->len);
        home_letter_release(letter);
        if (looks && io_monotonic_us(io) >= until_us) break;
    }
    persist_follow_images(own->shard);
    DCHECK(atomic_load(&own->shared->unapplied_bytes) >= bytes);
    atomic_fetch_sub(&own->shared->unapplied_bytes, bytes);
    atomic_fetch_add(&own->shared->letters_done, count);
    return is_free;
}

/* False: it has to be called again. */
static bool announce_loaded(struct home_shard *own)
{
    /* Later entries must not be taken for the end of that switch. */
    const bool logs_keys = own->store->has_torn_switch && persist_follows(own->shard);
    if ((logs_keys || own->store->is_switching) && !home_copy_to_wal(own)) return false;
    own->logged =
        (struct home_logged){own->store->mark, shard_node(own->shard)->partitions[HOME_PARTITION]->epoch,
                             ++own->shared->work->states};
    own->shared->loaded = own->store->mark;
    home_settings_changed(own);
    want_ranks(own);
    atomic_store(&own->shared->is_loaded, true);
    own->wakes_cluster = true;
    return true;
}

static void retry_soon(struct home_shard *own)
{
    if (!own->blocked_since_us) own->blocked_since_us = shard_monotonic_us(own->shard);
    own->due_us = shard_monotonic_us(own->shard) + RETRY_US;
}

void home_apply_some(struct home_shard *own)
{
    struct shard *shard = own->shard;
    const bool is_loaded = atomic_load_explicit(&own->shared->is_loaded, memory_order_relaxed);
    take_letters(own);
    own->due_us = INT64_MAX;
    if (LIKELY(is_loaded && !own->first && !own->has_copies)) return;
    if (own->first) io_loop_offer(shard_io(shard), shard_node(shard)->cluster->io); /* for the next entries */
    own->due_us = shard_monotonic_us(shard) + LATER_US;
    if (!is_loaded &&
        (!atomic_load(&shard_node(shard)->cluster->is_loaded) || shard_has_mode(shard, SHARD_LOADING)))
        return;
    if (own->store->is_switching && persist_buffered_bytes(shard_node(shard)) > WAL_BYTES &&
        !atomic_load(&shard_node(shard)->cluster->vitals.cannot_write))
        return;
    if (!home_lock(own)) {
        retry_soon(own);
        return;
    }
    const bool is_free = (is_loaded || announce_loaded(own)) && carry_out_some(own);
    const bool has_more = home_copy_some(own);
    own->has_copies = own->shared->work->copies != NULL;
    const struct home_mark applied = own->store->mark;
    home_unlock(own);
    atomic_store(&own->shared->applied, applied.index);
    atomic_store(&own->shared->applied_term, applied.term);
    if (is_free) own->blocked_since_us = 0;
    if (has_more)
        own->due_us = SERVICE_AT_ONCE;
    else if (own->first && is_free)
        own->due_us = backpressure_retry_us(shard);
    else if (!is_free)
        retry_soon(own);
    else if (!own->has_copies)
        own->due_us = INT64_MAX;
}
