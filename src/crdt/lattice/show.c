/* See show.h. */
#include "crdt/lattice/show.h"

#include <math.h>

#include "base/number.h"
#include "crdt/lattice/edit.h"

static bool is_write(const struct cell_entry *entry)
{
    return entry->kind == CELL_VALUE || entry->kind == CELL_ELEMENT || entry->kind == CELL_TOMBSTONE;
}

uint64_t show_newest_dot(const struct cell *cell)
{
    bool is_hidden = false;
    for (uint32_t i = cell->count; i-- > 0;) {
        const struct cell_entry *entry = &cell->entries[i];
        is_hidden |= entry->kind == CELL_TOMBSTONE || entry->kind == CELL_GROUP;
        if (entry->kind == CELL_SUM || (entry->kind != CELL_TAKEN && !is_hidden)) return entry->dot;
    }
    return 0;
}

bool show_text(const struct cell *cell, uint32_t end, struct buffer *scratch, struct slice *text)
{
    uint32_t first = end;
    while (first > 0 && !is_write(&cell->entries[first - 1])) first--;
    bool exists = first > 0 && cell->entries[first - 1].kind != CELL_TOMBSTONE;
    bool is_in_scratch = false;
    *text = exists ? cell->entries[first - 1].value : SLICE("");
    for (uint32_t i = first; i < end; i++) {
        struct edit edit;
        if (cell->entries[i].kind != CELL_EDIT) continue;
        if (!is_in_scratch) {
            buffer_clear(scratch);
            buffer_append(scratch, text->ptr, text->len);
        }
        if (edit_read(cell->entries[i].value, &edit)) edit_apply(&edit, scratch, exists);
        exists = is_in_scratch = true;
    }
    if (is_in_scratch) *text = buffer_contents(scratch);
    return exists;
}

/* ---- counters ---- */

bool show_is_outdone(const struct cell *cell, uint32_t index)
{
    for (uint32_t i = index + 1; i < cell->count; i++)
        if (cell->entries[i].kind == CELL_SUM && cell->entries[i].run == cell->entries[index].run)
            return true;
    return false;
}

static struct amount untaken(const struct cell *cell, const struct cell_entry *sum)
{
    const struct cell_entry *furthest = NULL;
    for (uint32_t i = 0; i < cell->count; i++) {
        const struct cell_entry *taken = &cell->entries[i];
        if (taken->kind != CELL_TAKEN || taken->run != sum->run) continue;
        if (!furthest || dot_is_before(cell->origins, furthest->basis, taken->basis)) furthest = taken;
    }
    return furthest ? amount_subtract(sum->amount, furthest->amount) : sum->amount;
}

static bool parse(struct slice text, enum show_as as, struct amount *amount)
{
    int64_t integer;
    long double real;
    double score = 0;
    if (as == SHOW_SCORE) {
        if (text.len == sizeof score) memcpy(&score, text.ptr, sizeof score);
        *amount = amount_of_real(score);
    } else if (number_parse_i64(text.ptr, text.len, &integer)) {
        *amount = amount_of_integer(integer);
    } else if (number_parse_long_double(text.ptr, text.len, &real)) {
        *amount = amount_of_real(real);
    } else {
        return false;
    }
    return true;
}

/* False: the value under the sums, *text, is no number, and hides them. */
static bool add_up(const struct cell *cell, enum show_as as, struct buffer *scratch, struct slice *text,
                   struct amount *total)
{
    *total = amount_of_integer(0);
    if (show_text(cell, cell->count, scratch, text) && !parse(*text, as, total)) return false;
    for (uint32_t i = 0; i < cell->count; i++)
        if (cell->entries[i].kind == CELL_SUM && !show_is_outdone(cell, i))
            *total = amount_add(*total, untaken(cell, &cell->entries[i]));
    return true;
}

static uint64_t basis_of(struct amount total)
{
    double rounded = (double)amount_value(total);
    uint64_t bits;
    memcpy(&bits, &rounded, sizeof bits);
    return bits;
}

static struct slice format(struct amount total, enum show_as as, struct buffer *scratch)
{
    buffer_clear(scratch);
    long double value = total.has_real || as == SHOW_SCORE ? amount_value(total) : 0;
    if (as == SHOW_SCORE) {
        double score = (double)value + 0.0; /* never -0 */
        buffer_append(scratch, &score, sizeof score);
    } else if (!total.has_real) {
        if (buffer_room(scratch, NUMBER_I64_MAX + 1))
            scratch->at += number_format_i64(scratch->at, (int64_t)total.whole);
    } else if (isinf(value)) {
        buffer_append(scratch, value > 0 ? "inf" : "-inf", value > 0 ? 3 : 4);
    } else if (buffer_room(scratch, NUMBER_LONG_DOUBLE_MAX + 1)) {
        scratch->at += number_format_long_double(scratch->at, value);
    }
    return buffer_contents(scratch);
}

struct slice show_value(const struct cell *cell, enum show_as as, struct buffer *scratch)
{
    struct slice text;
    struct amount total;
    uint32_t behind_sum = cell->count;
    while (behind_sum > 0 && cell->entries[behind_sum - 1].kind != CELL_SUM) behind_sum--;
    if (behind_sum == 0) {
        show_text(cell, cell->count, scratch, &text);
        return text;
    }
    if (!add_up(cell, as, scratch, &text, &total)) return text;
    const struct cell_entry *newest = &cell->entries[behind_sum - 1];
    return newest->value.len && newest->basis == basis_of(total) ? newest->value : format(total, as, scratch);
}

uint64_t show_basis(const struct cell *cell, enum show_as as, struct buffer *scratch)
{
    struct slice text;
    struct amount total;
    return add_up(cell, as, scratch, &text, &total) ? basis_of(total) : 0;
}

bool show_is_integer(const struct cell *cell, struct buffer *scratch)
{
    struct slice text;
    struct amount total;
    return add_up(cell, SHOW_TEXT, scratch, &text, &total) && !total.has_real;
}
