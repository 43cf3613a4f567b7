/* Strings: one cell, which the key's metadata holds. */
#include "crdt/partition/internal.h"

#include "crdt/lattice/edit.h"
#include "store/mutate/mutate.h"

static void check_name(struct reader *reader, struct slice name)
{
    reader_require(reader, name.len == 0);
}

static bool is_valid(struct slice name, const struct cell_entry *entry)
{
    struct edit edit;
    if (entry->kind == CELL_EDIT) return edit_read(entry->value, &edit);
    return entry->kind != CELL_ELEMENT && entry->kind != CELL_GROUP;
}

static int set_string(struct open_key *k, struct slice name, struct slice value, const struct cell *cell)
{
    struct entry *entry = k->entry;
    char digits[NUMBER_I64_MAX + 1];
    if (entry->item && slice_equal(entry_string(entry, digits), value)) return VALUE_OK;
    return cell_has_kind(cell, CELL_EDIT) ? mutate_string_set_raw(entry, value, k->expiry.at_ms)
                                          : mutate_string_set(entry, value, k->expiry.at_ms);
}

static void remove_element(struct open_key *k, struct slice name)
{
    mutate_key_delete(k->entry, k->reason);
}

static const char *string_event(const struct change *change, const struct cell_entry *own)
{
    static const char *const edits[] = {
        [EDIT_APPEND] = "append", [EDIT_WRITE] = "setrange", [EDIT_BITS] = "setbit", [EDIT_UNION] = "pfadd"};
    struct edit edit;
    if (!own) return NULL;
    if (own->kind == CELL_SUM) return own->amount.has_real ? "incrbyfloat" : "incrby";
    return own->kind == CELL_EDIT && edit_read(own->value, &edit) ? edits[edit.kind] : "set";
}

const struct cell_type string_cells = {
    .has_counters = true,
    .has_own_cell = true,
    .check_name = check_name,
    .is_valid = is_valid,
    .capture = capture_value,
    .event_class = CONFIG_EVENT_STRING,
    .event = string_event,
    .show = set_string,
    .remove = remove_element,
};
