/* The cells of an open key, wherever they are stored: reading and writing one, and choosing the type that
 * shows. */

#include "base/mutant.h"
#include "crdt/partition/large/removed.h"
#include "crdt/partition/queue/queue.h"
#include "crdt/partition/types/nested.h"
#include "store/mutate/mutate.h"

/* ---- reading ---- */

void cells_get_hidden(struct open_key *k, enum item_type type, struct slice name, struct cell *cell)
{
    struct slice bytes;
    bool is_found =
        type == ITEM_STRING && k->note.entries[type] && side_get(k->crdt, SIDE_STRING, &k->key, &bytes);
    for (unsigned tier = 0; type != ITEM_STRING && !is_found && tier < SIDE_TIERS; tier++)
        is_found = k->note.cells[tier] && side_get_cell(k->crdt, &k->key, tier, type, name, &bytes);
    if (is_found)
        cell_decode(cell, bytes, NULL);
    else if (UNLIKELY(k->note.removed))
        removed_get_cell(k, type, name, cell);
}

void cells_get_own(struct open_key *k, struct cell *cell)
{
    struct cell_shown shown = {.value = SLICE("")};
    if (key_shows(k, ITEM_STRING)) shown.value = entry_string(k->entry, k->digits);
    cell_decode(cell, (struct slice){(const char *)k->own, k->own_len}, &shown);
}

void cells_get(struct open_key *k, enum item_type type, struct slice name, struct cell *cell,
               struct shown *shown)
{
    if (key_shows(k, type)) {
        if (is_own_cell(type, name))
            cells_get_own(k, cell);
        else if (UNLIKELY(cell_type_of(type)->nested != NULL))
            cell_type_of(type)->nested->get((struct nested[]){nested_of(k)}, name, cell);
        else if (shown_find(k, type, name, shown))
            shown_read(cell, type, shown);
    }
    if (cell->count == 0) cells_get_hidden(k, type, name, cell);
}

/* ---- writing ---- */

static bool is_finished(enum item_type type, struct slice name, const struct cell *cell)
{
    if (cell_keeps_losers(type, name)) return cell->count > 0;
    return forget_is_done(cell);
}

static void put_hidden_string(struct open_key *k, const struct cell *cell)
{
    edits_drop_index(k);
    k->note.text_stability = 0;
    if (!cell || cell->count == 0) {
        if (k->note.entries[ITEM_STRING]) side_remove(k->crdt, SIDE_STRING, &k->key);
        k->note.entries[ITEM_STRING] = 0;
        k->note.text_tip = 0;
        k->note.has_text_work = false;
        return;
    }
    uint64_t tip = cell->entries[cell->count - 1].dot;
    k->note.text_tip = show_newest_dot(cell) == tip && !cell_has_kind(cell, CELL_SUM) ? tip : 0;
    k->note.entries[ITEM_STRING] = 1;
    k->note.has_text_work = !forget_is_done(cell);
    k->failed |= !side_set_string(k->crdt, &k->key, cell);
}

/* True: the tier had the cell. */
static bool put_in_tier(struct open_key *k, enum side_tier tier, enum item_type type, struct slice name,
                        struct slice bytes)
{
    const enum side_before before = side_put_cell(k->crdt, &k->key, tier, type, name, bytes);
    uint32_t *with_entries = tier == TIER_REMAINS ? &k->note.taken : &k->note.entries[type];
    k->failed |= before == SIDE_NO_MEMORY;
    if (before == SIDE_NO_MEMORY) return false;
    k->note.cells[tier] += (uint32_t)(bytes.len > 0) - (uint32_t)(before != SIDE_WAS_ABSENT);
    *with_entries += (uint32_t)cell_bytes_have_entries(bytes) - (uint32_t)(before == SIDE_HAD_ENTRIES);
    return before != SIDE_WAS_ABSENT;
}

static enum side_tier tier_of(struct open_key *k, enum item_type type, struct slice name,
                              const struct cell *cell)
{
    if (!cell_is_live(cell)) return TIER_REMAINS;
    return is_finished(type, name, cell) && !expire_has_passed(k->crdt, cell->expiry) ? TIER_FINISHED
                                                                                      : TIER_UNFINISHED;
}

