/* Merging: see merge.h. */
#include "crdt/merge.h"

#include <stdlib.h>

#include "base/mutant.h"
#include "base/number.h"
#include "store/internal.h"
#include "crdt/merge_content.h"
#include "crdt/merge_group.h"
#include "crdt/merge_list.h"
#include "crdt/merge_stream.h"
#include "crdt/merge_text.h"
#include "store/mutate/mutate_hash.h"
#include "store/mutate/mutate_set.h"
#include "store/mutate/mutate_zset.h"

enum action { REFUSE, WRITE, ADD, REMOVE, DELETE, CLEAR, EXPIRE };

/* What a record means for merging. What is missing here does not merge yet. */
static const struct rule {
    uint8_t action, type, value; /* value: the argument that holds it, or the amount */
    enum crdt_kind kind;         /* of an amount */
} rules[RECORD_OP_COUNT] = {
    [RECORD_KEY_DELETE] = {.action = DELETE, .type = CRDT_NO_TYPE},
    [RECORD_KEY_EXPIRE] = {.action = EXPIRE, .type = CRDT_NO_TYPE},
    [RECORD_KEY_STORE] = {.action = CLEAR, .type = CRDT_NO_TYPE}, /* its elements follow */
    [RECORD_STRING_SET] = {WRITE, ITEM_STRING, 0},
    [RECORD_STRING_APPEND] = {ADD, ITEM_STRING, 1, NOTE_APPEND},
    [RECORD_STRING_WRITE] = {ADD, ITEM_STRING, 1, NOTE_WRITE},
    [RECORD_STRING_BITS] = {ADD, ITEM_STRING, 1, NOTE_BITS},
    [RECORD_STRING_JOIN] = {ADD, ITEM_STRING, 0, NOTE_JOIN},
    [RECORD_STRING_ADD] = {ADD, ITEM_STRING, 0, NOTE_INTEGER},
    [RECORD_STRING_ADD_FLOAT] = {ADD, ITEM_STRING, 0, NOTE_REAL},
    [RECORD_HASH_SET] = {WRITE, ITEM_HASH, 1},
    [RECORD_HASH_REMOVE] = {REMOVE, ITEM_HASH},
    [RECORD_HASH_EXPIRE] = {ADD, ITEM_HASH, 1, NOTE_DEADLINE},
    [RECORD_HASH_ADD] = {ADD, ITEM_HASH, 1, NOTE_INTEGER},
    [RECORD_HASH_ADD_FLOAT] = {ADD, ITEM_HASH, 1, NOTE_REAL},
    [RECORD_SET_ADD] = {WRITE, ITEM_SET, 1},
    [RECORD_SET_REMOVE] = {REMOVE, ITEM_SET},
    [RECORD_ZSET_SET] = {WRITE, ITEM_ZSET, 1},
    [RECORD_ZSET_ADD] = {ADD, ITEM_ZSET, 1, NOTE_SCORE},
    [RECORD_ZSET_REMOVE] = {REMOVE, ITEM_ZSET},
    [RECORD_LIST_INSERT] = {WRITE, ITEM_LIST, 1},
    [RECORD_LIST_SET] = {WRITE, ITEM_LIST, 1},
    [RECORD_LIST_REMOVE] = {REMOVE, ITEM_LIST, 1},
    [RECORD_STREAM_APPEND] = {WRITE, ITEM_STREAM, 1},
    [RECORD_STREAM_SET] = {WRITE, ITEM_STREAM, 0},
    [RECORD_STREAM_REMOVE] = {REMOVE, ITEM_STREAM},
    [RECORD_GROUP_SET] = {WRITE, ITEM_STREAM, 1},
    [RECORD_GROUP_REMOVE] = {REMOVE, ITEM_STREAM},
    [RECORD_GROUP_DELIVER] = {WRITE, ITEM_STREAM, 3},
    [RECORD_GROUP_SETTLE] = {ADD, ITEM_STREAM, 1, NOTE_DONE},
    [RECORD_CONSUMER_REMOVE] = {REMOVE, ITEM_STREAM},
};

bool merge_can(enum record_op op)
{
    return op == RECORD_FLUSH || rules[op].action != REFUSE;
}

struct change {
    const struct record *record;
    struct key key;
    struct stamp_seen seen;
    enum action action;
    uint8_t type;
    bool clears; /* its maker found no such key, or replaced it whole: what it had seen goes first */
    enum crdt_kind kind;
    struct slice element, value; /* value: or the amount */
    struct edit edit;
    uint64_t deadline_from;
    int64_t deadline_ms, field_deadline_ms;
};

#define REST_BYTES (64u << 10) /* of a value for which edits lie beside it once as long */

/* Where a change is put in. */
struct place {
    struct merge *merge;
    struct crdt_key *key;
    struct entry entry;      /* only looked for where the index does not know what it has to */
    struct crdt_cell *fresh; /* its value is `coming`, and neither in the partition nor in a note yet */
    const struct change *coming;
    bool own;     /* the partition has it already */
    bool is_last; /* the change is an edit of a string that may come behind all that made it */
    const struct crdt_note *late; /* ... an increment of a rough cell */
    crdt_ref text;                /* where read_cell() makes one */
    bool is_corrupt;              /* nobody makes such a change */
    bool was_used, uses_id;       /* of a stream: the ID was used before; it is used now, without an entry */
    bool groups;                  /* a consumer group of it has changed */
    bool rebuilds; /* more than one cell may have changed: of the value only what the cells say is left */
};

void merge_init(struct merge *m, struct partition *partition, uint16_t replica, uint64_t hash_seed)
{
    *m = (struct merge){.partition = partition, .clock.replica = replica};
    unsettled_init(&m->unsettled, &partition->slab, hash_seed);
}

void merge_free(struct merge *m)
{
    unsettled_free(&m->unsettled);
    free(m->vector);
    free(m->history);
}

void merge_begin_life(struct merge *m, uint16_t replica)
{
    uint64_t last = m->newest;
    m->clock.replica = replica;
    m->newest = m->apart = 0;
    if (last) merge_hear(m, last);
}

bool merge_reserve(struct merge *m)
{
    return unsettled_reserve(&m->unsettled);
}

RACES void merge_prefetch(const struct merge *m, uint64_t hash, int step)
{
    if (step == 0) {
        unsettled_prefetch_filter(&m->unsettled, hash);
    } else if (step == 1) {
        __builtin_prefetch(*(uint64_t *const volatile *)&m->vector);
        unsettled_prefetch_bucket(&m->unsettled, hash);
    } else {
        unsettled_prefetch_key(&m->unsettled, hash);
    }
}

/* ---- records ---- */

