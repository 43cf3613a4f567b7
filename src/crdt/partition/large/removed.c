/* Removed values of large keys. See removed.h. */
#include "crdt/partition/large/removed.h"

#include <stdlib.h>

#include "crdt/partition/queue/queue.h"
#include "base/mutant.h"
#include "store/kept.h"
#include "store/mutate/mutate.h"

#define WAIT_MS 3000 /* for the members' reports, before the remains are moved */

enum { PART_VALUE = TIER_REMAINS, PARTS }; /* the others are the tiers of live cells */

struct removed_value {
    struct removed_value *next; /* a newer one */
    uint64_t number;
    uint64_t dot;
    bool takes_sums;
    int64_t since_ms;
    struct vector stable; /* as of the removal: the expiry times that it covers are forgotten */
    struct kept_value parts[PARTS];
    const struct item *item; /* whose value is expected */
    struct key_cursor moved;
    struct key key;
    char name[];
};

static struct partition *partition_of(struct crdt *crdt, unsigned part)
{
    return part == PART_VALUE ? crdt->partition : &crdt->side;
}

static struct removed_value *next_of_key(const struct open_key *k, struct removed_value *from)
{
    while (from && (from->key.hash != k->key.hash || from->key.db != k->key.db ||
                    !slice_equal(from->key.name, k->key.name)))
        from = from->next;
    return from;
}

static struct removed_value *first_of_key(const struct open_key *k)
{
    return k->note.removed ? next_of_key(k, k->crdt->removed) : NULL;
}

/* ---- life ---- */

static struct removed_value *allocate(const struct open_key *k)
{
    struct removed_value *removed = calloc(1, sizeof *removed + k->key.name.len);
    if (!removed) return NULL;
    removed->key = k->key;
    removed->key.name.ptr = memcpy(removed->name, k->key.name.ptr, k->key.name.len);
    if (vector_reserve(&removed->stable, k->crdt->reserved_alias)) return removed;
    free(removed);
    return NULL;
}

static void destroy(struct crdt *crdt, struct removed_value *removed, bool has_slabs)
{
    struct removed_value **at = &crdt->removed;
    while (*at && *at != removed) at = &(*at)->next;
    if (*at) *at = removed->next;
    if (crdt->expected == removed) crdt->expected = NULL;
    for (unsigned part = 0; part < PARTS; part++)
        kept_release(&removed->parts[part], has_slabs ? partition_of(crdt, part) : NULL);
    vector_free(&removed->stable);
    free(removed);
}

void removed_cancel(struct crdt *crdt)
{
    if (crdt->expected && !crdt->expected->number) destroy(crdt, crdt->expected, true);
    crdt->expected = NULL;
}

bool removed_expect(struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    removed_cancel(crdt);
    crdt->expected = allocate(k);
    if (crdt->expected && kept_reserve(&crdt->expected->parts[PART_VALUE], k->entry))
        crdt->expected->item = k->entry->item;
    else
        removed_cancel(crdt);
    return crdt->expected != NULL;
}

/* A deletion frees the value after its record, and a replacement before. */
bool removed_keeps(struct crdt *crdt, const struct entry *entry)
{
    struct removed_value *removed = crdt->expected;
    if (LIKELY(!removed) || removed->item != entry->item) return false;
    kept_take(&removed->parts[PART_VALUE], entry);
    removed->item = NULL;
    return true;
}

static void take_value(struct open_key *k, struct removed_value *removed)
{
    if (key_value_leaves_remains(k))
        k->failed |= !kept_take_key(&removed->parts[PART_VALUE], k->entry, k->reason);
    else if (k->entry->item)
        mutate_key_delete(k->entry, k->reason);
    k->own_len = 0;
}

static void take_hidden(struct open_key *k, struct removed_value *removed)
{
    for (unsigned tier = 0; tier < TIER_REMAINS; tier++) {
        if (k->note.cells[tier]) k->failed |= !side_take_cells(k->crdt, &k->key, tier, &removed->parts[tier]);
        k->note.cells[tier] = 0;
    }
    if (k->note.entries[ITEM_STREAM]) side_remove_group_indexes(k->crdt, &k->key);
    for (unsigned type = ITEM_STRING + 1; type < ITEM_TYPE_COUNT; type++) k->note.entries[type] = 0;
}

