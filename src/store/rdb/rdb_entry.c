/* Keys and their values in serialised form (contract in rdb_entry.h).
 *
 * Reading builds the value apart from the key (store/mutate/build.h), because a payload may turn out to be
 * bad only after much of it was read; the finished value then takes the place of what the key held.
 */
#include "store/rdb/rdb_entry.h"

#include "base/number.h"
#include "store/mutate/build.h"
#include "store/mutate/mutate.h"
#include "store/mutate/mutate_hash.h"
#include "store/mutate/mutate_producers.h"
#include "store/mutate/mutate_set.h"
#include "store/mutate/mutate_zset.h"
#include "store/rdb/rdb_module.h"
#include "store/rdb/rdb_stream.h"
#include "types/hash.h"
#include "types/list.h"
#include "types/set.h"

#include <math.h>
#include <stdlib.h>

/* First versions of the forms that we write. */
#define VERSION_PLAIN           6
#define VERSION_ZSET_2          8
#define VERSION_FIELD_DEADLINES 12

/* ---- writing ---- */

static void write_list(struct rdb_writer *w, const struct value *list)
{
    struct list_iter iter;
    struct slice element;
    for (list_iter_seek(list, 0, &iter); list_iter_next(&iter, &element);)
        rdb_write_string(w, element.ptr, element.len);
}

static void write_set(struct rdb_writer *w, const struct value *set)
{
    struct set_iter iter;
    struct slice member;
    for (set_iter_begin(&iter, set); set_iter_next(&iter, &member);)
        rdb_write_string(w, member.ptr, member.len);
}

/* From the highest to the lowest, as Redis does: its skip list is then built at its head. */
static void write_zset(struct rdb_writer *w, const struct value *zset)
{
    struct zset_iter iter;
    struct slice member;
    double score;
    for (zset_iter_seek(zset, zset_count(zset), &iter); zset_iter_prev(&iter, &member, &score);) {
        rdb_write_string(w, member.ptr, member.len);
        rdb_write_double(w, score);
    }
}

/* `earliest_ms` is INT64_MAX if no field has a deadline. */
static void write_hash_head(struct rdb_writer *w, const struct slice *name, int64_t earliest_ms,
                            uint64_t count)
{
    const bool deadlines = earliest_ms != INT64_MAX;
    const bool behind = deadlines && w->version == RDB_FILE_VERSION_VALKEY, before = deadlines && !behind;
    rdb_write_type(w, before ? RDB_HASH_METADATA : behind ? RDB_HASH_METADATA_PRE_GA : RDB_HASH, name);
    if (before) rdb_write_u64(w, (uint64_t)earliest_ms);
    rdb_write_len(w, count);
}

/* Those that are not due at `now_ms`. */
static void write_fields(struct rdb_writer *w, const struct value *hash, int64_t earliest_ms, int64_t now_ms)
{
    const bool deadlines = earliest_ms != INT64_MAX;
    const bool behind = deadlines && w->version == RDB_FILE_VERSION_VALKEY, before = deadlines && !behind;
    struct hash_iter iter;
    struct hash_field field;
    for (hash_iter_begin(&iter, hash); hash_iter_next(&iter, &field);) {
        if (hash_field_is_due(&field, now_ms)) continue;
        bool has = field.deadline_ms != HASH_NO_DEADLINE;
        if (before) rdb_write_len(w, has ? (uint64_t)(field.deadline_ms - earliest_ms) + 1 : 0);
        rdb_write_string(w, field.field.ptr, field.field.len);
        rdb_write_string(w, field.value.ptr, field.value.len);
        if (behind) rdb_write_u64(w, (uint64_t)(has ? field.deadline_ms : RDB_NO_DEADLINE));
    }
}

/* Fields whose deadline has passed are not written, unless nothing would be
 * left, or deadlines do not pass. */
