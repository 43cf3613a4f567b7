/* Change records as commands; see unit.h. One function per family. */
#include "replication/primary/unit.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/number.h"
#include "store/mutate/mutate_group.h"
#include "store/mutate/mutate_producers.h"
#include "store/rdb/rdb_entry.h"
#include "store/replay/tell.h"
#include "store/type/type.h"
#include "types/hash.h"
#include "types/list.h"

#define WORDS_MAX 1000 /* a command that is so long gets no more */

/* One record on its way. */
struct change {
    struct feed_unit *unit;
    const struct entry *entry;
    const struct record *record;
};

/* May it use the commands and forms of Redis 8.8 for streams? */
static bool is_extended(const struct change *c)
{
    return c->entry->partition->env->config->stream_export_extended;
}

/* ---- words ---- */

static void word(struct feed_unit *unit, struct slice text)
{
    reply_bulk_slice(&unit->out, text);
    unit->words++;
}

static void number(struct feed_unit *unit, int64_t value)
{
    reply_bulk_i64(&unit->out, value);
    unit->words++;
}

static void id_word(struct feed_unit *unit, struct stream_id id)
{
    char text[STREAM_ID_TEXT_MAX];
    word(unit, (struct slice){text, stream_id_format(text, id)});
}

/* To commands 0 is no time. */
static void deadline_word(struct feed_unit *unit, int64_t deadline_ms)
{
    number(unit, deadline_ms > 0 ? deadline_ms : 1);
}

static void close_command(struct feed_unit *unit)
{
    if (!unit->name) return;
    size_t len = reply_len(&unit->out);
    if (!unit->out.failed) reply_close_array(&unit->out, unit->head_at, unit->words);
    unit->key_at += reply_len(&unit->out) - len;
    unit->name = NULL;
}

static void open_command(struct feed_unit *unit, const char *name)
{
    close_command(unit);
    unit->head_at = reply_defer(&unit->out, 1);
    unit->name = name;
    unit->words = 0;
    unit->commands++;
    word(unit, (struct slice){name, strlen(name)});
}

static struct slice mark_of(const struct feed_unit *unit)
{
    return (struct slice){unit->mark, sizeof unit->mark - 1};
}

/* From the nearer end. */
static void remove_marks(struct feed_unit *unit)
{
    int64_t marks = unit->marks;
    unit->marks = 0;
    open_command(unit, "LREM");
    if (!reply_room(&unit->out, unit->key_len + 32)) return; /* the key is copied within the buffer */
    word(unit, (struct slice){unit->out.begin + unit->key_at, unit->key_len});
    number(unit, unit->last_mark <= unit->list_len - unit->first_mark ? marks : -marks);
    word(unit, mark_of(unit));
}

void feed_unit_end(struct feed_unit *unit)
{
    if (UNLIKELY(unit->marks != 0) && !unit->out.failed) remove_marks(unit);
    close_command(unit);
}

struct slice feed_select(char text[FEED_SELECT_MAX], uint8_t db)
{
    static const char head[] = "*2\r\n$6\r\nSELECT\r\n$?\r\n";
    size_t at = sizeof head - 1, digits = number_format_u64(text + at, db);
    memcpy(text, head, at);
    text[at - 3] = (char)('0' + digits);
    memcpy(text + at + digits, "\r\n", 2);
    return (struct slice){text, at + digits + 2};
}

/* What follows is another command, in this database. */
static void turn_to(struct feed_unit *unit, uint8_t db)
{
    char text[FEED_SELECT_MAX];
    feed_unit_end(unit);
    if (!unit->has_db) {
        unit->first_db = db;
    } else if (db != unit->db) {
        struct slice select = feed_select(text, db);
        reply_raw(&unit->out, select.ptr, select.len);
    }
    unit->has_db = true;
    unit->db = db;
}

