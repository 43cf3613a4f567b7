/* Copies of what is unsettled: see merge_copy.h. */
#include "crdt/merge_copy.h"

#include <math.h>

#include "base/crc.h"
#include "base/varint.h"
#include "store/internal.h"
#include "crdt/merge_group.h"
#include "crdt/merge_list.h"
#include "crdt/merge_stream.h"
#include "types/hash.h"
#include "types/list.h"

#define NOTES_END 0xff

enum { CELL_WRITTEN = 1, CELL_STORED = 2, CELL_USED = 4, CELL_ROUGH = 8 };

/* ---- writing ---- */

static void put_byte(struct reply *out, unsigned value)
{
    uint8_t byte = (uint8_t)value;
    reply_raw(out, &byte, sizeof byte);
}

static void put_word(struct reply *out, uint64_t value)
{
    reply_raw(out, &value, sizeof value);
}

static void put_bytes(struct reply *out, const void *ptr, size_t len)
{
    if (!reply_room(out, VARINT_MAX + len)) return;
    out->at = (char *)varint_put((uint8_t *)out->at, len);
    reply_raw(out, ptr, len);
}

static void put_name(struct reply *out, char letter, const struct crdt_key *key)
{
    struct slice name = key_name(key);
    put_byte(out, (uint8_t)letter);
    put_byte(out, key->db);
    put_bytes(out, name.ptr, name.len);
}

static void put_notes(struct reply *out, const struct unsettled *u, crdt_ref ring)
{
    for (const struct crdt_note *n = note_first(u, ring); n; n = note_next(u, ring, n)) {
        put_byte(out, n->kind);
        put_word(out, n->stamp);
        put_bytes(out, n->bytes, n->len);
    }
    put_byte(out, NOTES_END);
}

static void put_key(struct reply *out, const struct unsettled *u, const struct crdt_key *key)
{
    put_name(out, "stk"[key->shape], key);
    if (!key_is_brief(key)) put_byte(out, key->type);
    put_word(out, key->newest);
    if (!key_is_brief(key)) {
        put_word(out, key->last);
        put_word(out, key->clash);
        put_word(out, key->deleted);
        put_word(out, key->deadline_from);
    }
    if (key->shape != KEY_BRIEF) put_word(out, (uint64_t)key->deadline.ms);
    if (!key_is_brief(key)) put_notes(out, u, key->missing);
}

struct writing {
    struct reply *out;
    const struct unsettled *u;
};

static void put_run(void *context, const struct crdt_run *run)
{
    const struct writing *w = context;
    put_byte(w->out, run->place);
    put_byte(w->out, run->state);
    put_byte(w->out, run->is_lost);
    put_word(w->out, run->count);
    put_word(w->out, run->pushed);
    put_word(w->out, run->changed);
    put_notes(w->out, w->u, run->others);
}

static void put_sequence(struct reply *out, const struct unsettled *u, const struct crdt_sequence *s)
{
    struct writing writing = {out, u};
    put_byte(out, 'l');
    put_byte(out, s->is_stowed);
    put_word(out, s->cleared);
    put_word(out, s->is_stowed ? s->root.sums.held : 0);
    for (const struct crdt_note *n = note_first(u, s->values); n; n = note_next(u, s->values, n))
        put_bytes(out, n->bytes, n->len);
    sequence_each(u, s, put_run, &writing);
    put_byte(out, NOTES_END);
}

static void put_cell(struct reply *out, const struct unsettled *u, const struct crdt_cell *cell)
{
    put_byte(out, 'c');
    put_bytes(out, cell->name, cell->entry.name_len);
    put_byte(out, (cell->written ? CELL_WRITTEN : 0) | (cell->is_stored ? CELL_STORED : 0) |
                      (cell->was_used ? CELL_USED : 0) | (cell->is_rough ? CELL_ROUGH : 0));
    put_word(out, cell->stamp);
    put_notes(out, u, cell->notes);
}

static void put_vector(struct reply *out, const struct merge *m)
{
    put_byte(out, 'v');
    put_word(out, m->clock.time);
    put_word(out, m->vector_count + 1u);
    put_word(out, m->newest);
    reply_raw(out, m->vector, m->vector_count * sizeof *m->vector);
}

static bool write_some(struct merge_writer *w, struct merge *m, struct reply *out, size_t bytes)
{
    struct unsettled *u = &m->unsettled;
    const struct crdt_key *key;
    const struct crdt_cell *cell;
    size_t enough = reply_len(out) + bytes;
    crdt_ref owner = 0;
    put_vector(out, m);
    while ((key = cursor_next_key(u, &w->cursor))) {
        put_key(out, u, key);
        size_t before = reply_len(out);
        if (!key_is_brief(key) && key->sequence) put_sequence(out, u, crdt_at(u, key->sequence));
        if (reply_len(out) - before > bytes) enough += reply_len(out) - before; /* or a busy one never ends */
        if (reply_len(out) >= enough || out->failed) return true;
    }
    while ((cell = cursor_next_cell(u, &w->cursor))) {
        if (cell->key != owner) put_name(out, 'o', crdt_at(u, cell->key));
        owner = cell->key;
        put_cell(out, u, cell);
        if (reply_len(out) >= enough || out->failed) return true;
    }
    put_byte(out, 'f');
    put_notes(out, u, m->flushes);
    put_byte(out, 'e');
    return false;
}

