/* See recall.h. */
#include "cluster/rejoin/recall.h"

#include <stdlib.h>

#include "base/number.h"
#include "store/internal.h"
#include "crdt/merge_group.h"
#include "crdt/merge_list.h"
#include "crdt/merge_stream.h"
#include "crdt/merge_text.h"
#include "types/hash.h"
#include "types/list.h"
#include "types/set.h"
#include "types/zset.h"

enum recall_kind recall_kind(const struct record *record)
{
    switch ((enum record_op)record->op) {
    case RECORD_KEY_DELETE:
    case RECORD_KEY_STORE:
    case RECORD_STRING_SET: return RECALL_CLEAR;
    case RECORD_FLUSH: return RECALL_FLUSH;
    case RECORD_KEY_EXPIRE: return RECALL_DEADLINE;
    case RECORD_HASH_SET:
    case RECORD_HASH_REMOVE:
    case RECORD_HASH_EXPIRE:
    case RECORD_SET_ADD:
    case RECORD_SET_REMOVE:
    case RECORD_ZSET_SET:
    case RECORD_ZSET_REMOVE: return RECALL_ELEMENT;
    case RECORD_STRING_ADD:
    case RECORD_STRING_ADD_FLOAT:
    case RECORD_HASH_ADD:
    case RECORD_HASH_ADD_FLOAT:
    case RECORD_ZSET_ADD: return RECALL_INCREMENT;
    case RECORD_STRING_APPEND:
    case RECORD_STRING_WRITE:
    case RECORD_STRING_BITS:
    case RECORD_STRING_JOIN: return RECALL_TEXT;
    case RECORD_LIST_INSERT: return record->args_count > 1 ? RECALL_PUSH : RECALL_EDIT;
    default:
        return record->op >= RECORD_STREAM_APPEND && record->op <= RECORD_CONSUMER_REMOVE ? RECALL_STREAM
                                                                                          : RECALL_EDIT;
    }
}

static bool has_element(const struct record *record)
{
    enum recall_kind kind = recall_kind(record);
    bool is_of_string = record->op == RECORD_STRING_ADD || record->op == RECORD_STRING_ADD_FLOAT;
    return kind == RECALL_ELEMENT || (kind == RECALL_INCREMENT && !is_of_string);
}

struct slice recall_element(const struct record *record)
{
    return has_element(record) ? record->args[0] : (struct slice){0};
}

struct key recall_key_of(const struct merge *m, const struct record *record)
{
    return (struct key){record->key, key_hash(m->partition->env, record->key), record->keyspace};
}

/* ---- rows of them ---- */

void recall_put(struct reply *out, const struct record *record)
{
    if (reply_room(out, record_size_max(record))) out->at += record_encode(record, (uint8_t *)out->at);
}

static struct record record_of(const struct key *key, enum record_op op, const struct slice *args,
                               int args_count, uint64_t stamp)
{
    struct record record = {.op = (uint8_t)op,
                            .flags = RECORD_STAMPED,
                            .stamp = stamp,
                            .keyspace = key->db,
                            .key = key->name,
                            .args_count = (uint8_t)args_count};
    for (int i = 0; i < args_count; i++) record.args[i] = args[i];
    return record;
}

void recall_add(struct reply *out, const struct key *key, enum record_op op, const struct slice *args,
                int args_count, uint64_t stamp)
{
    const struct record record = record_of(key, op, args, args_count, stamp);
    recall_put(out, &record);
}

bool recall_next(const struct reply *records, size_t *at, struct record *record)
{
    if (*at == reply_len(records)) return false;
    int64_t used = record_decode((const uint8_t *)records->begin + *at, reply_len(records) - *at, record);
    if (used > 0) *at += (size_t)used;
    return used > 0;
}

struct record *recall_list(const struct reply *records, size_t from, size_t to, size_t *count)
{
    struct record record;
    *count = 0;
    for (size_t at = from; at < to && recall_next(records, &at, &record);) ++*count;
    struct record *list = malloc((*count + 1) * sizeof *list);
    for (size_t i = 0; list && i < *count; i++) recall_next(records, &from, &list[i]);
    return list;
}

