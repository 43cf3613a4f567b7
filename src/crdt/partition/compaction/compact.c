/* What members report, what is stable by that, and the passes that compact keys. The
 * rules for a single cell are in lattice/forget.h. */
#include "crdt/partition/large/removed.h"

#include <limits.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/mutant.h"
#include "crdt/partition/compaction/confirmed.h"
#include "crdt/partition/compaction/outcome.h"
#include "crdt/partition/compaction/passes.h"
#include "crdt/partition/doubt/freed.h"
#include "crdt/partition/queue/queue.h"
#include "crdt/partition/types/nested.h"
#include "store/hidden.h"

#define DEFRAGMENT_WORK 2048
#define FREE_WORK       1000U
#define SHRINK_MS       3000
#define KEYS_PER_HINT   8 /* hints alone begin a pass if there are this few keys for each */

#define LONG_STRING_BYTES  (64U << 10)
#define EDITS_SHARE        32U    /* a long string's edits are folded once they take 1/32 of its size, */
#define QUIET_MS_MIN       500    /* or once none has come for this long */
#define BYTES_PER_QUIET_MS 20480U /* and a second more per 20 MB, */
#define QUIET_MS_MAX       30000  /* up to this */

/* ---- stability ---- */

static uint64_t without_self(const struct crdt *crdt, uint64_t nodes)
{
    return nodes & ~(UINT64_C(1) << dot_node(crdt->origins, crdt->node->self));
}

static const struct member_report *find_report(const struct crdt *crdt, unsigned node, uint64_t roster)
{
    static const struct member_report no_report = {.clock_ms = INT64_MIN};
    const struct member_report *report = crdt->stability.reports[node];
    if (!report || roster == CRDT_NO_ROSTER) return &no_report;
    return report->roster == roster || roster == CRDT_ANY_ROSTER ? report : &no_report;
}

/* Returns the least clock of all members. */
static int64_t intersect_reports(struct crdt *crdt)
{
    const uint64_t roster = atomic_load(&crdt->node->roster);
    struct stability *stability = &crdt->stability;
    uint64_t others = without_self(crdt, crdt->members);
    int64_t everywhere_ms = crdt->partition->env->now_ms;
    const bool has_writes = vector_newest_time(&crdt->seen) != 0;
    vector_copy(&crdt->present.seen, &crdt->seen);
    vector_copy(&stability->stable, &crdt->seen);
    vector_copy(&stability->everywhere, &crdt->seen);
    stability->clock_ms = crdt->present.clock_ms = everywhere_ms;
    for (; others; others &= others - 1) {
        unsigned node = (unsigned)__builtin_ctzll(others);
        const struct member_report *report = find_report(crdt, node, roster);
        if (has_writes) vector_intersect(&stability->everywhere, &report->seen);
        if (report->clock_ms < everywhere_ms) everywhere_ms = report->clock_ms;
        if (MUTANT(compacts_without_away) && crdt->away >> node & 1) continue;
        if (stability->silent >> node & 1) continue;
        if (has_writes) vector_intersect(&stability->stable, &report->seen);
        if (report->clock_ms < stability->clock_ms) stability->clock_ms = report->clock_ms;
        if (crdt->away >> node & 1) continue;
        if (has_writes) vector_intersect(&crdt->present.seen, &report->seen);
        if (report->clock_ms < crdt->present.clock_ms) crdt->present.clock_ms = report->clock_ms;
        if (report->clock_ms == INT64_MIN && !report->seen.len) break; /* nothing is left to lower */
    }
    return everywhere_ms;
}

static void wake_hidden(struct crdt *crdt)
{
    crdt->kept_waits_ms = INT64_MAX;
    partition_wake_hidden(crdt->partition);
}