uint16_t rdb_object_write_hash(struct rdb_writer *w, const struct slice *name, const struct entry *entry)
{
    const struct value *hash = &entry->value;
    const struct store_env *env = entry->partition->env;
    int64_t earliest_ms = INT64_MAX, now_ms = env->expiry_paused ? INT64_MIN : env->now_ms;
    uint64_t due = 0;
    struct hash_iter iter;
    struct hash_field field;
    bool some = hash_count_deadlines(hash) > 0;
    for (hash_iter_begin(&iter, hash); some && hash_iter_next(&iter, &field);) {
        if (hash_field_is_due(&field, now_ms))
            due++;
        else if (field.deadline_ms != HASH_NO_DEADLINE && field.deadline_ms < earliest_ms)
            earliest_ms = field.deadline_ms;
    }
    if (due == hash_count(hash)) {
        due = 0;
        now_ms = INT64_MIN;
        earliest_ms = hash_earliest_ms(hash);
    }
    write_hash_head(w, name, earliest_ms, hash_count(hash) - due);
    write_fields(w, hash, earliest_ms, now_ms);
    return earliest_ms != INT64_MAX ? VERSION_FIELD_DEADLINES : VERSION_PLAIN;
}

/* Of a list, set or sorted set. */
static void write_head(struct rdb_writer *w, const struct slice *name, enum item_type type, uint64_t count)
{
    rdb_write_type(w, type == ITEM_LIST ? RDB_LIST : type == ITEM_SET ? RDB_SET : RDB_ZSET_2, name);
    rdb_write_len(w, count);
}

static void write_elements(struct rdb_writer *w, const struct entry *entry)
{
    const enum item_type type = item_type(entry->item);
    (type == ITEM_LIST ? write_list : type == ITEM_SET ? write_set : write_zset)(w, &entry->value);
}

uint16_t rdb_object_write_string(struct rdb_writer *w, const struct slice *name, const struct entry *entry)
{
    char scratch[NUMBER_I64_MAX + 1];
    const struct slice text = entry_string(entry, scratch);
    rdb_write_type(w, RDB_STRING, name);
    rdb_write_string(w, text.ptr, text.len);
    return VERSION_PLAIN;
}

uint16_t rdb_object_write_elements(struct rdb_writer *w, const struct slice *name, const struct entry *entry)
{
    write_head(w, name, item_type(entry->item), entry_count(entry));
    write_elements(w, entry);
    return item_type(entry->item) == ITEM_ZSET ? VERSION_ZSET_2 : VERSION_PLAIN;
}

uint16_t rdb_object_write_stream(struct rdb_writer *w, const struct slice *name, const struct entry *entry)
{
    return rdb_stream_write(w, name, &entry->value, mutate_idmp_defaults(entry->partition->env));
}

void rdb_object_write(struct rdb_writer *w, const struct slice *name, const struct entry *entry,
                      uint16_t *version)
{
    const uint16_t needs = entry_type(entry)->rdb_write(w, name, entry);
    if (*version < needs) *version = needs;
}

void rdb_object_save_head(struct rdb_file_writer *file, const struct entry *entry)
{
    const int64_t deadline_ms = item_deadline(entry->item);
    rdb_file_write_head(file, entry->key.db, deadline_ms == ITEM_NO_DEADLINE ? RDB_NO_DEADLINE : deadline_ms);
}

void rdb_object_save(struct rdb_file_writer *file, const struct entry *entry)
{
    uint16_t version = 0;
    struct slice name = item_key(entry->item);
    rdb_object_save_head(file, entry);
    rdb_object_write(&file->out, &name, entry, &version);
}

void rdb_parts_count(struct rdb_parts *parts, const struct entry *part)
{
    const struct value *value = &part->value;
    struct stream_entry first;
    CHECK(item_type(part->item) == parts->type);
    if (parts->type == ITEM_HASH && hash_count_deadlines(value) &&
        hash_earliest_ms(value) < parts->earliest_ms)
        parts->earliest_ms = hash_earliest_ms(value);
    if (parts->type == ITEM_STREAM) {
        if (!parts->count && stream_first(value, &first)) parts->first_id = first.id;
        parts->chunks += stream_chunks(value);
    }
    parts->count += entry_count(part);
}

void rdb_parts_begin(struct rdb_file_writer *file, const struct rdb_parts *parts, const struct entry *key)
{
    const struct slice name = item_key(key->item);
    rdb_object_save_head(file, key);
    if (parts->type == ITEM_STREAM)
        rdb_stream_write_head(&file->out, &name, &parts->groups->value, parts->chunks);
    else if (parts->type == ITEM_HASH)
        write_hash_head(&file->out, &name, parts->earliest_ms, parts->count);
    else
        write_head(&file->out, &name, parts->type, parts->count);
}

