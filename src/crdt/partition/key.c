/* Opening and closing a key: its expiry time, its own cell and its note.
 *
 * A key's metadata is one of:
 *
 *     8 zero bytes                          a mutator has just made the item
 *     a dot                                 a string of one write, whose expiry time has the same dot
 *     | flags | expiry time | own cell |    anything else
 *
 * Without an item, the expiry time is in the note, or else in the queue. A change that only removes
 * elements keeps the length of the metadata, so the item does not move under a mutator that reads it. */
#include "crdt/partition/large/removed.h"

#include "crdt/partition/queue/queue.h"
#include "crdt/partition/types/nested.h"
#include "store/mutate/mutate.h"

enum {
    NOTE_BEHIND = 2,
    NOTE_STALE = 8,
    NOTE_TIP = 16,
    NOTE_TEXT_WORK = 32,
    NOTE_UNSETTLED = 64,
    NOTE_EDIT_INDEX = 128
};

bool key_is_fresh(const struct item *item)
{
    struct reader reader = reader_of(item_meta(item));
    return reader.end - reader.at == META_FRESH && read_word(&reader) == 0;
}

bool key_has_own_cell(const struct item *item)
{
    struct reader reader = reader_of(item_meta(item));
    if (reader.end - reader.at == META_FRESH) return read_word(&reader) != 0;
    read_byte(&reader);
    expiry_read(&reader, &(struct cell_shown){0});
    return reader_has_more(&reader);
}

/* ---- the note ---- */

static void read_note(struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    struct key_note *note = &k->note;
    struct slice bytes;
    k->has_note = side_get(crdt, SIDE_NOTE, &k->key, &bytes);
    if (!k->has_note) return;
    struct reader reader = reader_of(bytes);
    uint8_t flags = read_byte(&reader);
    struct expiry expiry = expiry_read(&reader, NULL);
    if (expiry.dot) k->expiry = expiry;
    note->is_behind = flags & NOTE_BEHIND;
    note->is_stale = flags & NOTE_STALE;
    note->has_text_work = flags & NOTE_TEXT_WORK;
    note->has_edit_index = flags & NOTE_EDIT_INDEX;
    k->is_unsettled = flags & NOTE_UNSETTLED;
    for (int tier = 0; tier < SIDE_TIERS; tier++) note->cells[tier] = (uint32_t)read_varint(&reader);
    if (note->cells[TIER_REMAINS]) note->taken = (uint32_t)read_varint(&reader);
    const uint64_t removed = read_varint(&reader);
    note->removed = (uint32_t)(removed >> 1);
    note->is_due = removed & 1;
    for (int type = 0; type < ITEM_TYPE_COUNT; type++) note->entries[type] = (uint32_t)read_varint(&reader);
    if (flags & NOTE_TIP) {
        note->text_tip = read_dot(&reader);
        const uint64_t word = read_varint(&reader);
        note->text_stability = (uint32_t)(word >> 1);
        note->owes_replay = word & 1;
    }
    if (note->is_behind) vector_read(&crdt->key_behind, read_string(&reader));
    CHECK(!reader.failed);
}

static bool needs_note(const struct open_key *k)
{
    const struct key_note *note = &k->note;
    return key_has_side_cells(k) || note->is_due || note->entries[ITEM_STRING] || note->is_behind ||
           note->is_stale || nested_has_losers(k);
}

/* Not so a key whose state merely does not fit its metadata: a counter of many nodes, a stream's groups. */
static bool has_work_left(const struct open_key *k)
{
    const struct key_note *note = &k->note;
    if (note->cells[TIER_UNFINISHED] || note->cells[TIER_REMAINS] || note->removed || note->is_due ||
        note->has_text_work || note->is_stale || (note->is_behind && evicted_is_allowed(k)))
        return true;
    if (!k->entry->item) return note->is_behind || k->expiry.dot;
    return cells_has_other_types(k, item_type(k->entry->item)) || nested_has_losers(k);
}

