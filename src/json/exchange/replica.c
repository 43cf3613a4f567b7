/* Change records as JSON.* commands for Redis replicas.
 *
 * Servers disagree on escapes in paths. Where a name needs one, the object that has it is sent whole. */
#include <stdio.h>

#include "base/number.h"
#include "json/exchange/exchange.h"
#include "json/mutate.h"

#define REORDERED_BYTES 512 /* of the members that are sent again to keep their order */

struct repeating {
    const struct entry *entry;
    struct buffer path, scratch;
    record_command_output *output;
    void *context;
};

/* The key and the path are followed by those of `first` and `second` that are not empty. */
static void send_command(struct repeating *r, struct slice name, struct slice first, struct slice second)
{
    const struct slice argv[] = {
        name, item_key(r->entry->item), {r->path.begin, buffer_len(&r->path)}, first, second};
    r->path.failed |= r->scratch.failed;
    if (!r->path.failed) r->output(r->context, argv, 3 + (first.len > 0) + (second.len > 0));
}

static void send_value(struct repeating *r, struct json_node node)
{
    char digits[NUMBER_I64_MAX];
    const int64_t expiry_ms = item_deadline(r->entry->item);
    send_command(r, SLICE("JSON.SET"), json_node_text(node, &r->scratch), SLICE(""));
    if (buffer_len(&r->path) > 1 || expiry_ms == ITEM_NO_DEADLINE) return;
    /* A replica may drop the TTL with the old root. */
    const struct slice argv[] = {
        SLICE("PEXPIREAT"), item_key(r->entry->item), {digits, number_format_i64(digits, expiry_ms)}};
    r->output(r->context, argv, ARRAY_LEN(argv));
}

/* Adds a member, or else `count` elements, to the path. False: the name is empty or has an escape. */
static bool select_children(struct repeating *r, struct slice name, uint32_t index, uint32_t count)
{
    char range[24];
    if (name.len && (name.len == 2 || memchr(name.ptr, '\\', name.len))) return false;
    if (!name.len)
        name = (struct slice){
            range, (size_t)snprintf(range, sizeof range, count > 1 ? "%u:%u" : "%u", index, index + count)};
    BUFFER_APPEND_LITERAL(&r->path, "[");
    buffer_append(&r->path, name.ptr, name.len);
    BUFFER_APPEND_LITERAL(&r->path, "]");
    return true;
}

static bool has_few_members_after(struct json_node object, uint32_t index)
{
    size_t bytes = 0;
    struct json_iter iter;
    struct json_child member;
    for (json_iter_begin(&iter, object, index + 1); json_iter_next(&iter, &member);) {
        bytes += member.name.len + member.node.text.len;
        if (member.node.group || bytes > REORDERED_BYTES) return false;
    }
    return true;
}

/* A replica can only append. So the members after a peer's new one are removed and set again, if that is
 * cheap. Otherwise the replica has them in another order, on which no later command depends. */
static void insert_member(struct repeating *r, struct json_node object, uint32_t index)
{
    const size_t len = buffer_len(&r->path);
    const bool reorders = has_few_members_after(object, index);
    struct json_iter iter;
    struct json_child member;
    for (json_iter_begin(&iter, object, index);
         json_iter_next(&iter, &member) && (reorders || member.index == index);
         buffer_truncate(&r->path, len)) {
        if (!select_children(r, member.name, 0, 1)) {
            send_value(r, object);
            return;
        }
        if (member.index > index) send_command(r, SLICE("JSON.DEL"), SLICE(""), SLICE(""));
        send_value(r, member.node);
    }
}

static void change_children(struct repeating *r, struct json_node container, const struct json_edit *edit)
{
    char digits[NUMBER_I64_MAX];
    const uint32_t index = edit->location.indexes[edit->location.depth - 1],
                   count = json_node_count(container);
    const bool is_object = json_node_kind(container) == JSON_OBJECT;
    if (edit->verb == JSON_REMOVE) {
        if (count && is_object == (edit->name.len > 0) && select_children(r, edit->name, index, edit->count))
            send_command(r, SLICE("JSON.DEL"), SLICE(""), SLICE(""));
        else
            send_value(r, container);
    } else if (is_object) {
        insert_member(r, container, index);
    } else if (index + 1 == count) {
        send_command(r, SLICE("JSON.ARRAPPEND"), edit->text, SLICE(""));
    } else {
        send_command(r, SLICE("JSON.ARRINSERT"), (struct slice){digits, number_format_i64(digits, index)},
                     edit->text);
    }
}

bool json_repeat_on_replica(const struct entry *entry, const struct record *record,
                            record_command_output *output, void *context)
{
    struct repeating r = {.entry = entry, .output = output, .context = context};
    uint32_t indexes[JSON_DEPTH_MAX], depth = 0;
    struct json_edit edit;
    CHECK(json_edit_of_record(record, indexes, &edit));
    const bool is_of_children = edit.verb == JSON_INSERT || edit.verb == JSON_REMOVE;
    const uint32_t target_depth = edit.location.depth - is_of_children;
    struct json_node node = json_node_root(&entry->value);
    BUFFER_APPEND_LITERAL(&r.path, "$");
    for (struct json_child child; depth < target_depth; depth++, node = child.node) {
        CHECK(json_node_child(node, indexes[depth], &child));
        if (!select_children(&r, child.name, child.index, 1)) break;
    }
    if (depth == target_depth && is_of_children)
        change_children(&r, node, &edit);
    else if (depth == target_depth && edit.verb == JSON_APPEND)
        send_command(&r, SLICE("JSON.STRAPPEND"), edit.text, SLICE(""));
    else
        send_value(&r, node);
    buffer_free(&r.path);
    buffer_free(&r.scratch);
    return !r.path.failed;
}
