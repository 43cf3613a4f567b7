/* Routes the records of sliced collections to their slices. See slicer.h. */
#include "persist/shard/slicer.h"

#include <errno.h>
#include <stdlib.h>

#include "base/number.h"
#include "persist/shard/rdb_output.h"
#include "store/internal.h"
#include "store/mutate/mutate.h"
#include "store/replay/tell.h"
#include "store/type/type.h"

#define HASHED_SLICES 64 /* a slice may have 1/64 of maxmemory, which is also the most that a key has */

struct stub {
    uint64_t secret, index;
};

/* ---- slices ---- */

static void free_slice(struct slicer *slicer, struct slicer_slice *slice)
{
    slicer->unwritten_bytes -= buffer_len(&slice->unwritten);
    buffer_free(&slice->unwritten);
    buffer_free(&slice->extents);
    buffer_free(&slice->name);
    if (!slice->inner) return;
    for (size_t i = 0; i < slice->inner->slice_count; i++) free_slice(slicer, &slice->inner->slices[i]);
    free(slice->inner->slices);
    free(slice->inner);
}

bool slicer_insert_slice(struct sliced *key, size_t index)
{
    struct slicer_slice *slices = realloc(key->slices, (key->slice_count + 1) * sizeof *slices);
    if (!slices) return false;
    memmove(&slices[index + 1], &slices[index], (key->slice_count - index) * sizeof *slices);
    slices[index] = (struct slicer_slice){0};
    key->slices = slices;
    key->slice_count++;
    return true;
}

void slicer_remove_slice(struct slicer *slicer, struct sliced *key, size_t index)
{
    free_slice(slicer, &key->slices[index]);
    key->slice_count--;
    memmove(&key->slices[index], &key->slices[index + 1], (key->slice_count - index) * sizeof *key->slices);
}

static void flush_slice(struct slicer *slicer, struct slicer_slice *slice)
{
    const struct slicer_extent extent = {slicer->file_bytes, buffer_len(&slice->unwritten)};
    for (size_t i = 0; slice->inner && i < slice->inner->slice_count; i++)
        flush_slice(slicer, &slice->inner->slices[i]);
    if (!extent.len) return;
    rdb_output_append_to(slicer->output, slicer->file, &slicer->file_bytes,
                         (struct slice){slice->unwritten.begin, extent.len});
    buffer_append(&slice->extents, &extent, sizeof extent);
    buffer_free(&slice->unwritten);
}

static void flush_all(struct slicer *slicer)
{
    for (struct sliced *key = slicer->keys; key < slicer->keys + slicer->key_count; key++) {
        for (size_t i = 0; i < key->slice_count; i++) flush_slice(slicer, &key->slices[i]);
        flush_slice(slicer, &key->groups);
    }
    slicer->unwritten_bytes = 0;
}

void slicer_note_appended(struct slicer *slicer, struct slicer_slice *slice, size_t len)
{
    slice->bytes += len;
    slicer->unwritten_bytes += len;
    if (slicer->unwritten_bytes > slicer->slice_bytes / 2) flush_all(slicer);
}

/* A slice is loaded as the key "" of partition 0, and may be empty between two of its records. */
enum apply_result slicer_append(struct slicer *slicer, struct slicer_slice *slice,
                                const struct record *record)
{
    struct record bare = {.sequence = 1,
                          .key = SLICE(""),
                          .op = record->op,
                          .flags = RECORD_CREATES,
                          .args_count = record->args_count};
    memcpy(bare.args, record->args, sizeof bare.args);
    if (!buffer_room(&slice->unwritten, record_size_max(&bare))) return APPLY_NO_MEMORY;
    const size_t len = record_encode(&bare, (uint8_t *)slice->unwritten.at);
    slice->unwritten.at += len;
    slicer_note_appended(slicer, slice, len);
    return APPLY_DONE;
}

/* ---- lists ---- */

size_t slicer_find_element(const struct sliced *key, int64_t *index)
{
    size_t i = key->slice_count - 1;
    const int64_t before_last = (int64_t)(key->count - key->slices[i].count);
    if (*index >= before_last) {
        *index -= before_last;
        return i;
    }
    for (i = 0; *index >= (int64_t)key->slices[i].count; i++) *index -= (int64_t)key->slices[i].count;
    return i;
}

static enum apply_result insert_element(struct slicer *slicer, struct sliced *key, struct record record)
{
    int64_t index = record_arg_int(&record, 0);
    if (index < 0) index += (int64_t)key->count + 1;
    if (index < 0 || index > (int64_t)key->count) return APPLY_CORRUPT;
    const bool is_at_end = index == 0 || index == (int64_t)key->count;
    size_t i = key->slice_count ? slicer_find_element(key, &index) : 0;
    if (!key->slice_count || (is_at_end && key->slices[i].bytes >= slicer->slice_bytes)) {
        i += index > 0;
        index = 0;
        if (!slicer_insert_slice(key, i)) return APPLY_NO_MEMORY;
    }
    key->count++;
    key->slices[i].count++;
    record.args[0] = record_int(&index);
    return slicer_append(slicer, &key->slices[i], &record);
}