/* False: it does not merge yet, or is of no database. */
static bool read_change(const struct merge *m, const struct record *record, struct change *c)
{
    const struct rule *rule = &rules[record->op];
    if (rule->action == REFUSE || !partition_database_of(m->partition, record->keyspace, &c->key.db))
        return false;
    bool has_element = rule->type != CRDT_NO_TYPE && rule->type != ITEM_STRING && rule->type != ITEM_LIST;
    bool creates = (record->flags & (RECORD_CREATES | RECORD_PART)) == RECORD_CREATES;
    c->record = record;
    c->key.name = record->key;
    c->key.hash = key_hash(m->partition->env, record->key);
    c->seen = (struct stamp_seen){record->stamp, record->seen};
    c->action = rule->action;
    c->type = rule->type;
    c->kind = rule->kind;
    c->clears = creates || rule->action == DELETE || rule->action == CLEAR || record->op == RECORD_STRING_SET;
    c->element = has_element ? record->args[0] : SLICE("");
    c->value = rule->type == ITEM_SET ? SLICE("") : record->args[rule->value];
    c->deadline_from = record->flags & RECORD_DEADLINE ? record->deadline_from : STAMP_NEVER;
    c->deadline_ms = record->deadline_ms;
    c->field_deadline_ms = record->op == RECORD_HASH_SET      ? record_arg_int(record, 2)
                           : record->op == RECORD_HASH_EXPIRE ? record_arg_int(record, 1)
                                                              : HASH_NO_DEADLINE;
    if (c->kind == NOTE_JOIN && !hll_is(c->value)) return false;
    if (record->op == RECORD_STREAM_SET) { /* its last ID is used, without an entry */
        c->value = SLICE("");
        if (c->element.len == sizeof(struct stream_state)) c->element.len = sizeof(struct stream_id);
    }
    if (rule->type == ITEM_STREAM && !merge_is_of_group(record->op) &&
        !merge_stream_is_entry(c->element, rule->action == WRITE ? c->value : SLICE("")))
        return false;
    return !merge_text_is_edit(c->kind) || merge_text_read(record, &c->edit);
}

/* ---- text ---- */

/* Makes room for all edits on top of what was written; its bytes stand there then. */
static void open_text(struct place *place, const struct crdt_cell *cell, struct content *value)
{
    struct unsettled *u = &place->merge->unsettled;
    size_t len = value->bytes.len;
    for (const struct crdt_note *n = note_first(u, cell->notes); n; n = note_next(u, cell->notes, n)) {
        struct edit edit = merge_text_is_edit(n->kind) ? merge_text_kept(n) : (struct edit){0};
        len = merge_text_is_edit(n->kind) ? merge_text_len(len, &edit) : len + NUMBER_LONG_DOUBLE_MAX;
        if (n->kind == NOTE_JOIN && len < HLL_DENSE_LEN) len = HLL_DENSE_LEN;
    }
    value->room = note_make(u, &place->text, STAMP_NEVER, NOTE_VALUE, len);
}

static void edit_content(struct place *place, const struct crdt_cell *cell, const struct crdt_note *note,
                         struct content *value)
{
    const struct edit edit = merge_text_kept(note);
    if (note->stamp < cell->stamp) return;
    if (!value->room) open_text(place, cell, value);
    if (value->bytes.ptr != value->room && value->bytes.len)
        memmove(value->room, value->bytes.ptr, value->bytes.len);
    value->bytes = (struct slice){value->room, merge_text_edit(value->room, value->bytes.len, &edit)};
    value->exists = true;
}

/* What is no HyperLogLog stays. */
static void join_content(struct place *place, const struct crdt_cell *cell, const struct crdt_note *note,
                         struct content *value)
{
    struct hll hll;
    if (note->stamp < cell->stamp && !MUTANT(old_registers_count)) return;
    if (!value->exists)
        hll_init(&hll);
    else if (!hll_is(value->bytes) || !hll_load(&hll, value->bytes))
        return;
    if (hll_join(&hll, (struct slice){note->bytes, note->len}) == HLL_CORRUPT) return;
    if (!value->room) open_text(place, cell, value);
    memcpy(value->room, hll.bytes, hll.len);
    value->bytes = (struct slice){value->room, hll.len};
    value->exists = true;
}

static void put_on_top(struct place *place, struct content *value, const struct crdt_cell *cell,
                       const struct crdt_note *note)
{
    switch ((enum crdt_kind)note->kind) {
    case NOTE_DONE:
    case NOTE_PAST: return;
    case NOTE_DEADLINE:
        if (note->stamp >= cell->stamp) memcpy(&value->deadline_ms, note->bytes, sizeof value->deadline_ms);
        return;
    case NOTE_SCORE: content_add_score(value, note); return;
    case NOTE_APPEND:
    case NOTE_WRITE:
    case NOTE_BITS: edit_content(place, cell, note, value); return;
    case NOTE_JOIN: join_content(place, cell, note, value); return;
    default: content_add_number(value, note);
    }
}

/* With the notes up to this time. */
static void read_cell_at(struct place *place, struct crdt_cell *cell, uint64_t time, struct content *out)
{
    struct unsettled *u = &place->merge->unsettled;
    const struct crdt_note *note = note_first(u, cell->notes);
    out->deadline_ms = HASH_NO_DEADLINE;
    out->room = NULL;
    note_drop_all(u, &place->text);
    const struct crdt_sum *sum = time == UINT64_MAX ? cell_sum(u, cell) : NULL;
    if (sum) {
        out->exists = true;
        out->bytes = (struct slice){sum->value, sum->len};
        out->deadline_ms = sum->deadline_ms;
        note = note_next(u, cell->notes, crdt_at(u, sum->upto));
    } else if (cell->is_stored) {
        content_read(&place->entry, cell_name(cell), out);
    } else if (note && note->kind == NOTE_VALUE) {
        out->exists = true;
        out->bytes = (struct slice){note->bytes, note->len};
        note = note_next(u, cell->notes, note);
    } else {
        out->exists = cell == place->fresh;
        out->bytes = out->exists ? place->coming->value : SLICE("");
        if (out->exists) out->deadline_ms = place->coming->field_deadline_ms;
    }
    for (uint8_t count = 1; note && stamp_time(note->stamp) <= time; count++) {
        const struct crdt_note *next = note_next(u, cell->notes, note);
        put_on_top(place, out, cell, note);
        if ((count == LIMIT(edits_sum) || !next) && time == UINT64_MAX && out->exists && !out->room) {
            cell_keep_sum(u, cell, note, count, out->bytes, out->deadline_ms);
            count = 0;
        }
        note = next;
    }
}

static void read_cell(struct place *place, struct crdt_cell *cell, struct content *out)
{
    read_cell_at(place, cell, UINT64_MAX, out);
}

/* ---- writing it into the partition ---- */

static bool take_score(void *context, bool existed, double old, double *score)
{
    *score = *(const double *)context;
    return true;
}

