/* Changing a document by cells and by operations, with a record for each change that shows. See tree.h. */
#include "json/merge/site.h"

#include "base/mutant.h"
#include "json/document/sum.h"
#include "json/mutate.h"

#define NO_INDEX UINT32_MAX

static void count_row(void *crdt)
{
    crdt_count_cell(crdt);
}

struct json_writer json_writer_of(const struct nested *n)
{
    struct crdt *crdt = n->k->crdt;
    return (struct json_writer){.document = n->value,
                                .origins = crdt->origins,
                                .hash_seed = crdt->partition->env->hash_seed,
                                .count_row = count_row,
                                .context = crdt};
}

static uint32_t index_of(const struct site *site, const struct json_row *row)
{
    return row->index - json_rows_first(site->n->value, ROW_SHOWN, site->group);
}

/* A kept creation shows within the newest one. False: the row does not show. */
static bool find_showing(const struct site *site, struct json_row *row)
{
    const struct json_row kept = *row;
    if (kept.role != ROW_KEPT || !json_row_is_creation(&kept)) return kept.role == ROW_SHOWN;
    *row = (struct json_row){.role = ROW_SHOWN, .group = site->group};
    return json_find_rival(site->n, json_text_split(kept.text).name, kept.place, row) &&
           row->inner == kept.inner;
}

/* False: there is no such value, or it can have nothing inside. leave() follows in either case. */
static bool enter(struct site *site, const struct nested *n, struct slice name,
                  uint32_t indexes[JSON_STEPS_MAX + 1])
{
    struct json_row row;
    const struct crdt *crdt = n->k->crdt;
    const bool is_unheard = name.len && crdt->is_replaying && !crdt->partition->env->record_sink;
    *site = (struct site){.n = n,
                          .w = json_writer_of(n),
                          .name = name,
                          .kind = JSON_NULL,
                          .emits = n->emits && !is_unheard,
                          .indexes = indexes};
    for (struct reader reader = reader_of(name); reader_has_more(&reader) && !site->w.failed; site->steps++) {
        struct json_step step = json_step_read(&reader);
        row = (struct json_row){.role = ROW_SHOWN, .group = site->group};
        if (MUTANT(json_names_without_dots) && json_find_rival(n, SLICE(""), step.place, &row))
            step.dot = row.dot;
        if (site->group && !json_kind_is_container(site->kind)) return false;
        if (!json_find_write(n, site->group, site->home, step, &row) || row.role == ROW_STUB) return false;
        site->kind = json_node_kind(json_row_node(n->value, &row));
        if (site->kind == JSON_NULL || site->kind == JSON_BOOLEAN) return false;
        struct json_row showing = row;
        site->emits = site->emits && find_showing(site, &showing);
        if (site->emits) indexes[site->steps] = index_of(site, &showing);
        if (!row.is_part) site->cell_len = (size_t)((const char *)reader.at - name.ptr);
        site->dot = site_dot_of(site, &row);
        site->home = json_home_inside(n->value, &row);
        site->is_kept = site->home && row.role == ROW_KEPT;
        site->group = row.inner ? row.inner : json_rows_open(&site->w, row.index);
    }
    return !site->w.failed;
}

static void leave(const struct site *site)
{
    site->n->k->failed |= site->w.failed;
}

/* Tells repairs and snapshots that the row's cell changes. Without memory they take the whole key. */
static void name_cell(const struct site *site, const struct json_row *row)
{
    struct buffer name = {0};
    if (row->home != site->home) site->n->k->names_cells = false;
    if (LIKELY(!site->n->k->names_cells)) return;
    buffer_append(&name, site->name.ptr, row->is_part ? site->cell_len : site->name.len);
    if (!row->is_part) json_step_write(row->place, row->dot, &name);
    site->n->k->names_cells = !name.failed;
    nested_name_cell(site->n, ITEM_JSON, buffer_contents(&name));
    buffer_free(&name);
}

/* ---- records ---- */

/* With NO_INDEX it is about the site's own value. A missing text is read from the document. */
static void emit(struct site *site, uint32_t index, struct json_edit edit)
{
    struct buffer text = {0};
    struct json_node node;
    if (!site->emits || site->w.failed) return;
    site->indexes[site->steps] = index;
    edit.location = (struct json_location){site->indexes + 1, site->steps - (index == NO_INDEX)};
    if (edit.verb != JSON_REMOVE && edit.text.len == 0) {
        CHECK(json_node_at(json_node_root(site->n->value), edit.location, &node));
        edit.text = json_node_text(node, &text);
    }
    site->w.failed = text.failed;
    if (!text.failed) json_emit(site->n->k->entry, &edit);
    buffer_free(&text);
}