static void key_word(const struct change *c)
{
    struct feed_unit *unit = c->unit;
    word(unit, c->record->key);
    unit->key_len = c->record->key.len;
    unit->key_at = reply_len(&unit->out) - 2 - unit->key_len;
}

static struct feed_unit *begin(const struct change *c, const char *name)
{
    turn_to(c->unit, c->entry->key.db);
    open_command(c->unit, name);
    key_word(c);
    return c->unit;
}

/* Was the last command this one, for the same key? */
static bool was(const struct change *c, const char *name)
{
    const struct feed_unit *unit = c->unit;
    return unit->name && !unit->out.failed && strcmp(unit->name, name) == 0 && unit->db == c->entry->key.db &&
           slice_equal((struct slice){unit->out.begin + unit->key_at, unit->key_len}, c->record->key);
}

/* For a command that takes any number of elements. */
static struct feed_unit *go_on(const struct change *c, const char *name)
{
    return was(c, name) && c->unit->words < WORDS_MAX ? c->unit : begin(c, name);
}

/* ---- strings ---- */

static void set_string(const struct change *c, struct slice value, int64_t deadline_ms)
{
    word(begin(c, "SET"), value);
    if (deadline_ms == ITEM_NO_DEADLINE) return;
    word(c->unit, SLICE("PXAT"));
    deadline_word(c->unit, deadline_ms);
}

/* SETRANGE without bytes makes no string longer, and none at all. */
static void write_string(const struct change *c)
{
    char scratch[NUMBER_I64_MAX + 1];
    int64_t offset = record_arg_int(c->record, 0);
    struct slice bytes = c->record->args[1];
    if (bytes.len == 0 && offset > 0)
        bytes = (struct slice){entry_string(c->entry, scratch).ptr + --offset, 1};
    if (bytes.len == 0)
        begin(c, "APPEND");
    else
        number(begin(c, "SETRANGE"), offset);
    word(c->unit, bytes);
}

/* ---- hashes ---- */

static void expire_field(const struct change *c, struct slice field, int64_t deadline_ms)
{
    struct feed_unit *unit = begin(c, "HPEXPIREAT");
    deadline_word(unit, deadline_ms);
    word(unit, SLICE("FIELDS"));
    number(unit, 1);
    word(unit, field);
    unit->has_deadlines = true;
}

static void set_field(const struct change *c, const struct hash_field *field)
{
    word(go_on(c, "HSET"), field->field);
    word(c->unit, field->value);
    if (field->deadline_ms != HASH_NO_DEADLINE) expire_field(c, field->field, field->deadline_ms);
}

/* No HPERSIST: Redis 8.0 ignores its master's if the deadline has passed by its own clock. */
static void change_hash(const struct change *c)
{
    const struct record *record = c->record;
    struct hash_field field = {record->args[0], record->args[1], 0};
    if (record->op == RECORD_HASH_SET)
        field.deadline_ms = record_arg_int(record, 2);
    else
        CHECK(hash_find(&c->entry->value, record->args[0], &field));
    if (record->op == RECORD_HASH_EXPIRE && field.deadline_ms != HASH_NO_DEADLINE)
        expire_field(c, field.field, field.deadline_ms);
    else
        set_field(c, &field);
}

/* ---- whole values ---- */

static void expire_key(const struct change *c, int64_t deadline_ms)
{
    if (deadline_ms == ITEM_NO_DEADLINE)
        begin(c, "PERSIST");
    else
        deadline_word(begin(c, "PEXPIREAT"), deadline_ms);
}

static void delete_key(const struct change *c, const struct config *config)
{
    const int64_t reason = record_arg_int(c->record, 0);
    if (reason == RECORD_EMPTIED) return; /* that goes by itself */
    const bool is_lazy = reason == RECORD_EXPIRED   ? config->lazyfree_lazy_expire
                         : reason == RECORD_EVICTED ? config->lazyfree_lazy_eviction
                                                    : config->lazyfree_lazy_server_del;
    begin(c, is_lazy ? "UNLINK" : "DEL");
    c->unit->expiries += reason == RECORD_EXPIRED;
}

