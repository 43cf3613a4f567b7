/* The payloads of the WAL and of snapshots. See durable.h. */
#include "crdt/partition/durable.h"

#include "base/mutant.h"
#include "crdt/partition/compaction/confirmed.h"
#include "crdt/partition/compaction/outcome.h"
#include "crdt/partition/compaction/passes.h"
#include "crdt/partition/doubt/freed.h"
#include "crdt/partition/queue/queue.h"
#include "crdt/partition/shortcut/shortcut.h"
#include "store/mutate/mutate.h"

#define COMPACTED_STRING_MAX 1024 /* bytes: a string that is being edited is compacted again and again */
#define METADATA_BYTES       64   /* about what a record leaves for compaction, beyond its own size */
#define EPOCH_OF_CONFIRMED   UINT32_MAX /* marks the STATE whose vector is crdt->confirmed */

enum {
    EVICTION_OF_ANY_KEY = 1, /* keys without a TTL may be missing from now on */
    EVICTION_ESTIMATES = 2,  /* a large key's entries were not looked at */
    EVICTION_NO_MEMORY = 4,
    EVICTION_OF_DB = 8, /* of all its keys, for lack of memory */
    EVICTION_MISS = 16, /* nothing is evicted: a write has missed the key (notices_invalidate) */
    EVICTION_FLAGS = 31
};

/* 0: the record is no remark. 0.3.0 ignores the lower flags beside EVICTION_MISS, but not EVICTION_OF_DB. */
static unsigned remark_of(uint8_t flags)
{
    return (flags & (EVICTION_MISS | EVICTION_OF_DB)) == EVICTION_MISS ? flags & (EVICTION_OF_DB - 1) : 0;
}

/* ---- writing the WAL ---- */

void durable_log(struct crdt *crdt, enum dotted_op op, struct slice head, struct slice body)
{
    const struct crdt_node *node = crdt->node;
    if (!node->journal || crdt->is_replaying) return;
    crdt->passes.logged_bytes += METADATA_BYTES + body.len;
    node->journal(node->journal_context, crdt->partition, op, head, body);
}

void durable_log_remark(struct crdt *crdt, enum remark remark, uint8_t db, struct slice body)
{
    const char head[] = {(char)(EVICTION_MISS | remark), (char)db};
    durable_log(crdt, DOTTED_EVICTION, (struct slice){head, sizeof head}, body.ptr ? body : SLICE(""));
}

bool durable_log_vector(struct crdt *crdt, enum remark remark, const struct vector *vector)
{
    struct buffer bytes = {0};
    if (!crdt->node->journal) return true;
    vector_write(vector, &bytes);
    const bool has_memory = !bytes.failed;
    if (has_memory) durable_log_remark(crdt, remark, 0, buffer_contents(&bytes));
    buffer_free(&bytes);
    return has_memory;
}

static inline void write_lag_of(const struct crdt *crdt, uint16_t alias, struct buffer *lag)
{
    const uint64_t time = vector_time(&crdt->their_seen, alias);
    if (time != crdt->seen.times[alias]) write_word(lag, dot_make(time, alias));
}

/* If both nodes fold the same entries, only the listed ones can differ. */
static void write_lag(struct crdt *crdt, struct buffer *lag)
{
    struct context_fold fold;
    if (crdt->their_context.is_valid && crdt->their_context.fold.newest && crdt_need_context(crdt)) {
        struct reader listed = reader_of(context_split(buffer_contents(&crdt->context), &fold));
        if (context_fold_equal(fold, crdt->their_context.fold)) {
            while (reader_has_more(&listed)) write_lag_of(crdt, dot_alias(read_word(&listed)), lag);
            return;
        }
    }
    for (uint32_t alias = 1; alias < crdt->seen.len; alias++) write_lag_of(crdt, (uint16_t)alias, lag);
}

void durable_log_peer_change(struct crdt *crdt)
{
    const struct slice change = crdt->unlogged;
    struct buffer *lag = &crdt->logged_vector;
    crdt->unlogged = (struct slice){0};
    if (!change.ptr || !crdt->node->journal || crdt->is_replaying) return;
    buffer_clear(lag);
    size_t mark = write_string_open(lag);
    write_lag(crdt, lag);
    write_string_close(lag, mark);
    durable_log(crdt, DOTTED_PEER_CHANGE, buffer_contents(lag), lag->failed ? (struct slice){0} : change);
}