/* The memory is reserved. deadline_ms: of the field, or of the string. */
static void write_element(struct entry *entry, uint8_t type, struct slice element, struct slice value,
                          int64_t deadline_ms)
{
    bool is_new;
    double score;
    struct zset_outcome outcome;
    struct slice texts[2] = {element, value};
    int result = VALUE_OK;
    switch (type) {
    case ITEM_STRING: result = mutate_string_set(entry, value, deadline_ms); break;
    case ITEM_HASH:
        if (!entry->item) result = mutate_hash_prepare(entry, texts, 2);
        if (result == VALUE_OK) result = mutate_hash_set(entry, element, value, deadline_ms, &is_new);
        break;
    case ITEM_SET:
        if (!entry->item) result = mutate_set_prepare(entry, element, 1);
        if (result == VALUE_OK) result = mutate_set_add(entry, element, &is_new);
        break;
    default:
        memcpy(&score, value.ptr, sizeof score);
        if (!entry->item) result = mutate_zset_prepare(entry, 1, element.len);
        if (result == VALUE_OK)
            result = mutate_zset_change(entry, element, take_score, &score, NULL, &outcome);
    }
    CHECK(result == VALUE_OK);
}

static void remove_element(struct entry *entry, uint8_t type, struct slice element)
{
    if (!entry->item || item_type(entry->item) != type) return;
    switch (type) {
    case ITEM_STRING: CHECK(mutate_key_delete(entry, RECORD_DELETED) == VALUE_OK); return;
    case ITEM_HASH: mutate_hash_remove(entry, element, RECORD_DELETED); return;
    case ITEM_SET: mutate_set_remove(entry, element); return;
    case ITEM_STREAM: merge_stream_remove(entry, element); return;
    default: mutate_zset_remove(entry, element);
    }
}

static void show_cell(struct place *place, struct crdt_cell *cell)
{
    struct unsettled *u = &place->merge->unsettled;
    struct content value;
    cell_set_rough(u, cell, false);
    if (cell->is_stored) return;
    read_cell(place, cell, &value);
    if (!value.exists) {
        remove_element(&place->entry, place->key->type, cell_name(cell));
        return;
    }
    int64_t deadline_ms = place->key->type == ITEM_STRING ? place->key->deadline.ms : value.deadline_ms;
    if (place->key->type == ITEM_STREAM)
        merge_stream_put(&place->entry, cell_name(cell), value.bytes, place->was_used);
    else
        write_element(&place->entry, place->key->type, cell_name(cell), value.bytes, deadline_ms);
    if (!cell_has_edits(u, cell)) cell_disown(u, cell, true);
}

static void own_value(struct unsettled *u, struct crdt_cell *cell, struct slice value, int64_t deadline_ms)
{
    cell_own(u, cell, value);
    if (deadline_ms != HASH_NO_DEADLINE)
        note_add(u, &cell->notes, cell->stamp, NOTE_DEADLINE, record_int(&deadline_ms));
}

void merge_keep_value(struct unsettled *u, const struct entry *entry, struct crdt_cell *cell)
{
    struct content value;
    content_read(entry, cell_name(cell), &value);
    if (value.exists)
        own_value(u, cell, value.bytes, value.deadline_ms);
    else
        cell_disown(u, cell, false);
}

static void keep_values(struct place *place)
{
    struct unsettled *u = &place->merge->unsettled;
    for (struct crdt_cell *cell = cell_first(u, place->key); cell; cell = cell_next(u, cell))
        if (cell->is_stored) merge_keep_value(u, &place->entry, cell);
}

static struct group_place groups_of(struct place *place)
{
    return (struct group_place){&place->merge->unsettled, place->key, &place->entry};
}

static void show_stream_again(struct place *place)
{
    const struct group_place groups = groups_of(place);
    merge_stream_use_all(groups.unsettled, groups.key, groups.entry);
    merge_group_show_all(&groups);
}

/* The key goes, and what its cells have comes again. */
static void rebuild(struct place *place)
{
    struct unsettled *u = &place->merge->unsettled;
    struct entry *entry = &place->entry;
    struct crdt_cell *cell;
    place->was_used = false;
    keep_values(place);
    bool stays = entry->item && item_type(entry->item) == ITEM_STRING && place->key->type == ITEM_STRING &&
                 cell_first(u, place->key);
    if (entry->item && !stays) CHECK(mutate_key_delete(entry, RECORD_DELETED) == VALUE_OK);
    bool is_stream = place->key->type == ITEM_STREAM;
    for (cell = cell_first(u, place->key); cell; cell = cell_next(u, cell))
        if (!is_stream || !merge_is_group_cell(cell_name(cell))) show_cell(place, cell);
    if (is_stream) show_stream_again(place);
}

static void show_last(struct entry *entry, const struct change *c)
{
    enum hll_result result;
    if (c->kind != NOTE_JOIN)
        CHECK(merge_text_edit_stored(entry, &c->edit) == VALUE_OK);
    else
        CHECK(mutate_string_join(entry, c->value, &result) == VALUE_OK);
}

static void show_late(struct place *place, struct crdt_cell *cell)
{
    struct content value;
    content_read(&place->entry, cell_name(cell), &value);
    put_on_top(place, &value, cell, place->late);
    bool is_string = place->key->type == ITEM_STRING;
    if (value.bytes.ptr == value.text || place->late->kind == NOTE_SCORE) /* else it is no number */
        write_element(&place->entry, place->key->type, cell_name(cell), value.bytes,
                      is_string ? place->key->deadline.ms : value.deadline_ms);
}

static void show(struct place *place, const struct change *c, struct crdt_cell *cell)
{
    struct crdt_key *key = place->key;
    struct entry *entry = &place->entry;
    const struct group_place groups = groups_of(place);
    if (key_is_hidden(key)) return;
    if (key->type == ITEM_LIST)
        merge_list_show(&(struct list_place){place->merge, key, entry});
    else if (place->rebuilds)
        rebuild(place);
    else if (place->groups)
        merge_group_show(&groups, c->record);
    else if (cell && place->is_last)
        show_last(entry, c);
    else if (cell && place->late)
        show_late(place, cell);
    else if (cell)
        show_cell(place, cell);
    else if (c->action == REMOVE && !merge_is_of_group(c->record->op))
        remove_element(entry, c->type, c->element);
    if (cell && cell == place->fresh && c->type == ITEM_STREAM && !place->rebuilds)
        merge_group_meet(&groups, c->element, &c->seen);
    if (place->uses_id && !place->rebuilds) merge_stream_use(entry, c->element);
    if (entry->item && item_deadline(entry->item) != key->deadline.ms)
        CHECK(mutate_key_expire(entry, key->deadline.ms) == VALUE_OK);
}