static void set_unsettled(struct open_key *k, bool is_unsettled)
{
    _Atomic uint64_t *count = &k->crdt->unsettled_keys;
    if (is_unsettled == k->is_unsettled) return;
    const uint64_t old = atomic_load_explicit(count, memory_order_relaxed);
    atomic_store_explicit(count, is_unsettled ? old + 1 : old - 1, memory_order_relaxed);
    k->crdt->unsettlings.total += is_unsettled;
    k->is_unsettled = is_unsettled;
}

static void note_causes(const struct open_key *k)
{
    k->crdt->causes.hints += !k->is_unchanged;
    if (!k->entry->item) compact_note_expiry(k->crdt, k->expiry);
}

static bool write_note(struct open_key *k, bool is_unsettled)
{
    struct crdt *crdt = k->crdt;
    const struct key_note *note = &k->note;
    struct buffer *out = &crdt->encoded;
    buffer_clear(out);
    write_byte(out, (note->is_behind ? NOTE_BEHIND : 0) | (note->is_stale ? NOTE_STALE : 0) |
                        (note->text_tip ? NOTE_TIP : 0) | (note->has_text_work ? NOTE_TEXT_WORK : 0) |
                        (is_unsettled ? NOTE_UNSETTLED : 0) | (note->has_edit_index ? NOTE_EDIT_INDEX : 0));
    expiry_write(k->entry->item ? EXPIRY_UNSET : k->expiry, NULL, out);
    for (int tier = 0; tier < SIDE_TIERS; tier++) write_varint(out, note->cells[tier]);
    if (note->cells[TIER_REMAINS]) write_varint(out, note->taken);
    write_varint(out, (uint64_t)note->removed << 1 | note->is_due);
    for (int type = 0; type < ITEM_TYPE_COUNT; type++) write_varint(out, note->entries[type]);
    if (note->text_tip) {
        write_word(out, note->text_tip);
        write_varint(out, (uint64_t)note->text_stability << 1 | note->owes_replay);
    }
    if (note->is_behind) vector_write_string(&crdt->key_behind, out);
    return !out->failed && side_set(crdt, SIDE_NOTE, &k->key, buffer_contents(out));
}

/* ---- the item's metadata ---- */

/* An own cell of one VALUE that the item shows is this tag and the dot. */
#define OWN_PLAIN_TAG (CELL_VALUE | 1U << 3)

static bool is_one_write(const struct open_key *k)
{
    return k->own_len == 1 + sizeof(uint64_t) && k->own[0] == OWN_PLAIN_TAG;
}

uint64_t key_only_write(const struct open_key *k)
{
    uint64_t dot = 0;
    if (key_shows(k, ITEM_STRING) && !k->has_note && is_one_write(k)) memcpy(&dot, k->own + 1, sizeof dot);
    return dot;
}

/* True: the side table has to be asked for a note. */
static bool read_meta(struct open_key *k)
{
    const struct item *item = k->entry->item;
    struct slice meta = item_meta(item);
    struct reader reader = reader_of(meta);
    if (meta.len == META_FRESH) {
        uint64_t dot = read_word(&reader);
        if (!dot) return true;
        k->expiry = (struct expiry){dot_time(dot), dot, item_deadline(item)};
        k->own[0] = OWN_PLAIN_TAG;
        memcpy(k->own + 1, &dot, sizeof dot);
        k->own_len = 1 + sizeof dot;
        return false;
    }
    uint8_t flags = read_byte(&reader);
    k->expiry = expiry_read(&reader, &(struct cell_shown){.expires_at_ms = item_deadline(item)});
    struct slice own = read_rest(&reader);
    CHECK(!reader.failed && own.len <= OWN_CELL_MAX);
    memcpy(k->own, own.ptr, own.len);
    k->own_len = (uint8_t)own.len;
    k->has_counter = k->is_counted = flags & META_HAS_COUNTER;
    return flags & META_HAS_NOTE;
}

