/* This node's own commands become changes.
 *
 * A command changes the value as it does on a node alone, and its mutator emits a record. The record and the
 * metadata say what the change is; the join that other nodes use then writes the new metadata. What a mutator
 * would destroy too early is stashed by a hook first.
 *
 * A value that is stored whole is written anew when the operation ends (rewrite.c). */
#include "crdt/partition/shortcut/shortcut.h"

#include "base/hash.h"
#include "base/mutant.h"
#include "crdt/partition/doubt/freed.h"
#include "crdt/partition/large/removed.h"
#include "crdt/partition/queue/queue.h"
#include "crdt/partition/types/nested.h"
#include "types/list.h"

#define REPEATED_MAX 128  /* remains of a key */
#define BASE_BYTES   1024 /* a longer string is stashed in the side table */

/* ---- hooks of the store ---- */

/* NULL: there is nothing to capture. */
static struct crdt *crdt_of(void *context, const struct partition *partition)
{
    struct crdt *crdt = ((struct crdt_node *)context)->partitions[partition->id];
    return crdt->is_applying || crdt->has_failed ? NULL : crdt;
}

static void begin_stash(struct crdt *crdt, const struct entry *entry, int kind, struct slice name)
{
    struct stash *stash = &crdt->stash;
    stash->kind = kind;
    stash->key_hash = entry->key.hash;
    stash->db = entry->key.db;
    stash->name_hash = name.len ? hash_bytes(name.ptr, name.len, 0) : 0;
    stash->meta_len = 0;
    if (UNLIKELY(stash->has_base)) side_drop_base(crdt);
    buffer_clear(&stash->bytes);
}

bool capture_has_stash(const struct crdt *crdt, const struct key *key, int kind, struct slice name)
{
    const struct stash *stash = &crdt->stash;
    return (int)stash->kind == kind && stash->key_hash == key->hash && stash->db == key->db &&
           stash->name_hash == (name.len ? hash_bytes(name.ptr, name.len, 0) : 0);
}

static void stash_cell(struct crdt *crdt, const struct entry *entry, struct slice name, bool needs_value)
{
    struct stash *stash = &crdt->stash;
    struct open_key k = {.crdt = crdt, .entry = (struct entry *)entry};
    struct shown shown;
    enum item_type type = item_type(entry->item);
    if (type == ITEM_LIST || capture_has_stash(crdt, &entry->key, STASH_CELL, name)) return;
    begin_stash(crdt, entry, STASH_CELL, name);
    if (type == ITEM_STRING) {
        if (!key_has_own_cell(entry->item)) return; /* the side table has the value */
        shown.cell.value = entry_string(entry, k.digits);
        if (needs_value && shown.cell.value.len > BASE_BYTES && side_stash_base(crdt, shown.cell.value))
            return;
    } else {
        if (!shown_find(&k, type, name, &shown)) return;
        memcpy(stash->meta, shown.meta.ptr, shown.meta.len);
        stash->meta_len = (uint8_t)shown.meta.len;
        stash->expires_at_ms = shown.cell.expires_at_ms;
    }
    if (needs_value) buffer_append(&stash->bytes, shown.cell.value.ptr, shown.cell.value.len);
}

static void adds(void *context, const struct entry *entry, struct slice element)
{
    struct crdt *crdt = crdt_of(context, entry->partition);
    if (!crdt || !entry->item || (item_type(entry->item) == ITEM_STRING && short_counts(crdt, entry->item)))
        return;
    stash_cell(crdt, entry, element, true);
}

static void removes(void *context, const struct entry *entry, struct slice element)
{
    struct crdt *crdt = crdt_of(context, entry->partition);
    if (!crdt) return;
    stash_cell(crdt, entry, element, false);
    if (crdt->stash.meta_len == 0) crdt->stash.kind = STASH_NONE; /* no record follows */
}

