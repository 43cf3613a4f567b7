/* Whole states: their export, and the repair that joins them. See crdt.h.
 *
 *     summary   | seen | missing: all, settled, in which databases, which keys | forgotten | [ queue ] |
 *     queue     | seen | 0 u32 | floor | settled | records ... | zeros up to a multiple of four bytes |
 *     key       | db | key | flags | expiry time | [ behind ] | [ missing ] | named cells |
 *
 * In place of `queue`, 0.5.0 has a vector that covers any removal, and hashes of keys, none of which is 0. It
 * reads `queue` that way, which does no harm. The floor of its own summaries is their whole vector. */
#include "crdt/partition/observe.h"

#include "base/mutant.h"
#include "crdt/partition/doubt/freed.h"
#include "crdt/partition/queue/queue.h"
#include "store/evict.h"

/* Which keys are missing. 0.3.0 knows the first two, and takes the third for any key. */
enum { MISSING_VOLATILE, MISSING_ANY, MISSING_PERSISTED };

/* ---- going through the keys ---- */

struct scan {
    crdt_visit *visit;
    void *context;
};

static void visit_entry(void *context, struct entry *entry)
{
    const struct scan *scan = context;
    scan->visit(scan->context, entry->key.db, entry->key.name);
}

bool crdt_scan(struct crdt *crdt, struct crdt_cursor *cursor, crdt_visit *visit, void *context)
{
    uint8_t db = (uint8_t)cursor->db;
    struct applying before = crdt_enter(crdt);
    cursor->at = cursor->is_in_side ? side_scan_notes(crdt, db, cursor->at, visit, context)
                                    : partition_scan(crdt->partition, db, cursor->at, visit_entry,
                                                     &(struct scan){visit, context});
    crdt_leave(crdt, before);
    if (cursor->at) return true;
    cursor->db += cursor->is_in_side;
    cursor->is_in_side = !cursor->is_in_side;
    return cursor->db < crdt->partition->databases;
}

/* ---- export ---- */

void crdt_export_seen(const struct crdt *crdt, struct buffer *out)
{
    vector_write(&crdt->seen, out);
}

void summary_write(const struct vector *seen, const struct missing *missing, uint64_t forgotten,
                   struct buffer *out)
{
    const unsigned narrow_kind = missing->has_persisted ? MISSING_PERSISTED : MISSING_VOLATILE;
    vector_write_string(seen, out);
    vector_write_string(&missing->all, out);
    vector_write_string(&missing->settled, out);
    for (size_t i = 0; i < ARRAY_LEN(missing->dbs.words); i++) write_varint(out, missing->dbs.words[i]);
    write_byte(out, missing->is_any_key ? MISSING_ANY : narrow_kind);
    write_varint(out, forgotten);
}

void summary_export(const struct crdt *crdt, const struct slice *records, struct buffer *out)
{
    struct missing for_old = crdt->missing;
    if (records) for_old.settled = for_old.all;
    summary_write(&crdt->seen, &for_old, crdt->forgotten, out);
    vector_write_string(&crdt->seen, out);
    const size_t start = buffer_len(out);
    buffer_append(out, &(uint32_t){0}, sizeof(uint32_t));
    vector_write_string(crdt->queue.has_miss ? &crdt->seen : &crdt->queue.floor, out);
    vector_write_string(&crdt->missing.settled, out);
    if (records) buffer_append(out, records->ptr, records->len);
    buffer_append(out, &(uint32_t){0}, (start - buffer_len(out)) % sizeof(uint32_t));
}

void crdt_export_summary(const struct crdt *crdt, struct buffer *out)
{
    summary_export(crdt, nullptr, out);
}