static enum apply_result remove_elements(struct slicer *slicer, struct sliced *key, int64_t first,
                                         int64_t count)
{
    enum apply_result result = APPLY_DONE;
    if (count <= 0 || count > (int64_t)key->count - first) return APPLY_CORRUPT;
    while (count > 0 && result == APPLY_DONE) {
        int64_t index = first;
        const size_t i = slicer_find_element(key, &index);
        struct slicer_slice *slice = &key->slices[i];
        const int64_t removed = count < (int64_t)slice->count - index ? count : (int64_t)slice->count - index;
        const struct record record = {
            .op = RECORD_LIST_REMOVE, .args = {record_int(&index), record_int(&removed)}, .args_count = 2};
        count -= removed;
        key->count -= (uint64_t)removed;
        slice->count -= (uint64_t)removed;
        if (slice->count)
            result = slicer_append(slicer, slice, &record);
        else
            slicer_remove_slice(slicer, key, i);
    }
    return result;
}

static enum apply_result route_list(struct slicer *slicer, struct sliced *key, struct record record)
{
    if (record.op == RECORD_LIST_INSERT) return insert_element(slicer, key, record);
    int64_t index = record_arg_int(&record, 0);
    if (index < 0) index += (int64_t)key->count;
    if (index < 0 || index >= (int64_t)key->count) return APPLY_CORRUPT;
    if (record.op == RECORD_LIST_REMOVE)
        return remove_elements(slicer, key, index, record_arg_int(&record, 1));
    const size_t i = slicer_find_element(key, &index);
    record.args[0] = record_int(&index);
    return slicer_append(slicer, &key->slices[i], &record);
}

/* ---- streams ---- */

static enum apply_result route_entry(struct slicer *slicer, struct sliced *key, const struct record *record)
{
    struct stream_state *state = &key->state;
    struct stream_id id;
    memcpy(&id, record->args[0].ptr, sizeof id);
    const bool is_highest = record->op == RECORD_STREAM_APPEND && stream_id_compare(id, key->highest_id) > 0;
    if (!key->slice_count || (is_highest && key->slices[key->slice_count - 1].bytes >= slicer->slice_bytes)) {
        if (!slicer_insert_slice(key, key->slice_count)) return APPLY_NO_MEMORY;
        key->slices[key->slice_count - 1].first_id = id;
    }
    if (is_highest) key->highest_id = id;
    size_t i = key->slice_count - 1;
    while (i > 0 && stream_id_compare(id, key->slices[i].first_id) < 0) i--;
    if (record->op == RECORD_STREAM_APPEND) {
        state->added++;
        if (stream_id_compare(id, state->last) > 0) state->last = id;
    } else if (record->op == RECORD_STREAM_TRIM) {
        for (; i > 0; i--) slicer_remove_slice(slicer, key, 0);
    } else if (record_arg_int(record, 1) && stream_id_compare(id, state->max_deleted) > 0) {
        state->max_deleted = id;
    }
    return slicer_append(slicer, &key->slices[i], record);
}

static enum apply_result route_stream(struct slicer *slicer, struct sliced *key, const struct record *record)
{
    if (record->op < RECORD_STREAM_SET) return route_entry(slicer, key, record);
    if (record->op != RECORD_STREAM_SET) return slicer_append(slicer, &key->groups, record);
    memcpy(&key->state, record->args[0].ptr, sizeof key->state);
    return APPLY_DONE;
}

/* ---- any collection ---- */

/* ITEM_STRING: the record is not about the inside of a collection that can be sliced. */
static enum item_type type_of(enum record_op op)
{
    const enum item_type type = record_op_type(op);
    return type <= ITEM_STREAM || type_registry[type].slicer ? type : ITEM_STRING;
}

static enum apply_result route(struct slicer *slicer, const struct partition *partition, struct sliced *key,
                               const struct record *record)
{
    if (type_of(record->op) != key->type || !record_is_well_formed(record)) return APPLY_CORRUPT;
    if (key->type == ITEM_LIST) return route_list(slicer, key, *record);
    if (key->type == ITEM_STREAM) return route_stream(slicer, key, record);
    const struct slicer_type *type = type_registry[key->type].slicer;
    if (type) return type->route(slicer, partition, key, record);
    while (key->slice_count < HASHED_SLICES)
        if (!slicer_insert_slice(key, key->slice_count)) return APPLY_NO_MEMORY;
    const struct slice name = record->args[0];
    return slicer_append(slicer, &key->slices[crc32c(0, name.ptr, name.len) % HASHED_SLICES], record);
}

struct moving {
    struct slicer *slicer;
    struct sliced *key;
    enum apply_result result;
};

static void move_element(void *context, struct entry *entry, enum record_op op, const struct slice *args,
                         int args_count)
{
    struct moving *moving = context;
    struct record record = {.op = (uint8_t)op, .args_count = (uint8_t)args_count};
    if (moving->result != APPLY_DONE || type_of(op) == ITEM_STRING) return;
    memcpy(record.args, args, (size_t)args_count * sizeof *args);
    moving->result = route(moving->slicer, entry->partition, moving->key, &record);
}

