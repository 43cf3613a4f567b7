/* Cells and their join. See cell.h. */
#include "crdt/lattice/cell.h"

#include <stdlib.h>

#include "base/mutant.h"
#include "crdt/lattice/edit.h"

struct cell_block {
    struct cell_block *next;
    char bytes[];
};

void cell_init(struct cell *cell, const struct origins *origins)
{
    cell->origins = origins;
    cell->entries = cell->inline_entries;
    cell->count = 0;
    cell->capacity = CELL_INLINE_ENTRIES;
    cell->expiry = EXPIRY_UNSET;
    cell->blocks = NULL;
    cell->failed = false;
}

void cell_free(struct cell *cell)
{
    if (cell->entries != cell->inline_entries) free(cell->entries);
    while (cell->blocks) {
        struct cell_block *block = cell->blocks;
        cell->blocks = block->next;
        free(block);
    }
    cell_init(cell, cell->origins);
}

struct slice cell_keep(struct cell *cell, struct slice bytes)
{
    struct cell_block *block = bytes.len ? malloc(sizeof *block + bytes.len) : NULL;
    cell->failed |= bytes.len && !block;
    if (!block) return SLICE("");
    block->next = cell->blocks;
    cell->blocks = block;
    return (struct slice){memcpy(block->bytes, bytes.ptr, bytes.len), bytes.len};
}

void cell_keep_payloads(struct cell *cell)
{
    for (uint32_t i = 0; i < cell->count; i++)
        cell->entries[i].value = cell_keep(cell, cell->entries[i].value);
}

/* ---- the array ---- */

/* One change has one entry in a cell, beside a TAKEN for each run that it has reset. */
static bool is_before(const struct origins *origins, const struct cell_entry *entry,
                      const struct cell_entry *other)
{
    if (entry->dot != other->dot) return dot_is_before(origins, entry->dot, other->dot);
    if (entry->kind != CELL_TAKEN || other->kind != CELL_TAKEN)
        return entry->kind != CELL_TAKEN && other->kind == CELL_TAKEN;
    return dot_is_before(origins, entry->run, other->run);
}

