/* Reading a group's cells, and keeping track of those that a join has changed. See group.h. */
#include "crdt/partition/group.h"

#include "crdt/partition/producers.h"
#include "types/stream_group.h"

struct slice group_cell_name(struct open_group *g, enum group_tag tag, struct slice rest)
{
    buffer_clear(&g->cell_name);
    group_cell_name_write(&(struct group_cell_name){tag, g->name, rest}, &g->cell_name);
    g->k->failed |= g->cell_name.failed;
    return buffer_contents(&g->cell_name);
}

void group_get_cell(struct open_group *g, enum group_tag tag, struct slice rest, struct cell *cell)
{
    struct slice name = group_cell_name(g, tag, rest);
    cell_init(cell, g->k->crdt->origins);
    if (!g->k->failed) cells_get_hidden(g->k, ITEM_STREAM, name, cell);
    g->k->failed |= cell->failed;
}

void group_open(struct open_group *g, struct open_key *k, struct slice name)
{
    g->k = k;
    g->name = name;
    buffer_init(&g->cell_name);
    group_get_cell(g, GROUP_CREATIONS, SLICE(""), &g->cells.creations);
    group_get_cell(g, GROUP_PROGRESS, SLICE(""), &g->cells.progress);
}

void group_close(struct open_group *g)
{
    cell_free(&g->cells.creations);
    cell_free(&g->cells.progress);
    buffer_free(&g->cell_name);
}

struct mark group_entry_added(struct open_key *k, struct stream_id id)
{
    uint8_t name[STREAM_ENTRY_NAME];
    struct shown shown;
    struct cell cell;
    cell_init(&cell, k->crdt->origins);
    cells_get(k, ITEM_STREAM, stream_entry_name(id, name), &cell, &shown);
    struct mark added = mark_of(k->crdt->origins, show_newest_dot(&cell));
    k->failed |= cell.failed;
    cell_free(&cell);
    return added;
}

/* ---- what a join has changed ---- */

struct pending_search {
    struct buffer *names;
    struct slice group;
};

static void note_if_pending(void *context, const struct named_cell *cell, unsigned status)
{
    const struct pending_search *search = context;
    struct group_cell_name name;
    if (cell->type == ITEM_STREAM && group_cell_name_read(cell->name, &name) && name.tag == GROUP_PENDING &&
        slice_equal(name.group, search->group))
        write_string(search->names, cell->name);
}

/* Concurrent progress, old or new, bears on every pending entry of its group. One that has taken over the
 * position of a creation that is gone here may have passed entries without naming them. */
static void note_progress(struct open_key *k, struct slice group, const struct cell *next)
{
    struct pending_search search = {&k->crdt->changed_cells, group};
    struct open_group g;
    group_open(&g, k, group);
    if (g.cells.progress.count > 1 || next->count > 1)
        side_each_cell(k->crdt, &k->key, note_if_pending, &search);
    for (uint32_t i = 0; i < next->count; i++)
        k->checks_all_groups |= group_outlives_a_creation(&g.cells.creations, &next->entries[i]);
    group_close(&g);
}

void group_note_change(struct open_key *k, struct slice name, const struct cell *cell)
{
    struct group_cell_name parts;
    if (k->store_leads || k->checks_all_groups) return;
    bool is_of_group = group_cell_name_read(name, &parts);
    k->checks_all_groups = is_of_group ? parts.tag == GROUP_CREATIONS : !k->entry->item;
    bool has_groups = key_shows(k, ITEM_STREAM) && stream_group_count(&k->entry->value) > 0;
    if (k->checks_all_groups ||
        (!is_of_group && (name.len == 0 || (!has_groups && !producers_is_cell(name)))))
        return;
    write_string(&k->crdt->changed_cells, name);
    if (is_of_group && parts.tag == GROUP_PROGRESS) note_progress(k, parts.group, cell);
    k->checks_all_groups |= k->crdt->changed_cells.failed;
}

static bool drop_dead_entries(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct group_cell_name parts;
    struct open_group g;
    const uint32_t count = cell->count;
    if (type != ITEM_STREAM || !group_cell_name_read(name, &parts) || parts.tag == GROUP_CREATIONS)
        return false;
    group_open(&g, context, parts.group);
    for (uint32_t i = count; i-- > 0 && !g.k->failed;)
        if (!group_is_live(&g.cells.creations, &cell->entries[i])) cell_remove(cell, i);
    group_close(&g);
    return cell->count != count;
}

void group_drop_dead(struct open_key *k)
{
    if (k->note.entries[ITEM_STREAM] == 0) return;
    if (k->checks_all_groups) {
        cells_edit(k, CELLS_HIDDEN, drop_dead_entries, k);
        return;
    }
    struct reader reader = reader_of(buffer_contents(&k->crdt->changed_cells));
    while (reader_has_more(&reader) && !k->failed) {
        struct slice name = read_string(&reader);
        struct cell cell;
        if (name.ptr[0] == STREAM_TAG_ENTRY) continue;
        cell_init(&cell, k->crdt->origins);
        cells_get_hidden(k, ITEM_STREAM, name, &cell);
        k->failed |= cell.failed;
        if (cell.count && drop_dead_entries(k, ITEM_STREAM, name, &cell))
            cells_put_hidden(k, ITEM_STREAM, name, &cell);
        cell_free(&cell);
    }
}