void cells_store_hidden(struct open_key *k, enum item_type type, struct slice name, const struct cell *cell)
{
    struct buffer *encoded = &k->crdt->encoded;
    const bool had_streams = type == ITEM_STREAM && k->note.entries[type];
    const unsigned wanted = cell && !cell_is_empty(cell) ? tier_of(k, type, name, cell) : SIDE_TIERS;
    bool is_found = false;
    if (wanted != SIDE_TIERS) {
        compact_note_expiry(k->crdt, cell->expiry);
        k->crdt->causes.is_forced |= forget_has_expired(&k->crdt->stability, cell->expiry) && k->hides_fields;
        buffer_clear(encoded);
        cell_write(cell, NULL, encoded);
        k->failed |= encoded->failed;
        is_found = encoded->failed || put_in_tier(k, wanted, type, name, buffer_contents(encoded));
    }
    for (unsigned tier = 0; !is_found && tier < SIDE_TIERS; tier++)
        is_found = tier != wanted && k->note.cells[tier] && put_in_tier(k, tier, type, name, SLICE(""));
    if (!is_found && UNLIKELY(k->note.removed)) removed_forget_cell(k, type, name);
    if (had_streams && !k->note.entries[type]) side_remove_group_indexes(k->crdt, &k->key);
}

void cells_put_hidden(struct open_key *k, enum item_type type, struct slice name, const struct cell *cell)
{
    key_name_cell(k, type, name);
    if (type == ITEM_STRING)
        put_hidden_string(k, cell);
    else
        cells_store_hidden(k, type, name, cell);
}

static bool is_in(const struct partition *partition, struct slice bytes)
{
    return (uintptr_t)bytes.ptr - (uintptr_t)partition->slab.base < partition->limit_bytes;
}

/* Changing the value may move or overwrite the payloads that the cell has borrowed from it. */
static void stop_borrowing(struct open_key *k, struct cell *cell)
{
    for (uint32_t i = 0; i < cell->count; i++) {
        struct slice *value = &cell->entries[i].value;
        if (is_in(k->crdt->partition, *value)) *value = cell_keep(cell, *value);
    }
}

static void show_cell(struct open_key *k, enum item_type type, struct slice name, struct cell *cell)
{
    struct buffer *text = &k->crdt->text;
    if (type == ITEM_STREAM && name.len == 0) {
        if (!k->entry->item) stream_create(k);
        return;
    }
    buffer_clear(text);
    struct slice value = show_value(cell, cell_type_of(type)->show_as, text);
    k->failed |= text->failed;
    if (!k->failed) shown_set(k, type, name, value, cell);
}

/* True: the key's metadata can hold it. */
static bool annotate_own(struct open_key *k, enum item_type type, const struct cell *cell)
{
    struct buffer *encoded = &k->crdt->encoded;
    struct cell_shown shown = {.value = SLICE("")};
    char digits[NUMBER_I64_MAX + 1];
    if (type == ITEM_STRING) shown.value = entry_string(k->entry, digits);
    buffer_clear(encoded);
    if (cell) cell_write(cell, type == ITEM_STRING ? &shown : NULL, encoded);
    bool fits = cell && !encoded->failed && buffer_len(encoded) <= OWN_CELL_MAX;
    k->own_len = fits ? (uint8_t)buffer_len(encoded) : 0;
    if (fits) memcpy(k->own, encoded->begin, k->own_len);
    return fits;
}

bool cells_fold_to_shown(struct open_key *k)
{
    struct cell cell;
    char digits[NUMBER_I64_MAX + 1];
    if (!k->note.text_tip || k->note.owes_replay || !key_shows(k, ITEM_STRING)) return false;
    cell_init(&cell, k->crdt->origins);
    cells_get_hidden(k, ITEM_STRING, SLICE(""), &cell);
    const bool folds =
        !cell.failed && forget_all_edits(&cell, &k->crdt->stability, entry_string(k->entry, digits));
    if (folds) {
        k->is_unchanged = false;
        cells_put_hidden(k, ITEM_STRING, SLICE(""), annotate_own(k, ITEM_STRING, &cell) ? NULL : &cell);
    }
    cell_free(&cell);
    return folds;
}