static void log_eviction(struct crdt *crdt, const struct key *key, unsigned flags)
{
    const char head[] = {(char)flags, (char)key->db};
    durable_log_peer_change(crdt);
    durable_log(crdt, DOTTED_EVICTION, (struct slice){head, sizeof head},
                key->name.ptr ? key->name : SLICE(""));
}

void durable_log_eviction(const struct open_key *k)
{
    log_eviction(k->crdt, &k->key,
                 (k->crdt->missing.is_any_key ? EVICTION_OF_ANY_KEY : 0) |
                     (k->store_leads ? EVICTION_ESTIMATES : 0));
}

void durable_log_miss(const struct open_key *k)
{
    log_eviction(k->crdt, &k->key, EVICTION_MISS);
}

void durable_log_failure(const struct open_key *k)
{
    k->crdt->has_replay_failed = true;
    log_eviction(k->crdt, &k->key, EVICTION_NO_MEMORY);
}

void durable_log_lost_db(struct crdt *crdt, uint8_t db)
{
    crdt->has_replay_failed = true;
    log_eviction(crdt, &(struct key){.db = db}, EVICTION_OF_DB);
}

bool durable_is_small(const struct open_key *k)
{
    char digits[NUMBER_I64_MAX + 1];
    return !k->entry->item ||
           (key_shows(k, ITEM_STRING) && entry_string(k->entry, digits).len <= COMPACTED_STRING_MAX);
}

void durable_log_compaction(const struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    /* Skip it after evictions: 0.5.0 would lose the eviction state in the key's note. */
    if (crdt->is_replaying || evicted_any(&crdt->missing, k->key.db) || !durable_is_small(k)) return;
    struct buffer key = {0};
    crdt_export_key(crdt, k->key.db, k->key.name, &key);
    if (!key.failed) durable_log(crdt, DOTTED_COMPACTION, SLICE(""), buffer_contents(&key));
    buffer_free(&key);
}

/* ---- writing a snapshot ---- */

void durable_watch(struct crdt *crdt, crdt_watcher *watch, void *context)
{
    crdt->snapshot_watch = watch;
    crdt->snapshot_context = context;
}

bool durable_export_first_state(const struct crdt *crdt, struct buffer *out)
{
    if (!vector_newest_time(&crdt->confirmed)) return false;
    write_byte(out, false);
    write_varint(out, EPOCH_OF_CONFIRMED);
    summary_write(&crdt->confirmed, &(struct missing){0}, 0, out);
    return true;
}

void durable_export_state(const struct crdt *crdt, struct slice records, struct buffer *out)
{
    write_byte(out, crdt->has_lost_key);
    write_varint(out, 0);
    summary_export(crdt, &records, out);
}

static void find(struct crdt *crdt, uint8_t db, struct slice name, struct entry *entry)
{
    const struct key key = {.name = name, .hash = key_hash(crdt->partition->env, name), .db = db};
    entry_find(entry, crdt->partition, &key);
}

enum dotted_op durable_export_key(struct crdt *crdt, uint8_t db, struct slice key, struct buffer *out)
{
    struct short_change change = {.form = SHORT_SET, .type = ITEM_STRING, .db = db, .key = key};
    char digits[NUMBER_I64_MAX + 1];
    struct entry entry;
    struct applying before = crdt_enter(crdt);
    find(crdt, db, key, &entry);
    crdt_leave(crdt, before);
    if (!entry.item || !short_plain_dot(item_meta(entry.item), &change.dot)) {
        crdt_export_key(crdt, db, key, out);
        return DOTTED_KEY;
    }
    out->failed |= change.dot == 0;
    if (out->failed) return DOTTED_KEY;
    change.at_ms = item_deadline(entry.item);
    if (MUTANT(snapshot_drops_ttl)) change.at_ms = EXPIRY_NONE;
    change.value = entry_string(&entry, digits);
    short_write(&change, out);
    return DOTTED_STRING;
}

/* ---- validation ---- */

/* Returns the message that follows the payload's own fields. */
static struct slice skip_head(struct reader *reader, enum dotted_op op)
{
    if (op == DOTTED_PEER_CHANGE) read_string(reader);
    if (op == DOTTED_STATE) {
        reader_require(reader, read_byte(reader) <= 1);
        reader_require(reader, read_varint(reader) <= UINT32_MAX);
    }
    return read_rest(reader);
}

