/* The edits of a JSON command, of which all or none happen. See call.h. */
#include "json/command/call.h"

#include <stdlib.h>

struct json_location json_child_location(struct json_call *call, struct json_location parent, uint32_t index)
{
    uint32_t *indexes = json_allocate(call, (parent.depth + 1) * sizeof *indexes);
    if (!indexes) return parent;
    for (uint32_t i = 0; i < parent.depth; i++) indexes[i] = parent.indexes[i];
    indexes[parent.depth] = index;
    return (struct json_location){indexes, parent.depth + 1};
}

void json_plan(struct json_call *call, struct json_planned planned)
{
    if (!json_charge(call, sizeof planned)) return;
    planned.key_at = call->key_at;
    buffer_append(&call->edits, &planned, sizeof planned);
    if (call->edits.failed) json_fail_memory(call);
}

void json_plan_removal(struct json_call *call, struct json_location parent, uint32_t first, uint32_t count)
{
    if (!count) return;
    const struct json_location location = json_child_location(call, parent, first);
    json_plan(call, (struct json_planned){.edit = {JSON_REMOVE, location, .count = count}});
}

void json_plan_discard(struct json_call *call, size_t kept)
{
    if (call->edits.begin) buffer_truncate(&call->edits, kept * sizeof(struct json_planned));
    call->settled = kept;
}

/* ---- order ---- */

static int compare(uint32_t a, uint32_t b)
{
    return (a > b) - (a < b);
}

/* An insertion stands before the value at its location, and a removal encloses it. */
static uint32_t rank_of(enum json_verb verb)
{
    return verb == JSON_INSERT ? 0 : verb == JSON_REMOVE ? 1 : 2;
}

static int compare_places(const struct json_edit *a, const struct json_edit *b)
{
    const struct json_location x = a->location, y = b->location;
    for (uint32_t i = 0; i < x.depth && i < y.depth; i++)
        if (x.indexes[i] != y.indexes[i]) return compare(x.indexes[i], y.indexes[i]);
    return compare(x.depth, y.depth) ?: compare(rank_of(a->verb), rank_of(b->verb));
}

static int in_document_order(const void *left, const void *right)
{
    const struct json_planned *a = left, *b = right;
    int order = compare_places(&a->edit, &b->edit);
    if (!order && a->edit.name.len) order = slice_compare(a->edit.name, b->edit.name);
    return order ?: compare(a->order, b->order);
}

static int in_order_of_application(const void *left, const void *right)
{
    const struct json_planned *a = left, *b = right;
    return compare_places(&b->edit, &a->edit) ?: compare(a->order, b->order);
}

/* `a` precedes `b` in the document. */
static bool supersedes(const struct json_planned *a, const struct json_planned *b)
{
    const struct json_location outer = a->edit.location, inner = b->edit.location;
    if (a->edit.verb == JSON_INSERT)
        return compare_places(&a->edit, &b->edit) == 0 &&
               (a->edit.name.len ? slice_equal(a->edit.name, b->edit.name) : a->order == b->order);
    if (outer.depth > inner.depth) return false;
    for (uint32_t i = 0; i < outer.depth; i++) {
        const uint32_t width = i + 1 == outer.depth && a->edit.verb == JSON_REMOVE ? a->edit.count : 1;
        if (inner.indexes[i] - outer.indexes[i] >= width) return false;
    }
    return true;
}

static size_t arrange(struct json_call *call, struct json_planned *edits, size_t count)
{
    size_t kept = 1;
    qsort(edits, count, sizeof *edits, in_document_order);
    for (size_t i = 1; i < count; i++)
        if (!supersedes(&edits[kept - 1], &edits[i])) edits[kept++] = edits[i];
    qsort(edits, kept, sizeof *edits, in_order_of_application);
    /* Insertions at one location go behind each other, so that appended values are appended. */
    for (size_t first = 0, i = 1; i < kept; i++) {
        if (compare_places(&edits[first].edit, &edits[i].edit) != 0) {
            first = i;
            continue;
        }
        DCHECK(edits[i].edit.verb == JSON_INSERT);
        struct json_location *location = &edits[i].edit.location;
        const uint32_t index = location->indexes[--location->depth];
        *location = json_child_location(call, *location, index + (uint32_t)(i - first));
    }
    return kept;
}

size_t json_plan_settle(struct json_call *call)
{
    size_t count = json_plan_count(call) - call->settled;
    if (call->error) return 0;
    if (count > 1) count = arrange(call, json_plan_at(call, call->settled), count);
    json_plan_discard(call, call->settled + count);
    return count;
}

/* ---- applying ---- */

static struct entry *entry_of(struct json_call *call, const struct json_planned *planned)
{
    if (call->key_at != planned->key_at) command_open(call->ctx, planned->key_at, &call->entry);
    call->key_at = planned->key_at;
    return &call->entry;
}

static bool is_within_limits(struct json_call *call)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < call->settled; i++) {
        const struct json_planned *planned = json_plan_at(call, i);
        if (planned->reach > JSON_DEPTH_MAX) return json_fail(call, JSON_TOO_DEEP);
        bytes += planned->edit.text.len + planned->edit.name.len;
    }
    if (bytes > JSON_ALLOWANCE_BYTES + call->request_bytes && !call->ctx->obeys)
        json_fail(call, "ERR the write is too large: the copies of the value for all matches exceed 64 MB");
    /* The request itself is already accounted for. Each further copy counts twice: stored and recorded. */
    return !call->error &&
           json_has_room(call, bytes > call->request_bytes ? 2 * (bytes - call->request_bytes) : 0);
}

static bool is_last_of_key(const struct json_call *call, size_t i)
{
    return i + 1 == call->settled || json_plan_at(call, i + 1)->key_at != json_plan_at(call, i)->key_at;
}

static bool reserve(struct json_call *call)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < call->settled; i++) {
        struct entry *entry = entry_of(call, json_plan_at(call, i));
        bytes += json_edit_cost(&json_plan_at(call, i)->edit);
        if (!is_last_of_key(call, i)) continue;
        if (json_mutate_reserve(entry, bytes) != VALUE_OK) return json_fail_memory(call);
        bytes = 0;
    }
    return true;
}

void json_announce(const struct json_call *call)
{
    const struct command *command = call->ctx->command;
    const char *event = command->handler == cmd_json_del ? "json.del" : command->name; /* also JSON.FORGET */
    entry_notify(&call->entry, CONFIG_EVENT_MODULE, event);
}

void json_plan_apply(struct json_call *call)
{
    json_plan_settle(call);
    const bool has_several = call->settled > 1;
    if (!is_within_limits(call) || (has_several && !reserve(call))) return;
    for (size_t i = 0; i < call->settled; i++) {
        const struct json_planned *planned = json_plan_at(call, i);
        if (json_mutate(entry_of(call, planned), &planned->edit) != VALUE_OK) {
            CHECK(!has_several);
            json_fail_memory(call);
        } else if (is_last_of_key(call, i)) {
            json_announce(call);
        }
    }
    if (has_several) mutate_release(call->ctx->env);
}