static void open_file(struct slicer *slicer)
{
    struct io *io = slicer->output->io;
    io_entropy(io, &slicer->secret, sizeof slicer->secret);
    slicer->file = io_scratch_open(io, slicer->directory);
    rdb_output_check(slicer->output, slicer->file ? 0 : -ENOMEM);
}

static enum apply_result move_to_disk(struct slicer *slicer, struct entry *entry)
{
    struct sliced *keys = realloc(slicer->keys, (slicer->key_count + 1) * sizeof *keys);
    if (!keys) return APPLY_NO_MEMORY;
    slicer->keys = keys;
    if (!slicer->key_count) open_file(slicer);
    const struct stub stub = {slicer->secret, slicer->key_count++};
    struct moving moving = {slicer, &keys[stub.index], APPLY_DONE};
    *moving.key = (struct sliced){.type = item_type(entry->item)};
    const struct slicer_type *type = type_registry[moving.key->type].slicer;
    if (type && type->move)
        moving.result = type->move(slicer, moving.key, entry);
    else
        tell_elements(entry, move_element, &moving);
    if (moving.result != APPLY_DONE) return moving.result;
    const struct slice value = {(const char *)&stub, sizeof stub};
    return mutate_string_set(entry, value, item_deadline(entry->item)) == VALUE_OK ? APPLY_DONE
                                                                                   : APPLY_NO_MEMORY;
}

struct sliced *slicer_find(const struct slicer *slicer, const struct entry *entry)
{
    char digits[NUMBER_I64_MAX + 1];
    struct stub stub;
    if (!slicer->key_count || item_type(entry->item) != ITEM_STRING) return NULL;
    const struct slice value = entry_string(entry, digits);
    if (value.len != sizeof stub) return NULL;
    memcpy(&stub, value.ptr, sizeof stub);
    return stub.secret == slicer->secret && stub.index < slicer->key_count ? &slicer->keys[stub.index] : NULL;
}

/* Sets *found if the record's key is sliced, which it may become here. */
static enum apply_result find_or_slice(struct slicer *slicer, struct partition *partition,
                                       const struct record *record, struct sliced **found)
{
    struct key key = {.name = record->key, .hash = key_hash(partition->env, record->key)};
    struct entry entry;
    if (!partition_database_of(partition, record->keyspace, &key.db) || !entry_find(&entry, partition, &key))
        return APPLY_DONE;
    const struct slicer_type *type = type_registry[type_of(record->op)].slicer;
    if (type && type->replaces_value && type->replaces_value(record))
        return slicer_find(slicer, &entry) ? type->unslice(&entry) : APPLY_DONE;
    *found = slicer_find(slicer, &entry);
    if (item_type(entry.item) != type_of(record->op) || entry_memory(&entry) <= slicer->slice_bytes)
        return APPLY_DONE;
    const enum apply_result result = move_to_disk(slicer, &entry);
    if (result == APPLY_DONE) *found = &slicer->keys[slicer->key_count - 1];
    while (partition_free_some(partition, UINT32_MAX)) continue;
    return result;
}

static enum apply_result divert(struct record_diverter *diverter, struct applier *applier,
                                struct partition *partition, const struct record *record)
{
    struct slicer *slicer = (struct slicer *)diverter;
    uint64_t *applied = &applier->applied[partition->id];
    const bool may_be_large = slicer->key_count || partition_memory(partition) > slicer->slice_bytes;
    if (!may_be_large || type_of(record->op) == ITEM_STRING || record->sequence != *applied + 1)
        return record_apply(applier, partition, record);
    struct sliced *key = NULL;
    const bool was_paused = partition->env->expiry_paused;
    partition->env->expiry_paused = true;
    enum apply_result result = find_or_slice(slicer, partition, record, &key);
    partition->env->expiry_paused = was_paused;
    if (result != APPLY_DONE) return result;
    if (!key) return record_apply(applier, partition, record);
    result = route(slicer, partition, key, record);
    if (result == APPLY_DONE) *applied = record->sequence;
    return result;
}

struct record_diverter *slicer_begin(struct slicer *slicer, uint64_t room_bytes)
{
    CHECK(!slicer->key_count && !slicer->file);
    slicer->diverter.apply = divert;
    slicer->slice_bytes = room_bytes / 2;
    return room_bytes == UINT64_MAX ? NULL : &slicer->diverter;
}

void slicer_end(struct slicer *slicer)
{
    for (size_t k = 0; k < slicer->key_count; k++) {
        struct sliced *key = &slicer->keys[k];
        for (size_t i = 0; i < key->slice_count; i++) free_slice(slicer, &key->slices[i]);
        free_slice(slicer, &key->groups);
        free(key->slices);
    }
    CHECK(slicer->unwritten_bytes == 0);
    free(slicer->keys);
    if (slicer->file) slicer->file->close(slicer->file);
    slicer->file = NULL;
    slicer->keys = NULL;
    slicer->key_count = slicer->file_bytes = 0;
}
