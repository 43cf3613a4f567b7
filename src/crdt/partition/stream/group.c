/* Reading a group's cells, and keeping track of those that a join has changed. See group.h. */
#include "crdt/partition/stream/group.h"

#include "crdt/partition/stream/producers.h"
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

/* ---- the index ----
 *
 * Concurrent progress hides a pending cell whose entry another node has delivered and acknowledged.
 * SIDE_GROUPS has the names of the hidden cells, for the next progress to remove.
 *
 * As a rule, the change that hides a cell names it, so no others need a look. A cell is *exposed* if that may
 * not hold: its entry was deleted, or was made pending again after the group had passed it. Only a writer
 * that has not seen the cell can hide it, so SIDE_EXPOSED has each origin's newest exposed dot. */

void group_index_hidden(struct open_key *k, struct slice cell_name, bool is_hidden)
{
    k->failed |=
        !side_put_field(k->crdt, SIDE_GROUPS, &k->key, cell_name, is_hidden ? SLICE("h") : SLICE(""));
}

/* 0: the origin has no exposed cell. */
static uint64_t newest_exposed(const struct open_key *k, uint16_t alias)
{
    struct slice value;
    uint64_t dot = 0;
    if (side_get_field(k->crdt, SIDE_EXPOSED, &k->key, (struct slice){(const char *)&alias, sizeof alias},
                       &value))
        memcpy(&dot, value.ptr, sizeof dot);
    return dot;
}

void group_note_exposed(struct open_key *k, const struct cell *pending)
{
    for (uint32_t i = 0; i < pending->count; i++) {
        const uint64_t dot = pending->entries[i].dot;
        const uint16_t alias = dot_alias(dot);
        if (dot_time(dot) <= dot_time(newest_exposed(k, alias))) continue;
        k->failed |= !side_put_field(k->crdt, SIDE_EXPOSED, &k->key,
                                     (struct slice){(const char *)&alias, sizeof alias},
                                     (struct slice){(const char *)&dot, sizeof dot});
    }
}

void group_note_own_removal(struct open_key *k, struct stream_id id)
{
    const struct value *stream = &k->entry->value;
    uint8_t id_bytes[STREAM_ID_BYTES];
    stream_id_put(id_bytes, id);
    for (uint32_t rank = 0; rank < stream_group_count(stream); rank++) {
        const struct stream_group *group = stream_group_at(stream, rank);
        struct open_group g;
        struct cell cell;
        if (!stream_pending_find(stream, group, id)) continue;
        group_open(&g, k, stream_group_name(group));
        group_get_cell(&g, GROUP_PENDING, (struct slice){(const char *)id_bytes, sizeof id_bytes}, &cell);
        group_note_exposed(k, &cell);
        cell_free(&cell);
        group_close(&g);
    }
}

/* Does the change deliver an entry anew that its writer's group had passed? */
static bool delivers_again(struct open_key *k, struct slice group, const struct cell *pending)
{
    struct open_group g;
    bool was_passed = false;
    group_open(&g, k, group);
    for (uint32_t i = 0; i < pending->count; i++) {
        struct group_entry each;
        CHECK(group_entry_read(GROUP_PENDING, pending->entries[i].value, &each));
        if (each.is_claim || vector_covers(&k->crdt->seen, pending->entries[i].dot)) continue;
        was_passed |=
            group_had_passed(&g.cells, k->store_leads ? &k->crdt->seen : &k->crdt->their_seen, each.added);
    }
    group_close(&g);
    return was_passed;
}

static void note_pending(struct open_key *k, struct slice name, struct slice group, const struct cell *cell)
{
    if (k->store_leads || !cell->count) group_index_hidden(k, name, false);
    if (cell->count && delivers_again(k, group, cell)) group_note_exposed(k, cell);
}

/* May the writer of the incoming change lack an exposed cell? */
static bool may_hide_unnamed(const struct open_key *k)
{
    const struct crdt *crdt = k->crdt;
    for (uint32_t alias = 1; alias < crdt->seen.len; alias++) {
        const uint64_t theirs = vector_time(&crdt->their_seen, (uint16_t)alias);
        if (theirs < crdt->seen.times[alias] && theirs < dot_time(newest_exposed(k, (uint16_t)alias)))
            return true;
    }
    return false;
}

/* ---- what a join has changed ---- */

struct pending_search {
    struct crdt *crdt;
    struct slice group;
};

/* Does the writer of the incoming change lack any of the cell? */
static bool is_unseen(struct crdt *crdt, struct slice bytes)
{
    struct cell cell;
    cell_init(&cell, crdt->origins);
    cell_decode(&cell, bytes, NULL);
    bool lacks = cell.failed;
    for (uint32_t i = 0; i < cell.count; i++) lacks |= !vector_covers(&crdt->their_seen, cell.entries[i].dot);
    cell_free(&cell);
    return lacks;
}

static void note_if_unseen_pending(void *context, const struct named_cell *cell, unsigned tier)
{
    const struct pending_search *search = context;
    struct group_cell_name name;
    if (cell->type == ITEM_STREAM && group_cell_name_read(cell->name, &name) && name.tag == GROUP_PENDING &&
        slice_equal(name.group, search->group) && is_unseen(search->crdt, cell->bytes))
        write_string(&search->crdt->changed_cells, cell->name);
}

/* Progress that has taken over the position of a creation which is gone here may have passed entries without
 * naming them. */
static void note_progress(struct open_key *k, struct slice group, const struct cell *next)
{
    struct pending_search search = {k->crdt, group};
    struct open_group g;
    group_open(&g, k, group);
    if ((g.cells.progress.count > 1 || next->count > 1) && may_hide_unnamed(k))
        side_each_cell(k->crdt, &k->key, note_if_unseen_pending, &search);
    for (uint32_t i = 0; i < next->count; i++)
        k->checks_all_groups |= group_outlives_a_creation(&g.cells.creations, &next->entries[i]);
    group_close(&g);
}

void group_note_change(struct open_key *k, struct slice name, const struct cell *cell)
{
    struct group_cell_name parts;
    bool is_of_group = group_cell_name_read(name, &parts);
    if (is_of_group && parts.tag == GROUP_PENDING) note_pending(k, name, parts.group, cell);
    if (k->store_leads || k->checks_all_groups) return;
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
    if (parts.tag == GROUP_PENDING && !cell->count) group_index_hidden(context, name, false);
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
