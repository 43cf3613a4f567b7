/* Whole states: their export, and the repair that joins them. See crdt.h.
 *
 *     summary   | seen | missing: all, settled, in which databases, which keys | forgotten | [ marks ] |
 *     key       | db | key | flags | expiry time | [ behind ] | [ missing ] | named cells |
 */
#include "crdt/partition/observe.h"

#include "base/mutant.h"
#include "crdt/partition/doubt/freed.h"
#include "crdt/partition/removals.h"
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

void crdt_export_summary(const struct crdt *crdt, struct buffer *out)
{
    summary_write(&crdt->seen, &crdt->missing, crdt->forgotten, out);
}

void crdt_export_summary_with_marks(const struct crdt *crdt, struct buffer *out)
{
    crdt_export_summary(crdt, out);
    if (removals_are_exported(crdt)) removals_export(crdt, out);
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
    summary->has_marks = reader_has_more(reader);
    summary->unmarked = summary->has_marks ? read_string(reader) : SLICE("");
    summary->marks = read_rest(reader);
}

void key_message_write_head(struct open_key *k, unsigned flags, bool is_for_peer, struct buffer *out)
{
    struct crdt *crdt = k->crdt;
    const bool is_missing = k->note.is_missing || (is_for_peer && notices_vouch_for_absent(k));
    write_byte(out, k->key.db);
    write_string(out, k->key.name);
    write_byte(out, flags | (k->note.is_emptied ? KEY_EMPTIED : 0) | (k->note.is_behind ? KEY_BEHIND : 0) |
                        (is_missing ? KEY_MISSING : 0) | (key_has_entries(k) ? KEY_HAS_ENTRIES : 0));
    expiry_write(k->expiry, NULL, out);
    if (k->note.is_behind) vector_write_string(&crdt->key_behind, out);
    if (is_missing) vector_write_string(is_for_peer ? notices_exported_missing(k) : &crdt->key_missing, out);
}