void summary_read(struct reader *reader, struct summary *summary)
{
    summary->seen = read_string(reader);
    summary->all_missing = read_string(reader);
    summary->settled_missing = read_string(reader);
    for (size_t i = 0; i < ARRAY_LEN(summary->dbs.words); i++) summary->dbs.words[i] = read_varint(reader);
    const unsigned kind = read_byte(reader);
    summary->has_persisted_missing = kind == MISSING_PERSISTED;
    summary->is_any_key_missing = kind != MISSING_VOLATILE && kind != MISSING_PERSISTED;
    summary->forgotten = read_varint(reader);
    summary->for_old[0] = reader_has_more(reader) ? read_string(reader) : SLICE("");
    summary->for_old[1] = summary->records = SLICE("");
    summary->floor = summary->seen;
    summary->has_queue = reader_has_more(reader) && slice_equal(read_bytes(reader, 4), SLICE("\0\0\0\0"));
    if (summary->has_queue) {
        summary->floor = read_string(reader);
        summary->for_old[1] = summary->settled_missing;
        summary->settled_missing = read_string(reader);
    }
    const struct slice rest = read_rest(reader);
    if (summary->has_queue) summary->records = rest;
}

void key_message_write_head(struct open_key *k, unsigned flags, struct buffer *out)
{
    write_byte(out, k->key.db);
    write_string(out, k->key.name);
    write_byte(out, flags | (k->queued.is_emptied ? KEY_EMPTIED : 0) | (k->note.is_behind ? KEY_BEHIND : 0) |
                        (k->queued.has_dots ? KEY_MISSING : 0) | (key_has_entries(k) ? KEY_HAS_ENTRIES : 0));
    expiry_write(k->expiry, NULL, out);
    if (k->note.is_behind) vector_write_string(&k->crdt->key_behind, out);
    if (k->queued.has_dots) vector_write_string(&k->crdt->key_missing, out);
}

uint8_t *key_message_flags(char *bytes, size_t len)
{
    const struct slice key = key_message_of((struct slice){bytes, len}).key;
    return (uint8_t *)bytes + (key.ptr - bytes) + key.len;
}

uint64_t key_message_deletion(const struct key_message *record)
{
    struct named_cell named;
    struct reader cells = reader_of(record->cells);
    if (!named_cell_next(&cells, &named) || named.type != ITEM_STRING) return 0;
    struct reader cell = reader_of(named.bytes);
    return read_byte(&cell) == CELL_TOMBSTONE ? read_word(&cell) : 0;
}

/* A removed value may turn out to have left nothing. */
void key_message_finish(struct buffer *out, size_t start, bool is_whole, bool has_entries)
{
    if (out->failed || !is_whole) return;
    uint8_t *flags = key_message_flags(out->begin + start, buffer_len(out) - start);
    const unsigned kept = *flags & (KEY_EMPTIED | KEY_BEHIND | KEY_MISSING);
    *flags = (uint8_t)(kept | (has_entries ? KEY_HAS_ENTRIES : *flags & KEY_HAS_ENTRIES ? KEY_EMPTIED : 0));
}

struct export
{
    struct buffer *out;
    bool has_entries;
};

static bool export_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct export *export = context;
    export->has_entries |= cell->count > 0;
    named_cell_write(type, name, cell, export->out);
    return false;
}

void crdt_export_key(struct crdt *crdt, uint8_t db, struct slice key, struct buffer *out)
{
    struct open_key k;
    struct export export = {.out = out};
    const size_t start = buffer_len(out);
    struct applying before = crdt_enter(crdt);
    crdt->cells_counted = 0;
    key_open(&k, crdt, db, key);
    key_message_write_head(&k, 0, out);
    cells_each(&k, CELLS_ALL, export_cell, &export);
    out->failed |= k.failed;
    if (k.note.removed) key_message_finish(out, start, true, export.has_entries);
    crdt_leave(crdt, before);
}

void key_message_read(struct reader *reader, struct key_message *message)
{
    message->db = read_byte(reader);
    message->key = read_string(reader);
    message->flags = read_byte(reader);
    message->expiry = expiry_read(reader, NULL);
    message->behind = message->flags & KEY_BEHIND ? read_string(reader) : SLICE("");
    message->missing = message->flags & KEY_MISSING ? read_string(reader) : SLICE("");
    message->cells = read_rest(reader);
}

struct key_message key_message_of(struct slice bytes)
{
    struct reader reader = reader_of(bytes);
    struct key_message message;
    key_message_read(&reader, &message);
    CHECK(!reader.failed);
    return message;
}

/* ---- the repair ---- */