bool site_find(const struct site *site, const struct slot *slot, enum json_role role, uint32_t from,
               struct json_row *row)
{
    *row = (struct json_row){.role = role, .group = site->group, .index = from};
    return !site->w.failed && json_find_rival(site->n, slot->name, slot->place, row);
}

static struct slot look_at_slot(const struct site *site, struct slice name, struct slice place)
{
    struct slot slot = {name, place, NO_INDEX, 0};
    struct json_row shown;
    if (!site->emits || !site_find(site, &slot, ROW_SHOWN, 0, &shown)) return slot;
    return (struct slot){name, place, index_of(site, &shown), site_dot_of(site, &shown)};
}

/* `written` may be NULL. It saves reading a value that has just come as text. */
static void emit_slot(struct site *site, const struct slot *before, const struct cell_entry *written)
{
    const struct slot now = look_at_slot(site, before->name, before->place);
    struct json_edit edit = {.verb = JSON_SET, .name = now.name, .count = 1};
    const bool is_reshaped = site->is_reshaped;
    site->is_reshaped = false;
    if ((now.dot == before->dot && !is_reshaped) || (!site->group && !now.dot)) return;
    if (!is_reshaped && written && written->dot == now.dot && !json_text_has_holes(written->value))
        edit.text = json_text_split(written->value).value;
    if (site->kind == JSON_NUMBER || site->kind == JSON_STRING) {
        const struct json_span pieces = json_rows_span(site->n->value, ROW_SHOWN, site->group);
        const bool appends = site->kind == JSON_STRING && edit.text.len && !before->dot &&
                             pieces.first + now.index + 1 == pieces.end;
        emit(site, NO_INDEX,
             appends ? (struct json_edit){JSON_APPEND, .text = edit.text}
                     : (struct json_edit){.verb = JSON_SET});
        return;
    }
    if (site->group && now.index != before->index) {
        edit.verb = JSON_REMOVE;
        if (before->dot) emit(site, before->index, edit);
        edit.verb = JSON_INSERT;
    }
    if (now.dot) emit(site, now.index, edit);
}

/* ---- the writes of a slot ---- */

static void count_piece(struct site *site, enum json_role role, struct slice text, int sign)
{
    if (site->kind == JSON_STRING && role == ROW_SHOWN)
        json_rows_count_bytes(&site->w, site->group, sign * (int64_t)json_text_string_len(text));
}

static void remove_row(struct site *site, const struct json_row *row)
{
    name_cell(site, row);
    count_piece(site, row->role, row->text, -1);
    json_rows_remove(&site->w, row->index, 1);
}

static void add_row(struct site *site, struct json_row row, struct slice text)
{
    row.index = json_rows_seek(site->n->value, site->w.origins, &row);
    name_cell(site, &row);
    json_rows_add(&site->w, row, json_text_split(text));
    count_piece(site, row.role, text, 1);
}

void site_move_row(struct site *site, const struct json_row *row, enum json_role role)
{
    if (site->w.failed) return;
    name_cell(site, row);
    count_piece(site, ROW_SHOWN, row->text, (role == ROW_SHOWN) - (row->role == ROW_SHOWN));
    json_rows_move(&site->w, row->index, role);
}

/* For a slot in which nothing shows. */
static void promote_loser(struct site *site, const struct slot *slot)
{
    struct json_row newest;
    if (!site_find(site, slot, ROW_LOST, 0, &newest)) return;
    for (struct json_row row = newest; site_find(site, slot, ROW_LOST, row.index + 1, &row);)
        if (dot_is_before(site->w.origins, site_dot_of(site, &newest), site_dot_of(site, &row))) newest = row;
    site_move_row(site, &newest, ROW_SHOWN);
}

/* Takes a write's value away. The first write of an array element leaves a stub. */
static void retire(struct site *site, const struct slot *slot, struct json_row row)
{
    const bool has_shown = row.role == ROW_SHOWN;
    unite_leave(site, slot, &row);
    if (site->w.failed) return;
    remove_row(site, &row);
    if (site->kind == JSON_ARRAY && !row.dot) {
        row.role = ROW_STUB;
        row.place = slot->place;
        add_row(site, row, JSON_STUB);
    }
    if (has_shown) promote_loser(site, slot);
}

/* The shown one goes last, so that no loser which it had seen takes its place. */
static const enum json_role retired_roles[] = {ROW_KEPT, ROW_LOST, ROW_SHOWN};

