/* See forget.h. */
#include "crdt/lattice/forget.h"

#include "base/mutant.h"
#include "crdt/lattice/edit.h"
#include "crdt/lattice/show.h"
#include "types/hyperloglog.h"

typedef bool entry_test(const struct cell *cell, const struct cell_entry *entry, const void *context);

/* `is_gone` must not depend on an entry that it removes. */
static bool drop(struct cell *cell, entry_test *is_gone, const void *context)
{
    uint32_t count = cell->count;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < count; i++)
        if (!is_gone(cell, &cell->entries[i], context)) cell->entries[kept++] = cell->entries[i];
    cell->count = kept;
    return kept != count;
}

/* A silent node may still add to its SUM, which therefore stays for the next reset to take. */
static bool is_freed(const struct cell *cell, const struct cell_entry *entry, const void *context)
{
    const struct stability *stability = context;
    if (entry->kind == CELL_TAKEN || !vector_covers(&stability->stable, entry->dot)) return false;
    return entry->kind != CELL_SUM || !(stability->silent >> dot_node(cell->origins, entry->run) & 1);
}

bool forget_expired(struct cell *cell, const struct stability *stability)
{
    return drop(cell, is_freed, stability);
}

/* ---- edits ---- */

/* A union does nothing to a corrupt HyperLogLog, and a corrupt union shows as an empty string. */
static bool is_sound_hll(struct slice text)
{
    uint8_t registers[HLL_REGISTERS] = {0};
    return hll_is(text) && hll_merge(registers, text);
}

/* Is the text up to `end` a HyperLogLog that only unions have changed? */
static bool is_only_unions(const struct cell *cell, uint32_t end)
{
    for (uint32_t i = end; i-- > 0;) {
        const struct cell_entry *entry = &cell->entries[i];
        if (entry->kind == CELL_VALUE) return is_sound_hll(entry->value);
        if (entry->kind == CELL_EDIT && !edit_is_union(entry->value)) return false;
    }
    return true;
}

/* Returns the index behind the newest stable edit that no write follows, or 0. */
static uint32_t find_stable_edit(const struct cell *cell, const struct stability *stability)
{
    for (uint32_t at = cell->count; at > 0; at--) {
        const struct cell_entry *entry = &cell->entries[at - 1];
        if (entry->kind == CELL_VALUE) return 0;
        if (MUTANT(folds_unstable_edit) && entry->kind == CELL_EDIT) return at;
        if (entry->kind == CELL_EDIT && vector_covers(&stability->stable, entry->dot)) return at;
    }
    return 0;
}

/* The edit before `at` becomes a write of the text so far. A HyperLogLog stays a union instead, so that two
 * sides that have each folded their own additions lose none. Returns the index of that entry, or the
 * count. */
static uint32_t fold(struct cell *cell, uint32_t at, bool *has_changed)
{
    if (at == 0) return cell->count;
    struct cell_entry *edit = &cell->entries[at - 1];
    struct buffer scratch = {0};
    struct buffer payload = {0};
    struct slice text;
    show_text(cell, at, &scratch, &text);
    bool is_union = is_only_unions(cell, at) && hll_is(text);
    if (is_union) {
        edit_write(&(struct edit){.kind = EDIT_UNION, .bytes = text}, &payload);
        text = buffer_contents(&payload);
    }
    if (!is_union || !slice_equal(text, edit->value)) {
        edit->kind = is_union ? CELL_EDIT : CELL_VALUE;
        edit->value = cell_keep(cell, text);
        *has_changed = true;
    }
    cell->failed |= scratch.failed || payload.failed;
    buffer_free(&scratch);
    buffer_free(&payload);
    return is_union ? at - 1 : cell->count;
}

static bool is_earlier_edit(const struct cell *cell, const struct cell_entry *entry, const void *context)
{
    const uint64_t dot = *(const uint64_t *)context;
    return entry->kind == CELL_EDIT && dot_alias(entry->dot) == dot_alias(dot) &&
           dot_time(entry->dot) < dot_time(dot);
}

/* A silent member may replace a union that it has seen by a later one, without the additions that were folded
 * into it here. So a union replaces only those of its own origin, which whoever has seen it has seen too. */
static bool fold_by_origin(struct cell *cell, uint32_t end, const struct stability *stability)
{
    bool has_changed = false;
    for (uint32_t at = end; at > 0; at--) {
        const struct cell_entry *entry = &cell->entries[at - 1];
        const uint64_t dot = entry->dot;
        uint32_t earlier = 0;
        if (entry->kind == CELL_VALUE) break;
        if (entry->kind != CELL_EDIT || !vector_covers(&stability->stable, dot)) continue;
        for (uint32_t i = 0; i < at; i++) earlier += is_earlier_edit(cell, &cell->entries[i], &dot);
        if (!earlier) continue;
        if (fold(cell, at, &has_changed) == cell->count) break;
        has_changed |= drop(cell, is_earlier_edit, &dot);
        at -= earlier;
    }
    return has_changed;
}

/* ---- losers ---- */

struct winner {
    const struct vector *ripe;
    uint64_t dot;
};