struct slice durable_origins_of(enum dotted_op op, struct slice payload)
{
    struct reader reader = reader_of(payload);
    const struct slice message = skip_head(&reader, op);
    reader = reader_of(message);
    if (op == DOTTED_STATE || op == DOTTED_REPAIR_BEGIN) return read_string(&reader);
    if (op != DOTTED_OWN_CHANGE && op != DOTTED_PEER_CHANGE) return SLICE("");
    read_bytes(&reader, short_is(message) ? 3 : 2);
    return read_bytes(&reader, sizeof(uint64_t));
}

static bool localize_lag(const uint16_t *aliases, uint32_t last_alias, struct slice lag)
{
    if (lag.len % sizeof(uint64_t)) return false;
    for (size_t at = 0; at < lag.len; at += sizeof(uint64_t)) {
        uint64_t word;
        memcpy(&word, lag.ptr + at, sizeof word);
        if (dot_alias(word) > last_alias || !aliases[dot_alias(word)]) return false;
        word = dot_make(dot_time(word), aliases[dot_alias(word)]);
        memcpy((char *)lag.ptr + at, &word, sizeof word);
    }
    return true;
}

/* A remark has fields of its own, and at most one message. */
static bool localize_remark(const struct crdt *crdt, const uint16_t *aliases, uint32_t last_alias,
                            unsigned remark, struct slice body)
{
    struct reader reader = reader_of(body);
    struct slice message;
    switch (remark) {
    case REMARK_OUTCOME:
        reader_require(&reader, read_word(&reader) <= dot_time(UINT64_MAX));
        message = read_rest(&reader);
        break;
    case REMARK_PASS:
        read_bytes(&reader, PASS_HEAD_BYTES);
        message = read_rest(&reader);
        break;
    case REMARK_FOLD:
        read_word(&reader);
        message = read_string(&reader);
        break;
    case REMARK_FLUSH:
    case REMARK_QUEUED:
    case REMARK_CONFIRMED: message = body; break;
    default: return true;
    }
    return !reader.failed &&
           crdt_localize(crdt->origins, aliases, last_alias, crdt->partition->databases,
                         remark == REMARK_OUTCOME || remark == REMARK_QUEUED ? CRDT_KEY : CRDT_VECTOR,
                         (uint8_t *)message.ptr, message.len);
}

bool durable_localize(const struct crdt *crdt, const uint16_t *aliases, uint32_t last_alias,
                      enum dotted_op op, uint8_t *payload, size_t len)
{
    const unsigned databases = crdt->partition->databases;
    const struct slice whole = {(const char *)payload, len};
    struct reader reader = reader_of(whole);
    const size_t message_len = skip_head(&reader, op).len;
    enum crdt_message kind = CRDT_CHANGE;
    if (reader.failed) return false;
    switch (op) {
    case DOTTED_EVICTION:
        if (len < 2 || payload[0] > EVICTION_FLAGS || payload[1] >= databases) return false;
        return localize_remark(crdt, aliases, last_alias, remark_of(payload[0]),
                               (struct slice){whole.ptr + 2, len - 2});
    case DOTTED_REPAIR_END: return len == 1 && payload[0] <= 1;
    case DOTTED_DROP: return len == 0;
    case DOTTED_CLEAR: return len == 1 && payload[0] < databases;
    case DOTTED_PEER_CHANGE:
        reader = reader_of(whole);
        if (!localize_lag(aliases, last_alias, read_string(&reader))) return false;
        break;
    case DOTTED_STRING:
        if (!short_is(whole)) return false;
        break;
    case DOTTED_OWN_CHANGE: break;
    case DOTTED_STATE:
    case DOTTED_REPAIR_BEGIN: kind = CRDT_SUMMARY; break;
    case DOTTED_KEY:
    case DOTTED_PART:
    case DOTTED_COMPACTION:
    case DOTTED_REPAIR_PART:
    case DOTTED_REPAIR_KEY: kind = CRDT_KEY; break;
    default: return false;
    }
    return crdt_localize(crdt->origins, aliases, last_alias, databases, kind, payload + len - message_len,
                         message_len);
}

/* ---- replaying the WAL ---- */

