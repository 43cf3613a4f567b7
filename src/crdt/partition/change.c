/* Changes: their encoding, and their join into a key. The same join serves this node's own changes and those
 * of others, so both come to the same cells.
 *
 *     | scope + 8 * type | db | dot | key | expiry time | name | [ last ] | cell | further named cells |
 *
 * Key, name, last and cell have their lengths in front. A change to a database ends behind its dot.
 * The usual changes have a shorter encoding: shortcut.h.
 *
 * `takes_sums` is a first further cell: a tombstone of the string, one tick after the change. */
#include "crdt/partition/observe.h"

#include "base/mutant.h"
#include "crdt/partition/large/cell_index.h"
#include "crdt/partition/large/removed.h"
#include "crdt/partition/queue/queue.h"
#include "crdt/partition/shortcut/shortcut.h"
#include "crdt/partition/types/nested.h"
#include "store/mutate/mutate_list.h"

#define SCOPE_BITS 3

static const uint8_t takes_sums_head[] = {ITEM_STRING, 0, 1 + sizeof(uint64_t), CELL_TOMBSTONE};

static bool read_takes_sums(struct reader *reader, uint64_t dot)
{
    struct reader ahead = *reader;
    const struct slice head = read_bytes(&ahead, sizeof takes_sums_head);
    if (dot_time(read_word(&ahead)) != dot_time(dot) + 1 || ahead.failed ||
        memcmp(head.ptr, takes_sums_head, head.len) != 0)
        return false;
    read_bytes(reader, head.len);
    read_dot(reader);
    return true;
}

static bool has_last(const struct change *change)
{
    return change->scope == CHANGE_RANGE || change->scope == CHANGE_NESTED;
}

static void change_write(const struct change *change, struct buffer *out)
{
    write_byte(out, change->scope | change->type << SCOPE_BITS);
    write_byte(out, change->db);
    write_word(out, change->dot);
    if (change->scope == CHANGE_DB) return;
    write_string(out, change->key);
    expiry_write(change->expiry, NULL, out);
    write_string(out, change->name);
    if (has_last(change)) write_string(out, change->last);
    if (change->cell)
        cell_write_string(change->cell, out);
    else
        write_byte(out, 0);
    if (change->takes_sums) {
        buffer_append(out, takes_sums_head, sizeof takes_sums_head);
        write_word(out, dot_make(dot_time(change->dot) + 1, dot_alias(change->dot)));
    }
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
    if (has_last(change)) change->last = read_string(reader);
    struct reader within = reader_within(reader, read_string(reader));
    cell_read(cell, &within, NULL);
    reader->failed |= within.failed;
    if (cell_is_empty(cell) && change->scope != CHANGE_CELLS) change->cell = NULL;
    change->takes_sums = change->scope == CHANGE_KEY && read_takes_sums(reader, change->dot);
    change->more = read_rest(reader);
}

bool change_find_key(struct slice change, struct slice *key)
{
    struct reader reader = reader_of(change);
    if ((read_byte(&reader) & ((1 << SCOPE_BITS) - 1)) == CHANGE_DB) return false;
    read_byte(&reader);
    read_dot(&reader);
    *key = read_string(&reader);
    return true;
}

bool crdt_is_short_removal(struct slice change)
{
    struct reader reader = reader_of(change);
    if ((read_byte(&reader) & (SHORT_FLAG | ((1 << SCOPE_BITS) - 1))) != CHANGE_KEY) return false;
    read_byte(&reader);
    const uint64_t dot = read_dot(&reader);
    read_string(&reader);
    expiry_read(&reader, NULL);
    read_string(&reader);
    read_string(&reader);
    return read_takes_sums(&reader, dot);
}

void change_prepare(struct crdt *crdt, const struct change *change)
{
    buffer_clear(&crdt->change);
    change_write(change, &crdt->change);
}

void change_emit(struct crdt *crdt, uint64_t dot)
{
    change_emit_bytes(crdt, dot, crdt->change.failed ? (struct slice){0} : buffer_contents(&crdt->change));
}