/* Where the entry stands, or would stand. */
static uint32_t index_for(const struct cell *cell, const struct cell_entry *entry)
{
    uint32_t low = 0;
    uint32_t high = cell->count;
    if (high && is_before(cell->origins, &cell->entries[high - 1], entry)) return high;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (is_before(cell->origins, &cell->entries[middle], entry))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct cell_entry *find(const struct cell *cell, const struct cell_entry *entry)
{
    uint32_t index = index_for(cell, entry);
    bool is_there = index < cell->count && !is_before(cell->origins, entry, &cell->entries[index]);
    return is_there ? &cell->entries[index] : NULL;
}

static bool grow(struct cell *cell)
{
    struct cell_entry *entries = malloc((size_t)cell->capacity * 2 * sizeof *entries);
    cell->failed |= !entries;
    if (!entries) return false;
    memcpy(entries, cell->entries, cell->count * sizeof *entries);
    if (cell->entries != cell->inline_entries) free(cell->entries);
    cell->entries = entries;
    cell->capacity *= 2;
    return true;
}

void cell_add(struct cell *cell, const struct cell_entry *entry)
{
    if (cell->count == cell->capacity && !grow(cell)) return;
    uint32_t index = cell->count ? index_for(cell, entry) : 0;
    if (index < cell->count)
        memmove(&cell->entries[index + 1], &cell->entries[index], (cell->count - index) * sizeof *entry);
    cell->entries[index] = *entry;
    cell->count++;
}

void cell_add_unsorted(struct cell *cell, const struct cell_entry *entry)
{
    if (cell->count < cell->capacity || grow(cell)) cell->entries[cell->count++] = *entry;
}

static int compare_entries(const void *first, const void *second, void *cell)
{
    const struct origins *origins = ((const struct cell *)cell)->origins;
    return is_before(origins, first, second) ? -1 : is_before(origins, second, first);
}

void cell_sort(struct cell *cell)
{
    uint32_t sorted = 1;
    while (sorted < cell->count &&
           is_before(cell->origins, &cell->entries[sorted - 1], &cell->entries[sorted]))
        sorted++;
    if (sorted < cell->count)
        qsort_r(cell->entries, cell->count, sizeof *cell->entries, compare_entries, cell);
}

void cell_remove(struct cell *cell, uint32_t index)
{
    CHECK(index < cell->count);
    cell->count--;
    memmove(&cell->entries[index], &cell->entries[index + 1], (cell->count - index) * sizeof *cell->entries);
}

bool cell_has_kind(const struct cell *cell, enum cell_kind kind)
{
    for (uint32_t i = 0; i < cell->count; i++)
        if (cell->entries[i].kind == kind) return true;
    return false;
}

bool cell_is_live(const struct cell *cell)
{
    for (uint32_t i = 0; i < cell->count; i++)
        if (cell->entries[i].kind != CELL_TAKEN) return true;
    return false;
}

/* ---- the join ---- */

static bool is_in_scope(const struct cell_entry *entry, const struct cell *theirs, enum cell_scope scope)
{
    if (scope == CELL_SCOPE_STATE) return true;
    if (entry->kind == CELL_TAKEN || entry->kind == CELL_TOMBSTONE) return false;
    if (scope != CELL_SCOPE_RUN) return scope == CELL_SCOPE_ALL;
    if (MUTANT(sum_replaces_others)) return entry->kind == CELL_SUM;
    for (uint32_t i = 0; theirs && entry->kind == CELL_SUM && i < theirs->count; i++)
        if (theirs->entries[i].kind == CELL_SUM && theirs->entries[i].run == entry->run) return true;
    return false;
}

static bool is_greater(struct slice bytes, struct slice other)
{
    size_t common = bytes.len < other.len ? bytes.len : other.len;
    int order = common ? memcmp(bytes.ptr, other.ptr, common) : 0;
    return order ? order > 0 : bytes.len > other.len;
}

/* Two copies of an entry differ only if compaction has folded older edits into one of them. */
static bool reconcile(struct cell *cell, struct cell_entry *held, const struct cell_entry *theirs)
{
    bool is_text = held->kind == CELL_VALUE || held->kind == CELL_EDIT;
    if (!is_text || (theirs->kind != CELL_VALUE && theirs->kind != CELL_EDIT)) return false;
    if (held->kind != theirs->kind) {
        if (held->kind == CELL_VALUE) return false;
        *held = *theirs;
        return true;
    }
    if (slice_equal(held->value, theirs->value)) return false;
    if (held->kind == CELL_EDIT && edit_is_union(held->value) && edit_is_union(theirs->value)) {
        struct slice united = edit_unite(cell, held->value, theirs->value);
        bool differs = !slice_equal(united, held->value);
        held->value = united;
        return differs;
    }
    if (!is_greater(theirs->value, held->value)) return false;
    held->value = theirs->value;
    return true;
}

bool expiry_join(const struct origins *origins, struct expiry *mine, struct expiry theirs)
{
    if (MUTANT(ttl_wins_by_arrival) && theirs.dot) *mine = EXPIRY_UNSET;
    if (theirs.rank != mine->rank ? theirs.rank < mine->rank : !dot_is_before(origins, mine->dot, theirs.dot))
        return false;
    *mine = theirs;
    return true;
}

bool cell_join(struct cell *mine, const struct vector *my_seen, const struct cell *theirs,
               const struct vector *their_seen, enum cell_scope scope)
{
    if (MUTANT(join_removes_unseen) && theirs && !theirs->count) their_seen = my_seen;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < mine->count; i++) {
        const struct cell_entry *entry = &mine->entries[i];
        if (is_in_scope(entry, theirs, scope) && vector_covers(their_seen, entry->dot) &&
            !(theirs && find(theirs, entry)))
            continue;
        if (kept != i) mine->entries[kept] = *entry;
        kept++;
    }
    bool has_changed = kept != mine->count;
    mine->count = kept;
    if (!theirs) return has_changed;
    mine->failed |= theirs->failed;
    for (uint32_t i = 0; i < theirs->count; i++) {
        const struct cell_entry *entry = &theirs->entries[i];
        struct cell_entry *held = find(mine, entry);
        if (held) {
            has_changed |= reconcile(mine, held, entry);
        } else if (!vector_covers(my_seen, entry->dot)) {
            cell_add(mine, entry);
            has_changed = true;
        }
    }
    return expiry_join(mine->origins, &mine->expiry, theirs->expiry) || has_changed;
}

void cell_take_sums(const struct cell *cell, uint64_t dot, struct cell *left)
{
    if (MUTANT(reset_takes_nothing)) return;
    for (uint32_t i = cell->count; i-- > 0;) {
        const struct cell_entry *sum = &cell->entries[i];
        if (sum->kind != CELL_SUM) continue;
        struct cell_entry taken = {.kind = CELL_TAKEN,
                                   .dot = dot,
                                   .run = sum->run,
                                   .basis = sum->dot,
                                   .amount = sum->amount,
                                   .value = SLICE("")};
        if (!find(left, &taken)) cell_add(left, &taken); /* of two SUMs of a run the newer counts */
    }
}

bool cell_reset(struct cell *cell, uint64_t dot, const struct vector *seen)
{
    struct cell sums;
    const uint32_t count = cell->count;
    cell_init(&sums, cell->origins);
    cell->count = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct cell_entry entry = cell->entries[i];
        if (entry.kind == CELL_TAKEN || (seen && !vector_covers(seen, entry.dot)))
            cell->entries[cell->count++] = entry;
        else if (entry.kind == CELL_SUM && dot)
            cell_add(&sums, &entry);
    }
    const bool has_changed = cell->count != count;
    cell_take_sums(&sums, dot, cell);
    cell->failed |= sums.failed;
    cell_free(&sums);
    return has_changed;
}

void cell_normalize_list(struct cell *cell)
{
    if (cell->count == 0 || cell->entries[0].kind != CELL_ELEMENT) {
        cell->count = 0;
    } else if (cell->count > 1) {
        cell->entries[0].value = SLICE("");
        if (MUTANT(oldest_lset_wins)) cell->count = 2;
        cell->entries[1] = cell->entries[cell->count - 1];
        cell->count = 2;
    }
}