static bool has_lost(const struct cell *cell, const struct cell_entry *entry, const void *context)
{
    const struct winner *winner = context;
    bool is_text = entry->kind == CELL_VALUE || entry->kind == CELL_EDIT;
    return is_text && dot_is_before(cell->origins, entry->dot, winner->dot) &&
           vector_covers(winner->ripe, entry->dot);
}

static bool are_all_covered(const struct cell *cell, uint32_t end, const struct vector *vector)
{
    for (uint32_t i = 0; i < end; i++)
        if (!vector_covers(vector, cell->entries[i].dot)) return false;
    return true;
}

static bool drop_losers(struct cell *cell, const struct vector *ripe)
{
    for (uint32_t i = cell->count; i-- > 0;) {
        const struct cell_entry *entry = &cell->entries[i];
        if (entry->kind == CELL_VALUE && vector_covers(ripe, entry->dot))
            return drop(cell, has_lost, &(struct winner){ripe, entry->dot});
    }
    return false;
}

/* ---- counters ---- */

/* Never for lack of memory: only when the origin that counted, or every member, has seen the reset. */
static bool is_released(const struct stability *stability, const struct cell *cell,
                        const struct cell_entry *taken)
{
    uint16_t counter = dot_alias(taken->basis);
    const struct member_report *report = stability->reports[dot_node(cell->origins, taken->basis)];
    if (MUTANT(reset_released_early)) return true;
    if (vector_covers(&stability->everywhere, taken->dot)) return true;
    if (counter == stability->self) return vector_covers(stability->own_seen, taken->dot);
    return report && (report->alias == counter || report->reused == counter) &&
           vector_covers(&report->seen, taken->dot);
}

/* Of two resets that saw the same SUM, the newer stays. */
static bool is_outdone(const struct cell *cell, const struct cell_entry *entry)
{
    for (uint32_t i = 0; i < cell->count; i++) {
        const struct cell_entry *other = &cell->entries[i];
        if (other == entry || other->kind != entry->kind || other->run != entry->run) continue;
        if (entry->kind == CELL_SUM || entry->basis == other->basis
                ? other > entry
                : dot_is_before(cell->origins, entry->basis, other->basis))
            return true;
    }
    return false;
}

static bool has_sum_of(const struct cell *cell, uint64_t run)
{
    for (uint32_t i = 0; i < cell->count; i++)
        if (cell->entries[i].kind == CELL_SUM && cell->entries[i].run == run) return true;
    return false;
}

static bool drop_counted(struct cell *cell, const struct stability *stability)
{
    uint32_t count = cell->count;
    bool is_everywhere = are_all_covered(cell, count, &stability->everywhere);
    for (uint32_t i = count; i-- > 0;) {
        const struct cell_entry *entry = &cell->entries[i];
        bool is_gone = entry->kind == CELL_SUM && is_everywhere && is_outdone(cell, entry);
        if (entry->kind == CELL_TAKEN)
            is_gone = is_outdone(cell, entry) ||
                      (!has_sum_of(cell, entry->run) && is_released(stability, cell, entry));
        if (is_gone) cell_remove(cell, i);
    }
    return cell->count != count;
}

bool forget_superseded(struct cell *cell, const struct stability *stability, bool is_string)
{
    bool has_changed = false;
    const uint32_t end = find_stable_edit(cell, stability);
    const bool is_by_origin = stability->silent && end && is_only_unions(cell, end);
    if (is_by_origin && are_all_covered(cell, end, &stability->stable))
        has_changed = fold_by_origin(cell, end, stability);
    const uint32_t union_at = is_by_origin ? cell->count : fold(cell, end, &has_changed);
    /* A union hides nothing, so it replaces the entries before it only all at once. */
    if (union_at < cell->count && are_all_covered(cell, union_at, &stability->stable))
        has_changed |=
            drop(cell, has_lost, &(struct winner){&stability->stable, cell->entries[union_at].dot});
    has_changed |= drop_losers(cell, is_string ? &stability->stable : &stability->everywhere);
    return drop_counted(cell, stability) || has_changed;
}

bool forget_all_edits(struct cell *cell, const struct stability *stability, struct slice shown)
{
    if (!cell->count || !are_all_covered(cell, cell->count, &stability->stable)) return false;
    const struct cell_entry last = cell->entries[cell->count - 1];
    if (last.kind != CELL_EDIT || edit_is_union(last.value)) return false;
    for (uint32_t i = 0; i < cell->count; i++)
        if (cell->entries[i].kind != CELL_VALUE && cell->entries[i].kind != CELL_EDIT) return false;
    cell->entries[0] = (struct cell_entry){.kind = CELL_VALUE, .dot = last.dot, .value = shown};
    cell->count = 1;
    return true;
}

bool forget_is_done(const struct cell *cell)
{
    unsigned texts = 0;
    for (uint32_t i = 0; i < cell->count; i++) {
        const struct cell_entry *entry = &cell->entries[i];
        if (entry->kind == CELL_EDIT && !edit_is_union(entry->value)) return false;
        if (entry->kind == CELL_TAKEN && !has_sum_of(cell, entry->run)) return false;
        if ((entry->kind == CELL_TAKEN || entry->kind == CELL_SUM) && is_outdone(cell, entry)) return false;
        texts += entry->kind == CELL_VALUE || entry->kind == CELL_EDIT;
    }
    return cell->count > 0 && texts <= 1;
}
