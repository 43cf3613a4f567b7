/* See producers.h. */
#include "crdt/partition/stream/producers.h"

#include "store/mutate/mutate_producers.h"

#define TAG_RECEIPT 'i'
#define LIMITS_CELL SLICE("l")

#define BYTES_OF(thing) ((struct slice){(const char *)&(thing), sizeof(thing)})

/* ---- names and payloads ---- */

static bool read_receipt_name(struct slice cell_name, struct slice *producer, struct slice *name)
{
    struct reader reader = reader_of(cell_name);
    if (read_byte(&reader) != TAG_RECEIPT) return false;
    *producer = read_string(&reader);
    *name = read_rest(&reader);
    return !reader.failed;
}

/* Replaces what `out` holds. */
static struct slice write_receipt_name(struct open_key *k, struct slice producer, struct slice name,
                                       struct buffer *out)
{
    buffer_clear(out);
    buffer_append(out, &(char){TAG_RECEIPT}, 1);
    write_string(out, producer);
    buffer_append(out, name.ptr, name.len);
    k->failed |= out->failed;
    return buffer_contents(out);
}

bool producers_is_cell(struct slice name)
{
    struct slice producer;
    struct slice rest;
    return slice_equal(name, LIMITS_CELL) || read_receipt_name(name, &producer, &rest);
}

bool producers_is_payload(struct slice name, struct slice payload)
{
    struct stream_idmp_limits limits;
    if (!slice_equal(name, LIMITS_CELL)) return payload.len == sizeof(struct stream_id);
    if (payload.len != sizeof limits) return false;
    memcpy(&limits, payload.ptr, sizeof limits);
    return stream_idmp_limits_fit(limits.duration_s, limits.size);
}

/* ---- this node's changes ---- */

/* An empty payload removes the cell. */
static void replace_cell(struct open_key *k, struct slice name, struct slice payload)
{
    struct buffer head = {0};
    struct cell left;
    if (k->failed) return;
    struct change change = {.dot = crdt_next_dot(k->crdt),
                            .scope = CHANGE_CELLS,
                            .type = ITEM_STREAM,
                            .name = name,
                            .cell = &left};
    cell_init(&left, k->crdt->origins);
    if (payload.len) {
        cell_add(&left, &(struct cell_entry){.kind = CELL_GROUP, .dot = change.dot, .value = payload});
        stream_write_head(k, change.dot, &head);
        change.more = buffer_contents(&head);
    }
    k->failed |= head.failed;
    if (!k->failed) capture_change(k, &change, NULL);
    buffer_free(&head);
}

static void capture_limits(struct open_key *k)
{
    const struct stream_idmp_limits limits = stream_producers(&k->entry->value)->limits;
    if (limits.size) replace_cell(k, LIMITS_CELL, BYTES_OF(limits));
}

void capture_producers(struct open_key *k, const struct record *record)
{
    const struct slice *args = record->args;
    struct buffer name = {0};
    if (record->op == RECORD_IDMP_LIMITS) capture_limits(k);
    if (record->op == RECORD_RECEIPT_SET || record->op == RECORD_RECEIPT_REMOVE)
        replace_cell(k, write_receipt_name(k, args[0], args[1], &name),
                     record->op == RECORD_RECEIPT_SET ? args[2] : SLICE(""));
    buffer_free(&name);
}

void capture_all_producers(struct open_key *k)
{
    struct buffer name = {0};
    if (!stream_producers(&k->entry->value)) return;
    capture_limits(k);
    for (uint32_t i = 0; i < stream_producer_count(&k->entry->value) && !k->failed; i++) {
        const struct stream_producer *producer = stream_producer_at(&k->entry->value, i);
        for (uint32_t rank = 0; rank < producer->by_entry.count && !k->failed; rank++) {
            const struct stream_receipt *receipt = stream_receipt_at(&k->entry->value, producer, rank);
            const struct stream_id id = stream_receipt_id(receipt);
            replace_cell(
                k, write_receipt_name(k, stream_producer_name(producer), stream_receipt_name(receipt), &name),
                BYTES_OF(id));
        }
    }
    buffer_free(&name);
}

/* ---- what shows ---- */

static bool may_change(const struct open_key *k, bool *differs)
{
    if (differs) *differs = true;
    return !differs && !k->failed;
}

static void show_limits(struct open_key *k, const struct cell *cell, bool *differs)
{
    struct stream_idmp_limits shown = {0};
    const struct stream_idmp_limits held = stream_idmp_limits(&k->entry->value, shown);
    if (cell->count) memcpy(&shown, cell->entries[cell->count - 1].value.ptr, sizeof shown);
    if (!stream_idmp_limits_equal(held, shown) && may_change(k, differs))
        k->failed |= mutate_idmp_set_limits(k->entry, shown) != VALUE_OK;
}

static void show_receipt(struct open_key *k, struct slice cell_name, const struct cell *cell, bool *differs)
{
    struct slice producer;
    struct slice name;
    struct stream_id shown = {0};
    CHECK(read_receipt_name(cell_name, &producer, &name));
    for (uint32_t i = 0; i < cell->count; i++) {
        struct stream_id each;
        memcpy(&each, cell->entries[i].value.ptr, sizeof each);
        if (stream_id_compare(each, shown) > 0) shown = each;
    }
    const struct stream_receipt *held = stream_receipt_find(&k->entry->value, producer, name);
    if (cell->count ? held && stream_id_compare(stream_receipt_id(held), shown) == 0 : !held) return;
    if (!may_change(k, differs)) return;
    if (cell->count)
        k->failed |= mutate_receipt_set(k->entry, producer, name, shown) != VALUE_OK;
    else
        mutate_receipt_remove(k->entry, producer, name);
}

void producers_show_cell(struct open_key *k, struct slice name, bool *differs)
{
    struct cell cell;
    if (k->failed) return;
    cell_init(&cell, k->crdt->origins);
    cells_get_hidden(k, ITEM_STREAM, name, &cell);
    k->failed |= cell.failed;
    if (slice_equal(name, LIMITS_CELL))
        show_limits(k, &cell, differs);
    else
        show_receipt(k, name, &cell, differs);
    cell_free(&cell);
}

struct pass {
    struct open_key *k;
    bool *differs;
};

static void show_side_cell(void *context, const struct named_cell *cell, unsigned tier)
{
    const struct pass *pass = context;
    if (cell->type == ITEM_STREAM && producers_is_cell(cell->name))
        producers_show_cell(pass->k, cell->name, pass->differs);
}

/* First what the stream holds, whose cells may be gone. Showing changes the trees, so the names are
 * gathered. */
void producers_show_all(struct open_key *k, bool *differs)
{
    const struct value *stream = &k->entry->value;
    struct buffer names = {0};
    struct buffer name = {0};
    if (stream_producers(stream)) write_string(&names, LIMITS_CELL);
    for (uint32_t i = 0; i < stream_producer_count(stream); i++) {
        const struct stream_producer *producer = stream_producer_at(stream, i);
        for (uint32_t rank = 0; rank < producer->by_entry.count; rank++)
            write_string(&names, write_receipt_name(
                                     k, stream_producer_name(producer),
                                     stream_receipt_name(stream_receipt_at(stream, producer, rank)), &name));
    }
    k->failed |= names.failed;
    for (struct reader reader = reader_of(buffer_contents(&names)); !k->failed && reader_has_more(&reader);)
        producers_show_cell(k, read_string(&reader), differs);
    buffer_free(&names);
    buffer_free(&name);
    if (k->note.entries[ITEM_STREAM])
        side_each_cell(k->crdt, &k->key, show_side_cell, &(struct pass){k, differs});
}