static void retire_seen(struct site *site, const struct slot *slot, const struct vector *seen)
{
    struct json_row row;
    for (size_t i = 0; i < ARRAY_LEN(retired_roles); i++) {
        for (uint32_t from = 0; site_find(site, slot, retired_roles[i], from, &row);) {
            const bool is_seen = vector_covers(seen, site_dot_of(site, &row));
            from = is_seen && row.home == site->home ? 0 : row.index + 1;
            if (from == 0) retire(site, slot, row);
            if (row.role != ROW_SHOWN) continue;
            if (!is_seen)
                site->n->k->meeting.mine = (struct unseen){site_dot_of(site, &row), CELL_VALUE, ITEM_JSON};
            return;
        }
    }
}

enum json_role site_contest(struct site *site, const struct slot *slot, uint64_t dot)
{
    struct open_key *k = site->n->k;
    struct json_row rival;
    if (!site_find(site, slot, ROW_SHOWN, 0, &rival)) return ROW_SHOWN;
    if (!vector_covers(&k->crdt->their_seen, site_dot_of(site, &rival)) &&
        !vector_covers(&k->crdt->seen, dot))
        k->meeting = (struct meeting){{site_dot_of(site, &rival), CELL_VALUE, ITEM_JSON},
                                      {dot, CELL_VALUE, ITEM_JSON}};
    if (dot_is_before(site->w.origins, dot, site_dot_of(site, &rival))) return ROW_LOST;
    site_move_row(site, &rival, ROW_LOST);
    return ROW_SHOWN;
}

void site_add_write(struct site *site, const struct slot *slot, struct json_row row, struct slice text)
{
    row.group = site->group;
    row.home = site->home;
    if (slice_equal(text, JSON_STUB)) {
        row.role = ROW_STUB;
    } else if (unite_is_dormant(site, row.place)) {
        row.role = ROW_KEPT;
    } else if (unite_add(site, slot, row, text)) {
        return;
    } else {
        row.role = site_contest(site, slot, site_dot_of(site, &row));
    }
    add_row(site, row, text);
}

/* Apart from an overwrite of an element that is gone, only a faulty peer sends what does not fit. */
static bool fits(const struct site *site, struct json_step step, struct slice text)
{
    const bool is_at_tail = step.place.len == POSITION_MIN && step.place.ptr[0] == POSITION_TAIL;
    struct json_row first;
    if ((json_text_split(text).name.len > 0) != (site->kind == JSON_OBJECT)) return false;
    if (json_sum_is_valid(text) != (site->kind == JSON_NUMBER)) return false;
    if (slice_equal(text, JSON_STUB)) return site->kind == JSON_ARRAY && !step.dot;
    if (MUTANT(json_write_revives_element)) return true;
    if (site->kind == JSON_ARRAY)
        return !step.dot ||
               json_find_write(site->n, site->group, site->home, (struct json_step){step.place, 0}, &first);
    if (site->kind == JSON_OBJECT) return is_at_tail || json_place_is_ordinal(step.place);
    return !site->group || (is_at_tail && (site->kind == JSON_NUMBER || json_text_kind(text) == JSON_STRING));
}

/* The usual overwrite: of the only write in its slot, which needs no stub. */
static bool replace_in_place(struct site *site, const struct slot *slot, struct json_step step,
                             struct slice text, const struct vector *seen)
{
    struct json_row row;
    if (!step.dot || site->kind == JSON_STRING || json_has_hidden_rows(site->n->value) ||
        !site_find(site, slot, ROW_SHOWN, 0, &row))
        return false;
    if (!slice_equal(row.place, step.place) || !vector_covers(seen, site_dot_of(site, &row))) return false;
    if ((site->kind == JSON_ARRAY && !row.dot) || row.home != site->home ||
        unite_is_dormant(site, step.place))
        return false;
    name_cell(site, &row);
    row.dot = step.dot;
    row.is_part = false;
    name_cell(site, &row);
    json_rows_replace(&site->w, row, json_text_split(text).value);
    return true;
}

enum put_result { PUT_DONE, PUT_NO_PARENT, PUT_EXISTS };

