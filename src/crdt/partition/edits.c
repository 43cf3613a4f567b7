/* Other nodes' edits of a string, applied in place. The result is what lattice/show.h computes from the cell.
 *
 * The cell's newest edits form a *series* if they are all of one class. An edit of that class which arrives
 * out of order, but is newer than what precedes the series, needs no replay:
 *
 *     unions    commute
 *     writes    change the bits that no newer write has changed
 *     appends   go in front of the newer ones
 *
 * The first such edit builds an index in the side table, which lasts until the cell is rewritten:
 *
 *     ""                    ->  struct series
 *     offset / 8, as u64    ->  { dot | the bits of that word which it has written last }*
 *
 * Any other late edit needs a replay. So does a late append, once finding their places has cost as much. A
 * run of changes only stores the edits of such strings, and replays them at its end. At start-up a file of
 * the WAL is one run, since nothing is compacted meanwhile.
 *
 * Tests: test/unit/crdt/crdt_edits_test.c. */
#include "crdt/partition/internal.h"

#include "base/mutant.h"
#include "crdt/lattice/edit.h"
#include "crdt/partition/queue/queue.h"
#include "store/mutate/mutate.h"

#define INDEXED_BYTES_MAX 4096 /* a longer write would cost more in the index than a replay does */
#define ENTRY_COST_BYTES  64U  /* reading an entry takes as long as copying so much */
#define FOLD_COPIES       8U   /* folding edits and editing again cost as much as so many copies */
#define NAME_HEAD_BYTES   16U  /* a database and a length, with room for the widest encoding */
#define WORD_BYTES        8U

enum edit_class { CLASS_NONE, CLASS_UNION, CLASS_WRITE, CLASS_APPEND };

struct series {
    uint64_t after;        /* the dot of the entry before it, or 0 */
    uint64_t class;        /* enum edit_class */
    uint64_t entries_read; /* to find the places of late appends */
};

struct owner {
    uint64_t dot, bits;
};

static enum edit_class classify(const struct cell_entry *entry, struct edit *edit)
{
    if (entry->kind != CELL_EDIT || !edit_read(entry->value, edit)) return CLASS_NONE;
    if (edit->kind == EDIT_UNION) return CLASS_UNION;
    if (edit->kind == EDIT_APPEND) return CLASS_APPEND;
    const bool fits = edit->bytes.len <= INDEXED_BYTES_MAX && edit->offset + edit->bytes.len <= EDIT_TEXT_MAX;
    return fits ? CLASS_WRITE : CLASS_NONE;
}

/* ---- the index ---- */

/* Returns those of the bits that no newer edit has written. */
static uint64_t claim_word(struct open_key *k, uint64_t word, struct owner claim)
{
    const struct slice field = {(const char *)&word, sizeof word};
    struct owner owners[WORD_BYTES * 8 + 1];
    struct slice stored = SLICE("");
    size_t count = 0;
    side_get_field(k->crdt, SIDE_EDITS, &k->key, field, &stored);
    for (size_t at = 0; at < stored.len; at += sizeof claim) {
        struct owner *owner = memcpy(&owners[count], stored.ptr + at, sizeof claim);
        if (dot_is_before(k->crdt->origins, claim.dot, owner->dot) && !MUTANT(late_edit_wins))
            claim.bits &= ~owner->bits;
        else
            owner->bits &= ~claim.bits;
        count += owner->bits != 0;
    }
    if (!claim.bits) return 0;
    owners[count++] = claim;
    k->failed |= !side_put_field(k->crdt, SIDE_EDITS, &k->key, field,
                                 (struct slice){(const char *)owners, count * sizeof claim});
    return claim.bits;
}

/* Enters a write. `won` gets, for each of its bytes, the bits that show. */
static void claim_bytes(struct open_key *k, uint64_t dot, const struct edit *edit,
                        char won[INDEXED_BYTES_MAX])
{
    for (size_t at = 0, len; at < edit->bytes.len && !k->failed; at += len) {
        const size_t within = (edit->offset + at) % WORD_BYTES;
        uint64_t bits = 0;
        len = WORD_BYTES - within < edit->bytes.len - at ? WORD_BYTES - within : edit->bytes.len - at;
        if (edit->kind == EDIT_BITS)
            memcpy((char *)&bits + within, edit->mask.ptr + at, len);
        else
            memset((char *)&bits + within, UINT8_MAX, len);
        bits = claim_word(k, (edit->offset + at) / WORD_BYTES, (struct owner){dot, bits});
        memcpy(won + at, (char *)&bits + within, len);
    }
}

static void store_series(struct open_key *k, const struct series *series)
{
    k->failed |= !side_put_field(k->crdt, SIDE_EDITS, &k->key, SLICE(""),
                                 (struct slice){(const char *)series, sizeof *series});
}

