/* See nested.h. */
#include "crdt/partition/types/nested.h"

#include <stdlib.h>

#include "base/mutant.h"
#include "crdt/partition/queue/queue.h"
#include "store/internal.h"
#include "store/mutate/build.h"

static void follow_item(struct open_key *k)
{
    if (k->store_leads && k->entry->item) k->key.name = item_key(k->entry->item);
}

void nested_name_cell(const struct nested *n, enum item_type type, struct slice name)
{
    follow_item(n->k);
    key_name_cell(n->k, type, name);
}

/* False: the item cannot take it. */
static bool put_in_item(struct open_key *k, enum item_type type, struct slice name, const struct cell *cell)
{
    const bool creates = !k->entry->item && cell->count;
    if (k->store_leads || !(creates || key_shows(k, type))) return false;
    if (creates) k->failed |= entry_create_collection(k->entry, type, value_type_of(type)->empty_area) != 0;
    if (k->failed) return true;
    const struct nested n = nested_of(k);
    const bool is_put = cell_type_of(type)->nested->put(&n, name, cell);
    if (creates && !is_put)
        entry_take_back(k->entry);
    else if (!k->failed && entry_count(k->entry) == 0)
        mutate_key_delete(k->entry, k->reason);
    return is_put;
}

/* Only the slices of a repair are sure to be joined by the partition's own vector. */
static bool is_in_removed_root(struct open_key *k, enum item_type type, struct slice name,
                               const struct cell *cell)
{
    const struct nested_type *nested = cell_type_of(type)->nested;
    const bool is_slice_of_repair = k->keeps_expiry;
    struct shown shown;
    struct cell root;
    if (!is_slice_of_repair || !nested->root_of || !cell->count ||
        !vector_covers(&k->crdt->seen, cell->entries[0].dot))
        return false;
    cell_init(&root, k->crdt->origins);
    cells_get(k, type, nested->root_of(name), &root, &shown);
    const bool is_removed = !root.count && !root.failed;
    cell_free(&root);
    return is_removed;
}

void nested_put(struct open_key *k, enum item_type type, struct slice name, const struct cell *cell)
{
    if (is_in_removed_root(k, type, name, cell)) return;
    cells_put_hidden(k, type, name, put_in_item(k, type, name, cell) ? NULL : cell);
}

/* ---- the side table ---- */

struct gathering {
    enum item_type type;
    const struct change *change;
    struct buffer cells;
    size_t count;
};

static bool gather(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct gathering *gathering = context;
    if (type != gathering->type) return false;
    if (gathering->change && !cell_type_of(type)->nested->needs(gathering->change, name)) return false;
    named_cell_write(type, name, cell, &gathering->cells);
    gathering->count++;
    return false;
}

static int compare_lengths(const void *first, const void *second)
{
    const struct slice a = ((const struct named_cell *)first)->name;
    const struct slice b = ((const struct named_cell *)second)->name;
    return a.len != b.len ? (a.len > b.len) - (a.len < b.len) : memcmp(a.ptr, b.ptr, a.len);
}

/* Moves the type's cells from the side table into the value, parents first: those that the change needs, or
 * with NULL all. */
static void take_hidden(const struct nested *n, enum item_type type, const struct change *change)
{
    struct open_key *k = n->k;
    struct gathering hidden = {.type = type, .change = change};
    struct cell cell;
    cell_init(&cell, k->crdt->origins);
    cells_each(k, CELLS_HIDDEN, gather, &hidden);
    struct named_cell *sorted = hidden.cells.failed ? NULL : calloc(hidden.count + 1, sizeof *sorted);
    struct reader reader = reader_of(buffer_contents(&hidden.cells));
    for (size_t i = 0; sorted && i < hidden.count; i++) CHECK(named_cell_next(&reader, &sorted[i]));
    if (sorted) qsort(sorted, hidden.count, sizeof *sorted, compare_lengths);
    k->failed |= !sorted;
    for (size_t i = 0; sorted && i < hidden.count && !k->failed; i++, cell_free(&cell)) {
        cell_decode(&cell, sorted[i].bytes, NULL);
        const bool has_parent = cell_type_of(type)->nested->put(n, sorted[i].name, &cell);
        if (!has_parent && MUTANT(json_keeps_orphans)) continue;
        cells_put_hidden(k, type, sorted[i].name, NULL);
        crdt_count_cell(k->crdt);
    }
    free(sorted);
    buffer_free(&hidden.cells);
}