/* Raises the floor to the source's, except for dots that this node has seen and so tracks itself. */
static void take_floor(struct crdt *crdt, struct slice floor)
{
    for (struct reader reader = reader_of(floor); reader_has_more(&reader);) {
        const uint64_t dot = read_word(&reader);
        if (!vector_covers(&crdt->seen, dot) && vector_covers(&crdt->their_seen, dot))
            vector_add(&crdt->queue.floor, dot);
    }
}

bool crdt_repair_begin(struct crdt *crdt, struct slice bytes)
{
    struct reader reader = reader_of(bytes);
    struct summary summary;
    if (!crdt_reserve(crdt)) return false;
    summary_read(&reader, &summary);
    CHECK(!reader.failed);
    vector_read(&crdt->their_seen, summary.seen);
    crdt->their_context.is_valid = false;
    vector_read(&crdt->their_missing.all, summary.all_missing);
    vector_read(&crdt->their_missing.settled, summary.settled_missing);
    crdt->their_missing.dbs = summary.dbs;
    crdt->their_missing.is_any_key = summary.is_any_key_missing;
    crdt->their_missing.has_persisted = summary.has_persisted_missing;
    crdt->their_forgotten = summary.forgotten;
    crdt->doubt.has_grown = crdt->has_lost_key;
    crdt->doubt.has_met_freed_key = crdt->doubt.has_met_late_source = false;
    crdt->source_has_queue = summary.has_queue;
    crdt->keeps_evicted = crdt->shares_with_source = false;
    if (crdt->queue.has_miss) vector_merge(&crdt->queue.floor, &crdt->seen);
    if (!MUTANT(repair_leaves_floor)) take_floor(crdt, summary.floor);
    uint64_t newest = vector_newest_time(&crdt->their_seen);
    if (newest > crdt->clock) crdt->clock = newest;
    durable_log(crdt, DOTTED_REPAIR_BEGIN, SLICE(""), bytes);
    return true;
}

static bool is_absent(const struct key_message *theirs)
{
    return !(theirs->flags & (KEY_HAS_ENTRIES | KEY_EMPTIED | KEY_BEHIND));
}

static bool may_have_evicted(const struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    const struct expiry expiry = key_later_expiry(k, theirs->expiry);
    return key_is_absent(k) && evicted_any(&crdt->missing, k->key.db) &&
           evicted_is_possible(&crdt->missing, &crdt->seen, expiry) &&
           (crdt->missing.is_any_key || !evicted_is_plain_write(crdt, expiry, theirs->cells));
}

static bool source_may_have_evicted(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    const struct expiry expiry = key_later_expiry(k, theirs->expiry);
    return is_absent(theirs) && evicted_any(&crdt->their_missing, k->key.db) &&
           evicted_is_possible(&crdt->their_missing, &crdt->their_seen, expiry) &&
           (crdt->their_missing.is_any_key || !evicted_is_plain_write_held(k, expiry));
}

/* Sets the vectors with which the two sides join. A key that may have been evicted removes nothing by its
 * absence. Returns flags of enum suspicion, or 0 if both sides are whole. */
static unsigned find_known(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    const struct vector *mine = evicted_key_vector(k);
    const struct vector *other = theirs->flags & KEY_BEHIND ? &crdt->their_behind : &crdt->their_seen;
    const struct expiry expiry = key_later_expiry(k, theirs->expiry);
    bool is_doubtful = false;
    unsigned suspicion = (key_is_absent(k) || k->note.is_behind ? SUSPECT_LACKED_HERE : 0) |
                         (is_absent(theirs) || theirs->flags & KEY_BEHIND ? SUSPECT_LACKED_THERE : 0);
    if (may_have_evicted(k, theirs)) {
        vector_copy(&crdt->known, &crdt->missing.settled);
        if (k->queued.has_dots) vector_merge(&crdt->known, &crdt->key_missing);
        is_doubtful =
            (evicted_may_be_unseen(&crdt->missing, expiry) && !vector_dominates(other, &crdt->known)) ||
            evicted_covers_any(crdt, &crdt->known, theirs->cells);
    }
    vector_copy(&crdt->known, is_doubtful ? &(struct vector){0} : mine);
    if (is_doubtful || k->note.is_behind) suspicion |= SUSPECT_EVICTED;
    is_doubtful = false;
    if (source_may_have_evicted(k, theirs)) {
        vector_read(&crdt->their_known, theirs->missing);
        vector_merge(&crdt->their_known, &crdt->their_missing.settled);
        is_doubtful = (evicted_may_be_unseen(&crdt->their_missing, expiry) &&
                       !vector_dominates(mine, &crdt->their_known)) ||
                      evicted_covers_any_held(k, &crdt->their_known);
    }
    vector_copy(&crdt->their_known, is_doubtful ? &(struct vector){0} : other);
    return suspicion | (is_doubtful || theirs->flags & KEY_BEHIND ? SUSPECT_EVICTED : 0);
}