static struct series build_index(struct open_key *k)
{
    struct cell cell;
    struct edit edit;
    char won[INDEXED_BYTES_MAX];
    cell_init(&cell, k->crdt->origins);
    cells_get_hidden(k, ITEM_STRING, SLICE(""), &cell);
    k->failed |= cell.failed;
    uint32_t first = k->failed ? 0 : cell.count;
    struct series series = {.class = first ? classify(&cell.entries[first - 1], &edit) : CLASS_NONE};
    for (; series.class && first && classify(&cell.entries[first - 1], &edit) == series.class; first--)
        if (series.class == CLASS_WRITE) claim_bytes(k, cell.entries[first - 1].dot, &edit, won);
    series.after = first ? cell.entries[first - 1].dot : 0;
    cell_free(&cell);
    k->note.has_edit_index = true;
    store_series(k, &series);
    return series;
}

static struct series find_series(struct open_key *k)
{
    struct series series = {0};
    struct slice stored;
    if (!k->note.has_edit_index) return build_index(k);
    if (side_get_field(k->crdt, SIDE_EDITS, &k->key, SLICE(""), &stored))
        memcpy(&series, stored.ptr, sizeof series);
    return series;
}

bool edits_cost_more_than_folding(struct open_key *k)
{
    return k->note.has_edit_index && find_series(k).entries_read * ENTRY_COST_BYTES >
                                         (uint64_t)entry_string_len(k->entry) * FOLD_COPIES;
}

void edits_drop_index(struct open_key *k)
{
    if (k->note.has_edit_index) side_remove(k->crdt, SIDE_EDITS, &k->key);
    k->note.has_edit_index = false;
}

/* ---- the cell ---- */

/* Reading the cell sorts its entries. */
static void store_entry(struct open_key *k, const struct cell_entry *entry)
{
    struct buffer *encoded = &k->crdt->encoded;
    buffer_clear(encoded);
    cell_write_entry(entry, encoded);
    k->failed |= encoded->failed || !side_append(k->crdt, SIDE_STRING, &k->key, buffer_contents(encoded));
    k->note.text_tip = dot_newer(k->crdt->origins, k->note.text_tip, entry->dot);
    k->note.has_text_work = true;
}

void edits_add_newest(struct open_key *k, const struct cell_entry *entry)
{
    if (k->note.has_edit_index) {
        struct edit edit;
        char won[INDEXED_BYTES_MAX];
        const enum edit_class class = classify(entry, &edit);
        if (!class || class != find_series(k).class)
            edits_drop_index(k);
        else if (class == CLASS_WRITE)
            claim_bytes(k, entry->dot, &edit, won);
    }
    store_entry(k, entry);
}

/* ---- the value ---- */

static int write_bits(struct crdt *crdt, struct entry *entry, const struct edit *edit)
{
    struct buffer *bytes = &crdt->text;
    char digits[NUMBER_I64_MAX + 1];
    struct slice old = entry_string(entry, digits);
    buffer_clear(bytes);
    if (edit->offset < old.len) {
        size_t held = old.len - edit->offset;
        buffer_append(bytes, old.ptr + edit->offset, held < edit->bytes.len ? held : edit->bytes.len);
    }
    edit_apply(&(struct edit){EDIT_BITS, 0, edit->bytes, edit->mask}, bytes, true);
    return bytes->failed ? VALUE_NO_MEMORY : mutate_string_write(entry, edit->offset, buffer_contents(bytes));
}

static int apply_on_top(struct open_key *k, const struct edit *edit)
{
    enum hll_result joined;
    switch (edit->kind) {
    case EDIT_APPEND: return mutate_string_append(k->entry, edit->bytes);
    case EDIT_WRITE: return mutate_string_write(k->entry, edit->offset, edit->bytes);
    case EDIT_BITS: return write_bits(k->crdt, k->entry, edit);
    case EDIT_UNION: break;
    }
    return mutate_string_join(k->entry, edit->bytes, &joined);
}

/* False: a replay is cheaper, or the newer appends are not all there, since the string would be too long. */
static bool insert(struct open_key *k, struct series series, uint64_t dot, struct slice bytes)
{
    struct buffer *tail = &k->crdt->text;
    char digits[NUMBER_I64_MAX + 1];
    struct cell cell;
    struct edit newer;
    const struct slice old = entry_string(k->entry, digits);
    size_t moved = 0;
    if (k->crdt->is_in_run && (uint64_t)k->crdt->edits_read * ENTRY_COST_BYTES > old.len) return false;
    cell_init(&cell, k->crdt->origins);
    cells_get_hidden(k, ITEM_STRING, SLICE(""), &cell);
    for (uint32_t i = cell.count; i-- > 0 && dot_is_before(cell.origins, dot, cell.entries[i].dot);)
        if (edit_read(cell.entries[i].value, &newer)) moved += newer.bytes.len;
    k->failed |= cell.failed;
    k->crdt->edits_read += cell.count;
    series.entries_read += cell.count;
    cell_free(&cell);
    store_series(k, &series);
    if (k->failed || moved > old.len || old.len + moved > EDIT_TEXT_MAX) return false;
    buffer_clear(tail);
    buffer_append(tail, bytes.ptr, bytes.len);
    buffer_append(tail, old.ptr + old.len - moved, moved);
    k->failed =
        tail->failed || mutate_string_write(k->entry, old.len - moved, buffer_contents(tail)) != VALUE_OK;
    return true;
}

