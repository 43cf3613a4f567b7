/* See edit.h. On a cluster member these leave the document's places and dots void. */
#include "json/document/edit.h"

#include "json/document/rows.h"
#include "json/text/parse.h"

int json_document_build(struct value *document, struct slice text, uint64_t hash_seed)
{
    struct json_writer w = {.document = document, .hash_seed = hash_seed};
    json_rows_add(&w, (struct json_row){.role = ROW_SHOWN}, (struct json_item){.value = text});
    return w.failed ? VALUE_NO_MEMORY : VALUE_OK;
}

int json_document_consume(struct value *document, struct slice text, uint64_t hash_seed)
{
    struct json_writer w = {.document = document, .hash_seed = hash_seed};
    json_rows_consume(&w, text);
    return w.failed ? VALUE_NO_MEMORY : VALUE_OK;
}

static bool is_new_name(struct json_node parent, struct slice name)
{
    struct json_child child;
    if (json_node_kind(parent) == JSON_ARRAY) return name.len == 0;
    return json_is_canonical(name, 0) && json_text_kind(name) == JSON_STRING &&
           !json_node_member(parent, name, &child);
}

bool json_edit_is_valid(const struct value *document, const struct json_edit *edit)
{
    struct json_location at = edit->location;
    struct json_node node;
    if (at.depth > JSON_DEPTH_MAX) return false;
    if (edit->verb != JSON_REMOVE && !json_is_canonical(edit->text, JSON_DEPTH_MAX - at.depth)) return false;
    if (!document) return edit->verb == JSON_SET && at.depth == 0;
    if (edit->verb != JSON_INSERT && edit->verb != JSON_REMOVE)
        return json_node_at(json_node_root(document), at, &node) &&
               (edit->verb != JSON_APPEND ||
                (json_node_kind(node) == JSON_STRING && json_text_kind(edit->text) == JSON_STRING));
    if (at.depth-- == 0 || !json_node_at(json_node_root(document), at, &node) ||
        !json_kind_is_container(json_node_kind(node)))
        return false;
    const uint64_t end = (uint64_t)at.indexes[at.depth] + (edit->verb == JSON_REMOVE ? edit->count : 0);
    return end <= json_node_count(node) && (edit->verb == JSON_REMOVE || is_new_name(node, edit->name));
}

uint64_t json_edit_cost(const struct json_edit *edit)
{
    const bool is_split = edit->verb != JSON_REMOVE && json_text_is_split(edit->text);
    return JSON_EDIT_COST_MIN + (is_split ? JSON_ROWS_GROWTH : 3) * edit->text.len + 3 * edit->name.len;
}

static struct slice place_after(struct slice last, struct position *room)
{
    if (json_place_is_ordinal(last)) return json_place_of_ordinal(json_place_ordinal(last) + 1, room);
    position_at_end(room, POSITION_TAIL, position_dot(last) + dot_make(1, 0));
    return position_name(room);
}

/* A member's place only has to lead from its index row to it, so one in the middle shares its neighbour's. */
static void insert(struct json_writer *w, struct json_row row, const struct json_edit *edit)
{
    struct position place;
    if (edit->name.len) {
        const struct json_row before = json_row_at(w->document, row.index - 1);
        const struct json_row after = json_row_at(w->document, row.index);
        if (before.role != ROW_SHOWN)
            row.place = json_place_of_ordinal(0, &place);
        else
            row.place = after.role == ROW_SHOWN ? before.place : place_after(before.place, &place);
    }
    json_rows_add(w, row, (struct json_item){edit->name, edit->text});
}

void json_edit_apply(struct value *document, const struct json_edit *edit, uint64_t hash_seed)
{
    struct json_writer w = {.document = document, .hash_seed = hash_seed};
    struct json_row row = {.role = ROW_SHOWN};
    for (uint32_t i = 0; i < edit->location.depth; i++) {
        row.group = json_rows_open(&w, row.index);
        row.index = json_rows_first(document, ROW_SHOWN, row.group) + edit->location.indexes[i];
    }
    switch (edit->verb) {
    case JSON_SET:
    case JSON_ADD: json_rows_replace(&w, json_row_at(document, row.index), edit->text); break;
    case JSON_INSERT: insert(&w, row, edit); break;
    case JSON_REMOVE: json_rows_remove(&w, row.index, edit->count); break;
    case JSON_APPEND: json_rows_extend_string(&w, row.index, edit->text); break;
    }
    CHECK(!w.failed);
}