static void name_range(struct crdt *crdt, const struct entry *entry, uint32_t index, uint32_t count)
{
    struct open_key k;
    struct list_iter iter;
    struct position position;
    struct slice stored;
    key_open_entry(&k, crdt, (struct entry *)entry);
    if (count > crdt->node->large_cells) {
        crdt_tell_watch(crdt, k.key.db, k.key.name);
        return;
    }
    list_iter_seek(&entry->value, index, &iter);
    for (; k.names_cells && count > 0 && list_iter_next(&iter, &stored); count--)
        key_name_cell(&k, ITEM_LIST, shown_list_position(stored, &position));
}

static void removes_range(void *context, const struct entry *entry, uint32_t index, uint32_t count)
{
    struct crdt *crdt = crdt_of(context, entry->partition);
    if (!crdt) return;
    if (UNLIKELY(crdt->cell_followers)) name_range(crdt, entry, index, count);
    begin_stash(crdt, entry, STASH_RANGE, SLICE(""));
    shown_list_position(list_get(&entry->value, index), &crdt->stash.first);
    if (count == 1)
        crdt->stash.last = crdt->stash.first;
    else
        shown_list_position(list_get(&entry->value, index + count - 1), &crdt->stash.last);
}

/* Of a cell that is about to be removed only its sums, its resets and its expiry time still matter. */
static bool keep_remains(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct crdt *crdt = context;
    for (uint32_t i = cell->count; i-- > 0;)
        if (cell->entries[i].kind != CELL_SUM && cell->entries[i].kind != CELL_TAKEN) cell_remove(cell, i);
    if (cell->count == 0) crdt_forget_expiry(crdt, &cell->expiry);
    if (!cell_is_empty(cell)) named_cell_write(type, name, cell, &crdt->stash.bytes);
    return false;
}

static bool removes_briefly(const struct crdt *crdt, uint64_t cells)
{
    return cells > crdt->node->large_cells && crdt_sends_parts(crdt);
}

#define LARGE_VALUE_BYTES (32U << 10)

static void stash_cells(struct open_key *k)
{
    const bool may_leave = !k->note.is_stale && key_value_leaves_remains(k);
    const bool is_large = removes_briefly(k->crdt, entry_count(k->entry));
    const bool is_kept = may_leave && is_large && removed_expect(k);
    if (UNLIKELY(k->crdt->cell_followers))
        k->crdt->large.removals += is_large || entry_memory(k->entry) > LARGE_VALUE_BYTES;
    begin_stash(k->crdt, k->entry, is_kept ? STASH_VALUE : STASH_CELLS, SLICE(""));
    if (may_leave && !is_kept) cells_each(k, CELLS_INLINE, keep_remains, k->crdt);
}

static bool keeps(void *context, const struct entry *entry)
{
    struct crdt *crdt = ((struct crdt_node *)context)->partitions[entry->partition->id];
    return crdt && removed_keeps(crdt, entry);
}

static void replaces(void *context, const struct entry *entry)
{
    struct crdt *crdt = crdt_of(context, entry->partition);
    struct open_key k;
    if (!crdt || item_type(entry->item) == ITEM_STRING) return;
    key_open_entry(&k, crdt, (struct entry *)entry);
    stash_cells(&k);
}

static void flushes(void *context, struct partition *partition, uint8_t db)
{
    struct crdt *crdt = ((struct crdt_node *)context)->partitions[partition->id];
    if (crdt->is_applying) return;
    crdt_commit(crdt); /* so that no key is stale */
    rewrite_drop_failed(crdt);
    flush_capture(crdt, db);
}

static void frees_due(void *context, const struct entry *entry)
{
    expire_due(((struct crdt_node *)context)->partitions[entry->partition->id], entry);
}