void compact_update_stability(struct crdt *crdt)
{
    const int64_t everywhere_ms = intersect_reports(crdt);
    crdt->has_context = false; /* other entries may fold now */
    crdt->stability_updated_ms = crdt->partition->env->now_ms;
    if (!crdt->started_ms || crdt->partition->env->floor_ms == INT64_MIN) /* it does not serve yet */
        crdt->started_ms = crdt->stability_updated_ms;
    if (everywhere_ms > crdt->everywhere_ms || crdt->present.clock_ms > crdt->kept_waits_ms)
        wake_hidden(crdt);
    crdt->everywhere_ms = everywhere_ms;
    queue_cut(crdt);
    confirmed_update(crdt);
    removal_age_log(crdt);
    if (!vector_dominates(&crdt->stability.stable, &crdt->checkpoint)) return;
    vector_copy(&crdt->checkpoint, &crdt->seen);
    crdt->unsettlings.ripe = crdt->unsettlings.at_checkpoint;
    crdt->unsettlings.at_checkpoint = crdt->unsettlings.total;
}

void crdt_set_members(struct crdt *crdt, uint64_t members, uint64_t silent)
{
    silent = without_self(crdt, silent);
    if (members != crdt->members || silent != crdt->stability.silent) {
        crdt->causes.is_forced = true;
        passes_forget(crdt);
        wake_hidden(crdt);
    }
    crdt->members = members;
    crdt->stability.silent = silent;
    compact_update_stability(crdt);
}

void crdt_set_away(struct crdt *crdt, uint64_t away)
{
    away = without_self(crdt, away);
    if (away == crdt->away) return;
    if (away & ~crdt->away && crdt->partition->env->floor_ms != INT64_MIN)
        crdt->away_since_ms = crdt->partition->env->now_ms;
    crdt->away = away;
    passes_forget(crdt);
    crdt->causes.is_forced = true;
    wake_hidden(crdt);
    compact_update_stability(crdt);
}

bool crdt_hear(struct crdt *crdt, uint16_t alias, struct slice seen, int64_t clock_ms, uint64_t roster)
{
    struct member_report **report = &crdt->stability.reports[dot_node(crdt->origins, alias)];
    if (!crdt_reserve(crdt)) return false;
    vector_read(&crdt->known, seen);
    if (MUTANT(trusts_every_report)) vector_intersect(&crdt->known, &crdt->seen);
    if (!vector_dominates(&crdt->seen, &crdt->known)) return false;
    if (!*report) *report = calloc(1, sizeof **report);
    if (!*report || !vector_reserve(&(*report)->seen, crdt->reserved_alias)) return false;
    if ((*report)->roster != roster || !vector_dominates(&(*report)->seen, &crdt->known)) {
        crdt->causes.hints++;
        if (crdt->holds_back) partition_wake_readers_at(crdt->partition, crdt->partition->env->now_ms);
        crdt->holds_back = false;
    }
    vector_copy(&(*report)->seen, &crdt->known);
    (*report)->clock_ms = clock_ms;
    (*report)->roster = roster;
    (*report)->alias = alias;
    (*report)->reused = atomic_load(&crdt->node->reused[dot_node(crdt->origins, alias)]);
    if (roster != atomic_load(&crdt->node->roster)) (*report)->reused = 0; /* the report may be older */
    if (seen.len) crdt->non_holders &= ~(UINT64_C(1) << dot_node(crdt->origins, alias));
    compact_update_stability(crdt);
    return true;
}

static uint64_t stability_digest(const struct stability *stability)
{
    const size_t size = sizeof *stability->stable.times;
    return hash_bytes(stability->stable.times, stability->stable.len * size,
                      hash_bytes(stability->everywhere.times, stability->everywhere.len * size, 0));
}

/* ---- one key ---- */

struct compaction_pass {
    struct open_key *k;
    struct outcome *outcome;
    bool is_everywhere; /* all entries of the key are */
    bool has_rival;     /* a hidden type could show */
    bool frees_fields;
};

static bool check_everywhere(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct compaction_pass *pass = context;
    for (uint32_t i = 0; i < cell->count; i++)
        pass->is_everywhere &= vector_covers(&pass->k->crdt->stability.everywhere, cell->entries[i].dot);
    return false;
}

