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

/* Derived writes must be the same whenever they are made, so they have no mark. */
static bool has_mark(const struct open_key *k)
{
    if (MUTANT(json_writes_lack_marks)) return false;
    return !k->crdt->derivation;
}

static struct slice place_root(const struct open_key *k, bool creates, uint64_t dot, struct position *room)
{
    if (!has_mark(k)) return SLICE("");
    if (!creates) return json_place_of_ordinal(0, room);
    position_at_end(room, POSITION_TAIL, dot);
    return position_name(room);
}

static void publish_root(struct open_key *k, enum change_scope scope, struct slice text, bool creates)
{
    struct json_writer w = json_writer_of((struct nested[]){nested_of(k)});
    struct cell cell;
    struct change change = {.dot = crdt_next_dot(k->crdt), .scope = scope, .type = ITEM_JSON, .cell = &cell};
    struct position room;
    const struct slice place = place_root(k, creates, change.dot, &room);
    char bytes[1 + POSITION_MIN + sizeof change.dot];
    struct buffer name = {.begin = bytes, .at = bytes, .end = bytes + sizeof bytes};
    json_step_write(place, change.dot, &name);
    change.name = buffer_contents(&name);
    cell_init(&cell, k->crdt->origins);
    cell_add(&cell, &(struct cell_entry){.kind = CELL_VALUE, .dot = change.dot, .value = text});
    json_rows_name_root(&w, place, change.dot);
    k->key.name = item_key(k->entry->item);
    k->failed |= w.failed;
    capture_begin(k, &change);
    send_change(k, &change);
}

void json_capture(struct open_key *k, const struct record *record)
{
    if (record->op == RECORD_JSON_SET && record->args[0].len == 0)
        publish_root(k, CHANGE_KEY, record->args[1],
                     capture_has_stash(k->crdt, &k->key, STASH_CREATION, SLICE("")));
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
    if (!k->failed) publish_root(k, CHANGE_CELLS, buffer_contents(&text), false);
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
    uint64_t group, home; /* of the container that `bytes` names */
    struct json_row row;  /* at the location. For an insertion only its index counts */
    enum json_operation write;
};

/* In a shared group, new rows go into the newest creation, and others are changed in their own. */
static void enter_home(struct draft *d, uint64_t home)
{
    if (LIKELY(home == d->home)) return;
    buffer_truncate(d->bytes, 0);
    json_name_container(d->w.document, d->group, home, d->bytes);
    d->home = home;
}

static void open_row(struct draft *d)
{
    enter_home(d, d->row.home);
    json_step_write(d->row.place, d->row.dot, d->bytes);
    d->home = json_home_inside(d->w.document, &d->row);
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

static bool publish_member_removal(struct draft *d, uint64_t home)
{
    const struct slice name = json_text_split(d->row.text).name;
    enter_home(d, home);
    const size_t name_len = buffer_len(d->bytes);
    write_byte(d->bytes, JSON_OP_MEMBER);
    buffer_append(d->bytes, name.ptr, name.len);
    return publish(d, name_len);
}

/* 0: the member has no rival in another creation of its object. */
static uint64_t find_other_home(const struct draft *d)
{
    const struct nested n = nested_of(d->k);
    const struct slice name = d->row.home ? json_text_split(d->row.text).name : SLICE("");
    for (enum json_role role = ROW_KEPT; name.len && role <= ROW_LOST; role++)
        for (struct json_row row = {.role = role, .group = d->group};
             json_find_rival(&n, name, SLICE(""), &row); row.index++)
            if (row.home != d->row.home && !MUTANT(json_removes_in_one_creation)) return row.home;
    return 0;
}

/* For a change that takes the value away. It first removes the value's rivals in other homes. */
static struct draft begin_removal(struct open_key *k, struct json_location location)
{
    struct draft d = begin(k, location);
    for (uint64_t home; !k->failed && (home = find_other_home(&d)); d = begin(k, location))
        k->failed |= !publish_member_removal(&d, home);
    enter_home(&d, d.row.home);
    return d;
}

static bool set(struct open_key *k, struct json_location location, struct slice text)
{
    struct draft d = begin_removal(k, location);
    struct position room;
    const struct json_item item = {json_text_split(d.row.text).name, text};
    if (MUTANT(json_overwrite_moves_member) && item.name.len) return add_at_end(&d, POSITION_TAIL, item);
    return publish_write(
        &d, (struct json_step){d.group ? d.row.place : place_root(k, false, d.dot, &room), d.dot}, item);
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
    if (d.row.role != ROW_SHOWN && edit->creates && has_mark(k)) {
        position_at_end(rooms, POSITION_TAIL, d.dot);
        return publish_write(&d, (struct json_step){position_name(rooms), d.dot}, item);
    }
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

/* Removes the next elements or members that have one home. A range in an older creation of an array must
 * leave out its initial elements. */
static bool remove_run(struct draft *d, uint32_t count)
{
    const bool is_array = !json_text_split(d->row.text).name.len;
    struct json_row last = json_row_at(d->w.document, d->row.index + count - 1);
    if (d->row.home != d->home && d->row.place.ptr[0] != POSITION_TAIL) last = d->row;
    enter_home(d, d->row.home);
    const size_t name_len = buffer_len(d->bytes);
    write_byte(d->bytes, is_array ? JSON_OP_ELEMENTS : JSON_OP_MEMBERS);
    if (is_array) json_step_write(d->row.place, 0, d->bytes);
    if (is_array) json_step_write(last.place, 0, d->bytes);
    return publish(d, name_len);
}

static uint32_t count_shown(const struct draft *d)
{
    const struct json_span all = json_rows_span(d->w.document, ROW_SHOWN, d->group);
    return all.end - all.first;
}

static bool remove_items(struct open_key *k, const struct json_edit *edit)
{
    if (MUTANT(json_trim_sets_whole) && edit->count > 1)
        set_anew(k, (struct json_location){edit->location.indexes, edit->location.depth - 1});
    struct draft d = edit->count == 1 ? begin_removal(k, edit->location) : begin(k, edit->location);
    const bool is_member = json_text_split(d.row.text).name.len;
    if (is_member && edit->count == 1) return publish_member_removal(&d, d.row.home);
    if (is_member && edit->count != count_shown(&d)) return false;
    if (LIKELY(!d.home)) return remove_run(&d, edit->count);
    const uint32_t left = count_shown(&d) - edit->count;
    for (uint32_t count = edit->count; remove_run(&d, count); d = begin(k, edit->location)) {
        count = count_shown(&d) - left;
        if (!count || k->failed) return true;
    }
    k->failed = true; /* for lack of memory, so the key is given up */
    return true;
}

static bool find_own_sum(const struct draft *d, struct json_row *row)
{
    for (uint32_t at = json_rows_first(d->w.document, ROW_SHOWN, d->group);; at++) {
        *row = json_row_at(d->w.document, at);
        if (row->role != ROW_SHOWN) return false;
        if (row->home != d->home) continue;
        if (MUTANT(json_one_sum_for_all)) return true;
        if (capture_may_continue(d->k, position_dot(row->place), json_write_dot(row->place, row->dot, 0)))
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