static bool holds_back(void *context, const struct entry *entry, struct slice id)
{
    struct stream_id entry_id;
    if (LIKELY(entry->partition->env->config->stream_holdback_ms == 0)) return false;
    memcpy(&entry_id, id.ptr, sizeof entry_id);
    return stream_holds_back(((struct crdt_node *)context)->partitions[entry->partition->id], entry,
                             entry_id);
}

static bool invalidates(void *context, struct entry *absent)
{
    struct crdt *crdt = crdt_of(context, absent->partition);
    return crdt && notices_invalidate(crdt, absent);
}

/* A key without valid metadata is edited as on a node alone, and its record has it written anew. */
static bool edits(void *context, struct entry *entry, const void *edit)
{
    struct crdt *crdt = crdt_of(context, entry->partition);
    struct open_key k;
    if (!crdt || !entry->item || !item_has_meta(entry->item) || key_is_fresh(entry->item)) return false;
    key_open_entry(&k, crdt, entry);
    if (k.note.is_stale) return false;
    const bool is_done = nested_type_of(&k)->edit(&k, edit);
    key_close(&k);
    if (is_done) begin_stash(crdt, entry, STASH_EDITED, SLICE(""));
    return is_done;
}

static bool needs_expired(void *context, struct entry *hidden)
{
    return freed_needs_value(((struct crdt_node *)context)->partitions[hidden->partition->id], hidden);
}

static void creates(void *context, const struct entry *entry)
{
    struct crdt *crdt = crdt_of(context, entry->partition);
    if (crdt) begin_stash(crdt, entry, STASH_CREATION, SLICE(""));
}

void capture_set_hooks(struct crdt_node *node)
{
    node->hooks = (struct store_peers){.context = node,
                                       .adds = adds,
                                       .edits = edits,
                                       .creates = creates,
                                       .needs_expired = needs_expired,
                                       .invalidates = invalidates,
                                       .holds_back = holds_back,
                                       .removes = removes,
                                       .removes_range = removes_range,
                                       .replaces = replaces,
                                       .keeps = keeps,
                                       .flushes = flushes,
                                       .frees_due = frees_due};
}

/* ---- a change ---- */

struct leaving {
    const struct change *change;
    struct buffer cells;
};

/* A change to the whole key also repeats a few resets, for a node that has evicted it. */
static bool write_left(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct leaving *leaving = context;
    bool is_whole = leaving->change->scope == CHANGE_KEY;
    struct cell left;
    if (!is_whole && type == leaving->change->type) return false;
    cell_init(&left, cell->origins);
    for (uint32_t i = 0; is_whole && i < cell->count; i++)
        if (cell->entries[i].kind == CELL_TAKEN) cell_add(&left, &cell->entries[i]);
    cell_take_sums(cell, leaving->change->dot, &left);
    if (left.count) named_cell_write(type, name, &left, &leaving->cells);
    cell_free(&left);
    return false;
}

void capture_change(struct open_key *k, struct change *change, struct cell *mine)
{
    struct crdt *crdt = k->crdt;
    struct leaving leaving = {.change = change};
    bool is_whole = change->scope == CHANGE_KEY;
    change->takes_sums =
        is_whole && k->store_leads && (k->has_expected || removes_briefly(crdt, key_hidden_cells(k)));
    if (change->takes_sums) removed_create(k, change);
    if (is_whole ? key_has_side_cells(k) || k->note.entries[ITEM_STRING] || !k->store_leads
                 : cells_has_other_types(k, change->type)) {
        const bool repeats = is_whole && k->note.cells[TIER_REMAINS] <= REPEATED_MAX;
        buffer_append(&leaving.cells, change->more.ptr, change->more.len);
        cells_each(k, cells_concerned(k, is_whole, change->type) | (repeats ? CELLS_REMAINS : 0), write_left,
                   &leaving);
        change->more = buffer_contents(&leaving.cells);
        k->failed |= leaving.cells.failed;
    }
    /* A stale key's expiry time may have changed without a dot, and one dot must not name two times. */
    if (!change->expiry.dot && is_whole && k->note.is_stale)
        change->expiry = (struct expiry){dot_time(change->dot), change->dot, k->expiry.at_ms};
    if (is_whole) k->note.is_behind = k->note.is_stale = false;
    if (!change->expiry.dot) change->expiry = k->expiry;
    change->db = k->key.db;
    change->key = k->key.name;
    /* The payloads may be the item's own, which the join may move. */
    change_prepare(crdt, change);
    change_join(k, &crdt->seen, change, &crdt->seen, mine);
    change_emit(crdt, change->dot);
    queue_note_emptied(k, change->dot);
    buffer_free(&leaving.cells);
}