static int compare_slices(struct slice a, struct slice b)
{
    if (!a.ptr || !b.ptr) return !b.ptr - !a.ptr;
    return a.len != b.len ? (a.len < b.len ? -1 : 1) : memcmp(a.ptr, b.ptr, a.len);
}

int recall_compare_keys(const struct record *a, const struct record *b)
{
    return a->keyspace != b->keyspace ? a->keyspace - b->keyspace : compare_slices(a->key, b->key);
}

int recall_compare_elements(const struct record *a, const struct record *b)
{
    return compare_slices(recall_element(a), recall_element(b));
}

/* Of those that begin before `end`. */
static void drop(struct reply *records, size_t end, bool own_too)
{
    size_t len = reply_len(records), left = 0, from = 0;
    struct record record;
    for (size_t at = 0; at < end && recall_next(records, &at, &record); from = at) {
        if (own_too || !recall_is_own(&record)) continue;
        memmove(records->begin + left, records->begin + from, at - from);
        left += at - from;
    }
    if (from < len) memmove(records->begin + left, records->begin + from, len - from);
    reply_truncate(records, left + len - from);
}

void recall_drop_some(struct reply *records)
{
    size_t len = reply_len(records);
    drop(records, len - len / 4, false);
    if (reply_len(records) > len - len / 4) drop(records, reply_len(records) / 2, true);
}

static int by_key_and_stamp(const void *a, const void *b)
{
    const struct record *x = a, *y = b;
    int order = recall_compare_keys(x, y);
    if (!order) order = (x->stamp > y->stamp) - (x->stamp < y->stamp);
    return order ? order : (x->key.ptr > y->key.ptr) - (x->key.ptr < y->key.ptr);
}

void recall_remember(struct reply *records, struct merge *m, size_t bytes)
{
    struct record record;
    size_t len = reply_len(records), from = 0, count;
    uint64_t last = STAMP_NEVER;
    while (len - from > bytes && recall_next(records, &from, &record)) continue;
    struct record *changes = recall_list(records, from, len, &count);
    if (changes) qsort(changes, count, sizeof *changes, by_key_and_stamp);
    for (size_t i = 0; changes && i < count; i++) last = stamp_later(last, changes[i].stamp);
    const struct record *flush = NULL; /* it has no key, so it stands before those of its database */
    for (const struct record *c = changes; changes && c < changes + count && merge_reserve(m); c++) {
        if (c->op == RECORD_FLUSH) flush = c;
        bool is_edit = recall_kind(c) == RECALL_INCREMENT || recall_kind(c) == RECALL_TEXT;
        if (is_edit && recall_has_seen(flush, c->stamp) && flush->keyspace == c->keyspace) continue;
        merge_remember(m, c, last);
    }
    free(changes);
    if (len) drop(records, len, false);
}

/* ---- as the partition has them ---- */

static bool is_a(const struct entry *entry, enum item_type type)
{
    return entry->item && item_type(entry->item) == type;
}

