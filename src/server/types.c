/* The types of values that this program has. To add one, give it a `struct value_type` (store/type/type.h)
 * and a `struct cell_type`, and list them here. */
#include "bloom/type.h"
#include "crdt/partition/cell_type.h"
#include "json/type.h"

const struct type_registration type_registry[ITEM_TYPE_COUNT] = {
    /* clang-format off */
    [ITEM_STRING] = {&string_value_type, &string_cells, NULL},
    [ITEM_LIST] = {&list_value_type, &list_cells, NULL},
    [ITEM_SET] = {&set_value_type, &set_cells, NULL},
    [ITEM_ZSET] = {&zset_value_type, &zset_cells, NULL},
    [ITEM_HASH] = {&hash_value_type, &hash_cells, NULL},
    [ITEM_STREAM] = {&stream_value_type, &stream_cells, NULL},
    [ITEM_JSON] = {&json_value_type, &json_cells, &json_slicer},
    [ITEM_BLOOM] = {&bloom_value_type, &bloom_cells, &bloom_slicer},
    /* clang-format on */
};