struct expiry capture_cleared_expiry(struct crdt *crdt, struct expiry old, uint64_t dot)
{
    bool has_passed = expire_has_passed(crdt, old);
    uint64_t rank = old.rank > crdt->forgotten ? old.rank : crdt->forgotten;
    return (struct expiry){has_passed || rank > dot_time(dot) ? dot_time(dot) : rank, dot, EXPIRY_NONE};
}

/* ---- all of a key ---- */

/* Moves what matters of a value that is gone, or about to go, into the side table. */
void capture_spill(struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    struct named_cell named;
    struct cell cell;
    cell_init(&cell, crdt->origins);
    k->has_expected =
        UNLIKELY(crdt->expected != NULL) && capture_has_stash(crdt, &k->key, STASH_VALUE, SLICE(""));
    if (!capture_has_stash(crdt, &k->key, STASH_CELLS, SLICE(""))) buffer_clear(&crdt->stash.bytes);
    if (k->own_len > 1 + sizeof(uint64_t) && !k->note.is_stale) {
        cell_decode(&cell, (struct slice){(const char *)k->own, k->own_len},
                    &(struct cell_shown){.value = SLICE("")});
        keep_remains(crdt, ITEM_STRING, SLICE(""), &cell);
        cell_free(&cell);
    }
    k->own_len = 0;
    k->failed |= crdt->stash.bytes.failed;
    struct reader reader = reader_of(buffer_contents(&crdt->stash.bytes));
    for (; !k->failed && named_cell_next(&reader, &named); cell_free(&cell)) {
        cell_decode(&cell, named.bytes, NULL);
        cells_put_hidden(k, named.type, named.name, &cell);
    }
    crdt->stash.kind = STASH_NONE;
}

void capture_removal(struct open_key *k, bool leaves_tombstone)
{
    struct change change = {.dot = crdt_next_dot(k->crdt), .scope = CHANGE_KEY, .type = ITEM_STRING};
    struct cell left;
    cell_init(&left, k->crdt->origins);
    if (MUTANT(del_leaves_no_tombstone)) leaves_tombstone = false;
    if (leaves_tombstone) {
        cell_add(&left, &(struct cell_entry){.kind = CELL_TOMBSTONE, .dot = change.dot});
        change.cell = &left;
    }
    capture_change(k, &change, NULL);
}

/* Any policy frees expired keys early. Only one that could have evicted the key may put others in doubt. */
static void capture_eviction(struct open_key *k)
{
    bool is_eviction = !item_is_hidden(k->entry->item) || evicted_is_allowed(k);
    if (MUTANT(expired_key_is_evicted)) is_eviction = true;
    if (is_eviction) {
        evicted_drop_key(k);
        return;
    }
    freed_leave_placeholder(k);
    durable_log_remark(k->crdt, REMARK_PLACEHOLDER, k->key.db, k->key.name);
}

static void capture_delete(struct open_key *k, enum record_delete_reason reason)
{
    if (reason == RECORD_EVICTED) {
        capture_eviction(k);
        return;
    }
    if (reason != RECORD_EMPTIED && k->entry->item) {
        stash_cells(k);
        capture_spill(k);
    }
    key_detach(k);
    if (reason != RECORD_EMPTIED) {
        capture_removal(k, reason == RECORD_DELETED);
    } else if (!k->note.is_stale) {
        queue_note_emptied(k, dot_make(vector_time(&k->crdt->seen, k->crdt->self), k->crdt->self));
    }
}