static bool drop_hidden_type(struct cell *cell)
{
    uint32_t count = cell->count;
    for (uint32_t i = count; i-- > 0;)
        if (cell->entries[i].kind != CELL_TAKEN) cell_remove(cell, i);
    return cell->count != count;
}

/* A removed field keeps only its expiry time, which is dropped once it is stable. */
static bool is_spent(const struct crdt *crdt, const struct cell *cell)
{
    return cell->count == 0 && vector_covers(&crdt->stability.stable, cell->expiry.dot);
}

static bool compact_spent(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    const struct compaction_pass *pass = context;
    if (!is_spent(pass->k->crdt, cell)) return false;
    crdt_forget_expiry(pass->k->crdt, &cell->expiry);
    if (cell->expiry.dot) queue_field_expiry(pass->k, type, name, cell);
    outcome_note_cell(pass->outcome, type, name, cell);
    return true;
}

static bool compact_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    const struct compaction_pass *pass = context;
    struct crdt *crdt = pass->k->crdt;
    bool has_changed = pass->is_everywhere && !key_shows(pass->k, type) && drop_hidden_type(cell);
    if (pass->frees_fields) has_changed |= expire_free_field(pass->k, cell);
    compact_note_expiry(crdt, cell->expiry);
    if (!cell_keeps_losers(type, name))
        has_changed |= forget_superseded(cell, &crdt->stability, type == ITEM_STRING);
    if (compact_spent(context, type, name, cell)) return true;
    if (has_changed) outcome_note_cell(pass->outcome, type, name, cell);
    return has_changed;
}

static bool find_rival(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct compaction_pass *pass = context;
    pass->has_rival |= !key_shows(pass->k, type) && show_newest_dot(cell);
    return false;
}

static bool needs_slices(const struct open_key *k)
{
    return k->note.removed || (uint64_t)k->note.cells[TIER_UNFINISHED] + k->note.cells[TIER_REMAINS] >
                                  k->crdt->node->large_cells;
}

/* The first edit after a fold copies the string. A long one that is still being edited therefore waits until
 * enough edits share that cost. */
static bool postpones_string(struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    struct slice cell;
    if (!k->note.text_tip || !k->note.has_text_work || !key_shows(k, ITEM_STRING)) return false;
    const size_t len = entry_string_len(k->entry);
    if (len < LONG_STRING_BYTES || atomic_load(&crdt->node->is_short_of_room) ||
        edits_cost_more_than_folding(k) || !side_get(crdt, SIDE_STRING, &k->key, &cell) ||
        cell.len > len + len / EDITS_SHARE)
        return false;
    const int64_t edited_ms = dot_ms(k->note.text_tip);
    const int64_t quiet_ms = QUIET_MS_MIN + (int64_t)(len / BYTES_PER_QUIET_MS);
    const int64_t due_ms = edited_ms + (quiet_ms < QUIET_MS_MAX ? quiet_ms : QUIET_MS_MAX);
    const bool is_from_the_future = edited_ms > crdt->partition->env->now_ms + QUIET_MS_MAX;
    if (is_from_the_future || due_ms < crdt->stability.clock_ms) return false;
    compact_note_expiry(crdt, (struct expiry){.at_ms = due_ms});
    return true;
}

/* The cells that compaction looks at together with the key's head. */
static enum cells_which cells_with_head(const struct open_key *k)
{
    return CELLS_STRING | (needs_slices(k) ? 0 : CELLS_UNFINISHED | CELLS_REMAINS);
}

/* A digest of everything that decides which edits can be folded. It is never 0. */
static uint32_t digest_for_text(const struct stability *stability)
{
    return (uint32_t)hash_bytes(&stability->silent, sizeof stability->silent, stability_digest(stability)) |
           1U;
}

