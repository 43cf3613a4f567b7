/* Applying records to their keys: those that arrive, and those that a join could not look up. See queue.h. */
#include "crdt/partition/queue/queue.h"

#include <stdlib.h>

#include "base/mark.h"
#include "base/mutant.h"
#include "crdt/partition/observe.h"

#define SUSPICION_BITS 3
#define SUSPICION_ANY  ((1U << SUSPICION_BITS) - 1)

static bool has_field(struct open_key *k, struct slice named_cell)
{
    struct reader reader = reader_of(named_cell);
    struct named_cell named;
    struct shown shown;
    struct cell cell;
    cell_init(&cell, k->crdt->origins);
    if (named_cell_next(&reader, &named)) cells_get(k, named.type, named.name, &cell, &shown);
    const bool has_any = cell.count || cell.expiry.dot;
    cell_free(&cell);
    return has_any;
}

static void merge(struct open_key *k, const struct key_message *record)
{
    struct crdt *crdt = k->crdt;
    if (record->flags & KEY_PART) {
        if (has_field(k, record->cells)) change_join_cells(k, record->cells, &(struct vector){0});
        return;
    }
    const bool had_entries = key_has_entries(k);
    const uint64_t deleted = key_message_deletion(record);
    for (struct reader dots = reader_of(record->missing); reader_has_more(&dots);)
        queue_note(k, read_word(&dots));
    k->queued.is_missing |= (record->flags & KEY_EVICTED) != 0;
    if (expiry_join(crdt->origins, &k->expiry, record->expiry)) k->is_unchanged = false;
    if (record->flags & KEY_BEHIND && had_entries && !MUTANT(file_revives_collection)) {
        vector_read(&crdt->their_behind, record->behind);
        change_join_key(k, &(struct vector){0}, SLICE(""), &crdt->their_behind, CELL_SCOPE_STATE);
        cells_refresh_state(k, false);
        k->is_unchanged = false;
        k->queued.is_emptied = !key_has_entries(k);
    }
    if (!dot_is_before(crdt->origins, k->queued.deleted, deleted)) return;
    struct shown shown;
    struct cell cell;
    k->queued.deleted = deleted;
    cell_init(&cell, crdt->origins);
    cells_get(k, ITEM_STRING, SLICE(""), &cell, &shown);
    if (cell.count && dot_is_before(crdt->origins, cell.entries[0].dot, deleted)) {
        const struct cell_entry write = cell.entries[0];
        cells_put(k, ITEM_STRING, SLICE(""), &cell);
        if (vector_covers(&crdt->seen, write.dot) && !vector_covers(&crdt->their_seen, write.dot))
            k->meeting = (struct meeting){{write.dot, write.kind, ITEM_STRING},
                                          {deleted, CELL_TOMBSTONE, ITEM_STRING}};
        if (k->meeting.theirs.dot) conflicts_of_repair(k, k->expiry, k->expiry);
    }
    cell_free(&cell);
    k->queued.is_emptied |= had_entries && !key_has_entries(k);
}

/* Gives the key a gap if the join assumed a side to be whole that had not seen this record. */
static void open_gap(struct open_key *k, const struct key_message *record, unsigned suspicion)
{
    struct crdt *crdt = k->crdt;
    if (!(suspicion & SUSPECT_EVICTED || record->flags & KEY_EVICTED) || key_is_absent(k) ||
        k->note.is_behind)
        return;
    if (suspicion & SUSPECT_LACKED_HERE && !vector_covers_all(&crdt->queue.others, record->missing))
        evicted_settle(k, &crdt->queue.others, true);
    else if (suspicion & SUSPECT_LACKED_THERE && !vector_covers_all(&crdt->seen, record->missing))
        evicted_settle(k, &crdt->seen, true);
}

/* Merges a record into its key. `suspicion` is NULL if the record is new to this queue. */
static void apply(struct crdt *crdt, const struct key_message *record, const unsigned *suspicion)
{
    struct events_before events;
    struct open_key k;
    const struct applying before = crdt_enter(crdt);
    const bool has_events = events_are_on(crdt);
    if (has_events) events_look(crdt, record->db, record->key, nullptr, &events);
    key_open(&k, crdt, record->db, record->key);
    key_mute_if_hidden(&k);
    k.is_unchanged = true;
    k.keeps_expiry = true;
    merge(&k, record);
    if (suspicion)
        open_gap(&k, record, *suspicion);
    else if (vector_covers_all(&crdt->seen, record->missing)) /* it is this node's own */
        k.queued.is_emptied = record->flags & KEY_EMPTIED && !key_has_entries(&k);
    else if ((record->flags & (KEY_EVICTED | KEY_EMPTIED)) == KEY_EVICTED && !MUTANT(emptied_key_stays_whole))
        k.queued.is_emptied = false; /* the source has written it again, and evicted it */
    key_close(&k);
    if (has_events) events_of_repair(crdt, record->db, record->key, &events);
    crdt_leave(crdt, before);
}