/* Redis and Valkey have no payload in common for it. */
static void store_timed_hash(const struct change *c, int64_t deadline_ms)
{
    struct hash_iter iter;
    struct hash_field field;
    begin(c, "DEL");
    for (hash_iter_begin(&iter, &c->entry->value); hash_iter_next(&iter, &field);) set_field(c, &field);
    if (deadline_ms != ITEM_NO_DEADLINE) expire_key(c, deadline_ms);
}

static void restore(const struct change *c, int64_t deadline_ms)
{
    struct feed_unit *unit = begin(c, "RESTORE");
    struct rdb_writer payload;
    uint16_t version = 0;
    rdb_writer_init(&payload, false);
    payload.version = is_extended(c) ? RDB_FILE_VERSION_STREAMS : RDB_FILE_VERSION;
    rdb_object_write(&payload, NULL, c->entry, &version);
    rdb_write_footer(&payload, version);
    if (deadline_ms == ITEM_NO_DEADLINE)
        number(unit, 0);
    else
        deadline_word(unit, deadline_ms);
    unit->out.failed |= payload.failed;
    word(unit, (struct slice){payload.begin, rdb_writer_len(&payload)});
    word(unit, SLICE("REPLACE"));
    word(unit, SLICE("ABSTTL"));
    rdb_writer_free(&payload);
}

/* The key as it is now. */
static void store(const struct change *c)
{
    char scratch[NUMBER_I64_MAX + 1];
    enum item_type type = item_type(c->entry->item);
    int64_t deadline_ms = item_deadline(c->entry->item);
    if (type == ITEM_STRING)
        set_string(c, entry_string(c->entry, scratch), deadline_ms);
    else if (type == ITEM_HASH && hash_count_deadlines(&c->entry->value) > 0)
        store_timed_hash(c, deadline_ms);
    else
        restore(c, deadline_ms);
}

/* ---- sorted sets ---- */

static void set_score(const struct change *c)
{
    char text[NUMBER_DOUBLE_MAX];
    double score;
    memcpy(&score, c->record->args[c->record->args_count - 1].ptr, sizeof score);
    word(go_on(c, "ZADD"), (struct slice){text, number_format_double(text, score)});
    word(c->unit, c->record->args[0]);
}

/* ---- lists ---- */

/* A new one for each change, which no client can know before: followers show old ones in their logs. */
static struct slice make_mark(const struct change *c)
{
    const uint64_t change[2] = {c->record->partition, c->record->sequence};
    uint64_t hash = key_hash(c->entry->partition->env, (struct slice){(const char *)change, sizeof change});
    turn_to(c->unit, c->entry->key.db); /* the one before is not needed any more */
    snprintf(c->unit->mark, sizeof c->unit->mark, "weft:%016" PRIx64, hash);
    return mark_of(c->unit);
}

static void set_element(const struct change *c, int64_t index, struct slice element)
{
    number(begin(c, "LSET"), index);
    word(c->unit, element);
}

static void insert_element(const struct change *c)
{
    const struct value *list = &c->entry->value;
    int64_t index = record_arg_int(c->record, 0);
    struct slice element = c->record->args[1];
    if (index <= 0 || index == list_count(list) - 1) {
        word(go_on(c, index == 0 ? "LPUSH" : "RPUSH"), element);
        return;
    }
    set_element(c, index, make_mark(c));
    word(begin(c, "LINSERT"), SLICE("BEFORE"));
    word(c->unit, mark_of(c->unit));
    word(c->unit, element);
    set_element(c, index + 1, list_get(list, (uint32_t)index + 1));
}