static bool write_meta(struct open_key *k)
{
    const uint64_t dot = k->expiry.dot;
    struct slice meta = {(const char *)&dot, sizeof dot};
    bool is_plain = !k->has_note && is_one_write(k) && k->expiry.rank == dot_time(dot) &&
                    memcmp(k->own + 1, &dot, sizeof dot) == 0;
    if (!is_plain) {
        struct buffer *out = &k->crdt->encoded;
        buffer_clear(out);
        write_byte(out, (k->has_note ? META_HAS_NOTE : 0) | (k->has_counter ? META_HAS_COUNTER : 0));
        expiry_write(k->expiry, &(struct cell_shown){0}, out);
        buffer_append(out, k->own, k->own_len);
        if (out->failed) return false;
        meta = buffer_contents(out);
    }
    return entry_set_meta(k->entry, meta) == VALUE_OK;
}

/* ---- opening ---- */

static void begin(struct open_key *k, struct crdt *crdt, struct entry *entry, bool store_leads)
{
    k->crdt = crdt;
    k->entry = entry;
    k->key = entry->key;
    if (store_leads && entry->item) k->key.name = item_key(entry->item); /* the entry's may have moved */
    k->expiry = EXPIRY_UNSET;
    k->note = (struct key_note){0};
    k->has_note = k->failed = k->is_new = k->skips_cell = k->is_unchanged = false;
    k->is_revealing = k->hides_fields = k->is_unsettled = k->arrives = k->gets_only_old = false;
    k->was_hidden = !store_leads && entry->item && item_is_hidden(entry->item);
    k->meeting.mine.dot = k->meeting.theirs.dot = 0;
    k->checks_all_groups = k->keeps_type = false;
    k->changed_types = 0;
    buffer_clear(&crdt->changed_cells);
    k->store_leads = store_leads;
    k->reason = RECORD_DELETED;
    k->own_len = 0;
    k->has_expected = k->is_incomplete = k->keeps_expiry = k->has_counter = k->is_counted = false;
    k->removal = NULL;
    k->had_item = entry->item != NULL;
    if (!entry->item || read_meta(k)) read_note(k);
    queue_load(k);
    k->names_cells =
        UNLIKELY(crdt->cell_followers) && !k->note.is_behind && !k->note.is_stale && key_goes_in_parts(k);
}

void key_open(struct open_key *k, struct crdt *crdt, uint8_t db, struct slice name)
{
    DCHECK(crdt->is_applying);
    struct key key = {.name = name, .hash = key_hash(crdt->partition->env, name), .db = db};
    entry_find(&k->found, crdt->partition, &key);
    begin(k, crdt, &k->found, false);
}

void key_open_entry(struct open_key *k, struct crdt *crdt, struct entry *entry)
{
    begin(k, crdt, entry, true);
}

void key_mute_if_hidden(const struct open_key *k)
{
    k->crdt->partition->env->is_muted = k->was_hidden;
}

bool key_has_entries(const struct open_key *k)
{
    bool has_any = k->entry->item || k->note.taken || k->note.removed;
    for (int type = 0; type < ITEM_TYPE_COUNT; type++) has_any |= k->note.entries[type] > 0;
    return has_any;
}

bool key_is_gone(const struct open_key *k)
{
    bool has_any = k->entry->item || k->note.is_behind;
    for (int type = 0; type < ITEM_TYPE_COUNT; type++) has_any |= k->note.entries[type] > 0;
    return !has_any;
}

bool key_is_absent(const struct open_key *k)
{
    return !key_has_entries(k) && !k->queued.is_emptied && !k->note.is_behind;
}

void key_detach(struct open_key *k)
{
    CHECK(k->store_leads);
    k->found = (struct entry){.partition = k->crdt->partition, .key = k->key};
    k->entry = &k->found;
    k->own_len = 0;
    k->names_cells = false;
}