/* An item that began with one cell would lack the hidden ones of its type. cells_choose_type() shows them
 * together. */
static bool may_create_item(const struct open_key *k, enum item_type type)
{
    if (k->entry->item || k->store_leads) return false;
    return type == ITEM_STRING || k->note.entries[type] == 0 || k->is_revealing;
}

static void put_element(struct open_key *k, enum item_type type, struct slice name, struct cell *cell)
{
    const struct cell_type *cells = cell_type_of(type);
    const bool is_own = is_own_cell(type, name);
    if (cells->normalize) cells->normalize(cell);
    if (cell->count == 0) crdt_forget_expiry(k->crdt, &cell->expiry);
    bool shows = show_newest_dot(cell) && (key_shows(k, type) || may_create_item(k, type)) &&
                 !(UNLIKELY(cell->expiry.at_ms != EXPIRY_NONE) && expire_hides_field(k, type, name, cell));
    bool is_done = shows && is_finished(type, name, cell);
    if (!k->store_leads || !is_done) stop_borrowing(k, cell);
    k->failed |= cell->failed;
    if (k->failed) return;
    if (cells->refresh) k->changed_types |= 1U << type;
    if (cells->note_change) cells->note_change(k, name, cell);
    if (!k->store_leads && shows) show_cell(k, type, name, cell);
    if (k->failed) return;
    if (!shows && key_shows(k, type)) {
        if (is_own) k->own_len = 0;
        if (!k->store_leads) cells->remove(k, name);
    }
    bool is_inline = false;
    if (shows && is_own) is_inline = annotate_own(k, type, is_done ? cell : NULL);
    if (shows && cell_has_element(type, name))
        is_inline = cells->show || shown_annotate(k, type, name, is_done ? cell : NULL);
    k->has_counter |= is_inline && (cell_has_kind(cell, CELL_SUM) || cell_has_kind(cell, CELL_TAKEN));
    cells_put_hidden(k, type, name, is_inline ? NULL : cell);
}

void cells_put(struct open_key *k, enum item_type type, struct slice name, struct cell *cell)
{
    k->is_unchanged = false;
    if (type == ITEM_STRING) queue_apply_deletion(k, cell);
    if (LIKELY(!cell_type_of(type)->nested)) {
        put_element(k, type, name, cell);
        return;
    }
    stop_borrowing(k, cell);
    k->failed |= cell->failed;
    k->changed_types |= 1U << type;
    if (!k->failed) nested_put(k, type, name, cell);
}

void cells_put_each(struct open_key *k, struct slice named_cells)
{
    FOR_NAMED_CELLS(at, k->crdt, named_cells, true) {
        cells_put(k, at.named.type, at.named.name, &at.cell);
        crdt_count_cell(k->crdt);
    }
}

void cells_refresh(struct open_key *k)
{
    for (uint32_t left = k->changed_types; left; left &= left - 1) {
        const enum item_type type = (enum item_type)__builtin_ctz(left);
        if (cell_type_of(type)->nested) nested_refresh(k, type);
        if (cell_type_of(type)->refresh) cell_type_of(type)->refresh(k);
    }
    k->changed_types = 0;
}

void cells_refresh_state(struct open_key *k, bool is_last_part)
{
    for (unsigned type = 0; is_last_part && type < ITEM_TYPE_COUNT; type++)
        if (key_shows(k, type) || k->note.entries[type]) k->changed_types |= 1U << type;
    /* Unlike a change, a state does not name the entries that a group has passed. */
    k->checks_all_groups = k->changed_types >> ITEM_STREAM & 1;
    if (!k->is_incomplete) cells_refresh(k);
}

/* ---- the type that shows ---- */

