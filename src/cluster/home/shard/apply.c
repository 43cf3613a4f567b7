/* Shard 0 carries out the cluster thread's letters, in order. See service.h. */
#include "cluster/home/shard/service.h"

#include "base/mutant.h"
#include "persist/shard/persist.h"
#include "shard/slice.h"
#include "shard/take.h"
#include "shard/tracking/tracking.h"
#include "store/internal.h"
#include "store/replay/apply.h"

#define BATCH     16  /* letters between two looks at the clock */
#define RETRY_US  100 /* the lock is busy */
#define LATER_US  10000
#define WAL_BYTES (64 << 20) /* that wait for the disk: a copy waits above it */

/* ---- a replica ---- */

static bool apply_records(struct home_shard *own, struct slice records)
{
    DCHECK(!own->store->writer_term); /* E2 */
    if (home_records_apply(own->store, records, NULL) != APPLY_DONE) return false;
    if (MUTANT(home_copy_skips_wal)) return true;
    home_log_change(own, DOTTED_HOME_RECORDS, records);
    return true;
}

static bool apply_entry(struct home_shard *own, struct slice bytes)
{
    struct home_entry entry;
    DCHECK(!own->store->writer_term); /* E2 */
    if (!home_entry_read(bytes, &entry) || home_entry_apply(own->store, &entry, NULL) != APPLY_DONE)
        return false;
    own->store->is_switching = false;
    if (MUTANT(home_follower_skips_wal)) bytes.len -= entry.records.len;
    home_log_change(own, DOTTED_HOME_ENTRY, bytes);
    if (entry.settings.ptr) home_settings_changed(own);
    return true;
}

