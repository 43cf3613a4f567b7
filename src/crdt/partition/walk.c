/* Going through the cells of an open key, whole or in slices. */
#include "crdt/partition/large/removed.h"

#include "crdt/partition/types/nested.h"
#include "store/mutate/mutate.h"

#define WORK_BYTES 1024U
#define NAME_BYTES 4U /* of a nested cell cost about as much as a cell: each step of its path is a search */

struct walk {
    struct open_key *k;
    cells_visit *visit;
    void *context;
    bool is_whole;
    struct cell cell;
    uint64_t count;       /* of work */
    uint64_t heavy_count; /* the most that one cell has added to that */
};

/* For the size of its name and value. */
static uint64_t extra_work(enum item_type type, struct slice name, const struct cell *cell)
{
    if (UNLIKELY(cell_type_of(type)->nested != NULL)) return nested_extra_work(cell);
    return (name.len + (cell->count ? cell->entries[0].value.len : 0)) / WORK_BYTES;
}

static bool visit_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct walk *walk = context;
    const uint64_t work = (name.len > 0) + extra_work(type, name, cell);
    walk->count += work;
    if (work > walk->heavy_count) walk->heavy_count = work;
    if (!cell_is_empty(cell)) walk->visit(walk->context, type, name, cell);
    walk->k->failed |= cell->failed;
    cell_free(cell);
    if (!walk->is_whole) return false;
    if (UNLIKELY(cell_type_of(type)->nested != NULL)) walk->k->crdt->cells_counted += name.len / NAME_BYTES;
    crdt_count_cell(walk->k->crdt);
    return false;
}

static void visit_shown(void *context, struct slice name, const struct shown *shown)
{
    struct walk *walk = context;
    const enum item_type type = item_type(walk->k->entry->item);
    shown_read(&walk->cell, type, shown);
    visit_cell(walk, type, name, &walk->cell);
}

static void visit_hidden(void *context, const struct named_cell *named, unsigned tier)
{
    struct walk *walk = context;
    cell_decode(&walk->cell, named->bytes, NULL);
    visit_cell(walk, named->type, named->name, &walk->cell);
}

static void visit_own_cells(struct walk *walk, enum cells_which which)
{
    struct open_key *k = walk->k;
    if (which & CELLS_INLINE && k->entry->item) {
        cells_get_own(k, &walk->cell);
        visit_cell(walk, item_type(k->entry->item), SLICE(""), &walk->cell);
    }
    if (which & CELLS_STRING && k->note.entries[ITEM_STRING]) {
        cells_get_hidden(k, ITEM_STRING, SLICE(""), &walk->cell);
        visit_cell(walk, ITEM_STRING, SLICE(""), &walk->cell);
    }
}

static bool walk_value(struct walk *walk, struct key_cursor *cursor, uint64_t most)
{
    struct open_key *k = walk->k;
    const struct nested_type *nested = cell_type_of(cursor->type)->nested;
    if (LIKELY(!nested)) return shown_some(k, cursor, most, visit_shown, walk);
    return key_shows(k, cursor->type) && !k->failed &&
           nested->some((struct nested[]){nested_of(k)}, cursor, most, visit_cell, walk);
}

/* False: the stage is done. */
static bool walk_stage(struct walk *walk, enum cells_which which, struct key_cursor *cursor, uint64_t most)
{
    struct open_key *k = walk->k;
    if (cursor->stage == KEY_AT_START) {
        visit_own_cells(walk, which);
        return false;
    }
    if (cursor->stage == KEY_IN_REMOVED)
        return which & CELLS_REMOVED && k->note.removed && removed_scan(k, cursor, visit_cell, walk);
    if (cursor->stage == KEY_IN_ELEMENTS) return which & CELLS_INLINE && walk_value(walk, cursor, most);
    const unsigned tier = cursor->stage - KEY_IN_SIDE;
    if (!(which & CELLS_FINISHED << tier) || !k->note.cells[tier]) return false;
    cursor->at = side_scan_cells(k->crdt, &k->key, tier, cursor->at, visit_hidden, walk);
    return cursor->at != 0;
}