bool cells_has_other_types(const struct open_key *k, enum item_type type)
{
    if (k->entry->item && item_type(k->entry->item) != type) return true;
    for (unsigned other = 0; other < ITEM_TYPE_COUNT; other++)
        if (other != type && k->note.entries[other]) return true;
    return false;
}

/* A counter's reset lingers, but must not make each change scan the collection that replaced it. */
enum cells_which cells_concerned(const struct open_key *k, bool is_whole, enum item_type type)
{
    bool is_only_string = !is_whole && type != ITEM_STRING && key_shows(k, type);
    for (unsigned other = ITEM_STRING + 1; other < ITEM_TYPE_COUNT; other++)
        is_only_string &= other == type || !k->note.entries[other];
    if (is_only_string) return CELLS_STRING;
    return k->store_leads ? CELLS_HIDDEN : CELLS_LIVE;
}

struct contest {
    struct open_key *k;
    const struct origins *origins;
    uint64_t newest[ITEM_TYPE_COUNT];
    enum item_type winner;
    struct buffer cells;
};

static bool note_newest(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct contest *contest = context;
    contest->newest[type] = dot_newer(contest->origins, contest->newest[type], show_newest_dot(cell));
    if (dot_is_before(contest->origins, contest->newest[contest->winner], contest->newest[type]))
        contest->winner = type;
    return false;
}

static bool gather_any(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    named_cell_write(type, name, cell, &((struct contest *)context)->cells);
    return false;
}

static bool gather_winner(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    const struct contest *contest = context;
    return type == contest->winner && !expire_hides_field(contest->k, type, name, cell) &&
           gather_any(context, type, name, cell);
}

static void hide_value(struct open_key *k, struct contest *contest)
{
    cells_each(k, CELLS_INLINE, gather_any, contest);
    k->failed |= contest->cells.failed;
    if (k->failed) return;
    mutate_key_delete(k->entry, RECORD_OVERWRITTEN);
    k->own_len = 0;
    k->names_cells = false;
    FOR_NAMED_CELLS(at, k->crdt, buffer_contents(&contest->cells), true) {
        cells_put_hidden(k, at.named.type, at.named.name, &at.cell);
        crdt_count_cell(k->crdt);
    }
    buffer_clear(&contest->cells);
}

static bool has_hidden_rival(struct open_key *k, struct contest *contest)
{
    bool has_collections = false;
    for (unsigned type = ITEM_STRING + 1; type < ITEM_TYPE_COUNT; type++)
        has_collections |= k->note.entries[type] && !key_shows(k, type);
    if (has_collections) {
        cells_each(k, CELLS_HIDDEN, note_newest, contest);
    } else if (k->note.entries[ITEM_STRING] && !key_shows(k, ITEM_STRING)) {
        struct cell cell;
        cell_init(&cell, k->crdt->origins);
        cells_get_hidden(k, ITEM_STRING, SLICE(""), &cell);
        note_newest(contest, ITEM_STRING, SLICE(""), &cell);
        cell_free(&cell);
    }
    for (unsigned type = 0; type < ITEM_TYPE_COUNT; type++)
        if (contest->newest[type] && !key_shows(k, type)) return true;
    return false;
}

/* Looks at the whole key, but only while two types compete. */
void cells_choose_type(struct open_key *k)
{
    if (LIKELY(key_hidden_cells(k) == 0 && k->note.entries[ITEM_STRING] == 0)) return;
    struct contest contest = {.k = k, .origins = k->crdt->origins};
    if (!has_hidden_rival(k, &contest)) return;
    cells_each(k, CELLS_LIVE, note_newest, &contest);
    if (MUTANT(first_type_stays) && k->entry->item) return;
    if (key_shows(k, contest.winner)) return;
    if (k->entry->item) hide_value(k, &contest);
    cells_each(k, CELLS_HIDDEN, gather_winner, &contest);
    k->failed |= contest.cells.failed;
    k->is_revealing = true;
    if (!k->failed) cells_put_each(k, buffer_contents(&contest.cells));
    k->is_revealing = false;
    if (!k->failed) cells_refresh(k);
    buffer_free(&contest.cells);
}