/* Promises the partition what show() will take. False: there is no room; nothing has changed. */
static bool reserve_shown(struct place *place, const struct change *c)
{
    const struct unsettled *u = &place->merge->unsettled;
    struct content value;
    uint64_t count = 1, bytes = c->element.len + c->value.len;
    bool is_string = place->entry.item && item_type(place->entry.item) == ITEM_STRING;
    if (c->action == ADD) bytes += NUMBER_LONG_DOUBLE_MAX + (is_string ? entry_string_len(&place->entry) : 0);
    if (merge_text_is_edit(c->kind)) { /* it may grow, as strings do, to twice as much, or 1 MiB more */
        size_t len = merge_text_len(is_string ? entry_string_len(&place->entry) : 0, &c->edit);
        bytes += len + (len < 1u << 20 ? len : 1u << 20);
    }
    if (c->kind == NOTE_JOIN) bytes += HLL_DENSE_LEN;
    if (c->type == ITEM_STREAM) bytes += MERGE_STREAM_ENTRY_MAX;
    if (c->kind == NOTE_DEADLINE) {
        content_read(&place->entry, c->element, &value);
        bytes += value.bytes.len;
    }
    bool one = !c->clears && (c->type == place->key->type || c->type == CRDT_NO_TYPE);
    for (struct crdt_cell *cell = one ? NULL : cell_first(u, place->key); cell; cell = cell_next(u, cell)) {
        read_cell(place, cell, &value);
        bytes += cell->entry.name_len + value.bytes.len + NUMBER_I64_MAX;
        if (place->key->type == ITEM_STREAM) bytes += MERGE_STREAM_ENTRY_MAX;
        count++;
    }
    merge_list_demand(&(struct list_place){place->merge, place->key, &place->entry}, &count, &bytes);
    if (mutate_reserve_elements(&place->entry, count, bytes) != VALUE_OK) return false;
    const struct group_place groups = groups_of(place);
    return (c->type != ITEM_STREAM && place->key->type != ITEM_STREAM) ||
           merge_group_reserve(&groups, c->record, !one);
}

/* ---- rules of a key ---- */

static struct key name_of(const struct merge *m, const struct crdt_key *key)
{
    struct slice name = key_name(key);
    return (struct key){name, key_hash(m->partition->env, name), key->db};
}

static void add_key(struct place *place, const struct key *key)
{
    struct merge *m = place->merge;
    struct unsettled *u = &m->unsettled;
    bool exists = entry_find(&place->entry, m->partition, key);
    struct crdt_key *k = place->key = unsettled_add_key(u, key->db, key->name, key->hash, KEY_WIDE);
    if (exists) {
        k->type = (uint8_t)item_type(place->entry.item);
        k->newest = k->deadline_from = STAMP_SETTLED;
        k->deadline.ms = item_deadline(place->entry.item);
    } else if (!place->own && (!m->puts_orphan || MUTANT(orphan_is_evicted))) {
        key_miss(u, k, STAMP_SETTLED); /* unless the change creates it, the key was evicted here */
    }
}

/* `key`: what the index has of it, or NULL. */
static void open_place(struct place *place, struct merge *m, const struct key *name, struct crdt_key *key,
                       bool own)
{
    struct unsettled *u = &m->unsettled;
    place->merge = m;
    place->own = own;
    place->rebuilds = place->is_last = place->is_corrupt = place->uses_id = place->groups = false;
    place->text = 0;
    place->fresh = NULL;
    place->late = NULL;
    place->key = key;
    if (!own && key) entry_find(&place->entry, m->partition, name);
    if (key && !key_is_brief(key)) return;
    if (key)
        place->key = unsettled_widen(u, key);
    else
        add_key(place, name);
    for (const struct crdt_note *f = note_first(u, m->flushes); f; f = note_next(u, m->flushes, f)) {
        if ((uint8_t)f->bytes[0] != name->db) continue;
        struct stamp_seen seen = {f->stamp, {f->bytes + 1, f->len - 1}};
        key_find_again(u, place->key, &seen);
        place->key->deleted = stamp_later(place->key->deleted, f->stamp);
        unsettled_note_key(u, place->key, f->stamp); /* so long somebody may count what the flush took */
    }
}

static struct crdt_key *known_key(struct merge *m, const struct key *key)
{
    return unsettled_key(&m->unsettled, key->db, key->name, key->hash);
}

static struct crdt_key *entered_key(const struct merge *m, const struct key *key)
{
    return unsettled_entered_key(&m->unsettled, key->db, key->name, key->hash);
}

static struct list_place list_of(struct place *place)
{
    return (struct list_place){place->merge, place->key, place->own ? NULL : &place->entry};
}

/* This node's own DEL is told before the value goes; what else clears a list has called merge_keep(). */
static void clear_list(struct place *place, const struct stamp_seen *seen, bool deletes)
{
    struct merge *m = place->merge;
    const struct list_place list = list_of(place);
    if (place->own && deletes && !place->key->sequence) {
        struct key name = name_of(m, place->key);
        entry_find(&place->entry, m->partition, &name);
    }
    merge_list_open(m, place->key, place->own && !deletes ? NULL : &place->entry);
    merge_list_clear(&list, seen);
}

static void clear(struct place *place, const struct stamp_seen *seen, bool deletes)
{
    struct unsettled *u = &place->merge->unsettled;
    struct crdt_key *key = place->key;
    if (key->sequence || key->type == ITEM_LIST) clear_list(place, seen, deletes);
    key_find_again(u, key, seen);
    if (deletes && !MUTANT(del_beats_nothing)) key->deleted = stamp_later(key->deleted, seen->by);
    for (struct crdt_cell *cell = cell_first(u, key), *next; cell; cell = next) {
        next = cell_next(u, cell);
        cell->was_used &= !stamp_was_seen(seen, cell->stamp);
        old_cell_remove(u, cell, seen, deletes && key->type == ITEM_STRING);
        if (cell_is_blank(cell)) unsettled_drop_cell(u, cell);
    }
    place->rebuilds = true;
}

/* A key has one type, that of its newest write. A write of one type removes all that is older of others, so
 * that no node ever holds two values. False: the write is such an older one. */
static bool fits(struct place *place, const struct change *c)
{
    struct unsettled *u = &place->merge->unsettled;
    struct crdt_key *key = place->key;
    uint64_t stamp = c->seen.by;
    if (c->type == key->type) return stamp > key->clash;
    place->rebuilds = true;
    if (stamp > key->newest || MUTANT(type_by_arrival)) {
        const struct list_place list = list_of(place);
        if (key->type == ITEM_LIST) merge_list_stow(&list);
        for (struct crdt_cell *cell = cell_first(u, key), *next; cell; cell = next) {
            next = cell_next(u, cell);
            unsettled_drop_cell(u, cell);
        }
        key->type = c->type;
        key->clash = key->newest;
        return true;
    }
    key->clash = stamp_later(key->clash, stamp);
    for (struct crdt_cell *cell = cell_first(u, key); cell; cell = cell_next(u, cell))
        cell_cut(u, cell, key->clash);
    return false;
}