static bool replay_change(struct crdt *crdt, struct slice lag, struct slice change)
{
    struct buffer *seen = &crdt->logged_vector;
    if (MUTANT(replay_ignores_context)) lag.len = 0;
    crdt->their_context.is_valid = false;
    vector_copy(&crdt->their_seen, &crdt->seen);
    for (struct reader reader = reader_of(lag); reader_has_more(&reader);) {
        uint64_t word = read_word(&reader);
        crdt->their_seen.times[dot_alias(word)] = dot_time(word);
    }
    buffer_clear(seen);
    vector_write(&crdt->their_seen, seen);
    enum crdt_result result = seen->failed ? CRDT_NO_MEMORY : crdt_apply(crdt, change, buffer_contents(seen));
    crdt->has_replay_failed |= result == CRDT_NO_MEMORY;
    return result == CRDT_DONE;
}

static void replay_placeholder(struct crdt *crdt, uint8_t db, struct slice name)
{
    struct open_key k;
    key_open(&k, crdt, db, name);
    if (k.expiry.dot) freed_leave_placeholder(&k);
    key_close(&k);
}

static bool restore_record(struct crdt *crdt, struct slice bytes, const struct vector *seen)
{
    const struct key_message record = key_message_of(bytes);
    if (!(record.flags & KEY_QUEUED) || !key_message_is_covered(crdt, &record, seen)) return false;
    queue_take(crdt, bytes);
    return true;
}

static bool replay_remark(struct crdt *crdt, unsigned remark, uint8_t db, struct reader *reader)
{
    if (remark == REMARK_OUTCOME || remark == REMARK_PASS || remark == REMARK_FOLD) crdt_end_run(crdt);
    switch (remark) {
    case REMARK_OUTCOME: return outcome_replay(crdt, reader);
    case REMARK_PASS: passes_replay(crdt, reader); break;
    case REMARK_FOLD: outcome_replay_fold(crdt, db, reader); break;
    case REMARK_PLACEHOLDER: replay_placeholder(crdt, db, read_rest(reader)); break;
    case REMARK_FLUSH: vector_read(&crdt->flush_stable, read_rest(reader)); break;
    case REMARK_CONFIRMED: confirmed_replay(crdt, read_rest(reader)); break;
    case REMARK_QUEUED: return restore_record(crdt, read_rest(reader), durable_replayed_vector(crdt));
    default: break;
    }
    return true;
}

static bool replay_eviction(struct crdt *crdt, struct reader *reader)
{
    const uint8_t flags = read_byte(reader);
    const uint8_t db = read_byte(reader);
    struct open_key k;
    if (remark_of(flags)) return replay_remark(crdt, remark_of(flags), db, reader);
    if (flags & EVICTION_OF_DB) {
        evicted_lose_db(crdt, db);
        crdt->has_replay_failed = false;
        return true;
    }
    key_open(&k, crdt, db, read_rest(reader));
    if (flags & EVICTION_MISS) {
        crdt->queue.has_miss = true;
        return true;
    }
    crdt->missing.is_any_key |= (flags & EVICTION_OF_ANY_KEY) != 0;
    k.failed = flags & EVICTION_NO_MEMORY;
    if (!k.failed) evicted_drop(&k, flags & EVICTION_ESTIMATES);
    key_close(&k);
    if (flags & EVICTION_NO_MEMORY)
        crdt->has_replay_failed = false; /* the writer's failure, not this one's */
    return true;
}

/* ---- loading a snapshot ---- */

static bool restore_state(struct crdt *crdt, struct reader *reader)
{
    crdt->has_lost_key = read_byte(reader);
    if (read_varint(reader) == EPOCH_OF_CONFIRMED) {
        confirmed_restore(crdt, read_string(reader));
        return true;
    }
    struct reader again = *reader;
    struct summary summary;
    if (!crdt_repair_begin(crdt, read_rest(reader))) {
        crdt->has_replay_failed = true;
        return false;
    }
    summary_read(&again, &summary);
    if (!vector_dominates(&crdt->their_seen, &crdt->seen)) return false;
    vector_copy(&crdt->seen, &crdt->their_seen);
    crdt->has_context = false;
    vector_copy(&crdt->missing.all, &crdt->their_missing.all);
    /* The replay may have moved other records to files than the WAL's writer did, or dropped them. */
    vector_merge(&crdt->missing.settled, &crdt->their_missing.settled);
    vector_intersect(&crdt->missing.settled, &crdt->missing.all);
    vector_add_all(&crdt->queue.floor, summary.floor);
    crdt->missing.dbs = crdt->their_missing.dbs;
    crdt->missing.is_any_key = crdt->their_missing.is_any_key;
    crdt->missing.has_persisted = crdt->their_missing.has_persisted;
    if (crdt->their_forgotten > crdt->forgotten) crdt->forgotten = crdt->their_forgotten;
    for (struct reader records = reader_of(summary.records); reader_has_more(&records);) {
        const struct slice record = read_string(&records);
        if (record.len && !restore_record(crdt, record, &crdt->seen)) return false;
    }
    return true;
}