static void compact_cells(struct open_key *k, struct outcome *outcome)
{
    struct compaction_pass pass = {.k = k, .outcome = outcome, .frees_fields = expire_may_drop_fields(k)};
    bool has_other_types = k->entry->item && cells_has_other_types(k, item_type(k->entry->item));
    for (unsigned type = 0; has_other_types && type < ITEM_TYPE_COUNT; type++)
        if (k->note.entries[type] && !key_shows(k, type))
            cells_each(k, type == ITEM_STRING ? CELLS_STRING : CELLS_HIDDEN, find_rival, &pass);
    pass.is_everywhere = pass.has_rival;
    if (pass.has_rival) cells_each(k, CELLS_LIVE, check_everywhere, &pass);
    enum cells_which which = cells_with_head(k) | (pass.has_rival ? CELLS_HIDDEN : 0);
    /* While a member is down nothing becomes stable, and the edits since the last look cannot be folded. */
    const uint32_t digest = k->note.text_tip ? digest_for_text(&k->crdt->stability) : 0;
    const bool is_in_vain = digest && digest == k->note.text_stability;
    if (!pass.has_rival && (is_in_vain || postpones_string(k))) which &= ~CELLS_STRING;
    if (which & CELLS_STRING && !has_other_types && cells_fold_to_shown(k)) {
        outcome->has_string = true;
        which &= ~CELLS_STRING;
    }
    cells_edit(k, which, compact_cell, &pass);
    if (which & CELLS_STRING && !pass.has_rival && k->is_unchanged) k->note.text_stability = digest;
}

/* Beside another type they stay, since one of them may have the newest dot. */
static void compact_losers(struct open_key *k, struct outcome *outcome)
{
    if (k->failed || !nested_has_losers(k) || cells_has_other_types(k, item_type(k->entry->item))) return;
    const enum item_type type = item_type(k->entry->item);
    const struct nested n = nested_of(k);
    struct buffer names = {0};
    struct cell empty;
    cell_init(&empty, k->crdt->origins);
    nested_type_of(k)->find_spent(&n, &k->crdt->stability.everywhere, &names);
    k->crdt->causes.is_forced |= names.failed;
    for (struct reader reader = reader_of(buffer_contents(&names));
         !names.failed && reader_has_more(&reader);) {
        const struct slice name = read_string(&reader);
        outcome_note_cell(outcome, type, name, &empty);
        cells_put(k, type, name, &empty);
        crdt_count_cell(k->crdt);
    }
    buffer_free(&names);
}

/* What a key that is behind lacks may be a PERSIST, so it must remove nothing for others. */
void compact_behind(struct open_key *k)
{
    const struct crdt *crdt = k->crdt;
    const bool is_spent =
        (!k->entry->item || k->was_hidden) && vector_dominates(&crdt->stability.stable, &crdt->key_behind);
    if (crdt->is_replaying || !(is_spent || evicted_is_allowed(k))) return; /* the WAL records each drop */
    if (evicted_is_allowed(k) || evicted_any(&crdt->missing, k->key.db) || !k->expiry.dot) {
        evicted_drop_key(k);
        return;
    }
    freed_leave_placeholder(k); /* a placeholder caused the gap */
    durable_log_remark(k->crdt, REMARK_PLACEHOLDER, k->key.db, k->key.name);
}

static void compact_key(struct open_key *k, struct outcome *outcome)
{
    k->is_unchanged = true;
    k->note.is_due = false;
    if (key_is_freed(k)) {
        freed_compact(k);
        return;
    }
    if (k->note.is_behind) {
        compact_behind(k);
        cells_edit(k, cells_with_head(k) & CELLS_REMAINS, compact_spent,
                   &(struct compaction_pass){.k = k, .outcome = outcome});
        return;
    }
    if (k->expiry.at_ms != EXPIRY_NONE) outcome->is_freed = expire_free_key(k);
    compact_cells(k, outcome);
    compact_losers(k, outcome);
}

