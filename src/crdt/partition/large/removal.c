/* Another node's removal of a large key, and the log of replaced SUMs that it needs. See removed.h.
 *
 *     a record of the log   | run | the old SUM's dot | the new one's | has_real | the old amount | */
#include "crdt/partition/large/removed.h"

#include <stdlib.h>

#include "base/mark.h"
#include "base/mutant.h"
#include "crdt/partition/observe.h"

#define LOG_HALF_BYTES (512U << 10)

/* ---- the log ---- */

static void turn_log(struct sum_log *log, const struct vector *seen)
{
    buffer_free(&log->older);
    log->older = log->newer;
    log->newer = (struct buffer){0};
    vector_copy(&log->checkpoint, seen);
}

/* A remover may have had more elements than this node has now. */
void removal_note_increment(struct open_key *k, const struct cell *mine, const struct cell *theirs)
{
    struct crdt *crdt = k->crdt;
    struct buffer *out = &crdt->sums.newer;
    if (key_live_cells(k) <= crdt->node->large_cells / 2 || crdt->is_replaying) return;
    for (const struct cell_entry *next = theirs->entries; next < theirs->entries + theirs->count; next++) {
        for (const struct cell_entry *old = mine->entries; old < mine->entries + mine->count; old++) {
            if (next->kind != CELL_SUM || old->kind != CELL_SUM || old->run != next->run) continue;
            write_word(out, old->run);
            write_word(out, old->dot);
            write_word(out, next->dot);
            write_byte(out, old->amount.has_real);
            amount_write(old->amount, out);
        }
    }
    if (out->failed) buffer_clear(out);
    if (buffer_len(out) > LOG_HALF_BYTES - 256) turn_log(&crdt->sums, &crdt->seen);
}

/* A member's report comes after every removal that it had made without an increment. */
void removal_age_log(struct crdt *crdt)
{
    struct sum_log *log = &crdt->sums;
    if (LIKELY(!log->newer.begin && !log->older.begin)) return;
    if (vector_dominates(&crdt->present.seen, &crdt->seen)) turn_log(log, &crdt->seen);
    if (vector_dominates(&crdt->present.seen, &log->checkpoint)) turn_log(log, &crdt->seen);
}

/* ---- what the remover had not seen ---- */

struct survey {
    struct open_key *k;
    const struct change *change;
    struct removal *removal;
    bool finds_sums, has_read_log, is_unknown;
    struct buffer replaced; /* struct cell_entry, by run: the SUMs that the remover saw, and that are gone */
    struct buffer taken;    /* named cells */
};

static int compare_runs(const void *first, const void *second)
{
    const uint64_t a = ((const struct cell_entry *)first)->run;
    const uint64_t b = ((const struct cell_entry *)second)->run;
    return (a > b) - (a < b);
}

static void read_log(struct survey *survey, const struct buffer *half)
{
    const struct vector *their_seen = &survey->k->crdt->their_seen;
    for (struct reader reader = reader_of(buffer_contents(half)); reader_has_more(&reader);) {
        struct cell_entry sum = {.kind = CELL_SUM, .run = read_word(&reader)};
        sum.dot = read_word(&reader);
        const uint64_t next_dot = read_word(&reader);
        const bool has_real = read_byte(&reader);
        sum.amount = amount_read(&reader, has_real);
        if (vector_covers(their_seen, sum.dot) && !vector_covers(their_seen, next_dot))
            buffer_append(&survey->replaced, &sum, sizeof sum);
    }
}

static const struct cell_entry *find_replaced(struct survey *survey, uint64_t run)
{
    struct buffer *all = &survey->replaced;
    if (!survey->has_read_log) {
        read_log(survey, &survey->k->crdt->sums.older);
        read_log(survey, &survey->k->crdt->sums.newer);
    }
    const size_t count = buffer_len(all) / sizeof(struct cell_entry);
    if (!survey->has_read_log && count) qsort(all->begin, count, sizeof(struct cell_entry), compare_runs);
    survey->has_read_log = true;
    if (!count) return NULL;
    return bsearch(&(struct cell_entry){.run = run}, all->begin, count, sizeof(struct cell_entry),
                   compare_runs);
}

/* Had the remover seen a reset of that SUM, or does the cell still have it? */
static bool is_accounted_for(const struct cell *cell, const struct cell_entry *sum,
                             const struct vector *their_seen)
{
    for (const struct cell_entry *each = cell->entries; each < cell->entries + cell->count; each++) {
        if (each->run != sum->run || !vector_covers(their_seen, each->dot)) continue;
        if (each->kind == CELL_SUM || !dot_is_before(cell->origins, each->basis, sum->dot)) return true;
    }
    return false;
}

/* After a concurrent reset nothing says which SUM the remover had. */
static void take_replaced(struct survey *survey, enum item_type type, struct slice name,
                          const struct cell *cell)
{
    const struct vector *their_seen = &survey->k->crdt->their_seen;
    struct cell seen;
    cell_init(&seen, cell->origins);
    for (const struct cell_entry *each = cell->entries; each < cell->entries + cell->count; each++) {
        if (!each->run || vector_covers(their_seen, each->dot) || !vector_covers(their_seen, each->run))
            continue;
        const struct cell_entry *sum = each->kind == CELL_SUM ? find_replaced(survey, each->run) : NULL;
        survey->is_unknown |= !sum;
        if (sum && !is_accounted_for(cell, sum, their_seen) && !MUTANT(removal_ignores_replaced_sum))
            cell_add(&seen, sum);
    }
    cell_reset(&seen, survey->change->dot, NULL);
    if (seen.count || seen.failed) named_cell_write(type, name, &seen, &survey->taken);
    cell_free(&seen);
}

