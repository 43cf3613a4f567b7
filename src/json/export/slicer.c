/* Sliced JSON documents. See persist/shard/slicer.h.
 *
 * A sliced container is a list of slices. Each is one child that is a sliced container itself, or a *run* of
 * children, whose records make a container of their own. A run that has grown is loaded and divided again. */
#include <stdlib.h>

#include "json/exchange/exchange.h"
#include "json/mutate.h"
#include "json/type.h"
#include "persist/shard/slicer.h"
#include "store/mutate/mutate.h"
#include "store/rdb/rdb_entry.h"
#include "store/rdb/rdb_module.h"

struct routing {
    struct slicer *slicer;
    const struct partition *partition;
    enum apply_result result;
};

/* The edit's first index is replaced by `index`. */
static void append(struct routing *r, struct slicer_slice *run, const struct json_edit *edit, int64_t index)
{
    uint32_t indexes[JSON_DEPTH_MAX] = {(uint32_t)index};
    struct json_edit moved = *edit;
    struct json_record record;
    for (uint32_t i = 1; i < edit->location.depth; i++) indexes[i] = edit->location.indexes[i];
    moved.location.indexes = indexes;
    json_record_of_edit(&moved, &record);
    if (r->result == APPLY_DONE) r->result = slicer_append(r->slicer, run, &record.record);
}

static bool insert_slice(struct routing *r, struct sliced *container, size_t i)
{
    if (!slicer_insert_slice(container, i)) r->result = APPLY_NO_MEMORY;
    return r->result == APPLY_DONE;
}

/* An empty slice becomes a run. */
static void insert_child(struct routing *r, struct sliced *container, size_t i, int64_t index,
                         struct slice name, struct slice text)
{
    struct slicer_slice *run = &container->slices[i];
    if (!run->count++)
        append(
            r, run,
            &(struct json_edit){.verb = JSON_SET, .text = container->is_object ? SLICE("{}") : SLICE("[]")},
            0);
    append(r, run, &(struct json_edit){.verb = JSON_INSERT, .location.depth = 1, .name = name, .text = text},
           index);
    container->count++;
}

/* Makes slices of the node's children, in front of slice `i`. */
static void divide(struct routing *r, struct sliced *container, size_t i, struct json_node node)
{
    const uint64_t run_bytes = r->slicer->slice_bytes / 4;
    struct buffer scratch = {0};
    struct json_iter iter;
    struct json_child child;
    bool has_room = false; /* the slice before `i` */
    container->is_object = json_node_kind(node) == JSON_OBJECT;
    for (json_iter_begin(&iter, node, 0); r->result == APPLY_DONE && json_iter_next(&iter, &child);) {
        const bool is_large =
            json_kind_is_container(json_node_kind(child.node)) && json_text_len(child.node) > run_bytes;
        if ((is_large || !has_room) && !insert_slice(r, container, i++)) break;
        struct slicer_slice *slice = &container->slices[i - 1];
        if (is_large) {
            container->count += slice->count = 1;
            slice->inner = calloc(1, sizeof *slice->inner);
            buffer_append(&slice->name, child.name.ptr, child.name.len);
            if (slice->inner) divide(r, slice->inner, 0, child.node);
        } else {
            insert_child(r, container, i - 1, (int64_t)slice->count, child.name,
                         json_node_text(child.node, &scratch));
        }
        if (is_large ? !slice->inner || slice->name.failed : scratch.failed) r->result = APPLY_NO_MEMORY;
        slice->divided_bytes = slice->bytes;
        has_room = !is_large && slice->bytes < run_bytes;
    }
    buffer_free(&scratch);
}

static void divide_if_grown(struct routing *r, struct sliced *container, size_t i)
{
    const struct slicer_slice *run = &container->slices[i];
    struct slicer_loaded loaded;
    /* One long string cannot be divided, so a run must also have doubled. */
    if (r->result != APPLY_DONE || run->bytes <= r->slicer->slice_bytes ||
        run->bytes <= 2 * run->divided_bytes)
        return;
    if (!slicer_load(r->slicer, r->partition, run, NULL, &loaded)) return;
    container->count -= run->count;
    slicer_remove_slice(r->slicer, container, i);
    divide(r, container, i, json_node_root(&loaded.entry.value));
    partition_destroy(&loaded.partition);
}

static void remove_children(struct routing *r, struct sliced *container, struct json_edit edit)
{
    for (uint32_t left = edit.count; left > 0; left -= edit.count) {
        int64_t index = edit.location.indexes[0];
        const size_t i = slicer_find_element(container, &index);
        struct slicer_slice *slice = &container->slices[i];
        edit.count =
            left < slice->count - (uint64_t)index ? left : (uint32_t)(slice->count - (uint64_t)index);
        container->count -= edit.count;
        slice->count -= edit.count;
        if (slice->count)
            append(r, slice, &edit, index);
        else
            slicer_remove_slice(r->slicer, container, i);
    }
}