/* ---- the side table ---- */

static void gather_key(void *context, uint8_t db, struct slice key)
{
    write_string(context, key);
}

void compact_note_expiry(struct crdt *crdt, struct expiry expiry)
{
    if (expiry.at_ms != EXPIRY_NONE && expiry.at_ms >= crdt->stability.clock_ms &&
        expiry.at_ms < crdt->causes.next_expiry_ms)
        crdt->causes.next_expiry_ms = expiry.at_ms;
}

/* False: a pass would find what the last one has found. */
static bool begin_pass(struct crdt *crdt)
{
    struct sweep_causes *causes = &crdt->causes;
    const uint64_t keys = crdt_side_records(crdt);
    if (keys == 0) return false;
    const uint64_t digest = stability_digest(&crdt->stability);
    if (!causes->is_forced && digest == causes->stability_digest &&
        crdt->stability.clock_ms <= causes->next_expiry_ms && causes->hints * KEYS_PER_HINT < keys)
        return false;
    *causes = (struct sweep_causes){.stability_digest = digest, .next_expiry_ms = INT64_MAX};
    return true;
}

static void end_key(struct open_key *k, bool was_large)
{
    struct crdt *crdt = k->crdt;
    key_close(k);
    crdt->causes.is_forced |= k->is_unsettled && !k->is_unchanged; /* one step may allow the next */
    if (was_large && (!k->is_unchanged || k->note.removed))
        crdt->large.shrunk_ms = crdt->partition->env->now_ms;
}

static void compact_named(struct crdt *crdt, uint8_t db, struct slice name)
{
    struct open_key k;
    struct outcome outcome;
    crdt->cells_counted = 0;
    key_open(&k, crdt, db, name);
    if (!k.is_unsettled) return;
    const bool is_large = key_is_large(&k);
    key_mute_if_hidden(&k);
    outcome_begin(&outcome, &k);
    compact_key(&k, &outcome);
    k.is_incomplete = is_large && k.is_unchanged;
    end_key(&k, is_large);
    outcome_end(&outcome, &k);
    if (!needs_slices(&k) || k.failed) return;
    write_byte(&crdt->large.keys, db);
    write_string(&crdt->large.keys, name);
}

/* True: there is more. Only the last slice may let another type show, since that looks at all cells. */
static bool compact_slice(struct crdt *crdt, uint8_t db, struct slice name, unsigned *work)
{
    struct large_sweep *large = &crdt->large;
    struct open_key k;
    struct outcome outcome;
    key_open(&k, crdt, db, name);
    outcome_begin(&outcome, &k);
    struct compaction_pass pass = {.k = &k, .outcome = &outcome, .frees_fields = expire_may_drop_fields(&k)};
    key_mute_if_hidden(&k);
    k.is_unchanged = true;
    bool has_more = removed_compact(&k, work);
    const unsigned before = *work;
    crdt->cells_counted = 0;
    has_more = has_more || cells_edit_some(&k, CELLS_UNFINISHED | CELLS_REMAINS, &large->cursor, work,
                                           k.note.is_behind ? compact_spent : compact_cell, &pass);
    large->cells_in_vain += k.is_unchanged ? before - *work : 0;
    const bool is_quiet =
        !k.entry->item && !cells_has_other_types(&k, ITEM_HASH); /* its fields have expired */
    k.is_incomplete = k.is_unchanged || is_quiet;
    end_key(&k, true);
    outcome_end(&outcome, &k);
    return has_more && !k.failed;
}

static void compact_large(struct crdt *crdt, unsigned *work)
{
    struct large_sweep *large = &crdt->large;
    struct reader reader = reader_of(buffer_contents(&large->keys));
    read_bytes(&reader, large->taken);
    const uint8_t db = read_byte(&reader);
    const struct slice name = read_string(&reader);
    crdt->causes.is_forced |= large->keys.failed;
    if (!large->keys.failed && compact_slice(crdt, db, name, work)) return;
    large->cursor = (struct key_cursor){0};
    large->taken = (size_t)((const char *)reader.at - large->keys.begin);
    if (reader_has_more(&reader) && !large->keys.failed) return;
    buffer_clear(&large->keys);
    large->taken = 0;
}

