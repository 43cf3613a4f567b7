/* Lists: a cell for each position (lattice/position.h). An element's metadata is its position; after an
 * LSET, with LIST_HAS_LSET in its form, and then that dot. */
#include "crdt/partition/internal.h"

#include "store/mutate/mutate_list.h"

#define LIST_HAS_LSET 0x80U

static void each_name_dot(struct slice name, name_dot_visit *visit, void *context)
{
    visit(context, 1);
}

static void describe(struct slice name, struct buffer *out)
{
    BUFFER_APPEND_LITERAL(out, "list element");
}

static bool is_valid(struct slice name, const struct cell_entry *entry)
{
    if (entry->kind == CELL_ELEMENT) return entry->dot == position_dot(name);
    return entry->kind == CELL_VALUE && dot_time(entry->dot) > dot_time(position_dot(name));
}

/* cell_normalize_list() has dropped what can go. */
static bool keeps_losers(struct slice name)
{
    return true;
}

struct slice shown_list_position(struct slice stored, struct position *position)
{
    struct slice meta = meta_after(stored);
    position->len = (uint8_t)(meta.len - ((uint8_t)meta.ptr[0] & LIST_HAS_LSET ? sizeof(uint64_t) : 0));
    if (LIKELY(position->len == POSITION_MIN)) /* a copy of constant length is much faster */
        memcpy(position->bytes, meta.ptr, POSITION_MIN);
    else
        memcpy(position->bytes, meta.ptr, position->len);
    position->bytes[0] &= ~LIST_HAS_LSET;
    return position_name(position);
}

struct list_probe {
    const struct origins *origins;
    struct slice name;
};

static bool is_before_probe(void *context, struct slice stored)
{
    const struct list_probe *probe = context;
    struct position position;
    return position_compare(probe->origins, shown_list_position(stored, &position), probe->name) < 0;
}

static bool find(const struct value *value, const struct origins *origins, struct slice name,
                 struct shown *shown)
{
    struct position position;
    shown->index = list_search(value, is_before_probe, &(struct list_probe){origins, name});
    if (shown->index == list_count(value)) return false;
    struct slice stored = list_get(value, shown->index);
    shown_fill(shown, stored, stored, EXPIRY_NONE);
    return slice_equal(shown_list_position(stored, &position), name);
}

static bool find_in_list(struct open_key *k, struct slice name, struct shown *shown)
{
    return find(&k->entry->value, k->crdt->origins, name, shown);
}

static void read_list_cell(struct cell *cell, const struct shown *shown)
{
    struct cell_entry entry = {
        .kind = CELL_ELEMENT, .dot = position_dot(shown->meta), .value = shown->cell.value};
    if ((uint8_t)shown->meta.ptr[0] & LIST_HAS_LSET) {
        cell_add(cell, &(struct cell_entry){.kind = CELL_ELEMENT, .dot = entry.dot, .value = SLICE("")});
        entry.kind = CELL_VALUE;
        memcpy(&entry.dot, shown->meta.ptr + shown->meta.len - sizeof entry.dot, sizeof entry.dot);
    }
    cell_add(cell, &entry);
}

static bool some_in_list(struct open_key *k, struct key_cursor *cursor, struct showing *s)
{
    struct list_iter iter;
    struct shown shown = {.index = 0};
    struct slice stored;
    if (cursor->position.len) find_in_list(k, position_name(&cursor->position), &shown);
    if (shown.index == list_count(&k->entry->value)) return false;
    for (list_iter_seek(&k->entry->value, shown.index, &iter); list_iter_next(&iter, &stored);) {
        const struct slice name = shown_list_position(stored, &cursor->position);
        if (!s->left) return true;
        shown_fill(&shown, stored, stored, EXPIRY_NONE);
        shown_visit_one(s, name, &shown);
    }
    return false;
}

static struct slice list_meta(struct slice name, const struct cell *cell, char meta[META_MAX])
{
    memcpy(meta, name.ptr, name.len);
    if (cell->count == 1) return (struct slice){meta, name.len};
    meta[0] = (char)((uint8_t)meta[0] | LIST_HAS_LSET);
    memcpy(meta + name.len, &cell->entries[1].dot, sizeof(uint64_t));
    return (struct slice){meta, name.len + sizeof(uint64_t)};
}

/* An element without its position would mislead the next search, so it gets its metadata at once. */
static int set_in_list(struct open_key *k, struct slice name, struct slice value, const struct cell *cell)
{
    struct entry *entry = k->entry;
    struct shown shown = {.index = 0};
    char meta[META_MAX];
    int result = VALUE_OK;
    if (entry->item && find_in_list(k, name, &shown)) {
        if (!slice_equal(shown.cell.value, value)) result = mutate_list_set(entry, shown.index, value);
    } else if (!entry->item || shown.index == list_count(&entry->value)) {
        result = mutate_list_push(entry, LIST_TAIL, &value, 1);
    } else {
        result = shown.index ? mutate_list_insert(entry, shown.index, value)
                             : mutate_list_push(entry, LIST_HEAD, &value, 1);
    }
    return result == VALUE_OK ? list_set_meta(&entry->value, shown.index, list_meta(name, cell, meta))
                              : result;
}

void shown_annotate_list(struct open_key *k, uint32_t index, struct slice name, const struct cell *cell)
{
    char meta[META_MAX];
    k->failed |= list_set_meta(&k->entry->value, index, list_meta(name, cell, meta)) != VALUE_OK;
    k->key.name = item_key(k->entry->item);
    key_name_cell(k, ITEM_LIST, name);
}

static void remove_element(struct open_key *k, struct slice name)
{
    struct shown shown;
    if (find_in_list(k, name, &shown)) mutate_list_remove(k->entry, shown.index, 1);
}

static void rewrite_list(struct open_key *k)
{
    for (uint32_t index = 0; !k->failed && index < list_count(&k->entry->value); index++) {
        struct position position;
        position_at_end(&position, POSITION_TAIL, crdt_next_dot(k->crdt));
        capture_list_element(k, index, &position);
    }
}

static const char *list_event(const struct change *change, const struct cell_entry *own)
{
    if (!own || own->kind != CELL_ELEMENT) return "lset";
    if (change->name.ptr[0] == POSITION_BETWEEN) return "linsert";
    return change->name.ptr[0] == POSITION_HEAD ? "lpush" : "rpush";
}

const struct cell_type list_cells = {
    .is_ordered = true,
    .check_name = position_check,
    .each_name_dot = each_name_dot,
    .describe = describe,
    .is_valid = is_valid,
    .normalize = cell_normalize_list,
    .keeps_losers = keeps_losers,
    .capture = capture_list,
    .rewrite = rewrite_list,
    .event_class = CONFIG_EVENT_LIST,
    .event = list_event,
    .find = find,
    .read = read_list_cell,
    .some = some_in_list,
    .show = set_in_list,
    .remove = remove_element,
};
