/* FLUSHDB, and FLUSHALL for one database: a change that removes what it had seen of every key.
 *
 * A key with sums is removed by a change of its own first, which carries their TAKENs. Keys of which nothing
 * remains go together, as on a node alone, and leave no note that they were emptied. Most of those are not
 * even looked at (flush_index.h). */
#include "crdt/partition/shortcut.h"

#include "base/mutant.h"
#include "crdt/partition/removals.h"
#include "store/mutate/mutate.h"

struct survey {
    struct crdt *crdt;
    const struct vector *their_seen;
    uint8_t db;
    bool lists_all;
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
        survey->has_unseen |= !vector_covers(survey->their_seen, entry->dot);
        survey->has_sums |= entry->kind == CELL_SUM;
        survey->leaves_something |= entry->kind == CELL_SUM || entry->kind == CELL_TAKEN;
    }
    survey->leaves_something |= !vector_covers(&survey->crdt->stability.stable, cell->expiry.dot);
    return false;
}

static bool forget_field_expiry(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    crdt_forget_expiry(context, &cell->expiry);
    return false;
}

/* Once for each key: from the side table only if it has no item. */
static void survey_key(struct survey *survey, struct slice key, bool is_from_side)
{
    struct open_key k;
    key_open(&k, survey->crdt, survey->db, key);
    if (is_from_side && k.entry->item) return;
    survey->has_sums = false;
    survey->leaves_something = k.has_note || !vector_covers(&survey->crdt->stability.stable, k.expiry.dot);
    cells_each(&k, CELLS_ALL, survey_cell, survey);
    if (survey->leaves_something || survey->lists_all) {
        write_byte(&survey->keys, survey->has_sums);
        write_string(&survey->keys, key);
    } else if (!survey->has_unseen) {
        /* This raises `forgotten`, which is harmless if the key stays. */
        crdt_forget_expiry(survey->crdt, &k.expiry);
        if (key_shows(&k, ITEM_HASH)) cells_each(&k, CELLS_INLINE, forget_field_expiry, survey->crdt);
    }
}

/* A string of one write, which all members have, needs no lookup. The result is that of survey_key(). */
static void survey_entry(void *context, struct entry *entry)
{
    struct survey *survey = context;
    uint64_t dot = 0;
    if (survey->lists_all || !short_plain_dot(item_meta(entry->item), &dot) || !dot ||
        !vector_covers(&survey->crdt->stability.stable, dot) || !vector_covers(survey->their_seen, dot))
        survey_key(survey, entry->key.name, false);
    else if (!survey->has_unseen)
        crdt_forget_expiry(survey->crdt, &(struct expiry){.rank = dot_time(dot), .dot = dot});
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

/* All dots of the partition up to this time are stable, and the flush has seen them. UINT64_MAX: all are. */
static uint64_t find_settled_time(const struct survey *survey)
{
    const struct crdt *crdt = survey->crdt;
    uint64_t time = UINT64_MAX;
    for (uint32_t alias = 1; alias < crdt->seen.len; alias++) {
        const uint64_t stable = vector_time(&crdt->stability.stable, (uint16_t)alias);
        const uint64_t theirs = vector_time(survey->their_seen, (uint16_t)alias);
        const uint64_t both = stable < theirs ? stable : theirs;
        if (both < crdt->seen.times[alias] && both < time) time = both;
    }
    return time;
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
    struct survey full = {.crdt = survey->crdt,
                          .their_seen = survey->their_seen,
                          .db = survey->db,
                          .has_unseen = survey->has_unseen};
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
    const uint64_t time = find_settled_time(survey);
    const bool has_void_metadata = buffer_len(&crdt->deferred) || bitmap_has(&crdt->lost_dbs, survey->db);
    if (!partition_table_bytes(crdt->partition, survey->db) || has_void_metadata) {
        survey_ranges(survey, NULL);
        return;
    }
    struct selection selection = {.env = crdt->partition->env};
    if (!flush_index_select(&crdt->flush_index, survey->db, time, &selection.ranges)) {
        survey_ranges(survey, NULL);
        return;
    }
    uint64_t cursor = 0;
    do cursor = side_scan_notes(crdt, survey->db, cursor, select_note, &selection);
    while (cursor);
    survey_ranges(survey, &selection.ranges);
    const uint64_t skipped_time = time == UINT64_MAX ? crdt->clock : crdt->flush_index.older_time;
    if (!survey->has_unseen && skipped_time > crdt->forgotten) crdt->forgotten = skipped_time;
    DCHECK(survey->has_lost_db || full_scan_agrees(survey));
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
    removals_mark_all(crdt);
    survey_indexed(&survey);
    take_sums(&survey);
    const struct change change = {.dot = crdt_next_dot(crdt), .scope = CHANGE_DB, .db = db};
    remove_from_each(&survey, change.dot, true);
    flush_index_note_flush(&crdt->flush_index, db);
    crdt_tell_watch(crdt, db, (struct slice){0});
    change_prepare(crdt, &change);
    change_emit(crdt, change.dot);
    if (!survey.has_lost_db) forget_missing(crdt, db);
    buffer_free(&survey.keys);
    crdt_leave(crdt, before);
}

void flush_receive(struct crdt *crdt, const struct change *change, const struct vector *their_seen)
{
    struct survey survey = {.crdt = crdt, .their_seen = their_seen, .db = change->db};
    removals_mark_all(crdt);
    survey_indexed(&survey);
    survey.lists_all = survey.has_unseen;
    if (MUTANT(flush_removes_unseen)) survey.lists_all = false;
    if (survey.lists_all) survey_ranges(&survey, NULL);
    remove_from_each(&survey, change->dot, vector_dominates(their_seen, &crdt->seen));
    if (!survey.lists_all) {
        flush_index_note_flush(&crdt->flush_index, change->db);
        mutate_flush(crdt->partition, change->db);
    }
    crdt_tell_watch(crdt, change->db, (struct slice){0});
    if (!survey.has_lost_db && vector_dominates(their_seen, &crdt->missing.all))
        forget_missing(crdt, change->db);
    buffer_free(&survey.keys);
}