static bool survey_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct survey *survey = context;
    const struct vector *their_seen = &survey->k->crdt->their_seen;
    bool is_seen = vector_covers(their_seen, cell->expiry.dot);
    for (uint32_t i = 0; i < cell->count; i++) is_seen &= vector_covers(their_seen, cell->entries[i].dot);
    if (is_seen || type == ITEM_STRING || survey->is_unknown) return false;
    if (survey->finds_sums) take_replaced(survey, type, name, cell);
    if (!cell_is_live(cell)) return false;
    survey->removal->unseen_count++;
    named_cell_write(type, name, cell, &survey->removal->unseen);
    return false;
}

/* The WAL gets the longer change too, so a replay needs no log. False: no memory. */
static bool extend(struct crdt *crdt, struct change *change, const struct buffer *taken)
{
    const size_t len = change->more.len + buffer_len(taken);
    change_prepare(crdt, change);
    buffer_append(&crdt->change, taken->begin, buffer_len(taken));
    if (crdt->change.failed) return false;
    crdt->unlogged = buffer_contents(&crdt->change);
    change->more = (struct slice){crdt->change.at - len, len};
    MARK("removal.takes_replaced_sum");
    return true;
}

enum crdt_result removal_prepare(struct open_key *k, struct change *change, struct removal *removal)
{
    struct crdt *crdt = k->crdt;
    struct survey survey = {.k = k, .change = change, .removal = removal, .finds_sums = change->takes_sums};
    if (crdt->is_replaying || !(change->takes_sums || key_live_cells(k) > crdt->node->large_cells))
        return CRDT_DONE;
    if (change->dot == crdt->unknown_removal) return CRDT_WAITS;
    if (!vector_dominates(&crdt->their_seen, &crdt->seen))
        cells_each(k, change->takes_sums ? CELLS_ALL : CELLS_LIVE, survey_cell, &survey);
    enum crdt_result result = survey.is_unknown ? CRDT_WAITS : CRDT_DONE;
    if (k->failed || survey.replaced.failed || survey.taken.failed || removal->unseen.failed ||
        (result == CRDT_DONE && buffer_len(&survey.taken) && !extend(crdt, change, &survey.taken)))
        result = CRDT_NO_MEMORY;
    if (result == CRDT_WAITS) {
        MARK("removal.needs_repair");
        crdt->unknown_removal = change->dot;
    }
    k->removal = removal;
    buffer_free(&survey.replaced);
    buffer_free(&survey.taken);
    return result;
}

/* The sender's earlier changes add only what it had seen, so they do not change the answer. */
bool crdt_can_apply_removal(struct crdt *crdt, struct slice change, struct slice seen)
{
    struct reader reader = reader_of(change);
    struct removal removal = {0};
    struct change parsed;
    struct open_key k;
    struct cell cell;
    if (!crdt_reserve(crdt)) return false;
    cell_init(&cell, crdt->origins);
    change_read(&reader, &parsed, &cell);
    context_read(crdt->origins, &crdt->seen, seen, &crdt->their_seen, &crdt->their_context);
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, parsed.db, parsed.key);
    const bool can = removal_prepare(&k, &parsed, &removal) == CRDT_DONE;
    crdt_leave(crdt, before);
    crdt->unlogged = (struct slice){0};
    buffer_free(&removal.unseen);
    cell_free(&cell);
    return can;
}

/* ---- the join ---- */

bool removal_join_cell(struct open_key *k, const struct change *change, const struct vector *their_seen,
                       enum item_type type, struct slice name, struct cell *cell)
{
    if (type != change->type || !change->cell || type == ITEM_STRING)
        conflicts_meet(k, type, name, cell, NULL, their_seen);
    if (change->takes_sums && type != ITEM_STRING) return cell_reset(cell, change->dot, their_seen);
    return cell_join(cell, their_seen, NULL, their_seen, CELL_SCOPE_ALL);
}

bool removal_join_at_once(struct open_key *k, const struct change *change, const struct vector *their_seen)
{
    const struct removal *removal = k->removal;
    const uint64_t live = key_live_cells(k);
    if (!removal || live <= k->crdt->node->large_cells || removal->unseen_count > live / 2 ||
        key_shows(k, ITEM_STRING))
        return false;
    /* Its groups would be destroyed and created again, which ends the wait of their blocked clients. */
    if (removal->unseen_count && (key_shows(k, ITEM_STREAM) || k->note.entries[ITEM_STREAM])) return false;
    removed_create(k, change);
    FOR_NAMED_CELLS(at, k->crdt, buffer_contents(&removal->unseen), !k->failed) {
        removal_join_cell(k, change, their_seen, at.named.type, at.named.name, &at.cell);
        cells_put(k, at.named.type, at.named.name, &at.cell);
        crdt_count_cell(k->crdt);
    }
    return true;
}
