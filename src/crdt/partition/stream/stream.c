/* Streams. An entry is a cell under its ID. The stream's own cell, its head, has the last ID and the number
 * of entries ever added; of several values the greatest count. Each XADD replaces the head, so a stream
 * outlives a DEL that had not seen it. */
#include "crdt/partition/stream/group.h"

#include "base/mutant.h"
#include "crdt/partition/stream/producers.h"
#include "store/hidden.h"
#include "store/mutate/mutate_stream.h"

#define HOLDBACK_POLL_MS 100 /* so that blocked readers notice a shorter stream-holdback-ms */

struct slice stream_entry_name(struct stream_id id, uint8_t name[STREAM_ENTRY_NAME])
{
    name[0] = STREAM_TAG_ENTRY;
    stream_id_put(name + 1, id);
    return (struct slice){(const char *)name, STREAM_ENTRY_NAME};
}

/* ---- what shows ---- */

void stream_create(struct open_key *k)
{
    k->failed |= mutate_stream_set(k->entry, &(struct stream_state){0}) != VALUE_OK;
}

static void raise_last(struct stream_state *state, struct stream_id id)
{
    if (stream_id_compare(id, state->last) > 0) state->last = id;
}

/* False: the stream does not exist. */
static bool read_head(struct open_key *k, struct stream_state *shows)
{
    struct stream_entry last;
    struct shown shown;
    struct cell head;
    struct stream_state state = {.added = stream_count(&k->entry->value)};
    if (stream_last(&k->entry->value, &last)) state.last = last.id;
    cell_init(&head, k->crdt->origins);
    cells_get(k, ITEM_STREAM, SLICE(""), &head, &shown);
    bool exists = state.added > 0 || head.count > 0;
    for (uint32_t i = 0; i < head.count; i++) {
        if (MUTANT(stream_newest_head_wins) && i + 1 < head.count) continue;
        struct reader reader = reader_of(head.entries[i].value);
        raise_last(&state, stream_id_get(read_bytes(&reader, STREAM_ID_BYTES).ptr));
        uint64_t added = read_word(&reader);
        if (added > state.added) state.added = added;
        if (!reader_has_more(&reader)) continue;
        const struct stream_id deleted = stream_id_get(read_bytes(&reader, STREAM_ID_BYTES).ptr);
        if (stream_id_compare(deleted, state.max_deleted) > 0) state.max_deleted = deleted;
        raise_last(&state, deleted);
    }
    cell_free(&head);
    *shows = state;
    return exists;
}

static void refresh_head(struct open_key *k)
{
    struct stream_state state;
    const bool exists = read_head(k, &state);
    struct stream_state old = stream_state(&k->entry->value);
    if (!exists)
        mutate_key_delete(k->entry, k->reason);
    else if (memcmp(&old, &state, sizeof state) != 0)
        k->failed |= mutate_stream_set(k->entry, &state) != VALUE_OK;
}

void stream_refresh(struct open_key *k)
{
    if (!k->failed && !k->store_leads) {
        group_drop_dead(k);
        if (!k->failed && key_shows(k, ITEM_STREAM)) refresh_head(k);
        if (!k->failed && key_shows(k, ITEM_STREAM)) group_show_changes(k);
    }
    k->checks_all_groups = false;
    buffer_clear(&k->crdt->changed_cells);
}

/* Once an entry is stable, all that other nodes had added before they got it are here. */
bool stream_holds_back(struct crdt *crdt, const struct entry *entry, struct stream_id id)
{
    const struct store_env *env = entry->partition->env;
    struct entry stream = *entry;
    struct open_key k;
    struct shown shown;
    struct cell cell;
    uint8_t name[STREAM_ENTRY_NAME];
    key_open_entry(&k, crdt, &stream);
    if (k.note.is_stale) return false;
    cell_init(&cell, crdt->origins);
    cells_get(&k, ITEM_STREAM, stream_entry_name(id, name), &cell, &shown);
    const uint64_t dot = show_newest_dot(&cell);
    cell_free(&cell);
    const int64_t left_ms = dot_ms(dot) + env->config->stream_holdback_ms - env->now_ms;
    if (left_ms <= 0 || vector_covers(&crdt->stability.stable, dot)) return false;
    compact_update_stability(crdt);
    if (vector_covers(&crdt->stability.stable, dot)) return false;
    crdt->holds_back = true;
    partition_wake_readers_at(crdt->partition,
                              env->now_ms + (left_ms < HOLDBACK_POLL_MS ? left_ms : HOLDBACK_POLL_MS));
    return true;
}

