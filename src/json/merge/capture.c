/* This node's edits become changes, which the same join as on its peers then carries out. Only a whole
 * document is stored first, and gets its dot afterwards. See tree.h. */
#include "json/merge/tree.h"

#include "base/mutant.h"
#include "json/document/sum.h"
#include "json/mutate.h"

/* It leaves the document as it is. */
static void send_change(struct open_key *k, struct change *change)
{
    k->skips_cell = true;
    capture_change(k, change, NULL);
    k->skips_cell = false;
}

/* ---- whole documents ---- */

static void publish_root(struct open_key *k, enum change_scope scope, struct slice text)
{
    struct json_writer w = json_writer_of((struct nested[]){nested_of(k)});
    struct cell cell;
    struct change change = {.dot = crdt_next_dot(k->crdt), .scope = scope, .type = ITEM_JSON, .cell = &cell};
    char bytes[1 + sizeof change.dot];
    struct buffer name = {.begin = bytes, .at = bytes, .end = bytes + sizeof bytes};
    json_step_write(SLICE(""), change.dot, &name);
    change.name = buffer_contents(&name);
    cell_init(&cell, k->crdt->origins);
    cell_add(&cell, &(struct cell_entry){.kind = CELL_VALUE, .dot = change.dot, .value = text});
    json_rows_set_root_dot(&w, change.dot);
    k->key.name = item_key(k->entry->item);
    k->failed |= w.failed;
    capture_begin(k, &change);
    send_change(k, &change);
}

void json_capture(struct open_key *k, const struct record *record)
{
    if (record->op == RECORD_JSON_SET && record->args[0].len == 0)
        publish_root(k, CHANGE_KEY, record->args[1]);
    else
        capture_defer(k); /* json_capture_edit() has declined it */
}

/* The rows are built again, since all nodes must split the text in the same way. */
void json_rewrite(struct open_key *k)
{
    struct buffer text = {0};
    const struct slice key = k->key.name;
    if (!k->crdt->derivation) { /* which has just built them from a text, and sends no change */
        json_node_write(json_node_root(&k->entry->value), &text);
        k->failed |= text.failed || json_replace_document(k->entry, buffer_contents(&text)) != VALUE_OK;
    }
    if (!k->failed) publish_root(k, CHANGE_CELLS, buffer_contents(&text));
    k->key.name = key; /* which is not the item's here */
    buffer_free(&text);
}

/* ---- edits ---- */

/* A change in the making. `bytes` has its name, and behind that its operation and its text. */
struct draft {
    struct open_key *k;
    struct json_writer w;
    struct buffer *bytes;
    uint64_t dot;
    uint64_t group;      /* of the container that `bytes` names */
    struct json_row row; /* at the location. For an insertion only its index counts */
    enum json_operation write;
};

static void open_row(struct draft *d)
{
    json_step_write(d->row.place, d->row.dot, d->bytes);
    d->group = d->row.inner ? d->row.inner : json_rows_open(&d->w, d->row.index);
    d->k->key.name = item_key(d->k->entry->item);
    CHECK(!d->w.failed); /* the mutator has reserved memory */
}

static struct draft begin(struct open_key *k, struct json_location location)
{
    struct draft d = {k,
                      json_writer_of((struct nested[]){nested_of(k)}),
                      &k->crdt->copy,
                      crdt_next_dot(k->crdt),
                      0,
                      json_row_at(&k->entry->value, 0),
                      JSON_OP_WRITE};
    buffer_clear(d.bytes);
    for (uint32_t i = 0; i < location.depth; i++) {
        open_row(&d);
        d.row = json_row_at(d.w.document,
                            json_rows_first(d.w.document, ROW_SHOWN, d.group) + location.indexes[i]);
    }
    return d;
}

/* These return false if nothing was done. */
static bool publish(struct draft *d, size_t name_len)
{
    if (d->bytes->failed) return false;
    struct change change = {.dot = d->dot,
                            .scope = CHANGE_NESTED,
                            .type = ITEM_JSON,
                            .name = {d->bytes->begin, name_len},
                            .last = {d->bytes->begin + name_len, buffer_len(d->bytes) - name_len}};
    struct cell cell;
    if (change.last.ptr[0] == (char)d->write) {
        cell_init(&cell, d->w.origins);
        cell_add(&cell, &(struct cell_entry){.kind = CELL_VALUE,
                                             .dot = d->dot,
                                             .value = {change.last.ptr + 1, change.last.len - 1}});
        change.cell = &cell;
        change.last.len = 1;
        if (!d->group) change.scope = CHANGE_KEY; /* a new root must also reach a peer that has none */
    }
    /* The edit must happen exactly once, even if the key's other state runs out of memory. */
    send_change(d->k, &change);
    json_change_apply((struct nested[]){nested_of(d->k)}, &change, &d->k->crdt->seen);
    d->k->key.name = item_key(d->k->entry->item);
    return true;
}

static bool publish_write(struct draft *d, struct json_step step, struct json_item item)
{
    json_step_write(step.place, step.dot, d->bytes);
    const size_t name_len = buffer_len(d->bytes);
    write_byte(d->bytes, d->write);
    buffer_append(d->bytes, item.name.ptr, item.name.len);
    buffer_append(d->bytes, ":", item.name.len > 0);
    buffer_append(d->bytes, item.value.ptr, item.value.len);
    return publish(d, name_len);
}

static bool add_at_end(struct draft *d, enum position_form end, struct json_item item)
{
    struct position place;
    position_at_end(&place, end, d->dot);
    return publish_write(d, (struct json_step){position_name(&place), 0}, item);
}

