/* FLUSHDB, and FLUSHALL for one database: a change that removes what it had seen of every key.
 *
 * A key with sums is removed by a change of its own first, which carries their TAKENs. Keys of which nothing
 * remains go together, as on a node alone, and leave no record that they were emptied. Most of those are not
 * even looked at (flush_index.h).
 *
 * A key's expiry time remains unless it is stable. The WAL gets the vector that decides that, so that a
 * replay keeps the same ones. */
#include "crdt/partition/shortcut/shortcut.h"

#include "base/mutant.h"
#include "crdt/partition/compaction/confirmed.h"
#include "store/mutate/mutate_flush.h"

struct survey {
    struct crdt *crdt;
    const struct vector *their_seen;
    uint8_t db;
    bool has_lost_db;                /* there was no memory for `keys` */
    bool has_unseen;                 /* some entry of the database */
    bool has_sums, leaves_something; /* of the key that is being looked at */
    struct buffer keys;              /* each with a byte in front: has it sums? */
};

static bool survey_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct survey *survey = context;
    for (uint32_t i = 0; i < cell->count; i++) {
        const struct cell_entry *entry = &cell->entries[i];
        const bool is_unseen = !vector_covers(survey->their_seen, entry->dot);
        survey->has_unseen |= is_unseen;
        survey->has_sums |= entry->kind == CELL_SUM;
        survey->leaves_something |= is_unseen || entry->kind == CELL_SUM || entry->kind == CELL_TAKEN;
    }
    survey->leaves_something |= !vector_covers(&survey->crdt->flush_stable, cell->expiry.dot);
    return false;
}

static void forget_rank(struct crdt *crdt, uint64_t rank)
{
    if (rank > crdt->forgotten) crdt->forgotten = rank;
}

static bool forget_field_expiry(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    forget_rank(context, cell->expiry.rank);
    return false;
}

/* Once for each key: from the side table only if it has no item. */
static void survey_key(struct survey *survey, struct slice key, bool is_from_side)
{
    struct open_key k;
    key_open(&k, survey->crdt, survey->db, key);
    if (is_from_side && k.entry->item) return;
    survey->has_sums = false;
    survey->leaves_something = k.has_note || !vector_covers(&survey->crdt->flush_stable, k.expiry.dot);
    cells_each(&k, CELLS_ALL, survey_cell, survey);
    if (survey->leaves_something) {
        write_byte(&survey->keys, survey->has_sums);
        write_string(&survey->keys, key);
    } else {
        forget_rank(survey->crdt, k.expiry.rank);
        if (key_shows(&k, ITEM_HASH)) cells_each(&k, CELLS_INLINE, forget_field_expiry, survey->crdt);
    }
}

/* A string of one write, which all members have, needs no lookup. The result is that of survey_key(). */
static void survey_entry(void *context, struct entry *entry)
{
    struct survey *survey = context;
    uint64_t dot = 0;
    if (!short_plain_dot(item_meta(entry->item), &dot) || !dot ||
        !vector_covers(&survey->crdt->flush_stable, dot) || !vector_covers(survey->their_seen, dot))
        survey_key(survey, entry->key.name, false);
    else
        forget_rank(survey->crdt, dot_time(dot));
}

static void survey_note(void *context, uint8_t db, struct slice key)
{
    survey_key(context, key, true);
}

/* `ranges` NULL: all keys. */
static void survey_ranges(struct survey *survey, const struct hash_ranges *ranges)
{
    uint64_t cursor = 0;
    buffer_clear(&survey->keys);
    while (!ranges || hash_ranges_seek(ranges, &cursor)) {
        cursor = partition_scan(survey->crdt->partition, survey->db, cursor, survey_entry, survey);
        if (!cursor) break;
    }
    cursor = 0;
    do cursor = side_scan_notes(survey->crdt, survey->db, cursor, survey_note, survey);
    while (cursor);
    if (!survey->keys.failed) return;
    buffer_clear(&survey->keys);
    evicted_lose_db(survey->crdt, survey->db);
    survey->has_lost_db = true;
}

struct selection {
    const struct store_env *env;
    struct hash_ranges ranges;
};

static void select_note(void *context, uint8_t db, struct slice key)
{
    struct selection *selection = context;
    hash_ranges_add(&selection->ranges, key_hash(selection->env, key));
}

/* For DCHECK(). It leaves the same state if the answer is yes. */
static __attribute__((unused)) bool full_scan_agrees(const struct survey *survey)
{
    struct survey full = {.crdt = survey->crdt, .their_seen = survey->their_seen, .db = survey->db};
    const uint64_t forgotten = survey->crdt->forgotten;
    survey_ranges(&full, NULL);
    const bool agrees = full.has_unseen == survey->has_unseen && survey->crdt->forgotten == forgotten &&
                        buffer_len(&full.keys) == buffer_len(&survey->keys);
    buffer_free(&full.keys);
    return agrees || full.has_lost_db;
}

/* The result is that of a full scan, except that `forgotten` may end higher. */
static void survey_indexed(struct survey *survey)
{
    struct crdt *crdt = survey->crdt;
    const bool has_void_metadata = buffer_len(&crdt->deferred) || bitmap_has(&crdt->lost_dbs, survey->db);
    if (!partition_table_bytes(crdt->partition, survey->db) || has_void_metadata) {
        survey_ranges(survey, NULL);
        return;
    }
    struct selection selection = {.env = crdt->partition->env};
    vector_copy(&crdt->known, &crdt->flush_stable);
    vector_intersect(&crdt->known, survey->their_seen);
    const struct vector *skipped =
        flush_index_select(&crdt->flush_index, survey->db, &crdt->seen, &crdt->known, &selection.ranges);
    if (!skipped) {
        survey_ranges(survey, NULL);
        return;
    }
    uint64_t cursor = 0;
    do cursor = side_scan_notes(crdt, survey->db, cursor, select_note, &selection);
    while (cursor);
    survey_ranges(survey, &selection.ranges);
    forget_rank(crdt, vector_newest_time(skipped));
    DCHECK(survey->has_lost_db || full_scan_agrees(survey));
}