/* With `seen` it replaces the rivals that this covers. */
static enum put_result put_write(const struct nested *n, struct slice name, const struct cell_entry *entry,
                                 const struct vector *seen)
{
    const struct json_name parts = json_name_read(name);
    uint32_t indexes[JSON_STEPS_MAX + 1];
    struct site site;
    struct json_row row;
    const bool has_parent =
        enter(&site, n, parts.container, indexes) && fits(&site, parts.last, entry->value);
    const bool is_new = has_parent && !json_find_write(n, site.group, site.home, parts.last, &row);
    if (is_new) {
        const struct slot slot = look_at_slot(&site, json_text_split(entry->value).name, parts.last.place);
        if (!seen || !replace_in_place(&site, &slot, parts.last, entry->value, seen)) {
            if (seen && (parts.last.dot || slot.name.len)) retire_seen(&site, &slot, seen);
            site_add_write(&site, &slot, (struct json_row){.place = parts.last.place, .dot = parts.last.dot},
                           entry->value);
        }
        if (n->k->names_cells && !site.w.failed && json_text_is_split(json_text_split(entry->value).value) &&
            json_find_write(n, site.group, site.home, parts.last, &row))
            json_name_new_cells(n, row.inner);
        emit_slot(&site, &slot, entry);
    }
    leave(&site);
    return is_new ? PUT_DONE : has_parent ? PUT_EXISTS : PUT_NO_PARENT;
}

/* Retires one write, which is no stub. */
static void retire_alone(struct site *site, struct json_row row)
{
    const struct slice stored = json_text_split(row.text).name;
    struct buffer name = {0};
    struct position place;
    /* This node's own removals emit nothing here, and should not need memory. */
    if (!site->n->k->store_leads || json_has_hidden_rows(site->n->value))
        buffer_append(&name, stored.ptr, stored.len);
    site->w.failed |= name.failed;
    const struct slot slot = look_at_slot(site, buffer_contents(&name), json_place_copy(row.place, &place));
    retire(site, &slot, row);
    emit_slot(site, &slot, NULL);
    buffer_free(&name);
}

/* ---- removing several slots ---- */

void site_remove_writes(struct site *site, const struct vector *seen)
{
    const struct value *document = site->n->value;
    for (size_t i = 0; i < ARRAY_LEN(retired_roles); i++) {
        for (uint32_t skipped = 0; !site->w.failed;) {
            const struct json_row row =
                json_row_at(document, json_rows_first(document, retired_roles[i], site->group) + skipped);
            if (row.role != retired_roles[i] || row.group != site->group) break;
            if (row.home == site->home && (!seen || vector_covers(seen, site_dot_of(site, &row))))
                retire_alone(site, row);
            else
                skipped++;
        }
    }
}

/* The usual case, in one step: all members were seen, and no loser can take the place of one. */
static bool remove_all_members(struct site *site, const struct vector *seen)
{
    const struct json_span shown = json_rows_span(site->n->value, ROW_SHOWN, site->group);
    if (site->home || shown.end - shown.first < 2) return false;
    for (enum json_role role = ROW_KEPT; role <= ROW_LOST; role++) {
        const struct json_span hidden = json_rows_span(site->n->value, role, site->group);
        if (hidden.end > hidden.first) return false;
    }
    for (uint32_t at = shown.first; at < shown.end; at++) {
        const struct json_row row = json_row_at(site->n->value, at);
        if (!vector_covers(seen, site_dot_of(site, &row))) return false;
        name_cell(site, &row);
    }
    json_rows_remove(&site->w, shown.first, shown.end - shown.first);
    emit(site, 0, (struct json_edit){JSON_REMOVE, .count = shown.end - shown.first});
    return true;
}

struct element_range {
    struct slice first, last;
    const struct vector *seen; /* NULL: all */
};

/* Finds the next rows of elements that go, from `run->first` on. Only shown rows come several at a time. */
static bool find_run(const struct site *site, enum json_role role, const struct element_range *range,
                     struct json_span *run)
{
    struct list_iter iter;
    struct slice bytes;
    list_iter_seek(site->n->value, run->first, &iter);
    for (run->end = run->first; list_iter_next(&iter, &bytes); run->end++) {
        const struct json_row row = json_row_decode(bytes, run->end);
        if (row.role != role || row.group != site->group) break;
        if (json_place_compare(site->w.origins, row.place, range->last) > 0) break;
        const bool goes =
            row.home == site->home &&
            (!range->seen || vector_covers(range->seen, json_write_dot(row.place, 0, site->dot)));
        if (run->end > run->first && (!goes || role != ROW_SHOWN)) break;
        if (goes) name_cell(site, &row);
        run->first += !goes;
    }
    return run->end > run->first;
}