/* A removed value may turn out to have left nothing. */
void key_message_finish(struct buffer *out, size_t start, bool is_whole, bool has_entries)
{
    if (out->failed || !is_whole) return;
    const struct slice key = key_message_of((struct slice){out->begin + start, buffer_len(out) - start}).key;
    char *flags = out->begin + (key.ptr - out->begin) + key.len;
    const unsigned kept = (uint8_t)*flags & (KEY_EMPTIED | KEY_BEHIND | KEY_MISSING);
    *flags = (char)(kept | (has_entries ? KEY_HAS_ENTRIES : *flags & KEY_HAS_ENTRIES ? KEY_EMPTIED : 0));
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

static void export_key(struct crdt *crdt, uint8_t db, struct slice key, bool is_for_peer, struct buffer *out)
{
    struct open_key k;
    struct export export = {.out = out};
    const size_t start = buffer_len(out);
    struct applying before = crdt_enter(crdt);
    crdt->cells_counted = 0;
    key_open(&k, crdt, db, key);
    key_message_write_head(&k, 0, is_for_peer, out);
    cells_each(&k, CELLS_ALL, export_cell, &export);
    out->failed |= k.failed;
    if (k.note.removed) key_message_finish(out, start, true, export.has_entries);
    crdt_leave(crdt, before);
}

void crdt_export_key(struct crdt *crdt, uint8_t db, struct slice key, struct buffer *out)
{
    export_key(crdt, db, key, false, out);
}

void crdt_export_key_to_peer(struct crdt *crdt, uint8_t db, struct slice key, struct buffer *out)
{
    export_key(crdt, db, key, true, out);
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

struct emptied_scan {
    struct crdt *crdt;
    struct scan scan;
};

static void visit_if_emptied(void *context, uint8_t db, struct slice name)
{
    const struct emptied_scan *emptied = context;
    struct open_key k;
    key_open(&k, emptied->crdt, db, name);
    if ((k.note.is_emptied || k.note.removed) && crdt_digest(emptied->crdt, db, name) == 0)
        emptied->scan.visit(emptied->scan.context, db, name);
}

void crdt_repair_find_emptied(struct crdt *crdt, struct slice bytes, crdt_visit *visit, void *context)
{
    struct reader reader = reader_of(bytes);
    struct summary summary;
    bool has_unseen = false;
    summary_read(&reader, &summary);
    for (reader = reader_of(summary.all_missing); reader_has_more(&reader);)
        has_unseen |= !vector_covers(&crdt->seen, read_word(&reader));
    if (!has_unseen) return;
    struct emptied_scan emptied = {crdt, {visit, context}};
    struct applying before = crdt_enter(crdt);
    for (unsigned db = 0; db < crdt->partition->databases; db++) {
        if (!bitmap_has(&summary.dbs, db)) continue;
        uint64_t cursor = 0;
        do cursor = side_scan_notes(crdt, (uint8_t)db, cursor, visit_if_emptied, &emptied);
        while (cursor);
    }
    crdt_leave(crdt, before);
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
    crdt->doubt.has_met_freed_key = false;
    crdt->keeps_evicted = crdt->shares_with_source = false;
    removals_take(crdt, &summary);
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

/* Sets the vectors with which the two sides join. An absent key says nothing where eviction may be the
 * reason. */
static void find_known(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    const struct vector *mine = evicted_key_vector(k);
    const struct vector *other = theirs->flags & KEY_BEHIND ? &crdt->their_behind : &crdt->their_seen;
    const struct expiry expiry = key_later_expiry(k, theirs->expiry);
    bool is_doubtful = false;
    if (may_have_evicted(k, theirs)) {
        vector_copy(&crdt->known, &crdt->missing.settled);
        if (k->note.is_missing) vector_merge(&crdt->known, &crdt->key_missing);
        is_doubtful =
            (evicted_may_be_unseen(&crdt->missing, expiry) && !vector_dominates(other, &crdt->known)) ||
            evicted_covers_any(crdt, &crdt->known, theirs->cells);
    }
    vector_copy(&crdt->known, is_doubtful ? &(struct vector){0} : mine);
    is_doubtful = false;
    if (source_may_have_evicted(k, theirs)) {
        vector_read(&crdt->their_known, theirs->missing);
        vector_merge(&crdt->their_known, &crdt->their_missing.settled);
        is_doubtful = (evicted_may_be_unseen(&crdt->their_missing, expiry) &&
                       !vector_dominates(mine, &crdt->their_known)) ||
                      evicted_covers_any_held(k, &crdt->their_known);
    }
    vector_copy(&crdt->their_known, is_doubtful ? &(struct vector){0} : other);
}

static void join_key(struct open_key *k, const struct key_message *theirs, const struct vector *known,
                     const struct vector *their_known)
{
    bool had_entries = key_has_entries(k);
    expiry_join(k->crdt->origins, &k->expiry, theirs->expiry);
    known = MUTANT(repair_revives_removed) ? &(struct vector){0} : known;
    if (theirs->flags & KEY_PART)
        change_join_cells(k, theirs->cells, their_known);
    else
        change_join_key(k, known, theirs->cells, their_known, CELL_SCOPE_STATE);
    cells_refresh_state(k, theirs->flags & KEY_LAST);
    bool is_news = had_entries || (theirs->flags & KEY_EMPTIED && !k->note.is_emptied);
    k->note.is_emptied = !key_has_entries(k) && (is_news || k->note.is_emptied);
    if (k->note.is_emptied && is_news) k->note.generation = k->crdt->generation;
}

static void join_where_missing(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    vector_read(&crdt->their_behind, theirs->behind);
    find_known(k, theirs);
    const bool was_absent = key_is_absent(k);
    bool is_suspect =
        evicted_covers_any_held(k, &crdt->their_seen) || evicted_covers_any(crdt, &crdt->seen, theirs->cells);
    join_key(k, theirs, &crdt->known, &crdt->their_known);
    if (was_absent && is_absent(theirs)) return;
    vector_merge(&crdt->known, &crdt->their_known);
    vector_copy(&crdt->their_known, &crdt->seen);
    vector_merge(&crdt->their_known, &crdt->their_seen);
    evicted_settle(k, &crdt->known, &crdt->their_known, is_suspect);
    crdt->has_lost_key |= key_is_absent(k) && k->note.is_missing;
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
    removals_mark(crdt, &k->key);
    crdt->forgotten = crdt->clock;
    crdt->has_lost_key = true;
    if (evicted_is_allowed(k) || key_is_absent(k)) evicted_drop_key(k);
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
    if (freed == FREED_DONE) return;
    if (freed == FREED_RESTORE)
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
    if (!k.entry->item && !key_is_absent(&k) && !k.is_incomplete) removals_mark(crdt, &k.key);
    if (crdt->shares_with_source && k.arrives && k.entry->item)
        evict_rank_in_middle(k.entry->item, crdt->partition->env);
    if (!is_slice && repair_may_log_compaction(&k) && evicted_covers_any(crdt, &crdt->seen, theirs.cells))
        durable_log_compaction(&k);
    if (has_events) events_of_repair(crdt, theirs.db, theirs.key, &events);
    crdt_leave(crdt, before);
}

/* Joins a key as if the source had said that it knows it up to `known`. The WAL gets that message, so a
 * replay does the same. False: no memory. */
static bool repair_key_known_as(struct crdt *crdt, const struct key_message *theirs,
                                const struct vector *known)
{
    struct buffer out = {0};
    write_byte(&out, theirs->db);
    write_string(&out, theirs->key);
    write_byte(&out, (theirs->flags & KEY_HAS_ENTRIES) | KEY_BEHIND);
    expiry_write(theirs->expiry, NULL, &out);
    vector_write_string(known, &out);
    buffer_append(&out, theirs->cells.ptr, theirs->cells.len);
    const bool works = !out.failed;
    if (works) repair_key(crdt, buffer_contents(&out), false);
    buffer_free(&out);
    return works;
}

void crdt_repair_key(struct crdt *crdt, struct slice bytes)
{
    const struct key_message theirs = key_message_of(bytes);
    const bool is_old = key_message_is_old(crdt, &theirs, &crdt->their_seen);
    if (!is_old && !key_message_is_covered(crdt, &theirs, &crdt->their_seen)) return;
    if (stays_evicted(crdt, &theirs)) return;
    const enum settlement settlement = notices_settle(crdt, &theirs);
    if (settlement == SETTLE_RESTORE) {
        vector_copy(&crdt->known, &crdt->seen);
        vector_merge(&crdt->known, &crdt->their_seen);
        if (repair_key_known_as(crdt, &theirs, &crdt->known)) return;
    }
    if (settlement == SETTLE_BY_JOIN || settlement == SETTLE_RESTORE) repair_key(crdt, bytes, is_old);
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
    const struct key_message unknown = {.db = db, .key = key, .expiry = EXPIRY_UNSET, .cells = SLICE("")};
    if (is_safe || repair_key_known_as(crdt, &unknown, &(struct vector){0})) return;
    repair_lose_key(crdt, db, key);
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
    for (uint32_t alias = 1; alias < theirs->len; alias++) {
        uint64_t dot = dot_make(theirs->times[alias], (uint16_t)alias);
        if (vector_covers(&crdt->seen, dot)) continue;
        vector_add(&crdt->missing.all, dot);
        vector_add(&crdt->missing.settled, dot);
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