bool merge_write(struct merge_writer *w, struct merge *m, struct reply *out, size_t bytes)
{
    if (!w->has_begun) cursor_open(&m->unsettled, &w->cursor);
    w->has_begun = true;
    if (!w->cursor.is_open) out->failed = true;
    bool more = !out->failed && write_some(w, m, out, bytes) && !out->failed;
    if (!more) merge_write_end(w, m);
    return more;
}

void merge_write_end(struct merge_writer *w, struct merge *m)
{
    cursor_close(&m->unsettled, &w->cursor);
}

/* ---- reading ---- */

struct reader {
    struct merge *merge;
    const uint8_t *at, *end;
    bool is_bad; /* it has ended too early */
    struct crdt_key *key;
    struct entry entry; /* of the key */
    struct slice cell;  /* whose notes are read */
};

static const void *take(struct reader *r, uint64_t len)
{
    static const uint64_t nothing;
    const uint8_t *at = r->at;
    if (len <= (uint64_t)(r->end - at)) {
        r->at += len;
        return at;
    }
    r->is_bad = true;
    r->at = r->end;
    return &nothing;
}

static uint8_t take_byte(struct reader *r)
{
    return *(const uint8_t *)take(r, 1);
}

static uint64_t take_word(struct reader *r)
{
    uint64_t value;
    memcpy(&value, take(r, sizeof value), sizeof value);
    return value;
}

static uint64_t take_stamp(struct reader *r)
{
    const struct merge *m = r->merge;
    const struct stamp_seen seen = {.others = {(const char *)m->vector, m->vector_count * sizeof *m->vector}};
    uint64_t stamp = take_word(r);
    r->is_bad |= !stamp_was_seen(&seen, stamp);
    return stamp;
}

static int64_t take_deadline(struct reader *r)
{
    int64_t deadline_ms = (int64_t)take_word(r);
    r->is_bad |= deadline_ms < 0 && deadline_ms != ITEM_NO_DEADLINE;
    return deadline_ms;
}

/* Not more than the index can take at once. */
static struct slice take_bytes(struct reader *r)
{
    uint64_t len = 0;
    int used = varint_get(r->at, (size_t)(r->end - r->at), &len);
    if (used <= 0 || len > unsettled_largest(&r->merge->unsettled)) len = UINT64_MAX;
    if (used > 0) r->at += used;
    const char *ptr = take(r, len);
    return (struct slice){ptr, r->is_bad ? 0 : (size_t)len};
}

/* `largest`: what the index can take at once. */
static bool is_fit(enum crdt_kind kind, uint8_t type, struct slice bytes, size_t largest)
{
    double score = 0;
    int64_t deadline_ms = 0;
    uint64_t offset;
    if (bytes.len == sizeof score) memcpy(&score, bytes.ptr, sizeof score);
    bool is_text = type == ITEM_STRING || type == ITEM_HASH;
    switch (kind) {
    case NOTE_VALUE:
        if (type == ITEM_STREAM) return stream_fields_check(bytes);
        if (type == ITEM_ZSET) return bytes.len == sizeof score && !isnan(score);
        return is_text || (type == ITEM_SET && bytes.len == 0);
    case NOTE_INTEGER: return is_text && bytes.len == sizeof(int64_t);
    case NOTE_REAL: return is_text;
    case NOTE_PAST: return (is_text || type == ITEM_ZSET) && merge_is_past(bytes);
    case NOTE_APPEND: return type == ITEM_STRING;
    case NOTE_WRITE:
    case NOTE_BITS:
        if (type != ITEM_STRING || bytes.len < sizeof offset) return false;
        memcpy(&offset, bytes.ptr, sizeof offset);
        return offset <= largest && (kind == NOTE_WRITE || bytes.len % 2 == 0);
    case NOTE_JOIN: return type == ITEM_STRING && hll_is(bytes);
    case NOTE_DEADLINE:
        memcpy(&deadline_ms, bytes.ptr, bytes.len == sizeof deadline_ms ? bytes.len : 0);
        return type == ITEM_HASH && bytes.len == sizeof deadline_ms && hash_is_deadline(deadline_ms);
    case NOTE_SCORE: return type == ITEM_ZSET && bytes.len == sizeof score && !isnan(score);
    default: return false;
    }
}