/* Queues the dots of changes that the source's key has lost, since the join may drop them here too. */
static void take_dots(struct open_key *k, const struct key_message *theirs)
{
    for (struct reader reader = reader_of(theirs->missing); reader_has_more(&reader);) {
        const uint64_t dot = read_word(&reader);
        if (vector_covers(&k->crdt->their_seen, dot)) queue_note(k, dot);
    }
    if (vector_covers_all(&k->crdt->seen, theirs->missing)) return;
    k->queued.has_record = true; /* in the floor, they would give other keys of this repair a gap */
    k->queued.is_missing |= is_absent(theirs);
}

static void join_key(struct open_key *k, const struct key_message *theirs, const struct vector *known,
                     const struct vector *their_known)
{
    bool had_entries = key_has_entries(k);
    take_dots(k, theirs);
    expiry_join(k->crdt->origins, &k->expiry, theirs->expiry);
    known = MUTANT(repair_revives_removed) ? &(struct vector){0} : known;
    if (theirs->flags & KEY_PART)
        change_join_cells(k, theirs->cells, their_known);
    else
        change_join_key(k, known, theirs->cells, their_known, CELL_SCOPE_STATE);
    cells_refresh_state(k, theirs->flags & KEY_LAST);
    if (key_has_entries(k) || !(had_entries || theirs->flags & (KEY_EMPTIED | KEY_HAS_ENTRIES))) return;
    k->queued.is_emptied = true;
    if (!theirs->missing.len) queue_note_vector(k, &k->crdt->their_seen); /* one of these emptied it */
}

static void join_where_missing(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    vector_read(&crdt->their_behind, theirs->behind);
    const unsigned suspicion = find_known(k, theirs);
    /* Treat an emptied key as absent. The source's records and floor decide whether it stays emptied. */
    const bool was_absent =
        key_is_absent(k) || (crdt->source_has_queue && !key_has_entries(k) && !k->note.is_behind);
    const bool keeps_gap = (k->note.is_behind || theirs->flags & KEY_BEHIND) &&
                           !vector_dominates(&crdt->known, &crdt->seen) &&
                           !vector_dominates(&crdt->their_known, &crdt->their_seen);
    join_key(k, theirs, &crdt->known, &crdt->their_known);
    if (was_absent && is_absent(theirs)) return;
    queue_suspect(k, &crdt->their_seen, suspicion);
    if (!(suspicion & SUSPECT_EVICTED)) return;
    vector_merge(&crdt->known, &crdt->their_known);
    evicted_settle(k, &crdt->known, keeps_gap);
    crdt->has_lost_key |= key_is_absent(k);
}

/* The source has all of the key. If this node has lost it since it compared it, the part is of no use. */
static void join_part(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    if (!k->note.is_behind && !may_have_evicted(k, theirs)) {
        join_key(k, theirs, &crdt->seen, &crdt->their_seen);
        return;
    }
    evicted_note_vector(k, &crdt->their_seen);
    evicted_note_miss(k, theirs->expiry);
    crdt->forgotten = crdt->clock;
    crdt->has_lost_key = true;
    if ((evicted_is_allowed(k) && !crdt->is_replaying) || key_is_absent(k)) evicted_drop_key(k);
}

void crdt_repair_keep_evicted(struct crdt *crdt)
{
    crdt->keeps_evicted = vector_dominates(&crdt->seen, &crdt->their_seen);
}