static struct crdt_cell *open_cell(struct place *place, struct slice element)
{
    struct unsettled *u = &place->merge->unsettled;
    struct crdt_cell *cell = unsettled_cell(u, place->key, element);
    struct content value;
    if (cell && !cell_is_blank(cell)) return cell;
    if (!cell) cell = unsettled_add_cell(u, place->key, element);
    if (place->key->type == ITEM_STRING) cell->stamp = place->key->deleted;
    if (place->own || place->rebuilds || (MUTANT(deleted_for_long) && cell->stamp > STAMP_SETTLED))
        return cell;
    /* What is there is newer than the last DEL, which may be remembered for longer. */
    content_read(&place->entry, element, &value);
    cell->written = cell->is_stored = value.exists;
    if (value.exists) cell->stamp = STAMP_SETTLED;
    return cell;
}

static void write_cell(struct place *place, const struct change *c, struct crdt_cell *cell)
{
    struct unsettled *u = &place->merge->unsettled;
    /* Who adds an entry that it had seen, as a return may, has counted it once more. */
    place->was_used = cell->was_used && !(c->value.len && stamp_was_seen(&c->seen, cell->stamp));
    if (!old_cell_write(u, cell, &c->seen)) return;
    if (c->type == ITEM_STREAM && c->value.len == 0) {
        cell_disown(u, cell, false);
        cell->written = false;
        place->uses_id = !place->was_used;
        return;
    }
    if (!place->own && (key_is_hidden(place->key) || cell_has_edits(u, cell))) {
        own_value(u, cell, c->value, c->field_deadline_ms);
        return;
    }
    cell_disown(u, cell, place->own);
    if (place->own) return;
    place->fresh = cell;
    place->coming = c;
}

/* Its maker had seen this field die, and had it no more. */
static bool begins_anew(struct place *place, const struct change *c, struct crdt_cell *cell)
{
    struct content value;
    if (place->own || c->type != ITEM_HASH || !stamp_was_seen(&c->seen, cell->stamp)) return false;
    if (cell->is_rough && !place->rebuilds && !key_is_hidden(place->key))
        content_read(&place->entry, c->element, &value);
    else
        read_cell(place, cell, &value);
    return value.deadline_ms != HASH_NO_DEADLINE &&
           value.deadline_ms < merge_settled_ms(stamp_time(c->seen.by));
}

/* HyperLogLogs are joined in any order. */
static bool comes_last(const struct unsettled *u, const struct crdt_cell *cell, const struct change *c)
{
    if (c->kind != NOTE_JOIN) return merge_text_is_edit(c->kind) && c->seen.by > cell_last(u, cell);
    for (const struct crdt_note *n = note_first(u, cell->notes); n; n = note_next(u, cell->notes, n))
        if (n->stamp > c->seen.by && n->kind != NOTE_JOIN) return false;
    return c->seen.by > cell->stamp;
}

/* What is settled of its notes becomes its written value: a cell that changes all the time never rests. */
static void settle_notes(struct place *place, struct crdt_cell *cell)
{
    struct unsettled *u = &place->merge->unsettled;
    uint64_t horizon = place->merge->horizon;
    const struct crdt_note *written = note_first(u, cell->notes), *oldest = written;
    struct content value;
    if (written && written->kind == NOTE_VALUE) oldest = note_next(u, cell->notes, written);
    if (oldest && oldest->stamp == cell->stamp) oldest = note_next(u, cell->notes, oldest); /* a deadline */
    if (!oldest || u->cursors || stamp_time(cell->stamp) > horizon) return;
    uint64_t rest_ms = (uint64_t)LIMIT(edits_rest) * (1 + written->len / REST_BYTES);
    if (stamp_time(oldest->stamp) + (rest_ms << STAMP_COUNTER_BITS) > horizon) return;
    read_cell_at(place, cell, horizon, &value);
    if (value.exists && !value.room) { /* it may be in a note that goes */
        value.room = note_make(u, &place->text, STAMP_NEVER, NOTE_VALUE, value.bytes.len);
        if (value.bytes.len) memcpy(value.room, value.bytes.ptr, value.bytes.len);
        value.bytes.ptr = value.room;
    }
    cell_settle(u, cell, horizon, value.exists);
    if (value.exists) own_value(u, cell, value.bytes, value.deadline_ms);
    note_drop_all(u, &place->text);
}

static bool is_number(const struct crdt_note *note)
{
    return note->kind == NOTE_INTEGER || note->kind == NOTE_REAL || note->kind == NOTE_SCORE;
}

/* Adding up all that is newer, for each one that comes, would take quadratic time. */
static bool is_late(const struct place *place, const struct crdt_cell *cell, const struct crdt_note *note)
{
    const struct unsettled *u = &place->merge->unsettled;
    if (place->own || place->rebuilds || key_is_hidden(place->key)) return false;
    for (uint32_t newer = 0; note && is_number(note); newer++, note = note_next(u, cell->notes, note))
        if (cell->is_rough || newer > LIMIT(edits_sum))
            return entry_has_element(&place->entry, cell_name(cell));
    return false;
}

static void add_to_cell(struct place *place, const struct change *c, struct crdt_cell *cell)
{
    struct unsettled *u = &place->merge->unsettled;
    if (begins_anew(place, c, cell)) old_cell_remove(u, cell, &c->seen, false);
    if (cell->is_stored) {
        CHECK(!place->own); /* merge_keep() has kept it */
        merge_keep_value(u, &place->entry, cell);
    }
    settle_notes(place, cell);
    place->is_last = !place->rebuilds && !cell->is_rough && comes_last(u, cell, c);
    if (merge_text_is_edit(c->kind)) {
        merge_text_keep(old_cell_add(u, cell, c->seen.by, c->kind, merge_text_kept_len(&c->edit)), &c->edit);
        return;
    }
    uint64_t apart = place->merge->apart;
    if (UNLIKELY(apart) && place->own && c->kind == NOTE_INTEGER &&
        cell_add_more(u, cell, apart, c->seen.by, c->value))
        return;
    char *amount = old_cell_add(u, cell, c->seen.by, c->kind, c->value.len);
    if (c->value.len) memcpy(amount, c->value.ptr, c->value.len);
    const struct crdt_note *note = (const void *)(amount - offsetof(struct crdt_note, bytes));
    if (!is_late(place, cell, note)) return;
    place->late = note;
    cell_set_rough(u, cell, true);
}

/* The list is where it belongs before it changes: in the partition, if the key is one. */
static void change_list(struct place *place, const struct change *c)
{
    struct crdt_key *key = place->key;
    const struct list_place list = list_of(place);
    if (c->action == WRITE && fits(place, c)) key->newest = stamp_later(key->newest, c->seen.by);
    if (!place->own && !key_is_hidden(key))
        (key->type == ITEM_LIST ? merge_list_show : merge_list_stow)(&list);
    merge_list_change(&list, c->record);
}