void recall_put_element(struct reply *out, const struct entry *entry, const struct record *change)
{
    struct hash_field field;
    char text[NUMBER_DOUBLE_MAX];
    double score;
    struct slice args[3] = {change->args[0]};
    const struct key *key = &entry->key;
    bool is_there;
    if (change->op == RECORD_STREAM_APPEND) {
        if (is_a(entry, ITEM_STREAM) && merge_stream_find(entry, args[0], &args[1]))
            recall_add(out, key, RECORD_STREAM_APPEND, args, 2, change->stamp);
    } else if (change->op == RECORD_SET_ADD || change->op == RECORD_SET_REMOVE) {
        is_there = is_a(entry, ITEM_SET) && set_has(&entry->value, args[0]);
        recall_add(out, key, is_there ? RECORD_SET_ADD : RECORD_SET_REMOVE, args, 1, change->stamp);
    } else if (change->op == RECORD_ZSET_SET || change->op == RECORD_ZSET_REMOVE) {
        is_there = is_a(entry, ITEM_ZSET) && zset_score(&entry->value, args[0], &score);
        if (is_there) args[1] = (struct slice){text, number_format_double(text, score)};
        recall_add(out, key, is_there ? RECORD_ZSET_SET : RECORD_ZSET_REMOVE, args, 1 + is_there,
                   change->stamp);
    } else if (is_a(entry, ITEM_HASH) && hash_find(&entry->value, args[0], &field)) {
        bool is_timed = change->op == RECORD_HASH_EXPIRE;
        args[1] = field.value;
        args[is_timed ? 1 : 2] = record_int(&field.deadline_ms);
        recall_add(out, key, is_timed ? RECORD_HASH_EXPIRE : RECORD_HASH_SET, args, is_timed ? 2 : 3,
                   change->stamp);
    } else if (change->op != RECORD_HASH_EXPIRE) {
        recall_add(out, key, RECORD_HASH_REMOVE, args, 1, change->stamp);
    }
}

/* ---- changes of one key ---- */

struct teller {
    struct reply *out;
    uint16_t replica; /* whose changes are own ones */
    struct key key;
    struct slice seen; /* by what is told now */
    struct entry list;
};

static void tell(void *context, enum record_op op, const struct slice *args, int args_count, uint64_t stamp)
{
    const struct teller *t = context;
    struct record record = record_of(&t->key, op, args, args_count, stamp);
    if (stamp_replica(stamp) != t->replica) record.flags |= RECALL_OTHERS;
    if (t->seen.len) record.flags |= RECORD_SEEN;
    record.seen = t->seen;
    if (stamp > STAMP_SETTLED || (recall_is_own(&record) && !t->replica)) recall_put(t->out, &record);
}

/* `element` has no ptr for a string. */
static void tell_increment(struct teller *t, enum record_op op, struct slice element, struct slice amount,
                           uint64_t stamp)
{
    char text[NUMBER_DOUBLE_MAX];
    int64_t integer;
    double score;
    if (op == RECORD_STRING_ADD || op == RECORD_HASH_ADD) {
        memcpy(&integer, amount.ptr, sizeof integer);
        amount = (struct slice){text, number_format_i64(text, integer)};
    } else if (op == RECORD_ZSET_ADD) {
        memcpy(&score, amount.ptr, sizeof score);
        amount = (struct slice){text, number_format_double(text, score)};
    }
    const struct slice args[] = {element, amount};
    tell(t, op, element.ptr ? args : &amount, element.ptr ? 2 : 1, stamp);
}

/* ---- from the log ---- */

int recall_args_count(const struct record *change)
{
    switch (recall_kind(change)) {
    case RECALL_INCREMENT: return 1 + has_element(change);
    case RECALL_DEADLINE:
    case RECALL_ELEMENT: return 1;
    case RECALL_TEXT: return change->args_count;
    case RECALL_STREAM: return change->op == RECORD_STREAM_APPEND;
    default: return 0;
    }
}

/* What is put into a list, or set there, may have to return as a push. */
static void tell_own_of_list(struct teller *t, const struct record *change)
{
    bool is_push = merge_list_is_push(change);
    int64_t end = is_push ? record_arg_int(change, 0) : -1;
    if (!is_push) tell(t, change->op, NULL, 0, change->stamp);
    if (change->op != RECORD_LIST_REMOVE)
        tell(t, RECORD_LIST_INSERT, (struct slice[]){record_int(&end), change->args[1]}, 2, change->stamp);
}

