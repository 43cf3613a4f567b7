/* Keys that are written anew when an atomic operation ends: what they show begins them again on all nodes.
 * That is how a value travels that was stored whole (RENAME, COPY, RESTORE, SUNIONSTORE), and a
 * list that has run out of positions.
 *
 * It is one change that replaces the key, and one for each element. */
#include "crdt/partition/shortcut/shortcut.h"

#include "base/mutant.h"
#include "crdt/partition/large/removed.h"
#include "crdt/partition/queue/queue.h"

void capture_defer(struct open_key *k)
{
    struct buffer *deferred = &k->crdt->deferred;
    if (k->note.is_stale && !k->crdt->has_failed) return;
    k->note.is_stale = true;
    if (!buffer_room(deferred, 1 + VARINT_MAX + k->key.name.len)) {
        deferred->failed = false;
        bitmap_add(&k->crdt->lost_dbs, k->key.db);
        k->crdt->has_failed = true;
        return;
    }
    write_byte(deferred, k->key.db);
    write_string(deferred, k->key.name);
}

struct rewriting {
    struct crdt *crdt;
    bool is_plain;              /* its elements have short changes, and none is in the side table */
    struct short_change change; /* for each element in turn */
    struct buffer names;        /* of the elements that need a join */
};

/* An element whose metadata has the size of a dot only needs its new one. */
static void write_or_gather(void *context, struct slice name, const struct shown *shown)
{
    struct rewriting *rewriting = context;
    struct short_change *change = &rewriting->change;
    if (!rewriting->is_plain || shown->meta.len != sizeof change->dot) {
        write_string(&rewriting->names, name);
        return;
    }
    short_capture_element(rewriting->crdt, change, name, shown);
    if (MUTANT(copy_sends_no_field_ttl)) change->form = SHORT_WRITE;
    short_emit(rewriting->crdt, change);
}

/* The old metadata is void, so the cell is not read: it is empty before the change. */
static void rewrite_element(struct open_key *k, enum item_type type, struct slice name)
{
    struct crdt *crdt = k->crdt;
    struct shown shown;
    struct cell mine;
    struct cell left;
    struct change change = {
        .dot = crdt_next_dot(crdt), .scope = CHANGE_CELLS, .type = type, .name = name, .cell = &left};
    CHECK(shown_find(k, type, name, &shown));
    cell_init(&mine, crdt->origins);
    cell_init(&left, crdt->origins);
    cell_add(&left, &(struct cell_entry){.kind = CELL_VALUE, .dot = change.dot, .value = shown.cell.value});
    if (cell_type_of(type)->has_element_ttls)
        left.expiry = (struct expiry){dot_time(change.dot), change.dot, shown.cell.expires_at_ms};
    cells_get_hidden(k, type, name, &mine);
    capture_change(k, &change, &mine);
    cell_free(&mine);
}

void rewrite_elements(struct open_key *k)
{
    const enum item_type type = item_type(k->entry->item);
    struct buffer expiry = {0};
    expiry_write(k->expiry, &(struct cell_shown){0}, &expiry);
    struct rewriting all = {.crdt = k->crdt,
                            .is_plain = type != ITEM_STREAM && !expiry.failed && !key_has_side_cells(k) &&
                                        !cells_has_other_types(k, type),
                            .change = {.type = type,
                                       .db = k->key.db,
                                       .key = k->key.name,
                                       .expiry = buffer_contents(&expiry),
                                       .at_ms = k->expiry.at_ms}};
    if (!k->failed) shown_each(k, write_or_gather, &all);
    k->failed |= all.names.failed;
    for (struct reader names = reader_of(buffer_contents(&all.names)); !k->failed && reader_has_more(&names);)
        rewrite_element(k, type, read_string(&names));
    buffer_free(&all.names);
    buffer_free(&expiry);
}

void rewrite_key(struct open_key *k)
{
    struct entry *entry = k->entry;
    struct cell left;
    struct change change = {
        .dot = crdt_next_dot(k->crdt), .scope = CHANGE_KEY, .type = ITEM_STRING, .name = SLICE("")};
    cell_init(&left, k->crdt->origins);
    k->own_len = 0;
    if (entry->item)
        change.expiry = (struct expiry){dot_time(change.dot), change.dot, item_deadline(entry->item)};
    if (key_shows(k, ITEM_STRING)) {
        cell_add(&left, &(struct cell_entry){
                            .kind = CELL_VALUE, .dot = change.dot, .value = entry_string(entry, k->digits)});
        change.cell = &left;
    } else {
        key_detach(k);
    }
    capture_change(k, &change, NULL);
    k->entry = entry;
    if (entry->item && !key_shows(k, ITEM_STRING)) cell_type_of(item_type(entry->item))->rewrite(k);
}

/* After a failure the deferred keys have no usable metadata, and are evicted. */
static void finish_deferred(struct crdt *crdt)
{
    struct buffer deferred = crdt->deferred;
    buffer_init(&crdt->deferred);
    struct applying before = crdt_enter(crdt);
    for (struct reader reader = reader_of(buffer_contents(&deferred)); reader_has_more(&reader);) {
        struct open_key k;
        uint8_t db = read_byte(&reader);
        key_open(&k, crdt, db, read_string(&reader));
        k.failed = crdt->has_failed && !k.has_note;
        if (!k.failed && !k.note.is_stale) continue;
        struct entry entry = k.found; /* key_detach() overwrites that */
        k.entry = &entry;
        k.store_leads = true;
        if (!k.failed) rewrite_key(&k);
        k.store_leads = !k.failed;
        key_close(&k);
    }
    crdt_leave(crdt, before);
    buffer_free(&deferred);
}

void rewrite_drop_failed(struct crdt *crdt)
{
    while (crdt->has_failed && buffer_len(&crdt->deferred)) finish_deferred(crdt);
    for (int db; (db = bitmap_next(&crdt->lost_dbs, 0)) >= 0; bitmap_drop(&crdt->lost_dbs, (unsigned)db)) {
        struct applying before = crdt_enter(crdt);
        evicted_lose_db(crdt, (uint8_t)db);
        crdt_leave(crdt, before);
    }
    crdt->has_failed = false;
}

void crdt_commit(struct crdt *crdt)
{
    if (UNLIKELY(crdt->is_paused)) return; /* it has made no change of its own, and needs its buffers */
    crdt->stash.kind = STASH_NONE;
    if (UNLIKELY(crdt->stash.has_base)) side_drop_base(crdt);
    if (UNLIKELY(crdt->expected != NULL)) removed_cancel(crdt);
    if (UNLIKELY(buffer_len(&crdt->deferred) || crdt->has_failed)) {
        finish_deferred(crdt);
        rewrite_drop_failed(crdt);
    }
    if (!crdt->is_applying && !crdt->is_in_run) queue_relieve(crdt);
    if (UNLIKELY((size_t)(crdt->change.end - crdt->change.begin) > SCRATCH_KEPT_BYTES ||
                 (size_t)(crdt->stash.bytes.end - crdt->stash.bytes.begin) > SCRATCH_KEPT_BYTES))
        crdt_trim(crdt);
}