void queue_take(struct crdt *crdt, struct slice record)
{
    const struct key_message message = key_message_of(record);
    if (message.flags & (KEY_PART | KEY_BEHIND)) queue_add_to_file(crdt, record);
    apply(crdt, &message, message.flags & KEY_PART ? &(unsigned){0} : nullptr);
}

/* ---- suspects ---- */

static uint64_t suspect_of(const struct crdt *crdt, uint8_t db, struct slice name)
{
    return (key_hash(crdt->partition->env, name) + db) << SUSPICION_BITS;
}

void queue_suspect(struct open_key *k, const struct vector *their_seen, unsigned suspicion)
{
    struct queue *queue = &k->crdt->queue;
    /* In a repair, the records that the source has for this key may arrive after the key. */
    if (!(suspicion & SUSPECT_LACKED_THERE) && queue_files_are_seen(k->crdt, their_seen)) return;
    const bool is_first = !buffer_len(&queue->suspects) && !queue->suspects.failed;
    (is_first ? vector_copy : vector_intersect)(&queue->others, their_seen);
    write_word(&queue->suspects, suspect_of(k->crdt, k->key.db, k->key.name) | suspicion);
}

static int compare_keys(const void *first, const void *second)
{
    const uint64_t one = *(const uint64_t *)first >> SUSPICION_BITS;
    const uint64_t other = *(const uint64_t *)second >> SUSPICION_BITS;
    return (one > other) - (one < other);
}

/* Sorts the suspects and merges duplicates. Returns how many remain. */
static size_t sort_suspects(uint64_t *all, size_t count)
{
    size_t unique = 0;
    qsort(all, count, sizeof *all, compare_keys);
    for (size_t i = 0; i < count; i++) {
        if (unique && !compare_keys(&all[unique - 1], &all[i]))
            all[unique - 1] |= all[i];
        else
            all[unique++] = all[i];
    }
    return unique;
}

static void apply_to_suspect(struct crdt *crdt, struct slice bytes)
{
    const struct buffer *suspects = &crdt->queue.suspects;
    const struct key_message record = key_message_of(bytes);
    const uint64_t wanted = suspect_of(crdt, record.db, record.key);
    unsigned suspicion = SUSPICION_ANY; /* if the list ran out of memory, any key may belong on it */
    if (!suspects->failed) {
        const uint64_t *found = bsearch(&wanted, suspects->begin, buffer_len(suspects) / sizeof wanted,
                                        sizeof wanted, compare_keys);
        if (!found) return;
        suspicion &= *found;
    }
    MARK("queue.sweep_finds_key");
    if (!MUTANT(sweep_is_skipped)) apply(crdt, &record, &suspicion);
}

/* Looks a few suspects up one by one. For many, it is cheaper to read all records. */
void queue_sweep(struct crdt *crdt)
{
    struct queue *queue = &crdt->queue;
    struct queue_cursor cursor = {0};
    if (LIKELY(!buffer_len(&queue->suspects) && !queue->suspects.failed)) return;
    uint64_t *all = (uint64_t *)queue->suspects.begin;
    const size_t count = all ? sort_suspects(all, buffer_len(&queue->suspects) / sizeof *all) : 0;
    buffer_truncate(&queue->suspects, count * sizeof *all);
    vector_copy(&queue->common, &queue->others);
    vector_intersect(&queue->common, &crdt->seen);
    bool reads_all = queue->suspects.failed || count > queue_file_buckets(queue) / QUEUE_BUCKETS_PER_SEARCH;
    for (size_t i = 0; i < count && !reads_all; i++) {
        const uint32_t hash = (uint32_t)(all[i] >> SUSPICION_BITS);
        reads_all = !queue_search(crdt, hash, &queue->common, apply_to_suspect);
    }
    while (reads_all && queue_next(crdt, &cursor, &queue->common)) {
        if (++crdt->cells_counted >= LIMIT(pause_cells)) crdt_offer_pause(crdt);
        if (buffer_len(&cursor.record)) apply_to_suspect(crdt, buffer_contents(&cursor.record));
    }
    buffer_free(&cursor.record);
    buffer_free(&queue->suspects);
    queue->suspects.failed = false;
}