static bool hide(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct open_key *k = context;
    const struct vector nothing = {0};
    struct cell left;
    if (cell->count == 0 && !cell->failed) return false;
    cell_init(&left, cell->origins);
    cells_get_hidden(k, type, name, &left);
    if (left.count && !cell->failed)
        cell_type_of(type)->join(name, cell, &nothing, &left, &nothing, CELL_SCOPE_NONE);
    k->failed |= cell->failed;
    if (!k->failed) cells_put_hidden(k, type, name, cell);
    cell_free(&left);
    cell_free(cell);
    return false;
}

/* `change` may be NULL. */
static void rebuild_hidden(struct open_key *k, enum item_type type, const struct change *change,
                           const struct vector *their_seen)
{
    const struct nested_type *nested = cell_type_of(type)->nested;
    struct build build;
    build_begin(&build, k->crdt->partition, type, value_type_of(type)->empty_area, value_type_of(type)->free);
    const struct nested n = {.k = k, .value = &build.value};
    k->names_cells = false;
    take_hidden(&n, type, change);
    if (change && !k->failed) nested->apply(&n, change, their_seen);
    if (!k->failed) CHECK(!nested->some(&n, &(struct key_cursor){0}, UINT64_MAX, hide, k));
    build_drop(&build);
}

void nested_refresh(struct open_key *k, enum item_type type)
{
    const struct nested n = nested_of(k);
    if (LIKELY(!k->note.entries[type]) || k->failed || k->store_leads) return;
    if (key_shows(k, type))
        take_hidden(&n, type, NULL);
    else
        rebuild_hidden(k, type, NULL, NULL);
}

void nested_apply(struct open_key *k, const struct change *change, const struct vector *their_seen)
{
    const struct nested n = nested_of(k);
    if (k->failed || k->skips_cell) return;
    k->is_unchanged = false;
    if (key_shows(k, change->type))
        cell_type_of(change->type)->nested->apply(&n, change, their_seen);
    else if (k->note.entries[change->type])
        rebuild_hidden(k, change->type, change, their_seen);
    follow_item(k);
}

/* ---- a later DEL ---- */

struct deletion {
    enum item_type type;
    uint64_t dot;
    struct buffer names;
};

static bool note_deleted(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct deletion *deletion = context;
    if (type == deletion->type && cell->count && cell_type_of(type)->nested->yields_to_deletion(name) &&
        dot_is_before(cell->origins, cell->entries[0].dot, deletion->dot))
        write_string(&deletion->names, name);
    return false;
}

static bool is_beaten(struct open_key *k, enum item_type type, struct slice name)
{
    struct shown shown;
    struct cell cell;
    cell_init(&cell, k->crdt->origins);
    cells_get(k, type, name, &cell, &shown);
    const bool beats = !cell.count || queue_deletion_beats(k, cell.entries[0].dot);
    cell_free(&cell);
    return beats;
}

/* The deletion stays queued until it is stable, and by then every older write has arrived. */
static void drop_deleted(struct open_key *k, enum item_type type)
{
    struct deletion deletion = {.type = type, .dot = k->queued.deleted};
    struct cell empty;
    if (MUTANT(json_older_set_beats_del)) return;
    if (key_shows(k, type))
        cell_type_of(type)->nested->find_deleted((struct nested[]){nested_of(k)}, deletion.dot,
                                                 &deletion.names);
    if (k->note.entries[type]) cells_each(k, CELLS_HIDDEN, note_deleted, &deletion);
    k->failed |= deletion.names.failed;
    cell_init(&empty, k->crdt->origins);
    for (struct reader reader = reader_of(buffer_contents(&deletion.names));
         !k->failed && reader_has_more(&reader);) {
        const struct slice name = read_string(&reader);
        if (!is_beaten(k, type, name)) continue;
        k->names_cells = false;
        cells_put(k, type, name, &empty);
        queue_note_vector(k, &k->crdt->their_seen); /* what the losing write replaced stays removed */
        queue_note(k, k->crdt->incoming);
    }
    buffer_free(&deletion.names);
}

void nested_drop_deleted(struct open_key *k)
{
    for (enum item_type type = ITEM_STRING + 1; type < ITEM_TYPE_COUNT; type++) {
        if (!key_shows(k, type) && !k->note.entries[type]) continue;
        const struct nested_type *nested = cell_type_of(type)->nested;
        if (nested && nested->find_deleted) drop_deleted(k, type);
    }
}
