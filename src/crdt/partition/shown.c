/* What the partition holds of a cell: an element and its metadata. Unless the type has its own, that is:
 *
 *     8 zero bytes    the cell is in the side table, or a mutator has just made the element
 *     a dot           one write; in a hash, its expiry time has the same dot
 *     a cell          anything else that fits */
#include "crdt/partition/internal.h"

static const uint64_t in_side_table = 0;

static struct slice word_slice(const uint64_t *word)
{
    return (struct slice){(const char *)word, sizeof *word};
}

/* ---- reading ---- */

void shown_read(struct cell *cell, enum item_type type, const struct shown *shown)
{
    uint64_t dot;
    if (cell_type_of(type)->read) {
        cell_type_of(type)->read(cell, shown);
    } else if (shown->meta.len != sizeof dot) {
        cell_decode(cell, shown->meta, &shown->cell);
    } else if (memcpy(&dot, shown->meta.ptr, sizeof dot), dot != in_side_table) {
        cell_add(cell, &(struct cell_entry){.kind = CELL_VALUE, .dot = dot, .value = shown->cell.value});
        if (cell_type_of(type)->has_element_ttls)
            cell->expiry = (struct expiry){dot_time(dot), dot, shown->cell.expires_at_ms};
    }
}

uint64_t shown_scan(const struct value *value, enum item_type type, uint64_t cursor, shown_visit *visit,
                    void *context)
{
    return cell_type_of(type)->scan(value, cursor, &(struct showing){visit, context, 0});
}

bool shown_some_scanned(struct open_key *k, struct key_cursor *cursor, struct showing *showing)
{
    do cursor->at = cell_type_of(cursor->type)->scan(&k->entry->value, cursor->at, showing);
    while (cursor->at && showing->left);
    return cursor->at != 0;
}

bool shown_some(struct open_key *k, struct key_cursor *cursor, uint64_t most, shown_visit *visit,
                void *context)
{
    if (cursor->type == ITEM_STRING || !key_shows(k, cursor->type)) return false;
    return cell_type_of(cursor->type)->some(k, cursor, &(struct showing){visit, context, most});
}

void shown_each(struct open_key *k, shown_visit *visit, void *context)
{
    shown_some(k, &(struct key_cursor){.type = item_type(k->entry->item)}, UINT64_MAX, visit, context);
}

/* ---- writing ---- */

static int set_element(struct open_key *k, enum item_type type, struct slice name, struct slice value,
                       int64_t expires_at_ms)
{
    struct shown shown;
    if (k->entry->item && shown_find(k, type, name, &shown) && slice_equal(shown.cell.value, value) &&
        shown.cell.expires_at_ms == expires_at_ms)
        return VALUE_OK;
    return shown_set_in(k->entry, type, name, value, expires_at_ms);
}

void shown_set(struct open_key *k, enum item_type type, struct slice name, struct slice value,
               const struct cell *cell)
{
    const struct cell_type *cells = cell_type_of(type);
    const int result = cells->show ? cells->show(k, name, value, cell)
                                   : set_element(k, type, name, value, cell->expiry.at_ms);
    k->failed |= result != VALUE_OK;
}

/* ---- metadata ---- */

static bool is_plain(enum item_type type, const struct cell *cell)
{
    if (cell->count != 1 || cell->entries[0].kind != CELL_VALUE) return false;
    uint64_t dot = cell->entries[0].dot;
    return !cell_type_of(type)->has_element_ttls ||
           (cell->expiry.dot == dot && cell->expiry.rank == dot_time(dot));
}

bool shown_annotate(struct open_key *k, enum item_type type, struct slice name, const struct cell *cell)
{
    struct buffer *encoded = &k->crdt->encoded;
    struct slice meta = word_slice(&in_side_table);
    struct shown shown;
    bool fits = cell && is_plain(type, cell);
    CHECK(shown_find(k, type, name, &shown));
    if (fits) {
        meta = word_slice(&cell->entries[0].dot);
    } else if (cell && cell_type_of(type)->set_meta) {
        buffer_clear(encoded);
        cell_write(cell, &shown.cell, encoded);
        fits = !encoded->failed && buffer_len(encoded) <= META_MAX;
        if (fits) meta = buffer_contents(encoded);
    }
    CHECK(meta.len == shown.meta.len || cell_type_of(type)->set_meta);
    if (meta.len == shown.meta.len)
        memcpy((char *)shown.meta.ptr, meta.ptr, meta.len);
    else
        k->failed |= cell_type_of(type)->set_meta(k->entry, name, meta) != VALUE_OK;
    if (k->store_leads) k->key.name = item_key(k->entry->item);
    return fits;
}
