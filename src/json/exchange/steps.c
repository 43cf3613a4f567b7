/* A large document as change records, in steps between which it may change (store/replay/tell.h).
 *
 * Values are written depth first. A container that is stored in rows is *opened*: it is written empty, and
 * its children follow. `place.at` is 1 once the root is written. The place's location is that of the next
 * value, whose ancestors are the open containers; with depth 0 none is open.
 *
 * Invariant: the records so far make the present document, cut off at the place. */
#include "json/exchange/exchange.h"
#include "json/mutate.h"
#include "store/replay/tell.h"

static_assert(TELL_DEPTH_MAX >= JSON_DEPTH_MAX, "a place holds any location");

/* To what follows the value that the place is at or inside of, on this level. */
static void skip(struct tell_place *place, uint32_t depth)
{
    place->depth = depth;
    if (depth) place->indexes[depth - 1]++;
}

struct writing {
    struct telling *telling;
    struct json_edit edit;
};

static void write_edit(void *context, struct slice text)
{
    struct writing *w = context;
    struct json_record made;
    w->edit.text = text;
    json_record_of_edit(&w->edit, &made);
    tell_say(w->telling, made.record.op, made.record.args, made.record.args_count);
}

/* Writes the value at the place, and moves on. */
static void write_value(struct telling *telling, struct tell_place *place, struct json_node node,
                        struct slice name)
{
    const enum json_kind kind = json_node_kind(node);
    struct writing w = {telling,
                        {.verb = place->depth ? JSON_INSERT : JSON_SET,
                         .location = {place->indexes, place->depth},
                         .name = name}};
    struct json_iter iter;
    struct json_child appended;
    if (node.group && json_kind_is_container(kind)) {
        write_edit(&w, kind == JSON_OBJECT ? SLICE("{}") : SLICE("[]"));
        place->indexes[place->depth++] = 0;
        return;
    }
    if (node.group && kind == JSON_STRING) { /* what was appended is in rows */
        write_edit(&w, node.text);
        w.edit.verb = JSON_APPEND;
        for (json_iter_begin(&iter, node, 0); json_iter_next(&iter, &appended);)
            write_edit(&w, appended.node.text);
    } else {
        json_node_stream(node, write_edit, &w); /* in one piece */
    }
    skip(place, place->depth);
}

bool json_tell(struct telling *telling, struct tell_place *place)
{
    const struct json_node root = json_node_root(&telling->entry->value);
    if (!place->at) write_value(telling, place, root, SLICE(""));
    place->at = 1;
    while (place->depth && tell_has_room(telling)) {
        const uint32_t depth = place->depth;
        struct json_node container;
        struct json_iter iter;
        struct json_child child;
        CHECK(json_node_at(root, (struct json_location){place->indexes, depth - 1}, &container));
        json_iter_begin(&iter, container, place->indexes[depth - 1]);
        while (place->depth == depth && tell_has_room(telling)) {
            if (json_iter_next(&iter, &child))
                write_value(telling, place, child.node, child.name);
            else
                skip(place, depth - 1);
        }
    }
    return place->depth > 0;
}

/* The edit is of the children of an open container. */
static bool concerns_children(struct tell_place *place, const struct json_edit *edit, struct record *record)
{
    const uint32_t depth = edit->location.depth, index = edit->location.indexes[depth - 1];
    uint32_t *next = &place->indexes[depth - 1];
    const uint32_t written = *next + (depth < place->depth); /* with the one that is open */
    if (index >= written) return false;
    if (edit->verb == JSON_INSERT) {
        ++*next;
    } else if (edit->verb != JSON_REMOVE) {
        if (index == *next) skip(place, depth); /* the record replaces the open one */
    } else if (edit->count < written - index) {
        *next -= edit->count;
    } else {
        place->removed = written - index;
        record->args[1] = record_int(&place->removed);
        place->depth = depth;
        *next = index;
    }
    return true;
}

bool json_concerns(struct tell_place *place, const struct store_env *env, struct record *record)
{
    uint32_t indexes[JSON_DEPTH_MAX];
    struct json_edit edit;
    CHECK(json_edit_of_record(record, indexes, &edit));
    if (edit.location.depth == 0) place->depth = 0;
    for (uint32_t i = 0; i < place->depth; i++) {
        if (i + 1 == edit.location.depth) return concerns_children(place, &edit, record);
        if (indexes[i] != place->indexes[i]) return indexes[i] < place->indexes[i];
    }
    return place->at && !place->depth;
}