static void capture_store(struct open_key *k)
{
    struct entry *entry = k->entry;
    capture_spill(k);
    key_detach(k);
    k->note.is_stale = true;
    capture_removal(k, false);
    k->entry = entry;
    capture_defer(k);
}

static void capture_expiry(struct open_key *k, int64_t at_ms)
{
    uint64_t dot = crdt_next_dot(k->crdt);
    struct change change = {.dot = dot,
                            .scope = CHANGE_ADDS,
                            .type = item_type(k->entry->item),
                            .expiry = {dot_time(dot), dot, at_ms}};
    capture_change(k, &change, NULL);
}

/* A write that begins a key clears what is dead under its name. */
void capture_begin(struct open_key *k, struct change *change)
{
    if (!k->is_new) return;
    k->is_new = false;
    change->scope = CHANGE_KEY;
    change->expiry = capture_cleared_expiry(k->crdt, k->expiry, change->dot);
}

static void capture(struct open_key *k, const struct record *record)
{
    enum record_op op = record->op;
    k->is_new = k->entry->item && key_is_fresh(k->entry->item);
    if (op == RECORD_KEY_DELETE) {
        capture_delete(k, (enum record_delete_reason)record_arg_int(record, 0));
    } else if (op == RECORD_KEY_STORE) {
        capture_store(k);
    } else if (op != RECORD_STRING_SET && !k->is_new && k->note.is_stale) {
        capture_defer(k);
    } else if (op == RECORD_KEY_EXPIRE) {
        capture_expiry(k, record_arg_int(record, 0));
    } else {
        cell_type_of(k->entry->item ? item_type(k->entry->item) : ITEM_STRING)->capture(k, record);
    }
}

/* Longer metadata moves the item, into which the record may point, and may lengthen its header. The key and
 * the value behind it stay together. */
static void follow_item(struct record *record, struct slice old, const char *key)
{
    for (int i = -1; i < record->args_count; i++) {
        struct slice *slice = i < 0 ? &record->key : &record->args[i];
        uintptr_t offset = (uintptr_t)slice->ptr - (uintptr_t)old.ptr;
        if (offset < old.len) slice->ptr = key + offset;
    }
}

/* From the key to the item's end. */
static struct slice contents_of(const struct item *item)
{
    const char *key = item_key(item).ptr;
    return (struct slice){key, item_size(item) - (size_t)(key - (const char *)item)};
}

static void capture_in_open_key(struct crdt *crdt, struct entry *entry, const struct record *record)
{
    struct open_key k;
    CHECK(record->op != RECORD_SWAP && record->op != RECORD_HEARD);
    key_open_entry(&k, crdt, entry);
    if (UNLIKELY(crdt->has_failed))
        k.failed = true;
    else
        capture(&k, record);
    key_close(&k);
}

void crdt_capture(struct crdt *crdt, struct record *record)
{
    struct entry *entry = (struct entry *)crdt->partition->env->changed;
    if (crdt->is_applying || record->flags & RECORD_PART || record->op == RECORD_FLUSH) return;
    if (UNLIKELY(crdt->stash.kind == STASH_EDITED)) {
        crdt->stash.kind = STASH_NONE;
        if (crdt->stash.key_hash == entry->key.hash) return;
    }
    const struct slice old = entry->item ? contents_of(entry->item) : (struct slice){0};
    if (crdt->has_failed || !short_capture(crdt, entry, record)) capture_in_open_key(crdt, entry, record);
    if (entry->item && UNLIKELY(item_key(entry->item).ptr != old.ptr))
        follow_item(record, old, item_key(entry->item).ptr);
    crdt->stash.kind = STASH_NONE;
}