/* A type counts cells, whatever their size. So the steps of a slice begin small, and grow while cells are. */
static uint64_t count_next_cells(const struct walk *walk, uint64_t most)
{
    if (walk->is_whole) return UINT64_MAX;
    const uint64_t left = walk->count < most ? most - walk->count : 0;
    const uint64_t work = left < 3 * walk->count ? left : 3 * walk->count;
    return work > walk->heavy_count && walk->heavy_count ? work / walk->heavy_count : 1;
}

static void walk_some(struct walk *walk, enum cells_which which, struct key_cursor *cursor, uint64_t most)
{
    const struct entry *entry = walk->k->entry;
    cell_init(&walk->cell, walk->k->crdt->origins);
    while (cursor->stage != KEY_AT_END) {
        if (walk_stage(walk, which, cursor, count_next_cells(walk, most))) {
            if (walk->count >= most) return;
            continue;
        }
        cursor->stage++;
        cursor->type = cursor->stage == KEY_IN_ELEMENTS && entry->item ? item_type(entry->item) : 0;
        cursor->at = cursor->seq = cursor->position.len = 0;
    }
}

void cells_each(struct open_key *k, enum cells_which which, cells_visit *visit, void *context)
{
    struct walk walk = {.k = k, .visit = visit, .context = context, .is_whole = true};
    struct key_cursor cursor;
    cursor.stage = KEY_AT_START;
    if (which) walk_some(&walk, which, &cursor, UINT64_MAX);
}

bool cells_some(struct open_key *k, enum cells_which which, struct key_cursor *cursor, unsigned *work,
                cells_visit *visit, void *context)
{
    struct walk walk = {.k = k, .visit = visit, .context = context};
    walk_some(&walk, which, cursor, *work);
    const bool has_more = cursor->stage != KEY_AT_END;
    *work = has_more || walk.count > *work ? 0 : *work - (unsigned)walk.count;
    return has_more;
}

/* ---- changing them: changes are gathered first, since iterators do not survive them ---- */

struct editing {
    struct open_key *k;
    cells_visit *visit;
    void *context;
    struct buffer changed;
    uint64_t survivors; /* of the type that shows */
    bool skips_empty;   /* the item goes whole, if no cell of it survives */
    bool has_skipped;
};

static bool edit_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct editing *editing = context;
    bool has_changed = editing->visit(editing->context, type, name, cell);
    if (cell_type_of(type)->normalize) cell_type_of(type)->normalize(cell);
    editing->survivors += key_shows(editing->k, type) && show_newest_dot(cell);
    if (!has_changed) return false;
    editing->k->is_unchanged = false;
    if (cell->count == 0) crdt_forget_expiry(editing->k->crdt, &cell->expiry);
    if (editing->skips_empty && cell_is_empty(cell))
        editing->has_skipped = true;
    else
        named_cell_write(type, name, cell, &editing->changed);
    return false;
}

static void put_changed(struct editing *editing)
{
    editing->k->failed |= editing->changed.failed;
    if (!editing->k->failed) cells_put_each(editing->k, buffer_contents(&editing->changed));
    buffer_free(&editing->changed);
}

void cells_edit(struct open_key *k, enum cells_which which, cells_visit *visit, void *context)
{
    struct editing editing = {.k = k, .visit = visit, .context = context, .skips_empty = true};
    const enum cells_which shown = key_shows(k, ITEM_STRING) ? CELLS_STRING : CELLS_HIDDEN;
    CHECK(!(which & CELLS_INLINE) || (!k->store_leads && (which & shown) == shown));
    cells_each(k, which & CELLS_INLINE, edit_cell, &editing);
    editing.skips_empty = false;
    cells_each(k, which & ~CELLS_INLINE, edit_cell, &editing);
    if (editing.has_skipped && editing.survivors) {
        buffer_clear(&editing.changed);
        cells_each(k, which, edit_cell, &editing);
    } else if (which & CELLS_INLINE && k->entry->item && !editing.survivors) {
        mutate_key_delete(k->entry, k->reason);
        k->own_len = 0;
        k->names_cells = false;
    }
    put_changed(&editing);
}

bool cells_edit_some(struct open_key *k, enum cells_which which, struct key_cursor *cursor, unsigned *work,
                     cells_visit *visit, void *context)
{
    struct editing editing = {.k = k, .visit = visit, .context = context};
    const bool has_more = cells_some(k, which, cursor, work, edit_cell, &editing);
    put_changed(&editing);
    return has_more;
}