void change_emit_bytes(struct crdt *crdt, uint64_t dot, struct slice bytes)
{
    struct crdt_node *node = crdt->node;
    if (UNLIKELY(crdt->derivation != NULL)) {
        derived_see(crdt, dot);
        return;
    }
    durable_log(crdt, DOTTED_OWN_CHANGE, SLICE(""), bytes);
    if (bytes.ptr && crdt_need_context(crdt)) {
        node->emit(node->context, crdt, bytes, buffer_contents(&crdt->context), crdt->has_seen_more);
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
    struct cell_index theirs;
};

static bool join_by_type(const struct joining *joining, enum item_type type, struct slice name,
                         struct cell *mine, const struct cell *theirs, enum cell_scope scope)
{
    const struct cell_type *cells = cell_type_of(type);
    if (UNLIKELY(cells->join != NULL))
        return cells->join(name, mine, joining->known, theirs, joining->their_seen, scope);
    return cell_join(mine, joining->known, theirs, joining->their_seen, scope);
}

static void join_held(const struct joining *joining, enum item_type type, struct slice name,
                      struct cell *mine, const struct cell *theirs, enum cell_scope scope)
{
    if (mine->count && !joining->k->store_leads)
        conflicts_meet(joining->k, type, name, mine, theirs, joining->their_seen);
    if (scope == CELL_SCOPE_RUN && type != ITEM_STRING && theirs)
        removal_note_increment(joining->k, mine, theirs);
    bool has_changed = join_by_type(joining, type, name, mine, theirs, scope);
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
    crdt_count_cell(joining->k->crdt);
}

/* ---- all of a key ---- */

static bool join_with_theirs(void *context, enum item_type type, struct slice name, struct cell *mine)
{
    const struct joining *joining = context;
    struct named_cell named;
    const bool is_named = cell_index_find(&joining->theirs, type, name, &named);
    if (MUTANT(repair_removes_nothing) && !is_named) return false;
    if (!is_named) return join_by_type(joining, type, name, mine, NULL, joining->scope);
    struct cell theirs;
    cell_init(&theirs, mine->origins);
    cell_decode(&theirs, named.bytes, NULL);
    conflicts_meet(joining->k, type, name, mine, &theirs, joining->their_seen);
    bool has_changed = join_by_type(joining, type, name, mine, &theirs, joining->scope);
    cell_free(&theirs);
    return has_changed;
}

/* First the cells that are here. Then theirs, which finds nothing to do where the first pass has been. */
void change_join_key(struct open_key *k, const struct vector *known, struct slice cells,
                     const struct vector *their_seen, enum cell_scope scope)
{
    struct joining joining = {.k = k, .known = known, .their_seen = their_seen, .scope = scope};
    struct named_cell named;
    key_note_merge(k);
    if (key_has_entries(k)) {
        k->failed |= !cell_index_build(&joining.theirs, k->crdt, cells);
        if (!k->failed) cells_edit(k, CELLS_ALL, join_with_theirs, &joining);
        cell_index_free(&joining.theirs);
    }
    for (struct reader reader = reader_of(cells); named_cell_next(&reader, &named);)
        join_named(&joining, &named, CELL_SCOPE_NONE);
}

void change_join_cells(struct open_key *k, struct slice cells, const struct vector *their_seen)
{
    const struct joining joining = {.k = k, .known = &k->crdt->seen, .their_seen = their_seen};
    struct named_cell named;
    key_note_merge(k);
    for (struct reader reader = reader_of(cells); named_cell_next(&reader, &named);)
        join_named(&joining, &named, CELL_SCOPE_STATE);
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
    return is_in_scope && removal_join_cell(joining->k, change, joining->their_seen, type, name, mine);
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
            if (!goes_on) key_name_cell(k, ITEM_LIST, name);
            run += !goes_on;
            crdt_count_cell(k->crdt);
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

/* Whether the change's dot stays in the key, where an eviction would find it. */
static bool leaves_its_dot(const struct change *change)
{
    if (cell_type_of(change->type)->removes_silently || change->scope == CHANGE_RANGE) return false;
    return change_own_entry(change) || (change->scope == CHANGE_ADDS && change->expiry.dot == change->dot) ||
           (change->cell && change->scope == CHANGE_ADDS && change->cell->expiry.dot == change->dot);
}

static bool writes_element(const struct change *change)
{
    return change->scope <= CHANGE_RUNS && change->type != ITEM_STRING &&
           !cell_type_of(change->type)->removes_silently && change_own_entry(change);
}

static bool shows_newer_string(struct open_key *k, uint64_t dot)
{
    struct cell cell;
    if (!key_shows(k, ITEM_STRING)) return false;
    cell_init(&cell, k->crdt->origins);
    cells_get(k, ITEM_STRING, SLICE(""), &cell, &(struct shown){0});
    const bool is_newer = !cell.failed && dot_is_before(k->crdt->origins, dot, show_newest_dot(&cell));
    cell_free(&cell);
    return is_newer;
}

void change_join(struct open_key *k, const struct vector *known, const struct change *change,
                 const struct vector *their_seen, struct cell *mine)
{
    struct joining joining = {.k = k, .known = known, .their_seen = their_seen, .change = change};
    struct named_cell named;
    expiry_join(k->crdt->origins, &k->expiry, change->expiry);
    /* While the key has a gap, queue every change: only a copy that has seen them all may close it. */
    if ((!leaves_its_dot(change) && !MUTANT(removal_is_not_queued)) || k->note.is_behind)
        queue_note(k, change->dot);
    enum cells_which edited = needs_all_cells(k, change)
                                  ? cells_concerned(k, change->scope == CHANGE_KEY, change->type)
                                  : CELLS_NONE;
    /* While a string competes with a collection, writing each element must not visit all the others. */
    if (UNLIKELY(edited) && !k->store_leads && known == &k->crdt->seen && writes_element(change)) {
        k->keeps_type = key_shows(k, change->type) || shows_newer_string(k, change->dot);
        if (key_shows(k, ITEM_STRING) && key_hidden_cells(k) == k->note.entries[change->type])
            edited = CELLS_INLINE | CELLS_STRING;
    }
    if (change->scope == CHANGE_KEY) k->names_cells = false;
    if (UNLIKELY(k->removal != NULL) && removal_join_at_once(k, change, their_seen)) edited = CELLS_STRING;
    if (edited) cells_edit(k, edited, remove_seen, &joining);
    if (change->scope == CHANGE_RANGE && !(edited & CELLS_INLINE) && k->entry->item && !k->store_leads)
        remove_range(&joining);
    if (change->scope == CHANGE_NESTED)
        nested_apply(k, change, their_seen);
    else if (mine)
        join_held(&joining, change->type, change->name, mine, change->cell, scope_in(change, change->type));
    else if (change->cell && !k->skips_cell)
        join_cell(&joining, change->type, change->name, change->cell, scope_in(change, change->type));
    for (struct reader reader = reader_of(change->more); named_cell_next(&reader, &named);)
        join_named(&joining, &named, scope_in(change, named.type));
}