static bool set(struct open_key *k, struct json_location location, struct slice text)
{
    struct draft d = begin(k, location);
    const struct json_item item = {json_text_split(d.row.text).name, text};
    if (MUTANT(json_overwrite_moves_member) && item.name.len) return add_at_end(&d, POSITION_TAIL, item);
    return publish_write(&d, (struct json_step){d.row.place, d.dot}, item);
}

static bool set_anew(struct open_key *k, struct json_location location)
{
    struct buffer text = {0};
    struct json_node node;
    CHECK(json_node_at(json_node_root(&k->entry->value), location, &node));
    json_node_write(node, &text);
    const bool works = !text.failed && set(k, location, buffer_contents(&text));
    buffer_free(&text);
    return works;
}

static bool insert(struct open_key *k, const struct json_edit *edit)
{
    struct draft d = begin(k, edit->location);
    const struct json_item item = {edit->name, edit->text};
    const struct json_row before = json_row_at(d.w.document, d.row.index - 1);
    struct position rooms[3];
    if (d.row.role != ROW_SHOWN) return add_at_end(&d, POSITION_TAIL, item);
    if (item.name.len) return false; /* only a replayed record puts a member between others */
    if (before.role != ROW_SHOWN) return add_at_end(&d, POSITION_HEAD, item);
    if (position_between(&rooms[2], d.w.origins, json_place_position(before.place, &rooms[0]),
                         json_place_position(d.row.place, &rooms[1]), d.dot))
        return publish_write(&d, (struct json_step){position_name(&rooms[2]), 0}, item);
    if (MUTANT(json_never_renews)) return add_at_end(&d, POSITION_TAIL, item);
    /* The position would be too long. Between ordinals none is. */
    return set_anew(k, (struct json_location){edit->location.indexes, edit->location.depth - 1}) &&
           insert(k, edit);
}

static bool remove_items(struct open_key *k, const struct json_edit *edit)
{
    if (MUTANT(json_trim_sets_whole) && edit->count > 1)
        set_anew(k, (struct json_location){edit->location.indexes, edit->location.depth - 1});
    struct draft d = begin(k, edit->location);
    const struct slice name = json_text_split(d.row.text).name;
    const size_t name_len = buffer_len(d.bytes);
    if (name.len == 0) {
        write_byte(d.bytes, JSON_OP_ELEMENTS);
        json_step_write(d.row.place, 0, d.bytes);
        json_step_write(json_row_at(d.w.document, d.row.index + edit->count - 1).place, 0, d.bytes);
    } else if (edit->count == 1) {
        write_byte(d.bytes, JSON_OP_MEMBER);
        buffer_append(d.bytes, name.ptr, name.len);
    } else {
        const struct json_span all = json_rows_span(d.w.document, ROW_SHOWN, d.group);
        if (edit->count != all.end - all.first) return false;
        write_byte(d.bytes, JSON_OP_MEMBERS);
    }
    return publish(&d, name_len);
}

static bool find_own_sum(const struct draft *d, struct json_row *row)
{
    for (uint32_t at = json_rows_first(d->w.document, ROW_SHOWN, d->group);; at++) {
        *row = json_row_at(d->w.document, at);
        if (row->role != ROW_SHOWN) return false;
        if (MUTANT(json_one_sum_for_all)) return true;
        if (capture_may_continue(d->k->crdt, position_dot(row->place),
                                 json_write_dot(row->place, row->dot, 0)))
            return true;
    }
}

static bool append(struct open_key *k, const struct json_edit *edit)
{
    struct draft d = begin(k, edit->location);
    open_row(&d);
    d.write = JSON_OP_PIECE;
    if (MUTANT(json_one_piece_for_each_origin) && find_own_sum(&d, &d.row))
        return publish_write(&d, (struct json_step){d.row.place, d.dot},
                             (struct json_item){.value = edit->text});
    return add_at_end(&d, POSITION_TAIL, (struct json_item){.value = edit->text});
}

static struct json_sum total_of(const struct draft *d)
{
    const struct json_row row = json_row_at(d->w.document, d->row.index);
    return json_sum_total(json_row_node(d->w.document, &row));
}

/* Where no sum gives exactly the result that the client is told (sum.h), that result is set. */
static bool add(struct open_key *k, const struct json_edit *edit)
{
    struct draft d = begin(k, edit->location);
    struct json_sum sum = json_sum_total(json_node_of_text(edit->text));
    struct json_row own;
    char bytes[JSON_SUM_MAX];
    char digits[JSON_NUMBER_MAX];
    open_row(&d);
    const bool continues = find_own_sum(&d, &own);
    sum.amount += (continues ? json_sum_read(own.text).amount : 0) - total_of(&d).amount;
    if (MUTANT(json_sum_forgets_float)) sum.is_real = false;
    const struct json_item item = {.value = json_sum_write(sum, bytes)};
    if (!(continues ? publish_write(&d, (struct json_step){own.place, d.dot}, item)
                    : add_at_end(&d, POSITION_TAIL, item)))
        return false;
    return slice_equal(json_sum_format(total_of(&d), digits), edit->text) ||
           set(k, edit->location, edit->text);
}

bool json_capture_edit(struct open_key *k, const void *edit)
{
    const struct json_edit *what = edit;
    switch (what->verb) {
    case JSON_SET: return set(k, what->location, what->text);
    case JSON_ADD: return add(k, what);
    case JSON_INSERT: return insert(k, what);
    case JSON_REMOVE: return remove_items(k, what);
    case JSON_APPEND: return append(k, what);
    }
    return false;
}
