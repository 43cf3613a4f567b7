/* See type.h. */
#include "json/type.h"

#include "json/exchange/exchange.h"
#include "json/mutate.h"

static enum apply_result apply_edit(struct entry *entry, const struct record *record)
{
    uint32_t indexes[JSON_DEPTH_MAX];
    struct json_edit edit;
    if (!json_edit_of_record(record, indexes, &edit) ||
        !json_edit_is_valid(entry->item ? &entry->value : NULL, &edit))
        return APPLY_CORRUPT;
    return apply_result_of(json_mutate(entry, &edit));
}

#define EDIT                                                                                                 \
    .apply = apply_edit, .concerns = json_concerns, .command = json_repeat_on_replica, .removes = true

static const struct record_row rows[RECORD_OP_COUNT] = {
    [RECORD_JSON_SET] = {2, {RECORD_ANY, RECORD_ANY}, EDIT},
    [RECORD_JSON_INSERT] = {3, {RECORD_ANY, RECORD_ANY, RECORD_ANY}, EDIT},
    [RECORD_JSON_REMOVE] = {3, {RECORD_ANY, RECORD_INT, RECORD_ANY}, EDIT},
    [RECORD_JSON_APPEND] = {2, {RECORD_ANY, RECORD_ANY}, EDIT},
};

static const char *encoding(const struct value *document)
{
    return "raw";
}

static uint64_t count_children(const struct value *document)
{
    return json_node_count(json_node_root(document));
}

const struct value_type json_value_type = {
    .name = JSON_TYPE_NAME,
    .redis_number = VALUE_NUMBER_OF_MODULES,
    VALUE_TYPE_STORED_AS_LIST,
    .encoding = encoding,
    .verify = list_verify,
    .elements = count_children,
    .digest = json_digest,
    .rows = rows,
    .tell = json_tell,
    .rdb_write = json_rdb_write,
    .formats = {{JSON_TYPE_NAME, JSON_RDB_VERSIONS, json_rdb_read}},
    .module_name = "ReJSON",
    .module_version = 80400, /* as bundled with COMMAND_REDIS_VERSION */
};
