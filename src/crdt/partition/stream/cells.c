/* The table of streams. Of their cells only the entries have elements (stream.c). */
#include "crdt/partition/stream/group.h"

#include <inttypes.h>
#include <stdio.h>

#include "crdt/partition/stream/producers.h"
#include "store/mutate/mutate_stream.h"

static bool is_head(struct slice name)
{
    return name.len == 0;
}

static bool is_entry(struct slice name)
{
    return name.len && name.ptr[0] == STREAM_TAG_ENTRY;
}

static struct stream_id entry_id(struct slice name)
{
    return stream_id_get(name.ptr + 1);
}

static void check_name(struct reader *reader, struct slice name)
{
    static const char no_id[STREAM_ID_BYTES];
    struct group_cell_name group;
    if (is_head(name) || group_cell_name_read(name, &group) || producers_is_cell(name)) return;
    reader_require(reader, name.len == STREAM_ENTRY_NAME && is_entry(name) &&
                               memcmp(name.ptr + 1, no_id, sizeof no_id) != 0);
}

static void describe(struct slice name, struct buffer *out)
{
    char entry[64];
    const char *text = is_head(name)             ? "last ID"
                       : producers_is_cell(name) ? "idempotent producers"
                                                 : "consumer group";
    if (is_entry(name)) {
        (void)snprintf(entry, sizeof entry, "entry %" PRIu64 "-%" PRIu64, entry_id(name).ms,
                       entry_id(name).seq);
        text = entry;
    }
    buffer_append(out, text, strlen(text));
}

static bool is_stream_value(struct slice name, struct slice value)
{
    if (name.len == 0) return value.len == STREAM_HEAD_BYTES || value.len == STREAM_HEAD_MAX;
    return value.len <= STREAM_FIELDS_MAX && stream_fields_check(value);
}

static bool is_valid(struct slice name, const struct cell_entry *entry)
{
    struct group_cell_name group;
    struct group_entry payload;
    if (group_cell_name_read(name, &group))
        return entry->kind == CELL_GROUP && group_entry_read(group.tag, entry->value, &payload);
    if (producers_is_cell(name)) return entry->kind == CELL_GROUP && producers_is_payload(name, entry->value);
    return entry->kind == CELL_VALUE && is_stream_value(name, entry->value);
}

static bool find(const struct value *value, const struct origins *origins, struct slice name,
                 struct shown *shown)
{
    struct stream_entry entry;
    if (!is_entry(name) || !stream_find(value, entry_id(name), &entry)) return false;
    shown_fill(shown, entry.fields, entry.fields, EXPIRY_NONE);
    return true;
}

static bool some_in_stream(struct open_key *k, struct key_cursor *cursor, struct showing *s)
{
    struct stream_iter iter;
    struct shown shown;
    struct stream_entry entry;
    uint8_t name[STREAM_ENTRY_NAME] = {STREAM_TAG_ENTRY};
    for (stream_iter_seek(&k->entry->value, (struct stream_id){cursor->at, cursor->seq}, false, &iter);
         stream_iter_next(&iter, &entry);) {
        cursor->at = entry.id.ms;
        cursor->seq = entry.id.seq;
        if (!s->left) return true;
        stream_id_put(name + 1, entry.id);
        shown_fill(&shown, entry.fields, entry.fields, EXPIRY_NONE);
        shown_visit_one(s, (struct slice){(const char *)name, sizeof name}, &shown);
    }
    return false;
}

static int set(struct entry *entry, struct slice name, struct slice value, int64_t expires_at_ms)
{
    return mutate_stream_insert(entry, entry_id(name), value, false);
}

static void remove_element(struct open_key *k, struct slice name)
{
    if (is_entry(name)) mutate_stream_remove(k->entry, entry_id(name), false);
}

static void rewrite(struct open_key *k)
{
    rewrite_elements(k);
    capture_stream_head(k);
    capture_all_groups(k);
    if (k->crdt->derivation) { /* receipts expire, so no dot may depend on which are left */
        derived_share_dot(k->crdt);
        capture_stream_head(k);
    }
    capture_all_producers(k);
}

/* NULL: deliveries and acknowledgements have none. */
static const char *stream_event(const struct change *change, const struct cell_entry *own)
{
    if (change->name.len == 0) return "xsetid";
    switch (change->name.ptr[0]) {
    case STREAM_TAG_ENTRY: return own ? "xadd" : "xdel";
    case GROUP_CREATIONS: return own ? "xgroup-create" : "xgroup-destroy";
    case GROUP_CONSUMER: return own ? NULL : "xgroup-delconsumer";
    default: return NULL;
    }
}

const struct cell_type stream_cells = {
    .is_ordered = true,
    .has_own_cell = true,
    .removes_silently = true,
    .check_name = check_name,
    .describe = describe,
    .is_valid = is_valid,
    .keeps_losers = is_head, /* it shows the greatest of its values, not the newest */
    .note_change = group_note_change,
    .refresh = stream_refresh,
    .capture = capture_stream,
    .rewrite = rewrite,
    .event_class = CONFIG_EVENT_STREAM,
    .event = stream_event,
    .has_element = is_entry,
    .find = find,
    .some = some_in_stream,
    .set = set,
    .remove = remove_element,
};
