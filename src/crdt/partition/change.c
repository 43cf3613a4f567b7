/* Changes: their encoding, and their join into a key. The same join serves this node's own changes and those
 * of others, so both come to the same cells.
 *
 *     | scope + 8 * type | db | dot | key | expiry time | name | [ last ] | cell | further named cells |
 *
 * Key, name, last and cell have their lengths in front. A change to a database ends behind its dot.
 * The usual changes have a shorter encoding: shortcut.h. */
#include "crdt/partition/observe.h"

#include <stdlib.h>

#include "base/mutant.h"
#include "store/mutate/mutate_list.h"

#define SCOPE_BITS 3

void change_write(const struct change *change, struct buffer *out)
{
    write_byte(out, change->scope | change->type << SCOPE_BITS);
    write_byte(out, change->db);
    write_word(out, change->dot);
    if (change->scope == CHANGE_DB) return;
    write_string(out, change->key);
    expiry_write(change->expiry, NULL, out);
    write_string(out, change->name);
    if (change->scope == CHANGE_RANGE) write_string(out, change->last);
    if (change->cell)
        cell_write_string(change->cell, out);
    else
        write_byte(out, 0);
    buffer_append(out, change->more.ptr, change->more.len);
}

void change_read(struct reader *reader, struct change *change, struct cell *cell)
{
    uint8_t head = read_byte(reader);
    *change =
        (struct change){.scope = head & ((1 << SCOPE_BITS) - 1), .type = head >> SCOPE_BITS, .cell = cell};
    change->db = read_byte(reader);
    change->dot = read_dot(reader);
    change->expiry = EXPIRY_UNSET;
    if (change->scope == CHANGE_DB) return;
    change->key = read_string(reader);
    change->expiry = expiry_read(reader, NULL);
    change->name = read_string(reader);
    if (change->scope == CHANGE_RANGE) change->last = read_string(reader);
    struct reader within = reader_within(reader, read_string(reader));
    cell_read(cell, &within, NULL);
    reader->failed |= within.failed;
    if (cell_is_empty(cell) && change->scope != CHANGE_CELLS) change->cell = NULL;
    change->more = read_rest(reader);
}

void change_prepare(struct crdt *crdt, const struct change *change)
{
    buffer_clear(&crdt->change);
    change_write(change, &crdt->change);
}

void change_emit(struct crdt *crdt, uint64_t dot)
{
    struct crdt_node *node = crdt->node;
    durable_log(crdt, DOTTED_OWN_CHANGE, SLICE(""),
                crdt->change.failed ? (struct slice){0} : buffer_contents(&crdt->change));
    if (!crdt->change.failed && crdt_need_context(crdt)) {
        node->emit(node->context, crdt, buffer_contents(&crdt->change), buffer_contents(&crdt->context),
                   crdt->has_seen_more);
        crdt->has_seen_more = false;
    } else {
        node->emit(node->context, crdt, (struct slice){0}, SLICE(""), true);
        crdt->has_seen_more = true;
    }
    crdt_see(crdt, dot);
}

/* ---- one cell ---- */

struct joining {
    struct open_key *k;
    const struct vector *known, *their_seen;
    const struct change *change;
    enum cell_scope scope;
    struct named_cell *theirs; /* sorted */
    size_t count;
};

static void join_held(const struct joining *joining, enum item_type type, struct slice name,
                      struct cell *mine, const struct cell *theirs, enum cell_scope scope)
{
    if (mine->count && !joining->k->store_leads)
        conflicts_meet(joining->k, type, name, mine, theirs, joining->their_seen);
    bool has_changed = cell_join(mine, joining->known, theirs, joining->their_seen, scope);
    /* XACK of a late entry names a cell that was empty before, too. */
    has_changed |= type == ITEM_STREAM && scope == CELL_SCOPE_ALL;
    if (has_changed || joining->k->store_leads) cells_put(joining->k, type, name, mine);
}

static void join_cell(const struct joining *joining, enum item_type type, struct slice name,
                      const struct cell *theirs, enum cell_scope scope)
{
    struct shown shown;
    struct cell mine;
    if (joining->k->failed) return;
    cell_init(&mine, joining->k->crdt->origins);
    cells_get(joining->k, type, name, &mine, &shown);
    join_held(joining, type, name, &mine, theirs, scope);
    cell_free(&mine);
}

static void join_named(const struct joining *joining, const struct named_cell *named, enum cell_scope scope)
{
    struct cell theirs;
    cell_init(&theirs, joining->k->crdt->origins);
    cell_decode(&theirs, named->bytes, NULL);
    join_cell(joining, named->type, named->name, &theirs, scope);
    cell_free(&theirs);
}

/* ---- all of a key ---- */

static int compare_named(const void *first, const void *second)
{
    const struct named_cell *a = first;
    const struct named_cell *b = second;
    if (a->type != b->type) return (int)a->type - (int)b->type;
    if (a->name.len != b->name.len) return a->name.len < b->name.len ? -1 : 1;
    return a->name.len ? memcmp(a->name.ptr, b->name.ptr, a->name.len) : 0;
}

static bool index_cells(struct joining *joining, struct slice cells)
{
    struct named_cell named;
    for (struct reader reader = reader_of(cells); named_cell_next(&reader, &named);) joining->count++;
    joining->theirs = malloc((joining->count + 1) * sizeof named);
    if (!joining->theirs) return false;
    size_t at = 0;
    for (struct reader reader = reader_of(cells); named_cell_next(&reader, &named);)
        joining->theirs[at++] = named;
    qsort(joining->theirs, joining->count, sizeof named, compare_named);
    return true;
}