/* A value, if there is one, comes first. */
static bool read_notes(struct reader *r, crdt_ref *ring,
                       bool (*fits)(const struct reader *r, uint8_t kind, struct slice bytes))
{
    struct unsettled *u = &r->merge->unsettled;
    uint64_t before = STAMP_NEVER;
    for (uint8_t kind; (kind = take_byte(r)) != NOTES_END;) {
        uint64_t stamp = take_stamp(r);
        struct slice bytes = take_bytes(r);
        bool is_value = kind == NOTE_VALUE;
        if (r->is_bad || !fits(r, kind, bytes) || (is_value ? stamp || *ring : stamp <= before)) return false;
        if (!unsettled_reserve(u)) return false;
        note_add(u, ring, stamp, kind, bytes);
        before = stamp;
    }
    return !r->is_bad;
}

static bool is_of_cell(const struct reader *r, uint8_t kind, struct slice bytes)
{
    if (r->key->type != ITEM_STREAM || !merge_is_group_cell(r->cell))
        return is_fit(kind, r->key->type, bytes, unsettled_largest(&r->merge->unsettled));
    return kind == NOTE_DONE ? bytes.len == 0 : kind == NOTE_VALUE && merge_group_is_cell(r->cell, &bytes);
}

static bool is_of_missing(const struct reader *r, uint8_t kind, struct slice bytes)
{
    return kind == NOTE_MISSING && bytes.len == 0;
}

static bool is_of_flushes(const struct reader *r, uint8_t kind, struct slice bytes)
{
    return kind == NOTE_FLUSH && bytes.len % sizeof(uint64_t) == 1 && bytes.len <= MERGE_SEEN_MAX + 1 &&
           (uint8_t)bytes.ptr[0] < r->merge->partition->databases;
}

/* Of this partition. `key`: what the index has of it by now. */
static bool read_name(struct reader *r, struct key *name)
{
    struct partition *partition = r->merge->partition;
    name->db = take_byte(r);
    name->name = take_bytes(r);
    if (r->is_bad || name->db >= partition->databases) return false;
    if (PARTITION_OF_SLOT(key_slot(name->name.ptr, name->name.len)) != partition->id) return false;
    name->hash = key_hash(partition->env, name->name);
    r->key = unsettled_key(&r->merge->unsettled, name->db, name->name, name->hash);
    entry_find(&r->entry, partition, name);
    return unsettled_reserve(&r->merge->unsettled);
}

static bool has_type(const struct reader *r, uint8_t type)
{
    return r->entry.item && item_type(r->entry.item) == type;
}

static bool read_brief(struct reader *r, bool is_timed)
{
    struct key name;
    if (!read_name(r, &name) || !has_type(r, ITEM_STRING) || (r->key && !key_is_brief(r->key))) return false;
    uint64_t stamp = take_stamp(r);
    int64_t deadline_ms = is_timed ? take_deadline(r) : ITEM_NO_DEADLINE;
    const struct recent_set set = {name.name, stamp, deadline_ms, name.db, ITEM_STRING};
    unsettled_set_brief(&r->merge->unsettled, r->key, &set, name.hash);
    r->key = NULL; /* it has no cells */
    return !r->is_bad;
}

static bool read_wide(struct reader *r)
{
    struct unsettled *u = &r->merge->unsettled;
    struct key name;
    if (!read_name(r, &name)) return false;
    if (!r->key) r->key = unsettled_add_key(u, name.db, name.name, name.hash, KEY_WIDE);
    if (key_is_brief(r->key)) r->key = unsettled_widen(u, r->key);
    struct crdt_key *key = r->key;
    uint8_t type = take_byte(r);
    while (type != key->type && key->cells.first) unsettled_drop_cell(u, crdt_at(u, key->cells.first));
    key->type = type;
    key->newest = take_stamp(r);
    uint64_t last = take_stamp(r);
    key->clash = take_stamp(r);
    key->deleted = take_stamp(r);
    key->deadline_from = take_word(r); /* changes pass it on, also when the one that has set it is lost */
    key->deadline.ms = take_deadline(r);
    unsettled_note_key(u, key, last);
    note_drop_all(u, &key->missing);
    sequence_free(u, key->sequence);
    key->sequence = 0;
    if (!read_notes(r, &key->missing, is_of_missing)) return false;
    return key_is_hidden(key) ? !r->entry.item : !r->entry.item || has_type(r, type);
}