void rdb_parts_write(struct rdb_writer *w, const struct rdb_parts *parts, const struct entry *part)
{
    if (parts->type == ITEM_STREAM)
        rdb_stream_write_entries(w, &part->value);
    else if (parts->type == ITEM_HASH)
        write_fields(w, &part->value, parts->earliest_ms, INT64_MIN);
    else
        write_elements(w, part);
}

void rdb_parts_end(struct rdb_writer *w, const struct rdb_parts *parts)
{
    if (parts->type != ITEM_STREAM) return;
    rdb_stream_write_end(w, &parts->groups->value, parts->count, parts->first_id,
                         mutate_idmp_defaults(parts->groups->partition->env));
}

char *rdb_object_dump_as(const struct entry *entry, bool compress, size_t *len)
{
    struct rdb_writer w;
    uint16_t version = 0;
    rdb_writer_init(&w, compress);
    rdb_object_write(&w, NULL, entry, &version);
    rdb_write_footer(&w, version);
    if (w.failed) {
        rdb_writer_free(&w);
        return NULL;
    }
    *len = rdb_writer_len(&w);
    return w.begin;
}

char *rdb_object_dump(const struct entry *entry, size_t *len)
{
    return rdb_object_dump_as(entry, false, len);
}

/* ---- reading ---- */

struct restoring {
    struct build *build; /* unless it is a string */
    struct entry *entry;
    enum rdb_kind kind;
    uint64_t count_hint;
    int64_t deadline_ms;
    uint64_t room_bytes; /* 0: no bound */
    bool begun, is_disposable;
    enum { RESTORE, RESTORE_EXACT, CHECK_ONLY } purpose;
    bool negative_zero; /* was seen */
};

static int as_rdb_result(int value_result)
{
    return value_result == VALUE_OK ? RDB_OK : RDB_NO_MEMORY;
}

static void begin_build(struct restoring *r, enum item_type type)
{
    build_begin(r->build, r->entry->partition, type, value_type_of(type)->empty_area,
                value_type_of(type)->free);
    r->begun = true;
}

static int restore_begin(void *context, enum rdb_kind kind, uint64_t count_hint)
{
    static const enum item_type types[] = {[RDB_KIND_LIST] = ITEM_LIST,
                                           [RDB_KIND_SET] = ITEM_SET,
                                           [RDB_KIND_ZSET] = ITEM_ZSET,
                                           [RDB_KIND_HASH] = ITEM_HASH};
    struct restoring *r = context;
    r->kind = kind;
    r->count_hint = count_hint;
    if (kind == RDB_KIND_STRING) return RDB_OK;
    begin_build(r, types[kind]);
    /* Which of the encodings it is shows at the end, and only one of them would change a -0.0 on the way. */
    if (kind == RDB_KIND_ZSET) zset_encoding_skiplist(&r->build->value);
    return RDB_OK;
}

/* The payload is known to end behind the string. */
static int restore_string(void *context, struct slice value)
{
    struct restoring *r = context;
    if (r->purpose == CHECK_ONLY) return RDB_OK;
    return as_rdb_result(mutate_string_set(r->entry, value, r->deadline_ms));
}

static int restore_element(void *context, struct slice element)
{
    struct restoring *r = context;
    struct value *value = &r->build->value;
    if (r->kind == RDB_KIND_LIST) return as_rdb_result(list_push(value, LIST_TAIL, &element, 1));
    struct set_config config = mutate_set_config(r->entry->partition->env);
    if (set_count(value) == 0) set_prepare(value, &config, element, r->count_hint ? r->count_hint : 1);
    bool added;
    if (set_add(value, &config, element, &added) != VALUE_OK) return RDB_NO_MEMORY;
    return added ? RDB_OK : RDB_CORRUPT;
}

static int restore_member(void *context, struct slice member, double score)
{
    struct restoring *r = context;
    struct zset_limits limits = mutate_zset_limits_in(r->entry->partition);
    struct zset_outcome outcome;
    if (score == 0 && signbit(score)) r->negative_zero = true;
    if (zset_set(&r->build->value, &limits, member, score, &outcome) != VALUE_OK) return RDB_NO_MEMORY;
    return outcome.existed ? RDB_CORRUPT : RDB_OK;
}