static void open_empty(struct open_key *k, struct crdt *crdt, uint8_t db, struct slice name)
{
    key_open(k, crdt, db, name);
    key_drop(k);
}

static bool restore_key(struct crdt *crdt, struct reader *reader, const struct vector *seen)
{
    struct key_message message;
    struct open_key k;
    key_message_read(reader, &message);
    const bool is_old = key_message_is_old(crdt, &message, seen);
    if (!is_old && !key_message_is_covered(crdt, &message, seen)) return false;
    if ((message.flags & (KEY_PART | KEY_FIRST)) == KEY_PART)
        key_open(&k, crdt, message.db, message.key);
    else
        open_empty(&k, crdt, message.db, message.key);
    k.expiry = message.expiry;
    k.is_incomplete = (message.flags & (KEY_PART | KEY_LAST)) == KEY_PART;
    k.checks_all_groups = message.flags & KEY_PART;
    if (message.flags & KEY_PART)
        cells_put_each(&k, message.cells);
    else
        change_join_key(&k, &(struct vector){0}, message.cells, seen, CELL_SCOPE_STATE);
    cells_refresh_state(&k, message.flags & KEY_LAST);
    const bool is_complete = (message.flags & (KEY_PART | KEY_LAST)) != KEY_PART;
    k.queued.is_emptied = !key_has_entries(&k) &&
                          (message.flags & KEY_EMPTIED || (message.flags & KEY_HAS_ENTRIES && is_complete));
    k.note.is_behind = message.flags & KEY_BEHIND;
    vector_read(&crdt->key_behind, message.behind);
    for (struct reader dots = reader_of(message.missing); reader_has_more(&dots);)
        queue_note(&k, read_word(&dots));
    k.queued.is_missing |= message.missing.len && key_is_absent(&k);
    if (k.queued.is_emptied && !k.queued.has_dots) queue_note_vector(&k, seen);
    k.is_unchanged = is_old; /* so the flush index does not list it */
    key_close(&k);
    return true;
}

const struct vector *durable_replayed_vector(struct crdt *crdt)
{
    vector_copy(&crdt->known, &crdt->seen);
    vector_merge(&crdt->known, &crdt->their_seen);
    return &crdt->known;
}

bool durable_replay_compaction(struct crdt *crdt, struct slice key)
{
    const struct key_message message = key_message_of(key);
    struct reader reader = reader_of(key);
    struct open_key k;
    key_open(&k, crdt, message.db, message.key);
    if (k.expiry.dot && !message.expiry.dot && k.expiry.rank > crdt->forgotten)
        crdt->forgotten = k.expiry.rank;
    return restore_key(crdt, &reader, durable_replayed_vector(crdt));
}

static bool restore_string(struct crdt *crdt, struct reader *reader)
{
    struct short_change change;
    struct entry entry;
    short_read(reader, &change);
    if (change.form != SHORT_SET || !vector_covers(&crdt->seen, change.dot)) return false;
    find(crdt, change.db, change.key, &entry);
    if (UNLIKELY(entry.item || short_has_note(crdt, &entry.key))) {
        struct open_key k;
        open_empty(&k, crdt, change.db, change.key);
        key_close(&k);
        find(crdt, change.db, change.key, &entry);
    }
    crdt->has_replay_failed |= mutate_string_set(&entry, change.value, change.at_ms) != VALUE_OK;
    if (crdt->has_replay_failed) return false;
    memcpy((char *)item_meta(entry.item).ptr, &change.dot, sizeof change.dot);
    if (!vector_covers(&crdt->flush_index.base, change.dot)) crdt_note_changed(crdt, &entry.key);
    return true;
}

static void clear(struct crdt *crdt, uint8_t db)
{
    mutate_flush(crdt->partition, db);
    side_drop_db(crdt, db);
}

