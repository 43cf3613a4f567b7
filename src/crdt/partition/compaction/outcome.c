/* See outcome.h. */
#include "crdt/partition/compaction/outcome.h"

/* ---- writing ---- */

void outcome_begin(struct outcome *outcome, const struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    const bool lacks_member = (crdt->away | crdt->stability.silent) & crdt->members;
    DCHECK(!crdt->is_compacting);
    crdt->is_compacting = true;
    *outcome = (struct outcome){.is_logged = lacks_member && crdt->node->journal && !crdt->is_replaying};
}

void outcome_note_cell(struct outcome *outcome, enum item_type type, struct slice name,
                       const struct cell *cell)
{
    if (type == ITEM_STRING)
        outcome->has_string = true;
    else if (outcome->is_logged)
        named_cell_write(type, name, cell, &outcome->cells);
}

static void log_fold(const struct open_key *k)
{
    struct buffer record = {0};
    write_word(&record, k->crdt->stability.silent);
    vector_write_string(&k->crdt->stability.stable, &record);
    buffer_append(&record, k->key.name.ptr, k->key.name.len);
    if (!record.failed) durable_log_remark(k->crdt, REMARK_FOLD, k->key.db, buffer_contents(&record));
    buffer_free(&record);
}

static void log_outcome(const struct outcome *outcome, const struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    const bool is_whole = outcome->is_freed || (!key_has_side_cells(k) && durable_is_small(k));
    if (!is_whole && outcome->has_string) log_fold(k);
    struct buffer record = {0};
    write_word(&record, crdt->forgotten);
    if (is_whole)
        crdt_export_key(crdt, k->key.db, k->key.name, &record);
    else
        crdt_export_part(crdt, k->key.db, k->key.name, PART_MORE, buffer_contents(&outcome->cells), &record);
    if (!record.failed && !outcome->cells.failed)
        durable_log_remark(crdt, REMARK_OUTCOME, k->key.db, buffer_contents(&record));
    buffer_free(&record);
}

void outcome_end(struct outcome *outcome, const struct open_key *k)
{
    DCHECK(k->crdt->is_compacting);
    k->crdt->is_compacting = false;
    if (outcome->is_logged && !k->is_unchanged && !k->failed) log_outcome(outcome, k);
    buffer_free(&outcome->cells);
}

/* ---- replaying ---- */

static void replay_part(struct open_key *k, const struct key_message *message)
{
    key_mute_if_hidden(k);
    cells_put_each(k, message->cells);
    if (!message->expiry.dot && !key_has_entries(k)) k->expiry = EXPIRY_UNSET;
    /* Expired fields need not be searched for a type that could show. */
    k->is_incomplete = !k->entry->item && !cells_has_other_types(k, ITEM_HASH);
    key_close(k);
}

bool outcome_replay(struct crdt *crdt, struct reader *record)
{
    const uint64_t forgotten = read_word(record);
    const struct slice bytes = read_rest(record);
    const struct key_message message = key_message_of(bytes);
    struct open_key k;
    if (forgotten > crdt->forgotten) crdt->forgotten = forgotten;
    key_open(&k, crdt, message.db, message.key);
    if (!(message.flags & KEY_PART)) return durable_replay_compaction(crdt, bytes);
    if (!key_message_is_covered(crdt, &message, durable_replayed_vector(crdt))) return false;
    replay_part(&k, &message);
    return true;
}

static bool fold_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    return forget_superseded(cell, context, true);
}

void outcome_replay_fold(struct crdt *crdt, uint8_t db, struct reader *record)
{
    struct stability stability = {.silent = read_word(record), .own_seen = &crdt->seen};
    struct open_key k;
    vector_read(&crdt->known, read_string(record));
    stability.stable = crdt->known;
    key_open(&k, crdt, db, read_rest(record));
    key_mute_if_hidden(&k);
    cells_edit(&k, CELLS_STRING, fold_cell, &stability);
    key_close(&k);
}