static bool stays_evicted(struct crdt *crdt, const struct key_message *theirs)
{
    struct open_key k;
    if (!crdt->keeps_evicted || !evicted_any(&crdt->missing, theirs->db)) return false;
    struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, theirs->db, theirs->key);
    k.expiry = theirs->expiry;
    const bool stays = key_is_absent(&k) && evicted_is_allowed(&k);
    crdt_leave(crdt, before);
    crdt->has_lost_key |= stays;
    return stays;
}

bool crdt_repair_source_has_missing(const struct crdt *crdt)
{
    return !bitmap_is_empty(&crdt->their_missing.dbs);
}

static void join_message(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    const enum freed_repair freed = freed_meet(k, theirs);
    queue_suspect(k, &crdt->their_seen, freed == FREED_RESTORE ? SUSPECT_LACKED_HERE | SUSPECT_EVICTED : 0);
    if (freed == FREED_DONE)
        take_dots(k, theirs);
    else if (freed == FREED_RESTORE)
        join_key(k, theirs, &(struct vector){0}, &crdt->their_seen);
    else if (theirs->flags & KEY_PART)
        join_part(k, theirs);
    else if (k->note.is_behind || theirs->flags & KEY_BEHIND || evicted_any(&crdt->missing, theirs->db) ||
             evicted_any(&crdt->their_missing, theirs->db))
        join_where_missing(k, theirs);
    else
        join_key(k, theirs, &crdt->seen, &crdt->their_seen);
}

/* A replay may still hold an entry that was compacted here, and would keep it if the peer has it too. */
bool repair_may_log_compaction(const struct open_key *k)
{
    return k->crdt->node->journal && (!k->entry->item || key_shows(k, ITEM_STRING));
}

/* For a slice, events and the record of compaction are left to the caller. */
static void repair_key(struct crdt *crdt, struct slice bytes, bool is_old)
{
    const struct key_message theirs = key_message_of(bytes);
    struct open_key k;
    durable_log(crdt, theirs.flags & KEY_PART ? DOTTED_REPAIR_PART : DOTTED_REPAIR_KEY, SLICE(""), bytes);
    const bool has_room = crdt_reserve(crdt);
    struct applying before = crdt_enter(crdt);
    const bool is_slice = theirs.flags & (KEY_UNFINISHED | KEY_LAST);
    const bool has_events = events_are_on(crdt) && !is_slice;
    struct events_before events;
    if (has_events) events_look(crdt, theirs.db, theirs.key, NULL, &events);
    key_open(&k, crdt, theirs.db, theirs.key);
    key_mute_if_hidden(&k);
    k.arrives = !k.entry->item;
    k.gets_only_old = is_old;
    k.is_incomplete = k.keeps_expiry = theirs.flags & KEY_UNFINISHED;
    const struct expiry old = k.expiry;
    if (!has_room)
        k.failed = true; /* it counts as evicted: the vector is about to say that its entries were seen */
    else
        join_message(&k, &theirs);
    const bool is_counted =
        (is_slice && crdt->has_counted_slice) || conflicts_of_repair(&k, old, theirs.expiry);
    crdt->has_counted_slice = is_counted && k.is_incomplete;
    key_close(&k);
    if (crdt->shares_with_source && k.arrives && k.entry->item)
        evict_rank_in_middle(k.entry->item, crdt->partition->env);
    if (!is_slice && repair_may_log_compaction(&k) && evicted_covers_any(crdt, &crdt->seen, theirs.cells))
        durable_log_compaction(&k);
    if (has_events) events_of_repair(crdt, theirs.db, theirs.key, &events);
    crdt_leave(crdt, before);
}

/* Joins a key as if the source had said that it knows nothing of it. The WAL gets that message, so a replay
 * does the same. False: no memory. */
static bool repair_unknown_key(struct crdt *crdt, uint8_t db, struct slice key)
{
    struct buffer out = {0};
    write_byte(&out, db);
    write_string(&out, key);
    write_byte(&out, KEY_BEHIND);
    expiry_write(EXPIRY_UNSET, NULL, &out);
    write_string(&out, SLICE(""));
    const bool works = !out.failed;
    if (works) repair_key(crdt, buffer_contents(&out), false);
    buffer_free(&out);
    return works;
}

