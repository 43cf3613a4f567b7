/* See columns.h. */
#include "search/aggregate/columns.h"

struct slice columns_strip(struct slice name)
{
    return name.len && name.ptr[0] == '@' ? (struct slice){name.ptr + 1, name.len - 1} : name;
}

static uint32_t place_of(const struct columns *columns, struct slice name)
{
    uint32_t i = 0;
    while (i < columns->count && !slice_equal(columns->items[i].name, name)) i++;
    return i;
}

const struct column *columns_find(const struct columns *columns, struct slice name)
{
    const uint32_t place = place_of(columns, name);
    return place < columns->count ? &columns->items[place] : NULL;
}

static bool check_room(uint32_t count, struct search_error *error)
{
    return count < COLUMNS_MAX || search_fail(error, "Too many properties: the limit is %u", COLUMNS_MAX);
}

bool columns_add_slot(struct columns *columns, uint32_t *slot, struct search_error *error)
{
    *slot = columns->slot_count;
    if (!check_room(columns->slot_count, error)) return false;
    columns->slot_count++;
    return true;
}

static bool bind_name(struct columns *columns, struct column column, struct search_error *error)
{
    const uint32_t place = place_of(columns, column.name);
    if (place == columns->count) {
        if (!check_room(columns->count, error)) return false;
        if (!search_grow(columns->arena, (void *)&columns->items, columns->count, sizeof column))
            return search_lack_memory(error);
        columns->count++;
    }
    columns->items[place] = column;
    return true;
}

bool columns_define(struct columns *columns, struct column *column, struct search_error *error)
{
    return columns_add_slot(columns, &column->slot, error) && bind_name(columns, *column, error);
}

static bool add_input(struct columns *columns, struct slice source, struct search_error *error)
{
    const uint32_t count = columns->input_count;
    if (!search_grow(columns->arena, (void *)&columns->input_names, count, sizeof source) ||
        !search_grow(columns->arena, (void *)&columns->input_slots, count, sizeof(uint32_t)))
        return search_lack_memory(error);
    if (!columns_add_slot(columns, &columns->input_slots[count], error)) return false;
    columns->input_names[columns->input_count++] = source;
    return true;
}

bool columns_load(struct columns *columns, struct slice source, struct slice name, struct search_error *error)
{
    CHECK(columns->schema);
    uint32_t input = 0;
    while (input < columns->input_count && !slice_equal(columns->input_names[input], source)) input++;
    if (input == columns->input_count && !add_input(columns, source, error)) return false;
    const int field = schema_find(columns->schema, source);
    const unsigned flags = field < 0 ? 0 : columns->schema->fields[field].flags;
    const bool ignores_case = (flags & (FIELD_SORTABLE | FIELD_UNF | FIELD_CASESENSITIVE)) == FIELD_SORTABLE;
    return bind_name(columns, (struct column){name, columns->input_slots[input], false, ignores_case}, error);
}

static bool can_load(const struct columns *columns, struct slice name)
{
    const struct schema *schema = columns->schema;
    return schema && (schema_find(schema, name) >= 0 || (columns->wants_all && !schema->is_json));
}

bool columns_use(struct columns *columns, struct slice name, struct column *out, struct search_error *error)
{
    const uint32_t place = place_of(columns, name);
    *out = (struct column){0};
    if (place == columns->count && !(can_load(columns, name) && columns_load(columns, name, name, error)))
        return false;
    *out = columns->items[place];
    return true;
}
