/* Concurrent creations of one kind in one slot show as one value.
 *
 * Their cells stay apart, and merge like any others: a removal that has seen one creation takes that one and
 * all that is inside it. Only their rows share a group (document/rows.h), so that reading costs the same as
 * ever:
 *
 *     objects           members of one name are rivals, which may unite in turn
 *     arrays            the initial elements of the newest creation, and all that were added to any
 *     numbers, strings  the value of the newest creation, with all sums or pieces
 *
 * The newest creation takes part in its slot like any write. The others are *kept* rows, which compaction
 * leaves alone. So are their initial elements, which are *dormant* until the newer creations are removed.
 *
 * Tests: test/unit/json/json_merge_test.c, and the model test/models/json_merge.py. */
#include "json/merge/site.h"

#include "base/mutant.h"

static bool is_initial_element(const struct site *site, struct slice place)
{
    return site->kind == JSON_ARRAY && json_place_is_ordinal(place) && !MUTANT(json_all_initial_elements);
}

bool unite_is_dormant(const struct site *site, struct slice place)
{
    return site->is_kept && is_initial_element(site, place);
}

/* The records and the watchers of `site` get the value as a whole. */
static struct site site_inside(struct site *site, const struct json_row *creation, enum json_kind kind)
{
    const uint64_t dot = site_dot_of(site, creation);
    site->is_reshaped = true;
    site->n->k->names_cells = false;
    return (struct site){.n = site->n,
                         .w = site->w,
                         .kind = kind,
                         .group = creation->inner,
                         .home = dot,
                         .dot = dot,
                         .is_kept = creation->role == ROW_KEPT};
}

static enum json_kind kind_of(struct slice item)
{
    return json_text_kind(json_text_split(item).value);
}

/* Indexes change with most edits. The row's place must not point into the document. */
static void find_again(const struct site *site, struct json_row *row)
{
    const struct slice place = row->place;
    if (site->w.failed) return;
    CHECK(json_find_write(site->n, site->group, row->home, (struct json_step){place, row->dot}, row));
    row->place = place;
}

/* Moves the initial elements of one role: kept ones into their slots, and others out of them. */
static __attribute__((noinline)) void move_initial_elements(struct site *array, enum json_role role)
{
    const struct value *document = array->n->value;
    struct position place;
    for (uint32_t skipped = 0; array->kind == JSON_ARRAY && !array->w.failed;) {
        struct json_row row = json_row_at(document, json_rows_first(document, role, array->group) + skipped);
        if (row.role != role || row.group != array->group) return;
        if (row.home != array->home || !is_initial_element(array, row.place)) {
            skipped++;
            continue;
        }
        row.place = json_place_copy(row.place, &place);
        const struct slot slot = {.place = row.place};
        const enum json_role next =
            role == ROW_KEPT ? site_contest(array, &slot, site_dot_of(array, &row)) : ROW_KEPT;
        find_again(array, &row);
        site_move_row(array, &row, next);
    }
}

static bool find_partner(const struct site *site, const struct slot *slot, enum json_kind kind,
                         struct json_row *row)
{
    static const enum json_role roles[] = {ROW_SHOWN, ROW_LOST};
    for (size_t i = 0; i < ARRAY_LEN(roles); i++)
        for (uint32_t from = 0; site_find(site, slot, roles[i], from, row); from = row->index + 1)
            if (json_row_is_creation(row) && kind_of(row->text) == kind) return true;
    return false;
}