void removed_create(struct open_key *k, const struct change *change)
{
    struct crdt *crdt = k->crdt;
    const bool may_have_fields = k->has_expected || key_shows(k, ITEM_HASH) || k->note.entries[ITEM_HASH];
    bool may_leave = k->has_expected || key_value_leaves_remains(k);
    for (unsigned type = 0; type < ITEM_TYPE_COUNT; type++)
        may_leave |= k->note.entries[type] && cell_type_leaves_remains(type);
    struct removed_value *removed = k->has_expected ? crdt->expected : allocate(k);
    k->has_expected = k->is_unchanged = false;
    k->failed |= !removed;
    if (!removed) return;
    struct removed_value **end = &crdt->removed;
    while (*end) end = &(*end)->next;
    *end = removed;
    removed->number = ++crdt->removals_made;
    removed->dot = change->dot;
    removed->takes_sums = change->takes_sums;
    removed->since_ms = crdt->partition->env->now_ms;
    vector_copy(&removed->stable, &crdt->stability.everywhere);
    if (may_have_fields && vector_newest_time(&removed->stable) > crdt->forgotten)
        crdt->forgotten = vector_newest_time(&removed->stable);
    if (!k->store_leads) take_value(k, removed);
    take_hidden(k, removed);
    if (may_leave)
        k->note.removed++;
    else
        destroy(crdt, removed, true);
}

void removed_drop_key(struct open_key *k)
{
    for (struct removed_value *removed; (removed = next_of_key(k, k->crdt->removed));)
        destroy(k->crdt, removed, true);
    k->note.removed = 0;
}

void removed_drop_db(struct crdt *crdt, uint8_t db)
{
    for (struct removed_value *removed = crdt->removed, *next; removed; removed = next) {
        next = removed->next;
        if (removed->key.db == db) destroy(crdt, removed, true);
    }
}

void removed_free_all(struct crdt *crdt)
{
    if (crdt->expected) destroy(crdt, crdt->expected, false);
    while (crdt->removed) destroy(crdt, crdt->removed, false);
}

/* ---- cells ---- */

static void leave_remains(const struct removed_value *removed, struct cell *cell)
{
    cell_reset(cell, removed->takes_sums && !MUTANT(removed_value_takes_nothing) ? removed->dot : 0, NULL);
    if (cell->count == 0 && vector_covers(&removed->stable, cell->expiry.dot)) cell->expiry = EXPIRY_UNSET;
}

static bool find_cell(struct crdt *crdt, const struct removed_value *removed, enum item_type type,
                      struct slice name, struct cell *cell)
{
    const struct kept_value *value = &removed->parts[PART_VALUE];
    struct shown shown;
    struct slice bytes;
    if (value->is_taken && value->type == type && shown_find_in(&value->value, type, name, &shown))
        shown_read(cell, type, &shown);
    for (unsigned tier = 0; tier < TIER_REMAINS && cell->count == 0; tier++)
        if (removed->parts[tier].is_taken &&
            side_find_in(crdt, &removed->parts[tier].value, type, name, &bytes))
            cell_decode(cell, bytes, NULL);
    return cell->count > 0;
}

void removed_get_cell(struct open_key *k, enum item_type type, struct slice name, struct cell *cell)
{
    if (!cell_type_leaves_remains(type)) return;
    for (struct removed_value *each = first_of_key(k); each; each = next_of_key(k, each->next)) {
        if (!find_cell(k->crdt, each, type, name, cell)) continue;
        leave_remains(each, cell);
        return;
    }
    k->failed |= k->crdt->side_name.failed;
}

void removed_forget_cell(struct open_key *k, enum item_type type, struct slice name)
{
    struct crdt *crdt = k->crdt;
    if (!cell_type_leaves_remains(type)) return;
    for (struct removed_value *each = first_of_key(k); each; each = next_of_key(k, each->next)) {
        const struct slice field = side_field_of(crdt, type, name);
        k->failed |= crdt->side_name.failed;
        if (each->parts[PART_VALUE].type == type)
            kept_remove(&each->parts[PART_VALUE], crdt->partition, name);
        for (unsigned tier = 0; tier < TIER_REMAINS; tier++)
            kept_remove(&each->parts[tier], &crdt->side, field);
    }
}

uint64_t removed_count(const struct open_key *k)
{
    uint64_t count = 0;
    for (struct removed_value *each = first_of_key(k); each; each = next_of_key(k, each->next))
        for (unsigned part = 0; part < PARTS; part++) count += kept_count(&each->parts[part]);
    return count;
}

