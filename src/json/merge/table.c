/* The table by which documents take part in the merge, and the checks of what peers send. See tree.h. */
#include "json/merge/tree.h"

#include "json/document/sum.h"
#include "json/text/parse.h"
#include "json/type.h"

static void describe(struct slice name, struct buffer *out)
{
    if (json_name_read(name).steps > 1) BUFFER_APPEND_LITERAL(out, "value in the ");
    BUFFER_APPEND_LITERAL(out, "document");
}

static bool is_valid(struct slice name, const struct cell_entry *entry)
{
    const struct json_name parts = json_name_read(name);
    const unsigned depth_max = parts.steps > JSON_DEPTH_MAX ? 0 : JSON_DEPTH_MAX + 1 - parts.steps;
    return entry->kind == CELL_VALUE && entry->dot == parts.dot &&
           (json_sum_is_valid(entry->value) || json_holes_is_valid(entry->value, depth_max));
}

static void check_change(struct reader *reader, const struct change *change)
{
    struct reader operation = reader_within(reader, change->last);
    const unsigned verb = read_byte(&operation);
    const bool writes = verb == JSON_OP_WRITE || verb == JSON_OP_PIECE;
    reader_require(reader, change->cell ? writes && change->cell->entries[0].dot == change->dot : !writes);
    if (verb == JSON_OP_MEMBER) {
        const struct slice name = read_rest(&operation);
        reader_require(reader, json_is_canonical(name, 0) && json_text_kind(name) == JSON_STRING);
    } else if (verb == JSON_OP_ELEMENTS) {
        json_step_check(&operation);
        json_step_check(&operation);
    } else {
        reader_require(reader, writes || verb == JSON_OP_MEMBERS);
    }
    reader_require(reader, !operation.failed && operation.at == operation.end);
}

/* The writes at the places on its path, and all that is inside those at the last. A member's rivals may be at
 * any place. */
static bool needs_cell(const struct change *change, struct slice name)
{
    const bool sets_member = change->cell && json_text_split(change->cell->entries[0].value).name.len;
    struct reader path = reader_of(sets_member ? json_name_read(change->name).container : change->name);
    for (struct reader own = reader_of(name); reader_has_more(&own) && reader_has_more(&path);) {
        const struct json_step step = json_step_read(&own);
        const struct json_step wanted = json_step_read(&path);
        if (!slice_equal(step.place, wanted.place)) return false;
        if (step.dot != wanted.dot) return !reader_has_more(&own) || !reader_has_more(&path);
    }
    return true;
}

/* The name says which write it is, so two entries can differ only in their holes. */
static bool join(struct slice name, struct cell *mine, const struct vector *my_seen,
                 const struct cell *theirs, const struct vector *their_seen, enum cell_scope scope)
{
    if (!mine->count || !theirs || !theirs->count) return cell_join(mine, my_seen, theirs, their_seen, scope);
    struct slice *own = &mine->entries[0].value;
    struct buffer text = {0};
    if (slice_equal(*own, theirs->entries[0].value)) return mine->failed;
    json_holes_join(*own, theirs->entries[0].value, &text);
    const bool has_changed = !slice_equal(*own, buffer_contents(&text));
    if (has_changed) *own = cell_keep(mine, buffer_contents(&text));
    mine->failed |= text.failed;
    buffer_free(&text);
    return has_changed || mine->failed;
}

static const char *event(const struct change *change, const struct cell_entry *own)
{
    const struct json_step step = json_name_read(change->name).last;
    const unsigned verb = change->last.len ? (uint8_t)change->last.ptr[0] : JSON_OP_WRITE;
    if (!own) return verb == JSON_OP_MEMBERS ? "json.clear" : "json.del";
    if (verb == JSON_OP_PIECE) return "json.strappend";
    if (json_sum_is_valid(own->value)) return "json.numincrby";
    if (step.dot || json_text_split(own->value).name.len) return "json.set";
    return step.place.ptr[0] == POSITION_TAIL ? "json.arrappend" : "json.arrinsert";
}

static bool yields_to_deletion(struct slice name)
{
    const struct json_name parts = json_name_read(name);
    return parts.steps == 1 && parts.last.place.len;
}

static const struct nested_type nested = {
    .get = json_cell_get,
    .put = json_cell_put,
    .some = json_cells_some,
    .check_change = check_change,
    .apply = json_change_apply,
    .needs = needs_cell,
    .edit = json_capture_edit,
    .yields_to_deletion = yields_to_deletion,
    .find_deleted = json_find_deleted,
    .has_losers = json_has_losers,
    .find_spent = json_find_spent,
    .verify = json_cells_verify,
};

const struct cell_type json_cells = {
    .removes_silently = true,
    .check_name = json_name_check,
    .each_name_dot = json_name_each_dot,
    .describe = describe,
    .is_valid = is_valid,
    .join = join,
    .capture = json_capture,
    .rewrite = json_rewrite,
    .event_class = CONFIG_EVENT_MODULE,
    .event = event,
    .nested = &nested,
};
