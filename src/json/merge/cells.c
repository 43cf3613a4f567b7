/* Reading a document's rows as cells. See tree.h. */
#include "json/merge/tree.h"

#include "base/mutant.h"

#define ROLE_BITS 3 /* of a cursor's `at`, whose rest is the group */

bool json_has_losers(const struct value *document)
{
    const uint32_t count = list_count(document);
    return count > 0 && json_row_at(document, count - 1).role == ROW_LOST;
}

bool json_has_hidden_rows(const struct value *document)
{
    const uint32_t count = list_count(document);
    return count > 0 && json_row_at(document, count - 1).role > ROW_INDEX;
}

uint64_t json_home_inside(const struct value *document, const struct json_row *row)
{
    const bool is_shared =
        row->inner && json_row_is_creation(row) && json_rows_header(document, row->inner).is_shared;
    return is_shared ? json_row_dot(row, 0) : 0;
}

bool json_find_write(const struct nested *n, uint64_t group, uint64_t home, struct json_step step,
                     struct json_row *row)
{
    static const enum json_role roles[] = {ROW_SHOWN, ROW_STUB, ROW_LOST, ROW_KEPT};
    for (size_t i = 0; i < ARRAY_LEN(roles); i++) {
        const struct json_row key = {
            .role = roles[i], .group = group, .place = step.place, .dot = step.dot, .home = home};
        if (key.role == ROW_STUB && step.dot) continue;
        if (key.role > ROW_INDEX && !json_has_hidden_rows(n->value)) break;
        *row = json_row_at(n->value, json_rows_seek(n->value, n->k->crdt->origins, &key));
        if (json_row_compare(n->k->crdt->origins, row, &key) == 0) return true;
    }
    return false;
}

/* All roots are rivals. */
bool json_find_rival(const struct nested *n, struct slice name, struct slice place, struct json_row *row)
{
    const struct json_row key = {
        .role = row->role, .group = row->group, .place = row->group ? place : SLICE("")};
    if (key.role > ROW_INDEX && !json_has_hidden_rows(n->value)) return false;
    if (name.len) return json_rows_find_member(n->value, name, row);
    const uint32_t first = json_rows_seek(n->value, n->k->crdt->origins, &key);
    *row = json_row_at(n->value, first > row->index ? first : row->index);
    return row->role == key.role && row->group == key.group && (!key.group || slice_equal(row->place, place));
}

/* ---- the text of a cell ---- */

static bool has_rows(const struct value *document, enum json_role role, uint64_t group)
{
    const struct json_row row = json_row_at(document, json_rows_first(document, role, group));
    return row.role == role && row.group == group;
}

/* Returns the ordinal of the next shown part, or UINT64_MAX. */
static uint64_t next_part(struct list_iter *iter, uint64_t home, struct json_row *row)
{
    struct slice bytes;
    while (list_iter_next(iter, &bytes)) {
        *row = json_row_decode(bytes, 0);
        if (row->role != ROW_SHOWN || (row->place.len == POSITION_MIN && row->place.ptr[0] == POSITION_TAIL))
            break;
        if (row->is_part && row->home == home) return json_place_ordinal(row->place);
    }
    return UINT64_MAX;
}

static void write_text(const struct nested *n, const struct json_row *row, struct buffer *out)
{
    const uint64_t home = json_home_inside(n->value, row);
    const uint64_t parts = row->inner ? json_rows_header_of(n->value, row->inner, home).parts : 0;
    buffer_append(out, row->text.ptr, row->text.len - (parts > 0));
    if (parts == 0) return;
    const bool has_hidden = has_rows(n->value, ROW_STUB, row->inner) ||
                            has_rows(n->value, ROW_KEPT, row->inner) ||
                            has_rows(n->value, ROW_LOST, row->inner);
    struct position place;
    struct list_iter iter;
    struct json_row shown = {
        .role = ROW_SHOWN, .group = row->inner, .place = json_place_of_ordinal(0, &place)};
    struct json_row hidden;
    size_t kept = buffer_len(out);
    list_iter_seek(n->value, json_rows_seek(n->value, n->k->crdt->origins, &shown), &iter);
    for (uint64_t ordinal = 0, next = next_part(&iter, home, &shown); ordinal < parts; ordinal++) {
        const struct json_step step = {.place = json_place_of_ordinal(ordinal, &place)};
        if (ordinal == next ||
            (has_hidden && json_find_write(n, row->inner, home, step, &hidden) && hidden.is_part)) {
            write_text(n, ordinal == next ? &shown : &hidden, out);
            kept = buffer_len(out);
        } else {
            if (MUTANT(json_forgets_gaps)) continue;
            write_byte(out, (uint8_t)JSON_HOLE.ptr[0]);
        }
        write_byte(out, ',');
        if (ordinal == next) next = next_part(&iter, home, &shown);
    }
    buffer_truncate(out, kept);
    buffer_append(out, row->text.ptr + row->text.len - 1, 1);
}