static void change_group(struct place *place, const struct change *c)
{
    struct crdt_key *key = place->key;
    const struct group_place groups = groups_of(place);
    place->groups = c->action == REMOVE ? key->type == c->type : fits(place, c);
    if (!place->groups) return;
    if (c->action != REMOVE) key->newest = stamp_later(key->newest, c->seen.by);
    merge_group_change(&groups, c->record, &c->seen);
}

/* False: there is no memory, or the change is corrupt; nothing has changed. */
static bool put_in(struct place *place, const struct change *c)
{
    struct unsettled *u = &place->merge->unsettled;
    struct crdt_cell *cell = NULL;
    struct crdt_key *key = place->key;
    unsettled_note_key(u, key, c->seen.by);
    bool has_room = place->own || reserve_shown(place, c);
    note_drop_all(u, &place->text);
    if (!has_room) return false;
    if (c->type == ITEM_LIST) {
        const struct list_place list = list_of(place);
        merge_list_open(place->merge, key, list.entry);
        place->is_corrupt = !place->own && !merge_list_fits(&list, c->record);
        if (place->is_corrupt) {
            mutate_release(place->merge->partition->env);
            return false;
        }
    }
    if (c->deadline_from > key->deadline_from ||
        (MUTANT(deadline_by_arrival) && c->deadline_from > STAMP_SETTLED)) {
        key->deadline_from = c->deadline_from;
        key->deadline.ms = c->deadline_ms;
    }
    if (c->clears) {
        clear(place, &c->seen, c->action == DELETE);
    } else if (c->action == REMOVE && c->type == key->type && c->type != ITEM_LIST &&
               !merge_is_of_group(c->record->op)) {
        cell = unsettled_cell(u, key, c->element);
        if (cell) old_cell_remove(u, cell, &c->seen, MUTANT(removal_takes_unseen));
    }
    if (c->type == ITEM_LIST) {
        change_list(place, c);
    } else if (merge_is_of_group(c->record->op)) {
        change_group(place, c);
    } else if ((c->action == WRITE || c->action == ADD) && fits(place, c)) {
        cell = open_cell(place, c->element);
        key->newest = stamp_later(key->newest, c->seen.by);
        (c->action == WRITE ? write_cell : add_to_cell)(place, c, cell);
    }
    if (!place->own) {
        show(place, c, cell);
        note_drop_all(u, &place->text);
        mutate_release(place->merge->partition->env);
    }
    if (cell && cell_is_blank(cell)) unsettled_drop_cell(u, cell);
    return true;
}

/* ---- SET of a key of which nothing else is unsettled: the newest stays, and no more has to be known ---- */

/* `key`: its entry, if it has one. */
static bool is_brief_set(const struct merge *m, const struct change *c, struct crdt_key **key)
{
    const struct crdt_note *flush = crdt_at(&m->unsettled, m->flushes);
    if (c->type != ITEM_STRING || c->action != WRITE || (flush && flush->stamp >= c->seen.by)) return false;
    *key = entered_key(m, &c->key);
    return !*key || key_is_brief(*key);
}

static void note_brief_set(struct merge *m, const struct change *c, struct crdt_key *key)
{
    const struct recent_set set = {c->key.name, c->seen.by, c->deadline_ms, c->key.db, ITEM_STRING};
    unsettled_set_brief(&m->unsettled, key, &set, c->key.hash);
}

/* The change has not seen the one of this stamp. */
static void count_conflict(struct merge *m, enum merge_conflict kind, const struct change *c, uint64_t stamp)
{
    uint64_t newer = stamp_later(stamp, c->seen.by), older = newer == stamp ? c->seen.by : stamp;
    __atomic_fetch_add(&m->conflicts[kind], 1, __ATOMIC_RELAXED);
    if (!m->history) m->history = calloc(1, sizeof *m->history);
    if (m->history)
        m->history->of[m->history->count++ % MERGE_HISTORY] =
            (struct merge_meeting){c->key.hash, {older, newer}, c->key.db, (uint8_t)kind};
}

static bool put_brief_set(struct merge *m, const struct change *c, struct crdt_key *key, struct entry *entry)
{
    uint64_t newest = key ? key->newest
                          : recent_find(&m->unsettled.recent, c->key.db, c->key.name, c->key.hash,
                                        stamp_replica(c->seen.by)); /* what it has made itself is older */
    if (!stamp_was_seen(&c->seen, newest)) count_conflict(m, CONFLICT_WRITE, c, newest);
    if (c->seen.by < newest && !MUTANT(last_to_arrive_wins)) return true;
    if (mutate_string_set(entry, c->value, c->deadline_ms) != VALUE_OK) return false;
    note_brief_set(m, c, key);
    return true;
}

/* ---- whole databases ---- */

/* The keys that have something unsettled are cleared one by one; one note meets all others if they come. */
static void clear_all(struct merge *m, const struct record *record, uint8_t db, bool own)
{
    struct unsettled *u = &m->unsettled;
    struct crdt_walk walk = {0};
    struct place place;
    struct stamp_seen seen = {record->stamp, record->seen};
    char bytes[1 + MERGE_SEEN_MAX] = {(char)db};
    if (seen.others.len) memcpy(bytes + 1, seen.others.ptr, seen.others.len);
    note_add(u, &m->flushes, record->stamp, NOTE_FLUSH, (struct slice){bytes, 1 + seen.others.len});
    for (struct crdt_key *key; (key = unsettled_next_key(u, db, &walk));) {
        struct key name = name_of(m, key);
        open_place(&place, m, &name, key, own);
        unsettled_note_key(u, place.key, record->stamp);
        clear(&place, &seen, true);
        const struct list_place list = list_of(&place);
        if (!own) keep_values(&place);
        if (!own && place.key->type == ITEM_LIST) merge_list_stow(&list);
    }
}

/* False: there is no memory; nothing has changed. */
static bool put_flush(struct merge *m, const struct record *record, uint8_t db)
{
    struct unsettled *u = &m->unsettled;
    struct crdt_walk walk = {0};
    struct place place;
    unsettled_enter(u);
    bool survive = u->keys.count > 0; /* some, perhaps */
    if (survive && mutate_reserve_again(m->partition, unsettled_bytes(u)) != VALUE_OK) return false;
    clear_all(m, record, db, false);
    CHECK(mutate_flush(m->partition, db) == VALUE_OK);
    for (struct crdt_key *key; (key = unsettled_next_key(u, db, &walk));) {
        struct key name = name_of(m, key);
        open_place(&place, m, &name, key, false);
        place.rebuilds = true;
        show(&place, &(struct change){.action = DELETE}, NULL);
        note_drop_all(u, &place.text);
    }
    mutate_release(m->partition->env);
    return true;
}

/* ---- changes of this node ---- */

