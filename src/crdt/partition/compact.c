/* What members report, what is stable by that, and the passes that compact keys and free expired ones. The
 * rules for a single cell are in lattice/forget.h. */
#include "crdt/partition/internal.h"

#include <stdlib.h>

#include "types/hash.h"

#define FREE_WORK        1000U
#define FIELDS_FREED_MAX 256 /* in one call */

/* ---- stability ---- */

void compact_update_stability(struct crdt *crdt)
{
    static const struct member_report no_report = {.clock_ms = INT64_MIN};
    struct stability *stability = &crdt->stability;
    uint64_t others = crdt->members & ~(UINT64_C(1) << dot_node(crdt->origins, crdt->node->self));
    vector_copy(&stability->stable, &crdt->seen);
    vector_copy(&stability->everywhere, &crdt->seen);
    stability->clock_ms = crdt->partition->env->now_ms;
    for (; others; others &= others - 1) {
        unsigned node = (unsigned)__builtin_ctzll(others);
        const struct member_report *report = stability->reports[node] ? stability->reports[node] : &no_report;
        vector_intersect(&stability->everywhere, &report->seen);
        if (stability->silent >> node & 1) continue;
        vector_intersect(&stability->stable, &report->seen);
        if (report->clock_ms < stability->clock_ms) stability->clock_ms = report->clock_ms;
    }
    if (!vector_dominates(&stability->stable, &crdt->checkpoint)) return;
    crdt->ripe_generation = crdt->generation - 1;
    crdt->generation++;
    vector_copy(&crdt->checkpoint, &crdt->seen);
}

void crdt_set_members(struct crdt *crdt, uint64_t members, uint64_t silent)
{
    crdt->members = members;
    crdt->stability.silent = silent & ~(UINT64_C(1) << dot_node(crdt->origins, crdt->node->self));
    compact_update_stability(crdt);
}

/* A node's earlier start may have sent its last changes to some members only, and it no longer has them. So
 * when it reports under a new origin, what the others had reported before does not count any more. */
static void await_new_reports(struct crdt *crdt, uint16_t alias)
{
    const unsigned node = dot_node(crdt->origins, alias);
    bool has_earlier_start = false;
    for (uint32_t other = 1; other < crdt->seen.len; other++)
        has_earlier_start |=
            other != alias && crdt->seen.times[other] && dot_node(crdt->origins, other) == node;
    for (unsigned member = 0; has_earlier_start && member < ORIGIN_NODES; member++)
        if (crdt->stability.reports[member]) vector_clear(&crdt->stability.reports[member]->seen);
}

bool crdt_hear(struct crdt *crdt, uint16_t alias, struct slice seen, int64_t clock_ms)
{
    struct member_report **report = &crdt->stability.reports[dot_node(crdt->origins, alias)];
    if (!crdt_reserve(crdt)) return false;
    vector_read(&crdt->known, seen);
    if (!vector_dominates(&crdt->seen, &crdt->known)) return false;
    if (!*report) *report = calloc(1, sizeof **report);
    if (!*report || !vector_reserve(&(*report)->seen, crdt->reserved_alias)) return false;
    if ((*report)->alias != alias) await_new_reports(crdt, alias);
    vector_copy(&(*report)->seen, &crdt->known);
    (*report)->clock_ms = clock_ms;
    (*report)->alias = alias;
    compact_update_stability(crdt);
    return true;
}

/* ---- one key ---- */

struct compaction_pass {
    struct open_key *k;
    bool is_everywhere; /* all entries of the key are */
    bool has_rival;     /* a hidden type could show */
    bool frees_fields;
};

static bool free_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    return forget_expired(cell, &((struct open_key *)context)->crdt->stability);
}

/* An expired field that goes could let a hidden type show. */
static bool may_free_fields(const struct open_key *k)
{
    for (unsigned type = ITEM_STRING; type < ITEM_TYPE_COUNT; type++)
        if (type != ITEM_HASH && k->note.entries[type]) return false;
    return !k->entry->item || key_shows(k, ITEM_HASH);
}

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

static bool compact_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    const struct compaction_pass *pass = context;
    struct crdt *crdt = pass->k->crdt;
    bool has_changed = pass->is_everywhere && !key_shows(pass->k, type) && drop_hidden_type(cell);
    if (pass->frees_fields && forget_has_expired(&crdt->stability, cell->expiry))
        has_changed |= forget_expired(cell, &crdt->stability);
    if (type != ITEM_LIST && !(type == ITEM_STREAM && name.len == 0))
        has_changed |= forget_superseded(cell, &crdt->stability, type == ITEM_STRING);
    return has_changed || (cell->count == 0 && vector_covers(&crdt->stability.stable, cell->expiry.dot));
}

static bool find_rival(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct compaction_pass *pass = context;
    pass->has_rival |= !key_shows(pass->k, type) && show_newest_dot(cell);
    return false;
}