static bool join_with_theirs(void *context, enum item_type type, struct slice name, struct cell *mine)
{
    const struct joining *joining = context;
    const struct named_cell wanted = {.type = type, .name = name};
    const struct named_cell *named =
        bsearch(&wanted, joining->theirs, joining->count, sizeof *named, compare_named);
    if (MUTANT(repair_removes_nothing) && !named) return false;
    if (!named) return cell_join(mine, joining->known, NULL, joining->their_seen, joining->scope);
    struct cell theirs;
    cell_init(&theirs, mine->origins);
    cell_decode(&theirs, named->bytes, NULL);
    conflicts_meet(joining->k, type, name, mine, &theirs, joining->their_seen);
    bool has_changed = cell_join(mine, joining->known, &theirs, joining->their_seen, joining->scope);
    cell_free(&theirs);
    return has_changed;
}

/* First the cells that are here. Then theirs, which finds nothing to do where the first pass has been. */
void change_join_key(struct open_key *k, const struct vector *known, struct slice cells,
                     const struct vector *their_seen, enum cell_scope scope)
{
    struct joining joining = {.k = k, .known = known, .their_seen = their_seen, .scope = scope};
    struct named_cell named;
    if (!k->store_leads) key_note_merge(k);
    if (key_has_entries(k)) {
        k->failed |= !index_cells(&joining, cells);
        if (!k->failed) cells_edit(k, k->store_leads ? CELLS_HIDDEN : CELLS_ALL, join_with_theirs, &joining);
        free(joining.theirs);
    }
    for (struct reader reader = reader_of(cells); named_cell_next(&reader, &named);)
        join_named(&joining, &named, CELL_SCOPE_NONE);
}

/* ---- a change ---- */

static bool is_in_range(const struct joining *joining, struct slice name)
{
    const struct origins *origins = joining->k->crdt->origins;
    return position_compare(origins, joining->change->name, name) <= 0 &&
           position_compare(origins, name, joining->change->last) <= 0;
}

static bool remove_seen(void *context, enum item_type type, struct slice name, struct cell *mine)
{
    const struct joining *joining = context;
    const struct change *change = joining->change;
    bool is_in_scope = change->scope == CHANGE_KEY || type != change->type ||
                       (change->scope == CHANGE_RANGE && is_in_range(joining, name));
    if (is_in_scope && (type != change->type || !change->cell || type == ITEM_STRING))
        conflicts_meet(joining->k, type, name, mine, NULL, joining->their_seen);
    return is_in_scope && cell_join(mine, joining->known, NULL, joining->their_seen, CELL_SCOPE_ALL);
}

/* In a list that shows. Elements that the change had not seen split the range into runs. */
static void remove_range(const struct joining *joining)
{
    struct open_key *k = joining->k;
    struct shown shown;
    shown_find(k, ITEM_LIST, joining->change->name, &shown);
    for (uint32_t index = shown.index; k->entry->item && index < list_count(&k->entry->value); index++) {
        struct list_iter iter;
        struct position position;
        struct slice stored;
        uint32_t run = 0;
        bool goes_on = false;
        for (list_iter_seek(&k->entry->value, index, &iter); !goes_on && list_iter_next(&iter, &stored);) {
            struct slice name = shown_list_position(stored, &position);
            if (position_compare(k->crdt->origins, name, joining->change->last) > 0) break;
            goes_on = !vector_covers(joining->their_seen, position_dot(name));
            if (MUTANT(trim_removes_unseen)) goes_on = false;
            run += !goes_on;
        }
        mutate_list_remove(k->entry, index, run);
        if (!goes_on) return;
    }
}

static enum cell_scope scope_in(const struct change *change, enum item_type type)
{
    if (type != change->type || change->scope == CHANGE_CELLS || change->scope == CHANGE_KEY)
        return CELL_SCOPE_ALL;
    return change->scope == CHANGE_RUNS ? CELL_SCOPE_RUN : CELL_SCOPE_NONE;
}

static bool needs_all_cells(const struct open_key *k, const struct change *change)
{
    if (change->scope != CHANGE_KEY) return cells_has_other_types(k, change->type);
    bool is_one_string =
        change->type == ITEM_STRING && change->cell && !cells_has_other_types(k, ITEM_STRING);
    return !is_one_string && key_has_entries(k);
}

void change_join(struct open_key *k, const struct vector *known, const struct change *change,
                 const struct vector *their_seen, struct cell *mine)
{
    struct joining joining = {.k = k, .known = known, .their_seen = their_seen, .change = change};
    struct named_cell named;
    expiry_join(k->crdt->origins, &k->expiry, change->expiry);
    const enum cells_which edited = needs_all_cells(k, change)
                                        ? cells_concerned(k, change->scope == CHANGE_KEY, change->type)
                                        : CELLS_NONE;
    if (edited) cells_edit(k, edited, remove_seen, &joining);
    if (change->scope == CHANGE_RANGE && !(edited & CELLS_INLINE) && k->entry->item && !k->store_leads)
        remove_range(&joining);
    if (mine)
        join_held(&joining, change->type, change->name, mine, change->cell, scope_in(change, change->type));
    else if (change->cell && !k->skips_cell)
        join_cell(&joining, change->type, change->name, change->cell, scope_in(change, change->type));
    for (struct reader reader = reader_of(change->more); named_cell_next(&reader, &named);)
        join_named(&joining, &named, scope_in(change, named.type));
}