/* ---- dropping a partition ---- */

/* The clock stays, so that no dot is made twice. */
static void forget_all(struct crdt *crdt)
{
    for (unsigned db = 0; db < crdt->partition->databases; db++) {
        clear(crdt, (uint8_t)db);
        crdt_tell_watch(crdt, (uint8_t)db, (struct slice){0});
    }
    evicted_forget(crdt);
    vector_clear(&crdt->seen);
    vector_clear(&crdt->checkpoint);
    vector_clear(&crdt->confirmed);
    vector_clear(&crdt->sums.checkpoint);
    buffer_clear(&crdt->large.keys);
    crdt->large = (struct large_sweep){.keys = crdt->large.keys};
    crdt->unknown_removal = 0;
    queue_clear(crdt);
    for (unsigned node = 0; node < ORIGIN_NODES; node++) {
        struct member_report *report = crdt->stability.reports[node];
        if (!report) continue;
        vector_clear(&report->seen);
        report->clock_ms = INT64_MIN;
    }
    crdt->forgotten = 0;
    crdt->sweep = (struct crdt_cursor){0};
    passes_forget(crdt);
    flush_index_clear(&crdt->flush_index);
    crdt->has_seen_more = true;
    crdt->has_lost_key = crdt->their_context.is_valid = false;
    compact_update_stability(crdt);
}

bool crdt_drop(struct crdt *crdt)
{
    if (crdt->snapshot_watch || !crdt_reserve(crdt)) return false;
    struct applying before = crdt_enter(crdt);
    crdt_end_reuse(crdt);
    forget_all(crdt);
    durable_log(crdt, DOTTED_DROP, SLICE(""), SLICE(""));
    crdt_leave(crdt, before);
    return true;
}

/* ---- skipping keys ---- */

static bool find_key_of_change(struct slice change, struct slice *key)
{
    if (!short_is(change)) return change_find_key(change, key);
    struct short_change decoded;
    short_read_own(change, &decoded);
    *key = decoded.key;
    return true;
}

static bool find_key_of_eviction(uint8_t flags, struct reader *reader, struct slice *key)
{
    switch (remark_of(flags)) {
    case REMARK_OUTCOME: read_word(reader); [[fallthrough]];
    case REMARK_QUEUED: *key = key_message_of(read_rest(reader)).key; return true;
    case REMARK_FOLD:
        read_word(reader);
        read_string(reader);
        break;
    case REMARK_PASS:
    case REMARK_FLUSH:
    case REMARK_CONFIRMED: return false;
    default: break;
    }
    *key = read_rest(reader);
    return !(flags & EVICTION_OF_DB);
}

bool durable_find_key(enum dotted_op op, struct slice payload, struct slice *key)
{
    struct reader reader = reader_of(payload);
    switch (op) {
    case DOTTED_OWN_CHANGE:
    case DOTTED_PEER_CHANGE:
    case DOTTED_STRING: return find_key_of_change(skip_head(&reader, op), key);
    case DOTTED_EVICTION: {
        const uint8_t flags = read_byte(&reader);
        read_byte(&reader);
        return find_key_of_eviction(flags, &reader, key);
    }
    case DOTTED_KEY:
    case DOTTED_PART:
    case DOTTED_COMPACTION:
    case DOTTED_REPAIR_PART:
    case DOTTED_REPAIR_KEY: *key = key_message_of(payload).key; return true;
    default: return false;
    }
}

enum durable_scope durable_find_scope(enum dotted_op op, struct slice head, struct slice body,
                                      struct slice *key)
{
    if (!body.ptr) return DURABLE_ANY_KEY;
    struct reader reader = reader_of(body);
    switch (op) {
    case DOTTED_OWN_CHANGE:
    case DOTTED_PEER_CHANGE: return find_key_of_change(body, key) ? DURABLE_ONE_KEY : DURABLE_ANY_KEY;
    case DOTTED_COMPACTION: *key = key_message_of(body).key; return DURABLE_ONE_KEY;
    case DOTTED_EVICTION:
        DCHECK(head.len == 2);
        if (find_key_of_eviction((uint8_t)head.ptr[0], &reader, key)) return DURABLE_ONE_KEY;
        return remark_of((uint8_t)head.ptr[0]) ? DURABLE_NO_KEY : DURABLE_ANY_KEY;
    case DOTTED_HOME_ENTRY:
    case DOTTED_HOME_RECORDS:
    case DOTTED_HOME_CLEAR: return DURABLE_NO_KEY;
    default: return DURABLE_ANY_KEY;
    }
}