static void compact_bucket(struct crdt *crdt, struct buffer *keys, unsigned *work)
{
    struct crdt_cursor *sweep = &crdt->sweep;
    const uint8_t db = (uint8_t)sweep->db;
    buffer_clear(keys);
    sweep->at = side_scan_notes(crdt, db, sweep->at, gather_key, keys);
    sweep->db += sweep->at == 0;
    for (struct reader reader = reader_of(buffer_contents(keys));
         !keys->failed && reader_has_more(&reader);) {
        compact_named(crdt, db, read_string(&reader));
        *work -= *work > 0;
        queue_relieve(crdt);
    }
    crdt->causes.is_forced |= keys->failed;
}

static bool has_keys_left(const struct crdt *crdt)
{
    return buffer_len(&crdt->large.keys) || crdt->large.keys.failed ||
           crdt->sweep.db < crdt->partition->databases;
}

uint64_t crdt_newly_stable_records(const struct crdt *crdt)
{
    return crdt->unsettlings.ripe - crdt->unsettlings.ripe_at_pass;
}

uint64_t crdt_cells_in_vain(const struct crdt *crdt)
{
    return crdt->large.cells_in_vain;
}

bool crdt_is_shrinking(const struct crdt *crdt)
{
    const int64_t age_ms = crdt->partition->env->now_ms - crdt->large.shrunk_ms;
    return crdt->removed || (age_ms > -SHRINK_MS && age_ms < SHRINK_MS);
}

bool crdt_has_removed_value(const struct crdt *crdt)
{
    return crdt->removed != NULL;
}

uint32_t crdt_large_removals(const struct crdt *crdt)
{
    return crdt->large.removals;
}

/* True: the pass has more. */
static bool continue_pass(struct crdt *crdt, unsigned work)
{
    struct applying before = crdt_enter(crdt);
    struct buffer keys = {0};
    while (work > 0 && has_keys_left(crdt)) {
        if (buffer_len(&crdt->large.keys) || crdt->large.keys.failed)
            compact_large(crdt, &work);
        else
            compact_bucket(crdt, &keys, &work);
    }
    buffer_free(&keys);
    crdt_leave(crdt, before);
    crdt_trim(crdt);
    if (has_keys_left(crdt)) return true;
    crdt->sweep = (struct crdt_cursor){0};
    return false;
}

/* What a pass has left lies scattered over the side table's pages. True: there is more to do. */
static bool defragment_side(struct crdt *crdt)
{
    uint32_t work = DEFRAGMENT_WORK;
    return partition_compact_some(&crdt->side, &work);
}

bool crdt_compact(struct crdt *crdt, unsigned work)
{
    bool has_pass = crdt->sweep.db != 0 || crdt->sweep.at != 0;
    if (!crdt_reserve(crdt)) return false;
    partition_free_some(&crdt->side, FREE_WORK);
    if (!has_pass) {
        crdt->large.cells_in_vain = 0;
        compact_update_stability(crdt);
        crdt->unsettlings.ripe_at_pass = crdt->unsettlings.ripe;
        passes_begin(crdt);
        has_pass = begin_pass(crdt);
    }
    if (has_pass && continue_pass(crdt, work)) return true;
    passes_end(crdt);
    queue_relieve(crdt);
    defragment_side(crdt); /* the next pass continues it */
    return crdt->side.pending != 0;
}

void compact_all(struct crdt *crdt)
{
    if (!crdt_side_records(crdt)) return;
    while (continue_pass(crdt, UINT_MAX)) continue;
    while (partition_free_some(&crdt->side, FREE_WORK) || defragment_side(crdt)) continue;
    crdt->causes.is_forced = true;
}