void key_drop(struct open_key *k)
{
    struct key_note *note = &k->note;
    k->is_unchanged = k->names_cells = false;
    if (k->store_leads) key_detach(k);
    if (k->entry->item) mutate_key_delete(k->entry, k->reason);
    if (note->entries[ITEM_STRING] || key_has_side_cells(k)) side_remove_key(k->crdt, &k->key);
    if (note->removed) removed_drop_key(k);
    *note = (struct key_note){0};
    k->queued.is_emptied = false;
    k->expiry = EXPIRY_UNSET;
    k->own_len = 0;
}

/* ---- closing ---- */

static void show(struct open_key *k)
{
    if (UNLIKELY(k->queued.deleted) && !k->is_incomplete) nested_drop_deleted(k);
    if (k->changed_types && !k->is_incomplete) cells_refresh(k);
    if (!k->is_incomplete && !(k->keeps_type && k->entry->item)) cells_choose_type(k);
    if (k->failed || !k->entry->item || item_deadline(k->entry->item) == k->expiry.at_ms) return;
    k->failed = mutate_key_expire(k->entry, k->expiry.at_ms) != VALUE_OK;
}

static bool store(struct open_key *k)
{
    if (!key_has_entries(k) && !k->note.is_behind && !k->keeps_expiry)
        crdt_forget_expiry(k->crdt, &k->expiry);
    bool had_note = k->has_note;
    k->has_note = needs_note(k);
    const bool is_unsettled = k->has_note && has_work_left(k);
    if (k->has_note && !write_note(k, is_unsettled)) return false;
    set_unsettled(k, is_unsettled);
    if (is_unsettled) note_causes(k);
    if (had_note && !k->has_note) side_remove(k->crdt, SIDE_NOTE, &k->key);
    k->has_counter &= k->entry->item && !is_one_write(k);
    if (k->entry->item && !write_meta(k)) return false;
    if (k->has_counter && !k->is_counted)
        flush_index_add_counter(&k->crdt->flush_index, k->key.db, k->key.hash);
    if (!k->has_counter && k->is_counted) flush_index_remove_counter(&k->crdt->flush_index, k->key.hash);
    k->is_counted = k->has_counter;
    return true;
}

/* Without memory the key cannot be kept whole, and is evicted: other nodes still have it. */
static void give_up(struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    durable_log_failure(k);
    evicted_note_all(crdt, k->key.db);
    set_unsettled(k, false);
    if (k->store_leads) {
        crdt->has_failed = true;
        capture_defer(k);
    }
    side_remove(crdt, SIDE_NOTE, &k->key);
    side_remove_key(crdt, &k->key);
    removed_drop_key(k);
    if (!k->store_leads && k->entry->item) mutate_key_delete(k->entry, RECORD_EVICTED);
}

void key_close(struct open_key *k)
{
    const uint64_t expiry_dot = k->expiry.dot;
    if (!k->store_leads && !k->failed) show(k);
    k->failed = k->failed || !store(k);
    if (k->store_leads && k->entry->item) k->key.name = item_key(k->entry->item);
    k->queued.is_emptied &= !k->failed && !key_has_entries(k);
    queue_store(k);
    if (k->failed) give_up(k);
    if (UNLIKELY(k->was_hidden || k->arrives) && !k->store_leads) expire_hide_or_revive(k);
    k->crdt->partition->env->is_muted = false;
    k->is_unchanged &= k->expiry.dot == expiry_dot;
    if (k->is_unchanged && !k->failed) return;
    if (!k->gets_only_old) crdt_note_changed(k->crdt, &k->key);
    const bool has_named = k->names_cells && !k->failed && !k->note.is_behind && !k->note.is_stale &&
                           k->had_item == (k->entry->item != NULL);
    crdt_tell_watch_of(k->crdt, k->key.db, k->key.name,
                       has_named ? &(struct cell_name){ITEM_STRING, SLICE("")} : NULL);
}
