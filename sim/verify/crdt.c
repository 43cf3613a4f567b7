/* Checks the invariants of internal.h, for tests and the simulator. */
#include "crdt/partition/queue/queue.h"
#include "crdt/partition/stream/group.h"

#include <stdio.h>

#include "crdt/partition/types/nested.h"
#include "sim/verify/verify.h"
#include "store/mutate/mutate.h"

struct verification {
    struct crdt *crdt;
    struct open_key k;
    struct key_note counted;
    uint64_t newest[ITEM_TYPE_COUNT];
    uint64_t shown_cells, unsettled_keys;
    bool has_hidden_delivery;
    const char *fault;
    char key[64];
    struct buffer text;
};

static void require(struct verification *v, bool condition, const char *fault)
{
    if (condition || v->fault) return;
    v->fault = fault;
    (void)snprintf(v->key, sizeof v->key, "%.*s", (int)(v->k.key.name.len % sizeof v->key),
                   v->k.key.name.ptr);
}

static void verify_shown(struct verification *v, enum item_type type, struct slice name,
                         const struct cell *cell)
{
    struct open_key *k = &v->k;
    struct shown shown = {.cell = {SLICE(""), EXPIRY_NONE}};
    char digits[NUMBER_I64_MAX + 1];
    if (cell_type_of(type)->nested || (type != ITEM_STRING && !cell_has_element(type, name))) return;
    if (type == ITEM_STRING) shown.cell.value = entry_string(k->entry, digits);
    require(v, type == ITEM_STRING || shown_find(k, type, name, &shown), "a cell that shows has no element");
    require(v, slice_equal(show_value(cell, cell_type_of(type)->show_as, &v->text), shown.cell.value),
            "an element is not what its cell shows");
    require(v, shown.cell.expires_at_ms == cell->expiry.at_ms, "a field has not its cell's expiry time");
    v->shown_cells++;
}

static bool verify_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct verification *v = context;
    const struct vector *seen = &v->crdt->seen;
    uint64_t newest = show_newest_dot(cell);
    struct shown shown;
    for (const struct cell_entry *entry = cell->entries; entry < cell->entries + cell->count; entry++) {
        const bool is_text = type == ITEM_STRING && (entry->kind == CELL_VALUE || entry->kind == CELL_EDIT);
        require(v, vector_covers(seen, entry->dot), "an entry is not covered by the vector");
        require(v, !is_text || !queue_deletion_beats(&v->k, entry->dot), "a write has outlived a deletion");
    }
    require(v, vector_covers(seen, cell->expiry.dot), "a field's expiry time is not covered by the vector");
    const bool is_expired_field = type == ITEM_HASH && expire_has_passed(v->crdt, cell->expiry) &&
                                  !(key_shows(&v->k, type) && shown_find(&v->k, type, name, &shown));
    if (is_expired_field && !v->k.entry->item && expire_may_drop_fields(&v->k)) return false;
    v->newest[type] = dot_newer(cell->origins, v->newest[type], newest);
    if (newest && !is_expired_field && key_shows(&v->k, type)) verify_shown(v, type, name, cell);
    return false;
}

static void count_hidden(void *context, const struct named_cell *cell, unsigned tier)
{
    struct key_note *counted = context;
    counted->cells[tier]++;
    *(tier == TIER_REMAINS ? &counted->taken : &counted->entries[cell->type]) +=
        cell_bytes_have_entries(cell->bytes);
}