/* One LREM takes out all that a peer's LREM has marked, run by run, while it keeps its direction. */
static void mark_elements(const struct change *c, int64_t index, int64_t count)
{
    struct feed_unit *unit = c->unit;
    bool goes_on = unit->marks && was(c, "LSET");
    int64_t skipped = 0;
    if (goes_on && index >= unit->last_mark) {
        skipped = unit->marks;
        unit->last_mark = index;
    } else if (goes_on && index + count <= unit->first_mark) {
        unit->first_mark = index;
        unit->last_mark -= count;
    } else {
        make_mark(c);
        unit->first_mark = unit->last_mark = index;
    }
    for (int64_t i = 0; i < count && !unit->out.failed; i++) {
        open_command(unit, "LSET");
        key_word(c);
        number(unit, skipped + index + i);
        word(unit, mark_of(unit));
    }
    unit->marks += count;
    unit->list_len = list_count(&c->entry->value);
}

static void remove_elements(const struct change *c)
{
    int64_t index = record_arg_int(c->record, 0), count = record_arg_int(c->record, 1);
    bool at_head = index == 0;
    if (!at_head && index < list_count(&c->entry->value)) {
        mark_elements(c, index, count);
    } else if (count == 1) {
        begin(c, at_head ? "LPOP" : "RPOP");
    } else {
        number(begin(c, "LTRIM"), at_head ? count : 0);
        number(c->unit, at_head ? -1 : index - 1);
    }
}

/* ---- streams ---- */

static struct stream_id id_of(const struct record *record)
{
    struct stream_id id;
    memcpy(&id, record->args[0].ptr, sizeof id);
    return id;
}

static void add_entry(const struct change *c, struct stream_id id, struct slice fields)
{
    id_word(begin(c, "XADD"), id);
    for (uint32_t n = stream_fields_count(&fields); n > 0; n--) word(c->unit, stream_fields_take(&fields));
}

static void set_stream(const struct change *c)
{
    struct stream_state state = stream_state(&c->entry->value);
    id_word(begin(c, "XSETID"), state.last);
    word(c->unit, SLICE("ENTRIESADDED"));
    number(c->unit, (int64_t)state.added);
    word(c->unit, SLICE("MAXDELETEDID"));
    id_word(c->unit, state.max_deleted);
}

static const struct stream_id lowest_id = {0, 1};

/* Redis sets no last ID below one that was deleted, and it remembers deletions that a member does not. This
 * makes it forget all but lowest_id: to XSETID, a MAXDELETEDID of 0-0 means no change. */
static void forget_deleted(const struct change *c)
{
    id_word(begin(c, "XSETID"), STREAM_ID_MAX);
    word(c->unit, SLICE("MAXDELETEDID"));
    id_word(c->unit, lowest_id);
}

/* A peer's DEL has removed the newest entries, and a concurrent write keeps the stream. */
static void set_stream_back(const struct change *c)
{
    if (stream_id_compare(stream_last_id(&c->entry->value), lowest_id) < 0) {
        store(c);
        return;
    }
    forget_deleted(c);
    set_stream(c);
}

static enum feed_loss add_late_entry(const struct change *c)
{
    const struct value *stream = &c->entry->value;
    const struct stream_id id = id_of(c->record);
    struct stream_id before = id;
    struct stream_iter iter;
    struct stream_entry each;
    if (stream_count_behind(stream, id) > FEED_LATE_MAX) return FEED_TOO_LATE;
    if (stream_id_compare(id, lowest_id) == 0) {
        store(c);
        return FEED_WHOLE;
    }
    for (stream_iter_seek(stream, id, true, &iter); stream_iter_next(&iter, &each);)
        id_word(go_on(c, "XDEL"), each.id);
    forget_deleted(c);
    stream_id_previous(&before);
    id_word(begin(c, "XSETID"), before);
    for (stream_iter_seek(stream, id, false, &iter); stream_iter_next(&iter, &each);)
        add_entry(c, each.id, each.fields);
    set_stream(c);
    return FEED_WHOLE;
}

