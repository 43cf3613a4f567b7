/* Messages from other nodes are checked whole before anything changes: a faulty peer, or one of another
 * version, must not be able to break an invariant here. See crdt_localize() in crdt.h. */
#include "crdt/partition/shortcut/shortcut.h"

#include <math.h>

#include "crdt/partition/types/nested.h"
#include "types/hash.h"

#define TIME_MAX (UINT64_MAX >> DOT_ALIAS_BITS)

static void check_vector(struct reader *reader, struct slice bytes)
{
    struct reader within = reader_within(reader, bytes);
    while (reader_has_more(&within)) read_dot(&within);
    reader->failed |= within.failed;
}

static void check_context(struct reader *reader, struct slice bytes)
{
    struct context_fold fold;
    const struct slice listed = context_split(bytes, &fold);
    reader_require(reader, listed.len == bytes.len || (fold.newest && !dot_alias(fold.digest)));
    check_vector(reader, listed);
}

/* ---- cells ---- */

bool check_is_score(struct slice value)
{
    double score;
    if (value.len != sizeof score) return false;
    memcpy(&score, value.ptr, sizeof score);
    return !isnan(score) && !(score == 0 && signbit(score));
}

static bool is_type(enum item_type type)
{
    return type < ITEM_TYPE_COUNT && cell_type_of(type);
}

void check_cell_name(struct reader *reader, enum item_type type, struct slice name)
{
    reader_require(reader, is_type(type));
    if (is_type(type) && cell_type_of(type)->check_name) cell_type_of(type)->check_name(reader, name);
}

static void check_cell(struct reader *reader, enum item_type type, struct slice name, const struct cell *cell)
{
    reader_require(reader, !cell->failed);
    if (reader->failed) return;
    const struct cell_type *cells = cell_type_of(type);
    reader_require(reader,
                   cells->has_element_ttls ? hash_is_deadline(cell->expiry.at_ms) : !cell->expiry.dot);
    for (uint32_t i = 0; i < cell->count && !reader->failed; i++) {
        const struct cell_entry *entry = &cell->entries[i];
        reader_require(reader, cells->is_valid(name, entry));
        if (i > 0 && entry[-1].dot == entry->dot)
            reader_require(reader, entry->kind == CELL_TAKEN &&
                                       (entry[-1].kind != CELL_TAKEN || entry[-1].run != entry->run));
    }
}

/* Returns whether any of them has an entry. */
static bool check_named_cells(struct reader *reader, const struct origins *origins, struct slice bytes)
{
    struct reader cells = reader_within(reader, bytes);
    struct named_cell named;
    struct cell cell;
    bool has_entries = false;
    cell_init(&cell, origins);
    while (named_cell_next(&cells, &named)) {
        struct reader within = reader_within(reader, named.bytes);
        check_cell_name(&within, named.type, named.name);
        cell_read(&cell, &within, NULL);
        check_cell(&within, named.type, named.name, &cell);
        has_entries |= cell.count > 0;
        cells.failed |= within.failed;
        cell_free(&cell);
    }
    reader->failed |= cells.failed;
    return has_entries;
}

/* ---- messages ---- */

static void check_change(struct reader *reader, const struct origins *origins, unsigned databases)
{
    struct change change;
    struct cell cell;
    cell_init(&cell, origins);
    change_read(reader, &change, &cell);
    reader_require(reader, change.scope <= CHANGE_NESTED && is_type(change.type) && change.db < databases);
    if (change.scope != CHANGE_DB && !reader->failed) {
        if (change.cell || change.scope == CHANGE_RANGE || change.scope == CHANGE_NESTED)
            check_cell_name(reader, change.type, change.name);
        if (change.scope == CHANGE_RANGE) {
            reader_require(reader, change.type == ITEM_LIST);
            position_check(reader, change.last);
        }
        check_cell(reader, change.type, change.name, &cell);
        check_named_cells(reader, origins, change.more);
        const struct nested_type *nested = cell_type_of(change.type)->nested;
        reader_require(reader, nested || change.scope != CHANGE_NESTED);
        if (nested && change.scope == CHANGE_NESTED && !reader->failed) nested->check_change(reader, &change);
    }
    cell_free(&cell);
}

static void check_short_change(struct reader *reader, unsigned databases)
{
    struct short_change change;
    short_read(reader, &change);
    reader_require(reader, !reader->failed && change.db < databases);
}