/* Opens the partner's group for the row, and gives both their roles. */
static __attribute__((noinline)) void join_partner(struct site *site, const struct slot *slot,
                                                   struct json_row partner, struct json_row *row)
{
    const enum json_kind kind = kind_of(partner.text);
    struct position place;
    partner.place = json_place_copy(partner.place, &place);
    row->inner = partner.inner = json_rows_open(&site->w, partner.index);
    row->role = ROW_KEPT;
    if (site->w.failed) return;
    struct site inside = site_inside(site, &partner, kind);
    if (!json_rows_header(site->n->value, inside.group).is_shared)
        json_rows_share(&inside.w, inside.group, inside.home);
    const bool is_newest = dot_is_before(site->w.origins, inside.dot, site_dot_of(site, row));
    if (is_newest) {
        move_initial_elements(&inside, ROW_LOST);
        move_initial_elements(&inside, ROW_SHOWN);
    }
    site->w.failed = inside.w.failed;
    if (!is_newest) return;
    find_again(site, &partner);
    site_move_row(site, &partner, ROW_KEPT);
    row->role = site_contest(site, slot, site_dot_of(site, row));
}

static void add_items(struct site *inside, struct slice value)
{
    struct position place;
    uint64_t ordinal = 0;
    for (struct slice items = json_text_items(value); items.len && !inside->w.failed; ordinal++) {
        const struct slice item = json_holes_next(&items);
        const struct slot slot = {.name = json_text_split(item).name,
                                  .place = json_place_of_ordinal(ordinal, &place)};
        if (!slice_equal(item, JSON_HOLE))
            site_add_write(inside, &slot,
                           (struct json_row){.place = slot.place, .is_part = !json_text_is_split(value)},
                           item);
    }
}

bool unite_add(struct site *site, const struct slot *slot, struct json_row row, struct slice text)
{
    struct json_row partner;
    row.text = text;
    if (LIKELY(!json_row_is_creation(&row)) || (site->group && site->kind != JSON_OBJECT)) return false;
    const enum json_kind kind = kind_of(text);
    if (kind < JSON_NUMBER || MUTANT(json_creations_replace) || !find_partner(site, slot, kind, &partner))
        return false;
    join_partner(site, slot, partner, &row);
    row.index = json_rows_seek(site->n->value, site->w.origins, &row);
    json_rows_add_sharing(&site->w, row, json_text_split(text));
    struct site inside = site_inside(site, &row, kind);
    add_items(&inside, json_text_split(text).value);
    site->w.failed = inside.w.failed;
    return true;
}

static void remove_stubs(struct site *inside)
{
    const struct json_span stubs = json_rows_span(inside->n->value, ROW_STUB, inside->group);
    for (uint32_t at = stubs.end; at-- > stubs.first && !inside->w.failed;)
        if (json_row_at(inside->n->value, at).home == inside->home) json_rows_remove(&inside->w, at, 1);
}

static __attribute__((noinline)) void appoint_successor(struct site *site, const struct slot *slot,
                                                        uint64_t group)
{
    struct json_row newest = {0};
    for (struct json_row row = {.index = UINT32_MAX}; site_find(site, slot, ROW_KEPT, row.index + 1, &row);)
        if (row.inner == group && (!newest.inner || dot_is_before(site->w.origins, site_dot_of(site, &newest),
                                                                  site_dot_of(site, &row))))
            newest = row;
    if (site->w.failed) return;
    CHECK(newest.inner);
    const enum json_kind kind = kind_of(newest.text);
    struct site inside = site_inside(site, &newest, kind);
    site_move_row(site, &newest, ROW_LOST);
    inside.w.failed = site->w.failed;
    move_initial_elements(&inside, ROW_KEPT);
    site->w.failed = inside.w.failed;
}

void unite_leave(struct site *site, const struct slot *slot, struct json_row *row)
{
    if (LIKELY(!row->inner || !json_row_is_creation(row)) ||
        !json_rows_have_several_homes(site->n->value, row->inner))
        return;
    struct site inside = site_inside(site, row, kind_of(row->text));
    struct position place;
    row->place = json_place_copy(row->place, &place);
    site_remove_writes(&inside, NULL);
    remove_stubs(&inside);
    site->w.failed = inside.w.failed;
    if (row->role != ROW_KEPT) appoint_successor(site, slot, row->inner);
    find_again(site, row);
    *row = json_row_at(site->n->value, row->index);
}