static void repair_record(struct crdt *crdt, struct slice bytes, const struct key_message *record)
{
    if (vector_covers_all(&crdt->seen, record->missing) || MUTANT(repair_leaves_queue)) return;
    durable_log_remark(crdt, REMARK_QUEUED, record->db, bytes);
    queue_take(crdt, bytes);
}

void crdt_repair_key(struct crdt *crdt, struct slice bytes)
{
    const struct key_message theirs = key_message_of(bytes);
    const bool is_old = key_message_is_old(crdt, &theirs, &crdt->their_seen);
    if (!is_old && !key_message_is_covered(crdt, &theirs, &crdt->their_seen)) return;
    if (theirs.flags & KEY_QUEUED)
        repair_record(crdt, bytes, &theirs);
    else if (!stays_evicted(crdt, &theirs) && !notices_follow_source(crdt, &theirs))
        repair_key(crdt, bytes, is_old);
    queue_relieve(crdt);
}

/* If the key was absent on both sides, the source may have evicted changes to it that this node has not
 * seen. */
void crdt_repair_late_key(struct crdt *crdt, uint8_t db, struct slice key)
{
    struct open_key k;
    crdt->has_lost_key = true; /* it may have been evicted here */
    if (!evicted_any(&crdt->their_missing, db) || vector_dominates(&crdt->seen, &crdt->their_missing.all))
        return;
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, db, key);
    const bool is_safe = key_is_absent(&k) || !evicted_may_be_unseen(&crdt->their_missing, k.expiry) ||
                         evicted_covers_any_held(&k, &crdt->their_seen);
    crdt_leave(crdt, before);
    if (!is_safe && !repair_unknown_key(crdt, db, key)) repair_lose_key(crdt, db, key);
}

void repair_lose_key(struct crdt *crdt, uint8_t db, struct slice key)
{
    struct open_key k;
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, db, key);
    k.failed = true;
    key_close(&k);
    crdt_leave(crdt, before);
}

/* What the source lacks of changes that this node had not seen, this node lacks now. */
static void inherit_missing(struct crdt *crdt)
{
    const struct vector *theirs = &crdt->their_missing.all;
    const struct vector *unnamed = crdt->source_has_queue ? &crdt->their_missing.settled : theirs;
    if (crdt_repair_source_has_missing(crdt) && !vector_dominates(&crdt->seen, unnamed)) {
        vector_merge(&crdt->missing.settled, unnamed);
        queue_doubt_emptied(crdt);
    }
    for (uint32_t alias = 1; alias < theirs->len; alias++) {
        uint64_t dot = dot_make(theirs->times[alias], (uint16_t)alias);
        if (vector_covers(&crdt->seen, dot)) continue;
        vector_add(&crdt->missing.all, dot);
        crdt->missing.dbs = bitmap_or(crdt->missing.dbs, crdt->their_missing.dbs);
        crdt->missing.is_any_key |= crdt->their_missing.is_any_key;
        crdt->missing.has_persisted |= crdt->their_missing.has_persisted;
        doubt_grows(crdt, evicted_lacks_persistent_keys(&crdt->their_missing));
    }
}

/* The source has seen all that this node has, and no key was lost. So this node lacks no more than it. */
static void shed_missing(struct crdt *crdt)
{
    if (bitmap_is_empty(&crdt->their_missing.dbs))
        evicted_forget(crdt);
    else if (!evicted_lacks_persistent_keys(&crdt->their_missing))
        crdt->missing.is_any_key = crdt->missing.has_persisted = false;
}

void crdt_repair_end(struct crdt *crdt)
{
    queue_sweep(crdt);
    durable_log(crdt, DOTTED_REPAIR_END, SLICE(""), crdt->has_lost_key ? SLICE("\1") : SLICE("\0"));
    if (vector_dominates(&crdt->their_seen, &crdt->seen) && !crdt->has_lost_key) shed_missing(crdt);
    crdt->has_lost_key = crdt->shares_with_source = false;
    inherit_missing(crdt);
    vector_merge(&crdt->seen, &crdt->their_seen);
    crdt->has_context = false;
    if (crdt->their_forgotten > crdt->forgotten) crdt->forgotten = crdt->their_forgotten;
    crdt->has_seen_more = crdt->causes.is_forced = true;
    crdt_trim(crdt);
}