static void read_cell(const struct nested *n, const struct json_row *row, uint64_t dot, struct cell *cell)
{
    struct cell_entry entry = {.kind = CELL_VALUE, .dot = dot, .value = row->text};
    if (row->inner && json_kind_is_container(json_node_kind(json_row_node(n->value, row)))) {
        struct buffer text = {0};
        write_text(n, row, &text);
        const struct slice kept = cell_keep(cell, buffer_contents(&text));
        cell->failed |= text.failed;
        if (!cell->failed) entry.value = kept;
        buffer_free(&text);
    }
    cell_add(cell, &entry);
}

void json_cell_get(const struct nested *n, struct slice name, struct cell *cell)
{
    struct json_row row = {0};
    uint64_t dot = 0;
    for (struct reader reader = reader_of(name); reader_has_more(&reader);) {
        if ((dot && !row.inner) ||
            !json_find_write(n, row.inner, json_home_inside(n->value, &row), json_step_read(&reader), &row))
            return;
        dot = json_row_dot(&row, dot);
    }
    if (!row.is_part) read_cell(n, &row, dot, cell);
    n->k->failed |= cell->failed;
}

/* ---- going through the rows ---- */

/* The name of the last row. All zeros at first. */
struct naming {
    struct buffer name;
    uint64_t group, home, group_dot;
    size_t group_len;
};

uint64_t json_name_container(const struct value *document, uint64_t group, uint64_t home, struct buffer *out)
{
    if (!group) return 0;
    const struct json_row header = json_rows_header_of(document, group, home).row;
    CHECK(header.role == ROW_HEADER && header.group == group && header.inner < group); /* R1 */
    const uint64_t outer_dot = json_name_container(document, header.inner, header.home, out);
    json_step_write(header.place, header.dot, out);
    return json_write_dot(header.place, header.dot, outer_dot);
}

/* Returns the dot of the row's write. */
static uint64_t name_row(struct naming *naming, const struct value *document, const struct json_row *row)
{
    if (row->group != naming->group || row->home != naming->home) {
        buffer_truncate(&naming->name, 0);
        naming->group = row->group;
        naming->home = row->home;
        naming->group_dot = json_name_container(document, row->group, row->home, &naming->name);
        naming->group_len = buffer_len(&naming->name);
    }
    buffer_truncate(&naming->name, naming->group_len);
    json_step_write(row->place, row->dot, &naming->name);
    return json_write_dot(row->place, row->dot, naming->group_dot);
}

bool json_cells_some(const struct nested *n, struct key_cursor *cursor, uint64_t most, cells_visit *visit,
                     void *context)
{
    struct json_row row = {.role = cursor->at % (1U << ROLE_BITS),
                           .group = cursor->at >> ROLE_BITS,
                           .place = position_name(&cursor->position),
                           .dot = cursor->seq};
    struct naming naming = {0};
    struct list_iter iter;
    struct slice bytes;
    struct cell cell;
    struct json_row last = {0};
    bool has_more = false;
    cell_init(&cell, n->k->crdt->origins);
    list_iter_seek(n->value, json_rows_seek(n->value, n->k->crdt->origins, &row), &iter);
    while (!naming.name.failed && list_iter_next(&iter, &bytes)) {
        row = json_row_decode(bytes, 0);
        if (row.role == ROW_INDEX) list_iter_seek(n->value, json_rows_first(n->value, ROW_KEPT, 0), &iter);
        if (row.role == ROW_INDEX || row.role == ROW_HEADER || row.is_part) continue;
        /* The cursor has no home, so it cannot stand between the rows of one place in a shared group. */
        has_more = most == 0 && !(row.home && row.group == last.group && slice_equal(row.place, last.place));
        if (has_more) break;
        most -= most > 0;
        last = row;
        const uint64_t dot = name_row(&naming, n->value, &row);
        if (!dot || naming.name.failed) continue; /* a document that a mutator has just made has no dot yet */
        read_cell(n, &row, dot, &cell);
        visit(context, ITEM_JSON, buffer_contents(&naming.name), &cell);
    }
    if (has_more) {
        cursor->at = row.group << ROLE_BITS | row.role;
        cursor->seq = row.dot;
        json_place_copy(row.place, &cursor->position);
    }
    n->k->failed |= naming.name.failed;
    buffer_free(&naming.name);
    return has_more;
}