struct scan {
    const struct removed_value *removed;
    cells_visit *visit;
    void *context;
    struct cell cell;
};

static void visit_remains(struct scan *scan, enum item_type type, struct slice name)
{
    leave_remains(scan->removed, &scan->cell);
    scan->visit(scan->context, type, name, &scan->cell);
    cell_free(&scan->cell);
}

static void visit_element(void *context, struct slice name, const struct shown *shown)
{
    struct scan *scan = context;
    const enum item_type type = scan->removed->parts[PART_VALUE].type;
    shown_read(&scan->cell, type, shown);
    visit_remains(scan, type, name);
}

static void visit_hidden(void *context, const struct named_cell *named, unsigned tier)
{
    struct scan *scan = context;
    cell_decode(&scan->cell, named->bytes, NULL);
    visit_remains(scan, named->type, named->name);
}

/* `cursor->type` is the part. False: that was all of this value. */
static bool scan_one(struct crdt *crdt, const struct removed_value *removed, struct key_cursor *cursor,
                     cells_visit *visit, void *context)
{
    struct scan scan = {.removed = removed, .visit = visit, .context = context};
    const struct kept_value *part = &removed->parts[cursor->type];
    cell_init(&scan.cell, crdt->origins);
    if (part->is_taken)
        cursor->at = cursor->type == PART_VALUE
                         ? shown_scan(&part->value, part->type, cursor->at, visit_element, &scan)
                         : side_scan_in(&part->value, cursor->type, cursor->at, visit_hidden, &scan);
    cursor->type += cursor->at == 0;
    return cursor->type < PARTS;
}

/* `cursor->seq` is the number of the value. */
bool removed_scan(struct open_key *k, struct key_cursor *cursor, cells_visit *visit, void *context)
{
    struct removed_value *removed = first_of_key(k);
    while (removed && removed->number < cursor->seq) removed = next_of_key(k, removed->next);
    if (!removed) return false;
    if (removed->number != cursor->seq) cursor->at = cursor->type = 0;
    cursor->seq = removed->number;
    if (scan_one(k->crdt, removed, cursor, visit, context)) return true;
    cursor->seq++;
    cursor->type = 0;
    return true;
}

/* ---- compaction ---- */

struct move {
    struct buffer cells;
    unsigned count;
};

static bool gather(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct move *move = context;
    move->count++;
    if (!cell_is_empty(cell) || cell->failed) named_cell_write(type, name, cell, &move->cells);
    return false;
}

/* The key's state does not change by this. A walk takes the remains last, so it misses none. True: there are
 * more. */
static bool move_remains(struct open_key *k, struct removed_value *removed, unsigned *work)
{
    struct move move = {0};
    bool has_more = true;
    while (has_more && move.count < *work)
        has_more = scan_one(k->crdt, removed, &removed->moved, gather, &move);
    *work -= move.count < *work ? move.count : *work;
    k->failed |= move.cells.failed;
    FOR_NAMED_CELLS(at, k->crdt, buffer_contents(&move.cells), !k->failed)
        cells_store_hidden(k, at.named.type, at.named.name, &at.cell);
    buffer_free(&move.cells);
    return has_more;
}

static bool is_overdue(const struct crdt *crdt, const struct removed_value *removed)
{
    return (crdt->away | crdt->stability.silent) & crdt->members ||
           crdt->partition->env->now_ms - removed->since_ms > WAIT_MS ||
           crdt->partition->env->now_ms < removed->since_ms;
}

/* It has only entries that the removal had seen, so all members have those too. */
bool removed_compact(struct open_key *k, unsigned *work)
{
    struct crdt *crdt = k->crdt;
    for (struct removed_value *removed; (removed = first_of_key(k)) && !k->failed;) {
        const bool is_everywhere =
            !k->note.is_behind && vector_covers(&crdt->stability.everywhere, removed->dot);
        if (is_everywhere) {
            if (dot_time(removed->dot) > crdt->forgotten) crdt->forgotten = dot_time(removed->dot);
            k->is_unchanged = k->names_cells = false;
        } else if (!is_overdue(crdt, removed)) {
            crdt->causes.is_forced = true;
            return false;
        } else if (move_remains(k, removed, work)) {
            return true;
        }
        k->note.removed--;
        if (!is_everywhere) queue_note_emptied(k, removed->dot);
        destroy(crdt, removed, true);
    }
    return false;
}