static void evict(struct merge *m, const struct change *c)
{
    struct unsettled *u = &m->unsettled;
    struct crdt_key *key = known_key(m, &c->key);
    if (!key) return; /* settled: nothing at all is kept */
    if (key_is_brief(key)) key = unsettled_widen(u, key);
    key_miss(u, key, STAMP_SETTLED);
    for (struct crdt_cell *cell = cell_first(u, key); cell; cell = cell_next(u, cell)) {
        if (cell->written) key_miss(u, key, cell->stamp);
        for (const struct crdt_note *n = note_first(u, cell->notes); n; n = note_next(u, cell->notes, n))
            if (n->kind != NOTE_VALUE) key_miss(u, key, n->stamp);
        cell_disown(u, cell, false);
    }
    merge_list_evict(m, key);
}

/* A field that was dead for everybody has gone from here. */
static void forget_field(struct merge *m, const struct change *c)
{
    struct unsettled *u = &m->unsettled;
    struct crdt_key *key = known_key(m, &c->key);
    struct crdt_cell *cell = key && !key_is_brief(key) ? unsettled_cell(u, key, c->element) : NULL;
    if (cell) unsettled_drop_cell(u, cell);
}

/* The deadline goes with each change of a key that has one, for who has dropped the key with a FLUSHDB. */
static void add_deadline(struct record *record, struct change *c, const struct crdt_key *key)
{
    bool sets = record->op == RECORD_STRING_SET || record->op == RECORD_KEY_EXPIRE;
    c->deadline_from = record->stamp;
    c->deadline_ms = sets ? record_arg_int(record, record->args_count - 1) : ITEM_NO_DEADLINE;
    if (!sets && (!c->clears || c->action == DELETE)) { /* what outlives a DEL still ends */
        c->deadline_from = key->deadline_from;
        c->deadline_ms = key->deadline.ms;
        if (key->deadline_from <= STAMP_SETTLED && key->deadline.ms == ITEM_NO_DEADLINE) return;
    }
    record->deadline_from = c->deadline_from;
    record->deadline_ms = c->deadline_ms;
    record->flags |= RECORD_DEADLINE;
}

void merge_stamp(struct merge *m, struct record *record)
{
    const struct store_env *env = m->partition->env;
    m->newest = record->stamp =
        stamp_next(&m->clock, env->now_ms > env->floor_ms ? env->now_ms : env->floor_ms);
    record->seen = (struct slice){(const char *)m->vector, m->vector_count * sizeof *m->vector};
    record->flags |= RECORD_STAMPED | RECORD_SEEN;
}

/* Merging does not have to remember who made these, or anything at all. A return does (returns.h). */
static bool leaves_no_trace(const struct change *c)
{
    if (c->type == ITEM_LIST) return !merge_list_is_push(c->record);
    return c->action == REMOVE || c->action == CLEAR;
}

static void note_change(struct merge *m, struct record *record, struct change *c)
{
    struct place place;
    struct crdt_key *key;
    if (is_brief_set(m, c, &key)) {
        add_deadline(record, c, NULL);
        note_brief_set(m, c, key);
        return;
    }
    open_place(&place, m, &c->key, known_key(m, &c->key), true);
    add_deadline(record, c, place.key);
    if (c->type == ITEM_LIST) {
        merge_list_open(m, place.key, NULL);
        merge_list_tell(m, place.key, record);
    }
    const struct slice names[] = {c->element,
                                  record->op == RECORD_CONSUMER_REMOVE ? record->args[1] : SLICE("")};
    if (leaves_no_trace(c))
        key_note_own(&m->unsettled, place.key, record->stamp, record->op, names, m->horizon);
    put_in(&place, c);
}

bool merge_note(struct merge *m, struct record *record)
{
    struct change c;
    uint8_t db;
    struct store_env *env = m->partition->env;
    if (m->puts || !partition_database_of(m->partition, record->keyspace, &db)) return false;
    if (record->op == RECORD_KEY_DELETE) {
        int64_t reason = record_arg_int(record, 0);
        if (reason == RECORD_EVICTED && read_change(m, record, &c)) evict(m, &c);
        if (reason != RECORD_DELETED && reason != RECORD_OVERWRITTEN) return false;
    }
    if (record->op == RECORD_HASH_REMOVE && record_arg_int(record, 1) == RECORD_EXPIRED) {
        if (read_change(m, record, &c)) forget_field(m, &c);
        return false;
    }
    if (!m->clock.replica) return false;
    if (merge_is_of_group(record->op) && merge_group_is_local(record)) return false;
    merge_stamp(m, record);
    bool paused = env->expiry_paused;
    env->expiry_paused = true;
    if (record->op == RECORD_FLUSH) {
        clear_all(m, record, db, true);
    } else {
        CHECK(read_change(m, record, &c)); /* others are refused while there are peers: merge_can() */
        note_change(m, record, &c);
    }
    env->expiry_paused = paused;
    return true;
}

void merge_keep(struct merge *m, const struct entry *entry, struct slice element)
{
    struct unsettled *u = &m->unsettled;
    struct place place;
    if (m->puts || !m->clock.replica) return;
    struct crdt_key *key = known_key(m, &entry->key);
    if (is_list(entry) && key && !key_is_brief(key) && key->sequence) return;
    open_place(&place, m, &entry->key, key, true);
    if (is_list(entry)) {
        merge_list_open(m, place.key, entry);
        return;
    }
    struct crdt_cell *cell = unsettled_cell(u, place.key, element);
    if (cell && cell->notes) return;
    if (!cell || cell_is_blank(cell)) {
        if (!entry_has_element(entry, element)) return;
        if (!cell) cell = unsettled_add_cell(u, place.key, element);
        cell->stamp = STAMP_SETTLED;
        cell->written = true;
    }
    merge_keep_value(u, entry, cell);
}

/* ---- changes of others ---- */

/* The newest stamp that is in of this one's replica. NULL: there is no memory for another replica. */
static uint64_t *newest_of(struct merge *m, uint64_t stamp)
{
    for (uint16_t i = 0; i < m->vector_count; i++)
        if (stamp_replica(m->vector[i]) == stamp_replica(stamp)) return &m->vector[i];
    uint64_t *larger = realloc(m->vector, (m->vector_count + 1u) * sizeof *m->vector);
    if (!larger) return NULL;
    m->vector = larger;
    m->vector[m->vector_count] = stamp_replica(stamp);
    return &m->vector[m->vector_count++];
}

/* Has all that its maker had seen arrived here? */
static bool is_covered(struct merge *m, const struct record *record)
{
    for (size_t at = 0; at + sizeof(uint64_t) <= record->seen.len; at += sizeof(uint64_t)) {
        uint64_t seen;
        memcpy(&seen, record->seen.ptr + at, sizeof seen);
        if (stamp_replica(seen) == m->clock.replica || stamp_time(seen) == 0) continue;
        const uint64_t *newest = newest_of(m, seen);
        if (!newest || (seen > *newest && !MUTANT(waits_for_nobody))) return false;
    }
    return true;
}