void json_name_new_cells(const struct nested *n, uint64_t first_group)
{
    const uint32_t end = json_rows_first(n->value, ROW_INDEX, 0);
    struct naming naming = {0};
    for (uint32_t at = json_rows_first(n->value, ROW_HEADER, first_group); at < end; at++) {
        const struct json_row row = json_row_at(n->value, at);
        if (row.role == ROW_HEADER) continue;
        name_row(&naming, n->value, &row);
        n->k->names_cells &= !naming.name.failed; /* then the whole key counts as changed */
        nested_name_cell(n, ITEM_JSON, buffer_contents(&naming.name));
    }
    buffer_free(&naming.name);
}

/* ---- losers ---- */

static bool has_newer_rival(const struct nested *n, const struct json_row *loser, enum json_role role,
                            uint64_t group_dot, const struct vector *covering)
{
    const uint64_t own = json_row_dot(loser, group_dot);
    for (struct json_row rival = {.role = role, .group = loser->group};
         json_find_rival(n, json_text_split(loser->text).name, loser->place, &rival); rival.index++) {
        const uint64_t dot = json_row_dot(&rival, group_dot);
        if (dot_is_before(n->k->crdt->origins, own, dot) && vector_covers(covering, dot)) return true;
    }
    return false;
}

void json_find_spent(const struct nested *n, const struct vector *everywhere, struct buffer *names)
{
    struct naming naming = {0};
    if (MUTANT(json_keeps_losers)) return;
    if (MUTANT(json_compacts_too_early)) everywhere = &n->k->crdt->seen;
    for (uint32_t at = json_rows_first(n->value, ROW_LOST, 0); at < list_count(n->value); at++) {
        const struct json_row loser = json_row_at(n->value, at);
        if (vector_covers(everywhere, name_row(&naming, n->value, &loser)) &&
            (has_newer_rival(n, &loser, ROW_SHOWN, naming.group_dot, everywhere) ||
             has_newer_rival(n, &loser, ROW_LOST, naming.group_dot, everywhere)))
            write_string(names, buffer_contents(&naming.name));
        crdt_count_cell(n->k->crdt);
    }
    names->failed |= naming.name.failed;
    buffer_free(&naming.name);
}

void json_find_deleted(const struct nested *n, uint64_t dot, struct buffer *names)
{
    static const enum json_role roles[] = {ROW_LOST, ROW_KEPT, ROW_SHOWN};
    struct naming naming = {0};
    for (size_t i = 0; i < ARRAY_LEN(roles); i++) {
        for (struct json_row root = {.role = roles[i]}; json_find_rival(n, SLICE(""), SLICE(""), &root);
             root.index++)
            if (root.place.len && dot_is_before(n->k->crdt->origins, name_row(&naming, n->value, &root), dot))
                write_string(names, buffer_contents(&naming.name));
    }
    names->failed |= naming.name.failed;
    buffer_free(&naming.name);
}

/* ---- invariants ---- */

static bool is_sound_write(const struct nested *n, const struct json_row *row, struct naming *naming)
{
    struct json_row shown = {.role = ROW_SHOWN, .group = row->group};
    if (row->inner) {
        const struct json_row header =
            json_rows_header_of(n->value, row->inner, json_home_inside(n->value, row)).row;
        if (header.inner != row->group || header.dot != row->dot || header.home != row->home ||
            !slice_equal(header.place, row->place))
            return false;
    }
    if (!name_row(naming, n->value, row)) return false;
    if (row->role == ROW_KEPT)
        return json_row_is_creation(row) ? json_rows_have_several_homes(n->value, row->inner)
                                         : row->home != 0;
    if (row->role == ROW_LOST)
        return has_newer_rival(n, row, ROW_SHOWN, naming->group_dot, &n->k->crdt->seen);
    return json_find_rival(n, json_text_split(row->text).name, row->place, &shown) &&
           shown.index == row->index;
}

bool json_cells_verify(const struct nested *n)
{
    struct naming naming = {0};
    struct json_row before = {0};
    int64_t headers_due = 0;
    int64_t index_rows_due = 0;
    bool holds = true;
    for (uint32_t at = 0; holds && at < list_count(n->value); at++) {
        const struct json_row row = json_row_at(n->value, at);
        const bool is_write = row.role == ROW_SHOWN || row.role > ROW_INDEX;
        holds = json_row_compare(n->k->crdt->origins, &before, &row) < (row.role == ROW_INDEX) &&
                (!is_write || is_sound_write(n, &row, &naming));
        headers_due += (is_write && row.inner) - (row.role == ROW_HEADER && (row.place.len || row.dot));
        index_rows_due +=
            (is_write && json_rows_header(n->value, row.group).is_indexed) - (row.role == ROW_INDEX);
        before = row;
    }
    buffer_free(&naming.name);
    return holds && headers_due == 0 && index_rows_due == 0;
}