static void remove_elements(struct site *site, const struct element_range *range)
{
    static const enum json_role roles[] = {ROW_LOST, ROW_KEPT, ROW_STUB, ROW_SHOWN};
    for (size_t i = 0; i < ARRAY_LEN(roles); i++) {
        const struct json_row key = {.role = roles[i], .group = site->group, .place = range->first};
        for (uint32_t kept = 0; !site->w.failed;) {
            const uint32_t start = json_rows_seek(site->n->value, site->w.origins, &key);
            struct json_span run = {.first = start + kept};
            if (!find_run(site, key.role, range, &run)) break;
            kept = run.first - start;
            json_rows_remove(&site->w, run.first, run.end - run.first);
            if (key.role == ROW_SHOWN)
                emit(site, index_of(site, &(struct json_row){.index = run.first}),
                     (struct json_edit){JSON_REMOVE, .count = run.end - run.first});
        }
    }
}

/* ---- cells ---- */

/* Makes the named cell or part a hole or a stub. */
static __attribute__((noinline)) void erase(const struct nested *n, struct slice name, bool leaves_stub)
{
    const struct json_name parts = json_name_read(name);
    uint32_t indexes[JSON_STEPS_MAX + 1];
    struct site site;
    struct json_row row;
    if (enter(&site, n, parts.container, indexes) &&
        json_find_write(n, site.group, site.home, parts.last, &row)) {
        if (site.kind == JSON_ARRAY && !row.dot && !leaves_stub)
            remove_elements(&site, &(struct element_range){parts.last.place, parts.last.place, NULL});
        else if (row.role != ROW_STUB)
            retire_alone(&site, row);
    }
    leave(&site);
}

/* Gives the named value, whose text is `mine`, the holes and stubs of `theirs`. */
static void add_holes(const struct nested *n, struct buffer *name, struct slice mine, struct slice theirs)
{
    const size_t len = buffer_len(name);
    struct position place;
    n->k->failed |= name->failed;
    if (n->k->failed || slice_equal(mine, theirs) || slice_equal(mine, JSON_HOLE)) return;
    if (slice_equal(theirs, JSON_HOLE) || slice_equal(theirs, JSON_STUB))
        erase(n, buffer_contents(name), slice_equal(theirs, JSON_STUB));
    if (!json_holes_enter(&mine, &theirs)) return;
    for (uint64_t ordinal = 0; mine.len; ordinal++) {
        json_step_write(json_place_of_ordinal(ordinal, &place), 0, name);
        add_holes(n, name, json_holes_next(&mine), json_holes_next(&theirs));
        buffer_truncate(name, len);
    }
}

/* An empty cell may also name a part, which compaction has found spent. */
bool json_cell_put(const struct nested *n, struct slice name, const struct cell *cell)
{
    struct buffer path = {0};
    struct cell mine;
    if (cell->count == 0) {
        erase(n, name, false);
        return true;
    }
    const enum put_result result = put_write(n, name, &cell->entries[0], NULL);
    if (result != PUT_EXISTS) return result == PUT_DONE;
    cell_init(&mine, cell->origins);
    json_cell_get(n, name, &mine);
    if (mine.count == 0) return true;
    cell_keep_payloads(&mine);
    n->k->failed |= mine.failed;
    buffer_append(&path, name.ptr, name.len);
    add_holes(n, &path, mine.entries[0].value, cell->entries[0].value);
    buffer_free(&path);
    cell_free(&mine);
    return true;
}

/* ---- operations ---- */

void json_change_apply(const struct nested *n, const struct change *change, const struct vector *their_seen)
{
    struct reader operation = reader_of(change->last);
    const enum json_operation verb = read_byte(&operation);
    uint32_t indexes[JSON_STEPS_MAX + 1];
    struct site site;
    if (MUTANT(json_removes_unseen)) their_seen = &n->k->crdt->seen;
    if (change->cell) {
        put_write(n, change->name, &change->cell->entries[0], their_seen);
        return;
    }
    const bool is_there = enter(&site, n, change->name, indexes) &&
                          site.kind == (verb == JSON_OP_ELEMENTS ? JSON_ARRAY : JSON_OBJECT);
    if (is_there && verb == JSON_OP_ELEMENTS) {
        const struct slice first = json_step_read(&operation).place;
        remove_elements(&site, &(struct element_range){first, json_step_read(&operation).place, their_seen});
    } else if (is_there && verb == JSON_OP_MEMBER) {
        const struct slot slot = look_at_slot(&site, read_rest(&operation), SLICE(""));
        retire_seen(&site, &slot, their_seen);
        emit_slot(&site, &slot, NULL);
    } else if (is_there && !remove_all_members(&site, their_seen)) {
        site_remove_writes(&site, their_seen);
    }
    leave(&site);
}