bool durable_skip(struct crdt *crdt, enum dotted_op op, struct slice payload)
{
    if (op != DOTTED_OWN_CHANGE && op != DOTTED_PEER_CHANGE) return true;
    if (!crdt_reserve(crdt)) return false; /* the vector may need room for a new origin */
    struct reader reader = reader_of(payload);
    const uint64_t dot = crdt_change_dot(skip_head(&reader, op));
    if (!vector_covers(&crdt->seen, dot)) crdt_see(crdt, dot);
    return true;
}

/* ---- one payload ---- */

static bool apply(struct crdt *crdt, enum dotted_op op, struct slice payload)
{
    struct reader reader = reader_of(payload);
    struct slice lag;
    if (MUTANT(replay_skips_repair) && op == DOTTED_REPAIR_KEY) return true;
    switch (op) {
    case DOTTED_OWN_CHANGE: return replay_change(crdt, SLICE(""), payload);
    case DOTTED_PEER_CHANGE: lag = read_string(&reader); return replay_change(crdt, lag, read_rest(&reader));
    case DOTTED_EVICTION: return replay_eviction(crdt, &reader);
    case DOTTED_REPAIR_BEGIN: crdt->has_replay_failed = !crdt_repair_begin(crdt, payload); return true;
    case DOTTED_REPAIR_PART:
    case DOTTED_REPAIR_KEY: crdt_repair_key(crdt, payload); return true;
    case DOTTED_REPAIR_END:
        crdt->has_lost_key |= read_byte(&reader) != 0;
        crdt_repair_end(crdt);
        return true;
    case DOTTED_COMPACTION: return durable_replay_compaction(crdt, payload);
    case DOTTED_DROP: forget_all(crdt); return true;
    case DOTTED_STATE: return restore_state(crdt, &reader);
    case DOTTED_PART:
    case DOTTED_KEY: return restore_key(crdt, &reader, &crdt->seen);
    case DOTTED_STRING: return restore_string(crdt, &reader);
    case DOTTED_CLEAR: clear(crdt, read_byte(&reader)); return true;
    default: return false;
    }
}

struct replaying durable_begin_replay(struct crdt *crdt)
{
    struct store_env *env = crdt->partition->env;
    struct replaying before = {.peers = env->peers};
    env->peers = &crdt->node->hooks; /* mutators depend on it, and the reader may be no member */
    before.applying = crdt_enter(crdt);
    if (!crdt->started_ms) crdt->started_ms = env->now_ms; /* what has expired by now has no event */
    crdt->is_replaying = true;
    crdt->has_replay_failed = false;
    return before;
}

void durable_end_replay(struct crdt *crdt, struct replaying before)
{
    crdt->is_replaying = false;
    crdt_leave(crdt, before.applying);
    crdt->partition->env->peers = before.peers;
}

bool durable_end_run(struct crdt *crdt)
{
    if (!crdt->is_in_run) return true;
    if (!crdt_reserve(crdt)) return false;
    const struct replaying before = durable_begin_replay(crdt);
    crdt_end_run(crdt);
    durable_end_replay(crdt, before);
    return !crdt->has_replay_failed;
}

bool durable_continue_run(struct crdt *crdt, enum dotted_op op)
{
    if (op != DOTTED_OWN_CHANGE && op != DOTTED_PEER_CHANGE && op != DOTTED_EVICTION)
        return durable_end_run(crdt);
    if (!crdt->is_in_run) crdt_begin_run(crdt);
    return true;
}

enum durable_result durable_apply(struct crdt *crdt, enum dotted_op op, struct slice payload)
{
    if (!crdt_reserve(crdt)) return DURABLE_NO_MEMORY;
    const struct replaying before = durable_begin_replay(crdt);
    const bool is_valid = apply(crdt, op, payload);
    queue_relieve(crdt);
    durable_end_replay(crdt, before);
    if (UNLIKELY(payload.len > SCRATCH_KEPT_BYTES)) crdt_trim(crdt);
    if (crdt->has_replay_failed) return DURABLE_NO_MEMORY;
    return is_valid ? DURABLE_DONE : DURABLE_INVALID;
}