/* ---- this node's changes ---- */

static void make_head(struct open_key *k, uint64_t dot, uint8_t value[STREAM_HEAD_MAX], struct cell *head)
{
    struct stream_state state = stream_state(&k->entry->value);
    stream_id_put(value, state.last);
    memcpy(value + STREAM_ID_BYTES, &state.added, sizeof state.added);
    stream_id_put(value + STREAM_HEAD_BYTES, state.max_deleted);
    const size_t len = state.max_deleted.ms || state.max_deleted.seq ? STREAM_HEAD_MAX : STREAM_HEAD_BYTES;
    cell_init(head, k->crdt->origins);
    cell_add(head, &(struct cell_entry){.kind = CELL_VALUE, .dot = dot, .value = {(const char *)value, len}});
}

void stream_write_head(struct open_key *k, uint64_t dot, struct buffer *named_cells)
{
    uint8_t value[STREAM_HEAD_MAX];
    struct cell head;
    make_head(k, dot, value, &head);
    named_cell_write(ITEM_STREAM, SLICE(""), &head, named_cells);
}

void capture_stream_head(struct open_key *k)
{
    uint8_t value[STREAM_HEAD_MAX];
    struct cell head;
    struct change change = {.dot = crdt_next_dot(k->crdt),
                            .scope = CHANGE_CELLS,
                            .type = ITEM_STREAM,
                            .name = SLICE(""),
                            .cell = &head};
    make_head(k, change.dot, value, &head);
    capture_begin(k, &change);
    capture_change(k, &change, NULL);
}

static void add_entry(struct open_key *k, const struct stream_entry *entry)
{
    uint8_t name[STREAM_ENTRY_NAME];
    struct buffer *more = &k->crdt->copy;
    struct cell left;
    struct change change = {
        .dot = crdt_next_dot(k->crdt), .scope = CHANGE_CELLS, .type = ITEM_STREAM, .cell = &left};
    change.name = stream_entry_name(entry->id, name);
    cell_init(&left, k->crdt->origins);
    cell_add(&left, &(struct cell_entry){.kind = CELL_VALUE, .dot = change.dot, .value = entry->fields});
    buffer_clear(more);
    stream_write_head(k, change.dot, more);
    k->failed |= more->failed;
    change.more = buffer_contents(more);
    capture_begin(k, &change);
    if (!k->failed) capture_change(k, &change, NULL);
}

static void remove_entry(struct open_key *k, struct stream_id id)
{
    uint8_t name[STREAM_ENTRY_NAME];
    struct cell left;
    cell_init(&left, k->crdt->origins);
    struct change change = {.dot = crdt_next_dot(k->crdt),
                            .scope = CHANGE_CELLS,
                            .type = ITEM_STREAM,
                            .name = stream_entry_name(id, name),
                            .cell = &left};
    capture_change(k, &change, NULL);
    if (!k->failed) group_note_own_removal(k, id);
    /* After concurrent additions the count of entries ever added may rest on the number that are there. */
    struct stream_state state;
    if (!k->failed && read_head(k, &state) && state.added != stream_state(&k->entry->value).added)
        stream_set_state(&k->entry->value, &state);
}

void capture_stream(struct open_key *k, const struct record *record)
{
    struct stream_entry entry = {.fields = record->args[1]};
    if (record->op == RECORD_STREAM_APPEND || record->op == RECORD_STREAM_REMOVE)
        memcpy(&entry.id, record->args[0].ptr, sizeof entry.id);
    switch (record->op) {
    case RECORD_STREAM_APPEND: add_entry(k, &entry); break;
    case RECORD_STREAM_REMOVE: remove_entry(k, entry.id); break;
    case RECORD_STREAM_SET: capture_stream_head(k); break;
    default: (record_is_of_producers(record->op) ? capture_producers : capture_group)(k, record);
    }
}