static void find_stable(struct crdt *crdt, uint8_t db)
{
    if (!partition_table_bytes(crdt->partition, db)) return; /* all that is left has a note, and remains */
    confirmed_find_stable(crdt, &crdt->flush_stable);
    if (!durable_log_vector(crdt, REMARK_FLUSH, &crdt->flush_stable)) vector_clear(&crdt->flush_stable);
}

static void survey_db(struct survey *survey)
{
    struct crdt *crdt = survey->crdt;
    if (!crdt->is_replaying) find_stable(crdt, survey->db);
    vector_intersect(&crdt->flush_stable, &crdt->seen);
    survey_indexed(survey);
    vector_clear(&crdt->flush_stable);
}

/* A flush that `has_seen_all` does the same on its own node, in a replay and on a peer. */
static void remove_from_each(struct survey *survey, uint64_t dot, bool has_seen_all)
{
    struct crdt *crdt = survey->crdt;
    const struct change change = {.dot = dot, .scope = CHANGE_KEY, .expiry = EXPIRY_UNSET};
    for (struct reader reader = reader_of(buffer_contents(&survey->keys)); reader_has_more(&reader);) {
        struct open_key k;
        read_byte(&reader);
        key_open(&k, crdt, survey->db, read_string(&reader));
        key_mute_if_hidden(&k);
        k.note.is_behind &= !has_seen_all;
        if (has_seen_all)
            change_join(&k, &crdt->seen, &change, survey->their_seen, NULL);
        else if (!key_is_absent(&k))
            receive_key(&k, &change, survey->their_seen);
        key_close(&k);
    }
}

static void forget_missing(struct crdt *crdt, uint8_t db)
{
    if (!evicted_any(&crdt->missing, db)) return;
    struct bitmap256 flushed = {0};
    bitmap_add(&flushed, db);
    crdt->missing.dbs = bitmap_without(crdt->missing.dbs, flushed);
    if (bitmap_is_empty(&crdt->missing.dbs)) evicted_forget(crdt);
}

static void take_sums(struct survey *survey)
{
    for (struct reader reader = reader_of(buffer_contents(&survey->keys)); reader_has_more(&reader);) {
        struct open_key k;
        bool has_sums = read_byte(&reader);
        struct slice key = read_string(&reader);
        if (!has_sums) continue;
        key_open(&k, survey->crdt, survey->db, key);
        key_mute_if_hidden(&k);
        capture_removal(&k, false);
        key_close(&k);
    }
}

/* The mutator that calls this empties the database afterwards. */
void flush_capture(struct crdt *crdt, uint8_t db)
{
    struct survey survey = {.crdt = crdt, .their_seen = &crdt->seen, .db = db};
    struct applying before = crdt_enter(crdt);
    survey_db(&survey);
    take_sums(&survey);
    const struct change change = {.dot = crdt_next_dot(crdt), .scope = CHANGE_DB, .db = db};
    vector_add(&crdt->queue.floor, change.dot);
    remove_from_each(&survey, change.dot, true);
    flush_index_note_flush(&crdt->flush_index, db);
    crdt_tell_watch(crdt, db, (struct slice){0});
    change_prepare(crdt, &change);
    change_emit(crdt, change.dot);
    if (!survey.has_lost_db) forget_missing(crdt, db);
    buffer_free(&survey.keys);
    crdt_leave(crdt, before);
}

/* After remove_from_each(): the listed keys that still exist have concurrent writes. All others go. */
static void remove_unlisted(struct survey *survey)
{
    struct crdt *crdt = survey->crdt;
    struct buffer spared = {0};
    for (struct reader reader = reader_of(buffer_contents(&survey->keys)); reader_has_more(&reader);) {
        struct entry entry;
        read_byte(&reader);
        struct key key = {.name = read_string(&reader), .db = survey->db};
        key.hash = key_hash(crdt->partition->env, key.name);
        if (entry_find(&entry, crdt->partition, &key)) buffer_append(&spared, &key, sizeof key);
    }
    if (spared.failed || mutate_flush_except(crdt->partition, survey->db, (const struct key *)spared.begin,
                                             buffer_len(&spared) / sizeof(struct key)) != VALUE_OK) {
        evicted_lose_db(crdt, survey->db);
        survey->has_lost_db = true;
    }
    buffer_free(&spared);
}

void flush_receive(struct crdt *crdt, const struct change *change, const struct vector *their_seen)
{
    struct survey survey = {.crdt = crdt, .their_seen = their_seen, .db = change->db};
    vector_add(&crdt->queue.floor, change->dot);
    survey_db(&survey);
    if (MUTANT(flush_removes_unseen)) survey.has_unseen = false;
    remove_from_each(&survey, change->dot, vector_dominates(their_seen, &crdt->seen));
    if (survey.has_unseen) {
        remove_unlisted(&survey);
    } else {
        flush_index_note_flush(&crdt->flush_index, change->db);
        mutate_flush(crdt->partition, change->db);
    }
    crdt_tell_watch(crdt, change->db, (struct slice){0});
    if (!survey.has_lost_db && vector_dominates(their_seen, &crdt->missing.all))
        forget_missing(crdt, change->db);
    buffer_free(&survey.keys);
}