/* False: the value is unchanged, and needs a replay. */
static bool apply_late(struct open_key *k, const struct cell_entry *entry)
{
    struct edit edit;
    enum hll_result joined;
    char won[INDEXED_BYTES_MAX];
    const enum edit_class class = classify(entry, &edit);
    const struct series series = class ? find_series(k) : (struct series){0};
    if (k->failed || !class || class != series.class ||
        !dot_is_before(k->crdt->origins, series.after, entry->dot))
        return false;
    if (class == CLASS_APPEND) return insert(k, series, entry->dot, edit.bytes);
    if (class == CLASS_UNION) {
        k->failed = mutate_string_join(k->entry, edit.bytes, &joined) != VALUE_OK;
        return joined != HLL_CORRUPT;
    }
    claim_bytes(k, entry->dot, &edit, won);
    edit.mask = (struct slice){won, edit.bytes.len};
    k->failed = k->failed || write_bits(k->crdt, k->entry, &edit) != VALUE_OK;
    return true;
}

/* ---- replays at the end of a run ---- */

/* False: it has to be made now. */
static bool defer_replay(struct open_key *k)
{
    struct buffer *keys = &k->crdt->deferred_keys;
    if (!k->crdt->is_in_run || k->failed || !buffer_room(keys, k->key.name.len + NAME_HEAD_BYTES))
        return false;
    write_byte(keys, k->key.db);
    write_string(keys, k->key.name);
    k->note.owes_replay = true;
    return true;
}

void crdt_begin_run(struct crdt *crdt)
{
    DCHECK(!crdt->is_in_run);
    crdt->is_in_run = true;
    crdt->edits_read = 0;
}

/* Another change may have replaced the string since. */
static void replay_deferred(struct crdt *crdt, uint8_t db, struct slice name)
{
    struct open_key k;
    struct cell cell;
    key_open(&k, crdt, db, name);
    if (!k.note.owes_replay) return;
    k.note.owes_replay = false;
    key_mute_if_hidden(&k);
    cell_init(&cell, crdt->origins);
    cells_get_hidden(&k, ITEM_STRING, SLICE(""), &cell);
    k.failed |= cell.failed;
    if (cell.count) cells_put(&k, ITEM_STRING, SLICE(""), &cell);
    cell_free(&cell);
    key_close(&k);
}

void crdt_end_run(struct crdt *crdt)
{
    crdt->is_in_run = false;
    queue_sweep(crdt);
    if (LIKELY(!buffer_len(&crdt->deferred_keys) && !crdt->deferred_keys.failed)) return;
    const struct applying before = crdt_enter(crdt);
    for (struct reader keys = reader_of(buffer_contents(&crdt->deferred_keys)); reader_has_more(&keys);) {
        const uint8_t db = read_byte(&keys);
        replay_deferred(crdt, db, read_string(&keys));
    }
    crdt_leave(crdt, before);
    buffer_free(&crdt->deferred_keys);
    crdt_trim(crdt);
}

/* ---- a change ---- */

static bool is_one_edit(const struct open_key *k, const struct change *change, struct edit *edit)
{
    if (!k->note.text_tip || change->scope != CHANGE_ADDS || change->type != ITEM_STRING || !change->cell ||
        change->cell->count != 1 || change->more.len || !k->entry->item ||
        cells_has_other_types(k, ITEM_STRING))
        return false;
    const struct cell_entry *entry = &change->cell->entries[0];
    if (entry->kind != CELL_EDIT || !edit_read(entry->value, edit) || edit->bytes.len == 0) return false;
    const uint64_t offset = edit->kind == EDIT_APPEND ? entry_string_len(k->entry) : edit->offset;
    return offset + edit->bytes.len <= EDIT_TEXT_MAX;
}

bool edits_apply_in_place(struct open_key *k, const struct change *change)
{
    struct crdt *crdt = k->crdt;
    struct edit edit;
    if (!is_one_edit(k, change, &edit)) return false;
    const struct cell_entry *entry = &change->cell->entries[0];
    const uint64_t tip = k->note.text_tip;
    if (vector_covers(&crdt->seen, entry->dot) || dot_is_before(crdt->origins, entry->dot, k->queued.deleted))
        return false;
    if (k->note.owes_replay) {
        edits_drop_index(k);
        store_entry(k, entry);
    } else if (dot_is_before(crdt->origins, tip, entry->dot)) {
        k->failed |= apply_on_top(k, &edit) != VALUE_OK;
        edits_add_newest(k, entry);
    } else {
        if (!apply_late(k, entry) && !defer_replay(k)) return false;
        store_entry(k, entry);
    }
    if (!vector_covers(&crdt->their_seen, tip))
        k->meeting.mine = (struct unseen){tip, CELL_EDIT, ITEM_STRING};
    expiry_join(crdt->origins, &k->expiry, change->expiry);
    return true;
}