/* Trimming with ACKED can remove an entry behind one that stays. Only XDEL can do that on a replica, but
 * unlike trimming it raises the highest deleted ID, which is therefore set back. A member has no such ID. */
static void remove_entry(const struct change *c)
{
    id_word(go_on(c, "XDEL"), id_of(c->record));
    if (record_arg_int(c->record, 1) || partition_peers(c->entry->partition)) return;
    const struct stream_state state = stream_state(&c->entry->value);
    id_word(begin(c, "XSETID"), state.last);
    word(c->unit, SLICE("MAXDELETEDID"));
    id_word(c->unit, stream_id_compare(state.max_deleted, lowest_id) < 0 ? lowest_id : state.max_deleted);
}

static void trim_stream(const struct change *c)
{
    struct stream_id kept = id_of(c->record);
    bool keeps = stream_id_next(&kept);
    word(begin(c, "XTRIM"), keeps ? SLICE("MINID") : SLICE("MAXLEN"));
    if (keeps)
        id_word(c->unit, kept);
    else
        number(c->unit, 0);
}

/* ---- groups ---- */

static struct feed_unit *begin_group(const struct change *c, struct slice verb)
{
    turn_to(c->unit, c->entry->key.db);
    open_command(c->unit, "XGROUP");
    word(c->unit, verb);
    key_word(c);
    word(c->unit, c->record->args[0]);
    return c->unit;
}

static void place_group(const struct change *c, struct slice verb, struct group_state state)
{
    id_word(begin_group(c, verb), state.last_id);
    word(c->unit, SLICE("ENTRIESREAD"));
    number(c->unit, state.entries_read);
}

static uint64_t hash_group(const struct change *c)
{
    const struct store_env *env = c->entry->partition->env;
    return (key_hash(env, c->record->key) * 31 + key_hash(env, c->record->args[0]) + c->entry->key.db) | 1;
}

/* The record does not say whether the group is new. One without consumers may as well be. */
static void set_group(const struct change *c, bool was_removed)
{
    struct group_state state;
    memcpy(&state, c->record->args[1].ptr, sizeof state);
    bool is_empty = stream_group_find(&c->entry->value, c->record->args[0])->consumers.count == 0;
    if (is_empty && !was_removed) begin_group(c, SLICE("DESTROY"));
    place_group(c, is_empty || was_removed ? SLICE("CREATE") : SLICE("SETID"), state);
}

static void end_claim(struct feed_unit *unit, const struct delivered *each)
{
    word(unit, SLICE("TIME"));
    number(unit, each->delivered_ms);
    word(unit, SLICE("RETRYCOUNT"));
    number(unit, (int64_t)each->deliveries);
    word(unit, SLICE("FORCE"));
    word(unit, SLICE("JUSTID"));
}

/* Entries that were delivered at the same time, and as often, are one XCLAIM. False: a peer has delivered one
 * that has gone here, and XCLAIM takes no such ones. */
static bool claim(const struct change *c, const struct delivery_state *state)
{
    const struct slice *args = c->record->args;
    struct delivered each = {0}, last = {0};
    struct stream_entry found;
    bool is_open = false, has_all = true;
    for (struct slice packed = args[3]; packed.len > 0;) {
        CHECK(mutate_batch_take(&packed, state, &each));
        if (!stream_find(&c->entry->value, each.id, &found)) {
            has_all = false;
            continue;
        }
        if (!is_open || each.delivered_ms != last.delivered_ms || each.deliveries != last.deliveries) {
            if (is_open) end_claim(c->unit, &last);
            word(begin(c, "XCLAIM"), args[0]);
            word(c->unit, args[1]);
            number(c->unit, 0);
        }
        id_word(c->unit, each.id);
        last = each;
        is_open = true;
    }
    if (is_open)
        end_claim(c->unit, &last);
    else
        word(begin_group(c, SLICE("CREATECONSUMER")), args[1]);
    return has_all;
}