static void begin_copy(struct home_shard *own)
{
    home_copy_cancel(own->shared->work, UINT64_MAX);
    own->shared->work->is_broken = false;
    if (MUTANT(home_copy_keeps_old_keys)) return;
    own->store->is_switching = own->store->mark.term != 0;
    home_store_clear(own->store);
    home_log_change(own, DOTTED_HOME_CLEAR, SLICE(""));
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

static void open_term(struct home_shard *own, struct home_mark mark)
{
    struct home_store *store = own->store;
    struct home_work *work = own->shared->work;
    DCHECK(!store->writer_term && mark.term && mark.voters);
    work->is_broken &= mark.index > 1; /* a founder begins with whatever it has */
    if (work->is_broken) return;
    CHECK(mark.index == store->mark.index + 1 || mark.index == 1);
    mark.index--;
    store->mark = mark;
    home_store_set_writer(store, mark.term);
    work->has_new_settings = true;
    home_settings_begin_term(own);
    home_begin_entry(own);
    partition_look_at(&store->partition, partition_next_expiry_ms(&store->partition));
}

static void change_voters(struct home_shard *own, const struct home_mark *wanted)
{
    struct home_mark *mark = &own->store->mark;
    if (own->store->writer_term != wanted->term) return;
    mark->voters = wanted->voters;
    mark->voters_index = mark->index + 1;
    home_begin_entry(own);
}

static void close_term(struct home_shard *own)
{
    home_store_set_writer(own->store, 0);
    tracking_invalidate_partition(own->shard, HOME_PARTITION); /* it may not hear of the next changes */
    DCHECK(!own->store->is_changed);                           /* the last entry has been sent */
    atomic_fetch_add(&own->shared->closings, 1);
    own->wakes_cluster = true;
}

/* ---- letters ---- */

static void carry_out(struct home_shard *own, const struct home_letter *letter)
{
    struct home_work *work = own->shared->work;
    switch ((enum home_letter_kind)letter->letter.kind) {
    case HOME_COPY_END:
        /* Clients have read at the home, and a copy skips the values in between. */
        if (!MUTANT(home_copy_keeps_caches)) tracking_invalidate_partition(own->shard, HOME_PARTITION);
        __attribute__((fallthrough));
    case HOME_ENTRY:
        if (!work->is_broken && !apply_entry(own, home_letter_bytes(letter))) home_break(own);
        break;
    case HOME_COPY_PART:
        if (!work->is_broken && !apply_records(own, home_letter_bytes(letter))) home_break(own);
        break;
    case HOME_COPY_BEGIN:
        home_orphans_keep(own, letter->mark.group);
        begin_copy(own);
        break;
    case HOME_PATCH_BEGIN: begin_patch(own); break;
    case HOME_OPEN: open_term(own, letter->mark); break;
    case HOME_VOTERS: change_voters(own, &letter->mark); break;
    case HOME_DETACH: detach(own); break;
    case HOME_CLOSE: close_term(own); break;
    case HOME_MAKE_COPY:
    case HOME_MAKE_PATCH: home_copy_begin(own, letter); break;
    case HOME_CANCEL_COPY: home_copy_cancel(work, UINT64_C(1) << letter->node); break;
    case HOME_EVENTS: home_events_publish(own, home_letter_bytes(letter)); break;
    case HOME_COPY_FILE: home_break(own); break;
    case HOME_COPY_FAILED: CHECK(!"a letter for the cluster thread");
    }
}

static void take_letters(struct home_shard *own)
{
    if (inbox_is_empty(&own->shared->to_shard)) return;
    struct letter *letter = inbox_take(&own->shared->to_shard);
    *(own->first ? &own->last->next : &own->first) = letter;
    while (letter->next) letter = letter->next;
    own->last = letter;
}

/* Prefetches the first key of each of the next entries, so that their cache misses overlap. */
static void prefetch_batch(struct home_shard *own)
{
    struct key_lookup lookups[BATCH];
    size_t count = 0;
    struct letter *next = own->first;
    for (unsigned i = 0; i < BATCH && next && next->kind == HOME_ENTRY; i++, next = next->next) {
        struct home_entry entry;
        struct record record;
        if (home_entry_read(home_letter_bytes(home_letter_of(next)), &entry) &&
            record_decode((const uint8_t *)entry.records.ptr, entry.records.len, &record) > 0)
            count += record_find_lookup(&own->store->partition, &record, &lookups[count]);
    }
    partition_prefetch_keys(lookups, count);
}

/* An entry of its own ends the operation. */
static void carry_out_some(struct home_shard *own)
{
    struct io *io = shard_io(own->shard);
    const int64_t until_us =
        io_monotonic_us(io) + shard_replication_slice_us(own->shard, own->blocked_since_us);
    own->blocked_since_us = 0;
    int64_t bytes = 0;
    uint64_t count = 0;
    while (own->first && !own->store->is_changed) {
        struct home_letter *letter = home_letter_of(own->first);
        if (count % BATCH == 0) prefetch_batch(own);
        const bool looks = ++count % BATCH == 0 || letter->len > 4096;
        own->first = letter->letter.next;
        carry_out(own, letter);
        bytes += (int64_t)(sizeof *letter + letter->len);
        home_letter_release(letter);
        if (looks && io_monotonic_us(io) >= until_us) break;
    }
    DCHECK(atomic_load(&own->shared->unapplied_bytes) >= bytes);
    atomic_fetch_sub(&own->shared->unapplied_bytes, bytes);
    atomic_fetch_add(&own->shared->letters_done, count);
}

static void announce_loaded(struct home_shard *own)
{
    /* Later entries must not be taken for the end of that switch. */
    if (own->store->has_torn_switch && persist_follows(own->shard)) home_copy_to_wal(own);
    own->logged =
        (struct home_logged){own->store->mark, shard_node(own->shard)->partitions[HOME_PARTITION]->epoch,
                             ++own->shared->work->states};
    own->shared->loaded = own->store->mark;
    home_settings_changed(own);
    atomic_store(&own->shared->is_loaded, true);
    own->wakes_cluster = true;
}

void home_apply_some(struct home_shard *own)
{
    struct shard *shard = own->shard;
    struct partition *locked = &own->store->partition;
    const bool is_loaded = atomic_load_explicit(&own->shared->is_loaded, memory_order_relaxed);
    take_letters(own);
    own->due_us = INT64_MAX;
    if (LIKELY(is_loaded && !own->first && !own->has_copies)) return;
    own->due_us = shard_monotonic_us(shard) + LATER_US;
    if (!is_loaded &&
        (!atomic_load(&shard_node(shard)->cluster->is_loaded) || shard_has_mode(shard, SHARD_LOADING)))
        return;
    if (own->store->is_switching && persist_buffered_bytes(shard_node(shard)) > WAL_BYTES &&
        !atomic_load(&shard_node(shard)->cluster->vitals.cannot_write))
        return;
    if (!take_try(shard, locked) && !take_insist(shard, locked)) {
        if (!own->blocked_since_us) own->blocked_since_us = shard_monotonic_us(shard);
        own->due_us = shard_monotonic_us(shard) + RETRY_US;
        return;
    }
    if (!is_loaded) announce_loaded(own);
    carry_out_some(own);
    const bool has_more = !own->store->is_changed && home_copy_some(own);
    own->has_copies = own->shared->work->copies != NULL;
    struct bitmap256 held = {0};
    bitmap_add(&held, HOME_PARTITION);
    if (shard_env(shard)->has_effects) wait_unit_ends(shard, &held);
    memory_note_arrival(shard);
    const struct home_mark applied = own->store->mark;
    take_leave(shard, locked);
    atomic_store(&own->shared->applied, applied.index);
    atomic_store(&own->shared->applied_term, applied.term);
    if (own->first || has_more)
        own->due_us = SERVICE_AT_ONCE;
    else if (!own->has_copies)
        own->due_us = INT64_MAX;
}