static enum merge_conflict conflict_of(const struct change *c, const struct crdt_key *key)
{
    static const uint8_t kinds[] = {
        [WRITE] = CONFLICT_WRITE,    [CLEAR] = CONFLICT_WRITE,    [ADD] = CONFLICT_EDIT,
        [REMOVE] = CONFLICT_REMOVAL, [DELETE] = CONFLICT_REMOVAL, [EXPIRE] = CONFLICT_DEADLINE};
    bool clashes = c->type != CRDT_NO_TYPE && key->type != CRDT_NO_TYPE && c->type != key->type;
    return clashes ? CONFLICT_TYPE : kinds[c->action];
}

static enum merge_result put_record(struct merge *m, const struct record *record, const struct change *c)
{
    struct place place;
    struct entry entry;
    if (record->op == RECORD_MESSAGE) return MERGE_DONE;
    if (!unsettled_reserve(&m->unsettled)) return MERGE_NO_MEMORY;
    if (record->op == RECORD_FLUSH) return put_flush(m, record, c->key.db) ? MERGE_DONE : MERGE_NO_MEMORY;
    struct crdt_key *key;
    if (is_brief_set(m, c, &key)) {
        entry_find(&entry, m->partition, &c->key);
        if (!is_list(&entry)) return put_brief_set(m, c, key, &entry) ? MERGE_DONE : MERGE_NO_MEMORY;
    }
    key = known_key(m, &c->key);
    if (key && !stamp_was_seen(&c->seen, key_last(key)))
        count_conflict(m, conflict_of(c, key), c, key_last(key));
    open_place(&place, m, &c->key, key, false);
    if (put_in(&place, c)) return MERGE_DONE;
    return place.is_corrupt ? MERGE_REFUSED : MERGE_NO_MEMORY;
}

enum merge_result merge_put(struct merge *m, const struct record *record)
{
    struct change c;
    struct store_env *env = m->partition->env;
    if (stamp_replica(record->stamp) == m->clock.replica || !merge_is_sound(m, record)) return MERGE_REFUSED;
    uint64_t *newest = newest_of(m, record->stamp);
    if (!newest) return MERGE_NO_MEMORY;
    if (record->stamp <= *newest) return MERGE_COVERED;
    if (!is_covered(m, record)) return MERGE_WAITS;
    bool is_of_key = record->op != RECORD_FLUSH && record->op != RECORD_MESSAGE;
    bool known = is_of_key ? read_change(m, record, &c)
                           : partition_database_of(m->partition, record->keyspace, &c.key.db);
    if (!known) return MERGE_REFUSED;
    bool paused = env->expiry_paused;
    env->expiry_paused = m->puts = true;
    env->applied = record;
    enum merge_result result = put_record(m, record, &c);
    env->applied = NULL;
    env->expiry_paused = paused;
    m->puts = false;
    if (result != MERGE_DONE) return result;
    *newest_of(m, record->stamp) = record->stamp;
    stamp_meet(&m->clock, record->stamp);
    return MERGE_DONE;
}

bool merge_hear(struct merge *m, uint64_t stamp)
{
    uint64_t *newest = newest_of(m, stamp);
    if (!newest) return false;
    *newest = stamp_later(*newest, stamp);
    stamp_meet(&m->clock, stamp);
    return true;
}

uint64_t merge_heard(const struct merge *m, uint16_t replica)
{
    if (m->newest && stamp_replica(m->newest) == replica)
        return m->newest; /* perhaps of a life that has ended */
    for (uint16_t i = 0; i < m->vector_count; i++)
        if (stamp_replica(m->vector[i]) == replica) return m->vector[i];
    return 0;
}

uint64_t merge_low_mark(const struct merge *m)
{
    uint64_t low = m->clock.time;
    for (uint16_t i = 0; i < m->vector_count; i++)
        if (stamp_time(m->vector[i]) < low) low = stamp_time(m->vector[i]);
    return low;
}

/* ---- forgetting ---- */

static bool is_settled(const struct crdt_note *flush, const void *horizon)
{
    return stamp_time(flush->stamp) <= *(const uint64_t *)horizon;
}

/* The partition gets what the order of stamps makes of it. False: there is no memory. */
static bool smooth(struct merge *m, struct crdt_cell *cell)
{
    struct unsettled *u = &m->unsettled;
    struct store_env *env = m->partition->env;
    struct crdt_key *key = crdt_at(u, cell->key);
    const struct key name = name_of(m, key);
    struct content rough, value;
    struct place place;
    if (!unsettled_reserve(u)) return false;
    bool paused = env->expiry_paused, puts = m->puts, has_room = true;
    env->expiry_paused = m->puts = true;
    open_place(&place, m, &name, key, false);
    content_read(&place.entry, cell_name(cell), &rough);
    read_cell(&place, cell, &value);
    if (rough.exists && value.exists && !slice_equal(rough.bytes, value.bytes) && !MUTANT(stays_rough)) {
        has_room =
            mutate_reserve_elements(&place.entry, 1, cell->entry.name_len + value.bytes.len) == VALUE_OK;
        if (has_room) show_cell(&place, cell);
        mutate_release(env);
    }
    cell_set_rough(u, cell, !has_room);
    note_drop_all(u, &place.text);
    env->expiry_paused = paused;
    m->puts = puts;
    return has_room;
}

void merge_settle(struct merge *m, uint64_t horizon)
{
    if (MUTANT(forgotten_early)) horizon += UINT64_C(20) << STAMP_COUNTER_BITS;
    struct unsettled *u = &m->unsettled;
    if (u->cursors) return;
    m->horizon = horizon;
    for (struct crdt_cell *rough; (rough = unsettled_settle(u, horizon));)
        if (!smooth(m, rough)) return;
    const struct crdt_note *oldest = note_first(u, m->flushes); /* while a peer is away there may be many */
    if (oldest && is_settled(oldest, &horizon)) note_drop(u, &m->flushes, is_settled, &horizon);
    if (!m->flushes) unsettled_rest(u, horizon); /* they lie there, too */
}

RACES bool merge_seems_settled(const struct merge *m)
{
    return unsettled_key_count(&m->unsettled) == 0 && __atomic_load_n(&m->flushes, __ATOMIC_RELAXED) == 0;
}

bool merge_is_new(const struct merge *m, const struct key *name, struct slice element, int64_t ms)
{
    const struct crdt_key *key = entered_key(m, name);
    const struct crdt_cell *cell =
        key && !key_is_brief(key) ? unsettled_cell(&m->unsettled, key, element) : NULL;
    return cell && cell->written && stamp_ms(cell->stamp) > ms;
}

bool merge_outlives(const struct merge *m, const struct entry *entry, uint64_t horizon)
{
    const struct key *key = &entry->key;
    return item_deadline(entry->item) >= stamp_ms(horizon << STAMP_REPLICA_BITS) || entered_key(m, key) ||
           recent_find(&m->unsettled.recent, key->db, key->name, key->hash, 0);
}