static void release(const struct change *c, const struct delivery_state *state)
{
    struct delivered each = {0};
    for (struct slice packed = c->record->args[3]; packed.len > 0;) {
        CHECK(mutate_batch_take(&packed, state, &each));
        struct feed_unit *unit = begin(c, "XNACK");
        word(unit, c->record->args[0]);
        word(unit, SLICE("FAIL"));
        word(unit, SLICE("IDS"));
        number(unit, 1);
        id_word(unit, each.id);
        word(unit, SLICE("RETRYCOUNT"));
        number(unit, (int64_t)(each.deliveries < INT64_MAX ? each.deliveries : INT64_MAX));
        word(unit, SLICE("FORCE"));
    }
}

/* A large stream is not sent anew for a pending entry that nobody can get any more. */
static void deliver(const struct change *c)
{
    struct delivery_state state;
    memcpy(&state, c->record->args[2].ptr, sizeof state);
    if (is_extended(c) && slice_equal(c->record->args[1], STREAM_RELEASED))
        release(c, &state);
    else if (!claim(c, &state) && !tell_is_large(c->entry))
        store(c);
    place_group(c, SLICE("SETID"), state.group);
}

static void settle(const struct change *c)
{
    struct delivered each = {0};
    word(begin(c, "XACK"), c->record->args[0]);
    for (struct slice packed = c->record->args[1]; packed.len > 0;) {
        CHECK(mutate_batch_take(&packed, NULL, &each));
        id_word(c->unit, each.id);
    }
}

/* ---- idempotent producers ---- */

/* Replicas drop receipts and count by themselves. Redis takes no receipt for an entry that is gone. */
static void change_producers(const struct change *c)
{
    const struct slice *args = c->record->args;
    struct stream_entry found;
    if (!is_extended(c)) return;
    if (c->record->op == RECORD_IDMP_LIMITS) {
        const struct stream_idmp_limits limits = mutate_idmp_limits(c->entry);
        word(begin(c, "XCFGSET"), SLICE("IDMP-DURATION"));
        number(c->unit, limits.duration_s);
        word(c->unit, SLICE("IDMP-MAXSIZE"));
        number(c->unit, limits.size);
    } else if (c->record->op == RECORD_RECEIPT_SET) {
        struct stream_id id;
        memcpy(&id, args[2].ptr, sizeof id);
        if (!stream_find(&c->entry->value, id, &found)) return;
        word(begin(c, "XIDMPRECORD"), args[0]);
        word(c->unit, args[1]);
        id_word(c->unit, id);
    }
}

/* ---- the types of modules ---- */

static void say_for_module(void *context, const struct slice *argv, int argc)
{
    const struct change *c = context;
    feed_unit_say(c->unit, c->entry->key.db, argv, argc);
}

static void change_module(struct change c)
{
    const struct record_row *row = record_row_of(c.record->op);
    if (!row->command || !row->command(c.entry, c.record, say_for_module, &c)) store(&c);
}

/* ---- dispatch ---- */

static void say_like(struct feed_unit *unit, const struct store_likeness *like)
{
    turn_to(unit, like->db);
    reply_array(&unit->out, (uint64_t)like->argc + (uint64_t)like->rest_count);
    for (int i = 0; i < like->argc; i++) reply_bulk_slice(&unit->out, like->argv[i]);
    for (int i = 0; i < like->rest_count; i++) reply_bulk_slice(&unit->out, like->rest[i]);
    unit->commands++;
}