static void compact_cells(struct open_key *k)
{
    struct compaction_pass pass = {.k = k, .frees_fields = may_free_fields(k)};
    bool has_other_types = k->entry->item && cells_has_other_types(k, item_type(k->entry->item));
    if (!has_other_types && !k->note.unfinished && !k->note.entries[ITEM_STRING]) return;
    if (has_other_types) cells_each(k, CELLS_HIDDEN, find_rival, &pass);
    pass.is_everywhere = pass.has_rival;
    if (pass.has_rival) cells_each(k, CELLS_ALL, check_everywhere, &pass);
    cells_edit(k, CELLS_HIDDEN, compact_cell, &pass);
}

static void ripen_note(struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    if (k->note.generation > crdt->ripe_generation) return;
    if (k->note.is_missing) vector_merge(&crdt->missing.settled, &crdt->key_missing);
    k->is_unchanged &= !k->note.is_missing && !k->note.is_emptied; /* both are exported */
    k->note.is_missing = k->note.is_emptied = false;
}

static bool is_expired_here(const struct open_key *k)
{
    return k->expiry.at_ms != EXPIRY_NONE && k->expiry.at_ms < k->crdt->partition->env->now_ms;
}

/* What a key that is behind lacks may be a PERSIST, so it must remove nothing for others. */
static void compact_behind(struct open_key *k)
{
    if ((!k->entry->item || is_expired_here(k)) &&
        vector_dominates(&k->crdt->stability.stable, &k->crdt->key_behind))
        evicted_drop_key(k);
}

static void free_expired_key(struct open_key *k)
{
    struct store_env *env = k->crdt->partition->env;
    bool had_item = k->entry->item != NULL;
    k->reason = RECORD_EXPIRED;
    cells_edit(k, CELLS_ALL, free_cell, k);
    env->stats.expired_keys += had_item && !k->entry->item;
}

static void compact_key(struct open_key *k)
{
    k->is_unchanged = true;
    ripen_note(k);
    if (k->note.is_behind) {
        compact_behind(k);
        return;
    }
    if (forget_has_expired(&k->crdt->stability, k->expiry)) free_expired_key(k);
    compact_cells(k);
}

/* ---- the side table ---- */

static void gather_key(void *context, uint8_t db, struct slice key)
{
    write_string(context, key);
}

bool crdt_compact(struct crdt *crdt, unsigned work)
{
    struct crdt_cursor *sweep = &crdt->sweep;
    bool is_at_start = sweep->db == 0 && sweep->at == 0;
    if (!crdt_reserve(crdt)) return false;
    bool is_freeing = partition_free_some(&crdt->side, FREE_WORK);
    if (is_at_start) {
        compact_update_stability(crdt);
        if (crdt_side_records(crdt) == 0) return is_freeing;
    }
    struct applying before = crdt_enter(crdt);
    struct buffer keys = {0};
    for (unsigned done = 0; done < work && sweep->db < crdt->partition->databases; buffer_clear(&keys)) {
        uint8_t db = (uint8_t)sweep->db;
        sweep->at = side_scan_notes(crdt, db, sweep->at, gather_key, &keys);
        sweep->db += sweep->at == 0;
        for (struct reader reader = reader_of(buffer_contents(&keys));
             !keys.failed && reader_has_more(&reader); done++) {
            struct open_key k;
            key_open(&k, crdt, db, read_string(&reader));
            compact_key(&k);
            key_close(&k);
        }
    }
    buffer_free(&keys);
    crdt_leave(crdt, before);
    crdt_trim(crdt);
    if (sweep->db < crdt->partition->databases) return true;
    *sweep = (struct crdt_cursor){0};
    return is_freeing;
}

/* ---- the timing wheel ---- */

/* The earliest first; one that has to stay keeps those behind it. */
static void free_due_fields(struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    struct buffer name = {0};
    struct hash_field field;
    k->reason = RECORD_EXPIRED;
    for (int i = 0;
         i < FIELDS_FREED_MAX && key_shows(k, ITEM_HASH) && hash_earliest(&k->entry->value, &field); i++) {
        struct shown shown;
        struct cell cell;
        buffer_clear(&name);
        buffer_append(&name, field.field.ptr, field.field.len);
        if (name.failed) break;
        cell_init(&cell, crdt->origins);
        cells_get(k, ITEM_HASH, buffer_contents(&name), &cell, &shown);
        bool is_freed =
            forget_has_expired(&crdt->stability, cell.expiry) && forget_expired(&cell, &crdt->stability);
        if (is_freed) cells_put(k, ITEM_HASH, buffer_contents(&name), &cell);
        is_freed &= !show_newest_dot(&cell) && !k->failed;
        cell_free(&cell);
        if (!is_freed) break;
        crdt->partition->env->stats.expired_fields++;
    }
    buffer_free(&name);
}

void compact_free_due(struct crdt *crdt, const struct entry *entry)
{
    struct buffer *name = &crdt->copy;
    struct open_key k;
    buffer_clear(name);
    buffer_append(name, entry->key.name.ptr, entry->key.name.len);
    if (name->failed || !crdt_reserve(crdt)) return;
    struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, entry->key.db, buffer_contents(name));
    if (!k.note.is_behind && !k.note.is_stale) {
        k.is_unchanged = true;
        if (forget_has_expired(&crdt->stability, k.expiry))
            free_expired_key(&k);
        else if (may_free_fields(&k))
            free_due_fields(&k);
        key_close(&k);
    }
    crdt_leave(crdt, before);
}