static void check_key(struct reader *reader, const struct origins *origins, unsigned databases)
{
    struct key_message message;
    key_message_read(reader, &message);
    reader_require(reader, message.db < databases);
    check_vector(reader, message.behind);
    check_vector(reader, message.missing);
    bool has_entries = check_named_cells(reader, origins, message.cells);
    reader_require(reader,
                   message.flags & KEY_PART || has_entries == ((message.flags & KEY_HAS_ENTRIES) != 0));
}

static void check_summary(struct reader *reader, const struct origins *origins, unsigned databases)
{
    struct summary summary;
    summary_read(reader, &summary);
    check_vector(reader, summary.seen);
    check_vector(reader, summary.all_missing);
    check_vector(reader, summary.settled_missing);
    if (summary.has_queue) check_vector(reader, summary.floor);
    for (size_t i = 0; i < ARRAY_LEN(summary.for_old); i++) check_vector(reader, summary.for_old[i]);
    reader_require(reader, summary.forgotten <= TIME_MAX);
    struct reader records = reader_of(summary.records);
    while (reader_has_more(&records) && !reader->failed) {
        struct reader within = reader_within(reader, read_string(&records));
        if (reader_has_more(&within)) check_key(&within, origins, databases);
        reader->failed |= within.failed || records.failed;
    }
}

bool crdt_localize(const struct origins *origins, const uint16_t *aliases, uint32_t last_alias,
                   unsigned databases, enum crdt_message kind, uint8_t *bytes, size_t len)
{
    struct reader reader = {.at = bytes, .end = bytes + len, .aliases = aliases, .last_alias = last_alias};
    switch (kind) {
    case CRDT_VECTOR: check_vector(&reader, read_rest(&reader)); break;
    case CRDT_CONTEXT: check_context(&reader, read_rest(&reader)); break;
    case CRDT_CHANGE:
        if (short_is((struct slice){(const char *)bytes, len}))
            check_short_change(&reader, databases);
        else
            check_change(&reader, origins, databases);
        break;
    case CRDT_KEY: check_key(&reader, origins, databases); break;
    case CRDT_SUMMARY: check_summary(&reader, origins, databases); break;
    }
    return !reader.failed && reader.at == reader.end;
}

/* ---- C1 ---- */

struct bound {
    const struct vector *vector;
    uint64_t dot;   /* is covered too */
    bool is_strict; /* a cell that cannot be decoded for lack of memory is not covered */
};

static bool covers(const struct bound *bound, uint64_t dot)
{
    return dot == bound->dot || vector_covers(bound->vector, dot);
}

static bool covers_cell(const struct bound *bound, const struct cell *cell)
{
    for (uint32_t i = 0; i < cell->count; i++)
        if (!covers(bound, cell->entries[i].dot)) return false;
    return covers(bound, cell->expiry.dot);
}

static bool covers_named_cells(struct crdt *crdt, const struct bound *bound, struct slice bytes)
{
    bool is_covered = true;
    FOR_NAMED_CELLS(at, crdt, bytes, is_covered) {
        is_covered = covers_cell(bound, &at.cell) && !(at.cell.failed && bound->is_strict);
        crdt_count_cell(crdt);
    }
    return is_covered;
}

static bool covers_key(struct crdt *crdt, const struct bound *bound, const struct key_message *message)
{
    const struct applying before = crdt_enter(crdt);
    const bool is_covered =
        (!(message->flags & KEY_QUEUED) || vector_covers_all(bound->vector, message->missing)) &&
        covers(bound, message->expiry.dot) && covers_named_cells(crdt, bound, message->cells);
    crdt_leave(crdt, before);
    return is_covered;
}

bool key_message_is_covered(struct crdt *crdt, const struct key_message *message, const struct vector *seen)
{
    return covers_key(crdt, &(struct bound){.vector = seen}, message);
}

bool key_message_is_old(struct crdt *crdt, const struct key_message *message, const struct vector *seen)
{
    const struct bound base = {.vector = &crdt->flush_index.base, .is_strict = true};
    return vector_dominates(seen, base.vector) && covers_key(crdt, &base, message);
}

bool change_is_covered(struct crdt *crdt, const struct change *change, const struct vector *their_seen)
{
    const struct bound bound = {.vector = their_seen, .dot = change->dot};
    return covers(&bound, change->expiry.dot) && (!change->cell || covers_cell(&bound, change->cell)) &&
           covers_named_cells(crdt, &bound, change->more);
}