enum feed_loss feed_unit_add(struct feed_unit *unit, const struct store_env *env, const struct record *record)
{
    const struct change change = {unit, env->changed, record}, *c = &change;
    const struct slice *args = record->args;
    uint64_t removed_group = unit->removed_group;
    unit->removed_group = 0;
    if (UNLIKELY(env->like != NULL)) {
        if (!env->like->is_told) say_like(unit, env->like);
        env->like->is_told = true;
        return FEED_WHOLE;
    }
    if (record->flags & RECORD_PART) return FEED_WHOLE; /* of what was stored whole */
    switch ((enum record_op)record->op) {
    case RECORD_KEY_DELETE: delete_key(c, env->config); break;
    case RECORD_KEY_EXPIRE: expire_key(c, record_arg_int(record, 0)); break;
    case RECORD_STRING_SET: set_string(c, args[0], record_arg_int(record, 1)); break;
    case RECORD_KEY_STORE:
    case RECORD_STRING_ADD:
    case RECORD_STRING_ADD_FLOAT:
    case RECORD_STRING_JOIN: store(c); break;
    case RECORD_STRING_WRITE:
    case RECORD_STRING_APPEND:
    case RECORD_STRING_BITS: write_string(c); break;
    case RECORD_HASH_SET:
    case RECORD_HASH_EXPIRE:
    case RECORD_HASH_ADD:
    case RECORD_HASH_ADD_FLOAT: change_hash(c); break;
    case RECORD_HASH_REMOVE: word(go_on(c, "HDEL"), args[0]); break;
    case RECORD_SET_ADD: word(go_on(c, "SADD"), args[0]); break;
    case RECORD_SET_REMOVE: word(go_on(c, "SREM"), args[0]); break;
    case RECORD_ZSET_SET:
    case RECORD_ZSET_ADD: set_score(c); break;
    case RECORD_ZSET_REMOVE: word(go_on(c, "ZREM"), args[0]); break;
    case RECORD_LIST_INSERT: insert_element(c); break;
    case RECORD_LIST_SET: set_element(c, record_arg_int(record, 0), args[1]); break;
    case RECORD_LIST_REMOVE: remove_elements(c); break;
    case RECORD_STREAM_APPEND:
        if (UNLIKELY(env->is_late)) return add_late_entry(c);
        add_entry(c, id_of(record), args[1]);
        break;
    case RECORD_STREAM_REMOVE: remove_entry(c); break;
    case RECORD_STREAM_TRIM: trim_stream(c); break;
    case RECORD_STREAM_SET:
        if (record->flags & RECORD_CREATES)
            store(c);
        else
            (env->is_late ? set_stream_back : set_stream)(c);
        break;
    case RECORD_GROUP_SET: set_group(c, removed_group == hash_group(c)); break;
    case RECORD_GROUP_REMOVE:
        begin_group(c, SLICE("DESTROY"));
        unit->removed_group = hash_group(c);
        break;
    case RECORD_GROUP_DELIVER: deliver(c); break;
    case RECORD_GROUP_SETTLE: settle(c); break;
    case RECORD_CONSUMER_REMOVE: word(begin_group(c, SLICE("DELCONSUMER")), args[1]); break;
    case RECORD_RECEIPT_SET:
    case RECORD_RECEIPT_REMOVE:
    case RECORD_IDMP_LIMITS:
    case RECORD_IDMP_COUNTS: change_producers(c); break;
    case RECORD_FIRST_OF_MODULES ... RECORD_OP_COUNT - 1: change_module(change); break;
    case RECORD_FLUSH:
    case RECORD_SWAP: return FEED_REPLACED;
    case RECORD_MESSAGE:
    case RECORD_HEARD:
    case RECORD_OP_COUNT: break;
    }
    return FEED_WHOLE;
}

void feed_unit_say(struct feed_unit *unit, int db, const struct slice *argv, int argc)
{
    if (db == FEED_ANY_DB)
        feed_unit_end(unit);
    else
        turn_to(unit, (uint8_t)db);
    reply_array(&unit->out, (uint64_t)argc);
    for (int i = 0; i < argc; i++) reply_bulk_slice(&unit->out, argv[i]);
    unit->commands++;
}
