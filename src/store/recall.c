/* See recall.h. */
#include "store/recall.h"

#include "base/number.h"
#include "store/internal.h"
#include "store/merge_group.h"
#include "store/merge_list.h"
#include "types/list.h"

enum recall_kind recall_kind(const struct record *record)
{
    switch ((enum record_op)record->op) {
    case RECORD_KEY_DELETE:
    case RECORD_KEY_STORE:
    case RECORD_STRING_SET: return RECALL_CLEAR;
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
    case RECORD_LIST_INSERT:
        return record->args_count > 1 && merge_list_is_push(record) ? RECALL_PUSH : RECALL_EDIT;
    case RECORD_STRING_JOIN:
    case RECORD_STREAM_APPEND:
    case RECORD_STREAM_REMOVE:
    case RECORD_GROUP_SET:
    case RECORD_GROUP_DELIVER:
    case RECORD_GROUP_SETTLE: return RECALL_ADDITION;
    default: return RECALL_EDIT;
    }
}

struct slice recall_element(const struct record *record)
{
    enum recall_kind kind = recall_kind(record);
    bool is_of_string = record->op == RECORD_STRING_ADD || record->op == RECORD_STRING_ADD_FLOAT;
    return kind == RECALL_ELEMENT || (kind == RECALL_INCREMENT && !is_of_string) ? record->args[0]
                                                                                 : (struct slice){0};
}

void recall_put(struct reply *out, const struct record *record)
{
    if (reply_room(out, record_size_max(record))) out->at += record_encode(record, (uint8_t *)out->at);
}

void recall_add(struct reply *out, const struct key *key, enum record_op op, const struct slice *args,
                int args_count, uint64_t stamp)
{
    struct record record = {.op = (uint8_t)op,
                            .flags = RECORD_STAMPED,
                            .stamp = stamp,
                            .keyspace = key->db,
                            .key = key->name,
                            .args_count = (uint8_t)args_count};
    for (int i = 0; i < args_count; i++) record.args[i] = args[i];
    recall_put(out, &record);
}

bool recall_next(const struct reply *records, size_t *at, struct record *record)
{
    if (*at == reply_len(records)) return false;
    int64_t used = record_decode((const uint8_t *)records->begin + *at, reply_len(records) - *at, record);
    if (used > 0) *at += (size_t)used;
    return used > 0;
}

void recall_drop_older_half(struct reply *records)
{
    size_t len = reply_len(records), at = 0;
    struct record record;
    while (at < len / 2 && recall_next(records, &at, &record)) continue;
    memmove(records->begin, records->begin + at, len - at);
    reply_truncate(records, len - at);
}

/* ---- changes of one key ---- */

struct teller {
    struct reply *out;
    uint16_t replica; /* whose changes are told */
    struct key key;
    struct entry list;
};

static void tell(void *context, enum record_op op, const struct slice *args, int args_count, uint64_t stamp)
{
    const struct teller *t = context;
    if (stamp_replica(stamp) == t->replica) recall_add(t->out, &t->key, op, args, args_count, stamp);
}

/* `element` has no ptr for a string. */
static void tell_increment(struct teller *t, enum record_op op, struct slice element, struct slice amount,
                           uint64_t stamp)
{
    char text[NUMBER_LONG_DOUBLE_MAX];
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

void recall_logged(struct reply *out, uint8_t db, const struct record *change)
{
    struct teller t = {
        .out = out, .replica = stamp_replica(change->stamp), .key = {.name = change->key, .db = db}};
    struct slice element = recall_element(change);
    enum record_op op = change->op;
    int count = 0;
    if (op == RECORD_FLUSH || op == RECORD_STREAM_SET || op == RECORD_GROUP_REMOVE ||
        op == RECORD_CONSUMER_REMOVE)
        return; /* these do not return */
    switch (recall_kind(change)) {
    case RECALL_INCREMENT:
        tell_increment(&t, op, element, change->args[element.ptr != NULL], change->stamp);
        return;
    case RECALL_ELEMENT: count = 1; break;
    case RECALL_PUSH: count = 2; break;
    case RECALL_ADDITION: count = merge_is_of_group(op) ? change->args_count : 1; break;
    default: break;
    }
    tell(&t, op, change->args, count, change->stamp);
}

/* ---- from the index ---- */

static void tell_note(struct teller *t, uint8_t type, struct slice element, const struct crdt_note *note)
{
    const struct slice bytes = {note->bytes, note->len};
    enum record_op op = RECORD_ZSET_ADD;
    switch ((enum crdt_kind)note->kind) {
    case NOTE_JOIN: tell(t, RECORD_STRING_JOIN, &bytes, 1, note->stamp); return;
    case NOTE_DEADLINE: tell(t, RECORD_HASH_EXPIRE, &element, 1, note->stamp); return;
    case NOTE_APPEND:
    case NOTE_WRITE:
    case NOTE_BITS: tell(t, RECORD_STRING_WRITE, NULL, 0, note->stamp); return;
    case NOTE_INTEGER: op = type == ITEM_HASH ? RECORD_HASH_ADD : RECORD_STRING_ADD; break;
    case NOTE_REAL: op = type == ITEM_HASH ? RECORD_HASH_ADD_FLOAT : RECORD_STRING_ADD_FLOAT; break;
    case NOTE_SCORE: break;
    default: return;
    }
    tell_increment(t, op, type == ITEM_STRING ? (struct slice){0} : element, bytes, note->stamp);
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
        merge_group_tell_own(u, cell, t->replica, tell, t);
        return;
    }
    if (cell->written) tell(t, writes[type], &name, type != ITEM_STRING, cell->stamp);
    for (const struct crdt_note *n = note_first(u, cell->notes); n; n = note_next(u, cell->notes, n))
        if (stamp_replica(n->stamp) == t->replica) tell_note(t, type, name, n);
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
    t->key.hash = key_hash(m->partition->env, t->key.name);
    if (entry_find(&t->list, m->partition, &t->key) && is_list(&t->list) &&
        !merge_list_pushes(m, key, t->replica, tell_push, t))
        t->out->failed = true;
}

static void tell_key(struct teller *t, const struct merge *m, const struct crdt_key *key)
{
    const struct unsettled *u = &m->unsettled;
    t->key.name = key_name(key);
    if (key_is_brief(key)) {
        tell(t, RECORD_STRING_SET, NULL, 0, key->newest);
        return;
    }
    if (key_is_hidden(key)) return; /* evicted here: the others have it */
    tell(t, RECORD_KEY_DELETE, NULL, 0, key->deleted);
    for (const struct crdt_note *n = note_first(u, key->own); n; n = note_next(u, key->own, n))
        tell(t, (uint8_t)n->bytes[0], &(struct slice){n->bytes + 1, n->len - 1}, 1, n->stamp);
    if (key->sequence) tell_list(t, m, key);
    for (const struct crdt_cell *cell = cell_first(u, key); cell; cell = cell_next(u, cell))
        tell_cell(t, u, key->type, cell);
    if (key->deadline.ms != ITEM_NO_DEADLINE) tell(t, RECORD_KEY_EXPIRE, NULL, 0, key->deadline_from);
}

void recall_unsettled(struct reply *out, struct merge *m)
{
    struct teller t = {.out = out, .replica = m->clock.replica};
    struct crdt_cursor cursor = {0}; /* not open: nothing changes meanwhile */
    if (!t.replica) return;
    for (const struct crdt_key *key; (key = cursor_next_key(&m->unsettled, &cursor));) {
        t.key.db = key->db;
        tell_key(&t, m, key);
    }
}
