/* See mutate.h. */
#include "json/mutate.h"

#include "crdt/lattice/codec.h"
#include "store/internal.h"
#include "store/mutate/build.h"

#define OPENING_BYTES (128U << 10) /* of the rows and chunks that one edit can add on its path */

/* ---- records ---- */

void json_record_of_edit(const struct json_edit *edit, struct json_record *made)
{
    static const uint8_t ops[] = {[JSON_SET] = RECORD_JSON_SET,
                                  [JSON_ADD] = RECORD_JSON_SET,
                                  [JSON_INSERT] = RECORD_JSON_INSERT,
                                  [JSON_REMOVE] = RECORD_JSON_REMOVE,
                                  [JSON_APPEND] = RECORD_JSON_APPEND};
    uint8_t *end = made->location;
    CHECK(edit->location.depth <= JSON_DEPTH_MAX);
    for (uint32_t i = 0; i < edit->location.depth; i++) end = varint_put(end, edit->location.indexes[i]);
    made->count = edit->count;
    made->record =
        (struct record){.op = ops[edit->verb],
                        .args = {{(const char *)made->location, (size_t)(end - made->location)},
                                 edit->verb == JSON_REMOVE ? record_int(&made->count) : edit->text,
                                 edit->name.len ? edit->name : SLICE("")},
                        .args_count = edit->verb == JSON_INSERT || edit->verb == JSON_REMOVE ? 3 : 2};
}

void json_emit(struct entry *entry, const struct json_edit *edit)
{
    struct json_record made;
    json_record_of_edit(edit, &made);
    entry_emit(entry, made.record.op, made.record.args, made.record.args_count);
}

bool json_edit_of_record(const struct record *record, uint32_t indexes[JSON_DEPTH_MAX],
                         struct json_edit *edit)
{
    const bool has_name = record->op == RECORD_JSON_INSERT || record->op == RECORD_JSON_REMOVE;
    if (record->args_count != 2 + has_name) return false;
    struct reader reader = reader_of(record->args[0]);
    *edit = (struct json_edit){.verb = JSON_SET,
                               .location = {indexes, 0},
                               .text = record->args[1],
                               .name = has_name ? record->args[2] : SLICE("")};
    while (reader_has_more(&reader) && edit->location.depth < JSON_DEPTH_MAX) {
        const uint64_t index = read_varint(&reader);
        reader_require(&reader, index < UINT32_MAX);
        indexes[edit->location.depth++] = (uint32_t)index;
    }
    if (record->op == RECORD_JSON_INSERT) edit->verb = JSON_INSERT;
    if (record->op == RECORD_JSON_APPEND) edit->verb = JSON_APPEND;
    if (record->op == RECORD_JSON_REMOVE) {
        edit->verb = JSON_REMOVE;
        edit->count = (uint32_t)record_arg_int(record, 1);
        reader_require(&reader, edit->count > 0 && edit->count == record_arg_int(record, 1));
    }
    return !reader.failed && reader.at == reader.end;
}

/* ---- edits ---- */

/* A row that changes is copied twice, and may be most of the document. */
int json_mutate_reserve(struct entry *entry, uint64_t bytes)
{
    const uint64_t held = entry->item ? entry_memory(entry) : 0;
    const uint64_t by_edits = bytes / JSON_EDIT_COST_MIN * OPENING_BYTES;
    const uint64_t by_size = JSON_ROWS_GROWTH * held;
    return mutate_reserve_elements(entry, 0, bytes + 2 * held + (by_edits < by_size ? by_edits : by_size));
}

/* Frees the document, and leaves an area of `len` bytes. False: no memory, and nothing has changed. */
static bool vacate(struct entry *entry, uint32_t len)
{
    uint8_t area[LIST_PART_AREA];
    struct value old = {.slab = entry->value.slab, .bytes = area, .len = entry->value.len};
    const bool owns_chunks = entry->value.bytes[0] != 0 && list_memory(&entry->value) > 0;
    const bool is_large = owns_chunks && pending_is_worth(entry);
    CHECK(!owns_chunks || old.len == sizeof area);
    if (owns_chunks) memcpy(area, entry->value.bytes, sizeof area);
    if (len != old.len && !entry->value.resize(&entry->value, len)) return false;
    if (is_large) pending_take_part(entry->partition, ITEM_JSON, area, sizeof area);
    for (uint32_t cursor = 0;
         owns_chunks && !is_large && !list_free_some(&old, &cursor, &(uint32_t){UINT32_MAX});)
        continue;
    return true;
}

int json_replace_document(struct entry *entry, struct slice text)
{
    struct build build;
    build_begin(&build, entry->partition, ITEM_JSON, LIST_EMPTY_AREA, list_free);
    const bool is_built =
        json_document_build(&build.value, text, entry->partition->env->hash_seed) == VALUE_OK;
    const uint32_t len = build.value.len;
    if (!is_built ||
        !(entry->item ? vacate(entry, len) : entry_create_collection(entry, ITEM_JSON, len) == VALUE_OK)) {
        build_drop(&build);
        return VALUE_NO_MEMORY;
    }
    memcpy(entry->value.bytes, build.area, len);
    return VALUE_OK;
}

/* The record of a member's removal has its name. It is kept in the slab, where memory is reserved. */
static slab_handle copy_removed_name(struct entry *entry, struct json_edit *edit)
{
    struct json_location at = edit->location;
    struct json_child child;
    edit->name = SLICE("");
    if (edit->count != 1 || !entry->partition->env->record_sink) return 0;
    at.depth--;
    CHECK(json_node_at(json_node_root(&entry->value), at, &child.node) &&
          json_node_child(child.node, at.indexes[at.depth], &child));
    if (child.name.len == 0) return 0;
    const slab_handle copy = slab_alloc(entry->value.slab, child.name.len);
    CHECK(copy);
    edit->name = (struct slice){memcpy(slab_ptr(entry->value.slab, copy), child.name.ptr, child.name.len),
                                child.name.len};
    return copy;
}

static void edit_inside(struct entry *entry, struct json_edit edit)
{
    const struct store_peers *peers = partition_peers(entry->partition);
    const slab_handle name = edit.verb == JSON_REMOVE ? copy_removed_name(entry, &edit) : 0;
    if (!peers || !peers->edits || !peers->edits(peers->context, entry, &edit))
        json_edit_apply(&entry->value, &edit, entry->partition->env->hash_seed);
    json_emit(entry, &edit);
    if (name) slab_free(entry->value.slab, name, edit.name.len);
}

int json_mutate(struct entry *entry, const struct json_edit *edit)
{
    if (edit->verb == JSON_REMOVE && edit->count == 0) return VALUE_OK;
    if (edit->verb == JSON_SET && edit->location.depth == 0) {
        if (json_replace_document(entry, edit->text) != VALUE_OK) return VALUE_NO_MEMORY;
        const struct store_peers *peers = partition_peers(entry->partition);
        if (edit->creates && peers && peers->creates) peers->creates(peers->context, entry);
        json_emit(entry, edit);
        return VALUE_OK;
    }
    const bool is_reserved = entry->partition->reserved_next != NULL;
    if (!is_reserved && json_mutate_reserve(entry, json_edit_cost(edit)) != VALUE_OK) return VALUE_NO_MEMORY;
    edit_inside(entry, *edit);
    if (!is_reserved) mutate_release(entry->partition->env);
    return VALUE_OK;
}