void recall_logged(struct reply *out, uint8_t db, const struct record *change, bool is_own)
{
    struct teller t = {.out = out,
                       .replica = is_own ? stamp_replica(change->stamp) : 0,
                       .key = {.name = change->key, .db = db}};
    enum recall_kind kind = recall_kind(change);
    enum record_op op = change->op;
    int count = recall_args_count(change);
    if ((change->flags & (RECORD_CREATES | RECORD_PART)) == RECORD_CREATES && kind != RECALL_CLEAR)
        tell(&t, RECORD_KEY_EXPIRE, NULL, 0, change->stamp); /* who creates a key sets its deadline */
    if (kind == RECALL_FLUSH || kind == RECALL_CLEAR || kind == RECALL_ELEMENT) t.seen = change->seen;
    if (is_own && kind == RECALL_STREAM) count = merge_is_of_group(op) ? change->args_count : 1;
    if (kind == RECALL_INCREMENT)
        tell_increment(&t, op, recall_element(change), change->args[count - 1], change->stamp);
    else if (is_own && op >= RECORD_LIST_INSERT && op <= RECORD_LIST_REMOVE)
        tell_own_of_list(&t, change);
    else if (kind == RECALL_CLEAR)
        tell(&t, op, change->args + 1, change->args_count == 2, change->stamp); /* with its deadline */
    else if (op != RECORD_STREAM_SET)
        tell(&t, op, change->args, count, change->stamp);
}

/* ---- from the index ---- */

static void tell_text(struct teller *t, const struct crdt_note *note)
{
    const struct edit edit = merge_text_kept(note);
    const int64_t offset = edit.offset == EDIT_END ? 0 : edit.offset;
    enum record_op op = note->kind == NOTE_APPEND  ? RECORD_STRING_APPEND
                        : note->kind == NOTE_WRITE ? RECORD_STRING_WRITE
                                                   : RECORD_STRING_BITS;
    tell(t, op, (struct slice[]){record_int(&offset), edit.bytes, edit.mask},
         op == RECORD_STRING_BITS ? 3 : 2, note->stamp);
}

static void tell_note(struct teller *t, uint8_t type, struct slice element, const struct crdt_note *note)
{
    const struct slice bytes = {note->bytes, note->len};
    enum record_op op = RECORD_ZSET_ADD;
    struct record past;
    switch ((enum crdt_kind)note->kind) {
    case NOTE_JOIN: tell(t, RECORD_STRING_JOIN, &bytes, 1, note->stamp); return;
    case NOTE_DEADLINE: tell(t, RECORD_HASH_EXPIRE, &element, 1, note->stamp); return;
    case NOTE_APPEND:
    case NOTE_WRITE:
    case NOTE_BITS: tell_text(t, note); return;
    case NOTE_PAST:
        if (record_decode((const uint8_t *)note->bytes, note->len, &past) > 0)
            tell(t, past.op, past.args, past.args_count, note->stamp);
        return;
    case NOTE_INTEGER: op = type == ITEM_HASH ? RECORD_HASH_ADD : RECORD_STRING_ADD; break;
    case NOTE_REAL: op = type == ITEM_HASH ? RECORD_HASH_ADD_FLOAT : RECORD_STRING_ADD_FLOAT; break;
    case NOTE_SCORE: break;
    default: return;
    }
    tell_increment(t, op, type == ITEM_STRING ? (struct slice){0} : element, bytes, note->stamp);
}

static void tell_notes(struct teller *t, const struct unsettled *u, uint8_t type,
                       const struct crdt_cell *cell)
{
    for (const struct crdt_note *n = note_first(u, cell->notes); n; n = note_next(u, cell->notes, n))
        tell_note(t, type, cell_name(cell), n);
}

static void tell_cell(struct teller *t, const struct unsettled *u, uint8_t type, const struct crdt_cell *cell)
{
    static const enum record_op writes[ITEM_TYPE_COUNT] = {[ITEM_STRING] = RECORD_STRING_SET,
                                                           [ITEM_HASH] = RECORD_HASH_SET,
                                                           [ITEM_SET] = RECORD_SET_ADD,
                                                           [ITEM_ZSET] = RECORD_ZSET_SET,
                                                           [ITEM_STREAM] = RECORD_STREAM_APPEND};
    struct slice name = cell_name(cell);
    if (type == ITEM_STREAM && merge_is_group_cell(name)) {
        merge_group_recall(u, cell, tell, t);
        return;
    }
    if (cell->written) tell(t, writes[type], &name, type != ITEM_STRING, cell->stamp);
    tell_notes(t, u, type, cell);
}