static void verify_key(void *context, uint8_t db, struct slice name)
{
    struct verification *v = context;
    struct open_key *k = &v->k;
    struct key_note counted = {0};
    struct slice bytes;
    key_open(k, v->crdt, db, name);
    memset(v->newest, 0, sizeof v->newest);
    v->shown_cells = 0;
    require(v, k->has_note == side_get(v->crdt, SIDE_NOTE, &k->key, &bytes),
            "the key does not know of its note");
    require(v, !k->note.is_stale && !(k->entry->item && key_is_fresh(k->entry->item)),
            "the key has no metadata");
    require(v, vector_covers(&v->crdt->seen, k->expiry.dot), "the expiry time is not covered by the vector");
    side_each_cell(v->crdt, &k->key, count_hidden, &counted);
    for (uint64_t at = 0; (at = side_scan_cells(v->crdt, &k->key, TIER_REMAINS, at, count_hidden, &counted));)
        continue;
    counted.entries[ITEM_STRING] = side_get(v->crdt, SIDE_STRING, &k->key, &bytes);
    require(v,
            memcmp(counted.cells, k->note.cells, sizeof counted.cells) == 0 &&
                counted.taken == k->note.taken &&
                memcmp(counted.entries, k->note.entries, sizeof counted.entries) == 0,
            "the note miscounts its cells");
    cells_each(k, CELLS_ALL, verify_cell, v);
    uint64_t shown = k->entry->item ? v->newest[item_type(k->entry->item)] : 0;
    for (int type = 0; type < ITEM_TYPE_COUNT; type++)
        require(v, !dot_is_before(v->crdt->origins, shown, v->newest[type]), "a newer type is hidden");
    if (!k->entry->item) return;
    const struct nested_type *nested = nested_type_of(k);
    require(v, shown && (nested || v->shown_cells == entry_count(k->entry)),
            "an element has no cell that shows");
    require(v, !nested || !k->note.entries[item_type(k->entry->item)], "a cell lacks its parent");
    require(v, !nested || !nested->verify || nested->verify((struct nested[]){nested_of(k)}),
            "a nested value is not what its cells show");
    require(v, item_deadline(k->entry->item) == k->expiry.at_ms, "the key has not its expiry time");
    require(v, !key_shows(k, ITEM_STREAM) || group_verify(k), "a group is not what its cells show");
}

static void find_hidden_delivery(void *context, const struct named_cell *named, unsigned tier)
{
    struct verification *v = context;
    struct group_cell_name name;
    struct open_group g;
    struct group_entry shown;
    struct cell cell;
    if (named->type != ITEM_STREAM || !group_cell_name_read(named->name, &name) || name.tag != GROUP_PENDING)
        return;
    group_open(&g, &v->k, name.group);
    group_get_cell(&g, GROUP_PENDING, name.rest, &cell);
    v->has_hidden_delivery |= !group_show_pending(&g.cells, &cell, &shown);
    cell_free(&cell);
    group_close(&g);
}

bool crdt_has_hidden_delivery(struct crdt *crdt, uint8_t db, struct slice key)
{
    struct verification v = {.crdt = crdt};
    const struct applying before = crdt_enter(crdt);
    key_open(&v.k, crdt, db, key);
    side_each_cell(crdt, &v.k.key, find_hidden_delivery, &v);
    crdt_leave(crdt, before);
    return v.has_hidden_delivery;
}

static void note_field(void *context, struct slice field, struct slice value)
{
    *(bool *)context = true;
}

bool crdt_has_exposed_dots(struct crdt *crdt, uint8_t db, struct slice key)
{
    struct open_key k;
    bool has_field = false;
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, db, key);
    if (k.note.entries[ITEM_STREAM]) side_each_field(crdt, SIDE_EXPOSED, &k.key, note_field, &has_field);
    crdt_leave(crdt, before);
    return has_field;
}

static void count_unsettled(void *context, uint8_t db, struct slice name)
{
    struct verification *v = context;
    key_open(&v->k, v->crdt, db, name);
    v->unsettled_keys += v->k.is_unsettled;
}

static void verify_unsettled(struct verification *v)
{
    struct applying before = crdt_enter(v->crdt);
    for (unsigned db = 0; db < v->crdt->partition->databases; db++) {
        uint64_t cursor = 0;
        do cursor = side_scan_notes(v->crdt, (uint8_t)db, cursor, count_unsettled, v);
        while (cursor);
    }
    crdt_leave(v->crdt, before);
    if (!v->fault && v->unsettled_keys != crdt_side_records(v->crdt))
        v->fault = "unsettled keys are miscounted";
}

bool crdt_verify(struct crdt *crdt, char *complaint, size_t size)
{
    struct verification v = {.crdt = crdt};
    struct crdt_cursor cursor = {0};
    while (crdt_scan(crdt, &cursor, verify_key, &v) && !v.fault) continue;
    verify_unsettled(&v);
    buffer_free(&v.text);
    if (v.fault) (void)snprintf(complaint, size, "key '%s': %s", v.key, v.fault);
    return !v.fault && partition_verify(&crdt->side, complaint, size);
}