static bool read_run(struct reader *r, uint8_t place, struct crdt_sequence *s)
{
    struct unsettled *u = &r->merge->unsettled;
    struct crdt_run run = {.place = place};
    run.state = take_byte(r);
    run.is_lost = take_byte(r) != 0;
    uint64_t count = take_word(r);
    run.count = (uint32_t)count;
    run.pushed = take_stamp(r);
    run.changed = take_stamp(r);
    if (!unsettled_reserve(u) || !read_notes(r, &run.others, is_of_missing)) return false;
    bool is_good = place <= RUN_CHILD && run.state <= RUN_REMOVED && run.pushed >= STAMP_SETTLED &&
                   (count || run.is_lost) && count <= UINT32_MAX - s->root.sums.alive &&
                   (!run.is_lost || run.state != RUN_HELD);
    if (is_good) sequence_append(u, s, &run);
    return is_good;
}

static bool read_sequence(struct reader *r)
{
    struct unsettled *u = &r->merge->unsettled;
    if (!r->key || r->key->sequence || !unsettled_reserve(u)) return false;
    r->key->sequence = sequence_new(u, 0, false);
    struct crdt_sequence *s = crdt_at(u, r->key->sequence);
    s->is_stowed = take_byte(r) != 0;
    s->cleared = take_stamp(r);
    uint64_t stowed = take_word(r), held = stowed;
    for (uint64_t i = 0; i < stowed && !r->is_bad; i++) {
        struct slice value = take_bytes(r);
        if (!unsettled_reserve(u)) return false;
        note_add(u, &s->values, STAMP_NEVER, NOTE_VALUE, value);
    }
    for (uint8_t place; (place = take_byte(r)) != NOTES_END;)
        if (r->is_bad || !read_run(r, place, s)) return false;
    if (!s->is_stowed) held = is_list(&r->entry) ? list_count(&r->entry.value) : 0;
    return !r->is_bad && held == s->root.sums.held;
}

static bool read_owner(struct reader *r)
{
    struct key name;
    return read_name(r, &name) && r->key && !key_is_brief(r->key);
}

static bool read_cell(struct reader *r)
{
    struct unsettled *u = &r->merge->unsettled;
    struct slice name = take_bytes(r);
    if (r->is_bad || !r->key || !unsettled_reserve(u)) return false;
    struct crdt_cell *cell = unsettled_cell(u, r->key, name);
    if (cell) unsettled_drop_cell(u, cell);
    cell = unsettled_add_cell(u, r->key, name);
    uint8_t flags = take_byte(r);
    cell->written = flags & CELL_WRITTEN;
    cell->is_stored = flags & CELL_STORED;
    cell->was_used = flags & CELL_USED;
    cell->stamp = take_stamp(r);
    cell_set_rough(u, cell, flags & CELL_ROUGH && r->key->type != ITEM_STREAM);
    r->cell = name;
    if (!read_notes(r, &cell->notes, is_of_cell)) return false;
    if (cell_is_blank(cell)) {
        unsettled_drop_cell(u, cell);
        return true;
    }
    if (r->key->type == ITEM_STREAM && !merge_stream_is_entry(name, SLICE("")) &&
        !merge_group_is_cell(name, NULL))
        return false;
    if (cell->is_stored &&
        (!cell->written || cell->notes || !has_type(r, r->key->type) || !entry_has_element(&r->entry, name)))
        return false;
    return true;
}

static bool read_vector(struct reader *r)
{
    struct merge *m = r->merge;
    uint64_t time = take_word(r), count = take_word(r);
    if (time > STAMP_TIME_MAX) return false;
    if (time > m->clock.time) m->clock.time = time;
    for (; count > 0 && !r->is_bad; count--) {
        uint64_t stamp = take_word(r);
        if (stamp_time(stamp) > STAMP_TIME_MAX) return false;
        if (stamp && stamp_replica(stamp) != m->clock.replica && !merge_hear(m, stamp)) return false;
    }
    return !r->is_bad;
}

static bool read_item(struct reader *r, char letter)
{
    switch (letter) {
    case 'v': return read_vector(r);
    case 's':
    case 't': return read_brief(r, letter == 't');
    case 'k': return read_wide(r);
    case 'l': return read_sequence(r);
    case 'o': return read_owner(r);
    case 'c': return read_cell(r);
    case 'f':
        note_drop_all(&r->merge->unsettled, &r->merge->flushes);
        return read_notes(r, &r->merge->flushes, is_of_flushes);
    case 'e': return r->at == r->end;
    default: return false;
    }
}

bool merge_read(struct merge *m, struct slice piece, bool *is_last)
{
    struct store_env *env = m->partition->env;
    struct reader r = {
        .merge = m, .at = (const uint8_t *)piece.ptr, .end = (const uint8_t *)piece.ptr + piece.len};
    bool paused = env->expiry_paused, is_good = true;
    env->expiry_paused = true;
    *is_last = false;
    while (is_good && r.at < r.end) {
        char letter = (char)take_byte(&r);
        is_good = read_item(&r, letter);
        *is_last = letter == 'e';
    }
    env->expiry_paused = paused;
    return is_good;
}