static void tell_push(void *context, uint32_t index, bool left, uint64_t stamp)
{
    struct teller *t = context;
    int64_t end = left ? 0 : -1;
    tell(t, RECORD_LIST_INSERT, (struct slice[]){record_int(&end), list_get(&t->list.value, index)}, 2,
         stamp);
}

static void tell_list(struct teller *t, const struct merge *m, const struct crdt_key *key)
{
    const struct unsettled *u = &m->unsettled;
    const struct crdt_sequence *s = crdt_at(u, key->sequence);
    for (const struct crdt_note *n = note_first(u, s->makers); n; n = note_next(u, s->makers, n))
        if (stamp_replica(n->stamp) != t->replica) tell(t, RECORD_LIST_REMOVE, NULL, 0, n->stamp);
    t->key.hash = key_hash(m->partition->env, t->key.name);
    if (entry_find(&t->list, m->partition, &t->key) && is_list(&t->list) &&
        !merge_list_pushes(m, key, t->replica, tell_push, t))
        t->out->failed = true;
}

static uint16_t own_replica(const struct merge *m)
{
    return m->clock.replica ? m->clock.replica : UINT16_MAX;
}

static struct teller teller_of(struct reply *out, const struct merge *m, const struct crdt_key *key)
{
    return (struct teller){
        .out = out, .replica = own_replica(m), .key = {.name = key_name(key), .db = key->db}};
}

void recall_notes(struct reply *out, const struct merge *m, const struct crdt_key *key,
                  const struct crdt_cell *cell)
{
    struct teller t = teller_of(out, m, key);
    tell_notes(&t, &m->unsettled, key->type, cell);
}

void recall_key(struct reply *out, const struct merge *m, const struct crdt_key *key)
{
    const struct unsettled *u = &m->unsettled;
    struct teller t = teller_of(out, m, key);
    if (key_is_brief(key)) {
        tell(&t, RECORD_STRING_SET, NULL, 0, key->newest);
        return;
    }
    if (key_is_hidden(key)) return; /* evicted here: the others have it */
    tell(&t, RECORD_KEY_DELETE, NULL, 0, key->deleted);
    for (const struct crdt_note *n = note_first(u, key->own); n; n = note_next(u, key->own, n)) {
        struct slice names[2];
        uint8_t op = key_read_own(n, names);
        tell(&t, op, names, op == RECORD_CONSUMER_REMOVE ? 2 : 1, n->stamp);
    }
    if (key->type == ITEM_LIST && stamp_replica(key->clash) != t.replica)
        tell(&t, RECORD_LIST_REMOVE, NULL, 0, key->clash);
    if (key->sequence) tell_list(&t, m, key);
    for (const struct crdt_cell *cell = cell_first(u, key); cell; cell = cell_next(u, cell))
        tell_cell(&t, u, key->type, cell);
    const int64_t deadline_ms = key->deadline.ms;
    tell(&t, RECORD_KEY_EXPIRE, (struct slice[]){record_int(&deadline_ms)}, 1, key->deadline_from);
}

void recall_unsettled(struct reply *out, struct merge *m)
{
    struct unsettled *u = &m->unsettled;
    struct crdt_cursor cursor = {0}; /* not open: nothing changes meanwhile */
    for (const struct crdt_note *f = note_first(u, m->flushes); f; f = note_next(u, m->flushes, f)) {
        struct teller t = {.out = out,
                           .replica = own_replica(m),
                           .key = {.name = SLICE(""), .db = (uint8_t)f->bytes[0]},
                           .seen = {f->bytes + 1, f->len - 1}};
        tell(&t, RECORD_FLUSH, NULL, 0, f->stamp);
    }
    for (const struct crdt_key *key; (key = cursor_next_key(u, &cursor));) recall_key(out, m, key);
}