static int restore_field(void *context, struct slice field, struct slice value, int64_t deadline_ms)
{
    struct restoring *r = context;
    const struct store_env *env = r->entry->partition->env;
    if (deadline_ms == RDB_NO_DEADLINE)
        deadline_ms = HASH_NO_DEADLINE;
    else if (deadline_ms < env->now_ms && !env->expiry_paused)
        return RDB_OK;
    struct hash_config config = mutate_hash_config(env);
    bool created;
    if (hash_set(&r->build->value, &config, field, value, deadline_ms, &created) != VALUE_OK)
        return RDB_NO_MEMORY;
    return created ? RDB_OK : RDB_CORRUPT;
}

static int restore_module(struct restoring *r, struct rdb_reader *reader)
{
    const struct store_env *env = r->entry->partition->env;
    struct rdb_module module;
    TRY(rdb_module_read_id(reader, &module));
    if (!module.format) return RDB_UNSUPPORTED;
    r->room_bytes = UINT64_MAX; /* its memory is already accounted for */
    begin_build(r, module.type);
    r->kind = RDB_KIND_MODULE;
    reader->is_disposable = r->is_disposable;
    TRY(module.format->read(reader, module.version, &r->build->value, env));
    return rdb_module_read_end(reader);
}

static int restore_whole(void *context, enum rdb_type type, struct rdb_reader *reader)
{
    struct restoring *r = context;
    if (type == RDB_MODULE_2) return restore_module(r, reader);
    begin_build(r, ITEM_STREAM);
    r->kind = RDB_KIND_STREAM;
    const struct store_env *env = r->entry->partition->env;
    return rdb_stream_read(reader, type, mutate_stream_chunk_entries(env), mutate_idmp_defaults(env),
                           &r->build->value);
}

/* The encoding that the thresholds allow to a value that came as a whole. */
static void settle(struct restoring *r)
{
    const struct store_env *env = r->entry->partition->env;
    struct zset_limits limits = mutate_zset_limits(env);
    if (r->kind == RDB_KIND_LIST)
        list_encoding_settle(&r->build->value, (int)env->config->list_max_listpack_size);
    else if (r->kind == RDB_KIND_ZSET && !(r->purpose == RESTORE_EXACT && r->negative_zero))
        zset_encoding_settle(&r->build->value, &limits);
}

#define AS_DUMPED (-1) /* in place of a type: the bytes are a payload, footer included */

static int read_value(struct slice bytes, int type, const struct rdb_visitor *visitor)
{
    size_t used;
    if (type == AS_DUMPED) return rdb_read_dump(bytes.ptr, bytes.len, visitor);
    int result = rdb_read_value((uint8_t)type, bytes.ptr, bytes.len, visitor, &used);
    return result == RDB_OK && used != bytes.len ? RDB_CORRUPT : result;
}

static int restore_as(struct restoring r, struct slice bytes, int type)
{
    struct build build;
    struct entry *entry = r.entry;
    r.build = &build;
    struct rdb_visitor visitor = {
        &r, restore_begin, restore_string, restore_element, restore_member, restore_field, restore_whole, 0};
    if (r.room_bytes) visitor.room_bytes = &r.room_bytes;
    int result = read_value(bytes, type, &visitor);
    if (!r.begun) return result;
    if (r.purpose == CHECK_ONLY) {
        build_drop(&build);
        return result;
    }
    if (result == RDB_OK && r.kind == RDB_KIND_HASH && hash_count(&build.value) == 0) {
        /* All its fields have expired. */
        build_drop(&build);
        return entry->item ? as_rdb_result(mutate_key_delete(entry, RECORD_OVERWRITTEN)) : RDB_OK;
    }
    if (result == RDB_OK) {
        settle(&r);
        result = as_rdb_result(build_store_until(&build, entry, r.deadline_ms));
    }
    if (result != RDB_OK) build_drop(&build);
    return result;
}

static int restore(struct entry *entry, struct slice bytes, int type, int64_t deadline_ms, int purpose)
{
    return restore_as((struct restoring){.entry = entry, .deadline_ms = deadline_ms, .purpose = purpose},
                      bytes, type);
}

