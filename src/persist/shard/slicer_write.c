/* Writes a sliced collection as one RDB value. See slicer.h. */
#include <errno.h>
#include <stdlib.h>

#include "persist/shard/rdb_output.h"
#include "persist/shard/slicer.h"
#include "store/mutate/mutate_stream.h"
#include "store/rdb/rdb_entry.h"
#include "store/type/type.h"

static void apply_records(struct slicer *slicer, void *context, const char *bytes, size_t len)
{
    struct partition *partition = context;
    struct applier applier;
    struct record record;
    for (size_t at = 0; at < len && !rdb_output_error(slicer->output);) {
        const int64_t used = record_decode((const uint8_t *)bytes + at, len - at, &record);
        const bool is_good = used > 0 && record.partition == partition->id;
        applier_start(&applier, partition->id, 0);
        const enum apply_result result = is_good ? record_apply(&applier, partition, &record) : APPLY_GAP;
        /* What a trim removes may all have been in the slices before. */
        const bool trims_nothing = result == APPLY_CORRUPT && record.op == RECORD_STREAM_TRIM;
        if (result != APPLY_DONE && !trims_nothing)
            rdb_output_check(slicer->output, result == APPLY_NO_MEMORY ? -ENOMEM : -EIO);
        at += (size_t)used;
    }
    while (partition_free_some(partition, UINT32_MAX)) continue;
}

void slicer_read(struct slicer *slicer, const struct slicer_slice *slice,
                 void (*take)(struct slicer *slicer, void *context, const char *bytes, size_t len),
                 void *context)
{
    struct rdb_output *output = slicer->output;
    struct slicer_extent extent;
    if (slice->extents.failed) rdb_output_check(output, -ENOMEM);
    for (size_t at = 0; at < buffer_len(&slice->extents) && !rdb_output_error(output); at += sizeof extent) {
        memcpy(&extent, slice->extents.begin + at, sizeof extent);
        char *bytes = malloc(extent.len);
        if (bytes && slicer->file->read(slicer->file, extent.at, bytes, extent.len))
            take(slicer, context, bytes, extent.len);
        else
            rdb_output_check(output, bytes ? -EIO : -ENOMEM);
        free(bytes);
    }
    take(slicer, context, slice->unwritten.begin, buffer_len(&slice->unwritten));
}

bool slicer_load(struct slicer *slicer, const struct partition *model, const struct slicer_slice *slice,
                 const struct stream_state *state, struct slicer_loaded *out)
{
    const struct key key = {.name = SLICE(""), .hash = key_hash(model->env, SLICE(""))};
    if (!partition_init(&out->partition, 0, 1, slicer->memory, model->limit_bytes)) {
        rdb_output_check(slicer->output, -ENOMEM);
        return false;
    }
    partition_hold(&out->partition, model->env);
    entry_find(&out->entry, &out->partition, &key);
    if (state && mutate_stream_set(&out->entry, state) != VALUE_OK) rdb_output_check(slicer->output, -ENOMEM);
    slicer_read(slicer, slice, apply_records, &out->partition);
    entry_find(&out->entry, &out->partition, &key);
    if (!rdb_output_error(slicer->output)) return true;
    partition_destroy(&out->partition);
    return false;
}

/* Without a writer it only counts. */
static void visit_slices(struct slicer *slicer, const struct entry *stub, struct rdb_parts *parts,
                         struct rdb_writer *writer)
{
    const struct sliced *key = slicer_find(slicer, stub);
    struct slicer_loaded loaded;
    for (size_t i = 0;
         i < key->slice_count && slicer_load(slicer, stub->partition, &key->slices[i], NULL, &loaded); i++) {
        if (loaded.entry.item && writer) rdb_parts_write(writer, parts, &loaded.entry);
        if (loaded.entry.item && !writer) rdb_parts_count(parts, &loaded.entry);
        partition_destroy(&loaded.partition);
    }
}

static bool write_key(struct slicer *slicer, const struct entry *stub, struct rdb_file_writer *file)
{
    const struct sliced *key = slicer_find(slicer, stub);
    const bool is_stream = key->type == ITEM_STREAM;
    struct rdb_parts parts = {.type = key->type, .earliest_ms = INT64_MAX};
    struct slicer_loaded groups;
    if (type_registry[key->type].slicer) {
        type_registry[key->type].slicer->write(slicer, stub, file);
        return true;
    }
    visit_slices(slicer, stub, &parts, NULL);
    if (is_stream ? !slicer_load(slicer, stub->partition, &key->groups, &key->state, &groups) : !parts.count)
        return false;
    parts.groups = is_stream ? &groups.entry : NULL;
    slicer->has_field_ttls |= parts.earliest_ms != INT64_MAX;
    rdb_parts_begin(file, &parts, stub);
    visit_slices(slicer, stub, &parts, &file->out);
    rdb_parts_end(&file->out, &parts);
    if (is_stream) partition_destroy(&groups.partition);
    return true;
}

bool slicer_write(struct slicer *slicer, const struct entry *stub, struct rdb_file_writer *file)
{
    struct store_env *env = stub->partition->env;
    const bool was_paused = env->expiry_paused;
    env->expiry_paused = true; /* the file's reader drops the fields that have expired */
    const bool is_written = write_key(slicer, stub, file);
    env->expiry_paused = was_paused;
    return is_written;
}