static enum apply_result route(struct routing *r, struct sliced *container, struct json_edit edit)
{
    const bool is_of_child = edit.location.depth == 1;
    const bool inserts = is_of_child && edit.verb == JSON_INSERT,
               removes = is_of_child && edit.verb == JSON_REMOVE;
    int64_t index = edit.location.indexes[0];
    if ((uint64_t)index + (removes ? edit.count : !inserts) > container->count) return APPLY_CORRUPT;
    if (removes) {
        remove_children(r, container, edit);
        return r->result;
    }
    size_t i = container->count ? slicer_find_element(container, &index) : 0;
    if (container->count && !container->slices[i].inner) {
        append(r, &container->slices[i], &edit, index);
        container->slices[i].count += inserts;
        container->count += inserts;
    } else if (!is_of_child) {
        edit.location = (struct json_location){edit.location.indexes + 1, edit.location.depth - 1};
        return route(r, container->slices[i].inner, edit);
    } else if (inserts) {
        i += index > 0;
        if (insert_slice(r, container, i)) insert_child(r, container, i, 0, edit.name, edit.text);
    } else if (edit.verb != JSON_SET) {
        return APPLY_CORRUPT;
    } else if (insert_slice(r, container, i)) {
        const struct buffer *name = &container->slices[i + 1].name;
        insert_child(r, container, i, 0, (struct slice){name->begin, buffer_len(name)}, edit.text);
        slicer_remove_slice(r->slicer, container, i + 1);
        container->count--;
    }
    divide_if_grown(r, container, i);
    return r->result;
}

static enum apply_result slicer_route_json(struct slicer *slicer, const struct partition *partition,
                                           struct sliced *key, const struct record *record)
{
    uint32_t indexes[JSON_DEPTH_MAX];
    struct json_edit edit;
    if (key->type != ITEM_JSON || !json_edit_of_record(record, indexes, &edit) || !edit.location.depth)
        return APPLY_CORRUPT;
    return route(&(struct routing){slicer, partition, APPLY_DONE}, key, edit);
}

static enum apply_result slicer_move_json(struct slicer *slicer, struct sliced *key,
                                          const struct entry *entry)
{
    struct routing r = {slicer, entry->partition, APPLY_DONE};
    const struct json_node root = json_node_root(&entry->value);
    if (!json_kind_is_container(json_node_kind(root))) return APPLY_CORRUPT;
    divide(&r, key, 0, root);
    return r.result;
}

/* ---- writing ---- */

static void stream_name(struct slice name, bool is_first, json_output *output, void *context)
{
    if (!is_first) output(context, SLICE(","));
    if (!name.len) return;
    output(context, name);
    output(context, SLICE(":"));
}

static void stream(const struct routing *r, const struct sliced *container, json_output *output,
                   void *context)
{
    struct slicer_loaded loaded;
    struct json_iter iter;
    struct json_child child;
    output(context, container->is_object ? SLICE("{") : SLICE("["));
    for (size_t i = 0; i < container->slice_count; i++) {
        const struct slicer_slice *slice = &container->slices[i];
        stream_name((struct slice){slice->name.begin, buffer_len(&slice->name)}, i == 0, output, context);
        if (slice->inner) stream(r, slice->inner, output, context);
        if (slice->inner || !slicer_load(r->slicer, r->partition, slice, NULL, &loaded)) continue;
        for (json_iter_begin(&iter, json_node_root(&loaded.entry.value), 0); json_iter_next(&iter, &child);) {
            stream_name(child.name, child.index == 0, output, context);
            json_node_stream(child.node, output, context);
        }
        partition_destroy(&loaded.partition);
    }
    output(context, container->is_object ? SLICE("}") : SLICE("]"));
}

static void slicer_write_json(struct slicer *slicer, const struct entry *stub, struct rdb_file_writer *file)
{
    const struct routing r = {slicer, stub->partition, APPLY_DONE};
    const struct slice name = item_key(stub->item);
    uint64_t len = 0;
    stream(&r, slicer_find(slicer, stub), json_count_piece, &len);
    rdb_object_save_head(file, stub);
    rdb_module_write_begin(&file->out, &name, JSON_TYPE_NAME, JSON_RDB_TEXT);
    rdb_module_write_string_head(&file->out, len);
    stream(&r, slicer_find(slicer, stub), json_write_piece, &file->out);
    rdb_module_write_end(&file->out);
}

static bool is_of_root(const struct record *record)
{
    return record->args_count && !record->args[0].len;
}

/* A new root keeps the TTL, so the stub becomes some document that has it. */
static enum apply_result drop_slices_of_document(struct entry *stub)
{
    const int64_t expiry_ms = item_deadline(stub->item);
    int result = mutate_key_delete(stub, RECORD_OVERWRITTEN);
    if (result == VALUE_OK)
        result = json_mutate(stub, &(struct json_edit){.verb = JSON_SET, .text = SLICE("null")});
    return apply_result_of(result == VALUE_OK ? mutate_key_expire(stub, expiry_ms) : result);
}

const struct slicer_type json_slicer = {
    .move = slicer_move_json,
    .route = slicer_route_json,
    .write = slicer_write_json,
    .replaces_value = is_of_root,
    .unslice = drop_slices_of_document,
};