int rdb_object_consume(struct entry *entry, uint8_t type, struct slice value, int64_t deadline_ms,
                       bool only_checks)
{
    const struct restoring r = {.entry = entry,
                                .deadline_ms = deadline_ms,
                                .is_disposable = true,
                                .purpose = only_checks ? CHECK_ONLY : RESTORE};
    return restore_as(r, value, type);
}

int rdb_object_restore(struct entry *entry, struct slice payload, int64_t deadline_ms)
{
    return restore(entry, payload, AS_DUMPED, deadline_ms, RESTORE);
}

int rdb_object_restore_exact(struct entry *entry, struct slice payload, int64_t deadline_ms)
{
    return restore(entry, payload, AS_DUMPED, deadline_ms, RESTORE_EXACT);
}

int rdb_object_consume_exact(struct entry *entry, struct slice payload, int64_t deadline_ms)
{
    const struct restoring r = {
        .entry = entry, .deadline_ms = deadline_ms, .is_disposable = true, .purpose = RESTORE_EXACT};
    return restore_as(r, payload, AS_DUMPED);
}

int rdb_object_restore_within(struct entry *entry, struct slice payload, int64_t deadline_ms,
                              bool only_checks, uint64_t room_bytes)
{
    struct restoring r = {.entry = entry, .deadline_ms = deadline_ms, .room_bytes = room_bytes};
    r.purpose = only_checks ? CHECK_ONLY : RESTORE;
    return restore_as(r, payload, AS_DUMPED);
}

int rdb_object_check_value(struct partition *partition, uint8_t type, struct slice value)
{
    return restore(&(struct entry){.partition = partition}, value, type, ITEM_NO_DEADLINE, CHECK_ONLY);
}

int rdb_object_load(struct entry *entry, uint8_t type, struct slice value, int64_t deadline_ms)
{
    return restore(entry, value, type, deadline_ms, RESTORE);
}

/* ---- a whole partition ---- */

struct names {
    char *bytes; /* u32 length and name, one after the other */
    size_t len, capacity;
    bool failed;
};

static void collect_name(void *context, struct entry *entry)
{
    struct names *names = context;
    struct slice name = item_key(entry->item);
    uint32_t len = (uint32_t)name.len;
    size_t need = names->len + sizeof len + len;
    if (need > names->capacity) {
        size_t capacity = need * 2;
        char *bytes = realloc(names->bytes, capacity);
        if (bytes == NULL) names->failed = true;
        if (bytes == NULL) return;
        names->bytes = bytes;
        names->capacity = capacity;
    }
    memcpy(names->bytes + names->len, &len, sizeof len);
    if (len) memcpy(names->bytes + names->len + sizeof len, name.ptr, len);
    names->len = need;
}

static int reload_key(struct partition *partition, struct slice name, uint8_t db)
{
    struct entry entry;
    struct key key = {.name = name, .hash = key_hash(partition->env, name), .db = db};
    if (!entry_find(&entry, partition, &key)) return RDB_OK;
    size_t len;
    char *payload = rdb_object_dump(&entry, &len);
    if (payload == NULL) return RDB_NO_MEMORY;
    int result = rdb_object_restore(&entry, (struct slice){payload, len}, item_deadline(entry.item));
    free(payload);
    return result;
}

static int reload_database(struct partition *partition, uint8_t db)
{
    struct names names = {0};
    int result = RDB_OK;
    uint64_t cursor = 0;
    do cursor = partition_scan(partition, db, cursor, collect_name, &names);
    while (cursor != 0);
    if (names.failed) result = RDB_NO_MEMORY;
    for (size_t at = 0; at < names.len;) {
        uint32_t len;
        memcpy(&len, names.bytes + at, sizeof len);
        int one = reload_key(partition, (struct slice){names.bytes + at + sizeof len, len}, db);
        if (result == RDB_OK) result = one;
        at += sizeof len + len;
    }
    free(names.bytes);
    return result;
}

int rdb_partition_reload(struct partition *partition)
{
    int result = RDB_OK;
    for (int db = 0; db < partition->databases; db++) {
        int one = reload_database(partition, (uint8_t)db);
        if (result == RDB_OK) result = one;
    }
    return result;
}
